//! Replicas of a compacted topic that lack records for longer than `delete.retention.ms`.

use bytes::Bytes;
use ottla_partition::{Acks, Partition};
use ottla_records::append_plan::AppendOrigin;
use ottla_records::batch::batches;
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_records::control::EndTransactionMarker;
use ottla_storage::log::ProducerContext;
use ottla_storage::log_manager::LogHolder;
use ottla_system::sys::clock::Clock as _;
use ottla_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, SortedMap};

use super::replicas::TOPIC;
use super::*;

const PRODUCER: ProducerId = ProducerId(7);
const EPOCH: ProducerEpoch = ProducerEpoch(0);

/// What a replica has.
#[derive(Debug, Default)]
struct Contents {
    /// The keys that have a value for a `read_committed` consumer, each a letter.
    keys: String,
    /// The number of tombstones and markers.
    removable: usize,
}

impl World {
    /// Each batch gets a segment, and tombstones expire after a second. The first replica leads.
    fn create_compacted(&mut self, replicas: &[i32]) {
        self.create_copied(1, replicas, 1);
        let settings = [
            ("cleanup.policy", "compact"),
            ("segment.ms", "1"),
            ("delete.retention.ms", "1000"),
            ("min.cleanable.dirty.ratio", "0"),
        ];
        self.set_copied(&settings);
    }

    pub(super) fn set_copied(&mut self, settings: &[(&str, &str)]) {
        let changes = settings.iter().map(|&(key, to)| (key.into(), SettingChange::Set(to.into())));
        let change =
            AlterSettings { resource: ConfigResource::topic(TOPIC), changes: changes.collect() };
        let command = IncrementalAlterConfigs { resources: vec![change], validate_only: false };
        let (active, controller) = (self.controller(), self.parts(self.controller()));
        self.on(active, async move { controller.controller.submit(command).await }).unwrap();
        self.run(Duration::from_secs(1));
    }

    fn assign_compacted(&mut self, replicas: &[i32]) {
        let moved = Reassignment {
            at: PartitionRef { topic: TOPIC.into(), partition: 0 },
            replicas: Some(replicas.iter().copied().map(BrokerId).collect()),
        };
        let command = AlterReassignments { wanted: vec![moved], may_change_factor: true };
        let (active, controller) = (self.controller(), self.parts(self.controller()));
        self.on(active, async move { controller.controller.submit(command).await }).unwrap();
    }

    fn compacted(&self, id: i32) -> Arc<Partition> {
        self.parts(id).partitions.get(TOPIC, 0).unwrap()
    }

    /// Appends at the leader, and gives the followers the time to fetch.
    fn append_compacted(&mut self, batch: Bytes, origin: AppendOrigin) {
        let id = self.copied(0).leader.unwrap().0;
        let leader = self.compacted(id);
        let context =
            ProducerContext { verification_required: false, ..ProducerContext::of(origin) };
        self.expect_within(1000, |_| leader.is_leader());
        self.on(id, async move {
            leader.append_in(LeaderEpoch::NONE, &batch, &context, Acks::All).unwrap();
        });
        self.run(Duration::from_millis(50));
    }

    fn put_with(&mut self, options: BatchOptions, key: u8, value: Option<&[u8]>) {
        let mut builder = BatchBuilder::new(options);
        builder.append(self.clients.clock.wall(), Some(&[key]), value);
        self.append_compacted(builder.build().unwrap(), AppendOrigin::Client);
    }

    fn put(&mut self, key: u8, value: Option<&[u8]>) {
        self.put_with(BatchOptions::default(), key, value);
    }

    fn put_in_transaction(&mut self, key: u8, base_sequence: i32) {
        let options = BatchOptions {
            producer_id: PRODUCER,
            producer_epoch: EPOCH,
            base_sequence,
            transactional: true,
            ..BatchOptions::default()
        };
        self.put_with(options, key, Some(b"value"));
    }

