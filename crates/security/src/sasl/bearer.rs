//! The messages of OAUTHBEARER (RFC 7628), and the parts of its tokens (RFC 7519). `[P]`

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ottla_types::JavaTrim as _;
use serde_json::{Map, Value};

use super::SettingsError;
use super::login_modules::Options;
use super::scram::split_header;

/// Ends each field of a message. Alone, it acknowledges an error.
pub const SEPARATOR: &str = "\x01";

/// The header or the claims of a token.
pub type Object = Map<String, Value>;

/// The authorization id and the token in the first message of a client. Extensions are ignored.
pub fn parse_message(message: &[u8]) -> Option<(Option<String>, &str)> {
    let (authorization_id, rest) = split_header(str::from_utf8(message).ok()?)?;
    let fields = rest.strip_circumfix(SEPARATOR, "\x01\x01")?;
    let mut auth = None;
    for field in fields.split(SEPARATOR) {
        let (key, value) = field.split_once('=').filter(|(key, value)| is_field(key, value))?;
        if key == "auth" {
            auth = Some(value);
        }
    }
    let (scheme, token) = auth?.split_once(' ')?;
    let token = token.trim_start_matches(' ');
    (scheme.eq_ignore_ascii_case("bearer") && is_token(token)).then_some((authorization_id, token))
}

/// The first message of a client, with the result of [`extensions`].
pub fn message(token: &str, extensions: &str) -> Vec<u8> {
    format!("n,,\x01auth=Bearer {token}\x01{extensions}\x01").into_bytes()
}

/// The fields of a message for the options whose keys have this prefix.
pub fn extensions(options: &Options, prefix: &str) -> Result<String, SettingsError> {
    let mut fields = String::new();
    for (option, value) in options {
        let Some(key) = option.strip_prefix(prefix) else { continue };
        if key == "auth" || !is_field(key, value) {
            return Err(SettingsError(format!("the SASL extension {key:?} is invalid")));
        }
        fields.extend([key, "=", value, SEPARATOR]);
    }
    Ok(fields)
}

fn is_field(key: &str, value: &str) -> bool {
    let is_in_value = |byte: u8| byte.is_ascii_graphic() || b" \t\r\n".contains(&byte);
    let is_key = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphabetic());
    is_key && !value.is_empty() && value.bytes().all(is_in_value)
}

/// True if a message can carry this token.
pub fn is_token(token: &str) -> bool {
    let is_in_token = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~+/".contains(&byte);
    let token = token.trim_end_matches('=');
    !token.is_empty() && token.bytes().all(is_in_token)
}

/// A token in the compact form of JWS. Nothing in it has been verified.
pub struct Jws<'a> {
    /// The first part.
    pub header: Object,
    /// The second part.
    pub claims: Object,
    /// The first two parts, as they are signed.
    pub signed: &'a str,
    /// The third part, in base64.
    pub signature: &'a str,
}

impl<'a> Jws<'a> {
    /// Splits and decodes a token.
    pub fn parse(token: &'a str) -> Option<Self> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let object = |part: &str| {
            serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part.trim_end_matches('=')).ok()?).ok()
        };
        Some(Self { header: object(header)?, claims: object(claims)?, signed, signature })
    }

    /// A claim with a time, in milliseconds.
    pub fn time(&self, claim: &str) -> Result<Option<i64>, String> {
        let Some(value) = self.claims.get(claim) else { return Ok(None) };
        let seconds = value.as_f64().ok_or_else(|| format!("its claim {claim} is not a number"))?;
        Ok(Some((seconds * 1000.0).round() as i64))
    }

    /// The time of expiry, which must be less than `skew_ms` ago.
    pub fn expiry(&self, now_ms: i64, skew_ms: i64) -> Result<i64, String> {
        match self.time("exp")? {
            None => Err("it has no claim exp".to_owned()),
            Some(end) if end <= now_ms.saturating_sub(skew_ms) => {
                Err(format!("it expired {} s ago", now_ms.saturating_sub(end) / 1000))
            }
            Some(end) => Ok(end),
        }
    }

    /// The claim with the name of the principal.
    pub fn subject(&self, claim: &str) -> Result<&str, String> {
        let name = self.claims.get(claim).and_then(Value::as_str);
        let name = name.filter(|name| !name.java_trim().is_empty());
        // Forwarded requests and metadata records have no room for longer names.
        let name = name.filter(|name| i16::try_from(name.len()).is_ok());
        name.ok_or_else(|| format!("it has no user name in the claim {claim}"))
    }

    /// The strings of a claim that is one, or a list of them.
    pub fn strings(&self, claim: &str) -> impl Iterator<Item = &str> {
        let values = match self.claims.get(claim) {
            Some(Value::Array(values)) => values.as_slice(),
            Some(value) => std::slice::from_ref(value),
            None => &[],
        };
        values.iter().filter_map(Value::as_str)
    }
}

/// A token without a signature.
pub fn unsigned_token(claims: Object) -> String {
    let header = URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#);
    format!("{header}.{}.", URL_SAFE_NO_PAD.encode(Value::Object(claims).to_string()))
}
