//! The changes that plans make, and the sentence for each that a preview shows. `[P]`

use std::fmt;

use ottla_security::sasl::ScramHash;

use crate::acls::{Entry, Pattern};
use crate::configs::Resource;
use crate::quotas::Entity;
use crate::topics::NewTopic;

/// One change to a cluster. Its text is a sentence in the imperative.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// A topic is created. Its numbers are those that the broker has chosen, if it has named them.
    CreateTopic(NewTopic),
    /// A topic gets more partitions.
    AddPartitions {
        /// The topic's name.
        topic: String,
        /// The number of partitions before.
        from: usize,
        /// The number of partitions afterwards.
        to: usize,
    },
    /// A topic loses its records.
    EmptyTopic {
        /// The topic's name.
        topic: String,
        /// The number of offsets that go. Only a preview counts them.
        records: Option<i64>,
        /// Each partition with the offset before which records go. Only a preview has them.
        before: Vec<(i32, i64)>,
    },
    /// A topic is deleted.
    DeleteTopic {
        /// The topic's name.
        topic: String,
        /// The number of its offsets. Only a preview counts them, if all leaders respond.
        records: Option<i64>,
    },
    /// A config is set or removed.
    Config {
        /// What has the config.
        resource: Resource,
        /// The config's name.
        key: String,
        /// The value that was in effect, unless it is secret or unknown.
        old: Option<String>,
        /// What becomes of it.
        new: NewValue,
    },
    /// An ACL is added.
    AddAcl(Pattern, Entry),
    /// An ACL is removed.
    RemoveAcl(Pattern, Entry),
    /// A user gets a password for this mechanism.
    SetPassword(String, ScramHash),
    /// A user loses the password for this mechanism.
    RemovePassword(String, ScramHash),
    /// The quota with this name gets a limit, or is removed.
    Quota(Entity, String, Option<f64>),
}

/// The new state of a config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewValue {
    /// The config gets this value, as Kafka writes it.
    Plain(String),
    /// The config gets a value that must not be shown.
    Secret,
    /// The resource's own value is removed.
    Default,
    /// The resource has no value of its own that could be removed.
    Inherited,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Compaction and transactions leave offsets without a record.
        let loss = |records: &Option<i64>| match records {
            None => "all its records".to_owned(),
            Some(0) => "no records".to_owned(),
            Some(count) => format!("up to {}", counted(count.unsigned_abs(), "record")),
        };
        let text = match self {
            Self::CreateTopic(new) => {
                let partitions =
                    new.partitions.map(|it| counted(it.unsigned_abs().into(), "partition"));
                let replicas =
                    new.replication_factor.map(|it| format!("a replication factor of {it}"));
                let configs = new.configs.iter().map(|(key, value)| format!("{key}={value}"));
                let facts = Vec::from_iter(partitions.into_iter().chain(replicas).chain(configs));
                match facts.split_last() {
                    None => format!("Create topic {}.", new.name),
                    Some((last, [])) => format!("Create topic {} with {last}.", new.name),
                    Some((last, rest)) => {
                        format!("Create topic {} with {} and {last}.", new.name, rest.join(", "))
                    }
                }
            }
            Self::AddPartitions { topic, from, to } => {
                format!("Raise the partitions of topic {topic} from {from} to {to}.")
            }
            Self::EmptyTopic { topic, records, .. } => {
                format!("Empty topic {topic}, which deletes {}.", loss(records))
            }
            Self::DeleteTopic { topic, records } => {
                format!("Delete topic {topic}, with {}.", loss(records))
            }
            Self::Config { resource, key, old, new } => {
                let old = old.as_deref().filter(|it| !it.is_empty());
                let old = old.map_or_default(|it| format!(" from {it}"));
                let new = match new {
                    NewValue::Plain(value) if value.is_empty() => "an empty value",
                    NewValue::Plain(value) => value,
                    NewValue::Secret => "a new secret value",
                    // The cluster's own default or the broker's file can take the value's place.
                    NewValue::Default if matches!(resource, Resource::Broker(_)) => {
                        "the value that it inherits"
                    }
                    NewValue::Default => "its default",
                    NewValue::Inherited => {
                        return write!(f, "Keep {key} of {resource}, which is not set there.");
                    }
                };
                format!("Change {key} of {resource}{old} to {new}.")
            }
            Self::AddAcl(pattern, entry) => format!("Add the ACL {}.", entry.text(pattern)),
            Self::RemoveAcl(pattern, entry) => format!("Remove the ACL {}.", entry.text(pattern)),
            Self::SetPassword(user, hash) => format!("Set the {} password of {user}.", hash.name()),
            Self::RemovePassword(user, hash) => {
                format!("Remove the {} password of {user}.", hash.name())
            }
            // Kafka's "no limit" is the largest long, which a floating-point number cannot hold exactly.
            Self::Quota(entity, key, Some(limit)) if *limit >= i64::MAX as f64 => {
                format!("Set {key} of {entity} to unlimited.")
            }
            Self::Quota(entity, key, Some(limit)) => format!("Set {key} of {entity} to {limit}."),
            Self::Quota(entity, key, None) => format!("Remove {key} of {entity}."),
        };
        f.write_str(&text)
    }
}

/// Returns a number with its noun, such as "1 record" or "1,204 records".
pub fn counted(count: u64, noun: &str) -> String {
    let mut text = count.to_string();
    for at in (1..text.len()).rev().skip(2).step_by(3) {
        text.insert(at, ',');
    }
    format!("{text} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_groups_of_three_digits() {
        let texts = [1, 999, 1204, 100_000, 1_000_000].map(|count| counted(count, "record"));
        let expected =
            ["1 record", "999 records", "1,204 records", "100,000 records", "1,000,000 records"];
        assert_eq!(texts, expected);
    }
}
