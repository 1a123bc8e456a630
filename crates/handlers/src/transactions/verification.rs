//! Verifies with the coordinator of a transaction that it includes a partition, before its first
//! batch is appended there (KIP-890). Otherwise a batch that arrives after the end of its
//! transaction would begin another one, which would stay open.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::entries::VerificationEntry;
use ottla_broker::error_code::partition_error;
use ottla_config::keys;
use ottla_coordinator::shard_of;
use ottla_coordinator::transaction::TRANSACTION_TOPIC;
use ottla_coordinator::transaction::command::{
    AddPartitions, TransactionalProducer, VerifyPartitions,
};
use ottla_partition::Partition;
use ottla_protocol::ErrorCode;
use ottla_storage::log::VerificationGuard;
use ottla_system::sys::clock::sleep;
use ottla_types::TopicPartition;

use crate::RequestContext;

/// First pause before a transaction is verified again whose markers are being written. It doubles
/// each time.
const FIRST_PAUSE: Duration = Duration::from_millis(1);

/// What a client expects of the broker, depending on the version of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    /// It has added the partition to the transaction.
    Adds,
    /// It has added the partition, and knows TRANSACTION_ABORTABLE.
    AddsAndAborts,
    /// The broker adds the partition (`transaction.version` 2).
    LeavesItToTheBroker,
}

impl Client {
    /// The sender of a Produce with this version.
    pub fn of_produce(version: i16) -> Self {
        match version {
            ..11 => Self::Adds,
            11 => Self::AddsAndAborts,
            12.. => Self::LeavesItToTheBroker,
        }
    }

    /// The sender of a TxnOffsetCommit with this version.
    pub fn of_txn_offset_commit(version: i16) -> Self {
        match version {
            ..4 => Self::Adds,
            4 => Self::AddsAndAborts,
            5.. => Self::LeavesItToTheBroker,
        }
    }

    fn client_error(self, error: ErrorCode) -> ErrorCode {
        match error {
            ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
            ErrorCode::TransactionAbortable if self == Self::Adds => ErrorCode::InvalidTxnState,
            error => error,
        }
    }
}

/// A partition that a transaction writes to.
#[derive(Clone, Debug)]
pub struct Target {
    /// The partition.
    pub partition: Arc<Partition>,
    /// First sequence number of the batch; -1 for none.
    pub sequence: i32,
}

/// Returns the guard for an append to each partition, in order, or the error if the transaction may
/// not write to it.
pub async fn verify(
    context: &RequestContext<'_>,
    who: &TransactionalProducer,
    client: Client,
    targets: &[Target],
) -> Vec<Result<VerificationGuard, ErrorCode>> {
    let config = context.broker.config.current();
    let adds = client == Client::LeavesItToTheBroker;
    if !adds && !config.get(keys::TRANSACTION_PARTITION_VERIFICATION_ENABLE) {
        return vec![Ok(VerificationGuard::DISABLED); targets.len()];
    }
    let clock = &context.broker.clock;
    let timeout = config.millis(keys::ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MAX_MS);
    let longest = config.millis(keys::ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MS);
    let deadline = clock.monotonic() + timeout;
    let mut pause = FIRST_PAUSE.min(longest);
    loop {
        let verified = verify_once(context, who, client, targets).await;
        // Clients begin the next transaction while the markers of the last one are being written.
        // Waiting is faster than a retry of the client.
        let waits = adds && verified.contains(&Err(ErrorCode::ConcurrentTransactions));
        if !waits || clock.monotonic() >= deadline {
            return verified;
        }
        sleep(pause).await;
        pause = (pause * 2).min(longest);
    }
}

async fn verify_once(
    context: &RequestContext<'_>,
    who: &TransactionalProducer,
    client: Client,
    targets: &[Target],
) -> Vec<Result<VerificationGuard, ErrorCode>> {
    let adds = client == Client::LeavesItToTheBroker;
    let begin = |target: &Target| {
        let begun = target.partition.begin_verification(
            (who.producer.id, who.producer.epoch),
            target.sequence,
            context.connection.peer.port(),
            adds,
        );
        begun.map_err(|error| partition_error(&error))
    };
    let mut verified: Vec<_> = targets.iter().map(begin).collect();
    // Only partitions in which the transaction is not open yet must be verified.
    let is_asked = |guard: &Result<_, _>| guard.is_ok_and(|guard| guard != VerificationGuard::NONE);
    let asked: Vec<TopicPartition> = targets
        .iter()
        .zip(&verified)
        .filter(|(_, guard)| is_asked(guard))
        .map(|(target, _)| target.partition.name().clone())
        .collect();
    if asked.is_empty() {
        return verified;
    }
    let mut errors = verify_with_coordinator(context, who, adds, asked).await.into_iter();
    for guard in verified.iter_mut().filter(|guard| is_asked(guard)) {
        match errors.next() {
            Some(ErrorCode::None) => {}
            Some(error) => *guard = Err(client.client_error(error)),
            None => *guard = Err(ErrorCode::UnknownServerError),
        }
    }
    verified
}

/// Returns an error for each partition, in order.
async fn verify_with_coordinator(
    context: &RequestContext<'_>,
    who: &TransactionalProducer,
    adds: bool,
    partitions: Vec<TopicPartition>,
) -> Vec<ErrorCode> {
    let (image, others) = (context.image(), &context.broker.other_brokers);
    let count = image.topic(TRANSACTION_TOPIC).map_or(0, |topic| topic.partitions.len());
    let shard = shard_of(&who.transactional_id, count);
    let (producer, count) = (who.clone(), partitions.len());
    if let Some(shard) = shard
        && let Some(coordinator) = others.other_leader(&image, TRANSACTION_TOPIC, shard)
    {
        let shard = TopicPartition::new(TRANSACTION_TOPIC, shard);
        let entry = VerificationEntry { shard, who: producer, verify_only: !adds, partitions };
        let errors = match others.endpoint(&image, coordinator) {
            Some(to) => others.verifications.send(to, vec![entry]).await.pop().flatten(),
            None => None,
        };
        return errors.unwrap_or_else(|| vec![ErrorCode::NetworkException; count]);
    }
    let id = &who.transactional_id;
    let errors = if adds {
        let command = AddPartitions { producer, partitions, client_version: 2 };
        context.submit_to_transaction(id, command).await.map(|error| vec![error; count])
    } else {
        context.submit_to_transaction(id, VerifyPartitions { producer, partitions }).await.flatten()
    };
    errors.unwrap_or_else(|error| vec![error; count])
}
