//! Writes the records of the page's form, and sets up the write plan for the page's other dialogs.

use std::time::Duration;

use hyper::StatusCode;
use ottla_client::ClientError;
use ottla_client::producer::{NewRecord, ProducerSettings};
use ottla_formats::reader::JsonRecord;
use ottla_formats::schemas::{Encoder, Part, RegistryClient};
use ottla_operations::write::{
    Buffers, InputRecord, Producer, RecordPlace, SearchLimit, SourceTopic, WriteError,
    WriteOptions, WritePlan, content_size,
};
use ottla_schemas::Notation;
use ottla_security::acl::{Operation, ResourceType};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::records::BATCH;
use super::schemas::parse_files;
use super::{Refusal, Source, TIMEOUT, parsed};

const MAX_RECORDS: usize = 1000;
/// A registry that is down must not hold up plain records for long.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(2);
/// The search for the key of a tombstone ends here.
const SEARCH_LIMIT: SearchLimit = SearchLimit { records: 5_000_000, time: Duration::from_secs(15) };
const MAX_HEADERS: usize = 100;
/// Of all records together: each repeats key and headers, and a schema adds its defaults. It is below
/// what a topic takes by default.
pub const MAX_BYTES: usize = 1_000_000;

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Form {
    name: String,
    partition: Option<i32>,
    key: Option<String>,
    /// Without it, the record is a tombstone.
    value: Option<String>,
    /// Each line of the value that is not blank is a record.
    #[serde(default)]
    lines: bool,
    /// `NAME=VALUE` on each line.
    #[serde(default)]
    headers: String,
    /// In place of key, value and headers, which it can have as any bytes.
    record: Option<String>,
    /// The record was read from this topic, in the partition that it names.
    from: Option<String>,
    /// If `record` is a tombstone, its key is deleted wherever it has a value.
    #[serde(default)]
    delete: bool,
    /// Nothing is written.
    #[serde(default)]
    check: bool,
    /// The user wants the records written in spite of doubts.
    #[serde(default)]
    anyway: bool,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Schemas {
    /// For [`parse_files`].
    key_schema: Option<String>,
    schema: Option<String>,
    key_subject: Option<String>,
    subject: Option<String>,
    version: Option<i32>,
    message: Option<String>,
    key_message: Option<String>,
    #[serde(default)]
    avro_json: bool,
    /// The topic's own subjects are not used.
    #[serde(default)]
    raw: bool,
}

fn invalid(reason: impl std::fmt::Display) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, format!("Nothing was written: {reason}."))
}

fn too_large() -> Refusal {
    invalid(format!("the records have more than {MAX_BYTES} bytes"))
}

/// The lines that are not blank, with their numbers.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty())
}

impl Form {
    /// The records before they are encoded, with the numbers of their lines.
    fn records(&self) -> Result<Vec<(usize, NewRecord<'_>)>, Refusal> {
        let mut headers = Vec::new();
        for (number, line) in lines(&self.headers).take(MAX_HEADERS + 1) {
            let problem = || invalid(format!("line {number} of the headers is not NAME=VALUE"));
            let (name, value) = line.split_once('=').ok_or_else(problem)?;
            headers.push((name.as_bytes(), Some(value.as_bytes())));
        }
        let value = self.value.as_deref();
        let values = match self.lines {
            true => lines(value.unwrap_or_default())
                .take(MAX_RECORDS + 1)
                .map(|(at, line)| (at, Some(line)))
                .collect(),
            false => vec![(1, value)],
        };
        if !(1..=MAX_RECORDS).contains(&values.len()) || headers.len() > MAX_HEADERS {
            return Err(invalid(format!(
                "a form takes 1 to {MAX_RECORDS} records, with up to {MAX_HEADERS} headers"
            )));
        }
        let key = self.key.as_deref().map(str::as_bytes);
        let records = values.into_iter().map(|(number, value)| {
            (number, NewRecord { key, value: value.map(str::as_bytes), headers: headers.clone() })
        });
        Ok(records.collect())
    }

