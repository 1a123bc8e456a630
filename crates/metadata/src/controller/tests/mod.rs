//! The controller's state machine: commands and the records that they write.

mod capacity;
mod directories;
mod eligible_leaders;
mod in_sync;
mod moves;
mod registrations;
mod seed;
pub mod start;
mod users;

use std::assert_matches;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::{ApiError, ErrorCode};
use ottla_system::sys::random::Random;
use ottla_types::{BrokerId, Offset, SortedMap, Timestamp};
use uuid::Uuid;

use crate::cluster::records::MetadataRecord;
use crate::cluster::{ClusterImage, ConfigResource, ResourceType, feature_level, features};
use crate::controller::command::*;
use crate::controller::machine::{ControllerMachine, config_record};
use crate::controller::{ConfigRules, ControllerOptions};
use crate::replicated::{Decision, Machine, Now, Ticket};

/// Knows three keys of topics. `retention.ms` must be a number.
#[derive(Debug)]
struct FewRules;

impl ConfigRules for FewRules {
    fn is_list(&self, _: ResourceType, key: &str) -> bool {
        key == "cleanup.policy"
    }

    fn default_value(&self, _: ResourceType, key: &str) -> Option<String> {
        (key == "cleanup.policy").then(|| "delete".to_owned())
    }

    fn validate(
        &self,
        _: &ConfigResource,
        settings: &BTreeMap<Arc<str>, Arc<str>>,
    ) -> Result<(), ApiError> {
        for (key, value) in settings {
            let good = match &**key {
                "retention.ms" => value.parse::<i64>().is_ok(),
                "cleanup.policy" | "min.insync.replicas" | "unclean.leader.election.enable" => true,
                _ if ottla_config::seed::is_loader_key(key) => true,
                _ => {
                    return Err(ApiError::new(
                        ErrorCode::InvalidConfig,
                        format!("Unknown topic config name: {key}"),
                    ));
                }
            };
            if !good {
                return Err(ApiError::new(
                    ErrorCode::InvalidConfig,
                    format!("Invalid value {value}"),
                ));
            }
        }
        Ok(())
    }
}

struct Rig {
    machine: ControllerMachine,
    now: Duration,
    last: Vec<MetadataRecord>,
}

impl Rig {
    /// An active controller with an empty log and these feature levels.
    fn with(options: ControllerOptions, levels: &[(&str, i16)]) -> Self {
        let image = ClusterImage::empty("cluster");
        let machine =
            ControllerMachine::new(image, options, Arc::new(FewRules), Random::from_seed(1));
        let mut rig = Self { machine, now: Duration::from_secs(100), last: Vec::new() };
        let bootstrap: Vec<_> =
            levels.iter().map(|(name, level)| feature_level(name, *level).into()).collect();
        let decision = rig.machine.activate(rig.at(), &bootstrap);
        rig.carry_out(decision);
        rig
    }

    fn new() -> Self {
        Self::with(ControllerOptions::default(), &[("metadata.version", 33)])
    }

    fn at(&self) -> Now {
        Now {
            wall: Timestamp(0),
            monotonic: self.now,
            next_offset: self.machine.image().offset + 1,
        }
    }

    fn carry_out(&mut self, decision: Decision<MetadataRecord, Answer>) -> Vec<Answer> {
        for record in &decision.records {
            let offset = self.machine.image().offset + 1;
            // Encoded and decoded, as in the log.
            let bytes = record.encode(33).unwrap();
            let record = MetadataRecord::decode(&bytes).unwrap();
            self.machine.replay(offset, &record).unwrap();
        }
        self.last = decision.records;
        decision.answers.into_iter().map(|(_, answer)| answer).collect()
    }

    fn ask(&mut self, command: impl Into<Command>) -> Answer {
        let command = command.into();
        let decision = self.machine.decide(self.at(), Ticket(1), command.clone());
        let answer = self.carry_out(decision).pop().unwrap();
        let is_typed = command.accepts(&answer) || matches!(answer, Answer::Refused(_));
        assert!(is_typed, "{answer:?} to {command:?}");
        answer
    }

