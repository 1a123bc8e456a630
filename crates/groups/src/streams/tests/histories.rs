//! Random histories of a group with model clients, and random inputs of the assignor. `[P]`

use std::sync::Arc;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::streams_group_heartbeat_request::CopartitionGroup;
use ottla_types::{SortedMap, SortedSet};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::ModernGroup;
use crate::assignor::tests::histories::{Group, History, Parts, Shape, Target, score};
use crate::streams::assignor::{Candidate, assign};
use crate::streams::configuration::TaskCount;
use crate::streams::member::Member;
use crate::streams::tasks::{Role, TaskId, Tasks};

const THREADS: usize = 6;
const PROCESSES: usize = 3;

fn topology() -> [Subtopology; 2] {
    [part("0", &["in"], &["r"], &[]), part("1", &["r"], &[], &["log"])]
}

/// A stream thread that behaves as Java's. The last one is static.
#[derive(Default)]
struct Thread {
    /// `None` while it is stopped.
    id: Option<String>,
    epoch: i32,
    owned: Owned,
    /// What it was told and has not carried out yet.
    pending: Option<Owned>,
    reported: Option<Owned>,
}

#[derive(Clone, Debug)]
enum Step {
    Beat { thread: usize, is_lost: bool },
    Stop { thread: usize, leaves: bool },
    Wait(u64),
    Reload(bool),
    Refuse,
    Grow,
    Standbys(i32),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        24 => (0..THREADS, 0..6).prop_map(|(thread, n)| Step::Beat { thread, is_lost: n == 0 }),
        3 => (0..THREADS, any::<bool>()).prop_map(|(thread, leaves)| Step::Stop { thread, leaves }),
        6 => (0..8000u64).prop_map(Step::Wait),
        1 => any::<bool>().prop_map(Step::Reload),
        1 => Just(Step::Refuse),
        1 => Just(Step::Grow),
        1 => (0..3).prop_map(Step::Standbys),
    ]
}

struct World {
    shard: Shard,
    threads: [Thread; THREADS],
    incarnations: usize,
    partitions: i32,
}

impl World {
    fn new(has_delays: bool) -> Self {
        let mut shard = Shard::new(&[("in", 3), ("r", 3), ("log", 3)]);
        if has_delays {
            shard.settings = Default::default();
        }
        Self { shard, threads: Default::default(), incarnations: 0, partitions: 3 }
    }

    fn send(&mut self, at: usize, mut request: Request) -> Result<Response, ErrorCode> {
        request.instance_id = (at == THREADS - 1).then(|| "static".into());
        self.shard.send(&request).map(|it| it.response).map_err(|error| error.code)
    }

    fn beat(&mut self, at: usize, is_lost: bool) {
        self.incarnations += 1;
        let thread = &mut self.threads[at];
        let id = thread.id.get_or_insert_with(|| format!("m{}", self.incarnations)).clone();
        if let Some(tasks) = thread.pending.take() {
            thread.owned = tasks;
        }
        let request = match thread.epoch {
            0 => join(&id, &format!("p{}", at % PROCESSES), &topology()),
            epoch if thread.reported.as_ref() == Some(&thread.owned) => beat(&id, epoch),
            epoch => report(&id, epoch, &thread.owned),
        };
        let result = self.send(at, request);
        let thread = &mut self.threads[at];
        thread.reported = None;
        match result {
            _ if is_lost => {}
            Ok(response) => {
                thread.reported = Some(thread.owned.clone());
                (thread.epoch, thread.pending) = (response.member_epoch, assigned(&response));
            }
            Err(ErrorCode::CoordinatorNotAvailable) => {}
            Err(
                ErrorCode::FencedMemberEpoch
                | ErrorCode::UnknownMemberId
                | ErrorCode::UnreleasedInstanceId,
            ) => *thread = Thread { id: Some(id), ..Thread::default() },
            Err(other) => panic!("{other}"),
        }
    }

    fn carry_out(&mut self, step: &Step) {
        match *step {
            Step::Beat { thread, is_lost } => self.beat(thread, is_lost),
            Step::Stop { thread, leaves } => {
                let stopped = std::mem::take(&mut self.threads[thread]);
                if let Some(id) = stopped.id.filter(|_| leaves) {
                    let _ =
                        self.send(thread, beat(&id, if thread == THREADS - 1 { -2 } else { -1 }));
                }
            }
            Step::Wait(millis) => self.shard.wait(millis),
            Step::Reload(is_reversed) => {
                let state = |shard: &mut Shard| {
                    let members: SortedMap<_, _> =
                        shard.group.members.clone().into_iter().collect();
                    (shard.describe(), members, shard.group.metadata.clone())
                };
                let before = state(&mut self.shard);
                self.shard.reload(is_reversed);
                assert_eq!(state(&mut self.shard), before);
            }
            Step::Refuse => self.shard.refuses = true,
            Step::Grow => {
                self.partitions += 1;
                for topic in ["in", "r", "log"] {
                    self.shard.set_topic(topic, self.partitions);
                }
            }
            Step::Standbys(count) => self.shard.settings.streams.num_standby_replicas = count,
        }
        self.check_owners();
    }

