//! StreamsGroupTopologyDescriptionUpdate (93): a member uploads the processors of its topology
//! (KIP-1331).
//!
//! Kafka stores them with a Java plugin. Without one it refuses this request, and never asks a
//! member to send it. So does this broker.

use ottla_groups::Kind;
use ottla_protocol::messages::streams_group_topology_description_update_request::StreamsGroupTopologyDescriptionUpdateRequest as Request;
use ottla_protocol::messages::streams_group_topology_description_update_response::StreamsGroupTopologyDescriptionUpdateResponse as Response;
use ottla_protocol::{ApiError, ErrorCode};

use super::code_and_text;
use crate::RequestContext;
use crate::groups::require_protocol;

/// Answers a StreamsGroupTopologyDescriptionUpdate.
pub async fn handle(context: &RequestContext<'_>, _: Request) -> Response {
    let error = require_protocol(context, Kind::Streams).err().unwrap_or_else(|| {
        let text = "The broker has no streams group topology description plugin configured.";
        ApiError::new(ErrorCode::UnsupportedVersion, text)
    });
    let (error_code, error_message) = code_and_text(error);
    Response { error_code, error_message, ..Default::default() }
}
