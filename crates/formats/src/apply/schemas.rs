//! Finds a folder's schemas in another registry, and registers those that it lacks.
//!
//! That registry chooses its own version numbers and ids, so references and records must follow them.

use ottla_registry::{Draft, DraftVersion};
use ottla_schemas::limits::MAX_DEPTH;
use ottla_types::{Sort as _, SortedMap, SortedSet};
use serde::Deserialize as _;
use serde_json::Value;

use super::{Action, Cluster, Difference, Obstacle, Step};
use crate::folder::SchemaIds;
use crate::schemas::client::{context_of, invalid, malformed, segment};
use crate::schemas::subject_reader::is_not_found;
use crate::schemas::{RegistryClient, RegistryError, SchemaId, SchemaVersion};

/// A subject and a version number of the folder.
type Key = (String, i32);

/// Where the other registry has a schema.
#[derive(Clone, Copy)]
struct Placement {
    version: i32,
    id: i32,
    guid: Option<uuid::Uuid>,
}

/// The folder's schemas, and where they are in the other registry.
pub struct SchemaPlan {
    /// The copy of that registry, after all steps.
    pub registry: Draft,
    versions: SortedMap<Key, DraftVersion>,
    placements: SortedMap<Key, Placement>,
    /// The versions to register, in the order of their steps.
    missing: Vec<Key>,
}

impl SchemaPlan {
    /// Carries out the steps on a copy of the registry, and adds them or their obstacles to the lists.
    pub(super) fn new(
        folder: &Draft,
        cluster: &Cluster,
        steps: &mut Vec<Step>,
        obstacles: &mut Vec<Obstacle>,
    ) -> Self {
        let versions =
            folder.versions().into_iter().map(|it| ((it.subject.clone(), it.number), it));
        let (placements, missing) = Default::default();
        let registry = cluster.registry.clone();
        let mut plan = Self { registry, versions: versions.collect(), placements, missing };
        let mut keys = Vec::from_iter(plan.versions.keys().cloned());
        let client = RegistryClient::of_draft(&plan.registry);
        let subjects = SortedSet::from_iter(keys.iter().map(|(subject, _)| subject));
        for subject in subjects.into_iter().filter(|it| folder.has_subject(it)) {
            let from = match cluster.hides_default_level {
                true => plan.registry.given_level(subject),
                false => client.compatibility(subject).ok(),
            };
            if let Some(to) = folder.given_level(subject)
                && from.as_ref() != Some(&to)
            {
                if let Err(error) = client.set_compatibility(subject, &to) {
                    obstacles.push(refusal(subject, "compatibility level", error));
                    continue;
                }
                let action = Action::SetCompatibility { subject: subject.clone(), from, to };
                steps.push(Step { action, risk: None });
            }
        }
        drop(client);
        // In this order, a registry that was loaded from an earlier export can keep the export's ids.
        keys.order_by_key(|key| plan.versions[key].id);
        let mut seen = SortedSet::new();
        keys.iter().for_each(|key| plan.find(key, &mut seen, 0));
        // Registering an old version after a newer one would make it the subject's latest.
        let mut settled = SortedSet::new();
        let mut newest_found = None;
        for (key, version) in plan.versions.iter().rev() {
            if plan.placements.contains_key(key) && !version.is_deleted {
                newest_found = Some(&key.0);
            }
            if version.is_deleted || newest_found == Some(&key.0) {
                settled.insert(key.clone());
            }
        }
        keys.iter().for_each(|key| plan.add(key, &mut settled, obstacles, 0));
        steps.extend(plan.missing.iter().map(|key| {
            let (subject, version) = (key.0.clone(), plan.placements[key].version);
            Step { action: Action::RegisterSchema { subject, version }, risk: None }
        }));
        plan
    }

