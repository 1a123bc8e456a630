//! All partitions that have a replica on this broker, by name and by topic id.
//!
//! Reads take no lock: the maps are immutable and replaced as a whole, and share what has not
//! changed. Only deltas of the cluster's image change them: logs are created, led, followed and
//! deleted as the metadata log says.

use std::cell::LazyCell;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_metadata::cluster::{
    ChangedPartition, ClusterDelta, ClusterImage, LeaderRecoveryState, PartitionRegistration,
    ResourceType, SharedMap, Topic,
};
use ottla_storage::log::{LogConfig, LogError};
use ottla_storage::log_manager::{DirectoryChoice, LogHolder, LogStore};
use ottla_system::sys::clock::Clock;
use ottla_system::sys::removal::Order;
use ottla_types::{BrokerId, TopicId, TopicPartition, directory};
use parking_lot::Mutex;

use super::replicas::{ActiveBrokers, Assignment};
use super::role::Leadership;
use super::traffic::Traffic;
use super::{Partition, PartitionFigures};

/// Returns the current settings for the logs of a topic.
pub type LogConfigs = dyn Fn(&ClusterImage, &str) -> Arc<LogConfig> + Send + Sync;

/// What the table uses of the broker.
pub struct Surroundings {
    /// This broker.
    pub local: BrokerId,
    /// Creates and deletes logs.
    pub store: Arc<LogStore>,
    /// Returns the settings of topics.
    pub log_configs: Box<LogConfigs>,
    /// `replica.lag.time.max.ms`.
    pub max_lag: Duration,
    /// The clock.
    pub clock: Arc<dyn Clock>,
}

/// The partitions of this broker.
pub struct PartitionTable {
    surroundings: Surroundings,
    topics: ArcSwap<Topics>,
    /// The brokers that can be in sync. Held while a delta is applied.
    active: Mutex<ActiveBrokers>,
}

/// Both maps, replaced together.
#[derive(Clone, Debug, Default)]
struct Topics {
    by_name: SharedMap<Arc<str>, Arc<Replicas>>,
    by_id: SharedMap<TopicId, Arc<Replicas>>,
    /// The traffic of all replicas that are no longer here.
    former_traffic: Traffic,
}

/// The replicas of one topic on this broker, by partition.
#[derive(Clone, Debug)]
struct Replicas {
    name: Arc<str>,
    id: TopicId,
    partitions: Vec<Hosted>,
    /// The traffic of the topic's replicas that are no longer here.
    former_traffic: Traffic,
}

/// A partition as this broker has it.
#[derive(Clone, Debug, Default)]
enum Hosted {
    /// On other brokers.
    #[default]
    Elsewhere,
    /// On this broker.
    Online(Arc<Partition>),
    /// On this broker, but its log cannot be used.
    Offline,
    /// The same, until another log gives up its folder.
    Waiting,
}

/// Why this broker has no usable replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    /// It has no replica of the partition.
    NotHere,
    /// The replica's log directory has failed.
    Offline,
}

impl std::fmt::Debug for PartitionTable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let topics = self.topics.load().by_name.len();
        f.debug_struct("PartitionTable").field("topics", &topics).finish_non_exhaustive()
    }
}

impl PartitionTable {
    /// A table without partitions.
    pub fn new(surroundings: Surroundings) -> Self {
        Self { surroundings, topics: ArcSwap::default(), active: Mutex::default() }
    }

    /// The partition of that name.
    pub fn get(&self, topic: &str, partition: i32) -> Result<Arc<Partition>, Missing> {
        find(self.topics.load().by_name.get(topic), partition)
    }

    /// The partition of the topic with that id.
    pub fn get_by_id(&self, topic: TopicId, partition: i32) -> Result<Arc<Partition>, Missing> {
        find(self.topics.load().by_id.get(&topic), partition)
    }

    /// All partitions whose log can be used.
    pub fn online(&self) -> Vec<Arc<Partition>> {
        let topics = self.topics.load();
        let partitions = topics.by_name.values().flat_map(|topic| &topic.partitions);
        partitions.filter_map(Hosted::online).map(Arc::clone).collect()
    }

