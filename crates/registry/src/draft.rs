//! A registry in memory, without a topic: what a seed folder says that a registry is to have.

use bytes::Bytes;
use ottla_client::ClientError;
use ottla_client::fetch::Fetched;
use ottla_types::{SortedMap, SortedSet};
use parking_lot::Mutex;
use serde_json::Value;
use uuid::Uuid;

use crate::draft_placement::{MovedSchema, place};
use crate::error::{Code, Error};
use crate::record::{Config, Entry, Record, decode_entry};
use crate::rules::settings::inherited;
use crate::rules::{Call, Stop};
use crate::state::{State, Version};
use crate::store::replica::Replica;
use crate::subject::{DEFAULT_CONTEXT, context_of, is_context, is_valid_scope, qualify};
use crate::tasks::Results;
use crate::{Defaults, HighestIds, Level, Request, Response, Right, Rights, run_task};

/// So many bytes of changes, or a single larger one, make a batch.
const CHANGE_BYTES: usize = 256 << 10;

const NO_IDS_LEFT: &str =
    "the data directory has used up all schema ids. Start with an empty data directory";

#[derive(Debug, Default)]
pub struct Draft {
    state: Mutex<State>,
    /// The contexts and ids of the versions that were added with an id.
    pinned: Mutex<SortedSet<(String, i32)>>,
}

impl Clone for Draft {
    fn clone(&self) -> Self {
        Self { state: self.state.lock().clone().into(), pinned: self.pinned.lock().clone().into() }
    }
}

/// A version of a draft, with what is needed to register it in another registry.
#[derive(Debug)]
pub struct DraftVersion {
    pub subject: String,
    pub number: i32,
    pub id: i32,
    pub guid: Uuid,
    pub is_deleted: bool,
    /// True if the version was added with its id.
    pub is_pinned: bool,
    /// The full subject and the version of each reference, in the order of `request`.
    pub references: Vec<(String, i32)>,
    /// The body of a request that registers the schema.
    pub request: Value,
}

/// A function that gets the next batches of a topic, and returns whether it wants more.
pub type TakeBatches<'t> = &'t mut dyn FnMut(&mut Fetched) -> Result<bool, ClientError>;

struct AllRights;

impl Rights for AllRights {
    fn check(&self, _: Right<'_>) -> Result<(), String> {
        Ok(())
    }
}

