//! The client's side of a login, for tools and for connections between nodes.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use super::login_modules::LoginModules;
use super::scram::{self, Attempt, TOKEN_EXTENSION};
use super::scram_keys::random_text;
use super::token_source::{self, TokenRequest, TokenSource};
use super::{
    GSSAPI, LoginError, Mechanism, ScramHash, Settings, SettingsError, bearer, class, is_true,
    plain, quoted, strimzi, text,
};

/// The mechanism and secrets of a client. Its clones share the hashed password and the token.
#[derive(Clone)]
pub struct ClientLogin(Secret);

#[derive(Clone)]
enum Secret {
    /// The whole message.
    Plain(Arc<[u8]>),
    Scram(Arc<ScramUser>),
    Bearer(Arc<TokenSource>),
    OwnTokens(Arc<MakeToken>),
}

/// Makes a bearer token for a time in milliseconds since the epoch.
type MakeToken = dyn Fn(i64) -> String + Send + Sync;

struct ScramUser {
    hash: ScramHash,
    name: String,
    password: String,
    is_token: bool,
    last: Mutex<Option<SaltedPassword>>,
}

struct SaltedPassword {
    salt: Vec<u8>,
    iterations: i32,
    bytes: Vec<u8>,
}

impl ScramUser {
    /// Hashes the password, unless the last login has done so.
    fn salted_password(&self, salt: &[u8], iterations: i32) -> Vec<u8> {
        let last = || self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(last) = &*last()
            && (last.salt.as_slice(), last.iterations) == (salt, iterations)
        {
            return last.bytes.clone();
        }
        let bytes = self.hash.salted_password(self.password.as_bytes(), salt, iterations);
        *last() = Some(SaltedPassword { salt: salt.to_vec(), iterations, bytes: bytes.clone() });
        bytes
    }
}

impl ClientLogin {
    /// Reads Kafka's client settings, and without `sasl.jaas.config` the section `KafkaClient` of the
    /// JAAS file. `java` looks up system properties.
    pub fn for_client(settings: Settings<'_>, java: Settings<'_>) -> Result<Self, SettingsError> {
        let name = text(settings, "sasl.mechanism");
        let mechanism =
            Mechanism::from_setting("sasl.mechanism", name.as_deref().unwrap_or(GSSAPI))?;
        Self::new(mechanism, &LoginModules::of_client(settings, java)?, settings, java, false)
    }

    /// A login with OAUTHBEARER whose tokens the client signs by itself.
    pub fn with_own_tokens(make: Arc<MakeToken>) -> Self {
        Self(Secret::OwnTokens(make))
    }

    /// The login of a node at `listener` of other nodes. `settings` are those of that listener and
    /// mechanism; without `sasl.jaas.config`, the listener's section of the JAAS file counts.
    pub fn for_node(
        listener: &str,
        mechanism: &str,
        settings: Settings<'_>,
        java: Settings<'_>,
    ) -> Result<Self, SettingsError> {
        let known = Mechanism::from_setting("the mechanism between nodes", mechanism)?;
        Self::new(
            known,
            &LoginModules::of_listener(listener, mechanism, settings, java)?,
            settings,
            java,
            true,
        )
    }

    fn new(
        mechanism: Mechanism,
        modules: &LoginModules,
        settings: Settings<'_>,
        java: Settings<'_>,
        is_node: bool,
    ) -> Result<Self, SettingsError> {
        modules.check_classes(settings)?;
        let handlers = [
            "authenticator.SaslClientCallbackHandler",
            "oauthbearer.internals.OAuthBearerSaslClientCallbackHandler",
        ];
        class(settings, "sasl.client.callback.handler.class", &handlers)?;
        let mut options = modules.options(mechanism);
        if mechanism == Mechanism::OAuthBearer {
            let options = options.unwrap_or_default();
            let source = match text(settings, token_source::HANDLER).as_deref() {
                Some(strimzi::LOGIN) => strimzi::token_source(&options, settings, java, is_node)?,
                _ => TokenSource::new(&options, settings, java)?,
            };
            return Ok(Self(Secret::Bearer(Arc::new(source))));
        }
        class(settings, "sasl.login.callback.handler.class", &[])?;
        // In Java, both modules give their user to both mechanisms.
        for other in [Mechanism::Plain, Mechanism::Scram(ScramHash::Sha256)] {
            if options.as_ref().is_none_or(|options| !options.contains_key("username")) {
                options = modules.options(other).or(options);
            }
        }
        let options = options.ok_or_else(|| modules.missing(mechanism))?;
        let option = |key: &str| options.get(key).cloned();
        let (Some(name), Some(password)) = (option("username"), option("password")) else {
            return Err(SettingsError(format!(
                "a login with {mechanism} needs the JAAS options username and password"
            )));
        };
        Ok(Self(match mechanism {
            Mechanism::Scram(hash) => {
                let (is_token, last) = (is_true(&option, TOKEN_EXTENSION), Mutex::default());
                Secret::Scram(Arc::new(ScramUser { hash, name, password, is_token, last }))
            }
            _ => Secret::Plain(plain::message(&name, &password).into()),
        }))
    }

