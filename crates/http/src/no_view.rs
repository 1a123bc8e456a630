//! Takes the place of `view/` in a build without the features `program` and `records`.

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use hyper::http::request;
use ottla_broker::Broadcast;
use ottla_diagnostics::report::Inspector;

use super::access::User;
use super::login::Peer;
use super::report::MatchQuery;
use super::responses::Refusal;
use super::{Answer, HttpState, Started, text};

#[derive(Default)]
pub struct View {
    pub(super) others: Arc<Broadcast>,
}

impl View {
    pub async fn answer(
        &self,
        _: &HttpState,
        _: &Peer,
        request: &request::Parts,
        _: Option<String>,
    ) -> Option<Answer> {
        let path = request.uri.path();
        let reason = "the web UI needs the feature `program` of the crate ottla\n";
        (path == "/" || path.starts_with("/api/")).then(|| text(StatusCode::NOT_FOUND, reason))
    }

    pub async fn matches(
        &self,
        _: &Arc<Started>,
        _: &User,
        _: &Inspector<'_>,
        _: MatchQuery,
        _: Duration,
    ) -> Result<serde_json::Value, Refusal> {
        Err(Refusal::not_found("This route needs the feature `records` of the crate ottla."))
    }

    pub async fn disconnect(&self) {}
}
