//! `--reset-offsets` of the tools for groups: finds the new offsets, and prints them.

use std::path::PathBuf;

use clap::Args;
use ottla_client::groups::{Group, GroupType, commit, committed, describe_as};
use ottla_client::leaders::without_leader;
use ottla_client::offsets::{EARLIEST, LATEST};
use ottla_client::{Client, ClientError};
use ottla_config::group::duration_millis;
use ottla_formats::offsets_file::{self, export};
use ottla_formats::units::{duration, whole_millis};
use ottla_protocol::ErrorCode;
use ottla_types::{Sort as _, SortedMap, SortedSet, Timestamp, TopicPartition};

use super::group_options::{Selection, print_error};
use super::json_output;
use super::shared_lookups::SharedLookups;
use crate::dates::{past_millis, timestamp_millis};
use crate::table::{self, Column};
use crate::text_file::read_text;
use crate::{Console, Failure, Spelling};

/// Offsets of partitions.
pub type Offsets = SortedMap<TopicPartition, i64>;
/// The new offsets of each group.
pub type Plans<'g> = SortedMap<&'g str, Offsets>;

/// The options that say where offsets are moved to.
pub const SCENARIOS: [&str; 8] = [
    "to-offset",
    "to-datetime",
    "by-duration",
    "to-earliest",
    "to-latest",
    "to-current",
    "shift-by",
    "from-file",
];

/// The options of a reset.
#[derive(Debug, Args)]
pub struct ResetOptions {
    /// Only show the new offsets.
    #[arg(long)]
    pub dry_run: bool,
    /// Change the offsets.
    #[arg(long)]
    pub execute: bool,
    /// Print the new offsets as lines of TOPIC,PARTITION,OFFSET.
    #[arg(long)]
    export: bool,
    /// Move to this offset.
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    to_offset: Option<i64>,
    /// Move to the offsets in a file that --export has written.
    #[arg(long, value_name = "FILE")]
    pub from_file: Option<PathBuf>,
    /// Move to this time, such as 2026-01-31T12:00:00.000 (UTC).
    #[arg(long, value_name = "TIME")]
    to_datetime: Option<String>,
    /// Move to the first record, to read everything again.
    #[arg(long)]
    to_earliest: bool,
    /// Move to the end, to skip all waiting records.
    #[arg(long)]
    to_latest: bool,
    /// Keep the current offsets, for example to --export them.
    #[arg(long)]
    to_current: bool,
}

/// Those that `kafka-share-groups` does not have.
#[derive(Debug, Default, Args)]
pub struct RelativeOptions {
    /// Move to this long ago, such as PT1H for one hour.
    #[arg(long, value_name = "DURATION")]
    by_duration: Option<String>,
    /// Move forward by N records, or back if N is negative.
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    shift_by: Option<i64>,
}

/// A reset of offsets, as both spellings of the command describe it.
#[derive(Clone, Copy, Debug)]
pub struct Reset<'r> {
    pub groups: &'r Selection,
    /// The topics to reset, each written as `TOPIC` or `TOPIC:0,1,2`.
    pub topics: &'r [String],
    /// True for all topics in which the group has offsets.
    pub all_topics: bool,
    pub options: &'r ResetOptions,
    pub relative: &'r RelativeOptions,
    pub allowed: Allowed,
    /// True if the new offsets are printed as JSON.
    pub as_json: bool,
}

/// What a reset does only on request, because it more often follows from a typing error.
#[derive(Clone, Copy, Debug, Args)]
pub struct Allowed {
    /// Create the group if it does not exist.
    #[arg(long)]
    create: bool,
    /// Use a partition's start or end if the offset is outside it.
    #[arg(long)]
    nearest: bool,
}

impl Allowed {
    /// Kafka's tools do both without asking.
    pub const AS_IN_KAFKA: Self = Self { create: true, nearest: true };

