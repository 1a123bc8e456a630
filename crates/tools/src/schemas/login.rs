//! Reads the credentials for a schema registry from the settings of Confluent's serializers.
//!
//! Error messages never quote a value, because it could be a secret.

use ottla_config::java_options;
use ottla_formats::schemas::login::{BEARER_HEADERS, Login, basic_auth_header};
use ottla_security::sasl::{ClientLogin, Mechanism};

use crate::Failure;
use crate::client_config::ClientConfig;

/// This prefix is required on a registry's TLS settings, because `ssl.*` alone applies to the
/// brokers. It is optional on the registry's other settings.
pub(super) const PREFIX: &str = "schema.registry.";
const BASIC_SOURCE_KEY: &str = "basic.auth.credentials.source";
const BEARER_SOURCE_KEY: &str = "bearer.auth.credentials.source";
const ISSUER_URL_KEY: &str = "bearer.auth.issuer.endpoint.url";

/// Returns the value of a registry setting, with or without [`PREFIX`], unless it is empty.
pub(super) fn setting<'c>(config: &'c ClientConfig, key: &str) -> Option<&'c str> {
    let value = config.text(&format!("{PREFIX}{key}")).or_else(|| config.text(key));
    value.filter(|value| !value.is_empty())
}

fn upper_case(config: &ClientConfig, key: &str) -> Option<String> {
    setting(config, key).map(str::to_ascii_uppercase)
}

/// Returns true for a setting with which a client proves its identity to a registry: a password, a
/// token, a client certificate, or the order to use the credentials for the brokers.
pub(super) fn is_credential(key: &str) -> bool {
    let starts_with_any =
        |key: &str, starts: &[&str]| starts.iter().any(|start| key.starts_with(start));
    let short_key = key.strip_prefix(PREFIX);
    let client_certificate = ["ssl.key", "ssl.certificate.", "ottla.ssl.key."];
    starts_with_any(short_key.unwrap_or(key), &["basic.auth.", "bearer.auth."])
        || short_key.is_some_and(|key| starts_with_any(key, &client_certificate))
}

/// Returns the credentials that the `basic.auth.*` and `bearer.auth.*` settings describe.
pub(super) fn login(config: &ClientConfig) -> Result<Login, Failure> {
    let user_info = match upper_case(config, BASIC_SOURCE_KEY).as_deref() {
        None | Some("USER_INFO" | "URL") => {
            setting(config, "basic.auth.user.info").map(str::to_owned)
        }
        Some("SASL_INHERIT") => Some(inherited_user_info(config)?),
        Some(_) => {
            return Err(Failure::Message(format!(
                "{BASIC_SOURCE_KEY} must be USER_INFO, URL or SASL_INHERIT."
            )));
        }
    };
    let mut login = Login::default();
    let mut token = None;
    match upper_case(config, BEARER_SOURCE_KEY).as_deref() {
        None | Some("STATIC_TOKEN") => token = setting(config, "bearer.auth.token"),
        Some("OAUTHBEARER") => login.oauth = Some(client_credentials_login(config)?),
        Some("SASL_OAUTHBEARER_INHERIT") => login.oauth = Some(inherited_oauth_login(config)?),
        Some(_) => {
            return Err(Failure::Message(format!(
                "{BEARER_SOURCE_KEY} must be STATIC_TOKEN, OAUTHBEARER or SASL_OAUTHBEARER_INHERIT."
            )));
        }
    }
    let is_bearer = token.is_some() || login.oauth.is_some();
    let authorization = match user_info.as_deref() {
        None => token.map(|token| format!("Bearer {token}")),
        Some(_) if is_bearer => {
            let other = if token.is_some() { "bearer.auth.token" } else { BEARER_SOURCE_KEY };
            return Err(Failure::Message(format!(
                "Set basic.auth.user.info or {other}, not both."
            )));
        }
        Some(user) if user.contains(':') => Some(basic_auth_header(user)),
        Some(_) => return Err(Failure::message("basic.auth.user.info must be USER:PASSWORD.")),
    };
    login.headers.extend(authorization.map(|value| ("authorization", value)));
    if is_bearer {
        for (header, key, _) in BEARER_HEADERS {
            login.headers.extend(setting(config, key).map(|value| (header, value.to_owned())));
        }
    }
    Ok(login)
}

