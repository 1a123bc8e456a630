//! A member and its two records. `[P]`

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::Str;
use ottla_protocol::messages::streams_group_current_member_assignment_value::{
    StreamsGroupCurrentMemberAssignmentValue as CurrentValue, TaskIds,
};
use ottla_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use ottla_protocol::messages::streams_group_member_metadata_value::{
    Endpoint, KeyValue, StreamsGroupMemberMetadataValue as MemberValue,
};
use ottla_types::SortedMap;

use super::tasks::{Grant, ROLES, Role, TaskId, TaskList, Tasks};
use crate::member::{CurrentAssignment, JOINING, MemberMetadata, State, duration};
use crate::{Client, Entry, Kind};

/// The number of [`State::Stable`] in records.
const FIRST_STATE: i8 = 1;

/// One stream thread. A clone shares its data.
pub(super) type Member = crate::member::Member<Arc<Metadata>>;
pub(super) type Current = CurrentAssignment<Arc<Tasks>>;

impl Member {
    pub fn metadata_record(&self) -> Entry {
        Entry::StreamsMember(self.id.clone(), Some(self.metadata.to_record()))
    }

    pub fn current_record(&self) -> Entry {
        Entry::StreamsCurrent(self.id.clone(), Some(self.current.to_record()))
    }
}

/// What a member has said about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Metadata {
    pub instance: Option<Arc<str>>,
    pub rack: Option<Arc<str>>,
    pub client: Client,
    pub rebalance_timeout_ms: i32,
    pub topology_epoch: i32,
    /// The members of a process share a state directory.
    pub process: Arc<str>,
    /// Host and port for interactive queries.
    pub endpoint: Option<(Arc<str>, u16)>,
    pub tags: SortedMap<Arc<str>, Arc<str>>,
}

impl Default for Metadata {
    fn default() -> Self {
        let (instance, rack, client, process, endpoint, tags) = Default::default();
        let (rebalance_timeout_ms, topology_epoch) = (-1, -1);
        Self {
            instance,
            rack,
            client,
            rebalance_timeout_ms,
            topology_epoch,
            process,
            endpoint,
            tags,
        }
    }
}

impl MemberMetadata for Arc<Metadata> {
    type Assigned = Arc<Tasks>;

    const KIND: Kind = Kind::Streams;

    fn client(&self) -> &Client {
        &self.client
    }

    fn instance_id(&self) -> Option<&Arc<str>> {
        self.instance.as_ref()
    }

    fn rebalance_timeout(&self) -> Duration {
        duration(self.rebalance_timeout_ms)
    }

    fn estimated_size(&self) -> usize {
        let Metadata { instance, rack, client, process, endpoint, tags, .. } = &**self;
        let host = endpoint.as_ref().map(|(host, _)| host);
        let texts = [Some(&client.id), Some(process), instance.as_ref(), rack.as_ref(), host];
        let tags = tags.iter().map(|(key, value)| 64 + key.len() + value.len());
        1032 + texts.iter().flatten().map(|text| 32 + text.len()).chain(tags).sum::<usize>()
    }
}

