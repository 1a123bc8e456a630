//! `kafka-reassign-partitions`: moves replicas to other brokers or log directories.

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use ottla_client::leaders::{Results, by_topic};
use ottla_client::{Client, ClientError, check};
use ottla_metadata::controller::placement::{UsableBroker, place};
use ottla_operations::configs::{self, Resource};
use ottla_operations::topics::visibility::wait_for_partitions;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::alter_partition_reassignments_response::AlterPartitionReassignmentsResponse;
use ottla_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use ottla_protocol::messages::list_partition_reassignments_response::{
    ListPartitionReassignmentsResponse, OngoingPartitionReassignment,
};
use ottla_system::sys::random::Random;
use ottla_types::{BrokerId, SortedMap, SortedSet, TopicPartition};
use serde::{Deserialize, Serialize};

use super::reassign_directories::{self as directories, Directories, Replica};
use crate::json::{read_list, repeated};
use crate::{ConnectToAny, Console, Failure, Given, Tool, joined, numbers};

/// Plans, starts, checks and cancels moves of replicas to other brokers or log directories.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    connect: ConnectToAny,
    /// Shows whether a reassignment is complete. If it is, removes throttles.
    #[arg(long)]
    verify: bool,
    /// Proposes a reassignment, without executing it.
    #[arg(long)]
    generate: bool,
    /// Starts a reassignment.
    #[arg(long)]
    execute: bool,
    /// Cancels an active reassignment.
    #[arg(long)]
    cancel: bool,
    /// Lists active reassignments.
    #[arg(long)]
    list: bool,
    /// File with the reassignment, as JSON: {"version": 1, "partitions": [{"topic": "orders",
    /// "partition": 0, "replicas": [2, 3], "log_dirs": ["any", "/data"]}]}. "log_dirs" is optional.
    #[arg(long, value_name = "FILE")]
    reassignment_json_file: Option<PathBuf>,
    /// File with the topics for --generate, as JSON: {"version": 1, "topics": [{"topic":
    /// "orders"}]}.
    #[arg(long, value_name = "FILE")]
    topics_to_move_json_file: Option<PathBuf>,
    /// The brokers for --generate, separated by commas.
    #[arg(long, value_name = "ID,...")]
    broker_list: Option<String>,
    /// Ignores the racks of brokers.
    #[arg(long)]
    disable_rack_aware: bool,
    /// Limit of the transfer between brokers, in bytes per second.
    #[arg(long, default_value_t = -1, allow_hyphen_values = true)]
    throttle: i64,
    /// Limit of the transfer between log directories of a broker, in bytes per second.
    #[arg(long, default_value_t = -1, allow_hyphen_values = true)]
    replica_alter_log_dirs_throttle: i64,
    /// Milliseconds in which moves between log directories must begin.
    #[arg(long, default_value_t = 10_000)]
    timeout: u64,
    /// Allows other reassignments at the same time, and changes of their throttles.
    #[arg(long)]
    additional: bool,
    /// Does not change throttles.
    #[arg(long)]
    preserve_throttles: bool,
    /// Returns an error if the number of replicas would change.
    #[arg(long)]
    disallow_replication_factor_change: bool,
}

/// The options that each action requires, and those that it allows.
const ACTIONS: [(&str, &[&str], &[&str]); 5] = [
    ("generate", &["topics-to-move-json-file", "broker-list"], &["disable-rack-aware"]),
    (
        "execute",
        &["reassignment-json-file"],
        &[
            "additional",
            "throttle",
            "replica-alter-log-dirs-throttle",
            "timeout",
            "disallow-replication-factor-change",
        ],
    ),
    ("verify", &["reassignment-json-file"], &["preserve-throttles"]),
    (
        "cancel",
        &["reassignment-json-file"],
        &["bootstrap-controller", "preserve-throttles", "timeout"],
    ),
    ("list", &[], &["bootstrap-controller"]),
];

