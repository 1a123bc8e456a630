//! What a broker does about one partition without a leader. `[P]`
//!
//! The first row that applies decides. A replica is *missing* if its broker is not active, or does not
//! tell where its log ends. The *limit* is `ottla.unclean.recovery.timeout.ms`. A replica is *intact* if
//! its broker has stopped cleanly or stayed in the same boot ever since the replica was last in sync.
//!
//! | | case | action | reason |
//! |---|---|---|---|
//! | 1 | the partition waits for another active replica, and no limit is over | leave it to that one | Only that one knows whether its log shows a loss. |
//! | 2 | no replica is missing | elect | All that exists is compared. |
//! | 3 | a limit is set, and is over | elect | The operator has accepted a loss. |
//! | 4 | a limit is set, also -1 | wait and warn | The operator has asked for that. |
//! | 5 | Kafka would not elect this replica | wait and warn | Kafka waits too, for a replica that may be complete. |
//! | 6 | this replica shows a loss | wait and warn | The missing one may have what it lacks. |
//! | 7 | fewer than `min.insync.replicas` of those last in sync are compared and show no loss | wait and warn | A loss need not show, and only they are sure to have a second copy. |
//! | 8 | this broker is back for less than a session timeout | wait | Nodes start one by one. |
//! | 9 | one of those replicas is intact | elect | No power failure has taken its records, so the best log has them too. |
//! | 10 | otherwise | wait and warn | They may all have lost power, and the missing one may have stored more. |
//!
//! `ranking.rs` says who is elected.

use std::time::Duration;

use ottla_broker::other_replicas::REQUEST_TIMEOUT;
use ottla_metadata::cluster::PartitionRegistration;
use ottla_types::{BrokerId, Sort as _};

use super::ranking::{ComparedLog, best_logs};

/// Brokers that have waited for the controller together become active within this time.
const ACTIVATION_TIME: Duration = Duration::from_secs(2);

/// All that a decision depends on, apart from the logs.
#[derive(Clone, Debug)]
pub struct Facts<'a> {
    /// The broker that decides.
    pub node: BrokerId,
    pub partition: &'a PartitionRegistration,
    /// At most the number of replicas.
    pub min_in_sync: usize,
    pub own_loss: Loss,
    /// The replicas on active brokers.
    pub active: Vec<BrokerId>,
    /// A replica on a broker that is registered, but not active.
    pub absent: Option<BrokerId>,
    /// For how long this broker has been active and seen the partition without a leader.
    pub waited: Duration,
    pub limit: WaitLimit,
}

/// Whether a replica lacks records that it had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    NotShown,
    /// An earlier process has marked the replica, and signs of a loss need not outlast a restart. It can
    /// lead, as in Kafka, but nothing is deleted on its word.
    Unknown,
    Shown,
}

/// How long missing replicas are waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitLimit {
    /// No limit is set. It is over a session timeout after this broker has joined the cluster.
    Default {
        is_over: bool,
    },
    After(Duration),
    Never,
}

/// Why a partition gets no leader now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// This broker is fenced or stops.
    Absent(BrokerId),
    /// This broker is active, but has not told the end of its log.
    Silent(BrokerId),
    /// This broker has the best log, but the controller does not support the request to elect it.
    NotElected(BrokerId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// No operator is needed, or another broker tells so.
    Wait,
    WaitAndWarn(Obstacle),
    /// `without` is a replica that was not compared.
    Elect {
        without: Option<BrokerId>,
    },
}

