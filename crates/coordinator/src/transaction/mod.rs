//! The transactions of one shard as a state machine: producers with transactional ids, the
//! partitions that each transaction writes to, and its outcome (KIP-98). `[P]`
//!
//! The state results from replaying the log. One record decides the outcome of a transaction. Then
//! markers are written to all partitions ([`Markers`], an effect), and another record completes the
//! transaction. After a restart, the markers of transactions between these two records are written
//! again; repeated markers have no effect.

pub mod command;
pub mod records;
pub mod state;
#[cfg(test)]
mod tests;

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::{Config, keys};
use ottla_groups::Quoted;
use ottla_metadata::replicated::{Decision, DecisionOf, Machine, Notice, Now, Refusal, Ticket};
use ottla_protocol::ErrorCode;
use ottla_system::sys::hash::HashMap;
use ottla_types::{Offset, ProducerId, SortedSet, Timestamp, TopicPartition};

use self::command::{
    AddPartitions, Answer, Command, Describe, End, Filter, InitProducerId, List, Listing, Markers,
    MarkersWritten, TimeOut, TransactionalProducer, VerifyPartitions,
};
use self::records::TransactionRecord;
use self::state::{
    EPOCH_BUMP_FROM, Ending, NO_TIMEOUT, ProducerIdAndEpoch, Transaction, TransactionState,
};
use crate::ShardMachine;
use crate::undo_log::UndoLog;

/// The topic that stores transactional ids and their transactions.
pub const TRANSACTION_TOPIC: &str = "__transaction_state";

/// Settings of transactions.
#[derive(Clone, Debug)]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`
    pub max_timeout_ms: i32,
    /// `transaction.two.phase.commit.enable`
    pub two_phase_commit: bool,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`
    pub timeout_check_interval: Duration,
    /// `transactional.id.expiration.ms`
    pub id_expiration: Duration,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`
    pub expiration_check_interval: Duration,
}

impl TransactionConfig {
    /// Reads them from the broker's configuration.
    pub fn of(config: &Config) -> Self {
        Self {
            max_timeout_ms: config.get(keys::TRANSACTION_MAX_TIMEOUT_MS),
            two_phase_commit: config.get(keys::TRANSACTION_TWO_PHASE_COMMIT_ENABLE),
            timeout_check_interval: config
                .millis(keys::TRANSACTION_ABORT_TIMED_OUT_TRANSACTION_CLEANUP_INTERVAL_MS),
            id_expiration: config.millis(keys::TRANSACTIONAL_ID_EXPIRATION_MS),
            expiration_check_interval: config
                .millis(keys::TRANSACTION_REMOVE_EXPIRED_TRANSACTION_CLEANUP_INTERVAL_MS),
        }
    }
}

/// What transactions need from the cluster.
pub trait Cluster: Send + Sync + Debug {
    /// A new producer id; `None` until the controller has allocated more.
    fn new_producer_id(&self) -> Option<ProducerId>;

    /// The finalized level of `transaction.version`.
    fn transaction_version(&self) -> i16;
}

type Out = DecisionOf<TransactionMachine>;

/// The transactions of one shard.
#[derive(Clone, Debug)]
pub struct TransactionMachine {
    config: TransactionConfig,
    cluster: Arc<dyn Cluster>,
    transactions: HashMap<Arc<str>, Transaction>,
    undo: UndoLog<Arc<str>, Transaction>,
    /// Open transactions by the time at which they time out.
    timeouts: SortedSet<(Timestamp, Arc<str>)>,
    next_timeout_check: Duration,
    next_expiration_check: Duration,
}

impl TransactionMachine {
    /// An empty machine.
    pub fn new(config: TransactionConfig, cluster: Arc<dyn Cluster>) -> Self {
        Self {
            config,
            cluster,
            transactions: HashMap::default(),
            undo: UndoLog::default(),
            timeouts: SortedSet::new(),
            next_timeout_check: Duration::ZERO,
            next_expiration_check: Duration::ZERO,
        }
    }

    /// A record with the next state of a transactional id, or its deletion.
    fn record(&self, transactional_id: &Arc<str>, value: Option<Transaction>) -> TransactionRecord {
        let client_version = value.as_ref().map_or(0, |value| value.client_version);
        let version = self.cluster.transaction_version().max(client_version).clamp(0, 1);
        let transactional_id = transactional_id.clone();
        TransactionRecord::Transaction { transactional_id, value, version }
    }

