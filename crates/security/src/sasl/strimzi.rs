//! The `oauth.*` options of Strimzi's callback classes, as settings of Kafka's own ones. `[P]`
//!
//! An option that could let fewer clients in, and that nothing here obeys, is refused.

use std::time::Duration;

use ottla_types::{JavaTrim as _, SortedMap};
use serde_json::Value;

use super::bearer::Jws;
use super::endpoint::ALLOWED_URLS;
use super::jwt::{JWKS_URL, Validator};
use super::login_modules::Options;
use super::token_source::{HANDLER, TOKEN_URL, TokenSource};
use super::{Settings, SettingsError, text};

/// The value of `sasl.server.callback.handler.class`.
pub const VALIDATOR: &str = "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler";
/// The value of `sasl.login.callback.handler.class`.
pub const LOGIN: &str = "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler";

/// These lists name options without `oauth.`.
const OF_VALIDATOR: &str = "jwks.endpoint.uri jwks.refresh.seconds valid.issuer.uri check.issuer \
    check.audience check.access.token.type username.claim username.prefix fallback.username.claim \
    fallback.username.prefix";
const OF_LOGIN: &str = "access.token.location";
const OF_TOKEN_ENDPOINT: &str = "token.endpoint.uri client.secret scope audience";
const OF_BOTH: &str = "client.id connect.timeout.seconds read.timeout.seconds";
const OF_TLS: &str = "ssl.truststore.location ssl.truststore.password ssl.truststore.type \
    ssl.truststore.certificates ssl.endpoint.identification.algorithm";
const WITHOUT_EFFECT: &str = "config.id enable.metrics fail.fast groups.claim groups.claim.delimiter \
    http.retries http.retry.pause.millis include.accept.header jwks.expiry.seconds \
    jwks.ignore.key.use jwks.refresh.min.pause.seconds max.token.expiry.seconds \
    ssl.secure.random.implementation access.token.is.jwt introspection.token.param.name";
/// They are listed because variables and system properties can only be looked up by name.
const UNSUPPORTED_BY_VALIDATOR: &str = "introspection.endpoint.uri userinfo.endpoint.uri \
    custom.claim.check valid.token.type validation.skip.type.check server.bearer.token \
    server.bearer.token.location force.jsonpath.username.extraction tokens.not.jwt";
const UNSUPPORTED_BY_LOGIN: &str = "access.token refresh.token refresh.token.location \
    password.grant.username password.grant.password client.assertion client.assertion.location \
    client.assertion.type client.credentials.grant.type";

const EXTENSION: &str = "oauth.sasl.extension.";

/// What Strimzi checks in a token beyond Kafka's rules, and how it names the user.
pub struct Claims {
    audience: Option<String>,
    checks_type: bool,
    /// Claims with their prefixes. The first that the token has counts.
    names: Vec<(String, String)>,
}

impl Claims {
    /// The user of a token whose signature, times and issuer are right.
    pub fn user(&self, token: &Jws<'_>) -> Result<String, String> {
        let kind = token.claims.get("typ").or_else(|| token.claims.get("token_type"));
        if self.checks_type && kind.and_then(Value::as_str) != Some("Bearer") {
            return Err("its claim typ is not Bearer; see oauth.check.access.token.type".to_owned());
        }
        if self.audience.as_ref().is_some_and(|own| token.strings("aud").all(|it| it != own)) {
            return Err("its audience is not oauth.client.id".to_owned());
        }
        let is_absent =
            |claim: &str| token.claims.get(claim).is_none_or(|it| it.is_null() || it == "");
        let found = self.names.iter().find(|(claim, _)| !is_absent(claim));
        let (claim, prefix) = found.ok_or("it has no user name in oauth.username.claim")?;
        let name = format!("{prefix}{}", token.subject(claim)?);
        i16::try_from(name.len()).map_err(|_| "its user name is too long")?;
        Ok(name)
    }
}

/// The options of a JAAS entry. As in Strimzi, system properties and variables take precedence.
struct Given<'a> {
    options: &'a Options,
    java: Settings<'a>,
    warnings: Vec<String>,
}

impl<'a> Given<'a> {
    fn new(
        options: &'a Options,
        java: Settings<'a>,
        unsupported: &str,
    ) -> Result<Self, SettingsError> {
        let mut given = Self { options, java, warnings: Vec::new() };
        let ignored = names(WITHOUT_EFFECT).filter(|name| given.get(name).is_some());
        given.warnings = ignored.map(|name| format!("oauth.{name} has no effect")).collect();
        let own = options.keys().filter(|key| !key.starts_with(EXTENSION));
        let mut own = own.filter_map(|key| key.strip_prefix("oauth."));
        match own
            .find(|it| !is_known(it))
            .or_else(|| names(unsupported).find(|it| given.get(it).is_some()))
        {
            Some(name) => Err(SettingsError(format!(
                "Strimzi's option oauth.{} is not supported",
                name.escape_debug()
            ))),
            None => Ok(given),
        }
    }

