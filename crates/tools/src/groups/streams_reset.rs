//! `kafka-streams-application-reset`: lets a Kafka Streams application process its input again.
//!
//! It moves the application's committed offsets, and deletes its repartition and changelog topics.
//! The options and the output are Kafka's. Unlike Kafka's tool, it checks everything before the first
//! change, keeps the topics of other applications, and also notices a running application that uses
//! the streams protocol.

use std::fmt;
use std::path::{Path, PathBuf};

use clap::Parser;
use ottla_client::consumer::{FetchSettings, Reset};
use ottla_client::groups::{
    GroupMember, GroupType, commit, committed, describe_any, remove_members,
};
use ottla_client::offsets::{LogOffsets, list_offsets, log_offsets};
use ottla_client::{Client, ClientError};
use ottla_config::group::duration_millis;
use ottla_formats::escape::visible;
use ottla_formats::offsets_file;
use ottla_operations::groups::Offsets;
use ottla_operations::groups::streams::is_named_as_internal;
use ottla_operations::plan::Mode;
use ottla_operations::topics::requests;
use ottla_protocol::ErrorCode;
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use super::group_options::exclude_each_other;
use super::other_applications::{Owner, owner};
use crate::client_config::ClientConfig;
use crate::dates::timestamp_millis;
use crate::text_file::read_text;
use crate::{Connect, Console, Failure, Given, Tool};

/// Resets a stopped Kafka Streams application, so that it processes its input again.
#[derive(Debug, Parser)]
#[command(after_help = "This deletes the application's internal topics, which cannot be undone. \
    Preview it with --dry-run.\nAfterwards, delete the application's state directory, or call \
    KafkaStreams#cleanUp().\nOutput topics are not changed.\n\nExample:\n  \
    ottla streams-application-reset --application-id counts --input-topics words --dry-run")]
pub struct Options {
    /// The application.id of the application. This option is required.
    #[arg(long, value_name = "ID")]
    application_id: Option<String>,
    #[command(flatten)]
    connect: Connect,
    /// Old name of --command-config.
    #[arg(long, value_name = "FILE")]
    config_file: Option<PathBuf>,
    /// Resets the offsets of these topics, by default to the earliest offset.
    #[arg(long, value_name = "TOPIC,...", value_delimiter = ',')]
    input_topics: Vec<String>,
    /// Skips to the end of these topics. This option is deprecated.
    #[arg(long, value_name = "TOPIC,...", value_delimiter = ',')]
    intermediate_topics: Vec<String>,
    /// Deletes these internal topics, instead of those that --dry-run lists.
    #[arg(long, value_name = "TOPIC,...", value_delimiter = ',')]
    internal_topics: Vec<String>,
    /// Resets to this offset.
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    to_offset: Option<i64>,
    /// Resets to the first record at or after this time.
    #[arg(long, value_name = "YYYY-MM-DDThh:mm:ss.sss")]
    to_datetime: Option<String>,
    /// Resets to the first record within this duration before now, such as PT2H.
    #[arg(long, value_name = "PnDTnHnMnS")]
    by_duration: Option<String>,
    /// Resets to the earliest offset.
    #[arg(long)]
    to_earliest: bool,
    /// Resets to the latest offset.
    #[arg(long)]
    to_latest: bool,
    /// Resets to the offsets in a file with lines of TOPIC,PARTITION,OFFSET.
    #[arg(long, value_name = "FILE")]
    from_file: Option<PathBuf>,
    /// Moves the committed offsets by N, which can be negative.
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    shift_by: Option<i64>,
    /// Removes members that are still in the group. Stop all instances first.
    #[arg(long)]
    force: bool,
    /// Shows what would be done, and changes nothing.
    #[arg(long)]
    dry_run: bool,
}

/// The options that say where the offsets of input topics are moved to.
const SCENARIOS: [&str; 7] = [
    "to-offset",
    "to-datetime",
    "by-duration",
    "to-earliest",
    "to-latest",
    "from-file",
    "shift-by",
];

/// The first and the end offset of each partition.
type Logs = SortedMap<TopicPartition, LogOffsets>;

