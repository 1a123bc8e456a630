//! Keeps a node from serving what the authorizer in its settings would deny.
//!
//! ACLs are not enforced, and every client is anonymous. So a node runs only while Kafka would allow
//! everything to such a client. Most settings decide that by themselves. With
//! `allow.everyone.if.no.acl.found=true` it depends on the metadata, which nodes of Kafka in the
//! same cluster can change at any time: then requests pass through an [`AclGuard`].

mod acls;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use tokio::runtime::Handle;

use self::acls::ANONYMOUS;
use super::StartError;
use super::failure::Failure;
use crate::cluster::ClusterImage;
use crate::config::ignored::{ALLOW_EVERYONE, SUPER_USERS};
use crate::config::{Config, keys};
use crate::network::{ConnectionInfo, Dispatcher, Reply};
use crate::protocol::apis::{Api, ListenerKind};
use crate::sys::watch;

const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const DEFAULT_PRINCIPAL_BUILDER: &str =
    "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";

/// What a controller always serves: without these, no node could learn which ACLs are committed, or
/// hand over its partitions when it stops.
const QUORUM_APIS: [Api; 9] = [
    Api::ApiVersions,
    Api::Vote,
    Api::BeginQuorumEpoch,
    Api::EndQuorumEpoch,
    Api::DescribeQuorum,
    Api::Fetch,
    Api::FetchSnapshot,
    Api::UpdateRaftVoter,
    Api::BrokerHeartbeat,
];

/// Checks the settings; returns a guard if the decision depends on the cluster's ACLs.
///
/// # Errors
/// If the authorizer would deny requests, or its decisions are unknown.
pub fn check_settings(config: &Config) -> Result<Option<AclGuard>, StartError> {
    let refuse = |reason: String| Err(StartError::Bind(refusal(&reason)));
    let class = config.get(keys::AUTHORIZER_CLASS_NAME);
    if class.is_empty() {
        return Ok(None);
    }
    if class != STANDARD_AUTHORIZER {
        return refuse(format!("{class:?} may deny any request"));
    }
    let key = keys::PRINCIPAL_BUILDER_CLASS;
    let (node, of_all) = (config.node(), config.get(key));
    for endpoint in node.listeners.iter().chain(&node.controller_listeners) {
        let builder = config.of_listener(&endpoint.listener, key.name).unwrap_or(&of_all).trim();
        if builder != DEFAULT_PRINCIPAL_BUILDER {
            return refuse(format!("{} {builder:?} may give a client any name", key.name));
        }
    }
    let value = |key| config.others().find(|(name, ..)| *name == key).map_or("", |given| given.1);
    if value(SUPER_USERS).split(';').any(|user| user.trim() == ANONYMOUS) {
        return Ok(None);
    }
    if !value(ALLOW_EVERYONE).trim().eq_ignore_ascii_case("true") {
        return refuse(format!(
            "it would deny requests of {ANONYMOUS}, who is not in {SUPER_USERS}, because \
             {ALLOW_EVERYONE} is not true"
        ));
    }
    Ok(Some(AclGuard { verdict: watch::Sender::new(Verdict::Undecided) }))
}

fn refusal(reason: &str) -> String {
    format!(
        "authorizer.class.name is set, and {reason}. Ottla does not enforce ACLs yet; remove that \
         setting only if every client may do everything"
    )
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Undecided,
    Allow,
    Deny,
}

/// Lets requests through only while the cluster's ACLs are known to deny nothing.
#[derive(Debug)]
pub struct AclGuard {
    verdict: watch::Sender<Verdict>,
}

impl AclGuard {
    /// Decides by the current image, which must have caught up with the quorum. A later image that
    /// denies anything is a failure of the node.
    pub fn start(
        &self,
        mut images: watch::Receiver<Arc<ClusterImage>>,
        failure: &Failure,
        runtime: &Handle,
    ) -> Result<(), StartError> {
        let (verdict, failure) = (self.verdict.clone(), failure.clone());
        let mut checked = Arc::clone(&images.borrow_and_update());
        decide(&verdict, &checked).map_err(StartError::Bind)?;
        runtime.spawn(async move {
            while images.changed().await.is_ok() {
                let image = Arc::clone(&images.borrow_and_update());
                if !image.security.acls.changes_since(&checked.security.acls).is_empty()
                    && let Err(reason) = decide(&verdict, &image)
                {
                    return failure.report(reason);
                }
                checked = image;
            }
        });
        Ok(())
    }

    /// A dispatcher whose requests wait for the decision, and close their connections if it is
    /// against them.
    pub fn protect(&self, inner: Arc<Dispatcher>) -> Arc<Dispatcher> {
        let verdict = self.verdict.subscribe();
        Arc::new(move |connection, frame| {
            let is_allowed = *verdict.borrow() == Verdict::Allow;
            if is_allowed || is_for_quorum(&connection, &frame) {
                return inner(connection, frame);
            }
            let (mut verdict, inner) = (verdict.clone(), Arc::clone(&inner));
            Box::pin(async move {
                let decided = verdict.wait_for(|verdict| *verdict != Verdict::Undecided);
                let is_allowed = decided.await.is_ok_and(|verdict| *verdict == Verdict::Allow);
                if is_allowed { inner(connection, frame).await } else { Reply::Close }
            })
        })
    }
}

fn decide(verdict: &watch::Sender<Verdict>, image: &ClusterImage) -> Result<(), String> {
    let stored: Vec<_> = image.security.acls.values().map(Arc::as_ref).collect();
    let Some(acl) = acls::first_denying(&stored) else {
        verdict.send_replace(Verdict::Allow);
        return Ok(());
    };
    verdict.send_replace(Verdict::Deny);
    Err(refusal(&format!("it would deny requests of {ANONYMOUS} because of {acl}")))
}

fn is_for_quorum(connection: &ConnectionInfo, frame: &[u8]) -> bool {
    let api = frame.first_chunk().and_then(|key| Api::from_key(i16::from_be_bytes(*key)));
    connection.listener.kind == ListenerKind::Controller
        && api.is_some_and(|api| QUORUM_APIS.contains(&api))
}
