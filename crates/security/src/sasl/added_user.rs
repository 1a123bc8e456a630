//! The user of `--sasl-ssl`. It is not stored in the metadata, so a start with another password
//! replaces it, and one without the flag leaves no login behind.

use std::sync::Arc;

use super::{Credentials, DelegationToken, Jwks, ScramCredential, ScramHash};

/// The only listener that knows the user.
pub const ADDED_LISTENER: &str = "SASL_SSL";

/// The setting with USER:PASSWORD.
pub const LOGIN: &str = "ottla.sasl.ssl.login";

/// The stored credentials, and before them those of the added user.
pub struct WithAddedUser<'a> {
    pub added: &'a [(ScramHash, String, ScramCredential)],
    pub stored: &'a dyn Credentials,
}

impl Credentials for WithAddedUser<'_> {
    fn scram_user(&self, hash: ScramHash, name: &str) -> Option<ScramCredential> {
        match self.added.iter().find(|(own, user, _)| *own == hash && user == name) {
            Some((.., credential)) => Some(credential.clone()),
            None => self.stored.scram_user(hash, name),
        }
    }

    fn delegation_token(&self, hash: ScramHash, id: &str) -> Option<DelegationToken> {
        self.stored.delegation_token(hash, id)
    }

    fn jwks(&self) -> Arc<Jwks> {
        self.stored.jwks()
    }

    fn key_is_missing(&self) {
        self.stored.key_is_missing();
    }
}
