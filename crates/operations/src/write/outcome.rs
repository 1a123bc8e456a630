//! What a write plan has chosen, and what it refuses. `[P]`

use std::fmt;

use ottla_client::ClientError;
use ottla_client::partitioner::KeyHash;
use ottla_formats::key_type::KeyType;
use ottla_formats::schemas::{Part, SchemaId};

/// A plan reports at most this many choices, and collects at most this many refusals.
const MAX_FINDINGS: usize = 20;

/// Something that the plan has decided for the user. Its text is a sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Choice {
    /// The topic's recent keys fit this hash, which is not Java's.
    TopicHash(KeyHash),
    /// A key follows its newest record to another partition than a hash would choose.
    RecentPartition,
    /// The topic's keys could not be read.
    UnreadKeys,
    /// Copied records do not keep their partitions, but are placed by this hash.
    MovedCopies(KeyHash),
    /// Dead letters return to the partitions that their headers name.
    OriginalPartitions,
    /// Keys that are numbers are written as this type, like the topic's recent keys.
    NumericKeys(KeyType),
    /// A part is encoded with this subject.
    Encoded(Part, String),
    /// A part is encoded with the schema that has this id, like that of the topic's recent records.
    RecentSchema(Part, SchemaId),
    /// A part stays plain, like that of the topic's recent records, although it has this subject.
    Plain(Part, String),
    /// A decoded part stays JSON, because the registry has no schema of its type.
    UnknownType(Part, String),
    /// The registry has refused to show the topic's subjects, for this reason.
    UncheckedSubjects(String),
    /// The user may not read the topic's configs, so the broker may refuse what a preview has accepted.
    UnreadConfigs,
    /// This many more tombstones were written where a deleted key still had a value.
    MoreTombstones(usize),
    /// The user may not read the topic, so it was not searched for the deleted keys.
    UnsearchedKeys,
    /// The topic replaces the timestamps of the records.
    AppendTime,
    /// The topic with this name was created.
    CreatedTopic(String),
    /// That topic was given this many partitions.
    AddedPartitions(String, i32),
    /// That topic was given this config.
    SetConfig(String, String),
}

impl fmt::Display for Choice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::TopicHash(hash) => {
                format!("Keys are placed by {}'s hash, like the topic's other keys.", hash.client())
            }
            Self::RecentPartition => "Keys go to the partitions of their recent records.".into(),
            Self::UnreadKeys => {
                "Keys are placed by Java's hash, because the topic cannot be read.".into()
            }
            Self::MovedCopies(hash) => format!(
                "Keys are placed by {}'s hash, because their partitions in the source do not suit this topic.",
                hash.client()
            ),
            Self::OriginalPartitions => "Dead letters return to their original partitions.".into(),
            Self::NumericKeys(kind) => {
                format!(
                    "Keys are written as the type {}, like the topic's other keys.",
                    kind.name()
                )
            }
            Self::Encoded(part, subject) => {
                format!("The {}s are encoded with the subject {subject}.", part.name())
            }
            Self::RecentSchema(part, id) => format!(
                "The {}s are encoded with the schema id {id}, like the topic's recent ones.",
                part.name()
            ),
            Self::Plain(part, subject) => format!(
                "The {}s stay plain, like the topic's recent ones, although the subject {subject} exists.",
                part.name()
            ),
            Self::UnknownType(part, name) => format!(
                "The {}s of the type {name:.200} stay JSON, because no subject of this topic has that type.",
                part.name()
            ),
            Self::UncheckedSubjects(reason) => {
                let reason = reason.trim_end_matches('.');
                format!("The records were not compared with the topic's subjects: {reason}.")
            }
            Self::UnreadConfigs => "You may not read the topic's configs, so the records were not checked against them.".into(),
            Self::MoreTombstones(count) => {
                let plural = if *count == 1 { "" } else { "s" };
                format!("Added {count} tombstone{plural} where a key still had a value.")
            }
            Self::UnsearchedKeys => {
                "You may not read the topic, so no other partition was searched for the keys."
                    .into()
            }
            Self::AppendTime => {
                "The records get the current time, because the topic uses LogAppendTime.".into()
            }
            Self::CreatedTopic(topic) => format!("Created topic {topic}."),
            Self::AddedPartitions(topic, count) => {
                format!("Gave {topic} {count} partitions for these records.")
            }
            Self::SetConfig(topic, config) => {
                format!("Set {config} for {topic}, so that it keeps these records as they are.")
            }
        };
        f.write_str(&text)
    }
}

