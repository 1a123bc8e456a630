//! Fits a topology to the topics of the cluster: numbers of partitions and of tasks. `[P]`
//!
//! The numbers must be Kafka's even where those are arbitrary, because either broker checks the
//! topics that the other has created.

use std::sync::Arc;

use indexmap::IndexMap;
use ottla_protocol::ApiError;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_types::{Offset, SortedMap, SortedSet};

use super::response::{Status, StatusCode};
use super::tasks::Reported;
use super::topology::{InternalTopic, Topology, sort_as_java};
use super::validation::{MAX_TASKS, invalid_topology};
use crate::Topics;
use crate::member::invalid_request;

/// A status names at most this many topics.
pub(super) const MAX_NAMED_TOPICS: usize = 3;

/// What follows from a topology and the topics of the cluster.
#[derive(Debug, Default)]
pub(super) struct Configuration {
    /// Kafka's hash of the topology's topics.
    pub hash: i64,
    topology_epoch: i32,
    /// Why no tasks can be assigned.
    pub problem: Option<Status>,
    /// The tasks of each subtopology; empty if there is a problem.
    pub tasks: SortedMap<Arc<str>, TaskCount>,
    /// The number of partitions that each internal topic must have.
    pub partitions: IndexMap<Arc<str>, i32>,
    /// The internal topics to create.
    pub missing: Option<Arc<[CreatableTopic]>>,
}

/// The tasks of a subtopology.
#[derive(Clone, Copy, Debug)]
pub(super) struct TaskCount {
    pub count: i32,
    /// Only tasks with a changelog get standby replicas.
    pub is_stateful: bool,
}

impl Configuration {
    fn new(topology: &Topology, topics: &Topics, hash: i64) -> Result<Self, ApiError> {
        let planned = match (Planner { topology, topics, planned: IndexMap::new() }).plan() {
            Ok(configuration) => configuration,
            Err(Failure::Status(status)) => Self { problem: Some(status), ..Self::default() },
            Err(Failure::Invalid(text)) => return Err(invalid_topology(text)),
        };
        Ok(Self { hash, topology_epoch: topology.epoch, ..planned })
    }

    /// The topology's epoch if tasks can be assigned, else -1.
    pub fn validated_epoch(&self) -> i32 {
        if self.problem.is_none() { self.topology_epoch } else { -1 }
    }

    /// Refuses tasks that the topology does not have.
    pub fn check(&self, reported: Option<Reported<'_>>) -> Result<(), ApiError> {
        let Some(reported) = reported.filter(|_| self.problem.is_none()) else { return Ok(()) };
        for list in reported.lists() {
            let id = list.subtopology_id.as_str();
            let Some(TaskCount { count, .. }) = self.tasks.get(id) else {
                let text = format!("Subtopology {id} does not exist in the topology.");
                return Err(invalid_request(text));
            };
            if let Some(task) = list.partitions.iter().find(|it| !(0..*count).contains(it)) {
                return Err(invalid_request(format!(
                    "Task {task} for subtopology {id} is invalid. Number of tasks for this \
                     subtopology: {count}"
                )));
            }
        }
        Ok(())
    }
}

/// The configuration of the group's topology, until one of its topics changes.
#[derive(Debug, Default)]
pub(super) struct ConfigurationCache(Option<Cached>);

#[derive(Debug)]
struct Cached {
    checked_at: Offset,
    hash: i64,
    result: Result<Arc<Configuration>, ApiError>,
}

impl ConfigurationCache {
    pub fn get(
        &mut self,
        topology: &Topology,
        topics: &Topics,
    ) -> Result<Arc<Configuration>, ApiError> {
        let checked_at = topics.offset();
        if let Some(cached) = self.0.as_ref().filter(|it| it.checked_at == checked_at) {
            return cached.result.clone();
        }
        let hash = topics.group_hash(topology.required_topics());
        let result = match self.0.take() {
            Some(cached) if cached.hash == hash => cached.result,
            _ => Configuration::new(topology, topics, hash).map(Arc::new),
        };
        self.0.insert(Cached { checked_at, hash, result }).result.clone()
    }
}

enum Failure {
    /// Members wait until the topics change.
    Status(Status),
    /// Members are refused.
    Invalid(String),
}

