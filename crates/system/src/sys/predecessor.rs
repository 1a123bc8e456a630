//! A process that was just killed keeps its ports and locks until the system has freed its memory.

use std::io;
use std::time::{Duration, Instant};

/// A start waits so long for each of them, and then fails.
const PATIENCE: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(5);

/// Repeats `take` for a short time while another process has the port or the lock. Blocks.
pub fn once_free<T>(take: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    use io::ErrorKind::{AddrInUse, WouldBlock};
    retry_while(|error| matches!(error.kind(), AddrInUse | WouldBlock), take)
}

/// The same for anything else that another process can hold for a moment.
#[expect(clippy::disallowed_methods, reason = "another process ends in real time")]
pub fn retry_while<T>(
    is_held: fn(&io::Error) -> bool,
    mut take: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match take() {
            Err(error) if is_held(&error) && Instant::now() < deadline => std::thread::sleep(PAUSE),
            result => return result,
        }
    }
}
