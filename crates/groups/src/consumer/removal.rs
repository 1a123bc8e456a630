//! Removes members that leave or are late. `[P]`

use std::sync::Arc;

use indexmap::IndexSet;

use super::ConsumerGroup;
use super::member::Metadata;
use super::update::epoch_record;
use crate::counts::Counts;
use crate::members::Timeout;
use crate::{ChangeCause, Context, Entry, Kind, MemberChange, Outcome, Quoted};

impl ConsumerGroup {
    pub(super) fn remove_late_members(&mut self, context: &Context<'_>, out: &mut Outcome) {
        let mut late = IndexSet::new();
        for (id, timeout) in self.members.expired(context.now).late {
            let reason = match timeout {
                Timeout::Session => "its session has expired",
                Timeout::Revocation => "it has not revoked its partitions in time",
                Timeout::Join => "it has not joined again in time",
                Timeout::Sync => "it has not synced in time",
            };
            let (group, member) = (Quoted(&self.id), Quoted(&id));
            out.notices.push(format!("Group {group}: member {member} is removed: {reason}"));
            let cause = match timeout {
                Timeout::Session => ChangeCause::SessionExpired,
                Timeout::Revocation | Timeout::Join | Timeout::Sync => ChangeCause::TooSlow,
            };
            self.note_departure(&id, cause, out);
            late.insert(id);
        }
        self.remove(context, &late, out);
    }

    /// Call it while the member is still there.
    pub(super) fn note_departure(&self, id: &str, cause: ChangeCause, out: &mut Outcome) {
        if let Ok(member) = self.members.find(id, None) {
            let client_id = member.metadata.client.id.clone();
            out.changes.push(MemberChange { client_id, cause, has_others: self.members.len() > 1 });
        }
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
        ids.iter().for_each(|id| out.records.extend(Entry::member_tombstones(Kind::Consumer, id)));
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
            out.records.push(self.target.empty_record(epoch));
        }
    }
}
