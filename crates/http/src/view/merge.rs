//! Orders the records of several partitions by time, although each is read only in part. `[P]`
//!
//! The order in a partition is that of its offsets. So the time at which a search has stopped limits
//! the records that the partition can still have, and the rows of others must wait for these.

use std::collections::VecDeque;

use super::row::Row;

/// A partition that has not been read can have records of any time.
pub const UNKNOWN_RANK: i64 = i64::MIN;

/// Returns a number that grows from the top of the list to its bottom.
pub fn rank(time: i64, is_backward: bool) -> i64 {
    if is_backward { !time } else { time }
}

/// What was read of a partition.
pub struct Found {
    pub partition: i32,
    /// In the order of the page.
    pub rows: VecDeque<Row>,
    /// Where this page begins, where the next one does, and where the last one ends.
    pub first: i64,
    pub next: i64,
    pub last: i64,
    /// This is the lowest [`rank`] that is expected from `next` on.
    pub rank: i64,
}

/// Returns the highest rank before which no partition can have a record that has not been read.
pub fn horizon(found: &[Found]) -> i64 {
    let unread = found.iter().filter(|one| one.rows.is_empty() && one.next != one.last);
    unread.map(|one| one.rank).min().unwrap_or(i64::MAX)
}

/// Takes the first `most` records by time, up to the [`horizon`]. The next page begins with the others.
pub fn merge(found: &mut [Found], is_backward: bool, most: usize) -> Vec<Row> {
    let mut merged = Vec::new();
    while merged.len() < most {
        let horizon = horizon(found);
        let first_rank = |one: &&mut Found| Some(rank(one.rows.front()?.time, is_backward));
        let ready = found.iter_mut().filter(|one| first_rank(one).is_some_and(|it| it <= horizon));
        let Some(row) = ready.min_by_key(first_rank).and_then(|one| one.rows.pop_front()) else {
            break;
        };
        merged.push(row);
    }
    for one in found {
        if let Some(row) = one.rows.front() {
            one.next = row.offset + i64::from(is_backward);
            one.rank = rank(row.time, is_backward);
        }
    }
    merged
}
