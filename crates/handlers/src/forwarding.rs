//! Requests of clients that only the active controller can answer travel there in an Envelope
//! (KIP-590): unchanged, with the client's principal and address.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ottla_broker::BrokerParts;
use ottla_metadata::controller::Controller;
use ottla_network::exchange::Exchange;
use ottla_network::{ConnectionInfo, Reply};
use ottla_protocol::apis::{Api, ListenerKind};
use ottla_protocol::messages::api_versions_response::ApiVersion;
use ottla_protocol::messages::default_principal_data::DefaultPrincipalData;
use ottla_protocol::messages::envelope_request::EnvelopeRequest;
use ottla_protocol::messages::envelope_response::EnvelopeResponse;
use ottla_protocol::request::RequestHeader;
use ottla_protocol::{
    ApiError, Chunk, DecodeError, EncodeError, ErrorCode, Message, Reader, Request, Writer,
};
use ottla_security::Principal;
use tracing::{info, warn};

use super::controller_call::check_active;
use super::quotas::Meter;
use super::table::{self, Forwarding, Row};
use super::{Call, RequestContext};

/// Length of the size field in front of a response.
const SIZE_BYTES: usize = 4;

/// How long a client's change waits for an active controller, as in Kafka. Clients do not repeat
/// every kind of request after NOT_CONTROLLER.
const CHANGE_PATIENCE: Duration = Duration::from_secs(60);

/// The same for what only reads, and for what no client waits for. An election after a timeout
/// takes less.
const SHORT_PATIENCE: Duration = Duration::from_secs(5);

/// Forwards a request whose header has been read. If the active controller cannot be reached, this
/// node answers.
pub(super) async fn forward(row: &Row, call: Call, mut body: Reader) -> Reply {
    let start = body.position();
    body.restart(0, None);
    let whole = body.take(body.remaining()).unwrap_or_default();
    body.restart(start, None);
    let patience = match call.header.api {
        Api::DescribeQuorum | Api::ListPartitionReassignments => SHORT_PATIENCE,
        _ => CHANGE_PATIENCE,
    };
    match call.parts.controller.forward(&envelope(&call.connection, whole), patience).await {
        Ok(EnvelopeResponse { response_data: Some(response), .. }) => {
            let size = u32::try_from(response.len()).unwrap_or(u32::MAX).to_be_bytes();
            let size = Bytes::copy_from_slice(&size);
            Reply::Answer(vec![Chunk::Bytes(size), Chunk::Bytes(response)])
        }
        // On its next connection the client is offered only what the controller supports.
        Err(error) if error.code == ErrorCode::UnsupportedVersion => {
            let RequestHeader { api, api_version, .. } = &call.header;
            let peer = call.connection.peer;
            info!(
                "Closing {peer}: the active controller is too old for {api} version {api_version}"
            );
            Reply::Close
        }
        _ => (row.run)(call, body).await,
    }
}

/// Leaves of a broker's offer what it can forward to an active controller of an older release.
pub(super) fn limit_offer(controller: &Controller, offer: &mut Vec<ApiVersion>) {
    let Some(older) = controller.older_versions() else { return };
    offer.retain_mut(|ours| {
        let row =
            Api::from_key(ours.api_key).and_then(|it| table::served(it, ListenerKind::Broker));
        if row.is_some_and(|row| row.forwarding != Forwarding::Local) {
            let theirs = older.api_keys.iter().find(|theirs| theirs.api_key == ours.api_key);
            ours.max_version = ours.max_version.min(theirs.map_or(-1, |it| it.max_version));
        }
        ours.min_version <= ours.max_version
    });
}

/// Asks the active controller on another node on behalf of the client, for the part of a request
/// that this broker has not answered itself. `None` if this node is that controller, or becomes it.
pub async fn ask<Q: Request>(
    context: &RequestContext<'_>,
    request: &Q,
) -> Result<Option<Q::Response>, ApiError> {
    let controller = &context.broker.controller;
    if controller.is_active() {
        return Ok(None);
    }
    check_active(context)?;
    let client = (context.connection, context.client_id);
    match exchange(context.broker, client, context.api_version, request, CHANGE_PATIENCE).await {
        Err(_) if controller.is_active() => Ok(None),
        response => response.map(Some),
    }
}

/// Like [`ask`], for another request than the one that the client with this id has sent.
pub async fn ask_for<Q: Request>(
    broker: &BrokerParts,
    client: (&ConnectionInfo, &str),
    version: i16,
    request: &Q,
) -> Result<Q::Response, ApiError> {
    exchange(broker, client, version, request, SHORT_PATIENCE).await
}

async fn exchange<Q: Request>(
    broker: &BrokerParts,
    (client, client_id): (&ConnectionInfo, &str),
    version: i16,
    request: &Q,
    patience: Duration,
) -> Result<Q::Response, ApiError> {
    let failed = |error: &dyn std::fmt::Display| {
        warn!("Cannot ask the controller: {error}");
        ApiError::from(ErrorCode::UnknownServerError)
    };
    let mut exchange = Exchange::new(client_id.into());
    let mut frame = exchange.request(version, request).map_err(|error| failed(&error))?;
    let envelope = envelope(client, frame.split_off(SIZE_BYTES));
    match broker.controller.forward(&envelope, patience).await {
        Ok(EnvelopeResponse { response_data: Some(response), .. }) => {
            let body = exchange.response::<Q>(version, response);
            let mut body = body.map_err(|error| failed(&error))?;
            Q::Response::decode(&mut body, version).map_err(|error| failed(&error))
        }
        Err(error) if error.code == ErrorCode::UnsupportedVersion => Err(error),
        _ => Err(ErrorCode::NotController.into()),
    }
}

