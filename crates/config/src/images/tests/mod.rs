//! The settings of each image family, in a container whose files are in a temporary directory.

pub mod security;

use std::fs;

use tempfile::TempDir;

use super::data::DEFAULT;
use super::*;
use crate::listeners::Endpoint;
use crate::{Config, NodeConfig, Sources};

const KRAFT_FILE: &str = "process.roles=broker,controller\nnode.id=1\n\
    controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@localhost:9093\n\
    listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n";
const TEMPLATE: &str =
    include_str!("../../../../../docker/kafka/opt/kafka/config/server.properties");

pub(super) struct Setup {
    pub root: TempDir,
    sources: Sources,
}

/// A container with variables `NAME=VALUE`, and the volume that the engine adds.
pub(super) fn container(variables: &[&str]) -> Setup {
    let cluster_id = format!("CLUSTER_ID={DEFAULT_CLUSTER_ID}");
    let all = ["OTTLA_IMAGE=true", &cluster_id].into_iter().chain(variables.iter().copied());
    let env = all.map(|one| one.split_once('=').unwrap()).map(|(a, b)| (a.into(), b.into()));
    let sources = Sources { env: env.collect(), ..Sources::default() };
    Setup { root: tempfile::tempdir().unwrap(), sources }.mount(&"5e".repeat(32), DEFAULT, "rw")
}

impl Setup {
    pub fn append(self, path: &str, bytes: impl AsRef<[u8]>) -> Self {
        let path = self.root.path().join(path.trim_start_matches('/'));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, [&fs::read(&path).unwrap_or_default(), bytes.as_ref()].concat()).unwrap();
        self
    }

    fn mount(self, name: &str, point: &str, mode: &str) -> Self {
        let line = format!("2 1 8:1 /volumes/{name}/_data {point} {mode} - ext4 /dev/a rw\n");
        self.append("/proc/self/mountinfo", line)
    }

    fn volume(self, point: &str) -> Self {
        self.mount("shop", point, "rw")
    }

    fn data(self, dir: &str) -> Self {
        self.append(&format!("{dir}/meta.properties"), "version=1\nnode.id=1\ncluster.id=a\n")
    }

    pub fn file(mut self, text: &str) -> Self {
        self.sources.file = Some(self.root.path().join("server.properties"));
        self.append("server.properties", text)
    }

    pub fn load(&self) -> Config {
        Config::load_under(&self.sources, self.root.path()).unwrap()
    }

    pub fn error(&self) -> String {
        Config::load_under(&self.sources, self.root.path()).unwrap_err().to_string()
    }

    fn dir(&self) -> String {
        self.load().node().metadata_log_dir.display().to_string()
    }

    pub fn warnings(&self) -> String {
        self.load().warnings().join("\n")
    }

    /// The bound and the advertised listeners, with HOST for the container's name.
    fn listeners(&self) -> (String, String) {
        let config = self.load();
        let join =
            |all: &[Endpoint]| all.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let node = NodeConfig::read(&config, "HOST").unwrap();
        let bound = [node.listeners, node.controller_listeners].concat();
        (join(&bound), join(&node.advertised_listeners))
    }
}

#[test]
fn the_data_goes_to_the_volume_of_each_family() {
    assert_eq!(container(&[]).dir(), DEFAULT);
    for (volume, dir) in [
        ("/bitnami", "/bitnami/kafka/data"),
        ("/bitnami/kafka", "/bitnami/kafka/data"),
        ("/bitnami/kafka/data", "/bitnami/kafka/data"),
        ("/kafka", "/kafka/kafka-logs"),
        ("/kafka/data", "/kafka/data/4"),
        ("/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"),
        ("/tmp/kafka-logs", "/tmp/kafka-logs"),
    ] {
        let setup = container(&["NODE_ID=4"]).volume(volume);
        assert_eq!((setup.dir(), setup.warnings()), (dir.to_owned(), String::new()));
        assert_eq!(setup.volume(DEFAULT).dir(), DEFAULT);
    }
    assert_eq!(container(&[]).mount("scripts", "/kafka", "ro").dir(), DEFAULT);
    assert_eq!(container(&[]).volume("/tmp").data("/tmp/kafka-logs").dir(), DEFAULT);
}

