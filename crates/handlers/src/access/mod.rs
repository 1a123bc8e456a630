//! Asks the authorizer. A node without one allows everything, at the cost of one branch.
//!
//! Dispatch checks the [`rules`] that concern a whole request. With `PerResource` the handler asks,
//! and gets a partition that the client names only from an [`AuthorizedTopic`] or an
//! [`AuthorizedFetch`]. Produce, Fetch, ListOffsets, OffsetForLeaderEpoch, DeleteRecords and
//! DescribeProducers do so.
//!
//! A handler asks before it looks a name up or validates anything that belongs to it, so that no
//! error tells whether a resource exists.

pub mod rules;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ottla_broker::BrokerParts;
use ottla_broker::authorizer::Purpose;
use ottla_broker::error_code::missing_error;
use ottla_broker::fetch_sessions::SessionPartition;
use ottla_broker::fetch_sessions::session::{PartitionKey, TopicKey};
use ottla_partition::Partition;
use ottla_partition::table::Missing;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_security::acl::{Action, CLUSTER_NAME, Operation, ResourceType};
use ottla_types::TopicId;

use super::RequestContext;

impl<'a> RequestContext<'a> {
    /// False if everything is allowed.
    #[inline]
    pub fn has_authorizer(&self) -> bool {
        self.broker.authorizer.get().is_some()
    }

    /// True if the client may do this with the resource. A denial goes to the audit log.
    #[inline]
    pub fn is_allowed(&self, operation: Operation, kind: ResourceType, name: &str) -> bool {
        self.broker.authorizer.get().is_none_or(|authorizer| {
            authorizer.allows(&self.action(operation, kind, name), Purpose::Attempt(self.api))
        })
    }

    /// Like [`Self::is_allowed`], where a denial is no failure of the request.
    #[inline]
    pub fn is_allowed_quietly(&self, operation: Operation, kind: ResourceType, name: &str) -> bool {
        self.broker.authorizer.get().is_none_or(|authorizer| {
            authorizer.allows(&self.action(operation, kind, name), Purpose::Filter(self.api))
        })
    }

