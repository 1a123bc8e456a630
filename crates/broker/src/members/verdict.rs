//! When a member goes before its session ends, and when it stays longer. `[P]`
//!
//! With `--dev`, [`judge`] says whether a dynamic member is still there after another has joined. A client
//! that has lost its connection tells the coordinator only with its next heartbeat, but it fetches again at
//! once. So a closed connection counts from the time at which a living client would have returned.
//!
//! | # | the member | verdict |
//! |---|---|---|
//! | 1 | is the new one | alive |
//! | 2 | has not reached this coordinator, as after a restart of the broker | dead, a timeout after clients have had time to reconnect |
//! | 3 | has been heard since the join, and has not closed within 10 s of it while the new one stayed connected | alive, after these 10 s |
//! | 4 | is connected, as in a debugger, or the broker has cut it off | unknown, until its session ends |
//! | 5 | was fetching from this node, and all that fetched under its client id have closed with it | dead, a timeout after it has closed |
//! | 6 | has closed its connection | dead, a timeout after its next heartbeat was due |
//!
//! With `--breakpoints`, [`may_stay`] and [`gives_way`] say what happens when its session has ended.
//!
//! | # | the member | verdict |
//! |---|---|---|
//! | 7 | has left, or has been silent for an hour | goes |
//! | 8 | closed its connection half a session ago | goes, unless it has stayed so far, its fetches are still connected, and no other member runs |
//! | 9 | keeps another waiting that runs: a new one, or any during a rebalance | goes |
//! | 10 | any other | stays, until another joins |
//! | 11 | has stayed, sent one more heartbeat, and joins anew on the same connection | goes at that join |

use std::time::Duration;

use ottla_config::defaults::MAX_BREAKPOINT_MS;
use ottla_groups::SilentMember;
use ottla_types::Timestamp;

use super::{Contact, Membership};

/// A new process can join so long before the old one ends.
pub const OVERLAP_MS: i64 = 10_000;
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
pub struct Facts {
    pub contact: Option<Contact>,
    /// When the other member has joined.
    pub joined: Timestamp,
    /// Since when that one has had its connection, if it is open.
    pub successor_connected: Option<Timestamp>,
    pub now: Timestamp,
    /// `ottla.group.disconnect.timeout.ms`.
    pub timeout_ms: i64,
}