#[test]
fn all_that_a_user_sets_takes_precedence_over_the_image() {
    for variable in ["KAFKA_LOG_DIRS=/a", "KAFKA_CFG_LOG_DIRS=/a", "KAFKA_LOG_DIR=/a"] {
        let setup = container(&[variable]).volume("/a").volume("/bitnami");
        assert_eq!((setup.dir(), setup.warnings()), ("/a".to_owned(), String::new()));
    }
    let text = format!("{KRAFT_FILE}log.dirs=/a\nottla.http.listener=:8080\n");
    let setup = container(&["KAFKA_KRAFT_CLUSTER_ID=mine"]).file(&text);
    let config = setup.load();
    assert_eq!((setup.dir().as_str(), config.cluster_id()), ("/a", Some("mine")));
    assert_eq!(config.get(keys::OTTLA_HTTP_LISTENER).as_deref(), Some(":8080"));
    assert_eq!(config.get(keys::OFFSETS_TOPIC_REPLICATION_FACTOR), 3, "Kafka's default");
    assert_eq!(container(&[]).file(KRAFT_FILE).dir(), DEFAULT);
}

#[test]
fn data_of_earlier_images_is_found() {
    let with_file = container(&[]).file(&format!("{KRAFT_FILE}log.dirs=/a,{DEFAULT}\n"));
    for (setup, warning) in [
        (container(&[]).volume("/bitnami"), "is not on the volume at /bitnami"),
        (container(&["KAFKA_LOG_DIR=/a"]), "log.dir has no effect"),
        (container(&["KAFKA_CFG_LOG_DIRS=/a"]), "move the data to /a"),
        (container(&["BROKER_ID=2"]), "the data belongs to node 1"),
        (with_file, "log.dirs has no effect"),
    ] {
        let setup = setup.data(DEFAULT);
        assert_eq!((setup.dir().as_str(), setup.load().node().id), (DEFAULT, 1));
        assert!(setup.warnings().contains(warning), "{}", setup.warnings());
    }
    assert_eq!(container(&[]).volume("/bitnami").data("/bitnami").dir(), "/bitnami");
    let both = container(&["KAFKA_LOG_DIRS=/a", "KAFKA_CFG_LOG_DIRS=/b"]);
    assert_eq!(both.dir(), "/a");
    assert_eq!(both.data("/b").dir(), "/b");
}

#[test]
#[cfg_attr(windows, ignore = "the image has the paths of Linux")]
fn data_of_earlier_images_keeps_its_node_id() {
    assert_eq!(container(&["BROKER_ID=2", "KAFKA_LOG_DIRS=/a"]).data("/a").load().node().id, 1);
    let file = "opt/kafka/config/server.properties";
    let mut mounted = container(&[]).append(file, "broker.id=0\nzookeeper.connect=zk\n");
    mounted.sources.file = Some(mounted.root.path().join(file));
    assert_eq!(mounted.load().node().id, 0);
    assert_eq!(mounted.data(DEFAULT).load().node().id, 1);
    // With the volume of another voter, it must not become that one.
    let voter = container(&["NODE_ID=2", "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:7,2@b:7"]);
    assert_eq!(voter.data(DEFAULT).load().node().id, 2);
}

#[test]
fn the_user_chooses_between_two_directories_with_data() {
    const BITNAMI: &str = "/bitnami/kafka/data";
    let both = |variables| container(variables).volume("/bitnami").data(DEFAULT).data(BITNAMI);
    for variables in [&[][..], &["KAFKA_CFG_LOG_DIRS=/bitnami/kafka/data"]] {
        let error = both(variables).error();
        assert!(error.starts_with(&format!("Both {DEFAULT} and {BITNAMI} hold")), "{error}");
    }
    assert_eq!(both(&["KAFKA_LOG_DIRS=/bitnami/kafka/data"]).dir(), BITNAMI);
    assert_eq!(
        both(&["KAFKA_CFG_LOG_DIRS=/bitnami/kafka/data,/var/lib/kafka/data"]).dir(),
        BITNAMI
    );
}

#[test]
fn data_of_zookeeper_is_chosen_unless_there_is_newer_data() {
    let of_host = |host| format!("/kafka/kafka-logs-{host}/meta.properties");
    let setup = container(&[]).volume("/kafka").append(&of_host("a1"), "version=0\n");
    assert_eq!(setup.dir(), "/kafka/kafka-logs-a1");
    assert!(setup.append(&of_host("b2"), "version=0\n").error().contains("Choose one"));
    let setup = container(&[]).volume("/bitnami");
    let setup = setup.append("/bitnami/kafka/data/meta.properties", "version=0\nbroker.id=1001\n");
    assert_eq!(setup.dir(), "/bitnami/kafka/data");
    assert_eq!(setup.data(DEFAULT).dir(), DEFAULT);
}

