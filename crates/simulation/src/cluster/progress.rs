//! What must happen when the faults have ended, and what must not happen in a cluster at rest.

use std::time::Duration;

use ottla_coordinator::transaction::TRANSACTION_TOPIC;
use ottla_coordinator::{GROUP_TOPIC, shard_of};
use ottla_types::BrokerId;

use super::admin::open_transactions;
use super::brokers::{create, named};
use super::deployment::Quorum;
use super::host::NODES;
use super::network::BROKER_PORT;
use super::{RECOVERY, World};
use crate::clients::{GROUP, PARTITIONS, fetch_offset};
use crate::excuses::Excuse;
use crate::model::{Client, Kind, Progress, TRANSACTIONAL};

/// The time in which transactions end whose producers have gone: their timeout, the longest interval
/// of its check, and the markers.
const TRANSACTIONS_END: Duration = Duration::from_secs(45);
/// The length of a step while nothing is on the network and no client runs.
const IDLE_QUANTUM: Duration = Duration::from_millis(100);

/// An error says what is missing.
type Check = Result<(), String>;

fn require(holds: bool, missing: impl FnOnce() -> String) -> Check {
    if holds { Ok(()) } else { Err(missing()) }
}

impl World {
    /// Runs until something holds, which it must within [`RECOVERY`].
    pub(super) fn step_until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let end = self.now + RECOVERY;
        while !holds(self) {
            assert!(self.now < end, "not within {RECOVERY:?}: {what}");
            self.step();
        }
    }

    /// The same, and starts nodes that end: one that stood still can complete its stop late.
    pub(super) fn wait_until(&mut self, check: impl Fn(&Self) -> Check) {
        let end = self.now + RECOVERY;
        loop {
            self.repair_nodes();
            let Err(missing) = check(self) else { return };
            assert!(self.now < end, "after {RECOVERY:?} without faults, {missing}");
            self.run(Duration::from_millis(200));
        }
    }

    /// Runs a client to its end.
    pub(super) fn finish<T: Send + 'static>(
        &mut self,
        what: &str,
        client: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let task = self.clients.runtime.spawn(client);
        self.step_until(what, |_| task.is_finished());
        self.clients.runtime.block_on(task).unwrap()
    }

    /// All nodes run, each partition has a leader and all replicas in sync, and nothing is reassigned.
    pub(super) fn check_health(&self) -> Check {
        let image = self.brokers.image();
        for id in self.deployment.ids() {
            let process = self.process(id).filter(|process| process.is_running());
            let process = process.ok_or_else(|| format!("{id} does not run"))?;
            let is_active = image.broker(BrokerId(id)).is_some_and(|broker| {
                broker.is_active() && broker.incarnation_id == process.parts.incarnation_id
            });
            require(is_active || id > NODES, || format!("{id} is fenced"))?;
        }
        for (name, topic) in image.topics.iter() {
            for (number, it) in topic.partitions.iter().enumerate() {
                let is_moving = !it.adding_replicas.is_empty() || !it.removing_replicas.is_empty();
                let is_whole = it.leader.is_some() && it.isr.len() == it.replicas.len();
                require(is_whole && !is_moving, || format!("{name}-{number} is {it:?}"))?;
            }
        }
        self.check_voters()
    }

    /// All controllers are voters with their present disks and addresses, and have the committed log.
    pub(super) fn check_voters(&self) -> Check {
        let quorum = self.quorum().ok_or("the quorum has no leader")?;
        for id in self.deployment.controllers() {
            let is_voter = quorum.voters.iter().any(|(voter, progress)| {
                let is_static = self.deployment.quorum == Quorum::Static;
                (is_static || Some(voter.key) == self.replica_key(id))
                    && voter.endpoints[0].host == self.deployment.node(id).host
                    && progress.log_end >= quorum.high_watermark
            });
            require(is_voter, || format!("{id} is no voter: {quorum:?}"))?;
        }
        // A new voter that only the leader knows of does not outlast the leader.
        let mut logs = self.processes().filter_map(|process| process.parts.controller.raft());
        let is_committed = logs.all(|log| log.voters_changed_at() < quorum.high_watermark);
        require(is_committed, || format!("a change of voters is not committed: {quorum:?}"))?;
        require(quorum.high_watermark.0 >= 0, || "the quorum commits nothing".to_owned())
    }

    /// Each producer is acknowledged, each member is in its group, and each partition is read.
    pub(super) fn expect_progress(&mut self) {
        self.around.model.lock().progress = Progress::default();
        let transactional = (0..self.applications.transactional.len()).map(|it| TRANSACTIONAL + it);
        let producers = (0..self.applications.producers.len()).chain(transactional);
        let members = (0..self.applications.members.len()).map(Client::Member);
        let readers = (0..PARTITIONS).map(Client::Reader);
        let all: Vec<_> = producers.map(Client::Producer).chain(members).chain(readers).collect();
        self.wait_until(|world| {
            let served = &world.around.model.lock().progress.served;
            let stuck: Vec<_> = all.iter().filter(|client| !served.contains(client)).collect();
            require(stuck.is_empty(), || format!("{stuck:?} are stuck"))
        });
        self.note("clients make progress");
    }

    /// Stops the clients, and waits until what they have begun is done.
    pub(super) fn settle(&mut self) {
        self.applications.stop(&self.around);
        self.wait_until(Self::check_health);
        let end = self.now + TRANSACTIONS_END;
        loop {
            // A shard that moves can be missing from the lists of both brokers.
            let shards = |world: &Self| {
                world.brokers.image().topic(TRANSACTION_TOPIC).unwrap().partitions.clone()
            };
            let before = shards(self);
            self.run_idle(Duration::from_secs(5));
            let open = [1, 2, 3].map(|id| {
                self.finish("transactions are listed", open_transactions(self.connection_to(id)))
            });
            if shards(self) != before && self.now < end {
                continue;
            }
            if open.iter().all(|open| open.as_ref().is_some_and(Vec::is_empty)) {
                return self.wait_until(Self::check_health);
            }
            assert!(self.now < end, "transactions do not end: {open:?}");
        }
    }

    /// Waits until all replicas have what was damaged or lost.
    pub(super) fn expect_repairs(&mut self) {
        if self.deployment.hazards.destroy_copies() {
            let end = self.now + RECOVERY;
            loop {
                self.note_committed();
                let Err(missing) = self.check_copies().and_then(|()| self.check_health()) else {
                    return;
                };
                if self.now >= end {
                    let adopted = self.flips.lock().take_adopted();
                    assert!(!adopted.is_empty(), "after {RECOVERY:?} without faults, {missing}");
                    self.history.adopted_epochs.extend(adopted);
                }
                self.repair_nodes();
                self.run_idle(Duration::from_secs(2));
            }
        }
    }

    /// Runs in longer steps where that delays no message.
    pub(super) fn run_idle(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.step_by(if self.network.is_silent() {
                IDLE_QUANTUM
            } else {
                self.deployment.quantum
            });
        }
    }

    /// Nobody uses the cluster. Idle connections are closed, at the latest in the end, when names do
    /// not resolve for a moment. Then the brokers' proxies restart, while their heartbeats arrive. No
    /// broker is fenced, and the first requests afterwards succeed.
    pub(super) fn rest(&mut self, time: Duration) {
        self.note(format!("the cluster rests for {time:?}"));
        let before = (self.history.fencings, self.quorum().map(|quorum| quorum.epoch));
        self.run_idle(time);
        self.network.fail_lookups(self.deployment.ids(), self.now + Duration::from_secs(1));
        self.network.close_idle(Duration::from_secs(5));
        self.run_idle(Duration::from_secs(2));
        if self.deployment.hazards.surroundings {
            let until = self.now + self.up_to(2000);
            self.deployment.brokers().for_each(|id| self.restart_proxy(id, BROKER_PORT, until));
            self.run_idle(Duration::from_secs(3));
        }
        let after = (self.history.fencings, self.quorum().map(|quorum| quorum.epoch));
        assert_eq!(before, after, "fencings and elections at rest");
        self.expect_first_requests_to_succeed();
    }

    /// Some clients do not recover from an error that a healthy cluster has no reason to return.
    fn expect_first_requests_to_succeed(&mut self) {
        let coordinator = |world: &Self| {
            let image = world.brokers.image();
            let shards = &image.topic(GROUP_TOPIC).unwrap().partitions;
            shards[shard_of(GROUP, shards.len()).unwrap() as usize].leader.unwrap().0
        };
        // The controller can move a partition to its preferred leader at any time.
        let before = coordinator(self);
        self.run_idle(Duration::from_secs(3));
        let connection = self.connection_to(before);
        let offset = async move { fetch_offset((Kind::Kept, 0), &connection).await };
        let offset = self.finish("offsets are fetched", offset);
        assert!(
            offset.is_some() || Excuse::CoordinatorMoved.applies_if(coordinator(self) != before),
            "the first OffsetFetch fails"
        );
        for id in 1..=NODES {
            let connection = self.connection_to(id);
            let exists = async move { create(&connection, &named(&[Kind::Kept]), NODES).await };
            assert!(self.finish("a request is forwarded", exists), "{id} does not forward");
        }
    }
}
