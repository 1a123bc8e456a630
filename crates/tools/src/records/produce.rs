//! `ottla produce`: writes lines, JSON documents or files to a topic.

use std::cell::{Cell, OnceCell, RefCell};
use std::io::{self, IsTerminal as _, Write as _};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, value_parser};
use serde::de::IgnoredAny;

use super::copy_target::{CopyTarget, METADATA_MAX_AGE, highest_partition};
use super::json_lines::{JsonRecord, MAX_EXPANSION};
use super::line_writer::{BUFFER_BYTES, LineInput, OnRefusal, Unit, has_cr_lines, write_lines};
use super::lines::cut;
use super::topic_options::{ClusterOptions, check_partition, look_up, separator};
use crate::client::Client;
use crate::client::producer::{NewRecord, Producer, ProducerSettings};
use crate::client_config::ClientConfig;
use crate::escape::visible;
use crate::progress::Messages;
use crate::protocol::ErrorCode;
use crate::schemas::copier::Copier;
use crate::schemas::options::{EncodingOptions, Registry};
use crate::schemas::{Encoder, Notation, Part};
use crate::sys::os::terminal::{CONVERT_UTF16, END_OF_INPUT};
use crate::types::Timestamp;
use crate::{Console, Failure, Given, Syntax, Tool, lookup, set};

/// Brokers do not tell whether they are creating a topic, so only time does.
const CREATION_TIMEOUT: Duration = Duration::from_secs(3);
/// Timestamps that are in early 1970, but would be after 2001 if they counted seconds.
const LIKELY_SECONDS: Range<i64> = 1_000_000_000..10_000_000_000;

/// Write each line of the standard input to a topic; or each JSON document, or file.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  echo hello | ottla produce orders --key alice --header source=shop
  ottla produce orders --documents < order.json
  ottla produce orders --subject orders-value < values.jsonl
  ottla consume orders -b old:9092 -e --json |
    ottla produce orders --json --schemas-from http://old:8081")]
pub struct Options {
    /// The name of the topic.
    #[arg(value_name = "TOPIC", required_unless_present = "topic")]
    name: Option<String>,
    /// The same as an option.
    #[arg(short, long, conflicts_with = "name")]
    topic: Option<String>,
    #[command(flatten)]
    cluster: ClusterOptions,
    /// Each JSON document of the input is a record, however many lines it has.
    #[arg(long, group = "framing", conflicts_with = "key_separator")]
    documents: bool,
    /// Each of these files is a record, byte for byte; on Unix, /dev/stdin is the input.
    #[arg(long, group = "framing", num_args = 1.., conflicts_with_all = ["key_separator", "json"])]
    file: Vec<PathBuf>,
    /// Each line is a record, without a warning about CR or parts of a JSON document.
    #[arg(long, group = "framing")]
    lines: bool,
    /// The same, and CR alone ends a line too.
    #[arg(long, group = "framing")]
    cr_lines: bool,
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
    /// The input is Avro's own JSON, in which a decimal is written as its bytes.
    #[arg(long)]
    avro_json: bool,
    /// The first line whose timestamp seems to count seconds.
    #[arg(skip)]
    line_with_seconds: OnceCell<usize>,
    /// Of a line that may not be meant as one record.
    #[arg(skip)]
    has_warned: Cell<bool>,
    #[arg(skip)]
    is_json: bool,
}

struct Schemas {
    encoders: Vec<Encoder>,
    copier: RefCell<Option<Copier>>,
    /// Until the first value without a schema, for which it is asked.
    adviser: Cell<Option<Registry>>,
}

/// At once, since the input may never end.
pub(super) fn tell(text: &str) {
    let _ = writeln!(Messages(&mut io::stderr()), "{text}");
}

