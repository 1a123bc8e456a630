//! A registry in memory, without a topic: what a seed folder says that a registry is to have.

use bytes::Bytes;
use parking_lot::Mutex;

use crate::error::{Code, Error};
use crate::record::{Config, Entry, Record, decode_entry};
use crate::rules::{Call, Stop};
use crate::state::{State, Version};
use crate::subject::{DEFAULT_CONTEXT, context_of, is_context, is_valid_scope, qualify};
use crate::tasks::Results;
use crate::{Defaults, Level, Request, Response, Right, Rights, run_task};

/// So many bytes of changes, or a single larger one, make a batch.
const CHANGE_BYTES: usize = 256 << 10;

#[derive(Debug, Default)]
pub struct Draft(Mutex<State>);

struct AllRights;

impl Rights for AllRights {
    fn check(&self, _: Right<'_>) -> Result<(), String> {
        Ok(())
    }
}

impl Draft {
    /// Adds a version as JSON, as another registry has returned it. That registry has judged it, so neither
    /// its text nor its compatibility is checked.
    pub fn add_version(&self, subject: &str, number: i32, fields: &[u8]) -> Result<(), String> {
        let mut state = self.0.lock();
        let entry = decode_entry(fields).ok_or("schemaType must be AVRO, JSON or PROTOBUF")?;
        if !is_valid_scope(subject) || is_context(subject) {
            return Err(format!("{subject:?} cannot be a subject"));
        } else if number < 1 || entry.id < 0 {
            return Err("versions and ids count from 1".into());
        } else if state.version(subject, number).is_some() {
            return Err(format!("{subject} has a version {number} already"));
        } else if let Some(other) = other_owner(&state, subject, &entry) {
            let Version { subject, number, .. } = other;
            return Err(format!(
                "version {number} of {subject} has the id {} too, but another schema",
                entry.id
            ));
        }
        if context_of(subject) != DEFAULT_CONTEXT {
            state.apply(Record::Context(context_of(subject).to_owned(), true), 0);
        }
        state.apply(Record::Schema(subject.to_owned(), number, Some(entry)), 0);
        Ok(())
    }

    /// Sets what `GET /config` returns for a subject or context, or with an empty name for all.
    pub fn set_config(&self, scope: &str, config: Config) -> Result<(), String> {
        let level =
            config.get("compatibilityLevel").map(|it| it.as_str().and_then(Level::from_name));
        // The name in PUT, or another spelling, would be stored without an effect.
        let is_meant =
            |key: &String| key == "compatibility" || key.to_ascii_lowercase().ends_with("level");
        if level == Some(None) || level.is_none() && config.keys().any(is_meant) {
            return Err(format!(
                "expected compatibilityLevel with one of {}",
                Level::NAMES.join(", ")
            ));
        } else if !is_valid_scope(scope) {
            return Err(format!("{scope:?} cannot be a subject"));
        }
        // As a registry will read it, or the two would never be equal.
        let record = Record::Config(scope.to_owned(), Some(config));
        let stored = Record::decode(&record.key(), record.value().as_deref());
        self.0.lock().apply(stored.unwrap_or(record), 0);
        Ok(())
    }

    /// True if a reference in `referrer` to this version can be followed.
    pub fn resolves(&self, referrer: &str, subject: &str, version: i32) -> bool {
        self.0.lock().version(&qualify(context_of(referrer), subject), version).is_some()
    }

    /// True if the subject has a version that is not deleted.
    pub fn has_subject(&self, subject: &str) -> bool {
        self.0.lock().latest(subject).is_some()
    }

    /// True if a version of the subject has this id.
    pub fn has_id(&self, subject: &str, id: i32) -> bool {
        self.0.lock().with_id(id).any(|it| *it.subject == *subject)
    }

    /// Of the default context, which records use unless their readers say otherwise.
    pub fn highest_id(&self) -> i32 {
        self.0.lock().highest_id(DEFAULT_CONTEXT)
    }

    /// New schemas get higher ids than this one. An import can still name a lower one.
    pub fn reserve_ids(&self, highest: i32) {
        if highest > self.highest_id() {
            self.0.lock().apply(Record::HighestId(DEFAULT_CONTEXT.to_owned(), highest), 0);
        }
    }

    pub fn subject_count(&self) -> usize {
        self.0.lock().subjects.len()
    }

