//! `kafka-cluster`: the id of a cluster, its nodes and their APIs, and nodes that are gone.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use ottla_client::{Client, ClientError, check};
use ottla_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use ottla_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use ottla_protocol::messages::unregister_broker_request::UnregisterBrokerRequest;
use ottla_protocol::messages::unregister_broker_response::UnregisterBrokerResponse;
use ottla_protocol::messages::unregister_controller_request::UnregisterControllerRequest;
use ottla_protocol::messages::unregister_controller_response::UnregisterControllerResponse;

use super::api_versions;
use crate::target::Arguments;
use crate::{Console, Failure, Given, Syntax, Tool, client};

/// The Kafka cluster tool.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print the cluster's id.
    ClusterId(Connect),
    /// Unregister a broker that has been removed permanently.
    Unregister {
        #[command(flatten)]
        connect: Connect,
        /// The node id.
        #[arg(long, short, allow_hyphen_values = true)]
        id: i32,
    },
    /// Unregister a controller that has been removed permanently.
    UnregisterController {
        #[command(flatten)]
        connect: Connect,
        /// The node id.
        #[arg(long, short, allow_hyphen_values = true)]
        id: i32,
    },
    /// List the nodes with their hosts, ports and racks.
    ListEndpoints {
        #[command(flatten)]
        connect: Connect,
        /// Also list fenced brokers.
        #[arg(long)]
        include_fenced_brokers: bool,
    },
    /// List the APIs and versions that each node supports.
    ApiVersions(Connect),
}

#[derive(Debug, Args)]
struct Connect {
    #[command(flatten)]
    servers: Bootstrap,
    /// Old name of --command-config.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Property file with settings of the client.
    #[arg(long, short, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Bootstrap {
    /// The brokers to connect to.
    #[arg(long, short, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// The controllers to connect to.
    #[arg(long, short = 'C', value_name = "HOST:PORT,...")]
    bootstrap_controller: Option<String>,
}

impl Connect {
    fn client(&self, console: &mut Console<'_>) -> Result<Client, Failure> {
        if self.config.is_some() {
            if self.command_config.is_some() {
                return Err(Failure::message(
                    "--config and --command-config cannot be specified together.",
                ));
            }
            writeln!(
                console.err,
                "Option --config has been deprecated and will be removed in a future version. Use \
                 --command-config instead."
            )?;
        }
        let file = self.config.as_deref().or(self.command_config.as_deref());
        let arguments = Arguments::of_kafka_tool(self.servers.bootstrap_server.as_deref(), file);
        let controllers = self.servers.bootstrap_controller.clone();
        client("adminclient-1", &Arguments { controllers, ..arguments }.properties()?)
    }
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Commands("kafka-cluster");

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        match self.command {
            Command::ClusterId(connect) => {
                let mut client = connect.client(console)?;
                let cluster = client.retry(|client| client.cluster(false))?;
                writeln!(console.out, "Cluster ID: {}", cluster.cluster_id)?;
            }
            Command::Unregister { connect, id } => {
                let mut client = connect.client(console)?;
                let request = UnregisterBrokerRequest { broker_id: id, ..Default::default() };
                let done = client.retry(|client| {
                    let answer: UnregisterBrokerResponse = client.call_controller(&request)?;
                    check(answer.error_code, answer.error_message.as_ref())
                });
                print_removed(done, "Broker", id, console)?;
                let request =
                    DescribeClusterRequest { include_fenced_brokers: true, ..Default::default() };
                client.wait_until_visible(&request, &|cluster| {
                    cluster.brokers.iter().all(|broker| broker.broker_id != id)
                });
            }
            Command::UnregisterController { connect, id } => {
                let mut client = connect.client(console)?;
                let request =
                    UnregisterControllerRequest { controller_id: id, ..Default::default() };
                let done = client.retry(|client| {
                    let answer: UnregisterControllerResponse = client.call_controller(&request)?;
                    check(answer.error_code, answer.error_message.as_ref())
                });
                print_removed(done, "Controller", id, console)?;
            }
            Command::ListEndpoints { connect, include_fenced_brokers } => {
                let mut client = connect.client(console)?;
                let are_controllers = connect.servers.bootstrap_controller.is_some();
                if include_fenced_brokers && are_controllers {
                    return Err(Failure::message(
                        "The option --include-fenced-brokers is only supported with \
                         --bootstrap-server option",
                    ));
                }
                let cluster = client.retry(|client| client.cluster(include_fenced_brokers))?;
                print_endpoints(&cluster.brokers, are_controllers, console)?;
            }
            Command::ApiVersions(connect) => {
                let mut client = connect.client(console)?;
                let nodes = client.retry(|client| client.cluster(false))?.brokers;
                let racks = nodes.iter().map(|node| (node.broker_id, node.rack.as_deref()));
                api_versions::print(&mut client, &racks.collect(), console)?;
            }
        }
        Ok(())
    }
}

fn print_removed(
    done: Result<(), ClientError>,
    what: &str,
    id: i32,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    match done {
        Ok(()) => writeln!(console.out, "{what} {id} is no longer registered.")?,
        Err(ClientError::Unserved(_)) => writeln!(
            console.out,
            "The target cluster does not support the {} unregistration API.",
            what.to_lowercase()
        )?,
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

fn print_endpoints(
    nodes: &[DescribeClusterBroker],
    are_controllers: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let host_width = nodes.iter().map(|node| node.host.len()).max().unwrap_or(100);
    let racks = nodes.iter().filter_map(|node| node.rack.as_ref());
    let rack_width = racks.map(|rack| rack.len()).max().unwrap_or(10);
    let mut line = |[id, host, port, rack, state, kind]: [&str; 6]| {
        write!(console.out, "{id:<10} {host:<host_width$} {port:<10} {rack:<rack_width$} ")?;
        if !are_controllers {
            write!(console.out, "{state:<10} ")?;
        }
        writeln!(console.out, "{kind:<15}")
    };
    line(["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"])?;
    for node in nodes {
        line([
            &node.broker_id.to_string(),
            &node.host,
            &node.port.to_string(),
            node.rack.as_deref().unwrap_or("null"),
            if node.is_fenced { "fenced" } else { "unfenced" },
            if are_controllers { "controller" } else { "broker" },
        ])?;
    }
    Ok(())
}
