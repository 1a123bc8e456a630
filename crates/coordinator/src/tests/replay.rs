//! Random histories of a coordinator, after each step of which a machine that is loaded
//! from `__consumer_offsets` equals the live one in all that is durable, and groups with
//! members have their committed offsets.

use ottla_protocol::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_protocol::{Message as _, Writer};
use ottla_system::sys::random::Random;
use ottla_system::testing::fuzz::each_seed;
use ottla_types::SortedMap;
use tokio::task::JoinHandle;

use super::loaded::{Loaded, difference};
use super::*;
use crate::group::command::{
    Answer, Command, Delete, Describe, FetchedOffset, Leave, Leaver, Synced,
};

/// A member waits for one answer, whichever command it has sent.
impl TypedCommand<GroupMachine> for Command {
    type Answer = Answer;

    fn answer(answer: Answer) -> Option<Answer> {
        Some(answer)
    }
}

const GROUPS: usize = 3;
const MEMBERS: usize = 7;
const PARTITIONS: u64 = 3;
const STEPS: usize = 60;

/// Where a member stands by what it was told.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Stage {
    Outside,
    Joined,
    Assigned,
}

/// A member of a group, as its client sees it.
#[derive(Debug)]
struct Member {
    identity: Identity,
    stage: Stage,
    /// As leader: whom it assigns something.
    assigns_to: Vec<Arc<str>>,
    waiting: Option<JoinHandle<Result<Answer, ErrorCode>>>,
    is_alive: bool,
}

impl Member {
    fn new(number: usize) -> Self {
        let identity = Identity {
            group: format!("g{}", number % GROUPS).into(),
            member: "".into(),
            instance: (number % 2 == 1).then(|| format!("static-{number}").into()),
            generation: -1,
        };
        let (stage, assigns_to) = (Stage::Outside, Vec::new());
        Self { identity, stage, assigns_to, waiting: None, is_alive: number < 4 }
    }

    fn forget(&mut self) {
        (self.identity.member, self.identity.generation) = ("".into(), -1);
        self.stage = Stage::Outside;
    }

    fn fail(&mut self, error: ErrorCode) {
        match error {
            ErrorCode::None => {}
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => self.forget(),
            _ => self.stage = Stage::Outside,
        }
    }

    fn learn(&mut self, answer: Answer) {
        match answer {
            Answer::Join(joined) => {
                let knows_its_id = joined.error == ErrorCode::MemberIdRequired;
                if knows_its_id || joined.error.is_ok() {
                    self.identity.member = joined.member;
                }
                if joined.error.is_ok() {
                    self.identity.generation = joined.generation;
                    self.assigns_to = joined.members.into_iter().map(|it| it.member).collect();
                    self.stage = Stage::Joined;
                } else if !knows_its_id {
                    self.fail(joined.error);
                }
            }
            Answer::Sync(Synced { error: ErrorCode::None, .. }) => self.stage = Stage::Assigned,
            Answer::Sync(Synced { error, .. }) | Answer::Done(error) => self.fail(error),
            _ => {}
        }
    }
}

/// A group's partition.
type Key = (Arc<str>, i32);

struct History {
    site: Site,
    random: Random,
    epoch: i32,
    members: Vec<Member>,
    /// What was committed last.
    committed: SortedMap<Key, i64>,
    commits: i64,
    steps: Vec<String>,
}

impl History {
    async fn new(seed: u64) -> Self {
        // Some logs are synced before each answer.
        let flush_messages = if seed.is_multiple_of(3) { 1 } else { i64::MAX };
        Self {
            site: Site::with_logs(LogConfig { flush_messages, ..LogConfig::default() }).await,
            random: Random::from_seed(seed),
            epoch: 0,
            members: (0..MEMBERS).map(Member::new).collect(),
            committed: SortedMap::new(),
            commits: 0,
            steps: Vec::new(),
        }
    }

