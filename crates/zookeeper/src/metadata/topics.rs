//! Topics, their assignments and their brokers. `[P]`

use ottla_config::{Config, keys};
use ottla_metadata::cluster::{
    BrokerRegistration, METADATA_VERSIONS, PartitionRegistration, features,
};
use ottla_protocol::messages::topic_record::TopicRecord;
use ottla_types::{
    BrokerId, LeaderEpoch, SortedMap, SortedSet, TopicPartition, directory, parse_uuid,
};
use serde_json::Value;

use super::{
    DELETED_TOPICS, IMPORTED_BROKER_EPOCH, Import, ImportedId, TOPICS, children, derived_id,
    invalid, json,
};
use crate::client::Tree;
use crate::roster::Standing;
use crate::volume::{OldData, UsedLog};

/// Without ZooKeeper, leader epochs go on this far above the highest one in any folder. Clients and
/// transaction markers can have seen epochs that no checkpoint has.
const EPOCH_MARGIN: i32 = 1000;

pub struct Topic {
    pub name: String,
    id: ImportedId,
    partitions: Vec<PartitionRegistration>,
}

/// The brokers that have replicas.
pub fn broker_ids(tree: &Tree) -> Result<Vec<i32>, String> {
    let topics = children(tree, TOPICS).map(|name| read_topic(tree, name, ""));
    Ok(brokers(&topics.collect::<Result<Vec<_>, _>>()?).iter().map(|id| id.0).collect())
}

fn brokers(topics: &[Topic]) -> SortedSet<BrokerId> {
    topics.iter().flat_map(|it| &it.partitions).flat_map(|it| &it.replicas).copied().collect()
}

/// All topics but those that Kafka was about to delete.
pub fn read(
    tree: &Tree,
    old: Option<&OldData>,
    standing: &Standing,
    config: &Config,
) -> Result<Vec<Topic>, String> {
    let may_delete = config.get(keys::DELETE_TOPIC_ENABLE);
    let stays =
        |name: &&str| !may_delete || !tree.contains_key(&format!("{DELETED_TOPICS}/{name}"));
    let topic = |name| {
        let mut topic = read_topic(tree, name, &standing.cluster.id)?;
        // ZooKeeper's volume can be older than the broker's.
        for (number, partition) in (0..).zip(&mut topic.partitions) {
            let log = old.and_then(|old| old.logs.get(&TopicPartition::new(name, number)));
            let epoch = LeaderEpoch(log.map_or(0, |log| log.leader_epoch));
            let is_of_topic = log.and_then(|log| log.topic_id).is_none_or(|id| id == topic.id.id);
            let is_only_replica = partition.replicas == [BrokerId(standing.me.id)];
            if is_of_topic && !is_only_replica && epoch > partition.leader_epoch {
                return Err(format!(
                    "ZooKeeper's data is older than the log of {name}-{number}, so it could elect a \
                     replica that lacks records. Give ZooKeeper its latest volume, and import again \
                     on all brokers. {}",
                    crate::START_AFRESH
                ));
            }
            partition.leader_epoch = partition.leader_epoch.max(epoch);
        }
        Ok(topic)
    };
    children(tree, TOPICS).filter(stays).map(topic).collect()
}

/// Kafka removes a topic from ZooKeeper only after all replicas have deleted it. So records of a topic
/// or partition that ZooKeeper lacks are newer than ZooKeeper's data.
pub fn check_all_known(tree: &Tree, logs: &[UsedLog]) -> Result<(), String> {
    let mut unknown = Vec::new();
    for same in logs.chunk_by(|one, other| one.topic == other.topic) {
        let topic = read_topic(tree, &same[0].topic, "").ok();
        let is_known = |log: &&UsedLog| {
            topic.as_ref().is_some_and(|Topic { id, partitions, .. }| {
                usize::try_from(log.partition).is_ok_and(|number| number < partitions.len())
                    && log
                        .topic_id
                        .as_ref()
                        .is_none_or(|own| parse_uuid(own) == Some(id.id) || !id.is_from_zookeeper)
            })
        };
        if !tree.contains_key(&format!("{DELETED_TOPICS}/{}", same[0].topic)) {
            unknown.extend(
                same.iter()
                    .find(|log| !is_known(log))
                    .map(|it| format!("{}-{}", it.topic, it.partition)),
            );
        }
    }
    match unknown.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "ZooKeeper does not know the logs {unknown:?}, so its data is older than this broker's. \
             Give ZooKeeper its latest volume"
        )),
    }
}

