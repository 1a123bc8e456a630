//! APIs for transactions and the state of producers.

pub mod add_offsets_to_txn;
pub mod add_partitions_to_txn;
pub mod allocate_producer_ids;
pub mod describe_producers;
pub mod describe_transactions;
pub mod end_txn;
pub(super) mod gather;
pub mod init_producer_id;
pub mod list_transactions;
#[cfg(test)]
mod tests;
pub mod txn_offset_commit;
pub mod verification;
pub mod write_txn_markers;

use std::sync::Arc;

use ottla_coordinator::transaction::TransactionMachine;
use ottla_coordinator::transaction::command::TransactionalProducer;
use ottla_coordinator::transaction::state::ProducerIdAndEpoch;
use ottla_metadata::replicated::TypedCommand;
use ottla_protocol::{ErrorCode, Str};
use ottla_types::{ProducerEpoch, ProducerId};

use crate::RequestContext;

impl RequestContext<'_> {
    /// Sends a command to the coordinator of a transactional id, if this broker leads it.
    pub async fn submit_to_transaction<C: TypedCommand<TransactionMachine>>(
        &self,
        transactional_id: &str,
        command: C,
    ) -> Result<C::Answer, ErrorCode> {
        self.broker.transactions.submit(&self.image(), transactional_id, command).await
    }

    /// Submits a command that returns a producer. The controller is asked only if the coordinator
    /// needs a new producer id and this broker has none left.
    async fn submit_for_producer<C>(
        &self,
        transactional_id: &str,
        command: impl Fn() -> C,
    ) -> Result<ProducerIdAndEpoch, ErrorCode>
    where
        C: TypedCommand<TransactionMachine, Answer = Result<ProducerIdAndEpoch, ErrorCode>>,
    {
        let mut answer = self.submit_to_transaction(transactional_id, command()).await?;
        if answer == Err(ErrorCode::CoordinatorLoadInProgress) {
            self.broker.producer_ids.replenish().await?;
            answer = self.submit_to_transaction(transactional_id, command()).await?;
        }
        answer
    }

    /// Replaces PRODUCER_FENCED for clients that do not know it.
    fn fenced_error(&self, version: i16, error: ErrorCode) -> ErrorCode {
        match error {
            ErrorCode::ProducerFenced if self.api_version < version => {
                ErrorCode::InvalidProducerEpoch
            }
            error => error,
        }
    }
}

/// The producer of a request, copied from it.
fn producer(transactional_id: &Str, id: i64, epoch: i16) -> TransactionalProducer {
    TransactionalProducer {
        transactional_id: Arc::from(transactional_id),
        producer: ProducerIdAndEpoch { id: ProducerId(id), epoch: ProducerEpoch(epoch) },
    }
}
