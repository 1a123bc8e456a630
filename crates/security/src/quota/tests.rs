//! Quotas with simulated clients and time.

use core::net::{IpAddr, Ipv4Addr};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use super::EntityName::{Absent, Default as Each, Exact};
use super::addresses::MAX_ADDRESSES;
use super::clients::MAX_SENSORS;
use super::*;

const ALICE: Client<'_> = Client { user: "alice", client_id: "app" };
const START: Duration = Duration::from_secs(100);
const SECOND: Duration = Duration::from_secs(1);

type Entry<'a> = (EntityName<'a>, EntityName<'a>, f64);

fn limits(entries: &[Entry<'_>]) -> ClientLimits {
    let mut limits = ClientLimits::default();
    for (user, client_id, rate) in entries {
        limits.insert(*user, *client_id, *rate);
    }
    limits
}

fn quota(kind: QuotaKind, entries: &[Entry<'_>]) -> ClientQuota {
    let mut quota = ClientQuota::new(kind, Window::default());
    quota.set_limits(limits(entries));
    quota
}

#[test]
fn the_most_specific_of_eight_levels_applies() {
    let levels = [
        (Exact("alice"), Exact("app"), 1.0),
        (Exact("alice"), Each, 2.0),
        (Exact("alice"), Absent, 3.0),
        (Each, Exact("app"), 4.0),
        (Each, Each, 5.0),
        (Each, Absent, 6.0),
        (Absent, Exact("app"), 7.0),
        (Absent, Each, 8.0),
    ];
    let of_others = [(Exact("bob"), Each, 9.0), (Exact("alice"), Exact("other"), 9.0)];
    for first in 0..=levels.len() {
        let quota = quota(QuotaKind::Produce, &[&levels[first..], &of_others].concat());
        assert_eq!(quota.burst(ALICE), levels.get(first).map(|level| level.2));
    }
}

#[test]
fn clients_share_a_quota_unless_its_entity_tells_them_apart() {
    let others = [Client { client_id: "other", ..ALICE }, Client { user: "bob", ..ALICE }];
    for (user, client_id, shares) in [
        (Exact("alice"), Absent, [true, false]),
        (Each, Absent, [true, false]),
        (Absent, Exact("app"), [false, true]),
        (Absent, Each, [false, true]),
        (Each, Each, [false, false]),
    ] {
        let mut quota = quota(QuotaKind::Produce, &[(user, client_id, 100.0)]);
        assert_eq!(quota.record(ALICE, 300.0, START), 2 * SECOND);
        assert_eq!(others.map(|other| quota.try_record(other, 0.0, START).is_err()), shares);
    }
}

#[test]
fn an_empty_client_id_has_the_default_quota() {
    let mut quota = quota(QuotaKind::Produce, &[(Absent, Each, 100.0)]);
    assert_eq!(quota.record(Client { client_id: "", ..ALICE }, 200.0, START), SECOND);
}

#[test]
fn values_that_are_no_rates_limit_nothing() {
    for rate in [f64::NAN, f64::INFINITY, f64::MAX, 0.0] {
        let mut quota = quota(QuotaKind::ControllerMutation, &[(Each, Absent, rate)]);
        assert_eq!(quota.record(ALICE, 1e9, START), Duration::ZERO, "{rate}");
    }
    let mut quota = quota(QuotaKind::ControllerMutation, &[(Each, Absent, f64::MIN_POSITIVE)]);
    assert_eq!(quota.record(ALICE, 1e9, START).as_millis(), i32::MAX as u128);
}

/// Greedy connections for a minute. `request` returns what was used and the time to wait. Returns
/// the lowest and highest use per second among periods of 30 s, of which the first begins cold.
fn simulate(connections: u32, mut request: impl FnMut(Duration) -> (f64, Duration)) -> (f64, f64) {
    let round_trip = Duration::from_micros(300);
    let mut due: BinaryHeap<_> = (0..connections).map(|_| Reverse(START)).collect();
    let mut seconds = [0.0; 60];
    while let Some(Reverse(now)) = due.pop() {
        let Some(second) = seconds.get_mut((now - START).as_secs() as usize) else { break };
        let (used, wait) = request(now);
        *second += used;
        due.push(Reverse(now + wait + round_trip));
    }
    let rates = seconds.windows(30).map(|period| period.iter().sum::<f64>() / 30.0);
    rates.fold((f64::MAX, 0.0), |(low, high), rate| (low.min(rate), high.max(rate)))
}

#[test]
fn every_quota_holds_within_a_tenth_over_any_30_seconds() {
    let within_a_tenth = |what: &str, rate: f64, (low, high): (f64, f64)| {
        assert!(low > 0.9 * rate && high < 1.1 * rate, "{what}: {low} to {high} of {rate}");
    };
    for connections in [1, 100] {
        for (kind, rate, amount) in [
            (QuotaKind::Produce, 1e6, 16_384.0),
            (QuotaKind::Produce, 1e8, 1e6),
            (QuotaKind::Request, 5.0, 0.01),
        ] {
            let mut quota = quota(kind, &[(Each, Absent, rate)]);
            let seen = simulate(connections, |now| (amount, quota.record(ALICE, amount, now)));
            within_a_tenth(kind.key(), rate, seen);
        }
        let mut quota = quota(QuotaKind::Fetch, &[(Each, Absent, 1e5)]);
        let size = quota.burst(ALICE).unwrap();
        let fetch = |now| match quota.try_record(ALICE, size, now) {
            Ok(()) => (size, Duration::ZERO),
            Err(wait) => (0.0, wait),
        };
        within_a_tenth("fetches", 1e5, simulate(connections, fetch));
        let mut addresses = AddressQuota::default();
        addresses.set_limits(AddressLimits { default: Some(10), addresses: [].into() });
        let connect = |now| match addresses.admit(Ipv4Addr::LOCALHOST.into(), SECOND, now) {
            Ok(()) => (1.0, Duration::ZERO),
            Err(wait) => (0.0, wait),
        };
        within_a_tenth("connections", 10.0, simulate(connections, connect));
    }
}

#[test]
fn throttle_times_and_debts_are_limited() {
    let mut time = quota(QuotaKind::Request, &[(Each, Absent, 1.0)]);
    assert_eq!(time.record(ALICE, 1000.0, START), SECOND);
    assert_eq!(time.record(ALICE, 0.0, START + 10 * SECOND), SECOND);
    assert_eq!(time.record(ALICE, 0.0, START + 11 * SECOND), Duration::ZERO);
    let mut bytes = quota(QuotaKind::Produce, &[(Each, Absent, 1.0)]);
    assert_eq!(bytes.record(ALICE, 1e6, START), 300 * SECOND);
}

#[test]
fn producers_that_do_not_wait_leave_no_lasting_debt() {
    let mut quota = quota(QuotaKind::Produce, &[(Each, Absent, 100.0)]);
    let waits = (0..600).map(|second| quota.record(ALICE, 500.0, START + second * SECOND));
    assert_eq!(waits.max(), Some(55 * SECOND), "five times the quota for a window");
    assert_eq!(quota.record(ALICE, 1.0, START + 611 * SECOND), 20 * SECOND);
}

#[test]
fn mutations_can_burst_for_the_whole_window_and_exceed_it_once() {
    let mut quota = quota(QuotaKind::ControllerMutation, &[(Each, Absent, 2.0)]);
    assert_eq!(quota.try_record(ALICE, 22.0, START), Ok(()));
    assert_eq!(quota.try_record(ALICE, 30.0, START), Ok(()));
    assert_eq!(quota.try_record(ALICE, 1.0, START), Err(15 * SECOND));
    assert_eq!(quota.try_record(ALICE, 1.0, START + 15 * SECOND), Ok(()));
}

#[test]
fn a_new_rate_applies_at_once_and_an_unchanged_one_keeps_its_debt() {
    let mut quota = quota(QuotaKind::Produce, &[(Each, Absent, 1.0)]);
    assert_eq!(quota.record(ALICE, 11.0, START), 10 * SECOND);
    quota.set_limits(limits(&[(Each, Absent, 1.0), (Exact("bob"), Absent, 5.0)]));
    assert_eq!(quota.record(ALICE, 0.0, START), 10 * SECOND);
    quota.set_limits(limits(&[(Each, Absent, 2.0)]));
    assert_eq!(quota.record(ALICE, 4.0, START), SECOND);
    quota.set_limits(limits(&[]));
    assert_eq!(quota.record(ALICE, 1e9, START), Duration::ZERO);
    assert_eq!(quota.usage(10, 100, START), []);
}

#[test]
fn many_client_ids_neither_erase_a_debt_nor_get_unlimited_sensors() {
    let entries = [(Absent, Each, 100.0), (Absent, Exact("named"), 100.0)];
    let mut quota = quota(QuotaKind::Produce, &entries);
    quota.record(ALICE, 10_100.0, START);
    let mut record = |id: &str, now| quota.record(Client { client_id: id, ..ALICE }, 100.0, now);
    let unthrottled = (0..2 * MAX_SENSORS).filter(|id| record(&id.to_string(), START).is_zero());
    assert_eq!(unthrottled.count(), MAX_SENSORS, "all but Alice's, and the shared one");
    assert_eq!(record("named", START), Duration::ZERO);
    let later = START + 20 * SECOND;
    assert_eq!(record("new", later), Duration::ZERO, "idle sensors make room");
    assert_eq!(record("app", later), 20 * SECOND);
    assert_eq!(quota.usage(usize::MAX, 100, later).len(), 2);
}

#[test]
fn long_client_ids_use_limited_memory() {
    let mut quota = quota(QuotaKind::Produce, &[(Absent, Each, 100.0)]);
    for id in 0..100 {
        quota.record(Client { client_id: &format!("{id:032768}"), ..ALICE }, 1.0, START);
    }
    assert_eq!(quota.usage(usize::MAX, usize::MAX, START).len(), 64);
    assert_eq!(quota.usage(usize::MAX, 1000, START), []);
}

#[test]
fn metrics_show_the_last_window_and_expire_after_an_hour() {
    let mut quota = quota(QuotaKind::Produce, &[(Each, Absent, 100.0)]);
    quota.record(Client { user: "bob", ..ALICE }, 10.0, START);
    quota.record(ALICE, 200.0, START);
    quota.record(ALICE, 200.0, START);
    let (user, client_id) = ("alice".to_owned(), String::new());
    let alice = Usage { user, client_id, rate: 40.0, throttle_time: 2 * SECOND, tokens: -300.0 };
    assert_eq!(quota.usage(1, 100, START), [alice]);
    let later = &quota.usage(1, 100, START + 11 * SECOND)[0];
    assert_eq!((later.rate, later.throttle_time), (0.0, Duration::ZERO));
    assert_eq!(quota.usage(1, 100, START + 3600 * SECOND), []);
}

#[test]
fn addresses_have_their_own_quota_or_the_default_and_are_limited_in_number() {
    let ip = |number: usize| IpAddr::from(Ipv4Addr::from(number as u32));
    let mut quota = AddressQuota::default();
    assert_eq!(quota.admit(ip(0), SECOND, START), Ok(()));
    quota.set_limits(AddressLimits { default: Some(1), addresses: [(ip(0), 5)].into() });
    let mut admitted =
        |number, now| (0..10).filter(|_| quota.admit(ip(number), SECOND, now).is_ok()).count();
    assert!((1..=MAX_ADDRESSES + 1).all(|number| admitted(number, START) == 2));
    assert_eq!(admitted(MAX_ADDRESSES + 2, START), 0);
    assert_eq!(admitted(0, START), 6);
    assert_eq!(admitted(MAX_ADDRESSES + 2, START + 2 * SECOND), 2);
}
