//! Reads complete lists of subjects and versions. Registries truncate long lists without saying so.

use ottla_schemas::Format;
use ottla_types::{SortedMap, SortedSet};
use serde_json::Value;

use super::client::{APICURIO_ARTIFACTS, malformed, parse};
use super::{RegistryClient, RegistryError};

/// The size of a page. It is the lowest default limit of any known registry.
const PAGE: usize = 1000;
/// No further page is read after this many subjects.
const MAX_SUBJECTS: usize = 1_000_000;
/// The limit for all pages of versions together, because they are all held in memory.
const MAX_LISTED_BYTES: usize = 16 << 20;

/// The versions of each subject, as the JSON objects that the registry returned.
pub type Versions = SortedMap<String, Vec<Value>>;

/// The subjects of a registry.
pub struct SubjectList {
    /// The names of the subjects, in the order in which the registry listed them.
    pub names: Vec<String>,
    /// A warning for the user if the list may be incomplete.
    pub warning: Option<String>,
}

/// Sends many read requests to a registry, and waits if the registry throttles them.
pub struct Listing<'l> {
    /// The client that sends the requests.
    pub registry: &'l RegistryClient<'l>,
    /// This function returns true once the user has interrupted the command, which ends any waiting.
    pub is_stopping: &'l dyn Fn() -> bool,
}

impl Listing<'_> {
    /// Requests each path, and returns the responses in the same order. Several requests are in flight at a time.
    pub fn get_each(&self, paths: &[String]) -> Vec<Result<Value, RegistryError>> {
        let bodies = self.registry.get_each(paths, self.is_stopping);
        bodies.into_iter().map(|body| parse(&body?)).collect()
    }

    /// Requests one path, and returns the response as JSON.
    pub fn get(&self, path: &str) -> Result<Value, RegistryError> {
        parse(&self.body(path)?)
    }

    fn body(&self, path: &str) -> Result<Vec<u8>, RegistryError> {
        self.registry.get_each(&[path.to_owned()], self.is_stopping).pop().ok_or_else(malformed)?
    }

    /// Lists all subjects, page by page. `with_deleted` includes the soft-deleted ones.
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
                // Either the list has ended, or the registry ignores `offset`. In the second case,
                // the list was probably truncated if its length is a round number.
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

    /// Lists the subjects through Apicurio's native API, because Apicurio 2 otherwise lists only those among
    /// its first 1,000 artifacts. The result is empty if there are no more artifacts than that.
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

    /// Lists the versions that `GET /schemas` returns for this query. Returns `None` unless that list is
    /// certain to be complete and correct. The caller must then request each subject separately.
    pub fn versions(&self, query: &str) -> Option<Versions> {
        let mut all: Vec<Value> = Vec::new();
        let mut bytes = 0;
        loop {
            // Pages overlap by one version, which reveals an ignored `offset` or a list that has shifted.
            let offset = all.len().saturating_sub(1);
            let path =
                format!("/schemas?subjectPrefix=%3A*%3A&{query}&offset={offset}&limit={PAGE}");
            let body = self.body(&path).ok()?;
            bytes += body.len();
            if bytes > MAX_LISTED_BYTES {
                return None;
            }
            let page: Vec<Value> = parse(&body).ok()?;
            // Only the field `deleted` is reliable. Karapace omits it, and inverts the parameter `deleted`.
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
