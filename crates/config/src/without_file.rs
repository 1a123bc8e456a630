//! The settings of a node that is started without a properties file. `[P]`
//!
//! Variables that were written for other images rarely name the controller's listener: there, it
//! was in a process of its own, or there was none. So that each variable changes one setting and
//! the node still starts, what they leave open is derived here.

use ottla_types::HostPort;

use super::defaults::WITHOUT_FILE;
use super::listeners::SecurityProtocol;
use super::sources::{Given, GivenSettings};

/// The origin of defaults and derived values.
pub const ORIGIN: &str = "no file given";

/// The key of the addresses to listen on.
pub const LISTENERS: &str = "listeners";
/// The key of the addresses for clients.
pub const ADVERTISED: &str = "advertised.listeners";
const PROTOCOLS: &str = "listener.security.protocol.map";
const ROLES: &str = "process.roles";
pub const NAMES: &str = "controller.listener.names";
pub const VOTERS: &str = "controller.quorum.voters";
pub const SERVERS: &str = "controller.quorum.bootstrap.servers";
const OFFSETS_REPLICAS: &str = "offsets.topic.replication.factor";
const SHARE_REPLICAS: &str = "share.coordinator.state.topic.replication.factor";
const SHARE_MIN_ISR: &str = "share.coordinator.state.topic.min.isr";
/// With one of these, the configuration is about controllers.
const OF_CONTROLLERS: [&str; 4] = [ROLES, NAMES, VOTERS, SERVERS];

/// Kafka's default, and the listener for the host that confluent-local knows.
const KNOWN_PROTOCOLS: &str = "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,\
                               SASL_SSL:SASL_SSL,PLAINTEXT_HOST:PLAINTEXT";

/// Where a broker listens that advertises only PLAINTEXT and has no `listeners`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// On the advertised port, as in the images of Apache and Confluent.
    Advertised,
    /// On 9092, as in other images. The advertised port is the published one.
    Default,
    /// On both, because variables do not tell which one is published. Earlier versions of Ottla's
    /// image listened on the advertised one.
    Both,
}

/// Adds the defaults and what follows from other settings: the node has the broker's id, the broker
/// listens on the ports that it advertises, and the controller on that of its voter or a free one.
/// `port` is that of the image's family. Outside of the image, keys such as `port` do not count:
/// applications have variables of those names, as `KAFKA_PORT`.
pub fn complete(settings: &mut GivenSettings, port: Option<Port>) {
    drop_empty(settings);
    add_identity(settings);
    let has_listeners = settings.contains_key(LISTENERS);
    let controller = text(settings, NAMES).and_then(|names| entries(names).next());
    let controller = controller.unwrap_or("CONTROLLER").to_uppercase();
    if port.is_some() && has_role(settings, "broker") {
        translate_host_and_port(settings, &controller);
    }
    add_listeners(settings, port.unwrap_or(Port::Advertised), &controller);
    let is_added = match has_role(settings, "controller") {
        true => add_controller_listener(settings, has_listeners, &controller),
        false => !settings.contains_key(NAMES),
    };
    add_protocols(settings, is_added, &controller);
    add_inter_broker_listener(settings, &controller);
    add_share_state_replicas(settings);
    for (key, value) in WITHOUT_FILE {
        settings.entry(key.to_owned()).or_insert_with(|| implied(value));
    }
}

/// Variables that are older than share groups only say how many replicas committed offsets need.
/// The state of share groups needs as many.
fn add_share_state_replicas(settings: &mut GivenSettings) {
    let replicas = text(settings, SHARE_REPLICAS).or_else(|| text(settings, OFFSETS_REPLICAS));
    let Some(replicas @ 1..) = replicas.and_then(|text| text.parse::<i16>().ok()) else { return };
    let min_isr = if replicas >= 3 { 2 } else { 1 };
    for (key, value) in [(SHARE_REPLICAS, replicas), (SHARE_MIN_ISR, min_isr)] {
        settings.entry(key.to_owned()).or_insert_with(|| implied(value.to_string()));
    }
}

