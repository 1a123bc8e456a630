//! A page at `/` that shows topics, groups and records, and its data as JSON below `/api/`.
//!
//! The comment above each arm of a router describes its route. Parameters in brackets are optional, and
//! all lists take `sort` and `reverse`.
//!
//! The page can only read, unless [`changes`] are switched on. On a secured broker it needs a login
//! ([`access`]) and has the rights of that user; otherwise those of any client.
//!
//! Metadata and counters are those of this broker. For everything else the view is a client of the
//! cluster, and only its [`history`] costs something while nobody looks. It calls its own broker as the user
//! ([`super::local`]), but other brokers as this node. **So each route must check the user's rights** with
//! [`Source::require`] or [`Source::allows`], for what it reads here and for what it asks a leader or
//! coordinator.

mod acls;
mod brokers;
mod changes;
mod export;
mod faults;
mod form;
mod groups;
mod history;
mod list;
pub mod matches;
mod merge;
mod origins;
mod overview;
mod produce;
mod quotas;
mod records;
mod resend;
mod resets;
mod row;
mod scan;
mod schemas;
mod settings;
mod tiers;
mod topics;
mod transactions;
mod upload;
mod upload_format;
mod users;

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use hyper::http::request;
use ottla_broker::Broadcast;
use ottla_client::{Client, ClientError};
use ottla_config::keys;
use ottla_metadata::cluster::{ClusterImage, Topic};
use ottla_protocol::ErrorCode;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use ottla_system::sys::tasks;
use serde::Serialize;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use self::form::parsed;
use super::access::{self, User};
use super::local::LocalConnections;
use super::login::{Logins, Peer};
use super::responses::{Refusal, answer, json_answer};
use super::{Answer, HttpState, Started};

macro_rules! files {
    ($($name:literal),*) => { [$((concat!("/", $name), include_str!(concat!("page/", $name)))),*] };
}

/// The files of the page with their paths. It loads nothing else.
const FILES: &[(&str, &str)] = &files!(
    "index.html",
    "view.css",
    "view.js",
    "address.js",
    "api.js",
    "brokers.js",
    "charts.js",
    "consent.js",
    "dialogs.js",
    "elements.js",
    "export.js",
    "faults.js",
    "fields.js",
    "flow.js",
    "names.js",
    "folding.js",
    "groups.js",
    "login.js",
    "produce.js",
    "record-list.js",
    "records.js",
    "resend.js",
    "schema-files.js",
    "schemas.js",
    "security.js",
    "selection.js",
    "settings.js",
    "tables.js",
    "topics.js",
    "units.js",
    "upload.js",
    "values.js"
);

/// These change nothing, but also take a POST: a schema file does not fit into an address.
const READS_WITH_FORM: [&str; 6] =
    ["records", "record", "count", "export", "sample", "schema-types"];

/// These routes only call the schema registry.
const REGISTRY_ROUTES: [&str; 5] =
    ["subjects", "subject", "check-schema", "register-schema", "delete-schema"];

/// Maximum number of responses in progress; further requests wait.
const TURNS: usize = 4;
/// Timeout of a request to a broker, and of a call with its retries.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The state that requests share.
pub struct View {
    turns: Arc<Semaphore>,
    /// The [`REGISTRY_ROUTES`] take these, so that a registry that hangs does not hold up other pages.
    registry_turns: Arc<Semaphore>,
    /// Limits the calls of [`matches`].
    searches: Semaphore,
    local: Arc<LocalConnections>,
    pub(super) others: Arc<Broadcast>,
}

impl Default for View {
    fn default() -> Self {
        let [turns, registry_turns] = [TURNS; 2].map(|it| Arc::new(Semaphore::new(it)));
        let searches = Semaphore::new(matches::MAX_CALLS);
        Self { turns, registry_turns, searches, local: Arc::default(), others: Arc::default() }
    }
}

/// What a response is made from.
struct Source<'a> {
    broker: &'a Started,
    user: User,
    /// The metadata of the cluster, including what the user must not see.
    image: Arc<ClusterImage>,
    /// For what only leaders and coordinators know.
    client: Client,
    /// For requests to all other brokers at once, on `runtime`.
    others: Arc<Broadcast>,
    runtime: Handle,
}

impl Source<'_> {
    fn allows(&self, operation: Operation, kind: ResourceType, name: &str) -> bool {
        let (principal, address) = (self.user.principal(), self.user.address.ip());
        self.broker.parts.allows(principal, address, operation, kind, name)
    }

    fn require(&self, operation: Operation, kind: ResourceType, name: &str) -> Result<(), Refusal> {
        self.allows(operation, kind, name).ok_or_else(|| {
            let user = self.user.principal();
            let reason = format!("{user} lacks the right {operation:?} on {kind:?} {name}.");
            Refusal::new(StatusCode::FORBIDDEN, reason)
        })
    }

    fn has_authorizer(&self) -> bool {
        !self.broker.parts.config.current().get(keys::AUTHORIZER_CLASS_NAME).is_empty()
    }

    fn may_describe_topic(&self, name: &str) -> bool {
        self.allows(Operation::Describe, ResourceType::Topic, name)
    }

    fn may_describe_cluster(&self) -> bool {
        self.allows(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME)
    }

    /// A topic on which the user has this right. Without it, the error does not tell if it exists.
    fn topic(&self, operation: Operation, name: &str) -> Result<Arc<Topic>, Refusal> {
        self.require(operation, ResourceType::Topic, name)?;
        let topic = self.image.topic(name).map(Arc::clone);
        topic.ok_or_else(|| Refusal::not_found(format!("There is no topic {name}.")))
    }
}

