//! The rules by examples, and the index against a list. `PROPTEST_CASES` makes a fuzz run of it.

use std::net::IpAddr;
use std::sync::Arc;

use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;

use super::Operation::*;
use super::host::Host;
use super::*;
use crate::Principal;

const ALLOW: i8 = 3;
const DENY: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;

fn allow(principal: &str, operation: Operation, topic: &str) -> Acl {
    Acl {
        resource_type: ResourceType::Topic.code(),
        resource_name: topic.into(),
        pattern_type: LITERAL,
        principal: principal.into(),
        host: "*".into(),
        operation: operation.code(),
        permission_type: ALLOW,
        ..Default::default()
    }
}

fn deny(principal: &str, operation: Operation, topic: &str) -> Acl {
    Acl { permission_type: DENY, ..allow(principal, operation, topic) }
}

fn prefixed(acl: Acl) -> Acl {
    Acl { pattern_type: PREFIXED, ..acl }
}

fn numbered(number: usize, mut acl: Acl) -> Arc<Acl> {
    acl.id = format!("{number:032x}").parse().unwrap();
    Arc::new(acl)
}

fn index_of(acls: &[Acl]) -> AclIndex {
    let mut index = AclIndex::default();
    acls.iter().enumerate().for_each(|(number, acl)| index.insert(numbered(number, acl.clone())));
    index
}

fn may(policy: &Policy, acls: &AclIndex, user: &str, operation: Operation, name: &str) -> bool {
    let (principal, address) = (&Principal::user(user), [10, 0, 0, 1].into());
    let action = Action { principal, address, operation, kind: ResourceType::Topic, name };
    policy.decide(acls, &action).is_allowed()
}

fn alice_may(acls: &[Acl], operation: Operation, topic: &str) -> bool {
    may(&Policy::default(), &index_of(acls), "alice", operation, topic)
}

#[test]
fn names_prefixes_and_wildcards_allow_and_a_denial_wins() {
    let own = allow("User:alice", Read, "orders");
    assert!(alice_may(std::slice::from_ref(&own), Read, "orders"));
    assert!(!alice_may(std::slice::from_ref(&own), Read, "orders-2"));
    assert!(alice_may(&[prefixed(own.clone())], Read, "orders-2"));
    assert!(alice_may(&[allow("User:*", All, "*")], Write, "orders"));
    assert!(!alice_may(&[prefixed(allow("User:*", All, "*"))], Write, "orders"));
    assert!(!alice_may(
        &[allow("Group:alice", All, "*"), allow("user:alice", All, "*")],
        Read,
        "t"
    ));
    assert!(!alice_may(&[own.clone(), prefixed(deny("User:*", All, "o"))], Read, "orders"));
    assert!(alice_may(&[own, deny("User:bob", All, "*")], Read, "orders"));
}

#[test]
fn only_what_is_allowed_implies_describing() {
    assert!(alice_may(&[allow("User:alice", Write, "t")], Describe, "t"));
    assert!(!alice_may(&[allow("User:alice", Create, "t")], Describe, "t"));
    assert!(alice_may(&[allow("User:alice", AlterConfigs, "t")], DescribeConfigs, "t"));
    assert!(alice_may(&[allow("User:*", All, "t"), deny("User:*", Read, "t")], Describe, "t"));
}

#[test]
fn any_acl_closes_an_open_resource_but_not_to_super_users() {
    let policy = Policy { super_users: vec![Principal::user("admin")], allows_everyone: true };
    let acls = index_of(&[
        deny("User:admin", All, "t"),
        Acl { operation: 99, ..allow("User:*", All, "u") },
    ]);
    assert!(may(&policy, &acls, "alice", Read, "other"));
    assert!(!may(&policy, &acls, "alice", Read, "t") && !may(&policy, &acls, "alice", Read, "u"));
    assert!(may(&policy, &acls, "admin", Read, "t"));
}

// CVE-2024-27309
#[test]
fn removing_one_acl_leaves_the_others_of_the_resource_in_force() {
    let acls =
        [allow("User:*", All, "t"), deny("User:alice", All, "t"), deny("User:bob", All, "t")];
    let before = index_of(&acls);
    let mut after = before.clone();
    after.remove(&numbered(2, acls[2].clone()));
    let readers =
        |acls| ["alice", "bob", "carol"].map(|user| may(&Policy::default(), acls, user, Read, "t"));
    assert_eq!(readers(&after), [false, true, true]);
    assert_eq!(readers(&before), [false, false, true]);
}

