//! Where a topic ended at one moment, so that a wait can leave out the records of earlier tests.
//!
//! The caller keeps a mark as text, so it needs no memory here, and holds on any node and after a restart.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_broker::faults::actions::catch_up;
use ottla_broker::seed::end_of_seed;
use ottla_groups::Quoted;
use ottla_metadata::cluster::{ClusterImage, Topic};
use ottla_security::acl::ResourceType;
use ottla_system::sys::clock::{sleep, within};
use ottla_types::{TopicId, parse_uuid, uuid_text};

use crate::report::counts::Counter;
use crate::report::{Inspector, WaitFailure, partitions};

/// Between two queries for the partitions whose leaders have not responded.
const PAUSE: Duration = Duration::from_millis(20);
/// In place of the end of such a partition.
const UNKNOWN: &str = "unknown";

/// As text, `TOPIC:ID:END.END…`. The libraries rely only on the first part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    topic: String,
    /// Nil if the topic did not exist.
    id: TopicId,
    /// By partition.
    ends: Vec<Option<i64>>,
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |end: &Option<i64>| end.map_or_else(|| UNKNOWN.to_owned(), |it| it.to_string());
        let ends = Vec::from_iter(self.ends.iter().map(text)).join(".");
        write!(f, "{}:{}:{ends}", self.topic, uuid_text(self.id))
    }
}

impl Mark {
    /// Creates a mark with an offset for each partition.
    pub fn new(topic: &Topic, ends: impl Iterator<Item = i64>) -> Self {
        Self { topic: topic.name.to_string(), id: topic.id, ends: ends.map(Some).collect() }
    }

    /// Accepts only a mark from which the records of `topic` can be counted exactly.
    pub fn parse(text: &str, topic: &str) -> Result<Self, String> {
        let end = |text: &str| match text {
            UNKNOWN => Some(None),
            _ => text.parse().ok().filter(|it| *it >= 0).map(Some),
        };
        let parse = || {
            let (id, ends) = text.strip_prefix(topic)?.strip_prefix(':')?.split_once(':')?;
            let ends = ends.split_terminator('.').map(end).collect::<Option<_>>()?;
            Some(Self { topic: topic.to_owned(), id: parse_uuid(id)?, ends })
        };
        let mark = parse()
            .ok_or_else(|| format!("{} is not a mark of topic {}.", Quoted(text), Quoted(topic)))?;
        mark.complete()
    }

    /// The offset from which a partition counts. All that is newer than the mark counts whole.
    pub fn first_new(&self, parts: &BrokerParts, image: &ClusterImage, partition: i32) -> i64 {
        let is_same = image.topic(&self.topic).is_some_and(|it| it.id == self.id);
        let end = self.ends.get(partition as usize).copied().flatten().filter(|_| is_same);
        // What a reset has loaded again since the mark is not new.
        let seeded = end_of_seed(parts, image, &self.topic, partition).map_or(0, |it| it.0);
        end.unwrap_or(0).max(seeded)
    }

    fn complete(self) -> Result<Self, String> {
        let Some(index) = self.ends.iter().position(Option::is_none) else { return Ok(self) };
        Err(format!("No leader of {}-{index} responded when its end was marked.", self.topic))
    }
}

impl Inspector<'_> {
    /// The topic need not exist.
    pub async fn mark(&self, topic: &str, timeout: Duration) -> Result<Mark, WaitFailure> {
        if !(self.may_describe)(ResourceType::Topic, topic) {
            return Err(WaitFailure::Forbidden);
        }
        let absent = || Mark { topic: topic.to_owned(), id: TopicId::nil(), ends: Vec::new() };
        let mark = self.ask_for_ends(Some(topic), timeout).await.pop().unwrap_or_else(absent);
        mark.complete().map_err(WaitFailure::TimedOut)
    }

    /// Of all topics that have had records, and that the user may describe. A partition without a
    /// leader spoils only the mark of its own topic, which most tests never use.
    pub async fn marks(&self, timeout: Duration) -> Vec<Mark> {
        let mut marks = self.ask_for_ends(None, timeout).await;
        marks.retain(|it| it.ends.iter().any(|end| *end != Some(0)));
        marks
    }

    async fn ask_for_ends(&self, only: Option<&str>, timeout: Duration) -> Vec<Mark> {
        let deadline = self.parts.clock.monotonic() + timeout;
        // A topic that this node does not know yet would count whole.
        within(timeout, catch_up(self.parts)).await;
        loop {
            let image = Arc::clone(&self.parts.image.borrow());
            let topics = Vec::from_iter(image.topics.values().filter(|it| {
                only.is_none_or(|name| name == &*it.name)
                    && (self.may_describe)(ResourceType::Topic, &it.name)
            }));
            // A count from beyond the end reads nothing, and still returns the end.
            let ranges = |name| partitions(&image, name).into_iter().map(|it| (it, i64::MAX));
            let all = topics.iter().flat_map(|it| ranges(&it.name)).collect();
            let counts = Counter::default().count(self, &image, all, &self.absent).await;

            let (mut marks, mut is_worth_waiting) = (Vec::new(), false);
            for topic in &topics {
                let mut ends = Vec::new();
                for range in ranges(&topic.name) {
                    let end = counts.get(&range).map(|it| it.log_end);
                    // A leader that is new or has just died is a matter of moments. A partition
                    // without any can stay so, and must not delay the start of each test.
                    let is_led = topic.partition(range.0.1).is_some_and(|it| it.leader.is_some());
                    is_worth_waiting |= end.is_none() && (is_led || only.is_some());
                    ends.push(end);
                }
                marks.push(Mark { topic: topic.name.to_string(), id: topic.id, ends });
            }
            if !is_worth_waiting || self.parts.clock.monotonic() >= deadline {
                return marks;
            }
            sleep(PAUSE).await;
        }
    }
}
