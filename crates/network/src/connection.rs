//! One connection: reads requests and sends responses.
//!
//! ```text
//!   idle ──bytes──▶ reading ──whole frame──▶ answering ──▶ (next frame in the buffer)
//!    ▲ no buffer      │ room grows with         │ inline; a waiting request keeps
//!    │                │ what arrives            │ the connection from the next one
//!    └────────────── flush ◀────────────────────┘
//! ```
//!
//! Responses to requests that arrived together are sent together. The connection ends after an
//! invalid frame or request, when the client closes it, when it is idle for too long, when a large
//! request arrives too slowly while memory is short, or when the broker stops. On a SASL listener,
//! `login.rs` comes first.
//!
//! An idle connection needs the memory of its largest state, so the futures of large ones are boxed.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ottla_system::sys::clock::{IdleTimer, sleep, within};
use ottla_system::sys::watch;
use thiserror::Error;
use tracing::{debug, info, warn};

use super::budget::{Budget, Lease};
use super::frame::{
    FrameError, Front, ProvenSize, SIZE_BYTES, UNCOUNTED_BYTES, room_for, take_front,
};
use super::login::Login;
use super::outgoing::Outgoing;
use super::stream::{READ_ROOM, Stream};
use super::{
    Authenticator, ConnectionInfo, Dispatcher, FollowUp, Mismatch, MismatchObserver, PendingReply,
    Reply, stopped, uninterrupted,
};

/// Responses of more bytes are sent before the next request is processed.
const COALESCED: usize = 64 * 1024;

/// Number of bytes of requests and responses after which other connections have their turn.
const TURN_BYTES: usize = 64 * 1024;

/// While memory is short, a large frame must deliver [`PACE`] bytes in this time.
const WINDOW: Duration = Duration::from_secs(10);

/// See [`WINDOW`].
const PACE: usize = 1024 * 1024;

/// The idle time of a client with [`ConnectionInfo::owes_request`]. librdkafka looks for a coordinator at most
/// once a second, so it could miss an earlier disconnect.
const MAX_IDLE_WHILE_OWING: Duration = Duration::from_secs(2);

/// The settings of all connections.
#[derive(Clone, Debug)]
pub struct ConnectionSettings {
    /// `socket.request.max.bytes`
    pub max_frame: usize,
    /// `connections.max.idle.ms`
    pub max_idle: Duration,
    /// `None` if nobody explains refused connections.
    pub observer: Option<Arc<dyn MismatchObserver>>,
}

/// Why a connection ended.
#[derive(Debug, Error)]
pub(super) enum End {
    #[error("closed by the client")]
    PeerClosed,
    #[error("no request for {0:?}")]
    Idle(Duration),
    #[error("the broker is shutting down")]
    Stopping,
    #[error("invalid request")]
    Refused,
    #[error("timeout while receiving a large request")]
    TooSlow,
    #[error("the client seems to wait for a coordinator, and a disconnect makes it look again")]
    Stalled,
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// One connection, with requests that have not been processed and responses that have not been
/// sent.
pub struct Connection {
    stream: Stream,
    pub(super) info: Arc<ConnectionInfo>,
    settings: Arc<ConnectionSettings>,
    dispatcher: Arc<Dispatcher>,
    /// Whoever waits for its change must end the connection; see [`Self::is_stopping`].
    pub(super) stopping: watch::Receiver<bool>,
    idle: IdleTimer,
    budget: Arc<Budget>,
    pub(super) buffer: BytesMut,
    proven: ProvenSize,
    /// Bytes of requests and large responses since other connections had their turn.
    turn_bytes: usize,
    pub(super) outgoing: Outgoing,
    /// The session on a SASL listener.
    pub(super) login: Option<Box<Login>>,
}

impl Connection {
    /// A new connection.
    pub fn new(
        stream: Stream,
        info: Arc<ConnectionInfo>,
        settings: Arc<ConnectionSettings>,
        dispatcher: Arc<Dispatcher>,
        budget: Arc<Budget>,
        stopping: watch::Receiver<bool>,
    ) -> Self {
        Self {
            stream,
            info,
            settings,
            dispatcher,
            stopping,
            idle: IdleTimer::default(),
            budget,
            buffer: BytesMut::new(),
            proven: ProvenSize::default(),
            turn_bytes: 0,
            outgoing: Outgoing::default(),
            login: None,
        }
    }

