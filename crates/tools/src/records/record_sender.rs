//! Makes a record of each item that `ottla produce` reads, and sends it.

use std::io::BufRead;

use ottla_client::ClientError;
use ottla_client::producer::{NewRecord, Producer};
use ottla_formats::escape::visible;
use ottla_formats::reader::{
    Item, JsonRecord, LIKELY_SECONDS, Layout, OrderCheck, Place, Reader, Unit, container_schema,
    partition_above,
};
use ottla_formats::schemas::{Encoding, Part};
use ottla_schemas::Schema;
use ottla_types::{Timestamp, text_file};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::copy_source::{Destination, schema_ids};
use super::copy_target::CopyTarget;
use super::line_doubts::{LineDoubts, doubt_about_document};
use super::line_writer::{ItemSender, sentence};
use super::lines::cut;
use super::produce::{RecordOptions, warn};
use crate::Failure;
use crate::schemas::copier::Copier;

const SECONDS_WARNING: &str = "the timestamp is in 1970, so retention may soon delete the record. \
                               Timestamps count milliseconds, not seconds";
const CONTAINER_CHOICES: &str = "the input is an Avro container, so say how its records are to be \
    stored: --subject SUBJECT for Confluent's deserializers, --schema-file FILE as plain Avro, or \
    --documents as JSON. `ottla schemas register` and --schema-file also take the container itself";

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
    /// The warnings that were given.
    pub warned: Vec<&'static str>,
}

impl ItemSender for RecordSender<'_> {
    fn check_container(&self, schema: &Schema) -> Result<(), String> {
        self.encoding.check_container(schema)
    }

    fn wants_preview(&self) -> bool {
        self.options.keeps_partitions() || self.copier.is_some()
    }

    fn preview(
        &mut self,
        producer: &mut Producer<usize>,
        input: &mut dyn BufRead,
        mut reader: Reader,
    ) -> Result<(), Failure> {
        let mut highest = None;
        let mut sample = None;
        let mut note = |Item { place, text, .. }: Item<'_>| {
            if producer.client().is_stopping() || place.unit == Unit::AvroRecord {
                return Err(Failure::Client(ClientError::Stopped));
            }
            let text = text.unwrap_or_default();
            if let Some(partition) = partition_above(highest.map(|(known, _)| known), text) {
                highest = Some((partition, place));
            }
            if self.copier.is_some() && sample.is_none() {
                let record = JsonRecord::parse(text, place.line).ok();
                sample = record.filter(|it| schema_ids(&it.record()) != [None; 2]);
            }
            Ok(())
        };
        let read_all = || {
            while let piece @ [_, ..] = input.fill_buf()? {
                let len = piece.len();
                reader.push(piece, &mut note)?;
                input.consume(len);
            }
            reader.finish(&mut note)
        };
        // Errors are left to the reading that follows.
        let _ = read_all();
        if let Some(sample) = sample {
            self.check_destination(producer, &sample)?;
        }
        match highest.filter(|_| self.options.keeps_partitions()) {
            Some((partition, place)) => {
                self.target.expect_partition(producer, partition).map_err(|reason| {
                    Failure::Message(sentence(&format!("{place}: {reason}. Nothing was written.")))
                })
            }
            None => Ok(()),
        }
    }

    /// Scripts start consumers while a producer of plain lines still waits for its first one. Other input
    /// can still turn out to be invalid, until it has ended.
    fn without_input(
        &mut self,
        producer: &mut Producer<usize>,
        has_ended: bool,
    ) -> Result<(), Failure> {
        match self.options.layout() {
            Layout::Lines | Layout::CrLines if !self.has_encoders => self.target.open(producer),
            _ if has_ended => {
                self.target.create_empty(producer);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn send(
        &mut self,
        producer: &mut Producer<usize>,
        text: &[u8],
        place: Place,
        now: Timestamp,
    ) -> Result<(), Failure> {
        let options = self.options;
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
            _ if options.json => {
                let json = &mut parse(text, place)?;
                self.order.check(json);
                self.check_destination(producer, json)?;
                json.doubts.iter().for_each(|doubt| self.warn_once(place, Some(doubt)));
                return self.write(producer, json.record(), Some(json), place, now);
            }
            Unit::Line => match self.of_line(text, place)? {
                Some(record) => record,
                None => return Ok(()),
            },
            Unit::Document | Unit::ArrayItem => {
                self.warn_once(place, doubt_about_document(text, place.number));
                of_value(text)
            }
            Unit::File => of_value(text),
        };
        self.write(producer, record, None, place, now)
    }
}

fn of_value(value: &[u8]) -> NewRecord<'_> {
    NewRecord { value: Some(value), ..NewRecord::default() }
}