    /// The records of the last command, one in each line.
    fn written(&self) -> String {
        let mut text = String::new();
        for record in &self.last {
            let line = match record {
                MetadataRecord::Topic(r) => format!("topic {}", r.name),
                MetadataRecord::Partition(r) => {
                    format!("partition {} {:?} leader {}", r.partition_id, r.replicas, r.leader)
                }
                MetadataRecord::PartitionChange(r) => {
                    let mut line = format!("change {} leader {}", r.partition_id, r.leader);
                    if let Some(isr) = &r.isr {
                        write!(line, " isr {isr:?}").unwrap();
                    }
                    if let Some(directories) = &r.directories {
                        let ids: Vec<_> =
                            directories.iter().map(|id| format!("{:x}", id.as_u128())).collect();
                        write!(line, " in {ids:?}").unwrap();
                    }
                    if let Some(elr) = &r.eligible_leader_replicas {
                        write!(line, " elr {elr:?}").unwrap();
                    }
                    if let Some(replicas) = &r.replicas {
                        write!(line, " replicas {replicas:?}").unwrap();
                    }
                    if let Some(adding) = &r.adding_replicas {
                        write!(line, " adding {adding:?}").unwrap();
                    }
                    if let Some(removing) = &r.removing_replicas {
                        write!(line, " removing {removing:?}").unwrap();
                    }
                    line
                }
                MetadataRecord::Config(r) => {
                    format!(
                        "config {}:{} {}={:?}",
                        r.resource_type, r.resource_name, r.name, r.value
                    )
                }
                MetadataRecord::RegisterBroker(r) => {
                    format!("register {} epoch {} fenced {}", r.broker_id, r.broker_epoch, r.fenced)
                }
                MetadataRecord::BrokerRegistrationChange(r) => format!(
                    "broker {} fenced {} shutdown {}",
                    r.broker_id, r.fenced, r.in_controlled_shutdown
                ),
                MetadataRecord::FeatureLevel(r) => format!("{} {}", r.name, r.feature_level),
                MetadataRecord::ProducerIds(r) => format!("producer ids to {}", r.next_producer_id),
                other => format!("type {}", other.key()),
            };
            text.push_str(&line);
            text.push('\n');
        }
        text
    }

    fn register(&mut self, id: i32, incarnation: u128) -> Answer {
        self.ask(registration(id, incarnation))
    }

    /// Registers a broker and sends heartbeats until it is unfenced.
    fn start(&mut self, id: i32, incarnation: u128) {
        let Answer::BrokerEpoch(epoch) = self.register(id, incarnation) else { panic!() };
        let offset = self.machine.image().offset;
        let answer = self.beat(id, epoch, |beat| beat.metadata_offset = offset);
        let Answer::Heartbeat(reply) = answer else { panic!("{answer:?}") };
        assert!(reply.is_caught_up && !reply.is_fenced);
    }

    fn beat(&mut self, id: i32, epoch: i64, change: impl FnOnce(&mut BrokerHeartbeat)) -> Answer {
        let mut beat = BrokerHeartbeat {
            id: BrokerId(id),
            epoch,
            metadata_offset: Offset(-1),
            want_fence: false,
            want_shut_down: false,
            offline_directories: Vec::new(),
            cordoned_directories: None,
        };
        change(&mut beat);
        self.ask(beat)
    }

    fn epoch(&self, id: i32) -> i64 {
        self.machine.image().broker(BrokerId(id)).unwrap().epoch
    }

    fn create(&mut self, topic: CreateTopic) -> Result<(), ApiError> {
        let answer = self.ask(CreateTopics { topics: vec![topic], validate_only: false });
        let Answer::CreatedTopics(mut results) = answer else { panic!("{answer:?}") };
        results.pop().unwrap().map(|_| ())
    }
}

fn registration(id: i32, incarnation: u128) -> RegisterBroker {
    RegisterBroker {
        id: BrokerId(id),
        cluster_id: "cluster".into(),
        incarnation_id: Uuid::from_u128(incarnation),
        endpoints: Vec::new(),
        features: features::supported(),
        rack: None,
        directories: vec![Uuid::from_u128(0xd000 + u128::from(id.unsigned_abs()))],
        previous_epoch: -1,
    }
}

