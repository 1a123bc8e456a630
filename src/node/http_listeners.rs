//! Binds the ports of the HTTP server.

use ottla_config::{Config, images, keys};
use ottla_http::Http;
use ottla_network::{BindError, Listener, ListenerInfo, SocketSettings};
use ottla_protocol::apis::ListenerKind;
use ottla_types::HostPort;
use tracing::warn;

use super::{StartError, StartFailure};

/// Starts the HTTP server on `ottla.http.listener`, if that is set, and on the JMX exporter's port.
pub fn serve_http(config: &Config, descriptors: usize) -> Result<Option<Http>, StartFailure> {
    let mut http = serve_http_listener(config, descriptors)?;
    let Some((host, port)) = config.exporter_address() else { return Ok(http) };
    match &mut http {
        Some(http) if http.address().port() == port => {}
        Some(http) => match listen_for_http(host, port, true) {
            Ok(listener) => http.serve_as_exporter(listener).map_err(StartError::Thread)?,
            // Several nodes on one computer can inherit the same KAFKA_OPTS.
            Err(error) => warn!("The JMX exporter's port has no metrics: {error}"),
        },
        None => warn!("The JMX exporter's port {port} has no metrics without ottla.http.listener"),
    }
    Ok(http)
}

fn listen_for_http(host: &str, port: u16, is_optional: bool) -> Result<Listener, BindError> {
    let info = ListenerInfo { name: "HTTP".to_owned(), kind: ListenerKind::Broker };
    let settings = SocketSettings { backlog: 128, is_optional, ..SocketSettings::default() };
    let listener = Listener::bind(info, host, port, settings)?;
    listener.listen().map(|()| listener)
}

fn serve_http_listener(config: &Config, descriptors: usize) -> Result<Option<Http>, StartFailure> {
    let key = keys::OTTLA_HTTP_LISTENER;
    let Some(address) = config.get(key).filter(|it| !it.is_empty()) else { return Ok(None) };
    let HostPort(host, port) = HostPort::parse(&address).ok_or_else(|| {
        StartError::Bind(format!("ottla.http.listener is {address}, which is not HOST:PORT"))
    })?;
    let can_move = config.is_implied(key.name);
    let is_optional = can_move || config.origin(key.name) == Some(images::ORIGIN);
    let listen = |port| listen_for_http(host, port, is_optional);
    let listener = match listen(port).or_else(|error| if can_move { listen(0) } else { Err(error) })
    {
        // Containers on the host's network share the port, and their users have not asked for it.
        Err(error) if is_optional => {
            warn!("{error}. For probes and metrics, set ottla.http.listener to a free port");
            return Ok(None);
        }
        listener => listener.map_err(StartFailure::of_http)?,
    };
    Ok(Some(Http::serve(listener, descriptors).map_err(StartError::Thread)?))
}