    /// Returns an error unless the reset may create this missing group.
    pub fn check_creation(self, name: &str, kind: GroupType) -> Result<(), Failure> {
        if self.create {
            return Ok(());
        }
        Err(Failure::Message(format!(
            "There is no {} group '{name}'. `ottla groups list` shows all groups with their types. \
             To create this one, add --create.",
            kind.name().to_lowercase()
        )))
    }
}

impl ResetOptions {
    /// Returns an error unless exactly one of `--dry-run` and `--execute` is given.
    pub fn check_mode(&self) -> Result<(), Failure> {
        let text = match (self.dry_run, self.execute) {
            (true, true) => "Option [reset-offsets] only accepts one of [execute] and [dry-run]",
            (false, false) => "Option [reset-offsets] takes the option: [execute] or [dry-run]",
            _ => return Ok(()),
        };
        Err(Failure::Usage(text.to_owned()))
    }
}

impl Reset<'_> {
    /// Returns the number of options that say where the offsets move to. It must be 1.
    pub fn position_count(&self) -> usize {
        let Self { options, relative, .. } = self;
        let given = [
            options.to_earliest,
            options.to_latest,
            options.to_current,
            options.to_offset.is_some(),
            options.to_datetime.is_some(),
            options.from_file.is_some(),
            relative.by_duration.is_some(),
            relative.shift_by.is_some(),
        ];
        given.into_iter().filter(|is_given| *is_given).count()
    }

    /// Returns the names of the groups to reset. Ottla's own commands take all groups to mean those
    /// of `--from-file`, so that none of its lines is ignored.
    pub fn group_names(
        &self,
        client: &mut Client,
        kind: GroupType,
        spelling: Spelling,
    ) -> Result<Vec<String>, Failure> {
        let (Selection::All, Some(file), Spelling::Ottla) =
            (self.groups, &self.options.from_file, spelling)
        else {
            return Ok(self.groups.names(client, kind)?);
        };
        let names =
            SortedSet::from_iter(rows(&read_text(file)?, None)?.into_iter().map(|row| row.group));
        if names.is_empty() {
            return Err(Failure::Message(format!("{} has no offsets.", file.display())));
        }
        Ok(names.into_iter().collect())
    }

    /// Returns true if the plans are carried out. Ottla's own commands reset all groups or none, and
    /// Kafka's tools reset the groups before one that cannot be planned.
    pub fn executes(&self, planned: &Result<(), Failure>, console: &Console<'_>) -> bool {
        let is_complete = planned.is_ok() && !console.has_failed;
        self.options.execute && (is_complete || console.spelling == Spelling::Kafka)
    }

    /// Prints the new offsets. An export names the groups unless the options name only one.
    /// `is_refused` is true if a group could not be planned.
    pub fn print(
        &self,
        plans: &Plans<'_>,
        kind: GroupType,
        is_refused: bool,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let is_empty = plans.values().all(Offsets::is_empty);
        if is_refused && console.spelling == Spelling::Ottla && (is_empty || self.options.execute) {
            if !is_empty {
                console.note("No offset was changed, because not all groups can be reset.");
            }
            return Ok(());
        }
        if self.as_json {
            return json_output::new_offsets(plans, console);
        }
        let rows = plans.iter().flat_map(|(group, offsets)| {
            offsets.iter().map(|(name, offset)| {
                let (topic, partition) = (name.topic.to_string(), name.partition.to_string());
                [(*group).to_owned(), topic, partition, offset.to_string()]
            })
        });
        if self.options.export {
            export(rows, self.groups.is_one_group(), &mut console.out)?;
            if console.spelling == Spelling::Ottla {
                return Ok(());
            }
        } else if !plans.is_empty() {
            let (names, last) = match kind {
                GroupType::Streams => (["GROUP", "TOPIC"].map(|name| Column::fixed(name, 30)), 15),
                _ => (["GROUP", "TOPIC"].map(Column::growing), 0),
            };
            let [group, topic] = names;
            let columns =
                [group, topic, Column::fixed("PARTITION", 10), Column::fixed("NEW-OFFSET", last)];
            write!(console.out, "\n{}", table::lines(columns, rows.collect()).join("\n"))?;
        }
        Ok(writeln!(console.out)?)
    }
}

