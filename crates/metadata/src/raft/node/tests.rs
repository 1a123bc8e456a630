//! Single decisions of a node, one event at a time. `raft::simulation` tests sequences of events.

use std::assert_matches;
use std::time::Duration;

use super::*;
use crate::raft::Voter;
use crate::raft::simulation::log::{Entry, SimulatedLog, Value};

const NOW: Duration = Duration::from_secs(100);

fn key(id: i32) -> ReplicaKey {
    ReplicaKey { id: BrokerId(id), directory: None }
}

fn voters(ids: &[i32]) -> VoterSet {
    VoterSet::new(ids.iter().map(|id| Voter {
        key: key(*id),
        endpoints: Vec::new(),
        kraft_versions: (0, 1),
    }))
}

/// A log with a record of each of these epochs.
fn log(ids: &[i32], epochs: &[i32]) -> SimulatedLog {
    let mut log = SimulatedLog::new(voters(ids));
    for epoch in epochs {
        log.append(Entry { epoch: LeaderEpoch(*epoch), value: Value::LeaderChange });
    }
    log.sync();
    log
}

fn state(epoch: i32, leader: Option<i32>, voted: Option<i32>) -> ElectionState {
    ElectionState { epoch: LeaderEpoch(epoch), leader: leader.map(BrokerId), voted: voted.map(key) }
}

fn start(log: &SimulatedLog, stored: ElectionState) -> Node {
    Node::start(key(1), Timeouts::DEFAULT, stored, log, at(NOW))
}

fn at(now: Duration) -> Moment {
    Moment { now, random: 7 }
}

fn vote(from: i32, epoch: i32, last_epoch: i32, log_end: i64, pre_vote: bool) -> Event {
    let request = VoteRequest {
        candidate: key(from),
        epoch: LeaderEpoch(epoch),
        last_epoch: LeaderEpoch(last_epoch),
        log_end: Offset(log_end),
        pre_vote,
        voter: key(1),
    };
    Event::Request(1, Request::Vote(request))
}

fn response(outputs: &[Output]) -> &Response {
    let response = outputs.iter().find_map(|output| match output {
        Output::Respond(_, response) => Some(response),
        _ => None,
    });
    response.unwrap()
}

#[test]
fn a_node_starts_as_it_stopped() {
    let epochs = [5];
    let role = |stored: ElectionState, has_log: bool| {
        let log = log(&[1, 2, 3], if has_log { &epochs } else { &[] });
        let node = start(&log, stored);
        let role = match node.role() {
            Role::Unattached { .. } => "unattached",
            Role::Resigned { .. } => "resigned",
            Role::Candidate(_) => "candidate",
            Role::Follower(_) => "follower",
            Role::Leader(_) | Role::Prospective(_) => "other",
        };
        (node.epoch().0, role)
    };
    assert_eq!(role(ElectionState::NONE, false), (0, "unattached"));
    assert_eq!(role(state(3, Some(1), None), true), (5, "unattached"));
    assert_eq!(role(state(5, Some(1), None), true), (5, "resigned"));
    assert_eq!(role(state(6, None, Some(1)), true), (6, "candidate"));
    assert_eq!(role(state(6, Some(2), None), true), (6, "follower"));
    assert_eq!(role(state(6, Some(9), None), true), (6, "unattached"));
}

#[test]
fn a_sole_voter_leads_at_once_in_an_epoch_that_nobody_had() {
    let log = log(&[1], &[]);
    for (stored, epoch) in [
        (ElectionState::NONE, 1),
        (state(4, Some(1), None), 5),
        (state(4, None, Some(1)), 4),
        (state(4, Some(2), None), 5),
    ] {
        let mut node = start(&log, stored);
        let outputs = node.step(at(NOW), Event::Tick, &log);
        let persisted = state(epoch, Some(1), None);
        assert_eq!(outputs, [Output::Persist(persisted), Output::BeginEpoch]);
    }
}

