//! A topic whose replicas the scenarios about disks and throttles fill and watch.

use ottla_metadata::cluster::PartitionRegistration;
use ottla_metadata::controller::CreateTopics;
use ottla_partition::Acks;
use ottla_records::append_plan::AppendOrigin;
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_storage::log::ProducerContext;
use ottla_types::LeaderEpoch;

use super::*;

pub const TOPIC: &str = "copied";

impl World {
    pub(super) fn create_copied(&mut self, partitions: i32, replicas: &[i32], minimum: usize) {
        let ids: Vec<_> = replicas.iter().copied().map(BrokerId).collect();
        let topic = CreateTopic {
            name: TOPIC.to_owned(),
            partitions: -1,
            replication_factor: -1,
            assignments: (0..partitions).map(|partition| (partition, ids.clone())).collect(),
            settings: vec![("min.insync.replicas".to_owned(), Some(minimum.to_string()))],
        };
        let active = self.controller();
        let controller = self.parts(active).controller.clone();
        self.on(active, async move {
            controller.submit(CreateTopics { topics: vec![topic], validate_only: false }).await
        })
        .unwrap();
        let exists = |world: &Self, id| world.parts(id).partitions.get(TOPIC, 0).is_ok();
        self.expect_within(1000, |world| replicas.iter().all(|id| exists(world, *id)));
    }

    pub(super) fn copied(&self, partition: i32) -> PartitionRegistration {
        self.brokers.image().partition(TOPIC, partition).unwrap().clone()
    }

    /// Appends batches of one record of `size` bytes, and waits until they are committed.
    pub(super) fn fill_copied(&mut self, partition: i32, batches: usize, size: usize) {
        self.append_copied(partition, batches, size, true);
    }

    pub(super) fn append_copied(
        &mut self,
        partition: i32,
        batches: usize,
        size: usize,
        awaits_commit: bool,
    ) {
        let leader = self.copied(partition).leader.unwrap().0;
        let parts = self.parts(leader);
        let replica = parts.partitions.get(TOPIC, partition).unwrap();
        self.expect_within(1000, |_| replica.is_leader());
        self.on(leader, async move {
            let mut builder = BatchBuilder::new(BatchOptions::default());
            builder.append(parts.clock.wall(), None, Some(&vec![0; size]));
            let (batch, origin) =
                (builder.build().unwrap(), ProducerContext::of(AppendOrigin::Client));
            let mut last = None;
            for _ in 0..batches {
                last =
                    Some(replica.append_in(LeaderEpoch::NONE, &batch, &origin, Acks::All).unwrap());
            }
            if awaits_commit {
                replica.committed(last.unwrap().required).await.unwrap();
            }
        });
    }
}
