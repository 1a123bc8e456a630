//! Responds to a [`Query`] with what this node knows. The caller checks the rights.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_broker::faults::recent::cut;
use ottla_coordinator::transaction::state::TransactionState;
use ottla_coordinator::{group, transaction};
use ottla_logging::RecentWarnings;
use ottla_metadata::cluster::ClusterImage;
use ottla_protocol::ErrorCode;
use ottla_system::sys::clock::within;
use ottla_types::{Sort as _, SortedMap, SortedSet, Timestamp};

use super::state::{
    Creation, Group, Message, MessageKind, OffsetFetch, PartitionName, Presence, Query, Read,
    State, Transaction, Write,
};
use super::{coordinator_of, counts, groups};
use crate::Diagnostics;
use crate::recorder::Recorder;

/// A coordinator responds only when its records are replicated, which a frozen follower prevents. This
/// is less than the time that another node waits for the response.
const COORDINATOR_TIMEOUT: Duration = Duration::from_millis(600);
/// Maximum number of groups with members in a response.
const MAX_LIVE_GROUPS: usize = 1000;
/// The same for other groups, and for transactions.
const MAX_DESCRIBED: usize = 100;
/// Maximum size of the subscriptions and assignments of a classic group.
const MAX_GROUP_BYTES: usize = 1 << 20;
/// Maximum number of reads in a response, of writes, of created topics, and of lookups of commits. The
/// newest are sent.
const MAX_ENTRIES: usize = 20_000;

