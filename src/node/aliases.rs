//! Decides which listeners of a node answer by where a connection came from.

use std::path::Path;

use ottla_config::added_listeners::is_sasl_ssl;
use ottla_config::images::compose;
use ottla_config::listeners::{Endpoint, SecurityProtocol};
use ottla_config::{Config, keys};
use ottla_network::{Aliases, Listener, Placement};

use super::quorum;

/// The files by which Docker and Podman mark a container.
const CONTAINER_MARKS: [&str; 2] = ["/.dockerenv", "/run/.containerenv"];

/// Gives the listeners their aliases, and adds those to the endpoints that the broker registers.
pub fn add(config: &Config, listeners: &mut [Listener], endpoints: &mut Vec<Endpoint>) {
    for listener in listeners.iter_mut().filter(|it| it.local_address().ip().is_unspecified()) {
        let name = &listener.info().name;
        let own = endpoints.iter().find(|endpoint| endpoint.listener == *name).cloned();
        let Some(own) = own else { continue };
        let (placement, port) =
            match (placement(config, &own), compose::address_for_host(config, name)) {
                (Some(placement), _) => (placement, own.port),
                (None, Some(for_host)) => (Placement::ContainerByName, for_host.port),
                (None, None) => continue,
            };
        let aliases = Aliases::new(listener.info(), placement);
        let alias = Endpoint {
            listener: aliases.registered_name().to_owned(),
            host: Some("localhost".to_owned()),
            port,
            ..own
        };
        // A listener with a second port comes twice.
        if !endpoints.contains(&alias) {
            endpoints.push(alias);
        }
        listener.set_aliases(aliases);
    }
}

/// Where neither `advertised.listeners` nor a file's `listeners` are given, all clients are answered
/// by their origin. An empty host is the container's name, as in Kafka; if that is its id, the host
/// cannot resolve it and gets `localhost`. Nodes that name others cannot all be there, so they have
/// no aliases, unless they advertise `localhost` and are meant for this computer's containers.
fn placement(config: &Config, endpoint: &Endpoint) -> Option<Placement> {
    // A certificate for `localhost` would not be valid for an address.
    let has_tls = matches!(endpoint.protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl);
    let can_tell_address = !has_tls && endpoint.host.as_deref() == Some("localhost");
    if config.is_for_containers(&endpoint.listener) {
        return can_tell_address.then(|| outside_of_image(false));
    }
    if !quorum::is_alone(config) {
        return None;
    }
    let advertised = config.get(keys::ADVERTISED_LISTENERS);
    let Some(container) = config.container() else {
        let is_default = advertised.is_none() && !config.has_file();
        return (is_default && can_tell_address).then(|| outside_of_image(config.has_host_flag()));
    };
    let is_pod = container.is_in_kubernetes || container.is_in_ecs;
    if is_sasl_ssl(config, &endpoint.listener) {
        // Its certificate has names and `localhost`, but not the container's addresses.
        return (!is_pod).then_some(Placement::ContainerByName);
    }
    if advertised.is_none() && (!config.has_file() || config.is_implied(keys::LISTENERS.name)) {
        return Some(if is_pod { Placement::Pod } else { Placement::Container });
    }
    let entries = advertised.unwrap_or_else(|| config.get(keys::LISTENERS));
    let without_host = format!("{}://:", endpoint.listener);
    let has_no_host = entries.iter().any(|entry| entry.to_uppercase().starts_with(&without_host));
    (has_no_host && container.has_generated_name()).then_some(Placement::ContainerByName)
}

fn outside_of_image(has_host_flag: bool) -> Placement {
    let is_container = CONTAINER_MARKS.iter().any(|mark| Path::new(mark).exists());
    match (is_container, has_host_flag) {
        (false, false) => Placement::Computer,
        (false, true) => Placement::OpenComputer,
        (true, false) => Placement::OtherImage,
        // The clients of a published port have dialled `localhost`, as with Ottla's image.
        (true, true) => Placement::Container,
    }
}

#[cfg(test)]
mod tests {
    use ottla_config::Sources;

    use super::*;

    fn placement_with(variables: &[(&str, &str)]) -> Option<Placement> {
        let all = variables.iter().chain(&[("KAFKA_LOG_DIRS", "/data")]);
        let env = all.map(|(name, value)| (name.to_string(), value.to_string())).collect();
        let config = Config::load(Sources { env, ..Sources::default() }).unwrap();
        placement(&config, &config.node().advertised_listeners[0])
    }

    #[test]
    fn only_a_single_node_without_an_advertised_host_has_aliases() {
        let image = ("OTTLA_IMAGE", "true");
        assert_eq!(placement_with(&[]), Some(outside_of_image(false)));
        assert_eq!(
            placement_with(&[("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://localhost:9092")]),
            None
        );
        assert_eq!(placement_with(&[("KAFKA_LISTENERS", "SSL://:9092")]), None);
        assert_eq!(placement_with(&[image]), Some(Placement::Container));
        let bound = ("KAFKA_LISTENERS", "PLAINTEXT://:9094");
        assert_eq!(placement_with(&[image, bound]), Some(Placement::Container));
        let pod = ("KUBERNETES_SERVICE_HOST", "192.0.2.1");
        assert_eq!(placement_with(&[image, pod]), Some(Placement::Pod));
        let task = ("ECS_CONTAINER_METADATA_URI_V4", "unused");
        assert_eq!(placement_with(&[image, task]), Some(Placement::Pod));
        for setting in [
            ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://kafka:9092"),
            ("KAFKA_ADVERTISED_HOST_NAME", "kafka"),
            ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@one:9093,2@two:9093"),
        ] {
            assert_eq!(placement_with(&[image, setting]), None, "{setting:?}");
        }
    }
}
