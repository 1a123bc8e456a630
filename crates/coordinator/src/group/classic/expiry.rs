//! Timeouts of classic groups, also on demand, and failed appends. `[P]`

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_groups::{Expiry, Keeps, MemberIdentity, RETRY_DELAY, SilentMember};
use ottla_metadata::replicated::Now;
use ottla_protocol::ErrorCode;

use super::answers::refuse_join;
use super::member::Member;
use super::notices::{Cause, Reason};
use super::{ClassicConfig, ClassicGroup, ClassicGroupState, JoinTimer, Out};

impl ClassicGroup {
    /// Removes members whose session has expired, and ends phases whose time is over.
    pub fn expire(&mut self, now: Now, keeps: Keeps<'_>, config: &ClassicConfig, out: &mut Out) {
        let due = |deadline: Duration| deadline <= now.monotonic;
        self.pending_join.retain(|_, deadline| !due(*deadline));
        // A rebalance needs all members, and one that waits for its end sends no sign of life.
        if !self.members.values().any(Member::is_waiting) {
            for member in self.members.values_mut().filter(|member| due(member.deadline)) {
                let session_timeout = member.session_timeout;
                if keeps(SilentMember { id: &member.id, session_timeout, is_rebalancing: false }) {
                    member.deadline = now.monotonic + RETRY_DELAY;
                }
            }
        }
        let silent: Vec<Arc<str>> = self
            .members
            .values()
            .filter(|member| due(member.deadline) && (member.is_new || !member.is_waiting()))
            .map(|member| member.id.clone())
            .collect();
        for id in &silent {
            self.dismiss(id, Cause::SessionExpired.of(id), out);
        }
        let all_joined = self.state == ClassicGroupState::PreparingRebalance && self.all_joined();
        if let Some(id) = silent.first()
            && matches!(
                self.state,
                ClassicGroupState::Stable | ClassicGroupState::CompletingRebalance
            )
        {
            self.prepare_rebalance(now, Cause::SessionExpired.of(id), config, out);
        } else if all_joined && (!self.was_empty || self.members.is_empty()) {
            self.complete_join(now, out);
        }
        if let Some(timer) = self.join_timer.filter(|timer| due(timer.deadline)) {
            self.join_phase_is_over(now, timer, config, out);
        }
        if self.sync_deadline.is_some_and(due) {
            self.sync_phase_is_over(now, config, out);
        }
    }

    /// Its members, in the order in which they have joined.
    pub fn identities(&self) -> Vec<MemberIdentity> {
        let members = self.members.values().map(|member| MemberIdentity {
            id: member.id.clone(),
            instance: member.instance_id.clone(),
            client: member.client_id.clone(),
        });
        members.collect()
    }

    /// Lets the sessions of these members expire now, even while they wait for an answer.
    pub fn expire_members(
        &mut self,
        now: Now,
        ids: &[Arc<str>],
        expiry: Expiry,
        config: &ClassicConfig,
        out: &mut Out,
    ) {
        let cause = match expiry {
            Expiry::Session => Cause::SessionExpired,
            Expiry::Connection => Cause::Disconnected,
            Expiry::Rejoin => Cause::GaveUpId,
        };
        for id in ids {
            self.dismiss(id, cause.of(id), out);
        }
        if let Some(id) = ids.first() {
            self.rebalance_or_complete(now, cause.of(id), config, out);
        }
    }

    /// Makes the members join again, unless they must already.
    pub fn rebalance(&mut self, now: Now, config: &ClassicConfig, out: &mut Out) {
        self.rebalance_or_complete(now, Reason::Requested, config, out);
    }

    /// The first rebalance is delayed while new members join.
    fn join_phase_is_over(
        &mut self,
        now: Now,
        timer: JoinTimer,
        config: &ClassicConfig,
        out: &mut Out,
    ) {
        match timer.initial {
            Some((delay, rest)) if self.new_member_added && !rest.is_zero() => {
                self.new_member_added = false;
                let next = config.initial_rebalance_delay.min(rest);
                self.join_timer = Some(JoinTimer {
                    deadline: now.monotonic + next,
                    initial: Some((next, rest.saturating_sub(delay))),
                });
            }
            _ => self.complete_join(now, out),
        }
    }

    /// Removes members that joined but did not sync in time.
    fn sync_phase_is_over(&mut self, now: Now, config: &ClassicConfig, out: &mut Out) {
        self.sync_deadline = None;
        if !matches!(self.state, ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable)
        {
            return;
        }
        let late = std::mem::take(&mut self.pending_sync);
        for id in &late {
            self.dismiss(id, Cause::DidNotSync.of(id), out);
        }
        if let Some(id) = late.first() {
            self.prepare_rebalance(now, Cause::DidNotSync.of(id), config, out);
        }
    }

    /// The group could not be written to the log, so the generation fails.
    pub fn not_written(
        &mut self,
        now: Now,
        error: ErrorCode,
        config: &ClassicConfig,
        out: &mut Out,
    ) {
        for member in self.members.values_mut() {
            member.assignment = Bytes::new();
            if self.generation == 0
                && let Some(ticket) = member.joining.take()
            {
                out.answers.push(refuse_join(ticket, &member.id, error));
            }
        }
        if self.state == ClassicGroupState::Stable {
            self.prepare_rebalance(now, Reason::NotWritten(error), config, out);
        }
    }
}
