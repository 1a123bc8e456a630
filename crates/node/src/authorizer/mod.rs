//! The authorizer of a node: Kafka's StandardAuthorizer, with the ACLs of the committed metadata.
//!
//! A node learns them from the quorum, and a quorum forms only if controllers serve each other
//! before that. So until a node has caught up, its controller's listeners serve super users, and
//! other requests wait. A broker's listeners are opened later.

mod audit;
mod settings;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_broker::authorizer::{Authorizer, Purpose};
use ottla_metadata::controller::Controller;
use ottla_network::{ConnectionInfo, Dispatcher};
use ottla_protocol::apis::Api;
use ottla_security::Principal;
use ottla_security::acl::{AclIndex, Action};
use ottla_system::sys::clock::within;
use ottla_system::sys::watch;
use tracing::{info, warn};

use self::audit::{AuditLog, LOGGER, Reason};
pub use self::settings::{AuthorizerSettings, check_principal_builder, check_settings};

/// Without these, no node could learn which ACLs are committed, or hand over its partitions when it
/// stops.
const QUORUM_APIS: [Api; 8] = [
    Api::Vote,
    Api::BeginQuorumEpoch,
    Api::EndQuorumEpoch,
    Api::DescribeQuorum,
    Api::Fetch,
    Api::FetchSnapshot,
    Api::UpdateRaftVoter,
    Api::BrokerHeartbeat,
];

/// A request that has waited this long for the ACLs is reported. Nodes give up after two seconds.
const WARNING_DELAY: Duration = Duration::from_secs(1);

/// Decides by the settings and the cluster's ACLs.
#[derive(Debug)]
pub struct StandardAuthorizer {
    settings: AuthorizerSettings,
    controller: Controller,
    audit: AuditLog,
    is_loaded: AtomicBool,
    /// The same, for requests that wait.
    loaded: watch::Sender<bool>,
    has_warned: AtomicBool,
    stored_acls: OnceLock<AclIndex>,
}

impl StandardAuthorizer {
    /// Makes it the authorizer of the broker. Call it before any listener serves.
    pub fn install(settings: AuthorizerSettings, parts: &BrokerParts) -> Arc<Self> {
        settings.warnings.iter().for_each(|warning| warn!("{warning}"));
        let authorizer = Arc::new(Self::new(settings, parts));
        parts.authorizer.get_or_init(|| authorizer.clone());
        authorizer
    }

    fn new(settings: AuthorizerSettings, parts: &BrokerParts) -> Self {
        Self {
            settings,
            controller: parts.controller.clone(),
            audit: AuditLog::new(parts.clock.clone()),
            is_loaded: AtomicBool::new(false),
            loaded: watch::Sender::new(false),
            has_warned: AtomicBool::new(false),
            stored_acls: OnceLock::new(),
        }
    }

    /// Until the load, lets the ACLs in this node's own files decide who takes part in the quorum.
    /// With ZooKeeper, brokers did not have to be super users.
    pub fn elect_with(&self, acls: AclIndex) {
        self.stored_acls.get_or_init(|| acls);
    }

    /// Lets all clients in. Call it when the committed metadata has caught up with the quorum.
    pub fn complete_initial_load(&self) {
        let count = self.controller.image().security.acls.len();
        info!(target: LOGGER, "Completed initial ACL load process with {count} ACLs.");
        self.is_loaded.store(true, Ordering::Release);
        self.loaded.send_replace(true);
    }

    fn is_loaded(&self) -> bool {
        self.is_loaded.load(Ordering::Acquire)
    }

    /// A dispatcher whose requests wait for the ACLs, unless they can be decided without.
    pub fn protect(self: &Arc<Self>, inner: Arc<Dispatcher>) -> Arc<Dispatcher> {
        let authorizer = Arc::clone(self);
        Arc::new(move |connection, frame| {
            if authorizer.is_loaded() || authorizer.is_served_early(&connection, &frame) {
                return inner(connection, frame);
            }
            let (authorizer, inner) = (Arc::clone(&authorizer), Arc::clone(&inner));
            Box::pin(async move {
                authorizer.wait_for_load(&connection).await;
                inner(connection, frame).await
            })
        })
    }

    fn is_served_early(&self, connection: &ConnectionInfo, frame: &[u8]) -> bool {
        let key = frame.first_chunk().map(|key| i16::from_be_bytes(*key));
        let principal = &connection.principal;
        match key.and_then(Api::from_key) {
            Some(Api::ApiVersions) => true,
            Some(api) if QUORUM_APIS.contains(&api) => {
                self.may_join_quorum(principal) || self.stored_acls.get().is_some()
            }
            // The request in an Envelope has another principal.
            Some(Api::Envelope) | None => false,
            Some(_) => {
                self.settings
                    .early_listeners
                    .iter()
                    .any(|it| it == connection.listener.configured_name())
                    && self.settings.policy.is_super_user(principal)
            }
        }
    }

    /// Where nodes are anonymous and resources without ACLs are open, they need not be super users.
    /// The ACLs that this node knows so far apply to them.
    fn may_join_quorum(&self, principal: &Principal) -> bool {
        let policy = &self.settings.policy;
        policy.is_super_user(principal)
            || (policy.allows_everyone && *principal == Principal::ANONYMOUS)
    }

    async fn wait_for_load(&self, connection: &ConnectionInfo) {
        let mut loaded = self.loaded.subscribe();
        let is_late = within(WARNING_DELAY, loaded.wait_for(|loaded| *loaded)).await.is_none();
        if is_late
            && !self.settings.policy.is_super_user(&connection.principal)
            && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            warn!(
                "A request of {:?} from {connection} waits until this node has loaded the ACLs. If \
                 it comes from another controller, add that principal to super.users",
                connection.principal.to_string()
            );
        }
        // The sender lives as long as `self`.
        let _ = loaded.wait_for(|loaded| *loaded).await;
    }

    /// False if the decision needs ACLs that this node may lack.
    fn can_decide(&self, principal: &Principal, purpose: Purpose) -> bool {
        self.is_loaded()
            || match purpose {
                Purpose::Attempt(api) if QUORUM_APIS.contains(&api) => {
                    self.may_join_quorum(principal)
                }
                _ => self.settings.policy.is_super_user(principal),
            }
    }
}

impl Authorizer for StandardAuthorizer {
    fn allows(&self, action: &Action<'_>, purpose: Purpose) -> bool {
        if let Some(acls) = self.stored_acls.get().filter(|_| !self.is_loaded())
            && matches!(purpose, Purpose::Attempt(api) if QUORUM_APIS.contains(&api))
        {
            let verdict = self.settings.policy.decide(acls, action);
            return self.audit.record(action, purpose, Reason::Verdict(verdict));
        }
        if !self.can_decide(action.principal, purpose) {
            return self.audit.record(action, purpose, Reason::NotLoaded);
        }
        self.controller.with_image(|image| {
            let verdict = self.settings.policy.decide(&image.security.acl_index, action);
            self.audit.record(action, purpose, Reason::Verdict(verdict))
        })
    }

    fn allows_any(&self, action: &Action<'_>, purpose: Purpose) -> bool {
        let is_allowed = self.can_decide(action.principal, purpose)
            && self.settings.policy.allows_any(&self.controller.image().security.acl_index, action);
        self.audit.record(action, purpose, Reason::AnyResource { is_allowed })
    }
}
