//! `ottla healthcheck`: checks whether the broker on this computer serves requests.
//!
//! For containers and supervisors. It needs neither a shell nor another program, and sees what a
//! client sees: the broker is healthy when it answers on a client listener and is a member of the
//! cluster that it describes. If all listeners are secured and no client settings are given, it asks
//! `/ready`; without an HTTP listener, it logs in as the node does at other brokers.
//!
//! A node whose login other nodes refuse serves clients, but cannot replicate. So where nodes log in
//! to each other, `/ready` must succeed, too; without an HTTP listener, the command tries that login.

mod watch;

use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use hyper::header::HOST;
use hyper::{Request, StatusCode};
use ottla_config::listeners::{Endpoint, SecurityProtocol};
use ottla_config::{Config, keys};
use ottla_formats::units::duration_or_seconds;
use ottla_network::client::{
    CallError, LoginStatus, NodeClient, SecureTransport, Security, Tcp, Transport, try_login,
};
use ottla_network::exchange::ResponseError;
use ottla_network::{HttpClient, HttpError};
use ottla_protocol::messages::metadata_request::MetadataRequest;
use ottla_protocol::messages::metadata_response::MetadataResponse;
use ottla_system::sys::clock::{SystemClock, sleep, within};
use ottla_tools::client_security;
use ottla_tools::target::{self, SERVERS_VARIABLE};
use ottla_types::HostPort;

use self::watch::{Marks, PAUSE, START_PAUSE, Wait};
use super::{CommandError, Settings};
use crate::node::transports::{own_security, security_for_brokers};

/// The client id, for the broker's log.
const CLIENT_ID: &str = "ottla-healthcheck";

/// So much of the body of an HTTP response is read.
const MAX_BODY_BYTES: usize = 4096;

#[derive(Debug, Args)]
pub struct Arguments {
    /// Connect to this address instead of the first listener in the settings. Without a file, a
    /// broker's options and --in-sync, it defaults to `$OTTLA_BOOTSTRAP_SERVER`.
    #[arg(short, long, value_name = "HOST:PORT", value_parser = host_and_port)]
    bootstrap_server: Option<String>,
    /// Succeed only if the node is also an in-sync replica of all its partitions. Requires
    /// ottla.http.listener.
    #[arg(long, conflicts_with_all = ["bootstrap_server", "command_config", "command_property"])]
    in_sync: bool,
    /// Report the broker as unhealthy if it does not respond within this time. A bare number counts
    /// seconds.
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = duration_or_seconds)]
    timeout: Duration,
    /// Read the client settings for TLS and SASL from this properties file.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Set a client setting for TLS or SASL, overriding --command-config; may be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    command_property: Vec<String>,
    /// For the image: ask only /ready on this port of localhost, and read no settings.
    #[arg(long, hide = true, conflicts_with_all = ["bootstrap_server", "in_sync"])]
    ready_port: Option<u16>,
    /// For the image: keep probing for so many seconds while the broker starts, or stays healthy.
    #[arg(long, hide = true)]
    watch: Option<u16>,
    #[command(flatten)]
    settings: Settings,
}

/// A host, or an address without brackets, and a port.
type Address = (String, u16);

fn host_and_port(text: &str) -> Result<String, String> {
    match HostPort::parse(text) {
        Some(HostPort(host, port)) if !host.is_empty() && port != 0 => Ok(text.to_owned()),
        _ => Err("not of the form HOST:PORT".into()),
    }
}

