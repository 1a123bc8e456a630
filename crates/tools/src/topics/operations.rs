//! The operations on topics, which `ottla topics` and `kafka-topics` both call.

use std::time::Duration;

use ottla_client::{Client, ClientError, check};
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic,
};
use ottla_protocol::messages::create_partitions_response::CreatePartitionsResponse;
use ottla_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use ottla_protocol::messages::create_topics_response::CreateTopicsResponse;
use ottla_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use ottla_protocol::messages::delete_topics_response::DeleteTopicsResponse;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_protocol::{ErrorCode, Str};
use ottla_types::{SortedSet, parse_uuid};

use super::names::{TopicPattern, is_internal};
use super::visibility::{wait_for_creation, wait_for_deletion};
use super::{describe, existing, tables};
use crate::pattern::Pattern;
use crate::{Console, Failure, Spelling};

/// How long the broker may take for a change.
const TIMEOUT_MS: i32 = 30_000;
/// How long a deletion waits for the controller's mutation quota, in total.
const MAX_QUOTA_WAIT: Duration = Duration::from_secs(600);
/// The shortest pause before a throttled deletion is repeated.
const MIN_QUOTA_PAUSE: Duration = Duration::from_millis(100);

/// What a command does with the topics that it selects, which decides how it reads a pattern.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Purpose {
    /// One of Ottla's own commands shows them.
    #[default]
    Show,
    /// One of Ottla's own commands changes them, so every name in a pattern must exist.
    Change,
    /// Kafka's tool has one reading for all its actions, which is that of [`Pattern`].
    KafkaTool,
}

/// The topics that a command acts on. The default selects all topics.
#[derive(Debug, Default)]
pub struct Selection<'s> {
    /// The exact name of a topic.
    pub name: Option<&'s str>,
    /// A regular expression that the whole name must match.
    pub pattern: Option<&'s str>,
    /// The id of a topic. With it, the name and the pattern are not used.
    pub id: Option<&'s str>,
    pub purpose: Purpose,
    /// True if the pattern can match internal topics.
    pub includes_internal: bool,
    /// True if internal topics are left out.
    pub excludes_internal: bool,
    /// True if it is no error that no topic is selected.
    pub may_be_missing: bool,
}

