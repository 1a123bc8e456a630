//! Decides whether a key or value is encoded, and with which schema.
//!
//! | the topic's subject | its recent records | typed JSON is |
//! |---|---|---|
//! | is missing | any | left to [`super::recent_schemas`] |
//! | exists | none, or all with schema ids | encoded |
//! | exists | all plain | written as it is |
//! | exists | mixed, or unreadable | refused |
//! | is hidden from the user | all with schema ids | refused |

use ottla_client::producer::NewRecord;
use ottla_formats::key_type::KeyType;
use ottla_formats::reader::Form;
use ottla_formats::schemas::{
    Encoder, Part, RegistryClient, RegistryError, SchemaId, TypeEncoders,
};
use ottla_schemas::json::Node;
use ottla_schemas::{Format, Notation, Schema};
use ottla_types::SortedSet;

use super::outcome::Findings;
use super::recent_schemas::RecentSchema;
use super::{Buffers, Choice, InputRecord, Problem, Producer, Result, WritePlan};

/// What the registry has for the topic.
pub(super) struct Subjects<'p> {
    /// It is dropped when it fails, so that no record waits for it again.
    pub registry: Option<RegistryClient<'p>>,
    /// The registry has failed in this way, and the user has not been told yet.
    failure: Option<RegistryError>,
    /// The registry was dropped for this reason.
    outage: Option<String>,
    /// The registry has refused to show the topic's subjects, for this reason.
    denial: Option<String>,
    /// These say for keys and values whether the topic has a subject, once that was asked.
    exist: [Option<bool>; 2],
    /// These say for keys and values that neither a subject nor a recent record has a schema for them.
    lacks_schema: [bool; 2],
    /// These are made on demand, because stored bytes need none.
    encoders: [Option<Encoder>; 2],
    pub types: TypeEncoders,
    /// These are the schemas that the topic's recent keys and values have, once they were looked up.
    pub recent: [Option<Vec<RecentSchema>>; 2],
    /// These are the types that records without a name for theirs have fitted so far.
    seen_types: [Vec<String>; 2],
    /// These ids, with the hashes that came with them, need no further check.
    pub known_ids: SortedSet<(Part, SchemaId, Option<String>)>,
    /// These ids have been compared with the topic's subject.
    pub compared_ids: SortedSet<(Part, SchemaId)>,
}

impl<'p> Subjects<'p> {
    pub fn new(registry: Option<RegistryClient<'p>>, notation: Notation) -> Self {
        Self {
            registry,
            failure: None,
            outage: None,
            denial: None,
            exist: [None; 2],
            lacks_schema: [false; 2],
            encoders: [None, None],
            types: TypeEncoders::new(notation),
            seen_types: Default::default(),
            recent: [None, None],
            known_ids: SortedSet::new(),
            compared_ids: SortedSet::new(),
        }
    }

    pub fn fail(&mut self, error: RegistryError) {
        if self.registry.take_if(|_| error.is_outage()).is_some() {
            self.outage = Some(error.to_string());
        }
        self.failure = Some(error).filter(|it| !it.is_missing());
    }

    /// Returns true if the registry has refused to show the topic's subjects.
    pub fn is_denied(&self) -> bool {
        self.denial.is_some()
    }

    /// Returns true if the registry confirms the subject `TOPIC-key` or `TOPIC-value`.
    pub fn has(&mut self, topic: &str, part: Part) -> bool {
        if self.exist[part as usize].is_none() {
            let versions = self.registry.as_ref().map(|it| it.versions(&part.subject(topic)));
            self.exist[part as usize] = Some(matches!(versions, Some(Ok(_))));
            if let Some(Err(error)) = versions {
                self.fail(error);
            }
        }
        self.exist[part as usize] == Some(true)
    }
}

