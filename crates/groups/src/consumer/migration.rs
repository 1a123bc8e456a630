//! Turns a classic group with members into a consumer group, and back. `[P]`

use std::sync::Arc;

use bytes::Bytes;
use indexmap::IndexSet;
use ottla_protocol::messages::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, TopicPartition,
};
use ottla_protocol::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_protocol::{ApiError, ErrorCode, Message, Reader, Str, Writer};
use ottla_types::Timestamp;

use super::ConsumerGroup;
use super::heartbeat::MAX_TOPICS;
use super::member::{Classic, Current, Held, Metadata};
use super::subscriptions::{TopicNames, topic_names};
use super::target::target_record;
use super::update::{Change, epoch_record};
use crate::assignor::Assignment;
use crate::member::{MemberMetadata as _, millis};
use crate::target::INITIAL_EPOCH;
use crate::{
    ClassicMember, ClassicState, Context, Downgrade, Entry, Kind, ModernGroup as _, Outcome, Topics,
};

/// The protocol type of classic groups whose subscriptions and assignments the broker can read.
pub const CONSUMER: &str = "consumer";

const MALFORMED: &str = "the embedded consumer protocol is malformed.";
const CUSTOM_ASSIGNOR: &str = "an unsupported custom assignor is in use. Please refer to the \
    documentation or switch to a default assignor before re-attempting the upgrade.";

/// The version that precedes a message. Later versions only add fields.
fn read_version<M: Message>(reader: &mut Reader) -> Option<i16> {
    Some(reader.i16().ok().filter(|version| *version >= 0)?.min(*M::VERSIONS.end()))
}

fn decode<M: Message>(bytes: &Bytes) -> Option<M> {
    let mut reader = Reader::new(bytes.clone());
    let version = read_version::<M>(&mut reader)?;
    M::decode(&mut reader, version).ok()
}

/// The partitions of those topics that exist.
fn by_id<'a>(topics: &Topics, named: impl Iterator<Item = (&'a Str, &'a Vec<i32>)>) -> Assignment {
    Assignment::from_topics(&mut named.filter_map(|(name, it)| Some((topics.get(name)?.id, it))))
}

/// What a classic member sends with each of its protocols.
pub struct Subscription(ConsumerProtocolSubscription);

impl Subscription {
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        decode(bytes).map(Self).filter(|it| it.0.topics.len() <= MAX_TOPICS)
    }

    pub fn topics(&self) -> TopicNames {
        topic_names(&self.0.topics)
    }

    pub fn rack_id(&self) -> Option<Arc<str>> {
        self.0.rack_id.as_ref().filter(|rack| !rack.is_empty()).map(Arc::from)
    }

    pub fn owned(&self, topics: &Topics) -> Assignment {
        by_id(topics, self.0.owned_partitions.iter().map(|it| (&it.topic, &it.partitions)))
    }
}

/// An assignment for a classic member, in the version of its subscription.
pub fn encode_assignment(topics: &Topics, assignment: &Assignment, subscription: &Bytes) -> Bytes {
    let version =
        read_version::<ConsumerProtocolAssignment>(&mut Reader::new(subscription.clone()));
    let version = version.unwrap_or_default();
    let named = assignment.by_topic().filter_map(|(id, partitions)| {
        Some(TopicPartition { topic: Str::from(&topics.by_id(id)?.name), partitions })
    });
    let message =
        ConsumerProtocolAssignment { assigned_partitions: named.collect(), user_data: None };
    let mut writer = Writer::new();
    writer.put(&version.to_be_bytes());
    // The version is valid, and the names of topics are short.
    message.encode(&mut writer, version).map_or_default(|()| writer.into_bytes())
}

/// A classic member's metadata, its assignment and the partitions that it has last reported, or why
/// it cannot be converted.
fn convert(
    topics: &Topics,
    protocol: Option<&Arc<str>>,
    member: &ClassicMember,
) -> Result<(Metadata, Assignment, Assignment), &'static str> {
    let mut assignment = Assignment::default();
    if !member.assignment.is_empty() {
        let message: ConsumerProtocolAssignment = decode(&member.assignment).ok_or(MALFORMED)?;
        if message.user_data.is_some_and(|data| !data.is_empty()) {
            return Err(CUSTOM_ASSIGNOR);
        }
        let named = message.assigned_partitions.iter().map(|it| (&it.topic, &it.partitions));
        assignment = by_id(topics, named);
    }
    // A group has no protocol before its first generation.
    let elected = member.protocols.iter().find(|(name, _)| Some(name) == protocol);
    let (_, subscription) = elected.or_else(|| member.protocols.first()).ok_or(MALFORMED)?;
    let subscription = Subscription::decode(subscription).ok_or(MALFORMED)?;
    let metadata = Metadata {
        instance_id: member.instance_id.clone(),
        rack_id: subscription.rack_id(),
        client: member.client.clone(),
        topics: subscription.topics(),
        rebalance_timeout_ms: millis(member.rebalance_timeout),
        classic: Some(Classic::new(member.session_timeout, member.protocols.iter().cloned())),
        ..Metadata::default()
    };
    Ok((metadata, assignment, subscription.owned(topics)))
}

