//! The state of one transactional id, and the transitions between states (KIP-98, KIP-360,
//! KIP-890). `[P]`
//!
//! ```text
//!             InitProducerId
//!   (none) ───────────────────▶ Empty ◀──────────────────────────┐
//!                                 │ AddPartitions                │ InitProducerId
//!                                 ▼                              │
//!             AddPartitions ┌─ Ongoing ◀───AddPartitions── CompleteCommit
//!                           └───▶ │                        CompleteAbort
//!                                 │ EndTxn, timeout,             ▲
//!                                 ▼ InitProducerId               │
//!                           PrepareCommit ───────────────────────┘
//!                           PrepareAbort      all markers written
//! ```
//!
//! With `transaction.version` 2, each end of a transaction increments the epoch, and a client can
//! abort without an open transaction, because it may not know whether one is open.

use std::sync::Arc;

use ottla_protocol::ErrorCode;
use ottla_types::{ProducerEpoch, ProducerId, SortedSet, Timestamp, TopicPartition};

/// Since this `transaction.version`, the epoch is incremented with each transaction.
pub const EPOCH_BUMP_FROM: i16 = 2;

/// The timeout of transactions that do not time out because they are part of a two-phase commit
/// (KIP-939).
pub const NO_TIMEOUT: i32 = i32::MAX;

/// The last epoch that a client can get. The one after it is reserved for fencing.
const LAST_CLIENT_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX - 1);

/// The epoch that is higher than that of any client.
pub const FENCING_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX);

/// The state of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TransactionState {
    /// There was none yet.
    Empty,
    /// Partitions are being added.
    Ongoing,
    /// The commit is decided; not all markers are written.
    PrepareCommit,
    /// The abort is decided; not all markers are written.
    PrepareAbort,
    /// All commit markers are written.
    CompleteCommit,
    /// All abort markers are written.
    CompleteAbort,
}

impl TransactionState {
    const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Its number in the log.
    pub fn id(self) -> i8 {
        match self {
            Self::Empty => 0,
            Self::Ongoing => 1,
            Self::PrepareCommit => 2,
            Self::PrepareAbort => 3,
            Self::CompleteCommit => 4,
            Self::CompleteAbort => 5,
        }
    }

    /// The state with this number. Kafka never stores the states 6 and 7.
    pub fn from_id(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.id() == id)
    }

    /// Its name for administrators.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// The state with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.name() == name)
    }

    /// True if the outcome is decided and the markers are being written.
    pub fn is_prepared(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    /// The transitions that this coordinator makes. A compacted log can show any other.
    fn may_become(self, next: Self) -> bool {
        match self {
            // An open transaction ends only by markers, or its partitions would wait for ever.
            Self::Ongoing => next == Self::Ongoing || next.is_prepared(),
            // Some markers may be written already, so the outcome is final.
            Self::PrepareCommit => next == Self::CompleteCommit,
            Self::PrepareAbort => next == Self::CompleteAbort,
            Self::Empty | Self::CompleteCommit | Self::CompleteAbort => {
                matches!(next, Self::Empty | Self::Ongoing | Self::PrepareAbort)
            }
        }
    }

    fn is_complete(self) -> bool {
        matches!(self, Self::CompleteCommit | Self::CompleteAbort)
    }
}

/// The id and epoch of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdAndEpoch {
    /// Its id.
    pub id: ProducerId,
    /// Its epoch.
    pub epoch: ProducerEpoch,
}

impl ProducerIdAndEpoch {
    /// Stands for no producer in Kafka's messages.
    pub const NONE: Self = Self { id: ProducerId::NONE, epoch: ProducerEpoch::NONE };
}

/// The producer of a transactional id and its current or last transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The producer's id.
    pub producer_id: ProducerId,
    /// The producer's id before the last change; -1 for none.
    pub previous_producer_id: ProducerId,
    /// The id that the producer gets when the transaction is complete, because the current one has
    /// no epochs left; -1 for none.
    pub next_producer_id: ProducerId,
    /// The producer's epoch; -1 before the first.
    pub epoch: ProducerEpoch,
    /// The previous epoch, if a request with it is a retry of the same producer; otherwise -1. Not
    /// stored in the log, see [`Self::loaded`].
    pub last_epoch: ProducerEpoch,
    /// The timeout in milliseconds.
    pub timeout_ms: i32,
    /// Its state.
    pub state: TransactionState,
    /// The partitions that it writes to.
    pub partitions: Arc<SortedSet<TopicPartition>>,
    /// When it began; -1 before the first.
    pub started: Timestamp,
    /// When it last changed.
    pub updated: Timestamp,
    /// `transaction.version` of the client: 0 before version 2.
    pub client_version: i16,
}

/// The result of a valid EndTxn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The transaction ends now.
    New,
    /// It has already ended with this outcome.
    Repeated,
}

