//! Describes keys for people: in `ottla config KEY` and in the reference of settings. `[P]`

use super::accepted::{Accepted, Bound};
use super::definition::is_effective_when_dynamic;
use super::ignored::{ALLOW_EVERYONE, SUPER_USERS};
use super::images::variables::key_of_variable;
use super::listener_config::definition_of;
use super::{Definition, Scope, Type, UpdateMode, Value, defaults, nearest, table};

/// One key, with each fact as text.
#[derive(Debug)]
pub struct Explanation {
    /// `broker`, `topic`, `group` or `client metrics`.
    pub scope: &'static str,
    pub name: &'static str,
    pub description: String,
    /// The type, and which of its values are accepted.
    pub values: String,
    pub default: String,
    /// Whether a change needs a restart.
    pub change: &'static str,
    pub has_effect: bool,
}

const SCOPES: [(Scope, &str); 4] = [
    (Scope::Broker, "broker"),
    (Scope::Topic, "topic"),
    (Scope::Group, "group"),
    (Scope::ClientMetrics, "client metrics"),
];

const RESTART: &str = "needs a restart";

/// Name, type, default and description of the authorizer's keys, which Kafka's table lacks.
const OF_AUTHORIZER: [[&str; 4]; 2] = [
    [
        ALLOW_EVERYONE,
        "boolean",
        "false",
        "Let all users use a resource that has no ACL. Needs authorizer.class.name.",
    ],
    [
        SUPER_USERS,
        "string",
        "none",
        "Principals that may do everything, separated by semicolons: User:admin;User:ops.",
    ],
];

/// All keys.
pub fn all() -> Vec<Explanation> {
    let mut all = Vec::new();
    for (scope, name) in SCOPES {
        all.extend(table().of(scope).map(|key| explain(name, key)));
    }
    for [name, values, default, description] in OF_AUTHORIZER {
        let key = Explanation {
            scope: "broker",
            name,
            description: description.to_owned(),
            values: values.to_owned(),
            default: default.to_owned(),
            change: RESTART,
            has_effect: true,
        };
        all.insert(all.partition_point(|it| it.scope == key.scope && it.name < name), key);
    }
    all
}

/// The keys with this name, which can be that of a variable or have the prefix of a listener. The
/// error has the names that contain the text, or else the most similar one.
pub fn find(text: &str) -> Result<Vec<Explanation>, Vec<&'static str>> {
    let name = key_of_variable(text).unwrap_or_else(|| text.to_lowercase());
    let name = definition_of(&name).map_or(name.as_str(), |key| key.name);
    let (found, others): (Vec<_>, Vec<_>) = all().into_iter().partition(|key| key.name == name);
    if !found.is_empty() {
        return Ok(found);
    }
    let mut similar = Vec::new();
    for key in &others {
        if key.name.contains(name) && !similar.contains(&key.name) {
            similar.push(key.name);
        }
    }
    if similar.is_empty() {
        similar.extend(nearest::nearest(name, others.iter().map(|key| key.name)));
    }
    Err(similar)
}

fn explain(scope: &'static str, key: &Definition) -> Explanation {
    let change = match key.update {
        _ if key.scope != Scope::Broker => "at runtime",
        _ if !is_effective_when_dynamic(key.name) => RESTART,
        _ if crate::advertised::is_read_only(key) => RESTART,
        UpdateMode::ReadOnly | UpdateMode::PerBroker => "at runtime, for one broker",
        UpdateMode::ClusterWide => "at runtime",
        UpdateMode::DynamicOnly => "only at runtime",
    };
    Explanation {
        scope,
        name: key.name,
        description: key.doc.clone(),
        values: values(key.kind, &key.accepted),
        default: default(key),
        change,
        has_effect: key.effective,
    }
}

fn values(kind: Type, accepted: &Accepted) -> String {
    let range = |low: &Bound, high: &Bound| match (low, high) {
        (Some(low), Some(high)) => format!(", {low} to {high}"),
        (Some(low), None) => format!(", at least {low}"),
        (None, Some(high)) => format!(", at most {high}"),
        (None, None) => String::new(),
    };
    let limits = match accepted {
        Accepted::Any => String::new(),
        Accepted::Range(low, high) => range(low, high),
        Accepted::RangeOr(low, high, other) => format!("{} or {other}", range(low, high)),
        Accepted::OneOf(all) | Accepted::SomeOf(all) | Accepted::OneOfAnyCase(all) => {
            format!(": {}", all.join(", "))
        }
        Accepted::NonEmpty => ", not empty".to_owned(),
        Accepted::ThrottledReplicas => ": PARTITION:BROKER, or *".to_owned(),
        Accepted::AutoOffsetReset => ": latest, earliest, by_duration:DURATION".to_owned(),
    };
    kind.name().to_lowercase() + &limits
}

fn default(key: &Definition) -> String {
    let text = match &key.default {
        None => "required".to_owned(),
        Some(Value::Null) => "none".to_owned(),
        Some(value) => value.to_config_text(),
    };
    let text = if text.is_empty() { "empty".to_owned() } else { text };
    let of_groups = table().get(Scope::Broker, &format!("group.{}", key.name)).map(|it| it.name);
    let of_broker = if key.scope == Scope::Group { of_groups.as_slice() } else { &key.synonyms };
    let text = match defaults::WITHOUT_FILE.iter().find(|(name, _)| *name == key.name) {
        Some((_, value)) => format!("{text}; without a file {value}"),
        None if of_broker.is_empty() => text,
        None => format!("{text}, unless the broker sets {}", of_broker.join(" or ")),
    };
    match defaults::DEV.iter().find(|(name, _)| *name == key.name) {
        Some((_, value)) => format!("{text}; with --dev {value}"),
        None => text,
    }
}