    /// The mechanism to name in SaslHandshake.
    pub fn mechanism(&self) -> Mechanism {
        match &self.0 {
            Secret::Plain(_) => Mechanism::Plain,
            Secret::Scram(user) => Mechanism::Scram(user.hash),
            Secret::Bearer(_) | Secret::OwnTokens(_) => Mechanism::OAuthBearer,
        }
    }

    /// A line for each option without an effect.
    pub fn warnings(&self) -> &[String] {
        self.tokens().map_or(&[], |tokens| &tokens.warnings)
    }

    /// When a new token is due, in milliseconds since the epoch; `None` if none comes from an endpoint.
    pub fn token_due_ms(&self) -> Option<i64> {
        self.tokens()?.due_ms()
    }

    /// The request for a new token, if one is due.
    pub fn token_request(&self, now_ms: i64) -> Option<TokenRequest> {
        self.tokens()?.request(now_ms)
    }

    /// Takes the response to [`Self::token_request`].
    pub fn token_received(&self, status: u16, body: &[u8], now_ms: i64) -> Result<(), LoginError> {
        self.tokens().map_or(Ok(()), |tokens| tokens.received(status, body, now_ms))
    }

    /// True once after [`Self::token_received`] has failed in a way that a retry would, too.
    pub fn take_token_refusal(&self) -> bool {
        self.tokens().is_some_and(TokenSource::take_refusal)
    }

    /// True if an earlier token of the endpoint can still be used.
    pub fn has_fetched_token(&self, now_ms: i64) -> bool {
        self.tokens().is_some_and(|tokens| tokens.has_fetched_token(now_ms))
    }

    /// Begins a login, and returns the first message. `now_ms` is the time since the epoch.
    pub fn start(&self, now_ms: i64) -> Result<(ClientExchange, Vec<u8>), LoginError> {
        let (expected, message) = match &self.0 {
            Secret::Plain(message) => (Expected::Nothing, message.to_vec()),
            Secret::Bearer(tokens) => (Expected::Verdict, tokens.message(now_ms)?),
            Secret::OwnTokens(make) => (Expected::Verdict, bearer::message(&make(now_ms), "")),
            Secret::Scram(user) => {
                let (attempt, message) =
                    Attempt::new(user.hash, &user.name, user.is_token, random_text());
                (Expected::Challenge(attempt, user.clone()), message)
            }
        };
        Ok((ClientExchange(expected), message))
    }

    fn tokens(&self) -> Option<&TokenSource> {
        match &self.0 {
            Secret::Bearer(tokens) => Some(tokens),
            _ => None,
        }
    }
}

impl fmt::Debug for ClientLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClientLogin").field(&self.mechanism()).finish()
    }
}

/// One login of a client.
pub struct ClientExchange(Expected);

/// What the server sends next.
enum Expected {
    Nothing,
    Challenge(Attempt, Arc<ScramUser>),
    Signature(Vec<u8>),
    /// Nothing if it accepts the bearer token, or else an error.
    Verdict,
    /// An error code, after this error.
    Failure(String),
}

impl ClientExchange {
    /// Takes the server's message, from a response without an error. Returns the next message, or
    /// `None` if the login has succeeded.
    pub fn step(&mut self, reply: &[u8]) -> Result<Option<Vec<u8>>, LoginError> {
        let (expected, message) = match &self.0 {
            Expected::Nothing => return Ok(None),
            Expected::Verdict if reply.is_empty() => return Ok(None),
            Expected::Signature(own) => return scram::check_signature(reply, own).map(|()| None),
            Expected::Failure(error) => {
                return Err(LoginError(format!("the server refused the token: {error}")));
            }
            Expected::Verdict => {
                let error = quoted(&String::from_utf8_lossy(reply));
                (Expected::Failure(error), bearer::SEPARATOR.into())
            }
            Expected::Challenge(attempt, user) => {
                let salted = |salt: &[u8], iterations| user.salted_password(salt, iterations);
                let (message, signature) = attempt.prove(reply, salted)?;
                (Expected::Signature(signature), message)
            }
        };
        self.0 = expected;
        Ok(Some(message))
    }
}

impl fmt::Debug for ClientExchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientExchange").finish_non_exhaustive()
    }
}
