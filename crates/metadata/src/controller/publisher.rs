//! Publishes committed metadata, and writes snapshots of it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_protocol::EncodeError;
use ottla_system::sys::clock::Clock;
use ottla_system::sys::watch;
use ottla_types::{LeaderEpoch, Offset};

use super::machine::ControllerMachine;
use crate::cluster::ClusterImage;
use crate::raft::{Raft, SnapshotError, SnapshotId};
use crate::replicated::Observer;

/// When a snapshot is due.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotRules {
    /// `metadata.log.max.record.bytes.between.snapshots`
    pub max_bytes: u64,
    /// `metadata.log.max.snapshot.interval.ms`; zero disables snapshots by time.
    pub max_interval: Duration,
}

impl Default for SnapshotRules {
    fn default() -> Self {
        Self { max_bytes: 20 * 1024 * 1024, max_interval: Duration::from_secs(3600) }
    }
}

/// Where the committed image is published.
#[derive(Debug)]
pub(super) struct PublishedImages {
    pub(super) image: Arc<ArcSwap<ClusterImage>>,
    pub(super) published: watch::Sender<Arc<ClusterImage>>,
}

/// Publishes images and snapshots; see the module.
#[derive(Debug)]
pub struct MetadataPublisher {
    images: PublishedImages,
    raft: Arc<Raft>,
    clock: Arc<dyn Clock>,
    rules: SnapshotRules,
    /// The epoch that this node leads.
    epoch: LeaderEpoch,
    /// Last record before that epoch.
    inherited: Offset,
    /// Images that are not committed yet, with the offset that must be.
    pending: VecDeque<(Offset, ClusterImage)>,
    last_snapshot: Duration,
}

impl MetadataPublisher {
    pub(super) fn new(
        images: PublishedImages,
        raft: Arc<Raft>,
        clock: Arc<dyn Clock>,
        rules: SnapshotRules,
    ) -> Self {
        Self {
            images,
            raft,
            rules,
            epoch: LeaderEpoch::NONE,
            inherited: Offset::NONE,
            pending: VecDeque::new(),
            last_snapshot: clock.monotonic(),
            clock,
        }
    }

    /// Observes the machine of a new epoch, whose image ends at `inherited`.
    pub(super) fn begin_epoch(&mut self, epoch: LeaderEpoch, inherited: Offset) {
        (self.epoch, self.inherited) = (epoch, inherited);
        self.pending.clear();
    }

    /// The last published image.
    pub(super) fn published(&self) -> Arc<ClusterImage> {
        self.images.image.load_full()
    }

    /// Publishes committed metadata.
    pub(super) fn publish(&mut self, image: ClusterImage) {
        let shown = self.images.image.load();
        if image.offset <= shown.offset {
            return;
        }
        let image = Arc::new(image);
        self.images.image.store(Arc::clone(&image));
        self.images.published.send_replace(Arc::clone(&image));
        self.snapshot_when_due(&image);
        self.raft.clean_when_due();
    }

    fn snapshot_when_due(&mut self, image: &Arc<ClusterImage>) {
        let now = self.clock.monotonic();
        let interval = self.rules.max_interval;
        let by_time = !interval.is_zero() && now.saturating_sub(self.last_snapshot) >= interval;
        let by_size = self.raft.unsnapshotted_bytes() >= self.rules.max_bytes;
        if !(by_time || by_size) {
            return;
        }
        if start_snapshot(&self.raft, image) {
            self.last_snapshot = now;
        }
    }
}

/// Writes a snapshot of a committed image in the background. False if that cannot begin now.
pub(super) fn start_snapshot(raft: &Arc<Raft>, image: &Arc<ClusterImage>) -> bool {
    let (log, image) = (Arc::clone(raft), Arc::clone(image));
    let started = raft.start_snapshot_task(async move {
        match write_snapshot(&log, &image) {
            Ok(id) => tracing::info!("[SnapshotGenerator] Created snapshot {}", id.file_name()),
            Err(error) => tracing::error!(%error, "cannot write a snapshot of the metadata"),
        }
    });
    started.unwrap_or_else(|error| {
        tracing::error!(%error, "cannot start a thread that writes a snapshot");
        false
    })
}

impl Observer<ControllerMachine> for &mut MetadataPublisher {
    fn replayed(&mut self, machine: &ControllerMachine, next_offset: Offset) {
        let mut image = machine.image().clone();
        if image.offset > self.inherited {
            image.epoch = self.epoch;
            image.timestamp = self.clock.wall();
        }
        self.pending.push_back((next_offset, image));
    }

    fn notice(&mut self, notice: &crate::replicated::Notice) {
        // They are about topics and their leaders, and a terminal shows that logger.
        tracing::info!(target: "ottla::node::topic_changes", "{}", notice.text());
    }

    fn start(&mut self, effect: !) {
        effect
    }

    fn committed(&mut self, high_watermark: Offset) {
        let mut newest = None;
        while self.pending.front().is_some_and(|(waits_for, _)| *waits_for <= high_watermark) {
            newest = self.pending.pop_front();
        }
        if let Some((_, image)) = newest {
            // Values that were set during replay belong to the stable image, too.
            let stable = image.stable().clone();
            self.publish(stable);
        }
    }
}

/// Why a snapshot was not written.
#[derive(Debug, thiserror::Error)]
pub(super) enum WriteError {
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error("cannot encode a record: {0}")]
    Encode(#[from] EncodeError),
}

/// Writes a snapshot of a committed image.
pub(super) fn write_snapshot(raft: &Raft, image: &ClusterImage) -> Result<SnapshotId, WriteError> {
    let id = SnapshotId { end_offset: image.offset + 1, epoch: image.epoch };
    let mut writer = raft.begin_snapshot(id, image.timestamp)?;
    let metadata_version = image.metadata_version();
    let filled = image.for_each_record(|record| {
        writer.append(record.encode(metadata_version)?)?;
        Ok::<_, WriteError>(())
    });
    if let Err(error) = filled {
        writer.abandon();
        return Err(error);
    }
    raft.snapshot_written(id, writer.finish()?);
    Ok(id)
}
