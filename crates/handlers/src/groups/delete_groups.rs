//! DeleteGroups (42): deletes groups without members, and their offsets or share state.

use std::sync::Arc;

use ottla_coordinator::group::command::Delete;
use ottla_protocol::messages::delete_groups_request::DeleteGroupsRequest;
use ottla_protocol::messages::delete_groups_response::{
    DeletableGroupResult, DeleteGroupsResponse,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_security::acl::{Operation, ResourceType};
use ottla_system::sys::hash::HashSet;

use crate::RequestContext;
use crate::share::delete_group_state;

/// Answers a DeleteGroups.
pub async fn handle(
    context: &RequestContext<'_>,
    request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let mut response = DeleteGroupsResponse::default();
    let mut seen = HashSet::default();
    for group in request.groups_names {
        // A group that occurs twice is deleted once.
        if !seen.insert(group.clone()) {
            continue;
        }
        let error = delete(context, &group).await;
        response.results.push(DeletableGroupResult {
            group_id: group,
            error_code: error.code(),
            ..DeletableGroupResult::default()
        });
    }
    response
}

async fn delete(context: &RequestContext<'_>, group: &Str) -> ErrorCode {
    if !context.is_allowed(Operation::Delete, ResourceType::Group, group) {
        return ErrorCode::GroupAuthorizationFailed;
    }
    let id: Arc<str> = Arc::from(group);
    context.prepare_change(&id).await;
    if let Err(error) = delete_group_state(context, &id).await {
        return error;
    }
    match context.submit_to_group(&id, Delete(id.clone())).await {
        Ok(error) | Err(error) => error,
    }
}
