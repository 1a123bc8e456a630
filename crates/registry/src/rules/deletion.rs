//! Deletion. A soft one hides versions and keeps their ids readable; a permanent one can follow. `[P]`

use super::{Call, Decided, Decision, commit};
use crate::error::{Code, Error};
use crate::record::{Entry, Record};
use crate::request::{Response, Right};
use crate::state::Version;
use crate::subject::{context_of, join};

const NOT_DELETED: &str = "must be deleted softly before it is deleted permanently";
const DELETED: &str = "is already deleted softly; permanent=true removes it";

impl Call<'_> {
    pub(super) fn delete_subject(&self, subject: &str) -> Decided {
        let all = self.existing(subject, true)?;
        let is_permanent = self.request.flag("permanent");
        let versions: Vec<_> = all.iter().filter(|it| is_permanent || !it.is_deleted).collect();
        let refuse =
            |code: Code, reason| Err(code.because(format!("Subject '{subject}' {reason}")).into());
        if versions.is_empty() {
            return refuse(Code::SubjectDeleted, DELETED);
        }
        self.require_writable(subject)?;
        for version in &versions {
            let counts = |it: &Version| *it.subject != *subject && (is_permanent || !it.is_deleted);
            self.require_unreferenced(version, counts)?;
            if is_permanent && !version.is_deleted {
                return refuse(Code::SubjectNotDeleted, NOT_DELETED);
            }
        }
        let records = match is_permanent {
            true => self.removal(subject, &versions),
            // Compaction keeps only this record, so it also covers what earlier ones have deleted.
            false => {
                vec![Record::DeleteSubject(subject.to_owned(), all.last().map(|it| it.number))]
            }
        };
        commit(records, &Vec::from_iter(versions.iter().map(|it| it.number)))
    }

    pub(super) fn delete_version(&self, subject: &str, version: &str) -> Decided {
        let version = self.version(subject, version, true)?;
        let is_permanent = self.request.flag("permanent");
        let refuse = |code: Code, reason| {
            Err(code
                .because(format!("Version {} of subject '{subject}' {reason}", version.number))
                .into())
        };
        if version.is_deleted && !is_permanent {
            return refuse(Code::VersionDeleted, DELETED);
        }
        self.require_writable(subject)?;
        self.require_unreferenced(version, |it| is_permanent || !it.is_deleted)?;
        let records = match (is_permanent, version.is_deleted) {
            (true, false) => return refuse(Code::VersionNotDeleted, NOT_DELETED),
            (true, true) => self.removal(subject, &[version]),
            (false, _) => {
                vec![version.record(Some(Entry { is_deleted: true, ..version.entry.clone() }))]
            }
        };
        commit(records, &version.number)
    }

    pub(super) fn delete_context(&self, context: String) -> Decided {
        self.require(Right::Administer)?;
        if !self.state.in_scope(&join(&context, "")).is_empty() {
            return Err(Code::ContextNotEmpty
                .because(format!("Context {context} has subjects"))
                .into());
        }
        let record =
            self.state.contexts.contains(&context).then_some(Record::Context(context, false));
        let response = Response { status: 204, body: Vec::new() };
        Ok(Decision { records: Vec::from_iter(record), response, warning: None })
    }

    /// The settings of a subject go with its last version.
    fn removal(&self, subject: &str, versions: &[&Version]) -> Vec<Record> {
        let state = self.state;
        let mut records = self.tombstones(subject, versions);
        if versions.len() == state.versions(subject).len() {
            records.extend(state.modes.get(subject).map(|_| Record::Mode(subject.into(), None)));
            records
                .extend(state.configs.get(subject).map(|_| Record::Config(subject.into(), None)));
        }
        records
    }

    /// The newest comes first, since it can refer to earlier ones.
    pub(super) fn tombstones(&self, scope: &str, versions: &[&Version]) -> Vec<Record> {
        let highest =
            self.state.keep_highest_id(context_of(scope)).filter(|_| !versions.is_empty());
        highest.into_iter().chain(versions.iter().rev().map(|it| it.record(None))).collect()
    }

    pub(super) fn require_unreferenced(
        &self,
        version: &Version,
        counts: impl Fn(&Version) -> bool,
    ) -> Result<(), Error> {
        match self.state.referrers(version).find(|it| counts(it)) {
            None => Ok(()),
            Some(referrer) => Err(Code::Referenced.because(format!(
                "Schema {} refers to version {} of subject '{}'",
                referrer.id, version.number, version.subject
            ))),
        }
    }
}
