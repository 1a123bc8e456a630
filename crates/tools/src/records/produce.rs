//! `ottla produce`: writes lines, JSON documents or files to a topic.

use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Parser, value_parser};
use ottla_client::Client;
use ottla_client::partitioner::KeyHash;
use ottla_client::producer::{Partitioner, ProducerSettings};
use ottla_formats::key_type::KeyType;
use ottla_formats::reader::{Layout, MAX_EXPANSION, OrderCheck};
use ottla_formats::schemas::{Copier, Encoder, Part};
use ottla_operations::write::{METADATA_MAX_AGE, OwnPartitions, Producer, WriteOptions, WritePlan};
use ottla_schemas::{Format, Notation};
use ottla_system::sys::os::terminal::END_OF_INPUT;

use super::allowed::Allow;
use super::copy_source::Destination;
use super::input::{InputRules, skipped_note};
use super::line_writer::{BUFFER_BYTES, LineInput, OnRefusal, Origin, write_lines};
use super::pacer::Pacer;
use super::record_sender::{DryRun, RecordSender, SenderProgress, failure_of_topic};
use super::topic_options::{ClusterOptions, key_type, look_up, separator};
use crate::changes::ChangeOptions;
use crate::client_config::ClientConfig;
use crate::client_config::property::Source;
use crate::schemas::options::{EncodingOptions, Registry, adviser_of_broker};
use crate::target::REGISTRY_SETTING;
use crate::{Console, Failure, Given, Properties, Syntax, Tool, lookup, set};

/// Brokers do not tell whether they are creating a topic, so only time does.
const CREATION_TIMEOUT: Duration = Duration::from_secs(3);

const NEEDS_AVRO: &str = "--avro-json needs the subject or file of an Avro schema";

