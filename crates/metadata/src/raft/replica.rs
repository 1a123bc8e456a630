//! This node's replica of the metadata log: its log, its snapshots, and its place in the quorum.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::messages::begin_quorum_epoch_request::BeginQuorumEpochRequest;
use ottla_protocol::messages::begin_quorum_epoch_response::BeginQuorumEpochResponse;
use ottla_protocol::messages::end_quorum_epoch_request::EndQuorumEpochRequest;
use ottla_protocol::messages::end_quorum_epoch_response::EndQuorumEpochResponse;
use ottla_protocol::messages::fetch_request::FetchRequest;
use ottla_protocol::messages::fetch_response::FetchResponse;
use ottla_protocol::messages::fetch_snapshot_request::FetchSnapshotRequest;
use ottla_protocol::messages::fetch_snapshot_response::FetchSnapshotResponse;
use ottla_protocol::messages::vote_request::VoteRequest;
use ottla_protocol::messages::vote_response::VoteResponse;
use ottla_protocol::{EncodeError, ErrorCode};
use ottla_records::append_plan::AppendOrigin;
use ottla_records::batch::batches;
use ottla_records::validate::AppendRules;
use ottla_storage::log::{AppendError, Log, LogConfig, LogError};
use ottla_system::sys::random::Random;
use ottla_system::sys::removal::Order;
use ottla_system::sys::tasks::DiskTask;
use ottla_system::sys::thread::Priority;
use ottla_system::sys::watch;
use ottla_types::{BrokerId, LeaderEpoch, Offset, SortedMap, Timestamp};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};

use super::activity::ActivityMeter;
use super::channel_traffic::{ChannelTraffic, Counted};
use super::control::data_batch;
use super::damage::Suspicion;
use super::driver::{Driver, Input};
use super::log_view::MetadataLogView;
use super::membership::Membership;
use super::metadata_log::{
    Loaded, MetadataLog, MetadataLogOptions, OpenError, READ_BYTES, Sink, newest_snapshot,
    replay_batch,
};
use super::node::{Event, Moment, Node, Output, Progress, Request, Role, Timeouts};
use super::own_voter::keep_voter;
use super::peers::{PeerSettings, Peers};
use super::snapshot_file::{SnapshotError, SnapshotWriter, read_snapshot};
use super::snapshots::{SnapshotFacts, SnapshotId, Snapshots, expired};
use super::sync_mark::SyncMark;
use super::voters::{ReplicaKey, Voter, VoterSet};
use super::wire::{self, Address, Answer};

/// Levels of `kraft.version` that this node supports.
pub const KRAFT_VERSIONS: (i16, i16) = (0, 1);

/// Interval between checks for old snapshots.
const CLEAN_INTERVAL: Duration = Duration::from_secs(60);

/// Requests of other nodes that wait for the driver. Each connection has at most one.
const QUEUED_INPUTS: usize = 256;

/// Upper bound of a record's size without its value, and of a batch's header.
const RECORD_FRAME: u64 = 64;

/// Why the node cannot lead, or can no longer take part in the quorum.
#[derive(Debug, thiserror::Error)]
pub enum RaftError {
    /// The vote cannot be persisted.
    #[error("{path}: {source}")]
    Vote {
        /// The directory of the metadata log.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The log cannot be synced.
    #[error("cannot sync {path}: {source}")]
    Sync {
        /// The directory of the metadata log.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// A record cannot be written in the format.
    #[error("invalid record in the metadata log: {0}")]
    Encode(#[from] EncodeError),
    /// The batch is larger than a segment. The log stays usable.
    #[error("a batch of {size} bytes is larger than metadata.log.segment.bytes = {limit}")]
    TooLarge {
        /// Approximate size of the batch.
        size: u64,
        /// The setting.
        limit: u64,
    },
    /// The log refused a batch.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The log failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// A snapshot cannot be copied.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The thread of the log cannot be started.
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
    /// This node does not lead in that epoch.
    #[error("this node is no longer the leader of the metadata quorum")]
    NotLeader,
    /// The log failed before, or was closed.
    #[error("the metadata log is closed")]
    Closed,
}

/// What this node knows about the leadership of the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// The newest epoch.
    pub epoch: LeaderEpoch,
    /// Its leader, if known.
    pub leader: Option<BrokerId>,
    /// If this node leads: the offset of the first record of the epoch. It can decide about
    /// metadata when that is committed.
    pub leads_from: Option<Offset>,
}

/// The state of the quorum at its leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumView {
    /// The leader: this node.
    pub leader: BrokerId,
    /// Its epoch.
    pub epoch: LeaderEpoch,
    /// All records before it are committed; -1 until one of this epoch is.
    pub high_watermark: Offset,
    /// All voters by id.
    pub voters: Vec<(Voter, ReplicaProgress)>,
    /// The other replicas that follow the log.
    pub observers: Vec<ReplicaProgress>,
}

/// The progress of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaProgress {
    /// The replica.
    pub key: ReplicaKey,
    /// End of its durable log; -1 if unknown.
    pub log_end: Offset,
    /// When it fetched last; -1 for never.
    pub last_fetch: Timestamp,
    /// When it had all records of the leader last; -1 for never.
    pub last_caught_up: Timestamp,
}

