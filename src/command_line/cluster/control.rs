//! The control address: the JSON API for failures on demand, for all nodes together.
//!
//! It outlives any node. Rules and recent requests are in the [`Ledger`], actions on processes happen
//! here, and other actions go to the node that can do them. The nodes check bodies and credentials.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use hyper::http::request;
use hyper::server::conn::http1;
use hyper::{Method, Response, StatusCode};
use hyper_util::rt::TokioTimer;
use ottla_diagnostics::report::MAX_TIMEOUT;
use ottla_http::faults::{MAX_BODY_BYTES, check_site};
use ottla_http::{RequestBody, serve_request};
use ottla_system::sys::clock::{sleep, within};
use ottla_system::sys::os::ChildSignal;
use ottla_types::Sort as _;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::{Mutex, Semaphore};

use super::ledger::{Ledger, node_id};
use super::peer::{Caller, Refusal};
use super::processes::{Processes, State};
use super::{pages, report};

const NODE_ACTIONS: [&str; 4] = ["kill-node", "pause-node", "resume-node", "restart-node"];

/// Maximum number of connections that are served at a time; others wait.
const MAX_CONNECTIONS: usize = 64;

/// Waits leave room for the actions that they wait for.
const MAX_WAITS: usize = MAX_CONNECTIONS * 3 / 4;

/// Maximum time for a client to send the head of its request, and then the body.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum time of an action. A node gives up earlier, and has the better error.
const ACTION_TIMEOUT: Duration = Duration::from_secs(40);

/// Maximum time of a connection.
const TIMEOUT: Duration = MAX_TIMEOUT.saturating_add(Duration::from_secs(30));

/// A node that is restarted is killed if it does not stop within this time.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Pause before a node is asked again, or a connection is accepted after an error.
const RETRY_DELAY: Duration = Duration::from_millis(10);

pub struct Control {
    processes: Arc<Processes>,
    /// Also held while a node is paused or killed, so that none is asked that will not respond.
    ledger: Mutex<Ledger>,
    waits: Semaphore,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NodeAction {
    node: i64,
}

impl Control {
    pub fn new(processes: Arc<Processes>) -> Arc<Self> {
        Arc::new(Self { processes, ledger: Mutex::default(), waits: Semaphore::new(MAX_WAITS) })
    }

    pub async fn serve(self: Arc<Self>, listener: TcpListener) {
        let control = Arc::clone(&self);
        // Learns whether a login is needed, in case that no node is left when the first client comes.
        tokio::spawn(async move {
            let Self { processes, ledger, .. } = &*control;
            processes.are_ready(1).await;
            let caller = Caller { layout: &processes.layout, authorization: None };
            let _ = ledger.lock().await.authorize(processes, caller).await;
        });
        let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        while let Ok(slot) = Arc::clone(&slots).acquire_owned().await {
            let Ok((stream, client)) = listener.accept().await else {
                sleep(RETRY_DELAY).await;
                continue;
            };
            let control = Arc::clone(&self);
            let respond = move |request, body| Arc::clone(&control).dispatch(request, body);
            tokio::spawn(async move {
                let port = stream.local_addr().map_or(0, |address| address.port());
                let opening = ottla_http::require_http(stream, client, port, None);
                let Some(Some(stream)) = within(READ_TIMEOUT, opening).await else { return };
                let mut server = http1::Builder::new();
                server.max_buf_size(MAX_BODY_BYTES);
                server.timer(TokioTimer::new()).header_read_timeout(READ_TIMEOUT);
                within(TIMEOUT, serve_request(server, stream, respond)).await;
                drop(slot);
            });
        }
    }

