//! Copies of a peer's certificates in a form that webpki can judge. `[P]`
//!
//! webpki has no options for three things, so a copy differs from its original in these:
//!
//! - Extensions about policies are not critical. `verifier.rs` reads them in the path that was found.
//! - A host or address in the leaf's subject is also an alternative name, so that name constraints
//!   bind it.
//! - RSA-PSS has the usual length of salt.
//!
//! Signatures are always verified on the bytes of the original.

use aws_lc_rs::signature::{self, RsaParameters, RsaPssSaltLength, VerificationAlgorithm as _};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use webpki::RawPublicKeyEntity;
use x509_cert::der::asn1::{ObjectIdentifier, OctetString};
use x509_cert::der::{self, Decode as _, Encode as _};
use x509_cert::ext::Extension;

use super::certificate::{
    ALTERNATIVE_NAMES, Certificate, EXTENSIONS_TAG, OID, POLICY_EXTENSIONS, SEQUENCE, elements,
    encode, fields,
};

const RSA_PSS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.10");
const MGF1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.8");
const SHA256: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.1");
const SHA384: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.2");
const SHA512: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.3");

/// In bytes, where the parameters of RSA-PSS name no length.
const DEFAULT_SALT: u16 = 20;

const BIT_STRING: u8 = 0x03;

pub type Algorithms<'a> = &'a [&'a dyn SignatureVerificationAlgorithm];

/// A certificate and its copy.
#[derive(Debug)]
pub struct Restated<'a> {
    pub original: Certificate<'a>,
    pub copy: CertificateDer<'static>,
    /// The part of the copy that webpki takes for signed.
    signed: Vec<u8>,
    /// The content of the copy's identifier of the signature algorithm.
    algorithm: Vec<u8>,
    pss: Option<RsaParameters>,
}

/// Why a signature is not accepted, from the least to the most specific cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SignatureError {
    Algorithm,
    IssuerKey,
    Wrong,
}

impl<'a> Restated<'a> {
    /// `more_names` are encoded alternative names, one after another.
    pub fn new(original: Certificate<'a>, more_names: &[u8]) -> der::Result<Self> {
        let (algorithm, pss) = match pss(original.signature_algorithm) {
            Some((usual, parameters)) => (usual.to_vec(), Some(parameters)),
            None => (original.signature_algorithm.to_vec(), None),
        };
        let identifier = encode(SEQUENCE, &algorithm)?;
        let [whole] = fields(original.signed)?;
        let mut content = Vec::new();
        let algorithm_at = if original.is_v1 { 1 } else { 2 };
        for (at, field) in elements(whole.content)?.iter().enumerate() {
            if at == algorithm_at {
                content.extend(&identifier);
            } else if field.tag != EXTENSIONS_TAG {
                content.extend(field.encoded);
            }
        }
        if !original.is_v1 {
            content.extend(encode(EXTENSIONS_TAG, &extensions(&original, more_names)?)?);
        }
        let signed = encode(SEQUENCE, &content)?;
        let signature = encode(BIT_STRING, &[&[0], original.signature].concat())?;
        let copy = encode(SEQUENCE, &[&*signed, &identifier, &signature].concat())?.into();
        Ok(Self { original, copy, signed, algorithm, pss })
    }

    /// Checks that the owner of `key` has signed the original.
    pub fn check_signature(
        &self,
        key: &SubjectPublicKeyInfoDer<'_>,
        algorithms: Algorithms<'_>,
    ) -> Result<(), SignatureError> {
        let key = RawPublicKeyEntity::try_from(key).map_err(|_| SignatureError::IssuerKey)?;
        let mut error = SignatureError::Algorithm;
        let all = OnOriginals::all(algorithms, std::slice::from_ref(self));
        for algorithm in all.iter().filter(|it| *it.signature_alg_id() == *self.algorithm) {
            error = match key.verify_signature(algorithm, &self.signed, self.original.signature) {
                Ok(()) => return Ok(()),
                Err(webpki::Error::InvalidSignatureForPublicKey) => SignatureError::Wrong,
                Err(_) => error.max(SignatureError::IssuerKey),
            };
        }
        Err(error)
    }
}

/// The original of a copy: of several, the one whose signature [`OnOriginals`] verifies.
pub fn original<'a>(chain: &'a [Restated<'a>], copy: &[u8]) -> Option<&'a Certificate<'a>> {
    let signed = Certificate::parse(copy).ok()?.signed;
    chain.iter().find(|it| it.signed == signed).map(|it| &it.original)
}