#[test]
fn a_node_that_has_fetched_part_of_its_lost_log_does_not_trust_its_voters() {
    let me = ReplicaKey { directory: Some(ottla_types::DirectoryId::from_u128(1000)), ..key(1) };
    let leads = |records: usize, configured: usize, stored: ElectionState| {
        let only = Voter { key: me, endpoints: Vec::new(), kraft_versions: (0, 1) };
        let mut log = SimulatedLog::new(VoterSet::new([only]));
        for _ in 0..records {
            log.append(Entry { epoch: LeaderEpoch(1), value: Value::LeaderChange });
        }
        log.sync();
        log.configured_controllers = configured;
        let mut node = Node::start(me, Timeouts::DEFAULT, stored, &log, at(NOW));
        let leads = node.step(at(NOW), Event::Tick, &log).contains(&Output::BeginEpoch);
        assert_eq!(node.withholds_vote(&log), !leads);
        leads
    };
    assert!(!leads(3, 2, ElectionState::NONE));
    assert!(leads(0, 2, ElectionState::NONE), "it founds the quorum");
    assert!(leads(3, 0, ElectionState::NONE), "there is no other controller");
    assert!(leads(3, 2, state(1, Some(1), None)), "the others have not joined yet");
}

#[test]
fn the_high_watermark_follows_the_sync_within_the_own_epoch() {
    let mut log = log(&[1], &[1, 1]);
    let mut node = start(&log, state(1, Some(1), None));
    node.step(at(NOW), Event::Tick, &log);
    assert_eq!(node.step(at(NOW), Event::Synced(Offset(2)), &log), []);
    assert_eq!(node.high_watermark(), Offset::NONE);
    log.append(Entry { epoch: node.epoch(), value: Value::LeaderChange });
    let committed = Output::Committed(Offset(3));
    assert_eq!(node.step(at(NOW), Event::Synced(Offset(3)), &log), [committed]);
    assert_eq!(node.step(at(NOW), Event::Synced(Offset(3)), &log), []);
}

#[test]
fn a_vote_goes_to_one_candidate_with_all_records_and_is_durable_first() {
    let log = log(&[1, 2, 3], &[1, 2]);
    let granted = |stored: &ElectionState, events: &[Event]| {
        let mut node = start(&log, stored.clone());
        let outputs = events.iter().map(|event| node.step(at(NOW), event.clone(), &log)).last();
        let outputs = outputs.unwrap();
        let Response { error, body, .. } = response(&outputs).clone();
        if body == Body::Vote(true)
            && matches!(events, [Event::Request(_, Request::Vote(vote))] if !vote.pre_vote)
        {
            assert_matches!(outputs[0], Output::Persist(_), "{outputs:?}");
        }
        (error, body == Body::Vote(true))
    };
    let unattached = state(2, None, None);
    let is = |granted| (ErrorCode::None, granted);
    assert_eq!(granted(&unattached, &[vote(2, 3, 2, 2, false)]), is(true));
    assert_eq!(granted(&unattached, &[vote(2, 3, 2, 1, false)]), is(false), "a shorter log");
    assert_eq!(granted(&unattached, &[vote(2, 3, 1, 9, false)]), is(false), "an older epoch");
    let first = vote(2, 3, 2, 2, false);
    assert_eq!(granted(&unattached, &[first.clone(), vote(3, 3, 2, 9, false)]), is(false));
    assert_eq!(granted(&unattached, &[first.clone(), first]), is(true), "the same again");
    assert_eq!(granted(&state(3, Some(3), None), &[vote(2, 3, 2, 9, false)]), is(false));
    let fenced = (ErrorCode::FencedLeaderEpoch, false);
    assert_eq!(granted(&unattached, &[vote(2, 1, 0, 9, false)]), fenced);
    let invalid = (ErrorCode::InvalidRequest, false);
    assert_eq!(granted(&unattached, &[vote(2, 3, 3, 9, false)]), invalid);
    // A pre-vote changes nothing, so both nodes can get one.
    let both = [vote(2, 2, 2, 2, true), vote(3, 2, 2, 2, true)];
    assert_eq!(granted(&unattached, &both), is(true));
}

