//! `kafka-verifiable-consumer`: consumes a topic, and prints what it received and committed.

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use ottla_client::Client;
use ottla_client::consumer::{Consumer, Event, FetchSettings, Source};
use ottla_client::fetch::Fetched;
use ottla_types::{SortedMap, SortedSet, TopicPartition};
use serde::Serialize;

use super::measure::print_event;
use super::verifiable_producer::Nothing;
use crate::client_config::ClientConfig;
use crate::target::Arguments;
use crate::{Console, Failure, Given, Syntax, Tool, set, stop_on_signals};

/// Reads a topic in a group, and prints a line of JSON for each assignment, poll and commit, so
/// that a test can check them.
#[derive(Debug, Parser)]
pub struct Options {
    /// The servers to connect to.
    #[arg(long, value_name = "HOST:PORT,...", required = true)]
    bootstrap_server: Option<String>,
    /// The topic to read.
    #[arg(long)]
    topic: String,
    /// The protocol of the group: classic or consumer.
    #[arg(long, default_value = "classic")]
    group_protocol: String,
    /// The assignor of the broker, with the protocol consumer: uniform or range.
    #[arg(long)]
    group_remote_assignor: Option<String>,
    /// The group.
    #[arg(long)]
    group_id: String,
    /// Makes the consumer a static member with this id.
    #[arg(long)]
    group_instance_id: Option<String>,
    /// Number of messages; with -1, messages are consumed until the process is stopped.
    #[arg(long, default_value_t = -1, allow_hyphen_values = true)]
    max_messages: i32,
    /// The session timeout in milliseconds.
    #[arg(long)]
    session_timeout: Option<i32>,
    /// Prints each message.
    #[arg(long)]
    verbose: bool,
    /// Commits offsets every five seconds instead of after each fetch.
    #[arg(long)]
    enable_autocommit: bool,
    /// Accepted, without effect.
    #[arg(long)]
    close_timeout: Option<i32>,
    /// earliest, latest or none: where partitions without an offset begin.
    #[arg(long, default_value = "earliest")]
    reset_policy: String,
    /// The class that assigns partitions: RangeAssignor, RoundRobinAssignor or
    /// CooperativeStickyAssignor.
    #[arg(long, default_value = "org.apache.kafka.clients.consumer.RangeAssignor")]
    assignment_strategy: String,
    /// Old name of --command-config.
    #[arg(long = "consumer.config", value_name = "FILE")]
    consumer_config: Option<PathBuf>,
    /// Property file with settings of the consumer.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

#[derive(Serialize)]
struct Partition<'p> {
    topic: &'p str,
    partition: i32,
}

#[derive(Serialize)]
struct Partitions<'p> {
    partitions: Vec<Partition<'p>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Range {
    topic: String,
    partition: i32,
    count: i64,
    min_offset: i64,
    max_offset: i64,
}

#[derive(Serialize)]
struct Consumed<'r> {
    count: i64,
    partitions: &'r [Range],
}

#[derive(Serialize)]
struct Message<'m> {
    key: Option<&'m str>,
    value: Option<&'m str>,
    topic: &'m str,
    partition: i32,
    offset: i64,
}

#[derive(Serialize)]
struct Offset<'p> {
    topic: &'p str,
    partition: i32,
    offset: i64,
}

#[derive(Serialize)]
struct Committed<'p> {
    offsets: Vec<Offset<'p>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    success: bool,
}

impl Tool for Options {
    const WITHOUT_EFFECT: &[&str] = &["close-timeout"];
    const SYNTAX: Syntax = Syntax::Commands("verifiable-consumer");

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        self.check(console)?;
        let mut consumer = self.consumer()?;
        stop_on_signals(consumer.client())?;
        print_event(consumer.client(), "startup_complete", &Nothing {}, console.out)?;
        let done = self.consume(&mut consumer, console);
        let is_stopped = consumer.client().is_stopping();
        if is_stopped {
            print_event(consumer.client(), "shutdown_requested", &Nothing {}, console.out)?;
        }
        let closed = consumer.close();
        print_rebalances(&mut consumer, console)?;
        print_event(consumer.client(), "shutdown_complete", &Nothing {}, console.out)?;
        if !is_stopped {
            print_event(consumer.client(), "shutdown_requested", &Nothing {}, console.out)?;
        }
        done?;
        Ok(closed?)
    }
}

fn print_rebalances(consumer: &mut Consumer, console: &mut Console<'_>) -> Result<(), Failure> {
    consumer.events().iter().try_for_each(|event| match event {
        Event::Revoked(names) => {
            print_partitions(consumer.client(), "partitions_revoked", names, console)
        }
        Event::Assigned(names) => {
            print_partitions(consumer.client(), "partitions_assigned", names, console)
        }
    })
}