pub fn implied(text: impl Into<String>) -> Given {
    Given { text: text.into(), origin: ORIGIN.to_owned() }
}

pub fn text<'s>(settings: &'s GivenSettings, key: &str) -> Option<&'s str> {
    settings.get(key).map(|given| given.text.trim())
}

fn has_role(settings: &GivenSettings, role: &str) -> bool {
    text(settings, ROLES).is_none_or(|roles| entries(roles).any(|one| one == role))
}

/// Name, host and port of each valid listener in a setting.
pub fn endpoints<'s>(settings: &'s GivenSettings, key: &str) -> Vec<(String, &'s str, u16)> {
    let endpoint = |entry: &'s str| {
        let (name, address) = entry.split_once("://")?;
        HostPort::parse(address).map(|HostPort(host, port)| (name.to_uppercase(), host, port))
    };
    entries(text(settings, key).unwrap_or_default()).filter_map(endpoint).collect()
}

pub fn listener(name: &str, host: &str, port: u16) -> String {
    format!("{name}://{}", HostPort(host, port))
}

/// The address of this node in `controller.quorum.voters`.
pub fn own_voter(settings: &GivenSettings) -> Option<HostPort<'_>> {
    let id = text(settings, "node.id").unwrap_or("1");
    let mut voters = entries(text(settings, VOTERS)?).filter_map(|voter| voter.split_once('@'));
    HostPort::parse(voters.find(|(voter, _)| *voter == id)?.1)
}

fn add_identity(settings: &mut GivenSettings) {
    // With this id, ZooKeeper chose one.
    if text(settings, "broker.id") == Some("-1") {
        settings.remove("broker.id");
    }
    if let Some(id) = settings.get("broker.id").cloned() {
        settings.entry("node.id".to_owned()).or_insert(id);
    }
    // So that the same line makes one cluster of all brokers that shared a ZooKeeper.
    let has = |key: &str| settings.contains_key(key);
    if has("zookeeper.connect") && has(VOTERS) && !has(ROLES) && own_voter(settings).is_none() {
        settings.insert(ROLES.to_owned(), implied("broker"));
    }
}

/// Replaces the keys that Kafka had until 3.0, and that wurstmeister's and Debezium's images still
/// use. As there, they count only in place of `listeners` and `advertised.listeners`.
fn translate_host_and_port(settings: &mut GivenSettings, controller: &str) {
    if settings.contains_key(ADVERTISED) {
        return;
    }
    let take_host = |settings: &mut GivenSettings, key: &str| {
        settings.remove(key).filter(|host| !["", "0.0.0.0"].contains(&host.text.trim()))
    };
    // Kubernetes sets KAFKA_PORT to a URL.
    let take_port = |settings: &mut GivenSettings, key: &str| {
        let port: u16 = text(settings, key)?.parse().ok()?;
        Some((port, settings.remove(key)?.origin))
    };
    let advertised_host = take_host(settings, "advertised.host.name");
    let advertised_port = take_port(settings, "advertised.port");
    let origin = advertised_host.as_ref().map(|host| host.origin.clone());
    let origin = origin.or_else(|| advertised_port.as_ref().map(|(_, origin)| origin.clone()));
    if !settings.contains_key(LISTENERS) {
        let (host, port) = (take_host(settings, "host.name"), take_port(settings, "port"));
        let name = host.as_ref().map_or("", |host| host.text.trim());
        let text = listener("PLAINTEXT", name, port.as_ref().map_or(9092, |(port, _)| *port));
        let own = host.map(|host| host.origin).or_else(|| port.map(|(_, origin)| origin));
        if let Some(origin) = own.or_else(|| origin.clone()) {
            settings.insert(LISTENERS.to_owned(), Given { text, origin });
        }
    }
    let Some(origin) = origin else { return };
    let advertise = |(name, host, port): (String, &str, u16)| {
        let (is_main, is_wildcard) = (name == "PLAINTEXT", ["", "0.0.0.0"].contains(&host));
        let host = match &advertised_host {
            Some(advertised) if is_main || is_wildcard => advertised.text.trim(),
            _ if is_wildcard => "",
            _ => host,
        };
        let port = advertised_port.as_ref().filter(|_| is_main).map_or(port, |(port, _)| *port);
        (name != controller).then(|| listener(&name, host, port))
    };
    let all: Vec<_> = endpoints(settings, LISTENERS).into_iter().filter_map(advertise).collect();
    if !all.is_empty() {
        settings.insert(ADVERTISED.to_owned(), Given { text: all.join(","), origin });
    }
}

