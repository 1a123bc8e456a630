//! The ends of partitions and the offsets of groups, at nearly the same time.
//!
//! Kafka has no snapshot across brokers. But what is equal in two samples was true at any time between
//! them, so a caller repeats a sample until it is. That works the better, the shorter a sample takes.

use ottla_protocol::messages::list_transactions_request::ListTransactionsRequest;
use ottla_protocol::messages::list_transactions_response::ListTransactionsResponse;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequest;
use ottla_protocol::messages::offset_fetch_response::OffsetFetchResponse;
use ottla_protocol::{ErrorCode, Str};
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use super::all_brokers::Peer;
use super::groups::OFFSET_FETCH;
use super::leaders::Results;
use super::link::{Reply, decode, encode_up_to, version_of};
use super::offsets::{LOG_LOOKUPS, LogOffsets, as_log_offsets, log_offsets, read_lookups};
use super::{Client, ClientError, check};

/// The first version of OffsetFetch that tells of offsets in open transactions.
const REQUIRE_STABLE: i16 = 7;

/// What the brokers had.
#[derive(Clone, Debug)]
pub struct Sample {
    /// For readers of committed records.
    pub logs: Results<LogOffsets>,
    /// By name.
    pub groups: SortedMap<String, Result<GroupSample, ClientError>>,
    /// The transactional ids whose commit had not reached all partitions, as far as the user may
    /// describe them. Only a repeated sample has them.
    pub committing: Vec<String>,
}

/// The committed offsets of a group.
#[derive(Clone, Debug, Default)]
pub struct GroupSample {
    /// Of the next records to read.
    pub offsets: SortedMap<TopicPartition, i64>,
    /// What the client has stored with them, if anything.
    pub metadata: SortedMap<TopicPartition, Str>,
    /// A transaction was about to replace some of them. Those are from an earlier sample.
    pub is_pending: bool,
}

impl Sample {
    /// Reads the groups before the partitions, so that no group is ahead of an end. It retries.
    pub fn take(
        client: &mut Client,
        names: &SortedSet<TopicPartition>,
        groups: &[&str],
    ) -> Result<Self, ClientError> {
        let found = client.ask_coordinators(
            groups,
            &|index, to| encode_up_to(to, OFFSET_FETCH, &offset_fetch(groups[index], false)),
            &|_, _, reply| GroupSample::default().followed_by(reply),
        );
        let groups = groups.iter().map(|name| (*name).to_owned()).zip(found).collect();
        Ok(Self { groups, logs: log_offsets(client, names, true)?, committing: Vec::new() })
    }

    /// The next sample, from one round trip. What had an error keeps it. `None` after a new error,
    /// as when a leader has moved: [`Self::take`] then finds it.
    pub fn repeat(&self, client: &mut Client) -> Option<Self> {
        let mut led = SortedMap::<i32, Vec<TopicPartition>>::new();
        for (name, _) in self.logs.iter().filter(|(_, log)| log.is_ok()) {
            let leader = client.leaders.leader(&name.topic, name.partition)?;
            led.entry(leader.id).or_default().push(name.clone());
        }
        let led = Vec::from_iter(led);
        let groups = self.groups.iter().filter_map(|(name, it)| Some((name, it.as_ref().ok()?)));
        let groups = Vec::from_iter(groups);

        // A commit shows first in a group, and last in the list of transactions. In this order of
        // requests, one that overlaps the lookups is seen before or after them.
        let mut peers = Vec::from_iter(client.brokers.keys().copied().map(Peer::Broker));
        let first_lookup = peers.len();
        peers.extend(led.iter().flat_map(|(id, _)| [Peer::Broker(*id); LOG_LOOKUPS.len()]));
        let first_group = peers.len();
        for (name, _) in &groups {
            peers.push(Peer::Broker(*client.coordinators.get(*name)?));
        }
        let mut replies = client.call_each(&peers, &|index, exchange| {
            if let Some(index) = index.checked_sub(first_group) {
                let is_strict = version_of::<OffsetFetchRequest>(exchange)? >= REQUIRE_STABLE;
                encode_up_to(exchange, OFFSET_FETCH, &offset_fetch(groups[index].0, is_strict))
            } else if let Some(index) = index.checked_sub(first_lookup) {
                let (_, names) = &led[index / LOG_LOOKUPS.len()];
                let lookups = LOG_LOOKUPS;
                encode_up_to(exchange, i16::MAX, &lookups[index % lookups.len()].request(names))
            } else {
                let state_filters = vec!["PrepareCommit".into()];
                let request = ListTransactionsRequest { state_filters, ..Default::default() };
                encode_up_to(exchange, i16::MAX, &request)
            }
        });

        let mut next = self.clone();
        for ((name, group), reply) in groups.into_iter().zip(replies.split_off(first_group)) {
            next.groups.insert(name.clone(), Ok(group.followed_by(reply).ok()?));
        }
        let lookups = replies.split_off(first_lookup);
        let mut logs = as_log_offsets(read_lookups(&led, LOG_LOOKUPS.len(), lookups).ok()?);
        for (name, log) in next.logs.iter_mut().filter(|(_, log)| log.is_ok()) {
            *log = Ok(logs.remove(name)?.ok()?);
        }
        // Brokers before Kafka 3.0 have no such list.
        let lists =
            replies.into_iter().filter_map(|it| decode::<ListTransactionsResponse>(it).ok());
        let listed = lists.flat_map(|list| list.transaction_states);
        next.committing = listed.map(|it| it.transactional_id.to_string()).collect();
        Some(next)
    }
}

impl GroupSample {
    fn followed_by(&self, reply: Reply) -> Result<Self, ClientError> {
        let response: OffsetFetchResponse = decode(reply)?;
        check(response.error_code, None)?;
        let mut next = Self::default();
        for topic in &response.topics {
            for found in &topic.partitions {
                let name = TopicPartition::new(&*topic.name, found.partition_index);
                if found.error_code == ErrorCode::UnstableOffsetCommit.code() {
                    next.is_pending = true;
                    next.metadata
                        .extend(self.metadata.get(&name).map(|it| (name.clone(), it.clone())));
                    next.offsets.extend(self.offsets.get(&name).map(|offset| (name, *offset)));
                } else if found.error_code != ErrorCode::UnknownTopicOrPartition.code() {
                    check(found.error_code, None)?;
                    let metadata = found.metadata.clone().filter(|it| !it.is_empty());
                    next.metadata.extend(metadata.map(|it| (name.clone(), it)));
                    let offset = found.committed_offset;
                    next.offsets.extend((offset >= 0).then_some((name, offset)));
                }
            }
        }
        Ok(next)
    }
}

fn offset_fetch(group: &str, require_stable: bool) -> OffsetFetchRequest {
    OffsetFetchRequest {
        group_id: group.into(),
        topics: None,
        require_stable,
        ..Default::default()
    }
}
