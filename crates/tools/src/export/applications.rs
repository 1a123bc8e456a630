//! Recognises Kafka Streams applications and their state topics. `[P]`
//!
//! An application's state is the result of its input up to the group's committed offsets. If a copy has
//! only the state, only the offsets, or a part of the state, the application counts input twice or not at
//! all. If the copy has neither, the application computes its state again from the exported input.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_types::SortedMap;

/// The suffixes that Kafka Streams gives to the names of its internal topics.
const ENDINGS: [&str; 4] = [
    "-changelog",
    "-repartition",
    "-subscription-registration-topic",
    "-subscription-response-topic",
];
/// The internal topics of a foreign-key join without a name contain this text, followed by a number.
const UNNAMED_JOIN: &str = "-KTABLE-FK-JOIN-SUBSCRIPTION-";

/// The state topics of each application, by the name of its group.
pub type Applications = SortedMap<String, Vec<String>>;

/// Returns true if the topic's name looks like that of an internal topic of Kafka Streams.
pub fn is_named_like_state(topic: &str) -> bool {
    ENDINGS.iter().any(|ending| topic.ends_with(ending))
        || topic.contains(UNNAMED_JOIN) && topic.ends_with("-topic")
}

/// Returns true if a topic or a transactional id may belong to the application with this group. The
/// `application.id` is both the name of the group and the prefix of those names.
pub fn begins_with_id(name: &str, group: &str) -> bool {
    name.strip_prefix(group).is_some_and(|rest| rest.starts_with('-'))
}

/// Returns true if this offset metadata was written by Kafka Streams, which stores a version and the
/// stream time. The metadata identifies a stopped application too, unlike the protocol of a classic group.
pub fn is_stream_time(metadata: &str) -> bool {
    STANDARD.decode(metadata).is_ok_and(|bytes| bytes.len() >= 9 && matches!(bytes[0], 1 | 2))
}

/// Assigns each state topic to its application. `groups` must be groups of Kafka Streams.
pub fn find<'t>(topics: impl Iterator<Item = &'t String>, groups: &[&str]) -> Applications {
    let mut applications = Applications::new();
    for topic in topics.filter(|topic| is_named_like_state(topic)) {
        // The topics of `shop-v2` also begin with `shop-`, so the longest matching id wins.
        let owners = groups.iter().filter(|group| begins_with_id(topic, group));
        if let Some(owner) = owners.max_by_key(|group| group.len()) {
            applications.entry((*owner).to_owned()).or_default().push(topic.clone());
        }
    }
    applications
}

/// The parts of an application that an export is missing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MissingData {
    /// The options do not select the application's group.
    pub group: bool,
    /// The options do not select all of its state topics.
    pub topics: bool,
    /// `--exclude` matches some of its state topics.
    pub excluded: bool,
    /// The options may not select all records of its state topics.
    pub records: bool,
    /// Some selected records could not be read, or were deleted before the export read them.
    pub lost: bool,
}

impl MissingData {
    /// Returns a sentence that tells the user how to export the whole application.
    pub fn advice(self, group: &str) -> String {
        let mut options = Vec::new();
        if self.group {
            options.push(format!("--group {group}"));
        }
        if self.topics {
            options.push(format!("--include '{group}-.*'"));
        }
        if self.records {
            options.push(format!("--all-records-of '{group}-.*'"));
        }
        let mut steps = Vec::new();
        if self.excluded {
            steps.push("let --exclude spare its topics".to_owned());
        }
        if !options.is_empty() {
            steps.push(format!("add {}", options.join(" ")));
        }
        if steps.is_empty() {
            debug_assert!(self.lost);
            return "A part could not be read, or was compacted or deleted meanwhile; export again, \
                    or stop the application during the export"
                .to_owned();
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
