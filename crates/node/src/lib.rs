//! The core of a node: its storage, its place in the cluster, and its work in the background.
//!
//! It knows neither the handlers nor the HTTP server. The crate `ottla` puts all three together; the
//! simulation and the tests of handlers run a core with less around it.
//!
//! Read first: `core.rs`.

mod added_directories;
pub mod authorizer;
mod background;
mod cleaner;
pub mod core;
mod directories;
mod failure;
mod follower;
mod ignored_metadata;
pub mod lifecycle;
pub mod listeners;
mod lost_replicas;
mod lost_transactions;
mod metadata_changes;
mod parts;
pub mod quorum;
mod quorum_servers;
mod repair;
pub mod replication;
pub mod sasl;
mod start_error;
pub mod storage;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod threads;
pub mod tiering;
pub mod topics_at_start;
pub mod transports;
pub mod unsupported;

use std::sync::Arc;

use ottla_config::Config;
use ottla_network::client::Tcp;
use ottla_network::{Listener, Serving, Shared};
use ottla_storage::log_manager::LogStore;
use ottla_system::sys::clock::SystemClock;
use ottla_system::sys::descriptors;
use ottla_system::sys::os::process;
use ottla_system::sys::random::Random;
use ottla_system::sys::real_disk::RealDisk;
use tracing::info;

pub use self::start_error::{StartError, StartFailure};
use self::storage::Platform;
use self::transports::SecureTransports;

/// The real disk, clock and network.
pub fn system_platform() -> Platform {
    Platform {
        disk: RealDisk::shared(),
        clock: SystemClock::shared(),
        random: Random::from_system(),
        boot_id: process::boot_id(),
        descriptors: descriptors::raise_limit_if_low(),
        transport: Arc::new(Tcp),
        secure: SecureTransports::default(),
        remote_store: None,
    }
}

/// Formats new directories if the node may, and opens all of them, unless that would damage them.
pub fn open_storage(config: &Config, platform: &Platform) -> Result<Arc<LogStore>, StartFailure> {
    unsupported::check_stored(config, &*platform.disk)?;
    let (mut added, mut formatted) = (Vec::new(), Ok(()));
    if config.formats_itself() {
        added = added_directories::find(config.node(), &*platform.disk);
        formatted = quorum::format_if_new(config, platform);
    }
    let store =
        formatted.map_err(StartFailure::from).and_then(|()| Ok(storage::open(config, platform)?));
    added_directories::make_provisional(added, &*platform.disk)?;
    store
}

pub fn serve(listeners: Vec<Listener>, shared: &Arc<Shared>) -> Result<Vec<Serving>, StartError> {
    let serve = |listener: Listener| {
        let name = listener.info().name.clone();
        info!("Awaiting socket connections on {name} at {}", listener.local_address());
        // Two processes can bind one port. The second to listen fails.
        listener.listen()?;
        listener.serve(shared.clone()).map_err(StartError::Thread)
    };
    listeners.into_iter().map(serve).collect()
}
