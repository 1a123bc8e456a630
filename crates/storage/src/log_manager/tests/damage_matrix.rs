//! One flipped bit, one missing file, a clean or an unclean shutdown: all synced records outside of
//! the damaged segment's end survive, and a second start finds the same log.

use std::path::Path;

use bytes::Bytes;
use ottla_records::batch::batches;
use ottla_records::batch_builder::BatchOptions;
use ottla_records::control::EndTransactionMarker;
use ottla_system::sys::disk::{Disk as _, Open};
use ottla_system::sys::page_cache::OnMiss;
use ottla_types::{ProducerEpoch, ProducerId, Timestamp};

use super::*;
use crate::log::epochs::EpochEntry;
use crate::log::snapshot::SnapshotEntry;

/// Records in the log.
const END: i64 = 60;
/// The log start offset is within the first segment.
const LOG_START: i64 = 3;
/// Offset of a transaction with one record, followed by its abort marker.
const ABORTED: i64 = 30;

const LOG: &str = "/a/t-0";

/// All files of a directory, by path.
type Files = Vec<(String, Vec<u8>)>;

/// Files that can be missing: those of the log by extension, those of the directory by name.
const SIDE_FILES: [&str; 11] = [
    "nothing",
    ".index",
    ".timeindex",
    ".txnindex",
    ".snapshot",
    "leader-epoch-checkpoint",
    "partition.metadata",
    "recovery-point-offset-checkpoint",
    "log-start-offset-checkpoint",
    "replication-offset-checkpoint",
    ".kafka_cleanshutdown",
];

/// The state of a log.
#[derive(Clone, Debug, PartialEq)]
struct State {
    start: Offset,
    end: Offset,
    /// Offsets and values, without control records.
    records: Vec<(i64, String)>,
    by_time: Vec<Option<Offset>>,
    epochs: Vec<EpochEntry>,
    producers: Vec<SnapshotEntry>,
    /// `None` while a hole leaves open which transactions are aborted.
    aborted: Option<Vec<AbortedTransaction>>,
}

fn timestamp(offset: i64) -> Timestamp {
    Timestamp(START.0 + offset * 10)
}

fn value(offset: i64) -> String {
    format!("value {offset}")
}

/// One record of an idempotent producer, or of a transaction.
fn record(offset: i64) -> Bytes {
    let (producer, sequence) = match offset {
        ABORTED => (9, 0),
        0..ABORTED => (5, offset),
        _ => (5, offset - 2),
    };
    let options = BatchOptions {
        producer_id: ProducerId(producer),
        producer_epoch: ProducerEpoch(0),
        base_sequence: i32::try_from(sequence).unwrap(),
        transactional: offset == ABORTED,
        ..BatchOptions::default()
    };
    built(options, timestamp(offset), &[&value(offset)])
}

fn fill_with_all_kinds(log: &mut Log) {
    let rules = AppendRules::from(&**log.config());
    for offset in 0..END {
        let epoch = LeaderEpoch(i32::try_from(offset / 25).unwrap());
        let (origin, records) = if offset == ABORTED + 1 {
            let marker = EndTransactionMarker { committed: false, coordinator_epoch: 0 };
            let producer = (ProducerId(9), ProducerEpoch(0));
            let marker = marker.batch(Offset(0), epoch, timestamp(offset), producer);
            (AppendOrigin::Coordinator, marker.unwrap())
        } else {
            (AppendOrigin::Client, record(offset))
        };
        let plan = validate::validate(&records, origin, &rules, timestamp(offset)).unwrap();
        let context =
            ProducerContext { verification_required: false, ..ProducerContext::of(origin) };
        log.append_plan(plan, epoch, &context).unwrap();
    }
    log.high_watermark_advanced(Offset(END));
    log.delete_records_before(Offset(LOG_START)).unwrap();
    log.flush(Offset(END)).unwrap();
}