    /// With an authenticator, the client must log in before its requests are served.
    pub fn with_authenticator(mut self, authenticator: Option<Arc<Authenticator>>) -> Self {
        self.login = authenticator.map(Login::new);
        self
    }

    /// Serves the connection until it ends, and logs the reason.
    pub async fn run(&mut self) {
        // All connections of a listener share this list of waiters, so each joins it only once.
        let mut stopping = self.stopping.clone();
        let mut stop = pin!(stopped(&mut stopping));
        poll_fn(|cx| Poll::Ready(stop.as_mut().poll(cx).is_ready())).await;
        let Err(end) = self.serve().await;
        match end {
            End::Frame(_) => warn!("Closing connection from {}: {end}", self.info),
            End::TooSlow => warn!("Closing connection from {}: {end}", self.info),
            End::Stalled => info!("Closing connection from {}: {end}", self.info),
            _ => debug!("Connection from {} ended: {end}", self.info),
        }
        match end {
            End::Frame(FrameError::Tls) => self.report(Mismatch::UnexpectedTls),
            // From others than Kafka's clients, the size is any four bytes.
            End::Frame(FrameError::TooLarge { size, max })
                if self.info.software.get().is_some() =>
            {
                self.report(Mismatch::TooLarge { size: size.unsigned_abs() as usize, max });
            }
            _ => {}
        }
    }

    pub(super) fn report(&self, mismatch: Mismatch) {
        if let Some(observer) = &self.settings.observer {
            observer.refused(&self.info, mismatch);
        }
    }

    /// Writes to nothing that other threads read. [`Self::run`] has the task woken when it changes.
    fn is_stopping(&self) -> bool {
        self.stopping.has_changed() != Ok(false)
    }

    async fn serve(&mut self) -> Result<!, End> {
        if self.login.is_some() {
            Box::pin(self.log_in(None)).await?;
        }
        loop {
            match take_front(&mut self.buffer, self.settings.max_frame) {
                Ok(Front::Frame(frame)) => self.answer(frame).await?,
                Ok(Front::Partial(needed)) => {
                    self.flush().await?;
                    if needed > UNCOUNTED_BYTES {
                        let frame = Box::pin(self.read_large(needed)).await?;
                        self.answer(frame).await?;
                        // Let other connections have their turn.
                        tokio::task::yield_now().await;
                    } else if self.info.owes_request() {
                        Box::pin(self.read_unless_stalled(needed)).await?;
                    } else {
                        self.read(needed).await?;
                    }
                }
                Err(error) => {
                    self.flush().await?;
                    return Err(error.into());
                }
            }
        }
    }

    async fn answer(&mut self, frame: Bytes) -> Result<(), End> {
        if self.is_stopping() {
            self.flush().await?;
            return Err(End::Stopping);
        }
        if let Some(login) = &mut self.login
            && !login.admits(&frame)
        {
            return Box::pin(self.log_in(Some(frame))).await;
        }
        // The next requests probably have a similar size.
        self.proven.add(SIZE_BYTES + frame.len());
        self.turn_bytes += frame.len();
        let reply = self.dispatch(frame).await?;
        match reply {
            Reply::Answer(chunks) => self.outgoing.push(chunks),
            Reply::Silence => {}
            Reply::Close => {
                self.flush().await?;
                return Err(End::Refused);
            }
            Reply::AnswerThen(chunks, follow_up) => {
                self.outgoing.push(chunks);
                self.flush().await?;
                self.follow_up(*follow_up).await?;
            }
        }
        if self.outgoing.len() >= COALESCED {
            self.turn_bytes += self.outgoing.len();
            self.flush().await?;
        }
        // A client that keeps the buffer full must not keep the thread; any other one leaves it
        // while it waits for its next request.
        if self.buffer.is_empty() {
            self.turn_bytes = 0;
        } else if self.turn_bytes >= TURN_BYTES {
            self.turn_bytes = 0;
            tokio::task::yield_now().await;
        } else {
            tokio::task::consume_budget().await;
        }
        Ok(())
    }