impl Metadata {
    /// The metadata after a heartbeat, whose null fields have not changed.
    pub fn updated(
        self: &Arc<Self>,
        client: &Client,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Arc<Self> {
        let is_other = |new: &Option<Str>, old: Option<&str>| {
            new.as_deref().is_some_and(|new| Some(new) != old)
        };
        // It is copied by the first change, so a steady heartbeat allocates nothing.
        let mut new = self.clone();
        if is_other(&request.instance_id, self.instance.as_deref()) {
            Arc::make_mut(&mut new).instance = request.instance_id.as_ref().map(Arc::from);
        }
        if is_other(&request.rack_id, self.rack.as_deref()) {
            Arc::make_mut(&mut new).rack = request.rack_id.as_ref().map(Arc::from);
        }
        if let Some(process) = request.process_id.as_ref().filter(|it| ***it != *self.process) {
            Arc::make_mut(&mut new).process = Arc::from(process);
        }
        if *client != self.client {
            Arc::make_mut(&mut new).client = client.clone();
        }
        if ![-1, self.rebalance_timeout_ms].contains(&request.rebalance_timeout_ms) {
            Arc::make_mut(&mut new).rebalance_timeout_ms = request.rebalance_timeout_ms;
        }
        if let Some(topology) = &request.topology {
            Arc::make_mut(&mut new).topology_epoch = topology.epoch;
        }
        if request.user_endpoint.is_some() || request.member_epoch == JOINING {
            let endpoint = request.user_endpoint.as_ref();
            Arc::make_mut(&mut new).endpoint = endpoint.map(|it| (Arc::from(&it.host), it.port));
        }
        if let Some(tags) = &request.client_tags {
            let tags = tags.iter().map(|tag| (Arc::from(&tag.key), Arc::from(&tag.value)));
            Arc::make_mut(&mut new).tags = tags.collect();
        }
        new
    }

    /// Whether an assignor could treat the two differently.
    pub fn differs_for_assignment(&self, other: &Self) -> bool {
        (self.topology_epoch, &self.rack, &self.tags, &self.process)
            != (other.topology_epoch, &other.rack, &other.tags, &other.process)
    }

    pub fn from_record(value: &MemberValue) -> Self {
        let tags = value.client_tags.iter();
        Self {
            instance: value.instance_id.as_ref().map(Arc::from),
            rack: value.rack_id.as_ref().map(Arc::from),
            client: Client { id: Arc::from(&value.client_id), host: Arc::from(&value.client_host) },
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            topology_epoch: value.topology_epoch,
            process: Arc::from(&value.process_id),
            endpoint: value.user_endpoint.as_ref().map(|it| (Arc::from(&it.host), it.port)),
            tags: tags.map(|tag| (Arc::from(&tag.key), Arc::from(&tag.value))).collect(),
        }
    }

    fn to_record(&self) -> MemberValue {
        let tags = self.tags.iter().map(|(key, value)| KeyValue {
            key: key.into(),
            value: value.into(),
            ..Default::default()
        });
        MemberValue {
            instance_id: self.instance.as_ref().map(Str::from),
            rack_id: self.rack.as_ref().map(Str::from),
            client_id: Str::from(&self.client.id),
            client_host: Str::from(&self.client.host),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            topology_epoch: self.topology_epoch,
            process_id: Str::from(&self.process),
            user_endpoint: self.endpoint.as_ref().map(|(host, port)| Endpoint {
                host: host.into(),
                port: *port,
                ..Default::default()
            }),
            client_tags: tags.collect(),
            ..Default::default()
        }
    }
}

impl Current {
    pub fn held(&self) -> impl Iterator<Item = (&TaskId, &Grant)> {
        self.assigned.0.iter().chain(&self.revoking.0)
    }

    pub fn from_record(value: &CurrentValue) -> Self {
        let read = |lists: [&Vec<TaskIds>; 3]| {
            let mut tasks = Tasks::default();
            for (role, lists) in ROLES.into_iter().zip(lists) {
                for list in lists {
                    // Kafka 4.1 wrote no assignment epochs.
                    let epochs = list.assignment_epochs.as_ref();
                    let epochs = epochs.filter(|epochs| epochs.len() == list.partitions.len());
                    let epoch = |at: usize| epochs.map_or(value.member_epoch, |epochs| epochs[at]);
                    tasks.add(role, &list.subtopology_id, &list.partitions, &epoch);
                }
            }
            Arc::new(tasks)
        };
        Self {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: State::from_number(value.state, FIRST_STATE),
            assigned: read([&value.active_tasks, &value.standby_tasks, &value.warmup_tasks]),
            revoking: read([
                &value.active_tasks_pending_revocation,
                &value.standby_tasks_pending_revocation,
                &value.warmup_tasks_pending_revocation,
            ]),
        }
    }

    fn to_record(&self) -> CurrentValue {
        let convert = |role, TaskList { subtopology_id, partitions, epochs }| TaskIds {
            subtopology_id,
            partitions,
            assignment_epochs: Some(if role == Role::Active { epochs } else { Vec::new() }),
            ..Default::default()
        };
        let [active_tasks, standby_tasks, warmup_tasks] = self.assigned.by_role(convert);
        let [active, standby, warmup] = self.revoking.by_role(convert);
        CurrentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state.number(FIRST_STATE),
            active_tasks,
            standby_tasks,
            warmup_tasks,
            active_tasks_pending_revocation: active,
            standby_tasks_pending_revocation: standby,
            warmup_tasks_pending_revocation: warmup,
            ..Default::default()
        }
    }
}

/// For each task, the sum of offsets of its changelog partitions.
pub(super) type TaskOffsets = Arc<SortedMap<TaskId, i64>>;

/// What a member has reported and no record has.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// How far the state on its disk has come.
    pub offsets: Option<TaskOffsets>,
    /// Where the changelogs end.
    pub end_offsets: Option<TaskOffsets>,
    /// Since when the tasks that it has reported differ from its assignment.
    pub disagrees_since: Option<Duration>,
}

impl Report {
    pub fn offset_count(&self) -> usize {
        [&self.offsets, &self.end_offsets].into_iter().flatten().map(|it| it.len()).sum()
    }
}