const BROKER_THROTTLES: [&str; 3] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];
const TOPIC_THROTTLES: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// Any log directory.
const ANY: &str = "any";

/// The replicas of a partition, in the order of the fields in Kafka's output.
#[derive(Clone, Debug, Deserialize, Serialize)]
struct Assignment {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    #[serde(default)]
    log_dirs: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Plan {
    version: i32,
    partitions: Vec<Assignment>,
}

#[derive(Debug, Deserialize)]
struct Topic {
    topic: String,
}

/// The brokers of partitions.
type Replicas = SortedMap<TopicPartition, Vec<i32>>;

/// A requested reassignment: brokers, and the directories of replicas that have one.
type Request = (Replicas, Directories);

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        self.check(given)?;
        let mut client = self.connect.client("reassign-partitions-tool")?;
        let client = &mut client;
        let done = match () {
            () if self.verify => self.print_state(client, console),
            () if self.generate => self.propose(client, console),
            () if self.execute => self.start(client, console),
            () if self.cancel => self.stop(client, console),
            () => print_list(client, console),
        };
        done.map_err(|failure| match failure {
            Failure::Message(text) => Failure::Printed(format!("Error: {text}")),
            Failure::Client(error) => Failure::Printed(format!("Error: {error}")),
            other => other,
        })
    }
}

impl Options {
    fn check(&self, given: &Given<'_>) -> Result<(), Failure> {
        let chosen: Vec<_> = ACTIONS.iter().filter(|(action, ..)| given.has(action)).collect();
        let [(action, required, allowed)] = chosen[..] else {
            let all = ACTIONS.map(|(action, ..)| format!("--{action}")).join(", ");
            return Err(Failure::Usage(format!("Command must include exactly one action: {all}")));
        };
        match (given.has("bootstrap-server"), given.has("bootstrap-controller")) {
            (true, true) => {
                return Err(Failure::Usage(
                    "Please don't specify both --bootstrap-server and --bootstrap-controller"
                        .into(),
                ));
            }
            (false, false) => {
                return Err(Failure::Usage(
                    "Please specify either --bootstrap-server or --bootstrap-controller".into(),
                ));
            }
            _ => {}
        }
        given.require(required)?;
        let mut all =
            ACTIONS.iter().flat_map(|(_, required, allowed)| required.iter().chain(*allowed));
        let is_wrong =
            |flag: &&&str| given.has(flag) && !required.contains(flag) && !allowed.contains(flag);
        match all.find(is_wrong) {
            Some(flag) => Err(Failure::Usage(format!(
                "Option \"[{flag}]\" can't be used with action \"[{action}]\""
            ))),
            None => Ok(()),
        }
    }

    /// Reads the requested reassignment.
    fn request(&self) -> Result<Request, Failure> {
        let path = self.reassignment_json_file.clone().unwrap_or_default();
        let plan: Vec<Assignment> = read_list(&path, "partitions")?.unwrap_or_default();
        let name = |one: &Assignment| TopicPartition::new(one.topic.as_str(), one.partition);
        let (mut replicas, mut moves) = (Replicas::new(), Directories::new());
        for one in &plan {
            if !one.log_dirs.is_empty() && one.log_dirs.len() != one.replicas.len() {
                return Err(Failure::Message(format!(
                    "Size of replicas list {:?} is different from size of log dirs list [{}] for \
                     partition {}",
                    one.replicas,
                    one.log_dirs.join(", "),
                    name(one)
                )));
            }
            for (broker, directory) in one.replicas.iter().zip(&one.log_dirs) {
                if directory != ANY {
                    let replica = Replica { broker: *broker, name: name(one) };
                    moves.insert(replica, directory.clone());
                }
            }
            replicas.insert(name(one), one.replicas.clone());
        }
        if self.execute {
            check_plan(&plan, name)?;
        }
        Ok((replicas, moves))
    }