    /// Changes the state of a transactional id. If this decides the outcome of a transaction,
    /// markers must be written.
    fn step(
        &self,
        transactional_id: &Arc<str>,
        next: Transaction,
        ticket: Ticket,
        answer: Answer,
    ) -> Out {
        let effects = Markers::of(transactional_id, &next).into_iter().collect();
        let records = vec![self.record(transactional_id, Some(next))];
        Decision { effects, ..Decision::atomic(records, ticket, answer) }
    }

    fn new_producer_id(&self) -> Result<ProducerId, ErrorCode> {
        self.cluster.new_producer_id().ok_or(ErrorCode::CoordinatorLoadInProgress)
    }

    /// The producer id to use after a transaction whose end increments the epoch; `None` while the
    /// current one has epochs left.
    fn next_producer_id(&self, transaction: &Transaction) -> Result<ProducerId, ErrorCode> {
        if transaction.is_epoch_exhausted() {
            return self.new_producer_id();
        }
        Ok(ProducerId::NONE)
    }

    // ── InitProducerId ──────────────────────────────────────────────────────

    fn init_producer_id(&self, now: Now, ticket: Ticket, request: &InitProducerId) -> Out {
        let refuse = |error| Decision::answer(ticket, Answer::Producer(Err(error)));
        let next = match self.initialized(now.wall, request) {
            Ok(next) => next,
            Err(error) => return refuse(error),
        };
        let answer = if next.state == TransactionState::Empty {
            Ok(next.producer())
        } else {
            // The transaction of the previous producer is aborted. The new one retries until that
            // is done, and gets an epoch of its own.
            Err(ErrorCode::ConcurrentTransactions)
        };
        self.step(&request.transactional_id, next, ticket, Answer::Producer(answer))
    }

    /// The result of InitProducerId for a transactional id: a new epoch, or the abort of the open
    /// transaction.
    fn initialized(
        &self,
        now: Timestamp,
        request: &InitProducerId,
    ) -> Result<Transaction, ErrorCode> {
        let timeout_ms = self.check_timeout(request)?;
        let known = self.transactions.get(&request.transactional_id);
        let Some(transaction) = known else {
            let expected = request.expected.map(|expected| expected.epoch);
            return Transaction::new(self.new_producer_id()?, now)
                .initialized(expected, timeout_ms, now);
        };
        if transaction.state.is_prepared() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        if request.expected.is_some_and(|expected| !transaction.knows(expected)) {
            return Err(ErrorCode::ProducerFenced);
        }
        if transaction.state == TransactionState::Ongoing {
            return self.fenced(transaction, now);
        }
        let expected = request.expected.map(|expected| expected.epoch);
        if transaction.is_epoch_exhausted() && expected.is_none_or(|it| it == transaction.epoch) {
            let producer_id = self.new_producer_id()?;
            return Ok(transaction.reidentified(producer_id, expected, timeout_ms, now));
        }
        transaction.initialized(expected, timeout_ms, now)
    }

    /// Checks the timeout of a request.
    fn check_timeout(&self, request: &InitProducerId) -> Result<i32, ErrorCode> {
        if request.transactional_id.is_empty() {
            Err(ErrorCode::InvalidRequest)
        } else if request.two_phase_commit && !self.config.two_phase_commit {
            Err(ErrorCode::TransactionalIdAuthorizationFailed)
        } else if request.keep_prepared {
            Err(ErrorCode::UnsupportedVersion)
        } else if request.two_phase_commit {
            Ok(NO_TIMEOUT)
        } else if (1..=self.config.max_timeout_ms).contains(&request.timeout_ms) {
            Ok(request.timeout_ms)
        } else {
            Err(ErrorCode::InvalidTransactionTimeout)
        }
    }

    /// Aborts an open transaction and fences its producer.
    fn fenced(&self, transaction: &Transaction, now: Timestamp) -> Result<Transaction, ErrorCode> {
        let version = self.cluster.transaction_version();
        let next_producer_id = if version >= EPOCH_BUMP_FROM {
            self.next_producer_id(transaction)?
        } else {
            ProducerId::NONE
        };
        Ok(transaction.fenced(version, next_producer_id, now))
    }

    // ── partitions ──────────────────────────────────────────────────────────

