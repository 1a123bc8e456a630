//! The rules and the latest requests, with failures on demand.

use hyper::StatusCode;
use ottla_broker::faults::{FaultError, RecentRequest, json as format};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Refusal, Source, access};

/// Number of requests on the page.
const SHOWN: usize = 200;

#[derive(Deserialize)]
pub struct Query {
    /// Text in the API, client id, group, error or a topic.
    #[serde(default)]
    filter: String,
}

pub fn describe(source: &Source<'_>, query: &Query) -> Result<Value, Refusal> {
    let is_off = || Refusal::new(StatusCode::FORBIDDEN, FaultError::Disabled.to_string());
    let state = source.broker.parts.faults.as_ref().ok_or_else(is_off)?;
    access::require_super_user(source.broker, &source.user)?;
    let is_wanted = |request: &&RecentRequest| {
        let names = request.topics.iter().chain(&request.group).chain([&request.client_id]);
        let mut texts = names.map(String::as_str).chain([request.api]).chain(request.error);
        texts.any(|text| text.contains(&query.filter))
    };
    let rules = state.with_rules(|rules| rules.all());
    let requests: Vec<_> =
        state.recent.after(0).iter().rev().filter(is_wanted).take(SHOWN).cloned().collect();
    Ok(json!({
        "rules": Vec::from_iter(rules.iter().map(format::status)),
        "requests": Vec::from_iter(requests.iter().map(format::request)),
    }))
}
