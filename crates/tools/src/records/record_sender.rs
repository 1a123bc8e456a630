//! Makes a record of each item that `ottla produce` reads, and sends it.
//!
//! The start of the input goes the same way twice. The first pass only checks, so that a refusal comes before
//! anything has changed.

use ottla_client::ClientError;
use ottla_client::partitioner::KeyHash;
use ottla_client::producer::{NewRecord, Producer};
use ottla_formats::origin::schema_ids;
use ottla_formats::placement::Placement;
use ottla_formats::reader::{
    Item, JsonRecord, Layout, OrderCheck, Place, ReadError, Unit, container_schema,
};
use ottla_formats::schemas::{Copier, Encoding, Part};
use ottla_schemas::Schema;
use ottla_types::{Timestamp, text_file};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::allowed::Allow;
use super::copy_source::Destination;
use super::copy_target::CopyTarget;
use super::line_doubts::{Line, LineDoubts, doubt_about_document};
use super::line_writer::{ItemSender, Preview, sentence};
use super::lines::cut;
use super::produce::RecordOptions;
use super::record_checks::{RecordChecks, other_hash};
use super::stray_keys::StrayKeys;
use crate::{Console, Failure};

const CONTAINER_CHOICES: &str = "the input is an Avro container, so say how its records are to be \
    stored: --subject SUBJECT for Confluent's deserializers, --schema-file FILE as plain Avro, or \
    --documents as JSON. `ottla schemas register` and --schema-file also take the container itself";
/// Encoding is slow, and the start of the input shows what is wrong with all of its values.
const ENCODED_PREVIEW_BYTES: usize = 1 << 20;

pub struct RecordSender<'s> {
    pub options: &'s RecordOptions,
    /// The keys or the values are JSON for a schema.
    pub has_encoders: bool,
    pub encoding: Encoding<'static>,
    pub copier: Option<Copier>,
    pub target: CopyTarget,
    /// Until it is checked.
    pub destination: Option<Destination<'s>>,
    pub line_doubts: LineDoubts,
    pub order: OrderCheck,
    pub checks: RecordChecks<'s>,
    pub progress: SenderProgress,
}

/// How far a [`RecordSender`] has come.
#[derive(Default)]
pub struct SenderProgress {
    /// The preview has checked this many items that are not sent yet.
    checked_items: usize,
    /// For keys and for values, a record has shown which Protobuf message is meant.
    knows_message: [bool; 2],
    /// This is the first record with a schema id, if the schemas are copied.
    sample: Option<JsonRecord>,
    /// The topic had this many partitions when the last record was sent.
    pub partition_count: i32,
}

/// One item of the input, and what is to be done with it.
#[derive(Clone, Copy)]
struct Step<'s> {
    text: &'s [u8],
    place: Place,
    now: Timestamp,
    /// The input has ended within this item.
    is_unterminated: bool,
    checks: bool,
    writes: bool,
}

/// Why an item is not written.
enum Stop {
    /// It would give a wrong result, for this reason.
    Refused(ReadError),
    /// It is invalid, or the cluster has failed.
    Failed(Failure),
}

impl<E: Into<Failure>> From<E> for Stop {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

impl Step<'_> {
    fn refuse(self) -> impl Fn(String) -> Stop + Copy + use<> {
        let place = self.place;
        move |reason| Stop::Refused(place.error(reason))
    }
}

