//! What the controller concludes from the listeners and requests of a broker.

use std::io::ErrorKind;

use Port::{Closes, Hangs, Listens, Refuses, Unresolved};
use bytes::Bytes;
use ottla_metadata::cluster::SecurityProtocol;
use ottla_network::client::{Channel, Pending};
use ottla_system::sys::clock::TimerClock;

use super::detector::Contact::{Connected, Ended, Isolated};
use super::detector::Evidence::{self, Refused, Silent};
use super::*;

const NEVER: u64 = 60_000;

/// What an attempt to connect finds. Each change closes the open connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Port {
    Listens,
    /// It accepts connections, and closes them at once.
    Closes,
    Refuses,
    Unresolved,
    Hangs,
}

/// The states of a port, each from that millisecond on.
type Script = &'static [(u64, Port)];

#[derive(Debug)]
struct Host(Vec<Script>, Arc<TimerClock>);

impl Transport for Host {
    fn connect(&self, _: String, port: u16) -> Pending<'static, Box<dyn Channel>> {
        let (script, now) = (self.0[usize::from(port)], self.1.monotonic().as_millis() as u64);
        let next = script.partition_point(|(from, _)| *from <= now);
        Box::pin(async move {
            let millis = match script[next - 1].1 {
                Listens => script.get(next).map_or(NEVER, |(from, _)| from - now),
                Closes => 0,
                Refuses => return Err(ErrorKind::ConnectionRefused.into()),
                Unresolved => return Err(ErrorKind::NotFound.into()),
                Hangs => pending().await,
            };
            Ok(Box::new(ClosesAfter(Duration::from_millis(millis))) as Box<dyn Channel>)
        })
    }
}

struct ClosesAfter(Duration);

impl Channel for ClosesAfter {
    fn exchange(&mut self, _: Bytes) -> Pending<'_, Bytes> {
        Box::pin(async { Err(ErrorKind::Unsupported.into()) })
    }

    fn closed(&mut self) -> Pending<'_, ()> {
        Box::pin(async {
            sleep(self.0).await;
            Ok(())
        })
    }
}

fn endpoint(listener: &str, host: &str, port: u16) -> Endpoint {
    let security_protocol = SecurityProtocol::Plaintext;
    Endpoint { listener: listener.into(), host: host.into(), port, security_protocol }
}

/// The alarm within `millis` for a broker that sends a request every 500 ms before `ends`, when its
/// own connections end.
async fn alarm(millis: u64, is_lost: bool, ends: u64, ports: &[Script]) -> Option<Evidence> {
    let contact = move |now| {
        let last = (0..ends).step_by(500).last();
        let silence = |last| Duration::from_millis(now - last);
        if now < ends { Connected } else { Ended { silence: last.map_or(Duration::MAX, silence) } }
    };
    alarm_with(millis, is_lost, contact, ports).await
}

/// `contact` gets the millisecond.
async fn alarm_with(
    millis: u64,
    is_lost: bool,
    contact: impl Fn(u64) -> Contact + Send + Sync + 'static,
    ports: &[Script],
) -> Option<Evidence> {
    let clock = TimerClock::starting_at(Timestamp(0));
    let host = Arc::new(Host(ports.to_vec(), clock.clone()));
    let detector = Detector::new(host, move || contact(clock.monotonic().as_millis() as u64));
    let endpoints = (0..ports.len() as u16).map(|port| endpoint("L", "host", port)).collect();
    within(Duration::from_millis(millis), detector.ended(endpoints, is_lost)).await
}