pub async fn respond(parts: &BrokerParts, query: Query) -> State {
    let image = Arc::clone(&parts.image.borrow());
    let node = parts.node_id;
    let Diagnostics { recorder, hints, .. } = Diagnostics::of(parts);
    let mut state = State { lacks_activity: hints.is_none(), ..State::default() };
    match query {
        Query::Everything { since, group } => {
            let since = Timestamp(since);
            let groups = add_groups(
                parts,
                &image,
                since,
                group,
                &mut state.groups,
                &mut state.omitted_groups,
            );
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
            for (topic, time) in recorder.auto_created(since) {
                state.auto_created.push(Creation { topic: topic.to_string(), time: time.0 });
            }
            cut_list(&mut state.auto_created, |creation| creation.time);
            if hints.is_some() {
                add_writers(recorder, since, &mut state);
                add_readers(recorder, since, &|_| true, &mut state);
                if !keep_newest(&mut state) || recorder.has_forgotten(since) {
                    let gap = format!("Node {node} has had more reads and writes than it keeps.");
                    state.gaps.push(gap);
                }
                if since.0 > 0 && recorder.started > since {
                    state.gaps.push(format!(
                        "Node {node} knows only what happened since its last start."
                    ));
                }
                add_messages(parts, &image, recorder, since, &mut state.messages);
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
            let since = Timestamp(if with_closed { 0 } else { i64::MAX });
            add_readers(recorder, since, &|topic| topics.contains(topic), &mut state);
            keep_newest(&mut state);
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

/// Adds the groups that have members, and the latest others that were used since that time. False if
/// some with members did not fit.
async fn add_groups(
    parts: &BrokerParts,
    image: &ClusterImage,
    since: Timestamp,
    wanted: Option<String>,
    into: &mut Vec<Group>,
    omitted: &mut usize,
) -> Result<bool, ErrorCode> {
    let recorder = &Diagnostics::of(parts).recorder;
    let mut client_ids = SortedMap::<Arc<str>, SortedSet<String>>::new();
    for (name, id) in recorder.members_since(since) {
        client_ids.entry(name).or_default().insert(id.to_string());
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
    let (mut live, mut finished) = (Vec::new(), Vec::new());
    for listing in listed.iter().flatten().filter(|it| Some(&*it.group) != wanted.as_deref()) {
        let newest_first = || (Reverse(recorder.last_request_of(&listing.group)), &listing.group);
        if listing.members > 0 {
            live.push(newest_first());
        } else if since.0 <= 0 || client_ids.contains_key(cut(&listing.group)) {
            // A report of all time has the groups of earlier runs, too.
            finished.push(newest_first());
        }
    }
    *omitted = finished.len().saturating_sub(MAX_DESCRIBED);
    for (groups, limit) in [(&mut live, MAX_LIVE_GROUPS), (&mut finished, MAX_DESCRIBED)] {
        groups.order();
        for (_, name) in groups.iter().take(limit) {
            into.extend(whole_group(parts, image, name).await?.map(with_clients));
        }
    }
    Ok(live.len() <= MAX_LIVE_GROUPS)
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

/// Adds the clients and their writes.
fn add_writers(recorder: &Recorder, since: Timestamp, state: &mut State) {
    let mut clients = SortedSet::new();
    for connection in recorder.connections(since) {
        let traffic = connection.traffic.lock();
        let presence = match connection.closed.get() {
            Some(_) => Presence::Closed,
            None if traffic.last_request >= since => Presence::Active,
            None => Presence::Idle,
        };
        clients.insert((connection.client_id.to_string(), presence));
        for ((topic, client_id), _, writes) in traffic.writes.iter() {
            let (least, most) = writes.since(since);
            if most > 0 {
                let (client_id, topic) = (client_id.to_string(), topic.to_string());
                state.writes.push(Write { client_id, topic, least, most, last: writes.last() });
            }
        }
    }
    state.clients.extend(clients);
}

/// Adds what connections have asked of the wanted topics.
fn add_readers(
    recorder: &Recorder,
    since: Timestamp,
    is_wanted: &dyn Fn(&str) -> bool,
    state: &mut State,
) {
    for connection in recorder.connections(since) {
        let client_id = || connection.client_id.to_string();
        let traffic = connection.traffic.lock();
        for (name, _, asked) in traffic.offset_fetches.iter().filter(|it| is_wanted(&it.0.topic)) {
            state.offset_fetches.push(OffsetFetch {
                client_id: client_id(),
                partition: PartitionName(name.topic.to_string(), name.partition),
                group: asked.group.to_string(),
                time: asked.time.0,
                number: asked.number,
                last_time: asked.last_time.0,
                is_closed: connection.closed.get().is_some(),
                is_librdkafka: traffic.is_librdkafka,
            });
        }
        for (name, _, reads) in traffic.reads.iter().filter(|it| is_wanted(&it.0.topic)) {
            state.reads.push(Read {
                client_id: client_id(),
                partition: PartitionName(name.topic.to_string(), name.partition),
                is_open: connection.closed.get().is_none(),
                is_recent: reads.last_fetch >= since,
                began_with_lookup: reads.began_with_lookup,
                positioned: reads.positioned.0,
                last_fetch: reads.last_fetch.0,
                lookup_number: traffic.lookup_number,
                first_fetch: reads.fetched.map(|_| reads.first_fetch.0),
                fetched: reads.fetched.map(|(from, to)| (from.0, to.0)),
            });
        }
    }
}

/// Keeps the entries with the highest ranks. True if all fit.
fn cut_list<T, K: Ord>(list: &mut Vec<T>, rank: fn(&T) -> K) -> bool {
    let fits = list.len() <= MAX_ENTRIES;
    if !fits {
        list.order_by_key(|it| Reverse(rank(it)));
        list.truncate(MAX_ENTRIES);
    }
    fits
}

/// Cuts a response to its limits. True if it was within them.
fn keep_newest(state: &mut State) -> bool {
    cut_list(&mut state.writes, |it| it.last)
        & cut_list(&mut state.reads, |it| (it.is_open, it.fetched.is_some(), it.positioned))
        & cut_list(&mut state.offset_fetches, |it| it.time)
}

fn add_messages(
    parts: &BrokerParts,
    image: &ClusterImage,
    recorder: &Recorder,
    since: Timestamp,
    into: &mut Vec<Message>,
) {
    let (hints, mut refusals) = (recorder.hints(since), recorder.refusals(since));
    refusals.retain(|refusal| !refusal.is_early_lookup(image));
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
