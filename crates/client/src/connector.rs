//! Connects to a broker and logs in. Finds out why, if the broker closes a connection without a word.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use ottla_network::client::{
    CallError, Channel as _, Framed, FramingError, Security, connect, encrypt, handshake,
};
use ottla_network::exchange::{Exchange, Handshake, HandshakeError};
use ottla_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use ottla_protocol::messages::metadata_request::MetadataRequest;
use ottla_protocol::{Message as _, Request};
use ottla_security::tls::explain_io;
use ottla_system::sys::clock::{wall_now, within};
use ottla_types::HostPort;

use super::route::{Route, SEPARATE_TUNNELS, address_text, tunnel_advice};
use super::{Address, ClientError, ClientSettings, metadata_request};

const WITHOUT_TLS: &str = "the listener does not use TLS; check security.protocol";
/// A private address often drops packets, so the advice about tunnels does not wait for the timeout.
const ADVICE_DELAY: Duration = Duration::from_secs(2);
/// The next bootstrap server is tried when the one before it has not let the client in within this time.
const NEXT_SERVER_DELAY: Duration = Duration::from_millis(500);
/// This is the resource type of a broker in DescribeConfigs.
const BROKER_RESOURCE: i8 = 4;
/// First version of Metadata with the cluster's id.
const CLUSTER_ID_FROM: i16 = 2;

/// A connection that is authenticated, and for which the API versions are known.
type Opened = Result<(Framed, Exchange), ClientError>;

/// The way to such a connection.
pub type Opening = Pin<Box<dyn Future<Output = Opened>>>;

/// A `Race` opens a connection to one of several servers, and tells which one it was.
pub type Race = Pin<Box<dyn Future<Output = Result<(Connector, Framed, Exchange), ClientError>>>>;

/// Opens connections to one broker.
#[derive(Clone)]
pub struct Connector {
    pub address: Address,
    pub settings: Rc<ClientSettings>,
    pub route: Rc<Route>,
    /// Limits each step and not their sum, because a step begins only when the caller polls.
    pub timeout: Duration,
}

impl Connector {
    /// Opens a connection with the client's TLS and SASL.
    pub fn open(&self) -> Opening {
        let opening = self.clone().open_with(self.settings.security.clone());
        let expected_broker = self.route.expected_broker(&self.address, &self.settings);
        if self.settings.local.is_some() {
            return opening;
        }
        let this = self.clone();
        Box::pin(async move {
            let opened = opening.await.inspect_err(|_| match this.is_advertised() {
                true => this.route.advise_on_unreachable(&this.address, &this.settings),
                false => this.route.note_failure(),
            });
            let (mut channel, mut exchange) = opened?;
            if this.route.configured_servers.contains(&this.address) {
                this.route.note_entrance(&this.target());
            }
            // Controllers do not serve Metadata.
            if this.is_advertised() && !this.settings.controllers {
                let id = this.cluster_id(&mut channel, &mut exchange).await?;
                this.compare_cluster(id).await?;
            }
            if let Some(id) = expected_broker {
                this.check_broker(id, &mut channel, &mut exchange).await?;
            }
            this.route.note_reached(&this.address);
            Ok((channel, exchange))
        })
    }

    /// Opens a connection to whichever of these servers responds first, and returns its connector too.
    /// The next server is tried as soon as one has failed, or has been silent for a moment.
    pub fn open_any(servers: Vec<Self>) -> Race {
        Box::pin(async move {
            let mut untried = servers.into_iter();
            let mut attempts: Vec<(Self, Opening)> = Vec::new();
            let mut failure = ClientError::NoServers;
            loop {
                if let Some(server) = untried.next() {
                    let opening = server.open();
                    attempts.push((server, opening));
                }
                if attempts.is_empty() {
                    return Err(failure);
                }
                let next_result = poll_fn(|cx| {
                    for (index, (_, opening)) in attempts.iter_mut().enumerate() {
                        if let Poll::Ready(result) = opening.as_mut().poll(cx) {
                            return Poll::Ready((index, result));
                        }
                    }
                    Poll::Pending
                });
                let Some((index, result)) = within(NEXT_SERVER_DELAY, next_result).await else {
                    continue;
                };
                let (server, _) = attempts.remove(index);
                match result {
                    Ok((channel, exchange)) => return Ok((server, channel, exchange)),
                    Err(error @ ClientError::Authentication(_)) => return Err(error),
                    Err(error) => failure = error,
                }
            }
        })
    }