fn incorrectly_partitioned(detail: String) -> Failure {
    Failure::Status(Status::new(StatusCode::IncorrectlyPartitionedTopics, detail))
}

struct Planner<'a> {
    topology: &'a Topology,
    topics: &'a Topics,
    /// The numbers of partitions of internal topics, as far as they are decided.
    planned: IndexMap<Arc<str>, i32>,
}

impl<'a> Planner<'a> {
    fn plan(mut self) -> Result<Configuration, Failure> {
        let parts = &self.topology.subtopologies;
        let sources = parts.values().flat_map(|part| &part.sources).map(|name| &**name);
        let missing: SortedSet<&str> = sources.filter(|it| self.topics.get(it).is_none()).collect();
        if !missing.is_empty() {
            let detail = format!("Source topics {} are missing.", summary(missing.into_iter()));
            return Err(Failure::Status(Status::new(StatusCode::MissingSourceTopics, detail)));
        }
        self.plan_repartition_topics()?;
        self.enforce_copartitioning()?;
        let mut tasks = SortedMap::new();
        for (id, part) in parts {
            let Some(count) = part.inputs().map(|topic| self.partitions(topic)).max() else {
                return Err(Failure::Invalid(format!(
                    "No source topics found for subtopology {id}"
                )));
            };
            tasks.insert(id.clone(), TaskCount { count, is_stateful: !part.changelogs.is_empty() });
        }
        if tasks.values().map(|it| i64::from(it.count)).sum::<i64>() > MAX_TASKS as i64 {
            return Err(Failure::Invalid(format!("The topology has more than {MAX_TASKS} tasks.")));
        }
        for (id, part) in parts {
            let count = tasks[id].count;
            self.planned.extend(part.changelogs.iter().map(|topic| (topic.name.clone(), count)));
        }
        let missing = self.missing_internal_topics()?;
        if missing.is_empty() {
            return Ok(Configuration { tasks, partitions: self.planned, ..Default::default() });
        }
        let names = summary(missing.iter().map(|topic| topic.name.as_str()));
        let detail = format!("Internal topics are missing: {names}");
        let problem = Some(Status::new(StatusCode::MissingInternalTopics, detail));
        Ok(Configuration { problem, missing: Some(missing.into()), ..Default::default() })
    }

    /// The partitions that a topic has, or else will have.
    fn partitions(&self, topic: &str) -> i32 {
        let existing = self.topics.get(topic).map(|topic| topic.partitions);
        existing.or_else(|| self.planned.get(topic).copied()).unwrap_or_default()
    }

    fn repartition_sources(&self) -> impl Iterator<Item = &'a InternalTopic> + use<'a> {
        self.topology.subtopologies.values().flat_map(|part| &part.repartition_sources)
    }

    /// Gives each repartition topic as many partitions as the largest known input of its writer.
    fn plan_repartition_topics(&mut self) -> Result<(), Failure> {
        let parts = &self.topology.subtopologies;
        let fixed = self.repartition_sources().filter(|topic| topic.partitions != 0);
        self.planned.extend(fixed.map(|topic| (topic.name.clone(), topic.partitions)));
        let mut readers: IndexMap<&str, Vec<usize>> = IndexMap::new();
        let mut largest_input = Vec::new();
        for (at, part) in parts.values().enumerate() {
            let internal = part.repartition_sources.iter().map(|topic| &*topic.name);
            internal.clone().for_each(|name| readers.entry(name).or_default().push(at));
            let known = internal.filter_map(|name| self.planned.get(name).copied());
            largest_input
                .push(part.sources.iter().map(|it| self.partitions(it)).chain(known).max());
        }
        // A round takes one step for each subtopology that waits, whatever its size.
        let mut waiting: Vec<usize> = (0..parts.len()).collect();
        loop {
            let before = waiting.len();
            waiting.retain(|at| {
                let Some(count) = largest_input[*at] else { return true };
                for sink in &parts[*at].repartition_sinks {
                    if !self.planned.contains_key(sink) {
                        self.planned.insert(sink.clone(), count);
                        for reader in readers.get(&**sink).into_iter().flatten() {
                            largest_input[*reader] = largest_input[*reader].max(Some(count));
                        }
                    }
                }
                false
            });
            if waiting.len() == before {
                break;
            }
        }
        let failed = |reason| {
            let text = "Failed to compute number of partitions for all repartition topics";
            Err(Failure::Invalid(format!("{text}{reason}")))
        };
        let mut sinks = parts.values().flat_map(|part| &part.repartition_sinks);
        if sinks.any(|sink| !self.planned.contains_key(sink)) {
            return failed(". There may be loops in the topology that cannot be resolved.");
        }
        if self.repartition_sources().any(|topic| !self.planned.contains_key(&topic.name)) {
            return failed(", because a repartition source topic is never used as a sink topic.");
        }
        Ok(())
    }