#[test]
fn hosts_are_addresses_in_any_spelling_or_ranges() {
    for (host, client, contains) in [
        ("10.0.0.1", "10.0.0.1", true),
        ("10.0.0.1", "::ffff:10.0.0.1", true),
        ("10.0.0.1", "10.0.0.10", false),
        ("localhost", "127.0.0.1", false),
        ("0:0:0:0:0:0:0:1", "::1", true),
        ("::1", "::1", true),
        ("[::1]", "::1", true),
        ("::1%lo", "::1", true),
        ("[fe80::1%2]", "fe80::1", true),
        ("fe80::%eth0/64", "fe80::1", true),
        ("::1", "127.0.0.1", false),
        ("2001:DB8::0001", "2001:db8::1", true),
        ("::ffff:10.0.0.1", "10.0.0.1", true),
        ("010.0.0.1", "10.0.0.1", true),
        ("10.0.0.9/24", "10.0.0.255", true),
        ("010.0.0.0/24", "10.0.0.0", true),
        ("10.0.0.0/24", "10.0.1.0", false),
        ("10.0.0.1/32", "10.0.0.1", true),
        ("0.0.0.0/0", "200.1.1.1", true),
        ("0.0.0.0/0", "::1", false),
        ("::/0", "10.0.0.1", false),
        ("2001:db8::/32", "2001:db8:ffff::1", true),
        ("2001:db8::/32", "2001:db9::", false),
    ] {
        assert_eq!(
            Host::parse(host).contains(client.parse().unwrap()),
            contains,
            "{host} {client}"
        );
    }
}

#[test]
fn invalid_acls_are_refused_with_their_cause() {
    let valid = || allow("User:alice", Read, "t");
    let at = |host: &str| Acl { host: host.into(), ..valid() };
    for (acl, cause) in [
        (Acl { resource_type: 4, ..valid() }, "kafka-cluster"),
        (allow("User:alice", Read, ""), "empty resource name"),
        (Acl { pattern_type: 2, ..valid() }, "patternType"),
        (Acl { operation: 1, ..valid() }, "operation"),
        (allow("alice", Read, "t"), "no colon"),
        (at(""), "Host pattern"),
        (at("10.0.0.0/33"), "prefix length"),
        (at("10.0.0.256/8"), "IPv4"),
        (at("::ffff:10.0.0.0/104"), "IPv6"),
    ] {
        let error = validate(&acl, true).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
    assert_eq!(validate(&at("10.0.0.0/8"), true), Ok(()));
    assert_eq!(validate(&at("10.0.0.0/8"), false), Err(InvalidAcl::RangeUnsupported));
}

#[test]
fn nested_names_need_no_stack() {
    let run = || {
        let acls: Vec<_> =
            (1..3000).rev().map(|n| allow("User:alice", Read, &"a".repeat(n))).collect();
        assert!(alice_may(&acls, Read, &"a".repeat(2999)));
    };
    std::thread::Builder::new().stack_size(64 << 10).spawn(run).unwrap().join().unwrap();
}

/// The rules, with a look at every ACL.
struct Model<'a> {
    acls: &'a [Arc<Acl>],
    allows_everyone: bool,
}

impl Model<'_> {
    fn concerns(acl: &Acl, action: &Action<'_>) -> bool {
        let address = action.address.to_string();
        [&*action.principal.to_string(), "User:*"].contains(&&*acl.principal)
            && (["*", &*address].contains(&&*acl.host)
                || acl.host == "10.0.0.0/24" && address.starts_with("10.0.0."))
    }

    fn allows(&self, action: &Action<'_>) -> bool {
        let applies = |acl: &&Arc<Acl>| {
            acl.resource_type == action.kind.code()
                && match acl.pattern_type {
                    LITERAL => ["*", action.name].contains(&&*acl.resource_name),
                    _ => action.name.starts_with(&*acl.resource_name),
                }
        };
        let acls: Vec<_> = self.acls.iter().filter(applies).collect();
        let has = |permission, operation: &Operation| {
            let mut own = acls.iter().filter(|acl| Self::concerns(acl, action));
            own.any(|acl| (acl.permission_type, acl.operation) == (permission, operation.code()))
        };
        let direct = [All, action.operation];
        let implying: &[_] = if action.operation == Describe { &[Read, Write] } else { &[] };
        acls.is_empty() && self.allows_everyone
            || !direct.iter().any(|it| has(DENY, it))
                && direct.iter().chain(implying).any(|it| has(ALLOW, it))
    }

    fn allows_any(&self, action: &Action<'_>) -> bool {
        let own = |permission| {
            self.acls.iter().filter(move |acl| {
                (acl.resource_type, acl.permission_type) == (action.kind.code(), permission)
                    && [All.code(), action.operation.code()].contains(&acl.operation)
                    && Self::concerns(acl, action)
            })
        };
        let is_wildcard = |acl: &Acl| acl.pattern_type == LITERAL && acl.resource_name == "*";
        let covers = |denial: &Acl, acl: &Acl| match denial.pattern_type {
            LITERAL if is_wildcard(denial) => true,
            LITERAL => acl.pattern_type == LITERAL && acl.resource_name == denial.resource_name,
            _ => !is_wildcard(acl) && acl.resource_name.starts_with(&*denial.resource_name),
        };
        self.allows(&Action { name: "hardcode", ..*action })
            || own(ALLOW).any(|acl| !own(DENY).any(|denial| covers(denial, acl)))
    }
}

