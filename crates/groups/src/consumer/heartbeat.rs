//! ConsumerGroupHeartbeat: joins, reports and leaves. `[P]`

use std::sync::Arc;

use indexmap::IndexSet;
use ottla_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_protocol::messages::consumer_group_heartbeat_response::{
    self as response, ConsumerGroupHeartbeatResponse,
};
use ottla_protocol::{ApiError, ErrorCode, Str};

use super::member::{Current, Held, Member, Metadata};
use super::subscriptions::{TopicNames, topic_names};
use super::update::Change;
use super::{ConsumerGroup, TopicFilter, regex};
use crate::assignor::Assignment;
use crate::member::{AWAY, JOINING, LEFT, State, check_ids, fenced, invalid_request, millis};
use crate::{Client, Context, Kind, Outcome, Quoted};

/// First version in which clients choose their member ids (KIP-1082).
const CLIENT_CHOOSES_ID_FROM: i16 = 1;

/// Maximum number of topic names in a subscription.
pub const MAX_TOPICS: usize = 100_000;

/// Maximum number of partitions that a member can report.
const MAX_OWNED_PARTITIONS: usize = 1_000_000;

/// A valid request. What is `None` has not changed since the member's last heartbeat.
#[derive(Clone, Debug)]
pub struct Heartbeat {
    /// Empty if the caller must choose one for a new member.
    pub member: Arc<str>,
    /// The sender.
    pub client: Client,
    /// The topics that the sender may describe; `None` for all.
    pub filter: Option<Arc<dyn TopicFilter>>,
    epoch: i32,
    instance_id: Option<Arc<str>>,
    rack_id: Option<Arc<str>>,
    rebalance_timeout_ms: Option<i32>,
    topics: Option<TopicNames>,
    regex: Option<Arc<str>>,
    assignor: Option<Arc<str>>,
    owned: Option<Assignment>,
}

/// The answer to a [`Heartbeat`].
#[derive(Clone, Debug, PartialEq)]
pub struct HeartbeatAnswer {
    /// The response.
    pub response: ConsumerGroupHeartbeatResponse,
    /// The member has joined while a job assigns. The same heartbeat gets a better response when
    /// that has finished.
    pub is_provisional: bool,
}

impl Heartbeat {
    /// Checks and copies a request. Its cost depends on the request, so the caller bears it and not
    /// the shard.
    pub fn new(
        request: &ConsumerGroupHeartbeatRequest,
        version: i16,
        client: Client,
    ) -> Result<Self, ApiError> {
        let epoch = request.member_epoch;
        let needs_id = version >= CLIENT_CHOOSES_ID_FROM || epoch > JOINING || epoch == LEFT;
        let (member, group) = (needs_id.then_some(&request.member_id), Some(&request.group_id));
        check_ids([member, group, request.instance_id.as_ref(), request.rack_id.as_ref()])?;
        if let Some(text) = fault(request) {
            return Err(invalid_request(text));
        }
        if let Some(regex) = &request.subscribed_topic_regex
            && epoch >= JOINING
            && !regex.is_empty()
        {
            regex::validate(regex)?;
        }
        let owned = request.topic_partitions.as_ref().map(|topics| {
            Assignment::from_topics(&mut topics.iter().map(|it| (it.topic_id, &it.partitions)))
        });
        Ok(Self {
            member: Arc::from(&request.member_id),
            client,
            filter: None,
            epoch,
            instance_id: request.instance_id.as_ref().map(Arc::from),
            rack_id: request.rack_id.as_ref().map(Arc::from),
            rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|it| *it != -1),
            topics: request.subscribed_topic_names.as_deref().map(topic_names),
            regex: request.subscribed_topic_regex.as_ref().map(Arc::from),
            assignor: request.server_assignor.as_ref().map(Arc::from),
            owned,
        })
    }

    /// True if it can create its group.
    pub fn is_join(&self) -> bool {
        self.epoch == JOINING
    }

    /// True if its member leaves, for good or for a restart.
    pub fn is_leave(&self) -> bool {
        self.epoch < JOINING
    }

    /// Clients send all fields after an error, and then need their assignment again.
    fn is_full(&self) -> bool {
        self.rebalance_timeout_ms.is_some()
            && (self.topics.is_some() || self.regex.is_some())
            && self.owned.is_some()
    }
}

