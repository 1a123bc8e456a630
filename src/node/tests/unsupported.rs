//! Whole nodes on directories and in clusters with features that they do not have.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_config::{Config, Sources};
use ottla_metadata::cluster::records::MetadataRecord;
use ottla_metadata::cluster::{ConfigResource, ResourceType};
use ottla_protocol::messages::config_record::ConfigRecord;
use ottla_protocol::messages::feature_level_record::FeatureLevelRecord;
use ottla_protocol::messages::remove_topic_record::RemoveTopicRecord;
use ottla_protocol::messages::topic_record::TopicRecord;
use ottla_storage::log::file_names::{LOG_START_CHECKPOINT, METADATA_LOG, REMOTE_LOG_INDEX_CACHE};
use ottla_system::sys::clock::within;
use ottla_types::{SortedMap, Timestamp, TopicId};

use crate::node::Broker;
use crate::node::tests::{client, create};

/// The metadata log of one node of Kafka 4.4.0, whose topic `tiered` has remote segments.
const TIERED: &[u8] = include_bytes!("kafka-4.4.0-metadata.log");
const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";
const EPOCHS: &str = "0\n2\n0 0\n2 2404\n";

fn config(dir: &Path, more: &[(&str, &str)]) -> Config {
    let own = [
        ("log.dirs", dir.to_str().unwrap()),
        ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ("metadata.max.idle.interval.ms", "0"),
    ];
    let overrides = own.iter().chain(more).map(|(a, b)| ((*a).to_owned(), (*b).to_owned()));
    let env = vec![("CLUSTER_ID".to_owned(), CLUSTER_ID.to_owned())];
    Config::load(Sources { overrides: overrides.collect(), env, ..Sources::default() }).unwrap()
}

fn write(dir: &Path, name: &str, contents: impl AsRef<[u8]>) {
    fs::create_dir_all(dir.join(name).parent().unwrap()).unwrap();
    fs::write(dir.join(name), contents).unwrap();
}

/// What Kafka leaves of a partition whose records before offset 4001 are remote.
fn write_tiered_log(dir: &Path) {
    write(dir, "tiered-0/00000000000000004001.log", "");
    write(dir, "tiered-0/leader-epoch-checkpoint", EPOCHS);
    write(dir, LOG_START_CHECKPOINT, "0\n1\ntiered 0 0\n");
    write(dir, ".kafka_cleanshutdown", r#"{"version":0,"brokerEpoch":61}"#);
    fs::create_dir(dir.join(REMOTE_LOG_INDEX_CACHE)).unwrap();
}

/// All files and folders below `dir`, with their contents.
fn files(dir: &Path) -> SortedMap<PathBuf, Option<Vec<u8>>> {
    let mut found = SortedMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(files(&path));
        }
        found.insert(path.clone(), fs::read(path).ok());
    }
    found
}

async fn refusal(config: Config) -> String {
    Broker::start(config).await.map(drop).unwrap_err().to_string()
}

fn setting(topic: &str, name: &str, value: &str) -> MetadataRecord {
    MetadataRecord::from(ConfigRecord {
        resource_type: ResourceType::Topic.code(),
        resource_name: topic.into(),
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    })
}

fn level(name: &str, feature_level: i16) -> MetadataRecord {
    FeatureLevelRecord { name: name.into(), feature_level, ..Default::default() }.into()
}

/// Writes records that this controller would refuse, as one of Kafka does.
fn append(broker: &Broker, records: &[MetadataRecord]) {
    let raft = broker.parts().controller.raft().unwrap();
    let values: Vec<_> = records.iter().map(|record| record.encode(33).unwrap()).collect();
    raft.append(raft.status().epoch, &values, Timestamp(0)).unwrap();
}

/// A directory whose metadata log ends with these records.
async fn stored(records: &[MetadataRecord]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(config(dir.path(), &[])).await.unwrap();
    let raft = broker.parts().controller.raft().unwrap();
    broker.stop().await;
    let (end, epoch) = (raft.log_end(), raft.status().epoch);
    let options = ottla_records::batch_builder::BatchOptions {
        base_offset: end,
        leader_epoch: epoch,
        ..Default::default()
    };
    let mut batch = ottla_records::batch_builder::BatchBuilder::new(options);
    for record in records {
        batch.append(Timestamp(0), None, Some(&record.encode(33).unwrap()));
    }
    let path = dir.path().join(METADATA_LOG).join("00000000000000000000.log");
    fs::write(&path, [fs::read(&path).unwrap(), batch.build().unwrap().to_vec()].concat()).unwrap();
    dir
}

