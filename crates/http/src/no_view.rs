//! Takes the place of `view/` in a build without the feature `program`.

use std::sync::Arc;

use hyper::StatusCode;
use hyper::http::request;
use ottla_broker::Broadcast;

use super::login::Peer;
use super::{Answer, HttpState, text};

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

    pub async fn disconnect(&self) {}
}
