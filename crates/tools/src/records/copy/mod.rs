//! `ottla copy`: parses the two ends and the selection, and prints what the operation has done.

mod report;

use clap::{Parser, ValueEnum, value_parser};
use ottla_client::Client;
use ottla_client::consumer::{FetchSettings, Loss, Reset};
use ottla_client::producer::{Partitioner, ProducerSettings};
use ottla_formats::reader::check_partition;
use ottla_formats::schemas::{Copier, Part};
use ottla_operations::change::counted;
use ottla_operations::copy::{
    CopyOptions, CopyOutcome, CopyPlan, CopySource, CopyTarget, Observer, Registries,
};
use ottla_operations::write::{OwnPartitions, WriteOptions};
use ottla_records::record::Record;
use ottla_types::TopicPartition;

use self::report::Report;
use super::consume::{MAX_LAST, offset, time};
use super::decoding::Decoding;
use super::filtering::{FilterOptions, Filtering};
use super::line_writer::BUFFER_BYTES;
use super::produce::partitioner;
use super::range::{Plan, Selection, Window};
use super::topic_options::{ClusterOptions, look_up};
use crate::client_config::ClientConfig;
use crate::client_config::property::Source;
use crate::progress::Progress;
use crate::schemas::options::{RegistryOption, adviser_of_broker};
use crate::target::REGISTRY_SETTING;
use crate::target::services::expects_registry;
use crate::{Console, Failure, Given, Syntax, Tool, set, stop_on_signals};

/// Copy the committed records of a topic to another topic, in this or another cluster.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  ottla copy orders-dlq orders --where 'reason=timeout'
  ottla copy staging:orders orders --since 1h
  ottla copy orders orders-backup --dry-run")]
#[command(
    mut_arg("key", |arg| arg.help("Copy only records with exactly this key")),
    mut_arg("header", |arg| arg.help(
        "Copy only records with this header: NAME, NAME=VALUE, or a comparison such as 'retry>3'; \
         may be repeated")),
    mut_arg("conditions", |arg| arg.help(
        "Copy only records whose value meets a condition, such as 'city=Oslo and total>100'; may be \
         repeated")),
    mut_arg("search", |arg| arg.help(
        "Copy only records that contain this text in their key, value or headers, in any case"))
)]
pub struct Options {
    /// The topic to read, as TOPIC, or as CLUSTER:TOPIC for a named cluster.
    #[arg(value_parser = End::parse)]
    source: End,
    /// The topic to write, in the same form. It is created if it does not exist.
    #[arg(value_parser = End::parse)]
    target: End,
    /// Start at the first record, which is the default.
    #[arg(long, group = "from")]
    from_beginning: bool,
    /// Start at this offset in each partition.
    #[arg(short, long, group = "from", value_parser = offset, allow_negative_numbers = true)]
    offset: Option<String>,
    /// Copy only records from this time on: 10m, 2h30m or 7d ago, 2026-01-31 (in UTC),
    /// 2026-01-31T12:00Z, or milliseconds since 1970.
    #[arg(long, group = "from", value_name = "TIME", value_parser = time)]
    since: Option<i64>,
    /// Copy only the last N records of each partition.
    #[arg(long, group = "from", value_name = "N")]
    #[arg(value_parser = value_parser!(u32).range(..=MAX_LAST))]
    last: Option<u32>,
    /// Copy only records before this time. Accepts the formats of --since.
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<i64>,
    /// Stop before this offset in each partition.
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(0..))]
    until_offset: Option<i64>,
    /// Stop after N records.
    #[arg(short = 'n', long, value_name = "N")]
    max_records: Option<u64>,
    /// Copy only these partitions of the source.
    #[arg(short, long, value_name = "N,...", value_delimiter = ',')]
    partition: Vec<i32>,
    /// Give the copies the current time instead of their own timestamps.
    #[arg(long)]
    current_time: bool,
    /// Compress batches with this codec.
    #[arg(short = 'z', long, value_name = "CODEC")]
    #[arg(value_parser = ["none", "gzip", "snappy", "lz4", "zstd"])]
    compression: Option<String>,
    /// Copy the key or the value unchanged, whatever schema id it has or lacks; may be repeated.
    #[arg(long, value_name = "PART", value_delimiter = ',', value_parser = ["key", "value"])]
    raw: Vec<String>,
    /// Allow a copy of a topic into itself, or a new latest version of a subject that the target's
    /// registry has; may be repeated.
    #[arg(long, value_name = "WHAT", value_delimiter = ',')]
    allow: Vec<Allow>,
    /// Read and check all records, and print what would be done.
    #[arg(long)]
    dry_run: bool,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterOptions,
    #[command(flatten)]
    registry: RegistryOption,
    #[command(flatten)]
    filters: FilterOptions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Allow {
    SameTopic,
    NewVersions,
}

