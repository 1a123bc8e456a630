//! Only the loader of a seed changes the settings that it stores.
//!
//! On the active controller's node it needs no request. From another node it sends that broker's own.
//! Whatever else a broker sends in its own name is checked where it begins: topics of the configuration
//! when they are parsed, and those of a streams group before their creation.

use ottla_config::seed;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_security::acl::Operation;

use crate::RequestContext;

/// For the keys in a request that may be the loader's.
pub fn check<'k>(
    context: &RequestContext<'_>,
    keys: impl Iterator<Item = &'k str>,
) -> Result<(), ApiError> {
    refuse(keys).or_else(|refusal| if is_from_broker(context) { Ok(()) } else { Err(refusal) })
}

/// For keys that a client has chosen.
pub fn refuse<'k>(mut keys: impl Iterator<Item = &'k str>) -> Result<(), ApiError> {
    let refusal = keys.find_map(seed::refusal_of_key);
    refusal.map_or(Ok(()), |text| Err(ApiError::new(ErrorCode::InvalidConfig, text)))
}

/// Without an authorizer, whoever takes a broker's client id can also register and fence brokers.
pub fn is_from_broker(context: &RequestContext<'_>) -> bool {
    let node = context.client_id.strip_prefix("broker-");
    let node = node.and_then(|rest| rest.strip_suffix("-to-controller"));
    context.is_for_controller()
        && !context.is_forwarded
        && node.is_some_and(|id| id.parse::<u32>().is_ok())
        && context.is_allowed_cluster_wide(Operation::ClusterAction)
}
