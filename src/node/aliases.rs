//! Decides which listeners of a node in a container answer by where a connection came from.

use super::quorum;
use crate::config::listeners::Endpoint;
use crate::config::{Config, keys};
use crate::network::{Aliases, Listener, Origins};

/// Gives the listeners their aliases, and adds those to the endpoints that the broker registers.
pub fn add(config: &Config, listeners: &mut [Listener], endpoints: &mut Vec<Endpoint>) {
    for listener in listeners.iter_mut().filter(|it| it.local_address().ip().is_unspecified()) {
        let name = &listener.info().name;
        let own = endpoints.iter().find(|endpoint| endpoint.listener == *name).cloned();
        let Some((own, origins)) = own.zip(origins(config, name)) else { continue };
        let aliases = Aliases::new(listener.info(), origins);
        endpoints.extend(aliases.hosts().map(|(name, host)| Endpoint {
            listener: name.to_owned(),
            host: Some(host),
            ..own.clone()
        }));
        listener.set_aliases(aliases);
    }
}

/// Where neither `advertised.listeners` nor a file's `listeners` are given, all clients are answered
/// by their origin. An empty host is the container's name, as in Kafka; if that is its id, the host
/// cannot resolve it and gets `localhost`. Nodes that name others cannot all be there, so they have
/// no aliases.
fn origins(config: &Config, listener: &str) -> Option<Origins> {
    let container = config.container().filter(|_| quorum::is_alone(config))?;
    let advertised = config.get(keys::ADVERTISED_LISTENERS);
    if advertised.is_none() && (!config.has_file() || config.is_implied(keys::LISTENERS.name)) {
        return Some(Origins { host: !container.is_in_kubernetes, containers: true });
    }
    let entries = advertised.unwrap_or_else(|| config.get(keys::LISTENERS));
    let without_host = format!("{listener}://:");
    let has_no_host = entries.iter().any(|entry| entry.to_uppercase().starts_with(&without_host));
    (has_no_host && container.has_generated_name())
        .then_some(Origins { host: true, containers: false })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Sources;

    fn origins_with(variables: &[(&str, &str)]) -> Option<(bool, bool)> {
        let all = variables.iter().chain(&[("KAFKA_LOG_DIRS", "/data")]);
        let env = all.map(|(name, value)| (name.to_string(), value.to_string())).collect();
        let config = Config::load(Sources { env, ..Sources::default() }).unwrap();
        origins(&config, "PLAINTEXT").map(|origins| (origins.host, origins.containers))
    }

    #[test]
    fn only_a_single_node_in_the_image_without_an_advertised_host_has_aliases() {
        let image = ("OTTLA_IMAGE", "true");
        assert_eq!(origins_with(&[]), None);
        assert_eq!(origins_with(&[image]), Some((true, true)));
        let bound = ("KAFKA_LISTENERS", "PLAINTEXT://:9094");
        assert_eq!(origins_with(&[image, bound]), Some((true, true)));
        let pod = ("KUBERNETES_SERVICE_HOST", "192.0.2.1");
        assert_eq!(origins_with(&[image, pod]), Some((false, true)));
        for setting in [
            ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://kafka:9092"),
            ("KAFKA_ADVERTISED_HOST_NAME", "kafka"),
            ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@one:9093,2@two:9093"),
        ] {
            assert_eq!(origins_with(&[image, setting]), None, "{setting:?}");
        }
    }
}
