//! What to do about a damaged range of offsets, a *hole*. `[P]`
//!
//! The first row that fits applies. A new kind of fault should change a row, and not add a condition
//! elsewhere. Whatever is not proven ends in waiting, which changes no file.
//!
//! | # | facts | action | reason |
//! |---|---|---|---|
//! | 1 | The search found all lost batches, or the first ones. | `Patch` | They are provably the lost ones. The rest is a smaller hole. |
//! | 2 | A replica did not respond to the search or the whole copy. | wait | It may have the last copy. |
//! | 3 | The others have compacted differently, and no whole copy was tried. | `CopyWhole` | A mix of two compacted logs can bring deleted keys back. |
//! | 3a | The same for a torn hole, but no replica has a whole copy. | `TakeCompacted` | Its records matter more than a tombstone that may have expired there. |
//!
//! From here on, no replica can fill the hole.
//!
//! | # | facts | action | reason |
//! |---|---|---|---|
//! | 4 | Corrupt bytes. | `KeepDamage` | Only the operator may give up records. The rest of the log is served. |
//! | 5 | Torn, and the log has matched a leader's. | `KeepDamage` | The records after the hole can be committed. |
//! | 6 | Torn, and it has not matched the leader's yet. | wait | The leader may have it truncated before the hole. |
//! | 7 | Torn, and there is no leader. | `EndLog` | Kafka's recovery does the same, and the election needs the log's end. |
//! | 8 | A gap in which no replica has a record. | `AcceptGap` | Nothing is left to save. Consumers skip it, as in Kafka. |
//! | 9 | A gap about which a replica cannot say. | wait | As row 2. |
//! | 10 | A gap with records on a replica that has compacted differently. | wait | As row 3. The operator must choose a log. |
//! | 11 | A gap of which a replica has only a part. | wait, and [step aside](steps_aside) | Skipping would lose that part. If retention took the rest, the next leader's log start shows it. |

use ottla_storage::log::damage::search::Found;
use ottla_types::{BrokerId, Offset};

/// All that is known about one hole.
#[derive(Clone, Copy, Debug)]
pub struct Facts {
    pub hole: Hole,
    /// The result of asking the other replicas for its batches.
    pub search: Found,
    pub whole_copy: WholeCopy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hole {
    /// Bytes that were synced are no batches.
    Corrupt,
    /// A crash has taken bytes that were not synced.
    Torn(Leader),
    /// No segment has the offsets.
    Gap(InGap),
}

/// Whether a leader has confirmed this log since the crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leader {
    Matched,
    NotMatched,
    Absent,
}

/// What the other replicas have in a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InGap {
    Nothing,
    /// At least this broker has records there, from this offset.
    Records(BrokerId, Offset),
    Unknown,
}

/// Why [`Action::CopyWhole`] has not replaced the hole's segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WholeCopy {
    NotTried,
    Unanswered,
    /// All replicas have responded, and none has all the batches.
    NoSource,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Put the fetched batches in place of the damaged bytes, which are set aside.
    Patch,
    /// Replace the log up to the hole by that of one replica. If that fails, decide again.
    CopyWhole,
    /// Search again, and take the batches however their source has compacted them.
    TakeCompacted,
    /// Keep the files and tell the operator. Reads fail at the hole, and the replica can be in sync.
    KeepDamage,
    /// End the log at the hole, and set aside what follows.
    EndLog,
    /// Let reads pass over the gap from now on.
    AcceptGap,
    /// Change nothing, and ask again later.
    Wait(WaitFor),
}

/// Of the reasons of several holes, the greatest stands for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitFor {
    Leader,
    Response,
    /// This broker has records in the gap, from this offset.
    IntactReplica(BrokerId, Offset),
    /// The same, but it lacks others.
    RestOfGap(BrokerId, Offset),
}

/// The table of this module, row by row.
pub fn decide(facts: Facts) -> Action {
    match (facts.search, facts.whole_copy, facts.hole) {
        (Found::All | Found::Partly, _, _) => Action::Patch,
        (Found::Unanswered, _, _) | (_, WholeCopy::Unanswered, _) => {
            Action::Wait(WaitFor::Response)
        }
        (Found::Different, WholeCopy::NotTried, _) => Action::CopyWhole,
        (Found::Different, WholeCopy::NoSource, Hole::Torn(_)) => Action::TakeCompacted,
        (_, _, Hole::Corrupt | Hole::Torn(Leader::Matched)) => Action::KeepDamage,
        (_, _, Hole::Torn(Leader::NotMatched)) => Action::Wait(WaitFor::Leader),
        (_, _, Hole::Torn(Leader::Absent)) => Action::EndLog,
        (_, _, Hole::Gap(InGap::Nothing)) => Action::AcceptGap,
        (_, _, Hole::Gap(InGap::Unknown)) => Action::Wait(WaitFor::Response),
        (Found::Different, _, Hole::Gap(InGap::Records(broker, from))) => {
            Action::Wait(WaitFor::IntactReplica(broker, from))
        }
        (Found::Nowhere, _, Hole::Gap(InGap::Records(broker, from))) => {
            Action::Wait(WaitFor::RestOfGap(broker, from))
        }
    }
}

