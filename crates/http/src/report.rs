//! The routes `/report` and `/wait/…`, with the login of `/hints`.

use std::time::Duration;

use hyper::StatusCode;
use hyper::http::request;
use ottla_diagnostics::report::records::{Mark, Records};
use ottla_diagnostics::report::{Condition, DEFAULT_TIMEOUT, Inspector, MAX_TIMEOUT, WaitFailure};
use ottla_security::acl::Operation;
use ottla_types::BrokerId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::login::Peer;
use super::responses::Refusal;
use super::slots::Slot;
use super::{HttpState, access, hints};

/// True for the paths of these routes.
pub fn owns(path: &str) -> bool {
    path == "/report" || path.starts_with("/wait/")
}

/// The query of any of these routes.
#[derive(Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Fields {
    pub since: Option<i64>,
    /// True if a report is also wanted as numbers.
    pub details: Option<bool>,
    /// Node ids with commas between them.
    pub without: Option<String>,
    pub timeout_ms: Option<u64>,
    pub group: Option<String>,
    pub topic: Option<String>,
    pub members: Option<usize>,
    pub count: Option<u64>,
    pub after: Option<String>,
    pub partition: Option<i32>,
    pub key: Option<String>,
    pub header: Option<String>,
    #[serde(rename = "where")]
    pub condition: Option<String>,
    pub search: Option<String>,
}

/// Selects the records that `/wait/matches` returns. The filters are those of `ottla consume`.
#[derive(Clone, Debug, Default)]
pub struct MatchQuery {
    pub topic: String,
    pub partition: Option<i32>,
    pub key: Option<String>,
    pub header: Option<String>,
    /// The condition of `--where`.
    pub condition: Option<String>,
    pub search: Option<String>,
    /// A mark of the topic.
    pub after: Option<String>,
    /// The number of matches to wait for.
    pub count: Option<u64>,
}

enum Route {
    Report,
    /// Of one topic, or of all.
    Mark(Option<String>),
    Wait(Condition),
    Matches(MatchQuery),
}

fn invalid(reason: impl Into<String>) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, reason)
}

impl Fields {
    pub fn parse(request: &request::Parts) -> Result<Self, String> {
        let query = request.uri.query().unwrap_or_default();
        let fields: Self =
            serde_urlencoded::from_str(query).map_err(|it| format!("Invalid query: {it}."))?;
        if fields.topic.as_deref() == Some("") {
            return Err("The field topic is empty.".to_owned());
        }
        if fields.timeout() > MAX_TIMEOUT {
            return Err(format!("A wait can last at most {} s.", MAX_TIMEOUT.as_secs()));
        }
        Ok(fields)
    }

    pub fn timeout(&self) -> Duration {
        self.timeout_ms.map_or(DEFAULT_TIMEOUT, Duration::from_millis)
    }

    /// The path with this query.
    pub fn url(&self, path: &str) -> String {
        format!("{path}?{}", serde_urlencoded::to_string(self).unwrap_or_default())
    }

    /// Takes the fields that only some routes have.
    fn take_route(&mut self, path: &str) -> Result<Route, Refusal> {
        let required = |field: &mut Option<String>, name| {
            field.take().filter(|it| !it.is_empty()).ok_or_else(|| Refusal::missing(name))
        };
        let condition = match path.trim_prefix("/wait") {
            // GET /report [since] [without] [details]: Returns the report in the field `text`. `without` lists nodes not to wait for, such as `2,3`. `details=true` adds the fields of `ottla report --json`.
            "/report" if path == "/report" => return Ok(Route::Report),
            // GET /wait/mark [topic] [timeout_ms]: Returns a topic's current end as `mark`. Without `topic`, returns `marks` for all topics that have ever had records.
            "/mark" => {
                self.timeout_ms = None;
                return Ok(Route::Mark(self.topic.take()));
            }
            // GET /wait/assigned group [members] [topic] [timeout_ms] [since]: Waits until a group is assigned its partitions.
            "/assigned" => Condition::Assigned {
                group: required(&mut self.group, "group")?,
                members: self.members.take().unwrap_or(1),
                topic: self.topic.take(),
            },
            // GET /wait/committed group [topic] [timeout_ms] [since]: Waits until a group has committed the offsets of all records.
            "/committed" => Condition::Committed {
                group: required(&mut self.group, "group")?,
                topic: self.topic.take(),
            },
            // GET /wait/records topic count [after] [timeout_ms] [since]: Waits until a topic has `count` records, in total or after the mark in `after`.
            "/records" => {
                let topic = required(&mut self.topic, "topic")?;
                let count = self.count.take().ok_or_else(|| Refusal::missing("count"))?;
                let after = self.after.take().map(|it| Mark::parse(&it, &topic));
                let after = after.transpose().map_err(invalid)?;
                Condition::Records(Records { topic, count, after })
            }
            // GET /wait/matches topic [key] [header] [where] [search] [partition] [after] [count] [timeout_ms] [since]: Returns the `records` that pass the filters, and `notes` that explain the result. With `count`, it first waits until so many do.
            "/matches" => {
                self.timeout_ms = None;
                return Ok(Route::Matches(MatchQuery {
                    topic: required(&mut self.topic, "topic")?,
                    partition: self.partition.take(),
                    key: self.key.take(),
                    header: self.header.take(),
                    condition: self.condition.take(),
                    search: self.search.take(),
                    after: self.after.take(),
                    count: self.count.take(),
                }));
            }
            _ => {
                let reason = "The waits are assigned, committed, records and matches.";
                return Err(Refusal::not_found(reason));
            }
        };
        self.timeout_ms = None;
        Ok(Route::Wait(condition))
    }
}

