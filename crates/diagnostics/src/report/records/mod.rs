//! The wait for a number of records in a topic.

mod mark;

use std::fmt;

use ottla_groups::Quoted;
use ottla_metadata::cluster::ClusterImage;
use ottla_types::SortedSet;

pub use self::mark::Mark;
use super::condition::{no_leader, pending};
use super::counts::{Counter, Counts};
use super::state::PartitionName;
use super::text::plural;
use super::wait::Unmet;
use super::{Inspector, partitions};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Records {
    pub topic: String,
    pub count: u64,
    /// Without it, all records count.
    pub after: Option<Mark>,
}

impl fmt::Display for Records {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = if self.after.is_some() { "new record" } else { "record" };
        write!(f, "topic {} has {}", Quoted(&self.topic), plural(&self.count, noun))
    }
}

impl Records {
    pub(super) async fn check(
        &self,
        inspector: &Inspector<'_>,
        image: &ClusterImage,
        counter: &mut Counter,
    ) -> Result<(), Unmet> {
        let partitions = partitions(image, &self.topic);
        let start =
            |index| self.after.as_ref().map_or(0, |it| it.first_new(inspector.parts, image, index));
        let ranges = partitions.iter().cloned().zip((0..).map(start)).collect();
        let counts = counter.count(inspector, image, ranges, &[]).await;
        let is_counting = counts.values().any(|it| !it.is_complete() && it.next > it.from);
        let unmet = if is_counting { Unmet::Counting } else { Unmet::NotYet };
        has_records(self.count, &partitions, &counts).map_err(unmet)
    }
}

/// These partitions have at least so many records together.
pub fn has_records(
    wanted: u64,
    partitions: &[PartitionName],
    counts: &Counts,
) -> Result<(), String> {
    let records = counts.values().map(|it| it.records.unsigned_abs()).sum::<u64>();
    let counted: SortedSet<_> = counts.keys().map(|it| &it.0).collect();
    match partitions.iter().find(|it| !counted.contains(it)) {
        _ if records >= wanted => Ok(()),
        Some(partition) => Err(no_leader(partition)),
        None if counts.values().all(|it| it.is_complete()) => {
            Err(format!("it has {records}{}", pending(counts)))
        }
        None => Err(format!("{records} are counted so far")),
    }
}