impl Tool for Options {
    fn run(mut self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let Some(application) = self.application_id.take() else {
            return Err(Failure::Usage("Missing required option(s) [application-id]".into()));
        };
        exclude_each_other(given, &SCENARIOS)?;
        given.exclude("config-file", &["command-config"])?;
        if let Some(file) = self.config_file.take() {
            let _ = writeln!(
                console.out,
                "Option --config-file has been deprecated and will be removed in a future version. \
                 Use --command-config instead."
            );
            self.connect.command_config = Some(file);
        }
        self.input_topics.retain(|topic| !topic.is_empty());
        self.intermediate_topics.retain(|topic| !topic.is_empty());
        // The default is harmless, but any other position would be ignored while the state is deleted.
        let position = SCENARIOS.iter().find(|it| **it != "to-earliest" && given.has(it));
        if let Some(position) = position.filter(|_| self.input_topics.is_empty()) {
            return Err(Failure::Usage(format!("Option [{position}] takes [input-topics]")));
        }
        let config = ClientConfig::new(&self.connect.properties()?);
        let consumer =
            config.fetching(&FetchSettings { reset: Reset::Latest, ..Default::default() })?;
        let client = config.client("adminclient-1")?;
        let mut reset = ApplicationReset {
            options: &self,
            application: &application,
            consumer,
            client,
            console,
        };
        reset.run().map_err(|failure| match failure {
            Failure::Client(_) | Failure::Message(_) => {
                Failure::Message(format!("ERROR: {failure}"))
            }
            other => other,
        })
    }
}

struct ApplicationReset<'r, 'c> {
    options: &'r Options,
    /// The application's id, which is also the name of its group.
    application: &'r str,
    /// The settings with which Kafka's tool would create its consumer.
    consumer: FetchSettings,
    client: Client,
    console: &'r mut Console<'c>,
}

impl ApplicationReset<'_, '_> {
    /// Prints a line. A closed output must not stop the reset halfway, so errors are ignored.
    fn say(&mut self, line: fmt::Arguments<'_>) {
        let _ = writeln!(self.console.out, "{line}");
    }

    fn run(&mut self) -> Result<(), Failure> {
        let options = self.options;
        let members = self.members_to_remove()?;
        let mut partitions = SortedMap::new();
        for topic in self.client.topics()?.iter().filter(|topic| !topic.is_internal) {
            let name = topic.name.as_deref().unwrap_or_default();
            let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
            let names = Vec::from_iter(indexes.map(|index| TopicPartition::new(name, index)));
            partitions.insert(name.to_owned(), names);
        }
        if options.dry_run {
            self.say(format_args!(
                "----Dry run displays the actions which will be performed when running Streams \
                 Reset Tool----"
            ));
        }
        let named = options.input_topics.iter().chain(&options.intermediate_topics);
        let missing =
            Vec::from_iter(named.filter(|topic| !partitions.contains_key(*topic)).cloned());
        if !missing.is_empty() {
            let missing = missing.join(", ");
            return Err(Failure::Message(format!(
                "These topics do not exist: {missing}. Nothing was changed."
            )));
        }
        self.announce_topics();
        let of = |topics: &[String]| -> SortedSet<TopicPartition> {
            topics.iter().filter_map(|topic| partitions.get(topic)).flatten().cloned().collect()
        };
        let offsets = self.plan(&of(&options.input_topics), &of(&options.intermediate_topics))?;
        let internal = self.internal_topics(partitions.keys().cloned().collect())?;
        if !members.is_empty() && !options.dry_run {
            remove_members(&mut self.client, self.application, &members)?;
        }
        if !offsets.is_empty() {
            if !options.dry_run {
                commit(&mut self.client, self.application, &offsets)?;
            }
            self.say(format_args!("Done."));
        }
        let origin = if options.internal_topics.is_empty() { "inferred" } else { "specified" };
        self.say(format_args!("Deleting {origin} internal topics [{}]", internal.join(", ")));
        if !options.dry_run {
            self.delete(internal)?;
        }
        self.say(format_args!("Done."));
        Ok(())
    }

    fn delete(&mut self, topics: Vec<String>) -> Result<(), Failure> {
        let names = Vec::from_iter(SortedSet::from_iter(topics.iter().map(String::as_str)));
        let results = names.iter().zip(requests::delete(&mut self.client, &names, Mode::Run));
        let failures = Vec::from_iter(results.filter_map(|(name, it)| Some((name, it.err()?))));
        if failures.is_empty() {
            return Ok(());
        }
        let lines = failures.iter().map(|(name, error)| format!("\n{name}: {error}"));
        Err(Failure::Message(format!(
            "These topics were not deleted. Repeat the reset before you start the application.{}",
            String::from_iter(lines)
        )))
    }