    fn print_state(&self, client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
        let (wanted, moves) = self.request()?;
        let active = reassignments(client)?;
        writeln!(console.out, "Status of partition reassignment:")?;
        let current = replicas(client, wanted.keys().map(|name| &*name.topic))?;
        for (name, wanted) in &wanted {
            let now = current.get(name).map_or_default(Vec::as_slice);
            match () {
                () if active.contains_key(name) => {
                    writeln!(
                        console.out,
                        "Reassignment of partition {name} is still in progress."
                    )?;
                }
                () if now == wanted => {
                    writeln!(console.out, "Reassignment of partition {name} is completed.")?;
                }
                () => writeln!(
                    console.out,
                    "There is no active reassignment of partition {name}, but replica set is {} \
                     rather than {}.",
                    joined(now),
                    joined(wanted)
                )?,
            }
        }
        let are_moved = directories::print_state(client, &moves, console)?;
        if active.is_empty() && are_moved && !self.preserve_throttles {
            remove_throttles(client, &wanted, console)?;
        }
        Ok(())
    }

    fn propose(&self, client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
        let brokers = numbers(self.broker_list.as_deref().unwrap_or_default())?;
        let path = self.topics_to_move_json_file.clone().unwrap_or_default();
        let topics: Vec<Topic> = read_list(&path, "topics")?.unwrap_or_default();
        let topics: Vec<_> = topics.into_iter().map(|topic| topic.topic).collect();
        refuse_repeated("Broker list contains duplicate entries", &brokers)?;
        refuse_repeated("List of topics to reassign contains duplicate entries", &topics)?;
        let current = existing(client, topics.iter().map(String::as_str))?;
        let usable = self.usable(client, &brokers)?;
        let random = Random::from_system();
        let mut proposed = Replicas::new();
        for (topic, partitions) in by_topic(current.keys()) {
            let first = TopicPartition::new(topic, partitions.first().copied().unwrap_or_default());
            let factor = current.get(&first).map_or(1, Vec::len);
            let factor = i16::try_from(factor).unwrap_or(i16::MAX);
            let places = place(&random, &usable, partitions.len(), factor);
            let places = places.map_err(|error| Failure::Message(error.to_string()))?;
            for (index, brokers) in (0..).zip(places) {
                let brokers = brokers.iter().map(|broker| broker.0).collect();
                proposed.insert(TopicPartition::new(topic, index), brokers);
            }
        }
        let directories = directories::current(client, &current)?;
        writeln!(
            console.out,
            "Current partition replica assignment\n{}\n\n\
             Proposed partition reassignment configuration\n{}",
            plan(&current, &directories)?,
            plan(&proposed, &Directories::new())?
        )?;
        Ok(())
    }

    /// The brokers on which replicas can be placed.
    fn usable(&self, client: &mut Client, ids: &[i32]) -> Result<Vec<UsableBroker>, Failure> {
        let nodes = client.retry(|client| client.cluster(false))?.brokers;
        let usable = nodes.iter().filter(|node| ids.contains(&node.broker_id));
        let usable: Vec<_> = usable
            .map(|node| UsableBroker {
                id: BrokerId(node.broker_id),
                rack: node.rack.as_deref().filter(|_| !self.disable_rack_aware).map(Into::into),
                fenced: false,
            })
            .collect();
        let without_rack = usable.iter().filter(|broker| broker.rack.is_none()).count();
        match self.disable_rack_aware || without_rack == 0 || without_rack == usable.len() {
            true => Ok(usable),
            false => Err(Failure::message(
                "Not all brokers have rack information. Add --disable-rack-aware in command line to \
                 make replica assignment without rack information.",
            )),
        }
    }

