//! Finds the certificate for which a chain was refused, since webpki does not tell. `[P]`
//!
//! Only messages depend on this file: each function returns an error.

use std::sync::Arc;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, OtherError};

use super::TlsError;
use super::certificate::{Certificate, Role};
use super::explain::problem;
use super::names::{DIRECTORY_NAME, EMAIL, OTHER_NAME, URI, distinguished_name};
use super::restated::{Algorithms, Restated, SignatureError};

/// A stranger chooses the chain, so the work is limited: certificates in a path, and issuers of one
/// name whose signature is tried.
const MAX_DEPTH: usize = 8;
const MAX_CANDIDATES: usize = 4;

/// Maximum characters of a subject in a message.
const MAX_SUBJECT: usize = 256;

/// The kinds of name for which webpki fails every constraint.
const UNCHECKED_NAMES: [(u8, &str); 4] = [
    (DIRECTORY_NAME, "directory names"),
    (EMAIL, "e-mail addresses"),
    (URI, "URIs"),
    (OTHER_NAME, "names of the type otherName"),
];

/// `reason` continues "the certificate SUBJECT".
pub fn refusal(leaf: &Certificate<'_>, reason: &str) -> CertificateError {
    let text = format!("{} {reason}", quoted(leaf));
    CertificateError::Other(OtherError(Arc::new(TlsError::new(text))))
}

/// `reason` is about `path[at]`. A path begins with the leaf.
pub fn refusal_at(path: &[&Certificate<'_>], at: usize, reason: &str) -> CertificateError {
    match at {
        0 => refusal(path[0], reason),
        _ => refusal(path[0], &format!("has the issuer {}, which {reason}", quoted(path[at]))),
    }
}

fn quoted(certificate: &Certificate<'_>) -> String {
    let subject = distinguished_name(certificate.subject).unwrap_or_default();
    format!("{:?}", subject.chars().take(MAX_SUBJECT).collect::<String>())
}

/// A chain that was refused.
pub struct Refused<'a> {
    /// The leaf comes first.
    pub chain: &'a [Restated<'a>],
    pub trusted: &'a [CertificateDer<'static>],
    pub algorithms: Algorithms<'a>,
    pub role: Role,
    pub now: UnixTime,
}