impl ItemSender for RecordSender<'_> {
    fn check_container(&self, schema: &Schema) -> Result<(), String> {
        self.encoding.check_container(schema)
    }

    fn wants_preview(&self) -> bool {
        true
    }

    fn preview(
        &mut self,
        producer: &mut Producer<usize>,
        Preview { input, mut reader, is_whole }: Preview<'_>,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let now = producer.client().clock().wall();
        let mut highest_place = Place::default();
        let has_encoded_values = self.has_encoders && !self.options.json;
        let mut bytes_left = if has_encoded_values { ENCODED_PREVIEW_BYTES } else { usize::MAX };
        let mut check = |Item { place, text, schema }: Item<'_>, is_unterminated| {
            if producer.client().is_stopping() {
                return Err(Stop::from(ClientError::Stopped));
            }
            if let Some(schema) = schema {
                self.check_container(schema).map_err(|reason| place.error(reason))?;
            }
            // An item that is too long is reported later, and never sent.
            let Ok(text) = text else { return Ok(()) };
            let highest = self.checks.highest_partition();
            let step = Step { text, place, now, is_unterminated, checks: true, writes: false };
            self.take(producer, step, console)?;
            self.progress.checked_items += 1;
            if self.checks.highest_partition() > highest {
                highest_place = place;
            }
            Ok(())
        };
        let check_all = || {
            while let piece @ [_, ..] = input.fill_buf()? {
                if bytes_left == 0 {
                    return Ok(());
                }
                let len = piece.len();
                bytes_left = bytes_left.saturating_sub(len);
                reader.push(piece, &mut |item| check(item, false))?;
                input.consume(len);
            }
            if is_whole { reader.finish(&mut |item| check(item, true)) } else { Ok(()) }
        };
        let refusal = match check_all() {
            Err(Stop::Refused(refusal)) => Some(refusal),
            // An invalid item fails again when it is sent, after those before it.
            _ => None,
        };
        if let Some(sample) = self.progress.sample.take() {
            self.check_destination(producer, &sample, console)?;
        }
        let refusal = refusal.or_else(|| {
            let verdict = self.checks.check_partitions(producer, &mut self.target);
            verdict.err().map(|reason| highest_place.error(reason))
        });
        refusal.map_or(Ok(()), |ReadError { place, reason }| {
            Err(Failure::Message(sentence(&format!("{place}: {reason}. Nothing was written."))))
        })
    }

    /// Scripts start consumers while a producer of plain lines still waits for its first one. Other input
    /// can still turn out to be invalid, until it has ended.
    fn without_input(
        &mut self,
        producer: &mut Producer<usize>,
        has_ended: bool,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let is_plain = matches!(self.options.layout(), Layout::Lines | Layout::CrLines);
        match has_ended || is_plain && !self.has_encoders {
            true => self.target.open(producer, console),
            false => Ok(()),
        }
    }

    fn send(
        &mut self,
        producer: &mut Producer<usize>,
        text: &[u8],
        place: Place,
        now: Timestamp,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let checks = self.progress.checked_items == 0;
        self.progress.checked_items = self.progress.checked_items.saturating_sub(1);
        let step = Step { text, place, now, is_unterminated: false, checks, writes: true };
        self.take(producer, step, console).map_err(|stop| match stop {
            Stop::Refused(refusal) => refusal.into(),
            Stop::Failed(failure) => failure,
        })
    }
}

fn of_value(value: &[u8]) -> NewRecord<'_> {
    NewRecord { value: Some(value), ..NewRecord::default() }
}

fn read(json: &mut JsonRecord, text: &[u8], place: Place) -> Result<(), Failure> {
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
        place.error(reason + hint).into()
    })
}

