//! Processes that want to register with the directories and listeners of a broker that still has its
//! session.

use std::collections::BTreeMap;
use std::future::pending;
use std::net::IpAddr;

use crate::cluster::ClusterImage;
use crate::controller::RegisterBroker;
use crate::sys::watch;
use crate::types::BrokerId;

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
pub struct Successors(watch::Sender<BTreeMap<BrokerId, Successor>>);

impl Default for Successors {
    fn default() -> Self {
        Self(watch::Sender::new(BTreeMap::new()))
    }
}

impl Successors {
    /// Notes a process that was refused as a duplicate, if it has the listeners and a directory of
    /// the registered one.
    pub fn note(&self, image: &ClusterImage, refused: &RegisterBroker, peer: IpAddr) {
        let Some(known) = image.broker(refused.id) else { return };
        if known.directories.iter().any(|directory| refused.directories.contains(directory))
            && known.endpoints.iter().all(|endpoint| refused.endpoints.contains(endpoint))
        {
            self.0.send_modify(|all| {
                all.retain(|id, _| image.broker(*id).is_some());
                all.insert(refused.id, Successor { epoch: known.epoch, peer });
            });
        }
    }

    /// Waits for a successor of the broker with this epoch, and removes it.
    pub async fn next(&self, id: BrokerId, epoch: i64) -> Successor {
        let find = |all: &BTreeMap<BrokerId, Successor>| {
            all.get(&id).copied().filter(|successor| successor.epoch == epoch)
        };
        let mut all = self.0.subscribe();
        let found = all.wait_for(|all| find(all).is_some()).await.ok().and_then(|all| find(&all));
        let Some(successor) = found else { return pending().await };
        self.0.send_if_modified(|all| all.remove(&id).is_some());
        successor
    }
}
