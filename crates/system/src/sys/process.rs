//! What the operating system has counted for this process.

use std::io::read_to_string;

pub use super::os::descriptors::open_descriptors;
use super::os::process::open_proc;

/// Bytes that this process has caused to be read from storage and written to it. Reads from the
/// page cache do not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskBytes {
    /// Bytes read.
    pub read: u64,
    /// Bytes written.
    pub written: u64,
}

/// `None` without Linux's `/proc/self/io`.
pub fn disk_bytes() -> Option<DiskBytes> {
    parse_disk_bytes(&open_proc("self/io").and_then(read_to_string).ok()?)
}

fn parse_disk_bytes(text: &str) -> Option<DiskBytes> {
    let field = |name| text.lines().find_map(|line| line.strip_prefix(name))?.trim().parse().ok();
    Some(DiskBytes { read: field("read_bytes:")?, written: field("write_bytes:")? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_bytes_are_those_of_the_storage() {
        let text = "rchar: 1\nwchar: 2\nread_bytes: 3\ncancelled_write_bytes: 4\nwrite_bytes: 5\n";
        assert_eq!(parse_disk_bytes(text), Some(DiskBytes { read: 3, written: 5 }));
        assert_eq!(parse_disk_bytes("rchar: 1\nread_bytes: 3\nwrite_bytes:"), None);
    }
}
