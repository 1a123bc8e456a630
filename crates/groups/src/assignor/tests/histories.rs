//! Seeded histories of a group, which measure an assignor of any kind. `[P]`
//!
//! The tests hold the scores of Kafka 4.4.0's assignors on the same histories as their bounds. So
//! a change of the histories or of the scores needs new figures from Kafka.

use uuid::Uuid;

use crate::assignor::Assignment;
use ottla_types::{SortedMap, SortedSet};

/// Partitions or tasks, each with the index of its topic or subtopology.
pub type Parts = SortedSet<(usize, i32)>;

/// What an assignor gives a member: its active parts, and its standbys.
pub type Target = [Parts; 2];

pub fn topic_id(topic: usize) -> Uuid {
    Uuid::from_u128(topic as u128 + 1)
}

pub fn to_assignment([active, _]: &Target) -> Assignment {
    active.iter().map(|(topic, index)| (topic_id(*topic), *index)).collect()
}

pub fn to_target(assignment: &Assignment) -> Target {
    let active = assignment.iter().map(|(id, index)| (id.as_u128() as usize - 1, index));
    [active.collect(), Parts::new()]
}

#[derive(Clone, Default)]
pub struct Group {
    /// The number of partitions of each topic, and whether they have state.
    pub topics: Vec<(i32, bool)>,
    pub standbys: usize,
    /// In the order of their ids.
    pub members: Vec<Member>,
}

#[derive(Clone, Default)]
pub struct Member {
    pub id: String,
    pub process: usize,
    pub topics: Vec<usize>,
    pub target: Target,
    /// The state that its process has found after a restart.
    pub on_disk: Parts,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Shape {
    EqualSubscriptions,
    MixedSubscriptions,
    /// Processes have up to `threads` members.
    Streams {
        standbys: usize,
        threads: usize,
    },
}

/// Sums over all assignments. Less is better.
#[derive(Clone, Copy, Debug, Default)]
pub struct Score {
    /// The most active parts of a member, less the fewest.
    pub imbalance: usize,
    /// The same with standbys.
    pub total_imbalance: usize,
    /// Active parts that would have to move to spread each topic evenly over its subscribers.
    pub clumps: usize,
    /// Active parts that were taken from a member that has stayed.
    pub moves: usize,
    /// Tasks that became active in a process without their state, because another process has left.
    pub cold_takeovers: usize,
    /// Active and standby tasks that went to a process without their state, for any reason.
    pub restores: usize,
    /// Histories whose last assignment changed when it was computed again.
    pub unstable: usize,
}

impl Score {
    /// What is compared with Kafka, in the order of the fields.
    pub fn figures(&self) -> [usize; 6] {
        let Self { imbalance, total_imbalance, clumps, moves, cold_takeovers, restores, .. } =
            *self;
        [imbalance, total_imbalance, clumps, moves, cold_takeovers, restores]
    }

    #[track_caller]
    pub fn assert_within(&self, kafka: [usize; 6]) {
        let is_within = self.figures().into_iter().zip(kafka).all(|(ours, its)| ours <= its);
        assert!(is_within, "{self:?} is worse than Kafka's {kafka:?}");
        assert_eq!(self.unstable, 0);
    }
}

pub type Assign<'a> = &'a mut dyn FnMut(&Group) -> Vec<Target>;

pub struct History<'a> {
    pub group: Group,
    pub score: Score,
    assign: Assign<'a>,
    random: u64,
}

impl<'a> History<'a> {
    pub fn new(seed: u64, group: Group, assign: Assign<'a>) -> Self {
        Self { group, score: Score::default(), assign, random: seed }
    }

