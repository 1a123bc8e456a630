//! Reads PKCS12 stores into the entries that Java sees in them, and writes a truststore. `[P]`

use aws_lc_rs::hmac;
use pkcs12::cms::encrypted_data::EncryptedData;
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use pkcs12::pfx::Pfx;
use pkcs12::safe_bag::{SafeBag, SafeContents};
use pkcs12::{AuthenticatedSafe, CertBag, MacData};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::der::{self, Decode as _, Encode as _, Length};

use super::certificate::{Certificate, OID, SEQUENCE, fields};
use super::encryption::{check_iterations, decrypt, terminated_utf16};
use super::stores::{Contents, KeyEntry, StoredKey, wrong_store_password};
use super::{TlsError, pem};

const DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
const ENCRYPTED_DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.6");
const FRIENDLY_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.20");
const LOCAL_KEY_ID: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.21");
/// Java trusts only the certificates that have this attribute, and those of keys.
const TRUSTED_USAGE: ObjectIdentifier =
    ObjectIdentifier::new_unwrap("2.16.840.1.113894.746875.1.1");
const ANY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");
const DESCRIPTION: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.13");
const X509: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.22.1");

const INTEGER: u8 = 0x02;
const OCTET_STRING: u8 = 0x04;
const UTF8_STRING: u8 = 0x0c;
const SET: u8 = 0x31;
const EXPLICIT_0: u8 = 0xa0;

const SHA1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.14.3.2.26");
const SHA256: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.1");
const SHA384: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.2");
const SHA512: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.3");

/// Without a password the store's integrity is not checked and its encrypted parts are left out, as
/// in Java.
pub fn read(bytes: &[u8], password: Option<&str>) -> Result<Contents, TlsError> {
    let bags = bags(bytes, password)?;
    let (mut keys, mut certificates) = (Vec::new(), Vec::new());
    for bag in &bags {
        let [value] = fields(&bag.bag_value)?;
        match bag.bag_id {
            pkcs12::PKCS_12_KEY_BAG_OID => {
                let key = PrivateKeyDer::Pkcs8(value.content.to_vec().into());
                keys.push((bag, StoredKey::Plain(key)));
            }
            pkcs12::PKCS_12_PKCS8_KEY_BAG_OID => {
                keys.push((bag, StoredKey::Pkcs8(value.content.to_vec())));
            }
            pkcs12::PKCS_12_CERT_BAG_OID => {
                let certificate = CertBag::from_der(value.content)?.cert_value;
                certificates.push((bag, CertificateDer::from(certificate.as_bytes().to_vec())));
            }
            _ => {}
        }
    }
    let all: Vec<_> = certificates.iter().map(|(_, certificate)| certificate.clone()).collect();
    let mut contents = Contents::default();
    for (bag, key) in keys {
        let linked_by = |id| {
            let wanted = attribute(bag, id)?;
            certificates.iter().find(|(other, _)| attribute(other, id) == Some(wanted))
        };
        if let Some((_, leaf)) = linked_by(LOCAL_KEY_ID).or_else(|| linked_by(FRIENDLY_NAME)) {
            contents.keys.push(KeyEntry { key, chain: chain(leaf, &all) });
        }
    }
    let trusted =
        certificates.into_iter().filter(|(bag, _)| attribute(bag, TRUSTED_USAGE).is_some());
    contents.trusted = trusted.map(|(_, certificate)| certificate).collect();
    Ok(contents)
}

fn bags(bytes: &[u8], password: Option<&str>) -> Result<Vec<SafeBag>, TlsError> {
    let store = Pfx::from_der(bytes)
        .map_err(|_| TlsError::new("the file is no PKCS12 store in DER encoding, or is damaged"))?;
    let content = store.auth_safe.content.value();
    if let Some((mac, password)) = store.mac_data.as_ref().zip(password) {
        verify_mac(mac, content, password)?;
    }
    let mut bags = Vec::new();
    for safe in AuthenticatedSafe::from_der(content)? {
        match (safe.content_type, password) {
            (DATA, _) => bags.extend(SafeContents::from_der(safe.content.value())?),
            (ENCRYPTED_DATA, Some(password)) => {
                let info = EncryptedData::from_der(&safe.content.to_der()?)?.enc_content_info;
                let Some(data) = &info.encrypted_content else { continue };
                let plain = decrypt(&info.content_enc_alg, data.as_bytes(), password)?;
                let safe = plain.and_then(|plain| SafeContents::from_der(&plain).ok());
                bags.extend(safe.ok_or_else(wrong_store_password)?);
            }
            _ => {}
        }
    }
    Ok(bags)
}