fn topic(name: &str, partitions: i32) -> CreateTopic {
    CreateTopic { name: name.into(), partitions, replication_factor: -1, ..CreateTopic::default() }
}

fn refusal<T: std::fmt::Debug>(result: Result<T, ApiError>) -> String {
    result.unwrap_err().to_string()
}

#[test]
fn an_empty_log_is_bootstrapped_in_a_transaction() {
    let rig = Rig::with(
        ControllerOptions::default(),
        &[("metadata.version", 33), ("eligible.leader.replicas.version", 1)],
    );
    assert_eq!(
        rig.written(),
        "type 23\nmetadata.version 33\neligible.leader.replicas.version 1\n\
         config 4: min.insync.replicas=Some(\"1\")\ntype 24\n"
    );
    assert!(!rig.machine.image().in_transaction());
}

#[test]
fn an_open_transaction_is_aborted_by_the_next_controller() {
    let mut rig = Rig::new();
    let begin = MetadataRecord::from(
        ottla_protocol::messages::begin_transaction_record::BeginTransactionRecord::default(),
    );
    rig.machine.replay(Offset(10), &begin).unwrap();
    let decision = rig.machine.activate(rig.at(), &[]);
    rig.carry_out(decision);
    assert_eq!(rig.written(), "type 25\n");
    assert_eq!(rig.machine.image().metadata_version(), 33);
}

#[test]
fn a_new_broker_is_fenced_until_it_has_caught_up() {
    let mut rig = Rig::new();
    let answer = rig.register(1, 7);
    assert_eq!(rig.written(), "register 1 epoch 3 fenced true\n");
    assert_eq!(answer, Answer::BrokerEpoch(3));
    let Answer::Heartbeat(reply) = rig.beat(1, 3, |_| ()) else { panic!() };
    assert_eq!((reply.is_caught_up, reply.is_fenced), (false, true));
    let Answer::Heartbeat(reply) = rig.beat(1, 3, |beat| beat.metadata_offset = Offset(3)) else {
        panic!()
    };
    assert_eq!((reply.is_caught_up, reply.is_fenced), (true, false));
    assert_eq!(rig.written(), "broker 1 fenced -1 shutdown 0\n");
    let Answer::Refused(error) = rig.beat(1, 2, |_| ()) else { panic!() };
    assert_eq!(error.code, ErrorCode::StaleBrokerEpoch);
}

#[test]
fn invalid_registrations_are_refused() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    let refused = |rig: &mut Rig, change: &dyn Fn(&mut RegisterBroker)| {
        let mut request = registration(2, 8);
        change(&mut request);
        match rig.ask(request) {
            Answer::Refused(error) => error.to_string(),
            other => panic!("{other:?}"),
        }
    };
    let cluster = refused(&mut rig, &|request| request.cluster_id = "other".into());
    assert!(cluster.starts_with("INCONSISTENT_CLUSTER_ID: Expected cluster ID cluster"));
    let twice = refused(&mut rig, &|request| request.id = BrokerId(1));
    assert!(twice.starts_with("DUPLICATE_BROKER_REGISTRATION"));
    let none = refused(&mut rig, &|request| request.directories.clear());
    assert_eq!(none, "INVALID_REGISTRATION: No directories specified in request");
    let taken = refused(&mut rig, &|request| request.directories = vec![Uuid::from_u128(0xd001)]);
    assert!(taken.contains("Broker 1 is already registered with directory"));
    let old = refused(&mut rig, &|request| {
        request.features.get_mut("metadata.version").unwrap().max = 30;
    });
    assert_eq!(
        old,
        "UNSUPPORTED_VERSION: Unable to register because the broker does not support finalized \
         version 33 of metadata.version. The broker wants a version between 7 and 30, inclusive."
    );
    let unsaid = refused(&mut rig, &|request| {
        request.features.remove("metadata.version");
    });
    assert!(unsaid.starts_with("INVALID_REGISTRATION: Request features do not contain"));
}

