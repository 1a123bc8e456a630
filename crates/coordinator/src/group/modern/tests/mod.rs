//! One id that changes its kind, and whether Kafka and Ottla can load what is left of it.

mod kafka_loader;

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;
use ottla_groups::{Entry, Kind};
use ottla_metadata::replicated::{Machine as _, Now, Refusal, Ticket, TypedCommand};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::consumer_group_member_metadata_value::ConsumerGroupMemberMetadataValue;
use ottla_protocol::messages::group_metadata_value::GroupMetadataValue;
use ottla_system::sys::random::Random;
use ottla_system::testing::fuzz::each_seed;
use ottla_types::{Offset, Timestamp};
use uuid::Uuid;

use self::kafka_loader::{compact, load};
use crate::group::classic::empty_record;
use crate::group::command::{
    Answer, Command, Delete, FetchOffsets, Identity, Join, KindOf, List, ValidateFetch,
};
use crate::group::records::GroupRecord;
use crate::group::{GroupMachine, Out};
use crate::tests::{commit_of, consumer_heartbeat, environment, outsider};
use crate::{ShardMachine as _, ShardRecord as _};

const MINUTE: Duration = Duration::from_secs(60);

/// A shard with the group `g`, and the batches of its log.
struct Rig {
    machine: GroupMachine,
    batches: Vec<Vec<GroupRecord>>,
    now: Now,
}

impl Rig {
    fn load(batches: Vec<Vec<GroupRecord>>) -> Self {
        let machine = GroupMachine::new(crate::group::tests::config(), environment());
        let now = Now { wall: Timestamp(1), monotonic: Duration::ZERO, next_offset: Offset::ZERO };
        let mut rig = Self { machine, batches: Vec::new(), now };
        batches.into_iter().for_each(|batch| rig.append(batch));
        rig.machine.activate(rig.now);
        rig
    }

    fn append(&mut self, records: Vec<GroupRecord>) {
        let mut batch = Vec::new();
        for record in records {
            self.machine.replay(self.now.next_offset, &record).unwrap();
            self.now.next_offset += 1;
            let (key, value) = record.encode().unwrap().unwrap();
            batch.push(GroupRecord::decode(&key, value.as_deref(), None).unwrap());
        }
        self.batches.extend(Some(batch).filter(|batch| !batch.is_empty()));
    }

    fn decide(&mut self, command: impl Into<Command>) -> Out {
        self.machine.decide(
            self.now,
            Ticket(self.now.next_offset.0.cast_unsigned()),
            command.into(),
        )
    }

    /// `None` if the answer comes later.
    fn ask<C: TypedCommand<GroupMachine>>(&mut self, command: C) -> Option<C::Answer> {
        let mut out = self.decide(command);
        self.append(out.records);
        out.answers.pop().and_then(|(_, answer)| C::answer(answer))
    }

    fn pass(&mut self, time: Duration) {
        self.now.monotonic += time;
        self.now.wall.0 += i64::try_from(time.as_millis()).unwrap();
        while self.machine.deadline().is_some_and(|deadline| deadline <= self.now.monotonic) {
            let out = self.machine.expire(self.now);
            self.append(out.records);
        }
    }

    /// The kind of the group, and its offset.
    fn state(&mut self) -> (Option<Kind>, Option<i64>) {
        let fetched = self.ask(FetchOffsets { group: "g".into(), partitions: None });
        let offset = fetched.unwrap().unwrap().first().map(|it| it.offset.0);
        (self.ask(KindOf("g".into())).unwrap(), offset)
    }

    /// Both brokers load the group from each compacted form in which so many batches are clean.
    fn check(&mut self, cleaned: impl Iterator<Item = usize>) {
        let state = self.state();
        for (cleaned, expired) in cleaned.flat_map(|it| (0..=it).map(move |expired| (it, expired)))
        {
            let records = compact(&self.batches, cleaned, expired);
            assert_eq!(load(&records), Ok(state.0), "{cleaned} {expired} {:#?}", self.batches);
            let mut loaded = Self::load(vec![records]);
            assert_eq!(loaded.state(), state);
            if cleaned > 0 {
                assert_eq!(loaded.machine.histories.deadline(), None, "orphans are left");
            }
        }
    }
}

fn classic_join() -> Join {
    Join {
        group: "g".into(),
        member: "".into(),
        fresh_id: Uuid::from_u128(1),
        instance: None,
        client_id: "c".into(),
        client_host: "/127.0.0.1".into(),
        rebalance_timeout: MINUTE,
        session_timeout: MINUTE,
        protocol_type: "consumer".into(),
        // An empty subscription of version 0.
        protocols: vec![("range".into(), Bytes::from_static(b"\0\0\0\0\0\0\xff\xff\xff\xff"))],
        member_id_required: false,
        reason: None,
        can_skip_assignment: false,
    }
}

