//! What the page can change if `ottla.http.view.write.enable` is set: topics and their settings,
//! records, groups and their offsets, ACLs, users and quotas.

use hyper::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use super::groups::progress;
use super::produce::produce;
use super::topics::offsets;
use super::{Refusal, Source, TIMEOUT, acls, parsed, quotas, users};
use crate::broker::authorizer::ResourceType::{Cluster, Group, Topic};
use crate::broker::authorizer::{CLUSTER_NAME, Operation};
use crate::client::groups::GroupType;
use crate::client::offsets::{EARLIEST, LATEST, list_offsets};
use crate::client::{Client, ClientError, check, groups, share_groups};
use crate::cluster::ResourceType;
use crate::config::keys;
use crate::protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use crate::protocol::messages::create_topics_response::CreateTopicsResponse;
use crate::protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use crate::protocol::messages::delete_topics_response::DeleteTopicsResponse;
use crate::protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use crate::protocol::messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use crate::types::{SortedMap, TopicPartition};

const TIMEOUT_MS: i32 = TIMEOUT.as_millis() as i32;
/// Stands for the cluster's default number of partitions or replicas.
const DEFAULT: i16 = -1;
/// Operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// The fields of the forms for topics, groups and brokers.
#[derive(Deserialize)]
struct Form {
    /// The topic, group or broker.
    name: String,
    partitions: Option<i32>,
    key: Option<String>,
    value: Option<String>,
    /// The topic whose offsets are reset; without it, all that the group has offsets of.
    topic: Option<String>,
    to: Option<Target>,
    /// The offset or time of the target.
    at: Option<i64>,
}

/// Where offsets are reset to.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Target {
    Earliest,
    Latest,
    Offset,
    Time,
}

fn missing(field: &str) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, format!("The field {field} is missing."))
}

fn forbidden(reason: &str) -> Result<(), Refusal> {
    Err(Refusal::new(StatusCode::FORBIDDEN, reason))
}

/// Makes the change with this name.
pub fn apply(source: &mut Source<'_>, change: &str, form: &str) -> Result<(), Refusal> {
    if !source.broker.parts.config.current().get(keys::OTTLA_HTTP_VIEW_WRITE_ENABLE) {
        return forbidden("This page can only read: ottla.http.view.write.enable is false.");
    }
    match change {
        // POST /api/create-acl principal host permission operation resource pattern name: adds an ACL, with Kafka's terms such as `ALLOW`, `READ`, `TOPIC` and `LITERAL`
        "create-acl" => acls::create(&mut source.client, parsed(form)?),
        // POST /api/delete-acl principal host permission operation resource pattern name: removes exactly this ACL
        "delete-acl" => acls::delete(&mut source.client, parsed(form)?),
        // POST /api/set-user name mechanism password: adds a SCRAM user, or replaces the password
        "set-user" => users::set(&mut source.client, &parsed(form)?),
        // POST /api/delete-user name mechanism: removes a user's password for this mechanism
        "delete-user" => users::delete(&mut source.client, &parsed(form)?),
        // POST /api/set-quota [user] [client] [ip] key [value]: sets or removes a quota; an empty name stands for the default
        "set-quota" => quotas::set(&mut source.client, parsed(form)?),
        _ => apply_to_resource(source, change, form),
    }
}

fn apply_to_resource(source: &mut Source<'_>, change: &str, fields: &str) -> Result<(), Refusal> {
    let form: Form = parsed(fields)?;
    match change {
        // POST /api/delete-group name: deletes a group
        "delete-group" => {
            source.require(Operation::Delete, Group, &form.name)?;
            groups::delete(&mut source.client, &form.name)?;
        }
        // POST /api/reset-offsets name to [at] [topic]: resets a group to `earliest`, `latest`, `offset` or `time`
        "reset-offsets" => reset_offsets(source, &form)?,
        // POST /api/set-broker-setting name key [value]: sets or removes a setting of the broker with this id
        "set-broker-setting" => {
            source.require(Operation::AlterConfigs, Cluster, CLUSTER_NAME)?;
            set(&mut source.client, ResourceType::Broker, form)?;
        }
        _ if is_internal(source, &form.name) => {
            return forbidden("Internal topics cannot be changed.");
        }
        // These three go to this broker, which checks them.
        // POST /api/create-topic name [partitions]: creates a topic
        "create-topic" => create_topic(&mut source.client, form)?,
        // POST /api/delete-topic name: deletes a topic
        "delete-topic" => delete_topic(&mut source.client, form)?,
        // POST /api/set-topic-setting name key [value]: sets or removes a setting of a topic
        "set-topic-setting" => set(&mut source.client, ResourceType::Topic, form)?,
        // POST /api/produce name [key] [value] [headers] [partition] [lines] [subject] [version] [message] [key-subject]: writes a record to a topic, or with `lines=true` one for each line; with a subject, it encodes JSON
        "produce" => produce(source, &parsed(fields)?)?,
        _ => return Err(Refusal::not_found("There is no such change.")),
    }
    Ok(())
}