impl Transaction {
    /// A new transactional id. It has no epoch yet.
    pub fn new(producer_id: ProducerId, now: Timestamp) -> Self {
        Self {
            producer_id,
            previous_producer_id: ProducerId::NONE,
            next_producer_id: ProducerId::NONE,
            epoch: ProducerEpoch::NONE,
            last_epoch: ProducerEpoch::NONE,
            timeout_ms: 0,
            state: TransactionState::Empty,
            partitions: Arc::default(),
            started: Timestamp::NONE,
            updated: now,
            client_version: 0,
        }
    }

    /// Restores what the log does not store: with version 2, the end of a transaction increments
    /// the epoch or begins a new id at 0.
    pub fn loaded(mut self) -> Self {
        let raised = self.state.is_prepared() || self.state.is_complete();
        if raised && self.client_version >= EPOCH_BUMP_FROM {
            self.last_epoch = match self.epoch {
                ProducerEpoch(0) => LAST_CLIENT_EPOCH,
                ProducerEpoch(epoch) => ProducerEpoch(epoch - 1),
            };
        }
        self
    }

    /// The producer that can write now.
    pub fn producer(&self) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch { id: self.producer_id, epoch: self.epoch }
    }

    /// True if no client can get another epoch of this producer id.
    pub fn is_epoch_exhausted(&self) -> bool {
        self.epoch >= LAST_CLIENT_EPOCH
    }

    /// When it times out.
    pub fn times_out_at(&self) -> Option<Timestamp> {
        let may_time_out = self.state == TransactionState::Ongoing && self.timeout_ms != NO_TIMEOUT;
        may_time_out.then(|| Timestamp(self.started.0.saturating_add(i64::from(self.timeout_ms))))
    }

    /// True if the id can be deleted because it was not used since `since`.
    pub fn is_unused_since(&self, since: Timestamp) -> bool {
        let is_idle = self.state == TransactionState::Empty || self.state.is_complete();
        is_idle && self.updated <= since
    }

    fn step(&self, state: TransactionState, now: Timestamp) -> Self {
        debug_assert!(self.state.may_become(state), "{:?} cannot become {state:?}", self.state);
        Self { state, previous_producer_id: self.producer_id, updated: now, ..self.clone() }
    }

    // ── InitProducerId ──────────────────────────────────────────────────────

    /// Whether a client can continue with its current id (KIP-360). The epoch is checked later.
    pub fn knows(&self, expected: ProducerIdAndEpoch) -> bool {
        let had_its_last_epoch =
            expected.id == self.previous_producer_id && expected.epoch >= LAST_CLIENT_EPOCH;
        self.epoch == ProducerEpoch::NONE || expected.id == self.producer_id || had_its_last_epoch
    }

    /// The producer gets the next epoch. If the client sends its epoch, it must be the current one;
    /// with the previous one the request is a retry.
    pub fn initialized(
        &self,
        expected: Option<ProducerEpoch>,
        timeout_ms: i32,
        now: Timestamp,
    ) -> Result<Self, ErrorCode> {
        let next = ProducerEpoch(self.epoch.0.saturating_add(1));
        let (epoch, last_epoch) = match expected {
            None => (next, ProducerEpoch::NONE),
            Some(expected) if expected == self.epoch || self.epoch == ProducerEpoch::NONE => {
                (next, self.epoch)
            }
            Some(expected) if expected == self.last_epoch => (self.epoch, self.last_epoch),
            Some(_) => return Err(ErrorCode::ProducerFenced),
        };
        Ok(Self { epoch, last_epoch, ..self.emptied(timeout_ms, now) })
    }

    /// The producer gets another id, because the current one has no epochs left.
    pub fn reidentified(
        &self,
        producer_id: ProducerId,
        expected: Option<ProducerEpoch>,
        timeout_ms: i32,
        now: Timestamp,
    ) -> Self {
        debug_assert!(self.is_epoch_exhausted(), "a producer keeps its id while it has epochs");
        let last_epoch = if expected.is_some() { self.epoch } else { ProducerEpoch::NONE };
        let epoch = ProducerEpoch(0);
        Self { producer_id, epoch, last_epoch, ..self.emptied(timeout_ms, now) }
    }

    fn emptied(&self, timeout_ms: i32, now: Timestamp) -> Self {
        let partitions = Arc::default();
        let empty = self.step(TransactionState::Empty, now);
        Self { timeout_ms, partitions, started: Timestamp::NONE, ..empty }
    }

    // ── AddPartitionsToTxn ──────────────────────────────────────────────────

    /// Adds partitions; the first ones begin a transaction.
    pub fn with_partitions(
        &self,
        added: Vec<TopicPartition>,
        client_version: i16,
        now: Timestamp,
    ) -> Self {
        let mut next = self.step(TransactionState::Ongoing, now);
        if self.state != TransactionState::Ongoing {
            next.started = now;
        }
        next.client_version = client_version;
        Arc::make_mut(&mut next.partitions).extend(added);
        next
    }

    // ── the end ─────────────────────────────────────────────────────────────

    /// Checks an EndTxn of a client that keeps its epoch (`transaction.version` 0 and 1).
    pub fn check_end(&self, by: ProducerIdAndEpoch, commit: bool) -> Result<Ending, ErrorCode> {
        use TransactionState::{CompleteAbort, CompleteCommit, Ongoing};
        if by.id != self.producer_id {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        if by.epoch != self.epoch {
            return Err(ErrorCode::ProducerFenced);
        }
        match (self.state, commit) {
            (state, _) if state.is_prepared() => Err(ErrorCode::ConcurrentTransactions),
            (Ongoing, _) => Ok(Ending::New),
            (CompleteCommit, true) | (CompleteAbort, false) => Ok(Ending::Repeated),
            _ => Err(ErrorCode::InvalidTxnState),
        }
    }

    /// Checks an EndTxn of a client that gets a new epoch (`transaction.version` 2). The epoch
    /// shows whether the request is a retry.
    pub fn check_end_with_bump(
        &self,
        by: ProducerIdAndEpoch,
        commit: bool,
    ) -> Result<Ending, ErrorCode> {
        use TransactionState::{CompleteAbort, CompleteCommit, Ongoing};
        if self.state.is_prepared() {
            // This check comes first, because the client may already have the next id.
            return Err(ErrorCode::ConcurrentTransactions);
        }
        let with_last_id = by.id == self.previous_producer_id
            && by.epoch == LAST_CLIENT_EPOCH
            && self.epoch == ProducerEpoch(0);
        if by.id != self.producer_id && !with_last_id {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        let with_last_epoch = by.epoch.0.checked_add(1) == Some(self.epoch.0);
        let repeats = self.state.is_complete() && (with_last_id || with_last_epoch);
        if by.epoch != self.epoch && !repeats {
            return Err(ErrorCode::ProducerFenced);
        }
        match (self.state, commit) {
            (CompleteCommit, true) | (CompleteAbort, false) if repeats => Ok(Ending::Repeated),
            _ if repeats => Err(ErrorCode::InvalidTxnState),
            (Ongoing, _) | (_, false) => Ok(Ending::New),
            _ => Err(ErrorCode::InvalidTxnState),
        }
    }

    /// The outcome is decided and markers must be written. With version 2 they have the next epoch,
    /// and `next_producer_id` is needed if that is the last one.
    pub fn prepared(
        &self,
        commit: bool,
        client_version: i16,
        next_producer_id: ProducerId,
        now: Timestamp,
    ) -> Self {
        debug_assert!(
            self.state == TransactionState::Ongoing || client_version >= EPOCH_BUMP_FROM,
            "only version 2 ends a transaction that is not open: {self:?}"
        );
        debug_assert!(
            next_producer_id == ProducerId::NONE || self.is_epoch_exhausted(),
            "a producer keeps its id while it has epochs: {self:?}"
        );
        let outcome =
            if commit { TransactionState::PrepareCommit } else { TransactionState::PrepareAbort };
        let mut next = self.step(outcome, now);
        if client_version >= EPOCH_BUMP_FROM {
            next.epoch = ProducerEpoch(self.epoch.0.saturating_add(1));
            next.last_epoch = self.epoch;
        }
        if self.state != TransactionState::Ongoing {
            next.started = now;
        }
        Self { client_version, next_producer_id, ..next }
    }

    /// Aborts without a request of the producer, which is fenced. `version` is the cluster's
    /// `transaction.version`.
    pub fn fenced(&self, version: i16, next_producer_id: ProducerId, now: Timestamp) -> Self {
        debug_assert_eq!(self.state, TransactionState::Ongoing, "only an open one is aborted");
        if version >= EPOCH_BUMP_FROM {
            return self.prepared(false, version, next_producer_id, now);
        }
        let epoch = ProducerEpoch(self.epoch.0.saturating_add(1));
        let last_epoch = ProducerEpoch::NONE;
        Self { epoch, last_epoch, ..self.prepared(false, 0, ProducerId::NONE, now) }
    }

    /// The state after a crash has taken the end of the log, so that the producer's real epoch is not
    /// known. No client can have the new one, and the next producer gets another id. The caller writes
    /// the markers.
    pub fn fenced_in_all_epochs(&self, now: Timestamp) -> Self {
        Self {
            epoch: FENCING_EPOCH,
            timeout_ms: self.timeout_ms,
            state: TransactionState::CompleteAbort,
            started: self.started,
            ..Self::new(self.producer_id, now)
        }
    }

    /// All markers are written.
    pub fn completed(&self, now: Timestamp) -> Self {
        let outcome = if self.state == TransactionState::PrepareCommit {
            TransactionState::CompleteCommit
        } else {
            TransactionState::CompleteAbort
        };
        let mut next = self.step(outcome, now);
        next.partitions = Arc::default();
        next.next_producer_id = ProducerId::NONE;
        if self.next_producer_id != ProducerId::NONE {
            next.producer_id = self.next_producer_id;
            next.epoch = ProducerEpoch(0);
        }
        next
    }
}
