//! Who can reach the listeners of a node. `[P]`
//!
//! Without a properties file and outside the image, they are *private*: they serve only this computer and
//! its containers. The user opens them with `--host`, with `listeners`, or by advertising an address that is
//! meant for other hosts. Beside `--sasl-ssl`, `--host` opens only what takes the password over TLS.
//! `ottla.container.listeners` makes private listeners of those on loopback, in any node. The crate
//! `network` enforces what is decided here.

use core::net::IpAddr;
use std::collections::BTreeMap;

use ottla_types::HostPort;

use crate::flags::{self, Flags};
use crate::sources::GivenSettings;
use crate::without_file::{
    self, ADVERTISED, LISTENERS, NAMES, SERVERS, VOTERS, endpoints, entries, listener, text,
};
use crate::{Config, ConfigError, added_listeners, keys};

/// The name of the schema registry's listener.
pub const REGISTRY_LISTENER: &str = "SCHEMA_REGISTRY_HTTP";

/// The usual advice when a private listener refuses another host.
pub const USE_HOST_FLAG: &str = "To serve other hosts, start Ottla with --host 0.0.0.0";

/// The listeners whose audience does not follow from their address.
#[derive(Clone, Default)]
pub(crate) struct Audience {
    /// The names of the private listeners.
    pub private: Vec<String>,
    /// The names of the listeners that have the address of `--host`.
    pub opened: Vec<String>,
    /// The listeners that have all addresses only for the sake of containers, each with its own host.
    pub fallback_hosts: BTreeMap<String, String>,
    /// The value of `--host`, if it is meant for the listener of `--sasl-ssl`.
    pub host_of_sasl_ssl: Option<String>,
}

/// The names by which containers reach their host.
const HOST_FOR_CONTAINERS: [&str; 9] = [
    "host.docker.internal",
    "gateway.docker.internal",
    "host.containers.internal",
    "host.lima.internal",
    "host.orb.internal",
    "host.rancher-desktop.internal",
    "host.minikube.internal",
    "host.k3d.internal",
    "host.testcontainers.internal",
];

/// Returns true for a name that a container engine gives its host, such as `host.docker.internal`.
pub fn is_host_for_containers(host: &str) -> bool {
    HOST_FOR_CONTAINERS.iter().any(|name| name.eq_ignore_ascii_case(host))
}

/// Returns true for `localhost` and for loopback addresses.
pub(crate) fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Returns true if the name cannot lead another host to this computer.
pub(crate) fn is_local(host: &str) -> bool {
    is_loopback(host) || host.ends_with(".localhost") || is_host_for_containers(host)
}

/// Converts the value of `--host` to the host of a listener, which is empty for all addresses.
pub fn parse_host(text: &str) -> Result<String, &'static str> {
    let host = text.trim_start_matches('[').trim_end_matches(']');
    let is_in_name = |it: char| it.is_ascii_alphanumeric() || "-._".contains(it);
    match host.parse::<IpAddr>() {
        Ok(address) if address.is_unspecified() => Ok(String::new()),
        Ok(_) => Ok(host.to_owned()),
        Err(_) if !host.is_empty() && host.chars().all(is_in_name) => Ok(host.to_owned()),
        Err(_) => Err("expected an IP address such as 0.0.0.0, or a host name, without a port"),
    }
}

