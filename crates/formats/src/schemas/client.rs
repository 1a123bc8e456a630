//! Calls of a registry's REST API.

use std::cell::LazyCell;
use std::time::Duration;

use ottla_registry::Draft;
use ottla_schemas::limits::{MAX_DEPTH, MAX_REFERENCES, MAX_SCHEMA_BYTES};
use ottla_schemas::{Format, Reference, Schema};
use ottla_types::SortedSet;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{RemoteRegistry, SchemaId};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
/// A registry's message can quote whole schemas.
const MAX_MESSAGE_BYTES: usize = 4096;
const NOT_FOUND: u16 = 404;
/// The subjects in Apicurio's own API. This path does not count from the end of the registry's URL.
pub const APICURIO_ARTIFACTS: &str = "/apis/registry/v2/groups/default/artifacts";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegistryError {
    /// There is no response, or it is not one of a registry.
    #[error("{0}")]
    Unavailable(String),
    #[error("{message} (status {status} of the schema registry)")]
    Refused {
        status: u16,
        /// The field `error_code` of the response.
        code: Option<u64>,
        message: String,
    },
    /// By [`RegistryClient::restricted_to`].
    #[error("you may not read {0}")]
    Denied(String),
    /// A name, a schema or a record cannot be used.
    #[error("{0}")]
    Invalid(String),
}

impl RegistryError {
    /// Returns true if the registry says that a subject or version does not exist, or is soft-deleted.
    /// The status does not tell: a wrong URL also gives 404, and Apicurio has 409 for one of these.
    pub fn is_missing(&self) -> bool {
        matches!(self, Self::Refused { code: Some(40401 | 40402 | 40404 | 40406), .. })
    }

    /// True if the cause is the registry or the login, and not what was asked for.
    pub fn is_outage(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::Refused { status: 401 | 429 | 500.., .. })
    }
}

/// A schema as requests and responses have it. Which fields are set depends on route and server.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SchemaVersion {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
    #[serde(default = "default_type")]
    pub schema_type: String,
    pub schema: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub references: Option<Vec<SchemaReference>>,
    /// This version of the subject is soft-deleted.
    #[serde(default, skip_serializing)]
    pub deleted: Option<bool>,
}

