//! Decides a request from the state: its response, and the records to commit before it is sent. `[P]`

mod deletion;
mod reading;
mod references;
mod registration;
pub mod settings;

use serde::Serialize;
use serde_json::json;

use crate::error::{Code, Error};
use crate::record::{Record, to_json};
use crate::request::{Request, Response, Right, Rights};
use crate::state::{State, Version};
use crate::subject::{self, DEFAULT_CONTEXT, MAX_SUBJECT_BYTES};
use crate::tasks::{Level, Results, Task};

/// The size of the state from which on nothing is added.
const MAX_STATE_BYTES: usize = 1 << 30;

/// What applies where the topic says nothing.
#[derive(Clone, Copy, Debug)]
pub struct Defaults {
    pub level: Level,
    /// Requests can change modes.
    pub is_mode_mutable: bool,
}

impl Default for Defaults {
    fn default() -> Self {
        Self { level: Level::BACKWARD, is_mode_mutable: true }
    }
}

#[derive(Debug)]
pub struct Decision {
    pub records: Vec<Record>,
    pub response: Response,
    /// For the log, once the records are committed.
    pub warning: Option<String>,
}

impl Decision {
    pub fn without_records(response: Response) -> Self {
        Self { records: Vec::new(), response, warning: None }
    }
}

/// Why there is no decision.
#[derive(Debug)]
pub enum Stop {
    Refused(Error),
    /// Decide again with the result of this task.
    Needs(Box<Task>),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

type Decided = Result<Decision, Stop>;

fn respond(body: &impl Serialize) -> Decided {
    commit(Vec::new(), body)
}

fn commit(records: Vec<Record>, body: &impl Serialize) -> Decided {
    Ok(Decision { records, response: Response { status: 200, body: to_json(body) }, warning: None })
}

/// A request with all that its decision depends on.
pub struct Call<'a> {
    pub state: &'a State,
    pub defaults: &'a Defaults,
    pub request: &'a Request,
    pub rights: &'a dyn Rights,
    pub results: &'a Results,
    /// The state has all that was committed when the request arrived.
    pub is_current: bool,
}

impl<'a> Call<'a> {
    pub fn decide(&self) -> Decided {
        let path: Vec<_> = self.request.path.iter().map(String::as_str).collect();
        match (self.request.method.as_str(), &path[..]) {
            ("GET" | "POST", []) => respond(&json!({})),
            ("GET", ["schemas"]) => self.list_schemas(),
            ("GET", ["schemas", "types"]) => respond(&json!(["JSON", "PROTOBUF", "AVRO"])),
            ("GET", ["schemas", "ids", id, rest @ ..]) => self.read_id(id, rest),
            ("GET", ["schemas", "guids", guid, rest @ ..]) => self.read_guid(guid, rest),
            ("GET", ["subjects"]) => self.list_subjects(),
            (method, ["subjects", name, rest @ ..]) => {
                self.of_subject(method, &self.subject(name), rest)
            }
            ("POST", ["compatibility", "subjects", name, "versions", rest @ ..])
                if rest.len() < 2 =>
            {
                self.check_compatibility(&self.subject(name), rest.first().copied())
            }
            (method, [kind @ ("config" | "mode"), name @ ..]) if name.len() < 2 => {
                let scope = self.scope(name.first().unwrap_or(&""));
                match (method, *kind) {
                    ("GET", "config") => self.read_config(&scope),
                    ("PUT", "config") => self.set_config(scope),
                    ("DELETE", "config") => self.delete_config(scope),
                    ("GET", _) => self.read_mode(&scope),
                    ("PUT", _) => self.set_mode(scope),
                    ("DELETE", _) => self.delete_mode(scope),
                    _ => wrong_method(),
                }
            }
            ("GET", ["contexts"]) => self.list_contexts(),
            ("DELETE", ["contexts", name]) => self.delete_context(subject::parse_context(name)),
            // None can be created. Serializers ask, and then name the subject after the topic.
            ("GET", ["associations", "resources" | "subjects", _, ..]) => respond(&json!([])),
            ("GET", ["v1", "metadata", "id"]) => {
                respond(&json!({ "scope": { "path": [], "clusters": {
                    "kafka-cluster": self.state.cluster_id,
                    "schema-registry-cluster": "schema-registry",
                }}}))
            }
            ("GET", ["v1", "metadata", "deployment"]) => respond(&json!({ "attributes": [] })),
            ("GET", ["v1", "metadata", "version"]) => {
                respond(&json!({ "version": env!("CARGO_PKG_VERSION"), "commitId": "ottla" }))
            }
            (
                _,
                []
                | ["schemas" | "subjects" | "contexts"]
                | ["contexts", _]
                | ["schemas", "types" | "ids" | "guids", ..]
                | ["compatibility", "subjects", _, "versions", ..],
            ) => wrong_method(),
            _ => no_route(),
        }
    }

