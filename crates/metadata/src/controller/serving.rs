//! Follows the metadata log, and decides about changes while this node leads it.
//!
//! ```text
//!   follow: replay committed records ──leads, and has all earlier records──▶ lead: run the machine
//!      ▲                                                                        │
//!      └──────────────── leadership lost; continue from the published image ────┘
//! ```
//!
//! Every node folds the committed records into its image. The state machine, which also knows
//! records that are not committed yet, only exists on the active controller.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use ottla_system::sys::clock::Clock;
use ottla_system::sys::random::Random;
use ottla_system::sys::watch;
use ottla_types::{LeaderEpoch, Offset};
use tracing::info;

use super::command::{Answer, Command};
use super::configs::ConfigRules;
use super::journal::RaftJournal;
use super::machine::{ControllerMachine, ControllerOptions};
use super::publisher::MetadataPublisher;
use crate::cluster::ClusterImage;
use crate::cluster::records::MetadataRecord;
use crate::raft::{Loaded, Raft, RaftError};
use crate::replicated::{Handle, RunError, Runtime};

/// The active controller of this node, if there is one.
pub type Active = Option<Handle<Command, Answer>>;

/// A node's part in the metadata of the cluster; see the module.
pub struct MetadataTask {
    pub raft: Arc<Raft>,
    pub clock: Arc<dyn Clock>,
    pub options: ControllerOptions,
    pub rules: Arc<dyn ConfigRules>,
    pub random: Random,
    /// The first records of an empty log.
    pub bootstrap: Vec<MetadataRecord>,
    pub publisher: MetadataPublisher,
    /// All records before `next`, committed.
    pub image: ClusterImage,
    pub next: Offset,
    pub active: watch::Sender<Active>,
    /// All records before it are in the published image. The highest possible offset while this node
    /// leads.
    pub applied: watch::Sender<Offset>,
    pub unclean_elections: Arc<AtomicU64>,
}

impl MetadataTask {
    /// Runs until the log fails, or nobody uses the controller any more.
    pub async fn run(mut self) -> Result<(), String> {
        self.serve().await.map_err(|error| self.raft.failure().unwrap_or(error))
    }

    async fn serve(&mut self) -> Result<(), String> {
        while let Some(epoch) = self.follow().await? {
            self.lead(epoch).await?;
        }
        Ok(())
    }

    /// Replays committed records until this node leads and has all records from before its epoch;
    /// `None` when nobody uses the controller any more.
    async fn follow(&mut self) -> Result<Option<LeaderEpoch>, String> {
        let (mut committed, mut standing) = (self.raft.committed(), self.raft.standing());
        loop {
            if self.active.is_closed() {
                return Ok(None);
            }
            // The log has ended.
            standing.has_changed().map_err(|_| RaftError::Closed.to_string())?;
            if *committed.borrow_and_update() > self.next {
                self.replay()?;
            }
            self.applied.send_replace(self.next);
            let now = *standing.borrow_and_update();
            if now.leads_from.is_some_and(|start| self.next > start) {
                return Ok(Some(now.epoch));
            }
            let changed = tokio::select! {
                biased;
                () = self.active.closed() => return Ok(None),
                changed = committed.changed() => changed,
                changed = standing.changed() => changed,
            };
            changed.map_err(|_| RaftError::Closed.to_string())?;
        }
    }

    fn replay(&mut self) -> Result<(), String> {
        let (image, log_start) = (&mut self.image, self.raft.log_start());
        let mut snapshot = None;
        let next = self.raft.replay(self.next, &mut |loaded| {
            match loaded {
                Loaded::Snapshot(id, value) => {
                    let empty = || ClusterImage::empty(Arc::clone(&image.cluster_id));
                    let partial = snapshot.get_or_insert_with(empty);
                    partial.replay(id.end_offset + -1, &MetadataRecord::decode(value)?)?;
                }
                Loaded::SnapshotEnd(id, at) => {
                    if let Some(complete) = snapshot.take() {
                        *image = complete;
                    }
                    image.offset = id.end_offset + -1;
                    (image.epoch, image.timestamp) = (id.epoch, at);
                }
                Loaded::Record { offset, epoch, timestamp, value } => {
                    image.replay(offset, &MetadataRecord::decode(value)?)?;
                    (image.epoch, image.timestamp) = (epoch, timestamp);
                }
            }
            Ok(())
        });
        if next.is_err() && self.raft.log_start() > log_start {
            // A newer snapshot has replaced the files meanwhile.
            self.next = Offset::ZERO;
            return self.replay();
        }
        self.next = next.map_err(|error| error.to_string())?;
        self.image.kraft_version = self.raft.kraft_version();
        self.publisher.publish(self.image.stable().clone());
        Ok(())
    }

    /// Runs the state machine until the epoch ends.
    async fn lead(&mut self, epoch: LeaderEpoch) -> Result<(), String> {
        let Self { raft, clock, options, rules, random, .. } = self;
        info!(
            "[QuorumController id={}] Becoming the active controller at epoch {epoch}, next write \
             offset {}.",
            options.node_id,
            raft.log_end()
        );
        let level = self.image.metadata_version();
        let machine = ControllerMachine::new(
            self.image.clone(),
            options.clone(),
            Arc::clone(rules),
            random.clone(),
        );
        let unclean = Arc::clone(&self.unclean_elections);
        let journal = RaftJournal::new(Arc::clone(raft), epoch, Arc::clone(clock), level, unclean);
        self.publisher.begin_epoch(epoch, self.image.offset);
        let (mut runtime, handle) =
            Runtime::new(machine, journal, &mut self.publisher, Arc::clone(clock));
        let begun = runtime.begin(|machine, now| machine.activate(now, &self.bootstrap)).await;
        let mut standing = raft.standing();
        let ended = match begun {
            Err(error) => Err(error),
            Ok(()) => {
                self.active.send_replace(Some(handle));
                self.applied.send_replace(Offset(i64::MAX));
                tokio::select! {
                    biased;
                    () = self.active.closed() => Ok(()),
                    _ = standing.wait_for(|now| now.epoch != epoch || now.leads_from.is_none()) => {
                        Ok(())
                    }
                    ended = runtime.run() => ended,
                }
            }
        };
        self.active.send_replace(None);
        info!("[QuorumController id={}] No longer the active controller", self.options.node_id);
        // Records that are not committed may be replaced by those of another leader.
        self.image = ClusterImage::clone(&self.publisher.published());
        self.next = self.image.offset + 1;
        match ended {
            Ok(()) => Ok(()),
            Err(RunError::Journal(error)) if error.is_only_lost_leadership() => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }
}