/// The records of a group with one member, as Kafka leaves them.
fn group_of_kafka(kind: Kind, member: &str) -> Vec<GroupRecord> {
    fn some<T: Default>() -> Option<T> {
        Some(T::default())
    }
    let member = || member.into();
    let metadata =
        ConsumerGroupMemberMetadataValue { classic_member_metadata: None, ..Default::default() };
    let entries = match kind {
        Kind::Share => [
            Entry::ShareMember(member(), some()),
            Entry::ShareGroup(some()),
            Entry::ShareTarget(member(), some()),
            Entry::ShareTargetEpoch(some()),
            Entry::ShareCurrent(member(), some()),
            Entry::SharePartitions(some()),
        ],
        Kind::Streams => [
            Entry::StreamsMember(member(), some()),
            Entry::StreamsTopology(some()),
            Entry::StreamsGroup(some()),
            Entry::StreamsTarget(member(), some()),
            Entry::StreamsTargetEpoch(some()),
            Entry::StreamsCurrent(member(), some()),
        ],
        _ => [
            Entry::ConsumerMember(member(), Some(metadata)),
            Entry::ConsumerPartitions(some()),
            Entry::ConsumerGroup(some()),
            Entry::ConsumerTarget(member(), some()),
            Entry::ConsumerTargetEpoch(some()),
            Entry::ConsumerCurrent(member(), some()),
        ],
    };
    entries.map(|entry| GroupRecord::entry(&"g".into(), entry)).into()
}

fn offset_record(offset: i64) -> Vec<GroupRecord> {
    Rig::load(Vec::new()).decide(commit_of(&outsider("g"), Uuid::nil(), offset)).records
}

#[test]
fn kafka_loads_every_compacted_form_of_an_id_that_changes_its_kind() {
    each_seed(60, |seed| {
        let random = Random::from_seed(seed);
        let kind = [Kind::Consumer, Kind::Share, Kind::Streams][usize::try_from(seed % 3).unwrap()];
        let mut rig = Rig::load(vec![group_of_kafka(kind, "old")]);
        for step in 0..16 {
            let member = ["a", "b"][usize::try_from(random.below(2)).unwrap()];
            match random.below(10) {
                0 | 1 => _ = rig.ask(consumer_heartbeat(member, 0)),
                2 => _ = rig.ask(consumer_heartbeat(member, -1)),
                3 | 4 => _ = rig.ask(Join { fresh_id: random.uuid(), ..classic_join() }),
                5 => _ = rig.ask(commit_of(&outsider("g"), Uuid::nil(), step)),
                6 => _ = rig.ask(Delete("g".into())),
                7 => rig.pass(MINUTE * 7 * 24 * 60),
                _ => (0..3).for_each(|_| rig.pass(MINUTE)),
            }
        }
        rig.check(0..=rig.batches.len());
    });
}

/// What earlier versions left: they wrote classic records and offsets as if the id were free.
#[test]
fn orphans_are_deleted_and_the_present_group_stays() {
    let value = GroupMetadataValue { protocol_type: "consumer".into(), ..Default::default() };
    let classic = || vec![GroupRecord::Group { group: "g".into(), value: Some(value.clone()) }];
    let deleted = || vec![GroupRecord::Group { group: "g".into(), value: None }];
    let joined = || vec![empty_record(&"g".into(), Timestamp(0))];
    for old in [Kind::Consumer, Kind::Share, Kind::Streams] {
        let mut cases = vec![
            (vec![joined(), classic(), offset_record(7)], (Some(Kind::Classic), Some(7))),
            (vec![joined(), deleted()], (None, None)),
            (vec![joined(), deleted(), offset_record(7)], (Some(Kind::Classic), Some(7))),
        ];
        for new in [Kind::Consumer, Kind::Streams] {
            let back_on_kafka =
                vec![classic(), offset_record(7), deleted(), group_of_kafka(new, "new")];
            cases.push((back_on_kafka, (Some(new), Some(7))));
        }
        if old == Kind::Share {
            cases.push((vec![offset_record(7)], (Some(Kind::Classic), Some(7))));
        }
        for (later, state) in cases {
            let mut rig = Rig::load([vec![group_of_kafka(old, "old")], later].concat());
            assert_eq!(rig.state(), state);
            let before = rig.batches.len();
            rig.pass(Duration::ZERO);
            assert_eq!((rig.state(), rig.batches.len()), (state, before + 1));
            rig.check([0, before + 1].into_iter());
            let left = compact(&rig.batches, before + 1, before + 1);
            let is_old = |it: &GroupRecord| matches!(it, GroupRecord::Entry(it) if it.entry.key().name.as_deref() == Some("old"));
            assert!(!left.iter().any(is_old));
            rig.pass(Duration::from_secs(20));
            assert_eq!(rig.batches.len(), before + 1);
        }
    }
}