    async fn step(&mut self) {
        let seconds = |from: u64, below| Duration::from_secs(from + below);
        match self.random.below(100) {
            0..35 => self.live(1 + self.random.below(6)).await,
            35..67 => self.commit().await,
            67..73 => {
                let who = self.random.below(MEMBERS as u64) as usize;
                self.members[who].is_alive ^= true;
                self.steps.push(format!("member {who} lives: {}", self.members[who].is_alive));
            }
            73..76 => self.leave().await,
            76..79 => self.delete_group().await,
            79..81 => self.live(70).await,
            81..85 => {
                let pause = seconds(1, self.random.below(150));
                self.steps.push(format!("pause of {pause:?}"));
                self.site.clock.advance(pause);
                self.check().await;
                self.live(20).await;
            }
            85..88 => {
                let by = seconds(30, self.random.below(300));
                self.steps.push(format!("clock set {by:?} forward"));
                self.site.clock.jump(by);
            }
            88..93 => {
                self.epoch += 1;
                self.steps.push(format!("leader epoch {}", self.epoch));
                self.site.lead(1, self.epoch).await;
            }
            93..96 => {
                self.stall().await;
                self.live(20).await;
            }
            _ => self.restart().await,
        }
        self.check().await;
    }

    fn submit(&self, command: Command) -> JoinHandle<Result<Answer, ErrorCode>> {
        let (coordinator, image) = (self.site.coordinator.clone(), self.site.image.clone());
        tokio::spawn(async move { coordinator.submit(&image, "g", command).await })
    }

    /// Each second the living members do what is next.
    async fn live(&mut self, seconds: u64) {
        self.steps.push(format!("{seconds} s"));
        for _ in 0..seconds {
            for who in 0..MEMBERS {
                self.go_on(who).await;
            }
            self.site.clock.advance(Duration::from_secs(1));
            sleep(Duration::from_secs(1)).await;
        }
    }

    async fn go_on(&mut self, who: usize) {
        let waiting = self.members[who].waiting.take_if(|waiting| waiting.is_finished());
        if let Some(answered) = waiting {
            match answered.await.unwrap() {
                Ok(answer) => self.members[who].learn(answer),
                Err(_) => self.members[who].stage = Stage::Outside,
            }
        }
        let member = &self.members[who];
        if !member.is_alive || member.waiting.is_some() {
            return;
        }
        let identity = member.identity.clone();
        let command = match member.stage {
            Stage::Outside => Command::Join(join(identity, self.random.uuid())),
            Stage::Joined => {
                let part = |id: &Arc<str>| (id.clone(), bytes::Bytes::from(id.to_string()));
                let assignments = member.assigns_to.iter().map(part).collect();
                Command::Sync(Sync { identity, protocol_type: None, protocol: None, assignments })
            }
            Stage::Assigned => Command::Heartbeat(Heartbeat(identity)),
        };
        self.members[who].waiting = Some(self.submit(command));
    }

    /// A member that has an assignment commits.
    async fn commit(&mut self) {
        let assigned = self.members.iter().filter(|member| member.stage == Stage::Assigned);
        let assigned: Vec<_> = assigned.map(|member| member.identity.clone()).collect();
        let Some(identity) = assigned.get(self.random.below(assigned.len() as u64) as usize) else {
            return;
        };
        self.commits += 1;
        let (offset, partition) = (self.commits, self.random.below(PARTITIONS) as i32);
        let partitions = self.site.ask(commit_of(identity, partition, offset)).await.partitions;
        let group = identity.group.clone();
        self.steps.push(format!("{group} commits {offset} for {partition}: {partitions:?}"));
        if partitions == [ErrorCode::None] {
            self.committed.insert((group, partition), offset);
        }
    }

    async fn leave(&mut self) {
        let who = self.random.below(MEMBERS as u64) as usize;
        let Identity { group, member, instance, .. } = self.members[who].identity.clone();
        self.steps.push(format!("member {who} leaves"));
        let members = vec![Leaver { member, instance, reason: None }];
        self.site.ask(Leave { group, members }).await;
        self.members[who].forget();
    }

    async fn delete_group(&mut self) {
        let group: Arc<str> = format!("g{}", self.random.below(GROUPS as u64)).into();
        let answer = self.site.ask(Delete(group.clone())).await;
        self.steps.push(format!("{group} is deleted: {answer:?}"));
        if answer == ErrorCode::None {
            self.committed.retain(|(of, _), _| *of != group);
        }
    }

