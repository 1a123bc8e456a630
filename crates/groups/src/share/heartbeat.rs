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
use ottla_types::JavaTrim as _;

use super::group::{LEAVE_EPOCH, Member, Subscription, subscription};
use super::target::{Joined, epoch_record, target_epoch_record};
use super::{ShareGroup, StateChange};
use crate::assignor::Assignment;
use crate::{Client, Context, Entry, Outcome, Quoted};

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
        let invalid = |message| Err(ApiError::new(ErrorCode::InvalidRequest, message));
        let (member, topics) = (&request.member_id, request.subscribed_topic_names.as_deref());
        if member.is_empty() || member.encode_utf16().nth(MAX_MEMBER_ID_LENGTH).is_some() {
            return Err(ErrorCode::InvalidRequest.into());
        } else if member.java_trim().is_empty() {
            return invalid("MemberId can't be empty.");
        } else if request.group_id.java_trim().is_empty() {
            return invalid("GroupId can't be empty.");
        } else if request.rack_id.as_ref().is_some_and(|rack| rack.java_trim().is_empty()) {
            return invalid("RackId can't be empty.");
        } else if request.member_epoch == 0 && topics.is_none_or(<[_]>::is_empty) {
            return invalid("SubscribedTopicNames must be set in first request.");
        } else if request.member_epoch < LEAVE_EPOCH {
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
        self.epoch == 0
    }

    /// True if the member leaves the group.
    pub fn leaves(&self) -> bool {
        self.epoch == LEAVE_EPOCH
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
        self.admit(heartbeat, settings.max_size)?;
        let mut response = ShareGroupHeartbeatResponse {
            member_id: Some(id.into()),
            member_epoch: LEAVE_EPOCH,
            ..Default::default()
        };
        if heartbeat.leaves() {
            self.remove_members(context, std::slice::from_ref(id), "it has left", out);
            return Ok((response, None));
        }
        self.sessions.set(id, context.now + settings.session_timeout);
        let topics = self.update_member(client, heartbeat, out);
        let joined = topics.as_ref().map(|topics| Joined { member: id, topics });
        let progress = self.advance(context, joined, heartbeat.joins(), out);

        let new = Member::default();
        let member = self.stored.members.get(id).unwrap_or(&new);
        let (epoch, targets) = match &progress.targets {
            Some(targets) => (progress.epoch, targets),
            None => (self.stored.assignment_epoch, &self.stored.targets),
        };
        let (mut assigned, mut has_changed) = (member.assigned.clone(), false);
        if epoch != member.epoch || progress.epoch != self.stored.epoch {
            let topics = topics.as_ref().unwrap_or(&member.topics);
            assigned = subscribed_part(context, targets.get(id), topics);
            has_changed = assigned != member.assigned;
        }
        if epoch != member.epoch {
            let previous = heartbeat.known_epoch.unwrap_or(member.epoch);
            out.records.push(current_record(id, epoch, previous, &assigned));
        } else if has_changed {
            out.records.push(current_record(id, epoch, member.previous_epoch, &assigned));
        }

        let mut interval = settings.heartbeat_interval;
        if assigned.is_empty() && (epoch < progress.epoch || self.is_changing_state(context)) {
            interval = interval.min(WAITING_INTERVAL);
        }
        response.member_epoch = epoch;
        response.heartbeat_interval_ms = interval.as_millis().try_into().unwrap_or(i32::MAX);
        response.assignment = (has_changed || heartbeat.topics.is_some()).then(|| wire(&assigned));
        Ok((response, progress.change))
    }

    fn admit(&self, heartbeat: &Heartbeat, max_size: usize) -> Result<(), ApiError> {
        let (id, received) = (&heartbeat.member, heartbeat.epoch);
        let Some(Member { epoch, previous_epoch, .. }) = self.stored.members.get(id) else {
            return if !heartbeat.leaves() && self.stored.members.len() >= max_size {
                let text = format!(
                    "The share group has reached its maximum capacity of {max_size} members."
                );
                Err(ApiError::new(ErrorCode::GroupMaxSizeReached, text))
            } else if heartbeat.joins() {
                Ok(())
            } else {
                let text = format!("Member {id} is not a member of group {}.", self.id);
                Err(ApiError::new(ErrorCode::UnknownMemberId, text))
            };
        };
        if received <= 0 || received == *epoch || received < *epoch && received == *previous_epoch {
            return Ok(());
        }
        let (relation, detail) = match received > *epoch {
            true => ("greater", String::new()),
            false => (
                "smaller",
                format!(", and it does not match the previous member epoch ({previous_epoch})"),
            ),
        };
        let text = format!(
            "The share group member has a {relation} member epoch ({received}) than the one known \
             by the group coordinator ({epoch}){detail}. The member must abandon all its \
             partitions and rejoin."
        );
        Err(ApiError::new(ErrorCode::FencedMemberEpoch, text))
    }

    /// Stores what is new about a member. Returns its subscription if that has changed.
    fn update_member(
        &self,
        client: &Client,
        heartbeat: &Heartbeat,
        out: &mut Outcome,
    ) -> Option<Subscription> {
        let known = self.stored.members.get(&heartbeat.member);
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
        let (mut subscribed, mut epoch) = (self.stored.subscribed.clone(), self.stored.epoch);
        for (id, member) in ids.iter().filter_map(|id| self.stored.members.get_key_value(id)) {
            // Kafka cannot load them in another order.
            out.records.extend([
                Entry::ShareCurrent(id.clone(), None),
                Entry::ShareTarget(id.clone(), None),
                Entry::ShareMember(id.clone(), None),
            ]);
            let (member_id, group) = (Quoted(id), Quoted(&self.id));
            out.notices
                .push(format!("Removed member {member_id} from share group {group}: {reason}"));
            subscribed.replace(&member.topics, &[]);
            epoch = epoch.saturating_add(1);
        }
        out.records.push(epoch_record(epoch, context.topics.group_hash(subscribed.names())));
        if ids.len() == self.stored.members.len() {
            out.records.push(target_epoch_record(epoch, None));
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
