//! Base offsets, which no checksum covers, among the gaps of a compacted segment.

use super::checking::checked;
use super::*;

/// The base offset and the number of records of each batch.
const BATCHES: [(i64, i64); 9] =
    [(1, 1), (2, 1), (4, 1), (5, 1), (6, 1), (9, 3), (12, 3), (17, 1), (18, 1)];
const END: i64 = 20;

/// Each log in which one batch has an offset that does not fit between its neighbours, with the right
/// and the wrong offset.
fn damaged_logs() -> impl Iterator<Item = (Log, i64, i64)> {
    let cases = BATCHES.into_iter().enumerate().flat_map(|(at, (_, count))| {
        let least = BATCHES[..at].last().map_or(0, |(base, count)| base + count);
        let most = BATCHES.get(at + 1).map_or(END, |it| it.0) - count;
        (0..END + 2).filter(move |it| !(least..=most).contains(it)).map(move |wrong| (at, wrong))
    });
    cases.flat_map(|(at, wrong)| {
        [1, 4096].map(|interval| {
            let mut config = LogConfig { index_interval_bytes: interval, ..LogConfig::default() };
            config.cleanup_policy.compact = true;
            let bench = Bench::new(config);
            let ((mut log, _), leader_epoch) = (bench.open(), LeaderEpoch(0));
            for (base, count) in BATCHES {
                let options =
                    BatchOptions { base_offset: Offset(base), leader_epoch, ..Default::default() };
                let batch = built(options, START, &vec!["x"; count as usize]);
                log.append_as_follower(batch, leader_epoch).unwrap();
            }
            log.roll_to(Offset(END)).unwrap();
            let first = log.segments().next().unwrap().base().0;
            bench.disk.tamper(&bench.path(&format!("{first:020}.log")), |bytes| {
                let position: usize = headers(bytes)[..at].iter().map(|it| it.total_len).sum();
                bytes[position..][..8].copy_from_slice(&wrong.to_be_bytes());
            });
            (log, BATCHES[at].0, wrong)
        })
    })
}

#[test]
fn a_reader_of_single_batches_is_stopped_before_it_skips_one() {
    for (log, right, wrong) in damaged_logs() {
        let mut next = Offset::ZERO;
        for (base, count) in BATCHES {
            let Ok(slice) = log.read(next, Offset(END), 1, true) else { break };
            // A follower refuses this.
            if slice.first_offset < next {
                break;
            }
            assert_eq!(slice.first_offset, Offset(base), "{right} as {wrong}");
            next = Offset(base + count);
        }
    }
}

#[test]
fn the_batch_with_the_wrong_offset_is_among_the_damaged_ones() {
    for (log, right, wrong) in damaged_logs() {
        let log = checked(log);
        assert!(log.damage().any(|it| it.offsets.contains(&Offset(right))), "{right} as {wrong}");
    }
}

#[test]
fn a_wrong_offset_in_the_last_batch_does_not_name_the_next_segment() {
    let cases = [2, 3, 5, 1_i64 << 44].map(|wrong| (wrong, false));
    for (wrong, is_truncated) in cases.into_iter().chain([(5, true), (1 << 44, true)]) {
        let bench = Bench::new(LogConfig { segment_bytes: 1000, ..LogConfig::default() });
        let (mut log, _) = bench.open();
        fill(&mut log, 5 + i64::from(is_truncated));
        drop(log);
        let (mut log, _) = bench.open_clean();
        log.truncate_to(Offset(5), Order::Replaced).unwrap();
        bench.disk.tamper(&bench.path(&format!("{:020}.log", 0)), |bytes| {
            let position: usize = headers(bytes)[..4].iter().map(|it| it.total_len).sum();
            bytes[position..][..8].copy_from_slice(&wrong.to_be_bytes());
        });
        append(&mut log, batch(&[&"x".repeat(800)])).unwrap();
        let bases: Vec<_> = log.segments().map(|it| it.base().0).collect();
        assert_eq!(bases, [0, 5], "4 as {wrong}");
    }
}
