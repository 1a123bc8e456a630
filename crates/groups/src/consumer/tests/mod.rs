//! A shard with one consumer group, for tests. `[P]`

mod histories;
mod log;
mod migration;
mod requests;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::messages::consumer_group_heartbeat_request::{
    ConsumerGroupHeartbeatRequest as Request, TopicPartitions,
};
use ottla_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse as Response;
use ottla_protocol::messages::consumer_protocol_assignment::ConsumerProtocolAssignment;
use ottla_protocol::messages::consumer_protocol_subscription::{
    ConsumerProtocolSubscription, TopicPartition,
};
use ottla_protocol::{ApiError, ErrorCode, Message as _, Reader, Str, Writer};
use ottla_types::{Offset, Timestamp};
use uuid::Uuid;

use super::{ClassicIdentity, ClassicJoin, ConsumerGroup, Heartbeat, TopicFilter};
use crate::assignor::Assignment;
use crate::{
    Client, Context, Downgrade, Entry, Job, ModernGroup as _, Outcome, Settings, Topic, Topics,
};

const REBALANCE_TIMEOUT: Duration = Duration::from_secs(20);

struct Shard {
    group: ConsumerGroup,
    log: Vec<Entry>,
    topics: Arc<Topics>,
    settings: Settings,
    now: Duration,
    jobs: Vec<Job>,
    downgrade: Option<Downgrade>,
    /// The rights of the next heartbeats.
    filter: Option<Arc<dyn TopicFilter>>,
    /// The next append takes only so many records.
    room: Option<usize>,
}

impl Shard {
    /// Has the topics `a` and `b` with two partitions each, and assigns at once.
    fn new() -> Self {
        let mut shard = Self {
            group: ConsumerGroup::new("g".into()),
            log: Vec::new(),
            topics: Arc::default(),
            settings: Settings::default(),
            now: Duration::from_secs(1000),
            jobs: Vec::new(),
            downgrade: None,
            filter: None,
            room: None,
        };
        shard.settings.consumer.membership.assignment_interval = Duration::ZERO;
        shard.settings.consumer.membership.offload_assignor = false;
        shard.set_topic("a", 2);
        shard.set_topic("b", 2);
        shard
    }

    /// Creates a topic or adds partitions.
    fn set_topic(&mut self, name: &str, partitions: i32) {
        let offset = self.topics.offset() + 1;
        let new_id = Uuid::from_u128(offset.0 as u128);
        let id = self.topics.get(name).map_or(new_id, |topic| topic.id);
        Arc::make_mut(&mut self.topics).insert(offset, Topic::new(name, id, partitions));
    }

    fn delete_topic(&mut self, name: &str) {
        let offset: Offset = self.topics.offset() + 1;
        Arc::make_mut(&mut self.topics).remove(offset, name);
    }

