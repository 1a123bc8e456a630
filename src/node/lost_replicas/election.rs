//! Finds leaders for partitions of which no replica is known to be complete, by comparing the logs.
//!
//! Any replica can be the only one with some acknowledged records, so all on registered brokers must
//! respond, until `ottla.unclean.recovery.timeout.ms` is over. The controller accepts the result only
//! if the partition has not changed and the chosen broker has not restarted in the meantime.

use std::time::Duration;

use tracing::{info, warn};

use super::log_ends::{self, LogEnds, Question, REQUEST_TIMEOUT, most_complete};
use super::selection::Selection;
use super::{Replica, allows_unclean_election, and_others, unmark};
use crate::broker::BrokerParts;
use crate::cluster::{ClusterImage, LeaderRecoveryState, PartitionRegistration};
use crate::config::keys;
use crate::controller::AlterPartition;
use crate::protocol::ErrorCode;
use crate::sys::clock::within;
use crate::types::{BrokerId, LeaderEpoch, Sort as _, SortedMap, TopicId};

/// Longest pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// A partition that waits for less than this is not worth a warning: nodes start one by one.
const FIRST_WARNING: Duration = Duration::from_secs(3);
/// Interval between warnings about partitions that stay without a leader.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// A partition without a leader.
struct Case<'a> {
    replica: &'a Replica,
    partition: &'a PartitionRegistration,
    /// For how long this broker has been active and seen it so.
    waited: Duration,
    /// How long absent replicas are waited for; `None` without a limit.
    limit: Option<Duration>,
}

/// Why a partition gets no leader now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    /// This broker is fenced or stops.
    Absent(BrokerId),
    /// This broker is active, but has not told the end of its log.
    Silent(BrokerId),
    /// This broker has the best log, but the controller does not support the request to elect it.
    NotElected(BrokerId),
}

/// The result of a comparison.
struct Choice<'a> {
    case: &'a Case<'a>,
    /// The replicas with the best log; the first is to lead.
    best: Vec<BrokerId>,
    /// A replica that was not compared.
    without: Option<BrokerId>,
}

/// Runs as long as the broker.
pub async fn run(parts: &BrokerParts) {
    let mut leaderless =
        Selection::new(parts.node_id, parts.image.subscribe(), |partition, node| {
            partition.leader.is_none() && (partition.replicas.len() > 1 || partition.is_lost(node))
        });
    let mut since = SortedMap::<(TopicId, i32, LeaderEpoch), Duration>::new();
    let mut next_warning = Duration::ZERO;
    while leaderless.update(RETRY_INTERVAL).await {
        let (image, now) = (&*leaderless.image, parts.clock.monotonic());
        let before = std::mem::take(&mut since);
        let own = image.broker(parts.node_id);
        if !own.is_some_and(|own| own.is_active() && own.incarnation_id == parts.incarnation_id) {
            continue;
        }
        let case = |(replica, partition): (_, _)| {
            let key = key(replica, partition);
            let begun =
                *since.entry(key).or_insert_with(|| before.get(&key).copied().unwrap_or(now));
            let limit = limit(parts, image, replica, partition);
            Case { replica, partition, waited: now.saturating_sub(begun), limit }
        };
        let cases: Vec<_> = leaderless.iter().map(case).collect();
        let mut waiting = attempt(parts, image, &cases).await;
        waiting.retain(|(_, case)| case.waited >= FIRST_WARNING);
        if !waiting.is_empty() && now >= next_warning {
            next_warning = now + WARNING_INTERVAL;
            warn_about(waiting);
        }
    }
}

fn key(replica: &Replica, partition: &PartitionRegistration) -> (TopicId, i32, LeaderEpoch) {
    (replica.topic_id, replica.name.partition, partition.leader_epoch)
}

fn limit(
    parts: &BrokerParts,
    image: &ClusterImage,
    replica: &Replica,
    partition: &PartitionRegistration,
) -> Option<Duration> {
    // The controller elects any other replica of such a topic by itself.
    if partition.is_lost(parts.node_id)
        && allows_unclean_election(parts, image, &replica.name.topic)
    {
        return Some(Duration::ZERO);
    }
    let millis = parts.config.current().get(keys::OTTLA_UNCLEAN_RECOVERY_TIMEOUT_MS);
    u64::try_from(millis).ok().map(Duration::from_millis)
}

