//! Whether a dynamic member is still there after another has joined its group. `[P]`
//!
//! A client that has lost its connection tells the coordinator only with its next heartbeat, but it fetches
//! again at once. So a closed connection counts from the time at which a living client would have returned.
//!
//! | # | the member | verdict |
//! |---|---|---|
//! | 1 | is the new one | alive |
//! | 2 | has not reached this coordinator, as after a restart of the broker | dead, a timeout after clients have had time to reconnect |
//! | 3 | has been heard since the join, and has not closed within 10 s of it while the new one stayed connected | alive, after these 10 s |
//! | 4 | is connected, as in a debugger, or the broker has cut it off | unknown, until its session ends |
//! | 5 | was fetching from this node, and all that fetched under its client id have closed with it | dead, a timeout after it has closed |
//! | 6 | has closed its connection | dead, a timeout after its next heartbeat was due |

use crate::diagnostics::hints::OVERLAP_MS;
use crate::diagnostics::recorder::Membership;
use crate::types::Timestamp;

/// The default heartbeat interval of classic members, which do not tell theirs.
const USUAL_HEARTBEAT_MS: i64 = 3_000;
/// The longest pause between two attempts to connect, which is librdkafka's.
const RECONNECT_BACKOFF_MS: i64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Alive,
    Unknown,
    Dead,
}

#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    pub member: Option<&'a Membership>,
    pub has_stopped_fetching: bool,
    /// When the other member has joined.
    pub joined: Timestamp,
    /// Since when that one has had its connection, if it is open.
    pub successor_connected: Option<Timestamp>,
    pub now: Timestamp,
    /// `ottla.group.disconnect.timeout.ms`.
    pub timeout_ms: i64,
}

pub fn judge(facts: Facts<'_>) -> Verdict {
    let dead_if_not_back = |expected: i64| match facts.now.0 >= expected + facts.timeout_ms {
        true => Verdict::Dead,
        false => Verdict::Unknown,
    };
    let Some(member) = facts.member else {
        return dead_if_not_back(facts.joined.0 + RECONNECT_BACKOFF_MS + USUAL_HEARTBEAT_MS);
    };
    if member.first_request >= facts.joined {
        return Verdict::Alive;
    }
    let closed = member.closed.get().copied().filter(|_| !member.was_cut_off);
    // A new process can start before the old one ends. If both lose their connections, it is the network.
    let overlap_end = Timestamp(facts.joined.0 + OVERLAP_MS);
    let has_handed_over = (closed.zip(facts.successor_connected))
        .is_some_and(|(closed, connected)| (connected..overlap_end).contains(&closed));
    let is_heard = member.last_request > facts.joined || (member.is_joining && closed.is_none());
    if is_heard && !has_handed_over {
        return if facts.now < overlap_end { Verdict::Unknown } else { Verdict::Alive };
    }
    match closed {
        None => Verdict::Unknown,
        Some(closed) if facts.has_stopped_fetching => dead_if_not_back(closed.0),
        Some(closed) => dead_if_not_back(closed.0.max(next_heartbeat(member))),
    }
}

fn next_heartbeat(member: &Membership) -> i64 {
    // One long pause is a breakpoint, and not its interval.
    let interval = member.pauses_ms[0].min(member.pauses_ms[1]);
    // The first heartbeat of a classic member can come at once, and so says nothing about the next.
    let may_be_classic = member.session_timeout.is_some() || interval == 0;
    let at_least = if may_be_classic { USUAL_HEARTBEAT_MS } else { 0 };
    member.last_request.0 + interval.max(at_least)
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, OnceLock};
    use std::time::Duration;

    use super::*;

    /// A classic member with a heartbeat at 0, whose connection has closed at 200.
    fn closed() -> Membership {
        Membership {
            client_id: "app".into(),
            first_request: Timestamp(0),
            last_request: Timestamp(0),
            pauses_ms: [500; 2],
            connected: Timestamp(0),
            first_assigned: Some(Timestamp(0)),
            assigned: Timestamp(0),
            session_timeout: Some(Duration::from_secs(45)),
            rebalance_timeout: None,
            is_joining: false,
            was_cut_off: false,
            closed: Arc::new(OnceLock::from(Timestamp(200))),
        }
    }

    /// Another member joins at 300, and has its connection since 600.
    fn first_verdict(
        member: Option<Membership>,
        has_stopped_fetching: bool,
    ) -> Option<(Verdict, i64)> {
        (300..45_000).find_map(|now| {
            let verdict = judge(Facts {
                member: member.as_ref(),
                has_stopped_fetching,
                joined: Timestamp(300),
                successor_connected: Some(Timestamp(600)),
                now: Timestamp(now),
                timeout_ms: 1000,
            });
            (verdict != Verdict::Unknown).then_some((verdict, now))
        })
    }

    #[test]
    fn a_member_is_dead_only_when_a_living_client_would_have_returned() {
        let dead_at = |time| Some((Verdict::Dead, time));
        assert_eq!(first_verdict(Some(closed()), true), dead_at(1_200));
        assert_eq!(first_verdict(Some(closed()), false), dead_at(4_000));
        let slow = Membership { pauses_ms: [10_000; 2], ..closed() };
        assert_eq!(first_verdict(Some(slow), false), dead_at(11_000));
        let after_breakpoint = Membership { pauses_ms: [22_000, 3_000], ..closed() };
        assert_eq!(first_verdict(Some(after_breakpoint), false), dead_at(4_000));
        let modern = Membership { session_timeout: None, ..closed() };
        assert_eq!(first_verdict(Some(modern), false), dead_at(1_500));
        let killed_in_rebalance = Membership { is_joining: true, ..closed() };
        assert_eq!(first_verdict(Some(killed_in_rebalance), false), dead_at(4_000));
        assert_eq!(first_verdict(None, false), dead_at(14_300));
    }

    #[test]
    fn a_member_that_is_connected_cut_off_or_back_stays() {
        let connected = || Membership { closed: Arc::default(), ..closed() };
        assert_eq!(first_verdict(Some(connected()), true), None);
        assert_eq!(first_verdict(Some(Membership { was_cut_off: true, ..closed() }), true), None);
        let waiting = Membership { is_joining: true, ..connected() };
        assert_eq!(first_verdict(Some(waiting), true), Some((Verdict::Alive, 10_300)));
        let new = Membership { first_request: Timestamp(300), ..closed() };
        assert_eq!(first_verdict(Some(new), true), Some((Verdict::Alive, 300)));
    }

    #[test]
    fn an_old_process_can_end_soon_after_the_new_one_has_joined() {
        let closed_at = |time| {
            let end = Arc::new(OnceLock::from(Timestamp(time)));
            first_verdict(
                Some(Membership { last_request: Timestamp(400), closed: end, ..closed() }),
                true,
            )
        };
        assert_eq!(closed_at(4_000), Some((Verdict::Dead, 5_000)));
        assert_eq!(closed_at(500), Some((Verdict::Alive, 10_300)), "both have lost a connection");
        assert_eq!(closed_at(11_000), Some((Verdict::Alive, 10_300)));
    }
}
