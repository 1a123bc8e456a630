//! Which records a fetch gets. `[P]`
//!
//! Released records come before new ones. The caller asks what to read with
//! [`SharePartition::wanted`], and passes the headers of those batches to
//! [`SharePartition::acquire`]. Members take an acquired offset without a record for a gap, so
//! nothing is acquired beyond the batches that were read.
//!
//! A batch without records, such as the marker of a transaction, is archived at once. librdkafka never
//! acknowledges a response without records, so a lock would hold up the partition. The member is still
//! told of its offsets, because the Java client's callbacks report them and Kafka's tests wait for that.

use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use ottla_types::Offset;

use super::SharePartition;
use super::window::{Lock, Phase, RecordState, Saving, Span, count};

/// Maximum number of further records that are acquired to finish a batch. Each can end in a state of
/// its own, and the share coordinator stores only so many.
const MAX_EXCESS: i64 = 10_000;

/// How strict the maximum number of records is (KIP-1206).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcquireMode {
    /// It is exceeded up to the end of a batch.
    BatchOptimized,
    /// It is never exceeded.
    RecordLimit,
}

impl AcquireMode {
    /// Reads the number in a request; `None` if it is invalid.
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            0 => Some(Self::BatchOptimized),
            1 => Some(Self::RecordLimit),
            _ => None,
        }
    }
}

/// What a member asks for.
#[derive(Clone, Copy, Debug)]
pub struct Demand<'a> {
    /// Who gets the locks.
    pub member: &'a Arc<str>,
    /// How strict `max_records` is.
    pub mode: AcquireMode,
    /// Maximum number of offsets.
    pub max_records: i64,
    /// New records are divided into ranges of at least this size, between batches of the log.
    pub batch_size: i64,
}

/// The offsets of a batch in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogBatch {
    /// Its first offset.
    pub first_offset: Offset,
    /// Its last offset.
    pub last_offset: Offset,
    /// Its transaction was aborted, and the group reads only committed records.
    pub is_aborted: bool,
    /// It is a control batch, or compaction has left only its header.
    pub is_empty: bool,
}

/// Consecutive offsets that a member has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcquiredRecords {
    /// The first offset.
    pub first_offset: Offset,
    /// The last offset, inclusive.
    pub last_offset: Offset,
    /// Number of their deliveries, including this one.
    pub delivery_count: i16,
}

/// One call of [`SharePartition::acquire`].
struct Acquisition<'a> {
    demand: Demand<'a>,
    batches: &'a [LogBatch],
    lock: Lock,
    /// Number of records that may still be acquired; negative after a large batch.
    left: i64,
    acquired: Vec<AcquiredRecords>,
}

impl Acquisition<'_> {
    fn add(&mut self, first_offset: Offset, last_offset: Offset, delivery_count: i16) {
        self.left -= count(first_offset, last_offset);
        self.acquired.push(AcquiredRecords { first_offset, last_offset, delivery_count });
    }
}

impl SharePartition {
    /// The offsets to read for a demand; `None` if nothing can be acquired.
    pub fn wanted(&mut self, demand: &Demand<'_>) -> Option<RangeInclusive<Offset>> {
        let from = self.next_offset().filter(|_| demand.max_records > 0)?;
        let mut left = demand.max_records;
        for (first, span) in self.window.available(from) {
            let records = count(first, span.last);
            if records >= left {
                let is_whole =
                    span.delivery_count > 0 && demand.mode == AcquireMode::BatchOptimized;
                return Some(from..=if is_whole { span.batch.1 } else { first + (left - 1) });
            }
            left -= records;
        }
        Some(from..=self.window.end() + (left.min(self.room().max(0)) - 1))
    }

    /// Locks records for a member. `batches` follow each other in the log, from the one with the
    /// start of [`Self::wanted`] or, after compaction, the next one. The result is in order. It can
    /// be empty although [`Self::next_offset`] has advanced, past aborted or removed records.
    pub fn acquire(
        &mut self,
        demand: &Demand<'_>,
        batches: &[LogBatch],
        now: Duration,
    ) -> Vec<AcquiredRecords> {
        let (Some(from), Some(last_batch)) = (self.next_offset(), batches.last()) else {
            return Vec::new();
        };
        let (room, last_read) = (self.room(), last_batch.last_offset);
        self.skip_gaps(from, batches);
        let expires = now + self.rules.lock_duration;
        let lock = Lock { member: Arc::clone(demand.member), expires };
        let (left, acquired) = (demand.max_records, Vec::new());
        let mut taking = Acquisition { demand: *demand, batches, lock, left, acquired };
        if self.acquire_in_flight(&mut taking, from, last_read).is_continue()
            && room > 0
            && self.window.end() <= last_read
        {
            taking.left = taking.left.min(room);
            self.acquire_new(&mut taking, self.window.end(), last_read);
        }
        let acquired = self.archive_undeliverable(taking.acquired, batches);
        self.window.advance();
        if !acquired.is_empty() {
            self.expect_expiry(expires);
            let records = acquired.iter().map(|it| count(it.first_offset, it.last_offset));
            self.counts.acquired += records.sum::<i64>().unsigned_abs();
        }
        acquired
    }

    /// Archives the offsets before and between batches, as far as they are available or next.
    fn skip_gaps(&mut self, from: Offset, batches: &[LogBatch]) {
        let (archived, mut first) = (Phase::Settled(RecordState::Archived), from);
        for batch in batches {
            let (last, end) = (batch.first_offset + -1, self.window.end());
            if first <= last && first <= end {
                for (_, span) in self.window.range_mut(first, last) {
                    if span.is_available() {
                        span.phase = archived.clone();
                    }
                }
                if last >= end {
                    self.window.put(end, Span::new(end, last, archived.clone(), 0));
                }
            }
            first = batch.last_offset + 1;
        }
    }