fn default_type() -> String {
    Format::Avro.name().to_owned()
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct SchemaReference {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

/// Status and body, or why there are none.
pub(super) type RawResponse = Result<(u16, Vec<u8>), String>;

/// Sends a method, a path with its query, and a body.
type SendRequest<'t> = dyn Fn(&str, &str, &[u8]) -> RawResponse + 't;

/// Returns a registry, or why there is none.
pub type FindRegistry = Box<dyn FnOnce() -> Result<RemoteRegistry, String>>;

enum Transport<'t> {
    Function(Box<SendRequest<'t>>),
    Remote {
        registry: Box<LazyCell<Result<RemoteRegistry, String>, FindRegistry>>,
        timeout: Duration,
    },
}

type MayRead<'t> = dyn Fn(&str) -> bool + 't;

/// Its calls block.
pub struct RegistryClient<'t> {
    transport: Transport<'t>,
    may_read: Option<Box<MayRead<'t>>>,
}

/// The references of a schema that were found so far.
#[derive(Default)]
struct Resolved {
    names: SortedSet<String>,
    /// Names and texts, each after those that it refers to.
    texts: Vec<(String, String)>,
    bytes: usize,
}

impl<'t> RegistryClient<'t> {
    pub fn new(send: Box<SendRequest<'t>>) -> Self {
        Self { transport: Transport::Function(send), may_read: None }
    }

    /// Returns a client of a registry in memory.
    pub fn of_draft(draft: &'t Draft) -> Self {
        Self::new(Box::new(|method, target, body| {
            let response = draft.respond(method, target, body);
            Ok((response.status, response.body))
        }))
    }

    /// `timeout` is for each call.
    pub fn remote(registry: RemoteRegistry, timeout: Duration) -> Self {
        Self::found_later(Box::new(|| Ok(registry)), timeout)
    }

    /// Returns a client that looks for its registry at the first call. If it finds none, all calls fail.
    pub fn found_later(find: FindRegistry, timeout: Duration) -> Self {
        let registry = Box::new(LazyCell::new(find));
        Self { transport: Transport::Remote { registry, timeout }, may_read: None }
    }

    /// Returns false if [`Self::found_later`] finds no registry.
    pub fn is_found(&self) -> bool {
        !matches!(&self.transport, Transport::Remote { registry, .. } if registry.is_err())
    }

    pub fn is_apicurio(&self) -> bool {
        matches!(&self.transport, Transport::Remote { registry, .. } if LazyCell::force(registry).as_ref().is_ok_and(RemoteRegistry::is_apicurio))
    }

    /// Hides other subjects and their schemas, for a user whom the registry does not know.
    pub fn restricted_to(self, may_read: Box<MayRead<'t>>) -> Self {
        Self { may_read: Some(may_read), ..self }
    }

    pub fn subjects(&self) -> Result<Vec<String>, RegistryError> {
        let mut subjects: Vec<String> = self.get("/subjects")?;
        subjects.retain(|subject| self.allows(subject));
        Ok(subjects)
    }

    pub fn versions(&self, subject: &str) -> Result<Vec<i32>, RegistryError> {
        self.get(&format!("/subjects/{}/versions", segment(self.require(subject)?)?))
    }

    /// The latest version if none is given.
    pub fn version(
        &self,
        subject: &str,
        version: Option<i32>,
    ) -> Result<SchemaVersion, RegistryError> {
        let version = version.map_or_else(|| "latest".to_owned(), |number| number.to_string());
        self.get_version(subject, &version)
    }

    /// Each context counts its own ids. The registry prefers the one in which `subject` has this id.
    pub fn by_id(
        &self,
        id: SchemaId,
        subject: Option<&str>,
    ) -> Result<SchemaVersion, RegistryError> {
        let found: SchemaVersion = self.get(&match (id, subject) {
            (SchemaId::Guid(_), _) => format!("/schemas/guids/{id}"),
            (_, Some(subject)) => format!("/schemas/ids/{id}?subject={}", segment(subject)?),
            (_, None) => format!("/schemas/ids/{id}"),
        })?;
        if self.may_read.is_none() || found.subject.as_deref().is_some_and(|it| self.allows(it)) {
            return Ok(found);
        }
        let subjects = self.subjects_with(id, found.subject.as_deref())?;
        let subject = subjects.into_iter().find(|subject| self.allows(subject));
        let denied = || RegistryError::Denied(format!("any subject of schema {id}"));
        Ok(SchemaVersion { subject: Some(subject.ok_or_else(denied)?), version: None, ..found })
    }

    /// The level that applies to a subject.
    pub fn compatibility(&self, subject: &str) -> Result<String, RegistryError> {
        self.config(subject)?["compatibilityLevel"]
            .as_str()
            .map(str::to_owned)
            .ok_or_else(malformed)
    }

    pub(super) fn config(&self, subject: &str) -> Result<Value, RegistryError> {
        match self
            .get(&format!("/config/{}?defaultToGlobal=true", segment(self.require(subject)?)?))
        {
            // Older servers do not know that parameter.
            Err(RegistryError::Refused { status: NOT_FOUND, .. }) => self.get("/config"),
            config => config,
        }
    }

    pub fn set_compatibility(&self, subject: &str, level: &str) -> Result<(), RegistryError> {
        let body = serde_json::json!({ "compatibility": level }).to_string();
        self.call("PUT", &format!("/config/{}", segment(subject)?), body.as_bytes()).map(drop)
    }

    /// The version of a subject that has this schema.
    pub fn look_up(
        &self,
        subject: &str,
        schema: &SchemaVersion,
        normalize: bool,
    ) -> Result<Option<SchemaVersion>, RegistryError> {
        let query = if normalize { "?normalize=true" } else { "" };
        let path = format!("/subjects/{}{query}", segment(self.require(subject)?)?);
        let found = self.post(&path, schema).and_then(|found| {
            let found: SchemaVersion =
                serde_json::from_slice(found.to_string().as_bytes()).map_err(|_| malformed())?;
            // A registry also searches the namesakes in other contexts. But the name can just as
            // well differ because of an alias, or a context in the URL.
            let is_own = found.subject.as_deref().is_none_or(|name| name == subject)
                || self.version(subject, self.versions(subject)?.pop())?.subject == found.subject;
            Ok(is_own.then_some(found))
        });
        match found {
            Err(RegistryError::Refused { status: NOT_FOUND, .. }) => Ok(None),
            found => found,
        }
    }

    /// Whether the schema with this id reads the payload; `None` if the registry does not tell.
    pub fn can_read(&self, subject: &str, id: SchemaId, payload: &[u8]) -> Option<bool> {
        match self.by_id(id, Some(subject)) {
            Err(RegistryError::Refused { status: NOT_FOUND, .. }) => Some(false),
            found => Some(self.load(&found.ok()?).ok()?.0.decode(payload).is_ok()),
        }
    }

    /// Returns the schema with this id, or `None` if the registry has none.
    pub fn schema(&self, subject: &str, id: SchemaId) -> Result<Option<Schema>, RegistryError> {
        match self.by_id(id, Some(subject)) {
            Err(RegistryError::Refused { status: NOT_FOUND, .. }) => Ok(None),
            found => Ok(Some(self.load(&found?)?.0)),
        }
    }

    /// Returns true if the registry confirms that this id is or was a version of the subject.
    pub fn is_version(&self, subject: &str, id: SchemaId) -> bool {
        let all = self.subjects_with(id, Some(subject));
        all.is_ok_and(|all| all.iter().any(|it| it == subject))
    }

    /// Returns true if this payload has the same type with both ids. A JSON Schema does not name its type,
    /// so the two must then be versions of one subject.
    pub fn is_same_type(
        &self,
        subject: &str,
        [own_id, other_id]: [SchemaId; 2],
        payload: &[u8],
    ) -> Result<bool, RegistryError> {
        let (Some(own), Some(other)) =
            (self.schema(subject, own_id)?, self.schema(subject, other_id)?)
        else {
            return Ok(false);
        };
        if own.format() != other.format() {
            return Ok(false);
        }
        if let Some(name) = own.type_of(payload).filter(|_| own.format() != Format::Json) {
            return Ok(other.type_of(payload) == Some(name));
        }
        let subjects = self.subjects_with(own_id, Some(subject))?;
        Ok(self.subjects_with(other_id, Some(subject))?.iter().any(|it| subjects.contains(it)))
    }

    /// Returns the schema's id.
    pub fn register(
        &self,
        subject: &str,
        schema: &SchemaVersion,
        normalize: bool,
    ) -> Result<i64, RegistryError> {
        let query = if normalize { "?normalize=true" } else { "" };
        let path = format!("/subjects/{}/versions{query}", segment(subject)?);
        self.post(&path, schema)?["id"].as_i64().ok_or_else(malformed)
    }

    /// Deletes a version, or all. Records can still be read with their schemas.
    pub fn delete(&self, subject: &str, version: Option<i32>) -> Result<(), RegistryError> {
        self.call("DELETE", &deletion_path(subject, version)?, &[]).map(drop)
    }

    /// Removes a version or subject that is already [deleted](Self::delete). Records that were
    /// written with its schemas may then be impossible to decode.
    pub fn delete_permanently(
        &self,
        subject: &str,
        version: Option<i32>,
    ) -> Result<(), RegistryError> {
        let path = deletion_path(subject, version)? + "?permanent=true";
        self.call("DELETE", &path, &[]).map(drop)
    }

    /// Why the subject's level would refuse this schema; `None` if it would not.
    pub fn incompatibilities(
        &self,
        subject: &str,
        schema: &SchemaVersion,
        normalize: bool,
    ) -> Result<Option<Vec<String>>, RegistryError> {
        let query = if normalize { "verbose=true&normalize=true" } else { "verbose=true" };
        let path = format!("/compatibility/subjects/{}/versions?{query}", segment(subject)?);
        let response = self.post(&path, schema)?;
        let is_compatible = response["is_compatible"].as_bool().ok_or_else(malformed)?;
        let messages = response["messages"].as_array().into_iter().flatten();
        Ok((!is_compatible)
            .then(|| messages.filter_map(Value::as_str).map(str::to_owned).collect()))
    }

    /// Parses a schema with all that it refers to. Also returns the bytes of these texts.
    pub fn load(&self, version: &SchemaVersion) -> Result<(Schema, usize), RegistryError> {
        let format = Format::from_name(&version.schema_type).ok_or_else(|| {
            RegistryError::Invalid("the schema is neither Avro, JSON Schema nor Protobuf".into())
        })?;
        let mut resolved = Resolved::default();
        self.resolve(version, 0, &mut resolved)?;
        let references = resolved.texts.iter().map(|(name, text)| Reference { name, text });
        match Schema::parse(format, &version.schema, &Vec::from_iter(references)) {
            Ok(schema) => Ok((schema, resolved.bytes)),
            Err(error) => Err(invalid(&format!("the schema cannot be read: {error}"))),
        }
    }

    /// Returns a hash of a schema's text and of all that it refers to. It is the same in each registry that
    /// stores these texts, whatever ids they have. Exported records carry it, so it must not change.
    pub fn hash_of(&self, version: &SchemaVersion) -> Result<String, RegistryError> {
        let mut resolved = Resolved::default();
        self.resolve(version, 0, &mut resolved)?;
        let mut texts = vec![version.schema_type.as_str(), &version.schema];
        texts.extend(resolved.texts.iter().flat_map(|(name, text)| [name.as_str(), text]));
        let all = texts.join("\0");
        Ok(format!(
            "{:016x}",
            crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, all.as_bytes())
        ))
    }

    fn resolve(
        &self,
        version: &SchemaVersion,
        depth: usize,
        resolved: &mut Resolved,
    ) -> Result<(), RegistryError> {
        resolved.bytes += version.schema.len();
        if depth > MAX_DEPTH
            || resolved.names.len() > MAX_REFERENCES
            || resolved.bytes > MAX_SCHEMA_BYTES
        {
            return Err(invalid("the schema's references are too many, too deep or too large"));
        }
        let context = version.subject.as_deref().map_or("", context_of);
        for SchemaReference { name, subject, version } in version.references.iter().flatten() {
            if resolved.names.insert(name.clone()) {
                let context = if context_of(subject).is_empty() { context } else { "" };
                // Records outlive the versions that they were written with.
                let version = format!("{version}?deleted=true");
                let found = self.get_version(&format!("{context}{subject}"), &version)?;
                self.resolve(&found, depth + 1, resolved)?;
                resolved.texts.push((name.clone(), found.schema));
            }
        }
        Ok(())
    }

    fn allows(&self, subject: &str) -> bool {
        self.may_read.as_ref().is_none_or(|may_read| may_read(subject.trim_start_matches(":.:")))
    }

    fn require<'s>(&self, subject: &'s str) -> Result<&'s str, RegistryError> {
        let denied = || RegistryError::Denied(format!("the subject {}", shortened(subject)));
        self.allows(subject).then_some(subject).ok_or_else(denied)
    }

    fn get_version(&self, subject: &str, version: &str) -> Result<SchemaVersion, RegistryError> {
        let subject = segment(self.require(subject)?)?;
        let found: SchemaVersion = self.get(&format!("/subjects/{subject}/versions/{version}"))?;
        // The name may have been an alias.
        found.subject.as_deref().map(|subject| self.require(subject)).transpose()?;
        Ok(found)
    }

    /// The subjects that have a schema. A number counts in the context of the one that is `known`.
    pub(super) fn subjects_with(
        &self,
        id: SchemaId,
        known: Option<&str>,
    ) -> Result<Vec<String>, RegistryError> {
        let in_context = |id: String, context: &str| -> Result<Vec<String>, _> {
            let context = utf8_percent_encode(context, RESERVED);
            self.get(&format!("/schemas/ids/{id}/subjects?deleted=true&subject={context}"))
        };
        if let SchemaId::Number(id) = id {
            return in_context(id.to_string(), known.map_or("", context_of));
        }
        let mut subjects = Vec::new();
        for entry in self.get::<Vec<Value>>(&format!("/schemas/guids/{id}/ids"))? {
            let pair = entry["id"].as_i64().zip(entry["context"].as_str());
            let (id, context) = pair.ok_or_else(malformed)?;
            subjects.extend(in_context(id.to_string(), &format!(":{context}:"))?);
        }
        Ok(subjects)
    }

    pub fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, RegistryError> {
        parse(&self.call("GET", path, &[])?)
    }

    /// The bodies, in the order of the paths.
    pub(super) fn get_each(
        &self,
        paths: &[String],
        is_stopping: &dyn Fn() -> bool,
    ) -> Vec<Result<Vec<u8>, RegistryError>> {
        debug_assert!(self.may_read.is_none(), "these responses are not filtered");
        let responses = match &self.transport {
            Transport::Function(send) => paths.iter().map(|path| send("GET", path, &[])).collect(),
            Transport::Remote { registry, timeout } => match LazyCell::force(registry) {
                Ok(registry) => registry.get_each(paths, *timeout, is_stopping),
                Err(reason) => vec![Err(reason.clone()); paths.len()],
            },
        };
        responses.into_iter().map(body_of).collect()
    }

    pub fn post(&self, path: &str, schema: &impl Serialize) -> Result<Value, RegistryError> {
        let body = serde_json::to_vec(schema).map_err(|error| invalid(&error.to_string()))?;
        parse(&self.call("POST", path, &body)?)
    }

    fn call(&self, method: &str, path: &str, body: &[u8]) -> Result<Vec<u8>, RegistryError> {
        body_of(match &self.transport {
            Transport::Function(send) => send(method, path, body),
            Transport::Remote { registry, timeout } => match LazyCell::force(registry) {
                Ok(registry) => registry.send(method, path, body, *timeout),
                Err(reason) => Err(reason.clone()),
            },
        })
    }
}

