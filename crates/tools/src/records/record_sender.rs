//! Makes a record of each item that `ottla produce` reads, and sends it.
//!
//! The start of the input goes the same way twice. The first pass only checks, so that a refusal comes before
//! anything has changed.

use std::time::Duration;

use ottla_client::ClientError;
use ottla_client::producer::NewRecord;
use ottla_formats::escape::visible;
use ottla_formats::origin::schema_ids;
use ottla_formats::reader::{
    Item, JsonRecord, Layout, OrderCheck, Place, ReadError, Unit, container_schema,
};
use ottla_formats::schemas::{Copier, Part, SchemaId};
use ottla_operations::change::counted;
use ottla_operations::write::{
    InputRecord, Problem, Producer, RecordPlace, Refusal, SearchLimit, WriteError, WritePlan,
};
use ottla_schemas::Schema;
use ottla_types::{SortedSet, Timestamp, text_file};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::allowed::{Allow, with_way_out};
use super::copy_source::Destination;
use super::input::{InputRules, record_of_line};
use super::line_writer::{ItemSender, Preview, sentence, too_long};
use super::produce::RecordOptions;
use crate::{Console, Failure};

const CONTAINER_CHOICES: &str = "the input is an Avro container, so say how its records are to be \
    stored: --subject SUBJECT for Confluent's deserializers, --schema-file FILE as plain Avro, or \
    --documents as JSON. `ottla schemas register` and --schema-file also take the container itself";
/// The search for the keys of `--tombstone` ends here.
const SEARCH_LIMIT: SearchLimit =
    SearchLimit { records: 50_000_000, time: Duration::from_secs(300) };
/// Binary keys can look like a new schema id in each record, so only this many ids are remembered.
const MAX_KEY_IDS: usize = 1000;

pub struct RecordSender<'s> {
    pub options: &'s RecordOptions,
    pub topic: &'s str,
    /// The values are JSON for a schema.
    pub has_encoders: bool,
    pub plan: WritePlan<'static>,
    pub copier: Option<Copier>,
    /// Until it is checked.
    pub destination: Option<Destination<'s>>,
    pub input: InputRules,
    pub order: OrderCheck,
    pub progress: SenderProgress,
    /// If this is set, records are checked and counted in place of being sent.
    pub dry_run: Option<DryRun>,
}

/// What `ottla produce` would have done without `--dry-run`.
pub struct DryRun {
    pub creates_topic: bool,
    pub records: u64,
}

impl DryRun {
    /// Returns a sentence for each change, given the number of schemas that would be registered.
    pub fn steps(&self, topic: &str, schemas: usize) -> Vec<String> {
        let mut steps = Vec::new();
        if schemas > 0 {
            steps.push(format!("Register {}.", counted(schemas as u64, "schema")));
        }
        if self.creates_topic {
            steps.push(format!("Create the topic {topic}."));
        }
        steps.push(format!("Write {} to {topic}.", counted(self.records, "record")));
        steps
    }
}

/// How far a [`RecordSender`] has come.
#[derive(Default)]
pub struct SenderProgress {
    /// The preview has checked this many items that are not sent yet.
    checked_items: usize,
    /// This is the first record with a schema id, if the schemas are copied.
    sample: Option<JsonRecord>,
    /// It is known whether the copier replaces these ids of keys.
    key_ids: SortedSet<SchemaId>,
}

/// One item of the input, and what is to be done with it.
#[derive(Clone, Copy)]
struct Step<'s> {
    text: &'s [u8],
    place: Place,
    checks: bool,
    writes: bool,
}

/// Why an item is not written.
enum Stop {
    /// It is invalid or would give a wrong result, for this reason.
    Refused(ReadError),
    /// The cluster or the input has failed.
    Failed(Failure),
}

impl From<ReadError> for Stop {
    fn from(error: ReadError) -> Self {
        Self::Refused(error)
    }
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<ClientError> for Stop {
    fn from(error: ClientError) -> Self {
        Self::Failed(error.into())
    }
}

impl From<std::io::Error> for Stop {
    fn from(error: std::io::Error) -> Self {
        Self::Failed(error.into())
    }
}

impl Step<'_> {
    fn refuse(self) -> impl Fn(String) -> Stop + Copy + use<> {
        let place = self.place;
        move |reason| Stop::Refused(place.error(reason))
    }
}

