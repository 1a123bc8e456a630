//! Translates the old cluster's metadata to the first records of a metadata log. `[P]`
//!
//! The records describe a KRaft cluster whose brokers have all stopped: they are registered and fenced,
//! and the in-sync replicas are eligible leaders. So the usual rules elect: a replica that has stopped
//! cleanly leads at once, and after a kill the logs are compared.
//!
//! A node that cannot be parsed fails the import, since it may deny access or keep records.

mod access;
mod completion;
mod settings;
mod topics;

use md5::{Digest as _, Md5};
use ottla_config::{Config, keys};
use ottla_metadata::cluster::records::MetadataRecord;
use ottla_protocol::messages::producer_ids_record::ProducerIdsRecord;
use ottla_types::{SortedMap, TopicId};
use serde_json::Value;
use uuid::Uuid;

pub use self::completion::{Completion, Provisional};
pub use self::topics::{broker_ids, check_all_known};
use crate::client::Tree;
use crate::roster::Standing;
use crate::volume::OldData;

pub const TOPICS: &str = "/brokers/topics";
pub const DELETED_TOPICS: &str = "/admin/delete_topics";
const PRODUCER_IDS: &str = "/latest_producer_id_block";
const TOKENS: &str = "/delegation_token/tokens";

/// What [`from_zookeeper`] needs.
pub const ROOTS: [&str; 11] = [
    TOPICS,
    DELETED_TOPICS,
    PRODUCER_IDS,
    TOKENS,
    "/config/topics",
    "/config/brokers",
    "/config/users",
    "/config/clients",
    "/config/ips",
    "/kafka-acl",
    "/kafka-acl-extended",
];
/// What [`origin`] needs.
pub const ORIGIN: [&str; 2] = ["/cluster/id", "/controller_epoch"];
/// Kafka's old tools make their changes by adding children to these.
pub const WRITTEN_BY_TOOLS: [&str; 5] = [
    TOPICS,
    DELETED_TOPICS,
    "/config/changes",
    "/kafka-acl-changes",
    "/kafka-acl-extended-changes",
];

/// The epoch of the old brokers' registrations, and in their markers of a clean stop.
pub const IMPORTED_BROKER_EPOCH: i64 = 0;

/// Above all ids that the old cluster has given out, also if ZooKeeper has forgotten them: it took a
/// thousand at a time.
const FIRST_PRODUCER_ID: i64 = 1 << 40;

#[derive(Default)]
pub struct Import {
    pub records: Vec<MetadataRecord>,
    pub topic_ids: SortedMap<String, ImportedId>,
    pub warnings: Vec<String>,
}

#[derive(Clone, Copy)]
pub struct ImportedId {
    pub id: TopicId,
    pub is_from_zookeeper: bool,
}

/// Id and controller epoch of the old cluster. The epoch rises whenever that runs again.
pub fn origin(tree: &Tree) -> Option<(String, String)> {
    let [cluster, epoch] = ORIGIN;
    let id = json(tree, cluster).ok()?["id"].as_str()?.to_owned();
    Some((id, String::from_utf8_lossy(tree.get(epoch)?).into_owned()))
}

/// Names one run of the old cluster.
pub fn run_of((id, epoch): &(String, String)) -> String {
    format!("{id}/{epoch}")
}

/// All brokers get the same topic ids from this.
pub fn from_zookeeper(
    tree: &Tree,
    old: Option<&OldData>,
    standing: &Standing,
    config: &Config,
) -> Result<Import, String> {
    let mut import = Import::default();
    let topics = topics::read(tree, old, standing, config)?;
    topics::add(&mut import, &topics);
    for topic in &topics {
        settings::add_topic(&mut import, tree, &topic.name, config)?;
    }
    settings::add_brokers(&mut import, tree, config)?;
    access::add_acls(&mut import, tree)?;
    access::add_users_and_quotas(&mut import, tree)?;
    if !topics.is_empty() {
        let block = json(tree, PRODUCER_IDS)?;
        let end = block["block_end"].as_str().and_then(|end| end.parse::<i64>().ok());
        import.add_producer_ids(end.unwrap_or(0).saturating_add(1));
    }
    if children(tree, TOKENS).next().is_some() {
        import.warnings.push("Delegation tokens are not imported; create new ones".to_owned());
    }
    Ok(import)
}

/// For a single broker whose ZooKeeper is gone.
pub fn from_folders(old: &OldData, standing: &Standing, config: &Config) -> Import {
    let mut import = Import::default();
    let topics = topics::of_folders(old, standing, config);
    topics::add(&mut import, &topics);
    for topic in &topics {
        settings::add_unknown_topic(&mut import, &topic.name);
    }
    import.add_producer_ids(0);
    import.warnings.push(
        "ZooKeeper's metadata are missing, so the topics are imported from the folders alone. Nothing \
         in them is deleted or compacted until you set their cleanup.policy, retention.ms and \
         retention.bytes. Other settings, ACLs, quotas and SCRAM users are added when the ZooKeeper of \
         zookeeper.connect answers with this cluster's id, now or after a restart"
            .to_owned(),
    );
    if !config.get(keys::AUTHORIZER_CLASS_NAME).is_empty() {
        access::add_unknown_acls(&mut import);
    }
    import
}

impl Import {
    fn add_producer_ids(&mut self, next: i64) {
        let record = ProducerIdsRecord {
            broker_id: -1,
            broker_epoch: -1,
            next_producer_id: next.max(FIRST_PRODUCER_ID),
            ..Default::default()
        };
        self.records.push(record.into());
    }
}

/// The names of the nodes right below a path.
fn children<'t>(tree: &'t Tree, path: &str) -> impl Iterator<Item = &'t str> + use<'t> {
    descendants(tree, path).filter(|rest| !rest.contains('/'))
}

fn descendants<'t>(tree: &'t Tree, path: &str) -> impl Iterator<Item = &'t str> + use<'t> {
    let prefix = format!("{path}/");
    tree.range(prefix.clone()..).map_while(move |(path, _)| path.strip_prefix(&prefix))
}

/// Null for a missing or empty node.
fn json(tree: &Tree, path: &str) -> Result<Value, String> {
    match tree.get(path).filter(|data| !data.is_empty()) {
        Some(data) => serde_json::from_slice(data).map_err(|_| invalid(path)),
        None => Ok(Value::Null),
    }
}

/// The keys and values in a node below `/config`.
fn entries(tree: &Tree, path: &str) -> Result<Vec<(String, String)>, String> {
    let node = json(tree, path)?;
    if node.is_null() {
        return Ok(Vec::new());
    }
    let entry = |(key, value): (&String, &Value)| Some((key.clone(), value.as_str()?.to_owned()));
    let all = node["config"].as_object().and_then(|all| all.iter().map(entry).collect());
    all.ok_or_else(|| invalid(path))
}

fn invalid(path: &str) -> String {
    format!(
        "the node {path:?} in ZooKeeper cannot be parsed, so nothing was imported. Mend or delete \
         it. {}",
        crate::START_AFRESH
    )
}

/// The same id for the same text. In Kafka's base64 it does not begin with a dash.
fn derived_id(text: &str) -> Uuid {
    let mut bytes: [u8; 16] = Md5::digest(text).into();
    bytes[0] &= 0x7f;
    Uuid::from_bytes(bytes)
}
