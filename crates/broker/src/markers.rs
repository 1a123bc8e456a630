//! Writes transaction markers, which end a transaction in each partition that it wrote to.

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::group::command as group;
use ottla_coordinator::transaction::command::{Markers, MarkersWritten};
use ottla_coordinator::transaction::state::ProducerIdAndEpoch;
use ottla_coordinator::transaction::{TRANSACTION_TOPIC, TransactionMachine};
use ottla_coordinator::{GROUP_TOPIC, GroupCoordinator, ShardHandle, shard_of};
use ottla_metadata::cluster::ClusterImage;
use ottla_partition::table::PartitionTable;
use ottla_partition::{LeaderOffset, Partition, WriteBudget};
use ottla_protocol::ErrorCode;
use ottla_records::append_plan::AppendOrigin;
use ottla_records::control::EndTransactionMarker;
use ottla_storage::log::ProducerContext;
use ottla_system::sys::clock::{Clock, sleep, within};
use ottla_system::sys::watch;
use ottla_types::{BrokerId, LeaderEpoch, Offset, SortedMap, Timestamp, TopicPartition};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tracing::{info, warn};

use super::OtherBrokers;
use super::entries::MarkerEntry;
use super::error_code::{commit_error, partition_error};

/// First pause before markers are written again after an error. It doubles each time.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// Longest pause before markers are written again.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// The content of a marker, the same for all partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// The transaction's producer.
    pub producer: ProducerIdAndEpoch,
    /// The outcome, and the epoch of the coordinator.
    pub end: EndTransactionMarker,
    /// `transaction.version`, which determines how the partition checks the epoch.
    pub transaction_version: i16,
}

/// Writes markers to partitions, or has their leaders do it.
#[derive(Debug)]
pub struct MarkerWriter {
    /// The leaders of other partitions.
    pub other_brokers: Arc<OtherBrokers>,
    /// The partitions.
    pub partitions: Arc<PartitionTable>,
    /// The groups, whose partitions get markers through their coordinators, because these also
    /// commit or discard the offsets of the transaction.
    pub groups: GroupCoordinator,
    /// The metadata that this broker has applied.
    pub image: watch::Receiver<Arc<ClusterImage>>,
    /// How long a partition can take to commit a marker: `request.timeout.ms`.
    pub timeout: Duration,
    /// For the timestamps of markers.
    pub clock: Arc<dyn Clock>,
}

/// Partitions that need a marker.
struct Due {
    partitions: Vec<TopicPartition>,
    /// The pause if the next attempt fails.
    pause: Duration,
}

impl MarkerWriter {
    /// Has another broker write a marker to partitions that it leads. Returns an error for each, in
    /// the same order.
    async fn write_elsewhere(
        &self,
        image: &ClusterImage,
        marker: &Marker,
        leader: BrokerId,
        partitions: &[TopicPartition],
    ) -> Vec<ErrorCode> {
        let Some(leader) = self.other_brokers.endpoint(image, leader) else {
            return vec![ErrorCode::NetworkException; partitions.len()];
        };
        let entry = |partition| MarkerEntry { marker: *marker, partition };
        let entries = partitions.iter().cloned().map(entry).collect();
        let errors = self.other_brokers.markers.send(leader, entries).await;
        // Without a response it is unknown whether the marker is there, and writing it twice is
        // harmless.
        errors.into_iter().map(|error| error.unwrap_or(ErrorCode::NetworkException)).collect()
    }