/// Returns the failure of a step that concerns the topic, and no single record.
pub fn failure_of_topic(error: WriteError, topic: &str) -> Failure {
    match error {
        WriteError::Client(error) => error.into(),
        WriteError::Refused(Refusal { problem: Problem::MissingPartition(_), reason }) => {
            Failure::Usage(reason)
        }
        WriteError::Refused(refusal @ Refusal { problem: Problem::MissingTopic(Some(_)), .. }) => {
            Failure::Usage(with_way_out(refusal, topic))
        }
        WriteError::Refused(refusal) => {
            Failure::Message(format!("{}.", with_way_out(refusal, topic)))
        }
    }
}

impl ItemSender for RecordSender<'_> {
    fn check_container(&mut self, producer: &mut Producer, schema: &Schema) -> Result<(), String> {
        self.plan.check_container(producer, schema).map_err(|error| match error {
            WriteError::Refused(refusal) => with_way_out(refusal, self.topic),
            WriteError::Client(error) => error.to_string(),
        })
    }

    fn wants_preview(&self) -> bool {
        true
    }

    fn preview(
        &mut self,
        producer: &mut Producer,
        Preview { input, mut reader, max_len, is_whole }: Preview<'_>,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        if !is_whole {
            // The producer reports such a record, and the rest of a stream is still written.
            self.plan.allow(Problem::TooLarge);
            self.plan.allow(Problem::NoKey);
            self.plan.allow(Problem::TimestampOutOfRange);
        }
        let mut check = |Item { place, text, schema }: Item<'_>| {
            if producer.client().is_stopping() {
                return Err(Stop::from(ClientError::Stopped));
            }
            if let Some(schema) = schema {
                self.check_container(producer, schema).map_err(|reason| place.error(reason))?;
            }
            let text = match text {
                Ok(text) => text,
                Err(len) if is_whole => {
                    let reason = too_long(len, max_len, producer).to_string();
                    return Err(place.error(reason.trim_end_matches('.')).into());
                }
                // In a stream, it is reported later, and never sent.
                Err(_) => return Ok(()),
            };
            let step = Step { text, place, checks: true, writes: false };
            self.take(producer, &step, console)?;
            self.progress.checked_items += 1;
            Ok(())
        };
        let check_all = || {
            while let piece @ [_, ..] = input.fill_buf()? {
                let len = piece.len();
                reader.push(piece, &mut check)?;
                input.consume(len);
            }
            if is_whole { reader.finish(&mut check) } else { Ok(()) }
        };
        let checked = check_all();
        if let Some(sample) = self.progress.sample.take() {
            self.check_destination(producer, &sample, console)?;
        }
        let reason = match checked.map(|()| self.plan.decide(producer, is_whole)) {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(WriteError::Refused(refusal))) => with_way_out(refusal, self.topic),
            Ok(Err(WriteError::Client(error))) => return Err(error.into()),
            Err(Stop::Refused(ReadError { place, reason })) => format!("{place}: {reason}"),
            Err(Stop::Failed(failure)) => return Err(failure),
        };
        Err(Failure::Message(sentence(&format!("{reason}. Nothing was written."))))
    }

    fn finish(
        &mut self,
        producer: &mut Producer,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        if self.dry_run.is_some() {
            self.plan.preview_open(producer).map_err(|it| failure_of_topic(it, self.topic))?;
            let outage = self.plan.outage(producer);
            if let Some(outage) = outage.map_err(|it| failure_of_topic(it, self.topic))? {
                console.note(&outage);
            }
        }
        // Choices that are left belong to records that were refused.
        self.plan.take_choices();
        let (topic, gap) = (self.topic, self.plan.finish(producer, SEARCH_LIMIT));
        self.report_choices(console);
        if let Some(reason) = gap.map_err(|error| failure_of_topic(error, topic))? {
            console.gap(&format!(
                "A key may still have a value in {topic}, because the search for it has ended early: {}.",
                visible(&reason)
            ));
        }
        Ok(())
    }

    /// Scripts start consumers while a producer of plain lines still waits for its first one. Other input
    /// can still turn out to be invalid, until it has ended.
    fn without_input(
        &mut self,
        producer: &mut Producer,
        has_ended: bool,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let is_plain = matches!(self.options.layout(), Layout::Lines | Layout::CrLines);
        if self.dry_run.is_none() && (has_ended || is_plain && !self.has_encoders) {
            self.plan.open(producer).map_err(|error| failure_of_topic(error, self.topic))?;
            self.report_choices(console);
        }
        Ok(())
    }

    fn send(
        &mut self,
        producer: &mut Producer,
        text: &[u8],
        place: Place,
        _: Timestamp,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let checks = self.progress.checked_items == 0;
        self.progress.checked_items = self.progress.checked_items.saturating_sub(1);
        let step = Step { text, place, checks, writes: true };
        self.take(producer, &step, console).map_err(|stop| match stop {
            Stop::Refused(refusal) => refusal.into(),
            Stop::Failed(failure) => failure,
        })
    }
}

