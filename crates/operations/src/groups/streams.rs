//! The internal topics of Kafka Streams applications.

use ottla_client::streams_groups::StreamsGroup;
use ottla_client::{Client, ClientError};

use super::Error;
use crate::plan::Mode;
use crate::topics::requests;

/// Returns the internal topics of a group. Members can call any topic internal, so those without the
/// names that Kafka Streams gives them are left out, each with an entry in `refusals`.
pub(super) fn internal_topics(
    group: &str,
    described: &StreamsGroup,
    refusals: &mut Vec<Error>,
) -> Vec<String> {
    let all = described.internal_topics().into_iter().map(str::to_owned);
    let (own, others): (Vec<_>, Vec<_>) = all.partition(|topic| is_named_as_internal(topic, group));
    let refusal = |topic| Error::NotNamedAsInternal { group: group.to_owned(), topic };
    refusals.extend(others.into_iter().map(refusal));
    own
}

pub(super) fn steps(topics: &[String]) -> impl Iterator<Item = String> {
    topics.iter().map(|topic| format!("Delete the internal topic {topic}."))
}

/// Deletes topics, and returns those that are left.
pub(super) fn delete_topics(client: &mut Client, topics: &[String]) -> Vec<(String, ClientError)> {
    let results =
        requests::delete(client, &Vec::from_iter(topics.iter().map(String::as_str)), Mode::Run);
    let each = topics.iter().zip(results);
    each.filter_map(|(name, it)| Some((name.clone(), it.err()?.after_change()))).collect()
}

/// Returns true if Kafka Streams would give this name to an internal topic of the group.
pub fn is_named_as_internal(topic: &str, group: &str) -> bool {
    const ENDINGS: [&str; 4] = [
        "-changelog",
        "-repartition",
        "-subscription-registration-topic",
        "-subscription-response-topic",
    ];
    /// These are followed by a number and `-topic`.
    const JOINS: [&str; 2] =
        ["-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION", "-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE"];
    let numbered = topic.strip_suffix("-topic").and_then(|rest| rest.rsplit_once('-'));
    let is_of_join = numbered.is_some_and(|(name, number)| {
        !number.is_empty()
            && number.bytes().all(|byte| byte.is_ascii_digit())
            && JOINS.iter().any(|join| name.ends_with(join))
    });
    topic.strip_prefix(group).is_some_and(|rest| rest.starts_with('-'))
        && (is_of_join || ENDINGS.iter().any(|ending| topic.ends_with(ending)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_topics_that_are_named_after_the_group_are_internal() {
        for (topic, is_internal) in [
            ("app-counts-changelog", true),
            ("app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic", true),
            ("app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-x-topic", false),
            ("apple-counts-changelog", false),
            ("app-orders", false),
        ] {
            assert_eq!(is_named_as_internal(topic, "app"), is_internal, "{topic}");
        }
    }
}