#[test]
fn a_follower_that_hears_its_leader_gives_no_pre_vote() {
    let log = log(&[1, 2, 3], &[1]);
    let mut node = start(&log, state(1, Some(2), None));
    let outputs = node.step(at(NOW), Event::Tick, &log);
    let [Output::Send(BrokerId(2), call, Request::Fetch(_))] = outputs[..] else {
        panic!("{outputs:?}");
    };
    let ask = |node: &mut Node| {
        let outputs = node.step(at(NOW), vote(3, 1, 1, 1, true), &log);
        response(&outputs).body.clone()
    };
    assert_eq!(ask(&mut node), Body::Vote(true));
    let body = Body::Fetch { high_watermark: Offset(1), found: Found::Nothing };
    let (error, epoch, leader) = (ErrorCode::None, LeaderEpoch(1), Some(BrokerId(2)));
    let fetched = Event::Response(BrokerId(2), call, Response { error, epoch, leader, body });
    let outputs = node.step(at(NOW), fetched, &log);
    assert_eq!(outputs[0], Output::Committed(Offset(1)));
    assert_eq!(ask(&mut node), Body::Vote(false));
    let ends = Request::EndEpoch { leader: BrokerId(2), epoch, successors: vec![key(3), key(1)] };
    node.step(at(NOW), Event::Request(2, ends), &log);
    assert_eq!(ask(&mut node), Body::Vote(true), "its leader has resigned");
}

#[test]
fn a_voter_that_notices_the_lost_leader_later_is_asked_again() {
    let log = log(&[1, 2, 3], &[1, 1]);
    let mut node = start(&log, state(1, Some(2), None));
    node.step(at(NOW), Event::Ended(BrokerId(2)), &log);
    let soon = at(NOW + Duration::from_millis(10));
    let asked = |outputs: Vec<Output>| {
        outputs.into_iter().find_map(|output| match output {
            Output::Send(BrokerId(3), call, Request::Vote(_)) => Some(call),
            _ => None,
        })
    };
    let call = asked(node.step(soon, Event::Tick, &log)).unwrap();
    let (error, epoch, leader) = (ErrorCode::None, LeaderEpoch(1), Some(BrokerId(2)));
    let refusal = Response { error, epoch, leader, body: Body::Vote(false) };
    assert_eq!(asked(node.step(soon, Event::Response(BrokerId(3), call, refusal), &log)), None);
    assert!(asked(node.step(soon, vote(3, 1, 1, 1, true), &log)).is_some());
}

#[test]
fn a_leader_says_where_logs_part() {
    let log = log(&[1], &[1, 1, 3, 3, 5]);
    let mut node = start(&log, state(5, Some(1), None));
    node.step(at(NOW), Event::Tick, &log);
    let epoch = node.epoch();
    let mut find = |offset: i64, last_epoch: i32| {
        let request = FetchRequest {
            replica: key(7),
            epoch,
            offset: Offset(offset),
            last_epoch: LeaderEpoch(last_epoch),
            high_watermark: Offset::NONE,
            max_wait: Duration::ZERO,
        };
        let outputs = node.step(at(NOW), Event::Request(1, Request::Fetch(request)), &log);
        match response(&outputs).body {
            Body::Fetch { found, .. } => found,
            ref other => panic!("{other:?}"),
        }
    };
    let diverging = |epoch, end| Found::Diverging { epoch: LeaderEpoch(epoch), end: Offset(end) };
    assert_eq!(find(0, 0), Found::Records(Offset(0)));
    assert_eq!(find(2, 1), Found::Records(Offset(2)));
    assert_eq!(find(5, 5), Found::Nothing);
    assert_eq!(find(3, 1), diverging(1, 2));
    assert_eq!(find(4, 2), diverging(1, 2));
    assert_eq!(find(5, 4), diverging(3, 4));
}