/// The files of a directory with one log after a shutdown; all of it is synced.
fn stopped(clean: bool) -> Files {
    let site = Site::new(&["/a"]);
    let (store, _) = site.loaded();
    let held = take(&store, 0);
    fill_with_all_kinds(&mut held.0.lock());
    store.run_recovery_point_checkpoint();
    store.run_log_start_checkpoint();
    store.run_high_watermark_checkpoint();
    if clean {
        store.close_clean(7);
    }
    drop((held, store));
    site.disk.process_killed();
    files(&site)
}

fn files(site: &Site) -> Files {
    let mut files = Vec::new();
    for dir in ["/a", LOG] {
        for entry in site.disk.list(Path::new(dir)).unwrap() {
            if !entry.is_dir {
                let path = format!("{dir}/{}", entry.name);
                files.push((path.clone(), site.disk.bytes(Path::new(&path))));
            }
        }
    }
    files.sort();
    files
}

fn restored(files: &Files) -> Site {
    let site = Site::new(&["/a"]);
    site.disk.create_dir_all(Path::new(LOG)).unwrap();
    for (path, contents) in files {
        site.disk.open(Path::new(path), Open::Create).unwrap();
        site.disk.tamper(Path::new(path), |bytes| bytes.clone_from(contents));
    }
    site
}

/// The record at `offset`, if it can be read.
fn record_at(log: &Log, offset: Offset) -> Option<String> {
    let slice = log.read(offset, log.log_end_offset(), 1, true).ok()?;
    let bytes = slice.read().ok()?;
    let batch = batches(&bytes).next()?.ok()?;
    batch.check_crc().ok()?;
    let mut records = batch.records().ok()?.filter_map(Result::ok);
    let found = records.find(|record| record.offset == offset)?;
    String::from_utf8(found.value?.to_vec()).ok()
}

fn state(log: &Log) -> State {
    let (start, end) = (log.log_start_offset(), log.log_end_offset());
    let offsets = (start.0..end.0).filter(|offset| *offset != ABORTED + 1);
    let records = offsets.filter_map(|at| record_at(log, Offset(at)).map(|value| (at, value)));
    let find = |offset| match log.offset_for(OffsetSpec::Timestamp(timestamp(offset)), OnMiss::Wait)
    {
        Ok(OffsetFor::Known(found)) => found.map(|found| found.offset),
        Ok(OffsetFor::Search(search)) => search.run().ok().flatten().map(|found| found.offset),
        _ => None,
    };
    State {
        start,
        end,
        records: records.collect(),
        by_time: (0..END).map(find).collect(),
        epochs: log.epochs().entries().to_vec(),
        producers: log.producers().to_snapshot(),
        aborted: log.aborted_transactions(start, end, OnMiss::Wait).ok().map(Result::unwrap),
    }
}

/// A bit of one batch.
#[derive(Clone, Debug)]
struct Flip {
    path: String,
    byte: usize,
    /// Offsets from the damaged batch to the end of the segment.
    tail: std::ops::Range<i64>,
}

/// Bits at the beginning, in the middle and at the end of each segment: in a length, a magic number
/// and a record.
fn flips(files: &Files) -> Vec<Flip> {
    let mut flips = Vec::new();
    for (path, contents) in files.iter().filter(|(path, _)| path.ends_with(".log")) {
        let headers = headers(contents);
        let end = headers.last().unwrap().next_offset().0;
        let mut position = 0;
        for (at, header) in headers.iter().enumerate() {
            if [0, headers.len() / 2, headers.len() - 1].contains(&at) {
                let tail = header.base_offset.0..end;
                let places = [10, 16, header.total_len - 3].map(|place| position + place);
                let flip = |byte| Flip { path: path.clone(), byte, tail: tail.clone() };
                flips.extend(places.map(flip));
            }
            position += header.total_len;
        }
    }
    flips
}

/// The files to remove, one at a time, for a missing `kind`.
fn missing(files: &Files, kind: &str) -> Vec<Option<String>> {
    if kind == "nothing" {
        return vec![None];
    }
    let paths = files.iter().map(|(path, _)| path).filter(|path| path.ends_with(kind));
    paths.cloned().map(Some).collect()
}

