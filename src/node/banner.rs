//! Where a running node is reached and keeps its data, for whoever has started it.

use std::sync::Arc;

use ottla_broker::advertised;
use ottla_config::listeners::{Endpoint, SecurityProtocol};
use ottla_config::{Config, keys};
use ottla_http::needs_credentials;

use super::{Broker, listeners};

impl Broker {
    pub(crate) fn config(&self) -> Arc<Config> {
        self.core.parts.config.current()
    }

    /// HOST:PORT of the first listener for clients on this computer, or else of the controller.
    pub(crate) fn bootstrap_server(&self) -> String {
        let first = self.clients.iter().chain(&self.controllers).next();
        first.map_or_default(|it| listeners::reachable(it.local_address()).to_string())
    }

    /// A warning if clients get stored addresses in place of those in the static settings.
    pub(crate) fn overridden_addresses(&self) -> Option<String> {
        let dynamic =
            advertised::dynamic(self.config().node(), &self.core.parts.controller.image())?;
        let list = |all: &[Endpoint]| Vec::from_iter(all.iter().map(Endpoint::to_string)).join(",");
        let is_same = dynamic.len() == self.advertised.len()
            && dynamic.iter().all(|it| self.advertised.contains(it));
        (!is_same).then(|| {
            format!(
                "The stored dynamic advertised.listeners={} overrides the static {}. To remove it, \
                 run `ottla configs --bootstrap-server {} --alter --broker {} --delete-config \
                 advertised.listeners`",
                list(&dynamic),
                list(&self.advertised),
                self.bootstrap_server(),
                self.node_id()
            )
        })
    }

    /// The last lines of a start.
    pub(crate) fn banner(&self) -> Vec<String> {
        let config = self.config();
        let node = config.node();
        let role = if node.is_broker { "Connect to" } else { "Controller at" };
        let line = |it: &Endpoint| format!("  {role} {}, listener {}", address(it), it.listener);
        let mut lines = vec![format!("Ottla {} is ready", env!("CARGO_PKG_VERSION"))];
        let dynamic = advertised::dynamic(node, &self.core.parts.controller.image());
        lines.extend(dynamic.as_ref().unwrap_or(&self.advertised).iter().map(line));
        if dynamic.is_some() {
            lines.push("  A dynamic advertised.listeners overrides the static one".to_owned());
        }
        lines.extend(self.data_directories().iter().map(|path| format!("  Data in {path}")));
        lines.extend(self.schema_registry_url().map(|url| format!("  Schema registry at {url}")));
        lines.push(match self.http_page() {
            Some((title, url)) => format!("  {title} at {url}"),
            None => "  No web UI or metrics. Set ottla.http.listener to turn them on".to_owned(),
        });
        lines.extend(
            self.sasl_ssl_rows().iter().map(|(label, value)| format!("  {label}: {value}")),
        );
        lines
    }

    /// The same for a terminal, as labels and values. `program` is how the user calls Ottla.
    pub(crate) fn short_banner(&self, program: &str) -> Vec<(&'static str, String)> {
        let config = self.config();
        let is_broker = config.node().is_broker;
        let dynamic = advertised::dynamic(config.node(), &self.core.parts.controller.image());
        let endpoints = dynamic.as_ref().unwrap_or(&self.advertised);
        let is_plain = |it: &Endpoint| it.protocol == SecurityProtocol::Plaintext;
        let mut rows = Vec::new();
        for endpoint in endpoints {
            let value = match endpoints.len() == 1 && is_plain(endpoint) {
                true => address(endpoint),
                false => format!("{} ({})", address(endpoint), endpoint.listener),
            };
            rows.push((if is_broker { "Kafka" } else { "Quorum" }, value));
        }
        rows.extend(self.http_page());
        rows.extend(self.schema_registry_url().map(|url| ("Registry", url.to_owned())));
        rows.extend(self.data_directories().into_iter().map(|path| ("Data", path)));
        rows.extend(self.sasl_ssl_rows());
        // With other listeners, the command would need settings that only the user knows.
        if let Some(endpoint) = endpoints.iter().find(|it| is_broker && is_plain(it)) {
            rows.push(first_command(program, &address(endpoint)));
        }
        rows
    }

    /// The files of `--sasl-ssl`, and what that flag does not protect.
    fn sasl_ssl_rows(&self) -> Vec<(&'static str, String)> {
        let Some(files) = self.sasl_ssl() else { return Vec::new() };
        let mut rows = vec![
            ("Clients", files.java_file.display().to_string()),
            ("Clients", files.librdkafka_file.display().to_string()),
            ("CA", files.ca_file.display().to_string()),
            ("CA", files.truststore_file().display().to_string()),
        ];
        let config = self.config();
        let all = config.node().listeners.iter().chain(&config.node().controller_listeners);
        let plain = all.filter(|it| it.protocol == SecurityProtocol::Plaintext);
        let mut open = Vec::from_iter(plain.map(|it| it.listener.as_str()));
        open.extend(self.http_page().filter(|_| !needs_credentials(&config)).map(|it| it.0));
        if !open.is_empty() {
            rows.push(("No auth", open.join(", ")));
        }
        rows
    }

    fn data_directories(&self) -> Vec<String> {
        let config = self.config();
        let node = config.node();
        let metadata = Some(&node.metadata_log_dir).filter(|it| !node.log_dirs.contains(it));
        let logs = node.log_dirs.iter().filter(|_| node.is_broker || metadata.is_none());
        let paths = logs.chain(metadata).map(|directory| {
            std::path::absolute(directory).as_ref().unwrap_or(directory).display().to_string()
        });
        paths.collect()
    }

    fn http_page(&self) -> Option<(&'static str, String)> {
        Some(http_page(&self.config(), &listeners::reachable(self.http_address()?).to_string()))
    }
}

/// What the HTTP listener has for a browser, and its URL.
pub fn http_page(config: &Config, address: &str) -> (&'static str, String) {
    let scheme = if config.get(keys::OTTLA_HTTP_SSL_ENABLE) { "https" } else { "http" };
    match config.node().is_broker && config.get(keys::OTTLA_HTTP_VIEW_ENABLE) {
        true => ("Web UI", format!("{scheme}://{address}")),
        false => ("Metrics", format!("{scheme}://{address}/metrics")),
    }
}

pub fn first_command(program: &str, address: &str) -> (&'static str, String) {
    let server = match address {
        "localhost:9092" => String::new(),
        other => format!(" -b {other}"),
    };
    ("Try", format!("echo hello | {program} produce greetings{server}"))
}

/// HOST:PORT
pub(super) fn address(endpoint: &Endpoint) -> String {
    endpoint.to_string().split_once("://").unwrap_or_default().1.to_owned()
}
