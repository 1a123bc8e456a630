//! The quotas in force on this node, taken from the cluster's metadata.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use ottla_config::{Config, Key, keys};
use ottla_metadata::cluster::{ClusterDelta, ClusterImage, QuotaEntity, SharedMap};
use ottla_metadata::controller::{CLIENT_ID, IP, USER};
use ottla_network::{Admissions, RateLimits};
use ottla_security::quota::{
    AddressLimits, ClientLimits, ClientQuota, EntityName, QuotaKind, Window,
};
use ottla_system::sys::resolver;
use parking_lot::{Mutex, MutexGuard};
use tracing::warn;

/// Quotas by entity and key, as the metadata have them.
type Stored = SharedMap<(QuotaEntity, Arc<str>), f64>;

/// The quotas of users and client ids, and what clients have used of them.
#[derive(Debug)]
pub struct Quotas {
    /// A bit for each kind of which there is a quota.
    enabled: AtomicU8,
    kinds: [Mutex<ClientQuota>; QuotaKind::ALL.len()],
    /// `None` before the first metadata.
    applied: Mutex<Option<Stored>>,
}

impl Quotas {
    /// No quotas.
    pub fn new(config: &Config) -> Self {
        let kinds =
            QuotaKind::ALL.map(|kind| Mutex::new(ClientQuota::new(kind, window(config, kind))));
        Self { enabled: AtomicU8::new(0), kinds, applied: Mutex::default() }
    }

    /// False if no user or client id has a quota.
    #[inline]
    pub fn has_any(&self) -> bool {
        self.enabled.load(Ordering::Relaxed) != 0
    }

    /// The quotas of one kind, if there are any.
    pub fn of(&self, kind: QuotaKind) -> Option<MutexGuard<'_, ClientQuota>> {
        let is_enabled = self.enabled.load(Ordering::Relaxed) & bit(kind) != 0;
        is_enabled.then(|| self.kinds[kind as usize].lock())
    }

    /// Applies changed quotas and rates of connections. It blocks while it resolves host names.
    pub fn apply(
        &self,
        config: &Config,
        delta: &ClusterDelta,
        image: &ClusterImage,
        admissions: &Admissions,
    ) {
        let stored = &image.security.client_quotas;
        let before = self.applied.lock().replace(stored.clone());
        if before.is_none() || !delta.configs.is_empty() {
            admissions.set_rate_limits(rate_limits(config));
        }
        let changes_nothing = |before: Stored| stored.changes_since(&before).is_empty();
        if changes_nothing(before.unwrap_or_default()) {
            return;
        }
        let mut enabled = 0;
        for kind in QuotaKind::ALL {
            let limits = client_limits(stored, kind);
            enabled |= if limits.is_empty() { 0 } else { bit(kind) };
            self.kinds[kind as usize].lock().set_limits(limits);
        }
        self.enabled.store(enabled, Ordering::Relaxed);
        admissions.set_address_limits(address_limits(stored));
    }
}

fn bit(kind: QuotaKind) -> u8 {
    1 << kind as u8
}

fn window(config: &Config, kind: QuotaKind) -> Window {
    let (samples, seconds) = match kind {
        QuotaKind::ControllerMutation => {
            (keys::CONTROLLER_QUOTA_WINDOW_NUM, keys::CONTROLLER_QUOTA_WINDOW_SIZE_SECONDS)
        }
        _ => (keys::QUOTA_WINDOW_NUM, keys::QUOTA_WINDOW_SIZE_SECONDS),
    };
    let get = |key: Key<i32>| config.get(key).unsigned_abs();
    Window { samples: get(samples), sample: Duration::from_secs(get(seconds).into()) }
}

fn entity_name<'a>(entity: &'a QuotaEntity, kind: &str) -> EntityName<'a> {
    match entity.get(kind) {
        Some(Some(name)) => EntityName::Exact(name),
        Some(None) => EntityName::Default,
        None => EntityName::Absent,
    }
}

fn client_limits(stored: &Stored, kind: QuotaKind) -> ClientLimits {
    let mut limits = ClientLimits::default();
    for ((entity, _), rate) in stored.iter().filter(|((_, key), _)| **key == *kind.key()) {
        limits.insert(entity_name(entity, USER), entity_name(entity, CLIENT_ID), *rate);
    }
    limits
}

fn address_limits(stored: &Stored) -> AddressLimits {
    let mut limits = AddressLimits::default();
    for ((entity, _), rate) in
        stored.iter().filter(|((_, key), _)| &**key == "connection_creation_rate")
    {
        let rate = *rate as u32;
        match entity_name(entity, IP) {
            EntityName::Exact(host) => match resolver::resolve(host, 0) {
                Ok(found) => {
                    limits.addresses.extend(found.iter().map(|one| (one.ip().to_canonical(), rate)))
                }
                Err(error) => {
                    warn!("Ignoring the quota of host {host:?}, which cannot be resolved: {error}")
                }
            },
            EntityName::Default => limits.default = Some(rate),
            EntityName::Absent => {}
        }
    }
    limits
}

/// `max.connection.creation.rate` of the node and of its listeners. The largest int means no limit.
fn rate_limits(config: &Config) -> RateLimits {
    let key = keys::MAX_CONNECTION_CREATION_RATE;
    let limit = |rate: i32| u32::try_from(rate).ok().filter(|_| rate < i32::MAX);
    let node = config.node();
    let listeners =
        node.listeners.iter().chain(&node.controller_listeners).filter_map(|endpoint| {
            let text = config.of_listener(&endpoint.listener, key.name)?;
            Some((endpoint.listener.clone(), limit(text.trim().parse().ok()?)?))
        });
    let window = window(config, QuotaKind::Request);
    RateLimits {
        total: limit(config.get(key)),
        listeners: listeners.collect(),
        burst: window.sample,
        address_burst: window.complete(),
    }
}
