//! `kafka-producer-perf-test`: measures how fast records are produced.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{Args, Parser, ValueEnum};
use ottla_client::producer::{NewRecord, Producer, ProducerSettings};
use ottla_system::sys::random::Random;
use ottla_types::{Sort as _, uuid_text};

use super::measure::Rate;
use crate::client_config::ClientConfig;
use crate::client_config::property::{Property, Source};
use crate::target::{Arguments, SERVERS_SETTING};
use crate::text_file::read_text;
use crate::{Console, Failure, Given, Properties, Syntax, Tool};

/// Writes a number of records, and prints throughput and latency. With a transactional id or a
/// transaction duration, it writes them in transactions.
#[derive(Debug, Parser)]
pub struct Options {
    /// The servers to connect to.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// The topic to write to.
    #[arg(long)]
    topic: String,
    /// Number of records.
    #[arg(long, allow_hyphen_values = true)]
    num_records: i64,
    #[command(flatten)]
    payload: Payload,
    /// Separates records in --payload-file; a new line if it is missing.
    #[arg(long, default_value = "\\n")]
    payload_delimiter: String,
    /// Maximum number of records a second; -1 for no limit.
    #[arg(long, allow_hyphen_values = true)]
    throughput: f64,
    /// Old name of --command-property.
    #[arg(long, num_args = 1.., value_name = "KEY=VALUE")]
    producer_props: Option<Vec<String>>,
    /// Settings of the producer.
    #[arg(long, num_args = 1.., value_name = "KEY=VALUE")]
    command_property: Option<Vec<String>>,
    /// Old name of --command-config.
    #[arg(long = "producer.config", value_name = "FILE")]
    producer_config: Option<PathBuf>,
    /// Property file with settings of the producer.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Accepted, without effect: this producer has no metrics.
    #[arg(long)]
    print_metrics: bool,
    /// Produce in transactions with this id.
    #[arg(long)]
    transactional_id: Option<String>,
    /// Milliseconds after which a transaction is committed; 3000 if only an id is given.
    #[arg(long, allow_hyphen_values = true)]
    transaction_duration_ms: Option<i64>,
    /// Number of records at the beginning that a second summary leaves out.
    #[arg(long, default_value_t = 0, allow_hyphen_values = true)]
    warmup_records: i64,
    /// Milliseconds between reports.
    #[arg(long, default_value_t = 5000, allow_hyphen_values = true)]
    reporting_interval: i64,
    /// Number of different keys, for --key-distribution range and random.
    #[arg(long, allow_hyphen_values = true)]
    record_key_range: Option<i64>,
    /// The keys of records: none, all in turn, or random ones.
    #[arg(long, value_enum, default_value_t = Keys::None)]
    key_distribution: Keys,
    /// The same number selects the same keys and payloads again.
    #[arg(long, default_value_t = 0, allow_hyphen_values = true)]
    random_seed: i64,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Payload {
    /// Size of records in bytes.
    #[arg(long, allow_hyphen_values = true)]
    record_size: Option<i64>,
    /// File with the records to choose from.
    #[arg(long, value_name = "FILE")]
    payload_file: Option<PathBuf>,
    /// Records are numbers from 0.
    #[arg(long)]
    payload_monotonic: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Keys {
    None,
    Range,
    Random,
}

/// Number of latencies of which percentiles are taken.
const SAMPLES: i64 = 500_000;
const DEFAULT_TRANSACTION_MS: i64 = 3000;

impl Options {
    fn check(&self, given: &Given<'_>) -> Result<(), Failure> {
        let has_properties = self.command_property.is_some() || self.producer_props.is_some();
        let has_file = self.command_config.is_some() || self.producer_config.is_some();
        let is_keyed = self.key_distribution != Keys::None;
        let wrong = [
            (self.num_records <= 0, "--num-records should be greater than zero."),
            (
                self.warmup_records >= self.num_records,
                "The value for --warmup-records must be strictly fewer than the number of records \
                 in the test, --num-records.",
            ),
            (
                self.payload.record_size.is_some_and(|size| size <= 0),
                "--record-size should be greater than zero.",
            ),
            (
                !given.has("bootstrap-server") && !has_properties && !has_file,
                "At least one of --bootstrap-server, --command-property, --producer-props, \
                 --producer.config or --command-config must be specified.",
            ),
            (
                self.command_property.is_some() && self.producer_props.is_some(),
                "--command-property and --producer-props cannot be specified together.",
            ),
            (
                self.command_config.is_some() && self.producer_config.is_some(),
                "--command-config and --producer.config cannot be specified together.",
            ),
            (
                self.transaction_duration_ms.is_some_and(|duration| duration <= 0),
                "--transaction-duration-ms should be greater than zero.",
            ),
            (self.reporting_interval <= 0, "--reporting-interval should be greater than zero."),
            (
                self.record_key_range.is_some_and(|range| range <= 0),
                "--record-key-range should be greater than zero.",
            ),
            (
                is_keyed && self.record_key_range.is_none(),
                "--record-key-range is required when --key-distribution is 'range' or 'random'.",
            ),
            (
                !is_keyed && self.record_key_range.is_some(),
                "--key-distribution must be 'range' or 'random' when --record-key-range is \
                 specified.",
            ),
        ];
        match wrong.iter().find(|(is_wrong, _)| *is_wrong) {
            Some((_, reason)) => Err(Failure::Usage((*reason).to_owned())),
            None => Ok(()),
        }
    }

    /// The settings of the producer from all options.
    fn properties(&self, console: &mut Console<'_>) -> Result<Properties, Failure> {
        for (old, new, is_given) in [
            ("--producer-props", "--command-property", self.producer_props.is_some()),
            ("--producer.config", "--command-config", self.producer_config.is_some()),
        ] {
            if is_given {
                writeln!(
                    console.err,
                    "Option {old} has been deprecated and will be removed in a future version. Use \
                     {new} instead."
                )?;
            }
        }
        let file = self.command_config.as_deref().or(self.producer_config.as_deref());
        let settings = self.command_property.clone().or_else(|| self.producer_props.clone());
        let settings = settings.unwrap_or_default();
        if let Some(wrong) = settings.iter().find(|pair| pair.split('=').count() != 2) {
            return Err(Failure::Message(format!("Invalid property: {wrong}")));
        }
        let arguments = Arguments::of_kafka_tool(self.bootstrap_server.as_deref(), file);
        let mut properties = Arguments { settings, ..arguments }.properties()?;
        let mut set = |key: &str, value: String| properties.push(Property::new(key, value));
        if let Some(id) = &self.transactional_id {
            set("transactional.id", id.clone());
        } else if self.transaction_duration_ms.is_some() {
            let id = uuid_text(Random::from_system().uuid());
            set("transactional.id", format!("performance-producer-{id}"));
        }
        Ok(properties)
    }
}

impl Tool for Options {
    const WITHOUT_EFFECT: &[&str] = &["print-metrics"];
    const SYNTAX: Syntax = Syntax::Commands("kafka-producer-perf-test");

    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        self.check(given)?;
        let payloads = self.payloads(console)?;
        let properties = self.properties(console)?;
        let mut config = ClientConfig::new(&properties);
        if !given.has("bootstrap-server") && config.source(SERVERS_SETTING) == Source::Default {
            return Err(ottla_client::ClientError::NoServers.into());
        }
        let mut settings = config.producer(&ProducerSettings::default())?;
        config.transactions(&mut settings)?;
        let client = config.client("perf-producer-client")?;
        let transaction = settings
            .transactional_id
            .is_some()
            .then(|| self.transaction_duration_ms.unwrap_or(DEFAULT_TRANSACTION_MS));
        let mut producer = Producer::new(client, &self.topic, settings)?;
        producer.connect()?;
        self.measure(&mut producer, (&payloads, transaction), console)
    }
}

/// A record that was produced.
struct Sent {
    time: i64,
    bytes: usize,
    /// It was produced after the warm-up.
    is_steady: bool,
}

impl Options {
    fn payloads(&self, console: &mut Console<'_>) -> Result<Vec<Vec<u8>>, Failure> {
        let Some(path) = &self.payload.payload_file else { return Ok(Vec::new()) };
        let shown = std::path::absolute(path).unwrap_or_else(|_| path.clone());
        writeln!(console.out, "Reading payloads from: {}", shown.display())?;
        let payloads = read_payloads(path, &self.payload_delimiter)?;
        writeln!(console.out, "Number of records read: {}", payloads.len())?;
        Ok(payloads)
    }

