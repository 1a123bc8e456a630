//! The sticky assignor. `[P]`
//!
//! Its aims, in this order: each task is active once, and no process has two replicas of it; the
//! numbers of active tasks of any two members differ by one at most; a task stays where it is, or
//! else goes where its state is; standby tasks even out the members' loads; each subtopology is
//! spread over the members, and the standbys of each process over all other processes.

use std::cmp::Reverse;
use std::mem;
use std::sync::Arc;

use indexmap::IndexMap;
use ottla_types::{SortedMap, SortedSet};

use super::configuration::TaskCount;
use super::member::{Member, TaskOffsets};
use super::tasks::{Role, TaskId, Tasks};

/// Its name in settings and descriptions.
pub(super) const NAME: &str = "sticky";

/// The number of processes, the least loaded ones, among which a standby chooses. Looking at all
/// would cost the product of tasks and processes.
const MAX_CHOICES: usize = 8;

/// Bounds the work for loads that even out slowly.
const MAX_PASSES: usize = 8;

/// The [`Standbys::crowding`] of a process that has exactly its share.
const FULL_SHARE: u64 = 1024;

/// A member, with the state that it has reported.
pub(super) type Candidate = (Member, Option<TaskOffsets>);

/// The target of each member, in the order of `members`.
pub(super) fn assign(
    members: &[Candidate],
    subtopologies: &SortedMap<Arc<str>, TaskCount>,
    standby_replicas: usize,
) -> Vec<Tasks> {
    let mut tasks = list_tasks(members, subtopologies);
    let mut loads = Loads::new(members);
    assign_active(&mut tasks, &mut loads);
    let replicas = standby_replicas.saturating_add(1).min(loads.processes.len());
    if replicas > 1 {
        Standbys::new(&tasks, loads, replicas).assign(&mut tasks);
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

fn assign_active(tasks: &mut [Task], loads: &mut Loads) {
    let mut quota = Quota::new(tasks.len(), loads);
    for (at, owner) in keeping_order(tasks, loads, quota.each) {
        if quota.admit(loads.count(owner)) {
            loads.give(owner, &mut tasks[at].replicas);
        }
    }
    take_over(tasks, loads, &mut quota);
    // In this order the tasks of each subtopology are spread over the members.
    for task in tasks.iter_mut().filter(|task| task.replicas.is_empty()) {
        let least = loads.takers(&[]).next();
        if let Some(member) = least {
            loads.give(member, &mut task.replicas);
        }
    }
}

/// The tasks that have an owner, each with it. An owner with too many gives up its last ones: those
/// whose state is in a process that lacks tasks, then those of subtopologies that it has most of.
fn keeping_order(tasks: &[Task], loads: &Loads, each: usize) -> Vec<(usize, usize)> {
    let mut owned = vec![0; loads.counts.len()];
    tasks.iter().filter_map(Task::owner).for_each(|owner| owned[owner] += 1);
    let mut lacks_tasks = vec![false; loads.processes.len()];
    for (count, process) in owned.iter().zip(&loads.process_of) {
        lacks_tasks[*process] |= *count < each.max(1);
    }
    let mut order = Vec::new();
    let mut start = 0;
    for subtopology in tasks.chunk_by(|a, b| a.id.subtopology == b.id.subtopology) {
        let mut counts = IndexMap::<usize, usize>::new();
        for (at, task) in (start..).zip(subtopology) {
            let Some(owner) = task.owner() else { continue };
            let count = counts.entry(owner).or_default();
            *count += 1;
            // How far this task takes its owner above an even part, times the number of members.
            let surplus = (*count as i128) * (owned.len() as i128) - subtopology.len() as i128;
            let mut others = task.claims[1..].iter().map(|it| loads.process_of[it.member]);
            order.push((others.any(|it| lacks_tasks[it]), surplus, task.id.partition, at, owner));
        }
        start += subtopology.len();
    }
    order.sort_unstable();
    order.into_iter().map(|(.., at, owner)| (at, owner)).collect()
}

/// Gives tasks that are not active yet to members that have their state, and room for them.
fn take_over(tasks: &mut [Task], loads: &mut Loads, quota: &mut Quota) {
    let mut open: Vec<_> = (0..tasks.len()).filter(|at| tasks[*at].replicas.is_empty()).collect();
    open.sort_by_key(|at| tasks[*at].id.partition);
    let mut taken = vec![Vec::new(); loads.processes.len()];
    // A store in memory helps only its own thread, one on disk all threads of the process.
    for (any_thread, may_exceed) in [(false, false), (true, false), (true, true)] {
        open.retain(|at| {
            let members = tasks[*at].claims.iter().map(|claim| claim.member);
            let mut members =
                members.map(|it| if any_thread { loads.least_beside(it) } else { it });
            let mut has_room = |count| count < quota.each || (may_exceed && quota.admit(count));
            let Some(member) = members.find(|it| has_room(loads.count(*it))) else { return true };
            loads.give(member, &mut tasks[*at].replicas);
            taken[loads.process_of[member]].push(*at);
            false
        });
    }
    // A full process makes room if it can pass a task on to another that has its state, too. Room
    // only shrinks, so a task that cannot be passed on need not be tried again.
    for at in open {
        for claim in 0..tasks[at].claims.len() {
            let process = loads.process_of[tasks[at].claims[claim].member];
            while tasks[at].replicas.is_empty()
                && let Some(other) = taken[process].pop()
            {
                let mut members =
                    tasks[other].claims.iter().map(|it| loads.least_beside(it.member));
                if let Some(next) = members.find(|it| quota.admit(loads.count(*it))) {
                    tasks[at].replicas = mem::take(&mut tasks[other].replicas);
                    loads.give(next, &mut tasks[other].replicas);
                }
            }
        }
    }
}

/// Places standbys. When a process fails, each other one has room for its share of the tasks only,
/// so standbys beyond that share do not help.
struct Standbys {
    loads: Loads,
    /// The number of replicas of a stateful task, the active one included.
    replicas: usize,
    /// The number of tasks that each member has in an even assignment, rounded down.
    each: usize,
    /// For each process, the number of standbys that its active tasks need.
    needed: Vec<usize>,
    /// For two processes, the number of active tasks of the first with a standby in the second.
    pairs: IndexMap<(usize, usize), usize>,
}

/// The standbys that may move although their state is then lost, and must be restored elsewhere.
#[derive(Clone, Copy)]
enum Restores {
    None,
    /// Those whose new process does not have its share yet.
    WithinShare,
    Any,
}

impl Standbys {
    fn new(tasks: &[Task], loads: Loads, replicas: usize) -> Self {
        let mut needed = vec![0; loads.processes.len()];
        for task in tasks.iter().filter(|task| task.is_stateful) {
            needed[loads.process_of[task.replicas[0]]] += replicas - 1;
        }
        let each = (tasks.len() + needed.iter().sum::<usize>()) / loads.counts.len();
        Self { loads, replicas, each, needed, pairs: IndexMap::new() }
    }

    fn assign(mut self, tasks: &mut [Task]) {
        let mut tasks: Vec<_> = tasks.iter_mut().filter(|task| task.is_stateful).collect();
        // A task that has moved can choose between its former owner and its standbys. It does so
        // last, when the loads are known.
        tasks.sort_by_key(|task| (task.owner() != Some(task.replicas[0]), task.id.partition));
        tasks.iter_mut().for_each(|task| self.keep(task));
        for task in &mut tasks {
            while task.replicas.len() < self.replicas
                && let Some((member, _)) = self.best_taker(task, &task.replicas, usize::MAX)
            {
                self.add(task, member);
            }
        }
        self.balance(&mut tasks, 0, Restores::None);
        // The most loaded members give first, or others would give and then have to take.
        self.balance(&mut tasks, self.each + 1, Restores::WithinShare);
        self.balance(&mut tasks, 0, Restores::WithinShare);
        for _ in 0..MAX_PASSES {
            if !self.balance(&mut tasks, 0, Restores::Any) {
                break;
            }
        }
    }

    /// Makes standbys of the members that have a task's state.
    fn keep(&mut self, task: &mut Task) {
        let mut claims: Vec<_> =
            task.claims.iter().map(|it| (it.source == Source::Disk, it.member)).collect();
        claims.sort_by_key(|&(is_stale, member)| {
            (is_stale, self.loads.count(member) > self.each, self.crowding(task, member))
        });
        for (_, member) in claims {
            if task.replicas.len() < self.replicas
                && !self.loads.has_replica(self.loads.process_of[member], &task.replicas)
            {
                self.add(task, member);
            }
        }
    }

    /// Moves standbys from members with more than `above` tasks to members with at least two fewer.
    /// Returns whether any has moved.
    fn balance(&mut self, tasks: &mut [&mut Task], above: usize, restores: Restores) -> bool {
        let least = self.loads.counts.iter().min().map_or(0, |count| *count);
        let above = above.max(least + 1);
        let mut counts = IndexMap::<_, usize>::new();
        let mut order = Vec::new();
        for (at, task) in tasks.iter().enumerate() {
            for &member in task.replicas[1..].iter().filter(|it| self.loads.count(**it) > above) {
                let pair = self.pair(task, member);
                let count = counts.entry(pair).or_default();
                let has_state =
                    task.claims.iter().any(|it| self.loads.process_of[it.member] == pair.1);
                order.push((has_state, Reverse(self.share(pair, *count)), at, member));
                *count += 1;
            }
        }
        order.sort_unstable();
        let mut has_moved = false;
        for (has_state, _, at, giver) in order {
            let (task, load) = (&mut *tasks[at], self.loads.count(giver));
            if load <= above {
                continue;
            }
            let others: Vec<_> = task.replicas.iter().copied().filter(|it| *it != giver).collect();
            let Some((taker, is_cold)) = self.best_taker(task, &others, load - 1) else { continue };
            let may_restore = match restores {
                Restores::None => false,
                Restores::WithinShare => self.crowding(task, taker) < FULL_SHARE,
                Restores::Any => true,
            };
            // More replicas leave fewer choices. Closing each small gap would take many restores.
            let is_worth_it = load >= self.loads.count(taker) + self.replicas;
            if !has_state || !is_cold || (may_restore && is_worth_it) {
                self.remove(task, giver);
                self.add(task, taker);
                has_moved = true;
            }
        }
        has_moved
    }

    /// The best member for a standby with fewer than `limit` tasks, outside of the processes of
    /// `replicas`, and whether its process lacks the state.
    fn best_taker(&self, task: &Task, replicas: &[usize], limit: usize) -> Option<(usize, bool)> {
        let loads = &self.loads;
        let warm = task.claims.iter().map(|claim| loads.least_beside(claim.member));
        let warm = warm.filter(|it| !loads.has_replica(loads.process_of[*it], replicas));
        let least_loaded = loads.takers(replicas).take(MAX_CHOICES);
        let takers = warm.map(|it| (it, false)).chain(least_loaded.map(|it| (it, true)));
        takers.filter(|(it, _)| loads.count(*it) < limit).min_by_key(|&(member, is_cold)| {
            let excess = (loads.count(member) + 1).saturating_sub(self.each);
            (excess, is_cold, self.crowding(task, member))
        })
    }

    fn pair(&self, task: &Task, member: usize) -> (usize, usize) {
        (self.loads.process_of[task.replicas[0]], self.loads.process_of[member])
    }

    /// How much of its share of the standbys of the task's process the member's process has.
    fn crowding(&self, task: &Task, member: usize) -> u64 {
        let pair = self.pair(task, member);
        self.share(pair, self.pairs.get(&pair).map_or(0, |count| *count))
    }

    /// The crowding of a pair with `count` standbys. A share grows with the number of threads.
    fn share(&self, (active, standby): (usize, usize), count: usize) -> u64 {
        let threads = |process: usize| self.loads.processes[process].members.len() as u64;
        let others = self.loads.counts.len() as u64 - threads(active);
        FULL_SHARE * count as u64 * others / (self.needed[active] as u64 * threads(standby))
    }

    fn add(&mut self, task: &mut Task, member: usize) {
        *self.pairs.entry(self.pair(task, member)).or_default() += 1;
        self.loads.give(member, &mut task.replicas);
    }

    fn remove(&mut self, task: &mut Task, member: usize) {
        *self.pairs.entry(self.pair(task, member)).or_default() -= 1;
        self.loads.set(member, self.loads.count(member) - 1);
        task.replicas.retain(|it| *it != member);
    }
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

impl Task {
    /// The member in which it is active now.
    fn owner(&self) -> Option<usize> {
        self.claims.first().filter(|it| it.source == Source::Active).map(|it| it.member)
    }
}

/// All tasks in the order of their ids.
fn list_tasks(members: &[Candidate], subtopologies: &SortedMap<Arc<str>, TaskCount>) -> Vec<Task> {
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
        let assigned = &member.current.assigned.0;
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
        Self { each: tasks / members, extra: tasks % members }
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
    queue: SortedSet<(Rank, usize)>,
}

/// The tasks of a process's least loaded member, and then the average of all its members.
type Rank = (usize, u64);

#[derive(Default)]
struct Process {
    /// Each member after its number of tasks.
    members: SortedSet<(usize, usize)>,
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
            let entry = processes.entry(&member.metadata.process);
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
        self.set(member, self.count(member) + 1);
        replicas.push(member);
    }

    fn set(&mut self, member: usize, count: usize) {
        let at = self.process_of[member];
        let (process, old) =
            (&mut self.processes[at], mem::replace(&mut self.counts[member], count));
        self.queue.remove(&(process.rank(), at));
        process.members.remove(&(old, member));
        process.tasks = process.tasks + count as u64 - old as u64;
        process.members.insert((count, member));
        self.queue.insert((process.rank(), at));
    }

    /// The least loaded member of a member's process; itself if none has fewer tasks.
    fn least_beside(&self, member: usize) -> usize {
        let least = self.processes[self.process_of[member]].members.first();
        least.filter(|(count, _)| *count < self.count(member)).map_or(member, |it| it.1)
    }

    /// The least loaded member of each process without one of `replicas`, the least loaded first.
    fn takers(&self, replicas: &[usize]) -> impl Iterator<Item = usize> {
        let free = self.queue.iter().filter(|(_, at)| !self.has_replica(*at, replicas));
        free.filter_map(|(_, at)| Some(self.processes[*at].members.first()?.1))
    }
}