/// What a replica needs besides its log.
#[derive(Debug)]
pub struct RaftStart {
    /// This node and its metadata directory.
    pub me: ReplicaKey,
    /// Timeouts of elections and fetches.
    pub timeouts: Timeouts,
    /// How it reaches the other nodes.
    pub peers: PeerSettings,
    /// Makes election timeouts different.
    pub random: Random,
    /// `controller.quorum.auto.join.enable`: a controller becomes a voter by itself.
    pub auto_join: bool,
}

/// This node's replica of the metadata log.
#[derive(Debug)]
pub struct Raft {
    pub(super) shared: Arc<Shared>,
    pub(super) inputs: mpsc::Sender<Input>,
    standing: watch::Receiver<Standing>,
    committed: watch::Receiver<Offset>,
    driving: Mutex<Option<DiskTask>>,
    snapshotting: Mutex<Option<DiskTask>>,
    /// Locked during a change of the voters.
    pub(super) changing: tokio::sync::Mutex<()>,
}

/// What the driver and the callers of [`Raft`] share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) options: MetadataLogOptions,
    pub(super) dir: PathBuf,
    pub(super) me: ReplicaKey,
    pub(super) peers: Arc<PeerSettings>,
    pub(super) rules: AppendRules,
    pub(super) state: Mutex<State>,
    /// Notified of appends, and when the log must close.
    pub(super) work: Notify,
    /// Bytes of the log since the last snapshot.
    unsnapshotted_bytes: AtomicU64,
    pub(super) damage_found: AtomicU64,
    pub(super) channel_traffic: Arc<Mutex<ChannelTraffic>>,
}

/// The state behind the lock. Only the driver changes `node`, and a follower's log.
#[derive(Debug)]
pub(super) struct State {
    pub(super) node: Node,
    pub(super) log: Log,
    pub(super) snapshots: Snapshots,
    pub(super) membership: Membership,
    pub(super) mark: SyncMark,
    pub(super) suspicion: Suspicion,
    /// What the voters of the configuration have told the leader of this epoch about themselves.
    pub(super) described: VoterSet,
    /// The last epoch that this node has led.
    pub(super) leading: Option<Leading>,
    /// The address of an epoch's leader, which may not be among the voters, or have moved.
    leader_address: Option<(LeaderEpoch, Address)>,
    /// The node whose process has ended, as its port refuses connections.
    pub(super) ended: Option<BrokerId>,
    /// The last unexpected response of each other node, described for an operator.
    pub(super) problems: SortedMap<BrokerId, String>,
    pub(super) closing: bool,
    pub(super) failed: bool,
    /// The error with which the driver has ended.
    pub(super) failure: Option<String>,
    pub(super) activity: ActivityMeter,
    cleaned: Duration,
}

/// An epoch that this node leads, and its first offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leading {
    pub(super) epoch: LeaderEpoch,
    pub(super) start: Offset,
}

impl State {
    /// The controller address of a node, if known.
    pub(super) fn address(&self, node: BrokerId) -> Option<Address> {
        if let Some((epoch, address)) = &self.leader_address
            && (*epoch, Some(node)) == (self.node.epoch(), self.node.leader())
        {
            return Some(address.clone());
        }
        self.membership.address(node)
    }

