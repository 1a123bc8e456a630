//! Runs the decisions of consumer, share and streams groups, and changes the kind of an id. `[P]`
//!
//! A group that a decision creates is staged, and takes its place when its first record is replayed.
//! So a refused append leaves the id as it was.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use ottla_groups::consumer::ConsumerGroup;
use ottla_groups::{Context, Kind, ModernGroup, Outcome, Part, Quoted};
use ottla_metadata::replicated::{Decision, Notice, Now, Ticket};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::{Offset, Timestamp, TopicId};

use super::{Modern, OfKind};
use crate::group::classic::ClassicGroup;
use crate::group::command::{Answer, Effect, GroupEvent, JobDone, RunJob};
use crate::group::kind::Group;
use crate::group::records::{EntryRecord, GroupRecord};
use crate::group::{GroupMachine, Out, Slot};

/// How long a request waits for the jobs of its group.
const MAX_JOB_WAIT: Duration = Duration::from_secs(2);

/// Pause before a group whose records were refused handles a timeout again.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// What a command does if its group does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It creates the group, also in place of a classic one where Kafka allows that.
    Create,
    /// It fails, with an error that names the kind.
    Existing,
    /// It fails, with the error of Kafka's reads.
    Read,
}

/// A decision about a command to a group of the type `G`.
type Decide<'a, G> = &'a dyn Fn(&mut G, &Context<'_>, &mut Outcome) -> Result<Answer, ApiError>;

impl GroupMachine {
    /// Lets the group decide about a command, if it is of the kind `G`.
    pub fn update<G: OfKind>(
        &mut self,
        now: Now,
        ticket: Ticket,
        id: &Arc<str>,
        access: Access,
        decide: Decide<'_, G>,
    ) -> Out {
        self.update_kind(now, ticket, id, G::KIND, access, &|group, context, outcome| {
            let group =
                (group as &mut dyn Any).downcast_mut().ok_or(ErrorCode::UnknownServerError)?;
            decide(group, context, outcome)
        })
    }

    /// As [`Self::update`], for a decision that all kinds can make.
    pub fn update_kind(
        &mut self,
        now: Now,
        ticket: Ticket,
        id: &Arc<str>,
        kind: Kind,
        access: Access,
        decide: Decide<'_, dyn ModernGroup>,
    ) -> Out {
        let decided = self.try_update(now, id, kind, access, decide);
        self.arm(id);
        let (mut out, answer) =
            decided.unwrap_or_else(|error| (Decision::nothing(), Answer::Failed(error)));
        out.answers.push((ticket, answer));
        out
    }

    fn try_update(
        &mut self,
        now: Now,
        id: &Arc<str>,
        kind: Kind,
        access: Access,
        decide: Decide<'_, dyn ModernGroup>,
    ) -> Result<(Out, Answer), ApiError> {
        let metadata = self.environment.metadata();
        let context = metadata.context(now, id);
        let (mut out, mut outcome) = (Decision::nothing(), Outcome::default());
        let answer = if let Some(group) = self.modern(id).filter(|group| group.kind == kind) {
            decide(&mut *group.rules, &context, &mut outcome)?
        } else {
            let mut group = self.create(now, id, kind, access, &context, &mut outcome)?;
            let answer = decide(&mut *group.rules, &context, &mut outcome)?;
            if outcome.records.is_empty() {
                return Ok((out, answer));
            }
            if let Some(classic) = self.classic(id) {
                classic.refuse_waiting(ErrorCode::RebalanceInProgress, &mut out);
                out.records.push(classic.tombstone());
                out.notices.push(Notice::News(converted(id, Kind::Classic, kind)));
            }
            self.staged = Some((id.clone(), Group::Modern(group)));
            answer
        };
        self.conclude(now, id, outcome, &mut out);
        Ok((out, answer))
    }

    /// A new group for an id that has none of this kind, or Kafka's error.
    fn create(
        &self,
        now: Now,
        id: &Arc<str>,
        kind: Kind,
        access: Access,
        context: &Context<'_>,
        outcome: &mut Outcome,
    ) -> Result<Modern, ApiError> {
        let new = || Modern::new(kind, id, now.next_offset.0);
        let text = match (self.groups.get(id).map(|slot| &slot.group), access, kind) {
            (None, Access::Create, _) => return Ok(new()),
            (Some(Group::Classic(classic)), Access::Create, Kind::Consumer | Kind::Streams)
                if classic.validate_delete().is_ok() =>
            {
                return Ok(new());
            }
            (Some(Group::Classic(classic)), Access::Create, Kind::Consumer) => {
                let state = classic.to_state();
                let rules = ConsumerGroup::from_classic(id.clone(), &state, context, outcome)?;
                return Ok(Modern { rules: Box::new(rules), ..new() });
            }
            (Some(_), ..) => format!("Group {id} is not a {} group.", kind.name()),
            (None, Access::Existing, Kind::Consumer) => format!("Consumer group {id} not found."),
            (None, Access::Existing, Kind::Share) => format!("Share group {id} not found."),
            (None, Access::Existing, Kind::Streams) => format!("Streams group {id} not found."),
            (None, ..) => format!("Group {id} not found."),
        };
        Err(ApiError::new(ErrorCode::GroupIdNotFound, text))
    }

    pub fn modern(&mut self, id: &str) -> Option<&mut Modern> {
        self.group(id)?.as_modern()
    }

    /// Adds what a group has decided to the decision of the shard.
    fn conclude(&mut self, now: Now, id: &Arc<str>, outcome: Outcome, out: &mut Out) {
        let notices = outcome.steps.iter().chain(&outcome.notices).cloned().map(GroupEvent::Notice);
        let events = notices.chain(outcome.changes.into_iter().map(GroupEvent::Member));
        out.effects.extend(events.map(|it| Effect::Report(id.clone(), it)));
        out.notices.extend(outcome.steps.into_iter().map(Notice::Step));
        out.notices.extend(outcome.notices.into_iter().map(Notice::News));
        let staged = self.staged.as_mut().map(|(_, group)| group);
        let group = staged.or_else(|| self.groups.get_mut(id).map(|slot| &mut slot.group));
        let Some(group) = group.and_then(Group::as_modern) else { return };
        if let Some(downgrade) = outcome.downgrade {
            out.records.extend(group.tombstones(id));
            out.notices.push(Notice::News(converted(id, group.kind, Kind::Classic)));
            let classic = ClassicGroup::downgrade(id, now, downgrade, &self.config.classic, out);
            self.staged = Some((id.clone(), Group::Classic(classic)));
            return;
        }
        out.records.extend(outcome.records.into_iter().map(|entry| GroupRecord::entry(id, entry)));
        for job in outcome.jobs {
            group.running_jobs += 1;
            let (group, incarnation) = (id.clone(), group.incarnation);
            out.effects.push(Effect::RunJob(RunJob { group, incarnation, job }));
        }
    }

    /// Lets a group act without a request.
    fn act(
        &mut self,
        now: Now,
        id: &Arc<str>,
        out: &mut Out,
        act: &dyn Fn(&mut dyn ModernGroup, &Context<'_>, &mut Outcome),
    ) {
        let metadata = self.environment.metadata();
        let Some(group) = self.modern(id) else { return };
        let mut outcome = Outcome::default();
        act(&mut *group.rules, &metadata.context(now, id), &mut outcome);
        self.conclude(now, id, outcome, out);
        self.arm(id);
    }

    pub fn expire_modern(&mut self, now: Now, id: &Arc<str>) -> Out {
        let mut out = Decision::nothing();
        let environment = Arc::clone(&self.environment);
        self.act(now, id, &mut out, &|group, context, outcome| {
            group.expire(context, &|member| environment.keeps(id, member), outcome);
        });
        if out.records.is_empty() {
            // A timeout that stays due must not keep the shard busy.
            self.postpone(id, now.monotonic + Duration::from_millis(1));
            out.rests_on = self.groups.get(id).map(|slot| slot.written);
        }
        out
    }

    /// Tells share groups of deleted topics. The other kinds notice them at their next heartbeat.
    pub fn forget_topics(&mut self, now: Now, topics: &[TopicId], out: &mut Out) {
        let share = self.groups.iter().filter(|(_, slot)| slot.group.kind() == Kind::Share);
        for id in share.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.act(now, &id, out, &|group, context, outcome| {
                group.topics_deleted(context, topics, outcome);
            });
        }
    }

    pub fn job_done(&mut self, now: Now, ticket: Ticket, done: &JobDone) -> Out {
        let JobDone { group: id, incarnation, result } = done;
        let mut out = Decision::answer(ticket, Answer::Done(ErrorCode::None));
        if let Some(group) = self.modern(id).filter(|group| group.incarnation == *incarnation) {
            group.running_jobs = group.running_jobs.saturating_sub(1);
            self.act(now, id, &mut out, &|group, context, outcome| match result {
                Some(result) => group.job_done(context, result, outcome),
                None => group.interrupted(),
            });
        }
        if !self.has_jobs(id) {
            self.job_waiters.retain(|(_, group, ticket)| {
                if group == id {
                    out.answers.push((*ticket, Answer::Done(ErrorCode::None)));
                }
                group != id
            });
        }
        out
    }

    pub fn await_jobs(&mut self, now: Now, ticket: Ticket, id: Arc<str>) -> Out {
        if !self.has_jobs(&id) {
            return Decision::read(ticket, Answer::Done(ErrorCode::None));
        }
        self.job_waiters.push_back((now.monotonic + MAX_JOB_WAIT, id, ticket));
        Decision::nothing()
    }

    fn has_jobs(&mut self, id: &str) -> bool {
        self.modern(id).is_some_and(|group| group.running_jobs > 0)
    }

    /// Tells the groups of a decision that it was not appended.
    pub fn modern_not_written(&mut self, now: Now, decision: &Out) {
        for effect in &decision.effects {
            if let Effect::RunJob(job) = effect
                && let Some(group) = self.modern(&job.group)
            {
                group.running_jobs = group.running_jobs.saturating_sub(1);
            }
        }
        let mut last = None;
        for record in &decision.records {
            if let GroupRecord::Entry(record) = record
                && last.replace(&record.group) != Some(&record.group)
                && let Some(group) = self.modern(&record.group)
            {
                group.rules.interrupted();
                self.arm(&record.group);
                self.postpone(&record.group, now.monotonic + RETRY_DELAY);
            }
        }
    }

    /// Applies a record. While the shard loads there are no groups yet, only their histories.
    pub fn replay_entry(&mut self, offset: Offset, record: &EntryRecord) {
        let EntryRecord { group: id, entry, .. } = record;
        let key = entry.key();
        if !entry.is_tombstone() {
            self.install_staged(id, key.kind, offset);
        }
        let ends_group = key.part == Part::Group && entry.is_tombstone();
        if ends_group {
            self.offsets.remove_group(id);
        }
        let Some(group) = self.modern(id).filter(|group| group.kind == key.kind) else { return };
        group.replay(entry);
        if ends_group && group.keys.is_empty() {
            self.forget(id);
            if self.offsets.has_group(id) {
                self.groups.insert(
                    id.clone(),
                    Slot::new(Group::simple(id.clone(), Timestamp::NONE), offset),
                );
            }
        } else if key.part == Part::Group && !entry.is_tombstone() {
            self.environment.count_rebalance(key.kind);
        }
    }
}

/// The log line about a change of kind.
fn converted(id: &str, from: Kind, to: Kind) -> String {
    format!("Converted group {} from {} to {}", Quoted(id), from.name(), to.name())
}

impl Modern {
    /// Begins a decision in which a classic group takes over the id of this empty group.
    pub fn yield_to_classic(&self, id: &Arc<str>) -> Out {
        let notices = vec![Notice::News(converted(id, self.kind, Kind::Classic))];
        Decision { records: self.tombstones(id), notices, ..Decision::nothing() }
    }
}
