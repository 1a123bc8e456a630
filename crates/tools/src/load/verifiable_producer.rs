//! `kafka-verifiable-producer`: produces increasing numbers, and prints which were acknowledged.

use std::path::PathBuf;

use clap::Parser;
use ottla_client::Client;
use ottla_client::producer::{NewRecord, Outcome, ProducerSettings};
use ottla_operations::write::{Producer, RecordPlace};
use ottla_types::Timestamp;
use serde::Serialize;

use super::measure::{Rate, print_event};
use crate::client_config::ClientConfig;
use crate::client_config::property::Property;
use crate::target::Arguments;
use crate::{Console, Failure, Given, Properties, Syntax, Tool, stop_on_signals};

/// Writes numbered records, and prints a line of JSON for each success or failure, so that a test
/// can check that none is lost.
#[derive(Debug, Parser)]
pub struct Options {
    /// The topic to write to.
    #[arg(long)]
    topic: String,
    /// The servers to connect to.
    #[arg(long, value_name = "HOST:PORT,...", required = true)]
    bootstrap_server: Option<String>,
    /// Number of messages; with -1, messages are produced until the process is stopped.
    #[arg(long, default_value_t = -1, allow_hyphen_values = true)]
    max_messages: i32,
    /// Maximum number of messages a second; -1 for no limit.
    #[arg(long, default_value_t = -1, allow_hyphen_values = true)]
    throughput: i32,
    /// 0, 1 or -1.
    #[arg(long, default_value_t = -1, allow_hyphen_values = true, value_parser = clap::value_parser!(i8).range(-1..=1))]
    acks: i8,
    /// Old name of --command-config.
    #[arg(long = "producer.config", value_name = "FILE")]
    producer_config: Option<PathBuf>,
    /// Property file with settings of the producer.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Timestamp of the first message; those of others are as much later as they are sent.
    #[arg(long, default_value_t = -1, allow_hyphen_values = true)]
    message_create_time: i64,
    /// A number that each value begins with, followed by a dot.
    #[arg(long, allow_hyphen_values = true)]
    value_prefix: Option<i32>,
    /// Messages have so many different keys, in turn.
    #[arg(long, allow_hyphen_values = true)]
    repeating_keys: Option<i64>,
}

/// The contents of a message.
struct Message {
    key: Option<String>,
    value: String,
}

#[derive(Serialize)]
struct Acknowledged<'m> {
    key: Option<&'m str>,
    value: &'m str,
    offset: i64,
    topic: &'m str,
    partition: i32,
}

#[derive(Serialize)]
struct Failed<'m> {
    key: Option<&'m str>,
    value: &'m str,
    topic: &'m str,
    exception: &'m str,
    message: &'m str,
}

#[derive(Serialize)]
struct Totals {
    sent: u64,
    acked: u64,
    target_throughput: i32,
    avg_throughput: f64,
}

/// An event without data.
#[derive(Serialize)]
pub struct Nothing {}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Commands("verifiable-producer");

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let mut properties = Properties::from([Property::new("acks", self.acks.to_string())]);
        if self.producer_config.is_some() {
            if self.command_config.is_some() {
                return Err(Failure::Usage(
                    "Options --producer.config and --command-config are mutually exclusive.".into(),
                ));
            }
            writeln!(
                console.err,
                "Option --producer.config has been deprecated and will be removed in a future \
                 version. Use --command-config instead."
            )?;
        }
        let file = self.producer_config.as_deref().or(self.command_config.as_deref());
        properties
            .extend(Arguments::of_kafka_tool(self.bootstrap_server.as_deref(), file).properties()?);
        let mut config = ClientConfig::new(&properties);
        let settings = config.producer(&ProducerSettings::default())?;
        let client = config.client("verifiable-producer")?;
        stop_on_signals(&client)?;
        print_event(&client, "startup_complete", &Nothing {}, console.out)?;
        let start = client.clock().monotonic();
        let mut producer = Producer::new(client, &self.topic, settings)?;
        let (sent, acked) = self.produce(&mut producer, console)?;
        let client = producer.client();
        print_event(client, "shutdown_complete", &Nothing {}, console.out)?;
        let seconds = (client.clock().monotonic() - start).as_secs_f64();
        let avg_throughput = acked as f64 / seconds;
        let totals = Totals { sent, acked, target_throughput: self.throughput, avg_throughput };
        Ok(print_event(client, "tool_data", &totals, console.out)?)
    }
}

impl Options {
    /// Returns how many messages were sent and how many acknowledged.
    fn produce(
        &self,
        producer: &mut Producer,
        console: &mut Console<'_>,
    ) -> Result<(u64, u64), Failure> {
        let most = u64::try_from(self.max_messages).unwrap_or(u64::MAX);
        let rate = Rate::new(producer.client(), f64::from(self.throughput));
        let clock = producer.client().clock().clone();
        let start = clock.wall();
        let (mut sent, mut acked, mut is_done) = (0, 0, false);
        while !is_done {
            let wait = rate.until(producer.client(), sent);
            is_done = sent >= most || producer.client().is_stopping();
            if is_done {
                producer.flush()?;
            } else if wait.is_zero() {
                let now = clock.wall();
                let time = match self.message_create_time {
                    -1 => now,
                    first => Timestamp(first.saturating_add(now.0 - start.0)),
                };
                let message = self.message(sent);
                let key = message.key.as_deref().map(str::as_bytes);
                let value = Some(message.value.as_bytes());
                producer.send(
                    &NewRecord { key, value, headers: Vec::new() },
                    time,
                    RecordPlace { partition: 0, offset: sent.cast_signed() },
                )?;
                sent += 1;
            } else {
                producer.poll(wait)?;
            }
            for outcome in producer.outcomes() {
                acked += u64::from(outcome.offset.is_ok()) * outcome.tags.len() as u64;
                self.print(producer.client(), &outcome, console)?;
            }
        }
        Ok((sent, acked))
    }

    fn message(&self, number: u64) -> Message {
        let key = self.repeating_keys.filter(|count| *count > 0);
        let value = match self.value_prefix {
            Some(prefix) => format!("{prefix}.{number}"),
            None => number.to_string(),
        };
        Message { key: key.map(|count| (number % count.cast_unsigned()).to_string()), value }
    }

    fn print(
        &self,
        client: &Client,
        outcome: &Outcome<RecordPlace>,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let (topic, partition) = (self.topic.as_str(), outcome.partition);
        for (index, place) in (0..).zip(&outcome.tags) {
            let message = self.message(place.offset.cast_unsigned());
            let (key, value) = (message.key.as_deref(), message.value.as_str());
            match &outcome.offset {
                Ok(first) => {
                    let offset = if *first < 0 { -1 } else { first + index };
                    let data = Acknowledged { key, value, topic, partition, offset };
                    print_event(client, "producer_send_success", &data, console.out)?;
                }
                Err(error) => {
                    let exception = error.code().map_or("NETWORK_EXCEPTION", |code| code.name());
                    let message = &error.to_string();
                    let data = Failed { key, value, topic, exception, message };
                    print_event(client, "producer_send_error", &data, console.out)?;
                }
            }
        }
        Ok(())
    }
}
