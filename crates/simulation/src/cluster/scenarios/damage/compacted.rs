//! Repairs from replicas that have compacted their logs differently.

use ottla_broker::other_replicas::OtherReplicas;
use ottla_storage::log::compaction::cleaner::CleanerLimits;
use ottla_storage::log::{CleanupPolicy, LogConfig};
use ottla_storage::log_manager::set_aside;
use ottla_system::sys::disk::replace_file;
use ottla_system::sys::memory_disk::Capacity;

use super::*;

/// The keys in the closed segments of a replica, each with whether it has a value.
fn keys(world: &mut World, id: i32) -> Vec<(u8, bool)> {
    let mut keys = Vec::new();
    world.parts(id).partitions.get(TOPIC, 0).unwrap().with_log(&mut |log| {
        for segment in log.segments() {
            let bytes = segment.file().unwrap().read_to_end_at(0, usize::MAX).unwrap();
            for batch in batches(&bytes).map(Result::unwrap) {
                batch.check_crc().unwrap();
                let records = batch.records().unwrap().map(Result::unwrap);
                keys.extend(records.map(|it| (it.key.unwrap()[0], it.value.is_some())));
            }
        }
    });
    keys
}

#[test]
fn replicas_that_have_compacted_differently_are_not_mixed() {
    // Node 1 has removed the value of `x` and its tombstone, and node 2 has both.
    for (damaged, batch) in [(1, 1), (2, 3)] {
        let mut world = World::idle();
        world.create_copied(1, &[1, 2], 2);
        let replicas = [1, 2].map(|id| world.parts(id).partitions.get(TOPIC, 0).unwrap());
        world.expect_within(1000, |_| replicas[0].is_leader());
        for (key, has_value) in
            [(b'a', true), (b'x', true), (b'b', true), (b'x', false), (b'c', true)]
        {
            let mut builder = BatchBuilder::new(BatchOptions::default());
            builder.append(
                world.clients.clock.wall(),
                Some(&[key]),
                has_value.then_some(b"123456789"),
            );
            let (leader, records) = (replicas[0].clone(), builder.build().unwrap());
            world.on(1, async move {
                let origin = ProducerContext::of(AppendOrigin::Client);
                let appended = leader.append_in(LeaderEpoch::NONE, &records, &origin, Acks::All);
                leader.committed(appended.unwrap().required).await.unwrap();
            });
        }
        let compacted = LogConfig {
            cleanup_policy: CleanupPolicy { delete: false, compact: true },
            delete_retention_ms: 0,
            min_cleanable_dirty_ratio: 1.0,
            ..LogConfig::default()
        };
        replicas.iter().for_each(|replica| replica.set_config(Arc::new(compacted.clone())));
        let limits = CleanerLimits { map_bytes: 1 << 20, load_factor: 0.9, buffer_bytes: 1000 };
        for _ in 0..2 {
            world.run(Duration::from_secs(1));
            let (parts, leader) = (world.parts(1), replicas[0].clone());
            assert!(world.on(1, async move { OtherReplicas::new(&parts).confirm(&leader).await }));
            world.parts(1).log_store.compact_now(replicas[0].name(), &limits).unwrap();
        }
        let live = [(b'a', true), (b'b', true), (b'c', true)];
        assert_eq!(keys(&mut world, 1), live);
        world.host(damaged).disk.tamper(&file(0, ".log"), |bytes| bytes[batch * 78 + 65] ^= 1);
        world.run(Duration::from_secs(70));
        assert_eq!((keys(&mut world, damaged), world.damage_found(damaged)), (live.into(), 1));
    }
}

/// Node 2 leads.
fn compacted_on_demand() -> World {
    let mut world = World::idle();
    world.create_copied(1, &[2, 1, 3], 1);
    world.set_copied(&[
        ("min.cleanable.dirty.ratio", "1"),
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", "0"),
    ]);
    world
}

/// Commits a batch for each key. A capital letter is a tombstone.
fn write(world: &mut World, keys: &[u8], rolls: bool) {
    let id = world.copied(0).leader.unwrap().0;
    for key in keys {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        let value = key.is_ascii_lowercase().then_some(&b"123456789"[..]);
        builder.append(world.clients.clock.wall(), Some(&[key.to_ascii_lowercase()]), value);
        let leader = world.parts(id).partitions.get(TOPIC, 0).unwrap();
        world.expect_within(1000, |_| leader.is_leader());
        world.on(id, async move {
            let (origin, records) =
                (ProducerContext::of(AppendOrigin::Client), builder.build().unwrap());
            let appended = leader.append_in(LeaderEpoch::NONE, &records, &origin, Acks::All);
            leader.committed(appended.unwrap().required).await.unwrap();
        });
    }
    for id in ALL.into_iter().filter(|_| rolls) {
        let replica = world.parts(id).partitions.get(TOPIC, 0).unwrap();
        replica.with_log(&mut |log| log.roll_to(log.log_end_offset()).unwrap());
    }
}

