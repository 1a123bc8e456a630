//! The plans that delete topics, or only their records.

use ottla_client::leaders::Results;
use ottla_client::offsets::{LATEST, LogOffsets, delete_records, log_offsets};
use ottla_client::{Client, ClientError};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_types::{SortedMap, TopicId, TopicPartition};

use super::requests::{delete_exactly, is_gone};
use super::{OPTIONAL_LOOKUP_TIMEOUT, protect_registry};
use crate::change::Change;
use crate::configs::{self, Resource};
use crate::plan::{Mode, Outcome, Plan, PlanError};

const NOT_DELETABLE: &str = "The topic's cleanup.policy does not include delete. Delete the topic \
                             instead, or set cleanup.policy=compact,delete first.";
const INTERNAL: &str = "It is an internal topic.";

/// The topics whose records a plan removes.
#[derive(Debug)]
struct Topics(Vec<MetadataResponseTopic>);

fn name(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_deref().unwrap_or_default()
}

fn partitions(topic: &MetadataResponseTopic) -> impl Iterator<Item = TopicPartition> {
    topic.partitions.iter().map(|it| TopicPartition::new(name(topic), it.partition_index))
}

impl Topics {
    fn new(client: &mut Client, topics: Vec<MetadataResponseTopic>) -> Result<Self, PlanError> {
        protect_registry(client, &topics)?;
        Ok(Self(topics))
    }

    fn offsets(&self, client: &Client) -> Result<Results<LogOffsets>, ClientError> {
        let all = self.0.iter().flat_map(|topic| partitions(topic).zip(&topic.partitions));
        let names = all.filter(|(_, it)| it.leader_id >= 0).map(|(name, _)| name).collect();
        log_offsets(&mut client.fork_with_timeout(OPTIONAL_LOOKUP_TIMEOUT), &names, false)
    }
}

/// Returns where each partition of a topic begins and ends, or the first error.
fn logs_of(
    topic: &MetadataResponseTopic,
    offsets: &Results<LogOffsets>,
) -> Result<Vec<(i32, LogOffsets)>, (TopicPartition, ClientError)> {
    let log = |name: TopicPartition| match offsets.get(&name).cloned() {
        Some(Ok(log)) => Ok((name.partition, log)),
        Some(Err(error)) => Err((name, error)),
        None => Err((name, ErrorCode::LeaderNotAvailable.into())),
    };
    partitions(topic).map(log).collect()
}

fn records_in(logs: &[(i32, LogOffsets)]) -> i64 {
    logs.iter().map(|(_, log)| log.end - log.start).sum()
}

/// Deletes topics with their records.
#[derive(Debug)]
pub struct DeletePlan {
    topics: Topics,
    is_by_id: bool,
}

impl DeletePlan {
    /// Takes the topics as the cluster has described them.
    pub fn new(client: &mut Client, topics: Vec<MetadataResponseTopic>) -> Result<Self, PlanError> {
        Ok(Self { topics: Topics::new(client, topics)?, is_by_id: false })
    }

    /// Spares a topic that has been created again since it was described. The broker may learn of that later
    /// than the controller.
    pub fn by_id(self) -> Self {
        Self { is_by_id: true, ..self }
    }
}

impl Plan for DeletePlan {
    fn send(&self, client: &mut Client, mode: Mode) -> Result<Outcome, PlanError> {
        let mut outcome = Outcome::default();
        let change = |topic, records| Change::DeleteTopic { topic: name(topic).into(), records };
        if mode == Mode::Preview {
            if !self.topics.0.is_empty()
                && configs::is_turned_off(
                    &mut client.fork_with_timeout(OPTIONAL_LOOKUP_TIMEOUT),
                    "delete.topic.enable",
                )
            {
                return Err(ClientError::refused(
                    ErrorCode::TopicDeletionDisabled,
                    "Topic deletion is disabled.",
                )
                .into());
            }
            // A topic without a leader can still be deleted.
            let offsets = self.topics.offsets(client).unwrap_or_default();
            for topic in &self.topics.0 {
                let records = logs_of(topic, &offsets).ok().map(|logs| records_in(&logs));
                outcome.changes.push(change(topic, records));
            }
            return Ok(outcome);
        }
        let id = |topic: &MetadataResponseTopic| -> Option<TopicId> {
            self.is_by_id.then_some(topic.topic_id)
        };
        let asked = Vec::from_iter(self.topics.0.iter().map(|topic| (name(topic), id(topic))));
        for (topic, result) in self.topics.0.iter().zip(delete_exactly(client, &asked, mode)) {
            let result = result.or_else(|error| is_gone(&error).ok_or(error));
            outcome.add(vec![change(topic, None)], result);
        }
        Ok(outcome)
    }
}

