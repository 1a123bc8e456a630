//! The addresses, files and settings of the nodes.

use std::fmt::Write as _;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;

use ottla_config::defaults::replication_settings;
use ottla_config::flags::{as_log_dir, may_write_unasked};
use ottla_config::private::container_listeners;
use ottla_config::retention::is_unlimited_locally;
use ottla_config::seed::has_schemas;
use ottla_config::{Key, keys};
use ottla_network::is_port_taken;
use ottla_system::sys::predecessor::once_free;
use ottla_system::sys::random::Random;
use ottla_types::HostPort;

use super::Arguments;
use crate::command_line::CommandError;
use crate::command_line::overrides::refuse_cancelled_flags;
use crate::node::local::ReservedPorts;
use crate::node::port_owner;

/// Distance between the port for clients and that for controllers.
const CONTROLLER_PORTS: u16 = 1000;
const USUAL_HTTP_PORT: u16 = 9404;
const ANY_PORT: &str = "127.0.0.1:0";
const PROTOCOLS: &str = "listener.security.protocol.map";

/// The beginning of the name of a temporary directory.
pub const TEMPORARY_PREFIX: &str = "ottla-cluster-";

/// The addresses of one node, as HOST:PORT.
pub struct Addresses {
    pub address: String,
    controller: String,
    pub http: Option<String>,
    registry: Option<String>,
    /// The value of `ottla.container.listeners`.
    for_containers: Option<String>,
}

pub struct Layout {
    pub directory: PathBuf,
    pub is_temporary: bool,
    /// In the order of their ids, which begin with 1.
    pub nodes: Vec<Addresses>,
    /// The control address, if failures on demand are enabled.
    pub control: Option<TcpListener>,
    /// Commands recognize the control address by this id.
    pub instance: String,
    /// The nodes announce this address as their HTTP listener.
    pub control_address: Option<std::net::SocketAddr>,
    overrides: Vec<(String, String)>,
    has_https: bool,
    /// That of the first node.
    docker_port: Option<u16>,
    _reserved: ReservedPorts,
}

impl Layout {
    pub fn new(arguments: &Arguments) -> Result<Self, CommandError> {
        let mut fixed_address = arguments.fixture.fixed_address(Some(arguments.port))?;
        let seed = seed_folder(arguments)?;
        refuse_ignored(arguments, seed.is_some())?;
        let control_port = control_port(arguments)?;
        let needs_http = arguments.fixture.json || control_port.is_some();
        // The metrics of a secured cluster would be open to all users of this host.
        let is_unasked = !needs_http
            && arguments.http_port.is_none()
            && [keys::OTTLA_HTTP_LISTENER.name, keys::AUTHORIZER_CLASS_NAME.name, PROTOCOLS]
                .into_iter()
                .all(|name| given(arguments, name).is_none());
        let mut nodes = Vec::new();
        for index in 0..arguments.nodes {
            let address = |distance: u16| match arguments.port {
                0 => ANY_PORT.to_owned(),
                first => format!("localhost:{}", first + distance + index),
            };
            let controller = address(CONTROLLER_PORTS);
            let address = fixed_address.take().unwrap_or_else(|| address(0));
            // Only one cluster can have the usual ports, so no two choose the same.
            let usual = format!("127.0.0.1:{}", USUAL_HTTP_PORT + index);
            let has_usual = is_unasked && arguments.port == 9092 && !is_taken(&usual);
            let http = http_listener(arguments, index)
                .or_else(|| has_usual.then_some(usual))
                .or_else(|| (needs_http || is_unasked).then(|| ANY_PORT.to_owned()));
            let registry = registry_listener(arguments, seed.as_deref(), index);
            let for_containers = for_containers(arguments, registry.is_some());
            nodes.push(Addresses { address, controller, http, registry, for_containers });
        }
        let docker_ports =
            arguments.docker_port.into_iter().flat_map(|it| it..it + arguments.nodes);
        let mut reserved = choose_free_ports(&mut nodes, docker_ports.chain(control_port))?;
        let control_port = match control_port {
            Some(0) => Some(reserved.reserve()?),
            named => named,
        };
        reserved.hand_over();
        let control = control_port.map(bind_control).transpose()?;
        if arguments.port != 0 {
            check_ports(&nodes)?;
        }
        let directory = if arguments.temporary {
            let unique = Random::from_system().uuid().simple();
            std::env::temp_dir().join(format!("{TEMPORARY_PREFIX}{unique}"))
        } else {
            arguments.directory.clone()
        };
        let flag = if arguments.temporary { "--temporary" } else { "--directory" };
        as_log_dir(flag, &directory.join("node-1"))?;
        let overrides = shared_settings(arguments, &nodes, seed.is_some());
        let has_https = is_true(arguments, keys::OTTLA_HTTP_SSL_ENABLE);
        Ok(Self {
            directory,
            is_temporary: arguments.temporary,
            nodes,
            control_address: control.as_ref().map(TcpListener::local_addr).transpose()?,
            control,
            instance: crate::node::services::new_instance(),
            overrides,
            has_https,
            docker_port: arguments.docker_port,
            _reserved: reserved,
        })
    }

