//! `ottla consume`: prints the records of a topic as text or JSON.

use std::io::{self, IsTerminal as _};
use std::sync::Arc;
use std::time::Duration;

use clap::{Parser, value_parser};

use super::console_format::Format;
use super::decoding::Decoding;
use super::printer::Printer;
use super::range::{Bounds, Offsets};
use super::text_format::TextFormat;
use super::topic_options::{TopicOptions, check_partition, separator};
use crate::client::Client;
use crate::client::consumer::{Consumer, FetchSettings, Reset, Source};
use crate::client::groups::committed;
use crate::client_config::ClientConfig;
use crate::dates::past_millis;
use crate::progress::Progress;
use crate::schemas::Decoder;
use crate::schemas::options::RegistryOption;
use crate::sys::clock::wall_now;
use crate::types::TopicPartition;
use crate::{Console, Failure, Given, Properties, Syntax, Tool, set, stop_on_signals};

/// The search for the last records keeps the offset of each in memory.
const MAX_LAST: i64 = 1_000_000;

/// Print the records of a topic from its start, and wait for more.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  ottla consume orders --last 10 --verbose
  ottla consume orders --decode
  ottla consume orders --stop-at-end --json > orders.jsonl")]
pub struct Options {
    #[command(flatten)]
    topic: TopicOptions,
    /// Where to begin: start, end, or an offset. The offsets of a group come first.
    #[arg(short, long, group = "from", value_parser = offset, allow_negative_numbers = true)]
    offset: Option<String>,
    /// Begins at a time: 10m, 2h30m, 7d, 2026-01-31T12:00Z, or milliseconds since 1970.
    #[arg(long, group = "from", value_name = "TIME", value_parser = time)]
    since: Option<i64>,
    /// Begins with the last N records of each partition.
    #[arg(long, group = "from", value_name = "N")]
    #[arg(value_parser = value_parser!(u32).range(..=MAX_LAST))]
    last: Option<u32>,
    /// Stops after the records that are there now.
    #[arg(short = 'e', long)]
    stop_at_end: bool,
    /// Stops after N records.
    #[arg(short = 'n', long, value_name = "N", value_parser = value_parser!(i64).range(0..))]
    max_records: Option<i64>,
    /// Reads only these partitions.
    #[arg(short, long, value_name = "N,...", value_delimiter = ',')]
    partition: Vec<i32>,
    /// Continues at the offsets of this group, and commits what was printed.
    #[arg(short, long, value_name = "NAME")]
    group: Option<String>,
    /// Prints the key and this text before each value; '\t' is a tab.
    #[arg(short = 'K', long, group = "format", value_name = "TEXT", value_parser = separator)]
    key_separator: Option<String>,
    /// Also prints partition, offset, time, key and headers.
    #[arg(short, long, group = "format")]
    verbose: bool,
    /// Prints each record as a line of JSON, which `ottla produce --json` reads.
    #[arg(long, group = "format")]
    json: bool,
    /// Prints keys and values that have a schema as JSON; --schema-registry implies it.
    #[arg(short, long)]
    decode: bool,
    #[command(flatten)]
    registry: RegistryOption,
}

/// A number, or a value of `auto.offset.reset`.
fn offset(text: &str) -> Result<String, &'static str> {
    match (text, text.parse::<i64>()) {
        ("start" | "beginning" | "earliest", _) => Ok("earliest".into()),
        ("end" | "latest", _) => Ok("latest".into()),
        (_, Ok(0..)) => Ok(text.into()),
        _ => Err("expected start, end or an offset; for the last records, use --last"),
    }
}

fn time(text: &str) -> Result<i64, &'static str> {
    past_millis(text, wall_now())
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Native;

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let mut config = ClientConfig::new(&self.properties()?);
        let decodes = self.decode || self.registry.is_given();
        let registry = decodes.then(|| self.registry.client(&mut config)).transpose()?;
        let mut consumer = self.consumer(config, console)?;
        stop_on_signals(consumer.client())?;
        let format = match self.json {
            true => Format::Json,
            false => Format::Text(TextFormat {
                key_separator: self.key_separator.clone(),
                is_verbose: self.verbose,
                escapes: io::stdout().is_terminal(),
            }),
        };
        let mut printer = Printer::new(format, self.max_records, false);
        let clock = Arc::clone(consumer.client().clock());
        let decoder = registry.map(|registry| Decoder::new(registry, &self.topic.name, clock));
        printer.decoding = decoder.map(Decoding::new);
        let done = self.consume(&mut consumer, &mut printer, console);
        let closed = consumer.commit_and_leave();
        done?;
        if self.stop_at_end && consumer.has_gap() {
            return Err(Failure::told("Records were deleted meanwhile, so this is no exact copy."));
        }
        closed?.map_or(Ok(()), |line| Err(Failure::Told(line)))?;
        printer.decoding.map_or(Ok(()), |decoding| decoding.finish(console.err))
    }
}

impl Options {
    fn exact_offset(&self) -> Option<i64> {
        self.offset.as_ref()?.parse().ok()
    }

