//! Tests how a whole node treats silent members, whose connections either stay open or close.

use ottla_diagnostics::Diagnostics;
use ottla_network::test_client::Client;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::api_versions_response::ApiVersionsResponse;
use ottla_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_protocol::messages::heartbeat_response::HeartbeatResponse;
use ottla_protocol::messages::join_group_response::JoinGroupResponse;
use ottla_protocol::messages::requests;
use ottla_system::testing::attempts;
use ottla_types::Timestamp;

use super::actions::{Rig, UNKNOWN_MEMBER, add, consumer_heartbeat, reset_keeping_topics};

const BREAKPOINTS: &str = "ottla.breakpoints.enable";
const SHORT_SESSION_MS: i32 = 100;
const LONG_SESSION_MS: i32 = 600_000;

/// Starts a node with short sessions and the topic `t`, on which `setting` is true.
fn start(setting: &str) -> Rig {
    start_with(&[(setting, "true")])
}

fn start_with(more: &[(&str, &str)]) -> Rig {
    let settings = [
        ("ottla.create.topics", "t"),
        ("ottla.hints.enable", "false"),
        ("group.min.session.timeout.ms", "1"),
        ("group.consumer.min.session.timeout.ms", "100"),
        ("group.consumer.session.timeout.ms", "100"),
        ("group.consumer.min.heartbeat.interval.ms", "10"),
        ("group.consumer.heartbeat.interval.ms", "10"),
        ("group.consumer.assignment.interval.ms", "0"),
    ];
    let rig = Rig::start_in(tempfile::tempdir().unwrap(), &[&settings, more].concat());
    rig.await_coordinators();
    rig
}

/// Returns true once the session of a member of group `g` has ended while it was connected.
fn is_stopped(rig: &Rig, member: &str) -> bool {
    rig.parts().members.status("g", member).unwrap().membership.is_stopped
}

fn member_count(rig: &Rig) -> usize {
    rig.run(rig.parts().groups.list()).unwrap().iter().map(|group| group.members).sum()
}

#[test]
fn a_stopped_classic_member_commits_and_does_not_delay_its_own_rejoin() {
    let rig = start(BREAKPOINTS);
    let mut client = rig.connect();
    let old = Rig::join_classic_on(&mut client, None, SHORT_SESSION_MS);
    assert!(attempts().any(|()| is_stopped(&rig, &old.member_id)));
    let mut commit = requests::OffsetCommit {
        group_id: "g".into(),
        member_id: old.member_id.clone(),
        generation_id_or_member_epoch: old.generation_id,
        ..Default::default()
    };
    let topic = add(&mut commit.topics);
    topic.name = "t".into();
    add(&mut topic.partitions);
    assert_eq!(rig.call(8, &commit).topics[0].partitions[0].error_code, 0);

    let new = Rig::join_classic_on(&mut client, None, SHORT_SESSION_MS);
    assert_eq!(new.generation_id, old.generation_id + 2, "the group was empty before the join");
    assert!(attempts().any(|()| is_stopped(&rig, &new.member_id)));
    drop(client);
    assert!(attempts().any(|()| member_count(&rig) == 0));
}

#[test]
fn a_static_member_that_was_kept_does_not_fence_its_own_client() {
    let rig = start(BREAKPOINTS);
    let mut client = rig.connect();
    let old = Rig::join_classic_on(&mut client, Some("instance"), SHORT_SESSION_MS);
    assert!(attempts().any(|()| is_stopped(&rig, &old.member_id)));
    for (id, error) in [("", ErrorCode::UnknownMemberId), ("other", ErrorCode::FencedInstanceId)] {
        let group_instance_id = Some("instance".into());
        let heartbeat =
            requests::Heartbeat { member_id: id.into(), group_instance_id, ..old.clone() };
        assert_eq!(rig.call(3, &heartbeat).error_code, error.code());
    }
}

/// Joins the consumer group as `m`, and returns its open connection.
fn join_and_fall_silent(rig: &Rig) -> Client {
    let mut client = rig.connect();
    let joined: ConsumerGroupHeartbeatResponse = client.call(1, &consumer_heartbeat(0));
    assert_eq!(joined.error_code, 0);
    client
}

#[test]
fn a_new_member_gets_the_partitions_of_a_stopped_one_with_its_first_response() {
    let rig = start(BREAKPOINTS);
    let _open = join_and_fall_silent(&rig);
    assert!(attempts().any(|()| is_stopped(&rig, "m")));
    assert_eq!(member_count(&rig), 1);
    let join =
        requests::ConsumerGroupHeartbeat { member_id: "new".into(), ..consumer_heartbeat(0) };
    assert_eq!(rig.call(1, &join).assignment.unwrap().topic_partitions.len(), 1);
}

#[test]
fn without_the_setting_a_stopped_member_goes_and_a_hint_names_it() {
    let rig = start("ottla.hints.enable");
    let _open = join_and_fall_silent(&rig);
    let hints = || Diagnostics::of(rig.parts()).recorder.hints(Timestamp(0));
    assert!(attempts().any(|()| hints().iter().any(|hint| hint.text.contains("--breakpoints"))));
    assert_eq!(member_count(&rig), 0);
}