impl Selection<'_> {
    /// Returns the topics that match the name or the pattern, sorted by name.
    pub fn matching(&self, client: &mut Client) -> Result<Vec<MetadataResponseTopic>, Failure> {
        if self.purpose == Purpose::KafkaTool {
            return self.matching_as_in_kafka(client);
        }
        let pattern = self.pattern.map(TopicPattern::new).transpose()?;
        let mut topics = client.topics()?;
        let mut pattern =
            pattern.map(|it| it.among(topics.iter().filter_map(|topic| topic.name.as_deref())));
        if let Some(pattern) = pattern.as_mut().filter(|_| self.purpose == Purpose::Change)
            && let Some(name) = pattern.remove_missing_names().first()
            && !self.may_be_missing
        {
            let mut text = format!("Topic '{name}' does not exist.");
            if name.contains('.') {
                text += &format!(" To let its dots match any character, write '({name})'.");
            }
            return Err(Failure::Message(text));
        }
        topics.retain(|topic| {
            let name = topic.name.as_deref().unwrap_or_default();
            let fits = match &pattern {
                Some(pattern) if self.includes_internal => pattern.is_match(name),
                Some(pattern) => pattern.selects(name, topic.is_internal),
                None => self.name.is_none_or(|exact| exact == name),
            };
            fits && !(self.excludes_internal && is_internal(name, topic.is_internal))
        });
        Ok(topics)
    }

    fn matching_as_in_kafka(
        &self,
        client: &mut Client,
    ) -> Result<Vec<MetadataResponseTopic>, Failure> {
        let pattern = self.pattern.map(Pattern::new).transpose().map_err(Failure::Message)?;
        let mut topics = client.topics()?;
        topics.retain(|topic| {
            let name = topic.name.as_deref().unwrap_or_default();
            pattern.as_ref().is_none_or(|pattern| pattern.is_match(name))
                && !(self.excludes_internal && topic.is_internal)
        });
        Ok(topics)
    }

    /// Returns the selected topics, or an error if a topic was named and does not exist.
    pub fn existing(&self, client: &mut Client) -> Result<Vec<MetadataResponseTopic>, Failure> {
        let is_kafka = self.purpose == Purpose::KafkaTool;
        if let Some(text) = self.id {
            let id = parse_uuid(text).ok_or_else(|| {
                Failure::Message(format!("Input string `{text}` is not a topic id"))
            })?;
            // Kafka's tool takes the nil id for no id.
            if !(is_kafka && id.is_nil()) {
                let mut topics = client.topics()?;
                topics.retain(|topic| topic.topic_id == id);
                if topics.is_empty() && !self.may_be_missing {
                    return Err(Failure::Message(format!(
                        "TopicId '{text}' does not exist as expected"
                    )));
                }
                return Ok(topics);
            }
        }
        let topics = self.matching(client)?;
        if !topics.is_empty() || self.may_be_missing {
            return Ok(topics);
        }
        let text = match (self.name, self.pattern) {
            (Some(name), _) => {
                format!("Topic '{name}' does not exist. `ottla topics list` shows all topics.")
            }
            (None, None) => return Ok(topics),
            // As in Kafka, an empty pattern need not match.
            (None, Some("")) if is_kafka => return Ok(topics),
            (None, Some(pattern)) if is_kafka => {
                format!("Topic '{pattern}' does not exist as expected")
            }
            (None, Some(pattern)) => {
                format!("No topic matches '{pattern}'. `ottla topics list` shows all topics.")
            }
        };
        Err(Failure::Message(text))
    }

    /// Returns the limit for [`describe::print`]. Like Kafka's tool, it describes a topic that is
    /// selected by its id with the older API, which has no limit.
    pub fn response_limit(&self, partitions: i32) -> Option<i32> {
        match self.id.and_then(parse_uuid) {
            Some(id) if !id.is_nil() => None,
            _ => Some(partitions),
        }
    }
}

/// Returns the names of these topics.
pub fn names(topics: &[MetadataResponseTopic]) -> Vec<Str> {
    topics.iter().filter_map(|topic| topic.name.clone()).collect()
}

/// Prints the topics as JSON, as a table for a person, or else as one name per line.
pub fn list(
    client: &Client,
    topics: &[MetadataResponseTopic],
    as_json: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if as_json {
        let entries = topics.iter().map(|topic| (topic, describe::summary(topic)));
        describe::print_json(client, entries.collect(), console)
    } else if console.is_interactive() {
        tables::print_list(client, topics, console)
    } else {
        let names: Vec<_> = topics.iter().filter_map(|topic| topic.name.as_deref()).collect();
        Ok(writeln!(console.out, "{}", names.join("\n"))?)
    }
}

/// A topic to create. The cluster's defaults apply to the numbers that are missing.
#[derive(Debug)]
pub struct NewTopic<'t> {
    pub name: &'t str,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i32>,
    /// The text for [`parse_assignments`].
    pub replica_assignment: Option<&'t str>,
    /// The topic's settings, each written as `NAME=VALUE`.
    pub configs: &'t [String],
    /// True if it is no error that the topic exists already.
    pub may_exist: bool,
}

