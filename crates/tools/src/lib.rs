//! Kafka's command line tools, for any broker: `ottla topics --list …`, or with Kafka's names
//! `kafka-topics.sh` and `kafka-topics`.
//!
//! Options, output and exit codes are Kafka's; `compat-tests/checks/commands/tools.py` compares
//! them with the Java tools. Each tool has a parser for its options and a function that does the
//! work. This module has what they share. `ottla produce`, `consume`, `copy`, `schemas` and
//! `export` are Ottla's own. So are the verbs of `ottla topics` and `ottla groups`, which call the same functions
//! as Kafka's tools; see `everyday`.

mod apply;
mod changes;
mod client_config;
mod cluster;
mod console;
mod dates;
pub mod enclosing_run;
mod everyday;
mod export;
mod foreign_options;
mod groups;
mod json;
mod json_output;
mod load;
mod pattern;
pub mod progress;
mod records;
mod schemas;
mod security;
pub mod shared_options;
mod spelling;
mod storage;
mod syntax;
pub mod table;
pub mod target;
mod text_file;
mod topics;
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
pub use self::schemas::connection::registry_of_node;
#[cfg(any(test, feature = "testing"))]
pub use self::storage::format::format_storage;
use self::syntax::{Entry, Given, Syntax, entry, run};
use self::target::{Arguments, CONFIG_VARIABLE, SERVERS_VARIABLE};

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
    entry::<apply::Options>("apply"),
    entry::<records::consume::Options>("consume"),
    entry::<records::copy::Options>("copy"),
    entry::<export::Options>("export"),
    entry::<records::produce::Options>("produce"),
    entry::<schemas::command::Options>("schemas")
        .with_command(schemas::connection::with_broker_option),
    entry::<cluster::status::Options>("status"),
];

/// Runs the tool for the program's name or the first argument; returns its exit code.
pub fn run_named(arguments: &[OsString], out: &mut dyn Write, err: &mut dyn Write) -> Option<u8> {
    let program = Path::new(arguments.first()?).file_name()?.to_str()?;
    let name = program.strip_suffix(".sh").or_else(|| program.strip_suffix(".exe"));
    let name = name.unwrap_or(program);
    if let Some(tool) = name.strip_prefix("kafka-").and_then(kafka_tool) {
        // Under Kafka's names, tools require their servers as the originals do.
        return Some(run_kafka_tool(tool, program, arguments.get(1..)?, false, out, err));
    }
    let name = arguments.get(1)?.to_str()?;
    let called = format!("{program} {name}");
    let arguments = arguments.get(2..)?;
    if let Some(tool) = NATIVE_TOOLS.iter().find(|tool| tool.name == name) {
        return Some(run(tool, &called, arguments.to_vec(), true, out, err));
    }
    let with_verbs = everyday::find(name);
    if let Some(command) = with_verbs
        && !everyday::is_for_kafka(command, arguments)
    {
        return Some(run(command, &called, arguments.to_vec(), true, out, err));
    }
    // `ottla cluster` has two meanings: without a command it starts nodes.
    let has_command =
        arguments.first().is_some_and(|next| !next.to_string_lossy().starts_with('-'));
    let tool = kafka_tool(name).filter(|_| name != "cluster" || has_command)?;
    let code = run_kafka_tool(tool, &called, arguments, !arguments.is_empty(), out, err);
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

/// Runs one of Kafka's tools. Its servers are optional if it has a default, or a variable stands in.
fn run_kafka_tool(
    tool: &Entry,
    called: &str,
    arguments: &[OsString],
    has_default_servers: bool,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> u8 {
    let arguments = match zookeeper::TOOLS.contains(&tool.name) {
        true => zookeeper::rewrite(arguments),
        false => arguments.to_vec(),
    };
    let has_variable =
        [SERVERS_VARIABLE, CONFIG_VARIABLE].into_iter().any(|it| variable(it).is_some());
    run(tool, called, arguments, has_default_servers || has_variable, out, err)
}

/// Returns the value of a variable as text.
fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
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
    /// These options of Kafka's tool are accepted for the sake of scripts, and get a warning.
    const WITHOUT_EFFECT: &[&str] = &[];

    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure>;
}

/// Why a tool fails.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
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

/// Reads a properties file of one of Kafka's tools that has other things than client settings.
fn read_properties(path: &Path) -> Result<Properties, Failure> {
    let text = text_file::read_properties_text(path)?;
    Ok(parse_properties(&text, Source::NamedFile, Spelling::Kafka))
}

/// At once, because it explains why a file is not found.
fn report_paths(text: &str, spelling: Spelling) {
    for (line, problem) in ottla_system::properties::path_warnings(text) {
        let _ = writeln!(io::stderr(), "{}: line {line}: {problem}", label(spelling));
    }
}

/// Returns the word before a remark about the settings that does not make the result doubtful.
fn label(spelling: Spelling) -> &'static str {
    match spelling {
        Spelling::Kafka => "Warning",
        Spelling::Ottla => "Note",
    }
}