/// Returns the description on which a reset decides. If the reset will be executed and the group has
/// members, it first sends a commit without offsets. Kafka ignores that, and a broker in dev mode takes
/// it as the order to remove members that have disconnected.
pub fn describe_for_reset(
    client: &mut Client,
    options: &ResetOptions,
    name: &str,
    described: Result<Group, ClientError>,
) -> Result<Group, ClientError> {
    let group = described?;
    if !options.execute
        || group.members.is_empty()
        || commit(client, name, &Offsets::new()).is_err()
    {
        return Ok(group);
    }
    describe_as(client, name, group.kind)
}

/// True if the group has no members, or may be created. Otherwise prints why it cannot be reset.
pub fn is_inactive(
    name: &str,
    described: Result<Group, ClientError>,
    (kind, allowed): (GroupType, Allowed),
    console: &mut Console<'_>,
) -> Result<bool, Failure> {
    let state = match described {
        // Brokers before Kafka 4.0 report a missing group with this state.
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => "Dead".to_owned(),
        described => described?.state,
    };
    match state.as_str() {
        "Dead" => return allowed.check_creation(name, kind).map(|()| true),
        "Empty" => return Ok(true),
        _ => {}
    }
    let mut text = format!(
        "Assignments can only be reset if the group '{name}' is inactive, but the current state is \
         {state}."
    );
    if console.spelling == Spelling::Ottla {
        text += "\nStop its consumers first. A consumer that was killed stays in the group until its \
                 session times out.";
    }
    print_error(console, &text).map(|()| false)
}

/// The offsets that a consumer or streams group has committed.
pub fn committed_offsets(client: &mut Client, group: &str) -> Result<Offsets, ClientError> {
    Ok(committed(client, group)?.into_iter().map(|(name, it)| (name, it.offset)).collect())
}

/// The partitions of these arguments of [`partitions`].
pub fn all_partitions(
    client: &mut Client,
    topics: &[String],
    spelling: Spelling,
) -> Result<Vec<TopicPartition>, Failure> {
    let unknown = ErrorCode::UnknownTopicOrPartition;
    let mut names = Vec::new();
    for topic in topics {
        match partitions(client, topic) {
            // Kafka's message does not name the topic.
            Err(Failure::Client(error))
                if spelling == Spelling::Ottla && error.code() == Some(unknown) =>
            {
                let text = format!("Topic '{topic}' does not exist.");
                return Err(ClientError::refused(unknown, text).into());
            }
            found => names.extend(found?),
        }
    }
    Ok(names)
}

/// The partitions of `TOPIC:0,1,2`, or `None` for a whole topic.
fn listed_partitions(text: &str) -> Result<Option<Vec<TopicPartition>>, Failure> {
    let Some((topic, partitions)) = text.split_once(':') else { return Ok(None) };
    let partition = |index: &str| match index.parse() {
        Ok(index) => Ok(TopicPartition::new(topic, index)),
        Err(_) => Err(Failure::Usage(format!(
            "Invalid partition '{index}' specified in topic arg '{text}''"
        ))),
    };
    partitions.split(',').map(partition).collect::<Result<_, _>>().map(Some)
}

/// The partitions of `TOPIC`, or those of `TOPIC:0,1,2`.
pub fn partitions(client: &mut Client, text: &str) -> Result<Vec<TopicPartition>, Failure> {
    if let Some(listed) = listed_partitions(text)? {
        return Ok(listed);
    }
    let metadata = client.retry(|client| client.metadata(Some(&[text])))?;
    let mut found = Vec::new();
    for topic in &metadata.topics {
        ottla_client::check(topic.error_code, None)?;
        let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
        found.extend(indexes.map(|index| TopicPartition::new(text, index)));
    }
    found.order();
    Ok(found)
}

/// How the new offsets of a group are found.
pub struct Plan<'o> {
    pub reset: Reset<'o>,
    pub group: &'o str,
    /// Gets the offsets that the group has now.
    pub current: &'o dyn Fn(&mut Client, &str) -> Result<Offsets, ClientError>,
    pub lookups: &'o SharedLookups,
}