fn deletion_path(subject: &str, version: Option<i32>) -> Result<String, RegistryError> {
    let version = version.map_or(String::new(), |it| format!("/versions/{it}"));
    Ok(format!("/subjects/{}{version}", segment(subject)?))
}

fn body_of(response: RawResponse) -> Result<Vec<u8>, RegistryError> {
    let (status, body) = response.map_err(RegistryError::Unavailable)?;
    if (200..300).contains(&status) {
        return Ok(body);
    }
    let error: Value = serde_json::from_slice(&body).unwrap_or_default();
    let code = error["error_code"].as_u64();
    Err(match (error["message"].as_str(), status) {
        (Some(message), _) => RegistryError::Refused { status, code, message: shortened(message) },
        (None, 401 | 403) => {
            RegistryError::Refused { status, code, message: "Access denied".into() }
        }
        (None, 407) => RegistryError::Unavailable(
            "the proxy needs a login: set proxy=http://USER:PASSWORD@HOST:PORT".into(),
        ),
        (None, 429) => RegistryError::Refused { status, code, message: "Too many requests".into() },
        (None, _) => RegistryError::Unavailable(format!("{} (status {status})", malformed())),
    })
}

pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, RegistryError> {
    serde_json::from_slice(body).map_err(|_| malformed())
}

pub fn malformed() -> RegistryError {
    RegistryError::Unavailable("the response is not that of a schema registry".into())
}

pub fn invalid(message: &str) -> RegistryError {
    RegistryError::Invalid(shortened(message))
}

fn shortened(message: &str) -> String {
    message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)].to_owned()
}

/// A subject as a part of a path.
pub fn segment(subject: &str) -> Result<String, RegistryError> {
    // A proxy that decodes and simplifies the path would lead these to another route.
    if subject.is_empty() || subject == "." || subject.split(['/', '\\']).any(|part| part == "..") {
        return Err(invalid(&format!("{subject:?} cannot be used as a subject")));
    }
    Ok(utf8_percent_encode(subject, RESERVED).to_string())
}

/// The `:.context:` in front of a subject, or nothing.
pub fn context_of(subject: &str) -> &str {
    let rest = subject.strip_prefix(":.").and_then(|rest| rest.split_once(':'));
    rest.and_then(|(_, name)| subject.strip_suffix(name)).unwrap_or_default()
}