/// Why a request is invalid.
fn fault(request: &ConsumerGroupHeartbeatRequest) -> Option<&'static str> {
    let (epoch, names) = (request.member_epoch, &request.subscribed_topic_names);
    let owned = request.topic_partitions.iter().flatten().map(|topic| topic.partitions.len());
    Some(if epoch == JOINING && request.rebalance_timeout_ms == -1 {
        "RebalanceTimeoutMs must be provided in first request."
    } else if epoch == JOINING && request.topic_partitions.as_ref().is_none_or(|it| !it.is_empty())
    {
        "TopicPartitions must be empty when (re-)joining."
    } else if epoch == JOINING && names.is_none() && request.subscribed_topic_regex.is_none() {
        "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."
    } else if epoch == AWAY && request.instance_id.is_none() {
        "InstanceId can't be null."
    } else if epoch < AWAY {
        "MemberEpoch is invalid."
    } else if names.as_ref().is_some_and(|names| names.len() > MAX_TOPICS) {
        "SubscribedTopicNames can't have more than 100000 names."
    } else if owned.sum::<usize>() > MAX_OWNED_PARTITIONS {
        "TopicPartitions can't have more than 1000000 partitions."
    } else {
        return None;
    })
}

impl ConsumerGroup {
    /// Answers a heartbeat.
    pub fn heartbeat(
        &mut self,
        context: &Context<'_>,
        request: &Heartbeat,
        out: &mut Outcome,
    ) -> Result<HeartbeatAnswer, ApiError> {
        check_assignor(context, request)?;
        let mut response = ConsumerGroupHeartbeatResponse {
            member_id: Some(Str::from(&request.member)),
            member_epoch: request.epoch,
            ..Default::default()
        };
        if request.is_leave() {
            self.leave(context, request, out)?;
            return Ok(HeartbeatAnswer { response, is_provisional: false });
        }
        let mut change = self.identify(context, request)?;
        self.apply_fields(request, &mut change.metadata);
        self.check_memory(&change)?;
        let current = self.update(context, &change, request.owned.as_ref(), out);
        self.refresh_regex(context, &change.metadata.regex, request.filter.as_ref(), out);
        response.member_epoch = current.epoch;
        response.heartbeat_interval_ms =
            millis(context.settings.consumer.membership.heartbeat_interval);
        response.assignment = self.tell(context, request, &change, &current);
        let is_provisional = request.is_join() && self.target.job.is_some();
        Ok(HeartbeatAnswer { response, is_provisional })
    }

    /// The assignment in a response, if the member may not know it. Rights can change while the
    /// assignment stays the same, so each heartbeat looks again at what they have hidden.
    fn tell(
        &mut self,
        context: &Context<'_>,
        request: &Heartbeat,
        change: &Change,
        current: &Current,
    ) -> Option<response::Assignment> {
        let is_due = request.is_full() || !current.assigned.is_same(&change.old.current.assigned);
        let told = self.partly_told.swap_remove(&change.id).filter(|_| request.filter.is_some());
        if !is_due && told.is_none() {
            return None;
        }
        let assignment = visible(context, request, &change.metadata, current);
        if assignment.len() < current.assigned.iter().count() {
            self.partly_told.insert(change.id.clone(), Some(assignment.clone()));
        }
        if !is_due && told.flatten().as_ref() == Some(&assignment) {
            return None;
        }
        let topics = assignment.by_topic().map(|(topic_id, partitions)| {
            response::TopicPartitions { topic_id, partitions, ..Default::default() }
        });
        Some(response::Assignment { topic_partitions: topics.collect(), ..Default::default() })
    }

