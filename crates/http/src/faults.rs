//! The JSON API of failures on demand, below `/faults/`.
//!
//! Any program can call it without special headers, but no page of another site through a browser.
//! Such a page cannot read responses. It can send a DELETE, or a POST with JSON as its content type,
//! only after a preflight request, which is refused. And it cannot pose as this site, because the host
//! name must be one that nobody else can own.

use std::sync::Arc;

use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::http::request;
use hyper::{Method, StatusCode};
use ottla_broker::BrokerParts;
use ottla_broker::faults::json::Fields;
use ottla_broker::faults::rule::unknown;
use ottla_broker::faults::{FaultError, Faults, json as format, unfired};
use ottla_diagnostics::Diagnostics;
use ottla_types::Timestamp;
use serde_json::{Value, json};

use super::login::Peer;
use super::responses::{Refusal, json_answer};
use super::{Answer, HttpState, RequestBody, access};

/// Maximum size of the body of a request.
pub const MAX_BODY_BYTES: usize = 16 << 10;

const ROUTES: [&str; 7] = [
    "/faults/rules",
    "/faults/rules/ID",
    "/faults/unfired",
    "/faults/requests",
    "/faults/pending",
    "/faults/fetches",
    "/faults/actions/NAME",
];

/// The actions with their fields.
pub const ACTIONS: [(&str, &[&str]); 7] = [
    ("rebalance", &["group"]),
    ("expire-member", &["group", "member"]),
    ("time-out-transaction", &["transactional_id"]),
    ("run-retention", &["topic"]),
    ("run-compaction", &["topic"]),
    ("move-leader", &["topic", "partition", "node"]),
    ("reset", &["keep_topics"]),
];

/// True for the paths of this API.
pub fn owns(path: &str) -> bool {
    path == "/faults" || path.starts_with("/faults/")
}

/// Refuses what a page of another site can make a browser send. A `broker` adds the host names of
/// its cluster and its settings to those that are accepted.
pub fn check_site(
    request: &request::Parts,
    broker: Option<&BrokerParts>,
) -> Result<(), (StatusCode, &'static str)> {
    let headers = &request.headers;
    let site = headers.get("sec-fetch-site");
    if access::is_cross_origin(headers)
        || site.is_some_and(|it| it != "same-origin" && it != "none")
    {
        return Err((StatusCode::FORBIDDEN, "Pages of other sites cannot use this API."));
    }
    access::check_host(headers, broker)?;
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()?.split(';').next());
    let is_json = kind.is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/json"));
    if request.method == Method::POST && !is_json {
        let reason = "A POST needs the header Content-Type: application/json.";
        return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, reason));
    }
    Ok(())
}

