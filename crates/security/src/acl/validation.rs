//! Which ACLs can be created, with Kafka's messages. `[P]`

use super::host::Host;
use super::{Acl, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};

/// Why an ACL is not created.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAcl {
    /// A field is invalid.
    #[error("{0}")]
    Field(String),
    /// Other nodes might not understand its host.
    #[error("CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.")]
    RangeUnsupported,
}

/// Checks a new ACL. `supports_ranges` is true if all nodes know hosts in CIDR notation.
pub fn validate(acl: &Acl, supports_ranges: bool) -> Result<(), InvalidAcl> {
    let invalid = |text: String| Err(InvalidAcl::Field(text));
    let kind = ResourceType::from_code(acl.resource_type);
    if kind == Some(ResourceType::Cluster) && acl.resource_name != CLUSTER_NAME {
        return invalid(format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}"));
    }
    if acl.resource_name.is_empty() {
        return invalid("Invalid empty resource name".to_owned());
    }
    let fields = [
        ("resourceType", kind.is_some()),
        ("patternType", PatternType::from_code(acl.pattern_type).is_some()),
        ("operation", Operation::from_code(acl.operation).is_some()),
        ("permissionType", Permission::from_code(acl.permission_type).is_some()),
    ];
    if let Some((field, _)) = fields.iter().find(|(_, is_known)| !is_known) {
        return invalid(format!("Invalid {field} UNKNOWN"));
    }
    if !acl.principal.contains(':') {
        return invalid(format!(
            "Could not parse principal from `{}` (no colon is present separating the principal \
             type from the principal name)",
            acl.principal
        ));
    }
    if acl.host.is_empty() {
        return invalid("Host pattern cannot be null or empty".to_owned());
    }
    if !acl.host.contains('/') {
        return Ok(());
    }
    if !supports_ranges {
        return Err(InvalidAcl::RangeUnsupported);
    }
    match Host::parse_range(&acl.host) {
        Ok(_) => Ok(()),
        Err(reason) => invalid(format!("Invalid CIDR notation '{}': {reason}", acl.host)),
    }
}
