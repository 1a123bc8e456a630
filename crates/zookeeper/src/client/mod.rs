//! A session with ZooKeeper: one request at a time, no watches, and no second connection.
//!
//! The crate zookeeper-client 0.11 would add some 60 crates, a third more than Ottla has, for the six
//! calls that are needed.

mod digest;
pub(crate) mod wire;

use std::io;
use std::time::Duration;

use ottla_config::java_options::JAAS_FILE;
use ottla_network::client::{Channel, Transport};
use ottla_system::sys::clock::within;
use ottla_system::sys::random::Random;
use ottla_types::{HostPort, SortedMap};

use self::digest::Login;
use self::wire::{Reader, Writer};
use crate::Address;

const DEFAULT_PORT: u16 = 2181;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// Short, because the node of a killed broker keeps a successor with its id waiting.
const SESSION_TIMEOUT_MS: i32 = 6000;
/// Limits the paths and data that [`Session::read_trees`] holds.
const MAX_TREE_BYTES: usize = 256 << 20;

/// The data of nodes by their paths.
pub type Tree = SortedMap<String, Vec<u8>>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the host name is not known")]
    UnknownHost,
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("no response in time")]
    TimedOut,
    #[error("the response is not one of ZooKeeper")]
    Malformed,
    #[error("its nodes have more than {MAX_TREE_BYTES} bytes")]
    TooLarge,
    #[error("the node {0} cannot be parsed")]
    InvalidNode(String),
    #[error("it denies access; the section Client of the JAAS file must have a user and password")]
    Denied,
    #[error("its error code is {0}")]
    Code(i32),
}

/// The servers of a ZooKeeper, and how to use them.
#[derive(Clone)]
pub struct Ensemble {
    servers: Vec<Address>,
    /// Empty, or a path without a slash at its end.
    chroot: String,
    login: Option<Login>,
    /// Only the user of the login may change new nodes, as with `zookeeper.set.acl`.
    pub restricts_nodes: bool,
}

impl Ensemble {
    /// Parses `HOST[:PORT],...[/CHROOT]`. `java` has the options that name a JAAS file.
    pub fn new(text: &str, java: &dyn Fn(&str) -> Option<String>) -> Result<Self, String> {
        // In a list of variables in a compose file, quotes are part of the value.
        let text = text.trim().trim_matches(['"', '\'']);
        let (servers, chroot) = text.split_at(text.find('/').unwrap_or(text.len()));
        let server = |server: &str| match server.contains(':') && !server.ends_with(']') {
            true => HostPort::parse(server).map(|HostPort(host, port)| (host.to_owned(), port)),
            false => Some((server.trim_matches(['[', ']']).to_owned(), DEFAULT_PORT)),
        };
        let servers = servers.split(',').map(str::trim).filter(|it| !it.is_empty());
        let servers: Vec<_> = servers.map(server).collect::<Option<_>>().unwrap_or_default();
        if servers.is_empty() {
            return Err(format!("{text:?} is not of the form HOST:PORT,HOST:PORT/PATH"));
        }
        let chroot = chroot.trim_end_matches('/').to_owned();
        Ok(Self { servers, chroot, login: read_login(java), restricts_nodes: false })
    }

