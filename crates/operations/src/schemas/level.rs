//! Sets the compatibility level of a subject.

use ottla_formats::schemas::RegistryClient;

use super::{Error, require_versions};

/// A change of a subject's level.
#[derive(Debug)]
pub struct Plan {
    /// The name of the subject.
    pub subject: String,
    /// The level that applies now, if the registry tells it.
    pub old: Option<String>,
    /// The new level, such as `FULL`.
    pub new: String,
}

impl Plan {
    /// Looks up the present level. Unless the subject `may_be_new`, it must have versions.
    pub fn new(
        registry: &RegistryClient<'_>,
        subject: &str,
        level: &str,
        may_be_new: bool,
    ) -> Result<Self, Error> {
        if !may_be_new {
            require_versions(registry, subject)?;
        }
        let old = match registry.compatibility(subject) {
            Err(error) if error.is_outage() => return Err(error.into()),
            old => old.ok(),
        };
        Ok(Self { subject: subject.to_owned(), old, new: level.to_ascii_uppercase() })
    }

    /// Returns a sentence for each change.
    pub fn steps(&self) -> Vec<String> {
        let Self { subject, old, new } = self;
        let old = old.as_ref().map_or(String::new(), |old| format!(" It is {old} now."));
        vec![format!("Set the compatibility level of the subject {subject} to {new}.{old}")]
    }

    /// Sets the level.
    pub fn run(self, registry: &RegistryClient<'_>) -> Result<(), Error> {
        registry.set_compatibility(&self.subject, &self.new).map_err(Error::of_change)
    }
}