    fn properties(&self) -> Result<Properties, Failure> {
        let mut all = Properties::new();
        // Otherwise a copy of a topic would turn aborted records into real ones.
        set(&mut all, "isolation.level", Some("read_committed"));
        all.extend(self.topic.properties()?);
        set(&mut all, "group.id", self.group.as_ref());
        let reset = self.offset.as_ref().filter(|_| self.exact_offset().is_none());
        set(&mut all, "auto.offset.reset", reset);
        Ok(all)
    }

    /// A consumer that knows where to begin and to end.
    fn consumer(
        &self,
        mut config: ClientConfig,
        console: &mut Console<'_>,
    ) -> Result<Consumer, Failure> {
        let usual =
            FetchSettings { reset: Reset::Earliest, creates_topics: false, ..Default::default() };
        let settings = config.fetching(&usual)?;
        let group = config.group()?;
        let seeks = self.exact_offset().or(self.since).is_some() || self.last.is_some();
        if group.is_some() && (seeks || !self.partition.is_empty()) {
            return Err(Failure::Usage(
                "a group (--group or group.id) has its own partitions and offsets, so it cannot be \
                 used with --partition, --since, --last or --offset N. `ottla consumer-groups \
                 --reset-offsets` moves it"
                    .into(),
            ));
        }
        let mut client = self.topic.client(config, "ottla-consume")?;
        let names = self.partitions(&mut client)?;
        let bounds = Bounds::look_up(&mut client, &names, settings.read_committed, console.err)?;
        let starts = match &group {
            Some(group) => {
                for (name, committed) in committed(&mut client, &group.id)? {
                    bounds.check(&name, committed.offset, console.err);
                }
                Offsets::new()
            }
            None => self.starts(&mut client, &bounds, &settings, console)?,
        };
        let source = if self.partition.is_empty() { Source::Topic } else { Source::Ranges };
        let mut consumer = Consumer::new(client, source(self.topic.name.clone()), settings, group)?;
        starts.into_iter().for_each(|(name, offset)| consumer.seek(name, offset));
        if self.stop_at_end {
            consumer.stop_at(bounds.ends);
        }
        Ok(consumer)
    }

    fn partitions(&self, client: &mut Client) -> Result<Vec<TopicPartition>, Failure> {
        let topic = self.topic.name.as_str();
        let count = self.topic.look_up(client, true)?.ok_or_else(|| {
            Failure::Told(format!(
                "Topic '{topic}' does not exist. `ottla topics --list` shows all."
            ))
        })?;
        for partition in &self.partition {
            check_partition(*partition, count).map_err(Failure::Usage)?;
        }
        let wanted =
            (0..count).filter(|it| self.partition.is_empty() || self.partition.contains(it));
        Ok(wanted.map(|partition| TopicPartition::new(topic, partition)).collect())
    }

    fn starts(
        &self,
        client: &mut Client,
        bounds: &Bounds,
        settings: &FetchSettings,
        console: &mut Console<'_>,
    ) -> Result<Offsets, Failure> {
        match settings.reset {
            _ if let Some(offset) = self.exact_offset() => bounds.at(offset, console.err),
            _ if let Some(millis) = self.since => bounds.since(client, millis),
            _ if let Some(count) = self.last => {
                Ok(bounds.last(client, &self.topic.name, settings, count)?)
            }
            Reset::Earliest => Ok(bounds.nearest(0)),
            Reset::Latest => Ok(bounds.ends.clone()),
            Reset::ByDuration(millis) => bounds.since(client, (wall_now().0 - millis).max(0)),
            Reset::None => Err(Failure::Usage("auto.offset.reset=none needs an --offset".into())),
        }
    }

    fn consume(
        &self,
        consumer: &mut Consumer,
        printer: &mut Printer,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let clock = Arc::clone(consumer.client().clock());
        let timeout = consumer.client().api_timeout();
        let mut progress = Progress::beside_output();
        let mut last_fetched = clock.monotonic();
        while printer.wants_more() {
            let count = printer.count;
            match consumer.remaining() {
                Some(0) => break,
                Some(left) => progress.show(format_args!("{count} records, up to {left} to go")),
                None => progress.show(format_args!("{count} records")),
            }
            if consumer.client().is_stopping() {
                // A script must not take a part of the topic for all of it.
                return match self.stop_at_end {
                    true => Err(Failure::told("Stopped before the end of the topic.")),
                    false => Ok(()),
                };
            }
            if self.stop_at_end && clock.monotonic().saturating_sub(last_fetched) > timeout {
                let cause = match consumer.is_joining() {
                    true => "The group has given this member no partitions.",
                    false => "A leader may be down, or the topic deleted.",
                };
                return Err(Failure::Told(format!(
                    "The end of the topic was not reached: nothing arrived for {timeout:?}. {cause}"
                )));
            }
            let fetched = consumer.poll(Duration::MAX)?;
            if !fetched.is_empty() {
                printer.print_all(fetched, consumer, console)?;
                last_fetched = clock.monotonic();
            }
        }
        Ok(())
    }
}
