//! What the page can change if `ottla.http.view.write.enable` is set: topics, records and groups.

use hyper::StatusCode;
use serde::Deserialize;

use super::{Refusal, Source, TIMEOUT, parsed};
use crate::client::producer::{NewRecord, Producer, ProducerSettings};
use crate::client::{Client, ClientError, check, groups};
use crate::config::keys;
use crate::protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use crate::protocol::messages::create_topics_response::CreateTopicsResponse;
use crate::protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use crate::protocol::messages::delete_topics_response::DeleteTopicsResponse;
use crate::records::compression::{Codec, Compression};

const TIMEOUT_MS: i32 = TIMEOUT.as_millis() as i32;
/// Stands for the cluster's default number of partitions or replicas.
const DEFAULT: i16 = -1;

/// The fields of all forms.
#[derive(Deserialize)]
struct Form {
    /// The topic or group.
    name: String,
    partitions: Option<i32>,
    key: Option<String>,
    value: Option<String>,
}

/// Makes the change with this name.
pub fn apply(source: &mut Source<'_>, change: &str, form: &str) -> Result<(), Refusal> {
    let forbidden = |reason| Err(Refusal::new(StatusCode::FORBIDDEN, reason));
    if !source.broker.parts.config.current().get(keys::OTTLA_HTTP_VIEW_WRITE_ENABLE) {
        return forbidden("This page can only read: ottla.http.view.write.enable is false.");
    }
    let form: Form = parsed(form)?;
    match change {
        "delete-group" => groups::delete(&mut source.client, &form.name)?,
        _ if form.name.starts_with("__") => return forbidden("Internal topics cannot be changed."),
        "create-topic" => create_topic(&mut source.client, form)?,
        "delete-topic" => delete_topic(&mut source.client, form)?,
        "produce" => produce(source, form)?,
        _ => return Err(Refusal::not_found("There is no such change.")),
    }
    Ok(())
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

fn produce(source: &mut Source<'_>, form: Form) -> Result<(), Refusal> {
    let topic = source.topic(&form.name)?;
    let settings =
        ProducerSettings { acks: -1, timeout: TIMEOUT, compression: Compression::of(Codec::None) };
    let [key, value] = [form.key, form.value].map(|text| text.map(String::into_bytes));
    let records = vec![NewRecord { key, value, headers: Vec::new() }];
    let now = source.broker.parts.clock.wall();
    Ok(Producer::new(&topic.name, settings).send(&mut source.client, records, now)?)
}
