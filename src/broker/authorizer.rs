//! What the handlers ask before they act for a client, in the terms of Kafka's ACLs. `[P]`

use std::fmt::Debug;
use std::net::IpAddr;

pub use ottla_security::acl::{CLUSTER_NAME, Operation, ResourceType};

use super::BrokerParts;
use crate::network::Principal;

/// Decides what a client may do. It runs on the network threads, so it must not block.
///
/// For a forwarded request, principal and address are those of the original sender.
pub trait Authorizer: Debug + Send + Sync {
    /// True if the operation is allowed on the resource, which need not exist.
    fn allows(
        &self,
        client: (&Principal, IpAddr),
        operation: Operation,
        kind: ResourceType,
        name: &str,
    ) -> bool;

    /// True if the operation is allowed on at least one resource of this type.
    fn allows_any(
        &self,
        client: (&Principal, IpAddr),
        operation: Operation,
        kind: ResourceType,
    ) -> bool;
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
        let authorizer = self.authorizer.get();
        authorizer.is_none_or(|it| it.allows((principal, address), operation, kind, name))
    }
}
