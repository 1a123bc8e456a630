//! Single rules of streams groups. `[P]`

use std::assert_matches;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::streams_group_heartbeat_request::{
    CopartitionGroup, Endpoint, KeyValue, TaskOffset,
};
use ottla_types::TopicId;

use super::*;
use crate::members::MAX_GROUP_BYTES;
use crate::streams::CreationError;
use crate::streams::validation::{MAX_GROUP_OFFSETS, MAX_SUBTOPOLOGIES};
use crate::{Committer, Entry, ModernGroup, Part};

fn stateless() -> [Subtopology; 1] {
    [part("0", &["in"], &[], &[])]
}

fn stateful() -> [Subtopology; 1] {
    [part("0", &["in"], &[], &["log"])]
}

fn statuses(response: &Response) -> Vec<(i8, &str)> {
    response.status.iter().flatten().map(|it| (it.status_code, it.status_detail.as_str())).collect()
}

fn refusal(shard: &mut Shard, request: &Request) -> (ErrorCode, String) {
    let records = shard.log.len();
    let error = shard.send(request).unwrap_err();
    assert_eq!(shard.log.len(), records);
    (error.code, error.message.unwrap_or_default())
}

/// The topics that a new group with this topology wants to create.
fn missing(topics: &[(&str, i32)], parts: &[Subtopology]) -> Vec<(String, i32)> {
    let missing = Shard::new(topics).send(&join("a", "p", parts)).unwrap().missing_topics.unwrap();
    let mut missing: Vec<_> =
        missing.iter().map(|it| (it.name.to_string(), it.num_partitions)).collect();
    missing.sort();
    missing
}

#[test]
fn records_are_written_in_kafkas_order_and_a_steady_heartbeat_writes_none() {
    let mut shard = Shard::new(&[("in", 3)]);
    let joined = shard.accept(&join("a", "p", &stateless()));
    assert_eq!((joined.member_epoch, assigned(&joined)), (2, Some(owned(&[0, 1, 2], &[]))));
    let parts = |log: &[Entry]| log.iter().map(|entry| entry.key().part).collect::<Vec<_>>();
    use Part::*;
    assert_eq!(parts(&shard.log), [Member, Topics, Group, Target, TargetEpoch, Current]);
    let current = shard.log[5].encode(&"g".into()).unwrap().1.unwrap();
    let expected = b"\0\0\0\0\0\x02\0\0\0\0\x01\x02\x020\x04\0\0\0\0\0\0\0\x01\0\0\0\x02\
        \x01\0\x0d\x04\0\0\0\x02\0\0\0\x02\0\0\0\x02\x01\x01\x01\x01\x01\0";
    assert_eq!(current, expected[..]);

    assert_eq!(assigned(&shard.accept(&beat("a", 2))), None);
    assert_eq!((shard.log.len(), shard.group.state_name()), (6, "Stable"));
    assert_eq!(shard.accept(&beat("a", -1)).member_epoch, -1);
    assert_eq!(parts(&shard.log[6..]), [Current, Target, Member, Group, TargetEpoch]);
    assert_eq!(shard.group.state_name(), "Empty");
}

