//! Subjects, ids and settings, as replayed from the records. No schema is parsed for that. `[P]`

use std::ops::Deref;
use std::sync::Arc;

use ottla_types::{SortedMap, SortedSet};
use uuid::Uuid;

use crate::content::size_of_fields;
use crate::record::{Config, Entry, Record};
use crate::subject::{context_of, has_prefix, is_context, qualify};

/// About what the maps need for a version or a setting, in bytes.
const ENTRY_BYTES: usize = 400;

/// A version of a subject.
#[derive(Clone, Debug, PartialEq)]
pub struct Version {
    pub subject: Arc<str>,
    pub number: i32,
    /// Of its record, in milliseconds since the epoch.
    pub timestamp: i64,
    pub entry: Entry,
}

impl Deref for Version {
    type Target = Entry;

    fn deref(&self) -> &Entry {
        &self.entry
    }
}

impl Version {
    pub fn context(&self) -> &str {
        context_of(&self.subject)
    }

    /// The record that replaces or removes it.
    pub fn record(&self, entry: Option<Entry>) -> Record {
        Record::Schema(self.subject.to_string(), self.number, entry)
    }
}

/// Subjects and version numbers by some key.
type Index<K> = SortedSet<(K, Arc<str>, i32)>;

/// The highest id of a context.
#[derive(Clone, Copy, Debug, Default)]
struct HighestId {
    seen: i32,
    /// By a [`Record::HighestId`].
    kept: i32,
}

#[derive(Clone, Debug, Default)]
pub struct State {
    pub cluster_id: String,
    /// Each has at least one version, and they are sorted.
    pub subjects: SortedMap<Arc<str>, Vec<Version>>,
    pub configs: SortedMap<String, Config>,
    pub modes: SortedMap<String, String>,
    /// Without the default one.
    pub contexts: SortedSet<String>,
    /// About the memory of all, in bytes.
    pub size: usize,
    by_id: Index<i32>,
    by_guid: Index<Uuid>,
    by_reference: Index<(String, i32)>,
    highest_ids: SortedMap<String, HighestId>,
}

impl State {
    /// An empty state that gives out none of the ids of this one.
    pub fn emptied(&self) -> Self {
        let mut highest_ids = self.highest_ids.clone();
        highest_ids.values_mut().for_each(|highest| highest.kept = 0);
        Self { highest_ids, cluster_id: self.cluster_id.clone(), ..Self::default() }
    }

    pub fn apply(&mut self, record: Record, timestamp: i64) {
        match record {
            Record::Schema(subject, number, entry) => {
                self.remove(&subject, number);
                if let Some(entry) = entry {
                    self.insert(Version { subject: subject.into(), number, timestamp, entry });
                }
            }
            Record::DeleteSubject(subject, Some(last)) => {
                let versions = self.subjects.get_mut(&*subject).into_iter().flatten();
                versions.filter(|it| it.number <= last).for_each(|it| it.entry.is_deleted = true);
            }
            Record::Clear(scope, true) => {
                let deleted = self.in_scope(&scope).into_iter().filter(|it| it.is_deleted);
                for version in Vec::from_iter(deleted.cloned()) {
                    self.remove(&version.subject, version.number);
                }
            }
            Record::Config(scope, config) => {
                let size = |config: &Config| ENTRY_BYTES + scope.len() + size_of_fields(config);
                self.size += config.as_ref().map_or(0, size);
                self.size -= self.configs.remove(&scope).as_ref().map_or(0, size);
                self.configs.extend(config.map(|config| (scope, config)));
            }
            Record::Mode(scope, mode) => {
                self.size += mode.as_ref().map_or(0, |_| ENTRY_BYTES + scope.len());
                self.size -= self.modes.remove(&scope).map_or(0, |_| ENTRY_BYTES + scope.len());
                self.modes.extend(mode.map(|mode| (scope, mode)));
            }
            Record::Context(name, true) => drop(self.contexts.insert(name)),
            Record::Context(name, false) => drop(self.contexts.remove(&name)),
            Record::HighestId(context, id) => self.raise_highest_id(&context, id).kept = id,
            Record::DeleteSubject(_, None) | Record::Clear(_, false) | Record::Noop => {}
        }
    }

    /// Keeps an id from being given out.
    pub fn reserve_id(&mut self, subject: &str, id: i32) {
        self.raise_highest_id(context_of(subject), id);
    }

    fn raise_highest_id(&mut self, context: &str, id: i32) -> &mut HighestId {
        let highest = self.highest_ids.entry(context.to_owned()).or_insert_with(|| {
            self.size += ENTRY_BYTES + 2 * context.len();
            HighestId::default()
        });
        highest.seen = highest.seen.max(id);
        highest
    }

    fn insert(&mut self, version: Version) {
        self.reserve_id(&version.subject, version.id);
        self.index(&version, true);
        // Most subjects have one version.
        let versions = self.subjects.entry(version.subject.clone());
        let versions = versions.or_insert_with(|| Vec::with_capacity(1));
        versions.insert(versions.partition_point(|it| it.number < version.number), version);
    }

    fn remove(&mut self, subject: &str, number: i32) {
        let Some(versions) = self.subjects.get_mut(subject) else { return };
        let Ok(at) = versions.binary_search_by_key(&number, |it| it.number) else { return };
        let version = versions.remove(at);
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        self.index(&version, false);
    }

