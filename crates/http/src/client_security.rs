//! What the HTTP server demands because the node demands it of all Kafka clients. `[P]`
//!
//! Only the listeners that other hosts can reach count, whose names are in `open`. If there are none, all
//! count. An explicit value of the setting in question always wins.

use ottla_config::listeners::{Endpoint, SecurityProtocol};
use ottla_config::{Config, keys};

/// Returns the listeners that count among those for clients, or those of a node that is only a controller.
fn listeners<'c>(config: &'c Config, open: &'c [String]) -> impl Iterator<Item = &'c Endpoint> {
    let node = config.node();
    let all = if node.is_broker { &node.listeners } else { &node.controller_listeners };
    all.iter().filter(move |endpoint| open.is_empty() || open.contains(&endpoint.listener))
}

/// Returns true if no listener accepts an anonymous client.
pub fn all_clients_authenticate(config: &Config, open: &[String]) -> bool {
    listeners(config, open).all(|endpoint| match endpoint.protocol {
        SecurityProtocol::Plaintext => false,
        SecurityProtocol::Ssl => {
            let client_auth = config.listener(&endpoint.listener).text("ssl.client.auth");
            client_auth.is_some_and(|it| it.trim().eq_ignore_ascii_case("required"))
        }
        SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => true,
    })
}

/// Returns true if all clients must use TLS, and the user has not decided whether HTTP uses it.
/// Passwords must then not cross the network.
pub fn lacks_https(config: &Config, open: &[String]) -> bool {
    let has_tls = |endpoint: &Endpoint| {
        matches!(endpoint.protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl)
    };
    !config.is_set(keys::OTTLA_HTTP_SSL_ENABLE.name) && listeners(config, open).all(has_tls)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_open_listener_is_enough_to_demand_nothing() {
        let required = ("ssl.client.auth", "required");
        for (protocols, setting, expected) in [
            ("A:SASL_SSL,B:SASL_SSL", None, (true, true)),
            ("A:SASL_SSL,B:SASL_SSL", Some(("ottla.http.ssl.enable", "false")), (true, false)),
            ("A:SASL_SSL,B:SASL_PLAINTEXT", None, (true, false)),
            ("A:SASL_SSL,B:PLAINTEXT", Some(required), (false, false)),
            ("A:SASL_SSL,B:SSL", None, (false, true)),
            ("A:SASL_SSL,B:SSL", Some(("ssl.client.auth", "requested")), (false, true)),
            ("A:SASL_SSL,B:SSL", Some(required), (true, true)),
            ("A:SSL,B:SSL", Some(("listener.name.a.ssl.client.auth", "required")), (false, true)),
        ] {
            let protocols = format!("{protocols},CONTROLLER:PLAINTEXT");
            let mut settings = vec![
                ("listeners", "A://:9092,B://:9094,CONTROLLER://:9093"),
                ("inter.broker.listener.name", "A"),
                ("listener.security.protocol.map", &protocols),
            ];
            settings.extend(setting);
            let config = Config::from_overrides(&settings).unwrap();
            let found =
                |open| (all_clients_authenticate(&config, open), lacks_https(&config, open));
            let both = ["A", "B"].map(String::from);
            assert_eq!([found(&both), found(&[])], [expected; 2], "{protocols} {setting:?}");
            if protocols.starts_with("A:SASL_SSL") && setting.is_none() {
                assert_eq!(found(&both[..1]), (true, true), "{protocols}");
            }
        }
    }
}
