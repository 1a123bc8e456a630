//! Requests to the leaders of partitions.

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use super::{Client, ClientError};

/// How long a partition without a leader is waited for: enough for an election, while one whose
/// replicas are all down does not hold up the results of the others.
const ELECTION_TIME: Duration = Duration::from_secs(3);

/// The result for each partition.
pub type Results<T> = SortedMap<TopicPartition, Result<T, ClientError>>;

/// The partitions of each topic, for requests that are ordered by topic.
pub fn by_topic<'n>(
    names: impl IntoIterator<Item = &'n TopicPartition>,
) -> SortedMap<&'n str, Vec<i32>> {
    let mut topics = SortedMap::<&str, Vec<i32>>::new();
    for name in names {
        topics.entry(&name.topic).or_default().push(name.partition);
    }
    topics
}

/// Calls `ask` with each leader and those of the partitions that it leads. Repeats it after
/// temporary errors; other errors are returned for the partition.
pub fn ask_leaders<T>(
    client: &mut Client,
    names: &SortedSet<TopicPartition>,
    mut ask: impl FnMut(&mut Client, i32, &[TopicPartition]) -> Result<Results<T>, ClientError>,
) -> Result<Results<T>, ClientError> {
    ask_all_leaders(client, names, |client, led| {
        let mut results = Results::new();
        for (leader, names) in led {
            results.extend(ask(client, *leader, names)?);
        }
        Ok(results)
    })
}

/// The same with one call of `ask` for all leaders.
pub(super) fn ask_all_leaders<T>(
    client: &mut Client,
    names: &SortedSet<TopicPartition>,
    mut ask: impl FnMut(&mut Client, &[(i32, Vec<TopicPartition>)]) -> Result<Results<T>, ClientError>,
) -> Result<Results<T>, ClientError> {
    let mut results = Results::new();
    let mut leaderless_since = None;
    client.retry(|client| {
        let mut leaderless = Vec::new();
        let missing = names.iter().filter(|name| !matches!(results.get(*name), Some(Ok(_))));
        let missing = missing.cloned().collect();
        let mut led = Vec::new();
        for (leader, names) in leaders(client, &missing)? {
            match leader {
                Ok(leader) => led.push((leader, names)),
                Err(code) => {
                    if code == ErrorCode::LeaderNotAvailable {
                        leaderless.clone_from(&names);
                    }
                    results.extend(names.into_iter().map(|name| (name, Err(code.into()))));
                }
            }
        }
        results.extend(ask(client, &led)?);
        let now = client.clock().monotonic();
        if leaderless.is_empty() || now < *leaderless_since.get_or_insert(now) + ELECTION_TIME {
            leaderless.clear();
        }
        // A temporary error is returned, so that the call is repeated.
        let passing = results.iter().find(|(name, result)| {
            matches!(result, Err(error) if error.may_pass())
                && leaderless.binary_search(name).is_err()
        });
        match passing.map(|(name, _)| name.clone()).and_then(|name| results.remove(&name)) {
            Some(Err(error)) => Err(error),
            _ => Ok(()),
        }
    })?;
    Ok(results)
}

/// A leader and its partitions, or why they have none.
type Led = (Result<i32, ErrorCode>, Vec<TopicPartition>);

/// The partitions of each leader.
fn leaders(
    client: &mut Client,
    names: &SortedSet<TopicPartition>,
) -> Result<Vec<Led>, ClientError> {
    let topics: Vec<&str> = by_topic(names).into_keys().collect();
    if topics.is_empty() {
        return Ok(Vec::new());
    }
    if std::mem::take(&mut client.has_fresh_leaders)
        && let Some(led) = known_leaders(client, names)
    {
        return Ok(led);
    }
    let (mut known, mut denied) = (SortedMap::new(), SortedSet::new());
    let metadata = client.metadata(Some(&topics))?;
    client.leaders.update(&metadata);
    for topic in metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        if topic.error_code == ErrorCode::TopicAuthorizationFailed.code() {
            denied.insert(name.to_owned());
        }
        for partition in &topic.partitions {
            known.insert(TopicPartition::new(name, partition.partition_index), partition.leader_id);
        }
    }
    let mut leaders = SortedMap::<Option<i32>, Vec<TopicPartition>>::new();
    let (denied, names): (Vec<_>, Vec<_>) =
        names.iter().cloned().partition(|name| denied.contains(&*name.topic));
    for name in &names {
        leaders.entry(known.get(name).copied()).or_default().push(name.clone());
    }
    let leader = |leader: Option<i32>| match leader {
        Some(leader) if leader >= 0 => Ok(leader),
        Some(_) => Err(ErrorCode::LeaderNotAvailable),
        None => Err(ErrorCode::UnknownTopicOrPartition),
    };
    let denied = (!denied.is_empty()).then_some((Err(ErrorCode::TopicAuthorizationFailed), denied));
    Ok(leaders.into_iter().map(|(id, names)| (leader(id), names)).chain(denied).collect())
}

/// Returns `None` unless the client knows the leader of each partition.
fn known_leaders(client: &Client, names: &SortedSet<TopicPartition>) -> Option<Vec<Led>> {
    let mut leaders = SortedMap::<i32, Vec<TopicPartition>>::new();
    for name in names {
        let leader = client.leaders.leader(&name.topic, name.partition)?;
        leaders.entry(leader.id).or_default().push(name.clone());
    }
    Some(leaders.into_iter().map(|(id, names)| (Ok(id), names)).collect())
}
