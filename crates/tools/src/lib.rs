//! Kafka's command line tools, for any broker: `ottla topics --list …`, or with Kafka's names
//! `kafka-topics.sh` and `kafka-topics`.
//!
//! Options, output and exit codes are Kafka's; `compat-tests/checks/commands/tools.py` compares
//! them with the Java tools. Each tool has a parser for its options and a function that does the
//! work. This module has what they share. `ottla produce`, `consume`, `schemas` and `export` are
//! Ottla's own. So are the verbs of `ottla topics` and `ottla groups`, which call the same functions
//! as Kafka's tools; see `everyday`.

mod client_config;
mod cluster;
mod console;
mod dates;
pub mod enclosing_run;
mod everyday;
mod export;
mod groups;
mod json;
mod json_output;
mod load;
mod pattern;
mod progress;
mod records;
mod schemas;
mod security;
mod spelling;
mod storage;
mod syntax;
pub mod table;
mod text_file;
mod topics;
mod variables;
mod zookeeper;

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use clap::{Args, Command, Parser};
use ottla_client::{Client, ClientError};
use ottla_config::listeners::SecurityProtocol;
use ottla_network::client::Security;
use ottla_types::JavaTrim as _;

use self::client_config::ClientConfig;
use self::client_config::property::{Property, Source};
use self::console::{Console, Spelling};
use self::records::console_schemas::{self, AVRO, JSON, PROTOBUF};
pub use self::schemas::connection::registry_from_file;
#[cfg(any(test, feature = "testing"))]
pub use self::storage::format::format_storage;
use self::syntax::{Entry, Given, Syntax, entry, run};

const TOOLS: &[Entry] = &[
    entry::<security::acls::Options>("acls"),
    console_schemas::consumer::<AVRO>(),
    console_schemas::producer::<AVRO>(),
    entry::<cluster::api_versions::Options>("broker-api-versions"),
    entry::<cluster::client_metrics::Options>("client-metrics"),
    entry::<cluster::nodes::Options>("cluster"),
    entry::<cluster::configs::Options>("configs"),
    entry::<records::console_consumer::Options>("console-consumer"),
    entry::<records::console_producer::Options>("console-producer"),
    entry::<records::console_share_consumer::Options>("console-share-consumer"),
    entry::<groups::consumer_groups::Options>("consumer-groups"),
    entry::<load::consumer_perf::Options>("consumer-perf-test"),
    entry::<security::delegation_tokens::Options>("delegation-tokens"),
    entry::<topics::delete_records::Options>("delete-records"),
    entry::<storage::dump_log::Options>("dump-log"),
    entry::<load::e2e_latency::Options>("e2e-latency"),
    entry::<cluster::features::Options>("features"),
    entry::<topics::get_offsets::Options>("get-offsets"),
    entry::<groups::list::Options>("groups"),
    console_schemas::consumer::<JSON>(),
    console_schemas::producer::<JSON>(),
    entry::<topics::leader_election::Options>("leader-election"),
    entry::<cluster::log_dirs::Options>("log-dirs"),
    entry::<cluster::metadata_quorum::Options>("metadata-quorum"),
    entry::<load::producer_perf::Options>("producer-perf-test"),
    console_schemas::consumer::<PROTOBUF>(),
    console_schemas::producer::<PROTOBUF>(),
    entry::<topics::reassign_partitions::Options>("reassign-partitions"),
    entry::<groups::share_groups::Options>("share-groups"),
    entry::<storage::directories::Options>("storage"),
    entry::<groups::streams_reset::Options>("streams-application-reset"),
    entry::<groups::streams_groups::Options>("streams-groups"),
    entry::<topics::manage::Options>("topics"),
    entry::<cluster::transactions::Options>("transactions"),
    entry::<load::verifiable_consumer::Options>("verifiable-consumer"),
    entry::<load::verifiable_producer::Options>("verifiable-producer"),
];

/// Kafka has no such tools, so they have no names with `kafka-`.
const NATIVE_TOOLS: &[Entry] = &[
    entry::<records::consume::Options>("consume"),
    entry::<export::Options>("export"),
    entry::<records::produce::Options>("produce"),
    entry::<schemas::command::Options>("schemas"),
    entry::<cluster::status::Options>("status"),
];

