//! The mechanisms of one listener, as its settings describe them.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::added_user::{ADDED_LISTENER, LOGIN, WithAddedUser};
use super::bearer::{self, Jws};
use super::jwt::{self, JWKS_URL, Jwks, JwksSource};
use super::login_modules::LoginModules;
use super::scram::Challenge;
use super::scram_keys::random_text;
use super::{
    GSSAPI, Mechanism, PACKAGE, ScramCredential, ScramHash, Settings, SettingsError, class, number,
    plain, quoted, strimzi, text, unsecured,
};
use crate::Principal;

const HANDLER: &str = "sasl.server.callback.handler.class";
const UNSECURED: &str =
    "oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";

/// What a server needs to know beyond its settings, and what can change while it runs.
pub trait Credentials {
    /// The credential of a SCRAM user.
    fn scram_user(&self, hash: ScramHash, name: &str) -> Option<ScramCredential>;

    /// A delegation token, even if it has expired. This may hash a password.
    fn delegation_token(&self, hash: ScramHash, id: &str) -> Option<DelegationToken>;

    /// The keys that were last read from [`Server::jwks_source`].
    fn jwks(&self) -> Arc<Jwks>;

    /// A token has named a key that [`Self::jwks`] lacks, so the issuer may have a new one.
    fn key_is_missing(&self);
}

/// A delegation token, as a login needs it.
#[derive(Clone, Debug)]
pub struct DelegationToken {
    /// Whom it identifies.
    pub owner: Principal,
    /// When it expires, in milliseconds since the epoch.
    pub expires_ms: i64,
    /// See [`ScramCredential::of_token`].
    pub credential: ScramCredential,
}

/// Who a client has proved to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Its principal.
    pub principal: Principal,
    /// When its token expires, in milliseconds since the epoch.
    pub expires_ms: Option<i64>,
}

impl Identity {
    pub(super) fn user(name: &str) -> Self {
        Self { principal: Principal::user(name), expires_ms: None }
    }
}

/// Why a login fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The cause, for the log. It has no secrets, but may tell whether a user exists.
    pub reason: String,
    /// Kafka's message for the client; `None` for the general one.
    pub(super) message: Option<String>,
}

impl Rejection {
    pub(super) fn because(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), message: None }
    }

    pub(super) fn told(message: impl Into<String>) -> Self {
        let message = message.into();
        Self::because(message.trim_start_matches("Authentication failed: ")).telling(message)
    }

    pub(super) fn telling(self, message: impl Into<String>) -> Self {
        Self { message: Some(message.into()), ..self }
    }

    /// The name is not logged, because it may be a password in the wrong field.
    pub(super) fn unknown_user() -> Self {
        Self::because("the user is unknown")
    }

    pub(super) fn other_authorization_id() -> Self {
        Self::told(
            "Authentication failed: Client requested an authorization id that is different from \
             username",
        )
    }

    pub(super) fn invalid_token(why: &str) -> Self {
        Self::because(format!("the token is invalid: {why}"))
            .telling(r#"{"status":"invalid_token"}"#)
    }
}

/// The mechanisms of a listener.
#[derive(Default)]
pub struct Server {
    mechanisms: Vec<Mechanism>,
    /// `connections.max.reauth.ms` of the mechanisms that have one.
    lifetimes: Vec<(Mechanism, Duration)>,
    users: Option<plain::Users>,
    /// The name and credentials of the user of `--sasl-ssl`.
    added: Vec<(ScramHash, String, ScramCredential)>,
    validator: Option<Validator>,
    warnings: Vec<String>,
}

enum Validator {
    Unsecured(unsecured::Validator),
    Jwt(jwt::Validator),
}

/// The state of a mechanism during one login.
pub(super) enum Exchange {
    Begun,
    Scram(Box<Challenge>),
    /// OAUTHBEARER has sent its error, which the client must acknowledge.
    Rejected(Rejection),
}

/// The result of a client's message, with the server's answer.
pub(super) enum Progress {
    Continue(Exchange, Vec<u8>),
    Done(Identity, Vec<u8>),
}

