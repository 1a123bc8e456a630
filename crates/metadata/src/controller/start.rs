//! Starts this node's part in the metadata of the cluster.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_protocol::ApiError;
use ottla_system::sys::random::Random;
use ottla_system::sys::{clock, watch};
use ottla_types::{BrokerId, Offset};
use uuid::Uuid;

use super::bootstrap::default_records;
use super::configs::ConfigRules;
use super::machine::ControllerOptions;
use super::publisher::{MetadataPublisher, PublishedImages, SnapshotRules, start_snapshot};
use super::remote::RemoteController;
use super::serving::MetadataTask;
use super::{Controller, RegisterController, not_controller};
use crate::cluster::records::{MetadataRecord, RecordError, level};
use crate::cluster::{ClusterImage, Endpoint, SecurityProtocol, features};
use crate::raft::{
    Bootstrap, Loaded, MetadataLog, MetadataLogOptions, OpenError, PeerSettings, Raft, RaftError,
    RaftStart, ReplicaKey, Timeouts, VoterEndpoint,
};

/// Pause before the registration of a controller is repeated.
const REGISTRATION_PAUSE: Duration = Duration::from_millis(100);

/// Nodes that start together have a leader after this time.
const USUAL_ELECTION: Duration = Duration::from_secs(5);

/// A stop writes a snapshot if the log has grown by so many bytes since the last one.
const SNAPSHOT_AT_STOP_BYTES: u64 = 1 << 20;

/// What a node needs to take part.
#[derive(Debug)]
pub struct ControllerStart {
    /// Directory and settings of the metadata log.
    pub log: MetadataLogOptions,
    /// This node and its metadata directory.
    pub me: ReplicaKey,
    /// True if the node has the role of a controller. Others only follow the log.
    pub is_controller: bool,
    /// `controller.quorum.auto.join.enable`
    pub auto_join: bool,
    /// Timeouts of the quorum.
    pub timeouts: Timeouts,
    /// How other nodes are reached; also contains the cluster id and this node's listeners.
    pub peers: PeerSettings,
    /// `controller.socket.timeout.ms`: limits requests of clients that the active controller answers.
    pub forward_timeout: Duration,
    /// The controller's settings.
    pub options: ControllerOptions,
    /// Validation of settings.
    pub rules: Arc<dyn ConfigRules>,
    /// When snapshots are written.
    pub snapshots: SnapshotRules,
    /// Random numbers for topic ids and placement.
    pub random: Random,
}

