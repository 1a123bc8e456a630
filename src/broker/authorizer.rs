//! What the handlers ask before they act for a client, in the terms of Kafka's ACLs. `[P]`

use std::fmt::Debug;

use crate::network::ConnectionInfo;

/// The name of the only resource of type [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// The operations of Kafka's ACLs that handlers ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Read,
    Write,
    Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
    IdempotentWrite,
    TwoPhaseCommit,
}

/// The types of resources that handlers ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceType {
    Topic,
    Group,
    Cluster,
    TransactionalId,
}

/// Decides what a client may do. It runs on the network threads, so it must not block.
///
/// For a forwarded request, `client` has the principal and address of the original sender.
pub trait Authorizer: Debug + Send + Sync {
    /// True if the operation is allowed on the resource, which need not exist.
    fn allows(
        &self,
        client: &ConnectionInfo,
        operation: Operation,
        kind: ResourceType,
        name: &str,
    ) -> bool;

    /// True if the operation is allowed on at least one resource of this type.
    fn allows_any(&self, client: &ConnectionInfo, operation: Operation, kind: ResourceType)
    -> bool;
}
