//! Java's options.

use std::fs;

use rustls::{CipherSuite, ProtocolVersion};

use super::chains::{Issued, Kind};
use super::{Settings, assert_fails, client, connect, log_in, lookup, server, set};
use crate::tls::{ClientTls, issuer_settings, java_warnings};

fn trust_store(name: &str) -> Settings {
    set("-Djavax.net.ssl.trustStore", &super::stores::path(name))
}

#[test]
fn javas_truststore_takes_the_place_of_the_systems_but_not_of_kafkas() {
    let keys = super::stores::keystore("plain.pem");
    let password = set("-Djavax.net.ssl.trustStorePassword", "store-secret");
    let java = [trust_store("trust.p12"), password].concat();
    assert!(log_in(&keys, &java).is_ok());
    let other = Issued::root("other", Kind::Ca);
    assert_fails(log_in(&other.keys(), &java), "sent no certificate");
    assert_fails(log_in(&keys, &[java.clone(), other.trust()].concat()), "sent no certificate");

    let any_host = set("ssl.endpoint.identification.algorithm", "");
    let client = client(&[&java, &any_host]);
    assert!(connect(&server(&[&keys]).unwrap(), &client, "a").is_ok());
    assert_fails(connect(&server(&[&other.keys()]).unwrap(), &client, "a"), "not signed by a CA");
}

#[test]
fn options_that_cannot_be_obeyed_are_errors() {
    let keys = [Issued::root("root", Kind::Ca).keys(), set("ssl.client.auth", "required")].concat();
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    fs::write(path, "networkaddress.cache.ttl=5\n#jdk.tls.disabledAlgorithms=RSA\n").unwrap();
    let harmless = [
        set("-Djava.security.properties", path),
        set("-Djavax.net.ssl.trustStoreType", "jks"),
        set("-Dcom.sun.net.ssl.checkRevocation", "false"),
    ];
    assert!(server(&[&keys, &harmless.concat()]).is_ok());
    fs::write(path, " jdk.tls.disabledAlgorithms = RSA\n").unwrap();
    for (name, value, cause) in [
        (
            "-Djavax.net.ssl.trustStore",
            "/no/such/file",
            "trustStore \"/no/such/file\": cannot read",
        ),
        ("-Djavax.net.ssl.trustStore", "", "cannot read"),
        ("-Djavax.net.ssl.trustStoreType", "PKCS11", "trustStoreType"),
        ("-Dcom.sun.net.ssl.checkRevocation", "true", "checkRevocation"),
        ("-Djdk.tls.namedGroups", "secp384r1", "namedGroups"),
        ("-Djava.security.properties", path, "jdk.tls.disabledAlgorithms"),
        ("-D@", "/options", "/options"),
    ] {
        assert_fails(server(&[&keys, &set(name, value)]), cause);
        assert_fails(ClientTls::new(&lookup(&[&set(name, value)])), cause);
    }
}

#[test]
fn options_limit_versions_and_suites_of_their_own_side() {
    let root = Issued::root("root", Kind::Ca);
    let agreed = |of_server: &Settings, of_client: &Settings| {
        let server = server(&[&root.keys(), of_server]).unwrap();
        let accepted = connect(&server, &client(&[&root.trust(), of_client]), "root").unwrap();
        (accepted.protocol_version().unwrap(), accepted.negotiated_cipher_suite().unwrap().suite())
    };
    let both = |protocols, suites| {
        [
            set(protocols, "TLSv1.2"),
            set(suites, "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,TLS_AES_128_GCM_SHA256"),
        ]
        .concat()
    };
    let of_server = both("-Djdk.tls.server.protocols", "-Djdk.tls.server.cipherSuites");
    let of_client = both("-Djdk.tls.client.protocols", "-Djdk.tls.client.cipherSuites");
    let limited =
        (ProtocolVersion::TLSv1_2, CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256);
    assert_eq!(agreed(&of_server, &vec![]), limited);
    assert_eq!(agreed(&vec![], &of_client), limited);
    assert_eq!(agreed(&of_client, &of_server).0, ProtocolVersion::TLSv1_3);
    let only_new = set("ssl.enabled.protocols", "TLSv1.3");
    assert_fails(server(&[&root.keys(), &of_server, &only_new]), "jdk.tls.server.protocols");
}

#[test]
fn an_issuer_gets_javas_truststore_always_and_its_keystore_only_without_settings() {
    let options = [set("javax.net.ssl.trustStore", "/t"), set("javax.net.ssl.keyStore", "/k")];
    let java = lookup(&[&options.concat()]);
    let names = |has_settings| -> Vec<_> {
        issuer_settings(&java, has_settings).into_iter().map(|(name, _)| name).collect()
    };
    assert_eq!(names(true), ["-Djavax.net.ssl.trustStore"]);
    assert_eq!(names(false), ["-Djavax.net.ssl.trustStore", "ssl.keystore.location"]);
}

#[test]
fn other_options_for_tls_get_a_warning() {
    let names =
        ["javax.net.ssl.trustStore", "javax.net.ssl.keyStore", "jsse.enableSNIExtension", "a"];
    let expected = [
        "-Djavax.net.ssl.keyStore counts only for OAuth issuers, as in Kafka",
        "-Djsse.enableSNIExtension has no effect",
    ];
    assert_eq!(java_warnings(names.map(str::to_owned).iter()), expected);
}
