//! Where dead letters come from. Only this reads their headers: the page gets them cut. `[P]`

use ottla_formats::filter::numbers::header_number;
use ottla_records::record::Record;
use serde::Serialize;

/// The headers of Spring's recoverer, of its retry topics and of Kafka Connect begin so, and end in
/// `topic` and `partition`.
const PREFIXES: [&str; 3] = ["kafka_dlt-original-", "kafka_original-", "__connect.errors."];
/// Topics that are named for a record, and for a step of a count.
const MAX_TOPICS: usize = 100;
const MAX_NAME_BYTES: usize = 249;

#[derive(Serialize)]
pub struct Origin {
    pub topic: String,
    pub partition: Option<i32>,
}

/// Each failure can add a pair of headers. The first is of the topic that the record was meant for.
pub fn origins(record: &Record<'_>) -> Vec<Origin> {
    let mut found = Vec::<Origin>::new();
    for prefix in PREFIXES {
        let named = |end: &'static str| {
            let headers = record.headers.iter();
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

/// The origins of many records. Those beyond the limit count as unknown.
#[derive(Default, Serialize)]
pub struct OriginCounts(Vec<OriginCount>);

#[derive(Serialize)]
struct OriginCount {
    topic: String,
    /// The lowest one, which tells whether any record can return to its partition.
    partition: Option<i32>,
    /// Records that have this topic as their first origin.
    count: usize,
}

impl OriginCounts {
    pub fn add(&mut self, record: &Record<'_>) {
        for (position, Origin { topic, partition }) in origins(record).into_iter().enumerate() {
            let count = usize::from(position == 0);
            if let Some(known) = self.0.iter_mut().find(|it| it.topic == topic) {
                known.count += count;
                known.partition = known.partition.into_iter().chain(partition).min();
            } else if self.0.len() < MAX_TOPICS {
                self.0.push(OriginCount { topic, partition, count });
            }
        }
    }
}
