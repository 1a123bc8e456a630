//! Members with the consumer protocol. `[P]`

use super::*;
use crate::{Committer, Part};

/// `x` has both partitions of `a` in epoch 2. `y` has joined in epoch 3, and waits for one.
fn rebalancing() -> Shard {
    let mut shard = Shard::new();
    assert_eq!(shard.beat(join("x", &["a"])), "2: a-0 a-1");
    assert_eq!(shard.beat(join("y", &["a"])), "3:");
    shard
}

/// The parts of the records since the last call; tombstones with `-`.
fn written(shard: &mut Shard) -> String {
    let sign = |entry: &Entry| if entry.is_tombstone() { "-" } else { "" };
    let parts = shard.log.drain(..).map(|it| format!("{}{:?}", sign(&it), it.key().part));
    parts.collect::<Vec<_>>().join(" ")
}

#[test]
fn a_partition_moves_only_after_its_owner_has_revoked_it() {
    let mut shard = rebalancing();
    assert_eq!(shard.beat(at("x", 2)), "2: a-0");
    assert_eq!(shard.report("x", 2, "a-0 a-1"), "2");
    assert_eq!(shard.beat(at("y", 3)), "3");
    assert_eq!(shard.group.state_name(), "Reconciling");
    assert_eq!(shard.report("x", 2, "a-0"), "3");
    assert_eq!(shard.beat(at("y", 3)), "3: a-1");
    assert_eq!(shard.group.state_name(), "Stable");
}

#[test]
fn records_have_the_order_of_kafka() {
    let mut shard = Shard::new();
    shard.beat(as_instance("i", join("x", &["a"])));
    assert_eq!(written(&mut shard), "Member Group Target TargetEpoch Current");
    shard.beat(at("x", 2));
    shard.beat(as_instance("i", at("x", -2)));
    assert_eq!(written(&mut shard), "Current");
    shard.beat(as_instance("i", join("y", &["a"])));
    assert_eq!(written(&mut shard), "-Current -Target -Member Member Target Current Current");
    shard.beat(at("y", -1));
    assert_eq!(written(&mut shard), "-Current -Target -Member Group TargetEpoch");
}

#[test]
fn the_records_of_a_member_have_kafkas_bytes() {
    let mut shard = Shard::new();
    shard.beat(join("x", &["a"]));
    let value = |part| {
        let entry = shard.log.iter().find(|entry| entry.key().part == part).unwrap();
        entry.encode(&"g".into()).unwrap().1.unwrap()
    };
    // The absence of classic metadata is a tagged field.
    let member = b"\0\0\0\0\x05test\x0b/127.0.0.1\x02\x02a\x01\0\0\x4e\x20\0\x01\0\x01\0";
    assert_eq!(value(Part::Member), member[..]);
    let topic =
        [&[0; 15][..], b"\x01\x03\0\0\0\0\0\0\0\x01\x01\0\x09\x03\0\0\0\x02\0\0\0\x02"].concat();
    assert_eq!(
        value(Part::Current),
        [&b"\0\0\0\0\0\x02\0\0\0\0\0\x02"[..], &topic, b"\x01\0"].concat()
    );
}

#[test]
fn only_the_previous_epoch_with_assigned_partitions_is_forgiven() {
    let mut shard = rebalancing();
    assert_eq!(shard.beat(at("x", 3)), "FENCED_MEMBER_EPOCH");
    assert_eq!(shard.beat(at("z", 3)), "UNKNOWN_MEMBER_ID");
    assert_eq!(shard.report("x", 2, "a-0"), "3: a-0");
    assert_eq!(shard.beat(at("x", 2)), "FENCED_MEMBER_EPOCH");
    assert_eq!(shard.report("x", 2, "a-0 a-1"), "FENCED_MEMBER_EPOCH");
    assert_eq!(shard.report("x", 1, "a-0"), "FENCED_MEMBER_EPOCH");
    assert_eq!(shard.report("x", 2, "a-0"), "3");
}

#[test]
fn members_that_are_silent_or_do_not_revoke_are_removed_also_after_loading() {
    let mut shard = rebalancing();
    shard.beat(at("x", 2));
    shard.reload();
    shard.pass(REBALANCE_TIMEOUT - Duration::from_secs(1));
    assert_eq!(shard.beat(at("x", 2)), "2");
    shard.pass(Duration::from_secs(1));
    assert_eq!(shard.beat(at("x", 2)), "UNKNOWN_MEMBER_ID");
    assert_eq!(shard.beat(at("y", 3)), "4: a-0 a-1");
    shard.room = Some(0);
    shard.pass(Duration::from_secs(45));
    assert_eq!(shard.group.member_count(), 1);
    shard.pass(Duration::from_secs(1));
    assert_eq!((shard.group.state_name(), shard.group.deadline()), ("Empty", None));
}

