//! Commands to the transactions of one shard, and their responses. `[P]`

use std::sync::Arc;

use ottla_metadata::replicated::commands;
use ottla_protocol::ErrorCode;
use ottla_types::{ProducerId, SortedSet, TopicPartition};

use super::TransactionMachine;
use super::state::{ProducerIdAndEpoch, Transaction, TransactionState};

commands! {
    for TransactionMachine;

    InitProducerId => Producer(Result<ProducerIdAndEpoch, ErrorCode>),
    AddPartitions => Done(ErrorCode),
    VerifyPartitions => Verified(Result<Vec<ErrorCode>, ErrorCode>),
    End => Producer(Result<ProducerIdAndEpoch, ErrorCode>),
    MarkersWritten => Done(ErrorCode),
    TimeOut => Producer(Result<ProducerIdAndEpoch, ErrorCode>),
    Describe => Described(Option<Transaction>),
    List => Listed(Vec<Listing>),
}

/// AddPartitionsToTxn and AddOffsetsToTxn.
#[derive(Clone, Debug)]
pub struct AddPartitions {
    /// The transaction's producer.
    pub producer: TransactionalProducer,
    /// Partitions; all exist.
    pub partitions: Vec<TopicPartition>,
    /// `transaction.version` of the client: 0 or 2.
    pub client_version: i16,
}

/// AddPartitionsToTxn that only checks whether partitions are in the transaction.
#[derive(Clone, Debug)]
pub struct VerifyPartitions {
    /// The transaction's producer.
    pub producer: TransactionalProducer,
    /// The partitions.
    pub partitions: Vec<TopicPartition>,
}

/// EndTxn.
#[derive(Clone, Debug)]
pub struct End {
    /// The transaction's producer.
    pub producer: TransactionalProducer,
    /// True to commit, false to abort.
    pub commit: bool,
    /// `transaction.version` of the client: 0 or 2.
    pub client_version: i16,
}

/// All [`Markers`] of a transaction are written, except for deleted partitions.
#[derive(Clone, Debug)]
pub struct MarkersWritten {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The producer in the markers.
    pub producer: ProducerIdAndEpoch,
}

/// Lets an open transaction time out now. The answer is the producer in its markers, or
/// `INVALID_TXN_STATE` if the id has no transaction that could time out.
#[derive(Clone, Debug)]
pub struct TimeOut(pub Arc<str>);

/// DescribeTransactions for one id.
#[derive(Clone, Debug)]
pub struct Describe(pub Arc<str>);

/// ListTransactions.
#[derive(Clone, Debug)]
pub struct List(pub Filter);

/// A request for a producer id and epoch.
#[derive(Clone, Debug)]
pub struct InitProducerId {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// Timeout of its transactions in milliseconds.
    pub timeout_ms: i32,
    /// Its transactions are part of a two-phase commit and do not time out (KIP-939).
    pub two_phase_commit: bool,
    /// An open transaction stays open (KIP-939).
    pub keep_prepared: bool,
    /// The producer's current id and epoch, if it continues after an error (KIP-360).
    pub expected: Option<ProducerIdAndEpoch>,
}

/// A producer with its transactional id.
#[derive(Clone, Debug)]
pub struct TransactionalProducer {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// Its id and epoch, according to the client.
    pub producer: ProducerIdAndEpoch,
}

/// Selects transactions for a list. Empty and missing fields select all.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Only transactions of these producers.
    pub producer_ids: Vec<ProducerId>,
    /// Only transactions in one of these states.
    pub states: Option<Vec<TransactionState>>,
    /// Only transactions that began more than so many milliseconds ago (KIP-994).
    pub older_than_ms: Option<i64>,
}

/// Responses to commands.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// To InitProducerId and End: the producer's new id and epoch. For End, `NONE` if the client
    /// keeps its epoch.
    Producer(Result<ProducerIdAndEpoch, ErrorCode>),
    /// To AddPartitions and MarkersWritten.
    Done(ErrorCode),
    /// To VerifyPartitions: a result for each partition in order, or one error for all.
    Verified(Result<Vec<ErrorCode>, ErrorCode>),
    /// To Describe; `None` if the id is unknown.
    Described(Option<Transaction>),
    /// To List, in no particular order.
    Listed(Vec<Listing>),
}

/// A transaction in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// Its producer.
    pub producer_id: ProducerId,
    /// Its state.
    pub state: TransactionState,
}

/// The markers that end a transaction. They are written after the record with the outcome is
/// committed. Then [`MarkersWritten`] completes the transaction.
///
/// The coordinator epoch in each marker is the shard's leader epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Markers {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The producer in the markers.
    pub producer: ProducerIdAndEpoch,
    /// True to commit, false to abort.
    pub commit: bool,
    /// The partitions to write them to.
    pub partitions: Arc<SortedSet<TopicPartition>>,
    /// `transaction.version`, which determines how partitions check the epoch.
    pub transaction_version: i16,
}

impl Markers {
    /// The markers that a transaction waits for, if its outcome is decided.
    pub fn of(transactional_id: &Arc<str>, transaction: &Transaction) -> Option<Self> {
        transaction.state.is_prepared().then(|| Self {
            transactional_id: transactional_id.clone(),
            producer: transaction.producer(),
            commit: transaction.state == TransactionState::PrepareCommit,
            partitions: transaction.partitions.clone(),
            transaction_version: transaction.client_version,
        })
    }
}
