//! The keys of SCRAM (RFC 5802) and of delegation tokens.

use std::fmt;
use std::num::NonZeroU32;

use aws_lc_rs::{constant_time, digest, hmac, pbkdf2, rand};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

/// The hash function of a SCRAM mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScramHash {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

impl ScramHash {
    /// Both, in the order of their ids.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];
    /// Minimum number of iterations of a credential.
    pub const MIN_ITERATIONS: i32 = 4096;
    /// Maximum number of iterations of a credential.
    pub const MAX_ITERATIONS: i32 = 16384;

    /// The mechanism with this number in requests and records.
    pub fn from_id(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|hash| hash.id() == id)
    }

    /// Its number in requests and records.
    pub fn id(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// The mechanism with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|hash| hash.name() == name)
    }

    /// The name of the mechanism, such as `SCRAM-SHA-256`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Hashes a password, which takes milliseconds. As in Kafka, it is not normalized by SASLprep.
    pub fn salted_password(self, password: &[u8], salt: &[u8], iterations: i32) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let iterations = u32::try_from(iterations).ok().and_then(NonZeroU32::new);
        let mut salted = vec![0; self.digest().output_len()];
        pbkdf2::derive(
            algorithm,
            iterations.unwrap_or(NonZeroU32::MIN),
            salt,
            password,
            &mut salted,
        );
        salted
    }

    /// The key with which a server checks the proof of a client.
    pub fn stored_key(self, salted_password: &[u8]) -> Vec<u8> {
        self.hash(&self.client_key(salted_password))
    }

    /// The key with which a server proves that it knows the credential.
    pub fn server_key(self, salted_password: &[u8]) -> Vec<u8> {
        self.hmac(salted_password, b"Server Key")
    }

    pub(super) fn client_key(self, salted_password: &[u8]) -> Vec<u8> {
        self.hmac(salted_password, b"Client Key")
    }

    pub(super) fn hash(self, bytes: &[u8]) -> Vec<u8> {
        digest::digest(self.digest(), bytes).as_ref().to_vec()
    }

    pub(super) fn hmac(self, key: &[u8], bytes: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), bytes).as_ref().to_vec()
    }

    fn digest(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        }
    }
}

/// What a server knows about the password of a SCRAM user.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    /// The salt of the password.
    pub salt: Vec<u8>,
    /// See [`ScramHash::stored_key`].
    pub stored_key: Vec<u8>,
    /// See [`ScramHash::server_key`].
    pub server_key: Vec<u8>,
    /// The number of iterations with which the password was hashed.
    pub iterations: i32,
}

impl ScramCredential {
    /// Hashes a password with a random salt and the minimum number of iterations.
    pub fn of_password(hash: ScramHash, password: &str) -> Self {
        let (salt, iterations) = (random_salt(), ScramHash::MIN_ITERATIONS);
        let salted = hash.salted_password(password.as_bytes(), &salt, iterations);
        let (stored_key, server_key) = (hash.stored_key(&salted), hash.server_key(&salted));
        Self { salt, stored_key, server_key, iterations }
    }

    /// The credential of a delegation token, whose password is its HMAC in base64.
    pub fn of_token(hash: ScramHash, secret_key: &str, token_id: &str) -> Self {
        Self::of_password(hash, &STANDARD.encode(token_hmac(secret_key, token_id)))
    }

    /// True if it was made from this password. This takes milliseconds.
    pub fn has_password(&self, hash: ScramHash, password: &str) -> bool {
        let salted = hash.salted_password(password.as_bytes(), &self.salt, self.iterations);
        secrets_equal(&hash.stored_key(&salted), &self.stored_key)
    }
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential").finish_non_exhaustive()
    }
}

/// A new salt. It is printable, as Kafka's are.
pub fn random_salt() -> Vec<u8> {
    random_text().into_bytes()
}

/// 144 random bits as letters, digits, `-` and `_`.
pub(super) fn random_text() -> String {
    let mut bytes = [0; 18];
    rand::fill(&mut bytes).expect("AWS-LC aborts the process if it has no entropy");
    URL_SAFE_NO_PAD.encode(bytes)
}

/// The HMAC of a delegation token, given `delegation.token.secret.key`.
pub fn token_hmac(secret_key: &str, token_id: &str) -> Vec<u8> {
    ScramHash::Sha512.hmac(secret_key.as_bytes(), token_id.as_bytes())
}

/// Compares secrets in a time that depends only on their lengths.
pub fn secrets_equal(a: &[u8], b: &[u8]) -> bool {
    constant_time::verify_slices_are_equal(a, b).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_those_of_the_example_in_rfc_7677() {
        let (hash, salt) =
            (ScramHash::Sha256, STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap());
        let salted = hash.salted_password(b"pencil", &salt, 4096);
        let stored = STANDARD.encode(hash.stored_key(&salted));
        assert_eq!(stored, "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=");
        let server = STANDARD.encode(hash.server_key(&salted));
        assert_eq!(server, "wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=");
    }

    #[test]
    fn the_hmac_of_a_token_is_that_of_rfc_4231() {
        let hmac = token_hmac("Jefe", "what do ya want for nothing?");
        assert_eq!((hmac.len(), &hmac[..4]), (64, &[0x16, 0x4b, 0x7a, 0x7b][..]));
    }

    #[test]
    fn passwords_are_not_normalized() {
        // SASLprep would remove the soft hyphen.
        let credential = ScramCredential::of_password(ScramHash::Sha512, "I\u{ad}X");
        assert!(credential.has_password(ScramHash::Sha512, "I\u{ad}X"));
        assert!(!credential.has_password(ScramHash::Sha512, "IX"));
    }

    // CVE-2021-38153: every comparison of secrets uses this function.
    #[test]
    fn secrets_are_equal_only_in_full() {
        assert!(secrets_equal(b"secret", b"secret"));
        for other in [&b""[..], b"secre", b"secrets", b"Secret", b"secreT"] {
            assert!(!secrets_equal(b"secret", other));
        }
    }
}
