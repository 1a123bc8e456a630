//! The one rule, for each kind of entry.

use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use ottla_broker::faults::recent::{EndedRequest, RequestList as _, Summary};
use ottla_protocol::apis::Api;
use ottla_system::sys::clock::ManualClock;
use ottla_types::{Offset, TopicPartition};

use super::observations::{Client, Observation};
use super::samples::{Measure, STEP, STEPS, Sample};
use super::*;

const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1);
const SMALL: usize = 64 << 10;
const TICK: Duration = Duration::from_millis(1);

fn recorder(budget: usize) -> (Arc<Recorder>, Arc<ManualClock>) {
    let clock = ManualClock::starting_at(Timestamp(1000));
    (Recorder::new(budget, clock.clone()), clock)
}

fn size(recorder: &Recorder) -> usize {
    let mut sum = 0;
    recorder.retain(&mut |_, bytes| {
        sum += bytes;
        true
    });
    sum
}

fn list_request(recorder: &Recorder, connection: u64) {
    let request = EndedRequest {
        id: 0,
        time: Timestamp(0),
        client_id: "app".into(),
        address: ADDRESS,
        api: Api::Produce,
        version: 0,
        duration: Duration::ZERO,
        summary: Summary::default(),
    };
    recorder.requests.push(connection, request, recorder.clock.monotonic(), &recorder.budget);
}

fn sample(recorder: &Recorder, name: &Arc<str>, count: usize) {
    let values = vec![((Measure::Lag, name.clone(), name.clone()), 1.0); count];
    recorder.add_sample(Sample { end: recorder.clock.monotonic(), values, ..Sample::default() });
}

/// Each adds an entry with this name.
const KINDS: [fn(&Session, &Arc<str>); 14] = [
    |it, name| it.write(name, "app", 1, it.recorder.clock.monotonic()),
    |it, name| _ = it.read(&TopicPartition::new(&**name, 0), None),
    |it, name| it.offset_fetch(name, &TopicPartition::new(&**name, 0)),
    |it, name| it.use_group(name),
    |it, name| drop(it.recorder.open(name, ADDRESS, true)),
    |it, name| it.recorder.use_group(name),
    |it, name| it.recorder.add_notice(name, name.repeat(50)),
    |it, name| it.recorder.add_refusal(Finding::new("kind", None, name.repeat(200))),
    |it, name| it.recorder.add_auto_created(name),
    |it, name| it.recorder.add_deleted_group(name),
    |it, name| it.recorder.await_retry(name, name),
    |it, name| sample(&it.recorder, name, 400),
    |it, _| list_request(&it.recorder, it.id),
    |it, name| {
        let client = Client::new(name, [10, 0, 0, 1].into());
        let partition = TopicPartition::new("t", 0);
        it.recorder.observe(
            Observation::ToldCommit { client, group: name.clone(), partition, offset: None },
            |_, _, _| None,
        );
    },
];

#[test]
fn each_kind_stays_in_the_budget_and_displaces_only_what_is_idle() {
    for (kind, add) in KINDS.iter().enumerate() {
        let (recorder, clock) = recorder(SMALL);
        let (flood, steady) =
            (recorder.open("flood", ADDRESS, true), recorder.open("steady", ADDRESS, true));
        let (busy, partition) = (Arc::from("busy"), TopicPartition::new("busy", 0));
        steady.write(&"idle".into(), "app", 1, clock.monotonic());
        steady.offset_fetch(&busy, &partition);
        for number in 0..1000 {
            clock.advance(IN_USE / 4);
            steady.write(&busy, "app", 1, clock.monotonic());
            steady.use_group(&busy);
            flood.request(clock.monotonic(), false);
            add(&flood, &number.to_string().into());
            recorder.make_room();
            assert!(size(&recorder) <= recorder.budget.used().min(SMALL), "kind {kind}");
        }
        assert!(recorder.has_forgotten(Timestamp(0)) && !recorder.has_forgotten(clock.wall()));
        let traffic = steady.connection.traffic.lock();
        let writes = traffic.writes.iter().map(|(key, _, it)| (&*key.0, it.since(Timestamp(0)).1));
        assert_eq!(Vec::from_iter(writes), [("busy", 1000)], "kind {kind}");
        assert!(traffic.offset_fetches.get(&partition).is_some());
    }
}