/// How the broker is asked.
#[derive(Clone)]
enum Probe {
    /// Metadata, which must have the node with this id, or any.
    Metadata(Security, Option<i32>),
    /// This path of the HTTP server.
    Http(&'static str),
    /// The login of the node with this id at the other brokers. The first credentials are for its own
    /// inter-broker listener, which has their addresses.
    Login(Box<[Security; 2]>, i32),
}

/// Returns 0 and writes a line to `out` when the broker serves requests; otherwise an error that
/// says why it does not.
pub fn run(arguments: Arguments, out: &mut dyn Write) -> Result<u8, CommandError> {
    let line = match arguments.watch.and_then(|_| Marks::of_container()) {
        Some(marks) => marks.around(|wait| check_for(arguments, wait)),
        None => check_for(arguments, Wait::Nothing),
    }?;
    writeln!(out, "{line}")?;
    Ok(0)
}

/// Probes once, and then again until it has the result to wait for, or `--watch` is over.
fn check_for(arguments: Arguments, wait: Wait) -> Result<String, CommandError> {
    let Arguments { timeout, watch, .. } = arguments;
    let (alternatives, of_login) = match named_servers(&arguments)? {
        Some(servers) => (servers, None),
        None => own_node(arguments).map(|(first, of_login)| (vec![first], of_login))?,
    };
    let check = async || {
        let mut result = Err(CommandError::Refused("No bootstrap server is given".to_owned()));
        for check in &alternatives {
            result = check_once(check.clone(), of_login.clone(), timeout).await;
            if result.is_ok() {
                break;
            }
        }
        result
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        let mut result = check().await;
        let repeat = async {
            loop {
                match wait {
                    Wait::Failure if result.is_ok() => sleep(PAUSE).await,
                    Wait::Success if result.is_err() => sleep(START_PAUSE).await,
                    _ => return,
                }
                result = check().await;
            }
        };
        within(Duration::from_secs(watch.unwrap_or(0).into()), repeat).await;
        result
    });
    // Resolving the host name may still block; do not wait for it.
    runtime.shutdown_background();
    result
}

async fn check_once(
    (address, probe): Check,
    of_login: Option<Check>,
    timeout: Duration,
) -> Result<String, CommandError> {
    let check = async {
        let Healthy { details, is_alone } = probe.run(&address).await?;
        // A single broker needs no credentials that work.
        if let Some((address, probe)) = of_login.filter(|_| !is_alone) {
            probe.run(&address).await?;
        }
        Ok::<_, Failure>(details)
    };
    let shown = HostPort(&address.0, address.1);
    let failure = match within(timeout, check).await {
        Some(Ok(details)) => return Ok(format!("serving at {shown} {details}")),
        Some(Err(failure)) => failure.to_string(),
        None => format!("no answer within {} s", timeout.as_secs_f64()),
    };
    Err(CommandError::Refused(format!("not serving at {shown}: {failure}")))
}

/// Where and how to ask.
type Check = (Address, Probe);

/// Returns a check for each server that `-b` or the variable names, or `None` if the command is about
/// the node that its settings describe. The image's own check always is: the variable in a container is
/// meant for other commands.
fn named_servers(arguments: &Arguments) -> Result<Option<Vec<Check>>, CommandError> {
    let Arguments { bootstrap_server, settings, in_sync, watch, ready_port, .. } = arguments;
    if bootstrap_server.is_some() && settings.are_given() {
        return Err(CommandError::Usage(
            "a broker's file and options have no effect with -b. Leave out one of them".to_owned(),
        ));
    }
    if arguments.command_property.iter().any(|it| it.starts_with("bootstrap.servers=")) {
        return Err(CommandError::Usage("name the broker with -b, not with a setting".to_owned()));
    }
    let is_own_node = settings.are_given() || *in_sync || watch.is_some() || ready_port.is_some();
    if bootstrap_server.is_none() && (is_own_node || std::env::var_os(SERVERS_VARIABLE).is_none()) {
        return Ok(None);
    }
    let target = target::Arguments {
        servers: bootstrap_server.clone(),
        file: arguments.command_config.clone(),
        settings: arguments.command_property.clone(),
        ..target::Arguments::default()
    };
    let target = target.target()?;
    let probe = Probe::Metadata(target.security(&[])?.1, None);
    Ok(Some(target.addresses()?.into_iter().map(|address| (address, probe.clone())).collect()))
}

