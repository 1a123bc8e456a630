//! The limit of open files and connections of this process.

use rustix::io;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::os;

/// The default limit of macOS. The runtimes of a few brokers use it up.
const LOW_LIMIT: usize = 256;

/// Raises the limit to the maximum that the system allows, as the JVM does for Kafka, because
/// connections and logs need many. On an error, also returns the present limit.
pub fn raise_limit() -> Result<(), (io::Errno, usize)> {
    let raised = raised(getrlimit(Resource::Nofile), os::max_descriptors());
    setrlimit(Resource::Nofile, raised).map_err(|error| (error, limit()))
}

/// For a broker inside another program, whose limit stays unless it is too low to work with.
/// Returns the limit.
pub fn raise_limit_if_low() -> usize {
    let before = limit();
    if before <= LOW_LIMIT && raise_limit().is_ok() { limit() } else { before }
}

/// The present limit.
pub fn limit() -> usize {
    let current = getrlimit(Resource::Nofile).current.unwrap_or_else(os::max_descriptors);
    usize::try_from(current).unwrap_or(usize::MAX)
}

/// A soft limit that the user has set above `ceiling` stays. `None` means unlimited.
fn raised(limit: Rlimit, ceiling: u64) -> Rlimit {
    let wanted = limit.maximum.unwrap_or(u64::MAX).min(ceiling);
    Rlimit { current: limit.current.map(|current| current.max(wanted)), ..limit }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_rises_to_what_the_system_allows_and_never_falls() {
        for (current, maximum, ceiling, expected) in [
            (Some(1024), Some(524_288), u64::MAX, Some(524_288)),
            (Some(256), None, 10_240, Some(10_240)),
            (Some(256), Some(4096), 10_240, Some(4096)),
            (Some(50_000), None, 10_240, Some(50_000)),
            (None, None, 10_240, None),
        ] {
            let limit = raised(Rlimit { current, maximum }, ceiling);
            assert_eq!(limit, Rlimit { current: expected, maximum });
        }
    }
}
