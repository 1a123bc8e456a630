//! The definitions of all configuration keys, from `keys/*.txt`. `[P]`
//!
//! Each key has one entry there:
//!
//! ```text
//! log.retention.ms  LONG  = null  HIGH  cluster-wide
//!     How long a log is kept, in milliseconds; -1 for ever.
//! ```
//!
//! Fields are separated by two or more spaces: name, type, default (`=` and the value as in a
//! properties file, or `null`; missing if a value is required), accepted values, importance, update
//! mode, `internal`. The indented lines are the documentation; for topic keys, the line after `<`
//! has the broker keys that provide the default, of which the first that is set applies.
//! `not_yet.txt` lists the keys that are accepted but have no effect yet.

use std::sync::LazyLock;

use ottla_system::sys::hash::HashMap;
use ottla_types::Sort as _;

use super::accepted::Accepted;
use super::value::{Type, Value};

/// The type of resource that a key belongs to, as in DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Scope {
    /// A broker or controller: the keys of `server.properties`.
    Broker,
    /// A topic.
    Topic,
    /// A consumer, share or streams group (KIP-848, KIP-932, KIP-1071).
    Group,
    /// A subscription to metrics of clients (KIP-714).
    ClientMetrics,
}

/// How a broker's key can change while the broker runs (KIP-226).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateMode {
    /// Only by a restart.
    ReadOnly,
    /// For each broker.
    PerBroker,
    /// For one broker, or as the default of all.
    ClusterWide,
    /// As `ClusterWide`, but it cannot be in the properties file, and is listed only if it is set.
    DynamicOnly,
}

/// One key.
#[derive(Debug)]
pub struct Definition {
    /// The type of resource.
    pub scope: Scope,
    /// Its name.
    pub name: &'static str,
    /// Its type.
    pub kind: Type,
    /// The default; `None` if a value is required.
    pub default: Option<Value>,
    /// The values that it accepts.
    pub accepted: Accepted,
    /// `HIGH`, `MEDIUM` or `LOW`.
    pub importance: &'static str,
    /// How it can change while the broker runs.
    pub update: UpdateMode,
    /// It works, but is not listed.
    pub internal: bool,
    /// Its description for users.
    pub doc: String,
    /// For a topic key: the broker keys that provide its default.
    pub synonyms: Vec<&'static str>,
    /// False if the key is accepted but has no effect yet.
    pub effective: bool,
}

impl Definition {
    /// Parses and checks a value as in a properties file. Repeated entries in a list of a topic are
    /// ignored; in a list of a broker they are an error.
    pub fn parse(&self, text: &str) -> Result<Value, Invalid> {
        let mut value = Value::parse(self.kind, text)
            .map_err(|reason| Invalid::value(self.name, text, &reason))?;
        if self.scope == Scope::Topic {
            value.drop_repetitions();
        }
        self.accepted.check(self.name, &value)?;
        Ok(value)
    }

    /// True for values that are never returned.
    pub fn is_sensitive(&self) -> bool {
        self.kind == Type::Password
    }
}

/// A value that its key does not accept.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Invalid {
    /// The key.
    pub name: String,
    /// Kafka's message, with key, value and reason.
    pub message: String,
}

impl Invalid {
    /// An invalid value and the reason.
    pub fn value(name: &str, value: &str, reason: &str) -> Self {
        Self::whole(name, format!("Invalid value {value} for configuration {name}: {reason}"))
    }

    /// An error with this message.
    pub fn whole(name: &str, message: String) -> Self {
        Self { name: name.to_owned(), message }
    }
}

/// The definitions of all keys.
#[derive(Debug)]
pub struct Table {
    definitions: Vec<Definition>,
    by_name: HashMap<(Scope, &'static str), usize>,
}

impl Table {
    /// The key with this name and type of resource.
    pub fn get(&self, scope: Scope, name: &str) -> Option<&Definition> {
        let index = self.by_name.get(&(scope, name))?;
        self.definitions.get(*index)
    }

    /// The keys of one type of resource, by name.
    pub fn of(&self, scope: Scope) -> impl Iterator<Item = &Definition> {
        self.definitions.iter().filter(move |definition| definition.scope == scope)
    }
}

/// The table of all keys, which is parsed on first use.
pub fn table() -> &'static Table {
    static TABLE: LazyLock<Table> = LazyLock::new(|| read_table_with(&[]));
    &TABLE
}

const FILES: [(Scope, &str); 12] = [
    (Scope::Broker, include_str!("keys/node.txt")),
    (Scope::Broker, include_str!("keys/network.txt")),
    (Scope::Broker, include_str!("keys/log.txt")),
    (Scope::Broker, include_str!("keys/replication.txt")),
    (Scope::Broker, include_str!("keys/groups.txt")),
    (Scope::Broker, include_str!("keys/transactions.txt")),
    (Scope::Broker, include_str!("keys/share_and_streams.txt")),
    (Scope::Broker, include_str!("keys/security.txt")),
    (Scope::Broker, include_str!("keys/tiered.txt")),
    (Scope::Topic, include_str!("keys/topic.txt")),
    (Scope::Group, include_str!("keys/group.txt")),
    (Scope::ClientMetrics, include_str!("keys/client_metrics.txt")),
];

