//! Share groups, with their log and a share coordinator in memory. `[P]`

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_protocol::messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::{LeaderEpoch, Offset, SortedMap, SortedSet, Timestamp, TopicId};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::assignor::Spec;
use super::state::{Operation, SharePartitionKey, StateStore, StateSummary};
use super::{Heartbeat, ShareGroup, StateChange};
use crate::assignor::Assignment;
use crate::assignor::tests::histories::{
    self, Group, Shape, Target, to_assignment, to_target, topic_id,
};
use crate::{Client, Context, Entry, Job, ModernGroup, Outcome, Settings, Topic, Topics};

struct World {
    group: ShareGroup,
    log: Vec<Entry>,
    store: StateStore,
    topics: Arc<Topics>,
    settings: Settings,
    now: Duration,
    change: Option<StateChange>,
    jobs: Vec<Job>,
}

impl World {
    fn new() -> Self {
        Self {
            group: ShareGroup::new("g".into()),
            log: Vec::new(),
            store: StateStore::new(5),
            topics: Arc::default(),
            settings: Settings::default(),
            now: Duration::from_secs(1000),
            change: None,
            jobs: Vec::new(),
        }
    }

    fn decide<T>(
        &mut self,
        decide: impl FnOnce(&mut ShareGroup, &Context<'_>, &mut Outcome) -> Result<T, ApiError>,
    ) -> Result<T, ErrorCode> {
        let wall = Timestamp(self.now.as_millis().try_into().unwrap());
        let context =
            Context { wall, now: self.now, topics: &self.topics, settings: &self.settings };
        let mut out = Outcome::default();
        let answer = decide(&mut self.group, &context, &mut out).map_err(|error| error.code)?;
        out.records.iter().for_each(|record| self.group.replay(record));
        self.log.extend(out.records);
        self.jobs.extend(out.jobs);
        Ok(answer)
    }

    fn run(&mut self, work: impl FnOnce(&mut ShareGroup, &Context<'_>, &mut Outcome)) {
        let done = self.decide(|group, context, out| {
            work(group, context, out);
            Ok(())
        });
        done.unwrap();
    }

    /// Creates a topic, or adds partitions to it.
    fn topic(&mut self, name: &str, partitions: i32) -> TopicId {
        let offset = self.topics.offset() + 1;
        let new = (TopicId::from_u128(offset.0.try_into().unwrap()), 0);
        let (id, before) = self.topics.get(name).map_or(new, |it| (it.id, it.partitions));
        Arc::make_mut(&mut self.topics).insert(offset, Topic::new(name, id, before + partitions));
        id
    }

    fn delete_topic(&mut self, name: &str) {
        let (offset, ids) = (self.topics.offset() + 1, self.topics.get(name).map(|it| it.id));
        Arc::make_mut(&mut self.topics).remove(offset, name);
        self.run(|group, context, out| group.topics_deleted(context, ids.as_slice(), out));
    }

    fn send(&mut self, heartbeat: &Heartbeat) -> Result<ShareGroupHeartbeatResponse, ErrorCode> {
        let client = Client::default();
        let (response, change) =
            self.decide(|group, context, out| group.heartbeat(context, &client, heartbeat, out))?;
        self.change = change.or_else(|| self.change.take());
        Ok(response)
    }

    fn heartbeat(
        &mut self,
        member: &str,
        epoch: i32,
        topics: Option<&[&str]>,
    ) -> Result<ShareGroupHeartbeatResponse, ErrorCode> {
        self.send(&heartbeat(member, epoch, topics)?)
    }

    /// Carries out the change that is due. A partition with the index `failing` fails.
    fn change_state(&mut self, failing: i32) {
        let Some(change) = self.change.take() else { return };
        let outcomes = change.operations.iter().map(|(key, operation)| {
            let exists = key.partition != failing;
            let (reply, record) =
                self.store.decide(Timestamp(0), key.clone(), exists, operation)?;
            record.iter().for_each(|record| self.store.replay(Offset::ZERO, record));
            Ok(reply)
        });
        let changed = change.completed(&outcomes.collect::<Vec<_>>());
        self.run(|group, context, out| group.state_changed(context, &changed, out));
    }

    fn alter(&mut self, offsets: &[(TopicId, i32, Offset)]) -> Result<(), ErrorCode> {
        let change = self.decide(|group, context, out| group.alter_offsets(context, offsets, out));
        self.change = Some(change?);
        Ok(())
    }

    fn delete_offsets(&mut self) -> Result<(), ErrorCode> {
        let change = self.decide(|group, context, out| group.delete_offsets(context, None, out));
        self.change = Some(change?);
        Ok(())
    }

    fn state(&self, topic_id: TopicId, partition: i32) -> Option<StateSummary> {
        let key = SharePartitionKey { group_id: "g".into(), topic_id, partition };
        let read = self.store.decide(Timestamp(0), key, true, &Operation::Read(LeaderEpoch(0)));
        read.ok().map(|(reply, _)| reply.summary)
    }

    fn pass(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
        self.run(|group, context, out| group.expire(context, &|_| false, out));
    }

    /// Loads the last value of each key, in the order of the keys.
    fn reload(&mut self) {
        let compacted: SortedMap<_, _> = self.log.iter().map(|it| (it.key(), it)).collect();
        let mut group = ShareGroup::new("g".into());
        compacted.values().filter(|it| !it.is_tombstone()).for_each(|it| group.replay(it));
        let epochs =
            |it: &ShareGroup| (it.epoch, it.metadata_hash, it.target.epoch, it.target.timestamp);
        assert_eq!(epochs(&group), epochs(&self.group));
        assert_eq!(*group.members, *self.group.members);
        assert_eq!(group.target.targets, self.group.target.targets);
        assert_eq!(group.subscribed, self.group.subscribed);
        assert_eq!(group.partitions, self.group.partitions);
        (self.group, self.change) = (group, None);
        self.run(|group, context, _| group.activate(context));
    }

    fn keep_alive(&mut self) {
        let members = self.group.members.iter().map(|(id, it)| (id.clone(), it.current.epoch));
        for (id, epoch) in members.collect::<Vec<_>>() {
            self.heartbeat(&id, epoch, None).unwrap();
        }
    }
}

fn heartbeat(member: &str, epoch: i32, topics: Option<&[&str]>) -> Result<Heartbeat, ErrorCode> {
    let request = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch: epoch,
        subscribed_topic_names: topics.map(|it| it.iter().map(|name| (*name).into()).collect()),
        ..Default::default()
    };
    Heartbeat::new(&request).map_err(|error| error.code)
}

/// Epoch, interval and partitions.
fn seen(response: Result<ShareGroupHeartbeatResponse, ErrorCode>) -> (i32, i32, Option<Vec<i32>>) {
    let response = response.unwrap();
    let topics = response.assignment.map(|it| it.topic_partitions);
    let partitions = topics.map(|all| all.into_iter().flat_map(|it| it.partitions).collect());
    (response.member_epoch, response.heartbeat_interval_ms, partitions)
}

#[test]
fn partitions_are_assigned_as_soon_as_they_have_state() {
    let mut world = World::new();
    let topic = world.topic("t", 2);
    let join = heartbeat("a", 0, Some(&["t"])).unwrap();
    assert_eq!(seen(world.send(&join)), (2, 500, Some(vec![])));
    world.change_state(-1);
    assert_eq!(seen(world.send(&join.follow_up(2))), (3, 5000, Some(vec![0, 1])));
    let records = world.log.len();
    assert_eq!(seen(world.heartbeat("a", 3, None)), (3, 5000, None));
    assert_eq!((world.log.len(), world.group.checked), (records, Some(world.topics.offset())));

    assert_eq!(seen(world.heartbeat("b", 0, Some(&["t"]))), (3, 500, Some(vec![])));
    world.pass(1);
    assert_eq!(seen(world.heartbeat("b", 3, None)), (4, 5000, Some(vec![1])));
    world.topic("t", 1);
    world.keep_alive();
    world.change_state(-1);
    let starts = [0, 1, 2].map(|index| world.state(topic, index).unwrap().start_offset.0);
    assert_eq!(starts, [-1, -1, 0]);
}

#[test]
fn a_failed_or_lost_initialization_is_repeated() {
    let mut world = World::new();
    let topic = world.topic("t", 2);
    world.heartbeat("a", 0, Some(&["t"])).unwrap();
    world.change_state(1);
    world.keep_alive();
    assert_eq!(world.change, None);
    for wait in [1, 30] {
        world.pass(wait);
        world.keep_alive();
        assert!(world.change.take().is_some());
        world.keep_alive();
        assert_eq!(world.change, None);
    }
    world.reload();
    world.keep_alive();
    world.change_state(-1);
    assert_eq!(seen(world.heartbeat("a", 2, None)).2, Some(vec![0, 1]));
    assert_eq!(world.state(topic, 1).unwrap().start_offset, Offset::NONE);
}

#[test]
fn bad_heartbeats_are_refused() {
    let mut world = World::new();
    world.settings.share.membership.max_size = 1;
    let topics = Some(&["t"][..]);
    assert_eq!(world.heartbeat("a", 1, None), Err(ErrorCode::UnknownMemberId));
    for (member, epoch, topics) in
        [("a", 0, None), ("", 0, topics), (&"a".repeat(37), 0, topics), ("a", -2, None)]
    {
        assert_eq!(world.heartbeat(member, epoch, topics), Err(ErrorCode::InvalidRequest));
    }
    world.heartbeat("a", 0, topics).unwrap();
    assert_eq!(world.heartbeat("b", 0, topics), Err(ErrorCode::GroupMaxSizeReached));
    assert_eq!(world.heartbeat("b", -1, None), Err(ErrorCode::UnknownMemberId));
    for epoch in [1, 3] {
        assert_eq!(world.heartbeat("a", epoch, None), Err(ErrorCode::FencedMemberEpoch));
    }
    world.pass(45);
    assert_eq!((world.group.state_name(), world.group.deadline()), ("Empty", None));
}

#[test]
fn offsets_change_only_in_an_empty_group_and_one_change_at_a_time() {
    let mut world = World::new();
    let topic = world.topic("t", 1);
    world.heartbeat("a", 0, Some(&["t"])).unwrap();
    assert_eq!(world.delete_offsets(), Err(ErrorCode::NonEmptyGroup));
    world.heartbeat("a", -1, None).unwrap();
    assert_eq!(world.delete_offsets(), Err(ErrorCode::CoordinatorLoadInProgress));
    world.change_state(-1);
    for (epoch, offset) in [(4, 7), (5, -1)] {
        world.alter(&[(topic, 0, Offset(offset))]).unwrap();
        world.change_state(-1);
        let state = world.state(topic, 0).unwrap();
        assert_eq!((state.state_epoch, state.start_offset), (epoch, Offset(offset)));
    }
    for failing in [0, -1] {
        assert!(world.state(topic, 0).is_some());
        world.delete_offsets().unwrap();
        world.change_state(failing);
    }
    assert_eq!(world.state(topic, 0), None);
    assert!(!world.group.partitions.knows(topic));
}

#[test]
fn a_large_assignment_is_a_job() {
    let mut world = World::new();
    world.topic("t", 10_001);
    world.heartbeat("a", 0, Some(&["t"])).unwrap();
    world.change_state(-1);
    assert_eq!(seen(world.heartbeat("a", 2, None)), (2, 500, None));
    let result = world.jobs.pop().unwrap().run();
    world.run(|group, context, out| group.job_done(context, &result, out));
    assert_eq!(seen(world.heartbeat("a", 2, None)).2.unwrap().len(), 10_001);
    assert!(world.jobs.is_empty());
}

fn step(world: &mut World, (action, who, number): (u8, usize, i32)) {
    let (member, name) = (["a", "b", "c", "d"][who], ["t", "u"][who % 2]);
    let topics = [&["t"][..], &["u"], &["t", "u"]][usize::try_from(number).unwrap()];
    match action {
        0..=2 => _ = world.heartbeat(member, 0, Some(topics)),
        3 | 4 => _ = world.heartbeat(member, -1, None),
        5 | 6 => world.keep_alive(),
        7 | 8 => world.change_state(number),
        9 => _ = world.topic(name, number + 1),
        10 => world.delete_topic(name),
        11 => world.pass([1, 20, 45][who % 3]),
        12 => world.reload(),
        13 => _ = world.delete_offsets(),
        _ => {
            let offsets = world.topics.get(name).map(|topic| (topic.id, 0, Offset(5)));
            let _ = world.alter(offsets.as_slice());
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(932), ..ProptestConfig::default() })]

