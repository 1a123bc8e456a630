//! Finds leaders for partitions of which no replica is known to be complete, by comparing the logs.
//!
//! Each attempt gathers the facts, has `decision/` decide, and acts. The controller accepts the result
//! only if the partition has not changed and the chosen broker has not restarted in the meantime.

use std::time::Duration;

use ottla_broker::{BrokerParts, other_replicas};
use ottla_config::keys;
use ottla_metadata::cluster::{
    ClusterImage, ConfigResource, LeaderRecoveryState, PartitionRegistration,
};
use ottla_metadata::controller::AlterPartition;
use ottla_protocol::ErrorCode;
use ottla_system::sys::clock::within;
use ottla_types::{BrokerId, LeaderEpoch, SortedMap, TopicId};
use tracing::{info, warn};

use super::decision::{Action, Facts, Loss, Obstacle, WaitLimit, choose, decide};
use super::log_ends::{self, LogEnds, Question};
use super::selection::Selection;
use super::{Replica, Start, allows_unclean_election, and_others, unmark};

/// Longest pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// A partition that waits for less than this is not worth a warning: nodes start one by one.
const FIRST_WARNING: Duration = Duration::from_secs(3);
/// Interval between warnings about partitions that stay without a leader.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// A partition without a leader.
struct Case<'a> {
    replica: &'a Replica,
    facts: Facts<'a>,
}

/// The result of a comparison.
struct Choice<'a> {
    case: &'a Case<'a>,
    /// The replicas with the best log; the first is to lead.
    best: Vec<BrokerId>,
    /// A replica that was not compared.
    without: Option<BrokerId>,
    /// The best log has all committed records.
    is_complete: bool,
}

/// Runs as long as the broker.
pub async fn run(parts: &BrokerParts, start: &Start) {
    let mut leaderless =
        Selection::new(parts.node_id, parts.image.subscribe(), |partition, node| {
            partition.leader.is_none() && (partition.replicas.len() > 1 || partition.is_lost(node))
        });
    let mut since = SortedMap::<(TopicId, i32, LeaderEpoch), Duration>::new();
    let mut next_warning = Duration::ZERO;
    while leaderless.update(RETRY_INTERVAL).await {
        let image = &*leaderless.image;
        let now = parts.clock.monotonic();
        let before = std::mem::take(&mut since);
        let own = image.broker(parts.node_id);
        if !own.is_some_and(|own| own.is_active() && own.incarnation_id == parts.incarnation_id) {
            continue;
        }
        let mut cases = Vec::new();
        for (replica, partition) in leaderless.iter() {
            let key = (replica.topic_id, replica.name.partition, partition.leader_epoch);
            let begun = before.get(&key).copied().unwrap_or(now);
            since.insert(key, begun);
            let facts = gather(parts, start, image, replica, partition, now.saturating_sub(begun));
            cases.push(Case { replica, facts });
        }
        let mut waiting = attempt(parts, image, &cases).await;
        waiting.retain(|(_, case)| case.facts.waited >= FIRST_WARNING);
        if !waiting.is_empty() && now >= next_warning {
            next_warning = now + WARNING_INTERVAL;
            warn_about(waiting);
        }
    }
}

fn gather<'a>(
    parts: &BrokerParts,
    start: &Start,
    image: &ClusterImage,
    replica: &Replica,
    partition: &'a PartitionRegistration,
    waited: Duration,
) -> Facts<'a> {
    let node = parts.node_id;
    let registered = || partition.replicas.iter().filter_map(|id| image.broker(*id));
    let active = registered().filter(|it| it.is_active()).map(|it| it.id).collect();
    // The operator has taken back the reassignment that added it.
    let is_withdrawn =
        |id| partition.adding_replicas.contains(&id) && partition.removing_replicas.contains(&id);
    let absent = registered().find(|it| !it.is_active() && !is_withdrawn(it.id)).map(|it| it.id);

    let hosted = parts.partitions.get_by_id(replica.topic_id, replica.name.partition).ok();
    let is_intact = hosted.is_some_and(|it| it.in_log(|log| !log.marks().is_damaged()));
    let own_loss = match start.losses.get(&replica.name) {
        _ if !partition.is_lost(node) => Loss::NotShown,
        Some(loss) if is_intact => *loss,
        // A repair marks replicas too.
        _ => Loss::Shown,
    };

    let topic = &replica.name.topic;
    let limit = if partition.is_lost(node) && allows_unclean_election(parts, image, topic) {
        // The controller elects any other replica of such a topic by itself.
        WaitLimit::After(Duration::ZERO)
    } else {
        configured_limit(parts, start)
    };
    let min_in_sync = min_in_sync(parts, image, topic).min(partition.replicas.len());
    Facts { node, partition, min_in_sync, own_loss, active, absent, waited, limit }
}

fn min_in_sync(parts: &BrokerParts, image: &ClusterImage, topic: &str) -> usize {
    let settings = image.settings(&ConfigResource::topic(topic));
    let own = settings.and_then(|it| it.get("min.insync.replicas")?.trim().parse().ok());
    let minimum = own.unwrap_or_else(|| parts.config.current().get(keys::MIN_INSYNC_REPLICAS));
    usize::try_from(minimum).unwrap_or(1)
}

fn configured_limit(parts: &BrokerParts, start: &Start) -> WaitLimit {
    let config = parts.config.current();
    let key = keys::OTTLA_UNCLEAN_RECOVERY_TIMEOUT_MS;
    if config.origin(key.name).is_none() {
        let end = start.joined + config.millis(keys::BROKER_SESSION_TIMEOUT_MS);
        return WaitLimit::Default { is_over: parts.clock.monotonic() >= end };
    }
    let millis = u64::try_from(config.get(key));
    millis.map_or(WaitLimit::Never, |millis| WaitLimit::After(Duration::from_millis(millis)))
}