impl Server {
    /// Reads the settings of a listener with these `sasl.enabled.mechanisms`. `settings` looks up a
    /// key for a mechanism, which is its first argument.
    pub fn new(
        listener: &str,
        enabled: &[String],
        settings: &dyn Fn(&str, &str) -> Option<String>,
        java: Settings<'_>,
    ) -> Result<Self, SettingsError> {
        const KEY: &str = "sasl.enabled.mechanisms";
        let mut server = Self::default();
        for name in enabled {
            let settings = |key: &str| settings(name, key);
            let modules = || LoginModules::of_listener(listener, name, &settings, java);
            // Lists often keep the default beside the mechanisms that are used.
            if name == GSSAPI && enabled.len() > 1 && !modules()?.has_kerberos() {
                server.warnings.push(format!("{KEY}: {GSSAPI} is not supported and is left out"));
                continue;
            }
            let mechanism = Mechanism::from_setting(KEY, name)?;
            if !server.mechanisms.contains(&mechanism) {
                let login = text(&settings, LOGIN).filter(|_| listener == ADDED_LISTENER);
                let added_user = login.as_deref().and_then(|it| it.split_once(':'));
                server.add(mechanism, &modules()?, added_user, &settings, java)?;
            }
        }
        if server.mechanisms.is_empty() {
            return Err(SettingsError(format!("{KEY} has no supported mechanism")));
        }
        Ok(server)
    }

    fn add(
        &mut self,
        mechanism: Mechanism,
        modules: &LoginModules,
        added_user: Option<(&str, &str)>,
        settings: Settings<'_>,
        java: Settings<'_>,
    ) -> Result<(), SettingsError> {
        modules.check_classes(settings)?;
        match mechanism {
            Mechanism::Plain => {
                class(settings, HANDLER, &["plain.internals.PlainServerCallbackHandler"])?;
                if modules.is_empty() && added_user.is_none() {
                    return Err(modules.missing(mechanism));
                }
                let mut options = modules.options(mechanism).unwrap_or_default();
                if let Some((user, password)) = added_user {
                    options.insert(format!("user_{user}"), password.to_owned());
                }
                let users = plain::Users::new(&options);
                if users.is_empty() {
                    let warning = "PLAIN has no users: PlainLoginModule has no option user_NAME";
                    self.warnings.push(warning.to_owned());
                }
                self.users = Some(users);
            }
            Mechanism::Scram(hash) => {
                class(settings, HANDLER, &["scram.internals.ScramServerCallbackHandler"])?;
                if let Some((user, password)) = added_user {
                    let credential = ScramCredential::of_password(hash, password);
                    self.added.push((hash, user.to_owned(), credential));
                }
            }
            Mechanism::OAuthBearer => {
                self.validator = Some(self.validator(modules, settings, java)?)
            }
        }
        if let millis @ 1.. = number(settings, "connections.max.reauth.ms", 0_i64)? {
            self.lifetimes.push((mechanism, Duration::from_millis(millis.unsigned_abs())));
        }
        self.mechanisms.push(mechanism);
        Ok(())
    }

    fn validator(
        &mut self,
        modules: &LoginModules,
        settings: Settings<'_>,
        java: Settings<'_>,
    ) -> Result<Validator, SettingsError> {
        if text(settings, HANDLER).as_deref() == Some(strimzi::VALIDATOR) {
            let options = modules.options(Mechanism::OAuthBearer).unwrap_or_default();
            return strimzi::validator(&options, settings, java, &mut self.warnings)
                .map(Validator::Jwt);
        }
        let handlers = [
            UNSECURED,
            "oauthbearer.OAuthBearerValidatorCallbackHandler",
            "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
        ];
        let is_secured = match class(settings, HANDLER, &handlers)? {
            Some(handler) => handler != UNSECURED,
            // Kafka would ignore the keys, and let everybody in.
            None if text(settings, JWKS_URL).is_some() => {
                self.warnings.push(format!(
                    "OAUTHBEARER accepts only signed tokens, because {JWKS_URL} is set. For \
                     unsecured ones, set {HANDLER}={PACKAGE}{UNSECURED}"
                ));
                true
            }
            None => false,
        };
        let options = modules.options(Mechanism::OAuthBearer);
        if is_secured {
            return jwt::Validator::new(&options.unwrap_or_default(), settings, java)
                .map(Validator::Jwt);
        }
        let options = options.ok_or_else(|| modules.missing(Mechanism::OAuthBearer))?;
        self.warnings.push(format!(
            "OAUTHBEARER accepts unsecured tokens, so anybody can log in as any user. Outside of \
             development, set {JWKS_URL}"
        ));
        unsecured::Validator::new(&options).map(Validator::Unsecured)
    }

    /// The mechanisms that clients can choose.
    pub fn mechanisms(&self) -> &[Mechanism] {
        &self.mechanisms
    }

    /// Lines to log at the start.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Where the keys of signed tokens are, if the listener takes such tokens.
    pub fn jwks_source(&self) -> Option<&JwksSource> {
        match &self.validator {
            Some(Validator::Jwt(validator)) => Some(&validator.source),
            _ => None,
        }
    }