impl Case<'_> {
    fn is_overdue(&self, grace: Duration) -> bool {
        self.limit.is_some_and(|limit| self.waited >= limit.saturating_add(grace))
    }

    /// The replicas on registered brokers that are active, or those that are not.
    fn replicas(&self, image: &ClusterImage, active: bool) -> Vec<BrokerId> {
        let registered = self.partition.replicas.iter().filter_map(|id| image.broker(*id));
        // The operator has taken back the reassignment that added it.
        let is_withdrawn = |id| {
            !active
                && self.partition.adding_replicas.contains(id)
                && self.partition.removing_replicas.contains(id)
        };
        registered
            .filter(|it| it.is_active() == active && !is_withdrawn(&it.id))
            .map(|it| it.id)
            .collect()
    }

    /// One comparison is enough. Only the replica that the partition waits for can also lead without
    /// the controller's support.
    fn is_left_to_another(&self, image: &ClusterImage, node: BrokerId) -> bool {
        let compares = |id: &BrokerId| self.partition.waits_for_lost(*id);
        !compares(&node)
            && !self.is_overdue(Duration::ZERO)
            && self.replicas(image, true).iter().any(compares)
    }

    fn compare(
        &self,
        image: &ClusterImage,
        answers: &SortedMap<BrokerId, LogEnds>,
    ) -> Result<Choice<'_>, Obstacle> {
        let (mut ends, mut without) = (Vec::new(), self.replicas(image, false).first().copied());
        for id in self.replicas(image, true) {
            match answers.get(&id).and_then(|ends| ends.get(&self.replica.name)) {
                Some(end) => ends.push((id, end.clone())),
                // An active broker may just be a moment behind with its metadata.
                None if self.is_overdue(REQUEST_TIMEOUT) => without = Some(id),
                None => return Err(Obstacle::Silent(id)),
            }
        }
        // Of logs with the same end, one without signs of a loss is better.
        ends.order_by_key(|(id, _)| self.partition.is_lost(*id));
        match (most_complete(&ends), without) {
            (best, Some(id)) if best.is_empty() => Err(Obstacle::Silent(id)),
            (best, without) => Ok(Choice { case: self, best, without }),
        }
    }
}

/// Has leaders elected where that is possible, and returns the other partitions.
async fn attempt<'a>(
    parts: &BrokerParts,
    image: &ClusterImage,
    cases: &'a [Case<'a>],
) -> Vec<(Obstacle, &'a Case<'a>)> {
    let (mut ready, mut waiting) = (Vec::new(), Vec::new());
    for case in cases.iter().filter(|case| !case.is_left_to_another(image, parts.node_id)) {
        match case.replicas(image, false).first() {
            Some(id) if !case.is_overdue(Duration::ZERO) => {
                waiting.push((Obstacle::Absent(*id), case));
            }
            _ => ready.push(case),
        }
    }
    let answers = ask_all(parts, image, &ready).await;
    let mut choices = Vec::new();
    for case in ready {
        match case.compare(image, &answers) {
            Ok(choice) => choices.push(choice),
            Err(obstacle) => waiting.push((obstacle, case)),
        }
    }
    if !choices.is_empty() {
        waiting.extend(elect(parts, image, choices).await);
    }
    waiting
}

