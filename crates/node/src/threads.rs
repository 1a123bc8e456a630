//! The threads on which a node runs its requests and tasks. The crate's README has a table of all
//! threads, and of what each of them may wait for.

use std::io;

use ottla_config::Config;
use ottla_system::sys::thread::Runtimes;
use tokio::runtime::Handle;

use super::quorum::is_alone;

/// The runtimes of a node. Each has one thread.
#[derive(Debug)]
pub struct Threads {
    network: Runtimes,
    control: Runtimes,
    /// `None` if the quorum's tasks run on `control`.
    quorum: Option<Runtimes>,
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
    pub fn start(network: Runtimes, config: &Config) -> io::Result<Self> {
        let control = Runtimes::start("control", 1)?;
        let mut quorum = None;
        if needs_quorum_thread(config) {
            quorum = Some(Runtimes::start("quorum", 1)?);
        }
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
        let quorum = self.quorum.as_ref().unwrap_or(&self.control);
        CoreRuntimes { control: self.control.first(), quorum: quorum.first() }
    }

    /// Cancels all tasks and joins the threads.
    pub fn stop(self) {
        [self.network, self.control].into_iter().chain(self.quorum).for_each(Runtimes::stop);
    }
}

/// The default node, which is alone and has one directory for everything, saves that thread. Whatever
/// stalls its data also stalls its metadata log, so the thread would protect nothing.
fn needs_quorum_thread(config: &Config) -> bool {
    let node = config.node();
    !is_alone(config) || node.log_dirs.iter().any(|dir| *dir != node.metadata_log_dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_node_with_a_single_directory_has_no_quorum_thread() {
        let needs =
            |settings: &[_]| needs_quorum_thread(&Config::from_overrides(settings).unwrap());
        assert!(!needs(&[]));
        assert!(needs(&[("metadata.log.dir", "/metadata")]));
        assert!(needs(&[("log.dirs", "/one,/two")]));
        assert!(needs(&[("controller.quorum.voters", "1@one:9093,2@two:9093,3@three:9093")]));
    }
}