    fn measure(
        &self,
        producer: &mut Producer<Sent>,
        (payloads, transaction): (&[Vec<u8>], Option<i64>),
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let warmup = self.warmup_records.max(0);
        if warmup > 0 {
            writeln!(
                console.out,
                "Warmup first {warmup} records. Steady state results will print after the complete \
                 test summary."
            )?;
        }
        let clock = producer.client().clock().clone();
        let rate = Rate::new(producer.client(), self.throughput);
        let random = Random::from_seed(self.random_seed.cast_unsigned());
        let mut stats =
            Stats::new(self.num_records, self.reporting_interval, clock.wall().0, false);
        let mut steady: Option<Stats> = None;
        let mut begun = None;
        for number in 0..self.num_records {
            let value = self.value(number, payloads, &random);
            let key = self.key(number, &random);
            if number == warmup && warmup > 0 {
                let count = self.num_records - warmup;
                let interval = self.reporting_interval;
                steady = Some(Stats::new(count, interval, clock.wall().0, true));
                stats.is_silent = true;
            }
            while let wait = rate.until(producer.client(), number.cast_unsigned())
                && !wait.is_zero()
            {
                producer.poll(wait)?;
                count_outcomes(producer, &mut stats, &mut steady, console)?;
            }
            let now = clock.wall();
            let is_steady = warmup > 0 && number >= warmup;
            let sent = Sent { time: now.0, bytes: value.len(), is_steady };
            let record =
                NewRecord { key: key.as_deref(), value: Some(&value), headers: Vec::new() };
            producer.send(&record, now, sent)?;
            let is_due = transaction.is_some_and(|it| now.0 - *begun.get_or_insert(now.0) >= it);
            if is_due || number + 1 == self.num_records {
                producer.commit()?;
                begun = None;
            }
            count_outcomes(producer, &mut stats, &mut steady, console)?;
        }
        for stats in [Some(stats), steady].into_iter().flatten() {
            stats.print_total(clock.wall().0, console.out)?;
        }
        Ok(())
    }

