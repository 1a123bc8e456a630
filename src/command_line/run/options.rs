//! The options of `ottla run`, and the broker's arguments that follow from them.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use ottla_config::keys;
use ottla_config::private::container_listeners;
use ottla_config::seed::has_schemas;
use ottla_system::sys::os;

use crate::command_line::overrides::refuse_cancelled_flags;
use crate::command_line::{AddedListeners, CommandError, key_and_value};
use crate::node::port_owner;
use crate::node::test_broker::port::taken_on;

const KAFKA_PORT: u16 = 9092;
const REGISTRY_PORT: u16 = 8081;

const LISTENERS: &str = keys::LISTENERS.name;
const REGISTRY: &str = keys::OTTLA_SCHEMA_REGISTRY_LISTENER.name;

/// The options that `ottla run` shares with `ottla crash-test`.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// Listen on this port instead of 9092; 0 picks a free port.
    #[arg(long)]
    port: Option<u16>,
    /// Also set this environment variable to the broker's address; may be repeated.
    #[arg(long = "env", value_name = "NAME", value_parser = variable_name)]
    pub variables: Vec<String>,
    /// Load topics, schemas and records from this seed folder.
    #[arg(long, value_name = "FOLDER", value_parser = NonEmptyStringValueParser::new())]
    seed: Option<String>,
    /// Also serve a schema registry, usually on port 8081.
    #[arg(long)]
    schema_registry: bool,
    /// Serve a schema registry, and also set this variable to its URL; may be repeated.
    #[arg(long = "registry-env", value_name = "NAME", value_parser = variable_name)]
    pub registry_variables: Vec<String>,
    #[command(flatten)]
    listeners: AddedListeners,
    /// Replace a Spring Boot application's truststore and credentials with the ones for --sasl-ssl.
    #[arg(long, requires = "sasl_ssl")]
    pub spring: bool,
    /// Set a broker setting; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub overrides: Vec<(String, String)>,
    /// Print the broker's log to stderr.
    #[arg(short, long)]
    pub verbose: bool,
    #[arg(skip)]
    mode: Mode,
}

/// The options that `ottla crash-test` lacks, because it chooses them itself.
#[derive(Clone, Debug, Default, Args)]
pub struct Mode {
    /// Keep the data in this directory.
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// If the seed folder has changed, delete all data and load it again.
    #[arg(long)]
    reseed: bool,
    /// Use dev mode (the default). To turn it off, pass `--override ottla.dev.enable=false`.
    #[arg(long)]
    dev: bool,
    /// Let consumers keep their partitions while paused in a debugger.
    #[arg(long)]
    breakpoints: bool,
    /// Delete the data on exit (the default).
    #[arg(long, conflicts_with = "data_dir")]
    temporary: bool,
}

/// Docker's `NAME=VALUE`, a list, or what a shell has made of `$NAME` would set a variable that nobody reads.
fn variable_name(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || !text.chars().all(|it| it.is_alphanumeric() || "_.-".contains(it)) {
        return Err("expected only the name of one variable, such as KAFKA_BROKERS");
    }
    Ok(text.to_owned())
}

/// Returns the ports in a list of listeners or addresses.
fn ports(listeners: &str) -> impl Iterator<Item = u16> {
    listeners.split(',').filter_map(|listener| listener.rsplit_once(':')?.1.trim().parse().ok())
}

impl Mode {
    /// Returns the default mode, except that the data stays in this directory.
    pub fn keeping_data_in(directory: PathBuf) -> Self {
        Self { data_dir: Some(directory), ..Self::default() }
    }
}

impl Options {
    /// Returns these options together with that mode.
    pub fn with(&self, mode: Mode) -> Self {
        Self { mode, ..self.clone() }
    }

    /// Returns the seed folder, whether a flag or an override names it.
    pub fn seed_folder(&self) -> Option<&str> {
        self.seed.as_deref().or_else(|| self.given(keys::OTTLA_SEED_DIR.name))
    }