    pub fn node(&self, id: u16) -> &Addresses {
        &self.nodes[usize::from(id - 1)]
    }

    pub fn registry_url(&self, id: u16) -> Option<String> {
        let address = self.node(id).registry.as_ref()?;
        let scheme = if self.has_https { "https" } else { "http" };
        let host = if address.starts_with(':') { "localhost" } else { "" };
        Some(format!("{scheme}://{host}{address}"))
    }

    /// The properties file of a node; its log output has another extension.
    pub fn file(&self, id: u16) -> PathBuf {
        self.directory.join(format!("node-{id}.properties"))
    }

    /// False if clients may need TLS or a login.
    pub fn is_plaintext(&self) -> bool {
        !self.overrides.iter().any(|(key, _)| key == PROTOCOLS)
    }

    pub fn properties(&self, id: u16) -> String {
        let voters = (1..).zip(&self.nodes).map(|(id, node)| format!("{id}@{}", node.controller));
        let Addresses { address, controller, http, registry, for_containers } = self.node(id);
        let listeners = format!("PLAINTEXT://{address},CONTROLLER://{controller}");
        let mut text = format!(
            "process.roles=broker,controller\nnode.id={id}\ncontroller.quorum.voters={}\n\
             listeners={listeners}\nadvertised.listeners={listeners}\n\
             controller.listener.names=CONTROLLER\nlog.dirs={}\nottla.hints.enable=true\n",
            voters.collect::<Vec<_>>().join(","),
            self.directory.join(format!("node-{id}")).display(),
        );
        for (key, value) in replication_settings(self.nodes.len()) {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{key}={value}");
        }
        let docker_port = self.docker_port.map(|first| (first + id - 1).to_string());
        let own = [
            (keys::OTTLA_CONTAINER_LISTENERS.name, for_containers),
            (keys::OTTLA_DOCKER_PORT.name, &docker_port),
            (keys::OTTLA_HTTP_LISTENER.name, http),
            (keys::OTTLA_SCHEMA_REGISTRY_LISTENER.name, registry),
        ];
        let others = self
            .overrides
            .iter()
            .filter(|(key, _)| own.iter().all(|it| key != it.0 || it.1.is_none()));
        let own = own.iter().filter_map(|(key, it)| Some(((*key).to_owned(), (*it).clone()?)));
        for (key, value) in others.cloned().chain(own) {
            let _ = writeln!(text, "{}={}", escaped(&key), escaped(&value));
        }
        text
    }
}

/// Replaces each port 0 by a free port that is neither in another address nor among `others`.
fn choose_free_ports(
    nodes: &mut [Addresses],
    others: impl Iterator<Item = u16>,
) -> io::Result<ReservedPorts> {
    let mut addresses = Vec::new();
    for Addresses { address, controller, http, registry, .. } in nodes {
        addresses.extend([address, controller].into_iter().chain(http).chain(registry));
    }
    let named = addresses.iter().filter_map(|it| HostPort::parse(it)).map(|HostPort(_, port)| port);
    let mut reserved = ReservedPorts::except(named.chain(others));
    for address in addresses {
        if let Some(host) = address.strip_suffix(":0") {
            *address = format!("{host}:{}", reserved.reserve()?);
        }
    }
    Ok(reserved)
}