    async fn follow_up(&mut self, follow_up: FollowUp) -> Result<(), End> {
        match follow_up {
            FollowUp::Mute(time) => {
                // Boxed, so that connections without quotas do not grow.
                Box::pin(within(time, self.until_ended())).await.map_or(Ok(()), Err)
            }
        }
    }

    /// Ends when the broker stops, or the client disconnects without another request. One with acks=0
    /// must still be processed after a disconnect.
    async fn until_ended(&mut self) -> End {
        if self.buffer.is_empty() {
            let read = self.stream.read_buf(&mut self.buffer, READ_ROOM);
            tokio::select! {
                biased;
                () = stopped(&mut self.stopping) => return End::Stopping,
                read = read => if let Err(end) = received(read) { return end },
            }
        }
        stopped(&mut self.stopping).await;
        End::Stopping
    }

    pub(super) async fn dispatch(&mut self, frame: Bytes) -> Result<Reply, End> {
        let mut pending = (self.dispatcher)(self.info.clone(), frame);
        match poll_fn(|cx| Poll::Ready(pending.as_mut().poll(cx))).await {
            Poll::Ready(reply) => Ok(reply),
            Poll::Pending => Box::pin(self.wait_for(pending)).await,
        }
    }

    /// Sends the earlier responses. Then waits for a response that was not ready at once, or until the
    /// client disconnects.
    async fn wait_for(&mut self, mut pending: PendingReply) -> Result<Reply, End> {
        let end = match self.flush().await {
            Ok(()) => tokio::select! {
                biased;
                reply = &mut pending => return Ok(reply),
                end = until_disconnected(&mut self.stream, &mut self.buffer, self.settings.max_idle) => end,
            },
            Err(End::Io(error)) if is_disconnect(&error) => End::Io(error),
            Err(end) => return Err(end),
        };
        // If the request completes, the requests that arrived before the disconnect are served, too.
        uninterrupted::finish(pending).await.ok_or(end)
    }

    pub(super) async fn flush(&mut self) -> Result<(), End> {
        let flushed = self.outgoing.flush(&mut self.stream, self.settings.max_idle).await;
        flushed.map_err(|error| match error.kind() {
            io::ErrorKind::TimedOut => End::Idle(self.settings.max_idle),
            _ => End::Io(error),
        })
    }

    /// Reads until the buffer can contain the frame, which needs `needed` bytes.
    pub(super) async fn read(&mut self, needed: usize) -> Result<(), End> {
        self.idle.extend(self.settings.max_idle);
        // The start of a larger frame would only have to be copied.
        let is_medium = (READ_ROOM + 1..=2 * UNCOUNTED_BYTES).contains(&self.proven.bytes());
        let room = needed.max(if is_medium && self.buffer.is_empty() {
            UNCOUNTED_BYTES
        } else {
            READ_ROOM
        });
        poll_fn(|cx| {
            if let Poll::Ready(read) = self.stream.poll_read_buf(cx, &mut self.buffer, room) {
                return Poll::Ready(received(read).map(drop));
            }
            if self.is_stopping() {
                return Poll::Ready(Err(End::Stopping));
            }
            ready!(self.idle.poll(cx));
            Poll::Ready(Err(End::Idle(self.settings.max_idle)))
        })
        .await
    }