    fn start(&self, client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
        let (wanted, moves) = self.request()?;
        let active = reassignments(client)?;
        if !self.additional && !active.is_empty() {
            return Err(Failure::Printed(
                "Cannot execute because there is an existing partition assignment.  Use \
                 --additional to override this and create a new partition assignment in addition \
                 to the existing one. The --additional flag can also be used to change the throttle \
                 by resubmitting the current reassignment."
                    .into(),
            ));
        }
        client.retry(|client| client.cluster(false))?;
        if let Some(id) = wanted.values().flatten().find(|id| !client.brokers().contains_key(id)) {
            return Err(Failure::Message(format!("Unknown broker id {id}")));
        }
        let mut current = existing(client, wanted.keys().map(|name| &*name.topic))?;
        current.retain(|name, _| wanted.contains_key(name));
        let missing: Vec<_> = wanted.keys().filter(|name| !current.contains_key(name)).collect();
        if !missing.is_empty() {
            return Err(Failure::Message(format!(
                "Unable to find partition: {}",
                list(missing, ", ")
            )));
        }
        let directories = directories::current(client, &current)?;
        writeln!(
            console.out,
            "Current partition replica assignment\n\n{}\n\n\
             Save this to use as the --reassignment-json-file option during rollback",
            plan(&current, &directories)?
        )?;
        self.throttle(client, (&wanted, &moves), &current, &active, console)?;
        let change = |name: &TopicPartition| wanted.get(name).cloned();
        let factor = !self.disallow_replication_factor_change;
        let failed = alter(client, wanted.keys(), change, factor)?;
        print_failed("Error reassigning partition(s):", failed)?;
        wait_for_start(client, &wanted);
        let s = if wanted.len() == 1 { "" } else { "s" };
        let names = list(wanted.keys(), ",");
        writeln!(console.out, "Successfully started partition reassignment{s} for {names}")?;
        directories::start(client, moves, Duration::from_millis(self.timeout), console)
    }

    /// Sets the requested limits.
    fn throttle(
        &self,
        client: &mut Client,
        (wanted, moves): (&Replicas, &Directories),
        current: &Replicas,
        active: &Active,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let [leader_rate, follower_rate, directory_rate] = BROKER_THROTTLES;
        let (rate, move_rate) = (self.throttle, self.replica_alter_log_dirs_throttle);
        if rate >= 0 || move_rate >= 0 {
            writeln!(
                console.out,
                "Warning: You must run --verify periodically, until the reassignment completes, to \
                 ensure the throttle is removed."
            )?;
        }
        let set = |client: &mut Client, brokers: SortedSet<i32>, keys: &[&str], rate: i64| {
            let values = keys.iter().map(|key| ((*key).to_owned(), rate.to_string())).collect();
            brokers.into_iter().try_for_each(|broker| {
                configs::alter(client, &Resource::Broker(broker.to_string()), &values, &[])
            })
        };
        if rate >= 0 {
            let limited = Limited::new(wanted, current, active);
            for (topic, [leaders, followers]) in limited.topics {
                let [leader_key, follower_key] = TOPIC_THROTTLES;
                let list = |replicas: SortedSet<String>| Vec::from_iter(replicas).join(",");
                let values = SortedMap::from([
                    (leader_key.to_owned(), list(leaders)),
                    (follower_key.to_owned(), list(followers)),
                ]);
                configs::alter(client, &Resource::Topic(topic), &values, &[])?;
            }
            set(client, limited.brokers, &[leader_rate, follower_rate], rate)?;
            writeln!(console.out, "The inter-broker throttle limit was set to {rate} B/s")?;
        }
        if move_rate >= 0 {
            let brokers = moves.keys().map(|replica| replica.broker).collect();
            set(client, brokers, &[directory_rate], move_rate)?;
            writeln!(
                console.out,
                "The replica-alter-dir throttle limit was set to {move_rate} B/s"
            )?;
        }
        Ok(())
    }