    /// Writes a marker to each partition, which this broker must lead, and waits until it is
    /// committed. Returns an error for each, in the same order.
    ///
    /// Concurrent calls that share `budget` append one marker at a time, in the order of the calls.
    pub async fn write(
        &self,
        image: &ClusterImage,
        marker: &Marker,
        partitions: &[TopicPartition],
        budget: &Mutex<WriteBudget>,
    ) -> Vec<ErrorCode> {
        let deadline = self.clock.monotonic() + self.timeout;
        // After a power failure, only their time shows that markers belong to the same transaction.
        let now = self.clock.wall();
        // Append all markers before waiting for the first.
        let mut appended = Vec::with_capacity(partitions.len());
        for partition in partitions {
            appended.push(if *partition.topic == *GROUP_TOPIC {
                None
            } else {
                Some(self.append(marker, now, partition, &mut *budget.lock().await).await)
            });
        }
        let mut errors = vec![ErrorCode::None; partitions.len()];
        // Groups append theirs themselves, and have a time limit of their own.
        for (partition, error) in partitions.iter().zip(&mut errors) {
            if *partition.topic == *GROUP_TOPIC {
                *error = self.end_in_groups(image, marker, partition.partition).await;
            }
        }
        for (appended, error) in appended.into_iter().zip(&mut errors) {
            match appended {
                None => {}
                Some(Err(refused)) => *error = refused,
                Some(Ok((partition, required))) => {
                    let left = deadline.saturating_sub(self.clock.monotonic());
                    *error = commit_error(within(left, partition.committed(required)).await);
                }
            }
        }
        errors
    }

    async fn append(
        &self,
        marker: &Marker,
        now: Timestamp,
        partition: &TopicPartition,
        budget: &mut WriteBudget,
    ) -> Result<(Arc<Partition>, LeaderOffset), ErrorCode> {
        let partition = self.partitions.get(&partition.topic, partition.partition);
        let partition = partition.map_err(|_| ErrorCode::UnknownTopicOrPartition)?;
        let producer = (marker.producer.id, marker.producer.epoch);
        let batch = marker.end.batch(Offset::ZERO, LeaderEpoch::NONE, now, producer);
        let batch = batch.map_err(|_| ErrorCode::UnknownServerError)?;
        let context = ProducerContext {
            transaction_version: marker.transaction_version,
            ..ProducerContext::of(AppendOrigin::Coordinator)
        };
        match partition.append_own_paced(&batch, context, budget).await {
            Ok(appended) => Ok((partition, appended.required)),
            Err(error) => Err(partition_error(&error)),
        }
    }

