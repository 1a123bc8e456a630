//! Decodes records for the filters and the output of `ottla consume`, and decides what happens to the
//! records that cannot be decoded.
//!
//! A filter reads such a record as its bytes, and a terminal shows it with a mark. Any other output is
//! decoded only on request, and is strict: the record is left out, and is a gap. With `--partial` it is
//! printed as far as it can be decoded, or else as it is stored.

use std::cell::LazyCell;
use std::rc::Rc;

use ottla_client::Client;
use ottla_formats::escape::{append_visible, visible};
use ottla_formats::filter::undecoded::{Attempt, Undecoded, is_long};
use ottla_formats::filter::{Filter, Remark};
use ottla_formats::schemas::{
    Decoder, Part, RegistryClient, RegistryError, SchemaFile, SchemaId, WriterSchema,
};
use ottla_records::record::Record;
use ottla_schemas::Notation;
use ottla_types::{SortedMap, TopicPartition};

use crate::client_config::ClientConfig;
use crate::target::services::expects_registry;
use crate::{Console, Failure};

/// A terminal shows this in front of a key or value that cannot be decoded.
const MARK: &str = "[not decoded] ";
/// After this many numbers in a row in a topic, the registry is no longer asked about the ids that they begin with.
const MAX_LOOKED_UP_NUMBERS: u32 = 100;
const LACKS_ID: &str = "has no schema id, although the topic uses a schema.";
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

/// What an attempt that tolerates failure has made of a key or value.
#[derive(Default)]
pub struct Reading {
    pub attempt: Attempt,
    pub decoded: Option<Decoded>,
    /// The registry's schema that has decoded it.
    pub schema: Option<(SchemaId, Rc<WriterSchema>)>,
}

/// `Undecodable` is a sentence that names a key or value, and says why it cannot be decoded.
pub struct Undecodable(String);

/// The result is `None` for a key or value that is used as it is stored.
type Decode<T> = Result<Option<T>, Undecodable>;

/// A `Policy` says what happens to a record that cannot be decoded completely.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    /// The record is left out, and the command goes on.
    LeaveOut,
    /// The command stops, so that its group does not commit an offset beyond the record.
    Stop,
    /// The record is printed as far as possible. An outage of the registry is still a gap.
    Partial { is_in_group: bool },
    /// The record is shown as it is stored, with a mark. This is for a terminal, which decodes unasked.
    Mark { is_in_group: bool },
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
    decoder: Decoder<'static>,
    /// They come before the registry.
    pub files: Vec<(Part, SchemaFile)>,
    pub notation: Notation,
    pub policy: Policy,
    /// The user has asked for output that the registry has decoded.
    pub is_requested: bool,
    /// The user has named the type of the keys, so they have no schema.
    pub skips_keys: bool,
    usages: [SortedMap<String, Usage>; 2],
    left_out: u64,
    marked: Undecoded,
    /// For the keys and the values of each topic, how many in a row have turned out to be numbers. A part that
    /// has been decoded has no count.
    numbers: [SortedMap<String, Option<u32>>; 2],
    /// Why a schema that may well exist was not available.
    registry_error: Option<RegistryError>,
    /// False if nobody has named or announced a registry, so that there may be none.
    expects_registry: LazyCell<bool, Box<dyn FnOnce() -> bool>>,
}

impl Decoding {
    /// Returns a decoding for filters alone. It sends no request until a record needs one.
    pub fn new(registry: RegistryClient<'static>, client: &Client, config: ClientConfig) -> Self {
        let (decoder, client) = (Decoder::new(registry, "", client.clock().clone()), client.fork());
        Self {
            decoder,
            files: Vec::new(),
            notation: Notation::WithDefaults,
            policy: Policy::LeaveOut,
            is_requested: false,
            skips_keys: false,
            usages: Default::default(),
            left_out: 0,
            marked: Undecoded::default(),
            numbers: Default::default(),
            registry_error: None,
            expects_registry: LazyCell::new(Box::new(move || expects_registry(&client, &config))),
        }
    }

    /// Decodes the key and the value for the output, unless it omits them.
    pub fn for_output(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        omitted: [bool; 2],
        console: &mut Console<'_>,
    ) -> Result<[Option<Decoded>; 2], Undecodable> {
        if matches!(self.policy, Policy::Mark { .. }) {
            return self.for_terminal(name, record, omitted);
        }
        let mut json = |part: Part| match omitted[part as usize] || !self.is_requested_for(part) {
            true => Ok(None),
            false => self.judge(name, record, part, console),
        };
        Ok([json(Part::Key)?, json(Part::Value)?])
    }

