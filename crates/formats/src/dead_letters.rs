//! Reads from the headers of a dead letter where it comes from. `[P]`

use serde::Serialize;

use crate::filter::numbers::header_number;

/// The headers of Spring's recoverer, of its retry topics and of Kafka Connect begin so, and end in
/// `topic` and `partition`.
const PREFIXES: [&str; 3] = ["kafka_dlt-original-", "kafka_original-", "__connect.errors."];
/// At most this many topics are named for a record.
pub const MAX_TOPICS: usize = 100;
const MAX_NAME_BYTES: usize = 249;

/// A topic that a dead letter was in before.
#[derive(Serialize)]
pub struct Origin {
    /// This is the topic's name.
    pub topic: String,
    /// This is the record's partition there, if a header names it.
    pub partition: Option<i32>,
}

/// Each failure can add a pair of headers. The first is of the topic that the record was meant for.
pub fn origins(headers: &[(&[u8], Option<&[u8]>)]) -> Vec<Origin> {
    let mut found = Vec::<Origin>::new();
    if headers.is_empty() {
        return found;
    }
    for prefix in PREFIXES {
        let named = |end: &'static str| {
            let headers = headers.iter().copied();
            headers.filter(move |it| it.0.strip_prefix(prefix.as_bytes()) == Some(end.as_bytes()))
        };
        let mut partitions = named("partition");
        for (_, topic) in named("topic") {
            let partition = partitions.next().and_then(|(name, value)| index(name, value?));
            if let Some(Ok(topic)) = topic.map(str::from_utf8)
                && (1..=MAX_NAME_BYTES).contains(&topic.len())
                && found.len() < MAX_TOPICS
                && found.iter().all(|it| it.topic != topic)
            {
                found.push(Origin { topic: topic.to_owned(), partition });
            }
        }
    }
    found
}

/// Spring writes four bytes, and Kafka Connect digits.
fn index(name: &[u8], value: &[u8]) -> Option<i32> {
    let index = match header_number(name, value) {
        Some((_, number)) => number.parse(),
        None => str::from_utf8(value).ok()?.parse(),
    };
    index.ok().filter(|index| *index >= 0)
}