    /// Decides, and appends and replays the records. A refusal is an error, as for a client.
    fn decide<T>(
        &mut self,
        decide: impl FnOnce(&mut ConsumerGroup, &Context<'_>, &mut Outcome) -> Result<T, ApiError>,
    ) -> Result<T, ErrorCode> {
        let wall = Timestamp(self.now.as_millis() as i64);
        let context =
            Context { wall, now: self.now, topics: &self.topics, settings: &self.settings };
        let mut out = Outcome::default();
        let answer = decide(&mut self.group, &context, &mut out).map_err(|error| error.code)?;
        if out.downgrade.is_some() {
            self.downgrade = out.downgrade;
            return Ok(answer);
        }
        let room = self.room.take().unwrap_or(usize::MAX);
        for record in out.records.iter().take(room) {
            self.group.replay(record);
            self.log.push(record.clone());
        }
        if room < out.records.len() {
            self.group.interrupted();
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        self.jobs.append(&mut out.jobs);
        Ok(answer)
    }

    fn run(&mut self, work: impl FnOnce(&mut ConsumerGroup, &Context<'_>, &mut Outcome)) {
        _ = self.decide(|group, context, out| {
            work(group, context, out);
            Ok(())
        });
    }

    fn send(&mut self, request: &Request) -> Result<Response, ErrorCode> {
        let mut heartbeat = Heartbeat::new(request, 1, client()).map_err(|error| error.code)?;
        heartbeat.filter = self.filter.clone();
        self.decide(|group, context, out| Ok(group.heartbeat(context, &heartbeat, out)?.response))
    }

    /// The epoch of the response, and its assignment if it has one, as in `2: a-0 a-1`.
    fn beat(&mut self, request: Request) -> String {
        match self.send(&request) {
            Ok(response) => match assignment(&response) {
                Some(assignment) => format!("{}:{}", response.member_epoch, self.text(&assignment)),
                None => response.member_epoch.to_string(),
            },
            Err(error) => error.name().to_owned(),
        }
    }

    fn text(&self, assignment: &Assignment) -> String {
        let name = |id| &self.topics.by_id(id).unwrap().name;
        assignment.iter().map(|(id, index)| format!(" {}-{index}", name(id))).collect()
    }

    fn parse(&self, text: &str) -> Assignment {
        let partitions = text.split_whitespace().map(|it| it.split_once('-').unwrap());
        partitions
            .map(|(name, it)| (self.topics.get(name).unwrap().id, it.parse().unwrap()))
            .collect()
    }

    /// A heartbeat that reports these partitions.
    fn report(&mut self, member: &str, epoch: i32, owned: &str) -> String {
        self.beat(Request { topic_partitions: wire(&self.parse(owned)), ..at(member, epoch) })
    }

    fn pass(&mut self, time: Duration) {
        self.now += time;
        if self.group.deadline().is_some_and(|deadline| deadline <= self.now) {
            self.run(|group, context, out| group.expire(context, &|_| false, out));
        }
    }

    fn finish_jobs(&mut self) {
        for job in std::mem::take(&mut self.jobs) {
            self.run(|group, context, out| group.job_done(context, &job.run(), out));
        }
    }

    /// A new coordinator loads the compacted log.
    fn reload(&mut self) {
        self.group = log::replayed(&log::compacted(&self.log, self.log.len(), false));
        self.jobs.clear();
        self.run(|group, context, _| group.activate(context));
    }

    /// The generation of a classic member that joins with these topics and partitions.
    fn classic_join(&mut self, join: &ClassicJoin) -> Result<i32, ErrorCode> {
        self.decide(|group, context, out| Ok(group.classic_join(context, join, out)?.generation))
    }

    fn classic_request(&self, member: &str, topics: &[&str], owned: &Assignment) -> ClassicJoin {
        let owned = owned.by_topic().filter_map(|(id, partitions)| {
            Some(TopicPartition { topic: Str::from(&self.topics.by_id(id)?.name), partitions })
        });
        let subscription = ConsumerProtocolSubscription {
            topics: names(topics).unwrap(),
            owned_partitions: owned.collect(),
            ..Default::default()
        };
        let mut writer = Writer::new();
        writer.put(&[0, 1]);
        subscription.encode(&mut writer, 1).unwrap();
        ClassicJoin {
            member: member.into(),
            is_new: false,
            member_id_required: true,
            instance_id: None,
            client: client(),
            rebalance_timeout: REBALANCE_TIMEOUT,
            session_timeout: Duration::from_secs(30),
            protocol_type: "consumer".into(),
            protocols: vec![("range".into(), writer.into_bytes())],
        }
    }

    fn classic_sync(&mut self, member: &str, generation: i32) -> Result<Assignment, ErrorCode> {
        let who = ClassicIdentity { member, instance_id: None, generation };
        let bytes =
            self.decide(|group, context, _| Ok(group.classic_sync(context, who, None, None)?));
        Ok(self.decode(&bytes?))
    }

    fn classic_heartbeat(&mut self, member: &str, generation: i32) -> ErrorCode {
        let who = ClassicIdentity { member, instance_id: None, generation };
        let result =
            self.decide(|group, context, out| Ok(group.classic_heartbeat(context, who, out)));
        result.unwrap_or_else(|error| error)
    }

    fn decode(&self, assignment: &Bytes) -> Assignment {
        let mut reader = Reader::new(assignment.clone());
        assert_eq!(reader.i16(), Ok(1));
        let mut partitions = Vec::new();
        for topic in ConsumerProtocolAssignment::decode(&mut reader, 1).unwrap().assigned_partitions
        {
            let id = self.topics.get(&topic.topic).unwrap().id;
            partitions.extend(topic.partitions.iter().map(|index| (id, *index)));
        }
        partitions.into()
    }
}

fn client() -> Client {
    Client { id: "test".into(), host: "/127.0.0.1".into() }
}

fn names(topics: &[&str]) -> Option<Vec<Str>> {
    Some(topics.iter().map(|name| Str::from(*name)).collect())
}

fn wire(owned: &Assignment) -> Option<Vec<TopicPartitions>> {
    let topic =
        |(topic_id, partitions)| TopicPartitions { topic_id, partitions, ..Default::default() };
    Some(owned.by_topic().map(topic).collect())
}

fn assignment(response: &Response) -> Option<Assignment> {
    let topics = response.assignment.as_ref()?.topic_partitions.iter();
    Some(topics.flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index))).collect())
}

/// A heartbeat that changes nothing.
fn at(member: &str, member_epoch: i32) -> Request {
    Request { group_id: "g".into(), member_id: member.into(), member_epoch, ..Request::default() }
}

fn join(member: &str, topics: &[&str]) -> Request {
    Request {
        rebalance_timeout_ms: REBALANCE_TIMEOUT.as_millis() as i32,
        subscribed_topic_names: names(topics),
        topic_partitions: Some(Vec::new()),
        ..at(member, 0)
    }
}

fn as_instance(instance: &str, request: Request) -> Request {
    Request { instance_id: Some(instance.into()), ..request }
}

fn matching(regex: &str, request: Request) -> Request {
    Request { subscribed_topic_regex: Some(regex.into()), ..request }
}
