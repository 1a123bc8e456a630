//! `ottla consume`: prints the records of topics as text or JSON.

use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

use clap::{Parser, value_parser};
use ottla_client::Client;
use ottla_client::consumer::{Consumer, FetchSettings, Reset, Source};
use ottla_client::groups::committed;
use ottla_formats::reader::check_partition;
use ottla_formats::schemas::Decoder;
use ottla_schemas::Notation;
use ottla_system::sys::clock::wall_now;
use ottla_system::sys::thread::{Priority, spawn};
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use super::console_consumer::topics;
use super::console_format::Format;
use super::decoding::Decoding;
use super::filtering::FilterOptions;
use super::printer::Printer;
use super::range::{Bounds, Offsets};
use super::text_format::{TextFormat, template};
use super::topic_options::{ClusterOptions, look_up, separator};
use crate::client_config::ClientConfig;
use crate::dates::past_millis;
use crate::progress::Progress;
use crate::schemas::options::{FileOptions, RegistryOption};
use crate::{Console, Failure, Given, Properties, Syntax, Tool, end_if_signalled, set};

/// The search for the last records keeps the offset of each in memory.
pub const MAX_LAST: i64 = 1_000_000;
/// After a signal, the time to finish a write, to commit and to leave the group.
const STOP_GRACE: Duration = Duration::from_secs(3);
const SIGNAL_POLL: Duration = Duration::from_millis(100);

/// Print the records of topics from the beginning, and wait for new records.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  ottla consume orders --last 10 --verbose
  ottla consume orders --key alice --where 'total>100'
  ottla consume orders --decode
  ottla consume orders --schema-file order.proto
  ottla consume orders payments --format '%t %o %k %s\\n'
  ottla consume orders --stop-at-end --json --output orders.jsonl")]
pub struct Options {
    /// The names of the topics.
    #[arg(value_name = "TOPIC", required_unless_present_any = ["topic", "include"])]
    names: Vec<String>,
    /// Name a topic with an option instead of an argument; may be repeated.
    #[arg(short, long)]
    topic: Vec<String>,
    /// Read all topics whose whole name matches this regular expression, including topics that are
    /// created later.
    #[arg(long, value_name = "REGEX", conflicts_with_all = ["names", "topic", "partition"])]
    include: Option<String>,
    #[command(flatten)]
    cluster: ClusterOptions,
    /// Start at the first record, like --offset start.
    #[arg(long, group = "from")]
    from_beginning: bool,
    /// Start at this position: start, end, or an offset. With --group, committed offsets take
    /// precedence.
    #[arg(short, long, group = "from", value_parser = offset, allow_negative_numbers = true)]
    offset: Option<String>,
    /// Start at this time: 10m, 2h30m or 7d ago, 2026-01-31T12:00Z, or milliseconds since 1970.
    #[arg(long, group = "from", value_name = "TIME", value_parser = time)]
    since: Option<i64>,
    /// Start with the last N records of each partition.
    #[arg(long, group = "from", value_name = "N")]
    #[arg(value_parser = value_parser!(u32).range(..=MAX_LAST))]
    last: Option<u32>,
    /// Stop at the end of the topic instead of waiting. On a compacted topic, newer records may be
    /// read too, so that no key is missing.
    #[arg(short = 'e', long)]
    stop_at_end: bool,
    /// Stop before the first record at or after this time, or at the end of the topic. Accepts the
    /// formats of --since.
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<i64>,
    /// Stop before this offset in each partition, or at the end of the partition.
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(0..))]
    until_offset: Option<i64>,
    /// Stop after N records.
    #[arg(short = 'n', long, value_name = "N", value_parser = value_parser!(i64).range(0..))]
    max_records: Option<i64>,
    /// Read only these partitions.
    #[arg(short, long, value_name = "N,...", value_delimiter = ',')]
    partition: Vec<i32>,
    /// Continue from this consumer group's committed offsets, and commit the records that are
    /// printed.
    #[arg(short, long, value_name = "NAME")]
    group: Option<String>,
    /// Print the key and this separator before each value. Use '\t' for a tab.
    #[arg(short = 'K', long, group = "output", value_name = "TEXT", value_parser = separator)]
    key_separator: Option<String>,
    /// Also print each record's partition, offset, timestamp, key and headers.
    #[arg(short, long, group = "output")]
    verbose: bool,
    /// Print each record in this kcat format: %t topic, %p partition, %o offset, %T timestamp,
    /// %k key, %s value, %K key length, %S value length, %h headers. Escapes: %%, \n, \r, \t, \\, \xNN.
    #[arg(short, long, group = "output", value_parser = template)]
    format: Option<String>,
    /// Print each record as one line of JSON, which `ottla produce --json` can read.
    #[arg(long, group = "output")]
    json: bool,
    /// Write to this file instead of standard output. An existing file is overwritten.
    #[arg(long = "output", value_name = "FILE")]
    output_file: Option<PathBuf>,
    /// Decode keys and values that have a schema, and print them as JSON. Implied by
    /// --schema-registry.
    #[arg(short, long)]
    decode: bool,
    /// Print Avro in its JSON encoding: unions name their branch, times are numbers, and decimals
    /// are bytes.
    #[arg(long, help_heading = "Schemas")]
    avro_json: bool,
    #[command(flatten)]
    registry: RegistryOption,
    #[command(flatten)]
    filters: FilterOptions,
    #[command(flatten)]
    files: FileOptions,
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