    /// Acquires available records before the end offset. Breaks if no others may follow.
    fn acquire_in_flight(
        &mut self,
        taking: &mut Acquisition<'_>,
        mut from: Offset,
        last_read: Offset,
    ) -> ControlFlow<()> {
        while taking.left > 0 {
            let next = self.window.available(from).next().filter(|(first, _)| *first <= last_read);
            let Some((first, span)) = next else { return ControlFlow::Continue(()) };
            if span.delivery_count == 0 {
                // A previous leader has stored later records, but nothing about these.
                let last = span.last.min(last_read);
                self.acquire_new(taking, first, last);
            } else {
                let batch = span.batch;
                self.redeliver(taking, first..=batch.1.min(last_read), count(batch.0, batch.1))?;
            }
            from = first + 1;
        }
        ControlFlow::Break(())
    }

    /// Acquires records for their first delivery, from `first` to at most `bound`.
    fn acquire_new(&mut self, taking: &mut Acquisition<'_>, mut first: Offset, bound: Offset) {
        let mut last = bound.min(first + (taking.left - 1));
        let mut starts = Vec::new();
        if taking.demand.mode == AcquireMode::BatchOptimized {
            let begun = taking.batches.iter().take_while(|batch| batch.first_offset <= last);
            starts.extend(begun.clone().map(|batch| batch.first_offset));
            let bound = bound.min(last + MAX_EXCESS);
            last = begun.last().map_or(last, |batch| batch.last_offset.clamp(last, bound));
        }
        let batch_size = taking.demand.batch_size.max(1);
        for next in starts.into_iter().chain([last + 1]) {
            if next - first >= batch_size || next > last {
                let phase = Phase::Acquired(taking.lock.clone());
                self.window.put(first, Span::new(first, next + -1, phase, 1));
                taking.add(first, next + -1, 1);
                first = next;
            }
        }
    }

    /// Acquires the available records of a batch of `batch_len` that was delivered before.
    ///
    /// One record that makes its consumer fail must not take the others with it. So from half of the
    /// delivery limit on, each delivery has half as many records and nothing else, and the last
    /// delivery has only one.
    fn redeliver(
        &mut self,
        taking: &mut Acquisition<'_>,
        offsets: RangeInclusive<Offset>,
        batch_len: i64,
    ) -> ControlFlow<()> {
        let (from, bound) = offsets.into_inner();
        let spans = self.window.overlapping(from, bound).filter(|(_, span)| span.is_available());
        let spans: Vec<_> =
            spans.map(|(first, span)| (first, span.last.min(bound), span.delivery_count)).collect();
        let limit = self.rules.delivery_limit;
        let threshold = (limit - limit / 2).max(2);
        let is_throttled = spans.iter().any(|(_, _, deliveries)| *deliveries >= threshold);
        if is_throttled && !taking.acquired.is_empty() {
            return ControlFlow::Break(());
        }
        let mut max = match taking.demand.mode {
            AcquireMode::BatchOptimized => i64::MAX,
            AcquireMode::RecordLimit => taking.left,
        };
        let mut taken = 0;
        for (first, last, deliveries) in spans {
            if limit > 2 && deliveries >= limit - 1 {
                max = 1;
            } else if deliveries >= threshold {
                max = max.min((batch_len >> (deliveries - threshold + 1).min(62)).max(1));
            }
            if taken >= max {
                break;
            }
            let (last, deliveries) =
                (last.min(first + (max - taken - 1)), deliveries.saturating_add(1));
            for (_, span) in self.window.range_mut(first, last) {
                span.phase = Phase::Acquired(taking.lock.clone());
                span.delivery_count = deliveries;
            }
            let joins = |before: &mut AcquiredRecords| {
                taken > 0 && before.last_offset + 1 == first && before.delivery_count == deliveries
            };
            let joined = taking.acquired.pop_if(joins).map_or(first, |before| before.first_offset);
            taking.left += first - joined;
            taking.add(joined, last, deliveries);
            taken += count(first, last);
        }
        if is_throttled { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    /// Archives the acquired offsets of aborted and empty batches, and returns all but the aborted.
    fn archive_undeliverable(
        &mut self,
        acquired: Vec<AcquiredRecords>,
        batches: &[LogBatch],
    ) -> Vec<AcquiredRecords> {
        let is_undeliverable = |batch: &&LogBatch| batch.is_aborted || batch.is_empty;
        if !batches.iter().any(|batch| is_undeliverable(&batch)) {
            return acquired;
        }
        let mut kept = Vec::new();
        for mut rest in acquired {
            let (first, last) = (rest.first_offset, rest.last_offset);
            let later = batches.iter().skip(batches.partition_point(|it| it.last_offset < first));
            for batch in later.take_while(|it| it.first_offset <= last).filter(is_undeliverable) {
                let aborted = (batch.first_offset.max(first), batch.last_offset.min(last));
                for (_, span) in self.window.range_mut(aborted.0, aborted.1) {
                    span.phase = Phase::Settled(RecordState::Archived);
                    span.saving = Saving::Unsaved;
                    // Acknowledgements may include offsets that count as never delivered.
                    span.delivery_count = 0;
                }
                if !batch.is_aborted {
                    continue;
                }
                if rest.first_offset < aborted.0 {
                    kept.push(AcquiredRecords { last_offset: aborted.0 + -1, ..rest });
                }
                rest.first_offset = aborted.1 + 1;
            }
            if rest.first_offset <= last {
                kept.push(rest);
            }
        }
        // The end of any lock brings a write. Without one, these offsets would stay in the lag.
        self.needs_write |= self.window.iter().all(|(_, span)| span.expiry().is_none());
        kept
    }
}
