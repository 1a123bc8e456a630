//! Takes over from brokers that used ZooKeeper: imports their data, and forms one KRaft quorum.
//!
//! [`prepare`] runs before the start. On the first one, a broker:
//!
//! 1. copies its old logs to a folder beside them (`volume`). The old files are only read;
//! 2. meets the other brokers in ZooKeeper (`meeting`). One node there, the `roster`, is changed
//!    only by compare-and-set, and decides who founds the cluster and who joins it;
//! 3. formats the copy. The founder's bootstrap records are ZooKeeper's `metadata`;
//! 4. renames the copy. A start that ends before this has changed nothing, and is repeated.
//!
//! Then an ordinary node starts, and becomes a voter by itself. Later starts need no ZooKeeper. While
//! there is one, a task keeps the node listed in it, for tools and new brokers ([`Presence`]).

pub mod brokers;
pub mod client;
mod meeting;
mod metadata;
#[cfg(any(test, feature = "testing"))]
#[path = "tests/mock.rs"]
pub mod mock;
mod presence;
mod roster;
mod settings;
mod start;
#[cfg(test)]
mod tests;
pub mod users;
mod volume;

use std::sync::Arc;

pub use self::presence::{Node, Presence};
pub use self::start::prepare;

/// Host and port.
type Address = (String, u16);

/// What is used of the computer. Tests replace each part.
#[derive(Clone)]
pub struct Environment {
    pub disk: Arc<dyn ottla_system::sys::disk::Disk>,
    pub clock: Arc<dyn ottla_system::sys::clock::Clock>,
    pub random: ottla_system::sys::random::Random,
    pub transport: Arc<dyn ottla_network::client::Transport>,
}

/// The last resort in errors.
const START_AFRESH: &str =
    "To start without the data, remove the volumes (`docker compose down -v`)";