/// Completes the settings as [`without_file::complete`] does, and decides who can reach the
/// listeners. `has_default_registry` is true if the user has asked for a registry without an address.
pub(crate) fn complete(
    settings: &mut GivenSettings,
    flags: Flags<'_>,
    has_default_registry: bool,
) -> Result<Audience, ConfigError> {
    let given = settings.get(LISTENERS).filter(|it| it.origin != flags::PORT);
    let given = given.filter(|it| !it.text.trim().is_empty()).map(|it| it.origin.clone());
    without_file::complete(settings, None);
    let host_check = keys::OTTLA_HTTP_HOST_CHECK_ENABLE.name.to_owned();
    settings.entry(host_check).or_insert_with(|| without_file::implied("true"));
    match (given, flags.host) {
        (Some(origin), Some(_)) => return Err(flags::conflict(flags::HOST, LISTENERS, &origin)),
        (Some(_), None) => return Ok(Audience::default()),
        (None, _) => {}
    }

    let is_advertised_locally =
        endpoints(settings, ADVERTISED).iter().all(|(_, host, _)| is_local(host));
    let has_login =
        text(settings, keys::OTTLA_SASL_SSL_LOGIN.name).is_some_and(|it| !it.is_empty());
    let host_of_sasl_ssl = flags.host.filter(|host| has_login && !is_loopback(host));
    let plain_host = flags.host.filter(|_| host_of_sasl_ssl.is_none());
    let is_private = host_of_sasl_ssl.is_some() || (flags.host.is_none() && is_advertised_locally);
    let controllers = text(settings, NAMES).unwrap_or_default().to_uppercase();
    let (mut private, mut opened, mut bound) = (Vec::new(), Vec::new(), Vec::new());
    for (name, mut host, port) in endpoints(settings, LISTENERS) {
        if entries(&controllers).all(|controller| controller != name) {
            host = plain_host.unwrap_or(host);
            opened.extend(plain_host.map(|_| name.clone()));
            private.extend(is_private.then(|| name.clone()));
        } else if host.is_empty() {
            let quorum = quorum_addresses(settings, &name);
            if quorum.iter().all(|HostPort(host, _)| is_loopback(host)) {
                // The node must recognise its own address among them. Otherwise it needs no lookup.
                host = quorum.iter().find(|it| it.1 == port).map_or("127.0.0.1", |it| it.0);
            } else if has_login || quorum.iter().all(|HostPort(host, _)| is_local(host)) {
                // `--sasl-ssl` is only for a single broker, whose controller no other host needs.
                private.push(name.clone());
            }
        }
        bound.push(listener(&name, host, port));
    }
    // A malformed entry stays, so that it is reported.
    if let Some(listeners) = settings.get_mut(LISTENERS)
        && entries(&listeners.text).count() == bound.len()
    {
        listeners.text = bound.join(",");
        if plain_host.is_some() {
            flags::HOST.clone_into(&mut listeners.origin);
        }
    }
    if has_default_registry {
        let https = text(settings, keys::OTTLA_HTTP_SSL_ENABLE.name);
        let has_https = https.is_some_and(|it| it.eq_ignore_ascii_case("true"));
        if let Some(host) = plain_host.or_else(|| host_of_sasl_ssl.filter(|_| has_https)) {
            move_registry(settings, host);
            opened.push(REGISTRY_LISTENER.to_owned());
        } else if is_private {
            private.push(REGISTRY_LISTENER.to_owned());
        }
    }
    let host_of_sasl_ssl = host_of_sasl_ssl.map(str::to_owned);
    Ok(Audience { private, opened, host_of_sasl_ssl, ..Audience::default() })
}

fn move_registry(settings: &mut GivenSettings, host: &str) {
    if let Some(registry) = settings.get_mut(keys::OTTLA_SCHEMA_REGISTRY_LISTENER.name)
        && let Some(HostPort(_, port)) = HostPort::parse(&registry.text)
    {
        registry.text = HostPort(host, port).to_string();
    }
}

/// Returns the `ottla.container.listeners` of a broker whose addresses a command has chosen.
pub fn container_listeners(has_registry: bool) -> String {
    if has_registry { format!("PLAINTEXT,{REGISTRY_LISTENER}") } else { "PLAINTEXT".to_owned() }
}

/// Makes the listeners in `ottla.container.listeners` private ones on all addresses. The settings keep
/// their loopback addresses, so that Kafka, which does not know the key, serves no stranger with them.
pub(crate) fn admit_containers(config: &mut Config) -> Result<(), ConfigError> {
    let key = keys::OTTLA_CONTAINER_LISTENERS;
    for name in config.get(key).iter().map(|name| name.to_uppercase()) {
        let registry = config.get(keys::OTTLA_SCHEMA_REGISTRY_LISTENER).unwrap_or_default();
        let host = match config.node.listeners.iter_mut().find(|it| it.listener == name) {
            Some(endpoint) => endpoint.host.take(),
            None if name == REGISTRY_LISTENER => HostPort::parse(&registry).map(|it| it.0.into()),
            None => None,
        };
        let Some(host) = host.filter(|host| is_loopback(host)) else {
            let reason = format!("{name} is not a listener for clients on localhost");
            return Err(config.refuse(key.name, &reason));
        };
        config.audience.fallback_hosts.insert(name.clone(), host);
        config.audience.private.push(name);
    }
    Ok(())
}

