//! What both protocols do when a member joins or reports: admit it, store what it has sent, begin a
//! new epoch if needed, and reconcile it. `[P]`

use std::sync::Arc;

use ottla_protocol::messages::consumer_group_metadata_value::ConsumerGroupMetadataValue;
use ottla_protocol::{ApiError, ErrorCode};

use super::ConsumerGroup;
use super::member::{Current, Member, Metadata};
use super::reconcile::Step;
use super::target::target_record;
use crate::assignor::Assignment;
use crate::member::{MemberMetadata as _, invalid_request};
use crate::members::MAX_GROUP_BYTES;
use crate::{Context, Entry, Kind, Outcome, Quoted};

/// A member with what its request changes. The group itself changes only when the records are
/// replayed.
pub struct Change {
    pub id: Arc<str>,
    /// Its id in the group; `None` for a new member. It differs if a static member is replaced.
    pub stored_id: Option<Arc<str>>,
    pub old: Member,
    pub metadata: Metadata,
}

impl Change {
    pub fn of(member: &Member) -> Self {
        let (old, metadata) = (member.clone(), member.metadata.clone());
        Self { id: member.id.clone(), stored_id: Some(member.id.clone()), old, metadata }
    }

    /// The static member that this one replaces.
    pub fn replaced(&self) -> Option<&Arc<str>> {
        self.stored_id.as_ref().filter(|stored| **stored != self.id)
    }

    fn has_new_topics(&self) -> bool {
        self.old.metadata.topics != self.metadata.topics
    }

    pub fn has_new_regex(&self) -> bool {
        self.old.metadata.regex != self.metadata.regex
    }
}

pub fn epoch_record(epoch: i32, metadata_hash: i64) -> Entry {
    let value = ConsumerGroupMetadataValue { epoch, metadata_hash, ..Default::default() };
    Entry::ConsumerGroup(Some(value))
}

impl ConsumerGroup {
    /// A member that joins: a new one, a known one, or the successor of a static one.
    pub(super) fn admit(&self, id: &Arc<str>, instance: Option<&str>) -> Result<Change, ApiError> {
        let holder = instance.and_then(|instance| self.members.holder_of(instance));
        let (member, stored) = match (self.members.get(id), holder.filter(|it| it.id != *id)) {
            (Some(member), None) => return Ok(Change::of(member)),
            (None, None) => (Member::new(id.clone()), None),
            (None, Some(holder)) => (holder.successor(id.clone()), Some(holder.id.clone())),
            (Some(_), Some(_)) => {
                return Err(invalid_request(format!("MemberId {id} belongs to another member.")));
            }
        };
        Ok(Change { stored_id: stored, ..Change::of(&member) })
    }

    pub(super) fn check_memory(&self, change: &Change) -> Result<(), ApiError> {
        let (old, new) = (change.old.metadata.estimated_size(), change.metadata.estimated_size());
        // The matches of a new expression count once they are known.
        let has_new_subscription = change.has_new_topics() || change.has_new_regex();
        if change.stored_id.is_some() && new <= old && !has_new_subscription {
            return Ok(());
        }
        let subscriptions = self.subscriptions.estimated_size_with(&change.metadata.topics);
        if self.members.bytes + change.id.len() + new + subscriptions <= MAX_GROUP_BYTES {
            return Ok(());
        }
        let text = format!(
            "The members and subscriptions of the consumer group would exceed {} MiB.",
            MAX_GROUP_BYTES >> 20
        );
        Err(ApiError::new(ErrorCode::GroupMaxSizeReached, text))
    }

    /// Writes what has changed, and returns the member's new epoch and partitions.
    pub(super) fn update(
        &mut self,
        context: &Context<'_>,
        change: &Change,
        owned: Option<&Assignment>,
        out: &mut Outcome,
    ) -> Current {
        let Change { id, old, metadata, .. } = change;
        let epoch = self.store(context, change, out);
        let new_target = self.assign(context, epoch, Some(change), out);
        let target_epoch = if new_target.is_some() { epoch } else { self.target.epoch };
        let has_new_subscription = change.has_new_topics() || change.has_new_regex();
        self.members.extend_session(context, id, metadata);
        if !has_new_subscription && old.current.is_reconciled_to(target_epoch) {
            return old.current.clone();
        }
        let target = &new_target.unwrap_or_else(|| self.stored_target(change));
        let (topics, current) = (&**context.topics, &old.current);
        let step = Step { group: self, topics, metadata, current, target_epoch, target, owned };
        let Some(mut next) = step.next(has_new_subscription) else { return current.clone() };
        if self.must_revoke_all.contains(id) {
            let revoking = Step { target: &Assignment::default(), ..step }.next(false);
            next = revoking.filter(Current::is_revoking).unwrap_or(next);
            self.must_revoke_all.swap_remove(id);
        }
        self.members.start_revocation(context, id, metadata, &next);
        out.records.push(next.record(id));
        next
    }

