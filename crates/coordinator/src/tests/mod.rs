//! Shards during changes of leadership, with a disk in memory and a clock that the tests control.

mod batches;
mod buffer;
mod modern;
mod replay;
mod uncommitted;

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::cluster::{ClusterDelta, ClusterImage, PartitionRegistration, Topic};
use ottla_metadata::replicated::{Journal as _, TypedCommand};
use ottla_partition::table::PartitionTable;
use ottla_partition::{FetchingReplica, LeaderOffset, Position};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_storage::log::LogConfig;
use ottla_system::sys::clock::{ManualClock, sleep, within};
use ottla_system::sys::memory_disk::MemoryDisk;
use ottla_types::{BrokerId, LeaderEpoch, Offset, Timestamp, TopicId};
use uuid::Uuid;

use super::group::GroupMachine;
use super::group::command::{
    Commit, FetchOffsets, FetchStableOffsets, Heartbeat, Identity, Join, List, PartitionCommit,
    Sync, TopicsDeleted, WantedOffset,
};
use super::group::consumer::ConsumerHeartbeat;
use super::group::records::GroupRecord;
use super::journal::ShardJournal;
use super::shards::{ShardState, handle_of};
pub use super::testing::*;
use super::*;

const SESSION: Duration = Duration::from_secs(10);
#[test]
fn requests_wait_until_a_shard_is_loaded() {
    let refused = |state, leads| handle_of::<GroupMachine>(state, leads).err();
    let loading = Some(ErrorCode::CoordinatorLoadInProgress);
    assert_eq!(refused(Some(ShardState::Loading), true), loading);
    assert_eq!(refused(None, true), loading);
    let not_here = Some(ErrorCode::NotCoordinator);
    assert_eq!(refused(None, false), not_here);
    assert_eq!(refused(Some(ShardState::Failed), true), not_here);
}

#[test]
fn keys_hash_as_in_java() {
    assert_eq!(shard_of("", 50), Some(0));
    assert_eq!(shard_of("a", 50), Some(97 % 50));
    // The hash of "polygenelubricants" is -2^31.
    assert_eq!(shard_of("polygenelubricants", 50), Some(0));
    assert_eq!(shard_of("my-group", 50), Some(1_906_497_762 % 50));
    assert_eq!(shard_of("any", 0), None);
}

/// A broker that leads the only partition of `__consumer_offsets`.
pub struct Site {
    disk: MemoryDisk,
    clock: Arc<ManualClock>,
    log_config: LogConfig,
    table: PartitionTable,
    coordinator: GroupCoordinator,
    image: ClusterImage,
}

/// A client that commits for a group without being its member.
pub fn outsider(group: &str) -> Identity {
    Identity { group: group.into(), member: "".into(), instance: None, generation: -1 }
}

/// A commit for partition 0 of the topic `t`.
pub fn commit_of(identity: &Identity, topic_id: Uuid, offset: i64) -> Commit {
    let offset = PartitionCommit {
        topic: "t".into(),
        topic_id,
        partition: 0,
        offset: Offset(offset),
        leader_epoch: LeaderEpoch::NONE,
        metadata: "".into(),
    };
    Commit { identity: identity.clone(), offsets: vec![offset], retention: None, version: 8 }
}

