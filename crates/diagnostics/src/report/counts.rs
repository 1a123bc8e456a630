//! Counts the records of partitions.
//!
//! Offsets do not tell: markers of transactions, aborted records and compacted ones have them, too. So a
//! leader reads the batches, a limited amount for each query, and a [`Counter`] adds up its responses.

use std::sync::Arc;

use ottla_broker::BrokerParts;
use ottla_metadata::cluster::ClusterImage;
use ottla_partition::waiters::Isolation;
use ottla_partition::{Limits, Partition, Position, Reader};
use ottla_records::batch::batches;
use ottla_storage::log::{AbortSearch, AbortedSet};
use ottla_system::sys::page_cache::run_blocking;
use ottla_types::{BrokerId, LeaderEpoch, Offset, SortedMap, TopicId};

use super::Inspector;
use super::state::{Count, PartitionName, Query};

/// A leader stops reading for a query after so many bytes.
const QUERY_BYTES: usize = 8 << 20;
/// The same for one partition.
const PARTITION_BYTES: usize = 1 << 20;
/// Each read counts as at least so many bytes, which limits their number.
const MIN_READ_BYTES: usize = 4 << 10;

/// By partition and first offset. Those whose leader has not responded are missing.
pub type Counts = SortedMap<(PartitionName, i64), Count>;

/// Remembers how far it has counted, so that a wait reads each batch once.
#[derive(Default)]
pub struct Counter(SortedMap<(PartitionName, i64), (TopicId, Count)>);

impl Counter {
    /// Counts on in each partition from its offset, and forgets all others.
    pub async fn count(
        &mut self,
        inspector: &Inspector<'_>,
        image: &ClusterImage,
        ranges: Vec<(PartitionName, i64)>,
        absent: &[BrokerId],
    ) -> Counts {
        let mut before = std::mem::take(&mut self.0);
        let mut queries = SortedMap::<BrokerId, Vec<_>>::new();
        let mut asked = Vec::new();
        for range in ranges {
            let PartitionName(topic, index) = &range.0;
            let Some(topic) = image.topic(topic) else { continue };
            let leader = topic.partition(*index).and_then(|it| it.leader);
            let Some(leader) = leader.filter(|it| !absent.contains(it)) else { continue };
            let earlier = before.remove(&range).filter(|it| it.0 == topic.id).map(|it| it.1);
            let rest = (range.0.clone(), earlier.as_ref().map_or(range.1, |it| it.next));
            queries.entry(leader).or_default().push(rest.clone());
            asked.push((range, rest, topic.id, earlier));
        }
        let queries = queries.into_iter().map(|(id, ranges)| (id, Query::Counts(ranges))).collect();
        let responses = inspector.ask(image, queries).await.0.counts.into_iter();
        let responses: Counts = responses.map(|it| ((it.partition.clone(), it.from), it)).collect();

        let mut counts = Counts::new();
        for (range, rest, topic_id, earlier) in asked {
            let Some(mut count) = responses.get(&rest).cloned() else { continue };
            match earlier {
                // Counted records may have been deleted, so the count begins again.
                Some(it) if it.log_start != count.log_start || it.log_end > count.log_end => {
                    let next = range.1.max(count.log_start);
                    count = Count { next, records: 0, first_record: None, aborted: 0, ..count };
                }
                Some(it) => {
                    count.records += it.records;
                    count.first_record = it.first_record.or(count.first_record);
                    count.aborted += it.aborted;
                }
                None => {}
            }
            self.0.insert(range.clone(), (topic_id, count.clone()));
            counts.insert(range, count);
        }
        counts
    }
}

/// The leader's side: counts in those of the partitions that it leads.
pub async fn count_here(parts: &BrokerParts, ranges: Vec<(PartitionName, i64)>) -> Vec<Count> {
    let partitions = Arc::clone(&parts.partitions);
    let count_all = move || {
        let mut left = QUERY_BYTES;
        let mut counts = Vec::new();
        for (name, from) in ranges {
            let Ok(partition) = partitions.get(&name.0, name.1) else { continue };
            let Some(offsets) = partition.leader_offsets() else { continue };
            let mut count = Count {
                partition: name,
                from,
                next: from.max(offsets.log_start.0),
                log_start: offsets.log_start.0,
                last_stable: offsets.last_stable.0,
                log_end: offsets.log_end.0,
                has_open_transaction: offsets.last_stable < offsets.high_watermark,
                ..Count::default()
            };
            let floor = left.saturating_sub(PARTITION_BYTES);
            while left > floor && !count.is_complete() {
                let Some(bytes) = read_on(&partition, &mut count, left - floor) else { break };
                left = left.saturating_sub(bytes.max(MIN_READ_BYTES));
            }
            counts.push(count);
        }
        Ok(counts)
    };
    run_blocking(count_all).await.unwrap_or_default()
}

/// Counts the next batches, and returns their size; `None` if they cannot be read now.
fn read_on(partition: &Partition, count: &mut Count, max_bytes: usize) -> Option<usize> {
    let reader = Reader { isolation: Isolation::LastStable, leader_only: true, follower: None };
    let position = Position {
        fetch_offset: Offset(count.next),
        current_leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start: Offset::NONE,
    };
    let limits = Limits { max_bytes, at_least_one: true };
    let read = partition.read_with(&reader, &position, limits, AbortSearch::Short).ok()?;
    let slice = read.slice?;
    let bytes = slice.read().ok()?;
    let aborted = AbortedSet::new(read.aborted);
    for batch in batches(&bytes) {
        let header = *batch.ok()?.header();
        let last = header.last_offset();
        // The first batch can begin earlier, and one of an old format does not tell its count.
        let offsets = (last.0 + 1 - count.next).max(0);
        let records =
            if header.record_count < 0 { offsets } else { offsets.min(header.record_count.into()) };
        let is_aborted = header.attributes.is_transactional()
            && !header.attributes.is_control()
            && aborted.contains(header.producer_id, last);
        if is_aborted {
            count.aborted += records;
        } else if !header.attributes.is_control() && records > 0 {
            count.first_record.get_or_insert(last.0 + 1 - records);
            count.records += records;
        }
        count.next += offsets;
    }
    // Compaction can have removed all up to the end.
    count.next = count.next.max(slice.end_offset.0).max(slice.skips_to.map_or(0, |it| it.0));
    Some(bytes.len())
}