/// The encoded extensions of the copy.
fn extensions(original: &Certificate<'_>, more_names: &[u8]) -> der::Result<Vec<u8>> {
    let mut extensions = original.extensions.clone();
    for extension in &mut extensions {
        extension.critical &= !POLICY_EXTENSIONS.contains(&extension.extn_id);
    }
    if !more_names.is_empty() {
        let mut names: Vec<_> = original.alternative_names()?.iter().map(|it| it.encoded).collect();
        names.push(more_names);
        let extn_value = OctetString::new(encode(SEQUENCE, &names.concat())?)?;
        extensions.retain(|extension| extension.extn_id != ALTERNATIVE_NAMES);
        extensions.push(Extension { extn_id: ALTERNATIVE_NAMES, critical: false, extn_value });
    }
    extensions.to_der()
}

/// For RSA-PSS with SHA-2: the identifier that webpki knows, and the true parameters.
fn pss(algorithm: &[u8]) -> Option<(AlgorithmIdentifier, RsaParameters)> {
    let [id, parameters] = fields(algorithm).ok()?;
    let parts = elements(parameters.content).ok()?;
    // The parts have the tags [0], [1] and [2].
    let has_tags = parts.iter().zip(0xa0..=0xa2).all(|(part, tag)| part.tag == tag);
    if (id.tag, id.content, parameters.tag) != (OID, RSA_PSS.as_bytes(), SEQUENCE) || !has_tags {
        return None;
    }
    let (hash, mask, salt) = match parts[..] {
        [hash, mask] => (hash, mask, DEFAULT_SALT),
        [hash, mask, salt] => (hash, mask, u16::from_der(salt.content).ok()?),
        _ => return None,
    };
    // The library masks with MGF1 and the hash of the message.
    let [function] = fields(mask.content).ok().filter(|[it]| it.tag == SEQUENCE)?;
    elements(function.content)
        .ok()?
        .first()
        .filter(|id| (id.tag, id.content) == (OID, MGF1.as_bytes()))?;
    let [hash] = fields(hash.content)
        .ok()
        .filter(|[it]| it.tag == SEQUENCE && mask.content.ends_with(it.encoded))?;
    let (usual, parameters) =
        match ObjectIdentifier::from_der(elements(hash.content).ok()?.first()?.encoded).ok()? {
            SHA256 => (alg_id::RSA_PSS_SHA256, &signature::RSA_PSS_2048_8192_SHA256),
            SHA384 => (alg_id::RSA_PSS_SHA384, &signature::RSA_PSS_2048_8192_SHA384),
            SHA512 => (alg_id::RSA_PSS_SHA512, &signature::RSA_PSS_2048_8192_SHA512),
            _ => return None,
        };
    Some((usual, parameters.copy_with_pss_salt_length(RsaPssSaltLength::Custom(salt))))
}

/// An algorithm that is given a copy, and verifies its original.
#[derive(Debug)]
pub struct OnOriginals<'a> {
    algorithm: &'a dyn SignatureVerificationAlgorithm,
    chain: &'a [Restated<'a>],
}

impl<'a> OnOriginals<'a> {
    /// Two originals can have the same copy, and the first counts. So the leaf, whose original names
    /// the peer, must be the first of `chain`.
    pub fn all(algorithms: Algorithms<'a>, chain: &'a [Restated<'a>]) -> Vec<Self> {
        algorithms.iter().map(|algorithm| Self { algorithm: *algorithm, chain }).collect()
    }
}

impl SignatureVerificationAlgorithm for OnOriginals<'_> {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let found = self.chain.iter().find(|it| it.signed == message).ok_or(InvalidSignature)?;
        let signed = found.original.signed;
        match &found.pss {
            Some(pss) => pss.verify_sig(key, signed, signature).map_err(|_| InvalidSignature),
            None => self.algorithm.verify_signature(key, signed, signature),
        }
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_repairs_no_tag() {
        let original = rcgen::generate_simple_self_signed([]).unwrap().cert.der().to_vec();
        let [whole] = fields(&original).unwrap();
        let [signed, ..] = fields::<3>(whole.content).unwrap();
        assert!(Certificate::parse(&original).is_ok() && pss(&alg_id::RSA_PSS_SHA256).is_some());
        let as_set = |bytes: &[u8], at: usize| [&bytes[..at], &[0x31], &bytes[at + 1..]].concat();
        for part in [whole, signed] {
            let at = part.encoded.as_ptr().addr() - original.as_ptr().addr();
            assert!(Certificate::parse(&as_set(&original, at)).is_err(), "{at}");
        }
        // The algorithm's id, its parameters, their hash, the mask with its function and id, and the salt.
        for at in [0, 11, 13, 30, 32, 34, 60] {
            assert!(pss(&as_set(&alg_id::RSA_PSS_SHA256, at)).is_none(), "{at}");
        }
    }
}
