//! Builds the SCRAM credentials that a client sends to set the password of a user.

use ottla_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use ottla_security::sasl::{ScramHash, random_salt};

/// A credential with a new salt.
pub fn scram_upsertion(
    user: &str,
    hash: ScramHash,
    password: &str,
    iterations: i32,
) -> ScramCredentialUpsertion {
    let salt = random_salt();
    ScramCredentialUpsertion {
        name: user.into(),
        mechanism: hash.id(),
        iterations,
        salted_password: hash.salted_password(password.as_bytes(), &salt, iterations).into(),
        salt: salt.into(),
        ..Default::default()
    }
}