    fn end_transaction(&mut self, committed: bool, epoch: ProducerEpoch) {
        let marker = EndTransactionMarker { committed, coordinator_epoch: 0 };
        let now = self.clients.clock.wall();
        let batch = marker.batch(Offset::ZERO, LeaderEpoch::NONE, now, (PRODUCER, epoch)).unwrap();
        self.append_compacted(batch, AppendOrigin::Coordinator);
    }

    /// Writes the key `z` until each cleaner has had the time to remove all that it may.
    fn keep_compacting(&mut self) {
        for _ in 0..5 {
            self.put(b'z', Some(b"value"));
            self.run(Duration::from_millis(2500));
        }
    }

    fn take_away(&mut self, id: i32) {
        self.end(id);
        self.expect_within(15_000, |world| !world.copied(0).isr.contains(&BrokerId(id)));
    }

    fn bring_back(&mut self, id: i32) {
        self.start(id);
        self.expect_within(30_000, |world| world.copied(0).isr.contains(&BrokerId(id)));
        self.run(Duration::from_secs(1));
    }

    fn contents(&self, id: i32) -> Contents {
        let (replica, mut bytes) = (self.compacted(id), Vec::new());
        replica.with_log(&mut |log| {
            for segment in log.segments() {
                bytes.extend(segment.file().unwrap().read_to_end_at(0, usize::MAX).unwrap());
            }
        });
        let (mut values, mut open, mut removable) = (SortedMap::new(), Vec::new(), 0);
        for batch in batches(&bytes).map(Result::unwrap) {
            let is_stable = batch.header().base_offset < replica.offsets().last_stable;
            if let Some((marker, _)) = EndTransactionMarker::from_batch(&batch) {
                removable += 1;
                values.extend(open.drain(..).filter(|_| marker.committed && is_stable));
                continue;
            }
            for record in batch.records().unwrap().map(Result::unwrap) {
                let (key, has_value) = (char::from(record.key.unwrap()[0]), record.value.is_some());
                removable += usize::from(!has_value);
                if batch.header().attributes.is_transactional() {
                    open.push((key, has_value));
                } else if is_stable {
                    values.insert(key, has_value);
                }
            }
        }
        let keys = values.iter().filter(|(_, has_value)| **has_value).map(|(key, _)| *key);
        Contents { keys: keys.collect(), removable }
    }
}

/// Node 3 gets what `before` writes, and misses what `meanwhile` does. After its return all replicas
/// must show these keys, and in the end have so many tombstones and markers.
#[track_caller]
fn with_absence(before: fn(&mut World), meanwhile: fn(&mut World), keys: &str, removable: usize) {
    let mut world = World::idle();
    world.create_compacted(&[1, 2, 3]);
    before(&mut world);
    world.take_away(3);
    meanwhile(&mut world);
    world.keep_compacting();
    world.bring_back(3);
    assert_eq!([1, 2, 3].map(|id| world.contents(id).keys), [keys; 3]);
    world.keep_compacting();
    assert_eq!([1, 2, 3].map(|id| world.contents(id).keys), [keys; 3]);
    assert_eq!([1, 2, 3].map(|id| world.contents(id).removable), [removable; 3]);
}

#[test]
fn a_deleted_key_does_not_return_with_a_replica() {
    with_absence(|it| it.put(b'a', Some(b"value")), |it| it.put(b'a', None), "z", 0);
}

#[test]
fn an_aborted_record_stays_aborted_on_a_replica_that_was_away() {
    let meanwhile = |world: &mut World| {
        world.end_transaction(false, EPOCH);
        world.put_in_transaction(b'b', 1);
        world.end_transaction(true, EPOCH);
    };
    with_absence(|it| it.put_in_transaction(b'a', 0), meanwhile, "bz", 1);
}

#[test]
fn a_transaction_ends_on_a_replica_that_was_away() {
    let meanwhile = |world: &mut World| {
        // In a new epoch, the producer's last batch is not kept for its sequence number.
        world.end_transaction(true, ProducerEpoch(1));
        world.put(b'a', Some(b"newer"));
    };
    with_absence(|it| it.put_in_transaction(b'a', 0), meanwhile, "az", 0);
}

