//! Random operations on a log with clean stops, kills and power failures, compared with a list of
//! the written records.

use ottla_records::batch::batches;
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_system::testing::fuzz::each_seed;
use ottla_types::{ProducerEpoch, ProducerId, SortedMap};

use super::*;
use crate::log::epochs::Epochs;
use crate::log::snapshot::SnapshotEntry;

const PRODUCER: ProducerId = ProducerId(5);

/// A record and the base offset of its batch.
#[derive(Clone, Debug, PartialEq)]
struct Written {
    key: String,
    value: String,
    batch: i64,
}

struct Run {
    site: Site,
    random: Random,
    config: Arc<LogConfig>,
    store: Arc<LogStore>,
    held: Arc<Held>,
    /// All records that were written and not truncated, by offset, including those that retention
    /// or compaction have removed.
    written: SortedMap<i64, Written>,
    start: i64,
    /// The offset below which records are committed and not truncated.
    high_watermark: i64,
    end: i64,
    epoch: i32,
    sequence: i32,
    steps: Vec<String>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let compact = seed % 2 == 1;
        let config = Arc::new(LogConfig {
            segment_bytes: 600,
            index_interval_bytes: 100,
            retention_bytes: if seed % 4 == 2 { 2000 } else { -1 },
            min_cleanable_dirty_ratio: 0.0,
            cleanup_policy: CleanupPolicy { delete: !compact, compact },
            ..LogConfig::default()
        });
        let site = Site::new(&["/a"]);
        let (store, held) = start(&site, &config);
        Self {
            site,
            random: Random::from_seed(seed),
            config,
            store,
            held,
            written: SortedMap::new(),
            start: 0,
            high_watermark: 0,
            end: 0,
            epoch: 0,
            sequence: 0,
            steps: Vec::new(),
        }
    }

    fn step(&mut self) {
        match self.random.below(100) {
            0..50 => self.append(),
            50..56 => self.on_log("flush", |log| log.flush(log.log_end_offset()).unwrap()),
            56..62 => self.on_store("background flush", LogStore::run_flush),
            62..66 => self.on_store("recovery points", LogStore::run_recovery_point_checkpoint),
            66..69 => self.on_store("log starts", LogStore::run_log_start_checkpoint),
            69..72 => self.on_log("roll", |log| log.roll_at_end().unwrap()),
            72..76 => self.truncate(),
            76..80 => self.delete_records(),
            80..83 => {
                self.on_store("retention", LogStore::run_retention);
                self.start = self.held.0.lock().log_start_offset().0;
            }
            83..86 => {
                self.site.clock.advance(Duration::from_secs(self.random.below(70)));
                self.on_store("removals", LogStore::run_removals);
            }
            86..91 => self.on_store("clean", |store| {
                let limits =
                    CleanerLimits { map_bytes: 1 << 20, load_factor: 0.9, buffer_bytes: 1000 };
                store.clean_dirtiest(&limits, &mut Unhurried);
            }),
            91..94 => self.stop_cleanly(),
            94..97 => self.kill(),
            _ => self.lose_power(),
        }
    }

    fn on_log(&mut self, what: &str, act: impl FnOnce(&mut Log)) {
        self.steps.push(what.to_owned());
        act(&mut self.held.0.lock());
    }

    fn on_store(&mut self, what: &str, act: impl FnOnce(&LogStore)) {
        self.steps.push(what.to_owned());
        act(&self.store);
    }

    fn append(&mut self) {
        let count = 1 + self.random.below(3);
        let options = BatchOptions {
            producer_id: PRODUCER,
            producer_epoch: ProducerEpoch(0),
            base_sequence: self.sequence,
            ..BatchOptions::default()
        };
        let mut builder = BatchBuilder::new(options);
        let batch = self.end;
        for _ in 0..count {
            let key = format!("k{}", self.random.below(8));
            let value = format!("{} in {}", self.end, self.epoch);
            builder.append(START, Some(key.as_bytes()), Some(value.as_bytes()));
            self.written.insert(self.end, Written { key, value, batch });
            self.end += 1;
        }
        self.sequence += count as i32;
        // The followers have all records, or those before.
        self.high_watermark = if self.random.below(3) == 0 { batch } else { self.end };
        self.steps.push(format!("append {batch}..{}", self.end));
        let mut log = self.held.0.lock();
        append_in(&mut log, builder.build().unwrap(), LeaderEpoch(self.epoch)).unwrap();
        log.high_watermark_advanced(Offset(self.high_watermark));
    }

    /// Truncates the log, as a follower does if its new leader does not have all uncommitted
    /// records.
    fn truncate(&mut self) {
        let uncommitted = (self.end - self.high_watermark) as u64;
        let at = self.high_watermark + self.random.below(uncommitted + 1) as i64;
        self.on_log(&format!("truncate to {at}"), |log| {
            log.truncate_to(Offset(at), Order::LeaderDiverges).unwrap();
            assert_eq!(log.log_end_offset(), Offset(at));
        });
        // The batch that contains the offset is removed completely.
        let cut = self.written.get(&at).map_or(at, |record| record.batch);
        self.written.retain(|offset, _| *offset < cut);
        self.end = at;
        self.epoch += 1;
        self.resume_producer();
    }

    fn delete_records(&mut self) {
        if self.config.cleanup_policy.compact || self.start > self.high_watermark {
            return;
        }
        let to =
            self.start + self.random.below((self.high_watermark - self.start) as u64 + 1) as i64;
        self.on_log(&format!("delete before {to}"), |log| {
            log.delete_records_before(Offset(to)).unwrap();
        });
        self.start = to;
    }

    fn stop_cleanly(&mut self) {
        self.steps.push("clean stop".to_owned());
        let mut before = self.summary();
        self.store.close_clean(1);
        assert!(self.store.directories()[0].health().is_online());
        self.site.disk.power_lost(&self.random);
        self.restart();
        let after = self.summary();
        assert!(after.end.0 >= self.last_end(before.end.0));
        before.end = after.end;
        // The epoch of a log without records is forgotten, as in Kafka.
        before.epochs.truncate_from_end(after.end);
        assert_eq!(after, before);
        self.check(self.end);
    }

    fn kill(&mut self) {
        self.steps.push("kill".to_owned());
        let before = self.summary();
        self.site.disk.process_killed();
        self.restart();
        let after = self.summary();
        assert!(after.end <= before.end && after.end.0 >= self.last_end(before.end.0));
        assert!(after.start <= before.start);
        let last = |summary: &Summary| {
            summary.producers.iter().map(|p| p.last_sequence).collect::<Vec<_>>()
        };
        if before.producers.iter().all(|p| p.last_offset >= before.start) {
            assert_eq!(last(&after), last(&before));
        }
        self.check(self.end);
    }

    fn lose_power(&mut self) {
        let synced = self.held.0.lock().recovery_point().0;
        self.steps.push(format!("power failure, synced to {synced}"));
        self.site.disk.power_lost(&self.random);
        self.restart();
        let end = self.held.0.lock().log_end_offset().0;
        assert!(end >= self.last_end(synced), "{end}");
        let found = self.found();
        self.written.retain(|offset, _| *offset < synced.min(end) || found.contains_key(offset));
        self.check(synced.min(end));
    }

    /// The end of the last record before `end`. If a truncation has cut a batch, there can be none
    /// between the two offsets, and after a restart the log may end with that record.
    fn last_end(&self, end: i64) -> i64 {
        self.written.range(..end).next_back().map_or(0, |(offset, _)| offset + 1)
    }

    /// All records that a new leader has are committed.
    fn restart(&mut self) {
        (self.store, self.held) = start(&self.site, &self.config);
        let mut log = self.held.0.lock();
        let end = log.log_end_offset();
        log.high_watermark_advanced(end);
    }

    /// The producer continues with the sequence number that the log expects.
    fn resume_producer(&mut self) {
        let log = self.held.0.lock();
        let last = log.producers().get(PRODUCER).map(|producer| producer.last_sequence());
        self.sequence = last.map_or(0, |last| last + 1);
    }

    fn found(&self) -> SortedMap<i64, Written> {
        let log = self.held.0.lock();
        let mut found = SortedMap::new();
        let (mut next, end) = (log.log_start_offset(), log.log_end_offset());
        while next < end {
            let slice = log.read(next, end, 300, true).unwrap();
            if slice.is_empty() {
                break;
            }
            for batch in batches(&slice.read().unwrap()) {
                let batch = batch.unwrap();
                batch.check_crc().unwrap();
                for record in batch.records().unwrap().map(Result::unwrap) {
                    let text =
                        |bytes: Option<&[u8]>| String::from_utf8(bytes.unwrap().to_vec()).unwrap();
                    let (key, value) = (text(record.key), text(record.value));
                    let batch = batch.header().base_offset.0;
                    if record.offset >= next {
                        found.insert(record.offset.0, Written { key, value, batch });
                    }
                }
            }
            next = slice.end_offset;
        }
        found
    }

    /// Checks that the log contains only records that were written, and all records before `end`
    /// except those that its policy has removed. Then continues with the state of the log.
    fn check(&mut self, end: i64) {
        let found = self.found();
        for (offset, record) in &found {
            assert_eq!(self.written.get(offset), Some(record), "{offset}");
        }
        let expected = self.written.range(self.start.min(end)..end);
        if self.config.cleanup_policy.compact {
            let newest = |records: &mut dyn Iterator<Item = (&i64, &Written)>| {
                records.map(|(at, record)| (record.key.clone(), *at)).collect::<SortedMap<_, _>>()
            };
            let found = newest(&mut found.iter());
            for (key, offset) in newest(&mut { expected }) {
                assert!(found.get(&key).is_some_and(|at| *at >= offset), "{key} of {offset}");
            }
        } else {
            for (offset, record) in expected {
                assert_eq!(found.get(offset), Some(record), "{offset}");
            }
        }
        let log = self.held.0.lock();
        self.start = log.log_start_offset().0;
        if self.end != log.log_end_offset().0 {
            self.end = log.log_end_offset().0;
            self.epoch += 1;
        }
        self.high_watermark = self.end;
        drop(log);
        self.resume_producer();
    }

    fn summary(&self) -> Summary {
        let log = self.held.0.lock();
        Summary {
            start: log.log_start_offset(),
            end: log.log_end_offset(),
            epochs: log.epochs().clone(),
            producers: log.producers().to_snapshot(),
        }
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("Failed after: {}", self.steps.join(", "));
        }
    }
}

#[derive(Debug, PartialEq)]
struct Summary {
    start: Offset,
    end: Offset,
    epochs: Epochs,
    producers: Vec<SnapshotEntry>,
}

fn start(site: &Site, config: &Arc<LogConfig>) -> (Arc<LogStore>, Arc<Held>) {
    let store = site.open().unwrap();
    let report = store.load(&|_| config.clone(), &topic_of, &|_| None).unwrap();
    assert!(report.unusable.is_empty() && report.strays == 0, "{report:?}");
    let log = store.open_log(&name(0), TOPIC, config.clone(), ANYWHERE).unwrap();
    let held = hold(&store, 0, log);
    (store, held)
}

#[test]
fn random_work_and_stops_lose_nothing() {
    each_seed(100, |seed| {
        let mut run = Run::new(seed);
        (0..120).for_each(|_| run.step());
    });
}