    /// Threads that the group has removed do not count: their commits are refused.
    fn check_owners(&self) {
        let (mut active, mut in_process) = (SortedSet::new(), SortedSet::new());
        for (at, thread) in self.threads.iter().enumerate() {
            if !thread.id.as_ref().is_some_and(|id| self.shard.group.members.contains_key(&**id)) {
                continue;
            }
            // It may have begun with what it was told.
            let both = || [Some(&thread.owned), thread.pending.as_ref()].into_iter().flatten();
            for task in both().flat_map(|owned| &owned[0]).collect::<SortedSet<_>>() {
                assert!(active.insert(task), "{task:?} is active twice");
            }
            for task in both().flatten().flatten().collect::<SortedSet<_>>() {
                assert!(in_process.insert((at % PROCESSES, task)), "a process has {task:?} twice");
            }
        }
    }

    fn settle(&mut self) {
        self.shard.refuses = false;
        for _ in 0..20 {
            for thread in 0..THREADS {
                self.carry_out(&Step::Beat { thread, is_lost: false });
            }
            self.shard.wait(5000);
        }
        assert_eq!(self.shard.group.state_name(), "Stable");
        let count = |role: usize| self.threads.iter().map(|it| it.owned[role].len()).sum::<usize>();
        let standbys = self.partitions * self.shard.settings.streams.num_standby_replicas;
        assert_eq!([count(0), count(1)], [2 * self.partitions as usize, standbys as usize]);

        self.shard.wait(60_000);
        let group = &self.shard.group;
        assert!(group.is_empty() && group.target.targets.is_empty() && group.reports.is_empty());
        assert!(
            group.members.static_members.is_empty()
                && group.members.stable_epochs.iter().count() == 0
        );
        assert_eq!(group.members.bytes, 0);
    }
}

fn candidates(processes: &[u8], tasks: &[Tasks]) -> Vec<Candidate> {
    let members = processes.iter().enumerate().map(|(at, process)| {
        let mut member = Member::new(at.to_string().into());
        Arc::make_mut(&mut member.metadata).process = process.to_string().into();
        member.current.assigned = Arc::new(tasks.get(at).cloned().unwrap_or_default());
        (member, None)
    });
    members.collect()
}

fn active(tasks: &Tasks) -> SortedSet<(&str, i32)> {
    let active = tasks.0.iter().filter(|(_, grant)| grant.role == Role::Active);
    active.map(|(task, _)| (&*task.subtopology, task.partition)).collect()
}

fn assign_in_history(group: &Group) -> Vec<Target> {
    const ROLES: [Role; 2] = [Role::Active, Role::Standby];
    let ids: Vec<Arc<str>> = (0..group.topics.len()).map(|it| it.to_string().into()).collect();
    let task =
        |(subtopology, partition): &(usize, i32)| TaskId::new(&ids[*subtopology], *partition);
    let members = group.members.iter().map(|known| {
        let mut member = Member::new(known.id.as_str().into());
        Arc::make_mut(&mut member.metadata).process = known.process.to_string().into();
        let roles = known.target.iter().zip(ROLES);
        let tasks = roles.flat_map(|(all, role)| all.iter().map(move |it| (task(it), role.into())));
        member.current.assigned = Arc::new(Tasks(tasks.collect()));
        (member, Some(Arc::new(known.on_disk.iter().map(|it| (task(it), 100)).collect())))
    });
    let counts = group.topics.iter().map(|&(count, is_stateful)| TaskCount { count, is_stateful });
    let parts = ids.iter().cloned().zip(counts).collect();
    let with_role = |tasks: &Tasks, role| {
        let tasks = tasks.0.iter().filter(|(_, grant)| grant.role == role);
        tasks.map(|(task, _)| (task.subtopology.parse().unwrap(), task.partition)).collect()
    };
    let targets = assign(&Vec::from_iter(members), &parts, group.standbys);
    targets.iter().map(|tasks| ROLES.map(|role| with_role(tasks, role))).collect()
}

#[test]
fn the_tasks_of_a_process_that_leaves_go_to_their_standbys() {
    let mut cold = 0;
    for (processes, threads) in [(4, 1), (4, 2), (6, 1), (6, 2)] {
        for standbys in [1, 2] {
            let group = Group { topics: vec![(12, true); 3], standbys, members: Vec::new() };
            let mut assign = assign_in_history;
            let mut history = History::new(1, group, &mut assign);
            (0..processes).for_each(|it| history.join(it, threads, &[0, 1, 2], &Parts::new()));
            history.leave(0);
            cold += history.score.cold_takeovers;
        }
    }
    // Of 62 tasks. Kafka has 13.
    assert!(cold <= 4, "{cold}");
}

