//! Members of consumer groups (KIP-848): many small groups at rest, and joins into a large one.

use std::collections::VecDeque;
use std::net::SocketAddr;

use bytes::Bytes;
use clap::Args;
use ottla_protocol::Str;
use ottla_protocol::messages::consumer_group_heartbeat_request::{
    ConsumerGroupHeartbeatRequest, TopicPartitions,
};
use ottla_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsRequest, CreatePartitionsTopic,
};
use ottla_protocol::messages::create_partitions_response::CreatePartitionsResponse;
use ottla_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_protocol::messages::find_coordinator_response::FindCoordinatorResponse;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_commit_response::OffsetCommitResponse;
use serde_json::json;

use crate::Outcome;
use crate::connection::{Connection, body, framed};
use crate::load::{Clock, Schedule};
use crate::requests::create_topic;

const HEARTBEAT: i16 = 1;
const COMMIT: i16 = 9;
const FIND: i16 = 3;
const CREATE_PARTITIONS: i16 = 3;
const LEAVE: i32 = -1;
/// The coordinator is being created or loaded, or has not written in time.
pub const NOT_YET: [i16; 3] = [14, 15, 16];
/// The default interval of heartbeats and of automatic commits.
pub const INTERVAL_SECONDS: f64 = 5.0;
/// How long a rebalance may take.
pub const PATIENCE_NS: u64 = 120_000_000_000;
/// The first two thirds of a warm-up send so many times as often, for a compiler that counts calls.
const HASTE: f64 = 4.0;

/// Groups whose members heartbeat and commit.
#[derive(Args, Debug)]
pub struct SteadyOptions {
    /// Groups.
    #[arg(long, default_value_t = 1000)]
    groups: usize,
    /// Members of each, with two partitions for each.
    #[arg(long, default_value_t = 5)]
    members: usize,
    /// Connections, which the members share.
    #[arg(long, default_value_t = 1000)]
    connections: usize,
    /// How long requests are counted. A line says when that begins.
    #[arg(long, default_value_t = 15.0)]
    seconds: f64,
    /// How long requests are sent before.
    #[arg(long, default_value_t = 5.0)]
    warm_up: f64,
}

/// A member joins a large group and leaves it, again and again.
#[derive(Args, Debug)]
pub struct JoinOptions {
    /// Members of the group before a join.
    #[arg(long, default_value_t = 1000)]
    members: usize,
    /// Partitions of its topic.
    #[arg(long, default_value_t = 10_000)]
    partitions: i32,
    /// Joins that are counted.
    #[arg(long, default_value_t = 20)]
    joins: usize,
    /// Seconds of joins before.
    #[arg(long, default_value_t = 5.0)]
    warm_up: f64,
}

#[derive(Default)]
struct Member {
    group: Str,
    id: Str,
    epoch: i32,
    owned: Vec<TopicPartitions>,
    /// The coordinator does not know yet that it has taken its assignment.
    changed: bool,
    /// Its requests that are under way.
    busy: usize,
}

impl Member {
    fn new(group: &str, number: usize) -> Self {
        Self { group: group.into(), id: format!("member-{number:015}").into(), ..Self::default() }
    }

    fn partitions(&self) -> impl Iterator<Item = i32> {
        self.owned.iter().flat_map(|topic| topic.partitions.iter().copied())
    }
}

#[derive(Clone, Copy)]
enum Request {
    Heartbeat,
    Commit,
}

/// Members that subscribe to one topic, and their connections.
struct Members {
    topic: Str,
    all: Vec<Member>,
    /// Each with who has sent what is under way.
    connections: Vec<(Connection, VecDeque<(usize, Request)>)>,
    under_way: usize,
}

impl Members {
    fn open(
        broker: SocketAddr,
        topic: &str,
        all: Vec<Member>,
        connections: usize,
    ) -> Result<Self, String> {
        create_offsets_topic(broker)?;
        let open = |_| Ok((Connection::open(broker)?, VecDeque::new()));
        let connections = (0..connections).map(open).collect::<Result<_, String>>()?;
        Ok(Self { topic: topic.into(), all, connections, under_way: 0 })
    }

