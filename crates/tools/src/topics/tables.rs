//! What `ottla topics list` and `ottla topics describe` print on a terminal.

use std::io;

use ottla_client::Client;
use ottla_client::leaders::Results;
use ottla_client::offsets::{LogOffsets, log_offsets};
use ottla_client::sizes::partition_sizes;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_types::{SortedMap, SortedSet, TopicPartition, uuid_text};
use serde_json::Value;

use super::describe::{Description, Filter, Partition};
use crate::groups::group_options::cell;
use crate::table::{self, titles};
use crate::{Console, Failure, OPTIONAL_LOOKUP_TIMEOUT, joined};

/// The offsets and sizes of the partitions whose leaders have reported them.
#[derive(Default)]
pub(super) struct Contents {
    offsets: Results<LogOffsets>,
    sizes: SortedMap<TopicPartition, i64>,
}

impl Contents {
    /// Asks the leaders of these topics. A failure only leaves cells of the table unknown, because
    /// people list topics most urgently when a cluster is in trouble.
    pub(super) fn look_up(
        client: &Client,
        topics: &[&MetadataResponseTopic],
        console: &mut Console<'_>,
    ) -> Self {
        let mut names = SortedSet::new();
        for topic in topics {
            let led = topic.partitions.iter().filter(|partition| partition.leader_id >= 0);
            names.extend(led.map(|partition| partition_name(topic, partition.partition_index)));
        }
        let client = &mut client.fork_with_timeout(OPTIONAL_LOOKUP_TIMEOUT);
        match log_offsets(client, &names, false) {
            Ok(offsets) => {
                Self { offsets, sizes: partition_sizes(client, &names).unwrap_or_default() }
            }
            Err(error) => {
                console.gap(&format!("The offsets and sizes are unknown. {error}"));
                Self::default()
            }
        }
    }

    fn offsets(&self, name: &TopicPartition) -> Option<LogOffsets> {
        self.offsets.get(name)?.as_ref().ok().copied()
    }

    /// Returns the total number of offsets and the total size of these partitions.
    /// A total is unknown if one of its parts is. The offsets are no count of records, because
    /// compaction and transactions leave some without one.
    fn totals(&self, names: &[TopicPartition]) -> [Option<i64>; 2] {
        let (mut span, mut size) = (Some(0_i64), Some(0_i64));
        for name in names {
            let count = self.offsets(name).map(|log| log.end.saturating_sub(log.start));
            span = span.zip(count).map(|(sum, count)| sum.saturating_add(count));
            size = size.zip(self.sizes.get(name)).map(|(sum, size)| sum.saturating_add(*size));
        }
        [span, size]
    }

    fn totals_of_topic(&self, topic: &MetadataResponseTopic) -> [Option<i64>; 2] {
        let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
        self.totals(&Vec::from_iter(indexes.map(|index| partition_name(topic, index))))
    }

    /// Adds the numbers of the tables to a topic's JSON, and to the partitions that it lists.
    pub(super) fn add_to_json(&self, topic: &MetadataResponseTopic, json: &mut Value) {
        [json["offset_count"], json["size_bytes"]] = self.totals_of_topic(topic).map(Value::from);
        for partition in
            json.get_mut("partitions").and_then(Value::as_array_mut).into_iter().flatten()
        {
            let index = partition["partition"].as_i64().and_then(|it| it.try_into().ok());
            let name = partition_name(topic, index.unwrap_or(-1));
            partition["start_offset"] = self.offsets(&name).map(|log| log.start).into();
            partition["end_offset"] = self.offsets(&name).map(|log| log.end).into();
            [partition["offset_count"], partition["size_bytes"]] =
                self.totals(&[name]).map(Value::from);
        }
    }
}

fn cells([span, size]: [Option<i64>; 2]) -> [String; 2] {
    [cell(span), cell(size.map(size_text))]
}

/// Returns the smallest number of replicas that a partition has.
pub(super) fn replica_count(topic: &MetadataResponseTopic) -> Option<usize> {
    topic.partitions.iter().map(|partition| partition.replica_nodes.len()).min()
}

fn partition_name(topic: &MetadataResponseTopic, index: i32) -> TopicPartition {
    TopicPartition::new(topic.name.as_deref().unwrap_or_default(), index)
}

/// Writes a number of bytes as people read it, such as `512 B` or `1.5 MiB`.
fn size_text(bytes: i64) -> String {
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    let mut size = bytes as f64 / 1024.0;
    for unit in ["KiB", "MiB", "GiB"] {
        if size < 1023.95 {
            return format!("{size:.1} {unit}");
        }
        size /= 1024.0;
    }
    format!("{size:.1} TiB")
}

/// Prints a line for each topic, with its partitions, offsets and size.
pub fn print_list(
    client: &Client,
    topics: &[MetadataResponseTopic],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if topics.is_empty() {
        let text = "No topics found. To create one, run `ottla topics create NAME`.";
        return Ok(writeln!(console.err, "{text}")?);
    }
    let contents = Contents::look_up(client, &Vec::from_iter(topics), console);
    let mut rows = vec![titles(&["TOPIC", "PARTITIONS", "REPLICAS", "OFFSETS", "SIZE"])];
    for topic in topics {
        let name = console.name(topic.name.as_deref().unwrap_or_default());
        let replicas = replica_count(topic);
        let [span, size] = cells(contents.totals_of_topic(topic));
        rows.push(vec![name, topic.partitions.len().to_string(), cell(replicas), span, size]);
    }
    Ok(table::print_aligned(&rows, console.out)?)
}