#[test]
fn the_assignor_is_as_good_as_kafkas() {
    for (standbys, threads, mut kafka) in [
        (0, 4, [1003, 1003, 5495, 5413, 2206, 6716]),
        (1, 1, [881, 1157, 5153, 5550, 271, 11780]),
        (1, 4, [1026, 2085, 5485, 5419, 281, 11538]),
        (2, 1, [881, 2867, 4989, 5550, 139, 14892]),
        (2, 4, [1028, 4544, 5557, 5419, 168, 15117]),
    ] {
        // Chance moves these two by a percent either way: which process had the stateful tasks
        // decides about takeovers without standbys, and most restores are forced.
        kafka[4..].iter_mut().for_each(|bound| *bound += *bound / 50);
        score(Shape::Streams { standbys, threads }, 40, &mut assign_in_history)
            .assert_within(kafka);
    }
}

fn any_subtopology() -> impl Strategy<Value = Subtopology> {
    let names = |names: &'static [&'static str]| vec(prop::sample::select(names), 0..3);
    let inputs = names(&["x", "y", "r1", "r2", "r3"]);
    let fixed = prop::sample::select(&[0, 0, 0, 3, i32::MAX][..]);
    let indexes = || vec(0..2i16, 0..2);
    (inputs, names(&["r1", "r2", "r3"]), names(&["x", "log", "r1"]), fixed, indexes(), indexes())
        .prop_map(|(inputs, sinks, logs, fixed, source_topics, repartition_source_topics)| {
            let mut part = part("", &inputs, &sinks, &logs);
            part.repartition_source_topics.iter_mut().take(1).for_each(|it| it.partitions = fixed);
            let group =
                CopartitionGroup { source_topics, repartition_source_topics, ..Default::default() };
            Subtopology { copartition_groups: vec![group], ..part }
        })
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1071),
        failure_persistence: None,
        cases: 64,
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_task_has_two_owners_and_all_are_owned_in_the_end(
        has_delays: bool,
        steps in vec(step(), 0..150),
    ) {
        let mut world = World::new(has_delays);
        steps.iter().for_each(|step| world.carry_out(step));
        world.settle();
    }

    #[test]
    fn assignments_are_complete_balanced_and_sticky(
        processes in vec(0..5u8, 2..12),
        counts in vec((1..12, any::<bool>()), 1..4),
        standbys in 0..3usize,
    ) {
        let counts = counts.into_iter().map(|(count, is_stateful)| TaskCount { count, is_stateful });
        let ids = (0..).map(|id: i32| Arc::from(id.to_string()));
        let parts: SortedMap<Arc<str>, _> = ids.zip(counts).collect();
        let old = assign(&candidates(&processes[..processes.len() - 1], &[]), &parts, standbys);
        let new = assign(&candidates(&processes, &old), &parts, standbys);

        let replicas = (standbys + 1).min(SortedSet::from_iter(&processes).len());
        let mut holders: SortedMap<_, Vec<_>> = SortedMap::new();
        for (tasks, process) in new.iter().zip(&processes) {
            tasks.0.keys().for_each(|task| holders.entry(task).or_default().push(process));
        }
        for (task, holders) in &holders {
            let expected = if parts[&task.subtopology].is_stateful { replicas } else { 1 };
            prop_assert_eq!(holders.len(), expected);
            prop_assert_eq!(SortedSet::from_iter(holders).len(), expected);
        }
        let total = parts.values().map(|it| it.count as usize).sum::<usize>();
        prop_assert_eq!(new.iter().flat_map(active).collect::<SortedSet<_>>().len(), total);
        prop_assert_eq!(new.iter().flat_map(active).count(), total);
        let each = total / processes.len();
        prop_assert!(new.iter().all(|tasks| [each, each + 1].contains(&active(tasks).len())));
        // Only what the new member must get has moved.
        let moved = old.iter().zip(&new).map(|(old, new)| active(old).difference(&active(new)).count());
        prop_assert_eq!(moved.sum::<usize>(), each);
        let again = assign(&candidates(&processes, &new), &parts, standbys);
        prop_assert_eq!(again, new);
    }

    #[test]
    fn any_topology_gets_an_error_a_status_or_tasks(mut parts in vec(any_subtopology(), 1..4)) {
        for (id, part) in parts.iter_mut().enumerate() {
            part.subtopology_id = id.to_string().into();
        }
        let mut shard = Shard::new(&[("x", 2), ("y", 3)]);
        let request = join("a", "p", &parts);
        if let Some(missing) = shard.send(&request).ok().and_then(|it| it.missing_topics) {
            for topic in missing.iter() {
                prop_assert!(topic.num_partitions > 0);
                shard.set_topic(&topic.name, topic.num_partitions.min(10));
            }
        }
        match shard.send(&request) {
            Ok(beat) => {
                let has_tasks = !assigned(&beat.response).unwrap()[0].is_empty();
                prop_assert_eq!(beat.missing_topics, None);
                prop_assert_eq!(has_tasks, beat.response.status.unwrap().is_empty());
            }
            Err(error) => prop_assert_eq!(error.code, ErrorCode::StreamsInvalidTopology),
        }
    }
}