#[test]
fn the_successor_with_the_longest_log_stands_first() {
    let log = log(&[1, 2, 3, 4], &[1]);
    let waits = |successors: &[i32]| {
        let mut node = start(&log, state(1, Some(2), None));
        let successors = successors.iter().map(|id| key(*id)).collect();
        let (leader, epoch) = (BrokerId(2), LeaderEpoch(1));
        let ended = Request::EndEpoch { leader, epoch, successors };
        node.step(at(NOW), Event::Request(1, ended), &log);
        node.next_tick().saturating_sub(NOW)
    };
    let (second, third, other) = (waits(&[3, 1, 4]), waits(&[3, 4, 1]), waits(&[3, 4]));
    assert!(Duration::ZERO < second && second < third && third < other, "{second:?} {third:?}");
}

#[test]
fn a_log_that_differs_from_the_leaders_commits_nothing() {
    let log = log(&[1, 2, 3], &[1, 2, 2, 3]);
    let mut node = start(&log, state(4, Some(2), None));
    let outputs = node.step(at(NOW), Event::Tick, &log);
    let [Output::Send(_, call, _)] = outputs[..] else { panic!("{outputs:?}") };
    let found = Found::Diverging { epoch: LeaderEpoch(2), end: Offset(2) };
    let body = Body::Fetch { high_watermark: Offset(9), found };
    let (error, epoch, leader) = (ErrorCode::None, LeaderEpoch(4), Some(BrokerId(2)));
    let fetched = Event::Response(BrokerId(2), call, Response { error, epoch, leader, body });
    assert_eq!(node.step(at(NOW), fetched, &log), [Output::Truncate(Offset(2))]);
    let outputs = node.step(at(NOW), Event::Synced(Offset(2)), &log);
    assert_matches!(outputs[..], [Output::Send(..)], "{outputs:?}");
}

#[test]
fn a_snapshot_that_is_gone_is_replaced_by_the_next_one() {
    let log = log(&[1, 2, 3], &[]);
    let mut node = start(&log, state(1, Some(2), None));
    let mut event = Event::Tick;
    let id = SnapshotId { end_offset: Offset(9), epoch: LeaderEpoch(1) };
    let found = Body::Fetch { high_watermark: Offset(9), found: Found::Snapshot(id) };
    let answers = [(ErrorCode::None, found), (ErrorCode::SnapshotNotFound, Body::Empty)];
    for (error, body) in answers {
        let outputs = node.step(at(NOW), event, &log);
        let [Output::Send(leader, call, _)] = outputs[..] else { panic!("{outputs:?}") };
        let response = Response { error, epoch: LeaderEpoch(1), leader: Some(leader), body };
        event = Event::Response(leader, call, response);
    }
    node.step(at(NOW), event, &log);
    let outputs = node.step(at(node.next_tick()), Event::Tick, &log);
    assert_matches!(outputs[..], [Output::Send(_, _, Request::Fetch(_))], "{outputs:?}");
}

#[test]
fn a_replica_that_has_lost_its_log_gets_the_newest_snapshot() {
    let mut log = log(&[1], &[1, 1, 1]);
    log.take_snapshot(Offset(2), false);
    let mut node = start(&log, state(1, Some(1), None));
    node.step(at(NOW), Event::Tick, &log);
    let found = [(3, 1), (2, 1), (0, 0)].map(|(offset, last_epoch)| {
        let (offset, last_epoch) = (Offset(offset), LeaderEpoch(last_epoch));
        let (high_watermark, max_wait) = (Offset::NONE, Duration::ZERO);
        let (replica, epoch) = (key(7), node.epoch());
        let request = FetchRequest { replica, epoch, offset, last_epoch, high_watermark, max_wait };
        let outputs = node.step(at(NOW), Event::Request(1, Request::Fetch(request)), &log);
        let Body::Fetch { found, .. } = response(&outputs).body else { panic!("{outputs:?}") };
        found
    });
    let snapshot = Found::Snapshot(log.snapshot().unwrap());
    assert_eq!(found, [Found::Nothing, Found::Records(Offset(2)), snapshot]);
}

