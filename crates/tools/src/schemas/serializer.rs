//! Finds the schema id for keys or values, and encodes them, as Confluent's console producers do.
//! As there, nothing is registered before the first valid record.

use std::cell::OnceCell;

use ottla_client::producer::NewRecord;
use ottla_formats::schemas::client::{invalid, segment};
use ottla_formats::schemas::encoder::Framing;
use ottla_formats::schemas::wire::{MAGIC_GUID, take_id};
use ottla_formats::schemas::{Encoder, Part, RegistryError};
use ottla_schemas::{Budget, Format, Notation, Policy};
use serde::Deserialize as _;
use uuid::Uuid;

use super::given_schema::{GivenSchema, PartProperties, explained, load, name_of};
use super::options::Registry;
use crate::Failure;
use crate::client_config::{ClientConfig, simple_name};

/// Other properties without effect get a warning, but these choose the schema.
const UNSUPPORTED: [&str; 3] =
    ["use.schema.guid", "use.latest.with.metadata", "context.name.strategy"];

/// Where the records' schema id comes from.
enum IdSource {
    Register,
    LookUp,
    /// Another schema than the given one.
    Other {
        path: String,
        /// If it is in the path, the response can lack it.
        id: Option<i32>,
        /// It must be able to read the given one.
        is_strict: bool,
    },
}

pub struct Serializer {
    part: Part,
    given: GivenSchema,
    message: Option<String>,
    id_source: IdSource,
    has_id_in_header: bool,
    target: OnceCell<Target>,
}

/// The registered schema with which records are written.
struct Target {
    encoder: Encoder,
    /// The given record's name, if this schema is a union of several.
    branch: Option<String>,
    /// The GUID, and the length of Protobuf's message indexes, if these go into a header.
    header: Option<(Uuid, usize)>,
}

impl Serializer {
    pub fn new(
        format: Format,
        topic: &str,
        part: Part,
        registry: &Registry,
        config: &ClientConfig,
    ) -> Result<Self, Failure> {
        if let Some(key) = UNSUPPORTED.iter().find(|key| config.text(key).is_some()) {
            return Err(Failure::Message(format!("{key} is not supported")));
        }
        let properties = PartProperties { part, config };
        let given = properties.schema(format, topic, registry)?;
        let has_id_in_header = match properties.get("schema.id.serializer").map(simple_name) {
            None | Some("PrefixSchemaIdSerializer") => false,
            Some("HeaderSchemaIdSerializer") => true,
            Some(_) => return Err(properties.error("schema.id.serializer", "the class is unknown")),
        };
        // By its name, since it can have another position in another version.
        let message = match format {
            Format::Protobuf => properties
                .get("schema.full.name")
                .map(str::to_owned)
                .or_else(|| name_of(&given.schema)),
            _ => None,
        };
        Ok(Self {
            part,
            message,
            id_source: id_source(&segment(&given.subject)?, config)?,
            given,
            has_id_in_header,
            target: OnceCell::new(),
        })
    }

    pub fn warnings(&self) -> &[String] {
        self.given.warnings()
    }