    fn is_requested_for(&self, part: Part) -> bool {
        self.is_requested || self.file(part).is_some()
    }

    fn file(&self, part: Part) -> Option<&SchemaFile> {
        self.files.iter().find(|(of, _)| *of == part).map(|(_, file)| file)
    }

    fn for_terminal(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        omitted: [bool; 2],
    ) -> Result<[Option<Decoded>; 2], Undecodable> {
        let (mut attempts, mut shown) = (<[Attempt; 2]>::default(), [None, None]);
        let mut was_requested = false;
        for part in Part::BOTH.into_iter().filter(|part| !omitted[*part as usize]) {
            // A long can begin with the id of any schema, and even fit it.
            if part == Part::Key
                && !self.is_requested_for(part)
                && record.key.is_some_and(is_long)
                && !self.marked.has_decoded(&name.topic, part)
                && self.expects_schema(name, record, part) != Ok(true)
            {
                continue;
            }
            let Reading { mut attempt, decoded, .. } =
                self.read(name, record, part, self.notation, true, true);
            if self.is_requested
                && matches!(attempt, Attempt::Plain)
                && self.expects_schema(name, record, part) == Ok(true)
            {
                attempt = Attempt::Poison(LACKS_ID.into());
            }
            let is_marked = match attempt {
                Attempt::Poison(_) | Attempt::Unavailable(_) => true,
                Attempt::Plain => self.marked.has_decoded(&name.topic, part),
                Attempt::Skipped | Attempt::Decoded => false,
            };
            was_requested |= is_marked && self.is_requested_for(part);
            shown[part as usize] = decoded.or_else(|| marked(part.of_stored(record)?, is_marked));
            attempts[part as usize] = attempt;
        }
        let place = (&*name.topic, name.partition, record.offset.0);
        self.marked.add(place, &attempts, was_requested).map_err(|it| Undecodable(visible(&it)))?;
        Ok(shown)
    }

    /// Decodes a part as the web UI does, whatever notation is printed.
    pub fn for_filter(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        part: Part,
        may_be_number: bool,
    ) -> Reading {
        self.read(name, record, part, Notation::WithDefaults, false, may_be_number)
    }

    fn read(
        &mut self,
        name: &TopicPartition,
        record: &Record<'_>,
        part: Part,
        notation: Notation,
        is_strict: bool,
        may_be_number: bool,
    ) -> Reading {
        let stored = part.of_stored(record).filter(|_| !(part == Part::Key && self.skips_keys));
        let Some(bytes) = stored else { return Reading::default() };
        if let Some(file) = self.file(part) {
            let (attempt, decoded) = match by_file(file, bytes, notation, is_strict) {
                Ok(decoded) => (Attempt::Decoded, Some(decoded)),
                Err(cause) => (Attempt::Poison(format!("cannot be decoded with {cause}")), None),
            };
            return Reading { attempt, decoded, schema: None };
        }
        let numbers = self.numbers[part as usize].get(&*name.topic).copied().unwrap_or(Some(0));
        if may_be_number && numbers >= Some(MAX_LOOKED_UP_NUMBERS) && is_long(bytes) {
            return Reading::default();
        }
        let found = self.by_registry(&name.topic, record, part, notation, is_strict);
        let expects_registry = || *self.expects_registry;
        let attempt = Attempt::of(record, part, found.as_ref(), may_be_number, &expects_registry);
        let Some(found) = found else { return Reading { attempt, ..Reading::default() } };
        if let Some(count) = numbers {
            let count = match attempt {
                Attempt::Decoded => None,
                Attempt::Skipped => Some(count + 1),
                _ => Some(0),
            };
            self.numbers[part as usize].insert(name.topic.to_string(), count);
        }
        match found.json {
            Ok(json) => {
                let (is_protobuf, type_name) = (found.message.is_some(), found.type_name);
                let decoded = Some(Decoded { json, is_protobuf, type_name });
                Reading { attempt, decoded, schema: found.schema.map(|it| (found.id, it)) }
            }
            Err(error) => {
                // A terminal that decodes unasked has nothing to fail for.
                let is_needed = !is_strict || self.is_requested;
                if is_needed && matches!(attempt, Attempt::Unavailable(_)) {
                    self.registry_error = Some(error);
                }
                Reading { attempt, ..Reading::default() }
            }
        }
    }

