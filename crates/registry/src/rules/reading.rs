//! Lists, and schemas by version, id or GUID. Lists leave out what the sender may not read. `[P]`

use std::borrow::Cow;

use ottla_types::{SortedMap, SortedSet};
use serde::Serialize;
use serde_json::json;
use uuid::Uuid;

use super::{Call, Decided, Decision, Stop, no_route, no_schema, respond};
use crate::content::{Content, Metadata, Reference, RuleSet};
use crate::error::{Code, Error};
use crate::request::Response;
use crate::state::Version;
use crate::subject::{DEFAULT_CONTEXT, context_of, has_prefix, is_unqualified, qualify};
use crate::tasks::Task;

/// Maximum size of the schemas in one response.
const MAX_LIST_BYTES: usize = 64 << 20;

/// A version in a response. Each route leaves out other fields.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Description<'v> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<&'v str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    pub guid: String,
    pub schema_type: &'static str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub references: Cow<'v, [Reference]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<&'v Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<&'v RuleSet>,
    pub schema: &'v str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ts: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<bool>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub aliases: &'v [&'v str],
}

impl<'v> Description<'v> {
    fn of(version: &'v Version) -> Self {
        let content = &version.content;
        Self {
            subject: Some(&version.subject),
            id: Some(version.id),
            version: Some(version.number),
            guid: content.guid.to_string(),
            schema_type: content.format.name(),
            references: Cow::Borrowed(&content.references),
            metadata: content.metadata.as_ref(),
            rule_set: content.rule_set.as_deref(),
            schema: &content.text,
            max_id: None,
            ts: Some(version.timestamp),
            deleted: Some(version.is_deleted),
            aliases: &[],
        }
    }
}

impl<'a> Call<'a> {
    /// Applies the parameters `format` and `referenceFormat`.
    pub(super) fn describe<'v>(&'v self, version: &'v Version) -> Result<Description<'v>, Stop> {
        let mut description = Description::of(version);
        if let Some(format) = self.request.parameter("format").filter(|it| !it.trim().is_empty()) {
            let source = self.source(version.context(), &version.content)?;
            description.schema = match &self.results.formatted {
                Some((done, text)) if *done == source => {
                    text.as_ref().map_err(|error| Error::from(error.clone()))?
                }
                _ => return Err(Stop::Needs(Task::Format(source, format.to_owned()).into())),
            };
        }
        if self.request.parameter("referenceFormat") == Some("qualified") {
            for reference in description.references.to_mut() {
                reference.subject = qualify(version.context(), &reference.subject);
            }
            // As in Confluent's response, the GUID is that of the content as it is shown.
            let Content { format, text, metadata, rule_set, .. } = &*version.content;
            let references = description.references.to_vec();
            let shown =
                Content::new(*format, text.clone(), references, metadata.clone(), rule_set.clone());
            description.guid = shown.guid.to_string();
        }
        Ok(description)
    }

    fn bare_text(&self, version: &Version) -> Decided {
        let body = self.describe(version)?.schema.into();
        Ok(Decision::without_records(Response { status: 200, body }))
    }

    fn is_listed(&self, is_deleted: bool) -> bool {
        match self.request.flag("deletedOnly") {
            true => is_deleted,
            false => !is_deleted || self.request.flag("deleted"),
        }
    }

    /// Whether a name fits `subjectPrefix`.
    fn selection(&self, default: &str) -> impl Fn(&str) -> bool {
        let prefix = self.request.parameter("subjectPrefix").unwrap_or(default);
        let prefix = match self.request.context {
            Some(_) => self.scope(prefix.trim_prefix(":*:")),
            None => prefix.to_owned(),
        };
        move |name| has_prefix(name, &prefix)
    }

