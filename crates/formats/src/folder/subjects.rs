//! `subjects.jsonl` and `schemas/`, which become a registry in memory.
//!
//! A version with an id is taken as it is. The others are registered after those, as `ottla schemas
//! register` does, and get the next ids.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use ottla_registry::Draft;
use ottla_schemas::Format;
use ottla_schemas::json::Node;
use ottla_schemas::project::outline;
use ottla_types::{SortedMap, SortedSet};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{
    Result, SCHEMAS, SUBJECTS, at_line, check_reachable, entries, in_file, names, parse_object,
    read_objects,
};
use crate::reader::{indented, without_blanks};
use crate::schemas::client::SchemaReference;
use crate::schemas::loader::{Disk, text_of};
use crate::schemas::{Encoder, Loader, OUTERMOST, Part, Registration, RegistryClient};

const ENDINGS: [(&str, Format); 3] =
    [("avsc", Format::Avro), ("proto", Format::Protobuf), ("json", Format::Json)];

/// A line of `subjects.jsonl`. The names are those of the REST API, except for the last three.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Line {
    /// Empty for the settings of all.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub subject: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub deleted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<SchemaReference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Map<String, Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Map<String, Value>>,
    /// In place of `schema`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config: Option<Map<String, Value>>,
    /// The Protobuf message of the subject's records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl Line {
    fn parse(text: &[u8], line: usize) -> Result<Self> {
        let parsed: Self = parse_object(text, line)?;
        parsed.problem().map_or(Ok(parsed), |problem| Err(problem.into()))
    }

    fn problem(&self) -> Option<&'static str> {
        let has_schema = self.file.is_some() || self.schema.is_some();
        let is_exact = self.id.or(self.version).is_some()
            || self.deleted
            || self.schema.is_some()
            || !self.references.is_empty()
            || self.metadata.is_some()
            || self.rule_set.is_some();
        if self.subject.is_empty() && (has_schema || self.message.is_some()) {
            Some("missing field `subject`")
        } else if self.file.is_some() && self.schema.is_some() {
            Some("there is both `file` and `schema`")
        } else if !has_schema
            && (is_exact
                || self.schema_type.is_some()
                || self.config.is_none() && self.message.is_none())
        {
            Some("missing field `file`")
        } else if is_exact && self.id.and(self.version).is_none() {
            Some("expected both `id` and `version`, or else only `subject` and `file`")
        } else {
            None
        }
    }

    fn format(&self, file: &Path) -> Result<Format> {
        if let Some(name) = &self.schema_type {
            return Format::from_name(name)
                .ok_or_else(|| "schemaType must be AVRO, JSON or PROTOBUF".into());
        }
        let known = ENDINGS
            .iter()
            .find(|(ending, _)| file.extension().is_some_and(|it| it.eq_ignore_ascii_case(ending)));
        known
            .map(|it| it.1)
            .ok_or_else(|| in_file(file, "expected the ending .avsc, .proto or .json"))
    }
}

/// What a registry stores for a file. The text decides a schema's GUID, so it must not depend on the
/// line ends that git and editors choose.
fn stored_text(format: Format, file: &str) -> Result<String> {
    outline(format, file).map_err(|error| error.to_string())?;
    if format == Format::Protobuf {
        return Ok(file.replace("\r\n", "\n"));
    }
    // A comment would swallow what follows it on one line.
    Node::parse_strictly(file, 1).map_err(|error| error.to_string())?;
    String::from_utf8(without_blanks(file.as_bytes())).map_err(|error| error.to_string())
}

/// The ending and text of a file for people. `None` if no file would give this schema back exactly.
pub fn as_file(schema_type: &str, schema: &str) -> Option<(&'static str, String)> {
    let (ending, format) = ENDINGS.into_iter().find(|it| it.1.name() == schema_type)?;
    // This also limits the depth.
    (stored_text(format, schema).ok()? == schema).then_some(())?;
    let file = match format {
        Format::Protobuf => schema.to_owned(),
        _ => String::from_utf8(indented(schema.as_bytes())).ok()?,
    };
    (stored_text(format, &file).ok()? == schema).then_some((ending, file))
}

fn is_of_topic(subject: &str) -> bool {
    subject.ends_with("-value") || subject.ends_with("-key")
}

#[derive(Clone, Debug, Default)]
pub struct Subjects {
    pub registry: Draft,
    pub(super) messages: SortedMap<String, String>,
    /// The subjects from the names of files that can encode no topic's records.
    pub(super) loose: Vec<String>,
    /// The highest id of the lines. Higher ones were chosen here.
    pub(super) last_given_id: i32,
    /// The warnings about files that lie among the versions of a subject, but are not one of them.
    pub(super) unread_files: Vec<String>,
}

impl Subjects {
    /// Versions without an id get one above `reserved`.
    pub fn read(folder: &Path, reserved: i32, warnings: &mut Vec<String>) -> Result<Self> {
        Self::read_from(&Rc::default(), folder, reserved, warnings)
    }

