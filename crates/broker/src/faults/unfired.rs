//! Says that a rule has never fired, and why. The test libraries fail a test with this text.

use std::time::Duration;

use ottla_system::sys::clock::within;
use serde_json::Value;

use super::actions::{find_topic, members};
use super::{FaultError, Rule, RuleStatus, json};
use crate::BrokerParts;

/// How long a coordinator may take to say whether a group exists. A test may have stalled it.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns true if the rule has not fired, and is not optional.
pub fn is_unfired(status: &RuleStatus) -> bool {
    status.hits == 0 && !status.rule.is_optional
}

/// Returns the text for a rule with these JSON fields. Each of the `causes` is a sentence.
pub fn text(fields: &Value, causes: &[FaultError]) -> String {
    let causes = String::from_iter(causes.iter().map(|cause| format!(" {cause}")));
    format!("The fault rule {fields} never fired.{causes} If it need not fire, make it optional.")
}

/// Returns the text for a rule, and names its topic or group if this node knows that it does not exist.
pub async fn explain(parts: &BrokerParts, rule: &Rule) -> String {
    let mut causes = Vec::new();
    if let Some(topic) = &rule.topic {
        causes.extend(find_topic(&parts.image.borrow(), topic).err());
    }
    if let Some(group) = &rule.group
        && let Some(Err(missing @ FaultError::NotFound(_))) =
            within(LOOKUP_TIMEOUT, members(parts, group)).await
    {
        causes.push(missing);
    }
    text(&json::rule(rule), &causes)
}

/// Returns the rule as JSON, with the field `unfired` if [`is_unfired`] holds.
pub async fn status(parts: &BrokerParts, status: &RuleStatus) -> Value {
    let mut value = json::status(status);
    if is_unfired(status) {
        value["unfired"] = explain(parts, &status.rule).await.into();
    }
    value
}
