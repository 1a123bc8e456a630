//! Damaged and torn files of the metadata log.

use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use ottla_records::append_plan::AppendOrigin;
use ottla_records::validate::AppendRules;
use ottla_storage::log::LogConfig;
use ottla_storage::log::file_names::FileKind;
use ottla_system::sys::clock::sleep;
use ottla_system::sys::disk::Open;
use ottla_system::sys::memory_disk::{Fault, MemoryDisk};
use ottla_system::sys::random::Random;
use ottla_types::{BrokerId, SortedMap, Timestamp};

use super::*;
use crate::raft::control::{Control, control_batch, data_batch};
use crate::raft::driver::Input;
use crate::raft::node::{Body, FetchRequest, Found, Response};
use crate::raft::sync_mark::live_files;
use crate::raft::tests::{
    DIR, Leader, ME, Rig, committed, endpoints, lead, lines, silent_voter, snapshot, start, values,
    voter,
};
use crate::raft::{Loaded, MetadataLog, Raft, ReplicaKey, wire};

type Files = SortedMap<String, Vec<u8>>;

/// The only voter of the logs here, and a node that can fetch from it.
const SOLE: BrokerId = ME.id;
const OTHER: BrokerId = BrokerId(2);
/// The end of the log of [`history`].
const END: Position = (LeaderEpoch(3), Offset(29));

fn folder() -> PathBuf {
    Path::new(DIR).join(METADATA_LOG)
}

impl Rig {
    fn of(files: &Files) -> Self {
        let rig = Self { disk: MemoryDisk::new(), ..Self::new() };
        rig.disk.create_dir_all(&folder()).unwrap();
        for (name, bytes) in files {
            let file = rig.disk.open(&folder().join(name), Open::Create).unwrap();
            file.write_at(bytes, 0).and_then(|()| file.sync()).unwrap();
        }
        rig.disk.sync_dir(&folder()).unwrap();
        rig
    }

    fn files(&self) -> Files {
        let names = self.disk.list(&folder()).unwrap().into_iter().map(|entry| entry.name);
        names.map(|name| (name.clone(), self.disk.bytes(&folder().join(name)))).collect()
    }

    fn open_as(&self, node_id: BrokerId) -> Result<MetadataLog, OpenError> {
        let options = MetadataLogOptions { node_id, segment_bytes: 700, ..self.options() };
        let mut log = MetadataLog::open(options)?;
        log.load()?;
        Ok(log)
    }

    async fn lead_with_small_segments(&self) -> Leader {
        lead(self.open_as(SOLE).unwrap(), ME, endpoints(9093)).await.unwrap()
    }

    fn flip(&self, name: &str, position: usize) {
        self.disk.tamper(&folder().join(name), |bytes| bytes[position] ^= 1);
    }
}

/// Three epochs in four segments, with a snapshot of the records before offset 14 if wanted.
async fn history(has_snapshot: bool) -> Files {
    let rig = Rig::new();
    for epoch in 1..=3 {
        let raft = rig.lead_with_small_segments().await;
        for _ in 0..8 {
            raft.append(&values(&["a record"]), Timestamp(5)).unwrap();
        }
        committed(&raft, raft.log_end().0).await;
        if has_snapshot && epoch == 2 {
            snapshot(&raft, 14, &["the first records"]);
        }
        raft.close();
    }
    rig.files()
}

fn segments(files: &Files) -> Vec<String> {
    files.keys().filter(|name| name.ends_with(".log")).cloned().collect()
}

/// The records that a node replays, whatever snapshot has the first ones.
fn records(log: &MetadataLog) -> Vec<String> {
    let lines = lines(log);
    let is_new =
        |line: &&str| line.split(' ').next().unwrap().parse().is_ok_and(|at: i64| at >= 14);
    let has_first = lines.contains("until 14") || lines.matches("a record").count() >= 10;
    let first = has_first.then(|| "the first records".to_owned());
    first.into_iter().chain(lines.lines().filter(is_new).map(str::to_owned)).collect()
}