/// Why a request has failed.
enum Failure {
    Refused(Refusal),
    Fault(FaultError),
    /// The route has only these methods.
    Method(&'static str),
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<FaultError> for Failure {
    fn from(error: FaultError) -> Self {
        Self::Fault(error)
    }
}

pub(super) async fn answer(
    node: &HttpState,
    peer: &Peer,
    request: &request::Parts,
    body: RequestBody,
) -> Answer {
    let error = |status, reason: &str| json_answer(status, json!({ "error": reason }).to_string());
    match respond(node, peer, request, body).await {
        Ok(json) => json_answer(StatusCode::OK, json),
        Err(Failure::Refused(refusal)) => error(refusal.status, &refusal.reason),
        Err(Failure::Method(methods)) => {
            let reason = format!("This route has the methods {methods}.");
            let mut answer = error(StatusCode::METHOD_NOT_ALLOWED, &reason);
            answer.headers_mut().insert(ALLOW, HeaderValue::from_static(methods));
            answer
        }
        Err(Failure::Fault(fault)) => {
            let mut json = json!({ "error": fault.to_string() });
            if let FaultError::OtherNode { node, .. } = fault {
                json["node"] = node.into();
            }
            json_answer(status(&fault), json.to_string())
        }
    }
}

fn status(error: &FaultError) -> StatusCode {
    match error {
        FaultError::Disabled => StatusCode::FORBIDDEN,
        FaultError::Invalid(_) => StatusCode::BAD_REQUEST,
        FaultError::NotFound(_) => StatusCode::NOT_FOUND,
        FaultError::Conflict(_) => StatusCode::CONFLICT,
        FaultError::OtherNode { .. } => StatusCode::MISDIRECTED_REQUEST,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

async fn respond(
    node: &HttpState,
    peer: &Peer,
    request: &request::Parts,
    body: RequestBody,
) -> Result<String, Failure> {
    // First, because a connection that is closed with unread bytes can lose its response.
    let body =
        body.read(MAX_BODY_BYTES).await.map_err(|(status, reason)| Refusal::new(status, reason))?;
    let starting = || FaultError::Unavailable("The broker is starting.".to_owned());
    let broker = node.started.get().ok_or_else(starting)?;
    let faults = ottla_broker::faults::faults_of(&broker.parts)?;
    // Before the login, so that other sites cannot make a browser guess passwords.
    let site = check_site(request, Some(&broker.parts));
    site.map_err(|(status, reason)| Refusal::new(status, reason))?;
    let user = access::identify(broker, &node.logins, peer, &request.headers).await?;
    access::require_super_user(broker, &user)?;
    route(&broker.parts, &faults, request, &body).await
}

async fn route(
    parts: &BrokerParts,
    faults: &Faults,
    request: &request::Parts,
    body: &[u8],
) -> Result<String, Failure> {
    let (path, method) = (request.uri.path(), request.method.as_str());
    let segments: Vec<_> = path.split('/').skip(2).collect();
    let query = request.uri.query().filter(|query| !query.is_empty());
    if query.is_some() && (method, &segments[..]) != ("GET", &["requests"][..]) {
        return Err(FaultError::Invalid("This route has no query.".to_owned()).into());
    }
    let rule_id = |id: &str| {
        id.parse().map_err(|_| FaultError::NotFound(format!("There is no rule {id:?}.")))
    };
    let json = match (method, &segments[..]) {
        // GET /faults/rules: Lists the rules.
        ("GET", ["rules"]) => return Ok(list("rules", &faults.rules(), format::status)),
        // POST /faults/rules: Adds a rule, and returns it with its `id`.
        ("POST", ["rules"]) => {
            let id = faults.add_rule(format::parse_rule(body)?)?;
            format::status(&faults.rule(id)?)
        }
        // DELETE /faults/rules: Removes all rules.
        ("DELETE", ["rules"]) => {
            faults.clear_rules();
            json!({})
        }
        (_, ["rules"]) => return Err(Failure::Method("GET, POST, DELETE")),
        // GET /faults/rules/ID: Returns a rule. `hits` is how often it has fired.
        ("GET", ["rules", id]) => format::status(&faults.rule(rule_id(id)?)?),
        // DELETE /faults/rules/ID: Removes a rule, and returns it with its final `hits`, and with `unfired` as below.
        ("DELETE", ["rules", id]) => {
            unfired::status(parts, &faults.remove_rule(rule_id(id)?)?).await
        }
        // GET /faults/unfired: Lists the rules that have not fired and are not optional. The field `unfired` of each has a message for a failed test.
        ("GET", ["unfired"]) => {
            let mut rules = Vec::new();
            for status in faults.rules().into_iter().filter(unfired::is_unfired) {
                rules.push(unfired::status(parts, &status).await);
            }
            json!({ "rules": rules })
        }
        // GET /faults/requests [after]: Lists recent requests. Add `?after=ID` to get only newer requests.
        ("GET", ["requests"]) => {
            let after = query.map_or(Some(0), |query| query.strip_prefix("after=")?.parse().ok());
            let invalid = || FaultError::Invalid("The only valid query is after=ID.".to_owned());
            let requests = faults.requests_after(after.ok_or_else(invalid)?);
            return Ok(list("requests", &requests, format::request));
        }
        // DELETE /faults/requests: Clears the list of recent requests.
        ("DELETE", ["requests"]) => {
            faults.clear_requests();
            json!({})
        }
        // GET /faults/pending: Lists the requests that rules are holding or delaying. They appear among the recent requests when they end.
        ("GET", ["pending"]) => {
            let pending = parts.faults.iter().flat_map(|it| it.pending(parts.clock.wall()));
            return Ok(list("pending", &Vec::from_iter(pending), format::request));
        }
        // GET /faults/fetches: Lists the offsets that each connection has fetched from each partition.
        ("GET", ["fetches"]) => return Ok(fetches(parts)),
        (_, ["fetches" | "pending" | "unfired"]) => return Err(Failure::Method("GET")),
        (_, ["rules", _] | ["requests"]) => return Err(Failure::Method("GET, DELETE")),
        (
            _,
            ["nodes"] | ["actions", "kill-node" | "pause-node" | "resume-node" | "restart-node"],
        ) => {
            let reason = "Only the control address of `ottla cluster` has this route.";
            return Err(FaultError::NotFound(reason.to_owned()).into());
        }
        // POST /faults/actions/NAME: Runs an action.
        ("POST", ["actions", name]) => act(faults, name, body).await?,
        (_, ["actions", _]) => return Err(Failure::Method("POST")),
        _ => {
            let reason = unknown("There is no route", path, ROUTES.into_iter());
            return Err(FaultError::NotFound(reason).into());
        }
    };
    Ok(json.to_string())
}

/// The recorder's budget limits the length of this list.
fn fetches(parts: &BrokerParts) -> String {
    let mut all = Vec::new();
    for connection in Diagnostics::of(parts).recorder.connections(Timestamp(0)) {
        for (partition, _, reads) in connection.traffic.lock().reads.iter() {
            all.push((Arc::clone(&connection), partition.clone(), *reads));
        }
    }
    all.retain(|(_, _, reads)| reads.fetched.is_some());
    list("fetches", &all, |(connection, partition, reads)| {
        let (first, next) = reads.fetched.map(|(first, next)| (first.0, next.0)).unzip();
        json!({
            "client_id": &*connection.client_id,
            "address": connection.address.to_string(),
            "topic": &*partition.topic,
            "partition": partition.partition,
            "first_offset": first,
            "next_offset": next,
            "first_time_ms": reads.first_fetch.0,
            "last_time_ms": reads.last_fetch.0,
        })
    })
}

/// An object with one list. Elements become text one by one, because values need much more memory.
fn list<T>(name: &str, elements: &[T], json: fn(&T) -> Value) -> String {
    let elements: Vec<_> = elements.iter().map(|element| json(element).to_string()).collect();
    format!("{{\"{name}\":[{}]}}", elements.join(","))
}

async fn act(faults: &Faults, name: &str, body: &[u8]) -> Result<Value, FaultError> {
    let no_such_action = || {
        let names = ACTIONS.iter().map(|(name, _)| *name);
        FaultError::NotFound(unknown("There is no action", name, names))
    };
    let (_, known) = ACTIONS.iter().find(|(known, _)| *known == name).ok_or_else(no_such_action)?;
    let fields = Fields::parse(body, known)?;
    let (group, topic) = (|| fields.required_text("group"), fields.text("topic")?);
    Ok(match name {
        "rebalance" => faults.rebalance(group()?).await.map(|()| json!({}))?,
        "expire-member" => {
            let members = faults.expire_member(group()?, fields.text("member")?).await?;
            json!({ "members": members })
        }
        "time-out-transaction" => {
            faults.time_out_transaction(fields.required_text("transactional_id")?).await?;
            json!({})
        }
        "run-retention" => {
            faults.run_retention(topic).await.map(|it| json!({ "partitions": it }))?
        }
        "run-compaction" => {
            faults.run_compaction(topic).await.map(|it| json!({ "partitions": it }))?
        }
        "move-leader" => {
            let topic = fields.required_text("topic")?;
            let partition =
                fields.index("partition")?.ok_or_else(|| format::missing("partition"))?;
            let leader = faults.move_leader(topic, partition, fields.index("node")?).await?;
            json!({ "leader": leader })
        }
        "reset" if fields.flag("keep_topics")? => {
            faults.reset_keeping_topics().await.map(|()| json!({}))?
        }
        "reset" => faults.reset().await.map(|()| json!({}))?,
        _ => return Err(no_such_action()),
    })
}
