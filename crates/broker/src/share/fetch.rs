//! Acquires records from several share partitions, and waits for them.
//!
//! What has been acquired cannot be put back without counting as a delivery. So a fetch with a
//! minimum size first estimates what it would get, and any fetch responds once it has acquired.

use std::sync::Arc;
use std::time::Duration;

use ottla_groups::share::partition::{AcquiredRecords, Demand, LogBatch, SharePartition};
use ottla_partition::fetch_queue::{QueuedFetch, Ticket};
use ottla_partition::waiters::Isolation;
use ottla_partition::{BatchList, Limits, PartitionError};
use ottla_protocol::ErrorCode;
use ottla_storage::log::{FileSlice, LeasedSlice};
use ottla_system::sys::clock::{Clock, within};
use ottla_system::sys::page_cache::CacheMisses;
use ottla_tiering::read::{Download, RemoteError, or_downloaded};

use super::LedPartition;
use crate::error_code::partition_error;

/// Number of reads that find only aborted or removed records before other tasks have their turn.
const READS_PER_TURN: usize = 8;

/// The parameters of a fetch.
#[derive(Clone, Copy, Debug)]
pub struct FetchParams<'a> {
    /// The member, and how many records it wants from all partitions together.
    pub demand: Demand<'a>,
    /// Number of bytes to wait for.
    pub min_bytes: usize,
    /// Maximum number of bytes, which only the first batch can exceed.
    pub max_bytes: usize,
    /// Monotonic time at which the fetch ends in any case.
    pub deadline: Duration,
}

/// What a member gets from one partition.
#[derive(Debug, Default)]
pub struct Delivery {
    /// The offsets that it now holds.
    pub acquired: Vec<AcquiredRecords>,
    /// The batches that have them.
    pub records: Vec<LeasedSlice>,
}

impl Delivery {
    /// Size of the batches.
    pub fn bytes(&self) -> usize {
        self.records.iter().map(|slice| slice.len).sum()
    }
}

/// `None` for a partition that is loading or being verified, or has too many records in flight.
type Fetched = Option<Result<Delivery, ErrorCode>>;

/// Returns a result for each partition, or none if the member's session has ended. `may_wait` is
/// asked before the first wait.
pub async fn fetch(
    clock: &dyn Clock,
    partitions: &[Arc<LedPartition>],
    params: &FetchParams<'_>,
    may_wait: impl Fn() -> bool,
    has_session: impl Fn() -> bool,
) -> Vec<Fetched> {
    let mut misses = CacheMisses::default();
    let mut waiting: Option<Waiting<'_>> = None;
    let mut deadline = params.deadline;
    loop {
        let now = clock.monotonic();
        let is_last = now >= deadline;
        if let Some(waiting) = &mut waiting {
            waiting.was_woken |= waiting.fetch.reset();
        }
        if !has_session() {
            return Vec::new();
        }
        let mut attempt =
            Attempt { params, now, misses: &mut misses, is_unfinished: false, download: None };
        let fetched = attempt.run(partitions, is_last);
        let Attempt { is_unfinished, download, .. } = attempt;
        if fetched.iter().flatten().flatten().any(|delivery| !delivery.acquired.is_empty()) {
            return fetched;
        }
        if !misses.is_empty() {
            misses.load_elsewhere().await;
            continue;
        }
        let is_due = |fetched: &Result<_, _>| match fetched {
            Ok(_) => params.min_bytes == 0 && !is_unfinished && download.is_none(),
            // After other errors a member would return at once, and fail in the same way.
            Err(error) => *error == ErrorCode::NotLeaderOrFollower,
        };
        if is_last || fetched.iter().flatten().any(is_due) {
            return fetched;
        }
        misses = CacheMisses::default();
        match &waiting {
            _ if is_unfinished => tokio::task::yield_now().await,
            Some(waiting) => {
                within(deadline - now, or_downloaded(waiting.fetch.woken(), download)).await;
            }
            // The partitions are read once more, since they may have changed before.
            None if may_wait() => waiting = Some(Waiting::begin(partitions, params.min_bytes)),
            None => deadline = now,
        }
    }
}

/// A fetch in the queues of its partitions.
struct Waiting<'a> {
    fetch: Arc<QueuedFetch>,
    partitions: &'a [Arc<LedPartition>],
    tickets: Vec<Ticket>,
    was_woken: bool,
}

impl<'a> Waiting<'a> {
    fn begin(partitions: &'a [Arc<LedPartition>], min_bytes: usize) -> Self {
        let fetch = Arc::default();
        let tickets = partitions.iter().map(|it| it.queue.join(&fetch, min_bytes)).collect();
        Self { fetch, partitions, tickets, was_woken: false }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        for (partition, ticket) in self.partitions.iter().zip(&self.tickets) {
            partition.queue.leave(*ticket);
        }
        // It was woken in place of the others, and may not have taken all that there is.
        if self.was_woken || self.fetch.reset() {
            self.partitions.iter().for_each(|partition| partition.pass_turn());
        }
    }
}

