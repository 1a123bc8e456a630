//! Subjects and their versions, from this node's registry or from the one in the settings.
//!
//! Nothing is kept between requests, so no user sees what was fetched with the rights of another.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::StatusCode;
use ottla_formats::schemas::{
    Loader, Registration, RegistryClient, RegistryError, SchemaFile, SchemaVersion,
};
use ottla_operations::schemas::delete::{self, Versions};
use ottla_operations::schemas::{Error, register, require_writable};
use ottla_registry::{Right, Rights as _};
use ottla_schemas::Format;
use ottla_types::Sort as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::list::{List, ListQuery, PAGE_ROWS, too_many_to_sort};
use super::{Refusal, Source, TIMEOUT};
use crate::registry;
use crate::registry::access::Sender;

/// After this time, the other subjects of a page are listed only by name.
const DETAILS_TIMEOUT: Duration = Duration::from_secs(2);
/// Of the files of one schema.
const MAX_SCHEMA_BYTES: usize = 500_000;
const MAX_FILES: usize = 2000;
const MAX_NAME_BYTES: usize = 1024;
/// Names of types that the page offers. Others can be typed.
const MAX_SUGGESTIONS: usize = 2000;

impl<'a> Source<'a> {
    pub(super) fn has_registry(&self) -> bool {
        self.broker.security.other_registry.is_some() || self.broker.registry.get().is_some()
    }

    /// A client with the user's rights, whose calls together take at most [`TIMEOUT`].
    pub(super) fn registry(&self) -> Result<RegistryClient<'a>, Refusal> {
        self.registry_within(TIMEOUT)
    }

    pub(super) fn registry_within(&self, timeout: Duration) -> Result<RegistryClient<'a>, Refusal> {
        const NONE: &str = "There is no schema registry. Start the broker with --schema-registry, \
                            or set ottla.http.view.schema.registry.url.";
        if !self.has_registry() {
            return Err(Refusal::not_found(NONE));
        }
        let broker = self.broker;
        let user = self.user.clone();
        let deadline = broker.parts.clock.monotonic() + timeout;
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

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        let status = match error {
            Error::Registry(error) => return error.into(),
            Error::Invalid(_) => StatusCode::BAD_REQUEST,
            Error::Unconfirmed(_) => StatusCode::BAD_GATEWAY,
            Error::NoVersions(_) | Error::NoSuchVersion { .. } => StatusCode::NOT_FOUND,
            Error::Incompatible { .. } | Error::Referenced { .. } | Error::ReadOnly { .. } => {
                StatusCode::CONFLICT
            }
        };
        Self::new(status, error.to_string())
    }
}

fn bad_request(reason: String) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, reason + ".")
}

/// The schema files that the browser has sent as JSON. The broker opens no file.
#[derive(Deserialize)]
struct Upload {
    files: Vec<UploadedFile>,
    message: Option<String>,
    /// Without it, the first file has the schema.
    #[serde(default)]
    folder: bool,
    /// Of `.json` files, which are Avro without it.
    format: Option<String>,
}

#[derive(Deserialize)]
struct UploadedFile {
    name: String,
    text: Option<String>,
    base64: Option<String>,
}

fn check_size(bytes: usize) -> Result<(), String> {
    if bytes > MAX_SCHEMA_BYTES {
        return Err(format!("The schema's files have more than {} kB", MAX_SCHEMA_BYTES / 1000));
    }
    Ok(())
}

fn format_named(name: &str) -> Result<Format, String> {
    Format::from_name(name).ok_or_else(|| "The format must be AVRO, JSON or PROTOBUF".into())
}