#[test]
fn topics_are_created_extended_and_deleted() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    let settings = vec![("retention.ms".to_owned(), Some("5".to_owned()))];
    rig.create(CreateTopic { settings, ..topic("a", 2) }).unwrap();
    assert_eq!(
        rig.written(),
        "topic a\nconfig 2:a retention.ms=Some(\"5\")\npartition 0 [1] leader 1\n\
         partition 1 [1] leader 1\n"
    );
    let grow = NewPartitions { topic: "a".into(), count: 3, assignments: None };
    assert_eq!(
        rig.ask(CreatePartitions { topics: vec![grow], validate_only: false }),
        Answer::Each(vec![Ok(())])
    );
    assert_eq!(rig.written(), "partition 2 [1] leader 1\n");

    let id = rig.machine.image().topic("a").unwrap().id;
    let delete = vec![TopicRef::Name("a".into()), TopicRef::Id(id), TopicRef::Name("b".into())];
    let Answer::DeletedTopics(results) = rig.ask(DeleteTopics(delete)) else { panic!() };
    let codes: Vec<_> = results.into_iter().map(|r| r.map_err(|e| e.code).err()).collect();
    let unknown = Some(ErrorCode::UnknownTopicOrPartition);
    assert_eq!(codes, [None, Some(ErrorCode::InvalidRequest), unknown]);
    assert_eq!(rig.written(), "type 9\n");
    assert!(rig.machine.image().configs.is_empty());
}

#[test]
fn validate_only_writes_no_records() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    let answer = rig.ask(CreateTopics { topics: vec![topic("a", 4)], validate_only: true });
    let Answer::CreatedTopics(results) = answer else { panic!() };
    assert_eq!(results.first().unwrap().as_ref().unwrap().partitions, 4);
    assert_eq!(rig.written(), "");
}

#[test]
fn invalid_topics_are_refused_with_kafkas_messages() {
    let mut rig = Rig::new();
    let create = |rig: &mut Rig, topic: CreateTopic| refusal(rig.create(topic));
    assert_eq!(
        create(&mut rig, topic("a", 1)),
        "INVALID_REPLICATION_FACTOR: Unable to replicate the partition 1 time(s): All brokers are \
         currently fenced, or have all their log directories cordoned."
    );
    rig.start(1, 7);
    rig.create(topic("a.b", 1)).unwrap();
    assert_eq!(
        create(&mut rig, topic("a_b", 1)),
        "INVALID_TOPIC_EXCEPTION: Topic 'a_b' collides with existing topic: a.b"
    );
    assert_eq!(
        create(&mut rig, topic("a.b", 1)),
        "TOPIC_ALREADY_EXISTS: Topic 'a.b' already exists."
    );
    assert!(create(&mut rig, topic("ä", 1)).contains("other than ASCII alphanumerics"));
    assert!(create(&mut rig, topic("..", 1)).ends_with("'..' is not allowed"));
    assert!(create(&mut rig, topic(&"x".repeat(250), 1)).contains("max allowed length 249"));
    assert!(create(&mut rig, topic("c", 0)).starts_with("INVALID_PARTITIONS"));
    let rf = |replication_factor| CreateTopic { replication_factor, ..topic("c", 1) };
    assert!(create(&mut rig, rf(0)).starts_with("INVALID_REPLICATION_FACTOR: Replication factor"));
    assert!(create(&mut rig, rf(3)).contains("The target replication factor of 3 cannot be"));
    let settings = vec![("retention.ms".to_owned(), None)];
    assert_eq!(
        create(&mut rig, CreateTopic { settings, ..topic("c", 1) }),
        "INVALID_CONFIG: Null value not supported for topic configs: retention.ms"
    );
    let settings = vec![("retentoin.ms".to_owned(), Some("1".to_owned()))];
    let unknown = create(&mut rig, CreateTopic { settings, ..topic("c", 1) });
    assert_eq!(unknown, "INVALID_CONFIG: Unknown topic config name: retentoin.ms");

    let many = rig.ask(CreateTopics {
        topics: vec![topic("c", 6000), topic("d", 6000)],
        validate_only: false,
    });
    let Answer::Refused(error) = many else { panic!("{many:?}") };
    assert_eq!(error.code, ErrorCode::PolicyViolation);
}