    async fn end_in_groups(
        &self,
        image: &ClusterImage,
        marker: &Marker,
        partition: i32,
    ) -> ErrorCode {
        if self.partitions.get(GROUP_TOPIC, partition).is_err() {
            return ErrorCode::UnknownTopicOrPartition;
        }
        let command = group::EndTransaction {
            producer: (marker.producer.id, marker.producer.epoch),
            marker: marker.end,
            transaction_version: marker.transaction_version,
        };
        let answer = self.groups.submit_to(image, partition, command).await;
        // The sender addresses partitions, not coordinators.
        answer.unwrap_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Writes all markers of a transaction, and completes it.
    pub async fn finish(
        self: &Arc<Self>,
        markers: Markers,
        coordinator_epoch: LeaderEpoch,
        shard: ShardHandle<TransactionMachine>,
    ) {
        if !self.write_all(&markers, coordinator_epoch).await {
            return;
        }
        let mut pause = FIRST_PAUSE;
        while !self.complete(&markers, &shard).await {
            sleep(pause).await;
            pause = longer(pause);
        }
    }

    /// Writes the markers of a transaction, wherever its partitions are led, and retries until all
    /// are written. Returns false if another coordinator does it.
    async fn write_all(
        self: &Arc<Self>,
        markers: &Markers,
        coordinator_epoch: LeaderEpoch,
    ) -> bool {
        let end = EndTransactionMarker {
            committed: markers.commit,
            coordinator_epoch: coordinator_epoch.0,
        };
        let (producer, transaction_version) = (markers.producer, markers.transaction_version);
        let marker = Marker { producer, end, transaction_version };
        let partitions = markers.partitions.iter().cloned().collect();
        let mut due = Due { partitions, pause: FIRST_PAUSE };
        // One for each leader, so that none waits for the partitions of another.
        let mut attempts = JoinSet::new();
        loop {
            let image = self.image.borrow().clone();
            due.partitions.retain(|partition| {
                !is_deleted(&image, partition, &markers.transactional_id, coordinator_epoch)
            });
            for (leader, partitions) in self.by_leader(&image, due.partitions) {
                let (writer, image) = (Arc::clone(self), Arc::clone(&image));
                let due = Due { partitions, pause: due.pause };
                attempts.spawn(async move { writer.attempt(&image, &marker, leader, due).await });
            }
            due = match attempts.join_next().await {
                None => return true,
                Some(Ok(Some(due))) => due,
                Some(Ok(None)) => {
                    info!(
                        "Another coordinator ends the transaction of {}",
                        markers.transactional_id
                    );
                    return false;
                }
                // It has panicked. The next leader of the shard writes the markers.
                Some(Err(_)) => return false,
            };
        }
    }

    /// The partitions of each other leader, and for `None` those that this broker leads.
    fn by_leader(
        &self,
        image: &ClusterImage,
        partitions: Vec<TopicPartition>,
    ) -> SortedMap<Option<BrokerId>, Vec<TopicPartition>> {
        let mut by_leader: SortedMap<_, Vec<_>> = SortedMap::new();
        for it in partitions {
            let leader = self.other_brokers.other_leader(image, &it.topic, it.partition);
            by_leader.entry(leader).or_default().push(it);
        }
        by_leader
    }

    /// Writes a marker to partitions with the same leader: another broker, or this one. Returns
    /// those that still need it, after a pause. `None` if this coordinator has been replaced.
    async fn attempt(
        &self,
        image: &ClusterImage,
        marker: &Marker,
        leader: Option<BrokerId>,
        Due { partitions, pause }: Due,
    ) -> Option<Due> {
        let errors = match leader {
            Some(leader) => self.write_elsewhere(image, marker, leader, &partitions).await,
            None => self.write(image, marker, &partitions, &Mutex::default()).await,
        };
        if errors.contains(&ErrorCode::TransactionCoordinatorFenced) {
            return None;
        }
        let outcomes = partitions.into_iter().zip(errors);
        let due = outcomes.filter(|(partition, error)| is_due(partition, *error));
        let partitions: Vec<_> = due.map(|(partition, _)| partition).collect();
        if !partitions.is_empty() {
            sleep(pause).await;
        }
        Some(Due { partitions, pause: longer(pause) })
    }

    /// Returns true if the transaction needs no more markers.
    async fn complete(&self, markers: &Markers, shard: &ShardHandle<TransactionMachine>) -> bool {
        let (transactional_id, producer) = (markers.transactional_id.clone(), markers.producer);
        let completed = shard.submit(MarkersWritten { transactional_id, producer }).await;
        match completed {
            Ok(error) => error.is_ok(),
            // The shard has ended. The next leader writes the markers again.
            Err(_) => true,
        }
    }
}

fn longer(pause: Duration) -> Duration {
    (pause * 2).min(LONGEST_PAUSE)
}

/// Whether a partition still needs its marker.
fn is_due(partition: &TopicPartition, error: ErrorCode) -> bool {
    match error {
        ErrorCode::None => false,
        ErrorCode::InvalidProducerEpoch => {
            // A newer epoch of the producer has already ended the transaction there.
            warn!(
                "{partition} refused a transaction marker: a newer producer epoch has already ended the transaction"
            );
            false
        }
        _ => true,
    }
}

/// Whether a partition of a transaction has been deleted. This needs an image that contains the
/// coordinator's leadership. An older one, as during a start, may not contain the topic yet.
fn is_deleted(
    image: &ClusterImage,
    partition: &TopicPartition,
    transactional_id: &str,
    coordinator_epoch: LeaderEpoch,
) -> bool {
    let count = image.topic(TRANSACTION_TOPIC).map_or(0, |topic| topic.partitions.len());
    let shard = shard_of(transactional_id, count);
    let leadership = shard.and_then(|shard| image.partition(TRANSACTION_TOPIC, shard));
    leadership.is_some_and(|leadership| leadership.leader_epoch >= coordinator_epoch)
        && image.partition(&partition.topic, partition.partition).is_none()
}

#[cfg(test)]
mod tests {
    use ottla_coordinator::testing::{DIRECTORY, ME, formatted_disk, open_logs};
    use ottla_metadata::cluster::{ClusterDelta, PartitionRegistration, Topic};
    use ottla_network::client::Tcp;
    use ottla_storage::log::LogConfig;
    use ottla_system::sys::clock::ManualClock;
    use ottla_types::{ProducerEpoch, ProducerId, TopicId};

