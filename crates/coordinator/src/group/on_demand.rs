//! Rebalances, expired sessions and moved commits on demand, for groups of all kinds. `[P]`

use std::sync::Arc;

use ottla_groups::{Context, MemberIdentity, ModernGroup, Outcome};
use ottla_metadata::replicated::{Decision, Now, Ticket};
use ottla_protocol::ErrorCode;
use ottla_system::sys::hash::HashSet;
use ottla_types::{LeaderEpoch, Offset};

use super::classic::{ClassicConfig, ClassicGroup};
use super::command::{Answer, ExpireMembers, GroupMember, RaiseOffsets};
use super::kind::Group;
use super::records::{CommittedOffset, GroupRecord};
use super::{Access, GroupMachine, Out};

type ChangeClassic<'a> = &'a dyn Fn(&mut ClassicGroup, &ClassicConfig, &mut Out);
type ChangeModern<'a> = &'a dyn Fn(&mut dyn ModernGroup, &Context<'_>, &mut Outcome);

impl GroupMachine {
    pub(super) fn members(&self, id: &str) -> Option<Vec<MemberIdentity>> {
        Some(match &self.groups.get(id)?.group {
            Group::Classic(group) => group.identities(),
            Group::Modern(group) => group.rules.members(),
        })
    }

    pub(super) fn all_members(&self) -> Vec<GroupMember> {
        let mut all = Vec::new();
        for group in self.groups.keys() {
            for member in self.members(group).unwrap_or_default() {
                all.push(GroupMember { group: group.clone(), member: member.id });
            }
        }
        all
    }

    pub(super) fn rebalance(&mut self, now: Now, ticket: Ticket, id: &Arc<str>) -> Out {
        if self.members(id).is_none_or(|members| members.is_empty()) {
            return Decision::answer(ticket, Answer::Done(ErrorCode::UnknownMemberId));
        }
        self.change(
            (now, ticket, id),
            &|group, config, out| group.rebalance(now, config, out),
            &|group, _, out| group.rebalance(out),
        )
    }

    pub(super) fn expire_members(&mut self, now: Now, ticket: Ticket, it: &ExpireMembers) -> Out {
        let known = self.members(&it.group).unwrap_or_default();
        let known: HashSet<_> = known.iter().map(|member| &member.id).collect();
        if !it.members.iter().all(|id| known.contains(id)) {
            return Decision::answer(ticket, Answer::Done(ErrorCode::UnknownMemberId));
        }
        self.change(
            (now, ticket, &it.group),
            &|group, config, out| group.expire_members(now, &it.members, it.cause, config, out),
            &|group, context, out| group.expire_members(context, &it.members, it.cause, out),
        )
    }

    pub(super) fn raise_offsets(&self, ticket: Ticket, it: &RaiseOffsets) -> Out {
        let mut out = Decision::answer(ticket, Answer::Done(ErrorCode::None));
        for (name, start) in &it.starts {
            let (group, topic, partition) = (it.group.clone(), name.topic.clone(), name.partition);
            // This commit would override that of an open transaction, which is further on.
            if let Some(old) = self.offsets.get(&group, &topic, partition)
                && (Offset::ZERO..*start).contains(&old.offset)
                && !self.offsets.is_pending(&group, &topic, partition)
            {
                let value = Some(CommittedOffset {
                    offset: *start,
                    leader_epoch: LeaderEpoch::NONE,
                    omits_topic_id: self.config.omits_topic_ids,
                    ..old.clone()
                });
                out.records
                    .push(GroupRecord::Offset { group, topic, partition, value }.within(None));
            }
        }
        out
    }

    /// In Kafka a group never disappears under its members, so they take `GROUP_ID_NOT_FOUND` for
    /// fatal. After a reset they must join again instead.
    pub(super) fn let_rejoin_after_reset(&self, id: &str, out: &mut Out) {
        if let [(_, Answer::Failed(error))] = &mut out.answers[..]
            && error.code == ErrorCode::GroupIdNotFound
            && !self.groups.contains_key(id)
            && self.environment.metadata().allows_resets()
        {
            error.code = ErrorCode::UnknownMemberId;
        }
    }

    fn change(
        &mut self,
        (now, ticket, id): (Now, Ticket, &Arc<str>),
        classic: ChangeClassic<'_>,
        modern: ChangeModern<'_>,
    ) -> Out {
        let group = match self.groups.get_mut(id).map(|slot| &mut slot.group) {
            None => return Decision::answer(ticket, Answer::Done(ErrorCode::GroupIdNotFound)),
            Some(Group::Classic(group)) => group,
            Some(Group::Modern(group)) => {
                let kind = group.kind;
                return self.update_kind(
                    now,
                    ticket,
                    id,
                    kind,
                    Access::Existing,
                    &|group, context, out| {
                        modern(group, context, out);
                        Ok(Answer::Done(ErrorCode::None))
                    },
                );
            }
        };
        let mut out = Decision::answer(ticket, Answer::Done(ErrorCode::None));
        classic(group, &self.config.classic, &mut out);
        self.arm(id);
        out
    }
}