fn of_value(value: &[u8]) -> NewRecord<'_> {
    NewRecord { value: Some(value), ..NewRecord::default() }
}

fn read(json: &mut JsonRecord, text: &[u8], place: Place) -> Result<(), ReadError> {
    #[derive(Deserialize)]
    struct Parts {
        key: Option<IgnoredAny>,
        value: Option<IgnoredAny>,
    }
    json.read(text, place.line).map_err(|reason| {
        // Otherwise it is a record with a mistake, and the hint would lead to wrong values.
        let is_value = place.number == 1
            && !JsonRecord::is_likely(text)
            && matches!(serde_json::from_slice(text), Ok(Parts { key: None, value: None }));
        let hint = match (is_value, place.unit) {
            (false, _) => "",
            (true, Unit::ArrayItem) => {
                ". To write each item as a value, use --array without --json"
            }
            (true, _) => ". To write it as a value, leave out --json",
        };
        place.error(reason + hint)
    })
}

impl<'s> RecordSender<'s> {
    fn take_line(
        &mut self,
        producer: &mut Producer,
        step: &Step<'_>,
        console: &mut Console<'_>,
    ) -> Result<(), Stop> {
        let record = record_of_line(self.options, step.text, self.has_encoders);
        if step.checks
            && !matches!(record, Ok(None))
            && let Some(doubt) = self.input.doubt(self.options, step.text, Unit::Line)
        {
            return Err(step.refuse()(doubt));
        }
        match record {
            Ok(Some(record)) => {
                self.take_record(producer, &mut InputRecord::typed(record), step, console)
            }
            Ok(None) => {
                self.input.skipped_lines += usize::from(step.writes);
                Ok(())
            }
            Err(reason) => Err(step.refuse()(reason)),
        }
    }

    fn take(
        &mut self,
        producer: &mut Producer,
        step: &Step<'_>,
        console: &mut Console<'_>,
    ) -> Result<(), Stop> {
        let (options, Step { text, place, .. }) = (self.options, *step);
        let file;
        let record = match place.unit {
            Unit::AvroRecord => self.of_container(text, place)?,
            // A file that has a schema id already is not encoded again.
            Unit::File if self.has_encoders && Part::Value.split(&of_value(text)).is_none() => {
                if container_schema(text).is_some() {
                    return Err(place.error("it is an Avro container, which --input reads").into());
                }
                file = text_file::decode(text).map_err(|reason| place.error(reason))?;
                of_value(file.as_bytes())
            }
            _ if options.json => return self.take_json(producer, step, console),
            Unit::Line => return self.take_line(producer, step, console),
            Unit::Document | Unit::ArrayItem => {
                if step.checks
                    && let Some(doubt) = self.input.doubt(options, text, place.unit)
                {
                    let verdict = Allow::OddValues.require(&options.allow, &|| doubt.clone());
                    verdict.map_err(step.refuse())?;
                }
                of_value(text)
            }
            Unit::File => {
                return self.take_record(producer, &mut InputRecord::of_file(text), step, console);
            }
        };
        self.take_record(producer, &mut InputRecord::typed(record), step, console)
    }

    fn take_json(
        &mut self,
        producer: &mut Producer,
        step: &Step<'_>,
        console: &mut Console<'_>,
    ) -> Result<(), Stop> {
        let mut json = JsonRecord::default();
        read(&mut json, step.text, step.place)?;
        if step.checks {
            self.order.check(&mut json);
        }
        if step.writes {
            self.check_destination(producer, &json, console)?;
        } else if self.copier.is_some()
            && self.progress.sample.is_none()
            && schema_ids(&json.record()) != [None; 2]
        {
            self.progress.sample = Some(json.clone());
        }
        self.take_record(producer, &mut InputRecord::of_json(&json), step, console)
    }