#[test]
fn a_reset_knows_who_is_connected_without_hints_and_after_many_unknown_ids() {
    let rig = start("ottla.faults.enable");
    let members = &rig.parts().members;
    let mut client = rig.connect();
    let heartbeat = Rig::join_classic_on(&mut client, None, LONG_SESSION_MS);
    // Heartbeats with made-up ids fill the table, until a sweep removes the first of these ids.
    let mut stranger = rig.connect();
    assert!(attempts().enumerate().any(|(id, ())| {
        let unknown = requests::Heartbeat { member_id: id.to_string().into(), ..heartbeat.clone() };
        let response: HeartbeatResponse = stranger.call(2, &unknown);
        assert_eq!(response.error_code, UNKNOWN_MEMBER);
        members.status("g", "0").is_none()
    }));
    rig.run(reset_keeping_topics(rig.parts())).unwrap();
    assert_eq!(member_count(&rig), 1);

    drop(client);
    assert!(
        attempts().any(|()| members.status("g", &heartbeat.member_id).unwrap().closed.is_some())
    );
    rig.run(reset_keeping_topics(rig.parts())).unwrap();
    assert_eq!(member_count(&rig), 0);
}

const DEV: &str = "ottla.dev.enable";

/// Opens a connection whose client has reported this name of its library.
fn connect_as(rig: &Rig, software: &str) -> Client {
    let mut client = rig.connect();
    let request = requests::ApiVersions {
        client_software_name: software.into(),
        client_software_version: "2.16.1".into(),
        ..Default::default()
    };
    assert_eq!(client.call::<_, ApiVersionsResponse>(3, &request).error_code, 0);
    client
}

#[test]
fn in_dev_mode_only_librdkafka_replaces_the_member_of_its_connection() {
    for (setting, software, has_same_connection, is_replaced) in [
        (DEV, "confluent-kafka-python", true, true),
        (DEV, "librdkafka", false, false),
        (DEV, "sarama", true, false),
        ("ottla.faults.enable", "librdkafka", true, false),
    ] {
        let rig = start(setting);
        let (mut first, mut second) = (connect_as(&rig, software), connect_as(&rig, software));
        let old = Rig::join_classic_on(&mut first, None, LONG_SESSION_MS);
        let mut join = requests::JoinGroup {
            group_id: "g".into(),
            session_timeout_ms: LONG_SESSION_MS,
            protocol_type: "test".into(),
            ..Default::default()
        };
        add(&mut join.protocols).name = "only".into();
        let client = if has_same_connection { &mut first } else { &mut second };
        let response: JoinGroupResponse = client.call(5, &join);
        assert_eq!(response.error_code, ErrorCode::MemberIdRequired.code());
        let error = rig.call(2, &old).error_code;
        assert_eq!(error, if is_replaced { UNKNOWN_MEMBER } else { 0 }, "{setting}, {software}");
    }
}

/// Commits an offset as an admin client does, and returns the error code.
fn commit_from_outside(rig: &Rig) -> i16 {
    let mut commit = requests::OffsetCommit { group_id: "g".into(), ..Default::default() };
    let topic = add(&mut commit.topics);
    topic.name = "t".into();
    add(&mut topic.partitions);
    rig.call(8, &commit).topics[0].partitions[0].error_code
}

fn delete_group(rig: &Rig) -> i16 {
    let delete = requests::DeleteGroups { groups_names: vec!["g".into()], ..Default::default() };
    rig.call(2, &delete).results[0].error_code
}

fn described_members(rig: &Rig) -> usize {
    let describe = requests::DescribeGroups { groups: vec!["g".into()], ..Default::default() };
    rig.call(5, &describe).groups[0].members.len()
}

/// Closes the connection of a member, and waits until the broker has noticed that.
fn kill(rig: &Rig, client: Client, member: &str) {
    drop(client);
    assert!(attempts().any(|()| rig.parts().members.status("g", member).unwrap().closed.is_some()));
}

#[test]
fn in_dev_mode_a_member_whose_connection_has_closed_does_not_prevent_a_change_of_its_group() {
    for setting in [DEV, "ottla.faults.enable"] {
        for (change, instance) in
            [(commit_from_outside as fn(&Rig) -> i16, None), (delete_group, Some("static"))]
        {
            let rig = start(setting);
            let mut client = rig.connect();
            let member = Rig::join_classic_on(&mut client, instance, LONG_SESSION_MS).member_id;
            assert_ne!(change(&rig), 0);
            kill(&rig, client, &member);
            assert_eq!(change(&rig) == 0, setting == DEV, "{setting}, {instance:?}");
        }
    }
}

#[test]
fn in_dev_mode_a_description_leaves_out_a_killed_member_unless_it_is_static() {
    for (instance, left) in [(None, 0), (Some("static"), 1)] {
        let rig = start_with(&[(DEV, "true"), ("ottla.group.disconnect.timeout.ms", "0")]);
        let mut client = rig.connect();
        let member = Rig::join_classic_on(&mut client, instance, LONG_SESSION_MS).member_id;
        let fetch = requests::Fetch { replica_id: -1, ..Default::default() };
        client.call::<_, FetchResponse>(12, &fetch);
        assert_eq!(described_members(&rig), 1);
        kill(&rig, client, &member);
        assert!(attempts().any(|()| described_members(&rig) == left));
        assert_eq!(member_count(&rig), left);
    }
}
