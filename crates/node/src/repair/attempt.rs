//! One attempt to repair a log. For each damaged segment it gathers facts, has `decision.rs` decide,
//! and acts.

use std::io;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_storage::log::damage::rewrite::Rewrite;
use ottla_storage::log::damage::search::Found;
use ottla_storage::log::damage::{Damage, DamageKind, Stage};
use ottla_storage::log::{Log, LogError, Ticket};
use ottla_system::sys::removal::Order;
use ottla_types::{BrokerId, Offset};
use tracing::warn;

use super::SEARCH_INTERVAL;
use super::decision::{Action, Facts, Hole, InGap, Leader, WaitFor, WholeCopy, decide};
use super::sources::{Sources, registration};

/// A replica whose repair has written in vain is left alone for a second for each so many bytes.
const WASTED_BYTES_PER_SECOND: u64 = 8 << 20;

/// How an attempt has ended.
#[derive(Clone, Copy, Default)]
pub struct AttemptResult {
    pub retry_at: Duration,
    pub error: Option<io::ErrorKind>,
    pub waits_for: Option<WaitFor>,
}

/// Asks the other replicas once for all that is damaged in a log.
pub async fn run(parts: &BrokerParts, sources: Sources<'_, '_>) -> AttemptResult {
    let mut attempt =
        Attempt { parts, sources, wasted_bytes: 0, waits_for: None, takes_compacted: false };
    let error = attempt.repair_log().await.err();
    let mut backoff = Duration::from_secs(attempt.wasted_bytes / WASTED_BYTES_PER_SECOND);
    if let Some(error) = &error {
        warn!("Cannot repair {} now: {error}", attempt.sources.partition.name());
        backoff = backoff.max(SEARCH_INTERVAL);
    }
    AttemptResult {
        retry_at: parts.clock.monotonic() + backoff,
        error: error.as_ref().map(io::Error::kind),
        waits_for: attempt.waits_for,
    }
}

struct Attempt<'a, 's> {
    parts: &'a BrokerParts,
    sources: Sources<'a, 's>,
    /// Number of bytes in rewrites that have replaced nothing.
    wasted_bytes: u64,
    waits_for: Option<WaitFor>,
    /// Set by [`Action::TakeCompacted`], for the rest of the attempt.
    takes_compacted: bool,
}

impl Attempt<'_, '_> {
    fn with_log<T>(&self, act: impl FnOnce(&mut Log) -> Result<T, LogError>) -> io::Result<T> {
        self.sources.partition.in_log(act).map_err(io::Error::other)
    }

    async fn repair_log(&mut self) -> io::Result<()> {
        // First, because the epochs decide which fetched batches belong to this log.
        self.settle_epochs().await?;
        let mut next = Offset(i64::MIN);
        while let Some(mut rewrite) = self.with_log(|log| log.begin_rewrite(next))? {
            let base = rewrite.base();
            let took_compacted = self.takes_compacted;
            let result = self.repair_segment(&mut rewrite).await;
            next = if self.takes_compacted == took_compacted { base + 1 } else { base };
            self.wasted_bytes += rewrite.cost;
            // An error on a file that was replaced meanwhile means nothing.
            if self.with_log(|log| Ok(log.honours(&rewrite.ticket)))? {
                result?;
            }
        }
        Ok(())
    }

    /// Where a batch and the list of epochs disagree, shows the log what the other replicas have.
    async fn settle_epochs(&mut self) -> io::Result<()> {
        let is_dispute = |damage: &&Damage| damage.kind == DamageKind::Epoch;
        let disputes: Vec<_> =
            self.with_log(|log| Ok(log.damage().filter(is_dispute).cloned().collect()))?;
        for dispute in disputes {
            let (copies, all_responded) = self.sources.headers(dispute.offsets.end + -1).await;
            self.with_log(|log| log.settle_epochs(dispute.base, &copies, all_responded))?;
        }
        Ok(())
    }

    async fn repair_segment(&mut self, rewrite: &mut Rewrite) -> io::Result<()> {
        // One bad read must not cost any data, so the damage has to show a second time.
        let refuted = rewrite.refuted()?;
        if !self.with_log(|log| log.confirm(rewrite, &refuted))? {
            return Ok(());
        }
        // An election must not wait for a replica that may have a whole copy.
        rewrite.has_short_lived_tombstones &=
            !self.takes_compacted && self.leader() != Leader::Absent;
        let mut holes = Vec::new();
        for damage in rewrite.damage.clone() {
            let facts = self.gather(&damage, rewrite).await?;
            holes.push((damage, facts));
        }
        self.act(rewrite, &holes).await
    }

    /// Changes nothing in the log: the batches that are found go into `rewrite`.
    async fn gather(&mut self, damage: &Damage, rewrite: &mut Rewrite) -> io::Result<Facts> {
        debug_assert!(damage.kind != DamageKind::Epoch, "not a hole: {damage}");
        debug_assert!(damage.stage != Stage::Suspect, "not confirmed: {damage}");
        let log_start = self.sources.partition.offsets().log_start;
        let search = self.sources.fetch(damage, rewrite).await?;
        let hole = match (damage.kind, search) {
            (DamageKind::Corrupt | DamageKind::Epoch, _) => Hole::Corrupt,
            (DamageKind::Torn, _) => Hole::Torn(self.leader()),
            (DamageKind::Gap, Found::Nowhere | Found::Different) => {
                Hole::Gap(self.sources.probe(&damage.offsets, log_start).await)
            }
            // The search alone decides, so the requests of a probe are saved.
            (DamageKind::Gap, _) => Hole::Gap(InGap::Unknown),
        };
        Ok(Facts { hole, search, whole_copy: WholeCopy::NotTried })
    }

