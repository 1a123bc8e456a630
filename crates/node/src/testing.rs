//! A single node in this process, with a temporary directory and free ports.
#![allow(clippy::unwrap_used, reason = "only tests use it")]

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker::BrokerParts;
use ottla_broker::faults::{Faults, faults_of};
use ottla_broker::tls::Tls;
use ottla_config::Config;
use ottla_network::test_client::Client;
use ottla_network::{Admissions, ConnectionInfo, PendingReply, Serving};
use ottla_protocol::apis::ListenerKind;
use ottla_system::sys::thread::Runtimes;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::core::{Core, Membership};
use super::threads::Threads;
use super::{listeners, open_storage, serve, system_platform};

/// What a [`Node`] runs.
pub trait Process {
    fn start(config: Config) -> impl Future<Output = Self>;
    fn stop(self) -> impl Future<Output = ()>;
    fn parts(&self) -> &Arc<BrokerParts>;
    fn address(&self, kind: ListenerKind) -> SocketAddr;

    fn http_address(&self) -> Option<SocketAddr> {
        None
    }
}

/// Responds to the requests that a [`Bare`] core receives.
pub trait Handlers: 'static {
    fn handle(parts: &Arc<BrokerParts>, from: Arc<ConnectionInfo>, frame: Bytes) -> PendingReply;
}

/// A core with listeners in plain text.
pub struct Bare<H> {
    core: Core,
    membership: Membership,
    clients: Vec<Serving>,
    controllers: Vec<Serving>,
    threads: Threads,
    handlers: std::marker::PhantomData<H>,
}

impl<H: Handlers> Process for Bare<H> {
    async fn start(config: Config) -> Self {
        let (platform, tls) = (system_platform(), Arc::new(Tls::default()));
        let store = open_storage(&config, &platform).unwrap();
        let [clients, controllers] = [ListenerKind::Broker, ListenerKind::Controller]
            .map(|kind| listeners::bind(&config, kind, &tls).unwrap());
        let node = config.node();
        let endpoints = listeners::with_ports(&node.advertised_listeners, &clients);
        let of_quorum = listeners::with_ports(&node.advertised_controller_listeners, &controllers);
        let admissions = Admissions::new(listeners::limits(&config, platform.descriptors));
        let threads = Threads::start(Runtimes::start("ottla", 2).unwrap()).unwrap();
        let core = Core::open(config, store, &of_quorum, &platform, threads.for_core()).unwrap();
        core.parts.tls.get_or_init(|| tls);
        let parts = Arc::clone(&core.parts);
        let dispatcher = core.protect(Arc::new(move |from, frame| H::handle(&parts, from, frame)));
        let shared =
            |runtimes| listeners::shared(&core.parts, &admissions, dispatcher.clone(), runtimes);
        let controllers = serve(controllers, &shared(threads.for_controllers())).unwrap();
        let membership = core.join(&clients, &endpoints, &admissions, &platform).await.unwrap();
        let clients = serve(clients, &shared(threads.for_brokers())).unwrap();
        let handlers = std::marker::PhantomData;
        Self { core, membership, clients, controllers, threads, handlers }
    }

    async fn stop(self) {
        self.membership.leave(&self.core.parts).await;
        for listener in self.clients.into_iter().chain(self.controllers) {
            listener.stop(Duration::from_millis(150)).await;
        }
        self.core.close_logs(self.membership);
        self.core.close_controller();
        self.threads.stop();
    }

    fn parts(&self) -> &Arc<BrokerParts> {
        &self.core.parts
    }

    fn address(&self, kind: ListenerKind) -> SocketAddr {
        let all = if kind == ListenerKind::Broker { &self.clients } else { &self.controllers };
        all[0].local_address()
    }
}

/// A running broker and controller; dropping it stops them.
pub struct Node<P: Process> {
    broker: Option<P>,
    address: SocketAddr,
    runtime: Runtime,
    directory: TempDir,
}

impl<P: Process> Node<P> {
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
        let broker = runtime.block_on(P::start(config));
        let address = broker.address(ListenerKind::Broker);
        Self { broker: Some(broker), address, runtime, directory }
    }

    /// The address for clients.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The address for other nodes.
    pub fn controller_address(&self) -> SocketAddr {
        self.process().address(ListenerKind::Controller)
    }

    /// The running broker.
    pub fn process(&self) -> &P {
        self.broker.as_ref().unwrap()
    }

    /// The address of the HTTP server.
    pub fn http_address(&self) -> SocketAddr {
        self.process().http_address().unwrap()
    }

    /// Its failures on demand, which must be on.
    pub fn faults(&self) -> Faults {
        faults_of(self.parts()).unwrap()
    }

    /// Removes the files of a partition from the page cache, if the file system supports that.
    pub fn evict(&self, partition: &str) {
        let entries = std::fs::read_dir(self.directory.path().join("data").join(partition));
        for entry in entries.unwrap() {
            let file = std::fs::File::open(entry.unwrap().path()).unwrap();
            ottla_system::sys::os::files::sync(&file).unwrap();
            ottla_system::sys::os::evict(&file);
        }
    }

    /// What the handlers use.
    pub fn parts(&self) -> &Arc<BrokerParts> {
        self.process().parts()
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

impl<P: Process> Drop for Node<P> {
    fn drop(&mut self) {
        self.stop();
    }
}
