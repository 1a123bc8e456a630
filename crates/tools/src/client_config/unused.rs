//! Decides what happens to the settings that a command has not read.
//!
//! An application's file has many settings that no command needs, such as `session.timeout.ms` for
//! `ottla topics list`. Mentioning those on every command would teach users to ignore the output.
//! So an unused setting is mentioned only if the user typed it, if no Kafka client knows its key,
//! or if it concerns security.

use super::property::Source;
use super::{ClientConfig, boolean, is_for_registry, keys, simple_name, spring};
use crate::Failure;
use crate::target::REGISTRY_SETTING;

/// A command that does not read one of these settings behaves as if it had this value.
const DEFAULTS: [(&str, &str); 16] = [
    ("acks", "all"),
    ("acks", "-1"),
    ("allow.auto.create.topics", "false"),
    ("auto.offset.reset", "earliest"),
    ("auto.register.schemas", "false"),
    ("check.crcs", "true"),
    ("enable.auto.commit", "false"),
    ("enable.auto.offset.store", "true"),
    ("enable.idempotence", "true"),
    ("enable.partition.eof", "false"),
    ("enable.ssl.certificate.verification", "true"),
    ("group.protocol", "classic"),
    ("isolation.level", "read_committed"),
    ("request.required.acks", "-1"),
    ("request.required.acks", "all"),
    ("use.latest.version", "true"),
];

impl ClientConfig {
    /// Returns all warnings, including those about settings that were not read. This is for Kafka's
    /// tools and for servers, which go on as the originals do.
    pub fn into_warnings(mut self) -> Vec<String> {
        let unread = self.unread();
        self.warnings.append(&mut self.unusable);
        for key in unread {
            // Values are left out, since they may be passwords.
            let key = keys::shown(&key);
            self.warnings.push(match spring::advice(key) {
                Some(advice) => format!("the setting {key} has no effect. {advice}"),
                None => format!("the setting {key} has no effect."),
            });
        }
        self.warnings
    }

    /// Returns the notes for one of Ottla's own commands. Fails if the command would go without a
    /// setting that changes its result or protects it.
    pub fn into_notes(self) -> Result<Vec<String>, Failure> {
        if let Some(problem) = self.unusable.first() {
            return Err(Failure::Usage(problem.clone()));
        }
        if let Some(key) = &self.overridden {
            return Err(keys::overridden(key));
        }
        let mut typed = self.unread().into_iter().filter(|key| self.source(key) == Source::Typed);
        if let Some(key) = typed.find(|key| self.is_essential(key)) {
            let advice = match keys::is_about_security(&key) && !is_for_registry(&key) {
                true => {
                    "Check security.protocol, and use the prefix schema.registry. for a registry's TLS"
                }
                false => "Leave it out",
            };
            return Err(Failure::Usage(format!(
                "-X {key} would have no effect on this command. {advice}"
            )));
        }
        Ok(self.into_warnings())
    }

    /// Returns true unless this setting is a matter of tuning, or asks for what happens anyway.
    fn is_essential(&self, key: &str) -> bool {
        let value = self.properties.get(key).map_or("", |value| value.trim());
        let is_default = |(known, default): &(&str, &str)| {
            let is_same_flag = boolean(value).is_some() && boolean(value) == boolean(default);
            *known == key && (is_same_flag || value.eq_ignore_ascii_case(default))
        };
        if value.is_empty() || DEFAULTS.iter().any(is_default) {
            false
        } else if keys::is_about_security(key) {
            self.calls_registry || !is_for_registry(key)
        } else if key.ends_with("serializer") {
            // The commands read and write bytes, which is what these classes do.
            !["String", "ByteArray"].iter().any(|name| simple_name(value).starts_with(name))
        } else {
            !keys::is_tuning(key)
        }
    }

    /// Returns the keys that were not read, and deserve a mention.
    fn unread(&self) -> Vec<String> {
        let read = self.read.borrow();
        let unread = self.properties.keys().filter(|key| !read.contains(*key));
        unread.filter(|key| self.deserves_mention(key)).cloned().collect()
    }

    fn deserves_mention(&self, unread_key: &str) -> bool {
        // `add-controller` takes the file of a node, where that node's keys do have an effect.
        if self.properties.contains_key("process.roles")
            && ottla_config::ignored::is_known(unread_key)
        {
            return false;
        }
        // Settings that name a registry are shared with the commands that call it.
        let names_registry =
            self.registry_of_file.is_some() || self.properties.contains_key(REGISTRY_SETTING);
        if names_registry && !self.calls_registry && is_for_registry(unread_key) {
            return false;
        }
        match self.source(unread_key) {
            Source::Command | Source::Typed => true,
            Source::NamedFile | Source::VariableFile => !keys::is_harmless(unread_key),
            Source::Option | Source::Variable | Source::Default | Source::Withheld => false,
        }
    }
}
