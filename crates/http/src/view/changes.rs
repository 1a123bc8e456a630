//! What the page can change if `ottla.http.view.write.enable` is set: topics and their settings,
//! records, groups and their offsets, schemas, ACLs, users and quotas.
//!
//! With `check=true` a route changes nothing, and returns what the dialog shows as its preview, such as the `steps`
//! of its plan.

use hyper::StatusCode;
use ottla_config::keys;
use ottla_operations::acls::AclPlan;
use ottla_operations::change::Change;
use ottla_operations::plan::{Mode, Plan, PlanError};
use ottla_operations::topics::{
    self, AlterPlan, CreatePlan, DeletePlan, EmptyPlan, Growth, NewTopic,
};
use ottla_operations::typed::trimmed;
use ottla_protocol::ErrorCode;
use ottla_security::acl::ResourceType::Cluster;
use ottla_security::acl::{CLUSTER_NAME, Operation};
use ottla_types::{TopicPartition, uuid_text};
use serde::Deserialize;
use serde_json::{Value, json};

use super::produce::produce;
use super::records::positions;
use super::{Refusal, Source, parsed, quotas, resets, schemas, settings, users};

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
    #[serde(default)]
    check: bool,
}

/// Makes the change with this name, and returns what the page needs to know of it.
pub fn apply(source: &mut Source<'_>, change: &str, form: &str) -> Result<Value, Refusal> {
    if change != "check-schema"
        && !source.broker.parts.config.current().get(keys::OTTLA_HTTP_VIEW_WRITE_ENABLE)
    {
        let reason = "This page can only read: ottla.http.view.write.enable is false.";
        return Err(Refusal::new(StatusCode::FORBIDDEN, reason));
    }
    match change {
        // POST /api/check-schema name [schema] [files]: Explains why a subject would refuse a schema. This route changes nothing, so it also works in a read-only web UI.
        "check-schema" => schemas::check(source, &parsed(form)?),
        // POST /api/register-schema name [schema] [files] [check]: Adds a version to a subject. Pass either `schema`, the JSON that the registry accepts, or `files`, schema files whose references are registered too.
        "register-schema" => schemas::register(source, &parsed(form)?),
        // POST /api/resend name topic ranges [topic-id] [check] [anyway]: Copies the next committed records to the topic `name`, with the current time, and returns the ranges that are left as `rest`. Write `ranges` as `PARTITION:START:END,…`. It takes the filters of `/api/count`. With `check=true`, it writes nothing and returns `choices` and `doubts`. Records with doubts need `anyway=true`.
        "resend" => super::resend::send(source, form),
        // POST /api/delete-schema name [version] [versions] [check]: Deletes a subject or one version, unless another schema refers to it. If you pass `versions`, such as `1,2`, the subject must have exactly these. Existing records can still be decoded.
        "delete-schema" => schemas::delete(source, &parsed(form)?),
        // POST /api/delete-group name [partitions] [check]: Deletes a group, unless it has offsets in more than this number of `partitions`.
        "delete-group" => super::groups::delete(source, &parsed(form)?),
        // POST /api/reset-offsets name to [at] [topic] [partition] [nearest] [offsets] [check]: Resets a group's offsets, by the rules of `ottla groups reset-offsets`. `to` is `earliest`, `latest`, `offset`, `time`, `shift` or `offsets`. Write `offsets` as `TOPIC:PARTITION:OLD:NEW,…`. If an old offset has changed, the status is 412.
        "reset-offsets" => resets::apply(source, &parsed(form)?),
        _ => apply_to_security(source, change, form),
    }
}

