//! Reports and waits at the control address.
//!
//! Any running node does the work. The supervisor moves a wait on when that node is paused or killed,
//! and adds what only it knows: why the other nodes do not respond, and what their logs say.

use std::time::Duration;

use bytes::Bytes;
use hyper::http::request;
use hyper::{Method, StatusCode};
use ottla_http::report::Fields;
use ottla_logging::is_for_report;
use ottla_system::sys::clock::{SystemClock, sleep, within};
use ottla_types::Timestamp;
use serde_json::{Value, json};

use super::peer::{Caller, Refusal};
use super::processes::{Processes, State};

/// Time for a node to make a report. After it, the node counts as frozen.
const REPORT_TIME: Duration = Duration::from_secs(3);
/// Pause between checks whether a node runs.
const POLL: Duration = Duration::from_millis(20);
/// Maximum number of lines from the log of one node.
const MAX_LINES: usize = 8;

/// `sees_logs` tells whether the caller may read the logs of nodes.
pub async fn respond(
    processes: &Processes,
    caller: Caller<'_>,
    request: &request::Parts,
    sees_logs: impl Future<Output = bool>,
) -> Result<Value, Refusal> {
    if request.method != Method::GET {
        return Err(Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "This route has the method GET."));
    }
    let fields = Fields::parse(request).map_err(|it| Refusal::new(StatusCode::BAD_REQUEST, it))?;
    let since = Timestamp(fields.since.unwrap_or(0));
    let mut result = ask_any(processes, caller, request.uri.path(), fields).await;
    let (text, first_line) = match &mut result {
        Ok(response) => (response.get_mut("text"), 0),
        Err(it) if it.status == StatusCode::GATEWAY_TIMEOUT => (it.body.get_mut("error"), 1),
        Err(_) => (None, 0),
    };
    if let Some(Value::String(text)) = text {
        let own = Vec::from_iter(processes.ids().flat_map(|id| of_node(processes, id, since)));
        if !own.is_empty() && sees_logs.await {
            let mut lines = Vec::from_iter(text.split('\n').map(str::to_owned));
            lines.splice(first_line..first_line, own);
            *text = lines.join("\n");
        }
    }
    result
}

async fn ask_any(
    processes: &Processes,
    caller: Caller<'_>,
    path: &str,
    mut fields: Fields,
) -> Result<Value, Refusal> {
    let is_wait = path != "/report";
    let clock = SystemClock::shared();
    let mut left = if is_wait { fields.timeout() } else { Duration::ZERO };
    let deadline = clock.monotonic() + left;
    let given = fields.without.take();
    loop {
        for node in processes.running() {
            let absent = processes.ids().filter(|id| processes.state(*id) != State::Running);
            let absent = Vec::from_iter(absent.map(|id| id.to_string()).chain(given.clone()));
            fields.without = Some(absent.join(","));
            if is_wait {
                fields.timeout_ms = left.as_millis().try_into().ok();
            }
            let url = fields.url(path);
            let call =
                within(left + REPORT_TIME, caller.send(node, Method::GET, &url, Bytes::new()));
            let stopped = async {
                while processes.state(node) == State::Running {
                    sleep(POLL).await;
                }
            };
            tokio::select! {
                response = call => match response {
                    Some(Ok(Some(response))) => return Ok(response),
                    Some(Err(it)) if it.status != StatusCode::BAD_GATEWAY => return Err(it),
                    _ => {}
                },
                () = stopped => {}
            }
            left = deadline.saturating_sub(clock.monotonic());
        }
        if !is_wait {
            return Ok(json!({ "text": "No node responds." }));
        }
        if left.is_zero() {
            return Err(Refusal::new(StatusCode::GATEWAY_TIMEOUT, "Timed out: no node responds."));
        }
        sleep(POLL).await;
        left = deadline.saturating_sub(clock.monotonic());
    }
}

/// Nothing for a node that runs.
fn of_node(processes: &Processes, id: u16, since: Timestamp) -> Vec<String> {
    let state = processes.state(id);
    let heading = match (state, processes.exit_status(id)) {
        (State::Running, _) => return Vec::new(),
        (State::Failed, Some(status)) => format!("Node {id} has died ({status}). Its last lines:"),
        _ => format!("Node {id} is {}.", state.name()),
    };
    let log = processes.log(id).tail();
    let lines = log.lines().filter(|line| state == State::Failed || is_for_report(line, since));
    let lines = Vec::from_iter(lines);
    let latest = lines[lines.len().saturating_sub(MAX_LINES)..].iter();
    [heading].into_iter().chain(latest.map(|line| format!("  {line}"))).collect()
}
