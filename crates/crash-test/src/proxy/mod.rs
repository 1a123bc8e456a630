//! The proxies of `--via` and the servers of `--stub`, which see the service's statements and place faults at them.
//!
//! `dependency.rs` and `address.rs` read the options, and `connection.rs` passes the bytes on. `wire.rs` splits them
//! into messages, with `postgres.rs`, `sql.rs` and `http.rs`. Each run has its own listeners and threads.

mod address;
mod connection;
mod dependency;
mod http;
mod postgres;
mod sql;
mod wire;

use std::hash::Hash as _;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread::JoinHandle;

use ottla_system::sys::clock::wall_now;
use ottla_system::sys::thread::{self, Priority};
use ottla_types::{SortedMap, SortedSet};
use parking_lot::Mutex;

use self::connection::Connection;
pub use self::dependency::Dependency;
use self::http::Call;
use self::wire::{MAX_BUFFERED_BYTES, Problem};
use crate::Error;
use crate::faults::Strike;
use crate::judge::item::{Item, split_query};
use crate::judge::{Source, hash_of};
use crate::steps::{Idle, Seen, Statement, Trap};

/// The service may have this many connections to all proxies and stubs at a time.
const MAX_CONNECTIONS: usize = 500;
/// A run may have this many statements, and this many bytes in the calls to its stubs.
const MAX_STATEMENTS: usize = 1_000_000;
const MAX_CALL_BYTES: usize = 256 << 20;

/// This is what has happened at the proxies and stubs since the last look.
#[derive(Default)]
pub struct Traffic {
    /// The statements that have ended or been struck.
    pub seen: Vec<Seen>,
    /// The results that the stubs have got.
    pub calls: Vec<StubCall>,
    /// A call with the idempotency key of an earlier one, but with other content.
    pub reused_key: Option<Item>,
}

/// This is a call to a stub that changes something.
pub struct StubCall {
    /// The index of the stub.
    pub dependency: usize,
    /// The call as a statement.
    pub statement: Statement,
    /// The call as a result.
    pub result: (Source, Item),
}

/// The threads of all connections share this with the run.
#[derive(Default)]
struct State {
    dependencies: Vec<Dependency>,
    idle: Idle,
    trap: Option<Trap>,
    /// The dependency whose connections are refused, and the number of attempts since.
    refused: Option<(usize, usize)>,
    is_closing: bool,
    connections: SortedMap<u64, Arc<Connection>>,
    /// The dependencies that have had a connection.
    reached: SortedSet<usize>,
    /// The dependencies with a client that has given up when it was refused TLS. Some then connect again without it.
    tls_refusals: SortedSet<usize>,
    /// The dependencies that have got a statement.
    used: SortedSet<usize>,
    /// The hashes of the idempotency keys that the stubs have got, each with the hash of its first call.
    keys: SortedMap<u64, u64>,
    traffic: Traffic,
    /// The number of statements, and the bytes of the calls.
    size: (usize, usize),
    /// The first reason why the service cannot be judged.
    obstacle: Option<String>,
    /// The latest reason why a server could not be reached.
    outage: Option<String>,
}

impl State {
    /// Notes a statement that begins or has ended, and returns what has to happen to it.
    fn pass(&mut self, dependency: usize, statement: Statement, has_ended: bool) -> Option<Strike> {
        let strike = self
            .trap
            .as_mut()
            .and_then(|it| it.check(dependency, &statement, has_ended, &self.idle));
        if has_ended || strike.is_some() {
            self.used.insert(dependency);
            self.size.0 += 1;
            if self.size.0 > MAX_STATEMENTS {
                self.obstacle.get_or_insert_with(|| {
                    format!(
                        "The service has sent more than {MAX_STATEMENTS} statements in one run."
                    )
                });
            } else {
                self.traffic.seen.push(Seen {
                    dependency,
                    statement,
                    time_ms: wall_now().0,
                    is_struck: strike.is_some(),
                });
            }
        }
        strike
    }

    /// Notes a call to a stub, unless its method and path have had its idempotency key before.
    fn take_call(&mut self, dependency: usize, statement: Statement, call: Call) {
        let Some(item) = call.item else { return };
        let endpoint = (dependency, item.key.as_deref().map(|it| split_query(it).0));
        let key = call.idempotency_key.map(|key| hash_of(&|hasher| (endpoint, &key).hash(hasher)));
        let content = hash_of(&|hasher| (&item.key, &item.value).hash(hasher));
        self.size.1 += item.key.iter().chain(&item.value).map(String::len).sum::<usize>();
        if self.size.1 > MAX_CALL_BYTES {
            self.obstacle.get_or_insert_with(|| {
                format!("The stubs have got more than {} MiB in one run.", MAX_CALL_BYTES >> 20)
            });
        } else if let Some(first) = key.and_then(|it| self.keys.get(&it)) {
            if *first != content {
                self.traffic.reused_key = Some(item);
            }
        } else {
            self.keys.extend(key.map(|it| (it, content)));
            let source = Source::Calls {
                stub: self.dependencies[dependency].name.clone(),
                has_keys: key.is_some(),
            };
            self.traffic.calls.push(StubCall { dependency, statement, result: (source, item) });
        }
    }

    fn report(&mut self, dependency: usize, problem: Problem) {
        let option = self.dependencies[dependency].option();
        self.obstacle.get_or_insert_with(|| match problem {
            Problem::Tls => format!(
                "The service insists on TLS for {option}, so its steps cannot be seen. Turn TLS off for the test: use sslmode=disable for PostgreSQL, and http:// or redis:// instead of https:// or rediss://."
            ),
            Problem::TooLarge => format!(
                "A connection of {option} has a message of more than {} MiB, or too many statements at a time.",
                MAX_BUFFERED_BYTES >> 20
            ),
            Problem::Malformed => format!("A connection of {option} is neither valid HTTP/1 nor the protocol with which it has begun."),
        });
    }