#[test]
fn a_voter_that_has_lost_its_log_votes_only_for_the_best_of_all_others() {
    let log = log(&[1, 2, 3], &[]);
    let mut node = start(&log, ElectionState::NONE);
    let mut grants = |event| {
        let outputs = node.step(at(NOW), event, &log);
        let is_stored = outputs.iter().any(|output| matches!(output, Output::Persist(_)));
        (response(&outputs).body == Body::Vote(true), is_stored)
    };
    // Node 3 has committed 9 records with this node's help, and node 2 has only 5 of them.
    assert_eq!(grants(vote(2, 1, 1, 5, true)), (false, false));
    assert_eq!(grants(vote(2, 2, 1, 5, false)), (false, false));
    assert_eq!(grants(vote(3, 2, 1, 9, true)), (true, false));
    assert_eq!(grants(vote(2, 2, 1, 5, true)), (false, false));
    assert_eq!(grants(vote(3, 3, 1, 9, false)), (true, true));
    // Node 3 ends before this node has fetched anything.
    assert_eq!(grants(vote(2, 3, 1, 5, true)), (false, false));
    assert_eq!(grants(vote(2, 4, 1, 5, false)), (false, true));
}

#[test]
fn two_empty_voters_elect_each_other_only_in_a_new_quorum() {
    let log = log(&[1, 2, 3], &[]);
    for epoch in [0, 4] {
        let mut node = start(&log, ElectionState::NONE);
        let outputs = node.step(at(NOW), vote(2, epoch, 0, 0, true), &log);
        let granted = response(&outputs).clone();
        assert_eq!(granted.body, Body::Vote(true));
        let later = at(node.next_tick());
        let outputs = node.step(later, Event::Tick, &log);
        let Output::Send(to, call, _) = outputs[0] else { panic!("{outputs:?}") };
        node.step(later, Event::Response(to, call, granted), &log);
        assert_eq!(matches!(node.role(), Role::Candidate(_)), epoch == 0);
    }
}

#[test]
fn a_founder_that_fetches_its_log_again_does_not_lead_halfway() {
    expect_no_election_halfway(ElectionState::NONE);
}

#[test]
fn a_founder_that_has_voted_without_its_log_does_not_lead_halfway() {
    expect_no_election_halfway(state(3, None, Some(2)));
}

fn expect_no_election_halfway(stored: ElectionState) {
    let (lost, beginning) = (log(&[], &[]), log(&[1], &[1]));
    let mut node = start(&lost, stored);
    let (leader, epoch) = (BrokerId(2), LeaderEpoch(3));
    let begins = Request::BeginEpoch { leader, epoch, voter: key(1) };
    let outputs = node.step(at(NOW), Event::Request(1, begins), &lost);
    let Some(Output::Send(_, call, _)) = outputs.last() else { panic!("{outputs:?}") };
    let body = Body::Fetch { high_watermark: Offset(9), found: Found::Records(Offset::ZERO) };
    let fetched = Response { error: ErrorCode::None, epoch, leader: Some(leader), body };
    node.step(at(NOW), Event::Response(leader, *call, fetched), &lost);
    node.step(at(NOW), Event::Synced(Offset(1)), &beginning);
    assert_eq!((node.high_watermark(), node.leaders_high_watermark()), (Offset(1), Offset(9)));
    for _ in 0..5 {
        node.step(at(node.next_tick()), Event::Tick, &beginning);
        assert_eq!(node.epoch(), epoch);
    }
}

#[test]
fn a_sole_voter_yields_to_the_leader_of_another_quorum_but_not_to_a_candidate() {
    let log = log(&[1], &[4]);
    for epoch in [1, 5, 9] {
        let mut node = start(&log, state(4, Some(1), None));
        node.step(at(NOW), Event::Tick, &log);
        let outputs = node.step(at(NOW), vote(2, epoch, 0, 9, false), &log);
        assert_eq!((response(&outputs).error, node.epoch().0), (ErrorCode::InvalidVoterKey, 5));
        let leader = BrokerId(2);
        let begins = Request::BeginEpoch { leader, epoch: LeaderEpoch(epoch), voter: key(1) };
        let outputs = node.step(at(NOW), Event::Request(1, begins), &log);
        assert_eq!(outputs, [Output::Fail(Fault::Rival { leader })]);
    }
}

