//! Repairs damaged logs with batches of their other replicas, and looks for damage in the background.
//!
//! A damaged replica is assigned to the directory `LOST` first, so that a sound one leads;
//! `node/lost_replicas/` removes the mark when the repair is over. Any replica can be the source,
//! whatever its role, since each may be damaged in another place. `log/damage/mod.rs` has the stages.

mod scrub;
mod sources;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tracing::warn;

use self::sources::{InGap, Sources, ranked, registration};
use super::background::Background;
use super::directories::assign;
use crate::broker::BrokerParts;
use crate::broker::other_replicas::OtherReplicas;
use crate::cluster::directory;
use crate::cluster::records::level;
use crate::controller::DirectoryAssignment;
use crate::log::damage::rewrite::Rewrite;
use crate::log::damage::search::Found;
use crate::log::damage::{Damage, DamageKind};
use crate::log::{Log, LogError, Ticket};
use crate::partition::Partition;
use crate::sys::clock::within;
use crate::sys::removal::Order;
use crate::types::{BrokerId, Offset, SortedMap, TopicPartition};

/// The first pause before a repair is tried again. It doubles up to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// Interval between searches for batches that no replica had. One may have been restored.
const SEARCH_INTERVAL: Duration = Duration::from_secs(30);
/// A replica whose repair has written in vain is left alone for a second for each so many bytes.
const WASTED_BYTES_PER_SECOND: u64 = 8 << 20;
/// A repair that takes less is not worth a warning.
const FIRST_WARNING: Duration = Duration::from_secs(5);
/// Maximum number of waiting repairs that are logged at once.
const MAX_WARNINGS: usize = 20;
/// A repair does not wait longer for the controller.
const MARK_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts the thread that checks and repairs logs. Its stop cancels a repair in progress.
pub fn start(parts: Arc<BrokerParts>) -> io::Result<Background> {
    Background::run("log-repair", async move {
        tokio::join!(biased; repair_all(&parts), scrub::run(&parts));
    })
}

async fn repair_all(parts: &BrokerParts) {
    let wanted = Arc::new(Notify::new());
    parts.log_store.directories().iter().for_each(|it| it.health().report_repairs(&wanted));
    let (mut damaged, mut is_new, mut pause) = (Vec::new(), true, FIRST_PAUSE);
    let mut next_warning = parts.clock.monotonic() + FIRST_WARNING;
    let mut resting = SortedMap::new();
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
            Box::pin(step_aside(parts, &damaged, &resting)).await;
        }
        let (mut others, image) = (OtherReplicas::new(parts), parts.controller.image());
        let (mut pending, warns) = (0, parts.clock.monotonic() >= next_warning);
        resting.retain(|_, last| last.retry_at > parts.clock.monotonic());
        for partition in &damaged {
            let state = registration(&image, partition);
            if let Some(state) = state.filter(|_| !resting.contains_key(partition.name())) {
                let brokers = ranked(&image, state, parts.node_id);
                let sources = Sources { partition, brokers, image: &image, others: &mut others };
                resting.insert(partition.name().clone(), Box::pin(attempt(parts, sources)).await);
            }
            let last = resting.get(partition.name()).copied().unwrap_or_default();
            let is_lost = state.is_some_and(|it| it.is_lost(parts.node_id));
            partition.set_waits_for_space(last.lacks_space && is_lost);
            let is_pending = partition
                .in_log(|log| log.check_online().is_ok() && log.damage().any(Damage::is_pending));
            pending += usize::from(is_pending);
            if is_pending && warns && pending <= MAX_WARNINGS {
                next_warning = parts.clock.monotonic() + SEARCH_INTERVAL;
                warn_of_wait(partition, &last);
            }
        }
        drop((others, image));
        damaged.retain(|it| it.needs_repair() && it.topic_id_if_usable().is_some());
        let wait = if pending > 0 { pause } else { SEARCH_INTERVAL };
        pause = (pause * 2).min(LONGEST_PAUSE);
        is_new = within(wait, wanted.notified()).await.is_some();
    }
}

