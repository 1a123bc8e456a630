//! `kafka-consumer-perf-test`: measures how fast records are consumed.

use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use ottla_client::consumer::{Consumer, FetchSettings, Reset};
use ottla_system::sys::random::Random;

use crate::client_config::ClientConfig;
use crate::dates::DateFormat;
use crate::records::console_consumer::topics;
use crate::target::Arguments;
use crate::{Console, Failure, Given, Tool, lookup, set};

/// Reads a number of records, and prints how fast they came.
#[derive(Debug, Parser)]
pub struct Options {
    /// The servers to connect to.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// The topic to consume.
    #[arg(long)]
    topic: Option<String>,
    /// A regular expression of topics to consume.
    #[arg(long, value_name = "REGEX")]
    include: Option<String>,
    /// The group; by default a new one.
    #[arg(long)]
    group: Option<String>,
    /// Maximum number of bytes of a partition in a response.
    #[arg(long, default_value_t = 1 << 20)]
    fetch_size: i32,
    /// A setting of the consumer; may be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    command_property: Vec<String>,
    /// Begins at the end of partitions if the group has no offsets.
    #[arg(long)]
    from_latest: bool,
    /// Accepted, without effect.
    #[arg(long)]
    socket_buffer_size: Option<i32>,
    /// Old name of --command-config.
    #[arg(long = "consumer.config", value_name = "FILE")]
    consumer_config: Option<PathBuf>,
    /// Property file with settings of the consumer.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Accepted, without effect: this consumer has no metrics.
    #[arg(long)]
    print_metrics: bool,
    /// Reports at each interval instead of at the end.
    #[arg(long)]
    show_detailed_stats: bool,
    /// Ends when no record has arrived for so many milliseconds.
    #[arg(long, default_value_t = 10_000)]
    timeout: i64,
    /// Old name of --num-records.
    #[arg(long)]
    messages: Option<i64>,
    /// Number of records to consume.
    #[arg(long)]
    num_records: Option<i64>,
    /// Milliseconds between reports.
    #[arg(long, default_value_t = 5000)]
    reporting_interval: i64,
    /// Format of times, as in Java.
    #[arg(long, default_value = "yyyy-MM-dd HH:mm:ss:SSS")]
    date_format: String,
    /// Leaves out the names of the columns.
    #[arg(long)]
    hide_header: bool,
}

/// What was consumed at a time in milliseconds.
#[derive(Clone, Copy)]
struct Progress {
    time: i64,
    records: i64,
    bytes: usize,
}

/// The ratio of a number and milliseconds as a rate per second.
fn per_second(number: f64, millis: i64) -> f64 {
    number / (millis as f64 / 1000.0)
}

fn megabytes(bytes: usize) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

impl Options {
    fn check(&self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        given.require(&["bootstrap-server"])?;
        for (one, other) in [("topic", "include"), ("messages", "num-records")] {
            if given.has(one) == given.has(other) {
                return Err(Failure::Usage(format!(
                    "Exactly one of the following arguments is required: [{one}], [{other}]"
                )));
            }
        }
        given.exclude("consumer.config", &["command-config"])?;
        if self.messages.is_some() {
            writeln!(console.err, "Warning: --messages is deprecated. Use --num-records instead.")?;
        }
        if self.consumer_config.is_some() {
            writeln!(
                console.err,
                "Warning: --consumer.config is deprecated. Use --command-config instead."
            )?;
        }
        match self.reporting_interval {
            ..=0 => Err(Failure::message("Reporting interval must be greater than 0.")),
            _ => Ok(()),
        }
    }

    fn consumer(&self, given: &Given<'_>) -> Result<Consumer, Failure> {
        let file = self.consumer_config.as_deref().or(self.command_config.as_deref());
        let arguments = Arguments::of_kafka_tool(self.bootstrap_server.as_deref(), file);
        let settings = self.command_property.clone();
        let mut properties = Arguments { settings, ..arguments }.properties()?;
        let group = self.group.as_deref().or_else(|| lookup(&properties, "group.id"));
        let new = || format!("perf-consumer-{}", Random::from_system().below(100_000));
        let group = group.map_or_else(new, str::to_owned);
        set(&mut properties, "group.id", Some(group));
        let size = given.has("fetch-size").then_some(self.fetch_size);
        set(&mut properties, "max.partition.fetch.bytes", size);
        set(&mut properties, "auto.offset.reset", self.from_latest.then_some("latest"));
        let mut config = ClientConfig::new(&properties);
        let usual = FetchSettings { reset: Reset::Earliest, ..FetchSettings::default() };
        let (settings, group) = (config.fetching(&usual)?, config.group()?);
        let source = topics(self.topic.as_deref(), self.include.as_deref(), &mut config)?;
        let client = config.client("perf-consumer-client")?;
        Ok(Consumer::new(client, source, settings, group)?)
    }
}

