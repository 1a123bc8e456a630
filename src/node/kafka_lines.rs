//! The lines of Kafka's log that scripts and test libraries wait for.
//!
//! Their patterns often include the logger, so in the image the lines have Kafka's loggers. Elsewhere
//! there are only two lines, with Ottla's.

use ottla_config::Config;
use ottla_network::Serving;
use ottla_system::sys::clock::wall_now;
use tracing::info;

const APP_INFO: &str = "org.apache.kafka.common.utils.AppInfoParser";

/// Call it when the listeners serve requests: each of these lines is taken to mean that.
pub fn node_started(config: &Config, clients: &[Serving]) {
    let id = config.node().id;
    if config.container().is_none() {
        info!(target: "ottla::node", "[KafkaServer id={id}] started");
        return;
    }
    for (endpoint, listener) in config.node().listeners.iter().zip(clients) {
        let host = endpoint.host.as_deref().unwrap_or("0.0.0.0");
        let port = listener.local_address().port();
        info!(target: "kafka.network.DataPlaneAcceptor", "Awaiting socket connections on {host}:{port}.");
    }
    if config.node().is_broker {
        info!(target: "kafka.coordinator.group.GroupCoordinator", "[GroupCoordinator {id}]: Startup complete.");
        info!(target: "kafka.server.BrokerServer", "[BrokerServer id={id}] Transition from STARTING to STARTED");
    }
    info!(target: APP_INFO, "Kafka version: {}", ottla_types::KAFKA_VERSION);
    info!(target: APP_INFO, "Kafka commitId: unknown");
    info!(target: APP_INFO, "Kafka startTimeMs: {}", wall_now().0);
    info!(target: "kafka.server.KafkaServer", "[KafkaServer id={id}] started");
}

/// The last of Kafka's lines.
pub fn server_started(config: &Config) {
    let line = format!("[KafkaRaftServer nodeId={}] Kafka Server started", config.node().id);
    match config.container() {
        Some(_) => info!(target: "kafka.server.KafkaRaftServer", "{line}"),
        None => info!(target: "ottla::server", "{line}"),
    }
}
