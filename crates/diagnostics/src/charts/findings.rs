//! The hints and refused requests on a page: each once, and none whose cause is known to have gone.

use ottla_broker::BrokerParts;
use ottla_config::topic::log_config;
use ottla_metadata::cluster::{ClusterImage, ConfigResource};
use ottla_security::acl::ResourceType::{Group, Topic};
use ottla_storage::log::LogConfig;
use ottla_types::{Sort as _, Timestamp, TopicPartition};
use serde::{Deserialize, Serialize};

use crate::Diagnostics;
use crate::recorder::{Cause, Finding};
use crate::report::local;
use crate::report::state::{PartitionName, Query};

/// A watched hint has ended if it was not reported for this time.
const WATCH_ENDS_MS: i64 = 5000;
/// A hint can be ahead of this node's metadata for this time.
const SETTLES_MS: i64 = 1000;
/// Any other finding is past if it has not recurred for this time.
const RECURS_WITHIN_MS: i64 = 60_000;

/// A hint or a refused request, as a page shows it.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Remark {
    kind: String,
    text: String,
    pub(super) time_ms: i64,
    /// It is 0 for a hint about a lasting state.
    count: u64,
    client_id: Option<String>,
    pub topic: Option<String>,
    pub group: Option<String>,
    is_refusal: bool,
    /// It has not recurred lately, so it may have been corrected.
    is_past: bool,
}

impl Remark {
    /// Returns `None` if the finding no longer holds.
    pub(super) async fn of(
        parts: &BrokerParts,
        finding: Finding,
        is_refusal: bool,
    ) -> Option<Self> {
        if Diagnostics::of(parts).recorder.is_of_predecessor(&finding, is_refusal) {
            return None;
        }
        let holds = check(parts, &finding).await;
        let age_ms = parts.clock.wall().0 - finding.time.0;
        // The other causes also end if a client is corrected, which the broker does not learn.
        let is_certain =
            matches!(finding.cause, Cause::Uncommitted(..) | Cause::TooFewInSync { .. });
        // These count how often the broker has looked.
        let is_counted = !matches!(finding.cause, Cause::Uncommitted(..) | Cause::Watched);
        let first = |kind| finding.names(kind).next().map(ToString::to_string);
        holds.then(|| Self {
            kind: finding.kind.into(),
            text: finding.text.clone(),
            time_ms: finding.time.0,
            count: if is_counted { finding.count } else { 0 },
            client_id: finding.client_id.as_deref().map(str::to_owned),
            topic: first(Topic),
            group: first(Group),
            is_refusal,
            is_past: !is_certain && age_ms > RECURS_WITHIN_MS,
        })
    }

    /// Returns true if they differ at most in their evidence, such as an offset or a size.
    fn repeats(&self, other: &Self) -> bool {
        (&self.kind, &self.client_id, &self.topic, &self.group)
            == (&other.kind, &other.client_id, &other.topic, &other.group)
            && self.is_refusal == other.is_refusal
            && (self.client_id.is_some() && !self.is_refusal || self.text == other.text)
    }
}

/// Ends the hints whose cause has gone, also while no page is open.
pub(super) async fn check_hints(parts: &BrokerParts) {
    for hint in Diagnostics::of(parts).recorder.hints(Timestamp(0)) {
        check(parts, &hint).await;
    }
}

/// Returns true if a finding still holds. A hint that does not is ended, so that it cannot come back.
async fn check(parts: &BrokerParts, finding: &Finding) -> bool {
    let age_ms = parts.clock.wall().0 - finding.time.0;
    let holds = holds(parts, finding, age_ms).await == Some(true);
    if !holds && age_ms >= SETTLES_MS && !matches!(finding.cause, Cause::Event | Cause::Ended) {
        Diagnostics::of(parts).recorder.end_hint(finding);
    }
    holds
}

