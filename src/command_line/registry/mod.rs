//! `ottla schema-registry`: the schema registry without a broker, as a client of any Kafka cluster.

mod settings;

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use ottla_config::Sources;
use ottla_config::private::parse_host;
use ottla_http::registry::{Access, Server};
use ottla_node::listeners::reachable;
use ottla_registry::Registry;
use ottla_system::sys::clock::SystemClock;
use ottla_system::sys::os::process::reap_orphans;
use ottla_system::sys::signals::Signals;
use ottla_system::sys::{descriptors, tasks};
use tracing::{info, warn};

pub use self::settings::Settings;
use super::{CommandError, key_and_value};
use crate::node::registry::bind_socket;

#[derive(Debug, Args)]
pub struct Arguments {
    /// A properties file in the format of Confluent Schema Registry. `SCHEMA_REGISTRY_...`
    /// environment variables override its settings.
    file: Option<PathBuf>,
    /// Serve other hosts too, on this address, such as 0.0.0.0.
    #[arg(long, value_name = "ADDRESS", conflicts_with = "file", value_parser = parse_host)]
    host: Option<String>,
    /// Override a setting of the file or environment, such as
    /// kafkastore.bootstrap.servers=localhost:9092; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = key_and_value)]
    overrides: Vec<(String, String)>,
}

/// Serves until a signal ends it.
pub fn run(Arguments { file, host, overrides }: Arguments) -> Result<u8, CommandError> {
    // Beside a file, an override is part of a setup that was written for Confluent's registry.
    let typed = Vec::from_iter(overrides.iter().filter(|_| file.is_none()).map(|it| it.0.clone()));
    let settings = Settings::load(&Sources::from_process(file, overrides));
    let settings = settings.and_then(|it| it.with_host(host)).map_err(CommandError::Refused)?;
    let _log = ottla_logging::init()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.spawn(reap_orphans());
    let result = runtime.block_on(async {
        let mut signals = Signals::listen()?;
        let server = tokio::select! {
            server = start(settings, &typed) => server.map_err(|error| {
                error.downcast().map_or_else(|it| CommandError::Refused(it.to_string()), |it| *it)
            })?,
            _ = signals.wait() => return Ok(0),
        };
        let signal = signals.wait().await;
        info!("Terminating process due to signal {signal}");
        server.stop();
        Ok(0)
    });
    // The start may still wait for a broker.
    runtime.shutdown_background();
    result
}

async fn start(settings: Settings, typed: &[String]) -> Result<Server, Box<dyn std::error::Error>> {
    // First, because they explain why a file is not found.
    for (line, warning) in &settings.path_warnings {
        warn!("Schema registry: line {line}: {warning}");
    }
    let (client, mut warnings) = settings.client()?;
    let topic = settings.topic()?;
    let defaults = settings.defaults()?;
    let timeout = settings.start_timeout()?;
    let mut access = settings.access()?;
    let mut ports = Vec::new();
    let mut urls = Vec::new();
    for (host, port, has_tls) in settings.listeners()? {
        let tls = has_tls.then(|| settings.tls()).transpose()?;
        let listener =
            bind_socket(&host, port, settings.socket()).map_err(crate::StartError::from)?;
        let address = listener.local_address();
        warnings.extend(tls.iter().flat_map(|tls| tls.warnings()));
        let needs_login = access.users.is_some() || tls.iter().any(|it| it.requires_certificate());
        access.checks_host &= !listener.is_open();
        if !needs_login && listener.is_open() {
            warnings.push(format!("other hosts can connect to {address} without authentication."));
        }
        let address = if listener.is_open() { address } else { reachable(address) };
        urls.push(format!("{}://{address}", if has_tls { "https" } else { "http" }));
        ports.push((listener, tls));
    }
    if let Some(key) = settings.unread().find(|key| typed.contains(key)) {
        let reason = format!("--override: the setting {key} would have no effect on the registry");
        return Err(CommandError::Usage(reason).into());
    }
    warnings.extend(settings.unread().map(|key| format!("the setting {key} has no effect.")));
    for warning in warnings {
        warn!("Schema registry: {warning}");
    }
    let registry = Arc::new(Registry::start(client, topic, defaults, SystemClock::shared())?);
    let loading = Arc::clone(&registry);
    // Health checks take an open port for readiness.
    tasks::blocking(move || loading.wait_until_loaded(timeout)).await.map_err(|_| "stopped")??;
    let descriptors = descriptors::raise_limit_if_low();
    let server = Server::start(registry, Access::Standalone(access), ports, descriptors)?;
    info!("Schema registry at {}", urls.join(" and "));
    // Scripts and test containers wait for this line.
    info!("Server started, listening for requests...");
    Ok(server)
}
