//! Responds to a [`Query`] with what this node knows. The caller checks the rights.

use std::sync::Arc;
use std::time::Duration;

use super::state::{
    Group, Message, MessageKind, OffsetFetch, PartitionName, Presence, Query, Read, State,
    Transaction, Write,
};
use super::{coordinator_of, counts, groups};
use crate::BrokerParts;
use crate::activity::Activity;
use crate::cluster::ClusterImage;
use crate::coordinator::transaction::state::TransactionState;
use crate::coordinator::{group, transaction};
use crate::faults::recent::cut;
use crate::hints::Hints;
use crate::logging::RecentWarnings;
use crate::protocol::ErrorCode;
use crate::sys::clock::within;
use crate::types::{SortedMap, SortedSet, Timestamp};

/// A coordinator responds only when its records are replicated, which a frozen follower prevents. This
/// is less than the time that another node waits for the response.
const COORDINATOR_TIMEOUT: Duration = Duration::from_millis(600);
/// Maximum number of groups in a response, and of transactions.
const MAX_DESCRIBED: usize = 100;
/// Maximum size of the subscriptions and assignments of a classic group.
const MAX_GROUP_BYTES: usize = 1 << 20;
/// No further connection is added to a response with so many reads and writes.
const MAX_ENTRIES: usize = 20_000;

pub async fn respond(parts: &BrokerParts, query: Query) -> State {
    let image = Arc::clone(&parts.image.borrow());
    let node = parts.node_id;
    let mut state = State { lacks_activity: parts.hints.is_none(), ..State::default() };
    match query {
        Query::Everything { since, group } => {
            let since = Timestamp(since);
            let groups = add_groups(parts, &image, since, group, &mut state.groups);
            let transactions = add_transactions(parts, &image, &mut state.transactions);
            let results = tokio::join!(
                within(COORDINATOR_TIMEOUT, groups),
                within(COORDINATOR_TIMEOUT, transactions)
            );
            for (name, result) in [("groups", results.0), ("transactions", results.1)] {
                if result != Some(Ok(true)) {
                    state.gaps.push(format!("Node {node} may have {name} that are missing here."));
                }
            }
            if let Some(hints) = &parts.hints {
                if !add_connections(&hints.activity, since, &|_| true, &mut state) {
                    let gap = format!("Node {node} has had more reads and writes than it keeps.");
                    state.gaps.push(gap);
                }
                if since.0 > 0 && hints.activity.started > since {
                    state.gaps.push(format!(
                        "Node {node} knows only what happened since its last start."
                    ));
                }
                add_messages(parts, &image, hints, since, &mut state.messages);
            }
        }
        Query::Group(name) => {
            match within(COORDINATOR_TIMEOUT, whole_group(parts, &image, &name)).await {
                Some(Ok(group)) => state.groups.extend(group),
                _ => state.gaps.push(format!("Node {node} cannot describe the group now.")),
            }
        }
        Query::Reads { topics, with_closed } => {
            let topics: SortedSet<&str> = topics.iter().map(String::as_str).collect();
            if let Some(hints) = &parts.hints {
                let is_wanted = |topic: &str| topics.contains(topic);
                let since = Timestamp(if with_closed { 0 } else { i64::MAX });
                add_connections(&hints.activity, since, &is_wanted, &mut state);
            }
        }
        Query::Counts(ranges) => state.counts = counts::count_here(parts, ranges).await,
    }
    state
}

async fn whole_group(
    parts: &BrokerParts,
    image: &ClusterImage,
    name: &str,
) -> Result<Option<Group>, ErrorCode> {
    let mut group = groups::describe(parts, image, &name.into(), MAX_GROUP_BYTES).await?;
    if let Some(group) = &mut group {
        groups::add_commits(parts, image, group).await?;
    }
    Ok(group)
}

/// Adds the groups that have members, or were used since that time. False if some did not fit.
async fn add_groups(
    parts: &BrokerParts,
    image: &ClusterImage,
    since: Timestamp,
    wanted: Option<String>,
    into: &mut Vec<Group>,
) -> Result<bool, ErrorCode> {
    let mut client_ids = SortedMap::<String, SortedSet<String>>::new();
    for (name, id) in parts.hints.iter().flat_map(|it| it.activity.members_since(since)) {
        client_ids.entry(name).or_default().insert(id);
    }
    let with_clients = |mut group: Group| {
        group.client_ids.extend(client_ids.get(cut(&group.name)).into_iter().flatten().cloned());
        group
    };
    // First, because the list needs a response of each shard.
    if let Some(name) = &wanted
        && coordinator_of(image, name) == Some(parts.node_id)
    {
        into.extend(whole_group(parts, image, name).await?.map(with_clients));
    }
    let listed = parts.groups.submit_to_all(image, || group::command::List).await?;
    for listing in listed.iter().flatten().filter(|it| Some(&*it.group) != wanted.as_deref()) {
        // A report of all time has the groups of earlier runs, too.
        if listing.members > 0 || since.0 <= 0 || client_ids.contains_key(cut(&listing.group)) {
            if into.len() == MAX_DESCRIBED {
                return Ok(false);
            }
            into.extend(whole_group(parts, image, &listing.group).await?.map(with_clients));
        }
    }
    Ok(true)
}

