//! `--reset-offsets` of the tools for groups: finds the new offsets, and prints them.

use std::path::PathBuf;

use clap::Args;
use ottla_client::groups::{Group, GroupType, commit, committed, describe_as};
use ottla_client::leaders::without_leader;
use ottla_client::offsets::{EARLIEST, LATEST};
use ottla_client::{Client, ClientError};
use ottla_config::group::duration_millis;
use ottla_formats::offsets_file::{self, export};
use ottla_protocol::ErrorCode;
use ottla_types::{Sort as _, SortedMap, TopicPartition};

use super::group_options::{Selection, print_error};
use super::shared_lookups::SharedLookups;
use crate::dates::timestamp_millis;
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

    /// Prints the new offsets. An export names the groups unless the options name only one.
    pub fn print(
        &self,
        plans: &Plans<'_>,
        is_only: bool,
        kind: GroupType,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let is_empty = plans.values().all(Offsets::is_empty);
        if is_empty && console.has_failed && console.spelling == Spelling::Ottla {
            return Ok(());
        }
        let rows = plans.iter().flat_map(|(group, offsets)| {
            offsets.iter().map(|(name, offset)| {
                let (topic, partition) = (name.topic.to_string(), name.partition.to_string());
                [(*group).to_owned(), topic, partition, offset.to_string()]
            })
        });
        if self.export {
            export(rows, is_only, &mut console.out)?;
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

/// True if the group has no members, or does not exist. Otherwise prints why it cannot be reset.
pub fn is_inactive(
    name: &str,
    described: Result<Group, ClientError>,
    console: &mut Console<'_>,
) -> Result<bool, Failure> {
    let state = match described {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {
            // As in Kafka, the reset creates the group. Scripts do that on purpose, but a person has
            // more often mistyped the name.
            if console.is_interactive() {
                writeln!(
                    console.err,
                    "Warning: The group '{name}' does not exist yet, and a reset creates it. \
                     `ottla groups list` shows the existing groups."
                )?;
            }
            return Ok(true);
        }
        described => described?.state,
    };
    if matches!(state.as_str(), "Empty" | "Dead") {
        return Ok(true);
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

/// The partitions of `TOPIC`, or those of `TOPIC:0,1,2`.
pub fn partitions(client: &mut Client, text: &str) -> Result<Vec<TopicPartition>, Failure> {
    if let Some((topic, partitions)) = text.split_once(':') {
        let partition = |index: &str| match index.parse() {
            Ok(index) => Ok(TopicPartition::new(topic, index)),
            Err(_) => Err(Failure::Usage(format!(
                "Invalid partition '{index}' specified in topic arg '{text}''"
            ))),
        };
        return partitions.split(',').map(partition).collect();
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
    pub options: &'o ResetOptions,
    pub relative: &'o RelativeOptions,
    pub group: &'o str,
    /// Gets the offsets that the group has now.
    pub current: &'o dyn Fn(&mut Client, &str) -> Result<Offsets, ClientError>,
    pub lookups: &'o SharedLookups,
}

impl Plan<'_> {
    /// The offsets of `--from-file`. With `is_only`, its lines need not name the group.
    pub fn of_file(
        &self,
        client: &mut Client,
        is_only: bool,
        console: &mut Console<'_>,
    ) -> Result<Offsets, Failure> {
        let text = self.options.from_file.as_deref().map(read_text).transpose();
        let text = text
            .map_err(|error| console.failure_like_usage(error.to_string()))?
            .unwrap_or_default();
        let offsets = from_file(&text, self.group, is_only)?;
        if offsets.is_empty() {
            print_error(console, &format!("No reset plan for group {} found.", self.group))?;
            return Ok(offsets);
        }
        if !self.lookups.covers(offsets.keys()) {
            check_leaders(client, offsets.keys())?;
        }
        within_log(self.lookups, client, offsets, console)
    }

    /// The new offsets of these partitions.
    pub fn of_partitions(
        &self,
        client: &mut Client,
        names: &[TopicPartition],
        console: &mut Console<'_>,
    ) -> Result<Offsets, Failure> {
        if names.is_empty() && console.spelling == Spelling::Ottla {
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
    let Plan { options, relative, group, current, lookups } = *plan;
    let all = |time: i64| names.iter().map(|name| (name.clone(), time)).collect::<Offsets>();
    match () {
        () if options.to_earliest => Ok(lookups.offsets_at(client, &all(EARLIEST))?),
        () if options.to_latest => Ok(lookups.offsets_at(client, &all(LATEST))?),
        () if options.to_offset.is_some() => {
            within_log(lookups, client, all(options.to_offset.unwrap_or_default()), console)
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
            within_log(lookups, client, shifted.collect::<Result<_, _>>()?, console)
        }
        () if options.to_current => {
            let now = current(client, group)?;
            let (known, new): (Vec<_>, Vec<_>) =
                names.iter().cloned().partition(|name| now.contains_key(name));
            let mut offsets = lookups
                .offsets_at(client, &new.into_iter().map(|name| (name, LATEST)).collect())?;
            let known = known.into_iter().filter_map(|name| Some((*now.get(&name)?, name)));
            offsets.extend(known.map(|(offset, name)| (name, offset)));
            Ok(offsets)
        }
        () if options.to_datetime.is_some() => {
            let text = options.to_datetime.as_deref().unwrap_or_default();
            let time = timestamp_millis(text).ok_or_else(|| {
                // Kafka's message has the zone that was assumed.
                let is_local = |(_, time): (&str, &str)| !time.contains(['Z', '+', '-']);
                let zone = if text.split_once('T').is_some_and(is_local) { "Z" } else { "" };
                Failure::Client(unparseable(match console.spelling {
                    Spelling::Kafka => format!("Unparseable date: \"{text}{zone}\""),
                    Spelling::Ottla => format!(
                        "Unparseable date: \"{text}\". Write it with milliseconds, as in \
                         2026-01-31T12:00:00.000."
                    ),
                }))
            })?;
            from_time(lookups, client, &all(time.max(0)), console)
        }
        () if relative.by_duration.is_some() => {
            let text = relative.by_duration.as_deref().unwrap_or_default();
            let advice = match console.spelling {
                Spelling::Ottla => {
                    ". Write PT10M for ten minutes, PT1H for an hour or P2D for two days."
                }
                _ => "",
            };
            let length = duration_millis(text).ok_or_else(|| {
                Failure::Client(unparseable(format!("Text cannot be parsed to a Duration{advice}")))
            })?;
            let time = lookups.reset_time(client).0.saturating_sub(length);
            from_time(lookups, client, &all(time.max(0)), console)
        }
        () => Err(Failure::Usage(
            "Option '[reset-offsets]' requires one of the following scenarios: [to-offset], \
             [shift-by], [to-datetime], [by-duration], [to-earliest], [to-latest], [to-current], \
             [from-file]"
                .into(),
        )),
    }
}

fn unparseable(text: String) -> ClientError {
    ClientError::refused(ErrorCode::InvalidRequest, text)
}

fn check_existence(client: &mut Client, names: &[TopicPartition]) -> Result<(), Failure> {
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

/// The offsets at these timestamps, or the end of partitions without a later record.
fn from_time(
    lookups: &SharedLookups,
    client: &mut Client,
    times: &Offsets,
    console: &mut Console<'_>,
) -> Result<Offsets, Failure> {
    let mut offsets = lookups.offsets_at(client, times)?;
    let late: Offsets = offsets
        .iter()
        .filter(|(_, offset)| **offset < 0)
        .map(|(n, _)| (n.clone(), LATEST))
        .collect();
    for name in late.keys() {
        writeln!(
            console.out,
            "\nWarn: Partition {} from topic {} is empty. Falling back to latest known offset.",
            name.partition, name.topic
        )?;
    }
    offsets.extend(lookups.offsets_at(client, &late)?);
    Ok(offsets)
}

/// Replaces offsets outside of a partition by its start or end.
fn within_log(
    lookups: &SharedLookups,
    client: &mut Client,
    mut offsets: Offsets,
    console: &mut Console<'_>,
) -> Result<Offsets, Failure> {
    let all = |time| offsets.keys().map(|name| (name.clone(), time)).collect::<Offsets>();
    let (first, last) = (all(EARLIEST), all(LATEST));
    let (first, last) = (lookups.offsets_at(client, &first)?, lookups.offsets_at(client, &last)?);
    for (name, offset) in &mut offsets {
        let (relation, limit) = match (first.get(name), last.get(name)) {
            (_, Some(last)) if *offset > *last => ("higher than latest", *last),
            (Some(first), _) if *offset < *first => ("lower than earliest", *first),
            _ => continue,
        };
        // A closed standard error must not keep the reset from being done.
        let _ = writeln!(
            console.err,
            "WARN New offset ({offset}) is {relation} offset for topic partition {name}. Value will \
             be set to {limit}."
        );
        *offset = limit;
    }
    Ok(offsets)
}

/// The offsets of one group in a file.
fn from_file(text: &str, group: &str, is_only: bool) -> Result<Offsets, Failure> {
    let rows = offsets_file::parse(text, is_only.then_some(group))
        .map_err(|(line, problem)| unparseable(format!("Line {line} {problem}")))?;
    let own = rows.into_iter().filter(|row| row.group == group || row.group.trim() == group);
    Ok(own.map(|row| (row.name, row.offset)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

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
