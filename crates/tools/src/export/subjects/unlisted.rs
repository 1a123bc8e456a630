//! Exports the schemas that records use, but that no subject of the registry lists.
//!
//! Apicurio 3, for example, lists only the schemas of its default group, and returns the others only by
//! id. A seed needs a subject for each schema, so each of these gets a soft-deleted one. Deserializers
//! then find the schema by its id, and the copy lists no subject that the source does not.
//!
//! Binary data can look like a record with a schema id, so an id that cannot be read is not always a gap:
//!
//! | the id is in | the registry has no such id | the registry refuses the request |
//! |---|---|---|
//! | a header, or a key or value whose subject exists, such as `orders-value` | a gap | a gap |
//! | other data of exactly eight bytes, which is probably a number | nothing | nothing |
//! | other data whose ids [seem real](SchemaIds::seem_real) | a gap | a gap |
//! | any other data | nothing | a gap |
//!
//! In the state topics of Kafka Streams, timestamps and lengths precede the serializer's bytes. So there
//! neither the subject nor the look of the ids proves anything.

use ottla_formats::folder::Subjects;
use ottla_formats::folder::subjects::Line;
use ottla_formats::schemas::listing::Listing;
use ottla_formats::schemas::subject_reader::{is_not_found, unlisted_version};
use ottla_formats::schemas::{Part, RegistryError};
use ottla_types::{Sort as _, SortedMap, SortedSet};

use crate::Failure;
use crate::export::applications::is_named_like_state;
use crate::export::schema_ids::{MAX_IDS, SchemaIds, TopicSchemaIds};
use crate::export::{Export, listed};

/// The number of ids that are requested together. If the registry has none of them, the search ends,
/// because a topic of binary data can seem to use thousands of ids.
const IDS_AT_ONCE: usize = 100;
/// The number of ids that are always requested for the keys, and for the values, of each topic. They are
/// the lowest, because a registry counts from 1, and binary data mostly looks like a large id.
const IDS_ALWAYS_REQUESTED: usize = 10;

/// The response for each id that was requested.
type Lookups = SortedMap<i32, Result<Line, RegistryError>>;

/// The schemas that were exported with their subjects.
#[derive(Default)]
pub(super) struct Listed {
    ids: SortedSet<i32>,
    versions: SortedSet<(String, i32)>,
}

impl Listed {
    /// Notes the version on this line, if it has one.
    pub fn add(&mut self, line: &Line) {
        if let (Some(id), Some(version)) = (line.id, line.version) {
            self.ids.insert(id);
            self.versions.insert((line.subject.clone(), version));
        }
    }

    /// Fails if the schema refers to one that was not exported, because it could not be used.
    fn check_references(&self, line: Line) -> Result<Line, RegistryError> {
        for reference in &line.references {
            let (subject, version) = (reference.subject.clone(), reference.version);
            if !self.versions.contains(&(subject, version)) {
                return Err(RegistryError::Invalid(format!(
                    "it refers to version {version} of {:.250}, which the registry does not list",
                    reference.subject
                )));
            }
        }
        Ok(line)
    }
}

/// The ids in the keys, or in the values, of one topic.
struct Usage<'u> {
    topic: &'u str,
    part: Part,
    ids: &'u SchemaIds,
    /// True if the ids cannot be a coincidence.
    is_certain: bool,
}

impl<'u> Usage<'u> {
    /// Returns the usages of all topics. Those whose ids are most likely to be real come first.
    fn all(topics: &'u [(String, TopicSchemaIds)], subjects: &SortedSet<String>) -> Vec<Self> {
        let mut all = Vec::new();
        for (topic, ids) in topics {
            for (part, ids) in [(Part::Key, &ids.keys), (Part::Value, &ids.values)] {
                let has_subject = subjects.contains(&format!("{topic}-{}", part.name()));
                let is_certain = ids.is_in_header || has_subject && !is_named_like_state(topic);
                all.push(Self { topic, part, ids, is_certain });
            }
        }
        all.order_by_key(|it| (!it.is_certain, !it.ids.is_plausible, it.ids.numbers.len()));
        all
    }

    /// Returns the numeric ids that no exported subject has, in ascending order.
    fn unlisted(&self, exported: &Listed) -> impl Iterator<Item = i32> {
        self.ids.numbers.iter().copied().filter(|id| !exported.ids.contains(id))
    }

    fn describe(&self) -> String {
        format!("the {}s of {}", self.part.name(), self.topic)
    }
}