/// An `End` is the source or the target, as the user has written it.
#[derive(Clone, Debug)]
struct End {
    cluster: Option<String>,
    topic: String,
}

impl End {
    /// A topic's name cannot have a colon.
    fn parse(text: &str) -> Result<Self, &'static str> {
        match text.rsplit_once(':') {
            Some((_, "")) => Err("expected TOPIC or CLUSTER:TOPIC"),
            Some((name, topic)) => Ok(Self { cluster: Some(name.into()), topic: topic.into() }),
            None => Ok(Self { cluster: None, topic: text.into() }),
        }
    }
}

impl std::fmt::Display for End {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.cluster.iter().try_for_each(|name| write!(f, "{name}:"))?;
        f.write_str(&self.topic)
    }
}

/// A `Selector` applies the ranges and filters of `ottla consume`, and shows the progress.
struct Selector<'s, 'c> {
    window: Option<Window>,
    filtering: Option<(Filtering, Decoding)>,
    progress: Progress,
    console: &'s mut Console<'c>,
}

impl Observer for Selector<'_, '_> {
    fn accepts(&mut self, name: &TopicPartition, record: &Record<'_>) -> bool {
        if self.window.as_mut().is_some_and(|window| !window.admits(name, record)) {
            return false;
        }
        let Some((filtering, decoding)) = &mut self.filtering else { return true };
        filtering.accepts(name, record, Some(decoding), self.console)
    }

    fn progress(&mut self, copied: u64, left: u64) {
        self.progress.show(format_args!("{copied} records copied, up to {left} to go"));
    }
}

impl Selector<'_, '_> {
    /// Reports the records that the filters could not judge, and fields that are likely mistyped.
    fn finish_filters(&mut self, topic: &str) -> Result<(), Failure> {
        let Some((filtering, mut decoding)) = self.filtering.take() else { return Ok(()) };
        filtering.finish(&[topic.to_owned()], Some(&mut decoding), false, self.console);
        decoding.finish(self.console)
    }
}

/// The settings and the client of one end.
struct Connected {
    config: ClientConfig,
    client: Client,
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Native;

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let filtering = self.filters.parse()?;
        self.selection().check(self.offset.as_deref() == Some("latest"))?;
        let [mut from, mut to] = self.connect()?;
        let (source, gaps_at_end) = self.source(&mut from, console)?;
        let (target, write) = self.target(&mut to, console)?;
        let has_partitioner = target.settings.partitioner != Partitioner::Default;
        let options = CopyOptions {
            write,
            registries: self.registries(&mut from, &mut to)?,
            is_dry_run: self.dry_run,
            allows_same_topic: self.allow.contains(&Allow::SameTopic),
            max_records: self.max_records,
            step: None,
        };
        let filtering = match filtering {
            Some(filtering) => Some((filtering, self.decoding(&mut from)?)),
            None => None,
        };
        stop_on_signals(&source.client)?;
        stop_on_signals(&target.client)?;
        let (window, progress) = (Window::new(self.selection()), Progress::new(true));
        let mut selector = Selector { window, filtering, progress, console };
        let report = Report { options: &self, has_partitioner };
        let plan = CopyPlan::new(source, target, options, &mut selector).map_err(|error| {
            Failure::Message(format!("{} Nothing was copied.", report.reason(error)))
        })?;
        if plan.has_read_all() {
            selector.finish_filters(&self.source.topic)?;
        }
        // A second, complete run would repeat what this one copies.
        if selector.console.has_failed {
            return Err(Failure::message("Nothing was copied."));
        }
        let outcome = plan.run(&mut selector);
        self.report_gaps(&outcome, &gaps_at_end, &mut selector);
        let filtered = if outcome.error.is_none() {
            selector.finish_filters(&self.source.topic)
        } else {
            Ok(())
        };
        drop(selector);
        report.print(outcome, console).and(filtered)
    }
}

