//! ListGroups (16): the groups that this broker coordinates.

use ottla_coordinator::group::command::{List, Listing};
use ottla_coordinator::java_hash;
use ottla_protocol::Str;
use ottla_protocol::messages::list_groups_request::ListGroupsRequest;
use ottla_protocol::messages::list_groups_response::{ListGroupsResponse, ListedGroup};
use ottla_security::acl::{Operation, ResourceType};
use ottla_system::sys::hash::HashSet;

use crate::RequestContext;

/// Answers a ListGroups.
pub async fn handle(
    context: &RequestContext<'_>,
    request: ListGroupsRequest,
) -> ListGroupsResponse {
    let mut shards = match context.broker.groups.submit_to_all(&context.image(), || List).await {
        Ok(shards) => shards,
        Err(error) => return error.into(),
    };
    shards.iter_mut().for_each(|groups| groups.sort_by_cached_key(|it| position(&it.group)));
    let states = lowercase(request.states_filter.iter().map(|state| state.trim()));
    let types = lowercase(request.types_filter.iter().map(Str::as_str));
    let allows = |filter: &HashSet<String>, value: &str| {
        filter.is_empty() || filter.contains(&value.to_ascii_lowercase())
    };
    let sees_all = context.is_allowed_cluster_wide(Operation::Describe);
    let groups = shards.into_iter().flatten().filter(|group| {
        sees_all
            || context.is_allowed_quietly(Operation::Describe, ResourceType::Group, &group.group)
    });
    let groups =
        groups.filter(|group| allows(&states, group.state) && allows(&types, group.group_type));
    ListGroupsResponse { groups: groups.map(answer).collect(), ..ListGroupsResponse::default() }
}

/// Kafka lists the groups of a shard in the order of its hash table, which uses Fibonacci hashing.
/// This is that order, apart from collisions.
fn position(group: &str) -> u64 {
    i64::from(java_hash(group)).cast_unsigned().wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// As a set, because the filter can be long and there can be many groups.
fn lowercase<'a>(filter: impl Iterator<Item = &'a str>) -> HashSet<String> {
    filter.map(str::to_ascii_lowercase).collect()
}

fn answer(group: Listing) -> ListedGroup {
    ListedGroup {
        group_id: Str::from(&group.group),
        protocol_type: Str::from(&group.protocol_type),
        group_state: Str::from_static(group.state),
        group_type: Str::from_static(group.group_type),
        ..ListedGroup::default()
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn groups_are_listed_in_kafkas_order() {
        assert!(["grp-2", "grp-4", "grp-1", "grp-3"].is_sorted_by_key(|it| super::position(it)));
    }
}