    /// Number of partitions with a replica here: usable ones, and those whose log cannot be used.
    pub fn count(&self) -> (usize, usize) {
        let topics = self.topics.load();
        let (mut online, mut offline) = (0, 0);
        for hosted in topics.by_name.values().flat_map(|topic| &topic.partitions) {
            match hosted {
                Hosted::Elsewhere => {}
                Hosted::Online(_) => online += 1,
                Hosted::Offline | Hosted::Waiting => offline += 1,
            }
        }
        (online, offline)
    }

    /// The metrics of all partitions that are online.
    pub fn figures(&self) -> Vec<PartitionFigures> {
        let topics = self.topics.load();
        let partitions = topics.by_name.values().flat_map(|topic| &topic.partitions);
        partitions.filter_map(Hosted::online).map(|partition| partition.figures()).collect()
    }

    /// The traffic of partitions that have been deleted since the start.
    pub fn deleted_traffic(&self) -> Traffic {
        self.topics.load().former_traffic
    }

    /// The traffic since the start: in all, and of each topic that has or had a replica here. No
    /// count falls when a replica leaves, which Prometheus would take for a restart.
    pub fn traffic(&self) -> (Traffic, Vec<(Arc<str>, Traffic)>) {
        let topics = self.topics.load();
        let (mut all, mut by_topic) = (topics.former_traffic, Vec::new());
        for topic in topics.by_name.values() {
            let mut traffic = topic.traffic();
            all += traffic;
            traffic += topic.former_traffic;
            let is_here = topic.partitions.iter().any(|hosted| hosted.online().is_some());
            if is_here || traffic != Traffic::default() {
                by_topic.push((Arc::clone(&topic.name), traffic));
            }
        }
        (all, by_topic)
    }

    /// Applies the changes between two images. If something fails for a partition, this is logged
    /// and the partition goes offline; the others are not affected.
    pub fn apply(&self, delta: &ClusterDelta, image: &ClusterImage) {
        let mut active = self.active.lock();
        if !delta.brokers.is_empty() {
            *active = active_brokers(image);
        }
        let mut topics = Topics::clone(&self.topics.load());
        if topics.by_name.is_empty() {
            self.leave_unassigned(image);
        }
        self.delete_topics(&mut topics, &delta.deleted_topics);
        self.delete_moved_away(&topics, &delta.changed_partitions);
        for of_topic in delta.changed_partitions.chunk_by(|a, b| a.topic_id == b.topic_id) {
            let Some(ChangedPartition { topic, topic_id, .. }) = of_topic.first() else { continue };
            let config = LazyCell::new(|| self.log_config(image, topic));
            let hosted = of_topic.iter().map(|change| {
                let active = with_online_replica(&active, image, &change.after);
                let hosted = self.change(&topics, change, &active, || Arc::clone(&config));
                (change.partition, hosted)
            });
            let hosted = hosted.collect();
            topics.put(topic, *topic_id, hosted);
        }
        let topics = Arc::new(topics);
        self.topics.store(Arc::clone(&topics));
        if !delta.brokers.is_empty() {
            let partitions = topics.by_name.values().flat_map(|topic| &topic.partitions);
            for partition in partitions.filter_map(Hosted::online) {
                let name = partition.name();
                if let Some(registration) = image.partition(&name.topic, name.partition) {
                    if delta.brokers.iter().any(|(id, _)| registration.replicas.contains(id)) {
                        partition.reset_replicated_end(registration.replicas.len());
                    }
                    partition.set_active_brokers(&with_online_replica(
                        &active,
                        image,
                        registration,
                    ));
                }
            }
        }
        self.reconfigure(delta, image);
    }

