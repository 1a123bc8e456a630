//! Which chains of certificates are trusted, and for which hosts.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose, NameConstraints, SigningKey as _,
    date_time_ymd,
};
use rustls::pki_types::{PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier as _;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConnection, ServerConnection};
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::{Encode as _, Tag};

use super::extensions::{ONE, POLICIES, add};
use super::{Settings, assert_fails, client, connect, log_in, server, set};
use crate::tls::certificate::{elements, fields};
use crate::tls::server::handshake;
use crate::tls::verifier::{ClientVerifier, Trust};
use crate::tls::{explain, server_name};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    V1,
    Leaf,
    Ca,
}

const KINDS: [Kind; 3] = [Kind::V1, Kind::Leaf, Kind::Ca];

/// A key and its chain.
pub struct Issued {
    params: CertificateParams,
    key: KeyPair,
    chain: Vec<Vec<u8>>,
}

impl Issued {
    pub fn root(name: &str, kind: Kind) -> Self {
        Self::new(name, kind, None, |_| {})
    }

    pub fn issue(&self, name: &str, kind: Kind) -> Self {
        Self::new(name, kind, Some(self), |_| {})
    }

    pub fn new(
        name: &str,
        kind: Kind,
        issuer: Option<&Self>,
        change: impl FnOnce(&mut CertificateParams),
    ) -> Self {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = match kind {
            Kind::Ca => IsCa::Ca(BasicConstraints::Unconstrained),
            Kind::V1 | Kind::Leaf => IsCa::ExplicitNoCa,
        };
        change(&mut params);
        let (signer, signing_key) = issuer.map_or((&params, &key), |it| (&it.params, &it.key));
        let signed = params.signed_by(&key, &Issuer::from_params(signer, signing_key)).unwrap();
        let der = signed.der();
        let mut chain = vec![if kind == Kind::V1 { as_v1(der, signing_key) } else { der.to_vec() }];
        chain.extend(issuer.into_iter().flat_map(|issuer| issuer.chain.clone()));
        Self { params, key, chain }
    }

    pub fn keys(&self) -> Settings {
        let chain: String = self.chain.iter().map(|der| pem(der)).collect();
        let key = set("ssl.keystore.key", &self.key.serialize_pem());
        [key, set("ssl.keystore.certificate.chain", &chain)].concat()
    }

    pub fn trust(&self) -> Settings {
        set("ssl.truststore.certificates", &pem(&self.chain[0]))
    }
}

pub fn hosts(names: &[&str]) -> impl FnOnce(&mut CertificateParams) + use<> {
    let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
    |params| params.subject_alt_names = CertificateParams::new(names).unwrap().subject_alt_names
}

pub fn pem(der: &[u8]) -> String {
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", STANDARD.encode(der))
}

/// The certificate without its version and extensions, signed again.
fn as_v1(der: &[u8], key: &KeyPair) -> Vec<u8> {
    let wrap = |tag, parts: &[&[u8]]| AnyRef::new(tag, &parts.concat()).unwrap().to_der().unwrap();
    let [whole] = fields(der).unwrap();
    let [signed, algorithm, _] = fields(whole.content).unwrap();
    let kept: Vec<_> =
        elements(signed.content).unwrap()[1..7].iter().map(|it| it.encoded).collect();
    let signed = wrap(Tag::Sequence, &kept);
    let signature = wrap(Tag::BitString, &[&[0], &key.sign(&signed).unwrap()]);
    wrap(Tag::Sequence, &[&signed, algorithm.encoded, &signature])
}

#[test]
fn a_root_issues_every_kind_of_leaf_unless_it_says_that_it_is_no_ca() {
    for root_kind in KINDS {
        let root = Issued::root("root", root_kind);
        assert_eq!(log_in(&root.keys(), &root.trust()).as_deref(), Ok("CN=root"));
        for kind in KINDS {
            let result = log_in(&root.issue("ann", kind).keys(), &root.trust());
            let expected = (root_kind != Kind::Leaf).then_some("CN=ann");
            assert_eq!(result.as_deref().ok(), expected, "{root_kind:?} {kind:?}");
        }
    }
}