fn parse(text: &[u8], place: Place) -> Result<JsonRecord, Failure> {
    #[derive(Deserialize)]
    struct Parts {
        key: Option<IgnoredAny>,
        value: Option<IgnoredAny>,
    }
    JsonRecord::parse(text, place.line).map_err(|reason| {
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
    fn warn_once(&mut self, place: Place, warning: Option<&'static str>) {
        if let Some(warning) = warning.filter(|it| !self.warned.contains(it)) {
            self.warned.push(warning);
            warn(&format!("in {place}, {warning}."));
        }
    }

    fn check_destination(
        &mut self,
        producer: &Producer<usize>,
        sample: &JsonRecord,
    ) -> Result<(), Failure> {
        let Some(destination) = self.destination.take() else { return Ok(()) };
        destination.check(producer.client(), sample, self.copier.as_ref())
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
    fn of_line<'t>(
        &mut self,
        line: &'t [u8],
        place: Place,
    ) -> Result<Option<NewRecord<'t>>, Failure> {
        let options = self.options;
        if !options.lines
            && !options.cr_lines
            && let Some(warning) = self.line_doubts.check(line, place.number)
        {
            warn(&warning);
        }
        let is_blank = line.trim_ascii().is_empty();
        if is_blank && self.has_encoders {
            return Ok(None);
        }
        let Some(separator) = &options.key_separator else { return Ok(Some(of_value(line))) };
        // With a separator such as a tab, a line of blanks can be a record.
        match cut(line, separator.as_bytes()) {
            Some((key, value)) => Ok(Some(NewRecord { key: Some(key), ..of_value(value) })),
            None if is_blank => Ok(None),
            None => Err(place.error(format!("the key separator {separator:?} is missing")).into()),
        }
    }

    fn write(
        &mut self,
        producer: &mut Producer<usize>,
        record: NewRecord<'_>,
        json: Option<&JsonRecord>,
        place: Place,
        now: Timestamp,
    ) -> Result<(), Failure> {
        let options = self.options;
        let invalid = |reason: String| place.error(reason);
        let mut copied = Default::default();
        let mut encoded = Default::default();
        let mut record =
            NewRecord { key: options.key.as_deref().map(str::as_bytes).or(record.key), ..record };
        let headers = options.header.iter().filter_map(|text| text.split_once('='));
        record.headers.extend(headers.map(|(key, value)| (key.as_bytes(), Some(value.as_bytes()))));
        let own_partition = json.and_then(|it| it.partition).filter(|_| options.keeps_partitions());
        if let Some(partition) = own_partition {
            self.target.expect_partition(producer, partition).map_err(invalid)?;
        }
        if let Some(copier) = &mut self.copier {
            let origin = json.and_then(|it| it.topic.as_deref());
            copier.rewrite(origin, &mut record, &mut copied).map_err(invalid)?;
        }
        for warning in self.encoding.apply(&mut record, &mut encoded).map_err(invalid)? {
            warn(&format!("in {place}, {}.", visible(&warning)));
        }
        // Only now is the record known to be valid.
        self.target.open(producer)?;
        self.target.add_partitions(producer).map_err(invalid)?;
        if own_partition.is_some() && record.key.is_some() {
            self.target.tell_partitions(producer.partition_count());
        }
        let timestamp = json.and_then(|it| it.timestamp).map_or(now, Timestamp);
        if LIKELY_SECONDS.contains(&timestamp.0) {
            self.warn_once(place, Some(SECONDS_WARNING));
        } else {
            self.target.check_age(producer.client(), timestamp, now, place);
        }
        Ok(producer.send_to(
            options.partition.or(own_partition),
            &record,
            timestamp,
            place.number,
        )?)
    }
}