#[test]
fn replicas_can_be_assigned_manually() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    let by_hand = |assignments: &[(i32, &[i32])]| CreateTopic {
        assignments: assignments
            .iter()
            .map(|(number, ids)| (*number, ids.iter().copied().map(BrokerId).collect()))
            .collect(),
        ..topic("m", -1)
    };
    let refused = |rig: &mut Rig, topic| refusal(rig.create(topic));
    let both = CreateTopic { partitions: 2, ..by_hand(&[(0, &[1])]) };
    assert_eq!(
        refused(&mut rig, both),
        "INVALID_REQUEST: A manual partition assignment was specified, but numPartitions was not \
         set to -1."
    );
    assert!(refused(&mut rig, by_hand(&[(0, &[])])).ends_with("an empty replica list."));
    assert!(refused(&mut rig, by_hand(&[(0, &[2])])).contains("no such broker is registered"));
    assert!(refused(&mut rig, by_hand(&[(0, &[1, 1])])).ends_with("the broker 1 more than once."));
    assert!(refused(&mut rig, by_hand(&[(1, &[1])])).ends_with("0-based integer sequence"));
    assert!(refused(&mut rig, by_hand(&[(0, &[1]), (0, &[1])])).contains("multiple manual"));
    rig.create(by_hand(&[(1, &[1]), (0, &[1])])).unwrap();
    assert_eq!(rig.written(), "topic m\npartition 0 [1] leader 1\npartition 1 [1] leader 1\n");
}

#[test]
fn the_number_of_partitions_can_only_increase() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    rig.create(topic("a", 2)).unwrap();
    let refused = |rig: &mut Rig, name: &str, count, assignments| {
        let request = NewPartitions { topic: name.into(), count, assignments };
        let Answer::Each(mut results) =
            rig.ask(CreatePartitions { topics: vec![request], validate_only: false })
        else {
            panic!()
        };
        refusal(results.pop().unwrap())
    };
    assert_eq!(refused(&mut rig, "b", 3, None), "UNKNOWN_TOPIC_OR_PARTITION");
    assert_eq!(
        refused(&mut rig, "a", 2, None),
        "INVALID_PARTITIONS: Topic already has 2 partition(s)."
    );
    assert_eq!(
        refused(&mut rig, "a", 1, None),
        "INVALID_PARTITIONS: The topic a currently has 2 partition(s); 1 would not be an increase."
    );
    assert_eq!(
        refused(&mut rig, "a", 4, Some(vec![vec![BrokerId(1)]])),
        "INVALID_REPLICA_ASSIGNMENT: Attempted to add 2 additional partition(s), but only 1 \
         assignment(s) were specified."
    );
}

#[test]
fn the_number_of_new_partitions_in_a_request_is_limited() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    rig.create(topic("a", 1)).unwrap();
    rig.create(topic("b", 1)).unwrap();
    let grow = |name: &str, count| NewPartitions { topic: name.into(), count, assignments: None };
    for each in
        [vec![grow("a", 6001), grow("b", 6001)], vec![grow("unknown", 1), grow("b", i32::MAX)]]
    {
        let answer = rig.ask(CreatePartitions { topics: each, validate_only: true });
        let Answer::Refused(error) = answer else { panic!("{answer:?}") };
        assert_eq!(error.code, ErrorCode::PolicyViolation);
    }
    let Answer::Each(results) = rig.ask(CreatePartitions {
        topics: vec![grow("a", 6001), grow("b", 4001)],
        validate_only: true,
    }) else {
        panic!()
    };
    assert!(results.iter().all(Result::is_ok));
}

