//! Refuses dynamic settings of SASL that would look applied and change nothing.
//!
//! Logins keep their static settings, so a user who was removed by a dynamic one could still get in.
//! Accepted are deletions, values that are stored already or in force and no secret, and values that
//! would have no effect as static ones either. The log warns of all that are stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_broker::BrokerParts;
use ottla_config::listener_config::{ListenerKey, definition_of};
use ottla_config::listeners::SecurityProtocol;
use ottla_config::{Config, Definition, Type};
use ottla_metadata::cluster::{self, ClusterImage, ConfigResource};
use ottla_metadata::controller::SettingChange;
use ottla_protocol::ApiError;
use ottla_types::BrokerId;

use super::alteration::{after_changes, refuse_names};

/// As [`check`], for the changes of an IncrementalAlterConfigs.
pub fn check_changes(
    changes: &[(String, SettingChange)],
    resource: &ConfigResource,
    here: &BrokerParts,
) -> Result<(), ApiError> {
    let changes = changes.iter().filter(|(name, _)| sasl_key(name).is_some());
    let before = here.controller.image().settings(resource).cloned().unwrap_or_default();
    check(&after_changes(&before, &Vec::from_iter(changes.cloned()))?, resource, here)
}

/// Checks the dynamic settings that a node, or all brokers, would have. A controller is also asked
/// about other nodes, whose static values it does not know.
pub fn check(
    settings: &BTreeMap<Arc<str>, Arc<str>>,
    resource: &ConfigResource,
    here: &BrokerParts,
) -> Result<(), ApiError> {
    let (image, id) = (here.controller.image(), resource.name.parse().ok().map(BrokerId));
    let none = BTreeMap::new();
    let fixed = (id == Some(here.node_id))
        .then(|| here.config.current().with_dynamic(&none, true).with_dynamic(&none, false));
    let listeners = match &fixed {
        Some(config) => Some(own_listeners(config)),
        None => id.and_then(|id| registered_listeners(&image, id)),
    };
    let refused = settings.iter().filter(|(name, text)| {
        let Some(key) = sasl_key(name) else { return false };
        let prefix = ListenerKey::parse(name);
        let is_named =
            |own: &&str| prefix.is_none_or(|it| it.listener.to_lowercase() == own.to_lowercase());
        listeners.as_ref().is_none_or(|all| all.iter().any(is_named))
            && image.settings(resource).and_then(|stored| stored.get(*name)) != Some(text)
            && !fixed.as_ref().is_some_and(|config| is_in_force(config, name, key, text))
    });
    refuse_names(
        "SASL settings are read at the start; change these in the static configuration, and restart",
        &Vec::from_iter(refused.map(|(name, _)| &**name)),
    )
}

/// The definition of a key of SASL that has an effect when it is static.
fn sasl_key(name: &str) -> Option<&'static Definition> {
    let is_bare = || name.starts_with("sasl.") || name == "connections.max.reauth.ms";
    let is_of_sasl = ListenerKey::parse(name).map_or_else(is_bare, ListenerKey::is_of_sasl);
    definition_of(name).filter(|key| is_of_sasl && key.effective)
}

fn is_in_force(config: &Config, name: &str, key: &Definition, text: &str) -> bool {
    // The answer would confirm a guess of what DescribeConfigs hides.
    if key.kind == Type::Password {
        return false;
    }
    let in_force = match ListenerKey::parse(name) {
        None => config.lookup(name).map(|(_, value)| value.to_config_text()),
        // These are not inherited from a shorter prefix.
        Some(_) if key.name.ends_with(".class") => config.text(name),
        Some(ListenerKey { listener, mechanism: None, .. }) => {
            config.listener(listener).text(key.name)
        }
        Some(ListenerKey { listener, mechanism: Some(mechanism), .. }) => {
            config.listener(listener).with_mechanism(mechanism).text(key.name)
        }
    };
    let parsed = |text: &str| key.parse(text).ok().map(|value| value.to_config_text());
    let both = in_force.as_deref().and_then(parsed).zip(parsed(text));
    both.is_some_and(|(old, new)| old == new)
}

/// The listeners with SASL that this node has, or at which it logs in.
fn own_listeners(config: &Config) -> Vec<&str> {
    use SecurityProtocol::{SaslPlaintext, SaslSsl};
    let node = config.node();
    let all = node.listeners.iter().map(|it| &it.listener).chain(&node.controller_listener_names);
    let with_sasl =
        all.filter(|it| matches!(node.protocols.get(*it), Some(SaslPlaintext | SaslSsl)));
    with_sasl.map(String::as_str).collect()
}

/// As [`own_listeners`], for another node; `None` unless it is registered.
fn registered_listeners(image: &ClusterImage, id: BrokerId) -> Option<Vec<&str>> {
    use cluster::SecurityProtocol::{SaslPlaintext, SaslSsl};
    let broker = image.broker(id);
    let of_controllers = image.controllers.values().flat_map(|it| &it.endpoints);
    let all = broker.into_iter().flat_map(|it| &it.endpoints).chain(of_controllers);
    let with_sasl = all.filter(|it| matches!(it.security_protocol, SaslPlaintext | SaslSsl));
    let is_known = broker.is_some() || image.controllers.get(&id).is_some();
    is_known.then(|| with_sasl.map(|it| &*it.listener).collect())
}
