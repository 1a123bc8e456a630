//! How a client gets its bearer tokens: it makes them, reads a file, or asks a token endpoint.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_types::JavaTrim as _;
use serde_json::Value;

use super::bearer::{self, Jws};
use super::login_modules::Options;
use super::{
    Endpoint, LoginError, Settings, SettingsError, class, is_true, number, text, unsecured,
};

/// The setting with the URL of the tokens.
pub const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
pub const HANDLER: &str = "sasl.login.callback.handler.class";
const UNSECURED: &str = "oauthbearer.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler";

/// The lifetime of a token for which neither it nor its response states one.
const ASSUMED_LIFETIME_MS: i64 = 60_000;

/// A POST of a form to a token endpoint, by the grant `client_credentials` (RFC 6749, 4.4).
#[derive(Clone)]
pub struct TokenRequest {
    /// Where to send it.
    pub endpoint: Endpoint,
    /// The header `Authorization`, which is secret.
    pub authorization: String,
    /// The body, of type `application/x-www-form-urlencoded`.
    pub form: String,
    /// The time for connecting and for the response together.
    pub timeout: Duration,
    /// `sasl.login.retry.backoff.ms`: the pause before the first retry.
    pub backoff: Duration,
    /// `sasl.login.retry.backoff.max.ms`: the time for all retries.
    pub max_backoff: Duration,
}

/// The tokens of a client, with the extensions that it sends beside them.
pub struct TokenSource {
    origin: Origin,
    extensions: String,
    /// The last response was an error that a retry would get, too.
    is_refused: AtomicBool,
    /// Options without an effect.
    pub warnings: Vec<String>,
}

enum Origin {
    Unsecured(unsecured::Issuer),
    File(Endpoint),
    Remote { request: TokenRequest, refresh_factor: f64, fetched: Mutex<Option<Fetched>> },
}

#[derive(Clone)]
struct Fetched {
    token: String,
    refresh_ms: i64,
    expires_ms: i64,
}

impl TokenSource {
    /// Reads the settings of Kafka's classes; `options` are those of the JAAS entry.
    pub fn new(
        options: &Options,
        settings: Settings<'_>,
        java: Settings<'_>,
    ) -> Result<Self, SettingsError> {
        let handlers = [
            UNSECURED,
            "oauthbearer.OAuthBearerLoginCallbackHandler",
            "oauthbearer.secured.OAuthBearerLoginCallbackHandler",
        ];
        let is_unsecured = match class(settings, HANDLER, &handlers)? {
            Some(handler) => handler == UNSECURED,
            None => {
                options.keys().any(|key| key.starts_with("unsecuredLogin"))
                    || text(settings, TOKEN_URL).is_none()
            }
        };
        if is_unsecured {
            let extensions = bearer::extensions(options, "unsecuredLoginExtension_")?;
            return Ok(Self::of(Origin::Unsecured(unsecured::Issuer::new(options)?), extensions));
        }
        let retrievers = [
            "oauthbearer.DefaultJwtRetriever",
            "oauthbearer.ClientCredentialsJwtRetriever",
            "oauthbearer.FileJwtRetriever",
        ];
        class(settings, "sasl.oauthbearer.jwt.retriever.class", &retrievers)?;
        let origin = match Endpoint::from_setting(TOKEN_URL, options, settings, java)? {
            None => return Err(SettingsError(format!("OAUTHBEARER needs {TOKEN_URL}"))),
            Some(endpoint) if endpoint.is_file() => Origin::File(endpoint),
            Some(endpoint) => Origin::Remote {
                request: request(endpoint, options, settings)?,
                refresh_factor: number(settings, "sasl.login.refresh.window.factor", 0.8)?,
                fetched: Mutex::default(),
            },
        };
        Ok(Self::of(origin, bearer::extensions(options, "extension_")?))
    }

    fn of(origin: Origin, extensions: String) -> Self {
        Self { origin, extensions, is_refused: AtomicBool::new(false), warnings: Vec::new() }
    }

    /// Adds the parameter `audience` to the requests.
    pub fn ask_for_audience(&mut self, audience: &str) {
        if let Origin::Remote { request, .. } = &mut self.origin {
            request.form += &format!("&audience={}", url_encoded(audience));
        }
    }

    /// When [`Self::request`] has the next request; `None` without an endpoint.
    pub fn due_ms(&self) -> Option<i64> {
        let is_remote = matches!(self.origin, Origin::Remote { .. });
        is_remote.then(|| self.fetched().map_or(0, |token| token.refresh_ms))
    }

    /// The request for a new token, if one is due.
    pub fn request(&self, now_ms: i64) -> Option<TokenRequest> {
        let Origin::Remote { request, .. } = &self.origin else { return None };
        self.fetched().is_none_or(|token| now_ms >= token.refresh_ms).then(|| request.clone())
    }