/// The requests for votes among the outputs: their receivers and calls.
fn asked(outputs: &[Output]) -> Vec<(BrokerId, CallId)> {
    let asked = outputs.iter().filter_map(|output| match output {
        Output::Send(to, call, Request::Vote(_)) => Some((*to, *call)),
        _ => None,
    });
    asked.collect()
}

fn grant((from, call): (BrokerId, CallId), epoch: i32) -> Event {
    let (error, epoch, body) = (ErrorCode::None, LeaderEpoch(epoch), Body::Vote(true));
    Event::Response(from, call, Response { error, epoch, leader: None, body })
}

#[test]
fn among_voters_without_pre_votes_a_node_that_has_lost_its_log_looks_for_the_leader() {
    let log = log(&[1, 2, 3], &[]);
    for (stored, stands) in [(ElectionState::NONE, false), (state(3, None, None), true)] {
        let mut node = start(&log, stored);
        let (error, epoch) = (ErrorCode::None, node.epoch());
        let mut outputs = Vec::new();
        for (from, call) in asked(&node.step(at(NOW), Event::Started, &log)) {
            let unsent = Response { error, epoch, leader: None, body: Body::NoPreVotes };
            outputs.extend(node.step(at(NOW), Event::Response(from, call, unsent), &log));
        }
        let fetches = outputs.iter().any(|it| matches!(it, Output::Send(_, _, Request::Fetch(_))));
        assert_eq!((matches!(node.role(), Role::Candidate(_)), fetches), (stands, !stands));
        let outputs = node.step(at(NOW), vote(2, 50, 1, 5, false), &log);
        assert_eq!(response(&outputs).body, Body::Vote(stands));
        assert_eq!(node.withholds_vote(&log), !stands, "the operator is told");
    }
}

#[test]
fn a_new_quorum_begins_early_only_with_all_voters() {
    let log = log(&[1, 2, 3], &[]);
    let mut node = start(&log, ElectionState::NONE);
    let calls = asked(&node.step(at(NOW), Event::Started, &log));
    node.step(at(NOW), grant(calls[0], 0), &log);
    assert_matches!(node.role(), Role::Prospective(_));
    let mut complete = node.clone();
    complete.step(at(NOW), grant(calls[1], 0), &log);
    assert_matches!(complete.role(), Role::Candidate(_));
    let later = at(node.next_tick());
    assert!(later.now >= NOW + Timeouts::DEFAULT.election);
    let calls = asked(&node.step(later, Event::Tick, &log));
    node.step(later, grant(calls[0], 0), &log);
    assert_matches!(node.role(), Role::Candidate(_), "then a majority is enough");
}

#[test]
fn a_voter_lets_a_preferred_one_go_first_but_not_for_ever() {
    let log = log(&[1, 2, 3], &[1]);
    let mut node = start(&log, state(1, Some(1), None));
    let calls = asked(&node.step(at(NOW), Event::Started, &log));
    node.step(at(NOW), vote(2, 1, 1, 5, true), &log);
    node.step(at(NOW), grant(calls[1], 1), &log);
    let due = node.next_tick();
    assert_eq!((node.epoch().0, due), (1, NOW + Duration::from_millis(100)));
    node.step(at(due - Duration::from_millis(1)), vote(2, 1, 1, 5, true), &log);
    node.step(at(due), Event::Tick, &log);
    assert_matches!(node.role(), Role::Candidate(_));
}