#[test]
fn only_a_ca_is_an_intermediate_and_it_may_be_the_only_anchor() {
    let root = Issued::root("root", Kind::V1);
    for middle_kind in KINDS {
        let middle = root.issue("middle", middle_kind);
        for kind in KINDS {
            let keys = middle.issue("ann", kind).keys();
            let accepted = [&middle, &root].map(|anchor| log_in(&keys, &anchor.trust()).is_ok());
            let is_ca = middle_kind == Kind::Ca;
            assert_eq!(accepted, [is_ca, is_ca && kind == Kind::Leaf], "{middle_kind:?} {kind:?}");
        }
    }
    let keys = root.issue("middle", Kind::Ca).issue("ann", Kind::V1).keys();
    assert_fails(log_in(&keys, &root.trust()), "its direct issuer must be in the truststore");
}

#[test]
fn an_issuer_must_be_allowed_to_sign_certificates() {
    let root = Issued::root("root", Kind::Ca);
    let only_signs = |it: &mut CertificateParams| it.key_usages = vec![KeyUsagePurpose::CrlSign];
    let middle = Issued::new("middle", Kind::Ca, Some(&root), only_signs);
    for anchor in [&root, &middle] {
        assert_fails(
            log_in(&middle.issue("ann", Kind::Leaf).keys(), &anchor.trust()),
            r#"the issuer "CN=middle", which may not sign certificates"#,
        );
    }
}

#[test]
fn a_foreign_ca_of_the_same_name_is_not_trusted() {
    let (root, foreign) = (Issued::root("root", Kind::V1), Issued::root("root", Kind::V1));
    assert_fails(log_in(&foreign.keys(), &root.trust()), "wrong signature");
    for kind in KINDS {
        assert_fails(log_in(&foreign.issue("ann", kind).keys(), &root.trust()), "wrong signature");
    }
}

#[test]
fn dates_and_usages_are_checked_by_every_rule() {
    type Change = fn(&mut CertificateParams);
    let changes: [(Change, &str, &[Kind]); 4] = [
        (|it| it.not_after = date_time_ymd(2001, 2, 3), "expired at 2001-02-03", &KINDS),
        (|it| it.not_before = date_time_ymd(3001, 2, 3), "not valid before 3001-02-03", &KINDS),
        (
            |it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth],
            "key usage",
            &KINDS[1..],
        ),
        (|it| it.key_usages = vec![KeyUsagePurpose::KeyCertSign], "key usage", &KINDS[1..]),
    ];
    let root = Issued::root("root", Kind::Ca);
    for (change, expected, kinds) in changes {
        for kind in kinds {
            let leaf = Issued::new("ann", *kind, Some(&root), change);
            assert_fails(log_in(&leaf.keys(), &root.trust()), expected);
            assert_fails(log_in(&leaf.keys(), &leaf.trust()), expected);
        }
    }
}

#[test]
fn unknown_critical_extensions_are_refused() {
    let root = Issued::root("root", Kind::Ca);
    for kind in [Kind::Leaf, Kind::Ca] {
        let leaf = Issued::new("ann", kind, Some(&root), |params| {
            let mut extension = CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5, 0]);
            extension.set_criticality(true);
            params.custom_extensions.push(extension);
        });
        assert_fails(log_in(&leaf.keys(), &root.trust()), "unknown critical extension 1.2.3.4");
    }
}

#[test]
fn a_signature_covers_what_the_copy_for_webpki_changes() {
    let root = Issued::root("root", Kind::Ca);
    let middle = Issued::new("middle", Kind::Ca, Some(&root), |it| add(it, POLICIES, ONE, true));
    let genuine = Issued::new("ann", Kind::Leaf, Some(&middle), |it| add(it, POLICIES, ONE, true));
    let algorithms =
        rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms;
    let verifier =
        ClientVerifier::new(Trust::new(vec![root.chain[0].clone().into()], algorithms), true);
    let verify = |leaf: &[u8], others: [&[u8]; 2]| {
        verifier.verify_client_cert(&leaf.into(), &others.map(Into::into), UnixTime::now()).is_ok()
    };
    let [leaf, middle, root] = &genuine.chain[..] else { panic!() };
    assert!(verify(leaf, [middle, root]));
    // The same certificate but for its critical flag, so that both have the same copy.
    let altered = |der: &[u8]| {
        let flagged = [0x55, 0x1d, 32, 1, 1, 0xff];
        let mut der = der.to_vec();
        let at = der.windows(flagged.len()).position(|it| it == flagged).unwrap();
        der[at + 5] = 0;
        der
    };
    assert!(!verify(&altered(leaf), [leaf, middle]));
    assert!(!verify(leaf, [&altered(middle), root]));
}

