//! Moves a member one step towards its target. `[P]`
//!
//! A member first gives up what it must not keep. It gets an active task when no other member has
//! it, and any task when no other member of its process has it, because they share its directory.
//! A change of role takes one step, so that the client keeps the task's state open.

use std::sync::Arc;

use super::member::{Current, Member};
use super::tasks::{Grant, Holders, Reported, Role, TaskId, Tasks};
use crate::member::State;

/// The tasks that a member shall have in an epoch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target<'a> {
    pub epoch: i32,
    pub tasks: &'a Tasks,
}

/// The member's next assignment; `None` if it stays as it is.
pub(super) fn reconcile(
    member: &Member,
    target: Target<'_>,
    holders: &Holders,
    reported: Option<Reported<'_>>,
) -> Option<Current> {
    let current = &member.current;
    let may_have = |tasks: &Tasks| reported.is_none_or(|reported| reported.overlaps(tasks));
    let epoch_while_revoking = match current.state {
        State::Stable if current.epoch == target.epoch => return None,
        State::Unrevoked if may_have(&current.revoking) => return None,
        State::Stable | State::Unreleased => current.epoch,
        State::Unrevoked => current.epoch.saturating_add(1),
        State::Unknown => target.epoch,
    };
    let Step { mut keep, revoke, mut add, must_wait } = Step::new(member, target, holders);
    let (epoch, state, revoking) = if !revoke.0.is_empty() && may_have(&revoke) {
        (epoch_while_revoking, State::Unrevoked, revoke)
    } else {
        keep.0.append(&mut add.0);
        let state = if must_wait { State::Unreleased } else { State::Stable };
        (target.epoch, state, Tasks::default())
    };
    let (assigned, revoking) = (Arc::new(keep), Arc::new(revoking));
    let next = Current { epoch, previous_epoch: current.epoch, state, assigned, revoking };
    (next != *current).then_some(next)
}

/// The difference between a member's tasks and its target.
#[derive(Default)]
struct Step {
    /// What it has while it revokes, including changes of role that wait for nobody.
    keep: Tasks,
    revoke: Tasks,
    /// What it gets when it has revoked. A promoted task replaces its copy in `keep`.
    add: Tasks,
    /// A task of the target is not free yet.
    must_wait: bool,
}

impl Step {
    fn new(member: &Member, target: Target<'_>, holders: &Holders) -> Self {
        let assigned = &member.current.assigned;
        let mut step = Self::default();
        for (task, grant) in &assigned.0 {
            let stays = target.tasks.role(task).is_some_and(|wanted| {
                // A copy is kept up to date until the active task is free.
                wanted == grant.role || wanted == Role::Active
            });
            let set = if stays { &mut step.keep } else { &mut step.revoke };
            set.0.insert(task.clone(), *grant);
        }
        for (task, Grant { role: wanted, .. }) in &target.tasks.0 {
            let held = assigned.role(task);
            match (held, *wanted) {
                (Some(held), wanted) if held == wanted => {}
                _ if is_taken(task, *wanted, member, holders) => step.must_wait = true,
                (_, Role::Active) => {
                    let grant = Grant { role: Role::Active, epoch: target.epoch };
                    step.add.0.insert(task.clone(), grant);
                }
                (None, wanted) => drop(step.add.0.insert(task.clone(), wanted.into())),
                (Some(held), wanted) => {
                    step.keep.0.insert(task.clone(), wanted.into());
                    // The next owner of an active task needs to know when it has been given up.
                    if held != Role::Active {
                        step.revoke.0.remove(task);
                    }
                }
            }
        }
        step
    }
}

/// Whether the member must wait before it has the task in another role than now.
fn is_taken(task: &TaskId, wanted: Role, member: &Member, holders: &Holders) -> bool {
    let held = member.current.assigned.role(task);
    holders.of(task).iter().any(|(role, process)| match (*role, wanted) {
        (Role::Active, Role::Active) => true,
        _ if *process != member.metadata.process => false,
        (Role::Active, Role::Warmup) => true,
        _ => held != Some(*role),
    })
}
