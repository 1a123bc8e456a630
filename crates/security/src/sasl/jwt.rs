//! Validates signed tokens (JWT) with the public keys of their issuer (JWKS). `[P]`
//!
//! Errors quote nothing from a token or a key set.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, crypto};
use ottla_types::JavaTrim as _;
use serde_json::Value;

use super::bearer::Jws;
use super::login_modules::Options;
use super::server::{Credentials, Identity};
use super::{Endpoint, Settings, SettingsError, class, entries, is_true, number, strimzi, text};

/// Maximum number of keys in a set. A token without a key id is tried with each.
const MAX_KEYS: usize = 256;

/// The setting with the URL of the keys.
pub const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";

/// The public keys that can sign tokens.
#[derive(Debug, Default)]
pub struct Jwks(Vec<Key>);

#[derive(Debug)]
struct Key {
    id: Option<String>,
    algorithm: Option<String>,
    key: DecodingKey,
}

impl Jwks {
    /// Parses a key set. Keys for encryption, symmetric ones and unknown kinds are left out.
    pub fn parse(document: &[u8]) -> Result<Self, String> {
        let document: Value = serde_json::from_slice(document).unwrap_or_default();
        match document["keys"].as_array() {
            None => Err("it is not a JSON Web Key Set".to_owned()),
            Some(keys) if keys.len() > MAX_KEYS => Err(format!("it has more than {MAX_KEYS} keys")),
            Some(keys) => Ok(Self(keys.iter().filter_map(Key::parse).collect())),
        }
    }

    /// True if no token can be valid.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Key {
    fn parse(json: &Value) -> Option<Self> {
        let jwk: Jwk = serde_json::from_value(normalized(json)).ok()?;
        let key = DecodingKey::from_jwk(&jwk).ok()?;
        let field = |name: &str| json[name].as_str().map(str::to_owned);
        let verifies = |list: &Vec<Value>| list.iter().any(|operation| operation == "verify");
        let signs = field("use").is_none_or(|purpose| purpose == "sig")
            && json["key_ops"].as_array().is_none_or(verifies);
        // Whoever can read a symmetric key can sign with it.
        (signs && key.family() != AlgorithmFamily::Hmac).then(|| Self {
            id: field("kid"),
            algorithm: field("alg"),
            key,
        })
    }
}

/// A key with its numbers as RFC 7518 spells them. Some issuers use padding or the other alphabet of
/// base64, or keep the zero that Java puts before a modulus; the library refuses all three.
fn normalized(key: &Value) -> Value {
    let mut key = key.clone();
    for name in ["n", "e", "x", "y"] {
        let Some(Value::String(text)) = key.get_mut(name) else { continue };
        *text = text.trim_end_matches('=').replace('+', "-").replace('/', "_");
        // Coordinates have a fixed length.
        if matches!(name, "n" | "e")
            && let Ok(bytes) = URL_SAFE_NO_PAD.decode(text.as_bytes())
        {
            let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
            *text = URL_SAFE_NO_PAD.encode(&bytes[zeros..]);
        }
    }
    key
}

/// Where the keys of a listener are, and how often they are read.
#[derive(Clone, Debug)]
pub struct JwksSource {
    /// `sasl.oauthbearer.jwks.endpoint.url`
    pub endpoint: Endpoint,
    /// `sasl.oauthbearer.jwks.endpoint.refresh.ms`
    pub refresh: Duration,
    /// `sasl.oauthbearer.jwks.endpoint.retry.backoff.ms`
    pub backoff: Duration,
    /// `sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms`
    pub max_backoff: Duration,
    /// The time for connecting and for the response together.
    pub timeout: Duration,
}

/// Checks signature, times, issuer and audience.
pub struct Validator {
    /// Where the keys are.
    pub source: JwksSource,
    issuer: Option<String>,
    audiences: Vec<String>,
    subject_claim: String,
    skew_ms: i64,
    /// Rules in place of those for `iat`, the audience and the subject.
    pub strimzi: Option<strimzi::Claims>,
}

