//! How members of a share group join, get their partitions, and leave. `[P]`

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::messages::share_group_current_member_assignment_value::{
    self as current, ShareGroupCurrentMemberAssignmentValue,
};
use ottla_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_protocol::messages::share_group_heartbeat_response::{
    self as response, ShareGroupHeartbeatResponse,
};
use ottla_protocol::messages::share_group_member_metadata_value::ShareGroupMemberMetadataValue;
use ottla_protocol::{ApiError, ErrorCode};

use super::group::{Member, Subscription, subscription};
use super::target::{Joined, epoch_record};
use super::{ShareGroup, StateChange};
use crate::assignor::Assignment;
use crate::member::{JOINING, LEFT, check_ids, invalid_request, millis};
use crate::{Client, Context, Entry, Kind, Outcome, Quoted};

/// Maximum length of a member id: that of a UUID.
const MAX_MEMBER_ID_LENGTH: usize = 36;
/// Maximum number of topics in a subscription. Its record must also fit into a batch.
const MAX_SUBSCRIBED_TOPICS: usize = 100_000;
/// The heartbeat interval of a member that has no partitions, and is about to get some.
const WAITING_INTERVAL: Duration = Duration::from_millis(500);

/// A valid ShareGroupHeartbeat.
#[derive(Clone, Debug)]
pub struct Heartbeat {
    member: Arc<str>,
    epoch: i32,
    rack: Option<Arc<str>>,
    topics: Option<Subscription>,
    /// For a follow-up: the epoch in the client's request.
    known_epoch: Option<i32>,
}

impl Heartbeat {
    /// Checks what does not depend on the group.
    pub fn new(request: &ShareGroupHeartbeatRequest) -> Result<Self, ApiError> {
        let invalid = |message| Err(invalid_request(message));
        let (member, topics) = (&request.member_id, request.subscribed_topic_names.as_deref());
        if member.is_empty() || member.encode_utf16().nth(MAX_MEMBER_ID_LENGTH).is_some() {
            return Err(ErrorCode::InvalidRequest.into());
        }
        check_ids([Some(member), Some(&request.group_id), None, request.rack_id.as_ref()])?;
        if request.member_epoch == JOINING && topics.is_none_or(<[_]>::is_empty) {
            return invalid("SubscribedTopicNames must be set in first request.");
        } else if request.member_epoch < LEFT {
            return invalid("MemberEpoch is invalid.");
        } else if topics.is_some_and(|topics| topics.len() > MAX_SUBSCRIBED_TOPICS) {
            return invalid("SubscribedTopicNames has too many topics.");
        }
        Ok(Self {
            member: member.into(),
            epoch: request.member_epoch,
            rack: request.rack_id.as_ref().map(Arc::from),
            topics: topics.map(subscription),
            known_epoch: None,
        })
    }

    /// True if it may create the group.
    pub fn joins(&self) -> bool {
        self.epoch == JOINING
    }

    /// True if the member leaves the group.
    pub fn leaves(&self) -> bool {
        self.epoch == LEFT
    }

    /// The heartbeat that the member would send next, if it got a response with this epoch.
    pub fn follow_up(&self, epoch: i32) -> Self {
        let member = self.member.clone();
        Self { member, epoch, rack: None, topics: None, known_epoch: Some(self.epoch) }
    }
}

impl ShareGroup {
    /// Decides about a heartbeat. The caller must carry out the change of state, if there is one.
    pub fn heartbeat(
        &mut self,
        context: &Context<'_>,
        client: &Client,
        heartbeat: &Heartbeat,
        out: &mut Outcome,
    ) -> Result<(ShareGroupHeartbeatResponse, Option<StateChange>), ApiError> {
        let (id, settings) = (&heartbeat.member, &context.settings.share.membership);
        let Member { metadata, current: old, .. } = self.admit(context, heartbeat)?;
        let mut response = ShareGroupHeartbeatResponse {
            member_id: Some(id.into()),
            member_epoch: LEFT,
            ..Default::default()
        };
        if heartbeat.leaves() {
            self.remove_members(context, std::slice::from_ref(id), "it has left", out);
            return Ok((response, None));
        }
        self.members.extend_session(context, id, &metadata);
        let topics = self.update_member(client, heartbeat, out);
        let joined = topics.as_ref().map(|topics| Joined { member: id, topics });
        let progress = self.advance(context, joined, heartbeat.joins(), out);

        let (epoch, target) = match &progress.targets {
            Some(targets) => (progress.epoch, targets.get(id)),
            None => (self.target.epoch, self.target.get(id)),
        };
        let (mut assigned, mut has_changed) = (old.assigned.clone(), false);
        if epoch != old.epoch || progress.epoch != self.epoch {
            let topics = topics.as_ref().unwrap_or(&metadata.topics);
            assigned = subscribed_part(context, target, topics);
            has_changed = assigned != old.assigned;
        }
        if epoch != old.epoch {
            let previous = heartbeat.known_epoch.unwrap_or(old.epoch);
            out.records.push(current_record(id, epoch, previous, &assigned));
        } else if has_changed {
            out.records.push(current_record(id, epoch, old.previous_epoch, &assigned));
        }

        let mut interval = settings.heartbeat_interval;
        if assigned.is_empty() && (epoch < progress.epoch || self.is_changing_state(context)) {
            interval = interval.min(WAITING_INTERVAL);
        }
        response.member_epoch = epoch;
        response.heartbeat_interval_ms = millis(interval);
        response.assignment = (has_changed || heartbeat.topics.is_some()).then(|| wire(&assigned));
        Ok((response, progress.change))
    }

