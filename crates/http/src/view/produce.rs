//! Writes the records of the page's form.

use std::time::Duration;

use hyper::StatusCode;
use ottla_client::ClientError;
use ottla_client::producer::{NewRecord, Producer, ProducerSettings};
use ottla_formats::reader::JsonRecord;
use ottla_formats::schemas::{Encoder, Encoding, Part};
use ottla_schemas::Notation;
use ottla_security::acl::Operation;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::records::BATCH;
use super::schemas::parse_files;
use super::target::{Evidence, Target};
use super::{Refusal, Source, TIMEOUT, parsed};

const MAX_RECORDS: usize = 1000;
/// A registry that is down must not hold up plain records for long.
const ADVICE_TIMEOUT: Duration = Duration::from_secs(2);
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

    fn invalid_line(&self, number: usize, reason: &str) -> Refusal {
        match self.lines {
            true => invalid(format!("in line {number}, {reason}")),
            false => invalid(reason),
        }
    }
}

impl Schemas {
    fn encoders(&self, source: &Source<'_>) -> Result<Vec<Encoder>, Refusal> {
        if self.subject.is_none() && (self.version.is_some() || self.message.is_some())
            || self.key_subject.is_none() && self.key_message.is_some()
        {
            return Err(invalid("a version or message needs a subject"));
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
        let notation = if self.avro_json { Notation::Avro } else { Notation::Plain };
        Ok(encoders.into_iter().map(|encoder| encoder.with_notation(notation)).collect())
    }

    /// It also asks the registry whether consumers can read the records.
    pub fn encoding<'s>(&self, source: &Source<'s>, topic: &str) -> Result<Encoding<'s>, Refusal> {
        let encoders = self.encoders(source)?;
        let adviser = source.registry_within(ADVICE_TIMEOUT).ok();
        Ok(Encoding::new(encoders, MAX_BYTES, topic, adviser))
    }
}

pub fn sample(source: &Source<'_>, schemas: &Schemas) -> Result<Value, Refusal> {
    let encoder = schemas.encoders(source)?.pop().ok_or_else(|| Refusal::missing("subject"))?;
    let sample = encoder.sample().map_err(|reason| {
        Refusal::new(StatusCode::BAD_REQUEST, format!("There is no sample: {reason}."))
    })?;
    Ok(json!({ "sample": sample }))
}

pub fn check_partition(
    source: &Source<'_>,
    topic: &str,
    partition: Option<i32>,
) -> Result<(), Refusal> {
    match partition.filter(|index| source.image.partition(topic, *index).is_none()) {
        Some(index) => Err(invalid(format!("the topic has no partition {index}"))),
        None => Ok(()),
    }
}

/// Checks and encodes all records before it sends the first.
pub fn produce(source: &Source<'_>, fields: &str) -> Result<Value, Refusal> {
    let form: Form = parsed(fields)?;
    let topic = source.topic(Operation::Write, &form.name)?;
    let mut encoding = parsed::<Schemas>(fields)?.encoding(source, &topic.name)?;
    let json = form.record.as_ref().map(|text| JsonRecord::parse(text.as_bytes(), 1));
    let json = json.transpose().map_err(invalid)?;
    let mut records = match &json {
        Some(json) => vec![(1, json.record())],
        None => form.records()?,
    };
    check_partition(source, &topic.name, form.partition)?;
    let mut buffers = vec![[Vec::new(), Vec::new()]; records.len()];
    let mut bytes = 0;
    let mut target = Target::new(source, &topic);
    let mut evidence = Evidence::default();
    if let Some(json) = &json {
        target.check_fields(source, json, encoding.encodes(Part::Value), &mut evidence);
    }
    let clock = &source.broker.parts.clock;
    let deadline = clock.monotonic() + TIMEOUT;
    for ((number, record), buffers) in records.iter_mut().zip(&mut buffers) {
        target.doubt(
            encoding
                .apply(record, buffers)
                .map_err(|reason| form.invalid_line(*number, &reason))?,
        );
        if let Some(json) = &json {
            target.check_ids(&encoding, (record, json), &evidence);
        }
        bytes += size(record);
        if bytes > MAX_BYTES {
            return Err(too_large());
        }
        if clock.monotonic() > deadline {
            return Err(invalid(format!("encoding the records takes more than {TIMEOUT:?}")));
        }
    }
    if !form.anyway && !target.doubts.is_empty() {
        let refusal = invalid(target.doubts.join("; "));
        return Err(Refusal { status: StatusCode::CONFLICT, ..refusal });
    }
    let mut producer = producer(source, &topic.name)?;
    for (number, record) in &records {
        let partition = target.partition(form.partition, record)?;
        producer.send_to(partition, record, clock.wall(), *number as i64)?;
    }
    let delivery = flush(producer)?;
    let Some(error) = delivery.error else { return Ok(json!({})) };
    let mut refusal = Refusal::from(error);
    if delivery.count > 0 {
        refusal.reason =
            format!("Only {} of the records were written: {}", delivery.count, refusal.reason);
    }
    Err(refusal)
}

/// The bytes of key, value and headers.
pub fn size(record: &NewRecord<'_>) -> usize {
    let len = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
    let headers = record.headers.iter().map(|(name, value)| name.len() + len(*value));
    len(record.key) + len(record.value) + headers.sum::<usize>()
}

/// The caller checks the user's right to write.
pub fn producer(source: &Source<'_>, topic: &str) -> Result<Producer<i64>, Refusal> {
    let settings = ProducerSettings {
        // Whatever the page can read; the topic has its own limit.
        max_request_size: BATCH,
        request_timeout: TIMEOUT,
        delivery_timeout: TIMEOUT,
        max_block: TIMEOUT,
        ..ProducerSettings::default()
    };
    Ok(Producer::new(source.client.fork(), topic, settings)?)
}

/// What became of records that were tagged with their offsets or lines.
#[derive(Default, Serialize)]
pub struct Delivery {
    /// Of those that were written.
    count: usize,
    /// The tags of the others.
    failed: Vec<i64>,
    /// The text of `error`, which is the first.
    reason: Option<String>,
    #[serde(skip)]
    error: Option<ClientError>,
}

pub fn flush(mut producer: Producer<i64>) -> Result<Delivery, Refusal> {
    producer.flush()?;
    let mut delivery = Delivery::default();
    for outcome in producer.outcomes() {
        match outcome.offset {
            Ok(_) => delivery.count += outcome.tags.len(),
            Err(error) => {
                delivery.failed.extend(outcome.tags);
                delivery.error.get_or_insert(error);
            }
        }
    }
    delivery.reason = delivery.error.as_ref().map(ToString::to_string);
    Ok(delivery)
}
