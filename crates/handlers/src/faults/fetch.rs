//! Errors in a Fetch, whose partitions can be those of its session.
//!
//! The session must see the request unchanged. So its partitions are read, which changes nothing, and
//! the failed ones are replaced in the response. One with records stays pending for the next fetch.

use ottla_broker::faults::recent::Summary;
use ottla_broker::faults::rule::Part;
use ottla_broker::fetch_sessions::session;
use ottla_broker::fetch_sessions::session::{FINAL_EPOCH, INITIAL_EPOCH};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use ottla_protocol::{ErrorCode, Records, Str};
use ottla_types::{SortedMap, SortedSet};
use uuid::Uuid;

use super::by_partition::{Topic, TopicKey, merge, results, retain, topics};
use super::target::{Keep, Target};
use crate::RequestContext;

/// First version with sessions (KIP-227).
const SESSIONS_FROM: i16 = 7;

topics! {
    FetchTopic { name: topic, id: topic_id, partitions: partitions }
    of FetchPartition => |it| it.partition;
    FetchableTopicResponse { name: topic, id: topic_id, partitions: partitions }
    of PartitionData => |it| it.partition_index;
}

/// True for the errors that a response has only as a whole.
fn is_of_session(version: i16, error: ErrorCode) -> bool {
    use ErrorCode as E;
    version >= SESSIONS_FROM
        && matches!(
            error,
            E::FetchSessionIdNotFound | E::InvalidFetchSessionEpoch | E::FetchSessionTopicIdError
        )
}

impl Target for FetchRequest {
    fn retain(&mut self, _: i16, keep: Keep<'_>) -> bool {
        retain(&mut self.topics, Part::default(), keep)
    }

    fn failed(&self, version: i16, error: ErrorCode) -> Self::Response {
        if is_of_session(version, error) {
            return Self::Response { error_code: error.code(), ..Default::default() };
        }
        let result = |partition_index| PartitionData {
            partition_index,
            error_code: error.code(),
            high_watermark: -1,
            records: Some(Records::default()),
            ..Default::default()
        };
        Self::Response { responses: results(&self.topics, result), ..Default::default() }
    }

    fn merge(served: &mut Self::Response, failed: Self::Response) {
        if served.error_code == 0 {
            merge(&mut served.responses, failed.responses);
        }
    }

    fn expanded(&self, context: &RequestContext<'_>) -> Option<Self> {
        if matches!(self.session_epoch, INITIAL_EPOCH | FINAL_EPOCH) {
            return None;
        }
        // Without its session the fetch fails anyway, and has no part that a rule could fail.
        let Some(known) = context.broker.fetch_sessions.partitions(self.session_id) else {
            return Some(Self::default());
        };
        let mut all = SortedMap::<TopicKey, SortedSet<i32>>::new();
        for key in known {
            let topic = match &key.topic {
                session::TopicKey::Name(name) => (name.into(), Uuid::nil()),
                session::TopicKey::Id(id) => (Str::default(), *id),
            };
            all.entry(topic).or_default().insert(key.partition);
        }
        for topic in &self.topics {
            all.entry(topic.key())
                .or_default()
                .extend(topic.partitions.iter().map(FetchTopic::index));
        }
        for topic in &self.forgotten_topics_data {
            let Some(indexes) = all.get_mut(&(topic.topic.clone(), topic.topic_id)) else {
                continue;
            };
            for index in &topic.partitions {
                indexes.remove(index);
            }
        }
        let partition = |partition| FetchPartition { partition, ..Default::default() };
        let topics = all.into_iter().map(|(key, indexes)| {
            FetchTopic::new(key, indexes.into_iter().map(partition).collect())
        });
        Some(Self { topics: topics.collect(), ..Default::default() })
    }

    fn rest(mut self, version: i16, error: ErrorCode, keep: Keep<'_>) -> Option<Self> {
        if self.session_epoch == FINAL_EPOCH {
            self.retain(version, keep);
        }
        // A fetch with an error does not wait.
        (!is_of_session(version, error)).then_some(Self { max_wait_ms: 0, ..self })
    }

    fn note_settings(&self, summary: &mut Summary) {
        summary.reads_committed = Some(self.isolation_level == 1);
    }

    fn is_of_follower(&self) -> bool {
        self.replica_id >= 0 || self.replica_state.replica_id >= 0
    }
}
