//! The plan that changes the configs of topics, and adds partitions to them.

use ottla_client::Client;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;

use super::protect_registry;
use super::requests::{NewPartitions, add_partitions};
use crate::change::Change;
use crate::configs::{ConfigPlan, Resource};
use crate::plan::{Mode, Outcome, Plan, PlanError};

/// The partitions that topics are to have.
#[derive(Clone, Debug)]
pub struct Growth {
    /// The number of partitions afterwards.
    pub count: i32,
    /// The brokers of all partitions, old and new. If it is empty, the controller chooses them.
    pub assignments: Vec<Vec<i32>>,
}

impl Growth {
    /// Returns the request for a topic that has `old` partitions.
    pub fn of<'g>(&'g self, topic: &'g str, old: usize) -> NewPartitions<'g> {
        let new = self.assignments.get(old..).unwrap_or_default();
        let assignments = (!self.assignments.is_empty()).then_some(new);
        NewPartitions { topic, count: self.count, assignments }
    }

    fn total(&self) -> usize {
        self.count.try_into().unwrap_or_default()
    }

    /// The broker never sees the part of the assignment that is about existing partitions.
    fn check(&self, topic: &MetadataResponseTopic) -> Result<(), PlanError> {
        let (name, old) = (topic.name.as_deref().unwrap_or_default(), topic.partitions.len());
        if self.total() <= old {
            return Err(PlanError::Conflict(format!(
                "Topic {name} already has {old} partitions, and their number can only grow."
            )));
        }
        if !self.assignments.is_empty() && self.assignments.len() != self.total() {
            let reason = format!("the replica assignment must list all {} partitions", self.count);
            return Err(PlanError::Invalid(reason));
        }
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let wanted = usize::try_from(index).ok().and_then(|index| self.assignments.get(index));
            if wanted.is_some_and(|wanted| *wanted != partition.replica_nodes) {
                return Err(PlanError::MovesPartition {
                    topic: name.to_owned(),
                    partition: index,
                    brokers: partition.replica_nodes.clone(),
                });
            }
        }
        Ok(())
    }
}

/// Changes the configs of topics, and then adds partitions to them.
#[derive(Debug)]
pub struct AlterPlan {
    configs: ConfigPlan,
    growth: Option<Growth>,
    /// Each topic with the number of its partitions.
    topics: Vec<(String, usize)>,
}

impl AlterPlan {
    /// Takes configs as a user has typed them. One without a value is removed.
    pub fn new(
        client: &mut Client,
        topics: &[MetadataResponseTopic],
        configs: &[(&str, Option<&str>)],
        growth: Option<Growth>,
    ) -> Result<Self, PlanError> {
        if let Some(growth) = &growth {
            topics.iter().try_for_each(|topic| growth.check(topic))?;
        }
        let names = Vec::from_iter(topics.iter().map(|it| it.name.as_deref().unwrap_or_default()));
        // The registry reads one partition, which must never lose a record by age.
        let lets_expire = |(key, value): &(&str, Option<&str>)| {
            key.trim() == "cleanup.policy" && value.is_none_or(|it| it.trim() != "compact")
        };
        if growth.is_some() || configs.iter().any(lets_expire) {
            protect_registry(client, topics)?;
        }
        let resources = names.iter().map(|name| Resource::Topic((*name).to_owned()));
        let configs = ConfigPlan::new(client, resources.collect(), configs)?;
        let counts = topics.iter().map(|topic| topic.partitions.len());
        let topics = names.into_iter().map(str::to_owned).zip(counts).collect();
        Ok(Self { configs, growth, topics })
    }
}

impl AlterPlan {
    fn grow(&self, client: &mut Client, mode: Mode, outcome: &mut Outcome) {
        let Some(growth) = &self.growth else { return };
        let new = Vec::from_iter(self.topics.iter().map(|(name, old)| growth.of(name, *old)));
        for ((topic, from), result) in self.topics.iter().zip(add_partitions(client, &new, mode)) {
            let (topic, from, to) = (topic.clone(), *from, growth.total());
            outcome.add(vec![Change::AddPartitions { topic, from, to }], result);
        }
    }
}

impl Plan for AlterPlan {
    fn send(&self, client: &mut Client, mode: Mode) -> Result<Outcome, PlanError> {
        // A command that fails should not have shortened a retention.
        if mode != Mode::Preview && !self.configs.is_empty() {
            let mut trial = Outcome::default();
            self.grow(client, Mode::Preview, &mut trial);
            if !trial.gaps.is_empty() {
                return Ok(Outcome { changes: Vec::new(), ..trial });
            }
        }
        let mut outcome = self.configs.send(client, mode)?;
        // Partitions cannot be removed again, so they are added only if the configs are accepted.
        if outcome.gaps.is_empty() {
            self.grow(client, mode, &mut outcome);
        }
        Ok(outcome)
    }
}