/// Has leaders elected where that is possible, and returns the partitions that need a warning.
async fn attempt<'a>(
    parts: &BrokerParts,
    image: &ClusterImage,
    cases: &'a [Case<'a>],
) -> Vec<(Obstacle, &'a Case<'a>)> {
    let mut waiting = Vec::new();
    let mut ready = Vec::new();
    for case in cases {
        // Nobody is asked while the responses of all would not be enough.
        match decide(&case.facts, &case.facts.active, &case.facts.active) {
            Action::Elect { .. } => ready.push(case),
            Action::WaitAndWarn(obstacle) => waiting.push((obstacle, case)),
            Action::Wait => {}
        }
    }
    let responses = ask_all(parts, image, &ready).await;
    let mut choices = Vec::new();
    for case in ready {
        let answer_of = |id: &BrokerId| responses.get(id)?.get(&case.replica.name);
        let log_of = |id: &BrokerId| Some((*id, answer_of(id)?.end.clone()));
        let logs: Vec<_> = case.facts.active.iter().filter_map(log_of).collect();
        let compared: Vec<_> = logs.iter().map(|(id, _)| *id).collect();
        let mut intact = compared.clone();
        intact.retain(|id| answer_of(id).is_some_and(|it| it.has_kept_unsynced));
        match decide(&case.facts, &compared, &intact) {
            Action::Elect { without } => {
                let is_complete = case.facts.best_is_complete(&compared);
                choices.push(Choice {
                    case,
                    best: choose(&case.facts, logs),
                    without,
                    is_complete,
                });
            }
            Action::WaitAndWarn(obstacle) => waiting.push((obstacle, case)),
            Action::Wait => {}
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
        for &id in &case.facts.active {
            let question = Question {
                name: case.replica.name.clone(),
                epoch: case.facts.partition.leader_epoch,
                accepts_torn: case.facts.accepts_torn_logs(),
            };
            questions.entry(id).or_default().push(question);
        }
    }
    // A broker may not reach itself at the address that it advertises.
    let own =
        questions.remove(&parts.node_id).map(|own| (parts.node_id, log_ends::own(parts, own)));
    let tasks = questions.into_iter().filter_map(|(id, questions)| {
        Some((
            id,
            tokio::spawn(log_ends::ask(other_replicas::client(parts, image, id)?, questions)),
        ))
    });
    let mut responses = SortedMap::from_iter(own);
    for (id, task) in tasks.collect::<Vec<_>>() {
        responses.insert(id, task.await.unwrap_or_default());
    }
    responses
}

/// Names the chosen replicas to the controller. Returns the partitions for which it cannot do that.
async fn elect<'a>(
    parts: &BrokerParts,
    image: &ClusterImage,
    choices: Vec<Choice<'a>>,
) -> Vec<(Obstacle, &'a Case<'a>)> {
    let node = parts.node_id;
    let epoch = |id| image.broker(id).map_or(i64::MAX, |broker| broker.epoch);
    let changes = choices.iter().map(|Choice { case, best, is_complete, .. }| AlterPartition {
        topic_id: case.replica.topic_id,
        partition: case.replica.name.partition,
        leader_epoch: case.facts.partition.leader_epoch,
        partition_epoch: case.facts.partition.partition_epoch,
        isr: best.iter().take(1).map(|id| (*id, epoch(*id))).collect(),
        recovery: LeaderRecoveryState::Recovering,
        elects_complete_log: *is_complete,
    });
    let results = parts.controller.alter_partitions(node, epoch(node), changes.collect()).await;
    let mut elected = Vec::new();
    let mut own = Vec::new();
    let mut waiting = Vec::new();
    for (mut choice, result) in choices.into_iter().zip(results.unwrap_or_default()) {
        let partition = choice.case.facts.partition;
        match result.err().map(|error| error.code) {
            Some(ErrorCode::NewLeaderElected) => elected.push(choice),
            // Kafka's controller takes the request only from a leader. It elects this replica
            // without its mark, unless it waits for an eligible one.
            Some(ErrorCode::InvalidRequest)
                if choice.best.contains(&node) && choice.case.facts.is_kafkas_choice() =>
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
    for Choice { case, best, without, is_complete } in elected {
        let Some(leader) = best.first() else { continue };
        groups.entry((*leader, *without, *is_complete)).or_insert((&case.replica.name, 0)).1 += 1;
    }
    for ((leader, without, is_complete), (first, count)) in groups {
        let names = and_others(first, count);
        match without {
            None => info!("Broker {leader} has the most complete log of {names}, and leads now"),
            Some(absent) if is_complete => info!(
                "Broker {leader} leads {names} without broker {absent}, since enough replicas were \
                 compared and show no loss"
            ),
            Some(absent) => warn!(
                "Broker {leader} has the most complete available log of {names}, and leads now. \
                 If broker {absent} or another absent one has more records, it gives them up when \
                 it returns"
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
             acknowledged records. Start or repair it. Leave this broker running meanwhile. \
             To go on without those records, run \
             `ottla configs --alter --entity-type brokers --entity-default --add-config \
             ottla.unclean.recovery.timeout.ms=10000`, and later remove that setting. If the broker \
             never returns, run `ottla cluster unregister --id {id}`"
        );
    }
}
