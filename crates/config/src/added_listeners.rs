//! The listeners of `--sasl-ssl` and `--docker-port`.
//!
//! They join the node's identity after it has been read. `listeners` and `advertised.listeners` stay as
//! they were given, and so does all that follows from them.

use std::net::IpAddr;
use std::path::PathBuf;

use ottla_security::sasl::ADDED_LISTENER as SASL_SSL;
use ottla_security::tls::server_name;
use ottla_system::sys::resolver;

use super::listeners::{Endpoint, SecurityProtocol};
use super::private::is_local;
use super::sources::Given;
use super::{Config, ConfigError, Key, keys};

const DOCKER: &str = "DOCKER";
const DOCKER_HOST: &str = "host.docker.internal";

const LOGIN: &str = keys::OTTLA_SASL_SSL_LOGIN.name;
const KEY_STORE: &str = "ssl.keystore.location";

/// The other ways to name a key. A listener would inherit them.
const KEY_PARTS: [&str; 3] =
    ["ssl.keystore.key", "ssl.keystore.certificate.chain", keys::OTTLA_SSL_KEY_LOCATION.name];

/// USER:PASSWORD of the added listener. Compose files that pass variables on leave it empty.
pub fn login(config: &Config) -> Option<String> {
    config.get(keys::OTTLA_SASL_SSL_LOGIN).filter(|it| !it.is_empty())
}

/// True for the listener of `--sasl-ssl`.
pub fn is_sasl_ssl(config: &Config, listener: &str) -> bool {
    listener == SASL_SSL && login(config).is_some()
}

/// Returns true for the listener of `--docker-port`.
pub(crate) fn is_for_docker(config: &Config, listener: &str) -> bool {
    listener == DOCKER && config.get(keys::OTTLA_DOCKER_PORT).is_some()
}

/// A file of the listener of `--sasl-ssl`. They have no folder, since Kafka would take one for a partition.
pub fn file(config: &Config, name: &str) -> PathBuf {
    let path = config.node.metadata_log_dir.join(format!("sasl-ssl-{name}"));
    std::path::absolute(&path).unwrap_or(path)
}

/// The file with its key and certificates.
pub fn key_store(config: &Config) -> PathBuf {
    file(config, "server.pem")
}

/// True if the web UI and the registry have its certificate, too.
pub fn serves_https(config: &Config) -> bool {
    config.of_listener("HTTP", KEY_STORE).is_some_and(|it| key_store(config).as_os_str() == it)
}

/// `wants_free_ports` is true for a test's broker, of which only the first listener has a fixed port.
pub(crate) fn complete(config: &mut Config, wants_free_ports: bool) -> Result<(), ConfigError> {
    if let Some(port) = port(config, keys::OTTLA_DOCKER_PORT)? {
        add_docker(config, port)?;
    }
    if login(config).is_some() {
        check_login(config)?;
        add_sasl_ssl(config, wants_free_ports)?;
        return add_security(config);
    }
    for key in [keys::OTTLA_SASL_SSL_HOSTS.name, keys::OTTLA_SASL_SSL_PORT.name] {
        if let Some(origin) = config.origin(key) {
            let warning = format!("{origin}: {key} has no effect without --sasl-ssl or {LOGIN}");
            config.warnings.push(warning);
        }
    }
    Ok(())
}

fn port(config: &Config, key: Key<Option<i32>>) -> Result<Option<u16>, ConfigError> {
    let port = config.get(key).map(u16::try_from).transpose();
    port.map_err(|_| config.refuse(key.name, "Not a port from 0 to 65535"))
}

/// An error that does not quote the value.
fn refusal(config: &Config, key: &str, reason: &str) -> ConfigError {
    ConfigError::Conflict(format!("{key} ({}) {reason}", config.origin(key).unwrap_or_default()))
}

fn bound(config: &Config) -> impl Iterator<Item = &Endpoint> {
    config.node.listeners.iter().chain(&config.node.controller_listeners)
}

/// Adds a listener that advertises `host`. `key` has asked for it.
fn add(config: &mut Config, key: &str, new: Endpoint, host: &str) -> Result<(), ConfigError> {
    let collides =
        |old: &&Endpoint| old.listener == new.listener || (old.port == new.port && new.port != 0);
    if let Some(old) = bound(config).find(collides) {
        let reason = format!("adds the listener {new}, but {old} has that name or port");
        return Err(refusal(config, key, &reason));
    }
    let node = &mut config.node;
    node.protocols.insert(new.listener.clone(), new.protocol);
    node.advertised_listeners.push(Endpoint { host: Some(host.to_owned()), ..new.clone() });
    node.listeners.push(new);
    Ok(())
}