/// Creates a topic, and waits until the brokers know it.
pub fn create(
    client: &mut Client,
    new: &NewTopic<'_>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let name = new.name;
    let assignments = parse_assignments(new.replica_assignment)?;
    let configs = new.configs.iter().map(|text| setting(text)).collect::<Result<_, _>>()?;
    // The broker refuses a name that does collide, so only Kafka's tool has this line.
    if name.contains(['.', '_']) && console.spelling == Spelling::Kafka {
        writeln!(
            console.out,
            "WARNING: Due to limitations in metric names, topics with a period ('.') or \
                 underscore ('_') could collide. To avoid issues it is best to use either, but not \
                 both."
        )?;
    }
    let replicas = new.replication_factor.map(|count| i16::try_from(count).unwrap_or(0));
    if replicas.is_some_and(|count| count < 1) {
        return Err(Failure::message(
            "The replication factor must be between 1 and 32767 inclusive",
        ));
    }
    if new.partitions.is_some_and(|count| count < 1) {
        return Err(Failure::message("The partitions must be greater than 0"));
    }
    let assignment = |(index, broker_ids): (usize, Vec<i32>)| CreatableReplicaAssignment {
        partition_index: i32::try_from(index).unwrap_or(i32::MAX),
        broker_ids,
        ..Default::default()
    };
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: new.partitions.unwrap_or(-1),
        replication_factor: replicas.unwrap_or(-1),
        assignments: assignments.into_iter().enumerate().map(assignment).collect(),
        configs,
        ..Default::default()
    };
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, ..Default::default() };
    let created = client.retry(|client| {
        let answer: CreateTopicsResponse = client.call_controller(&request)?;
        let results = answer.topics.iter();
        first_error(results.map(|topic| (topic.error_code, topic.error_message.as_ref())))
    });
    match created {
        Err(error) if new.may_exist && error.code() == Some(ErrorCode::TopicAlreadyExists) => {
            if console.spelling == Spelling::Ottla {
                wait_for_creation(client, &[name], 1);
                return request.topics.iter().try_for_each(|it| existing::check_same(client, it));
            }
        }
        Err(error) => return Err(error.into()),
        Ok(()) => writeln!(console.out, "Created topic {name}.")?,
    }
    wait_for_creation(client, &[name], 1);
    Ok(())
}

/// Parses `--replica-assignment`, such as `1:2,2:3`, into the brokers of each partition.
pub fn parse_assignments(text: Option<&str>) -> Result<Vec<Vec<i32>>, Failure> {
    let Some(text) = text.filter(|text| !text.is_empty()) else {
        return Ok(Vec::new());
    };
    let mut partitions = Vec::<Vec<i32>>::new();
    for (index, brokers) in text.split(',').enumerate() {
        let id = |text: &str| {
            text.trim()
                .parse::<i32>()
                .map_err(|_| Failure::Message(format!("For input string: \"{}\"", text.trim())))
        };
        let brokers = brokers.split(':').map(id).collect::<Result<Vec<_>, _>>()?;
        let repeated: SortedSet<_> = brokers
            .iter()
            .filter(|id| brokers.iter().filter(|other| other == id).count() > 1)
            .copied()
            .collect();
        if !repeated.is_empty() {
            let repeated: Vec<_> = repeated.into_iter().collect();
            return Err(Failure::Message(format!(
                "Partition replica lists may not contain duplicate entries: {}",
                crate::joined(&repeated)
            )));
        }
        if partitions.first().is_some_and(|first| first.len() != brokers.len()) {
            return Err(Failure::Message(format!(
                "Partition {index} has different replication factor: {brokers:?}"
            )));
        }
        partitions.push(brokers);
    }
    Ok(partitions)
}

/// Raises the number of partitions of each topic to `count`. `assignments` is empty, or has the
/// brokers of all partitions, including those that exist.
pub fn add_partitions(
    client: &mut Client,
    topics: &[MetadataResponseTopic],
    count: i32,
    assignments: &[Vec<i32>],
) -> Result<(), ClientError> {
    if topics.is_empty() {
        return Ok(());
    }
    let topics = topics.iter().map(|topic| {
        let new = assignments.iter().skip(topic.partitions.len());
        let new = new.map(|brokers| CreatePartitionsAssignment {
            broker_ids: brokers.clone(),
            ..Default::default()
        });
        CreatePartitionsTopic {
            name: topic.name.clone().unwrap_or_default(),
            count,
            assignments: (!assignments.is_empty()).then(|| new.collect()),
            ..Default::default()
        }
    });
    let request = CreatePartitionsRequest {
        topics: topics.collect(),
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    };
    client.retry(|client| {
        let answer: CreatePartitionsResponse = client.call_controller(&request)?;
        let results = answer.results.iter();
        first_error(results.map(|topic| (topic.error_code, topic.error_message.as_ref())))
    })?;
    let names: Vec<_> = request.topics.iter().map(|topic| &*topic.name).collect();
    wait_for_creation(client, &names, usize::try_from(count).unwrap_or_default());
    Ok(())
}