impl Plan<'_> {
    /// The offsets of `--from-file`. If only one group is reset, its lines need not name the group.
    pub fn of_file(
        &self,
        client: &mut Client,
        console: &mut Console<'_>,
    ) -> Result<Offsets, Failure> {
        let text = self.reset.options.from_file.as_deref().map(read_text).transpose();
        let text = text
            .map_err(|error| console.failure_like_usage(error.to_string()))?
            .unwrap_or_default();
        let lines = lines_of_group(&text, self.group, self.reset.groups.is_one_group())?;
        let offsets = match console.spelling {
            Spelling::Kafka => lines.into_iter().collect(),
            Spelling::Ottla => chosen_lines(lines, self.reset.topics)?,
        };
        if offsets.is_empty() {
            print_error(console, &format!("No reset plan for group {} found.", self.group))?;
            return Ok(offsets);
        }
        if !self.lookups.covers(offsets.keys()) {
            if console.spelling == Spelling::Ottla {
                check_existence(client, &Vec::from_iter(offsets.keys().cloned()))?;
            }
            check_leaders(client, offsets.keys())?;
        }
        within_log(self, client, offsets, console)
    }

    /// The new offsets of these partitions.
    pub fn of_partitions(
        &self,
        client: &mut Client,
        names: &[TopicPartition],
        console: &mut Console<'_>,
    ) -> Result<Offsets, Failure> {
        let is_named = matches!(self.reset.groups, Selection::Named(_));
        if names.is_empty() && is_named && console.spelling == Spelling::Ottla {
            let group = console.name(self.group);
            print_error(console, &format!("Group '{group}' has no offsets, so name a topic."))?;
        }
        if !self.lookups.covers(names) {
            check_partitions(client, names)?;
        }
        new_offsets(self, client, names, console)
    }
}

/// Returns an error if one of these does not exist, or has no leader.
pub fn check_partitions(client: &mut Client, names: &[TopicPartition]) -> Result<(), Failure> {
    check_existence(client, names)?;
    Ok(check_leaders(client, names)?)
}

fn new_offsets(
    plan: &Plan<'_>,
    client: &mut Client,
    names: &[TopicPartition],
    console: &mut Console<'_>,
) -> Result<Offsets, Failure> {
    let Plan { reset: Reset { options, relative, .. }, group, current, lookups } = *plan;
    let all = |time: i64| names.iter().map(|name| (name.clone(), time)).collect::<Offsets>();
    match () {
        () if options.to_earliest => Ok(lookups.offsets_at(client, &all(EARLIEST))?),
        () if options.to_latest => Ok(lookups.offsets_at(client, &all(LATEST))?),
        () if options.to_offset.is_some() => {
            within_log(plan, client, all(options.to_offset.unwrap_or_default()), console)
        }
        () if relative.shift_by.is_some() => {
            let by = relative.shift_by.unwrap_or_default();
            let now = current(client, group)?;
            let shifted = names.iter().map(|name| match now.get(name) {
                Some(offset) => Ok((name.clone(), offset.saturating_add(by))),
                None => Err(console.failure_like_usage(format!(
                    "Cannot shift offset for partition {name} since there is no current committed \
                     offset"
                ))),
            });
            within_log(plan, client, shifted.collect::<Result<_, _>>()?, console)
        }
        () if options.to_current => current_or_latest(plan, client, names, console),
        () if options.to_datetime.is_some() => {
            let text = options.to_datetime.as_deref().unwrap_or_default();
            let time = parse_time(text, lookups.reset_time(client), console.spelling)?;
            from_time(plan, client, names, time, console)
        }
        () if relative.by_duration.is_some() => {
            let text = relative.by_duration.as_deref().unwrap_or_default();
            let length = match console.spelling {
                Spelling::Kafka => duration_millis(text)
                    .ok_or_else(|| unparseable("Text cannot be parsed to a Duration".into()))?,
                Spelling::Ottla => whole_millis(duration(text).map_err(Failure::Usage)?),
            };
            let time = lookups.reset_time(client).0.saturating_sub(length);
            from_time(plan, client, names, time, console)
        }
        () => Err(Failure::Usage(
            "Option '[reset-offsets]' requires one of the following scenarios: [to-offset], \
             [shift-by], [to-datetime], [by-duration], [to-earliest], [to-latest], [to-current], \
             [from-file]"
                .into(),
        )),
    }
}