fn apply_to_security(source: &mut Source<'_>, change: &str, form: &str) -> Result<Value, Refusal> {
    let plan: &dyn Plan = match change {
        // POST /api/create-acl principal host permission operation resource pattern name [check]: Adds an ACL. The values are Kafka's terms, such as `ALLOW`, `READ`, `TOPIC` and `LITERAL`.
        "create-acl" => {
            source.require(Operation::Alter, Cluster, CLUSTER_NAME)?;
            &AclPlan::add(&parsed(form)?, source.has_registry())?
        }
        // POST /api/delete-acl principal host permission operation resource pattern name [check]: Removes the ACL that matches exactly.
        "delete-acl" => {
            source.require(Operation::Alter, Cluster, CLUSTER_NAME)?;
            &AclPlan::remove(&mut source.client, parsed(form)?)?
        }
        // POST /api/set-user name [mechanism] password [check]: Adds a SCRAM user, or replaces the user's password for all mechanisms.
        "set-user" => &users::set(source, &parsed(form)?)?,
        // POST /api/delete-user name mechanism [check]: Removes a user's password for this mechanism.
        "delete-user" => &users::delete(source, &parsed(form)?)?,
        // POST /api/set-quota [user] [client] [ip] key [value] [check]: Sets or removes a quota. An empty name selects the default quota. A byte rate can be a size such as `10 MB`.
        "set-quota" => &quotas::set(parsed(form)?)?,
        _ => return apply_to_resource(source, change, form),
    };
    carry_out(source, plan, form)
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
    let plan: &dyn Plan = match change {
        // POST /api/set-broker-setting name key [value] [old] [check]: Sets or removes a broker setting, unless its value differs from `old`. `name` is the broker's id.
        "set-broker-setting" => {
            // The plan reads the settings of another broker as this node.
            source.require(Operation::AlterConfigs, Cluster, CLUSTER_NAME)?;
            source.require(Operation::DescribeConfigs, Cluster, CLUSTER_NAME)?;
            &parsed::<settings::Form>(fields)?.of_broker(source, &form.name)?
        }
        _ if is_internal(source, trimmed(&form.name)) => {
            return Err(Refusal::new(StatusCode::FORBIDDEN, "Internal topics cannot be changed."));
        }
        // POST /api/empty-topic name [before] [id] [check]: Deletes the records before the offsets in `before`, written as `PARTITION:OFFSET,…`. With `check=true`, it returns the current `before` and `id`.
        "empty-topic" => &empty_topic(source, &form)?,
        // POST /api/delete-topic name [id] [check]: Deletes a topic. If you pass `id`, which `check=true` returns, the topic is deleted only if its id matches.
        "delete-topic" => &delete_topic(source, &form)?,
        // These three go to this broker, which checks them.
        // POST /api/create-topic name [partitions] [replicas] [settings] [check]: Creates a topic. `settings` has one `KEY=VALUE` per line.
        "create-topic" => &create_topic(&form)?,
        // POST /api/add-partitions name partitions [old] [check]: Increases a topic's partition count from `old` to `partitions`.
        "add-partitions" => &add_partitions(source, &form)?,
        // POST /api/set-topic-setting name key [value] [old] [check]: Sets or removes a topic setting, unless its value differs from `old`.
        "set-topic-setting" => &parsed::<settings::Form>(fields)?.of_topic(source, &form.name)?,
        // POST /api/produce name [key] [value] [headers] [partition] [lines] [subject] [version] [message] [key-subject] [key-message] [avro-json] [raw] [record] [from] [delete] [schema] [key-schema] [check] [anyway]: Writes a record to a topic, or one record per line with `lines=true`, by the rules of `ottla produce`, and returns its `choices`. `raw=true` turns the topic's own subjects off. `record` is one line in the format of `ottla produce --json`, and `from` names the topic that it was read from. If it is a tombstone, `delete=true` deletes its key in all partitions. Records that the command would refuse need `anyway=true`. With `check=true`, it writes nothing and returns `doubts` and the `partition`.
        "produce" => return produce(source, fields),
        // POST /api/upload name data [format] [file] [more] [state] [repartition] [restamp] [check] [survey] [anyway]: Writes the records in a base64-encoded file, and accepts the schema parameters of `/api/produce`. `format` is `records`, `decoded`, `lines`, `documents`, `array`, `avro` or `whole`. Without `format`, the response only suggests one. To upload in pieces, set `more=true`, and send the response's `state` with the next piece. `restamp=true` replaces the timestamps. With `check=true`, it writes nothing, and returns `choices`, `doubts` and at the end a `survey`. Pass that when you write the file, and `anyway=true` if there were doubts.
        "upload" => return super::upload::upload(source, fields),
        _ => return Err(Refusal::not_found("There is no such change.")),
    };
    carry_out(source, plan, fields)
}

#[derive(Deserialize)]
struct Preview {
    #[serde(default)]
    check: bool,
}

/// Carries out a plan, or previews it. A preview also returns what the dialog must send back, so that the change
/// covers only what the user has seen.
fn carry_out(source: &mut Source<'_>, plan: &dyn Plan, form: &str) -> Result<Value, Refusal> {
    let Preview { check } = parsed(form)?;
    let mode = if check { Mode::Preview } else { Mode::RunWithoutWaiting };
    let outcome = plan.carry_out(&mut source.client, mode)?;
    let steps = outcome.steps();
    if let Some(gap) = outcome.gaps.first() {
        let status = match gap.change {
            Change::EmptyTopic { .. } => StatusCode::CONFLICT,
            _ => Refusal::from(PlanError::from(gap.error.clone())).status,
        };
        let done = steps.iter().map(|step| format!(" Only this step was done: {step}"));
        return Err(Refusal::new(status, format!("{}{}", gap.error, String::from_iter(done))));
    }
    let mut response = json!({ "steps": steps });
    if let [Change::EmptyTopic { topic, .. } | Change::DeleteTopic { topic, .. }] =
        &outcome.changes[..]
        && check
    {
        response["id"] = uuid_text(source.topic(Operation::Describe, topic)?.id).into();
        if let Change::EmptyTopic { before, .. } = &outcome.changes[0] {
            let before = before.iter().map(|(partition, offset)| format!("{partition}:{offset}"));
            response["before"] = Vec::from_iter(before).join(",").into();
        }
    }
    Ok(response)
}