/// Returns the addresses of controllers that the user has named, beginning with this node's own.
fn quorum_addresses<'s>(settings: &'s GivenSettings, listener: &str) -> Vec<HostPort<'s>> {
    let advertised = endpoints(settings, ADVERTISED).into_iter().filter(|it| it.0 == listener);
    let given = [VOTERS, SERVERS].into_iter().filter_map(|key| settings.get(key));
    let others = given
        .filter(|it| it.origin != without_file::ORIGIN)
        .flat_map(|it| entries(&it.text))
        .filter_map(|entry| HostPort::parse(entry.rsplit('@').next()?));
    let own = advertised.map(|(_, host, port)| HostPort(host, port));
    own.chain(without_file::own_voter(settings)).chain(others).collect()
}

#[doc(hidden)]
impl Config {
    /// Returns true if the listener of this name serves only this computer and its containers.
    pub fn is_private(&self, listener: &str) -> bool {
        self.audience.private.iter().any(|name| name == listener)
    }

    /// Returns the sentence that says how to serve a host which this listener refuses, if it is private.
    pub fn advice_if_private(&self, listener: &str) -> Option<&'static str> {
        let advice = if self.is_for_containers(listener) {
            "To serve other hosts, start a single broker with `ottla --host 0.0.0.0`"
        } else if added_listeners::is_for_docker(self, listener) {
            "To serve other hosts, start Ottla with --host 0.0.0.0, and give them its main port"
        } else if added_listeners::login(self).is_none()
            || added_listeners::is_sasl_ssl(self, listener)
        {
            USE_HOST_FLAG
        } else if listener == REGISTRY_LISTENER {
            "To serve other hosts, start Ottla with --host 0.0.0.0 and --override \
             ottla.http.ssl.enable=true"
        } else {
            "Other hosts must use the port of --sasl-ssl, which --host 0.0.0.0 opens"
        };
        self.is_private(listener).then_some(advice)
    }

    /// Returns true if `ottla.container.listeners` names this listener.
    pub fn is_for_containers(&self, listener: &str) -> bool {
        self.get(keys::OTTLA_CONTAINER_LISTENERS).iter().any(|it| it.eq_ignore_ascii_case(listener))
    }

    /// Returns the loopback host of a listener that has all addresses only for the sake of containers.
    pub fn fallback_host(&self, listener: &str) -> Option<String> {
        self.audience.fallback_hosts.get(listener).cloned()
    }

    /// Returns true if this listener has the address of `--host`. It must serve `localhost` too.
    pub fn is_opened_by_flag(&self, listener: &str) -> bool {
        self.audience.opened.iter().any(|name| name == listener)
    }

    /// Returns true if other hosts need the password of `--sasl-ssl` for Kafka, and can reach the web UI.
    pub fn has_web_ui_beside_open_sasl_ssl(&self) -> bool {
        self.audience.host_of_sasl_ssl.is_some()
            && self.get(keys::OTTLA_HTTP_LISTENER).is_some_and(|address| {
                HostPort::parse(&address).is_some_and(|HostPort(host, _)| !is_loopback(host))
            })
    }

    /// Returns true if `--host` has chosen the address of the broker's listeners.
    pub fn has_host_flag(&self) -> bool {
        self.given.get(LISTENERS).is_some_and(|it| it.origin == flags::HOST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Sources;

    /// Returns all listeners of a node with a registry. The private ones end with `!`.
    fn listeners(flags: Flags<'_>, variables: &str) -> Result<String, ConfigError> {
        let pairs = variables.split_whitespace().filter_map(|it| it.split_once('='));
        let env = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let flags = Flags { schema_registry: true, skips_lookup: true, ..flags };
        let config = flags.load(&Sources { env, ..Sources::default() })?;
        let mark = |name: &str| if config.is_private(name) { "!" } else { "" };
        let all = config.node.listeners.iter().chain(&config.node.controller_listeners);
        let all = Vec::from_iter(all.map(|it| format!("{it}{}", mark(&it.listener))));
        let registry = config.get(keys::OTTLA_SCHEMA_REGISTRY_LISTENER).unwrap();
        Ok(format!("{} {registry}{}", all.join(" "), mark(REGISTRY_LISTENER)))
    }

    #[test]
    fn only_settings_that_are_meant_for_other_hosts_open_a_listener() {
        const PRIVATE: &str = "PLAINTEXT://:9092! CONTROLLER://localhost:9093 :8081!";
        const OPEN: &str = "PLAINTEXT://:9092 CONTROLLER://localhost:9093 :8081";
        for (variables, expected) in [
            ("", "PLAINTEXT://:9092! CONTROLLER://127.0.0.1:9093 :8081!"),
            ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092", PRIVATE),
            ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://[::1]:9092", PRIVATE),
            ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka.localhost:9092", PRIVATE),
            ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://host.docker.internal:9092", PRIVATE),
            ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092 KAFKA_LISTENERS=", PRIVATE),
            ("KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9093", PRIVATE),
            ("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=localhost:9093", PRIVATE),
            ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://devbox:9092", OPEN),
            ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://:9092", OPEN),
            ("KAFKA_LISTENERS=PLAINTEXT://:9092", OPEN),
            (
                "KAFKA_CONTROLLER_QUORUM_VOTERS=1@one:9093,2@two:9093",
                "PLAINTEXT://:9092! CONTROLLER://:9093 :8081!",
            ),
            (
                "KAFKA_CONTROLLER_QUORUM_VOTERS=1@host.docker.internal:9093",
                "PLAINTEXT://:9092! CONTROLLER://:9093! :8081!",
            ),
            (
                "KAFKA_OTTLA_SCHEMA_REGISTRY_LISTENER=:8081 KAFKA_OTTLA_SASL_SSL_LOGIN=a:b",
                "PLAINTEXT://:9092! SASL_SSL://:9094! CONTROLLER://127.0.0.1:9093 :8081",
            ),
            ("OTTLA_IMAGE=true KAFKA_LOG_DIRS=/data", "PLAINTEXT://:9092 CONTROLLER://:9093 :8081"),
        ] {
            assert_eq!(listeners(Flags::default(), variables).unwrap(), expected, "{variables}");
        }
    }

    #[test]
    fn the_host_flag_opens_the_broker_and_the_registry_but_nothing_else() {
        let with = |host, port| Flags { host, port, ..Flags::default() };
        for (flags, expected) in [
            (with(None, Some(9192)), "PLAINTEXT://:9192! CONTROLLER://127.0.0.1:0 :8081!"),
            (with(Some(""), Some(0)), "PLAINTEXT://:0 CONTROLLER://127.0.0.1:0 :0"),
            (
                with(Some("fd00::7"), None),
                "PLAINTEXT://[fd00::7]:9092 CONTROLLER://127.0.0.1:9093 [fd00::7]:8081",
            ),
            (
                Flags { docker_port: Some(7), ..with(Some(""), None) },
                "PLAINTEXT://:9092 DOCKER://:7! CONTROLLER://127.0.0.1:9093 :8081",
            ),
        ] {
            assert_eq!(listeners(flags, "").unwrap(), expected);
        }
        for (variables, reason) in [
            ("KAFKA_LISTENERS=PLAINTEXT://:9092", "--host cannot be used with listeners"),
            ("OTTLA_IMAGE=true KAFKA_LOG_DIRS=/data", "image"),
        ] {
            let error = listeners(with(Some("127.0.0.1"), None), variables).unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
        }
    }

    #[test]
    fn beside_a_password_the_host_flag_opens_only_what_takes_it_over_tls() {
        let with = |host| Flags { host: Some(host), sasl_ssl: Some("a:b"), ..Flags::default() };
        let opened = "PLAINTEXT://:9092! SASL_SSL://:9094 CONTROLLER://127.0.0.1:9093 :8081";
        let named = "KAFKA_OTTLA_SASL_SSL_HOSTS=devbox";
        assert_eq!(listeners(with(""), named).unwrap(), format!("{opened}!"));
        let https = format!("{named} KAFKA_OTTLA_HTTP_SSL_ENABLE=true");
        assert_eq!(listeners(with(""), &https).unwrap(), opened);
        for (host, variables, start) in [
            ("192.0.2.7", "", "PLAINTEXT://:9092! SASL_SSL://192.0.2.7:9094 "),
            ("", "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://devbox:9092", "PLAINTEXT://:9092! "),
            ("127.0.0.1", "", "PLAINTEXT://127.0.0.1:9092 SASL_SSL://127.0.0.1:9094 "),
        ] {
            let found = listeners(with(host), variables).unwrap();
            assert!(found.starts_with(start), "{found}");
        }
    }

    #[test]
    fn beside_a_password_the_host_flag_needs_a_host_that_other_machines_can_reach() {
        for (host, names) in [
            ("", ""),
            ("", "localhost,host.docker.internal"),
            ("", "0.0.0.0"),
            ("", "::,::ffff:127.0.0.1"),
            ("::ffff:127.0.1.1", ""),
            ("::ffff:127.0.1.1", "devbox"),
        ] {
            let flags = Flags { host: Some(host), sasl_ssl: Some("a:b"), ..Flags::default() };
            let variables = format!("KAFKA_OTTLA_SASL_SSL_HOSTS={names}");
            let error = listeners(flags, &variables).unwrap_err().to_string();
            assert!(error.contains("--override ottla.sasl.ssl.hosts=NAME"), "{error}");
        }
    }

    #[test]
    fn beside_a_password_the_controller_stays_private() {
        for variables in [
            "KAFKA_CONTROLLER_QUORUM_VOTERS=1@devbox:9093",
            "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=devbox:9093",
            "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://devbox:9092,CONTROLLER://devbox:9093",
        ] {
            for host in [None, Some("192.0.2.7")] {
                let flags = Flags { host, sasl_ssl: Some("a:b"), ..Flags::default() };
                let found = listeners(flags, variables).unwrap();
                assert!(found.contains(" CONTROLLER://:9093! "), "{found}");
            }
        }
    }

    #[test]
    fn only_listeners_that_are_extended_to_containers_can_fall_back() {
        let config = Config::from_overrides(&[
            (LISTENERS, "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093"),
            ("ottla.schema.registry.listener", "localhost:8081"),
            ("ottla.container.listeners", container_listeners(true).as_str()),
            ("ottla.sasl.ssl.login", "a:b"),
            ("ottla.docker.port", "7"),
        ])
        .unwrap();
        let hosts = ["PLAINTEXT", "SASL_SSL", REGISTRY_LISTENER, "DOCKER"]
            .map(|name| config.fallback_host(name).unwrap_or_default());
        assert_eq!(hosts, ["127.0.0.1", "127.0.0.1", "localhost", ""]);
    }

    #[test]
    fn only_client_listeners_on_loopback_can_be_extended_to_containers() {
        let with = |names: &str| {
            let all = "PLAINTEXT://localhost:9092,PLAINTEXT_HOST://:7,CONTROLLER://localhost:9093";
            let registry = "KAFKA_OTTLA_SCHEMA_REGISTRY_LISTENER=:8081";
            let variables =
                format!("KAFKA_LISTENERS={all} {registry} KAFKA_OTTLA_CONTAINER_LISTENERS={names}");
            listeners(Flags::default(), &variables)
        };
        assert_eq!(
            with("plaintext").unwrap(),
            "PLAINTEXT://:9092! PLAINTEXT_HOST://:7 CONTROLLER://localhost:9093 :8081"
        );
        for name in ["PLAINTEXT_HOST", "CONTROLLER", "OTHER", REGISTRY_LISTENER] {
            assert!(with(name).unwrap_err().to_string().contains("not a listener"), "{name}");
        }
    }

    #[test]
    fn a_host_is_one_address_or_name() {
        for (text, host) in [("0.0.0.0", ""), ("::", ""), ("[::1]", "::1"), ("devbox", "devbox")] {
            assert_eq!(parse_host(text).unwrap(), host);
        }
        for text in ["", "0.0.0.0:9092", "a,b", "http://a"] {
            assert!(parse_host(text).is_err(), "{text}");
        }
    }
}