#[test]
fn settings_are_set_deleted_appended_and_subtracted() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    rig.create(topic("a", 1)).unwrap();
    let alter = |rig: &mut Rig, resource: ConfigResource, key: &str, change: SettingChange| {
        let changes = vec![(key.to_owned(), change)];
        let command = IncrementalAlterConfigs {
            resources: vec![AlterSettings { resource, changes }],
            validate_only: false,
        };
        let Answer::Each(mut results) = rig.ask(command) else { panic!() };
        results.pop().unwrap()
    };
    let a = ConfigResource::topic("a");
    let append = |text: &str| SettingChange::Append(text.into());
    alter(&mut rig, a.clone(), "cleanup.policy", append("compact")).unwrap();
    assert_eq!(rig.written(), "config 2:a cleanup.policy=Some(\"delete,compact\")\n");
    alter(&mut rig, a.clone(), "cleanup.policy", append("compact,delete")).unwrap();
    assert_eq!(rig.written(), "");
    let subtract = SettingChange::Subtract("delete".into());
    alter(&mut rig, a.clone(), "cleanup.policy", subtract).unwrap();
    assert_eq!(rig.written(), "config 2:a cleanup.policy=Some(\"compact\")\n");
    let list = alter(&mut rig, a.clone(), "retention.ms", append("1"));
    assert_eq!(
        refusal(list),
        "INVALID_CONFIG: Can't APPEND to key retention.ms because its type is not LIST."
    );
    alter(&mut rig, a.clone(), "cleanup.policy", SettingChange::Delete).unwrap();
    assert!(rig.machine.image().settings(&a).is_none());

    let set = |text: &str| SettingChange::Set(text.into());
    let unknown = alter(&mut rig, ConfigResource::topic("b"), "retention.ms", set("1"));
    assert_eq!(refusal(unknown), "UNKNOWN_TOPIC_OR_PARTITION: The topic 'b' does not exist.");
    let nobody = alter(&mut rig, ConfigResource::broker(BrokerId(9)), "retention.ms", set("1"));
    assert_eq!(refusal(nobody), "BROKER_ID_NOT_REGISTERED: No node with id 9 found.");
    let name =
        alter(&mut rig, ConfigResource::new(ResourceType::Broker, "x"), "retention.ms", set("1"));
    assert!(refusal(name).starts_with("INVALID_REQUEST: Unable to parse broker name"));
    let long = alter(&mut rig, a, "retention.ms", set(&"1".repeat(40_000)));
    assert!(refusal(long).contains("exceeds the maximum value size of 32767 bytes."));

    // The setting of a broker is written even if the value is the same.
    let all = ConfigResource::all_brokers();
    for _ in 0..2 {
        alter(&mut rig, all.clone(), "retention.ms", set("7")).unwrap();
        assert_eq!(rig.written(), "config 4: retention.ms=Some(\"7\")\n");
    }
}

#[test]
fn replacing_settings_deletes_those_that_are_not_in_the_request() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    let settings = vec![
        ("retention.ms".to_owned(), Some("5".to_owned())),
        ("cleanup.policy".to_owned(), Some("compact".to_owned())),
    ];
    rig.create(CreateTopic { settings, ..topic("a", 1) }).unwrap();
    let replace = |settings: &[(&str, &str)], validate_only| {
        let settings = settings.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let resource = ConfigResource::topic("a");
        AlterConfigs { resources: vec![ReplaceSettings { resource, settings }], validate_only }
    };
    rig.ask(replace(&[("retention.ms", "6")], true));
    assert_eq!(rig.written(), "");
    rig.ask(replace(&[("retention.ms", "6")], false));
    assert_eq!(
        rig.written(),
        "config 2:a retention.ms=Some(\"6\")\nconfig 2:a cleanup.policy=None\n"
    );
}

#[test]
fn a_silent_broker_is_fenced_and_its_partitions_lose_their_leader() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    rig.create(topic("a", 1)).unwrap();
    rig.now += Duration::from_secs(9);
    assert!(rig.machine.deadline().unwrap() <= rig.now);
    let decision = rig.machine.expire(rig.at());
    rig.carry_out(decision);
    assert_eq!(rig.written(), "change 0 leader -1\nbroker 1 fenced 1 shutdown 0\n");

    // It restarts: first it is unfenced, then it leads the partitions without a leader.
    rig.start(1, 8);
    assert_eq!(rig.written(), "broker 1 fenced -1 shutdown 0\nchange 0 leader 1\n");
    let partition = rig.machine.image().partition("a", 0).unwrap();
    assert_eq!((partition.leader_epoch.0, partition.partition_epoch), (2, 2));
}

