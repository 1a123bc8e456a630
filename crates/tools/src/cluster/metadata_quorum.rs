//! `kafka-metadata-quorum`: the controllers that replicate the metadata log.

use clap::{Parser, Subcommand};
use ottla_client::{Client, ClientError, check};
use ottla_config::{Config, Sources};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::add_raft_voter_request::{AddRaftVoterRequest, Listener};
use ottla_protocol::messages::add_raft_voter_response::AddRaftVoterResponse;
use ottla_protocol::messages::describe_quorum_request::{
    DescribeQuorumRequest, PartitionData as Asked, TopicData,
};
use ottla_protocol::messages::describe_quorum_response::{
    DescribeQuorumResponse, Node, PartitionData, ReplicaState,
};
use ottla_protocol::messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use ottla_protocol::messages::remove_raft_voter_response::RemoveRaftVoterResponse;
use ottla_protocol::messages::unregister_controller_request::UnregisterControllerRequest;
use ottla_protocol::messages::unregister_controller_response::UnregisterControllerResponse;
use ottla_storage::log_manager::meta_properties::MetaProperties;
use ottla_system::sys::real_disk::RealDisk;
use ottla_types::{HostPort, parse_uuid, uuid_text};

use crate::{ConnectToAny, Console, Failure, Given, Syntax, Tool, lookup, read_properties, table};

/// Shows the controllers that replicate the metadata log, and adds or removes voters.
#[derive(Debug, Parser)]
pub struct Options {
    /// For add-controller, the property file is that of the controller.
    #[command(flatten)]
    connect: ConnectToAny,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Shows the quorum's leader, and how far the other replicas are behind.
    Describe {
        /// Shows the leader, the lag of followers, voters and observers.
        #[arg(long)]
        status: bool,
        /// Shows the state of each replica.
        #[arg(long)]
        replication: bool,
        /// Shows times as milliseconds that have passed.
        #[arg(long)]
        human_readable: bool,
    },
    /// Makes a running controller a voter.
    AddController {
        /// Only shows what would be done.
        #[arg(long)]
        dry_run: bool,
    },
    /// Takes a controller out of the voters.
    RemoveController {
        /// The node id.
        #[arg(long, short = 'i', allow_hyphen_values = true)]
        controller_id: i32,
        /// The id of its metadata directory.
        #[arg(long, short = 'd', allow_hyphen_values = true)]
        controller_directory_id: String,
        /// Only shows what would be done.
        #[arg(long)]
        dry_run: bool,
        /// Also removes the controller's registration.
        #[arg(long)]
        unregister: bool,
    },
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Commands("kafka-metadata-quorum");

    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let refuse = |text: &str| Err(Failure::message(text));
        match &self.command {
            Command::Describe { status: true, replication: true, .. } => refuse(
                "Only one of --status or --replication should be specified with describe \
                 sub-command",
            ),
            Command::Describe { replication: true, human_readable, .. } => {
                print_replication(&mut self.client(given)?, *human_readable, console)
            }
            Command::Describe { status: true, human_readable: true, .. } => {
                refuse("The option --human-readable is only supported along with --replication")
            }
            Command::Describe { status: true, .. } => {
                print_status(&mut self.client(given)?, console)
            }
            Command::Describe { .. } => refuse(
                "One of --status or --replication must be specified with describe sub-command",
            ),
            Command::AddController { dry_run } => self.add(given, *dry_run, console),
            Command::RemoveController {
                controller_id,
                controller_directory_id,
                dry_run,
                unregister,
            } => {
                if *controller_id < 0 {
                    return Err(Failure::Message(format!(
                        "Invalid negative --controller-id: {controller_id}"
                    )));
                }
                let directory = parse_uuid(controller_directory_id).ok_or_else(|| {
                    Failure::Message(format!(
                        "Failed to parse --controller-directory-id: Input string \
                         `{controller_directory_id}` is not an id"
                    ))
                })?;
                let request = RemoveRaftVoterRequest {
                    cluster_id: None,
                    voter_id: *controller_id,
                    voter_directory_id: directory,
                    ..Default::default()
                };
                let mut client = self.client(given)?;
                if !dry_run {
                    remove(&mut client, &request, *unregister)?;
                }
                let id = uuid_text(directory);
                let removed = if *dry_run { "DRY RUN of removing" } else { "Removed" };
                writeln!(
                    console.out,
                    "{removed} KRaft controller {controller_id} with directory id {id}"
                )?;
                if *unregister {
                    if !dry_run {
                        unregister_controller(&mut client, *controller_id)?;
                    }
                    let done = if *dry_run { "DRY RUN of unregistering" } else { "Unregistered" };
                    writeln!(console.out, "{done} KRaft controller {controller_id}")?;
                }
                Ok(())
            }
        }
    }
}

