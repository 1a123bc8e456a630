//! `kafka-transactions`: shows transactions, and ends those that hang.

use std::fmt::Display;

use clap::{Parser, Subcommand};
use ottla_client::{Client, ClientError, transactions};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_producers_response::ProducerState;
use ottla_protocol::messages::list_transactions_request::ListTransactionsRequest;
use ottla_types::{KAFKA_VERSION, SortedMap, SortedSet, TopicPartition};

use crate::{Connect, Console, Failure, Given, Syntax, Tool, table};

/// Shows transactions and their producers, and finds and aborts those that hang.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    connect: Connect,
    /// Prints the version and exits.
    #[arg(long, short)]
    version: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List transactions.
    List {
        /// Only transactions that are open for longer than this, in milliseconds.
        #[arg(long, allow_hyphen_values = true, value_name = "MS")]
        duration_filter: Option<i64>,
        /// Only transactional ids that match this regular expression.
        #[arg(long, value_name = "REGEX")]
        transactional_id_pattern: Option<String>,
    },
    /// Shows one transactional id: its producer, its state and its partitions.
    Describe {
        /// The transactional id.
        #[arg(long)]
        transactional_id: String,
    },
    /// Shows the producers that a partition knows, and where their open transactions begin.
    DescribeProducers {
        /// Ask this replica instead of the leader.
        #[arg(long)]
        broker_id: Option<i32>,
        /// The topic.
        #[arg(long)]
        topic: String,
        /// The partition.
        #[arg(long)]
        partition: i32,
    },
    /// Abort a hanging transaction.
    Abort {
        /// The topic.
        #[arg(long)]
        topic: String,
        /// The partition.
        #[arg(long)]
        partition: i32,
        /// The first offset of the transaction. It is sufficient for brokers since Kafka 3.0.
        #[arg(long)]
        start_offset: Option<i64>,
        /// The producer's id, for older brokers.
        #[arg(long)]
        producer_id: Option<i64>,
        /// The producer's epoch, for older brokers.
        #[arg(long)]
        producer_epoch: Option<i16>,
        /// The epoch of the coordinator, for older brokers.
        #[arg(long, allow_hyphen_values = true)]
        coordinator_epoch: Option<i32>,
    },
    /// Find hanging transactions.
    FindHanging {
        /// Only partitions with a replica on this broker.
        #[arg(long)]
        broker_id: Option<i32>,
        /// Transactions that are open for longer than this hang, in minutes.
        #[arg(long, default_value_t = 15)]
        max_transaction_timeout: i32,
        /// Only this topic.
        #[arg(long)]
        topic: Option<String>,
        /// Only this partition of the topic.
        #[arg(long)]
        partition: Option<i32>,
    },
    /// Abort the open transaction of a transactional id, and fence its producer.
    #[command(name = "forceTerminateTransaction")]
    ForceTerminate {
        /// The transactional id.
        #[arg(long = "transactionalId")]
        transactional_id: String,
    },
}

/// Converts an error to a message that begins with `what`.
fn failed(what: impl Display) -> impl FnOnce(ClientError) -> Failure {
    move |error| {
        Failure::Message(format!("{what}: {error}. Enable debug logging for additional detail."))
    }
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Commands("kafka-transactions.sh");

    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        if self.version {
            return Ok(writeln!(console.out, "{KAFKA_VERSION}")?);
        }
        if !given.has("bootstrap-server") {
            return Err(Failure::Usage("argument --bootstrap-server is required".into()));
        }
        let mut client = self.connect.client("adminclient-1")?;
        let client = &mut client;
        match self.command {
            Command::List { duration_filter, transactional_id_pattern } => {
                let request = ListTransactionsRequest {
                    duration_filter: duration_filter.unwrap_or(-1),
                    transactional_id_pattern: transactional_id_pattern.map(Into::into),
                    ..Default::default()
                };
                print_list(client, &request, console)
            }
            Command::Describe { transactional_id } => describe(client, &transactional_id, console),
            Command::DescribeProducers { broker_id, topic, partition } => {
                let name = TopicPartition::new(topic, partition);
                describe_producers(client, &name, broker_id, console)
            }
            Command::Abort { topic, partition, start_offset: Some(start), .. } => {
                abort_from(client, &TopicPartition::new(topic, partition), start)
            }
            Command::Abort {
                topic,
                partition,
                producer_id,
                producer_epoch,
                coordinator_epoch,
                ..
            } => {
                let (id, epoch, coordinator) =
                    identified(producer_id, producer_epoch, coordinator_epoch)?;
                abort(client, &TopicPartition::new(topic, partition), (id, epoch), coordinator)
            }
            Command::FindHanging { broker_id, max_transaction_timeout, topic, partition } => {
                if topic.is_none() && broker_id.is_none() {
                    return Err(Failure::message(
                        "The `find-hanging` command requires either --topic or --broker-id to \
                         limit the scope of the search",
                    ));
                }
                if partition.is_some() && topic.is_none() {
                    return Err(Failure::message(
                        "The --partition argument requires --topic to be provided",
                    ));
                }
                let names = partitions(client, topic.as_deref(), partition, broker_id)?;
                let hanging = hanging(client, &names, broker_id, max_transaction_timeout)?;
                print_hanging(client, &hanging, console)
            }
            Command::ForceTerminate { transactional_id } => {
                transactions::terminate(client, &transactional_id).map_err(failed(format!(
                    "Failed to force terminate transactionalId `{transactional_id}`"
                )))
            }
        }
    }
}

