//! Decides when a member is removed before its session ends, and when it stays longer. `[P]`
//!
//! With `--dev`, [`liveness`] decides whether a dynamic member is still alive after a new member has
//! joined. A client that has lost its connection returns to the coordinator only with its next
//! heartbeat, but it fetches again at once. So the timeout for a closed connection starts when a
//! running client would have returned. The first row that matches applies.
//!
//! | # | the member | result |
//! |---|---|---|
//! | 1 | is the new member | alive |
//! | 2 | has not reached this coordinator, as after a restart of the broker | dead, one timeout after clients have had time to reconnect |
//! | 3 | has sent a request since the join, and did not close its connection within 10 s of the join while the new member stayed connected | alive, after these 10 s |
//! | 4 | is connected, as in a debugger, or the broker has closed its connection | unknown, until its session ends |
//! | 5 | was fetching from this node, and all connections that fetched under its client id closed together with its own | dead, one timeout after the close |
//! | 6 | has closed its connection | dead, one timeout after its next heartbeat was due |
//!
//! With `--breakpoints`, [`may_stay`] and [`is_removed_by_join`] decide what happens to a member whose
//! session has ended.
//!
//! | # | the member | result |
//! |---|---|---|
//! | 7 | has left, or has been silent for an hour | removed |
//! | 8 | closed its connection half a session ago | removed, unless it was stopped before and its process still seems to exist |
//! | 9 | delays a running member: that member is new, or the group needs this one to give up or take partitions | removed |
//! | 10 | is in none of these cases | kept, until another member joins |
//! | 11 | was kept, sent one more heartbeat, and joins under a new id on the same connection | removed at that join |
//!
//! In row 8, the process seems to exist if its fetch connections are open and no running member has the
//! same client id. It also does if no member is running and another stopped member is still connected.
//! A member that was stopped itself counts as running only after a whole session of heartbeats.
//!
//! With `--dev`, three kinds of request remove members before they reach the coordinator.
//!
//! | # | the request | removes |
//! |---|---|---|
//! | 12 | is a join of librdkafka under a new id | the dynamic member with the same connection and client id |
//! | 13 | changes or deletes the offsets of a group from outside, or deletes the group | all members, if all have closed their connections: [`is_disconnected`] |
//! | 14 | describes a group | all members, if all are dynamic, are dead by row 5 or 6, and have no open fetch connections: [`has_ended`] |
//!
//! Row 13 carries out a user's order, so it needs less evidence than row 14, which any monitor can cause.

use std::time::Duration;

use ottla_config::defaults::MAX_BREAKPOINT_MS;
use ottla_groups::SilentMember;
use ottla_types::Timestamp;

use super::{MemberStatus, Membership};

/// When an application restarts, its new process can join up to this long before the old one ends.
pub const OVERLAP_MS: i64 = 10_000;
/// The default heartbeat interval of classic members, which do not tell the broker their own.
const USUAL_HEARTBEAT_MS: i64 = 3_000;
/// The longest default pause of any client between two attempts to connect. It is librdkafka's.
const RECONNECT_BACKOFF_MS: i64 = 10_000;

/// Tells whether the process of a member still exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// The member is running, and need not be checked again.
    Alive,
    /// It is too early to tell.
    Unknown,
    /// The member's process has ended, so the member can be removed.
    Dead,
}

/// Holds everything that [`liveness`] needs to know about a member and its group.
#[derive(Clone, Copy, Debug)]
pub struct Evidence {
    /// The member's status, or `None` if it has sent no request to this broker.
    pub status: Option<MemberStatus>,
    /// The time at which the new member joined.
    pub joined: Timestamp,
    /// The time since which the new member has been connected, or `None` if it is not connected.
    pub successor_connected: Option<Timestamp>,
    /// The current time.
    pub now: Timestamp,
    /// The value of `ottla.group.disconnect.timeout.ms`.
    pub timeout_ms: i64,
}

/// Decides whether a member is still alive after a new member has joined, by rows 1 to 6.
pub fn liveness(evidence: Evidence) -> Liveness {
    let Evidence { status, joined, successor_connected, now, timeout_ms } = evidence;
    let dead_if_not_back = |expected_at: i64| {
        if now.0 >= expected_at + timeout_ms { Liveness::Dead } else { Liveness::Unknown }
    };
    let Some(status) = status else {
        return dead_if_not_back(joined.0 + RECONNECT_BACKOFF_MS + USUAL_HEARTBEAT_MS);
    };
    let member = &status.membership;
    if member.first_request >= joined {
        return Liveness::Alive;
    }
    let closed = status.disconnected();
    // A new process can start before the old one ends. But if the new member has lost its connection
    // too, the network has failed, and the old process may still be running.
    let overlap_end = Timestamp(joined.0 + OVERLAP_MS);
    let was_replaced = match (closed, successor_connected) {
        (Some(closed), Some(connected)) => connected <= closed && closed < overlap_end,
        _ => false,
    };
    let is_active = member.last_request > joined || (member.is_joining && closed.is_none());
    if is_active && !was_replaced {
        return if now < overlap_end { Liveness::Unknown } else { Liveness::Alive };
    }
    expected_back(&status).map_or(Liveness::Unknown, dead_if_not_back)
}

