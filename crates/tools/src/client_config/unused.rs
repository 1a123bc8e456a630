//! Decides which of the settings that a command has not read deserve a warning.
//!
//! An application's file has many settings that no command needs, such as `session.timeout.ms` for
//! `ottla topics list`. Warning about those on every command would teach users to ignore warnings.
//! So an unused setting gets a warning only if the user typed it, if no Kafka client knows its key,
//! or if it concerns security.

use super::property::Source;
use super::{ClientConfig, is_for_registry, spring, unless_secret};
use crate::variables;

/// Kafka Streams and Kafka Connect put these prefixes before the keys for one of their clients.
const CLIENT_PREFIXES: [&str; 6] =
    ["admin.", "consumer.", "global.consumer.", "main.consumer.", "producer.", "restore.consumer."];

/// Returns true if some Kafka client knows the key, and the key does not concern security.
fn is_harmless(key: &str) -> bool {
    let key = CLIENT_PREFIXES.iter().find_map(|prefix| key.strip_prefix(prefix)).unwrap_or(key);
    let lines = include_str!("known_keys.txt").lines().filter(|line| !line.starts_with('#'));
    lines.flat_map(str::split_whitespace).any(|known| known == key)
}

impl ClientConfig {
    /// Returns all warnings, including those about settings that were not read.
    pub fn into_warnings(mut self) -> Vec<String> {
        let read = self.read.take();
        for key in &self.ignored {
            if read.contains(key) && !self.properties.contains_key(key) {
                self.warnings.push(format!(
                    "{key} in the file of {} is ignored, so that this command does not disturb your \
                     application's group.",
                    variables::CONFIG
                ));
            }
        }
        let unread = self.properties.keys().filter(|key| !read.contains(*key));
        for key in Vec::from_iter(unread.filter(|key| self.deserves_warning(key))) {
            // Values are left out, since they may be passwords.
            // So is the rest of a key whose `=` was mistyped.
            let key = unless_secret(key.split([':', ' ', '"']).next().unwrap_or(key));
            self.warnings.push(match spring::advice(key) {
                Some(advice) => format!("the setting {key} has no effect. {advice}"),
                None => format!("the setting {key} has no effect."),
            });
        }
        self.warnings
    }

    fn deserves_warning(&self, unread_key: &str) -> bool {
        // `add-controller` takes the file of a node, where that node's keys do have an effect.
        if self.properties.contains_key("process.roles")
            && ottla_config::ignored::is_known(unread_key)
        {
            return false;
        }
        // Settings that name a registry are shared with the commands that call it.
        let names_registry = self.registry_of_file.is_some()
            || self.properties.contains_key(variables::REGISTRY_SETTING);
        if names_registry && !self.calls_registry && is_for_registry(unread_key) {
            return false;
        }
        self.source(unread_key) == Source::Command || !is_harmless(unread_key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_about_security_is_harmless() {
        let words = ["ssl", "sasl", "security", "auth", "https", "password", "secret", "proxy"];
        let lines = include_str!("known_keys.txt").lines().filter(|line| !line.starts_with('#'));
        for key in lines.flat_map(str::split_whitespace) {
            assert!(is_harmless(key) && !words.iter().any(|word| key.contains(word)), "{key}");
        }
    }
}