    fn cut(&self, is_chosen: &dyn Fn(usize) -> bool) {
        self.connections.values().filter(|it| is_chosen(it.dependency)).for_each(|it| it.close());
    }
}

/// These are the proxies and stubs of one run. Dropping them closes all their connections.
pub struct Proxies {
    /// The environment variables that lead the service to them.
    pub variables: Vec<(String, String)>,
    state: Arc<Mutex<State>>,
    listeners: Vec<(SocketAddr, JoinHandle<()>)>,
}

impl Proxies {
    /// Listens on loopback for each dependency. `idle` has the statements at which no fault strikes.
    pub fn start(dependencies: &[Dependency], idle: Idle) -> Result<Self, Error> {
        let state = Arc::new(Mutex::new(State {
            dependencies: dependencies.to_vec(),
            idle,
            ..State::default()
        }));
        let mut proxies = Self { variables: Vec::new(), state, listeners: Vec::new() };
        for (index, dependency) in dependencies.iter().enumerate() {
            let wanted = dependency.server.as_ref().map_or(0, |it| it.proxy_port);
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, wanted)).map_err(|it| {
                Error::Usage(format!(
                    "{} cannot listen on port {wanted}: {it}",
                    dependency.option()
                ))
            })?;
            let port = listener.local_addr()?.port();
            proxies.listen(index, listener)?;
            // A service that keeps its own host can take `localhost` for this address.
            if let Ok(listener) = TcpListener::bind((Ipv6Addr::LOCALHOST, port)) {
                proxies.listen(index, listener)?;
            }
            let value = match &dependency.server {
                Some(server) => server.value.as_ref().map(|_| server.address.through(port)),
                None => Some(format!("http://{}:{port}", Ipv4Addr::LOCALHOST)),
            };
            proxies.variables.extend(value.map(|it| (dependency.name.clone(), it)));
        }
        Ok(proxies)
    }

    fn listen(&mut self, dependency: usize, listener: TcpListener) -> Result<(), Error> {
        let (address, state) = (listener.local_addr()?, Arc::clone(&self.state));
        let thread = thread::spawn("proxy", Priority::Normal, move || {
            for client in listener.incoming() {
                let mut locked = state.lock();
                if locked.is_closing {
                    return;
                } else if let Some((_, attempts)) =
                    locked.refused.as_mut().filter(|it| it.0 == dependency)
                {
                    *attempts += 1;
                } else if locked.connections.len() >= MAX_CONNECTIONS {
                    locked.obstacle.get_or_insert_with(|| format!("The service has more than {MAX_CONNECTIONS} connections to proxies and stubs."));
                } else if let Err(error) =
                    client.and_then(|it| Connection::start(it, dependency, &state, &mut locked))
                {
                    locked.obstacle.get_or_insert_with(|| {
                        format!("A proxy cannot take a connection: {error}.")
                    });
                }
            }
        })?;
        self.listeners.push((address, thread));
        Ok(())
    }

    /// Returns what has happened since the last call, or fails if the service cannot be judged.
    pub fn take_traffic(&self) -> Result<Traffic, Error> {
        let mut state = self.state.lock();
        state
            .obstacle
            .clone()
            .map_or_else(|| Ok(std::mem::take(&mut state.traffic)), |it| Err(Error::Unjudged(it)))
    }

    /// Returns the reason why the service cannot use a dependency, if the proxies know one.
    pub fn why_unusable(&self) -> Option<String> {
        let mut state = self.state.lock();
        let refused = state.tls_refusals.difference(&state.used).next().copied();
        if let Some(dependency) = refused {
            state.report(dependency, Problem::Tls);
        }
        state.obstacle.clone().or_else(|| state.outage.clone())
    }

    /// Returns a dependency that has had no connection.
    pub fn unused(&self) -> Option<Dependency> {
        let state = self.state.lock();
        state
            .dependencies
            .iter()
            .enumerate()
            .find(|it| !state.reached.contains(&it.0))
            .map(|it| it.1.clone())
    }

    /// Sets a trap, unless the previous one has fired and has not been removed.
    pub fn set_trap(&self, trap: Trap) {
        let mut state = self.state.lock();
        if !state.trap.as_ref().is_some_and(|it| it.has_fired) {
            state.trap = Some(trap);
        }
    }

    /// Closes the connections of a dependency, and each new one at once.
    pub fn refuse(&self, dependency: usize) {
        let mut state = self.state.lock();
        state.refused = Some((dependency, 0));
        state.cut(&|it| it == dependency);
    }

    /// Returns true if the trap has fired, or a connection has been refused.
    pub fn has_fired(&self) -> bool {
        let state = self.state.lock();
        state.trap.as_ref().is_some_and(|it| it.has_fired)
            || state.refused.is_some_and(|it| it.1 > 0)
    }

    /// Removes the trap, and takes connections again. Returns true if the trap has fired.
    pub fn disarm(&self) -> bool {
        let mut state = self.state.lock();
        state.refused = None;
        state.trap.take().is_some_and(|it| it.has_fired)
    }
}

impl Drop for Proxies {
    fn drop(&mut self) {
        self.state.lock().is_closing = true;
        self.state.lock().cut(&|_| true);
        // Only a connection wakes a listener up, and the next run may need its port.
        for (address, thread) in self.listeners.drain(..) {
            if TcpStream::connect(address).is_ok() {
                let _ = thread.join();
            }
        }
    }
}
