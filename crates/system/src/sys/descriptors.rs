//! The limit of open files and connections of this process.

pub use super::os::descriptors::{limit, raise_limit};

/// The default limit of macOS. The runtimes of a few brokers use it up.
const LOW_LIMIT: usize = 256;

/// For a broker inside another program, whose limit stays unless it is too low to work with.
/// Returns the limit.
pub fn raise_limit_if_low() -> usize {
    let before = limit();
    if before <= LOW_LIMIT && raise_limit().is_ok() { limit() } else { before }
}
