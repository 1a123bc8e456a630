//! Temporary brokers and clusters inside the process of a Rust test.

mod cluster;
pub(crate) mod port;
#[cfg(feature = "records")]
mod records;
mod report;
#[cfg(test)]
mod tests;
mod thread;
mod unfired;
mod wait;

use std::io;
use std::path::Path;
use std::sync::mpsc;

use ottla_config::flags::Flags;
use ottla_config::{ConfigError, Sources, keys};
#[cfg(feature = "records")]
use ottla_http::TopicRecord;

pub use self::cluster::TestCluster;
#[cfg(feature = "records")]
pub use self::records::RecordQuery;
use self::thread::{NodeThread, Running};
pub use self::wait::{Wait, WaitError};
use super::sasl_ssl::SaslSsl;
use super::{StartError, local};
use crate::faults::{FaultError, Faults};

const NO_REGISTRY: &str = "call schema_registry() on the builder";

/// A broker on a free port of 127.0.0.1, with temporary data and failures on demand.
///
/// It has its own threads, so it works with and without an async runtime, and it reads no environment
/// variables. Dropping it stops it and removes its data. It first prints its [report](Self::report),
/// which `cargo test` shows if the test has failed. It then panics if one of its fault rules has never
/// fired, unless that rule is [optional](crate::faults::Rule::optional).
///
/// ```
/// let kafka = ottla::TestBroker::start()?;
/// std::net::TcpStream::connect(kafka.bootstrap_servers())?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
#[must_use = "the broker stops when it is dropped"]
pub struct TestBroker {
    running: Running,
    // In this order, so that the broker stops before its data is removed.
    thread: NodeThread,
    _directory: local::TempDir,
}

impl TestBroker {
    /// Starts a broker, and waits until it serves clients.
    pub fn start() -> Result<Self, TestBrokerError> {
        Self::builder().start()
    }

    /// For a broker with settings or topics, or a cluster.
    pub fn builder() -> TestBrokerBuilder {
        TestBrokerBuilder::default()
    }

    /// The value of a client's `bootstrap.servers`.
    pub fn bootstrap_servers(&self) -> &str {
        &self.running.address
    }

    /// The value of a serializer's `schema.registry.url`.
    ///
    /// # Panics
    ///
    /// Without [`TestBrokerBuilder::schema_registry`].
    pub fn schema_registry_url(&self) -> &str {
        self.running.registry_url.as_deref().expect(NO_REGISTRY)
    }

    /// The address of its listener with SASL_SSL, and the files for clients.
    ///
    /// # Panics
    ///
    /// Without [`TestBrokerBuilder::sasl_ssl`].
    pub fn sasl_ssl(&self) -> &SaslSsl {
        self.running.sasl_ssl.as_ref().expect("call sasl_ssl() on the builder")
    }

    /// Its rules, recent requests and actions.
    pub fn faults(&self) -> Faults {
        self.running.faults.clone()
    }

    /// The mistakes of clients that it has noticed, oldest first.
    pub fn hints(&self) -> Vec<String> {
        self.thread.report.hints()
    }

    /// Its hints, refused requests, clients, topics, groups, open transactions and warnings.
    pub fn report(&self) -> String {
        self.thread.report.text()
    }

    /// Where a topic ends now, for [`Wait::after`]. The topic need not exist yet.
    pub fn mark(&self, topic: &str) -> Result<String, WaitError> {
        self.thread.report.mark(topic)
    }

    /// Waits for a condition, on any async runtime. The error of a timeout has the report.
    pub async fn wait(&self, wait: Wait) -> Result<(), WaitError> {
        self.thread.report.wait(wait).await
    }

    /// As [`Self::wait`], but blocks the thread.
    ///
    /// ```
    /// # use std::time::Duration;
    /// let kafka = ottla::TestBroker::builder().topic("orders", 3).start()?;
    /// let wait = ottla::Wait::for_records("orders", 1).timeout(Duration::from_millis(10));
    /// let error = kafka.wait_blocking(wait).unwrap_err();
    /// assert!(error.to_string().contains("No client has connected"));
    /// # Ok::<(), ottla::TestBrokerError>(())
    /// ```
    pub fn wait_blocking(&self, wait: Wait) -> Result<(), WaitError> {
        self.thread.report.wait_blocking(wait)
    }
}

#[cfg(feature = "records")]
impl TestBroker {
    /// Returns the records that a query selects, ordered by partition and offset, on any async runtime.
    /// The error of a timeout has the records that did not match, and the report.
    pub async fn records(&self, query: RecordQuery) -> Result<Vec<TopicRecord>, WaitError> {
        self.thread.report.records(query).await
    }