/// Asks all brokers at the same time.
async fn ask_all(
    parts: &BrokerParts,
    image: &ClusterImage,
    cases: &[&Case<'_>],
) -> SortedMap<BrokerId, LogEnds> {
    let mut questions = SortedMap::<_, Vec<Question>>::new();
    for case in cases {
        for id in case.replicas(image, true) {
            let question = (case.replica.name.clone(), case.partition.leader_epoch);
            questions.entry(id).or_default().push(question);
        }
    }
    // A broker may not reach itself at the address that it advertises.
    let own =
        questions.remove(&parts.node_id).map(|own| (parts.node_id, log_ends::own(parts, own)));
    let tasks = questions.into_iter().filter_map(|(id, questions)| {
        Some((id, tokio::spawn(log_ends::ask(log_ends::client(parts, image, id)?, questions))))
    });
    let mut answers = SortedMap::from_iter(own);
    for (id, task) in tasks.collect::<Vec<_>>() {
        answers.insert(id, task.await.unwrap_or_default());
    }
    answers
}

/// Names the chosen replicas to the controller. Returns the partitions for which it cannot do that.
async fn elect<'a>(
    parts: &BrokerParts,
    image: &ClusterImage,
    choices: Vec<Choice<'a>>,
) -> Vec<(Obstacle, &'a Case<'a>)> {
    let node = parts.node_id;
    let epoch = |id| image.broker(id).map_or(i64::MAX, |broker| broker.epoch);
    let changes = choices.iter().map(|Choice { case, best, .. }| AlterPartition {
        topic_id: case.replica.topic_id,
        partition: case.replica.name.partition,
        leader_epoch: case.partition.leader_epoch,
        partition_epoch: case.partition.partition_epoch,
        isr: best.iter().take(1).map(|id| (*id, epoch(*id))).collect(),
        recovery: LeaderRecoveryState::Recovering,
    });
    let results = parts.controller.alter_partitions(node, epoch(node), changes.collect()).await;
    let (mut elected, mut own, mut waiting) = (Vec::new(), Vec::new(), Vec::new());
    for (mut choice, result) in choices.into_iter().zip(results.unwrap_or_default()) {
        let partition = choice.case.partition;
        match result.err().map(|error| error.code) {
            Some(ErrorCode::NewLeaderElected) => elected.push(choice),
            // Kafka's controller takes the request only from a leader. It elects this replica
            // without its mark, unless it waits for an eligible one.
            Some(ErrorCode::InvalidRequest)
                if choice.best.contains(&node)
                    && partition.waits_for_lost(node)
                    && partition.elr.iter().all(|id| *id == node) =>
            {
                own.push((choice.case.replica, partition));
                choice.best = vec![node];
                elected.push(choice);
            }
            Some(ErrorCode::InvalidRequest) => {
                waiting
                    .extend(choice.best.first().map(|id| (Obstacle::NotElected(*id), choice.case)));
            }
            // The partition or a broker has changed, and new metadata are on their way.
            _ => {}
        }
    }
    unmark(parts, &own).await;
    if !elected.is_empty() {
        report(&elected);
        // With the same metadata, the next attempt would compare these logs again.
        let mut images = parts.image.subscribe();
        let is_newer = async { drop(images.wait_for(|it| it.offset > image.offset).await) };
        within(RETRY_INTERVAL, is_newer).await;
    }
    waiting
}

/// Logs one line for each new leader.
fn report(elected: &[Choice<'_>]) {
    let mut groups = SortedMap::new();
    for Choice { case, best, without } in elected {
        let Some(leader) = best.first() else { continue };
        groups.entry((*leader, *without)).or_insert((&case.replica.name, 0)).1 += 1;
    }
    for ((leader, without), (first, count)) in groups {
        let names = and_others(first, count);
        match without {
            None => info!("Broker {leader} has the most complete log of {names}, and leads now"),
            Some(absent) => warn!(
                "Broker {leader} has the most complete available log of {names}, and leads now. \
                 Records that only broker {absent} or another absent one has, or knows to be \
                 committed, are given up"
            ),
        }
    }
}

fn warn_about(waiting: Vec<(Obstacle, &Case<'_>)>) {
    let mut groups = SortedMap::new();
    for (obstacle, case) in waiting {
        groups.entry(obstacle).or_insert((&case.replica.name, 0)).1 += 1;
    }
    for (obstacle, (first, count)) in groups {
        let names = and_others(first, count);
        let (id, problem) = match obstacle {
            Obstacle::Absent(id) => (id, "is not available"),
            Obstacle::Silent(id) => (id, "does not tell where its log ends"),
            Obstacle::NotElected(id) => {
                warn!(
                    "No leader for {names}: broker {id} has the most complete log, but the active \
                     controller cannot be asked to elect it. Make it the first replica with `ottla \
                     reassign-partitions`, then run `ottla leader-election --election-type unclean`"
                );
                continue;
            }
        };
        warn!(
            "No leader for {names}: broker {id} {problem}, and may be the only one with some \
             acknowledged records. Start or repair it. To give those records up, set \
             ottla.unclean.recovery.timeout.ms, or run `ottla cluster unregister --id {id}`"
        );
    }
}