/// Has damaged replicas leave the ISR and give up their leadership, where another one is in sync.
async fn step_aside(
    parts: &BrokerParts,
    damaged: &[Arc<Partition>],
    attempts: &SortedMap<TopicPartition, Attempt>,
) {
    let (node, image) = (parts.node_id, parts.controller.image());
    let marks = damaged.iter().filter_map(|partition| {
        let has_holder = attempts.get(partition.name()).is_some_and(|last| last.holder.is_some());
        let is_sure = |log: &mut Log| {
            log.is_under_repair() && (has_holder || log.damage().any(|it| log.is_loss(it)))
        };
        let state = registration(&image, partition).filter(|_| partition.in_log(is_sure))?;
        let (topic_id, number) = (partition.topic_id_if_usable()?, partition.name().partition);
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

/// The result of an [`attempt`].
#[derive(Clone, Copy, Default)]
struct Attempt {
    retry_at: Duration,
    lacks_space: bool,
    holder: Option<(BrokerId, Offset)>,
}

/// Asks the other replicas once for all that is damaged in a log.
async fn attempt(parts: &BrokerParts, sources: Sources<'_, '_>) -> Attempt {
    let mut repair = Repair { parts, sources, wasted: 0, holder: None };
    let done = repair.run().await;
    let mut rest = Duration::from_secs(repair.wasted / WASTED_BYTES_PER_SECOND);
    if let Err(error) = &done {
        warn!("Cannot repair {} now: {error}", repair.sources.partition.name());
        rest = rest.max(SEARCH_INTERVAL);
    }
    let lacks_space = done.is_err_and(|error| error.kind() == io::ErrorKind::StorageFull);
    Attempt { retry_at: parts.clock.monotonic() + rest, lacks_space, holder: repair.holder }
}

fn warn_of_wait(partition: &Partition, last: &Attempt) {
    let holder = match last.holder {
        Some((broker, offset)) => format!(
            " Broker {broker} has records from offset {offset} that a discard on this node would give up."
        ),
        None => String::new(),
    };
    warn!(
        "The repair of {} waits for other replicas that have the records, or for space.{holder} See \
         \"Damaged files\" in docs/storage.md",
        partition.name()
    );
}

struct Repair<'a, 's> {
    parts: &'a BrokerParts,
    sources: Sources<'a, 's>,
    /// Number of bytes in rewrites that have replaced nothing.
    wasted: u64,
    /// A broker that has a part of a gap that stays open, and the start of that part.
    holder: Option<(BrokerId, Offset)>,
}

impl Repair<'_, '_> {
    fn with_log<T>(&self, act: impl FnOnce(&mut Log) -> Result<T, LogError>) -> io::Result<T> {
        self.sources.partition.in_log(act).map_err(io::Error::other)
    }

    async fn run(&mut self) -> io::Result<()> {
        let is_dispute = |damage: &&Damage| damage.kind == DamageKind::Epoch;
        let disputes: Vec<_> =
            self.with_log(|log| Ok(log.damage().filter(is_dispute).cloned().collect()))?;
        for dispute in disputes {
            let (copies, has_all) = self.sources.headers(dispute.offsets.end + -1).await;
            self.with_log(|log| log.settle_epochs(dispute.base, &copies, has_all))?;
        }
        let mut next = Offset(i64::MIN);
        while let Some(mut rewrite) = self.with_log(|log| log.begin_rewrite(next))? {
            next = rewrite.base() + 1;
            let done = self.repair_segment(&mut rewrite).await;
            self.wasted += rewrite.cost;
            // An error on a file that was replaced meanwhile means nothing.
            if self.with_log(|log| Ok(log.honours(&rewrite.ticket)))? {
                done?;
            }
        }
        Ok(())
    }

    async fn repair_segment(&mut self, rewrite: &mut Rewrite) -> io::Result<()> {
        let refuted = rewrite.refuted()?;
        if !self.with_log(|log| log.confirm(rewrite, &refuted))? {
            return Ok(());
        }
        let (mut missing, mut different) = (Vec::new(), Vec::new());
        for damage in rewrite.damage.clone() {
            let found = self.sources.fetch(&damage, rewrite).await?;
            // The same gap is accepted only if no replica can give a whole copy.
            if matches!(found, Found::Different | Found::SameGap) {
                different.push(damage.clone());
            }
            if matches!(found, Found::Nowhere | Found::SameGap)
                && (damage.kind != DamageKind::Gap || self.all_lack(&damage, rewrite).await?)
            {
                missing.push(damage);
            }
        }
        if !(rewrite.replaced.is_empty() && rewrite.shortened.is_empty()) {
            return self.replace(rewrite, &rewrite.replaced.clone());
        }
        rewrite.abandon();
        if !different.is_empty() && self.copy_whole(&rewrite.ticket, &different).await? {
            return Ok(());
        }
        // A gap is not accepted while another replica has records in it.
        missing.extend(different.into_iter().filter(|damage| damage.kind != DamageKind::Gap));
        let Some(damage) = missing.iter().find(|it| it.is_pending()) else { return Ok(()) };
        let Sources { partition, image, .. } = self.sources;
        let has_leader = registration(image, partition).is_none_or(|state| state.leader.is_some());
        partition.give_up(&rewrite.ticket, damage, has_leader).map_err(io::Error::other)
    }

    async fn all_lack(&mut self, gap: &Damage, rewrite: &mut Rewrite) -> io::Result<bool> {
        let found = self.sources.probe(gap, rewrite).await?;
        if let InGap::Records(broker, offset) = found {
            self.holder = Some((broker, offset));
        }
        Ok(matches!(found, InGap::Nothing))
    }

    /// Replaces a compacted log up to its damage by the batches of one other replica; false if all have
    /// responded, and none has them all. `ticket` is for the segment with the damage.
    async fn copy_whole(&mut self, ticket: &Ticket, damage: &[Damage]) -> io::Result<bool> {
        let mut must_wait = false;
        let until = damage.last().map_or(Offset::ZERO, |last| last.offsets.end);
        for source in self.sources.brokers.clone() {
            let rewrite = self.with_log(|log| Ok(log.begin_whole_rewrite(ticket, until)))?;
            let Some(mut rewrite) = rewrite else { return Ok(true) };
            let Some(all) = rewrite.damage.first().cloned() else { break };
            let mut one =
                Sources { brokers: vec![source], others: self.sources.others, ..self.sources };
            let found = one.fetch(&all, &mut rewrite).await;
            must_wait |= matches!(found, Ok(Found::Unanswered));
            let done = found.and_then(|found| match found {
                Found::All => self.replace(&mut rewrite, damage).map(|()| true),
                _ => Ok(false),
            });
            self.wasted += rewrite.cost;
            if done? {
                return Ok(true);
            }
        }
        Ok(must_wait)
    }

    fn replace(&self, rewrite: &mut Rewrite, repaired: &[Damage]) -> io::Result<()> {
        rewrite.finish()?;
        let (store, name) = (&self.parts.log_store, self.sources.partition.name());
        self.with_log(|log| {
            // A move must not continue its copy with segments that are compacted differently.
            let future = store.future_of(name).filter(|_| rewrite.is_whole);
            if let Some(mut copy) = future.as_ref().map(|future| future.lock()) {
                copy.truncate_fully_and_start_at(log.log_start_offset(), Order::UnusedCopy)?;
            }
            if log.finish_rewrite(rewrite)? {
                rewrite.cost = 0;
                for damage in repaired {
                    if !log.is_loss(damage) {
                        log.health().note_damage(log.dir(), damage);
                    }
                    warn!("Repaired {} from other replicas: {damage}", log.dir().display());
                }
            }
            Ok(())
        })
    }
}