/// Reads `--to-datetime`. The verbs take the times of `ottla consume --since`, and Kafka's format too.
fn parse_time(text: &str, now: Timestamp, spelling: Spelling) -> Result<i64, Failure> {
    if spelling == Spelling::Ottla {
        return past_millis(text, now).or_else(|reason| {
            let invalid = || Failure::Usage(format!("invalid --to-datetime: {reason}"));
            timestamp_millis(text).ok_or_else(invalid)
        });
    }
    timestamp_millis(text).ok_or_else(|| {
        // Kafka's message has the zone that was assumed.
        let is_local = |(_, time): (&str, &str)| !time.contains(['Z', '+', '-']);
        let zone = if text.split_once('T').is_some_and(is_local) { "Z" } else { "" };
        unparseable(format!("Unparseable date: \"{text}{zone}\"")).into()
    })
}

/// The offsets of `--to-current`. Where a group has none, Kafka's tools skip all waiting records.
fn current_or_latest(
    plan: &Plan<'_>,
    client: &mut Client,
    names: &[TopicPartition],
    console: &mut Console<'_>,
) -> Result<Offsets, Failure> {
    let now = (plan.current)(client, plan.group)?;
    let known = names.iter().filter_map(|name| Some((name.clone(), *now.get(name)?)));
    let mut offsets = Offsets::from_iter(known);
    let new = names.iter().filter(|name| !now.contains_key(*name));
    if console.spelling == Spelling::Kafka {
        offsets.extend(
            plan.lookups.offsets_at(client, &new.map(|it| (it.clone(), LATEST)).collect())?,
        );
    } else if offsets.is_empty() && !names.is_empty() && plan.reset.groups.is_one_group() {
        print_error(console, &format!("Group '{}' has no offsets in these topics.", plan.group))?;
    }
    Ok(offsets)
}

fn unparseable(text: String) -> ClientError {
    ClientError::refused(ErrorCode::InvalidRequest, text)
}

/// Returns an error if one of these does not exist.
pub fn check_existence(client: &mut Client, names: &[TopicPartition]) -> Result<(), Failure> {
    let mut missing = Vec::new();
    let mut topics: Vec<&str> = names.iter().map(|name| &*name.topic).collect();
    topics.order();
    topics.dedup();
    if topics.is_empty() {
        return Ok(());
    }
    let metadata = client.retry(|client| client.metadata(Some(&topics)))?;
    for name in names {
        let topic =
            metadata.topics.iter().find(|topic| topic.name.as_deref() == Some(&*name.topic));
        let partitions = topic.map(|topic| topic.partitions.iter());
        let is_there = partitions.is_some_and(|mut all| {
            all.any(|partition| partition.partition_index == name.partition)
        });
        missing.extend((!is_there).then(|| name.to_string()));
    }
    match missing.is_empty() {
        true => Ok(()),
        false => Err(ClientError::refused(
            ErrorCode::UnknownTopicOrPartition,
            format!("The partitions \"{}\" do not exist", missing.join(",")),
        )
        .into()),
    }
}

fn check_leaders<'n>(
    client: &mut Client,
    names: impl IntoIterator<Item = &'n TopicPartition>,
) -> Result<(), ClientError> {
    let offline = without_leader(client, &names.into_iter().cloned().collect())?;
    if offline.is_empty() {
        return Ok(());
    }
    let names = Vec::from_iter(offline.iter().map(ToString::to_string)).join(",");
    let text = format!("The partitions \"{names}\" have no leader");
    Err(ClientError::refused(ErrorCode::LeaderNotAvailable, text))
}