impl Export<'_> {
    /// Requests the ids that the exported records use and no subject has, and returns the lines of their
    /// schemas. It reports the ids that cannot be read.
    pub(super) fn unlisted_schemas(
        &mut self,
        listing: &Listing<'_>,
        subjects: &SortedSet<String>,
        exported: &Listed,
    ) -> Result<Vec<Line>, Failure> {
        let topics = std::mem::take(&mut self.schema_ids);
        let usages = Usage::all(&topics, subjects);
        let lookups = self.look_up_ids(listing, &usages, exported)?;
        for usage in &usages {
            self.report_missing_ids(usage, exported, &lookups);
        }
        self.schema_ids = topics;
        let mut lines = Vec::new();
        let mut ids = Vec::new();
        for (id, line) in lookups {
            if let Ok(line) = line {
                lines.push(line);
                ids.push(id.to_string());
            }
        }
        if !ids.is_empty() {
            self.tell(&format!(
                "Records use schemas that no subject lists, so these ids were copied on their own: {}.",
                listed(&ids)
            ));
        }
        Ok(lines)
    }

    fn look_up_ids(
        &mut self,
        listing: &Listing<'_>,
        usages: &[Usage<'_>],
        exported: &Listed,
    ) -> Result<Lookups, Failure> {
        let mut lookups = Lookups::new();
        let lowest = usages.iter().flat_map(|it| it.unlisted(exported).take(IDS_ALWAYS_REQUESTED));
        let lowest = Vec::from_iter(SortedSet::from_iter(lowest));
        for ids in lowest.chunks(IDS_AT_ONCE) {
            self.request_ids(listing, ids, exported, &mut lookups)?;
        }
        let mut used = usages.iter().flat_map(|usage| usage.unlisted(exported));
        loop {
            let mut ids = Vec::new();
            while ids.len() < IDS_AT_ONCE
                && let Some(id) = used.next()
            {
                if !lookups.contains_key(&id) && !ids.contains(&id) {
                    ids.push(id);
                }
            }
            if ids.is_empty() || !self.request_ids(listing, &ids, exported, &mut lookups)? {
                return Ok(lookups);
            }
        }
    }

    /// Adds the responses for these ids to `lookups`. Returns true if the registry has any of them.
    fn request_ids(
        &mut self,
        listing: &Listing<'_>,
        ids: &[i32],
        exported: &Listed,
        lookups: &mut Lookups,
    ) -> Result<bool, Failure> {
        let paths = Vec::from_iter(ids.iter().map(|id| format!("/schemas/ids/{id}")));
        let responses = listing.get_each(&paths);
        self.check_signal()?;
        let has_any = responses.iter().any(Result::is_ok);
        for (&id, response) in ids.iter().zip(responses) {
            if let Err(error @ RegistryError::Unavailable(_)) = &response {
                self.or_gap(&format!("schema {id}"), Err(error.clone()))?;
            }
            let line = response.and_then(|found| unlisted_version(id, &found));
            lookups.insert(id, line.and_then(|line| exported.check_references(line)));
        }
        Ok(has_any)
    }

    /// Applies the table at the top of this file.
    fn report_missing_ids(&mut self, usage: &Usage<'_>, exported: &Listed, lookups: &Lookups) {
        if !usage.is_certain && !usage.ids.is_plausible {
            return;
        }
        let mut unknown = Vec::new();
        let mut refused = Vec::new();
        let mut refusal = None;
        for id in usage.unlisted(exported) {
            match lookups.get(&id) {
                Some(Ok(_)) => {}
                Some(Err(error)) if !is_not_found(error) => {
                    refused.push(id.to_string());
                    refusal.get_or_insert(error);
                }
                _ => unknown.push(id.to_string()),
            }
        }
        let what = |ids: &[String]| format!("schema {} for {}", listed(ids), usage.describe());
        if let Some(refusal) = refusal {
            self.gap(&what(&refused), refusal);
        }
        if usage.is_certain && usage.ids.is_truncated {
            let reason = format!("they use more than {MAX_IDS} different ids.");
            self.gap(&format!("all schemas for {}", usage.describe()), &reason);
        }
        let seem_real = usage.ids.seem_real(usage.part) && !is_named_like_state(usage.topic);
        if !unknown.is_empty() && (usage.is_certain || seem_real) {
            self.gap(&what(&unknown), &"it was not found in the registry.");
        }
    }

    /// Reports the GUIDs that records use and the staged schemas do not have. Such a schema cannot be
    /// copied on its own, because a seed needs its numeric id too.
    pub(super) fn check_guids(&mut self) -> Result<(), Failure> {
        let topics = std::mem::take(&mut self.schema_ids);
        let mut usages = Usage::all(&topics, &SortedSet::new());
        usages.retain(|usage| !usage.ids.guids.is_empty());
        if usages.is_empty() {
            return Ok(());
        }
        let staged =
            Subjects::read(&self.files.directory(), 0, &mut Vec::new()).map_err(|reason| {
                Failure::Message(format!(
                    "Cannot check the schemas: {reason}\nThe folder is unchanged."
                ))
            })?;
        for usage in usages {
            let mut missing = Vec::from_iter(usage.ids.guids.iter().map(ToString::to_string));
            missing.retain(|guid| {
                staged.registry.respond("GET", &format!("/schemas/guids/{guid}"), b"").status != 200
            });
            if !missing.is_empty() {
                let what = format!("schema {} for {}", listed(&missing), usage.describe());
                self.gap(&what, &"no exported schema has this GUID.");
            }
        }
        Ok(())
    }
}