    pub(super) fn list_subjects(&self) -> Decided {
        let fits = self.selection(":*:");
        let subjects = self.state.subjects.iter().filter(|(it, _)| fits(it) && self.may_read(it));
        let listed = subjects.filter(|(_, all)| self.is_listed(all.iter().all(|it| it.is_deleted)));
        respond(&self.request.page(listed.map(|(name, _)| &**name))?)
    }

    pub(super) fn list_schemas(&self) -> Decided {
        let is_latest_only = self.request.flag("latestOnly");
        let fits = self.selection("");
        let mut aliases = SortedMap::<String, Vec<&str>>::new();
        let scopes = self.state.configs.keys().take_while(|_| self.request.flag("aliases"));
        for alias in scopes.filter(|it| fits(it) && self.may_read(it)) {
            if let Some(target) = self.alias_target(alias) {
                aliases.entry(target).or_default().push(alias);
            }
        }
        let aliases_of = |subject: &str| aliases.get(subject).map_or(&[][..], Vec::as_slice);
        let subjects = self
            .state
            .subjects
            .iter()
            .filter(|(it, _)| (fits(it) || !aliases_of(it).is_empty()) && self.may_read(it));
        let versions = subjects.flat_map(|(_, versions)| {
            let listed = versions.iter().filter(|it| self.is_listed(it.is_deleted));
            let earlier = if is_latest_only { listed.clone().count().saturating_sub(1) } else { 0 };
            listed.skip(earlier)
        });
        let rule_type = self.request.parameter("ruleType").filter(|it| !it.is_empty());
        let versions = self.request.page(versions.filter(|version| {
            let mut rules = version.content.rule_set.iter().flat_map(|it| it.rules());
            rule_type.is_none_or(|wanted| rules.any(|rule| rule["type"] == wanted))
        }))?;
        let names = versions.iter().flat_map(|it| aliases_of(&it.subject)).map(|it| it.len() + 3);
        let mut sizes = versions.iter().map(|it| it.content.size()).chain(names);
        if sizes.try_fold(MAX_LIST_BYTES, usize::checked_sub).is_none() {
            let reason = "These schemas exceed 64 MiB. Ask for them with offset and limit";
            return Err(Code::BadRequest.because(reason).into());
        }
        let describe = |it: &'a Version| Description {
            aliases: aliases_of(&it.subject),
            ..Description::of(it)
        };
        respond(&Vec::from_iter(versions.into_iter().map(describe)))
    }

    pub(super) fn list_contexts(&self) -> Decided {
        let prefix = self.request.parameter("contextPrefix").unwrap_or_default();
        let others = self.state.contexts.iter().map(String::as_str);
        let all = [DEFAULT_CONTEXT].into_iter().chain(others.filter(|it| *it != DEFAULT_CONTEXT));
        respond(&self.request.page(all.filter(|name| name.starts_with(prefix)))?)
    }

    pub(super) fn list_versions(&self, subject: &str) -> Decided {
        let versions = self.existing(subject, self.is_listed(true))?.iter();
        let negates = self.request.flag("deletedAsNegative");
        let numbers = versions
            .filter(|it| self.is_listed(it.is_deleted))
            .map(|it| if negates && it.is_deleted { it.number.wrapping_neg() } else { it.number });
        respond(&self.request.page(numbers)?)
    }

    pub(super) fn read_version(&self, subject: &str, version: &str, rest: &[&str]) -> Decided {
        let find = |with_deleted| {
            self.version(subject, version, with_deleted).or_else(|error| {
                let mut others = self.namesakes(subject).filter(|it| self.may_read(it));
                others.find_map(|it| self.version(it, version, with_deleted).ok()).ok_or(error)
            })
        };
        let with_deleted = self.request.flag("deleted");
        match rest {
            [] => respond(&self.describe(find(with_deleted)?)?),
            ["schema"] => self.bare_text(find(with_deleted)?),
            ["referencedby"] => {
                let referrers = self.state.referrers(find(true)?);
                let listed = referrers
                    .filter(|it| self.is_listed(it.is_deleted) && self.may_read(&it.subject));
                respond(
                    &self.request.page(SortedSet::from_iter(listed.map(|it| it.id)).into_iter())?,
                )
            }
            _ => no_route(),
        }
    }

    pub(super) fn find_by_metadata(&self, subject: &str) -> Decided {
        let fits = |version: &&Version| {
            let mut wanted = self.request.parameters("key").zip(self.request.parameters("value"));
            self.is_listed(version.is_deleted)
                && version.content.metadata.is_some()
                && wanted.all(|(key, value)| version.content.property(key) == Some(value))
        };
        let found = self.existing(subject, self.is_listed(true))?.iter().rfind(fits);
        respond(&self.describe(found.ok_or_else(no_schema)?)?)
    }

    pub(super) fn read_id(&self, text: &str, rest: &[&str]) -> Decided {
        let Ok(id) = text.parse() else { return no_route() };
        let subject = self.subject(self.request.parameter("subject").unwrap_or_default());
        let in_subject = |name: &str| self.state.versions(name).iter().rfind(|it| it.id == id);
        // A deserializer names its subject without a context, and each context has an id 1.
        let named = in_subject(&subject).or_else(|| self.namesakes(&subject).find_map(in_subject));
        if named.is_none() && is_unqualified(&subject) && !self.is_current {
            return Err(no_schema().into());
        }
        let context = context_of(named.map_or(&subject, |it| &it.subject));
        let uses = || self.state.with_id(id).filter(|it| it.context() == context);
        let version = match named.filter(|it| self.may_read(&it.subject)) {
            Some(version) => version,
            None => self.choose(text, &mut uses())?,
        };
        let listed =
            || uses().filter(|it| self.is_listed(it.is_deleted) && self.may_read(&it.subject));
        let by_subject = || SortedMap::from_iter(listed().map(|it| (&*it.subject, it.number)));
        match rest {
            [] => {
                let max_id =
                    self.request.flag("fetchMaxId").then(|| self.state.highest_id(context));
                respond(&Description { id: None, max_id, ..self.describe(version)? })
            }
            ["schema"] => self.bare_text(version),
            ["subjects"] => respond(&self.request.page(by_subject().into_keys())?),
            ["versions"] => {
                let pair = |(subject, version)| json!({ "subject": subject, "version": version });
                respond(&self.request.page(by_subject().into_iter().map(pair))?)
            }
            _ => no_route(),
        }
    }

    pub(super) fn read_guid(&self, text: &str, rest: &[&str]) -> Decided {
        let mut uses = Uuid::try_parse(text).into_iter().flat_map(|it| self.state.with_guid(it));
        match rest {
            [] => {
                let description = self.describe(self.choose(text, &mut uses)?)?;
                respond(&Description { subject: None, version: None, id: None, ..description })
            }
            ["ids"] => {
                let ids =
                    uses.filter(|it| self.may_read(&it.subject)).map(|it| (it.context(), it.id));
                let pair = |(context, id)| json!({ "context": context, "id": id });
                respond(&Vec::from_iter(SortedMap::from_iter(ids).into_iter().map(pair)))
            }
            _ => no_route(),
        }
    }

    /// One of the uses of a schema that the sender may read; a deleted one only if there is no other.
    fn choose(
        &self,
        name: &str,
        uses: &mut dyn Iterator<Item = &'a Version>,
    ) -> Result<&'a Version, Error> {
        let mut exists = false;
        let mut deleted = None;
        for version in uses.inspect(|_| exists = true).filter(|it| self.may_read(&it.subject)) {
            if !version.is_deleted {
                return Ok(version);
            }
            deleted = Some(version);
        }
        deleted.ok_or_else(|| match exists {
            true => {
                Code::Forbidden.because(format!("Schema {name} is in no subject that you may read"))
            }
            false => Code::NoSchema.because(format!("Schema {name} not found")),
        })
    }
}