/// What identifies a transaction for brokers before Kafka 3.0: producer id, its epoch, and that of the
/// coordinator.
fn identified(
    producer_id: Option<i64>,
    producer_epoch: Option<i16>,
    coordinator_epoch: Option<i32>,
) -> Result<(i64, i16, i32), Failure> {
    let missing = |flag| move || Failure::Message(format!("Missing required argument {flag}"));
    let producer_id = producer_id.ok_or_else(|| {
        Failure::message(
            "The transaction to abort must be identified either with --start-offset (for brokers on \
             3.0 or above) or with --producer-id, --producer-epoch, and --coordinator-epoch (for \
             older brokers)",
        )
    })?;
    let producer_epoch = producer_epoch.ok_or_else(missing("--producer-epoch"))?;
    let coordinator_epoch = coordinator_epoch.ok_or_else(missing("--coordinator-epoch"))?;
    Ok((producer_id, producer_epoch, coordinator_epoch.max(0)))
}

fn print_list(
    client: &mut Client,
    request: &ListTransactionsRequest,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let listed =
        transactions::list(client, request).map_err(failed("Failed to list transactions"))?;
    let rows = listed.iter().map(|(coordinator, listed)| {
        [
            listed.transactional_id.to_string(),
            coordinator.to_string(),
            listed.producer_id.to_string(),
            listed.transaction_state.to_string(),
        ]
    });
    let names = ["TransactionalId", "Coordinator", "ProducerId", "TransactionState"];
    Ok(table::print(names, &rows.collect::<Vec<_>>(), console.out)?)
}

fn describe(client: &mut Client, id: &str, console: &mut Console<'_>) -> Result<(), Failure> {
    let (coordinator, state) = transactions::describe(client, id).map_err(failed(format!(
        "Failed to describe transaction state of transactional-id `{id}`"
    )))?;
    let start = Some(state.transaction_start_time_ms).filter(|start| *start >= 0);
    let now = client.clock().wall().0;
    let text = |time: Option<i64>| time.map_or_else(|| "None".to_owned(), |time| time.to_string());
    let partitions = state
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|index| format!("{}-{index}", topic.topic)));
    let row = [
        coordinator.to_string(),
        id.to_owned(),
        state.producer_id.to_string(),
        state.producer_epoch.to_string(),
        state.transaction_state.to_string(),
        state.transaction_timeout_ms.to_string(),
        text(start),
        text(start.map(|start| now.saturating_sub(start))),
        partitions.collect::<Vec<_>>().join(","),
    ];
    let names = [
        "CoordinatorId",
        "TransactionalId",
        "ProducerId",
        "ProducerEpoch",
        "TransactionState",
        "TransactionTimeoutMs",
        "CurrentTransactionStartTimeMs",
        "TransactionDurationMs",
        "TopicPartitions",
    ];
    Ok(table::print(names, &[row], console.out)?)
}

/// The producers of one partition.
fn producers_of(
    client: &mut Client,
    name: &TopicPartition,
    broker: Option<i32>,
) -> Result<Vec<ProducerState>, ClientError> {
    let mut found = transactions::producers(client, &SortedSet::from([name.clone()]), broker)?;
    found.remove(name).unwrap_or_else(|| Err(ErrorCode::UnknownTopicOrPartition.into()))
}

fn describe_producers(
    client: &mut Client,
    name: &TopicPartition,
    broker: Option<i32>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let asked = broker.map_or_else(|| "leader".to_owned(), |broker| format!("broker {broker}"));
    let producers = producers_of(client, name, broker)
        .map_err(failed(format!("Failed to describe producers for partition {name} on {asked}")))?;
    let rows = producers.iter().map(|producer| {
        let start = Some(producer.current_txn_start_offset).filter(|start| *start >= 0);
        [
            producer.producer_id.to_string(),
            producer.producer_epoch.to_string(),
            producer.coordinator_epoch.to_string(),
            producer.last_sequence.to_string(),
            producer.last_timestamp.to_string(),
            start.map_or_else(|| "None".to_owned(), |start| start.to_string()),
        ]
    });
    let names = [
        "ProducerId",
        "ProducerEpoch",
        "LatestCoordinatorEpoch",
        "LastSequence",
        "LastTimestamp",
        "CurrentTransactionStartOffset",
    ];
    Ok(table::print(names, &rows.collect::<Vec<_>>(), console.out)?)
}