/// Runs the tool for the program's name or the first argument; returns its exit code.
pub fn run_named(arguments: &[OsString], out: &mut dyn Write, err: &mut dyn Write) -> Option<u8> {
    let program = Path::new(arguments.first()?).file_name()?.to_str()?;
    let name = program.strip_suffix(".sh").or_else(|| program.strip_suffix(".exe"));
    let name = name.unwrap_or(program);
    if let Some(tool) = name.strip_prefix("kafka-").and_then(kafka_tool) {
        // Under Kafka's names, tools require their servers as the originals do.
        let arguments = with_defaults(tool, arguments.get(1..)?, false);
        return Some(run(tool, program, arguments, out, err));
    }
    let name = arguments.get(1)?.to_str()?;
    let called = format!("{program} {name}");
    let arguments = arguments.get(2..)?;
    if let Some(tool) = NATIVE_TOOLS.iter().find(|tool| tool.name == name) {
        return Some(run(tool, &called, arguments.to_vec(), out, err));
    }
    let with_verbs = everyday::find(name);
    if let Some(command) = with_verbs
        && !everyday::is_for_kafka(command, arguments)
    {
        return Some(run(command, &called, arguments.to_vec(), out, err));
    }
    // `ottla cluster` has two meanings: without a command it starts nodes.
    let has_command =
        arguments.first().is_some_and(|next| !next.to_string_lossy().starts_with('-'));
    let tool = kafka_tool(name).filter(|_| name != "cluster" || has_command)?;
    let code = run(tool, &called, with_defaults(tool, arguments, !arguments.is_empty()), out, err);
    if let Some(command) = with_verbs.filter(|_| code != 0)
        && let Some(advice) = everyday::misplaced_verb(command, arguments)
    {
        let _ = writeln!(err, "{advice}");
    }
    Some(code)
}

/// Returns Kafka's tool with this name, which is written without `kafka-`.
fn kafka_tool(name: &str) -> Option<&'static Entry> {
    TOOLS.iter().find(|tool| tool.name == name)
}

/// Adds the options for which variables or the default servers stand in.
fn with_defaults(tool: &Entry, arguments: &[OsString], has_default_servers: bool) -> Vec<OsString> {
    let command = tool.options();
    let mut arguments = match zookeeper::TOOLS.contains(&tool.name) {
        true => zookeeper::rewrite(arguments),
        false => arguments.to_vec(),
    };
    if variables::has_config() {
        spelling::add_default_config(&command, &mut arguments);
    }
    if has_default_servers || variables::has_servers() || variables::has_config() {
        spelling::add_default_servers(&command, &mut arguments);
    }
    arguments
}

/// The names of Kafka's tools, from which packages make links.
pub fn names() -> impl Iterator<Item = &'static str> {
    TOOLS.iter().map(|tool| tool.name)
}

/// Returns the options of all tools, for the help and for completions. Where a command with verbs
/// has the name of one of Kafka's tools, it returns the command with verbs.
pub fn commands() -> impl Iterator<Item = Command> {
    let all = NATIVE_TOOLS.iter().chain(TOOLS);
    all.map(|tool| everyday::find(tool.name).unwrap_or(tool).options())
}

/// A tool: its options, and its function.
trait Tool: Parser {
    /// How its arguments are read.
    const SYNTAX: Syntax = Syntax::Options("");
    /// True if the tool calls only a schema registry, and never a broker.
    const IS_ONLY_FOR_REGISTRY: bool = false;

    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure>;
}

