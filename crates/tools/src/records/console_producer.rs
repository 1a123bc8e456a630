//! `kafka-console-producer`: writes a record for each line of the standard input.

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use ottla_client::producer::ProducerSettings;
use ottla_formats::escape::visible;
use ottla_formats::reader::{Layout, MAX_EXPANSION, Place};
use ottla_operations::write::{Producer, RecordPlace};
use ottla_types::Timestamp;

use super::console_schemas::{format_of_reader, registry, warn_of_unread};
use super::line_writer::{BUFFER_BYTES, ItemSender, LineInput, OnRefusal, Origin, write_lines};
use super::lines::LineFormat;
use super::schema_reader::SchemaReader;
use crate::client_config::ClientConfig;
use crate::target::{Arguments, REGISTRY_SETTING};
use crate::{
    Console, Failure, Given, Properties, Tool, pairs, read_properties, set, warn_of_others,
};

/// Writes each line of the standard input to a topic, as one record.
#[derive(Debug, Parser)]
pub struct Options {
    /// The topic to write to.
    #[arg(long)]
    topic: Option<String>,
    /// The brokers to ask first.
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// Writes each line on its own and ends at the first error.
    #[arg(long)]
    sync: bool,
    /// none, gzip, snappy, lz4 or zstd; without a value, gzip.
    #[arg(long, num_args = 0..=1, default_missing_value = "gzip")]
    compression_codec: Option<String>,
    /// Bytes of a batch.
    #[arg(long, default_value_t = 16_384)]
    batch_size: usize,
    /// -1 or all, 0, or 1.
    #[arg(long, default_value = "-1", allow_hyphen_values = true)]
    request_required_acks: String,
    /// How long the broker may take to acknowledge a batch.
    #[arg(long, default_value_t = 1500)]
    request_timeout_ms: u64,
    /// How long a broker or topic that is not there is waited for.
    #[arg(long, default_value_t = 60_000)]
    max_block_ms: u64,
    /// How often a batch is sent again; by default until delivery.timeout.ms has passed.
    #[arg(long)]
    message_send_max_retries: Option<i32>,
    /// Milliseconds before a batch is sent again.
    #[arg(long)]
    retry_backoff_ms: Option<i64>,
    /// Milliseconds that a batch waits for more lines; by default 5.
    #[arg(long)]
    timeout: Option<i64>,
    /// Milliseconds after which new partitions are noticed.
    #[arg(long)]
    metadata_expiry_ms: Option<i64>,
    /// Memory for lines that are not acknowledged yet.
    #[arg(long)]
    max_memory_bytes: Option<i64>,
    /// Old name of --batch-size.
    #[arg(long)]
    max_partition_memory_bytes: Option<usize>,
    /// Accepted, without effect.
    #[arg(long)]
    socket_buffer_size: Option<i32>,
    /// The class that reads lines: Kafka's LineMessageReader, or one of Confluent's for schemas.
    #[arg(long, default_value = LINE_READER)]
    line_reader: String,
    /// How lines are read: parse.key, key.separator, parse.headers, headers.delimiter,
    /// headers.separator, headers.key.separator, ignore.error, null.marker.
    #[arg(long, value_name = "KEY=VALUE")]
    reader_property: Vec<String>,
    /// Old name of --reader-property.
    #[arg(long, value_name = "KEY=VALUE")]
    property: Vec<String>,
    /// Property file with the same.
    #[arg(long, value_name = "FILE")]
    reader_config: Option<PathBuf>,
    /// A setting of the producer.
    #[arg(long, value_name = "KEY=VALUE")]
    command_property: Vec<String>,
    /// Old name of --command-property.
    #[arg(long, value_name = "KEY=VALUE")]
    producer_property: Vec<String>,
    /// Property file with settings of the producer.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Old name of --command-config.
    #[arg(long = "producer.config", value_name = "FILE")]
    producer_config: Option<PathBuf>,
}

const LINE_READER: &str = "org.apache.kafka.tools.LineMessageReader";
const KAFKA3_LINE_READER: &str = "kafka.tools.ConsoleProducer$LineMessageReader";

/// Replaces old names of options. Only one of both can be given.
pub fn replaced(
    pairs: &[(&str, bool, &str, bool)],
    note: impl Fn(&str, &str) -> String,
    has_schemas: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    for (old, has_old, new, has_new) in pairs {
        if *has_old && *has_new {
            return Err(Failure::Usage(format!(
                "Options --{new} and --{old} cannot be specified together."
            )));
        }
    }
    // The old names are the usual ones for Confluent's tools, and Ottla's manual uses them too.
    if has_schemas {
        return Ok(());
    }
    for (old, _, new, _) in pairs.iter().filter(|(_, has_old, ..)| *has_old) {
        writeln!(console.err, "{}", note(old, new))?;
    }
    Ok(())
}