/// Aborts the transaction that begins at this offset.
fn abort_from(client: &mut Client, name: &TopicPartition, start: i64) -> Result<(), Failure> {
    let producers = producers_of(client, name, None)
        .map_err(failed(format!("Failed to validate producer state for partition {name}")))?;
    let producer = producers.iter().find(|producer| producer.current_txn_start_offset == start);
    let producer = producer.filter(|_| start >= 0).ok_or_else(|| {
        Failure::Message(format!(
            "Could not find any open transactions starting at offset {start} on partition {name}"
        ))
    })?;
    let epoch = i16::try_from(producer.producer_epoch).unwrap_or(-1);
    abort(client, name, (producer.producer_id, epoch), producer.coordinator_epoch.max(0))
}

fn abort(
    client: &mut Client,
    name: &TopicPartition,
    (id, epoch): (i64, i16),
    coordinator_epoch: i32,
) -> Result<(), Failure> {
    transactions::abort(client, name, (id, epoch), coordinator_epoch).map_err(failed(format!(
        "Failed to abort transaction AbortTransactionSpec(topicPartition={name}, producerId={id}, \
         producerEpoch={epoch}, coordinatorEpoch={coordinator_epoch})"
    )))
}

/// The partitions to search for hanging transactions.
fn partitions(
    client: &mut Client,
    topic: Option<&str>,
    partition: Option<i32>,
    broker: Option<i32>,
) -> Result<SortedSet<TopicPartition>, Failure> {
    if let (Some(topic), Some(partition)) = (topic, partition) {
        return Ok(SortedSet::from([TopicPartition::new(topic, partition)]));
    }
    let topics = match topic {
        Some(topic) => {
            client.describe_topics(&[topic]).map_err(failed("Failed to describe 1 topics"))
        }
        None => client.topics().map_err(failed("Failed to list topics")),
    }?;
    let names = topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter().filter(|partition| {
            broker.is_none_or(|broker| partition.replica_nodes.contains(&broker))
        });
        partitions.map(|partition| {
            TopicPartition::new(
                topic.name.as_deref().unwrap_or_default(),
                partition.partition_index,
            )
        })
    });
    Ok(names.collect())
}

/// Transactions that are open for too long and unknown to their coordinators.
fn hanging(
    client: &mut Client,
    names: &SortedSet<TopicPartition>,
    broker: Option<i32>,
    minutes: i32,
) -> Result<Vec<(TopicPartition, ProducerState)>, Failure> {
    let count = names.len();
    let asked = broker.map_or_else(|| "Optional.empty".to_owned(), |id| format!("Optional[{id}]"));
    let what = format!("Failed to describe producers for {count} partitions on broker {asked}");
    let longest = i64::from(minutes) * 60_000;
    let now = client.clock().wall().0;
    let mut open = Vec::new();
    let found = transactions::producers(client, names, broker).map_err(failed(&what))?;
    for (name, producers) in found {
        let producers = producers.map_err(failed(&what))?.into_iter().filter(|producer| {
            producer.current_txn_start_offset >= 0
                && now.saturating_sub(producer.last_timestamp) > longest
        });
        open.extend(producers.map(|producer| (name.clone(), producer)));
    }
    let ids: SortedSet<i64> = open.iter().map(|(_, producer)| producer.producer_id).collect();
    if ids.is_empty() {
        return Ok(open);
    }
    let request = ListTransactionsRequest {
        producer_id_filters: ids.iter().copied().collect(),
        ..Default::default()
    };
    let listed = transactions::list(client, &request)
        .map_err(failed(format!("Failed to list transactions for {} producers", ids.len())))?;
    // The partitions of the transactions that coordinators know, by producer.
    let mut known = SortedMap::new();
    for (_, listed) in &listed {
        let described = match transactions::describe(client, &listed.transactional_id) {
            Err(error) if error.code() == Some(ErrorCode::TransactionalIdNotFound) => continue,
            described => described.map_err(failed("Failed to describe transactions"))?,
        };
        let partitions: SortedSet<_> = described
            .1
            .topics
            .iter()
            .flat_map(|topic| {
                topic.partitions.iter().map(|index| TopicPartition::new(&*topic.topic, *index))
            })
            .collect();
        known.insert(listed.producer_id, partitions);
    }
    open.retain(|(name, producer)| {
        known.get(&producer.producer_id).is_none_or(|partitions| !partitions.contains(name))
    });
    Ok(open)
}

fn print_hanging(
    client: &Client,
    hanging: &[(TopicPartition, ProducerState)],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let now = client.clock().wall().0;
    let rows = hanging.iter().map(|(name, producer)| {
        [
            name.topic.to_string(),
            name.partition.to_string(),
            producer.producer_id.to_string(),
            producer.producer_epoch.to_string(),
            producer.coordinator_epoch.to_string(),
            producer.current_txn_start_offset.to_string(),
            producer.last_timestamp.to_string(),
            (now.saturating_sub(producer.last_timestamp) / 60_000).to_string(),
        ]
    });
    let names = [
        "Topic",
        "Partition",
        "ProducerId",
        "ProducerEpoch",
        "CoordinatorEpoch",
        "StartOffset",
        "LastTimestamp",
        "Duration(min)",
    ];
    Ok(table::print(names, &rows.collect::<Vec<_>>(), console.out)?)
}
