//! `ottla faults`: makes a running broker fail, through its JSON API.
//!
//! The broker validates names and values, so its errors list the valid choices.

pub mod client;
pub mod output;

use std::io::{self, Write};
use std::pin::Pin;
use std::time::Duration;

use clap::{Args, Subcommand};
use hyper::{Method, StatusCode};
use ottla_broker::faults::names;
use ottla_broker::faults::rule::unknown;
use ottla_protocol::apis::Api;
use ottla_system::sys::clock::sleep;
use serde_json::{Value, json};

use self::client::{CallError, Client, Connect};

/// Interval between the requests of `requests --follow`.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(250);

const AFTER_HELP: &str = "\
Start the broker with --override ottla.faults.enable=true. It also needs an HTTP listener \
(ottla.http.listener).

Examples:
  id=$(ottla faults lose-response Produce --topic orders --times 1)
  ottla faults hits $id
  ottla faults fail OffsetCommit REBALANCE_IN_PROGRESS --group billing
  ottla faults delay all 500 --node 2
  ottla faults requests --client-id shop --follow
  ottla faults reset

The exit code is 0 on success, 2 for invalid arguments, and 1 if the broker is unreachable, \
refuses the request, or finds nothing to act on.";

#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    connect: Connect,
    /// Print the broker's response as JSON. `ottla faults requests` prints one line per request.
    #[arg(long, global = true, help_heading = "Common options")]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Add a rule that returns an error instead of executing the request, and print the rule's id.
    Fail(WithError),
    /// Add a rule that executes the request but returns an error, and print the rule's id.
    FailAfter(WithError),
    /// Add a rule that executes the request but delays the response, and print the rule's id.
    Delay {
        #[command(flatten)]
        scope: Scope,
        /// How long to delay the response.
        milliseconds: u64,
    },
    /// Add a rule that disconnects instead of executing the request, and print the rule's id.
    Disconnect(Scope),
    /// Add a rule that executes the request but disconnects before responding, and print the rule's
    /// id.
    LoseResponse(Scope),
    /// List the rules, and how often each one has fired.
    Rules,
    /// Print how often a rule has fired.
    Hits(RuleId),
    /// Remove a rule, and print how often it has fired.
    Remove(RuleId),
    /// Remove all rules.
    ClearRules,
    /// List the recent requests of clients, oldest first. Times are UTC.
    Requests(Filter),
    /// Clear the list of recent requests.
    ClearRequests,
    /// Trigger a rebalance of a group.
    Rebalance {
        /// The id of the group.
        group: String,
    },
    /// Expire a group member's session, as if it had stopped sending heartbeats.
    ExpireMember {
        /// The id of the group.
        group: String,
        /// The member id, instance id or client id of the member. Defaults to all members.
        member: Option<String>,
    },
    /// Abort an open transaction as if it had timed out.
    TimeOutTransaction {
        /// The producer's transactional.id.
        transactional_id: String,
    },
    /// Apply retention.ms and retention.bytes now, and delete the records that exceed them.
    RunRetention(AnyTopic),
    /// Run log compaction now.
    RunCompaction(AnyTopic),
    /// Delete all topics, groups, rules and recent requests. Schemas are kept, and startup topics
    /// are created again.
    Reset {
        /// Keep the topics, their end offsets, and groups that have members, so that running
        /// clients can continue.
        #[arg(long)]
        keep_topics: bool,
    },
    /// Move a partition's leadership to another broker, and print the new leader's id.
    MoveLeader {
        /// The name of the topic.
        topic: String,
        /// The number of the partition.
        partition: i32,
        /// The id of the new leader. Defaults to any other in-sync replica.
        node: Option<i32>,
    },
    /// List the nodes of `ottla cluster`.
    Nodes,
    /// Kill a node of `ottla cluster` with SIGKILL.
    KillNode(NodeId),
    /// Pause a node of `ottla cluster` with SIGSTOP.
    PauseNode(NodeId),
    /// Resume a paused node.
    ResumeNode(NodeId),
    /// Restart a node of `ottla cluster`. If the node is running, it is shut down first.
    RestartNode(NodeId),
}

#[derive(Debug, Args)]
struct WithError {
    #[command(flatten)]
    scope: Scope,
    /// The name or number of the error, such as NOT_LEADER_OR_FOLLOWER.
    #[arg(allow_negative_numbers = true)]
    error: String,
}