    /// Returns the `USER:PASSWORD` of `--sasl-ssl`.
    pub fn credentials(&self) -> Option<&str> {
        self.listeners.sasl_ssl.as_deref()
    }

    fn given(&self, key: &str) -> Option<&str> {
        self.overrides.iter().rfind(|it| it.0 == key).map(|it| it.1.trim())
    }

    /// The defaults that no override replaces, and the overrides.
    fn settings(&self) -> Vec<(&str, String)> {
        let port = self.port.unwrap_or(KAFKA_PORT);
        // A listener on `localhost` also has `::1` where the name stands for that. A port that is
        // free on 127.0.0.1 need not be free there.
        let address = |fixed: u16| match port {
            0 => "127.0.0.1:0".to_owned(),
            _ => format!("localhost:{fixed}"),
        };
        let mut all = vec![
            (LISTENERS, format!("PLAINTEXT://{},CONTROLLER://127.0.0.1:0", address(port))),
            (keys::OTTLA_HTTP_LISTENER.name, "127.0.0.1:0".to_owned()),
            (keys::OTTLA_FAULTS_ENABLE.name, "true".to_owned()),
        ];
        let has_registry = self.schema_registry
            || !self.registry_variables.is_empty()
            || self.seed_folder().is_some_and(has_schemas);
        all.extend(has_registry.then(|| (REGISTRY, address(REGISTRY_PORT))));
        // Addresses that the user has chosen stay as they are.
        if port != 0 && self.given(LISTENERS).is_none() {
            let names = container_listeners(has_registry && self.given(REGISTRY).is_none());
            all.push((keys::OTTLA_CONTAINER_LISTENERS.name, names));
        }
        all.retain(|(key, _)| self.given(key).is_none());
        all.extend(self.overrides.iter().map(|(key, value)| (key.as_str(), value.clone())));
        all
    }

    /// Refuses flags and overrides that cancel each other. The broker tolerates them, because it takes the
    /// flags for the defaults of a test library.
    pub fn refuse_ignored(&self) -> Result<(), CommandError> {
        let flags = [
            ("--dev", self.mode.dev, keys::OTTLA_DEV_ENABLE.name),
            ("--breakpoints", self.mode.breakpoints, keys::OTTLA_BREAKPOINTS_ENABLE.name),
            ("--reseed", self.mode.reseed, keys::OTTLA_SEED_RELOAD_ENABLE.name),
            ("--schema-registry", self.schema_registry, REGISTRY),
            ("--registry-env", !self.registry_variables.is_empty(), REGISTRY),
        ];
        refuse_cancelled_flags(&flags, &self.overrides)?;
        let [log_dirs, log_dir] = [keys::LOG_DIRS.name, keys::LOG_DIR.name];
        let reason = if self.given(log_dir).is_some() {
            format!("{log_dir} (--override) has no effect; use --data-dir")
        } else if self.given(log_dirs).is_some()
            && (self.mode.temporary || self.mode.data_dir.is_some())
        {
            let flag = if self.mode.temporary { "--temporary" } else { "--data-dir" };
            format!("{flag} cannot be used with {log_dirs} (--override); remove one of them")
        } else {
            return Ok(());
        };
        Err(CommandError::Usage(reason))
    }

    /// Stricter than the broker, which waits for a port and can do without `::1`. Whoever has the port
    /// there would get the records of a test.
    pub fn check_ports(&self) -> Result<(), CommandError> {
        if self.port.is_some() && self.given(LISTENERS).is_some() {
            return Err(CommandError::Usage(format!(
                "--port cannot be used with {LISTENERS} (--override); remove one of them"
            )));
        }
        for (key, value) in self.settings() {
            let option = match key {
                LISTENERS if self.given(key).is_some() => format!("--override {key}"),
                LISTENERS => "--port (0 is a free one)".to_owned(),
                REGISTRY => format!("--override {key}=localhost:PORT"),
                _ => continue,
            };
            if let Some(port) = ports(&value).find(|port| taken_on(*port).is_some()) {
                let owner = port_owner::describe(port).unwrap_or_else(|| {
                    format!("Port {port} is in use. Stop the program that has it")
                });
                return Err(CommandError::Refused(format!(
                    "{owner}, or choose another port with {option}."
                )));
            }
        }
        Ok(())
    }