/// The fault itself, so that the model of Kafka is known to find it.
#[test]
fn without_a_repair_kafka_fails_when_the_classic_tombstone_is_gone() {
    let deleted = vec![GroupRecord::Group { group: "g".into(), value: None }];
    let mut later = Rig::load(Vec::new());
    later.ask(consumer_heartbeat("new", 0));
    later.ask(consumer_heartbeat("new", -1));
    later.ask(Delete("g".into()));
    let batches = [vec![group_of_kafka(Kind::Consumer, "old"), deleted], later.batches].concat();
    assert_eq!(load(&batches.concat()), Ok(None));
    let damaged = compact(&batches, 2, 2);
    assert!(load(&damaged).is_err());
    let mut rig = Rig::load(vec![damaged]);
    rig.pass(Duration::ZERO);
    assert_eq!(rig.state(), (None, None));
    rig.check(2..=2);
}

#[test]
fn an_id_belongs_to_one_kind() {
    for kind in [Kind::Share, Kind::Streams] {
        let mut rig = Rig::load(vec![group_of_kafka(kind, "m")]);
        let error = rig.ask(consumer_heartbeat("a", 0)).unwrap().unwrap_err();
        assert_eq!(error.message.as_deref(), Some("Group g is not a consumer group."));
        assert_eq!(rig.ask(classic_join()).unwrap().error, ErrorCode::InconsistentGroupProtocol);
        assert_eq!(rig.ask(Delete("g".into())), Some(ErrorCode::NonEmptyGroup));
        // When its member has expired, a classic group replaces a streams group only.
        rig.pass(MINUTE);
        rig.ask(classic_join());
        assert_eq!(rig.state().0, Some(if kind == Kind::Share { kind } else { Kind::Classic }));
    }
}

#[test]
fn the_rebalance_after_a_downgrade_survives_a_change_of_coordinator() {
    let mut rig = Rig::load(Vec::new());
    rig.ask(consumer_heartbeat("a", 0));
    let joined = rig.ask(classic_join()).unwrap();
    rig.ask(consumer_heartbeat("a", -1));
    for rig in [&mut Rig::load(rig.batches.clone()), &mut rig] {
        assert_eq!(rig.state().0, Some(Kind::Classic));
        let listed = rig.ask(List).unwrap();
        assert_eq!((listed[0].state, listed[0].members), ("PreparingRebalance", 1));
        rig.ask(Join { member: joined.member.clone(), ..classic_join() });
        assert_eq!(rig.ask(List).unwrap()[0].state, "CompletingRebalance");
    }
}

#[test]
fn offsets_are_committed_and_fetched_by_member_epoch() {
    let mut rig = Rig::load(Vec::new());
    let epoch = rig.ask(consumer_heartbeat("a", 0)).unwrap().unwrap().response.member_epoch;
    for (member, epoch, error) in [
        ("a", epoch, ErrorCode::None),
        ("a", epoch + 1, ErrorCode::StaleMemberEpoch),
        ("b", epoch, ErrorCode::UnknownMemberId),
    ] {
        let who = Identity { member: member.into(), generation: epoch, ..outsider("g") };
        let mut commit = commit_of(&who, Uuid::nil(), 7);
        commit.version = 9;
        assert_eq!(rig.ask(commit).unwrap().error, error);
        let fetch = ValidateFetch { group: "g".into(), member: Some(member.into()), epoch };
        assert_eq!(rig.ask(fetch), Some(error));
    }
}

#[test]
fn a_refused_change_of_kind_leaves_the_group_as_it_was() {
    let mut rig = Rig::load(vec![offset_record(7)]);
    let out = rig.decide(consumer_heartbeat("a", 0));
    let mut instead = rig.machine.refused(rig.now, out, Refusal::Unavailable);
    let error = ErrorCode::CoordinatorNotAvailable;
    assert_eq!(instead.answers.pop().unwrap().1, Answer::Failed(error.into()));
    assert_eq!(rig.state(), (Some(Kind::Classic), Some(7)));

    rig.ask(consumer_heartbeat("a", 0));
    rig.ask(consumer_heartbeat("a", -1));
    let out = rig.decide(classic_join());
    let mut instead = rig.machine.refused(rig.now, out, Refusal::Unavailable);
    assert_matches!(instead.answers.pop(), Some((_, Answer::Join(it))) if it.error == error);
    assert_eq!(rig.state(), (Some(Kind::Consumer), Some(7)));
}

#[test]
fn a_list_shows_kind_and_state_at_the_high_watermark_without_waiting() {
    let mut rig = Rig::load(vec![offset_record(7)]);
    rig.machine.committed(rig.now.next_offset);
    let mut ends = vec![rig.now.next_offset];
    for epoch in [0, -1] {
        rig.ask(consumer_heartbeat("a", epoch));
        ends.push(rig.now.next_offset);
    }
    let expected = [("classic", "Empty", 0), ("consumer", "Stable", 1), ("consumer", "Empty", 0)];
    for (high_watermark, expected) in ends.into_iter().zip(expected) {
        rig.machine.committed(high_watermark);
        let out = rig.decide(List);
        let (_, Answer::Listed(groups)) = &out.answers[0] else { panic!("not listed") };
        assert_eq!((groups[0].group_type, groups[0].state, groups[0].members), expected);
        assert_eq!(out.rests_on, Some(Offset::ZERO));
    }
}
