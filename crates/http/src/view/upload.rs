//! Writes the records of a file, which the page sends in pieces: once to check it, and once more.
//!
//! The broker keeps nothing between the pieces. Each response has a [`State`] for the next request.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use hyper::StatusCode;
use ottla_client::producer::{NewRecord, Producer};
use ottla_formats::reader::{
    Counts, Item, JsonRecord, Layout, OrderCheck, Place, ReadError, Reader, Unit, without_blanks,
};
use ottla_formats::schemas::{Encoding, Part};
use ottla_security::acl::Operation;
use ottla_types::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::produce::{Delivery, MAX_BYTES, Schemas, flush, producer, size};
use super::target::{Evidence, Target};
use super::upload_format::{Format, suggest};
use super::{Refusal, Source, parsed};

const MAX_FILE_RECORDS: usize = 1_000_000;
/// Of a record's text or a block of an Avro file. It must fit into a form, in base64.
const MAX_ITEM_BYTES: usize = 3_000_000;
const TOO_LARGE: &str = "a record or block is too large for this page. Use ottla produce";
/// For one piece. A few compressed bytes can stand for many records.
const TIME_LIMIT: Duration = Duration::from_secs(20);
const SHOWN_BYTES: usize = 200;

#[derive(Deserialize)]
struct Form {
    name: String,
    #[serde(default)]
    data: String,
    format: Option<Format>,
    /// Its name, which only helps to suggest a format.
    #[serde(default)]
    file: String,
    #[serde(default)]
    more: bool,
    state: Option<String>,
    #[serde(default)]
    repartition: bool,
    /// Records get the current time in place of their own.
    #[serde(default)]
    restamp: bool,
    /// Nothing is written.
    #[serde(default)]
    check: bool,
}

/// How far a file has been read. Any values are harmless: they only begin another file.
#[derive(Default, Deserialize, Serialize)]
struct State {
    lines: u32,
    items: u32,
    records: u32,
    /// In base64.
    unread: String,
    evidence: Evidence,
}

#[derive(Default, Serialize)]
struct Response {
    /// The records of the file so far.
    read: usize,
    /// The start of the first one.
    first: Option<String>,
    /// A check finds these reasons not to write the file.
    doubts: Vec<String>,
    state: Option<String>,
    /// Why nothing more can be read, although records may have been written.
    stopped: Option<String>,
    /// Records are tagged with their numbers in the file.
    #[serde(flatten)]
    delivery: Delivery,
}

fn bad_request(reason: impl Into<String>) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, reason.into())
}

/// Takes both alphabets.
fn from_base64(text: &str) -> Result<Vec<u8>, Refusal> {
    let text = text.replace('+', "-").replace('/', "_");
    URL_SAFE.decode(text).map_err(|_| bad_request("The data is not base64."))
}

/// People can find a line, but not the nth document.
fn by_line(place: Place) -> Place {
    if place.unit == Unit::Document { Place::of_line(place.line) } else { place }
}

pub fn upload(source: &Source<'_>, fields: &str) -> Result<Value, Refusal> {
    let form: Form = parsed(fields)?;
    let topic = source.topic(Operation::Write, &form.name)?;
    let state = form.state.as_deref().map(serde_json::from_str::<State>).transpose();
    let state = state.map_err(|_| bad_request("The state is invalid."))?.unwrap_or_default();
    let data = [from_base64(&state.unread)?, from_base64(&form.data)?].concat();
    let Some(format) = form.format else {
        return Ok(json!({ "format": suggest(&form.file, &data) }));
    };
    let mut upload = Upload {
        source,
        form: &form,
        format,
        encoding: parsed::<Schemas>(fields)?.encoding(source, &topic.name)?,
        producer: (!form.check).then(|| producer(source, &topic.name)).transpose()?,
        order: OrderCheck::default(),
        target: Target::new(source, &topic),
        evidence: state.evidence,
        deadline: source.broker.parts.clock.monotonic() + TIME_LIMIT,
        response: Response { read: state.records as usize, ..Response::default() },
    };
    let counts = Counts { lines: state.lines as usize, items: state.items as usize };
    let result = upload.read(counts, data);
    if form.check && matches!(result, Ok(None)) {
        upload.target.check_partitions(&upload.evidence, !form.repartition)?;
    }
    let mut response = Response { doubts: upload.target.doubts, ..upload.response };
    if let Some(producer) = upload.producer {
        response.delivery = flush(producer)?;
    }
    match result {
        Ok(state) => response.state = state.map(|state| json!(state).to_string()),
        Err(reason) if form.check || response.read == 0 => {
            return Err(bad_request(format!("Nothing was written: {reason}.")));
        }
        Err(reason) => response.stopped = Some(reason),
    }
    Ok(json!(response))
}

struct Upload<'u, 's> {
    source: &'u Source<'s>,
    form: &'u Form,
    format: Format,
    encoding: Encoding<'s>,
    /// `None` for a check.
    producer: Option<Producer<i64>>,
    order: OrderCheck,
    target: Target,
    evidence: Evidence,
    deadline: Duration,
    response: Response,
}

