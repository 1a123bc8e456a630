//! One connection of the service to a proxy or a stub, with a thread for each direction.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_system::sys::thread::{self, Priority};
use parking_lot::Mutex;

use super::dependency::Server;
use super::wire::{MAX_BUFFERED_BYTES, Message, Problem, Wire};
use super::{State, http};
use crate::faults::Strike;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const READ_BYTES: usize = 64 << 10;

/// A connection has the service on one side, and a server or a stub on the other.
pub struct Connection {
    /// The index of its dependency.
    pub dependency: usize,
    client: TcpStream,
    /// The connection to the server. A stub has none.
    server: OnceLock<TcpStream>,
    wire: Mutex<Wire>,
    /// True once a fault keeps the service waiting. Nothing is passed on from then.
    is_frozen: AtomicBool,
}

/// This says why one direction of a connection has ended.
enum End {
    Closed,
    Problem(Problem),
}

impl From<io::Error> for End {
    fn from(_: io::Error) -> Self {
        Self::Closed
    }
}

impl From<Problem> for End {
    fn from(problem: Problem) -> Self {
        Self::Problem(problem)
    }
}

impl Connection {
    /// Serves a client on threads of its own. `locked` is the content of `state`.
    pub(super) fn start(
        client: TcpStream,
        dependency: usize,
        state: &Arc<Mutex<State>>,
        locked: &mut State,
    ) -> io::Result<()> {
        // A client that is gone already can make this fail, which the first read shows too.
        let _ = client.set_nodelay(true);
        let (server, wire, is_frozen) = Default::default();
        let connection = Arc::new(Self { dependency, client, server, wire, is_frozen });
        let id = locked.connections.last_key_value().map_or(0, |it| it.0 + 1);
        locked.connections.insert(id, Arc::clone(&connection));
        locked.reached.insert(dependency);
        let (server, state) = (locked.dependencies[dependency].server.clone(), Arc::clone(state));
        let serve = move || {
            match server.map_or(Ok(()), |it| connection.connect(&it, &state)) {
                Ok(()) => connection.run(&connection.client, true, &state),
                Err(reason) => state.lock().outage = Some(reason),
            }
            state.lock().connections.remove(&id);
        };
        thread::spawn("proxy-requests", Priority::Normal, serve).map(drop)
    }

    fn connect(self: &Arc<Self>, server: &Server, state: &Arc<Mutex<State>>) -> Result<(), String> {
        let attempts =
            server.sockets.iter().map(|it| TcpStream::connect_timeout(it, CONNECT_TIMEOUT));
        let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
        let stream = attempts.filter_map(|it| it.map_err(|error| failure = error).ok()).next();
        let (connection, state) = (Arc::clone(self), Arc::clone(state));
        let started = stream.ok_or(failure).and_then(|stream| {
            stream.set_nodelay(true)?;
            thread::spawn("proxy-responses", Priority::Normal, {
                let _ = self.server.set(stream);
                move || {
                    connection
                        .server
                        .get()
                        .into_iter()
                        .for_each(|it| connection.run(it, false, &state))
                }
            })
        });
        started.map(drop).map_err(|it| {
            format!(
                "The proxy cannot connect to {}:{}: {it}.",
                server.address.host, server.address.port
            )
        })
    }

    /// Closes both sides, which ends the threads.
    pub fn close(&self) {
        for stream in self.server.get().into_iter().chain([&self.client]) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// Passes on what one side sends, until the connection ends.
    fn run(&self, from: &TcpStream, is_client: bool, state: &Mutex<State>) {
        let Err(end) = self.relay(from, is_client, state);
        match end {
            End::Problem(problem) => state.lock().report(self.dependency, problem),
            End::Closed => {
                let mut state = state.lock();
                if is_client && self.wire.lock().awaits_tls() {
                    state.tls_refusals.insert(self.dependency);
                }
            }
        }
        self.close();
    }

    fn relay(&self, mut from: &TcpStream, is_client: bool, state: &Mutex<State>) -> Result<!, End> {
        let (mut buffer, mut piece) = (Vec::new(), vec![0; READ_BYTES]);
        loop {
            let length = from.read(&mut piece)?;
            if length == 0 {
                return Err(End::Closed);
            } else if self.is_frozen.load(Ordering::Relaxed) {
                continue;
            }
            buffer.extend(&piece[..length]);
            // All that has arrived together is passed on or withheld together.
            let (mut start, mut passed) = (0, Vec::new());
            let mut strike = None;
            while strike.is_none()
                && let Some(message) = self.next_message(&buffer[start..], is_client)?
            {
                let bytes = &buffer[start..start + message.length];
                start += message.length;
                match message.reply {
                    Some(reply) => (&self.client).write_all(reply)?,
                    None => passed.extend(bytes),
                }
                strike = self.handle(message, is_client, state)?;
            }
            match (strike, if is_client { self.server.get() } else { Some(&self.client) }) {
                (Some(strike), _) => self.carry_out(strike)?,
                (None, Some(mut to)) => to.write_all(&passed)?,
                (None, None) => {}
            }
            buffer.drain(..start);
            if buffer.len() > MAX_BUFFERED_BYTES {
                return Err(Problem::TooLarge.into());
            }
        }
    }

    fn next_message(&self, bytes: &[u8], is_client: bool) -> Result<Option<Message>, Problem> {
        let mut wire = self.wire.lock();
        if is_client { wire.request(bytes) } else { wire.response(bytes) }
    }

    /// Notes the statement of a message, and lets a stub respond. Returns the strike that is due.
    fn handle(
        &self,
        message: Message,
        is_client: bool,
        state: &Mutex<State>,
    ) -> Result<Option<Strike>, End> {
        let Some(statement) = message.statement else { return Ok(None) };
        let mut locked = state.lock();
        let strike = locked.pass(self.dependency, statement.clone(), !is_client);
        if strike.is_some() || self.server.get().is_some() {
            return Ok(strike);
        }
        let call = message.call.ok_or(Problem::Malformed)?;
        let (body, is_last) = (if call.is_head { &b""[..] } else { b"{}" }, call.is_last);
        locked.take_call(self.dependency, statement.clone(), call);
        let strike = locked.pass(self.dependency, statement, true);
        drop(locked);
        if strike.is_none() {
            (&self.client).write_all(&[http::OK, body].concat())?;
        }
        if is_last && strike.is_none() { Err(End::Closed) } else { Ok(strike) }
    }

    fn carry_out(&self, strike: Strike) -> Result<(), End> {
        match strike {
            Strike::KillAfter | Strike::Hold => self.is_frozen.store(true, Ordering::Relaxed),
            Strike::Unavailable => {
                return (&self.client)
                    .write_all(http::UNAVAILABLE)
                    .map_err(End::from)
                    .and(Err(End::Closed));
            }
            Strike::CutBefore | Strike::CutAfter | Strike::Refuse => return Err(End::Closed),
        }
        Ok(())
    }
}