    fn leader(&self) -> Leader {
        let Sources { partition, image, .. } = self.sources;
        if partition.has_matched_leader() {
            Leader::Matched
        } else if registration(image, partition).is_some_and(|state| state.leader.is_none()) {
            Leader::Absent
        } else {
            Leader::NotMatched
        }
    }

    /// Makes at most one change to a segment, since that outdates the facts about its other holes.
    /// Actions that bring records back come first.
    async fn act(&mut self, rewrite: &mut Rewrite, holes: &[(Damage, Facts)]) -> io::Result<()> {
        let to_patch = holes_with(Action::Patch, holes);
        debug_assert_eq!(to_patch.len(), rewrite.replaced.len() + rewrite.shortened.len());
        if !to_patch.is_empty() {
            return self.replace(rewrite, &rewrite.replaced.clone());
        }

        // A whole copy needs the names of its files.
        rewrite.abandon();
        let ticket = &rewrite.ticket;
        let to_copy = holes_with(Action::CopyWhole, holes);
        let Some(whole_copy) = self.copy_whole(ticket, &to_copy).await? else { return Ok(()) };

        // Damage that is kept already is only searched for, in case a replica was restored.
        for (damage, facts) in holes.iter().filter(|(damage, _)| damage.is_pending()) {
            match decide(Facts { whole_copy, ..*facts }) {
                Action::Wait(reason) => self.waits_for = self.waits_for.max(Some(reason)),
                Action::TakeCompacted => {
                    self.takes_compacted = true;
                    return Ok(());
                }
                Action::KeepDamage | Action::AcceptGap => return self.give_up(ticket, damage),
                Action::EndLog => {
                    return self.sources.partition.end_at_torn(ticket).map_err(io::Error::other);
                }
                Action::Patch | Action::CopyWhole => debug_assert!(false, "left over: {facts:?}"),
            }
        }
        Ok(())
    }

    fn give_up(&self, ticket: &Ticket, damage: &Damage) -> io::Result<()> {
        self.with_log(|log| if log.honours(ticket) { log.give_up(damage) } else { Ok(()) })
    }

    /// Replaces a compacted log up to the last of `holes` by the batches of one other replica. Returns
    /// why it has not, or `None` if the segment of `ticket` is gone, by this copy or otherwise.
    async fn copy_whole(
        &mut self,
        ticket: &Ticket,
        holes: &[Damage],
    ) -> io::Result<Option<WholeCopy>> {
        let Some(last) = holes.last() else { return Ok(Some(WholeCopy::NotTried)) };
        let mut failure = WholeCopy::NoSource;
        for broker in self.sources.brokers.clone() {
            let rewrite =
                self.with_log(|log| Ok(log.begin_whole_rewrite(ticket, last.offsets.end)))?;
            let Some(mut rewrite) = rewrite else { return Ok(None) };
            let found = self.copy_from(broker, &mut rewrite, holes).await;
            self.wasted_bytes += rewrite.cost;
            match found? {
                Found::All => return Ok(None),
                Found::Unanswered => failure = WholeCopy::Unanswered,
                Found::Partly | Found::Nowhere | Found::Different => {}
            }
        }
        Ok(Some(failure))
    }

    async fn copy_from(
        &mut self,
        broker: BrokerId,
        rewrite: &mut Rewrite,
        holes: &[Damage],
    ) -> io::Result<Found> {
        debug_assert!(rewrite.is_whole && rewrite.damage.len() == 1);
        let all_offsets = rewrite.damage[0].clone();
        let mut source =
            Sources { brokers: vec![broker], others: self.sources.others, ..self.sources };
        let found = source.fetch(&all_offsets, rewrite).await?;
        if found == Found::All {
            rewrite.has_complete_source = self.is_complete(broker);
            self.replace(rewrite, holes)?;
        }
        Ok(found)
    }

    /// True if a replica has every committed record that this one has had.
    fn is_complete(&self, source: BrokerId) -> bool {
        // A copy takes time, so the metadata from before and after it must agree.
        [self.sources.image, &*self.parts.controller.image()].into_iter().all(|image| {
            registration(image, self.sources.partition).is_some_and(|state| {
                state.isr.contains(&source)
                    && !state.is_lost(source)
                    && !state.isr_history.missed_unclean_election(self.parts.node_id)
            })
        })
    }

    /// Puts the files of `rewrite` in the place of the damaged ones.
    fn replace(&self, rewrite: &mut Rewrite, repaired: &[Damage]) -> io::Result<()> {
        rewrite.finish()?;
        let name = self.sources.partition.name();
        self.with_log(|log| {
            // A move must not continue its copy with segments that are compacted differently.
            let future = self.parts.log_store.future_of(name).filter(|_| rewrite.is_whole);
            if let Some(mut copy) = future.as_ref().map(|future| future.lock()) {
                copy.truncate_fully_and_start_at(log.log_start_offset(), Order::UnusedCopy)?;
            }
            if log.finish_rewrite(rewrite)? {
                rewrite.cost = 0;
                for damage in repaired {
                    // Only now is it clear that this gap did not come from compaction.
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

fn holes_with(action: Action, holes: &[(Damage, Facts)]) -> Vec<Damage> {
    let chosen = holes.iter().filter(|(_, facts)| decide(*facts) == action);
    chosen.map(|(damage, _)| damage.clone()).collect()
}