/// Adds the open transactions. False if some did not fit.
async fn add_transactions(
    parts: &BrokerParts,
    image: &ClusterImage,
    into: &mut Vec<Transaction>,
) -> Result<bool, ErrorCode> {
    use transaction::command::{Describe, Filter, List};
    let open = || {
        let states = Some(vec![TransactionState::Ongoing]);
        List(Filter { producer_ids: Vec::new(), states, older_than_ms: None })
    };
    for listing in parts.transactions.submit_to_all(image, open).await?.iter().flatten() {
        if into.len() == MAX_DESCRIBED {
            return Ok(false);
        }
        let id = &listing.transactional_id;
        let described = parts.transactions.submit(image, id, Describe(Arc::clone(id))).await?;
        if let Some(it) = described.filter(|it| it.state == TransactionState::Ongoing) {
            let partitions = it.partitions.iter();
            into.push(Transaction {
                id: id.to_string(),
                age_ms: parts.clock.wall().0.saturating_sub(it.started.0).max(0),
                partitions: partitions
                    .map(|it| PartitionName(it.topic.to_string(), it.partition))
                    .collect(),
            });
        }
    }
    Ok(true)
}

/// Adds clients, their writes, and their reads of wanted topics. False if some are missing.
fn add_connections(
    activity: &Activity,
    since: Timestamp,
    is_wanted: &dyn Fn(&str) -> bool,
    state: &mut State,
) -> bool {
    let mut is_complete = !activity.has_forgotten(since);
    for connection in activity.connections(since) {
        if state.reads.len() + state.writes.len() + state.offset_fetches.len() >= MAX_ENTRIES {
            return false;
        }
        let client_id = || connection.client_id.clone();
        let is_open = connection.closed.get().is_none();
        let traffic = connection.traffic.lock();
        is_complete &= !traffic.is_incomplete;
        let presence = match is_open {
            false => Presence::Closed,
            true if traffic.last_request >= since => Presence::Active,
            true => Presence::Idle,
        };
        state.clients.push((client_id(), presence));
        for (topic, writes) in &traffic.writes {
            let (least, most) = writes.since(since);
            if most > 0 {
                state.writes.push(Write {
                    client_id: client_id(),
                    topic: topic.to_string(),
                    least,
                    most,
                });
            }
        }
        for (name, (group, time)) in
            traffic.offset_fetches.iter().filter(|it| is_wanted(&it.0.topic))
        {
            state.offset_fetches.push(OffsetFetch {
                client_id: client_id(),
                partition: PartitionName(name.topic.to_string(), name.partition),
                group: group.to_string(),
                time: time.0,
            });
        }
        for (name, reads) in traffic.reads.iter().filter(|(name, _)| is_wanted(&name.topic)) {
            state.reads.push(Read {
                client_id: client_id(),
                partition: PartitionName(name.topic.to_string(), name.partition),
                is_open,
                is_recent: reads.last_fetch >= since,
                began_with_lookup: reads.began_with_lookup,
                positioned: reads.positioned.0,
                fetched: reads.fetched.map(|(from, to)| (from.0, to.0)),
            });
        }
    }
    is_complete
}

fn add_messages(
    parts: &BrokerParts,
    image: &ClusterImage,
    hints: &Hints,
    since: Timestamp,
    into: &mut Vec<Message>,
) {
    let (hints, refusals) = hints.since(since);
    for (kind, findings) in [(MessageKind::Hint, hints), (MessageKind::Refusal, refusals)] {
        for finding in findings {
            let resources = finding.resources.iter().map(|it| (it.0 as i8, it.1.to_string()));
            let resources = resources.collect();
            into.push(Message { kind, text: finding.text, count: finding.count, resources });
        }
    }
    for mut text in RecentWarnings::of_this_thread().since(since) {
        if image.brokers.len() > 1 {
            text = format!("Node {}: {text}", parts.node_id);
        }
        into.push(Message { kind: MessageKind::Warning, text, count: 1, resources: Vec::new() });
    }
}