impl Options {
    fn selection(&self) -> Selection {
        Selection {
            offset: self.offset.as_ref().and_then(|it| it.parse().ok()),
            until_offset: self.until_offset,
            since: self.since,
            until: self.until,
            last: self.last,
            stops_at_end: true,
        }
    }

    fn raw_parts(&self) -> Vec<Part> {
        Part::BOTH.into_iter().filter(|part| self.raw.iter().any(|it| it == part.name())).collect()
    }

    /// Returns the source's end and the target's.
    fn connect(&self) -> Result<[Connected; 2], Failure> {
        let [source, target] = [&self.source, &self.target].map(|end| end.cluster.as_deref());
        if source.is_some() && target.is_some() && self.cluster.chooses_cluster() {
            return Err(Failure::Usage(
                "both topics name their clusters, whose addresses and credentials come only from \
                 their files"
                    .into(),
            ));
        }
        let connect = |name| {
            let mut properties = self.cluster.properties_of(name)?;
            set(&mut properties, "compression.type", self.compression.as_ref());
            let mut config = ClientConfig::new(&properties);
            // A setting after -X is given to both ends, and has an effect on one of them.
            fetch_settings(&config)?;
            producer_settings(&mut config)?;
            config
                .text("isolation.level")
                .filter(|it| *it != "read_committed")
                .map_or(Ok(()), |_| {
                    Err(Failure::Usage("a copy takes only committed records".into()))
                })?;
            self.registry.client_of_writer(&mut config)?;
            Ok::<_, Failure>(Connected {
                client: self.cluster.client(config.clone(), "ottla-copy")?,
                config,
            })
        };
        let to = connect(target)?;
        let from = match source == target {
            true => Connected { config: to.config.clone(), client: to.client.fork() },
            false => connect(source)?,
        };
        Ok([from, to])
    }

    /// Also returns the sentences about records that open transactions hide.
    fn source(
        &self,
        from: &mut Connected,
        console: &mut Console<'_>,
    ) -> Result<(CopySource, Vec<String>), Failure> {
        let (topic, settings) = (&self.source.topic, fetch_settings(&from.config)?);
        let mut client = from.take_client();
        let partitions = look_up(&mut client, topic, true)?.ok_or_else(|| {
            Failure::Message(format!("Topic '{}' does not exist. Nothing was copied.", self.source))
        })?;
        for partition in &self.partition {
            check_partition(*partition, partitions).map_err(Failure::Usage)?;
        }
        let wanted =
            (0..partitions).filter(|it| self.partition.is_empty() || self.partition.contains(it));
        let names = Vec::from_iter(wanted.map(|it| TopicPartition::new(topic.as_str(), it)));
        let mut plan = Plan::look_up(&mut client, &names, self.selection(), true)?;
        plan.start_alone(&mut client, &settings, console)?;
        plan.check_transactions(&mut client, console)?;
        let ranges = names.iter().map(|name| (name.partition, plan.starts[name]..plan.ends[name]));
        let (ranges, catch_ups) = (ranges.collect(), plan.catch_ups());
        let source =
            CopySource { client, topic: topic.clone(), partitions, ranges, catch_ups, settings };
        Ok((source, plan.gaps_at_end))
    }

