//! Settings other than the stores, and reloads.

use rustls::{CipherSuite, HandshakeKind, ProtocolVersion};

use super::chains::{Issued, Kind, hosts};
use super::{Settings, assert_fails, client, connect, lookup, server, set};

#[test]
fn a_requested_certificate_may_be_missing_but_not_bad() {
    let (root, foreign) = (Issued::root("root", Kind::Ca), Issued::root("root", Kind::Ca));
    let name = |auth, keys: &Settings| {
        let server = server(&[&root.keys(), &root.trust(), &set("ssl.client.auth", auth)]).unwrap();
        let accepted = connect(&server, &client(&[keys, &root.trust()]), "root")?;
        Ok::<_, String>(server.principal(accepted.peer_certificates()).unwrap().to_string())
    };
    let ann = root.issue("ann", Kind::Leaf).keys();
    assert_eq!(name("none", &ann).unwrap(), "User:ANONYMOUS");
    assert_eq!(name("requested", &ann).unwrap(), "User:CN=ann");
    assert_eq!(name("requested", &vec![]).unwrap(), "User:ANONYMOUS");
    assert_fails(name("requested", &foreign.issue("ann", Kind::Leaf).keys()), "wrong signature");
    assert_fails(name("REQUIRED", &vec![]), "sent no certificate");
}

#[test]
fn mapping_rules_name_the_user_also_in_a_resumed_session_or_refuse_it() {
    let root = Issued::root("root", Kind::Ca);
    let rules = set("ssl.principal.mapping.rules", "RULE:CN=(a.*)/$1/U");
    let required = set("ssl.client.auth", "required");
    let server = server(&[&root.keys(), &root.trust(), &required, &rules]).unwrap();
    let ann = client(&[&root.issue("ann", Kind::V1).keys(), &root.trust()]);
    for kind in [HandshakeKind::Full, HandshakeKind::Resumed] {
        let accepted = connect(&server, &ann, "root").unwrap();
        assert_eq!(accepted.handshake_kind(), Some(kind));
        assert_eq!(server.principal(accepted.peer_certificates()).unwrap().to_string(), "User:ANN");
    }
    let bob = client(&[&root.issue("bob", Kind::V1).keys(), &root.trust()]);
    let accepted = connect(&server, &bob, "root").unwrap();
    assert_fails(server.principal(accepted.peer_certificates()), r#"applies to "CN=bob""#);
}

#[test]
fn versions_and_cipher_suites_are_those_of_the_settings() {
    let root = Issued::root("root", Kind::Ca);
    let agreed = |of_server: &Settings, of_client: &Settings| {
        let server = server(&[&root.keys(), of_server]).unwrap();
        let accepted = connect(&server, &client(&[&root.trust(), of_client]), "root")?;
        let suite = accepted.negotiated_cipher_suite().unwrap().suite();
        Ok::<_, String>((accepted.protocol_version().unwrap(), suite))
    };
    let (none, enabled) = (Settings::new(), |list| set("ssl.enabled.protocols", list));
    assert_eq!(agreed(&none, &none).unwrap().0, ProtocolVersion::TLSv1_3);
    assert_eq!(agreed(&enabled("TLSv1.2, TLSv1"), &none).unwrap().0, ProtocolVersion::TLSv1_2);
    assert_fails(agreed(&enabled("TLSv1.3"), &set("ssl.protocol", "TLSv1.2")), "no TLS version");
    let old = set("ssl.cipher.suites", "X,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256");
    let expected = CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256;
    assert_eq!(agreed(&old, &none), Ok((ProtocolVersion::TLSv1_2, expected)));
    let new = set("ssl.cipher.suites", "TLS_AES_128_GCM_SHA256");
    assert_eq!(agreed(&new, &none).unwrap().1, CipherSuite::TLS13_AES_128_GCM_SHA256);
    let warnings = server(&[&root.keys(), &old, &enabled("TLSv1,TLSv1.2")]).unwrap().warnings();
    assert_eq!(warnings.len(), 2, "{warnings:?}");
}

#[test]
fn settings_that_cannot_work_are_refused() {
    let keys = Issued::root("root", Kind::Ca).keys();
    for (name, value) in [
        ("ssl.engine.factory.class", "com.example.Factory"),
        ("ssl.client.auth", "true"),
        ("ssl.enabled.protocols", "TLSv1.1"),
        ("ssl.enabled.protocols", "TLSv1.2,TLS1.3"),
        ("ssl.protocol", "QUIC"),
        ("ssl.cipher.suites", "TLS_RSA_WITH_AES_128_CBC_SHA"),
        ("ssl.principal.mapping.rules", "RULE:a"),
    ] {
        assert_fails(server(&[&keys, &set(name, value)]), name);
    }
}

#[test]
fn an_expired_certificate_of_our_own_gets_a_warning() {
    let expire =
        |it: &mut rcgen::CertificateParams| it.not_after = rcgen::date_time_ymd(2001, 2, 3);
    let warnings = server(&[&Issued::new("k", Kind::V1, None, expire).keys()]).unwrap().warnings();
    let expected = r#"ssl.keystore.key: the certificate of "CN=k" expired at 2001-02-03T00:00:00Z"#;
    assert_eq!(warnings, [expected]);
}

#[test]
fn a_reload_keeps_names_and_truststore_unless_allowed() {
    let root = Issued::root("root", Kind::Ca);
    let keys = |name, names| Issued::new(name, Kind::Leaf, Some(&root), hosts(names)).keys();
    let old = server(&[&keys("kafka", &["a"])]).unwrap();
    let check = |new: &[&Settings]| old.check_replacement(&server(new).unwrap(), &lookup(new));
    assert_eq!(check(&[&keys("Kafka", &["b", "a"])]), Ok(()));
    assert_fails(check(&[&keys("other", &["a"])]), "DistinguishedName");
    assert_eq!(check(&[&keys("other", &["a"]), &set("ssl.allow.dn.changes", "true")]), Ok(()));
    assert_fails(check(&[&keys("kafka", &["b"])]), "SubjectAltNames");
    assert_eq!(check(&[&keys("kafka", &["b"]), &set("ssl.allow.san.changes", "true")]), Ok(()));
    assert_fails(check(&[&keys("kafka", &["a"]), &root.trust()]), "cannot be added");
}

#[test]
fn a_reload_ends_the_resumption_of_clients_that_are_no_longer_trusted() {
    let (root, next) = (Issued::root("root", Kind::Ca), Issued::root("next", Kind::Ca));
    let required = set("ssl.client.auth", "required");
    let trusting = |ca: &Issued| server(&[&root.keys(), &ca.trust(), &required]).unwrap();
    let (tls, ann) =
        (trusting(&root), client(&[&root.issue("ann", Kind::V1).keys(), &root.trust()]));
    assert!(connect(&tls, &ann, "root").is_ok());
    assert_eq!(tls.check_connection(&ann), Ok(()));
    tls.replace(trusting(&next));
    assert_fails(connect(&tls, &ann, "root"), "sent no certificate");
    assert_fails(tls.check_connection(&ann), "sent no certificate");
}
