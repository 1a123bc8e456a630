//! Selects the topics that `ottla topics` and `kafka-topics` act on, and lists them.

use ottla_client::Client;
use ottla_operations::topics::is_internal;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_types::{Sort as _, SortedSet, parse_uuid};

use super::names::TopicPattern;
use super::{describe, tables};
use crate::pattern::Pattern;
use crate::{Console, Failure};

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
    /// The exact names of topics.
    pub names: &'s [String],
    /// A regular expression that the whole name must match.
    pub pattern: Option<&'s str>,
    /// The id of a topic. With it, the names and the pattern are not used.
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
        // A cluster can have so many topics that listing them takes longer than the command's own work.
        let mut topics =
            if self.names.is_empty() { client.topics()? } else { named(client, self.names)? };
        let mut pattern =
            pattern.map(|it| it.among(topics.iter().filter_map(|topic| topic.name.as_deref())));
        if let Some(pattern) = pattern.as_mut().filter(|_| self.purpose == Purpose::Change)
            && let missing @ [name, ..] = &pattern.remove_missing_names()[..]
        {
            // The list of all topics leaves out those that the user may not describe.
            named(client, missing)?;
            if !self.may_be_missing {
                let mut text = format!("Topic '{name}' does not exist.");
                if name.contains('.') {
                    text += &format!(" To let its dots match any character, write '({name})'.");
                }
                return Err(Failure::Message(text));
            }
        }
        topics.retain(|topic| {
            let name = topic.name.as_deref().unwrap_or_default();
            let fits = match &pattern {
                Some(pattern) if self.includes_internal => pattern.is_match(name),
                Some(pattern) => pattern.selects(name, topic.is_internal),
                None => self.names.is_empty() || self.names.iter().any(|exact| exact == name),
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
        let exists = |name: &&String| topics.iter().any(|it| it.name.as_deref() == Some(name));
        let text = match (self.names.iter().find(|name| !exists(name)), self.pattern) {
            _ if self.may_be_missing => return Ok(topics),
            (Some(name), _) => {
                format!("Topic '{name}' does not exist. `ottla topics list` shows all topics.")
            }
            (None, None) => return Ok(topics),
            _ if !topics.is_empty() => return Ok(topics),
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

/// Returns those of these topics that exist. A topic that the user may not describe is an error, because it may exist.
fn named(client: &mut Client, names: &[String]) -> Result<Vec<MetadataResponseTopic>, Failure> {
    let names = Vec::from_iter(SortedSet::from_iter(names.iter().map(String::as_str)));
    let mut topics = client.retry(|client| client.metadata(Some(&names)))?.topics;
    topics.order_by(|a, b| a.name.cmp(&b.name));
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    if let Some(topic) = topics.iter().find(|topic| topic.error_code == denied) {
        let name = topic.name.as_deref().unwrap_or_default();
        return Err(Failure::Message(format!(
            "Not authorized to access topic '{name}'. You need an ACL that allows Describe on it."
        )));
    }
    let missing = [ErrorCode::UnknownTopicOrPartition, ErrorCode::InvalidTopicException];
    topics.retain(|topic| missing.iter().all(|error| topic.error_code != error.code()));
    Ok(topics)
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