    /// True if the client may do this with the cluster.
    pub fn is_allowed_on_cluster(&self, operation: Operation) -> bool {
        self.is_allowed(operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    /// Like [`Self::is_allowed_on_cluster`], where a right for single resources is enough, too.
    pub fn is_allowed_cluster_wide(&self, operation: Operation) -> bool {
        self.is_allowed_quietly(operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    fn is_allowed_on_any(&self, operation: Operation, kind: ResourceType) -> bool {
        self.broker.authorizer.get().is_none_or(|authorizer| {
            authorizer.allows_any(&self.action(operation, kind, "*"), Purpose::Attempt(self.api))
        })
    }

    fn action(&self, operation: Operation, kind: ResourceType, name: &'a str) -> Action<'a> {
        let client = self.connection;
        Action { principal: &client.principal, address: client.peer.ip(), operation, kind, name }
    }

    /// What the client may do with the resource, with a bit for each operation (KIP-430).
    pub fn authorized_operations(&self, kind: ResourceType, name: &str) -> i32 {
        let (principal, address) = (&self.connection.principal, self.connection.peer.ip());
        let operations = kind.operations().iter().copied();
        let allowed =
            operations.filter(|it| self.broker.allows(principal, address, *it, kind, name));
        allowed.map(|operation| 1 << operation.code()).sum()
    }

    /// The same for the cluster; none for a client that may not describe it.
    pub fn authorized_cluster_operations(&self) -> i32 {
        match self.is_allowed_on_cluster(Operation::Describe) {
            true => self.authorized_operations(ResourceType::Cluster, CLUSTER_NAME),
            false => 0,
        }
    }

    /// Asks for a topic. Call it before looking the topic up, so that the error does not tell
    /// whether it exists.
    #[inline]
    pub fn authorize_topic(
        &self,
        operation: Operation,
        name: &'a str,
    ) -> Result<AuthorizedTopic<'a>, ErrorCode> {
        match self.is_allowed(operation, ResourceType::Topic, name) {
            true => Ok(AuthorizedTopic { broker: self.broker, name }),
            false => Err(ErrorCode::TopicAuthorizationFailed),
        }
    }

    /// Asks for a partition whose replica is here, and whose topic's name `is_wanted`. For any other it
    /// asks nothing and returns `None`; the caller must then begin anew with [`Self::authorize_topic`].
    pub fn authorize_hosted(
        &self,
        operation: Operation,
        topic: TopicRef<'_>,
        index: i32,
        is_wanted: impl FnOnce(&str) -> bool,
    ) -> Option<Result<Arc<Partition>, ErrorCode>> {
        let partition = match topic {
            TopicRef::Id(id) => self.broker.partitions.get_by_id(id, index),
            TopicRef::Name(name) => self.broker.partitions.get(name, index),
        };
        let partition = partition.ok().filter(|it| is_wanted(&it.name().topic))?;
        Some(self.authorize_topic(operation, &partition.name().topic).map(drop).map(|()| partition))
    }

    /// Like [`Self::authorize_topic`], but brokers, which have ClusterAction, need no more.
    pub fn authorize_broker_or_topic(
        &self,
        operation: Operation,
        name: &'a str,
    ) -> Result<AuthorizedTopic<'a>, ErrorCode> {
        match self.is_allowed_cluster_wide(Operation::ClusterAction) {
            true => Ok(AuthorizedTopic { broker: self.broker, name }),
            false => self.authorize_topic(operation, name),
        }
    }

    /// Asks for a partition of a fetch session. Call it for every read: rights can be revoked, and
    /// any client can name the id of a session.
    #[inline]
    pub fn authorize_fetch(
        &self,
        is_follower: bool,
        key: &'a PartitionKey,
        state: &SessionPartition,
    ) -> Result<AuthorizedFetch<'a>, ErrorCode> {
        if self.has_authorizer() && !self.may_fetch(is_follower, &key.topic, state)? {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        Ok(AuthorizedFetch { broker: self.broker, key })
    }

    fn may_fetch(
        &self,
        is_follower: bool,
        topic: &TopicKey,
        state: &SessionPartition,
    ) -> Result<bool, ErrorCode> {
        // A follower's fetch commits records, so the right to read is not enough.
        if is_follower {
            return Ok(self.is_allowed_on_cluster(Operation::ClusterAction));
        }
        let may_read = |name: &str| self.is_allowed(Operation::Read, ResourceType::Topic, name);
        match (topic, &state.partition) {
            (TopicKey::Name(name), _) => Ok(may_read(name)),
            (TopicKey::Id(_), Some(partition)) => Ok(may_read(&partition.name().topic)),
            (TopicKey::Id(id), None) => {
                let image = self.image();
                let name = state.topic.as_ref().or_else(|| image.topic_names.get(id));
                name.map(|name| may_read(name)).ok_or(ErrorCode::UnknownTopicId)
            }
        }
    }
}

/// The error for a denied resource of this type, with Kafka's message.
pub fn denial(kind: ResourceType) -> ApiError {
    let (code, text) = match kind {
        ResourceType::Topic => (ErrorCode::TopicAuthorizationFailed, "Topic authorization failed."),
        ResourceType::Group => (ErrorCode::GroupAuthorizationFailed, "Group authorization failed."),
        ResourceType::TransactionalId => (
            ErrorCode::TransactionalIdAuthorizationFailed,
            "Transactional Id authorization failed.",
        ),
        ResourceType::DelegationToken | ResourceType::User => (
            ErrorCode::DelegationTokenAuthorizationFailed,
            "Delegation Token authorization failed.",
        ),
        ResourceType::Cluster => {
            (ErrorCode::ClusterAuthorizationFailed, "Cluster authorization failed.")
        }
    };
    ApiError::new(code, text)
}

/// How a request names a topic.
#[derive(Clone, Copy, Debug)]
pub enum TopicRef<'a> {
    Id(TopicId),
    Name(&'a str),
}

/// A topic on which the client may do what the handler has asked for. It need not exist.
#[derive(Clone, Copy, Debug)]
pub struct AuthorizedTopic<'a> {
    broker: &'a BrokerParts,
    name: &'a str,
}

impl AuthorizedTopic<'_> {
    pub fn name(&self) -> &str {
        self.name
    }

    /// The partition's replica here, or why there is none.
    #[inline]
    pub fn hosted(&self, index: i32) -> Result<Arc<Partition>, Missing> {
        self.broker.partitions.get(self.name, index)
    }

    /// The partition's replica here, or the error for the client.
    pub fn partition(&self, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        self.hosted(index).map_err(|missing| {
            let exists = self.broker.image.borrow().partition(self.name, index).is_some();
            missing_error(missing, exists)
        })
    }
}

/// A partition that the client may fetch. It need not exist.
#[derive(Clone, Copy, Debug)]
pub struct AuthorizedFetch<'a> {
    broker: &'a BrokerParts,
    key: &'a PartitionKey,
}

impl AuthorizedFetch<'_> {
    pub fn key(&self) -> &PartitionKey {
        self.key
    }

    /// The partition's replica here, or why there is none.
    #[inline]
    pub fn hosted(&self) -> Result<Arc<Partition>, Missing> {
        match &self.key.topic {
            TopicKey::Id(id) => self.broker.partitions.get_by_id(*id, self.key.partition),
            TopicKey::Name(name) => self.broker.partitions.get(name, self.key.partition),
        }
    }
}
