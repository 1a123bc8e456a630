//! Whether ACLs would deny anything to an anonymous client, by the rules of Kafka's
//! `StandardAuthorizer` with `allow.everyone.if.no.acl.found=true`. `[P]`
//!
//! A resource without ACLs is open. Any ACL, for whichever principal, closes the resources that it
//! matches to all operations that no ACL allows. DENY takes precedence over ALLOW.

use std::collections::BTreeMap;

use crate::protocol::messages::access_control_entry_record::AccessControlEntryRecord as Acl;

/// The principal of every client of a PLAINTEXT listener.
pub const ANONYMOUS: &str = "User:ANONYMOUS";
const ANY_USER: &str = "User:*";
const WILDCARD: &str = "*";

// Kafka's numbers of permissions, patterns, resources and operations.
const ALLOW: i8 = 3;

const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;

const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const TRANSACTIONAL_ID: i8 = 5;
const DELEGATION_TOKEN: i8 = 6;
const USER: i8 = 7;

const ALL: i8 = 2;
const READ: i8 = 3;
const WRITE: i8 = 4;
const CREATE: i8 = 5;
const DELETE: i8 = 6;
const ALTER: i8 = 7;
const DESCRIBE: i8 = 8;
const CLUSTER_ACTION: i8 = 9;
const ALTER_CONFIGS: i8 = 11;
const IDEMPOTENT_WRITE: i8 = 12;
const CREATE_TOKENS: i8 = 13;
const DESCRIBE_TOKENS: i8 = 14;
const TWO_PHASE_COMMIT: i8 = 15;

/// Type of resource, type of pattern, and name.
type Pattern<'a> = (i8, i8, &'a str);

/// Describes an ACL because of which some anonymous client would be denied some operation.
pub fn first_denying(acls: &[&Acl]) -> Option<String> {
    let applies = |acl: &Acl| [ANONYMOUS, ANY_USER].contains(&&*acl.principal);
    let mut allowed = BTreeMap::<Pattern<'_>, Vec<i8>>::new();
    for acl in acls {
        if acl.permission_type == ALLOW && applies(acl) && &*acl.host == WILDCARD {
            allowed.entry(pattern(acl)).or_default().push(acl.operation);
        }
    }
    let is_open = |acl: &Acl| {
        let granted = covering(pattern(acl)).filter_map(|pattern| allowed.get(&pattern));
        let granted: Vec<i8> = granted.flatten().copied().collect();
        let (_, needed) = resource_type(acl.resource_type);
        granted.contains(&ALL) || needed.iter().all(|operation| granted.contains(operation))
    };
    let acl =
        acls.iter().find(|acl| (acl.permission_type != ALLOW && applies(acl)) || !is_open(acl))?;
    let (kind, _) = resource_type(acl.resource_type);
    let prefix = if acl.pattern_type == PREFIXED { " prefix" } else { "" };
    Some(format!("the ACL for {:?} on {kind}{prefix} {:?}", &*acl.principal, &*acl.resource_name))
}

fn pattern(acl: &Acl) -> Pattern<'_> {
    (acl.resource_type, acl.pattern_type, &acl.resource_name)
}

/// The patterns that match every resource that this one matches.
fn covering(pattern: Pattern<'_>) -> impl Iterator<Item = Pattern<'_>> {
    let (kind, _, name) = pattern;
    let wildcard = (kind, LITERAL, WILDCARD);
    let longest = if pattern == wildcard { 0 } else { name.len() };
    let prefixes = (1..=longest).filter_map(move |end| Some((kind, PREFIXED, name.get(..end)?)));
    [pattern, wildcard].into_iter().chain(prefixes)
}

/// The name of a type of resource, and its operations without those that the others imply.
fn resource_type(code: i8) -> (&'static str, &'static [i8]) {
    match code {
        TOPIC => ("topic", &[READ, WRITE, CREATE, DELETE, ALTER, ALTER_CONFIGS]),
        GROUP => ("group", &[READ, DELETE, ALTER_CONFIGS]),
        // DeleteTopics also accepts DELETE on the cluster, but does not need it.
        CLUSTER => ("cluster", &[CREATE, ALTER, CLUSTER_ACTION, ALTER_CONFIGS, IDEMPOTENT_WRITE]),
        TRANSACTIONAL_ID => ("transactional id", &[WRITE, TWO_PHASE_COMMIT]),
        DELEGATION_TOKEN => ("delegation token", &[DESCRIBE]),
        USER => ("user", &[CREATE_TOKENS, DESCRIBE_TOKENS]),
        _ => ("resource", &[ALL]),
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    const DENY: i8 = 2;

    /// Allows everything on a topic, from all hosts.
    pub fn allow(principal: &str, topic: &str) -> Acl {
        Acl {
            resource_type: TOPIC,
            resource_name: topic.into(),
            pattern_type: LITERAL,
            principal: principal.into(),
            host: WILDCARD.into(),
            operation: ALL,
            permission_type: ALLOW,
            ..Default::default()
        }
    }

    fn denies(acls: &[Acl]) -> bool {
        first_denying(&acls.iter().collect::<Vec<_>>()).is_some()
    }

    #[test]
    fn any_acl_closes_its_resources_unless_another_opens_them() {
        let prefixed = |acl| Acl { pattern_type: PREFIXED, ..acl };
        let alice = |topic| allow("User:alice", topic);
        assert!(!denies(&[]));
        assert!(denies(&[alice("orders")]));
        assert!(denies(&[Acl { permission_type: DENY, ..alice("orders") }]));
        assert!(!denies(&[alice("orders"), allow(ANONYMOUS, "orders")]));
        assert!(!denies(&[alice("orders"), allow(ANY_USER, "*")]));
        assert!(!denies(&[alice("orders"), prefixed(allow(ANY_USER, "ord"))]));
        assert!(denies(&[alice("orders"), allow(ANY_USER, "ord")]));
        assert!(denies(&[prefixed(alice("orders")), allow(ANY_USER, "orders")]));
        assert!(denies(&[alice("*"), prefixed(allow(ANY_USER, "*"))]));
        assert!(denies(&[alice("orders"), Acl { resource_type: GROUP, ..allow(ANY_USER, "*") }]));
    }

    #[test]
    fn every_host_and_every_operation_must_be_allowed() {
        let only = |operation| Acl { operation, resource_type: GROUP, ..allow(ANONYMOUS, "g") };
        assert!(denies(&[READ, DELETE].map(only)));
        assert!(!denies(&[READ, DELETE, ALTER_CONFIGS].map(only)));
        assert!(denies(&[Acl { host: "127.0.0.1".into(), ..only(ALL) }]));
    }

    #[test]
    fn deny_takes_precedence() {
        let deny = |who| Acl { permission_type: DENY, host: "10.0.0.1".into(), ..allow(who, "t") };
        assert!(denies(&[allow(ANY_USER, "*"), deny(ANONYMOUS)]));
        assert!(denies(&[allow(ANONYMOUS, "*"), deny(ANY_USER)]));
        assert!(!denies(&[allow(ANY_USER, "*"), deny("User:alice")]));
    }
}
