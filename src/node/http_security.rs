//! TLS and logins of the HTTP server, from the settings.

use std::path::Path;
use std::sync::Arc;

use ottla_broker::tls::Tls;
use ottla_config::listeners::SecurityProtocol;
use ottla_config::{Config, keys};
#[cfg(feature = "program")]
use ottla_formats::schemas::RemoteRegistry;
use ottla_http::{Http, HttpSecurity};
use ottla_network::Listener;
use tracing::warn;

use super::StartError;
use super::storage::Platform;

/// The name in `listener.name.http.ssl.*`.
const LISTENER: &str = "HTTP";

/// Values of `ssl.client.auth`.
const NONE: &str = "none";
const REQUIRED: &str = "required";

/// Turns TLS on if it is set, and returns how users can log in. `listeners` are those for clients, or
/// those of a node that is only a controller.
pub fn configure(
    http: Option<&Http>,
    config: &Config,
    tls: &Tls,
    listeners: &[Listener],
    platform: &Platform,
) -> Result<HttpSecurity, StartError> {
    if http.is_none() && super::registry::address(config).is_none() {
        return Ok(HttpSecurity::default());
    }
    let has_tls = config.get(keys::OTTLA_HTTP_SSL_ENABLE);
    // As with SASL_SSL, the general `ssl.client.auth` does not apply.
    let tls =
        has_tls.then(|| tls.server(config, LISTENER, SecurityProtocol::SaslSsl)).transpose()?;
    if let Some((http, tls)) = http.zip(tls.clone()) {
        http.set_tls(tls);
    }
    let own_auth = if has_tls { client_auth(config, LISTENER) } else { NONE.to_owned() };
    let certificates = own_auth != NONE;
    let mut all = listeners.iter().filter_map(Listener::authenticator);
    let users = match config.get(keys::OTTLA_HTTP_LOGIN_LISTENER) {
        Some(name) => {
            let named = all.find(|it| it.listener().eq_ignore_ascii_case(&name));
            let key = keys::OTTLA_HTTP_LOGIN_LISTENER.name;
            let missing = || format!("{key} is {name}, which is no SASL listener of this node");
            Some(named.ok_or_else(|| StartError::Bind(missing()))?)
        }
        // The users of the inter-broker listener are often only the brokers.
        None => {
            all.min_by_key(|it| it.listener() == config.node().inter_broker_listener).filter(|it| {
                // A password alone must not open the page if it does not open the listener.
                let needs_certificate = config.node().protocols.get(it.listener())
                    == Some(&SecurityProtocol::SaslSsl)
                    && client_auth(config, it.listener()) == REQUIRED;
                !needs_certificate || own_auth == REQUIRED
            })
        }
    };
    if config.get(keys::OTTLA_HTTP_METRICS_LOGIN_ENABLE) && users.is_none() && !certificates {
        return Err(StartError::Bind(
            "ottla.http.metrics.login.enable needs a SASL listener (named in \
             ottla.http.login.listener if it requires certificates), or ottla.http.ssl.enable and \
             listener.name.http.ssl.client.auth"
                .to_owned(),
        ));
    }
    Ok(HttpSecurity {
        node: platform.secure.broker_security(),
        #[cfg(feature = "program")]
        other_registry: other_registry(config)?,
        // Without the program, `cargo_features::check` has refused the setting.
        #[cfg(all(feature = "records", not(feature = "program")))]
        other_registry: None,
        users: users.map(Arc::clone),
        certificates,
        tls,
        open_listeners: Vec::from_iter(
            listeners.iter().filter(|it| it.is_open()).map(|it| it.info().name.clone()),
        ),
    })
}

#[cfg(feature = "program")]
fn other_registry(config: &Config) -> Result<Option<RemoteRegistry>, StartError> {
    let url_key = keys::OTTLA_HTTP_VIEW_SCHEMA_REGISTRY_URL;
    let file_key = keys::OTTLA_HTTP_VIEW_SCHEMA_REGISTRY_CONFIG;
    let invalid = |reason: String| StartError::Bind(format!("{}: {reason}", url_key.name));
    match [url_key, file_key].map(|key| config.get(key).filter(|text| !text.is_empty())) {
        [None, None] => Ok(None),
        [None, Some(_)] => Err(invalid(format!("it must be set if {} is", file_key.name))),
        // Clients can read this setting.
        [Some(url), _] if url.contains('@') => {
            Err(invalid(format!("a login belongs into the file of {}", file_key.name)))
        }
        [Some(url), file] => {
            let (registry, warnings) =
                ottla_tools::registry_of_node(&url, file.as_deref().map(Path::new))
                    .map_err(invalid)?;
            warnings.iter().for_each(|warning| warn!("{}: {warning}", file_key.name));
            Ok(Some(registry))
        }
    }
}

/// The `ssl.client.auth` that is set for this very listener.
fn client_auth(config: &Config, listener: &str) -> String {
    config.listener(listener).own("ssl.client.auth").unwrap_or(NONE).trim().to_ascii_lowercase()
}
