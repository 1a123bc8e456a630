//! What `ottla produce` and `ottla consume` share: their options, and the first look at the topic.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgMatches, Args, Command, FromArgMatches};
use ottla_client::{Client, ClientError, check};
use ottla_formats::key_type::KeyType;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::metadata_response::MetadataResponse;

use crate::client_config::ClientConfig;
use crate::client_config::property::Source;
use crate::target::named::belongs_to_file;
use crate::target::{
    Arguments, CONFIG_VARIABLE, DEFAULT_SERVERS, SERVERS_SETTING, SERVERS_VARIABLE, Service,
    have_common_server,
};
use crate::{Failure, NO_BROKER_ADVICE, Properties, Spelling, set};

/// Enough for a broker or topic that the previous line of a script has asked for.
const FIRST_CONTACT_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// A third of Kafka's default, since a person waits for a host that does not respond.
const REQUEST_TIMEOUT_MS: u32 = 10_000;

#[derive(Debug, Args)]
pub struct ClusterOptions {
    /// The brokers to connect to. Defaults to `$OTTLA_BOOTSTRAP_SERVER`, or localhost:9092.
    #[arg(short, long, value_name = "HOST:PORT,...", help_heading = "Connection")]
    bootstrap_server: Option<String>,
    /// Replace an advertised address (left) with a reachable one (right), such as an SSH tunnel.
    #[arg(long, value_name = "HOST:PORT=HOST:PORT", help_heading = "Connection")]
    map_address: Vec<String>,
    #[command(flatten)]
    settings: SettingOptions,
}

#[derive(Debug, Args)]
pub struct SettingOptions {
    /// Use this named cluster: the client settings in ~/.config/ottla/clusters/NAME.properties.
    #[arg(long = "cluster", value_name = "NAME", help_heading = "Connection")]
    cluster_name: Option<String>,
    /// Read client settings from this properties file. Defaults to `$OTTLA_COMMAND_CONFIG`.
    #[arg(long, value_name = "FILE", help_heading = "Connection")]
    command_config: Option<PathBuf>,
    /// Set a client setting, such as security.protocol=SSL; may be repeated.
    #[arg(short = 'X', long, value_name = "KEY=VALUE", help_heading = "Connection")]
    command_property: Vec<String>,
    #[command(flatten)]
    addresses: NamedAddresses,
}

/// The values of `-b` and `--schema-registry`. Other structs define these options, and not every command
/// has both, but the target depends on them together.
#[derive(Debug)]
struct NamedAddresses {
    servers: Option<String>,
    registry: Option<String>,
}

impl FromArgMatches for NamedAddresses {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let value = |id| matches.try_get_one::<String>(id).ok().flatten().cloned();
        Ok(Self { servers: value("bootstrap_server"), registry: value("schema_registry") })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|new| *self = new)
    }
}

impl Args for NamedAddresses {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

impl SettingOptions {
    fn arguments(&self) -> Arguments {
        Arguments {
            servers: self.addresses.servers.clone(),
            registry: self.addresses.registry.clone(),
            cluster: self.cluster_name.clone(),
            file: self.command_config.clone(),
            settings: self.command_property.clone(),
            ..Arguments::default()
        }
    }

    /// Returns the target of a command that calls only a schema registry, as client settings.
    pub fn properties(&self) -> Result<Properties, Failure> {
        Arguments { service: Service::Registry, ..self.arguments() }.properties()
    }
}

impl ClusterOptions {
    fn arguments(&self) -> Arguments {
        let (servers, map_address) = (self.bootstrap_server.clone(), self.map_address.clone());
        Arguments { servers, map_address, ..self.settings.arguments() }
    }

    /// Returns the command's target as client settings.
    pub fn properties(&self) -> Result<Properties, Failure> {
        self.properties_of(None)
    }

    /// Does the same for one end of a copy. If it names its cluster, the options that choose one are
    /// meant for the other end.
    pub fn properties_of(&self, cluster: Option<&str>) -> Result<Properties, Failure> {
        let mut arguments = self.arguments();
        if let Some(name) = cluster {
            let Arguments { mut settings, map_address, .. } = arguments;
            settings.retain(|it| !is_for_one_cluster(it));
            arguments = Arguments {
                cluster: Some(name.into()),
                settings,
                map_address,
                ..Arguments::default()
            };
        }
        let mut all = Properties::new();
        set(&mut all, "request.timeout.ms", Some(REQUEST_TIMEOUT_MS));
        all.extend(arguments.properties()?);
        Ok(all)
    }

    /// Returns true if an option names a cluster, its registry or credentials for it.
    pub fn chooses_cluster(&self) -> bool {
        let Arguments { servers, cluster, file, registry, settings, .. } = self.arguments();
        servers.or(cluster).or(registry).is_some()
            || file.is_some()
            || settings.iter().any(|it| is_for_one_cluster(it))
    }