    /// Keeps the token in the response to [`Self::request`]. Errors quote nothing of the body.
    pub fn received(&self, status: u16, body: &[u8], now_ms: i64) -> Result<(), LoginError> {
        let Origin::Remote { request, refresh_factor, fetched } = &self.origin else {
            return Ok(());
        };
        let failed =
            |what: &str| LoginError(format!("the token endpoint {} {what}", request.endpoint));
        // The statuses after which Kafka does not try again.
        let is_final = matches!(status, 200 | 201 | 400..=407 | 409..=415 | 501 | 505);
        self.is_refused.store(is_final, Ordering::Relaxed);
        match status {
            200 | 201 => {}
            400 | 401 => {
                return Err(failed(&format!("refused the client id, secret or scope ({status})")));
            }
            _ => return Err(failed(&format!("answered with status {status}"))),
        }
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        let token = ["access_token", "id_token"].iter().find_map(|key| body[key].as_str());
        let token = token.map(str::java_trim).filter(|token| bearer::is_token(token));
        let token = token.ok_or_else(|| failed("returned no token"))?;
        let lifetime = body["expires_in"].as_i64().map(|seconds| seconds.saturating_mul(1000));
        let expires_ms = Jws::parse(token).and_then(|token| token.time("exp").ok()?);
        let expires_ms = expires_ms
            .unwrap_or_else(|| now_ms.saturating_add(lifetime.unwrap_or(ASSUMED_LIFETIME_MS)));
        let fresh = expires_ms.saturating_sub(now_ms) as f64 * refresh_factor.clamp(0.5, 1.0);
        let refresh_ms = now_ms.saturating_add(fresh as i64);
        self.is_refused.store(false, Ordering::Relaxed);
        *fetched.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(Fetched { token: token.to_owned(), refresh_ms, expires_ms });
        Ok(())
    }

    /// True once after a response with an error that a retry would get, too.
    pub fn take_refusal(&self) -> bool {
        self.is_refused.swap(false, Ordering::Relaxed)
    }

    /// True if a token from the endpoint has not expired yet.
    pub fn has_fetched_token(&self, now_ms: i64) -> bool {
        self.fetched().is_some_and(|token| now_ms < token.expires_ms)
    }

    /// The first message of a login.
    pub fn message(&self, now_ms: i64) -> Result<Vec<u8>, LoginError> {
        let token = match &self.origin {
            Origin::Unsecured(issuer) => issuer.token(now_ms),
            Origin::File(endpoint) => {
                let failed = |reason: &str| LoginError(format!("{TOKEN_URL} {endpoint}: {reason}"));
                let file = endpoint.read_file().map_err(|reason| failed(&reason))?;
                let token = str::from_utf8(&file).unwrap_or_default().java_trim();
                // Another file must not be sent to a broker by mistake.
                if !bearer::is_token(token) || Jws::parse(token).is_none() {
                    return Err(failed("the file does not contain a JWT"));
                }
                token.to_owned()
            }
            Origin::Remote { request, .. } => {
                let missing = || LoginError(format!("no token from {} yet", request.endpoint));
                self.fetched().ok_or_else(missing)?.token
            }
        };
        Ok(bearer::message(&token, &self.extensions))
    }

    fn fetched(&self) -> Option<Fetched> {
        let Origin::Remote { fetched, .. } = &self.origin else { return None };
        fetched.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

fn request(
    endpoint: Endpoint,
    options: &Options,
    settings: Settings<'_>,
) -> Result<TokenRequest, SettingsError> {
    let either = |key, option| {
        text(settings, key).or_else(|| text(&|key| options.get(key).cloned(), option))
    };
    let required = |key, option| {
        let missing =
            || SettingsError(format!("{TOKEN_URL} needs {key}, or the JAAS option {option}"));
        let value = either(key, option).ok_or_else(missing)?;
        Ok(if is_true(settings, "sasl.oauthbearer.header.urlencode") {
            url_encoded(&value)
        } else {
            value
        })
    };
    let id = required("sasl.oauthbearer.client.credentials.client.id", "clientId")?;
    let secret = required("sasl.oauthbearer.client.credentials.client.secret", "clientSecret")?;
    let mut form = "grant_type=client_credentials".to_owned();
    if let Some(scope) = either("sasl.oauthbearer.scope", "scope") {
        // Kafka sends it unchanged, so settings can have it encoded already.
        let is_encoded = scope.contains(['%', '+']) && !scope.contains(' ');
        form += &format!("&scope={}", if is_encoded { scope } else { url_encoded(&scope) });
    }
    let millis = |key| number(settings, key, 10_000_u32).map(u64::from).map(Duration::from_millis);
    let pause = |key, default| number(settings, key, default).map(Duration::from_millis);
    Ok(TokenRequest {
        endpoint,
        authorization: format!("Basic {}", STANDARD.encode(format!("{id}:{secret}"))),
        form,
        timeout: millis("sasl.login.connect.timeout.ms")? + millis("sasl.login.read.timeout.ms")?,
        backoff: pause("sasl.login.retry.backoff.ms", 100)?,
        max_backoff: pause("sasl.login.retry.backoff.max.ms", 10_000)?,
    })
}

fn url_encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}