impl Draft {
    /// Returns what a registry would make of its topic. `read` passes all batches to its argument.
    pub fn replay(read: &dyn Fn(TakeBatches<'_>) -> Result<(), String>) -> Result<Self, String> {
        let mut replica = Replica::default();
        read(&mut |batches| replica.apply(batches).map(|_| true))?;
        Ok(Self { state: replica.state.into(), ..Self::default() })
    }

    /// Returns all versions, including the soft-deleted ones.
    pub fn versions(&self) -> Vec<DraftVersion> {
        let state = self.state.lock();
        let pinned = self.pinned.lock();
        let describe = |version: &Version| {
            let stored = version.record(Some(version.entry.clone())).value().unwrap_or_default();
            let mut request: Config = serde_json::from_slice(&stored).unwrap_or_default();
            request.retain(|name, _| !["subject", "version", "id", "deleted"].contains(&&**name));
            let references = version.content.references.iter();
            let references =
                references.map(|it| (qualify(version.context(), &it.subject), it.version));
            DraftVersion {
                subject: version.subject.to_string(),
                number: version.number,
                id: version.id,
                guid: version.content.guid,
                is_deleted: version.is_deleted,
                is_pinned: pinned.contains(&(version.context().to_owned(), version.id)),
                references: references.collect(),
                request: request.into(),
            }
        };
        versions(&state).map(describe).collect()
    }

    /// Returns the number of a subject's latest version that is not deleted.
    pub fn latest_number(&self, subject: &str) -> Option<i32> {
        self.state.lock().latest(subject).map(|it| it.number)
    }

    /// Returns the compatibility level of a subject, unless that is only the registry's default.
    pub fn given_level(&self, subject: &str) -> Option<String> {
        let state = self.state.lock();
        Some(inherited(&state.configs, subject)?.get("compatibilityLevel")?.as_str()?.to_owned())
    }

    /// Adds a version as JSON, as another registry has returned it. That registry has judged it, so neither
    /// its text nor its compatibility is checked.
    pub fn add_version(&self, subject: &str, number: i32, fields: &[u8]) -> Result<(), String> {
        let mut state = self.state.lock();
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
        self.pinned.lock().insert((context_of(subject).to_owned(), entry.id));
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
        self.state.lock().apply(stored.unwrap_or(record), 0);
        Ok(())
    }

    /// True if a reference in `referrer` to this version can be followed.
    pub fn resolves(&self, referrer: &str, subject: &str, version: i32) -> bool {
        self.state.lock().version(&qualify(context_of(referrer), subject), version).is_some()
    }

    /// True if the subject has a version that is not deleted.
    pub fn has_subject(&self, subject: &str) -> bool {
        self.state.lock().latest(subject).is_some()
    }

    /// True if a version of the subject has this id.
    pub fn has_id(&self, subject: &str, id: i32) -> bool {
        self.state.lock().with_id(id).any(|it| *it.subject == *subject)
    }

    /// Of the default context, which records use unless their readers say otherwise.
    pub fn highest_id(&self) -> i32 {
        self.state.lock().highest_id(DEFAULT_CONTEXT)
    }

    /// New schemas get higher ids than this one. An import can still name a lower one.
    pub fn reserve_ids(&self, highest: i32) {
        if highest > self.highest_id() {
            self.state.lock().apply(Record::HighestId(DEFAULT_CONTEXT.to_owned(), highest), 0);
        }
    }

    /// Returns the contexts and ids of the schemas whose ids the draft has chosen, in order.
    fn chosen_ids(&self, state: &State) -> SortedSet<(String, i32)> {
        let pinned = self.pinned.lock();
        let all = versions(state).map(|it| (it.context().to_owned(), it.id));
        all.filter(|id| !pinned.contains(id)).collect()
    }

    /// Returns the ids that the draft has chosen, in any context.
    pub fn chosen_numbers(&self) -> SortedSet<i32> {
        self.chosen_ids(&self.state.lock()).into_iter().map(|(_, id)| id).collect()
    }

    /// Returns true if the draft has chosen an id that may be among the `retired` ones.
    pub fn reuses(&self, retired: &HighestIds) -> bool {
        let chosen = self.chosen_ids(&self.state.lock());
        chosen.iter().any(|(context, id)| *id <= retired.of(context))
    }

    /// Fails if the schemas whose ids the draft has chosen do not fit above the `retired` ids.
    pub fn check_room_above(&self, retired: &HighestIds) -> Result<(), String> {
        let chosen = self.chosen_ids(&self.state.lock());
        let count = i32::try_from(chosen.len()).unwrap_or(i32::MAX);
        let fits =
            chosen.iter().all(|(context, _)| retired.of(context).checked_add(count).is_some());
        if fits { Ok(()) } else { Err(NO_IDS_LEFT.into()) }
    }

    /// Gives the schemas whose ids the draft has chosen new ids above the `retired` ones, except those
    /// in `kept`. `highest_taken` gets an id, and returns the id after which free ones begin.
    pub fn renumber_above(
        &self,
        retired: &HighestIds,
        kept: &SortedSet<i32>,
        highest_taken: &dyn Fn(i32) -> i32,
    ) -> Result<(), String> {
        let mut state = self.state.lock();
        let mut moved = self.chosen_ids(&state);
        moved.retain(|(_, id)| !kept.contains(id));
        let mut last_ids = retired.clone();
        for version in versions(&state) {
            if !moved.contains(&(version.context().to_owned(), version.id)) {
                last_ids.raise(version.context(), version.id);
            }
        }
        let mut new_ids = SortedMap::new();
        for (context, id) in moved {
            let new_id = highest_taken(last_ids.of(&context)).checked_add(1).ok_or(NO_IDS_LEFT)?;
            last_ids.raise(&context, new_id);
            new_ids.insert((context, id), new_id);
        }
        let renumbered = versions(&state).filter_map(|version| {
            let id = *new_ids.get(&(version.context().to_owned(), version.id))?;
            Some(version.record(Some(Entry { id, ..version.entry.clone() })))
        });
        Vec::from_iter(renumbered).into_iter().for_each(|record| state.apply(record, 0));
        Ok(())
    }

    /// Makes schemas that are registered later get ids above the `retired` ones, in every context.
    pub fn reserve_retired(&self, retired: &HighestIds) {
        let mut state = self.state.lock();
        for (context, id) in &retired.0 {
            state.apply(Record::HighestId(context.clone(), *id), 0);
        }
    }

    pub fn subject_count(&self) -> usize {
        self.state.lock().subjects.len()
    }

    /// Serves a request of the REST API.
    pub fn respond(&self, method: &str, target: &str, body: &[u8]) -> Response {
        match Request::new(method, target, Bytes::copy_from_slice(body)) {
            Ok(request) => self.run(&request).unwrap_or_else(Response::from),
            Err(refusal) => refusal,
        }
    }

    fn run(&self, request: &Request) -> Result<Response, Error> {
        let mut state = self.state.lock();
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
        self.records_after(&Self::default())
    }

    /// Returns the keys and values that a topic with the contents of another draft lacks.
    pub fn records_after(
        &self,
        earlier: &Self,
    ) -> impl Iterator<Item = (Vec<u8>, Option<Vec<u8>>)> + use<> {
        missing(&self.state.lock(), &earlier.state.lock())
            .into_iter()
            .map(|it| (it.key(), it.value()))
    }

    /// Returns this draft with the ids and version numbers of `present`, if that has other ones.
    pub(crate) fn placed_in(&self, present: &State) -> Option<(Self, Vec<MovedSchema>)> {
        let (state, moved) = place(&self.state.lock(), &self.pinned.lock(), present)?;
        Some((Self { state: state.into(), ..Self::default() }, moved))
    }

    /// The next batch that leads from `present` to this draft; see `Registry::restore`.
    pub(crate) fn next_changes(
        &self,
        present: &State,
        is_exact: bool,
    ) -> Result<Vec<Record>, Error> {
        let wanted = self.state.lock();
        // Clients cache what an id stands for.
        if let Some(it) =
            versions(&wanted).find(|it| other_owner(present, &it.subject, it).is_some())
        {
            return Err(Code::NotPermitted.because(format!(
                "the registry has given the id {} of {} to another schema. Start the broker with --reseed, or with a new data directory",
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
    for (context, highest) in wanted.highest_ids() {
        let is_reserved = !wanted.with_id(highest).any(|it| it.context() == context);
        if is_reserved && highest > present.highest_id(context) {
            records.push(Record::HighestId(context.to_owned(), highest));
        }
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