    /// Waits until a log has given up its folder. Returns a delta that tries again to create the
    /// replicas that wait for one. `image` is the one that was applied last.
    pub async fn next_retry(self: Arc<Self>, image: Arc<ClusterImage>) -> ClusterDelta {
        self.surroundings.store.name_freed().await;
        let mut delta = ClusterDelta::default();
        for topic in self.topics.load().by_name.values() {
            for (partition, hosted) in (0..).zip(&topic.partitions) {
                if matches!(hosted, Hosted::Waiting)
                    && let Some(registration) = image.partition(&topic.name, partition)
                {
                    delta.changed_partitions.push(ChangedPartition {
                        topic: Arc::clone(&topic.name),
                        topic_id: topic.id,
                        partition,
                        before: None,
                        after: Arc::new(PartitionRegistration::clone(registration)),
                    });
                }
            }
        }
        delta
    }

    /// The logs were loaded by older metadata than the first that are applied.
    fn leave_unassigned(&self, image: &ClusterImage) {
        let Surroundings { local, store, .. } = &self.surroundings;
        let is_assigned = |name: &TopicPartition| {
            image
                .partition(&name.topic, name.partition)
                .is_some_and(|it| it.replicas.contains(local))
        };
        if let Err(error) = store.set_aside_untaken(is_assigned) {
            tracing::error!(%error, "cannot set aside logs of removed partitions");
        }
    }

    fn delete_topics(&self, topics: &mut Topics, deleted: &[Arc<Topic>]) {
        let here = deleted.iter().filter_map(|topic| topics.by_id.get(&topic.id).map(Arc::clone));
        let here: Vec<_> = here.collect();
        self.delete(
            here.iter().flat_map(|topic| &topic.partitions).filter_map(Hosted::online),
            Order::TopicDeleted,
        );
        here.iter().for_each(|replicas| topics.remove(replicas));
    }

    fn delete_moved_away(&self, topics: &Topics, changes: &[ChangedPartition]) {
        let local = self.surroundings.local;
        let elsewhere = changes.iter().filter(|change| !change.after.replicas.contains(&local));
        self.delete(elsewhere.filter_map(|change| topics.online(change)), Order::ReplicaMoved);
    }

    fn log_config(&self, image: &ClusterImage, topic: &str) -> Arc<LogConfig> {
        (self.surroundings.log_configs)(image, topic)
    }

    fn change(
        &self,
        topics: &Topics,
        change: &ChangedPartition,
        active: &ActiveBrokers,
        config: impl Fn() -> Arc<LogConfig>,
    ) -> Hosted {
        if !change.after.replicas.contains(&self.surroundings.local) {
            return Hosted::Elsewhere;
        }
        let name = TopicPartition::new(Arc::clone(&change.topic), change.partition);
        let existing = topics.online(change).map(Arc::clone);
        match self.host(existing, &name, change, active, config) {
            Ok(partition) => Hosted::Online(partition),
            Err(LogError::Offline { .. }) => {
                tracing::error!(
                    "The log of {name} may be in a log directory that is offline. Repair the \
                     directory, or give up its logs by removing it from log.dirs, and restart"
                );
                Hosted::Offline
            }
            Err(error @ LogError::NameTaken { .. }) => {
                if !matches!(topics.hosted(change), Some(Hosted::Waiting)) {
                    tracing::warn!(partition = %name, %error, "cannot open the partition's log yet");
                }
                Hosted::Waiting
            }
            Err(error) => {
                tracing::error!(partition = %name, %error, "cannot open the partition's log");
                Hosted::Offline
            }
        }
    }

