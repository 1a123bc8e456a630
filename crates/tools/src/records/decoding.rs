//! `ottla consume --decode`: which records are printed as JSON, and what happens to the others.
//!
//! A record that cannot be decoded completely is left out, and is a gap. With `--partial` it is printed
//! as far as it can be decoded, or else as it is stored.

use std::io::Write;

use ottla_formats::escape::visible;
use ottla_formats::schemas::{Decoder, Part, RegistryError, SchemaFile};
use ottla_records::record::Record;
use ottla_schemas::Notation;
use ottla_types::{SortedMap, TopicPartition};

use crate::{Console, Failure};

/// Only this many records are named. Further ones are counted.
const MAX_NAMED: u64 = 10;
const ADVICE: &str = "Add --partial to print such records too, as far as they can be decoded.";

/// A decoded key or value.
pub struct Decoded {
    pub json: String,
    pub is_protobuf: bool,
    /// This is the record's type, if a registry's schema has decoded it.
    pub type_name: Option<String>,
}

/// `Undecodable` is a sentence that names a key or value, and says why it cannot be decoded.
pub struct Undecodable(String);

/// The result is `None` for a key or value that is used as it is stored.
pub type Decode<T> = Result<Option<T>, Undecodable>;

/// A `Policy` says what happens to a record that cannot be decoded completely.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    /// The record is left out, and the command goes on.
    LeaveOut,
    /// The command stops, so that its group does not commit an offset beyond the record.
    Stop,
    /// The record is printed as far as possible. An outage of the registry is still a gap.
    Partial { is_in_group: bool },
}

impl Policy {
    fn is_partial(self) -> bool {
        matches!(self, Self::Partial { .. })
    }
}

/// This is what is known about the keys or the values of one topic.
#[derive(Clone, Copy)]
enum Usage {
    /// No subject is known, and the records since this offset have been printed without a schema.
    Plain { partition: i32, offset: i64 },
    /// There is a subject, or a record has been decoded.
    Encoded,
}

pub struct Decoding {
    decoder: Option<Decoder<'static>>,
    /// They come before the registry.
    files: Vec<(Part, SchemaFile)>,
    notation: Notation,
    policy: Policy,
    usages: [SortedMap<String, Usage>; 2],
    left_out: u64,
    /// Why a schema that may well exist was not available.
    registry_error: Option<RegistryError>,
    /// False if nobody has named or announced a registry, so that there may be none.
    pub expects_registry: bool,
    /// The user has named the type of the keys, so they have no schema.
    pub skips_keys: bool,
}

impl Decoding {
    pub fn new(
        mut decoder: Option<Decoder<'static>>,
        files: Vec<(Part, SchemaFile)>,
        notation: Notation,
        policy: Policy,
    ) -> Self {
        if !policy.is_partial() {
            decoder.iter_mut().for_each(Decoder::reject_unknown_fields);
        }
        let usages = Default::default();
        Self {
            decoder,
            files,
            notation,
            policy,
            usages,
            left_out: 0,
            registry_error: None,
            expects_registry: true,
            skips_keys: false,
        }
    }

    /// Decodes a part for the output.
    pub fn json(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        part: Part,
        console: &mut Console<'_>,
    ) -> Decode<Decoded> {
        self.judge(name, record, part, self.notation, console)
    }

    /// Decodes a part as the web UI does, whatever notation is printed.
    pub fn for_filter(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        part: Part,
        console: &mut Console<'_>,
    ) -> Decode<Decoded> {
        self.judge(name, record, part, Notation::WithDefaults, console)
    }

    /// True if schema ids are looked up in a registry.
    pub fn has_registry(&self) -> bool {
        self.decoder.is_some()
    }

    /// Reports a record that is not printed. Fails if the command must not go past it.
    pub fn leave_out(
        &mut self,
        Undecodable(reason): Undecodable,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        if matches!(self.policy, Policy::Stop | Policy::Partial { is_in_group: true }) {
            let advice = if self.registry_error.is_some() { "" } else { ADVICE };
            let text = format!("Error: {reason}\nThe group stays at this record. {advice}");
            return Err(Failure::message(text.trim_end()));
        }
        self.left_out += 1;
        if self.left_out <= MAX_NAMED {
            console.gap(&reason);
        }
        if self.left_out == 1 && self.registry_error.is_none() {
            console.note(ADVICE);
        }
        Ok(())
    }