/// Why records are refused. A front end names its way out for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Problem {
    /// The records are from several topics.
    MergedTopics,
    /// Another tool may have changed the bytes.
    Inexact,
    /// The input has newer records first.
    Order,
    /// A key has records in several partitions, which would reach its new partition in the wrong order.
    KeyOrder,
    /// The topic would delete the record at once.
    Expired,
    /// The broker would refuse the timestamp, if its clock agrees with this one.
    TimestampOutOfRange,
    /// A timestamp counts seconds.
    TimestampInSeconds,
    /// The value for a compacted topic is the text `null`.
    NullText,
    /// A field is valid for its schema, but consumers may fail on it.
    OddValue,
    /// A partitioner that no hash describes has placed the topic's keys, and this key is new.
    CustomPartitioner,
    /// It is unknown where the keys of a copy belong in this topic.
    SplitKeys,
    /// It is unknown whether this part is to be encoded, or it lacks the topic's schema.
    MixedSchemas(Part),
    /// The topic has no subject for this part, and its recent records do not agree on a schema.
    UnknownSchema(Part),
    /// This part has a schema of another type than the topic's subject.
    OtherSchema(Part),
    /// A leader has not shown its recent keys in time. It cannot be accepted.
    UnreadKeys,
    /// This part has a schema id that may mean something else here.
    ForeignId(Part),
    /// The registry cannot say whether the topic has a schema.
    RegistryDown,
    /// The topic is compacted, and the record has no key.
    NoKey,
    /// The record exceeds a limit of the producer or the topic.
    TooLarge,
    /// This part does not fit the subject that the plan has chosen. It cannot be accepted.
    Misfit(Part),
    /// This part fits several types of its schema. It cannot be accepted.
    AmbiguousType(Part),
    /// The topic lacks this partition. It cannot be accepted.
    MissingPartition(i32),
    /// The topic does not exist, and is not created with the partition that all records go to. It cannot
    /// be accepted.
    MissingTopic(Option<i32>),
    /// The record cannot be written for another reason. It cannot be accepted.
    Invalid,
}

/// A reason not to write records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// This is its kind.
    pub problem: Problem,
    /// This is a clause without a final period. It names no option.
    pub reason: String,
}

/// Why a step of the plan has failed.
#[derive(Debug)]
pub enum WriteError {
    /// The record is not written.
    Refused(Refusal),
    /// The cluster has failed.
    Client(ClientError),
}

impl fmt::Display for WriteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(refusal) => f.write_str(&refusal.reason),
            Self::Client(error) => error.fmt(f),
        }
    }
}

impl From<ClientError> for WriteError {
    fn from(error: ClientError) -> Self {
        Self::Client(error)
    }
}

impl Problem {
    pub(super) fn error(self, reason: impl Into<String>) -> WriteError {
        WriteError::Refused(Refusal { problem: self, reason: reason.into() })
    }
}

/// The choices and refusals of one plan.
pub(super) struct Findings {
    pub allowed: Vec<Problem>,
    collects: bool,
    pub refusals: Vec<Refusal>,
    choices: Vec<Choice>,
    reported: usize,
}

impl Findings {
    pub fn new(allowed: Vec<Problem>, collects: bool) -> Self {
        Self { allowed, collects, refusals: Vec::new(), choices: Vec::new(), reported: 0 }
    }

    pub fn choose(&mut self, choice: Choice) {
        if self.choices.len() < MAX_FINDINGS && !self.choices.contains(&choice) {
            self.choices.push(choice);
        }
    }

    pub fn has_choices(&self) -> bool {
        self.reported < self.choices.len()
    }

    pub fn take_choices(&mut self) -> Vec<Choice> {
        let start = std::mem::replace(&mut self.reported, self.choices.len());
        self.choices[start..].to_vec()
    }

    /// Fails, unless the problem is accepted or only collected. The caller then goes on as if it was meant.
    pub fn refuse(
        &mut self,
        problem: Problem,
        reason: impl FnOnce() -> String,
    ) -> Result<(), WriteError> {
        if self.allowed.contains(&problem) {
            return Ok(());
        }
        let refusal = Refusal { problem, reason: reason() };
        // The broker would refuse these, whatever the user says.
        let is_certain =
            matches!(problem, Problem::NoKey | Problem::TooLarge | Problem::TimestampOutOfRange);
        if !self.collects || is_certain {
            return Err(WriteError::Refused(refusal));
        }
        if self.refusals.len() < MAX_FINDINGS && !self.refusals.contains(&refusal) {
            self.refusals.push(refusal);
        }
        Ok(())
    }
}
