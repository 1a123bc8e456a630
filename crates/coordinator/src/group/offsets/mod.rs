//! Commits, reads, deletes and expires the offsets of groups. `[P]`
//!
//! This is the same for all kinds of group. Where their rules differ, it asks the group.

pub mod command;
mod store;

use std::sync::Arc;

use ottla_metadata::replicated::{Decision, Now, Ticket};
use ottla_protocol::ErrorCode;
use ottla_types::{LeaderEpoch, Offset, Timestamp};

use self::command::{
    Commit, FetchedOffset, OffsetErrors, PartitionCommit, Transaction, ValidateFetch, WantedOffset,
};
pub use self::store::Offsets;
use self::store::tombstone;
use super::command::{Answer, Effect, GroupEvent};
use super::kind::Group;
use super::records::{CommittedOffset, GroupRecord};
use super::{GroupMachine, Out, Slot};

/// First version of OffsetCommit whose clients expect the errors of KIP-848.
const COMMIT_ERRORS_FROM: i16 = 9;
/// The same for TxnOffsetCommit (KIP-1319).
const TRANSACTIONAL_COMMIT_ERRORS_FROM: i16 = 6;

/// Which records a read sees.
#[derive(Clone, Copy, Debug)]
pub enum View {
    /// Those below the high watermark.
    Committed,
    /// All; the answer must wait until they are committed.
    Latest,
}

impl GroupMachine {
    /// Commits offsets, alone or as part of a producer's transaction.
    pub(super) fn commit(
        &mut self,
        now: Now,
        ticket: Ticket,
        commit: Commit,
        transaction: Option<Transaction>,
    ) -> Out {
        if let Err(error) = self.validate_commit(now, &commit, transaction.is_some()) {
            let partitions = vec![error; commit.offsets.len()];
            return Decision::answer(ticket, Answer::Offsets(OffsetErrors { error, partitions }));
        }
        let limit = self.config.offset_metadata_max_bytes;
        let expire = commit.retention.map(|retention| {
            let millis = i64::try_from(retention.as_millis()).unwrap_or(i64::MAX);
            Timestamp(now.wall.0.saturating_add(millis))
        });
        let mut out = Decision::nothing();
        let group = commit.identity.group;
        let mut partitions = Vec::with_capacity(commit.offsets.len());
        for offset in commit.offsets {
            if offset.metadata.encode_utf16().count() > limit {
                partitions.push(ErrorCode::OffsetMetadataTooLarge);
            } else {
                partitions.push(ErrorCode::None);
                let record =
                    offset_record(&group, offset, now.wall, expire, self.config.omits_topic_ids);
                out.records.push(record.within(transaction));
            }
        }
        if !out.records.is_empty() {
            self.group_or_new(&group, now);
        }
        out.answers
            .push((ticket, Answer::Offsets(OffsetErrors { error: ErrorCode::None, partitions })));
        out
    }

    fn validate_commit(
        &mut self,
        now: Now,
        commit: &Commit,
        is_transactional: bool,
    ) -> Result<(), ErrorCode> {
        let who = &commit.identity;
        let since =
            if is_transactional { TRANSACTIONAL_COMMIT_ERRORS_FROM } else { COMMIT_ERRORS_FROM };
        let is_old = commit.version < since;
        if let Some(group) = self.group(&who.group) {
            return group.validate_commit(now, commit, is_transactional).map_err(
                |error| match error {
                    ErrorCode::StaleMemberEpoch if is_old => ErrorCode::IllegalGeneration,
                    error => error,
                },
            );
        }
        if who.generation >= 0 {
            return Err(if is_old {
                ErrorCode::IllegalGeneration
            } else {
                ErrorCode::GroupIdNotFound
            });
        }
        // A commit without group membership creates the group: in a transaction at once, otherwise
        // only if one of its offsets is accepted.
        if is_transactional {
            self.group_or_new(&who.group, now);
        }
        Ok(())
    }

    /// An error waits for the records that it comes from. A share group has no offsets to hide.
    pub(super) fn validate_fetch(&mut self, ticket: Ticket, fetch: &ValidateFetch) -> Out {
        let group = self.group(&fetch.group).and_then(Group::as_modern);
        match group.map(|group| group.rules.validate_fetch(fetch.member.as_deref(), fetch.epoch)) {
            None | Some(Ok(()) | Err(ErrorCode::GroupIdNotFound)) => {
                Decision::read(ticket, Answer::Done(ErrorCode::None))
            }
            Some(Err(error)) => Decision::answer(ticket, Answer::Done(error)),
        }
    }

