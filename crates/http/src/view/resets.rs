//! Resets the offsets of a group, and tells beforehand what that would change.

use hyper::StatusCode;
use ottla_client::groups::GroupType;
use ottla_client::offsets::{EARLIEST, LATEST, list_offsets};
use ottla_client::{groups, share_groups};
use ottla_security::acl::Operation;
use ottla_security::acl::ResourceType::{Group, Topic};
use ottla_types::{SortedMap, TopicPartition};
use serde::Deserialize;
use serde_json::{Value, json};

use super::groups::{progress, whole_topics};
use super::topics::offsets;
use super::{Refusal, Source};

#[derive(Deserialize)]
pub struct Form {
    /// The group.
    name: String,
    /// Without it, all that the group has offsets of.
    topic: Option<String>,
    partition: Option<i32>,
    to: Target,
    /// The offset, time or distance of the target.
    at: Option<i64>,
    /// For [`Target::Offsets`]: `TOPIC:PARTITION:OLD:NEW,…`. `OLD` is empty if the group had no offset.
    #[serde(default)]
    offsets: String,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Target {
    Earliest,
    Latest,
    Offset,
    Time,
    Shift,
    /// Those of a preview. The end of a partition may have moved since.
    Offsets,
}

/// What a preview has shown for one partition.
#[derive(Clone, Copy)]
struct Move {
    old: Option<i64>,
    new: i64,
}

fn listed(offsets: &str) -> Option<SortedMap<TopicPartition, Move>> {
    let one = |text: &str| {
        let [topic, index, old, new] = Vec::from_iter(text.split(':'))[..] else { return None };
        let old = if old.is_empty() { None } else { Some(old.parse().ok()?) };
        Some((
            TopicPartition::new(topic, index.parse().ok()?),
            Move { old, new: new.parse().ok()? },
        ))
    };
    offsets.split_terminator(',').map(one).collect()
}

/// Moves the offsets of a group without members: all of them, or none.
pub fn apply(source: &mut Source<'_>, form: &Form) -> Result<(), Refusal> {
    let (kind, new) = new_offsets(source, form)?;
    let store = match kind {
        GroupType::Share => share_groups::alter_offsets,
        _ => groups::commit,
    };
    Ok(store(&mut source.client, &form.name, &new)?)
}

/// What [`apply`] would change.
pub fn preview(source: &mut Source<'_>, form: &Form) -> Result<Value, Refusal> {
    let (kind, new) = new_offsets(source, form)?;
    let old = progress(source, &form.name, kind)?;
    let partitions = new.iter().map(|(name, new)| {
        let old = old.get(name).and_then(|it| it.offset());
        json!({"topic": &*name.topic, "index": name.partition, "old": old, "new": new})
    });
    Ok(json!({ "partitions": partitions.collect::<Value>() }))
}

fn new_offsets(
    source: &mut Source<'_>,
    form: &Form,
) -> Result<(GroupType, SortedMap<TopicPartition, i64>), Refusal> {
    let conflict = |reason: String| Refusal::new(StatusCode::CONFLICT, reason);
    source.require(Operation::Read, Group, &form.name)?;
    let target = form.to;
    let group = groups::describe_any(&mut source.client, &form.name)?;
    if !group.members.is_empty() {
        return Err(conflict("Offsets can only be reset while the group has no members.".into()));
    }
    let old = progress(source, &form.name, group.kind)?;
    let listed = listed(&form.offsets).ok_or_else(|| Refusal::missing("offsets"))?;
    let mut names: Vec<TopicPartition> = match &form.topic {
        _ if matches!(target, Target::Offsets) => listed.keys().cloned().collect(),
        Some(topic) => {
            let indexes = (0..).take(source.topic(Operation::Read, topic)?.partitions.len());
            indexes.map(|index| TopicPartition::new(topic.as_str(), index)).collect()
        }
        None => whole_topics(&source.image, old.keys().cloned().collect()).into_iter().collect(),
    };
    if let Some(index) = form.partition {
        let topic = form.topic.as_ref().ok_or_else(|| Refusal::missing("topic"))?;
        names.retain(|name| name.partition == index);
        names.first().ok_or_else(|| Refusal::not_found(format!("There is no {topic}-{index}.")))?;
    }
    names.iter().try_for_each(|name| source.require(Operation::Read, Topic, &name.topic))?;
    let (starts, ends) = (offsets(source, &names, EARLIEST)?, offsets(source, &names, LATEST)?);
    let at = || form.at.ok_or_else(|| Refusal::missing("at"));
    let from_time = match target {
        Target::Time => {
            let times = names.iter().map(|name| Ok((name.clone(), at()?.max(0))));
            list_offsets(&mut source.client, &times.collect::<Result<_, Refusal>>()?)?
        }
        _ => SortedMap::new(),
    };
    let mut new = SortedMap::new();
    for name in names {
        let (Some(&start), Some(&end)) = (starts.get(&name), ends.get(&name)) else {
            return Err(conflict(format!("{name} has no leader, so no offset was changed.")));
        };
        let offset = match (target, from_time.get(&name).cloned().transpose()?) {
            (Target::Earliest, _) => start,
            (Target::Offset, _) => at()?.min(end).max(start),
            (Target::Offsets, _) => {
                let Move { old: seen, new } = listed[&name];
                let is_current = seen == old.get(&name).and_then(|it| it.offset());
                if !is_current || !(start..=end).contains(&new) {
                    return Err(Refusal::stale(&format!("The offsets of {name}")));
                }
                new
            }
            (Target::Shift, _) => match old.get(&name).and_then(|it| it.offset()) {
                Some(old) => old.saturating_add(at()?).min(end).max(start),
                None => continue,
            },
            (Target::Time, Some(offset @ 0..)) => offset,
            (Target::Latest | Target::Time, _) => end,
        };
        new.insert(name, offset);
    }
    Ok((group.kind, new))
}