    fn judge(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        part: Part,
        notation: Notation,
        console: &mut Console<'_>,
    ) -> Decode<Decoded> {
        if part == Part::Key && self.skips_keys {
            return Ok(None);
        }
        let is_partial = self.policy.is_partial();
        let stored = if part == Part::Key { record.key } else { record.value };
        let problem = match self.decode(&name.topic, record, part, notation) {
            Some(Ok(decoded)) => {
                self.note_encoded(name, part, console);
                return Ok(Some(decoded));
            }
            Some(Err((_, false))) | None if is_partial => return Ok(None),
            Some(Err((cause, _))) => format!("cannot be decoded with {}", visible(&cause)),
            None if stored.is_none() => return Ok(None),
            None => match self.expects_schema(name, record, part) {
                Ok(false) => return Ok(None),
                Ok(true) => "has no schema id, although the topic uses a schema.".to_owned(),
                Err(error) => {
                    self.registry_error = Some(error);
                    "has no schema id, and the registry cannot say whether it needs one.".to_owned()
                }
            },
        };
        Err(Undecodable(format!(
            "The {} at offset {} of {name} {problem}",
            part.name(),
            record.offset
        )))
    }

    /// Returns true if a part without a schema id is a mistake. It asks the registry once for each topic.
    fn expects_schema(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        part: Part,
    ) -> Result<bool, RegistryError> {
        let Some(decoder) = &mut self.decoder else { return Ok(false) };
        let usages = &mut self.usages[part as usize];
        if let Some(usage) = usages.get(&*name.topic) {
            return Ok(matches!(usage, Usage::Encoded));
        }
        let has_subject = match decoder.has_subject(part) {
            Err(RegistryError::Unavailable(_)) if !self.expects_registry => false,
            answer => answer?,
        };
        let plain = Usage::Plain { partition: name.partition, offset: record.offset.0 };
        usages.insert(name.topic.to_string(), if has_subject { Usage::Encoded } else { plain });
        Ok(has_subject)
    }

    /// A topic whose subject has another name shows only by its records that it uses a schema.
    fn note_encoded(&mut self, name: &TopicPartition, part: Part, console: &mut Console<'_>) {
        let usages = &mut self.usages[part as usize];
        if !matches!(usages.get(&*name.topic), Some(Usage::Encoded))
            && let Some(Usage::Plain { partition, offset }) =
                usages.insert(name.topic.to_string(), Usage::Encoded)
        {
            console.gap(&format!(
                "The {} at offset {offset} of {}-{partition} had no schema id, although the topic \
                 uses a schema. Add --partial if that is intended.",
                part.name(),
                name.topic
            ));
        }
    }

    /// The error has its cause, and is true if the registry and not the record is at fault.
    fn decode(
        &mut self,
        topic: &str,
        record: &Record<'_>,
        part: Part,
        notation: Notation,
    ) -> Option<Result<Decoded, (String, bool)>> {
        if let Some((_, file)) = self.files.iter().find(|(of, _)| *of == part) {
            let bytes = if part == Part::Key { record.key } else { record.value };
            let is_protobuf = file.message.is_some();
            let decoded = file
                .decode_with(bytes?, notation, !self.policy.is_partial())
                .map(|(json, _)| Decoded { json, is_protobuf, type_name: None });
            return Some(decoded.map_err(|error| (format!("{}: {error}", file.name), false)));
        }
        let decoder = self.decoder.as_mut()?;
        decoder.set_topic(topic);
        decoder.set_notation(notation);
        let decoded = decoder.decode(record, part)?;
        let error = match decoded.json {
            Ok(json) => {
                let is_protobuf = decoded.message.is_some();
                return Some(Ok(Decoded { json, is_protobuf, type_name: decoded.type_name }));
            }
            Err(error) => error,
        };
        let cause = format!("schema {}: {error}", decoded.id);
        let is_outage =
            error.is_outage() || matches!(error, RegistryError::Refused { status: 403, .. });
        if is_outage {
            self.registry_error = Some(error);
        }
        Some(Err((cause, is_outage)))
    }

    /// Counts the records that were left out. Fails with advice if the registry was the cause.
    pub fn finish(self, console: &mut Console<'_>) -> Result<(), Failure> {
        if self.left_out > MAX_NAMED {
            console.gap(&format!("{} records were not decoded.", self.left_out));
        }
        self.registry_error.map_or(Ok(()), |error| Err(error.into()))
    }
}

/// Tells the user about `--decode` if the value has a schema id. Returns true if it has done so.
pub fn suggest_decoding(record: &Record<'_>, err: &mut dyn Write) -> bool {
    let has_schema = Part::Value.split_stored(record).is_some();
    if has_schema {
        let _ = writeln!(
            err,
            "Hint: these records seem to be encoded with a schema. Add --decode to print them as JSON."
        );
    }
    has_schema
}
