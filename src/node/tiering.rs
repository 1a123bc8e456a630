//! Opens the store of tiered storage, and runs its tasks.

use std::io;
use std::sync::Arc;

use ottla_stores::StoreSettings;
use tokio::sync::oneshot;
use tracing::{info, warn};

use super::StartError;
use crate::broker::BrokerParts;
use crate::broker::tiering::RemoteStore;
use crate::config::{Config, tiering};
use crate::sys::tasks::DiskTask;
use crate::sys::thread::Priority;

/// The store in a broker's settings, if tiering is on. It need not be reachable.
pub fn open_store(config: &Config) -> Result<Option<RemoteStore>, StartError> {
    if !tiering::is_on(config) || !config.node().is_broker {
        return Ok(None);
    }
    let refusal = |reason| StartError::Storage(format!("cannot use remote storage: {reason}"));
    let (prefix, plugin) = tiering::store_settings(config);
    let settings =
        StoreSettings::parse(tiering::url(config).as_deref(), &plugin).map_err(refusal)?;
    for key in settings.ignored() {
        warn!("{prefix}{} has no effect", key.escape_debug());
    }
    let objects = settings.open().map_err(refusal)?;
    info!("Remote storage is {settings}");
    Ok(Some(RemoteStore { objects, chunk_size: settings.chunk_size() }))
}

/// The thread of tiered storage.
#[derive(Debug)]
pub struct TieringTask {
    stop: oneshot::Sender<()>,
    task: DiskTask,
}

impl TieringTask {
    /// `None` if tiering is off.
    pub fn start(parts: &Arc<BrokerParts>) -> io::Result<Option<Self>> {
        let Some(tiering) = parts.tiering.clone() else { return Ok(None) };
        let (stop, stopped) = oneshot::channel();
        let parts = Arc::clone(parts);
        let task = DiskTask::start("tiering", Priority::Background, async move {
            tokio::select! {
                biased;
                _ = stopped => {}
                never = tiering.run(&parts) => match never {},
            }
        })?;
        Ok(Some(Self { stop, task }))
    }

    /// Uploads in progress are cancelled. The next leader removes what they leave.
    pub fn stop(self) {
        drop(self.stop);
        let _ = self.task.join();
    }
}
