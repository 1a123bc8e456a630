//! A whole node in this process, with a temporary directory and free ports.

use std::net::SocketAddr;

use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::client::Client;
use crate::broker::BrokerParts;
use crate::config::Config;
use crate::node::Broker;

/// A running broker and controller; dropping it stops them.
pub struct Node {
    broker: Option<Broker>,
    address: SocketAddr,
    runtime: Runtime,
    directory: TempDir,
}

impl Node {
    /// Starts a node with these settings.
    pub fn start(settings: &[(&str, &str)]) -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), settings)
    }

    fn start_in(directory: TempDir, settings: &[(&str, &str)]) -> Self {
        let runtime = Runtime::new().unwrap();
        let log_dirs = directory.path().join("data");
        let mut all = vec![
            ("log.dirs", log_dirs.to_str().unwrap()),
            ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ];
        all.extend_from_slice(settings);
        let config = Config::from_overrides(&all).unwrap();
        let broker = runtime.block_on(Broker::start(config)).unwrap();
        let address = broker.addresses()[0];
        Self { broker: Some(broker), address, runtime, directory }
    }

    /// The address for clients.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The address for other nodes.
    pub fn controller_address(&self) -> SocketAddr {
        self.broker.as_ref().unwrap().controller_addresses()[0]
    }

    /// The address of the HTTP server.
    pub fn http_address(&self) -> SocketAddr {
        self.broker.as_ref().and_then(Broker::http_address).unwrap()
    }

    /// Its failures on demand, which must be on.
    pub fn faults(&self) -> crate::faults::Faults {
        self.broker.as_ref().unwrap().faults().unwrap()
    }

    /// Removes the files of a partition from the page cache, if the file system supports that.
    pub fn evict(&self, partition: &str) {
        let entries = std::fs::read_dir(self.directory.path().join("data").join(partition));
        for entry in entries.unwrap() {
            let file = std::fs::File::open(entry.unwrap().path()).unwrap();
            crate::sys::os::files::sync(&file).unwrap();
            crate::sys::os::evict(&file);
        }
    }

    /// What the handlers use.
    pub fn parts(&self) -> &BrokerParts {
        self.broker.as_ref().unwrap().parts()
    }

    /// A new connection.
    pub fn client(&self) -> Client {
        Client::connect(self.address)
    }

    /// Stops the node cleanly, and starts it again with the same directory.
    pub fn restart(mut self, settings: &[(&str, &str)]) -> Self {
        self.stop();
        let empty = tempfile::tempdir().unwrap();
        Self::start_in(std::mem::replace(&mut self.directory, empty), settings)
    }

    /// As [`Self::restart`], but the node finds no sign of a clean stop, so it is elected uncleanly.
    pub fn restart_uncleanly(mut self, settings: &[(&str, &str)]) -> Self {
        self.stop();
        std::fs::remove_file(self.directory.path().join("data/.kafka_cleanshutdown")).unwrap();
        self.restart(settings)
    }

    fn stop(&mut self) {
        if let Some(broker) = self.broker.take() {
            self.runtime.block_on(broker.stop());
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.stop();
    }
}
