//! How a simulated process starts and ends.

use std::sync::Arc;

use ottla_network::client::Tcp;
use ottla_node::storage::Platform;
use ottla_system::sys::clock::Clock;
use ottla_system::sys::memory_disk::{Fault, MemoryDisk};
use ottla_system::sys::random::Random;
use ottla_types::Timestamp;

/// The wall clock at the beginning.
pub const START: Timestamp = Timestamp(1_700_000_000_000);

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Killed,
    PowerLost,
    Stopped,
}

/// The platform of a new process. One that calls other nodes must get another transport.
pub fn platform(disk: &MemoryDisk, clock: Arc<dyn Clock>, random: &Random) -> Platform {
    Platform {
        disk: disk.shared(),
        clock,
        random: Random::from_seed(random.next_u64()),
        boot_id: None,
        descriptors: 1000,
        transport: Arc::new(Tcp),
        secure: Default::default(),
        remote_store: None,
    }
}

/// Ends a process at once. A `power_failure` also loses a random part of what was not synced.
pub fn terminate<P>(process: P, disk: &MemoryDisk, power_failure: Option<&Random>) {
    // What the process would still do has no effect.
    disk.break_with(Fault::stop(0));
    drop(process);
    match power_failure {
        Some(random) => disk.power_lost(random),
        None => disk.process_killed(),
    }
}