    fn identify(&self, context: &Context<'_>, request: &Heartbeat) -> Result<Change, ApiError> {
        let (id, instance) = (&request.member, request.instance_id.as_deref());
        self.members.check_room(context, id, instance)?;
        if !request.is_join() {
            let member = self.members.find(id, instance)?;
            let is_assigned =
                |it: &Assignment| it.iter().all(|it| member.current.assigned.contains(it));
            member
                .check_epoch(request.epoch, &|| request.owned.as_ref().is_some_and(is_assigned))?;
            if member.current.state == State::Unknown {
                return Err(fenced(Kind::Consumer, "is in a unknown state", "partitions"));
            }
            return Ok(Change::of(member));
        }
        let change = self.admit(id, instance)?;
        // A classic member cannot say that it leaves for a restart.
        if let Some(holder) = change.replaced().filter(|_| change.old.metadata.classic.is_none()) {
            self.members[holder].check_released(id)?;
        }
        Ok(change)
    }

    fn apply_fields(&self, request: &Heartbeat, metadata: &mut Metadata) {
        for (field, sent) in [
            (&mut metadata.instance_id, &request.instance_id),
            (&mut metadata.rack_id, &request.rack_id),
            (&mut metadata.assignor, &request.assignor),
        ] {
            if sent.is_some() {
                field.clone_from(sent);
            }
        }
        if let Some(timeout) = request.rebalance_timeout_ms {
            metadata.rebalance_timeout_ms = timeout;
        }
        if let Some(topics) = &request.topics {
            metadata.topics = self.subscriptions.shared(topics);
        }
        if let Some(regex) = &request.regex {
            metadata.regex = regex.clone();
        }
        metadata.client = request.client.clone();
        metadata.classic = None;
    }

    fn leave(
        &self,
        context: &Context<'_>,
        request: &Heartbeat,
        out: &mut Outcome,
    ) -> Result<(), ApiError> {
        let Member { id, current, .. } =
            self.members.find(&request.member, request.instance_id.as_deref())?;
        let (group, name) = (Quoted(&self.id), Quoted(id));
        if request.epoch == LEFT {
            out.notices.push(format!("Group {group}: member {name} has left"));
            out.changes.extend(self.members.departure(id, crate::ChangeCause::Left));
            self.remove(context, &IndexSet::from([id.clone()]), out);
            return Ok(());
        }
        out.notices.push(format!("Group {group}: static member {name} has left for a restart"));
        // Its successor has had the partitions in all of its epochs.
        let assigned = Held::since(JOINING, current.assigned.partitions());
        let away = Current { epoch: AWAY, assigned, revoking: Held::default(), ..current.clone() };
        out.records.push(away.record(id));
        Ok(())
    }
}

fn check_assignor(context: &Context<'_>, request: &Heartbeat) -> Result<(), ApiError> {
    let supported = &context.settings.consumer.assignors;
    match &request.assignor {
        Some(name) if !supported.iter().any(|it| **it == **name) => {
            let text = format!(
                "ServerAssignor {name} is not supported. Supported assignors: {}.",
                supported.join(", ")
            );
            Err(ApiError::new(ErrorCode::UnsupportedAssignor, text))
        }
        _ => Ok(()),
    }
}

/// Members with the same expression share its matches, which another member's rights may have found,
/// so each is told only what its own rights allow.
fn visible(
    context: &Context<'_>,
    request: &Heartbeat,
    metadata: &Metadata,
    current: &Current,
) -> Assignment {
    let filter = request.filter.as_ref().filter(|_| !metadata.regex.is_empty());
    let is_visible = |id| {
        filter.is_none_or(|filter| {
            let topic = context.topics.by_id(id);
            topic.is_some_and(|it| metadata.topics.contains(&it.name) || filter.allows(&it.name))
        })
    };
    let assignment = current.assigned.assignment();
    let topics: Vec<_> = assignment.by_topic().filter(|(id, _)| is_visible(*id)).collect();
    Assignment::from_topics(&mut topics.iter().map(|(id, indices)| (*id, indices)))
}
