//! The causes of failed handshakes, in words that tell what to change. `[P]`

use std::io;
use std::time::Duration;

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible};
use x509_cert::der::DateTime;

/// The cause of a failed handshake, as one line.
pub fn explain(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => format!("the peer's certificate {}", problem(error)),
        Error::NoCertificatesPresented => {
            "the peer sent no certificate; it has none, or none from a CA of the truststore".into()
        }
        Error::InvalidMessage(
            InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
        ) => "the peer sent plain text instead of TLS; check security.protocol".into(),
        Error::AlertReceived(alert) => explain_alert(*alert),
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            "no cipher suite in common; check ssl.cipher.suites".into()
        }
        Error::PeerIncompatible(
            PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::SignatureAlgorithmsExtensionRequired
            | PeerIncompatible::ServerDoesNotSupportTls12Or13
            | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig,
        ) => "no TLS version in common; check ssl.enabled.protocols".into(),
        other => other.to_string(),
    }
}

/// As [`explain`], for the error of a stream.
pub fn explain_io(error: &io::Error) -> String {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    inner.map_or_else(|| error.to_string(), explain)
}

fn explain_alert(alert: AlertDescription) -> String {
    let cause = match alert {
        AlertDescription::CertificateRequired => "the peer requires a certificate that it trusts",
        AlertDescription::CertificateExpired => "the peer finds our certificate expired",
        AlertDescription::UnknownCA => "the peer does not trust the issuer of our certificate",
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::DecryptError => "the peer does not accept our certificate",
        AlertDescription::ProtocolVersion => "no TLS version in common",
        _ => "the peer ended the handshake",
    };
    format!("{cause} (alert {alert:?})")
}

/// Continues "the certificate".
pub fn problem(error: &CertificateError) -> String {
    match error {
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("expired at {}", date(*not_after))
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("is not valid before {}", date(*not_before))
        }
        CertificateError::UnknownIssuer => "is not signed by a CA of the truststore".into(),
        CertificateError::BadSignature => {
            "has a wrong signature: it is from another CA of the same name, or the peer has \
             another key"
                .into()
        }
        CertificateError::InvalidPurpose => {
            "has a key usage that does not allow its role (clientAuth or serverAuth)".into()
        }
        CertificateError::NotValidForNameContext { expected, presented } => format!(
            "is for {presented:?}, not for the host name {}; an address must be among its \
             alternative names",
            expected.to_str()
        ),
        CertificateError::BadEncoding => "is malformed".into(),
        CertificateError::Other(other) => other.0.to_string(),
        other => format!("is invalid: {other}"),
    }
}

fn date(time: UnixTime) -> String {
    let date = DateTime::from_unix_duration(Duration::from_secs(time.as_secs()));
    date.map_or_else(|_| time.as_secs().to_string(), |date| date.to_string())
}