pub(super) async fn respond(
    node: &HttpState,
    peer: &Peer,
    request: &request::Parts,
    slot: &std::sync::Weak<parking_lot::Mutex<Slot>>,
) -> Result<Value, Refusal> {
    let (broker, user) = hints::admit(node, peer, request).await?;
    if broker.address.is_none() {
        return Err(Refusal::not_found("This node is only a controller. Ask a broker."));
    }
    let parts = &*broker.parts;
    let mut fields = Fields::parse(request).map_err(invalid)?;
    let timeout = fields.timeout();
    let route = fields.take_route(request.uri.path())?;
    let without = fields.without.take().unwrap_or_default();
    let absent: Result<_, _> =
        without.split_terminator(',').map(|it| it.parse().map(BrokerId)).collect();
    let inspector = Inspector {
        parts,
        brokers: &node.for_reports,
        may_describe: &|kind, name| {
            parts.allows(user.principal(), user.address.ip(), Operation::Describe, kind, name)
        },
        sees_warnings: access::require_super_user(broker, &user).is_ok(),
        since: fields.since.take_if(|_| !matches!(route, Route::Mark(_))).unwrap_or(0),
        absent: absent.map_err(|_| invalid("The field without has node ids, such as 2,3."))?,
    };
    let has_details = fields.details.take_if(|_| matches!(route, Route::Report)) == Some(true);
    if fields != Fields::default() {
        return Err(invalid(format!("This route does not take {}.", fields.url(""))));
    }
    if !matches!(route, Route::Report)
        && let Some(slot) = slot.upgrade()
    {
        slot.lock().hold_for(timeout).map_err(|limit| {
            let reason = format!("This node has {limit} waits in progress, and takes no more.");
            Refusal::new(StatusCode::TOO_MANY_REQUESTS, reason)
        })?;
    }
    let result = match route {
        Route::Wait(condition) => inspector.wait(&condition, timeout).await.map(|()| json!({})),
        Route::Matches(query) => {
            Ok(json!(node.view.matches(broker, &user, &inspector, query, timeout).await?))
        }
        Route::Mark(Some(topic)) => {
            inspector.mark(&topic, timeout).await.map(|it| json!({ "mark": it.to_string() }))
        }
        Route::Mark(None) => {
            let marks = inspector.marks(timeout).await;
            Ok(json!({ "marks": Vec::from_iter(marks.iter().map(Mark::to_string)) }))
        }
        Route::Report => {
            let forbidden = || {
                Refusal::new(
                    StatusCode::FORBIDDEN,
                    "A report needs the right Describe on the cluster.",
                )
            };
            let (text, mut json) =
                inspector.report_with(None, has_details).await.ok_or_else(forbidden)?;
            json["text"] = text.into();
            Ok(json)
        }
    };
    Ok(result?)
}

impl From<WaitFailure> for Refusal {
    fn from(failure: WaitFailure) -> Self {
        let status = match failure {
            WaitFailure::TimedOut(_) => StatusCode::GATEWAY_TIMEOUT,
            WaitFailure::ZeroCount => StatusCode::BAD_REQUEST,
            WaitFailure::NeedsHints => StatusCode::CONFLICT,
            WaitFailure::Forbidden => StatusCode::FORBIDDEN,
        };
        Self::new(status, failure.to_string())
    }
}
