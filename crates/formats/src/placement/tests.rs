//! Tests the rules for keys on topics that are lists in memory.

use std::ops::Range;

use ottla_client::partitioner::KeyHash::{self, Crc32, Fnv1a, Murmur2};
use ottla_system::sys::random::Random;

use super::*;

fn key(number: u32) -> Vec<u8> {
    format!("user-{number}").into_bytes()
}

/// Returns the evidence of keys that these hashes have placed in so many partitions.
fn placed(parts: &[(KeyHash, i32, Range<u32>)]) -> KeySample {
    let mut sample = KeySample::default();
    for (hash, count, keys) in parts {
        for key in keys.clone().map(key) {
            sample.add(Some(&key), hash.partition(&key, *count), Some(0));
        }
    }
    sample
}

fn custom(count: u32, keys: Range<u32>) -> KeySample {
    let mut sample = KeySample::default();
    keys.for_each(|it| sample.add(Some(&key(it)), (it % count).cast_signed(), Some(0)));
    sample
}

#[test]
fn enough_keys_show_the_hash_and_the_number_of_partitions() {
    for hash in KeyHash::ALL {
        for count in [2, 3, 6, 12, 50, 1000] {
            let sample = placed(&[(hash, count, 0..20)]);
            assert_eq!([sample.fit(None), sample.fit(Some(count))], [Some(Fit { hash, count }); 2]);
        }
        for (count, enough) in [(2, 14), (3, 10), (6, 7)] {
            let shows = |keys| placed(&[(hash, count, 0..keys)]).fit(Some(count)).is_some();
            assert!(shows(enough) && !shows(enough - 1), "{hash:?} {count}");
        }
    }
}

#[test]
fn a_few_other_keys_and_added_partitions_do_not_hide_the_hash() {
    for parts in [
        &[(Crc32, 6, 0..200), (Murmur2, 6, 200..203)][..],
        &[(Crc32, 3, 0..200)],
        &[(Crc32, 2, 0..50), (Crc32, 4, 50..100), (Crc32, 6, 100..104)],
        &[(Crc32, 1, 0..200), (Crc32, 6, 200..215)],
    ] {
        assert_eq!(KeyPlacer::new(placed(parts), 6).hash(), Some(Crc32), "{parts:?}");
    }
    for count in [2, 6] {
        let mixed =
            KeyPlacer::new(placed(&[(Crc32, count, 0..99), (Murmur2, count, 99..200)]), count);
        assert_eq!(mixed.partition(b"new", count, Murmur2).1, KeyRule::Fallback(Murmur2));
    }
}

#[test]
fn a_new_key_is_a_guess_only_among_keys_that_stay_where_no_hash_puts_them() {
    for count in [2_i32, 3, 12] {
        let mut sample = custom(count.unsigned_abs(), 0..100);
        let rule = |sample: &KeySample, key: &[u8]| {
            KeyPlacer::new(sample.clone(), count).partition(key, count, Murmur2)
        };
        assert_eq!(rule(&sample, b"new").1, KeyRule::Guess(Murmur2));
        assert_eq!(rule(&sample, &key(13)), (1, KeyRule::RecentRecord));
        sample.add(Some(&key(13)), 0, Some(1));
        assert_eq!(rule(&sample, b"new").1, KeyRule::Fallback(Murmur2));
        assert_eq!(rule(&sample, &key(13)), (0, KeyRule::RecentRecord));
    }
    assert!(!placed(&[(Crc32, 1, 0..100)]).is_custom(Some(6)));
}

/// An application with any partitioner and Ottla write to one topic in turns, and partitions are added.
#[test]
fn a_key_stays_in_one_partition_unless_partitions_were_added() {
    for seed in 0..200 {
        let random = Random::from_seed(seed);
        let below = |limit: u32| random.below(limit.into()) as u32;
        let hash = KeyHash::ALL.get(below(4) as usize).copied();
        let mut count = 1 + below(8).cast_signed();
        let (mut sample, mut time) = (KeySample::default(), 0);
        // This has the keys that the application has written since partitions were last added.
        let mut homes = ottla_types::SortedMap::new();
        for _ in 0..8 {
            if below(5) == 0 {
                count += 1 + below(4).cast_signed();
                homes.clear();
            }
            for number in (0..below(30)).map(|_| below(60)) {
                let by_number = number.cast_signed() / 7 % count;
                let partition = hash.map_or(by_number, |it| it.partition(&key(number), count));
                time += 1;
                sample.add(Some(&key(number)), partition, Some(time));
                homes.insert(number, partition);
            }
            let placer = KeyPlacer::new(sample.clone(), count);
            for (number, home) in &homes {
                let (partition, rule) = placer.partition(&key(*number), count, Murmur2);
                assert_eq!(partition, *home, "seed {seed}: {number} by {rule:?}");
                time += 1;
                sample.add(Some(&key(*number)), partition, Some(time));
            }
        }
    }
}

#[test]
fn keys_that_only_ottla_writes_stay_with_javas_hash() {
    for count in 2..12 {
        let mut sample = KeySample::default();
        for key in (0..40).chain(0..40).map(key) {
            let (partition, _) =
                KeyPlacer::new(sample.clone(), count).partition(&key, count, Murmur2);
            assert_eq!(partition, Murmur2.partition(&key, count));
            sample.add(Some(&key), partition, Some(0));
        }
    }
}

#[test]
fn a_copy_keeps_its_partitions_unless_that_would_split_keys() {
    use CopyPlacement::{Hashed, Keep};
    let (many, few) = (placed(&[(Crc32, 6, 0..40)]), placed(&[(Murmur2, 6, 0..3)]));
    let (single, custom) = (placed(&[(Crc32, 1, 0..40)]), custom(6, 0..60));
    for (keys, source_count, target_hash, count, expected) in [
        (&many, None, None, 6, Ok(Keep)),
        (&many, None, Some(Crc32), 6, Ok(Keep)),
        (&many, None, Some(Fnv1a), 6, Ok(Hashed(Fnv1a))),
        (&many, None, None, 12, Ok(Hashed(Crc32))),
        (&many, None, None, 3, Ok(Hashed(Crc32))),
        (&few, None, None, 6, Ok(Keep)),
        (&few, Some(6), None, 7, Ok(Hashed(Murmur2))),
        (&single, None, None, 3, Ok(Hashed(Murmur2))),
        (&custom, None, None, 6, Ok(Keep)),
        (&custom, None, None, 8, Err(UnknownPartitioner)),
        (&custom, None, Some(Crc32), 8, Ok(Hashed(Crc32))),
    ] {
        let source = CopySource {
            keys,
            is_whole: true,
            count: source_count,
            hash: None,
            may_keep: true,
            is_export: true,
        };
        assert_eq!(place_copies(source, target_hash, count), expected, "{target_hash:?} {count}");
    }
}

#[test]
fn the_first_keys_of_a_stream_do_not_outvote_the_targets_hash() {
    let keys = &placed(&[(Crc32, 3, 0..1)]);
    let source = CopySource {
        keys,
        is_whole: false,
        count: Some(3),
        hash: None,
        may_keep: true,
        is_export: true,
    };
    assert_eq!(place_copies(source, Some(Crc32), 3), Ok(CopyPlacement::Hashed(Crc32)));
}
