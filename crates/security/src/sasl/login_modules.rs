//! Finds the JAAS entries of a client or listener: in its settings, or in the JAAS file.

use ottla_types::file_url::file_of_url;

use super::endpoint::read_file;
use super::jaas::{self, Entry};
use super::{Mechanism, PACKAGE, Settings, SettingsError, class, text};
use ottla_types::SortedMap;

/// The system property with the path of the JAAS file.
const FILE_PROPERTY: &str = "java.security.auth.login.config";

const PLAIN: &str = "plain.PlainLoginModule";
const SCRAM: &str = "scram.ScramLoginModule";
const OAUTHBEARER: &str = "oauthbearer.OAuthBearerLoginModule";

/// The options of a login module.
pub type Options = SortedMap<String, String>;

/// The entries in force for one mechanism; there can be none.
pub struct LoginModules {
    entries: Vec<Entry>,
    /// What to tell a user who needs an entry and has none.
    advice: String,
}

impl LoginModules {
    /// Those of a client.
    pub fn of_client(settings: Settings<'_>, java: Settings<'_>) -> Result<Self, SettingsError> {
        Self::find("sasl.jaas.config", &["KafkaClient"], settings, java)
    }

    /// Those of a listener, which a node also uses to log in at that listener of other nodes.
    pub fn of_listener(
        listener: &str,
        mechanism: &str,
        settings: Settings<'_>,
        java: Settings<'_>,
    ) -> Result<Self, SettingsError> {
        let key = format!("listener.name.{listener}.{mechanism}.sasl.jaas.config").to_lowercase();
        let section = format!("{}.KafkaServer", listener.to_lowercase());
        Self::find(&key, &[&section, "KafkaServer"], settings, java)
    }

    fn find(
        full_key: &str,
        sections: &[&str],
        settings: Settings<'_>,
        java: Settings<'_>,
    ) -> Result<Self, SettingsError> {
        let section = sections.last().copied().unwrap_or_default();
        let mut advice = format!("set {full_key}, or add it to the section {section} of ");
        let path = text(java, FILE_PROPERTY);
        // With `==`, Java uses only this file.
        let path = path.as_deref().map(|path| path.trim_start_matches('='));
        let path = path.map(|path| path.strip_prefix("file:").map_or(path, file_of_url));
        advice += &path
            .map_or_else(|| format!("a file given by -D{FILE_PROPERTY} in KAFKA_OPTS"), Into::into);
        let entries = match (text(settings, "sasl.jaas.config"), path) {
            (Some(setting), _) => {
                let failed = |reason| SettingsError(format!("{full_key}: {reason}"));
                let entries = jaas::parse_entries(&setting).map_err(|error| failed(error.0))?;
                if entries.len() > 1 {
                    return Err(failed(format!("it has {} login modules, not one", entries.len())));
                }
                entries
            }
            (None, Some(path)) => {
                let failed = |reason| SettingsError(format!("JAAS file {path}: {reason}"));
                let file = read_file(path).map_err(failed)?;
                let file = jaas::parse_file(&file, java);
                let mut file = file.map_err(|error| failed(error.0))?;
                sections.iter().find_map(|name| file.remove(*name)).unwrap_or_default()
            }
            (None, None) => Vec::new(),
        };
        Ok(Self { entries, advice })
    }

    /// True if a module is one for Kerberos.
    pub fn has_kerberos(&self) -> bool {
        self.entries.iter().any(|entry| entry.module.ends_with(".Krb5LoginModule"))
    }

    /// Refuses Java code that would take part in logins. Login modules are a fixed set of names,
    /// because others could check passwords in ways that we do not.
    pub fn check_classes(&self, settings: Settings<'_>) -> Result<(), SettingsError> {
        let logins =
            ["authenticator.DefaultLogin", "oauthbearer.internals.OAuthBearerRefreshingLogin"];
        class(settings, "sasl.login.class", &logins)?;
        let is_known = |entry: &&Entry| {
            let own = entry.module.strip_prefix(PACKAGE);
            own.is_some_and(|name| [PLAIN, SCRAM, OAUTHBEARER].contains(&name))
        };
        match self.entries.iter().find(|entry| !is_known(entry)) {
            None => Ok(()),
            Some(other) => Err(SettingsError(format!(
                "the login module {} is not supported; use Kafka's PlainLoginModule, \
                 ScramLoginModule or OAuthBearerLoginModule",
                other.module.escape_debug()
            ))),
        }
    }

    /// True if there is no entry at all.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The options of the mechanism's modules; the first entry that has a key counts.
    pub fn options(&self, mechanism: Mechanism) -> Option<Options> {
        let is_its = |entry: &&Entry| entry.module.strip_prefix(PACKAGE) == Some(module(mechanism));
        let mut own = self.entries.iter().rev().filter(is_its).peekable();
        own.peek()?;
        Some(own.flat_map(|entry| entry.options.clone()).collect())
    }

    /// The error for a mechanism that needs its module.
    pub fn missing(&self, mechanism: Mechanism) -> SettingsError {
        let (module, advice) = (module(mechanism), &self.advice);
        SettingsError(format!("{mechanism} needs a JAAS entry for {PACKAGE}{module}: {advice}"))
    }
}

fn module(mechanism: Mechanism) -> &'static str {
    match mechanism {
        Mechanism::Plain => PLAIN,
        Mechanism::Scram(_) => SCRAM,
        Mechanism::OAuthBearer => OAUTHBEARER,
    }
}
