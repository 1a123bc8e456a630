//! What test libraries rely on, for a single node and a cluster alike: addresses as JSON, an end with
//! the parent, and no settings from the variables of the application under test.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::path::Path;

use clap::Args;
use ottla_config::flags::is_setting_variable;
use ottla_system::sys::thread;
use ottla_system::sys::thread::Priority;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::CommandError;
use crate::inquiry::Ready;
use crate::node::test_broker::port::fixed_address;

/// Begins the line that lists them.
pub const IGNORED_VARIABLES: &str = "A broker for tests ignores the variables";

#[derive(Debug, Args)]
pub struct Fixture {
    /// Print the addresses as JSON, and the log to stderr.
    #[arg(long)]
    pub json: bool,
    /// Stop when stdin closes. With --json, also ignore KAFKA_* variables.
    #[arg(long)]
    pub stop_with_stdin: bool,
    /// With --port=0, the first node serves clients at localhost:PORT. The libraries' option for a port.
    #[arg(long, value_name = "PORT", hide = true)]
    localhost_port: Option<u16>,
    /// Only warn about an unknown key after --override, as Kafka does. The adapter for `@EmbeddedKafka` needs this.
    #[arg(long, hide = true)]
    ignore_unknown_settings: bool,
}

impl Fixture {
    /// The first node's address for clients, unless any free port will do. `port` is that of `--port`.
    pub fn fixed_address(&self, port: Option<u16>) -> Result<Option<String>, CommandError> {
        match self.localhost_port {
            Some(_) if port != Some(0) => {
                Err(CommandError::Usage("--localhost-port needs --port=0".to_owned()))
            }
            None => Ok(None),
            Some(fixed) => Ok(fixed_address(fixed)?),
        }
    }

    pub fn ignores_variables(&self) -> bool {
        self.json && self.stop_with_stdin
    }

    /// The names of the variables that must not reach a node. A line in `err` lists them. Those that
    /// one of the `overrides` refers to, as in `${env:NAME}`, stay.
    pub fn ignored_variables(
        &self,
        overrides: &[(String, String)],
        err: &mut dyn Write,
    ) -> Vec<String> {
        if !self.ignores_variables() {
            return Vec::new();
        }
        let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        let is_named = |name: &str| overrides.iter().any(|it| it.1.contains(&format!(":{name}}}")));
        let names: Vec<_> = names.filter(|it| is_setting_variable(it) && !is_named(it)).collect();
        if !names.is_empty() {
            let _ = writeln!(err, "{IGNORED_VARIABLES} {}.", names.join(", "));
        }
        names
    }

    /// Receives a value at the end of the standard input, if that stops the nodes.
    pub fn watch_stdin(&self) -> io::Result<oneshot::Receiver<()>> {
        let (sender, closed) = oneshot::channel();
        if self.stop_with_stdin {
            thread::spawn("stdin", Priority::Normal, move || {
                // An error is an end, too.
                let _ = io::copy(&mut io::stdin(), &mut io::sink());
                let _ = sender.send(());
            })?;
        }
        Ok(closed)
    }
}

/// Prints the line of `--json` for a single node.
pub fn print_node(
    ready: Ready,
    directory: &Path,
    temporary_directory: Option<&Path>,
    out: &mut dyn Write,
) -> io::Result<()> {
    let Ready { node, control, warnings } = ready;
    let address = node["address"].as_str().unwrap_or_default().to_owned();
    print_ready(&address, control, directory, temporary_directory, &[node], &warnings, out)
}

/// Prints the line of `--json`. `control` serves failures on demand. `temporary_directory` is what the
/// caller may remove after it has killed this process.
pub fn print_ready(
    bootstrap_servers: &str,
    control: Option<SocketAddr>,
    directory: &Path,
    temporary_directory: Option<&Path>,
    nodes: &[Value],
    warnings: &[String],
    out: &mut dyn Write,
) -> io::Result<()> {
    let line = json!({
        "bootstrap_servers": bootstrap_servers,
        "control": control,
        "directory": directory.to_string_lossy(),
        "nodes": nodes,
        "sasl_ssl": nodes.first().map(|node| &node["sasl_ssl"]),
        "schema_registry": nodes.first().map(|node| &node["schema_registry"]),
        "temporary_directory": temporary_directory.and_then(Path::to_str),
        "warnings": warnings,
    });
    writeln!(out, "{line}")?;
    out.flush()
}
