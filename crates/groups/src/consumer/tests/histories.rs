//! Random histories with clients of both protocols, lost responses, refused appends, changing topics
//! and new coordinators. `[P]`

use proptest::prelude::RngExt as _;
use proptest::test_runner::{RngAlgorithm, TestRng};

use super::*;
use ottla_types::SortedSet;

const SEEDS: u64 = 100;
const STEPS: usize = 250;
const TOPICS: [&str; 4] = ["a", "b", "c", "d"];
const REGEXES: [&str; 5] = ["", "", "[ab]", ".", "none"];

/// A client. It reads its `owned` partitions for as long as it believes to be a member.
#[derive(Debug, Default)]
struct Consumer {
    id: String,
    instance: Option<String>,
    is_classic: bool,
    is_running: bool,
    topics: Vec<&'static str>,
    regex: &'static str,
    assignor: Option<&'static str>,
    epoch: i32,
    owned: Assignment,
    /// An assignment that it has got, and not yet carried out.
    pending: Option<Assignment>,
    /// Its next request has all fields; for a classic member it is a JoinGroup.
    sends_all: bool,
    has_news: bool,
    must_sync: bool,
}

impl Consumer {
    fn reset(&mut self) {
        (self.epoch, self.owned, self.pending) = (0, Assignment::default(), None);
        (self.sends_all, self.must_sync) = (true, false);
    }

    fn request(&self) -> Request {
        let mut request = at(&self.id, self.epoch);
        request.instance_id = self.instance.as_deref().map(Str::from);
        if self.sends_all {
            let full = matching(self.regex, join(&self.id, &self.topics));
            request =
                Request { member_epoch: self.epoch, instance_id: request.instance_id, ..full };
            request.server_assignor = self.assignor.map(Str::from);
        }
        if self.sends_all || self.has_news {
            request.topic_partitions = wire(&self.owned);
        }
        request
    }

    /// Revokes and assigns, and reports that with its next heartbeat.
    fn carry_out(&mut self) {
        if let Some(assignment) = self.pending.take() {
            (self.owned, self.has_news) = (assignment, true);
        }
    }

    fn heartbeat(&mut self, shard: &mut Shard, is_lost: bool) {
        match shard.send(&self.request()) {
            Ok(response) if !is_lost => {
                (self.epoch, self.sends_all, self.has_news) = (response.member_epoch, false, false);
                if let Some(assignment) = assignment(&response) {
                    // It takes new partitions at once, and revokes later.
                    self.owned = self.owned.iter().chain(assignment.iter()).collect();
                    self.pending = Some(assignment);
                }
            }
            Ok(_) | Err(ErrorCode::CoordinatorNotAvailable) => self.sends_all = true,
            Err(error) => self.fail(error),
        }
    }

    /// A cooperative client.
    fn classic_step(&mut self, shard: &mut Shard, is_lost: bool) {
        let result = if self.sends_all {
            // As in Kafka, one that was removed can join with its old id, and has lost all it had.
            if !shard.group.members.contains_key(&*self.id) {
                self.reset();
            }
            let join = shard.classic_request(&self.id, &self.topics, &self.owned);
            shard.classic_join(&join).map(|generation| {
                if !is_lost {
                    (self.epoch, self.sends_all, self.must_sync) = (generation, false, true);
                }
            })
        } else if self.must_sync {
            shard.classic_sync(&self.id, self.epoch).map(|assignment| {
                self.sends_all =
                    is_lost || self.owned.iter().any(|it| !assignment.contains(it.0, it.1));
                if !is_lost {
                    (self.owned, self.must_sync) = (assignment, false);
                }
            })
        } else {
            Err(shard.classic_heartbeat(&self.id, self.epoch))
        };
        match result {
            Ok(()) | Err(ErrorCode::None) => {}
            Err(ErrorCode::RebalanceInProgress | ErrorCode::CoordinatorNotAvailable) => {
                self.sends_all = true;
            }
            Err(error) => self.fail(error),
        }
    }

    fn fail(&mut self, error: ErrorCode) {
        use ErrorCode::{
            FencedMemberEpoch, IllegalGeneration, UnknownMemberId, UnreleasedInstanceId,
        };
        let expected =
            [FencedMemberEpoch, IllegalGeneration, UnknownMemberId, UnreleasedInstanceId];
        assert!(expected.contains(&error), "{error} for {self:?}");
        self.reset();
    }

    fn step(&mut self, shard: &mut Shard, is_lost: bool) {
        match (self.is_running, self.is_classic) {
            (false, _) => {}
            (true, true) => self.classic_step(shard, is_lost),
            (true, false) => self.heartbeat(shard, is_lost),
        }
    }

    fn wants(&self, topic: &str) -> bool {
        let regex = if self.is_classic { "" } else { self.regex };
        let matches = regex == "." || regex == "[ab]" && topic <= "b";
        self.is_running && (self.topics.contains(&topic) || matches)
    }
}

struct History {
    seed: u64,
    random: TestRng,
    shard: Shard,
    consumers: Vec<Consumer>,
    started: usize,
    /// The cleaner stops at the end of a batch.
    batch_ends: Vec<usize>,
}

