//! Exports the subjects of a schema registry. It sends only requests that read.

mod unlisted;

use std::sync::atomic::Ordering;

use ottla_client::offsets::log_offsets;
use ottla_client::partitioner::partition_of;
use ottla_config::seed::{SCHEMAS, SUBJECTS};
use ottla_formats::folder::names::FileNames;
use ottla_formats::folder::subjects::{Line, as_file};
use ottla_formats::schemas::RegistryError;
use ottla_formats::schemas::client::context_of;
use ottla_formats::schemas::listing::{Listing, Versions};
use ottla_formats::schemas::subject_reader::{self as reader, Lines, items};
use ottla_operations::topics::REGISTRY_TOPIC;
use ottla_schemas::Format;
use ottla_types::{SortedSet, TopicPartition};
use serde_json::{Map, Value};

use self::unlisted::Listed;
use super::Export;
use crate::Failure;
use crate::schemas::options::Registry;

/// The context whose settings apply to all other contexts.
const GLOBAL_CONTEXT: &str = ":.__GLOBAL:";
/// The longest name of a subject's directory. Git on Windows limits a whole path to 260 characters.
const MAX_NAME_BYTES: usize = 120;
/// The number of subjects that are read together, and held in memory until they are written.
const SUBJECTS_AT_ONCE: usize = 256;
/// A parameter of an encryption rule holds credentials if its name contains one of these words.
const SECRET_WORDS: [&str; 4] = ["secret", "password", "token", "private.key"];

type Fields = Map<String, Value>;

/// The subjects that may behave differently in the copy than in the source registry.
#[derive(Default)]
struct SuspectSubjects {
    /// Apicurio did not say whether these subjects inherit their compatibility level.
    unknown_levels: SortedSet<String>,
    /// These subjects have JSON Schemas, whose keys Karapace sorts.
    json_schemas: SortedSet<String>,
    /// These subjects have Protobuf schemas in which Karapace seems to have turned maps into lists.
    lost_maps: SortedSet<String>,
    /// These subjects are soft-deleted, and the registry no longer returns their versions.
    without_versions: SortedSet<String>,
}

impl SuspectSubjects {
    fn note(&mut self, line: &Line) {
        let Some(text) = line.schema.as_deref().filter(|_| !line.deleted) else { return };
        let subjects = match line.schema_type.as_deref().and_then(Format::from_name) {
            Some(Format::Json) => &mut self.json_schemas,
            // This is the message that protoc generates for a map, but without the option `map_entry`.
            Some(Format::Protobuf)
                if text.contains("Entry {")
                    && text.contains(" key = 1")
                    && !text.contains("map_entry") =>
            {
                &mut self.lost_maps
            }
            _ => return,
        };
        subjects.insert(line.subject.clone());
    }

    /// Returns what is good to know about subjects that were copied as the registry has them.
    fn notes(&self, is_karapace: bool) -> Vec<String> {
        const KEYS: &str = "Karapace has sorted the keys of these JSON Schemas, so serializers find \
                            their copies only with normalize.schemas=true or use.latest.version=true";
        const MAPS: &str = "Karapace has turned the maps of these Protobuf schemas into lists, so \
                            serializers need auto.register.schemas=false and use.latest.version=true \
                            for their copies";
        const DELETED: &str = "The registry no longer returns the versions of these soft-deleted \
                               subjects, so the export has only those that its records use";
        let mut kinds = vec![(DELETED, &self.without_versions)];
        if is_karapace {
            kinds.extend([(KEYS, &self.json_schemas), (MAPS, &self.lost_maps)]);
        }
        kinds.retain(|(_, subjects)| !subjects.is_empty());
        let names =
            |subjects: &SortedSet<String>| Vec::from_iter(subjects.iter().cloned()).join(", ");
        kinds.into_iter().map(|(text, subjects)| format!("{text}: {}.", names(subjects))).collect()
    }
}

