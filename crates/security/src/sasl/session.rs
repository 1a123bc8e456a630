//! The login of one connection: which frames it may send, and what they are answered. `[P]`
//!
//! ```text
//!   Handshake ──SaslHandshake──▶ Exchange ──last message──▶ Serving
//!    │      ▲                                                  │
//!    └──────┤ ApiVersions                                      │
//!           └────── SaslHandshake, if the session expires ─────┘
//! ```
//!
//! After SaslHandshake v1 the messages of a mechanism are in SaslAuthenticate; after v0 each frame
//! is one, without a header. No other request is decoded before a login has succeeded.

use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::apis::Api;
use ottla_protocol::messages::api_versions_response::ApiVersionsResponse;
use ottla_protocol::messages::sasl_authenticate_request::SaslAuthenticateRequest;
use ottla_protocol::messages::sasl_authenticate_response::SaslAuthenticateResponse;
use ottla_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use ottla_protocol::messages::sasl_handshake_response::SaslHandshakeResponse;
use ottla_protocol::request::RequestHeader;
use ottla_protocol::{Chunk, ErrorCode, Message, Reader, Writer, response};

use super::scram::TOKEN_EXTENSION;
use super::server::{Credentials, Exchange, Identity, Progress, Rejection, Server};
use super::{Mechanism, quoted};
use crate::Principal;

/// Maximum number of ApiVersions before a login. A client repeats it in a version that we know.
const MAX_API_VERSIONS: u8 = 3;

/// Maximum memory for the tagged fields of a request, of which Kafka defines none.
const TAGGED_FIELDS_MEMORY: usize = 4096;

/// Minimum time between two re-authentications, as in Kafka.
const REAUTHENTICATION_INTERVAL: Duration = Duration::from_secs(1);

/// The time of a frame.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// Milliseconds since the epoch, with which tokens are compared.
    pub wall_ms: i64,
    /// Monotonic time, by which sessions expire.
    pub monotonic: Duration,
}

/// What to do with a frame during a login.
#[derive(Debug)]
pub enum Step {
    /// It is ApiVersions: answer it as usual.
    Dispatch,
    /// Send this, and pass the next frame to the session.
    Reply(Vec<Chunk>),
    /// Send this; later requests have this principal.
    LoggedIn(Vec<Chunk>, Principal),
    /// Close the connection.
    Failed(Failure),
}

/// The end of a login that has failed.
#[derive(Debug)]
pub struct Failure {
    /// The cause, for the log. It has no secrets.
    pub reason: String,
    /// What to send before the connection is closed; can be empty.
    pub reply: Vec<Chunk>,
    /// The client has sent another request of Kafka's protocol in place of a login.
    pub is_omitted: bool,
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self { reason, reply: Vec::new(), is_omitted: false }
    }
}

/// What to do with a frame after a login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gate {
    /// Answer it as usual.
    Open,
    /// It begins a new login: pass it to [`Session::receive`].
    Reauthenticate,
    /// The session has expired: close the connection.
    Expired,
}

/// The SASL state of a connection.
#[derive(Default)]
pub struct Session {
    state: State,
    /// The last login that has succeeded.
    login: Option<(Mechanism, Principal)>,
    expires: Option<Duration>,
    reauthenticated: Option<Duration>,
    api_versions: u8,
}

#[derive(Default)]
enum State {
    #[default]
    Handshake,
    Exchange {
        mechanism: Mechanism,
        exchange: Exchange,
        is_raw: bool,
    },
    Serving,
    Failed,
}

impl Session {
    /// Decides about a frame after a login. `now` returns the monotonic time.
    pub fn gate(&mut self, frame: &[u8], now: impl FnOnce() -> Duration) -> Gate {
        if !self.is_logged_in() {
            return Gate::Expired;
        }
        let Some(expires) = self.expires else { return Gate::Open };
        let now = now();
        let is_due = |last: Duration| now.saturating_sub(last) >= REAUTHENTICATION_INTERVAL;
        if api(frame) == Some(Api::SaslHandshake) && self.reauthenticated.is_none_or(is_due) {
            (self.state, self.reauthenticated) = (State::Handshake, Some(now));
            return Gate::Reauthenticate;
        }
        if now >= expires { Gate::Expired } else { Gate::Open }
    }

    /// True between a login and the start of the next one, even if the session has expired.
    pub fn is_logged_in(&self) -> bool {
        matches!(self.state, State::Serving)
    }

    /// True if the next frame has a message of a mechanism, which can be large.
    pub fn expects_message(&self) -> bool {
        matches!(self.state, State::Exchange { .. })
    }

