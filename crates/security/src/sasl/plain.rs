//! The mechanism PLAIN (RFC 4616). `[P]`

use super::login_modules::Options;
use super::server::{Identity, Rejection};
use super::{ScramHash, quoted, secrets_equal};
use ottla_types::SortedMap;

/// The users of a listener, with digests of their passwords: comparing those takes the same time
/// whatever the length of a password.
pub struct Users(SortedMap<String, Vec<u8>>);

impl Users {
    /// Those with an option `user_NAME="PASSWORD"`.
    pub fn new(options: &Options) -> Self {
        let user = |(key, password): (&String, &String)| {
            Some((key.strip_prefix("user_")?.to_owned(), digest(password.as_bytes())))
        };
        Self(options.iter().filter_map(user).collect())
    }

    /// True if nobody can log in.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Checks the only message of a client.
    pub fn receive(&self, message: &[u8]) -> Result<Identity, Rejection> {
        let parts: Vec<_> = message.split(|byte| *byte == 0).take(4).collect();
        let [authorization_id, user, password] = parts[..] else {
            let count = parts.len();
            return Err(Rejection::told(format!(
                "Invalid SASL/PLAIN response: expected 3 tokens, got {count}"
            )));
        };
        let identity = self.check(&String::from_utf8_lossy(user), password)?;
        if !authorization_id.is_empty() && authorization_id != user {
            return Err(Rejection::other_authorization_id());
        }
        Ok(identity)
    }

    /// Checks the password of a user.
    pub fn check(&self, user: &str, password: &[u8]) -> Result<Identity, Rejection> {
        if user.is_empty() {
            return Err(Rejection::told("Authentication failed: username not specified"));
        }
        if password.is_empty() {
            return Err(Rejection::told("Authentication failed: password not specified"));
        }
        let given = digest(password);
        let rejection = match self.0.get(user) {
            Some(known) if secrets_equal(known, &given) => return Ok(Identity::user(user)),
            Some(_) => Rejection::because(format!("wrong password for user {}", quoted(user))),
            None => Rejection::unknown_user(),
        };
        Err(rejection.telling("Authentication failed: Invalid username or password"))
    }
}

fn digest(password: &[u8]) -> Vec<u8> {
    ScramHash::Sha256.hash(password)
}

/// The only message of a client.
pub fn message(user: &str, password: &str) -> Vec<u8> {
    format!("\0{user}\0{password}").into_bytes()
}