impl From<PlanError> for Refusal {
    fn from(error: PlanError) -> Self {
        use ErrorCode::{InvalidConfig, InvalidReplicationFactor, InvalidRequest};
        let status = match &error {
            PlanError::Client(error) => match error.code() {
                Some(InvalidReplicationFactor | InvalidConfig | InvalidRequest) => {
                    StatusCode::BAD_REQUEST
                }
                _ => return error.clone().into(),
            },
            PlanError::Invalid(_) => StatusCode::BAD_REQUEST,
            PlanError::NotFound(_) => StatusCode::NOT_FOUND,
            _ => StatusCode::CONFLICT,
        };
        Self::new(status, error.to_string())
    }
}

/// Returns true for the topics that the web UI only shows. The broker's registry can have a topic of any name.
pub fn is_internal(source: &Source<'_>, topic: &str) -> bool {
    let schemas = source.broker.parts.config.current().get(keys::OTTLA_SCHEMA_REGISTRY_TOPIC);
    topics::is_internal(topic, false) || topic == schemas
}

fn create_topic(form: &Form) -> Result<CreatePlan, Refusal> {
    let lines = form.settings.iter().flat_map(|text| text.lines());
    let configs = lines.filter(|line| !line.trim().is_empty()).map(|line| {
        let (key, value) = line.split_once('=').ok_or_else(|| {
            let reason = format!("The setting {line:?} is not of the form KEY=VALUE.");
            Refusal::new(StatusCode::BAD_REQUEST, reason)
        })?;
        Ok((key.to_owned(), value.trim().to_owned()))
    });
    let topic = NewTopic {
        partitions: form.partitions,
        replication_factor: form.replicas,
        configs: configs.collect::<Result<_, Refusal>>()?,
        ..NewTopic::named(trimmed(&form.name))
    };
    Ok(CreatePlan::new(topic, false)?)
}

fn add_partitions(source: &mut Source<'_>, form: &Form) -> Result<AlterPlan, Refusal> {
    let now = source.topic(Operation::Alter, &form.name)?.partitions.len().to_string();
    if let Some(old) = &form.old {
        Refusal::unless_current("The number of partitions", old, &now)?;
    }
    let count = form.partitions.ok_or_else(|| Refusal::missing("partitions"))?;
    let topics = source.client.describe_topics(&[&form.name])?;
    let growth = Growth { count, assignments: Vec::new() };
    Ok(AlterPlan::new(&mut source.client, &topics, &[], Some(growth))?)
}

/// The leaders are called as this node.
fn empty_topic(source: &mut Source<'_>, form: &Form) -> Result<EmptyPlan, Refusal> {
    let topic = source.topic(Operation::Delete, &form.name)?;
    let topics = source.client.describe_topics(&[&form.name])?;
    let plan = EmptyPlan::new(&mut source.client, topics)?;
    if form.check {
        return Ok(plan);
    }
    let before = form.before.as_ref().ok_or_else(|| Refusal::missing("before"))?;
    // The page lists only the first partitions of a large topic, but the preview covers all.
    let names = (0..).zip(&topic.partitions).map(|(it, _)| TopicPartition::new(&*topic.name, it));
    Ok(plan.before(positions(before, &Vec::from_iter(names))?.into_iter().collect()))
}

fn delete_topic(source: &mut Source<'_>, form: &Form) -> Result<DeletePlan, Refusal> {
    // Kafka also lets a user delete any topic who has that right on the cluster.
    if !source.allows(Operation::Delete, Cluster, CLUSTER_NAME) {
        source.topic(Operation::Delete, &form.name)?;
    }
    let seen = source.topic(Operation::Describe, &form.name)?.id;
    let mut topics = source.client.describe_topics(&[&form.name])?;
    topics.iter_mut().for_each(|topic| topic.topic_id = seen);
    Ok(DeletePlan::new(&mut source.client, topics)?.by_id())
}