    /// Returns the members of the application's group, or fails unless `--force` can remove them.
    fn members_to_remove(&mut self) -> Result<Vec<GroupMember>, Failure> {
        let application = self.application;
        let group = match describe_any(&mut self.client, application) {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => return Ok(Vec::new()),
            described => described?,
        };
        if group.members.is_empty() {
            return Ok(Vec::new());
        }
        let can_remove = matches!(group.kind, GroupType::Classic | GroupType::Consumer);
        if self.options.force && can_remove {
            self.say(format_args!("Force deleting all active members in the group: {application}"));
            return Ok(group.members);
        }
        let members = Vec::from_iter(group.members.iter().map(|member| visible(&member.id)));
        let advice = match can_remove {
            true => "You can use option '--force' to remove active members from the group.",
            false => "Option '--force' cannot remove the members of this type of group.",
        };
        Err(Failure::Message(format!(
            "{} group '{application}' is still active and has following members: [{}]. Make sure \
             to stop all running application instances before running the reset tool. {advice}",
            if can_remove { "Consumer" } else { group.kind.name() },
            members.join(", ")
        )))
    }

    /// Prints which topics will be reset.
    fn announce_topics(&mut self) {
        let Options { input_topics: inputs, intermediate_topics: intermediates, .. } = self.options;
        if !intermediates.is_empty() {
            self.say(format_args!("WARN: `--intermediate-topics` is deprecated and will be removed in a future release"));
        } else if inputs.is_empty() {
            self.say(format_args!("No input or intermediate topics specified. Skipping seek."));
        }
        for (action, topics) in
            [("Reset-offsets for input", inputs), ("Seek-to-end for intermediate", intermediates)]
        {
            if !topics.is_empty() {
                self.say(format_args!("{action} topics [{}]", topics.join(", ")));
            }
        }
    }

    /// Finds and prints the new offsets. A topic that is named as both kinds counts as an input.
    fn plan(
        &mut self,
        inputs: &SortedSet<TopicPartition>,
        intermediates: &SortedSet<TopicPartition>,
    ) -> Result<Offsets, Failure> {
        let group = format!("(for consumer group {})", self.application);
        let mut offsets = Offsets::new();
        if !inputs.is_empty() {
            self.say(format_args!("Following input topics offsets will be reset to {group}"));
            let logs = self.logs(inputs)?;
            offsets = self.input_offsets(&logs)?;
            for (TopicPartition { topic, partition }, offset) in &offsets {
                self.say(format_args!("Topic: {topic} Partition: {partition} Offset: {offset}"));
            }
        }
        let skipped = intermediates.iter().filter(|name| !inputs.contains(*name)).cloned();
        let skipped = SortedSet::from_iter(skipped);
        if !skipped.is_empty() {
            self.say(format_args!(
                "Following intermediate topics offsets will be reset to end {group}"
            ));
            for (name, log) in self.logs(&skipped)? {
                self.say(format_args!("Topic: {}", name.topic));
                offsets.insert(name, log.end);
            }
        }
        Ok(offsets)
    }

    /// Fails unless the offsets of every partition are known, so that none is left out of the reset.
    fn logs(&mut self, names: &SortedSet<TopicPartition>) -> Result<Logs, Failure> {
        let mut found = log_offsets(&mut self.client, names, self.consumer.read_committed)?;
        let mut logs = Logs::new();
        for name in names {
            let log = found.remove(name).unwrap_or(Err(ClientError::MissingResult));
            let unknown =
                |error: ClientError| Failure::Message(format!("Partition {name}: {error}"));
            logs.insert(name.clone(), log.map_err(unknown)?);
        }
        Ok(logs)
    }

    fn input_offsets(&mut self, logs: &Logs) -> Result<Offsets, Failure> {
        let options = self.options;
        if let Some(offset) = options.to_offset {
            self.within_logs(logs, &|_, _| Ok(offset))
        } else if let Some(shift) = options.shift_by {
            self.shifted(logs, shift)
        } else if let Some(text) = &options.to_datetime {
            let invalid = || Failure::Message(format!("Unparseable date: \"{text}\""));
            self.at_time(logs, timestamp_millis(text).ok_or_else(invalid)?)
        } else if let Some(text) = &options.by_duration {
            let invalid = || Failure::message("Text cannot be parsed to a Duration");
            let duration = duration_millis(text).ok_or_else(invalid)?;
            let now = self.client.clock().wall().0;
            self.at_time(logs, now.saturating_sub(duration))
        } else if let Some(file) = &options.from_file {
            self.read_plan(logs, file)
        } else {
            let limit = |log: &LogOffsets| if options.to_latest { log.end } else { log.start };
            Ok(logs.iter().map(|(name, log)| (name.clone(), limit(log))).collect())
        }
    }

    /// Without a committed offset, the shift begins where a new consumer would.
    fn shifted(&mut self, logs: &Logs, shift: i64) -> Result<Offsets, Failure> {
        let committed = committed(&mut self.client, self.application)?;
        let reset = self.consumer.reset;
        self.within_logs(logs, &|name, log| {
            let position = match (committed.get(name), reset) {
                (Some(committed), _) => committed.offset,
                (None, Reset::Earliest) => log.start,
                (None, Reset::Latest) => log.end,
                (None, _) => {
                    return Err(Failure::Message(format!(
                        "Partition {name} has no committed offset."
                    )));
                }
            };
            Ok(position.saturating_add(shift))
        })
    }

