//! Resets the offsets of a group, and tells beforehand what that would change.

use hyper::StatusCode;
use ottla_operations::groups::reset::{InternalTopics, Move, Plan, Position, Reset};
use ottla_operations::groups::{Error, TopicScope};
use ottla_security::acl::Operation;
use ottla_security::acl::ResourceType::{Group, Topic};
use ottla_types::{SortedMap, TopicPartition};
use serde::Deserialize;
use serde_json::{Value, json};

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
    /// True if an offset outside a partition becomes its start or end.
    #[serde(default)]
    nearest: bool,
    /// For [`Target::Offsets`]: `TOPIC:PARTITION:OLD:NEW,…`. `OLD` is empty if the group had no offset.
    #[serde(default)]
    offsets: String,
    /// True for a preview, which changes nothing.
    #[serde(default)]
    check: bool,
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

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        let status = match error {
            Error::Client(error) | Error::NotDescribed(error) => return error.into(),
            Error::NoSuchGroup { .. } | Error::NoSuchTopic(_) | Error::NoSuchPartitions(_) => {
                StatusCode::NOT_FOUND
            }
            _ => StatusCode::CONFLICT,
        };
        Self::new(status, error.to_string())
    }
}

/// Moves the offsets of a group without members: all of them, or none.
pub fn apply(source: &mut Source<'_>, form: &Form) -> Result<Value, Refusal> {
    if form.check {
        return preview(source, form);
    }
    let outcome = plan(source, form, true)?.run(&mut source.client)?;
    outcome.failed.into_iter().next().map_or_else(|| Ok(json!({})), |(_, error)| Err(error.into()))
}

/// Returns what [`apply`] would change.
pub fn preview(source: &mut Source<'_>, form: &Form) -> Result<Value, Refusal> {
    let plan = plan(source, form, false)?;
    let partitions = plan.groups.iter().flat_map(|it| &it.moves).map(|(name, Move { old, new })| {
        json!({"topic": &*name.topic, "index": name.partition, "old": old, "new": new})
    });
    let notes = Vec::from_iter(plan.notes.iter().map(ToString::to_string));
    Ok(json!({ "partitions": partitions.collect::<Value>(), "notes": notes }))
}

fn plan(source: &mut Source<'_>, form: &Form, will_run: bool) -> Result<Plan, Refusal> {
    source.require(Operation::Read, Group, &form.name)?;
    let previewed = listed(&form.offsets).ok_or_else(|| Refusal::missing("offsets"))?;
    // Even a refusal of the plan would tell something about these topics.
    let mut named = form.topic.as_deref().into_iter().chain(previewed.keys().map(|it| &*it.topic));
    named.try_for_each(|topic| source.require(Operation::Read, Topic, topic))?;
    let partitions = form.partition.map(|index| vec![index]);
    let scope = match form.topic.clone() {
        None if partitions.is_some() => return Err(Refusal::missing("topic")),
        topic => topic.map(|topic| TopicScope { topic, partitions }),
    };
    let at = || form.at.ok_or_else(|| Refusal::missing("at"));
    let is_previewed = matches!(form.to, Target::Offsets);
    let position = match form.to {
        Target::Earliest => Position::Earliest,
        Target::Latest => Position::Latest,
        Target::Offset => Position::Offset(at()?),
        Target::Time => Position::Time(at()?),
        Target::Shift => Position::Shift(at()?),
        Target::Offsets => {
            let offsets = previewed.iter().map(|(name, it)| (name.clone(), it.new)).collect();
            Position::Listed(SortedMap::from([(form.name.clone(), offsets)]))
        }
    };
    let reset = Reset {
        groups: std::slice::from_ref(&form.name),
        are_named: true,
        kind: None,
        topics: scope.as_slice(),
        position,
        internal_topics: InternalTopics::Named(&[]),
        creates: false,
        nearest: form.nearest || is_previewed,
        as_in_kafka: false,
        will_run,
        is_visible: &source.visible_topics(),
    };
    let mut plan = Plan::new(&mut source.client, &reset)?;
    if let Some(refusal) = plan.refusals.pop() {
        return Err(refusal.into());
    }
    for (name, planned) in plan.groups.iter().flat_map(|it| &it.moves) {
        source.require(Operation::Read, Topic, &name.topic)?;
        if is_previewed && previewed.get(name) != Some(planned) {
            return Err(Refusal::stale(&format!("The offsets of {name}")));
        }
    }
    Ok(plan)
}