/// The keys in `changes` are added, and replace those of the same name.
pub(crate) fn read_table_with(changes: &[(Scope, &'static str)]) -> Table {
    let mut definitions = Vec::with_capacity(512);
    for (scope, text) in FILES {
        read_file(scope, text, &mut definitions);
    }
    let mut changed = Vec::new();
    for (scope, text) in changes {
        read_file(*scope, text, &mut changed);
    }
    definitions
        .retain(|old| !changed.iter().any(|new| new.scope == old.scope && new.name == old.name));
    definitions.append(&mut changed);
    definitions.order_by_key(|definition: &Definition| definition.name);
    let by_name =
        definitions.iter().enumerate().map(|(i, key)| ((key.scope, key.name), i)).collect();
    Table { definitions, by_name }
}

/// Invalid lines are ignored here. A test parses every line.
fn read_file(scope: Scope, text: &'static str, into: &mut Vec<Definition>) {
    for line in text.lines() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        match line.strip_prefix("    ") {
            None => into.extend(read_head(scope, line)),
            Some(below) => {
                if let Some(definition) = into.last_mut() {
                    read_below(definition, below);
                }
            }
        }
    }
}

fn read_head(scope: Scope, line: &'static str) -> Option<Definition> {
    let mut fields = line.split("  ").map(str::trim).filter(|field| !field.is_empty()).peekable();
    let name = fields.next()?;
    let kind = Type::from_name(fields.next()?)?;
    let default = match fields.peek().and_then(|field| field.strip_prefix('=')) {
        Some(text) => {
            fields.next();
            Some(Value::default(kind, text.trim())?)
        }
        None => None,
    };
    let mut definition = Definition {
        scope,
        name,
        kind,
        default,
        accepted: Accepted::Any,
        importance: "",
        update: UpdateMode::ReadOnly,
        internal: false,
        doc: String::new(),
        synonyms: Vec::new(),
        effective: is_effective(scope, name),
    };
    for field in fields {
        match field {
            "HIGH" | "MEDIUM" | "LOW" => definition.importance = field,
            "per-broker" => definition.update = UpdateMode::PerBroker,
            "cluster-wide" => definition.update = UpdateMode::ClusterWide,
            "dynamic-only" => definition.update = UpdateMode::DynamicOnly,
            "internal" => definition.internal = true,
            accepted => definition.accepted = Accepted::from_notation(kind, accepted)?,
        }
    }
    Some(definition)
}

fn read_below(definition: &mut Definition, line: &'static str) {
    if let Some(synonyms) = line.strip_prefix("< ") {
        definition.synonyms = synonyms.split(", ").collect();
        return;
    }
    if !definition.doc.is_empty() {
        definition.doc.push(' ');
    }
    definition.doc.push_str(line);
}

fn is_effective(scope: Scope, name: &str) -> bool {
    let scope = match scope {
        Scope::Broker => "broker",
        Scope::Topic => "topic",
        Scope::Group => "group",
        Scope::ClientMetrics => "client-metrics",
    };
    !is_not_yet(scope, name)
}

/// False for a broker key of which only the static value is read, although it can be changed.
pub(super) fn is_effective_when_dynamic(name: &str) -> bool {
    !is_not_yet("dynamic", name)
}

/// The scope and pattern of each line of `not_yet.txt`. A pattern is a name, which can end in `*`.
/// Each start asks about every key, so the file is parsed only once.
static NOT_YET: LazyLock<Vec<(&str, &str)>> = LazyLock::new(|| {
    let lines = include_str!("keys/not_yet.txt").lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split_once(' ')).collect()
});

fn is_not_yet(scope: &str, name: &str) -> bool {
    let matches = |pattern: &str| match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => name == pattern,
    };
    NOT_YET.iter().any(|&(of, pattern)| of == scope && matches(pattern))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_of_the_files_is_valid() {
        for (scope, text) in FILES {
            for line in text.lines().filter(|l| !l.is_empty() && !l.starts_with(['#', ' '])) {
                let key = read_head(scope, line).unwrap_or_else(|| panic!("not read: {line}"));
                assert!(!key.importance.is_empty(), "no importance: {line}");
            }
        }
        for key in &table().definitions {
            assert!(key.doc.ends_with('.'), "not documented: {}", key.name);
        }
    }

    #[test]
    fn every_default_is_valid() {
        for key in &table().definitions {
            if let Some(value) = key.default.as_ref().filter(|value| **value != Value::Null) {
                assert_eq!(key.accepted.check(key.name, value), Ok(()));
                assert_eq!(key.parse(&value.to_config_text()).as_ref(), Ok(value), "{}", key.name);
            }
        }
    }

    #[test]
    fn keys_are_unique_in_each_scope() {
        assert_eq!(table().by_name.len(), table().definitions.len());
    }

    #[test]
    fn synonyms_are_broker_keys() {
        for topic_key in table().of(Scope::Topic) {
            for synonym in &topic_key.synonyms {
                assert!(table().get(Scope::Broker, synonym).is_some(), "{synonym}");
            }
        }
    }

    #[test]
    fn every_line_of_not_yet_is_a_key() {
        let text = include_str!("keys/not_yet.txt");
        for line in text.lines().filter(|l| !l.is_empty() && !l.starts_with('#')) {
            let (_, pattern) = line.split_once(' ').unwrap();
            let prefix = pattern.trim_end_matches('*');
            assert!(table().definitions.iter().any(|k| k.name.starts_with(prefix)), "{line}");
        }
    }
}
