//! Moves one member towards its target assignment. `[P]`
//!
//! A member first revokes what it has lost, in its old epoch. Then it enters the epoch of the
//! target, and gets each new partition as soon as no other member has it.

use super::ConsumerGroup;
use super::member::{Current, Held, Metadata, Partition};
use crate::Topics;
use crate::assignor::Assignment;
use crate::member::{JOINING, State};

/// The inputs of one step.
pub struct Step<'a> {
    pub group: &'a ConsumerGroup,
    pub topics: &'a Topics,
    pub metadata: &'a Metadata,
    pub current: &'a Current,
    pub target_epoch: i32,
    pub target: &'a Assignment,
    /// The partitions that the member says it has; `None` if they are unchanged.
    pub owned: Option<&'a Assignment>,
}

impl Step<'_> {
    /// The member's next state; `None` if it stays as it is.
    pub fn next(&self, has_new_subscription: bool) -> Option<Current> {
        let must_wait = match self.current.state {
            State::Stable => self.current.epoch == self.target_epoch,
            State::Unrevoked => self.owns_any(self.current.revoking.partitions()),
            State::Unreleased | State::Unknown => false,
        };
        let next = match must_wait {
            true if has_new_subscription => self.drop_unsubscribed()?,
            true => return None,
            false => self.follow_target(),
        };
        (next != *self.current).then_some(next)
    }

    fn owns_any(&self, mut partitions: impl Iterator<Item = Partition>) -> bool {
        self.owned.is_none_or(|owned| partitions.any(|(topic, index)| owned.contains(topic, index)))
    }

    /// Which partitions belong to subscribed topics. They come ordered by topic, so each topic is
    /// looked up once.
    fn subscription_filter(&self) -> impl FnMut(Partition) -> bool + '_ {
        let mut last = None;
        move |(id, _)| match last {
            Some((topic, is_subscribed)) if topic == id => is_subscribed,
            _ => {
                let includes = |name| self.group.subscriptions.includes(self.metadata, name);
                let is_subscribed = self.topics.by_id(id).is_some_and(|it| includes(&it.name));
                last = Some((id, is_subscribed));
                is_subscribed
            }
        }
    }

    /// A new subscription takes effect before the next target assignment.
    fn drop_unsubscribed(&self) -> Option<Current> {
        let mut is_subscribed = self.subscription_filter();
        let (kept, mut lost): (Vec<_>, Vec<_>) =
            self.current.assigned.iter().partition(|(partition, _)| is_subscribed(*partition));
        if lost.is_empty() {
            return None;
        }
        lost.extend(self.current.revoking.iter());
        let (previous_epoch, assigned, revoking) =
            (self.current.epoch, kept.into(), Held::from(lost));
        let next = Current { previous_epoch, assigned, ..self.current.clone() };
        if self.owns_any(revoking.partitions()) {
            return Some(Current { state: State::Unrevoked, revoking, ..next });
        }
        Some(next)
    }

    fn follow_target(&self) -> Current {
        let current = self.current;
        let mut is_subscribed = self.subscription_filter();
        let target: Assignment = self.target.iter().filter(|it| is_subscribed(*it)).collect();
        let (mut assigned, lost): (Vec<_>, Vec<_>) = current
            .assigned
            .iter()
            .partition(|((topic, index), _)| target.contains(*topic, *index));
        if !lost.is_empty() && self.owns_any(lost.iter().map(|(partition, _)| *partition)) {
            return Current {
                epoch: current.epoch.max(JOINING),
                previous_epoch: current.epoch,
                state: State::Unrevoked,
                assigned: assigned.into(),
                revoking: lost.into(),
            };
        }
        let mut state = State::Stable;
        for partition in target.iter().filter(|it| !current.assigned.contains(*it)) {
            if self.group.owned.get(&partition) == 0 || current.revoking.contains(partition) {
                assigned.push((partition, self.target_epoch));
            } else {
                state = State::Unreleased;
            }
        }
        Current {
            epoch: self.target_epoch,
            previous_epoch: current.epoch,
            state,
            assigned: assigned.into(),
            revoking: Held::default(),
        }
    }
}