#[test]
fn short_connections_do_not_displace_what_a_running_test_needs() {
    let (recorder, clock) = recorder(SMALL);
    let (paused, partition) = (recorder.open("app", ADDRESS, true), TopicPartition::new("t", 0));
    paused.offset_fetch(&"group".into(), &partition);
    paused.read(&partition, None);
    paused.read(&partition, Some((Offset(3), Offset(5))));
    recorder.add_refusal(Finding::new("kind", None, String::new()));
    list_request(&recorder, 0);
    let known_after = |pause| {
        clock.advance(pause);
        (0..1000).for_each(|_| _ = recorder.open("tool", ADDRESS, true).read(&partition, None));
        paused.read(&partition, None);
        let traffic = paused.connection.traffic.lock();
        [
            traffic.reads.get(&partition).unwrap().began_with_lookup,
            traffic.offset_fetches.get(&partition).is_some(),
            !recorder.refusals(Timestamp(0)).is_empty(),
            !recorder.after(0).is_empty(),
        ]
    };
    assert_eq!(known_after(Duration::from_secs(30)), [true; 4]);
    // A later lookup must not pass for the forgotten start, or a wait would skip records.
    assert_eq!(known_after(IN_USE), [false; 4]);
}

#[test]
fn more_than_the_budget_at_one_time_is_cut_to_it() {
    for (kind, add) in KINDS.iter().enumerate() {
        let recorder = recorder(SMALL).0;
        let session = recorder.open("flood", ADDRESS, true);
        (0..1000).for_each(|number| add(&session, &number.to_string().into()));
        recorder.make_room();
        assert!((SMALL / 2..=SMALL).contains(&size(&recorder)), "kind {kind}");
    }
}

#[test]
fn a_connection_tells_its_arrival_again_when_that_may_be_forgotten() {
    let recorder = recorder(SMALL).0;
    let session = recorder.open("app", ADDRESS, true);
    assert_eq!([false, true, true].map(|it| session.request(TICK, it)), [false, true, false]);
    (0..1000).for_each(|_| drop(recorder.open("probe", ADDRESS, true)));
    assert!(session.request(TICK, true));
}

#[test]
fn the_latest_requests_of_all_connections_are_listed_in_order() {
    let recorder = recorder(BUDGET).0;
    let ids = |after| Vec::from_iter(recorder.after(after).iter().map(|it| it.id));
    (0..3 * requests::LISTED).for_each(|number| list_request(&recorder, number / 700));
    assert_eq!(ids(0), Vec::from_iter(20_001..=30_000));
    assert_eq!(ids(29_999), [30_000]);
    assert!(size(&recorder) < BUDGET / 4);
    recorder.clear();
    list_request(&recorder, 0);
    assert_eq!(ids(0), [30_001]);
}

#[test]
fn a_finding_that_recurs_soon_is_counted() {
    let (recorder, clock) = recorder(BUDGET);
    let add = |number: i64| recorder.add_refusal(Finding::new("kind", None, number.to_string()));
    (0..300).for_each(add);
    for pause in [2000, 2001] {
        clock.advance(TICK * pause);
        add(299);
    }
    assert_eq!(recorder.refusals(Timestamp(0)).len(), 200);
    assert_eq!(
        Vec::from_iter(recorder.refusals(Timestamp(1001)).iter().map(|it| it.count)),
        [2, 1]
    );
}

#[test]
fn charts_get_each_write_once_and_alone_keep_nothing() {
    for is_for_reports in [false, true] {
        let recorder = recorder(BUDGET).0;
        let [open, closed] =
            ["open", "closed"].map(|id| recorder.open(id, ADDRESS, is_for_reports));
        for (session, client) in [(&open, "a"), (&open, "b"), (&open, "a"), (&closed, "c")] {
            session.write(&"t".into(), client, 2, TICK);
        }
        drop(closed);
        let taken = recorder.take_writes(Duration::ZERO);
        let taken = Vec::from_iter(taken.iter().map(|(key, count)| (&*key.2, *count)));
        assert_eq!(taken, [("a", 4), ("b", 2), ("c", 2)]);
        assert_eq!(recorder.take_writes(Duration::ZERO), []);
        assert_eq!(size(&recorder) > 0, is_for_reports);
    }
}

#[test]
fn samples_cover_their_window_and_a_huge_one_leaves_room() {
    let (recorder, clock) = recorder(SMALL);
    for _ in 0..200 {
        clock.advance(STEP);
        sample(&recorder, &"g".into(), 1);
    }
    sample(&recorder, &"g".into(), SMALL);
    assert_eq!(recorder.with_samples(|it| it.len()), STEPS as usize + 1);
}

#[test]
fn a_group_stays_active_for_as_long_as_it_was_in_use() {
    let (recorder, clock) = recorder(BUDGET);
    let active_after = |seconds| {
        clock.advance(Duration::from_secs(seconds));
        Vec::from_iter(recorder.active_groups()).join(" ")
    };
    recorder.use_group("service");
    clock.advance(Duration::from_secs(3600));
    ["service", "test"].iter().for_each(|name| recorder.use_group(name));
    assert_eq!([10, 1, 590].map(active_after), ["service test", "service", ""]);
    recorder.look_at_group("test");
    assert_eq!(active_after(5), "test");
}
