//! Lists, adds and removes ACLs.
//!
//! The terms are the protocol's numbers, because filters and other brokers have more of them than an ACL that
//! Ottla stores. [`AclPlan`] holds Ottla's own rules, and Kafka's tool calls the functions here.

mod names;
mod plan;

use std::fmt::Display;

use ottla_client::{Client, ClientError, check};
use ottla_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use ottla_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use ottla_protocol::messages::describe_acls_request::DescribeAclsRequest;
use ottla_protocol::messages::describe_acls_response::DescribeAclsResponse;
use ottla_security::acl::{Operation, PatternType, Permission, ResourceType};
use ottla_types::{SortedMap, SortedSet};

pub use self::plan::{AclPlan, TypedAcl};

/// In a filter, this number stands for all values of a term.
pub const ANY: i8 = 1;

/// A resource, or a pattern for names of resources.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pattern {
    /// The type of the resource.
    pub kind: i8,
    /// The name or prefix. A filter for all names has none.
    pub name: Option<String>,
    /// How the name is matched.
    pub pattern: i8,
}

impl Pattern {
    /// The filter that matches every resource.
    pub const ALL: Self = Self { kind: ANY, name: None, pattern: ANY };
}

/// What a principal may do, or may not.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The principal, such as `User:shop`.
    pub principal: String,
    /// The client's address, a range of addresses, or `*`.
    pub host: String,
    /// The operation.
    pub operation: i8,
    /// Whether the operation is allowed or denied.
    pub permission: i8,
}

impl Entry {
    /// Returns true if the entry is for the user who logs in with this name, or for all users.
    pub fn applies_to(&self, user: &str) -> bool {
        self.principal.strip_prefix("User:").is_some_and(|name| name == user || name == "*")
    }

    /// Returns the ACL with Kafka's names for its terms.
    pub fn named(&self, pattern: &Pattern) -> TypedAcl {
        fn name(term: Option<impl Display>) -> String {
            term.map_or_else(|| "UNKNOWN".to_owned(), |term| term.to_string())
        }
        TypedAcl {
            principal: self.principal.clone(),
            host: self.host.clone(),
            permission: name(Permission::from_code(self.permission)),
            operation: name(Operation::from_code(self.operation)),
            resource: name(ResourceType::from_code(pattern.kind)),
            pattern: name(PatternType::from_code(pattern.pattern)),
            name: pattern.name.clone().unwrap_or_default(),
        }
    }

    pub(crate) fn text(&self, pattern: &Pattern) -> String {
        let TypedAcl { principal, host, permission, operation, resource, name, .. } =
            self.named(pattern);
        let prefix = if pattern.pattern == PatternType::Prefixed.code() { " prefix" } else { "" };
        let resource = resource.to_lowercase().replace('_', " ");
        format!("{permission} {operation} on {resource}{prefix} {name} for {principal} from {host}")
    }
}

/// The entries of each resource.
pub type Acls = SortedMap<Pattern, SortedSet<Entry>>;

fn describe_request(filter: &Pattern) -> DescribeAclsRequest {
    DescribeAclsRequest {
        resource_type_filter: filter.kind,
        resource_name_filter: filter.name.as_deref().map(Into::into),
        pattern_type_filter: filter.pattern,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    }
}

fn acls_of(response: &DescribeAclsResponse) -> Result<Acls, ClientError> {
    check(response.error_code, response.error_message.as_ref())?;
    let acls = response.resources.iter().map(|resource| {
        let name = Some(resource.resource_name.to_string());
        let entries = resource.acls.iter().map(|acl| Entry {
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: acl.operation,
            permission: acl.permission_type,
        });
        let pattern = resource.pattern_type;
        (Pattern { kind: resource.resource_type, name, pattern }, entries.collect())
    });
    Ok(acls.collect())
}

/// Returns the ACLs of the resources that fit the filter.
pub fn describe(client: &mut Client, filter: &Pattern) -> Result<Acls, ClientError> {
    client.retry(|client| acls_of(&client.call(&describe_request(filter))?))
}

/// Waits until the entries of the resources that fit show a change.
fn wait_for_entries(
    client: &mut Client,
    filter: &Pattern,
    is_visible: &dyn Fn(&SortedSet<Entry>) -> bool,
) {
    client.wait_until_visible(&describe_request(filter), &|response| {
        acls_of(response).ok().is_none_or(|all| is_visible(&all.into_values().flatten().collect()))
    });
}

/// Adds these entries to a resource, and waits until the brokers show them.
pub fn create(
    client: &mut Client,
    resource: &Pattern,
    entries: &SortedSet<Entry>,
) -> Result<(), ClientError> {
    let creations = entries.iter().map(|entry| AclCreation {
        resource_type: resource.kind,
        resource_name: resource.name.as_deref().unwrap_or_default().into(),
        resource_pattern_type: resource.pattern,
        principal: entry.principal.as_str().into(),
        host: entry.host.as_str().into(),
        operation: entry.operation,
        permission_type: entry.permission,
        ..Default::default()
    });
    let request = CreateAclsRequest { creations: creations.collect(), ..Default::default() };
    client.retry(|client| {
        let results = client.call_controller(&request)?.results;
        results.iter().try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
    })?;
    wait_for_entries(client, resource, &|found| entries.iter().all(|entry| found.contains(entry)));
    Ok(())
}

/// Removes these entries of the resources that fit, or all their entries if none is given.
pub fn delete(
    client: &mut Client,
    resource: &Pattern,
    entries: &SortedSet<Entry>,
) -> Result<(), ClientError> {
    let filter = |entry: Option<&Entry>| DeleteAclsFilter {
        resource_type_filter: resource.kind,
        resource_name_filter: resource.name.as_deref().map(Into::into),
        pattern_type_filter: resource.pattern,
        principal_filter: entry.map(|entry| entry.principal.as_str().into()),
        host_filter: entry.map(|entry| entry.host.as_str().into()),
        operation: entry.map_or(ANY, |entry| entry.operation),
        permission_type: entry.map_or(ANY, |entry| entry.permission),
        ..Default::default()
    };
    let filters = match entries.is_empty() {
        true => vec![filter(None)],
        false => entries.iter().map(|entry| filter(Some(entry))).collect(),
    };
    let request = DeleteAclsRequest { filters, ..Default::default() };
    client.retry(|client| {
        for result in client.call_controller(&request)?.filter_results {
            check(result.error_code, result.error_message.as_ref())?;
            let mut matches = result.matching_acls.iter();
            matches.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))?;
        }
        Ok(())
    })?;
    wait_for_entries(client, resource, &|found| match entries.is_empty() {
        true => found.is_empty(),
        false => !entries.iter().any(|entry| found.contains(entry)),
    });
    Ok(())
}
