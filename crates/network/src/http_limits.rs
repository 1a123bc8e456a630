//! How many of a process's file descriptors its HTTP servers may use. Listeners get the rest. `[P]`

/// Maximum number of requests for metrics and for data of the web UI in progress.
pub const MAX_DATA_REQUESTS: usize = 16;

/// For health, metrics and the web UI.
pub fn of_node(descriptors: usize) -> usize {
    (descriptors / 32).clamp(16, 256) + MAX_DATA_REQUESTS
}

pub fn of_registry(descriptors: usize) -> usize {
    (descriptors / 16).clamp(16, 4096)
}
