//! Finds the topics that match the regular expressions of members, always in a job. `[P]`
//!
//! A heartbeat starts the job for the expression of its own member, with that member's rights.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use indexmap::{IndexMap, IndexSet};
use ottla_protocol::messages::consumer_group_regular_expression_value::ConsumerGroupRegularExpressionValue;
use ottla_protocol::{ApiError, ErrorCode, Str};
use ottla_types::Offset;

use super::ConsumerGroup;
use super::subscriptions::TopicNames;
use super::update::epoch_record;
use crate::pattern::{self, Pattern};
use crate::{Context, Entry, Job, Outcome, Quoted};

/// Topics that are created within this time are found together.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// Further expressions of a group wait for a later heartbeat.
const MAX_RUNNING_JOBS: usize = 16;

/// The topics that a client may describe.
pub trait TopicFilter: Debug + Send + Sync {
    /// True if the client may know of this topic.
    fn allows(&self, topic: &str) -> bool;
}

/// What was resolved since the group was loaded.
#[derive(Debug, Default)]
pub struct Resolver {
    running: IndexSet<Arc<str>>,
    /// When each expression was last resolved, and the offset of the topics at that time.
    resolved: IndexMap<Arc<str>, (Duration, Offset)>,
}

/// The result of a job.
pub struct Resolution {
    regex: Arc<str>,
    offset: Offset,
    topics: TopicNames,
}

pub fn validate(regex: &str) -> Result<(), ApiError> {
    pattern::validate(regex).map_err(|error| {
        // Strings of messages have at most 32,767 bytes, and this one may nearly have them.
        let regex = &regex[..regex.floor_char_boundary(4096)];
        let text =
            format!("SubscribedTopicRegex `{regex}` is not a valid regular expression: {error}.");
        ApiError::new(ErrorCode::InvalidRegularExpression, text)
    })
}

impl ConsumerGroup {
    /// Starts a job if the expression is new, or if topics or rights may have changed.
    pub(super) fn refresh_regex(
        &mut self,
        context: &Context<'_>,
        regex: &Arc<str>,
        filter: Option<&Arc<dyn TopicFilter>>,
        out: &mut Outcome,
    ) {
        let is_due = |(at, offset): &(Duration, Offset)| {
            let age = context.now.saturating_sub(*at);
            age >= context.settings.consumer.regex_refresh_interval
                || age >= MIN_REFRESH_INTERVAL && context.topics.created_at() > *offset
        };
        if regex.is_empty()
            || !self.resolver.resolved.get(regex).is_none_or(is_due)
            || self.resolver.running.len() >= MAX_RUNNING_JOBS
            || !self.resolver.running.insert(regex.clone())
        {
            return;
        }
        let (regex, filter, topics) = (regex.clone(), filter.cloned(), context.topics.clone());
        out.jobs.push(Job::matching(move || {
            // An expression that only Kafka accepts matches nothing.
            let pattern = Pattern::new(&regex).ok();
            let names = topics.iter().map(|topic| &topic.name).filter(|name| {
                pattern.as_ref().is_some_and(|pattern| pattern.is_match(name))
                    && filter.as_ref().is_none_or(|filter| filter.allows(name))
            });
            let names = Arc::new(names.cloned().collect());
            Resolution { regex, offset: topics.offset(), topics: names }
        }));
    }

    pub(super) fn regex_resolved(
        &mut self,
        context: &Context<'_>,
        resolution: &Resolution,
        out: &mut Outcome,
    ) {
        let Resolution { regex, offset, topics } = resolution;
        if !self.resolver.running.swap_remove(regex) || self.subscriptions.subscribers(regex) == 0 {
            return;
        }
        self.resolver.resolved.insert(regex.clone(), (context.now, *offset));
        let old = self.subscriptions.matches(regex);
        if old == Some(topics) {
            return;
        }
        let value = ConsumerGroupRegularExpressionValue {
            topics: topics.iter().map(Str::from).collect(),
            version: offset.0,
            timestamp: context.wall.0,
            ..Default::default()
        };
        out.records.push(Entry::ConsumerRegex(regex.clone(), Some(value)));
        let (group, count) = (Quoted(&self.id), topics.len());
        out.notices.push(format!("Group {group}: {count} topics match {}", Quoted(regex)));
        // Others must get what a member had from its previous expression.
        let has_target = |id: &str| self.target.get(id).is_some_and(|target| !target.is_empty());
        let mut subscribers = self.members.iter().filter(|(_, it)| it.metadata.regex == *regex);
        if old.is_some() || count > 0 || subscribers.any(|(id, _)| has_target(id)) {
            let hash = self.subscriptions.hash(context.topics, old.as_slice(), Some(topics));
            out.records.push(epoch_record(self.next_epoch(), hash));
        }
    }

    pub(super) fn forget_unused_regex(&mut self, regex: &str) {
        if self.subscriptions.subscribers(regex) == 0 {
            self.resolver.resolved.swap_remove(regex);
        }
    }
}
