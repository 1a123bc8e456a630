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
use ottla_client::consumer::{Consumer, FetchSettings, Loss, Losses, Reset, Source};
use ottla_client::groups::committed;
use ottla_formats::key_type::KeyType;
use ottla_formats::reader::check_partition;
use ottla_formats::schemas::{Part, SchemaFile, SchemaHashes};
use ottla_formats::units::duration;
use ottla_schemas::Notation;
use ottla_system::sys::clock::wall_now;
use ottla_system::sys::thread::{Priority, spawn};
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use super::console_format::Format;
use super::decoding::{Decoding, Policy};
use super::filtering::FilterOptions;
use super::latest::Latest;
use super::printer::Printer;
use super::range::{Offsets, Plan, Selection, Window};
use super::sorter::Sorter;
use super::text_format::{TextFormat, template};
use super::time_limit::{STOP_GRACE, TimeLimit};
use super::topic_options::{ClusterOptions, key_type, look_up, separator};
use crate::client_config::ClientConfig;
use crate::dates::past_millis;
use crate::foreign_options::offset_advice;
use crate::progress::Progress;
use crate::schemas::options::{FileOptions, RegistryOption, registry_of_records};
use crate::topics::names::TopicPattern;
use crate::{Console, Failure, Given, Properties, Syntax, Tool, end_if_signalled, set};

/// The search for the last records keeps the offset of each in memory.
pub const MAX_LAST: i64 = 1_000_000;
const SIGNAL_POLL: Duration = Duration::from_millis(100);

/// Print the records of topics from the beginning, and wait for new records.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  ottla consume orders --last 10 --verbose
  ottla consume orders --key alice --where 'total>100'
  ottla consume --include '.*' --stop-at-end --search A-1234 --sort time
  ottla consume orders --max-records 1 --timeout 10s
  ottla consume orders-dlq --where error=timeout --count
  ottla consume prices --latest-per-key --verbose
  ottla consume orders --stop-at-end --decode | jq .total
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
    /// Print only records from this time on: 10m, 2h30m or 7d ago, 2026-01-31 (in UTC),
    /// 2026-01-31T12:00Z, or milliseconds since 1970.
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
    /// Print only records before this time, and stop at the end of the topic. Accepts the
    /// formats of --since.
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<i64>,
    /// Stop before this offset in each partition, or at the end of the partition.
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(0..))]
    until_offset: Option<i64>,
    /// Stop after N records.
    #[arg(short = 'n', long, value_name = "N", value_parser = value_parser!(i64).range(0..))]
    max_records: Option<i64>,
    /// Stop after this time, such as 10s or 2m. The exit code is 1 unless -n or -e was satisfied, or
    /// neither is given.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
    /// Print the records in the order of their timestamps. Needs an end, such as --stop-at-end, and
    /// holds up to 256 MiB in memory.
    #[arg(long, value_name = "ORDER", value_parser = ["time"])]
    sort: Option<String>,
    /// Read to the end, and print only the latest record of each key that is not deleted. Filters apply
    /// afterwards. Holds up to 256 MiB in memory.
    #[arg(long)]
    latest_per_key: bool,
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
    /// Read to the end, and print only the number of matching records.
    #[arg(long, group = "output", conflicts_with_all = ["sort", "key_type"])]
    count: bool,
    /// Print keys as this type: int or long for Java's binary numbers, or string.
    #[arg(long, value_name = "TYPE", value_parser = key_type, conflicts_with = "key_schema")]
    key_type: Option<KeyType>,
    /// Write to this file instead of standard output. An existing file is overwritten.
    #[arg(long = "output", value_name = "FILE")]
    output_file: Option<PathBuf>,
    /// Decode keys and values that have a schema, and print them as JSON. This is the default on a
    /// terminal, except with --json or --format, and is implied by --schema-registry.
    #[arg(short, long)]
    decode: bool,
    /// Print Avro in its JSON encoding: unions name their branch, times are numbers, and decimals
    /// are bytes.
    #[arg(long, help_heading = "Schemas")]
    avro_json: bool,
    /// Also print the records that cannot be decoded completely: Protobuf without its unknown fields,
    /// and all others as they are stored.
    #[arg(long, help_heading = "Schemas")]
    partial: bool,
    #[command(flatten)]
    registry: RegistryOption,
    #[command(flatten)]
    filters: FilterOptions,
    #[command(flatten)]
    files: FileOptions,
}