    /// Returns the partition of the last record.
    fn check_all(
        &self,
        plan: &mut WritePlan<'_>,
        producer: &mut Producer,
        records: &[(usize, InputRecord<'_>)],
    ) -> Result<Option<i32>, Refusal> {
        let deadline = producer.client().clock().monotonic() + TIMEOUT;
        let (mut bytes, mut partition) = (0, None);
        plan.decide(producer, true)?;
        for (number, record) in records {
            let mut buffers = Buffers::default();
            let placed =
                plan.place(producer, record, &mut buffers).map_err(|error| match error {
                    WriteError::Refused(refusal) => self.invalid_line(*number, &refusal.reason),
                    error => error.into(),
                })?;
            (bytes, partition) = (bytes + content_size(&placed.record), placed.partition);
            if bytes > MAX_BYTES {
                return Err(too_large());
            }
            if records.len() > 1 && producer.client().clock().monotonic() > deadline {
                return Err(invalid(format!("encoding the records takes more than {TIMEOUT:?}")));
            }
        }
        Ok(partition)
    }

    fn invalid_line(&self, number: usize, reason: &str) -> Refusal {
        match self.lines {
            true => invalid(format!("in line {number}, {reason}")),
            false => invalid(reason),
        }
    }
}

impl Schemas {
    fn encoders(&self, source: &Source<'_>) -> Result<Vec<Encoder>, Refusal> {
        if self.subject.is_none() && self.version.is_some() {
            return Err(invalid("a version needs a subject"));
        }
        let mut encoders = Vec::new();
        for (part, files, subject, version, message) in [
            (Part::Key, &self.key_schema, &self.key_subject, None, self.key_message.as_deref()),
            (Part::Value, &self.schema, &self.subject, self.version, self.message.as_deref()),
        ] {
            encoders.push(match (parse_files(files.as_deref())?, subject) {
                (None, None) => continue,
                (None, Some(subject)) => {
                    Encoder::new(&source.registry()?, part, subject, version, message)?
                }
                (Some(file), None) => Encoder::from_file(part, file),
                (Some(_), Some(_)) => return Err(invalid("there is a subject and a schema file")),
            });
        }
        Ok(encoders.into_iter().map(|encoder| encoder.with_notation(self.notation())).collect())
    }

    fn notation(&self) -> Notation {
        if self.avro_json { Notation::Avro } else { Notation::Plain }
    }

    /// Returns the options of a plan that encodes as the form says.
    pub fn options<'s>(&self, source: &Source<'_>) -> Result<WriteOptions<'s>, Refusal> {
        let unless_named = |subject: &Option<String>, name: &Option<String>| {
            name.clone().filter(|_| subject.is_none())
        };
        Ok(WriteOptions {
            encoders: self.encoders(source)?,
            types: [
                unless_named(&self.key_subject, &self.key_message),
                unless_named(&self.subject, &self.message),
            ],
            notation: self.notation(),
            raw: if self.raw { Part::BOTH.into() } else { Vec::new() },
            ..WriteOptions::default()
        })
    }
}

impl From<WriteError> for Refusal {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Refused(refusal) => invalid(refusal.reason),
            WriteError::Client(error) => error.into(),
        }
    }
}

/// Begins a plan that reads only what the user may read. The caller checks the user's right to write.
pub fn plan<'s>(
    source: &Source<'s>,
    producer: &mut Producer,
    topic: &str,
    options: WriteOptions<'s>,
) -> Result<WritePlan<'s>, Refusal> {
    let (options, registry) = as_user(source, options);
    Ok(WritePlan::new(producer, topic, true, registry, options)?)
}

/// Returns the options and the registry with which a plan has the user's rights.
pub fn as_user<'s>(
    source: &Source<'s>,
    options: WriteOptions<'s>,
) -> (WriteOptions<'s>, Option<RegistryClient<'s>>) {
    let (parts, user) = (&source.broker.parts, source.user.clone());
    let may_read = move |name: &str| {
        parts.allows(
            user.principal(),
            user.address.ip(),
            Operation::Read,
            ResourceType::Topic,
            name,
        )
    };
    let options =
        WriteOptions { may_read: Some(Box::new(may_read)), expects_registry: true, ..options };
    (options, source.registry_within(REGISTRY_TIMEOUT).ok())
}

/// Returns the topic that records are copied from. The user must be allowed to read it.
pub fn source_topic(source: &Source<'_>, name: &str) -> Result<SourceTopic, Refusal> {
    let partitions = source.topic(Operation::Read, name)?.partitions.len() as i32;
    Ok(SourceTopic::read(&mut source.client.fork(), name, partitions)?)
}

/// Returns the sentences in which a plan says what it has chosen.
pub fn choices(plan: &mut WritePlan<'_>) -> Vec<String> {
    plan.take_choices().iter().map(ToString::to_string).collect()
}

/// Returns the reasons for which a plan would refuse records. The user can overrule them.
pub fn doubts(plan: &mut WritePlan<'_>) -> Vec<String> {
    plan.take_refusals().into_iter().map(|it| it.reason).collect()
}

pub fn sample(source: &Source<'_>, schemas: &Schemas) -> Result<Value, Refusal> {
    let encoder = schemas.encoders(source)?.pop().ok_or_else(|| Refusal::missing("subject"))?;
    let sample = encoder.sample().map_err(|reason| {
        Refusal::new(StatusCode::BAD_REQUEST, format!("There is no sample: {reason}."))
    })?;
    Ok(json!({ "sample": sample }))
}

