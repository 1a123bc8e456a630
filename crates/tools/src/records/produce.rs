//! `ottla produce`: writes lines, JSON documents or files to a topic.

use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Parser, value_parser};
use ottla_client::Client;
use ottla_client::partitioner::KeyHash;
use ottla_client::producer::{Partitioner, Producer, ProducerSettings};
use ottla_formats::escape::visible;
use ottla_formats::reader::{Layout, MAX_EXPANSION, OrderCheck};
use ottla_formats::schemas::{Encoder, Encoding, Part};
use ottla_schemas::{Format, Notation};
use ottla_system::sys::os::terminal::END_OF_INPUT;

use super::allowed::Allow;
use super::copy_source::Destination;
use super::copy_target::{CopyTarget, METADATA_MAX_AGE};
use super::line_doubts::LineDoubts;
use super::line_writer::{BUFFER_BYTES, LineInput, OnRefusal, Origin, write_lines};
use super::pacer::Pacer;
use super::record_checks::RecordChecks;
use super::record_sender::{RecordSender, SenderProgress};
use super::topic_options::{ClusterOptions, look_up, separator};
use crate::client_config::ClientConfig;
use crate::client_config::property::Source;
use crate::schemas::options::{EncodingOptions, Registry, adviser_of_broker};
use crate::target::REGISTRY_SETTING;
use crate::{Console, Failure, Given, Properties, Syntax, Tool, lookup, set};

/// Brokers do not tell whether they are creating a topic, so only time does.
const CREATION_TIMEOUT: Duration = Duration::from_secs(3);

/// Write records to a topic: by default, one record for each line of standard input.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  echo hello | ottla produce orders --key alice --header source=shop
  ottla produce prices --key book --tombstone
  ottla produce orders --input orders.txt --rate 50
  ottla produce orders --documents --input order.json
  ottla produce orders --subject orders-value --input orders.avro
  ottla consume orders -b old:9092 -e --json |
    ottla produce orders -b new:9092 --json \\
      --schemas-from http://old:8081 --schema-registry http://new:8081")]
pub struct Options {
    /// The name of the topic.
    #[arg(value_name = "TOPIC", required_unless_present = "topic")]
    name: Option<String>,
    /// Name the topic with an option instead of an argument.
    #[arg(short, long, conflicts_with = "name")]
    topic: Option<String>,
    #[command(flatten)]
    cluster: ClusterOptions,
    /// Read this text file or Avro container file instead of standard input.
    #[arg(short, long, value_name = "FILE", conflicts_with = "file")]
    input: Option<PathBuf>,
    #[command(flatten)]
    records: RecordOptions,
    /// Compress batches with this codec.
    #[arg(short = 'z', long, value_name = "CODEC")]
    #[arg(value_parser = ["none", "gzip", "snappy", "lz4", "zstd"])]
    compression: Option<String>,
    /// Write at most this many records per second, evenly spaced.
    #[arg(long, value_name = "N", value_parser = Pacer::parse)]
    rate: Option<Pacer>,
    #[command(flatten)]
    encoding: EncodingOptions,
    /// Read the input in Avro's JSON encoding, in which decimals are written as bytes.
    #[arg(long)]
    avro_json: bool,
}