    fn at_time(&mut self, logs: &Logs, millis: i64) -> Result<Offsets, Failure> {
        // A negative timestamp would stand for the start or the end of the log.
        let times = logs.keys().map(|name| (name.clone(), millis.max(0))).collect();
        let found = list_offsets(&mut self.client, &times)?;
        let mut offsets = Offsets::new();
        for (name, log) in logs {
            let offset = found.get(name).ok_or(ClientError::MissingResult)?.clone()?;
            if offset < 0 {
                self.say(format_args!(
                    "Partition {} from topic {} is empty, without a committed record. Falling back \
                     to latest known offset.",
                    name.partition, name.topic
                ));
            }
            offsets.insert(name.clone(), if offset < 0 { log.end } else { offset.min(log.end) });
        }
        Ok(offsets)
    }

    /// The file must have an offset for each input partition, and for no other.
    fn read_plan(&mut self, logs: &Logs, file: &Path) -> Result<Offsets, Failure> {
        let invalid = |problem: String| Failure::Message(format!("{}: {problem}", file.display()));
        let rows = offsets_file::parse(&read_text(file)?, Some(self.application))
            .map_err(|(line, problem)| invalid(format!("line {line} {problem}")))?;
        let own = rows.into_iter().filter(|row| row.group == self.application);
        let planned: Offsets = own.map(|row| (row.name, row.offset)).collect();
        if let Some(name) = planned.keys().find(|name| !logs.contains_key(*name)) {
            return Err(invalid(format!("{name} is not a partition of the input topics")));
        }
        self.within_logs(logs, &|name, _| {
            planned.get(name).copied().ok_or_else(|| invalid(format!("{name} has no offset")))
        })
    }

    /// The offsets that `wanted` returns, each limited to the range of its log.
    fn within_logs(
        &mut self,
        logs: &Logs,
        wanted: &dyn Fn(&TopicPartition, &LogOffsets) -> Result<i64, Failure>,
    ) -> Result<Offsets, Failure> {
        let mut offsets = Offsets::new();
        for (name, log) in logs {
            let offset = wanted(name, log)?;
            // Kafka also prints these lines for an offset that equals the limit.
            let (relation, limited) = if offset >= log.end {
                (Some("higher than latest"), log.end)
            } else if offset <= log.start {
                (Some("lower than earliest"), log.start)
            } else {
                (None, offset)
            };
            if let Some(relation) = relation {
                self.say(format_args!(
                    "New offset ({offset}) is {relation} offset. Value will be set to {limited}"
                ));
            }
            offsets.insert(name.clone(), limited);
        }
        Ok(offsets)
    }

    /// The topics to delete. The user's own topics are never among them, whatever their names are.
    fn internal_topics(&mut self, mut all: Vec<String>) -> Result<Vec<String>, Failure> {
        let Options { input_topics, intermediate_topics, internal_topics: chosen, .. } =
            self.options;
        all.retain(|topic| {
            is_named_as_internal(topic, self.application)
                && !input_topics.contains(topic)
                && !intermediate_topics.contains(topic)
        });
        if chosen.is_empty() {
            return self.without_topics_of_others(all);
        }
        if !chosen.iter().all(|topic| all.contains(topic)) {
            return Err(Failure::message(
                "Invalid topic specified in the --internal-topics option. Ensure that the topics \
                 specified are all internal topics. Do a dry run without the --internal-topics \
                 option to see the list of all internal topics that can be deleted.",
            ));
        }
        Ok(chosen.clone())
    }

    fn without_topics_of_others(&mut self, topics: Vec<String>) -> Result<Vec<String>, Failure> {
        if topics.is_empty() {
            return Ok(topics);
        }
        let groups = self.client.groups(&[], &[])?;
        let groups = Vec::from_iter(groups.iter().map(|group| &*group.group_id));
        let mut own = Vec::new();
        for topic in topics {
            match owner(&topic, self.application, &groups) {
                Owner::This => own.push(topic),
                Owner::Other(other) => self.console.note(&format!(
                    "Keeping {topic}, which belongs to the application '{other}'. Only \
                     --internal-topics would delete it."
                )),
                Owner::Doubtful(other) => {
                    return Err(Failure::Message(format!(
                        "The topic {topic} may belong to an application '{other}'. Nothing was \
                         changed. Name the topics to delete with --internal-topics."
                    )));
                }
            }
        }
        Ok(own)
    }
}
