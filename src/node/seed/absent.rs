//! Stands in for seeds in a build without that feature, which refuses their setting.

use std::sync::Arc;

use super::StartError;
use crate::broker::BrokerParts;
use crate::config::Config;
use crate::http::Started;
use crate::network::Dispatcher;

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