// How the input becomes records.
#[derive(Debug, Args)]
pub struct RecordOptions {
    /// Write each JSON document as one record, even if it spans several lines.
    #[arg(long, group = "framing", conflicts_with = "key_separator")]
    pub documents: bool,
    /// Read a JSON array, and write each item as one record.
    #[arg(long, group = "framing", conflicts_with = "key_separator")]
    array: bool,
    /// Write each file as one record, byte for byte. On Unix, use /dev/stdin for standard input.
    #[arg(long, group = "framing", num_args = 1.., conflicts_with_all = ["key_separator", "json"])]
    file: Vec<PathBuf>,
    /// Write each line as one record, even if the input looks like another format.
    #[arg(long, group = "framing", conflicts_with = "json")]
    pub lines: bool,
    /// Write each line as one record, and treat a lone carriage return as a line ending too.
    #[arg(long, group = "framing", conflicts_with = "json")]
    pub cr_lines: bool,
    /// Write a null value, which deletes its key from a compacted topic. Without --key, each line of
    /// the input is a key.
    #[arg(long, conflicts_with_all = ["documents", "array", "file", "json", "key_separator", "value_schema"])]
    pub tombstone: bool,
    /// Use this key for all records.
    #[arg(short, long)]
    pub key: Option<String>,
    /// Split each line into key and value at this separator. Use '\t' for a tab.
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = separator)]
    #[arg(conflicts_with_all = ["key", "json"])]
    pub key_separator: Option<String>,
    /// Add this header to all records; may be repeated.
    #[arg(short = 'H', long, value_name = "NAME=VALUE")]
    pub header: Vec<String>,
    /// Write all records to this partition. By default, the key determines the partition.
    #[arg(short, long, value_name = "N", value_parser = value_parser!(i32).range(0..))]
    pub partition: Option<i32>,
    /// Read whole records as JSON objects with fields such as "key" and "value", or as an array of
    /// these objects. Also reads the output of `ottla consume --json`, `kcat -J`, rpk, Kafka UI,
    /// Redpanda Console, AKHQ and Kafdrop.
    #[arg(long)]
    pub json: bool,
    /// Choose each record's partition by its key, and ignore the "partition" field of the input.
    #[arg(long, requires = "json", conflicts_with_all = ["partition", "key_separator"])]
    repartition: bool,
    /// Write records that would otherwise be refused; may be repeated. Each refusal names the value
    /// that it needs.
    #[arg(long, value_name = "WHAT", value_delimiter = ',')]
    pub allow: Vec<Allow>,
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Native;

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let options = &self.records;
        if options.header.iter().any(|text| !text.contains('=')) {
            return Err(Failure::Usage("--header takes NAME=VALUE".into()));
        }
        if !options.json && options.allow.iter().any(|it| it.needs_json()) {
            return Err(Failure::Usage("this value of --allow needs --json".into()));
        }
        for path in &options.file {
            // Opening a named pipe twice would lose its contents.
            path.metadata().map_err(|error| unreadable(path, &error))?;
        }
        let is_one_tombstone = options.tombstone && options.key.is_some();
        if is_one_tombstone && self.input.is_some() {
            return Err(Failure::Usage(
                "--tombstone takes its keys from --key or from --input".into(),
            ));
        }
        let file = self.open_input()?;
        let origin = match (&file, &options.file[..]) {
            _ if is_one_tombstone => Origin::EmptyLine,
            (Some(file), _) => Origin::Input(file),
            (None, []) => Origin::StandardInput,
            (None, paths) => Origin::Files(paths),
        };
        let (producer, mut sender, max_len) = self.connect(console)?;
        if origin.is_terminal() {
            console.note(&format!("Type one record on each line. {END_OF_INPUT} ends the input."));
        }
        let topic = self.topic();
        let input = LineInput {
            topic,
            max_len,
            origin,
            layout: options.layout(),
            on_refusal: OnRefusal::FailAtEnd,
            pacer: self.rate,
            sender: &mut sender,
        };
        let count = write_lines(producer, input, console)?;
        let partitions = sender.progress.partition_count;
        if sender.checks.leaves_partitions_unused(partitions) {
            console.note(&format!(
                "Each record has kept its partition. --repartition uses all {partitions} partitions."
            ));
        }
        if let Some(error) = &sender.checks.registry_refusal {
            let error = visible(&error.to_string());
            console.note(&format!(
                "The records were not compared with the subjects of {topic}: {error}"
            ));
        }
        if io::stderr().is_terminal() {
            let plural = if count == 1 { "" } else { "s" };
            console.note(&format!("Wrote {count} record{plural} to {topic}."));
        }
        Ok(())
    }
}

impl Options {
    fn topic(&self) -> &str {
        self.name.as_deref().or(self.topic.as_deref()).unwrap_or_default()
    }

