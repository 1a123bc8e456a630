//! Writes the records of the page's form.

use hyper::StatusCode;
use ottla_tools::JsonRecord;
use ottla_tools::schemas::{Encoder, Part};
use serde::Deserialize;

use super::{Refusal, Source, TIMEOUT};
use crate::broker::authorizer::Operation;
use crate::client::producer::{NewRecord, Producer, ProducerSettings};

const MAX_RECORDS: usize = 1000;
const MAX_HEADERS: usize = 100;
/// Of all records together: each repeats key and headers, and a schema adds its defaults. It is below
/// what a topic takes by default.
const MAX_BYTES: usize = 1_000_000;

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Form {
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
    key_subject: Option<String>,
    subject: Option<String>,
    version: Option<i32>,
    message: Option<String>,
}

fn invalid(reason: impl std::fmt::Display) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, format!("Nothing was written: {reason}."))
}

/// The lines that are not blank, with their numbers.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty())
}

impl Form {
    /// The records before they are encoded, with the numbers of their lines.
    fn records(&self) -> Result<Vec<(usize, NewRecord<'_>)>, Refusal> {
        let mut headers = Vec::new();
        for (number, line) in lines(&self.headers) {
            let problem = || invalid(format!("line {number} of the headers is not NAME=VALUE"));
            let (name, value) = line.split_once('=').ok_or_else(problem)?;
            headers.push((name.as_bytes(), Some(value.as_bytes())));
        }
        let value = self.value.as_deref();
        let values = match self.lines {
            true => lines(value.unwrap_or_default()).map(|(at, line)| (at, Some(line))).collect(),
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

    fn encoders(&self, source: &Source<'_>) -> Result<Vec<Encoder>, Refusal> {
        if self.subject.is_none() && (self.version.is_some() || self.message.is_some()) {
            return Err(invalid("a version or message needs a subject"));
        }
        let mut encoders = Vec::new();
        for (part, subject, version, message) in [
            (Part::Key, &self.key_subject, None, None),
            (Part::Value, &self.subject, self.version, self.message.as_deref()),
        ] {
            if let Some(subject) = subject {
                encoders.push(Encoder::new(&source.registry()?, part, subject, version, message)?);
            }
        }
        Ok(encoders)
    }
}

/// Checks and encodes all records before it sends the first.
pub fn produce(source: &Source<'_>, form: &Form) -> Result<(), Refusal> {
    let topic = source.topic(Operation::Write, &form.name)?;
    if let Some(index) = form.partition
        && source.image.partition(&topic.name, index).is_none()
    {
        return Err(invalid(format!("the topic has no partition {index}")));
    }
    let encoders = form.encoders(source)?;
    let json = form.record.as_ref().map(|it| JsonRecord::parse(it.as_bytes()).map_err(invalid));
    let json = json.transpose()?;
    let mut records = match &json {
        Some(json) => vec![(1, json.record())],
        None => form.records()?,
    };
    let mut buffers = vec![[Vec::new(), Vec::new()]; records.len()];
    let mut bytes = 0;
    let clock = &source.broker.parts.clock;
    let deadline = clock.monotonic() + TIMEOUT;
    for ((number, record), buffers) in records.iter_mut().zip(&mut buffers) {
        let place = if form.lines { format!("in line {number}, ") } else { String::new() };
        for (encoder, buffer) in encoders.iter().zip(buffers) {
            encoder.encode(record, buffer).map_err(|reason| invalid(format!("{place}{reason}")))?;
        }
        let len = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
        bytes += len(record.key) + len(record.value) + form.headers.len();
        if bytes > MAX_BYTES {
            return Err(invalid(format!("the records have more than {MAX_BYTES} bytes")));
        }
        if clock.monotonic() > deadline {
            return Err(invalid(format!("encoding the records takes more than {TIMEOUT:?}")));
        }
    }
    let settings = ProducerSettings {
        request_timeout: TIMEOUT,
        delivery_timeout: TIMEOUT,
        max_block: TIMEOUT,
        ..ProducerSettings::default()
    };
    let mut producer = Producer::new(source.client.fork(), &topic.name, settings)?;
    for (_, record) in &records {
        producer.send_to(form.partition, record, clock.wall(), ())?;
    }
    producer.flush()?;
    let outcomes = producer.outcomes();
    let written: usize =
        outcomes.iter().filter(|it| it.offset.is_ok()).map(|it| it.tags.len()).sum();
    let Some(error) = outcomes.into_iter().find_map(|it| it.offset.err()) else { return Ok(()) };
    let mut refusal = Refusal::from(error);
    if written > 0 {
        refusal.reason = format!("Only {written} of the records were written: {}", refusal.reason);
    }
    Err(refusal)
}
