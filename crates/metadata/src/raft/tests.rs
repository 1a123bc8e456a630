//! The metadata log on a disk that can fail.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_network::client::Tcp;
use ottla_protocol::ErrorCode;
use ottla_records::append_plan::AppendOrigin;
use ottla_records::validate::AppendRules;
use ottla_storage::log::LogConfig;
use ottla_system::sys::clock::{Clock, ManualClock, within};
use ottla_system::sys::disk::Disk;
use ottla_system::sys::memory_disk::{Fault, MemoryDisk};
use ottla_system::sys::random::Random;
use ottla_types::{BrokerId, DirectoryId, LeaderEpoch, Offset, Timestamp};
use tokio::net::TcpListener;

use super::control::data_batch;
use super::driver::Input;
use super::metadata_log::{for_each_batch, newest_snapshot, replay_batch};
use super::node::{Body, FetchRequest, Found, Response};
use super::snapshot_file::read_snapshot;
use super::{
    FormatRequest, Loaded, MetadataLog, MetadataLogOptions, OpenError, PeerSettings, Raft,
    RaftError, RaftStart, ReplicaKey, ReplicaProgress, SnapshotId, Timeouts, Voter, VoterEndpoint,
    VoterSet, format, wire,
};

pub(super) const DIR: &str = "/data";
pub(super) const ME: ReplicaKey =
    ReplicaKey { id: BrokerId(1), directory: Some(DirectoryId::from_u128(0xd1_0000)) };

pub(super) fn endpoints(port: u16) -> Vec<VoterEndpoint> {
    vec![VoterEndpoint { name: "CONTROLLER".into(), host: "localhost".into(), port }]
}

pub(super) fn voter(port: u16) -> Voter {
    Voter { key: ME, endpoints: endpoints(port), kraft_versions: (0, 1) }
}

pub(super) struct Rig {
    pub(super) disk: MemoryDisk,
    pub(super) clock: Arc<ManualClock>,
}

impl Rig {
    /// A formatted directory whose only voter is this node.
    pub(super) fn new() -> Self {
        Self::with([voter(9093)])
    }

    pub(super) fn with(voters: impl IntoIterator<Item = Voter>) -> Self {
        let rig =
            Self { disk: MemoryDisk::new(), clock: ManualClock::starting_at(Timestamp(1_000)) };
        let records = [Bytes::from_static(b"bootstrap")];
        let voters = VoterSet::new(voters);
        let request = FormatRequest {
            records: &records,
            voters: Some(&voters),
            kraft_version: 1,
            now: Timestamp(1_000),
        };
        format(&rig.disk(), Path::new(DIR), &request).unwrap();
        rig
    }

    fn disk(&self) -> Arc<dyn Disk> {
        self.disk.shared()
    }

    pub(super) fn options(&self) -> MetadataLogOptions {
        let clock = Arc::clone(&self.clock) as Arc<dyn Clock>;
        MetadataLogOptions::new(Path::new(DIR), self.disk(), clock)
    }

    /// Opens and loads the log. Returns a line for each record in it.
    pub(super) fn open(&self) -> (MetadataLog, String) {
        let mut log = MetadataLog::open(self.options()).unwrap();
        assert_eq!(log.load().unwrap().records, [b"bootstrap"]);
        let lines = lines(&log);
        (log, lines)
    }

    async fn lead(&self) -> Leader {
        lead(self.open().0, ME, endpoints(9093)).await.unwrap()
    }
}

/// What a node replays that starts with this log, if all of it is committed.
pub(super) fn lines(log: &MetadataLog) -> String {
    let mut lines = String::new();
    let text = |value: &[u8]| String::from_utf8_lossy(value).into_owned();
    let mut from = Offset::ZERO;
    if let Some(id) = newest_snapshot(&log.snapshots) {
        let path = log.dir.join(id.file_name());
        let control = read_snapshot(&**log.options.files.disk(), &path, |value| {
            lines += &format!("snapshot {}\n", text(value));
            Ok::<_, OpenError>(())
        });
        lines += &format!("until {} at {}\n", id.end_offset, control.unwrap().timestamp.unwrap());
        from = id.end_offset;
    }
    let end = log.log.log_end_offset();
    let read = |from| log.log.read(from, end, 1000, true);
    let mut note = |loaded: Loaded<'_>| {
        if let Loaded::Record { offset, epoch, value, .. } = loaded {
            lines += &format!("{offset} in {epoch}: {}\n", text(value));
        }
        Ok(())
    };
    for_each_batch(from, end, &log.dir, read, |batch| replay_batch(batch, &mut note)).unwrap();
    lines
}

