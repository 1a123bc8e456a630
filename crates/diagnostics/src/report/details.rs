//! The numbers of a report as JSON, for `ottla report --json`. `[P]`

use serde_json::{Value, json};

use super::causes::exceeded_poll_interval;
use super::readers::{AllReaders, Readers, fetched};
use super::state::{Group, MessageKind, PartitionName, Transaction};
use super::text::{Facts, topics};

/// Returns an object in which a number that is not known is null.
pub fn of(facts: &Facts<'_>) -> Value {
    let state = &facts.state;
    let messages = |kind| {
        let counts = facts.message_counts(kind).into_iter();
        Value::from_iter(counts.map(|(text, count)| json!({"text": text, "count": count})))
    };
    let hints = facts.message_counts(MessageKind::Hint).into_keys();
    let clients =
        facts.presences().into_iter().map(|(id, it)| json!({"client_id": id, "state": it}));
    let topics = topics(state, facts.focus, facts.partitions_of);
    let readers = Readers::all(state);
    json!({
        "gaps": state.gaps,
        "hints": Value::from_iter(hints),
        "refusals": messages(MessageKind::Refusal),
        "warnings": messages(MessageKind::Warning),
        "clients": Value::from_iter(clients),
        "topics": Value::from_iter(topics.shown.iter().map(|name| topic(facts, name))),
        "omitted_topics": topics.omitted,
        "groups": Value::from_iter(state.groups.iter().map(|it| group(facts, it, &readers))),
        "omitted_groups": state.omitted_groups,
        "transactions": Value::from_iter(state.transactions.iter().map(transaction)),
    })
}

fn topic(facts: &Facts<'_>, name: &str) -> Value {
    let writes = || facts.state.writes.iter().filter(|it| it.topic == name);
    let (records, aborted) = facts.record_counts((facts.partitions_of)(name)).unzip();
    json!({
        "name": name,
        "min_written": writes().map(|it| it.least).sum::<u64>(),
        "max_written": writes().map(|it| it.most).sum::<u64>(),
        "records": records,
        "aborted": aborted,
    })
}

fn group(facts: &Facts<'_>, group: &Group, readers: &AllReaders<'_>) -> Value {
    let lags = facts.lags(group);
    let partition = |(name, unread): &(PartitionName, Option<i64>)| {
        json!({
            "topic": name.0,
            "partition": name.1,
            "offset": group.commit(name).map(|it| it.offset),
            "fetched_offset": fetched(group, name, readers).map(|(_, to)| to),
            "end_offset": facts.count(group, name).map(|it| it.log_end),
            "unread": unread,
        })
    };
    json!({
        "name": group.name,
        "state": group.state,
        "member_count": group.members.len(),
        "exceeded_poll_interval_ms": exceeded_poll_interval(group),
        "unread": lags.iter().map(|it| it.1).sum::<Option<i64>>().filter(|_| !lags.is_empty()),
        "partitions": Value::from_iter(lags.iter().map(partition)),
    })
}

fn transaction(Transaction { id, age_ms, partitions }: &Transaction) -> Value {
    let partitions = partitions.iter().map(|it| json!({"topic": it.0, "partition": it.1}));
    json!({"id": id, "age_ms": age_ms, "partitions": Value::from_iter(partitions)})
}
