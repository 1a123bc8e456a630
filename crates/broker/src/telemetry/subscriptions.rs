//! Which metrics a client is asked for: the `client-metrics` resources that match it. `[P]`

use std::sync::Arc;

use flate2::Crc;
use ottla_metadata::cluster::Settings;
use ottla_types::SortedSet;
use regex_lite::Regex;
use uuid::Uuid;

/// `interval.ms` where no subscription has a shorter one.
const DEFAULT_INTERVAL_MS: i32 = 300_000;
/// In place of prefixes: all metrics.
const ALL: &str = "*";

/// One `client-metrics` resource.
#[derive(Debug)]
pub struct Subscription {
    prefixes: Vec<Arc<str>>,
    interval_ms: i32,
    /// Attributes of the client, which must all match.
    selectors: Vec<(String, Regex)>,
}

impl Subscription {
    /// Reads stored settings. Fails with the selector that is not understood.
    pub fn parse(settings: &Settings) -> Result<Self, String> {
        let list = |key: &str| {
            let items = settings.get(key).into_iter().flat_map(|text| text.split(','));
            items.map(str::trim).filter(|item| !item.is_empty())
        };
        let selector = |text: &str| {
            let (attribute, pattern) = text.split_once('=')?;
            // Alone first, because the added parentheses could pair with stray ones.
            Regex::new(pattern.trim()).ok()?;
            let whole = Regex::new(&format!("^(?:{})$", pattern.trim())).ok()?;
            Some((attribute.trim().to_owned(), whole))
        };
        let selectors = list("match").map(|text| selector(text).ok_or_else(|| text.to_owned()));
        let interval_ms = settings.get("interval.ms").and_then(|text| text.trim().parse().ok());
        Ok(Self {
            prefixes: list("metrics").map(Arc::from).collect(),
            interval_ms: interval_ms.unwrap_or(DEFAULT_INTERVAL_MS),
            selectors: selectors.collect::<Result<_, _>>()?,
        })
    }
}

/// What one client must push.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The same on all brokers, and another one when the rest changes.
    pub id: i32,
    /// Prefixes of the names of metrics.
    pub prefixes: Arc<[Arc<str>]>,
    pub interval_ms: i32,
}

impl Assignment {
    /// The union of the subscriptions that match a client with these attributes.
    pub fn new(
        subscriptions: &[Subscription],
        instance: Uuid,
        attribute: impl Fn(&str) -> Option<String>,
    ) -> Self {
        let (mut prefixes, mut interval_ms) = (SortedSet::<Arc<str>>::new(), DEFAULT_INTERVAL_MS);
        let matches = |(name, pattern): &(String, Regex)| {
            attribute(name).is_some_and(|value| pattern.is_match(&value))
        };
        for subscription in subscriptions.iter().filter(|one| one.selectors.iter().all(matches)) {
            prefixes.extend(subscription.prefixes.iter().cloned());
            interval_ms = interval_ms.min(subscription.interval_ms);
        }
        if prefixes.contains(ALL) {
            prefixes.retain(|prefix| &**prefix == ALL);
        }
        let mut crc = Crc::new();
        crc.update(instance.as_bytes());
        crc.update(&interval_ms.to_be_bytes());
        for prefix in &prefixes {
            crc.update(prefix.as_bytes());
            crc.update(b",");
        }
        Self { id: crc.sum().cast_signed(), prefixes: prefixes.into_iter().collect(), interval_ms }
    }

    /// True if the client was asked for this metric.
    pub fn includes(&self, metric: &str) -> bool {
        self.prefixes.iter().any(|prefix| &**prefix == ALL || metric.starts_with(&**prefix))
    }
}
