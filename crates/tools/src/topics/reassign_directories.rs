//! Moves of replicas between the log directories of a broker, for `kafka-reassign-partitions`.

use std::fmt;
use std::time::Duration;

use ottla_client::leaders::by_topic;
use ottla_client::{Client, ClientError, check};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use ottla_protocol::messages::alter_replica_log_dirs_response::AlterReplicaLogDirsResponse;
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use crate::cluster::log_dirs;
use crate::{Console, Failure};

/// Pause between attempts to start moves.
const PAUSE: Duration = Duration::from_millis(100);

/// A partition on a broker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Replica {
    pub broker: i32,
    pub name: TopicPartition,
}

impl fmt::Display for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.name, self.broker)
    }
}

/// Log directories of replicas.
pub type Directories = SortedMap<Replica, String>;

/// The current directories of all replicas of these brokers, and those that they move to.
fn find(
    client: &mut Client,
    brokers: SortedSet<i32>,
) -> Result<(Directories, Directories), ClientError> {
    let (mut current, mut future) = (Directories::new(), Directories::new());
    for broker in brokers {
        for directory in log_dirs::describe(client, broker)? {
            for topic in &directory.topics {
                for partition in &topic.partitions {
                    let name = TopicPartition::new(&*topic.name, partition.partition_index);
                    let found = if partition.is_future_key { &mut future } else { &mut current };
                    found.insert(Replica { broker, name }, directory.log_dir.to_string());
                }
            }
        }
    }
    Ok((current, future))
}

/// The current directories of the replicas of these partitions, on the brokers that are up.
pub fn current(
    client: &mut Client,
    replicas: &SortedMap<TopicPartition, Vec<i32>>,
) -> Result<Directories, ClientError> {
    let live = replicas.values().flatten().filter(|id| client.brokers().contains_key(id));
    let live = live.copied().collect();
    Ok(find(client, live)?.0)
}

fn brokers(wanted: &Directories) -> SortedSet<i32> {
    wanted.keys().map(|replica| replica.broker).collect()
}

/// The current directories of those replicas that are being moved.
pub fn active(client: &mut Client, wanted: &Directories) -> Result<Directories, ClientError> {
    let (mut current, future) = find(client, brokers(wanted))?;
    current.retain(|replica, _| wanted.contains_key(replica) && future.contains_key(replica));
    Ok(current)
}

/// Prints the state of moves; returns true if all have ended.
pub fn print_state(
    client: &mut Client,
    wanted: &Directories,
    console: &mut Console<'_>,
) -> Result<bool, Failure> {
    let (current, future) = find(client, brokers(wanted))?;
    let mut is_done = true;
    for (replica, wanted) in wanted {
        let Replica { broker, name } = replica;
        match (current.get(replica), future.get(replica)) {
            (None, _) => {
                is_done = false;
                writeln!(
                    console.out,
                    "Partition {name} is not found in any live log dir on broker {broker}. There is \
                     likely an offline log directory on the broker."
                )?;
            }
            (_, Some(future)) => {
                is_done = false;
                match future == wanted {
                    true => writeln!(
                        console.out,
                        "Reassignment of replica {replica} is still in progress."
                    )?,
                    false => writeln!(
                        console.out,
                        "Partition {name} on broker {broker} is being moved to log dir {future} \
                         instead of {wanted}."
                    )?,
                }
            }
            (Some(current), None) if current == wanted => {
                writeln!(console.out, "Reassignment of replica {replica} completed successfully.")?;
            }
            (Some(current), None) => writeln!(
                console.out,
                "Partition {name} on broker {broker} is not being moved from log dir {current} to \
                 {wanted}."
            )?,
        }
    }
    if wanted.is_empty() {
        writeln!(console.out)?;
    }
    Ok(is_done)
}

/// Starts moves. Replicas that are not on their broker yet are waited for until the timeout.
pub fn start(
    client: &mut Client,
    mut pending: Directories,
    timeout: Duration,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let deadline = client.clock().monotonic() + timeout;
    while !pending.is_empty() {
        for replica in request(client, &pending)? {
            if let Some(directory) = pending.remove(&replica) {
                let Replica { broker, name } = replica;
                writeln!(
                    console.out,
                    "Successfully started moving log directory to {directory} for replica {name} \
                     with broker {broker} "
                )?;
            }
        }
        if !pending.is_empty() && client.clock().monotonic() >= deadline {
            let s = if pending.len() == 1 { "" } else { "s" };
            let names: Vec<_> = pending.keys().map(ToString::to_string).collect();
            return Err(Failure::Printed(format!(
                "Timed out before log directory move{s} could be started for: {}",
                names.join(",")
            )));
        }
        if !pending.is_empty() {
            client.pause(PAUSE);
        }
    }
    Ok(())
}

/// Requests moves; returns the replicas that accepted theirs.
fn request(client: &mut Client, wanted: &Directories) -> Result<Vec<Replica>, Failure> {
    let mut started = Vec::new();
    for broker in brokers(wanted) {
        let mut by_directory = SortedMap::<&str, Vec<&TopicPartition>>::new();
        for (replica, directory) in wanted.iter().filter(|(replica, _)| replica.broker == broker) {
            by_directory.entry(directory).or_default().push(&replica.name);
        }
        let dirs = by_directory.into_iter().map(|(path, names)| AlterReplicaLogDir {
            path: path.into(),
            topics: by_topic(names)
                .into_iter()
                .map(|(name, partitions)| AlterReplicaLogDirTopic {
                    name: name.into(),
                    partitions,
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        });
        let request = AlterReplicaLogDirsRequest { dirs: dirs.collect(), ..Default::default() };
        let answer: AlterReplicaLogDirsResponse =
            client.retry(|client| client.call_broker(broker, &request))?;
        for topic in &answer.results {
            for partition in &topic.partitions {
                let name = TopicPartition::new(&*topic.topic_name, partition.partition_index);
                let replica = Replica { broker, name };
                match check(partition.error_code, None) {
                    Ok(()) => started.push(replica),
                    Err(error) if error.code() == Some(ErrorCode::ReplicaNotAvailable) => {}
                    Err(error) => {
                        return Err(Failure::Message(format!(
                            "Failed to alter dir for {replica}: {error}"
                        )));
                    }
                }
            }
        }
    }
    Ok(started)
}