/// A number, or a value of `auto.offset.reset`.
pub fn offset(text: &str) -> Result<String, String> {
    match (text, text.parse::<i64>()) {
        ("start" | "beginning" | "earliest", _) => Ok("earliest".into()),
        ("end" | "latest", _) => Ok("latest".into()),
        (_, Ok(0..)) => Ok(text.into()),
        _ => Err(offset_advice(text)),
    }
}

pub fn time(text: &str) -> Result<i64, String> {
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
        self.stop_at_end |= self.count || self.latest_per_key;
        let mut limit = None;
        let done = self.print_records(&mut limit, console);
        match (done, limit.and_then(|it| it.expiry())) {
            (Err(failure @ (Failure::Client(_) | Failure::Message(_))), Some(expiry)) => {
                Err(Failure::Message(format!("Error: {expiry}. {failure}")))
            }
            (done, _) => done,
        }
    }
}

impl Options {
    /// Does the command's work. It starts the time limit as soon as there is a client to stop.
    fn print_records(
        &self,
        limit: &mut Option<TimeLimit>,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let filtering = self.filters.parse()?;
        let mut config = ClientConfig::new(&self.properties()?);
        self.files.require_files()?;
        let files = self.files.read(console)?;
        let decodes = self.decode || self.registry.is_given() || self.avro_json && files.is_empty();
        let is_terminal = self.output().is_none() && io::stdout().is_terminal();
        // A program may read these formats, even through a terminal.
        let is_for_person = is_terminal && !self.json && !self.count && self.format.is_none();
        let may_decode = is_for_person
            || !files.is_empty()
            || Part::BOTH.into_iter().any(|part| self.filters.reads(part));
        let registry = match decodes {
            true => Some(self.registry.client(&mut config)?),
            false => may_decode.then(|| self.registry.client_if_needed(&mut config)),
        };
        let format = self.output_format(is_terminal);
        self.check_decoding(&format, &files, decodes)?;
        let registry_config = config.clone();
        let (mut consumer, gaps_at_end) = self.consumer(config, limit, console)?;
        // A mistake in the other options must not empty the file.
        let mut file = self.output().map(create).transpose()?;
        let out: &mut dyn io::Write = match &mut file {
            Some(file) => file,
            None => console.out,
        };
        let (spelling, has_failed) = (console.spelling, console.has_failed);
        let own = &mut Console { out, err: console.err, spelling, has_failed };
        let _watch = end_soon_after_signal(consumer.client())?;
        // The earliest records are known only when all have been read.
        let mut printer =
            Printer::new(format, self.max_records.filter(|_| self.sort.is_none()), false);
        printer.sorter = self.sort.is_some().then(Sorter::default);
        printer.latest = self.latest_per_key.then(Latest::default);
        if let Some(registry) = registry {
            let mut decoding = Decoding::new(registry, consumer.client(), registry_config.clone());
            (decoding.files, decoding.is_requested) = (files, decodes);
            decoding.skips_keys = self.key_type.is_some();
            if self.avro_json {
                decoding.notation = Notation::Avro;
            }
            decoding.policy = match consumer.is_in_group() {
                is_in_group if self.partial => Policy::Partial { is_in_group },
                is_in_group if is_for_person => Policy::Mark { is_in_group },
                true => Policy::Stop,
                false => Policy::LeaveOut,
            };
            printer.decoding = Some(decoding);
        }
        printer.key_type = self.key_type;
        printer.hashes = (self.json)
            .then(|| SchemaHashes::new(registry_of_records(consumer.client(), registry_config)));
        // A group ends at offsets instead, because it must not commit records that it has skipped.
        printer.window = Window::new(self.selection()).filter(|_| !consumer.is_in_group());
        printer.filtering = filtering;
        let done = self.consume(&mut consumer, &mut printer, limit.as_ref(), own);
        let closed = consumer.commit_and_leave();
        done?;
        self.finish(consumer.losses(), printer, &gaps_at_end, own)?;
        console.has_failed = own.has_failed;
        closed?.map_or(Ok(()), |line| Err(Failure::Message(line)))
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

    fn selection(&self) -> Selection {
        Selection {
            offset: self.exact_offset(),
            until_offset: self.until_offset,
            since: self.since,
            until: self.until,
            last: self.last,
            stops_at_end: self.stop_at_end,
        }
    }

    fn output_format(&self, is_terminal: bool) -> Format {
        match self.json {
            true => Format::Json,
            false => Format::Text(TextFormat {
                key_separator: self.key_separator.clone(),
                template: if self.count { Some(String::new()) } else { self.format.clone() },
                is_verbose: self.verbose,
                names_topic: self.names.len() != 1,
                escapes: is_terminal,
            }),
        }
    }

    /// Refuses the options about schemas that would have no effect.
    fn check_decoding(
        &self,
        format: &Format,
        files: &[(Part, SchemaFile)],
        uses_registry: bool,
    ) -> Result<(), Failure> {
        let is_used = |part: Part| {
            let is_omitted =
                if part == Part::Key { format.omits_keys() } else { format.omits_values() };
            !is_omitted || self.filters.reads(part)
        };
        let has_file = |part: Part| files.iter().any(|(of, _)| *of == part);
        let needs_registry = Part::BOTH.into_iter().any(|part| is_used(part) && !has_file(part));
        let has_schemas = uses_registry || !files.is_empty();
        let reason = if self.count && has_schemas && !Part::BOTH.into_iter().any(is_used) {
            "decoding has no effect, because --count prints no records"
        } else if has_file(Part::Key) && !is_used(Part::Key) {
            "--key-schema-file has no effect, because keys are not printed. Add --verbose or -K"
        } else if has_file(Part::Value) && !is_used(Part::Value) {
            "--schema-file has no effect, because --format has no %s"
        } else if uses_registry && files.is_empty() && !needs_registry {
            "decoding has no effect, because --format has neither %k nor %s"
        } else if self.registry.is_given() && !needs_registry {
            "--schema-registry has no effect, because the schema files decode all that is printed"
        } else if self.avro_json
            && !(uses_registry && needs_registry)
            && files.iter().all(|(_, file)| file.format() != ottla_schemas::Format::Avro.name())
        {
            "--avro-json has no effect, because the schema is not Avro"
        } else if self.partial && !has_schemas {
            "--partial needs --decode or a schema file"
        } else {
            return Ok(());
        };
        Err(Failure::Usage(reason.into()))
    }

    /// Refuses a typed client setting that an option would replace with another value.
    fn check_settings(&self, all: &Properties) -> Result<(), Failure> {
        let typed = |key: &str| {
            let last = all.iter().rfind(|it| it.key == key && it.source.file().is_none());
            last.map(|it| it.value.trim())
        };
        if self.group.as_deref().zip(typed("group.id")).is_some_and(|(a, b)| a != b) {
            return Err(Failure::Usage("--group and -X group.id name different groups".into()));
        }
        let start = match &self.offset {
            _ if self.from_beginning || self.selection().seeks() => Some("earliest"),
            offset => offset.as_deref(),
        };
        let is_replaced = |(start, reset): (&str, &str)| offset(reset).as_deref() != Ok(start);
        // `none` asks for an error in place of a jump, which also applies after a seek.
        if start.zip(typed("auto.offset.reset").filter(|it| *it != "none")).is_some_and(is_replaced)
        {
            return Err(Failure::Usage(
                "-X auto.offset.reset has no effect, because an option says where to start".into(),
            ));
        }
        Ok(())
    }

    fn properties(&self) -> Result<Properties, Failure> {
        let mut all = Properties::new();
        // Otherwise a copy of a topic would turn aborted records into real ones.
        set(&mut all, "isolation.level", Some("read_committed"));
        all.extend(self.cluster.properties()?);
        self.check_settings(&all)?;
        set(&mut all, "group.id", self.group.as_ref());
        let reset = self.offset.as_ref().filter(|_| self.exact_offset().is_none());
        set(&mut all, "auto.offset.reset", reset);
        set(&mut all, "auto.offset.reset", self.from_beginning.then_some("earliest"));
        Ok(all)
    }

    /// Refuses what a group cannot do, and a sort that would never end.
    fn check_combinations(&self, is_in_group: bool) -> Result<(), Failure> {
        if is_in_group {
            self.filters.refuse_in_group()?;
        }
        let reason = if is_in_group && (self.selection().seeks() || !self.partition.is_empty()) {
            "a group (--group or group.id) has its own partitions and offsets, so it cannot be used \
             with --partition, --since, --last or --offset N. `ottla consumer-groups \
             --reset-offsets` moves it"
        } else if is_in_group && self.sort.is_some() {
            "--sort cannot be used with a group (--group or group.id), because the group would commit \
             records before they are printed"
        } else if is_in_group && (self.count || self.latest_per_key) {
            "--count and --latest-per-key cannot be used with a group (--group or group.id), because the \
             group would commit records that are not printed. `ottla groups describe` shows its lag"
        } else if self.sort.is_some() && !self.stop_at_end {
            "--sort must read all records first, so it needs --stop-at-end, --until or --until-offset"
        } else {
            return Ok(());
        };
        Err(Failure::Usage(reason.into()))
    }

    /// Returns a consumer that knows where to begin and to end, and the [`Plan::gaps_at_end`].
    fn consumer(
        &self,
        mut config: ClientConfig,
        limit: &mut Option<TimeLimit>,
        console: &mut Console<'_>,
    ) -> Result<(Consumer, Vec<String>), Failure> {
        let usual =
            FetchSettings { reset: Reset::Earliest, creates_topics: false, ..Default::default() };
        let group = config.group()?;
        let seeks = self.selection().seeks();
        let settings = config.fetching(&usual)?;
        self.check_combinations(group.is_some())?;
        self.selection().check(group.is_none() && !seeks && settings.reset == Reset::Latest)?;
        let mut source = match self.names.clone() {
            _ if !self.partition.is_empty() => self.ranges(),
            names if names.len() > 1 => {
                Source::Matching(Box::new(move |name, _| names.iter().any(|it| it == name)))
            }
            names => Source::Topic(names.concat()),
        };
        let pattern = self.include.as_deref().map(TopicPattern::new).transpose()?;
        let matches_internal =
            pattern.is_some() && config.flag("exclude.internal.topics")? == Some(false);
        let mut client = self.cluster.client(config, "ottla-consume")?;
        *limit = self.timeout.map(|time| TimeLimit::start(&client, time)).transpose()?;
        let mut topics = SortedSet::from_iter(self.names.clone());
        if let Some(pattern) = pattern {
            let all = client.topics()?;
            let pattern = pattern.among(all.iter().filter_map(|it| it.name.as_deref()));
            let is_wanted = move |name: &str, is_internal| {
                pattern.selects(name, is_internal) || matches_internal && pattern.is_match(name)
            };
            let all = all.into_iter();
            let all = all.filter_map(|it| it.name.filter(|name| is_wanted(name, it.is_internal)));
            topics.extend(all.map(|name| name.to_string()));
            source = Source::Matching(Box::new(is_wanted));
        }
        if topics.is_empty() && self.stop_at_end {
            return Err(Failure::message(
                "No topic matches. `ottla topics list` shows all topics.",
            ));
        }
        let names = self.all_partitions(&mut client, &topics)?;
        let mut plan =
            Plan::look_up(&mut client, &names, self.selection(), settings.read_committed)?;
        match &group {
            Some(group) => {
                let offsets = self.committed_offsets(&mut client, &group.id, &plan, console)?;
                plan.start_in_group(&mut client, &settings, &offsets, console)?;
            }
            None => plan.start_alone(&mut client, &settings, console)?,
        }
        plan.check_transactions(&mut client, console)?;
        let mut consumer = Consumer::new(client, source, settings, group)?;
        consumer.watch_for_losses(plan.log_starts());
        if self.stop_at_end {
            consumer.stop_at(plan.ends.clone(), plan.catch_ups());
        }
        if !consumer.is_in_group() {
            plan.starts.into_iter().for_each(|(name, offset)| consumer.seek(name, offset));
            consumer.use_known_leaders()?;
        }
        consumer.send_heartbeats_in_background()?;
        Ok((consumer, plan.gaps_at_end))
    }

    fn committed_offsets(
        &self,
        client: &mut Client,
        group: &str,
        plan: &Plan,
        console: &mut Console<'_>,
    ) -> Result<Offsets, Failure> {
        let all = committed(client, group)?.into_iter().map(|(name, it)| (name, it.offset));
        let offsets = Offsets::from_iter(all.filter(|(name, _)| plan.starts.contains_key(name)));
        if !offsets.is_empty() && (self.from_beginning || self.offset.is_some()) {
            console.note(
                "The group continues at its committed offsets. `ottla groups reset-offsets` moves them.",
            );
        }
        Ok(offsets)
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

    /// Reports what the output lacks.
    fn finish(
        &self,
        losses: &Losses,
        mut printer: Printer,
        gaps_at_end: &[String],
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let has_enough = !printer.wants_more();
        // With `--last`, records at the end also decide where the output begins.
        if !has_enough || self.last.is_some() {
            gaps_at_end.iter().for_each(|text| console.gap(text));
        }
        let mut has_losses = false;
        for (name, loss) in losses {
            let is_full = printer.window.as_ref().is_some_and(|it| it.is_full(name));
            if !(is_full && *loss == Loss::Compacted) {
                console.gap(&loss.describe(name));
                has_losses = true;
            }
        }
        let is_empty = printer.window.as_ref().is_some_and(Window::is_empty);
        if is_empty && self.stop_at_end && !has_enough && !console.has_failed {
            console.note("No record is in this range.");
        }
        if let Some(filtering) = printer.filtering {
            filtering.finish(&self.names, printer.decoding.as_mut(), has_enough, console);
        }
        printer.decoding.map_or(Ok(()), |decoding| decoding.finish(console))?;
        match has_losses {
            true => Err(Failure::message("The output is incomplete, so it is no exact copy.")),
            false => Ok(()),
        }
    }

    fn consume(
        &self,
        consumer: &mut Consumer,
        printer: &mut Printer,
        limit: Option<&TimeLimit>,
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
                if let Some(expiry) = limit.and_then(TimeLimit::expiry) {
                    drop(progress);
                    if let Some(lack) = self.unfinished(count, consumer) {
                        console.gap(&format!("{expiry}, {lack}."));
                    }
                    return Ok(());
                }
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
            // Without an end, the command may run for days, so it reports each loss at once.
            if !self.stop_at_end {
                consumer
                    .take_losses()
                    .iter()
                    .for_each(|(name, loss)| console.gap(&loss.describe(name)));
            }
            if !fetched.is_empty() {
                printer.print_all(fetched, consumer, console)?;
                last_fetched = clock.monotonic();
            }
        }
        drop(progress);
        printer.print_latest(console)?;
        if self.count {
            writeln!(console.out, "{}", printer.count)?;
        }
        Ok(printer.print_sorted(self.max_records, console.out)?)
    }

    /// Says what is left to do after `count` records. It is `None` if the command only watches.
    fn unfinished(&self, count: i64, consumer: &Consumer) -> Option<String> {
        match self.max_records {
            _ if consumer.is_joining() => Some("while joining the group".into()),
            _ if self.stop_at_end => Some("before the end of the topic".into()),
            Some(wanted) => Some(format!("with {count} of {wanted} records")),
            None => None,
        }
    }
}