/// The offsets at this timestamp, or the end of partitions without a later record.
fn from_time(
    plan: &Plan<'_>,
    client: &mut Client,
    names: &[TopicPartition],
    time: i64,
    console: &mut Console<'_>,
) -> Result<Offsets, Failure> {
    let lookups = plan.lookups;
    let times = names.iter().map(|name| (name.clone(), time.max(0))).collect();
    let mut offsets = lookups.offsets_at(client, &times)?;
    let late: Offsets = offsets
        .iter()
        .filter(|(_, offset)| **offset < 0)
        .map(|(n, _)| (n.clone(), LATEST))
        .collect();
    if !late.is_empty() && time > lookups.reset_time(client).0 && !plan.reset.allowed.nearest {
        return Err(Failure::message(
            "That time is in the future, so the group would skip all records. A time without a zone \
             is in UTC. To move to the end, add --nearest or use --to-latest.",
        ));
    }
    for name in late.keys() {
        if console.spelling == Spelling::Ottla {
            console
                .note(&format!("Partition {name} has no record since then, so its end is used."));
            continue;
        }
        writeln!(
            console.out,
            "\nWarn: Partition {} from topic {} is empty. Falling back to latest known offset.",
            name.partition, name.topic
        )?;
    }
    offsets.extend(lookups.offsets_at(client, &late)?);
    Ok(offsets)
}

/// Replaces offsets outside of a partition by its start or end, if that is allowed.
fn within_log(
    plan: &Plan<'_>,
    client: &mut Client,
    mut offsets: Offsets,
    console: &mut Console<'_>,
) -> Result<Offsets, Failure> {
    let Plan { lookups, reset, .. } = plan;
    let all = |time| offsets.keys().map(|name| (name.clone(), time)).collect::<Offsets>();
    let (first, last) = (all(EARLIEST), all(LATEST));
    let (first, last) = (lookups.offsets_at(client, &first)?, lookups.offsets_at(client, &last)?);
    for (name, offset) in &mut offsets {
        let (relation, limit) = match (first.get(name), last.get(name)) {
            (_, Some(last)) if *offset > *last => ("higher than latest", *last),
            (Some(first), _) if *offset < *first => ("lower than earliest", *first),
            _ => continue,
        };
        let (side, option) =
            if *offset > limit { ("end", "--to-latest") } else { ("start", "--to-earliest") };
        // To go back by more records than there are is to read all of them again.
        let is_expected = *offset < limit && reset.relative.shift_by.is_some();
        let outside =
            format!("Offset {offset} is outside partition {name}, whose {side} is {limit}");
        if !reset.allowed.nearest && !is_expected {
            return Err(Failure::Message(format!(
                "{outside}. To move there, add --nearest or use {option}."
            )));
        }
        console.note(&match console.spelling {
            Spelling::Ottla => format!("{outside}, so that is used."),
            Spelling::Kafka => format!(
                "WARN New offset ({offset}) is {relation} offset for topic partition {name}. Value \
                 will be set to {limit}."
            ),
        });
        *offset = limit;
    }
    Ok(offsets)
}

fn rows(text: &str, only_group: Option<&str>) -> Result<Vec<offsets_file::Row>, ClientError> {
    offsets_file::parse(text, only_group)
        .map_err(|(line, problem)| unparseable(format!("Line {line} {problem}")))
}

/// The offsets of one group in a file, in the order of its lines.
fn lines_of_group(
    text: &str,
    group: &str,
    is_only: bool,
) -> Result<Vec<(TopicPartition, i64)>, Failure> {
    let rows = rows(text, is_only.then_some(group))?;
    let own = rows.into_iter().filter(|row| row.group == group || row.group.trim() == group);
    Ok(own.map(|row| (row.name, row.offset)).collect())
}