    pub(super) fn stored_target(&self, change: &Change) -> Assignment {
        change.stored_id.as_ref().and_then(|id| self.target.get(id)).cloned().unwrap_or_default()
    }

    /// Writes the member's metadata, and returns the group epoch after that.
    pub(super) fn store(
        &mut self,
        context: &Context<'_>,
        change: &Change,
        out: &mut Outcome,
    ) -> i32 {
        let Change { id, old, metadata, .. } = change;
        if let Some(replaced) = change.replaced() {
            out.records.extend(Entry::member_tombstones(Kind::Consumer, replaced));
            out.records.push(old.metadata.record(id));
            out.records.push(target_record(id, &self.stored_target(change)));
            out.records.push(old.current.record(id));
        }
        if change.stored_id.is_none() || *metadata != old.metadata {
            out.records.push(metadata.record(id));
        }
        self.notice_join(change, out);
        let mut removed = Vec::new();
        if change.has_new_regex() && self.subscriptions.subscribers(&old.metadata.regex) == 1 {
            out.records.push(Entry::ConsumerRegex(old.metadata.regex.clone(), None));
            removed.extend(self.subscriptions.matches(&old.metadata.regex));
        }
        let added = change.has_new_topics().then_some(&metadata.topics);
        if added.is_some() && change.stored_id.is_some() {
            removed.push(&old.metadata.topics);
        }
        let is_needed = self.needs_new_epoch(context, change);
        let is_checked = self.topics_checked == Some(context.topics.offset());
        if is_checked && !is_needed && removed.is_empty() {
            return self.epoch;
        }
        let has_same_topics =
            removed.is_empty() && added.is_none_or(|set| self.subscriptions.has_set(set));
        let hash = match is_checked && has_same_topics {
            true => self.metadata_hash,
            false => self.subscriptions.hash(context.topics, &removed, added),
        };
        self.topics_checked = Some(context.topics.offset());
        let mut epoch = self.epoch;
        if is_needed || hash != self.metadata_hash {
            epoch = self.next_epoch();
            out.records.push(epoch_record(epoch, hash));
        }
        if self.has_topics_record {
            out.records.push(Entry::ConsumerPartitions(None));
        }
        epoch
    }

    /// Whether the change outdates the target assignment, even if the group's topics stay the same.
    fn needs_new_epoch(&self, context: &Context<'_>, change: &Change) -> bool {
        let Change { old, metadata, .. } = change;
        // The resolution of a new expression begins an epoch itself.
        let has_known_regex =
            || metadata.regex.is_empty() || self.subscriptions.matches(&metadata.regex).is_some();
        let changes_assignor = || {
            self.preferred_assignor(context, None) != self.preferred_assignor(context, Some(change))
        };
        let was_forgotten = !metadata.topics.is_empty()
            && change.stored_id.as_ref().is_some_and(|id| self.target.has_left_out(id, self.epoch));
        change.has_new_topics()
            || change.has_new_regex() && has_known_regex()
            || old.metadata.assignor != metadata.assignor && changes_assignor()
            || was_forgotten
    }

    /// A damaged log can have a target assignment without the record of its group.
    pub(super) fn next_epoch(&self) -> i32 {
        self.epoch.max(self.target.epoch).saturating_add(1)
    }

    fn notice_join(&self, change: &Change, out: &mut Outcome) {
        let (group, member) = (Quoted(&self.id), Quoted(&change.id));
        let protocol = if change.metadata.classic.is_some() { "classic" } else { "consumer" };
        if let Some(replaced) = change.replaced() {
            out.notices.push(format!(
                "Group {group}: static member {member} replaces {} with the {protocol} protocol",
                Quoted(replaced)
            ));
        } else if change.stored_id.is_none() {
            out.changes.push(crate::MemberChange {
                member: change.id.clone(),
                client_id: change.metadata.client.id.clone(),
                cause: crate::ChangeCause::Joined,
                has_others: !self.members.is_empty(),
            });
            out.steps.push(format!(
                "Group {group}: member {member} of client {} at {} joins with the {protocol} protocol",
                Quoted(&change.metadata.client.id),
                change.metadata.client.host
            ));
        }
    }
}