    use super::*;

    const OTHER: BrokerId = BrokerId(2);

    /// An image with partitions that have replicas on both brokers: name, leader and ISR.
    fn image(offset: i32, partitions: [(&str, BrokerId, &[BrokerId]); 2]) -> Arc<ClusterImage> {
        let mut image = ClusterImage::empty("cluster");
        image.offset = Offset(offset.into());
        for (id, (name, leader, isr)) in (1..).zip(partitions) {
            let registration = PartitionRegistration {
                replicas: vec![ME, OTHER],
                directories: vec![DIRECTORY; 2],
                isr: isr.to_vec(),
                leader: Some(leader),
                leader_epoch: LeaderEpoch(if leader == ME { 1 } else { 0 }),
                partition_epoch: offset,
                ..Default::default()
            };
            let (name, id) = (Arc::<str>::from(name), TopicId::from_u128(id));
            let topic = Topic { name: name.clone(), id, partitions: vec![Arc::new(registration)] };
            image.topics.insert(name.clone(), Arc::new(topic));
            image.topic_names.insert(id, name);
        }
        Arc::new(image)
    }

    /// The other broker is dead. One partition waits for it until it leaves the ISR, and the other
    /// one until it has another leader.
    #[tokio::test(start_paused = true)]
    async fn a_marker_that_is_not_committed_does_not_delay_others() {
        let clock = ManualClock::starting_at(Timestamp(1_000_000));
        let (table, groups) = open_logs(&formatted_disk(), &clock, &LogConfig::default());
        let partitions = Arc::new(table);
        let applied = watch::Sender::new(Arc::new(ClusterImage::empty("cluster")));
        let apply = |image: Arc<ClusterImage>| {
            partitions.apply(&ClusterDelta::between(&applied.borrow(), &image), &image);
            applied.send_replace(image);
        };
        apply(image(1, [("stuck", ME, &[ME, OTHER]), ("moved", OTHER, &[ME, OTHER])]));
        let timeout = Duration::from_secs(30);
        let other_brokers = OtherBrokers::new(ME, "PLAINTEXT".into(), Arc::new(Tcp), timeout);
        let writer = Arc::new(MarkerWriter {
            other_brokers: Arc::new(other_brokers),
            partitions: partitions.clone(),
            groups,
            image: applied.subscribe(),
            timeout,
            clock,
        });
        let markers = Markers {
            transactional_id: "t".into(),
            producer: ProducerIdAndEpoch { id: ProducerId(1), epoch: ProducerEpoch(0) },
            commit: true,
            partitions: Arc::new(["stuck", "moved"].map(|it| TopicPartition::new(it, 0)).into()),
            transaction_version: 2,
        };
        let writing = tokio::spawn(async move { writer.write_all(&markers, LeaderEpoch(0)).await });
        sleep(Duration::from_secs(1)).await;
        let committed = |topic| partitions.get(topic, 0).unwrap().offsets().high_watermark;
        assert_eq!((committed("stuck"), committed("moved")), (Offset(0), Offset(0)));
        apply(image(2, [("stuck", ME, &[ME, OTHER]), ("moved", ME, &[ME])]));
        sleep(LONGEST_PAUSE * 2).await;
        assert_eq!((committed("stuck"), committed("moved")), (Offset(0), Offset(1)));
        apply(image(3, [("stuck", ME, &[ME]), ("moved", ME, &[ME])]));
        assert!(writing.await.unwrap());
        assert_eq!((committed("stuck"), committed("moved")), (Offset(1), Offset(1)));
    }
}