/// The leader of an epoch.
pub(super) struct Leader {
    raft: Raft,
    pub(super) epoch: LeaderEpoch,
}

impl std::ops::Deref for Leader {
    type Target = Raft;

    fn deref(&self) -> &Raft {
        &self.raft
    }
}

impl Leader {
    pub(super) fn append(&self, values: &[Bytes], now: Timestamp) -> Result<Offset, RaftError> {
        self.raft.append(self.epoch, values, now)
    }
}

pub(super) fn start(
    log: MetadataLog,
    me: ReplicaKey,
    endpoints: Vec<VoterEndpoint>,
) -> Option<Raft> {
    let peers = PeerSettings {
        transport: Arc::new(Tcp),
        runtime: tokio::runtime::Handle::current(),
        cluster_id: "cluster".into(),
        listener: "CONTROLLER".to_owned(),
        endpoints,
        timeout: Duration::from_secs(1),
        fetch_bytes: 1000,
        snapshot_bytes: 1000,
    };
    let random = Random::from_seed(1);
    let start = RaftStart { me, timeouts: Timeouts::DEFAULT, peers, random, auto_join: false };
    Raft::start(log, start).ok()
}

/// Starts the sole voter and waits until it leads; `None` if its disk fails.
pub(super) async fn lead(
    log: MetadataLog,
    me: ReplicaKey,
    endpoints: Vec<VoterEndpoint>,
) -> Option<Leader> {
    let raft = start(log, me, endpoints)?;
    let mut standing = raft.standing();
    let epoch = standing.wait_for(|standing| standing.leads_from.is_some()).await.ok()?.epoch;
    Some(Leader { raft, epoch })
}

