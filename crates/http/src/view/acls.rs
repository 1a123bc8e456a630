//! Lists, adds and removes ACLs. The requests go to this broker, which checks the user's rights.

use std::fmt::Display;

use hyper::StatusCode;
use ottla_client::{Client, check};
use ottla_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use ottla_protocol::messages::create_acls_response::CreateAclsResponse;
use ottla_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use ottla_protocol::messages::delete_acls_response::DeleteAclsResponse;
use ottla_protocol::messages::describe_acls_request::DescribeAclsRequest;
use ottla_protocol::messages::describe_acls_response::DescribeAclsResponse;
use ottla_security::acl::{Operation, PatternType, Permission, ResourceType};
use serde::{Deserialize, Serialize};

use super::list::{List, ListQuery};
use super::{Refusal, Source, names};

/// In a filter, all values.
const ANY: i8 = 1;

/// A row or a form, with Kafka's names for the terms.
#[derive(Deserialize, Serialize)]
pub struct Acl {
    principal: String,
    host: String,
    permission: String,
    operation: String,
    resource: String,
    pattern: String,
    name: String,
}

fn name_of(term: Option<impl Display>) -> String {
    term.map_or_else(|| "UNKNOWN".to_owned(), |term| term.to_string())
}

/// `ANY` and `MATCH` are no terms, so a removal never covers other ACLs than the one named.
fn term<T: Copy + Display>(all: &[T], name: &str) -> Result<T, Refusal> {
    all.iter().copied().find(|term| term.to_string() == name).ok_or_else(|| {
        let names = Vec::from_iter(all.iter().map(T::to_string)).join(", ");
        Refusal::new(StatusCode::BAD_REQUEST, format!("Expected one of {names}, not {name}."))
    })
}

pub fn list(client: &mut Client, query: &ListQuery) -> Result<List, Refusal> {
    let response: DescribeAclsResponse = client.call(&DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    })?;
    check(response.error_code, response.error_message.as_ref())?;
    let acls = response.resources.iter().flat_map(|resource| {
        resource.acls.iter().map(|acl| Acl {
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            permission: name_of(Permission::from_code(acl.permission_type)),
            operation: name_of(Operation::from_code(acl.operation)),
            resource: name_of(ResourceType::from_code(resource.resource_type)),
            pattern: name_of(PatternType::from_code(resource.pattern_type)),
            name: resource.resource_name.to_string(),
        })
    });
    query.page(acls.collect(), |acl| {
        let Acl { principal, host, permission, operation, resource, pattern, name } = acl;
        format!("{principal} {resource} {name} {pattern} {operation} {permission} {host}")
    })
}

pub fn create(source: &mut Source<'_>, acl: &Acl) -> Result<(), Refusal> {
    let invalid = |reason: String| Refusal::new(StatusCode::BAD_REQUEST, reason);
    let pattern = term(PatternType::ALL, &acl.pattern)?;
    let resource = term(ResourceType::ALL, &acl.resource)?;
    // The broker would also store operations that mean nothing for this resource.
    let operations = [&[Operation::All], resource.operations()].concat();
    let name = names::resource(resource, pattern, &acl.name, source.has_registry());
    let creations = vec![AclCreation {
        resource_type: resource.code(),
        resource_name: name.map_err(invalid)?.into(),
        resource_pattern_type: pattern.code(),
        principal: names::principal(&acl.principal).map_err(invalid)?.into(),
        host: names::host(&acl.host).map_err(invalid)?.into(),
        operation: term(&operations, &acl.operation)?.code(),
        permission_type: term(Permission::ALL, &acl.permission)?.code(),
        ..Default::default()
    }];
    let response: CreateAclsResponse =
        source.client.call(&CreateAclsRequest { creations, ..Default::default() })?;
    Ok(response
        .results
        .iter()
        .try_for_each(|it| check(it.error_code, it.error_message.as_ref()))?)
}

pub fn delete(client: &mut Client, acl: Acl) -> Result<(), Refusal> {
    let filters = vec![DeleteAclsFilter {
        resource_type_filter: term(ResourceType::ALL, &acl.resource)?.code(),
        resource_name_filter: Some(acl.name.into()),
        pattern_type_filter: term(PatternType::ALL, &acl.pattern)?.code(),
        principal_filter: Some(acl.principal.into()),
        host_filter: Some(acl.host.into()),
        operation: term(Operation::ALL, &acl.operation)?.code(),
        permission_type: term(Permission::ALL, &acl.permission)?.code(),
        ..Default::default()
    }];
    let response: DeleteAclsResponse =
        client.call(&DeleteAclsRequest { filters, ..Default::default() })?;
    for result in &response.filter_results {
        check(result.error_code, result.error_message.as_ref())?;
        let deleted = result.matching_acls.first();
        let deleted = deleted.ok_or_else(|| Refusal::not_found("There is no such ACL."))?;
        check(deleted.error_code, deleted.error_message.as_ref())?;
    }
    Ok(())
}