/// The place of a replica under repair in its partition.
#[derive(Clone, Copy, Debug)]
pub struct Standing {
    /// False for a gap that may come from compaction.
    pub lacks_records: bool,
    pub is_leader: bool,
    /// The number of other in-sync replicas that do not count as lost.
    pub intact_in_sync: usize,
    pub isr_size: usize,
    pub min_isr: usize,
}

/// True if the replica should give up leadership and leave the ISR until it is repaired.
pub fn steps_aside(replica: Standing) -> bool {
    // A damaged follower still stores new records, but a damaged leader blocks its readers.
    let producers_need_it = !replica.is_leader && replica.isr_size <= replica.min_isr;
    replica.lacks_records && replica.intact_in_sync > 0 && !producers_need_it
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORDS: InGap = InGap::Records(BrokerId(3), Offset(20));

    /// Checks a property for each combination of facts that meets a condition.
    #[track_caller]
    fn whenever(condition: fn(Facts, Action) -> bool, property: fn(Facts, Action) -> bool) {
        let mut holes = vec![Hole::Corrupt];
        holes.extend([Leader::Matched, Leader::NotMatched, Leader::Absent].map(Hole::Torn));
        holes.extend([InGap::Nothing, RECORDS, InGap::Unknown].map(Hole::Gap));
        let searches =
            [Found::All, Found::Partly, Found::Nowhere, Found::Different, Found::Unanswered];
        let mut cases = Vec::new();
        for hole in holes {
            for whole_copy in [WholeCopy::NotTried, WholeCopy::Unanswered, WholeCopy::NoSource] {
                cases.extend(searches.map(|search| Facts { hole, search, whole_copy }));
            }
        }
        cases.retain(|facts| condition(*facts, decide(*facts)));
        assert!(!cases.is_empty(), "no case meets the condition");
        for facts in cases {
            assert!(property(facts, decide(facts)), "{facts:?}: {:?}", decide(facts));
        }
    }

    fn gives_up(_: Facts, action: Action) -> bool {
        matches!(action, Action::KeepDamage | Action::EndLog | Action::AcceptGap)
    }

    fn all_responded(facts: Facts) -> bool {
        facts.search != Found::Unanswered
            && facts.whole_copy != WholeCopy::Unanswered
            && facts.hole != Hole::Gap(InGap::Unknown)
    }

    #[test]
    fn proven_batches_are_always_taken_and_no_others() {
        let is_proven = |facts: Facts, _| matches!(facts.search, Found::All | Found::Partly);
        let patches = |_, action| action == Action::Patch;
        whenever(is_proven, patches);
        whenever(patches, is_proven);
    }

    #[test]
    fn nothing_is_given_up_that_a_replica_may_still_provide() {
        whenever(gives_up, |facts, _| all_responded(facts));
        whenever(gives_up, |facts, _| facts.hole != Hole::Gap(RECORDS));
        whenever(gives_up, |facts, _| {
            facts.search == Found::Nowhere || facts.whole_copy == WholeCopy::NoSource
        });
    }

    #[test]
    fn a_torn_hole_is_not_given_up_for_another_compaction() {
        whenever(gives_up, |facts, _| {
            !matches!(facts.hole, Hole::Torn(_)) || facts.search == Found::Nowhere
        });
    }

    #[test]
    fn only_unsynced_records_without_a_leader_are_cut_off() {
        whenever(
            |_, action| action == Action::EndLog,
            |facts, _| facts.hole == Hole::Torn(Leader::Absent),
        );
    }

    #[test]
    fn consumers_never_skip_damaged_bytes() {
        whenever(
            |_, action| action == Action::AcceptGap,
            |facts, _| matches!(facts.hole, Hole::Gap(_)),
        );
    }

    #[test]
    fn an_attempt_tries_at_most_one_whole_copy() {
        whenever(
            |facts, _| facts.whole_copy != WholeCopy::NotTried,
            |_, action| action != Action::CopyWhole,
        );
    }

    /// So neither an election nor the only replica of a partition waits for ever.
    #[test]
    fn each_wait_names_a_cause_that_exists() {
        whenever(
            |_, _| true,
            |facts, action| match action {
                Action::Wait(WaitFor::Response) => !all_responded(facts),
                Action::Wait(WaitFor::Leader) => facts.hole == Hole::Torn(Leader::NotMatched),
                Action::Wait(
                    WaitFor::IntactReplica(broker, from) | WaitFor::RestOfGap(broker, from),
                ) => facts.hole == Hole::Gap(InGap::Records(broker, from)),
                _ => true,
            },
        );
    }

    #[test]
    fn stepping_aside_leaves_a_leader_and_no_follower_stops_producers() {
        for isr_size in 1..=3 {
            for intact_in_sync in 0..isr_size {
                let leader = Standing {
                    lacks_records: true,
                    is_leader: true,
                    intact_in_sync,
                    isr_size,
                    min_isr: 2,
                };
                assert_eq!(steps_aside(leader), intact_in_sync > 0);
                assert!(!steps_aside(Standing { lacks_records: false, ..leader }));
                assert!(!steps_aside(Standing { is_leader: false, ..leader }) || isr_size == 3);
            }
        }
    }
}
