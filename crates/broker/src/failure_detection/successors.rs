//! Processes that want to register with the directories and listeners of a broker that still has its
//! session.

use std::future::pending;
use std::net::IpAddr;

use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::controller::RegisterBroker;
use ottla_system::sys::watch;
use ottla_types::{BrokerId, SortedMap};
use parking_lot::Mutex;

/// A process whose registration was refused.
#[derive(Clone, Copy, Debug)]
pub struct Successor {
    /// The epoch of the registration that it would replace.
    epoch: i64,
    /// Where it has connected from.
    pub peer: IpAddr,
}

/// At most one for each registered broker, until the detection of failures has looked at it.
#[derive(Debug)]
pub struct Successors {
    waiting: watch::Sender<SortedMap<BrokerId, Successor>>,
    /// The epochs of registrations that any other process has asked for.
    contested: Mutex<SortedMap<BrokerId, i64>>,
}

impl Default for Successors {
    fn default() -> Self {
        Self { waiting: watch::Sender::new(SortedMap::new()), contested: Mutex::default() }
    }
}

impl Successors {
    /// Notes a process that was refused as a duplicate. It is a successor if it has the listeners and
    /// a directory of the registered one.
    pub fn note(&self, image: &ClusterImage, refused: &RegisterBroker, peer: IpAddr) {
        let Some(known) = image.broker(refused.id) else { return };
        let mut contested = self.contested.lock();
        contested.retain(|id, _| image.broker(*id).is_some());
        contested.insert(refused.id, known.epoch);
        drop(contested);
        if known.directories.iter().any(|directory| refused.directories.contains(directory))
            && known.endpoints.iter().all(|endpoint| refused.endpoints.contains(endpoint))
        {
            self.waiting.send_modify(|all| {
                all.retain(|id, _| image.broker(*id).is_some());
                all.insert(refused.id, Successor { epoch: known.epoch, peer });
            });
        }
    }

    /// True if another process has tried to register in place of the broker with this epoch.
    pub fn is_contested(&self, id: BrokerId, epoch: i64) -> bool {
        self.contested.lock().get(&id) == Some(&epoch)
    }

    /// Waits for a successor of the broker with this epoch, and removes it.
    pub async fn next(&self, id: BrokerId, epoch: i64) -> Successor {
        let find = |all: &SortedMap<BrokerId, Successor>| {
            all.get(&id).copied().filter(|successor| successor.epoch == epoch)
        };
        let mut all = self.waiting.subscribe();
        let found = all.wait_for(|all| find(all).is_some()).await.ok().and_then(|all| find(&all));
        let Some(successor) = found else { return pending().await };
        self.waiting.send_if_modified(|all| all.remove(&id).is_some());
        successor
    }
}
