//! Decides whether a peer's certificate is trusted. `[P]`
//!
//! webpki builds and validates all paths. Kafka also accepts two kinds of certificate that webpki
//! refuses, and each has one narrow rule here:
//!
//! 1. a certificate that is in the truststore, byte for byte;
//! 2. one of version 1 or with `CA:TRUE` that a trust anchor has signed directly.
//!
//! Dates and key usages are checked for all of them.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer,
    TrustAnchor, UnixTime,
};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};
use webpki::{EndEntityCert, KeyUsage, RawPublicKeyEntity};

use super::TlsError;
use super::certificate::{Certificate, Role};
use super::names::check_host;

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

    /// Verifies a chain. Returns whether name constraints may apply to it.
    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<bool, CertificateError> {
        let parsed = parse(leaf)?;
        parsed.check_dates(now)?;
        if !parsed.may_act_as(role) {
            return Err(CertificateError::InvalidPurpose);
        }
        if parsed.has_short_rsa_key() {
            return Err(refusal("has an RSA key of fewer than 2048 bits"));
        }
        if self.certificates.iter().any(|trusted| trusted.as_ref() == leaf.as_ref()) {
            return Ok(false);
        }
        if parsed.is_v1 || parsed.is_ca() {
            return self.verify_directly_signed(&parsed, intermediates).map(|()| false);
        }
        // webpki does not read the key usage of issuers.
        let issuers: Vec<_> = intermediates.iter().filter(|it| may_issue(it)).cloned().collect();
        let usage = match role {
            Role::Client => KeyUsage::client_auth(),
            Role::Server => KeyUsage::server_auth(),
        };
        let leaf = EndEntityCert::try_from(leaf).map_err(from_webpki)?;
        let path = leaf
            .verify_for_usage(self.algorithms.all, &self.anchors, &issuers, now, usage, None, None)
            .map_err(from_webpki)?;
        let constrains =
            |it: &CertificateDer<'_>| parse(it).is_ok_and(|it| it.has_name_constraints());
        Ok(path.anchor().name_constraints.is_some() || issuers.iter().any(constrains))
    }

    /// The second rule. It does not evaluate name constraints, so anchors with them do not count.
    fn verify_directly_signed(
        &self,
        leaf: &Certificate<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<(), CertificateError> {
        if leaf.has_unknown_critical_extension() {
            return Err(CertificateError::UnhandledCriticalExtension);
        }
        let is_named = |it: &&dyn SignatureVerificationAlgorithm| {
            it.signature_alg_id().as_ref() == leaf.signature_algorithm
        };
        let algorithms: Vec<_> = self.algorithms.all.iter().copied().filter(is_named).collect();
        let is_intermediate = |it: &CertificateDer<'_>| {
            parse(it)
                .is_ok_and(|it| it.subject.encoded == leaf.issuer.encoded && !it.is_self_issued())
        };
        let mut error = if intermediates.iter().any(is_intermediate) {
            refusal("is X.509 v1 or says CA:TRUE, so its direct issuer must be in the truststore")
        } else {
            CertificateError::UnknownIssuer
        };
        for anchor in self.anchors.iter().filter(|it| it.subject.as_ref() == leaf.issuer.content) {
            let key = webpki::spki_for_anchor(anchor);
            error = if anchor.name_constraints.is_some() {
                refusal("is X.509 v1 or says CA:TRUE, and its issuer has name constraints")
            } else if algorithms.is_empty() {
                weak_signature()
            } else if is_signed(&key, &algorithms, leaf.signed, leaf.signature) {
                return Ok(());
            } else {
                CertificateError::BadSignature
            };
        }
        Err(error)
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

/// `reason` continues "the certificate".
fn refusal(reason: &str) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(TlsError::new(reason))))
}

fn weak_signature() -> CertificateError {
    refusal("is signed with an algorithm that is not accepted, such as SHA-1 or DSA")
}

fn from_webpki(error: webpki::Error) -> CertificateError {
    use webpki::Error as Webpki;
    match error {
        Webpki::UnknownIssuer => CertificateError::UnknownIssuer,
        Webpki::InvalidSignatureForPublicKey
        | Webpki::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            CertificateError::BadSignature
        }
        Webpki::UnsupportedSignatureAlgorithmContext(_) => weak_signature(),
        // The leaf's own dates and usages were checked before.
        Webpki::CertExpired { .. } => refusal("has an issuer whose certificate has expired"),
        Webpki::CertNotValidYet { .. } => refusal("has an issuer that is not valid yet"),
        Webpki::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        Webpki::UnsupportedCriticalExtension => CertificateError::UnhandledCriticalExtension,
        other => refusal(&format!("has an invalid chain: {other}")),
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
    /// False drops the check of the name alone, not that of the chain.
    pub checks_host: bool,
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
        let is_constrained = self.trust.verify(leaf, intermediates, Role::Server, now)?;
        if self.checks_host {
            // webpki applies name constraints only to alternative names.
            check_host(&parse(leaf)?, host, !is_constrained)?;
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