    fn send(&mut self, number: usize, request: Request, due: u64) -> Result<(), String> {
        let frame = match request {
            Request::Heartbeat => framed(HEARTBEAT, &self.heartbeat(&self.all[number]))?,
            Request::Commit => framed(COMMIT, &self.commit(&self.all[number], due))?,
        };
        self.all[number].busy += 1;
        self.under_way += 1;
        let at = number % self.connections.len();
        let (connection, senders) = &mut self.connections[at];
        senders.push_back((number, request));
        connection.push(&frame, due);
        connection.send()
    }

    /// As from the Java client, it has only what has changed.
    fn heartbeat(&self, member: &Member) -> ConsumerGroupHeartbeatRequest {
        let joins = member.epoch == 0;
        ConsumerGroupHeartbeatRequest {
            group_id: member.group.clone(),
            member_id: member.id.clone(),
            member_epoch: member.epoch,
            rebalance_timeout_ms: if joins { 300_000 } else { -1 },
            subscribed_topic_names: joins.then(|| vec![self.topic.clone()]),
            topic_partitions: (joins || member.changed).then(|| member.owned.clone()),
            ..Default::default()
        }
    }

    fn commit(&self, member: &Member, offset: u64) -> OffsetCommitRequest {
        let partition = |partition_index| OffsetCommitRequestPartition {
            partition_index,
            committed_offset: offset as i64,
            ..Default::default()
        };
        OffsetCommitRequest {
            group_id: member.group.clone(),
            member_id: member.id.clone(),
            generation_id_or_member_epoch: member.epoch,
            topics: vec![OffsetCommitRequestTopic {
                name: self.topic.clone(),
                partitions: member.partitions().map(partition).collect(),
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    /// Takes the responses that have arrived, and tells `answered` when each request was due.
    fn receive(&mut self, mut answered: impl FnMut(u64)) -> Result<(), String> {
        for at in 0..self.connections.len() {
            self.connections[at].0.send()?;
            while let Some((frame, due)) = self.connections[at].0.receive()? {
                let (number, request) =
                    self.connections[at].1.pop_front().ok_or("a response without a request")?;
                self.all[number].busy -= 1;
                self.under_way -= 1;
                match request {
                    Request::Heartbeat => self.take_heartbeat(number, frame, due)?,
                    Request::Commit => check_commit(frame)?,
                }
                answered(due);
            }
        }
        Ok(())
    }

    fn take_heartbeat(&mut self, number: usize, frame: Bytes, due: u64) -> Result<(), String> {
        let response: ConsumerGroupHeartbeatResponse = body(HEARTBEAT, frame)?;
        match response.error_code {
            0 => {}
            code if NOT_YET.contains(&code) => return Ok(()),
            code => return Err(format!("a heartbeat was refused with {code}")),
        }
        let member = &mut self.all[number];
        (member.epoch, member.changed) = (response.member_epoch, false);
        let Some(assignment) = response.assignment else { return Ok(()) };
        let owned = assignment.topic_partitions.into_iter().map(|topic| TopicPartitions {
            topic_id: topic.topic_id,
            partitions: topic.partitions,
            ..Default::default()
        });
        (member.owned, member.changed) = (owned.collect(), true);
        self.send(number, Request::Heartbeat, due)
    }

    /// Lets these members heartbeat once, one on each connection at a time.
    fn sweep(
        &mut self,
        members: impl Iterator<Item = usize>,
        meanwhile: &mut impl FnMut() -> Result<(), String>,
    ) -> Result<(), String> {
        let mut members = members.peekable();
        while members.peek().is_some() || self.under_way > 0 {
            while self.under_way < self.connections.len()
                && let Some(number) = members.next()
            {
                self.send(number, Request::Heartbeat, 0)?;
            }
            self.receive(|_| {})?;
            meanwhile()?;
        }
        Ok(())
    }

    /// Lets all heartbeat without a pause, until groups of `size` members have shared out the
    /// partitions.
    fn rebalance(
        &mut self,
        size: usize,
        partitions: i32,
        meanwhile: &mut impl FnMut() -> Result<(), String>,
    ) -> Result<(), String> {
        let is_stable = |group: &[Member]| {
            group.iter().all(|one| one.epoch == group[0].epoch && one.partitions().count() > 0)
                && group.iter().flat_map(Member::partitions).count() == partitions as usize
        };
        let clock = Clock::start();
        while clock.now() < PATIENCE_NS {
            self.sweep(0..self.all.len(), meanwhile)?;
            if self.all.chunks(size).all(is_stable) {
                return Ok(());
            }
        }
        Err("the groups do not become stable".to_owned())
    }

    /// Waits for all responses.
    fn drain(&mut self) -> Result<(), String> {
        self.sweep(0..0, &mut || Ok(()))
    }

    /// All members from this one on leave.
    fn leave(&mut self, first: usize) -> Result<(), String> {
        // A response that is still under way would set the epoch again.
        self.drain()?;
        self.all[first..].iter_mut().for_each(|member| member.epoch = LEAVE);
        self.sweep(first..self.all.len(), &mut || Ok(()))?;
        self.all.truncate(first);
        Ok(())
    }
}

fn check_commit(frame: Bytes) -> Result<(), String> {
    let response: OffsetCommitResponse = body(COMMIT, frame)?;
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    match partitions.find(|partition| partition.error_code != 0) {
        Some(refused) => Err(format!("a commit was refused with {}", refused.error_code)),
        None => Ok(()),
    }
}

/// Asks for a coordinator until there is one.
pub fn create_offsets_topic(broker: SocketAddr) -> Result<(), String> {
    let mut connection = Connection::open(broker)?;
    let find = FindCoordinatorRequest { key: "any".into(), ..Default::default() };
    while connection.call::<_, FindCoordinatorResponse>(FIND, &find)?.error_code != 0 {
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    Ok(())
}

/// Creates a topic in quarters, because Kafka writes at most 10,000 records for one request.
fn create_large_topic(broker: SocketAddr, name: &str, partitions: i32) -> Result<(), String> {
    create_topic(broker, name, partitions / 4)?;
    let mut connection = Connection::open(broker)?;
    for count in (2..=4).map(|quarters| partitions * quarters / 4) {
        let topic = CreatePartitionsTopic {
            name: name.into(),
            count,
            assignments: None,
            ..Default::default()
        };
        let request = CreatePartitionsRequest {
            topics: vec![topic],
            timeout_ms: 60_000,
            ..Default::default()
        };
        let response: CreatePartitionsResponse = connection.call(CREATE_PARTITIONS, &request)?;
        if let Some(refused) = response.results.iter().find(|result| result.error_code != 0) {
            return Err(format!("more partitions were refused with {}", refused.error_code));
        }
        // Waits until they are served.
        create_topic(broker, name, count)?;
    }
    Ok(())
}

/// Runs groups at rest. A member misses its turn if the broker has not answered its last one.
pub fn steady(broker: SocketAddr, options: &SteadyOptions) -> Outcome {
    let (topic, count) = ("steady", options.groups * options.members);
    let partitions = 2 * options.members as i32;
    create_topic(broker, topic, partitions)?;
    let member = |number| Member::new(&format!("steady-{}", number / options.members), number);
    let all = (0..count).map(member).collect();
    let mut members = Members::open(broker, topic, all, options.connections.min(count))?;
    members.rebalance(options.members, partitions, &mut || Ok(()))?;

    let clock = Clock::start();
    let rate = 2.0 * count as f64 / INTERVAL_SECONDS;
    let (mut latency, mut turn) = (crate::histogram(), 0);
    let third = options.warm_up / 3.0;
    let phases = [(2.0 * third, HASTE), (third, 1.0), (options.seconds, 1.0)];
    for (phase, (seconds, haste)) in phases.into_iter().enumerate() {
        members.drain()?;
        if phase == 2 {
            println!("begin");
        }
        let (begun, mut schedule) = (clock.now(), Schedule::new(rate * haste));
        let end = begun + (seconds * 1e9) as u64;
        latency.reset();
        while clock.now() < end {
            while let Some(due) = schedule.due(clock.now() - begun) {
                // A member commits half an interval after its heartbeat.
                let (request, ahead) =
                    [(Request::Heartbeat, 0), (Request::Commit, count / 2)][turn % 2];
                let number = (turn / 2 + ahead) % count;
                if members.all[number].busy < 2 {
                    members.send(number, request, begun + due)?;
                }
                turn += 1;
            }
            members.receive(|due| latency.saturating_record(clock.now() - due))?;
        }
    }
    println!("end");
    members.leave(0)?;
    Ok(json!({
        "requests": latency.len(),
        "wanted": rate * options.seconds,
        "latency_us": crate::percentiles(&latency),
    }))
}

/// The partition of `__consumer_offsets`, of the default 50, that a group belongs to.
fn shard(group: &str) -> u32 {
    let hash =
        group.bytes().fold(0_i32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
    hash.unsigned_abs() % 50
}

/// Runs the joins. Meanwhile, a member of another group of the same shard sends a heartbeat each
/// millisecond, or as soon as its last one is answered.
pub fn join(broker: SocketAddr, options: &JoinOptions) -> Outcome {
    const CONNECTIONS: usize = 8;
    let (large, size) = ("large", options.members);
    let mut names = (0..).map(|number| format!("neighbour-{number}"));
    let small = names.find(|name| shard(name) == shard(large)).unwrap_or_default();
    create_large_topic(broker, large, options.partitions)?;
    create_topic(broker, &small, 1)?;
    let all = (0..size).map(|number| Member::new(large, number)).collect();
    let mut members = Members::open(broker, large, all, CONNECTIONS)?;
    members.rebalance(size, options.partitions, &mut || Ok(()))?;
    let mut neighbour = Members::open(broker, &small, vec![Member::new(&small, 0)], 1)?;
    neighbour.rebalance(1, 1, &mut || Ok(()))?;

    let clock = Clock::start();
    let [mut responses, mut rebalances, mut delays] = [(); 3].map(|()| crate::histogram());
    for number in size.. {
        let (begun, mut worst, mut next) = (clock.now(), 0, 0);
        let mut meanwhile = || {
            if neighbour.under_way == 0 && clock.now() >= next {
                next = clock.now() + 1_000_000;
                neighbour.send(0, Request::Heartbeat, clock.now())?;
            }
            neighbour.receive(|due| worst = worst.max(clock.now() - due))
        };
        members.all.push(Member::new(large, number));
        members.send(size, Request::Heartbeat, begun)?;
        let mut answered = None;
        while members.under_way > 0 {
            members.receive(|_| answered = answered.or(Some(clock.now())))?;
            meanwhile()?;
        }
        members.rebalance(size + 1, options.partitions, &mut meanwhile)?;
        let stable = clock.now();
        while neighbour.under_way > 0 {
            neighbour.receive(|due| worst = worst.max(clock.now() - due))?;
        }
        if begun as f64 >= options.warm_up * 1e9 {
            responses.saturating_record(answered.unwrap_or(stable) - begun);
            rebalances.saturating_record(stable - begun);
            delays.saturating_record(worst);
        }
        if responses.len() >= options.joins as u64 {
            break;
        }
        members.leave(size)?;
        members.rebalance(size, options.partitions, &mut || Ok(()))?;
    }
    Ok(json!({
        "response_us": crate::percentiles(&responses),
        "stable_us": crate::percentiles(&rebalances),
        "neighbour_worst_us": crate::percentiles(&delays),
    }))
}