impl History {
    fn new(seed: u64) -> Self {
        let random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_be_bytes().repeat(4));
        let mut shard = Shard::new();
        let settings = &mut shard.settings.consumer;
        settings.allows_downgrade = false;
        settings.membership.assignment_interval = Duration::from_secs(seed % 3);
        settings.membership.offload_assignor = seed.is_multiple_of(2);
        let consumers = (0..5).map(|_| Consumer::default()).collect();
        Self { seed, random, shard, consumers, started: 0, batch_ends: Vec::new() }
    }

    fn below(&mut self, limit: usize) -> usize {
        self.random.random_range(0..limit)
    }

    fn subscribe(&mut self, index: usize) {
        let topics = TOPICS.into_iter().filter(|_| self.below(2) == 0).collect();
        let regex = REGEXES[self.below(REGEXES.len())];
        let assignor = [None, Some("range"), Some("uniform")][self.below(3)];
        let it = &mut self.consumers[index];
        (it.topics, it.regex, it.assignor, it.sends_all) = (topics, regex, assignor, true);
    }

    /// Stops a client, with or without a request, or starts it with a new member id.
    fn start_or_stop(&mut self, index: usize) {
        let (says_so, is_classic) = (self.below(3) > 0, self.below(4) == 0);
        let it = &mut self.consumers[index];
        it.reset();
        it.is_running = !it.is_running;
        if it.is_running {
            self.started += 1;
            it.id = format!("member-{}", self.started);
            it.is_classic = is_classic && index >= 2;
            it.instance = (index < 2).then(|| format!("instance-{index}"));
            if it.topics.is_empty() {
                self.subscribe(index);
            }
        } else if says_so && !it.is_classic {
            let member_epoch = if it.instance.is_some() { -2 } else { -1 };
            _ = self.shard.send(&Request { member_epoch, ..it.request() });
        }
    }

    fn step(&mut self) {
        let (index, topic) = (self.below(self.consumers.len()), TOPICS[self.below(TOPICS.len())]);
        match self.below(40) {
            0..3 => self.start_or_stop(index),
            3..5 => self.subscribe(index),
            5 => {
                let partitions = self.shard.topics.get(topic).map_or(0, |it| it.partitions);
                self.shard.set_topic(topic, partitions + 2);
            }
            6 if index < 2 => self.shard.delete_topic(topic),
            7 => self.reload(),
            8 => self.shard.room = Some(0),
            9..12 => self.shard.finish_jobs(),
            12..15 => self.shard.pass(Duration::from_secs(index as u64 * 2)),
            15..21 => self.consumers[index].carry_out(),
            choice => self.consumers[index].step(&mut self.shard, choice < 24),
        }
        self.batch_ends.push(self.shard.log.len());
        self.check_owners();
    }

    fn reload(&mut self) {
        let live = log::state(&self.shard.group);
        let (batch, keeps_tombstones) = (self.below(self.batch_ends.len() + 1), self.below(2) == 0);
        let end = std::mem::take(&mut self.batch_ends).get(batch).copied();
        let end = end.unwrap_or(self.shard.log.len());
        let compacted = log::compacted(&self.shard.log, end, keeps_tombstones);
        log::assert_kafka_can_load(&compacted);
        assert_eq!(log::state(&log::replayed(&compacted)), live, "seed {}", self.seed);
        self.shard.log = compacted;
        self.shard.reload();
        assert_eq!(log::state(&self.shard.group), live, "seed {}", self.seed);
    }

    /// Clients that the group has removed are exempt: they do not know yet, and cannot commit.
    fn check_owners(&self) {
        let mut seen = SortedSet::new();
        for consumer in &self.consumers {
            let Some(member) = self.shard.group.members.get(&*consumer.id) else { continue };
            // A classic member names its partitions by topic, so it cannot keep deleted ones.
            for partition in
                consumer.owned.iter().filter(|it| self.shard.topics.by_id(it.0).is_some())
            {
                assert!(seen.insert(partition), "seed {}: two owners", self.seed);
                let is_known = member.current.partitions().any(|it| it == partition);
                assert!(is_known, "seed {}: {consumer:?} {member:?}", self.seed);
            }
        }
    }

    /// Runs without faults for longer than a session.
    fn settle(&mut self) {
        self.shard.room = None;
        for _ in 0..30 {
            self.shard.pass(Duration::from_secs(3));
            for index in 0..self.consumers.len() {
                self.consumers[index].step(&mut self.shard, false);
                self.consumers[index].carry_out();
            }
            self.shard.finish_jobs();
            self.check_owners();
        }
        let wanted = |topic: &&Topic| self.consumers.iter().any(|it| it.wants(&topic.name));
        let all = self.shard.topics.iter().filter(wanted);
        let all: Assignment =
            all.flat_map(|it| (0..it.partitions).map(|index| (it.id, index))).collect();
        let owned: Assignment = self.consumers.iter().flat_map(|it| it.owned.iter()).collect();
        assert_eq!(owned, all, "seed {}", self.seed);
        let running = self.consumers.iter().filter(|it| it.is_running).count();
        let state = if running == 0 { "Empty" } else { "Stable" };
        let group = &self.shard.group;
        assert_eq!(
            (group.state_name(), group.member_count()),
            (state, running),
            "seed {}",
            self.seed
        );
    }
}

#[test]
fn each_partition_has_at_most_one_owner_and_in_the_end_one() {
    for seed in 0..SEEDS {
        let mut history = History::new(seed);
        (0..STEPS).for_each(|_| history.step());
        history.settle();
        let written = history.shard.log.len();
        history.settle();
        assert_eq!(history.shard.log.len(), written, "seed {seed}: a stable group writes");
        history.reload();
    }
}