impl Tool for Options {
    const WITHOUT_EFFECT: &[&str] = &["socket-buffer-size"];

    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        given.require(&["topic"])?;
        self.check_old_names(console)?;
        given.require(&["bootstrap-server"])?;
        let mut reading = self.reader_config.as_deref().map_or(Ok(Vec::new()), read_properties)?;
        reading.extend(pairs(&self.reader_property));
        reading.extend(pairs(&self.property));
        let format = LineFormat::new(&reading).map_err(Failure::Message)?;
        let properties = self.properties(given)?;
        let mut config = ClientConfig::new(&properties);
        let topic = self.topic.as_deref().unwrap_or_default();
        let schemas = self.schema_reader(topic, &reading, &mut config, console)?;
        let seeks_registry = schemas.is_some()
            && config.text(REGISTRY_SETTING).is_none()
            && ClientConfig::new(&reading).text(REGISTRY_SETTING).is_none();
        let expansion = if schemas.is_some() { MAX_EXPANSION } else { 1 };
        let request_timeout = Duration::from_millis(self.request_timeout_ms);
        let settings = config.producer(&ProducerSettings {
            request_timeout,
            buffer_memory: BUFFER_BYTES,
            ..Default::default()
        })?;
        let client = config.client("console-producer")?;
        let input = LineInput {
            topic,
            max_len: settings.max_request_size.saturating_mul(expansion),
            origin: Origin::StandardInput,
            layout: Layout::RawLines,
            detection: None,
            on_refusal: if self.sync { OnRefusal::Stop } else { OnRefusal::Report },
            pacer: None,
            sender: &mut LineSender { format, schemas, seeks_registry },
        };
        write_lines(Producer::new(client, topic, settings)?, input, console).map(drop)
    }
}

struct LineSender {
    format: LineFormat,
    schemas: Option<SchemaReader>,
    /// True until the first line, if no URL is given. Only the broker can then tell which registry is its own.
    seeks_registry: bool,
}

impl ItemSender for LineSender {
    fn send(
        &mut self,
        producer: &mut Producer,
        line: &[u8],
        place: Place,
        now: Timestamp,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let number = place.number;
        let mut buffers = Default::default();
        let mut record = self.format.record(line, number).map_err(Failure::Message)?;
        if std::mem::take(&mut self.seeks_registry) {
            producer.await_broker()?;
        }
        if let Some(schemas) = &self.schemas {
            let failed = |reason| Failure::Message(format!("Line {number}: {reason}"));
            for warning in schemas.encode(&mut record, &mut buffers).map_err(failed)? {
                console.gap(&format!("line {number}: {}", visible(&warning)));
            }
        }
        Ok(producer.send(&record, now, RecordPlace::of_number(number))?)
    }
}

impl Options {
    /// `None` with Kafka's own reader.
    fn schema_reader(
        &self,
        topic: &str,
        reading: &Properties,
        client: &mut ClientConfig,
        console: &mut Console<'_>,
    ) -> Result<Option<SchemaReader>, Failure> {
        if [LINE_READER, KAFKA3_LINE_READER].contains(&self.line_reader.as_str()) {
            warn_of_others(reading, &LineFormat::PROPERTIES, console.err)?;
            return Ok(None);
        }
        let format = format_of_reader(&self.line_reader)
            .ok_or_else(|| Failure::Message(format!("{} is not supported", self.line_reader)))?;
        let mut config = ClientConfig::new(reading);
        let reader = SchemaReader::new(format, topic, registry(&mut config, client)?, &mut config)?;
        warn_of_unread(config, &LineFormat::PROPERTIES, console.err)?;
        Ok(Some(reader))
    }

    fn check_old_names(&self, console: &mut Console<'_>) -> Result<(), Failure> {
        let (old, new) = (&self.producer_config, &self.command_config);
        let names = [
            ("producer.config", old.is_some(), "command-config", new.is_some()),
            (
                "producer-property",
                !self.producer_property.is_empty(),
                "command-property",
                !self.command_property.is_empty(),
            ),
            (
                "property",
                !self.property.is_empty(),
                "reader-property",
                !self.reader_property.is_empty(),
            ),
        ];
        let note = |old: &str, new: &str| {
            format!(
                "Warning: --{old} is deprecated and will be removed in a future version. Use \
                 --{new} instead."
            )
        };
        replaced(&names, note, format_of_reader(&self.line_reader).is_some(), console)?;
        if self.max_partition_memory_bytes.is_some() {
            writeln!(
                console.err,
                "Warning: --max-partition-memory-bytes is deprecated and will be removed in Apache \
                 Kafka 5.0. Use --batch-size instead."
            )?;
        }
        Ok(())
    }

    /// The settings of the producer. Options take precedence.
    fn properties(&self, given: &Given<'_>) -> Result<Properties, Failure> {
        let file = self.command_config.as_deref().or(self.producer_config.as_deref());
        let settings = [&self.command_property[..], &self.producer_property].concat();
        let arguments = Arguments::of_kafka_tool(self.bootstrap_server.as_deref(), file);
        let mut all = Arguments { settings, ..arguments }.properties()?;
        let acks = given.has("request-required-acks").then_some(&self.request_required_acks);
        set(&mut all, "acks", acks);
        let codec = self.compression_codec.as_deref();
        set(&mut all, "compression.type", codec.map(|it| if it.is_empty() { "gzip" } else { it }));
        set(&mut all, "batch.size", given.has("batch-size").then_some(self.batch_size));
        set(&mut all, "batch.size", self.max_partition_memory_bytes);
        let timeout = given.has("request-timeout-ms").then_some(self.request_timeout_ms);
        set(&mut all, "request.timeout.ms", timeout);
        set(&mut all, "max.block.ms", given.has("max-block-ms").then_some(self.max_block_ms));
        set(&mut all, "retries", self.message_send_max_retries);
        set(&mut all, "retry.backoff.ms", self.retry_backoff_ms);
        set(&mut all, "linger.ms", self.timeout);
        set(&mut all, "metadata.max.age.ms", self.metadata_expiry_ms);
        set(&mut all, "buffer.memory", self.max_memory_bytes);
        Ok(all)
    }
}