fn read_topic(tree: &Tree, name: &str, cluster_id: &str) -> Result<Topic, String> {
    let path = format!("{TOPICS}/{name}");
    let node = json(tree, &path)?;
    let id = match node["topic_id"].as_str() {
        Some(text) => Some(parse_uuid(text).ok_or_else(|| invalid(&path))?),
        None => None,
    };
    let id = ImportedId {
        id: id.unwrap_or_else(|| derived_id(&format!("{cluster_id}/{name}"))),
        is_from_zookeeper: id.is_some(),
    };
    let count = node["partitions"].as_object().map(|all| all.len()).filter(|count| *count > 0);
    let partition = |number: usize| {
        let state = json(tree, &format!("{path}/partitions/{number}/state"))?;
        read_partition(&node, &number.to_string(), &state).ok_or_else(|| invalid(&path))
    };
    let partitions = (0..count.ok_or_else(|| invalid(&path))?).map(partition);
    Ok(Topic { name: name.to_owned(), id, partitions: partitions.collect::<Result<_, _>>()? })
}

fn read_partition(topic: &Value, number: &str, state: &Value) -> Option<PartitionRegistration> {
    let int = |value: &Value| i32::try_from(value.as_i64()?).ok();
    let ids = |value: &Value| -> Option<Vec<_>> {
        value.as_array()?.iter().map(|id| int(id).filter(|id| *id >= 0).map(BrokerId)).collect()
    };
    let replicas = ids(&topic["partitions"][number]).filter(|all| !all.is_empty())?;
    // Without a state, it has never had a leader.
    let mut in_sync = if state.is_null() { replicas.clone() } else { ids(&state["isr"])? };
    in_sync.retain(|id| replicas.contains(id));
    let epoch = if state.is_null() { 0 } else { int(&state["leader_epoch"])? };
    let leader = int(&state["leader"]).map(BrokerId).filter(|id| in_sync.contains(id));
    Some(PartitionRegistration {
        adding_replicas: ids(&topic["adding_replicas"][number]).unwrap_or_default(),
        removing_replicas: ids(&topic["removing_replicas"][number]).unwrap_or_default(),
        ..stopped(replicas, in_sync, leader, epoch)
    })
}

/// A partition whose in-sync replicas have all stopped.
fn stopped(
    replicas: Vec<BrokerId>,
    in_sync: Vec<BrokerId>,
    leader: Option<BrokerId>,
    epoch: i32,
) -> PartitionRegistration {
    let last_leader = leader.or_else(|| in_sync.first().or_else(|| replicas.first()).copied());
    PartitionRegistration {
        directories: vec![directory::UNASSIGNED; replicas.len()],
        last_known_elr: last_leader.into_iter().collect(),
        elr: in_sync,
        leader_epoch: LeaderEpoch(epoch),
        replicas,
        ..PartitionRegistration::default()
    }
}

/// The topics of a single broker.
pub fn of_folders(old: &OldData, standing: &Standing, config: &Config) -> Vec<Topic> {
    let me = BrokerId(standing.me.id);
    let epoch = old.logs.values().map(|log| log.leader_epoch).max().unwrap_or(0);
    let partition = stopped(vec![me], vec![me], Some(me), epoch.saturating_add(EPOCH_MARGIN));
    let last_logs: SortedMap<_, _> =
        old.logs.iter().map(|(name, log)| (&*name.topic, (name.partition, log.topic_id))).collect();
    let mut used = SortedSet::new();
    let has_all = old.missing_partition().is_none();
    let topic = |(name, (last, id)): (&str, (i32, Option<_>))| {
        // Groups and transactions are found by the number of partitions.
        let least = match name {
            "__consumer_offsets" if !has_all => config.get(keys::OFFSETS_TOPIC_NUM_PARTITIONS),
            "__transaction_state" if !has_all => {
                config.get(keys::TRANSACTION_STATE_LOG_NUM_PARTITIONS)
            }
            _ => 1,
        };
        // A folder that was copied by hand has the id of its original.
        let id = id.filter(|id| used.insert(*id));
        let id = id.unwrap_or_else(|| derived_id(&format!("{}/{name}", standing.cluster.id)));
        Topic {
            name: name.to_owned(),
            id: ImportedId { id, is_from_zookeeper: false },
            partitions: (0..least.max(last + 1)).map(|_| partition.clone()).collect(),
        }
    };
    last_logs.into_iter().map(topic).collect()
}

pub fn add(import: &mut Import, topics: &[Topic]) {
    for id in brokers(topics) {
        let broker = BrokerRegistration {
            id,
            epoch: IMPORTED_BROKER_EPOCH,
            incarnation_id: derived_id(&format!("broker {id}")),
            endpoints: Vec::new(),
            features: features::supported(),
            rack: None,
            fenced: true,
            in_controlled_shutdown: false,
            directories: Vec::new(),
            cordoned_directories: None,
        };
        import.records.push(broker.to_record(METADATA_VERSIONS.max).into());
    }
    for Topic { name, id, partitions } in topics {
        let record =
            TopicRecord { name: name.as_str().into(), topic_id: id.id, ..Default::default() };
        import.records.push(record.into());
        for (number, partition) in (0..).zip(partitions) {
            import.records.push(partition.to_record(id.id, number, METADATA_VERSIONS.max).into());
        }
        import.topic_ids.insert(name.clone(), *id);
    }
}
