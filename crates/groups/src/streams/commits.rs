//! Who may commit and fetch the offsets of a streams group. `[P]`

use ottla_protocol::ErrorCode;

use super::StreamsGroup;
use super::tasks::{Role, TaskId};
use crate::{CommittedPartition, Committer};

/// The first version of OffsetCommit that has a member epoch.
const MEMBER_EPOCH_FROM: i16 = 9;

impl StreamsGroup {
    pub(super) fn check_commit(
        &self,
        who: &Committer<'_>,
        partitions: &mut dyn Iterator<Item = CommittedPartition<'_>>,
    ) -> Result<(), ErrorCode> {
        let is_anonymous = who.epoch == -1 && who.member.is_empty() && who.instance.is_none();
        if (who.epoch < 0 && self.members.is_empty()) || (who.is_transactional && is_anonymous) {
            return Ok(());
        }
        let progress = &self.members.get(who.member).ok_or(ErrorCode::UnknownMemberId)?.progress;
        if !who.is_transactional && who.version < MEMBER_EPOCH_FROM {
            return Err(ErrorCode::UnsupportedVersion);
        }
        if who.epoch == progress.epoch {
            return Ok(());
        }
        // A commit can overlap a new epoch. It counts if the member has had the task since then.
        let assignment_epoch = |topic: &str, partition: i32| {
            let task = TaskId::new(self.topology.as_ref()?.reader_of(topic)?, partition);
            let mut grants = [&progress.assigned, &progress.revoking].into_iter();
            let grant = grants.find_map(|it| it.0.get(&task).filter(|it| it.role == Role::Active));
            grant.map(|grant| grant.epoch)
        };
        if who.epoch > progress.epoch {
            return Err(ErrorCode::StaleMemberEpoch);
        }
        for (topic, _, partition) in partitions {
            if assignment_epoch(topic, partition).is_none_or(|since| who.epoch < since) {
                return Err(ErrorCode::StaleMemberEpoch);
            }
        }
        Ok(())
    }

    pub(super) fn check_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        if member.is_none() && epoch < 0 {
            return Ok(());
        }
        match member.and_then(|id| self.members.get(id)) {
            None => Err(ErrorCode::UnknownMemberId),
            Some(member) if member.progress.epoch != epoch => Err(ErrorCode::StaleMemberEpoch),
            Some(_) => Ok(()),
        }
    }
}
