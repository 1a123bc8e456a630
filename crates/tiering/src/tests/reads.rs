//! Reads from a store with sound and damaged objects.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_system::sys::clock::{TimerClock, sleep, within};
use ottla_system::sys::disk::DiskFile;
use ottla_system::sys::object_store::{ObjectStore, StoreCall};
use ottla_system::sys::random::Random;
use ottla_system::sys::removal::Order;

use super::*;
use crate::history::History;
use crate::limiter::Limits;
use crate::objects::manifest;
use crate::read::{DownloadSettings, Downloader, RemoteError, RemoteLog, RemoteRead};

const BUFFER: usize = 8 << 20;

/// The objects of one segment, under any id.
#[derive(Clone, Debug)]
struct Objects {
    segment: RemoteSegment,
    log: Vec<u8>,
    index: Vec<u8>,
    /// The position of each batch.
    positions: Vec<usize>,
    downloaded: Arc<AtomicUsize>,
}

fn refuse<'a>() -> StoreCall<'a, ()> {
    Box::pin(async { Err(io::ErrorKind::PermissionDenied.into()) })
}

impl ObjectStore for Objects {
    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreCall<'a, Bytes> {
        let manifest = manifest(&self.segment, [self.index.len(), 0, 0, 0, 0], 64).into_bytes();
        let object = match key.rsplit('.').next() {
            Some("log") => &self.log,
            Some("indexes") => &self.index,
            _ => &manifest,
        };
        let bytes = Bytes::copy_from_slice(
            &object[range.start as usize..object.len().min(range.end as usize)],
        );
        self.downloaded.fetch_add(bytes.len(), Ordering::Relaxed);
        Box::pin(async { Ok(bytes) })
    }

    fn put<'a>(&'a self, _: &'a str, _: Bytes) -> StoreCall<'a, ()> {
        refuse()
    }

    fn put_file<'a>(&'a self, _: &'a str, _: Arc<dyn DiskFile>, _: u64) -> StoreCall<'a, ()> {
        refuse()
    }

    fn delete<'a>(&'a self, _: &'a str, _: Order) -> StoreCall<'a, ()> {
        refuse()
    }

    fn abort_uploads<'a>(&'a self, _: &'a str) -> StoreCall<'a, ()> {
        refuse()
    }
}

impl Objects {
    /// Batches of one record with these sizes, at every `step`th offset.
    fn new(sizes: &[usize], step: usize) -> Self {
        let (mut log, mut index, mut positions) = (Vec::new(), Vec::new(), Vec::new());
        for (offset, size) in (0_u32..).step_by(step).zip(sizes) {
            let options = BatchOptions {
                base_offset: Offset(offset.into()),
                leader_epoch: LeaderEpoch(0),
                ..Default::default()
            };
            let mut batch = BatchBuilder::new(options);
            batch.append(Timestamp(0), None, Some(&vec![offset as u8; *size]));
            index.extend([offset.to_be_bytes(), (log.len() as u32).to_be_bytes()].concat());
            positions.push(log.len());
            log.extend_from_slice(&batch.build().unwrap());
        }
        let segment = RemoteSegment {
            size: log.len() as u64,
            ..segment(&[(0, 0)], (sizes.len() * step) as i64)
        };
        Self { segment, log, index, positions, downloaded: Arc::default() }
    }

    /// So many partitions with such a segment, on one broker.
    fn logs(&self, count: u128) -> Vec<RemoteLog> {
        self.logs_with_buffer(count, BUFFER)
    }

    fn logs_with_buffer(&self, count: u128, buffer: usize) -> Vec<RemoteLog> {
        let limits = Box::new(|| Limits { calls: 10, bytes_per_second: i64::MAX });
        let settings = DownloadSettings { buffer_bytes: buffer as u32, max_pending: 100, limits };
        let downloader = Downloader::new(
            Arc::new(self.clone()),
            TimerClock::starting_at(Timestamp(0)),
            settings,
        );
        let running = Arc::clone(&downloader);
        tokio::spawn(async move { running.run().await });
        let log = outline(self.segment.end.0, self.segment.end.0, &[(0, 0)]);
        let logs = (0..count).map(|id| {
            let partition = PartitionId { partition: id as i32, ..self.segment.partition };
            let id = Uuid::from_u128(id);
            let table = finished(&[RemoteSegment { id, partition, ..self.segment.clone() }]);
            RemoteLog {
                history: History::of(&table, &log),
                downloader: Arc::clone(&downloader),
                stats: Arc::default(),
            }
        });
        logs.collect()
    }
}