fn compact(world: &mut World, nodes: &[i32]) {
    let limits = CleanerLimits { map_bytes: 1 << 20, load_factor: 0.9, buffer_bytes: 1000 };
    world.run(Duration::from_secs(1));
    for &id in nodes {
        let name = world.parts(id).partitions.get(TOPIC, 0).unwrap().name().clone();
        world.parts(id).log_store.compact_now(&name, &limits).unwrap();
    }
}

/// A new leader epoch begins in the last two batches of the segment that a power failure empties.
#[test]
fn a_compacted_log_is_repaired_where_its_hole_has_taken_the_start_of_an_epoch() {
    let mut world = compacted_on_demand();
    write(&mut world, b"a", true);
    write(&mut world, b"b", false);
    world.stop_and_wait(2);
    world.start(2);
    world.expect_within(15_000, |world| world.copied(0).isr.len() == 3);
    write(&mut world, b"cx", true);
    write(&mut world, b"xx", true);
    world.kill(3);
    world.history.may_have_lost_records(3);
    world.disk(3).tamper(&file(1, ".log"), Vec::clear);
    world.disk(3).tamper(format!("/data/{TOPIC}-0/leader-epoch-checkpoint").as_ref(), Vec::clear);
    compact(&mut world, &[1, 2]);
    world.expect_within(15_000, |world| world.is_fenced(3));
    world.start(3);
    world.run(Duration::from_secs(70));
    let mut found = keys(&mut world, 3);
    found.dedup();
    assert_eq!(found, b"abcx".map(|key| (key, true)));
}

/// Node 3 fetches nothing while it lacks space, so it does not know the epoch of what the others keep.
#[test]
fn a_hole_that_a_later_leader_has_compacted_away_is_repaired_before_its_replica_is_in_sync() {
    for after_hole in [&b"x"[..], b""] {
        let mut world = compacted_on_demand();
        write(&mut world, b"ax", true);
        write(&mut world, after_hole, false);
        let counts = |path: &std::path::Path| path.extension().is_some_and(|it| it == "cleaned");
        world.disk(3).set_capacity(Some(Capacity { bytes: 0, counts }));
        world.flip_value(3, 0, 1);
        world.expect_within(70_000, |world| world.copied(0).isr.len() == 2);
        world.stop_and_wait(2);
        world.start(2);
        world.run(Duration::from_secs(5));
        write(&mut world, b"xb", false);
        compact(&mut world, &[1, 2]);
        let live = b"axb".map(|key| (key, true));
        assert_eq!([1, 2].map(|id| keys(&mut world, id)), [live; 2]);
        world.disk(3).set_capacity(None);
        world.expect_within(40_000, |world| world.copied(0).isr.len() == 3);
        let mut found = keys(&mut world, 3);
        found.dedup();
        assert_eq!(found, live);
    }
}

#[test]
fn a_wrong_offset_on_the_source_is_no_gap_in_a_whole_copy() {
    // Offset 1 becomes one after the copy, or one within it.
    for (at, bit) in [(5, 1), (7, 2)] {
        let mut world = compacted_on_demand();
        // With both in one segment, the search for the hole would meet the wrong offset.
        world.set_copied(&[("internal.segment.bytes", "400")]);
        [&b"abcd"[..], b"ex", b"xf"].into_iter().for_each(|keys| write(&mut world, keys, true));
        compact(&mut world, &[1, 2]);
        world.history.may_have_lost_records(2);
        world.disk(2).tamper(&file(0, ".log"), |bytes| bytes[78 + at] ^= bit);
        world.flip_value(3, 4, 1);
        world.parts(3).partitions.get(TOPIC, 0).unwrap().check_around(Offset(5)).unwrap();
        world.run(Duration::from_secs(5));
        assert_eq!(keys(&mut world, 3), b"abcdexf".map(|key| (key, true)), "{at}");
    }
}

