//! What the page can change if `ottla.http.view.write.enable` is set: topics and their settings,
//! records, groups and their offsets, schemas, ACLs, users and quotas.

use hyper::StatusCode;
use ottla_client::offsets::delete_records;
use ottla_client::offsets::why_not_emptied;
use ottla_client::{Client, ClientError, check, groups};
use ottla_config::keys;
use ottla_metadata::cluster::ResourceType;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsRequest, CreatePartitionsTopic,
};
use ottla_protocol::messages::create_partitions_response::CreatePartitionsResponse;
use ottla_protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use ottla_protocol::messages::create_topics_response::CreateTopicsResponse;
use ottla_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use ottla_protocol::messages::delete_topics_response::DeleteTopicsResponse;
use ottla_security::acl::ResourceType::{Cluster, Group};
use ottla_security::acl::{CLUSTER_NAME, Operation};
use ottla_types::{SortedMap, uuid_text};
use serde::Deserialize;
use serde_json::{Value, json};

use super::produce::produce;
use super::records::positions;
use super::topics::partitions;
use super::{Refusal, Source, TIMEOUT, acls, parsed, quotas, resets, schemas, settings, users};

const TIMEOUT_MS: i32 = TIMEOUT.as_millis() as i32;
/// Stands for the cluster's default number of partitions or replicas.
const DEFAULT: i16 = -1;

/// The fields of the forms for topics, groups and brokers.
#[derive(Deserialize)]
struct Form {
    /// The topic, group or broker.
    name: String,
    /// The id of the topic that the user has seen.
    id: Option<String>,
    partitions: Option<i32>,
    /// The value that the user has seen, and that is to be replaced.
    old: Option<String>,
    replicas: Option<i16>,
    /// Of a new topic: lines of `KEY=VALUE`.
    settings: Option<String>,
    /// `PARTITION:OFFSET,…`, before which records are deleted.
    before: Option<String>,
}

fn forbidden(reason: &str) -> Result<(), Refusal> {
    Err(Refusal::new(StatusCode::FORBIDDEN, reason))
}

/// Makes the change with this name, and returns what the page needs to know of it.
pub fn apply(source: &mut Source<'_>, change: &str, form: &str) -> Result<Value, Refusal> {
    if change != "check-schema"
        && !source.broker.parts.config.current().get(keys::OTTLA_HTTP_VIEW_WRITE_ENABLE)
    {
        forbidden("This page can only read: ottla.http.view.write.enable is false.")?;
    }
    let done = match change {
        // POST /api/check-schema name [schema] [files]: Explains why a subject would refuse a schema. This route changes nothing, so it also works in a read-only web UI.
        "check-schema" => return schemas::check(source, &parsed(form)?),
        // POST /api/register-schema name [schema] [files]: Adds a version to a subject. Pass either `schema`, the JSON that the registry accepts, or `files`, schema files whose references are registered too.
        "register-schema" => return schemas::register(source, &parsed(form)?),
        // POST /api/resend name topic ranges [topic-id] [check] [anyway]: Copies the next committed records to the topic `name`, with the current time, and returns the ranges that are left as `rest`. Write `ranges` as `PARTITION:START:END,…`. It takes the filters of `/api/count`. With `check=true`, it writes nothing and returns `choices` and `doubts`. Records with doubts need `anyway=true`.
        "resend" => return super::resend::send(source, form),
        // POST /api/delete-schema name [version] [versions]: Deletes a subject or one version. If you pass `versions`, such as `1,2`, the subject must have exactly these. Existing records can still be decoded.
        "delete-schema" => schemas::delete(source, &parsed(form)?),
        // POST /api/reset-offsets name to [at] [topic] [partition] [offsets]: Resets a group's offsets. `to` is `earliest`, `latest`, `offset`, `time`, `shift` or `offsets`. Write `offsets` as `TOPIC:PARTITION:OLD:NEW,…`. If an old offset has changed, the status is 412.
        "reset-offsets" => resets::apply(source, &parsed(form)?),
        // POST /api/create-acl principal host permission operation resource pattern name: Adds an ACL. The values are Kafka's terms, such as `ALLOW`, `READ`, `TOPIC` and `LITERAL`.
        "create-acl" => acls::create(source, &parsed(form)?),
        // POST /api/delete-acl principal host permission operation resource pattern name: Removes the ACL that matches exactly.
        "delete-acl" => acls::delete(&mut source.client, parsed(form)?),
        // POST /api/set-user name [mechanism] password: Adds a SCRAM user, or replaces the user's password for all mechanisms.
        "set-user" => users::set(source, &parsed(form)?),
        // POST /api/delete-user name mechanism: Removes a user's password for this mechanism.
        "delete-user" => users::delete(&mut source.client, &parsed(form)?),
        // POST /api/set-quota [user] [client] [ip] key [value]: Sets or removes a quota. An empty name selects the default quota.
        "set-quota" => quotas::set(&mut source.client, parsed(form)?),
        _ => return apply_to_resource(source, change, form),
    };
    done.map(|()| json!({}))
}

