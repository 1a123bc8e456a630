//! The requests to one broker, of which several can be in flight.
//!
//! A request waits until the connection is open, is encoded in a version that the broker supports,
//! and is in flight until its response arrives. Before the session of a login expires, requests wait
//! for another login.

use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use ottla_network::client::Framed;
use ottla_network::exchange::{Exchange, ResponseError};
use ottla_protocol::apis::Api;
use ottla_protocol::{Message, Reader};
use ottla_system::sys::clock::{Clock, wall_now};
use ottla_types::Timestamp;

use super::connector::{Connector, Opening, Race, channel_error};
use super::{Address, Client, ClientError, read_only};

/// The newest version of a request that both sides support.
pub fn version_of<Q: Message>(exchange: &Exchange) -> Result<i16, ClientError> {
    let name = || Q::KEY.and_then(Api::from_key).map_or(Q::NAME, Api::name);
    exchange.version::<Q>().ok_or_else(|| ClientError::Unserved(name()))
}

/// An encoded request.
pub struct Encoded {
    /// What is not sent yet.
    frame: Vec<Bytes>,
    version: i16,
    correlation_id: i32,
    read_header: fn(i32, i16, Bytes) -> Result<Reader, ResponseError>,
}

/// Encodes a request for the connection of `exchange`.
pub fn encode<Q: Message>(
    exchange: &mut Exchange,
    version: i16,
    request: &Q,
) -> Result<Encoded, ClientError> {
    let frame =
        exchange.write_request(version, request).map_err(ClientError::Request)?.into_pieces();
    let correlation_id = exchange.correlation_id();
    Ok(Encoded { frame, version, correlation_id, read_header: Exchange::response_to::<Q> })
}

/// The same in the newest version that both sides support, up to `newest`.
pub fn encode_up_to<Q: Message>(
    exchange: &mut Exchange,
    newest: i16,
    request: &Q,
) -> Result<Encoded, ClientError> {
    let version = version_of::<Q>(exchange)?.min(newest);
    encode(exchange, version, request)
}

/// Encodes a request when the broker's versions are known.
pub type Encode = Box<dyn FnOnce(&mut Exchange) -> Result<Encoded, ClientError>>;

/// The body of a response.
pub struct Body {
    reader: Reader,
    version: i16,
}

/// The result of a request.
pub type Reply = Result<Body, ClientError>;

/// Decodes a response.
pub fn decode<R: Message>(reply: Reply) -> Result<R, ClientError> {
    let Body { mut reader, version } = reply?;
    R::decode(&mut reader, version).map_err(ClientError::Answer)
}

/// What a request waits for.
#[derive(Clone, Copy)]
pub struct Expectation {
    /// How long the connection may stand still.
    pub timeout: Duration,
    /// If false, the request is complete when it is written, with an empty body.
    pub has_response: bool,
}

/// A connection with its requests. After an error it is of no further use, and so the error is the
/// result of all requests without a response.
pub struct Link {
    /// Has the broker's versions when the connection is open.
    pub exchange: Exchange,
    /// In the order of the requests.
    pub responses: VecDeque<Body>,
    connector: Connector,
    clock: Arc<dyn Clock>,
    /// `None` until `opening` returns it.
    channel: Option<Framed>,
    opening: Opening,
    /// If this is set, it chooses the server and opens the first connection in place of `opening`.
    race: Option<Race>,
    waiting: VecDeque<(Expectation, Encode)>,
    /// Only the last one can be partly sent.
    in_flight: VecDeque<(Expectation, Encoded)>,
    /// When the last login began. The wall clock also counts the time for which a computer sleeps.
    logged_in: Timestamp,
    /// No request was sent since the login.
    is_new: bool,
    has_responded: bool,
    /// The last poll found no progress within the timeout.
    is_overdue: bool,
    /// When bytes last moved, or the link got work.
    last_progress: Duration,
    /// Until then, no request is begun and none times out.
    throttled_until: Duration,
}

impl Link {
    /// A link that connects when it is polled. `timeout` limits each step of that.
    pub fn new(client: &Client, address: &Address, timeout: Duration) -> Self {
        let settings = Rc::clone(&client.settings);
        let connector = Connector {
            address: address.clone(),
            settings,
            route: Rc::clone(&client.route),
            timeout,
        };
        Self {
            exchange: Exchange::new(String::new()),
            responses: VecDeque::new(),
            opening: connector.open(),
            race: None,
            connector,
            clock: Arc::clone(client.clock()),
            channel: None,
            waiting: VecDeque::new(),
            in_flight: VecDeque::new(),
            logged_in: wall_now(),
            is_new: true,
            has_responded: false,
            is_overdue: false,
            last_progress: Duration::ZERO,
            throttled_until: Duration::ZERO,
        }
    }

    /// Creates a link to whichever bootstrap server responds first. It begins with the one at index `first`,
    /// whose address is the link's until it has connected.
    pub fn to_bootstrap_server(
        client: &Client,
        first: usize,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        let servers = &client.settings.bootstrap_servers;
        let addresses = Vec::from_iter(servers.iter().cycle().skip(first).take(servers.len()));
        let mut link = Self::new(client, addresses.first().ok_or(ClientError::NoServers)?, timeout);
        if addresses.len() > 1 {
            let connector = |address: &Address| Connector {
                address: address.clone(),
                ..link.connector.clone()
            };
            link.race = Some(Connector::open_any(addresses.into_iter().map(connector).collect()));
        }
        Ok(link)
    }