/// Checks both kinds of node with these files; true if records are lost.
#[track_caller]
fn expect_no_silent_loss(files: &Files, all: &[String], case: &str) -> bool {
    let rig = Rig::of(files);
    let findings = verify(&rig.disk, Path::new(DIR)).unwrap();
    match rig.open_as(SOLE) {
        Ok(log) => {
            assert_eq!((records(&log), log.repair), (all.to_vec(), None), "{case}");
            assert_eq!((log.log.epochs().latest().unwrap().epoch, log.log.log_end_offset()), END);
            assert_eq!(log.damage_found, findings.len() as u64, "{case}");
            assert_eq!(verify(&rig.disk, Path::new(DIR)).unwrap(), [""; 0], "{case}");
            return false;
        }
        Err(OpenError::Damaged { .. }) => assert!(!findings.is_empty() && rig.files() == *files),
        Err(error) => panic!("{case}: {error}"),
    }
    for found in [findings.len() as u64, 0] {
        let log = rig.open_as(OTHER).unwrap();
        assert!(log.repair >= Some(END) && all.starts_with(&records(&log)), "{case}");
        assert_eq!(log.damage_found, found, "{case}");
    }
    let kept = rig.files();
    // A sound snapshot replaces the first segment.
    let has_snapshot = kept.keys().any(|name| name.ends_with("14-0000000002.checkpoint"));
    for name in segments(files).into_iter().skip(usize::from(has_snapshot)) {
        assert!(kept.values().any(|bytes| *bytes == files[&name]), "{case}: {name} is gone");
    }
    true
}

#[tokio::test]
async fn no_flipped_bit_in_any_file_loses_a_record_silently() {
    let random = Random::from_seed(1);
    for has_snapshot in [false, true] {
        let mut sound = history(has_snapshot).await;
        if !has_snapshot {
            // Nothing but the shape of the damage tells it from a tear.
            sound.retain(|name, _| !name.ends_with(".snapshot"));
        }
        let all = records(&Rig::of(&sound).open_as(SOLE).unwrap());
        assert_eq!(all.len(), 15);
        for (name, bytes) in &sound {
            let mut losses = 0;
            let positions: Vec<_> = (0..bytes.len()).filter(|_| random.below(6) == 0).collect();
            for &position in &positions {
                let (mut files, bit) = (sound.clone(), random.below(8));
                files.get_mut(name).unwrap()[position] ^= 1 << bit;
                let case = format!("bit {bit} of byte {position} of {name}");
                losses += usize::from(expect_no_silent_loss(&files, &all, &case));
            }
            let is_needed =
                name.ends_with(".log") && (!has_snapshot || *name > segments::name(Offset(14)));
            if is_needed {
                assert_eq!(losses, positions.len(), "{name}");
            } else if !name.ends_with(".log") || *name == segments::name(Offset::ZERO) {
                assert_eq!(losses, 0, "{name}");
            }
        }
    }
}

#[tokio::test]
async fn missing_segments_sectors_and_snapshots_are_damage() {
    let sound = history(true).await;
    let all = records(&Rig::of(&sound).open_as(SOLE).unwrap());
    let names = segments(&sound);
    let loses = |change: &dyn Fn(&mut Files)| {
        let mut files = sound.clone();
        change(&mut files);
        expect_no_silent_loss(&files, &all, &format!("{:?}", Vec::from_iter(files.keys())))
    };
    for (number, name) in names.iter().enumerate() {
        let is_needed = number > 0;
        assert_eq!(loses(&|files| drop(files.remove(name))), is_needed);
        assert_eq!(loses(&|files| files.get_mut(name).unwrap().truncate(100)), is_needed);
        let zero =
            |files: &mut Files| files.get_mut(name).unwrap().iter_mut().for_each(|it| *it = 0);
        assert_eq!(loses(&zero), is_needed);
    }
    let id = SnapshotId { end_offset: Offset(14), epoch: LeaderEpoch(2) };
    assert!(loses(&|files| files.retain(|name, _| *name != names[0] && *name != id.file_name())));
}

#[tokio::test]
async fn the_epoch_of_a_last_leader_without_records_is_checked() {
    let rig = Rig::of(&history(false).await);
    let raft = rig.lead_with_small_segments().await;
    committed(&raft, 30).await;
    drop(raft);
    let (name, bytes) = rig.files().into_iter().rfind(|it| it.0.ends_with(".log")).unwrap();
    let last = ottla_records::batch::batches(&bytes).flatten().last().unwrap().bytes().len();
    rig.flip(&name, bytes.len() - last + 15);
    let findings = verify(&rig.disk, Path::new(DIR)).unwrap();
    assert!(findings[0].contains("offsets from 29 on: the epoch differs"), "{findings:?}");
}

