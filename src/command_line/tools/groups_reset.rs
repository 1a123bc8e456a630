//! `kafka-consumer-groups --reset-offsets`: changes the offsets of groups without members.

use std::collections::BTreeMap;

use super::consumer_groups::{Options, print_error};
use super::dates::{duration_millis, timestamp_millis};
use super::text_file::read_text;
use super::{Console, Failure};
use crate::client::groups::{commit, committed, describe};
use crate::client::leaders::without_leader;
use crate::client::offsets::{EARLIEST, LATEST, list_offsets};
use crate::client::{Client, ClientError};
use crate::protocol::ErrorCode;
use crate::types::TopicPartition;

/// New offsets.
type Offsets = BTreeMap<TopicPartition, i64>;

/// Resets the offsets of each group, or prints the result without changing them.
pub fn run(
    options: &Options,
    client: &mut Client,
    groups: &[String],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut plans = BTreeMap::new();
    for group in groups {
        let state = match describe(client, group) {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => "Dead".to_owned(),
            described => described?.state,
        };
        if !matches!(state.as_str(), "Empty" | "Dead") {
            print_error(
                console,
                &format!(
                    "Assignments can only be reset if the group '{group}' is inactive, but the \
                     current state is {state}."
                ),
            )?;
            plans.insert(group, Offsets::new());
            continue;
        }
        let offsets = plan(options, client, group, console)?;
        if options.execute && !options.dry_run && !offsets.is_empty() {
            commit(client, group, &offsets)?;
        }
        plans.insert(group, offsets);
    }
    if options.export {
        for (group, offsets) in &plans {
            for (name, offset) in offsets {
                if options.group.len() != 1 {
                    write!(console.out, "{group},")?;
                }
                writeln!(console.out, "{},{},{offset}", name.topic, name.partition)?;
            }
        }
        return Ok(writeln!(console.out)?);
    }
    let widest = |lengths: &mut dyn Iterator<Item = usize>| lengths.max().unwrap_or(0).max(15);
    let width = widest(&mut plans.keys().map(|group| group.len()));
    let names = plans.values().flat_map(BTreeMap::keys);
    let topic = widest(&mut names.map(|name| name.topic.len()));
    if !plans.is_empty() {
        write!(
            console.out,
            "\n{:<width$} {:<topic$} {:<10} NEW-OFFSET",
            "GROUP", "TOPIC", "PARTITION"
        )?;
    }
    for (group, offsets) in &plans {
        for (name, offset) in offsets {
            let partition = name.partition;
            write!(
                console.out,
                "\n{group:<width$} {:<topic$} {partition:<10} {offset}",
                name.topic
            )?;
        }
    }
    Ok(writeln!(console.out)?)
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
        crate::client::check(topic.error_code, None)?;
        let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
        found.extend(indexes.map(|index| TopicPartition::new(text, index)));
    }
    found.sort();
    Ok(found)
}

fn plan(
    options: &Options,
    client: &mut Client,
    group: &str,
    console: &mut Console<'_>,
) -> Result<Offsets, Failure> {
    if let Some(file) = &options.from_file {
        let text = read_text(file).map_err(|error| Failure::Usage(error.to_string()))?;
        let offsets = from_file(&text, group, options.group.len() == 1)?;
        if offsets.is_empty() {
            print_error(console, &format!("No reset plan for group {group} found."))?;
            return Ok(offsets);
        }
        check_leaders(client, offsets.keys())?;
        return within_log(client, offsets);
    }
    let names = if options.all_topics {
        committed(client, group)?.into_keys().collect()
    } else if options.topic.is_empty() {
        return Err(Failure::Usage(
            "One of the reset scopes should be defined: --all-topics, --topic.".into(),
        ));
    } else {
        let mut names = Vec::new();
        for topic in &options.topic {
            names.extend(partitions(client, topic)?);
        }
        names
    };
    check_existence(client, &names)?;
    check_leaders(client, &names)?;
    new_offsets(options, client, group, &names, console)
}