    fn check_destination(
        &mut self,
        producer: &Producer,
        sample: &JsonRecord,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let Some(destination) = self.destination.take() else { return Ok(()) };
        destination.check(producer.client(), sample, self.copier.as_ref(), console)
    }

    fn of_container<'t>(&mut self, json: &'t [u8], place: Place) -> Result<NewRecord<'t>, Stop> {
        if self.options.key_separator.is_some() {
            return Err(place.error("an Avro container has no keys to separate").into());
        }
        if !self.has_encoders && !self.options.documents {
            return Err(place.error(CONTAINER_CHOICES).into());
        }
        Ok(of_value(json))
    }

    fn take_record<'r>(
        &mut self,
        producer: &mut Producer,
        input: &mut InputRecord<'r>,
        step: &Step<'_>,
        console: &mut Console<'_>,
    ) -> Result<(), Stop>
    where
        's: 'r,
    {
        let options = self.options;
        if let Some(key) = &options.key {
            input.set_key(key.as_bytes());
            // The partition of a copy belongs to its old key.
            input
                .partition
                .take_if(|_| input.is_copy && !options.allow.contains(&Allow::SplitKeys));
        }
        if !options.header.is_empty() {
            let headers = options.header.iter().filter_map(|it| it.split_once('='));
            let headers = headers.map(|(name, it)| (name.as_bytes(), Some(it.as_bytes())));
            input.record.headers.extend(headers);
        }
        match self.copier {
            Some(_) => self.copy_schemas(producer, input, step, console),
            None => self.pass_to_plan(producer, input, step, console),
        }
    }

    /// Gives the record the schema ids of the target, and passes it on.
    fn copy_schemas(
        &mut self,
        producer: &mut Producer,
        input: &InputRecord<'_>,
        step: &Step<'_>,
        console: &mut Console<'_>,
    ) -> Result<(), Stop> {
        let origin = input.source_topic();
        if self.progress.key_ids.len() >= MAX_KEY_IDS {
            self.progress.key_ids = SortedSet::new();
        }
        if let Some(copier) = &self.copier
            && step.checks
            // An id in a header leaves the bytes of the key as they are.
            && Part::Key.id_header(&input.record).is_none()
            && let Some((id, _)) = Part::Key.split(&input.record)
            && self.progress.key_ids.insert(id)
            && copier.changes_ids(origin.unwrap_or(self.topic), &input.record, &[Part::Key])
        {
            self.plan.keys_change();
        }
        let mut copied = Default::default();
        let mut input: InputRecord<'_> = input.clone();
        if let Some(copier) = self.copier.as_mut().filter(|_| step.writes) {
            copier.rewrite(origin, &mut input.record, &mut copied).map_err(step.refuse())?;
        }
        self.pass_to_plan(producer, &input, step, console)
    }

    fn pass_to_plan(
        &mut self,
        producer: &mut Producer,
        input: &InputRecord<'_>,
        step: &Step<'_>,
        console: &mut Console<'_>,
    ) -> Result<(), Stop> {
        let done = match &mut self.dry_run {
            _ if !step.writes => self.plan.check(producer, input),
            Some(dry_run) => {
                dry_run.records += 1;
                self.plan.place(producer, input, &mut Default::default()).map(drop)
            }
            None => self.plan.send(producer, input, RecordPlace::of_number(step.place.number)),
        };
        if step.writes && (self.input.note.is_some() || self.plan.has_choices()) {
            self.report_choices(console);
        }
        match done {
            Ok(()) => Ok(()),
            Err(WriteError::Refused(refusal))
                if !matches!(refusal.problem, Problem::MissingTopic(_)) =>
            {
                Err(step.refuse()(with_way_out(refusal, self.topic)))
            }
            Err(error) => Err(failure_of_topic(error, self.topic).into()),
        }
    }

    fn report_choices(&mut self, console: &mut Console<'_>) {
        if let Some(note) = self.input.note.take() {
            console.note(note);
        }
        for choice in self.plan.take_choices() {
            console.note(&visible(&choice.to_string()));
        }
    }
}
