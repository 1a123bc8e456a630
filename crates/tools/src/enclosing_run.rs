//! Keeps a command inside `ottla run` away from the cluster of the user's shell.
//!
//! `OTTLA_COMMAND_CONFIG` and `OTTLA_SCHEMA_REGISTRY` often describe a team's cluster, and the child
//! of `ottla run` inherits them. With them, a command that is meant for the temporary broker would
//! follow an address mapping to the team's brokers, or write to the team's registry. A command such
//! as `ottla export seed -b team:9093` still needs them. So `ottla run` leaves the variables as they
//! are, and describes itself in one more variable. Each command then decides whether they apply.

use std::net::IpAddr;
use std::sync::OnceLock;

use clap::ArgMatches;
use ottla_formats::schemas::Server;
use serde::{Deserialize, Serialize};

use crate::client_config::{
    ADDRESS_MAP, UNNAMED_SERVERS, addresses, is_for_registry, with_default_ports,
};
use crate::variables::{CONFIG, REGISTRY, REGISTRY_SETTING, SERVERS, value};

/// This variable has a JSON array with one [`Run`] for each enclosing `ottla run`.
const RUNS: &str = "OTTLA_INTERNAL_RUNS";

/// These are the ids of the options that take a client setting as `KEY=VALUE`.
const SETTING_OPTIONS: [&str; 4] =
    ["command_property", "consumer_property", "producer_property", "producer_props"];

/// A process runs one command, and the variables are read in many places that do not see its options.
static TARGET: OnceLock<Target> = OnceLock::new();

/// A `TemporaryBroker` says how clients reach the broker of `ottla run`.
#[derive(Deserialize, Serialize)]
pub struct TemporaryBroker {
    /// These are the addresses of its listeners, as `HOST:PORT,...`.
    pub servers: String,
    /// This is the URL of its schema registry, if it has one.
    pub registry: Option<String>,
    /// True if the user has set up TLS or SASL with `--override`. The credentials in the inherited
    /// file are then meant for this broker.
    pub has_custom_security: bool,
}

/// A `Run` is a temporary broker, and the values that the variables had outside its `ottla run`.
#[derive(Deserialize, Serialize)]
struct Run {
    broker: TemporaryBroker,
    outer_config: Option<String>,
    outer_registry: Option<String>,
}

/// A `Target` has the servers that a command line names.
#[derive(Default)]
struct Target {
    /// This is the value of an option such as `--bootstrap-server`.
    servers_option: Option<String>,
    /// This is the value of `-X bootstrap.servers`.
    servers_setting: Option<String>,
    registry: Option<String>,
    is_only_for_registry: bool,
}

impl TemporaryBroker {
    /// Returns the name and the value of the variable that describes this broker to the commands.
    pub fn variable(self) -> serde_json::Result<(String, String)> {
        let mut all = runs();
        let (outer_config, outer_registry) = (value(CONFIG), value(REGISTRY));
        all.push(Run { broker: self, outer_config, outer_registry });
        Ok((RUNS.to_owned(), serde_json::to_string(&all)?))
    }

    /// Returns true if any of these servers is this broker.
    fn is_among(&self, servers: &str) -> bool {
        let is_loopback = |host: &str| {
            host.eq_ignore_ascii_case("localhost")
                || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback() || ip.is_unspecified())
        };
        let own = addresses(&self.servers).unwrap_or_default();
        addresses(&with_default_ports(servers)).unwrap_or_default().iter().any(|(host, port)| {
            own.iter().any(|(own_host, own_port)| {
                port == own_port && (host.eq_ignore_ascii_case(own_host) || is_loopback(host))
            })
        })
    }

    fn has_registry_among(&self, urls: &str) -> bool {
        let own = self.registry.as_deref().and_then(Server::parse).map(|server| server.origin());
        urls.split(',').filter_map(Server::parse).any(|server| Some(server.origin()) == own)
    }
}

fn runs() -> Vec<Run> {
    value(RUNS).and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
}