#[test]
fn a_broker_stops_after_its_partitions_have_new_leaders() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    rig.create(topic("a", 1)).unwrap();
    let epoch = rig.epoch(1);
    let stop = |rig: &mut Rig| {
        let offset = rig.machine.image().offset;
        let answer = rig.beat(1, epoch, |beat| {
            beat.want_shut_down = true;
            beat.metadata_offset = offset;
        });
        let Answer::Heartbeat(reply) = answer else { panic!("{answer:?}") };
        reply.should_shut_down
    };
    assert!(!stop(&mut rig));
    assert_eq!(rig.written(), "broker 1 fenced 0 shutdown 1\nchange 0 leader -1\n");
    assert!(stop(&mut rig));
    assert_eq!(rig.written(), "broker 1 fenced 1 shutdown 0\n");
}

#[test]
fn a_late_heartbeat_does_not_unfence_a_stopped_broker_that_led_nothing() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    let (epoch, offset) = (rig.epoch(1), rig.machine.image().offset);
    rig.beat(1, epoch, |beat| beat.want_shut_down = true);
    rig.beat(1, epoch, |beat| beat.metadata_offset = offset);
    assert!(rig.machine.image().broker(BrokerId(1)).unwrap().fenced);
    rig.start(1, 8);
    assert!(rig.machine.image().broker(BrokerId(1)).unwrap().is_active());
}

#[test]
fn partitions_move_between_two_stopping_brokers() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    rig.start(2, 8);
    let assignments = vec![(0, vec![BrokerId(1), BrokerId(2)])];
    rig.create(CreateTopic { assignments, ..topic("a", -1) }).unwrap();
    let epoch = rig.epoch(1);
    rig.beat(1, epoch, |beat| beat.want_shut_down = true);
    assert_eq!(rig.written(), "broker 1 fenced 0 shutdown 1\nchange 0 leader 2 isr [2]\n");
    // Broker 2 has not applied it yet.
    let Answer::Heartbeat(reply) = rig.beat(1, epoch, |beat| beat.want_shut_down = true) else {
        panic!()
    };
    assert!(!reply.should_shut_down);
    let (offset, other) = (rig.machine.image().offset, rig.epoch(2));
    rig.beat(2, other, |beat| beat.metadata_offset = offset);
    let Answer::Heartbeat(reply) = rig.beat(1, epoch, |beat| beat.want_shut_down = true) else {
        panic!()
    };
    assert!(reply.should_shut_down);
}

#[test]
fn a_restarted_node_replaces_its_previous_registration_immediately() {
    let options = ControllerOptions {
        local_broker: Some(Uuid::from_u128(8)),
        ..ControllerOptions::default()
    };
    let mut rig = Rig::with(options, &[("metadata.version", 33)]);
    rig.start(1, 7);
    rig.create(topic("a", 1)).unwrap();
    rig.start(1, 8);
    assert_eq!(rig.machine.image().partition("a", 0).unwrap().leader, Some(BrokerId(1)));
}

/// The controller of a node works long before its broker, which may have to check its logs first.
#[test]
fn a_restarted_node_fences_its_own_broker_if_that_does_not_return_in_time() {
    let options = ControllerOptions {
        local_broker: Some(Uuid::from_u128(8)),
        ..ControllerOptions::default()
    };
    let mut rig = Rig::with(options.clone(), &[("metadata.version", 33)]);
    rig.start(1, 7);
    rig.start(2, 8);
    let assignments = vec![(0, vec![BrokerId(1), BrokerId(2)])];
    rig.create(CreateTopic { assignments, ..topic("a", -1) }).unwrap();
    let (image, random) = (rig.machine.image().clone(), Random::from_seed(1));
    rig.machine = ControllerMachine::new(image, options, Arc::new(FewRules), random);
    let decision = rig.machine.activate(rig.at(), &[]);
    rig.carry_out(decision);
    rig.now += Duration::from_secs(8);
    let epoch = rig.epoch(2);
    rig.beat(2, epoch, |_| ());
    rig.now += Duration::from_secs(1);
    let decision = rig.machine.expire(rig.at());
    rig.carry_out(decision);
    assert_eq!(rig.written(), "change 0 leader 2 isr [2]\nbroker 1 fenced 1 shutdown 0\n");
}

