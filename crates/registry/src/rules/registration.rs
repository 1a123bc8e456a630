//! Requests with a schema: finding it in a subject, comparing it, and registering it. `[P]`

use std::sync::Arc;

use ottla_schemas::limits::MAX_REASONS;
use ottla_schemas::{Format, SchemaError};
use ottla_types::{Sort as _, SortedSet};
use serde_json::{Value, json};

use super::reading::Description;
use super::settings::IMPORT;
use super::{Call, Decided, Decision, Stop, commit, no_schema, no_version, parse_version, respond};
use crate::content::{Content, Metadata, Reference, RuleSet, VERSION_PROPERTY};
use crate::difference;
use crate::error::{Code, Error};
use crate::record::{Entry, Record};
use crate::request::{Fields, Right};
use crate::state::Version;
use crate::subject::{ALL_CONTEXTS, DEFAULT_CONTEXT, context_of, is_context};
use crate::tasks::{Comparison, Level, Source, Task};

/// Bounds the memory and time of one task. The request then asks for the next ones.
const FINGERPRINTS_AT_ONCE: usize = 16;
/// The same for the earlier versions of a comparison, with what they refer to.
const COMPARED_BYTES_AT_ONCE: usize = 16 << 20;

/// The body of such a request.
#[derive(Clone)]
struct Submission {
    format: Format,
    /// `None` if it is missing or blank.
    text: Option<Arc<str>>,
    references: Vec<Reference>,
    metadata: Option<Metadata>,
    rule_set: Option<Arc<RuleSet>>,
    id: Option<i32>,
    /// -1 asks for the next one.
    version: Option<i32>,
}

impl Submission {
    fn parse(fields: &Fields) -> Result<Self, Error> {
        let objects = |list: &Value| {
            list.as_array()?.iter().map(|it| it.as_object().cloned().map(Fields)).collect()
        };
        let reference =
            |it: &Fields| match (it.text("name")?, it.text("subject")?, it.number("version")?) {
                (Some(name), Some(subject), Some(version)) => {
                    Ok(Reference { name, subject, version })
                }
                _ => Err(invalid("a reference needs a name, a subject and a version")),
            };
        let references: Vec<_> = fields.get("references", objects)?.unwrap_or_default();
        let format =
            fields.text("schemaType")?.map_or(Some(Format::Avro), |it| Format::from_name(&it));
        for name in ["schemaTagsToAdd", "schemaTagsToRemove"] {
            if fields.0.get(name).is_some_and(|tags| tags.get(0).is_some()) {
                return Err(invalid(&format!(
                    "{name} is not supported; put the tags into the schema"
                )));
            }
        }
        Ok(Self {
            text: fields.text("schema")?.filter(|it| !it.trim().is_empty()).map(Arc::from),
            metadata: fields.metadata("metadata")?,
            rule_set: fields.get("ruleSet", RuleSet::from_json)?,
            id: fields.number("id")?.filter(|id| *id >= 0),
            version: fields.number("version")?.filter(|version| *version != 0),
            references: references.iter().map(reference).collect::<Result<_, _>>()?,
            format: format.ok_or_else(|| invalid("schemaType must be AVRO, JSON or PROTOBUF"))?,
        })
    }
}

/// The schema of a request, parsed.
struct Candidate<'a> {
    /// With the text to store, and the metadata of the request.
    content: Content,
    source: Source,
    validation: &'a Result<(), SchemaError>,
    field_names: &'a [String],
}

fn invalid(reason: &str) -> Error {
    SchemaError::Invalid(reason.to_owned()).into()
}

/// Why `validateFields` refuses a schema with these fields and metadata after those of `latest`.
fn reserved_conflicts(
    fields: &[String],
    new: Option<&Metadata>,
    latest: Option<&Metadata>,
) -> Vec<String> {
    let [reserved, before] = [new, latest].map(|metadata| {
        let list = metadata.and_then(|it| it.property("confluent:reserved")).unwrap_or_default();
        SortedSet::from_iter(list.split(',').map(str::trim).filter(|it| !it.is_empty()))
    });
    let freed =
        before.difference(&reserved).map(|it| format!("The field {it:.200} must stay reserved"));
    let used = fields.iter().filter(|it| reserved.contains(it.as_str()));
    freed
        .chain(used.map(|it| format!("The field {it:.200} is reserved")))
        .take(MAX_REASONS)
        .collect()
}

