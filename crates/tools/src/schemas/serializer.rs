//! Finds the schema, subject and id for keys or values from the properties of Confluent's console
//! producers. As there, nothing is registered before the first valid record.

use std::cell::OnceCell;
use std::path::Path;

use ottla_schemas::{Budget, Format, Notation, Policy, Schema};
use serde::Deserialize as _;
use serde_json::{Value, json};
use uuid::Uuid;

use super::client::{invalid, segment};
use super::encoder::Framing;
use super::options::Registry;
use super::wire::{MAGIC_GUID, take_id};
use super::{Encoder, Part, RegistryError, SchemaVersion};
use crate::Failure;
use crate::client::producer::NewRecord;
use crate::client_config::{ClientConfig, simple_name};
use crate::text_file::read_text;

/// Without them, fields that are meant to be encrypted would be stored as they are.
const NO_RULES: &str = "this tool cannot run the rules of a data contract";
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
    /// The given schema, as the registry's API has it.
    request: Value,
    schema: Schema,
    message: Option<String>,
    subject: String,
    normalizes: bool,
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

/// The message for an error, with advice in the terms of Confluent's tools.
pub fn explained(error: RegistryError) -> String {
    let property = match error {
        RegistryError::Unavailable(_) => "schema.registry.url=URL",
        RegistryError::Refused { status: 401, .. } => "basic.auth.user.info=USER:PASSWORD",
        _ => return error.to_string(),
    };
    format!("{error}\nSet or correct --property {property}.")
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
            return Err(Failure::Told(format!("{key} is not supported")));
        }
        let properties = PartProperties { part, config };
        let request = properties.request(format, registry)?;
        let schema = load(registry, format, &request)
            .map_err(|it| properties.error("schema", &explained(it)))?;
        let subject = properties.subject(topic, &schema)?;
        let has_id_in_header = match properties.get("schema.id.serializer").map(simple_name) {
            None | Some("PrefixSchemaIdSerializer") => false,
            Some("HeaderSchemaIdSerializer") => true,
            Some(_) => return Err(properties.error("schema.id.serializer", "the class is unknown")),
        };
        // By its name, since it can have another position in another version.
        let message = match format {
            Format::Protobuf => {
                properties.get("schema.full.name").map(str::to_owned).or(name_of(&schema))
            }
            _ => None,
        };
        Ok(Self {
            part,
            request,
            schema,
            message,
            normalizes: config.flag("normalize.schemas")? == Some(true),
            id_source: id_source(&segment(&subject)?, config)?,
            subject,
            has_id_in_header,
            target: OnceCell::new(),
        })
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
        if self.schema.format() == Format::Avro && json.trim_ascii() == b"null" {
            *field = None;
            return self.check(json).map(|()| Vec::new());
        }
        let target = match self.target.get() {
            Some(target) => target,
            None => {
                self.check(json)?;
                let target = self
                    .find_target(registry)
                    .map_err(|error| format!("subject {}: {}", self.subject, explained(error)))?;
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
        let encoded = self.schema.encode_as(json, self.message.as_deref(), Notation::Avro);
        encoded.map(drop).map_err(|error| format!("the {name} does not fit its schema: {error}"))
    }

    fn find_target(&self, registry: &Registry) -> Result<Target, RegistryError> {
        let subject = format!("/subjects/{}", segment(&self.subject)?);
        let query = if self.normalizes { "?normalize=true" } else { "" };
        let found = match &self.id_source {
            IdSource::Register => {
                registry.post(&format!("{subject}/versions{query}"), &self.request)?
            }
            IdSource::LookUp => registry.post(&format!("{subject}{query}"), &self.request)?,
            IdSource::Other { path, .. } => registry.get(path)?,
        };
        // Older registries respond to a registration with nothing but the id.
        let described = if found["schema"].is_string() { &found } else { &self.request };
        let schema = load(registry, self.schema.format(), described)?;
        if let IdSource::Other { is_strict: true, .. } = self.id_source {
            let reasons =
                schema.incompatibilities(&self.schema, Policy::Strict, &mut Budget::default());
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
        let branch = name_of(&self.schema).filter(|_| schema.is_union());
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
    let id =
        id.map_err(|_| Failure::told("use.schema.id: it is not a number"))?.filter(|id| *id >= 0);
    let (path, strictness) = match id {
        Some(id) => (format!("/schemas/ids/{id}?subject={subject}"), "id.compatibility.strict"),
        None if config.flag("use.latest.version")? == Some(true) => {
            (format!("/subjects/{subject}/versions/latest"), "latest.compatibility.strict")
        }
        None => return Ok(IdSource::LookUp),
    };
    Ok(IdSource::Other { path, id, is_strict: config.flag(strictness)? != Some(false) })
}

/// Parses the schema of a request or response.
fn load(registry: &Registry, format: Format, body: &Value) -> Result<Schema, RegistryError> {
    if ["domainRules", "encodingRules"].iter().any(|kind| body["ruleSet"][kind][0].is_object()) {
        return Err(invalid(NO_RULES));
    }
    let version: SchemaVersion = serde_json::from_slice(body.to_string().as_bytes())
        .map_err(|error| invalid(&error.to_string()))?;
    if version.schema_type != format.name() {
        return Err(invalid(&format!("the schema is {}, not {format}", version.schema_type)));
    }
    // A registry takes an empty text for the subject's latest schema.
    if version.schema.trim().is_empty() {
        return Err(invalid("the schema is empty"));
    }
    Ok(registry.load(&version)?.0)
}

/// That of an Avro record, of Protobuf's first message, or a JSON Schema's title.
fn name_of(schema: &Schema) -> Option<String> {
    if schema.format() == Format::Protobuf {
        return schema.message_of(&[0]);
    }
    let root: Value = serde_json::from_str(&schema.text()).ok()?;
    if schema.format() == Format::Json {
        return root["title"].as_str().map(str::to_owned);
    }
    let name = root["name"].as_str().filter(|_| root["type"] == "record")?;
    Some(root["namespace"].as_str().map_or_else(|| name.into(), |space| format!("{space}.{name}")))
}

/// The properties that begin with `key.` or `value.`.
struct PartProperties<'c> {
    part: Part,
    config: &'c ClientConfig,
}

impl PartProperties<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        self.config.text(&format!("{}.{name}", self.part.name()))
    }

    fn error(&self, name: &str, reason: &str) -> Failure {
        Failure::Told(format!("{}.{name}: {reason}", self.part.name()))
    }

    fn request(&self, format: Format, registry: &Registry) -> Result<Value, Failure> {
        if let Some(id) = self.get("schema.id") {
            let id: i32 = id.parse().map_err(|_| self.error("schema.id", "it is not a number"))?;
            let found = registry.get(&format!("/schemas/ids/{id}"));
            let found: Value = found.map_err(|error| self.error("schema.id", &explained(error)))?;
            // With its id and version, the request would be an import.
            let kept = ["schema", "schemaType", "references", "metadata", "ruleSet"];
            return Ok(kept
                .into_iter()
                .filter_map(|key| Some((key, found.get(key)?.clone())))
                .collect());
        }
        let text = match self.get("schema") {
            Some(text) => text.to_owned(),
            None if let Some(path) = self.get("schema.file") => read_text(Path::new(path))?,
            None => {
                let part = self.part.name();
                return Err(Failure::Told(format!(
                    "Give the {part}s' schema with --property {part}.schema=TEXT, \
                     {part}.schema.file=FILE or {part}.schema.id=ID."
                )));
            }
        };
        let mut request = json!({"schemaType": format.name(), "schema": text});
        for (name, field) in
            [("refs", "references"), ("metadata", "metadata"), ("rule.set", "ruleSet")]
        {
            if let Some(text) = self.get(name) {
                request[field] = serde_json::from_str(text)
                    .map_err(|error| self.error(name, &error.to_string()))?;
            }
        }
        Ok(request)
    }

    fn subject(&self, topic: &str, schema: &Schema) -> Result<String, Failure> {
        let property = "subject.name.strategy";
        let name = || {
            name_of(schema)
                .ok_or_else(|| self.error(property, "the schema has no record name or title"))
        };
        match self.get(property).map(simple_name) {
            None | Some("TopicNameStrategy") => Ok(format!("{topic}-{}", self.part.name())),
            Some("RecordNameStrategy") => name(),
            Some("TopicRecordNameStrategy") => Ok(format!("{topic}-{}", name()?)),
            Some(_) => Err(self.error(property, "the class is unknown")),
        }
    }
}