    pub fn address(&self) -> &Address {
        &self.connector.address
    }

    /// True if it has connected, and all its requests have their responses.
    pub fn is_idle(&self) -> bool {
        self.channel.is_some() && self.oldest().is_none()
    }

    /// True while it logs in again.
    pub fn is_renewing(&self) -> bool {
        self.channel.is_none() && self.has_responded
    }

    fn oldest(&self) -> Option<Expectation> {
        self.in_flight.front().map(|it| it.0).or_else(|| self.waiting.front().map(|it| it.0))
    }

    /// Adds a request, and sends what the socket takes at once: the broker can then work while the
    /// caller does.
    pub fn send(&mut self, expectation: Expectation, encode: Encode) -> Result<(), ClientError> {
        let now = self.clock.monotonic();
        if self.is_idle() {
            self.last_progress = now;
        }
        self.waiting.push_back((expectation, encode));
        self.write(&mut Context::from_waker(Waker::noop()), now)
    }

    /// Holds back requests for that time, for which the broker does not read them.
    pub fn throttle(&mut self, time: Duration) {
        self.throttled_until = self.clock.monotonic().saturating_add(time);
    }

    /// The time until requests that are held back can be sent.
    pub fn throttle_left(&self) -> Option<Duration> {
        self.throttled_until.checked_sub(self.clock.monotonic())
    }

    /// Connects, sends and receives as far as possible. Timeouts are only noticed here.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Result<(), ClientError> {
        if let Some(race) = &mut self.race {
            let Poll::Ready(result) = race.as_mut().poll(cx) else { return Ok(()) };
            self.race = None;
            let (connector, channel, exchange) = result?;
            self.connector = connector;
            self.opening = Box::pin(std::future::ready(Ok((channel, exchange))));
        }
        loop {
            let now = self.clock.monotonic();
            if self.channel.is_none() {
                let Poll::Ready(opened) = self.opening.as_mut().poll(cx) else { return Ok(()) };
                let (channel, exchange) = opened?;
                (self.channel, self.exchange) = (Some(channel), exchange);
                self.is_new = true;
                self.last_progress = now;
            }
            let result = self.read(cx).and_then(|()| self.write(cx, now));
            let Some(oldest) = self.oldest() else { return result };
            match result {
                Err(error) if error.is_disconnect() && !self.has_responded => {
                    self.channel = None;
                    self.opening = self.connector.explain_disconnect(error);
                    continue;
                }
                result => result?,
            }
            let is_due =
                self.in_flight.is_empty() && now >= self.throttled_until && self.needs_login();
            if let Some(channel) = self.channel.take_if(|_| is_due) {
                self.connector.timeout = oldest.timeout;
                self.opening = self.connector.renew(channel, self.exchange.clone());
                self.logged_in = wall_now();
                continue;
            }
            let still = now.saturating_sub(self.last_progress.max(self.throttled_until));
            // A process that was suspended learns only with its next wait what has arrived.
            let was_overdue = std::mem::replace(&mut self.is_overdue, still >= oldest.timeout);
            return match was_overdue && self.is_overdue {
                true => Err(ClientError::Io(io::ErrorKind::TimedOut.into())),
                false => Ok(()),
            };
        }
    }

    /// Each login is used for a request, however short its session is.
    fn needs_login(&self) -> bool {
        let age = || Duration::from_millis(wall_now().0.abs_diff(self.logged_in.0));
        !self.is_new && self.exchange.usable_for().is_some_and(|usable_for| age() >= usable_for)
    }

    fn read(&mut self, cx: &mut Context<'_>) -> Result<(), ClientError> {
        let Some(channel) = &mut self.channel else { return Ok(()) };
        while let Poll::Ready(frame) = channel.poll_receive(cx) {
            let frame = frame.map_err(channel_error)?;
            let (_, request) = self.in_flight.pop_front().ok_or(ClientError::NotKafka)?;
            let reader = (request.read_header)(request.correlation_id, request.version, frame)?;
            self.responses.push_back(Body { reader, version: request.version });
            self.has_responded = true;
        }
        Ok(())
    }

    fn write(&mut self, cx: &mut Context<'_>, now: Duration) -> Result<(), ClientError> {
        let may_begin = now >= self.throttled_until && !self.needs_login();
        let Some(channel) = &mut self.channel else { return Ok(()) };
        loop {
            if let Some((_, last)) = self.in_flight.back_mut()
                && channel.poll_send(cx, &mut last.frame)?.is_pending()
            {
                break;
            }
            while let Some((_, sent)) = self.in_flight.pop_front_if(|it| !it.0.has_response) {
                let reader = Reader::new(Bytes::new());
                self.responses.push_back(Body { reader, version: sent.version });
            }
            let Some((expectation, encode)) = self.waiting.pop_front_if(|_| may_begin) else {
                break;
            };
            let request = encode(&mut self.exchange)?;
            if self.connector.settings.is_read_only {
                read_only::check(&request.frame.concat().into())?;
            }
            self.in_flight.push_back((expectation, request));
            self.is_new = false;
        }
        if channel.take_progress() {
            self.last_progress = now;
        }
        Ok(())
    }
}
