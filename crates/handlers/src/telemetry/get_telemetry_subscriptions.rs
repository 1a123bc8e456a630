//! GetTelemetrySubscriptions: which metrics a client must push, and how often.

use ottla_config::keys;
use ottla_protocol::messages::get_telemetry_subscriptions_request::GetTelemetrySubscriptionsRequest;
use ottla_protocol::messages::get_telemetry_subscriptions_response::GetTelemetrySubscriptionsResponse;
use ottla_records::compression::Codec;

use super::with_sender;
use crate::RequestContext;

/// In Kafka's order of preference.
const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

/// Returns the client's subscription, and an id if it has none.
pub async fn handle(
    context: &RequestContext<'_>,
    request: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    let (broker, given) = (context.broker, request.client_instance_id);
    let instance = if given.is_nil() { broker.random.uuid() } else { given };
    match with_sender(context, instance, |all, sender| all.subscribe(sender, context.received)) {
        Ok(assignment) => GetTelemetrySubscriptionsResponse {
            client_instance_id: instance,
            subscription_id: assignment.id,
            accepted_compression_types: CODECS.map(|codec| codec.id() as i8).into(),
            push_interval_ms: assignment.interval_ms,
            telemetry_max_bytes: broker.config.current().get(keys::TELEMETRY_MAX_BYTES),
            delta_temporality: true,
            requested_metrics: assignment.prefixes.iter().map(Into::into).collect(),
            ..Default::default()
        },
        Err(error) => error.into(),
    }
}