#[test]
fn a_static_member_is_replaced_without_a_rebalance_once_it_has_left() {
    let mut shard = Shard::new();
    shard.settings.consumer.membership.max_size = 1;
    assert_eq!(shard.beat(as_instance("i", join("x", &["a"]))), "2: a-0 a-1");
    assert_eq!(shard.beat(as_instance("i", join("x", &["a"]))), "2: a-0 a-1");
    assert_eq!(shard.beat(join("y", &["a"])), "GROUP_MAX_SIZE_REACHED");
    assert_eq!(shard.beat(as_instance("i", join("y", &["a"]))), "UNRELEASED_INSTANCE_ID");
    assert_eq!(shard.beat(as_instance("i", at("x", -2))), "-2");
    assert_eq!(shard.beat(as_instance("i", join("y", &["a"]))), "2: a-0 a-1");
    assert_eq!(shard.beat(as_instance("i", at("x", 2))), "FENCED_INSTANCE_ID");
}

#[test]
fn changes_within_the_assignment_interval_share_an_assignment() {
    let mut shard = Shard::new();
    shard.settings.consumer.membership.assignment_interval = Duration::from_secs(1);
    assert_eq!(shard.beat(join("x", &["a"])), "2: a-0 a-1");
    assert_eq!(shard.beat(join("y", &["b"])), "2:");
    assert_eq!(shard.beat(Request { subscribed_topic_names: names(&["b"]), ..at("x", 2) }), "2:");
    assert_eq!(shard.group.state_name(), "Assigning");
    shard.pass(Duration::from_secs(1));
    assert_eq!(shard.report("x", 2, ""), "4: b-1");
}

#[test]
fn a_job_assigns_for_the_members_that_are_left() {
    let mut shard = Shard::new();
    shard.set_topic("a", 12);
    shard.beat(join("x", &["a"]));
    shard.settings.consumer.membership.offload_assignor = true;
    assert_eq!(shard.beat(as_instance("i", join("y", &["a"]))), "2:");
    shard.beat(as_instance("i", at("y", -2)));
    shard.beat(as_instance("i", join("z", &["a"])));
    shard.beat(at("x", -1));
    assert_eq!(shard.jobs.len(), 1);
    shard.finish_jobs();
    log::assert_kafka_can_load(&shard.log);
    assert_eq!(shard.beat(at("z", 2)), "3: a-6 a-7 a-8 a-9 a-10 a-11");
    shard.finish_jobs();
    assert_eq!(shard.beat(at("z", 3)).matches("a-").count(), 12);
}

#[test]
fn a_join_whose_records_were_written_in_part_is_completed() {
    for room in 0..5 {
        let mut shard = rebalancing();
        shard.beat(at("y", -1));
        shard.report("x", 2, "");
        shard.room = Some(room);
        assert_eq!(shard.beat(join("z", &["a"])), "COORDINATOR_NOT_AVAILABLE");
        shard.beat(join("z", &["a"]));
        assert_eq!(shard.text(&shard.group.target.targets["z"]), " a-1");
    }
}

