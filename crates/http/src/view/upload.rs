//! Writes the records of a file, which the page sends in pieces: once to check it, and once more.
//!
//! The broker keeps nothing between the pieces. Each response has a [`State`] for the next request.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use hyper::StatusCode;
use ottla_client::producer::NewRecord;
use ottla_formats::reader::{
    Counts, Item, JsonRecord, Layout, OrderCheck, Place, ReadError, Reader, Unit, without_blanks,
};
use ottla_operations::write::{
    InputRecord, OwnPartitions, Problem, Producer, RecordPlace, Survey, WriteOptions, WritePlan,
};
use ottla_security::acl::Operation;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::produce::{Delivery, MAX_BYTES, Schemas, choices, doubts, flush, plan, producer};
use super::upload_format::{Format, is_value, suggest};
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
    /// A check has learned this about the whole file.
    survey: Option<String>,
    /// The user wants the records written in spite of doubts.
    #[serde(default)]
    anyway: bool,
}

/// How far a file has been read. Any values are harmless: they only begin another file.
#[derive(Default, Deserialize, Serialize)]
struct State {
    lines: u32,
    items: u32,
    records: u32,
    empty_lines: u32,
    /// In base64.
    unread: String,
    survey: Survey,
}

#[derive(Default, Serialize)]
struct Response {
    /// The records of the file so far.
    read: usize,
    /// The start of the first one.
    first: Option<String>,
    /// A check finds these reasons not to write the file.
    doubts: Vec<String>,
    /// These say how the records are placed and encoded.
    choices: Vec<String>,
    /// A check finds that some partitions take no records at present.
    outage: Option<String>,
    state: Option<String>,
    /// The last piece of a check has this for the requests that write.
    survey: Option<String>,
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
    let whole = form.survey.as_deref().map(serde_json::from_str::<Survey>).transpose();
    let whole = whole.map_err(|_| bad_request("The survey is invalid."))?;
    let is_surveyed = whole.is_some();
    let options = WriteOptions {
        own_partitions: if form.repartition {
            OwnPartitions::Ignored
        } else {
            OwnPartitions::Automatic
        },
        uses_current_time: form.restamp,
        collects_refusals: form.check || form.anyway,
        // The survey has seen these records, and would take them for older ones.
        allowed: Vec::from_iter(is_surveyed.then_some(Problem::KeyOrder)),
        survey: whole.unwrap_or(state.survey),
        ..parsed::<Schemas>(fields)?.options(source)?
    };
    let mut producer = producer(source, &topic.name, !form.check)?;
    let mut plan = plan(source, &mut producer, &topic.name, options)?;
    if is_surveyed {
        plan.decide(&mut producer, true)?;
    }
    let mut upload = Upload {
        form: &form,
        format,
        plan,
        producer,
        order: OrderCheck::default(),
        empty_lines: state.empty_lines,
        deadline: source.broker.parts.clock.monotonic() + TIME_LIMIT,
        response: Response { read: state.records as usize, ..Response::default() },
    };
    let counts = Counts { lines: state.lines as usize, items: state.items as usize };
    let result = upload.read(counts, data);
    let Upload { mut plan, mut producer, mut response, empty_lines, .. } = upload;
    if form.check && matches!(result, Ok(None)) {
        plan.decide(&mut producer, true)?;
        response.outage = plan.outage(&mut producer)?;
        response.survey = Some(json!(plan.take_survey(&producer)).to_string());
    }
    (response.doubts, response.choices) = (doubts(&mut plan), choices(&mut plan));
    if empty_lines > 0 && matches!(result, Ok(None)) {
        let plural = if empty_lines == 1 { " is" } else { "s are" };
        response.choices.push(format!("{empty_lines} empty line{plural} skipped."));
    }
    response.delivery = flush(producer)?;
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
    form: &'u Form,
    format: Format,
    plan: WritePlan<'s>,
    producer: Producer,
    order: OrderCheck,
    empty_lines: u32,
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
        let survey = self.plan.take_survey(&self.producer);
        let empty_lines = self.empty_lines;
        Ok(State { lines, items, records, empty_lines, unread: URL_SAFE.encode(unread), survey })
    }

    fn take(&mut self, Item { place, text, schema }: Item<'_>) -> Result<(), ReadError> {
        let text = text.map_err(|_| place.error(TOO_LARGE))?;
        if let Some(schema) = schema {
            let checked = self.plan.check_container(&mut self.producer, schema);
            checked.map_err(|error| place.error(error.to_string()))?;
        }
        let written = match (self.format, place.unit == Unit::AvroRecord) {
            (Format::Avro, true) => self.write(text, place),
            (Format::Avro, false) => Err("the file is no Avro container".into()),
            (_, true) => Err("the file is an Avro container".into()),
            (Format::Records | Format::Decoded, _) => self.write(text, place),
            (Format::Documents | Format::Array, _) if str::from_utf8(text).is_err() => {
                Err("the JSON is neither UTF-8 nor UTF-16".into())
            }
            (Format::Documents, _) => self.write(&without_blanks(text), place),
            _ => match is_value(text, place) {
                Ok(true) => self.write(text, place),
                skipped => skipped.map(|_| self.empty_lines = self.empty_lines.saturating_add(1)),
            },
        };
        written.map_err(|reason| place.error(reason))
    }

    fn write(&mut self, text: &[u8], place: Place) -> Result<(), String> {
        let now = self.producer.client().clock().monotonic();
        if self.response.read >= MAX_FILE_RECORDS || now > self.deadline {
            return Err("the file has too many records for this page. Use ottla produce".into());
        }
        let has_records = matches!(self.format, Format::Records | Format::Decoded);
        let mut json = has_records.then(|| JsonRecord::parse(text, place.line)).transpose()?;
        if let Some(json) = &mut json {
            self.order.check(json);
        }
        let input = match &json {
            Some(json) => InputRecord::of_json(json),
            None if place.unit == Unit::File => InputRecord::of_file(text),
            None => InputRecord::typed(NewRecord { value: Some(text), ..NewRecord::default() }),
        };
        let Self { plan, producer, response, .. } = self;
        let done = match self.form.check {
            true => plan.check(producer, &input),
            false => plan.send(producer, &input, RecordPlace::of_number(response.read + 1)),
        };
        done.map_err(|error| error.to_string())?;
        if response.read == 0 {
            let text = if has_records { &without_blanks(text) } else { text };
            let start = String::from_utf8_lossy(&text[..text.len().min(SHOWN_BYTES)]);
            response.first =
                Some(start.into_owned() + if text.len() > SHOWN_BYTES { "…" } else { "" });
        }
        response.read += 1;
        Ok(())
    }
}