    /// Returns a client with the settings that were made from [`Self::properties`].
    pub fn client(&self, config: ClientConfig, client_id: &str) -> Result<Client, Failure> {
        config.client_for(Spelling::Ottla, client_id)
    }

    /// Returns a client for the verbs of `topics` and `groups`. It keeps Kafka's request timeout,
    /// because a broker may need 30 seconds to create or delete a topic.
    pub fn admin_client(&self, timeout_ms: Option<i64>) -> Result<Client, Failure> {
        let mut properties = self.arguments().properties()?;
        set(&mut properties, "default.api.timeout.ms", timeout_ms);
        self.client(ClientConfig::new(&properties), "adminclient-1")
    }

    pub fn name(&self, config: &ClientConfig) -> Result<ClusterName, Failure> {
        let source = config.source(SERVERS_SETTING);
        let variable = match source {
            Source::VariableFile => Some(CONFIG_VARIABLE),
            Source::Variable => Some(SERVERS_VARIABLE),
            _ => None,
        };
        let servers = config.servers_text();
        Ok(ClusterName {
            is_default: source == Source::Default
                || !servers.contains(',') && have_common_server(&servers, DEFAULT_SERVERS),
            servers,
            variable,
            uses_config_variable: config.has_source(Source::VariableFile),
        })
    }
}

fn is_for_one_cluster(setting: &str) -> bool {
    setting.split_once('=').is_some_and(|(key, _)| belongs_to_file(key))
}

/// The cluster of a command, and how the user has chosen it.
pub struct ClusterName {
    servers: String,
    is_default: bool,
    /// The one that names it, which the user may have forgotten.
    pub variable: Option<&'static str>,
    pub uses_config_variable: bool,
}

impl ClusterName {
    /// True for the broker that `ottla` starts on this machine without options.
    pub fn is_default(&self) -> bool {
        self.is_default
    }
}

impl fmt::Display for ClusterName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.servers)?;
        self.variable.map_or(Ok(()), |variable| write!(f, " (from {variable})"))
    }
}

/// The number of partitions; `None` if the topic does not exist. Unlike Kafka's tools, it does
/// not wait long for a broker, nor for a topic that `is_expected`.
pub fn look_up(client: &mut Client, name: &str, is_expected: bool) -> Result<Option<i32>, Failure> {
    let is_missing = |error: &ClientError| error.code() == Some(ErrorCode::UnknownTopicOrPartition);
    let may_pass = |error: &ClientError| error.may_pass() || is_expected && is_missing(error);
    let found = retry_briefly(client, &may_pass, &|client| {
        let metadata = client.metadata(Some(&[name]))?;
        client.remember_leaders(&metadata);
        let topic = metadata.topics.last().ok_or(ErrorCode::UnknownTopicOrPartition)?;
        check(topic.error_code, None).map(|()| metadata)
    });
    match found {
        Ok(metadata) => {
            Ok(metadata.topics.last().and_then(|it| it.partitions.len().try_into().ok()))
        }
        Err(error) if is_missing(&error) => Ok(None),
        Err(error) => Err(explain(name, error)),
    }
}

/// The metadata of the whole cluster. Like [`look_up`], this does not wait long for a broker.
pub fn look_up_cluster(client: &mut Client) -> Result<MetadataResponse, Failure> {
    retry_briefly(client, &ClientError::may_pass, &|client| client.metadata(None))
        .map_err(explain_connection)
}

/// Repeats `call` for as long as a broker that has just been started may need.
pub(crate) fn retry_briefly<T>(
    client: &mut Client,
    may_pass: &dyn Fn(&ClientError) -> bool,
    call: &dyn Fn(&mut Client) -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let deadline = client.clock().monotonic() + FIRST_CONTACT_TIMEOUT;
    loop {
        match call(client) {
            Err(error) if may_pass(&error) && client.clock().monotonic() < deadline => {
                client.pause(RETRY_PAUSE);
            }
            done => return done,
        }
    }
}

pub fn explain(name: &str, error: ClientError) -> Failure {
    match error {
        ClientError::Refused(_) => Failure::Message(format!("Topic '{name}': {error}")),
        error => explain_connection(error),
    }
}

fn explain_connection(error: ClientError) -> Failure {
    match error {
        ClientError::Unreachable { .. } => Failure::Message(format!("{error}\n{NO_BROKER_ADVICE}")),
        error => error.into(),
    }
}

/// Reads `--key-separator`. A tab is hard to type in a shell.
pub fn separator(text: &str) -> Result<String, &'static str> {
    if text.is_empty() { Err("it is empty") } else { Ok(text.replace("\\t", "\t")) }
}

/// Reads `--key-type`.
pub fn key_type(text: &str) -> Result<KeyType, &'static str> {
    KeyType::ALL.into_iter().find(|it| it.name() == text).ok_or("expected int, long or string")
}