impl<'a> Call<'a> {
    pub(super) fn look_up(&self, subject: &str) -> Decided {
        let submission = Submission::parse(&self.request.fields()?)?;
        let with_deleted = self.request.flag("deleted");
        let others = self.namesakes(subject).filter(|it| self.may_read(it));
        let all = [subject].into_iter().chain(others);
        for (index, name) in all.enumerate().skip(self.results.searched) {
            match self.look_up_in(name, submission.clone(), with_deleted) {
                Ok(Some(found)) => return respond(&found),
                Ok(None) => {}
                Err(Stop::Needs(task)) => return Err(Stop::Needs(Task::After(index, task).into())),
                // The references need not exist in another context.
                Err(Stop::Refused(_)) if index > 0 => {}
                Err(refusal) => return Err(refusal),
            }
        }
        self.existing(subject, with_deleted)?;
        let mut error = no_schema();
        if let Some(hint) = self.hint(subject, submission) {
            error.message += &format!(". Hint: {hint}");
        }
        Err(error.into())
    }

    /// It uses the text that the search has printed, and asks for no further task.
    fn hint(&self, subject: &str, submission: Submission) -> Option<String> {
        let latest = self.state.latest(subject)?;
        let sent = self.content(subject, submission, true).ok()?;
        let (_, _, printed) = self.results.printed.as_ref()?;
        Some(difference::hint(&sent, &printed.as_ref().ok()?.text, &latest.content, latest.number))
    }