/// A request with the identity of its client.
fn envelope(client: &ConnectionInfo, request_data: Bytes) -> EnvelopeRequest {
    EnvelopeRequest {
        request_data,
        request_principal: write_principal(&client.principal).ok(),
        client_host_address: match client.peer.ip() {
            IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
            IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
        },
        ..Default::default()
    }
}

/// A principal as Kafka serializes it: a version and the message.
pub(super) fn write_principal(principal: &Principal) -> Result<Bytes, EncodeError> {
    let principal = DefaultPrincipalData {
        r#type: principal.kind.clone(),
        name: principal.name.clone(),
        token_authenticated: principal.token_authenticated,
        ..Default::default()
    };
    let mut writer = Writer::new();
    writer.put(&0_i16.to_be_bytes());
    principal.encode(&mut writer, 0)?;
    Ok(writer.into_bytes())
}

fn read_principal(bytes: Bytes) -> Result<Principal, DecodeError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16()?;
    let principal = DefaultPrincipalData::decode(&mut reader, version)?;
    let DefaultPrincipalData { r#type: kind, name, token_authenticated, .. } = principal;
    Ok(Principal { kind, name, token_authenticated })
}

/// Envelope: answers the request in it as if the client had sent it here.
pub async fn handle(context: &RequestContext<'_>, request: EnvelopeRequest) -> EnvelopeResponse {
    if !context.broker.controller.is_active() {
        return ErrorCode::NotController.into();
    }
    let Some(address) = read_address(&request.client_host_address) else {
        return ErrorCode::UnknownServerError.into();
    };
    let principal = request.request_principal.map(read_principal);
    let Some(Ok(principal)) = principal else {
        return ErrorCode::PrincipalDeserializationFailure.into();
    };
    let mut body = Reader::new(request.request_data);
    let header = match RequestHeader::decode(&mut body) {
        Ok(header) => header,
        Err(error) => {
            warn!("A forwarded request is invalid: {error}");
            return ErrorCode::InvalidRequest.into();
        }
    };
    let row = table::served(header.api, context.connection.listener.kind);
    // Never another Envelope: a chain of them would overflow the stack.
    let Some(row) = row.filter(|row| row.forwarding != Forwarding::Local) else {
        warn!("{} cannot be forwarded to a controller", header.api);
        return ErrorCode::InvalidRequest.into();
    };
    let peer = SocketAddr::new(address, context.connection.peer.port());
    let connection = ConnectionInfo::new(Arc::clone(&context.connection.listener), principal, peer);
    let broker = Arc::clone(context.broker);
    let mut call = Call::new(broker, Arc::new(connection), header, context.received);
    call.is_forwarded = true;
    call.meter = Meter::of_forwarded(&call.parts, &call.connection, &call.header);
    match (row.run)(call, body).await {
        // Another controller may know the answer by now.
        _ if !context.broker.controller.is_active() => ErrorCode::NotController.into(),
        Reply::Answer(chunks) => {
            let response_data = Some(joined(chunks).split_off(SIZE_BYTES));
            EnvelopeResponse { response_data, ..Default::default() }
        }
        Reply::Silence | Reply::Close | Reply::AnswerThen(..) => ErrorCode::InvalidRequest.into(),
    }
}

fn read_address(bytes: &[u8]) -> Option<IpAddr> {
    let four = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    four.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// The bytes of a response of a controller, which never refers to files.
fn joined(chunks: Vec<Chunk>) -> Bytes {
    let mut bytes = BytesMut::new();
    for chunk in chunks {
        if let Chunk::Bytes(part) = chunk {
            bytes.extend_from_slice(&part);
        }
    }
    bytes.freeze()
}

#[cfg(test)]
mod tests {
    use ottla_network::test_client::{Client, encode};
    use ottla_protocol::messages::broker_heartbeat_request::BrokerHeartbeatRequest;
    use ottla_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;

    use super::*;
    use crate::testing::node::Node;

    fn enveloped<Q: Message>(request: &Q) -> EnvelopeRequest {
        EnvelopeRequest {
            request_data: encode(1, "test", 0, request, 0).split_off(SIZE_BYTES),
            request_principal: write_principal(&Principal::ANONYMOUS).ok(),
            client_host_address: Bytes::from_static(&[127, 0, 0, 1]),
            ..Default::default()
        }
    }

    #[test]
    fn an_envelope_contains_only_what_brokers_forward() {
        let node = Node::start(&[]);
        let mut client = Client::connect(node.controller_address());
        let mut answer =
            |request: &_| client.call::<EnvelopeRequest, EnvelopeResponse>(0, request).error_code;
        let forwarded = enveloped(&ListPartitionReassignmentsRequest::default());
        assert_eq!(answer(&forwarded), 0);
        let refused = ErrorCode::InvalidRequest.code();
        assert_eq!(answer(&enveloped(&forwarded)), refused);
        assert_eq!(answer(&enveloped(&BrokerHeartbeatRequest::default())), refused);
    }
}
