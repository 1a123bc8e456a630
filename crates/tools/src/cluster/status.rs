//! `ottla status`: a one-screen summary of any Kafka cluster.
//!
//! Only the first Metadata request must succeed. People run this command when something is wrong,
//! so whatever else the cluster cannot tell is shown as unknown. That is a gap, unless the user
//! is only not allowed to know it.

use std::io::{self, Write};

use clap::Parser;
use ottla_client::{Client, ClientError};
use ottla_formats::escape::{append_json, visible};
use ottla_operations::topics::is_internal;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::metadata_response::MetadataResponse;
use ottla_types::{HostPort, Sort as _};
use serde::Serialize;

use super::metadata_quorum::describe_quorum;
use crate::client_config::ClientConfig;
use crate::records::topic_options::{ClusterOptions, look_up_cluster};
use crate::{Console, Failure, Given, Properties, Syntax, Tool, set};

/// How long the command retries a request. Kafka's default is a minute, which is too long to wait
/// for a summary.
const API_TIMEOUT_MS: u32 = 5_000;
const UNKNOWN: &str = "unknown";

/// Show a cluster's brokers and controller, and count its topics, groups and unhealthy partitions.
#[derive(Debug, Parser)]
#[command(after_help = "The exit code is 1 if no broker responds, or if the cluster fails to \
    tell its controller or its groups.

Examples:
  ottla status
  ottla status -b kafka.example.com:9092 --json")]
pub struct Options {
    /// Print the status as a JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterOptions,
}

/// The field names are those of `--json`.
#[derive(Default, Serialize)]
struct Status {
    cluster_id: Option<String>,
    /// The node id of the active controller.
    controller: Option<i32>,
    brokers: Vec<Broker>,
    /// The number of topics, without the internal ones.
    topics: usize,
    internal_topics: usize,
    groups: Option<usize>,
    /// The number of partitions of all topics, including the internal ones.
    partitions: usize,
    /// The number of partitions that are offline or under-replicated.
    unhealthy_partitions: usize,
    offline_partitions: usize,
    /// The number of partitions that have a leader, but a replica that is not in sync.
    under_replicated_partitions: usize,
}

#[derive(Serialize)]
struct Broker {
    id: i32,
    /// The advertised `HOST:PORT`.
    address: String,
    rack: Option<String>,
    /// True if the broker is registered but does not serve clients, usually because it is down.
    fenced: bool,
}

impl Broker {
    fn new(id: i32, host: &str, port: i32, rack: Option<&str>, fenced: bool) -> Self {
        let address = HostPort(host, port.try_into().unwrap_or_default()).to_string();
        Self { id, address, rack: rack.map(str::to_owned), fenced }
    }
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Native;

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let mut properties = Properties::new();
        set(&mut properties, "default.api.timeout.ms", Some(API_TIMEOUT_MS));
        properties.extend(self.cluster.properties()?);
        let mut client = self.cluster.client(ClientConfig::new(&properties), "ottla-status")?;
        let metadata = look_up_cluster(&mut client)?;
        let mut status = Status::from_metadata(&metadata);
        status.brokers.extend(fenced_brokers(&mut client, &metadata));
        status.brokers.order_by(|a, b| a.id.cmp(&b.id));
        let groups = client.groups(&[], &[]).map(|groups| groups.len());
        status.groups = or_unknown(groups, "The number of groups", console);
        let controller = controller(&mut client, &metadata);
        status.controller = or_unknown(controller, "The controller", console).flatten();
        if !self.json {
            return Ok(status.print(console.out)?);
        }
        let mut text = Vec::new();
        append_json(&serde_json::to_string_pretty(&status).map_err(io::Error::from)?, &mut text);
        text.push(b'\n');
        Ok(console.out.write_all(&text)?)
    }
}

