//! Delegation tokens (KIP-48, KIP-373): creating, renewing and removing them. `[P]`
//!
//! A token's password is the HMAC of its id. It is not stored: each node derives it from
//! `delegation.token.secret.key`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_config::{Config, keys};
use ottla_protocol::messages::delegation_token_record::DelegationTokenRecord;
use ottla_protocol::messages::remove_delegation_token_record::RemoveDelegationTokenRecord;
use ottla_protocol::{ApiError, ErrorCode, Str};
use ottla_security::sasl::{secrets_equal, token_hmac};
use ottla_types::{SortedMap, uuid_text};

use super::command::Answer;
use super::machine::{ControllerMachine, Written};
use crate::cluster::records::{MetadataRecord, level};
use crate::cluster::{Change, SharedMap};
use crate::replicated::Now;

/// Maximum number of tokens in a cluster.
pub(super) const MAX_TOKENS: usize = 20_000;
/// Any user can create tokens, and one must not keep all others from it.
pub(super) const MAX_TOKENS_OF_REQUESTER: usize = 5_000;
/// Maximum length of a token's owner, requester and renewers together.
pub const MAX_PRINCIPAL_BYTES: usize = 4096;
/// Maximum number of expired tokens that are removed in one batch.
const REMOVALS_PER_BATCH: usize = 1000;

/// The `delegation.token.*` settings.
#[derive(Clone, Default)]
pub struct TokenSettings {
    /// `None` disables tokens.
    pub secret_key: Option<String>,
    pub max_lifetime_ms: i64,
    /// How long a token is valid after it was created or renewed.
    pub expiry_time_ms: i64,
    pub check_interval: Duration,
}

impl TokenSettings {
    pub fn read(config: &Config) -> Self {
        Self {
            secret_key: config.get(keys::DELEGATION_TOKEN_SECRET_KEY).filter(|key| !key.is_empty()),
            max_lifetime_ms: config.get(keys::DELEGATION_TOKEN_MAX_LIFETIME_MS),
            expiry_time_ms: config.get(keys::DELEGATION_TOKEN_EXPIRY_TIME_MS),
            check_interval: config.millis(keys::DELEGATION_TOKEN_EXPIRY_CHECK_INTERVAL_MS),
        }
    }

    /// A token's password; empty if tokens are disabled.
    pub fn hmac(&self, token_id: &str) -> Hmac {
        let hmac = self.secret_key.as_ref().map(|key| token_hmac(key, token_id));
        Hmac(hmac.unwrap_or_default().into())
    }
}

impl fmt::Debug for TokenSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenSettings").finish_non_exhaustive()
    }
}

/// The password of a token.
#[derive(Clone)]
pub struct Hmac(pub Bytes);

impl PartialEq for Hmac {
    fn eq(&self, other: &Self) -> bool {
        secrets_equal(&self.0, &other.0)
    }
}

impl fmt::Debug for Hmac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hmac([hidden])")
    }
}

/// What a client wants of a token. Principals are written as `User:alice`, and periods that are not
/// positive stand for the settings.
#[derive(Clone, Debug, PartialEq)]
pub enum TokenChange {
    Create {
        owner: Str,
        renewers: Vec<Str>,
        max_lifetime_ms: i64,
    },
    Renew {
        hmac: Hmac,
        period_ms: i64,
    },
    /// Ends the token after the period, or at once if that is negative.
    Expire {
        hmac: Hmac,
        period_ms: i64,
    },
}

type Token = Arc<DelegationTokenRecord>;

/// What only the active controller knows of tokens.
#[derive(Debug, Default)]
pub(super) struct Tokens {
    /// When expired tokens are removed; `None` while this node is not active.
    next_check: Option<Duration>,
    /// Requests name a token by its password, and deriving all of them for each is too slow.
    hmacs: SortedMap<Arc<str>, Hmac>,
    /// The tokens of `hmacs`.
    known: SharedMap<Arc<str>, Token>,
}

fn has_expired(token: &DelegationTokenRecord, now: i64) -> bool {
    token.expiration_timestamp.min(token.max_timestamp) < now
}

fn removal(token: &DelegationTokenRecord) -> MetadataRecord {
    RemoveDelegationTokenRecord { token_id: token.token_id.clone(), ..Default::default() }.into()
}

/// The end of the period that a client asks for, within the limit.
fn end(now: i64, asked_ms: i64, limit_ms: i64) -> i64 {
    now.saturating_add(if asked_ms > 0 { asked_ms.min(limit_ms) } else { limit_ms })
}

