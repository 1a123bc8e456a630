//! The network between the nodes and clients of a simulation. It carries whole frames.
//!
//! Messages take a random time. A cut delays them in one direction until it ends, as TCP sends them
//! again. Connections break when a process at one end has ended, and sometimes without a reason. The
//! computer of a process that was killed refuses connections; one without power says nothing.
//! Servers close connections that are idle, proxies restart, and names can change or fail to resolve.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_network::client::{Channel, Pending, Transport};
use ottla_system::sys::clock::sleep;
use ottla_system::sys::random::Random;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::releases::Release;

/// A process: the number of its computer, and how many had run there before.
pub type Process = (i32, u64);

/// The process with all clients.
pub const CLIENTS: Process = (0, 0);

/// The port of the controllers; brokers have [`BROKER_PORT`].
pub const CONTROLLER_PORT: u16 = 9093;
pub const BROKER_PORT: u16 = 9092;

/// Pause until a connection to a computer that does not answer is tried again.
const NEXT_TRY: Duration = Duration::from_secs(1);

/// The longest that a late message takes, in milliseconds.
const LATE: u64 = 3000;

/// How long a name server takes to say that it does not know a name.
const FAILED_LOOKUP: Duration = Duration::from_millis(5);

/// The address of a computer.
pub fn address(host: i32) -> IpAddr {
    IpAddr::from([10, 0, 0, host as u8])
}

/// What arrives at a computer.
#[derive(Debug)]
pub enum Message {
    /// Somebody wants to connect to this port.
    Connect(u16),
    /// A request to a process, on the connection with the number `link`.
    Request { to: Process, port: u16, link: u64, frame: Bytes },
    /// The answer to a call.
    Answer(io::Result<Answer>),
}

/// The outcome of a call.
#[derive(Debug)]
pub enum Answer {
    /// Connected to this process.
    Connected(Process),
    Frame(Bytes),
}

/// A message on its way.
#[derive(Debug)]
pub struct Envelope {
    /// Who called.
    pub from: Process,
    /// The computer that it goes to.
    pub to: i32,
    pub call: u64,
    pub message: Message,
}

#[derive(Debug)]
struct Call {
    from: Process,
    /// The process that the connection leads to; none before there is one.
    to: Option<Process>,
    answer: oneshot::Sender<io::Result<Answer>>,
}

/// Requests, and the bytes of them and their responses.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    pub requests: usize,
    pub bytes: usize,
}

/// The server's end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    Busy,
    IdleSince(Duration),
    Closed,
}

#[derive(Debug)]
struct State {
    now: Duration,
    random: Random,
    /// By the time when it arrives.
    messages: BTreeMap<(Duration, u64), Envelope>,
    calls: BTreeMap<u64, Call>,
    /// Connections, by the call that tells the client of their end.
    links: BTreeMap<u64, Link>,
    /// `connections.max.idle.ms`
    max_idle: Duration,
    /// The last process of each computer whose connections were reset.
    ended: BTreeMap<i32, u64>,
    names: BTreeMap<String, i32>,
    /// Nodes cannot resolve the name of a computer before that time.
    lookups_fail: BTreeMap<i32, Duration>,
    /// A computer whose firewall rejects the connections of all others.
    rejecting: Option<i32>,
    /// Ports of computers that refuse connections before that time.
    refusing: BTreeMap<(i32, u16), Duration>,
    /// The port to which each of `links` leads.
    ports: BTreeMap<u64, u16>,
    counter: u64,
    /// Directions in which nothing arrives before that time.
    cuts: BTreeMap<(i32, i32), Duration>,
    /// The longest that a message takes, in milliseconds.
    latency: u64,
    /// One in so many requests breaks its connection; 0 for none.
    breaks: u64,
    /// One in so many messages takes up to [`LATE`]; 0 for none.
    late: u64,
    /// The responses to ShareFetch, also those that never arrive.
    share_fetches: Vec<Bytes>,
    /// What controllers have answered, by the calling computer and the key of the API.
    controller_traffic: BTreeMap<(i32, i16), Traffic>,
    /// The release as which nodes appear to each other.
    release: Option<Release>,
}

/// The network, shared by all processes.
#[derive(Clone, Debug)]
pub struct Network {
    state: Arc<Mutex<State>>,
}