    fn value(&self, number: i64, payloads: &[Vec<u8>], random: &Random) -> Vec<u8> {
        if let Some(size) = self.payload.record_size {
            let size = usize::try_from(size).unwrap_or(0);
            let mut value = Vec::with_capacity(size + 8);
            while value.len() < size {
                // A random number has enough bits for several letters.
                let mut bits = random.below(26u64.pow(8));
                for _ in 0..8 {
                    value.push(b'A' + u8::try_from(bits % 26).unwrap_or(0));
                    bits /= 26;
                }
            }
            value.truncate(size);
            return value;
        }
        let index = random.below(payloads.len().max(1) as u64);
        let chosen = usize::try_from(index).ok().and_then(|index| payloads.get(index));
        chosen.cloned().unwrap_or_else(|| number.to_string().into_bytes())
    }

    fn key(&self, number: i64, random: &Random) -> Option<Vec<u8>> {
        let range = self.record_key_range.unwrap_or(1);
        let key = match self.key_distribution {
            Keys::None => return None,
            Keys::Range => number % range,
            Keys::Random => random.below(range.cast_unsigned()).cast_signed(),
        };
        Some(key.to_string().into_bytes())
    }
}

/// Counts acknowledged records. After an error the tool goes on, as Kafka's does.
fn count_outcomes(
    producer: &mut Producer<Sent>,
    stats: &mut Stats,
    steady: &mut Option<Stats>,
    console: &mut Console<'_>,
) -> io::Result<()> {
    for outcome in producer.outcomes() {
        if let Err(error) = &outcome.offset {
            writeln!(console.err, "{} record(s) failed: {error}", outcome.tags.len())?;
            continue;
        }
        let now = producer.client().clock().wall().0;
        for sent in outcome.tags {
            let steady = steady.as_mut().filter(|_| sent.is_steady);
            for stats in [Some(&mut *stats), steady].into_iter().flatten() {
                stats.record(now - sent.time, sent.bytes, now, console.out)?;
            }
        }
    }
    Ok(())
}

fn read_payloads(path: &Path, delimiter: &str) -> Result<Vec<Vec<u8>>, Failure> {
    let text = if path.exists() { read_text(path)? } else { String::new() };
    if text.is_empty() {
        return Err(Failure::message("File does not exist or empty file provided."));
    }
    let delimiter = if delimiter == "\\n" { "\n" } else { delimiter };
    let text = text.trim_suffix(delimiter);
    Ok(text.split(delimiter).map(|payload| payload.as_bytes().to_vec()).collect())
}

/// Latencies of acknowledged records, in milliseconds.
struct Stats {
    start: i64,
    interval: i64,
    is_steady: bool,
    /// Does not print reports.
    is_silent: bool,
    /// One of so many latencies is kept.
    sampling: i64,
    latencies: Vec<i64>,
    total: Sum,
    /// Since the last report.
    window: Sum,
    window_start: i64,
}

#[derive(Clone, Copy, Default)]
struct Sum {
    count: i64,
    bytes: usize,
    latency: i64,
    longest: i64,
}

impl Sum {
    fn add(&mut self, latency: i64, bytes: usize) {
        self.count += 1;
        self.bytes += bytes;
        self.latency += latency;
        self.longest = self.longest.max(latency);
    }