    /// Syncs come to a standstill while members send heartbeats and time passes.
    async fn stall(&mut self) {
        self.steps.push("stalled disk".to_owned());
        self.site.disk.stall_syncs();
        for _ in 0..3 {
            for who in 0..MEMBERS {
                self.go_on(who).await;
            }
            tokio::task::yield_now().await;
            self.site.clock.advance(Duration::from_secs(self.random.below(8)));
        }
        self.site.disk.resume();
    }

    async fn restart(&mut self) {
        self.steps.push("restart".to_owned());
        // Ends the shards: the process is gone.
        self.site.coordinator.apply(&ClusterImage::empty("cluster"), &self.site.table);
        for member in &mut self.members {
            member.waiting = None;
        }
        tokio::task::yield_now().await;
        self.site.disk.process_killed();
        let Site { disk, clock, log_config, .. } = &self.site;
        (self.site.table, self.site.coordinator) = open_logs(disk, clock, log_config);
        self.site.image = ClusterImage::empty("cluster");
        self.epoch += 1;
        self.site.lead(1, self.epoch).await;
    }

    async fn check(&mut self) {
        let Site { table, coordinator, image, clock, .. } = &self.site;
        assert_eq!(difference(coordinator, image, table, &config(), &**clock).await, None);
        let mut loaded = Loaded::now(image, table, config(), &**clock).await.unwrap();
        for member in self.members.iter().filter(|member| member.stage == Stage::Assigned) {
            let group = member.identity.group.clone();
            let found = self.site.ask(Describe(group)).await;
            if found.is_some_and(|group| group.state == "Stable") {
                let heartbeat = Heartbeat(member.identity.clone());
                let live = self.site.ask(heartbeat.clone()).await;
                assert_eq!(loaded.ask(heartbeat), live, "{member:?}");
            }
        }
        for group in (0..GROUPS).map(|number| Arc::<str>::from(format!("g{number}"))) {
            let fetch = FetchOffsets { group: group.clone(), partitions: None };
            let live = self.site.ask(fetch).await.unwrap();
            self.check_commits(&group, &live);
        }
    }

    /// A group with members has all that it has committed; others may have lost it to
    /// `offsets.retention.minutes`.
    fn check_commits(&mut self, group: &Arc<str>, fetched: &[FetchedOffset]) {
        let found = |partition| fetched.iter().find(|it| it.partition == partition);
        let lives = |member: &Member| {
            member.is_alive && member.stage == Stage::Assigned && member.identity.group == *group
        };
        let lives = self.members.iter().any(lives);
        self.committed.retain(|(of, partition), offset| {
            let found = found(*partition).map(|found| found.offset);
            let is_there = found == Some(Offset(*offset));
            assert!(of != group || is_there || (!lives && found.is_none()), "{of}-{partition}");
            of != group || is_there
        });
    }
}

impl Drop for History {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("Failed after: {}", self.steps.join(", "));
        }
    }
}

fn join(identity: Identity, fresh_id: Uuid) -> Join {
    let topics = vec!["t".into()];
    let subscription = ConsumerProtocolSubscription { topics, ..Default::default() };
    let mut writer = Writer::new();
    writer.put(&0_i16.to_be_bytes());
    subscription.encode(&mut writer, 0).unwrap();
    Join {
        group: identity.group,
        member: identity.member,
        fresh_id,
        member_id_required: identity.instance.is_none(),
        instance: identity.instance,
        client_id: "c".into(),
        client_host: "/127.0.0.1".into(),
        rebalance_timeout: SESSION,
        session_timeout: SESSION,
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), writer.into_bytes())],
        reason: None,
        can_skip_assignment: true,
    }
}

fn commit_of(identity: &Identity, partition: i32, offset: i64) -> Commit {
    Commit {
        identity: identity.clone(),
        offsets: vec![PartitionCommit {
            topic: "t".into(),
            topic_id: Uuid::nil(),
            partition,
            offset: Offset(offset),
            leader_epoch: LeaderEpoch::NONE,
            metadata: "note".into(),
        }],
        retention: None,
        version: 8,
    }
}

#[test]
fn what_is_loaded_equals_what_was_live() {
    each_seed(40, |seed| {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_all().start_paused(true).build().unwrap().block_on(async {
            let mut history = History::new(seed).await;
            for _ in 0..STEPS {
                history.step().await;
            }
        });
    });
}