/// The overrides, and the switches that they leave open.
fn shared_settings(
    arguments: &Arguments,
    nodes: &[Addresses],
    has_seed: bool,
) -> Vec<(String, String)> {
    let mut settings = arguments.overrides.clone();
    settings.extend(arguments.seed.clone().map(|it| (keys::OTTLA_SEED_DIR.name.to_owned(), it)));
    let writes = may_write_unasked(|name| match name == keys::OTTLA_HTTP_LISTENER.name {
        true => nodes.first()?.http.as_ref(),
        false => given(arguments, name),
    });
    for (key, is_on) in [
        (keys::OTTLA_DEV_ENABLE, arguments.dev),
        (keys::OTTLA_BREAKPOINTS_ENABLE, arguments.breakpoints),
        (
            keys::OTTLA_UNLIMITED_RETENTION_ENABLE,
            is_unlimited_locally(arguments.temporary, has_seed),
        ),
        (keys::OTTLA_SEED_RELOAD_ENABLE, arguments.reseed),
        (keys::OTTLA_HTTP_VIEW_WRITE_ENABLE, writes),
        (keys::OTTLA_HTTP_HOST_CHECK_ENABLE, true),
    ] {
        if is_on && given(arguments, key.name).is_none() {
            settings.push((key.name.to_owned(), "true".to_owned()));
        }
    }
    settings
}

/// Text as a properties file needs it.
fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r")
}

fn given<'a>(arguments: &'a Arguments, name: &str) -> Option<&'a String> {
    arguments.overrides.iter().rfind(|(key, _)| key == name).map(|(_, value)| value)
}