    /// Carries out the schema steps among `steps` on the real registry, and calls `done` after each.
    ///
    /// A follower of a registry passes a registration on to its leader, and learns of it a moment later.
    /// `pause` gets the number of look-ups that have failed for that reason. It waits, or returns false to give up.
    pub fn carry_out(
        &mut self,
        steps: &[Step],
        registry: &RegistryClient<'_>,
        pause: &dyn Fn(u32) -> bool,
        done: &mut dyn FnMut(&Step),
    ) -> Result<(), RegistryError> {
        let mut missing = self.missing.iter();
        // Apicurio takes a subject's level only after its first version.
        let mut postponed = SortedMap::new();
        for step in steps {
            match &step.action {
                Action::SetCompatibility { subject, to, .. } => {
                    match registry.set_compatibility(subject, to) {
                        Ok(()) => done(step),
                        Err(error)
                            if is_not_found(&error)
                                && self.missing.iter().any(|key| key.0 == *subject) =>
                        {
                            postponed.insert(subject, (step, to));
                        }
                        Err(error) => return Err(error),
                    }
                }
                Action::RegisterSchema { subject, .. } => {
                    let key = missing.next().ok_or_else(malformed)?;
                    let placement = self.register(key, registry, pause)?;
                    self.placements.insert(key.clone(), placement);
                    let version = placement.version;
                    let action = Action::RegisterSchema { subject: subject.clone(), version };
                    done(&Step { action, risk: None });
                    if let Some((step, level)) = postponed.remove(&subject) {
                        registry.set_compatibility(subject, level)?;
                        done(step);
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns the ids that the folder's records must have in the other registry.
    pub fn ids(&self) -> SchemaIds {
        let mut ids = SchemaIds::new();
        // Each context counts its own ids, and records use those of the default context first.
        let mut versions = Vec::from_iter(&self.versions);
        versions.order_by_key(|(key, _)| {
            (!context_of(&key.0).is_empty(), !self.placements.contains_key(*key))
        });
        for (key, version) in versions {
            let placement = self.placements.get(key);
            let number = placement.map(|it| SchemaId::Number(it.id));
            let guid = placement.and_then(|it| it.guid).map(SchemaId::Guid);
            ids.entry(SchemaId::Number(version.id)).or_insert(number);
            ids.entry(SchemaId::Guid(version.guid)).or_insert(guid.or(number));
        }
        ids.retain(|old, new| *new != Some(*old));
        ids
    }

    /// Returns true if, after the steps, a subject has the folder's latest schema as its latest, and
    /// has the ids that the folder pins. A subject that the folder lacks must not exist.
    pub fn matches(&self, subject: &str) -> bool {
        let own = self.versions.range((subject.to_owned(), 0)..=(subject.to_owned(), i32::MAX));
        let mut latest = None;
        for (key, version) in own.filter(|(_, version)| !version.is_deleted) {
            let Some(placement) = self.placements.get(key) else { return false };
            if version.is_pinned && placement.id != version.id {
                return false;
            }
            latest = Some(placement.version);
        }
        latest == self.registry.latest_number(subject)
    }

    /// Returns the subjects that have newer versions than the folder's latest, after the steps.
    pub(super) fn newer_versions(&self) -> Vec<Difference> {
        let live = self.versions.iter().filter(|(_, version)| !version.is_deleted);
        let latest = SortedMap::from_iter(live.map(|(key, _)| (&key.0, key)));
        let client = RegistryClient::of_draft(&self.registry);
        let difference = |key: &Key| {
            let version = self.placements.get(key)?.version;
            let mut newer = client.versions(&key.0).ok()?;
            newer.retain(|it| *it > version);
            let subject = key.0.clone();
            (!newer.is_empty()).then_some(Difference::Versions { subject, version, newer })
        };
        latest.into_values().filter_map(difference).collect()
    }

    /// Looks a version up in the copy, after those that it refers to.
    fn find(&mut self, key: &Key, seen: &mut SortedSet<Key>, depth: usize) {
        if depth > MAX_DEPTH || !self.versions.contains_key(key) || !seen.insert(key.clone()) {
            return;
        }
        for reference in self.versions[key].references.clone() {
            self.find(&reference, seen, depth + 1);
        }
        let found = self.look_up(key, &RegistryClient::of_draft(&self.registry));
        self.placements.extend(found.ok().map(|placement| (key.clone(), placement)));
    }

    /// Registers a version in the copy, after its subject's earlier versions and those that it refers to.
    fn add(
        &mut self,
        key: &Key,
        settled: &mut SortedSet<Key>,
        obstacles: &mut Vec<Obstacle>,
        depth: usize,
    ) {
        if depth > MAX_DEPTH || !self.versions.contains_key(key) || !settled.insert(key.clone()) {
            return;
        }
        let known_obstacles = obstacles.len();
        let earlier = self.versions.range((key.0.clone(), 0)..key.clone()).map(|(key, _)| key);
        let needed =
            earlier.chain(&self.versions[key].references).filter(|it| !settled.contains(*it));
        for other in Vec::from_iter(needed.cloned()) {
            self.add(&other, settled, obstacles, depth + 1);
        }
        let version = &self.versions[key];
        if version.is_pinned && context_of(&key.0).is_empty() {
            self.registry.reserve_ids(version.id - 1);
        }
        let client = RegistryClient::of_draft(&self.registry);
        let before = self.registry.latest_number(&key.0);
        let registered = self.register(key, &client, &|_| false);
        drop(client);
        match registered {
            Ok(placement) => {
                self.placements.insert(key.clone(), placement);
                if Some(placement.version) > before {
                    self.missing.push(key.clone());
                }
            }
            // The obstacle of a shared type is named once, and not for each subject that uses it.
            Err(RegistryError::Invalid(_)) if known_obstacles > 0 && self.request(key).is_err() => {
            }
            Err(error) => obstacles.push(refusal(&key.0, "schema", error)),
        }
    }

    fn register(
        &self,
        key: &Key,
        registry: &RegistryClient<'_>,
        pause: &dyn Fn(u32) -> bool,
    ) -> Result<Placement, RegistryError> {
        let request = self.request(key)?;
        if !request["ruleSet"].is_null() {
            return Err(invalid(
                "it has a ruleSet, which not every registry stores. Register it yourself",
            ));
        }
        registry.post(&format!("/subjects/{}/versions", segment(&key.0)?), &request)?;
        // Only a look-up tells the version, which references need.
        let mut failures = 0;
        loop {
            failures += 1;
            match self.look_up(key, registry) {
                Err(error) if is_not_found(&error) && pause(failures) => {}
                found => return found,
            }
        }
    }

    fn look_up(
        &self,
        key: &Key,
        registry: &RegistryClient<'_>,
    ) -> Result<Placement, RegistryError> {
        let query = if self.versions[key].is_deleted { "?deleted=true" } else { "" };
        let path = format!("/subjects/{}{query}", segment(&key.0)?);
        let found = registry.post(&path, &self.request(key)?)?;
        let found = SchemaVersion::deserialize(found).map_err(|_| malformed())?;
        // A registry also searches the subjects of this name in other contexts.
        if !context_of(found.subject.as_deref().unwrap_or_default()).is_empty()
            && context_of(&key.0).is_empty()
        {
            return Err(invalid("only another context has it"));
        }
        let (version, id) = found.version.zip(found.id).ok_or_else(malformed)?;
        Ok(Placement { version, id, guid: found.guid.and_then(|it| it.parse().ok()) })
    }

    /// Returns the body of a request for a version, with the other registry's numbers in its references.
    fn request(&self, key: &Key) -> Result<Value, RegistryError> {
        let version = &self.versions[key];
        let mut request = version.request.clone();
        for (index, reference) in version.references.iter().enumerate() {
            let (subject, number) = reference;
            let placement = self.placements.get(reference).ok_or_else(|| {
                invalid(&format!(
                    "it refers to version {number} of {subject}, which cannot be registered"
                ))
            })?;
            request["references"][index]["version"] = placement.version.into();
        }
        Ok(request)
    }
}

fn refusal(subject: &str, what: &str, error: RegistryError) -> Obstacle {
    Obstacle::Schema(match error {
        RegistryError::Refused { message: reason, .. } | RegistryError::Invalid(reason) => {
            format!("Subject {subject} refuses its {what}: {}", reason.trim_end_matches('.'))
        }
        error => error.to_string(),
    })
}