fn print_partitions(
    client: &Client,
    event: &str,
    names: &SortedSet<TopicPartition>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let partitions =
        names.iter().map(|name| Partition { topic: &name.topic, partition: name.partition });
    let partitions = Partitions { partitions: partitions.collect() };
    Ok(print_event(client, event, &partitions, console.out)?)
}

impl Options {
    fn check(&self, console: &mut Console<'_>) -> Result<(), Failure> {
        if self.consumer_config.is_some() {
            if self.command_config.is_some() {
                return Err(Failure::Usage(
                    "Options --consumer.config and --command-config are mutually exclusive.".into(),
                ));
            }
            writeln!(
                console.err,
                "Option --consumer.config has been deprecated and will be removed in a future \
                 version. Use --command-config instead."
            )?;
        }
        Ok(())
    }

    fn consumer(&self) -> Result<Consumer, Failure> {
        let file = self.consumer_config.as_deref().or(self.command_config.as_deref());
        let mut all =
            Arguments::of_kafka_tool(self.bootstrap_server.as_deref(), file).properties()?;
        set(&mut all, "group.id", Some(&self.group_id));
        set(&mut all, "group.instance.id", self.group_instance_id.as_ref());
        set(&mut all, "session.timeout.ms", self.session_timeout);
        set(&mut all, "enable.auto.commit", Some(self.enable_autocommit));
        set(&mut all, "auto.offset.reset", Some(&self.reset_policy));
        set(&mut all, "group.protocol", Some(&self.group_protocol));
        set(&mut all, "group.remote.assignor", self.group_remote_assignor.as_ref());
        let is_classic = self.group_protocol.eq_ignore_ascii_case("classic");
        let strategy = is_classic.then_some(&self.assignment_strategy);
        set(&mut all, "partition.assignment.strategy", strategy);
        let mut config = ClientConfig::new(&all);
        let (settings, group) = (config.fetching(&FetchSettings::default())?, config.group()?);
        let client = config.client("verifiable-consumer")?;
        Ok(Consumer::new(client, Source::Topic(self.topic.clone()), settings, group)?)
    }

    fn consume(&self, consumer: &mut Consumer, console: &mut Console<'_>) -> Result<(), Failure> {
        let most = u64::try_from(self.max_messages).unwrap_or(u64::MAX);
        let mut count = 0;
        while count < most && !consumer.client().is_stopping() {
            let (mut ranges, all) = (Vec::new(), consumer.poll(Duration::MAX)?);
            print_rebalances(consumer, console)?;
            for mut fetched in all {
                let range = self.take(consumer.client(), &mut fetched, most - count, console)?;
                consumer.advance(&fetched);
                count += range.as_ref().map_or(0, |range| range.count.cast_unsigned());
                ranges.extend(range);
            }
            if !ranges.is_empty() {
                let all = ranges.iter().map(|range| range.count).sum();
                let consumed = Consumed { count: all, partitions: &ranges };
                print_event(consumer.client(), "records_consumed", &consumed, console.out)?;
                if !self.enable_autocommit {
                    commit(consumer, &ranges, console)?;
                    print_rebalances(consumer, console)?;
                }
            }
        }
        Ok(())
    }

    /// Takes at most so many records of a partition.
    fn take(
        &self,
        client: &Client,
        fetched: &mut Fetched,
        limit: u64,
        console: &mut Console<'_>,
    ) -> Result<Option<Range>, Failure> {
        let TopicPartition { topic, partition } = &fetched.name.clone();
        let mut range: Option<Range> = None;
        fetched.read(|record, _| {
            let offset = record.offset.0;
            let range = range.get_or_insert_with(|| Range {
                topic: topic.to_string(),
                partition: *partition,
                count: 0,
                min_offset: offset,
                max_offset: offset,
            });
            if range.count.cast_unsigned() >= limit {
                return Ok(false);
            }
            (range.count, range.max_offset) = (range.count + 1, offset);
            if self.verbose {
                let text = |bytes: Option<&[u8]>| {
                    bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned())
                };
                let (key, value) = (text(record.key), text(record.value));
                let message = Message {
                    key: key.as_deref(),
                    value: value.as_deref(),
                    topic,
                    partition: *partition,
                    offset,
                };
                print_event(client, "record_data", &message, console.out)?;
            }
            Ok::<_, Failure>(true)
        })?;
        Ok(range.filter(|range| range.count > 0))
    }
}

/// Commits what was consumed, and prints the result.
fn commit(
    consumer: &mut Consumer,
    ranges: &[Range],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let error = consumer.commit()?.map(|error| error.to_string());
    let ends: SortedMap<_, _> = ranges
        .iter()
        .map(|range| ((&range.topic, range.partition), range.max_offset + 1))
        .collect();
    let offsets = ends.into_iter();
    let offsets = offsets.map(|((topic, partition), offset)| Offset { topic, partition, offset });
    let offsets = offsets.collect();
    let committed = Committed { offsets, success: error.is_none(), error };
    Ok(print_event(consumer.client(), "offsets_committed", &committed, console.out)?)
}
