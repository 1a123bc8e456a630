//! DescribeAcls: the access control entries that a filter selects.

use std::sync::Arc;

use ottla_protocol::messages::describe_acls_request::DescribeAclsRequest;
use ottla_protocol::messages::describe_acls_response::{
    AclDescription, DescribeAclsResource, DescribeAclsResponse,
};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_security::acl::{Acl, AclFilter};

use crate::{Outcome, RequestContext};

/// The unknown value of each enumeration for access control. Kafka closes the connection of a
/// client that sends it.
pub const UNKNOWN: i8 = 0;

/// Answers from the ACLs that are in force on this node.
pub async fn handle(
    context: &RequestContext<'_>,
    request: DescribeAclsRequest,
) -> Outcome<DescribeAclsResponse> {
    let codes = [
        request.pattern_type_filter,
        request.resource_type_filter,
        request.permission_type,
        request.operation,
    ];
    if codes.contains(&UNKNOWN) {
        return Outcome::Close("DescribeAclsRequest contains UNKNOWN elements".into());
    }
    if !context.has_authorizer() {
        let text = "No Authorizer is configured on the broker";
        return Outcome::Answer(ApiError::new(ErrorCode::SecurityDisabled, text).into());
    }
    let filter = AclFilter {
        resource_type: request.resource_type_filter,
        resource_name: request.resource_name_filter,
        pattern_type: request.pattern_type_filter,
        principal: request.principal_filter,
        host: request.host_filter,
        operation: request.operation,
        permission_type: request.permission_type,
    };
    let image = context.broker.controller.image();
    let acls: Vec<_> = image.security.acl_index.matching(&filter).collect();
    let of_patterns = acls.chunk_by(|a, b| {
        (a.resource_type, a.pattern_type, &a.resource_name)
            == (b.resource_type, b.pattern_type, &b.resource_name)
    });
    let resources = of_patterns.filter_map(resource).collect();
    Outcome::Answer(DescribeAclsResponse { resources, ..Default::default() })
}

/// The ACLs of one pattern.
fn resource(acls: &[&Arc<Acl>]) -> Option<DescribeAclsResource> {
    let first = acls.first()?;
    let acls = acls.iter().map(|acl| AclDescription {
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    });
    Some(DescribeAclsResource {
        resource_type: first.resource_type,
        resource_name: first.resource_name.clone(),
        pattern_type: first.pattern_type,
        acls: acls.collect(),
        ..Default::default()
    })
}