    /// The command line of the test libraries, in which `listeners` takes precedence over the port.
    pub fn broker_arguments(&self) -> Vec<OsString> {
        let mut all = Vec::from(
            ["--json", "--stop-with-stdin", "--dev", "--print-usage"].map(OsString::from),
        );
        match &self.mode.data_dir {
            Some(directory) => {
                all.push(OsString::from_iter(["--data-dir=".as_ref(), directory.as_os_str()]));
            }
            None => all.extend(["--temporary".into(), "--port=0".into()]),
        }
        all.extend(self.mode.breakpoints.then(|| "--breakpoints".into()));
        all.extend(self.seed.iter().map(|folder| format!("--seed={folder}").into()));
        all.extend(self.mode.reseed.then(|| "--reseed".into()));
        let AddedListeners { sasl_ssl, docker_port } = &self.listeners;
        all.extend(sasl_ssl.iter().map(|login| format!("--sasl-ssl={login}").into()));
        all.extend(docker_port.map(|port| format!("--docker-port={port}").into()));
        for (key, value) in self.settings() {
            all.push(format!("--override={key}={value}").into());
        }
        all
    }

    /// Returns the ports that the user has chosen with `listeners` or `--docker-port`.
    pub fn chosen_ports(&self) -> impl Iterator<Item = u16> {
        let all = ports(self.given(LISTENERS).unwrap_or_default());
        all.chain(self.listeners.docker_port).filter(|port| *port != 0)
    }

    /// Returns the sentence that says how a client in a container reaches the broker, after a space. It is
    /// empty if the user has chosen the listeners. `sasl_ssl` is the address of the listener of `--sasl-ssl`.
    pub fn advice_for_containers(&self, sasl_ssl: Option<&str>) -> String {
        if let Some(port) = sasl_ssl.and_then(|address| ports(address).next())
            && self.given(LISTENERS).is_none()
        {
            let address = match self.port {
                Some(0) if os::can_find_routes() => "a --port other than 0".to_owned(),
                _ => format!("host.docker.internal:{port}"),
            };
            let key = keys::OTTLA_SASL_SSL_HOSTS.name;
            return format!(
                " A client in a container needs {address}, and the broker needs --override \
                 {key}=host.docker.internal for it."
            );
        }
        let port = match (self.listeners.docker_port, self.port.unwrap_or(KAFKA_PORT)) {
            (Some(port @ 1..), _) => port,
            _ if self.given(LISTENERS).is_some() => return String::new(),
            (_, port @ 1..) if os::can_find_routes() => port,
            _ => return " A client in a container needs --docker-port.".to_owned(),
        };
        format!(" A client in a container needs host.docker.internal:{port}.")
    }

    /// Returns true if the overrides give the broker a listener with TLS or SASL.
    pub fn has_custom_security(&self) -> bool {
        let values = [LISTENERS, "listener.security.protocol.map"].map(|key| self.given(key));
        let text = values.map(Option::unwrap_or_default).concat().to_ascii_uppercase();
        text.contains("SSL") || text.contains("SASL")
    }

    pub fn http_scheme(&self) -> &'static str {
        let tls = self.given(keys::OTTLA_HTTP_SSL_ENABLE.name);
        if tls.is_some_and(|it| it.eq_ignore_ascii_case("true")) { "https" } else { "http" }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        options: Options,
    }

    #[test]
    fn beside_a_password_containers_are_told_its_port_and_its_setting() {
        let options = Command::parse_from(["run", "--sasl-ssl", "a:b"]).options;
        let advice = options.advice_for_containers(Some("localhost:9094"));
        assert!(advice.contains("host.docker.internal:9094"), "{advice}");
        assert!(advice.contains("ottla.sasl.ssl.hosts=host.docker.internal"), "{advice}");
    }
}
