//! Requests that change `advertised.listeners`; `broker/advertised.rs` says how that takes effect.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::{BrokerParts, advertised};
use ottla_config::advertised::KEY;
use ottla_metadata::cluster::ConfigResource;
use ottla_system::sys::clock::within;
use tracing::info;

/// After this time the response is sent anyway: the setting is stored, and the broker keeps trying.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(5);

/// This broker's dynamic value.
pub fn stored(broker: &BrokerParts) -> Option<Arc<str>> {
    broker.image.borrow().settings(&ConfigResource::broker(broker.node_id))?.get(KEY).cloned()
}

/// Checks a new value. One that is stored already must not block changes of other settings.
pub fn check(settings: &BTreeMap<Arc<str>, Arc<str>>, broker: &BrokerParts) -> Result<(), String> {
    match settings.get(KEY).filter(|text| stored(broker).as_ref() != Some(text)) {
        Some(text) => {
            advertised::check(broker.config.current().node(), text, &broker.controller.image())
        }
        None => Ok(()),
    }
}

/// If the value is no longer `before`, waits until clients get the new addresses from this broker.
pub async fn take_effect(broker: &BrokerParts, before: Option<Arc<str>>) {
    let config = broker.config.current();
    if stored(broker) == before || !config.node().is_broker {
        return;
    }
    let mut images = broker.image.subscribe();
    let registered = images.wait_for(|image| advertised::is_registered(config.node(), image));
    if within(REGISTRATION_TIMEOUT, registered).await.is_some() && config.container().is_some() {
        // Testcontainers for Rust waits for this line of Kafka instead of the response.
        info!(target: "kafka.controller.KafkaController", "Checking need to trigger auto leader balancing");
    }
}
