//! The producers of one partition: duplicates, sequence numbers, epochs, open transactions, and the
//! last stable offset. `[P]`
//!
//! An append has two steps: [`Producers::prepare`] checks it before it is written, and
//! [`Producers::apply`] applies it afterwards. A replay does both.
//!
//! ```text
//! data batch ──▶ ongoing ──marker──▶ unreplicated ──high watermark passes──▶ gone
//!                └────────── first unstable offset ──────────┘
//! ```

use ottla_records::append_plan::{AppendOrigin, BatchFacts};
use ottla_system::sys::hash::HashMap;
use ottla_types::{Offset, ProducerEpoch, ProducerId, Sort as _, SortedMap, Timestamp};

use super::producer_entry::{Arrival, PendingProducer, Verification};
pub use super::producer_entry::{CachedBatch, CompletedTransaction, ProducerEntry, ProducerError};
use super::snapshot::SnapshotEntry;

/// Identifies a verification of a transaction with its coordinator, which becomes invalid when the
/// transaction ends. [`Self::NONE`] stands for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VerificationGuard(u64);

impl VerificationGuard {
    /// No verification.
    pub const NONE: Self = Self(0);
    /// Verification is switched off, so the append needs none.
    pub const DISABLED: Self = Self(u64::MAX);
}

/// What an append brings besides its batches.
#[derive(Clone, Copy, Debug)]
pub struct ProducerContext {
    /// The origin of the append.
    pub origin: AppendOrigin,
    /// The result of the verification.
    pub guard: VerificationGuard,
    /// `transaction.version` of the markers' sender; not used for records.
    pub transaction_version: i16,
    /// `transaction.partition.verification.enable`
    pub verification_required: bool,
}

impl ProducerContext {
    /// A context for this origin, without a verification and with markers of version 0.
    pub fn of(origin: AppendOrigin) -> Self {
        Self {
            origin,
            guard: VerificationGuard::NONE,
            transaction_version: 0,
            verification_required: true,
        }
    }
}

/// The result of checking an append.
#[derive(Debug)]
pub enum Prepared {
    /// The producer has sent this batch before. The answer has its offsets, and nothing is
    /// appended.
    Duplicate(CachedBatch),
    /// The append is valid. Pass this to [`Producers::apply`] when it is written.
    Update(ProducersUpdate),
}

/// The changes of an append, to apply when it is written.
#[derive(Debug, Default)]
pub struct ProducersUpdate {
    pending: Vec<PendingProducer>,
    completed: Vec<CompletedTransaction>,
    verified: Vec<ProducerId>,
}

impl ProducersUpdate {
    /// Errors that replicated batches would have caused on the leader, for the log.
    pub fn suppressed(&self) -> impl Iterator<Item = ProducerError> {
        self.pending.iter().filter_map(|pending| pending.suppressed)
    }
}

/// A completed transaction, and the last stable offset after it. If it was aborted, it belongs into
/// the transaction index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecidedTransaction {
    /// The transaction.
    pub transaction: CompletedTransaction,
    /// First offset of the oldest other open transaction, or the offset after the marker.
    pub last_stable_offset: Offset,
}

#[derive(Clone, Copy, Debug)]
struct Unreplicated {
    last_offset: Offset,
}

/// Maximum number of producers of a partition, with about 250 bytes each, because clients can
/// create ids without limit.
const MOST_PRODUCERS: usize = 100_000;
/// Maximum number of producers whose transactions are being verified.
const MOST_VERIFICATIONS: usize = 100_000;

/// The producers of one partition.
#[derive(Debug, Default)]
pub struct Producers {
    entries: HashMap<ProducerId, ProducerEntry>,
    verifications: HashMap<ProducerId, Verification>,
    last_guard: u64,
    ongoing: SortedMap<Offset, ProducerId>,
    unreplicated: SortedMap<Offset, Unreplicated>,
    end_offset: Offset,
    snapshot_offset: Offset,
}

