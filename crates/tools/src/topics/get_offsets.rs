//! `kafka-get-offsets`: offsets of partitions by time.

use std::ops::Range;

use clap::Parser;
use ottla_client::offsets::list_offsets;
use ottla_types::{Sort as _, SortedMap, TopicPartition};

use crate::pattern::Pattern;
use crate::{Connect, Console, Failure, Given, Syntax, Tool};

/// Prints an offset for each partition: its end, its start, or the first from a time on.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    connect: Connect,
    /// Patterns of topics and partitions between commas: TOPIC, TOPIC:NUMBER, TOPIC:FROM-TO.
    #[arg(long, value_name = "topic1:1,topic2:0-3,topic3")]
    topic_partitions: Option<String>,
    /// The topic, or a regular expression; all topics if it is missing.
    #[arg(long)]
    topic: Option<String>,
    /// Partitions between commas; all if it is missing.
    #[arg(long)]
    partitions: Option<String>,
    /// Which offset: milliseconds since 1970, or latest (-1), earliest (-2), max-timestamp (-3),
    /// earliest-local (-4), latest-tiered (-5), earliest-pending-upload (-6).
    #[arg(long, default_value = "latest", allow_hyphen_values = true)]
    time: String,
    /// Leaves internal topics out.
    #[arg(long)]
    exclude_internal_topics: bool,
}

/// Precedes all errors.
const PREFIX: &str = "Error occurred: ";

/// Topics, and which of their partitions; none stands for all.
type Rule = (Pattern, Vec<Range<i32>>);

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Options(PREFIX);

    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        given.require(&["bootstrap-server"])?;
        self.print(console).map_err(|failure| match failure {
            Failure::Output(_) | Failure::Usage(_) => failure,
            other => Failure::Message(format!("{PREFIX}{other}")),
        })
    }
}

impl Options {
    fn print(&self, console: &mut Console<'_>) -> Result<(), Failure> {
        if self.topic_partitions.is_some() && (self.topic.is_some() || self.partitions.is_some()) {
            return Err(Failure::message(
                "--topic-partitions cannot be used with --topic or --partitions",
            ));
        }
        let time = timestamp(&self.time)?;
        let rules = self.rules()?;
        let mut client = self.connect.client("GetOffsetShell")?;
        let mut wanted = SortedMap::new();
        for topic in client.topics()? {
            let name = topic.name.as_deref().unwrap_or_default();
            if self.exclude_internal_topics && topic.is_internal {
                continue;
            }
            let fitting: Vec<_> =
                rules.iter().filter(|(topics, _)| topics.is_match(name)).collect();
            for index in topic.partitions.iter().map(|partition| partition.partition_index) {
                let fits = |(_, ranges): &&Rule| {
                    ranges.is_empty() || ranges.iter().any(|range| range.contains(&index))
                };
                if fitting.iter().copied().any(|rule| fits(&rule)) {
                    wanted.insert(TopicPartition::new(name, index), time);
                }
            }
        }
        if wanted.is_empty() {
            return Err(Failure::message(
                "Could not match any topic-partitions with the specified filters",
            ));
        }
        let mut lines = Vec::new();
        for (name, offset) in list_offsets(&mut client, &wanted)? {
            match offset {
                Ok(-1) => {}
                Ok(offset) => lines.push((name.to_string(), name, offset)),
                Err(error) => writeln!(
                    console.err,
                    "Skip getting offsets for topic-partition {name} due to error: {error}"
                )?,
            }
        }
        // Kafka's order: 10 stands before 2.
        lines.order();
        for (_, name, offset) in lines {
            writeln!(console.out, "{}:{}:{offset}", name.topic, name.partition)?;
        }
        Ok(())
    }

    fn rules(&self) -> Result<Vec<Rule>, Failure> {
        if let Some(text) = &self.topic_partitions {
            let rule = |text| {
                rule(text)
                    .ok_or_else(|| Failure::Message(format!("Invalid rule specification: {text}")))
            };
            return text.split(',').map(rule).collect();
        }
        let topics =
            Pattern::new(self.topic.as_deref().unwrap_or(".*")).map_err(Failure::Message)?;
        let text = self.partitions.as_deref().unwrap_or_default();
        let partitions = text.split(',').filter(|_| !text.is_empty());
        let partitions = partitions.map(|text| text.parse().map(|index: i32| index..index + 1));
        let partitions = partitions.collect::<Result<_, _>>().map_err(|_| {
            Failure::Message(format!(
                "--partitions expects a comma separated list of numeric partition ids, but \
                 received: {text}"
            ))
        })?;
        Ok(vec![(topics, partitions)])
    }
}

/// `TOPIC`, `TOPIC:3`, `TOPIC:2-5`, `TOPIC:-5`, `TOPIC:2-` or the same without a topic.
fn rule(text: &str) -> Option<Rule> {
    let (topic, partitions) = text.split_once(':').unwrap_or((text, ""));
    let topics = Pattern::new(if topic.is_empty() { ".*" } else { topic }).ok()?;
    let bound =
        |text: &str, default| if text.is_empty() { Some(default) } else { text.parse().ok() };
    let range = match partitions.split_once('-') {
        Some((from, to)) => bound(from, 0)?..bound(to, i32::MAX)?,
        None if partitions.is_empty() => 0..i32::MAX,
        None => partitions.parse().ok().map(|index: i32| index..index.saturating_add(1))?,
    };
    Some((topics, vec![range]))
}

fn timestamp(text: &str) -> Result<i64, Failure> {
    Ok(match text {
        "latest" => -1,
        "earliest" => -2,
        "max-timestamp" => -3,
        "earliest-local" => -4,
        "latest-tiered" => -5,
        "earliest-pending-upload" => -6,
        _ => text.parse().map_err(|_| {
            Failure::Message(format!(
                "Malformed time argument {text}. Please use -1 or latest / -2 or earliest / -3 or \
                 max-timestamp / -4 or earliest-local / -5 or latest-tiered / -6 or \
                 earliest-pending-upload, or a specified long format timestamp"
            ))
        })?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_name_partitions() {
        let ranges = |text| rule(text).and_then(|(_, ranges)| ranges.into_iter().next());
        assert_eq!(ranges("a:1"), Some(1..2));
        assert_eq!(ranges("a:1-3"), Some(1..3));
        assert_eq!(ranges(":-3"), Some(0..3));
        assert_eq!(ranges("a"), Some(0..i32::MAX));
        assert_eq!(ranges("a:b"), None);
    }
}
