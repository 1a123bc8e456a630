//! PushTelemetry: stores the latest values of a client's metrics.

use std::borrow::Cow;

use ottla_broker::telemetry::{Push, PushHeader};
use ottla_config::keys;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::push_telemetry_request::PushTelemetryRequest;
use ottla_protocol::messages::push_telemetry_response::PushTelemetryResponse;
use ottla_records::compression::{Codec, decompress};
use tracing::debug;

use super::with_sender;
use crate::RequestContext;

/// Takes the metrics that the client was asked for.
pub async fn handle(
    context: &RequestContext<'_>,
    request: PushTelemetryRequest,
) -> PushTelemetryResponse {
    push(context, &request).err().unwrap_or(ErrorCode::None).into()
}

fn push(context: &RequestContext<'_>, request: &PushTelemetryRequest) -> Result<(), ErrorCode> {
    let instance = request.client_instance_id;
    // Kafka reserves the first two ids.
    if instance.as_u128() <= 1 {
        return Err(ErrorCode::InvalidRequest);
    }
    let max_bytes = context.broker.config.current().get(keys::TELEMETRY_MAX_BYTES);
    let max_bytes = usize::try_from(max_bytes).unwrap_or(0);
    let codec = match Codec::from_id(request.compression_type.into()) {
        None => Err(ErrorCode::UnsupportedCompressionType),
        Some(_) if request.metrics.len() > max_bytes => Err(ErrorCode::TelemetryTooLarge),
        Some(codec) => Ok(codec),
    };
    let header = PushHeader {
        subscription_id: request.subscription_id,
        is_terminating: request.terminating,
        payload_error: codec.err(),
    };
    let now = context.received;
    let assignment =
        with_sender(context, instance, |all, sender| all.accept_push(sender, &header, now))?;
    let invalid = |reason: &dyn std::fmt::Display| {
        debug!("Invalid metrics from {}: {reason}", context.connection);
        ErrorCode::InvalidRecord
    };
    let data: Cow<'_, [u8]> = match codec? {
        _ if request.metrics.is_empty() => return Ok(()),
        Codec::None => Cow::Borrowed(&request.metrics),
        codec => {
            decompress(codec, &request.metrics, max_bytes).map_err(|error| invalid(&error))?.into()
        }
    };
    let push = Push::parse(&data, &assignment).map_err(|_| invalid(&"they are not OTLP"))?;
    context.broker.telemetry.instances().store(instance, push);
    Ok(())
}
