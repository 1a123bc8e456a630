//! `kafka-e2e-latency`: measures the time from a producer to a consumer.

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use ottla_client::Client;
use ottla_client::consumer::{Consumer, FetchSettings, Source};
use ottla_client::producer::{NewRecord, ProducerSettings};
use ottla_operations::plan::Mode;
use ottla_operations::topics::NewTopic;
use ottla_operations::topics::requests::create_one;
use ottla_operations::write::{Producer, RecordPlace};
use ottla_system::sys::random::Random;
use ottla_types::Sort as _;

use crate::client_config::ClientConfig;
use crate::target::Arguments;
use crate::{Console, Failure, Given, Tool, set};

/// How long a record may take.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Sends one record at a time, and measures how long each takes to reach a consumer.
#[derive(Debug, Parser)]
pub struct Options {
    /// The old form without names: server, topic, number of records, acks, record size and
    /// optionally a property file.
    #[arg(value_name = "ARGUMENT", num_args = 0..)]
    positional: Vec<String>,
    /// The servers to connect to.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// The topic to use.
    #[arg(long)]
    topic: Option<String>,
    /// Number of records, which are sent one after another.
    #[arg(long, allow_hyphen_values = true)]
    num_records: Option<i32>,
    /// 1 or all.
    #[arg(long, allow_hyphen_values = true)]
    producer_acks: Option<String>,
    /// Size of values in bytes.
    #[arg(long, allow_hyphen_values = true)]
    record_size: Option<i32>,
    /// Size of keys in bytes.
    #[arg(long, default_value_t = 0, allow_hyphen_values = true)]
    record_key_size: i32,
    /// Size of the keys of headers.
    #[arg(long, default_value_t = 0, allow_hyphen_values = true)]
    record_header_key_size: i32,
    /// Size of the values of headers; -1 for null.
    #[arg(long, default_value_t = 0, allow_hyphen_values = true)]
    record_header_size: i32,
    /// Number of headers of each record.
    #[arg(long, default_value_t = 0, allow_hyphen_values = true)]
    num_headers: i32,
    /// Property file with settings of the client.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

impl Options {
    /// Fills the options from arguments without names.
    fn with_positional(mut self, console: &mut Console<'_>) -> Result<Self, Failure> {
        let [server, topic, count, acks, size, file @ ..] = &self.positional[..] else {
            return match self.positional.len() {
                0 => Ok(self),
                count => Err(wrong_count(count)),
            };
        };
        if file.len() > 1 {
            return Err(wrong_count(self.positional.len()));
        }
        let number = |text: &String, flag: &str| {
            let wrong =
                |_| Failure::Usage(format!("Cannot parse argument '{text}' of option {flag}"));
            text.parse().map(Some).map_err(wrong)
        };
        let (count, size) = (number(count, "num-records")?, number(size, "record-size")?);
        let (server, topic, acks) = (server.clone(), topic.clone(), acks.clone());
        self.command_config = file.first().map(PathBuf::from);
        (self.bootstrap_server, self.topic, self.producer_acks) =
            (Some(server), Some(topic), Some(acks));
        (self.num_records, self.record_size) = (count, size);
        writeln!(
            console.err,
            "WARNING: Positional argument usage is deprecated and will be removed in Apache Kafka \
             5.0. Please use named arguments instead: --bootstrap-server, --topic, --num-records, \
             --producer-acks, --record-size, --command-config"
        )?;
        Ok(self)
    }

    fn check(&self, given: &Given<'_>) -> Result<(), Failure> {
        if self.positional.is_empty() {
            given.require(&[
                "bootstrap-server",
                "topic",
                "num-records",
                "producer-acks",
                "record-size",
            ])?;
        }
        let wrong = [
            (
                !matches!(self.producer_acks.as_deref(), Some("1" | "all")),
                "Invalid value for --producer-acks. Latency testing requires synchronous \
                 acknowledgement. Please use '1' or 'all'.",
            ),
            (
                self.num_records.is_some_and(|count| count <= 0),
                "Value for --num-records must be a positive integer.",
            ),
            (
                self.record_size.is_some_and(|size| size < 0),
                "Value for --record-size must be a non-negative integer.",
            ),
            (
                self.record_key_size < 0,
                "Value for --record-key-size must be a non-negative integer.",
            ),
            (
                self.record_header_key_size < 0,
                "Value for --record-header-key-size must be a non-negative integer.",
            ),
            (
                self.record_header_size < -1,
                "Value for --record-header-size must be a non-negative integer or -1 for null header \
                 value.",
            ),
            (self.num_headers < 0, "Value for --num-headers must be a non-negative integer."),
        ];
        match wrong.iter().find(|(is_wrong, _)| *is_wrong) {
            Some((_, reason)) => Err(Failure::Usage((*reason).to_owned())),
            None => Ok(()),
        }
    }

