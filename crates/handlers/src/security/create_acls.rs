//! CreateAcls: adds access control entries.

use ottla_metadata::controller::CreateAcls;
use ottla_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use ottla_protocol::messages::create_acls_response::{AclCreationResult, CreateAclsResponse};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_security::acl::Acl;

use super::describe_acls::UNKNOWN;
use crate::controller_call::{applied, code_and_text, for_each};
use crate::{Outcome, RequestContext};

/// Responds when the ACLs are in force on the active controller.
pub async fn handle(
    context: &RequestContext<'_>,
    request: CreateAclsRequest,
) -> Outcome<CreateAclsResponse> {
    let is_unknown = |one: &AclCreation| {
        [one.resource_pattern_type, one.resource_type, one.permission_type, one.operation]
            .contains(&UNKNOWN)
    };
    if request.creations.iter().any(is_unknown) {
        return Outcome::Close("CreatableAcls contain unknown elements".into());
    }
    let created = match context.has_authorizer() {
        true => applied(context, CreateAcls(request.creations.iter().map(acl).collect())).await,
        false => Err(no_authorizer()),
    };
    let result = |result: &Result<(), ApiError>| {
        let (error_code, error_message) = code_and_text(result);
        // Kafka's message for success is empty, and not null.
        let error_message = error_message.or_else(|| result.is_ok().then(Default::default));
        AclCreationResult { error_code, error_message, ..Default::default() }
    };
    let results = for_each(created, request.creations.len()).iter().map(result).collect();
    Outcome::Answer(CreateAclsResponse { results, ..Default::default() })
}

/// The error for a change of ACLs that nothing would enforce.
pub(super) fn no_authorizer() -> ApiError {
    ApiError::new(ErrorCode::SecurityDisabled, "No Authorizer is configured.")
}

/// The texts are copied, because the image keeps them.
fn acl(creation: &AclCreation) -> Acl {
    Acl {
        resource_type: creation.resource_type,
        resource_name: creation.resource_name.as_str().into(),
        pattern_type: creation.resource_pattern_type,
        principal: creation.principal.as_str().into(),
        host: creation.host.as_str().into(),
        operation: creation.operation,
        permission_type: creation.permission_type,
        ..Default::default()
    }
}