/// Deletes the records of topics, and keeps the topics.
#[derive(Debug)]
pub struct EmptyPlan {
    topics: Topics,
    before: SortedMap<TopicPartition, i64>,
}

impl EmptyPlan {
    /// Plans to delete the records below each partition's high watermark.
    pub fn new(client: &mut Client, topics: Vec<MetadataResponseTopic>) -> Result<Self, PlanError> {
        let before = topics.iter().flat_map(partitions).map(|name| (name, LATEST)).collect();
        Ok(Self { topics: Topics::new(client, topics)?, before })
    }

    /// Deletes only the records before these offsets, which a preview has returned. Newer records stay.
    pub fn before(self, before: SortedMap<TopicPartition, i64>) -> Self {
        Self { before, ..self }
    }

    fn preview(&self, client: &mut Client) -> Result<Outcome, PlanError> {
        let resources = self.topics.0.iter().map(|topic| Resource::Topic(name(topic).into()));
        let described = configs::describe_each(client, &Vec::from_iter(resources), false)?;
        let (offsets, mut outcome) = (self.topics.offsets(client)?, Outcome::default());
        for (topic, entries) in self.topics.0.iter().zip(described) {
            // A user may empty a topic without the right to see its configs.
            let policy = entries.iter().flatten().find(|it| *it.name == *"cleanup.policy");
            let policy = policy.and_then(|it| it.value.as_deref());
            let refusal = |code, reason: &str| {
                let text = format!("Topic {} cannot be emptied. {reason}", name(topic));
                ClientError::refused(code, text)
            };
            let logs = if topic.is_internal {
                Err(refusal(ErrorCode::InvalidTopicException, INTERNAL))
            } else if policy.is_some_and(|it| !it.is_empty() && !it.contains("delete")) {
                Err(refusal(ErrorCode::PolicyViolation, NOT_DELETABLE))
            } else {
                logs_of(topic, &offsets).map_err(|(partition, error)| {
                    let code = error.code().unwrap_or(ErrorCode::LeaderNotAvailable);
                    refusal(code, &format!("The offsets of {partition} are unknown. {error}"))
                })
            };
            let known = logs.as_deref().ok();
            let change = Change::EmptyTopic {
                topic: name(topic).into(),
                records: known.map(records_in),
                before: known.into_iter().flatten().map(|(at, log)| (*at, log.end)).collect(),
            };
            outcome.add(vec![change], logs.map(drop));
        }
        Ok(outcome)
    }
}

impl Plan for EmptyPlan {
    fn send(&self, client: &mut Client, mode: Mode) -> Result<Outcome, PlanError> {
        if mode == Mode::Preview {
            return self.preview(client);
        }
        let (results, mut outcome) = (delete_records(client, &self.before)?, Outcome::default());
        for of_topic in Vec::from_iter(results.iter()).chunk_by(|a, b| a.0.topic == b.0.topic) {
            let topic = of_topic[0].0.topic.to_string();
            let change = Change::EmptyTopic { topic, records: None, before: Vec::new() };
            outcome.add(vec![change], check_emptied(of_topic));
        }
        Ok(outcome)
    }
}

/// Explains the results of DeleteRecords for the partitions of one topic, if one has failed.
fn check_emptied(
    results: &[(&TopicPartition, &Result<i64, ClientError>)],
) -> Result<(), ClientError> {
    let failed = results.iter().find_map(|(name, result)| Some((name, result.as_ref().err()?)));
    let Some((name, error)) = failed else { return Ok(()) };
    let (done, total) = (results.iter().filter(|(_, it)| it.is_ok()).count(), results.len());
    let reason = match error.code() {
        Some(ErrorCode::PolicyViolation) => NOT_DELETABLE.to_owned(),
        Some(ErrorCode::InvalidTopicException) => INTERNAL.to_owned(),
        _ => error.to_string(),
    };
    let text = format!("{name} was not emptied ({done} of {total} partitions were). {reason}");
    Err(ClientError::refused(error.code().unwrap_or(ErrorCode::UnknownServerError), text))
}