    fn look_up_in(
        &self,
        subject: &str,
        submission: Submission,
        with_deleted: bool,
    ) -> Result<Option<Description<'_>>, Stop> {
        let versions = self.state.versions(subject).iter().rev();
        let versions: Vec<_> = versions.filter(|it| with_deleted || !it.is_deleted).collect();
        if versions.is_empty() || submission.text.is_none() {
            return Ok(None);
        }
        let sent = self.content(subject, submission, true)?;
        let found = self.find(subject, &sent, &versions, true)?;
        if found.is_none() {
            self.validate(subject, &self.candidate(subject, &sent)?, false)?;
        }
        Ok(found)
    }

    pub(super) fn check_compatibility(&self, subject: &str, version: Option<&str>) -> Decided {
        self.require(Right::Read(subject))?;
        let fields = self.request.fields()?;
        let earlier = match version.map(parse_version).transpose()? {
            None => self.state.versions(subject),
            Some(None) => self.state.latest(subject).map_or(&[][..], std::slice::from_ref),
            Some(Some(number)) => {
                let found = self.state.version(subject, number).filter(|it| !it.is_deleted);
                std::slice::from_ref(found.ok_or_else(|| no_version(&number.to_string()))?)
            }
        };
        let compare = || {
            let sent = self.content(subject, Submission::parse(&fields)?, false)?;
            let candidate = self.candidate(subject, &sent)?;
            self.compare(subject, &candidate, self.full_metadata(subject, &sent).as_ref(), earlier)
        };
        let is_verbose = self.request.flag("verbose");
        let reasons = match compare() {
            Err(Stop::Refused(it)) if is_verbose && it.code == Code::InvalidSchema => {
                vec![it.message]
            }
            reasons => reasons?,
        };
        let mut body = json!({ "is_compatible": reasons.is_empty() });
        if is_verbose {
            body["messages"] = reasons.into();
        }
        respond(&body)
    }

    pub(super) fn register(&self, subject: &str) -> Decided {
        let mut submission = Submission::parse(&self.request.fields()?)?;
        let Submission { id, version: wanted, .. } = submission;
        let latest = self.state.latest(subject);
        if let Some(latest) = latest.filter(|_| submission.text.is_none()) {
            // Only the metadata change.
            submission.format = latest.content.format;
            submission.text = Some(latest.content.text.clone());
            submission.references.clone_from(&latest.content.references);
        }
        let is_import = self.mode(subject) == IMPORT;
        let mut rule_sets =
            submission.rule_set.iter().chain(latest.and_then(|it| it.content.rule_set.as_ref()));
        let drops_rules = !is_import && rule_sets.any(|it| it.rules().next().is_some());
        let sent = self.content(subject, submission, is_import)?;
        let versions = self.state.versions(subject).iter().rev().filter(|it| {
            let is_latest = latest.is_some_and(|latest| latest.number == it.number);
            !it.is_deleted
                && id.is_none_or(|id| id == it.id)
                && match wanted {
                    None => true,
                    Some(-1) => is_latest,
                    // Without an id, the number asks that no other version has come first.
                    Some(number) => number == it.number && id.is_some(),
                }
        });
        if let Some(found) =
            self.find(subject, &sent, &Vec::from_iter(versions), wanted != Some(-1))?
        {
            return respond(&Description { subject: None, ..found });
        }
        if is_context(subject) || subject.starts_with(ALL_CONTEXTS) {
            return Err(Code::InvalidSubject.because(format!("'{subject}' is no subject")).into());
        }
        self.admit(subject)?;
        self.require_writable(subject)?;
        let candidate = self.candidate(subject, &sent)?;
        let refuse =
            |reason| Err(Code::NotPermitted.because(format!("Subject '{subject}' {reason}")));
        let (number, content) = match (is_import, id) {
            (false, None) => self.next_version(subject, &candidate, wanted)?,
            (true, Some(_)) => {
                self.require(Right::Administer)?;
                let number =
                    wanted.filter(|it| *it > 0).map_or_else(|| self.next_number(subject), Ok)?;
                (number, candidate.content)
            }
            (true, None) => refuse("is in import mode, so the request needs an id")?,
            (false, Some(_)) => refuse("is not in import mode, so the request cannot have an id")?,
        };
        let id = self.id_for(context_of(subject), &content, id)?;
        let entry = Entry { id, content: Arc::new(content), is_deleted: false };
        let version = Version { subject: subject.into(), number, timestamp: 0, entry };
        let body =
            Description { subject: None, ts: None, deleted: None, ..self.describe(&version)? };
        let warning = drops_rules.then(|| {
            format!(
                "Version {number} of subject '{subject}' lacks the ruleSet of its request or of the \
                 version before: only the mode IMPORT stores rules"
            )
        });
        Ok(Decision { warning, ..commit(self.records_for(&version)?, &body)? })
    }

    fn next_number(&self, subject: &str) -> Result<i32, Error> {
        let last = self.state.versions(subject).last().map_or(0, |it| it.number);
        last.checked_add(1).ok_or_else(|| Code::NotPermitted.because("No version number is left"))
    }

    fn next_version(
        &self,
        subject: &str,
        candidate: &Candidate<'_>,
        wanted: Option<i32>,
    ) -> Result<(i32, Content), Stop> {
        let number = self.next_number(subject)?;
        if wanted.is_some_and(|wanted| wanted > 0 && wanted != number) {
            return Err(invalid(&format!("the next version is {number}")).into());
        }
        let mut metadata = self.full_metadata(subject, &candidate.content);
        if wanted.is_some() || metadata.iter().any(|it| it.property(VERSION_PROPERTY).is_some()) {
            metadata = Some(metadata.unwrap_or_default().with_version(Some(number)));
        }
        let reasons =
            self.compare(subject, candidate, metadata.as_ref(), self.state.versions(subject))?;
        if !reasons.is_empty() {
            // Applications and their tests look for these first words.
            return Err(Stop::Refused(Code::Incompatible.because(format!(
                "Schema being registered is incompatible with an earlier schema for subject \
                 \"{subject}\", whose level is {}. {}",
                self.level(subject).name(),
                reasons.join(". ")
            ))));
        }
        Ok((number, candidate.content.with_metadata(metadata)))
    }

    /// An id never stands for two contents, and a GUID only after an import.
    fn id_for(&self, context: &str, content: &Content, wanted: Option<i32>) -> Result<i32, Error> {
        let refuse = |reason: String| Code::NotPermitted.because(reason);
        let same_guid = || self.state.with_guid(content.guid);
        let same = || same_guid().filter(|it| *it.content == *content);
        if wanted.is_none() && same_guid().next().is_some() && same().next().is_none() {
            return Err(refuse(format!(
                "A schema of another type or text has the GUID {}",
                content.guid
            )));
        }
        let known = || same().find(|it| it.context() == context).map(|it| it.id);
        let id = wanted.or_else(known).or_else(|| self.state.highest_id(context).checked_add(1));
        let id = id.ok_or_else(|| refuse(format!("Context {context} has no id left")))?;
        match self.state.with_id(id).find(|it| it.context() == context) {
            Some(other) if *other.content != *content => {
                Err(refuse(format!("Another schema has the id {id}")))
            }
            _ => Ok(id),
        }
    }

    fn records_for(&self, new: &Version) -> Result<Vec<Record>, Error> {
        let context = new.context();
        let mut records = Vec::new();
        if context != DEFAULT_CONTEXT && !self.state.contexts.contains(context) {
            records.push(Record::Context(context.to_owned(), true));
        }
        if let Some(replaced) = self.state.version(&new.subject, new.number) {
            if replaced.content != new.content {
                self.require_unreferenced(replaced, |_| true)?;
            }
            records.extend(self.state.keep_highest_id(context));
        }
        // A schema that returns leaves its deleted version, unless another schema still needs that.
        let earlier = self.state.versions(&new.subject).iter().filter(|it| {
            it.is_deleted
                && it.id == new.id
                && it.number < new.number
                && self.state.referrers(it).next().is_none()
        });
        records.extend(earlier.map(|it| it.record(None)));
        records.push(new.record(Some(new.entry.clone())));
        Ok(records)
    }

    fn normalizes(&self, subject: &str) -> bool {
        self.request.flag("normalize") || self.setting(subject, "normalize") == true
    }

    /// The content with the text as it was sent.
    fn content(
        &self,
        subject: &str,
        sent: Submission,
        with_deleted: bool,
    ) -> Result<Content, Error> {
        let Submission { format, text, mut references, metadata, rule_set, .. } = sent;
        self.pin(context_of(subject), &mut references, with_deleted)?;
        if self.normalizes(subject) {
            references.order();
            references.dedup();
        }
        let text = text.ok_or_else(|| invalid("it is empty"))?;
        let rule_set = rule_set.filter(|_| self.mode(subject) == IMPORT);
        Ok(Content::new(format, text, references, metadata, rule_set))
    }

    fn candidate(&self, subject: &str, sent: &Content) -> Result<Candidate<'a>, Stop> {
        let source = self.source(context_of(subject), sent)?;
        let normalizes = self.normalizes(subject);
        let Content { format, references, metadata, rule_set, .. } = sent;
        let printed = match &self.results.printed {
            Some((done, normalized, printed)) if *done == source && *normalized == normalizes => {
                printed
            }
            _ => return Err(Stop::Needs(Task::Print(source, normalizes).into())),
        };
        let printed = match printed {
            // Another registry can have wider limits, and has printed the text already.
            Err(SchemaError::Limit(_)) if self.mode(subject) == IMPORT => {
                let content = sent.with_metadata(metadata.clone());
                return Ok(Candidate { content, source, validation: &Ok(()), field_names: &[] });
            }
            printed => printed.as_ref().map_err(|error| Error::from(error.clone()))?,
        };
        if printed.text.is_empty() {
            return Err(invalid("it is empty").into());
        }
        let content = Content::new(
            *format,
            printed.text.clone(),
            references.clone(),
            metadata.clone(),
            rule_set.clone(),
        );
        let content = Content { fingerprint: printed.fingerprint.into(), ..content };
        Ok(Candidate {
            content,
            source,
            validation: &printed.validation,
            field_names: &printed.field_names,
        })
    }

    /// Old registries hold Avro schemas with wrong defaults, which must be found. An import only
    /// needs the syntax.
    fn validate(
        &self,
        subject: &str,
        candidate: &Candidate<'_>,
        is_new: bool,
    ) -> Result<(), Error> {
        let is_checked = self.setting(subject, "validateNewSchemas") != false;
        let is_exempt = match candidate.content.format {
            Format::Avro => !is_new || !is_checked,
            Format::Json => !is_checked,
            Format::Protobuf => false,
        };
        if is_exempt || self.mode(subject) == IMPORT {
            return Ok(());
        }
        Ok(candidate.validation.clone()?)
    }

    /// Those of the request or else of the latest version, between the two of the settings.
    fn full_metadata(&self, subject: &str, sent: &Content) -> Option<Metadata> {
        let configured = |name| Metadata::from_json(self.setting(subject, name));
        let own =
            sent.metadata.clone().or_else(|| self.state.latest(subject)?.content.metadata.clone());
        let layers = [configured("defaultMetadata"), own, configured("overrideMetadata")];
        layers.into_iter().flatten().reduce(Metadata::merged)
    }

    /// The first of `versions` that has this schema. The cheap ways come first.
    fn find(
        &self,
        subject: &str,
        sent: &Content,
        versions: &[&'a Version],
        inherits_metadata: bool,
    ) -> Result<Option<Description<'_>>, Stop> {
        let exact = |content: &Content| versions.iter().copied().find(|it| *it.content == *content);
        let brief = |it| Ok(Some(Description { ts: None, deleted: None, ..self.describe(it)? }));
        if let Some(version) = exact(sent).filter(|_| !self.normalizes(subject)) {
            return brief(version);
        }
        let printed = self.candidate(subject, sent)?.content;
        let full = printed.with_metadata(match inherits_metadata {
            true => self.full_metadata(subject, sent),
            false => sent.metadata.clone(),
        });
        if let Some(version) = exact(&printed).or_else(|| exact(&full)) {
            return brief(version);
        }
        let unnumbered = |it: &Content| it.metadata.clone().unwrap_or_default().with_version(None);
        let metadata = [unnumbered(&printed), unnumbered(&full)];
        let number = sent.property(VERSION_PROPERTY);
        let may_be_resolved = sent.format == Format::Avro && sent.references.is_empty();
        let similar = Vec::from_iter(versions.iter().copied().filter(|it| {
            it.content.format == sent.format
                && (may_be_resolved || sent.references == it.content.references)
                && number.is_none_or(|number| number == it.number.to_string())
                && (sent.rule_set.is_none() || sent.rule_set == it.content.rule_set)
                && metadata.contains(&unnumbered(&it.content))
        }));
        let mut missing = Vec::new();
        for version in similar.iter().filter(|it| it.content.fingerprint.get().is_none()) {
            match self.source(version.context(), &version.content) {
                // Another sender may be able to read its references.
                Err(error) if error.code == Code::Forbidden => {}
                source => missing.push((version.content.clone(), source.ok())),
            }
            if missing.len() == FINGERPRINTS_AT_ONCE {
                break;
            }
        }
        if !missing.is_empty() {
            return Err(Stop::Needs(Task::Fingerprint(missing).into()));
        }
        let Some(wanted @ Some(_)) = printed.fingerprint.get() else { return Ok(None) };
        let found = similar.into_iter().find(|it| it.content.fingerprint.get() == Some(wanted));
        found.map(|version| self.describe(version)).transpose()
    }

    /// Validates a new schema, and returns why the subject's level forbids it after these versions.
    fn compare(
        &self,
        subject: &str,
        candidate: &Candidate<'_>,
        metadata: Option<&Metadata>,
        versions: &[Version],
    ) -> Result<Vec<String>, Stop> {
        self.validate(subject, candidate, true)?;
        if self.setting(subject, "validateFields") == true {
            let latest = versions.iter().rfind(|it| !it.is_deleted);
            let before = latest.and_then(|it| it.content.metadata.as_ref());
            let reasons = reserved_conflicts(candidate.field_names, metadata, before);
            if !reasons.is_empty() {
                return Ok(reasons);
            }
        }
        let level = self.level(subject);
        let group = self.setting(subject, "compatibilityGroup").as_str();
        let is_in_group = |version: &&Version| {
            group.is_none_or(|key| {
                version.content.property(key) == metadata.and_then(|it| it.property(key))
            })
        };
        let count =
            if level.is_transitive() { usize::MAX } else { usize::from(level != Level::NONE) };
        let versions =
            versions.iter().rev().filter(|it| !it.is_deleted).filter(is_in_group).take(count);
        let comparison =
            Comparison { level, policy: self.policy(subject), new: candidate.source.clone() };
        let known = self.results.compared.as_ref().filter(|(done, _)| *done == comparison);
        let mut earlier = Vec::new();
        let mut bytes = 0;
        for version in versions {
            let key = (version.number, version.content.guid);
            match known.and_then(|(_, verdicts)| verdicts.get(&key)) {
                Some(Ok(reasons)) if reasons.is_empty() => {}
                Some(verdict) => return Ok(verdict.clone()?),
                None if bytes > COMPARED_BYTES_AT_ONCE => break,
                None => {
                    let source = self.source(version.context(), &version.content)?;
                    bytes += source.size();
                    earlier.push((key, source));
                }
            }
        }
        match earlier.is_empty() {
            true => Ok(Vec::new()),
            false => Err(Stop::Needs(Task::Compare(comparison, earlier).into())),
        }
    }
}