    /// The transaction of a producer, after checking its id and epoch.
    fn of_producer(&self, who: &TransactionalProducer) -> Result<&Transaction, ErrorCode> {
        if who.transactional_id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let known = self.transactions.get(&who.transactional_id);
        known.ok_or(ErrorCode::InvalidProducerIdMapping)
    }

    fn add_partitions(
        &self,
        now: Now,
        ticket: Ticket,
        who: &TransactionalProducer,
        partitions: Vec<TopicPartition>,
        client_version: i16,
    ) -> Out {
        let done = |error| Decision::answer(ticket, Answer::Done(error));
        let transaction = match self.of_producer(who) {
            Ok(transaction) => transaction,
            Err(error) => return done(error),
        };
        if transaction.state.is_prepared() {
            // This check comes first, because the client may already have the next id.
            return done(ErrorCode::ConcurrentTransactions);
        }
        if let Err(error) = check_producer(transaction, who.producer) {
            return done(error);
        }
        let is_ongoing = transaction.state == TransactionState::Ongoing;
        if is_ongoing && partitions.iter().all(|added| transaction.partitions.contains(added)) {
            return done(ErrorCode::None);
        }
        let next = transaction.with_partitions(partitions, client_version, now.wall);
        self.step(&who.transactional_id, next, ticket, Answer::Done(ErrorCode::None))
    }

    fn verify_partitions(
        &self,
        who: &TransactionalProducer,
        partitions: &[TopicPartition],
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let transaction = self.of_producer(who)?;
        check_producer(transaction, who.producer)?;
        if transaction.state.is_prepared() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        let verified = partitions.iter().map(|partition| {
            if transaction.partitions.contains(partition) {
                ErrorCode::None
            } else {
                ErrorCode::TransactionAbortable
            }
        });
        Ok(verified.collect())
    }

    // ── the end ─────────────────────────────────────────────────────────────

    fn end(
        &self,
        now: Timestamp,
        ticket: Ticket,
        who: &TransactionalProducer,
        commit: bool,
        client_version: i16,
    ) -> Result<Out, ErrorCode> {
        let transaction = self.of_producer(who)?;
        let bumps = client_version >= EPOCH_BUMP_FROM;
        // The response contains no producer for clients that keep their epoch.
        let answer = |producer| {
            Answer::Producer(Ok(if bumps { producer } else { ProducerIdAndEpoch::NONE }))
        };
        let ending = if bumps {
            transaction.check_end_with_bump(who.producer, commit)?
        } else {
            transaction.check_end(who.producer, commit)?
        };
        if ending == Ending::Repeated {
            return Ok(Decision::answer(ticket, answer(transaction.producer())));
        }
        let next_producer_id =
            if bumps { self.next_producer_id(transaction)? } else { ProducerId::NONE };
        let prepared = transaction.prepared(commit, client_version, next_producer_id, now);
        let completed = prepared.completed(now);
        let answer = answer(completed.producer());
        if prepared.partitions.is_empty() {
            let steps = [prepared, completed].into_iter();
            let records = steps.map(|next| self.record(&who.transactional_id, Some(next)));
            return Ok(Decision {
                atomic: false,
                ..Decision::atomic(records.collect(), ticket, answer)
            });
        }
        Ok(self.step(&who.transactional_id, prepared, ticket, answer))
    }

    /// Completes a transaction after its markers were written. Markers of earlier transactions are
    /// ignored.
    fn markers_written(
        &self,
        now: Now,
        ticket: Ticket,
        transactional_id: &Arc<str>,
        producer: ProducerIdAndEpoch,
    ) -> Out {
        let transaction = self.transactions.get(transactional_id);
        let awaited = transaction
            .filter(|transaction| transaction.state.is_prepared())
            .filter(|transaction| transaction.producer() == producer);
        let completed = awaited.map(|transaction| transaction.completed(now.wall));
        let record = completed.map(|completed| self.record(transactional_id, Some(completed)));
        Decision::atomic(record.into_iter().collect(), ticket, Answer::Done(ErrorCode::None))
    }

    // ── administration ──────────────────────────────────────────────────────

