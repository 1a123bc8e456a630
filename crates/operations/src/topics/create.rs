//! The plan that creates a topic, or checks one that may exist already.

use ottla_client::Client;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;

use super::requests::create_one;
use super::visibility::wait_for_partition_counts;
use crate::change::Change;
use crate::configs::{self, Resource, is_same_value, typed_values};
use crate::plan::{Mode, Outcome, Plan, PlanError};

/// A topic to create. The cluster's defaults apply to the numbers that are missing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    /// The topic's name.
    pub name: String,
    /// The number of partitions.
    pub partitions: Option<i32>,
    /// The number of replicas of each partition.
    pub replication_factor: Option<i16>,
    /// The brokers of each partition, in place of both numbers.
    pub assignments: Vec<Vec<i32>>,
    /// The topic's own configs.
    pub configs: Vec<(String, String)>,
}

impl NewTopic {
    /// Returns a topic with all of the cluster's defaults.
    pub fn named(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    /// Fails for a number below 1, which the broker would take for its default or refuse less clearly.
    pub fn check_numbers(&self) -> Result<(), PlanError> {
        let reason = if self.replication_factor.is_some_and(|count| count < 1) {
            "The replication factor must be between 1 and 32767 inclusive"
        } else if self.partitions.is_some_and(|count| count < 1) {
            "The partitions must be greater than 0"
        } else {
            return Ok(());
        };
        Err(PlanError::Invalid(reason.into()))
    }
}

/// Creates a topic. Its outcome has no change if the topic exists already.
#[derive(Debug)]
pub struct CreatePlan {
    topic: NewTopic,
    may_exist: bool,
}

impl CreatePlan {
    /// Takes configs as a user has typed them. With `may_exist`, a topic that exists is accepted if it has
    /// everything that was asked for.
    pub fn new(mut topic: NewTopic, may_exist: bool) -> Result<Self, PlanError> {
        topic.check_numbers()?;
        let typed = topic.configs.iter().map(|(key, value)| (key.as_str(), Some(value.as_str())));
        let values = typed_values(&Vec::from_iter(typed))?.into_iter();
        topic.configs = values.filter_map(|(key, value)| Some((key, value?))).collect();
        Ok(Self { topic, may_exist })
    }

    fn differences(&self, client: &mut Client) -> Result<Vec<String>, PlanError> {
        let (wanted, mut differences) = (&self.topic, Vec::new());
        let (partitions, replicas) = match wanted.assignments.first() {
            Some(first) => (Some(wanted.assignments.len()), Some(first.len())),
            None => (
                wanted.partitions.and_then(|it| it.try_into().ok()),
                wanted.replication_factor.and_then(|it| it.try_into().ok()),
            ),
        };
        if partitions.or(replicas).is_some() {
            for topic in client.describe_topics(&[&wanted.name])? {
                let (count, factor) = (topic.partitions.len(), replica_count(&topic));
                // Partitions are added as a topic grows, and can never be removed.
                if let Some(partitions) = partitions.filter(|it| *it > count) {
                    differences.push(format!("its partition count is {count}, not {partitions}"));
                }
                // In dev mode, a topic gets no more replicas than there are brokers.
                let brokers = client.brokers().len();
                if let Some(replicas) =
                    replicas.filter(|it| *it != factor && factor != brokers.min(*it))
                {
                    differences.push(format!("its replication factor is {factor}, not {replicas}"));
                }
            }
        }
        if !wanted.configs.is_empty() {
            let entries =
                configs::describe(client, &[Resource::Topic(wanted.name.clone())], false)?;
            for (key, value) in &wanted.configs {
                let entry = entries.iter().flatten().find(|entry| *entry.name == **key);
                let actual = entry.and_then(|entry| entry.value.as_deref()).unwrap_or("unset");
                if !is_same_value(actual, value) {
                    differences.push(format!("its {key} is {actual}, not {value}"));
                }
            }
        }
        Ok(differences)
    }
}

/// A partition that is being moved has more replicas for a while, so the smallest number counts.
fn replica_count(topic: &MetadataResponseTopic) -> usize {
    topic.partitions.iter().map(|it| it.replica_nodes.len()).min().unwrap_or(0)
}

impl Plan for CreatePlan {
    fn send(&self, client: &mut Client, mode: Mode) -> Result<Outcome, PlanError> {
        match create_one(client, &self.topic, mode) {
            Ok(created) => Ok(Outcome::of(Change::CreateTopic(NewTopic {
                partitions: created.partitions,
                replication_factor: created.replication_factor,
                ..self.topic.clone()
            }))),
            Err(error) if self.may_exist && error.code() == Some(ErrorCode::TopicAlreadyExists) => {
                // Another client may have created it a moment ago.
                wait_for_partition_counts(client, &[(&*self.topic.name, 1)].into_iter().collect());
                match self.differences(client)? {
                    none if none.is_empty() => Ok(Outcome::default()),
                    differences => {
                        Err(PlanError::Differs { topic: self.topic.name.clone(), differences })
                    }
                }
            }
            Err(error) => Err(error.into()),
        }
    }
}
