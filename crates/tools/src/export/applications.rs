//! Decides whether an export takes the state of a Kafka Streams application. `[P]`
//!
//! The state is the result of the input up to the group's offsets. A copy with only one of the two, or
//! with a part of the state, counts input twice or not at all. Without both, the application computes
//! its state again from the input that the copy has.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_types::SortedMap;

/// How Kafka Streams ends the names of its own topics.
const ENDINGS: [&str; 4] = [
    "-changelog",
    "-repartition",
    "-subscription-registration-topic",
    "-subscription-response-topic",
];
/// The same for joins without a name, whose topics go on with a number.
const UNNAMED_JOIN: &str = "-KTABLE-FK-JOIN-SUBSCRIPTION-";

/// The topics with the state of each application, by its group.
pub type Applications = SortedMap<String, Vec<String>>;

pub fn is_named_like_state(topic: &str) -> bool {
    ENDINGS.iter().any(|ending| topic.ends_with(ending))
        || topic.contains(UNNAMED_JOIN) && topic.ends_with("-topic")
}

/// An application's id is its group, and begins the names of its topics and its transactional ids.
pub fn begins_with_id(name: &str, group: &str) -> bool {
    name.strip_prefix(group).is_some_and(|rest| rest.starts_with('-'))
}

/// True for what Kafka Streams stores with each offset: a version and the stream time. Unlike the
/// protocol of a classic group, it stays when the application stops.
pub fn is_stream_time(metadata: &str) -> bool {
    STANDARD.decode(metadata).is_ok_and(|bytes| bytes.len() >= 9 && matches!(bytes[0], 1 | 2))
}

/// `groups` are known to be those of Kafka Streams.
pub fn find<'t>(topics: impl Iterator<Item = &'t String>, groups: &[&str]) -> Applications {
    let mut applications = Applications::new();
    for topic in topics.filter(|topic| is_named_like_state(topic)) {
        // With `shop` and `shop-v2`, the topics of the second also begin with the first.
        let owners = groups.iter().filter(|group| begins_with_id(topic, group));
        if let Some(owner) = owners.max_by_key(|group| group.len()) {
            applications.entry((*owner).to_owned()).or_default().push(topic.clone());
        }
    }
    applications
}

/// What an export lacks of an application.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MissingData {
    pub group: bool,
    pub topics: bool,
    /// `--exclude` matches some of its topics.
    pub excluded: bool,
    /// The options may not select all records.
    pub records: bool,
    /// Selected records could not be read, or were deleted before they were.
    pub lost: bool,
}

impl MissingData {
    pub fn advice(self, group: &str) -> String {
        let options = [
            (self.group, format!("--group {group}")),
            (self.topics, format!("--include '{group}-.*'")),
            (self.records, format!("--all-records-of '{group}-.*'")),
        ];
        let needed = Vec::from_iter(options.into_iter().filter_map(|(is, it)| is.then_some(it)));
        let mut steps =
            Vec::from_iter(self.excluded.then(|| "let --exclude spare its topics".to_owned()));
        steps.extend((!needed.is_empty()).then(|| format!("add {}", needed.join(" "))));
        if steps.is_empty() {
            debug_assert!(self.lost);
            return "A part could not be read, or was deleted meanwhile; export again".to_owned();
        }
        format!("To take both whole, {}", steps.join(", and "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_belongs_to_the_longest_id_that_begins_it() {
        let topics = [
            "shop-sums-changelog",
            "shop-v2-sums-repartition",
            "shop-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic",
            "shop-orders",
            "shopping-changelog",
        ]
        .map(String::from);
        let found = Vec::from_iter(find(topics.iter(), &["shop", "shop-v2", "stateless"]));
        let expected = [
            ("shop".to_owned(), vec![topics[0].clone(), topics[2].clone()]),
            ("shop-v2".to_owned(), vec![topics[1].clone()]),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn other_clients_metadata_is_no_stream_time() {
        assert!(is_stream_time(
            &STANDARD.encode([[2].as_slice(), &(-1_i64).to_be_bytes()].concat())
        ));
        for other in ["", "AQ==", "kgo-3f1c2a9e-77aa", "consumer0001", r#"{"host": "a"}"#] {
            assert!(!is_stream_time(other), "{other}");
        }
    }
}