impl Options {
    fn client(&self, given: &Given<'_>) -> Result<Client, Failure> {
        self.connect.require_one(
            given,
            "one of the arguments --bootstrap-server --bootstrap-controller is required",
        )?;
        let file = self.connect.brokers.command_config.as_deref();
        if let Some(file) = file.filter(|file| !file.exists()) {
            let file = file.display();
            return Err(Failure::Message(format!("Properties file {file} does not exist.")));
        }
        self.connect.client("adminclient-1")
    }

    /// Adds the controller with this properties file, whose metadata directory is formatted.
    fn add(
        &self,
        given: &Given<'_>,
        is_dry_run: bool,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let Some(file) = self.connect.brokers.command_config.as_deref() else {
            return Err(Failure::message(
                "You must supply the configuration file of the controller you are adding when \
                 using add-controller.",
            ));
        };
        let mut client = self.client(given)?;
        let invalid = |what: &str| {
            Failure::Message(format!(
                "{what} configuration file. Is this a valid controller configuration file?"
            ))
        };
        let properties = read_properties(file)?;
        if lookup(&properties, "node.id").is_none() {
            return Err(invalid("node.id not found in"));
        }
        if !lookup(&properties, "process.roles").is_some_and(|roles| roles.contains("controller")) {
            return Err(invalid("process.roles did not contain 'controller' in"));
        }
        let config = Config::load(Sources::from_process(Some(file.to_owned()), Vec::new()))
            .map_err(|error| Failure::Message(error.to_string()))?;
        let node = config.node();
        let directory = MetaProperties::read(&RealDisk::default(), &node.metadata_log_dir)
            .map_err(|error| Failure::Message(error.to_string()))?;
        let name = node.metadata_log_dir.display();
        let directory = directory.ok_or_else(|| {
            Failure::Message(format!("Unable to read meta.properties from {name}"))
        })?;
        let directory = directory
            .directory_id
            .ok_or_else(|| Failure::Message(format!("No directory id found in {name}")))?;
        let listener = |endpoint: &ottla_config::listeners::Endpoint| Listener {
            name: endpoint.listener.as_str().into(),
            host: endpoint.host.as_deref().unwrap_or("localhost").into(),
            port: endpoint.port,
            ..Default::default()
        };
        let listeners: Vec<_> = node.advertised_controller_listeners.iter().map(listener).collect();
        let endpoints: Vec<_> = listeners
            .iter()
            .map(|listener| endpoint(&listener.name, &listener.host, listener.port))
            .collect();
        if !is_dry_run {
            let request = AddRaftVoterRequest {
                cluster_id: None,
                timeout_ms: 30_000,
                voter_id: node.id,
                voter_directory_id: directory,
                listeners,
                ..Default::default()
            };
            client.retry(|client| {
                let answer: AddRaftVoterResponse = client.call_controller(&request)?;
                check(answer.error_code, answer.error_message.as_ref())
            })?;
        }
        let done = if is_dry_run { "DRY RUN of adding" } else { "Added" };
        Ok(writeln!(
            console.out,
            "{done} controller {} with directory id {} and endpoints: {}",
            node.id,
            uuid_text(directory),
            endpoints.join(", ")
        )?)
    }
}

/// `LISTENER://host:port`
fn endpoint(listener: &str, host: &str, port: u16) -> String {
    format!("{listener}://{}", HostPort(host, port))
}

fn remove(
    client: &mut Client,
    request: &RemoveRaftVoterRequest,
    unregister: bool,
) -> Result<(), Failure> {
    let removed = client.retry(|client| {
        let answer: RemoveRaftVoterResponse = client.call_controller(request)?;
        check(answer.error_code, answer.error_message.as_ref())
    });
    match removed {
        Err(error)
            if unregister
                && (matches!(error, ClientError::Unserved(_))
                    || matches!(
                        error.code(),
                        Some(ErrorCode::UnsupportedVersion | ErrorCode::VoterNotFound)
                    )) =>
        {
            Err(not_unregistered("remove KRaft voter", request.voter_id, &error))
        }
        removed => Ok(removed?),
    }
}

fn unregister_controller(client: &mut Client, controller_id: i32) -> Result<(), Failure> {
    let request = UnregisterControllerRequest { controller_id, ..Default::default() };
    let done = client.retry(|client| {
        let answer: UnregisterControllerResponse = client.call_controller(&request)?;
        check(answer.error_code, answer.error_message.as_ref())
    });
    done.map_err(|error| not_unregistered("unregister controller", controller_id, &error))
}

fn not_unregistered(what: &str, id: i32, error: &ClientError) -> Failure {
    Failure::Message(format!(
        "Failed to {what} {id}: {error}. To unregister the controller from the cluster, run \
         `kafka-cluster.sh unregister-controller --id {id}`."
    ))
}