/// Returns the time at which a running client would have reconnected, if it has closed its connection.
fn expected_back(status: &MemberStatus) -> Option<i64> {
    let closed = status.disconnected()?.0;
    if status.has_stopped_fetching {
        return Some(closed);
    }
    Some(closed.max(next_heartbeat(&status.membership)))
}

/// Returns true if a member has closed its connection, by row 13. One that has not reached this
/// coordinator yet may be running, and waiting to reconnect after the broker's restart.
pub fn is_disconnected(status: Option<MemberStatus>) -> bool {
    status.is_some_and(|status| status.disconnected().is_some())
}

/// Returns true if the process of a member has ended, by row 14. Java closes only the member's own
/// connection while a debugger steps through it.
pub fn has_ended(status: &MemberStatus, now: Timestamp, timeout_ms: i64) -> bool {
    !status.has_open_fetches && expected_back(status).is_some_and(|at| now.0 >= at + timeout_ms)
}

/// Estimates the time at which a running member would send its next heartbeat.
fn next_heartbeat(member: &Membership) -> i64 {
    // The shorter gap counts, because a single long gap comes from a breakpoint.
    let interval = member.heartbeat_gaps_ms[0].min(member.heartbeat_gaps_ms[1]);
    // A classic member can send its first heartbeat at once, so a short gap may not be its interval.
    let may_be_classic = member.session_timeout.is_some() || interval == 0;
    let at_least = if may_be_classic { USUAL_HEARTBEAT_MS } else { 0 };
    member.last_request.0 + interval.max(at_least)
}

/// Returns true if a member whose session has ended may stay in its group, by rows 7 to 10. `others`
/// are the other members of the group.
pub fn may_stay(
    status: &MemberStatus,
    silent: SilentMember<'_>,
    others: &mut dyn Iterator<Item = MemberStatus>,
    now: Timestamp,
) -> bool {
    let member = &status.membership;
    if member.has_left || now.0 - member.last_request.0 >= MAX_BREAKPOINT_MS {
        return false;
    }
    let session_ms = millis(silent.session_timeout);
    // When Java continues after a breakpoint, it takes its coordinator for dead and reconnects, so a
    // recent close does not count. This does not delay the removal of a process that is killed
    // between two heartbeats, because its session lasts longer anyway.
    let is_disconnected = status.closed.is_some_and(|closed| now.0 - closed.0 >= session_ms / 2);
    // A single step in a debugger is long enough to close that connection, but too short to open one.
    if is_disconnected && !is_being_debugged(member, session_ms) {
        return false;
    }
    let mut seems_alive = !is_disconnected || status.has_open_fetches;
    for other in others.filter(|other| !other.membership.has_left) {
        if is_running(&other, session_ms, now) {
            let is_new = other.membership.first_request >= member.last_request;
            // Open fetch connections prove nothing if they may belong to the running member.
            let has_own_fetches =
                status.has_open_fetches && other.client_id_hash != status.client_id_hash;
            if silent.is_rebalancing || is_new || (is_disconnected && !has_own_fetches) {
                return false;
            }
        } else if is_being_debugged(&other.membership, session_ms) {
            // A consumer without partitions does not fetch. It probably shares its process with the
            // other stopped members, so it stays as long as one of them is connected.
            seems_alive |= other.closed.is_none() || other.has_open_fetches;
        }
    }
    seems_alive
}

/// Returns true if a member is stopped, or has sent requests for less than a session since a stop.
///
/// Each step in a debugger lets all threads of the process run for a moment, so a few heartbeats do
/// not show that the process has been resumed for good.
fn is_being_debugged(member: &Membership, session_ms: i64) -> bool {
    let has_just_resumed =
        member.resumed.is_some_and(|resumed| member.last_request.0 - resumed.0 < session_ms);
    member.is_stopped || has_just_resumed
}

/// Returns true if a member is connected and sends heartbeats, and no debugger seems to hold it.
fn is_running(status: &MemberStatus, session_ms: i64, now: Timestamp) -> bool {
    let member = &status.membership;
    status.closed.is_none()
        && now.0 - member.last_request.0 < session_ms / 2
        && !is_being_debugged(member, session_ms)
}

/// Returns true if a member is removed when another member joins, by rows 10 and 11.
///
/// After a breakpoint, librdkafka ends its own session and joins under a new id. A heartbeat of its
/// old id can still arrive just before that join, and must not save the old member.
pub fn is_removed_by_join(member: &Membership, has_same_connection: bool) -> bool {
    let last_gap_ms = member.heartbeat_gaps_ms[1];
    let was_kept = member.session_timeout.is_some_and(|timeout| last_gap_ms >= millis(timeout));
    member.is_stopped || (has_same_connection && was_kept)
}