    /// False if the connection goes to a bootstrap server, or the client runs in a node.
    fn is_advertised(&self) -> bool {
        let is_mapped = self.settings.address_map.contains_key(&self.address);
        self.settings.local.is_none()
            && !self.route.configured_servers.contains(&self.address)
            && (is_mapped || self.route.entrance_for(&self.address).is_none())
    }

    fn target(&self) -> Address {
        let mapped = self.settings.address_map.get(&self.address).cloned();
        mapped
            .or_else(|| self.route.entrance_for(&self.address))
            .unwrap_or_else(|| self.address.clone())
    }

    async fn cluster_id(
        &self,
        channel: &mut Framed,
        exchange: &mut Exchange,
    ) -> Result<Option<String>, ClientError> {
        let Some(version @ CLUSTER_ID_FROM..) = exchange.version::<MetadataRequest>() else {
            return Ok(None);
        };
        // Without topics it creates none, and old versions cannot forbid that.
        let request = metadata_request(Some(&[]), true);
        let response = self.call(channel, exchange, version, &request).await?;
        Ok(response.cluster_id.as_ref().map(ToString::to_string))
    }

    /// Fails if the connection has reached another broker than `id`. No response names its sender, but a
    /// broker refuses to describe the configs of another one. A user who may not describe the cluster's
    /// configs gets a different error, and so passes this check.
    async fn check_broker(
        &self,
        id: i32,
        channel: &mut Framed,
        exchange: &mut Exchange,
    ) -> Result<(), ClientError> {
        let Some(version) = exchange.version::<DescribeConfigsRequest>() else { return Ok(()) };
        let resource = DescribeConfigsResource {
            resource_type: BROKER_RESOURCE,
            resource_name: id.to_string().into(),
            configuration_keys: Some(vec!["node.id".into()]),
            ..Default::default()
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let response = self.call(channel, exchange, version, &request).await?;
        let mut errors = response.results.iter().filter_map(|result| result.error_message.as_ref());
        if errors.any(|message| message.contains("Unexpected broker id")) {
            return Err(ClientError::WrongBroker(format!(
                "Broker {id} advertises {}, which is mapped to {}, but another broker responds there. \
                 {SEPARATE_TUNNELS}",
                address_text(&self.address),
                address_text(&self.target())
            )));
        }
        Ok(())
    }

    async fn call<Q: Request>(
        &self,
        channel: &mut Framed,
        exchange: &mut Exchange,
        version: i16,
        request: &Q,
    ) -> Result<Q::Response, ClientError> {
        let request = exchange.request(version, request).map_err(ClientError::Request)?;
        let frame = within(self.timeout, channel.exchange(request)).await;
        let frame = frame.ok_or_else(|| self.unreachable(io::ErrorKind::TimedOut.into()))?;
        let mut body = exchange.response::<Q>(version, frame.map_err(channel_error)?)?;
        Q::Response::decode(&mut body, version).map_err(ClientError::Answer)
    }

    /// Fails unless the bootstrap servers have this id.
    async fn compare_cluster(&self, id: Option<String>) -> Result<(), ClientError> {
        let Some(id) = id.filter(|id| self.route.cluster_id.borrow().as_ref() != Some(id)) else {
            return Ok(());
        };
        // They are asked again, since a temporary broker has a new id after each start.
        let addresses = self.route.configured_servers.iter().cloned();
        let servers = addresses.map(|address| Self { address, ..self.clone() });
        let (server, mut channel, mut exchange) = Self::open_any(servers.collect()).await?;
        match server.cluster_id(&mut channel, &mut exchange).await? {
            Some(expected) if expected != id => Err(ClientError::OtherCluster(format!(
                "Cluster {expected:?} advertises {}, but the broker at {} belongs to another cluster, {id:?}. {}",
                address_text(&self.address),
                address_text(&self.target()),
                tunnel_advice(&self.address)
            ))),
            _ => {
                self.route.cluster_id.replace(Some(id));
                Ok(())
            }
        }
    }

    fn open_with(self, mut security: Security) -> Opening {
        Box::pin(async move {
            let mut channel = match &self.settings.local {
                Some(local) if local.address == self.address => {
                    security = Security::default();
                    Framed::new(Box::new((local.connect)()?))
                }
                _ => self.connect(&security).await?,
            };
            let mut exchange = Exchange::new(self.settings.client_id.clone());
            let started = Handshake::start(&mut exchange, security.login.clone());
            self.log_in(&mut channel, &mut exchange, started, &security).await?;
            Ok((channel, exchange))
        })
    }

    async fn connect(&self, security: &Security) -> Result<Framed, ClientError> {
        let (host, port) = self.target();
        let mut connecting = pin!(connect(&host, port, self.timeout));
        let socket = match within(ADVICE_DELAY, &mut connecting).await {
            Some(socket) => socket,
            None => {
                if self.is_advertised() {
                    self.route.advise_on_unreachable(&self.address, &self.settings);
                }
                connecting.await
            }
        };
        let socket = socket.map_err(|it| self.unreachable(it))?;
        let (host, _) = &self.address;
        let cause = match within(self.timeout, encrypt(socket, host, security.tls.as_deref())).await
        {
            Some(Ok(socket)) => return Ok(Framed::new(socket)),
            Some(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
                return Err(self.refused(&explain_io(&error)));
            }
            // A proxy whose broker is starting closes connections, too. Only ApiVersions is sent.
            Some(Err(_)) => match self.clone().open_with(Security::default()).await {
                Ok(_) => return Err(self.refused(WITHOUT_TLS)),
                Err(_) => io::Error::other("it was closed during the TLS handshake"),
            },
            None => io::ErrorKind::TimedOut.into(),
        };
        Err(self.unreachable(cause))
    }

    async fn log_in(
        &self,
        channel: &mut Framed,
        exchange: &mut Exchange,
        started: Result<(Handshake, Bytes), HandshakeError>,
        security: &Security,
    ) -> Result<(), ClientError> {
        if let Some(login) = &security.login {
            security.tokens.ready(login).await.map_err(|error| self.refused(&error.to_string()))?;
        }
        let result = handshake(channel, exchange, started, self.timeout, &wall_now).await;
        result.map_err(|error| self.handshake_error(error))
    }

    /// Logs in again. If the broker does not allow that, as twice within a second, it reconnects.
    pub fn renew(&self, mut channel: Framed, mut exchange: Exchange) -> Opening {
        let this = self.clone();
        Box::pin(async move {
            let security = &this.settings.security;
            if let Some(login) = security.login.clone() {
                let started = Handshake::reauthenticate(&mut exchange, login);
                if this.log_in(&mut channel, &mut exchange, started, security).await.is_err() {
                    return this.open().await;
                }
            }
            Ok((channel, exchange))
        })
    }

    /// Fails with `error`, unless the listener requires a login and the settings have none. Such a
    /// listener answers ApiVersions, and closes the connection after any other request.
    pub fn explain_disconnect(&self, error: ClientError) -> Opening {
        let this = self.clone();
        Box::pin(async move {
            this.route.note_failure();
            if this.settings.security.login.is_none()
                && this.settings.local.is_none()
                && let Ok((mut channel, mut exchange)) = this.open().await
                && let Ok(request) = exchange.ask_mechanisms()
                && let Some(Ok(response)) = within(this.timeout, channel.exchange(request)).await
                && let Err(cause) = exchange.check_no_mechanisms(response)
            {
                return Err(this.handshake_error(cause.into()));
            }
            Err(error)
        })
    }

    fn handshake_error(&self, error: CallError) -> ClientError {
        match error {
            CallError::Lost(error) => match channel_error(error) {
                // In TLS 1.3, only a read shows that the certificate was refused.
                ClientError::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
                    self.refused(&explain_io(&error))
                }
                error => error,
            },
            CallError::Unreachable(error) => self.unreachable(error),
            CallError::TimedOut => self.unreachable(io::ErrorKind::TimedOut.into()),
            CallError::Handshake(cause) => self.refused(&cause.0),
            CallError::Unsupported(api) => ClientError::Unserved(api),
            CallError::Request(error) => ClientError::Request(error),
            CallError::Response(error) => error.into(),
        }
    }

    fn unreachable(&self, source: io::Error) -> ClientError {
        let (host, port) = self.target();
        ClientError::Unreachable { host, port, source }
    }

    fn refused(&self, cause: &str) -> ClientError {
        let address = HostPort(&self.address.0, self.address.1);
        ClientError::Authentication(format!(
            "Connection to {address} failed authentication: {cause}"
        ))
    }
}

/// Tells a server of another protocol from a connection that has failed.
pub fn channel_error(error: io::Error) -> ClientError {
    error.downcast::<FramingError>().map_or_else(ClientError::Io, |_| ClientError::NotKafka)
}