/// Write records to a topic: by default, one record for each line of standard input.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  echo hello | ottla produce orders --key alice --header source=shop
  ottla produce prices --key book --tombstone
  ottla produce orders --input orders.txt --rate 50
  ottla produce orders --documents --input order.json
  ottla produce accounts --key 42 --key-type long --input account.json
  ottla produce orders --json --input backup.jsonl")]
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
    /// Read and check the whole input, and print the steps, but change nothing.
    #[arg(long)]
    dry_run: bool,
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
    /// Write a null value, which deletes its key from a compacted topic, in each partition that has
    /// it. Without --key, each line of the input is a key.
    #[arg(long, conflicts_with_all = ["documents", "array", "file", "json", "key_separator", "value_schema"])]
    pub tombstone: bool,
    /// Use this key for all records.
    #[arg(short, long)]
    pub key: Option<String>,
    /// Write keys as this type: int or long for Java's binary numbers, or string. By default, numbers
    /// are binary if the topic's recent keys are.
    #[arg(long, value_name = "TYPE", value_parser = key_type, conflicts_with = "key_schema")]
    key_type: Option<KeyType>,
    /// Split each line into key and value at this separator. Use '\t' for a tab.
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = separator)]
    #[arg(conflicts_with_all = ["key", "json"])]
    pub key_separator: Option<String>,
    /// Add this header to all records; may be repeated.
    #[arg(short = 'H', long, value_name = "NAME=VALUE")]
    pub header: Vec<String>,
    /// Write all records to this partition. By default, a key goes where the topic's other
    /// producers put it.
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
            detection: sender.input.detection,
            on_refusal: OnRefusal::FailAtEnd,
            pacer: self.rate.filter(|_| !self.dry_run),
            sender: &mut sender,
        };
        let count = write_lines(producer, input, console)?;
        if let Some(note) = skipped_note(options, sender.input.skipped_lines, sender.has_encoders) {
            console.note(&note);
        }
        if let Some(dry_run) = &sender.dry_run {
            let schemas = sender.copier.as_ref().map_or(0, Copier::added_count);
            let changes = ChangeOptions { dry_run: true, json: false };
            changes.print(&dry_run.steps(topic, schemas), Vec::new(), console)?;
        } else if io::stderr().is_terminal() {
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
        let encoders = self.encoding.encoders(self.topic(), self.records.json, config, console)?;
        let RecordOptions { key, key_separator, json, tombstone, .. } = &self.records;
        let has_keys = key.is_some() || key_separator.is_some() || *json || *tombstone;
        if !has_keys && encoders.iter().any(|encoder| encoder.part() == Part::Key) {
            return Err(Failure::Usage(
                "a schema for keys needs --key, --key-separator or --json".into(),
            ));
        }
        if !has_keys && self.records.key_type.is_some() {
            return Err(Failure::Usage("--key-type needs --key, --key-separator or --json".into()));
        }
        let has_avro = encoders.iter().any(|encoder| encoder.format() == Format::Avro);
        if self.avro_json && !encoders.is_empty() && !has_avro {
            return Err(Failure::Usage(NEEDS_AVRO.into()));
        }
        Ok(encoders.into_iter().map(|encoder| encoder.with_notation(self.notation())).collect())
    }

    fn notation(&self) -> Notation {
        if self.avro_json { Notation::Avro } else { Notation::Plain }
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

    /// Returns the registry that has the topic's subjects, and true if it is known to exist. The broker's
    /// own replaces `assumed`, unless the user has named that.
    fn registry(
        &self,
        assumed: Option<Registry>,
        client: &mut Client,
        config: ClientConfig,
    ) -> (Option<Registry>, bool) {
        let is_named = config.text(REGISTRY_SETTING).is_some();
        let is_raw = Part::BOTH.iter().all(|part| self.encoding.raw_parts().contains(part));
        let own = if is_named || is_raw { None } else { adviser_of_broker(client, config) };
        let exists = is_named || own.is_some();
        (own.or(assumed), exists)
    }

    fn write_options(&self, encoders: Vec<Encoder>) -> WriteOptions<'static> {
        let options = &self.records;
        let own_partitions = match options.repartition {
            true => OwnPartitions::Ignored,
            false if options.allow.contains(&Allow::SplitKeys) => OwnPartitions::Kept,
            false => OwnPartitions::Automatic,
        };
        WriteOptions {
            partition: options.partition,
            own_partitions,
            key_type: options.key_type,
            encoders,
            types: self.encoding.types(),
            notation: self.notation(),
            raw: self.encoding.raw_parts(),
            deletes_keys: options.tombstone,
            allowed: options.allow.iter().flat_map(|it| it.problems()).copied().collect(),
            ..WriteOptions::default()
        }
    }

    fn producer_settings(&self, config: &mut ClientConfig) -> Result<ProducerSettings, Failure> {
        let usual = ProducerSettings { buffer_memory: BUFFER_BYTES, ..Default::default() };
        let mut settings = config.producer(&usual)?;
        settings.partitioner = partitioner(config, settings.partitioner)?;
        // A producer id is a change, which read-only settings refuse.
        settings.is_idempotent &= !self.dry_run;
        Ok(settings)
    }

    fn copier(&self, config: &mut ClientConfig) -> Result<Option<Copier>, Failure> {
        let mut copier = self.encoding.copier(self.topic(), config)?;
        if let Some(copier) = copier.as_mut().filter(|_| self.dry_run) {
            copier.restart(true, true);
        }
        Ok(copier)
    }

    /// Also returns the most bytes of an item. A missing topic is not created yet.
    fn connect(
        &self,
        console: &mut Console<'_>,
    ) -> Result<(Producer, RecordSender<'_>, usize), Failure> {
        let options = &self.records;
        let topic = self.topic();
        let mut properties = self.cluster.properties()?;
        self.refuse_overridden_settings(&properties)?;
        set(&mut properties, "compression.type", self.compression.as_ref());
        let mut config = ClientConfig::new(&properties);
        let mut settings = self.producer_settings(&mut config)?;
        let max_bytes = settings.max_request_size;
        let encoders = self.encoders(&mut config, console)?;
        let cluster = self.cluster.name(&config)?;
        let adviser = self.encoding.adviser(cluster.is_default(), &mut config);
        let copier = self.copier(&mut config)?;
        let registry = self.encoding.target_registry(&config);
        let registry_config = config.clone();
        let mut client = self.cluster.client(config, "ottla-produce")?;
        let is_missing = look_up(&mut client, topic, false)?.is_none();
        if is_missing && options.tombstone {
            return Err(Failure::Message(format!(
                "Topic {topic} does not exist, so it has no key to delete. Nothing was written."
            )));
        }
        let (subjects, expects_registry) = self.registry(adviser, &mut client, registry_config);
        if !cluster.is_default() && !self.dry_run {
            console.note(&format!("Writing to {topic} at {cluster}."));
        }
        if is_missing && lookup(&properties, "max.block.ms").is_none() {
            settings.max_block = CREATION_TIMEOUT;
        }
        if is_missing && options.json {
            settings.metadata_max_age = settings.metadata_max_age.min(METADATA_MAX_AGE);
        }
        let mut producer = Producer::new(client, topic, settings)?;
        if lookup(&properties, "batch.size").is_none() {
            producer.allow_larger_batches();
        }
        if !is_missing {
            producer.use_known_leaders();
        }
        let input = InputRules::new(options, encoders.iter().any(|it| it.part() == Part::Value));
        let replaces_ids = copier.is_some();
        let asked = WriteOptions { expects_registry, replaces_ids, ..self.write_options(encoders) };
        let mut plan = WritePlan::new(&mut producer, topic, !is_missing, subjects, asked)
            .map_err(|error| failure_of_topic(error, topic))?;
        let has_encoders =
            !options.json && !options.tombstone && plan.encodes(&mut producer, Part::Value);
        if self.avro_json
            && !options.json
            && !has_encoders
            && !plan.encodes(&mut producer, Part::Key)
        {
            return Err(Failure::Usage(NEEDS_AVRO.into()));
        }
        let (names_registry, allowed) = (self.encoding.names_registry(), &options.allow[..]);
        let sender = RecordSender {
            options,
            topic,
            has_encoders,
            plan,
            input,
            copier,
            destination: Some(Destination { cluster, topic, registry, names_registry, allowed }),
            order: OrderCheck::default(),
            dry_run: self.dry_run.then_some(DryRun { creates_topic: is_missing, records: 0 }),
            progress: SenderProgress::default(),
        };
        let expansion =
            if options.json || options.array || has_encoders { MAX_EXPANSION } else { 1 };
        Ok((producer, sender, max_bytes.saturating_mul(expansion)))
    }
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::Message(format!("{}: {error}", path.display()))
}

/// Returns the partitioner that librdkafka's setting names, or else the one of Java's settings.
pub fn partitioner(config: &ClientConfig, of_java: Partitioner) -> Result<Partitioner, Failure> {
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
            "partitioner must be java, librdkafka, sarama, random, consistent, consistent_random, \
             murmur2, murmur2_random, fnv1a or fnv1a_random"
                .into(),
        )),
    }
}

impl RecordOptions {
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