/// Keeps the lines for `topics`, which are written as `TOPIC` or `TOPIC:0,1,2`, or all lines if there
/// are no topics. Each of them must have a line, and no two lines may disagree.
fn chosen_lines(lines: Vec<(TopicPartition, i64)>, topics: &[String]) -> Result<Offsets, Failure> {
    let mut all = Offsets::new();
    for (name, offset) in lines {
        if all.insert(name.clone(), offset).is_some_and(|earlier| earlier != offset) {
            return Err(Failure::Message(format!("The file has two offsets for {name}.")));
        }
    }
    if topics.is_empty() {
        return Ok(all);
    }
    let mut chosen = Offsets::new();
    for text in topics {
        let of_topic = || Vec::from_iter(all.keys().filter(|name| *name.topic == **text).cloned());
        let names = listed_partitions(text)?.unwrap_or_else(of_topic);
        if names.is_empty() || !names.iter().all(|name| all.contains_key(name)) {
            return Err(Failure::Message(format!("The file lacks offsets for {text}.")));
        }
        chosen.extend(names.into_iter().map(|name| (name.clone(), all[&name])));
    }
    Ok(chosen)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from_file(text: &str, group: &str, is_only: bool) -> Result<Offsets, Failure> {
        chosen_lines(lines_of_group(text, group, is_only)?, &[])
    }

    #[test]
    fn plans_are_for_one_group_or_name_theirs() {
        let name = TopicPartition::new("orders", 1);
        let only = from_file("orders, 1, 7\r\n\n", "shop", true).unwrap();
        assert_eq!(only, Offsets::from([(name.clone(), 7)]));
        let both = from_file("shop,orders,1,7\naudit,orders,1,9", "audit", false).unwrap();
        assert_eq!(both, Offsets::from([(name, 9)]));
        assert!(from_file("orders,x,7", "shop", true).is_err());
    }

    #[test]
    fn quotes_are_read_and_no_line_is_dropped() {
        let quoted = from_file("\"a,\"\"b\",t, \"1\",\"7\"\n \nc,t,1,9", "a,\"b", true);
        assert_eq!(quoted.unwrap(), Offsets::from([(TopicPartition::new("t", 1), 7)]));
        for wrong in ["t,1,\"1,200\"", "t,1,1,200", "\"t,1,5\nt,2,5", "t,1"] {
            let error = from_file(&format!("t,0,5\n{wrong}\n"), "g", true).unwrap_err();
            assert!(format!("{error:?}").contains("Line 2 "), "{wrong}: {error:?}");
        }
        let error = from_file("t,0,5\r\n\r\nt,x,5\r\n", "g", true).unwrap_err();
        assert!(format!("{error:?}").contains("Line 3 "), "{error:?}");
    }

    #[test]
    fn an_unclosed_quote_is_refused() {
        for wrong in ["g,t,1,\"5", "g,t,1, \"5\n", "g,t,1,\"5\"\"\n", "\"g,t,1,5\n\"g,t,2,5\n"] {
            let error = from_file(&format!("g,t,0,5\n{wrong}"), "g", true).unwrap_err();
            let expected = "Line 2 has no closing quote";
            assert!(format!("{error:?}").contains(expected), "{wrong}: {error:?}");
        }
        assert!(from_file("t,1,5\"", "g", true).is_err());
        assert_eq!(from_file("a\"b,t,1,\"5\" \r\n", "a\"b", true).unwrap().len(), 1);
    }

    #[test]
    fn an_export_is_read_back_whatever_the_name_of_its_group() {
        let groups = ["plain", "a,b", "\"a\"", "a\nb", " c "];
        let rows =
            (0..).zip(groups).map(|(at, it)| [it, "t", "0", &format!("{at}")].map(String::from));
        let mut text = Vec::new();
        export(rows, false, &mut text).unwrap();
        let text = String::from_utf8(text).unwrap();
        assert!(text.starts_with("plain,t,0,0\n\"a,b\",t,0,1\n"), "{text}");
        for (offset, group) in (0..).zip(groups) {
            let expected = Offsets::from([(TopicPartition::new("t", 0), offset)]);
            assert_eq!(from_file(&text, group, false).unwrap(), expected);
        }
    }
}
