//! TLS and logins of the HTTP server, from the settings.

use std::sync::Arc;

use super::StartError;
use super::storage::Platform;
use crate::broker::tls::Tls;
use crate::config::listeners::SecurityProtocol;
use crate::config::{Config, keys};
use crate::http::{Http, HttpSecurity};
use crate::network::Listener;

/// The name in `listener.name.http.ssl.*`.
const LISTENER: &str = "HTTP";

/// Turns TLS on if it is set, and returns how users can log in. `listeners` are those for clients, or
/// those of a node that is only a controller.
pub fn configure(
    http: Option<&Http>,
    config: &Config,
    tls: &Tls,
    listeners: &[Listener],
    platform: &Platform,
) -> Result<HttpSecurity, StartError> {
    let Some(http) = http else { return Ok(HttpSecurity::default()) };
    let has_tls = config.get(keys::OTTLA_HTTP_SSL_ENABLE);
    if has_tls {
        // As with SASL_SSL, the general `ssl.client.auth` does not apply.
        http.set_tls(tls.server(config, LISTENER, SecurityProtocol::SaslSsl)?);
    }
    let settings = config.listener(LISTENER);
    let client_auth = settings.own("ssl.client.auth").map(str::trim);
    let certificates = has_tls && client_auth.is_some_and(|it| !it.eq_ignore_ascii_case("none"));
    let mut all = listeners.iter().filter_map(Listener::authenticator);
    let users = match config.get(keys::OTTLA_HTTP_LOGIN_LISTENER) {
        Some(name) => {
            let named = all.find(|it| it.listener().eq_ignore_ascii_case(&name));
            let key = keys::OTTLA_HTTP_LOGIN_LISTENER.name;
            let missing = || format!("{key} is {name}, which is no SASL listener of this node");
            Some(named.ok_or_else(|| StartError::Bind(missing()))?)
        }
        // The users of the inter-broker listener are often only the brokers.
        None => all.min_by_key(|it| it.listener() == config.node().inter_broker_listener),
    };
    if config.get(keys::OTTLA_HTTP_METRICS_LOGIN_ENABLE) && users.is_none() && !certificates {
        return Err(StartError::Bind(
            "ottla.http.metrics.login.enable needs a SASL listener, or ottla.http.ssl.enable and \
             listener.name.http.ssl.client.auth"
                .to_owned(),
        ));
    }
    Ok(HttpSecurity {
        node: platform.secure.broker_security(),
        users: users.map(Arc::clone),
        certificates,
    })
}