    async fn dispatch(
        self: Arc<Self>,
        request: request::Parts,
        body: RequestBody,
    ) -> Response<Full<Bytes>> {
        let late = || Err((StatusCode::REQUEST_TIMEOUT, "The body is incomplete.".to_owned()));
        let body = match within(READ_TIMEOUT, body.read(MAX_BODY_BYTES)).await.unwrap_or_else(late)
        {
            Ok(body) => body,
            Err((status, reason)) => return json_response(Err(Refusal::new(status, reason))),
        };
        let result = match (request.method.as_str(), request.uri.path()) {
            ("GET", "/") => match pages::web_ui(&self.processes) {
                Ok(redirect) => return redirect,
                Err(refusal) => Err(refusal),
            },
            ("GET", ottla_client::services::INSTANCE_PATH) => {
                return Response::new(self.processes.layout.instance.clone().into());
            }
            ("GET", "/hints") => pages::hints(&self.processes, &request).await,
            (_, path) if ottla_http::report::owns(path) => self.report(request).await,
            // In a task of its own, so that a client that disconnects leaves nothing half done.
            _ => tokio::spawn(self.respond(request, body)).await.unwrap_or_else(failed),
        };
        json_response(result)
    }

    async fn report(&self, request: request::Parts) -> Result<Value, Refusal> {
        check_site(&request, None).map_err(|(status, reason)| Refusal::new(status, reason))?;
        let is_wait = request.uri.path() != "/report";
        let _permit = is_wait.then(|| self.waits.try_acquire()).transpose().map_err(|_| {
            let reason =
                format!("The cluster has {MAX_WAITS} waits in progress, and takes no more.");
            Refusal::new(StatusCode::TOO_MANY_REQUESTS, reason)
        })?;
        let authorization = request.headers.get(AUTHORIZATION);
        let caller = Caller { layout: &self.processes.layout, authorization };
        let sees_logs =
            async { self.ledger.lock().await.authorize(&self.processes, caller).await.is_ok() };
        report::respond(&self.processes, caller, &request, sees_logs).await
    }

    async fn respond(
        self: Arc<Self>,
        request: request::Parts,
        body: Bytes,
    ) -> Result<Value, Refusal> {
        check_site(&request, None).map_err(|(status, reason)| Refusal::new(status, reason))?;
        let authorization = request.headers.get(AUTHORIZATION);
        let caller = Caller { layout: &self.processes.layout, authorization };
        self.ledger.lock().await.authorize(&self.processes, caller).await?;
        let late =
            || Err(Refusal::unavailable("No result in time: the cluster may lack running nodes."));
        within(ACTION_TIMEOUT, self.route(caller, &request, body)).await.unwrap_or_else(late)
    }

