//! Counts where dead letters come from. The page cannot, because it gets their headers cut. `[P]`

use ottla_formats::dead_letters::{self, MAX_TOPICS, Origin};
use ottla_records::record::Record;
use serde::Serialize;

/// Returns the topics that a stored record was in before.
pub fn origins(record: &Record<'_>) -> Vec<Origin> {
    dead_letters::origins(&Vec::from_iter(record.headers.iter()))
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