    /// Notes the address that a message names for the leader of its epoch, unless that epoch is over.
    pub(super) fn found_leader(&mut self, epoch: LeaderEpoch, address: Address) {
        if epoch >= self.node.epoch() {
            self.leader_address = Some((epoch, address));
        }
    }

    pub(super) fn step(&mut self, at: Moment, event: Event) -> Vec<Output> {
        let Self { node, log, snapshots, membership, .. } = self;
        node.step(at, event, &MetadataLogView { log, snapshots, membership })
    }

    pub(super) fn view(&self) -> MetadataLogView<'_> {
        MetadataLogView { log: &self.log, snapshots: &self.snapshots, membership: &self.membership }
    }

    pub(super) fn standing(&self) -> Standing {
        let epoch = self.node.epoch();
        let leads = matches!(self.node.role(), Role::Leader(_));
        let leading = self.leading.filter(|leading| leads && leading.epoch == epoch);
        Standing {
            epoch,
            leader: self.node.leader(),
            leads_from: leading.map(|leading| leading.start),
        }
    }
}

impl Shared {
    /// The controller address of a node, if known.
    pub(super) fn address(&self, node: BrokerId) -> Option<Address> {
        if node == self.me.id {
            return self.peers.endpoints.first().map(|own| (own.host.clone(), own.port));
        }
        self.state.lock().address(node)
    }

    /// The address of a node for those that connect to `listener`. Another one's may have a security
    /// protocol that they do not use.
    pub(super) fn address_on(&self, node: BrokerId, listener: &str) -> Option<Address> {
        if listener == self.peers.listener {
            self.address(node)
        } else if node == self.me.id {
            self.myself().address(listener)
        } else {
            self.state.lock().membership.voters().get(node)?.address(listener)
        }
    }

    /// This node as a voter.
    pub(super) fn myself(&self) -> Voter {
        let (key, endpoints) = (self.me, self.peers.endpoints.clone());
        Voter { key, endpoints, kraft_versions: KRAFT_VERSIONS }
    }

    pub(super) fn is_voter(&self) -> bool {
        self.state.lock().membership.voters().contains(self.me)
    }

    /// The client id of this node's requests to the others.
    pub(super) fn client_name(&self) -> String {
        format!("raft-client-{}", self.me.id)
    }

    /// Makes a snapshot due with the next committed record.
    pub(super) fn request_snapshot(&self) {
        self.unsnapshotted_bytes.store(u64::MAX / 2, Ordering::Relaxed);
    }

