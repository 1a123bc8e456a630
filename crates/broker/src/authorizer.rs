//! What the handlers ask before they act for a client, in the terms of Kafka's ACLs. `[P]`

use core::net::IpAddr;
use std::fmt::Debug;

use ottla_protocol::apis::Api;
use ottla_security::Principal;
use ottla_security::acl::{Action, Operation, ResourceType};

use super::BrokerParts;

/// Why a decision is needed, for the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A request tries the action.
    Attempt(Api),
    /// A denial is no failure of the request: it shortens a list, or another right is enough.
    Filter(Api),
    /// The result is only shown.
    Inquiry,
}

/// Decides what a client may do. It runs on the network threads, so it must not block.
///
/// For a forwarded request, principal and address are those of the original sender.
pub trait Authorizer: Debug + Send + Sync {
    /// True if the action is allowed.
    fn allows(&self, action: &Action<'_>, purpose: Purpose) -> bool;

    /// True if the action is allowed on at least one resource of its type, whatever the name.
    fn allows_any(&self, action: &Action<'_>, purpose: Purpose) -> bool;
}

impl BrokerParts {
    /// True if the principal may do this from that address. A denial is not logged as an attempt.
    #[inline]
    pub fn allows(
        &self,
        principal: &Principal,
        address: IpAddr,
        operation: Operation,
        kind: ResourceType,
        name: &str,
    ) -> bool {
        self.authorizer.get().is_none_or(|authorizer| {
            let action = Action { principal, address, operation, kind, name };
            authorizer.allows(&action, Purpose::Inquiry)
        })
    }
}
