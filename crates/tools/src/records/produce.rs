//! `ottla produce`: writes lines of text or JSON to a topic.

use std::cell::OnceCell;
use std::io::{self, IsTerminal as _};
use std::ops::Range;
use std::time::Duration;

use clap::{Parser, value_parser};

use super::json_lines::{JsonRecord, MAX_EXPANSION};
use super::line_writer::{BUFFER_BYTES, LineInput, OnRefusal, write_lines};
use super::lines::cut;
use super::topic_options::{TopicOptions, check_partition, separator};
use crate::client::producer::{NewRecord, Producer, ProducerSettings};
use crate::client_config::ClientConfig;
use crate::escape::visible;
use crate::protocol::ErrorCode;
use crate::schemas::Encoder;
use crate::schemas::options::EncodingOptions;
use crate::types::Timestamp;
use crate::{Console, Failure, Given, Syntax, Tool, lookup, set};

/// Brokers do not tell whether they are creating a topic, so only time does.
const CREATION_TIMEOUT: Duration = Duration::from_secs(3);
/// Timestamps that are in early 1970, but would be after 2001 if they counted seconds.
const LIKELY_SECONDS: Range<i64> = 1_000_000_000..10_000_000_000;

/// Write each line of the standard input to a topic.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  echo hello | ottla produce orders --key alice --header source=shop
  ottla produce orders --subject orders-value < values.jsonl
  ottla produce orders --json < orders.jsonl")]
pub struct Options {
    #[command(flatten)]
    topic: TopicOptions,
    /// The key of all records.
    #[arg(short, long)]
    key: Option<String>,
    /// Each line is a key, this text, and a value; '\t' is a tab.
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = separator)]
    #[arg(conflicts_with_all = ["key", "json"])]
    key_separator: Option<String>,
    /// A header of all records; may be repeated.
    #[arg(short = 'H', long, value_name = "NAME=VALUE")]
    header: Vec<String>,
    /// The partition of all records; by default the key decides.
    #[arg(short, long, value_name = "N", value_parser = value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Each line is a record as `ottla consume --json` prints it: {"key": "a", "value": "b"}.
    #[arg(long)]
    json: bool,
    /// Lets the key decide, and not the field "partition".
    #[arg(long, requires = "json", conflicts_with_all = ["partition", "key_separator"])]
    repartition: bool,
    /// Compresses batches.
    #[arg(short = 'z', long, value_name = "CODEC")]
    #[arg(value_parser = ["none", "gzip", "snappy", "lz4", "zstd"])]
    compression: Option<String>,
    #[command(flatten)]
    encoding: EncodingOptions,
    /// The first line whose timestamp seems to count seconds.
    #[arg(skip)]
    line_with_seconds: OnceCell<usize>,
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Native;

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        if self.header.iter().any(|text| !text.contains('=')) {
            return Err(Failure::Usage("--header takes NAME=VALUE".into()));
        }
        let mut properties = self.topic.properties()?;
        set(&mut properties, "compression.type", self.compression.as_ref());
        let mut config = ClientConfig::new(&properties);
        let usual = ProducerSettings { buffer_memory: BUFFER_BYTES, ..Default::default() };
        let mut settings = config.producer(&usual)?;
        let encoders = self.encoding.encoders(&self.topic.name, &mut config)?;
        let expansion = if self.json || !encoders.is_empty() { MAX_EXPANSION } else { 1 };
        let max_len = settings.max_request_size.saturating_mul(expansion);
        let mut client = self.topic.client(config, "ottla-produce")?;
        let is_new = self.topic.look_up(&mut client, false)?.is_none();
        if is_new && lookup(&properties, "max.block.ms").is_none() {
            settings.max_block = CREATION_TIMEOUT;
        }
        let topic = &self.topic.name;
        let mut producer = Producer::new(client, topic, settings)?;
        producer.connect().map_err(|error| match error.code() {
            Some(ErrorCode::UnknownTopicOrPartition) if is_new => Failure::Told(format!(
                "Topic '{topic}' does not exist, and the broker has not created it. Run `ottla \
                 topics --create --topic {topic}`."
            )),
            _ => error.into(),
        })?;
        if is_new {
            let _ = writeln!(console.err, "Created topic {topic}.");
        }
        if let Some(partition) = self.partition {
            check_partition(partition, producer.partition_count()).map_err(Failure::Usage)?;
        }
        if io::stdin().is_terminal() {
            let _ = writeln!(console.err, "Type one record on each line. Ctrl-D ends the input.");
        }
        let input = LineInput {
            topic,
            max_len,
            on_refusal: OnRefusal::FailAtEnd,
            send: &|producer, line, number, now| self.send(producer, &encoders, line, number, now),
        };
        let written = write_lines(producer, input, console.err);
        if let Some(number) = self.line_with_seconds.get() {
            let _ = writeln!(
                console.err,
                "Warning: the timestamp of line {number} is in 1970, so retention may soon delete the \
                 record. Timestamps count milliseconds, not seconds."
            );
        }
        let count = written?;
        if io::stderr().is_terminal() {
            let plural = if count == 1 { "" } else { "s" };
            writeln!(console.err, "Wrote {count} record{plural} to {topic}.")?;
        }
        Ok(())
    }
}

