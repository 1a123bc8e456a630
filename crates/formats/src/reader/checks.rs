//! Checks the timestamp and the partition that a file gives to a record. `[P]`

use std::ops::Range;

/// Timestamps that are in early 1970, but would be after 2001 if they counted seconds.
pub const LIKELY_SECONDS: Range<i64> = 1_000_000_000..10_000_000_000;

/// Returns an error unless a topic with `count` partitions has this one.
pub fn check_partition(partition: i32, count: i32) -> Result<(), String> {
    match (0..count).contains(&partition) {
        true => Ok(()),
        false => Err(format!("the topic has no partition {partition}; its last is {}", count - 1)),
    }
}