    pub(crate) fn is_on_loopback(&self) -> bool {
        let is_loopback =
            |host: &str| host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback());
        self.servers.iter().all(|(host, _)| host == "localhost" || is_loopback(host))
    }

    /// Tries each server once. The error is [`Error::UnknownHost`] only if it is that for all.
    pub async fn connect(&self, transport: &dyn Transport) -> Result<Session, Error> {
        let mut failure = Error::UnknownHost;
        for server in &self.servers {
            match self.connect_to(server, transport).await {
                Ok(session) => return Ok(session),
                Err(Error::UnknownHost) => {}
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    async fn connect_to(&self, to: &Address, transport: &dyn Transport) -> Result<Session, Error> {
        let mut session = self.open(to, transport).await?;
        // Many JAAS files have the section although their ZooKeeper has no logins.
        if let Some(login) = &self.login
            && session.log_in(login).await.is_err()
        {
            session = self.open(to, transport).await?;
        }
        // A server can lag behind its leader.
        session.call(wire::SYNC, Writer::default().buffer(b"/")).await?;
        Ok(session)
    }

    async fn open(&self, to: &Address, transport: &dyn Transport) -> Result<Session, Error> {
        let connected = within(CONNECT_TIMEOUT, transport.connect(to.0.clone(), to.1)).await;
        let channel = connected.ok_or(Error::TimedOut)?.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Error::UnknownHost,
            _ => error.into(),
        })?;
        let mut session = Session { channel, ensemble: self.clone(), is_logged_in: false, xid: 0 };
        // Version, last transaction, timeout, session, its password, and not read-only.
        let request = Writer::default().int(0).long(0).int(SESSION_TIMEOUT_MS).long(0);
        let mut response = session.exchange(request.buffer(&[0; 16]).raw(&[0])).await?;
        if response.int()? != 0 || response.int()? <= 0 {
            return Err(Error::Malformed);
        }
        Ok(session)
    }
}

impl std::fmt::Display for Ensemble {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let all: Vec<_> =
            self.servers.iter().map(|(host, port)| HostPort(host, *port).to_string()).collect();
        write!(f, "ZooKeeper at {}{}", all.join(",").escape_debug(), self.chroot.escape_debug())
    }
}

fn read_login(java: &dyn Fn(&str) -> Option<String>) -> Option<Login> {
    if java("zookeeper.sasl.client").as_deref() == Some("false") {
        return None;
    }
    let file = std::fs::read(java(JAAS_FILE)?).ok()?;
    let section = java("zookeeper.sasl.clientconfig");
    Login::from_jaas(&file, section.as_deref().unwrap_or("Client"), java)
}

pub struct Node {
    pub data: Vec<u8>,
    pub version: i32,
    /// Counts the children that were created and deleted.
    pub children_version: i32,
    pub has_children: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Persistent,
    /// Persistent, and not readable by others if nodes are restricted.
    Secret,
    Ephemeral,
}

/// After an error, or if a call was dropped, it cannot be used any more.
pub struct Session {
    channel: Box<dyn Channel>,
    ensemble: Ensemble,
    is_logged_in: bool,
    xid: i32,
}

impl Session {
    pub async fn get(&mut self, path: &str) -> Result<Option<Node>, Error> {
        let response = self.call(wire::GET_DATA, self.request(path).raw(&[0])).await;
        let Some(mut response) = unless(&[wire::NO_NODE], response)? else { return Ok(None) };
        let data = response.buffer()?;
        let _transactions_and_times = response.raw(32)?;
        let version = response.int()?;
        let children_version = response.int()?;
        let _acl_version_owner_and_len = response.raw(16)?;
        Ok(Some(Node { data, version, children_version, has_children: response.int()? > 0 }))
    }

    /// A missing node has none.
    pub async fn children(&mut self, path: &str) -> Result<Vec<String>, Error> {
        let response = self.call(wire::GET_CHILDREN, self.request(path).raw(&[0])).await;
        let Some(mut response) = unless(&[wire::NO_NODE], response)? else { return Ok(Vec::new()) };
        (0..response.int()?).map(|_| response.text()).collect()
    }

    /// These nodes, and all below them.
    pub async fn read_trees(&mut self, roots: &[&str]) -> Result<Tree, Error> {
        let mut paths: Vec<_> = roots.iter().map(|root| (*root).to_owned()).collect();
        let mut tree = Tree::new();
        let mut bytes = 0;
        while let Some(path) = paths.pop() {
            let Some(node) = self.get(&path).await? else { continue };
            let children = if node.has_children { self.children(&path).await? } else { Vec::new() };
            bytes +=
                node.data.len() + children.iter().map(|it| path.len() + it.len()).sum::<usize>();
            if bytes > MAX_TREE_BYTES {
                return Err(Error::TooLarge);
            }
            paths.extend(children.iter().map(|child| format!("{path}/{child}")));
            tree.insert(path, node.data);
        }
        Ok(tree)
    }