#[test]
fn a_volume_without_the_data_gets_a_warning() {
    let elsewhere = container(&["KAFKA_LOG_DIRS=/tmp/logs"]);
    assert_eq!(elsewhere.warnings(), "");
    assert!(elsewhere.volume(DEFAULT).warnings().contains("/tmp/logs is not on the volume"));
    let hidden = container(&[]).volume("/var/lib/kafka").warnings();
    assert!(hidden.ends_with("Mount it at /var/lib/kafka/data"), "{hidden}");
    // Kafka's images have their data below it.
    assert!(container(&[]).volume("/tmp").warnings().contains("is not on the volume at /tmp"));
    assert_eq!(container(&[]).volume("/tmp").volume(DEFAULT).warnings(), "");
}

#[test]
fn listeners_follow_from_the_variables_of_each_family() {
    let local = "PLAINTEXT://:9092,CONTROLLER://localhost:9093";
    for (variables, bound, advertised) in [
        ("", "PLAINTEXT://:9092,CONTROLLER://:9093", "PLAINTEXT://HOST:9092"),
        ("KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092", local, "PLAINTEXT://HOST:9092"),
        ("KAFKA_ADVERTISED_HOST_NAME=a KAFKA_ADVERTISED_PORT=7", local, "PLAINTEXT://a:7"),
        ("KAFKA_ADVERTISED_HOST_NAME=::1 KAFKA_PORT=tcp://a:1", local, "PLAINTEXT://[::1]:9092"),
        ("ADVERTISED_HOST=a ADVERTISED_PORT=7", local, "PLAINTEXT://a:7"),
        ("ADVERTISED_HOST_NAME=a HOST_NAME=0.0.0.0", local, "PLAINTEXT://a:9092"),
        ("KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://a:9092", local, "PLAINTEXT://a:9092"),
        (
            "KAFKA_ADVERTISED_HOST_NAME=a KAFKA_PORT=9093 KAFKA_BROKER_ID=-1",
            "PLAINTEXT://:9093,CONTROLLER://localhost:9094",
            "PLAINTEXT://a:9093",
        ),
        (
            "NODE_ID=2 NODE_ROLE=combined KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:7,2@b:8",
            "PLAINTEXT://:9092,CONTROLLER://:8",
            "PLAINTEXT://HOST:9092",
        ),
        (
            "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:7 ALLOW_PLAINTEXT_LISTENER=yes",
            "PLAINTEXT://:7,CONTROLLER://localhost:9093",
            "PLAINTEXT://a:7",
        ),
        ("NODE_ROLE=controller", "CONTROLLER://:9093", ""),
        (
            "NODE_ID=2 NODE_ROLE=broker KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:7 \
             KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT",
            "PLAINTEXT://:9092",
            "PLAINTEXT://HOST:9092",
        ),
        (
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT",
            "PLAINTEXT://:9092,CONTROLLER://:9093",
            "PLAINTEXT://HOST:9092",
        ),
        (
            "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:7,PLAINTEXT_HOST://b:8 \
             KAFKA_CONTROLLER_LISTENER_NAMES=raft KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9",
            "PLAINTEXT://:7,PLAINTEXT_HOST://:8,RAFT://:9",
            "PLAINTEXT://a:7,PLAINTEXT_HOST://b:8",
        ),
        (
            "KAFKA_CFG_LISTENERS=CLIENT://:7,INTERNAL://:8 \
             KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:PLAINTEXT,INTERNAL:PLAINTEXT",
            "CLIENT://:7,INTERNAL://:8,CONTROLLER://localhost:9093",
            "CLIENT://HOST:7,INTERNAL://HOST:8",
        ),
        ("KAFKA_LISTENERS=SSL://:7", "SSL://:7,CONTROLLER://localhost:9093", "SSL://HOST:7"),
    ] {
        let setup = container(&variables.split_whitespace().collect::<Vec<_>>());
        assert_eq!(setup.listeners(), (bound.into(), advertised.into()), "{variables}");
    }
}