impl Upload<'_, '_> {
    /// Returns a state if more of the file follows.
    fn read(&mut self, counts: Counts, data: Vec<u8>) -> Result<Option<State>, String> {
        let explain = |it: ReadError| format!("in {}, {}", by_line(it.place), it.reason);
        let layout = match self.format {
            Format::Records | Format::Decoded => Layout::RecordDocuments,
            Format::Lines | Format::Avro => Layout::Lines,
            Format::Documents => Layout::Documents,
            Format::Array => Layout::Array,
            Format::Whole if data.len() > MAX_BYTES => return Err(TOO_LARGE.into()),
            Format::Whole if self.form.more => return self.state(counts, &data).map(Some),
            Format::Whole => {
                let place = Place { unit: Unit::File, number: 1, line: 1 };
                return self.write(&data, place).map(|()| None);
            }
        };
        let mut reader = Reader::after(counts, layout, MAX_ITEM_BYTES);
        reader.push(&data, &mut |item| self.take(item)).map_err(explain)?;
        if !self.form.more {
            return reader.finish(&mut |item| self.take(item)).map(|()| None).map_err(explain);
        }
        let (counts, unread) = reader.suspend().ok_or(TOO_LARGE)?;
        self.state(counts, &unread).map(Some)
    }

    fn state(&mut self, counts: Counts, unread: &[u8]) -> Result<State, String> {
        if unread.len() > MAX_ITEM_BYTES {
            return Err(TOO_LARGE.into());
        }
        let [lines, items, records] =
            [counts.lines, counts.items, self.response.read].map(|it| it as u32);
        let evidence = std::mem::take(&mut self.evidence);
        Ok(State { lines, items, records, unread: URL_SAFE.encode(unread), evidence })
    }

    fn take(&mut self, Item { place, text, schema }: Item<'_>) -> Result<(), ReadError> {
        let text = text.map_err(|_| place.error(TOO_LARGE))?;
        if let Some(schema) = schema {
            self.encoding.check_container(schema).map_err(|reason| place.error(reason))?;
        }
        let written = match (self.format, place.unit == Unit::AvroRecord) {
            (Format::Avro, true) => self.write(text, place),
            (Format::Avro, false) => Err("the file is no Avro container".into()),
            (_, true) => Err("the file is an Avro container".into()),
            (Format::Records | Format::Decoded, _) => self.write(text, place),
            _ if str::from_utf8(text).is_err() => {
                Err("the text is neither UTF-8 nor UTF-16".into())
            }
            (Format::Documents, _) => self.write(&without_blanks(text), place),
            _ if text.trim_ascii().is_empty() => Ok(()),
            _ => self.write(text, place),
        };
        written.map_err(|reason| place.error(reason))
    }

    fn check(&mut self, record: &NewRecord<'_>, json: &JsonRecord) {
        let Self { source, target, encoding, evidence, .. } = self;
        target.check_fields(source, json, encoding.encodes(Part::Value), evidence);
        target.check_ids(encoding, (record, json), evidence);
        if !self.form.restamp {
            target.check_timestamp(json, source.broker.parts.clock.wall());
        }
        if let Some(partition) = json.partition {
            evidence.add_partition(record.key, partition);
        }
    }

    fn write(&mut self, text: &[u8], place: Place) -> Result<(), String> {
        let clock = &self.source.broker.parts.clock;
        if self.response.read >= MAX_FILE_RECORDS || clock.monotonic() > self.deadline {
            return Err("the file has too many records for this page. Use ottla produce".into());
        }
        let has_records = matches!(self.format, Format::Records | Format::Decoded);
        let mut json = has_records.then(|| JsonRecord::parse(text, place.line)).transpose()?;
        if let Some(json) = &mut json {
            self.order.check(json);
        }
        let mut buffers = Default::default();
        let mut record = match &json {
            Some(json) => json.record(),
            None => NewRecord { value: Some(text), ..NewRecord::default() },
        };
        let partition =
            json.as_ref().and_then(|it| it.partition).filter(|_| !self.form.repartition);
        if let Some(index) = partition
            && self.source.image.partition(&self.form.name, index).is_none()
        {
            return Err(format!("the topic has no partition {index}"));
        }
        if self.form.check {
            self.target.doubt(self.encoding.apply(&mut record, &mut buffers)?);
            json.iter().for_each(|json| self.check(&record, json));
        } else {
            self.encoding.encode(&mut record, &mut buffers)?;
        }
        let response = &mut self.response;
        if size(&record) > MAX_BYTES {
            return Err(TOO_LARGE.into());
        }
        if response.read == 0 {
            let text = if has_records { &without_blanks(text) } else { text };
            let start = String::from_utf8_lossy(&text[..text.len().min(SHOWN_BYTES)]);
            response.first =
                Some(start.into_owned() + if text.len() > SHOWN_BYTES { "…" } else { "" });
        }
        if let Some(producer) = &mut self.producer {
            let own = json.as_ref().and_then(|it| it.timestamp).filter(|_| !self.form.restamp);
            let timestamp = own.map_or_else(|| clock.wall(), Timestamp);
            let sent = self.target.partition(partition, &record).and_then(|partition| {
                producer.send_to(partition, &record, timestamp, response.read as i64 + 1)
            });
            sent.map_err(|error| error.to_string())?;
        }
        response.read += 1;
        Ok(())
    }
}