    async fn route(
        self: &Arc<Self>,
        caller: Caller<'_>,
        request: &request::Parts,
        body: Bytes,
    ) -> Result<Value, Refusal> {
        let (processes, ledger) = (&*self.processes, || self.ledger.lock());
        let Some(path) = request.uri.path().strip_prefix("/faults/") else {
            let reason = "This is the control address of a cluster. Load / again for the web UI. \
                          Its other routes are /hints, /report, and those below /faults/ and /wait/.";
            return Err(Refusal::new(StatusCode::NOT_FOUND, reason));
        };
        let segments: Vec<_> = path.split('/').collect();
        let query = request.uri.query().filter(|query| !query.is_empty());
        let after = query.map_or(Some(0), |query| query.strip_prefix("after=")?.parse().ok());
        let done = |()| json!({});
        match (request.method.as_str(), &segments[..], query, after) {
            // GET /faults/nodes: Lists the nodes. Only the control address of `ottla cluster` serves this route.
            ("GET", ["nodes"], None, _) => Ok(json!({ "nodes": processes.describe() })),
            ("GET", ["rules", id @ ..], None, _) if id.len() <= 1 => {
                let mut ledger = ledger().await;
                ledger.sync(processes, caller).await?;
                let all = || Ok(json!({ "rules": ledger.rules() }));
                id.first().map_or_else(all, |id| ledger.rule(id))
            }
            ("GET", ["unfired"], None, _) => {
                Ok(json!({ "rules": ledger().await.unfired_rules(processes, caller).await? }))
            }
            ("POST", ["rules"], None, _) => ledger().await.add_rule(processes, caller, body).await,
            ("DELETE", ["rules"], None, _) => {
                ledger().await.clear_rules(processes, caller).await.map(done)
            }
            ("DELETE", ["rules", id], None, _) => {
                ledger().await.remove_rule(processes, caller, id).await
            }
            ("GET", ["requests"], _, Some(after)) => {
                let mut ledger = ledger().await;
                ledger.collect_requests(processes, caller, &processes.running()).await?;
                Ok(json!({ "requests": ledger.requests_after(after) }))
            }
            ("GET", ["pending"], None, _) => {
                Ok(json!({ "pending": ledger().await.pending(processes, caller).await? }))
            }
            ("DELETE", ["requests"], None, _) => {
                ledger().await.clear_requests(processes, caller).await.map(done)
            }
            ("POST", ["actions", name], None, _) if NODE_ACTIONS.contains(name) => {
                self.act_on_node(caller, name, &body).await.map(done)
            }
            (_, ["nodes"], ..) => Err(wrong_use("GET")),
            (_, ["actions", name], ..) if NODE_ACTIONS.contains(name) => Err(wrong_use("POST")),
            ("POST", ["actions", "run-retention" | "run-compaction"], None, _) => {
                self.ask_all(caller, request, body).await
            }
            ("POST", ["actions", "reset"], None, _) => {
                let response = self.ask_one(caller, request, body).await?;
                let mut ledger = ledger().await;
                ledger.clear_rules(processes, caller).await?;
                ledger.clear_requests(processes, caller).await.map(|()| response)
            }
            // Also all that is invalid, for which the nodes have the error.
            _ => self
                .ask_one(caller, request, body)
                .await
                .map_err(|it| with_own_choices(it, &segments)),
        }
    }