#[test]
fn bitnamis_variables_listen_on_the_advertised_port_and_on_9092() {
    let advertised = "KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://a:9093";
    let map = "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT";
    for variables in [&[advertised][..], &[advertised, map]] {
        let (bound, told) = container(variables).listeners();
        assert_eq!(bound, "PLAINTEXT://:9093,PLAINTEXT_HOST://:9092,CONTROLLER://localhost:9094");
        assert_eq!(told, "PLAINTEXT://a:9093,PLAINTEXT_HOST://a:9093");
    }
    let voter = container(&[advertised, "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=1@b:9093"]);
    assert_eq!(voter.listeners().0, "PLAINTEXT://:9092,CONTROLLER://:9093");
}

#[test]
fn an_empty_host_is_the_canonical_name() {
    let hosts = "127.0.0.1 localhost\n192.0.2.7\tkafka-0.kafka.shop.svc\tkafka-0\n192.0.2.8 b a\n";
    assert_eq!(canonical_name("kafka-0", hosts), "kafka-0.kafka.shop.svc");
    assert_eq!(canonical_name("a", hosts), "a");
    let config = Config::from_overrides(&[(ADVERTISED, "PLAINTEXT://:9092")]).unwrap();
    let own = Some(crate::host_name())
        .filter(|name| ottla_system::sys::resolver::resolve(name, 0).is_ok());
    let advertised = config.node().advertised_listeners[0].host.as_deref();
    assert_eq!(advertised, own.as_deref().or(Some("localhost")));
}

#[test]
fn variables_without_a_prefix_count_last_and_only_in_the_image() {
    let mut setup = container(&["NODE_ID=2", "NODE_ROLE=worker", "CREATE_TOPICS=a:3:1"]);
    assert_eq!((setup.load().node().id, setup.load().topics_at_start().len()), (2, 1));
    setup.sources.env.remove(0);
    assert_eq!((setup.load().node().id, setup.load().topics_at_start().len()), (1, 0));
    let setup = container(&["NODE_ID=2", "KAFKA_BROKER_ID=3"]);
    assert_eq!(setup.load().node().id, 3);
    assert!(setup.warnings().starts_with("environment NODE_ID has no effect"));
    let foreign = container(&["NODE_ID=worker-1"]);
    assert_eq!(foreign.warnings(), "environment NODE_ID has no effect: it is not a number");
}

#[test]
fn outside_of_the_image_the_later_of_two_variables_counts() {
    let mut setup = container(&["KAFKA_LOG_DIRS=/a", "KAFKA_CFG_LOG_DIRS=/b"]);
    setup.sources.env.remove(0);
    assert_eq!(setup.dir(), "/b");
    assert!(setup.warnings().starts_with("environment KAFKA_LOG_DIRS has no effect"));
    setup.sources.env.reverse();
    assert_eq!(setup.dir(), "/a");
}

#[test]
fn bitnamis_names_are_read_in_any_order() {
    let variables =
        ["KAFKA_NUM_PARTITIONS=2", "KAFKA_CFG_NUM_PARTITIONS=3", "KAFKA_MAX_MESSAGE_BYTES=7"];
    let config = container(&variables).load();
    assert_eq!((config.get(keys::NUM_PARTITIONS), config.get(keys::MESSAGE_MAX_BYTES)), (2, 7));
    let [warning] = config.warnings() else { panic!("{:?}", config.warnings()) };
    assert!(warning.starts_with("environment KAFKA_CFG_NUM_PARTITIONS has no effect"));
}

#[test]
fn bitnamis_cluster_id_formats_no_server_outside_of_the_image() {
    let mut setup = container(&["KAFKA_CLUSTER_ID=mine"]).file(KRAFT_FILE);
    setup.sources.env.drain(..2);
    assert!(!setup.load().formats_itself());
    assert!(setup.warnings().starts_with("environment KAFKA_CLUSTER_ID has no effect"));
}

#[test]
fn topics_are_separated_as_in_wurstmeisters_image() {
    for variables in [
        &["KAFKA_CREATE_TOPICS=a:1:1,\nb:2:1\n"][..],
        &["KAFKA_CREATE_TOPICS=\"a:1:1,b:2:1\""],
        &["KAFKA_CREATE_TOPICS=a:1:1 b:2:1", "KAFKA_CREATE_TOPICS_SEPARATOR= "],
        &["KAFKA_CREATE_TOPICS=a:1:1:compact,delete\nb:2:1", "KAFKA_CREATE_TOPICS_SEPARATOR=$'\n'"],
    ] {
        let config = container(variables).load();
        let topics = config.topics_at_start().iter().map(|topic| (&*topic.name, topic.partitions));
        assert_eq!(topics.collect::<Vec<_>>(), [("a", 1), ("b", 2)], "{variables:?}");
        assert!(config.warnings().is_empty());
    }
}

