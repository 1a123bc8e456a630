//! Appends records: as leader, which assigns offsets, or as follower, with the offsets of the
//! leader.

use std::io::{self, IoSlice};

use bytes::Bytes;
use ottla_records::append_plan::{
    AppendOrigin, AppendPlan, GivenBatches, PlannedBatch, ValidateError,
};
use ottla_records::validate::{AppendRules, check_given, validate};
use ottla_types::{LeaderEpoch, Offset, Timestamp};

use super::damage::check::unless_damaged;
use super::producers::{CachedBatch, Prepared, ProducerContext, ProducerError, ProducersUpdate};
use super::segment::{Appended, Segment};
use super::{Log, LogError};

/// The offsets and timestamps of appended records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendInfo {
    /// Offset of the first record.
    pub first_offset: Offset,
    /// Offset of the last record.
    pub last_offset: Offset,
    /// The leader's clock if the topic uses LogAppendTime, otherwise -1; for a duplicate the stored
    /// timestamp.
    pub log_append_time: Timestamp,
    /// First offset that may be read.
    pub log_start_offset: Offset,
    /// The batch was appended before with these offsets, and nothing was written.
    pub duplicate: bool,
}

/// Why records were not appended.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The records are invalid.
    #[error(transparent)]
    Invalid(#[from] ValidateError),
    /// Epoch, sequence or transaction of the producer are invalid.
    #[error(transparent)]
    Producer(#[from] ProducerError),
    /// The batches do not fit into a segment together.
    #[error("{size} bytes of batches exceed the segment size of {limit}")]
    TooLargeForSegment {
        /// Size of the batches.
        size: usize,
        /// `segment.bytes`
        limit: u64,
    },
    /// The batches of a follower begin before the end of its log.
    #[error("batches begin at offset {first}, the log ends at {log_end}")]
    UnexpectedOffset {
        /// First offset of the batches.
        first: Offset,
        /// Last offset of the batches.
        last: Offset,
        /// The end of the log.
        log_end: Offset,
    },
    /// The log cannot be written.
    #[error(transparent)]
    Log(#[from] LogError),
}

/// The batches to write, whoever assigned their offsets.
struct Outline {
    len: usize,
    first_offset: Offset,
    last_offset: Offset,
    max_timestamp: Timestamp,
}

impl Log {
    /// Checks the batches of a producer or coordinator, assigns offsets, and appends them. Batches
    /// of the metadata log already have offsets.
    pub fn append_as_leader(
        &mut self,
        records: Bytes,
        leader_epoch: LeaderEpoch,
        origin: AppendOrigin,
        rules: &AppendRules,
    ) -> Result<AppendInfo, AppendError> {
        if origin == AppendOrigin::RaftLeader {
            let limit = Some(rules.max_message_bytes);
            let info = self.append_given(&records, origin, leader_epoch, limit)?;
            self.flush_if_required()?;
            return Ok(info);
        }
        let plan = validate(&records, origin, rules, self.clock.wall())?;
        let info = self.append_plan(plan, leader_epoch, &ProducerContext::of(origin))?;
        self.flush_if_required()?;
        Ok(info)
    }

    /// Appends batches that [`validate`] has accepted, which needs no lock. Neither does the sync
    /// that `flush.messages` may require afterwards: see [`Self::needs_sync`].
    pub fn append_plan(
        &mut self,
        mut plan: AppendPlan,
        leader_epoch: LeaderEpoch,
        context: &ProducerContext,
    ) -> Result<AppendInfo, AppendError> {
        self.check_online()?;
        if plan.batches.is_empty() {
            return Ok(self.appended_nothing());
        }
        plan.stamp(self.log_end, leader_epoch);
        let outline = Outline {
            len: plan.total_len(),
            first_offset: self.log_end,
            last_offset: self.log_end + (plan.offset_count - 1),
            max_timestamp: plan.max_timestamp,
        };
        self.check_fits(&outline)?;
        let facts = plan.batches.iter().map(PlannedBatch::facts);
        let update = match self.producers.prepare(facts, context)? {
            Prepared::Duplicate(batch) => return Ok(self.appended_before(&batch)),
            Prepared::Update(update) => update,
        };
        self.roll_if_full(&outline)
            .and_then(|()| self.write_plan(&plan))
            .map_err(|error| self.explain(error))?;
        self.appended(update, &outline).map_err(|error| self.broken(error))?;
        Ok(AppendInfo {
            first_offset: outline.first_offset,
            last_offset: outline.last_offset,
            log_append_time: plan.log_append_time.unwrap_or(Timestamp::NONE),
            log_start_offset: self.log_start,
            duplicate: false,
        })
    }

    /// Appends batches that a follower has fetched from the leader of `leader_epoch`. Batches of a
    /// later epoch are left out.
    pub fn append_as_follower(
        &mut self,
        records: Bytes,
        leader_epoch: LeaderEpoch,
    ) -> Result<AppendInfo, AppendError> {
        self.append_given(&records, AppendOrigin::Replication, leader_epoch, None)
    }

    fn append_given(
        &mut self,
        records: &Bytes,
        origin: AppendOrigin,
        leader_epoch: LeaderEpoch,
        max_message_bytes: Option<usize>,
    ) -> Result<AppendInfo, AppendError> {
        self.check_online()?;
        let given = check_given(records, origin, leader_epoch, max_message_bytes)?;
        let Some(given) = given else { return Ok(self.appended_nothing()) };
        let (first, last) = (given.first_offset(), given.last_offset());
        if first < self.log_end {
            return Err(AppendError::UnexpectedOffset { first, last, log_end: self.log_end });
        }
        let outline = Outline {
            len: given.bytes.len(),
            first_offset: first,
            last_offset: last,
            max_timestamp: given.max_timestamp,
        };
        self.check_fits(&outline)?;
        let update = match self.producers.prepare(&given.facts, &ProducerContext::of(origin))? {
            Prepared::Duplicate(batch) => return Ok(self.appended_before(&batch)),
            Prepared::Update(update) => update,
        };
        self.write_given(&given, &outline).map_err(|error| self.explain(error))?;
        self.appended(update, &outline).map_err(|error| self.broken(error))?;
        Ok(AppendInfo {
            first_offset: first,
            last_offset: last,
            log_append_time: Timestamp::NONE,
            log_start_offset: self.log_start,
            duplicate: false,
        })
    }

    fn appended_nothing(&self) -> AppendInfo {
        AppendInfo {
            first_offset: Offset::NONE,
            last_offset: Offset::NONE,
            log_append_time: Timestamp::NONE,
            log_start_offset: self.log_start,
            duplicate: false,
        }
    }

    fn appended_before(&self, batch: &CachedBatch) -> AppendInfo {
        AppendInfo {
            first_offset: batch.first_offset(),
            last_offset: batch.last_offset,
            log_append_time: batch.timestamp,
            log_start_offset: self.log_start,
            duplicate: true,
        }
    }

    fn check_fits(&self, outline: &Outline) -> Result<(), AppendError> {
        let limit = self.config.segment_bytes;
        if outline.len as u64 > limit {
            return Err(AppendError::TooLargeForSegment { size: outline.len, limit });
        }
        Ok(())
    }

    fn write_plan(&mut self, plan: &AppendPlan) -> io::Result<()> {
        for batch in &plan.batches {
            self.epochs.assign(batch.header().leader_epoch, batch.header().base_offset)?;
        }
        let rules = self.index_rules();
        let batches = plan.batches.iter().map(|batch| Appended::from(batch.header()));
        if let [batch] = plan.batches.as_slice() {
            let mut pieces = [IoSlice::new(batch.front()), IoSlice::new(batch.rest())];
            return self.active.append(&mut pieces, batches, &rules);
        }
        let mut pieces = plan.pieces().map(IoSlice::new).collect::<Vec<_>>();
        self.active.append(&mut pieces, batches, &rules)
    }

    fn write_given(&mut self, given: &GivenBatches, outline: &Outline) -> io::Result<()> {
        self.roll_if_full(outline)?;
        for facts in &given.facts {
            if facts.header.magic >= ottla_records::batch::MAGIC_V2 {
                self.epochs.assign(facts.header.leader_epoch, facts.header.base_offset)?;
            } else {
                // Old formats have no epochs, so epochs cannot be compared.
                self.epochs.clear();
            }
        }
        let rules = self.index_rules();
        let batches = given.facts.iter().map(|facts| Appended::from(&facts.header));
        self.active.append(&mut [IoSlice::new(&given.bytes)], batches, &rules)
    }

    /// Updates everything besides the segment after batches were written.
    fn appended(&mut self, update: ProducersUpdate, outline: &Outline) -> io::Result<()> {
        debug_assert!(outline.first_offset >= self.log_end, "an append reuses offsets");
        self.settled = false;
        self.log_end = outline.last_offset + 1;
        self.may_end_in_gap = false;
        self.marks.appended(self.log_end, outline.len as u64);
        self.count_for_write_back(outline.len as u64);
        self.producers.apply(update, self.log_end, self.active.aborted_mut())?;
        self.debug_assert_offsets();
        Ok(())
    }

    /// The batches are in the file, or were truncated, but other state may not match. So nothing
    /// can be appended or read until the log is recovered.
    pub(super) fn broken(&self, error: io::Error) -> LogError {
        self.health.fail(&self.folder.path, &error);
        self.explain(error)
    }

    // ── rolling ─────────────────────────────────────────────────────────────

    /// Keeps later records out of the active segment. Call it when all records are deleted, because
    /// a single live one would keep the others on the disk.
    pub fn roll_before_next_append(&mut self) {
        self.must_roll = self.active.size() > 0;
    }

    /// Starts a new segment if the active one is full or old enough.
    fn roll_if_full(&mut self, outline: &Outline) -> io::Result<()> {
        self.note_topic_id()?;
        let rules = self.index_rules();
        let limit = self.config.segment_bytes;
        let full = self.active.is_full(&rules, limit, outline.len as u64, outline.last_offset);
        if full || self.must_roll || self.is_old(outline)? {
            self.roll(outline)?;
        }
        Ok(())
    }

    fn is_old(&self, outline: &Outline) -> io::Result<bool> {
        if self.active.size() == 0 {
            return Ok(false);
        }
        // Appends go on in a new segment if the first batch is damaged.
        let age = unless_damaged(self.active.age(self.clock.wall(), outline.max_timestamp))?;
        Ok(age.is_none_or(|age| age > self.config.roll_ms().saturating_sub(self.roll_jitter)))
    }

    /// Starts a new segment where the last one ends, even if the log has a gap there: by that, recovery
    /// recognizes whether records are missing.
    pub fn roll_at_end(&mut self) -> io::Result<()> {
        self.roll_to(self.end_of_batches()?)
    }

    /// The offset after the last batch. A truncation can leave the end of the log behind it.
    fn end_of_batches(&self) -> io::Result<Offset> {
        // No checksum covers the offsets in the file, so they are read only if they must be.
        if !self.may_end_in_gap {
            return Ok(self.log_end);
        }
        let read = unless_damaged(self.active.read_next_offset())?;
        Ok(read.map_or(self.log_end, |read| read.min(self.log_end)))
    }

    /// As [`Self::roll_at_end`], before an append.
    fn roll(&mut self, outline: &Outline) -> io::Result<()> {
        let end = self.end_of_batches()?;
        if outline.last_offset - end <= i64::from(i32::MAX) {
            return self.roll_to(end);
        }
        // The gap is too large for a segment. Nothing may be lost before it, because recovery does
        // not recognize that.
        self.active.sync_batches()?;
        self.roll_to(outline.first_offset)
    }

    /// Starts a new segment at `base`.
    pub fn roll_to(&mut self, base: Offset) -> io::Result<()> {
        let now = self.clock.wall();
        self.must_roll = false;
        if base == self.active.base() && self.active.size() == 0 {
            // The active segment is empty and only replaced.
            self.active = Segment::create(&self.folder, base, now)?;
            return Ok(());
        }
        if let Some(checkpoints) = self.rewound.as_ref().filter(|_| self.closed.is_empty()) {
            checkpoints.ensure_recovery_point()?;
        }
        self.active.seal()?;
        self.active.set_open_since(self.producers.get().first_undecided_offset());
        let new = Segment::create(&self.folder, base, now)?;
        let old = std::mem::replace(&mut self.active, new);
        tracing::debug!(dir = %self.folder.path.display(), %base, "rolled a new segment");
        self.closed.insert(old.base(), Box::new(old));
        self.settled = false;
        self.roll_jitter = jitter(self.config.segment_jitter_ms, base, now);
        self.producers.move_end(base);
        self.producers.take_snapshot()?;
        self.publish_marks();
        Ok(())
    }
}

/// How much earlier the next segment rolls: at most `most`, so that partitions that were created
/// together do not roll together.
fn jitter(most: i64, base: Offset, now: Timestamp) -> i64 {
    let mixed = base
        .0
        .wrapping_mul(31)
        .wrapping_add(now.0)
        .wrapping_mul(0x9E37_79B9_7F4A_7C15_u64.cast_signed());
    if most <= 0 { 0 } else { (mixed >> 1).rem_euclid(most) }
}