fn apply_to_resource(
    source: &mut Source<'_>,
    change: &str,
    fields: &str,
) -> Result<Value, Refusal> {
    let form: Form = parsed(fields)?;
    if let Some(id) = &form.id
        && *id != uuid_text(source.topic(Operation::Describe, &form.name)?.id)
    {
        let reason = "The topic was deleted and created again meanwhile. Nothing was changed.";
        return Err(Refusal::new(StatusCode::CONFLICT, reason));
    }
    match change {
        // POST /api/delete-group name: Deletes a group.
        "delete-group" => {
            source.require(Operation::Delete, Group, &form.name)?;
            groups::delete(&mut source.client, &form.name)?;
        }
        // POST /api/set-broker-setting name key [value] [old]: Sets or removes a broker setting, unless its value differs from `old`. `name` is the broker's id.
        "set-broker-setting" => {
            source.require(Operation::AlterConfigs, Cluster, CLUSTER_NAME)?;
            settings::set(source, ResourceType::Broker, parsed(fields)?)?;
        }
        _ if is_internal(source, &form.name) => {
            forbidden("Internal topics cannot be changed.")?;
        }
        // POST /api/empty-topic name before [id]: Deletes the records before the offsets in `before`, written as `PARTITION:OFFSET,…`.
        "empty-topic" => empty_topic(source, &form)?,
        // These four go to this broker, which checks them.
        // POST /api/create-topic name [partitions] [replicas] [settings]: Creates a topic. `settings` has one `KEY=VALUE` per line.
        "create-topic" => create_topic(&mut source.client, form)?,
        // POST /api/add-partitions name partitions [old]: Increases a topic's partition count from `old` to `partitions`.
        "add-partitions" => add_partitions(source, form)?,
        // POST /api/delete-topic name [id]: Deletes a topic. If you pass `id`, the topic is deleted only if its id matches.
        "delete-topic" => delete_topic(source, form)?,
        // POST /api/set-topic-setting name key [value] [old]: Sets or removes a topic setting, unless its value differs from `old`.
        "set-topic-setting" => settings::set(source, ResourceType::Topic, parsed(fields)?)?,
        // POST /api/produce name [key] [value] [headers] [partition] [lines] [subject] [version] [message] [key-subject] [key-message] [avro-json] [raw] [record] [from] [schema] [key-schema] [check] [anyway]: Writes a record to a topic, or one record per line with `lines=true`, by the rules of `ottla produce`, and returns its `choices`. `raw=true` turns the topic's own subjects off. `record` is one line in the format of `ottla produce --json`, and `from` names the topic that it was read from. Records that the command would refuse need `anyway=true`. With `check=true`, it writes nothing and returns `doubts` and the `partition`.
        "produce" => return produce(source, fields),
        // POST /api/upload name data [format] [file] [more] [state] [repartition] [restamp] [check] [survey] [anyway]: Writes the records in a base64-encoded file, and accepts the schema parameters of `/api/produce`. `format` is `records`, `decoded`, `lines`, `documents`, `array`, `avro` or `whole`. Without `format`, the response only suggests one. To upload in pieces, set `more=true`, and send the response's `state` with the next piece. `restamp=true` replaces the timestamps. With `check=true`, it writes nothing, and returns `choices`, `doubts` and at the end a `survey`. Pass that when you write the file, and `anyway=true` if there were doubts.
        "upload" => return super::upload::upload(source, fields),
        _ => return Err(Refusal::not_found("There is no such change.")),
    }
    Ok(json!({}))
}

