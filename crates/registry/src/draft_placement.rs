//! Fits a draft into a registry that has numbered its schemas in another way. `[P]`
//!
//! That happens when schemas are added to a seeded registry. Clients cache what an id stands for, so the
//! draft follows the registry, and not the other way round.

use std::sync::Arc;

use ottla_types::{Sort as _, SortedMap, SortedSet};
use uuid::Uuid;

use crate::content::{Content, Reference};
use crate::record::{Entry, Record};
use crate::state::{State, Version};
use crate::subject::{DEFAULT_CONTEXT, qualify};

/// The id and GUID that a schema has in a draft, and those that it has in the registry.
#[derive(Clone, Copy, Debug)]
pub struct MovedSchema {
    /// The schema has this id and GUID in the draft.
    pub from: (i32, Uuid),
    /// The schema has this id and GUID in the registry.
    pub to: (i32, Uuid),
}

/// The registry's version number for each subject and version number of the draft.
type Numbers = SortedMap<(String, i32), i32>;

/// Returns the draft with the registry's ids and version numbers, and where its schemas have gone, those
/// of the default context first. The `pinned` contexts and ids stay. Returns `None` if the two agree,
/// or if the registry has no ids or version numbers left.
pub(crate) fn place(
    draft: &State,
    pinned: &SortedSet<(String, i32)>,
    present: &State,
) -> Option<(State, Vec<MovedSchema>)> {
    let is_pinned = |it: &Version| pinned.contains(&(it.context().to_owned(), it.id));
    let mut pending = Vec::from_iter(draft.subjects.values().flatten());
    if pending.iter().all(|it| is_pinned(it) || agrees(present, it)) {
        return None;
    }
    let mut placed = draft.clone();
    pending.iter().for_each(|it| placed.apply(it.record(None), 0));
    pending.order_by_key(|it| it.id);
    let (mut numbers, mut moved) = (Numbers::new(), Vec::new());
    let mut has_cycle = false;
    while !pending.is_empty() {
        let mut later = Vec::new();
        for version in pending.iter().copied() {
            if !has_cycle && !is_ready(draft, &numbers, version) {
                later.push(version);
                continue;
            }
            let content = with_numbers(version, &numbers);
            let (number, id) = match is_pinned(version) {
                true => (version.number, version.id),
                false => number_and_id(version, &content, &placed, present)?,
            };
            let (from, to) = ((version.id, version.content.guid), (id, content.guid));
            moved.push((version.context() != DEFAULT_CONTEXT, MovedSchema { from, to }));
            numbers.insert((version.subject.to_string(), version.number), number);
            let entry = Entry { id, content, is_deleted: version.is_deleted };
            placed.apply(Record::Schema(version.subject.to_string(), number, Some(entry)), 0);
        }
        has_cycle = later.len() == pending.len();
        pending = later;
    }
    moved.order_by_key(|(is_in_other_context, _)| *is_in_other_context);
    Some((placed, moved.into_iter().map(|(_, it)| it).collect()))
}

/// Returns false if the registry has another schema with this version's id, or only another id for its schema.
fn agrees(present: &State, version: &Version) -> bool {
    match present.with_id(version.id).find(|it| it.context() == version.context()) {
        Some(owner) => owner.content == version.content,
        None => id_in(present, version.context(), &version.content).is_none(),
    }
}

fn id_in(state: &State, context: &str, content: &Arc<Content>) -> Option<i32> {
    let same = |it: &&Version| it.context() == context && it.content == *content;
    state.with_guid(content.guid).find(same).map(|it| it.id)
}

/// Returns true if the subject's previous version and all that the version refers to have their numbers.
fn is_ready(draft: &State, numbers: &Numbers, version: &Version) -> bool {
    let previous = draft.versions(&version.subject).iter().rfind(|it| it.number < version.number);
    let references = version.content.references.iter();
    references
        .map(|it| (qualify(version.context(), &it.subject), it.version))
        .chain(previous.map(|it| (it.subject.to_string(), it.number)))
        .all(|key| numbers.contains_key(&key) || draft.version(&key.0, key.1).is_none())
}

/// Returns a version's schema with the registry's numbers in its references.
fn with_numbers(version: &Version, numbers: &Numbers) -> Arc<Content> {
    let old = &version.content;
    let references = old.references.iter().map(|it| {
        let number = numbers.get(&(qualify(version.context(), &it.subject), it.version));
        Reference { version: number.copied().unwrap_or(it.version), ..it.clone() }
    });
    let (text, metadata, rules) = (old.text.clone(), old.metadata.clone(), old.rule_set.clone());
    Arc::new(Content::new(old.format, text, references.collect(), metadata, rules))
}

/// Finds a version in the registry, or gives it a number and an id that are free there. The subject's
/// versions keep their order, so that the draft's latest one stays the latest.
fn number_and_id(
    version: &Version,
    content: &Arc<Content>,
    placed: &State,
    present: &State,
) -> Option<(i32, i32)> {
    let last = |state: &State| state.versions(&version.subject).last().map_or(0, |it| it.number);
    let same = present.versions(&version.subject).iter();
    let same = same.filter(|it| it.number > last(placed) && it.content == *content);
    if let Some(found) = same.min_by_key(|it| it.is_deleted) {
        return Some((found.number, found.id));
    }
    let context = version.context();
    let known = id_in(present, context, content).or_else(|| id_in(placed, context, content));
    let free = || present.highest_id(context).max(placed.highest_id(context)).checked_add(1);
    Some((last(present).max(last(placed)).checked_add(1)?, known.or_else(free)?))
}