    /// Not a library's generator, whose numbers could change with its version.
    fn below(&mut self, end: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695);
        (self.random >> 33) as usize % end
    }

    pub fn join(&mut self, process: usize, threads: usize, topics: &[usize], on_disk: &Parts) {
        for _ in 0..threads {
            let id = format!("{:08x}", self.below(1 << 31));
            let (topics, on_disk) = (topics.to_vec(), on_disk.clone());
            self.group.members.push(Member { id, process, topics, on_disk, ..Member::default() });
        }
        self.group.members.sort_by(|a, b| a.id.cmp(&b.id));
        self.step(false);
    }

    pub fn leave(&mut self, process: usize) {
        self.group.members.retain(|member| member.process != process);
        self.step(true);
    }

    fn state(&self) -> SortedMap<usize, Parts> {
        let mut state = SortedMap::<_, Parts>::new();
        for member in &self.group.members {
            let parts = member.target.iter().flatten().chain(&member.on_disk);
            let parts = parts.filter(|(topic, _)| self.group.topics[*topic].1);
            state.entry(member.process).or_default().extend(parts);
        }
        state
    }

    fn step(&mut self, is_takeover: bool) {
        let state = self.state();
        let targets = (self.assign)(&self.group);
        let Self { group: Group { topics, members, .. }, score, .. } = self;
        for (member, target) in members.iter_mut().zip(targets) {
            let is_cold =
                |it: &&(usize, i32)| topics[it.0].1 && !state[&member.process].contains(it);
            let [active, standby] = target.each_ref().map(|it| it.iter().filter(is_cold).count());
            score.cold_takeovers += if is_takeover { active } else { 0 };
            score.restores += active + standby;
            score.moves += member.target[0].difference(&target[0]).count();
            member.target = target;
            member.on_disk.clear();
        }
        let range = |roles: usize| {
            let load = |it: &Member| it.target[..roles].iter().map(Parts::len).sum::<usize>();
            members.iter().map(load).max().unwrap() - members.iter().map(load).min().unwrap()
        };
        score.imbalance += range(1);
        score.total_imbalance += range(2);
        for topic in 0..topics.len() {
            let subscribers = members.iter().filter(|it| it.topics.contains(&topic));
            let count = |it: &Member| it.target[0].range((topic, 0)..(topic + 1, 0)).count();
            let counts: Vec<_> = subscribers.map(count).collect();
            let sum: usize = counts.iter().sum();
            let above = counts.iter().map(|it| it.saturating_sub(sum.div_ceil(counts.len())));
            let below = counts.iter().map(|it| (sum / counts.len()).saturating_sub(*it));
            score.clumps += above.sum::<usize>().max(below.sum());
        }
    }

    /// Processes join, leave and restart, and topics grow.
    fn run(&mut self, shape: Shape) {
        let (standbys, threads) = match shape {
            Shape::Streams { standbys, threads } => (standbys, threads),
            _ => (0, 0),
        };
        let count = 1 + self.below(5);
        let topics = (0..count).map(|_| (1 + self.below(24), threads > 0 && self.below(3) > 0));
        let topics = topics.map(|(size, has_state)| (i32::try_from(size).unwrap(), has_state));
        self.group = Group { topics: topics.collect(), standbys, members: Vec::new() };
        let size = 2 + self.below(10);
        for new in 0..24 {
            let processes = Vec::from_iter(self.state());
            let event = if processes.len() < size { self.below(3) } else { 2 + self.below(4) };
            if event < 3 {
                let own = self.below(count);
                let is_mixed = shape == Shape::MixedSubscriptions;
                let topics = (0..count).filter(|it| !is_mixed || *it == own || self.below(2) == 0);
                let topics: Vec<_> = topics.collect();
                let threads = 1 + self.below(threads.max(1));
                self.join(new, threads, &topics, &Parts::new());
            } else if event == 3 && threads == 0 {
                let topic = self.below(count);
                self.group.topics[topic].0 += 3;
                self.step(false);
            } else {
                let (process, on_disk) = &processes[self.below(processes.len())];
                let members = self.group.members.iter().filter(|it| it.process == *process);
                let topics: Vec<_> = members.map(|it| it.topics.clone()).collect();
                self.leave(*process);
                if event == 5 {
                    self.join(*process, topics.len(), &topics[0], on_disk);
                }
            }
        }
    }
}

/// The score on the histories of the first `seeds` seeds.
pub fn score(shape: Shape, seeds: u64, assign: Assign<'_>) -> Score {
    let mut history = History::new(0, Group::default(), assign);
    for seed in 0..seeds {
        history.random = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        history.run(shape);
        let again = (history.assign)(&history.group);
        let is_kept = history.group.members.iter().map(|it| &it.target).eq(&again);
        history.score.unstable += usize::from(!is_kept);
    }
    history.score
}