impl Network {
    pub fn new(random: Random, max_idle: Duration) -> Self {
        let state = State {
            now: Duration::ZERO,
            random,
            messages: BTreeMap::new(),
            calls: BTreeMap::new(),
            links: BTreeMap::new(),
            max_idle,
            ended: BTreeMap::new(),
            names: BTreeMap::new(),
            lookups_fail: BTreeMap::new(),
            rejecting: None,
            refusing: BTreeMap::new(),
            ports: BTreeMap::new(),
            counter: 0,
            cuts: BTreeMap::new(),
            latency: 5,
            breaks: 0,
            late: 0,
            share_fetches: Vec::new(),
            controller_traffic: BTreeMap::new(),
            release: None,
        };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    /// The network as a process uses it.
    pub fn of(&self, process: Process) -> Arc<dyn Transport> {
        Arc::new(Socket { network: self.clone(), process })
    }

    /// The messages that arrive until `now`, in order.
    pub fn arrived(&self, now: Duration) -> Vec<Envelope> {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.now, now).as_secs() != now.as_secs() {
            let max_idle = state.max_idle;
            state.close_idle(max_idle);
        }
        let later = state.messages.split_off(&(now, u64::MAX));
        std::mem::replace(&mut state.messages, later).into_values().collect()
    }

    /// Whether no message is on its way.
    pub fn is_silent(&self) -> bool {
        self.state.lock().messages.is_empty()
    }

    /// Gives a computer a name. Its old one no longer resolves.
    pub fn set_name(&self, host: i32, name: &str) {
        let names = &mut self.state.lock().names;
        names.retain(|_, named| *named != host);
        names.insert(name.to_owned(), host);
    }

    /// Nodes cannot resolve the names of these computers until then.
    pub fn fail_lookups(&self, hosts: impl IntoIterator<Item = i32>, until: Duration) {
        self.state.lock().lookups_fail.extend(hosts.into_iter().map(|host| (host, until)));
    }

    /// Connections to this computer are refused from now on, although its process runs.
    pub fn reject(&self, host: i32) {
        self.state.lock().rejecting = Some(host);
    }

    /// On new connections, nodes take each other for an older release of Kafka.
    pub fn pose_as(&self, release: Option<Release>) {
        self.state.lock().release = release;
    }

    /// Resets the connections to a port and refuses new ones until then, as a proxy that restarts.
    pub fn restart_proxy(&self, host: i32, port: u16, until: Duration) {
        let mut state = self.state.lock();
        state.refusing.insert((host, port), until);
        let to = |link| state.calls.get(&link).and_then(|call| call.to).map(|to| to.0);
        let links =
            state.ports.iter().filter(|(link, it)| (to(**link), **it) == (Some(host), port));
        for link in links.map(|(link, _)| *link).collect::<Vec<_>>() {
            state.links.insert(link, Link::Closed);
            state.reset(link);
        }
    }

    /// Servers close the connections that were not used for this time.
    pub fn close_idle(&self, time: Duration) {
        self.state.lock().close_idle(time);
    }

    /// The message arrives later.
    pub fn postpone(&self, envelope: Envelope, by: Duration) {
        let mut state = self.state.lock();
        let at = state.now + by;
        state.arrives(at, envelope);
    }

    /// Whether the caller still waits.
    pub fn is_awaited(&self, call: u64) -> bool {
        self.state.lock().calls.get(&call).is_some_and(|call| !call.answer.is_closed())
    }

    /// Whether both ends keep a connection.
    pub fn is_open(&self, link: u64) -> bool {
        self.state.lock().links.get(&link).is_some_and(|link| *link != Link::Closed)
    }

    /// Waits until one end has closed a connection.
    pub async fn closed(&self, link: u64) {
        while self.is_open(link) {
            sleep(Duration::from_millis(10)).await;
        }
    }

    pub fn note_share_fetch(&self, response: Bytes) {
        self.state.lock().share_fetches.push(response);
    }

    /// The responses to ShareFetch that brokers have sent since the last call.
    pub fn take_share_fetches(&self) -> Vec<Bytes> {
        std::mem::take(&mut self.state.lock().share_fetches)
    }

    /// What controllers have answered since the last call, by the calling computer and the key of the
    /// API.
    pub fn take_controller_traffic(&self) -> BTreeMap<(i32, i16), Traffic> {
        std::mem::take(&mut self.state.lock().controller_traffic)
    }

    /// Sends the answer to a call back from this computer.
    pub fn answer(&self, from: i32, call: u64, answer: io::Result<Answer>) {
        let mut state = self.state.lock();
        if let Some(to) = state.calls.get(&call).map(|call| call.from) {
            state.send(
                from,
                Envelope { from: to, to: to.0, call, message: Message::Answer(answer) },
            );
        }
    }