    fn open_input(&self) -> Result<Option<File>, Failure> {
        let Some(path) = self.input.as_deref().filter(|path| *path != Path::new("-")) else {
            return Ok(None);
        };
        let file =
            if path.is_dir() { Err(io::ErrorKind::IsADirectory.into()) } else { File::open(path) };
        file.map(Some).map_err(|error| unreadable(path, &error))
    }

    fn encoders(
        &self,
        config: &mut ClientConfig,
        console: &mut Console<'_>,
    ) -> Result<Vec<Encoder>, Failure> {
        let encoders = self.encoding.encoders(self.topic(), config, console)?;
        let RecordOptions { key, key_separator, json, tombstone, .. } = &self.records;
        let has_keys = key.is_some() || key_separator.is_some() || *json || *tombstone;
        if !has_keys && encoders.iter().any(|encoder| encoder.part() == Part::Key) {
            return Err(Failure::Usage(
                "a schema for keys needs --key, --key-separator or --json".into(),
            ));
        }
        if !self.avro_json {
            return Ok(encoders);
        }
        if encoders.iter().all(|encoder| encoder.format() != Format::Avro) {
            return Err(Failure::Usage(
                "--avro-json needs the subject or file of an Avro schema".into(),
            ));
        }
        Ok(encoders.into_iter().map(|encoder| encoder.with_notation(Notation::Avro)).collect())
    }

    /// Fails if an option would make a setting after `-X` pointless.
    fn refuse_overridden_settings(&self, properties: &Properties) -> Result<(), Failure> {
        for setting in properties.iter().filter(|it| it.source == Source::Typed) {
            let option = match setting.key.as_str() {
                "compression.type" | "compression.codec"
                    if self.compression.as_ref().is_some_and(|codec| *codec != setting.value) =>
                {
                    "--compression"
                }
                "partitioner" | "partitioner.class" | "partitioner.ignore.keys"
                    if self.records.partition.is_some() =>
                {
                    "--partition"
                }
                _ => continue,
            };
            return Err(Failure::Usage(format!("-X {} cannot be used with {option}", setting.key)));
        }
        Ok(())
    }

    /// Also returns true if a registry is known to exist. The broker's own replaces `adviser`, unless
    /// the user has named that.
    fn advised_encoding(
        &self,
        (encoders, max_bytes): (Vec<Encoder>, usize),
        adviser: Option<Registry>,
        client: &mut Client,
        config: ClientConfig,
    ) -> (Encoding<'static>, bool) {
        let is_named = config.text(REGISTRY_SETTING).is_some();
        let is_raw = Part::BOTH.iter().all(|part| self.encoding.raw_parts().contains(part));
        let own = if is_named || is_raw { None } else { adviser_of_broker(client, config) };
        let has_registry = is_named || own.is_some();
        let (adviser, error) = match own.transpose() {
            Ok(own) => (own.or(adviser), None),
            Err(error) => (None, Some(error)),
        };
        let mut encoding = Encoding::new(encoders, max_bytes, self.topic(), adviser);
        encoding.adviser_error = error;
        (encoding, has_registry)
    }