    /// Passes a request to the node that is responsible. If that is down, its successor is awaited.
    async fn ask_one(
        &self,
        caller: Caller<'_>,
        request: &request::Parts,
        body: Bytes,
    ) -> Result<Value, Refusal> {
        let path = request.uri.path_and_query().map_or("/", |path| path.as_str());
        loop {
            let running = self.processes.running();
            if running.is_empty() {
                return Err(Refusal::unavailable("No node is running."));
            }
            for node in running {
                match caller.send(node, request.method.clone(), path, body.clone()).await {
                    Ok(Some(response)) => return Ok(response),
                    Err(refusal) if refusal.status != StatusCode::MISDIRECTED_REQUEST => {
                        return Err(refusal);
                    }
                    _ => {}
                }
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Passes an action on logs to all running nodes, and lists the partitions that they lead.
    async fn ask_all(
        &self,
        caller: Caller<'_>,
        request: &request::Parts,
        body: Bytes,
    ) -> Result<Value, Refusal> {
        let mut partitions = None;
        for node in self.processes.running() {
            match caller.send(node, Method::POST, request.uri.path(), body.clone()).await {
                Ok(Some(response)) => {
                    let led = response["partitions"].as_array().into_iter().flatten().cloned();
                    partitions.get_or_insert_with(Vec::new).extend(led);
                }
                Err(refusal) if refusal.status != StatusCode::MISDIRECTED_REQUEST => {
                    return Err(refusal);
                }
                _ => {}
            }
        }
        let mut partitions = partitions.ok_or_else(|| Refusal::unavailable("No leader runs."))?;
        partitions.order_by_key(|it| (it["topic"].to_string(), it["partition"].as_i64()));
        Ok(json!({ "partitions": partitions }))
    }

    async fn act_on_node(
        self: &Arc<Self>,
        caller: Caller<'_>,
        name: &str,
        body: &[u8],
    ) -> Result<(), Refusal> {
        let processes = &*self.processes;
        let NodeAction { node } = serde_json::from_slice(body).map_err(|error| {
            let reason = format!("The body is not like {{\"node\": 1}}: {error}.");
            Refusal::new(StatusCode::BAD_REQUEST, reason)
        })?;
        let id = node_id(processes, node)?;
        let mut ledger = self.ledger.lock().await;
        let state = processes.state(id);
        if state == State::Running && name != "resume-node" {
            // A node that hangs must still be killed.
            if ledger.collect_requests(processes, caller, &[id]).await.is_ok() {
                let _ = ledger.sync_node(processes, caller, id).await;
            }
        }
        match (name, state) {
            ("pause-node", State::Running) => processes.pause(id).await,
            ("resume-node", State::Paused) => {
                processes.resume(id);
                ledger.sync_node(processes, caller, id).await?;
            }
            ("kill-node", State::Running | State::Paused) => {
                processes.tell_to_end(id, ChildSignal::Kill);
                processes.ended(id, STOP_TIMEOUT).await;
            }
            ("restart-node", _) => {
                processes.tell_to_end(id, ChildSignal::Terminate);
                drop(ledger);
                self.restart(caller, id).await?;
            }
            _ => {
                let reason = format!("Node {id} is {}.", state.name());
                return Err(Refusal::new(StatusCode::CONFLICT, reason));
            }
        }
        Ok(())
    }

    /// Waits until the node serves, unless too few run for that.
    async fn restart(self: &Arc<Self>, caller: Caller<'_>, id: u16) -> Result<(), Refusal> {
        let processes = &*self.processes;
        processes.ended(id, STOP_TIMEOUT).await;
        let failed = |reason| Refusal::unavailable(format!("Node {id} does not start: {reason}"));
        processes.start(id).map_err(|error| failed(error.to_string()))?;
        if !processes.are_ready(processes.majority()).await {
            let authorization = caller.authorization.cloned();
            tokio::spawn(Arc::clone(self).sync_when_ready(id, processes.starts(id), authorization));
        }
        if processes.state(id) == State::Failed {
            return Err(failed(processes.log(id).last_error().unwrap_or_default()));
        }
        self.ledger.lock().await.sync(processes, caller).await
    }

    /// Gives this process of a node its rules when a majority runs again.
    async fn sync_when_ready(self: Arc<Self>, id: u16, start: u64, login: Option<HeaderValue>) {
        let processes = &*self.processes;
        let caller = Caller { layout: &processes.layout, authorization: login.as_ref() };
        while processes.starts(id) == start {
            if processes.are_ready(processes.majority()).await {
                // The next call of a client tries again.
                let _ = self.ledger.lock().await.sync(processes, caller).await;
                return;
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

fn wrong_use(method: &str) -> Refusal {
    let reason = format!("This route has the method {method}, and no query.");
    Refusal::new(StatusCode::METHOD_NOT_ALLOWED, reason)
}

/// Adds what only the control address has to a node's list of actions or routes.
fn with_own_choices(refusal: Refusal, segments: &[&str]) -> Refusal {
    let reason = refusal.body["error"].as_str().unwrap_or_default();
    let own = match segments {
        _ if refusal.status != StatusCode::NOT_FOUND => return refusal,
        // It is the action's group or topic that is missing.
        ["actions", name] if ottla_http::faults::ACTIONS.iter().any(|it| it.0 == *name) => {
            return refusal;
        }
        ["actions", _] => NODE_ACTIONS.join(", "),
        _ => "/faults/nodes".to_owned(),
    };
    Refusal::new(refusal.status, format!("{reason} A cluster also has: {own}."))
}

fn failed(error: tokio::task::JoinError) -> Result<Value, Refusal> {
    Err(Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
}

fn json_response(outcome: Result<Value, Refusal>) -> Response<Full<Bytes>> {
    let (status, body) = outcome.map_or_else(|it| (it.status, it.body), |it| (StatusCode::OK, it));
    let mut response = Response::new(Full::from(body.to_string()));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert("x-content-type-options", HeaderValue::from_static("nosniff"));
    response
}
