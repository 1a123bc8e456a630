//! Tokens without a signature, for development: Kafka's default for OAUTHBEARER. `[P]`

use ottla_types::JavaTrim as _;
use serde_json::Value;

use super::bearer::{self, Jws, Object};
use super::login_modules::Options;
use super::server::{Identity, Rejection};
use super::{SettingsError, number, text};

/// Accepts every well-formed token, by the JAAS options `unsecuredValidator…`.
pub struct Validator {
    principal_claim: String,
    scope_claim: String,
    required_scope: Vec<String>,
    skew_ms: i64,
}

impl Validator {
    /// Reads the options.
    pub fn new(options: &Options) -> Result<Self, SettingsError> {
        let option = |key: &str| options.get(key).cloned();
        let or = |key, default: &str| text(&option, key).unwrap_or_else(|| default.to_owned());
        let scope = or("unsecuredValidatorRequiredScope", "");
        Ok(Self {
            principal_claim: or("unsecuredValidatorPrincipalClaimName", "sub"),
            scope_claim: or("unsecuredValidatorScopeClaimName", "scope"),
            required_scope: scope
                .split(' ')
                .filter(|it| !it.is_empty())
                .map(str::to_owned)
                .collect(),
            skew_ms: number(&option, "unsecuredValidatorAllowableClockSkewMs", 0_u32)?.into(),
        })
    }

    /// Checks the form, the times and the scope of a token.
    pub fn validate(&self, token: &Jws<'_>, now_ms: i64) -> Result<Identity, Rejection> {
        let identity =
            self.identity(token, now_ms).map_err(|why| Rejection::invalid_token(&why))?;
        let has =
            |scope: &String| token.strings(&self.scope_claim).any(|own| own.java_trim() == scope);
        if self.required_scope.iter().all(has) {
            return Ok(identity);
        }
        let scope = Value::from(format!("[{}]", self.required_scope.join(", ")));
        let rejection = Rejection::invalid_token("it lacks a required scope");
        Err(rejection.telling(format!(r#"{{"status":"insufficient_scope", "scope":{scope}}}"#)))
    }

    fn identity(&self, token: &Jws<'_>, now_ms: i64) -> Result<Identity, String> {
        if token.header.get("alg").is_none_or(|alg| alg != "none") || !token.signature.is_empty() {
            return Err("it is signed, but the listener has no JWKS".to_owned());
        }
        let name = token.subject(&self.principal_claim)?;
        let end = token.expiry(now_ms, self.skew_ms)?;
        match token.time("iat")? {
            Some(issued) if issued > now_ms.saturating_add(self.skew_ms) || issued >= end => {
                Err("its claim iat is in the future, or after its expiry".to_owned())
            }
            _ => Ok(Identity { expires_ms: Some(end), ..Identity::user(name) }),
        }
    }
}

/// Makes tokens by the JAAS options `unsecuredLogin…`.
pub struct Issuer {
    claims: Object,
    lifetime_seconds: u32,
}

impl Issuer {
    /// Reads the options.
    pub fn new(options: &Options) -> Result<Self, SettingsError> {
        let option = |key: &str| options.get(key).cloned();
        let mut claims = Object::new();
        for (key, value) in options {
            let claim = key.strip_prefix("unsecuredLogin").and_then(|key| key.split_once("Claim_"));
            let (name, value) = match claim {
                Some((_, "iat" | "exp")) => {
                    return Err(SettingsError(format!("the JAAS option {key} cannot be set")));
                }
                Some(("String", name)) => (name, value.as_str().into()),
                Some(("Number", name)) => (name, number(&option, key, 0.0_f64)?.into()),
                Some(("List", name)) => (name, list(value)),
                _ => continue,
            };
            claims.insert(name.to_owned(), value);
        }
        let principal = text(&option, "unsecuredLoginPrincipalClaimName");
        let principal = principal.as_deref().unwrap_or("sub");
        if !claims.get(principal).is_some_and(Value::is_string) {
            return Err(SettingsError(format!(
                "OAUTHBEARER needs sasl.oauthbearer.token.endpoint.url, or for an unsecured token \
                 the JAAS option unsecuredLoginStringClaim_{principal}"
            )));
        }
        Ok(Self {
            claims,
            lifetime_seconds: number(&option, "unsecuredLoginLifetimeSeconds", 3600)?,
        })
    }

    /// A new token.
    pub fn token(&self, now_ms: i64) -> String {
        // Rounded down, because a server allows no skew by default.
        let (mut claims, now) = (self.claims.clone(), now_ms / 1000);
        let end = now_ms as f64 / 1000.0 + f64::from(self.lifetime_seconds);
        claims.extend([("iat".to_owned(), now.into()), ("exp".to_owned(), end.into())]);
        bearer::unsigned_token(claims)
    }
}

/// A list whose first character separates its elements.
fn list(text: &str) -> Value {
    let mut rest = text.chars();
    match rest.next() {
        Some(separator) if !rest.as_str().is_empty() => rest.as_str().split(separator).collect(),
        _ => Value::Array(Vec::new()),
    }
}
