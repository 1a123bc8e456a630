//! Finds the schema registry or the HTTP listener of a broker, if the user has not named it.
//!
//! The broker says on which port it serves them. That port can lead elsewhere from here, such as to
//! another container, so the server there must return the instance id that the broker has announced.

use std::time::Duration;

use bytes::Bytes;
use hyper::header::HOST;
use hyper::{Request, StatusCode};
use ottla_client::services::{Announced, Announcement, INSTANCE_PATH};
use ottla_client::{Client, ClientError, ClientSettings, is_loopback_host};
use ottla_config::listeners::SecurityProtocol;
use ottla_network::HttpClient;
use ottla_network::client::Security;
use ottla_system::sys::clock::{SystemClock, within};
use ottla_types::HostPort;

use super::process::is_in_image;
use super::{REGISTRY_SETTING, Service, Target};
use crate::client_config::property::Property;
use crate::client_config::{ClientConfig, DEFAULT_PORT};
use crate::records::topic_options::retry_briefly;
use crate::{Failure, NO_BROKER_ADVICE};

/// Fault rules skip this client id, so a rule for all requests cannot keep `ottla faults` from removing it.
const CLIENT_ID: &str = "ottla-faults";
const MAX_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_ID_BYTES: usize = 256;
const USUAL_REGISTRY_PORT: u16 = 8081;
const USUAL_HTTP_PORT: u16 = 9404;

impl Target {
    /// Returns the address of the HTTP listener. This may ask a broker, and blocks meanwhile.
    pub fn http_url(&self, timeout: Duration) -> Result<String, Failure> {
        if let Some(url) = &self.http {
            return Ok(url.clone());
        }
        find(&self.config(&[]), Service::Http, UsualPort::EvenWithoutResponse, timeout).map_err(|reason| {
            Failure::Message(format!(
                "{reason} If the HTTP listener is at another address, name it with --url HOST:PORT."
            ))
        })
    }

    /// Returns the TLS and SASL settings of a client. `overrides` beat the target's settings.
    pub fn security(
        &self,
        overrides: &[(&str, &str)],
    ) -> Result<(SecurityProtocol, Security), Failure> {
        self.config(overrides).security()
    }

    /// Returns true if the settings forbid changes.
    pub fn is_read_only(&self) -> Result<bool, Failure> {
        self.config(&[]).is_read_only()
    }

    fn config(&self, overrides: &[(&str, &str)]) -> ClientConfig {
        let overrides = overrides.iter().map(|(key, value)| Property::new(*key, *value));
        let all = self.settings.iter().chain([&self.brokers]).cloned().chain(overrides);
        ClientConfig::new(&all.collect())
    }
}

/// What the bootstrap servers say about their services.
enum Answer {
    /// The broker at this host has responded. Other brokers than Ottla announce nothing.
    Broker(String, Option<Announcement>),
    Failed(ClientError),
}

/// `UsualPort` says when a service that the broker does not announce is expected on its usual port.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum UsualPort {
    /// The broker must be on this computer's default port, and may be down.
    EvenWithoutResponse,
    /// That broker must have responded. One that is down can come back with a registry of its own,
    /// and a command that writes would then have used or changed another cluster's schemas.
    AfterResponse,
    /// In the image, that broker can also be elsewhere. People run Confluent's console tools without
    /// a URL in the container of their registry.
    AlsoInContainer,
}

/// Returns the URL of the service of the brokers in `config`, or why there is none.
pub(crate) fn find(
    config: &ClientConfig,
    service: Service,
    usual: UsualPort,
    timeout: Duration,
) -> Result<String, String> {
    let timeout = timeout.clamp(Duration::from_secs(1), MAX_TIMEOUT);
    let (name, usual_port) = match service {
        Service::Http => ("HTTP listener", USUAL_HTTP_PORT),
        _ => ("schema registry", USUAL_REGISTRY_PORT),
    };
    let mut settings = config.connection(CLIENT_ID).map_err(|error| error.to_string())?;
    CLIENT_ID.clone_into(&mut settings.client_id);
    (settings.request_timeout, settings.api_timeout) = (timeout, timeout);
    let is_usual = has_usual_broker(&settings);
    let is_in_container = usual == UsualPort::AlsoInContainer && is_in_image();
    let broker = format!("The broker at {}", config.servers_text());
    let instance_at = |host: &str, port| instance_at(host, port, timeout);

    let answer = ask(&settings, usual != UsualPort::EvenWithoutResponse);
    if let Answer::Broker(host, Some(announcement)) = &answer {
        let announced =
            if service == Service::Http { &announcement.http } else { &announcement.registry };
        if let Some(announced) = announced {
            let found =
                candidates(announced, host, is_usual.then_some(usual_port)).find(|(host, port)| {
                    instance_at(host, *port).as_ref() == Some(&announced.instance)
                });
            let (scheme, port) = (announced.scheme(), announced.address.port());
            return found.map(|(host, port)| format!("{scheme}://{}", HostPort(&host, port))).ok_or_else(|| {
                format!("{broker} has its {name} on port {port}, but that port does not lead to it from here.")
            });
        }
        // A registry can also be a process of its own, but an HTTP listener cannot.
        if service == Service::Http {
            return Err(format!(
                "{broker} has no HTTP listener. Start it with --override ottla.http.listener=127.0.0.1:{usual_port}."
            ));
        }
    }
    // The usual port may lead to the very registry that is kept from this command.
    let may_assume = (is_usual || is_in_container)
        && (usual == UsualPort::EvenWithoutResponse || matches!(answer, Answer::Broker(..)))
        && (service == Service::Http || config.withheld(REGISTRY_SETTING).is_none());
    // A broker that needs credentials cannot be asked without them. In the other cases, it is known that
    // an Ottla broker on the usual port is not the one that is meant.
    let is_unknown = matches!(&answer, Answer::Failed(error) if !is_refused(error));
    if may_assume && (is_unknown || instance_at("localhost", usual_port).is_none()) {
        return Ok(format!("http://localhost:{usual_port}"));
    }
    Err(match answer {
        Answer::Broker(_, Some(_)) => format!("{broker} has no {name}."),
        Answer::Broker(_, None) => format!("{broker} does not announce its {name}."),
        Answer::Failed(error) => {
            let advice = if is_refused(&error) {
                Some(NO_BROKER_ADVICE.to_owned())
            } else {
                config.withheld_file_note()
            };
            let error = error.to_string();
            let advice = advice.map_or_default(|advice| format!(" {advice}"));
            format!(
                "{broker} cannot be asked for its {name}: {}.{advice}",
                error.trim_end_matches('.')
            )
        }
    })
}