/// Docker Desktop passes a container's connection on from loopback, so only its port tells it from
/// that of a local client. Rootless Podman connects from an address that the container has too.
fn add_docker(config: &mut Config, port: u16) -> Result<(), ConfigError> {
    let key = keys::OTTLA_DOCKER_PORT.name;
    let protocol = SecurityProtocol::Plaintext;
    if config.container.is_some() {
        return Err(refusal(config, key, "is for a broker that runs outside of containers"));
    }
    if !config.node.listeners.iter().any(|it| it.protocol == protocol) {
        let reason = "adds a listener without a login, so it needs a broker that has PLAINTEXT";
        return Err(refusal(config, key, reason));
    }
    config.audience.private.push(DOCKER.to_owned());
    add(
        config,
        key,
        Endpoint { listener: DOCKER.to_owned(), host: None, port, protocol },
        DOCKER_HOST,
    )
}

/// Clients trim their settings, and a file for librdkafka has no escapes.
fn check_login(config: &Config) -> Result<(), ConfigError> {
    // A variable or a file with a secret ends with a line break.
    let text = config.given.get(LOGIN).map_or("", |it| it.text.trim_end_matches(['\r', '\n']));
    let is_valid =
        |part: &str| !part.is_empty() && part.trim() == part && !part.contains(char::is_control);
    if text.split_once(':').is_some_and(|(user, password)| is_valid(user) && is_valid(password)) {
        return Ok(());
    }
    let reason = "must be USER:PASSWORD, both without control characters and outer blanks";
    Err(refusal(config, LOGIN, reason))
}

/// Unless `--host` opens it, it has the host of the first listener and is private if that is, so it lets
/// in the same computers.
fn add_sasl_ssl(config: &mut Config, wants_free_ports: bool) -> Result<(), ConfigError> {
    let Some(first) = config.node.listeners.first() else {
        return Err(refusal(config, LOGIN, "needs a node that is a broker"));
    };
    // Its users would get in without the certificates, mechanisms or addresses that it demands.
    if let Some(own) =
        config.node.listeners.iter().find(|it| it.protocol != SecurityProtocol::Plaintext)
    {
        let reason =
            format!("is for a broker without TLS and SASL, but this one has the listener {own}");
        return Err(refusal(config, LOGIN, &reason));
    }
    let port = match port(config, keys::OTTLA_SASL_SSL_PORT)? {
        Some(port) => port,
        None if wants_free_ports || first.port == 0 => 0,
        None => {
            // The next port is usually the controller's.
            let mut later = (first.port..=u16::MAX).skip(2);
            later.find(|port| bound(config).all(|it| it.port != *port)).unwrap_or(0)
        }
    };
    let hosts = config.get(keys::OTTLA_SASL_SSL_HOSTS);
    if hosts.iter().any(|it| server_name(it).is_err() || it.contains(['[', ']'])) {
        let reason = "Each must be a host name or an IP address, without a port";
        return Err(config.refuse(keys::OTTLA_SASL_SSL_HOSTS.name, reason));
    }
    let usual = usual_host(config, first).to_owned();
    let protocol = SecurityProtocol::SaslSsl;
    let new = Endpoint { listener: SASL_SSL.to_owned(), host: first.host.clone(), port, protocol };
    let Some(opened) = config.audience.host_of_sasl_ssl.clone() else {
        let fallback = config.fallback_host(&first.listener);
        config.audience.fallback_hosts.extend(fallback.map(|host| (SASL_SSL.to_owned(), host)));
        if config.is_private(&first.listener) {
            config.audience.private.push(SASL_SSL.to_owned());
        }
        return add(config, LOGIN, new, hosts.first().unwrap_or(&usual));
    };
    check_opened_host(&opened)?;
    // The certificate is made for the advertised host, so that cannot depend on the connection.
    let mut known = hosts.iter().chain([&usual, &opened]);
    let Some(advertised) = known.find(|it| can_lead_here(it)) else {
        return Err(ConfigError::Conflict(format!(
            "--host with --sasl-ssl needs the name or address by which other machines reach this \
             one, for the certificate. Add --override {}=NAME",
            keys::OTTLA_SASL_SSL_HOSTS.name
        )));
    };
    config.audience.opened.push(SASL_SSL.to_owned());
    let host = Some(opened.clone()).filter(|it| !it.is_empty());
    add(config, LOGIN, Endpoint { host, ..new }, advertised)
}

/// Returns true if other machines may reach this one by that host. A name is not looked up, since they
/// may resolve it differently: many systems map their own name to 127.0.1.1.
fn can_lead_here(host: &str) -> bool {
    server_name(host).is_ok() && !is_local(host) && !host.parse().is_ok_and(stays_on_machine)
}

fn stays_on_machine(address: IpAddr) -> bool {
    address.to_canonical().is_loopback() || address.to_canonical().is_unspecified()
}