    fn host(
        &self,
        existing: Option<Arc<Partition>>,
        name: &TopicPartition,
        change: &ChangedPartition,
        active: &ActiveBrokers,
        config: impl Fn() -> Arc<LogConfig>,
    ) -> Result<Arc<Partition>, LogError> {
        let after = &change.after;
        let has_same_logs = existing.is_some()
            && change.before.as_ref().is_some_and(|before| {
                (before.leader_epoch, &before.replicas, &before.directories)
                    == (after.leader_epoch, &after.replicas, &after.directories)
            });
        let partition = match existing {
            Some(partition) => partition,
            None => {
                let Surroundings { local, store, clock, .. } = &self.surroundings;
                let place = place(&change.after, *local, store.all_online());
                let log = store.open_log(name, change.topic_id, config(), place)?;
                let clock = Arc::clone(clock);
                let partition = Partition::new(name.clone(), *local, clock, log);
                let holder: Arc<dyn LogHolder> = partition.clone();
                store.attach(name, Arc::downgrade(&holder));
                partition
            }
        };
        if !has_same_logs {
            partition.reset_replicated_end(after.replicas.len());
        }
        let leadership =
            leadership(&change.after, partition.local, active, self.surroundings.max_lag);
        partition.lead_or_follow(&leadership)?;
        Ok(partition)
    }

    /// Ends replicas and deletes their logs. Each call rewrites the checkpoints of all other logs, so
    /// it should get as many as possible.
    fn delete<'p>(&self, partitions: impl Iterator<Item = &'p Arc<Partition>>, why: Order) {
        let names: Vec<_> = partitions
            .map(|partition| {
                partition.retire();
                partition.name().clone()
            })
            .collect();
        if let Err(error) = self.surroundings.store.delete(&names, why) {
            tracing::error!(%error, "cannot delete logs of deleted partitions");
        }
    }

    /// Passes changed settings to logs: those of a topic, or those of the broker, which are the
    /// defaults of all topics.
    fn reconfigure(&self, delta: &ClusterDelta, image: &ClusterImage) {
        let topics = self.topics.load();
        let give = |topic: &Replicas| {
            let config = self.log_config(image, &topic.name);
            for partition in topic.partitions.iter().filter_map(Hosted::online) {
                partition.set_config(Arc::clone(&config));
            }
        };
        if delta.configs.iter().any(|resource| resource.kind == ResourceType::Broker) {
            topics.by_name.values().for_each(|topic| give(topic));
            return;
        }
        for resource in &delta.configs {
            if resource.kind == ResourceType::Topic
                && let Some(topic) = topics.by_name.get(&resource.name)
            {
                give(topic);
            }
        }
    }
}

impl Hosted {
    fn online(&self) -> Option<&Arc<Partition>> {
        match self {
            Self::Online(partition) => Some(partition),
            Self::Elsewhere | Self::Offline | Self::Waiting => None,
        }
    }
}

impl Replicas {
    fn at(&self, partition: i32) -> Option<&Hosted> {
        self.partitions.get(usize::try_from(partition).ok()?)
    }

    /// The traffic of the replicas that are here now.
    fn traffic(&self) -> Traffic {
        let mut sum = Traffic::default();
        for partition in self.partitions.iter().filter_map(Hosted::online) {
            sum += partition.traffic.now();
        }
        sum
    }
}

impl Topics {
    fn online(&self, change: &ChangedPartition) -> Option<&Arc<Partition>> {
        self.hosted(change)?.online()
    }

    fn hosted(&self, change: &ChangedPartition) -> Option<&Hosted> {
        self.by_id.get(&change.topic_id)?.at(change.partition)
    }

    fn put(&mut self, name: &Arc<str>, id: TopicId, changed: Vec<(i32, Hosted)>) {
        let mut replicas = match self.by_id.get(&id) {
            Some(replicas) => Replicas::clone(replicas),
            None => Replicas {
                name: Arc::clone(name),
                id,
                partitions: Vec::new(),
                former_traffic: Traffic::default(),
            },
        };
        for (partition, hosted) in changed {
            let Ok(index) = usize::try_from(partition) else { continue };
            if replicas.partitions.len() <= index {
                replicas.partitions.resize_with(index + 1, Hosted::default);
            }
            if let (Some(leaving), None) = (replicas.partitions[index].online(), hosted.online()) {
                let traffic = leaving.traffic.now();
                replicas.former_traffic += traffic;
                self.former_traffic += traffic;
            }
            replicas.partitions[index] = hosted;
        }
        let replicas = Arc::new(replicas);
        self.by_name.insert(Arc::clone(name), Arc::clone(&replicas));
        self.by_id.insert(id, replicas);
    }