/// Why a node cannot take part.
#[derive(Debug, thiserror::Error)]
pub enum ControllerStartError {
    /// The metadata log cannot be opened or read.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The bootstrap records cannot be read.
    #[error("cannot read the bootstrap snapshot: {0}")]
    Bootstrap(#[from] RecordError),
    /// The log cannot be run.
    #[error(transparent)]
    Raft(#[from] RaftError),
}

/// Follows the metadata, and runs the active controller while this node leads, until the log fails
/// or all handles are dropped. Returns the error if it failed.
pub type Serving = Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;

/// Closes the metadata log when the controller is no longer used.
#[derive(Clone, Debug)]
pub struct ControllerCloser {
    raft: Arc<Raft>,
    applied: watch::Receiver<Offset>,
    bootstrap: Vec<MetadataRecord>,
}

/// Opens the metadata log of a formatted directory and takes part in its quorum. Blocks on file I/O.
/// Metadata are followed and commands answered while the future runs.
pub fn start(
    start: ControllerStart,
) -> Result<(Controller, Serving, ControllerCloser), ControllerStartError> {
    let ControllerStart {
        log,
        me,
        is_controller,
        auto_join,
        timeouts,
        peers,
        forward_timeout,
        options,
        rules,
        snapshots,
        random,
    } = start;
    let clock = Arc::clone(&log.clock);
    let incarnation_id = random.uuid();
    let listeners = peers.endpoints.iter().map(listener).collect();
    let (transport, timeout) = (Arc::clone(&peers.transport), peers.timeout);
    let empty = ClusterImage::empty(Arc::clone(&peers.cluster_id));
    let mut log = MetadataLog::open(log)?;
    let bootstrap = bootstrap_records(&log.load()?)?;
    let raft = RaftStart { me, timeouts, peers, random: random.clone(), auto_join };
    let raft = Arc::new(Raft::start(log, raft)?);

    let nothing = Arc::new(empty.clone());
    let image = Arc::new(ArcSwap::new(Arc::clone(&nothing)));
    let (sender, published) = watch::channel(nothing);
    let images = PublishedImages { image: Arc::clone(&image), published: sender };
    let publisher =
        MetadataPublisher::new(images, Arc::clone(&raft), Arc::clone(&clock), snapshots);
    let (active, is_active) = watch::channel(None);
    let (applied, has_applied) = watch::channel(Offset::NONE);
    let task = MetadataTask {
        raft: Arc::clone(&raft),
        clock,
        options,
        rules,
        random,
        bootstrap: bootstrap.clone(),
        publisher,
        image: empty,
        next: Offset::ZERO,
        active,
        applied,
        unclean_elections: Arc::default(),
    };
    let remote =
        RemoteController::new(Arc::downgrade(&raft), transport, me.id, timeout, forward_timeout);
    let raft_handle = Arc::downgrade(&raft);
    let controller = Controller {
        active: is_active,
        remote: Arc::new(remote),
        image,
        published,
        raft: raft_handle,
        unclean_elections: Arc::clone(&task.unclean_elections),
    };
    let registering =
        is_controller.then(|| register(controller.clone(), me.id, incarnation_id, listeners));
    let serving = async move {
        let registering = async {
            if let Some(registering) = registering {
                registering.await;
            }
        };
        tokio::join!(task.run(), registering).0
    };
    Ok((controller, Box::pin(serving), ControllerCloser { raft, applied: has_applied, bootstrap }))
}

impl ControllerCloser {
    /// Fails with what to do if this node is a quorum of its own beside that of its cluster.
    pub async fn check_sole_voter(&self) -> Result<(), String> {
        self.raft.check_sole_voter().await.map_err(|fault| fault.to_string())
    }

    /// Logs the reason if the quorum has no leader after the usual time.
    pub fn report_missing_leader(&self) -> impl Future<Output = ()> + use<> {
        let (raft, mut committed) = (Arc::downgrade(&self.raft), self.raft.committed());
        async move {
            let known = committed.wait_for(|high_watermark| *high_watermark >= Offset::ZERO);
            if clock::within(USUAL_ELECTION, async { drop(known.await) }).await.is_none()
                && let Some(raft) = raft.upgrade()
            {
                tracing::warn!("Waiting for the metadata quorum: {}", raft.obstacle());
            }
        }
    }

    /// Waits until the quorum has a leader that this node can follow.
    ///
    /// # Errors
    /// The reason, if there is none after `timeout`.
    pub async fn find_leader(&self, timeout: Duration) -> Result<(), String> {
        let mut committed = self.raft.committed();
        let known = committed.wait_for(|high_watermark| *high_watermark >= Offset::ZERO);
        let known = clock::within(timeout, async { drop(known.await) }).await;
        known.ok_or_else(|| self.raft.obstacle())
    }

    /// Waits until this node is a voter, or has left the quorum.
    pub async fn become_voter(&self) {
        let mut committed = self.raft.committed();
        while !self.raft.is_voter() && committed.changed().await.is_ok() {}
    }

    /// Waits until this node has applied the metadata up to the leader's high watermark, and the log
    /// has its bootstrap records; returns the image. The future of [`start`] must run. The image can
    /// still be old: the leader may have been replaced without knowing it.
    pub async fn caught_up(&self, controller: &Controller) -> Result<Arc<ClusterImage>, ApiError> {
        let mut committed = self.raft.committed();
        let known = committed.wait_for(|high_watermark| *high_watermark >= Offset::ZERO).await;
        let known = *known.map_err(|_| not_controller())?;
        let known = known.max(self.raft.leaders_high_watermark());
        let mut applied = self.applied.clone();
        applied.wait_for(|applied| *applied >= known).await.map_err(|_| not_controller())?;
        let mut published = controller.watch();
        let image = published.wait_for(|image| image.metadata_version() > 0).await;
        image.map(|image| Arc::clone(&image)).map_err(|_| not_controller())
    }

    /// The metadata in this node's own files, committed or not; for a new cluster, its bootstrap
    /// records. This needs no leader, and waits for the disk.
    pub fn local_image(&self) -> Result<ClusterImage, String> {
        let mut image = ClusterImage::empty("");
        let replayed = self.raft.replay_uncommitted(&mut |loaded| {
            let (offset, value) = match loaded {
                Loaded::Snapshot(id, value) => (id.end_offset + -1, value),
                Loaded::Record { offset, value, .. } => (offset, value),
                Loaded::SnapshotEnd(..) => return Ok(()),
            };
            Ok(image.replay(offset, &MetadataRecord::decode(value)?)?)
        });
        replayed.map_err(|error| error.to_string())?;
        let mut image = image.stable().clone();
        if image.metadata_version() <= 0 {
            for record in &self.bootstrap {
                image.replay(Offset::ZERO, record).map_err(|error| error.to_string())?;
            }
        }
        Ok(image)
    }

    /// Begins a snapshot if the next start would otherwise replay many records. Each restart of a broker
    /// adds two for each of its partitions. [`Self::close`] waits for the snapshot.
    pub fn shorten_next_start(&self, controller: &Controller) {
        let image = controller.image();
        // A node that has found no leader has no committed image.
        if image.metadata_version() > 0 && self.raft.unsnapshotted_bytes() >= SNAPSHOT_AT_STOP_BYTES
        {
            start_snapshot(&self.raft, &image);
        }
    }

    /// Syncs and closes the metadata log. Call it when the future of [`start`] has ended. Waits for
    /// the disk.
    pub fn close(&self) {
        self.raft.close();
    }
}

/// Registers this controller once the format of the log supports that (KIP-919).
async fn register(
    controller: Controller,
    id: BrokerId,
    incarnation_id: Uuid,
    endpoints: Vec<Endpoint>,
) {
    let mut published = controller.watch();
    let fits =
        |image: &Arc<ClusterImage>| image.metadata_version() >= level::CONTROLLER_REGISTRATION;
    if published.wait_for(fits).await.is_err() {
        return;
    }
    drop(published);
    let features = features::supported();
    let request = RegisterController { id, incarnation_id, endpoints, features };
    while let Err(error) = controller.submit(request.clone()).await {
        tracing::info!("[ControllerRegistrationManager id={id}] registration failed: {error}");
        if controller.is_closed() {
            return;
        }
        clock::sleep(REGISTRATION_PAUSE).await;
    }
}

/// Controller listeners support only PLAINTEXT so far.
fn listener(endpoint: &VoterEndpoint) -> Endpoint {
    Endpoint {
        listener: endpoint.name.as_str().into(),
        host: endpoint.host.as_str().into(),
        port: endpoint.port,
        security_protocol: SecurityProtocol::Plaintext,
    }
}

/// The records for an empty log.
fn bootstrap_records(bootstrap: &Bootstrap) -> Result<Vec<MetadataRecord>, RecordError> {
    if bootstrap.records.is_empty() {
        return Ok(default_records());
    }
    bootstrap.records.iter().map(|value| MetadataRecord::decode(value)).collect()
}