pub fn time(text: &str) -> Result<i64, &'static str> {
    past_millis(text, wall_now())
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Native;

    fn run(mut self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        // In other tools, that option names a format.
        if self.output() == Some(Path::new("json")) {
            return Err(Failure::Usage("--output names a file; for JSON, use --json".into()));
        }
        self.names.append(&mut self.topic);
        self.stop_at_end |= self.until.or(self.until_offset).is_some();
        let filtering = self.filters.parse(console.err)?;
        let mut config = ClientConfig::new(&self.properties()?);
        let files = self.files.read(console)?;
        let decodes = self.decode || self.registry.is_given() || self.avro_json && files.is_empty();
        let registry = decodes.then(|| self.registry.client(&mut config)).transpose()?;
        let mut consumer = self.consumer(config, console)?;
        // A mistake in the other options must not empty the file.
        let mut file = self.output().map(create).transpose()?;
        let out: &mut dyn io::Write = match &mut file {
            Some(file) => file,
            None => console.out,
        };
        let console =
            &mut Console { out, err: console.err, spelling: console.spelling, has_failed: false };
        let _watch = end_soon_after_signal(consumer.client())?;
        let is_terminal = self.output().is_none() && io::stdout().is_terminal();
        let format = match self.json {
            true => Format::Json,
            false => Format::Text(TextFormat {
                key_separator: self.key_separator.clone(),
                template: self.format.clone(),
                is_verbose: self.verbose,
                names_topic: self.names.len() != 1,
                escapes: is_terminal,
            }),
        };
        let mut printer = Printer::new(format, self.max_records, false);
        let clock = Arc::clone(consumer.client().clock());
        let decoder = registry.map(|it| Decoder::new(it, "", clock));
        let notation = if self.avro_json { Notation::Avro } else { Notation::Plain };
        printer.decoding =
            (decodes || !files.is_empty()).then(|| Decoding::new(decoder, files, notation));
        printer.filtering = filtering;
        printer.suggests_decoding = is_terminal && printer.decoding.is_none();
        let done = self.consume(&mut consumer, &mut printer, console);
        let closed = consumer.commit_and_leave();
        done?;
        if self.stop_at_end && !consumer.losses().is_empty() {
            for (name, loss) in consumer.losses() {
                writeln!(console.err, "{}", loss.describe(name))?;
            }
            return Err(Failure::message("The output is incomplete, so it is no exact copy."));
        }
        closed?.map_or(Ok(()), |line| Err(Failure::Message(line)))?;
        printer.decoding.map_or(Ok(()), |decoding| decoding.finish(console.err))?;
        printer.filtering.map_or(Ok(()), |filtering| filtering.finish(console.err))
    }
}

fn create(path: &Path) -> Result<File, Failure> {
    File::create(path).map_err(|error| Failure::Message(format!("{}: {error}", path.display())))
}

/// A write to a full pipe goes on after a signal, so another thread ends the process unless the
/// caller finishes in time. It shows that by dropping the result.
fn end_soon_after_signal(client: &Client) -> io::Result<Sender<()>> {
    crate::stop_on_signals(client)?;
    let stop = client.stop_flag();
    let (watch, ended) = channel();
    spawn("signals", Priority::Normal, move || {
        let lasts = |time| ended.recv_timeout(time) == Err(RecvTimeoutError::Timeout);
        while stop.load(Ordering::Relaxed) == 0 && lasts(SIGNAL_POLL) {}
        if lasts(STOP_GRACE) {
            let _ = end_if_signalled(&stop);
        }
    })?;
    Ok(watch)
}

impl Options {
    fn output(&self) -> Option<&Path> {
        self.output_file.as_deref().filter(|path| *path != Path::new("-"))
    }

    fn exact_offset(&self) -> Option<i64> {
        self.offset.as_ref()?.parse().ok()
    }