#[test]
fn a_task_moves_when_its_owner_has_revoked_it_and_old_epochs_commit_only_what_was_kept() {
    let mut shard = Shard::new(&[("in", 2)]);
    shard.accept(&join("a", "p", &stateless()));
    assert_eq!(assigned(&shard.accept(&join("b", "q", &stateless()))), Some(owned(&[], &[])));
    let told = shard.accept(&beat("a", 2));
    assert_eq!((told.member_epoch, assigned(&told)), (2, Some(owned(&[0], &[]))));
    assert_eq!(assigned(&shard.accept(&beat("b", 3))), None);
    assert_eq!(shard.group.state_name(), "Reconciling");
    assert_eq!(shard.accept(&report("a", 2, &owned(&[0], &[]))).member_epoch, 3);
    assert_eq!(assigned(&shard.accept(&beat("b", 3))), Some(owned(&[1], &[])));

    let commit = |member, epoch, version, partition| {
        let who = Committer { member, instance: None, epoch, is_transactional: false, version };
        shard.group.validate_commit(&who, &mut [("in", TopicId::nil(), partition)].into_iter())
    };
    assert_eq!((commit("a", 3, 9, 1), commit("a", 2, 9, 0)), (Ok(()), Ok(())));
    for stale in [commit("a", 2, 9, 1), commit("a", 1, 9, 0), commit("b", 2, 9, 1)] {
        assert_eq!(stale, Err(ErrorCode::StaleMemberEpoch));
    }
    assert_eq!(commit("a", 4, 9, 0), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(commit("a", 3, 8, 0), Err(ErrorCode::UnsupportedVersion));
    assert_eq!(commit("", -1, 9, 0), Err(ErrorCode::UnknownMemberId));
    assert_eq!(shard.group.validate_fetch(Some("a"), 2), Err(ErrorCode::StaleMemberEpoch));
    assert!(shard.group.is_subscribed_to("in") && !shard.group.is_subscribed_to("other"));
}

#[test]
fn roles_change_in_place() {
    let mut shard = Shard::new(&[("in", 2), ("log", 2)]);
    shard.settings.streams.num_standby_replicas = 1;
    shard.accept(&join("a", "p", &stateful()));
    assert_eq!(assigned(&shard.accept(&join("b", "q", &stateful()))), Some(owned(&[], &[0])));
    assert_eq!(assigned(&shard.accept(&beat("a", 2))), Some(owned(&[0], &[1])));
    shard.accept(&report("a", 2, &owned(&[0], &[1])));
    assert_eq!(assigned(&shard.accept(&beat("b", 3))), Some(owned(&[1], &[0])));
    shard.accept(&beat("a", -1));
    assert_eq!(assigned(&shard.accept(&beat("b", 3))), Some(owned(&[0, 1], &[])));
}

#[test]
fn members_that_do_not_revoke_or_do_not_beat_are_removed_also_after_a_load() {
    let mut shard = Shard::new(&[("in", 2)]);
    shard.accept(&join("a", "p", &stateless()));
    shard.accept(&join("b", "q", &stateless()));
    shard.accept(&beat("a", 2));
    shard.reload(false);
    shard.wait(19_999);
    shard.accept(&beat("a", 2));
    shard.wait(1);
    assert_eq!(refusal(&mut shard, &beat("a", 2)).0, ErrorCode::UnknownMemberId);
    shard.wait(25_000);
    assert_eq!((shard.group.state_name(), shard.group.deadline()), ("Empty", None));
}

#[test]
fn a_lost_assignment_is_sent_again() {
    let mut shard = Shard::new(&[("in", 1)]);
    shard.accept(&join("a", "p", &stateless()));
    shard.set_topic("in", 2);
    assert_eq!(shard.accept(&beat("a", 2)).member_epoch, 3);
    assert_eq!(refusal(&mut shard, &beat("a", 2)).0, ErrorCode::FencedMemberEpoch);
    let all = Some(owned(&[0, 1], &[]));
    assert_eq!(assigned(&shard.accept(&report("a", 2, &owned(&[0], &[])))), all);
    // In the same epoch, it may just not have started the task yet.
    assert_eq!(assigned(&shard.accept(&report("a", 3, &owned(&[0], &[])))), None);
    shard.wait(5000);
    assert_eq!(assigned(&shard.accept(&beat("a", 3))), all);
}

#[test]
fn the_first_assignment_and_later_ones_wait_for_more_members() {
    let mut shard = Shard::new(&[("in", 2)]);
    shard.settings = Default::default();
    let first = shard.accept(&join("a", "p", &stateless()));
    let delayed = "Assignment delayed due to the configured initial rebalance delay.";
    assert_eq!((first.member_epoch, statuses(&first)), (1, vec![(5, delayed)]));
    shard.accept(&join("b", "q", &stateless()));
    assert_eq!(shard.group.state_name(), "Assigning");
    shard.wait(3000);
    assert_eq!(assigned(&shard.accept(&beat("a", 1))), Some(owned(&[0], &[])));
    let delayed = "Assignment delayed due to the configured assignment interval.";
    assert_eq!(statuses(&shard.accept(&join("c", "r", &stateless()))), [(5, delayed)]);
    shard.wait(1000);
    assert_eq!(shard.accept(&beat("c", 3)).member_epoch, 4);
}

#[test]
fn a_static_member_is_replaced_without_a_new_epoch_even_during_a_job() {
    let mut shard = Shard::new(&[("in", 3000)]);
    let fixed = |request: Request| Request { instance_id: Some("i".into()), ..request };
    assert_eq!(shard.accept(&fixed(join("a", "p", &stateless()))).member_epoch, 1);
    let successor = fixed(join("b", "p", &stateless()));
    assert_eq!(refusal(&mut shard, &successor).0, ErrorCode::UnreleasedInstanceId);
    assert_eq!(shard.accept(&fixed(beat("a", -2))).member_epoch, -2);
    shard.accept(&successor);
    assert_eq!(shard.jobs.len(), 1);
    shard.finish_jobs();
    let response = shard.accept(&fixed(beat("b", 1)));
    assert_eq!((response.member_epoch, assigned(&response).unwrap()[0].len()), (2, 3000));
    assert_eq!(refusal(&mut shard, &fixed(beat("a", 2))).0, ErrorCode::FencedInstanceId);
    assert_eq!((shard.group.state_name(), shard.group.target.targets.len()), ("Stable", 1));
}

#[test]
fn a_restarted_process_gets_the_tasks_whose_state_it_has() {
    let mut shard = Shard::new(&[("in", 2), ("log", 2)]);
    shard.settings.streams.initial_rebalance_delay = Duration::from_secs(3);
    for (member, partition) in [("a", 1), ("b", 0)] {
        let offset = TaskOffset { subtopology_id: "0".into(), partition, ..Default::default() };
        shard.accept(&Request {
            task_offsets: Some(vec![offset]),
            ..join(member, member, &stateful())
        });
    }
    shard.wait(3000);
    assert_eq!(assigned(&shard.accept(&beat("a", 1))), Some(owned(&[1], &[])));
    assert_eq!(shard.describe().members[0].task_offsets[0].partition, 1);
}

#[test]
fn internal_topics_get_the_partitions_of_their_inputs() {
    let chain = [
        part("0", &["r2"], &[], &["log"]),
        part("1", &["r1"], &["r2"], &[]),
        part("2", &["x", "y"], &["r1"], &[]),
    ];
    let expected = [("log", 5), ("r1", 5), ("r2", 5)].map(|(name, count)| (name.to_owned(), count));
    assert_eq!(missing(&[("x", 2), ("y", 5)], &chain), expected);

    let mut joined = [part("0", &["x"], &["r"], &[]), part("1", &["y", "r"], &[], &[])];
    let (source_topics, repartition_source_topics) = (vec![0], vec![0]);
    let group = CopartitionGroup { source_topics, repartition_source_topics, ..Default::default() };
    joined[1].copartition_groups.push(group);
    assert_eq!(missing(&[("x", 2), ("y", 5)], &joined), [("r".to_owned(), 5)]);
    joined[1].repartition_source_topics[0].partitions = 4;
    let response = Shard::new(&[("x", 2), ("y", 5)]).accept(&join("a", "p", &joined));
    let detail = "Number of partitions [4] of repartition topic [r] doesn't match number of \
                  partitions [5] of the source topic.";
    assert_eq!(statuses(&response), [(2, detail)]);
}

#[test]
fn subtopologies_are_visited_in_javas_order() {
    // Java has "11" before "1", so that only the smaller input of "11" is known when it is visited.
    let parts = [
        part("1", &["y"], &["r1"], &[]),
        part("11", &["x", "r1"], &["r2"], &[]),
        part("2", &["r2"], &[], &[]),
    ];
    assert_eq!(missing(&[("x", 2), ("y", 5)], &parts)[1], ("r2".to_owned(), 2));
}

#[test]
fn a_group_waits_for_its_topics_and_reports_why() {
    let mut shard = Shard::new(&[]);
    let response = shard.accept(&join("a", "p", &stateful()));
    assert_eq!(statuses(&response), [(1, "Source topics in are missing.")]);
    assert_eq!(shard.group.state_name(), "NotReady");
    shard.set_topic("in", 2);
    assert_eq!(statuses(&shard.accept(&beat("a", 2))), [(3, "Internal topics are missing: log")]);

    let begin =
        |shard: &mut Shard| shard.decide(|it, context, _| Ok(it.begin_topic_creation(context)));
    assert_eq!((begin(&mut shard), begin(&mut shard)), (Ok(true), Ok(false)));
    let errors = [CreationError { topic: "log".into(), message: "No.".into() }];
    let ended = shard.decide(|group, context, _| {
        group.end_topic_creation(context, &errors);
        Ok(group.begin_topic_creation(context))
    });
    assert_eq!(ended, Ok(false));
    let detail = "Internal topics are missing: log; Creation failed: log (No.).";
    assert_eq!(statuses(&shard.accept(&beat("a", 3))), [(3, detail)]);
    shard.wait(10_000);
    assert_eq!(begin(&mut shard), Ok(true));

    shard.set_topic("log", 1);
    let detail = "Existing topic log has different number of partitions: expected 2, found 1";
    assert_eq!(statuses(&shard.accept(&beat("a", 3))), [(2, detail)]);
    shard.set_topic("log", 2);
    assert_eq!(assigned(&shard.accept(&beat("a", 4))), Some(owned(&[0, 1], &[])));
    let parts = shard.describe().topology.unwrap().subtopologies.unwrap();
    assert_eq!(parts[0].state_changelog_topics[0].partitions, 2);
}

#[test]
fn bad_topologies_are_refused_and_leave_nothing() {
    let reading = |partitions| Subtopology {
        repartition_source_topics: vec![internal("r", partitions)],
        ..part("0", &["in"], &["r"], &[])
    };
    let wild = CopartitionGroup { source_topics: vec![-1, 7], ..Default::default() };
    let many = (0..=MAX_SUBTOPOLOGIES).map(|id| part(&id.to_string(), &["in"], &[], &[]));
    let cases = [
        (vec![part("0", &["r1"], &["r2"], &[]), part("1", &["r2"], &["r1"], &[])], "loops"),
        (vec![part("0", &["r1"], &[], &[])], "never used as a sink"),
        (vec![part("0", &[], &[], &[])], "No source topics"),
        (vec![reading(i32::MAX)], "more than 100000 tasks"),
        (vec![reading(-1)], "negative"),
        (vec![reading(0), reading(0)], "given twice"),
        (vec![Subtopology { copartition_groups: vec![wild], ..reading(0) }], "index"),
        (vec![part("0", &["in"; 50_001], &[], &[])], "more than 50000"),
        (vec![part("0", &["i".repeat(249).as_str(); 4000], &[], &[])], "1000000 bytes"),
        (vec![part(&"0".repeat(256), &["in"], &[], &[])], "255 bytes"),
        (many.collect(), "more than 2000 subtopologies"),
    ];
    let mut shard = Shard::new(&[("in", 1)]);
    for (parts, expected) in cases {
        let (code, text) = refusal(&mut shard, &join("a", "p", &parts));
        assert!(code == ErrorCode::StreamsInvalidTopology && text.contains(expected), "{text}");
    }
    assert_eq!(shard.group.deadline(), None);
}

#[test]
fn a_full_group_refuses_to_grow_and_ignores_task_offsets() {
    let mut shard = Shard::new(&[("in", 1)]);
    shard.accept(&join("a", "p", &stateless()));
    let tag = |key: String| KeyValue { key: key.into(), ..Default::default() };
    let tagged = |tags| Request { client_tags: Some(tags), ..beat("a", 2) };
    let many = (0..101).map(|key| tag(key.to_string())).collect();
    for tags in [many, vec![tag("k".repeat(1025))], vec![tag("k".into()); 2]] {
        assert_eq!(refusal(&mut shard, &tagged(tags)).0, ErrorCode::InvalidRequest);
    }
    (shard.group.members.bytes, shard.group.reported_offsets) =
        (MAX_GROUP_BYTES, MAX_GROUP_OFFSETS);
    for request in [join("b", "p", &stateless()), tagged(vec![tag("k".into())])] {
        assert_eq!(refusal(&mut shard, &request).0, ErrorCode::GroupMaxSizeReached);
    }
    let offset = TaskOffset { subtopology_id: "0".into(), ..Default::default() };
    shard.accept(&Request { task_offsets: Some(vec![offset]), ..beat("a", 2) });
    assert_eq!(shard.describe().members[0].task_offsets, []);
}

#[test]
fn a_group_keeps_its_first_topology() {
    let mut shard = Shard::new(&[("in", 1)]);
    shard.settings.streams.membership.max_size = 2;
    let at = |epoch, mut request: Request| {
        request.topology.as_mut().unwrap().epoch = epoch;
        request
    };
    shard.accept(&at(1, join("a", "p", &stateless())));
    for other in [at(1, join("b", "p", &stateful())), at(2, join("b", "p", &stateless()))] {
        assert_eq!(refusal(&mut shard, &other).1, "Topology updates are not supported yet.");
    }
    assert_eq!(statuses(&shard.accept(&join("b", "p", &stateful())))[0].0, 0);
    let full = refusal(&mut shard, &at(1, join("c", "p", &stateless())));
    assert_eq!(full.0, ErrorCode::GroupMaxSizeReached);
    let text = "Task 1 for subtopology 0 is invalid. Number of tasks for this subtopology: 1";
    assert_eq!(refusal(&mut shard, &report("a", 2, &owned(&[1], &[]))).1, text);
}

#[test]
fn a_shutdown_lasts_until_the_group_is_empty_and_missing_tags_are_reported() {
    let mut shard = Shard::new(&[("in", 1)]);
    shard.accept(&join("a", "p", &stateless()));
    shard.accept(&join("b", "q", &stateless()));
    shard.accept(&Request { shutdown_application: true, ..beat("a", -1) });
    assert_eq!(statuses(&shard.accept(&beat("b", 3)))[0].0, 4);
    shard.accept(&beat("b", -1));
    shard.settings.streams.rack_aware_assignment_tags = vec!["rack".into(), "zone".into()];
    let tags = Some(vec![KeyValue { key: "rack".into(), ..Default::default() }]);
    let response = shard.accept(&Request { client_tags: tags, ..join("c", "r", &stateless()) });
    assert_matches!(statuses(&response)[..], [(6, text)] if text.contains("[zone]"));
}

#[test]
fn members_learn_the_partitions_behind_each_endpoint_when_they_change() {
    let mut shard = Shard::new(&[("in", 2), ("small", 1)]);
    let parts = [part("0", &["in", "small"], &[], &[])];
    let at = |port| Some(Endpoint { host: "h".into(), port, ..Default::default() });
    shard.accept(&Request { user_endpoint: at(1), ..join("a", "p", &parts) });
    let joined = shard.accept(&Request { user_endpoint: at(2), ..join("b", "q", &parts) });
    let endpoints = joined.partitions_by_user_endpoint.unwrap();
    let active = endpoints[0].active_partitions.iter().map(|it| it.partitions.as_slice());
    assert_eq!(active.collect::<Vec<_>>(), [&[0, 1][..], &[0]]);
    assert_eq!((endpoints[1].user_endpoint.port, joined.endpoint_information_epoch), (2, 1));
    let informed = Request { endpoint_information_epoch: 1, ..beat("b", 3) };
    assert_eq!(shard.accept(&informed).partitions_by_user_endpoint, None);
    shard.accept(&beat("a", 2));
    assert_eq!(shard.accept(&informed).endpoint_information_epoch, 2);
}

#[test]
fn a_source_topic_that_is_named_repeatedly_counts_once() {
    let mut shard = Shard::new(&[("in", 2), ("other", 2)]);
    let mut parts = [part("0", &["in", "in", "in", "other"], &[], &[])];
    parts[0].copartition_groups =
        vec![CopartitionGroup { source_topics: vec![1, 3], ..Default::default() }];
    let request = Request { user_endpoint: Some(Endpoint::default()), ..join("a", "p", &parts) };
    let endpoints = shard.accept(&request).partitions_by_user_endpoint.unwrap();
    let topics = endpoints[0].active_partitions.iter().map(|it| it.topic.as_str());
    assert_eq!(topics.collect::<Vec<_>>(), ["in", "other"]);
    // The indexes of a copartition group refer to the list as it was sent.
    shard.set_topic("other", 3);
    let response = shard.accept(&beat("a", 2));
    assert_matches!(statuses(&response)[..], [(2, text)] if text.contains("in=2, other=3"));
}

#[test]
fn a_member_gets_its_tasks_after_any_prefix_of_its_join() {
    for cut in 0..6 {
        let mut shard = Shard::new(&[("in", 1)]);
        shard.accept(&join("a", "p", &stateless()));
        shard.accept(&beat("a", -1));
        let start = shard.log.len();
        shard.accept(&join("b", "p", &stateless()));
        shard.log.truncate(start + cut);
        shard.reload(false);
        assert_eq!(assigned(&shard.accept(&join("b", "p", &stateless()))), Some(owned(&[0], &[])));
    }
}

#[test]
fn a_kept_member_holds_up_the_group_once_it_is_assigned_the_tasks_of_one_that_left() {
    // Lets all sessions end, keeps all members, and returns whether the group waits for `a`.
    let waits_for_a = |shard: &mut Shard| {
        let waits = std::cell::Cell::new(None);
        let keeps = |member: crate::SilentMember<'_>| {
            if member.id == "a" {
                waits.set(Some(member.is_rebalancing));
            }
            true
        };
        shard.now += Duration::from_secs(60);
        shard.run(|group, context, out| group.expire(context, &keeps, out));
        waits.get().unwrap()
    };
    let mut shard = Shard::new(&[("in", 6)]);
    let mut members = ["a", "b", "c"].map(|id| {
        let joined = shard.accept(&join(id, id, &stateless()));
        (id, joined.member_epoch, assigned(&joined).unwrap_or_default())
    });
    for _ in 0..4 {
        for (id, epoch, tasks) in &mut members {
            let response = shard.accept(&report(id, *epoch, tasks));
            *epoch = response.member_epoch;
            if let Some(new_tasks) = assigned(&response) {
                *tasks = new_tasks;
            }
        }
    }
    assert_eq!(shard.group.state_name(), "Stable");
    assert!(!waits_for_a(&mut shard));
    shard.accept(&beat("b", -1));
    let (id, epoch, tasks) = &members[2];
    shard.accept(&report(id, *epoch, tasks));
    assert!(waits_for_a(&mut shard));
}