/// The probe of whether the node serves, and that of its login if the first does not cover it.
fn own_node(arguments: Arguments) -> Result<(Check, Option<Check>), CommandError> {
    if let Some(port) = arguments.ready_port {
        return Ok(((("localhost".to_owned(), port), Probe::Http("/ready")), None));
    }
    let Arguments { command_config, command_property, settings, in_sync, .. } = arguments;
    let (protocol, security) = client_security(command_config.as_deref(), &command_property)?;
    let registry = super::registry::Settings::load(&settings.sources()).ok();
    // A broker can get the variables of the registry beside it, from a shared file.
    let is_broker = ["KAFKA_LISTENERS", "KAFKA_ADVERTISED_LISTENERS", "KAFKA_PROCESS_ROLES"]
        .iter()
        .any(|name| std::env::var_os(name).is_some());
    if let Some(registry) = registry.filter(|it| it.are_of_registry() && !is_broker && !in_sync) {
        let (host, port, _) = registry.listeners().map_err(CommandError::Refused)?.swap_remove(0);
        return Ok((((local_host(&host), port), Probe::Http("/ready")), None));
    }
    let config: Config = settings.load()?;
    if in_sync {
        let missing = || {
            CommandError::Refused(
                "--in-sync needs the broker's HTTP port. Set \
        ottla.http.listener for both the broker and this command."
                    .to_owned(),
            )
        };
        return Ok((http_check(&config, "/in-sync").ok_or_else(missing)?, None));
    }
    let first = listener_check(&config, protocol, security)?;
    let of_login = if matches!(first.1, Probe::Http(_)) { None } else { login_check(&config) };
    Ok((first, of_login))
}

fn listener_check(
    config: &Config,
    protocol: SecurityProtocol,
    security: Security,
) -> Result<Check, CommandError> {
    let node = config.node();
    if let Some(listener) = node.listeners.iter().find(|it| it.protocol == protocol) {
        return Ok((address_of(listener)?, Probe::Metadata(security, Some(node.id))));
    }
    let has_no_settings = protocol == SecurityProtocol::Plaintext;
    if has_no_settings && let Some(target) = http_check(config, "/ready") {
        return Ok(target);
    }
    let Some(listener) = between_brokers(config).filter(|_| has_no_settings) else {
        let kind = if node.listeners.is_empty() { "clients" } else { protocol.name() };
        return Err(CommandError::Refused(format!("the settings have no listener for {kind}")));
    };
    let security = own_security(config).map_err(|cause| {
        let advice = "use --command-config, or set ottla.http.listener";
        CommandError::Refused(format!("cannot log in as the broker ({advice}): {cause}"))
    })?;
    Ok((address_of(listener)?, Probe::Metadata(security, Some(node.id))))
}

/// `None` if nodes do not log in to each other, or this user cannot read the node's credentials.
fn login_check(config: &Config) -> Option<Check> {
    let (node, listener) = (config.node(), between_brokers(config)?);
    let of_controllers =
        node.controller_listener_names.first().and_then(|it| node.protocols.get(it));
    let is_secured = |protocol: &SecurityProtocol| *protocol != SecurityProtocol::Plaintext;
    if (is_secured(&listener.protocol) || of_controllers.is_some_and(is_secured))
        && let Some(target) = http_check(config, "/ready")
    {
        return Some(target);
    }
    let address = address_of(listener).ok().filter(|_| is_secured(&listener.protocol))?;
    let both = [own_security(config).ok()?, security_for_brokers(config).ok()?];
    Some((address, Probe::Login(Box::new(both), node.id)))
}

fn http_check(config: &Config, path: &'static str) -> Option<Check> {
    let http = config.get(keys::OTTLA_HTTP_LISTENER)?;
    let HostPort(host, port) = HostPort::parse(&http).filter(|HostPort(_, port)| *port != 0)?;
    Some(((local_host(host), port), Probe::Http(path)))
}

fn between_brokers(config: &Config) -> Option<&Endpoint> {
    let node = config.node();
    node.listeners.iter().find(|it| it.listener == node.inter_broker_listener)
}

/// The address at which a client on this computer reaches a listener.
fn address_of(listener: &Endpoint) -> Result<Address, CommandError> {
    if listener.port == 0 {
        let reason = "the system chose the port: say where with --bootstrap-server";
        return Err(CommandError::Refused(reason.to_owned()));
    }
    Ok((local_host(listener.host.as_deref().unwrap_or_default()), listener.port))
}

fn local_host(bound: &str) -> String {
    let host = match bound {
        "" | "0.0.0.0" => "127.0.0.1",
        "::" => "::1",
        host => host,
    };
    host.to_owned()
}

