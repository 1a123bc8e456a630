//! Stores as openssl and keytool write them; see `make-fixtures.sh`.

use std::fs;

use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::{Settings, assert_fails, log_in, lookup, seeded, server, set};
use crate::tls::certificate::Certificate;
use crate::tls::names::distinguished_name;
use crate::tls::{fingerprint, jks, pem, pkcs12};

/// Java's spelling of the subject of most fixtures, which are X.509 v1.
const ZOE: &str = r"1.2.840.113549.1.9.1=#16087a40612e74657374,CN=Zoë,O=Acme\, Inc.,ST=Praha,C=CZ";

pub fn path(name: &str) -> String {
    format!("{}/src/tls/tests/fixtures/{name}", env!("CARGO_MANIFEST_DIR"))
}

pub fn keystore(name: &str) -> Settings {
    let password = match name.rsplit('.').next() {
        Some("pem") => set("ssl.key.password", "key-secret"),
        Some("jks") => set("ssl.key.password", "klíč-secret"),
        _ => Settings::new(),
    };
    let location = set("ssl.keystore.location", &path(name));
    [location, set("ssl.keystore.password", "store-secret"), password].concat()
}

fn without_password(name: &str) -> Settings {
    set("ssl.truststore.location", &path(name))
}

fn truststore(name: &str) -> Settings {
    [without_password(name), set("ssl.truststore.password", "store-secret")].concat()
}

#[test]
fn keys_are_read_in_every_format_whatever_the_type_says() {
    for name in [
        "modern.p12",
        "legacy.p12",
        "plain.pem",
        "sec1.pem",
        "pbes2-aes.pem",
        "pbes2-3des.pem",
        "pbe-sha1-3des.pem",
    ] {
        let keys = [keystore(name), set("ssl.keystore.type", "JKS")].concat();
        assert_eq!(log_in(&keys, &truststore("ca.pem")).as_deref(), Ok(ZOE), "{name}");
    }
}

#[test]
fn pem_in_a_setting_may_have_blanks_for_line_breaks() {
    let text = |name| fs::read_to_string(path(name)).unwrap().replace('\n', " ");
    let both = text("plain.pem");
    let keys = [set("ssl.keystore.key", &both), set("ssl.keystore.certificate.chain", &both)];
    let trust = set("ssl.truststore.certificates", &text("ca.pem"));
    assert_eq!(log_in(&keys.concat(), &trust).as_deref(), Ok(ZOE));
}

#[test]
fn truststores_of_keytool_are_read_and_jks_needs_no_password() {
    for trust in [truststore("trust.p12"), truststore("trust.jks"), without_password("trust.jks")] {
        assert_eq!(log_in(&keystore("plain.pem"), &trust).as_deref(), Ok(ZOE));
    }
}

#[test]
fn a_keystore_as_truststore_trusts_the_certificate_of_its_key() {
    for (name, subject) in [
        ("keytool.jks", "CN=keytool"),
        ("ed25519.p12", "CN=ed25519"),
        ("rsa.pem", "CN=rsa"),
        ("modern.p12", ZOE),
    ] {
        assert_eq!(log_in(&keystore(name), &truststore(name)).as_deref(), Ok(subject));
    }
}

#[test]
fn pkcs12_without_its_password_or_without_javas_mark_trusts_nobody() {
    for trust in [without_password("trust.p12"), truststore("no-keys.p12")] {
        assert_fails(log_in(&keystore("plain.pem"), &trust), "not signed by a CA");
        let warnings = server(&[&keystore("plain.pem"), &trust]).unwrap().warnings();
        assert!(warnings[0].contains("nobody is trusted"), "{warnings:?}");
    }
}

#[test]
fn short_rsa_keys_and_sha1_are_refused_by_name() {
    assert_fails(server(&[&keystore("rsa1024.pem")]), "RSA with 2048");
    assert_fails(log_in(&keystore("sha1.pem"), &truststore("rsa.pem")), "SHA-1");
    for (name, is_short) in [("rsa1024.pem", true), ("rsa.pem", false), ("ca.pem", false)] {
        let chain = pem::certificates(&fs::read_to_string(path(name)).unwrap()).unwrap();
        assert_eq!(Certificate::parse(&chain[0]).unwrap().has_short_rsa_key(), is_short);
    }
}