/// Also returns the name of the chosen type. No schema is parsed before the sizes are checked.
fn open_upload(json: &str) -> Result<(Loader, Option<String>), String> {
    let upload: Upload =
        serde_json::from_str(json).map_err(|it| format!("{:.200}", it.to_string()))?;
    let mut names = upload.files.iter().map(|it| &it.name).chain(&upload.message);
    if upload.files.len() > MAX_FILES || names.any(|it| it.len() > MAX_NAME_BYTES) {
        return Err(format!(
            "The limits are {MAX_FILES} files, with names of {MAX_NAME_BYTES} bytes"
        ));
    }
    let mut files = Vec::new();
    for UploadedFile { name, text, base64 } in upload.files {
        let bytes = match (text, base64) {
            (Some(text), None) => text.into_bytes(),
            (None, Some(text)) => STANDARD.decode(text).map_err(|it| format!("{name}: {it}"))?,
            _ => return Err(format!("{name}: a file has either text or base64")),
        };
        files.push((name, bytes));
    }
    check_size(files.iter().map(|(_, bytes)| bytes.len()).sum())?;
    let format = upload.format.as_deref().map(format_named).transpose()?;
    Ok((Loader::in_memory(files, upload.folder, format)?, upload.message))
}

pub fn parse_files(json: Option<&str>) -> Result<Option<SchemaFile>, Refusal> {
    let Some(json) = json else { return Ok(None) };
    let file =
        open_upload(json).and_then(|(loader, name)| SchemaFile::load(loader, name.as_deref()));
    file.map(Some).map_err(bad_request)
}

#[derive(Deserialize)]
pub struct FilesQuery {
    schema: String,
}

pub fn types(query: &FilesQuery) -> Result<Value, Refusal> {
    let (loader, _) = open_upload(&query.schema).map_err(bad_request)?;
    let mut names = loader.type_names();
    names.order();
    names.dedup();
    names.truncate(MAX_SUGGESTIONS);
    Ok(json!({ "types": names }))
}

/// A subject with its latest version.
#[derive(Default, Serialize)]
pub struct Row {
    name: String,
    format: Option<String>,
    version: Option<i32>,
    id: Option<i32>,
    /// Why the version is missing.
    problem: Option<String>,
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
                    Row { name, format: Some(schema_type), version, id, problem: None }
                }
                Some(Err(error)) if error.is_outage() => return Err(error.into()),
                Some(Err(error)) => {
                    Row { name, problem: Some(error.to_string()), ..Row::default() }
                }
                None => {
                    let problem = Some("not loaded, because the registry is slow".to_owned());
                    Row { name, problem, ..Row::default() }
                }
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
    compatibility: Option<String>,
    /// Why the level is missing. It needs another right than the schema, so the page goes on without it.
    compatibility_problem: Option<String>,
    shown: SchemaVersion,
}

pub fn describe(source: &Source<'_>, query: &Query) -> Result<Subject, Refusal> {
    let registry = source.registry()?;
    let shown = registry.version(&query.name, query.version)?;
    let versions = registry.versions(&query.name)?;
    let (compatibility, compatibility_problem) = match registry.compatibility(&query.name) {
        Ok(level) => (Some(level), None),
        Err(error) => (None, Some(error.to_string())),
    };
    Ok(Subject { versions, compatibility, compatibility_problem, shown })
}

#[derive(Deserialize)]
pub struct Form {
    name: String,
    /// JSON, as the registry's own route takes it.
    schema: Option<String>,
    /// In place of that, an [`Upload`].
    files: Option<String>,
    /// True for a preview, which changes nothing.
    #[serde(default)]
    check: bool,
}