impl Validator {
    /// Reads the settings; `options` are those of the JAAS entry.
    pub fn new(
        options: &Options,
        settings: Settings<'_>,
        java: Settings<'_>,
    ) -> Result<Self, SettingsError> {
        let validators = ["oauthbearer.DefaultJwtValidator", "oauthbearer.BrokerJwtValidator"];
        class(settings, "sasl.oauthbearer.jwt.validator.class", &validators)?;
        let endpoint = Endpoint::from_setting(JWKS_URL, options, settings, java)?;
        let no_keys =
            || SettingsError(format!("set {JWKS_URL}, so that signatures can be checked"));
        let millis = |key, default| number(settings, key, default).map(Duration::from_millis);
        let source = JwksSource {
            endpoint: endpoint.ok_or_else(no_keys)?,
            refresh: millis("sasl.oauthbearer.jwks.endpoint.refresh.ms", 3_600_000)?,
            backoff: millis("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", 100)?,
            max_backoff: millis("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", 10_000)?,
            timeout: Duration::from_secs(20),
        };
        let expected = |key, waiver| {
            let value = text(settings, key).filter(|value| entries(value).next().is_some());
            if value.is_none() && !is_true(settings, waiver) {
                return Err(SettingsError(format!("set {key}, or {waiver}=true to accept any")));
            }
            Ok(value)
        };
        let audience = "sasl.oauthbearer.expected.audience";
        let audiences = expected(audience, "sasl.oauthbearer.allow.unverified.audience")?;
        let issuer = "sasl.oauthbearer.expected.issuer";
        let subject_claim = text(settings, "sasl.oauthbearer.sub.claim.name");
        let skew: i32 = number(settings, "sasl.oauthbearer.clock.skew.seconds", 30)?;
        Ok(Self {
            source,
            issuer: expected(issuer, "sasl.oauthbearer.allow.unverified.issuer")?,
            audiences: entries(&audiences.unwrap_or_default()).map(str::to_owned).collect(),
            subject_claim: subject_claim.unwrap_or_else(|| "sub".to_owned()),
            skew_ms: i64::from(skew) * 1000,
            strimzi: None,
        })
    }

    /// Returns whom the token identifies, or why it is invalid.
    pub fn validate(
        &self,
        token: &Jws<'_>,
        credentials: &dyn Credentials,
        now_ms: i64,
    ) -> Result<Identity, String> {
        check_signature(token, credentials)?;
        let end = token.expiry(now_ms, self.skew_ms)?;
        if token.time("nbf")?.is_some_and(|start| start > now_ms.saturating_add(self.skew_ms)) {
            return Err("it is not valid yet".to_owned());
        }
        let issuer = token.claims.get("iss").and_then(Value::as_str);
        if self.issuer.is_some() && issuer != self.issuer.as_deref() {
            return Err(format!(
                "its issuer is not {}",
                match self.strimzi {
                    Some(_) => "oauth.valid.issuer.uri",
                    None => "sasl.oauthbearer.expected.issuer",
                }
            ));
        }
        if let Some(claims) = &self.strimzi {
            return Ok(Identity { expires_ms: Some(end), ..Identity::user(&claims.user(token)?) });
        }
        token.time("iat")?.ok_or("it has no claim iat")?;
        let is_expected = |audience| self.audiences.iter().any(|expected| expected == audience);
        if !self.audiences.is_empty() && !token.strings("aud").any(is_expected) {
            return Err("its audience is not in sasl.oauthbearer.expected.audience".to_owned());
        }
        let name = token.subject(&self.subject_claim)?.java_trim();
        Ok(Identity { expires_ms: Some(end), ..Identity::user(name) })
    }
}

fn check_signature(token: &Jws<'_>, credentials: &dyn Credentials) -> Result<(), &'static str> {
    let field = |name| token.header.get(name).and_then(Value::as_str);
    let name = field("alg").unwrap_or_default();
    let algorithm: Algorithm = name.parse().map_err(|_| "it has no supported signature")?;
    if token.header.contains_key("crit") {
        return Err("its header has critical extensions");
    }
    let jwks = credentials.jwks();
    let has_id = |key: &&Key| field("kid").is_none_or(|id| key.id.as_deref() == Some(id));
    let mut keys = jwks.0.iter().filter(has_id).peekable();
    if keys.peek().is_none() {
        credentials.key_is_missing();
        return Err("its key is not in the JWKS");
    }
    // The library refuses a key of another family than the algorithm's.
    let has_signed = |key: &Key| {
        key.algorithm.as_deref().is_none_or(|own| own == name)
            && crypto::verify(token.signature, token.signed.as_bytes(), &key.key, algorithm)
                .unwrap_or(false)
    };
    if keys.any(has_signed) { Ok(()) } else { Err("its signature is wrong") }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn numbers_may_have_padding_either_alphabet_and_a_leading_zero() {
        let key = json!({"kty": "RSA", "kid": "a+=", "n": "AP/+/w==", "e": "AQAB"});
        assert_eq!(normalized(&key), json!({"kty": "RSA", "kid": "a+=", "n": "__7_", "e": "AQAB"}));
        assert!(Key::parse(&key).is_some());
        assert_eq!(normalized(&json!({"x": "AP8="})), json!({"x": "AP8"}));
    }
}
