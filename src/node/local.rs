//! Ports, directories and settings for nodes that run on this computer, for development and tests.

use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use ottla_config::{Config, ConfigError, keys};
use ottla_system::sys::os;
use ottla_system::sys::os::files;
use ottla_system::sys::real_disk::RealDisk;
use ottla_system::sys::removal::Order;
use socket2::{Domain, Socket, Type};

/// Settings that differ between the nodes of a cluster or tie them together.
pub const OWN_KEYS: [&str; 8] = [
    "node.id",
    "process.roles",
    "controller.quorum.voters",
    "listeners",
    "advertised.listeners",
    "log.dirs",
    "log.dir",
    "metadata.log.dir",
];

/// Refuses topics at start with more replicas than `nodes`. These would wait a minute for others.
pub fn check_replicas(config: &Config, nodes: i32) -> Result<(), ConfigError> {
    if config.get(keys::OTTLA_FEWER_REPLICAS_ENABLE) {
        return Ok(());
    }
    for topic in config.topics_at_start() {
        let replicas = match topic.replication_factor {
            -1 => config.get(keys::DEFAULT_REPLICATION_FACTOR),
            given => given.into(),
        };
        if replicas > nodes {
            let name = &topic.name;
            let reason = format!("topic {name} cannot have {replicas} replicas on {nodes} nodes");
            return Err(ConfigError::Conflict(reason));
        }
    }
    Ok(())
}

/// Sockets that do not listen, so a node can bind their ports as well. The system gives them to
/// nobody else, even while that node is down.
#[derive(Debug, Default)]
pub struct ReservedPorts {
    sockets: Vec<Socket>,
    named: Vec<u16>,
}

impl ReservedPorts {
    /// Never chooses the `named` ports, which are free only because their nodes have yet to start.
    pub fn except(named: impl IntoIterator<Item = u16>) -> Self {
        Self { sockets: Vec::new(), named: named.into_iter().collect() }
    }

    /// Returns a free port of 127.0.0.1.
    pub fn reserve(&mut self) -> io::Result<u16> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
        os::sockets::allow_rebinding(&socket)?;
        let address = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::AddrNotAvailable)?;
        self.sockets.push(socket);
        if self.named.contains(&address.port()) { self.reserve() } else { Ok(address.port()) }
    }

    /// Call this before the nodes start. Only Linux lets them bind beside a reservation.
    pub fn hand_over(&mut self) {
        if !os::BINDS_BESIDE_RESERVATION {
            self.sockets.clear();
        }
    }
}

/// A directory that is removed when this is dropped.
#[derive(Debug)]
pub struct TempDir(PathBuf);

impl TempDir {
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        // On Windows, this disk waits for a scanner that holds a file.
        if let Err(error) = RealDisk::shared().delete_dir(&self.0, Order::Operator)
            && self.0.exists()
        {
            // The log has ended by now.
            let _ = writeln!(io::stderr(), "Temporary data stays in {:?}: {error}", self.0);
        }
    }
}

/// A new directory that other users cannot read.
pub fn temporary_directory() -> io::Result<TempDir> {
    let create = |path: &Path| {
        let named =
            |error: io::Error| io::Error::new(error.kind(), format!("{error} at path {path:?}"));
        files::create_private_dir(path).map_err(named)
    };
    let made = tempfile::Builder::new().prefix("ottla-").disable_cleanup(true).make(create)?;
    Ok(TempDir(made.path().to_owned()))
}
