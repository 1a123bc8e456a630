//! The login at a registry, from the settings of Confluent's serializers. Errors quote no values.

use ottla_config::java_options;
use ottla_formats::schemas::login::{BEARER_HEADERS, Login, basic};
use ottla_security::sasl::{ClientLogin, Mechanism};

use crate::Failure;
use crate::client_config::ClientConfig;

/// Settings of TLS need it, since those without it are for Kafka. Others can have it.
pub(super) const PREFIX: &str = "schema.registry.";
const BEARER_SOURCE: &str = "bearer.auth.credentials.source";
const ISSUER_URL: &str = "bearer.auth.issuer.endpoint.url";

pub(super) fn setting<'c>(config: &'c ClientConfig, key: &str) -> Option<&'c str> {
    let value = config.text(&format!("{PREFIX}{key}")).or_else(|| config.text(key));
    value.filter(|value| !value.is_empty())
}

pub(super) fn login(config: &ClientConfig) -> Result<Login, Failure> {
    if !matches!(setting(config, "basic.auth.credentials.source"), None | Some("USER_INFO" | "URL"))
    {
        return Err(Failure::told("basic.auth.credentials.source must be USER_INFO or URL."));
    }
    let mut login = Login::default();
    let mut token = None;
    match setting(config, BEARER_SOURCE) {
        None | Some("STATIC_TOKEN") => token = setting(config, "bearer.auth.token"),
        Some("OAUTHBEARER") => login.oauth = Some(client_credentials(config)?),
        Some("SASL_OAUTHBEARER_INHERIT") => login.oauth = Some(inherited(config)?),
        Some(_) => {
            return Err(Failure::Told(format!(
                "{BEARER_SOURCE} must be STATIC_TOKEN, OAUTHBEARER or SASL_OAUTHBEARER_INHERIT."
            )));
        }
    }
    let is_bearer = token.is_some() || login.oauth.is_some();
    let authorization = match setting(config, "basic.auth.user.info") {
        None => token.map(|token| format!("Bearer {token}")),
        Some(_) if is_bearer => {
            let other = if token.is_some() { "bearer.auth.token" } else { BEARER_SOURCE };
            return Err(Failure::Told(format!("Set basic.auth.user.info or {other}, not both.")));
        }
        Some(user) if user.contains(':') => Some(basic(user)),
        Some(_) => return Err(Failure::told("basic.auth.user.info must be USER:PASSWORD.")),
    };
    login.headers.extend(authorization.map(|value| ("authorization", value)));
    if is_bearer {
        for (header, key, _) in BEARER_HEADERS {
            login.headers.extend(setting(config, key).map(|value| (header, value.to_owned())));
        }
    }
    Ok(login)
}

fn inherited(config: &ClientConfig) -> Result<ClientLogin, Failure> {
    let (_, security) = config.security()?;
    let login = security.login.filter(|login| login.mechanism() == Mechanism::OAuthBearer);
    login.ok_or_else(|| {
        Failure::told("SASL_OAUTHBEARER_INHERIT needs a security.protocol with SASL, and sasl.mechanism=OAUTHBEARER.")
    })
}

/// Kafka's login with the same grant, which fetches and renews the tokens.
fn client_credentials(config: &ClientConfig) -> Result<ClientLogin, Failure> {
    let required = |key: &str| {
        setting(config, key)
            .ok_or_else(|| Failure::Told(format!("{BEARER_SOURCE}=OAUTHBEARER needs {key}.")))
    };
    let url = required(ISSUER_URL)?;
    let (id, secret) = (required("bearer.auth.client.id")?, required("bearer.auth.client.secret")?);
    let entry = jaas_entry(config);
    const KAFKA_URL: &str = "sasl.oauthbearer.token.endpoint.url";
    let settings = |key: &str| {
        Some(String::from(match key {
            "sasl.mechanism" => "OAUTHBEARER",
            "sasl.jaas.config" => entry.as_str(),
            KAFKA_URL => url,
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
        .map_err(|error| Failure::Told(error.to_string().replace(KAFKA_URL, ISSUER_URL)))
}

/// The registry's trust store also serves the issuer. Kafka's login reads it from JAAS options.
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
