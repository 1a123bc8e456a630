//! Keeps clients from changing the `ottla.seed.*` settings, which only the loader of a seed may
//! store.
//!
//! On the active controller's node, the loader sends no request. On another node, it sends requests
//! in that broker's name, so such requests are accepted. A broker also creates topics in its own
//! name on behalf of users, and those are checked earlier: configured topics when the configuration
//! is parsed, and a streams group's topics before they are created.

use ottla_config::seed;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_security::acl::Operation;

use crate::RequestContext;

/// Fails if a request names one of the loader's keys, unless a broker has sent the request.
pub fn check<'k>(
    context: &RequestContext<'_>,
    keys: impl Iterator<Item = &'k str>,
) -> Result<(), ApiError> {
    match refuse(keys) {
        Err(_) if is_from_broker(context) => Ok(()),
        result => result,
    }
}

/// Fails if any key is one of the loader's. Use it for keys that a client has chosen.
pub fn refuse<'k>(mut keys: impl Iterator<Item = &'k str>) -> Result<(), ApiError> {
    match keys.find_map(seed::refusal_of_key) {
        Some(text) => Err(ApiError::new(ErrorCode::InvalidConfig, text)),
        None => Ok(()),
    }
}

/// True if a broker has sent this request directly to the controller, in its own name.
///
/// Without an authorizer, anyone who reaches the controller can use a broker's client id. That
/// grants nothing new, because such a caller can already register and fence brokers.
pub fn is_from_broker(context: &RequestContext<'_>) -> bool {
    let node = context.client_id.strip_prefix("broker-");
    let node = node.and_then(|rest| rest.strip_suffix("-to-controller"));
    context.is_for_controller()
        && !context.is_forwarded
        && node.is_some_and(|id| id.parse::<u32>().is_ok())
        && context.is_allowed_cluster_wide(Operation::ClusterAction)
}
