//! Reads keys and certificates in PEM. Line breaks may be blanks, as they are in a setting. `[P]`

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::TlsError;
use super::stores::StoredKey;

pub const BEGIN: &str = "-----BEGIN";
const END: &str = "-----END";
const DASHES: &str = "-----";

/// At least one certificate, in the order of the text.
pub fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let mut found = Vec::new();
    for (label, body) in blocks(text)? {
        if matches!(&*label, "CERTIFICATE" | "X509 CERTIFICATE") {
            found.push(decode(body)?.into());
        }
    }
    if found.is_empty() {
        return Err(TlsError::new("there is no PEM block CERTIFICATE"));
    }
    Ok(found)
}

pub fn has_key(text: &str) -> bool {
    text.contains("PRIVATE KEY")
}

/// The only private key.
pub fn key(text: &str) -> Result<StoredKey, TlsError> {
    let mut blocks = blocks(text)?;
    blocks.retain(|(label, _)| label.ends_with("PRIVATE KEY"));
    let [(label, body)] = &blocks[..] else {
        let count = blocks.len();
        return Err(TlsError::new(format!("expected one PEM block PRIVATE KEY, found {count}")));
    };
    let has_headers = body.contains(':');
    Ok(match &**label {
        "ENCRYPTED PRIVATE KEY" => StoredKey::Pkcs8(decode(body)?),
        "PRIVATE KEY" => StoredKey::Plain(PrivateKeyDer::Pkcs8(decode(body)?.into())),
        "RSA PRIVATE KEY" if !has_headers => {
            StoredKey::Plain(PrivateKeyDer::Pkcs1(decode(body)?.into()))
        }
        "EC PRIVATE KEY" if !has_headers => {
            StoredKey::Plain(PrivateKeyDer::Sec1(decode(body)?.into()))
        }
        _ => return Err(TlsError::new("the key is not PKCS#8; convert it: openssl pkcs8 -topk8")),
    })
}

/// Labels and bodies. Text between the blocks is ignored.
fn blocks(text: &str) -> Result<Vec<(String, &str)>, TlsError> {
    let mut blocks = Vec::new();
    for block in text.split(BEGIN).skip(1) {
        let parts = block.split_once(END).and_then(|(inside, _)| inside.split_once(DASHES));
        let (label, body) = parts.ok_or_else(|| TlsError::new("a PEM block has no END line"))?;
        blocks.push((label.split_ascii_whitespace().collect::<Vec<_>>().join(" "), body));
    }
    Ok(blocks)
}

fn decode(body: &str) -> Result<Vec<u8>, TlsError> {
    let compact: String = body.split_ascii_whitespace().collect();
    STANDARD.decode(compact).map_err(|_| TlsError::new("a PEM block is not valid base64"))
}
