//! What `ottla produce` and `ottla consume` share: their options, and the first look at the topic.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use ottla_client::{Client, ClientError, check};
use ottla_formats::escape::visible;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::metadata_response::MetadataResponse;

use crate::client_config::{
    ClientConfig, DEFAULT_SERVERS, UNNAMED_SERVERS, unless_secret, with_default_ports,
};
use crate::{
    Failure, NO_BROKER_ADVICE, Properties, Servers, lookup, pairs, read_properties, set, variables,
    with_mapped,
};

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
    /// Read client settings from this properties file. Defaults to `$OTTLA_COMMAND_CONFIG`.
    #[arg(long, value_name = "FILE", help_heading = "Connection")]
    command_config: Option<PathBuf>,
    /// Set a client setting, such as security.protocol=SSL; may be repeated.
    #[arg(short = 'X', long, value_name = "KEY=VALUE", help_heading = "Connection")]
    command_property: Vec<String>,
}

impl SettingOptions {
    pub fn properties(&self) -> Result<Properties, Failure> {
        if self.command_property.iter().any(|text| !text.contains('=')) {
            return Err(Failure::Usage("-X and --command-property take KEY=VALUE".into()));
        }
        let mut all =
            self.command_config.as_deref().map_or_else(variables::config, read_properties)?;
        all.extend(pairs(&self.command_property));
        Ok(all)
    }
}

impl ClusterOptions {
    pub fn properties(&self) -> Result<Properties, Failure> {
        let mut all = Properties::new();
        set(&mut all, "request.timeout.ms", Some(REQUEST_TIMEOUT_MS));
        all.extend(self.settings.properties()?);
        Ok(with_mapped(all, &self.map_address))
    }

    pub fn client(&self, config: ClientConfig, client_id: &str) -> Result<Client, Failure> {
        let servers = self.bootstrap_server.as_deref().unwrap_or(UNNAMED_SERVERS);
        config.client(Servers::Brokers(&with_default_ports(servers)), client_id)
    }

    /// Returns a client for the verbs of `topics` and `groups`. It keeps Kafka's request timeout,
    /// because a broker may need 30 seconds to create or delete a topic.
    pub fn admin_client(&self, timeout_ms: Option<i64>) -> Result<Client, Failure> {
        let mut properties = with_mapped(self.settings.properties()?, &self.map_address);
        set(&mut properties, "default.api.timeout.ms", timeout_ms);
        self.client(ClientConfig::new(&properties), "adminclient-1")
    }

    pub fn name(&self, config: &ClientConfig) -> Result<ClusterName, Failure> {
        const KEY: &str = "bootstrap.servers";
        let uses_config_variable =
            self.settings.command_config.is_none() && variables::uses_config();
        let is_property = lookup(&pairs(&self.settings.command_property), KEY).is_some();
        let (servers, variable) = match (self.bootstrap_server.as_deref(), config.text(KEY)) {
            (None, Some(servers)) if uses_config_variable && !is_property => {
                (servers.into(), Some(variables::CONFIG))
            }
            (Some(servers), _) | (None, Some(servers)) => (servers.into(), None),
            (None, None) => match variables::servers()? {
                Some(servers) => (servers, Some(variables::SERVERS)),
                None => (DEFAULT_SERVERS.into(), None),
            },
        };
        Ok(ClusterName { servers, variable, uses_config_variable })
    }
}

/// The cluster of a command, and how the user has chosen it.
pub struct ClusterName {
    servers: String,
    /// The one that names it, which the user may have forgotten.
    pub variable: Option<&'static str>,
    pub uses_config_variable: bool,
}

impl ClusterName {
    /// True for the broker that `ottla` starts on this machine without options.
    pub fn is_default(&self) -> bool {
        with_default_ports(&self.servers).replace("127.0.0.1", "localhost") == DEFAULT_SERVERS
    }
}

impl fmt::Display for ClusterName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&visible(unless_secret(&self.servers)))?;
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

fn retry_briefly(
    client: &mut Client,
    may_pass: &dyn Fn(&ClientError) -> bool,
    call: &dyn Fn(&mut Client) -> Result<MetadataResponse, ClientError>,
) -> Result<MetadataResponse, ClientError> {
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