#[tokio::test]
async fn a_directory_with_a_tiered_topic_is_refused_before_any_file_changes() {
    let dir = tempfile::tempdir().unwrap();
    let identity = format!("version=1\nnode.id=1\ncluster.id={CLUSTER_ID}\n");
    write(dir.path(), "meta.properties", identity);
    write(dir.path(), "__cluster_metadata-0/00000000000000000000.log", TIERED);
    write_tiered_log(dir.path());
    let before = files(dir.path());
    let error = refusal(config(dir.path(), &[])).await;
    assert!(error.contains("for topic tiered.") && error.contains("with Apache Kafka"), "{error}");
    assert_eq!(files(dir.path()), before);
}

#[tokio::test]
async fn stored_settings_and_levels_decide_whether_a_node_starts() {
    let topic_id = TopicId::from_u128(777);
    let topic = MetadataRecord::from(TopicRecord { name: "a".into(), topic_id, ..<_>::default() });
    let removed = MetadataRecord::from(RemoveTopicRecord { topic_id, ..Default::default() });
    let enable = |value| setting("a", "remote.storage.enable", value);
    let no_copies = setting("a", "remote.log.copy.disable", "true");
    let cases = [
        (vec![topic.clone(), enable(" TRUE"), no_copies.clone()], Some("for topic a.")),
        (vec![topic.clone(), enable("true"), no_copies, enable("false")], None),
        (vec![topic, enable("true"), removed], None),
        (vec![level("metadata.version", 34)], Some("has metadata.version=34,")),
        (vec![level("transaction.version", 3)], Some("has transaction.version=3,")),
        (vec![level("later.version", 1)], Some("has later.version=1,")),
        (vec![level("later.version", 1), level("later.version", 0)], None),
    ];
    for (records, expected) in cases {
        let dir = stored(&records).await;
        let (before, config) = (files(dir.path()), config(dir.path(), &[]));
        let Some(expected) = expected else {
            Broker::start(config).await.unwrap().stop().await;
            continue;
        };
        let error = refusal(config).await;
        assert!(error.contains(expected), "{error}");
        assert!(files(dir.path()) == before, "{expected}");
    }
}

#[tokio::test]
async fn a_tiered_log_whose_metadata_are_lost_is_not_loaded() {
    let dir = tempfile::tempdir().unwrap();
    Broker::start(config(dir.path(), &[])).await.unwrap().stop().await;
    write_tiered_log(dir.path());
    let error = refusal(config(dir.path(), &[])).await;
    assert!(error.contains("tiered-0 has its first records in remote storage"), "{error}");
    let epochs = fs::read_to_string(dir.path().join("tiered-0/leader-epoch-checkpoint"));
    assert_eq!(epochs.unwrap(), EPOCHS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_topic_that_becomes_tiered_stops_running_nodes_and_keeps_new_ones_out() {
    let [first, second, third] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let controller = Broker::start(config(first.path(), &[])).await.unwrap();
    let address = controller.controller_addresses()[0].to_string();
    let broker = |dir: &Path, id| {
        let role = [("process.roles", "broker"), ("listeners", "PLAINTEXT://127.0.0.1:0")];
        let place = [("node.id", id), ("controller.quorum.bootstrap.servers", address.as_str())];
        config(dir, &[role, place].concat())
    };
    let running = Broker::start(broker(second.path(), "2")).await.unwrap();
    assert_eq!(create(&mut client(&controller), "a"), 0);
    append(&controller, &[setting("a", "remote.storage.enable", "true")]);
    let reason = within(Duration::from_secs(30), running.failed()).await.unwrap();
    assert!(reason.contains("for topic a."), "{reason}");
    assert!(running.parts().image.borrow().settings(&ConfigResource::topic("a")).is_none());
    let error = refusal(broker(third.path(), "3")).await;
    assert!(error.contains("for topic a."), "{error}");
    assert!(running.parts().controller.image().broker(ottla_types::BrokerId(3)).is_none());
    running.stop().await;
    controller.stop().await;
}