    /// Shows the filters the schema of each topic, if that decides whether a field is mistyped.
    pub fn consult_schemas(&mut self, topics: &[&str], filters: &mut [Filter]) {
        if let Some(file) = self.file(Part::Value) {
            return filters.iter_mut().for_each(|it| it.add_schema(None, &file.schema));
        }
        for topic in topics {
            if !filters.iter_mut().any(Filter::needs_subject) {
                break;
            }
            self.decoder.set_topic(topic);
            if let Some(schema) = self.decoder.latest_value_schema() {
                filters.iter_mut().for_each(|it| it.add_schema(None, &schema));
            }
        }
    }

    /// Reports a record that is not printed. Fails if the command must not go past it.
    pub fn leave_out(
        &mut self,
        Undecodable(reason): Undecodable,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        if let Policy::Stop
        | Policy::Partial { is_in_group: true }
        | Policy::Mark { is_in_group: true } = self.policy
        {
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
        console: &mut Console<'_>,
    ) -> Decode<Decoded> {
        if part == Part::Key && self.skips_keys {
            return Ok(None);
        }
        let is_partial = self.policy.is_partial();
        let problem = match self.decode(&name.topic, record, part) {
            Some(Ok(decoded)) => {
                self.note_encoded(name, part, console);
                return Ok(Some(decoded));
            }
            Some(Err((_, false))) | None if is_partial => return Ok(None),
            Some(Err((cause, _))) => format!("cannot be decoded with {}", visible(&cause)),
            None if part.of_stored(record).is_none() => return Ok(None),
            None => match self.expects_schema(name, record, part) {
                Ok(false) => return Ok(None),
                Ok(true) => LACKS_ID.to_owned(),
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
        let usages = &mut self.usages[part as usize];
        if let Some(usage) = usages.get(&*name.topic) {
            return Ok(matches!(usage, Usage::Encoded));
        }
        self.decoder.set_topic(&name.topic);
        let has_subject = match self.decoder.has_subject(part) {
            Err(RegistryError::Unavailable(_)) if !*self.expects_registry => false,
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
    ) -> Option<Result<Decoded, (String, bool)>> {
        let (notation, is_strict) = (self.notation, !self.policy.is_partial());
        if let Some(file) = self.file(part) {
            let decoded = by_file(file, part.of_stored(record)?, notation, is_strict);
            return Some(decoded.map_err(|cause| (cause, false)));
        }
        let decoded = self.by_registry(topic, record, part, notation, is_strict)?;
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

    /// Returns `None` for a part without a schema id. Only a strict reading rejects unknown fields.
    fn by_registry(
        &mut self,
        topic: &str,
        record: &Record<'_>,
        part: Part,
        notation: Notation,
        is_strict: bool,
    ) -> Option<ottla_formats::schemas::Decoded> {
        // Another topic empties the cache, so a plain one must not be announced.
        part.split_stored(record)?;
        self.decoder.set_topic(topic);
        self.decoder.set_notation(notation);
        self.decoder.reject_unknown_fields(is_strict);
        self.decoder.decode(record, part)
    }

    /// Counts the records that were left out or marked. Fails with advice if the registry has caused a gap.
    pub fn finish(self, console: &mut Console<'_>) -> Result<(), Failure> {
        if self.left_out > MAX_NAMED {
            console.gap(&format!("{} records were not decoded.", self.left_out));
        }
        self.marked.remark("shown").iter().for_each(|it| report(it, console));
        self.registry_error.filter(|_| console.has_failed).map_or(Ok(()), |it| Err(it.into()))
    }
}

/// Prints a remark. A doubt makes the command fail.
pub fn report(remark: &Remark, console: &mut Console<'_>) {
    match remark {
        Remark::Note(text) => console.note(&visible(text)),
        Remark::Doubt(text) => console.gap(&visible(text)),
    }
}

/// The error names the file and the cause.
fn by_file(
    file: &SchemaFile,
    bytes: &[u8],
    notation: Notation,
    is_strict: bool,
) -> Result<Decoded, String> {
    match file.decode_with(bytes, notation, is_strict) {
        Ok((json, _)) => Ok(Decoded { json, is_protobuf: file.message.is_some(), type_name: None }),
        Err(error) => Err(format!("{}: {error}", file.name)),
    }
}

/// Returns the text that a terminal shows in place of these bytes, if they are marked.
fn marked(bytes: &[u8], is_marked: bool) -> Option<Decoded> {
    is_marked.then(|| {
        let mut text = Vec::from(MARK);
        append_visible(bytes, &mut text);
        let json = String::from_utf8_lossy(&text).into_owned();
        Decoded { json, is_protobuf: false, type_name: None }
    })
}
