//! Repairs damaged logs with batches of their other replicas, and looks for damage in the background.
//!
//! A damaged replica is assigned to the directory `LOST` first, so that a sound one leads;
//! `node/lost_replicas/` removes the mark when the repair is over. Any replica can be the source,
//! whatever its role, since each may be damaged in another place.

mod scrub;
mod sources;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, oneshot};
use tracing::{error, warn};

use self::sources::{Search, Sources};
use super::directories::assign;
use crate::broker::BrokerParts;
use crate::cluster::directory;
use crate::cluster::records::level;
use crate::controller::DirectoryAssignment;
use crate::log::damage::repair::Rewrite;
use crate::log::damage::{Damage, DamageKind};
use crate::log::{Log, LogError};
use crate::log_manager::LogHolder;
use crate::partition::Partition;
use crate::sys::clock::within;
use crate::sys::tasks::DiskTask;
use crate::sys::thread::Priority;
use crate::types::{BrokerId, Offset};

/// The first pause before a repair is tried again. It doubles up to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// Interval between searches for batches that no replica had. One may have been restored.
const SEARCH_INTERVAL: Duration = Duration::from_secs(30);
/// A repair that takes less is not worth a warning.
const FIRST_WARNING: Duration = Duration::from_secs(5);
/// A repair does not wait longer for the controller.
const MARK_TIMEOUT: Duration = Duration::from_secs(1);

/// The task that checks and repairs logs.
#[derive(Debug)]
pub struct Repairs {
    stop: oneshot::Sender<()>,
    task: DiskTask,
}

impl Repairs {
    /// Starts the thread.
    pub fn start(parts: Arc<BrokerParts>) -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let task = DiskTask::start("log-repair", Priority::Background, async move {
            tokio::select! {
                biased;
                _ = stopped => {}
                _ = async { tokio::join!(biased; repair_all(&parts), scrub::run(&parts)) } => {}
            }
        })?;
        Ok(Self { stop, task })
    }

    /// Stops the thread. A repair in progress is cancelled.
    pub fn stop(self) {
        drop(self.stop);
        let _ = self.task.join();
    }
}

/// Calls `act` with the log of a partition.
fn with_log<T>(partition: &Partition, act: impl FnOnce(&mut Log) -> T) -> Option<T> {
    let (mut act, mut result) = (Some(act), None);
    partition.with_log(&mut |log| result = act.take().map(|act| act(log)));
    result
}

async fn repair_all(parts: &BrokerParts) {
    let wanted = Arc::new(Notify::new());
    parts.log_store.directories().iter().for_each(|it| it.health().report_repairs(&wanted));
    let (mut damaged, mut is_new, mut pause) = (Vec::new(), true, FIRST_PAUSE);
    let mut next_warning = parts.clock.monotonic() + FIRST_WARNING;
    loop {
        if is_new {
            if damaged.is_empty() {
                next_warning = parts.clock.monotonic() + FIRST_WARNING;
            }
            (damaged, pause) = (parts.partitions.online(), FIRST_PAUSE);
        }
        damaged.retain(|partition| partition.needs_repair());
        for partition in &damaged {
            if let Err(error) = partition.check_suspect() {
                warn!("Cannot check {}: {error}", partition.name());
            }
        }
        // In boxes, so that an idle broker has no memory for these large futures.
        if !damaged.is_empty() {
            Box::pin(step_aside(parts, &damaged)).await;
        }
        let (mut sources, mut is_pending) = (Sources::new(parts), false);
        for partition in &damaged {
            if let Err(error) = Box::pin(repair(partition, &mut sources)).await {
                warn!("Cannot repair {} now: {error}", partition.name());
            }
            let is_open = |log: &mut Log| {
                log.check_online().is_ok() && log.damage().any(|it| !it.has_no_copy)
            };
            is_pending |= with_log(partition, is_open) == Some(true);
        }
        drop(sources);
        let now = parts.clock.monotonic();
        if let Some(first) = damaged.first().filter(|_| is_pending && now >= next_warning) {
            next_warning = now + SEARCH_INTERVAL;
            warn!(
                "The repair of {} waits until its other replicas run and have the records. If all run, \
                 see \"Without a sound copy\" in docs/storage.md",
                first.name()
            );
        }
        damaged.retain(|it| it.needs_repair() && it.topic_id_if_usable().is_some());
        let wait = if is_pending { pause } else { SEARCH_INTERVAL };
        pause = (pause * 2).min(LONGEST_PAUSE);
        is_new = within(wait, wanted.notified()).await.is_some();
    }
}

/// Has damaged replicas leave the ISR and give up their leadership, where another one is in sync.
async fn step_aside(parts: &BrokerParts, damaged: &[Arc<Partition>]) {
    let (node, image) = (parts.node_id, parts.controller.image());
    let marks = damaged.iter().filter_map(|partition| {
        let is_sure =
            |log: &mut Log| log.is_under_repair() && log.damage().any(|it| log.is_loss(it));
        with_log(partition, is_sure).filter(|is_sure| *is_sure)?;
        let (topic_id, number) = (partition.topic_id_if_usable()?, partition.name().partition);
        let state = image.topic_by_id(topic_id)?.partition(number)?;
        // A follower stays if producers need it.
        let is_needed = state.leader != Some(node) && state.isr.len() <= partition.min_in_sync();
        let has_other = !is_needed && state.isr.iter().any(|id| *id != node && !state.is_lost(*id));
        let mark = DirectoryAssignment { topic_id, partition: number, directory: directory::LOST };
        (has_other && !state.is_lost(node)).then_some(mark)
    });
    if image.metadata_version() >= level::DIRECTORY_ASSIGNMENT {
        within(MARK_TIMEOUT, assign(parts.controller.clone(), node, marks.collect())).await;
    }
}