fn is_true(arguments: &Arguments, key: Key<bool>) -> bool {
    given(arguments, key.name).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// The address of a node for HTTP. A port that is given is that of the first node.
fn http_listener(arguments: &Arguments, index: u16) -> Option<String> {
    let own = arguments.http_port.map(|port| format!("localhost:{port}"));
    let first = given(arguments, keys::OTTLA_HTTP_LISTENER.name).cloned().or(own)?;
    Some(nth_address(first, index))
}

/// The same for the schema registry.
fn registry_listener(arguments: &Arguments, seed: Option<&str>, index: u16) -> Option<String> {
    let usual = if arguments.port == 0 { ANY_PORT } else { "localhost:8081" };
    let set = given(arguments, keys::OTTLA_SCHEMA_REGISTRY_LISTENER.name);
    // Each node would otherwise take port 8081 for it.
    let is_implied = set.is_none() && seed.is_some_and(has_schemas);
    if let Some(first) = set.filter(|it| !it.is_empty()) {
        return Some(nth_address(first.clone(), index));
    }
    let usual =
        (arguments.schema_registry || is_implied).then(|| nth_address(usual.to_owned(), index))?;
    Some(if arguments.port != 0 && is_taken(&usual) { ANY_PORT.to_owned() } else { usual })
}

/// Returns a node's `ottla.container.listeners`. An address that the user has chosen stays as it is.
fn for_containers(arguments: &Arguments, has_registry: bool) -> Option<String> {
    let is_given = |name| given(arguments, name).is_some();
    let has_own_registry = has_registry && !is_given(keys::OTTLA_SCHEMA_REGISTRY_LISTENER.name);
    (arguments.port != 0 && !is_given(keys::OTTLA_CONTAINER_LISTENERS.name))
        .then(|| container_listeners(has_own_registry))
}

/// The nodes get it in their files, over which a variable would win without a word.
fn seed_folder(arguments: &Arguments) -> Result<Option<String>, CommandError> {
    const VARIABLE: &str = "KAFKA_OTTLA_SEED_DIR";
    let key = keys::OTTLA_SEED_DIR.name;
    let variable = std::env::var(VARIABLE).ok().filter(|_| !arguments.fixture.ignores_variables());
    let mut all =
        [arguments.seed.clone(), given(arguments, key).cloned(), variable].into_iter().flatten();
    let first = all.next();
    if all.any(|other| Some(other) != first) {
        return Err(CommandError::Refused(format!(
            "Name the seed with only one of --seed, --override {key} and {VARIABLE}."
        )));
    }
    Ok(first)
}

fn refuse_ignored(arguments: &Arguments, has_seed: bool) -> Result<(), CommandError> {
    let http = keys::OTTLA_HTTP_LISTENER.name;
    if arguments.http_port.is_some() && given(arguments, http).is_some() {
        let reason =
            format!("--http-port cannot be used with {http} (--override); remove one of them");
        return Err(CommandError::Usage(reason));
    }
    if arguments.reseed && !has_seed {
        return Err(CommandError::Usage(crate::command_line::RESEED_NEEDS_SEED.to_owned()));
    }
    // A test library passes these flags as defaults, which the settings of a test may replace.
    if arguments.fixture.ignores_variables() {
        return Ok(());
    }
    let flags = [
        ("--dev", arguments.dev, keys::OTTLA_DEV_ENABLE.name),
        ("--breakpoints", arguments.breakpoints, keys::OTTLA_BREAKPOINTS_ENABLE.name),
        ("--reseed", arguments.reseed, keys::OTTLA_SEED_RELOAD_ENABLE.name),
        ("--schema-registry", arguments.schema_registry, keys::OTTLA_SCHEMA_REGISTRY_LISTENER.name),
    ];
    refuse_cancelled_flags(&flags, &arguments.overrides)
}

fn nth_address(first: String, index: u16) -> String {
    match HostPort::parse(&first) {
        Some(HostPort(host, port @ 1..)) if let Some(port) = port.checked_add(index) => {
            HostPort(host, port).to_string()
        }
        _ => first,
    }
}

/// The port of the control address, if there is one. It is 0 for a free port.
fn control_port(arguments: &Arguments) -> Result<Option<u16>, CommandError> {
    let refused = |text: &str| Err(CommandError::Usage(text.to_owned()));
    if !is_true(arguments, keys::OTTLA_FAULTS_ENABLE) {
        return match arguments.control_port {
            Some(_) => refused("--control-port needs --override ottla.faults.enable=true"),
            None => Ok(None),
        };
    }
    if is_true(arguments, keys::OTTLA_HTTP_SSL_ENABLE) {
        return refused(
            "the control address for ottla.faults.enable has no TLS, and cannot be used with \
             ottla.http.ssl.enable",
        );
    }
    Ok(Some(arguments.control_port.unwrap_or(0)))
}

fn bind_control(port: u16) -> Result<TcpListener, CommandError> {
    let listener =
        once_free(|| TcpListener::bind((Ipv4Addr::LOCALHOST, port))).map_err(|error| {
            CommandError::Refused(format!("cannot listen on 127.0.0.1:{port}: {error}"))
        })?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

fn is_taken(address: &str) -> bool {
    HostPort::parse(address).is_some_and(|HostPort(host, port)| is_port_taken(host, port))
}

/// Refuses ports that another program has, before any file is written.
fn check_ports(nodes: &[Addresses]) -> Result<(), CommandError> {
    let addresses = nodes.iter().flat_map(|node| [&*node.address, &*node.controller]);
    let check = || match &addresses.clone().filter(|it| is_taken(it)).collect::<Vec<_>>()[..] {
        [] => Ok(()),
        taken => Err(io::Error::new(io::ErrorKind::AddrInUse, taken.join(", "))),
    };
    once_free(check).map_err(|taken| {
        let mut ports = addresses.clone().filter(|it| is_taken(it)).filter_map(HostPort::parse);
        let owner = ports.find_map(|HostPort(_, port)| port_owner::describe(port));
        let advice = owner.as_deref().unwrap_or("Stop the program there");
        CommandError::Refused(format!(
            "Already in use: {taken}. {advice}, or choose other ports with --port."
        ))
    })
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;

    #[test]
    fn no_free_port_is_one_that_the_user_has_named() {
        // The system hands out the ports around this one, so one layout in twenty would collide.
        let first = ReservedPorts::default().reserve().unwrap().min(60_000);
        for flag in ["--http-port", "--docker-port"].repeat(100) {
            let line = format!("cluster --nodes=20 --port=0 {flag}={first}");
            let command = Arguments::augment_args(clap::Command::new("cluster"));
            let matches = command.get_matches_from(line.split(' '));
            let layout = Layout::new(&Arguments::from_arg_matches(&matches).unwrap()).unwrap();
            for address in layout.nodes.iter().flat_map(|it| [&it.address, &it.controller]) {
                let HostPort(_, port) = HostPort::parse(address).unwrap();
                assert!(!(first..first + 20).contains(&port), "{line} has chosen {address}");
            }
        }
    }
}