    fn of_subject(&self, method: &str, subject: &str, rest: &[&str]) -> Decided {
        self.require(match (method, rest) {
            ("DELETE", _) => Right::Delete(subject),
            ("POST", [_, ..]) => Right::Register(subject),
            _ => Right::Read(subject),
        })?;
        match (method, rest) {
            ("POST", []) => self.look_up(subject),
            ("DELETE", []) => self.delete_subject(subject),
            ("GET", ["metadata"]) => self.find_by_metadata(subject),
            ("GET", ["versions"]) => self.list_versions(subject),
            ("POST", ["versions"]) => self.register(subject),
            ("GET", ["versions", version, rest @ ..]) => self.read_version(subject, version, rest),
            ("DELETE", ["versions", version]) => self.delete_version(subject, version),
            (_, [] | ["versions" | "metadata"] | ["versions", _]) => wrong_method(),
            _ => no_route(),
        }
    }

    /// The stored form of a name in the request.
    fn scope(&self, name: &str) -> String {
        subject::qualify(self.request.context.as_deref().unwrap_or(DEFAULT_CONTEXT), name)
    }

    /// The same, or the subject for which it is an alias.
    fn subject(&self, name: &str) -> String {
        let scope = self.scope(name);
        self.alias_target(&scope).unwrap_or(scope)
    }

    fn alias_target(&self, scope: &str) -> Option<String> {
        let alias = self.state.configs.get(scope)?.get("alias")?.as_str()?;
        (!alias.is_empty() && !subject::is_context(scope))
            .then(|| subject::qualify(subject::context_of(scope), alias))
    }

    /// The subjects with the same name in other contexts, where a search for a name of the default
    /// context goes on. None while an unread record could still end the search before.
    fn namesakes(&self, subject: &str) -> impl Iterator<Item = &'a str> {
        let state = self.state;
        let goes_on = self.is_current && subject::is_unqualified(subject);
        state.contexts.iter().take_while(move |_| goes_on).filter_map(move |context| {
            Some(&**state.subjects.get_key_value(&*subject::join(context, subject))?.0)
        })
    }

    fn require(&self, right: Right<'_>) -> Result<(), Error> {
        self.rights.check(right).map_err(|reason| Code::Forbidden.because(reason))
    }

    fn may_read(&self, subject: &str) -> bool {
        self.rights.check(Right::Read(subject)).is_ok()
    }

    /// Checks that something can be stored under this name.
    fn admit(&self, scope: &str) -> Result<(), Error> {
        if !subject::is_valid_scope(scope) {
            return Err(Code::InvalidSubject.because(format!(
                "The subject is reserved, has control characters, or exceeds {MAX_SUBJECT_BYTES} bytes"
            )));
        }
        if self.state.size >= MAX_STATE_BYTES {
            let reason =
                "The registry holds 1 GiB, which is its limit. Delete subjects permanently";
            return Err(Code::NotPermitted.because(reason));
        }
        Ok(())
    }

    /// All versions of a subject that has one, or one that is not deleted.
    fn existing(&self, subject: &str, with_deleted: bool) -> Result<&'a [Version], Error> {
        let versions = self.state.versions(subject);
        let exists = versions.iter().rev().any(|it| with_deleted || !it.is_deleted);
        exists.then_some(versions).ok_or_else(|| no_subject(subject))
    }

    /// The version that a path names. `latest` is never a deleted one.
    fn version(&self, subject: &str, text: &str, with_deleted: bool) -> Result<&'a Version, Error> {
        let version = match parse_version(text)? {
            Some(number) => self.state.version(subject, number),
            None => self.state.latest(subject),
        };
        self.existing(subject, with_deleted)?;
        version.filter(|it| with_deleted || !it.is_deleted).ok_or_else(|| no_version(text))
    }
}

/// `None` for the latest one.
fn parse_version(text: &str) -> Result<Option<i32>, Error> {
    match text.trim().parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        Ok(-1) => Ok(None),
        _ if text.trim().eq_ignore_ascii_case("latest") => Ok(None),
        _ => Err(Code::InvalidVersion.because(format!(
            "The specified version '{text}' is not a valid version id: use a number from 1 to {}, \
             or \"latest\"",
            i32::MAX
        ))),
    }
}

// Tests of clients match the first words of these messages.
fn no_subject(subject: &str) -> Error {
    Code::NoSubject.because(format!("Subject '{subject}' not found."))
}

fn no_version(version: &str) -> Error {
    Code::NoVersion.because(format!("Version {version} not found."))
}

fn no_schema() -> Error {
    Code::NoSchema.because("Schema not found")
}

fn no_route() -> Decided {
    Err(Code::NoRoute.because("HTTP 404 Not Found").into())
}

fn wrong_method() -> Decided {
    Err(Code::WrongMethod.because("HTTP 405 Method Not Allowed").into())
}
