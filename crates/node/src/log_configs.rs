//! The settings for the logs of topics.
//!
//! Deriving them takes longer than opening a small log, so topics with equal overrides share them.

use std::sync::Arc;

use ottla_config::Config;
use ottla_config::topic::{self, Overrides};
use ottla_coordinator::transaction::TRANSACTION_TOPIC;
use ottla_metadata::cluster::{ClusterImage, ConfigResource, Settings, is_internal_topic};
use ottla_storage::log::LogConfig;
use ottla_tiering::record::METADATA_TOPIC;
use parking_lot::Mutex;

/// Maximum number of different results that are kept. The oldest is dropped first.
const KEPT: usize = 32;

/// Derives the settings of logs, and keeps the latest results.
#[derive(Debug, Default)]
pub struct LogConfigs(Mutex<Vec<Derived>>);

/// A result, with all that it depends on.
#[derive(Debug)]
struct Derived {
    config: Arc<Config>,
    overrides: Option<Settings>,
    log: Arc<LogConfig>,
}

impl LogConfigs {
    /// The current settings for the logs of a topic.
    pub fn get(&self, config: &Arc<Config>, image: &ClusterImage, name: &str) -> Arc<LogConfig> {
        let overrides = image.settings(&ConfigResource::topic(name));
        let derived =
            || Arc::new(derive(config, overrides.map_or(&Overrides::new(), |it| it), name));
        if has_own_rules(name) {
            return derived();
        }
        let mut kept = self.0.lock();
        kept.retain(|it| Arc::ptr_eq(&it.config, config));
        if let Some(equal) = kept.iter().rfind(|it| it.overrides.as_ref() == overrides) {
            return Arc::clone(&equal.log);
        }
        if kept.len() == KEPT {
            kept.remove(0);
        }
        let log = derived();
        kept.push(Derived {
            config: config.clone(),
            overrides: overrides.cloned(),
            log: log.clone(),
        });
        log
    }
}

/// True for the broker's own topics.
fn has_own_rules(name: &str) -> bool {
    is_internal_topic(name) || name == METADATA_TOPIC
}

/// Derives the settings. The name matters only if [`has_own_rules`] is true for it.
fn derive(config: &Config, overrides: &Overrides, name: &str) -> LogConfig {
    let mut log = topic::log_config(overrides, config);
    log.tiering.take_if(|_| has_own_rules(name));
    // No controller knows a broker's static defaults. The store would return a key that compaction has
    // deleted, and the list of objects has no keys.
    log.cleanup_policy.compact &= log.tiering.is_none() && name != METADATA_TOPIC;
    if name == TRANSACTION_TOPIC {
        // A step could store that a transaction is complete long before its markers: `log/write_back.rs`.
        log.flush_bytes = u64::MAX;
    }
    if name == METADATA_TOPIC {
        // Synced segments are deleted on the word of these records, so a power failure must not take them.
        log.flush_messages = 1;
        // Nor must the broker's defaults, if someone has created the topic by hand.
        let unlimited = |key, value| if overrides.contains_key(key) { value } else { -1 };
        log.retention_ms = unlimited("retention.ms", log.retention_ms);
        log.retention_bytes = unlimited("retention.bytes", log.retention_bytes);
    }
    log
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(retentions: &[(&str, usize)]) -> ClusterImage {
        let mut image = ClusterImage::empty("c");
        for (topic, millis) in retentions {
            let own = [("retention.ms".into(), millis.to_string().into())];
            image.configs.insert(ConfigResource::topic(*topic), Arc::new(own.into()));
        }
        image
    }

    fn config() -> Arc<Config> {
        Arc::new(Config::from_overrides(&[]).unwrap())
    }

    #[test]
    fn settings_are_derived_once_for_topics_with_equal_overrides() {
        let (configs, config) = (LogConfigs::default(), config());
        let image = image(&[("a", 1), ("b", 1), ("c", 2)]);
        let get = |name| configs.get(&config, &image, name);
        assert!(Arc::ptr_eq(&get("a"), &get("b")) && Arc::ptr_eq(&get("x"), &get("y")));
        assert_eq!((get("b").retention_ms, get("c").retention_ms), (1, 2));
        assert_ne!(get(TRANSACTION_TOPIC).flush_bytes, get("x").flush_bytes);
        assert_ne!(get(METADATA_TOPIC).flush_messages, get("x").flush_messages);
    }

    #[test]
    fn new_broker_settings_apply_and_few_results_are_kept() {
        let (configs, config) = (LogConfigs::default(), config());
        for millis in 0..2 * KEPT {
            let log = configs.get(&config, &image(&[("a", millis)]), "a");
            assert_eq!(log.retention_ms, millis as i64);
        }
        assert_eq!(configs.0.lock().len(), KEPT);
        let before = configs.get(&config, &image(&[]), "a");
        assert!(!Arc::ptr_eq(&before, &configs.get(&self::config(), &image(&[]), "a")));
    }
}