impl Refusal {
    /// Refuses a change whose preview is out of date. The dialog then shows a new preview.
    fn stale(what: &str) -> Self {
        let reason = format!(
            "{what} have changed since the preview, so nothing was done. Check the new preview."
        );
        Self::new(StatusCode::PRECONDITION_FAILED, reason)
    }

    /// Refuses a change whose dialog shows an old value that someone else has replaced.
    fn unless_current(what: &str, shown: &str, now: &str) -> Result<(), Self> {
        let value = if now.is_empty() { "no value" } else { now };
        let reason = format!(
            "{what} has changed to {value} meanwhile, so nothing was done. Open the dialog again."
        );
        if shown == now { Ok(()) } else { Err(Self::new(StatusCode::CONFLICT, reason)) }
    }
}

impl From<ClientError> for Refusal {
    fn from(error: ClientError) -> Self {
        match error.code() {
            Some(ErrorCode::GroupIdNotFound) => Self::not_found(error.to_string()),
            Some(
                ErrorCode::TopicAuthorizationFailed
                | ErrorCode::GroupAuthorizationFailed
                | ErrorCode::ClusterAuthorizationFailed,
            ) => Self::new(StatusCode::FORBIDDEN, error.to_string()),
            _ => Self::new(StatusCode::BAD_GATEWAY, error.to_string()),
        }
    }
}

impl View {
    /// Answers a request if its path belongs to the page. A POST has a `form`.
    pub async fn answer(
        &self,
        node: &HttpState,
        peer: &Peer,
        request: &request::Parts,
        form: Option<String>,
    ) -> Option<Answer> {
        let path = request.uri.path();
        let file = if path == "/" { "/index.html" } else { path };
        if let Some((_, text)) = FILES.iter().find(|(name, _)| *name == file) {
            if let Some(Started { parts, .. }) = node.started.get().map(Arc::as_ref)
                && parts.config.current().get(keys::OTTLA_HTTP_HOST_CHECK_ENABLE)
                && let Err((status, reason)) = access::check_host(&request.headers, Some(parts))
            {
                return Some(crate::text(status, reason));
            }
            let kind = match file.rsplit('.').next() {
                Some("html") => "text/html; charset=utf-8",
                Some("css") => "text/css; charset=utf-8",
                _ => "text/javascript; charset=utf-8",
            };
            return Some(answer(StatusCode::OK, kind, *text));
        }
        let name = path.strip_prefix("/api/")?;
        let data = match node.started.get() {
            // GET /api/faults [filter]: Lists the fault injection rules, and pending and recent requests. In `ottla cluster`, it covers all nodes.
            Some(broker) if name == "faults" && form.is_none() => {
                faults::describe(node, broker, peer, request).await
            }
            Some(broker) => self.data(broker, &node.logins, peer, name, request, form).await,
            None => Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "The broker is starting.")),
        };
        let (status, json) = match data {
            Ok(json) => (StatusCode::OK, json),
            Err(Refusal { status, reason }) => {
                (status, serde_json::json!({ "error": reason }).to_string().into())
            }
        };
        Some(json_answer(status, json))
    }

    /// Ends the requests to this broker.
    pub async fn disconnect(&self) {
        self.local.close().await;
    }

    async fn data(
        &self,
        broker: &Arc<Started>,
        logins: &Logins,
        peer: &Peer,
        name: &str,
        request: &request::Parts,
        form: Option<String>,
    ) -> Result<Vec<u8>, Refusal> {
        let user = access::check(broker, logins, peer, &request.headers).await?;
        let stopping = || Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "The broker is stopping.");
        let turns = Arc::clone(if REGISTRY_ROUTES.contains(&name) {
            &self.registry_turns
        } else {
            &self.turns
        });
        let turn = turns.acquire_owned().await.map_err(|_| stopping())?;
        let (broker, name) = (Arc::clone(broker), name.to_owned());
        let query = request.uri.query().unwrap_or_default().to_owned();
        let (local, others) = (Arc::clone(&self.local), Arc::clone(&self.others));
        // The client waits for its responses in a thread. It keeps its turn if the browser leaves.
        let work = tasks::blocking(move || {
            let _turn = turn;
            let mut source = source(&broker, user, local, others)?;
            match form {
                Some(form) if READS_WITH_FORM.contains(&&*name) => {
                    respond(&mut source, &name, &form)
                }
                Some(form) => json(&changes::apply(&mut source, &name, &form)?),
                None => respond(&mut source, &name, &query),
            }
        });
        work.await.map_err(|_| stopping())?
    }
}

