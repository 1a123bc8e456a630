//! Metrics that clients push to the broker (KIP-714), kept for `/metrics`.
//!
//! Kafka advertises the two APIs only with a plug-in that takes the values. Here the first
//! subscription has that role: without one, clients send nothing, as with Kafka's defaults.

mod instances;
mod otlp;
mod series;
mod subscriptions;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicBool, Ordering};

use ottla_metadata::cluster::{ClusterDelta, ClusterImage, ResourceType};
use ottla_protocol::apis::Api;
use parking_lot::{Mutex, MutexGuard};
use tracing::warn;

pub use self::instances::{ClientSeries, Instances, PushHeader, Sender};
pub use self::series::{OWN_LABELS, Push};
use self::subscriptions::Subscription;

/// The subscriptions in force, and what clients have pushed.
#[derive(Debug, Default)]
pub struct Telemetry {
    has_subscriptions: AtomicBool,
    instances: Mutex<Instances>,
}

impl Telemetry {
    /// Applies changed subscriptions.
    pub fn apply(&self, delta: &ClusterDelta, image: &ClusterImage) {
        if !delta.configs.iter().any(|resource| resource.kind == ResourceType::ClientMetrics) {
            return;
        }
        let stored = image.configs.iter().filter(|(it, _)| it.kind == ResourceType::ClientMetrics);
        let parsed = stored.filter_map(|(resource, settings)| {
            let name = &resource.name;
            let ignore = |selector: &String| {
                warn!(
                    "Ignoring client metrics {name:?}: the pattern of {selector:?} is not supported"
                );
            };
            Subscription::parse(settings).inspect_err(ignore).ok()
        });
        let subscriptions: Vec<_> = parsed.collect();
        let has_subscriptions = !subscriptions.is_empty();
        self.instances().set_subscriptions(subscriptions);
        self.has_subscriptions.store(has_subscriptions, Ordering::Relaxed);
    }

    /// True if ApiVersions must leave this API out. It is still served, for the clients that have
    /// seen it before the last subscription was deleted.
    pub fn hides(&self, api_key: i16) -> bool {
        [Api::GetTelemetrySubscriptions.key(), Api::PushTelemetry.key()].contains(&api_key)
            && !self.has_subscriptions.load(Ordering::Relaxed)
    }

    /// Locks the clients.
    pub fn instances(&self) -> MutexGuard<'_, Instances> {
        self.instances.lock()
    }
}