#[tokio::test(start_paused = true)]
async fn a_broker_whose_own_connections_are_open_raises_no_alarm() {
    let cases: [Script; 4] = [
        &[(0, Listens), (100, Refuses), (1100, Listens)],
        &[(0, Listens), (100, Refuses)],
        &[(0, Listens), (100, Hangs)],
        &[(0, Listens), (100, Unresolved)],
    ];
    for port in cases {
        assert_eq!(alarm_with(NEVER, false, |_| Connected, &[port]).await, None, "{port:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_broker_has_time_to_replace_connections_that_were_reset() {
    let reset = Ended { silence: Duration::ZERO };
    let contact = move |now| if (100..150).contains(&now) { reset } else { Connected };
    assert_eq!(alarm_with(NEVER, false, contact, &[&[(0, Listens), (100, Refuses)]]).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_controller_that_was_isolated_blames_no_broker() {
    let contact = |now| match now {
        100..1100 => Isolated,
        // Another node has returned first.
        1100..1500 => Ended { silence: Duration::from_millis(now - 100) },
        _ => Connected,
    };
    let cases: [Script; 2] =
        [&[(0, Listens), (100, Refuses), (1500, Listens)], &[(0, Listens), (100, Hangs)]];
    for port in cases {
        assert_eq!(alarm_with(NEVER, false, contact, &[port]).await, None, "{port:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_ends_while_its_proxy_restarts_is_noticed() {
    assert_eq!(alarm(700, false, 600, &[&[(0, Listens), (100, Refuses)]]).await, Some(Refused));
}

/// The controller sees that a broker is unfenced before the broker listens.
#[tokio::test(start_paused = true)]
async fn a_broker_that_ends_soon_after_its_start_is_noticed() {
    let port = &[(0, Refuses), (20, Listens), (60, Closes), (65, Refuses)];
    assert_eq!(alarm(140, false, 60, &[port]).await, Some(Refused));
}

#[tokio::test(start_paused = true)]
async fn restarted_listeners_and_proxies_raise_no_alarm() {
    let cases: [&[Script]; 4] = [
        &[&[(0, Listens), (100, Refuses), (115, Listens)]],
        &[&[(0, Listens), (100, Closes)]],
        &[&[(0, Refuses)]],
        &[&[(0, Listens), (100, Refuses)], &[(0, Listens), (9000, Listens)]],
    ];
    for ports in cases {
        assert_eq!(alarm(NEVER, false, NEVER, ports).await, None, "{ports:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dns_outage_raises_no_alarm() {
    let port = &[(0, Listens), (10_000, Unresolved)];
    assert_eq!(alarm(NEVER, false, NEVER, &[port]).await, None);
    assert_eq!(alarm(NEVER, false, 13_000, &[port]).await, None, "a later pause has its session");
    assert_eq!(alarm(NEVER, true, NEVER, &[&[(0, Unresolved)]]).await, None);
    let ends_later = &[(0, Listens), (100, Unresolved), (5000, Listens), (9000, Refuses)];
    assert_eq!(alarm(9070, false, 9000, &[ends_later]).await, Some(Refused));
}

#[tokio::test(start_paused = true)]
async fn a_container_that_vanishes_is_noticed_within_a_second() {
    for port in [&[(0, Listens), (5010, Unresolved)], &[(0, Listens), (5010, Hangs)]] {
        assert_eq!(alarm(6010, false, 5010, &[port]).await, Some(Silent));
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_controller_checks_what_the_quorum_has_noticed() {
    assert_eq!(alarm(70, true, 0, &[&[(0, Refuses)]]).await, Some(Refused));
    assert_eq!(alarm(300, true, 0, &[&[(0, Unresolved)]]).await, Some(Silent));
    assert_eq!(alarm(NEVER, true, 0, &[&[(0, Listens)]]).await, None);
    assert_eq!(alarm(NEVER, true, NEVER, &[&[(0, Refuses)], &[(0, Unresolved)]]).await, None);
}

#[tokio::test(start_paused = true)]
async fn one_listener_that_can_be_reached_is_enough() {
    let ends: Script = &[(0, Listens), (5000, Refuses)];
    for first in [ends, &[(0, Refuses)], &[(0, Unresolved)], &[(0, Hangs)]] {
        assert_eq!(alarm(5070, false, 5000, &[first, ends]).await, Some(Refused));
    }
    let another_process = &[(0, Listens)];
    assert_eq!(alarm(6000, false, 5000, &[another_process, ends]).await, Some(Silent));
}

#[tokio::test(start_paused = true)]
async fn a_successor_counts_only_if_all_listeners_refuse_twice() {
    let refusing: Script = &[(0, Refuses)];
    let cases: [(&[Script], bool); 6] = [
        (&[refusing, refusing], true),
        (&[], false),
        (&[refusing, &[(0, Listens)]], false),
        (&[refusing, &[(0, Hangs)]], false),
        (&[refusing, &[(0, Unresolved)]], false),
        (&[&[(0, Refuses), (15, Listens)]], false),
    ];
    for (ports, expected) in cases {
        let host = Host(ports.to_vec(), TimerClock::starting_at(Timestamp(0)));
        let endpoints: Vec<_> =
            (0..ports.len() as u16).map(|it| endpoint("L", "host", it)).collect();
        assert_eq!(refuse(&host, &endpoints).await, expected, "{ports:?}");
    }
}

#[test]
fn a_mere_controller_watches_all_listeners_that_are_not_its_own() {
    let own = ottla_config::listeners::Endpoint {
        listener: "CONTROLLER".into(),
        host: None,
        port: 9093,
        protocol: ottla_config::listeners::SecurityProtocol::Plaintext,
    };
    let (controller_listeners, inter_broker_listener) = (vec![own], "B".to_owned());
    let node = NodeConfig { controller_listeners, inter_broker_listener, ..Default::default() };
    let all = [("A", "localhost", 9093), ("B", "localhost", 9092), ("C", "broker", 9093)];
    let all = all.map(|(listener, host, port)| endpoint(listener, host, port));
    assert_eq!(endpoints(&node, &all), all[1..]);
    assert_eq!(endpoints(&NodeConfig { is_broker: true, ..node }, &all), all[1..2]);
}

#[test]
fn repeated_alarms_back_off() {
    let next = |(last, quiet)| next_backoff(Duration::from_secs(last), Duration::from_secs(quiet));
    let backoffs = [(0, 5), (2, 5), (512, 5), (512, 600)].map(next);
    assert_eq!(backoffs, [2, 4, 600, 2].map(Duration::from_secs));
}
