//! Requests to several brokers at once, on one thread. A broker that hangs delays only its own.
//!
//! Sockets do not block. Name resolution and the handshake do, so each connection is opened by a
//! short-lived thread. Before its session expires, it goes to such a thread for another login.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, BufReader, Read, Write as _};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::connection::{LONGEST_ANSWER, version_of};
use super::{Address, ClientError, ClientSettings, Connection};
use crate::network::exchange::{Exchange, ResponseError};
use crate::protocol::{Message, Reader};
use crate::sys::clock::Clock;
use crate::sys::thread::{Priority, spawn};

/// Most memory that is reserved for a response before its bytes arrive.
const MAX_RESERVED_BYTES: usize = 16 << 20;

/// The purpose of a connection. Brokers respond in order, so requests that they hold back, such as
/// Fetch and JoinGroup, must not share one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Requests that any broker can serve.
    Any,
    /// Requests to the leader with this id.
    Leader(i32),
    /// Requests to the coordinator of a group.
    Coordinator,
}

/// How a request is sent.
#[derive(Debug)]
pub struct Call<K> {
    /// Returned with the response.
    pub key: K,
    /// The newest version that the caller can fill in.
    pub max_version: i16,
    /// How long the connection may stand still.
    pub timeout: Duration,
    /// False for Produce with `acks=0`, which is complete when it is written.
    pub has_response: bool,
}

impl<K> Call<K> {
    /// A request with a response.
    pub fn new(key: K, max_version: i16, timeout: Duration) -> Self {
        Self { key, max_version, timeout, has_response: true }
    }
}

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

/// Ends the wait of [`Transport::poll`] from another thread.
#[derive(Clone, Debug)]
pub struct Waker(Arc<UnixStream>);

impl Waker {
    /// Ends the present wait, or the next one.
    pub fn wake(&self) {
        // If the socket is full, a wake-up is pending anyway.
        let _ = (&*self.0).write(&[0]);
    }
}

type Encode = Box<dyn FnOnce(&mut Exchange) -> Result<(i16, Bytes), ClientError>>;

/// A request that is not complete.
struct Pending<K> {
    call: Call<K>,
    /// Taken when the broker's versions are known.
    encode: Option<Encode>,
    read_header: fn(i32, i16, Bytes) -> Result<Reader, ResponseError>,
    version: i16,
    correlation_id: i32,
    unwritten: Bytes,
}

struct Link<K> {
    address: Address,
    state: LinkState,
    pending: VecDeque<Pending<K>>,
    /// When bytes last moved, or the link got work.
    last_progress: Duration,
    /// Until then, no request is begun and none times out.
    throttled_until: Duration,
    has_responded: bool,
}

enum LinkState {
    Opening(Receiver<Result<Connection, ClientError>>),
    Open(Box<Stream>),
}

struct Stream {
    connection: BufReader<Connection>,
    /// No request was sent since the login.
    is_new: bool,
    /// The size of the response that is being read, once its four bytes have arrived.
    size: Option<usize>,
    frame: Vec<u8>,
}

/// Connections with requests in flight. `K` identifies requests for the caller.
pub struct Transport<K> {
    settings: ClientSettings,
    clock: Arc<dyn Clock>,
    links: BTreeMap<Lane, Link<K>>,
    complete: Vec<(K, Reply)>,
    /// Addresses that have closed a connection before its first response.
    silent: BTreeSet<Address>,
    wake_ups: UnixStream,
    waker: Waker,
}

impl<K> Transport<K> {
    /// A transport without connections.
    pub fn new(settings: ClientSettings, clock: Arc<dyn Clock>) -> io::Result<Self> {
        let (wake_ups, waker) = UnixStream::pair()?;
        wake_ups.set_nonblocking(true)?;
        waker.set_nonblocking(true)?;
        let waker = Waker(Arc::new(waker));
        let (links, complete, silent) = (BTreeMap::new(), Vec::new(), BTreeSet::new());
        Ok(Self { settings, clock, links, complete, silent, wake_ups, waker })
    }

    /// A handle for other threads.
    pub fn waker(&self) -> Waker {
        self.waker.clone()
    }

    /// True if the lane has no request in flight.
    pub fn is_idle(&self, lane: Lane) -> bool {
        self.links.get(&lane).is_none_or(|link| link.pending.is_empty())
    }