#[test]
fn a_follower_stands_soon_when_its_leader_has_restarted() {
    let log = log(&[1, 2, 3], &[1]);
    for (first, is_early) in [(Event::Started, true), (Event::Tick, false)] {
        let mut node = start(&log, state(1, Some(2), None));
        let outputs = node.step(at(NOW), first, &log);
        let [Output::Send(leader, call, _)] = outputs[..] else { panic!("{outputs:?}") };
        let (error, epoch) = (ErrorCode::NotLeaderOrFollower, LeaderEpoch(1));
        let resigned = Response { error, epoch, leader: Some(leader), body: Body::Empty };
        node.step(at(NOW), Event::Response(leader, call, resigned), &log);
        node.step(at(NOW + Duration::from_millis(10)), Event::Tick, &log);
        assert_eq!(matches!(node.role(), Role::Prospective(_)), is_early);
    }
}

#[test]
fn a_voter_without_a_leader_stands_soon_when_a_shorter_log_asks() {
    let log = log(&[1, 2, 3], &[1, 1]);
    let mut node = start(&log, state(1, None, None));
    node.step(at(NOW), Event::Started, &log);
    let later = node.next_tick();
    node.step(at(later), Event::Tick, &log);
    node.step(at(later), vote(2, 1, 1, 1, true), &log);
    assert_matches!(node.role(), Role::Unattached { .. });
    node.step(at(later + Duration::from_millis(50)), Event::Tick, &log);
    assert_matches!(node.role(), Role::Prospective(_));
}

#[test]
fn a_damaged_voter_does_not_stand_and_supports_no_shorter_log_until_it_has_caught_up() {
    // What is left of its log is from a time when it was the only voter.
    let mut log = log(&[1], &[1]);
    let mut node = start(&log, state(2, None, Some(1)));
    let mut outputs = node.step(at(NOW), Event::Damaged((LeaderEpoch(2), Offset(3))), &log);
    outputs.extend(node.step(at(NOW), Event::Started, &log));
    outputs.extend(node.step(at(NOW * 2), Event::Tick, &log));
    assert!(outputs.is_empty() && matches!(node.role(), Role::Unattached { .. }), "{outputs:?}");
    for (log_end, pre_vote) in [(2, true), (3, true), (2, false), (3, false)] {
        let outputs = node.step(at(NOW * 2), vote(2, 3, 2, log_end, pre_vote), &log);
        assert_eq!(response(&outputs).body, Body::Vote(log_end == 3));
    }
    let (leader, epoch) = (BrokerId(2), LeaderEpoch(3));
    let begins = Event::Request(1, Request::BeginEpoch { leader, epoch, voter: key(1) });
    node.step(at(NOW * 2), begins, &log);
    for (call, high_watermark, is_repairing) in [(1, -1, true), (2, 4, true), (3, 4, false)] {
        let found = Found::Records(log.end());
        let body = Body::Fetch { high_watermark: Offset(high_watermark), found };
        let response = Response { error: ErrorCode::None, epoch, leader: Some(leader), body };
        node.step(at(NOW * 2), Event::Response(leader, call, response), &log);
        log.append(Entry { epoch, value: Value::LeaderChange });
        node.step(at(NOW * 2), Event::Synced(log.end()), &log);
        assert_eq!(node.is_repairing(), is_repairing);
    }
}

#[test]
fn a_node_that_has_lost_its_files_ends_its_own_election_when_it_votes_for_a_longer_log() {
    let log = log(&[1, 2, 3], &[1]);
    let mut node = start(&log, ElectionState::NONE);
    // Only node 2 has what this node had confirmed.
    node.step(at(NOW), vote(2, 1, 1, 5, true), &log);
    node.step(at(NOW), vote(3, 2, 1, 1, true), &log);
    let later = at(NOW + Duration::from_secs(10));
    let pre_vote = node.step(later, Event::Tick, &log).into_iter().find_map(|it| match it {
        Output::Send(BrokerId(3), call, Request::Vote(_)) => Some(call),
        _ => None,
    });
    let granted = response(&node.step(later, vote(2, 2, 1, 5, false), &log)).clone();
    assert_eq!(granted.body, Body::Vote(true));
    node.step(later, Event::Response(BrokerId(3), pre_vote.unwrap(), granted), &log);
    assert_matches!(node.role(), Role::Unattached { .. }, "{:?}", node.role());
}
