//! Finds what the metadata log holds and this node ignores: settings without effect, and ACLs and
//! tokens that its settings do not enable. `[P]`

use ottla_config::{Config, Scope, ignored, seed};
use ottla_metadata::cluster::{ClusterDelta, ClusterImage, ConfigResource, ResourceType};
use ottla_types::SortedSet;

/// Maximum number of warnings about settings, because clients can store any key for a broker.
const MAX_SETTINGS: usize = 500;

/// Remembers its warnings, so that each is given once, however many topics have the same key.
#[derive(Debug, Default)]
pub struct IgnoredMetadata {
    settings: SortedSet<String>,
    kinds: SortedSet<&'static str>,
}

impl IgnoredMetadata {
    /// The warnings that a change of the metadata adds.
    pub fn warnings(
        &mut self,
        config: &Config,
        delta: &ClusterDelta,
        image: &ClusterImage,
    ) -> Vec<String> {
        let mut warnings = Vec::new();
        for resource in &delta.configs {
            let Some((scope, owner)) = owner(config, resource) else { continue };
            for (key, text) in image.settings(resource).into_iter().flat_map(|all| all.iter()) {
                if self.settings.len() < MAX_SETTINGS
                    && !seed::is_loader_key(key)
                    && let Some(problem) = ignored::of_stored(config, scope, key, text)
                    && self.settings.insert(problem.clone())
                {
                    warnings.push(format!("Dynamic setting of {owner}: {problem}"));
                }
            }
        }
        let security = &image.security;
        for (kind, count, key) in [
            ("ACLs", security.acls.len(), "authorizer.class.name"),
            ("delegation tokens", security.delegation_tokens.len(), "delegation.token.secret.key"),
        ] {
            if count > 0
                && config.text(key).is_none_or(|it| it.is_empty())
                && self.kinds.insert(kind)
            {
                warnings.push(format!(
                    "The cluster's {kind} ({count}) have no effect: {key} is not set"
                ));
            }
        }
        warnings
    }
}

/// The scope of a resource's keys and its name for the log; `None` if it does not concern this node.
fn owner(config: &Config, resource: &ConfigResource) -> Option<(Scope, String)> {
    let name = resource.name.escape_debug();
    Some(match resource.kind {
        ResourceType::Topic => (Scope::Topic, format!("topic {name}")),
        ResourceType::Group => (Scope::Group, format!("group {name}")),
        ResourceType::ClientMetrics => (Scope::ClientMetrics, format!("client metrics {name}")),
        ResourceType::Broker if resource.name.is_empty() => (Scope::Broker, "all brokers".into()),
        ResourceType::Broker if resource.name.parse() == Ok(config.node().id) => {
            (Scope::Broker, format!("broker {name}"))
        }
        ResourceType::Broker | ResourceType::BrokerLogger => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_types::BrokerId;

    use super::*;

    #[test]
    fn stored_settings_and_acls_without_effect_get_one_warning() {
        let (empty, mut image) = (ClusterImage::empty("c"), ClusterImage::empty("c"));
        for (resource, keys) in [
            (ConfigResource::topic("a"), ["preallocate", "retention.ms"]),
            (ConfigResource::topic("b"), ["preallocate", "segment.ms"]),
            (ConfigResource::all_brokers(), ["num.replica.fetchers", "min.insync.replicas"]),
            (ConfigResource::broker(BrokerId(1)), ["num.io.threads", "max.connections"]),
            (ConfigResource::broker(BrokerId(2)), ["num.io.threads", "unknown"]),
        ] {
            let settings = keys.map(|key| (key.into(), "secret".into()));
            image.configs.insert(resource, Arc::new(settings.into()));
        }
        image.security.acls.insert(uuid::Uuid::nil(), Arc::default());
        let config = Config::from_overrides(&[]).unwrap();
        let (delta, mut seen) = (ClusterDelta::between(&empty, &image), IgnoredMetadata::default());
        assert_eq!(
            seen.warnings(&config, &delta, &image),
            [
                "Dynamic setting of topic a: preallocate has no effect yet",
                "Dynamic setting of all brokers: num.replica.fetchers has no effect; only its \
                 static value counts",
                "Dynamic setting of broker 1: num.io.threads has no effect yet",
                "The cluster's ACLs (1) have no effect: authorizer.class.name is not set",
            ]
        );
        assert!(seen.warnings(&config, &delta, &image).is_empty());
    }
}
