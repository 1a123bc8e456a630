//! Decides whether a peer's certificate is trusted. `[P]`
//!
//! webpki builds and validates all paths. Kafka also accepts two kinds of certificate that webpki
//! refuses, and each has one narrow rule here:
//!
//! 1. a certificate that is in the truststore, byte for byte;
//! 2. one of version 1 or with `CA:TRUE` that a trust anchor has signed directly.
//!
//! Dates and key usages are checked for all of them. webpki gets the copies of `restated.rs`, and
//! `diagnosis.rs` says why a chain was refused.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer,
    TrustAnchor, UnixTime,
};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use webpki::{
    EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter, RawPublicKeyEntity,
};

use super::certificate::{Certificate, Role, share_a_policy};
use super::diagnosis::{Refused, refusal, refusal_at};
use super::names::{check_host, names_in_subject};
use super::restated::{OnOriginals, Restated, original};

/// Maximum size of the list of trusted subjects in a handshake; Java refuses messages above 32 KiB.
const MAX_HINT_BYTES: usize = 30_000;

/// The trusted certificates.
#[derive(Debug)]
pub struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    /// Those that may issue others. webpki takes any anchor for a CA.
    anchors: Vec<TrustAnchor<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    pub fn new(
        certificates: Vec<CertificateDer<'static>>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Self {
        let issuers = certificates.iter().filter(|it| may_issue(it));
        let anchors = issuers.filter_map(|it| webpki::anchor_from_trusted_cert(it).ok());
        let anchors = anchors.map(|anchor| anchor.to_owned()).collect();
        Self { certificates, anchors, algorithms }
    }

    /// The subjects by which clients choose their certificate; none if they are too many.
    fn subjects(&self) -> Vec<DistinguishedName> {
        let parsed = self.certificates.iter().filter_map(|it| Certificate::parse(it).ok());
        let mut subjects: Vec<_> = parsed.map(|it| it.subject.encoded.to_vec()).collect();
        if subjects.iter().map(|subject| subject.len() + 2).sum::<usize>() > MAX_HINT_BYTES {
            subjects.clear();
        }
        subjects.into_iter().map(DistinguishedName::from).collect()
    }

    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let parsed = parse(leaf)?;
        parsed.check_dates(now)?;
        if !parsed.may_act_as(role) {
            return Err(CertificateError::InvalidPurpose);
        }
        if parsed.subject.content.is_empty()
            && parsed.alternative_names().is_ok_and(|it| it.is_empty())
        {
            return Err(refusal(&parsed, "has neither a subject nor alternative names"));
        }
        if parsed.has_short_rsa_key() {
            return Err(refusal(&parsed, "has an RSA key of fewer than 2048 bits"));
        }
        if self.certificates.iter().any(|trusted| trusted.as_ref() == leaf.as_ref()) {
            return Ok(());
        }
        let leaf = names_in_subject(&parsed).and_then(|names| Restated::new(parsed, &names));
        let mut chain = vec![leaf.map_err(|_| CertificateError::BadEncoding)?];
        let others = intermediates.iter().filter_map(|it| parse(it).ok());
        chain.extend(others.filter_map(|it| Restated::new(it, &[]).ok()));
        let (trusted, algorithms) = (&self.certificates, self.algorithms.all);
        let refused = Refused { chain: &chain, trusted, algorithms, role, now };
        let leaf = &chain[0].original;
        if !leaf.is_v1 && !leaf.is_ca() {
            let path = self.find_path(&chain, role, now).map_err(|it| refused.cause(Some(&it)))?;
            return check_extensions(&path);
        }
        if self.has_signed_directly(&chain[0]) {
            return check_extensions(&[leaf]);
        }
        let is_issuer = |it: &Certificate<'_>| it.subject.encoded == leaf.issuer.encoded;
        let is_trusted = trusted.iter().any(|it| parse(it).is_ok_and(|it| is_issuer(&it)));
        let mut sent = chain[1..].iter().map(|it| &it.original);
        if !is_trusted && sent.any(|it| is_issuer(it) && !it.is_self_issued()) {
            let reason =
                "is X.509 v1 or says CA:TRUE, so its direct issuer must be in the truststore";
            return Err(refusal(leaf, reason));
        }
        Err(refused.cause(None))
    }

    /// The originals of the leaf, which is the first of `chain`, and of the CAs up to an anchor.
    fn find_path<'a>(
        &self,
        chain: &'a [Restated<'a>],
        role: Role,
        now: UnixTime,
    ) -> Result<Vec<&'a Certificate<'a>>, webpki::Error> {
        // webpki does not read the key usage of issuers.
        let issuers = chain[1..].iter().filter(|it| it.original.may_issue());
        let issuers: Vec<_> = issuers.map(|it| it.copy.clone()).collect();
        let algorithms = OnOriginals::all(self.algorithms.all, chain);
        let algorithms: Vec<_> = algorithms.iter().map(|it| it as _).collect();
        let leaf = EndEntityCert::try_from(&chain[0].copy)?;
        let path =
            leaf.verify_for_usage(&algorithms, &self.anchors, &issuers, now, role, None, None)?;
        let issuers = path.intermediate_certificates().map(|it| original(chain, &it.der()));
        let all = [Some(&chain[0].original)].into_iter().chain(issuers);
        all.collect::<Option<_>>().ok_or(webpki::Error::BadDer)
    }

    /// The second rule. It does not evaluate name constraints, so anchors with them do not count.
    fn has_signed_directly(&self, leaf: &Restated<'_>) -> bool {
        let has_signed = |anchor: &TrustAnchor<'_>| {
            anchor.subject.as_ref() == leaf.original.issuer.content
                && anchor.name_constraints.is_none()
                && leaf
                    .check_signature(&webpki::spki_for_anchor(anchor), self.algorithms.all)
                    .is_ok()
        };
        leaf.original.unknown_critical_extension().is_none() && self.anchors.iter().any(has_signed)
    }

    /// rustls's own check of handshake signatures refuses certificates of version 1.
    fn verify_tls12(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = SubjectPublicKeyInfoDer::from(parse(certificate)?.public_key);
        let offered = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        match offered {
            Some((_, algorithms)) if is_signed(&key, algorithms, message, signed.signature()) => {
                Ok(HandshakeSignatureValid::assertion())
            }
            _ => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = SubjectPublicKeyInfoDer::from(parse(certificate)?.public_key);
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }
}