#[derive(Debug)]
struct Only(&'static str);

impl TopicFilter for Only {
    fn allows(&self, topic: &str) -> bool {
        topic.starts_with(self.0)
    }
}

#[test]
fn an_expression_follows_the_topics_that_its_member_may_describe() {
    let mut shard = Shard::new();
    shard.filter = Some(Arc::new(Only("a")));
    assert_eq!(shard.beat(matching("[", join("x", &[]))), "INVALID_REGULAR_EXPRESSION");
    assert_eq!(shard.beat(matching(".*", join("x", &[]))), "1:");
    shard.finish_jobs();
    assert_eq!(shard.beat(at("x", 1)), "2: a-0 a-1");
    shard.set_topic("a2", 1);
    shard.pass(Duration::from_secs(1));
    shard.beat(at("x", 2));
    shard.finish_jobs();
    assert_eq!(shard.beat(at("x", 2)), "3: a-0 a-1 a2-0");

    // Another member shares the matches, and is not told of them.
    shard.filter = Some(Arc::new(Only("b")));
    shard.beat(matching(".*", join("y", &[])));
    shard.beat(at("x", -1));
    assert_eq!(shard.beat(at("y", 4)), "5:");
    shard.now += shard.settings.consumer.regex_refresh_interval;
    shard.beat(at("y", 5));
    shard.finish_jobs();
    assert_eq!(shard.report("y", 5, ""), "6: b-0 b-1");
}

#[test]
fn a_member_gets_hidden_partitions_when_its_rights_are_back() {
    for reloads in [false, true] {
        let mut shard = Shard::new();
        shard.beat(matching(".*", join("x", &[])));
        shard.finish_jobs();
        shard.filter = Some(Arc::new(Only("a")));
        assert_eq!(shard.beat(at("x", 1)), "2: a-0 a-1");
        assert_eq!(shard.report("x", 2, "a-0 a-1"), "2");
        if reloads {
            shard.reload();
        }
        shard.filter = Some(Arc::new(Only("")));
        assert_eq!(shard.beat(at("x", 2)), "2: a-0 a-1 b-0 b-1");
        assert_eq!(shard.beat(at("x", 2)), "2");
    }
}

#[test]
fn a_member_joins_a_group_whose_deletion_has_failed_halfway() {
    let mut shard = Shard::new();
    shard.beat(join("x", &["a"]));
    shard.beat(at("x", -1));
    shard.group.replay(&Entry::ConsumerTargetEpoch(None));
    shard.settings.consumer.membership.offload_assignor = true;
    shard.set_topic("a", 20);
    assert_eq!(shard.beat(join("y", &["a"])), "1:");
    shard.finish_jobs();
    assert!(shard.beat(at("y", 1)).starts_with("4: a-0 "));
}

#[test]
fn a_commit_in_an_old_epoch_is_valid_for_partitions_that_were_kept() {
    let mut shard = Shard::new();
    shard.beat(join("x", &["a"]));
    shard.beat(Request { subscribed_topic_names: names(&["a", "b"]), ..at("x", 2) });
    shard.reload();
    let commit = |member, epoch, version, topic| {
        let who =
            Committer { member, instance: None, epoch, is_transactional: version == 0, version };
        let partition = (topic, shard.topics.get(topic).unwrap().id, 0);
        shard.group.validate_commit(&who, &mut [partition].into_iter())
    };
    assert_eq!(commit("x", 3, 9, "b"), Ok(()));
    assert_eq!(commit("x", 2, 9, "a"), Ok(()));
    assert_eq!(commit("x", 2, 9, "b"), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(commit("x", 4, 9, "a"), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(commit("x", 3, 8, "a"), Err(ErrorCode::UnsupportedVersion));
    assert_eq!(commit("", -1, 9, "a"), Err(ErrorCode::UnknownMemberId));
    assert_eq!(commit("", -1, 0, "a"), Ok(()));
    assert_eq!(shard.group.validate_fetch(Some("x"), 2), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(shard.group.validate_fetch(None, -1), Ok(()));
}

#[test]
fn bad_requests_change_nothing() {
    let mut shard = Shard::new();
    shard.beat(as_instance("i", join("x", &["a"])));
    shard.beat(join("y", &["a"]));
    shard.log.clear();
    for request in [
        join(" ", &["a"]),
        join("z", &vec!["a"; 100_001]),
        as_instance("", join("z", &["a"])),
        as_instance("i", join("y", &["a"])),
        Request { topic_partitions: None, ..join("z", &["a"]) },
        Request { subscribed_topic_names: None, ..join("z", &[]) },
        Request { rebalance_timeout_ms: -1, ..join("z", &["a"]) },
        at("y", -2),
        at("y", -3),
    ] {
        assert_eq!(shard.beat(request), "INVALID_REQUEST");
    }
    let unknown = Request { server_assignor: Some("sticky".into()), ..join("z", &["a"]) };
    assert_eq!(shard.beat(unknown), "UNSUPPORTED_ASSIGNOR");
    shard.group.members.bytes += 128 << 20;
    assert_eq!(shard.beat(join("z", &["a"])), "GROUP_MAX_SIZE_REACHED");
    assert_eq!(shard.beat(matching("b", at("y", 3))), "GROUP_MAX_SIZE_REACHED");
    assert_eq!(written(&mut shard), "");
    assert_eq!(shard.beat(at("y", 3)), "3");
}

#[test]
fn any_subset_of_the_records_loads_and_expires() {
    let mut shard = rebalancing();
    shard.beat(matching("b", at("x", 2)));
    shard.finish_jobs();
    let log = log::compacted(&shard.log, shard.log.len(), false);
    for subset in 0..1 << log.len() {
        let kept = log.iter().zip(0..).filter(|(_, at)| subset >> at & 1 == 1);
        shard.log = kept.map(|(entry, _)| entry.clone()).collect();
        shard.reload();
        shard.pass(Duration::from_secs(45));
        assert!(shard.beat(join("z", &["a"])).ends_with(": a-0 a-1"), "{subset:b}");
    }
}

#[test]
fn a_kept_member_holds_up_the_group_once_it_is_assigned_the_partitions_of_one_that_left() {
    // Lets all sessions end, keeps all members, and returns whether the group waits for `x`.
    let waits_for_x = |shard: &mut Shard| {
        let waits = std::cell::Cell::new(None);
        let keeps = |member: crate::SilentMember<'_>| {
            if member.id == "x" {
                waits.set(Some(member.is_rebalancing));
            }
            true
        };
        shard.now += Duration::from_secs(60);
        shard.run(|group, context, out| group.expire(context, &keeps, out));
        waits.get().unwrap()
    };
    let mut shard = rebalancing();
    shard.beat(at("x", 2));
    assert_eq!(shard.report("x", 2, "a-0"), "3");
    assert_eq!(shard.beat(at("y", 3)), "3: a-1");
    assert_eq!(shard.beat(join("z", &["b"])), "4: b-0 b-1");
    assert!(!waits_for_x(&mut shard), "a new epoch alone changes nothing for it");
    shard.beat(at("y", -1));
    assert_eq!(shard.beat(at("z", 4)), "5");
    assert!(waits_for_x(&mut shard));
}