/// As Kafka 3.5.2 has written it, in the first epoch or a later one. Data that are older than the
/// leader's record have got their epoch by damage.
#[test]
fn data_may_overtake_the_record_of_their_leader() {
    for (late_epoch, data_time, is_sound) in [(1, 11, true), (2, 21, true), (2, 19, false)] {
        let mut bytes = Vec::new();
        for epoch in 1..=2 {
            let (first, is_late) = (i64::from(epoch - 1) * 2, epoch == late_epoch);
            let [leader_at, data_at] = [is_late, !is_late].map(|it| Offset(first + i64::from(it)));
            let (now, epoch) = (Timestamp(i64::from(epoch) * 10), LeaderEpoch(epoch));
            let leader =
                control_batch(leader_at, epoch, now, &[Control::LeaderChange(SOLE, vec![])]);
            let data = data_batch(data_at, epoch, Timestamp(data_time), &values(&["a"]));
            let mut both = [leader.unwrap(), data.unwrap()];
            both.rotate_left(usize::from(is_late));
            bytes.extend(both.concat());
        }
        let rig = Rig::of(&[(segments::name(Offset::ZERO), bytes.clone())].into());
        let findings = verify(&rig.disk, Path::new(DIR)).unwrap();
        let empty = MetadataLog::open(Rig::new().options()).unwrap().log;
        let is_fetched = sound_prefix(&empty, &bytes) == bytes.len();
        assert_eq!([findings.is_empty(), is_fetched], [is_sound; 2], "{findings:?}");
    }
}

#[tokio::test]
async fn a_power_failure_is_never_damage() {
    let sound = history(true).await;
    let rules = AppendRules::from(&LogConfig::default());
    for seed in 0..1500 {
        let (rig, random) = (Rig::of(&sound), Random::from_seed(seed));
        let segment_bytes = 2000 + random.below(20_000);
        let open = || MetadataLog::open(MetadataLogOptions { segment_bytes, ..rig.options() });
        let mut log = open().unwrap().log;
        for _ in 0..=random.below(20) {
            let value = Bytes::from(vec![7; random.below(900) as usize]);
            let batch = data_batch(log.log_end_offset(), END.0, Timestamp(5), &[value]).unwrap();
            log.append_as_leader(batch, END.0, AppendOrigin::RaftLeader, &rules).unwrap();
        }
        rig.disk.power_lost(&random);
        for _ in 0..2 {
            let log = open().unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            assert!(log.damage_found == 0 && log.log.log_end_offset() >= END.1, "seed {seed}");
        }
    }
}

#[tokio::test]
async fn a_crash_while_damage_is_set_aside_hides_nothing() {
    let sound = history(true).await;
    let all = records(&Rig::of(&sound).open_as(SOLE).unwrap());
    let names = segments(&sound);
    // Before the snapshot's end in its segment, after it, and both.
    for flips in [&[(1, 70)][..], &[(2, 170)], &[(0, 70), (1, 70), (2, 170)]] {
        for crash_point in 0.. {
            let rig = Rig::of(&sound);
            flips.iter().for_each(|(segment, position)| rig.flip(&names[*segment], *position));
            rig.disk.break_with(Fault::stop(crash_point));
            let is_done = rig.open_as(OTHER).is_ok();
            rig.disk.power_lost(&Random::from_seed(crash_point));
            let log = rig.open_as(OTHER).unwrap();
            if flips == [(1, 70)] {
                assert_eq!((records(&log), log.repair), (all.clone(), None), "{crash_point}");
            } else {
                assert!(log.repair >= Some(END) && all.starts_with(&records(&log)));
            }
            if is_done {
                break;
            }
        }
    }
}

#[tokio::test]
async fn a_vote_that_contradicts_the_log_is_set_aside() {
    let sound = history(false).await;
    for (right, wrong) in [("Epoch\":3", "Epoch\":2"), ("leaderId\":1", "leaderId\":3"), ("{", "z")]
    {
        let mut files = sound.clone();
        let text = String::from_utf8(sound[QUORUM_STATE].clone()).unwrap();
        files.insert(QUORUM_STATE.to_owned(), text.replace(right, wrong).into());
        let rig = Rig::of(&files);
        let log = rig.open_as(SOLE).unwrap();
        assert_eq!((&log.stored, log.damage_found), (&ElectionState::NONE, 1));
        assert_eq!(rig.files()["quorum-state.damaged"], files[QUORUM_STATE]);
        assert_eq!(lead(log, ME, endpoints(9093)).await.unwrap().epoch, LeaderEpoch(4));
    }
}

async fn fetch(raft: &Leader, offset: i64, last_epoch: i32) -> Response {
    let request = FetchRequest {
        replica: ReplicaKey { id: OTHER, directory: None },
        epoch: raft.epoch,
        offset: Offset(offset),
        last_epoch: LeaderEpoch(last_epoch),
        high_watermark: Offset::ZERO,
        max_wait: Duration::ZERO,
    };
    let response = raft.fetch(&wire::fetch_request("cluster", &request, 1000), "CONTROLLER").await;
    wire::read_fetch_response(response, request.offset).response
}

