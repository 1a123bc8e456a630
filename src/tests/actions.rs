//! The actions on whole nodes, as clients see them.

use std::sync::Arc;

use ottla_broker::BrokerParts;
use ottla_broker::faults::actions::*;
use ottla_broker::reset::ResetKind;
use ottla_config::Config;
use ottla_network::test_client::Client;
use ottla_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use ottla_protocol::messages::fetch_response::PartitionData as Fetched;
use ottla_protocol::messages::join_group_response::JoinGroupResponse;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_protocol::messages::requests;
use ottla_protocol::messages::streams_group_heartbeat_request::Topology;
use ottla_protocol::messages::sync_group_response::SyncGroupResponse;
use ottla_protocol::{ErrorCode, Records, Request};
use ottla_records::batch_builder::{BatchBuilder, BatchOptions};
use ottla_storage::log_manager::meta_properties::MetaProperties;
use ottla_system::sys::clock::wall_now;
use ottla_system::sys::real_disk::RealDisk;
use ottla_system::testing::attempts;
use ottla_types::{BrokerId, DirectoryId, ProducerEpoch, ProducerId};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::faults::{Effect, FaultError, Rule};
use crate::node::Broker;

pub const UNKNOWN_MEMBER: i16 = 25;
const GROUP_NOT_FOUND: i16 = 69;

/// A node that can be stopped and started.
pub struct Rig {
    broker: Option<Broker>,
    runtime: Runtime,
    config: Config,
    directory: TempDir,
}