fn convert_all(
    context: &Context<'_>,
    classic: &ClassicState,
) -> Result<Vec<(Metadata, Assignment)>, &'static str> {
    let settings = &context.settings.consumer;
    if !settings.allows_upgrade {
        return Err("online upgrade is disabled.");
    } else if classic.protocol_type.as_deref() != Some(CONSUMER) {
        return Err("the group does not use the consumer embedded protocol.");
    } else if classic.members.len() > settings.membership.max_size {
        return Err("the group size exceeds the consumer group maximum size.");
    }
    let convert = |member| convert(context.topics, classic.protocol.as_ref(), member);
    let members = classic.members.iter().map(convert).collect::<Result<Vec<_>, _>>()?;
    // Kafka could not load a group in which two members have one partition.
    let mut seen = IndexSet::new();
    if !members.iter().flat_map(|(_, it, _)| it.iter()).all(|it| seen.insert(it)) {
        return Err(CUSTOM_ASSIGNOR);
    }
    // During a rebalance, a cooperative member still reads partitions that are assigned to nobody.
    let with_owned = |(metadata, assigned, owned): (Metadata, Assignment, Assignment)| {
        (metadata, assigned.iter().chain(owned.iter().filter(|it| seen.insert(*it))).collect())
    };
    Ok(members.into_iter().map(with_owned).collect())
}

/// Whether each partition of the subscribed topics has a member.
fn is_complete(topics: &Topics, members: &[(Metadata, Assignment)]) -> bool {
    let assigned: IndexSet<_> = members.iter().flat_map(|(_, it)| it.iter()).collect();
    let names: IndexSet<_> = members.iter().flat_map(|(it, _)| it.topics.iter()).collect();
    let mut subscribed = names.into_iter().filter_map(|name| topics.get(name));
    subscribed.all(|topic| (0..topic.partitions).all(|index| assigned.contains(&(topic.id, index))))
}

impl ConsumerGroup {
    /// The consumer group that replaces a classic one. Its records are added to `out` and are
    /// replayed already. Each member is stable with what it may be reading.
    pub fn from_classic(
        id: Arc<str>,
        classic: &ClassicState,
        context: &Context<'_>,
        out: &mut Outcome,
    ) -> Result<Self, ApiError> {
        let converted = convert_all(context, classic).map_err(|reason| {
            let text =
                format!("Cannot upgrade classic group {id} to consumer group because {reason}");
            ApiError::new(ErrorCode::GroupIdNotFound, text)
        })?;
        let members = || classic.members.iter().map(|member| &member.id).zip(&converted);
        let names = converted.iter().flat_map(|(metadata, _)| metadata.topics.iter());
        // A static member that replaces another begins no epoch. With a wrong hash one begins anyway.
        let hash = context.topics.group_hash(names.map(|name| &**name));
        let hash = if is_complete(context.topics, &converted) { hash } else { !hash };
        let (generation, epoch) = (classic.generation, classic.generation.max(INITIAL_EPOCH));
        let mut records: Vec<_> =
            members().map(|(id, (metadata, _))| metadata.record(id)).collect();
        records.push(epoch_record(epoch, hash));
        records.extend(members().map(|(id, (_, assignment))| target_record(id, assignment)));
        records.push(Entry::target_epoch(Kind::Consumer, epoch, Timestamp(0)));
        for (id, (_, assignment)) in members() {
            let assigned = Held::since(generation, assignment.iter());
            let (epoch, previous_epoch) = (generation, generation);
            records
                .push(Current { epoch, previous_epoch, assigned, ..Current::default() }.record(id));
        }
        let mut group = Self::new(id);
        records.iter().for_each(|record| group.replay(record));
        group.activate(context);
        out.records.append(&mut records);
        Ok(group)
    }

    /// Whether the group can become a classic one without these members and with `added` more.
    pub(super) fn may_downgrade(
        &self,
        context: &Context<'_>,
        without: &IndexSet<Arc<str>>,
        added: usize,
    ) -> bool {
        let settings = &context.settings.consumer;
        let leaving = without.iter().filter_map(|id| self.members.get(id));
        let leaving_consumers = leaving.filter(|member| member.metadata.classic.is_none()).count();
        settings.allows_downgrade
            && self.classic_members + leaving_consumers == self.members.len()
            && self.members.len() - without.len() + added <= settings.classic_max_size
    }

    pub(super) fn downgrade(
        &self,
        context: &Context<'_>,
        without: &IndexSet<Arc<str>>,
        added: Option<&Change>,
        rebalance: bool,
        out: &mut Outcome,
    ) {
        let others = self.members.iter().filter(|(id, _)| !without.contains(*id));
        // An upgrade before the end of the rebalance takes these for what the members own. With
        // their targets, as in Kafka, it would hand out partitions that are not revoked yet.
        let partitions = |current: &Current, target: Assignment| match rebalance {
            true => current.partitions().collect(),
            false => target,
        };
        let others = others.map(|(id, member)| {
            let target = self.target.get(id).cloned().unwrap_or_default();
            (id, &member.metadata, partitions(&member.current, target))
        });
        let added = added
            .map(|it| (&it.id, &it.metadata, partitions(&it.old.current, self.stored_target(it))));
        let members = others.chain(added).filter_map(|(id, metadata, partitions)| {
            let classic = metadata.classic.as_ref()?;
            Some(ClassicMember {
                id: id.clone(),
                instance_id: metadata.instance_id.clone(),
                client: metadata.client.clone(),
                rebalance_timeout: metadata.rebalance_timeout(),
                session_timeout: classic.session_timeout,
                protocols: classic.protocols.clone(),
                assignment: encode_assignment(
                    context.topics,
                    &partitions,
                    &classic.protocols.first()?.1,
                ),
            })
        });
        let state = ClassicState {
            generation: self.epoch,
            protocol_type: Some(CONSUMER.into()),
            protocol: None,
            members: members.collect(),
        };
        out.downgrade = Some(Downgrade { state, rebalance });
    }
}