    /// Counts bytes that were appended.
    pub(super) fn grew(&self, bytes: usize) {
        self.unsnapshotted_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

impl Raft {
    /// Takes part in the quorum with a loaded log. A sole voter leads at once.
    pub fn start(metadata_log: MetadataLog, start: RaftStart) -> Result<Self, RaftError> {
        let MetadataLog { options, dir, log, snapshots, membership, stored, mark, .. } =
            metadata_log;
        let RaftStart { me, timeouts, peers, random, auto_join } = start;
        let membership = membership.with_listener(&peers.listener);
        let channel_traffic = Arc::default();
        let counted = Counted { inner: peers.transport, totals: Arc::clone(&channel_traffic) };
        let peers = Arc::new(PeerSettings { transport: Arc::new(counted), ..peers });
        let (now, period) = (options.clock.monotonic(), timeouts.fetch);
        let view = MetadataLogView { log: &log, snapshots: &snapshots, membership: &membership };
        let moment = Moment { now, random: random.next_u64() };
        let node = Node::start(me, timeouts, stored, &view, moment);
        let state = State {
            node,
            log,
            snapshots,
            membership,
            mark,
            suspicion: Suspicion::default(),
            described: VoterSet::EMPTY,
            leading: None,
            leader_address: None,
            ended: None,
            problems: SortedMap::new(),
            closing: false,
            failed: false,
            failure: None,
            activity: ActivityMeter::default(),
            cleaned: now,
        };
        let (standing_sender, standing) = watch::channel(state.standing());
        let rules = AppendRules {
            max_message_bytes: usize::MAX,
            ..AppendRules::from(&LogConfig::default())
        };
        let shared = Arc::new(Shared {
            options,
            dir,
            me,
            peers: Arc::clone(&peers),
            rules,
            state: Mutex::new(state),
            work: Notify::new(),
            unsnapshotted_bytes: AtomicU64::new(metadata_log.loaded_bytes),
            damage_found: AtomicU64::new(metadata_log.damage_found),
            channel_traffic,
        });
        let (inputs, receiver) = mpsc::channel(QUEUED_INPUTS);
        let peers = Peers::new(me, peers, inputs.clone());
        let (committed_sender, committed) = watch::channel(Offset::NONE);
        let driver = Driver::new(
            Arc::clone(&shared),
            receiver,
            peers,
            random,
            standing_sender,
            committed_sender,
        );
        let driving =
            DiskTask::start("metadata-log", Priority::Normal, driver.run(metadata_log.repair));
        let driving = Mutex::new(Some(driving.map_err(RaftError::Thread)?));
        if !shared.peers.endpoints.is_empty() {
            let keeping = keep_voter(Arc::clone(&shared), standing.clone(), period, auto_join);
            shared.peers.runtime.spawn(keeping);
        }
        let (snapshotting, changing) = <_>::default();
        Ok(Self { shared, inputs, standing, committed, driving, snapshotting, changing })
    }

    /// The leadership of the quorum. The channel closes when the log fails or is closed.
    pub fn standing(&self) -> watch::Receiver<Standing> {
        self.standing.clone()
    }

    /// The controller address of the leader, if this node knows it.
    pub fn leader_address(&self) -> Option<Address> {
        let leader = self.standing.borrow().leader?;
        self.shared.address(leader)
    }

    /// True if this is the last node that refused connections after it had responded to this process,
    /// usually the previous leader.
    pub fn has_ended(&self, node: BrokerId) -> bool {
        self.shared.state.lock().ended == Some(node)
    }

    /// The present state of the quorum; `None` if this node does not lead it.
    pub fn quorum(&self) -> Option<QuorumView> {
        let Shared { me, options, .. } = &*self.shared;
        let (now, wall) = (options.clock.monotonic(), options.clock.wall());
        let state = self.shared.state.lock();
        state.standing().leads_from?;
        let Role::Leader(leader) = state.node.role() else { return None };
        let time = |then: Option<Duration>| {
            let age = then.map(|then| now.saturating_sub(then).as_millis());
            age.map_or(Timestamp::NONE, |age| Timestamp(wall.0 - i64::try_from(age).unwrap_or(0)))
        };
        let progress = |key, progress: Option<Progress>| ReplicaProgress {
            key,
            log_end: progress.map_or(Offset::NONE, |progress| progress.log_end),
            last_fetch: time(progress.map(|progress| progress.fetched)),
            last_caught_up: time(progress.and_then(|progress| progress.caught_up)),
        };
        let own = |key| {
            let log_end = leader.synced();
            ReplicaProgress { key, log_end, last_fetch: wall, last_caught_up: wall }
        };
        let voters = state.membership.voters();
        let voter = |voter: &Voter| match voter.key.id == me.id {
            true => (voter.clone(), own(voter.key)),
            false => (voter.clone(), progress(voter.key, leader.progress(voter))),
        };
        let others = leader.replicas().filter(|(key, _)| !voters.contains(*key));
        Some(QuorumView {
            leader: me.id,
            epoch: state.node.epoch(),
            high_watermark: state.node.high_watermark(),
            voters: voters.iter().map(voter).collect(),
            observers: others.map(|(key, found)| progress(key, Some(found))).collect(),
        })
    }

    /// Level of `kraft.version`.
    pub fn kraft_version(&self) -> i16 {
        self.shared.state.lock().membership.kraft_version()
    }

    /// The offset of the last change of the voters in this log.
    pub fn voters_changed_at(&self) -> Offset {
        self.shared.state.lock().membership.changed_at()
    }

    /// The high watermark: all records before it are committed; -1 if unknown. The channel closes
    /// when the log fails or is closed.
    pub fn committed(&self) -> watch::Receiver<Offset> {
        self.committed.clone()
    }

    /// The highest high watermark that a leader has told this node, whose log may end before it.
    pub fn leaders_high_watermark(&self) -> Offset {
        self.shared.state.lock().node.leaders_high_watermark()
    }

    /// The offset of the next record.
    pub fn log_end(&self) -> Offset {
        self.shared.state.lock().log.log_end_offset()
    }

    /// First offset of the log.
    pub fn log_start(&self) -> Offset {
        self.shared.state.lock().log.log_start_offset()
    }

    // ── records ─────────────────────────────────────────────────────────────

    /// Appends records as one batch, as the leader of `epoch`, and returns the offset of the first.
    /// They are committed when the high watermark is above them.
    pub fn append(
        &self,
        epoch: LeaderEpoch,
        values: &[Bytes],
        now: Timestamp,
    ) -> Result<Offset, RaftError> {
        let mut state = self.shared.state.lock();
        if state.failed || state.closing {
            return Err(RaftError::Closed);
        }
        let standing = state.standing();
        if standing.epoch != epoch || standing.leads_from.is_none() {
            return Err(RaftError::NotLeader);
        }
        let first = state.log.log_end_offset();
        if values.is_empty() {
            return Ok(first);
        }
        let size = values.iter().map(|value| RECORD_FRAME + value.len() as u64).sum::<u64>();
        let limit = self.shared.options.segment_bytes;
        if size + RECORD_FRAME > limit {
            return Err(RaftError::TooLarge { size, limit });
        }
        let batch = data_batch(first, epoch, now, values)?;
        self.append_batch(&mut state, epoch, batch)?;
        Ok(first)
    }

    /// Appends a batch to the leader's log. The driver syncs it.
    pub(super) fn append_batch(
        &self,
        state: &mut State,
        epoch: LeaderEpoch,
        batch: Bytes,
    ) -> Result<(), RaftError> {
        self.shared.grew(batch.len());
        let (rules, first) = (&self.shared.rules, state.log.log_end_offset());
        let appended = state.log.append_as_leader(batch, epoch, AppendOrigin::RaftLeader, rules);
        state.failed |= appended.is_err();
        self.shared.work.notify_one();
        appended?;
        let now = self.shared.options.clock.monotonic();
        state.activity.appended(first..state.log.log_end_offset(), now);
        Ok(())
    }

    /// Passes the committed records from `from` on to `sink`, and returns the offset after the last
    /// one. If the log starts later, the newest snapshot replaces the records before its end. It stops
    /// early at damage, until [`Self::committed`] changes; the records of a snapshot count only after
    /// its end. Waits for the disk.
    pub fn replay(&self, from: Offset, sink: &mut Sink<'_>) -> Result<Offset, OpenError> {
        self.replay_until(from, || *self.committed.borrow(), sink)
    }

    /// As [`Self::replay`] from the start, but also with the records that may not be committed.
    pub fn replay_uncommitted(&self, sink: &mut Sink<'_>) -> Result<Offset, OpenError> {
        self.replay_until(Offset::ZERO, || self.log_end(), sink)
    }

    fn replay_until(
        &self,
        mut from: Offset,
        end: impl FnOnce() -> Offset,
        sink: &mut Sink<'_>,
    ) -> Result<Offset, OpenError> {
        let (snapshot, log_start) = {
            let state = self.shared.state.lock();
            (newest_snapshot(&state.snapshots), state.log.log_start_offset())
        };
        if let Some(id) = snapshot.filter(|_| from == Offset::ZERO || from < log_start) {
            match self.replay_snapshot(id, sink) {
                Err(OpenError::Snapshot(error)) if self.shared.suspect_snapshot(id, &error) => {
                    return Ok(from);
                }
                replayed => replayed?,
            }
            from = id.end_offset;
        }
        let end = end();
        while from < end {
            let Some(bytes) = self.shared.read_sound(from, end, READ_BYTES)? else {
                self.shared.suspect_at_replay(from);
                break;
            };
            for batch in batches(&bytes).flatten() {
                replay_batch(&batch, sink)?;
                from = batch.header().next_offset();
            }
        }
        Ok(from)
    }

    fn replay_snapshot(&self, id: SnapshotId, sink: &mut Sink<'_>) -> Result<(), OpenError> {
        let refused = |error| OpenError::Refused { offset: id.end_offset, error };
        let disk = self.shared.options.files.disk();
        let path = self.shared.dir.join(id.file_name());
        let control = read_snapshot(&**disk, &path, |value| {
            sink(Loaded::Snapshot(id, value)).map_err(refused)
        })?;
        let timestamp = control.timestamp.unwrap_or(Timestamp::NONE);
        sink(Loaded::SnapshotEnd(id, timestamp)).map_err(refused)
    }

    // ── snapshots ───────────────────────────────────────────────────────────

    /// Bytes of the log since the last snapshot.
    pub fn unsnapshotted_bytes(&self) -> u64 {
        self.shared.unsnapshotted_bytes.load(Ordering::Relaxed)
    }

    /// Runs a task that writes a snapshot. False if one still runs, or the log closes.
    pub(crate) fn start_snapshot_task(
        &self,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> std::io::Result<bool> {
        let mut running = self.snapshotting.lock();
        if running.as_ref().is_some_and(|it| !it.is_finished()) || self.shared.state.lock().closing
        {
            return Ok(false);
        }
        *running = Some(DiskTask::start("metadata-snapshot", Priority::Background, task)?);
        Ok(true)
    }

    /// Starts a snapshot of all records before `id.end_offset`. The caller writes and finishes it,
    /// and passes the result to [`Raft::snapshot_written`].
    pub fn begin_snapshot(
        &self,
        id: SnapshotId,
        timestamp: Timestamp,
    ) -> Result<SnapshotWriter, SnapshotError> {
        let state = self.shared.state.lock();
        let log_start = state.log.log_start_offset();
        let high_watermark = state.node.high_watermark().min(state.log.log_end_offset());
        if id.end_offset > high_watermark || id.end_offset < log_start {
            return Err(SnapshotError::NotCommitted { id, log_start, high_watermark });
        }
        let membership = state.membership.clone();
        drop(state);
        self.shared.unsnapshotted_bytes.store(0, Ordering::Relaxed);
        let Shared { options, dir, .. } = &*self.shared;
        let times = (timestamp, options.clock.wall());
        let (level, voters) = membership.before(id.end_offset);
        SnapshotWriter::create(options.files.disk(), dir, id, times, (*level, Some(voters)))
    }

    /// Registers a complete and durable snapshot, so that older ones can be deleted.
    pub fn snapshot_written(&self, id: SnapshotId, facts: SnapshotFacts) {
        self.shared.state.lock().snapshots.insert(id, facts);
        self.clean();
    }

    /// Deletes old snapshots, and the log before them, by size and age.
    pub fn clean(&self) {
        let Shared { options, dir, .. } = &*self.shared;
        let mut state = self.shared.state.lock();
        state.cleaned = options.clock.monotonic();
        let now = options.clock.wall();
        let gone = expired(&state.snapshots, state.log.size(), options.retention, now);
        for id in gone {
            state.snapshots.remove(&id);
            let next = state.snapshots.keys().next().copied();
            let moved =
                next.map_or(Ok(()), |next| state.log.delete_records_before(next.end_offset));
            let disk = options.files.disk();
            let deleted = dir.join(id.deleted_name());
            let removed = disk
                .rename(&dir.join(id.file_name()), &deleted)
                .and_then(|()| disk.delete_file(&deleted, Order::Replaced));
            if let Err(error) = moved.map_err(std::io::Error::other).and(removed) {
                tracing::warn!(?id, %error, "cannot remove an old metadata snapshot");
            }
        }
        let high_watermark = state.node.high_watermark().max(Offset::ZERO);
        let swept = state.log.run_retention(high_watermark).map(|_| ());
        if let Err(error) = swept.and_then(|()| state.log.remove_deleted()) {
            tracing::warn!(%error, "cannot remove old segments of the metadata log");
        }
    }

    /// Calls [`Self::clean`] if the last time was a minute ago.
    pub fn clean_when_due(&self) {
        let cleaned = self.shared.state.lock().cleaned;
        let now = self.shared.options.clock.monotonic();
        if now.saturating_sub(cleaned) >= CLEAN_INTERVAL {
            self.clean();
        }
    }

    // ── requests of other nodes ─────────────────────────────────────────────

    /// Answers Vote. Here and below, `listener` has received the request.
    pub async fn vote(&self, request: &VoteRequest, listener: &str) -> VoteResponse {
        let read = wire::read_vote_request(request, &self.shared.peers.cluster_id, self.shared.me);
        wire::vote_response(&self.answer(read, 0, listener).await)
    }

    /// Answers BeginQuorumEpoch.
    pub async fn begin_quorum_epoch(
        &self,
        request: &BeginQuorumEpochRequest,
        listener: &str,
    ) -> BeginQuorumEpochResponse {
        let Shared { peers, me, .. } = &*self.shared;
        let read = wire::read_begin_request(request, &peers.cluster_id, *me, &peers.listener);
        let read = match read {
            Ok((request @ Request::BeginEpoch { epoch, .. }, Some(address))) => {
                let _ = self.inputs.send(Input::LeaderAddress(epoch, address)).await;
                Ok(request)
            }
            read => read.map(|(request, _)| request),
        };
        wire::begin_response(&self.answer(read, 0, listener).await)
    }

    /// Answers EndQuorumEpoch.
    pub async fn end_quorum_epoch(
        &self,
        request: &EndQuorumEpochRequest,
        listener: &str,
    ) -> EndQuorumEpochResponse {
        let read = wire::read_end_request(request, &self.shared.peers.cluster_id);
        wire::end_response(&self.answer(read, 0, listener).await)
    }

    /// Answers a Fetch of the metadata log.
    pub async fn fetch(&self, request: &FetchRequest, listener: &str) -> FetchResponse {
        let read = wire::read_fetch_request(request, &self.shared.peers.cluster_id, LONGEST_WAIT);
        let max_bytes = limit(request.max_bytes, super::MAX_BATCH_BYTES);
        wire::fetch_response(&self.answer(read, max_bytes, listener).await, self.log_start())
    }

    /// Answers FetchSnapshot.
    pub async fn fetch_snapshot(
        &self,
        request: &FetchSnapshotRequest,
        listener: &str,
    ) -> FetchSnapshotResponse {
        let read = wire::read_snapshot_request(request, &self.shared.peers.cluster_id);
        let max_bytes = limit(request.max_bytes, super::MAX_BATCH_BYTES);
        wire::snapshot_response(&self.answer(read, max_bytes, listener).await)
    }

    async fn answer(
        &self,
        request: Result<Request, ErrorCode>,
        max_bytes: usize,
        listener: &str,
    ) -> Answer {
        let request = match request {
            Ok(request) => request,
            Err(error) => return Answer::refused(error),
        };
        let (reply, answer) = oneshot::channel();
        // Without a driver this node is stopping.
        let _ = self.inputs.send(Input::Request(request, max_bytes, reply)).await;
        let mut answer =
            answer.await.unwrap_or_else(|_| Answer::refused(ErrorCode::BrokerNotAvailable));
        if listener != self.shared.peers.listener {
            let leader = answer.response.leader;
            answer.leader_address =
                leader.and_then(|leader| self.shared.address_on(leader, listener));
        }
        answer
    }

    // ── end ─────────────────────────────────────────────────────────────────

    /// Ends a leadership, syncs and closes the log. Waits for the disk, and for a moment for the
    /// other voters.
    pub fn close(&self) {
        self.stop_driving();
        // It deletes older files, and the next start may follow in this process.
        let snapshotting = self.snapshotting.lock().take();
        if snapshotting.is_some_and(|task| task.join().is_err()) {
            tracing::error!("the thread that writes a snapshot has panicked");
        }
        let mut state = self.shared.state.lock();
        let State { log, mark, .. } = &mut *state;
        if log.check_online().is_ok() {
            match log.close_clean() {
                Ok(()) => mark.raise(&**self.shared.options.files.disk(), log),
                Err(error) => tracing::error!(%error, "cannot close the metadata log cleanly"),
            }
        }
    }

    fn stop_driving(&self) {
        self.shared.state.lock().closing = true;
        self.shared.work.notify_one();
        let driving = self.driving.lock().take();
        if let Some(driving) = driving
            && driving.join().is_err()
        {
            tracing::error!("the thread of the metadata log has panicked");
        }
    }
}

/// Maximum time that a fetch of another node may wait for records.
const LONGEST_WAIT: Duration = Duration::from_secs(30);

fn limit(requested: i32, most: usize) -> usize {
    usize::try_from(requested).unwrap_or(0).min(most)
}

impl Drop for Raft {
    /// Syncs what was appended without closing the log. Waits for the thread, so that the log can
    /// be opened again at once.
    fn drop(&mut self) {
        self.stop_driving();
    }
}