    /// An answer has arrived.
    pub fn finish(&self, call: u64, answer: io::Result<Answer>) {
        if let Some(call) = self.state.lock().calls.remove(&call) {
            let _ = call.answer.send(answer);
        }
    }

    /// The connections to earlier processes of a computer break, and so do its own.
    pub fn disconnect(&self, host: i32, life: u64) {
        let mut state = self.state.lock();
        state.ended.insert(host, life);
        let has_ended = |process: Process| process.0 == host && process.1 <= life;
        state.calls.retain(|_, call| !has_ended(call.from) && !call.answer.is_closed());
        let lost = state.calls.iter().filter(|(_, call)| call.to.is_some_and(has_ended));
        let lost: Vec<_> = lost.map(|(number, _)| *number).collect();
        lost.into_iter().for_each(|call| state.reset(call));
    }

    /// Nothing gets from one computer to the other until then.
    pub fn cut(&self, from: i32, to: i32, until: Duration) {
        self.state.lock().cuts.insert((from, to), until);
    }

    /// Messages take up to so many milliseconds, and one in `breaks` requests breaks its connection.
    pub fn disturb(&self, latency: u64, breaks: u64) {
        let mut state = self.state.lock();
        (state.latency, state.breaks) = (latency, breaks);
    }

    /// One in so many messages is seconds late, while others overtake it.
    pub fn delay_some(&self, one_in: u64) {
        self.state.lock().late = one_in;
    }

    /// Ends all disturbances. What waited for it arrives.
    pub fn heal(&self) {
        let mut state = self.state.lock();
        state.cuts.clear();
        state.lookups_fail.clear();
        state.refusing.clear();
        (state.latency, state.breaks, state.late) = (5, 0, 0);
        let now = state.now;
        for envelope in std::mem::take(&mut state.messages).into_values() {
            state.arrives(now, envelope);
        }
    }
}

impl State {
    fn arrives(&mut self, at: Duration, envelope: Envelope) {
        self.counter += 1;
        self.messages.insert((at, self.counter), envelope);
    }

    fn send(&mut self, from: i32, envelope: Envelope) {
        let cut = self.cuts.get(&(from, envelope.to)).copied().unwrap_or_default();
        let is_late = self.late > 0 && self.random.below(self.late) == 0;
        let longest = if is_late { LATE } else { self.latency };
        let latency = Duration::from_micros(self.random.below(longest * 1000));
        self.arrives(self.now.max(cut) + latency, envelope);
    }

    /// The server answers a call by closing its connection.
    fn reset(&mut self, call: u64) {
        if let Some(&Call { from, to: Some(to), .. }) = self.calls.get(&call) {
            let message = Message::Answer(Err(ErrorKind::ConnectionReset.into()));
            self.send(to.0, Envelope { from, to: from.0, call, message });
        }
    }

    fn close_idle(&mut self, time: Duration) {
        let is_idle = |link| matches!(link, Link::IdleSince(since) if since + time <= self.now);
        let idle = self.links.iter().filter(|(_, link)| is_idle(**link));
        for link in idle.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.links.insert(link, Link::Closed);
            self.reset(link);
        }
    }

    fn resolve(&self, from: Process, name: &str) -> io::Result<i32> {
        let fails = |host| self.lookups_fail.get(&host).is_some_and(|until| self.now < *until);
        let host = self.names.get(name).copied().filter(|host| from == CLIENTS || !fails(*host));
        host.ok_or_else(|| ErrorKind::NotFound.into())
    }

    /// Begins a call; the answer comes to the receiver.
    fn call(
        &mut self,
        from: Process,
        to: Option<Process>,
    ) -> (u64, oneshot::Receiver<io::Result<Answer>>) {
        self.counter += 1;
        let (answer, receiver) = oneshot::channel();
        self.calls.insert(self.counter, Call { from, to, answer });
        (self.counter, receiver)
    }
}

/// The network as a process sees it.
#[derive(Debug)]
struct Socket {
    network: Network,
    process: Process,
}