/// Prints each topic with a table of its partitions. If the filter selects partitions in trouble, it
/// prints one table for all topics.
pub(super) fn print_descriptions(
    client: &Client,
    described: &[Description<'_>],
    filter: Filter,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if described.is_empty() {
        let missing = if filter.selects_partitions() { "partitions" } else { "topics" };
        return Ok(writeln!(console.err, "No {missing} found.")?);
    }
    let topics = Vec::from_iter(described.iter().map(|description| description.topic));
    let contents = Contents::look_up(client, &topics, console);
    if filter.selects_partitions() {
        let mut rows = vec![titles(&PARTITION_TITLES)];
        for Description { topic, partitions, .. } in described {
            let name = console.name(topic.name.as_deref().unwrap_or_default());
            rows.extend(partitions.iter().map(|one| partition_row(&name, topic, one, &contents)));
        }
        return Ok(table::print_aligned(&rows, console.out)?);
    }
    for (index, description) in described.iter().enumerate() {
        if index > 0 {
            writeln!(console.out)?;
        }
        print_summary(description, &contents, console)?;
        if filter.shows_partitions() {
            let Description { topic, partitions, .. } = description;
            let mut rows = vec![titles(&PARTITION_TITLES)];
            rows.extend(partitions.iter().map(|one| partition_row("", topic, one, &contents)));
            writeln!(console.out)?;
            table::print_aligned(&rows, console.out)?;
        }
    }
    Ok(())
}

fn print_summary(
    description: &Description<'_>,
    contents: &Contents,
    console: &mut Console<'_>,
) -> io::Result<()> {
    let topic = description.topic;
    let [span, size] = cells(contents.totals_of_topic(topic));
    let mut facts = vec![
        ("Topic", topic.name.as_deref().unwrap_or_default().to_owned()),
        ("ID", cell((!topic.topic_id.is_nil()).then(|| uuid_text(topic.topic_id)))),
        ("Partitions", description.partition_count.to_string()),
        ("Replicas", description.replication_factor.to_string()),
        ("Offsets", span),
        ("Size", size),
    ];
    for (index, setting) in description.setting_texts().into_iter().enumerate() {
        facts.push((if index == 0 { "Settings" } else { "" }, setting));
    }
    let rows = facts.iter().map(|(label, value)| vec![(*label).to_owned(), console.name(value)]);
    table::print_aligned(&Vec::from_iter(rows), console.out)
}

/// The first column and the last four are left out of a table in which they are empty.
const PARTITION_TITLES: [&str; 13] = [
    "TOPIC",
    "PARTITION",
    "LEADER",
    "REPLICAS",
    "ISR",
    "START-OFFSET",
    "END-OFFSET",
    "OFFSETS",
    "SIZE",
    "ADDING",
    "REMOVING",
    "ELR",
    "LAST-KNOWN-ELR",
];

fn partition_row(
    shown_topic: &str,
    topic: &MetadataResponseTopic,
    partition: &Partition,
    contents: &Contents,
) -> Vec<String> {
    let name = partition_name(topic, partition.index);
    let offsets = contents.offsets(&name);
    let [span, size] = cells(contents.totals(&[name]));
    let moving = partition.moving.clone().unwrap_or_default();
    vec![
        shown_topic.to_owned(),
        partition.index.to_string(),
        if partition.leader < 0 { "none".to_owned() } else { partition.leader.to_string() },
        joined(&partition.replicas),
        if partition.isr.is_empty() { "none".to_owned() } else { joined(&partition.isr) },
        cell(offsets.map(|log| log.start)),
        cell(offsets.map(|log| log.end)),
        span,
        size,
        joined(&moving.adding_replicas),
        joined(&moving.removing_replicas),
        joined(partition.elr.as_deref().unwrap_or_default()),
        joined(partition.last_known_elr.as_deref().unwrap_or_default()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_the_largest_unit_that_fits() {
        for (bytes, text) in [
            (0, "0 B"),
            (1023, "1023 B"),
            (1536, "1.5 KiB"),
            ((1 << 20) - 1, "1.0 MiB"),
            (5 << 30, "5.0 GiB"),
            (2048 << 40, "2048.0 TiB"),
        ] {
            assert_eq!(size_text(bytes), text);
        }
    }

    #[test]
    fn a_total_is_unknown_if_one_partition_is() {
        let names = [0, 1].map(|index| TopicPartition::new("orders", index));
        let log = || Ok(LogOffsets { start: 3, end: 10, high_watermark: 10 });
        let contents = Contents {
            offsets: names.iter().map(|name| (name.clone(), log())).collect(),
            sizes: SortedMap::from([(names[0].clone(), 100)]),
        };
        assert_eq!(cells(contents.totals(&names[..1])), ["7", "100 B"]);
        assert_eq!(cells(contents.totals(&names)), ["14", "-"]);
    }
}
