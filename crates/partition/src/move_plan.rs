//! Decisions about copies of logs in other log directories. `[P]`
//!
//! A copy follows its log as a follower follows its leader: it is truncated where their epochs
//! diverge, reads and appends what it lacks, and starts over when the log no longer has the records
//! that come next.

use ottla_types::{DirectoryId, LeaderEpoch, Offset};

/// The state of the log that is copied.
#[derive(Clone, Copy, Debug)]
pub struct Source {
    /// First offset that can be read.
    pub log_start: Offset,
    /// The offset of the next record.
    pub log_end: Offset,
    /// The newest epoch that is not above the copy's newest, and its end; `None` if unknown.
    pub shared: Option<(LeaderEpoch, Offset)>,
}

/// The state of the copy.
#[derive(Clone, Copy, Debug)]
pub struct Copied {
    /// The next offset to copy.
    pub log_end: Offset,
    /// Its newest epoch.
    pub epoch: Option<LeaderEpoch>,
    /// End of the shared epoch in the copy.
    pub shared_end: Offset,
}

/// The next step of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Truncate the copy to this offset, because the log has other records after it.
    Truncate(Offset),
    /// Read the log from this offset.
    Read(Offset),
    /// Nothing; both end at the same offset.
    CaughtUp,
}

/// Compares log and copy.
pub fn next_step(source: &Source, copy: &Copied) -> Step {
    if let (Some((epoch, end)), Some(newest)) = (source.shared, copy.epoch)
        && (epoch < newest || end < copy.log_end)
    {
        return Step::Truncate(end.min(copy.shared_end));
    }
    if copy.log_end > source.log_end {
        return Step::Truncate(source.log_end);
    }
    if copy.log_end == source.log_end {
        return Step::CaughtUp;
    }
    Step::Read(copy.log_end.max(source.log_start))
}

/// Where the copy must start over before it can append what was read from `from` on, whose first
/// batch begins at `first`; `None` if it can simply continue.
///
/// Compaction can remove the first offsets of a log, too. Then both still start before the first
/// batch. Only when the log starts within a batch must the copy start earlier, with that batch.
pub fn restart_at(copy_end: Offset, from: Offset, first: Offset) -> Option<Offset> {
    (from != copy_end || first < from).then_some(first.min(from))
}

/// What a change of the directory requires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// Discard the present copy.
    pub drop: bool,
    /// Create a copy in the requested directory.
    pub create: bool,
}

/// What is required to move a log from `current` to `wanted`, while a copy of it is made in
/// `future`.
pub fn change(current: DirectoryId, future: Option<DirectoryId>, wanted: DirectoryId) -> Change {
    let there = future == Some(wanted);
    Change { drop: future.is_some() && !there, create: !there && current != wanted }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(start: i64, end: i64, shared: Option<(i32, i64)>) -> Source {
        let shared = shared.map(|(epoch, end)| (LeaderEpoch(epoch), Offset(end)));
        Source { log_start: Offset(start), log_end: Offset(end), shared }
    }

    fn copy(end: i64, epoch: Option<i32>, shared_end: i64) -> Copied {
        Copied {
            log_end: Offset(end),
            epoch: epoch.map(LeaderEpoch),
            shared_end: Offset(shared_end),
        }
    }

    #[test]
    fn a_copy_follows_its_log() {
        let step = |source, copy| next_step(&source, &copy);
        assert_eq!(step(source(0, 0, None), copy(0, None, 0)), Step::CaughtUp);
        assert_eq!(step(source(5, 9, None), copy(0, None, 0)), Step::Read(Offset(5)));
        assert_eq!(step(source(0, 9, Some((2, 9))), copy(7, Some(2), 7)), Step::Read(Offset(7)));
        assert_eq!(step(source(0, 9, Some((2, 9))), copy(9, Some(2), 9)), Step::CaughtUp);
        // The log was truncated after a crash and continued in another epoch.
        let cut = source(0, 9, Some((2, 6)));
        assert_eq!(step(cut, copy(8, Some(2), 8)), Step::Truncate(Offset(6)));
        // The log does not have the copy's newest epoch.
        let other = source(0, 9, Some((1, 9)));
        assert_eq!(step(other, copy(9, Some(2), 4)), Step::Truncate(Offset(4)));
        assert_eq!(step(source(0, 3, None), copy(5, None, 5)), Step::Truncate(Offset(3)));
    }

    #[test]
    fn a_copy_restarts_if_the_log_has_deleted_its_next_offset() {
        let at = |end, from, first| restart_at(Offset(end), Offset(from), Offset(first));
        assert_eq!(at(7, 7, 7), None);
        assert_eq!(at(7, 7, 9), None, "compaction leaves gaps");
        assert_eq!(at(7, 20, 18), Some(Offset(18)));
        assert_eq!(at(0, 5, 3), Some(Offset(3)), "the start is within a batch");
        assert_eq!(at(0, 5, 9), Some(Offset(5)), "the start is before the first batch");
        assert_eq!(at(0, 0, 0), None);
        assert_eq!(at(0, 0, 175), None, "compaction leaves gaps at the front");
    }

    #[test]
    fn a_new_request_cancels_a_move_to_another_directory() {
        let [a, b, c] = [1, 2, 3].map(DirectoryId::from_u128);
        let change = |future, wanted| {
            let Change { drop, create } = change(a, future, wanted);
            (drop, create)
        };
        assert_eq!(change(None, a), (false, false));
        assert_eq!(change(None, b), (false, true));
        assert_eq!(change(Some(b), b), (false, false));
        assert_eq!(change(Some(b), a), (true, false));
        assert_eq!(change(Some(b), c), (true, true));
    }
}