fn parse<'a>(bytes: &'a CertificateDer<'_>) -> Result<Certificate<'a>, CertificateError> {
    Certificate::parse(bytes).map_err(|_| CertificateError::BadEncoding)
}

fn may_issue(certificate: &CertificateDer<'_>) -> bool {
    parse(certificate).is_ok_and(|parsed| parsed.may_issue())
}

fn is_signed(
    key: &SubjectPublicKeyInfoDer<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let Ok(key) = RawPublicKeyEntity::try_from(key) else { return false };
    algorithms.iter().any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
}

/// As in Kafka, any policy is accepted, so policies matter only where a certificate requires one.
/// `path` begins with the leaf, and lacks the anchor.
fn check_extensions(path: &[&Certificate<'_>]) -> Result<(), CertificateError> {
    if let Some((at, id)) = (0..path.len()).find_map(|at| Some((at, path[at].invalid_extension()?)))
    {
        return Err(refusal_at(path, at, &format!("has invalid content in its extension {id}")));
    }
    match (0..path.len()).find(|at| path[*at].requires_policy(*at)) {
        Some(at) if !share_a_policy(path) => {
            let reason = "requires a certificate policy, but the chain has none in common, or \
                          depends on policyMappings or on an inhibited anyPolicy";
            Err(refusal_at(path, at, reason))
        }
        _ => Ok(()),
    }
}

/// webpki's own check does not know anyExtendedKeyUsage.
impl ExtendedKeyUsageValidator for Role {
    fn validate(&self, stated: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        let stated = stated.collect::<Result<Vec<_>, _>>()?;
        let purposes = self.purposes();
        let mut allowing = purposes.iter().map(|id| KeyPurposeId::new(id.as_bytes()));
        if stated.is_empty() || allowing.any(|id| stated.contains(&id)) {
            return Ok(());
        }
        Err(webpki::Error::ExtensionValueInvalid)
    }
}

/// Verifies the certificates of clients.
#[derive(Debug)]
pub struct ClientVerifier {
    trust: Trust,
    subjects: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientVerifier {
    pub fn new(trust: Trust, is_required: bool) -> Self {
        Self { subjects: trust.subjects(), trust, is_required }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(leaf, intermediates, Role::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

/// Verifies the certificates of servers.
#[derive(Debug)]
pub struct ServerVerifier {
    pub trust: Arc<Trust>,
    pub checks: ServerChecks,
}

/// What is verified of a server's certificate. The handshake's signature always is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerChecks {
    ChainAndHost,
    Chain,
    Nothing,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.checks != ServerChecks::Nothing {
            self.trust.verify(leaf, intermediates, Role::Server, now)?;
        }
        if self.checks == ServerChecks::ChainAndHost {
            check_host(&parse(leaf)?, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}