    fn list(&self, now: Timestamp, filter: &Filter) -> Vec<Listing> {
        let is_listed = |transaction: &Transaction| {
            let age_ms = now.0.saturating_sub(transaction.started.0);
            (filter.producer_ids.is_empty()
                || filter.producer_ids.contains(&transaction.producer_id))
                && filter.states.as_ref().is_none_or(|states| states.contains(&transaction.state))
                && filter.older_than_ms.is_none_or(|older_than_ms| age_ms > older_than_ms)
        };
        let unchanged = self.transactions.iter().filter(|(id, _)| !self.undo.is_changed(id));
        let changed = self.undo.changed_from(Arc::default());
        let committed = unchanged.chain(changed.filter_map(|(id, value)| Some((id, value?))));
        let listed = committed.filter(|(_, transaction)| is_listed(transaction));
        let listing = |(id, transaction): (&Arc<str>, &Transaction)| Listing {
            transactional_id: id.clone(),
            producer_id: transaction.producer_id,
            state: transaction.state,
        };
        listed.map(listing).collect()
    }

    // ── time ────────────────────────────────────────────────────────────────

    /// Aborts transactions that are open for longer than their timeout.
    fn abort_timed_out(&self, now: Timestamp, out: &mut Out) {
        let due = self.timeouts.iter().take_while(|(times_out_at, _)| *times_out_at < now);
        for (_, id) in due {
            let transaction = self.transactions.get(id);
            debug_assert!(
                transaction.is_some_and(|it| it.times_out_at().is_some()),
                "a timeout ends with its transaction: {id}"
            );
            // If no new producer id is available, the next check retries.
            if let Some(Ok(aborted)) = transaction.map(|it| self.fenced(it, now)) {
                out.notices.push(Notice::News(timeout_notice(id, &aborted)));
                out.effects.extend(Markers::of(id, &aborted));
                out.records.push(self.record(id, Some(aborted)));
            }
        }
    }

    /// As [`Self::abort_timed_out`], for one transaction and before its time.
    fn time_out(&self, now: Timestamp, ticket: Ticket, id: &Arc<str>) -> Result<Out, ErrorCode> {
        let transaction = self.transactions.get(id).ok_or(ErrorCode::TransactionalIdNotFound)?;
        transaction.times_out_at().ok_or(ErrorCode::InvalidTxnState)?;
        let aborted = self.fenced(transaction, now)?;
        let answer = Answer::Producer(Ok(aborted.producer()));
        Ok(self.step(id, aborted, ticket, answer))
    }

    /// Deletes transactional ids that were not used for the expiration time.
    fn forget_unused(&self, now: Timestamp) -> impl Iterator<Item = TransactionRecord> {
        let expiration_ms = i64::try_from(self.config.id_expiration.as_millis());
        let since = Timestamp(now.0.saturating_sub(expiration_ms.unwrap_or(i64::MAX)));
        let transactions = self.transactions.iter();
        let unused =
            transactions.filter(move |(_, transaction)| transaction.is_unused_since(since));
        unused.map(|(id, _)| self.record(id, None))
    }
}

impl ShardMachine for TransactionMachine {
    const TOPIC: &'static str = TRANSACTION_TOPIC;

    /// Some markers may have been written before. All are written again.
    fn activate(&mut self, _now: Now) -> Vec<Markers> {
        self.transactions.iter().filter_map(|(id, it)| Markers::of(id, it)).collect()
    }
}

impl Machine for TransactionMachine {
    type Command = Command;
    type Record = TransactionRecord;
    type Answer = Answer;
    type Effect = Markers;
    type Error = !;

    const SKIPS_UNWRITABLE: bool = true;

    fn decide(&mut self, now: Now, ticket: Ticket, command: Command) -> Out {
        match command {
            Command::InitProducerId(request) => self.init_producer_id(now, ticket, &request),
            Command::AddPartitions(AddPartitions { producer, partitions, client_version }) => {
                self.add_partitions(now, ticket, &producer, partitions, client_version)
            }
            Command::VerifyPartitions(VerifyPartitions { producer, partitions }) => {
                let verified = self.verify_partitions(&producer, &partitions);
                Decision::answer(ticket, Answer::Verified(verified))
            }
            Command::End(End { producer, commit, client_version }) => self
                .end(now.wall, ticket, &producer, commit, client_version)
                .unwrap_or_else(|error| Decision::answer(ticket, Answer::Producer(Err(error)))),
            Command::MarkersWritten(MarkersWritten { transactional_id, producer }) => {
                self.markers_written(now, ticket, &transactional_id, producer)
            }
            Command::TimeOut(TimeOut(id)) => self
                .time_out(now.wall, ticket, &id)
                .unwrap_or_else(|error| Decision::answer(ticket, Answer::Producer(Err(error)))),
            Command::Describe(Describe(id)) => {
                let committed = self.undo.committed(&id, self.transactions.get(&id));
                Decision::read(ticket, Answer::Described(committed.cloned()))
            }
            Command::List(List(filter)) => {
                Decision::read(ticket, Answer::Listed(self.list(now.wall, &filter)))
            }
        }
    }

