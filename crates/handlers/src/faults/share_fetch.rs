//! Errors in a ShareFetch, whose partitions are those of its session.
//!
//! Reading a partition would lock its records. So the failed ones leave the session while the rest is
//! served, and then return to it.

use ottla_broker::faults::rule::Part;
use ottla_groups::share::sessions::{FINAL_EPOCH, INITIAL_EPOCH, SessionKey};
use ottla_protocol::messages::share_fetch_request::{
    FetchPartition, FetchTopic, ForgottenTopic, ShareFetchRequest,
};
use ottla_protocol::messages::share_fetch_response::{
    LeaderIdAndEpoch, PartitionData, ShareFetchableTopicResponse,
};
use ottla_protocol::{ErrorCode, ErrorResponse as _, Records};
use ottla_types::{SortedMap, SortedSet};
use uuid::Uuid;

use super::by_partition::{Topic, TopicKey, is_of_share_session, merge, retain, topics};
use super::target::{Afterwards, Keep, Target};
use crate::RequestContext;
use crate::share::share_fetch::{forgotten, named};

topics! {
    FetchTopic { id: topic_id, partitions: partitions } of FetchPartition => |it| it.partition_index;
    ShareFetchableTopicResponse { id: topic_id, partitions: partitions }
    of PartitionData => |it| it.partition_index;
}

fn session_key(request: &ShareFetchRequest) -> Option<SessionKey> {
    let (group_id, member_id) = request.group_id.as_ref().zip(request.member_id.as_ref())?;
    Some(SessionKey { group_id: group_id.into(), member_id: member_id.into() })
}

impl Target for ShareFetchRequest {
    fn retain(&mut self, _: i16, keep: Keep<'_>) -> bool {
        let common = Part { group: self.group_id.as_deref(), ..Part::default() };
        if self.topics.is_empty() { keep(common) } else { retain(&mut self.topics, common, keep) }
    }

    fn failed_whole(
        &self,
        version: i16,
        error: ErrorCode,
        fails: &dyn Fn(Part<'_>) -> bool,
    ) -> Option<Self::Response> {
        let without_topic = Part { group: self.group_id.as_deref(), ..Part::default() };
        (is_of_share_session(error) || fails(without_topic)).then(|| self.refused(version, error))
    }

    fn failed(&self, _: i16, error: ErrorCode) -> Self::Response {
        let result = |it: &FetchPartition| PartitionData {
            partition_index: it.partition_index,
            error_code: error.code(),
            acknowledge_error_code: if it.acknowledgement_batches.is_empty() {
                0
            } else {
                error.code()
            },
            current_leader: LeaderIdAndEpoch {
                leader_id: -1,
                leader_epoch: -1,
                ..Default::default()
            },
            records: Some(Records::default()),
            ..Default::default()
        };
        let topics = self.topics.iter().map(|topic| {
            ShareFetchableTopicResponse::new(
                topic.key(),
                topic.partitions.iter().map(result).collect(),
            )
        });
        Self::Response { responses: topics.collect(), ..Default::default() }
    }

    fn merge(served: &mut Self::Response, failed: Self::Response) {
        if served.error_code == 0 {
            merge(&mut served.responses, failed.responses);
        }
    }

    fn expanded(&self, context: &RequestContext<'_>) -> Option<Self> {
        if matches!(self.share_session_epoch, INITIAL_EPOCH | FINAL_EPOCH) {
            return None;
        }
        let known =
            context.broker.shares.read_session(&session_key(self)?, |it| it.partitions(0))?;
        let mentioned = SortedSet::from_iter(forgotten(self).chain(named(self)));
        let mut others = SortedMap::<Uuid, Vec<_>>::new();
        for (id, partition_index) in known.into_iter().filter(|it| !mentioned.contains(it)) {
            others
                .entry(id)
                .or_default()
                .push(FetchPartition { partition_index, ..Default::default() });
        }
        let mut all = self.clone();
        let topic =
            |(topic_id, partitions)| FetchTopic { topic_id, partitions, ..Default::default() };
        all.topics.extend(others.into_iter().map(topic));
        Some(all)
    }

    /// Also without partitions, the request advances the epoch of its session.
    fn rest(mut self, version: i16, _: ErrorCode, keep: Keep<'_>) -> Option<Self> {
        self.retain(version, keep);
        // A fetch with an error does not wait.
        Some(Self { max_wait_ms: 0, ..self })
    }

    fn withhold(&self, rest: &mut Self) -> Option<Afterwards> {
        let (key, leaving) = (session_key(self)?, SortedSet::from_iter(forgotten(self)));
        let withheld = Vec::from_iter(named(self).filter(|it| !leaving.contains(it)));
        rest.forgotten_topics_data.extend(self.topics.iter().map(|topic| ForgottenTopic {
            topic_id: topic.topic_id,
            partitions: topic.partitions.iter().map(FetchTopic::index).collect(),
            ..Default::default()
        }));
        Some(Box::new(move |broker| broker.shares.add_to_session(&key, &withheld)))
    }
}