fn verify_mac(mac: &MacData, content: &[u8], password: &str) -> Result<(), TlsError> {
    type Derive = fn(&[u8], &[u8], Pkcs12KeyType, i32, usize) -> der::Result<Vec<u8>>;
    let (derive, algorithm): (Derive, _) = match mac.mac.algorithm.oid {
        SHA1 => (derive_key::<sha1::Sha1>, hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
        SHA256 => (derive_key::<sha2::Sha256>, hmac::HMAC_SHA256),
        SHA384 => (derive_key::<sha2::Sha384>, hmac::HMAC_SHA384),
        SHA512 => (derive_key::<sha2::Sha512>, hmac::HMAC_SHA512),
        other => return Err(TlsError::new(format!("the MAC algorithm {other} is not supported"))),
    };
    check_iterations(mac.iterations)?;
    let (salt, len) = (mac.mac_salt.as_bytes(), algorithm.digest_algorithm().output_len());
    let key = derive(&terminated_utf16(password), salt, Pkcs12KeyType::Mac, mac.iterations, len)?;
    hmac::verify(&hmac::Key::new(algorithm, &key), content, mac.mac.digest.as_bytes())
        .map_err(|_| wrong_store_password())
}

fn attribute(bag: &SafeBag, id: ObjectIdentifier) -> Option<&[u8]> {
    let attribute = bag.bag_attributes.as_ref()?.iter().find(|attribute| attribute.oid == id)?;
    attribute.values.iter().next().map(|value| value.value())
}

/// The leaf and its issuers. The format keeps no order, and a CA that was renewed has the name of
/// its predecessor, so all certificates of an issuer's name are taken.
fn chain(
    leaf: &CertificateDer<'static>,
    all: &[CertificateDer<'static>],
) -> Vec<CertificateDer<'static>> {
    let mut chain = vec![leaf];
    let mut next = 0;
    while let Some(Ok(child)) = chain.get(next).copied().map(|it| Certificate::parse(it)) {
        next += 1;
        for candidate in all.iter().filter(|_| !child.is_self_issued()) {
            let is_issuer = Certificate::parse(candidate)
                .is_ok_and(|parsed| parsed.subject.encoded == child.issuer.encoded);
            if is_issuer && !chain.contains(&candidate) {
                chain.push(candidate);
            }
        }
    }
    chain.into_iter().cloned().collect()
}

/// A truststore with the first certificate of `text`, which is in PEM.
///
/// It has neither a MAC nor encryption, so Java opens it with any password, also as the type JKS.
/// An attribute repeats `text`, which is where Kafka's clients find it if their type is PEM.
pub fn truststore(text: &str) -> Result<Vec<u8>, TlsError> {
    let typed = |id: ObjectIdentifier, tag, content: &[u8]| {
        encode(SEQUENCE, &[encode(OID, id.as_bytes())?, encode(tag, content)?].concat())
    };
    let octets = |id, bytes: &[u8]| typed(id, EXPLICIT_0, &encode(OCTET_STRING, bytes)?);
    // DER sorts a set, so the shorter one is first.
    let attributes = [
        typed(TRUSTED_USAGE, SET, &encode(OID, ANY_USAGE.as_bytes())?)?,
        typed(DESCRIPTION, SET, &encode(UTF8_STRING, format!("\n{text}\n").as_bytes())?)?,
    ];
    let bag = [
        encode(OID, pkcs12::PKCS_12_CERT_BAG_OID.as_bytes())?,
        encode(EXPLICIT_0, &octets(X509, &pem::certificates(text)?[0])?)?,
        encode(SET, &attributes.concat())?,
    ];
    let bags = encode(SEQUENCE, &encode(SEQUENCE, &bag.concat())?)?;
    let safes = encode(SEQUENCE, &octets(DATA, &bags)?)?;
    let version = encode(INTEGER, &[3])?;
    Ok(encode(SEQUENCE, &[version, octets(DATA, &safes)?].concat())?)
}

fn encode(tag: u8, content: &[u8]) -> der::Result<Vec<u8>> {
    let length = Length::try_from(content.len())?.to_der()?;
    Ok([&[tag], length.as_slice(), content].concat())
}