/// Adds `listeners`, without one for the controller unless that is advertised.
fn add_listeners(settings: &mut GivenSettings, port: Port, controller: &str) {
    if settings.contains_key(LISTENERS) {
        return;
    }
    if port == Port::Both && add_both_ports(settings) {
        return;
    }
    let listeners = match settings.get(ADVERTISED) {
        Some(advertised) => {
            let mut all = endpoints(settings, ADVERTISED);
            let mut of_broker = all.iter_mut().filter(|(name, ..)| name != controller);
            let text = match (of_broker.next(), of_broker.next()) {
                (Some((name, _, own)), None) if name == "PLAINTEXT" && port != Port::Advertised => {
                    *own = 9092;
                    let all = all.iter().map(|(name, _, port)| listener(name, "", *port));
                    all.collect::<Vec<_>>().join(",")
                }
                _ => on_all_addresses(&advertised.text),
            };
            Given { text, origin: advertised.origin.clone() }
        }
        None if has_role(settings, "controller") && !has_role(settings, "broker") => implied(""),
        None => implied("PLAINTEXT://:9092"),
    };
    settings.insert(LISTENERS.to_owned(), listeners);
}

/// Adds a listener on 9092 that advertises the same address as the only one. Returns false where
/// there is no second port, or the controller needs it.
fn add_both_ports(settings: &mut GivenSettings) -> bool {
    const SECOND: &str = "PLAINTEXT_HOST";
    let all = endpoints(settings, ADVERTISED);
    let [(name, host, port)] = all.as_slice() else { return false };
    let server = text(settings, SERVERS).and_then(|all| HostPort::parse(entries(all).next()?));
    let is_taken = own_voter(settings).or(server).is_some_and(|HostPort(_, taken)| taken == *port);
    if name != "PLAINTEXT" || *port == 9092 || is_taken {
        return false;
    }
    let bound = format!("{name}://:{port},{SECOND}://:9092");
    let told = format!("{},{}", listener(name, host, *port), listener(SECOND, host, *port));
    let Some(advertised) = settings.get_mut(ADVERTISED) else { return false };
    advertised.text = told;
    let listeners = Given { text: bound, origin: advertised.origin.clone() };
    settings.insert(LISTENERS.to_owned(), listeners);
    if let Some(protocols) = settings.get_mut(PROTOCOLS).filter(|it| !it.text.contains(SECOND)) {
        protocols.text = format!("{},{SECOND}:PLAINTEXT", protocols.text.trim());
    }
    true
}