    /// Checks a password outside of SASL, with each mechanism that has passwords. This takes
    /// milliseconds, also for an unknown user.
    pub fn check_password(
        &self,
        user: &str,
        password: &str,
        credentials: &dyn Credentials,
    ) -> Result<Identity, Rejection> {
        let credentials = WithAddedUser { added: &self.added, stored: credentials };
        let mut result = match &self.users {
            Some(users) => users.check(user, password.as_bytes()),
            None => Err(Rejection::unknown_user()),
        };
        for hash in ScramHash::ALL {
            if result.is_ok() || !self.mechanisms.contains(&Mechanism::Scram(hash)) {
                continue;
            }
            match credentials.scram_user(hash, user) {
                Some(known) if known.has_password(hash, password) => {
                    result = Ok(Identity::user(user))
                }
                Some(_) => {
                    let reason = format!("wrong password for user {}", quoted(user));
                    result = Err(Rejection::because(reason));
                }
                None => drop(ScramCredential::of_password(hash, password)),
            }
        }
        result
    }

    /// Checks a bearer token.
    pub fn check_token(
        &self,
        token: &str,
        credentials: &dyn Credentials,
        now_ms: i64,
    ) -> Result<Identity, Rejection> {
        let token = Jws::parse(token).ok_or_else(|| Rejection::invalid_token("it is not a JWT"))?;
        match &self.validator {
            None => Err(Rejection::because("OAUTHBEARER is not enabled")),
            Some(Validator::Unsecured(validator)) => validator.validate(&token, now_ms),
            Some(Validator::Jwt(validator)) => validator
                .validate(&token, credentials, now_ms)
                .map_err(|why| Rejection::invalid_token(&why)),
        }
    }

    /// The time after which clients of a mechanism must log in again.
    pub(super) fn lifetime(&self, mechanism: Mechanism) -> Option<Duration> {
        self.lifetimes.iter().find(|(own, _)| *own == mechanism).map(|(_, lifetime)| *lifetime)
    }

    /// Processes a client's message.
    pub(super) fn receive(
        &self,
        mechanism: Mechanism,
        exchange: Exchange,
        message: &[u8],
        credentials: &dyn Credentials,
        now_ms: i64,
    ) -> Result<Progress, Rejection> {
        match (exchange, mechanism) {
            (Exchange::Begun, Mechanism::Plain) => {
                let users = self.users.as_ref().ok_or_else(Rejection::unknown_user)?;
                Ok(Progress::Done(users.receive(message)?, Vec::new()))
            }
            (Exchange::Begun, Mechanism::Scram(hash)) => {
                let credentials = &WithAddedUser { added: &self.added, stored: credentials };
                let (challenge, reply) =
                    Challenge::new(hash, message, &random_text(), credentials, now_ms)?;
                Ok(Progress::Continue(Exchange::Scram(Box::new(challenge)), reply))
            }
            (Exchange::Scram(challenge), _) => {
                challenge.finish(message).map(|(identity, reply)| Progress::Done(identity, reply))
            }
            (Exchange::Begun, Mechanism::OAuthBearer) => self.bearer(message, credentials, now_ms),
            (Exchange::Rejected(rejection), _) if message == bearer::SEPARATOR.as_bytes() => {
                Err(rejection)
            }
            (Exchange::Rejected(rejection), _) => Err(Rejection::because(rejection.reason)),
        }
    }

    fn bearer(
        &self,
        message: &[u8],
        credentials: &dyn Credentials,
        now_ms: i64,
    ) -> Result<Progress, Rejection> {
        let malformed = || Rejection::because("the OAUTHBEARER message is malformed");
        let (authorization_id, token) = bearer::parse_message(message).ok_or_else(malformed)?;
        let identity = match self.check_token(token, credentials, now_ms) {
            Ok(identity) => identity,
            Err(rejection) => {
                let error = rejection.message.clone().unwrap_or_default().into_bytes();
                return Ok(Progress::Continue(Exchange::Rejected(rejection), error));
            }
        };
        let name = &identity.principal.name;
        match authorization_id {
            Some(id) if id != name.as_str() => {
                Err(Rejection::other_authorization_id().telling(format!(
                    "Authentication failed: Client requested an authorization id ({id}) that is \
                     different from the token's principal name ({name})"
                )))
            }
            _ => Ok(Progress::Done(identity, Vec::new())),
        }
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("mechanisms", &self.mechanisms).finish_non_exhaustive()
    }
}
