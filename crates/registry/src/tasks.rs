//! Work on the texts of schemas, which needs no state and can take long. `[P]`

use std::sync::Arc;

use md5::{Digest as _, Md5};
use ottla_schemas::{Budget, Format, Policy, Reference, Schema, SchemaError};
use ottla_types::SortedMap;
use uuid::Uuid;

use crate::content::Content;
use crate::error::{Code, Error};

/// A compatibility level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Level(&'static str);

impl Level {
    /// All levels.
    pub const NAMES: [&str; 7] = [
        "NONE",
        "BACKWARD",
        "FORWARD",
        "FULL",
        "BACKWARD_TRANSITIVE",
        "FORWARD_TRANSITIVE",
        "FULL_TRANSITIVE",
    ];
    pub(crate) const NONE: Self = Self("NONE");
    pub(crate) const BACKWARD: Self = Self("BACKWARD");

    /// In any case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::NAMES.into_iter().find(|it| it.eq_ignore_ascii_case(name)).map(Self)
    }

    pub(crate) fn name(self) -> &'static str {
        self.0
    }

    pub(crate) fn is_transitive(self) -> bool {
        self.0.ends_with("TRANSITIVE")
    }

    fn includes(self, direction: &str) -> bool {
        self.0.starts_with(direction) || self.0.starts_with("FULL")
    }
}

/// All that is needed to parse a schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub format: Format,
    pub text: Arc<str>,
    /// Names and texts, each before those that use it.
    pub dependencies: Vec<(String, Arc<str>)>,
}

impl Source {
    fn parse(&self) -> Result<Schema, SchemaError> {
        let references = self.dependencies.iter().map(|(name, text)| Reference { name, text });
        Schema::parse(self.format, &self.text, &Vec::from_iter(references))
    }

    pub fn size(&self) -> usize {
        self.text.len()
            + self
                .dependencies
                .iter()
                .map(|it| size_of_val(it) + it.0.len() + it.1.len())
                .sum::<usize>()
    }

    /// Avro schemas are the same with properties in another order, and with references written out.
    fn fingerprint(&self, schema: &Schema, text: &str) -> Option<Uuid> {
        let hash = match self.format {
            Format::Avro if self.dependencies.is_empty() => Md5::digest(schema.normalized()),
            Format::Avro => {
                let whole = Schema::parse(self.format, &schema.formatted("resolved"), &[]).ok()?;
                Md5::digest(whole.normalized())
            }
            _ => Md5::digest(text),
        };
        Some(Uuid::from_bytes(hash.into()))
    }
}

/// The schema of a request, as it would be stored.
#[derive(Debug)]
pub struct Printed {
    pub text: Arc<str>,
    pub fingerprint: Option<Uuid>,
    pub field_names: Vec<String>,
    /// Of the stricter checks for new schemas.
    pub validation: Result<(), SchemaError>,
}

/// A version's number and GUID.
type VersionKey = (i32, Uuid);
/// The reasons against each version that was compared.
type Verdicts = SortedMap<VersionKey, Result<Vec<String>, Error>>;

/// What each earlier version is compared with.
#[derive(Debug, PartialEq, Eq)]
pub struct Comparison {
    pub level: Level,
    pub policy: Policy,
    pub new: Source,
}

impl Comparison {
    /// Ends with the first version that is not compatible.
    fn run(
        &self,
        earlier: &[(VersionKey, Source)],
        is_late: &dyn Fn() -> bool,
        all: &mut Verdicts,
    ) {
        let new = self.new.parse();
        for (key @ (number, _), old) in earlier {
            let verdict = match is_late() {
                true => Err(Code::Timeout.because(format!(
                    "The registry has compared {} earlier versions, and has no time left for the \
                     others. Try again, delete old versions, or use a level that is not transitive",
                    all.len()
                ))),
                false => self.reasons(&new, *number, old).map_err(|error| {
                    Code::InvalidSchema
                        .because(format!("The comparison with version {number} failed: {error}"))
                }),
            };
            let is_compatible = verdict.as_ref().is_ok_and(Vec::is_empty);
            all.insert(*key, verdict);
            if !is_compatible {
                return;
            }
        }
    }

    /// Each pair has a budget of its own: a shared one would end every history at some length.
    fn reasons(
        &self,
        new: &Result<Schema, SchemaError>,
        number: i32,
        old: &Source,
    ) -> Result<Vec<String>, SchemaError> {
        let new = new.as_ref().map_err(Clone::clone)?;
        let old = match old.parse() {
            Ok(old) => old,
            Err(error) => return Ok(vec![format!("Version {number} is invalid: {error}")]),
        };
        let mut reasons = Vec::new();
        for (direction, reader, writer, problem) in [
            ("BACKWARD", new, &old, format!("The new schema cannot read version {number}")),
            ("FORWARD", &old, new, format!("Version {number} cannot read the new schema")),
        ] {
            if self.level.includes(direction) {
                let found =
                    reader.incompatibilities(writer, self.policy, &mut Budget::default())?;
                reasons.extend(found.iter().map(|it| format!("{problem}: {it}")));
            }
        }
        Ok(reasons)
    }
}

#[derive(Debug)]
pub enum Task {
    /// With true, it normalises.
    Print(Source, bool),
    /// Prints a stored schema for the parameter `format`.
    Format(Source, String),
    /// With the next earlier versions, the newest first.
    Compare(Comparison, Vec<(VersionKey, Source)>),
    /// Sets the fingerprints of stored schemas. One whose references are missing has no source.
    Fingerprint(Vec<(Arc<Content>, Option<Source>)>),
    /// The task of a look-up that has searched so many subjects in vain.
    After(usize, Box<Self>),
}

/// The last task of each kind that a request has needed, with its result.
#[derive(Debug, Default)]
pub struct Results {
    /// A look-up goes on after these subjects, since the next one's results replace theirs.
    pub searched: usize,
    pub printed: Option<(Source, bool, Result<Printed, SchemaError>)>,
    pub formatted: Option<(Source, Result<String, SchemaError>)>,
    pub compared: Option<(Comparison, Verdicts)>,
}

impl Results {
    pub fn run(&mut self, task: Task, is_late: &dyn Fn() -> bool) {
        match task {
            Task::Print(source, normalizes) => {
                let printed = source.parse().map(|schema| {
                    let text = if normalizes { schema.normalized() } else { schema.text() };
                    let fingerprint = source.fingerprint(&schema, &text);
                    Printed {
                        text: text.into(),
                        fingerprint,
                        field_names: schema.field_names(),
                        validation: schema.validate(),
                    }
                });
                self.printed = Some((source, normalizes, printed));
            }
            Task::Format(source, format) => {
                let text = source.parse().map(|schema| schema.formatted(&format));
                self.formatted = Some((source, text));
            }
            Task::Compare(comparison, earlier) => {
                let known = self.compared.take().filter(|(done, _)| *done == comparison);
                let mut verdicts = known.map_or_default(|(_, verdicts)| verdicts);
                comparison.run(&earlier, is_late, &mut verdicts);
                self.compared = Some((comparison, verdicts));
            }
            Task::After(searched, task) => {
                self.searched = searched;
                self.run(*task, is_late);
            }
            Task::Fingerprint(all) => {
                for (content, source) in all {
                    content.fingerprint.get_or_init(|| {
                        let schema = source.as_ref()?.parse().ok()?;
                        source?.fingerprint(&schema, &schema.text())
                    });
                }
            }
        }
    }
}