/// Why a tool exits with code 1.
#[derive(Debug, thiserror::Error)]
enum Failure {
    /// Invalid options: the help is printed after the message.
    #[error("{0}")]
    Usage(String),
    /// A message for the standard error.
    #[error("{0}")]
    Message(String),
    /// A message for the standard output, which some of Kafka's tools use for errors.
    #[error("{0}")]
    Printed(String),
    #[error("{0}")]
    Client(#[from] ClientError),
    #[error("{0}")]
    Output(#[from] io::Error),
}

impl Failure {
    fn message(text: impl Into<String>) -> Self {
        Self::Message(text.into())
    }
}

/// How long a table on a terminal waits for numbers that it can do without, such as sizes and lag.
const OPTIONAL_LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// What every command says if it cannot reach a broker.
const NO_BROKER_ADVICE: &str =
    "Start a broker with `ottla --dev`, or name one with -b HOST:PORT or OTTLA_BOOTSTRAP_SERVER.";

/// Options of all tools that connect to a cluster.
#[derive(Debug, Args)]
struct Connect {
    /// The brokers to ask first.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// Property file with settings of the client.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Replace an advertised address (left) with a reachable one (right), such as an SSH tunnel.
    #[arg(long, value_name = "HOST:PORT=HOST:PORT")]
    map_address: Vec<String>,
}

/// Settings of a client, from a file and from options.
type Properties = Vec<Property>;

fn read_properties(path: &Path) -> Result<Properties, Failure> {
    match path == Path::new(variables::UNNAMED_CONFIG) {
        true => variables::config(),
        false => Ok(parse_properties(&text_file::read_properties_text(path)?, Source::NamedFile)),
    }
}

/// At once, because it explains why a file is not found.
fn warn_of_paths(text: &str) {
    for (line, warning) in ottla_system::properties::path_warnings(text) {
        let _ = writeln!(io::stderr(), "Warning: line {line}: {warning}");
    }
}

fn parse_properties(text: &str, source: Source) -> Properties {
    let text = &client_config::librdkafka::escape_backslashes(text);
    warn_of_paths(text);
    let entries = ottla_system::properties::parse(text).into_iter();
    entries.map(|entry| Property { key: entry.key, value: entry.value, source }).collect()
}

/// Properties of the form KEY=VALUE; a missing value is empty.
fn pairs(texts: &[String]) -> Properties {
    let pair = |text: &String| match text.split_once('=') {
        Some((key, value)) => Property::new(key, value),
        None => Property::new(text, ""),
    };
    texts.iter().map(pair).collect()
}

/// Adds a setting if its option has a value. It replaces earlier ones.
fn set(properties: &mut Properties, key: &str, value: Option<impl ToString>) {
    properties.extend(value.map(|value| Property::new(key, value.to_string())));
}

/// Adds the addresses of `--map-address` to those of the settings.
fn with_mapped(mut properties: Properties, addresses: &[String]) -> Properties {
    if !addresses.is_empty() {
        let key = client_config::ADDRESS_MAP;
        let known = lookup(&properties, key).unwrap_or_default().split_terminator(',');
        let all = Vec::from_iter(known.chain(addresses.iter().map(String::as_str))).join(",");
        set(&mut properties, key, Some(all));
    }
    properties
}

/// Prints a warning for each property that is not among these.
fn warn_of_others(properties: &Properties, known: &[&str], err: &mut dyn Write) -> io::Result<()> {
    let mut others =
        properties.iter().map(|property| &*property.key).filter(|key| !known.contains(key));
    others.try_for_each(|key| writeln!(err, "Warning: the property {key} has no effect."))
}

/// Lets SIGINT, SIGTERM and SIGHUP ask the client to stop, instead of ending the process.
fn stop_on_signals(client: &Client) -> io::Result<()> {
    ottla_system::sys::signals::store_in(&client.stop_flag())
}

/// Ends the process as the signal in a client's stop flag would have, if there is one.
fn end_if_signalled(stop: &AtomicUsize) -> io::Result<()> {
    let Ok(signal @ 1..) = i32::try_from(stop.load(Ordering::Relaxed)) else { return Ok(()) };
    ottla_system::sys::signals::end_as(signal)
}

fn lookup<'p>(properties: &'p Properties, key: &str) -> Option<&'p str> {
    let applies = |property: &Property| !property.is_ignored() && !variables::overrides(property);
    let last = properties.iter().rfind(|property| property.key == key && applies(property));
    last.map(|property| property.value.java_trim())
}

impl Connect {
    /// The file of `--command-config`, unless the variable stands in for it.
    fn named_file(&self) -> Option<&Path> {
        self.command_config.as_deref().filter(|path| *path != Path::new(variables::UNNAMED_CONFIG))
    }

    /// A client for the cluster, which connects with its first call.
    fn client(&self, client_id: &str) -> Result<Client, Failure> {
        let servers = self.bootstrap_server.as_deref().unwrap_or_default();
        self.client_of(Servers::Brokers(servers), client_id)
    }

    fn client_of(&self, servers: Servers<'_>, client_id: &str) -> Result<Client, Failure> {
        client(servers, client_id, &self.properties()?)
    }

    fn properties(&self) -> Result<Properties, Failure> {
        let file = self.command_config.as_deref().map(read_properties).transpose()?;
        Ok(with_mapped(file.unwrap_or_default(), &self.map_address))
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
    ClientConfig::new(properties).client(servers, client_id)
}

/// TLS and SASL from client settings, in increasing precedence: `defaults`, a file, and options.
pub fn client_security(
    defaults: Vec<(String, String)>,
    file: Option<&Path>,
    options: &[String],
) -> Result<(SecurityProtocol, Security), String> {
    let file = file.map(read_properties).transpose().map_err(|error| error.to_string())?;
    let defaults = defaults.into_iter().map(|(key, value)| Property::new(key, value)).collect();
    let properties = [defaults, file.unwrap_or_default(), pairs(options)].concat();
    ClientConfig::new(&properties).security().map_err(|error| error.to_string())
}

/// All settings of a client, and warnings. `env` has the variables with Java's options.
pub fn client_settings(
    properties: &[(String, String)],
    env: &[(String, String)],
    servers: &str,
    client_id: &str,
) -> Result<(ottla_client::ClientSettings, Vec<String>), String> {
    let properties = properties.iter().map(|(key, value)| Property::new(key, value)).collect();
    let mut config = ClientConfig::new(&properties);
    config.env = env.to_vec();
    config.settings(Servers::Brokers(servers), client_id).map_err(|error| error.to_string())
}

/// The numbers in a list with commas.
fn numbers(text: &str) -> Result<Vec<i32>, Failure> {
    let parts = text.split(',').filter(|part| !part.is_empty());
    let number = |part: &str| {
        part.parse().map_err(|_| Failure::Message(format!("For input string: \"{part}\"")))
    };
    parts.map(number).collect()
}

/// Joins numbers with commas.
fn joined(numbers: &[i32]) -> String {
    numbers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