#[test]
fn a_follower_keeps_tombstones_too_and_after_its_restart() {
    let mut world = World::idle();
    world.create_compacted(&[1, 2, 3]);
    world.put(b'a', Some(b"value"));
    world.take_away(3);
    world.put(b'a', None);
    world.keep_compacting();
    world.end(2);
    world.bring_back(2);
    world.keep_compacting();
    assert_eq!([1, 2].map(|id| world.contents(id).removable), [1, 1]);
}

#[test]
fn a_long_log_that_diverges_does_not_count() {
    let mut world = World::idle();
    let (follower, old) = (world.controller(), world.standby());
    let new = old % NODES + 1;
    world.create_compacted(&[old, new, follower]);
    world.put(b'a', Some(b"value"));
    // The old leader returns to the follower, but cannot learn from the new one where to truncate.
    for (other, seconds) in [(new, 300), (follower, 15)] {
        let until = world.now + Duration::from_secs(seconds);
        world.network.cut(old, other, until);
        world.network.cut(other, old, until);
    }
    (0..20).for_each(|_| world.put(b'b', Some(b"never committed")));
    world.run(Duration::from_secs(15));
    world.expect_within(30_000, |it| it.copied(0).leader == Some(BrokerId(new)));
    world.expect_within(30_000, |it| !it.is_fenced(old));
    world.put(b'a', None);
    world.keep_compacting();
    let [longer, shorter] = [old, follower].map(|id| world.compacted(id).offsets().log_end);
    assert!(longer > shorter);
    assert_eq!(world.contents(follower).removable, 1);
}

#[test]
fn a_replica_holds_tombstones_back_as_long_as_it_is_assigned() {
    for first in [&[1][..], &[1, 2]] {
        let mut world = World::idle();
        world.create_compacted(first);
        world.end(3);
        world.put(b'a', None);
        world.keep_compacting();
        assert_eq!(world.contents(1).removable, 0);

        world.assign_compacted(&[first, &[3]].concat());
        world.put(b'b', None);
        world.keep_compacting();
        assert_eq!(world.contents(1).removable, 1);
        assert_eq!(world.compacted(1).figures().held_back, 1);

        world.assign_compacted(first);
        world.run(Duration::from_secs(5));
        assert_eq!(world.compacted(1).figures().held_back, 0, "without new records");
        world.keep_compacting();
        assert_eq!(world.contents(1).removable, 0);
    }
}

#[test]
fn a_response_from_before_a_change_of_the_replicas_does_not_count() {
    let changes: [fn(&mut World); 2] = [|it| it.assign_compacted(&[1, 2, 3]), |it| it.take_away(2)];
    for change in changes {
        let mut world = World::idle();
        world.create_compacted(&[1, 2]);
        world.put(b'a', None);
        let leader = world.compacted(1);
        let query = leader.query_replicas().unwrap();
        assert!(leader.replicas_responded(&query, true));
        change(&mut world);
        world.run(Duration::from_secs(1));
        assert!(!leader.replicas_responded(&query, true));
        leader.with_log(&mut |log| assert_eq!(log.marks().replicated_end(), Offset::ZERO));
    }
}

#[test]
fn compaction_on_demand_asks_the_other_replicas() {
    let mut world = World::new(0, Planted::Nothing);
    let settings = [("ottla.faults.enable", "true"), ("log.cleaner.enable", "false")];
    world.deployment.settings.extend(settings.map(|(key, value)| (key.into(), value.into())));
    world.start_nodes();
    world.create_compacted(&[1, 2, 3]);
    let delete_and_compact = |world: &mut World| {
        world.put(b'a', None);
        for _ in 0..2 {
            let faults = ottla_broker::faults::faults_of(&world.parts(1)).unwrap();
            world.on(1, async move { faults.run_compaction(Some(TOPIC)).await }).unwrap();
            world.run(Duration::from_millis(1100));
        }
        world.contents(1).removable
    };
    assert_eq!(delete_and_compact(&mut world), 0);
    world.take_away(3);
    assert_eq!(delete_and_compact(&mut world), 1);
}
