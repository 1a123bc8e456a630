//! What the CAs of companies put into certificates: policies, key purposes and name constraints.

use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, CustomExtension, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, NameConstraints, SanType, date_time_ymd,
};

use super::chains::{Issued, Kind, hosts};
use super::{assert_fails, log_in};

/// The last number of an extension's OID.
const ALTERNATIVE_NAMES: u64 = 17;
const NAME_CONSTRAINTS: u64 = 30;
pub const POLICIES: u64 = 32;
const POLICY_MAPPINGS: u64 = 33;
const POLICY_CONSTRAINTS: u64 = 36;
const INHIBIT_ANY_POLICY: u64 = 54;

/// Lists of policies: 1.2.1, 1.2.2 and anyPolicy.
pub const ONE: &[u8] = &[0x30, 6, 0x30, 4, 6, 2, 42, 1];
const TWO: &[u8] = &[0x30, 6, 0x30, 4, 6, 2, 42, 2];
const ANY: &[u8] = &[0x30, 8, 0x30, 6, 6, 4, 0x55, 0x1d, 32, 0];

type Extensions<'a> = &'a [(u64, &'a [u8])];
type Change = fn(&mut CertificateParams);

pub fn add(params: &mut CertificateParams, id: u64, value: &[u8], is_critical: bool) {
    let mut extension = CustomExtension::from_oid_content(&[2, 5, 29, id], value.to_vec());
    extension.set_criticality(is_critical);
    params.custom_extensions.push(extension);
}

/// Logs in below a root and the CA `CN=middle`.
fn below(
    of_middle: impl FnOnce(&mut CertificateParams),
    name: &str,
    of_leaf: impl FnOnce(&mut CertificateParams),
) -> Result<String, String> {
    let root = Issued::root("root", Kind::Ca);
    let middle = Issued::new("middle", Kind::Ca, Some(&root), of_middle);
    log_in(&Issued::new(name, Kind::Leaf, Some(&middle), of_leaf).keys(), &root.trust())
}

#[test]
fn policies_matter_only_where_a_ca_requires_one() {
    let required = (POLICY_CONSTRAINTS, &[0x30, 3, 0x80, 1, 0][..]);
    let required_later = (POLICY_CONSTRAINTS, &[0x30, 3, 0x80, 1, 2][..]);
    let no_mapping = (POLICY_CONSTRAINTS, &[0x30, 3, 0x81, 1, 0][..]);
    let not_any = (INHIBIT_ANY_POLICY, &[2, 1, 0][..]);
    let mapping = (POLICY_MAPPINGS, &[0x30, 10, 0x30, 8, 6, 2, 42, 1, 6, 2, 42, 2][..]);
    let [one, two, any] = [ONE, TWO, ANY].map(|list| (POLICIES, list));
    let cases: [(Extensions<'_>, Extensions<'_>, bool); 10] = [
        (&[one, no_mapping, not_any, mapping], &[two], true),
        (&[], &[one], true),
        (&[one, required, not_any], &[one], true),
        (&[any, required], &[one], true),
        (&[required_later], &[], true),
        (&[one, required], &[two], false),
        (&[one, required], &[], false),
        (&[required], &[one], false),
        (&[one, required, not_any], &[any], false),
        (&[one, required, mapping], &[one], false),
    ];
    for (of_middle, of_leaf, is_accepted) in cases {
        for is_critical in [true, false] {
            let with = |all: Extensions<'_>, params: &mut CertificateParams| {
                all.iter().for_each(|(id, value)| add(params, *id, value, is_critical));
            };
            let result = below(|it| with(of_middle, it), "ann", |it| with(of_leaf, it));
            if is_accepted {
                assert_eq!(result.as_deref(), Ok("CN=ann"), "{of_middle:?} {of_leaf:?}");
            } else {
                assert_fails(result, r#""CN=middle", which requires a certificate policy"#);
            }
        }
    }
}

#[test]
fn invalid_policies_and_a_certificate_without_any_name_are_refused() {
    let from_any = [0x30, 12, 0x30, 10, 6, 4, 0x55, 0x1d, 32, 0, 6, 2, 42, 2];
    for (id, value) in [(POLICIES, &[0x30, 2, 2, 0][..]), (POLICY_MAPPINGS, &from_any)] {
        assert_fails(below(|it| add(it, id, value, true), "ann", |_| ()), "has invalid");
    }
    let nameless = |it: &mut CertificateParams| {
        (it.distinguished_name, it.subject_alt_names) = (DistinguishedName::new(), Vec::new());
    };
    assert_fails(below(|_| (), "ann", nameless), "neither a subject");
}

#[test]
fn a_malformed_extension_is_refused_if_it_is_critical() {
    let cases: [(u64, &[u8]); 19] = [
        // A set for the list or for a policy, a number or a cut OID for its id.
        (POLICIES, &[0x31, 6, 0x30, 4, 6, 2, 42, 1]),
        (POLICIES, &[0x30, 6, 0x31, 4, 6, 2, 42, 1]),
        (POLICIES, &[0x30, 6, 0x30, 4, 2, 2, 42, 1]),
        (POLICIES, &[0x30, 6, 0x30, 4, 6, 2, 42, 0x81]),
        (POLICIES, &[0x30, 7, 0x30, 5, 6, 3, 42, 0x80, 1]),
        // Qualifiers that are no list, an empty one, and one of numbers.
        (POLICIES, &[0x30, 8, 0x30, 6, 6, 2, 42, 1, 5, 0]),
        (POLICIES, &[0x30, 8, 0x30, 6, 6, 2, 42, 1, 0x30, 0]),
        (POLICIES, &[0x30, 11, 0x30, 9, 6, 2, 42, 1, 0x30, 3, 2, 1, 0]),
        (POLICY_MAPPINGS, &[0x30, 6, 0x30, 4, 6, 2, 42, 1]),
        (POLICY_CONSTRAINTS, &[5, 0]),
        (POLICY_CONSTRAINTS, &[0x30, 3, 2, 1, 0]),
        (POLICY_CONSTRAINTS, &[0x30, 6, 0x80, 1, 9, 0x80, 1, 0]),
        (INHIBIT_ANY_POLICY, &[5, 0]),
        (ALTERNATIVE_NAMES, &[0x30, 0]),
        (ALTERNATIVE_NAMES, &[0x30, 3, 2, 1, 0]),
        (ALTERNATIVE_NAMES, &[0x30, 4, 0x88, 2, 42, 0x81]),
        (ALTERNATIVE_NAMES, &[0x30, 6, 0xa0, 4, 6, 2, 42, 1]),
        (NAME_CONSTRAINTS, &[0x30, 3, 2, 1, 0]),
        (NAME_CONSTRAINTS, &[0x30, 4, 0xa0, 2, 5, 0]),
    ];
    let root = Issued::root("root", Kind::Ca);
    for (id, value) in cases {
        // webpki sees only the first kind.
        for (kind, is_critical) in [(Kind::Leaf, true), (Kind::Ca, true), (Kind::Leaf, false)] {
            let leaf = Issued::new("ann", kind, Some(&root), |it| {
                add(it, id, value, is_critical);
                if id != POLICIES {
                    add(it, POLICIES, ONE, false);
                }
            });
            let result = log_in(&leaf.keys(), &root.trust());
            assert_eq!(result.is_err(), is_critical, "{kind:?} {id} {value:?}: {result:?}");
            if is_critical {
                assert_fails(result, &format!("has invalid content in its extension 2.5.29.{id}"));
            }
        }
        assert!(below(|it| add(it, id, value, true), "ann", |_| ()).is_err(), "{id} {value:?}");
    }
    let set = below(|_| (), "ann", |it| add(it, ALTERNATIVE_NAMES, b"\x31\x03\x86\x01a", false));
    assert_fails(set, "is malformed");
}

#[test]
fn a_policy_can_have_qualifiers_and_a_uuid_for_its_id() {
    let id = [&[6, 20, 0x69, 0x83][..], &[0xff; 17], &[0x7f]].concat();
    let qualifiers = b"\x30\x0f\x30\x0d\x06\x08\x2b\x06\x01\x05\x05\x07\x02\x01\x16\x01a";
    let list = [&[0x30, 41, 0x30, 39][..], &id, qualifiers].concat();
    let with = |it: &mut CertificateParams| {
        add(it, POLICIES, &list, true);
        add(it, POLICY_CONSTRAINTS, &[0x30, 3, 0x80, 1, 0], true);
    };
    assert_eq!(below(with, "ann", with).as_deref(), Ok("CN=ann"));
}

#[test]
fn critical_alternative_names_can_have_ids_that_the_library_cannot_hold() {
    let uuid = [&[6, 20, 0x69, 0x83][..], &[0xff; 17], &[0x7f]].concat();
    let other_name = [&[0x30, 29, 0xa0, 27][..], &uuid, &[0xa0, 3, 0x0c, 1, b'a']].concat();
    let registered_id = [0x30, 6, 0x88, 4, 0x88, 0x37, 1, 1];
    for names in [&other_name[..], &registered_id] {
        let result = below(|_| (), "ann", |it| add(it, ALTERNATIVE_NAMES, names, true));
        assert_eq!(result.as_deref(), Ok("CN=ann"));
    }
}

#[test]
fn any_extended_key_usage_allows_both_roles() {
    let any: Change = |it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::Any];
    assert_eq!(below(any, "ann", any).as_deref(), Ok("CN=ann"));
}

fn permit(subtree: GeneralSubtree) -> impl FnOnce(&mut CertificateParams) {
    let (permitted_subtrees, excluded_subtrees) = (vec![subtree], Vec::new());
    |it| it.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees })
}

