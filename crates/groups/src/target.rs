//! The target assignment of a group: when a new one is due, and whether a job's result counts. `[P]`

use std::any::Any;
use std::sync::Arc;

use indexmap::IndexMap;
use ottla_types::Timestamp;

use crate::member::millis;
use crate::{Context, Entry, Job, Kind, Outcome};

/// The epoch of a group and of its empty assignment before their first records. Members use 0 to
/// join.
pub const INITIAL_EPOCH: i32 = 1;

/// What each member shall have, as `T`.
#[derive(Debug)]
pub struct TargetAssignment<T> {
    kind: Kind,
    /// The record of one member's target.
    record: fn(&Arc<str>, &T) -> Entry,
    /// The group epoch for which the targets were computed.
    pub epoch: i32,
    /// When they were computed; 0 if the next assignment need not wait.
    pub timestamp: Timestamp,
    pub targets: IndexMap<Arc<str>, T>,
    /// The epoch for which a job computes targets. It is not replicated.
    pub job: Option<i32>,
}

impl<T: PartialEq> TargetAssignment<T> {
    pub fn new(kind: Kind, record: fn(&Arc<str>, &T) -> Entry) -> Self {
        let (timestamp, targets) = Default::default();
        Self { kind, record, epoch: INITIAL_EPOCH, timestamp, targets, job: None }
    }

    /// Replays epoch and timestamp. Their tombstone can be the last record of a deletion that has
    /// failed halfway; members then join as they would after loading.
    pub fn set_epoch(&mut self, value: Option<(i32, i64)>) {
        (self.epoch, self.timestamp.0) = value.unwrap_or((INITIAL_EPOCH, 0));
    }

    /// Replays the target of a member.
    pub fn set(&mut self, id: &Arc<str>, target: Option<T>) {
        match target {
            Some(target) => self.targets.insert(id.clone(), target),
            None => self.targets.swap_remove(id),
        };
    }

    pub fn get(&self, id: &str) -> Option<&T> {
        self.targets.get(id)
    }

    /// True if the group's epoch is assigned, but not to this member. Then only a part of the records
    /// of its join was written.
    pub fn has_left_out(&self, id: &str, group_epoch: i32) -> bool {
        self.epoch >= group_epoch && self.get(id).is_none()
    }

    /// True if the targets are older than this group epoch, and no job is running.
    pub fn is_needed(&self, group_epoch: i32) -> bool {
        self.epoch < group_epoch && self.job.is_none()
    }

    /// Changes within the assignment interval share one assignment.
    pub fn is_too_early(&self, context: &Context<'_>) -> bool {
        let interval = millis(context.settings.membership(self.kind).assignment_interval);
        let elapsed = context.wall.0.saturating_sub(self.timestamp.0);
        // A timestamp in the future comes from another clock, and must not stop assignments for long.
        let elapsed = if self.kind == Kind::Share { elapsed.saturating_abs() } else { elapsed };
        self.timestamp.0 != 0 && (0..i64::from(interval)).contains(&elapsed)
    }

    pub fn is_due(&self, context: &Context<'_>, group_epoch: i32) -> bool {
        self.is_needed(group_epoch) && !self.is_too_early(context)
    }

    /// Runs an assignor for an epoch. Returns `None` if it is left to a job.
    pub fn compute<R: Any + Send + Sync>(
        &mut self,
        context: &Context<'_>,
        epoch: i32,
        is_large: bool,
        assign: impl FnOnce() -> R + Send + 'static,
        out: &mut Outcome,
    ) -> Option<R> {
        if !is_large || !context.settings.membership(self.kind).offload_assignor {
            return Some(assign());
        }
        self.job = Some(epoch);
        out.jobs.push(Job::new(assign));
        None
    }

    /// Ends the job, and returns whether its result for `epoch` counts. It does even if the group has
    /// a newer epoch by now, so a group that keeps changing makes progress.
    pub fn finish_job(&mut self, epoch: i32, group_epoch: i32) -> bool {
        self.job = None;
        self.epoch < epoch && epoch <= group_epoch
    }

    /// Writes the targets that have changed and their epoch, and returns the number of the former.
    /// `sender` is the id of a member that this decision changes, with the id that it had before.
    pub fn write(
        &self,
        context: &Context<'_>,
        epoch: i32,
        targets: &mut dyn Iterator<Item = (&Arc<str>, &T)>,
        sender: Option<(&str, Option<&str>)>,
        out: &mut Outcome,
    ) -> usize {
        let before = out.records.len();
        for (id, target) in targets {
            let stored_id = sender.filter(|it| *it.0 == **id).map_or(Some(&**id), |it| it.1);
            if stored_id.and_then(|id| self.get(id)) != Some(target) {
                out.records.push((self.record)(id, target));
            }
        }
        let changed = out.records.len() - before;
        out.records.push(Entry::target_epoch(self.kind, epoch, context.wall));
        changed
    }

    /// Declares the targets valid for the epoch `next`, if they are for the group's present one.
    pub fn carry_over(&self, group_epoch: i32, next: i32, out: &mut Outcome) {
        if self.epoch >= group_epoch {
            out.records.push(Entry::target_epoch(self.kind, next, self.timestamp));
        }
    }

    /// The record for a group without members, whose next member need not wait for the interval.
    pub fn empty_record(&self, epoch: i32) -> Entry {
        Entry::target_epoch(self.kind, epoch, Timestamp(0))
    }
}