fn parse_properties(text: &str, source: Source, spelling: Spelling) -> Properties {
    let text = &client_config::librdkafka::escape_backslashes(text);
    report_paths(text, spelling);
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
    let last = properties.iter().rfind(|it| it.key == key && it.source != Source::Withheld);
    last.map(|property| property.value.java_trim())
}

impl Connect {
    fn arguments(&self) -> Arguments {
        let file = self.command_config.as_deref();
        let arguments = Arguments::of_kafka_tool(self.bootstrap_server.as_deref(), file);
        Arguments { map_address: self.map_address.clone(), ..arguments }
    }

    /// A client for the cluster, which connects with its first call.
    fn client(&self, client_id: &str) -> Result<Client, Failure> {
        client(client_id, &self.properties()?)
    }

    fn properties(&self) -> Result<Properties, Failure> {
        self.arguments().properties()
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
    fn require_one(&self, given: &Given<'_>, missing: &str) -> Result<(), Failure> {
        match (given.has("bootstrap-server"), &self.bootstrap_controller) {
            (false, None) => Err(Failure::Usage(missing.to_owned())),
            (true, Some(_)) => Err(Failure::Usage(
                "argument --bootstrap-controller: not allowed with argument --bootstrap-server"
                    .to_owned(),
            )),
            _ => Ok(()),
        }
    }

    /// A client for the cluster, which connects with its first call.
    fn client(&self, client_id: &str) -> Result<Client, Failure> {
        let controllers = self.bootstrap_controller.clone();
        client(client_id, &Arguments { controllers, ..self.brokers.arguments() }.properties()?)
    }
}

/// Returns a client for one of Kafka's tools. The properties come from a target.
fn client(client_id: &str, properties: &Properties) -> Result<Client, Failure> {
    ClientConfig::new(properties).client(client_id)
}

/// Returns TLS and SASL for a listener of the node on this computer, from a file and from options.
pub fn client_security(
    file: Option<&Path>,
    options: &[String],
) -> Result<(SecurityProtocol, Security), Failure> {
    let text = file.map(text_file::read_properties_text).transpose()?.unwrap_or_default();
    let (file, typed) =
        (parse_properties(&text, Source::NamedFile, Spelling::Ottla), pairs(options));
    client_config::keys::check_file(&file)?;
    client_config::keys::check_typed(&typed)?;
    // No certificate is made for the local address of a listener.
    let local = vec![Property::new("ssl.endpoint.identification.algorithm", "")];
    ClientConfig::new(&[local, file, typed].concat()).security()
}

/// All settings of a client, and warnings. `env` has the variables with Java's options.
pub fn client_settings(
    properties: &[(String, String)],
    env: &[(String, String)],
    servers: &str,
    client_id: &str,
) -> Result<(ottla_client::ClientSettings, Vec<String>), String> {
    let properties = properties.iter().map(|(key, value)| Property::new(key, value));
    let servers = Property::new(target::SERVERS_SETTING, servers);
    let mut config = ClientConfig::new(&properties.chain([servers]).collect());
    config.env = env.to_vec();
    let settings = config.settings(client_id).map_err(|error| error.to_string())?;
    Ok((settings, config.into_warnings()))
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