/// A member of the consumer group `g` that subscribes to the topic `t`.
fn consumer_request(member: &str, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch,
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

pub fn consumer_heartbeat(member: &str, epoch: i32) -> ConsumerHeartbeat {
    let request = consumer_request(member, epoch);
    let heartbeat = ottla_groups::consumer::Heartbeat::new(&request, 1, Default::default());
    ConsumerHeartbeat { group: "g".into(), heartbeat: heartbeat.unwrap() }
}

impl Site {
    async fn new() -> Self {
        Self::with_logs(LogConfig::default()).await
    }

    /// A site whose logs have these settings.
    async fn with_logs(log_config: LogConfig) -> Self {
        let disk = formatted_disk();
        let clock = ManualClock::starting_at(Timestamp(1_000_000));
        let (table, coordinator) = open_logs(&disk, &clock, &log_config);
        let image = ClusterImage::empty("cluster");
        let mut site = Self { disk, clock, log_config, table, coordinator, image };
        site.lead(1, 0).await;
        site
    }

    /// Applies an image in which this broker leads the topic's partition with this epoch, and waits
    /// until the shard is loaded.
    async fn lead(&mut self, topic: u128, epoch: i32) {
        let registration = PartitionRegistration {
            replicas: vec![ME],
            directories: vec![DIRECTORY],
            isr: vec![ME],
            leader: Some(ME),
            leader_epoch: LeaderEpoch(epoch),
            partition_epoch: epoch,
            ..Default::default()
        };
        self.apply(topic, registration).await;
    }

    /// Applies an image with this partition, and waits until its shard is loaded.
    async fn apply(&mut self, topic: u128, registration: PartitionRegistration) {
        let (name, id) = (Arc::<str>::from(GROUP_TOPIC), TopicId::from_u128(topic));
        let topic = Topic { name: name.clone(), id, partitions: vec![Arc::new(registration)] };
        let mut image = self.image.clone();
        image.offset += 1;
        image.topics.insert(name.clone(), Arc::new(topic));
        image.topic_names = Default::default();
        image.topic_names.insert(id, name);
        self.table.apply(&ClusterDelta::between(&self.image, &image), &image);
        self.coordinator.apply(&image, &self.table);
        self.coordinator.loaded(&image, "g").await;
        self.image = image;
    }

    async fn ask<C: TypedCommand<GroupMachine>>(&self, command: C) -> C::Answer {
        self.coordinator.submit(&self.image, "g", command).await.unwrap()
    }

    async fn join(&self) -> Identity {
        let join = Join {
            group: "g".into(),
            member: "".into(),
            fresh_id: Uuid::from_u128(1),
            instance: None,
            client_id: "c".into(),
            client_host: "/127.0.0.1".into(),
            rebalance_timeout: SESSION,
            session_timeout: SESSION,
            protocol_type: "consumer".into(),
            protocols: vec![("range".into(), bytes::Bytes::new())],
            member_id_required: false,
            reason: None,
            can_skip_assignment: false,
        };
        let joining = self.ask(join);
        tokio::pin!(joining);
        let joined = loop {
            tokio::select! {
                answer = &mut joining => break answer,
                // The first rebalance of a group is delayed.
                () = sleep(Duration::from_secs(1)) => self.clock.advance(Duration::from_secs(1)),
            }
        };
        let identity = Identity {
            group: "g".into(),
            member: joined.member,
            instance: None,
            generation: joined.generation,
        };
        let sync = Sync {
            identity: identity.clone(),
            protocol_type: None,
            protocol: None,
            assignments: Vec::new(),
        };
        assert_eq!(self.ask(sync).await.error, ErrorCode::None);
        identity
    }

    async fn commit(&self, identity: &Identity) {
        let commit = commit_of(identity, Uuid::nil(), 7);
        assert_eq!(self.ask(commit).await.partitions, [ErrorCode::None]);
    }

    async fn committed(&self) -> Offset {
        let wanted = WantedOffset { topic: "t".into(), topic_id: Uuid::nil(), partition: 0 };
        let command = FetchOffsets { group: "g".into(), partitions: Some(vec![wanted]) };
        self.ask(command).await.unwrap()[0].offset
    }

    /// Advances the clock and timers.
    async fn pass(&self, time: Duration) {
        self.clock.advance(time);
        sleep(time).await;
    }

    async fn groups(&self) -> Vec<String> {
        let listed = self.coordinator.list().await.unwrap();
        listed.iter().map(|listing| listing.group.to_string()).collect()
    }

    /// Advances the clock and timers while the member sends heartbeats.
    async fn live(&self, identity: &Identity, time: Duration) {
        let mut left = time;
        while !left.is_zero() {
            let step = left.min(Duration::from_secs(1));
            self.clock.advance(step);
            sleep(step).await;
            let beat = self.ask(Heartbeat(identity.clone())).await;
            assert_eq!(beat, ErrorCode::None);
            left -= step;
        }
    }
}

/// A replaced shard receives no heartbeats. If it continued, it would expire the group's member and
/// its offsets, and write that to the log of the next shard.
#[tokio::test(start_paused = true)]
async fn a_group_survives_new_epochs_of_the_same_leader() {
    let mut site = Site::new().await;
    let member = site.join().await;
    site.commit(&member).await;
    for epoch in 1..4 {
        site.lead(1, epoch).await;
        site.live(&member, SESSION + RETENTION * 2).await;
        assert_eq!(site.committed().await, Offset(7));
    }
}

/// Both topics have leader epoch 0, and a single image replaces one by the other.
#[tokio::test(start_paused = true)]
async fn a_topic_that_is_created_again_has_a_new_shard() {
    let mut site = Site::new().await;
    let member = site.join().await;
    site.commit(&member).await;
    site.lead(2, 0).await;
    assert_eq!(site.committed().await, Offset::NONE);
    let member = site.join().await;
    site.commit(&member).await;
    assert_eq!(site.committed().await, Offset(7));
}

#[tokio::test(start_paused = true)]
async fn committed_records_count_although_the_isr_shrinks_before_the_shard_notices() {
    let logs = LogConfig { min_insync_replicas: 2, ..LogConfig::default() };
    let mut site = Site::with_logs(logs).await;
    let second = BrokerId(2);
    let both = PartitionRegistration {
        replicas: vec![ME, second],
        directories: vec![DIRECTORY; 2],
        isr: vec![ME, second],
        leader: Some(ME),
        leader_epoch: LeaderEpoch(1),
        partition_epoch: 1,
        ..Default::default()
    };
    site.apply(1, both.clone()).await;
    let partition = site.table.get(GROUP_TOPIC, 0).unwrap();
    let end = LeaderOffset { epoch: LeaderEpoch(1), offset: Offset::ZERO };
    let mut journal = ShardJournal::new(partition.clone(), end, site.clock.clone());
    let mut committed = journal.committed();
    journal.append(&[GroupRecord::Group { group: "g".into(), value: None }], false).await.unwrap();
    // The journal begins to wait.
    tokio::task::yield_now().await;
    let fetched = Position {
        fetch_offset: Offset(1),
        current_leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start: Offset::ZERO,
    };
    let follower = FetchingReplica { broker: second, broker_epoch: -1 };
    partition.follower_fetched(follower, &fetched, &partition.offsets()).unwrap();
    site.apply(1, PartitionRegistration { isr: vec![ME], partition_epoch: 2, ..both }).await;
    let noticed = within(SESSION, committed.wait_for(|end| *end == Offset(1))).await;
    assert!(noticed.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_missed_the_deletion_of_a_topic_removes_its_offsets() {
    let former = Uuid::from_u128(76);
    for (topic_id, left) in
        [(TOPIC_ID, Offset(7)), (Uuid::nil(), Offset(7)), (former, Offset::NONE)]
    {
        let mut site = Site::new().await;
        let commit = commit_of(&outsider("g"), topic_id, 7);
        site.ask(commit.clone()).await;
        site.lead(1, 1).await;
        site.pass(Duration::from_millis(1)).await;
        assert_eq!(site.committed().await, left, "after loading");
        site.ask(commit).await;
        site.pass(config().offsets_retention_check_interval * 2).await;
        assert_eq!(site.committed().await, left, "after the periodic check");
    }
}
