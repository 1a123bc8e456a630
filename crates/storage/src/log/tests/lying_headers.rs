//! Compressed batches with a wrong header: retention and lookups by time treat them like others,
//! and they do not start new segments.

use std::time::Duration;

use ottla_records::batch::{BatchView, HEADER_LEN};
use ottla_records::compression::{Codec, Compression};

use super::*;

const DAY: Duration = Duration::from_hours(24);

/// A batch of an idempotent producer with a modified header.
fn lying(codec: Codec, sequence: i32, lie: impl FnOnce(&mut BatchHeader)) -> Bytes {
    let options = BatchOptions {
        compression: Compression::of(codec),
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        base_sequence: sequence,
        ..BatchOptions::default()
    };
    let batch = built(options, START, &["some", "values"]);
    let mut header = *BatchView::parse(&batch).unwrap().header();
    lie(&mut header);
    Bytes::from([&header.write_with_crc(&batch[HEADER_LEN..]), &batch[HEADER_LEN..]].concat())
}

#[test]
fn a_wrong_largest_timestamp_does_not_shorten_retention() {
    for check_compressed_records in [true, false] {
        for codec in Codec::ALL {
            for lie in [-1, 1, START.0 - 1] {
                let config = LogConfig { check_compressed_records, ..LogConfig::default() };
                let bench = Bench::new(config);
                let (mut log, _) = bench.open();
                let batch = lying(codec, 0, |header| header.max_timestamp = Timestamp(lie));
                append(&mut log, batch.clone()).unwrap();
                let what = format!("{codec:?} {lie}");
                let found = offset_for(&log, OffsetSpec::Timestamp(START)).unwrap();
                assert_eq!((found.timestamp, found.offset), (START, Offset(0)), "{what}");

                bench.clock.advance(DAY / 2);
                log.remove_expired_producers(DAY.as_millis() as i64);
                assert!(append(&mut log, batch).unwrap().duplicate, "{what}");
                bench.clock.advance(DAY * 6);
                assert_eq!(log.run_retention(Offset(2)).unwrap(), 0, "{what}");
                assert_eq!(log.log_start_offset(), Offset(0), "{what}");
                bench.clock.advance(DAY);
                assert_eq!(log.run_retention(Offset(2)).unwrap(), 1, "{what}");
            }
        }
    }
}

#[test]
fn a_wrong_record_count_starts_no_new_segment() {
    for check_compressed_records in [true, false] {
        let bench = Bench::new(LogConfig { check_compressed_records, ..LogConfig::default() });
        let (mut log, _) = bench.open();
        append(&mut log, batch(&["value"])).unwrap();
        let files = bench.names();
        for codec in Codec::ALL {
            for _ in 0..3 {
                let claims = lying(codec, 0, |header| {
                    (header.record_count, header.last_offset_delta) = (i32::MAX, i32::MAX - 1);
                });
                assert!(append(&mut log, claims).is_err(), "{codec:?}");
            }
        }
        assert_eq!((bench.names(), log.log_end_offset()), (files, Offset(1)));
    }
}