#[test]
fn name_constraints_bind_a_subject_without_alternative_names() {
    let dns = GeneralSubtree::DnsName("a.test".into());
    let addresses = GeneralSubtree::IpAddress(CidrSubnet::from_v4_prefix([10, 0, 0, 0], 8));
    for (subtree, name, alternatives, is_accepted) in [
        (&dns, "ann.a.test", &[][..], true),
        (&dns, "Ann Smith", &[], true),
        (&dns, "admin", &["ann.a.test"], true),
        (&dns, "admin", &[], false),
        (&dns, "ann.b.test", &[], false),
        (&dns, "ann.b.test.", &[], false),
        (&dns, "*.b.test", &[], false),
        (&dns, "ann.b.test", &["10.0.0.1"], false),
        (&addresses, "10.0.0.1", &[], true),
        (&addresses, "11.0.0.1", &[], false),
        (&addresses, "11.0.0.1", &["ann.a.test"], false),
    ] {
        let root = Issued::new("middle", Kind::Ca, None, permit(subtree.clone()));
        let leaf = Issued::new(name, Kind::Leaf, Some(&root), hosts(alternatives));
        let below_anchor = log_in(&leaf.keys(), &root.trust());
        for result in [below_anchor, below(permit(subtree.clone()), name, hosts(alternatives))] {
            if is_accepted {
                assert_eq!(result, Ok(format!("CN={name}")));
            } else {
                assert_fails(result, r#"outside of the name constraints of "CN=middle""#);
            }
        }
    }
}

#[test]
fn name_constraints_that_cannot_be_checked_are_named() {
    let unsupported = |kind| format!(r#""CN=middle", which constrains {kind}"#);
    let mut directory = DistinguishedName::new();
    directory.push(DnType::CommonName, "ann");
    let result = below(permit(GeneralSubtree::DirectoryName(directory)), "ann", |_| {});
    assert_fails(result, &unsupported("directory names"));

    let mail = || permit(GeneralSubtree::Rfc822Name("a.test".into()));
    let alternative: Change =
        |it| it.subject_alt_names = vec![SanType::Rfc822Name("ann@a.test".try_into().unwrap())];
    let in_subject: Change = |it| {
        it.distinguished_name.push(DnType::from_oid(&[1, 2, 840, 113_549, 1, 9, 1]), "ann@b.test");
    };
    for change in [alternative, in_subject] {
        assert_fails(below(mail(), "ann", change), &unsupported("e-mail addresses"));
    }
    assert_eq!(below(mail(), "ann", |_| {}).as_deref(), Ok("CN=ann"));

    let uris: Change =
        |it| add(it, NAME_CONSTRAINTS, b"\x30\x0c\xa0\x0a\x30\x08\x86\x06a.test", true);
    let uri: Change =
        |it| it.subject_alt_names = vec![SanType::URI("spiffe://a.test/ann".try_into().unwrap())];
    assert_fails(below(uris, "ann", uri), &unsupported("URIs"));
}

#[test]
fn a_refusal_names_the_issuer_that_causes_it() {
    let changes: [(Change, &str); 5] = [
        (|it| it.not_after = date_time_ymd(2001, 2, 3), "expired at 2001-02-03"),
        (|it| it.is_ca = IsCa::ExplicitNoCa, "may not sign certificates"),
        (|it| it.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)), "allows only 0 CAs below it"),
        (|it| add(it, 99, &[5, 0], true), "has the unknown critical extension 2.5.29.99"),
        (
            |it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth],
            "has an extended key usage without clientAuth",
        ),
    ];
    let root = Issued::root("root", Kind::Ca);
    for (change, cause) in changes {
        let upper = Issued::new("upper", Kind::Ca, Some(&root), change);
        let keys = upper.issue("lower", Kind::Ca).issue("ann", Kind::Leaf).keys();
        let expected = format!(r#"certificate "CN=ann" has the issuer "CN=upper", which {cause}"#);
        assert_fails(log_in(&keys, &root.trust()), &expected);
    }
}

#[test]
fn the_truststore_can_hold_the_ca_or_the_leaf_that_is_refused_otherwise() {
    let root = Issued::root("root", Kind::Ca);
    let middle = Issued::new("middle", Kind::Ca, Some(&root), |it| {
        it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        add(it, POLICY_CONSTRAINTS, &[0x30, 3, 0x80, 1, 0], true);
    });
    assert!(log_in(&middle.issue("ann", Kind::Leaf).keys(), &middle.trust()).is_ok());
    let directory = permit(GeneralSubtree::DirectoryName(DistinguishedName::new()));
    let leaf = Issued::new("middle", Kind::Ca, Some(&root), directory).issue("ann", Kind::Leaf);
    assert_eq!([&root, &leaf].map(|it| log_in(&leaf.keys(), &it.trust()).is_ok()), [false, true]);
}
