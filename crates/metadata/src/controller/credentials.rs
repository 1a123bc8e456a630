//! SCRAM credentials of users (KIP-554). `[P]`

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::messages::remove_user_scram_credential_record::RemoveUserScramCredentialRecord;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_security::credentials::from_salted_password;
use ottla_security::sasl::ScramHash;
use ottla_types::SortedMap;

use super::command::Answer;
use super::machine::{ControllerMachine, Written, check_count};
use crate::cluster::records::{MetadataRecord, level};

/// Maximum number of credentials in a cluster. A user has one for each mechanism.
pub(super) const MAX_CREDENTIALS: usize = 100_000;
/// Maximum length of a user's name, a salt and a salted password.
const MAX_FIELD_BYTES: usize = 1024;

/// A change of one credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterCredential {
    pub user: Arc<str>,
    /// Kafka's number of the mechanism.
    pub mechanism: i8,
    /// `None` deletes the credential.
    pub password: Option<SaltedPassword>,
}

/// A password as clients send it.
#[derive(Clone, PartialEq, Eq)]
pub struct SaltedPassword {
    pub iterations: i32,
    pub salt: Bytes,
    pub hashed: Bytes,
}

impl fmt::Debug for SaltedPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SaltedPassword").finish_non_exhaustive()
    }
}

fn unacceptable<T>(text: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::UnacceptableCredential, text))
}

impl ControllerMachine {
    /// Changes credentials, independently for each user. As in Kafka, a user can occur only once,
    /// even with different mechanisms; all changes of a user get the same result.
    pub(super) fn alter_credentials(
        &self,
        changes: &[AlterCredential],
    ) -> Result<Written, ApiError> {
        check_count(changes.len())?;
        let mut by_user = SortedMap::<&str, Result<MetadataRecord, ApiError>>::new();
        for change in changes {
            let result = match by_user.get(&*change.user) {
                None => self.credential_record(change),
                Some(Err(_)) => continue,
                Some(Ok(_)) => Err(ApiError::new(
                    ErrorCode::DuplicateResource,
                    "A user credential cannot be altered twice in the same request",
                )),
            };
            by_user.insert(&change.user, result);
        }
        let stored = &self.image.security.scram;
        let mut room = MAX_CREDENTIALS.saturating_sub(stored.len());
        let mut records = Vec::new();
        for (user, result) in &mut by_user {
            let Ok(record) = result else { continue };
            if let MetadataRecord::UserScramCredential(new) = record
                && !stored.contains_key(&(new.mechanism, Arc::from(*user)))
            {
                let Some(left) = room.checked_sub(1) else {
                    let text = format!("A cluster has at most {MAX_CREDENTIALS} SCRAM credentials");
                    *result = Err(ApiError::new(ErrorCode::PolicyViolation, text));
                    continue;
                };
                room = left;
            }
            records.push(record.clone());
        }
        let result = |change: &AlterCredential| match by_user.get(&*change.user) {
            Some(Err(error)) => Err(error.clone()),
            _ => Ok(()),
        };
        Ok(Written::atomic(records, Answer::Each(changes.iter().map(result).collect())))
    }

    fn credential_record(&self, change: &AlterCredential) -> Result<MetadataRecord, ApiError> {
        let AlterCredential { user, mechanism, password } = change;
        if self.image.metadata_version() < level::SCRAM {
            let text = "The current metadata.version does not support SCRAM";
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, text));
        }
        if user.is_empty() {
            return unacceptable("Username must not be empty");
        }
        let Some(hash) = ScramHash::from_id(*mechanism) else {
            let text = "Unknown SCRAM mechanism";
            return Err(ApiError::new(ErrorCode::UnsupportedSaslMechanism, text));
        };
        let Some(SaltedPassword { iterations, salt, hashed }) = password else {
            if !self.image.security.scram.contains_key(&(*mechanism, Arc::clone(user))) {
                let text = "Attempt to delete a user credential that does not exist";
                return Err(ApiError::new(ErrorCode::ResourceNotFound, text));
            }
            let (name, mechanism) = (user.into(), *mechanism);
            let record = RemoveUserScramCredentialRecord { name, mechanism, ..Default::default() };
            return Ok(record.into());
        };
        if *iterations < ScramHash::MIN_ITERATIONS {
            return unacceptable("Too few iterations");
        }
        if *iterations > ScramHash::MAX_ITERATIONS {
            return unacceptable("Too many iterations");
        }
        if hashed.is_empty() {
            return unacceptable("The salted password must not be empty");
        }
        if user.len().max(salt.len()).max(hashed.len()) > MAX_FIELD_BYTES {
            return unacceptable(format!(
                "Username, salt and salted password have at most {MAX_FIELD_BYTES} bytes each"
            ));
        }
        Ok(from_salted_password(user, hash, salt, *iterations, hashed).into())
    }
}