/// All bytes from an offset on, and whether they have reached the end.
async fn consume(log: &RemoteLog, from: usize) -> (Vec<u8>, bool) {
    let (mut all, mut next, end) = (Vec::new(), Offset(from as i64), log.history.restorable_end);
    loop {
        match log.read((next, end), end, (1 << 20, true)) {
            Ok(RemoteRead::Batches { slice, .. }) => {
                all.extend_from_slice(&slice.read().unwrap());
                next = slice.end_offset;
            }
            Err(RemoteError::Pending(download)) => download.ended().await,
            last => return (all, last.is_ok()),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_offset_is_found_with_gaps_and_a_batch_larger_than_the_buffer() {
    let objects = Objects::new(&[900_000, 900_000, 10, BUFFER + 1, 10, 900_000], 2);
    for from in 0..11 {
        let (bytes, _) = consume(&objects.logs(1)[0], from).await;
        assert!(bytes == objects.log[objects.positions[from.div_ceil(2)]..], "{from}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_offset_index_only_costs_time() {
    let (sound, random) = (Objects::new(&[800_000; 7], 1), Random::from_seed(3));
    for round in 0..24 {
        let mut objects = sound.clone();
        objects.index[16 + round] ^= 1 << random.below(3);
        objects.index.truncate(round * 100);
        let from = random.below(7) as usize;
        let (bytes, _) = consume(&objects.logs(1)[0], from).await;
        assert!(bytes == sound.log[sound.positions[from]..], "{round}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_flipped_bit_is_served() {
    let sound = Objects::new(&[5; 3], 1);
    for bit in 0..sound.log.len() * 8 {
        let mut objects = sound.clone();
        objects.log[bit / 8] ^= 1 << (bit % 8);
        let (bytes, is_complete) = consume(&objects.logs(1)[0], 0).await;
        let before = sound.positions.iter().rfind(|position| **position <= bit / 8).unwrap();
        assert!(!is_complete && bytes == sound.log[..*before], "{bit}");
    }
}

#[tokio::test(start_paused = true)]
async fn more_readers_than_memory_download_little_twice() {
    let objects = Objects::new(&[400_000; 12], 1);
    let readers =
        objects.logs(12).into_iter().map(|log| async move { consume(&log, 0).await.0.len() });
    let lengths = readers.collect::<tokio::task::JoinSet<_>>().join_all().await;
    assert_eq!(lengths, [objects.log.len(); 12]);
    assert!(objects.downloaded.load(Ordering::Relaxed) < 13 * objects.log.len());
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_of_many_partitions_downloads_little_twice() {
    for (partitions, buffer, fetch_bytes, rounds) in
        [(8, 32 << 20, 64 << 10, 70), (39, 32 << 20, 64 << 10, 70), (2, 128 << 10, 16 << 10, 400)]
    {
        let objects = Objects::new(&[16_000; 200], 1);
        let (logs, end) = (objects.logs_with_buffer(partitions, buffer), objects.segment.end);
        let mut positions = vec![Offset::ZERO; logs.len()];
        let mut served = 0;
        for _ in 0..rounds {
            for (log, next) in logs.iter().zip(&mut positions) {
                if let Ok(RemoteRead::Batches { slice, .. }) =
                    log.read((*next, end), end, (fetch_bytes, true))
                {
                    let bytes = slice.read().unwrap();
                    assert!(objects.log[objects.positions[next.0 as usize]..].starts_with(&bytes));
                    served += bytes.len();
                    *next = slice.end_offset;
                }
            }
            sleep(Duration::from_secs(2)).await;
        }
        let downloaded = objects.downloaded.load(Ordering::Relaxed);
        assert!(positions.iter().all(|next| *next == end), "{positions:?}");
        assert!(downloaded < served * 3 / 2, "{partitions}: {downloaded} bytes for {served}");
    }
}

#[tokio::test(start_paused = true)]
async fn responses_that_nobody_reads_give_their_memory_back() {
    let (logs, mut unread) = (Objects::new(&[3_000_000], 1).logs(4), Vec::new());
    for log in &logs {
        loop {
            match log.read((Offset(0), Offset(1)), Offset(1), (0, true)) {
                Ok(RemoteRead::Batches { slice, .. }) => break unread.push(slice),
                Err(RemoteError::Pending(download)) => {
                    within(Duration::from_secs(30), download.ended()).await.unwrap()
                }
                other => panic!("{other:?}"),
            }
        }
    }
    assert!(unread[0].read().is_err() && unread[3].read().is_ok());
}