impl Rig {
    fn start(topics: &str) -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), &[("ottla.create.topics", topics)])
    }

    pub fn start_in(directory: TempDir, settings: &[(&str, &str)]) -> Self {
        let mut all = vec![
            ("log.dirs", directory.path().to_str().unwrap()),
            ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
            ("offsets.topic.num.partitions", "1"),
            ("transaction.state.log.num.partitions", "1"),
            ("share.coordinator.state.topic.num.partitions", "1"),
            ("group.initial.rebalance.delay.ms", "0"),
            ("group.streams.initial.rebalance.delay.ms", "0"),
        ];
        all.extend_from_slice(settings);
        let (config, runtime) = (Config::from_overrides(&all).unwrap(), Runtime::new().unwrap());
        let mut rig = Self { broker: None, runtime, config, directory };
        rig.restart();
        rig
    }

    /// Starts node 2, which is only a broker.
    fn second(&self) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let identity = MetaProperties {
            cluster_id: self.parts().cluster_id.to_string(),
            node_id: BrokerId(2),
            directory_id: Some(DirectoryId::from_u128(0xd2_0000)),
        };
        identity.write(&*RealDisk::shared(), directory.path()).unwrap();
        let controller = self.broker.as_ref().unwrap().controller_addresses()[0].to_string();
        let settings = [
            ("node.id", "2"),
            ("process.roles", "broker"),
            ("listeners", "PLAINTEXT://127.0.0.1:0"),
            ("controller.quorum.bootstrap.servers", &controller),
        ];
        Self::start_in(directory, &settings)
    }

    fn restart(&mut self) {
        self.stop();
        self.broker = Some(self.run(Broker::start(self.config.clone())).unwrap());
    }

    fn stop(&mut self) {
        if let Some(broker) = self.broker.take() {
            self.run(broker.stop());
        }
    }

    pub fn parts(&self) -> &Arc<BrokerParts> {
        self.broker.as_ref().unwrap().parts()
    }

    pub fn run<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    pub fn call<Q: Request>(&self, version: i16, request: &Q) -> Q::Response {
        self.connect().call(version, request)
    }

    pub fn connect(&self) -> Client {
        Client::connect(self.broker.as_ref().unwrap().addresses()[0])
    }

    /// Waits until the coordinators of groups and of transactions are loaded.
    pub fn await_coordinators(&self) {
        for key_type in [0, 1] {
            let find =
                requests::FindCoordinator { key: "g".into(), key_type, ..Default::default() };
            assert!(attempts().any(|()| self.call(3, &find).error_code == 0));
        }
        let parts = self.parts();
        assert!(attempts().any(|()| parts.groups.active().is_ok()));
        assert!(attempts().any(|()| parts.transactions.active().is_ok()));
    }

    fn topics(&self) -> Vec<MetadataResponseTopic> {
        let mut all = self.call(12, &requests::Metadata { topics: None, ..Default::default() });
        all.topics.sort_by(|a, b| a.name.cmp(&b.name));
        all.topics
    }

    fn create(&self, name: &str, replication_factor: i16) {
        let mut request = requests::CreateTopics { timeout_ms: 60_000, ..Default::default() };
        let topic = add(&mut request.topics);
        (topic.name, topic.num_partitions) = (name.into(), 1);
        topic.replication_factor = replication_factor;
        assert_eq!(self.call(7, &request).topics[0].error_code, 0);
    }

    /// Appends one batch to partition 0, and returns its offset or the error.
    fn produce(&self, topic: &str, options: BatchOptions, key: &str) -> Result<i64, i16> {
        let mut request = requests::Produce { acks: -1, timeout_ms: 60_000, ..Default::default() };
        request.transactional_id = options.transactional.then(|| "x".into());
        let mut batch = BatchBuilder::new(options);
        batch.append(wall_now(), Some(key.as_bytes()), Some(b"value"));
        let data = add(&mut request.topic_data);
        data.name = topic.into();
        add(&mut data.partition_data).records = Some(Records::Bytes(batch.build().unwrap()));
        let response = &self.call(12, &request).responses[0].partition_responses[0];
        if response.error_code == 0 { Ok(response.base_offset) } else { Err(response.error_code) }
    }

    fn append(&self, topic: &str, key: &str) -> i64 {
        self.produce(topic, BatchOptions::default(), key).unwrap()
    }

    fn fetch(&self, name: &str, fetch_offset: i64) -> Fetched {
        self.fetch_in(11, name, fetch_offset)
    }

    fn fetch_in(&self, version: i16, name: &str, fetch_offset: i64) -> Fetched {
        let mut request = requests::Fetch { isolation_level: 1, ..Default::default() };
        let topic = add(&mut request.topics);
        topic.topic = name.into();
        let partition = add(&mut topic.partitions);
        (partition.fetch_offset, partition.partition_max_bytes) = (fetch_offset, 1 << 20);
        self.call(version, &request).responses.remove(0).partitions.remove(0)
    }

    /// Joins group `g` as its only member, and returns the member's heartbeat.
    fn join_classic(&self, instance: Option<&str>) -> requests::Heartbeat {
        Self::join_classic_on(&mut self.connect(), instance, 600_000)
    }

    pub fn join_classic_on(
        client: &mut Client,
        instance: Option<&str>,
        session_timeout_ms: i32,
    ) -> requests::Heartbeat {
        let mut join = requests::JoinGroup {
            group_id: "g".into(),
            group_instance_id: instance.map(Into::into),
            session_timeout_ms,
            rebalance_timeout_ms: 600_000,
            protocol_type: "test".into(),
            ..Default::default()
        };
        add(&mut join.protocols).name = "only".into();
        let joined: JoinGroupResponse = client.call(if instance.is_some() { 5 } else { 3 }, &join);
        let (group_id, generation_id, member_id) =
            (join.group_id, joined.generation_id, joined.member_id);
        let sync = requests::SyncGroup {
            group_id: group_id.clone(),
            generation_id,
            member_id: member_id.clone(),
            ..Default::default()
        };
        assert_eq!(client.call::<_, SyncGroupResponse>(2, &sync).error_code, 0);
        requests::Heartbeat { group_id, generation_id, member_id, ..Default::default() }
    }

    /// Begins the transaction of `x` with a record in `t`, and returns the request that commits it.
    fn begin_transaction(&self) -> requests::EndTxn {
        let init = requests::InitProducerId {
            transactional_id: Some("x".into()),
            transaction_timeout_ms: 600_000,
            ..Default::default()
        };
        let given = attempts().map(|()| self.call(5, &init)).find(|it| it.error_code == 0).unwrap();
        let options = BatchOptions {
            producer_id: ProducerId(given.producer_id),
            producer_epoch: ProducerEpoch(given.producer_epoch),
            base_sequence: 0,
            transactional: true,
            ..Default::default()
        };
        self.produce("t", options, "key").unwrap();
        requests::EndTxn {
            transactional_id: "x".into(),
            producer_id: given.producer_id,
            producer_epoch: given.producer_epoch,
            committed: true,
            ..Default::default()
        }
    }
}

