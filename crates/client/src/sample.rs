//! Reads the end offsets of partitions and the committed offsets of groups at nearly the same time.
//!
//! Kafka has no snapshot across brokers. But a value that is equal in two samples held for the whole time
//! between them, so a caller repeats the sample until two agree. The faster a sample is, the sooner that
//! happens.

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

/// From this version on, OffsetFetch can report that an open transaction has pending offsets.
const REQUIRE_STABLE_VERSION: i16 = 7;

/// A `Sample` holds the offsets of partitions and groups, as the brokers reported them at one time.
#[derive(Clone, Debug)]
pub struct Sample {
    /// These are the start and end offsets of each partition, as a `read_committed` consumer sees them.
    pub logs: Results<LogOffsets>,
    /// These are the committed offsets of each group, by the group's name.
    pub groups: SortedMap<String, Result<GroupSample, ClientError>>,
    /// These transactional ids had a commit that had not reached all partitions yet. Only
    /// [`Self::repeat`] fills the list, and only with ids that the user may describe.
    pub committing: Vec<String>,
}

/// A `GroupSample` holds the committed offsets of one group.
#[derive(Clone, Debug, Default)]
pub struct GroupSample {
    /// Each offset is that of the next record that the group will read.
    pub offsets: SortedMap<TopicPartition, i64>,
    /// This is the metadata that the group committed with its offsets, where it is not empty.
    pub metadata: SortedMap<TopicPartition, Str>,
    /// This is true if an open transaction was about to replace some of the offsets. Those offsets keep
    /// their values from the previous sample.
    pub is_pending: bool,
}

impl Sample {
    /// Takes a sample, and retries after temporary errors. It reads the groups before the partitions, so
    /// that no committed offset is beyond the end of its partition.
    pub fn take(
        client: &mut Client,
        names: &SortedSet<TopicPartition>,
        groups: &[&str],
    ) -> Result<Self, ClientError> {
        let found = client.ask_coordinators(
            groups,
            &|index, to| encode_up_to(to, OFFSET_FETCH, &offset_fetch(groups[index], false)),
            &|_, _, reply| GroupSample::default().updated_by(reply),
        );
        let groups = groups.iter().map(|name| (*name).to_owned()).zip(found).collect();
        Ok(Self { groups, logs: log_offsets(client, names, true)?, committing: Vec::new() })
    }

    /// Takes the next sample in a single round trip. A partition or group that had an error keeps that
    /// error. Returns `None` after a new error, for example when a leader has moved; the caller then
    /// starts over with [`Self::take`].
    pub fn repeat(&self, client: &mut Client) -> Option<Self> {
        let mut by_leader = SortedMap::<i32, Vec<TopicPartition>>::new();
        for (name, _) in self.logs.iter().filter(|(_, log)| log.is_ok()) {
            let leader = client.leaders.leader(&name.topic, name.partition)?;
            by_leader.entry(leader.id).or_default().push(name.clone());
        }
        let by_leader = Vec::from_iter(by_leader);
        let mut groups = Vec::new();
        for (name, group) in &self.groups {
            if let Ok(group) = group {
                groups.push((name, group));
            }
        }

        // Each broker gets ListTransactions, then ListOffsets, then OffsetFetch. A transaction's commit
        // becomes visible first in the group and last in the list of transactions. So if a commit
        // overlaps the ListOffsets requests, the request before them or the one after them shows it.
        let mut peers = Vec::from_iter(client.brokers.keys().copied().map(Peer::Broker));
        let first_lookup = peers.len();
        peers.extend(by_leader.iter().flat_map(|(id, _)| [Peer::Broker(*id); LOG_LOOKUPS.len()]));
        let first_group = peers.len();
        for (name, _) in &groups {
            peers.push(Peer::Broker(*client.coordinators.get(*name)?));
        }
        let mut replies = client.call_each(&peers, &|index, exchange| {
            if let Some(index) = index.checked_sub(first_group) {
                let require_stable =
                    version_of::<OffsetFetchRequest>(exchange)? >= REQUIRE_STABLE_VERSION;
                encode_up_to(exchange, OFFSET_FETCH, &offset_fetch(groups[index].0, require_stable))
            } else if let Some(index) = index.checked_sub(first_lookup) {
                let (_, names) = &by_leader[index / LOG_LOOKUPS.len()];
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
            let Ok(group) = group.updated_by(reply) else { return None };
            next.groups.insert(name.clone(), Ok(group));
        }
        let lookups = replies.split_off(first_lookup);
        let mut logs = as_log_offsets(read_lookups(&by_leader, LOG_LOOKUPS.len(), lookups).ok()?);
        for (name, log) in next.logs.iter_mut().filter(|(_, log)| log.is_ok()) {
            let Some(Ok(offsets)) = logs.remove(name) else { return None };
            *log = Ok(offsets);
        }
        // Errors are ignored, because brokers before Kafka 3.0 do not support ListTransactions.
        let lists =
            replies.into_iter().filter_map(|it| decode::<ListTransactionsResponse>(it).ok());
        let listed = lists.flat_map(|list| list.transaction_states);
        next.committing = listed.map(|it| it.transactional_id.to_string()).collect();
        Some(next)
    }
}

impl GroupSample {
    /// Returns the offsets in an OffsetFetch response. Pending offsets keep the values of this sample.
    fn updated_by(&self, reply: Reply) -> Result<Self, ClientError> {
        let response: OffsetFetchResponse = decode(reply)?;
        check(response.error_code, None)?;
        let mut next = Self::default();
        for topic in &response.topics {
            for found in &topic.partitions {
                let name = TopicPartition::new(&*topic.name, found.partition_index);
                if found.error_code == ErrorCode::UnstableOffsetCommit.code() {
                    next.is_pending = true;
                    if let Some(metadata) = self.metadata.get(&name) {
                        next.metadata.insert(name.clone(), metadata.clone());
                    }
                    if let Some(offset) = self.offsets.get(&name) {
                        next.offsets.insert(name, *offset);
                    }
                } else if found.error_code != ErrorCode::UnknownTopicOrPartition.code() {
                    check(found.error_code, None)?;
                    if let Some(metadata) = &found.metadata
                        && !metadata.is_empty()
                    {
                        next.metadata.insert(name.clone(), metadata.clone());
                    }
                    if found.committed_offset >= 0 {
                        next.offsets.insert(name, found.committed_offset);
                    }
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