    fn stop(&self, client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
        let (wanted, moves) = self.request()?;
        let mut active = reassignments(client)?;
        active.retain(|name, _| wanted.contains_key(name));
        if active.is_empty() {
            writeln!(console.out, "None of the specified partition reassignments are active.")?;
        } else {
            let failed = alter(client, active.keys(), |_| None, true)?;
            let s = if failed.len() == 1 { "" } else { "s" };
            print_failed(&format!("Error cancelling partition reassignment{s} for:"), failed)?;
            wait_for_cancellation(client, &active);
            let s = if active.len() == 1 { "" } else { "s" };
            let names = list(active.keys(), ",");
            writeln!(console.out, "Successfully cancelled partition reassignment{s} for: {names}")?;
        }
        let back = directories::active(client, &moves)?;
        match back.is_empty() {
            true => write!(console.out, "None of the specified partition moves are active.")?,
            false => {
                directories::start(client, back, Duration::from_millis(self.timeout), console)?;
            }
        }
        match self.preserve_throttles {
            true => Ok(()),
            false => remove_throttles(client, &wanted, console),
        }
    }
}

/// Returns an error for plans that cannot be executed.
fn check_plan(
    plan: &[Assignment],
    name: impl Fn(&Assignment) -> TopicPartition,
) -> Result<(), Failure> {
    if plan.is_empty() {
        return Err(Failure::message("Partition reassignment list cannot be empty"));
    }
    if plan.iter().any(|one| one.replicas.is_empty()) {
        return Err(Failure::message("Partition replica list cannot be empty"));
    }
    let twice = repeated(plan.iter().map(&name));
    if !twice.is_empty() {
        return Err(Failure::Message(format!(
            "Partition reassignment contains duplicate topic partitions: {}",
            list(&twice, ",")
        )));
    }
    let twice = plan.iter().map(|one| (name(one), repeated(one.replicas.iter().copied())));
    let twice = twice.filter(|(_, brokers)| !brokers.is_empty());
    let twice: Vec<_> = twice
        .map(|(name, all)| format!("{name} contains multiple entries for {}", joined(&all)))
        .collect();
    match twice.is_empty() {
        true => Ok(()),
        false => Err(Failure::Message(format!(
            "Partition replica lists may not contain duplicate entries: {}",
            twice.join(". ")
        ))),
    }
}

fn refuse_repeated<T: Ord + Clone + Display>(what: &str, all: &[T]) -> Result<(), Failure> {
    let twice = repeated(all.iter().cloned());
    match twice.is_empty() {
        true => Ok(()),
        false => Err(Failure::Message(format!("{what}: [{}]", list(&twice, ", ")))),
    }
}

fn list<T: Display>(all: impl IntoIterator<Item = T>, separator: &str) -> String {
    let all: Vec<_> = all.into_iter().map(|one| one.to_string()).collect();
    all.join(separator)
}

/// A plan as JSON, with the directories that are known.
fn plan(replicas: &Replicas, directories: &Directories) -> Result<String, Failure> {
    let partitions = replicas.iter().map(|(name, replicas)| {
        let directory = |broker: &i32| {
            let replica = Replica { broker: *broker, name: name.clone() };
            directories.get(&replica).map_or(ANY, String::as_str).to_owned()
        };
        Assignment {
            topic: name.topic.to_string(),
            partition: name.partition,
            replicas: replicas.clone(),
            log_dirs: replicas.iter().map(directory).collect(),
        }
    });
    let plan = Plan { version: 1, partitions: partitions.collect() };
    serde_json::to_string(&plan).map_err(|error| Failure::Message(error.to_string()))
}

/// The current replicas of existing topics.
fn replicas<'t>(
    client: &mut Client,
    topics: impl Iterator<Item = &'t str>,
) -> Result<Replicas, ClientError> {
    let topics = Vec::from_iter(topics.collect::<SortedSet<_>>());
    let metadata = client.retry(|client| client.metadata(Some(&topics)))?;
    let replicas = metadata.topics.iter().flat_map(|topic| {
        let name = topic.name.as_deref().unwrap_or_default();
        topic.partitions.iter().map(move |partition| {
            let name = TopicPartition::new(name, partition.partition_index);
            (name, partition.replica_nodes.clone())
        })
    });
    Ok(replicas.collect())
}

