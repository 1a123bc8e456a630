//! Kafka's command line tools, for any broker: `ottla topics --list …`, or with Kafka's names
//! `kafka-topics.sh` and `kafka-topics`.
//!
//! Options, output and exit codes are Kafka's; `compat-tests/checks/tools.py` compares them with
//! the Java tools. Each tool has a parser for its options and a function that does the work. This
//! module has what they share.

mod acls;
mod api_versions;
mod client_metrics;
mod cluster;
mod configs;
mod console_consumer;
mod console_producer;
mod consumer_groups;
mod consumer_perf;
mod dates;
mod delete_records;
mod dump_log;
mod e2e_latency;
mod features;
mod format;
mod get_offsets;
mod groups;
mod groups_describe;
mod groups_reset;
mod internal_records;
mod json;
mod leader_election;
mod lines;
mod log_dirs;
mod measure;
mod metadata_quorum;
mod pattern;
mod producer_perf;
mod quotas;
mod reassign_directories;
mod reassign_partitions;
mod records;
mod release;
mod storage;
mod syntax;
mod table;
mod topics;
mod topics_describe;
mod transactions;
mod verifiable_consumer;
mod verifiable_producer;

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Parser};

#[cfg(test)]
pub use self::format::format_storage;
use self::syntax::{Given, Syntax, run};
use crate::client::{Client, ClientError, ClientSettings};
use crate::config::listeners::parse_address;
use crate::properties;
use crate::sys::clock::SystemClock;

/// The release of Kafka whose tools are reimplemented.
const KAFKA_VERSION: &str = "4.4.0";

/// The function of a tool, with its arguments without the name.
type Run = fn(Vec<OsString>, &mut dyn Write, &mut dyn Write) -> u8;

/// All tools by name, without `kafka-`.
const TOOLS: &[(&str, Run)] = &[
    ("acls", run::<acls::Options>),
    ("broker-api-versions", run::<api_versions::Options>),
    ("client-metrics", run::<client_metrics::Options>),
    ("cluster", run::<cluster::Options>),
    ("configs", run::<configs::Options>),
    ("console-consumer", run::<console_consumer::Options>),
    ("console-producer", run::<console_producer::Options>),
    ("consumer-groups", run::<consumer_groups::Options>),
    ("consumer-perf-test", run::<consumer_perf::Options>),
    ("delete-records", run::<delete_records::Options>),
    ("dump-log", run::<dump_log::Options>),
    ("e2e-latency", run::<e2e_latency::Options>),
    ("features", run::<features::Options>),
    ("get-offsets", run::<get_offsets::Options>),
    ("groups", run::<groups::Options>),
    ("leader-election", run::<leader_election::Options>),
    ("log-dirs", run::<log_dirs::Options>),
    ("metadata-quorum", run::<metadata_quorum::Options>),
    ("producer-perf-test", run::<producer_perf::Options>),
    ("reassign-partitions", run::<reassign_partitions::Options>),
    ("storage", run::<storage::Options>),
    ("topics", run::<topics::Options>),
    ("transactions", run::<transactions::Options>),
    ("verifiable-consumer", run::<verifiable_consumer::Options>),
    ("verifiable-producer", run::<verifiable_producer::Options>),
];

/// Runs the tool for the program's name or the first argument; returns its exit code.
pub fn run_named(arguments: &[OsString], out: &mut dyn Write, err: &mut dyn Write) -> Option<u8> {
    let name = Path::new(arguments.first()?).file_name()?.to_str()?;
    let name = name.strip_suffix(".sh").unwrap_or(name);
    let tool = |name: &str| TOOLS.iter().find(|(tool, _)| *tool == name).map(|(_, run)| *run);
    if let Some(run) = name.strip_prefix("kafka-").and_then(tool) {
        return Some(run(arguments.get(1..)?.to_vec(), out, err));
    }
    let name = arguments.get(1)?.to_str()?;
    // `ottla cluster` has two meanings: without a command it starts nodes.
    let has_command = arguments.get(2).is_some_and(|next| !next.to_string_lossy().starts_with('-'));
    let run = tool(name).filter(|_| name != "cluster" || has_command)?;
    Some(run(arguments.get(2..)?.to_vec(), out, err))
}

/// The names of all tools.
pub fn names() -> impl Iterator<Item = &'static str> {
    TOOLS.iter().map(|(name, _)| *name)
}

/// A tool: its options, and its function.
trait Tool: Parser {
    /// How its arguments are read.
    const SYNTAX: Syntax = Syntax::Options("");

    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure>;
}

/// The output of a tool.
struct Console<'c> {
    out: &'c mut dyn Write,
    err: &'c mut dyn Write,
}

