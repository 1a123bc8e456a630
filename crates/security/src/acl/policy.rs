//! Decides what a client may do. `[P]`
//!
//! A super user may do everything. For others an ACL that denies takes precedence over one that
//! allows. A resource to which no ACL applies, for whichever principal, can be open to all.

use core::net::IpAddr;

use super::index::{Entries, Entry};
use super::{Acl, AclIndex, Operation, Permission, ResourceType};
use crate::Principal;

/// What a client wants to do.
#[derive(Clone, Copy, Debug)]
pub struct Action<'a> {
    /// Who it is.
    pub principal: &'a Principal,
    /// Where it connects from.
    pub address: IpAddr,
    /// What it does.
    pub operation: Operation,
    /// The type of the resource.
    pub kind: ResourceType,
    /// The name of the resource, which need not exist.
    pub name: &'a str,
}

/// A decision and its reason.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Verdict<'a> {
    /// Allowed, whatever the ACLs say.
    SuperUser,
    /// Allowed, because the resource has no ACLs.
    DefaultAllow,
    /// Denied, because nothing allows it.
    DefaultDeny,
    /// Allowed by this ACL.
    Allowed(&'a Acl),
    /// Denied by this ACL.
    Denied(&'a Acl),
}

impl Verdict<'_> {
    /// True if the client may go on.
    pub fn is_allowed(self) -> bool {
        matches!(self, Self::SuperUser | Self::DefaultAllow | Self::Allowed(_))
    }
}

/// The settings of an authorizer.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    /// `super.users`.
    pub super_users: Vec<Principal>,
    /// `allow.everyone.if.no.acl.found`.
    pub allows_everyone: bool,
}

impl Policy {
    /// True if the principal may do everything. How it has logged in does not matter.
    pub fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.iter().any(|it| it.name == principal.name && it.kind == principal.kind)
    }

    /// Decides about an action, without allocating memory.
    pub fn decide<'a>(&self, acls: &'a AclIndex, action: &Action<'_>) -> Verdict<'a> {
        if self.is_super_user(action.principal) {
            return Verdict::SuperUser;
        }
        let (mut allowing, mut has_acls) = (None, false);
        for entries in acls.applying(action.kind, action.name.as_bytes()) {
            has_acls = true;
            for Entry { acl, .. } in concerning(entries, action) {
                if allows(acl) {
                    if names(acl, action.operation) || implies(acl, action.operation) {
                        allowing = Some(&**acl);
                    }
                } else if names(acl, action.operation) {
                    return Verdict::Denied(acl);
                }
            }
        }
        match allowing {
            Some(acl) => Verdict::Allowed(acl),
            None if self.allows_everyone && !has_acls => Verdict::DefaultAllow,
            None => Verdict::DefaultDeny,
        }
    }

    /// True if the operation is allowed on some resource of the type (KIP-679), whatever the name
    /// in the action. Implied operations do not count. This can look at all ACLs of the type.
    pub fn allows_any(&self, acls: &AclIndex, action: &Action<'_>) -> bool {
        // Kafka's stand-in for a resource without ACLs of its own.
        if self.decide(acls, &Action { name: "hardcode", ..*action }).is_allowed() {
            return true;
        }
        let judge = |entries: &Entries| {
            let acls = concerning(entries, action).filter(|it| names(&it.acl, action.operation));
            acls.map(|entry| allows(&entry.acl)).min()
        };
        let of_all = acls.wildcard(action.kind).and_then(judge);
        of_all.unwrap_or_else(|| acls.has_allowed_pattern(action.kind, judge))
    }
}

/// The ACLs for the principal and the host of the action.
fn concerning<'a>(entries: &'a Entries, action: &Action<'_>) -> impl Iterator<Item = &'a Entry> {
    entries.of(action.principal).filter(|entry| entry.host.contains(action.address))
}

/// An unknown permission denies.
fn allows(acl: &Acl) -> bool {
    acl.permission_type == Permission::Allow.code()
}

fn names(acl: &Acl, operation: Operation) -> bool {
    acl.operation == operation.code() || acl.operation == Operation::All.code()
}

/// Who may use or change something may describe it.
fn implies(acl: &Acl, operation: Operation) -> bool {
    use Operation::*;
    matches!(
        (Operation::from_code(acl.operation), operation),
        (Some(Read | Write | Delete | Alter), Describe) | (Some(AlterConfigs), DescribeConfigs)
    )
}