/// Only node 3 still has the value of `a`, and its tombstone in the segment at offset 2.
fn with_expired_tombstone() -> World {
    let mut world = compacted_on_demand();
    [&b"ab"[..], b"A", b"c"].into_iter().for_each(|keys| write(&mut world, keys, true));
    for id in [2, 1, 2, 1] {
        world.run(Duration::from_secs(1));
        let (parts, replica) = (world.parts(id), world.parts(id).partitions.get(TOPIC, 0).unwrap());
        world.on(id, async move { OtherReplicas::new(&parts).confirm(&replica).await });
        compact(&mut world, &[id]);
    }
    let live = b"bc".map(|key| (key, true));
    assert_eq!([1, 2].map(|id| keys(&mut world, id)), [live; 2]);
    world
}

#[test]
fn a_whole_copy_sets_a_damaged_log_aside_but_not_a_torn_one() {
    for (synced_to, folders) in [(2, 0), (4, 1)] {
        let mut world = with_expired_tombstone();
        world.kill_and_await_fencing(3);
        world.history.may_have_lost_records(3);
        let disk = world.disk(3).shared();
        let checkpoint = "/data/recovery-point-offset-checkpoint".as_ref();
        replace_file(&*disk, checkpoint, format!("0\n1\ncopied 0 {synced_to}\n").as_bytes())
            .unwrap();
        world.disk(3).tamper(&file(2, ".log"), |bytes| bytes.fill(0));
        world.start(3);
        world.run(Duration::from_secs(1));
        // A start does not read what was synced.
        world.parts(3).partitions.get(TOPIC, 0).unwrap().check_around(Offset(2)).unwrap();
        world.run(Duration::from_secs(3));
        assert_eq!(key_names(&mut world, 3), "bc");
        assert_eq!(world.copied(0).isr.len(), 3);
        let aside = set_aside::list(&*disk, "/data".as_ref()).unwrap();
        let paths: Vec<_> = aside.iter().map(|it| &it.path).collect();
        assert_eq!(paths.len(), folders, "{paths:?}");
    }
}

#[test]
fn a_missing_segment_brings_no_key_back_whose_tombstone_the_others_have_removed() {
    let mut world = with_expired_tombstone();
    let live = b"bc".map(|key| (key, true));
    world.stop_and_wait(3);
    world.history.may_have_lost_records(3);
    world.disk(3).shared().remove_file(&file(2, ".log")).unwrap();
    world.start(3);
    world.run(Duration::from_secs(10));
    assert_eq!((keys(&mut world, 3), world.copied(0).isr.len()), (live.into(), 3));
}

#[test]
fn a_gap_on_all_replicas_is_accepted_even_if_none_can_give_a_whole_copy() {
    let mut world = compacted_on_demand();
    [&b"ab"[..], b"c", b"d", b"e"].into_iter().for_each(|keys| write(&mut world, keys, true));
    world.run(Duration::from_secs(6));
    ALL.into_iter().for_each(|id| world.stop_and_wait(id));
    world.history = History::new(1);
    for id in ALL {
        world.flip_value(id, 0, 0);
        world.disk(id).shared().remove_file(&file(3, ".log")).unwrap();
        world.start(id);
    }
    world.run(Duration::from_secs(70));
    for id in ALL {
        let replica = world.parts(id).partitions.get(TOPIC, 0).unwrap();
        assert!(!replica.in_log(|log| log.is_under_repair()), "{id}");
    }
    assert_eq!(world.copied(0).isr.len(), 3);
}

/// Stopped nodes with the keys `a` to `j`, two in each segment.
fn stopped_with_pairs(policy: &'static str) -> World {
    let mut world = compacted_on_demand();
    world.set_copied(&[("cleanup.policy", policy)]);
    b"abcdefghij".chunks(2).for_each(|keys| write(&mut world, keys, true));
    stop_all(&mut world);
    world
}

fn stop_all(world: &mut World) {
    world.run(Duration::from_secs(6));
    ALL.into_iter().for_each(|id| world.stop_and_wait(id));
    world.history = History::new(1);
}

fn start_without(world: &mut World, id: i32, segments: &[i64]) {
    world.history.may_have_lost_records(id);
    for base in segments {
        world.disk(id).shared().remove_file(&file(*base, ".log")).unwrap();
    }
    world.start(id);
}

fn remove_with_indexes(world: &mut World, id: i32, segments: &[i64]) {
    for base in segments {
        for suffix in [".log", ".index", ".timeindex"] {
            world.disk(id).shared().remove_file(&file(*base, suffix)).unwrap();
        }
    }
}

fn key_names(world: &mut World, id: i32) -> String {
    keys(world, id).into_iter().map(|(key, _)| char::from(key)).collect()
}