    fn replay(&mut self, offset: Offset, record: &TransactionRecord) -> Result<(), !> {
        let TransactionRecord::Transaction { transactional_id: id, value, .. } = record else {
            return Ok(());
        };
        let before = match value {
            Some(value) => self.transactions.insert(id.clone(), value.clone()),
            None => self.transactions.remove(id),
        };
        if let Some(at) = before.as_ref().and_then(Transaction::times_out_at) {
            self.timeouts.remove(&(at, id.clone()));
        }
        if let Some(at) = value.as_ref().and_then(Transaction::times_out_at) {
            self.timeouts.insert((at, id.clone()));
        }
        self.undo.record(offset, || id.clone(), before);
        Ok(())
    }

    fn committed(&mut self, high_watermark: Offset) {
        self.undo.commit(high_watermark);
    }

    fn refused(&mut self, _now: Now, decision: Out, refusal: Refusal) -> Out {
        let error = match refusal {
            Refusal::Unavailable => ErrorCode::CoordinatorNotAvailable,
            // The last three concern records of producers, which these are not.
            Refusal::Unwritable
            | Refusal::InvalidProducerEpoch
            | Refusal::CoordinatorFenced
            | Refusal::InvalidTransaction => ErrorCode::UnknownServerError,
        };
        // The decision itself has not changed the state, so nothing has to be undone. Of several
        // records some may be written, and only these have ended their transactions.
        let written = decision.records.iter().filter_map(|record| match record {
            TransactionRecord::Transaction { transactional_id: id, value: Some(value), .. } => {
                (self.transactions.get(id) == Some(value)).then_some((id, value))
            }
            _ => None,
        });
        let effects = written.clone().filter_map(|(id, value)| Markers::of(id, value)).collect();
        // Only timeouts have notices.
        let timed_out = written.filter(|_| !decision.notices.is_empty());
        let notices =
            timed_out.map(|(id, aborted)| Notice::News(timeout_notice(id, aborted))).collect();
        let failed = |answer| match answer {
            Answer::Producer(_) => Answer::Producer(Err(error)),
            Answer::Done(_) => Answer::Done(error),
            other => other,
        };
        let answers = decision.answers.into_iter();
        let answers = answers.map(|(ticket, answer)| (ticket, failed(answer))).collect();
        Decision { answers, effects, notices, ..Decision::nothing() }
    }

    fn deadline(&self) -> Option<Duration> {
        let timeout = (!self.timeouts.is_empty()).then_some(self.next_timeout_check);
        let expiration = (!self.transactions.is_empty()).then_some(self.next_expiration_check);
        timeout.into_iter().chain(expiration).min()
    }

    fn expire(&mut self, now: Now) -> Out {
        let mut out = Decision { atomic: false, ..Decision::nothing() };
        if self.next_timeout_check <= now.monotonic {
            self.abort_timed_out(now.wall, &mut out);
            self.next_timeout_check = now.monotonic + self.config.timeout_check_interval;
        }
        if self.next_expiration_check <= now.monotonic {
            out.records.extend(self.forget_unused(now.wall));
            self.next_expiration_check = now.monotonic + self.config.expiration_check_interval;
        }
        out
    }
}

fn timeout_notice(transactional_id: &str, transaction: &Transaction) -> String {
    format!(
        "Aborting the transaction of {} (producer id {}): it timed out after {} ms",
        Quoted(transactional_id),
        transaction.producer_id,
        transaction.timeout_ms
    )
}

/// Checks the id and epoch of a producer.
fn check_producer(transaction: &Transaction, who: ProducerIdAndEpoch) -> Result<(), ErrorCode> {
    if transaction.producer_id != who.id {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    if transaction.epoch != who.epoch {
        return Err(ErrorCode::ProducerFenced);
    }
    Ok(())
}