impl Producers {
    /// Checks an append whose batches have their offsets.
    pub fn prepare<'b>(
        &self,
        batches: impl IntoIterator<Item = &'b BatchFacts>,
        context: &ProducerContext,
    ) -> Result<Prepared, ProducerError> {
        let mut update = ProducersUpdate::default();
        for facts in batches.into_iter().filter(|facts| facts.header.has_producer_id()) {
            let header = &facts.header;
            let entry = self.entries.get(&header.producer_id);
            if context.origin == AppendOrigin::Client
                && let Some(entry) = entry
            {
                entry.check_reuse(header)?;
                if let Some(batch) = entry.duplicate_of(header) {
                    return Ok(Prepared::Duplicate(batch));
                }
            }
            self.check_transaction(facts, entry, context)?;
            self.prepare_batch(facts, context, &mut update)?;
        }
        Ok(Prepared::Update(update))
    }

    /// Checks that the coordinator has verified the first batch of a transaction.
    fn check_transaction(
        &self,
        facts: &BatchFacts,
        entry: Option<&ProducerEntry>,
        context: &ProducerContext,
    ) -> Result<(), ProducerError> {
        let BatchFacts { header, .. } = facts;
        let (producer_id, epoch) = (header.producer_id, header.producer_epoch);
        let asked = matches!(context.origin, AppendOrigin::Client | AppendOrigin::Coordinator);
        let begins = header.attributes.is_transactional()
            && !self.has_ongoing_transaction(producer_id, epoch);
        if !asked || !begins {
            return Ok(());
        }
        if let Some(entry) = entry
            && epoch < entry.epoch
        {
            let current = entry.epoch;
            return Err(ProducerError::InvalidProducerEpoch { producer_id, epoch, current });
        }
        let marker = header.attributes.is_control();
        let required =
            context.verification_required && context.guard != VerificationGuard::DISABLED;
        if required && !marker && !self.verifies(producer_id, context.guard) {
            return Err(ProducerError::InvalidTxnState { producer_id });
        }
        Ok(())
    }

    fn prepare_batch(
        &self,
        facts: &BatchFacts,
        context: &ProducerContext,
        update: &mut ProducersUpdate,
    ) -> Result<(), ProducerError> {
        let BatchFacts { header, .. } = facts;
        let producer_id = header.producer_id;
        let verification = self.verifications.get(&producer_id).copied();
        let at = update.pending.iter().position(|pending| pending.producer_id == producer_id);
        let at = at.unwrap_or_else(|| {
            let current = self.entries.get(&producer_id).copied().unwrap_or_default();
            let pending = PendingProducer::new(producer_id, context.origin, current, verification);
            update.pending.push(pending);
            update.pending.len() - 1
        });
        if let Some(pending) = update.pending.get_mut(at) {
            update.completed.extend(pending.append(facts, context.transaction_version)?);
        }
        // A marker of version 2 can arrive after its producer has begun the next transaction with
        // the marker's epoch. The verification of that one stays valid.
        let next_has_begun = header.attributes.is_control()
            && verification.is_some_and(|verification| {
                verification.supports_epoch_bump && verification.epoch == header.producer_epoch
            });
        if header.attributes.is_transactional() && verification.is_some() && !next_has_begun {
            update.verified.push(producer_id);
        }
        Ok(())
    }

    /// Applies an append that has been written up to `end_offset`.
    ///
    /// Returns the transactions that it completes, in order. Aborted ones belong into the
    /// transaction index.
    pub fn apply(
        &mut self,
        update: ProducersUpdate,
        end_offset: Offset,
    ) -> Vec<DecidedTransaction> {
        for producer_id in update.verified {
            self.verifications.remove(&producer_id);
        }
        for pending in update.pending {
            let producer_id = pending.producer_id;
            if self.entries.len() >= MOST_PRODUCERS && !self.entries.contains_key(&producer_id) {
                self.evict_least_recent();
            }
            self.entries.entry(producer_id).or_default().update(&pending.updated);
            self.ongoing.extend(pending.started.iter().map(|start| (*start, producer_id)));
        }
        self.end_offset = end_offset;
        update.completed.into_iter().map(|completed| self.complete(completed)).collect()
    }

    /// Removes a tenth of the producers: those without an open transaction whose last batch is
    /// oldest. They count as new when they return, as after `producer.id.expiration.ms`.
    fn evict_least_recent(&mut self) {
        let idle = self.entries.iter().filter(|(_, entry)| entry.transaction_start.is_none());
        let mut idle: Vec<_> = idle.map(|(id, entry)| (entry.last_timestamp, *id)).collect();
        idle.order();
        for (_, id) in idle.iter().take(MOST_PRODUCERS / 10) {
            self.entries.remove(id);
        }
    }

    fn complete(&mut self, transaction: CompletedTransaction) -> DecidedTransaction {
        let CompletedTransaction { first_offset, last_offset, .. } = transaction;
        self.ongoing.remove(&first_offset);
        // An append of a follower can contain the next transaction of the same producer, too.
        let last_stable_offset = self.first_undecided_offset().unwrap_or(last_offset + 1);
        self.unreplicated.insert(first_offset, Unreplicated { last_offset });
        DecidedTransaction { transaction, last_stable_offset }
    }

    /// Applies batches that are already in the log, while loading or as a follower. Errors are
    /// ignored, except for a contradiction in the log.
    #[cfg(test)]
    pub fn replay(&mut self, facts: &BatchFacts) -> Result<Vec<DecidedTransaction>, ProducerError> {
        let context = ProducerContext::of(AppendOrigin::Replication);
        match self.prepare([facts], &context)? {
            Prepared::Update(update) => Ok(self.apply(update, facts.header.next_offset())),
            Prepared::Duplicate(_) => Ok(Vec::new()),
        }
    }

    // ── transactions ────────────────────────────────────────────────────────

    /// True if this epoch of a producer has an open transaction.
    pub fn has_ongoing_transaction(&self, producer_id: ProducerId, epoch: ProducerEpoch) -> bool {
        let entry = self.entries.get(&producer_id);
        entry.is_some_and(|entry| entry.epoch == epoch && entry.transaction_start.is_some())
    }

    /// The first offset of a transaction that is open, or whose marker is not below the high
    /// watermark. It is the last stable offset.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        let ongoing = self.ongoing.keys().next();
        let unreplicated = self.unreplicated.keys().next();
        ongoing.into_iter().chain(unreplicated).min().copied()
    }

    /// The first offset of an open transaction.
    pub fn first_undecided_offset(&self) -> Option<Offset> {
        self.ongoing.keys().next().copied()
    }

    /// Applies a new high watermark: transactions with markers below it no longer hold back the
    /// last stable offset.
    pub fn on_high_watermark(&mut self, high_watermark: Offset) {
        self.unreplicated.retain(|_, transaction| transaction.last_offset >= high_watermark);
    }

    // ── verification of transactions (KIP-890) ───────────────────────────────

    /// Starts a verification, and returns the guard for the append. [`VerificationGuard::NONE`] if
    /// a transaction is open, which needs no verification. `client_port` tells the producer's
    /// connections apart.
    ///
    /// # Errors
    /// [`ProducerError::InvalidProducerEpoch`] for a producer that another epoch has replaced here,
    /// so that its sequences do not delay those of the new one.
    pub fn begin_verification(
        &mut self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        sequence: i32,
        client_port: u16,
        supports_epoch_bump: bool,
        now: Timestamp,
    ) -> Result<VerificationGuard, ProducerError> {
        let entry = self.entries.get(&producer_id).copied();
        let current = entry.map_or(ProducerEpoch::NONE, |it| it.epoch);
        if epoch < current {
            return Err(ProducerError::InvalidProducerEpoch { producer_id, epoch, current });
        }
        if self.has_ongoing_transaction(producer_id, epoch) {
            return Ok(VerificationGuard::NONE);
        }
        if self.verifications.len() >= MOST_VERIFICATIONS
            && !self.verifications.contains_key(&producer_id)
        {
            self.evict_oldest_verifications();
        }
        let verification = self.verifications.entry(producer_id).or_insert_with(|| {
            self.last_guard += 1;
            Verification {
                guard: self.last_guard,
                since: now,
                lowest_sequence: i32::MAX,
                epoch,
                supports_epoch_bump,
                reused: None,
            }
        });
        verification.saw(Arrival { epoch, sequence, client_port }, entry.as_ref());
        Ok(VerificationGuard(verification.guard))
    }

    /// Removes the older half. Producers whose batch arrives later must retry.
    fn evict_oldest_verifications(&mut self) {
        let mut guards: Vec<u64> = self.verifications.values().map(|it| it.guard).collect();
        let (_, median, _) = guards.select_nth_unstable(MOST_VERIFICATIONS / 2);
        let oldest_kept = *median;
        self.verifications.retain(|_, verification| verification.guard >= oldest_kept);
    }

    /// For a state that replaces `earlier` while the replica leads. No file has the verifications.
    pub fn continue_verifications(&mut self, earlier: &Self) {
        self.verifications.clone_from(&earlier.verifications);
        self.last_guard = earlier.last_guard;
    }

    fn verifies(&self, producer_id: ProducerId, guard: VerificationGuard) -> bool {
        let verification = self.verifications.get(&producer_id);
        guard != VerificationGuard::NONE
            && verification.is_some_and(|verification| verification.guard == guard.0)
    }

    // ── all producers ─────────────────────────────────────────────────────────

    /// What is known of a producer.
    pub fn get(&self, producer_id: ProducerId) -> Option<&ProducerEntry> {
        self.entries.get(&producer_id)
    }

    /// All producers, in any order.
    pub fn iter(&self) -> impl Iterator<Item = (ProducerId, &ProducerEntry)> {
        self.entries.iter().map(|(producer_id, entry)| (*producer_id, entry))
    }

    /// Number of producers.
    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// True without producers and without transactions that wait for replication.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.unreplicated.is_empty()
    }

    /// Removes producers without batches for `producer.id.expiration.ms`.
    pub fn remove_expired(&mut self, now: Timestamp, expiration_ms: i64) {
        self.entries.retain(|_, entry| !entry.is_expired(now, expiration_ms));
        self.verifications
            .retain(|_, verification| now.0.saturating_sub(verification.since.0) < expiration_ms);
    }

    /// The end offset of the state (exclusive).
    pub fn end_offset(&self) -> Offset {
        self.end_offset
    }

    /// Sets the end offset after records without producers.
    pub fn advance_to(&mut self, end: Offset) {
        self.end_offset = end;
    }

    /// Applies a new log start offset. `latest_snapshot` is the newest remaining snapshot. Without
    /// one, a clean stop must write it, even if no records are left: a retry of the last batch is a
    /// duplicate after the next start, too.
    pub fn on_log_start_incremented(&mut self, start: Offset, latest_snapshot: Option<Offset>) {
        self.on_high_watermark(start);
        self.end_offset = self.end_offset.max(start);
        self.snapshot_offset = latest_snapshot.unwrap_or(Offset::ZERO);
    }

    /// Forgets the producers whose last batch is before `offset`, also with an open transaction; true if
    /// there were any.
    pub fn forget_before(&mut self, offset: Offset) -> bool {
        let count = self.entries.len();
        self.entries.retain(|_, entry| {
            let last = entry.batches().last().map(|batch| batch.last_offset);
            last.or(entry.transaction_start).is_none_or(|last| last >= offset)
        });
        self.ongoing.retain(|_, producer_id| self.entries.contains_key(producer_id));
        self.entries.len() < count
    }

    /// Resets the state of an empty log that begins at `offset`.
    pub fn reset(&mut self, offset: Offset) {
        self.entries.clear();
        self.ongoing.clear();
        self.unreplicated.clear();
        self.snapshot_offset = Offset::ZERO;
        self.end_offset = offset;
    }

    // ── snapshots ───────────────────────────────────────────────────────────

    /// Loads a snapshot that ends at `offset`, from which the log must be replayed. Expired
    /// producers are left out. Without a snapshot, pass no entries and the log start offset.
    pub fn load(
        &mut self,
        entries: &[SnapshotEntry],
        offset: Offset,
        now: Timestamp,
        expiration_ms: i64,
    ) {
        self.reset(offset);
        self.snapshot_offset = offset;
        for snapshot in entries {
            let entry = ProducerEntry::from_snapshot(snapshot);
            if entry.is_expired(now, expiration_ms) {
                continue;
            }
            self.ongoing.extend(entry.transaction_start.map(|start| (start, snapshot.producer_id)));
            self.entries.insert(snapshot.producer_id, entry);
        }
    }

    /// The contents of a snapshot at [`Self::end_offset`], sorted, so that equal states have equal
    /// files.
    pub fn to_snapshot(&self) -> Vec<SnapshotEntry> {
        let mut entries = self
            .iter()
            .map(|(producer_id, entry)| entry.to_snapshot(producer_id))
            .collect::<Vec<_>>();
        entries.order_by_key(|entry| entry.producer_id);
        entries
    }

    /// True if the state has changed since the last snapshot.
    pub fn needs_snapshot(&self) -> bool {
        self.end_offset > self.snapshot_offset
    }

    /// Records that a snapshot at `offset` was written.
    pub fn snapshot_written(&mut self, offset: Offset) {
        self.snapshot_offset = offset;
    }
}

#[cfg(test)]
#[path = "tests/producers.rs"]
mod tests;
