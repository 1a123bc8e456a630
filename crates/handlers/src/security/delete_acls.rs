//! DeleteAcls: removes the access control entries that filters select.

use std::sync::Arc;

use ottla_metadata::controller::DeleteAcls;
use ottla_protocol::ApiError;
use ottla_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use ottla_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsResponse,
};
use ottla_security::acl::{Acl, AclFilter};

use super::create_acls::no_authorizer;
use super::describe_acls::UNKNOWN;
use crate::controller_call::{applied, code_and_text, for_each};
use crate::{Outcome, RequestContext};

/// Responds with the ACLs that each filter has removed.
pub async fn handle(
    context: &RequestContext<'_>,
    request: DeleteAclsRequest,
) -> Outcome<DeleteAclsResponse> {
    let is_unknown = |one: &DeleteAclsFilter| {
        [one.pattern_type_filter, one.resource_type_filter, one.permission_type, one.operation]
            .contains(&UNKNOWN)
    };
    if request.filters.iter().any(is_unknown) {
        return Outcome::Close("Filters contain UNKNOWN elements".into());
    }
    let count = request.filters.len();
    let deleted = match context.has_authorizer() {
        true => {
            let filters = request.filters.into_iter().map(filter).collect();
            applied(context, DeleteAcls(filters)).await
        }
        false => Err(no_authorizer()),
    };
    let filter_results = for_each(deleted, count).iter().map(result).collect();
    Outcome::Answer(DeleteAclsResponse { filter_results, ..Default::default() })
}

fn filter(filter: DeleteAclsFilter) -> AclFilter {
    AclFilter {
        resource_type: filter.resource_type_filter,
        resource_name: filter.resource_name_filter,
        pattern_type: filter.pattern_type_filter,
        principal: filter.principal_filter,
        host: filter.host_filter,
        operation: filter.operation,
        permission_type: filter.permission_type,
    }
}

fn result(deleted: &Result<Vec<Arc<Acl>>, ApiError>) -> DeleteAclsFilterResult {
    let (error_code, error_message) = code_and_text(deleted);
    let acls = deleted.iter().flatten().map(|acl| DeleteAclsMatchingAcl {
        error_message: None,
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    });
    let matching_acls = acls.collect();
    DeleteAclsFilterResult { error_code, error_message, matching_acls, ..Default::default() }
}
