//! ListConfigResources: the resources that have settings (KIP-1142).

use ottla_metadata::cluster::{ClusterImage, ResourceType};
use ottla_protocol::messages::list_config_resources_request::ListConfigResourcesRequest;
use ottla_protocol::messages::list_config_resources_response::{
    ConfigResource, ListConfigResourcesResponse,
};
use ottla_protocol::{ErrorCode, Str};

use crate::RequestContext;

/// Types in version 0, which was made for client metrics alone.
const FIRST: [ResourceType; 1] = [ResourceType::ClientMetrics];
/// Types in later versions, in the order of the response.
const LATER: [ResourceType; 5] = [
    ResourceType::Group,
    ResourceType::ClientMetrics,
    ResourceType::BrokerLogger,
    ResourceType::Broker,
    ResourceType::Topic,
];

/// Answers from the image.
pub async fn handle(
    context: &RequestContext<'_>,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let known: &[ResourceType] = if context.api_version == 0 { &FIRST } else { &LATER };
    let is_known = |code: &i8| known.iter().any(|kind| kind.code() == *code);
    if !request.resource_types.iter().all(is_known) {
        return ErrorCode::UnsupportedVersion.into();
    }
    let image = context.image();
    let wanted = known.iter().filter(|kind| {
        request.resource_types.is_empty() || request.resource_types.contains(&kind.code())
    });
    let listener = &context.connection.listener.name;
    let config_resources = wanted.flat_map(|kind| list(&image, listener, *kind)).collect();
    ListConfigResourcesResponse { config_resources, ..Default::default() }
}

fn list(image: &ClusterImage, listener: &str, kind: ResourceType) -> Vec<ConfigResource> {
    let resource = |name: Str| ConfigResource {
        resource_name: name,
        resource_type: kind.code(),
        ..Default::default()
    };
    match kind {
        ResourceType::Topic => image.topics.keys().map(|name| resource(name.into())).collect(),
        ResourceType::Broker | ResourceType::BrokerLogger => {
            let brokers = image.brokers.values().filter(|b| b.endpoint(listener).is_some());
            brokers.map(|broker| resource(broker.id.to_string().into())).collect()
        }
        ResourceType::Group | ResourceType::ClientMetrics => {
            let configured = image.configs.keys().filter(|resource| resource.kind == kind);
            configured.map(|found| resource((&found.name).into())).collect()
        }
    }
}