/// Returns the user name and password for the brokers, as `USER:PASSWORD`.
fn inherited_user_info(config: &ClientConfig) -> Result<String, Failure> {
    let settings = |key: &str| match key {
        "sasl.mechanism" => Some("PLAIN".to_owned()),
        "sasl.jaas.config" => config.text(key).map(str::to_owned),
        _ => None,
    };
    let java = |name: &str| java_options::property(&config.env, name);
    let login = ClientLogin::for_client(&settings, &java).ok();
    // Wherever the login has found them, the message of PLAIN is NUL, user, NUL, password.
    let message = login.and_then(|login| login.start(0).ok()).map(|(_, message)| message);
    match message.as_deref() {
        Some([0, rest @ ..]) => Ok(String::from_utf8_lossy(rest).replacen('\0', ":", 1)),
        _ => Err(Failure::message(
            "SASL_INHERIT needs a username and a password, in sasl.jaas.config or in sasl.username \
             and sasl.password.",
        )),
    }
}

/// Returns the OAuth login for the brokers, whose tokens the registry accepts too.
fn inherited_oauth_login(config: &ClientConfig) -> Result<ClientLogin, Failure> {
    let (_, security) = config.security()?;
    let login = security.login.filter(|login| login.mechanism() == Mechanism::OAuthBearer);
    login.ok_or_else(|| {
        Failure::message("SASL_OAUTHBEARER_INHERIT needs a security.protocol with SASL, and sasl.mechanism=OAUTHBEARER.")
    })
}

/// Returns a login that fetches and renews tokens with OAuth's client credentials grant. Kafka's
/// OAUTHBEARER login does exactly that, so this passes the registry's settings under Kafka's names.
fn client_credentials_login(config: &ClientConfig) -> Result<ClientLogin, Failure> {
    let required = |key: &str| {
        setting(config, key).ok_or_else(|| {
            Failure::Message(format!("{BEARER_SOURCE_KEY}=OAUTHBEARER needs {key}."))
        })
    };
    let url = required(ISSUER_URL_KEY)?;
    let (id, secret) = (required("bearer.auth.client.id")?, required("bearer.auth.client.secret")?);
    let entry = jaas_entry(config);
    const KAFKA_URL_KEY: &str = "sasl.oauthbearer.token.endpoint.url";
    let settings = |key: &str| {
        Some(String::from(match key {
            "sasl.mechanism" => "OAUTHBEARER",
            "sasl.jaas.config" => entry.as_str(),
            KAFKA_URL_KEY => url,
            "sasl.oauthbearer.client.credentials.client.id" => id,
            "sasl.oauthbearer.client.credentials.client.secret" => secret,
            "sasl.oauthbearer.scope" => setting(config, "bearer.auth.scope")?,
            _ => return None,
        }))
    };
    // Serializers outside Java have no list of allowed URLs, so it applies only if there is one.
    let java = |name: &str| {
        let is_list = name == "org.apache.kafka.sasl.oauthbearer.allowed.urls";
        java_options::property(&config.env, name).or_else(|| is_list.then(|| url.to_owned()))
    };
    ClientLogin::for_client(&settings, &java)
        .map_err(|error| Failure::Message(error.to_string().replace(KAFKA_URL_KEY, ISSUER_URL_KEY)))
}

/// Builds a JAAS entry with the registry's trust store, which is also used to verify the token
/// issuer. Kafka's login reads the issuer's trust store only from JAAS options.
fn jaas_entry(config: &ClientConfig) -> String {
    let mut entry =
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required".to_owned();
    for name in ["location", "password", "type", "certificates"] {
        if let Some(value) = config.text(&format!("{PREFIX}ssl.truststore.{name}")) {
            let value =
                value.replace('\\', r"\\").replace('"', "\\\"").replace(['\r', '\n'], r"\n");
            entry += &format!(" ssl.truststore.{name}=\"{value}\"");
        }
    }
    entry + ";"
}
