//! Waits for a [`Condition`]: gathers its facts, checks them, and pauses.

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::GROUP_TOPIC;
use ottla_groups::Quoted;
use ottla_metadata::cluster::ClusterImage;
use ottla_security::acl::ResourceType;
use ottla_system::sys::clock::sleep;
use ottla_types::SortedSet;

use super::condition::{self, Condition};
use super::counts::Counter;
use super::state::{Group, PartitionName, Query, State};
use super::{Inspector, causes, coordinator_of, partitions};
use crate::Diagnostics;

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
    #[error("To know when consumers have begun, all brokers need ottla.hints.enable=true.")]
    NeedsHints,
    #[error(
        "The count must be at least 1, because a wait for 0 records would always succeed. To check \
         that a topic is empty, read it to its end."
    )]
    ZeroCount,
}

/// Why one check has not ended the wait.
pub(super) enum Unmet {
    NotYet(String),
    /// The next check can count on at once.
    Counting(String),
    Never(WaitFailure),
}

impl From<String> for Unmet {
    fn from(reason: String) -> Self {
        Self::NotYet(reason)
    }
}

impl Inspector<'_> {
    /// Checks at least once, and for the last time when the timeout has passed.
    pub async fn wait(&self, condition: &Condition, timeout: Duration) -> Result<(), WaitFailure> {
        if matches!(condition, Condition::Records(records) if records.count == 0) {
            return Err(WaitFailure::ZeroCount);
        }
        let reason = match self.until(condition, timeout).await {
            Err(WaitFailure::TimedOut(reason)) => reason,
            other => return other,
        };
        let seconds = timeout.as_secs_f32();
        let mut lines =
            vec![format!("Timed out after {seconds} s waiting until {condition}: {reason}.")];
        lines.extend(self.report(Some(condition)).await);
        Err(WaitFailure::TimedOut(lines.join("\n")))
    }

    /// Does the same as [`Self::wait`], but a timeout has only the reason, without a report.
    pub async fn until(&self, condition: &Condition, timeout: Duration) -> Result<(), WaitFailure> {
        let clock = &self.parts.clock;
        let start = clock.monotonic();
        let waited = || clock.monotonic().saturating_sub(start);
        let mut counter = Counter::default();
        loop {
            let (reason, pause) = match self.check(condition, &mut counter).await {
                Ok(()) => return Ok(()),
                Err(Unmet::Never(failure)) => return Err(failure),
                Err(Unmet::Counting(reason)) => (reason, MIN_PAUSE),
                Err(Unmet::NotYet(reason)) => (reason, waited() / PAUSE_DIVISOR),
            };
            let left = timeout.saturating_sub(waited());
            if left.is_zero() {
                return Err(WaitFailure::TimedOut(reason));
            }
            sleep(pause.clamp(MIN_PAUSE, MAX_PAUSE).min(left)).await;
        }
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
            Condition::Assigned { .. } if Diagnostics::of(self.parts).hints.is_none() => {
                return Err(Unmet::Never(WaitFailure::NeedsHints));
            }
            Condition::Assigned { group, members, .. } => (group, Some(*members)),
            Condition::Committed { group, .. } => (group, None),
            Condition::Records(records) => return records.check(self, &image, counter).await,
        };
        let group = self.group(&image, name).await?;
        let topics = condition.topics_of(&group);
        topics.iter().try_for_each(|topic| self.require(ResourceType::Topic, topic))?;
        let partitions = Vec::from_iter(topics.iter().flat_map(|it| partitions(&image, it)));

        if let Some(members) = members {
            condition::is_assigned(&group, members, &partitions)
                .map_err(|reason| self.explain(reason, &group, None))?;
            if let Some(topic) = topics.iter().find(|it| image.topic(it).is_none()) {
                return Err(format!("its topic {} does not exist", Quoted(topic)).into());
            }
            if partitions.iter().all(|it| group.commit(it).is_some()) {
                return Ok(());
            }
            let nodes = self.reads(&image, &topics, false).await;
            if nodes.lacks_activity {
                return Err(Unmet::Never(WaitFailure::NeedsHints));
            }
            return Ok(condition::is_positioned(&group, &topics, &nodes)?);
        }
        // While it rebalances, a new member's topics are not known.
        if condition.topic().is_none() && !matches!(&*group.state, "Stable" | "Empty") {
            return Err(self.explain(format!("it is in the state {}", group.state), &group, None));
        }
        let nodes = match partitions.iter().filter(|it| group.commit(it).is_some()).count() {
            // Without any commit, the records that it has skipped are likely the awaited ones.
            committed if committed == 0 || committed == partitions.len() => State::default(),
            _ => self.reads(&image, &topics, true).await,
        };
        drop(topics);
        let group = condition::without_skipped(group, &nodes, self.since);
        // The ends are read after the offsets, or a record in between could be overlooked.
        let ranges = partitions.iter().map(|it| (it.clone(), group.offset(it))).collect();
        let counts = counter.count(self, &image, ranges, &[]).await;
        condition::is_committed(&group, &partitions, &counts).map_err(|reason| {
            self.explain(reason, &group, condition::first_unread(&group, &partitions, &counts))
        })
    }

    /// Adds the member that is the likely cause.
    fn explain(&self, reason: String, group: &Group, unread: Option<&PartitionName>) -> Unmet {
        Unmet::NotYet(match causes::of(group, unread, self.since) {
            Some(cause) => format!("{reason}. {}", cause.trim_end_matches('.')),
            None => reason,
        })
    }

    /// Asks not only the leaders: any node can coordinate another group with the same client id.
    async fn reads(
        &self,
        image: &ClusterImage,
        topics: &SortedSet<&str>,
        with_closed: bool,
    ) -> State {
        let query =
            Query::Reads { topics: topics.iter().map(ToString::to_string).collect(), with_closed };
        let queries = image.unfenced_brokers().map(|it| (it.id, query.clone())).collect();
        self.ask(image, queries).await.0
    }

    async fn group(&self, image: &ClusterImage, name: &str) -> Result<Group, String> {
        let query = coordinator_of(image, name).map(|id| (id, Query::Group(name.to_owned())));
        let (mut state, responded) = self.ask(image, Vec::from_iter(query)).await;
        let is_known =
            image.topic(GROUP_TOPIC).is_none() || (!responded.is_empty() && state.gaps.is_empty());
        match state.groups.pop() {
            Some(group) => Ok(group),
            None if is_known => Err("no consumer has joined it".to_owned()),
            None => Err("its coordinator does not respond".to_owned()),
        }
    }

    fn require(&self, kind: ResourceType, name: &str) -> Result<(), Unmet> {
        (self.may_describe)(kind, name).ok_or(Unmet::Never(WaitFailure::Forbidden))
    }
}