/// Refuses a `--host` for which the listener would bind loopback, whatever name it advertises.
fn check_opened_host(host: &str) -> Result<(), ConfigError> {
    if host.is_empty() {
        return Ok(());
    }
    // The listener reports a name that has no address.
    let addresses = resolver::resolve(host, 0).unwrap_or_default();
    match addresses.first().map(|it| it.ip().to_canonical()).filter(IpAddr::is_loopback) {
        Some(address) => Err(ConfigError::Conflict(format!(
            "--host {host} stands for {address}, which other machines cannot reach. Use --host \
             0.0.0.0, and add --override {}=NAME with the name by which they reach this one",
            keys::OTTLA_SASL_SSL_HOSTS.name
        ))),
        None => Ok(()),
    }
}

/// What `first` advertises, except a container's id: each new container would need another CA.
fn usual_host<'c>(config: &'c Config, first: &Endpoint) -> &'c str {
    let id = config.container().filter(|it| it.has_generated_name()).map(|it| &*it.host_name);
    let told = config.node.advertised_listeners.iter().find(|it| it.listener == first.listener);
    let host = told.and_then(|it| it.host.as_deref());
    host.filter(|it| Some(*it) != id && server_name(it).is_ok()).unwrap_or("localhost")
}

/// The settings have the listener's prefix, so other listeners keep their keys and mechanisms.
fn add_security(config: &mut Config) -> Result<(), ConfigError> {
    let store = key_store(config).into_string();
    let store = store.map_err(|_| refusal(config, LOGIN, "needs a data directory in UTF-8"))?;
    let mut all = vec![
        (SASL_SSL, keys::SASL_ENABLED_MECHANISMS.name, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"),
        (SASL_SSL, KEY_STORE, &store),
    ];
    let is_set = |listener, key| config.listener(listener).text(key).is_some();
    let inherited = KEY_PARTS.into_iter().filter(|key| is_set(SASL_SSL, *key));
    all.extend(inherited.map(|key| (SASL_SSL, key, "")));
    let http_has_key = KEY_PARTS.into_iter().chain([KEY_STORE]).any(|key| is_set("HTTP", key));
    if config.get(keys::OTTLA_HTTP_SSL_ENABLE) && !http_has_key {
        all.push(("HTTP", KEY_STORE, &store));
    }
    let origin = config.origin(LOGIN).unwrap_or_default().to_owned();
    for (listener, key, text) in all {
        let name = format!("listener.name.{}.{key}", listener.to_lowercase());
        if let Some(other) = config.others.get(&name) {
            let reason = format!("cannot be used with {name} ({})", other.origin);
            return Err(refusal(config, LOGIN, &reason));
        }
        config.take(name, Given { text: text.to_owned(), origin: origin.clone() })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(more: &[(&str, &str)]) -> Result<Config, ConfigError> {
        Config::from_overrides(&[&[(LOGIN, "app:hunter2")], more].concat())
    }

    #[test]
    fn the_address_follows_the_first_listener() {
        for (setting, bound, told) in [
            (("num.partitions", "1"), ":9094", "localhost:9094"),
            (("listeners", "PLAINTEXT://127.0.0.1:0"), "127.0.0.1:0", "127.0.0.1:0"),
            (("listeners", "PLAINTEXT://:65535"), ":0", "localhost:0"),
            (("advertised.listeners", "PLAINTEXT://kafka:7000"), ":7002", "kafka:7002"),
            (("ottla.docker.port", "9094"), ":9095", "localhost:9095"),
            (("ottla.sasl.ssl.hosts", "a,b"), ":9094", "a:9094"),
            (("ottla.sasl.ssl.port", "7"), ":7", "localhost:7"),
        ] {
            let config = load(&[setting]).unwrap();
            let all = [&config.node.listeners, &config.node.advertised_listeners];
            let added = all.map(|it| it.last().unwrap().to_string());
            assert_eq!(added, [bound, told].map(|it| format!("SASL_SSL://{it}")));
            assert_eq!(config.warnings(), [""; 0]);
        }
    }

    #[test]
    fn refusals_do_not_quote_the_password() {
        let logins = ["hunter2", ":hunter2", "hunter2:", "a:hunter2 ", "a:hunter2\nb"];
        let others = [
            (("listeners", "SASL_SSL://:9092"), "without TLS and SASL"),
            (("ottla.sasl.ssl.port", "9093"), "CONTROLLER://127.0.0.1:9093 has"),
            (("ottla.docker.port", "70000"), "Not a port"),
            (("ottla.sasl.ssl.hosts", "kafka:9094"), "without a port"),
            (("listener.name.sasl_ssl.ssl.keystore.key", "a"), "cannot be used with"),
            (("process.roles", "controller"), "is a broker"),
        ];
        for (setting, reason) in logins.map(|it| ((LOGIN, it), "USER:")).into_iter().chain(others) {
            let error = load(&[setting]).unwrap_err().to_string();
            assert!(error.contains(reason) && !error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn the_port_for_docker_does_not_open_a_secured_broker() {
        let error = load(&[("listeners", "SSL://:9092"), ("ottla.docker.port", "7")]).unwrap_err();
        assert!(error.to_string().contains("without a login"), "{error}");
    }
}
