//! Whether a dynamic member is still there after another has joined its group. `[P]`
//!
//! A client that has lost its connection tells the coordinator only with its next heartbeat, but it fetches
//! again at once. So a closed connection counts from the time at which a living client would have returned.
//!
//! | # | the member | verdict |
//! |---|---|---|
//! | 1 | has sent a request since the join, or waits for the rebalance | alive |
//! | 2 | is connected, as in a debugger, or a rule of a test has cut it off | unknown, until its session ends |
//! | 3 | was fetching from this node, and all that fetched under its client id have closed with it | dead, a timeout after it has closed |
//! | 4 | has closed its connection | dead, a timeout after its next heartbeat was due |
//! | 5 | has not reached this coordinator, as after a restart of the broker | dead, a timeout after clients have had time to reconnect |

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
    pub now: Timestamp,
    /// `ottla.group.disconnect.timeout.ms`.
    pub timeout_ms: i64,
}

pub fn judge(facts: Facts<'_>) -> Verdict {
    let expected_back = match facts.member.map(|it| (it, it.closed.get())) {
        Some((member, _)) if member.last_request > facts.joined => return Verdict::Alive,
        Some((member, None)) if member.is_joining => return Verdict::Alive,
        Some((_, None)) => return Verdict::Unknown,
        Some((member, _)) if member.was_cut_off => return Verdict::Unknown,
        Some((_, Some(closed))) if facts.has_stopped_fetching => closed.0,
        Some((member, Some(closed))) => closed.0.max(next_heartbeat(member)),
        None => facts.joined.0 + RECONNECT_BACKOFF_MS + USUAL_HEARTBEAT_MS,
    };
    if facts.now.0 >= expected_back + facts.timeout_ms { Verdict::Dead } else { Verdict::Unknown }
}

fn next_heartbeat(member: &Membership) -> i64 {
    // The first heartbeat of a classic member can come at once, and so says nothing about the next.
    let may_be_classic = member.session_timeout.is_some() || member.longest_pause_ms == 0;
    let at_least = if may_be_classic { USUAL_HEARTBEAT_MS } else { 0 };
    member.last_request.0 + member.longest_pause_ms.max(at_least)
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
            longest_pause_ms: 500,
            first_assigned: Some(Timestamp(0)),
            assigned: Timestamp(0),
            session_timeout: Some(Duration::from_secs(45)),
            rebalance_timeout: None,
            is_joining: false,
            was_cut_off: false,
            closed: Arc::new(OnceLock::from(Timestamp(200))),
        }
    }

    /// Another member joins at 300.
    fn first_verdict(
        member: Option<Membership>,
        has_stopped_fetching: bool,
    ) -> Option<(Verdict, i64)> {
        (300..45_000).find_map(|now| {
            let verdict = judge(Facts {
                member: member.as_ref(),
                has_stopped_fetching,
                joined: Timestamp(300),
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
        let slow = Membership { longest_pause_ms: 10_000, ..closed() };
        assert_eq!(first_verdict(Some(slow), false), dead_at(11_000));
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
        for member in [
            Membership { is_joining: true, ..connected() },
            Membership { last_request: Timestamp(301), ..closed() },
        ] {
            assert_eq!(first_verdict(Some(member), true), Some((Verdict::Alive, 300)));
        }
    }
}