#[test]
fn producer_ids_are_allocated_in_blocks_to_the_current_broker_epoch() {
    let mut rig = Rig::new();
    rig.start(1, 7);
    let epoch = rig.epoch(1);
    let mut firsts = Vec::new();
    for _ in 0..2 {
        let answer = rig.ask(AllocateProducerIds { broker: BrokerId(1), epoch });
        let Answer::ProducerIds(block) = answer else { panic!("{answer:?}") };
        firsts.push((block.first.0, block.len));
    }
    assert_eq!(firsts, [(0, 1000), (1000, 1000)]);
    assert_eq!(rig.written(), "producer ids to 2000\n");
    let stale = rig.ask(AllocateProducerIds { broker: BrokerId(1), epoch: epoch - 1 });
    assert_matches!(stale, Answer::Refused(error) if error.code == ErrorCode::StaleBrokerEpoch);
}

#[test]
fn an_idle_leader_writes_a_record_every_half_second() {
    let mut rig = Rig::new();
    rig.now += Duration::from_millis(499);
    assert!(rig.machine.expire(rig.at()).records.is_empty());
    assert_eq!(rig.machine.deadline(), Some(rig.now + Duration::from_millis(1)));
    rig.now += Duration::from_millis(1);
    let decision = rig.machine.expire(rig.at());
    rig.carry_out(decision);
    assert_eq!(rig.written(), "type 20\n");
    assert_eq!(rig.machine.deadline(), Some(rig.now + Duration::from_millis(500)));
}

#[test]
fn a_config_record_without_a_value_deletes_the_setting() {
    let mut rig = Rig::new();
    let resource = ConfigResource::all_brokers();
    for (value, left) in [(Some("1"), 1), (None, 0)] {
        let record = config_record(&resource, "k", value);
        let offset = rig.machine.image().offset + 1;
        rig.machine.replay(offset, &record).unwrap();
        assert_eq!(rig.machine.image().configs.len(), left);
    }
}

#[test]
fn feature_levels_change_only_if_all_brokers_support_them_and_nothing_is_lost() {
    let levels = [("metadata.version", 29), ("streams.version", 1)];
    let mut rig = Rig::with(ControllerOptions::default(), &levels);
    rig.start(1, 7);
    let update = |rig: &mut Rig, name: &str, level, upgrade| {
        let updates = vec![FeatureUpdate { name: name.into(), level, upgrade }];
        match rig.ask(UpdateFeatures { updates, kraft_version: 1, validate_only: false }) {
            Answer::Done(()) => rig.written(),
            Answer::Refused(error) => {
                assert_eq!(error.code, ErrorCode::InvalidUpdateVersion);
                error.message.unwrap()
            }
            other => panic!("{other:?}"),
        }
    };
    use UpgradeType::{SafeDowngrade, UnsafeDowngrade, Upgrade};
    let version = "metadata.version";
    assert_eq!(update(&mut rig, version, 33, Upgrade), "metadata.version 33\n");
    assert!(update(&mut rig, version, 34, Upgrade).contains("only supports versions 7-33"));
    let lossy = update(&mut rig, version, 31, SafeDowngrade);
    assert!(lossy.starts_with("Unsupported metadata.version downgrade from 33 to 31. Refusing"));
    assert!(update(&mut rig, version, 31, UnsafeDowngrade).contains("Unsafe metadata downgrade"));
    assert!(update(&mut rig, version, 31, Upgrade).contains("Can't downgrade the version"));
    let streams = "streams.version";
    // A broker of an earlier version of Ottla.
    let mut old = registration(2, 8);
    old.features.insert("group.version".into(), crate::cluster::VersionRange { min: 0, max: 0 });
    rig.ask(old);
    let unsupported = update(&mut rig, "group.version", 1, Upgrade);
    assert!(unsupported.ends_with("Broker 2 does not support this feature."), "{unsupported}");
    assert_eq!(update(&mut rig, streams, 0, SafeDowngrade), "streams.version 0\n");
    let unknown = update(&mut rig, "no.such.version", 0, SafeDowngrade);
    assert!(unknown.ends_with("Feature no.such.version not found."), "{unknown}");
    assert_eq!(rig.machine.image().features.get("no.such.version"), None);
    assert_eq!(rig.machine.image().feature_level(streams), 0);
    assert!(update(&mut rig, streams, 1, SafeDowngrade).contains("downgrade to a newer version"));
}
