//! Runs a node on a thread of its own, so that a test can start and drop it in any context.

use std::io::{self, Write as _};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_config::{Config, ConfigError, ignored};
use ottla_system::sys::clock::within;
use ottla_system::sys::thread::{Priority, set_subscriber, spawn};
use tokio::runtime::Builder;
use tokio::sync::oneshot;

use super::TestBrokerError;
use super::report::Report;
use crate::faults::Faults;
use crate::node::Broker;
use crate::node::sasl_ssl::SaslSsl;

/// Maximum time that a node which serves clients waits to learn of the others.
const PEER_TIMEOUT: Duration = Duration::from_secs(30);

/// A node that serves clients.
#[derive(Debug)]
pub struct Running {
    pub address: String,
    pub registry_url: Option<String>,
    pub sasl_ssl: Option<SaslSsl>,
    pub faults: Faults,
}

/// The id of a node, and the result of its start.
pub type StartResult = (i32, Result<Running, TestBrokerError>);

/// Dropping it stops the node, and waits for that.
#[derive(Debug)]
pub struct NodeThread {
    /// Dropping it stops the node. A value also says that the data is removed afterwards.
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
    pub report: Arc<Report>,
}

impl NodeThread {
    /// Reports to `started` when the node knows so many `brokers`, or has failed.
    pub fn spawn(
        config: Config,
        brokers: usize,
        started: mpsc::Sender<StartResult>,
    ) -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let report = Arc::<Report>::default();
        let (seen, subscriber) = (Arc::clone(&report), report.subscriber());
        let thread = spawn("test-broker", Priority::Normal, move || {
            set_subscriber(subscriber);
            let id = config.node().id;
            let report = |result| drop(started.send((id, result)));
            match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime.block_on(run(config, brokers, &report, &seen, stopped)),
                Err(error) => report(Err(error.into())),
            }
        })?;
        Ok(Self { stop: Some(stop), thread: Some(thread), report })
    }

    /// For a node that never starts again. Does not wait for the end.
    pub fn begin_last_stop(&mut self) {
        if let Some(stop) = self.stop.take() {
            let _ = stop.send(());
        }
    }
}

impl Drop for NodeThread {
    fn drop(&mut self) {
        self.stop = None;
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

async fn run(
    config: Config,
    brokers: usize,
    report: &dyn Fn(Result<Running, TestBrokerError>),
    seen: &Report,
    mut stopped: oneshot::Receiver<()>,
) {
    let broker = match Box::pin(Broker::start(config)).await {
        Ok(broker) => broker,
        Err(error) => return report(Err(error.into())),
    };
    broker.seed_report.warnings.iter().for_each(|warning| print(warning));
    broker.started.iter().for_each(|started| seen.begin(started));
    let serving = async {
        let mut images = broker.core.parts.image.subscribe();
        within(PEER_TIMEOUT, images.wait_for(|it| it.unfenced_brokers().count() >= brokers)).await;
        let address = broker.bootstrap_server();
        let registry_url = broker.schema_registry_url().map(str::to_owned);
        report(
            broker
                .faults()
                .map(|faults| Running {
                    address,
                    registry_url,
                    sasl_ssl: broker.sasl_ssl(),
                    faults,
                })
                .map_err(Into::into),
        );
        broker.failed().await
    };
    let removes_data = tokio::select! {
        reason = serving => {
            print(&format!("node {} has failed: {reason}", broker.node_id()));
            false
        }
        last_stop = &mut stopped => last_stop.is_ok(),
    };
    broker.shut_down(removes_data).await;
}

/// Refuses a mistyped key, and prints the warnings about other settings, since few tests collect the log.
pub fn check_settings(config: &Config) -> Result<(), ConfigError> {
    if let Some(problem) = ignored::mistyped_override(config) {
        return Err(ConfigError::Conflict(problem));
    }
    config.warnings().iter().for_each(|warning| print(warning));
    Ok(())
}

fn print(line: &str) {
    let _ = writeln!(io::stderr(), "ottla: {line}");
}