    fn remove(&mut self, replicas: &Replicas) {
        self.former_traffic += replicas.traffic();
        self.by_id.remove(&replicas.id);
        // The name may belong to a new topic by now.
        if self.by_name.get(&replicas.name).is_some_and(|named| named.id == replicas.id) {
            self.by_name.remove(&replicas.name);
        }
    }
}

fn find(topic: Option<&Arc<Replicas>>, partition: i32) -> Result<Arc<Partition>, Missing> {
    match topic.and_then(|topic| topic.at(partition)) {
        Some(Hosted::Online(partition)) => Ok(Arc::clone(partition)),
        Some(Hosted::Offline | Hosted::Waiting) => Err(Missing::Offline),
        Some(Hosted::Elsewhere) | None => Err(Missing::NotHere),
    }
}

/// Where a replica's log can be created. If a directory is missing that may contain the log, there
/// must be no other one elsewhere: when the directory returns, the log that the controller does not
/// know is set aside. A replica that can lead always has a log. An empty one in its place would count
/// as that one, and acknowledged records would be lost. Logs that are gone for good have been
/// reported by now (`node/lost_replicas/`), and have no known directory.
fn place(
    registration: &PartitionRegistration,
    local: BrokerId,
    all_there: bool,
) -> DirectoryChoice {
    let known = registration.directory_of(local).unwrap_or(directory::UNASSIGNED);
    // Without replicas in sync, an eligible one leads, or else the last leader (KIP-966).
    let PartitionRegistration { isr, elr, last_known_elr, .. } = registration;
    let can_lead = [isr, elr, last_known_elr].iter().any(|replicas| replicas.contains(&local));
    let can_lead = can_lead && !registration.is_lost(local);
    let is_known = !directory::is_reserved(known);
    // The directory may be unknown, but a partition that is not new has one.
    let may_be_offline = !all_there && (is_known || can_lead && registration.partition_epoch > 0);
    if may_be_offline || can_lead && is_known {
        DirectoryChoice::Require(known)
    } else {
        DirectoryChoice::Prefer(known)
    }
}

fn active_brokers(image: &ClusterImage) -> ActiveBrokers {
    let active = image.brokers.values().filter(|broker| broker.is_active());
    Arc::new(active.map(|broker| (broker.id, broker.epoch)).collect())
}

/// The active brokers without those whose replica of this partition is offline. The controller keeps
/// such a replica out of the ISR, so the leader must not wait for it.
fn with_online_replica(
    active: &ActiveBrokers,
    image: &ClusterImage,
    registration: &PartitionRegistration,
) -> ActiveBrokers {
    let mut online = Arc::clone(active);
    for (id, directory) in registration.replicas.iter().zip(&registration.directories) {
        if image.broker(*id).is_some_and(|broker| !broker.has_online_directory(*directory)) {
            Arc::make_mut(&mut online).remove(id);
        }
    }
    online
}

fn leadership(
    registration: &PartitionRegistration,
    local: BrokerId,
    active: &ActiveBrokers,
    max_lag: Duration,
) -> Leadership {
    Leadership {
        leader: registration.leader,
        leader_epoch: registration.leader_epoch,
        partition_epoch: registration.partition_epoch,
        assignment: Assignment {
            replicas: registration.replicas.clone(),
            isr: registration.isr.clone(),
            active: Arc::clone(active),
        },
        max_lag,
        is_unclean: registration.leader_recovery_state == LeaderRecoveryState::Recovering,
        missed_unclean_election: registration.isr_history.missed_unclean_election(local),
    }
}

#[cfg(test)]
mod tests {
    use ottla_storage::log_manager::StoreOptions;
    use ottla_storage::log_manager::meta_properties::MetaProperties;
    use ottla_system::sys::clock::ManualClock;
    use ottla_system::sys::memory_disk::MemoryDisk;
    use ottla_system::sys::random::Random;
    use ottla_types::{DirectoryId, Timestamp};