#[test]
fn a_trusted_certificate_is_useless_without_its_key() {
    let root = Issued::root("root", Kind::V1);
    let server =
        server(&[&root.keys(), &root.trust(), &set("ssl.client.auth", "required")]).unwrap();
    let other = PrivateKeyDer::Pkcs8(KeyPair::generate().unwrap().serialize_der().into());
    let other = rustls::crypto::aws_lc_rs::sign::any_supported_type(&other).unwrap();
    for version in ["TLSv1.2", "TLSv1.3"] {
        let mut config =
            client(&[&root.trust(), &set("ssl.protocol", version)]).config_for_any_host();
        let chain = vec![root.issue("ann", Kind::V1).chain.remove(0).into()];
        let keys = SingleCertAndKey::from(CertifiedKey::new(chain, other.clone()));
        config.client_auth_cert_resolver = std::sync::Arc::new(keys);
        let client = ClientConnection::new(config.into(), server_name("root").unwrap()).unwrap();
        let accepted = ServerConnection::new(server.config()).unwrap();
        let result = handshake(&mut client.into(), &mut accepted.into());
        assert_fails(result.map_err(|error| explain(&error)), "wrong signature");
    }
}

fn reaches(leaf: &Issued, root: &Issued, host: &str) -> Result<(), String> {
    connect(&server(&[&leaf.keys()]).unwrap(), &client(&[&root.trust()]), host).map(drop)
}

#[test]
fn the_common_name_counts_only_without_dns_names_and_never_for_an_address() {
    let root = Issued::root("root", Kind::V1);
    let named =
        |name, alternatives| Issued::new(name, Kind::Leaf, Some(&root), hosts(alternatives));
    for (leaf, host, expected) in [
        (root.issue("kafka", Kind::V1), "KAFKA", true),
        (root.issue("kafka", Kind::V1), "other", false),
        (root.issue("127.0.0.1", Kind::V1), "127.0.0.1", false),
        (named("kafka", &["::1"]), "kafka", true),
        (named("kafka", &["::1"]), "[::1]", true),
        (named("kafka", &["127.0.0.1"]), "127.0.0.2", false),
        (named("kafka", &["*.a.test"]), "kafka", false),
        (named("kafka", &["*.a.test"]), "b.a.test", true),
    ] {
        let result = reaches(&leaf, &root, host);
        assert_eq!(result.is_ok(), expected, "{host} {result:?}");
    }
    assert_fails(
        reaches(&named("a", &["b", "::1"]), &root, "c"),
        r#"["b", "::1"], not for the host"#,
    );
}

#[test]
fn name_constraints_cannot_be_evaded_by_a_common_name_or_an_old_version() {
    let root = Issued::new("root", Kind::Ca, None, |params| {
        let permitted_subtrees = vec![GeneralSubtree::DnsName("a.test".into())];
        params.name_constraints =
            Some(NameConstraints { permitted_subtrees, excluded_subtrees: vec![] });
    });
    let named = |kind, host| Issued::new("x", kind, Some(&root), hosts(&[host]));
    assert_eq!(reaches(&named(Kind::Leaf, "k.a.test"), &root, "k.a.test"), Ok(()));
    assert_eq!(reaches(&root.issue("k.a.test", Kind::Leaf), &root, "k.a.test"), Ok(()));
    for kind in KINDS {
        assert!(reaches(&named(kind, "k.b.test"), &root, "k.b.test").is_err());
        assert!(reaches(&root.issue("k.b.test", kind), &root, "k.b.test").is_err());
    }
}

#[test]
fn an_empty_identification_algorithm_drops_only_the_check_of_the_name() {
    let (root, foreign) = (Issued::root("root", Kind::V1), Issued::root("foreign", Kind::V1));
    let client = client(&[&root.trust(), &set("ssl.endpoint.identification.algorithm", "")]);
    let to = |issuer: &Issued| {
        connect(&server(&[&issuer.issue("kafka", Kind::V1).keys()]).unwrap(), &client, "other")
    };
    assert!(to(&root).is_ok());
    assert_fails(to(&foreign), "not signed by a CA");
}