/// One pass over the partitions.
struct Attempt<'a> {
    params: &'a FetchParams<'a>,
    now: Duration,
    misses: &'a mut CacheMisses,
    /// A partition may have records after those that were skipped.
    is_unfinished: bool,
    /// Remote records are on their way.
    download: Option<Download>,
}

impl Attempt<'_> {
    fn run(&mut self, partitions: &[Arc<LedPartition>], is_last: bool) -> Vec<Fetched> {
        let FetchParams { mut demand, min_bytes, max_bytes, .. } = *self.params;
        if min_bytes > 1 && !is_last && !self.has_min_bytes(partitions) {
            demand.max_records = 0;
        }
        let mut bytes = 0;
        let fetch = |partition: &Arc<LedPartition>| {
            // Otherwise partitions in memory would fill every response, and starve the cold one.
            if bytes == 0 && !self.misses.is_empty() {
                return None;
            }
            let limits =
                Limits { max_bytes: max_bytes.saturating_sub(bytes), at_least_one: bytes == 0 };
            let fetched = partition.read(self.now, |state, isolation| {
                self.acquire(partition, state, isolation, &demand, limits)
            });
            let fetched = fetched.map_or_else(|error| Some(Err(error)), Option::flatten);
            if let Some(Ok(delivery)) = &fetched {
                let counts =
                    delivery.acquired.iter().map(|it| it.last_offset - it.first_offset + 1);
                demand.max_records -= counts.sum::<i64>();
                bytes += delivery.bytes();
            }
            fetched
        };
        partitions.iter().map(fetch).collect()
    }

    /// As in Kafka, all records from the first available one on count.
    fn has_min_bytes(&mut self, partitions: &[Arc<LedPartition>]) -> bool {
        let mut bytes = 0_usize;
        partitions.iter().any(|partition| {
            let readable = partition.read(self.now, |state, isolation| {
                let from = state.next_offset();
                from.map_or(Ok(0), |from| {
                    partition.log.readable_bytes(from, isolation, self.misses)
                })
            });
            // The real read reports the error of a log, or moves on to its start.
            let readable = readable.ok().flatten().map_or(0, |read| read.unwrap_or(usize::MAX));
            bytes = bytes.saturating_add(readable);
            bytes >= self.params.min_bytes
        })
    }

    fn acquire(
        &mut self,
        partition: &LedPartition,
        state: &mut SharePartition,
        isolation: Isolation,
        demand: &Demand<'_>,
        limits: Limits,
    ) -> Fetched {
        for _ in 0..READS_PER_TURN {
            let Some(wanted) = state.wanted(demand) else {
                return state.next_offset().map(|_| Ok(Delivery::default()));
            };
            match partition.log.list_batches(wanted.into_inner(), isolation, limits, self.misses) {
                Ok(Some(list)) => {
                    let delivery = deliver(state, demand, &list, self.now);
                    if !delivery.acquired.is_empty() {
                        partition.log.fetched(1);
                        partition.log.sent(delivery.bytes());
                        return Some(Ok(delivery));
                    }
                }
                Ok(None) => return Some(Ok(Delivery::default())),
                Err(PartitionError::OffsetOutOfRange) => {
                    state.follow_log_start(partition.log.offsets().log_start);
                }
                Err(PartitionError::Remote(RemoteError::Pending(download))) => {
                    self.download.get_or_insert(download);
                    return Some(Ok(Delivery::default()));
                }
                Err(error) => return Some(Err(partition_error(&error))),
            }
        }
        self.is_unfinished = true;
        Some(Ok(Delivery::default()))
    }
}

/// Acquires from the batches. Those without an acquired record are not sent.
fn deliver(
    state: &mut SharePartition,
    demand: &Demand<'_>,
    list: &BatchList,
    now: Duration,
) -> Delivery {
    let batches = list.batches.iter().map(|batch| LogBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        is_aborted: list.is_aborted(batch),
        is_empty: batch.is_empty,
    });
    let acquired = state.acquire(demand, &batches.collect::<Vec<_>>(), now);
    let (mut records, mut ranges) = (Vec::<FileSlice>::new(), acquired.iter().peekable());
    for batch in &list.batches {
        while ranges.next_if(|range| range.last_offset < batch.first_offset).is_some() {}
        if ranges.peek().is_none_or(|range| range.first_offset > batch.last_offset) {
            continue;
        }
        match records.last_mut() {
            Some(slice) if slice.position + slice.len as u64 == batch.position => {
                slice.len += batch.len;
            }
            _ => {
                records.push(FileSlice {
                    position: batch.position,
                    len: batch.len,
                    ..list.slice.clone()
                });
            }
        }
    }
    Delivery { acquired, records: records.into_iter().map(FileSlice::into_lease).collect() }
}