#[track_caller]
fn expect_keys_everywhere(world: &mut World, wanted: &str, case: &str) {
    world.run(Duration::from_secs(70));
    assert_eq!(ALL.map(|id| key_names(world, id)), [wanted; 3], "{case}");
    assert_eq!(world.copied(0).isr.len(), 3, "{case}");
}

#[test]
fn gaps_of_unequal_width_cost_only_what_no_replica_has() {
    for policy in ["delete", "compact"] {
        for widest in ALL {
            let mut world = stopped_with_pairs(policy);
            for id in ALL {
                start_without(&mut world, id, if id == widest { &[2, 4, 6] } else { &[2, 6] });
            }
            expect_keys_everywhere(&mut world, "abefij", &format!("{policy} {widest}"));
        }
    }
}

#[test]
fn a_damaged_batch_in_the_last_copy_of_a_segment_does_not_cost_the_others() {
    for (policy, batch) in [("delete", 0), ("compact", 0), ("compact", 1)] {
        let mut world = stopped_with_pairs(policy);
        world.flip_value(3, 2, batch);
        for id in ALL {
            start_without(&mut world, id, if id == 3 { &[] } else { &[2] });
        }
        world.run(Duration::from_secs(70));
        assert_eq!((world.readable(1), world.readable(2)), (2, 2), "{policy} {batch}");
        // The operator restores the file.
        world.stop_and_wait(3);
        world.flip_value(3, 2, batch);
        world.start(3);
        expect_keys_everywhere(&mut world, "abcdefghij", &format!("{policy} {batch}"));
    }
}

#[test]
fn a_gap_is_filled_from_logs_that_start_in_it() {
    // Node 3 will lead.
    for (policy, damaged) in [("delete", 1), ("delete", 3), ("compact,delete", 3)] {
        let mut world = stopped_with_pairs(policy);
        for id in ALL {
            // Each replica applies retention at its own time.
            remove_with_indexes(&mut world, id, if id == damaged { &[] } else { &[0, 2] });
            start_without(&mut world, id, if id == damaged { &[2, 4] } else { &[] });
        }
        world.run(Duration::from_secs(70));
        let found = key_names(&mut world, damaged);
        assert!(found.ends_with("efghij"), "{policy}: {found} on {damaged}");
        assert_eq!(world.copied(0).isr.len(), 3);
    }
}

/// As [`stopped_with_pairs`], with a leader epoch for each segment. Some nodes lose their list of epochs.
fn stopped_without_epochs(policy: &'static str, nodes: &[i32]) -> World {
    let mut world = compacted_on_demand();
    world.set_copied(&[("cleanup.policy", policy)]);
    for keys in b"abcdefghij".chunks(2) {
        let leader = world.copied(0).leader.unwrap().0;
        world.stop_and_wait(leader);
        world.start(leader);
        world.run(Duration::from_secs(3));
        write(&mut world, keys, true);
    }
    if policy == "compact" {
        // So small that the segments are not merged.
        world.set_copied(&[("internal.segment.bytes", "200")]);
        compact(&mut world, &ALL);
    }
    stop_all(&mut world);
    let epochs = file(0, "").with_file_name("leader-epoch-checkpoint");
    nodes.iter().for_each(|id| world.disk(*id).shared().remove_file(&epochs).unwrap());
    world
}

#[test]
fn a_gap_is_filled_with_batches_whose_epoch_began_in_it() {
    for policy in ["delete", "compact"] {
        let mut world = stopped_without_epochs(policy, &[1]);
        for id in ALL {
            start_without(&mut world, id, if id == 1 { &[2, 4] } else { &[2] });
        }
        expect_keys_everywhere(&mut world, "abefghij", policy);
    }
}

#[test]
fn a_gap_stays_open_while_others_have_batches_that_may_belong_in_it() {
    let mut world = stopped_without_epochs("compact", &ALL);
    for id in ALL {
        start_without(&mut world, id, if id == 3 { &[2, 4] } else { &[6] });
    }
    world.run(Duration::from_secs(70));
    assert_eq!(world.readable(3), 2);
    assert!(key_names(&mut world, 1).starts_with("abcdef"));
}

#[test]
fn followers_keep_an_epoch_that_the_leader_has_lost_in_a_gap() {
    let mut world = stopped_without_epochs("delete", &[3]);
    for id in ALL {
        remove_with_indexes(&mut world, id, if id == 3 { &[] } else { &[4, 6, 8, 10] });
        start_without(&mut world, id, if id == 3 { &[2, 4] } else { &[] });
    }
    world.run(Duration::from_secs(70));
    assert_eq!([1, 2].map(|id| key_names(&mut world, id)), ["abcd"; 2]);
}