    /// A record whose parts are beginnings of `letters`.
    fn record<'l>(&self, letters: &'l [u8]) -> NewRecord<'l> {
        let bytes = |size: i32| letters.get(..usize::try_from(size).ok()?);
        let header = |_| {
            (bytes(self.record_header_key_size).unwrap_or_default(), bytes(self.record_header_size))
        };
        NewRecord {
            // A key of no bytes is not null.
            key: bytes(self.record_key_size),
            value: bytes(self.record_size.unwrap_or(0)),
            headers: (0..self.num_headers).map(header).collect(),
        }
    }
}

fn wrong_count(count: usize) -> Failure {
    Failure::Message(format!(
        "Invalid number of arguments. Expected 5 or 6 positional arguments, but got {count}. Usage: \
         bootstrap-server topic num-records producer-acks record-size [optional] command-config"
    ))
}

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let options = self.with_positional(console)?;
        options.check(given)?;
        let file = options.command_config.as_deref();
        let mut properties =
            Arguments::of_kafka_tool(options.bootstrap_server.as_deref(), file).properties()?;
        set(&mut properties, "acks", options.producer_acks.as_ref());
        let mut config = ClientConfig::new(&properties);
        let producing = config.producer(&ProducerSettings::default())?;
        let fetching = config.fetching(&FetchSettings::default())?;
        let mut client = config.client("e2e-latency")?;
        let topic = options.topic.as_deref().unwrap_or_default();
        if !client.topics()?.iter().any(|known| known.name.as_deref() == Some(topic)) {
            writeln!(
                console.out,
                "Topic \"{topic}\" does not exist. Will create topic with 1 partition(s) and \
                 replication factor = 1"
            )?;
            create(&mut client, topic).inspect_err(|_| {
                let _ = writeln!(console.out, "Creation of topic {topic} failed");
            })?;
        }
        let mut consumer =
            Consumer::new(client.fork(), Source::Topic(topic.into()), fetching, None)?;
        options.measure(&mut Producer::new(client, topic, producing)?, &mut consumer, console)
    }
}

fn create(client: &mut Client, name: &str) -> Result<(), Failure> {
    let topic =
        NewTopic { partitions: Some(1), replication_factor: Some(1), ..NewTopic::named(name) };
    Ok(create_one(client, &topic, Mode::Run).map(drop)?)
}

impl Options {
    fn measure(
        &self,
        producer: &mut Producer,
        consumer: &mut Consumer,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        producer.connect()?;
        let clock = producer.client().clock().clone();
        let deadline = clock.monotonic() + TIMEOUT;
        while !consumer.is_positioned() {
            if clock.monotonic() >= deadline {
                return Err(Failure::message("Timed out waiting for the ends of the partitions"));
            }
            consumer.poll(Duration::MAX)?;
        }
        let sizes = [self.record_key_size, self.record_header_key_size, self.record_header_size];
        let longest = sizes.into_iter().chain(self.record_size).max().unwrap_or(0);
        let mut letters = vec![0; usize::try_from(longest).unwrap_or(0)];
        let random = Random::from_seed(0);
        let mut latencies = Vec::new();
        for number in 0..self.num_records.unwrap_or(0) {
            letters.fill(b'A' + u8::try_from(random.below(26)).unwrap_or(0));
            let record = self.record(&letters);
            let begin = clock.monotonic();
            producer.send(&record, clock.wall(), RecordPlace::of_number(0))?;
            producer.flush()?;
            producer.outcomes().into_iter().try_for_each(|outcome| outcome.offset.map(drop))?;
            expect(consumer, &record, begin + TIMEOUT)?;
            let elapsed = clock.monotonic() - begin;
            if number % 1000 == 0 {
                writeln!(console.out, "{number}\t{:?}", elapsed.as_secs_f64() * 1000.0)?;
            }
            latencies.push(elapsed);
        }
        let total: Duration = latencies.iter().sum();
        let mean = total.as_secs_f64() * 1000.0 / latencies.len() as f64;
        latencies.order();
        let percentile = |thousandths: usize| {
            latencies.get(latencies.len() * thousandths / 1000).map_or(0, Duration::as_millis)
        };
        writeln!(console.out, "Avg latency: {mean:.4} ms")?;
        writeln!(
            console.out,
            "Percentiles: 50th = {}, 99th = {}, 99.9th = {}",
            percentile(500),
            percentile(990),
            percentile(999)
        )?;
        Ok(())
    }
}

/// Waits for one record, which must be this one.
fn expect(
    consumer: &mut Consumer,
    sent: &NewRecord<'_>,
    deadline: Duration,
) -> Result<(), Failure> {
    let mut has_arrived = false;
    while !has_arrived {
        if consumer.client().clock().monotonic() >= deadline {
            return Err(Failure::message(
                "poll() timed out before finding a result (timeout:[60000ms])",
            ));
        }
        for mut fetched in consumer.poll(Duration::MAX)? {
            fetched.read(|record, _| {
                let headers = record.headers.iter().collect();
                if std::mem::replace(&mut has_arrived, true) {
                    Err(Failure::message("Only one result was expected during this test."))
                } else if (NewRecord { key: record.key, value: record.value, headers }) != *sent {
                    Err(Failure::message("The record read did not match the record sent"))
                } else {
                    Ok(true)
                }
            })?;
            consumer.advance(&fetched);
        }
    }
    Ok(())
}
