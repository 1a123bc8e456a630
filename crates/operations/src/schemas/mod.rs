//! Changes to the subjects of a schema registry.
//!
//! | To do this | use |
//! |---|---|
//! | add a version to a subject, or check whether it fits | [`register`] |
//! | delete a subject or a version | [`delete`] |
//! | set a subject's compatibility level | [`level`] |
//!
//! A user may have the right to a change without the right to the reads that would predict its result.
//! Such a plan says what it has left unchecked, and the registry decides when it runs.

pub mod delete;
pub mod level;
pub mod register;

use ottla_formats::schemas::client::segment;
use ottla_formats::schemas::{RegistryClient, RegistryError};
use serde_json::Value;

/// Why a subject cannot be changed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A call has failed, and has changed nothing.
    #[error("{0}")]
    Registry(#[from] RegistryError),
    /// The registry has not responded to a change, or has failed during it, but may have made it.
    #[error("The schema registry has not confirmed the change, but may have made it: {0}.")]
    Unconfirmed(RegistryError),
    /// The subject has no versions. A misspelt one would take any schema, and any level.
    #[error("The subject {0} has no versions.")]
    NoVersions(String),
    /// The subject lacks this version.
    #[error("The subject {subject} has no version {version}.")]
    NoSuchVersion { subject: String, version: i32 },
    /// The subject's mode allows no change.
    #[error("The subject {subject} is in mode {mode}.")]
    ReadOnly { subject: String, mode: String },
    /// The registry cannot read the schema.
    #[error("{0}")]
    Invalid(String),
    /// The subject's level refuses the schema.
    #[error("The schema is not compatible with {subject}:\n  {}", reasons.join("\n  "))]
    Incompatible { subject: String, reasons: Vec<String> },
    /// Another schema needs the version that is to be deleted. Its subject is known if the user may read it.
    #[error(
        "Version {version} of {subject} cannot be deleted, because the schema with the id {id}{} \
         refers to it.",
        referrer.as_ref().map_or(String::new(), |it| format!(" in the subject {it}"))
    )]
    Referenced { subject: String, version: i32, id: i32, referrer: Option<String> },
}

impl Error {
    fn of_change(error: RegistryError) -> Self {
        match error {
            RegistryError::Unavailable(_) | RegistryError::Refused { status: 500.., .. } => {
                Self::Unconfirmed(error)
            }
            _ => error.into(),
        }
    }
}

/// Returns the versions of a subject, which are none if it does not exist.
fn versions(registry: &RegistryClient<'_>, subject: &str) -> Result<Vec<i32>, RegistryError> {
    match registry.versions(subject) {
        Err(error) if error.is_missing() => Ok(Vec::new()),
        versions => versions,
    }
}

/// Returns an error if the subject is read-only. Only a preview needs this, because the registry refuses the change
/// itself. Not every registry has modes, or shows them to every user, so errors are ignored.
pub fn require_writable(registry: &RegistryClient<'_>, subject: &str) -> Result<(), Error> {
    let found = registry.get::<Value>(&format!("/mode/{}?defaultToGlobal=true", segment(subject)?));
    match found.unwrap_or_default()["mode"].as_str() {
        Some(mode @ ("READONLY" | "READONLY_OVERRIDE")) => {
            Err(Error::ReadOnly { subject: subject.to_owned(), mode: mode.to_owned() })
        }
        _ => Ok(()),
    }
}

/// Returns an error unless the subject has versions.
pub fn require_versions(registry: &RegistryClient<'_>, subject: &str) -> Result<(), Error> {
    match versions(registry, subject)?.is_empty() {
        true => Err(Error::NoVersions(subject.to_owned())),
        false => Ok(()),
    }
}
