//! Operations on share partitions as entries of requests to other brokers.

use std::mem::discriminant;

use ottla_groups::share::state::{Operation, Outcome, SharePartitionKey, StateRequest};
use ottla_network::client::{CallError, NodeClients};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::requests;
use ottla_types::{Sort as _, SortedMap, TopicPartition};

use crate::batcher::Entry;

/// Upper estimates for an entry without batches, and for a batch.
const ENTRY_BYTES: usize = 48;
const BATCH_BYTES: usize = 20;

/// An operation for a share coordinator on another broker.
#[derive(Debug)]
pub struct StateEntry {
    /// The coordinator's partition of `__share_group_state`.
    pub shard: TopicPartition,
    pub key: SharePartitionKey,
    pub operation: Operation,
}

impl Entry for StateEntry {
    type Outcome = Outcome;
    type Key = SharePartitionKey;

    fn partition(&self) -> &TopicPartition {
        &self.shard
    }

    fn key(&self) -> SharePartitionKey {
        self.key.clone()
    }

    fn estimated_size(&self) -> usize {
        let Operation::Write(write) = &self.operation else { return ENTRY_BYTES };
        ENTRY_BYTES + write.batches.len() * BATCH_BYTES
    }

    fn fits(&self, other: &Self) -> bool {
        self.key.group_id == other.key.group_id
            && discriminant(&self.operation) == discriminant(&other.operation)
    }

    async fn exchange(
        clients: &NodeClients,
        to: (&str, u16),
        entries: &[Self],
    ) -> Result<Vec<Outcome>, CallError> {
        use requests::{
            DeleteShareGroupState as Delete, InitializeShareGroupState as Initialize,
            ReadShareGroupState as Read, ReadShareGroupStateSummary as ReadSummary,
            WriteShareGroupState as Write,
        };
        let mut all: Vec<_> = entries.iter().map(|entry| (&entry.key, &entry.operation)).collect();
        all.order_by_key(|(key, _)| key.topic_id);
        let Some((_, kind)) = all.first() else { return Ok(Vec::new()) };
        macro_rules! call {
            ($api:ident) => {
                $api::outcomes(&clients.call(to, &$api::of(&all)).await?)
            };
        }
        let outcomes = match kind {
            Operation::Initialize { .. } => call!(Initialize),
            Operation::Read(_) => call!(Read),
            Operation::Write(_) => call!(Write),
            Operation::Delete => call!(Delete),
            Operation::ReadSummary => call!(ReadSummary),
        };
        let mut outcomes = SortedMap::from_iter(outcomes);
        let in_order = entries.iter().map(|Self { key, .. }| {
            outcomes.remove(&(key.topic_id, key.partition)).ok_or(ErrorCode::UnknownServerError)?
        });
        Ok(in_order.collect())
    }

    fn has_stalled(outcome: &Outcome) -> bool {
        outcome.as_ref().is_err_and(|error| error.code == ErrorCode::CoordinatorNotAvailable)
    }
}
