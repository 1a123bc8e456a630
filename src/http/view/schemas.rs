//! Subjects and their versions, from this node's registry or from the one in the settings.
//!
//! Nothing is kept between requests, so no user sees what was fetched with the rights of another.

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use ottla_registry::{Right, Rights as _};
use ottla_tools::schemas::{FileText, RegistryClient, RegistryError, SchemaFile, SchemaVersion};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::list::{List, ListQuery, PAGE_ROWS, too_many_to_sort};
use super::{Refusal, Source, TIMEOUT};
use crate::http::registry;
use crate::http::registry::access::Sender;
use crate::types::Sort as _;

/// After this time, the other subjects of a page are listed only by name.
const DETAILS_TIMEOUT: Duration = Duration::from_secs(2);

impl<'a> Source<'a> {
    pub(super) fn has_registry(&self) -> bool {
        self.broker.security.other_registry.is_some() || self.broker.registry.get().is_some()
    }

    /// A client with the user's rights, whose calls together take at most [`TIMEOUT`].
    pub(super) fn registry(&self) -> Result<RegistryClient<'a>, Refusal> {
        const NONE: &str = "There is no schema registry. Start the broker with --schema-registry, \
                            or set ottla.http.view.schema.registry.url.";
        if !self.has_registry() {
            return Err(Refusal::not_found(NONE));
        }
        let broker = self.broker;
        let user = self.user.clone();
        let deadline = broker.parts.clock.monotonic() + TIMEOUT;
        let client = RegistryClient::new(Box::new(move |method, path, body| {
            let left = deadline.checked_sub(broker.parts.clock.monotonic());
            let left = left.ok_or("the schema registry takes too long")?;
            match &broker.security.other_registry {
                Some(other) => other.send(method, path, body, left),
                None => {
                    registry::call(broker, &user, method, path, body).ok_or_else(|| NONE.into())
                }
            }
        }));
        if broker.security.other_registry.is_none() || !self.has_authorizer() {
            return Ok(client);
        }
        // That registry sees the node's login, so the rules of the node's own are applied here.
        let sender = Sender::OfBroker(Arc::clone(&broker.parts), self.user.clone());
        Ok(client.restricted_to(Box::new(move |name| sender.check(Right::Read(name)).is_ok())))
    }
}

impl From<RegistryError> for Refusal {
    fn from(error: RegistryError) -> Self {
        let status = match error {
            RegistryError::Refused { status: 403, .. } | RegistryError::Denied(_) => {
                StatusCode::FORBIDDEN
            }
            RegistryError::Refused { status: 404, .. } => StatusCode::NOT_FOUND,
            RegistryError::Refused { status: 409, .. } => StatusCode::CONFLICT,
            RegistryError::Refused { status: 422, .. } | RegistryError::Invalid(_) => {
                StatusCode::BAD_REQUEST
            }
            // Also its 401, which is about the node's login and must not end the user's.
            _ => StatusCode::BAD_GATEWAY,
        };
        Self::new(status, format!("The schema registry cannot do this: {error}."))
    }
}

/// The schema files that the browser has read and sent as JSON. The broker opens no file.
pub fn parse_files(json: Option<&str>) -> Result<Option<SchemaFile>, Refusal> {
    #[derive(Deserialize)]
    struct Upload {
        files: Vec<FileText>,
        message: Option<String>,
    }
    let Some(json) = json else { return Ok(None) };
    let upload = serde_json::from_str::<Upload>(json).map_err(|error| error.to_string());
    let file = upload.and_then(|it| SchemaFile::parse(&it.files, it.message.as_deref()));
    file.map(Some).map_err(|reason| Refusal::new(StatusCode::BAD_REQUEST, reason + "."))
}

/// A subject with its latest version.
#[derive(Default, Serialize)]
pub struct Row {
    name: String,
    format: Option<String>,
    version: Option<i32>,
    id: Option<i32>,
}

