//! `kafka-console-consumer`: prints the records of topics.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use ottla_client::consumer::{Consumer, FetchSettings, Reset, Source};
use ottla_types::TopicPartition;

use super::console_format::{FormatOptions, JOIN_GRACE, SettingOptions, group_id};
use super::printer::Printer;
use crate::client_config::ClientConfig;
use crate::pattern::Pattern;
use crate::progress::Progress;
use crate::{Console, Failure, Given, Properties, Tool, lookup, set, stop_on_signals};

/// Prints the records of topics as they arrive.
#[derive(Debug, Parser)]
pub struct Options {
    /// The topic to read.
    #[arg(long)]
    topic: Option<String>,
    /// A regular expression of topics to read.
    #[arg(long)]
    include: Option<String>,
    /// The partition to read, from its end unless --offset says otherwise.
    #[arg(long)]
    partition: Option<i32>,
    /// An offset, earliest or latest.
    #[arg(long, default_value = "latest", allow_hyphen_values = true)]
    offset: String,
    #[command(flatten)]
    settings: SettingOptions,
    /// Old name of --command-config.
    #[arg(long = "consumer.config", value_name = "FILE")]
    consumer_config: Option<PathBuf>,
    #[command(flatten)]
    format: FormatOptions,
    /// Begins with the first record where the group has no offset.
    #[arg(long)]
    from_beginning: bool,
    /// Ends after so many records.
    #[arg(long, allow_hyphen_values = true)]
    max_messages: Option<i64>,
    /// Ends when no record comes for so many milliseconds.
    #[arg(long, allow_hyphen_values = true)]
    timeout_ms: Option<i64>,
    /// Goes on after a record that cannot be printed.
    #[arg(long)]
    skip_message_on_error: bool,
    /// The brokers to ask first.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// Accepted, without effect.
    #[arg(long)]
    enable_systest_events: bool,
    /// read_committed leaves out transactions that are open or were aborted.
    #[arg(long, default_value = "read_uncommitted")]
    isolation_level: String,
    /// The group to read with.
    #[arg(long)]
    group: Option<String>,
}

impl Tool for Options {
    const WITHOUT_EFFECT: &[&str] = &["enable-systest-events"];

    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        self.check(given)?;
        let old_file = ("consumer.config", self.consumer_config.as_deref());
        let mut properties = self.settings.read(
            self.bootstrap_server.as_deref(),
            old_file,
            &self.format,
            console,
        )?;
        let group = self.group(&properties)?;
        set(&mut properties, "group.id", group);
        let isolation = given.has("isolation-level").then_some(&self.isolation_level);
        set(&mut properties, "isolation.level", isolation);
        let mut config = ClientConfig::new(&properties);
        let format = self.format.format(&mut config, console)?;
        let usual = FetchSettings { reset: self.reset(&properties)?, ..FetchSettings::default() };
        let (settings, group) = (config.fetching(&usual)?, config.group()?);
        let source = self.source(&mut config)?;
        let client = config.client("console-consumer")?;
        stop_on_signals(&client)?;
        let mut consumer = Consumer::new(client, source, settings, group)?;
        consumer.send_heartbeats_in_background()?;
        let mut printer = Printer::new(format, self.max_messages, self.skip_message_on_error);
        let done = match self.consume(&mut consumer, &mut printer, console) {
            Err(Failure::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
                let _ = writeln!(console.err, "Unable to write to standard out, closing consumer.");
                Ok(())
            }
            done => done,
        };
        let closed = consumer.close();
        writeln!(console.err, "Processed a total of {} messages", printer.count)?;
        done?;
        Ok(closed?)
    }
}

/// The topic, or those that match the pattern. As in Kafka, internal topics do not match by default.
pub fn topics(
    topic: Option<&str>,
    pattern: Option<&str>,
    config: &mut ClientConfig,
) -> Result<Source, Failure> {
    let Some(pattern) = pattern else { return Ok(Source::Topic(topic.unwrap_or_default().into())) };
    let pattern = Pattern::new(pattern).map_err(Failure::Message)?;
    let excludes = config.flag("exclude.internal.topics")?.unwrap_or(true);
    let is_wanted =
        move |name: &str, is_internal: bool| !(excludes && is_internal) && pattern.is_match(name);
    Ok(Source::Matching(Box::new(is_wanted)))
}