impl Transport for Socket {
    fn leads_to(&self, host: String, peer: IpAddr) -> Pending<'static, bool> {
        let resolved = self.network.state.lock().resolve(self.process, &host);
        Box::pin(async move { Ok(address(resolved?) == peer) })
    }

    fn connect(&self, host: String, port: u16) -> Pending<'static, Box<dyn Channel>> {
        let (network, from) = (self.network.clone(), self.process);
        Box::pin(async move {
            let resolved = network.state.lock().resolve(from, &host);
            if resolved.is_err() {
                sleep(FAILED_LOOKUP).await;
            }
            let to = resolved?;
            let connecting = {
                let mut state = network.state.lock();
                let is_refusing = state.refusing.get(&(to, port)).is_some_and(|it| state.now < *it);
                if is_refusing || state.rejecting == Some(to) {
                    return Err(ErrorKind::ConnectionRefused.into());
                }
                let (call, connecting) = state.call(from, None);
                state.send(from.0, Envelope { from, to, call, message: Message::Connect(port) });
                connecting
            };
            match connecting.await.map_err(io::Error::other)?? {
                Answer::Connected(to) => {
                    Ok(Box::new(Connection::new(network, from, to, port)) as Box<dyn Channel>)
                }
                Answer::Frame(_) => unreachable!(),
            }
        })
    }
}

#[derive(Debug)]
struct Connection {
    network: Network,
    from: Process,
    to: Process,
    port: u16,
    link: u64,
    /// Ready when the client learns that the server has closed the connection; none afterwards.
    closing: Option<oneshot::Receiver<io::Result<Answer>>>,
}

impl Connection {
    fn new(network: Network, from: Process, to: Process, port: u16) -> Self {
        let mut state = network.state.lock();
        let ((link, closing), now) = (state.call(from, Some(to)), state.now);
        state.links.insert(link, Link::IdleSince(now));
        state.ports.insert(link, port);
        if state.ended.get(&to.0).is_some_and(|life| *life >= to.1) {
            state.reset(link);
        }
        drop(state);
        Self { network, from, to, port, link, closing: Some(closing) }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let mut state = self.network.state.lock();
        state.links.remove(&self.link);
        state.ports.remove(&self.link);
        state.calls.remove(&self.link);
    }
}

impl Channel for Connection {
    fn exchange(&mut self, frame: Bytes) -> Pending<'_, Bytes> {
        let Self { network, from, to, port, link, .. } = self;
        let release = network.state.lock().release.filter(|_| *from != CLIENTS);
        Box::pin(async move {
            if let Some(refusal) = release.and_then(|it| it.refusal(&frame)) {
                return Ok(refusal);
            }
            let answering = {
                let mut state = network.state.lock();
                let (call, answering) = state.call(*from, Some(*to));
                let breaks = state.breaks;
                let fate = match state.links.insert(*link, Link::Busy) {
                    Some(Link::Closed) => 0,
                    _ if breaks == 0 => 2,
                    _ => state.random.below(2 * breaks),
                };
                if fate != 0 {
                    let message = Message::Request {
                        to: *to,
                        port: *port,
                        link: *link,
                        frame: frame.slice(4..),
                    };
                    state.send(from.0, Envelope { from: *from, to: to.0, call, message });
                }
                // The connection breaks before or after the request has arrived.
                if fate < 2 {
                    let at = state.now + Duration::from_millis(state.random.below(100));
                    let message = Message::Answer(Err(ErrorKind::ConnectionReset.into()));
                    state.arrives(at, Envelope { from: *from, to: from.0, call, message });
                }
                answering
            };
            match answering.await.map_err(io::Error::other)?? {
                Answer::Frame(response) => {
                    let state = &mut *network.state.lock();
                    if state.links.get(link) != Some(&Link::Closed) {
                        state.links.insert(*link, Link::IdleSince(state.now));
                    }
                    if *port == CONTROLLER_PORT {
                        let api = i16::from_be_bytes([frame[4], frame[5]]);
                        let traffic = state.controller_traffic.entry((from.0, api)).or_default();
                        traffic.requests += 1;
                        traffic.bytes += frame.len() + response.len();
                    }
                    Ok(release.and_then(|it| it.offer(&frame, &response)).unwrap_or(response))
                }
                Answer::Connected(_) => unreachable!(),
            }
        })
    }

    fn closed(&mut self) -> Pending<'_, ()> {
        Box::pin(async move {
            if let Some(closing) = &mut self.closing {
                let _ = closing.await;
                self.closing = None;
            }
            Err(ErrorKind::ConnectionReset.into())
        })
    }
}

/// What a computer without power does with a message.
pub fn unanswered(network: &Network, envelope: Envelope) {
    if let Message::Connect(_) = envelope.message {
        network.postpone(envelope, NEXT_TRY);
    }
}