#[derive(Debug, Args)]
struct Scope {
    /// The name or number of the API, such as Produce, Fetch, OffsetCommit or EndTxn; or `all`.
    api: String,
    /// Match only requests for this topic.
    #[arg(long)]
    topic: Option<String>,
    /// Match only requests for this partition of --topic.
    #[arg(long, requires = "topic")]
    partition: Option<i32>,
    /// Match only requests for this group.
    #[arg(long)]
    group: Option<String>,
    /// Match only requests with this transactional id.
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,
    /// Match only requests with this client id.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Match only requests to the broker with this id.
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
    /// Let the first N matching requests through.
    #[arg(long, value_name = "N")]
    skip: Option<u64>,
    /// Fire at most N times. By default, there is no limit.
    #[arg(long, value_name = "N")]
    times: Option<u64>,
    /// Fire with this probability, above 0 and at most 1.
    #[arg(long, value_name = "P", value_parser = probability)]
    probability: Option<f64>,
    /// Seed the random choices of --probability, so that a run can be repeated. Defaults to 0.
    #[arg(long, requires = "probability")]
    seed: Option<u64>,
}

/// JSON would turn NaN and infinity into null, which means always.
fn probability(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|p| *p > 0.0 && *p <= 1.0).ok_or("not above 0 and at most 1")
}

#[derive(Debug, Args)]
struct RuleId {
    /// The id that was printed when the rule was added.
    id: u64,
}

#[derive(Debug, Args)]
struct NodeId {
    /// The id of the node. The first node has id 1.
    node: i32,
}

#[derive(Debug, Args)]
struct AnyTopic {
    /// The name of the topic. Defaults to all topics.
    topic: Option<String>,
}

#[derive(Debug, Args)]
struct Filter {
    /// Show only requests of this API.
    #[arg(long, value_parser = api_name)]
    api: Option<String>,
    /// Show only requests for this topic.
    #[arg(long)]
    topic: Option<String>,
    /// Show only requests with this client id.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Keep printing new requests until you press Ctrl-C.
    #[arg(long)]
    follow: bool,
}

fn api_name(text: &str) -> Result<String, String> {
    let known = names::api(text).map(|api| api.name().to_owned());
    known.ok_or_else(|| unknown("There is no API", text, Api::ALL.iter().map(|api| api.name())))
}

impl Filter {
    fn matches(&self, request: &Value) -> bool {
        let topics = request["topics"].as_array().map_or(&[][..], Vec::as_slice);
        self.api.as_ref().is_none_or(|api| request["api"] == *api)
            && self.client_id.as_ref().is_none_or(|id| request["client_id"] == *id)
            && self.topic.as_ref().is_none_or(|topic| topics.iter().any(|it| it == topic))
    }
}

/// A request to the JSON API, and what is printed of its response.
struct Call {
    method: Method,
    /// Below `/faults/`.
    path: String,
    body: Option<Value>,
    shown: Shown,
}

#[derive(Clone, Copy)]
enum Shown {
    Nothing,
    Field(&'static str),
    Rules,
    Nodes,
}

impl Call {
    fn of(command: &Command) -> Self {
        let plain =
            |method, path: &str, shown| Self { method, path: path.into(), body: None, shown };
        let action = |name: &str, body| Self {
            body: Some(body),
            ..plain(Method::POST, &format!("actions/{name}"), Shown::Nothing)
        };
        let of_rule = |method, id| plain(method, &format!("rules/{id}"), Shown::Field("hits"));
        match command {
            Command::FailAfter(WithError { scope, error }) => {
                Self::rule(scope, json!({"effect": "error_after", "error": error}))
            }
            Command::Fail(WithError { scope, error }) => {
                Self::rule(scope, json!({"effect": "error", "error": error}))
            }
            Command::Delay { scope, milliseconds } => {
                Self::rule(scope, json!({"effect": "delay", "delay_ms": milliseconds}))
            }
            Command::Disconnect(scope) => Self::rule(scope, json!({"effect": "disconnect"})),
            Command::LoseResponse(scope) => Self::rule(scope, json!({"effect": "lose_response"})),
            Command::Rules => plain(Method::GET, "rules", Shown::Rules),
            Command::Hits(RuleId { id }) => of_rule(Method::GET, id),
            Command::Remove(RuleId { id }) => of_rule(Method::DELETE, id),
            Command::ClearRules => plain(Method::DELETE, "rules", Shown::Nothing),
            Command::Requests(_) => plain(Method::GET, "requests", Shown::Nothing),
            Command::ClearRequests => plain(Method::DELETE, "requests", Shown::Nothing),
            Command::Rebalance { group } => action("rebalance", json!({"group": group})),
            Command::ExpireMember { group, member } => {
                action("expire-member", json!({"group": group, "member": member}))
            }
            Command::TimeOutTransaction { transactional_id } => {
                action("time-out-transaction", json!({"transactional_id": transactional_id}))
            }
            Command::RunRetention(it) => action("run-retention", json!({"topic": it.topic})),
            Command::RunCompaction(it) => action("run-compaction", json!({"topic": it.topic})),
            Command::Reset { keep_topics } => action("reset", json!({"keep_topics": keep_topics})),
            Command::MoveLeader { topic, partition, node } => {
                let body = json!({"topic": topic, "partition": partition, "node": node});
                Self { shown: Shown::Field("leader"), ..action("move-leader", body) }
            }
            Command::Nodes => plain(Method::GET, "nodes", Shown::Nodes),
            Command::KillNode(it) => action("kill-node", json!({"node": it.node})),
            Command::PauseNode(it) => action("pause-node", json!({"node": it.node})),
            Command::ResumeNode(it) => action("resume-node", json!({"node": it.node})),
            Command::RestartNode(it) => action("restart-node", json!({"node": it.node})),
        }
    }

