//! The web UI and the hints at the control address, which often has the port of a single node's UI.

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{AUTHORIZATION, LOCATION};
use hyper::http::request;
use hyper::{Method, Response, StatusCode};
use ottla_http::faults::check_site;
use ottla_types::{HostPort, Sort as _};
use serde_json::{Value, json};

use super::peer::{self, Caller, Refusal};
use super::processes::Processes;

const NO_NODE: &str = "No node of the cluster is running.";

/// Sends a browser to the first node that runs. It keeps the part of its address after `#`.
pub fn web_ui(processes: &Processes) -> Result<Response<Full<Bytes>>, Refusal> {
    let node = processes.running().into_iter().find_map(|id| peer::client(&processes.layout, id));
    let node = node.ok_or_else(|| Refusal::unavailable(NO_NODE))?;
    let url = format!("http://{}/", HostPort(node.host, node.port));
    let response = Response::builder().status(StatusCode::FOUND).header(LOCATION, url);
    response.body(Full::default()).map_err(|error| Refusal::unavailable(error.to_string()))
}

/// Those of all nodes that run, oldest first. The nodes check the query and the caller's rights.
pub async fn hints(processes: &Processes, request: &request::Parts) -> Result<Value, Refusal> {
    check_site(request, None).map_err(|(status, reason)| Refusal::new(status, reason))?;
    let authorization = request.headers.get(AUTHORIZATION);
    let caller = Caller { layout: &processes.layout, authorization };
    let path = request.uri.path_and_query().map_or("/hints", |it| it.as_str());
    let mut responses = Vec::new();
    for node in processes.running() {
        responses.extend(caller.call(node, Method::GET, path, Bytes::new()).await?);
    }
    let first = responses.first().ok_or_else(|| Refusal::unavailable(NO_NODE))?;
    let merged = |list: &str| {
        let mut all =
            Vec::from_iter(responses.iter().filter_map(|it| it[list].as_array()).flatten());
        all.order_by_key(|finding| finding["time_ms"].as_i64());
        all
    };
    Ok(
        json!({ "enabled": first["enabled"], "hints": merged("hints"), "refusals": merged("refusals") }),
    )
}
