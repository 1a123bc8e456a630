//! Hints and refusals as users get them, and the list of the latest.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::cluster::ClusterImage;
use ottla_protocol::ErrorCode;
use ottla_security::acl::ResourceType;
use ottla_types::{Timestamp, TopicPartition};

use super::Recorder;
use super::budget::{IN_USE, Keep, Weigh};

/// Readers get so many hints, and as many refusals.
const LISTED: usize = 200;
/// A hint that recurs within this time is not logged again.
const HINT_LASTS: Duration = Duration::from_secs(60);
/// A refusal that recurs within this time is a retry, and only counted.
const RETRY_WITHIN: Duration = Duration::from_secs(2);

pub type Resource = (ResourceType, Arc<str>);

#[derive(Clone, Debug)]
pub struct Finding {
    /// The name of the rule, or of the error.
    pub kind: &'static str,
    /// One line.
    pub text: String,
    pub client_id: Option<Arc<str>>,
    /// The member that it is about. Each restart of a client has another.
    pub member: Option<Arc<str>>,
    /// All that the text names. A reader needs the right to describe each.
    pub resources: Vec<Resource>,
    /// When it has last occurred.
    pub time: Timestamp,
    pub count: u64,
    /// Healthy applications give this hint, too, so the log leaves it out.
    pub is_only_on_request: bool,
    pub cause: Cause,
}

/// A `Cause` says how to find out whether a finding still holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Something has happened, and only its recurrence shows that it was not corrected.
    Event,
    /// The finding is reported again every second or so, as long as it holds.
    Watched,
    /// Its group is still among these offsets, the last of which is the record that it does not commit.
    Uncommitted(TopicPartition, RangeInclusive<i64>),
    /// Its group has not gone back before this offset, where it began with or without a commit.
    Skipped { partition: TopicPartition, offset: i64, is_committed: bool },
    /// This partition has these numbers of replicas in sync, and of replicas that it requires.
    TooFewInSync { partition: TopicPartition, in_sync: usize, min: usize },
    /// Its topic has this limit for the size of a batch.
    TooLarge(u64),
    /// Its topic does not exist, and the cluster has this number of brokers.
    TooFewBrokers(usize),
    /// All of its topics exist.
    ExistingTopics,
    /// Its cause has gone. If the same state returns, that says nothing about the client.
    Ended,
}

impl Finding {
    pub fn new(kind: &'static str, client_id: Option<&Arc<str>>, text: String) -> Self {
        let client_id = client_id.cloned();
        Self {
            kind,
            text,
            client_id,
            member: None,
            resources: Vec::new(),
            time: Timestamp::NONE,
            count: 1,
            is_only_on_request: false,
            cause: Cause::Event,
        }
    }

    #[must_use]
    pub fn caused_by(self, cause: Cause) -> Self {
        Self { cause, ..self }
    }

    /// Returns the names of its topics, or of its other resources of one type.
    pub fn names(&self, kind: ResourceType) -> impl Iterator<Item = &Arc<str>> {
        self.resources.iter().filter(move |it| it.0 == kind).map(|it| &it.1)
    }

    #[must_use]
    pub fn only_on_request(self, is_only_on_request: bool) -> Self {
        Self { is_only_on_request, ..self }
    }

    pub fn to_json(&self) -> serde_json::Value {
        let first = |wanted| self.names(wanted).next().map(|it| &**it);
        serde_json::json!({
            "kind": self.kind,
            "text": self.text,
            "time_ms": self.time.0,
            "count": self.count,
            "client_id": self.client_id.as_deref(),
            "topic": first(ResourceType::Topic),
            "group": first(ResourceType::Group),
        })
    }

    #[must_use]
    pub fn about(mut self, kind: ResourceType, name: &Arc<str>) -> Self {
        self.resources.push((kind, Arc::clone(name)));
        self
    }

    /// Returns true if a client has only looked for a topic before it was created. Clients then ask again.
    pub fn is_early_lookup(&self, image: &ClusterImage) -> bool {
        self.kind == ErrorCode::UnknownTopicOrPartition.name()
            && self.text.starts_with("Metadata ")
            && matches!(&self.resources[..], [(ResourceType::Topic, name)] if image.topic(name).is_some())
    }

    /// True if they differ at most in their evidence, such as a partition or a size.
    fn has_same_subject(&self, other: &Self) -> bool {
        (self.kind, &self.client_id, &self.member, &self.resources)
            == (other.kind, &other.client_id, &other.member, &other.resources)
            && (self.client_id.is_some() || self.text == other.text)
    }
}

impl Weigh for Finding {
    fn weigh(&self) -> usize {
        let names =
            self.resources.iter().map(|it| &it.1).chain(&self.client_id).chain(&self.member);
        size_of::<Self>() + self.text.weigh() + names.map(Weigh::weigh).sum::<usize>()
    }
}

/// With monotonic times, the oldest first.
type List = VecDeque<(Duration, Finding)>;

#[derive(Debug, Default)]
pub(super) struct Findings {
    hints: List,
    refusals: List,
}

impl Findings {
    pub fn retain(&mut self, keep: Keep<'_>) {
        for list in [&mut self.hints, &mut self.refusals] {
            list.retain(|(used, finding)| keep(*used + IN_USE, finding.weigh()));
        }
    }
}

fn since(list: &List, time: Timestamp) -> Vec<Finding> {
    list.iter().map(|it| &it.1).filter(|it| it.time >= time).cloned().collect()
}

impl Recorder {
    /// True if it is new.
    pub fn add_hint(&self, hint: Finding) -> bool {
        self.add_finding(
            &mut self.findings.lock().hints,
            hint,
            HINT_LASTS,
            Finding::has_same_subject,
        )
    }

    /// Notes that the cause of a hint has gone, unless the hint has recurred since it was read.
    pub fn end_hint(&self, hint: &Finding) {
        let hints = &mut self.findings.lock().hints;
        let is_same = |it: &Finding| it.time == hint.time && it.has_same_subject(hint);
        if let Some((_, listed)) = hints.iter_mut().find(|it| is_same(&it.1)) {
            listed.cause = Cause::Ended;
        }
    }

    pub fn add_refusal(&self, refusal: Finding) {
        let is_same = |a: &Finding, b: &Finding| a.text == b.text;
        self.add_finding(&mut self.findings.lock().refusals, refusal, RETRY_WITHIN, is_same);
    }

    /// Those that have occurred at that time or later, the oldest first.
    pub fn hints(&self, time: Timestamp) -> Vec<Finding> {
        since(&self.findings.lock().hints, time)
    }

    pub fn refusals(&self, time: Timestamp) -> Vec<Finding> {
        since(&self.findings.lock().refusals, time)
    }

    /// Replaces the same one of the last `window`, and counts it. True if there was none.
    fn add_finding(
        &self,
        list: &mut List,
        new: Finding,
        window: Duration,
        is_same: fn(&Finding, &Finding) -> bool,
    ) -> bool {
        let now = self.clock.monotonic();
        let same = list.iter().rposition(|(time, old)| now <= *time + window && is_same(old, &new));
        let count = same.map_or(0, |at| list[at].1.count) + 1;
        let oldest = (list.len() == LISTED).then_some(0);
        let removed = same.or(oldest).and_then(|at| list.remove(at));
        self.budget.charge(removed.map_or(0, |it| it.1.weigh()), new.weigh());
        list.push_back((now, Finding { time: self.clock.wall(), count, ..new }));
        same.is_none()
    }
}