impl Options {
    fn check(&self, given: &Given<'_>) -> Result<(), Failure> {
        let usage = |text: &str| Err(Failure::Usage(text.to_owned()));
        if self.topic.is_some() == self.include.is_some() {
            return usage("Exactly one of the following arguments is required: [topic], [include]");
        }
        match self.partition {
            Some(_) if self.topic.is_none() => {
                return usage("The topic is required when partition is specified.");
            }
            Some(_) if self.from_beginning && given.has("offset") => {
                return usage("Options from-beginning and offset cannot be specified together.");
            }
            None if given.has("offset") => {
                return usage("The partition is required when offset is specified.");
            }
            _ => {}
        }
        given.require(&["bootstrap-server"])?;
        if given.has("offset") && self.position().is_none() {
            return Err(Failure::Usage(format!(
                "The provided offset value '{}' is incorrect. Valid values are 'earliest', \
                 'latest', or a non-negative long.",
                self.offset
            )));
        }
        Ok(())
    }

    fn group(&self, properties: &Properties) -> Result<Option<String>, Failure> {
        let group = group_id(self.group.as_deref(), properties, "consumer.config")?;
        if group.is_some() && self.partition.is_some() {
            return Err(Failure::Usage(
                "Options group and partition cannot be specified together.".into(),
            ));
        }
        Ok(group)
    }

    /// Where partitions begin if `auto.offset.reset` is not given.
    fn reset(&self, properties: &Properties) -> Result<Reset, Failure> {
        match lookup(properties, "auto.offset.reset") {
            Some(other) if self.from_beginning && other != "earliest" => {
                Err(Failure::Message(format!(
                    "Can't simultaneously specify --from-beginning and \
                     'auto.offset.reset={other}', please remove one option"
                )))
            }
            _ if self.from_beginning => Ok(Reset::Earliest),
            _ => Ok(Reset::Latest),
        }
    }

    /// Where the partition of `--partition` begins; `None` if `--offset` is invalid.
    fn position(&self) -> Option<Result<i64, Reset>> {
        match self.offset.to_lowercase().as_str() {
            "latest" if !self.from_beginning => Some(Err(Reset::Latest)),
            "earliest" | "latest" => Some(Err(Reset::Earliest)),
            offset => offset.parse().ok().filter(|offset| *offset >= 0).map(Ok),
        }
    }

    fn source(&self, config: &mut ClientConfig) -> Result<Source, Failure> {
        match (self.topic.as_deref(), self.partition.zip(self.position())) {
            (Some(topic), Some((partition, start))) => {
                Ok(Source::Partition(TopicPartition::new(topic, partition), start))
            }
            (topic, _) => topics(topic, self.include.as_deref(), config),
        }
    }

    fn consume(
        &self,
        consumer: &mut Consumer,
        printer: &mut Printer,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let clock = Arc::clone(consumer.client().clock());
        let timeout = self.timeout_ms.and_then(|millis| u64::try_from(millis).ok());
        let timeout = timeout.map_or(Duration::MAX, Duration::from_millis);
        let start = clock.monotonic();
        let mut last_record = start;
        let mut progress = Progress::beside_output();
        while printer.wants_more() && !consumer.client().is_stopping() {
            progress.show(format_args!("{} records", printer.count));
            let now = clock.monotonic();
            if consumer.is_joining() && now < start + JOIN_GRACE {
                last_record = now;
            }
            let left = timeout.saturating_sub(now.saturating_sub(last_record));
            if left.is_zero() {
                break;
            }
            let fetched = consumer.poll(left)?;
            if !fetched.is_empty() {
                printer.print_all(fetched, consumer, console)?;
                last_record = clock.monotonic();
            }
        }
        Ok(())
    }
}