    use super::*;

    const LOCAL: BrokerId = BrokerId(1);

    fn table(disk: &MemoryDisk) -> PartitionTable {
        let (path, disk) = (std::path::Path::new("/data"), disk.shared());
        let clock = ManualClock::starting_at(Timestamp(0));
        let identity =
            MetaProperties { cluster_id: "c".into(), node_id: LOCAL, directory_id: None };
        disk.create_dir_all(path).unwrap();
        identity.write(&*disk, path).unwrap();
        let store = LogStore::open(StoreOptions {
            disk,
            clock: clock.clone(),
            random: Random::from_seed(1),
            log_dirs: vec![path.to_owned()],
            metadata_log_dir: path.to_owned(),
            node_id: LOCAL,
            recovery_threads_per_dir: 1,
            producer_expiration_ms: 0,
            open_files: 4,
        });
        PartitionTable::new(Surroundings {
            local: LOCAL,
            store: Arc::new(store.unwrap()),
            log_configs: Box::new(|_, _| Arc::default()),
            max_lag: Duration::ZERO,
            clock,
        })
    }

    /// So many topics with one replica, on this broker.
    fn image(topics: u128, broker: BrokerId) -> ClusterImage {
        let partition = PartitionRegistration { replicas: vec![broker], ..Default::default() };
        let topic = |number: u128| {
            let name: Arc<str> = format!("t{number}").into();
            let (id, partitions) =
                (TopicId::from_u128(1000 + number), vec![Arc::new(partition.clone())]);
            (Arc::clone(&name), Arc::new(Topic { name, id, partitions }))
        };
        let mut image = ClusterImage::empty("c");
        image.topics = (0..topics).map(topic).collect();
        image
    }

    #[test]
    fn many_replicas_leave_with_as_few_syncs_as_one() {
        let syncs = |topics, after: &ClusterImage| {
            let (disk, before) = (MemoryDisk::new(), image(topics, LOCAL));
            let table = table(&disk);
            table.apply(&ClusterDelta::between(&ClusterImage::empty("c"), &before), &before);
            assert_eq!(table.online().len() as u128, topics);
            let synced = disk.syncs();
            table.apply(&ClusterDelta::between(&before, after), after);
            assert_eq!(table.count(), (0, 0));
            assert_eq!(table.surroundings.store.directories()[0].log_count(), 0);
            disk.syncs() - synced
        };
        let (deleted, moved) = (image(0, LOCAL), image(50, BrokerId(2)));
        assert_eq!(syncs(50, &deleted), syncs(1, &deleted));
        assert_eq!(syncs(50, &moved), syncs(1, &moved));
    }

    #[test]
    fn no_second_log_is_created_while_the_first_one_may_be_missing() {
        let (here, known) = (BrokerId(1), DirectoryId::from_u128(0xd001));
        let waits = |directory, all_there, change: fn(&mut PartitionRegistration)| {
            let mut registration = PartitionRegistration {
                replicas: vec![here, BrokerId(2)],
                directories: vec![directory; 2],
                isr: vec![BrokerId(2)],
                partition_epoch: 7,
                ..PartitionRegistration::default()
            };
            change(&mut registration);
            place(&registration, here, all_there) == DirectoryChoice::Require(directory)
        };
        assert!(!waits(known, true, |_| ()), "its disk was replaced, and other replicas lead");
        assert!(waits(known, false, |_| ()));
        assert!(!waits(directory::UNASSIGNED, false, |_| ()), "a new replica");
        let can_lead: [fn(&mut PartitionRegistration); 3] = [
            |partition| partition.isr.push(BrokerId(1)),
            |partition| partition.elr.push(BrokerId(1)),
            |partition| partition.last_known_elr.push(BrokerId(1)),
        ];
        for change in can_lead {
            assert!(waits(known, true, change) && waits(directory::UNASSIGNED, false, change));
            assert!(!waits(directory::UNASSIGNED, true, change));
        }
    }
}