    /// True if the next frame has no header, and can be of any length.
    pub fn expects_raw_message(&self) -> bool {
        matches!(self.state, State::Exchange { is_raw: true, .. })
    }

    /// True if [`Self::receive`] may hash a password or check a signature for this frame.
    pub fn is_expensive(&self, frame: &[u8]) -> bool {
        let State::Exchange { mechanism, exchange: Exchange::Begun, .. } = &self.state else {
            return false;
        };
        let extension = TOKEN_EXTENSION.as_bytes();
        match mechanism {
            Mechanism::Plain => false,
            Mechanism::Scram(_) => frame.windows(extension.len()).any(|part| part == extension),
            Mechanism::OAuthBearer => true,
        }
    }

    /// Why the login will fail, if the client has been told and has not acknowledged it yet.
    pub fn pending_failure(&self) -> Option<String> {
        match &self.state {
            State::Exchange { mechanism, exchange: Exchange::Rejected(rejection), .. } => {
                Some(format!("{mechanism}: {}", rejection.reason))
            }
            _ => None,
        }
    }

    /// Processes a frame, without its size, during a login.
    pub fn receive(
        &mut self,
        frame: Bytes,
        server: &Server,
        credentials: &dyn Credentials,
        now: Now,
    ) -> Step {
        // Some clients take the error of OAUTHBEARER for success, and send their first request.
        let cause = self.pending_failure();
        let step = match std::mem::replace(&mut self.state, State::Failed) {
            State::Handshake => self.handshake(frame, server),
            State::Exchange { mechanism, exchange, is_raw } => unwrap_message(frame, is_raw)
                .and_then(|(header, message)| {
                    let progress = self.check_mechanism(mechanism).and_then(|()| {
                        server.receive(mechanism, exchange, &message, credentials, now.wall_ms)
                    });
                    let step = progress.and_then(|progress| {
                        self.advance(mechanism, progress, header.as_ref(), server, now)
                    });
                    step.map_err(|rejection| self.failure(mechanism, rejection, header.as_ref()))
                }),
            State::Serving | State::Failed => Err("no login is in progress".to_owned().into()),
        };
        step.unwrap_or_else(|failure| {
            Step::Failed(Failure { reason: cause.unwrap_or(failure.reason), ..failure })
        })
    }

    fn handshake(&mut self, frame: Bytes, server: &Server) -> Result<Step, Failure> {
        match api(&frame) {
            Some(Api::SaslHandshake) => {}
            Some(Api::ApiVersions) if self.api_versions < MAX_API_VERSIONS => {
                (self.state, self.api_versions) = (State::Handshake, self.api_versions + 1);
                return Ok(Step::Dispatch);
            }
            other => {
                let what = describe(other);
                let reason = format!(
                    "the client sent {what} instead of SaslHandshake; check its security.protocol"
                );
                let is_omitted = other.is_some_and(|api| api != Api::SaslAuthenticate);
                return Err(Failure { is_omitted, ..reason.into() });
            }
        }
        let (header, request) = decode::<SaslHandshakeRequest>(frame)?;
        let enabled = server.mechanisms();
        let mut response = SaslHandshakeResponse {
            mechanisms: enabled.iter().map(|mechanism| mechanism.name().into()).collect(),
            ..Default::default()
        };
        let Some(&mechanism) = enabled.iter().find(|one| request.mechanism == one.name()) else {
            response.error_code = ErrorCode::UnsupportedSaslMechanism.code();
            let reason = format!("the mechanism {} is not enabled", quoted(&request.mechanism));
            return Err(Failure { reply: encode(&header, &response), ..reason.into() });
        };
        let is_raw = header.api_version == 0;
        self.state = State::Exchange { mechanism, exchange: Exchange::Begun, is_raw };
        Ok(Step::Reply(encode(&header, &response)))
    }

    fn check_mechanism(&self, mechanism: Mechanism) -> Result<(), Rejection> {
        match &self.login {
            Some((before, _)) if *before != mechanism => Err(Rejection::told(format!(
                "SASL mechanism '{mechanism}' requested by client is not supported for \
                 re-authentication of mechanism '{before}'"
            ))),
            _ => Ok(()),
        }
    }