/// Returns true if it has added one. `has_listeners` is true if the user wrote `listeners`; then
/// settings of controllers must be complete, unless the voters tell the port.
fn add_controller_listener(settings: &mut GivenSettings, has_listeners: bool, name: &str) -> bool {
    let bound = endpoints(settings, LISTENERS);
    let has = |key: &str| settings.contains_key(key);
    if bound.iter().any(|(other, ..)| other == name) || (has_listeners && has(NAMES)) {
        return false;
    }
    let is_default = settings.get(LISTENERS).is_some_and(|given| given.origin == ORIGIN);
    let server = text(settings, SERVERS).and_then(|all| HostPort::parse(entries(all).next()?));
    let added = match (own_voter(settings), server) {
        (Some(HostPort(host @ ("localhost" | "127.0.0.1"), port)), _) if has_listeners => {
            listener(name, host, port)
        }
        (Some(HostPort(_, port)), _) => listener(name, "", port),
        _ if is_default => listener(name, "", 9093),
        _ if has_listeners && OF_CONTROLLERS.into_iter().any(has) => return false,
        (None, Some(HostPort(_, port))) => listener(name, "", port),
        // A broker on a free port is one of a test, and leaves the known port to others.
        (None, None) if bound.first().is_some_and(|(.., port)| *port == 0) => {
            listener(name, "127.0.0.1", 0)
        }
        (None, None) => {
            let is_free = |port: &u16| bound.iter().all(|(.., taken)| taken != port);
            let Some(port) = (9093..=u16::MAX).find(is_free) else { return false };
            settings.insert(SERVERS.to_owned(), implied(format!("localhost:{port}")));
            listener(name, "localhost", port)
        }
    };
    if let Some(listeners) = settings.get_mut(LISTENERS) {
        listeners.text = entries(&listeners.text).chain([&*added]).collect::<Vec<_>>().join(",");
    }
    true
}

/// Gives a protocol to the listeners that the user could not know of. `is_added` is true if the
/// controller's is one of them.
fn add_protocols(settings: &mut GivenSettings, mut is_added: bool, controller: &str) {
    if !settings.contains_key(PROTOCOLS) {
        let bound = endpoints(settings, LISTENERS);
        let is_secure = |name: &str| {
            SecurityProtocol::from_name(name).is_some_and(|it| it != SecurityProtocol::Plaintext)
        };
        let is_secured = bound.iter().any(|(name, ..)| is_secure(name));
        // Otherwise Kafka's default serves, in which controllers have PLAINTEXT unless secured.
        if (is_added && is_secured) || bound.iter().any(|(name, ..)| name == "PLAINTEXT_HOST") {
            settings.insert(PROTOCOLS.to_owned(), implied(KNOWN_PROTOCOLS));
            is_added |= !is_secured;
        }
    }
    let names_controller = |entry: &str| {
        entry.rsplit_once(':').is_some_and(|(name, _)| name.trim().eq_ignore_ascii_case(controller))
    };
    if let Some(protocols) = settings.get_mut(PROTOCOLS).filter(|_| is_added)
        && !entries(&protocols.text).any(names_controller)
    {
        protocols.text = format!("{},{controller}:PLAINTEXT", protocols.text.trim());
    }
}

/// Without a listener PLAINTEXT, brokers use the only one, or INTERNAL as in Bitnami's image.
fn add_inter_broker_listener(settings: &mut GivenSettings, controller: &str) {
    const KEY: &str = "inter.broker.listener.name";
    if settings.contains_key(KEY) || settings.contains_key("security.inter.broker.protocol") {
        return;
    }
    let bound = endpoints(settings, LISTENERS).into_iter().map(|(name, ..)| name);
    let names: Vec<_> = bound.filter(|name| name != controller).collect();
    if has_role(settings, "broker")
        && !names.iter().any(|name| name == "PLAINTEXT")
        && let Some(name) = names.iter().find(|name| names.len() == 1 || *name == "INTERNAL")
    {
        settings.insert(KEY.to_owned(), implied(name));
    }
}

/// Compose files that pass variables on leave these empty. As in Kafka's images, empty `listeners`
/// are those that are advertised, and a controller needs to advertise none.
fn drop_empty(settings: &mut GivenSettings) {
    let text = |key: &str| text(settings, key);
    let (bound, advertised, roles) = (text(LISTENERS), text(ADVERTISED), text(ROLES));
    if bound == Some("") && advertised.is_some_and(|text| !text.is_empty()) {
        settings.remove(LISTENERS);
    } else if advertised == Some("") && roles == Some("controller") {
        settings.remove(ADVERTISED);
    }
}

/// The values of a list that are not empty.
pub fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}

