//! Keeps clients from changing the `ottla.seed.*` settings, which only the loader of a seed may
//! store.
//!
//! On the active controller's node, the loader sends no request. On another node, it sends requests
//! in that broker's name, so such requests are accepted. A broker also creates topics in its own
//! name on behalf of users, and those are checked earlier: configured topics when the configuration
//! is parsed, and a streams group's topics before they are created.
//!
//! The broker itself adds one of these settings to a topic that `ottla apply` is going to load.

use ottla_config::seed;
use ottla_metadata::cluster::ConfigResource;
use ottla_metadata::controller::CreateTopic;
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

/// Suspends the retention of a new topic with the mark of `ottla apply`, if the cluster was started with a
/// seed. Its records then stay like those of the seed. A client that may create it could also ask for
/// `retention.ms=-1`, so this grants nothing.
pub fn protect_applied_records(context: &RequestContext<'_>, topic: &mut CreateTopic) {
    let own = |name: &str| topic.settings.iter().find(|it| it.0 == name)?.1.as_deref();
    if seed::LOAD_MARKS.iter().all(|(name, value)| own(name) != Some(value))
        || own(seed::SUSPENDED_RETENTION).is_some()
    {
        return;
    }
    let (config, image) = (context.broker.config.current(), context.broker.controller.image());
    // A node that is only a controller has no folder, and sees what its brokers have loaded.
    let defaults = image.settings(&ConfigResource::all_brokers());
    let has_loaded = defaults.is_some_and(|it| it.contains_key(seed::DIGEST));
    if seed::folder(&config).is_some() || has_loaded && !config.node().is_broker {
        let retention = seed::retention_to_suspend(own("retention.ms"), &config);
        topic.settings.push((seed::SUSPENDED_RETENTION.to_owned(), Some(retention)));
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
