//! Settings of topics and brokers. `[P]`

use ottla_config::listener_config::definition_of;
use ottla_config::{Config, Scope, UpdateMode, keys, table};
use ottla_metadata::cluster::{ResourceType, is_internal_topic};
use ottla_protocol::messages::config_record::ConfigRecord;

use super::{Import, children, entries};
use crate::client::Tree;

/// With these, a topic loses no record. The limits are 10,000 years and an exabyte in place of -1, so
/// that a -1 from an operator shows as a change.
const KEEP_ALL: [(&str, &str); 3] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "315360000000000"),
    ("retention.bytes", "1000000000000000000"),
];
const OF_COMPACTION: [&str; 2] = ["min.compaction.lag.ms", "delete.retention.ms"];
const SMALLEST_SEGMENT: &str = "1048576";

/// Kafka 4 has replaced it by one key for each direction.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";

/// KRaft takes these only from the static settings, or for all brokers.
const NOT_OF_ONE_BROKER: [&str; 4] = [
    keys::LISTENERS.name,
    keys::ADVERTISED_LISTENERS.name,
    keys::LISTENER_SECURITY_PROTOCOL_MAP.name,
    keys::MIN_INSYNC_REPLICAS.name,
];

pub fn add_topic(
    import: &mut Import,
    tree: &Tree,
    name: &str,
    config: &Config,
) -> Result<(), String> {
    let path = format!("/config/topics/{name}");
    let mut is_cleanup_known = tree.contains_key(&path);
    let given = with_new_keys(entries(tree, &path)?).into_iter();
    let changes = given.map(|(key, value)| (key, Some(value))).collect();
    for (key, value) in config.behavior().to_stored(changes) {
        let Some(value) = value else { continue };
        if key == "remote.storage.enable" && value.trim().eq_ignore_ascii_case("true") {
            return Err(format!("the topic {name:?} has tiered storage, and cannot be imported"));
        }
        let reason = match table().get(Scope::Topic, &key).map(|known| known.parse(&value)) {
            Some(Ok(_)) => {
                add(import, ResourceType::Topic, name, &key, &value);
                continue;
            }
            Some(Err(_)) if key == "segment.bytes" => {
                add(import, ResourceType::Topic, name, &key, SMALLEST_SEGMENT);
                format!("it is now {SMALLEST_SEGMENT}, the least that Kafka 4 accepts")
            }
            Some(Err(invalid)) => invalid.message,
            None => "Kafka 4 does not have it".to_owned(),
        };
        let reason = reason.escape_debug();
        import.warnings.push(format!("{key:?} of topic {name:?} is not imported: {reason}"));
        is_cleanup_known &=
            !OF_COMPACTION.contains(&&*key) && KEEP_ALL.iter().all(|it| it.0 != key);
    }
    if !is_cleanup_known {
        import
            .warnings
            .push(format!("Topic {name:?} keeps all records: its settings are not known"));
        add_unknown_topic(import, name);
    }
    Ok(())
}

pub fn add_unknown_topic(import: &mut Import, name: &str) {
    let of_coordinators = [("cleanup.policy", "compact"), ("segment.bytes", "104857600")];
    let settings = if is_internal_topic(name) { &of_coordinators[..] } else { &KEEP_ALL };
    for (key, value) in settings {
        add(import, ResourceType::Topic, name, key, value);
    }
}

pub fn add_brokers(import: &mut Import, tree: &Tree, config: &Config) -> Result<(), String> {
    for node in children(tree, "/config/brokers") {
        let name = if node == "<default>" { "" } else { node };
        for (key, value) in with_new_keys(entries(tree, &format!("/config/brokers/{node}"))?) {
            let reason = match config
                .table()
                .get(Scope::Broker, &key)
                .or_else(|| definition_of(&key))
            {
                Some(known) if known.is_sensitive() => {
                    if config.text(&key).or_else(|| config.text(known.name)).is_none() {
                        return Err(format!(
                            "{key:?} of broker {node:?} is encrypted in ZooKeeper, and cannot be \
                             imported. Add it to the settings of each broker, and start again"
                        ));
                    }
                    "it is encrypted"
                }
                Some(known) if known.update == UpdateMode::ReadOnly => "it is not dynamic",
                Some(_) if !name.is_empty() && NOT_OF_ONE_BROKER.contains(&&*key) => {
                    "it cannot be set for one running broker"
                }
                Some(known) if known.parse(&value).is_ok() => {
                    add(import, ResourceType::Broker, name, &key, &value);
                    continue;
                }
                Some(_) if key.starts_with("log.retention.") || key == "log.cleanup.policy" => {
                    return Err(super::invalid(&format!("/config/brokers/{node}")));
                }
                Some(_) => "Kafka 4 does not accept its value",
                None => "Kafka 4 does not have it",
            };
            import.warnings.push(format!("{key:?} of broker {node:?} is not imported: {reason}"));
        }
    }
    Ok(())
}

fn with_new_keys(mut entries: Vec<(String, String)>) -> Vec<(String, String)> {
    if let Some(index) = entries.iter().position(|(key, _)| key.ends_with(TIMESTAMP_DIFFERENCE)) {
        let (key, value) = entries.remove(index);
        // In front, so that the new keys take precedence where they were set.
        entries.splice(
            ..0,
            ["before", "after"].map(|it| (key.replace("difference", it), value.clone())),
        );
    }
    entries
}

fn add(import: &mut Import, kind: ResourceType, name: &str, key: &str, value: &str) {
    let record = ConfigRecord {
        resource_type: kind.code(),
        resource_name: name.into(),
        name: key.into(),
        value: Some(value.into()),
        ..Default::default()
    };
    import.records.push(record.into());
}