    /// Serves a request of the REST API.
    pub fn respond(&self, method: &str, target: &str, body: &[u8]) -> Response {
        match Request::new(method, target, Bytes::copy_from_slice(body)) {
            Ok(request) => self.run(&request).unwrap_or_else(Response::from),
            Err(refusal) => refusal,
        }
    }

    fn run(&self, request: &Request) -> Result<Response, Error> {
        let mut state = self.0.lock();
        let mut results = Results::default();
        let defaults = &Defaults::default();
        loop {
            let call = Call {
                state: &state,
                defaults,
                request,
                rights: &AllRights,
                results: &results,
                is_current: true,
            };
            match call.decide() {
                Ok(decision) => {
                    decision.records.into_iter().for_each(|record| state.apply(record, 0));
                    return Ok(decision.response);
                }
                Err(Stop::Needs(task)) => results = run_task(*task, results, &|| false)?,
                Err(Stop::Refused(error)) => return Err(error),
            }
        }
    }

    /// The keys and values for a new topic.
    pub fn records(&self) -> impl Iterator<Item = (Vec<u8>, Option<Vec<u8>>)> + use<> {
        missing(&self.0.lock(), &State::default()).into_iter().map(|it| (it.key(), it.value()))
    }

    /// The next batch that leads from `present` to this draft; see `Registry::restore`.
    pub(crate) fn next_changes(
        &self,
        present: &State,
        is_exact: bool,
    ) -> Result<Vec<Record>, Error> {
        let wanted = self.0.lock();
        // Clients cache what an id stands for.
        if let Some(it) =
            versions(&wanted).find(|it| other_owner(present, &it.subject, it).is_some())
        {
            return Err(Code::NotPermitted.because(format!(
                "the registry has given the id {} of {} to another schema. Start the broker with a new data directory",
                it.id, it.subject
            )));
        }
        let mut records = missing(&wanted, present);
        if is_exact {
            records.extend(surplus(&wanted, present));
        }
        let mut bytes = 0;
        let fitting = records.iter().take_while(|it| {
            bytes += it.key().len() + it.value().map_or(0, |value| value.len());
            bytes <= CHANGE_BYTES
        });
        records.truncate(fitting.count().max(1));
        Ok(records)
    }
}

fn versions(state: &State) -> impl Iterator<Item = &Version> {
    state.subjects.values().flatten()
}

/// A version with the same id and another schema.
fn other_owner<'s>(state: &'s State, subject: &str, entry: &Entry) -> Option<&'s Version> {
    state
        .with_id(entry.id)
        .find(|it| it.context() == context_of(subject) && it.content != entry.content)
}

/// Writes what `present` lacks, or has in another way.
fn missing(wanted: &State, present: &State) -> Vec<Record> {
    let contexts = wanted.contexts.difference(&present.contexts);
    let mut records = Vec::from_iter(contexts.map(|it| Record::Context(it.clone(), true)));
    for version in versions(wanted) {
        let replaced = present.version(&version.subject, version.number);
        if replaced.is_some_and(|it| it.id != version.id) {
            records.extend(present.keep_highest_id(version.context()));
        }
        if replaced.is_none_or(|it| it.entry != version.entry) {
            records.push(version.record(Some(version.entry.clone())));
        }
    }
    let highest = wanted.highest_id(DEFAULT_CONTEXT);
    let is_reserved = !wanted.with_id(highest).any(|it| it.context() == DEFAULT_CONTEXT);
    if is_reserved && highest > present.highest_id(DEFAULT_CONTEXT) {
        records.push(Record::HighestId(DEFAULT_CONTEXT.to_owned(), highest));
    }
    let configs =
        wanted.configs.iter().filter(|(scope, it)| present.configs.get(*scope) != Some(it));
    records.extend(configs.map(|(scope, it)| Record::Config(scope.clone(), Some(it.clone()))));
    records
}

/// Removes what only `present` has.
fn surplus(wanted: &State, present: &State) -> Vec<Record> {
    let added = versions(present)
        .filter(|it| !it.is_deleted && wanted.version(&it.subject, it.number).is_none());
    let mut records = Vec::from_iter(
        added.map(|it| it.record(Some(Entry { is_deleted: true, ..it.entry.clone() }))),
    );
    let scopes = present.configs.keys().filter(|it| !wanted.configs.contains_key(*it));
    records.extend(scopes.map(|it| Record::Config(it.clone(), None)));
    records.extend(present.modes.keys().map(|it| Record::Mode(it.clone(), None)));
    records
}
