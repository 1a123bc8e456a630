//! The broker's settings for tiered storage. `[P]`
//!
//! Kafka loads two plugins, for the store and for the metadata. The usual ones are built in. With any
//! other, tiering stays off.

use super::sources::{Given, GivenSettings};
use super::{Config, keys};

const STORE_PLUGIN: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";
const METADATA_PLUGIN: &str =
    "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager";

/// A setting of the metadata topic.
#[derive(Clone, Copy, Debug)]
pub struct TopicKey {
    suffix: &'static str,
    min: i64,
    max: i64,
}

pub const PARTITIONS: TopicKey = TopicKey::new("num.partitions", 1, i32::MAX as i64);
pub const REPLICAS: TopicKey = TopicKey::new("replication.factor", 1, i16::MAX as i64);
pub const MIN_ISR: TopicKey = TopicKey::new("min.isr", 1, i16::MAX as i64);
pub const RETENTION_MS: TopicKey = TopicKey::new("retention.ms", -1, i64::MAX);
const TOPIC_KEYS: [TopicKey; 4] = [PARTITIONS, REPLICAS, MIN_ISR, RETENTION_MS];

impl TopicKey {
    const fn new(suffix: &'static str, min: i64, max: i64) -> Self {
        Self { suffix, min, max }
    }

    pub fn name(self, config: &Config) -> String {
        format!(
            "{}remote.log.metadata.topic.{}",
            config.get(keys::REMOTE_LOG_METADATA_MANAGER_IMPL_PREFIX),
            self.suffix
        )
    }

    /// Its value, if a valid one is set.
    pub fn get(self, config: &Config) -> Option<i64> {
        let value = config.other(&self.name(config))?.trim().parse().ok()?;
        (self.min..=self.max).contains(&value).then_some(value)
    }
}

/// The URL of the store, if that is how it is named.
pub fn url(config: &Config) -> Option<String> {
    config.get(keys::OTTLA_REMOTE_STORAGE_URL).filter(|url| !url.is_empty())
}

/// True if topics may be tiered. A node that is only a controller needs no store for that.
pub fn is_on(config: &Config) -> bool {
    config.get(keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE)
        && (!config.node().is_broker || missing_plugin(config).is_none())
}

/// The prefix of the store's settings, and those settings without it.
pub fn store_settings(config: &Config) -> (String, Vec<(String, String)>) {
    let prefix = config.get(keys::REMOTE_LOG_STORAGE_MANAGER_IMPL_PREFIX);
    let settings = config.others().filter_map(|(key, text, _)| {
        Some((key.strip_prefix(&prefix)?.to_owned(), text.to_owned()))
    });
    let settings = settings.collect();
    (prefix, settings)
}

fn missing_plugin(config: &Config) -> Option<String> {
    if config.get(keys::REMOTE_LOG_METADATA_MANAGER_CLASS_NAME) != METADATA_PLUGIN {
        return Some(format!(
            "{} must be {METADATA_PLUGIN}",
            keys::REMOTE_LOG_METADATA_MANAGER_CLASS_NAME.name
        ));
    }
    match config.get(keys::REMOTE_LOG_STORAGE_MANAGER_CLASS_NAME) {
        Some(class) if class != STORE_PLUGIN => Some(format!(
            "{} must be {STORE_PLUGIN}",
            keys::REMOTE_LOG_STORAGE_MANAGER_CLASS_NAME.name
        )),
        None if url(config).is_none() => {
            Some(format!("it needs a store in {}", keys::OTTLA_REMOTE_STORAGE_URL.name))
        }
        _ => None,
    }
}

/// Lets a URL turn tiering on.
pub(super) fn complete(settings: &mut GivenSettings) {
    if let Some(url) =
        settings.get(keys::OTTLA_REMOTE_STORAGE_URL.name).filter(|url| !url.text.trim().is_empty())
    {
        let implied = Given { text: "true".to_owned(), origin: url.origin.clone() };
        settings.entry(keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name.to_owned()).or_insert(implied);
    }
}

pub(super) fn check(config: &Config) -> Result<(), String> {
    for key in TOPIC_KEYS.into_iter().filter(|_| is_on(config)) {
        let name = key.name(config);
        if config.other(&name).is_some() && key.get(config).is_none() {
            return Err(format!("{name} must be a number from {} to {}", key.min, key.max));
        }
    }
    Ok(())
}

/// The warning for a key that should turn tiering on, and does not.
pub(super) fn warning(config: &Config, key: &str) -> Option<String> {
    let reason = match config.get(keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE) {
        true if key == keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name && !is_on(config) => {
            missing_plugin(config)?
        }
        false
            if key == keys::OTTLA_REMOTE_STORAGE_URL.name && url(config).is_some()
                || key == keys::REMOTE_LOG_STORAGE_MANAGER_CLASS_NAME.name =>
        {
            format!("{} is false", keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name)
        }
        _ => return None,
    };
    Some(format!("{key} has no effect: {reason}"))
}

pub(super) fn is_of_plugin(config: &Config, key: &str) -> bool {
    [keys::REMOTE_LOG_STORAGE_MANAGER_IMPL_PREFIX, keys::REMOTE_LOG_METADATA_MANAGER_IMPL_PREFIX]
        .into_iter()
        .any(|prefix| key.starts_with(&config.get(prefix)))
}

/// Why a key of a plugin has no effect. The store reports its own when it is opened.
pub(super) fn why_ignored(config: &Config, key: &str) -> Option<&'static str> {
    if !is_on(config) {
        return Some("tiered storage is off");
    }
    let is_read = key.starts_with(&config.get(keys::REMOTE_LOG_STORAGE_MANAGER_IMPL_PREFIX))
        || TOPIC_KEYS.iter().any(|known| known.name(config) == key);
    (!is_read).then_some("brokers reach __remote_log_metadata over the inter-broker listener")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_enough() {
        let config =
            Config::from_overrides(&[(keys::OTTLA_REMOTE_STORAGE_URL.name, "file:///objects")])
                .unwrap();
        assert!(is_on(&config) && config.get(keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE));
        assert_eq!(config.warnings(), [""; 0]);
    }

    #[test]
    fn another_plugin_leaves_tiering_off_with_a_warning() {
        let settings = [
            (keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name, "true"),
            (keys::REMOTE_LOG_STORAGE_MANAGER_CLASS_NAME.name, "com.example.Store"),
        ];
        let config = Config::from_overrides(&settings).unwrap();
        assert!(!is_on(&config));
        assert!(config.warnings()[0].contains(STORE_PLUGIN), "{:?}", config.warnings());
    }

    #[test]
    fn an_invalid_setting_of_the_topic_is_refused() {
        let key = "rlmm.config.remote.log.metadata.topic.num.partitions";
        let error = Config::from_overrides(&[
            (keys::OTTLA_REMOTE_STORAGE_URL.name, "file:///objects"),
            (key, "0"),
        ]);
        assert!(error.unwrap_err().to_string().starts_with(key));
    }
}