    /// As [`Encoder::encode`].
    pub fn encode<'r>(
        &self,
        registry: &Registry,
        record: &mut NewRecord<'r>,
        buffer: &'r mut Vec<u8>,
    ) -> Result<Vec<String>, String> {
        let field = field_of(record, self.part);
        let Some(json) = *field else { return Ok(Vec::new()) };
        // Where Avro allows null for the whole value, it stands for a tombstone.
        if self.given.schema.format() == Format::Avro && json.trim_ascii() == b"null" {
            *field = None;
            return self.check(json).map(|()| Vec::new());
        }
        let target = match self.target.get() {
            Some(target) => target,
            None => {
                self.check(json)?;
                let target = self.find_target(registry).map_err(|error| {
                    format!("subject {}: {}", self.given.subject, explained(error))
                })?;
                self.target.get_or_init(|| target)
            }
        };
        let in_union = target
            .branch
            .as_ref()
            .map(|name| [b"{\"", name.as_bytes(), b"\":", json, b"}"].concat());
        // That text does not live as long as `record`.
        let mut alone = NewRecord { key: None, value: None, headers: Vec::new() };
        *field_of(&mut alone, self.part) = in_union.as_deref().or(Some(json));
        let warnings = target.encoder.encode(&mut alone, buffer)?;
        let mut header_len = 0;
        if let Some(((guid, index_len), (_, payload))) = target.header.zip(take_id(buffer)) {
            header_len = 1 + size_of::<Uuid>() + index_len;
            *buffer = [&[MAGIC_GUID][..], guid.as_bytes(), payload].concat();
        }
        let (header, bytes) = buffer.split_at(header_len);
        *field = Some(bytes);
        record.headers.retain(|(name, _)| *name != self.part.header());
        record.headers.extend(target.header.map(|_| (self.part.header(), Some(header))));
        Ok(warnings)
    }

    fn check(&self, json: &[u8]) -> Result<(), String> {
        let name = self.part.name();
        let json = str::from_utf8(json).map_err(|_| format!("the {name} is not UTF-8"))?;
        let encoded = self.given.schema.encode_as(json, self.message.as_deref(), Notation::Avro);
        encoded.map(drop).map_err(|error| format!("the {name} does not fit its schema: {error}"))
    }

    fn find_target(&self, registry: &Registry) -> Result<Target, RegistryError> {
        let found = match &self.id_source {
            IdSource::Register => self.given.send(registry, true)?,
            IdSource::LookUp => self.given.send(registry, false)?,
            IdSource::Other { path, .. } => registry.get(path)?,
        };
        let schema = load(registry, self.given.schema.format(), &found)?;
        if let IdSource::Other { is_strict: true, .. } = self.id_source {
            let reasons = schema.incompatibilities(
                &self.given.schema,
                Policy::Strict,
                &mut Budget::default(),
            );
            if let Some(reason) = reasons.map_err(|error| invalid(&error.to_string()))?.first() {
                return Err(invalid(&format!("its schema cannot read the given one: {reason}")));
            }
        }
        let id = match self.id_source {
            IdSource::Other { id: Some(id), .. } => id,
            _ => i32::deserialize(&found["id"])
                .map_err(|_| invalid("the registry has not told the schema's id"))?,
        };
        let mut header = None;
        if self.has_id_in_header {
            let guid = found["guid"].as_str().and_then(|guid| guid.parse().ok());
            let guid = guid.ok_or_else(|| invalid("the registry has no GUIDs for headers"))?;
            let indexes = self.message.as_ref().and_then(|name| schema.message_indexes(name).ok());
            header = Some((guid, indexes.unwrap_or_default().len()));
        }
        let branch = name_of(&self.given.schema).filter(|_| schema.is_union());
        let encoder =
            Encoder::of(self.part, Framing::Registry { id }, schema, self.message.clone());
        Ok(Target { encoder: encoder.with_notation(Notation::Avro), branch, header })
    }
}

fn field_of<'f, 'r>(record: &'f mut NewRecord<'r>, part: Part) -> &'f mut Option<&'r [u8]> {
    if part == Part::Key { &mut record.key } else { &mut record.value }
}

/// In Confluent's order of precedence. `subject` is encoded for a path.
fn id_source(subject: &str, config: &ClientConfig) -> Result<IdSource, Failure> {
    if config.flag("auto.register")?.or(config.flag("auto.register.schemas")?) != Some(false) {
        return Ok(IdSource::Register);
    }
    let id = config.text("use.schema.id").map(str::parse::<i32>).transpose();
    let id = id
        .map_err(|_| Failure::message("use.schema.id: it is not a number"))?
        .filter(|id| *id >= 0);
    let (path, strictness) = match id {
        Some(id) => (format!("/schemas/ids/{id}?subject={subject}"), "id.compatibility.strict"),
        None if config.flag("use.latest.version")? == Some(true) => {
            (format!("/subjects/{subject}/versions/latest"), "latest.compatibility.strict")
        }
        None => return Ok(IdSource::LookUp),
    };
    Ok(IdSource::Other { path, id, is_strict: config.flag(strictness)? != Some(false) })
}
