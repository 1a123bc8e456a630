//! The access rules in the table of APIs.
//!
//! Each rule is a type, so that a row compiles only if its request names the rule's resource and
//! has a response for being refused.

use ottla_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use ottla_protocol::messages::requests;
use ottla_protocol::{ErrorCode, ErrorResponse, Request};
use ottla_security::acl::{Operation, ResourceType};

use crate::RequestContext;

/// What a client needs before the handler of `Q` runs.
pub trait Rule<Q: Request> {
    /// The response for a client that does not have it.
    fn refusal(&self, context: &RequestContext<'_>, request: &Q) -> Option<Q::Response>;
}

/// No ACL applies.
pub struct Open;

impl<Q: Request> Rule<Q> for Open {
    fn refusal(&self, _: &RequestContext<'_>, _: &Q) -> Option<Q::Response> {
        None
    }
}

/// The handler must ask for each resource, because the client may have some and not others.
pub struct PerResource;

impl<Q: Request> Rule<Q> for PerResource {
    fn refusal(&self, _: &RequestContext<'_>, _: &Q) -> Option<Q::Response> {
        None
    }
}

/// This operation on the cluster.
pub struct Cluster(pub Operation);

impl<Q: ErrorResponse> Rule<Q> for Cluster {
    fn refusal(&self, context: &RequestContext<'_>, request: &Q) -> Option<Q::Response> {
        if context.is_allowed_on_cluster(self.0) {
            return None;
        }
        Some(request.refused(context.api_version, ErrorCode::ClusterAuthorizationFailed))
    }
}

/// This operation on the request's group.
pub struct Group(pub Operation);

impl<Q: ErrorResponse + Names<Self>> Rule<Q> for Group {
    fn refusal(&self, context: &RequestContext<'_>, request: &Q) -> Option<Q::Response> {
        if context.is_allowed(self.0, ResourceType::Group, request.name()) {
            return None;
        }
        Some(request.refused(context.api_version, ErrorCode::GroupAuthorizationFailed))
    }
}

/// This operation on the request's transactional id.
pub struct TransactionalId(pub Operation);

impl<Q: ErrorResponse + Names<Self>> Rule<Q> for TransactionalId {
    fn refusal(&self, context: &RequestContext<'_>, request: &Q) -> Option<Q::Response> {
        if context.is_allowed(self.0, ResourceType::TransactionalId, request.name()) {
            return None;
        }
        Some(request.refused(context.api_version, ErrorCode::TransactionalIdAuthorizationFailed))
    }
}

/// Both rules, in this order.
pub struct Both<A, B>(pub A, pub B);

impl<Q: Request, A: Rule<Q>, B: Rule<Q>> Rule<Q> for Both<A, B> {
    fn refusal(&self, context: &RequestContext<'_>, request: &Q) -> Option<Q::Response> {
        self.0.refusal(context, request).or_else(|| self.1.refusal(context, request))
    }
}

/// At least one of the rules.
pub struct Either<A, B>(pub A, pub B);

impl<Q: Request, B: Rule<Q>> Rule<Q> for Either<Cluster, B> {
    fn refusal(&self, context: &RequestContext<'_>, request: &Q) -> Option<Q::Response> {
        if context.is_allowed_cluster_wide(self.0.0) {
            return None;
        }
        self.1.refusal(context, request)
    }
}

/// A rule for each kind of listener.
pub struct ByListener<A, B> {
    pub broker: A,
    pub controller: B,
}

impl<Q: Request, A: Rule<Q>, B: Rule<Q>> Rule<Q> for ByListener<A, B> {
    fn refusal(&self, context: &RequestContext<'_>, request: &Q) -> Option<Q::Response> {
        match context.is_for_controller() {
            true => self.controller.refusal(context, request),
            false => self.broker.refusal(context, request),
        }
    }
}

/// One rule before a version of the request, and another since.
pub struct ByVersion<A, B> {
    pub version: i16,
    pub before: A,
    pub since: B,
}

impl<Q: Request, A: Rule<Q>, B: Rule<Q>> Rule<Q> for ByVersion<A, B> {
    fn refusal(&self, context: &RequestContext<'_>, request: &Q) -> Option<Q::Response> {
        match context.api_version < self.version {
            true => self.before.refusal(context, request),
            false => self.since.refusal(context, request),
        }
    }
}

/// A transactional producer needs Write on its id, and TwoPhaseCommit if it wants that. An
/// idempotent one needs IdempotentWrite on the cluster, or Write on any topic (KIP-679).
pub struct ByProducerKind;

impl Rule<requests::InitProducerId> for ByProducerKind {
    fn refusal(
        &self,
        context: &RequestContext<'_>,
        request: &requests::InitProducerId,
    ) -> Option<InitProducerIdResponse> {
        let refused = |error| request.refused(context.api_version, error);
        let Some(id) = &request.transactional_id else {
            let is_allowed = context.is_allowed_cluster_wide(Operation::IdempotentWrite)
                || context.is_allowed_on_any(Operation::Write, ResourceType::Topic);
            return (!is_allowed).then(|| refused(ErrorCode::ClusterAuthorizationFailed));
        };
        let may = |operation| context.is_allowed(operation, ResourceType::TransactionalId, id);
        let is_allowed =
            may(Operation::Write) && (!request.enable2_pc || may(Operation::TwoPhaseCommit));
        (!is_allowed).then(|| refused(ErrorCode::TransactionalIdAuthorizationFailed))
    }
}

/// A request that names one resource for the rule `R`.
pub trait Names<R> {
    fn name(&self) -> &str;
}

impl Names<Group> for requests::ShareFetch {
    fn name(&self) -> &str {
        self.group_id.as_deref().unwrap_or_default()
    }
}

impl Names<Group> for requests::ShareAcknowledge {
    fn name(&self) -> &str {
        self.group_id.as_deref().unwrap_or_default()
    }
}

macro_rules! names {
    ($rule:ident in $field:ident: $($api:ident)+) => {
        $(impl Names<$rule> for requests::$api {
            fn name(&self) -> &str {
                &self.$field
            }
        })+
    };
}

names!(Group in group_id: JoinGroup SyncGroup Heartbeat LeaveGroup ConsumerGroupHeartbeat);
names!(Group in group_id: OffsetCommit OffsetDelete AddOffsetsToTxn TxnOffsetCommit);
names!(Group in group_id: ShareGroupHeartbeat AlterShareGroupOffsets DeleteShareGroupOffsets);
names!(Group in group_id: StreamsGroupHeartbeat StreamsGroupTopologyDescriptionUpdate);
names!(TransactionalId in transactional_id: AddOffsetsToTxn TxnOffsetCommit EndTxn);
names!(TransactionalId in v3_and_below_transactional_id: AddPartitionsToTxn);
