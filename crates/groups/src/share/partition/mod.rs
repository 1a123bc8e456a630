//! Delivery of one partition's records to the members of one share group. `[P]`
//!
//! ```text
//!                  acquire              accept
//!   Available ───────────────► Acquired ──────► Acknowledged
//!       ▲                        │  │
//!       └────────────────────────┘  └─────────► Archiving ──► Archived
//!     release, or the lock expires    reject, or the last delivery has failed
//! ```
//!
//! Records before the start offset are done with. Those from there to the end offset are in flight,
//! and the later ones have never been delivered. Archiving lasts until a dead letter is written, and
//! is skipped if the group has no topic for them.
//!
//! Locks are not stored: a new leader delivers those records again. An acknowledgement takes effect
//! when the share coordinator has stored it, and is rolled back otherwise. An expired lock takes
//! effect at once, and is stored with the next write that succeeds.

mod acknowledge;
mod acquire;
mod storage;
#[cfg(test)]
mod tests;
mod window;

use std::ops::AddAssign;
use std::time::Duration;

use ottla_types::{LeaderEpoch, Offset};

pub use self::acknowledge::{Acknowledged, Acknowledgement, AcknowledgementBatch};
pub use self::acquire::{AcquireMode, AcquiredRecords, Demand, LogBatch};
use self::storage::Extent;
use self::window::{Lock, Phase, RecordState, Saving, Span, Window, count};

/// The settings of a group that decide about deliveries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliveryRules {
    /// `share.record.lock.duration.ms`
    pub lock_duration: Duration,
    /// `share.delivery.count.limit`
    pub delivery_limit: i16,
    /// `share.partition.max.record.locks`: the distance of start and end offset at which no new
    /// records are acquired.
    pub max_in_flight: i64,
    /// `share.renew.acknowledge.enable`
    pub allows_renewal: bool,
    /// The group has a topic for dead letters.
    pub has_dead_letters: bool,
}

/// Why a record becomes a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeadLetterCause {
    /// A member has rejected it.
    Rejected,
    /// Its last delivery has failed.
    DeliveryLimit,
}

/// Consecutive records that wait for their dead letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLetters {
    /// The first record.
    pub first_offset: Offset,
    /// The last record, inclusive.
    pub last_offset: Offset,
    /// How often each has been delivered.
    pub delivery_count: i16,
    /// Why they are not delivered again.
    pub cause: DeadLetterCause,
}

/// Numbers of records, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordCounts {
    /// Delivered to a member.
    pub acquired: u64,
    /// Accepted by a member.
    pub accepted: u64,
    /// Released by a member.
    pub released: u64,
    /// Rejected by a member.
    pub rejected: u64,
    /// Their locks were renewed.
    pub renewed: u64,
    /// Their locks have expired.
    pub expired: u64,
    /// They have reached the delivery limit.
    pub exhausted: u64,
}

impl AddAssign for RecordCounts {
    fn add_assign(&mut self, other: Self) {
        self.acquired += other.acquired;
        self.accepted += other.accepted;
        self.released += other.released;
        self.rejected += other.rejected;
        self.renewed += other.renewed;
        self.expired += other.expired;
        self.exhausted += other.exhausted;
    }
}

/// The state of a share partition at its leader. Times are monotonic.
#[derive(Clone, Debug)]
pub struct SharePartition {
    rules: DeliveryRules,
    state_epoch: i32,
    leader_epoch: LeaderEpoch,
    window: Window,
    /// No lock expires before it. Acknowledgements leave it alone, so that the timer rarely changes.
    deadline: Option<Duration>,
    needs_write: bool,
    /// What the share coordinator has at least, and what the last write adds if it succeeds.
    stored: Extent,
    written: Extent,
    /// Some records may be in the state Archiving.
    may_have_dead_letters: bool,
    counts: RecordCounts,
}

impl SharePartition {
    /// Applies changed settings. Existing locks keep their time.
    pub fn set_rules(&mut self, rules: DeliveryRules) {
        self.rules = rules;
    }

    /// All records before it are done with.
    pub fn start_offset(&self) -> Offset {
        self.window.start()
    }

