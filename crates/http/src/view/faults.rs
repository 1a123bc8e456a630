//! The rules and the latest requests, with failures on demand.
//!
//! In `ottla cluster`, each node has only its own hits and requests, so the control address is asked.

use std::net::SocketAddr;

use bytes::Bytes;
use hyper::header::{AUTHORIZATION, HOST};
use hyper::http::request;
use hyper::{Request, StatusCode};
use ottla_broker::faults::{FaultError, json as format};
use ottla_network::HttpClient;
use ottla_system::sys::clock::within;
use ottla_system::sys::hash::HashMap;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{HttpState, Peer, Refusal, Started, TIMEOUT, access, parsed};

/// Number of requests on the page.
const SHOWN: usize = 200;
/// The control address keeps 10,000 requests, each with up to 12 names.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

#[derive(Deserialize)]
struct Query {
    /// Text in the API, client id, group, error or a topic, in any case, or `rule ID`.
    #[serde(default)]
    filter: String,
}

/// `filter` is in lower case.
fn matches(filter: &str, request: &Value) -> bool {
    if let Some(Ok(id)) = filter.strip_prefix("rule ").map(str::parse::<u64>) {
        return request["rule"] == id;
    }
    let fields = ["api", "client_id", "group", "error"].map(|name| &request[name]);
    let topics = request["topics"].as_array().into_iter().flatten();
    topics.chain(fields).filter_map(Value::as_str).any(|text| text.to_lowercase().contains(filter))
}

#[derive(Serialize)]
struct Page {
    rules: Vec<Value>,
    /// The pending requests come first, and then the newest.
    requests: Vec<Value>,
    /// The number of all requests that match.
    matching: usize,
    /// The number of requests that are kept for each rule. The others that it has hit were dropped.
    kept: HashMap<u64, usize>,
    cluster: bool,
}

impl Page {
    /// Both lists of requests have the oldest first.
    fn new(query: &Query, rules: Vec<Value>, mut pending: Vec<Value>, ended: Vec<Value>) -> Self {
        pending.iter_mut().for_each(|it| it["pending"] = true.into());
        let mut requests = Vec::from_iter(ended.into_iter().chain(pending).rev());
        let mut kept = HashMap::default();
        for rule in requests.iter().filter_map(|it| it["rule"].as_u64()) {
            *kept.entry(rule).or_default() += 1;
        }
        let filter = query.filter.trim().to_lowercase();
        requests.retain(|it| matches(&filter, it));
        let matching = requests.len();
        requests.truncate(SHOWN);
        Self { rules, requests, matching, kept, cluster: false }
    }
}

pub async fn describe(
    node: &HttpState,
    broker: &Started,
    peer: &Peer,
    request: &request::Parts,
) -> Result<Vec<u8>, Refusal> {
    let user = access::check(broker, &node.logins, peer, &request.headers).await?;
    let is_off = || Refusal::new(StatusCode::FORBIDDEN, FaultError::Disabled.to_string());
    let state = broker.parts.faults.as_ref().ok_or_else(is_off)?;
    access::require_super_user(broker, &user)?;
    let query: Query = parsed(request.uri.query().unwrap_or_default())?;
    let own_rules = Vec::from_iter(state.with_rules(|it| it.all()).iter().map(format::status));
    let announced = broker.parts.services.get().and_then(|it| it.http.as_ref());
    let Some(control) = announced.filter(|it| Some(&it.instance) != node.instance.get()) else {
        let lists = [state.pending(broker.parts.clock.wall()), state.recent.after(0)];
        let [pending, ended] = lists.map(|it| it.iter().map(format::request).collect());
        return super::json(&Page::new(&query, own_rules, pending, ended));
    };
    let mut rules = ask_control(control.address, "rules", request).await?;
    // A rule that was added at this node's own address is unknown to the control address.
    let mut local = own_rules;
    local.retain(|own| !rules.iter().any(|rule| is_copy_of(own, rule)));
    for mut rule in local {
        (rule["id"], rule["node"]) = (Value::Null, broker.parts.node_id.0.into());
        rules.push(rule);
    }
    let pending = ask_control(control.address, "pending", request).await?;
    let ended = ask_control(control.address, "requests", request).await?;
    super::json(&Page { cluster: true, ..Page::new(&query, rules, pending, ended) })
}

/// A node has its own id and counts for its copy of a cluster's rule.
fn is_copy_of(copy: &Value, rule: &Value) -> bool {
    let mut names = [copy, rule].into_iter().filter_map(Value::as_object).flat_map(|it| it.keys());
    names.all(|name| ["id", "hits", "times", "skip"].contains(&&**name) || copy[name] == rule[name])
}

/// Gets a list from the control address, with the credentials of the browser's request.
async fn ask_control(
    address: SocketAddr,
    list: &str,
    request: &request::Parts,
) -> Result<Vec<Value>, Refusal> {
    let failed = |reason: &str| {
        let reason = format!("The cluster's control address has not listed the {list}: {reason}");
        Refusal::new(StatusCode::BAD_GATEWAY, reason)
    };
    let mut head = Request::get(format!("/faults/{list}")).header(HOST, "localhost");
    if let Some(authorization) = request.headers.get(AUTHORIZATION) {
        head = head.header(AUTHORIZATION, authorization);
    }
    let (host, port) = (&address.ip().to_string(), address.port());
    let client = HttpClient { host, port, tls: None, max_body_bytes: MAX_RESPONSE_BYTES };
    let response = within(TIMEOUT, client.send(head, Bytes::new())).await;
    let response = response.ok_or_else(|| failed("it has not responded in time."))?;
    let (status, body) = response.map_err(|error| failed(&format!("{error}.")))?;
    let mut body: Value = serde_json::from_slice(&body).unwrap_or_default();
    match body.get_mut(list).map(Value::take) {
        Some(Value::Array(items)) => Ok(items),
        _ => Err(failed(body["error"].as_str().unwrap_or(status.as_str()))),
    }
}