#[tokio::test]
async fn a_running_sole_voter_serves_no_damage_and_replaces_it_with_a_snapshot() {
    let rig = Rig::of(&history(false).await);
    let raft = rig.lead_with_small_segments().await;
    committed(&raft, 30).await;
    rig.flip(&segments::name(Offset::ZERO), 70);
    for _ in 0..2 {
        assert_eq!(fetch(&raft, 0, 0).await.error, ErrorCode::BrokerNotAvailable);
    }
    assert!(raft.damage_found() == 1 && raft.unsnapshotted_bytes() > 1 << 60);
    let id = snapshot(&raft, 30, &["all"]);
    rig.clock.advance(Duration::from_secs(1));
    while raft.log_start() == Offset::ZERO {
        fetch(&raft, 3, 1).await;
    }
    let found = Body::Fetch { high_watermark: Offset(30), found: Found::Snapshot(id) };
    assert_eq!((fetch(&raft, 3, 1).await.body, raft.damage_found()), (found, 1));
    raft.append(&values(&["more"]), Timestamp(5)).unwrap();
    committed(&raft, 31).await;
    raft.close();
    assert_eq!(lines(&rig.open_as(SOLE).unwrap()), "snapshot all\nuntil 30 at 7\n30 in 4: more\n");
}

#[tokio::test]
async fn a_sole_voter_replays_no_damage() {
    let rig = Rig::of(&history(false).await);
    let raft = rig.lead_with_small_segments().await;
    committed(&raft, 30).await;
    let second = live_files(&rig.disk.list(&folder()).unwrap(), FileKind::Log)[1];
    rig.flip(&segments::name(second), 70);
    assert_eq!(raft.replay(Offset::ZERO, &mut |_: Loaded<'_>| Ok(())).unwrap(), second);
    while raft.failure().is_none() {
        sleep(Duration::from_millis(1)).await;
    }
    assert!(raft.failure().unwrap().contains(&segments::name(second)));
}

#[tokio::test]
async fn a_replay_stops_at_a_damaged_snapshot_and_goes_on_with_the_log() {
    let rig = Rig::of(&history(false).await);
    let raft = rig.lead_with_small_segments().await;
    committed(&raft, 30).await;
    let id = snapshot(&raft, 30, &["all"]);
    rig.flip(&id.file_name(), 70);
    let replay = || raft.replay(Offset::ZERO, &mut |_: Loaded<'_>| Ok(())).unwrap();
    assert_eq!(replay(), Offset::ZERO);
    while raft.damage_found() == 0 {
        sleep(Duration::from_millis(1)).await;
    }
    assert_eq!((replay(), raft.failure()), (Offset(30), None));
}

/// Lets a new follower get these responses of its leader, one after another.
async fn follow(responses: Vec<(Body, Bytes)>) -> Raft {
    let (second, port) = silent_voter().await;
    let address = endpoints(port.local_addr().unwrap().port());
    let raft = start(Rig::with([voter(9093), second]).open().0, ME, endpoints(9093)).unwrap();
    let epoch = LeaderEpoch(5);
    let begins = wire::begin_request("cluster", (OTHER, epoch), ME, &address);
    raft.begin_quorum_epoch(&begins, "CONTROLLER").await;
    // The first request has asked who leads.
    for (call, (body, data)) in (2..).zip(responses) {
        let response = Response { error: ErrorCode::None, epoch, leader: Some(OTHER), body };
        let answer = wire::Answer { response, data, leader_address: None };
        raft.inputs.send(Input::Response(OTHER, call, answer)).await.unwrap();
    }
    raft.begin_quorum_epoch(&begins, "CONTROLLER").await;
    raft
}

#[tokio::test]
async fn a_follower_accepts_no_damaged_batch_or_snapshot() {
    let (epoch, now) = (LeaderEpoch(4), Timestamp(5));
    let first = control_batch(Offset(0), epoch, now, &[Control::LeaderChange(OTHER, vec![])]);
    let second = data_batch(Offset(1), epoch, now, &values(&["a"])).unwrap();
    let fetched = |found| Body::Fetch { high_watermark: Offset(2), found };
    let records = |bytes| (fetched(Found::Records(Offset::ZERO)), bytes);
    let id = SnapshotId { end_offset: Offset(9), epoch };
    let mut responses = vec![
        (fetched(Found::Snapshot(id)), Bytes::new()),
        (Body::Snapshot { id, position: 0, len: 100, size: 100 }, vec![7; 100].into()),
        records(first.unwrap()),
    ];
    // Base offset, length, epoch and a record.
    for (position, bit) in [(7, 2), (11, 2), (15, 1), (65, 1)] {
        let mut damaged = second.to_vec();
        damaged[position] ^= bit;
        responses.push(records(damaged.into()));
    }
    assert_eq!(follow(responses.clone()).await.log_end(), Offset(1));
    responses.push(records(second));
    let raft = follow(responses).await;
    assert_eq!((raft.log_end(), raft.failure()), (Offset(2), None));
}