/// Deletes topics, and waits for the controller's quota; returns the first error.
pub fn delete(client: &mut Client, names: Vec<Str>) -> Result<(), ClientError> {
    let failures = delete_each(client, names, true);
    failures.into_iter().next().map_or(Ok(()), |(_, error)| Err(error))
}

/// Deletes topics, and returns those that could not be deleted. A request that is repeated names only
/// the topics that are left, because the others would now be unknown.
pub fn delete_each(
    client: &mut Client,
    mut left: Vec<Str>,
    waits_for_quota: bool,
) -> Vec<(Str, ClientError)> {
    let (mut deleted, mut failures) = (Vec::new(), Vec::new());
    let mut waited = Duration::ZERO;
    while !left.is_empty() {
        let round = client.retry(|client| {
            let answer = request_deletion(client, &left)?;
            let throttle = u64::try_from(answer.throttle_time_ms).unwrap_or_default();
            let pause = Duration::from_millis(throttle).max(MIN_QUOTA_PAUSE);
            let may_wait = waits_for_quota && waited + pause <= MAX_QUOTA_WAIT;
            let mut unanswered = SortedSet::from_iter(std::mem::take(&mut left));
            let mut temporary = None;
            for result in answer.responses {
                let Some(name) = result.name.clone().filter(|it| unanswered.remove(it)) else {
                    continue;
                };
                match check(result.error_code, result.error_message.as_ref()) {
                    Ok(()) => deleted.push(result),
                    Err(it)
                        if may_wait && it.code() == Some(ErrorCode::ThrottlingQuotaExceeded) =>
                    {
                        left.push(name);
                    }
                    Err(error) if error.may_pass() => {
                        left.push(name);
                        temporary = Some(error);
                    }
                    Err(error) => failures.push((name, error)),
                }
            }
            failures.extend(unanswered.into_iter().map(|name| (name, ClientError::MissingResult)));
            temporary.map_or(Ok(pause), Err)
        });
        match round {
            Ok(_) if left.is_empty() => {}
            Ok(pause) => {
                client.pause(pause);
                waited += pause;
            }
            Err(error) => failures.extend(left.drain(..).map(|name| (name, error.clone()))),
        }
    }
    wait_for_deletion(client, &deleted);
    failures
}

fn request_deletion(
    client: &mut Client,
    names: &[Str],
) -> Result<DeleteTopicsResponse, ClientError> {
    let mut request = DeleteTopicsRequest { timeout_ms: TIMEOUT_MS, ..Default::default() };
    if client.any()?.version::<DeleteTopicsRequest>()? >= 6 {
        let named = |name| DeleteTopicState { name: Some(name), ..Default::default() };
        request.topics = names.iter().cloned().map(named).collect();
    } else {
        request.topic_names = names.to_vec();
    }
    client.call_controller(&request)
}

/// The first error among the results of a request.
fn first_error<'r>(
    mut results: impl Iterator<Item = (i16, Option<&'r Str>)>,
) -> Result<(), ClientError> {
    results.try_for_each(|(code, message)| check(code, message))
}

/// Parses `NAME=VALUE`. Neither can be empty or contain another `=`.
fn setting(text: &str) -> Result<CreatableTopicConfig, Failure> {
    match text.split('=').map(str::trim).collect::<Vec<_>>()[..] {
        [name, value] if !value.is_empty() => Ok(CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        }),
        _ => Err(Failure::message(
            "requirement failed: Invalid topic config: all configs to be added must be in the \
             format \"key=val\".",
        )),
    }
}