impl WritePlan<'_> {
    /// Returns true if typed keys or values are read as JSON for a schema.
    pub fn encodes(&mut self, producer: &mut Producer, part: Part) -> bool {
        self.options.encoders.iter().any(|it| it.part() == part)
            || !self.options.raw.contains(&part)
                && match self.subjects.has(&self.topic.name, part) {
                    true => !self.is_plain(producer, part).unwrap_or(false),
                    false => self.recent_schemas(producer, part).is_ok_and(|it| !it.is_empty()),
                }
    }

    /// Fails if the records of an Avro container with this schema would change.
    pub fn check_container(&mut self, producer: &mut Producer, writer: &Schema) -> Result<()> {
        let named = self.options.encoders.iter().position(|it| it.part() == Part::Value);
        let encoder = match named {
            Some(index) => Some(&self.options.encoders[index]),
            None if !self.encodes(producer, Part::Value) => None,
            None if self.subjects.has(&self.topic.name, Part::Value) => {
                self.load_encoder(Part::Value)?;
                self.subjects.encoders[Part::Value as usize].as_ref()
            }
            None => self.recent_schemas(producer, Part::Value)?.last().map(|it| &it.encoder),
        };
        encoder.map_or(Ok(()), |it| {
            it.check_container(writer).map_err(|it| Problem::Invalid.error(it))
        })
    }

    /// Returns true if the topic has records, and this part of each recent one has no schema id.
    pub(super) fn is_plain(&mut self, producer: &mut Producer, part: Part) -> Result<bool> {
        let recent = self.topic.recent(producer)?;
        Ok(recent.has_plain[part as usize] && !recent.has_ids(part))
    }

    /// A user who may not see subjects can still write, but an outage must not turn the schemas off.
    pub(super) fn judge_registry(&mut self) -> Result<()> {
        if self.subjects.failure.is_none() { Ok(()) } else { self.judge_failure() }
    }

    #[cold]
    fn judge_failure(&mut self) -> Result<()> {
        let failure = self.subjects.failure.take();
        let Some(error) = failure.filter(|_| self.options.expects_registry) else { return Ok(()) };
        if !error.is_outage() || matches!(error, RegistryError::Refused { status: 401, .. }) {
            self.findings.choose(Choice::UncheckedSubjects(error.to_string()));
            self.subjects.denial = Some(error.to_string());
            return Ok(());
        }
        self.findings.refuse(Problem::RegistryDown, || {
            format!(
                "the schema registry cannot say whether {} uses a schema: {}",
                self.topic.name,
                error.to_string().trim_end_matches('.')
            )
        })
    }

    /// Fails if the registry hides the subjects, and the topic's records show that this part has a schema.
    pub(super) fn judge_denial(&mut self, producer: &mut Producer, part: Part) -> Result<()> {
        let Some(denial) = &self.subjects.denial else { return Ok(()) };
        let recent = self.topic.recent(producer)?;
        let has_schema = recent.ids[part as usize].values().any(Option::is_some);
        if !has_schema || recent.has_plain[part as usize] {
            return Ok(());
        }
        self.findings.refuse(Problem::RegistryDown, || {
            format!(
                "the topic's recent {}s have a schema, but the schema registry does not show it: {}",
                part.name(),
                denial.trim_end_matches('.')
            )
        })
    }

    /// Returns the record with the bytes that are stored.
    pub(super) fn encode<'r>(
        &mut self,
        producer: &mut Producer,
        input: &InputRecord<'r>,
        [key, value]: &'r mut Buffers,
    ) -> Result<NewRecord<'r>> {
        let NewRecord { key: typed_key, value: typed_value, headers } = &input.record;
        // Even an empty list takes long to clone.
        let headers = if headers.is_empty() { Vec::new() } else { headers.clone() };
        let mut record = NewRecord { key: *typed_key, value: *typed_value, headers };
        if let Some(number) = self.numeric_key(producer, input)? {
            *key = number;
            record.key = Some(key);
        } else if record.key.is_some() && self.options.key_type.is_none() {
            self.encode_part(producer, input, Part::Key, &mut record, key)?;
        }
        if record.value.is_some() {
            self.encode_part(producer, input, Part::Value, &mut record, value)?;
        }
        Ok(record)
    }

    /// Returns the bytes of a key whose type the record, the user or the topic's other keys give.
    fn numeric_key(
        &mut self,
        producer: &mut Producer,
        input: &InputRecord<'_>,
    ) -> Result<Option<Vec<u8>>> {
        let part = input.parts[Part::Key as usize];
        let Some(key) = input.record.key.filter(|_| part.form != Form::Bytes) else {
            return Ok(None);
        };
        if let Some(kind) = part.type_name.and_then(KeyType::of_class).or(self.options.key_type) {
            return match kind.encode(key) {
                Err(_) if part.is_exact => Ok(None),
                bytes => bytes.map(Some).map_err(|reason| Problem::Invalid.error(reason)),
            };
        }
        let digits = key.trim_prefix(b"-");
        if part.is_exact
            || digits.is_empty()
            || !digits.iter().all(u8::is_ascii_digit)
            || self.options.raw.contains(&Part::Key)
            || self.encodes(producer, Part::Key)
        {
            return Ok(None);
        }
        let kind = self.topic.recent(producer)?.key_type.filter(|it| *it != KeyType::String);
        let Some(kind) = kind else { return Ok(None) };
        self.findings.choose(Choice::NumericKeys(kind));
        kind.encode(key).map(Some).map_err(|reason| Problem::Invalid.error(reason))
    }

    fn encode_part<'r>(
        &mut self,
        producer: &mut Producer,
        input: &InputRecord<'_>,
        part: Part,
        record: &mut NewRecord<'r>,
        buffer: &'r mut Vec<u8>,
    ) -> Result<()> {
        let index = part as usize;
        let own_type = input.parts[index].type_name;
        if self.subjects.lacks_schema[index] && own_type.is_none() {
            return self.judge_registry();
        }
        let named = self.options.encoders.iter().position(|it| it.part() == part);
        if named.is_none() && (self.options.raw.contains(&part) || !input.is_encodable(part)) {
            return Ok(());
        }
        let text = part.of(record).unwrap_or_default();
        let recent = match named {
            Some(_) => None,
            None => self.choose_recent_schema(producer, part, own_type, text)?,
        };
        let subject = match named.or(recent) {
            Some(_) => None,
            None => match self.choose_subject(producer, part, own_type)? {
                None => {
                    let Subjects { exist, recent, lacks_schema, .. } = &mut self.subjects;
                    lacks_schema[index] = exist[index] == Some(false)
                        && recent[index].as_ref().is_some_and(Vec::is_empty)
                        && self.options.types[index].is_none();
                    return Ok(());
                }
                subject => subject,
            },
        };
        let type_name = own_type.or(self.options.types[index].as_deref());
        let Subjects { encoders, types, seen_types, recent: schemas, .. } = &mut self.subjects;
        let encoder = match (named, recent, type_name) {
            (Some(named), ..) => Some(&self.options.encoders[named]),
            (_, Some(recent), _) => schemas[index].as_ref().map(|all| &all[recent].encoder),
            (.., Some(name)) => types.found(part, name),
            (.., None) => encoders[index].as_ref(),
        };
        let Some(encoder) = encoder else { return Ok(()) };
        // The source may have had another id in this key, and so another hash.
        self.copies.keys_change |= part == Part::Key && input.is_copy;
        // A JSON Schema is checked on a tree, which is not built for a record that cannot be sent.
        if encoder.format() == Format::Json
            && stays_too_large(text, producer.settings().max_request_size)
        {
            return Ok(());
        }
        let type_name = match type_name.filter(|name| encoder.has_type(name)) {
            None => fitting_type(encoder, text, &mut seen_types[index])?,
            name => name,
        };
        let doubts =
            encoder.encode_text(record, buffer, type_name, false).map_err(
                |reason| match subject {
                    Some(subject) => {
                        Problem::Misfit(part).error(format!("{reason} (subject {subject})"))
                    }
                    None if recent.is_some() => Problem::Misfit(part).error(reason),
                    None => Problem::Invalid.error(reason),
                },
            )?;
        refuse_odd_values(doubts, &mut self.findings)
    }

    /// Returns the subject with which this part is encoded, and makes its encoder ready.
    fn choose_subject(
        &mut self,
        producer: &mut Producer,
        part: Part,
        own_type: Option<&str>,
    ) -> Result<Option<String>> {
        let has_subject = self.subjects.has(&self.topic.name, part);
        let default_type = self.options.types[part as usize].clone();
        let subject = match own_type.or(default_type.as_deref()) {
            Some(name) => self.subject_of_type(part, name, has_subject || own_type.is_none())?,
            None => has_subject.then(|| part.subject(&self.topic.name)),
        };
        self.judge_registry()?;
        let Some(subject) = subject else {
            return self.judge_denial(producer, part).map(|()| None);
        };
        if self.is_plain(producer, part)? {
            self.findings.choose(Choice::Plain(part, subject));
            return Ok(None);
        }
        let recent = self.topic.recent(producer)?;
        let (is_unknown, is_mixed) = (recent.is_unknown(), recent.has_plain[part as usize]);
        if is_unknown || is_mixed {
            self.findings.refuse(Problem::MixedSchemas(part), || {
                let state = if is_mixed {
                    "only some of them have a schema id"
                } else {
                    "they cannot be read"
                };
                format!(
                    "the subject {subject} exists, but the topic's recent {}s do not show whether \
                     to encode with it, because {state}",
                    part.name()
                )
            })?;
        }
        if own_type.or(default_type.as_deref()).is_none() {
            self.load_encoder(part)?;
        }
        self.findings.choose(Choice::Encoded(part, subject.clone()));
        Ok(Some(subject))
    }

    /// `is_required` is false if the JSON may also stay as it is.
    fn subject_of_type(
        &mut self,
        part: Part,
        name: &str,
        is_required: bool,
    ) -> Result<Option<String>> {
        let (topic, subjects) = (&self.topic.name, &mut self.subjects);
        let found = match (&subjects.registry, &subjects.outage) {
            (Some(registry), _) => subjects.types.get(registry, topic, part, name),
            (None, Some(outage)) if is_required => {
                let outage = outage.trim_end_matches('.');
                let reason =
                    format!("the schema of the type {name:.200} cannot be found: {outage}");
                return Err(Problem::RegistryDown.error(reason));
            }
            (None, Some(_)) if self.options.expects_registry => return Ok(None),
            (None, _) => Ok(None),
        };
        let reason = match found {
            Ok(Some((subject, _))) => return Ok(Some(subject.clone())),
            Ok(None) if is_required => format!("no subject of {topic} has the type {name:.200}"),
            Ok(None) => {
                self.judge_registry()?;
                self.findings.choose(Choice::UnknownType(part, name.to_owned()));
                return Ok(None);
            }
            Err(error) => format!("the schema of the type {name:.200} cannot be found: {error}"),
        };
        Err(Problem::Misfit(part).error(reason))
    }

    fn load_encoder(&mut self, part: Part) -> Result<()> {
        let Subjects { registry, encoders, .. } = &mut self.subjects;
        if encoders[part as usize].is_none() {
            let subject = part.subject(&self.topic.name);
            let gone = || RegistryError::Unavailable("the registry has stopped answering".into());
            let encoder = (registry.as_ref().ok_or_else(gone))
                .and_then(|registry| Encoder::new(registry, part, &subject, None, None))
                .map_err(|error| {
                    Problem::Misfit(part).error(format!("subject {subject}: {error}"))
                })?;
            encoders[part as usize] = Some(encoder.with_notation(self.options.notation));
        }
        Ok(())
    }
}

fn refuse_odd_values(doubts: Vec<String>, findings: &mut Findings) -> Result<()> {
    doubts.into_iter().try_for_each(|doubt| findings.refuse(Problem::OddValue, || doubt))
}

/// Returns the one type that JSON fits, in a schema with several. While an input has had only one type, a
/// record that fits it has that type.
fn fitting_type<'e>(
    encoder: &'e Encoder,
    json: &[u8],
    seen: &mut Vec<String>,
) -> Result<Option<&'e str>> {
    let usual = seen.first().filter(|_| seen.len() == 1);
    match encoder.fitting_types(json, usual.map(String::as_str))[..] {
        [] => Ok(None),
        [only] => {
            if !seen.iter().any(|it| it == only) {
                seen.push(only.to_owned());
            }
            Ok(Some(only))
        }
        [first, second, ..] => {
            let part = encoder.part();
            Err(Problem::AmbiguousType(part)
                .error(format!("the {} fits both {first} and {second}", part.name())))
        }
    }
}

fn stays_too_large(json: &[u8], limit: usize) -> bool {
    let stored_len = || Some(Node::parse_to_print(str::from_utf8(json).ok()?).ok()?.print().len());
    json.len() > limit && stored_len().is_none_or(|len| len > limit)
}