/// Listeners with these names and ports, without their hosts.
fn on_all_addresses(advertised: &str) -> String {
    let listener = |entry: &str| {
        let parts = entry.split_once("://").zip(entry.rsplit_once(':'));
        parts.map_or_else(|| entry.to_owned(), |((name, _), (_, port))| format!("{name}://:{port}"))
    };
    entries(advertised).map(listener).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use crate::{Config, Sources};

    /// The listeners of brokers and of controllers for these variables.
    fn listeners(variables: &[(&str, &str)]) -> (String, String) {
        let env = variables.iter().map(|(name, value)| (format!("KAFKA_{name}"), (*value).into()));
        let config = Config::load(Sources { env: env.collect(), ..Sources::default() }).unwrap();
        let join = |endpoints: &[super::super::listeners::Endpoint]| {
            endpoints.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
        };
        (join(&config.node().listeners), join(&config.node().controller_listeners))
    }

    fn pair(brokers: &str, controllers: &str) -> (String, String) {
        (brokers.to_owned(), controllers.to_owned())
    }

    #[test]
    fn the_state_of_share_groups_has_as_many_replicas_as_committed_offsets() {
        use crate::{Config, keys};
        for (offsets, expected) in [("1", (1, 1)), ("2", (2, 1)), ("3", (3, 2))] {
            let config = Config::from_overrides(&[(super::OFFSETS_REPLICAS, offsets)]).unwrap();
            let replicas = config.get(keys::SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR);
            assert_eq!(
                (replicas, config.get(keys::SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR)),
                expected
            );
        }
    }

    #[test]
    fn a_controller_listens_where_no_other_listener_is() {
        assert_eq!(
            listeners(&[("LISTENERS", "PLAINTEXT://:9094")]),
            pair("PLAINTEXT://:9094", "CONTROLLER://localhost:9093")
        );
        // As test containers start the images of Kafka with ZooKeeper.
        let variables = [
            ("LISTENERS", "PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092"),
            ("LISTENER_SECURITY_PROTOCOL_MAP", "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT"),
            ("INTER_BROKER_LISTENER_NAME", "BROKER"),
            ("ADVERTISED_LISTENERS", "PLAINTEXT://localhost:32770,BROKER://172.17.0.2:9092"),
            ("ZOOKEEPER_CONNECT", "localhost:2181"),
            ("BROKER_ID", "2"),
        ];
        assert_eq!(
            listeners(&variables),
            pair("PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092", "CONTROLLER://localhost:9094")
        );
    }

    #[test]
    fn the_broker_listens_on_the_ports_that_it_advertises() {
        let variables = [
            ("ADVERTISED_LISTENERS", "PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092,"),
            ("LISTENER_SECURITY_PROTOCOL_MAP", "PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT"),
        ];
        assert_eq!(
            listeners(&variables),
            pair("PLAINTEXT://:29092,PLAINTEXT_HOST://:9092", "CONTROLLER://localhost:9093")
        );
    }

    #[test]
    fn the_host_and_port_of_an_application_move_no_listener() {
        assert_eq!(listeners(&[("PORT", "29092"), ("HOST_NAME", "kafka")]), listeners(&[]));
    }

    #[test]
    fn empty_variables_count_as_missing_where_kafkas_images_say_so() {
        let broker = [
            ("PROCESS_ROLES", "broker"),
            ("NODE_ID", "2"),
            ("CONTROLLER_QUORUM_VOTERS", "1@controller:9093"),
            ("LISTENERS", ""),
            ("ADVERTISED_LISTENERS", "PLAINTEXT://broker:9092"),
        ];
        assert_eq!(listeners(&broker), pair("PLAINTEXT://:9092", ""));
        let controller = [
            ("PROCESS_ROLES", "controller"),
            ("LISTENERS", "CONTROLLER://:9093"),
            ("ADVERTISED_LISTENERS", ""),
        ];
        assert_eq!(listeners(&controller), pair("", "CONTROLLER://:9093"));
    }

    /// As compose files set them for Kafka's images.
    const USUAL: [(&str, &str); 8] = [
        ("NODE_ID", "1"),
        ("PROCESS_ROLES", "broker,controller"),
        ("LISTENERS", "PLAINTEXT://:9092,CONTROLLER://:9093"),
        ("ADVERTISED_LISTENERS", "PLAINTEXT://localhost:9092"),
        ("CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ("LISTENER_SECURITY_PROTOCOL_MAP", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ("CONTROLLER_QUORUM_VOTERS", "1@localhost:9093"),
        ("PORT", "tcp://10.0.0.1:9092"),
    ];

    /// Kafka's image does not start with any of these.
    #[test]
    fn wrong_variables_are_refused_with_one_clear_line() {
        for (name, value, reason) in [
            ("PROCESS_ROLES", "", "'process.roles' must not be empty. Valid values include: [bro"),
            ("PROCESS_ROLES", "broker,", "'process.roles' values must not be empty"),
            ("PROCESS_ROLES", "broker", "the node id 1 must not be included in the set of voters"),
            ("PROCESS_ROLES", "controller", "must only contain KRaft controller listeners"),
            ("LISTENERS", "PLAINTEXT://:9092,,CONTROLLER://:9093", "'listeners' values must not"),
            ("LISTENERS", "\"PLAINTEXT://:9092\"", "Unable to parse \"PLAINTEXT://:9092\""),
            ("LISTENERS", "PLAINTEXT://:9092,\nCONTROLLER://:9093", "controller.listener.names"),
            ("ADVERTISED_LISTENERS", "", "'advertised.listeners' must not be empty"),
            ("ADVERTISED_LISTENERS", "OTHER://:1", "protocol defined for listener OTHER"),
            ("INTER_BROKER_LISTENER_NAME", "OTHER", "Listener with name OTHER"),
            ("CONTROLLER_LISTENER_NAMES", "OTHER", "controller.listener.names must only contain"),
            ("CONTROLLER_QUORUM_VOTERS", "1@localhost:9093,", "voters' values must not be empty"),
            ("CONTROLLER_QUORUM_VOTERS", "2@localhost:9093", "the node id 1 must be included"),
            ("BROKER_ID", "2", "must be set to the same value"),
            ("NODE_ID", "one", "Invalid value one for configuration node.id: Not a number"),
            ("NUM_PARTITIONS", "\"3\"", "Invalid value \"3\" for configuration num.partitions"),
            ("NUM_PARTITIONS", "", "Invalid value  for configuration num.partitions"),
            ("LOG_DIRS", "", "'log.dirs' must not be empty"),
        ] {
            let changed = USUAL.into_iter().chain([(name, value)]);
            let env = changed.map(|(name, value)| (format!("KAFKA_{name}"), value.to_owned()));
            let sources = Sources { env: env.collect(), ..Sources::default() };
            let error = Config::load(sources).unwrap_err().to_string();
            assert!(error.contains(reason) && !error.contains('\n'), "{name}={value}: {error}");
        }
    }

    #[test]
    fn variables_with_line_breaks_and_those_of_kubernetes_do_no_harm() {
        let changed = USUAL.into_iter().chain([("NUM_PARTITIONS", "3\n"), ("BROKER_RACK", "'a'")]);
        let env = changed.map(|(name, value)| (format!("KAFKA_{name}"), value.to_owned()));
        let config = Config::load(Sources { env: env.collect(), ..Sources::default() }).unwrap();
        assert_eq!(config.get(super::super::keys::NUM_PARTITIONS), 3);
        assert_eq!(config.node().rack.as_deref(), Some("'a'"));
        assert_eq!(config.warnings(), ["environment KAFKA_PORT: unknown key port is ignored"]);
    }

    #[test]
    fn settings_of_controllers_must_be_complete() {
        let env = [
            ("KAFKA_LISTENERS", "PLAINTEXT://:9092"),
            ("KAFKA_PROCESS_ROLES", "broker,controller"),
        ];
        let env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let error = Config::load(Sources { env, ..Sources::default() }).unwrap_err().to_string();
        assert!(error.contains("controller.listener.names"), "{error}");
    }
}
