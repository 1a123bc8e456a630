//! The rights that settings need.

use ottla_metadata::cluster::ResourceType;
use ottla_protocol::ApiError;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType as Protected};

use crate::RequestContext;
use crate::access::denial;

/// Asks for the settings of a resource, whose type is a number. Topics and groups have rights of
/// their own. Call it before any value is validated: the error could tell what is in a file.
pub fn authorize(
    context: &RequestContext<'_>,
    operation: Operation,
    (code, name): (i8, &str),
) -> Result<(), ApiError> {
    let resource = ResourceType::from_code(code);
    let (kind, name) = match resource {
        Some(ResourceType::Topic) => (Protected::Topic, name),
        Some(ResourceType::Group) => (Protected::Group, name),
        _ => (Protected::Cluster, CLUSTER_NAME),
    };
    if context.is_allowed(operation, kind, name) {
        return Ok(());
    }
    // What Kafka's broker refuses to change without asking the controller has no message.
    let is_of_broker = matches!(resource, Some(ResourceType::Broker | ResourceType::BrokerLogger));
    let is_bare =
        is_of_broker && operation == Operation::AlterConfigs && !context.is_for_controller();
    Err(if is_bare { ApiError::from(denial(kind).code) } else { denial(kind) })
}