impl Export<'_> {
    /// Returns true if the registry responds. If it does not, the export fails at once, or notes a gap with
    /// `--partial`. `is_named` says whether the user gave the registry's address.
    pub(super) fn reaches(&mut self, registry: &Registry, is_named: bool) -> Result<bool, Failure> {
        let listing = Listing { registry, is_stopping: &|| self.client.is_stopping() };
        let Err(error) = listing.get("/subjects?deleted=true") else { return Ok(true) };
        self.check_signal()?;
        if !is_named
            && matches!(error, RegistryError::Unavailable(_))
            && self.has_only_reserved_ids()
        {
            return Ok(false);
        }
        if self.options.partial {
            self.gap("the schemas", &error);
            return Ok(false);
        }
        let login = "The setting for its login is basic.auth.user.info=USER:PASSWORD. ";
        let hint =
            if matches!(error, RegistryError::Refused { status: 401, .. }) { login } else { "" };
        Err(Failure::Message(format!(
            "Cannot read the schemas: {error}\n{hint}--no-schemas leaves them out. The folder is unchanged."
        )))
    }

    /// Returns true if the registry's topic holds no schemas. A seeded broker without a registry can still
    /// have that topic, with a single record that reserves ids.
    fn has_only_reserved_ids(&mut self) -> bool {
        let name = TopicPartition::new(REGISTRY_TOPIC, 0);
        let logs = log_offsets(&mut self.client, &[name].into_iter().collect(), false);
        logs.is_ok_and(|logs| logs.values().all(|log| log.as_ref().is_ok_and(|it| it.end <= 1)))
    }

    /// Stages all subjects with their versions and settings, and returns the number of subjects.
    pub(super) fn subjects(&mut self, registry: &Registry) -> Result<usize, Failure> {
        let stop = self.client.stop_flag();
        let listing = &Listing { registry, is_stopping: &|| stop.load(Ordering::Relaxed) != 0 };
        // Records outlive the versions that they were written with, so deleted ones count too.
        let found = listing.subjects(true);
        self.check_signal()?;
        let found = match found {
            Ok(found) => found,
            Err(error) => {
                self.gap("the schemas", &error);
                return Ok(0);
            }
        };
        if let Some(warning) = &found.warning {
            self.gap("all subjects", &format!("{warning}."));
        }
        let subjects = SortedSet::from_iter(found.names);
        let names = FileNames::new(&mut subjects.iter());
        let scopes = scopes_of(&subjects);
        let scopes = Vec::from_iter(scopes.iter().map(String::as_str));
        let listed = listing.versions("deleted=true").unwrap_or_default();
        let global = reader::config("", listing.get("/config"));
        let hides_inheritance = registry.is_apicurio() && !reader::is_level_none(&global);
        let global = self.or_gap("the compatibility level of the registry", global)?;
        let mut index = self.files.create(SUBJECTS)?;
        index.write(&self.store(global, &names)?)?;
        let mut suspects = SuspectSubjects::default();
        let mut exported = Listed::default();
        for (at, chunk) in scopes.chunks(SUBJECTS_AT_ONCE).enumerate() {
            self.progress.show(format_args!(
                "Reading subject {} of {}",
                at * SUBJECTS_AT_ONCE,
                scopes.len()
            ));
            let mut configs = reader::configs(listing, chunk);
            if hides_inheritance {
                suspects.unknown_levels.extend(reader::remove_inherited_levels(
                    listing,
                    chunk,
                    &mut configs,
                ));
            }
            let versions = versions(listing, chunk, &subjects, &listed);
            for ((scope, config), versions) in chunk.iter().zip(configs).zip(versions) {
                if subjects.contains(*scope) && versions.as_ref().is_ok_and(Vec::is_empty) {
                    suspects.without_versions.insert((*scope).to_owned());
                }
                let mut lines =
                    self.or_gap(&format!("the compatibility level of {scope}"), config)?;
                lines.extend(self.or_gap(&format!("the subject {scope}"), versions)?);
                for line in &lines {
                    suspects.note(line);
                    exported.add(line);
                }
                index.write(&self.store(lines, &names)?)?;
            }
        }
        let unlisted = self.unlisted_schemas(listing, &subjects, &exported)?;
        let count = subjects.len() - suspects.without_versions.len() + unlisted.len();
        index.write(&self.store(unlisted, &names)?)?;
        index.close()?;
        self.check_guids()?;
        let is_karapace = listed.is_empty()
            && !(suspects.json_schemas.is_empty() && suspects.lost_maps.is_empty())
            && listing.get("/_health").is_ok_and(|health| health.get("karapace_version").is_some());
        self.report_suspects(suspects, is_karapace);
        Ok(count)
    }

    fn report_suspects(&mut self, suspects: SuspectSubjects, is_karapace: bool) {
        suspects.notes(is_karapace).iter().for_each(|note| self.tell(note));
        if !suspects.unknown_levels.is_empty() {
            let names = super::listed(&Vec::from_iter(suspects.unknown_levels));
            self.gap(
                &format!("the compatibility level of {names}"),
                &"Apicurio's own API, /apis/registry/v2, has not told whether it is NONE or inherited.",
            );
        }
    }

    /// Writes the schemas to their files, and returns the text for `subjects.jsonl`.
    fn store(&mut self, lines: Vec<Line>, names: &FileNames) -> Result<Vec<u8>, Failure> {
        let mut text = Vec::new();
        for mut line in lines {
            let title = if line.subject.is_empty() { "the registry" } else { &line.subject };
            let parts =
                [&mut line.metadata, &mut line.rule_set, &mut line.config].into_iter().flatten();
            for name in Vec::from_iter(parts.flat_map(remove_secrets)) {
                self.tell(&format!(
                    "The property {name} of {title} is left out, since it is a secret."
                ));
            }
            self.move_to_file(&mut line, names)?;
            text.extend(serde_json::to_vec(&line).map_err(std::io::Error::from)?);
            text.push(b'\n');
        }
        Ok(text)
    }

    /// Returns the lines, or notes a gap if the registry refused. An unreachable registry ends the export.
    fn or_gap(&mut self, what: &str, lines: Lines) -> Result<Vec<Line>, Failure> {
        self.check_signal()?;
        lines.or_else(|error| {
            if let RegistryError::Unavailable(reason) = error {
                return Err(Failure::Message(format!(
                    "Cannot read {what}: {reason}\nThe folder is unchanged."
                )));
            }
            self.gap(what, &error);
            Ok(Vec::new())
        })
    }

    /// Moves the schema from its line into a file of its own, if a file can hold it exactly.
    fn move_to_file(&mut self, line: &mut Line, names: &FileNames) -> Result<(), Failure> {
        let (Some(kind), Some(schema), Some(version)) =
            (&line.schema_type, &line.schema, line.version)
        else {
            return Ok(());
        };
        let Some((ending, text)) = as_file(kind, schema) else { return Ok(()) };
        let mut directory = names.encoded(&line.subject);
        if directory.len() > MAX_NAME_BYTES {
            // Any hash will do, as long as later releases compute the same one.
            let hash = partition_of(directory.as_bytes(), u32::MAX);
            directory = format!("{directory:.MAX_NAME_BYTES$}-{hash:x}");
        }
        let path = format!("{SCHEMAS}/{directory}/{version}.{ending}");
        self.files.write(&path, text.as_bytes())?;
        *line = Line { file: Some(path), schema: None, schema_type: None, ..std::mem::take(line) };
        Ok(())
    }
}

