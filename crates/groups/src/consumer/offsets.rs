//! Who may commit and fetch the offsets of a consumer group. `[P]`

use ottla_protocol::ErrorCode;

use super::ConsumerGroup;
use super::member::Member;
use crate::{CommittedPartition, Committer};

/// First version of OffsetCommit with a member epoch.
const MEMBER_EPOCH_FROM: i16 = 9;

fn wrong_epoch(member: &Member) -> ErrorCode {
    match member.metadata.classic {
        Some(_) => ErrorCode::IllegalGeneration,
        None => ErrorCode::StaleMemberEpoch,
    }
}

impl ConsumerGroup {
    pub(super) fn check_commit(
        &self,
        committer: &Committer<'_>,
        partitions: &mut dyn Iterator<Item = CommittedPartition<'_>>,
    ) -> Result<(), ErrorCode> {
        let Committer { member, instance, epoch, is_transactional, version } = *committer;
        // Tools commit for empty groups. Producers need not name a member.
        if epoch < 0 && self.members.is_empty()
            || is_transactional && epoch == -1 && member.is_empty() && instance.is_none()
        {
            return Ok(());
        }
        let member = self.members.get(member).ok_or(ErrorCode::UnknownMemberId)?;
        if !is_transactional && member.metadata.classic.is_none() && version < MEMBER_EPOCH_FROM {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let current = &member.current;
        if epoch > current.epoch {
            return Err(wrong_epoch(member));
        }
        // A commit can cross the response with a new epoch. It is valid for the partitions that the
        // member has had ever since (KIP-1251).
        for (_, topic, index) in partitions.take_while(|_| epoch < current.epoch) {
            let since = current.assigned.epoch_of((topic, index));
            if since
                .or_else(|| current.revoking.epoch_of((topic, index)))
                .is_none_or(|it| it > epoch)
            {
                return Err(wrong_epoch(member));
            }
        }
        Ok(())
    }

    pub(super) fn check_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        if member.is_none() && epoch < 0 {
            return Ok(());
        }
        let member =
            member.and_then(|id| self.members.get(id)).ok_or(ErrorCode::UnknownMemberId)?;
        if epoch == member.current.epoch { Ok(()) } else { Err(wrong_epoch(member)) }
    }
}