/// Returns the URL of the registry that the client's broker serves itself, or why it cannot be reached.
/// Unlike [`find`], this needs no second connection to the broker.
pub(crate) fn own_registry(
    client: &mut Client,
    config: &ClientConfig,
) -> Option<Result<String, String>> {
    let settings = config.connection(CLIENT_ID).ok()?;
    let Answer::Broker(host, announcement) = ask_with(client, &settings) else { return None };
    let announced = announcement?.registry?;
    let usual_port = has_usual_broker(&settings).then_some(USUAL_REGISTRY_PORT);
    let found = candidates(&announced, &host, usual_port).find(|(host, port)| {
        instance_at(host, *port, MAX_TIMEOUT).as_ref() == Some(&announced.instance)
    });
    let (scheme, port) = (announced.scheme(), announced.address.port());
    Some(found.map(|(host, port)| format!("{scheme}://{}", HostPort(&host, port))).ok_or_else(|| {
        format!(
            "the broker has its registry on port {port}, but that port does not lead to it from here. \
             If it is at another address, name it with --schema-registry URL"
        )
    }))
}

/// Returns true if a bootstrap server is on this computer's default port.
fn has_usual_broker(settings: &ClientSettings) -> bool {
    let mut servers =
        settings.bootstrap_servers.iter().map(|it| settings.address_map.get(it).unwrap_or(it));
    servers.any(|(host, port)| is_loopback_host(host) && *port == DEFAULT_PORT)
}

/// Returns true if the user has named a registry, or the client's broker says that it serves one.
pub(crate) fn expects_registry(client: &Client, config: &ClientConfig) -> bool {
    let is_announced = |settings| match ask_with(&mut client.fork(), &settings) {
        Answer::Broker(_, announcement) => announcement.is_some_and(|it| it.registry.is_some()),
        Answer::Failed(_) => true,
    };
    config.text(REGISTRY_SETTING).is_some()
        || config.withheld(REGISTRY_SETTING).is_some()
        || config.connection(CLIENT_ID).is_ok_and(is_announced)
}

fn is_refused(error: &ClientError) -> bool {
    matches!(error, ClientError::Unreachable { source, .. } if source.kind() == std::io::ErrorKind::ConnectionRefused)
}

/// Returns the addresses at which the service of the broker at `host` may be.
fn candidates(
    announced: &Announced,
    host: &str,
    usual_port: Option<u16>,
) -> impl Iterator<Item = (String, u16)> {
    let (ip, port) = (announced.address.ip(), announced.address.port());
    let is_local = is_loopback_host(host);
    // The loopback address of another computer cannot be reached.
    let at_broker = (is_local || !ip.is_loopback()).then(|| (host.to_owned(), port));
    let as_bound = (is_local && !ip.is_unspecified()).then(|| (ip.to_string(), port));
    // A container can publish its port under the usual number.
    let usual = usual_port.filter(|usual| *usual != port).map(|usual| (host.to_owned(), usual));
    [at_broker, as_bound, usual].into_iter().flatten()
}

fn ask(settings: &ClientSettings, waits: bool) -> Answer {
    let mut client = Client::new(settings.clone(), SystemClock::shared(), Box::new(|_| {}));
    let connect = |client: &mut Client| client.any().map(drop);
    if waits && let Err(error) = retry_briefly(&mut client, &ClientError::may_pass, &connect) {
        return Answer::Failed(error);
    }
    ask_with(&mut client, settings)
}

fn ask_with(client: &mut Client, settings: &ClientSettings) -> Answer {
    let map = &settings.address_map;
    let connection = match client.any() {
        Ok(connection) => connection,
        Err(error) => return Answer::Failed(error),
    };
    let address = connection.address();
    let host = map.get(address).unwrap_or(address).0.clone();
    match connection.announcement() {
        Ok(announcement) => Answer::Broker(host, announcement),
        Err(error) => Answer::Failed(error),
    }
}

/// Returns the instance id of the Ottla broker that serves HTTP here. It sends no credentials.
fn instance_at(host: &str, port: u16, timeout: Duration) -> Option<String> {
    let client = HttpClient { host, port, tls: None, max_body_bytes: MAX_ID_BYTES };
    let head = Request::get(INSTANCE_PATH).header(HOST, "localhost");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    let response =
        runtime.block_on(async { within(timeout, client.send(head, Bytes::new())).await });
    // A name lookup may still run.
    runtime.shutdown_background();
    let (status, body) = response?.ok()?;
    let id = ottla_types::parse_uuid(str::from_utf8(&body).ok()?.trim())?;
    (status == StatusCode::OK).then(|| ottla_types::uuid_text(id))
}