/// Checks and encodes all records before it sends the first.
pub fn produce(source: &Source<'_>, fields: &str) -> Result<Value, Refusal> {
    let form: Form = parsed(fields)?;
    let topic = source.topic(Operation::Write, &form.name)?;
    let json = form.record.as_ref().map(|text| JsonRecord::parse(text.as_bytes(), 1));
    let json = json.transpose().map_err(invalid)?;
    let mut records = match &json {
        Some(json) => vec![(1, InputRecord::of_json(json))],
        None => form.records()?.into_iter().map(|(at, it)| (at, InputRecord::typed(it))).collect(),
    };
    records.iter_mut().for_each(|(_, it)| it.is_copy |= form.from.is_some());
    let options = WriteOptions {
        partition: form.partition,
        source: form.from.as_deref().map(|name| source_topic(source, name)).transpose()?,
        replaces_ids: form.from.is_some(),
        uses_current_time: true,
        deletes_keys: if json.is_some() { form.delete } else { form.value.is_none() },
        collects_refusals: true,
        ..parsed::<Schemas>(fields)?.options(source)?
    };
    // With this limit, the plan builds no tree of a JSON document that a form cannot have anyway.
    let max_request_size = ProducerSettings::default().max_request_size;
    let settings =
        ProducerSettings { is_idempotent: !form.check, max_request_size, ..producer_settings() };
    let mut producer = Producer::new(source.client.fork(), &topic.name, settings)?;
    let mut plan = plan(source, &mut producer, &topic.name, options)?;
    let partition = form.check_all(&mut plan, &mut producer, &records)?;
    let doubts = doubts(&mut plan);
    if form.check {
        return Ok(
            json!({ "partition": partition, "choices": choices(&mut plan), "doubts": doubts, "outage": plan.outage(&mut producer)? }),
        );
    }
    if !form.anyway && !doubts.is_empty() {
        return Err(Refusal { status: StatusCode::CONFLICT, ..invalid(doubts.join("; ")) });
    }
    for (number, record) in &records {
        plan.send(&mut producer, record, RecordPlace::of_number(*number))?;
    }
    producer.flush()?;
    let gap = plan.finish(&mut producer, SEARCH_LIMIT)?;
    let delivery = flush(producer)?;
    if let Some(error) = delivery.error {
        return Err(undelivered(error, delivery.count, delivery.may_be_stored));
    }
    if let Some(reason) = gap {
        let text = format!(
            "The key may still have a value, because the search for it has ended early: {reason}. Use \
             ottla produce --tombstone."
        );
        return Err(Refusal::new(StatusCode::BAD_GATEWAY, text));
    }
    Ok(json!({ "count": delivery.count, "choices": choices(&mut plan) }))
}

/// The status is 504 if a second attempt could write records twice.
fn undelivered(error: ClientError, written: usize, may_be_stored: bool) -> Refusal {
    let cause = error.to_string();
    let cause = cause.trim_end_matches('.');
    let reason = match (may_be_stored, written) {
        (true, _) => format!("The write was not confirmed, but may have happened: {cause}."),
        (false, 0) => return Refusal { reason: invalid(cause).reason, ..error.into() },
        (false, _) => format!("Only {written} of the records were written: {cause}."),
    };
    Refusal::new(StatusCode::GATEWAY_TIMEOUT, reason)
}

/// The caller checks the user's right to write. Unless it `writes`, the producer only serves a plan.
pub fn producer(source: &Source<'_>, topic: &str, writes: bool) -> Result<Producer, Refusal> {
    let settings = ProducerSettings { is_idempotent: writes, ..producer_settings() };
    Ok(Producer::new(source.client.fork(), topic, settings)?)
}

/// Returns the settings with which the page writes.
pub fn producer_settings() -> ProducerSettings {
    ProducerSettings {
        // Whatever the page can read; the topic has its own limit.
        max_request_size: BATCH,
        request_timeout: TIMEOUT,
        delivery_timeout: TIMEOUT,
        max_block: TIMEOUT,
        ..ProducerSettings::default()
    }
}

/// What became of records that were tagged with their offsets or lines.
#[derive(Default, Serialize)]
pub struct Delivery {
    /// Of those that were written.
    count: usize,
    /// The tags of the others.
    failed: Vec<i64>,
    /// The broker may have some of those all the same.
    may_be_stored: bool,
    /// The text of `error`, which is the first.
    reason: Option<String>,
    #[serde(skip)]
    error: Option<ClientError>,
}

pub fn flush(mut producer: Producer) -> Result<Delivery, Refusal> {
    producer.flush()?;
    let mut delivery = Delivery::default();
    for outcome in producer.outcomes() {
        match outcome.offset {
            Ok(_) => delivery.count += outcome.tags.len(),
            Err(error) => {
                delivery.failed.extend(outcome.tags.iter().map(|it| it.offset));
                delivery.may_be_stored |= outcome.may_be_stored;
                delivery.error.get_or_insert(error);
            }
        }
    }
    delivery.reason = delivery.error.as_ref().map(ToString::to_string);
    Ok(delivery)
}
