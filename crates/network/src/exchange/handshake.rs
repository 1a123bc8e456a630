//! The first requests of a connection: ApiVersions, then a login with SASL. `[P]`
//!
//! Nodes, tools and `healthcheck` drive the same steps, with `client::handshake`.

use std::time::Duration;

use bytes::Bytes;
use ottla_protocol::apis::Api;
use ottla_protocol::messages::sasl_authenticate_request::SaslAuthenticateRequest;
use ottla_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use ottla_protocol::messages::sasl_handshake_response::SaslHandshakeResponse;
use ottla_protocol::{EncodeError, ErrorCode, Message, Request};
use ottla_security::sasl::{ClientExchange, ClientLogin, LoginError};
use ottla_types::Timestamp;

use super::{Exchange, ResponseError};

/// The version after which the messages of a mechanism travel in SaslAuthenticate (KIP-152).
const SASL_HANDSHAKE: i16 = 1;
/// The part of a session's lifetime for which it is used, in percent (KIP-368).
const USED_LIFETIME: u64 = 85;
/// So many characters of the other side's text are repeated in an error.
const MAX_QUOTED_CHARS: usize = 300;

/// Why a handshake has failed.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// A request cannot be encoded.
    #[error(transparent)]
    Request(#[from] EncodeError),
    /// A response is invalid.
    #[error(transparent)]
    Response(#[from] ResponseError),
    /// The login has failed. It would again with the same settings.
    #[error("{0}")]
    Login(String),
}

impl From<LoginError> for HandshakeError {
    fn from(error: LoginError) -> Self {
        Self::Login(error.to_string())
    }
}

/// A handshake in progress. Each of its requests has a response.
pub struct Handshake {
    login: Option<ClientLogin>,
    step: Step,
}

/// What the request in flight is.
enum Step {
    Versions(i16),
    Mechanism,
    Authentication(Box<ClientExchange>),
}

impl Handshake {
    /// Begins on a new connection, and returns the first request.
    pub fn start(
        exchange: &mut Exchange,
        login: Option<ClientLogin>,
    ) -> Result<(Self, Bytes), HandshakeError> {
        let version = *Api::ApiVersions.versions().end();
        Ok((Self { login, step: Step::Versions(version) }, exchange.ask_versions(version)?))
    }

    /// Begins another login on a connection without requests in flight.
    pub fn reauthenticate(
        exchange: &mut Exchange,
        login: ClientLogin,
    ) -> Result<(Self, Bytes), HandshakeError> {
        let request = ask_mechanism(exchange, login.mechanism().name())?;
        Ok((Self { login: Some(login), step: Step::Mechanism }, request))
    }

    /// Takes the response to the last request. Returns the next one, or `None` at the end.
    pub fn advance(
        &mut self,
        exchange: &mut Exchange,
        frame: Bytes,
        now: Timestamp,
    ) -> Result<Option<Bytes>, HandshakeError> {
        if let Step::Versions(version) = &mut self.step {
            if let Some(older) = exchange.learn_versions(*version, frame)? {
                *version = older;
                return Ok(Some(exchange.ask_versions(older)?));
            }
            self.step = Step::Mechanism;
            let mechanism = self.login.as_ref().map(|login| login.mechanism().name());
            return mechanism.map(|mechanism| ask_mechanism(exchange, mechanism)).transpose();
        }
        let Some(login) = &self.login else { return Ok(None) };
        let version = exchange.version::<SaslAuthenticateRequest>().ok_or_else(without_sasl)?;
        let message = if let Step::Authentication(mechanism) = &mut self.step {
            let response = read::<SaslAuthenticateRequest>(exchange, version, frame)?;
            if response.error_code != 0 {
                let text = response.error_message.as_deref().unwrap_or("Authentication failed");
                return Err(HandshakeError::Login(quoted(text)));
            }
            exchange.session_lifetime_ms = response.session_lifetime_ms;
            mechanism.step(&response.auth_bytes)?
        } else {
            let response = read::<SaslHandshakeRequest>(exchange, SASL_HANDSHAKE, frame)?;
            check_mechanism(login.mechanism().name(), &response)?;
            let (mechanism, first) = login.start(now.0)?;
            self.step = Step::Authentication(Box::new(mechanism));
            Some(first)
        };
        let Some(message) = message else { return Ok(None) };
        let request = SaslAuthenticateRequest { auth_bytes: message.into(), ..Default::default() };
        Ok(Some(exchange.request(version, &request)?))
    }
}

impl Exchange {
    /// For how long after the start of the last login requests may be sent, if its session ends.
    pub fn usable_for(&self) -> Option<Duration> {
        let millis = u64::try_from(self.session_lifetime_ms).ok().filter(|millis| *millis > 0)?;
        Some(Duration::from_millis(millis.saturating_mul(USED_LIFETIME) / 100))
    }

    /// A request that makes a listener name its mechanisms, after which it closes the connection.
    pub fn ask_mechanisms(&mut self) -> Result<Bytes, HandshakeError> {
        ask_mechanism(self, "")
    }

    /// Reads the response to [`Self::ask_mechanisms`]. Fails if the listener requires a login.
    pub fn check_no_mechanisms(&self, frame: Bytes) -> Result<(), HandshakeError> {
        let response = read::<SaslHandshakeRequest>(self, SASL_HANDSHAKE, frame)?;
        if response.error_code != ErrorCode::UnsupportedSaslMechanism.code() {
            return Ok(());
        }
        Err(HandshakeError::Login(format!(
            "the listener requires SASL with one of {}; set security.protocol, sasl.mechanism and \
             sasl.jaas.config",
            mechanisms(&response)
        )))
    }
}

fn ask_mechanism(
    exchange: &mut Exchange,
    mechanism: &'static str,
) -> Result<Bytes, HandshakeError> {
    if exchange.version::<SaslHandshakeRequest>() < Some(SASL_HANDSHAKE) {
        return Err(without_sasl());
    }
    let request = SaslHandshakeRequest { mechanism: mechanism.into() };
    Ok(exchange.request(SASL_HANDSHAKE, &request)?)
}

fn check_mechanism(name: &str, response: &SaslHandshakeResponse) -> Result<(), HandshakeError> {
    match ErrorCode::from_code(response.error_code) {
        Some(ErrorCode::None) => Ok(()),
        Some(ErrorCode::IllegalSaslState) => Err(without_sasl()),
        _ => Err(HandshakeError::Login(format!(
            "the listener does not offer the SASL mechanism {name}, but {}",
            mechanisms(response)
        ))),
    }
}

fn read<Q: Request>(
    exchange: &Exchange,
    version: i16,
    frame: Bytes,
) -> Result<Q::Response, ResponseError> {
    Ok(Q::Response::decode(&mut exchange.response::<Q>(version, frame)?, version)?)
}

fn without_sasl() -> HandshakeError {
    HandshakeError::Login("the listener does not use SASL; check the security protocol".to_owned())
}

fn mechanisms(response: &SaslHandshakeResponse) -> String {
    quoted(&Vec::from_iter(response.mechanisms.iter().map(|name| name.as_str())).join(", "))
}

/// Text of the other side that fits in one line of a log.
fn quoted(text: &str) -> String {
    let shown = text.chars().take(MAX_QUOTED_CHARS);
    shown.map(|c| if c.is_control() { ' ' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::api_versions_response::{ApiVersion, ApiVersionsResponse};
    use ottla_protocol::messages::sasl_authenticate_response::SaslAuthenticateResponse;
    use ottla_protocol::{Chunk, response};

    use super::*;

    fn frame(api: Api, version: i16, id: i32, body: &dyn response::AnyResponse) -> Bytes {
        let chunks = response::encode(api, version, id, body).unwrap();
        let [Chunk::Bytes(frame)] = &chunks[..] else { unreachable!() };
        frame.slice(4..)
    }

    /// A login with PLAIN that gets these responses.
    fn log_in(handshake_error: i16, last: &SaslAuthenticateResponse) -> Result<Exchange, String> {
        let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                    username=\"a\" password=\"b\";";
        let settings = |key: &str| match key {
            "sasl.mechanism" => Some("PLAIN".to_owned()),
            "sasl.jaas.config" => Some(jaas.to_owned()),
            _ => None,
        };
        let login = ClientLogin::for_client(&settings, &|_| None).unwrap();
        let offer =
            |api: Api| ApiVersion { api_key: api.key(), max_version: 1, ..Default::default() };
        let api_keys = vec![offer(Api::SaslHandshake), offer(Api::SaslAuthenticate)];
        let versions = ApiVersionsResponse { api_keys, ..Default::default() };
        let mechanisms = SaslHandshakeResponse {
            error_code: handshake_error,
            mechanisms: vec!["SCRAM-SHA-256".into()],
        };
        let mut exchange = Exchange::new(String::new());
        let (mut handshake, _) = Handshake::start(&mut exchange, Some(login)).unwrap();
        for (response, is_last) in [
            (frame(Api::ApiVersions, *Api::ApiVersions.versions().end(), 1, &versions), false),
            (frame(Api::SaslHandshake, 1, 2, &mechanisms), false),
            (frame(Api::SaslAuthenticate, 1, 3, last), true),
        ] {
            let next = handshake.advance(&mut exchange, response, Timestamp(0));
            assert_eq!(next.map_err(|error| error.to_string())?.is_none(), is_last);
        }
        Ok(exchange)
    }

    #[test]
    fn a_session_is_used_for_most_of_its_lifetime() {
        let usable_for = |session_lifetime_ms| {
            let last = SaslAuthenticateResponse { session_lifetime_ms, ..Default::default() };
            log_in(0, &last).unwrap().usable_for()
        };
        assert_eq!(usable_for(2000), Some(Duration::from_millis(1700)));
        assert_eq!([usable_for(0), usable_for(-1)], [None, None]);
        assert!(usable_for(i64::MAX).is_some());
    }

    #[test]
    fn a_failed_login_has_one_line_with_its_cause() {
        let error_message = Some("Wrong\npassword".into());
        let last = SaslAuthenticateResponse { error_code: 58, error_message, ..Default::default() };
        assert_eq!(log_in(0, &last).unwrap_err(), "Wrong password");
        assert!(log_in(33, &last).unwrap_err().ends_with("mechanism PLAIN, but SCRAM-SHA-256"));
        assert!(log_in(34, &last).unwrap_err().contains("does not use SASL"));
    }
}
