//! A process that was just killed keeps its ports and locks until the system has freed its memory.

use std::io;
use std::time::{Duration, Instant};

/// A start waits so long for each of them, and then fails.
const PATIENCE: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(5);

/// Repeats `take` for a short time while another process has the port or the lock. Blocks.
#[expect(clippy::disallowed_methods, reason = "another process ends in real time")]
pub fn once_free<T>(mut take: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    use io::ErrorKind::{AddrInUse, WouldBlock};
    let deadline = Instant::now() + PATIENCE;
    loop {
        match take() {
            Err(error)
                if matches!(error.kind(), AddrInUse | WouldBlock) && Instant::now() < deadline =>
            {
                std::thread::sleep(PAUSE);
            }
            result => return result,
        }
    }
}