    fn advance(
        &mut self,
        mechanism: Mechanism,
        progress: Progress,
        header: Option<&RequestHeader>,
        server: &Server,
        now: Now,
    ) -> Result<Step, Rejection> {
        let (Identity { principal, expires_ms }, reply) = match progress {
            Progress::Done(identity, reply) => (identity, reply),
            Progress::Continue(exchange, reply) => {
                self.state = State::Exchange { mechanism, exchange, is_raw: header.is_none() };
                return Ok(Step::Reply(wrap_message(header, reply, Duration::ZERO)));
            }
        };
        if let Some((_, before)) = &self.login
            && (&before.kind, &before.name) != (&principal.kind, &principal.name)
        {
            let (old, new) = (quoted(&before.name), quoted(&principal.name));
            let rejection = Rejection::because(format!("the user has changed from {old} to {new}"));
            return Err(rejection.telling(format!(
                "Cannot change principals during re-authentication from {}.{}: {}.{}",
                before.kind, before.name, principal.kind, principal.name
            )));
        }
        let left = |end: i64| u64::try_from(end.saturating_sub(now.wall_ms)).unwrap_or(0);
        let of_token = expires_ms.map(left).map(Duration::from_millis);
        let lifetime = of_token.into_iter().chain(server.lifetime(mechanism)).min();
        self.expires = lifetime.map(|lifetime| now.monotonic.saturating_add(lifetime));
        (self.state, self.login) = (State::Serving, Some((mechanism, principal.clone())));
        Ok(Step::LoggedIn(wrap_message(header, reply, lifetime.unwrap_or_default()), principal))
    }

    fn failure(
        &self,
        mechanism: Mechanism,
        rejection: Rejection,
        header: Option<&RequestHeader>,
    ) -> Failure {
        let message = rejection.message.unwrap_or_else(|| {
            let again = if self.login.is_some() { "re-" } else { "" };
            format!(
                "Authentication failed during {again}authentication due to invalid credentials \
                 with SASL mechanism {mechanism}"
            )
        });
        let response = SaslAuthenticateResponse {
            error_code: ErrorCode::SaslAuthenticationFailed.code(),
            error_message: Some(message.into()),
            ..Default::default()
        };
        let reply = header.map_or_default(|header| encode(header, &response));
        Failure { reply, ..format!("{mechanism}: {}", rejection.reason).into() }
    }
}

fn api(frame: &[u8]) -> Option<Api> {
    Api::from_key(i16::from_be_bytes(*frame.first_chunk()?))
}

fn describe(api: Option<Api>) -> String {
    api.map_or_else(|| "an unknown request".to_owned(), |api| api.to_string())
}

/// The message of a mechanism in a frame, with the header of its request if it has one.
fn unwrap_message(frame: Bytes, is_raw: bool) -> Result<(Option<RequestHeader>, Bytes), Failure> {
    if is_raw {
        return Ok((None, frame));
    }
    let api = api(&frame);
    if api == Some(Api::SaslAuthenticate) {
        let (header, request) = decode::<SaslAuthenticateRequest>(frame)?;
        return Ok((Some(header), request.auth_bytes));
    }
    let error_code = ErrorCode::IllegalSaslState.code();
    let reply = match api {
        Some(Api::SaslHandshake) => {
            encode(&header(frame)?.0, &SaslHandshakeResponse { error_code, ..Default::default() })
        }
        Some(Api::ApiVersions) => {
            encode(&header(frame)?.0, &ApiVersionsResponse { error_code, ..Default::default() })
        }
        _ => Vec::new(),
    };
    let reason = format!("the client sent {} instead of SaslAuthenticate", describe(api));
    Err(Failure { reply, ..reason.into() })
}

fn wrap_message(
    header: Option<&RequestHeader>,
    message: Vec<u8>,
    lifetime: Duration,
) -> Vec<Chunk> {
    let Some(header) = header else {
        let mut writer = Writer::framed();
        writer.put(&message);
        return writer.finish();
    };
    let response = SaslAuthenticateResponse {
        error_message: Some("".into()),
        auth_bytes: message.into(),
        session_lifetime_ms: i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX),
        ..Default::default()
    };
    encode(header, &response)
}

fn header(frame: Bytes) -> Result<(RequestHeader, Reader), String> {
    let mut reader = Reader::new(frame);
    reader.restart(0, Some(TAGGED_FIELDS_MEMORY));
    let header = RequestHeader::decode(&mut reader).map_err(|error| error.to_string())?;
    Ok((header, reader))
}

fn decode<M: Message>(frame: Bytes) -> Result<(RequestHeader, M), String> {
    let (header, mut reader) = header(frame)?;
    let request = header.body(&mut reader, || false).map_err(|error| error.to_string())?;
    Ok((header, request))
}

/// Only an error message that quotes an overlong name cannot be encoded; nothing is sent then.
fn encode(header: &RequestHeader, body: &dyn response::AnyResponse) -> Vec<Chunk> {
    let version = header.api_version.clamp(0, *header.api.versions().end());
    response::encode(header.api, version, header.correlation_id, body).unwrap_or_default()
}