/// Returns the *scopes* that can have settings of their own: the subjects and their contexts.
fn scopes_of(subjects: &SortedSet<String>) -> SortedSet<String> {
    let mut scopes = subjects.clone();
    scopes.extend(subjects.iter().map(|it| context_of(it).to_owned()));
    if scopes.iter().any(|it| !context_of(it).is_empty()) {
        scopes.insert(GLOBAL_CONTEXT.to_owned());
    }
    scopes.remove("");
    scopes
}

/// Returns the versions of each scope, in the order of `scopes`. Requests are sent only for the subjects
/// that are not in `listed`.
fn versions(
    listing: &Listing<'_>,
    scopes: &[&str],
    subjects: &SortedSet<String>,
    listed: &Versions,
) -> Vec<Lines> {
    let is_unlisted = |scope: &&str| subjects.contains(*scope) && !listed.contains_key(*scope);
    let unlisted = Vec::from_iter(scopes.iter().copied().filter(is_unlisted));
    let mut fetched = reader::versions(listing, &unlisted).into_iter();
    let lines = scopes.iter().filter_map(|scope| match is_unlisted(scope) {
        true => fetched.next(),
        false => {
            Some(reader::listed_versions(scope, listed.get(*scope).map_or(&[], Vec::as_slice)))
        }
    });
    let lines = Vec::from_iter(lines);
    debug_assert_eq!(lines.len(), scopes.len());
    lines
}

/// Removes the properties that a schema's metadata marks as sensitive, and the credentials in the
/// parameters of rules. Returns the names of what was removed.
fn remove_secrets(fields: &mut Fields) -> Vec<String> {
    let sensitive = fields.get("sensitive").cloned().unwrap_or_default();
    let mut removed = Vec::new();
    for (name, value) in fields {
        let is_secret = |key: &str| match &**name {
            "properties" => items(&sensitive).any(|it| it == key),
            "params" => SECRET_WORDS.iter().any(|it| key.to_ascii_lowercase().contains(it)),
            _ => false,
        };
        match value {
            Value::Object(inner) => {
                removed.extend(inner.keys().filter(|key| is_secret(key)).cloned());
                inner.retain(|key, _| !is_secret(key));
                removed.extend(remove_secrets(inner));
            }
            Value::Array(list) => removed
                .extend(list.iter_mut().filter_map(Value::as_object_mut).flat_map(remove_secrets)),
            _ => {}
        }
    }
    removed
}