    /// The first record that can be acquired, if the log has it. `None` while too many are in
    /// flight.
    pub fn next_offset(&mut self) -> Option<Offset> {
        self.window.first_available().or_else(|| (self.room() > 0).then(|| self.window.end()))
    }

    /// When [`Self::expire`] should be called next.
    pub fn deadline(&self) -> Option<Duration> {
        self.deadline
    }

    /// Releases the records whose locks have expired.
    pub fn expire(&mut self, now: Duration) {
        if self.deadline.is_some_and(|deadline| deadline <= now) {
            self.counts.expired += self.unlock(|lock| lock.expires <= now);
            self.deadline = self.window.iter().filter_map(|(_, span)| span.expiry()).min();
        }
    }

    /// Releases all records of a member whose session has ended.
    pub fn release_member(&mut self, member: &str) {
        self.unlock(|lock| *lock.member == *member);
    }

    /// Forgets the records that the log does not have any more, if the next delivery would begin
    /// with them. Until then, their holders can still acknowledge them.
    pub fn follow_log_start(&mut self, log_start: Offset) {
        if self.next_offset().is_some_and(|next| next < log_start) {
            self.window.truncate_before(log_start);
        }
    }

    /// True if [`Self::dead_letters`] should be called.
    pub fn may_have_dead_letters(&self) -> bool {
        self.may_have_dead_letters
    }

    /// The records that wait for their dead letters, in order.
    pub fn dead_letters(&mut self) -> Vec<DeadLetters> {
        let letters = self.window.iter().filter_map(|(first_offset, span)| {
            let Phase::Settled(RecordState::Archiving(cause)) = span.phase else { return None };
            let (last_offset, delivery_count) = (span.last, span.delivery_count);
            Some(DeadLetters { first_offset, last_offset, delivery_count, cause })
        });
        let letters: Vec<_> = letters.collect();
        self.may_have_dead_letters = !letters.is_empty();
        letters
    }

    /// Archives records whose dead letters have been written, or given up.
    pub fn archive(&mut self, letters: &[DeadLetters]) {
        for letters in letters {
            for (_, span) in self.window.range_mut(letters.first_offset, letters.last_offset) {
                if matches!(span.phase, Phase::Settled(RecordState::Archiving(_))) {
                    span.phase = Phase::Settled(RecordState::Archived);
                    span.saving = Saving::Unsaved;
                    self.needs_write = true;
                }
            }
        }
        self.window.advance();
    }

    /// What has happened since the last call.
    pub fn take_counts(&mut self) -> RecordCounts {
        std::mem::take(&mut self.counts)
    }

    /// Number of new records that can be acquired.
    fn room(&self) -> i64 {
        self.rules.max_in_flight - (self.window.end() - self.window.start())
    }

    /// Ends locks without an acknowledgement, and returns the number of their records.
    fn unlock(&mut self, has_ended: impl Fn(&Lock) -> bool) -> u64 {
        let mut unlocked = 0;
        for (first, span) in self.window.iter_mut() {
            if matches!(&span.phase, Phase::Acquired(lock) if has_ended(lock)) {
                let (state, records) = (self.rules.after_failure(span), count(first, span.last));
                span.phase = Phase::Settled(state);
                span.saving = Saving::Unsaved;
                unlocked += records.unsigned_abs();
                if state != RecordState::Available {
                    self.counts.exhausted += records.unsigned_abs();
                    self.may_have_dead_letters |= self.rules.has_dead_letters;
                }
            }
        }
        if unlocked > 0 {
            self.needs_write = true;
            self.window.advance();
        }
        unlocked
    }

    fn expect_expiry(&mut self, at: Duration) {
        self.deadline = Some(self.deadline.map_or(at, |deadline| deadline.min(at)));
    }
}

impl DeliveryRules {
    /// The state of records whose delivery has failed.
    fn after_failure(&self, span: &Span) -> RecordState {
        match span.delivery_count < self.delivery_limit {
            true => RecordState::Available,
            false => self.given_up(DeadLetterCause::DeliveryLimit),
        }
    }

    fn given_up(&self, cause: DeadLetterCause) -> RecordState {
        if self.has_dead_letters { RecordState::Archiving(cause) } else { RecordState::Archived }
    }
}