    pub(super) fn delete_offsets(
        &mut self,
        ticket: Ticket,
        id: &Arc<str>,
        partitions: Vec<(Arc<str>, i32)>,
    ) -> Out {
        let refuse = |error| {
            Decision::answer(
                ticket,
                Answer::Offsets(OffsetErrors { error, partitions: Vec::new() }),
            )
        };
        let Some(Slot { group, .. }) = self.groups.get(id) else {
            return refuse(ErrorCode::GroupIdNotFound);
        };
        if let Err(error) = group.validate_offset_delete() {
            return refuse(error);
        }
        let subscribed = group.subscribed_topics();
        let mut out = Decision { atomic: false, ..Decision::nothing() };
        let mut errors = Vec::with_capacity(partitions.len());
        for (topic, partition) in partitions {
            if subscribed.may_contain(&topic) {
                errors.push(ErrorCode::GroupSubscribedToTopic);
                continue;
            }
            errors.push(ErrorCode::None);
            let is_committed = self.offsets.get(id, &topic, partition).is_some();
            if is_committed || self.offsets.is_pending(id, &topic, partition) {
                out.records.push(tombstone(id, &topic, partition));
            }
        }
        out.answers.push((
            ticket,
            Answer::Offsets(OffsetErrors { error: ErrorCode::None, partitions: errors }),
        ));
        out
    }

    /// Removes offsets that have expired, and groups with neither members nor offsets.
    pub(super) fn expire_offsets(&self, now: Now, out: &mut Out) {
        let retention = self.config.offsets_retention;
        for (id, Slot { group, .. }) in &self.groups {
            let subscribed = group.subscribed_topics();
            let (records, all) = self.offsets.expired(id, now.wall, retention, |topic, offset| {
                let start = group.retention_start(offset.commit_timestamp);
                start.filter(|_| !subscribed.may_contain(topic))
            });
            out.records.extend(records);
            if all && group.expires() {
                out.records.extend(group.tombstones(id));
                out.effects.push(Effect::Report(id.clone(), GroupEvent::Deleted));
            }
        }
    }

    pub(super) fn fetch_offsets(
        &self,
        group: &Arc<str>,
        partitions: Option<Vec<WantedOffset>>,
        view: View,
    ) -> Answer {
        let get = |topic: &Arc<str>, partition| match view {
            View::Committed => self.offsets.get_replicated(group, topic, partition),
            View::Latest => self.offsets.get(group, topic, partition),
        };
        let found =
            |topic: &Arc<str>, partition: i32, value: Option<&CommittedOffset>| FetchedOffset {
                topic: topic.clone(),
                topic_id: value.map_or_default(|value| value.topic_id),
                partition,
                offset: value.map_or(Offset::NONE, |value| value.offset),
                leader_epoch: value.map_or(LeaderEpoch::NONE, |value| value.leader_epoch),
                metadata: value.map_or_default(|value| value.metadata.clone()),
                pending: self.offsets.is_pending(group, topic, partition),
            };
        let Some(partitions) = partitions else {
            let all = self.offsets.partitions_of(group).into_iter();
            let all = all.filter_map(|(topic, partition)| {
                get(topic, partition).map(|value| found(topic, partition, Some(value)))
            });
            return Answer::Fetched(Ok(all.collect()));
        };
        let fetched = partitions.iter().map(|WantedOffset { topic, topic_id, partition }| {
            found(topic, *partition, get(topic, *partition).filter(|value| value.is_of(*topic_id)))
        });
        Answer::Fetched(Ok(fetched.collect()))
    }

    /// Whether the group gets no stable offsets from a coordinator that may have been replaced. Such
    /// a coordinator cannot write, so neither a rebalance nor a transaction can succeed with it.
    pub(super) fn needs_confirmation(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|slot| !slot.group.is_empty())
            || self.offsets.has_transactional(group)
    }
}

fn offset_record(
    group: &Arc<str>,
    commit: PartitionCommit,
    now: Timestamp,
    expire: Option<Timestamp>,
    omits_topic_id: bool,
) -> GroupRecord {
    GroupRecord::Offset {
        group: group.clone(),
        topic: commit.topic,
        partition: commit.partition,
        value: Some(CommittedOffset {
            offset: commit.offset,
            leader_epoch: commit.leader_epoch,
            metadata: commit.metadata,
            commit_timestamp: now,
            expire_timestamp: expire,
            topic_id: commit.topic_id,
            omits_topic_id,
        }),
    }
}