pub(super) fn warn(text: &str) {
    tell(&format!("Warning: {text}"));
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Native;

    fn run(mut self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        if self.header.iter().any(|text| !text.contains('=')) {
            return Err(Failure::Usage("--header takes NAME=VALUE".into()));
        }
        let mut properties = self.cluster.properties()?;
        set(&mut properties, "compression.type", self.compression.as_ref());
        let mut config = ClientConfig::new(&properties);
        let usual = ProducerSettings { buffer_memory: BUFFER_BYTES, ..Default::default() };
        let mut settings = config.producer(&usual)?;
        let encoders = self.encoding.encoders(self.topic(), &mut config)?;
        let notation = if self.avro_json { Notation::Avro } else { Notation::Plain };
        let encoders = Vec::from_iter(encoders.into_iter().map(|it| it.with_notation(notation)));
        self.is_json = self.json || self.documents || !encoders.is_empty();
        let topic = self.topic();
        let expansion = if self.json || !encoders.is_empty() { MAX_EXPANSION } else { 1 };
        let max_len = settings.max_request_size.saturating_mul(expansion);
        let adviser = self.encoding.adviser(self.cluster.is_default(&config), &mut config).into();
        let copier = self.encoding.copier(topic, &mut config)?.into();
        let schemas = Schemas { encoders, copier, adviser };
        let mut client = self.cluster.client(config, "ottla-produce")?;
        let is_new = look_up(&mut client, topic, false)?.is_none();
        if is_new && lookup(&properties, "max.block.ms").is_none() {
            settings.max_block = CREATION_TIMEOUT;
        }
        let producer = self.connect(client, settings, is_new)?;
        let target = match self.json {
            true => CopyTarget::look_up(&mut producer.client().fork(), topic, is_new),
            false => CopyTarget::default(),
        };
        if let Some(partition) = self.partition {
            check_partition(partition, producer.partition_count()).map_err(Failure::Usage)?;
        }
        if io::stdin().is_terminal() && self.file.is_empty() {
            let _ = writeln!(
                console.err,
                "Type one record on each line. {END_OF_INPUT} ends the input."
            );
        }
        let prepare = |producer: &mut Producer<usize>, input: &mut dyn io::BufRead| {
            let highest =
                highest_partition(input, self.unit().splitter(max_len), producer.client());
            let Some((partition, number)) = highest else { return Ok(()) };
            target.ensure_partition(producer, partition).map_err(|reason| {
                Failure::Told(format!("{}: {reason}. Nothing was written.", self.place(number)))
            })
        };
        let input = LineInput {
            prepare: if self.keeps_partitions() { Some(&prepare) } else { None },
            topic,
            max_len,
            unit: self.unit(),
            on_refusal: OnRefusal::FailAtEnd,
            send: &|producer, line, number, now| {
                self.send(producer, &schemas, &target, line, number, now)
            },
        };
        let written = write_lines(producer, input, console.err);
        self.warn_of_seconds();
        let count = written?;
        if io::stderr().is_terminal() {
            let plural = if count == 1 { "" } else { "s" };
            writeln!(console.err, "Wrote {count} record{plural} to {topic}.")?;
        }
        Ok(())
    }
}

impl Options {
    fn topic(&self) -> &str {
        self.name.as_deref().or(self.topic.as_deref()).unwrap_or_default()
    }

    fn warn_of_seconds(&self) {
        if let Some(number) = self.line_with_seconds.get() {
            warn(&format!(
                "the timestamp of {} {number} is in 1970, so retention may soon delete the record. \
                 Timestamps count milliseconds, not seconds.",
                self.unit().name()
            ));
        }
    }

    fn keeps_partitions(&self) -> bool {
        self.json && !self.repartition && self.partition.is_none()
    }

    fn connect(
        &self,
        client: Client,
        mut settings: ProducerSettings,
        is_new: bool,
    ) -> Result<Producer<usize>, Failure> {
        let topic = self.topic();
        if is_new && self.keeps_partitions() {
            settings.metadata_max_age = settings.metadata_max_age.min(METADATA_MAX_AGE);
        }
        let mut producer = Producer::new(client, topic, settings)?;
        producer.connect().map_err(|error| match error.code() {
            Some(ErrorCode::UnknownTopicOrPartition) if is_new => Failure::Told(format!(
                "Topic '{topic}' does not exist, and the broker has not created it. Run `ottla \
                 topics --create --topic {topic}`."
            )),
            _ => error.into(),
        })?;
        if is_new {
            tell(&format!("Created topic {topic}."));
        }
        Ok(producer)
    }

    /// Such as "Line 7".
    fn place(&self, number: usize) -> String {
        let unit = self.unit().name();
        format!("{}{} {number}", unit[..1].to_uppercase(), &unit[1..])
    }

