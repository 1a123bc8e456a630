//! The sticky assignor. `[P]`
//!
//! Its aims, in this order: each task is active once, and no process has two replicas of it; the
//! numbers of active tasks of any two members differ by one at most; a task stays where it is, or
//! else goes where its state is; standby tasks even out the members' loads.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use indexmap::IndexMap;

use super::configuration::TaskCount;
use super::member::{Member, TaskOffsets};
use super::tasks::{Role, TaskId, Tasks};

/// Its name in settings and descriptions.
pub(super) const NAME: &str = "sticky";

/// A member, with the state that it has reported.
pub(super) type Candidate = (Member, Option<TaskOffsets>);

/// The target of each member, in the order of `members`.
pub(super) fn assign(
    members: &[Candidate],
    subtopologies: &BTreeMap<Arc<str>, TaskCount>,
    standby_replicas: usize,
) -> Vec<Tasks> {
    let mut tasks = list_tasks(members, subtopologies);
    let mut loads = Loads::new(members);
    // A member with too many tasks then gives up some of each subtopology, and not all of one.
    let mut by_partition: Vec<usize> = (0..tasks.len()).collect();
    by_partition.sort_by_key(|at| tasks[*at].id.partition);

    let mut quota = Quota::new(tasks.len(), &loads);
    for only_owners in [true, false] {
        for at in &by_partition {
            let task = &mut tasks[*at];
            let mut claims = task.claims.iter().filter(|it| !only_owners || it.is_owner());
            if task.replicas.is_empty()
                && let Some(claim) = claims.find(|it| quota.admit(loads.count(it.member)))
            {
                loads.give(claim.member, &mut task.replicas);
            }
        }
    }
    // In this order the tasks of each subtopology are spread over the members.
    tasks.iter_mut().for_each(|task| loads.fill(&mut task.replicas, 1));

    let replicas = standby_replicas.saturating_add(1).min(loads.processes.len());
    let stateful = tasks.iter().filter(|task| task.is_stateful).count();
    let mut quota = Quota::new(tasks.len() + stateful * replicas.saturating_sub(1), &loads);
    for at in &by_partition {
        let task = &mut tasks[*at];
        for Claim { member, .. } in task.claims.iter().filter(|_| task.is_stateful) {
            if task.replicas.len() < replicas
                && !loads.has_replica(loads.process_of[*member], &task.replicas)
                && quota.admit(loads.count(*member))
            {
                loads.give(*member, &mut task.replicas);
            }
        }
    }
    for task in tasks.iter_mut().filter(|task| task.is_stateful) {
        loads.fill(&mut task.replicas, replicas);
    }

    let mut targets = vec![Tasks::default(); members.len()];
    for task in tasks {
        for (at, member) in task.replicas.into_iter().enumerate() {
            let role = if at == 0 { Role::Active } else { Role::Standby };
            targets[member].0.insert(task.id.clone(), role.into());
        }
    }
    targets
}

struct Task {
    id: TaskId,
    is_stateful: bool,
    /// The members that have its state, the best first.
    claims: Vec<Claim>,
    /// The members that get it, the active one first.
    replicas: Vec<usize>,
}

/// Why a member should get a task. A smaller claim is a better one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    source: Source,
    offset: Reverse<i64>,
    member: usize,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Active,
    Replica,
    /// It has only reported an offset, as after a restart.
    Disk,
}

impl Claim {
    fn is_owner(&self) -> bool {
        self.source == Source::Active
    }
}