/// Why a broker is not healthy.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Call(CallError),
    #[error(transparent)]
    Http(HttpError),
    #[error("the server is not a Kafka broker, or has another security protocol: {0}")]
    NotKafka(String),
    #[error("{0}; if the listener uses SASL, use --command-config")]
    Dropped(CallError),
    #[error("node {0} is not in the cluster (yet)")]
    Absent(i32),
    #[error("there is no broker in the cluster (yet)")]
    Empty,
    #[error("{0} answers {1:?}")]
    NotReady(&'static str, String),
    #[error("the login at other brokers fails: {0}")]
    Login(String),
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Unreachable(error) => Self::Io(error),
            CallError::Lost(error) if error.kind() == io::ErrorKind::InvalidData => {
                Self::NotKafka(error.to_string())
            }
            CallError::Response(error @ ResponseError::Foreign) => {
                Self::NotKafka(error.to_string())
            }
            error => Self::Call(error),
        }
    }
}

/// What a probe that succeeds has found.
#[derive(Default)]
struct Healthy {
    details: String,
    /// The cluster is known to have no other broker.
    is_alone: bool,
}

impl Probe {
    async fn run(self, address: &Address) -> Result<Healthy, Failure> {
        match self {
            Self::Metadata(security, node) => check_metadata(address, security, node).await,
            Self::Http(path) => {
                Ok(Healthy { details: check_http(address, path).await?, is_alone: false })
            }
            Self::Login(both, node) => check_login(address, *both, node).await,
        }
    }
}

fn transport(security: Security) -> Arc<dyn Transport> {
    match security {
        Security { tls: None, login: None, .. } => Arc::new(Tcp),
        security => Arc::new(SecureTransport::new("", Ok(security), SystemClock::shared())),
    }
}

async fn metadata((host, port): &Address, security: Security) -> Result<MetadataResponse, Failure> {
    let has_login = security.login.is_some();
    let mut client =
        NodeClient::new(transport(security), CLIENT_ID.into(), host.clone(), *port, Duration::MAX);
    let no_topics = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
    match client.call(None, &no_topics).await {
        // It has answered ApiVersions, which needs no login.
        Err(error @ CallError::Lost(_)) if client.connections() > 0 && !has_login => {
            Err(Failure::Dropped(error))
        }
        called => Ok(called?),
    }
}

async fn check_login(
    address: &Address,
    [own, for_others]: [Security; 2],
    node: i32,
) -> Result<Healthy, Failure> {
    let brokers = match metadata(address, own).await {
        Err(Failure::Call(CallError::Handshake(cause))) => return Err(Failure::Login(cause.0)),
        described => described?.brokers,
    };
    let others = brokers.iter().filter(|broker| broker.node_id != node);
    let others = others.filter_map(|it| Some((it.host.to_string(), u16::try_from(it.port).ok()?)));
    match try_login(&*transport(for_others), others.collect()).await {
        LoginStatus::Refused(cause) => Err(Failure::Login(cause)),
        LoginStatus::Accepted | LoginStatus::Unknown => Ok(Healthy::default()),
    }
}

async fn check_metadata(
    address: &Address,
    security: Security,
    node: Option<i32>,
) -> Result<Healthy, Failure> {
    let metadata = metadata(address, security).await?;
    let known = |id| metadata.brokers.iter().any(|broker| broker.node_id == id);
    match node {
        Some(id) if !known(id) => Err(Failure::Absent(id)),
        None if metadata.brokers.is_empty() => Err(Failure::Empty),
        _ => Ok(Healthy {
            details: format!("in cluster {}", metadata.cluster_id.as_deref().unwrap_or("unknown")),
            is_alone: metadata.brokers.len() == 1,
        }),
    }
}

