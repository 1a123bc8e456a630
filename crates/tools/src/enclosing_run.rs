//! Describes the broker of `ottla run` to the commands inside it.
//!
//! `OTTLA_COMMAND_CONFIG` and `OTTLA_SCHEMA_REGISTRY` often describe a team's cluster, and the child
//! of `ottla run` inherits them. With them, a command that is meant for the temporary broker would
//! follow an address mapping to the team's brokers, or write to the team's registry. A command such
//! as `ottla export seed -b team:9093` still needs them. So `ottla run` leaves the variables as they
//! are, and describes itself in one more variable. Each command's target then decides whether they apply.

use std::path::Path;

use ottla_formats::schemas::Server;
use serde::{Deserialize, Serialize};

use crate::target::{CONFIG_VARIABLE, REGISTRY_VARIABLE, have_common_server};
use crate::variable;

/// This variable has a JSON array with one [`Run`] for each enclosing `ottla run`.
const RUNS: &str = "OTTLA_INTERNAL_RUNS";

/// A `TemporaryBroker` says how clients reach the broker of `ottla run`.
#[derive(Deserialize, Serialize)]
pub struct TemporaryBroker {
    /// These are the addresses of its listeners, as `HOST:PORT,...`.
    pub servers: String,
    /// This is the URL of its schema registry, if it has one.
    pub registry: Option<String>,
    /// This is the URL of its HTTP listener, if it has one.
    pub http: Option<String>,
    /// True if the user has set up TLS or SASL with `--override`. The credentials in the inherited
    /// file are then meant for this broker.
    pub has_custom_security: bool,
}

/// A `Run` is a temporary broker, and the values that the variables had outside its `ottla run`.
#[derive(Deserialize, Serialize)]
pub(crate) struct Run {
    pub broker: TemporaryBroker,
    pub outer_config: Option<String>,
    pub outer_registry: Option<String>,
}

impl TemporaryBroker {
    /// Returns the name and the value of the variable that describes this broker to the commands.
    pub fn variable(self) -> serde_json::Result<(String, String)> {
        let mut all = runs();
        let (outer_config, outer_registry) =
            (variable(CONFIG_VARIABLE), variable(REGISTRY_VARIABLE));
        all.push(Run { broker: self, outer_config, outer_registry });
        Ok((RUNS.to_owned(), serde_json::to_string(&all)?))
    }
}

/// Returns the calls of `ottla run` that enclose this process.
pub(crate) fn runs() -> Vec<Run> {
    variable(RUNS).and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
}

impl Run {
    /// Returns true if any of these servers is this run's broker.
    pub fn is_among(&self, servers: &str) -> bool {
        have_common_server(&self.broker.servers, servers)
    }

    /// Returns true if any of these URLs is the broker's registry or HTTP listener.
    pub fn serves(&self, urls: &str) -> bool {
        let own = [&self.broker.registry, &self.broker.http].into_iter().flatten();
        let own = Vec::from_iter(own.filter_map(|url| Some(Server::parse(url)?.origin())));
        urls.split(',').filter_map(Server::parse).any(|server| own.contains(&server.origin()))
    }

    pub fn has_custom_security(&self) -> bool {
        self.broker.has_custom_security
    }

    pub fn has_inherited_file(&self, path: &Path) -> bool {
        self.outer_config.as_deref() == Some(&path.to_string_lossy())
    }

    pub fn has_inherited_registry(&self, urls: &str) -> bool {
        self.outer_registry.as_deref() == Some(urls) && !self.serves(urls)
    }
}
