//! Decrypts what a password protects in PKCS#8 keys and PKCS12 stores. `[P]`

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt as _, KeyInit, KeyIvInit as _};
use pkcs8::pkcs5::pbes2;
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};
use rustls::pki_types::PrivateKeyDer;
use x509_cert::der::asn1::{AnyRef, ObjectIdentifier};
use x509_cert::der::{Decode as _, Encode as _};
use x509_cert::spki::AlgorithmIdentifierOwned;

use super::TlsError;

/// Maximum number of rounds of a key derivation, as in Java.
const MAX_ITERATIONS: i64 = 5_000_000;

/// A password as JKS and PKCS12 hash it: UTF-16, big-endian.
pub fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// The input of PKCS12's key derivation.
pub fn terminated_utf16(password: &str) -> Vec<u8> {
    [utf16(password), vec![0, 0]].concat()
}

pub fn check_iterations(count: impl Into<i64>) -> Result<(), TlsError> {
    if (1..=MAX_ITERATIONS).contains(&count.into()) {
        return Ok(());
    }
    Err(TlsError::new(format!("the key derivation must have 1 to {MAX_ITERATIONS} rounds")))
}

pub fn wrong_key_password() -> TlsError {
    TlsError::new("the password of the private key is wrong; check ssl.key.password")
}

/// Decrypts an EncryptedPrivateKeyInfo.
pub fn decrypt_key(encrypted: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, TlsError> {
    let info = EncryptedPrivateKeyInfo::from_der(encrypted)?;
    let plain = decrypt(&info.encryption_algorithm, info.encrypted_data.as_bytes(), password)?;
    // One wrong password in 256 gives a valid padding.
    let plain = plain.filter(|plain| AnyRef::from_der(plain).is_ok());
    Ok(PrivateKeyDer::Pkcs8(plain.ok_or_else(wrong_key_password)?.into()))
}

/// `None` if the password is wrong.
pub fn decrypt(
    algorithm: &AlgorithmIdentifierOwned,
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, TlsError> {
    let parameters = algorithm.parameters.to_der()?;
    match algorithm.oid {
        pbes2::PBES2_OID => {
            let parameters =
                pbes2::Parameters::from_der(&parameters).map_err(|_| unsupported(algorithm.oid))?;
            // Java has no scrypt either, whose parameters can ask for any amount of memory.
            let derivation = parameters.kdf.pbkdf2().ok_or_else(|| unsupported(algorithm.oid))?;
            check_iterations(derivation.iteration_count)?;
            Ok(parameters.decrypt(password, data).ok())
        }
        pkcs12::PKCS_12_PBE_WITH_SHAAND3_KEY_TRIPLE_DES_CBC => {
            decrypt_legacy::<des::TdesEde3>(&parameters, 24, data, password)
        }
        pkcs12::PKCS_12_PBEWITH_SHAAND40_BIT_RC2_CBC => {
            decrypt_legacy::<rc2::Rc2>(&parameters, 5, data, password)
        }
        pkcs12::PKCS_12_PBE_WITH_SHAAND128_BIT_RC2_CBC => {
            decrypt_legacy::<rc2::Rc2>(&parameters, 16, data, password)
        }
        other => Err(unsupported(other)),
    }
}

/// The schemes of RFC 7292, appendix C.
fn decrypt_legacy<C: KeyInit + BlockCipherDecrypt>(
    parameters: &[u8],
    key_len: usize,
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, TlsError> {
    let Pkcs12PbeParams { salt, iterations } = Pkcs12PbeParams::from_der(parameters)?;
    check_iterations(iterations)?;
    let password = terminated_utf16(password);
    let derive = |purpose, len| {
        derive_key::<sha1::Sha1>(&password, salt.as_bytes(), purpose, iterations, len)
    };
    let (key, iv) = (derive(Pkcs12KeyType::EncryptionKey, key_len)?, derive(Pkcs12KeyType::Iv, 8)?);
    let cipher = cbc::Decryptor::<C>::new_from_slices(&key, &iv).ok();
    Ok(cipher.and_then(|cipher| cipher.decrypt_padded_vec::<Pkcs7>(data).ok()))
}

fn unsupported(algorithm: ObjectIdentifier) -> TlsError {
    TlsError::new(format!(
        "this encryption ({algorithm}) is not supported; use PBKDF2 with AES, or PBE-SHA1-3DES"
    ))
}
