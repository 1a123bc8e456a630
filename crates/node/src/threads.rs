//! The threads on which a node runs its requests and tasks. The crate's README has a table of all
//! threads, and of what each of them may wait for.

use std::io;

use ottla_system::sys::thread::Runtimes;
use tokio::runtime::Handle;

/// The runtimes of a node. Each has one thread.
#[derive(Debug)]
pub struct Threads {
    network: Runtimes,
    control: Runtimes,
    quorum: Runtimes,
}

/// Where the tasks of a [`Core`](super::core::Core) run. A simulation has one runtime for both.
#[derive(Clone, Debug)]
pub struct CoreRuntimes {
    /// Runs the coordinators and the broker's other tasks, which may wait for a data directory. It is
    /// not a network thread, so clients that keep all of those busy delay no rebalance.
    pub control: Handle,
    /// Runs the controller, its listeners and the broker's heartbeats. If this thread stands still, the
    /// quorum elects another leader or brokers are fenced. So its tasks must never write to a data
    /// directory, take the lock of a partition, or use a connection that another thread has opened.
    pub quorum: Handle,
}

impl Threads {
    /// Starts the other threads. `network` serves the connections of clients and other brokers.
    pub fn start(network: Runtimes) -> io::Result<Self> {
        let control = Runtimes::start("control", 1)?;
        let quorum = Runtimes::start("quorum", 1)?;
        Ok(Self { network, control, quorum })
    }

    /// The runtimes for the connections of the broker's listeners.
    pub fn for_brokers(&self) -> Vec<Handle> {
        self.network.handles()
    }

    /// The runtimes for the connections of the controller's listeners.
    pub fn for_controllers(&self) -> Vec<Handle> {
        vec![self.for_core().quorum]
    }

    /// The runtimes for the tasks of the node's core.
    pub fn for_core(&self) -> CoreRuntimes {
        CoreRuntimes { control: self.control.first(), quorum: self.quorum.first() }
    }

    /// Cancels all tasks and joins the threads.
    pub fn stop(self) {
        [self.network, self.control, self.quorum].into_iter().for_each(Runtimes::stop);
    }
}