    /// Does the same as [`Self::records`], but blocks the thread.
    ///
    /// ```
    /// let kafka = ottla::TestBroker::builder().topic("invoices", 3).start()?;
    /// let invoices = kafka.records_blocking(ottla::RecordQuery::topic("invoices").key("c1"))?;
    /// assert!(invoices.is_empty());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn records_blocking(&self, query: RecordQuery) -> Result<Vec<TopicRecord>, WaitError> {
        self.thread.report.records_blocking(query)
    }
}

impl Drop for TestBroker {
    fn drop(&mut self) {
        self.thread.report.print();
        let failure = unfired::find(&[self.faults()], &self.thread.report);
        self.thread.begin_last_stop();
        unfired::fail(failure);
    }
}

/// The settings and topics of a [`TestBroker`] or [`TestCluster`].
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct TestBrokerBuilder {
    settings: Vec<(String, String)>,
    topics: Vec<String>,
    has_registry: bool,
    is_dev: bool,
    port: u16,
}

impl TestBrokerBuilder {
    /// Sets a key of Kafka's `server.properties`.
    pub fn setting(mut self, key: &str, value: impl ToString) -> Self {
        match key == keys::OTTLA_CREATE_TOPICS.name {
            true => self.topics.push(value.to_string()),
            false => self.settings.push((key.to_owned(), value.to_string())),
        }
        self
    }

    /// Shortens Kafka's timers, as `ottla --dev` does. Settings take precedence.
    pub fn dev(mut self) -> Self {
        self.is_dev = true;
        self
    }

    /// Serves clients at `localhost:PORT`; in a cluster, node 1 does. All other ports are free ones,
    /// as this one is with 0. The start fails if it is in use.
    pub fn port(mut self, port: u16) -> Self {
        self.port = port;
        self
    }

    /// Also serves a schema registry, on a free port of each node.
    pub fn schema_registry(mut self) -> Self {
        self.has_registry = true;
        self
    }

    /// Adds a listener with SASL_SSL for `USER:PASSWORD`, as `ottla --sasl-ssl` does. A cluster
    /// refuses it.
    pub fn sasl_ssl(self, login: &str) -> Self {
        self.setting(keys::OTTLA_SASL_SSL_LOGIN.name, login)
    }

    /// Starts with the topics, schemas and records of this folder, as `ottla --seed` does.
    pub fn seed(self, folder: impl AsRef<Path>) -> Self {
        self.setting(keys::OTTLA_SEED_DIR.name, folder.as_ref().display())
    }

    /// Creates a topic before clients are served.
    pub fn topic(mut self, name: &str, partitions: u16) -> Self {
        self.topics.push(format!("{name}:{partitions}"));
        self
    }

    /// Starts a broker, and waits until it serves clients.
    pub fn start(self) -> Result<TestBroker, TestBrokerError> {
        let fixed_address = port::fixed_address(self.port)?;
        let directory = local::temporary_directory()?;
        let flags = Flags {
            port: Some(0),
            fixed_address: fixed_address.as_deref(),
            temporary_dir: Some(directory.path()),
            schema_registry: self.has_registry,
            is_of_library: true,
            ..Flags::default()
        };
        let config = flags.load(&self.sources(Vec::new()))?;
        thread::check_settings(&config)?;
        let (sender, starts) = mpsc::channel();
        let thread = NodeThread::spawn(config, 1, sender)?;
        let (_, running) = starts.recv().map_err(io::Error::other)?;
        Ok(TestBroker { running: running?, thread, _directory: directory })
    }

    /// Starts so many nodes, with ids from 1, and waits until all serve clients. Topics have up to
    /// three replicas by default.
    pub fn start_cluster(self, nodes: u8) -> Result<TestCluster, TestBrokerError> {
        TestCluster::start(&self, nodes)
    }

    fn sources(&self, defaults: Vec<(String, String)>) -> Sources {
        let mut overrides = defaults;
        if self.is_dev {
            overrides.push((keys::OTTLA_DEV_ENABLE.name.to_owned(), true.to_string()));
        }
        overrides.push((keys::OTTLA_FAULTS_ENABLE.name.to_owned(), true.to_string()));
        overrides.push((keys::OTTLA_CREATE_TOPICS.name.to_owned(), self.topics.join(",")));
        overrides.extend_from_slice(&self.settings);
        Sources { overrides, ..Sources::default() }
    }
}

/// Why a node of a test does not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TestBrokerError {
    /// A setting or topic is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The node has failed.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A setting has turned failures on demand off.
    #[error(transparent)]
    Faults(#[from] FaultError),
    /// There is no directory, port or thread for it.
    #[error(transparent)]
    Io(#[from] io::Error),
}
