//! Adds a schema to a subject, with the schemas that it refers to, or checks whether it fits.

use ottla_formats::schemas::{Registration, RegistryClient, RegistryError};

use super::{Error, versions};

/// Returns why a schema does not fit its subject, or `None` if it does. That is more than the registry
/// would refuse: no value may change its meaning either. Unless the subject `may_be_new`, it must have
/// versions.
pub fn check(
    registry: &RegistryClient<'_>,
    schema: &Registration,
    may_be_new: bool,
) -> Result<Option<Vec<String>>, Error> {
    if let Some(reasons) = schema.incompatibilities(registry)? {
        return Ok(Some(reasons));
    }
    let versions = versions(registry, &schema.subject)?;
    if versions.is_empty() && !may_be_new {
        return Err(Error::NoVersions(schema.subject.clone()));
    }
    Ok(schema.changed_meanings(registry, &versions)?)
}

/// A schema that will be registered.
pub struct Plan {
    /// The schema, its subject and its references.
    pub schema: Registration,
    /// The subjects that get a new version.
    pub changed_subjects: Vec<String>,
    /// The values that would change their meaning. The registry accepts those.
    pub changed_meanings: Vec<String>,
    /// Why the plan could not check everything.
    pub unchecked: Option<RegistryError>,
    /// The version that has this schema already.
    version: Option<i32>,
    /// The subject's versions, if they were needed and are known.
    versions: Option<Vec<i32>>,
}

/// What a run has done.
#[derive(Debug)]
pub struct Outcome {
    /// The id of the schema.
    pub id: i64,
    /// Its version in the subject, if the registry tells it.
    pub version: Option<i32>,
    /// Whether that version is new, if the registry tells it.
    pub is_added: Option<bool>,
}

impl Plan {
    /// Finds out what the registry lacks, and whether it would take that.
    pub fn new(registry: &RegistryClient<'_>, schema: Registration) -> Result<Self, Error> {
        let mut plan = Self {
            changed_subjects: schema.subjects(),
            schema,
            changed_meanings: Vec::new(),
            unchecked: None,
            version: None,
            versions: None,
        };
        match plan.compare(registry) {
            Err(Error::Registry(error)) if may_leave_unchecked(&error) => {
                plan.unchecked = Some(error)
            }
            compared => compared?,
        }
        Ok(plan)
    }

    fn compare(&mut self, registry: &RegistryClient<'_>) -> Result<(), Error> {
        let Self { schema, changed_subjects, .. } = self;
        let found = schema.registered_versions(registry)?;
        let mut each = found.iter();
        changed_subjects.retain(|_| each.next().is_some_and(Option::is_none));
        self.version = found.last().copied().flatten();
        if self.version.is_some() {
            return Ok(());
        }
        if let Some(reasons) = schema.incompatibilities(registry)? {
            return Err(match &reasons[..] {
                [only] if only.starts_with("Invalid schema") => Error::Invalid(only.clone()),
                _ => Error::Incompatible { subject: schema.subject.clone(), reasons },
            });
        }
        let versions = self.versions.insert(versions(registry, &schema.subject)?);
        self.changed_meanings = schema.changed_meanings(registry, versions)?.unwrap_or_default();
        Ok(())
    }

    /// Returns a sentence for each change.
    pub fn steps(&self) -> Vec<String> {
        let steps = self.changed_subjects.iter().map(|subject| {
            let what = if *subject == self.schema.subject { "the schema" } else { "a reference" };
            format!("Register {what} as a new version of the subject {subject}.")
        });
        steps.collect()
    }

    /// Registers the references and then the schema. What the registry has already stays as it is.
    pub fn run(self, registry: &RegistryClient<'_>) -> Result<Outcome, Error> {
        let id = self.schema.register(registry).map_err(Error::of_change)?;
        if self.version.is_some() {
            return Ok(Outcome { id, version: self.version, is_added: Some(false) });
        }
        let version = self.schema.registered_versions(registry).ok().and_then(|mut it| it.pop()?);
        let is_added = self.versions.zip(version).map(|(before, it)| !before.contains(&it));
        Ok(Outcome { id, version, is_added })
    }
}

/// An outage would also stop the run, and so would a schema that the registry calls invalid.
fn may_leave_unchecked(error: &RegistryError) -> bool {
    !error.is_outage() && !matches!(error, RegistryError::Refused { status: 422, .. })
}