/// Records which servers the command line names. Call this before the command reads a variable.
pub(crate) fn record_target(matches: &ArgMatches, is_only_for_registry: bool) {
    let values = |id: &str| {
        let levels = std::iter::successors(Some(matches), |level| Some(level.subcommand()?.1));
        let all = levels.filter_map(|level| level.try_get_raw(id).ok().flatten()).flatten();
        Vec::from_iter(all.map(|text| text.to_string_lossy().into_owned()))
    };
    let setting = |key: &str| {
        let mut all = SETTING_OPTIONS.into_iter().flat_map(&values).rev();
        all.find_map(|text| Some(text.strip_prefix(key)?.strip_prefix('=')?.to_owned()))
    };
    TARGET.get_or_init(|| Target {
        // The first positional argument of `e2e-latency` has its servers.
        servers_option: ["bootstrap_controller", "bootstrap_server", "positional"]
            .into_iter()
            .flat_map(&values)
            .find(|servers| servers != UNNAMED_SERVERS),
        servers_setting: setting("bootstrap.servers"),
        registry: values("schema_registry").pop().or_else(|| setting(REGISTRY_SETTING)),
        is_only_for_registry,
    });
}

/// Returns the runs whose broker this command is meant for. `servers_of_file` is the value of
/// `bootstrap.servers` in a file that the command line names.
fn targeted_runs(servers_of_file: Option<&str>) -> Vec<Run> {
    let target = TARGET.get_or_init(Target::default);
    let typed = target.servers_option.as_deref().or(target.servers_setting.as_deref());
    let servers = typed.or(servers_of_file).map(str::to_owned).or_else(|| value(SERVERS));
    let mut all = runs();
    all.retain(|run| run.broker.is_among(servers.as_deref().unwrap_or_default()));
    all
}

/// Returns true if `OTTLA_SCHEMA_REGISTRY` comes from outside the run that this command is meant for.
pub(crate) fn hides_registry(servers_of_file: Option<&str>) -> bool {
    let Some(urls) = value(REGISTRY) else { return false };
    targeted_runs(servers_of_file).iter().any(|run| {
        run.outer_registry.as_ref() == Some(&urls) && !run.broker.has_registry_among(&urls)
    })
}

/// An `OuterFile` says which parts of an inherited file apply to a command for the temporary broker.
#[derive(Clone, Copy)]
pub(crate) struct OuterFile {
    has_registry_settings: bool,
    has_broker_settings: bool,
}

impl OuterFile {
    /// Returns `None` if the file of `OTTLA_COMMAND_CONFIG` applies as it does outside a run.
    pub fn find(servers_of_file: Option<&str>) -> Option<Self> {
        let path = value(CONFIG)?;
        let mut all = targeted_runs(servers_of_file).into_iter();
        let Run { broker, .. } = all.find(|run| run.outer_config.as_ref() == Some(&path))?;
        let target = TARGET.get_or_init(Target::default);
        let registry = target.registry.clone().or_else(|| crate::variables::registry(None));
        let has_registry = registry.is_some();
        let names_other_registry = registry.is_some_and(|urls| !broker.has_registry_among(&urls));
        if names_other_registry && target.is_only_for_registry {
            return None;
        }
        Some(Self {
            has_registry_settings: names_other_registry
                || broker.has_custom_security && has_registry,
            has_broker_settings: broker.has_custom_security,
        })
    }

    /// Returns true if nothing in the file applies.
    pub fn is_unused(self) -> bool {
        !self.has_registry_settings && !self.has_broker_settings
    }

    /// Returns true if the setting with this key applies.
    pub fn applies(self, key: &str) -> bool {
        if is_for_registry(key) || key.starts_with("proxy") {
            self.has_registry_settings
        } else {
            key.starts_with("config.providers") || self.has_broker_settings && key != ADDRESS_MAP
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_temporary_broker_is_recognized_under_each_of_its_names() {
        let servers = "127.0.0.1:9092,laptop:9094".to_owned();
        let broker = TemporaryBroker { servers, registry: None, has_custom_security: false };
        for own in ["localhost", "[::1]:9092", "SSL://Laptop:9094", "team:9092,0.0.0.0:9092"] {
            assert!(broker.is_among(own), "{own}");
        }
        for other in ["team:9092", "localhost:19092", "laptop:9092", "zookeeper://localhost:2181"] {
            assert!(!broker.is_among(other), "{other}");
        }
    }
}
