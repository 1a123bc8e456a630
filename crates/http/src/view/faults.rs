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
use serde::Deserialize;
use serde_json::{Value, json};

use super::{HttpState, Peer, Refusal, Started, TIMEOUT, access, parsed};

/// Number of requests on the page.
const SHOWN: usize = 200;
/// The control address keeps 10,000 requests, each with up to 12 names.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

#[derive(Deserialize)]
struct Query {
    /// Text in the API, client id, group, error or a topic, or `rule ID`.
    #[serde(default)]
    filter: String,
}

impl Query {
    fn matches(&self, request: &Value) -> bool {
        let filter = self.filter.trim();
        if let Some(Ok(id)) = filter.strip_prefix("rule ").map(str::parse::<u64>) {
            return request["rule"] == id;
        }
        let fields = ["api", "client_id", "group", "error"].map(|name| &request[name]);
        let topics = request["topics"].as_array().into_iter().flatten();
        topics.chain(fields).filter_map(Value::as_str).any(|text| text.contains(filter))
    }

    /// Returns the requests to show, from all requests with the oldest first.
    fn select(&self, requests: impl DoubleEndedIterator<Item = Value>) -> Vec<Value> {
        requests.rev().filter(|it| self.matches(it)).take(SHOWN).collect()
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
        let requests = query.select(state.recent.after(0).iter().map(format::request));
        return super::json(&json!({ "rules": own_rules, "requests": requests }));
    };
    let mut rules = ask_control(control.address, "rules", request).await?;
    // A rule that was added at this node's own address is unknown to the control address.
    let mut local = own_rules;
    local.retain(|own| !rules.iter().any(|rule| is_copy_of(own, rule)));
    for mut rule in local {
        (rule["id"], rule["node"]) = (Value::Null, broker.parts.node_id.0.into());
        rules.push(rule);
    }
    let requests = ask_control(control.address, "requests", request).await?;
    let requests = query.select(requests.into_iter());
    super::json(&json!({ "rules": rules, "requests": requests, "cluster": true }))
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
