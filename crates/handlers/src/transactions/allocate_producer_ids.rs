//! AllocateProducerIds: a broker needs more producer ids (KIP-730).

use ottla_metadata::controller::AllocateProducerIds;
use ottla_protocol::messages::allocate_producer_ids_request::AllocateProducerIdsRequest;
use ottla_protocol::messages::allocate_producer_ids_response::AllocateProducerIdsResponse;
use ottla_types::BrokerId;

use crate::RequestContext;
use crate::controller_call::check_active;

/// Has the controller allocate a block.
pub async fn handle(
    context: &RequestContext<'_>,
    request: AllocateProducerIdsRequest,
) -> AllocateProducerIdsResponse {
    if let Err(error) = check_active(context) {
        return error.into();
    }
    let (broker, epoch) = (BrokerId(request.broker_id), request.broker_epoch);
    match context.broker.controller.submit(AllocateProducerIds { broker, epoch }).await {
        Ok(block) => AllocateProducerIdsResponse {
            producer_id_start: block.first.0,
            producer_id_len: block.len,
            ..Default::default()
        },
        Err(error) => error.into(),
    }
}
