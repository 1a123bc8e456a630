//! Stands in for seeds in a build without that feature, which refuses their setting.

use std::sync::Arc;

use ottla_broker::BrokerParts;
use ottla_config::Config;
use ottla_http::Started;
use ottla_network::Dispatcher;

use super::StartError;

pub struct Seeding;

impl Seeding {
    pub async fn open(_: &Config) -> Result<Self, StartError> {
        Ok(Self)
    }

    pub fn hold_clients(&self, _: &BrokerParts, inner: Arc<Dispatcher>) -> Arc<Dispatcher> {
        inner
    }

    pub async fn load(self, _: &Arc<Started>) -> Result<Vec<String>, StartError> {
        Ok(Vec::new())
    }
}
