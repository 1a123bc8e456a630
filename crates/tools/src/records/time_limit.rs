//! `ottla consume --timeout`: ends the command in time, whatever it is waiting for.

use std::io::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

use ottla_client::Client;
use ottla_system::sys::thread::{Priority, spawn};

/// After a request to stop, the time to finish a write, to commit and to leave the group.
pub const STOP_GRACE: Duration = Duration::from_secs(3);
/// This value in a client's stop flag is the number of no signal.
const EXPIRED: usize = usize::MAX;

/// A limit on the time of a command. Dropping it shows that the command has finished.
pub struct TimeLimit {
    limit: Duration,
    stop: Arc<AtomicUsize>,
    _watch: Sender<()>,
}

impl TimeLimit {
    /// Asks the client to stop after `limit`. A silent broker or registry, or a full pipe, can keep the
    /// command from noticing that, so the process ends a little later in any case.
    #[expect(clippy::disallowed_methods, reason = "the main thread cannot return")]
    pub fn start(client: &Client, limit: Duration) -> io::Result<Self> {
        let stop = client.stop_flag();
        let (watch, ended) = channel();
        spawn("timeout", Priority::Normal, move || {
            let lasts = |time| ended.recv_timeout(time) == Err(RecvTimeoutError::Timeout);
            let expire = || stop.compare_exchange(0, EXPIRED, Ordering::Relaxed, Ordering::Relaxed);
            if lasts(limit) && expire().is_ok() && lasts(STOP_GRACE) {
                let _ = writeln!(io::stderr(), "Error: {}.", timed_out(limit));
                std::process::exit(1);
            }
        })?;
        Ok(Self { limit, stop: client.stop_flag(), _watch: watch })
    }

    /// Returns the start of a message if the time is up.
    pub fn expiry(&self) -> Option<String> {
        (self.stop.load(Ordering::Relaxed) == EXPIRED).then(|| timed_out(self.limit))
    }
}

fn timed_out(limit: Duration) -> String {
    format!("Timed out after {limit:?}")
}