impl RecordSender<'_> {
    fn take(
        &mut self,
        producer: &mut Producer<usize>,
        step: Step<'_>,
        console: &mut Console<'_>,
    ) -> Result<(), Stop> {
        let (options, Step { text, place, .. }) = (self.options, step);
        let file;
        let record = match place.unit {
            Unit::AvroRecord => self.of_container(text, place)?,
            Unit::File if self.has_encoders => {
                if container_schema(text).is_some() {
                    return Err(place.error("it is an Avro container, which --input reads").into());
                }
                file = text_file::decode(text).map_err(|reason| place.error(reason))?;
                of_value(file.as_bytes())
            }
            _ if options.json => return self.take_json(producer, step, console),
            Unit::Line => match self.of_line(step)? {
                Some(record) => record,
                None => return Ok(()),
            },
            Unit::Document | Unit::ArrayItem => {
                if step.checks
                    && let Some(doubt) = doubt_about_document(text, place.number)
                {
                    let verdict = Allow::OddValues.require(&options.allow, &|| doubt.to_owned());
                    verdict.map_err(step.refuse())?;
                }
                of_value(text)
            }
            Unit::File => of_value(text),
        };
        self.take_record(producer, (record, None), step, console)
    }

    fn take_json(
        &mut self,
        producer: &mut Producer<usize>,
        step: Step<'_>,
        console: &mut Console<'_>,
    ) -> Result<(), Stop> {
        let mut json = JsonRecord::default();
        read(&mut json, step.text, step.place)?;
        if step.checks {
            self.order.check(&mut json);
            let is_encoded = self.has_encoders;
            self.checks.check_fields(&json, step.text, is_encoded).map_err(step.refuse())?;
        }
        if step.writes {
            self.check_destination(producer, &json, console)?;
        } else if self.copier.is_some()
            && self.progress.sample.is_none()
            && schema_ids(&json.record()) != [None; 2]
        {
            read(self.progress.sample.insert(JsonRecord::default()), step.text, step.place)?;
        }
        self.take_record(producer, (json.record(), Some(&json)), step, console)
    }

    fn check_destination(
        &mut self,
        producer: &Producer<usize>,
        sample: &JsonRecord,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let Some(destination) = self.destination.take() else { return Ok(()) };
        destination.check(producer.client(), sample, self.copier.as_ref(), console)
    }

    fn of_container<'t>(&mut self, json: &'t [u8], place: Place) -> Result<NewRecord<'t>, Failure> {
        if self.options.key_separator.is_some() {
            return Err(place.error("an Avro container has no keys to separate").into());
        }
        if !self.encoding.encodes(Part::Value) && !self.options.documents {
            return Err(place.error(CONTAINER_CHOICES).into());
        }
        Ok(of_value(json))
    }

    /// `None` if the line is to be skipped.
    fn of_line<'t>(&mut self, step: Step<'t>) -> Result<Option<NewRecord<'t>>, Stop> {
        let (options, Step { text, place, is_unterminated, .. }) = (self.options, step);
        let separator = options.key_separator.as_deref();
        let parts = separator.and_then(|separator| cut(text, separator.as_bytes()));
        if step.checks && !options.lines && !options.cr_lines {
            let value = parts.map_or(text, |(_, value)| value);
            let line = Line { text, value, number: place.number, is_unterminated };
            self.line_doubts.check(&line).map_err(step.refuse())?;
        }
        let is_blank = text.trim_ascii().is_empty();
        // With a separator such as a tab, a line of blanks can be a record.
        match (separator, parts) {
            _ if options.tombstone => {
                let record = NewRecord { key: Some(text), ..NewRecord::default() };
                Ok((options.key.is_some() || !is_blank).then_some(record))
            }
            _ if is_blank && self.has_encoders => Ok(None),
            (None, _) => Ok(Some(of_value(text))),
            (_, Some((key, value))) => Ok(Some(NewRecord { key: Some(key), ..of_value(value) })),
            _ if is_blank => Ok(None),
            (Some(separator), None) => {
                Err(place.error(format!("the key separator {separator:?} is missing")).into())
            }
        }
    }

    fn take_record(
        &mut self,
        producer: &mut Producer<usize>,
        (record, json): (NewRecord<'_>, Option<&JsonRecord>),
        step: Step<'_>,
        console: &mut Console<'_>,
    ) -> Result<(), Stop> {
        let (options, Step { place, now, .. }) = (self.options, step);
        let invalid = |reason: String| place.error(reason);
        // Most records need neither, and then nothing has to be dropped.
        let (mut copied, mut encoded);
        let mut record =
            NewRecord { key: options.key.as_deref().map(str::as_bytes).or(record.key), ..record };
        for header in &options.header {
            let parts = header.split_once('=');
            record
                .headers
                .extend(parts.map(|(key, value)| (key.as_bytes(), Some(value.as_bytes()))));
        }
        if step.checks && json.is_none() && place.unit != Unit::File {
            self.check_null_text(producer, &record).map_err(step.refuse())?;
        }
        if step.checks && self.has_encoders {
            self.check_messages(&record).map_err(step.refuse())?;
        }
        if self.has_encoders {
            encoded = Default::default();
            for doubt in self.encoding.encode(&mut record, &mut encoded).map_err(invalid)? {
                Allow::OddValues
                    .require(&options.allow, &|| doubt.clone())
                    .map_err(step.refuse())?;
            }
        }
        let own_partition = json.and_then(|it| it.partition).filter(|_| options.keeps_partitions());
        if step.checks {
            self.check_record(producer, (&record, json), step)?;
        }
        if step.writes {
            if let Some(partition) = own_partition {
                self.target.expect_partition(producer, partition).map_err(invalid)?;
            }
            if let Some(copier) = &mut self.copier {
                let origin = json.and_then(|it| it.topic.as_deref());
                copied = Default::default();
                copier.rewrite(origin, &mut record, &mut copied).map_err(invalid)?;
            }
            // Only now is the record known to be valid.
            self.target.open(producer, console)?;
        }
        // A new topic has configs only once it is open, so this check belongs to both passes.
        let timestamp = json.and_then(|it| it.timestamp).map(Timestamp);
        if let Some(timestamp) = timestamp {
            let (client, times) = (producer.client(), [timestamp, now]);
            let verdict = self.target.check_timestamp(client, times, &options.allow, console);
            verdict.map_err(step.refuse())?;
        }
        if step.writes {
            if self.progress.partition_count == 0 && self.target.is_new {
                // The broker may have created more partitions than it was expected to.
                self.checks.check_partitions(producer, &mut self.target).map_err(step.refuse())?;
            }
            self.target.add_partitions(producer, console).map_err(invalid)?;
            self.progress.partition_count = producer.partition_count();
            let partition = options.partition.or(own_partition);
            producer.send_to(partition, &record, timestamp.unwrap_or(now), place.number)?;
        }
        Ok(())
    }

    /// Fails if the value is the text `null` and the topic is compacted, because the key would stay.
    fn check_null_text(
        &mut self,
        producer: &Producer<usize>,
        record: &NewRecord<'_>,
    ) -> Result<(), String> {
        let is_null = record.value.is_some_and(|value| value.trim_ascii() == b"null");
        if !is_null || !self.target.is_compacted(producer.client()) {
            return Ok(());
        }
        Allow::OddValues.require(&self.options.allow, &|| {
            "the value would be the text \"null\", which does not delete its key. --tombstone writes a \
             real null"
                .into()
        })
    }

    /// Fails if the first record does not show which message of a Protobuf schema is meant.
    fn check_messages(&mut self, record: &NewRecord<'_>) -> Result<(), String> {
        for (part, is_known) in Part::BOTH.into_iter().zip(&mut self.progress.knows_message) {
            if let Some((encoder, json)) = self.encoding.encoder(part).zip(part.of(record))
                && !std::mem::replace(is_known, true)
                && let Some([first, other]) = encoder.rival_messages(json)
            {
                let option = if part == Part::Key { "--key-message" } else { "--message" };
                let name = part.name();
                return Err(format!(
                    "the {name} fits both {first} and {other}. {option} chooses one"
                ));
            }
        }
        Ok(())
    }

    /// Compares an encoded record with the topic's subjects and partitions.
    fn check_record(
        &mut self,
        producer: &mut Producer<usize>,
        (record, json): (&NewRecord<'_>, Option<&JsonRecord>),
        step: Step<'_>,
    ) -> Result<(), Stop> {
        let (options, copier) = (self.options, self.copier.as_ref());
        let verdict =
            self.checks.check_schemas(producer, (record, json), &mut self.encoding, copier);
        verdict.map_err(step.refuse())?;
        let partition = json.and_then(|it| it.partition);
        let keeps_partition = partition.is_some() && options.keeps_partitions();
        // A partition that the user has chosen is meant.
        let is_chosen = options.partition.is_some()
            || keeps_partition && !json.is_some_and(JsonRecord::is_copy);
        if record.key.is_some() && !is_chosen && self.checks.needs_sample(producer, &self.target) {
            let count = producer.partition_count();
            let mut placement = Placement::new(KeyHash::Murmur2, count);
            let mut sample = Vec::new();
            producer.recent_keys(&mut |key, partition| {
                placement.add(Some(key), partition);
                sample.push((key.to_vec(), partition));
            })?;
            self.checks.stray_keys = StrayKeys::new(sample, count);
            if keeps_partition {
                self.checks.topic_placement = Some(placement);
            } else if let Some(hash) = placement.other_hash(Some(count)) {
                return Err(step.refuse()(other_hash(self.target.topic(), hash)));
            }
        }
        if !is_chosen && !keeps_partition {
            self.checks.stray_keys.check(record).map_err(step.refuse())?;
        }
        if let Some(partition) = partition {
            self.checks.add_partition(record.key, partition);
            // The preview judges the partitions of all its records together.
            if step.writes {
                self.checks.check_partitions(producer, &mut self.target).map_err(step.refuse())?;
            }
        }
        Ok(())
    }
}
