//! What was decided about the data still holds after a kill, and when the data is opened in another way.

use std::fs;

use crate::background::{Detached, Folder};
use crate::tools::{finish, ottla, until};

const OLD_RECORD: &str = r#"{"timestamp": 1500000000000, "value": "old"}"#;

/// Starts from a properties file that has these lines, and otherwise Kafka's defaults.
fn with_file(folder: &Folder, lines: &str) -> Detached {
    let node = "process.roles=broker,controller\nnode.id=1\nlog.dirs=ottla-data\n\
                listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0\n\
                controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=localhost:9093\n\
                log.retention.check.interval.ms=20\nlog.initial.task.delay.ms=0\n";
    folder.write("server.properties", &format!("{node}{lines}"));
    folder.run("stop").ok();
    folder.detach("server.properties")
}

fn is_stored(broker: &Detached) -> bool {
    broker.tool("configs --describe --broker-defaults", "").contains("log.retention.ms=-1")
}

fn keeps_offsets(broker: &Detached) -> bool {
    let all = broker.tool("configs --describe --all --broker 1", "");
    all.contains("offsets.retention.minutes=2147483647")
}

/// Returns the records of the topic `t` after retention has looked at all topics.
fn after_retention(broker: &Detached) -> String {
    broker.tool("topics create canary --if-not-exists --config retention.ms=1", "");
    for _ in 0..2 {
        broker.tool("console-producer --topic canary", "x\n");
        let offset = |time| broker.tool(&format!("get-offsets --topic canary --time {time}"), "");
        until(&|| offset("earliest") == offset("latest"));
    }
    broker.tool("consume t -e", "")
}

#[test]
fn records_without_expiry_stay_until_a_start_sets_a_retention() {
    for limit in ["log.retention.hours=24", "ottla.unlimited.retention.enable=false"] {
        let folder = Folder::new();
        folder.detach("--port 0").tool("produce t --json", OLD_RECORD);
        let broker = with_file(&folder, "");
        assert_eq!(after_retention(&broker), "old\n");
        assert!(is_stored(&broker) && keeps_offsets(&broker));

        let broker = with_file(&folder, limit);
        assert_eq!(after_retention(&broker), "");
        assert!(!is_stored(&broker) && !keeps_offsets(&broker));
        assert!(!is_stored(&with_file(&folder, "")));
        assert!(is_stored(&with_file(&folder, "ottla.unlimited.retention.enable=true")));
    }
}

#[test]
fn a_retention_that_a_user_has_stored_is_left_alone() {
    let folder = Folder::new();
    let store =
        |value| format!("configs --alter --broker-defaults --add-config log.retention.ms={value}");
    folder.detach("--port 0").tool(&store(-1), "");
    let broker = with_file(&folder, "log.retention.hours=24");
    assert!(is_stored(&broker));
    broker.tool(&store(5000), "");
    assert!(!is_stored(&with_file(&folder, "ottla.unlimited.retention.enable=true")));
}

#[test]
fn a_cluster_that_kafka_has_formatted_stores_no_retention() {
    let folder = Folder::new();
    folder.detach("--port 0 --override ottla.unlimited.retention.enable=false");
    folder.run("stop").ok();
    let identity = fs::read_to_string(folder.path("ottla-data/meta.properties")).unwrap();
    folder.write(
        "ottla-data/meta.properties",
        &format!("#\n#Fri Jan 08 12:00:00 UTC 2027\n{identity}"),
    );
    assert!(!is_stored(&folder.detach("--port 0")));
}

#[test]
fn the_image_keeps_records_in_dev_mode() {
    for (dev, hours) in [("true", "-1"), ("false", "168")] {
        let mut command = ottla("config --print");
        command.env("OTTLA_IMAGE", "true").env("KAFKA_OTTLA_DEV_ENABLE", dev);
        assert!(finish(&mut command, "").ok().contains(&format!("\nlog.retention.hours={hours} ")));
    }
}

#[test]
fn an_emptied_topic_stays_empty_after_a_kill() {
    let folder = Folder::new();
    let broker = folder.detach("--port 0");
    broker.tool("produce t", "a\nb\n");
    broker.tool("topics empty t", "");
    broker.signal("KILL");
    assert_eq!(folder.detach("--port 0").tool("consume t -e", ""), "");
}

#[test]
fn a_seed_is_added_to_data_that_never_had_one_and_never_replaces_it() {
    let folder = Folder::new();
    folder.write("seed/topics.txt", "a\nb\n");
    folder.write("seed/records/a.jsonl", r#"{"value": "seeded"}"#);
    folder.write("seed/schemas/b-value.avsc", r#""int""#);
    folder.detach("--port 0").tool("produce own", "mine\n");
    let restart = || {
        folder.run("stop").ok();
        folder.detach("--port 0 --seed seed")
    };
    let broker = restart();
    assert_eq!(broker.tool("consume a -e", ""), "seeded\n");
    assert!(broker.tool("schemas list", "").contains("b-value"));
    broker.tool("topics delete b", "");
    assert!(!restart().tool("topics --list", "").contains("b\n"), "a deleted topic stays deleted");

    folder.write("seed/topics.txt", "a\nb\nc\nown 2\n");
    folder.run("stop").ok();
    folder.run("--detach --port 0 --seed seed --reseed").fails(1, "known to come from a seed");
    let started = folder.run("--detach --port 0 --seed seed");
    assert!(
        started.err.contains("differs from the seed folder 'seed' in the topics own."),
        "{started:?}"
    );
    let broker = folder.detach("--port 0 --seed seed");
    assert_eq!(
        broker.tool("consume own -e", "") + &broker.tool("consume a -e", ""),
        "mine\nseeded\n"
    );
    assert_eq!(broker.tool("consume c -e", ""), "");
}

/// The metadata log can end after any of its batches.
#[test]
fn an_added_topic_is_marked_as_partly_loaded_before_it_exists() {
    let folder = Folder::new();
    for (topic, all) in [("first", "first"), ("newcomer", "first\nnewcomer")] {
        folder.write("seed/topics.txt", all);
        folder.write(&format!("seed/records/{topic}.jsonl"), r#"{"value": 1}"#);
        folder.detach("--port 0 --seed seed");
        folder.run("stop").ok();
    }
    let log = folder.run(
        "dump-log --cluster-metadata-decoder --files ottla-data/__cluster_metadata-0/00000000000000000000.log",
    );
    let log = log.ok();
    assert!(log.find("ottla.seed.adding").unwrap() < log.find(r#""name":"newcomer""#).unwrap());
}