    /// Records and megabytes a second, and the mean latency.
    fn rates(&self, elapsed_ms: i64) -> (f64, f64, f64) {
        let seconds = elapsed_ms as f64 / 1000.0;
        let megabytes = self.bytes as f64 / f64::from(1 << 20);
        (self.count as f64 / seconds, megabytes / seconds, self.latency as f64 / self.count as f64)
    }
}

impl Stats {
    fn new(records: i64, interval: i64, now: i64, is_steady: bool) -> Self {
        Self {
            start: now,
            interval,
            is_steady,
            is_silent: false,
            sampling: records / records.clamp(1, SAMPLES),
            latencies: Vec::new(),
            total: Sum::default(),
            window: Sum::default(),
            window_start: now,
        }
    }

    fn record(
        &mut self,
        latency: i64,
        bytes: usize,
        now: i64,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        if self.total.count % self.sampling.max(1) == 0 {
            self.latencies.push(latency);
        }
        self.total.add(latency, bytes);
        self.window.add(latency, bytes);
        let elapsed = now - self.window_start;
        if elapsed < self.interval {
            return Ok(());
        }
        if self.is_steady && self.total.count == self.window.count {
            writeln!(out, "In steady state.")?;
        }
        if !self.is_silent {
            let (records, megabytes, latency) = self.window.rates(elapsed);
            writeln!(
                out,
                "{} records sent, {records:.1} records/sec ({megabytes:.2} MB/sec), {latency:.1} ms \
                 avg latency, {:.1} ms max latency.",
                self.window.count, self.window.longest as f64
            )?;
        }
        (self.window, self.window_start) = (Sum::default(), now);
        Ok(())
    }

    fn print_total(mut self, now: i64, out: &mut dyn Write) -> io::Result<()> {
        self.latencies.order();
        let percentile = |thousandths: usize| {
            let index = self.latencies.len() * thousandths / 1000;
            self.latencies.get(index).copied().unwrap_or_default()
        };
        let (records, megabytes, latency) = self.total.rates((now - self.start).max(1));
        writeln!(
            out,
            "{}{} records sent, {records:.6} records/sec ({megabytes:.2} MB/sec), {latency:.2} ms avg \
             latency, {:.2} ms max latency, {} ms 50th, {} ms 95th, {} ms 99th, {} ms 99.9th.",
            self.total.count,
            if self.is_steady { " steady state" } else { "" },
            self.total.longest as f64,
            percentile(500),
            percentile(950),
            percentile(990),
            percentile(999)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_has_rates_and_percentiles() {
        let (mut stats, mut out) = (Stats::new(1000, 600, 0, false), Vec::new());
        for latency in 0..1000 {
            stats.record(latency, 1 << 20, latency, &mut out).unwrap();
        }
        stats.print_total(2000, &mut out).unwrap();
        let text = String::from_utf8(out).unwrap();
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(
            lines,
            [
                "601 records sent, 1001.7 records/sec (1001.67 MB/sec), 300.0 ms avg latency, \
                 600.0 ms max latency.",
                "1000 records sent, 500.000000 records/sec (500.00 MB/sec), 499.50 ms avg latency, \
                 999.00 ms max latency, 500 ms 50th, 950 ms 95th, 990 ms 99th, 999 ms 99.9th."
            ]
        );
    }
}