pub(super) fn values(values: &[&'static str]) -> Vec<Bytes> {
    values.iter().map(|value| Bytes::from_static(value.as_bytes())).collect()
}

pub(super) async fn committed(raft: &Raft, up_to: i64) {
    raft.committed().wait_for(|high_watermark| *high_watermark >= Offset(up_to)).await.unwrap();
}

#[tokio::test]
async fn an_epoch_begins_with_records_of_the_leader_and_the_voters() {
    let rig = Rig::new();
    let raft = rig.lead().await;
    // Leader change, level and voters; at the next start only the leader change.
    assert_eq!((raft.epoch.0, raft.log_end()), (1, Offset(3)));
    committed(&raft, 3).await;
    raft.close();
    let raft = rig.lead().await;
    assert_eq!((raft.epoch.0, raft.log_end()), (2, Offset(4)));
    raft.close();
    // The address of its listener has changed, so the voters are written again.
    let raft = lead(rig.open().0, ME, endpoints(19093)).await.unwrap();
    assert_eq!((raft.epoch.0, raft.log_end()), (3, Offset(7)));
    committed(&raft, 7).await;
    let now = rig.clock.wall();
    let progress =
        ReplicaProgress { key: ME, log_end: Offset(7), last_fetch: now, last_caught_up: now };
    let quorum = raft.quorum().unwrap();
    assert_eq!((quorum.leader, quorum.epoch), (ME.id, raft.epoch));
    assert_eq!((quorum.voters, quorum.observers), (vec![(voter(19093), progress)], vec![]));
    raft.close();
    assert_eq!(rig.open().0.membership.kraft_version(), 1);
}

#[tokio::test]
async fn committed_records_survive_a_crash() {
    let rig = Rig::new();
    let raft = rig.lead().await;
    let first = raft.append(&values(&["a", "b"]), Timestamp(5)).unwrap();
    assert_eq!(first, Offset(3));
    committed(&raft, 5).await;
    rig.disk.power_lost(&Random::from_seed(1));
    drop(raft);
    let (log, lines) = rig.open();
    assert_eq!(lines, "3 in 1: a\n4 in 1: b\n");
    let raft = lead(log, ME, endpoints(9093)).await.unwrap();
    assert_eq!(raft.epoch.0, 2);
    raft.append(&values(&["c"]), Timestamp(6)).unwrap();
    committed(&raft, 7).await;
    raft.close();
    assert_eq!(rig.open().1, "3 in 1: a\n4 in 1: b\n6 in 2: c\n");
}

#[tokio::test]
async fn a_disk_error_ends_leadership() {
    let rig = Rig::new();
    let raft = rig.lead().await;
    committed(&raft, 3).await;
    // The write succeeds, and the sync fails.
    rig.disk.break_with(Fault::full(1));
    raft.append(&values(&["a"]), Timestamp(5)).unwrap();
    let mut watching = raft.committed();
    while watching.changed().await.is_ok() {}
    assert_eq!(*watching.borrow(), Offset(3));
    assert!(raft.append(&values(&["b"]), Timestamp(5)).is_err());
}

pub(super) fn snapshot(raft: &Leader, end: i64, records: &[&'static str]) -> SnapshotId {
    let id = SnapshotId { end_offset: Offset(end), epoch: raft.epoch };
    let mut writer = raft.begin_snapshot(id, Timestamp(7)).unwrap();
    for value in values(records) {
        writer.append(value).unwrap();
    }
    raft.snapshot_written(id, writer.finish().unwrap());
    id
}

#[tokio::test]
async fn a_snapshot_replaces_the_records_before_it() {
    let rig = Rig::new();
    let raft = rig.lead().await;
    raft.append(&values(&["a", "b"]), Timestamp(5)).unwrap();
    raft.append(&values(&["c"]), Timestamp(5)).unwrap();
    committed(&raft, 6).await;
    let beyond = SnapshotId { end_offset: Offset(7), epoch: raft.epoch };
    assert!(raft.begin_snapshot(beyond, Timestamp(7)).is_err());
    snapshot(&raft, 5, &["a and b"]);
    raft.close();
    let (log, lines) = rig.open();
    assert_eq!(lines, "snapshot a and b\nuntil 5 at 7\n5 in 1: c\n");

    // Incomplete snapshots are removed.
    let raft = lead(log, ME, endpoints(9093)).await.unwrap();
    committed(&raft, 7).await;
    let id = SnapshotId { end_offset: Offset(6), epoch: raft.epoch };
    drop(raft.begin_snapshot(id, Timestamp(8)).unwrap());
    drop(raft);
    rig.open();
    let left = rig.disk.list(&Path::new(DIR).join("__cluster_metadata-0")).unwrap();
    assert!(!left.iter().any(|entry| entry.name.ends_with(".part")));
}

#[tokio::test]
async fn a_log_that_ends_before_its_snapshot_restarts_there() {
    let rig = Rig::new();
    let raft = rig.lead().await;
    raft.append(&values(&["a", "b"]), Timestamp(5)).unwrap();
    committed(&raft, 5).await;
    snapshot(&raft, 5, &["a and b"]);
    raft.close();
    let dir = Path::new(DIR).join("__cluster_metadata-0");
    for entry in rig.disk.list(&dir).unwrap() {
        let old = [".log", ".index", ".timeindex", ".snapshot", "leader-epoch-checkpoint"];
        if old.iter().any(|suffix| entry.name.ends_with(suffix)) {
            rig.disk.remove_file(&dir.join(entry.name)).unwrap();
        }
    }
    let (log, lines) = rig.open();
    assert_eq!(lines, "snapshot a and b\nuntil 5 at 7\n");
    let raft = lead(log, ME, endpoints(9093)).await.unwrap();
    assert_eq!(raft.log_end(), Offset(6));
    raft.close();
}

#[tokio::test]
async fn old_snapshots_and_the_log_before_them_are_deleted() {
    let rig = Rig::new();
    let options = MetadataLogOptions {
        retention: super::snapshots::Retention { bytes: 1, ms: -1 },
        ..rig.options()
    };
    let mut log = MetadataLog::open(options).unwrap();
    log.load().unwrap();
    let raft = lead(log, ME, endpoints(9093)).await.unwrap();
    raft.append(&values(&["a", "b"]), Timestamp(5)).unwrap();
    committed(&raft, 5).await;
    snapshot(&raft, 3, &["nothing"]);
    snapshot(&raft, 5, &["a and b"]);
    assert_eq!(raft.log_start(), Offset(5));
    raft.close();
    let mut log = MetadataLog::open(rig.options()).unwrap();
    // The bootstrap snapshot is gone, too.
    assert_eq!(log.load().unwrap().records.len(), 0);
    assert_eq!(lines(&log), "snapshot a and b\nuntil 5 at 7\n");
}

#[tokio::test]
async fn a_follower_with_a_deleted_epoch_gets_a_snapshot_also_after_a_restart() {
    let rig = Rig::new();
    rig.lead().await.close();
    let restart = async || {
        let retention = super::snapshots::Retention { bytes: 1, ms: -1 };
        let options = MetadataLogOptions { retention, segment_bytes: 200, ..rig.options() };
        let mut log = MetadataLog::open(options).unwrap();
        log.load().unwrap();
        lead(log, ME, endpoints(9093)).await.unwrap()
    };
    // The second epoch begins a new segment. The snapshot ends within a segment.
    let raft = restart().await;
    raft.append(&values(&["a", "b"]), Timestamp(5)).unwrap();
    committed(&raft, 6).await;
    let id = snapshot(&raft, 5, &["a"]);
    raft.close();
    let raft = restart().await;
    assert!((3..5).contains(&raft.log_start().0));
    let fetch = async |offset, last_epoch| {
        let request = FetchRequest {
            replica: ReplicaKey { id: BrokerId(2), directory: None },
            epoch: raft.epoch,
            offset: Offset(offset),
            last_epoch: LeaderEpoch(last_epoch),
            high_watermark: Offset(3),
            max_wait: Duration::ZERO,
        };
        let response =
            raft.fetch(&wire::fetch_request("cluster", &request, 1000), "CONTROLLER").await;
        let body = wire::read_fetch_response(response, request.offset).response.body;
        let Body::Fetch { found, .. } = body else { panic!("{body:?}") };
        found
    };
    assert_eq!(fetch(9, 1).await, Found::Snapshot(id));
    assert_eq!(fetch(9, 2).await, Found::Diverging { epoch: LeaderEpoch(2), end: Offset(6) });
    assert_eq!(fetch(4, 2).await, Found::Records(Offset(4)));
}

#[tokio::test]
async fn a_snapshot_without_a_footer_is_refused() {
    let rig = Rig::new();
    let path = Path::new(DIR).join("__cluster_metadata-0").join(SnapshotId::BOOTSTRAP.file_name());
    let opened = rig.disk.open(&path, ottla_system::sys::disk::Open::Write);
    assert_eq!(opened.unwrap_err().kind(), std::io::ErrorKind::PermissionDenied);
    let whole = rig.disk.bytes(&path).len();
    for cut in [whole - 1, whole - 70, 1] {
        rig.disk.tamper(&path, |bytes| bytes.truncate(cut));
        let mut opened = MetadataLog::open(rig.options());
        let loaded = opened.as_mut().map(|log| log.load().map(|_| ()));
        assert!(!matches!(loaded, Ok(Ok(()))), "cut to {cut}");
    }
}

/// Becomes leader and appends records until the disk fails. Returns the committed ones.
async fn run_until_broken(rig: &Rig) -> Vec<&'static str> {
    let Ok(mut log) = MetadataLog::open(rig.options()) else { return Vec::new() };
    if log.load().is_err() {
        return Vec::new();
    }
    let Some(raft) = lead(log, ME, endpoints(9093)).await else { return Vec::new() };
    let mut done = Vec::new();
    for value in ["a", "b", "c", "d"] {
        let Ok(offset) = raft.append(&values(&[value]), Timestamp(5)) else { return done };
        let mut watching = raft.committed();
        if watching.wait_for(|high_watermark| *high_watermark > offset).await.is_err() {
            return done;
        }
        done.push(value);
        if value == "b" {
            let id = SnapshotId { end_offset: offset + 1, epoch: raft.epoch };
            let written = raft.begin_snapshot(id, Timestamp(7)).and_then(|mut writer| {
                writer.append(Bytes::from_static(b"a"))?;
                writer.append(Bytes::from_static(b"b"))?;
                writer.finish()
            });
            let Ok(facts) = written else { return done };
            raft.snapshot_written(id, facts);
        }
    }
    raft.close();
    done
}

#[tokio::test]
async fn a_crash_at_any_operation_loses_no_committed_record() {
    let whole = Rig::new();
    let before = whole.disk.operations();
    assert_eq!(run_until_broken(&whole).await.len(), 4);
    let operations = whole.disk.operations() - before;
    for crash_point in 0..operations {
        for seed in 0..4 {
            let rig = Rig::new();
            rig.disk.break_with(Fault::stop(crash_point));
            let done = run_until_broken(&rig).await;
            rig.disk.power_lost(&Random::from_seed(crash_point * 31 + seed));
            let (log, lines) = rig.open();
            for value in &done {
                let kept = lines.lines().filter(|line| line.ends_with(&format!(" {value}")));
                assert_eq!(kept.count(), 1, "{value} after operation {crash_point}:\n{lines}");
            }
            let raft = lead(log, ME, endpoints(9093)).await.unwrap();
            let end = raft.log_end();
            committed(&raft, end.0).await;
        }
    }
}

#[tokio::test]
async fn static_voters_have_no_directory_ids() {
    let disk = MemoryDisk::new();
    let clock = ManualClock::starting_at(Timestamp(1_000));
    let request = FormatRequest {
        records: &[Bytes::from_static(b"bootstrap")],
        voters: None,
        kraft_version: 0,
        now: Timestamp(1_000),
    };
    format(&disk.shared(), Path::new(DIR), &request).unwrap();
    let me = ReplicaKey { directory: None, ..ME };
    let options = MetadataLogOptions {
        static_voters: VoterSet::new([Voter { key: me, ..voter(9093) }]),
        ..MetadataLogOptions::new(Path::new(DIR), disk.shared(), clock)
    };
    let mut log = MetadataLog::open(options).unwrap();
    log.load().unwrap();
    let raft = lead(log, ME, endpoints(9093)).await.unwrap();
    // Only a leader change.
    assert_eq!(raft.log_end(), Offset(1));
    committed(&raft, 1).await;
    raft.close();
    let path = Path::new(DIR).join("__cluster_metadata-0/quorum-state");
    let state = String::from_utf8(disk.bytes(&path)).unwrap();
    assert!(state.contains(r#""currentVoters":[{"voterId":1}],"data_version":0"#), "{state}");
}

#[tokio::test]
async fn a_late_request_of_a_leader_does_not_redirect_fetches() {
    let second = ReplicaKey { id: BrokerId(2), directory: None };
    let rig = Rig::with([voter(9093), Voter { key: second, ..voter(9094) }]);
    let raft = start(rig.open().0, ME, endpoints(9093)).unwrap();
    let begin = async |epoch, port| {
        let leader = (second.id, LeaderEpoch(epoch));
        let request = wire::begin_request("cluster", leader, ME, &endpoints(port));
        let response = raft.begin_quorum_epoch(&request, "CONTROLLER").await;
        ErrorCode::from_code(response.topics[0].partitions[0].error_code)
    };
    assert_eq!(begin(5, 1).await, Some(ErrorCode::None));
    raft.standing().wait_for(|now| now.leader == Some(second.id)).await.unwrap();
    assert_eq!(begin(4, 2).await, Some(ErrorCode::FencedLeaderEpoch));
    assert_eq!(raft.leader_address(), Some(("localhost".to_owned(), 1)));
}

/// A second voter, and its port, where nobody answers.
pub(super) async fn silent_voter() -> (Voter, TcpListener) {
    let port = TcpListener::bind("localhost:0").await.unwrap();
    let key = ReplicaKey { id: BrokerId(2), directory: None };
    (Voter { key, ..voter(port.local_addr().unwrap().port()) }, port)
}

#[tokio::test]
async fn records_of_a_killed_process_are_synced_before_they_are_confirmed() {
    let (second, port) = silent_voter().await;
    let rig = Rig::with([voter(9093), second]);
    let batch = data_batch(Offset(0), LeaderEpoch(1), Timestamp(5), &values(&["a"])).unwrap();
    let rules = AppendRules::from(&LogConfig::default());
    let mut log = rig.open().0.log;
    log.append_as_leader(batch, LeaderEpoch(1), AppendOrigin::RaftLeader, &rules).unwrap();
    let mut log = rig.open().0;
    // A pre-vote would connect first, and confirms nothing.
    log.options.detects_failures = false;
    rig.disk.stall_syncs();
    let raft = start(log, ME, endpoints(9093)).unwrap();
    while rig.disk.waits() == 0 {
        let fetched = within(Duration::from_millis(1), port.accept()).await;
        assert!(fetched.is_none(), "a fetch confirms the record");
    }
    rig.disk.resume();
    port.accept().await.unwrap();
    drop(raft);
}

#[tokio::test]
async fn an_interrupted_copy_of_a_snapshot_begins_again() {
    let source = Rig::new();
    let leader = source.lead().await;
    leader.append(&values(&["a", "b"]), Timestamp(5)).unwrap();
    committed(&leader, 5).await;
    let id = snapshot(&leader, 5, &["a and b"]);
    let path = Path::new(DIR).join("__cluster_metadata-0").join(id.file_name());
    let whole = Bytes::from(source.disk.bytes(&path));

    let (second, port) = silent_voter().await;
    let leader = second.key.id;
    let endpoints_of_leader = endpoints(port.local_addr().unwrap().port());
    let rig = Rig::with([voter(9093), second]);
    let raft = start(rig.open().0, ME, endpoints(9093)).unwrap();
    // The first request asks who leads. Each new epoch and each answer leads to another one.
    let mut call = 1;
    for (epoch, parts) in [(5, 1), (6, 2)] {
        let epoch = LeaderEpoch(epoch);
        let begins = wire::begin_request("cluster", (leader, epoch), ME, &endpoints_of_leader);
        raft.begin_quorum_epoch(&begins, "CONTROLLER").await;
        let found = Body::Fetch { high_watermark: Offset(5), found: Found::Snapshot(id) };
        let parts = [0..50, 50..whole.len()].into_iter().take(parts).map(|part| {
            let (position, len) = (part.start as u64, part.len() as u64);
            let body = Body::Snapshot { id, position, len, size: whole.len() as u64 };
            (body, whole.slice(part))
        });
        for (body, data) in std::iter::once((found, Bytes::new())).chain(parts) {
            call += 1;
            let response = Response { error: ErrorCode::None, epoch, leader: Some(leader), body };
            let answer = wire::Answer { response, data, leader_address: None };
            raft.inputs.send(Input::Response(leader, call, answer)).await.unwrap();
        }
        call += 1;
    }
    committed(&raft, 5).await;
    assert_eq!(raft.log_start(), Offset(5));
    raft.close();
    assert_eq!(rig.open().1, "snapshot a and b\nuntil 5 at 7\n");
}

#[test]
fn a_damaged_copy_of_a_snapshot_is_not_kept() {
    let rig = Rig::new();
    let dir = Path::new(DIR).join("__cluster_metadata-0");
    let id = SnapshotId { end_offset: Offset(5), epoch: LeaderEpoch(1) };
    let mut copy =
        super::snapshot_file::SnapshotCopy::create(&rig.disk.shared(), &dir, id).unwrap();
    copy.append(&[7; 100]).unwrap();
    assert!(copy.finish().is_err());
    assert_eq!(rig.open().1, "");
}

#[test]
fn an_abandoned_copy_of_a_snapshot_leaves_no_file() {
    let rig = Rig::new();
    let dir = Path::new(DIR).join("__cluster_metadata-0");
    let before = rig.disk.files(&dir);
    let id = SnapshotId { end_offset: Offset(5), epoch: LeaderEpoch(1) };
    drop(super::snapshot_file::SnapshotCopy::create(&rig.disk.shared(), &dir, id).unwrap());
    assert_eq!(rig.disk.files(&dir), before);
}

#[tokio::test]
async fn a_snapshot_whose_file_has_gone_is_not_found() {
    let rig = Rig::new();
    let leader = rig.lead().await;
    leader.append(&values(&["a", "b"]), Timestamp(5)).unwrap();
    committed(&leader, 5).await;
    let id = snapshot(&leader, 5, &["a and b"]);
    let dir = Path::new(DIR).join("__cluster_metadata-0");
    rig.disk().rename(&dir.join(id.file_name()), &dir.join(id.deleted_name())).unwrap();
    let other = ReplicaKey { id: BrokerId(2), directory: None };
    let request = wire::snapshot_request("cluster", other, leader.epoch, (id, 0), 1000);
    let answer = wire::read_snapshot_response(leader.fetch_snapshot(&request, "CONTROLLER").await);
    assert_eq!(answer.response.error, ErrorCode::SnapshotNotFound);
}
