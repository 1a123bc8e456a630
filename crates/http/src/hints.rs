//! The route `/hints`: hints and refused requests, as far as the user may describe what they name.
//!
//! It has the login and the rights of the web UI. Like the routes of [`faults`], it needs no special
//! header.

use std::sync::Arc;

use hyper::StatusCode;
use hyper::http::request;
use ottla_config::keys;
use ottla_diagnostics::Diagnostics;
use ottla_diagnostics::recorder::Finding;
use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use ottla_types::Timestamp;
use serde_json::{Value, json};

use super::access::{self, User};
use super::login::Peer;
use super::responses::Refusal;
use super::{HttpState, Started, faults};

/// The broker and the user, if the request may reach this route or those of reports.
pub(super) async fn admit<'a>(
    node: &'a HttpState,
    peer: &Peer,
    request: &request::Parts,
) -> Result<(&'a Arc<Started>, User), Refusal> {
    let starting = || Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "The broker is starting.");
    let broker = node.started.get().ok_or_else(starting)?;
    let parts = &broker.parts;
    if !parts.config.current().get(keys::OTTLA_HTTP_VIEW_ENABLE) {
        let reason = "This route is turned off, because ottla.http.view.enable is false.";
        return Err(Refusal::new(StatusCode::FORBIDDEN, reason));
    }
    faults::check_site(request, Some(parts)).map_err(|(status, it)| Refusal::new(status, it))?;
    Ok((broker, access::identify(broker, &node.logins, peer, &request.headers).await?))
}

pub(super) async fn respond(
    node: &HttpState,
    peer: &Peer,
    request: &request::Parts,
) -> Result<Value, Refusal> {
    let (broker, user) = admit(node, peer, request).await?;
    let parts = &broker.parts;
    let query = request.uri.query().filter(|query| !query.is_empty());
    let since = query.map_or(Some(0), |query| query.strip_prefix("since=")?.parse().ok());
    let invalid =
        || Refusal::new(StatusCode::BAD_REQUEST, "The only valid query is since=MILLISECONDS.");
    let since = Timestamp(since.ok_or_else(invalid)?);
    let may_describe = |kind, name: &str| {
        parts.allows(user.principal(), user.address.ip(), Operation::Describe, kind, name)
    };
    let is_visible =
        |it: &Finding| it.resources.iter().all(|(kind, name)| may_describe(*kind, name));
    let sees_cluster = may_describe(ResourceType::Cluster, CLUSTER_NAME);
    let diagnostics @ Diagnostics { recorder, .. } = Diagnostics::of(parts);
    let (hints, refusals) = (recorder.hints(since), recorder.refusals(since));
    let hints =
        hints.iter().filter(|it| is_visible(it) && (sees_cluster || !it.resources.is_empty()));
    // The reason of a refusal is any text, which can name more.
    let refusals = refusals.iter().filter(|it| is_visible(it) && sees_cluster);
    Ok(json!({
        "enabled": diagnostics.hints.is_some(),
        "hints": hints.map(Finding::to_json).collect::<Value>(),
        "refusals": refusals.map(Finding::to_json).collect::<Value>(),
    }))
}