pub fn judge(facts: Facts) -> Verdict {
    let dead_if_not_back = |expected: i64| match facts.now.0 >= expected + facts.timeout_ms {
        true => Verdict::Dead,
        false => Verdict::Unknown,
    };
    let Some(contact) = facts.contact else {
        return dead_if_not_back(facts.joined.0 + RECONNECT_BACKOFF_MS + USUAL_HEARTBEAT_MS);
    };
    let member = &contact.membership;
    if member.first_request >= facts.joined {
        return Verdict::Alive;
    }
    let closed = contact.disconnected();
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
        Some(closed) if contact.has_stopped_fetching => dead_if_not_back(closed.0),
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

/// Rows 7 to 10. `others` are the other members of its group.
pub fn may_stay(
    contact: &Contact,
    silent: SilentMember<'_>,
    mut others: &mut dyn Iterator<Item = Contact>,
    now: Timestamp,
) -> bool {
    let member = &contact.membership;
    if member.has_left || now.0 - member.last_request.0 >= MAX_BREAKPOINT_MS {
        return false;
    }
    let is_recent = |time: Timestamp| now.0 - time.0 < millis(silent.session_timeout) / 2;
    // When Java goes on, it takes its coordinator for dead and connects again. A process that ends
    // between two heartbeats gains nothing by this time, since its session lasts longer.
    let is_disconnected = contact.closed.is_some_and(|closed| !is_recent(closed));
    // A single step in a debugger is long enough to close that connection, and too short to open one.
    if is_disconnected && !(member.is_stopped && contact.has_open_fetches) {
        return false;
    }
    !Iterator::any(&mut others, |Contact { membership: other, closed, .. }| {
        // A debugger usually stops all consumers of a process.
        let runs = closed.is_none() && !other.has_left && is_recent(other.last_request);
        runs && (is_disconnected
            || silent.is_rebalancing
            || other.first_request >= member.last_request)
    })
}

/// Rows 10 and 11: true if the member goes when another joins. librdkafka ends its own session and
/// joins under a new id, and a heartbeat from before the breakpoint can still be on its way.
pub fn gives_way(member: &Membership, has_same_connection: bool) -> bool {
    let has_stayed = member.session_timeout.is_some_and(|it| member.pauses_ms[1] >= millis(it));
    member.is_stopped || (has_same_connection && has_stayed)
}

fn millis(time: Duration) -> i64 {
    time.as_millis().try_into().unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::MemberRequest;

    /// A classic member with a heartbeat at 0.
    fn classic() -> Membership {
        Membership {
            pauses_ms: [500; 2],
            session_timeout: Some(Duration::from_secs(45)),
            ..Membership::new(Timestamp(0), MemberRequest::Other)
        }
    }

    /// Its connection has closed at 200.
    fn closed(membership: Membership, has_stopped_fetching: bool) -> Contact {
        Contact {
            membership,
            closed: Some(Timestamp(200)),
            was_cut_off: false,
            has_open_fetches: false,
            has_stopped_fetching,
        }
    }

    /// Another member joins at 300, and has its connection since 600.
    fn first_verdict(contact: Option<Contact>) -> Option<(Verdict, i64)> {
        (300..45_000).find_map(|now| {
            let verdict = judge(Facts {
                contact,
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
        assert_eq!(first_verdict(Some(closed(classic(), true))), dead_at(1_200));
        assert_eq!(first_verdict(Some(closed(classic(), false))), dead_at(4_000));
        let slow = Membership { pauses_ms: [10_000; 2], ..classic() };
        assert_eq!(first_verdict(Some(closed(slow, false))), dead_at(11_000));
        let after_breakpoint = Membership { pauses_ms: [22_000, 3_000], ..classic() };
        assert_eq!(first_verdict(Some(closed(after_breakpoint, false))), dead_at(4_000));
        let modern = Membership { session_timeout: None, ..classic() };
        assert_eq!(first_verdict(Some(closed(modern, false))), dead_at(1_500));
        let killed_in_rebalance = Membership { is_joining: true, ..classic() };
        assert_eq!(first_verdict(Some(closed(killed_in_rebalance, false))), dead_at(4_000));
        assert_eq!(first_verdict(None), dead_at(14_300));
    }

    #[test]
    fn a_member_that_is_connected_cut_off_or_back_stays() {
        let connected = |member| Some(Contact { closed: None, ..closed(member, true) });
        assert_eq!(first_verdict(connected(classic())), None);
        assert_eq!(
            first_verdict(Some(Contact { was_cut_off: true, ..closed(classic(), true) })),
            None
        );
        let waiting = Membership { is_joining: true, ..classic() };
        assert_eq!(first_verdict(connected(waiting)), Some((Verdict::Alive, 10_300)));
        let new = Membership { first_request: Timestamp(300), ..classic() };
        assert_eq!(first_verdict(Some(closed(new, true))), Some((Verdict::Alive, 300)));
    }

    #[test]
    fn an_old_process_can_end_soon_after_the_new_one_has_joined() {
        let closed_at = |time| {
            let heard = Membership { last_request: Timestamp(400), ..classic() };
            first_verdict(Some(Contact { closed: Some(Timestamp(time)), ..closed(heard, true) }))
        };
        assert_eq!(closed_at(4_000), Some((Verdict::Dead, 5_000)));
        assert_eq!(closed_at(500), Some((Verdict::Alive, 10_300)), "both have lost a connection");
        assert_eq!(closed_at(11_000), Some((Verdict::Alive, 10_300)));
    }

    #[test]
    fn a_late_heartbeat_saves_a_member_from_others_and_not_from_its_new_self() {
        let mut member = Membership { is_stopped: true, ..classic() };
        assert!(gives_way(&member, false));
        member.update(Timestamp(90_000), MemberRequest::Other);
        assert!(gives_way(&member, true) && !gives_way(&member, false));
        member.update(Timestamp(93_000), MemberRequest::Other);
        assert!(!gives_way(&member, true));
    }
}