    /// Sends the request that `build` makes for the negotiated version. [`Self::poll`] returns
    /// exactly one reply for it; the replies of a lane are in the order of its requests.
    pub fn send<Q: Message + 'static>(
        &mut self,
        lane: Lane,
        address: &Address,
        call: Call<K>,
        build: impl FnOnce(i16) -> Q + 'static,
    ) {
        if self.links.get(&lane).is_some_and(|link| link.address != *address) {
            self.disconnect(lane);
        }
        let now = self.clock.monotonic();
        let mut link = self.links.remove(&lane).unwrap_or_else(|| self.open(address, call.timeout));
        if link.pending.is_empty() {
            link.last_progress = now;
        }
        let max_version = call.max_version;
        let encode = move |exchange: &mut Exchange| {
            let version = version_of::<Q>(exchange)?.min(max_version);
            let frame = exchange.request(version, &build(version));
            Ok((version, frame.map_err(ClientError::Request)?))
        };
        link.pending.push_back(Pending {
            call,
            encode: Some(Box::new(encode)),
            read_header: Exchange::response_to::<Q>,
            version: 0,
            correlation_id: 0,
            unwritten: Bytes::new(),
        });
        match link.write(now, &mut self.complete) {
            Ok(()) => drop(self.links.insert(lane, link)),
            Err(error) => link.fail(&error, &mut self.complete),
        }
    }

    /// Holds back the requests of a lane for that time, for which the broker does not read them.
    pub fn throttle(&mut self, lane: Lane, time: Duration) {
        if let Some(link) = self.links.get_mut(&lane) {
            link.throttled_until = self.clock.monotonic().saturating_add(time);
        }
    }

    /// Closes a connection. Its requests fail.
    pub fn disconnect(&mut self, lane: Lane) {
        if let Some(mut link) = self.links.remove(&lane) {
            let error = io::Error::from(io::ErrorKind::ConnectionAborted);
            link.fail(&error.into(), &mut self.complete);
        }
    }

    fn open(&mut self, address: &Address, request_timeout: Duration) -> Link<K> {
        let settings = ClientSettings { request_timeout, ..self.settings.clone() };
        let (target, was_silent) = (address.clone(), self.silent.remove(address));
        let state = opening(self.waker(), move || {
            if was_silent {
                Connection::check_sasl(&target, &settings)?;
            }
            Connection::open(&target.0, target.1, &settings)
        });
        Link {
            address: address.clone(),
            state,
            pending: VecDeque::new(),
            last_progress: Duration::ZERO,
            throttled_until: Duration::ZERO,
            has_responded: false,
        }
    }

    /// Waits at most that long for a socket, a wake-up or a signal, and returns the replies so far.
    /// Timeouts are only noticed here.
    pub fn poll(&mut self, wait: Duration) -> Vec<(K, Reply)> {
        let readable = self.wait(if self.complete.is_empty() { wait } else { Duration::ZERO });
        let now = self.clock.monotonic();
        let Self { links, complete, silent, waker, .. } = self;
        for (lane, mut link) in std::mem::take(links) {
            if let Err(error) = link.advance(readable.contains(&lane), now, complete) {
                link.fail(&error, complete);
                if !link.has_responded && error.is_disconnect() {
                    silent.insert(link.address);
                }
                continue;
            }
            links.insert(lane, link.renewed(now, waker));
        }
        std::mem::take(complete)
    }

    /// Returns the lanes that have something to read.
    fn wait(&self, mut wait: Duration) -> Vec<Lane> {
        let (mut lanes, now) = (Vec::new(), self.clock.monotonic());
        let mut sockets = vec![PollFd::new(&self.wake_ups, PollFlags::IN)];
        for (lane, link) in &self.links {
            let LinkState::Open(stream) = &link.state else { continue };
            let mut events = PollFlags::IN;
            let socket = &stream.connection.get_ref().socket;
            let has_unwritten = link.pending.iter().any(|one| !one.unwritten.is_empty());
            events.set(PollFlags::OUT, has_unwritten || socket.needs_flush());
            sockets.push(PollFd::new(socket, events));
            if link.throttled_until > now {
                wait = wait.min(link.throttled_until - now);
            }
            lanes.push(*lane);
        }
        // After a signal, the caller decides whether to go on.
        let _ = poll(&mut sockets, Timespec::try_from(wait).ok().as_ref());
        let mut readable = sockets.iter().map(|one| !(one.revents() - PollFlags::OUT).is_empty());
        if readable.next() == Some(true) {
            let _ = (&self.wake_ups).read(&mut [0; 256]);
        }
        lanes.into_iter().zip(readable).filter(|(_, is)| *is).map(|(lane, _)| lane).collect()
    }
}

/// Makes a connection on another thread.
fn opening(
    waker: Waker,
    open: impl FnOnce() -> Result<Connection, ClientError> + Send + 'static,
) -> LinkState {
    let (sender, opened) = channel();
    // If the thread cannot start, the channel closes, which fails the link.
    let _ = spawn("connect", Priority::Normal, move || {
        let _ = sender.send(open());
        waker.wake();
    });
    LinkState::Opening(opened)
}

impl<K> Link<K> {
    /// Begins another login if a request waits for one, and those before it have their responses.
    fn renewed(self, now: Duration, waker: &Waker) -> Self {
        let waits = self.pending.front().is_some_and(|first| first.encode.is_some());
        match self.state {
            LinkState::Open(stream)
                if waits && now >= self.throttled_until && stream.needs_login() =>
            {
                let mut connection = stream.connection.into_inner();
                let state = opening(waker.clone(), move || {
                    connection.socket.set_nonblocking(false)?;
                    connection.renew().map(|()| connection)
                });
                Self { state, ..self }
            }
            _ => self,
        }
    }