    fn raw(&self, name: &str) -> Option<String> {
        let key = format!("oauth.{name}");
        (self.java)(&key).or_else(|| self.options.get(&key).cloned())
    }

    fn get(&self, name: &str) -> Option<String> {
        text(&|name| self.raw(name), name)
    }

    fn required(&self, name: &str, reason: &str) -> Result<String, SettingsError> {
        self.get(name).ok_or_else(|| SettingsError(format!("set oauth.{name}{reason}")))
    }

    fn flag(&self, name: &str, default: bool) -> Result<bool, SettingsError> {
        match self.get(name).map(|it| it.to_ascii_lowercase()).as_deref() {
            None => Ok(default),
            Some("true" | "yes" | "y" | "1") => Ok(true),
            Some("false" | "no" | "n" | "0") => Ok(false),
            Some(_) => Err(SettingsError(format!("oauth.{name} is neither true nor false"))),
        }
    }

    fn millis(&self, name: &str, default_seconds: u32) -> Result<String, SettingsError> {
        let seconds = self.get(name).map_or(Ok(default_seconds), |it| it.parse());
        let seconds =
            seconds.map_err(|_| SettingsError(format!("oauth.{name} is not a valid number")))?;
        Ok(seconds.saturating_mul(1000).to_string())
    }

    /// `None` if it is not set. As in Strimzi, a value that is not positive counts as that.
    fn timeout(&mut self, kind: &str) -> Result<Option<Duration>, SettingsError> {
        let name = format!("{kind}.timeout.seconds");
        let seconds = self.get(&name).map(|it| it.parse::<i32>()).transpose();
        match seconds.map_err(|_| SettingsError(format!("oauth.{name} is not a valid number")))? {
            Some(..=0) => {
                self.warnings.push(format!("oauth.{name} has no effect: it is not positive"));
                Ok(None)
            }
            seconds => Ok(seconds.map(|it| Duration::from_secs(it.unsigned_abs().into()))),
        }
    }

    /// Warns of the JAAS entry's options in `lists`. Variables can be meant for another entry.
    fn warn_of(&mut self, lists: &[&str], reason: &str) {
        let keys = lists.iter().flat_map(|list| names(list)).map(|name| format!("oauth.{name}"));
        let set = keys.filter(|key| self.options.contains_key(key));
        self.warnings.extend(set.map(|key| format!("{key} has no effect {reason}")));
    }

    /// The JAAS options that Kafka's classes would take.
    fn kafka_options(&self) -> Options {
        let tls = names(OF_TLS).filter_map(|name| Some((name.to_owned(), self.raw(name)?)));
        let extensions = self.options.iter().filter_map(|(key, value)| {
            Some((format!("extension_{}", key.strip_prefix(EXTENSION)?), value.clone()))
        });
        tls.chain(extensions).collect()
    }

    /// The system properties. Strimzi has no list of allowed URLs.
    fn allowing(&self, url: &'a str) -> impl Fn(&str) -> Option<String> + use<'a> {
        let java = self.java;
        move |key| if key == ALLOWED_URLS { Some(url.to_owned()) } else { java(key) }
    }
}

fn names(list: &str) -> impl Iterator<Item = &str> + Clone {
    list.split(' ')
}

fn is_known(name: &str) -> bool {
    let read = [OF_VALIDATOR, OF_LOGIN, OF_TOKEN_ENDPOINT, OF_BOTH, OF_TLS];
    let others = [WITHOUT_EFFECT, UNSUPPORTED_BY_VALIDATOR, UNSUPPORTED_BY_LOGIN];
    read.into_iter().chain(others).flat_map(names).any(|known| known == name)
}

/// A warning for each unknown `oauth.*` among the names of system `properties`, which include the
/// variables `OAUTH_*`. Unless one of the `values` of all settings is a class of Strimzi, they are
/// another program's.
pub fn strimzi_warnings<'a>(
    mut values: impl Iterator<Item = &'a str>,
    properties: impl Iterator<Item = &'a String>,
) -> Vec<String> {
    if !values.any(|value| [VALIDATOR, LOGIN].contains(&value.java_trim())) {
        return Vec::new();
    }
    let unknown =
        properties.filter(|key| key.strip_prefix("oauth.").is_some_and(|it| !is_known(it)));
    let warning = |key: &String| {
        let variable = key.to_ascii_uppercase().replace('.', "_");
        format!("unknown option {} or -D{} is ignored", variable.escape_debug(), key.escape_debug())
    };
    unknown.map(warning).collect()
}

