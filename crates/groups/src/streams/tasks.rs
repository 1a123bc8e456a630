//! Tasks, their roles, and the processes that hold them. `[P]`

use std::sync::Arc;

use indexmap::IndexMap;
use ottla_protocol::Str;
use ottla_protocol::messages::streams_group_heartbeat_request::{
    StreamsGroupHeartbeatRequest, TaskIds as ReportedTaskIds,
};
use ottla_protocol::messages::streams_group_target_assignment_member_value::{
    StreamsGroupTargetAssignmentMemberValue as TargetValue, TaskIds as TargetTaskIds,
};
use ottla_types::SortedMap;

use super::member::Member;
use crate::Entry;

/// The work of one subtopology on the partitions with one number.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskId {
    pub subtopology: Arc<str>,
    pub partition: i32,
}

impl TaskId {
    pub fn new(subtopology: &Arc<str>, partition: i32) -> Self {
        Self { subtopology: subtopology.clone(), partition }
    }
}

/// What a member does with a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It processes the records.
    Active,
    /// It keeps a copy of the state.
    Standby,
    /// It builds a copy of the state in order to take over. The assignor never chooses this role,
    /// but records can have it.
    Warmup,
}

/// A task of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    pub role: Role,
    /// The epoch since which the member has an active task; 0 for other roles, and in targets.
    pub epoch: i32,
}

impl From<Role> for Grant {
    fn from(role: Role) -> Self {
        Self { role, epoch: 0 }
    }
}

/// Tasks of one member, which has each in one role at most.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tasks(pub SortedMap<TaskId, Grant>);

/// The tasks of one subtopology, as messages list them.
pub struct TaskList {
    pub subtopology_id: Str,
    pub partitions: Vec<i32>,
    pub epochs: Vec<i32>,
}

impl Tasks {
    pub fn role(&self, task: &TaskId) -> Option<Role> {
        self.0.get(task).map(|grant| grant.role)
    }

    /// Returns the tasks whose records the member processes, in order.
    pub fn active(&self) -> impl Iterator<Item = &TaskId> {
        self.0.iter().filter(|(_, grant)| grant.role == Role::Active).map(|(task, _)| task)
    }

    /// Adds the tasks that are not there yet. `epoch` gets the position in `partitions`.
    pub fn add(
        &mut self,
        role: Role,
        subtopology: &str,
        partitions: &[i32],
        epoch: &dyn Fn(usize) -> i32,
    ) {
        let subtopology = Arc::from(subtopology);
        for (at, partition) in partitions.iter().enumerate() {
            let epoch = if role == Role::Active { epoch(at) } else { 0 };
            self.0.entry(TaskId::new(&subtopology, *partition)).or_insert(Grant { role, epoch });
        }
    }

    /// The tasks with these roles, in order.
    pub fn lists(&self, roles: &[Role]) -> Vec<TaskList> {
        let mut lists: Vec<TaskList> = Vec::new();
        for (task, grant) in self.0.iter().filter(|(_, grant)| roles.contains(&grant.role)) {
            match lists.last_mut() {
                Some(list) if list.subtopology_id == *task.subtopology => {
                    list.partitions.push(task.partition);
                    list.epochs.push(grant.epoch);
                }
                _ => lists.push(TaskList {
                    subtopology_id: Str::from(&task.subtopology),
                    partitions: vec![task.partition],
                    epochs: vec![grant.epoch],
                }),
            }
        }
        lists
    }

    /// The active, standby and warm-up tasks, each list converted for a message.
    pub fn by_role<T>(&self, convert: impl Fn(Role, TaskList) -> T) -> [Vec<T>; 3] {
        ROLES.map(|role| self.lists(&[role]).into_iter().map(|list| convert(role, list)).collect())
    }

    pub fn from_target(value: &TargetValue) -> Self {
        let mut tasks = Self::default();
        let lists = [&value.active_tasks, &value.standby_tasks, &value.warmup_tasks];
        for (role, lists) in ROLES.into_iter().zip(lists) {
            lists.iter().for_each(|it| tasks.add(role, &it.subtopology_id, &it.partitions, &|_| 0));
        }
        tasks
    }

    pub fn target_record(member: &Arc<str>, tasks: &Arc<Self>) -> Entry {
        let [active_tasks, standby_tasks, warmup_tasks] =
            tasks.by_role(|_, TaskList { subtopology_id, partitions, .. }| TargetTaskIds {
                subtopology_id,
                partitions,
                ..Default::default()
            });
        let value = TargetValue { active_tasks, standby_tasks, warmup_tasks, ..Default::default() };
        Entry::StreamsTarget(member.clone(), Some(value))
    }
}

/// The order of the three lists in all messages.
pub(super) const ROLES: [Role; 3] = [Role::Active, Role::Standby, Role::Warmup];

/// The tasks that a member says it has.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reported<'a>([&'a [ReportedTaskIds]; 3]);

impl<'a> Reported<'a> {
    /// `None` if they have not changed since the last heartbeat.
    pub fn of(request: &'a StreamsGroupHeartbeatRequest) -> Option<Self> {
        Some(Self([
            request.active_tasks.as_deref()?,
            request.standby_tasks.as_deref()?,
            request.warmup_tasks.as_deref()?,
        ]))
    }

    pub fn lists(self) -> impl Iterator<Item = &'a ReportedTaskIds> {
        self.0.into_iter().flatten()
    }

    /// For each reported task, whether `tasks` has it in that role.
    fn matches(self, tasks: &Tasks) -> impl Iterator<Item = bool> {
        let lists = ROLES.into_iter().zip(self.0);
        let lists = lists.flat_map(|(role, lists)| lists.iter().map(move |list| (role, list)));
        lists.flat_map(move |(role, list)| {
            let subtopology = Arc::from(&list.subtopology_id);
            let partitions = list.partitions.iter();
            partitions.map(move |it| tasks.role(&TaskId::new(&subtopology, *it)) == Some(role))
        })
    }

    pub fn overlaps(self, tasks: &Tasks) -> bool {
        self.matches(tasks).any(|is_there| is_there)
    }

    pub fn is_within(self, tasks: &Tasks) -> bool {
        self.matches(tasks).all(|is_there| is_there)
    }

    pub fn equals(self, tasks: &Tasks) -> bool {
        self.lists().map(|list| list.partitions.len()).sum::<usize>() == tasks.0.len()
            && self.is_within(tasks)
    }
}

/// For each task, the processes that have it or have not revoked it yet, once for each member.
#[derive(Debug, Default)]
pub(super) struct Holders(IndexMap<TaskId, Vec<(Role, Arc<str>)>>);

impl Holders {
    pub fn of(&self, task: &TaskId) -> &[(Role, Arc<str>)] {
        self.0.get(task).map_or(&[], Vec::as_slice)
    }

    pub fn add(&mut self, member: &Member) {
        for (task, grant) in member.current.held() {
            let holders = self.0.entry(task.clone()).or_default();
            holders.push((grant.role, member.metadata.process.clone()));
        }
    }

    pub fn remove(&mut self, member: &Member) {
        for (task, grant) in member.current.held() {
            let Some(holders) = self.0.get_mut(task) else { continue };
            let own = (grant.role, &member.metadata.process);
            if let Some(at) = holders.iter().position(|(role, process)| (*role, process) == own) {
                holders.swap_remove(at);
            }
            if holders.is_empty() {
                self.0.swap_remove(task);
            }
        }
    }
}