const NAMES: &[&str] = &["*", "*a", "a", "aa", "ab", "aab", "abab", "b", "h", "é", "è"];
const USERS: &[&str] = &["User:a", "User:ab", "User:*", "Use:a", "User:a:b"];
const HOSTS: &[&str] = &["*", "*", "10.0.0.1", "10.0.0.0/24"];
const OPERATIONS: &[Operation] = &[All, Read, Write, Describe];

fn any_acl() -> impl Strategy<Value = Acl> {
    let texts = (select(NAMES), select(USERS), select(HOSTS));
    (texts, select(OPERATIONS), 2..4_i8, 3..5_i8, select(&[ALLOW, ALLOW, DENY][..])).prop_map(
        |((name, user, host), operation, resource_type, pattern_type, permission_type)| Acl {
            resource_type,
            pattern_type,
            permission_type,
            host: host.into(),
            ..allow(user, operation, name)
        },
    )
}

fn assert_same_decisions(index: &AclIndex, acls: &[Arc<Acl>], allows_everyone: bool) {
    let (policy, model) =
        (Policy { allows_everyone, ..Policy::default() }, Model { acls, allows_everyone });
    for (user, address) in [("a", [10, 0, 0, 1]), ("a:b", [10, 0, 0, 2]), ("ab", [10, 0, 1, 1])] {
        let (principal, address) = (&Principal::user(user), IpAddr::from(address));
        for operation in [Read, Describe] {
            let any = Action { principal, address, operation, kind: ResourceType::Topic, name: "" };
            assert_eq!(policy.allows_any(index, &any), model.allows_any(&any), "{any:?}");
            for name in NAMES.iter().chain(&["", "aba", "ababa"]) {
                let action = Action { name, ..any };
                let verdict = policy.decide(index, &action);
                assert_eq!(verdict.is_allowed(), model.allows(&action), "{action:?}");
            }
        }
    }
}

fn filter(resource_type: i8, pattern_type: i8, name: Option<&str>) -> AclFilter {
    AclFilter {
        resource_type,
        resource_name: name.map(Into::into),
        pattern_type,
        principal: None,
        host: None,
        operation: 1,
        permission_type: 1,
    }
}

#[test]
fn a_filter_selects_by_the_pattern_or_by_what_it_applies_to() {
    let acl = |name| allow("User:alice", Read, name);
    let index = index_of(&[acl("*"), prefixed(acl("a")), acl("a"), acl("ab"), prefixed(acl("ab"))]);
    let count = |filter| index.matching(&filter).count();
    assert_eq!([1, 2, 3, 4].map(|pattern| count(filter(2, pattern, Some("ab")))), [2, 4, 1, 1]);
    assert_eq!([1, 2, 3].map(|kind| count(filter(kind, 2, None))), [5, 5, 0]);
    assert_eq!(count(AclFilter { principal: Some("User:*".into()), ..filter(1, 1, None) }), 0);
    assert_eq!(count(AclFilter { operation: All.code(), ..filter(1, 1, None) }), 0);
    assert!(filter(1, 2, None).validate().is_ok() && filter(1, 9, None).validate().is_err());
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_index_decides_as_a_list_does(
        changes in prop::collection::vec((any_acl(), prop::option::weighted(0.3, any::<Index>())), 0..30),
        allows_everyone: bool,
        name in select(NAMES),
    ) {
        let (mut index, mut list, mut copy) = (AclIndex::default(), Vec::new(), None);
        for (number, (acl, removal)) in changes.into_iter().enumerate() {
            let is_listed = list.iter().any(|it: &Arc<Acl>| Acl { id: it.id, ..acl.clone() } == **it);
            assert_eq!(index.contains(&acl), is_listed);
            list.push(numbered(number, acl));
            index.insert(list[list.len() - 1].clone());
            if let Some(at) = removal {
                index.remove(&list.remove(at.index(list.len())));
            }
            copy = copy.filter(|_| number != 10).or_else(|| Some((index.clone(), list.clone())));
        }
        assert_same_decisions(&index, &list, allows_everyone);
        for filter in [filter(2, 1, Some(name)), filter(2, 2, Some(name)), filter(1, 4, None)] {
            let mut found: Vec<_> = index.matching(&filter).collect();
            found.sort_by_key(|acl| acl.id);
            assert_eq!(found, list.iter().filter(|acl| filter.matches(acl)).collect::<Vec<_>>());
        }
        list.iter().for_each(|acl| index.remove(acl));
        assert!(!index.has_nodes());
        if let Some((index, list)) = copy {
            assert_same_decisions(&index, &list, allows_everyone);
        }
    }

    #[test]
    fn any_text_is_a_host(text in "[0-9a-f:./%\\[\\]é*]{0,20}|[0-9]{1,3}(\\.[0-9]{1,3}){3}/[0-9]{1,2}") {
        if let Host::Address(address) | Host::Range(address, _) = Host::parse(&text) {
            assert!(Host::parse(&text).contains(address));
        }
    }
}
