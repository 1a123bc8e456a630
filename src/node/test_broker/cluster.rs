//! Several nodes inside the process of a test.

use std::io;
use std::sync::{Arc, mpsc};

use ottla_config::defaults::replication_settings;
use ottla_config::flags::Flags;
use ottla_config::{Config, ConfigError, keys, seed};
#[cfg(feature = "records")]
use ottla_http::TopicRecord;
use ottla_system::sys::random::Random;
use ottla_types::uuid_text;

#[cfg(feature = "records")]
use super::RecordQuery;
use super::port::fixed_address;
use super::report::Report;
use super::thread::{NodeThread, check_settings};
use super::{NO_REGISTRY, TestBrokerBuilder, TestBrokerError, Wait, WaitError, unfired};
use crate::faults::Faults;
use crate::node::local::{self, ReservedPorts};
use crate::node::sasl_ssl::NOT_FOR_CLUSTERS;

/// Nodes like [`TestBroker`](super::TestBroker) that form a cluster; each is broker and controller.
///
/// Methods panic for an id that no node has.
///
/// ```
/// let mut kafka = ottla::TestBroker::builder().topic("orders", 3).start_cluster(3)?;
/// kafka.stop_node(2);
/// kafka.restart_node(2)?;
/// # Ok::<(), ottla::TestBrokerError>(())
/// ```
#[derive(Debug)]
#[must_use = "the cluster stops when it is dropped"]
pub struct TestCluster {
    bootstrap_servers: String,
    nodes: Vec<Node>,
    /// The handles of every start of a node, which still know its rules after it has stopped.
    all_faults: Vec<Faults>,
    _ports: ReservedPorts,
    pub(super) _directory: local::TempDir,
}

#[derive(Debug)]
struct Node {
    config: Config,
    /// False after `stop_node`.
    is_wanted: bool,
    registry_url: Option<String>,
    faults: Option<Faults>,
    thread: Option<NodeThread>,
}

impl TestCluster {
    pub(super) fn start(builder: &TestBrokerBuilder, count: u8) -> Result<Self, TestBrokerError> {
        if count == 0 {
            return Err(ConfigError::Conflict("a cluster needs a node".to_owned()).into());
        }
        if let Some((key, _)) = builder.settings.iter().find(|it| local::OWN_KEYS.contains(&&*it.0))
        {
            return Err(ConfigError::Conflict(format!("a cluster chooses {key} itself")).into());
        }
        if builder.settings.iter().any(|it| it.0 == keys::OTTLA_SASL_SSL_LOGIN.name) {
            return Err(ConfigError::Conflict(NOT_FOR_CLUSTERS.to_owned()).into());
        }
        let directory = local::temporary_directory()?;
        let mut ports = ReservedPorts::except([builder.port]);
        let mut reserve = || -> io::Result<Vec<_>> {
            (0..count).map(|_| Ok(format!("127.0.0.1:{}", ports.reserve()?))).collect()
        };
        let mut brokers = reserve()?;
        if let Some(address) = fixed_address(builder.port)? {
            brokers[0] = address;
        }
        let controllers = reserve()?;
        let folder = builder.settings.iter().rfind(|it| it.0 == keys::OTTLA_SEED_DIR.name);
        let has_registry =
            builder.has_registry || folder.is_some_and(|it| seed::has_schemas(&it.1));
        let mut registries = if has_registry { reserve()? } else { Vec::new() };
        ports.hand_over();
        let voters: Vec<_> = (1..).zip(&controllers).map(|(id, at)| format!("{id}@{at}")).collect();
        let cluster_id = uuid_text(Random::from_system().uuid());
        let mut nodes = Vec::new();
        for (id, (broker, controller)) in (1..=count).zip(brokers.iter().zip(&controllers)) {
            let mut defaults = vec![
                ("node.id".to_owned(), id.to_string()),
                ("controller.quorum.voters".to_owned(), voters.join(",")),
                ("listeners".to_owned(), format!("PLAINTEXT://{broker},CONTROLLER://{controller}")),
            ];
            let replication = replication_settings(count.into());
            defaults.extend(replication.map(|(key, value)| (key.to_owned(), value.to_string())));
            let registry_key = keys::OTTLA_SCHEMA_REGISTRY_LISTENER.name.to_owned();
            defaults.extend(registries.pop().map(|address| (registry_key, address)));
            let mut sources = builder.sources(defaults);
            sources.env.push(("CLUSTER_ID".to_owned(), cluster_id.clone()));
            let path = directory.path().join(format!("node-{id}"));
            let flags =
                Flags { temporary_dir: Some(&path), is_of_library: true, ..Flags::default() };
            let config = flags.load(&sources)?;
            nodes.push(Node {
                config,
                is_wanted: true,
                registry_url: None,
                faults: None,
                thread: None,
            });
        }
        local::check_replicas(&nodes[0].config, count.into())?;
        check_settings(&nodes[0].config)?;
        let bootstrap_servers = brokers.join(",");
        let mut cluster = Self {
            bootstrap_servers,
            nodes,
            all_faults: Vec::new(),
            _ports: ports,
            _directory: directory,
        };
        cluster.start_wanted()?;
        Ok(cluster)
    }