impl Tool for Options {
    const WITHOUT_EFFECT: &[&str] = &["socket-buffer-size", "print-metrics"];

    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        self.check(given, console)?;
        let format = DateFormat::new(&self.date_format).map_err(Failure::Message)?;
        let mut consumer = self.consumer(given)?;
        if !self.hide_header {
            let first =
                if self.show_detailed_stats { "time, threadId" } else { "start.time, end.time" };
            writeln!(
                console.out,
                "{first}, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, \
                 rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec"
            )?;
        }
        let clock = Arc::clone(consumer.client().clock());
        let start = clock.wall().0;
        // Nothing is fetched before the first rebalance has ended.
        while consumer.events().is_empty()
            && (consumer.is_joining() || clock.wall().0 - start <= self.timeout)
        {
            consumer.poll(Duration::MAX)?;
        }
        let joined = clock.wall().0 - start;
        let end = self.consume(&mut consumer, (start, joined), &format, console)?;
        let (elapsed, fetching) = (end.time - start, end.time - start - joined);
        if !self.show_detailed_stats {
            let (size, count) = (megabytes(end.bytes), end.records as f64);
            writeln!(
                console.out,
                "{}, {}, {size:.4}, {:.4}, {}, {:.4}, {joined}, {fetching}, {:.4}, {:.4}",
                format.text(start),
                format.text(end.time),
                per_second(size, elapsed),
                end.records,
                per_second(count, elapsed),
                per_second(size, fetching),
                per_second(count, fetching)
            )?;
        }
        Ok(consumer.close()?)
    }
}

impl Options {
    fn consume(
        &self,
        consumer: &mut Consumer,
        (start, joined): (i64, i64),
        format: &DateFormat,
        console: &mut Console<'_>,
    ) -> Result<Progress, Failure> {
        let clock = Arc::clone(consumer.client().clock());
        let most = self.num_records.or(self.messages).unwrap_or_default();
        let mut now = Progress { time: clock.wall().0, records: 0, bytes: 0 };
        let mut last = Progress { time: start, ..now };
        let (mut last_record, mut joining) = (now.time, joined);
        let mut progress = crate::progress::Progress::new(!self.show_detailed_stats);
        while now.records < most && now.time - last_record <= self.timeout {
            progress.show(format_args!("{} of {most} records", now.records));
            for mut fetched in consumer.poll(Duration::MAX)? {
                fetched.read(|record, _| {
                    now.records += 1;
                    now.bytes += record.key.map_or(0, <[u8]>::len);
                    now.bytes += record.value.map_or(0, <[u8]>::len);
                    Ok::<_, Failure>(true)
                })?;
                consumer.advance(&fetched);
                last_record = clock.wall().0;
            }
            now.time = clock.wall().0;
            if now.time - last.time >= self.reporting_interval && now.records > last.records {
                if self.show_detailed_stats {
                    print_progress(&last, &now, joining, format, console.out)?;
                }
                (last, joining) = (now, 0);
            }
        }
        drop(progress);
        if now.records < most {
            writeln!(
                console.out,
                "WARNING: Exiting before consuming the expected number of records: timeout ({} ms) \
                 exceeded. You can use the --timeout option to increase the timeout.",
                self.timeout
            )?;
        }
        Ok(now)
    }
}

fn print_progress(
    last: &Progress,
    now: &Progress,
    joining: i64,
    format: &DateFormat,
    out: &mut dyn Write,
) -> io::Result<()> {
    let elapsed = now.time - last.time;
    let fetching = elapsed - joining;
    let (size, count) = (megabytes(now.bytes - last.bytes), (now.records - last.records) as f64);
    let fetched = |number| if fetching <= 0 { 0.0 } else { per_second(number, fetching) };
    writeln!(
        out,
        "{}, 0, {:.4}, {:.4}, {}, {:.4}, {joining}, {fetching}, {:.4}, {:.4}",
        format.text(now.time),
        megabytes(now.bytes),
        per_second(size, elapsed),
        now.records,
        per_second(count, elapsed),
        fetched(size),
        fetched(count)
    )
}
