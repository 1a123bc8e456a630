//! The broker's part in loading a seed folder.
//!
//! One node reads the folder; that code is in `src/node/seed/` of the main crate. It uses a
//! [`SeedWriter`] to send records and committed offsets to the brokers that lead their partitions.
//! [`loaded`] decides which topics a later reset does not have to load again.

pub mod loaded;
mod orders;
mod replica;
mod report;
mod writer;

use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use ottla_config::Config;
use ottla_config::seed::LOADING;
use ottla_metadata::cluster::{ClusterImage, ConfigResource};
use ottla_system::sys::hash::HashMap;
use ottla_types::{Offset, Timestamp, TopicId};
use parking_lot::Mutex;

pub use self::orders::{GroupOffset, SEED_TAG, respond};
pub use self::replica::{read_batches, read_replica};
pub use self::writer::SeedWriter;
use crate::BrokerParts;
use crate::on_demand::ActionError;
use crate::reset::{ResetKind, topics};

/// What a node remembers of the last load of its seed. Resets need it.
#[derive(Debug, Default)]
pub struct SeedState {
    /// The offset at which the seed's records end, by topic and partition.
    ends: Mutex<HashMap<(TopicId, i32), Offset>>,
    /// The topics that this node has loaded, and that a reset may not have to load again.
    pub loaded: Mutex<loaded::LoadedTopics>,
    /// The time at which this process first loaded the seed into new topics.
    pub first_load: OnceLock<Timestamp>,
}

/// The future that [`Seed::reset`] returns.
pub type PendingReset<'a> = Pin<Box<dyn Future<Output = Result<(), ActionError>> + Send + 'a>>;

/// The interface to the code that reads the seed folder, which lives in a higher crate.
pub trait Seed: fmt::Debug + Send + Sync {
    /// True until the load has ended and the node serves clients.
    fn is_waiting(&self) -> bool;

    /// Resets the cluster, and loads the folder again.
    fn reset<'a>(&'a self, parts: &'a Arc<BrokerParts>, kind: ResetKind) -> PendingReset<'a>;
}

/// True if a load has begun and has not finished, even if its node was killed.
pub fn is_loading(image: &ClusterImage) -> bool {
    has_mark(image, LOADING)
}

/// True if the loader has stored this key in the cluster's metadata.
pub fn has_mark(image: &ClusterImage, key: &str) -> bool {
    image.settings(&ConfigResource::all_brokers()).is_some_and(|it| it.contains_key(key))
}

/// Returns the offset after the seed's records in a partition, as of the last load or reset.
pub fn end_of_seed(
    parts: &BrokerParts,
    image: &ClusterImage,
    topic: &str,
    partition: i32,
) -> Option<Offset> {
    let key = (image.topic(topic)?.id, partition);
    parts.seeded.ends.lock().get(&key).copied()
}

/// True for the topics that a seed must not contain, because a reset does not simply empty them.
pub fn is_internal(config: &Config, topic: &str) -> bool {
    ottla_metadata::cluster::is_internal_topic(topic) || topics::survives_reset(config, topic)
}