    /// Also returns the most bytes of an item. A missing topic is not created yet.
    fn connect(
        &self,
        console: &mut Console<'_>,
    ) -> Result<(Producer<usize>, RecordSender<'_>, usize), Failure> {
        let options = &self.records;
        let topic = self.topic();
        let mut properties = self.cluster.properties()?;
        self.refuse_overridden_settings(&properties)?;
        set(&mut properties, "compression.type", self.compression.as_ref());
        let mut config = ClientConfig::new(&properties);
        let usual = ProducerSettings { buffer_memory: BUFFER_BYTES, ..Default::default() };
        let mut settings = config.producer(&usual)?;
        settings.partitioner = partitioner(&config, settings.partitioner)?;
        let max_bytes = settings.max_request_size;
        let encoders = self.encoders(&mut config, console)?;
        let has_encoders = !encoders.is_empty();
        let cluster = self.cluster.name(&config)?;
        let adviser = self.encoding.adviser(cluster.is_default(), &mut config);
        let copier = self.encoding.copier(topic, &mut config)?;
        let registry = self.encoding.target_registry(&config);
        let registry_config = config.clone();
        let mut client = self.cluster.client(config, "ottla-produce")?;
        let is_missing = look_up(&mut client, topic, false)?.is_none();
        if is_missing && options.tombstone {
            return Err(Failure::Message(format!(
                "Topic {topic} does not exist, so it has no key to delete. Nothing was written."
            )));
        }
        let (encoding, has_registry) =
            self.advised_encoding((encoders, max_bytes), adviser, &mut client, registry_config);
        if !cluster.is_default() {
            console.note(&format!("Writing to {topic} at {cluster}."));
        }
        if is_missing && lookup(&properties, "max.block.ms").is_none() {
            settings.max_block = CREATION_TIMEOUT;
        }
        if is_missing && options.keeps_partitions() {
            settings.metadata_max_age = settings.metadata_max_age.min(METADATA_MAX_AGE);
        }
        let mut producer = Producer::new(client, topic, settings)?;
        if lookup(&properties, "batch.size").is_none() {
            producer.allow_larger_batches();
        }
        let mut target = CopyTarget::new(topic, is_missing, options.json, options.partition);
        if !is_missing {
            producer.use_known_leaders();
            target.open(&mut producer, console)?;
        }
        let (names_registry, allowed) = (self.encoding.names_registry(), &options.allow[..]);
        let mut sender = RecordSender {
            options,
            has_encoders,
            line_doubts: LineDoubts { has_schema: encoding.encodes(Part::Value), is_in_xml: false },
            encoding,
            copier,
            target,
            destination: Some(Destination { cluster, topic, registry, names_registry, allowed }),
            order: OrderCheck::default(),
            checks: RecordChecks::new(options, topic, self.encoding.raw_parts(), &producer),
            progress: SenderProgress::default(),
        };
        sender.checks.has_registry = has_registry;
        let expansion =
            if options.json || options.array || has_encoders { MAX_EXPANSION } else { 1 };
        Ok((producer, sender, max_bytes.saturating_mul(expansion)))
    }
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::Message(format!("{}: {error}", path.display()))
}

/// Returns the partitioner that librdkafka's setting names, or else the one of Java's settings.
fn partitioner(config: &ClientConfig, of_java: Partitioner) -> Result<Partitioner, Failure> {
    match config.text("partitioner").map(Partitioner::named) {
        // Unlike the default, a choice is not compared with the keys of the topic.
        None if of_java == Partitioner::Default && config.text("partitioner.class").is_some() => {
            Ok(Partitioner::Hashed(KeyHash::Murmur2))
        }
        None => Ok(of_java),
        Some(Some(named)) if of_java == Partitioner::Default => Ok(named),
        // As with other settings, Java's spelling wins in a file.
        Some(Some(_)) if config.source("partitioner") != Source::Typed => Ok(of_java),
        Some(Some(_)) => Err(Failure::Usage(
            "partitioner cannot be used with partitioner.class or partitioner.ignore.keys".into(),
        )),
        Some(None) => Err(Failure::Usage(
            "partitioner must be random, consistent, consistent_random, murmur2, murmur2_random, \
             fnv1a or fnv1a_random"
                .into(),
        )),
    }
}

impl RecordOptions {
    pub fn keeps_partitions(&self) -> bool {
        self.json && !self.repartition && self.partition.is_none()
    }

    pub fn layout(&self) -> Layout {
        match self {
            Self { json: true, documents: true, .. } => Layout::RecordDocuments,
            Self { json: true, .. } => Layout::Records,
            Self { documents: true, .. } => Layout::Documents,
            Self { array: true, .. } => Layout::Array,
            Self { cr_lines: true, .. } => Layout::CrLines,
            _ => Layout::Lines,
        }
    }
}
