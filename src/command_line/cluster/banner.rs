//! Where a cluster is reached and keeps its data, for a person at a terminal.

use ottla_config::Config;
use ottla_logging::{ShortLog, Style};

use super::layout::Layout;
use crate::node::banner::{first_command, http_page};
use crate::server::program;

/// `config` is that of the first node, whose pages show the whole cluster.
pub fn text(layout: &Layout, config: &Config) -> String {
    let first = layout.node(1);
    let servers = Vec::from_iter(layout.nodes.iter().map(|node| node.address.as_str()));
    let mut rows = vec![("Kafka", servers.join(","))];
    if let Some(address) = first.http.as_ref().filter(|it| !it.is_empty()) {
        let host = if address.starts_with(':') { "localhost" } else { "" };
        rows.push(http_page(config, &format!("{host}{address}")));
    }
    rows.extend(layout.registry_url(1).map(|url| ("Registry", url)));
    let directory = std::path::absolute(&layout.directory);
    rows.push(("Data", directory.as_ref().unwrap_or(&layout.directory).display().to_string()));
    if layout.is_plaintext() {
        rows.push(first_command(&program(), &first.address));
    }
    let note = Style::Dim
        .paint("The nodes write their logs to the data directory, as node-1.log and so on.");
    format!("{}{note}\n", ShortLog::banner(&rows))
}