    /// Does the same, and lets `disk` observe everything in the file system that the result depends on.
    pub(super) fn read_from(
        disk: &Rc<Disk>,
        folder: &Path,
        reserved: i32,
        warnings: &mut Vec<String>,
    ) -> Result<Self> {
        let path = &folder.join(SUBJECTS);
        disk.observe_file(path);
        disk.observe_names(&folder.join(SCHEMAS));
        let mut subjects = Self::default();
        let mut lines = Vec::new();
        if path.exists() {
            read_objects(path, &mut |text, number| {
                let mut line = Line::parse(text, number)?;
                subjects.add(disk, folder, &mut line)?;
                lines.push((number, line));
                Ok(())
            })?;
        }
        subjects.last_given_id = subjects.registry.highest_id();
        subjects.registry.reserve_ids(reserved);
        for (number, line) in &lines {
            if let (None, Some(file)) = (line.id, &line.file) {
                let registered = subjects.register(disk, folder, line, &folder.join(file));
                warnings.extend(registered.map_err(|reason| at_line(path, *number, reason))?);
            }
            // Registries can have such schemas, so it is no error.
            let broken = line
                .references
                .iter()
                .filter(|it| !subjects.registry.resolves(&line.subject, &it.subject, it.version));
            warnings.extend(broken.map(|it| {
                at_line(
                    path,
                    *number,
                    format!("the folder lacks version {} of {}", it.version, it.subject),
                )
            }));
        }
        let files = lines
            .iter()
            .filter_map(|(_, line)| Some((folder.join(line.file.as_ref()?), line.id.is_some())));
        subjects.add_other_files(disk, folder, &files.collect(), warnings)?;
        for (number, line) in &lines {
            if line.message.is_some() && !subjects.registry.has_subject(&line.subject) {
                return Err(at_line(
                    path,
                    *number,
                    format!("there is no subject {}", line.subject),
                ));
            }
        }
        Ok(subjects)
    }

    /// Takes the settings of a line, and its version if that has an id.
    fn add(&mut self, disk: &Disk, folder: &Path, line: &mut Line) -> Result<()> {
        if let Some(config) = line.config.take() {
            self.registry.set_config(&line.subject, config)?;
        }
        self.messages.extend(line.message.clone().map(|it| (line.subject.clone(), it)));
        let Some(number) = line.version else { return Ok(()) };
        if let Some(path) = line.file.as_ref().map(|it| folder.join(it)) {
            let format = line.format(&path)?;
            let text = disk.read(&path, u64::MAX).and_then(|bytes| text_of(format, &bytes));
            let text = text.map_err(|it| in_file(&path, it))?;
            line.schema = Some(stored_text(format, &text).map_err(|it| in_file(&path, it))?);
            line.schema_type = Some(format.name().into());
        }
        let fields = serde_json::to_vec(line).map_err(|error| error.to_string())?;
        line.schema = None;
        self.registry.add_version(&line.subject, number, &fields)
    }

    /// Each file directly in `schemas/` is a subject. `named` says of the lines' files whether they have ids.
    fn add_other_files(
        &mut self,
        disk: &Rc<Disk>,
        folder: &Path,
        named: &SortedMap<PathBuf, bool>,
        warnings: &mut Vec<String>,
    ) -> Result<()> {
        let exported: SortedSet<_> =
            named.iter().filter(|it| *it.1).filter_map(|it| it.0.parent()).collect();
        for (name, path) in entries(&folder.join(SCHEMAS))? {
            disk.observe_place(&path);
            check_reachable(&path)?;
            // Other folders have imports.
            let has_versions = path.is_dir() && is_of_topic(&name);
            if has_versions || exported.contains(&*path) {
                disk.observe_names(&path);
                let unnamed = entries(&path)?.into_iter().filter(|it| !named.contains_key(&it.1));
                let reason = format!("it is not read, since no line of {SUBJECTS} names it");
                let unread = Vec::from_iter(unnamed.map(|it| in_file(&it.1, &reason)));
                // A version without an id is read with the files that it imports.
                if !named.iter().any(|(file, has_id)| !has_id && file.starts_with(&path)) {
                    self.unread_files.extend_from_slice(&unread);
                }
                warnings.extend(unread);
            } else if !path.is_dir() && !named.contains_key(&path) {
                let stem = name.rsplit_once('.').map_or(&*name, |it| it.0);
                let subject = names::decoded(stem.trim_suffix(".schema"));
                self.loose.extend((!is_of_topic(&subject)).then(|| subject.clone()));
                warnings.extend(self.register(
                    disk,
                    folder,
                    &Line { subject, ..Line::default() },
                    &path,
                )?);
            }
        }
        Ok(())
    }

    /// Returns warnings.
    fn register(
        &self,
        disk: &Rc<Disk>,
        folder: &Path,
        line: &Line,
        file: &Path,
    ) -> Result<Vec<String>> {
        let imports = Some(folder.join(SCHEMAS)).filter(|it| it.is_dir());
        let paths = Vec::from_iter([file.to_owned()].into_iter().chain(imports));
        let loader = Loader::on_shared_disk(disk, &paths, &[], Some(line.format(file)?))?;
        let registration = Registration::load_with_damage(&line.subject, loader, None)?;
        let usual_subjects = registration.subjects();
        let registration = registration.apart_from_namesakes(&self.client());
        // Other subjects are chosen by looking at the files around the schema.
        if registration.subjects() != usual_subjects {
            disk.note_gap();
        }
        registration.register(&self.client()).map_err(|error| in_file(file, error))?;
        let warnings = registration.warnings.iter().map(|it| in_file(file, it));
        Ok(warnings.chain(registration.damage.clone()).collect())
    }

    pub(super) fn client(&self) -> RegistryClient<'_> {
        RegistryClient::of_draft(&self.registry)
    }

    /// For the subject's latest version.
    pub(super) fn encoder(&self, part: Part, subject: &str) -> Result<Encoder> {
        let message = self.messages.get(subject).map_or(OUTERMOST, String::as_str);
        let client = self.client();
        Encoder::new(&client, part, subject, None, Some(message)).map_err(
            |error| match Encoder::new(&client, part, subject, None, None) {
                Ok(_) => format!(
                    r#"{error}. Add "{}_type": "NAME" to the line, or add to {SUBJECTS}: {{"subject": "{subject}", "message": "NAME"}}"#,
                    part.name()
                ),
                Err(_) => error.to_string(),
            },
        )
    }
}
