//! Waits for a [`Condition`]: gathers its facts, checks them, and pauses.

use std::sync::Arc;
use std::time::Duration;

use ottla_groups::Quoted;

use super::condition::{self, Condition};
use super::counts::Counter;
use super::state::{Group, Query};
use super::{Inspector, coordinator_of, partitions};
use crate::broker::authorizer::ResourceType;
use crate::cluster::ClusterImage;
use crate::coordinator::GROUP_TOPIC;
use crate::sys::clock::sleep;
use crate::types::SortedSet;

pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait over HTTP.
pub const MAX_TIMEOUT: Duration = Duration::from_secs(300);

/// The pause between two checks is this part of the time waited, within the next two.
const PAUSE_DIVISOR: u32 = 20;
const MIN_PAUSE: Duration = Duration::from_millis(2);
const MAX_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, thiserror::Error)]
pub enum WaitFailure {
    /// With the reason and the report.
    #[error("{0}")]
    TimedOut(String),
    #[error("This wait needs the right Describe on its group and its topics.")]
    Forbidden,
}

/// Why one check has not ended the wait.
enum Unmet {
    NotYet(String),
    /// The next check can count on at once.
    Counting(String),
    Forbidden,
}

impl From<String> for Unmet {
    fn from(reason: String) -> Self {
        Self::NotYet(reason)
    }
}

impl Inspector<'_> {
    /// Checks at least once, and for the last time when the timeout has passed.
    pub async fn wait(&self, condition: &Condition, timeout: Duration) -> Result<(), WaitFailure> {
        let clock = &self.parts.clock;
        let start = clock.monotonic();
        let waited = || clock.monotonic().saturating_sub(start);
        let mut counter = Counter::default();
        let reason = loop {
            let (reason, pause) = match self.check(condition, &mut counter).await {
                Ok(()) => return Ok(()),
                Err(Unmet::Forbidden) => return Err(WaitFailure::Forbidden),
                Err(Unmet::Counting(reason)) => (reason, MIN_PAUSE),
                Err(Unmet::NotYet(reason)) => (reason, waited() / PAUSE_DIVISOR),
            };
            let left = timeout.saturating_sub(waited());
            if left.is_zero() {
                break reason;
            }
            sleep(pause.clamp(MIN_PAUSE, MAX_PAUSE).min(left)).await;
        };
        let seconds = timeout.as_secs_f32();
        let mut lines =
            vec![format!("Timed out after {seconds} s waiting until {condition}: {reason}.")];
        lines.extend(self.report(Some(condition)).await);
        Err(WaitFailure::TimedOut(lines.join("\n")))
    }

    async fn check(&self, condition: &Condition, counter: &mut Counter) -> Result<(), Unmet> {
        let image = Arc::clone(&self.parts.image.borrow());
        if let Some(group) = condition.group() {
            self.require(ResourceType::Group, group)?;
        }
        if let Some(topic) = condition.topic() {
            self.require(ResourceType::Topic, topic)?;
            image.topic(topic).ok_or_else(|| format!("there is no topic {}", Quoted(topic)))?;
        }
        let (name, members) = match condition {
            Condition::Assigned { group, members, .. } => (group, Some(*members)),
            Condition::Committed { group, .. } => (group, None),
            Condition::Records { topic, count } => {
                let partitions = partitions(&image, topic);
                let ranges = partitions.iter().map(|it| (it.clone(), 0)).collect();
                let counts = counter.count(self, &image, ranges, &[]).await;
                let is_counting = counts.values().any(|it| !it.is_complete() && it.next > it.from);
                let unmet = if is_counting { Unmet::Counting } else { Unmet::NotYet };
                return condition::has_records(*count, &partitions, &counts).map_err(unmet);
            }
        };
        let (group, lacks_activity) = self.group(&image, name).await?;
        let topics = condition.topics_of(&group);
        topics.iter().try_for_each(|topic| self.require(ResourceType::Topic, topic))?;
        let partitions = Vec::from_iter(topics.iter().flat_map(|it| partitions(&image, it)));

        if let Some(members) = members {
            condition::is_assigned(&group, members, &partitions, lacks_activity)?;
            let uncommitted = partitions.iter().filter(|it| group.commit(it).is_none());
            let leaders: SortedSet<_> =
                uncommitted.filter_map(|it| image.partition(&it.0, it.1)?.leader).collect();
            let query = Query::Reads(topics.iter().map(ToString::to_string).collect());
            let queries = leaders.into_iter().map(|id| (id, query.clone())).collect();
            return Ok(condition::is_positioned(
                &group,
                &topics,
                &self.ask(&image, queries).await.0,
            )?);
        }
        // While it rebalances, a new member's topics are not known.
        if condition.topic().is_none() && !matches!(&*group.state, "Stable" | "Empty") {
            return Err(format!("it is in the state {}", group.state).into());
        }
        // The ends are read after the offsets, or a record in between could be overlooked.
        let ranges = partitions.iter().map(|it| (it.clone(), group.offset(it))).collect();
        let counts = counter.count(self, &image, ranges, &[]).await;
        Ok(condition::is_committed(&group, &partitions, &counts)?)
    }

    /// The group, and true if its coordinator does not note what clients do.
    async fn group(&self, image: &ClusterImage, name: &str) -> Result<(Group, bool), String> {
        let query = coordinator_of(image, name).map(|id| (id, Query::Group(name.to_owned())));
        let (mut state, responded) = self.ask(image, Vec::from_iter(query)).await;
        let is_known =
            image.topic(GROUP_TOPIC).is_none() || (!responded.is_empty() && state.gaps.is_empty());
        match state.groups.pop() {
            Some(group) => Ok((group, state.lacks_activity)),
            None if is_known => Err("no consumer has joined it".to_owned()),
            None => Err("its coordinator does not respond".to_owned()),
        }
    }

    fn require(&self, kind: ResourceType, name: &str) -> Result<(), Unmet> {
        (self.may_describe)(kind, name).then_some(()).ok_or(Unmet::Forbidden)
    }
}