    fn rule(scope: &Scope, mut rule: Value) -> Self {
        rule["api"] = json!(scope.api);
        rule["topic"] = json!(scope.topic);
        rule["partition"] = json!(scope.partition);
        rule["group"] = json!(scope.group);
        rule["transactional_id"] = json!(scope.transactional_id);
        rule["client_id"] = json!(scope.client_id);
        rule["node"] = json!(scope.node);
        rule["skip"] = json!(scope.skip);
        rule["times"] = json!(scope.times);
        rule["probability"] = json!(scope.probability);
        rule["seed"] = json!(scope.seed);
        Self {
            method: Method::POST,
            path: "rules".into(),
            body: Some(rule),
            shown: Shown::Field("id"),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Runs the command; returns the exit code.
pub fn run(arguments: &Arguments, out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    run_async(Box::pin(execute(arguments, out)), err)
}

/// Runs calls to a broker, and prints their failure; returns the exit code.
pub fn run_async(
    calls: Pin<Box<dyn Future<Output = Result<(), Failure>> + '_>>,
    err: &mut dyn Write,
) -> u8 {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let done = runtime.map_err(Failure::from).and_then(|runtime| {
        let done = runtime.block_on(calls);
        // Resolving the host name may still block; do not wait for it.
        runtime.shutdown_background();
        done
    });
    match done {
        Ok(()) => 0,
        Err(Failure::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => 0,
        Err(failure) => {
            let _ = writeln!(err, "{}", output::printable(&failure.to_string()));
            match failure {
                Failure::Call(
                    CallError::Usage(_) | CallError::Refused(StatusCode::BAD_REQUEST, _),
                ) => 2,
                _ => 1,
            }
        }
    }
}

async fn execute(arguments: &Arguments, out: &mut dyn Write) -> Result<(), Failure> {
    let client = Client::new(&arguments.connect)?;
    let Call { method, path, body, shown } = Call::of(&arguments.command);
    let response = client.call(method, &path, body).await?;
    if let Command::Requests(filter) = &arguments.command {
        return print_requests(&client, response, filter, arguments.json, out).await;
    }
    let lines = match shown {
        _ if arguments.json => vec![response.to_string()],
        Shown::Nothing => Vec::new(),
        Shown::Field(name) => vec![response[name].to_string()],
        Shown::Rules => output::rules(list(&response, "rules")),
        Shown::Nodes => output::nodes(list(&response, "nodes")),
    };
    Ok(lines.iter().try_for_each(|line| writeln!(out, "{line}"))?)
}

/// Prints the requests in `response`, and those that follow if the filter says so.
async fn print_requests(
    client: &Client,
    mut response: Value,
    filter: &Filter,
    as_json: bool,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let (mut last_id, mut has_header) = (0, false);
    loop {
        let all = list(&response, "requests");
        last_id = all.iter().filter_map(|request| request["id"].as_u64()).fold(last_id, u64::max);
        let chosen = all.iter().filter(|request| filter.matches(request));
        let lines = match as_json {
            true => chosen.map(Value::to_string).collect(),
            false => output::requests(chosen).split_off(usize::from(has_header)),
        };
        has_header = true;
        lines.iter().try_for_each(|line| writeln!(out, "{line}"))?;
        if !filter.follow {
            return Ok(());
        }
        out.flush()?;
        sleep(FOLLOW_INTERVAL).await;
        response = client.call(Method::GET, &format!("requests?after={last_id}"), None).await?;
    }
}

fn list<'v>(response: &'v Value, name: &str) -> &'v [Value] {
    response[name].as_array().map_or(&[], Vec::as_slice)
}
