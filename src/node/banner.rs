//! Where a running node is reached and keeps its data, for whoever has started it.

use std::sync::Arc;

use super::{Broker, local};
use crate::broker::advertised;
use crate::config::listeners::Endpoint;
use crate::config::{Config, keys};

impl Broker {
    pub(crate) fn config(&self) -> Arc<Config> {
        self.core.parts.config.current()
    }

    /// HOST:PORT of the first listener for clients on this computer, or else of the controller.
    pub(crate) fn bootstrap_server(&self) -> String {
        let first = self.clients.iter().chain(&self.controllers).next();
        first.map(|it| local::reachable(it.local_address()).to_string()).unwrap_or_default()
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
        let address = |endpoint: &Endpoint| {
            let text = endpoint.to_string();
            let (listener, address) = text.split_once("://").unwrap_or_default();
            format!("  {role} {address}, listener {listener}")
        };
        let mut lines = vec![format!("Ottla {} is ready", env!("CARGO_PKG_VERSION"))];
        let dynamic = advertised::dynamic(node, &self.core.parts.controller.image());
        lines.extend(dynamic.as_ref().unwrap_or(&self.advertised).iter().map(address));
        if dynamic.is_some() {
            lines.push("  A dynamic advertised.listeners overrides the static one".to_owned());
        }
        let metadata = Some(&node.metadata_log_dir).filter(|it| !node.log_dirs.contains(it));
        for directory in
            node.log_dirs.iter().filter(|_| node.is_broker || metadata.is_none()).chain(metadata)
        {
            let absolute = std::path::absolute(directory);
            lines.push(format!("  Data in {}", absolute.as_ref().unwrap_or(directory).display()));
        }
        lines.extend(self.schema_registry_url().map(|url| format!("  Schema registry at {url}")));
        let scheme = if config.get(keys::OTTLA_HTTP_SSL_ENABLE) { "https" } else { "http" };
        let has_page = node.is_broker && config.get(keys::OTTLA_HTTP_VIEW_ENABLE);
        lines.push(match self.http_address().map(local::reachable) {
            Some(address) if has_page => format!("  Web UI at {scheme}://{address}"),
            Some(address) => format!("  Metrics at {scheme}://{address}/metrics"),
            None => "  No web UI or metrics; ottla.http.listener turns them on".to_owned(),
        });
        lines
    }
}