/// The new offsets of these partitions.
fn new_offsets(
    options: &Options,
    client: &mut Client,
    group: &str,
    names: &[TopicPartition],
    console: &mut Console<'_>,
) -> Result<Offsets, Failure> {
    let all = |time: i64| names.iter().map(|name| (name.clone(), time)).collect::<Offsets>();
    match () {
        () if options.to_earliest => at(client, &all(EARLIEST)),
        () if options.to_latest => at(client, &all(LATEST)),
        () if options.to_offset.is_some() => {
            within_log(client, all(options.to_offset.unwrap_or_default()))
        }
        () if options.shift_by.is_some() => {
            let by = options.shift_by.unwrap_or_default();
            let now = committed(client, group)?;
            let shifted = names.iter().map(|name| match now.get(name) {
                Some(committed) => Ok((name.clone(), committed.offset.saturating_add(by))),
                None => Err(Failure::Usage(format!(
                    "Cannot shift offset for partition {name} since there is no current committed \
                     offset"
                ))),
            });
            within_log(client, shifted.collect::<Result<_, _>>()?)
        }
        () if options.to_current => {
            let now = committed(client, group)?;
            let (known, new): (Vec<_>, Vec<_>) =
                names.iter().cloned().partition(|name| now.contains_key(name));
            let mut offsets = at(client, &new.into_iter().map(|name| (name, LATEST)).collect())?;
            let known = known.into_iter().filter_map(|name| Some((now.get(&name)?.offset, name)));
            offsets.extend(known.map(|(offset, name)| (name, offset)));
            Ok(offsets)
        }
        () if options.to_datetime.is_some() => {
            let text = options.to_datetime.as_deref().unwrap_or_default();
            let time = timestamp_millis(text).ok_or_else(|| {
                // Kafka's message has the zone that was assumed.
                let is_local = |(_, time): (&str, &str)| !time.contains(['Z', '+', '-']);
                let zone = if text.split_once('T').is_some_and(is_local) { "Z" } else { "" };
                Failure::Client(unparseable(format!("Unparseable date: \"{text}{zone}\"")))
            })?;
            from_time(client, &all(time.max(0)), console)
        }
        () if options.by_duration.is_some() => {
            let text = options.by_duration.as_deref().unwrap_or_default();
            let length = duration_millis(text).ok_or_else(|| {
                Failure::Client(unparseable("Text cannot be parsed to a Duration".into()))
            })?;
            let time = client.clock().wall().0.saturating_sub(length);
            from_time(client, &all(time.max(0)), console)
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
    topics.sort_unstable();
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

/// The offsets at these timestamps. Negative ones stand for the start or the end.
fn at(client: &mut Client, times: &Offsets) -> Result<Offsets, Failure> {
    if times.is_empty() {
        return Ok(Offsets::new());
    }
    let found = list_offsets(client, times)?;
    Ok(found
        .into_iter()
        .map(|(name, offset)| Ok((name, offset?)))
        .collect::<Result<_, ClientError>>()?)
}

/// The offsets at these timestamps, or the end of partitions without a later record.
fn from_time(
    client: &mut Client,
    times: &Offsets,
    console: &mut Console<'_>,
) -> Result<Offsets, Failure> {
    let mut offsets = at(client, times)?;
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
    offsets.extend(at(client, &late)?);
    Ok(offsets)
}

/// Replaces offsets outside of a partition by its start or end.
fn within_log(client: &mut Client, mut offsets: Offsets) -> Result<Offsets, Failure> {
    let all = |time| offsets.keys().map(|name| (name.clone(), time)).collect::<Offsets>();
    let (first, last) = (all(EARLIEST), all(LATEST));
    let (first, last) = (at(client, &first)?, at(client, &last)?);
    for (name, offset) in &mut offsets {
        if let (Some(first), Some(last)) = (first.get(name), last.get(name)) {
            *offset = (*offset).min(*last).max(*first);
        }
    }
    Ok(offsets)
}

/// Parses lines of `TOPIC,PARTITION,OFFSET` for one group, or of `GROUP,TOPIC,PARTITION,OFFSET`.
fn from_file(text: &str, group: &str, is_only: bool) -> Result<Offsets, Failure> {
    let mut offsets = Offsets::new();
    for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()) {
        let cells: Vec<&str> = line.split(',').map(|cell| cell.trim().trim_matches('"')).collect();
        let (of, rest) = match &cells[..] {
            [_, _, _] if is_only => (group, &cells[..]),
            [of, rest @ ..] => (*of, rest),
            [] => continue,
        };
        let parsed = match rest {
            [topic, partition, offset] => partition.parse().ok().zip(offset.parse().ok()).map(
                |(partition, offset): (i32, i64)| (TopicPartition::new(*topic, partition), offset),
            ),
            _ => None,
        };
        let (name, offset) = parsed.ok_or_else(|| {
            Failure::Client(unparseable(format!(
                "Line {number} is not [GROUP,]TOPIC,PARTITION,OFFSET: {line:?}"
            )))
        })?;
        if of == group {
            offsets.insert(name, offset);
        }
    }
    Ok(offsets)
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
}