#[test]
fn the_files_of_the_image_are_defaults_until_they_are_edited() {
    let plain = container(&["KAFKA_BROKER_ID=3"]).file(TEMPLATE);
    assert_eq!((plain.load().node().id, plain.dir().as_str()), (3, TEMPLATE_LOG_DIR));
    assert_eq!(plain.listeners(), container(&[]).listeners());
    assert_eq!(plain.volume(DEFAULT).dir(), DEFAULT);
    let text = TEMPLATE.replace("localhost:9092", "kafka:7").replace(TEMPLATE_LOG_DIR, "/a");
    let edited = container(&[]).file(&text);
    assert_eq!(
        (edited.listeners().1.as_str(), edited.dir().as_str()),
        ("PLAINTEXT://kafka:7", "/a")
    );
    let confluent = include_str!("../../../../../docker/kafka/etc/kafka/kafka.properties");
    assert_eq!(container(&[]).file(confluent).dir(), DEFAULT);
}

#[test]
fn edits_of_confluents_file_take_precedence_over_variables_and_change_nothing_else() {
    let variables = [
        "OTTLA_FILE_HAS_EDITS=true",
        "KAFKA_BROKER_ID=2",
        "KAFKA_NUM_PARTITIONS=2",
        "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://a:29092",
    ];
    let confluent = include_str!("../../../../../docker/kafka/etc/kafka/kafka.properties");
    let edited = container(&variables).file(&format!("{confluent}num.partitions=5\n"));
    assert_eq!(edited.load().get(keys::NUM_PARTITIONS), 5);
    assert_eq!(edited.load().node(), container(&variables).load().node());
    assert_eq!(edited.warnings(), "");
}

#[test]
fn a_file_for_zookeeper_starts_a_single_node() {
    let setup = container(&[]).file("broker.id=0\nzookeeper.connect=zk\nadvertised.host.name=a\n");
    assert_eq!((setup.load().node().id, setup.listeners().1.as_str()), (0, "PLAINTEXT://a:9092"));
}

#[test]
fn voters_beside_zookeeper_make_one_cluster() {
    let broker = |id: i32, lines: &[&str]| {
        let own =
            [format!("KAFKA_BROKER_ID={id}"), format!("KAFKA_ADVERTISED_HOST_NAME=kafka{id}")];
        container(&[&["KAFKA_ZOOKEEPER_CONNECT=zk:2181", &own[0], &own[1]], lines].concat())
    };
    let lines = ["KAFKA_CONTROLLER_QUORUM_VOTERS=2@kafka2:9093"];
    assert_eq!(broker(2, &lines).listeners().0, "PLAINTEXT://:9092,CONTROLLER://:9093");
    let other = broker(3, &lines).load();
    assert!(other.node().is_broker && !other.node().is_controller);
    assert!(!other.uses_zookeeper());
}

#[test]
fn only_our_compose_files_serve_the_host_on_both_ports() {
    let file = [
        "KAFKA_LISTENERS=PLAINTEXT://:29092,CONTAINERS://:9092,DOCKER://:19092",
        "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:7,CONTAINERS://a:9092,DOCKER://a:19092",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,CONTAINERS:PLAINTEXT,DOCKER:SSL",
        "KAFKA_INTER_BROKER_LISTENER_NAME=DOCKER",
    ];
    // The port that CONTAINERS tells the host, and the second port of a listener.
    let ports = |more: &[&str]| {
        let config = container(&[&file, more].concat()).load();
        let told = compose::address_for_host(&config, "CONTAINERS").map(|it| it.port);
        (told, compose::second_port(&config).map(|it| it.port))
    };
    let on = "OTTLA_ACCEPT_BOTH_PORTS=true";
    let older = "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://b:7,DOCKER://a:19092";
    assert_eq!(ports(&[on]), (Some(7), None));
    assert_eq!(ports(&[on, older]), (None, Some(9092)));
    assert_eq!(ports(&[on, older, "KAFKA_OTTLA_SCHEMA_REGISTRY_LISTENER=:9092"]), (None, None));
    let own_host = file[1].replace("a:9092", "b:9092");
    let other_protocol = file[2].replace("CONTAINERS:PLAINTEXT", "CONTAINERS:SSL");
    for more in [&[][..], &[older], &[on, &own_host], &[on, &other_protocol]] {
        assert_eq!(ports(more), (None, None), "{more:?}");
    }
}