/// Returns whether the state that a finding describes is unchanged, or `None` if its subject is gone.
async fn holds(parts: &BrokerParts, finding: &Finding, age_ms: i64) -> Option<bool> {
    let image = parts.image.borrow().clone();
    let (mut topics, group) = (finding.names(Topic), finding.names(Group).next());
    Some(match &finding.cause {
        Cause::Event => !finding.is_early_lookup(&image),
        Cause::Watched => age_ms < WATCH_ENDS_MS,
        Cause::Uncommitted(name, offsets) => {
            let log = parts.partitions.get(&name.topic, name.partition).ok()?.offsets();
            let is_stuck = |commit: Option<i64>| commit.is_none_or(|it| offsets.contains(&it));
            (log.log_start.0..log.high_watermark.0).contains(offsets.end())
                && commit_fits(parts, group?, name, is_stuck).await?
        }
        Cause::Skipped { partition, offset, is_committed } => {
            let skips = |commit: Option<i64>| commit.map_or(!is_committed, |it| it >= *offset);
            commit_fits(parts, group?, partition, skips).await.unwrap_or(!is_committed)
        }
        Cause::TooFewInSync { partition: name, in_sync, min } => {
            let partition = image.partition(&name.topic, name.partition)?;
            let setting = config_of(parts, &image, &name.topic)?.min_insync_replicas;
            let required = partition.replicas.len().min(setting.try_into().ok()?);
            (partition.isr.len(), required) == (*in_sync, *min)
        }
        Cause::TooLarge(limit) => {
            let config = config_of(parts, &image, topics.next()?)?;
            [config.max_message_bytes as u64, config.segment_bytes].contains(limit)
        }
        Cause::TooFewBrokers(brokers) => {
            image.brokers.len() == *brokers && topics.all(|name| image.topic(name).is_none())
        }
        Cause::ExistingTopics => topics.all(|name| image.topic(name).is_some()),
        Cause::Ended => false,
    })
}

/// Returns the latest of each subject with the count of all, the newest first.
pub(super) fn each_once(mut all: Vec<Remark>) -> Vec<Remark> {
    all.order_by_key(|it| std::cmp::Reverse(it.time_ms));
    let mut kept = Vec::<Remark>::new();
    for remark in all {
        match kept.iter_mut().find(|it| it.repeats(&remark)) {
            Some(latest) => latest.count = latest.count.saturating_add(remark.count),
            None => kept.push(remark),
        }
    }
    kept
}

fn config_of(parts: &BrokerParts, image: &ClusterImage, topic: &str) -> Option<LogConfig> {
    image.topic(topic)?;
    let overrides = image.settings(&ConfigResource::topic(topic)).cloned().unwrap_or_default();
    Some(log_config(&overrides, &parts.config.current()))
}

/// Tests a group's offset in a partition. Returns `None` if this node does not have the group, and true
/// if it cannot describe the group now.
async fn commit_fits(
    parts: &BrokerParts,
    group: &str,
    name: &TopicPartition,
    fits: impl FnOnce(Option<i64>) -> bool,
) -> Option<bool> {
    let state = Box::pin(local::respond(parts, Query::Group(group.to_owned()))).await;
    let name = PartitionName(name.topic.to_string(), name.partition);
    match state.groups.first() {
        Some(group) => Some(fits(group.commit(&name).map(|it| it.offset))),
        None => (!state.gaps.is_empty()).then_some(true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_of_a_subject_stands_for_all() {
        let remark = |time_ms, client: &str, text: &str, is_refusal: bool| Remark {
            client_id: Some(client.into()),
            text: text.into(),
            count: 2,
            time_ms,
            is_refusal,
            ..Remark::default()
        };
        let all = each_once(vec![
            remark(1, "a", "offset 1", false),
            remark(6, "a", "offset 2", false),
            remark(2, "b", "offset 1", false),
            remark(3, "a", "one reason", true),
            remark(4, "a", "another", true),
            remark(5, "a", "one reason", true),
        ]);
        let all = Vec::from_iter(all.iter().map(|it| (&*it.text, it.count)));
        assert_eq!(all, [("offset 2", 4), ("one reason", 4), ("another", 2), ("offset 1", 2)]);
    }
}
