//! Whole lists of subjects and versions. Registries cut their lists, and do not say so.

use ottla_schemas::Format;
use ottla_types::{SortedMap, SortedSet};
use serde_json::Value;

use super::client::{APICURIO_ARTIFACTS, malformed, parse};
use super::{RegistryClient, RegistryError};

/// The lowest limit that a known registry has by default.
const PAGE: usize = 1000;
/// Beyond so many subjects, no further page is read.
const MAX_SUBJECTS: usize = 1_000_000;
/// Of all pages of versions, which are in memory together.
const MAX_LISTED_BYTES: usize = 16 << 20;

/// The versions of each subject, as the registry has described them.
pub type Versions = SortedMap<String, Vec<Value>>;

pub struct SubjectList {
    /// In the registry's order.
    pub names: Vec<String>,
    /// If the list may lack some.
    pub warning: Option<String>,
}

/// Reads much from a registry, and waits for one that throttles.
pub struct Listing<'l> {
    pub registry: &'l RegistryClient<'l>,
    pub is_stopping: &'l dyn Fn() -> bool,
}

impl Listing<'_> {
    /// The responses in the order of the paths. Several requests are on their way at a time.
    pub fn get_each(&self, paths: &[String]) -> Vec<Result<Value, RegistryError>> {
        let bodies = self.registry.get_each(paths, self.is_stopping);
        bodies.into_iter().map(|body| parse(&body?)).collect()
    }

    pub fn get(&self, path: &str) -> Result<Value, RegistryError> {
        parse(&self.body(path)?)
    }

    fn body(&self, path: &str) -> Result<Vec<u8>, RegistryError> {
        self.registry.get_each(&[path.to_owned()], self.is_stopping).pop().ok_or_else(malformed)?
    }

    pub fn subjects(&self, with_deleted: bool) -> Result<SubjectList, RegistryError> {
        let path = if with_deleted { "/subjects?deleted=true" } else { "/subjects" };
        let mut names: Vec<String> = parse(&self.body(path)?)?;
        let mut known = SortedSet::from_iter(names.iter().cloned());
        let mut may_have_more = names.len() >= PAGE;
        while may_have_more && names.len() < MAX_SUBJECTS {
            let offset = names.len();
            let page: Vec<String> =
                match self.body(&format!("/subjects?deleted={with_deleted}&offset={offset}")) {
                    Err(error) if !error.is_outage() => break,
                    body => parse(&body?)?,
                };
            may_have_more = !page.is_empty();
            names.extend(page.into_iter().filter(|name| known.insert(name.clone())));
            if names.len() == offset {
                // The end, or a registry that ignores the offset. Its limit would be a round number.
                may_have_more &= offset.is_multiple_of(PAGE);
                break;
            }
        }
        if names.len() <= PAGE
            && let Some(more) = self.subjects_of_apicurio()
        {
            names.extend(more.into_iter().filter(|name| known.insert(name.clone())));
            may_have_more = false;
        }
        let warning = may_have_more.then(|| {
            format!("the registry lists exactly {} subjects and no further page, so some may be missing", names.len())
        });
        Ok(SubjectList { names, warning })
    }

    /// Apicurio 2 lists only the subjects among its first 1,000 artifacts, except in its own API.
    /// Empty if it has no more than those.
    fn subjects_of_apicurio(&self) -> Option<Vec<String>> {
        if !self.registry.is_apicurio() {
            return None;
        }
        let found = self.get(&format!("{APICURIO_ARTIFACTS}?limit={MAX_SUBJECTS}")).ok()?;
        let artifacts = found["artifacts"].as_array().filter(|all| found["count"] == all.len())?;
        if artifacts.len() <= PAGE {
            return Some(Vec::new());
        }
        let schemas = artifacts
            .iter()
            .filter(|artifact| artifact["type"].as_str().and_then(Format::from_name).is_some());
        schemas.map(|artifact| artifact["id"].as_str().map(str::to_owned)).collect()
    }

    /// The versions that `GET /schemas` has for this query. `None` unless that list is certain to be
    /// whole and right; the caller then asks for each subject.
    pub fn versions(&self, query: &str) -> Option<Versions> {
        let mut all: Vec<Value> = Vec::new();
        let mut bytes = 0;
        loop {
            // Pages overlap by one version. That shows an ignored offset, and a list that has shifted.
            let offset = all.len().saturating_sub(1);
            let path =
                format!("/schemas?subjectPrefix=%3A*%3A&{query}&offset={offset}&limit={PAGE}");
            let body = self.body(&path).ok()?;
            bytes += body.len();
            if bytes > MAX_LISTED_BYTES {
                return None;
            }
            let page: Vec<Value> = parse(&body).ok()?;
            // Only this field can be relied on: Karapace, which lacks it, inverts the parameter.
            let tells_deletions = page.iter().all(|version| version["deleted"].is_boolean());
            if !tells_deletions || all.pop().is_some_and(|last| page.first() != Some(&last)) {
                return None;
            }
            let is_last = page.len() <= 1;
            all.extend(page);
            if is_last {
                break;
            }
        }
        let mut versions = Versions::new();
        for version in all {
            versions.entry(version["subject"].as_str()?.to_owned()).or_default().push(version);
        }
        Some(versions)
    }
}