/// The validator for [`VALIDATOR`]. Adds a warning for each option without an effect.
pub fn validator(
    options: &Options,
    kafka: Settings<'_>,
    java: Settings<'_>,
    warnings: &mut Vec<String>,
) -> Result<Validator, SettingsError> {
    let mut given = Given::new(options, java, UNSUPPORTED_BY_VALIDATOR)?;
    let url = given.required("jwks.endpoint.uri", ", so that signatures can be checked")?;
    let issuer = match given.flag("check.issuer", true)? {
        true => {
            given.required("valid.issuer.uri", ", or oauth.check.issuer=false to accept any")?
        }
        false => given.get("valid.issuer.uri").unwrap_or_default(),
    };
    let settings = SortedMap::from([
        (JWKS_URL, url.clone()),
        ("sasl.oauthbearer.jwks.endpoint.refresh.ms", given.millis("jwks.refresh.seconds", 300)?),
        ("sasl.oauthbearer.clock.skew.seconds", "0".to_owned()),
        ("sasl.oauthbearer.expected.issuer", issuer),
        ("sasl.oauthbearer.allow.unverified.issuer", true.to_string()),
        ("sasl.oauthbearer.allow.unverified.audience", true.to_string()),
    ]);
    let settings = |key: &str| match key.starts_with("sasl.oauthbearer.jwks.endpoint.retry.") {
        true => kafka(key),
        false => settings.get(key).cloned(),
    };
    let mut validator = Validator::new(&given.kafka_options(), &settings, &given.allowing(&url))?;
    validator.strimzi = Some(claims(&given)?);
    let half = validator.source.timeout / 2;
    validator.source.timeout =
        given.timeout("connect")?.unwrap_or(half) + given.timeout("read")?.unwrap_or(half);
    if text(kafka, HANDLER).as_deref() != Some(LOGIN) {
        let of_login = [OF_LOGIN, OF_TOKEN_ENDPOINT, UNSUPPORTED_BY_LOGIN];
        given.warn_of(&of_login, "without Strimzi's class for logins");
    }
    warnings.append(&mut given.warnings);
    Ok(validator)
}

fn claims(given: &Given<'_>) -> Result<Claims, SettingsError> {
    let mut names = Vec::new();
    for kind in ["username", "fallback.username"] {
        match (given.get(&format!("{kind}.claim")), given.raw(&format!("{kind}.prefix"))) {
            (None, None) => {}
            (Some(claim), _) if claim.starts_with('[') => {
                return Err(SettingsError(format!(
                    "oauth.{kind}.claim must be a name, not a path"
                )));
            }
            (Some(claim), prefix) if kind == "username" || !names.is_empty() => {
                names.push((claim, prefix.unwrap_or_default()));
            }
            (None, Some(_)) => {
                return Err(SettingsError(format!("oauth.{kind}.prefix needs oauth.{kind}.claim")));
            }
            (Some(_), _) => {
                return Err(SettingsError(format!(
                    "oauth.{kind}.claim needs oauth.username.claim"
                )));
            }
        }
    }
    if names.is_empty() {
        names.push(("sub".to_owned(), String::new()));
    }
    let audience = || given.required("client.id", ", which oauth.check.audience compares");
    Ok(Claims {
        audience: given.flag("check.audience", false)?.then(audience).transpose()?,
        checks_type: given.flag("check.access.token.type", true)?,
        names,
    })
}

/// The tokens for [`LOGIN`]. A node shares its JAAS entry with the validator of that listener.
pub fn token_source(
    options: &Options,
    kafka: Settings<'_>,
    java: Settings<'_>,
    is_node: bool,
) -> Result<TokenSource, SettingsError> {
    let mut given = Given::new(options, java, UNSUPPORTED_BY_LOGIN)?;
    if !is_node {
        given.warn_of(&[OF_VALIDATOR, UNSUPPORTED_BY_VALIDATOR], "in a login");
    }
    let mut settings =
        SortedMap::from([("sasl.oauthbearer.scope", given.get("scope").unwrap_or_default())]);
    // The defaults are Kafka's. With Strimzi's, a request that hangs would delay the next for two minutes.
    for (kind, key) in
        [("connect", "sasl.login.connect.timeout.ms"), ("read", "sasl.login.read.timeout.ms")]
    {
        let millis = given.timeout(kind)?.map(|it| it.as_millis().min(u32::MAX.into()));
        settings.extend(millis.map(|millis| (key, millis.to_string())));
    }
    let url = match given.get("access.token.location") {
        Some(path) => {
            given.warn_of(&[OF_TOKEN_ENDPOINT], "with oauth.access.token.location");
            format!("file:{path}")
        }
        None => {
            let (id, secret) =
                (given.required("client.id", "")?, given.required("client.secret", "")?);
            settings.insert("sasl.oauthbearer.client.credentials.client.id", id);
            settings.insert("sasl.oauthbearer.client.credentials.client.secret", secret);
            given.required("token.endpoint.uri", ", or oauth.access.token.location")?
        }
    };
    settings.insert(TOKEN_URL, url.clone());
    let is_of_login = |key: &str| key.starts_with("sasl.login.") && key != HANDLER;
    let settings =
        |key: &str| settings.get(key).cloned().or_else(|| is_of_login(key).then(|| kafka(key))?);
    let mut source = TokenSource::new(&given.kafka_options(), &settings, &given.allowing(&url))?;
    given.get("audience").inspect(|audience| source.ask_for_audience(audience));
    source.warnings = given.warnings;
    Ok(source)
}