async fn check_http((host, port): &Address, path: &'static str) -> Result<String, Failure> {
    let client = HttpClient { host, port: *port, tls: None, max_body_bytes: MAX_BODY_BYTES };
    let head = Request::get(path).header(HOST, "localhost");
    let (status, body) = match client.send(head, Bytes::new()).await {
        Ok((status, body)) | Err(HttpError::TooLong(status, body)) => (status, body),
        Err(error) => return Err(Failure::Http(error)),
    };
    let body = String::from_utf8_lossy(&body).lines().collect::<Vec<_>>().join("; ");
    match status {
        StatusCode::OK if path == "/ready" => Ok("according to /ready".to_owned()),
        StatusCode::OK => Ok(body),
        _ => Err(Failure::NotReady(path, body)),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{Ipv4Addr, TcpListener};

    use super::super::{Action, run};
    use crate::testing::node::Node;

    /// Exit code, output and errors.
    fn check(arguments: &[&str]) -> (u8, String, String) {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let all = ["ottla", "healthcheck"].iter().chain(arguments).map(Into::into);
        let Action::Exit(code) = run(all, &mut out, &mut err) else { panic!("a broker starts") };
        (code, String::from_utf8(out).unwrap(), String::from_utf8(err).unwrap())
    }

    fn silent_listener() -> TcpListener {
        TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap()
    }

    fn listener_setting(listener: &TcpListener) -> String {
        let port = listener.local_addr().unwrap().port();
        format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://:1")
    }

    #[test]
    fn a_serving_broker_is_healthy() {
        let node = Node::start(&[]);
        let address = node.address().to_string();
        let (code, out, err) = check(&["--bootstrap-server", &address]);
        assert_eq!((code, err.as_str()), (0, ""));
        assert!(out.starts_with(&format!("serving at {address} in cluster ")), "{out}");

        let setting = format!("listeners=PLAINTEXT://:{},CONTROLLER://:1", node.address().port());
        let (code, out, _) = check(&["--override", &setting]);
        assert_eq!(code, 0);
        assert!(out.starts_with(&format!("serving at {address} in cluster ")), "{out}");
        let (code, _, err) = check(&["--override", &setting, "--override", "node.id=7"]);
        assert_eq!(code, 1);
        assert_eq!(err, format!("not serving at {address}: node 7 is not in the cluster (yet)\n"));
    }

    #[test]
    fn in_sync_asks_the_http_listener() {
        let node = Node::start(&[("ottla.http.listener", "127.0.0.1:0")]);
        let setting = format!("ottla.http.listener={}", node.http_address());
        let (code, out, err) = check(&["--in-sync", "--timeout", "60", "--override", &setting]);
        assert_eq!((code, err.as_str()), (0, ""));
        assert!(out.ends_with(" in sync in 0 partitions\n"), "{out}");
        let (code, _, err) = check(&["--in-sync"]);
        assert_eq!(
            (code, err.as_str()),
            (
                1,
                "--in-sync needs the broker's HTTP port. Set \
        ottla.http.listener for both the broker and this command.\n"
            )
        );
    }

    #[test]
    fn a_closed_port_and_a_timeout_have_different_messages() {
        let listener = silent_listener();
        let setting = listener_setting(&listener);
        let (code, _, err) = check(&["--timeout", "0", "--override", &setting]);
        assert_eq!(code, 1);
        assert!(err.ends_with(": no answer within 0 s\n"), "{err}");
        drop(listener);
        let (code, out, err) = check(&["--override", &setting]);
        assert_eq!((code, out.as_str()), (1, ""));
        assert!(err.contains("refused"), "{err}");
        assert_eq!(err.lines().count(), 1, "{err}");
    }

    #[test]
    fn another_protocol_is_unhealthy() {
        let listener = silent_listener();
        let setting = listener_setting(&listener);
        let web_server = std::thread::scope(|scope| {
            scope.spawn(|| {
                let (mut stream, _) = listener.accept().unwrap();
                stream.read_exact(&mut [0; 4]).unwrap();
                stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").unwrap();
                // Closing with unread bytes sends a reset, which on Windows discards the response.
                let _ = stream.read_to_end(&mut Vec::new());
            });
            check(&["--override", &setting])
        });
        assert_eq!(web_server.0, 1);
        assert!(web_server.2.contains("not a Kafka broker"), "{}", web_server.2);
    }

    #[test]
    fn settings_without_an_address_are_refused() {
        let (code, _, err) = check(&["--override", "listeners=PLAINTEXT://:0,CONTROLLER://:0"]);
        assert_eq!(code, 1);
        assert!(err.contains("--bootstrap-server"), "{err}");
        let (code, _, err) = check(&["--override", "listeners=PLAINTEXT://:x"]);
        assert_eq!(code, 1);
        assert!(err.contains("listeners"), "{err}");
        for wrong in [&["--bootstrap-server", "localhost"][..], &["--timeout", "soon"]] {
            assert_eq!(check(wrong).0, 2, "{wrong:?}");
        }
    }
}