    /// The value of a client's `bootstrap.servers`: all nodes, in the order of their ids.
    pub fn bootstrap_servers(&self) -> &str {
        &self.bootstrap_servers
    }

    /// The URL of a node's schema registry. All nodes serve the same schemas.
    ///
    /// # Panics
    ///
    /// Without [`TestBrokerBuilder::schema_registry`].
    pub fn schema_registry_url(&self, id: i32) -> &str {
        self.nodes[self.index(id)].registry_url.as_deref().expect(NO_REGISTRY)
    }

    /// The rules, recent requests and actions of a node. They end when it stops.
    ///
    /// # Panics
    ///
    /// If the node does not run.
    pub fn faults(&self, id: i32) -> Faults {
        let faults = self.nodes[self.index(id)].faults.clone();
        faults.unwrap_or_else(|| panic!("node {id} does not run"))
    }

    /// As [`TestBroker::report`](super::TestBroker::report), for all nodes that run.
    pub fn report(&self) -> String {
        self.reporter().text()
    }

    /// As [`TestBroker::mark`](super::TestBroker::mark).
    pub fn mark(&self, topic: &str) -> Result<String, WaitError> {
        self.reporter().mark(topic)
    }

    /// As [`TestBroker::wait`](super::TestBroker::wait).
    pub async fn wait(&self, wait: Wait) -> Result<(), WaitError> {
        self.reporter().wait(wait).await
    }

    /// As [`Self::wait`], but blocks the thread.
    pub fn wait_blocking(&self, wait: Wait) -> Result<(), WaitError> {
        self.reporter().wait_blocking(wait)
    }

    /// As [`TestBroker::records`](super::TestBroker::records).
    #[cfg(feature = "records")]
    pub async fn records(&self, query: RecordQuery) -> Result<Vec<TopicRecord>, WaitError> {
        self.reporter().records(query).await
    }

    /// As [`Self::records`], but blocks the thread.
    #[cfg(feature = "records")]
    pub fn records_blocking(&self, query: RecordQuery) -> Result<Vec<TopicRecord>, WaitError> {
        self.reporter().records_blocking(query)
    }

    fn reporter(&self) -> Arc<Report> {
        let running = self.nodes.iter().find_map(|node| node.thread.as_ref());
        running.map_or_default(|thread| Arc::clone(&thread.report))
    }

    /// Stops a node cleanly. It keeps its data and its ports.
    pub fn stop_node(&mut self, id: i32) {
        let index = self.index(id);
        let node = &mut self.nodes[index];
        node.is_wanted = false;
        node.faults = None;
        if let Some(thread) = node.thread.take() {
            // What the node has seen ends with it.
            thread.report.print();
        }
    }

    /// Stops a node if it runs, starts it again, and waits until it serves clients. Without a majority
    /// of the nodes it cannot, and starts with the one that completes the majority.
    pub fn restart_node(&mut self, id: i32) -> Result<(), TestBrokerError> {
        self.stop_node(id);
        let index = self.index(id);
        self.nodes[index].is_wanted = true;
        self.start_wanted()
    }

    fn start_wanted(&mut self) -> Result<(), TestBrokerError> {
        let wanted = self.nodes.iter().filter(|node| node.is_wanted).count();
        if wanted <= self.nodes.len() / 2 {
            return Ok(());
        }
        let (sender, starts) = mpsc::channel();
        let mut starting = 0;
        for node in self.nodes.iter_mut().filter(|it| it.is_wanted && it.thread.is_none()) {
            node.thread = Some(NodeThread::spawn(node.config.clone(), wanted, sender.clone())?);
            starting += 1;
        }
        for (id, running) in starts.iter().take(starting) {
            let index = self.index(id);
            let running = running?;
            self.nodes[index].registry_url = running.registry_url;
            self.all_faults.push(running.faults.clone());
            self.nodes[index].faults = Some(running.faults);
        }
        Ok(())
    }

    fn index(&self, id: i32) -> usize {
        let index = self.nodes.iter().position(|node| node.config.node().id == id);
        index.unwrap_or_else(|| panic!("there is no node {id}"))
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        self.reporter().print();
        let failure = unfired::find(&self.all_faults, &self.reporter());
        // One after another, the last ones would wait for a quorum that is gone.
        self.nodes
            .iter_mut()
            .flat_map(|node| &mut node.thread)
            .for_each(NodeThread::begin_last_stop);
        unfired::fail(failure);
    }
}