fn respond(source: &mut Source<'_>, name: &str, query: &str) -> Result<Vec<u8>, Refusal> {
    match name {
        // GET /api/overview: Returns the cluster, its brokers, and this broker's load.
        "overview" => json(&overview::overview(source)),
        // GET /api/history [topic] [group] [flows]: Returns recent rates, lag, rebalances, and the hints that still hold, from all brokers. For a topic or group, `hints` includes its refused requests. `flows=true` adds the producers and consumers of each topic.
        "history" => json(&history::describe(source, parsed(query)?)?),
        // GET /api/topics [filter] [internal] [hide-schemas] [skip] [sort] [reverse]: Lists one page of topics. `hide-schemas=true` leaves out the schema registry's topic. `sort` names the field to sort by.
        "topics" => json(&topics::list(source, &parsed(query)?)?),
        // GET /api/topic name: Returns a topic's partitions and settings.
        "topic" => json(&topics::describe(source, &parsed(query)?)?),
        // GET /api/groups [filter] [skip]: Lists one page of groups.
        "groups" => json(&groups::list(source, &parsed(query)?)?),
        // GET /api/group name: Returns a group's members, offsets and lag.
        "group" => json(&groups::describe(source, &parsed(query)?)?),
        // GET /api/reset-offsets name to [at] [topic] [partition] [nearest]: Previews an offset reset, and returns the old and new offsets.
        "reset-offsets" => json(&resets::preview(source, &parsed(query)?)?),
        // GET /api/consumers name: Lists the groups that read a topic.
        "consumers" => json(&groups::of_topic(source, &parsed(query)?)?),
        // GET /api/broker id: Returns a broker's log directories and settings.
        "broker" => json(&brokers::describe(source, &parsed(query)?)?),
        // GET /api/records topic from [at] [partition] [text] [key] [header] [field] [columns] [key-as] [value-as] [next] [schema] [key-schema]: Returns one page of records. `from` is `newest`, `oldest`, `end`, `offset` or `time`. Pass a schema as `{"files": [{"name", "text"}], "message"}`. Routes that accept a schema also accept POST.
        "records" => json(&records::search(source, query)?),
        // GET /api/record topic partition offset [columns] [key-as] [value-as] [schema] [key-schema]: Returns one record.
        "record" => json(&records::whole(source, query)?),
        // GET /api/count topic partition start end [topic-id] [since] [text] [key] [header] [field] [key-as] [value-as] [schema] [key-schema]: Counts the committed records that match. The response's `next` is the offset at which counting stopped.
        "count" => json(&scan::count(source, query)?),
        // GET /api/export topic partition start end format [first] [columns] [key-format] [value-format]: Returns the next part of an export as `text`. `format` is `jsonl` or `csv`. It selects records with the parameters of `/api/count`.
        "export" => json(&export::part(source, query)?),
        // GET /api/sample [subject] [version] [message] [schema]: Returns an example value for a subject or schema file.
        "sample" => json(&produce::sample(source, &parsed(query)?)?),
        // GET /api/schema-types schema: Lists the types in schema files. A file can have `base64` instead of `text`. With `"folder": true`, the type may be in any of the files.
        "schema-types" => json(&schemas::types(&parsed(query)?)?),
        // GET /api/subjects [filter] [skip]: Lists one page of the schema registry's subjects.
        "subjects" => json(&schemas::list(source, &parsed(query)?)?),
        // GET /api/subject name [version]: Returns a subject's versions, and the schema of one version.
        "subject" => json(&schemas::describe(source, &parsed(query)?)?),
        // GET /api/acls [filter] [user] [skip]: Lists one page of ACLs, or of those that apply to one user.
        "acls" => json(&acls::list(&mut source.client, query)?),
        // GET /api/users [filter] [skip]: Lists one page of SCRAM users.
        "users" => json(&users::list(&mut source.client, &parsed(query)?)?),
        // GET /api/quotas [filter] [skip]: Lists one page of quotas.
        "quotas" => json(&quotas::list(&mut source.client, &parsed(query)?)?),
        _ => Err(Refusal::not_found("There is no such data.")),
    }
}

fn json(data: &impl Serialize) -> Result<Vec<u8>, Refusal> {
    serde_json::to_vec(data)
        .map_err(|error| Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
}

/// A client of the cluster that calls this broker in the process. Others are reached as brokers reach
/// each other.
fn source(
    broker: &Started,
    user: User,
    local: Arc<LocalConnections>,
    others: Arc<Broadcast>,
) -> Result<Source<'_>, Refusal> {
    let Some(address) = broker.address else {
        let reason = "This node is only a controller. Open the page of a broker.";
        return Err(Refusal::not_found(reason));
    };
    let runtime = Handle::current();
    let settings = local.client_settings(broker, address, &user, runtime.clone(), TIMEOUT);
    let mut client = Client::new(settings, Arc::clone(&broker.parts.clock), Box::new(|_| {}));
    client.set_address(broker.parts.node_id.0, (address.ip().to_string(), address.port()));
    let image = Arc::clone(&broker.parts.image.borrow());
    Ok(Source { broker, user, image, client, others, runtime })
}
