//! Reads Java's own format of key stores, JKS: a list of entries, and a SHA-1 of them and the
//! password. `[P]`

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::TlsError;
use super::certificate::fields;
use super::encryption::{utf16, wrong_key_password};
use super::stores::{Contents, KeyEntry, StoredKey, wrong_store_password};

pub const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

/// Tags of entries.
const PRIVATE_KEY: u32 = 1;
const TRUSTED_CERTIFICATE: u32 = 2;

/// The format hashes this text between the password and the entries.
const WHITENER: &[u8] = b"Mighty Aphrodite";

/// Without a password the store's integrity is not checked, as in Java.
pub fn read(bytes: &[u8], password: Option<&str>) -> Result<Contents, TlsError> {
    let mut reader = Reader(bytes);
    let contents = reader.entries().ok_or_else(damaged)?;
    let hashed = &bytes[..bytes.len() - reader.0.len()];
    let digest = reader.take(SHA1_OUTPUT_LEN).ok_or_else(damaged)?;
    if let Some(password) = password {
        verify_slices_are_equal(&sha1(&[&utf16(password), WHITENER, hashed]), digest)
            .map_err(|_| wrong_store_password())?;
    }
    Ok(contents)
}

/// A protected key is a salt, the key XORed with a chain of hashes, and a hash of the plain key.
pub fn decrypt_key(encrypted: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, TlsError> {
    let [info] = fields(encrypted)?;
    let [_algorithm, data] = fields(info.content)?;
    let (salt, rest) = data.content.split_first_chunk::<SHA1_OUTPUT_LEN>().ok_or_else(damaged)?;
    let (key, digest) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or_else(damaged)?;
    let password = utf16(password);
    let (mut key, mut block) = (key.to_vec(), salt.to_vec());
    for chunk in key.chunks_mut(SHA1_OUTPUT_LEN) {
        block = sha1(&[&password, &block]);
        chunk.iter_mut().zip(&block).for_each(|(byte, mask)| *byte ^= mask);
    }
    verify_slices_are_equal(&sha1(&[&password, &key]), digest).map_err(|_| wrong_key_password())?;
    Ok(PrivateKeyDer::Pkcs8(key.into()))
}

fn sha1(parts: &[&[u8]]) -> Vec<u8> {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    for part in parts {
        context.update(part);
    }
    context.finish().as_ref().to_vec()
}

fn damaged() -> TlsError {
    TlsError::new("the JKS store is damaged or incomplete")
}

/// The bytes that were not read yet.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn entries(&mut self) -> Option<Contents> {
        self.take(MAGIC.len())?;
        let version = self.u32().filter(|version| matches!(version, 1 | 2))?;
        let mut contents = Contents::default();
        for _ in 0..self.u32()? {
            let tag = self.u32()?;
            let (_alias, _created) = (self.text()?, self.take(8)?);
            match tag {
                PRIVATE_KEY => {
                    let key = StoredKey::Jks(self.bytes()?.to_vec());
                    let mut chain = Vec::new();
                    for _ in 0..self.u32()? {
                        chain.push(self.certificate(version)?);
                    }
                    contents.keys.push(KeyEntry { key, chain });
                }
                TRUSTED_CERTIFICATE => contents.trusted.push(self.certificate(version)?),
                _ => return None,
            }
        }
        Some(contents)
    }

    fn certificate(&mut self, version: u32) -> Option<CertificateDer<'static>> {
        // Java knows the type by two names, in any case; cert-manager writes the second.
        let is_x509 = |name: &[u8]| matches!(&*name.to_ascii_uppercase(), b"X.509" | b"X509");
        if version == 2 && !is_x509(self.text()?) {
            return None;
        }
        Some(self.bytes()?.to_vec().into())
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let len = u16::from_be_bytes(self.take(2)?.try_into().ok()?);
        self.take(len.into())
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let len = self.u32()?;
        self.take(len.try_into().ok()?)
    }

    fn u32(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.split_off(..len)
    }
}