    /// Gives the repartition topics of a join the partitions of its other inputs.
    fn enforce_copartitioning(&mut self) -> Result<(), Failure> {
        let mut is_fixed: IndexMap<&str, bool> = IndexMap::new();
        for topic in self.repartition_sources() {
            *is_fixed.entry(&*topic.name).or_default() |= topic.partitions != 0;
        }
        // Kafka looks at the fixed topics of the whole topology here, not at those of the join.
        let fixed = is_fixed.iter().filter(|(_, is_fixed)| **is_fixed);
        let fixed: SortedSet<i32> = fixed.map(|(name, _)| self.partitions(name)).collect();
        let parts = self.topology.subtopologies.values();
        for group in parts.flat_map(|part| &part.copartition_groups) {
            let counts = group.iter().map(|name| (&**name, self.partitions(name)));
            let (internal, external): (SortedMap<_, _>, SortedMap<_, _>) =
                counts.partition(|(name, _)| is_fixed.contains_key(name));
            let count = match (external.values().next(), fixed.first(), internal.values().max()) {
                (Some(first), ..) if external.values().all(|count| count == first) => *first,
                (Some(_), ..) => return Err(unequal(&external)),
                (None, _, None) => continue,
                (None, Some(_), _) if fixed.len() > 1 => return Err(unequal(&internal)),
                (None, Some(count), _) | (None, None, Some(count)) => *count,
            };
            for (name, own) in internal {
                if is_fixed[name] && own != count {
                    return Err(incorrectly_partitioned(format!(
                        "Number of partitions [{own}] of repartition topic [{name}] doesn't match \
                         number of partitions [{count}] of the source topic."
                    )));
                }
                self.planned.insert(name.into(), count);
            }
        }
        Ok(())
    }

    fn missing_internal_topics(&mut self) -> Result<Vec<CreatableTopic>, Failure> {
        let parts = self.topology.subtopologies.values();
        let internal = parts.flat_map(|part| part.internal_topics());
        let mut internal: IndexMap<_, _> = internal.map(|it| (it.name.clone(), it)).collect();
        sort_as_java(&mut internal);
        let mut missing = Vec::new();
        for (name, topic) in internal {
            let planned = self.planned.entry(name.clone()).or_default();
            if topic.partitions != 0 {
                *planned = topic.partitions;
            }
            match self.topics.get(&name).map(|existing| existing.partitions) {
                None => missing.push(creatable(topic, *planned)),
                Some(found) if found == *planned => {}
                Some(found) => {
                    return Err(incorrectly_partitioned(format!(
                        "Existing topic {name} has different number of partitions: expected \
                         {planned}, found {found}"
                    )));
                }
            }
        }
        Ok(missing)
    }
}

fn creatable(topic: &InternalTopic, num_partitions: i32) -> CreatableTopic {
    let configs = topic.settings.iter().map(|(name, value)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    });
    CreatableTopic {
        name: (&topic.name).into(),
        num_partitions,
        replication_factor: Some(topic.replication_factor).filter(|it| *it != 0).unwrap_or(-1),
        configs: configs.collect(),
        ..Default::default()
    }
}

fn unequal(counts: &SortedMap<&str, i32>) -> Failure {
    let counts: Vec<_> = counts.iter().map(|(name, count)| format!("{name}={count}")).collect();
    incorrectly_partitioned(format!(
        "Following topics do not have the same number of partitions: [{{{}}}]",
        counts.join(", ")
    ))
}

fn summary<'a>(names: impl ExactSizeIterator<Item = &'a str>) -> String {
    let rest = names.len().saturating_sub(MAX_NAMED_TOPICS);
    let named = names.take(MAX_NAMED_TOPICS).collect::<Vec<_>>().join(", ");
    if rest == 0 { named } else { format!("{named} and {rest} additional topics") }
}