/// Without the registry's topic, no record with a schema could be read again.
fn is_internal(source: &Source<'_>, topic: &str) -> bool {
    let schemas = source.broker.parts.config.current().get(keys::OTTLA_SCHEMA_REGISTRY_TOPIC);
    topic.starts_with("__") || source.broker.registry.get().is_some() && topic == schemas
}

fn create_topic(client: &mut Client, form: Form) -> Result<(), ClientError> {
    let topics = vec![CreatableTopic {
        name: form.name.into(),
        num_partitions: form.partitions.unwrap_or_else(|| DEFAULT.into()),
        replication_factor: DEFAULT,
        ..Default::default()
    }];
    let request = CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
    let answer: CreateTopicsResponse = client.call(&request)?;
    answer.topics.iter().try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
}

fn delete_topic(client: &mut Client, form: Form) -> Result<(), ClientError> {
    let topics = vec![DeleteTopicState { name: Some(form.name.into()), ..Default::default() }];
    let request = DeleteTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
    let answer: DeleteTopicsResponse = client.call(&request)?;
    answer.responses.iter().try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
}

/// Sets a setting, or without a value returns it to its default.
fn set(client: &mut Client, kind: ResourceType, form: Form) -> Result<(), Refusal> {
    let broker = form.name.parse().ok().filter(|_| kind == ResourceType::Broker);
    let config = AlterableConfig {
        name: form.key.ok_or_else(|| missing("key"))?.into(),
        config_operation: if form.value.is_some() { SET } else { DELETE },
        value: form.value.map(Into::into),
        ..Default::default()
    };
    let resources = vec![AlterConfigsResource {
        resource_type: kind.code(),
        resource_name: form.name.into(),
        configs: vec![config],
        ..Default::default()
    }];
    let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
    let response: IncrementalAlterConfigsResponse = match broker {
        Some(broker) => client.call_broker(broker, &request)?,
        None => client.call(&request)?,
    };
    let mut results = response.responses.iter();
    Ok(results.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))?)
}

/// Moves the offsets of a group without members: all of them, or none.
fn reset_offsets(source: &mut Source<'_>, form: &Form) -> Result<(), Refusal> {
    let (kind, new) = new_offsets(source, form)?;
    let store = match kind {
        GroupType::Share => share_groups::alter_offsets,
        _ => groups::commit,
    };
    Ok(store(&mut source.client, &form.name, &new)?)
}

/// What [`reset_offsets`] would change.
pub fn preview_reset(source: &mut Source<'_>, query: &str) -> Result<Value, Refusal> {
    let form: Form = parsed(query)?;
    let (kind, new) = new_offsets(source, &form)?;
    let old = progress(source, &form.name, kind)?;
    let partitions = new.iter().map(|(name, new)| {
        let old = old.get(name).and_then(|it| it.offset());
        json!({"topic": &*name.topic, "index": name.partition, "old": old, "new": new})
    });
    Ok(json!({ "partitions": partitions.collect::<Value>() }))
}

fn new_offsets(
    source: &mut Source<'_>,
    form: &Form,
) -> Result<(GroupType, SortedMap<TopicPartition, i64>), Refusal> {
    let conflict = |reason: String| Refusal::new(StatusCode::CONFLICT, reason);
    source.require(Operation::Read, Group, &form.name)?;
    let target = form.to.ok_or_else(|| missing("to"))?;
    let group = groups::describe_any(&mut source.client, &form.name)?;
    if !group.members.is_empty() {
        return Err(conflict("Offsets can only be reset while the group has no members.".into()));
    }
    let names: Vec<TopicPartition> = match &form.topic {
        Some(topic) => {
            let indexes = (0..).take(source.topic(Operation::Read, topic)?.partitions.len());
            indexes.map(|index| TopicPartition::new(topic.as_str(), index)).collect()
        }
        None => progress(source, &form.name, group.kind)?.into_keys().collect(),
    };
    names.iter().try_for_each(|name| source.require(Operation::Read, Topic, &name.topic))?;
    let (starts, ends) = (offsets(source, &names, EARLIEST)?, offsets(source, &names, LATEST)?);
    let at = || form.at.ok_or_else(|| missing("at"));
    let from_time = match target {
        Target::Time => {
            let times = names.iter().map(|name| Ok((name.clone(), at()?.max(0))));
            list_offsets(&mut source.client, &times.collect::<Result<_, Refusal>>()?)?
        }
        _ => SortedMap::new(),
    };
    let mut new = SortedMap::new();
    for name in names {
        let (Some(&start), Some(&end)) = (starts.get(&name), ends.get(&name)) else {
            return Err(conflict(format!("{name} has no leader, so no offset was changed.")));
        };
        let offset = match (target, from_time.get(&name).cloned().transpose()?) {
            (Target::Earliest, _) => start,
            (Target::Offset, _) => at()?.min(end).max(start),
            (Target::Time, Some(offset @ 0..)) => offset,
            (Target::Latest | Target::Time, _) => end,
        };
        new.insert(name, offset);
    }
    Ok((group.kind, new))
}
