//! Which of the compared logs is to lead. `[P]`
//!
//! | step | rule | reason |
//! |---|---|---|
//! | 1 | Only the contenders compete: usually the replicas that were last in sync. | Each had all committed records. Another can end in a newer epoch and still lack some (figure 8 of the Raft paper). |
//! | 2 | The newest epoch wins, and then the longest log (KIP-966). | A log that has lost its end is behind one that has not. What an older epoch has in addition was never committed. |
//! | 3 | Any log that continues the winner's is better. | It loses nothing, and may have what all contenders have lost. |
//!
//! If all contenders have lost records, step 3 can miss a better log: when the winner has no record left
//! to compare, or the epoch of its last one is damaged. The replica with that log sets its records aside.

use ottla_storage::log::epochs::Epochs;
use ottla_types::{BrokerId, LeaderEpoch, Offset};

/// What a replica tells of its log.
#[derive(Clone, Debug)]
pub struct LogEnd {
    pub offset: Offset,
    /// The leader epoch of the last record; `None` if it is deleted or not known. Earlier releases
    /// can tell a later epoch, in which they have committed that record.
    pub epoch: Option<LeaderEpoch>,
    /// Where the last epochs begin. Kafka and older versions of Ottla do not tell that.
    pub last: Epochs,
}

/// The log of the replica on a broker.
pub type ComparedLog = (BrokerId, LogEnd);

impl LogEnd {
    /// True if this log has all records of `other`, or has deleted them, and goes further.
    fn continues(&self, other: &Self) -> bool {
        if self.offset <= other.offset {
            return false;
        }
        let last_record = other.offset + -1;
        let expected = other.last.epoch_for_offset(last_record).or(other.epoch);
        match self.last.epoch_for_offset(last_record) {
            // Logs with the same epoch at one offset are equal up to there (KIP-101).
            Some(epoch) => Some(epoch) == expected,
            // Its epochs begin later. If it ends in an older one, an unclean election has replaced it.
            None => other.offset == Offset::ZERO || self.epoch >= expected,
        }
    }
}

/// The replicas with the best log, in the order of `logs`.
pub fn best_logs(logs: &[ComparedLog], is_contender: impl Fn(BrokerId) -> bool) -> Vec<BrokerId> {
    let mut best = most_complete(logs.iter().filter(|(id, _)| is_contender(*id)).collect());
    // It ends, because each round finds longer logs.
    loop {
        let continues = |log: &&ComparedLog| best.iter().any(|(_, end)| log.1.continues(end));
        let longer: Vec<_> = logs.iter().filter(continues).collect();
        if longer.is_empty() {
            return best.iter().map(|(id, _)| *id).collect();
        }
        best = most_complete(longer);
    }
}

/// Of a log without an epoch, only the length counts.
fn most_complete(mut logs: Vec<&ComparedLog>) -> Vec<&ComparedLog> {
    let newest = logs.iter().filter_map(|(_, end)| end.epoch).max();
    logs.retain(|(_, end)| end.epoch.is_none() || end.epoch == newest);
    let longest = logs.iter().map(|(_, end)| end.offset).max();
    logs.retain(|(_, end)| Some(end.offset) == longest);
    logs
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A log whose records have these epochs, and of which the first `deleted` are gone.
    pub fn log(records: &[i32], deleted: usize) -> LogEnd {
        let mut last = Epochs::default();
        for (offset, epoch) in (0..).zip(records).skip(deleted) {
            last.assign(LeaderEpoch(*epoch), Offset(offset));
        }
        let epoch = last.latest().map(|entry| entry.epoch);
        LogEnd { offset: Offset(records.len() as i64), epoch, last }
    }

    /// The index of the best log, if the first `contenders` compete.
    fn winner(logs: &[LogEnd], contenders: i32) -> usize {
        let logs: Vec<_> = (0..).map(BrokerId).zip(logs.iter().cloned()).collect();
        best_logs(&logs, |id| id.0 < contenders)[0].0 as usize
    }

    const COMMITTED: [i32; 4] = [1, 1, 3, 3];

    /// Each beginning of the committed records, and those with the records of a leader that failed.
    fn all_logs() -> Vec<Vec<i32>> {
        let mut logs = Vec::new();
        for (shared, failed_epoch) in [(0, 0), (1, 2), (2, 1), (2, 4), (3, 5), (4, 3), (4, 6)] {
            for uncommitted in 0..5 {
                logs.push([&COMMITTED[..shared], &vec![failed_epoch; uncommitted]].concat());
            }
        }
        logs
    }

    #[test]
    fn the_winner_has_all_committed_records_if_one_of_two_contenders_has_lost_its_end() {
        let logs = all_logs();
        let complete: Vec<_> = logs.iter().filter(|log| log.starts_with(&COMMITTED)).collect();
        let cut: Vec<_> =
            complete.iter().flat_map(|log| (0..=log.len()).map(|len| &log[..len])).collect();
        for intact in &complete {
            for damaged in &cut {
                for outsider in &logs {
                    for deleted in 0..=COMMITTED.len() {
                        let ends = [log(damaged, 0), log(intact, deleted), log(outsider, 0)];
                        let all: [&[i32]; 3] = [damaged, intact, outsider];
                        assert!(all[winner(&ends, 2)].starts_with(&COMMITTED), "{all:?} {deleted}");
                    }
                }
            }
        }
    }

    #[test]
    fn an_outsider_wins_exactly_if_it_continues_the_contender() {
        for contender in all_logs() {
            for outsider in all_logs() {
                let continues =
                    outsider.len() > contender.len() && outsider.starts_with(&contender);
                let found = winner(&[log(&contender, 0), log(&outsider, 0)], 1);
                assert_eq!(found, usize::from(continues), "{contender:?} {outsider:?}");
            }
        }
    }

    #[test]
    fn a_log_that_cannot_show_the_last_shared_record_is_judged_by_its_last_epoch() {
        let wins = |outsider| winner(&[log(&[2, 2], 0), outsider], 1) == 1;
        assert!(wins(log(&[2, 2, 2, 5], 3)));
        assert!(wins(LogEnd { last: Epochs::default(), ..log(&[2, 2, 2], 0) }), "Kafka");
        assert!(!wins(log(&[1, 1, 1], 2)), "an unclean election has replaced it");
        assert!(!wins(log(&[1, 1, 1], 3)), "it has no record to save");
    }
}