impl Refused<'_> {
    /// Follows the names of issuers up to the truststore, and reports the first fault on that way.
    pub fn cause(&self, error: Option<&webpki::Error>) -> CertificateError {
        let trusted: Vec<_> =
            self.trusted.iter().filter_map(|it| Certificate::parse(it).ok()).collect();
        let mut child = &self.chain[0];
        let mut path = vec![&child.original];
        let mut signatures = Vec::new();
        loop {
            // A root that the peer sends proves nothing.
            let sent = self.chain[1..].iter().filter(|it| !it.original.is_self_issued());
            let all = trusted.iter().map(|it| (it, None));
            let all = all.chain(sent.map(|it| (&it.original, Some(it))));
            let named = all.filter(|(it, _)| it.subject.encoded == child.original.issuer.encoded);
            let tried = named.take(MAX_CANDIDATES).map(|(it, sent)| {
                (child.check_signature(&it.public_key.into(), self.algorithms), it, sent)
            });
            let best = tried.min_by_key(|(signature, it, sent)| {
                (signature.is_err(), sent.is_some() && it.check_dates(self.now).is_err())
            });
            let Some((signature, issuer, sent)) = best.filter(|_| path.len() < MAX_DEPTH) else {
                return CertificateError::UnknownIssuer;
            };
            signatures.push(signature);
            path.push(issuer);
            let Some(sent) = sent else { break };
            child = sent;
        }
        let mut signatures = signatures.into_iter().enumerate();
        let unsigned = signatures.find_map(|(at, it)| Some(signature_fault(&path, at, it.err()?)));
        let own = || {
            (0..path.len()).find_map(|at| Some(refusal_at(&path, at, &self.own_fault(&path, at)?)))
        };
        unsigned.or_else(own).unwrap_or_else(|| self.path_fault(&path, error))
    }

    /// The leaf's dates and usages were checked before, and those of an anchor do not count.
    fn own_fault(&self, path: &[&Certificate<'_>], at: usize) -> Option<String> {
        let certificate = path[at];
        if at > 0 && !certificate.may_issue() {
            return Some("may not sign certificates: it lacks CA:TRUE or keyCertSign".into());
        }
        if at + 1 == path.len() {
            return None;
        }
        if let Some(id) = certificate.unknown_critical_extension() {
            return Some(format!("has the unknown critical extension {id}"));
        }
        if !certificate.has_purpose(self.role) {
            let purpose = if self.role == Role::Client { "clientAuth" } else { "serverAuth" };
            return Some(format!("has an extended key usage without {purpose}"));
        }
        if let Some(limit) = certificate.path_length().filter(|it| usize::from(*it) + 1 < at) {
            return Some(format!("allows only {limit} CAs below it"));
        }
        certificate.check_dates(self.now).err().map(|error| problem(&error))
    }

    fn path_fault(
        &self,
        path: &[&Certificate<'_>],
        error: Option<&webpki::Error>,
    ) -> CertificateError {
        use webpki::Error::{MalformedDnsIdentifier, NameConstraintViolation};
        let (leaf, issuers) = (path[0], &path[1..]);
        match error {
            None => {
                refusal(leaf, "is X.509 v1 or says CA:TRUE, and its issuer has name constraints")
            }
            Some(NameConstraintViolation | MalformedDnsIdentifier) => {
                let constraining = issuers.iter().filter(|it| !it.constrained_kinds().is_empty());
                let names: Vec<_> = constraining.map(|it| quoted(it)).collect();
                let outside = format!(
                    "has a name outside of the name constraints of {}; without an alternative name \
                     of its kind, the common name counts",
                    names.join(" or ")
                );
                self.unchecked_constraint(path).unwrap_or_else(|| refusal(leaf, &outside))
            }
            Some(other) => refusal(leaf, &format!("has an invalid chain: {other}")),
        }
    }

    fn unchecked_constraint(&self, path: &[&Certificate<'_>]) -> Option<CertificateError> {
        let leaf = Certificate::parse(&self.chain[0].copy).ok()?;
        let mut used = vec![DIRECTORY_NAME];
        for (at, certificate) in [&leaf].into_iter().chain(path[1..].iter().copied()).enumerate() {
            let constrained = certificate.constrained_kinds();
            let applies = |tag| at > 0 && used.contains(tag) && constrained.contains(tag);
            if let Some((_, kind)) = UNCHECKED_NAMES.iter().find(|(tag, _)| applies(tag)) {
                let reason = format!("constrains {kind}; such constraints are not supported");
                return Some(refusal_at(path, at, &reason));
            }
            used.extend(certificate.alternative_names().ok()?.iter().map(|name| name.tag));
        }
        None
    }
}

/// `path[at]` is not signed by the next.
fn signature_fault(
    path: &[&Certificate<'_>],
    at: usize,
    error: SignatureError,
) -> CertificateError {
    let (at, reason) = match error {
        SignatureError::Algorithm => {
            (at, "is signed with an algorithm that is not accepted, such as SHA-1 or DSA")
        }
        SignatureError::IssuerKey => {
            (at + 1, "has a type of key that is not supported, or is another CA of the same name")
        }
        SignatureError::Wrong if path[at + 1].has_short_rsa_key() => {
            (at + 1, "has an RSA key of fewer than 2048 bits")
        }
        SignatureError::Wrong if at == 0 => return CertificateError::BadSignature,
        SignatureError::Wrong => {
            (at, "has a wrong signature: it is from another CA of the same name")
        }
    };
    refusal_at(path, at, reason)
}
