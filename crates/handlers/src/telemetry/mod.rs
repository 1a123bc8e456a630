//! The APIs with which clients push their metrics (KIP-714).

pub mod get_telemetry_subscriptions;
pub mod push_telemetry;

use ottla_broker::telemetry::{Instances, Sender};
use ottla_types::uuid_text;
use uuid::Uuid;

use super::RequestContext;

/// Calls the broker's registry of clients for the sender of a request.
fn with_sender<T>(
    context: &RequestContext<'_>,
    instance: Uuid,
    call: impl FnOnce(&mut Instances, &Sender<'_>) -> T,
) -> T {
    let (connection, client_id) = (context.connection, context.client_id);
    let software = connection.software.get();
    let attribute = |name: &str| match name {
        "client_instance_id" => Some(uuid_text(instance)),
        "client_id" => Some(client_id.to_owned()),
        "client_software_name" => software.map(|software| software.name.clone()),
        "client_software_version" => software.map(|software| software.version.clone()),
        "client_source_address" => Some(connection.peer.ip().to_string()),
        "client_source_port" => Some(connection.peer.port().to_string()),
        _ => None,
    };
    let sender =
        Sender { instance, user: &connection.principal.name, client_id, attribute: &attribute };
    call(&mut context.broker.telemetry.instances(), &sender)
}
