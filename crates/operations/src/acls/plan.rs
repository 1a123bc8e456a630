//! The plan that adds or removes one ACL.

use std::fmt::Display;

use ottla_client::Client;
use ottla_security::acl::{Operation, PatternType, Permission, ResourceType};
use serde::{Deserialize, Serialize};

use super::{Entry, Pattern, create, delete, describe, names};
use crate::change::Change;
use crate::plan::{Mode, Outcome, Plan, PlanError};

/// An ACL with Kafka's names for its terms.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct TypedAcl {
    /// The principal, such as `User:shop`.
    pub principal: String,
    /// The client's address, a range of addresses, or `*`.
    pub host: String,
    /// `ALLOW` or `DENY`.
    pub permission: String,
    /// The operation, such as `READ`.
    pub operation: String,
    /// The type of the resource, such as `TOPIC`.
    pub resource: String,
    /// `LITERAL` or `PREFIXED`.
    pub pattern: String,
    /// The resource's name or prefix.
    pub name: String,
}

/// `ANY` and `MATCH` are no terms, so a removal never covers other ACLs than the one named.
fn term<T: Copy + Display>(all: &[T], name: &str) -> Result<T, PlanError> {
    all.iter().copied().find(|term| term.to_string() == name).ok_or_else(|| {
        let names = Vec::from_iter(all.iter().map(T::to_string)).join(", ");
        PlanError::Invalid(format!("Expected one of {names}, not {name}."))
    })
}

/// Adds or removes one ACL.
#[derive(Debug)]
pub struct AclPlan {
    pattern: Pattern,
    entry: Entry,
    is_removal: bool,
}

impl AclPlan {
    /// Plans an ACL as a user has typed it. With `has_subjects`, ACLs for topics also apply to the subjects of a
    /// schema registry.
    pub fn add(acl: &TypedAcl, has_subjects: bool) -> Result<Self, PlanError> {
        let pattern = term(PatternType::ALL, &acl.pattern)?;
        let kind = term(ResourceType::ALL, &acl.resource)?;
        // The broker would also store operations that mean nothing for this resource.
        term(&[&[Operation::All], kind.operations()].concat(), &acl.operation)?;
        let stored = || {
            Ok(TypedAcl {
                name: names::resource(kind, pattern, &acl.name, has_subjects)?,
                principal: names::principal(&acl.principal)?,
                host: names::host(&acl.host)?,
                ..acl.clone()
            })
        };
        Self::exactly(stored().map_err(PlanError::Invalid)?, false)
    }

    /// Plans to remove the ACL that matches exactly.
    pub fn remove(client: &mut Client, acl: TypedAcl) -> Result<Self, PlanError> {
        let plan = Self::exactly(acl, true)?;
        let existing = describe(client, &plan.pattern)?;
        match existing.get(&plan.pattern).is_some_and(|entries| entries.contains(&plan.entry)) {
            true => Ok(plan),
            false => Err(PlanError::NotFound("There is no such ACL.".into())),
        }
    }

    fn exactly(acl: TypedAcl, is_removal: bool) -> Result<Self, PlanError> {
        let pattern = Pattern {
            kind: term(ResourceType::ALL, &acl.resource)?.code(),
            name: Some(acl.name),
            pattern: term(PatternType::ALL, &acl.pattern)?.code(),
        };
        let entry = Entry {
            principal: acl.principal,
            host: acl.host,
            operation: term(Operation::ALL, &acl.operation)?.code(),
            permission: term(Permission::ALL, &acl.permission)?.code(),
        };
        Ok(Self { pattern, entry, is_removal })
    }
}

impl Plan for AclPlan {
    fn send(&self, client: &mut Client, mode: Mode) -> Result<Outcome, PlanError> {
        let (pattern, entry) = (self.pattern.clone(), self.entry.clone());
        if mode != Mode::Preview {
            let change = if self.is_removal { delete } else { create };
            change(client, &pattern, &[entry.clone()].into_iter().collect())?;
        }
        let change = if self.is_removal { Change::RemoveAcl } else { Change::AddAcl };
        Ok(Outcome::of(change(pattern, entry)))
    }
}