/// The action if the logs of `compared` are known, and those of them in `intact` are known to be intact.
pub fn decide(facts: &Facts<'_>, compared: &[BrokerId], intact: &[BrokerId]) -> Action {
    debug_assert!(intact.iter().all(|id| compared.contains(id)), "{intact:?} {compared:?}");
    debug_assert!(facts.partition.leader.is_none(), "{facts:?}");
    debug_assert!(compared.iter().all(|id| facts.active.contains(id)), "{compared:?} {facts:?}");
    if facts.is_left_to_another() {
        return Action::Wait;
    }
    let silent = facts.active.iter().copied().find(|id| !compared.contains(id));
    let (missing, obstacle) = match (facts.absent, silent) {
        (None, None) => return Action::Elect { without: None },
        (Some(id), _) => (id, Obstacle::Absent(id)),
        (None, Some(id)) => (id, Obstacle::Silent(id)),
    };
    // An active broker may just be a moment behind with its metadata.
    let grace = if silent.is_some() { REQUEST_TIMEOUT } else { Duration::ZERO };
    let elect = Action::Elect { without: Some(missing) };
    let warn = Action::WaitAndWarn(obstacle);
    match facts.limit {
        WaitLimit::After(_) if facts.is_overdue(grace) && !compared.is_empty() => elect,
        WaitLimit::After(_) | WaitLimit::Never => warn,
        _ if !facts.is_kafkas_choice() || !compared.contains(&facts.node) => warn,
        _ if facts.own_loss == Loss::Shown => warn,
        _ if !facts.are_enough(compared, facts.min_in_sync) => warn,
        WaitLimit::Default { is_over } if !is_over || facts.waited < grace.max(ACTIVATION_TIME) => {
            Action::Wait
        }
        _ if intact.iter().any(|id| facts.may_be_complete(*id, facts.min_in_sync)) => elect,
        WaitLimit::Default { .. } => warn,
    }
}

/// The replicas with the best log; the first is to lead.
pub fn choose(facts: &Facts<'_>, mut logs: Vec<ComparedLog>) -> Vec<BrokerId> {
    // Of logs with the same end, one without a mark is better.
    logs.order_by_key(|(id, _)| facts.partition.is_lost(*id));
    let was_in_sync = |id| facts.partition.was_last_in_sync(id, facts.min_in_sync);
    let shows_loss = |id| id == facts.node && facts.own_loss == Loss::Shown;
    // If none can be complete, having been in sync proves nothing.
    let may_be_complete = logs.iter().any(|(id, _)| was_in_sync(*id) && !shows_loss(*id));
    let best = best_logs(&logs, |id| was_in_sync(id) || !may_be_complete);
    debug_assert_eq!(best.is_empty(), logs.is_empty());
    best
}

impl Facts<'_> {
    fn is_overdue(&self, grace: Duration) -> bool {
        matches!(self.limit, WaitLimit::After(limit) if self.waited >= limit.saturating_add(grace))
    }

    /// A log that a crash has torn tells no end while its repair waits for another replica. If the
    /// election may go on without that one, the log counts up to its first hole.
    pub fn accepts_torn_logs(&self) -> bool {
        self.absent.is_some() && self.waited >= REQUEST_TIMEOUT || self.is_overdue(REQUEST_TIMEOUT)
    }

    fn is_left_to_another(&self) -> bool {
        let is_waited_for = |id: &BrokerId| self.partition.waits_for_lost(*id);
        !is_waited_for(&self.node)
            && self.active.iter().any(is_waited_for)
            && !self.is_overdue(Duration::ZERO)
    }

    /// True if the controller would elect this replica without its mark. It takes the last leader only
    /// if no other replica is eligible.
    pub fn is_kafkas_choice(&self) -> bool {
        self.partition.waits_for_lost(self.node)
            && self.partition.elr.iter().all(|id| *id == self.node)
    }

    /// True if the best of these logs has all committed records, even if one has lost some without a sign.
    /// What other replicas have in addition is then truncated, as after any change of leader.
    ///
    /// With `min.insync.replicas=1`, that holds only for what was committed with two replicas in sync. The
    /// metadata cannot tell a leader that went on alone from one that was only fenced last.
    pub fn best_is_complete(&self, compared: &[BrokerId]) -> bool {
        let is_witness = |id: &BrokerId| *id != self.node || self.own_loss != Loss::Unknown;
        let witnesses = Vec::from_iter(compared.iter().copied().filter(is_witness));
        self.are_enough(&witnesses, self.min_in_sync.max(2))
    }

    fn are_enough(&self, compared: &[BrokerId], needed: usize) -> bool {
        compared.iter().filter(|id| self.may_be_complete(**id, needed)).count() >= needed
    }

    fn may_be_complete(&self, id: BrokerId, min_in_sync: usize) -> bool {
        // A crash alone marks only the last leader, so another replica with a mark has shown a loss.
        let shows_loss =
            if id == self.node { self.own_loss == Loss::Shown } else { self.partition.is_lost(id) };
        self.partition.was_last_in_sync(id, min_in_sync) && !shows_loss
    }
}

#[cfg(test)]
mod tests;
