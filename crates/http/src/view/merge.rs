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
    /// The rows are in the order in which the page shows them.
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

#[cfg(test)]
mod tests {
    use ottla_system::testing::fuzz::fuzz;
    use ottla_types::Sort as _;

    use super::*;

    /// Returns the times on all pages of a backward search that reads three offsets at a time. The
    /// records with even times match.
    fn search(logs: &[Vec<i64>]) -> Vec<i64> {
        let start = |log: &Vec<i64>| {
            let (rows, end) = (VecDeque::new(), log.len() as i64);
            Found { partition: 0, rows, first: end, next: end, last: 0, rank: UNKNOWN_RANK }
        };
        let mut found = Vec::from_iter(logs.iter().map(start));
        let mut times = Vec::new();
        while found.iter().any(|one| one.next > 0) {
            for (one, log) in found.iter_mut().zip(logs) {
                one.rows.clear();
                for offset in (0..one.next).rev().take(3) {
                    let mut row = Row::default();
                    (row.offset, row.time) = (offset, log[offset as usize]);
                    (one.next, one.rank) = (offset, rank(row.time, true));
                    if row.time % 2 == 0 {
                        one.rows.push_back(row);
                    }
                }
            }
            times.extend(merge(&mut found, true, 4).iter().map(|row| row.time));
        }
        times
    }

    #[test]
    fn all_matches_come_in_the_order_of_their_times() {
        fuzz(500, &[b"bdfh,xyyyyyyy,aceg0246,zz".to_vec()], |bytes| {
            let log = |part: &[u8]| {
                let mut times = Vec::from_iter(part.iter().copied().map(i64::from));
                times.order_by_key(|time| *time);
                times
            };
            let logs = Vec::from_iter(bytes.split(|byte| *byte == b',').map(log));
            let mut expected = logs.concat();
            expected.retain(|time| time % 2 == 0);
            expected.order_by_key(|time| -time);
            assert_eq!(search(&logs), expected);
        });
    }
}
