//! Removes members that leave or are late. `[P]`

use std::sync::Arc;

use indexmap::IndexSet;

use super::ConsumerGroup;
use super::member::Metadata;
use super::update::epoch_record;
use crate::counts::Counts;
use crate::members::{Expired, Timeout};
use crate::{ChangeCause, Context, Entry, Expiry, Kind, Outcome, Quoted};

impl ConsumerGroup {
    pub(super) fn remove_late_members(
        &self,
        context: &Context<'_>,
        expired: Expired,
        expiry: Expiry,
        out: &mut Outcome,
    ) {
        let mut late = IndexSet::new();
        for (id, timeout) in expired.late {
            let reason = match timeout {
                Timeout::Session => expiry.text(),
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
            out.changes.extend(self.members.departure(&id, cause));
            late.insert(id);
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
