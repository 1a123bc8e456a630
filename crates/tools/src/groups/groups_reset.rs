//! `--reset-offsets` of the tools for groups: reads the options, and prints the new offsets.

use std::path::{Path, PathBuf};

use clap::Args;
use ottla_client::groups::GroupType;
use ottla_client::{Client, ClientError};
use ottla_config::group::duration_millis;
use ottla_formats::offsets_file::{self, export};
use ottla_formats::units::{duration, whole_millis};
use ottla_operations::groups::reset::{
    self, GroupPlan, InternalTopics, Note, Outside, Plan, Position,
};
use ottla_operations::groups::{Error, Offsets, Selection};
use ottla_protocol::ErrorCode;
use ottla_types::{Sort as _, SortedMap, SortedSet, Timestamp, TopicPartition};

use super::group_options::{print_error, topic_scopes, usage};
use super::json_output;
use super::refusals::explained;
use crate::dates::{past_millis, timestamp_millis};
use crate::table::{self, Column};
use crate::text_file::read_text;
use crate::{Console, Failure, Spelling};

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
    pub kind: GroupType,
    /// The topics to reset, each written as `TOPIC` or `TOPIC:0,1,2`.
    pub topics: &'r [String],
    /// True for all topics in which the group has offsets.
    pub all_topics: bool,
    pub options: &'r ResetOptions,
    pub relative: &'r RelativeOptions,
    pub allowed: Allowed,
    pub internal_topics: InternalTopics<'r>,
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

    /// Resets the offsets of each group, or prints the result without changing them.
    pub fn run(&self, client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
        let (kind, spelling) = (self.kind, console.spelling);
        let groups = self.group_names(client, spelling)?;
        let names_topics = !self.all_topics && self.options.from_file.is_none();
        if names_topics && self.topics.is_empty() {
            return usage(match kind {
                GroupType::Streams => {
                    "One of the reset scopes should be defined: --all-input-topics, --input-topic."
                }
                _ => "One of the reset scopes should be defined: --all-topics, --topic.",
            });
        }
        let reset = reset::Reset {
            groups: &groups,
            are_named: matches!(self.groups, Selection::Named(_)),
            kind: Some(kind),
            topics: &topic_scopes(if names_topics { self.topics } else { &[] })?,
            position: self.position(&groups, client.clock().wall(), console)?,
            internal_topics: self.internal_topics,
            creates: self.allowed.create,
            nearest: self.allowed.nearest,
            as_in_kafka: spelling == Spelling::Kafka,
            will_run: self.options.execute,
            is_visible: &|_| true,
        };
        let plan = Plan::new(client, &reset)?;
        plan.notes.iter().try_for_each(|note| print_note(note, console))?;
        let mut refused = Ok(());
        for error in &plan.refusals {
            let failure = explained(error.clone(), kind, spelling);
            let is_share_with_members =
                kind == GroupType::Share && matches!(error, Error::Active { .. });
            match error.concerns_one_group() && !is_share_with_members {
                true => print_error(console, &failure.to_string())?,
                false => refused = Err(failure),
            }
        }
        let is_stopped = spelling == Spelling::Ottla && !plan.refusals.is_empty();
        if is_stopped && (plan.groups.is_empty() || self.options.execute) {
            if !plan.groups.is_empty() {
                console.note("No offset was changed, because not all groups can be reset.");
            }
            return refused;
        }
        let planned = match self.options.execute {
            true => execute(plan, client, kind, console)?,
            false => {
                if plan.groups.iter().any(|it| !it.internal_topics.is_empty()) {
                    plan.steps().iter().for_each(|step| console.note(step));
                }
                plan.groups
            }
        };
        refused?;
        // Kafka's tools for the other types print the titles also without a row.
        let has_table = !planned.is_empty() || !groups.is_empty() && kind != GroupType::Share;
        self.print(planned, has_table, console)
    }

    /// Returns the names of the groups to reset. Ottla's own commands take all groups to mean those
    /// of `--from-file`, so that none of its lines is ignored.
    fn group_names(&self, client: &mut Client, spelling: Spelling) -> Result<Vec<String>, Failure> {
        let (Selection::All, Some(file), Spelling::Ottla) =
            (self.groups, &self.options.from_file, spelling)
        else {
            return Ok(self.groups.names(client, self.kind)?);
        };
        let names =
            SortedSet::from_iter(rows(&read_text(file)?, None)?.into_iter().map(|row| row.group));
        if names.is_empty() {
            return Err(Failure::Message(format!("{} has no offsets.", file.display())));
        }
        Ok(names.into_iter().collect())
    }

    fn position(
        &self,
        groups: &[String],
        now: Timestamp,
        console: &Console<'_>,
    ) -> Result<Position, Failure> {
        let Self { options, relative, .. } = self;
        Ok(match () {
            () if let Some(file) = &options.from_file => self.read_file(file, groups, console)?,
            () if options.to_earliest => Position::Earliest,
            () if options.to_latest => Position::Latest,
            () if options.to_current => Position::Current,
            () if let Some(offset) = options.to_offset => Position::Offset(offset),
            () if let Some(by) = relative.shift_by => Position::Shift(by),
            () if let Some(text) = &options.to_datetime => {
                Position::Time(parse_time(text, now, console.spelling)?)
            }
            () if let Some(text) = &relative.by_duration => {
                Position::Time(now.0.saturating_sub(match console.spelling {
                    Spelling::Kafka => {
                        duration_millis(text).ok_or_else(|| {
                            unparseable("Text cannot be parsed to a Duration".into())
                        })?
                    }
                    Spelling::Ottla => whole_millis(duration(text).map_err(Failure::Usage)?),
                }))
            }
            () => {
                return usage(
                    "Option '[reset-offsets]' requires one of the following scenarios: [to-offset], \
                     [shift-by], [to-datetime], [by-duration], [to-earliest], [to-latest], \
                     [to-current], [from-file]",
                );
            }
        })
    }

    /// Reads `--from-file`. If only one group is reset, its lines need not name the group.
    fn read_file(
        &self,
        file: &Path,
        groups: &[String],
        console: &Console<'_>,
    ) -> Result<Position, Failure> {
        let text =
            read_text(file).map_err(|error| console.failure_like_usage(error.to_string()))?;
        let mut all = SortedMap::new();
        for group in groups {
            let lines = lines_of_group(&text, group, self.groups.is_one_group())?;
            let offsets = match console.spelling {
                Spelling::Kafka => lines.into_iter().collect(),
                Spelling::Ottla => chosen_lines(lines, self.topics)?,
            };
            all.insert(group.clone(), offsets);
        }
        Ok(Position::Listed(all))
    }

    /// Prints the new offsets. An export names the groups unless the options name only one.
    fn print(
        &self,
        mut groups: Vec<GroupPlan>,
        has_table: bool,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        groups.order_by(|a, b| a.name.cmp(&b.name));
        if self.as_json {
            return json_output::new_offsets(&groups, console);
        }
        let rows = groups.iter().flat_map(|group| {
            group.moves.iter().map(|(name, it)| {
                let (topic, partition) = (name.topic.to_string(), name.partition.to_string());
                [group.name.clone(), topic, partition, it.new.to_string()]
            })
        });
        if self.options.export {
            export(rows, self.groups.is_one_group(), &mut console.out)?;
            if console.spelling == Spelling::Ottla {
                return Ok(());
            }
        } else if has_table {
            let (names, last) = match self.kind {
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

/// Runs the plan, and returns the groups that have their new offsets.
fn execute(
    plan: Plan,
    client: &mut Client,
    kind: GroupType,
    console: &mut Console<'_>,
) -> Result<Vec<GroupPlan>, Failure> {
    let outcome = plan.run(client).map_err(|error| explained(error, kind, console.spelling))?;
    for (group, error) in outcome.kept_topics {
        let reason = match error.code() {
            Some(ErrorCode::UnknownTopicOrPartition) => {
                "because the topics do not exist.".to_owned()
            }
            _ => format!("due to {error}"),
        };
        print_error(
            console,
            &format!("Deleting internal topics for group '{group}' failed {reason}"),
        )?;
    }
    for (group, error) in outcome.failed {
        match error.code() {
            _ if console.spelling == Spelling::Ottla && !outcome.groups.is_empty() => {
                console
                    .gap(&format!("The reset of the group '{}' has failed. {error}", group.name));
            }
            Some(code) if kind == GroupType::Share => {
                let names = Vec::from_iter(group.moves.keys().map(ToString::to_string)).join(", ");
                let text = format!(
                    "{error} Failed altering group offsets for the following partitions: [{names}]"
                );
                return Err(ClientError::refused(code, text).into());
            }
            _ => return Err(error.into()),
        }
    }
    Ok(outcome.groups)
}

fn print_note(note: &Note, console: &mut Console<'_>) -> std::io::Result<()> {
    match (console.spelling, note) {
        (Spelling::Kafka, Note::NothingSince(name)) => writeln!(
            console.out,
            "\nWarn: Partition {} from topic {} is empty. Falling back to latest known offset.",
            name.partition, name.topic
        )?,
        (Spelling::Kafka, Note::Limited(Outside { partition, offset, limit })) => {
            let relation =
                if offset > limit { "higher than latest" } else { "lower than earliest" };
            console.note(&format!(
                "WARN New offset ({offset}) is {relation} offset for topic partition {partition}. \
                 Value will be set to {limit}."
            ));
        }
        _ => console.note(&note.to_string()),
    }
    Ok(())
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

fn unparseable(text: String) -> ClientError {
    ClientError::refused(ErrorCode::InvalidRequest, text)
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
    for (text, scope) in topics.iter().zip(topic_scopes(topics)?) {
        let of_topic = || Vec::from_iter(all.keys().filter(|name| *name.topic == **text).cloned());
        let names = scope.listed().unwrap_or_else(of_topic);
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
