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
pub mod directory_watch;
mod failure;
mod follower;
mod formatting;
pub mod full_disk;
mod ignored_metadata;
pub mod lifecycle;
pub mod listeners;
pub mod log_configs;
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
use ottla_storage::log_manager::{DirectoryLocks, LogStore};
use ottla_system::sys::clock::SystemClock;
use ottla_system::sys::descriptors;
use ottla_system::sys::os::process;
use ottla_system::sys::random::Random;
use ottla_system::sys::real_disk::RealDisk;
use tracing::info;

pub use self::formatting::lock_directories;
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
pub fn open_locked_storage(
    config: &Config,
    platform: &Platform,
    locks: DirectoryLocks,
) -> Result<Arc<LogStore>, StartFailure> {
    let added = match config.formats_itself() {
        true => formatting::format_new(config, platform, &locks)?,
        false => Vec::new(),
    };
    Ok(storage::open(config, platform, locks, &added)?)
}

/// Locks and opens the directories of a node that binds no ports in between.
pub fn open_storage(config: &Config, platform: &Platform) -> Result<Arc<LogStore>, StartFailure> {
    open_locked_storage(config, platform, lock_directories(config, platform)?)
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