    /// Reads as [`Self::read`] does, but may return without bytes once the client owes no request.
    async fn read_unless_stalled(&mut self, needed: usize) -> Result<(), End> {
        match within(MAX_IDLE_WHILE_OWING, self.read(needed)).await {
            Some(result) => result,
            None if self.info.owes_request() => Err(End::Stalled),
            None => Ok(()),
        }
    }

    /// Reads the rest of a large frame, which needs `needed` bytes including its size, within the
    /// shared budget.
    async fn read_large(&mut self, needed: usize) -> Result<Bytes, End> {
        let mut end = room_for(needed, self.buffer.len(), self.proven.bytes());
        let mut lease = self.budget.lease();
        self.pay(&mut lease, end, needed - self.buffer.len()).await?;
        let mut room = lease.room(needed, end)?;
        room.rest(self.buffer.len()).copy_from_slice(&self.buffer);
        room.advance(self.buffer.len());
        self.buffer = BytesMut::new();
        let mut window = pin!(sleep(WINDOW));
        let mut window_began_at = room.len();
        let mut silent = Duration::ZERO;
        while room.len() < needed {
            if room.len() == end {
                end = room_for(needed, end, self.proven.bytes());
                if self.pay(&mut lease, end, needed - room.len()).await? {
                    // Time that the client spent waiting for memory does not count.
                    window_began_at = room.len();
                    window.set(sleep(WINDOW));
                }
                room.grow(end)?;
            }
            tokio::select! {
                biased;
                read = self.stream.read_expected(room.rest(end)) => room.advance(received(read)?),
                () = &mut window => {
                    let arrived = room.len() - window_began_at;
                    if arrived < PACE && self.budget.is_short() {
                        return Err(End::TooSlow);
                    }
                    silent = if arrived == 0 { silent + WINDOW } else { Duration::ZERO };
                    if silent >= self.settings.max_idle {
                        return Err(End::Idle(silent));
                    }
                    window_began_at = room.len();
                    window.set(sleep(WINDOW));
                }
                () = stopped(&mut self.stopping) => return Err(End::Stopping),
            }
        }
        Ok(lease.frame(room).slice(SIZE_BYTES..))
    }

    /// Grows the lease for so many bytes of a frame, of which `missing` have not been read yet;
    /// true if it had to wait.
    async fn pay(&mut self, lease: &mut Lease, bytes: usize, missing: usize) -> Result<bool, End> {
        let charge = bytes.saturating_sub(UNCOUNTED_BYTES);
        if lease.holds(charge) {
            return Ok(false);
        }
        tokio::select! {
            biased;
            waited = lease.grow_to(charge) => Ok(waited),
            end = until_half_closed(&self.stream, missing) => Err(end),
            () = stopped(&mut self.stopping) => Err(End::Stopping),
        }
    }
}

/// The number of bytes of a read, unless it has found the end of the stream.
fn received(read: io::Result<usize>) -> Result<usize, End> {
    match read? {
        0 => Err(End::PeerClosed),
        bytes => Ok(bytes),
    }
}

/// True if a write has failed because the client has closed the connection.
fn is_disconnect(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset)
}

/// Ends when the client disconnects. What it sends meanwhile is kept, up to the memory that every
/// connection has. A client that has sent more counts as disconnected after `max_idle`.
async fn until_disconnected(stream: &mut Stream, buffer: &mut BytesMut, max_idle: Duration) -> End {
    while buffer.len() < UNCOUNTED_BYTES {
        let room = buffer.len() + READ_ROOM;
        if let Err(end) = received(stream.read_buf(buffer, room).await) {
            return end;
        }
    }
    within(max_idle, until_half_closed(stream, usize::MAX)).await.unwrap_or(End::Idle(max_idle))
}

/// See [`Stream::closed_before`].
async fn until_half_closed(stream: &Stream, missing: usize) -> End {
    stream.closed_before(missing).await.map_or_else(End::Io, |()| End::PeerClosed)
}
