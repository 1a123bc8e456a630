//! Decides which broker loads the seed. `[P]`
//!
//! It is the one with the oldest registration. Each broker sees all that have registered before it, so
//! they agree without an election. A broker that was killed stays the oldest until it registers again,
//! which shows that its process has ended.

use super::metadata::data_topics;
use crate::broker::seed::is_loading;
use crate::cluster::ClusterImage;
use crate::types::BrokerId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// The cluster has data, from the seed or not.
    Serve,
    /// Any topics are left from a load that has not ended.
    Load,
    WaitFor {
        node: BrokerId,
        has_begun: bool,
    },
}

pub fn turn(image: &ClusterImage, own: BrokerId) -> Turn {
    let has_begun = is_loading(image);
    match image.brokers.values().min_by_key(|it| it.epoch).map(|it| it.id) {
        _ if !has_begun && data_topics(image).next().is_some() => Turn::Serve,
        Some(node) if node != own => Turn::WaitFor { node, has_begun },
        _ => Turn::Load,
    }
}
