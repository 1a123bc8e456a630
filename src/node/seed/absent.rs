//! Replaces the seed module in a build without the `seed` feature. Such a build refuses
//! `ottla.seed.dir`.

use std::sync::Arc;

use ottla_broker::BrokerParts;
use ottla_config::Config;
use ottla_http::Started;
use ottla_network::Dispatcher;

use super::{SeedReport, StartError};

/// Returns false, since there is nothing to add.
pub fn has_begun_additions() -> bool {
    false
}

/// A seed that is always absent.
pub struct Seeding;

impl Seeding {
    /// Reads nothing.
    pub async fn open(_: &Config) -> Result<Self, StartError> {
        Ok(Self)
    }

    /// Returns the dispatcher unchanged, since clients have no load to wait for.
    pub fn hold_clients(&self, _: &BrokerParts, inner: Arc<Dispatcher>) -> Arc<Dispatcher> {
        inner
    }

    /// Loads nothing, and returns no warnings.
    pub async fn load(self, _: &Arc<Started>) -> Result<SeedReport, StartError> {
        Ok(SeedReport::default())
    }
}