#[test]
fn rsa_pss_may_have_a_salt_of_any_length() {
    for name in ["pss-longest.pem", "pss-v1.pem"] {
        assert_eq!(log_in(&keystore(name), &truststore("rsa.pem")).as_deref(), Ok(ZOE), "{name}");
        let text = fs::read_to_string(path(name)).unwrap();
        let mut der = pem::certificates(&text).unwrap()[0].to_vec();
        let at = der.windows(5).position(|it| it == b"Praha").unwrap();
        der[at] = b'B';
        let chain = set("ssl.keystore.certificate.chain", &super::chains::pem(&der));
        let altered = [set("ssl.keystore.key", &text), chain].concat();
        assert_fails(log_in(&altered, &truststore("rsa.pem")), "wrong signature");
    }
}

#[test]
fn a_ca_with_a_key_of_the_type_rsa_pss_is_named() {
    let result = log_in(&keystore("pss-key.pem"), &truststore("pss-ca.pem"));
    assert_fails(result, r#""CN=pss", which has a type of key that is not supported"#);
}

#[test]
fn jks_may_name_the_type_of_its_certificates_as_cert_manager_does() {
    let bytes = fs::read(path("trust.jks")).unwrap();
    let at = bytes.windows(7).position(|it| it == b"\0\x05X.509").unwrap();
    let with_type = |name: &[u8]| {
        let contents = jks::read(&[&bytes[..at], name, &bytes[at + 7..]].concat(), None);
        contents.map(|contents| contents.trusted.len())
    };
    assert_eq!(with_type(b"\0\x04X509"), Ok(1));
    assert_eq!(with_type(b"\0\x05x.509"), Ok(1));
    assert_fails(with_type(b"\0\x03PGP"), "damaged");
}

#[test]
fn key_and_chain_may_be_separate_files() {
    let directory = tempfile::tempdir().unwrap();
    let text = fs::read_to_string(path("pbes2-aes.pem")).unwrap();
    let (key, chain) = text.split_at(text.find("-----BEGIN CERTIFICATE").unwrap());
    let file = |setting, text: &str| {
        let path = directory.path().join(setting);
        fs::write(&path, text).unwrap();
        set(setting, path.to_str().unwrap())
    };
    let (key, chain) = (file("ottla.ssl.key.location", key), file("ssl.keystore.location", chain));
    let keys = [key.clone(), chain, set("ssl.key.password", "key-secret")].concat();
    assert_eq!(log_in(&keys, &truststore("ca.pem")).as_deref(), Ok(ZOE));
    assert_fails(server(&[&key]), "needs certificates in ssl.keystore.location");
    let warnings = server(&[&key, &keystore("modern.p12")]).unwrap().warnings();
    assert!(warnings[0].starts_with("ottla.ssl.key.location has no effect"), "{warnings:?}");

    let before = fingerprint(&lookup(&[&keys]));
    file("ottla.ssl.key.location", "");
    assert_fails(server(&[&keys]), "ottla.ssl.key.location\": expected one PEM block");
    assert_ne!(fingerprint(&lookup(&[&keys])), before);
    assert_eq!(fingerprint(&lookup(&[&set("ssl.keystore.key", &text)])), None);
}

#[test]
fn wrong_passwords_are_named_but_not_quoted() {
    for name in ["modern.p12", "legacy.p12", "keytool.jks"] {
        let wrong = set("ssl.keystore.password", "wrong-secret");
        assert_fails(server(&[&keystore(name), &wrong]), "the store's password is wrong");
        let unset = set("ssl.keystore.location", &path(name));
        assert_fails(server(&[&unset]), "ssl.keystore.password is not set");
    }
    for name in ["modern.p12", "legacy.p12", "keytool.jks", "pbes2-aes.pem", "pbe-sha1-3des.pem"] {
        let wrong = set("ssl.key.password", "wrong-secret");
        assert_fails(server(&[&keystore(name), &wrong]), "check ssl.key.password");
    }
    let wrong = set("ssl.truststore.password", "wrong-secret");
    let result = server(&[&keystore("plain.pem"), &truststore("trust.jks"), &wrong]);
    assert_fails(result, "trust.jks\": the store's password is wrong");
    let unset = set("ssl.keystore.location", &path("pbes2-aes.pem"));
    assert_fails(server(&[&unset]), "set ssl.key.password");
}

#[test]
fn wrong_files_are_named() {
    assert_fails(server(&[&keystore("missing.jks")]), "missing.jks\": cannot read the file");
    assert_fails(server(&[&keystore("")]), "not a regular file");
    assert_fails(server(&[&keystore("../make-fixtures.sh")]), "not JKS, PKCS12 or PEM");
    assert_fails(server(&[&keystore("trust.jks")]), "no private key");
    assert_fails(server(&[&keystore("ca.pem")]), "PRIVATE KEY, found 0");
    assert_fails(server(&[]), "there is no key");
    let text = |name| fs::read_to_string(path(name)).unwrap();
    let key = set("ssl.keystore.key", &text("plain.pem"));
    let chain = set("ssl.keystore.certificate.chain", &text("ca.pem"));
    assert_fails(server(&[&key, &chain]), "does not belong to the first certificate");
    assert_fails(server(&[&key, &chain, &keystore("plain.pem")]), "set either");
}

proptest! {
    #![proptest_config(seeded())]

    #[test]
    fn a_damaged_store_is_refused_or_keeps_its_certificates(
        name in select(vec!["keytool.jks", "trust.jks", "modern.p12", "legacy.p12", "trust.p12"]),
        changes in prop::collection::vec((any::<Index>(), any::<u8>()), 1..4),
        cut in prop::option::weighted(0.2, any::<Index>()),
    ) {
        let read = if name.ends_with("jks") { jks::read } else { pkcs12::read };
        let certificates = |bytes: &[u8]| {
            let contents = read(bytes, Some("store-secret")).ok()?;
            let chains = contents.keys.into_iter().flat_map(|entry| entry.chain);
            Some(chains.chain(contents.trusted).collect::<Vec<_>>())
        };
        let whole = fs::read(path(name)).unwrap();
        let mut bytes = whole.clone();
        for (at, byte) in changes {
            *at.get_mut(&mut bytes) = byte;
        }
        bytes.truncate(cut.map_or(bytes.len(), |cut| cut.index(bytes.len())));
        if let Some(found) = certificates(&bytes) {
            prop_assert_eq!(Some(found), certificates(&whole));
        }
        for entry in read(&bytes, None).map_or_default(|contents| contents.keys) {
            if let crate::tls::stores::StoredKey::Jks(key) = entry.key {
                prop_assert!(jks::decrypt_key(&key, "wrong").is_err());
            }
        }
    }

    #[test]
    fn a_damaged_subject_never_prints_as_the_original(at: Index, byte: u8) {
        let text = fs::read_to_string(path("plain.pem")).unwrap();
        let whole = pem::certificates(&text).unwrap().remove(0);
        let original = Certificate::parse(&whole).unwrap();
        let mut bytes = whole.to_vec();
        *at.get_mut(&mut bytes) = byte;
        if let Ok(damaged) = Certificate::parse(&bytes) {
            // Tags are not part of the text.
            let is_tag = matches!(*at.get(&whole), 0x0c | 0x13 | 0x30 | 0x31);
            let is_same = damaged.subject.encoded == original.subject.encoded;
            let text = distinguished_name(damaged.subject).unwrap_or_default();
            prop_assert!(is_tag || is_same == (text == ZOE));
        }
    }

    #[test]
    fn damaged_pem_is_never_quoted(at: Index, piece in "[-: A-Zé\n]{0,6}", removed in 0..40_usize) {
        let text = fs::read_to_string(path("plain.pem")).unwrap();
        let at = at.index(text.len());
        let damaged = [&text[..at], &piece, text.get(at + removed..).unwrap_or("")].concat();
        for error in [pem::key(&damaged).err(), pem::certificates(&damaged).err()] {
            let error = error.map_or_default(|error| error.to_string());
            prop_assert!(error.split(' ').all(|word| word.len() < 13), "{}", error);
        }
    }
}
