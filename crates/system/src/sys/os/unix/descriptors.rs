//! The limit of open files and connections of this process.

use std::{fs, io};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::sys::os;

/// macOS reports no hard limit of descriptors, but enforces `kern.maxfilesperproc`. Its manual
/// tells programs to ask for this constant.
pub(in crate::sys::os) const OPEN_MAX: u64 = 10_240;

/// Raises the limit to the maximum that the system allows, as the JVM does for Kafka, because
/// connections and logs need many. On an error, also returns the present limit.
pub fn raise_limit() -> Result<(), (io::Error, usize)> {
    let raised = raised(getrlimit(Resource::Nofile), os::max_descriptors());
    setrlimit(Resource::Nofile, raised).map_err(|error| (error.into(), limit()))
}

/// The present limit.
pub fn limit() -> usize {
    let current = getrlimit(Resource::Nofile).current.unwrap_or_else(os::max_descriptors);
    usize::try_from(current).unwrap_or(usize::MAX)
}

/// The number of open files and sockets; `None` if the system does not list them.
pub fn open_descriptors() -> Option<usize> {
    let listing = fs::read_dir("/proc/self/fd").or_else(|_| fs::read_dir("/dev/fd")).ok()?;
    // One is that of the listing.
    Some(listing.count().saturating_sub(1))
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