fn open(site: &Site, what: &str) -> (Arc<LogStore>, Arc<Held>, usize) {
    let (store, report) = site.loaded();
    assert!(report.unusable.is_empty() && report.strays == 0, "{report:?}: {what}");
    let held = take(&store, 0);
    (store, held, report.recovered)
}

#[test]
fn a_flipped_bit_or_missing_file_loses_at_most_the_records_after_it() {
    for clean in [true, false] {
        let files = stopped(clean);
        let before = {
            let (_store, held, _) = open(&restored(&files), "undamaged");
            state(&held.0.lock())
        };
        assert_eq!(before.records.len() as i64, END - LOG_START - 1);
        let flips = flips(&files);
        for kind in SIDE_FILES {
            let step = if kind == "nothing" { 1 } else { 8 };
            for gone in missing(&files, kind) {
                let flips = flips.iter().step_by(step).map(Some);
                for flip in std::iter::once(None).chain(flips) {
                    let what = format!("{gone:?} is missing, {flip:?}, clean: {clean}");
                    Cell { files: &files, before: &before, gone: gone.as_deref(), flip, what }
                        .check();
                }
            }
        }
    }
}

/// A combination of damages.
struct Cell<'c> {
    files: &'c Files,
    before: &'c State,
    gone: Option<&'c str>,
    flip: Option<&'c Flip>,
    what: String,
}

impl Cell<'_> {
    /// The log opens with all expected records, can be used and closed, and opens again.
    fn check(&self) {
        let what = &self.what;
        let site = self.damaged();
        let (store, held, _) = open(&site, what);
        self.check_survivors(&held.0.lock());
        if self.flip.is_none() {
            assert_eq!(state(&held.0.lock()), self.without_the_file(), "{what}");
        }
        {
            let mut log = held.0.lock();
            let end = log.log_end_offset();
            let records = batch_at(timestamp(END), &["afterwards"]);
            append_in(&mut log, records, LeaderEpoch(9)).unwrap();
            assert_eq!(record_at(&log, end).as_deref(), Some("afterwards"), "{what}");
            log.high_watermark_advanced(end + 1);
        }
        store.run_flush();
        store.run_retention();
        let left = state(&held.0.lock());
        store.close_clean(8);
        assert!(store.directories()[0].health().is_online(), "{what}");
        drop((held, store));
        site.disk.process_killed();
        let (store, held, recovered) = open(&site, what);
        assert_eq!(state(&held.0.lock()), left, "{what}");
        let has_hole = held.0.lock().marks().is_damaged();
        assert_eq!((recovered, store.previous_broker_epoch()), (has_hole.into(), 8), "{what}");
        self.check_survivors(&held.0.lock());
    }

    fn damaged(&self) -> Site {
        let mut files = self.files.clone();
        files.retain(|(path, _)| Some(path.as_str()) != self.gone);
        let site = restored(&files);
        if let Some(flip) = self.flip {
            site.disk.tamper(Path::new(&flip.path), |bytes| bytes[flip.byte] ^= 4);
        }
        site
    }

    fn check_survivors(&self, log: &Log) {
        let tail = self.flip.map_or(0..0, |flip| flip.tail.clone());
        for (offset, value) in self.before.records.iter().filter(|(at, _)| !tail.contains(at)) {
            let found = record_at(log, Offset(*offset));
            assert_eq!(found.as_ref(), Some(value), "{}", self.what);
        }
    }

    /// The state of a log without one of its files, if no bit is damaged.
    fn without_the_file(&self) -> State {
        let mut expected = self.before.clone();
        let gone = self.gone.unwrap_or_default();
        if gone.ends_with("log-start-offset-checkpoint") {
            // Deleted records return while their segment exists.
            expected.start = Offset(0);
            let deleted = (0..LOG_START).map(|offset| (offset, value(offset)));
            expected.records.splice(0..0, deleted);
            for (offset, found) in (0..LOG_START).zip(&mut expected.by_time) {
                *found = Some(Offset(offset));
            }
        }
        if gone.ends_with(".txnindex") {
            // Segments without aborted transactions have no such file.
            expected.aborted = Some(Vec::new());
        }
        expected
    }
}