impl ControllerMachine {
    /// Answers with the token as it is afterwards.
    pub(super) fn change_token(
        &mut self,
        now: Now,
        requester: Str,
        change: TokenChange,
    ) -> Result<Written, ApiError> {
        if self.options.tokens.secret_key.is_none() {
            return Err(ErrorCode::DelegationTokenAuthDisabled.into());
        }
        if self.image.metadata_version() < level::DELEGATION_TOKENS {
            return Err(ErrorCode::UnsupportedVersion.into());
        }
        let (now, expiry_time_ms) = (now.wall.0, self.options.tokens.expiry_time_ms);
        let expired = || ApiError::from(ErrorCode::DelegationTokenExpired);
        let mut records = Vec::new();
        let (mut token, expiry) = match change {
            TokenChange::Create { owner, renewers, max_lifetime_ms } => {
                records = self.make_room(now, &requester)?;
                let token = DelegationTokenRecord {
                    owner,
                    requester,
                    renewers,
                    issue_timestamp: now,
                    max_timestamp: end(now, max_lifetime_ms, self.options.tokens.max_lifetime_ms),
                    token_id: uuid_text(self.random.uuid()).into(),
                    ..Default::default()
                };
                (token, now.saturating_add(expiry_time_ms))
            }
            TokenChange::Renew { hmac, period_ms } => {
                let token = self.find_token(&hmac)?;
                if has_expired(&token, now) {
                    return Err(expired());
                }
                check_renewer(&token, &requester)?;
                (token, end(now, period_ms, expiry_time_ms))
            }
            TokenChange::Expire { hmac, period_ms } => {
                let mut token = self.find_token(&hmac)?;
                check_renewer(&token, &requester)?;
                if period_ms < 0 {
                    token.expiration_timestamp = now;
                    return Ok(Written::atomic(vec![removal(&token)], Answer::Token(token.into())));
                }
                if has_expired(&token, now) {
                    return Err(expired());
                }
                (token, now.saturating_add(period_ms))
            }
        };
        token.expiration_timestamp = expiry.min(token.max_timestamp);
        records.push(token.clone().into());
        Ok(Written::atomic(records, Answer::Token(token.into())))
    }

    /// Checks the limits, for which expired tokens do not count. In a full cluster, returns the
    /// records that remove those.
    fn make_room(&self, now: i64, requester: &Str) -> Result<Vec<MetadataRecord>, ApiError> {
        let all = &self.image.security.delegation_tokens;
        let valid = || all.values().filter(|token| !has_expired(token, now));
        let own = valid().filter(|token| token.requester == *requester).count();
        if own >= MAX_TOKENS_OF_REQUESTER || valid().count() >= MAX_TOKENS {
            let text = format!(
                "A cluster has at most {MAX_TOKENS} delegation tokens, and \
                 {MAX_TOKENS_OF_REQUESTER} of one requester"
            );
            return Err(ApiError::new(ErrorCode::PolicyViolation, text));
        }
        Ok(if all.len() >= MAX_TOKENS { self.removals(now) } else { Vec::new() })
    }

    fn find_token(&mut self, wanted: &Hmac) -> Result<DelegationTokenRecord, ApiError> {
        let all = &self.image.security.delegation_tokens;
        let Tokens { hmacs, known, .. } = &mut self.tokens;
        for change in all.changes_since(known) {
            match change {
                Change::Added(id, _) => hmacs.insert(Arc::clone(id), self.options.tokens.hmac(id)),
                Change::Removed(id, _) => hmacs.remove(id),
                Change::Changed(..) => None,
            };
        }
        known.clone_from(all);
        let found = hmacs.iter().find(|(_, hmac)| *hmac == wanted).and_then(|(id, _)| all.get(id));
        let found = found.map(|token| DelegationTokenRecord::clone(token));
        found.ok_or_else(|| ApiError::from(ErrorCode::DelegationTokenNotFound))
    }

    fn removals(&self, now: i64) -> Vec<MetadataRecord> {
        let all = self.image.security.delegation_tokens.values();
        let expired = all.filter(|token| has_expired(token, now));
        expired.take(REMOVALS_PER_BATCH).map(|token| removal(token)).collect()
    }

    /// Makes the first check for expired tokens due at once: controllers may change more often than
    /// the interval passes.
    pub(super) fn activate_tokens(&mut self, now: Now) {
        self.tokens.next_check = Some(now.monotonic);
    }

    pub(super) fn tokens_deadline(&self) -> Option<Duration> {
        self.tokens.next_check.filter(|_| !self.image.security.delegation_tokens.is_empty())
    }

    /// Removes expired tokens, if that is due.
    pub(super) fn remove_expired_tokens(&mut self, now: Now) -> Vec<MetadataRecord> {
        if self.tokens_deadline().is_none_or(|due| now.monotonic < due) {
            return Vec::new();
        }
        let records = self.removals(now.wall.0);
        if records.len() < REMOVALS_PER_BATCH {
            let interval = self.options.tokens.check_interval.max(Duration::from_millis(1));
            self.tokens.next_check = Some(now.monotonic.saturating_add(interval));
        }
        records
    }
}

fn check_renewer(token: &DelegationTokenRecord, principal: &Str) -> Result<(), ApiError> {
    if token.owner == *principal || token.renewers.contains(principal) {
        return Ok(());
    }
    Err(ErrorCode::DelegationTokenOwnerMismatch.into())
}