/// The same for topics that must exist.
fn existing<'t>(
    client: &mut Client,
    topics: impl Iterator<Item = &'t str>,
) -> Result<Replicas, Failure> {
    let topics: SortedSet<_> = topics.collect();
    let replicas = replicas(client, topics.iter().copied())?;
    let known = by_topic(replicas.keys());
    match topics.iter().find(|topic| !known.contains_key(*topic)) {
        Some(topic) => Err(Failure::Message(format!("Topic {topic} not found."))),
        None => Ok(replicas),
    }
}

/// Active reassignments.
type Active = SortedMap<TopicPartition, OngoingPartitionReassignment>;

fn reassignments(client: &mut Client) -> Result<Active, ClientError> {
    let request = ListPartitionReassignmentsRequest::default();
    let answer = client.retry(|client| {
        let answer: ListPartitionReassignmentsResponse = client.call_controller(&request)?;
        check(answer.error_code, answer.error_message.as_ref())?;
        Ok(answer)
    })?;
    let all = answer.topics.into_iter().flat_map(|topic| {
        let name = topic.name;
        topic
            .partitions
            .into_iter()
            .map(move |one| (TopicPartition::new(&*name, one.partition_index), one))
    });
    Ok(all.collect())
}

fn print_list(client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
    let active = reassignments(client)?;
    if active.is_empty() {
        return Ok(writeln!(console.out, "No partition reassignments found.")?);
    }
    writeln!(console.out, "Current partition reassignments:")?;
    for (name, one) in &active {
        write!(console.out, "{name}: replicas: {}.", joined(&one.replicas))?;
        for (what, brokers) in
            [("adding", &one.adding_replicas), ("removing", &one.removing_replicas)]
        {
            if !brokers.is_empty() {
                write!(console.out, " {what}: {}.", joined(brokers))?;
            }
        }
        writeln!(console.out)?;
    }
    Ok(())
}

