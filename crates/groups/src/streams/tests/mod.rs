//! A streams group on a log in memory, and requests for it. `[P]`

mod histories;
mod requests;

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::messages::streams_group_describe_response::DescribedGroup;
pub use ottla_protocol::messages::streams_group_heartbeat_request::{
    StreamsGroupHeartbeatRequest as Request, Subtopology, TaskIds, TopicInfo, Topology,
};
pub use ottla_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse as Response;
use ottla_protocol::{ApiError, Str};
use ottla_types::{SortedMap, SortedSet, Timestamp, TopicId};

use super::{Heartbeat, StreamsGroup, validate};
use crate::{Client, Context, Entry, Job, ModernGroup, Outcome, Settings, Topic, Topics};

/// Subtopology and partition.
pub type TaskSet = SortedSet<(String, i32)>;

/// Active and standby tasks.
pub type Owned = [TaskSet; 2];

pub struct Shard {
    pub group: StreamsGroup,
    pub log: Vec<Entry>,
    pub topics: Arc<Topics>,
    pub settings: Settings,
    pub now: Duration,
    pub jobs: Vec<Job>,
    /// The records of the next decision are not appended.
    pub refuses: bool,
}

impl Shard {
    /// Without delays.
    pub fn new(topics: &[(&str, i32)]) -> Self {
        let mut shard = Self {
            group: StreamsGroup::new("g".into()),
            log: Vec::new(),
            topics: Arc::default(),
            settings: Settings::default(),
            now: Duration::from_secs(1000),
            jobs: Vec::new(),
            refuses: false,
        };
        shard.settings.streams.initial_rebalance_delay = Duration::ZERO;
        shard.settings.streams.membership.assignment_interval = Duration::ZERO;
        topics.iter().for_each(|(name, partitions)| shard.set_topic(name, *partitions));
        shard
    }

    pub fn set_topic(&mut self, name: &str, partitions: i32) {
        let offset = self.topics.offset() + 1;
        let new_id = TopicId::from_u128(offset.0.try_into().unwrap());
        let id = self.topics.get(name).map_or(new_id, |topic| topic.id);
        Arc::make_mut(&mut self.topics).insert(offset, Topic::new(name, id, partitions));
    }

    pub fn decide<T>(
        &mut self,
        decision: impl FnOnce(&mut StreamsGroup, &Context<'_>, &mut Outcome) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let wall = Timestamp(self.now.as_millis().try_into().unwrap());
        let context =
            Context { wall, now: self.now, topics: &self.topics, settings: &self.settings };
        let mut out = Outcome::default();
        let result = decision(&mut self.group, &context, &mut out)?;
        if !out.records.is_empty() && std::mem::take(&mut self.refuses) {
            self.group.interrupted();
            return Err(ottla_protocol::ErrorCode::CoordinatorNotAvailable.into());
        }
        for record in out.records {
            let (key, value) = record.encode(&"g".into()).unwrap();
            let (_, decoded) = Entry::decode(key, value).unwrap().unwrap();
            self.group.replay(&decoded);
            self.log.push(decoded);
        }
        self.jobs.extend(out.jobs);
        Ok(result)
    }

    fn run(&mut self, decision: impl FnOnce(&mut StreamsGroup, &Context<'_>, &mut Outcome)) {
        let _ = self.decide(|group, context, out| {
            decision(group, context, out);
            Ok(())
        });
    }

    pub fn send(&mut self, request: &Request) -> Result<Heartbeat, ApiError> {
        validate(request)?;
        let client = Client { id: "c".into(), host: "/h".into() };
        self.decide(|group, context, out| group.heartbeat(context, &client, 1, request, out))
    }

    pub fn accept(&mut self, request: &Request) -> Response {
        self.send(request).unwrap().response
    }

    pub fn wait(&mut self, millis: u64) {
        self.now += Duration::from_millis(millis);
        if self.group.deadline().is_some_and(|deadline| deadline <= self.now) {
            self.run(|group, context, out| group.expire(context, &|_| false, out));
        }
    }

    pub fn finish_jobs(&mut self) {
        for job in std::mem::take(&mut self.jobs) {
            let result = job.run();
            self.run(|group, context, out| group.job_done(context, &result, out));
        }
    }

    pub fn describe(&mut self) -> DescribedGroup {
        self.decide(|group, context, _| Ok(group.describe(context))).unwrap()
    }

    /// A new coordinator loads the last value of each key, in the order of the log or reversed.
    pub fn reload(&mut self, is_reversed: bool) {
        let last: SortedMap<_, _> = self.log.iter().map(Entry::key).zip(0..).collect();
        let live = self.log.iter().zip(0..).filter(|(it, at)| last[&it.key()] == *at);
        self.log = live.map(|(it, _)| it.clone()).filter(|it| !it.is_tombstone()).collect();
        if is_reversed {
            self.log.reverse();
        }
        self.group = StreamsGroup::new("g".into());
        self.log.iter().for_each(|entry| self.group.replay(entry));
        self.jobs.clear();
        self.run(|group, context, _| group.activate(context));
    }
}

pub fn internal(name: &str, partitions: i32) -> TopicInfo {
    TopicInfo { name: name.into(), partitions, ..Default::default() }
}

/// A subtopology. Inputs that begin with `r` are repartition topics, and so are all sinks.
pub fn part(id: &str, inputs: &[&str], sinks: &[&str], changelogs: &[&str]) -> Subtopology {
    let (repartition, sources): (Vec<&str>, Vec<&str>) =
        inputs.iter().partition(|name| name.starts_with('r'));
    Subtopology {
        subtopology_id: id.into(),
        source_topics: sources.into_iter().map(Str::from).collect(),
        repartition_source_topics: repartition.iter().map(|name| internal(name, 0)).collect(),
        repartition_sink_topics: sinks.iter().map(|name| Str::from(*name)).collect(),
        state_changelog_topics: changelogs.iter().map(|name| internal(name, 0)).collect(),
        ..Default::default()
    }
}

pub fn join(member: &str, process: &str, subtopologies: &[Subtopology]) -> Request {
    Request {
        rebalance_timeout_ms: 20_000,
        process_id: Some(process.into()),
        topology: Some(Topology { subtopologies: subtopologies.to_vec(), ..Default::default() }),
        ..report(member, 0, &Owned::default())
    }
}

pub fn beat(member: &str, member_epoch: i32) -> Request {
    Request { group_id: "g".into(), member_id: member.into(), member_epoch, ..Default::default() }
}

pub fn report(member: &str, epoch: i32, owned: &Owned) -> Request {
    let [active_tasks, standby_tasks] = owned.each_ref().map(|tasks| {
        let lists = tasks.iter().map(|(id, partition)| TaskIds {
            subtopology_id: id.as_str().into(),
            partitions: vec![*partition],
            ..Default::default()
        });
        Some(lists.collect())
    });
    Request { active_tasks, standby_tasks, warmup_tasks: Some(Vec::new()), ..beat(member, epoch) }
}

/// The tasks in a response, if it has them.
pub fn assigned(response: &Response) -> Option<Owned> {
    let lists = [response.active_tasks.as_ref()?, response.standby_tasks.as_ref()?];
    Some(lists.map(|lists| {
        let tasks = lists.iter().flat_map(|list| {
            list.partitions.iter().map(|it| (list.subtopology_id.to_string(), *it))
        });
        tasks.collect()
    }))
}

/// Active and standby tasks of the subtopology `0`.
pub fn owned(active: &[i32], standby: &[i32]) -> Owned {
    [active, standby].map(|tasks| tasks.iter().map(|it| ("0".to_owned(), *it)).collect())
}