    #[test]
    fn any_history_reloads_and_ends_with_all_partitions_assigned(
        steps in prop::collection::vec((0..15_u8, 0..4_usize, 0..3), 0..50),
    ) {
        let mut world = World::new();
        for next in steps {
            step(&mut world, next);
            for (topic, index) in world.group.members.values().flat_map(|it| it.current.assigned.iter()) {
                prop_assert!(world.state(topic, index).is_some());
            }
        }
        for _ in 0..4 {
            world.keep_alive();
            world.change_state(-1);
            world.pass(31);
        }
        world.reload();
        let group = &world.group;
        let assigned: Assignment = group.members.values().flat_map(|it| it.current.assigned.iter()).collect();
        let topics = group.subscribed.names().filter_map(|name| world.topics.get(name));
        let all = topics.flat_map(|it| (0..it.partitions).map(|index| (it.id, index)));
        prop_assert_eq!(assigned, all.collect());
        prop_assert!(group.members.values().all(|member| member.current.epoch == group.epoch));
    }

    #[test]
    fn the_assignor_is_balanced_and_sticky(
        sizes in prop::collection::vec((1..25_usize, prop::collection::vec(0..9, 1..4)), 1..5),
    ) {
        let mut group = Group::default();
        for (members, mut partitions) in sizes {
            partitions[0] += 1;
            group.topics = partitions.iter().map(|count| (*count, false)).collect();
            group.members.resize(members, histories::Member::default());
            group.members.iter_mut().for_each(|it| it.topics = (0..partitions.len()).collect());
            let targets = assign_in_history(&group);
            let is_even = |counts: SortedSet<usize>| counts.last().unwrap() - counts.first().unwrap() <= 1;
            prop_assert!(is_even(targets.iter().map(|[it, _]| it.len()).collect()));
            let sharing = members.div_ceil(usize::try_from(partitions.iter().sum::<i32>()).unwrap());
            for (topic, count) in partitions.into_iter().enumerate() {
                let counts = targets.iter().map(|[it, _]| it.range((topic, 0)..(topic + 1, 0)).count());
                prop_assert!(is_even(counts.collect()));
                for index in 0..count {
                    let holders = targets.iter().filter(|[it, _]| it.contains(&(topic, index)));
                    prop_assert_eq!(holders.count(), sharing);
                }
            }
            group.members.iter_mut().zip(&targets).for_each(|(it, new)| it.target = new.clone());
            prop_assert_eq!(assign_in_history(&group), targets);
        }
    }
}

fn assign_in_history(group: &Group) -> Vec<Target> {
    let name = |topic: &usize| Arc::from(topic.to_string());
    let topics = group.members.iter().flat_map(|member| &member.topics);
    let topics = topics.map(|it| (name(it), (topic_id(*it), (0..group.topics[*it].0).collect())));
    let members = group.members.iter();
    let members =
        members.map(|it| (it.topics.iter().map(name).collect(), to_assignment(&it.target)));
    let spec = Spec { topics: topics.collect(), members: members.collect() };
    spec.assign().iter().map(to_target).collect()
}

#[test]
fn the_assignor_spreads_each_topic_and_is_as_good_as_kafkas() {
    for (shape, kafka) in [
        (Shape::EqualSubscriptions, [829, 829, 9174, 5573, 0, 0]),
        (Shape::MixedSubscriptions, [9175, 9175, 131, 4745, 0, 0]),
    ] {
        let score = histories::score(shape, 40, &mut assign_in_history);
        score.assert_within(kafka);
        assert_eq!(score.clumps, 0);
    }
}