/// The quorum as its leader describes it.
struct Quorum {
    log: PartitionData,
    leader: ReplicaState,
    nodes: Vec<Node>,
}

/// Asks once for the state of the metadata log, and for the endpoints of its voters.
pub fn describe_quorum(client: &mut Client) -> Result<(PartitionData, Vec<Node>), ClientError> {
    let topic = TopicData {
        topic_name: "__cluster_metadata".into(),
        partitions: vec![Asked::default()],
        ..Default::default()
    };
    let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
    let mut answer: DescribeQuorumResponse = client.call(&request)?;
    check(answer.error_code, answer.error_message.as_ref())?;
    let log = answer.topics.pop().and_then(|mut topic| topic.partitions.pop());
    let log = log.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    check(log.error_code, log.error_message.as_ref())?;
    Ok((log, answer.nodes))
}

impl Quorum {
    fn ask(client: &mut Client) -> Result<Self, Failure> {
        let (log, nodes) = client.retry(describe_quorum)?;
        let leader = log.current_voters.iter().find(|voter| voter.replica_id == log.leader_id);
        let leader = leader.cloned().ok_or_else(|| Failure::message("The quorum has no leader"))?;
        Ok(Self { log, leader, nodes })
    }

    /// Replicas as JSON, with their directories and endpoints.
    fn described(&self, replicas: &[ReplicaState]) -> String {
        let described = replicas.iter().map(|replica| {
            let mut text = format!("{{\"id\": {}", replica.replica_id);
            if !replica.replica_directory_id.is_nil() {
                let directory = uuid_text(replica.replica_directory_id);
                text += &format!(", \"directoryId\": \"{directory}\"");
            }
            let node = self.nodes.iter().find(|node| node.node_id == replica.replica_id);
            let listeners = node.into_iter().flat_map(|node| &node.listeners);
            let endpoints: Vec<_> = listeners
                .map(|one| format!("\"{}\"", endpoint(&one.name, &one.host, one.port)))
                .collect();
            if !endpoints.is_empty() {
                text += &format!(", \"endpoints\": [{}]", endpoints.join(", "));
            }
            text + "}"
        });
        format!("[{}]", described.collect::<Vec<_>>().join(", "))
    }
}

fn print_status(client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
    let cluster_id = client.retry(|client| client.cluster(false))?.cluster_id;
    let quorum = Quorum::ask(client)?;
    let Quorum { log, leader, .. } = &quorum;
    let last = log.current_voters.iter().min_by_key(|voter| voter.log_end_offset);
    let last = last.unwrap_or(leader);
    let lag_ms = match (leader.last_caught_up_timestamp, last.last_caught_up_timestamp) {
        _ if last.replica_id == leader.replica_id => 0,
        (-1, _) | (_, -1) => -1,
        (leader, last) => leader - last,
    };
    for (name, value) in [
        ("ClusterId:", cluster_id.to_string()),
        ("LeaderId:", log.leader_id.to_string()),
        ("LeaderEpoch:", log.leader_epoch.to_string()),
        ("HighWatermark:", log.high_watermark.to_string()),
        ("MaxFollowerLag:", (leader.log_end_offset - last.log_end_offset).to_string()),
        ("MaxFollowerLagTimeMs:", lag_ms.to_string()),
        ("CurrentVoters:", quorum.described(&log.current_voters)),
        ("CurrentObservers:", quorum.described(&log.observers)),
    ] {
        writeln!(console.out, "{name:<23}{value}")?;
    }
    Ok(())
}

fn print_replication(
    client: &mut Client,
    human_readable: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let Quorum { log, leader, .. } = Quorum::ask(client)?;
    let now = client.clock().wall().0;
    let time = |timestamp: i64| match timestamp {
        ..0 => "-1".to_owned(),
        time if human_readable => format!("{} ms ago", now.saturating_sub(time).max(0)),
        time => time.to_string(),
    };
    let row = |replica: &ReplicaState, status: &str| {
        [
            replica.replica_id.to_string(),
            uuid_text(replica.replica_directory_id),
            replica.log_end_offset.to_string(),
            (leader.log_end_offset - replica.log_end_offset).to_string(),
            time(replica.last_fetch_timestamp),
            time(replica.last_caught_up_timestamp),
            status.to_owned(),
        ]
    };
    let followers = log.current_voters.iter().filter(|voter| voter.replica_id != log.leader_id);
    let mut rows = vec![row(&leader, "Leader")];
    rows.extend(followers.map(|replica| row(replica, "Follower")));
    rows.extend(log.observers.iter().map(|replica| row(replica, "Observer")));
    let names = [
        "NodeId",
        "DirectoryId",
        "LogEndOffset",
        "Lag",
        "LastFetchTimestamp",
        "LastCaughtUpTimestamp",
        "Status",
    ];
    Ok(table::print(names, &rows, console.out)?)
}