    /// The sender as it was before this heartbeat.
    fn admit(&self, context: &Context<'_>, heartbeat: &Heartbeat) -> Result<Member, ApiError> {
        let id = &heartbeat.member;
        if !heartbeat.leaves() {
            self.members.check_room(context, id, None)?;
        }
        if heartbeat.joins() && !self.members.contains_key(id) {
            return Ok(Member::new(id.clone()));
        }
        let member = self.members.find(id, None)?;
        if heartbeat.epoch > JOINING {
            member.check_epoch(heartbeat.epoch, &|| true)?;
        }
        Ok(member.clone())
    }

    /// Stores what is new about a member. Returns its subscription if that has changed.
    fn update_member(
        &self,
        client: &Client,
        heartbeat: &Heartbeat,
        out: &mut Outcome,
    ) -> Option<Subscription> {
        let known = self.members.get(&heartbeat.member).map(|member| &member.metadata);
        let rack = heartbeat.rack.as_ref().or_else(|| known?.rack.as_ref());
        let topics = heartbeat.topics.as_ref();
        let changed = topics.filter(|topics| known.is_none_or(|it| it.topics != **topics));
        let is_same = known.is_some_and(|it| it.client == *client && it.rack.as_ref() == rack);
        if is_same && changed.is_none() {
            return None;
        }
        if known.is_none() {
            out.notices.push(format!(
                "Member {} joined share group {} from {} with client id {}",
                Quoted(&heartbeat.member),
                Quoted(&self.id),
                client.host,
                Quoted(&client.id),
            ));
        }
        let topics = topics.or_else(|| Some(&known?.topics))?;
        let value = ShareGroupMemberMetadataValue {
            rack_id: rack.map(Into::into),
            client_id: (&client.id).into(),
            client_host: (&client.host).into(),
            subscribed_topic_names: topics.iter().map(Into::into).collect(),
            ..Default::default()
        };
        out.records.push(Entry::ShareMember(heartbeat.member.clone(), Some(value)));
        changed.cloned()
    }

    /// Removes members that exist.
    pub(super) fn remove_members(
        &self,
        context: &Context<'_>,
        ids: &[Arc<str>],
        reason: &str,
        out: &mut Outcome,
    ) {
        let (mut subscribed, mut epoch) = (self.subscribed.clone(), self.epoch);
        for (id, member) in ids.iter().filter_map(|id| self.members.get_key_value(id)) {
            out.records.extend(Entry::member_tombstones(Kind::Share, id));
            let (member_id, group) = (Quoted(id), Quoted(&self.id));
            out.notices
                .push(format!("Removed member {member_id} from share group {group}: {reason}"));
            subscribed.replace(&member.metadata.topics, &[]);
            epoch = epoch.saturating_add(1);
        }
        out.records.push(epoch_record(epoch, context.topics.group_hash(subscribed.names())));
        if ids.len() == self.members.len() {
            out.records.push(self.target.empty_record(epoch));
        }
    }
}

/// A target can be older than the member's subscription, and than the deletion of a topic.
fn subscribed_part(
    context: &Context<'_>,
    target: Option<&Assignment>,
    topics: &Subscription,
) -> Assignment {
    let is_subscribed =
        |id| context.topics.by_id(id).is_some_and(|it| topics.binary_search(&it.name).is_ok());
    let Some(target) = target else { return Assignment::default() };
    if target.by_topic().all(|(id, _)| is_subscribed(id)) {
        return target.clone();
    }
    target.iter().filter(|(id, _)| is_subscribed(*id)).collect()
}

fn current_record(id: &Arc<str>, epoch: i32, previous: i32, assigned: &Assignment) -> Entry {
    let topics = assigned.by_topic().map(|(topic_id, partitions)| current::TopicPartitions {
        topic_id,
        partitions,
        ..Default::default()
    });
    // The state is always 0, stable.
    let value = ShareGroupCurrentMemberAssignmentValue {
        member_epoch: epoch,
        previous_member_epoch: previous,
        assigned_partitions: topics.collect(),
        ..Default::default()
    };
    Entry::ShareCurrent(id.clone(), Some(value))
}

fn wire(assigned: &Assignment) -> response::Assignment {
    let topics = assigned.by_topic().map(|(topic_id, partitions)| response::TopicPartitions {
        topic_id,
        partitions,
        ..Default::default()
    });
    response::Assignment { topic_partitions: topics.collect(), ..Default::default() }
}