    fn advance(
        &mut self,
        is_readable: bool,
        now: Duration,
        complete: &mut Vec<(K, Reply)>,
    ) -> Result<(), ClientError> {
        if let LinkState::Opening(opened) = &self.state {
            match opened.try_recv() {
                Ok(connection) => {
                    self.state = LinkState::Open(Box::new(Stream::new(connection?)?));
                }
                Err(TryRecvError::Empty) => {}
                Err(TryRecvError::Disconnected) => {
                    return Err(io::Error::other("no thread could be started").into());
                }
            }
        }
        if is_readable {
            self.last_progress = now;
            self.read(complete)?;
        }
        self.write(now, complete)?;
        let still = now.saturating_sub(self.last_progress.max(self.throttled_until));
        if self.pending.front().is_none_or(|first| still < first.call.timeout) {
            return Ok(());
        }
        let (source, (host, port)) = (io::ErrorKind::TimedOut.into(), self.address.clone());
        Err(match self.state {
            LinkState::Opening(_) => ClientError::Unreachable { host, port, source },
            LinkState::Open(_) => ClientError::Io(source),
        })
    }

    fn write(&mut self, now: Duration, complete: &mut Vec<(K, Reply)>) -> Result<(), ClientError> {
        let LinkState::Open(stream) = &mut self.state else { return Ok(()) };
        let may_begin = now >= self.throttled_until && !stream.needs_login();
        let Connection { socket, exchange, .. } = stream.connection.get_mut();
        'requests: for pending in &mut self.pending {
            if let Some(encode) = pending.encode.take_if(|_| may_begin) {
                (pending.version, pending.unwritten) = encode(exchange)?;
                pending.correlation_id = exchange.correlation_id();
                stream.is_new = false;
            }
            while !pending.unwritten.is_empty() {
                match socket.write(&pending.unwritten) {
                    Ok(count) => pending.unwritten.advance(count),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => break 'requests,
                    Err(error) => return Err(error.into()),
                }
                self.last_progress = now;
            }
        }
        match socket.flush() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
            flushed => flushed?,
        }
        let is_done = |one: &mut Pending<K>| {
            !one.call.has_response && one.encode.is_none() && one.unwritten.is_empty()
        };
        while let Some(done) = self.pending.pop_front_if(is_done) {
            let body = Body { reader: Reader::new(Bytes::new()), version: done.version };
            complete.push((done.call.key, Ok(body)));
        }
        Ok(())
    }

    fn read(&mut self, complete: &mut Vec<(K, Reply)>) -> Result<(), ClientError> {
        let LinkState::Open(stream) = &mut self.state else { return Ok(()) };
        while let Some(frame) = stream.read_frame()? {
            let first = self.pending.front().ok_or(ClientError::NotKafka)?;
            let reader = (first.read_header)(first.correlation_id, first.version, frame)?;
            let body = Body { reader, version: first.version };
            complete.extend(self.pending.pop_front().map(|first| (first.call.key, Ok(body))));
            self.has_responded = true;
            let connection = &stream.connection;
            if connection.buffer().is_empty() && !connection.get_ref().socket.buffers_reads() {
                break;
            }
        }
        Ok(())
    }

    fn fail(&mut self, error: &ClientError, complete: &mut Vec<(K, Reply)>) {
        complete.extend(self.pending.drain(..).map(|one| (one.call.key, Err(error.clone()))));
    }
}

impl Read for Connection {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.socket.read(into)
    }
}

impl Stream {
    fn new(connection: Connection) -> io::Result<Self> {
        connection.socket.set_nonblocking(true)?;
        let connection = BufReader::new(connection);
        Ok(Self { connection, is_new: true, size: None, frame: Vec::new() })
    }

    /// Each login is used for a request, however short its session is.
    fn needs_login(&self) -> bool {
        !self.is_new && self.connection.get_ref().needs_login()
    }

    /// The next response, if all of it has arrived.
    fn read_frame(&mut self) -> Result<Option<Bytes>, ClientError> {
        loop {
            let missing = self.size.unwrap_or(4) - self.frame.len();
            self.frame.reserve_exact(missing.min(MAX_RESERVED_BYTES));
            match (&mut self.connection).take(missing as u64).read_to_end(&mut self.frame) {
                Ok(count) if count == missing => {}
                Ok(_) => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(None),
                Err(error) => return Err(error.into()),
            }
            let mut bytes = Bytes::from(std::mem::take(&mut self.frame));
            if self.size.take().is_some() {
                return Ok(Some(bytes));
            }
            match bytes.get_u32() {
                size if size > LONGEST_ANSWER => return Err(ClientError::NotKafka),
                size => self.size = Some(size as usize),
            }
        }
    }
}
