//! A member and its two records. `[P]`

use std::collections::BTreeMap;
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

use super::tasks::{Grant, ROLES, Role, TaskId, TaskList, Tasks};
use crate::{Client, Entry};

/// The member epoch of a heartbeat that joins.
pub(super) const JOIN_EPOCH: i32 = 0;
/// The member epoch of a heartbeat that leaves.
pub(super) const LEAVE_EPOCH: i32 = -1;
/// The epoch of a static member that has left and keeps its tasks until its session ends.
pub(super) const STATIC_LEAVE_EPOCH: i32 = -2;

/// One stream thread. A clone shares its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Member {
    pub id: Arc<str>,
    pub profile: Arc<Profile>,
    pub progress: Progress,
}

impl Member {
    pub fn new(id: Arc<str>) -> Self {
        let profile =
            Profile { rebalance_timeout_ms: -1, topology_epoch: -1, ..Default::default() };
        Self { id, profile: Arc::new(profile), progress: Progress::default() }
    }

    /// The memory that it needs without its tasks, roughly.
    pub fn estimated_size(&self) -> usize {
        let Profile { instance, rack, client, process, endpoint, tags, .. } = &*self.profile;
        let optional = [instance.as_ref(), rack.as_ref(), endpoint.as_ref().map(|(host, _)| host)];
        let texts =
            [&self.id, &client.id, process].into_iter().chain(optional.into_iter().flatten());
        let texts = texts.chain(tags.iter().flat_map(|(key, value)| [key, value]));
        1000 + texts.map(|text| 32 + text.len()).sum::<usize>()
    }

    pub fn profile_record(&self) -> Entry {
        Entry::StreamsMember(self.id.clone(), Some(self.profile.to_record()))
    }

    pub fn progress_record(&self) -> Entry {
        Entry::StreamsCurrent(self.id.clone(), Some(self.progress.to_record()))
    }
}

/// What a member has said about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Profile {
    pub instance: Option<Arc<str>>,
    pub rack: Option<Arc<str>>,
    pub client: Client,
    pub rebalance_timeout_ms: i32,
    pub topology_epoch: i32,
    /// The members of a process share a state directory.
    pub process: Arc<str>,
    /// Host and port for interactive queries.
    pub endpoint: Option<(Arc<str>, u16)>,
    pub tags: BTreeMap<Arc<str>, Arc<str>>,
}

impl Profile {
    pub fn rebalance_timeout(&self) -> Duration {
        Duration::from_millis(u64::try_from(self.rebalance_timeout_ms).unwrap_or_default())
    }

    /// The profile after a heartbeat, whose null fields have not changed.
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
        if request.user_endpoint.is_some() || request.member_epoch == JOIN_EPOCH {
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

/// What a member waits for. The numbers are those of the record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum MemberState {
    /// It has its target of its epoch.
    #[default]
    Stable = 1,
    /// It must give up tasks before it gets a new epoch.
    UnrevokedTasks = 2,
    /// Other members still have tasks of its target.
    UnreleasedTasks = 3,
    /// A later version of Kafka has written the state.
    Unknown = 127,
}

/// How far a member has come towards its target. Kafka calls it the current assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: Arc<Tasks>,
    /// Tasks that it was told to give up, and may still have.
    pub revoking: Arc<Tasks>,
}

impl Progress {
    /// Whether its rebalance timeout runs.
    pub fn must_revoke(&self) -> bool {
        self.state == MemberState::UnrevokedTasks && self.epoch >= 0
    }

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
            state: match value.state {
                1 => MemberState::Stable,
                2 => MemberState::UnrevokedTasks,
                3 => MemberState::UnreleasedTasks,
                _ => MemberState::Unknown,
            },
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
            state: self.state as i8,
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
pub(super) type TaskOffsets = Arc<BTreeMap<TaskId, i64>>;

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