/// Requests new replicas, or with `None` the end of a reassignment. Returns the errors.
fn alter<'n>(
    client: &mut Client,
    names: impl Iterator<Item = &'n TopicPartition>,
    replicas: impl Fn(&TopicPartition) -> Option<Vec<i32>>,
    allow_replication_factor_change: bool,
) -> Result<Results<()>, ClientError> {
    let topics = by_topic(names).into_iter().map(|(topic, partitions)| ReassignableTopic {
        name: topic.into(),
        partitions: partitions
            .into_iter()
            .map(|partition_index| ReassignablePartition {
                partition_index,
                replicas: replicas(&TopicPartition::new(topic, partition_index)),
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    });
    let request = AlterPartitionReassignmentsRequest {
        allow_replication_factor_change,
        topics: topics.collect(),
        ..Default::default()
    };
    let answer = client.retry(|client| {
        let answer: AlterPartitionReassignmentsResponse = client.call_controller(&request)?;
        check(answer.error_code, answer.error_message.as_ref())?;
        Ok(answer)
    })?;
    let results = answer.responses.iter().flat_map(|topic| {
        topic.partitions.iter().map(|one| {
            let name = TopicPartition::new(&*topic.name, one.partition_index);
            (name, check(one.error_code, one.error_message.as_ref()))
        })
    });
    Ok(results.filter(|(_, result)| result.is_err()).collect())
}

/// Waits until the brokers list the new replicas, but not until those have the records.
fn wait_for_start(client: &mut Client, wanted: &Replicas) {
    let Ok(active) = reassignments(client) else { return };
    wait_for_partitions(client, &wanted.keys().cloned().collect(), &|name, partition| {
        wanted.get(name).is_none_or(|replicas| match active.contains_key(name) {
            true => replicas.iter().all(|id| partition.replica_nodes.contains(id)),
            false => *replicas == partition.replica_nodes,
        })
    });
}

fn wait_for_cancellation(client: &mut Client, cancelled: &Active) {
    wait_for_partitions(client, &cancelled.keys().cloned().collect(), &|name, partition| {
        let mut added = cancelled.get(name).into_iter().flat_map(|it| &it.adding_replicas);
        !added.any(|id| partition.replica_nodes.contains(id))
    });
}

fn print_failed(what: &str, failed: Results<()>) -> Result<(), Failure> {
    let lines = failed
        .into_iter()
        .filter_map(|(name, result)| Some(format!("\n{name}: {}", result.err()?)));
    let lines: String = lines.collect();
    match lines.is_empty() {
        true => Ok(()),
        false => Err(Failure::Printed(format!("{what}{lines}"))),
    }
}

/// The replicas whose transfer is limited during a reassignment.
#[derive(Default)]
struct Limited {
    /// `PARTITION:BROKER` of those that send and of those that receive, by topic.
    topics: SortedMap<String, [SortedSet<String>; 2]>,
    brokers: SortedSet<i32>,
}

impl Limited {
    fn new(wanted: &Replicas, current: &Replicas, active: &Active) -> Self {
        let mut limited = Self::default();
        for (name, one) in active {
            let sources = one.replicas.iter().filter(|id| !one.adding_replicas.contains(id));
            let sources: Vec<_> = sources.copied().collect();
            let targets = wanted.get(name).unwrap_or(&one.adding_replicas);
            limited.add(name, &sources, targets);
        }
        for (name, targets) in wanted.iter().filter(|(name, _)| !active.contains_key(name)) {
            limited.add(name, current.get(name).map_or(&[], Vec::as_slice), targets);
        }
        limited
    }

    fn add(&mut self, name: &TopicPartition, sources: &[i32], targets: &[i32]) {
        let targets = targets.iter().filter(|id| !sources.contains(id));
        let [leaders, followers] = self.topics.entry(name.topic.to_string()).or_default();
        leaders.extend(sources.iter().map(|id| format!("{}:{id}", name.partition)));
        followers.extend(targets.clone().map(|id| format!("{}:{id}", name.partition)));
        self.brokers.extend(sources.iter().chain(targets));
    }
}

fn remove_throttles(
    client: &mut Client,
    wanted: &Replicas,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    client.retry(|client| client.cluster(false))?;
    let mut brokers: SortedSet<i32> = client.brokers().keys().copied().collect();
    brokers.extend(wanted.values().flatten());
    let s = if brokers.len() == 1 { "" } else { "s" };
    let ids = list(&brokers, ",");
    writeln!(console.out, "Clearing broker-level throttles on broker{s} {ids}")?;
    let none = SortedMap::new();
    for broker in brokers {
        let resource = Resource::Broker(broker.to_string());
        configs::alter(client, &resource, &none, &BROKER_THROTTLES.map(str::to_owned))?;
    }
    let topics = by_topic(wanted.keys());
    let s = if topics.len() == 1 { "" } else { "s" };
    let names = list(topics.keys(), ",");
    writeln!(console.out, "Clearing topic-level throttles on topic{s} {names}")?;
    for topic in topics.keys() {
        let resource = Resource::Topic((*topic).to_owned());
        configs::alter(client, &resource, &none, &TOPIC_THROTTLES.map(str::to_owned))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfers_between_brokers_are_limited() {
        let name = |partition| TopicPartition::new("orders", partition);
        let wanted = Replicas::from([(name(0), vec![2, 3]), (name(1), vec![1, 4])]);
        let current = Replicas::from([(name(0), vec![1, 2]), (name(1), vec![1])]);
        let active = OngoingPartitionReassignment {
            replicas: vec![1, 5],
            adding_replicas: vec![5],
            ..Default::default()
        };
        let limited = Limited::new(&wanted, &current, &Active::from([(name(1), active)]));
        let [leaders, followers] = &limited.topics["orders"];
        assert_eq!(list(leaders, " "), "0:1 0:2 1:1");
        assert_eq!(list(followers, " "), "0:3 1:4");
        assert_eq!(list(&limited.brokers, " "), "1 2 3 4");
    }
}
