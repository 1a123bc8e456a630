//! Opens the store of tiered storage, and runs its tasks.

use std::io;
use std::sync::Arc;

use ottla_broker::BrokerParts;
use ottla_broker::tiering::RemoteStore;
use ottla_config::{Config, tiering};
#[cfg(feature = "tiered-storage")]
use tracing::{info, warn};

use super::StartError;
use super::background::Background;

/// The store in a broker's settings, if tiering is on. It need not be reachable.
pub fn open_store(config: &Config) -> Result<Option<RemoteStore>, StartError> {
    if !tiering::is_on(config) || !config.node().is_broker {
        return Ok(None);
    }
    open(config).map(Some)
}

#[cfg(not(feature = "tiered-storage"))]
fn open(_: &Config) -> Result<RemoteStore, StartError> {
    Err(StartError::Storage("this build has no remote storage".to_owned()))
}

#[cfg(feature = "tiered-storage")]
fn open(config: &Config) -> Result<RemoteStore, StartError> {
    let refusal = |reason| StartError::Storage(format!("cannot use remote storage: {reason}"));
    let (prefix, plugin) = tiering::store_settings(config);
    let mut settings = ottla_stores::StoreSettings::parse(tiering::url(config).as_deref(), &plugin)
        .map_err(refusal)?;
    settings.is_private = config.has_private_data();
    for key in settings.ignored() {
        warn!("{prefix}{} has no effect", key.escape_debug());
    }
    let objects = settings.open().map_err(refusal)?;
    info!("Remote storage is {settings}");
    Ok(RemoteStore { objects, chunk_size: settings.chunk_size() })
}

/// Starts the thread of tiered storage; `None` if that is off. Its stop cancels uploads in progress, and
/// the next leader removes what they leave.
pub fn start(parts: &Arc<BrokerParts>) -> io::Result<Option<Background>> {
    let Some(tiering) = parts.tiering.clone() else { return Ok(None) };
    let parts = Arc::clone(parts);
    Background::run("tiering", async move { match tiering.run(&parts).await {} }).map(Some)
}
