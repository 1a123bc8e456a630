//! Selects the ACLs that a client describes or deletes. `[P]`

use ottla_protocol::Str;

use super::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD};

/// In place of any number of a filter: all values.
const ANY: i8 = 1;
/// In place of the type of pattern: all ACLs that apply to the resource.
const MATCH: i8 = 2;

/// A filter with the numbers of the request. `None` stands for any text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclFilter {
    /// The number of a [`ResourceType`], or 1 for any.
    pub resource_type: i8,
    /// The name of the resource.
    pub resource_name: Option<Str>,
    /// The number of a [`PatternType`], 1 for any, or 2 for all ACLs that apply to the name.
    pub pattern_type: i8,
    /// The principal, as the ACL has it.
    pub principal: Option<Str>,
    /// The host, as the ACL has it.
    pub host: Option<Str>,
    /// The number of an [`Operation`], or 1 for any.
    pub operation: i8,
    /// The number of a [`Permission`], or 1 for any.
    pub permission_type: i8,
}

impl AclFilter {
    /// Kafka's message if a number has no meaning.
    pub fn validate(&self) -> Result<(), &'static str> {
        let Self { resource_type: kind, pattern_type: pattern, operation, .. } = *self;
        if !(kind == ANY || ResourceType::from_code(kind).is_some())
            || !([ANY, MATCH].contains(&pattern) || PatternType::from_code(pattern).is_some())
        {
            return Err("Unknown patternFilter.");
        }
        let permission = self.permission_type;
        if !(operation == ANY || Operation::from_code(operation).is_some())
            || !(permission == ANY || Permission::from_code(permission).is_some())
        {
            return Err("Unknown entryFilter.");
        }
        Ok(())
    }

    /// True if it selects the ACL.
    pub fn matches(&self, acl: &Acl) -> bool {
        let number = |wanted: i8, code: i8| wanted == ANY || wanted == code;
        let text = |wanted: &Option<Str>, text: &Str| wanted.as_ref().is_none_or(|it| it == text);
        number(self.resource_type, acl.resource_type)
            && number(self.operation, acl.operation)
            && number(self.permission_type, acl.permission_type)
            && text(&self.principal, &acl.principal)
            && text(&self.host, &acl.host)
            && match (self.pattern_type, &self.resource_name) {
                (MATCH, None) => true,
                (MATCH, Some(name)) if acl.pattern_type == PatternType::Literal.code() => {
                    acl.resource_name == *name || acl.resource_name == WILDCARD
                }
                (MATCH, Some(name)) => name.as_bytes().starts_with(acl.resource_name.as_bytes()),
                (pattern, name) => {
                    number(pattern, acl.pattern_type) && text(name, &acl.resource_name)
                }
            }
    }
}