/// Why a tool exits with code 1.
#[derive(Debug, thiserror::Error)]
enum Failure {
    /// Invalid options: the help is printed after the message.
    #[error("{0}")]
    Usage(String),
    /// A message for the standard error.
    #[error("{0}")]
    Told(String),
    /// A message for the standard output, which some of Kafka's tools use for errors.
    #[error("{0}")]
    Printed(String),
    #[error("{0}")]
    Client(#[from] ClientError),
    #[error("{0}")]
    Output(#[from] io::Error),
}

impl Failure {
    fn told(text: impl Into<String>) -> Self {
        Self::Told(text.into())
    }
}

/// Options of all tools that connect to a cluster.
#[derive(Debug, Args)]
struct Connect {
    /// The Kafka server to connect to.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// Property file with settings of the client.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

/// Settings of a client, from a file and from options.
type Properties = Vec<(String, String)>;

fn read_properties(path: &Path) -> Result<Properties, Failure> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| Failure::Told(format!("{}: {error}", path.display())))?;
    Ok(properties::parse(&text).into_iter().map(|one| (one.key, one.value)).collect())
}

fn lookup<'p>(properties: &'p Properties, key: &str) -> Option<&'p str> {
    properties.iter().rfind(|(name, _)| name == key).map(|(_, value)| value.trim())
}

impl Connect {
    /// A client for the cluster, which connects with its first call.
    fn client(&self, client_id: &str) -> Result<Client, Failure> {
        let servers = self.bootstrap_server.as_deref().unwrap_or_default();
        self.client_of(Servers::Brokers(servers), client_id)
    }

    fn client_of(&self, servers: Servers<'_>, client_id: &str) -> Result<Client, Failure> {
        let properties = self.command_config.as_deref().map(read_properties).transpose()?;
        client(servers, client_id, &properties.unwrap_or_default())
    }
}

/// Options of tools that also connect to controllers.
#[derive(Debug, Args)]
struct ConnectToAny {
    #[command(flatten)]
    brokers: Connect,
    /// The controllers to connect to, instead of brokers.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_controller: Option<String>,
}

impl ConnectToAny {
    /// Returns an error if neither brokers nor controllers are given, with this text, or if both are.
    fn require_one(&self, missing: &str) -> Result<(), Failure> {
        match (&self.brokers.bootstrap_server, &self.bootstrap_controller) {
            (None, None) => Err(Failure::Usage(missing.to_owned())),
            (Some(_), Some(_)) => Err(Failure::Usage(
                "argument --bootstrap-controller: not allowed with argument --bootstrap-server"
                    .to_owned(),
            )),
            _ => Ok(()),
        }
    }

    /// A client for the cluster, which connects with its first call.
    fn client(&self, client_id: &str) -> Result<Client, Failure> {
        match &self.bootstrap_controller {
            Some(servers) => self.brokers.client_of(Servers::Controllers(servers), client_id),
            None => self.brokers.client(client_id),
        }
    }
}

/// Addresses to connect to, separated by commas.
#[derive(Clone, Copy, Debug)]
enum Servers<'s> {
    Brokers(&'s str),
    Controllers(&'s str),
}

fn client(
    servers: Servers<'_>,
    client_id: &str,
    properties: &Properties,
) -> Result<Client, Failure> {
    let protocol = lookup(properties, "security.protocol").unwrap_or("PLAINTEXT");
    if !protocol.eq_ignore_ascii_case("PLAINTEXT") {
        return Err(Failure::Told(format!(
            "security.protocol={protocol} is not supported yet; only PLAINTEXT is"
        )));
    }
    let millis = |key: &str, default: u64| {
        let Some(text) = lookup(properties, key) else { return Ok(Duration::from_millis(default)) };
        let refused = |_| Failure::Told(format!("Invalid value {text} for configuration {key}"));
        text.parse().map(Duration::from_millis).map_err(refused)
    };
    let (servers, controllers) = match servers {
        Servers::Brokers(servers) => (servers, false),
        Servers::Controllers(servers) => (servers, true),
    };
    let addresses = servers.split(',').map(str::trim).filter(|server| !server.is_empty());
    let addresses = addresses.map(|server| match parse_address(server) {
        Some((host, port)) if !host.is_empty() && port != 0 => Ok((host.to_owned(), port)),
        _ => Err(Failure::Told(format!("Invalid url in bootstrap.servers: {server}"))),
    });
    let settings = ClientSettings {
        bootstrap_servers: addresses.collect::<Result<_, _>>()?,
        controllers,
        client_id: lookup(properties, "client.id").unwrap_or(client_id).to_owned(),
        request_timeout: millis("request.timeout.ms", 30_000)?,
        api_timeout: millis("default.api.timeout.ms", 60_000)?,
    };
    let report = |line: &str| drop(writeln!(io::stderr(), "{line}"));
    Ok(Client::new(settings, SystemClock::shared(), Box::new(report)))
}

/// The numbers in a list with commas.
fn numbers(text: &str) -> Result<Vec<i32>, Failure> {
    let parts = text.split(',').filter(|part| !part.is_empty());
    let number = |part: &str| {
        part.parse().map_err(|_| Failure::Told(format!("For input string: \"{part}\"")))
    };
    parts.map(number).collect()
}

/// Joins numbers with commas.
fn joined(numbers: &[i32]) -> String {
    numbers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
