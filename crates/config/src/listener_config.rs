//! Settings of single listeners and their SASL mechanisms (KIP-103, KIP-86). `[P]`
//!
//! `listener.name.LISTENER.MECHANISM.KEY` takes precedence over `listener.name.LISTENER.KEY`, and
//! that over `KEY`. Listener and mechanism are in lower case.

use ottla_security::tls::java_option;

use super::{Config, Definition, FromValue, Key, Scope, Value, keys, table};

const PREFIX: &str = "listener.name.";

/// The parts of a name that begins with `listener.name.`.
#[derive(Clone, Copy, Debug)]
pub struct ListenerKey<'a> {
    pub listener: &'a str,
    pub mechanism: Option<&'a str>,
    pub key: &'static Definition,
}

impl<'a> ListenerKey<'a> {
    /// `None` unless the name has the prefix and ends in a key of the broker.
    pub fn parse(name: &'a str) -> Option<Self> {
        let (listener, rest) = name.strip_prefix(PREFIX)?.split_once('.')?;
        if let Some(key) = table().get(Scope::Broker, rest) {
            return Some(Self { listener, mechanism: None, key });
        }
        let (mechanism, rest) = rest.split_once('.')?;
        Some(Self { listener, mechanism: Some(mechanism), key: table().get(Scope::Broker, rest)? })
    }

    /// True for the keys that can differ between the mechanisms of a listener.
    pub fn is_of_sasl(self) -> bool {
        self.key.name.starts_with("sasl.") || self.key.name == "connections.max.reauth.ms"
    }

    /// True for the keys of TLS and SASL.
    pub fn is_of_security(self) -> bool {
        self.is_of_sasl()
            || self.key.name.starts_with("ssl.")
            || self.key.name == keys::OTTLA_SSL_KEY_LOCATION.name
            || self.key.name == keys::PRINCIPAL_BUILDER_CLASS.name
    }
}

/// The definition of a broker's key, with or without the prefix of a listener.
pub fn definition_of(name: &str) -> Option<&'static Definition> {
    table().get(Scope::Broker, name).or_else(|| Some(ListenerKey::parse(name)?.key))
}

/// The settings as they apply to one listener.
#[derive(Clone, Debug)]
pub struct ListenerConfig<'c> {
    config: &'c Config,
    /// The most specific one first.
    prefixes: Vec<String>,
}

impl Config {
    /// The settings of the listener with this name, in any case.
    #[doc(hidden)]
    pub fn listener(&self, listener: &str) -> ListenerConfig<'_> {
        let prefix = format!("{PREFIX}{}.", listener.to_lowercase());
        ListenerConfig { config: self, prefixes: vec![prefix] }
    }
}

impl ListenerConfig<'_> {
    /// The settings of one of the listener's SASL mechanisms.
    pub fn with_mechanism(&self, mechanism: &str) -> Self {
        let listener = self.prefixes.last().cloned().unwrap_or_default();
        let prefixes = vec![format!("{listener}{}.", mechanism.to_lowercase()), listener];
        Self { config: self.config, prefixes }
    }

    /// The current value of a key.
    pub fn get<T: FromValue + Default>(&self, key: Key<T>) -> T {
        let text = self.prefixed(key.name).map(|(_, text)| text);
        let value = text.and_then(|text| table().get(Scope::Broker, key.name)?.parse(text).ok());
        value.as_ref().and_then(T::from_value).unwrap_or_else(|| self.config.get(key))
    }

    /// The current value as in a properties file, with passwords in clear text; `None` for null.
    pub fn text(&self, key: &str) -> Option<String> {
        if let Some((_, text)) = self.prefixed(key) {
            return Some(text.to_owned());
        }
        match self.config.lookup(key) {
            Some((_, value)) => (*value != Value::Null).then(|| value.to_config_text()),
            None => self.config.other(key).map(str::to_owned),
        }
    }

    /// As [`Self::text`], and Java's options, for which TLS asks too.
    pub fn of_tls(&self, key: &str) -> Option<String> {
        match java_option(key) {
            Some(name) => self.config.java_property(name).map(str::to_owned),
            None => self.text(key),
        }
    }

    /// The value under the most specific prefix alone.
    pub fn own(&self, key: &str) -> Option<&str> {
        self.config.other(&format!("{}{key}", self.prefixes.first()?))
    }

    /// The name under which the current value was set, for messages.
    pub fn name_of(&self, key: &str) -> String {
        self.prefixed(key).map_or_else(|| key.to_owned(), |(name, _)| name)
    }

    fn prefixed(&self, key: &str) -> Option<(String, &str)> {
        self.prefixes.iter().find_map(|prefix| {
            let name = format!("{prefix}{key}");
            self.config.other(&name).map(|text| (name, text))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_prefix_counts() {
        let config = Config::from_overrides(&[
            ("max.connections", "1"),
            ("listener.name.a.max.connections", "2"),
            ("listener.name.a.plain.max.connections", " 3 "),
            ("ssl.key.password", "secret"),
        ])
        .unwrap();
        let (listener, key) = (config.listener("A"), keys::MAX_CONNECTIONS);
        let views = [
            config.listener("B"),
            listener.with_mechanism("SCRAM-SHA-256"),
            listener.with_mechanism("PLAIN"),
        ];
        assert_eq!(views.each_ref().map(|view| view.get(key)), [1, 2, 3]);
        assert_eq!(views.each_ref().map(|view| view.own(key.name)), [None, None, Some("3")]);
        assert_eq!(views[1].name_of(key.name), "listener.name.a.max.connections");
        assert_eq!(listener.text("ssl.key.password").as_deref(), Some("secret"));
        assert_eq!(listener.text("ssl.keystore.type").as_deref(), Some("JKS"));
        assert_eq!(listener.text("ssl.keystore.location"), None);
    }

    #[test]
    fn names_are_split_into_listener_mechanism_and_key() {
        let parts =
            |name| ListenerKey::parse(name).map(|it| (it.listener, it.mechanism, it.key.name));
        assert_eq!(
            parts("listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config"),
            Some(("sasl_ssl", Some("scram-sha-256"), "sasl.jaas.config"))
        );
        assert_eq!(parts("listener.name.ssl.ssl.protocol"), Some(("ssl", None, "ssl.protocol")));
        assert_eq!(parts("listener.name.a.no.such.key"), None);
    }
}