impl Options {
    fn send(
        &self,
        producer: &mut Producer<usize>,
        encoders: &[Encoder],
        line: &[u8],
        number: usize,
        mut timestamp: Timestamp,
    ) -> Result<(), Failure> {
        let invalid = |reason: &str| {
            Failure::Told(format!(
                "Line {number}: {reason}. Nothing was written from this line on."
            ))
        };
        let line = match (number, line) {
            (1, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) => {
                return Err(invalid(
                    "the input is UTF-16; convert it with `iconv -f utf-16 -t utf-8`",
                ));
            }
            (1, [0xef, 0xbb, 0xbf, line @ ..]) | (_, line) => line,
        };
        // With a key separator, such as a tab, a line of blanks can be a record.
        let is_blank = match &self.key_separator {
            Some(_) => line.is_empty(),
            None => self.json && line.trim_ascii().is_empty(),
        };
        if is_blank || (!encoders.is_empty() && line.trim_ascii().is_empty()) {
            return Ok(());
        }
        let parsed;
        let mut buffers = [Vec::new(), Vec::new()];
        let mut partition = self.partition;
        let mut record = if self.json {
            parsed = JsonRecord::parse(line).map_err(|reason| invalid(&reason))?;
            timestamp = parsed.timestamp.map_or(timestamp, Timestamp);
            if LIKELY_SECONDS.contains(&timestamp.0) {
                let _ = self.line_with_seconds.set(number);
            }
            partition = partition.or_else(|| parsed.partition.filter(|_| !self.repartition));
            parsed.record()
        } else if let Some(separator) = &self.key_separator {
            let (key, value) = cut(line, separator.as_bytes())
                .ok_or_else(|| invalid(&format!("the key separator {separator:?} is missing")))?;
            NewRecord { key: Some(key), value: Some(value), headers: Vec::new() }
        } else {
            NewRecord { value: Some(line), ..NewRecord::default() }
        };
        if let Some(partition) = partition {
            check_partition(partition, producer.partition_count()).map_err(|reason| {
                invalid(&format!("{reason}. --repartition lets the key decide"))
            })?;
        }
        record.key = self.key.as_deref().map(str::as_bytes).or(record.key);
        let headers = self.header.iter().filter_map(|text| text.split_once('='));
        record.headers.extend(headers.map(|(key, value)| (key.as_bytes(), Some(value.as_bytes()))));
        for (encoder, buffer) in encoders.iter().zip(&mut buffers) {
            encoder.encode(&mut record, buffer).map_err(|reason| invalid(&visible(&reason)))?;
        }
        Ok(producer.send_to(partition, &record, timestamp, number)?)
    }
}
