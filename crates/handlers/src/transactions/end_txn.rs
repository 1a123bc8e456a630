//! EndTxn (26): commits or aborts a transaction. The response is sent when the outcome is
//! committed; the markers are written afterwards.

use ottla_coordinator::transaction::command::End;
use ottla_coordinator::transaction::state::ProducerIdAndEpoch;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::end_txn_request::EndTxnRequest;
use ottla_protocol::messages::end_txn_response::EndTxnResponse;
use ottla_types::ProducerId;

use super::producer;
use crate::RequestContext;

/// First version whose clients know PRODUCER_FENCED.
const FENCED_FROM: i16 = 2;
/// First version whose clients read a new epoch from the response (`transaction.version` 2).
const EPOCH_BUMP_FROM: i16 = 5;

/// Handles EndTxn.
pub async fn handle(context: &RequestContext<'_>, request: EndTxnRequest) -> EndTxnResponse {
    // A producer that ends its transaction has given up any offsets that have not arrived.
    context.broker.announced_offsets.arrive(ProducerId(request.producer_id));
    match end(context, &request).await {
        Ok(producer) => EndTxnResponse {
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0,
            ..EndTxnResponse::default()
        },
        Err(error) => context.fenced_error(FENCED_FROM, error).into(),
    }
}

async fn end(
    context: &RequestContext<'_>,
    request: &EndTxnRequest,
) -> Result<ProducerIdAndEpoch, ErrorCode> {
    let bumps_epoch = context.api_version >= EPOCH_BUMP_FROM;
    let command = || End {
        producer: producer(&request.transactional_id, request.producer_id, request.producer_epoch),
        commit: request.committed,
        client_version: if bumps_epoch { 2 } else { 0 },
    };
    context.submit_for_producer(&request.transactional_id, command).await
}
