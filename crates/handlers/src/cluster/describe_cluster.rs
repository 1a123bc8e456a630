//! DescribeCluster: the id of the cluster and its brokers or controllers (KIP-700).

use ottla_broker::reset::keep_topics::{RESET_TAG, respond_to_reset};
use ottla_broker::{SERVICES_TAG, seed};
use ottla_metadata::cluster::ClusterImage;
use ottla_protocol::apis::ListenerKind;
use ottla_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use ottla_protocol::messages::describe_cluster_response::{
    DescribeClusterBroker, DescribeClusterResponse,
};
use ottla_protocol::{ApiError, ErrorCode, RawTaggedField};
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

use crate::RequestContext;
use crate::topics::view::{NO_LEADER, View};

/// Endpoint type of brokers (KIP-919).
const BROKERS: i8 = 1;
/// Endpoint type of controllers.
const CONTROLLERS: i8 = 2;
/// Lower tags are Kafka's.
const FIRST_OWN_TAG: u32 = 10_000;
/// Maximum size of what another node asks in a tagged field.
const MAX_QUERY_BYTES: usize = 1 << 20;

/// Answers from the image: a broker lists brokers, a controller lists controllers.
pub async fn handle(
    context: &RequestContext<'_>,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let kind = match context.connection.listener.kind {
        ListenerKind::Broker => BROKERS,
        ListenerKind::Controller => CONTROLLERS,
    };
    if request.endpoint_type != kind {
        return wrong_endpoint(kind, request.endpoint_type).into();
    }
    let listener = &*context.connection.listener.name;
    let (brokers, controller_id) = if kind == BROKERS {
        let image = context.image();
        let view = View { image: &image, listener };
        let brokers = brokers(&image, listener, request.include_fenced_brokers);
        (brokers, view.any_broker(&context.broker.random))
    } else {
        let leader = context.broker.controller.leader().map_or(NO_LEADER, |leader| leader.0);
        (controllers(&context.broker.controller.image(), listener), leader)
    };
    let mut response = DescribeClusterResponse {
        endpoint_type: kind,
        cluster_id: (&context.broker.cluster_id).into(),
        controller_id,
        brokers,
        ..Default::default()
    };
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = context.authorized_cluster_operations();
    }
    let field = if request.unknown_tagged_fields.iter().any(|field| field.tag == SERVICES_TAG) {
        context.broker.services.get().map(|services| services.to_field())
    } else {
        for_other_node(context, &request).await
    };
    response.unknown_tagged_fields.extend(field);
    response
}

/// What another node asks of this node's observer, or a step of its reset or seed.
async fn for_other_node(
    context: &RequestContext<'_>,
    request: &DescribeClusterRequest,
) -> Option<RawTaggedField> {
    let is_query = |it: &&RawTaggedField| {
        matches!(it.tag, seed::SEED_TAG | RESET_TAG)
            || it.tag >= FIRST_OWN_TAG && it.data.len() <= MAX_QUERY_BYTES
    };
    let query = request.unknown_tagged_fields.iter().find(is_query)?;
    context
        .is_allowed(Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME)
        .then_some(())?;
    match query.tag {
        RESET_TAG => respond_to_reset(context.broker, query).await,
        seed::SEED_TAG => Box::pin(seed::respond(context.broker, query)).await,
        _ => context.broker.observer.respond(context.broker, query).await,
    }
}

fn brokers(image: &ClusterImage, listener: &str, fenced_too: bool) -> Vec<DescribeClusterBroker> {
    let brokers = image.brokers.values().filter(|broker| !broker.fenced || fenced_too);
    let brokers = brokers.filter_map(|broker| {
        let (host, port) = broker.address(listener)?;
        Some(DescribeClusterBroker {
            broker_id: broker.id.0,
            host: host.to_owned().into(),
            port: i32::from(port),
            rack: broker.rack.as_ref().map(Into::into),
            is_fenced: broker.fenced,
            ..Default::default()
        })
    });
    brokers.collect()
}

fn controllers(image: &ClusterImage, listener: &str) -> Vec<DescribeClusterBroker> {
    let controllers = image.controllers.values().filter_map(|controller| {
        let mut endpoints = controller.endpoints.iter();
        let endpoint = endpoints.find(|endpoint| &*endpoint.listener == listener)?;
        Some(DescribeClusterBroker {
            broker_id: controller.id.0,
            host: (&endpoint.host).into(),
            port: i32::from(endpoint.port),
            ..Default::default()
        })
    });
    controllers.collect()
}

fn wrong_endpoint(kind: i8, asked: i8) -> ApiError {
    if !matches!(asked, BROKERS | CONTROLLERS) {
        let text = format!("Unsupported endpoint type {asked}");
        return ApiError::new(ErrorCode::UnsupportedEndpointType, text);
    }
    let [kind, asked] = [kind, asked].map(|it| if it == BROKERS { "BROKER" } else { "CONTROLLER" });
    let text = format!(
        "The request was sent to an endpoint of type {kind}, but we wanted an endpoint of type \
         {asked}"
    );
    ApiError::new(ErrorCode::MismatchedEndpointType, text)
}
