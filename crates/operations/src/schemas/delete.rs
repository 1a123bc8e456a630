//! Deletes a subject, or one of its versions.

use ottla_formats::schemas::client::{malformed, segment};
use ottla_formats::schemas::{RegistryClient, RegistryError, SchemaId, SchemaVersion};

use super::Error;

/// The versions of a subject that are to be deleted.
#[derive(Clone, Copy, Debug)]
pub enum Versions {
    /// The subject is deleted with all its versions.
    All,
    /// The version that is the latest when the plan is made is deleted.
    Latest,
    /// The version with this number is deleted.
    One(i32),
}

/// What a deletion is to do.
#[derive(Clone, Copy, Debug)]
pub struct Deletion<'d> {
    /// The name of the subject.
    pub subject: &'d str,
    /// Its versions to delete.
    pub versions: Versions,
    /// True if the schemas can no longer be found by their ids afterwards.
    pub is_permanent: bool,
    /// True if it is no error that the subject or version does not exist.
    pub if_exists: bool,
}

/// A deletion that nothing is known to prevent.
#[derive(Debug)]
pub struct Plan {
    /// The only version to delete, or `None` for the whole subject.
    pub version: Option<i32>,
    /// The versions that will be deleted, or `None` if the user may not list them.
    pub versions: Option<Vec<i32>>,
    /// Why the plan could not check everything.
    pub unchecked: Option<RegistryError>,
    subject: String,
    is_permanent: bool,
    if_exists: bool,
}

/// What a run has done.
#[derive(Debug)]
pub enum Outcome {
    /// There was nothing to delete.
    Missing,
    /// The deletion is complete.
    Deleted,
    /// The versions are hidden, but their permanent deletion has failed.
    NotPermanently(Error),
}

impl Plan {
    /// Finds the versions, and refuses one that another schema refers to.
    pub fn new(registry: &RegistryClient<'_>, deletion: Deletion<'_>) -> Result<Self, Error> {
        let Deletion { subject, is_permanent, if_exists, .. } = deletion;
        let subject = subject.to_owned();
        let mut plan = Self {
            version: None,
            versions: None,
            unchecked: None,
            subject,
            is_permanent,
            if_exists,
        };
        match plan.find_versions(registry, deletion.versions) {
            Err(Error::Registry(error)) if if_exists && error.is_missing() => {
                plan.versions = Some(Vec::new())
            }
            Err(Error::NoSuchVersion { .. }) if if_exists => plan.versions = Some(Vec::new()),
            found => found?,
        }
        match plan.require_unreferenced(registry) {
            Err(Error::Registry(error)) => plan.unchecked = Some(error),
            checked => checked?,
        }
        Ok(plan)
    }

    fn find_versions(
        &mut self,
        registry: &RegistryClient<'_>,
        wanted: Versions,
    ) -> Result<(), Error> {
        // Both steps of a permanent deletion must mean the same version.
        self.version = match wanted {
            Versions::All => None,
            Versions::Latest => {
                Some(registry.version(&self.subject, None)?.version.ok_or_else(malformed)?)
            }
            Versions::One(number) => Some(number),
        };
        let all: Vec<i32> = match registry.get(&self.path("")?) {
            Err(error @ RegistryError::Refused { status: 403, .. }) => {
                self.unchecked = Some(error);
                return Ok(());
            }
            all => all?,
        };
        if let Some(version) = self.version.filter(|it| !all.contains(it)) {
            return Err(Error::NoSuchVersion { subject: self.subject.clone(), version });
        }
        self.versions = Some(self.version.map_or(all, |it| vec![it]));
        Ok(())
    }

    /// A permanent deletion also concerns versions that are only hidden so far.
    fn path(&self, rest: &str) -> Result<String, RegistryError> {
        let query = if self.is_permanent { "?deleted=true" } else { "" };
        Ok(format!("/subjects/{}/versions{rest}{query}", segment(&self.subject)?))
    }

    fn require_unreferenced(&self, registry: &RegistryClient<'_>) -> Result<(), Error> {
        // A version can refer to an earlier one, and they may go together.
        let mut own_ids = Vec::new();
        let mut later = Vec::new();
        for &version in self.versions.iter().flatten().rev() {
            let ids: Vec<i32> = registry.get(&self.path(&format!("/{version}/referencedby"))?)?;
            for number in later.extract_if(.., |_| !ids.is_empty()) {
                own_ids
                    .extend(registry.get::<SchemaVersion>(&self.path(&format!("/{number}"))?)?.id);
            }
            if let Some(&id) = ids.iter().find(|id| !own_ids.contains(*id)) {
                let found = registry.by_id(SchemaId::Number(id), Some(&self.subject));
                let (subject, referrer) =
                    (self.subject.clone(), found.ok().and_then(|it| it.subject));
                return Err(Error::Referenced { subject, version, id, referrer });
            }
            later.push(version);
        }
        Ok(())
    }

    /// Returns a sentence for each change.
    pub fn steps(&self) -> Vec<String> {
        let subject = &self.subject;
        let what = match (self.version, self.versions.as_deref()) {
            (_, Some([])) => return Vec::new(),
            (Some(version), _) => format!("version {version} of the subject {subject}"),
            (None, Some([_])) => format!("the subject {subject} with its 1 version"),
            (None, Some(all)) => format!("the subject {subject} with its {} versions", all.len()),
            (None, None) => format!("the subject {subject}"),
        };
        vec![match self.is_permanent {
            true => {
                format!("Permanently delete {what}. Records that use it may become unreadable.")
            }
            false => format!("Delete {what}. Records that use it can still be read."),
        }]
    }

    /// Deletes the versions.
    pub fn run(self, registry: &RegistryClient<'_>) -> Result<Outcome, Error> {
        if self.versions.is_some_and(|all| all.is_empty()) && self.if_exists {
            return Ok(Outcome::Missing);
        }
        // A registry accepts a permanent deletion only after a soft one.
        let mut result = registry.delete(&self.subject, self.version);
        if self.is_permanent && result.as_ref().err().is_none_or(RegistryError::is_missing) {
            match registry.delete_permanently(&self.subject, self.version) {
                Err(error) if result.is_ok() => {
                    return Ok(Outcome::NotPermanently(Error::of_change(error)));
                }
                second => result = second,
            }
        }
        match result {
            Ok(()) => Ok(Outcome::Deleted),
            Err(error) if self.if_exists && error.is_missing() => Ok(Outcome::Missing),
            Err(error) => Err(Error::of_change(error)),
        }
    }
}