fn or_unknown<T>(
    result: Result<T, ClientError>,
    what: &str,
    console: &mut Console<'_>,
) -> Option<T> {
    if let Err(error) = &result {
        let text = format!("{what} is unknown. {}", visible(&error.to_string()));
        // What a user may not see is no part of that user's result.
        match error.code() {
            Some(ErrorCode::ClusterAuthorizationFailed) => console.note(&text),
            _ => console.gap(&text),
        }
    }
    result.ok()
}

/// The brokers that a Metadata response leaves out. Kafka lists them only since version 4.0, so an
/// error here is no news to the user.
fn fenced_brokers(client: &mut Client, metadata: &MetadataResponse) -> Vec<Broker> {
    let Ok(cluster) = client.cluster(true) else { return Vec::new() };
    let is_listed = |id: i32| metadata.brokers.iter().any(|broker| broker.node_id == id);
    let fenced = cluster.brokers.iter().filter(|it| it.is_fenced && !is_listed(it.broker_id));
    fenced
        .map(|it| Broker::new(it.broker_id, &it.host, it.port, it.rack.as_deref(), true))
        .collect()
}

/// With KRaft, a Metadata response names a random broker as the controller, so this asks the quorum.
fn controller(
    client: &mut Client,
    metadata: &MetadataResponse,
) -> Result<Option<i32>, ClientError> {
    let id = match client.retry(describe_quorum) {
        Ok((log, _)) => log.leader_id,
        // The cluster uses ZooKeeper, or a hosted service hides its quorum.
        Err(ClientError::Unserved(_)) => metadata.controller_id,
        Err(error) => return Err(error),
    };
    Ok((id >= 0).then_some(id))
}

impl Status {
    fn from_metadata(metadata: &MetadataResponse) -> Self {
        let brokers = metadata.brokers.iter();
        let brokers =
            brokers.map(|it| Broker::new(it.node_id, &it.host, it.port, it.rack.as_deref(), false));
        let internal_topics = metadata
            .topics
            .iter()
            .filter(|it| is_internal(it.name.as_deref().unwrap_or_default(), it.is_internal))
            .count();
        let mut status = Self {
            cluster_id: metadata.cluster_id.as_ref().map(ToString::to_string),
            brokers: brokers.collect(),
            topics: metadata.topics.len() - internal_topics,
            internal_topics,
            ..Self::default()
        };
        for partition in metadata.topics.iter().flat_map(|topic| &topic.partitions) {
            status.partitions += 1;
            if partition.leader_id < 0 {
                status.offline_partitions += 1;
            } else if partition.isr_nodes.len() < partition.replica_nodes.len() {
                status.under_replicated_partitions += 1;
            }
        }
        status.unhealthy_partitions =
            status.offline_partitions + status.under_replicated_partitions;
        status
    }

    fn print(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut line = |label: &str, text: &str| writeln!(out, "{label:12}{}", visible(text));
        line("Cluster id", self.cluster_id.as_deref().unwrap_or(UNKNOWN))?;
        line(
            "Controller",
            &self.controller.map_or_else(|| UNKNOWN.into(), |id| format!("node {id}")),
        )?;
        for (index, Broker { id, address, rack, fenced }) in self.brokers.iter().enumerate() {
            let rack = rack.as_ref().map_or(String::new(), |rack| format!(", rack {rack}"));
            let state = if *fenced { " (fenced)" } else { "" };
            let label = if index == 0 { "Brokers" } else { "" };
            line(label, &format!("node {id} at {address}{rack}{state}"))?;
        }
        let topics = match self.internal_topics {
            0 => self.topics.to_string(),
            internal => format!("{}, and {internal} internal", self.topics),
        };
        line("Topics", &topics)?;
        line("Groups", &self.groups.map_or_else(|| UNKNOWN.into(), |count| count.to_string()))?;
        let health = match self.unhealthy_partitions {
            0 => "0 unhealthy".to_owned(),
            unhealthy => format!(
                "{unhealthy} unhealthy ({} offline, {} under-replicated)",
                self.offline_partitions, self.under_replicated_partitions
            ),
        };
        line("Partitions", &format!("{} in total, {health}", self.partitions))
    }
}