    /// Creates a node and its missing parents; false if it exists.
    pub async fn create(&mut self, path: &str, data: &[u8], mode: Mode) -> Result<bool, Error> {
        let path = format!("{}{path}", self.ensemble.chroot);
        if let Some(is_new) = unless(&[wire::NO_NODE], self.create_one(&path, data, mode).await)? {
            return Ok(is_new);
        }
        for (end, _) in path.match_indices('/').skip(1) {
            match self.create_one(&path[..end], &[], Mode::Persistent).await {
                // Rights are checked first, also for a node that exists.
                Ok(_) | Err(Error::Denied) => {}
                Err(error) => return Err(error),
            }
        }
        unless(&[wire::NO_NODE], self.create_one(&path, data, mode).await)?.ok_or(Error::Denied)
    }

    /// False if the node does not have this version.
    pub async fn set(&mut self, path: &str, data: &[u8], version: i32) -> Result<bool, Error> {
        let done = self.call(wire::SET_DATA, self.request(path).buffer(data).int(version)).await;
        Ok(unless(&[wire::BAD_VERSION, wire::NO_NODE], done)?.is_some())
    }

    pub async fn delete(&mut self, path: &str) -> Result<(), Error> {
        let done = self.call(wire::DELETE, self.request(path).int(-1)).await;
        unless(&[wire::NO_NODE], done).map(drop)
    }

    /// Ends the session and its ephemeral nodes. If that fails, they end with its timeout.
    pub async fn close(mut self) {
        let _ = self.call(wire::CLOSE_SESSION, Writer::default()).await;
    }

    async fn create_one(&mut self, path: &str, data: &[u8], mode: Mode) -> Result<bool, Error> {
        const READ: i32 = 1;
        const ALL: i32 = 31;
        let everyone = |to: Writer, rights| to.int(rights).buffer(b"world").buffer(b"anyone");
        let creator = |to: Writer| to.int(ALL).buffer(b"auth").buffer(b"");
        let request = Writer::default().buffer(path.as_bytes()).buffer(data);
        let request = match (self.ensemble.restricts_nodes && self.is_logged_in, mode) {
            (false, _) => everyone(request.int(1), ALL),
            (true, Mode::Secret) => creator(request.int(1)),
            (true, _) => everyone(creator(request.int(2)), READ),
        };
        let done = self.call(wire::CREATE, request.int((mode == Mode::Ephemeral).into())).await;
        Ok(unless(&[wire::NODE_EXISTS], done)?.is_some())
    }

    async fn log_in(&mut self, login: &Login) -> Result<(), Error> {
        let challenge = self.call(wire::SASL, Writer::default().buffer(&[])).await?.text()?;
        let cnonce = Random::from_system().uuid().simple().to_string();
        let response = login.respond(&challenge, digest::URI, &cnonce).ok_or(Error::Denied)?;
        let mut result =
            self.call(wire::SASL, Writer::default().buffer(response.as_bytes())).await?;
        self.is_logged_in = result.text()?.starts_with("rspauth=");
        self.is_logged_in.ok_or(Error::Denied)
    }

    fn request(&self, path: &str) -> Writer {
        Writer::default().buffer(format!("{}{path}", self.ensemble.chroot).as_bytes())
    }

    async fn call(&mut self, operation: i32, body: Writer) -> Result<Reader, Error> {
        // Negative numbers are reserved.
        self.xid = self.xid.checked_add(1).unwrap_or(1);
        let request = Writer::default().int(self.xid).int(operation).raw(&body.0);
        let mut response = self.exchange(request).await?;
        if response.int()? != self.xid {
            return Err(Error::Malformed);
        }
        let _transaction = response.long()?;
        match response.int()? {
            0 => Ok(response),
            wire::NO_AUTH => Err(Error::Denied),
            code => Err(Error::Code(code)),
        }
    }

    async fn exchange(&mut self, request: Writer) -> Result<Reader, Error> {
        let response = within(REQUEST_TIMEOUT, self.channel.exchange(request.into_frame())).await;
        Ok(Reader(response.ok_or(Error::TimedOut)??))
    }
}

/// `None` for the expected errors.
fn unless<T>(expected: &[i32], result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Code(code)) if expected.contains(&code) => Ok(None),
        other => other.map(Some),
    }
}