/// Checks the user's right on the subject, and on the one that it may be an alias of. Another registry sees
/// only the node's login, and no registry sees the change that a preview is about.
fn require(source: &Source<'_>, right: fn(&str) -> Right<'_>, name: &str) -> Result<(), Refusal> {
    if !source.has_authorizer() {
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
    fn registration(&self, source: &Source<'_>) -> Result<Registration, Refusal> {
        // Errors can quote what a schema refers to.
        let may_read = |name: &str| require(source, |it| Right::Read(it), name);
        let registration = match (&self.schema, &self.files) {
            (Some(json), None) => {
                check_size(json.len()).map_err(bad_request)?;
                // Without an id and a version, which only an administrator may choose.
                let SchemaVersion { schema_type, schema, references, .. } =
                    serde_json::from_str(json)
                        .map_err(|error| bad_request(format!("Invalid schema: {error}")))?;
                let references = references.unwrap_or_default();
                references.iter().try_for_each(|it| may_read(&it.subject))?;
                let format = format_named(&schema_type).map_err(bad_request)?;
                Registration::of_text(&self.name, format, schema, references)
            }
            (None, Some(json)) => {
                let (loader, name) = open_upload(json).map_err(bad_request)?;
                Registration::load(&self.name, loader, name.as_deref()).map_err(bad_request)?
            }
            _ => return Err(bad_request("A form has either a schema or files".into())),
        };
        registration.subjects().iter().try_for_each(|name| may_read(name))?;
        Ok(registration)
    }
}

/// `version` and `added` are null if the registry does not tell them.
pub fn register(source: &Source<'_>, form: &Form) -> Result<Value, Refusal> {
    let registration = form.registration(source)?;
    for name in registration.subjects() {
        require(source, |it| Right::Register(it), &name)?;
    }
    let plan = register::Plan::new(&source.registry()?, registration)?;
    let changes =
        (!plan.changed_meanings.is_empty()).then(|| plan.changed_meanings.join(". ") + ".");
    if form.check {
        let registry = source.registry()?;
        plan.changed_subjects.iter().try_for_each(|it| require_writable(&registry, it))?;
        let unchecked = plan.unchecked.as_ref().map(not_checked);
        let warnings = plan.schema.warnings.iter().chain(&changes).chain(&unchecked);
        return Ok(json!({ "steps": plan.steps(), "warnings": Vec::from_iter(warnings) }));
    }
    // The reads of the plan must not use up the time for the change.
    let register::Outcome { id, version, is_added } = plan.run(&source.registry()?)?;
    Ok(json!({ "id": id, "version": version, "added": is_added, "warnings": changes.as_slice() }))
}

fn not_checked(error: &RegistryError) -> String {
    format!("It is not certain that the registry will accept this: {error}.")
}

/// `problems` is null if the schema and its references fit their subjects.
pub fn check(source: &Source<'_>, form: &Form) -> Result<Value, Refusal> {
    let registration = form.registration(source)?;
    let problems = register::check(&source.registry()?, &registration, true)?;
    let mut response = json!({ "problems": problems });
    if form.files.is_some() {
        response["subjects"] = registration.subjects().into();
        response["warnings"] = registration.warnings.into();
    }
    Ok(response)
}

#[derive(Deserialize)]
pub struct Deletion {
    name: String,
    version: Option<i32>,
    /// The versions that the preview has shown, separated by commas.
    versions: Option<String>,
    /// True for a preview, which changes nothing.
    #[serde(default)]
    check: bool,
}

/// Deletes a subject or a version, and returns the steps.
pub fn delete(source: &Source<'_>, form: &Deletion) -> Result<Value, Refusal> {
    require(source, |it| Right::Delete(it), &form.name)?;
    require(source, |it| Right::Read(it), &form.name)?;
    let versions = form.version.map_or(Versions::All, Versions::One);
    let deletion =
        delete::Deletion { subject: &form.name, versions, is_permanent: false, if_exists: false };
    let plan = delete::Plan::new(&source.registry()?, deletion)?;
    let versions = Vec::from_iter(plan.versions.iter().flatten().map(i32::to_string)).join(",");
    if form.versions.as_ref().is_some_and(|shown| *shown != versions) {
        return Err(Refusal::stale(&format!("The versions of {}", form.name)));
    }
    let unchecked = plan.unchecked.as_ref().map(not_checked);
    let response =
        json!({ "steps": plan.steps(), "versions": versions, "warnings": unchecked.as_slice() });
    if form.check {
        require_writable(&source.registry()?, &form.name)?;
    } else {
        plan.run(&source.registry()?)?;
    }
    Ok(response)
}
