//! The rules on lists of events. `compat-tests/run hints` tests them with real clients.

use std::time::Duration;

use ottla_groups::{ChangeCause, MemberChange};
use ottla_system::sys::clock::ManualClock;
use ottla_types::{Offset, ProducerEpoch, ProducerId, Timestamp, TopicPartition};

use super::members::{self, Member};
use super::*;
use crate::recorder::BUDGET;
use crate::recorder::observations::{Client, Route};

fn client(id: &str) -> Client {
    Client::new(id, [10, 0, 0, 1].into())
}

/// The kinds of the hints for events that are a second apart.
fn kinds(events: impl IntoIterator<Item = Observation>) -> Vec<&'static str> {
    let clock = ManualClock::starting_at(Timestamp(0));
    let recorder = Recorder::new(BUDGET, clock.clone());
    let apply = |event| {
        clock.advance(Duration::from_secs(1));
        recorder.observe(event, rules::apply).map(|it| it.kind)
    };
    events.into_iter().filter_map(apply).collect()
}

fn changed(cause: ChangeCause, has_others: bool) -> Observation {
    let change = MemberChange { member: "a-1".into(), client_id: "a".into(), cause, has_others };
    Observation::MemberChanged { group: "g".into(), change, is_closed: false }
}

#[test]
fn a_late_begin_needs_its_own_evidence() {
    let partition = || TopicPartition::new("t", 0);
    let commit = |id, offset: Option<i64>| {
        let (group, offset) = ("g".into(), offset.map(Offset));
        Observation::ToldCommit { client: client(id), group, partition: partition(), offset }
    };
    let end = |id, at| Observation::ToldEnd {
        client: client(id),
        partition: partition(),
        offset: Offset(at),
    };
    let began_at = |at| {
        let (offset, is_late) = (Offset(at), at > 0);
        Observation::Began {
            client: client("a"),
            partition: partition(),
            offset,
            is_late,
            is_at_end: at == 5,
        }
    };
    let began = || began_at(5);
    let joined = || changed(ChangeCause::Joined, false);
    let anew = [began_at(0), joined(), commit("a", None), end("a", 5), began()];
    assert_eq!(kinds(anew), ["began-at-end"]);
    assert_eq!(kinds([commit("a", None), end("a", 5), began()]), ["began-at-end"]);
    assert_eq!(kinds([commit("a", Some(5)), end("a", 5), began()]), ["already-committed"]);
    for events in [
        vec![commit("a", None), began()],
        vec![joined(), commit("a", None), end("a", 5), began_at(0), began()],
        vec![joined(), began_at(0), commit("a", None), end("a", 5), began()],
        vec![commit("b", None), end("a", 5), began()],
        vec![commit("a", None), end("a", 6), began()],
        vec![commit("a", Some(2)), end("a", 5), began()],
        vec![changed(ChangeCause::Left, true), commit("a", Some(5)), began()],
    ] {
        assert_eq!(kinds(events), [""; 0]);
    }
}

#[test]
fn an_address_that_was_reached_is_remembered_after_many_other_events() {
    let directed = |listener: &str| Observation::Directed {
        client: client("a"),
        route: Box::new(Route {
            listener: listener.into(),
            advertised: "kafka:9092".into(),
            alternative: None,
        }),
    };
    let arrived = Observation::Arrived(client("b").address, "INSIDE".into());
    let others = (0..5000).map(|_| changed(ChangeCause::Joined, false));
    let lookups = ["INSIDE", "OUTSIDE"].into_iter().flat_map(|it| [it; 4]).map(directed);
    let events = [arrived].into_iter().chain(others).chain(lookups);
    assert_eq!(kinds(events), ["advertised-address"]);
}

#[test]
fn only_a_member_that_returns_is_restless() {
    use ChangeCause::{Joined, Left, SessionExpired};
    let rounds = |cause, has_others| {
        (0..3).flat_map(move |_| [Joined, cause].map(|it| changed(it, has_others)))
    };
    assert_eq!(kinds(rounds(Left, true)), ["rebalances"]);
    assert_eq!(kinds(rounds(SessionExpired, false)), ["rebalances"]);
    assert_eq!(kinds(rounds(Left, false)), [""; 0]);
    let pair = [(Joined, false), (Joined, true), (Left, true), (Left, false)];
    assert_eq!(kinds(pair.repeat(3).into_iter().map(|it| changed(it.0, it.1))), [""; 0]);
    assert_eq!(
        kinds([Joined; 5].into_iter().chain([Left; 5]).map(|it| changed(it, true))),
        [""; 0]
    );
}

#[test]
fn only_a_newer_instance_fences() {
    let (id, epoch) = (ProducerId(7), ProducerEpoch);
    let began = |at| Observation::ProducerBegan {
        client: client("b"),
        transactional_id: "x".into(),
        id,
        epoch: epoch(at),
    };
    let fenced = |at| Observation::Fenced { client: client("a"), id, epoch: epoch(at) };
    assert_eq!(kinds([began(0), began(3), fenced(2)]), ["fenced-producer"]);
    assert_eq!(kinds([began(0), began(3), fenced(3), fenced(4)]), [""; 0]);
}

#[test]
fn members_in_transition_are_not_remarkable() {
    let of = |all: &[(&[&str], usize)]| {
        let member = |(topics, count): &(&[&str], usize)| Member {
            client_id: "c".into(),
            topics: Some(topics.iter().map(ToString::to_string).collect()),
            assigned: vec![(topics[0].to_owned(), *count)],
        };
        let all: Vec<_> = all.iter().map(member).collect();
        kinds(members::observations("g", &all, &|name| if name == "missing" { 0 } else { 2 }))
    };
    assert_eq!(of(&[(&["a"], 2), (&["a"], 0)]), ["idle-member"]);
    assert_eq!(of(&[(&["missing"], 0)]), ["idle-member"]);
    assert_eq!(of(&[(&["a"], 2), (&["b"], 2)]), ["different-subscriptions"]);
    assert_eq!(of(&[(&["a"], 1), (&["a"], 0)]), [""; 0]);
    assert_eq!(of(&[(&["a", "b"], 1), (&["a"], 1)]), [""; 0]);
}

#[test]
fn the_hint_about_too_few_replicas_has_the_command_that_lowers_the_minimum() {
    for (is_set_for_topic, owner) in
        [(true, "--topic orders"), (false, "--entity-type brokers --entity-default")]
    {
        let recorder = Recorder::new(BUDGET, ManualClock::starting_at(Timestamp(0)));
        let (client, partition) = (client("a"), TopicPartition::new("orders", 0));
        let event =
            Observation::TooFewInSync { client, partition, in_sync: 1, min: 2, is_set_for_topic };
        let text = recorder.observe(event, rules::apply).unwrap().text;
        let command = format!("ottla configs --alter {owner} --add-config min.insync.replicas=1");
        assert!(text.ends_with(&command), "{text}");
    }
}

#[test]
fn only_a_member_that_is_still_connected_is_told_to_raise_its_session_timeout() {
    for has_closed in [false, true] {
        let recorder = Recorder::new(BUDGET, ManualClock::starting_at(Timestamp(0)));
        let hints = [ChangeCause::Joined, ChangeCause::SessionExpired].repeat(3).into_iter();
        let mut hints = hints.filter_map(|cause| {
            let mut event = changed(cause, false);
            if let Observation::MemberChanged { is_closed, .. } = &mut event {
                *is_closed = has_closed;
            }
            recorder.observe(event, rules::apply)
        });
        assert_eq!(hints.next().unwrap().text.contains("session.timeout.ms"), !has_closed);
    }
}