pub fn list(source: &Source<'_>, query: &ListQuery) -> Result<List, Refusal> {
    let registry = source.registry()?;
    let mut names = registry.subjects()?;
    names.retain(|name| query.matches(name));
    names.order_by_key(|name| name.to_lowercase());
    let clock = &source.broker.parts.clock;
    let deadline = clock.monotonic() + DETAILS_TIMEOUT;
    query.cut(names, PAGE_ROWS, |names| {
        let mut rows = Vec::new();
        for name in names {
            let is_late = clock.monotonic() >= deadline;
            if is_late && query.sort.is_some() {
                return Err(too_many_to_sort(rows.len(), "subjects"));
            }
            rows.push(match (!is_late).then(|| registry.version(&name, None)) {
                Some(Ok(SchemaVersion { schema_type, version, id, .. })) => {
                    Row { name, format: Some(schema_type), version, id }
                }
                _ => Row { name, ..Row::default() },
            });
        }
        Ok(rows)
    })
}

#[derive(Deserialize)]
pub struct Query {
    name: String,
    version: Option<i32>,
}

#[derive(Serialize)]
pub struct Subject {
    versions: Vec<i32>,
    /// `None` if the registry does not tell it to this user.
    compatibility: Option<String>,
    shown: SchemaVersion,
}

pub fn describe(source: &Source<'_>, query: &Query) -> Result<Subject, Refusal> {
    let registry = source.registry()?;
    Ok(Subject {
        shown: registry.version(&query.name, query.version)?,
        versions: registry.versions(&query.name)?,
        compatibility: registry.compatibility(&query.name).ok(),
    })
}

#[derive(Deserialize)]
pub struct Form {
    name: String,
    /// JSON, as the registry's own route takes it.
    schema: String,
}

/// Another registry sees the node's login, so the user's right is checked here: on the subject, and
/// on the one that it may be an alias of.
fn require(source: &Source<'_>, right: fn(&str) -> Right<'_>, name: &str) -> Result<(), Refusal> {
    if source.broker.security.other_registry.is_none() || !source.has_authorizer() {
        return Ok(());
    }
    let real = match source.registry()?.version(name, None) {
        Err(RegistryError::Refused { status: 404, .. }) => None,
        found => found?.subject,
    };
    let sender = Sender::OfBroker(Arc::clone(&source.broker.parts), source.user.clone());
    let mut names = real.as_deref().into_iter().chain([name.trim_start_matches(":.:")]);
    let checked = names.try_for_each(|name| sender.check(right(name)));
    checked.map_err(|reason| Refusal::new(StatusCode::FORBIDDEN, reason + "."))
}

impl Form {
    fn schema(&self, source: &Source<'_>) -> Result<SchemaVersion, Refusal> {
        let SchemaVersion { schema_type, schema, references, .. } =
            serde_json::from_str(&self.schema).map_err(|error| {
                Refusal::new(StatusCode::BAD_REQUEST, format!("Invalid schema: {error}."))
            })?;
        // Errors can quote what a schema refers to.
        let subjects = references.iter().flatten().map(|it| &it.subject).chain([&self.name]);
        subjects.into_iter().try_for_each(|name| require(source, |it| Right::Read(it), name))?;
        // Without an id and a version, which only an administrator may choose.
        Ok(SchemaVersion { schema_type, schema, references, ..SchemaVersion::default() })
    }
}

pub fn register(source: &Source<'_>, form: &Form) -> Result<Value, Refusal> {
    require(source, |it| Right::Register(it), &form.name)?;
    Ok(json!({ "id": source.registry()?.register(&form.name, &form.schema(source)?, false)? }))
}

/// `problems` is null if the subject would take the schema.
pub fn check(source: &Source<'_>, form: &Form) -> Result<Value, Refusal> {
    let problems =
        source.registry()?.incompatibilities(&form.name, &form.schema(source)?, false)?;
    Ok(json!({ "problems": problems }))
}

pub fn delete(source: &Source<'_>, query: &Query) -> Result<(), Refusal> {
    require(source, |it| Right::Delete(it), &query.name)?;
    Ok(source.registry()?.delete(&query.name, query.version)?)
}