    fn unit(&self) -> Unit<'_> {
        match &self.file[..] {
            [] if self.documents => Unit::Document,
            [] if self.cr_lines => Unit::CrLine,
            [] if self.is_json => Unit::JsonLine,
            [] => Unit::Line,
            paths => Unit::File(paths),
        }
    }

    /// What a line, document or file holds; `None` if it is to be skipped.
    fn content<'l>(&self, line: &'l [u8], number: usize) -> Result<Option<&'l [u8]>, String> {
        let is_line = !self.documents && self.file.is_empty();
        let line = match (number == 1 || !is_line, line) {
            _ if !self.file.is_empty() && !self.is_json => return Ok(Some(line)),
            (true, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) => {
                return Err(format!("it is UTF-16; convert it with `{CONVERT_UTF16}`"));
            }
            (true, [0xef, 0xbb, 0xbf, line @ ..]) | (_, line) => line,
        };
        let text = line.trim_ascii();
        let parse = || serde_json::from_slice::<IgnoredAny>(text);
        if text.is_empty() && self.file.is_empty() {
            // With a key separator, such as a tab, a line of blanks can be a record.
            let lacks = |separator: &String| cut(line, separator.as_bytes()).is_none();
            let is_blank = self.is_json || self.key_separator.as_ref().is_some_and(lacks);
            return Ok((!is_blank).then_some(line));
        } else if !is_line {
            parse().map_err(|error| format!("it is not JSON: {error}"))?;
        } else if !(self.lines || self.cr_lines || self.json || self.has_warned.get()) {
            // Both can be meant: HL7 has CR within a message, and broken JSON tests a consumer.
            let is_open = matches!(text, [b'{' | b'[', ..]) && !text.ends_with(b"}");
            let doubt = if is_open && parse().is_err_and(|it| it.is_eof()) {
                "is only a part of a JSON document. --documents writes a record for each document"
            } else if line.contains(&b'\r') && has_cr_lines(line) {
                "has carriage returns, and stays one record. --cr-lines ends a record at each"
            } else {
                return Ok(Some(line));
            };
            self.has_warned.set(true);
            warn(&format!("line {number} {doubt}; --lines turns this warning off."));
        }
        Ok(Some(line))
    }

    fn send(
        &self,
        producer: &mut Producer<usize>,
        Schemas { encoders, copier, adviser }: &Schemas,
        target: &CopyTarget,
        line: &[u8],
        number: usize,
        now: Timestamp,
    ) -> Result<(), Failure> {
        let invalid = |reason: &str| {
            let unit = self.unit().name();
            let place = self.place(number);
            Failure::Told(format!("{place}: {reason}. Nothing was written from this {unit} on."))
        };
        let content = self.content(line, number).map_err(|reason| invalid(&reason))?;
        let Some(line) = content else { return Ok(()) };
        let parsed;
        let mut buffers = [Vec::new(), Vec::new()];
        let mut partition = self.partition;
        let mut origin = None;
        let mut timestamp = now;
        let mut record = if self.json {
            parsed = JsonRecord::parse(line).map_err(|reason| invalid(&reason))?;
            timestamp = parsed.timestamp.map_or(timestamp, Timestamp);
            if LIKELY_SECONDS.contains(&timestamp.0) {
                let _ = self.line_with_seconds.set(number);
            } else {
                target.check_age(producer.client(), timestamp, now, self.unit().name(), number);
            }
            partition = partition.or_else(|| parsed.partition.filter(|_| !self.repartition));
            origin = parsed.topic.as_str();
            parsed.record()
        } else if let Some(separator) = &self.key_separator {
            let (key, value) = cut(line, separator.as_bytes())
                .ok_or_else(|| invalid(&format!("the key separator {separator:?} is missing")))?;
            NewRecord { key: Some(key), value: Some(value), headers: Vec::new() }
        } else {
            NewRecord { value: Some(line), ..NewRecord::default() }
        };
        if let Some(partition) = partition {
            target.ensure_partition(producer, partition).map_err(|reason| invalid(&reason))?;
            if self.keeps_partitions() && record.key.is_some() {
                target.tell_partitions(producer.partition_count());
            }
        }
        record.key = self.key.as_deref().map(str::as_bytes).or(record.key);
        let headers = self.header.iter().filter_map(|text| text.split_once('='));
        record.headers.extend(headers.map(|(key, value)| (key.as_bytes(), Some(value.as_bytes()))));
        if let Some(copier) = &mut *copier.borrow_mut() {
            copier.rewrite(origin, &mut record, &mut buffers).map_err(|it| invalid(&it))?;
        } else {
            for (encoder, buffer) in encoders.iter().zip(&mut buffers) {
                let encoded = encoder.encode(&mut record, buffer);
                for warning in encoded.map_err(|reason| invalid(&visible(&reason)))? {
                    warn(&format!("in line {number}, {}.", visible(&warning)));
                }
            }
        }
        if record.value.is_some()
            && Part::Value.split(&record).is_none()
            && let Some(registry) = adviser.take()
            && let subject = format!("{}-value", self.topic())
            && registry.versions(&subject).is_ok()
        {
            warn(&format!(
                "the registry has a schema for this topic, but these values are written without \
                 it, so consumers may fail. --subject {subject} encodes them."
            ));
        }
        Ok(producer.send_to(partition, &record, timestamp, number)?)
    }
}