#[derive(Debug, thiserror::Error)]
enum RepairError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Asks the other replicas once for all that is damaged in a log.
async fn repair(partition: &Partition, sources: &mut Sources<'_>) -> Result<(), RepairError> {
    let Some(others) = sources.others(partition) else { return Ok(()) };
    let mut next = Offset(i64::MIN);
    while let Some(mut rewrite) =
        with_log(partition, |log| log.begin_rewrite(next)).transpose()?.flatten()
    {
        let (mut missing, mut different) = (Vec::new(), Vec::new());
        for damage in rewrite.damage.clone() {
            next = damage.base + 1;
            match sources.fetch((partition, &others), &damage, &mut rewrite).await? {
                Search::Complete => rewrite.commit_patch(&damage)?,
                Search::Partly => rewrite.commit_prefix(&damage),
                search => {
                    rewrite.undo_patch()?;
                    missing.extend((search == Search::Nowhere).then(|| damage.clone()));
                    different.extend((search == Search::Different).then_some(damage));
                }
            }
        }
        if !(rewrite.replaced.is_empty() && rewrite.shortened.is_empty()) {
            let repaired = rewrite.replaced.clone();
            replace(partition, &mut rewrite, &repaired)?;
            continue;
        }
        if !different.is_empty() && copy_whole(partition, sources, &others, &different).await? {
            return Ok(());
        }
        // A gap is not accepted while another replica has records in it.
        missing.extend(different.into_iter().filter(|damage| damage.kind != DamageKind::Gap));
        let is_current = with_log(partition, |log| log.awaits(&rewrite)) == Some(true);
        if let Some(damage) = missing.iter().find(|it| is_current && !it.has_no_copy) {
            give_up(partition, damage, sources.has_leader(partition))?;
        }
    }
    Ok(())
}

/// Replaces all closed segments of a compacted log by those of one other replica; false if none has
/// them all.
async fn copy_whole(
    partition: &Partition,
    sources: &mut Sources<'_>,
    others: &[BrokerId],
    damage: &[Damage],
) -> Result<bool, RepairError> {
    for source in others.chunks(1) {
        let Some(mut rewrite) = with_log(partition, |log| log.begin_whole_rewrite()).flatten()
        else {
            break;
        };
        let Some(all) = rewrite.damage.first().cloned() else { break };
        if sources.fetch((partition, source), &all, &mut rewrite).await? == Search::Complete {
            rewrite.commit_patch(&all)?;
            return replace(partition, &mut rewrite, damage).map(|()| true);
        }
    }
    Ok(false)
}

fn replace(
    partition: &Partition,
    rewrite: &mut Rewrite,
    repaired: &[Damage],
) -> Result<(), RepairError> {
    rewrite.finish()?;
    let replace = |log: &mut Log| {
        if log.awaits(rewrite) {
            let unreported =
                repaired.iter().filter(|it| it.kind == DamageKind::Gap && !log.is_loss(it));
            unreported.for_each(|damage| log.health().note_damage(log.dir(), damage));
            log.finish_rewrite(rewrite)?;
            for damage in repaired {
                warn!("Repaired {} from other replicas: {damage}", log.dir().display());
            }
        }
        Ok(())
    };
    with_log(partition, replace).unwrap_or(Ok(()))
}

/// Decides about damage for which no replica has the batches.
fn give_up(partition: &Partition, damage: &Damage, has_leader: bool) -> Result<(), LogError> {
    let current = partition.offsets().leader_epoch;
    if with_log(partition, |log| log.restore_epochs(damage, current)).transpose()? == Some(true) {
        return Ok(());
    }
    if damage.kind == DamageKind::Torn && !partition.has_matched_leader() {
        // A leader may yet have the log truncated before the hole.
        return if has_leader { Ok(()) } else { partition.cut_at_torn() };
    }
    let give_up = |log: &mut Log| {
        let (dir, after) = (log.dir().display(), damage.offsets.end);
        match damage.kind {
            DamageKind::Gap if log.is_loss(damage) => {
                error!("No replica has what is missing in {dir}, so consumers skip it: {damage}");
            }
            DamageKind::Gap => {
                warn!(
                    "No replica has what is missing in {dir}, so it counts as compacted: {damage}"
                );
            }
            DamageKind::Epoch => {}
            DamageKind::Corrupt | DamageKind::Torn => error!(
                "No replica has a sound copy of what is damaged in {dir}: {damage}. The files stay, \
                 and consumers and new replicas stop there. Restore the file, let consumers go on at \
                 offset {after}, or stop the node and run `ottla storage verify --discard-damaged`"
            ),
        }
        log.give_up(damage)
    };
    with_log(partition, give_up).unwrap_or(Ok(()))
}
