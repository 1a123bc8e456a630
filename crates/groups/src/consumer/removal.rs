//! Removes members that leave or are late. `[P]`

use std::sync::Arc;
use std::time::Duration;

use indexmap::IndexSet;
use ottla_types::Timestamp;

use super::ConsumerGroup;
use super::counts::Counts;
use super::member::{Current, Metadata};
use super::target::target_epoch_record;
use super::update::epoch_record;
use crate::{Context, Entry, Outcome, Quoted, Timers};

/// The deadlines of members.
#[derive(Debug, Default)]
pub struct Timeouts {
    sessions: Timers,
    pub revocations: Timers,
    /// Of classic members that were told to join again.
    pub joins: Timers,
    /// Of classic members that have joined.
    pub syncs: Timers,
}

impl Timeouts {
    pub fn extend_session(&mut self, context: &Context<'_>, id: &Arc<str>, member: &Metadata) {
        let of_group = context.settings.consumer.membership.session_timeout;
        let timeout = member.classic.as_ref().map_or(of_group, |classic| classic.session_timeout);
        self.sessions.set(id, context.now + timeout);
    }

    pub fn end_session(&mut self, context: &Context<'_>, id: &Arc<str>) {
        self.sessions.set(id, context.now);
    }

    /// Classic members revoke between a sync and a join, which have their own timeouts.
    pub fn start_revocation(
        &mut self,
        context: &Context<'_>,
        id: &Arc<str>,
        member: &Metadata,
        current: &Current,
    ) {
        if current.is_revoking() && member.classic.is_none() {
            self.revocations.set(id, context.now + member.rebalance_timeout());
        }
    }

    pub fn cancel_classic(&mut self, id: &str) {
        self.joins.cancel(id);
        self.syncs.cancel(id);
    }

    pub fn cancel(&mut self, id: &str) {
        self.sessions.cancel(id);
        self.revocations.cancel(id);
        self.cancel_classic(id);
    }

    pub fn deadline(&self) -> Option<Duration> {
        let all = [&self.sessions, &self.revocations, &self.joins, &self.syncs];
        all.into_iter().filter_map(Timers::deadline).min()
    }
}

/// The records that remove a member, in the order that Kafka requires.
pub fn tombstones(member: &Arc<str>) -> [Entry; 3] {
    [
        Entry::ConsumerCurrent(member.clone(), None),
        Entry::ConsumerTarget(member.clone(), None),
        Entry::ConsumerMember(member.clone(), None),
    ]
}

impl ConsumerGroup {
    pub(super) fn remove_late_members(&mut self, context: &Context<'_>, out: &mut Outcome) {
        let Timeouts { sessions, revocations, joins, syncs } = &mut self.timeouts;
        let any: fn(&Current) -> bool = |_| true;
        let kinds = [
            (sessions, any, "its session has expired"),
            (revocations, Current::is_revoking, "it has not revoked its partitions in time"),
            (joins, any, "it has not joined again in time"),
            (syncs, any, "it has not synced in time"),
        ];
        let mut late = IndexSet::new();
        for (timers, applies, reason) in kinds {
            for id in timers.due(context.now) {
                // The records of the decision that started the timer may have been refused.
                if !self.members.get(&id).is_some_and(|member| applies(&member.current)) {
                    timers.cancel(&id);
                } else if late.insert(id.clone()) {
                    let (group, member) = (Quoted(&self.id), Quoted(&id));
                    out.notices
                        .push(format!("Group {group}: member {member} is removed: {reason}"));
                }
            }
        }
        self.remove(context, &late, out);
    }

    /// Removes these members. If only classic ones remain, the group becomes a classic group.
    pub(super) fn remove(
        &self,
        context: &Context<'_>,
        ids: &IndexSet<Arc<str>>,
        out: &mut Outcome,
    ) {
        if ids.is_empty() {
            return;
        }
        if self.members.len() > ids.len() && self.may_downgrade(context, ids, 0) {
            return self.downgrade(context, ids, None, true, out);
        }
        out.records.extend(ids.iter().flat_map(tombstones));
        let mut regexes = Counts::default();
        let mut removed = Vec::new();
        for member in ids.iter().filter_map(|id| self.members.get(id)) {
            let Metadata { topics, regex, .. } = &member.metadata;
            removed.push(topics);
            if regexes.add(regex) == self.subscriptions.subscribers(regex) {
                out.records.push(Entry::ConsumerRegex(regex.clone(), None));
                removed.extend(self.subscriptions.matches(regex));
            }
        }
        let (epoch, hash) =
            (self.next_epoch(), self.subscriptions.hash(context.topics, &removed, None));
        out.records.push(epoch_record(epoch, hash));
        if self.members.len() == ids.len() {
            // The next member does not wait for the assignment interval.
            out.records.push(target_epoch_record(epoch, Timestamp(0)));
        }
    }
}