fn millis(time: Duration) -> i64 {
    time.as_millis().try_into().unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::MemberRequest;

    /// Returns a classic member whose latest heartbeat came at time 0.
    fn classic() -> Membership {
        Membership {
            heartbeat_gaps_ms: [500; 2],
            session_timeout: Some(Duration::from_secs(45)),
            ..Membership::new(Timestamp(0), MemberRequest::Other)
        }
    }

    /// Returns the status of a member whose connection closed at time 200.
    fn closed(membership: Membership, has_stopped_fetching: bool) -> MemberStatus {
        MemberStatus {
            membership,
            closed: Some(Timestamp(200)),
            was_cut_off: false,
            has_open_fetches: false,
            has_stopped_fetching,
            client_id_hash: 0,
        }
    }

    /// Returns the first verdict other than `Unknown`, and its time. Another member joins at time 300,
    /// and has been connected since time 600.
    fn first_verdict(status: Option<MemberStatus>) -> Option<(Liveness, i64)> {
        (300..45_000).find_map(|now| {
            let verdict = liveness(Evidence {
                status,
                joined: Timestamp(300),
                successor_connected: Some(Timestamp(600)),
                now: Timestamp(now),
                timeout_ms: 1000,
            });
            (verdict != Liveness::Unknown).then_some((verdict, now))
        })
    }

    #[test]
    fn a_member_is_dead_only_when_a_living_client_would_have_returned() {
        let dead_at = |time| Some((Liveness::Dead, time));
        assert_eq!(first_verdict(Some(closed(classic(), true))), dead_at(1_200));
        assert_eq!(first_verdict(Some(closed(classic(), false))), dead_at(4_000));
        let slow = Membership { heartbeat_gaps_ms: [10_000; 2], ..classic() };
        assert_eq!(first_verdict(Some(closed(slow, false))), dead_at(11_000));
        let after_breakpoint = Membership { heartbeat_gaps_ms: [22_000, 3_000], ..classic() };
        assert_eq!(first_verdict(Some(closed(after_breakpoint, false))), dead_at(4_000));
        let modern = Membership { session_timeout: None, ..classic() };
        assert_eq!(first_verdict(Some(closed(modern, false))), dead_at(1_500));
        let killed_in_rebalance = Membership { is_joining: true, ..classic() };
        assert_eq!(first_verdict(Some(closed(killed_in_rebalance, false))), dead_at(4_000));
        assert_eq!(first_verdict(None), dead_at(14_300));
    }

    #[test]
    fn a_member_that_is_connected_cut_off_or_back_stays() {
        let connected = |member| Some(MemberStatus { closed: None, ..closed(member, true) });
        assert_eq!(first_verdict(connected(classic())), None);
        assert_eq!(
            first_verdict(Some(MemberStatus { was_cut_off: true, ..closed(classic(), true) })),
            None
        );
        let waiting = Membership { is_joining: true, ..classic() };
        assert_eq!(first_verdict(connected(waiting)), Some((Liveness::Alive, 10_300)));
        let new = Membership { first_request: Timestamp(300), ..classic() };
        assert_eq!(first_verdict(Some(closed(new, true))), Some((Liveness::Alive, 300)));
    }

    #[test]
    fn an_old_process_can_end_soon_after_the_new_one_has_joined() {
        let closed_at = |time| {
            let heard = Membership { last_request: Timestamp(400), ..classic() };
            first_verdict(Some(MemberStatus {
                closed: Some(Timestamp(time)),
                ..closed(heard, true)
            }))
        };
        assert_eq!(closed_at(4_000), Some((Liveness::Dead, 5_000)));
        assert_eq!(closed_at(500), Some((Liveness::Alive, 10_300)), "both have lost a connection");
        assert_eq!(closed_at(11_000), Some((Liveness::Alive, 10_300)));
    }

    #[test]
    fn a_description_needs_more_evidence_than_a_change_of_offsets() {
        let ended_at = |status| (0..45_000).find(|now| has_ended(&status, Timestamp(*now), 1000));
        let killed = closed(classic(), true);
        assert_eq!(ended_at(killed), Some(1_200));
        assert_eq!(ended_at(closed(classic(), false)), Some(4_000));
        let stepped = MemberStatus { has_open_fetches: true, ..closed(classic(), false) };
        assert_eq!(ended_at(stepped), None);
        assert!([Some(killed), Some(stepped)].into_iter().all(is_disconnected));
        assert!(!is_disconnected(None));
        let (connected, cut_off) =
            (MemberStatus { closed: None, ..killed }, MemberStatus { was_cut_off: true, ..killed });
        for status in [connected, cut_off] {
            assert!(ended_at(status).is_none() && !is_disconnected(Some(status)));
        }
    }

    #[test]
    fn a_late_heartbeat_saves_a_member_from_others_and_not_from_its_new_self() {
        let mut member = Membership { is_stopped: true, ..classic() };
        assert!(is_removed_by_join(&member, false));
        member.update(Timestamp(90_000), MemberRequest::Other);
        assert!(is_removed_by_join(&member, true) && !is_removed_by_join(&member, false));
        member.update(Timestamp(93_000), MemberRequest::Other);
        assert!(!is_removed_by_join(&member, true));
    }
}