impl Drop for Rig {
    fn drop(&mut self) {
        self.stop();
    }
}

pub fn add<T: Default>(list: &mut Vec<T>) -> &mut T {
    list.push(T::default());
    list.last_mut().unwrap()
}

/// The variant and the text of the error.
fn error<T: std::fmt::Debug>(result: Result<T, FaultError>) -> String {
    format!("{:?}", result.unwrap_err()).replace('\\', "")
}

pub fn consumer_heartbeat(member_epoch: i32) -> requests::ConsumerGroupHeartbeat {
    requests::ConsumerGroupHeartbeat {
        group_id: "g".into(),
        member_id: "m".into(),
        member_epoch,
        rebalance_timeout_ms: 600_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

async fn reset(parts: &Arc<BrokerParts>) -> Result<(), FaultError> {
    Ok(ResetKind::Full.run(parts, parts.config.current().topics_at_start()).await?)
}

pub async fn reset_keeping_topics(parts: &Arc<BrokerParts>) -> Result<(), FaultError> {
    Ok(ResetKind::KeepingTopics.run(parts, parts.config.current().topics_at_start()).await?)
}

#[test]
fn a_classic_group_rebalances_and_loses_members() {
    let rig = Rig::start("t");
    let (parts, unknown) = (rig.parts(), r#"NotFound("There is no group "h"; this node coord"#);
    assert!(error(rig.run(rebalance_group(parts, "h"))).starts_with(unknown));
    rig.await_coordinators();
    let heartbeat = rig.join_classic(Some("instance"));
    assert!(error(rig.run(rebalance_group(parts, "h"))).contains(r#"coordinates: "g"."#));
    assert_eq!(rig.call(2, &heartbeat).error_code, 0);
    rig.run(rebalance_group(parts, "g")).unwrap();
    assert_eq!(rig.call(2, &heartbeat).error_code, ErrorCode::RebalanceInProgress.code());

    let text = error(rig.run(expire_member(parts, "g", Some("nobody"))));
    assert!(text.contains(r#"(client id "test", instance id "instance")"#), "{text}");
    let expired = rig.run(expire_member(parts, "g", Some("instance")));
    assert_eq!(expired, Ok(vec![heartbeat.member_id.to_string()]));
    assert_eq!(rig.call(2, &heartbeat).error_code, UNKNOWN_MEMBER);
    assert_eq!(
        error(rig.run(rebalance_group(parts, "g"))),
        r#"Conflict("Group "g" has no members.")"#
    );

    let names: [fn(&str) -> Option<&str>; 3] = [|id| Some(id), |_| Some("test"), |_| None];
    for name in names {
        let heartbeat = rig.join_classic(None);
        assert_eq!(
            rig.run(expire_member(parts, "g", name(&heartbeat.member_id))).unwrap().len(),
            1
        );
        assert_eq!(rig.call(2, &heartbeat).error_code, UNKNOWN_MEMBER);
    }
}

#[test]
fn a_member_of_a_consumer_group_revokes_its_partitions_and_gets_them_back() {
    let mut rig = Rig::start("t");
    rig.await_coordinators();
    let joined = rig.call(1, &consumer_heartbeat(0));
    let assigned = joined.assignment.unwrap().topic_partitions.remove(0);
    let (topic_id, partitions) = (assigned.topic_id, assigned.partitions);
    let mut owner = consumer_heartbeat(joined.member_epoch);
    owner.topic_partitions =
        Some(vec![TopicPartitions { topic_id, partitions, ..Default::default() }]);

    rig.run(rebalance_group(rig.parts(), "g")).unwrap();
    for _ in 0..2 {
        let told = rig.call(1, &owner);
        assert_eq!(told.member_epoch, joined.member_epoch);
        assert_eq!(told.assignment.unwrap().topic_partitions, []);
    }
    let revoked = rig.call(1, &consumer_heartbeat(joined.member_epoch));
    assert_eq!(revoked.member_epoch, joined.member_epoch + 1);
    assert_eq!(revoked.assignment.unwrap().topic_partitions[0].partitions, [0]);
    owner.member_epoch = revoked.member_epoch;
    assert_eq!(rig.call(1, &owner).assignment.unwrap().topic_partitions.len(), 1);

    assert_eq!(rig.run(expire_member(rig.parts(), "g", Some("test"))).unwrap(), ["m"]);
    assert_eq!(rig.call(1, &owner).error_code, UNKNOWN_MEMBER);
    rig.restart();
    assert!(error(rig.run(expire_member(rig.parts(), "g", None))).contains("has no members"));
}

#[test]
fn members_of_share_and_streams_groups_get_a_new_epoch_and_expire() {
    let rig = Rig::start("t");
    rig.await_coordinators();
    let share = |member_epoch| {
        let request = requests::ShareGroupHeartbeat {
            group_id: "share".into(),
            member_id: "m".into(),
            member_epoch,
            subscribed_topic_names: Some(vec!["missing".into()]),
            ..Default::default()
        };
        let response = rig.call(1, &request);
        (response.error_code, response.member_epoch)
    };
    let streams = |member_epoch| {
        let mut request = requests::StreamsGroupHeartbeat {
            group_id: "streams".into(),
            member_id: "m".into(),
            member_epoch,
            ..Default::default()
        };
        if member_epoch == 0 {
            let part = add(&mut request.topology.insert(Topology::default()).subtopologies);
            (part.subtopology_id, part.source_topics) = ("0".into(), vec!["t".into()]);
            request.rebalance_timeout_ms = 600_000;
            request.active_tasks = Some(Vec::new());
            request.standby_tasks = Some(Vec::new());
            request.warmup_tasks = Some(Vec::new());
        }
        let response = rig.call(0, &request);
        (response.error_code, response.member_epoch)
    };
    for (group, heartbeat) in [("share", &share as &dyn Fn(_) -> _), ("streams", &streams)] {
        let (_, epoch) = heartbeat(0);
        assert_eq!(heartbeat(epoch), (0, epoch), "{group}");
        rig.run(rebalance_group(rig.parts(), group)).unwrap();
        assert_eq!(heartbeat(epoch), (0, epoch + 1), "{group}");
        assert_eq!(rig.run(expire_member(rig.parts(), group, Some("m"))).unwrap(), ["m"]);
        assert_eq!(heartbeat(epoch + 1).0, UNKNOWN_MEMBER, "{group}");
    }
}

#[test]
fn an_expired_member_of_a_share_group_loses_its_sessions_on_all_brokers() {
    let first = Rig::start("t");
    first.await_coordinators();
    let second = first.second();
    let join = requests::ShareGroupHeartbeat {
        group_id: "g".into(),
        member_id: "m".into(),
        subscribed_topic_names: Some(vec!["missing".into()]),
        ..Default::default()
    };
    assert_eq!(first.call(1, &join).error_code, 0);
    assert!(attempts().any(|()| {
        first.parts().image.borrow().brokers.values().filter(|it| !it.fenced).count() == 2
    }));
    // A session ends with its connection, so these stay open.
    let _connections = [(&first, "m"), (&second, "m"), (&second, "other")].map(|(rig, member)| {
        let (group_id, member_id) = (Some("g".into()), Some(member.into()));
        let mut client = Client::connect(rig.broker.as_ref().unwrap().addresses()[0]);
        let open = requests::ShareFetch { group_id, member_id, ..Default::default() };
        let response: <requests::ShareFetch as Request>::Response = client.call(1, &open);
        assert_eq!(response.error_code, 0);
        client
    });
    first.run(expire_member(first.parts(), "g", None)).unwrap();
    let sessions = |rig: &Rig| rig.parts().shares.figures().sessions;
    assert!(attempts().any(|()| (sessions(&first), sessions(&second)) == (0, 1)));
}

#[test]
fn a_transaction_that_times_out_is_aborted_and_its_producer_fenced() {
    let rig = Rig::start("t");
    let time_out = |id| rig.run(time_out_transaction(rig.parts(), id));
    assert!(error(time_out("x")).starts_with("NotFound"));
    rig.await_coordinators();
    let commit = rig.begin_transaction();
    assert!(error(time_out("y")).contains(r#"coordinates: "x"."#));
    assert_eq!(rig.fetch("t", 0).last_stable_offset, 0);
    time_out("x").unwrap();
    let fetched = rig.fetch("t", 0);
    assert_eq!((fetched.last_stable_offset, fetched.aborted_transactions.unwrap().len()), (2, 1));
    assert_ne!(rig.call(5, &commit).error_code, 0);
    assert!(error(time_out("x")).contains("has no open transaction"));
}

#[test]
fn retention_deletes_what_is_due_even_in_the_active_segment() {
    let rig = Rig::start("kept,short retention.ms=1");
    let retain = |topic| rig.run(run_retention(rig.parts(), topic));
    for topic in ["kept", "short", "short"] {
        rig.append(topic, "key");
    }
    assert!(error(retain(Some("other"))).contains("there are: kept, short."));
    let offsets = |all: Vec<PartitionOffsets>| -> Vec<_> {
        all.iter().map(|it| (it.start_offset, it.end_offset)).collect()
    };
    assert_eq!(offsets(retain(Some("kept")).unwrap()), [(0, 1)]);
    assert_eq!(rig.fetch("short", 0).error_code, 0);
    assert_eq!(offsets(retain(None).unwrap()), [(0, 1), (2, 2)]);
    assert_eq!(rig.fetch("short", 1).error_code, ErrorCode::OffsetOutOfRange.code());
    assert_eq!(rig.append("short", "key"), 2);
}

#[test]
fn compaction_reaches_all_records_however_few_are_dirty() {
    let mut rig = Rig::start("plain,table:1:1:compact min.cleanable.dirty.ratio=1");
    assert!(error(rig.run(run_compaction(rig.parts(), Some("plain")))).starts_with("Conflict"));
    for topic in [Some("table"), None] {
        assert_eq!(rig.run(run_compaction(rig.parts(), topic)).unwrap().len(), 1, "empty or clean");
        for _ in 0..3 {
            rig.append("table", "the key");
        }
        for _ in 0..2 {
            rig.run(run_compaction(rig.parts(), topic)).unwrap();
            let Some(Records::Bytes(bytes)) = rig.fetch("table", 0).records else { panic!() };
            assert_eq!(bytes.windows(7).filter(|it| it == b"the key").count(), 1);
        }
        rig.restart();
    }
    assert_eq!(rig.append("table", "next"), 6);
}

#[test]
fn a_reset_leaves_only_the_topics_at_start() {
    let mut rig = Rig::start("t:2 retention.ms=1");
    for _ in 0..3 {
        rig.await_coordinators();
        rig.create("other", 1);
        let (heartbeat, commit) = (rig.join_classic(None), rig.begin_transaction());
        rig.run(reset(rig.parts())).unwrap();
        let topics = rig.topics();
        assert_eq!((topics.len(), topics[0].partitions.len()), (1, 2));
        assert_eq!(rig.append("t", "key"), 0);
        assert_eq!(rig.run(run_retention(rig.parts(), None)).unwrap()[0].start_offset, 1);
        rig.await_coordinators();
        assert_eq!(rig.call(2, &heartbeat).error_code, UNKNOWN_MEMBER);
        assert_eq!(rig.call(5, &commit).error_code, ErrorCode::InvalidProducerIdMapping.code());
    }
    rig.run(reset(rig.parts())).unwrap();
    let directories = || {
        let entries = std::fs::read_dir(rig.directory.path()).unwrap();
        entries.filter(|entry| entry.as_ref().unwrap().path().is_dir()).count()
    };
    assert!(attempts().any(|()| directories() == 3), "those of `t` and the metadata log");
    rig.restart();
    assert_eq!((rig.topics().len(), rig.append("t", "key")), (1, 0));
}

#[test]
fn after_a_reset_the_members_of_a_consumer_group_are_told_to_join_again() {
    for (is_enabled, told) in [("true", UNKNOWN_MEMBER), ("false", GROUP_NOT_FOUND)] {
        let rig =
            Rig::start_in(tempfile::tempdir().unwrap(), &[("ottla.faults.enable", is_enabled)]);
        rig.await_coordinators();
        let epoch = rig.call(1, &consumer_heartbeat(0)).member_epoch;
        rig.run(reset(rig.parts())).unwrap();
        rig.await_coordinators();
        assert_eq!(rig.call(1, &consumer_heartbeat(epoch)).error_code, told);
        assert_eq!(rig.call(1, &consumer_heartbeat(0)).error_code, 0);
    }
}

#[test]
fn a_reset_that_keeps_topics_leaves_a_gap_for_consumers() {
    let topics = "t:1 retention.ms=1,table:1:1:compact";
    let settings = [("ottla.create.topics", topics), ("ottla.faults.enable", "true")];
    let rig = Rig::start_in(tempfile::tempdir().unwrap(), &settings);
    rig.await_coordinators();
    rig.append("table", "old");
    let (before, commit) = (rig.topics(), rig.begin_transaction());
    rig.run(reset_keeping_topics(rig.parts())).unwrap();
    assert_eq!(rig.topics(), before);
    assert_ne!(rig.call(5, &commit).error_code, 0);
    for (topic, end) in [("t", 2), ("table", 1)] {
        let behind = rig.fetch(topic, 0);
        assert_eq!((behind.error_code, behind.log_start_offset), (0, end));
        let has_batch = |it: &Fetched| {
            it.records.as_ref().and_then(Records::bytes).is_some_and(|it| !it.is_empty())
        };
        assert!(has_batch(&behind) && !has_batch(&rig.fetch_in(4, topic, 0)));
        assert_eq!(rig.append(topic, "new"), end);
        assert_eq!(rig.fetch(topic, 0), rig.fetch(topic, end));
    }
    // What a test deletes itself is out of range as ever.
    rig.run(run_retention(rig.parts(), Some("t"))).unwrap();
    assert_eq!(rig.fetch("t", 2).error_code, ErrorCode::OffsetOutOfRange.code());
}

#[test]
fn a_reset_that_keeps_topics_spares_a_member_that_a_rule_has_cut_off_and_moves_its_commit() {
    let on = ["ottla.faults.enable", "ottla.hints.enable"].map(|key| (key, "true"));
    let rig =
        Rig::start_in(tempfile::tempdir().unwrap(), &[("ottla.create.topics", "t"), on[0], on[1]]);
    rig.await_coordinators();
    let mut commit = requests::OffsetCommit { group_id: "g".into(), ..Default::default() };
    let topic = add(&mut commit.topics);
    topic.name = "t".into();
    add(&mut topic.partitions).committed_offset = rig.append("t", "old");
    assert_eq!(rig.call(8, &commit).topics[0].partitions[0].error_code, 0);
    let (heartbeat, broker) = (rig.join_classic(None), rig.broker.as_ref().unwrap());
    broker
        .faults()
        .unwrap()
        .add_rule(Rule::new("Heartbeat", Effect::LoseResponse).times(1))
        .unwrap();
    let mut client = Client::connect(broker.addresses()[0]);
    client.send(2, &heartbeat);
    assert!(client.is_closed());
    drop(client);

    rig.run(reset_keeping_topics(rig.parts())).unwrap();
    assert_eq!(rig.call(2, &heartbeat).error_code, 0);
    let fetch = requests::OffsetFetch { group_id: "g".into(), topics: None, ..Default::default() };
    assert_eq!(rig.call(5, &fetch).topics[0].partitions[0].committed_offset, 1);
}

#[test]
fn a_reset_that_keeps_topics_deletes_nothing_if_a_broker_refuses() {
    let settings = [("ottla.create.topics", "t:1 retention.ms=1"), ("ottla.faults.enable", "true")];
    let first = Rig::start_in(tempfile::tempdir().unwrap(), &settings);
    let _without_faults = first.second();
    first.append("t", "key");
    assert!(error(first.run(reset_keeping_topics(first.parts()))).contains("Node 2 refuses"));
    assert_eq!(first.fetch("t", 0).log_start_offset, 0);
    first.run(run_retention(first.parts(), Some("t"))).unwrap();
    assert_eq!(first.fetch("t", 0).error_code, ErrorCode::OffsetOutOfRange.code());
}

#[test]
fn a_reset_respects_that_topics_must_not_be_deleted() {
    let settings = [("ottla.create.topics", "t"), ("delete.topic.enable", "false")];
    let rig = Rig::start_in(tempfile::tempdir().unwrap(), &settings);
    rig.append("t", "key");
    assert!(error(rig.run(reset(rig.parts()))).contains("delete.topic.enable"));
    assert_eq!(rig.fetch("t", 0).high_watermark, 1);
}

#[test]
fn a_leader_moves_and_other_nodes_name_the_one_to_ask() {
    let first = Rig::start("alone");
    first.await_coordinators();
    let second = first.second();
    first.create("t", 2);
    let to = |topic, partition, node| first.run(move_leader(first.parts(), topic, partition, node));
    assert!(error(to("t", 1, None)).contains("no partition 1, but 0 to 0"));
    assert!(error(to("t", 0, Some(3))).contains("no replica on node 3, but on: 1, 2"));
    assert!(error(to("alone", 0, None)).contains("no other replica"));
    assert_eq!(to("t", 0, Some(1)), Ok(1));
    for (offset, (node, leader)) in (0..).zip([(2, &second), (1, &first), (2, &second)]) {
        assert_eq!(to("t", 0, None), Ok(node));
        for rig in [&first, &second] {
            // A node that takes over a second to respond is not waited for.
            assert!(attempts().any(|()| {
                let partition = rig.topics().pop().unwrap().partitions.remove(0);
                (partition.leader_id, partition.replica_nodes) == (node, vec![node, 3 - node])
            }));
        }
        assert_eq!(leader.append("t", "key"), offset);
    }

    let parts = second.parts();
    for error in [
        error(second.run(reset(parts))),
        error(second.run(move_leader(parts, "t", 0, None))),
        error(second.run(rebalance_group(parts, "g"))),
        error(second.run(time_out_transaction(parts, "x"))),
        error(second.run(run_retention(parts, Some("alone")))),
    ] {
        assert!(error.starts_with("OtherNode { node: 1,"), "{error}");
    }
    first.run(reset(first.parts())).unwrap();
    assert!(attempts().any(|()| second.topics().len() == 1));
}