/// All tasks in the order of their ids.
fn list_tasks(members: &[Candidate], subtopologies: &BTreeMap<Arc<str>, TaskCount>) -> Vec<Task> {
    let mut tasks = Vec::new();
    let mut ranges = IndexMap::new();
    for (id, TaskCount { count, is_stateful }) in subtopologies {
        let start = tasks.len();
        tasks.extend((0..*count).map(|partition| Task {
            id: TaskId::new(id, partition),
            is_stateful: *is_stateful,
            claims: Vec::new(),
            replicas: Vec::new(),
        }));
        ranges.insert(id, start..tasks.len());
    }
    for (at, (member, offsets)) in members.iter().enumerate() {
        let mut claim = |task: &TaskId, source, offset| {
            let partition = usize::try_from(task.partition).ok();
            let range = ranges.get(&task.subtopology).cloned();
            if let Some(index) = range.zip(partition).and_then(|(mut range, n)| range.nth(n)) {
                tasks[index].claims.push(Claim { source, offset: Reverse(offset), member: at });
            }
        };
        let assigned = &member.progress.assigned.0;
        for (task, grant) in assigned {
            let source = if grant.role == Role::Active { Source::Active } else { Source::Replica };
            claim(task, source, offsets.as_ref().and_then(|it| it.get(task)).map_or(0, |it| *it));
        }
        for (task, offset) in offsets.iter().flat_map(|offsets| offsets.iter()) {
            if !assigned.contains_key(task) {
                claim(task, Source::Disk, *offset);
            }
        }
    }
    tasks.iter_mut().for_each(|task| task.claims.sort_unstable());
    tasks
}

/// How many tasks members may keep, so that the others can still be spread evenly.
struct Quota {
    each: usize,
    /// The number of members that may still get one more than that.
    extra: usize,
}

impl Quota {
    fn new(tasks: usize, loads: &Loads) -> Self {
        let members = loads.counts.len().max(1);
        let each = tasks / members;
        let above = loads.counts.iter().filter(|count| **count > each).count();
        Self { each, extra: (tasks % members).saturating_sub(above) }
    }

    /// Whether a member with `count` tasks gets another.
    fn admit(&mut self, count: usize) -> bool {
        let takes_extra = count == self.each && self.extra > 0;
        self.extra -= usize::from(takes_extra);
        count < self.each || takes_extra
    }
}

/// The numbers of tasks that members and processes have got.
struct Loads {
    counts: Vec<usize>,
    process_of: Vec<usize>,
    processes: Vec<Process>,
    /// The processes, that with the least loaded member first.
    queue: BTreeSet<(Rank, usize)>,
}

/// The tasks of a process's least loaded member, and then the average of all its members.
type Rank = (usize, u64);

#[derive(Default)]
struct Process {
    /// Each member after its number of tasks.
    members: BTreeSet<(usize, usize)>,
    tasks: u64,
}

impl Process {
    fn rank(&self) -> Rank {
        let least = self.members.first().map_or(0, |(count, _)| *count);
        (least, (self.tasks << 20) / self.members.len() as u64)
    }
}

impl Loads {
    fn new(members: &[Candidate]) -> Self {
        let mut processes: IndexMap<&str, Process> = IndexMap::new();
        let mut process_of = Vec::with_capacity(members.len());
        for (at, (member, _)) in members.iter().enumerate() {
            let entry = processes.entry(&member.profile.process);
            process_of.push(entry.index());
            entry.or_default().members.insert((0, at));
        }
        let processes: Vec<Process> = processes.into_values().collect();
        let queue = processes.iter().map(Process::rank).zip(0..).collect();
        Self { counts: vec![0; members.len()], process_of, processes, queue }
    }

    fn count(&self, member: usize) -> usize {
        self.counts[member]
    }

    fn has_replica(&self, process: usize, replicas: &[usize]) -> bool {
        replicas.iter().any(|member| self.process_of[*member] == process)
    }

    fn give(&mut self, member: usize, replicas: &mut Vec<usize>) {
        let at = self.process_of[member];
        let (process, count) = (&mut self.processes[at], &mut self.counts[member]);
        self.queue.remove(&(process.rank(), at));
        process.members.remove(&(*count, member));
        *count += 1;
        process.tasks += 1;
        process.members.insert((*count, member));
        self.queue.insert((process.rank(), at));
        replicas.push(member);
    }

    /// Adds the least loaded members of other processes until a task has `wanted` replicas.
    fn fill(&mut self, replicas: &mut Vec<usize>, wanted: usize) {
        while replicas.len() < wanted {
            let free = self.queue.iter().find(|(_, at)| !self.has_replica(*at, replicas));
            match free.and_then(|(_, at)| self.processes[*at].members.first()) {
                Some((_, member)) => self.give(*member, replicas),
                None => return,
            }
        }
    }
}
