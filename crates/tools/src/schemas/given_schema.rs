//! The schema and subject that the properties of Confluent's console producers name.

use std::path::Path;

use ottla_formats::folder::in_file;
use ottla_formats::schemas::client::{invalid, segment};
use ottla_formats::schemas::loader::text_to_register;
use ottla_formats::schemas::{Loader, Part, Registration, RegistryError, SchemaVersion};
use ottla_schemas::{Format, Schema};
use serde_json::{Value, json};

use super::options::Registry;
use crate::Failure;
use crate::client_config::{ClientConfig, simple_name};
use crate::text_file::read;

/// Without them, fields that are meant to be encrypted would be stored as they are.
const NO_RULES: &str = "this tool cannot run the rules of a data contract";

pub struct GivenSchema {
    pub schema: Schema,
    pub subject: String,
    /// As the registry's API has it. Text and references are missing if `files` has them.
    request: Value,
    files: Option<Registration>,
    normalizes: bool,
}

impl GivenSchema {
    pub fn warnings(&self) -> &[String] {
        self.files.as_ref().map_or(&[], |files| &files.warnings)
    }

    /// Registers the schema, or only looks it up. Returns it as the registry has it.
    pub fn send(&self, registry: &Registry, registers: bool) -> Result<Value, RegistryError> {
        let mut request = self.request.clone();
        if let Some(files) = &self.files {
            let version = files.request(registry, registers)?;
            request["schema"] = version.schema.into();
            request["references"] = json!(version.references);
        }
        let route = if registers { "/versions" } else { "" };
        let query = if self.normalizes { "?normalize=true" } else { "" };
        let path = format!("/subjects/{}{route}{query}", segment(&self.subject)?);
        let response = registry.post(&path, &request)?;
        if response["schema"].is_string() {
            return Ok(response);
        }
        // The response to a registration can have nothing but these.
        for field in ["id", "guid"] {
            request[field] = response[field].clone();
        }
        Ok(request)
    }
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

fn has_rules(body: &Value) -> bool {
    ["domainRules", "encodingRules"].iter().any(|kind| body["ruleSet"][kind][0].is_object())
}

/// Parses the schema of a request or response.
pub fn load(registry: &Registry, format: Format, body: &Value) -> Result<Schema, RegistryError> {
    if has_rules(body) {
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
pub fn name_of(schema: &Schema) -> Option<String> {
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
pub struct PartProperties<'c> {
    pub part: Part,
    pub config: &'c ClientConfig,
}

impl PartProperties<'_> {
    pub fn get(&self, name: &str) -> Option<&str> {
        self.config.text(&format!("{}.{name}", self.part.name()))
    }

    pub fn error(&self, name: &str, reason: &str) -> Failure {
        Failure::Message(format!("{}.{name}: {reason}", self.part.name()))
    }

    pub fn schema(
        &self,
        format: Format,
        topic: &str,
        registry: &Registry,
    ) -> Result<GivenSchema, Failure> {
        let (request, mut files) = match self.get("schema.id") {
            Some(id) => (self.by_id(id, registry)?, None),
            None => self.by_text_or_file(format)?,
        };
        let schema = match &files {
            Some(_) if has_rules(&request) => Err(invalid(NO_RULES)),
            Some(files) => files.schema().map_err(RegistryError::from),
            None => load(registry, format, &request),
        };
        let schema = schema.map_err(|error| self.error("schema", &explained(error)))?;
        let subject = self.subject(topic, &schema)?;
        let normalizes = self.config.flag("normalize.schemas")? == Some(true);
        if let Some(files) = &mut files {
            files.subject.clone_from(&subject);
            files.normalize = normalizes;
        }
        Ok(GivenSchema { schema, subject, request, files, normalizes })
    }

    fn by_id(&self, id: &str, registry: &Registry) -> Result<Value, Failure> {
        let id: i32 = id.parse().map_err(|_| self.error("schema.id", "it is not a number"))?;
        let found = registry.get(&format!("/schemas/ids/{id}"));
        let found: Value = found.map_err(|error| self.error("schema.id", &explained(error)))?;
        // With its id and version, the request would be an import.
        let kept = ["schema", "schemaType", "references", "metadata", "ruleSet"];
        Ok(kept.into_iter().filter_map(|key| Some((key, found.get(key)?.clone()))).collect())
    }

    fn by_text_or_file(&self, format: Format) -> Result<(Value, Option<Registration>), Failure> {
        let mut request = json!({"schemaType": format.name()});
        for (name, field) in
            [("refs", "references"), ("metadata", "metadata"), ("rule.set", "ruleSet")]
        {
            if let Some(text) = self.get(name) {
                request[field] = serde_json::from_str(text)
                    .map_err(|error| self.error(name, &error.to_string()))?;
            }
        }
        if let Some(text) = self.get("schema") {
            request["schema"] = text.into();
            return Ok((request, None));
        }
        let Some(path) = self.get("schema.file").map(Path::new) else {
            let part = self.part.name();
            return Err(Failure::Message(format!(
                "Give the {part}s' schema with --property {part}.schema=TEXT, \
                 {part}.schema.file=FILE or {part}.schema.id=ID."
            )));
        };
        // Named references replace the search for files, and a pipe has no neighbours.
        if self.get("refs").is_some() || !(path.is_file() || path.is_dir()) {
            let text = text_to_register(format, &read(path)?);
            request["schema"] = text.map_err(|it| Failure::Message(in_file(path, it)))?.into();
            return Ok((request, None));
        }
        let files = Loader::on_disk(&[path.to_owned()], &[], Some(format)).and_then(|loader| {
            // A single file is registered as a whole.
            let name =
                if loader.single_file().is_some() { None } else { self.get("schema.full.name") };
            // The subject can depend on the schema's name.
            Registration::load("", loader, name)
        });
        Ok((request, Some(files.map_err(|reason| self.error("schema.file", &reason))?)))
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
