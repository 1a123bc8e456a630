//! Reads and changes the configs of topics, brokers, groups, loggers and metric subscriptions.
//!
//! [`ConfigPlan`] holds Ottla's own rules. Kafka's tools keep Kafka's rules, so they call [`alter`].

mod plan;
mod requests;

use std::fmt;

use ottla_client::{Client, ClientError};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_types::SortedSet;

pub use self::plan::ConfigPlan;
pub(crate) use self::plan::typed_values;
pub use self::requests::{Alteration, alter, alter_each, describe, describe_each, documented};

/// A config as a broker describes it.
pub type Entry = DescribeConfigsResourceResult;

/// The resource that configs belong to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resource {
    /// The topic with this name.
    Topic(String),
    /// The broker with this id. An empty id stands for the defaults of all brokers.
    Broker(String),
    /// The loggers of the broker with this id.
    BrokerLogger(String),
    /// The subscription to client metrics with this name.
    ClientMetrics(String),
    /// The group with this id.
    Group(String),
}

impl Resource {
    /// Returns the type in requests, the name, and the source of the resource's own configs in responses.
    fn parts(&self) -> (i8, &str, i8) {
        match self {
            Self::Topic(name) => (2, name, 1),
            Self::Broker(name) => (4, name, if name.is_empty() { 3 } else { 2 }),
            Self::BrokerLogger(name) => (8, name, 6),
            Self::ClientMetrics(name) => (16, name, 7),
            Self::Group(name) => (32, name, 8),
        }
    }

    /// Returns the name or id.
    pub fn name(&self) -> &str {
        self.parts().1
    }

    /// Returns true if the entry is set for this very resource, so that it can be removed there.
    pub fn owns(&self, entry: &Entry) -> bool {
        entry.config_source == self.parts().2
    }

    /// Returns the broker that must get the request.
    fn broker(&self) -> Option<i32> {
        match self {
            Self::Broker(name) | Self::BrokerLogger(name) => name.parse().ok(),
            _ => None,
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self {
            Self::Broker(name) if name.is_empty() => return f.write_str("all brokers"),
            Self::Topic(_) => "topic",
            Self::Broker(_) => "broker",
            Self::BrokerLogger(_) => "the loggers of broker",
            Self::ClientMetrics(_) => "the metrics subscription",
            Self::Group(_) => "group",
        };
        write!(f, "{kind} {}", self.name())
    }
}

/// Returns true if a broker has this setting with the value `false`, and the user may read it.
pub fn is_turned_off(client: &mut Client, name: &str) -> bool {
    let broker = client
        .find_nodes()
        .ok()
        .and_then(|_| client.brokers().keys().next().map(ToString::to_string));
    let entries =
        broker.and_then(|id| describe(client, &[Resource::Broker(id)], false).ok()?.pop());
    entries.iter().flatten().any(|it| *it.name == *name && it.value.as_deref() == Some("false"))
}

/// Returns true if this error means that the user may not see a topic's configs, or that the broker shows them
/// to nobody.
pub fn are_hidden(error: &ClientError) -> bool {
    use ErrorCode::{ClusterAuthorizationFailed, TopicAuthorizationFailed};
    matches!(error, ClientError::Unserved(_))
        || matches!(error.code(), Some(TopicAuthorizationFailed | ClusterAuthorizationFailed))
}

/// Brokers describe a value as they have parsed it: `0.50` as `0.5`, and `b, a, a` as `a,b`.
pub fn is_same_value(described: &str, given: &str) -> bool {
    let items = |value: &str| {
        let item = |text: &str| match (text.parse::<i64>(), text.parse::<f64>()) {
            // Large integers differ by less than a float shows.
            (Ok(integer), _) => integer.to_string(),
            (_, Ok(number)) => number.to_string(),
            _ => text.to_lowercase(),
        };
        SortedSet::from_iter(value.split(',').map(str::trim).map(item))
    };
    items(described) == items(given)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_recognized_as_brokers_describe_it() {
        for (given, described) in [("0.50", "0.5"), ("1", "1.0"), ("TRUE", "true"), ("b, a", "a,b")]
        {
            assert!(is_same_value(described, given), "{given}");
        }
        assert!(!is_same_value("9223372036854775807", "9223372036854775806"));
        assert!(!is_same_value("compact", "compact,delete"));
    }
}