    fn index(&mut self, version: &Version, exists: bool) {
        fn set<K: Ord>(index: &mut Index<K>, key: K, version: &Version, exists: bool) -> bool {
            let element = (key, version.subject.clone(), version.number);
            if exists { index.insert(element) } else { index.remove(&element) }
        }
        set(&mut self.by_id, version.id, version, exists);
        set(&mut self.by_guid, version.content.guid, version, exists);
        for reference in &version.content.references {
            let target = (qualify(version.context(), &reference.subject), reference.version);
            set(&mut self.by_reference, target, version, exists);
        }
        let size = ENTRY_BYTES + version.subject.len() + version.content.size();
        self.size = if exists { self.size + size } else { self.size - size };
    }

    /// Also the softly deleted ones.
    pub fn versions(&self, subject: &str) -> &[Version] {
        self.subjects.get(subject).map_or(&[], Vec::as_slice)
    }

    pub fn version(&self, subject: &str, number: i32) -> Option<&Version> {
        let versions = self.versions(subject);
        versions.get(versions.binary_search_by_key(&number, |it| it.number).ok()?)
    }

    /// The last version that is not deleted.
    pub fn latest(&self, subject: &str) -> Option<&Version> {
        self.versions(subject).iter().rfind(|it| !it.is_deleted)
    }

    pub fn in_scope(&self, scope: &str) -> Vec<&Version> {
        match is_context(scope) {
            true => self
                .subjects
                .values()
                .flatten()
                .filter(|it| has_prefix(&it.subject, scope))
                .collect(),
            false => self.versions(scope).iter().collect(),
        }
    }

    fn find<'s, K: Ord + Clone>(
        &'s self,
        index: &'s Index<K>,
        key: K,
    ) -> impl Iterator<Item = &'s Version> {
        let from = index.range((key.clone(), Arc::default(), i32::MIN)..);
        from.take_while(move |it| it.0 == key).filter_map(|it| self.version(&it.1, it.2))
    }

    /// In all contexts.
    pub fn with_id(&self, id: i32) -> impl Iterator<Item = &Version> {
        self.find(&self.by_id, id)
    }

    /// In all contexts.
    pub fn with_guid(&self, guid: Uuid) -> impl Iterator<Item = &Version> {
        self.find(&self.by_guid, guid)
    }

    pub fn referrers<'s>(
        &'s self,
        target: &Version,
    ) -> impl Iterator<Item = &'s Version> + use<'s> {
        self.find(&self.by_reference, (target.subject.to_string(), target.number))
    }

    pub fn highest_id(&self, context: &str) -> i32 {
        self.highest_ids.get(context).map_or(0, |highest| highest.seen)
    }

    /// Returns each context that has assigned or reserved an id, with the highest one.
    pub fn highest_ids(&self) -> impl Iterator<Item = (&str, i32)> {
        self.highest_ids.iter().map(|(context, highest)| (context.as_str(), highest.seen))
    }

    /// What must precede the removal of a version of this context, so that compaction frees no id.
    pub fn keep_highest_id(&self, context: &str) -> Option<Record> {
        let highest = self.highest_ids.get(context).filter(|it| it.kept < it.seen)?;
        Some(Record::HighestId(context.to_owned(), highest.seen))
    }

    /// The same after another registry has removed the schemas with the highest ids.
    pub fn keep_removed_ids(&self) -> Vec<Record> {
        let removed = self.highest_ids.iter().filter(|(context, highest)| {
            !self.with_id(highest.seen).any(|it| it.context() == *context)
        });
        removed.filter_map(|(context, _)| self.keep_highest_id(context)).collect()
    }

    /// Records that lead back to this state, for a reader that has applied `record` on top of it. The
    /// last one has its key, so that compaction removes it.
    pub fn undo(&self, record: &Record) -> Vec<Record> {
        let restate = |scope, last| {
            let versions = self.in_scope(scope).into_iter();
            versions.map(|it| it.record(Some(it.entry.clone()))).chain([last]).collect()
        };
        match record {
            Record::Schema(subject, number, entry) => {
                let owner = entry.as_ref().and_then(|entry| {
                    self.with_id(entry.id).find(|it| it.context() == context_of(subject))
                });
                let entry = self.version(subject, *number).map(|it| it.entry.clone());
                let owner = owner.map(|it| it.record(Some(it.entry.clone())));
                owner.into_iter().chain([Record::Schema(subject.clone(), *number, entry)]).collect()
            }
            Record::DeleteSubject(name, _) => {
                restate(name, Record::DeleteSubject(name.clone(), None))
            }
            Record::Clear(scope, _) => restate(scope, Record::Clear(scope.clone(), false)),
            Record::Config(it, _) => {
                vec![Record::Config(it.clone(), self.configs.get(it).cloned())]
            }
            Record::Mode(it, _) => vec![Record::Mode(it.clone(), self.modes.get(it).cloned())],
            Record::Context(it, _) => vec![Record::Context(it.clone(), self.contexts.contains(it))],
            Record::HighestId(it, _) => vec![Record::HighestId(it.clone(), self.highest_id(it))],
            Record::Noop => Vec::new(),
        }
    }
}
