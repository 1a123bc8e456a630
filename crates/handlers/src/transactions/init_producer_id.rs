//! InitProducerId (22): gives a producer its id and epoch (KIP-98).
//!
//! An idempotent producer always gets a new id. It increments its epoch itself (KIP-360) and sends
//! this request again when there are none left. The epochs of a transactional producer are
//! determined by its coordinator.

use std::sync::Arc;

use ottla_broker::events::Event;
use ottla_coordinator::transaction::command::InitProducerId;
use ottla_coordinator::transaction::state::ProducerIdAndEpoch;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use ottla_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use ottla_types::{ProducerEpoch, ProducerId};

use crate::RequestContext;

/// First version whose clients know PRODUCER_FENCED.
const FENCED_FROM: i16 = 4;

/// Answers an InitProducerId.
pub async fn handle(
    context: &RequestContext<'_>,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    match init(context, &request).await {
        Ok(producer) => InitProducerIdResponse {
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0,
            ..InitProducerIdResponse::default()
        },
        Err(error) => context.fenced_error(FENCED_FROM, error).into(),
    }
}

async fn init(
    context: &RequestContext<'_>,
    request: &InitProducerIdRequest,
) -> Result<ProducerIdAndEpoch, ErrorCode> {
    let expected = expected(request)?;
    let Some(transactional_id) = &request.transactional_id else {
        let id = context.broker.producer_ids.next().await?;
        return Ok(ProducerIdAndEpoch { id, epoch: ProducerEpoch(0) });
    };
    let command = || InitProducerId {
        transactional_id: Arc::from(transactional_id),
        timeout_ms: request.transaction_timeout_ms,
        two_phase_commit: request.enable2_pc,
        keep_prepared: request.keep_prepared_txn,
        expected,
    };
    let producer = context.submit_for_producer(transactional_id, command).await?;
    if expected.is_none() {
        let ProducerIdAndEpoch { id, epoch } = producer;
        context.emit(|| Event::ProducerInitialized { transactional_id, id, epoch });
    }
    Ok(producer)
}

/// The current id and epoch of the client, if it has them. One without the other is an error.
fn expected(request: &InitProducerIdRequest) -> Result<Option<ProducerIdAndEpoch>, ErrorCode> {
    match (ProducerId(request.producer_id), ProducerEpoch(request.producer_epoch)) {
        (ProducerId::NONE, ProducerEpoch::NONE) => Ok(None),
        (ProducerId::NONE, _) | (_, ProducerEpoch::NONE) => Err(ErrorCode::InvalidRequest),
        (id, epoch) => Ok(Some(ProducerIdAndEpoch { id, epoch })),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_without_an_epoch_is_refused() {
        let expected = |producer_id, producer_epoch| {
            let request =
                InitProducerIdRequest { producer_id, producer_epoch, ..Default::default() };
            expected(&request).map(|expected| expected.is_some())
        };
        assert_eq!(expected(-1, -1), Ok(false));
        assert_eq!(expected(5, 0), Ok(true));
        assert_eq!(expected(5, -1), Err(ErrorCode::InvalidRequest));
        assert_eq!(expected(-1, 3), Err(ErrorCode::InvalidRequest));
    }

    #[test]
    fn version_6_is_served_if_unstable_versions_are_enabled() {
        let node = crate::testing::node::Node::start(&[("unstable.api.versions.enable", "true")]);
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        let response: InitProducerIdResponse = node.client().call(6, &request);
        assert_eq!((response.error_code, response.ongoing_txn_producer_id), (0, -1));
    }
}