    fn properties(&self) -> Result<Properties, Failure> {
        let mut all = Properties::new();
        // Otherwise a copy of a topic would turn aborted records into real ones.
        set(&mut all, "isolation.level", Some("read_committed"));
        all.extend(self.cluster.properties()?);
        set(&mut all, "group.id", self.group.as_ref());
        let reset = self.offset.as_ref().filter(|_| self.exact_offset().is_none());
        set(&mut all, "auto.offset.reset", reset);
        set(&mut all, "auto.offset.reset", self.from_beginning.then_some("earliest"));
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
        let group = config.group()?;
        if group.is_some() {
            self.filters.refuse_in_group()?;
        }
        let seeks = self.exact_offset().or(self.since).is_some() || self.last.is_some();
        let settings = config.fetching(&usual)?;
        if group.is_some() && (seeks || !self.partition.is_empty()) {
            return Err(Failure::Usage(
                "a group (--group or group.id) has its own partitions and offsets, so it cannot be \
                 used with --partition, --since, --last or --offset N. `ottla consumer-groups \
                 --reset-offsets` moves it"
                    .into(),
            ));
        }
        let source = match self.names.clone() {
            _ if !self.partition.is_empty() => self.ranges(),
            names if names.len() > 1 => {
                Source::Matching(Box::new(move |name, _| names.iter().any(|it| it == name)))
            }
            names => topics(names.first().map(|it| &**it), self.include.as_deref(), &mut config)?,
        };
        let mut client = self.cluster.client(config, "ottla-consume")?;
        let mut topics = SortedSet::from_iter(self.names.clone());
        if let (Source::Matching(is_wanted), Some(_)) = (&source, &self.include) {
            let all = client.topics()?.into_iter();
            let all = all.filter_map(|it| it.name.filter(|name| is_wanted(name, it.is_internal)));
            topics.extend(all.map(|name| name.to_string()));
        }
        if topics.is_empty() && self.stop_at_end {
            return Err(Failure::message(
                "No topic matches. `ottla topics list` shows all topics.",
            ));
        }
        let names = self.all_partitions(&mut client, &topics)?;
        let mut bounds =
            Bounds::look_up(&mut client, &names, settings.read_committed, console.err)?;
        if let Some(group) = &group {
            for (name, committed) in committed(&mut client, &group.id)? {
                bounds.check(&name, committed.offset, console.err);
            }
        }
        let by_time = self.until.map(|millis| bounds.since(&mut client, millis)).transpose()?;
        for ends in by_time.into_iter().chain(self.until_offset.map(|it| bounds.nearest(it))) {
            bounds.ends.iter_mut().for_each(|(name, end)| *end = ends[name].min(*end));
        }
        let starts = match group {
            Some(_) => Offsets::new(),
            None => self.starts(&mut client, &bounds, &settings, console)?,
        };
        let mut consumer = Consumer::new(client, source, settings, group)?;
        starts.into_iter().for_each(|(name, offset)| consumer.seek(name, offset));
        if self.stop_at_end {
            consumer.stop_at(bounds.starts, bounds.ends);
            // A bound or a number of records that the user has named stays as it is.
            if self.until.is_none() && self.until_offset.is_none() && self.last.is_none() {
                consumer.catch_up_with_compaction();
            }
        }
        consumer.send_heartbeats_in_background()?;
        Ok(consumer)
    }

    /// For a consumer that reads only what it is told to seek.
    fn ranges(&self) -> Source {
        match &self.names[..] {
            [name] => Source::Ranges(name.clone()),
            _ => Source::Matching(Box::new(|_, _| false)),
        }
    }

    fn all_partitions(
        &self,
        client: &mut Client,
        topics: &SortedSet<String>,
    ) -> Result<Vec<TopicPartition>, Failure> {
        let topics = Vec::from_iter(topics.iter().map(String::as_str));
        let [first, others @ ..] = &topics[..] else { return Ok(Vec::new()) };
        // `look_up` waits for a broker or topic that is just starting, and explains errors.
        let mut names = self.partitions(first, look_up(client, first, true)?)?;
        if others.is_empty() {
            return Ok(names);
        }
        let found = client.retry(|client| client.metadata(Some(others)))?.topics;
        let counts: SortedMap<_, _> =
            found.iter().map(|it| (it.name.as_deref(), it.partitions.len())).collect();
        for topic in others {
            let count = match counts.get(&Some(*topic)).copied() {
                Some(count @ 1..) => i32::try_from(count).ok(),
                _ => look_up(client, topic, true)?,
            };
            names.extend(self.partitions(topic, count)?);
        }
        Ok(names)
    }

    fn partitions(&self, topic: &str, count: Option<i32>) -> Result<Vec<TopicPartition>, Failure> {
        let count = count.ok_or_else(|| {
            Failure::Message(format!(
                "Topic '{topic}' does not exist. `ottla topics list` shows all topics."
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
            _ if let Some(count) = self.last => Ok(bounds.last(client, settings, count)?),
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
        let mut progress =
            if self.output().is_some() { Progress::new(true) } else { Progress::beside_output() };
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
                    true => Err(Failure::message("Stopped before the end of the topic.")),
                    false => Ok(()),
                };
            }
            let fetched = match self.stop_at_end {
                true => consumer.poll_or_give_up(last_fetched)?,
                false => Some(consumer.poll(Duration::MAX)?),
            };
            let Some(fetched) = fetched else {
                let cause = match consumer.is_joining() {
                    true => "The group has given this member no partitions.",
                    false => "A leader may be down, or the topic deleted.",
                };
                return Err(Failure::Message(format!(
                    "The end of the topic was not reached: nothing arrived for {timeout:?}. {cause}"
                )));
            };
            if !fetched.is_empty() {
                printer.print_all(fetched, consumer, console)?;
                last_fetched = clock.monotonic();
            }
        }
        Ok(())
    }
}