/// Without the registry's topic, no record with a schema could be read again.
pub fn is_internal(source: &Source<'_>, topic: &str) -> bool {
    let schemas = source.broker.parts.config.current().get(keys::OTTLA_SCHEMA_REGISTRY_TOPIC);
    topic.starts_with("__") || source.broker.registry.get().is_some() && topic == schemas
}

fn parse_settings(text: &str) -> Result<Vec<CreatableTopicConfig>, Refusal> {
    let invalid = |reason: String| Refusal::new(StatusCode::BAD_REQUEST, reason);
    let mut settings = SortedMap::new();
    for line in text.lines().filter(|line| !line.trim().is_empty()) {
        let Some((key, value)) = line.split_once('=') else {
            return Err(invalid(format!("The setting {line:?} is not of the form KEY=VALUE.")));
        };
        let key = key.trim();
        if settings.insert(key, settings::plain_value(key, value.trim())?).is_some() {
            return Err(invalid(format!("{key} is set twice.")));
        }
    }
    let configs = settings.into_iter().map(|(key, value)| CreatableTopicConfig {
        name: key.into(),
        value: Some(value.into()),
        ..Default::default()
    });
    Ok(configs.collect())
}

fn create_topic(client: &mut Client, form: Form) -> Result<(), Refusal> {
    let topics = vec![CreatableTopic {
        name: form.name.into(),
        num_partitions: form.partitions.unwrap_or_else(|| DEFAULT.into()),
        replication_factor: form.replicas.unwrap_or(DEFAULT),
        configs: parse_settings(form.settings.as_deref().unwrap_or_default())?,
        ..Default::default()
    }];
    let request = CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
    let answer: CreateTopicsResponse = client.call(&request)?;
    let result =
        answer.topics.iter().try_for_each(|it| check(it.error_code, it.error_message.as_ref()));
    result.map_err(|error| match error.code() {
        Some(ErrorCode::InvalidReplicationFactor | ErrorCode::InvalidConfig) => {
            Refusal::new(StatusCode::BAD_REQUEST, error.to_string())
        }
        _ => error.into(),
    })
}

fn add_partitions(source: &mut Source<'_>, form: Form) -> Result<(), Refusal> {
    if let Some(old) = &form.old {
        let now = source.topic(Operation::Describe, &form.name)?.partitions.len().to_string();
        Refusal::unless_current("The number of partitions", old, &now)?;
    }
    let client = &mut source.client;
    let count = form.partitions.ok_or_else(|| Refusal::missing("partitions"))?;
    let topic = CreatePartitionsTopic {
        name: form.name.into(),
        count,
        assignments: None,
        ..Default::default()
    };
    let request = CreatePartitionsRequest {
        topics: vec![topic],
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    };
    let response: CreatePartitionsResponse = client.call(&request)?;
    Ok(response
        .results
        .iter()
        .try_for_each(|it| check(it.error_code, it.error_message.as_ref()))?)
}

/// The offsets are those that the user has seen, so records that have come since then stay.
fn empty_topic(source: &mut Source<'_>, form: &Form) -> Result<(), Refusal> {
    let topic = source.topic(Operation::Delete, &form.name)?;
    let before = form.before.as_ref().ok_or_else(|| Refusal::missing("before"))?;
    let before = positions(before, &Vec::from_iter(partitions(&topic)))?.into_iter().collect();
    let results = delete_records(&mut source.client, &before)?;
    match why_not_emptied(&Vec::from_iter(results.iter())) {
        Some(reason) => Err(Refusal::new(StatusCode::CONFLICT, reason)),
        None => Ok(()),
    }
}

/// By its id if the user has seen one: the controller may already know a new topic of that name.
fn delete_topic(source: &mut Source<'_>, form: Form) -> Result<(), ClientError> {
    let (client, seen) = (&mut source.client, form.id.and_then(|_| source.image.topic(&form.name)));
    let topics = vec![match seen {
        Some(topic) => DeleteTopicState { name: None, topic_id: topic.id, ..Default::default() },
        None => DeleteTopicState { name: Some(form.name.into()), ..Default::default() },
    }];
    let request = DeleteTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
    let answer: DeleteTopicsResponse = client.call(&request)?;
    answer.responses.iter().try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
}