    fn target(
        &self,
        to: &mut Connected,
        console: &mut Console<'_>,
    ) -> Result<(CopyTarget<'static>, WriteOptions<'static>), Failure> {
        let (topic, mut client) = (self.target.topic.clone(), to.take_client());
        let exists = look_up(&mut client, &topic, false)?.is_some();
        let cluster = self.cluster.name(&to.config)?;
        if cluster.variable.is_some() && !cluster.is_default() && !self.dry_run {
            console.note(&format!("Writing to {topic} at {cluster}."));
        }
        let registry = match to.config.text(REGISTRY_SETTING) {
            Some(_) => Some(self.registry.client_of_writer(&mut to.config)?),
            None => adviser_of_broker(&mut client, to.config.clone()),
        };
        let keys = ["partitioner", "partitioner.class", "partitioner.ignore.keys"];
        let has_typed_partitioner = keys.iter().any(|key| to.config.source(key) == Source::Typed);
        let write = WriteOptions {
            own_partitions: if has_typed_partitioner {
                OwnPartitions::Ignored
            } else {
                OwnPartitions::Automatic
            },
            raw: self.raw_parts(),
            expects_registry: registry.is_some(),
            uses_current_time: self.current_time,
            ..WriteOptions::default()
        };
        let allows_larger_batches = to.config.text("batch.size").is_none();
        let settings = producer_settings(&mut to.config)?;
        Ok((CopyTarget { client, topic, exists, settings, allows_larger_batches, registry }, write))
    }

    /// Returns `None` if both ends have the same address, and so the same registry.
    fn registries(
        &self,
        from: &mut Connected,
        to: &mut Connected,
    ) -> Result<Option<Registries>, Failure> {
        let [source, target] =
            [&from.config, &to.config].map(|it| (it.servers_text(), it.text(REGISTRY_SETTING)));
        if source == target {
            return Ok(None);
        }
        let source = self.registry.client_of_writer(&mut from.config)?;
        let target = self.registry.client_of_writer(&mut to.config)?;
        Ok(Some(Registries {
            copier: Copier::new(source, target, &self.target.topic, Vec::new()),
            is_expected: expects_registry(&from.client, &from.config),
            may_extend_subjects: self.allow.contains(&Allow::NewVersions),
        }))
    }

    fn decoding(&self, from: &mut Connected) -> Result<Decoding, Failure> {
        let registry = self.registry.client(&mut from.config)?;
        Ok(Decoding::new(registry, &from.client, from.config.clone()))
    }

    fn report_gaps(
        &self,
        outcome: &CopyOutcome,
        gaps_at_end: &[String],
        selector: &mut Selector<'_, '_>,
    ) {
        let Selector { window, console, .. } = selector;
        if self.max_records != Some(outcome.copied) || self.last.is_some() {
            gaps_at_end.iter().for_each(|text| console.gap(text));
        }
        for (name, loss) in &outcome.losses {
            if !(*loss == Loss::Compacted && window.as_ref().is_some_and(|it| it.is_full(name))) {
                console.gap(&loss.describe(name));
            }
        }
        if outcome.possible_duplicates > 0 {
            console.gap(&format!(
                "Up to {} may be duplicated, because a write without idempotence was repeated.",
                counted(outcome.possible_duplicates as u64, "record")
            ));
        }
    }
}

impl Connected {
    /// Returns the client, which reports unreachable brokers, and keeps a quiet one in its place.
    fn take_client(&mut self) -> Client {
        let fork = self.client.fork();
        std::mem::replace(&mut self.client, fork)
    }
}

fn fetch_settings(config: &ClientConfig) -> Result<FetchSettings, Failure> {
    let settings = config.fetching(&FetchSettings::default())?;
    Ok(FetchSettings { reset: Reset::Earliest, read_committed: true, ..settings })
}

fn producer_settings(config: &mut ClientConfig) -> Result<ProducerSettings, Failure> {
    let usual = ProducerSettings { buffer_memory: BUFFER_BYTES, ..Default::default() };
    let settings = config.producer(&usual)?;
    Ok(ProducerSettings { partitioner: partitioner(config, settings.partitioner)?, ..settings })
}
