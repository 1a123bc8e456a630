//! The rules of telemetry with simulated time, and the reader of OTLP.

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ErrorCode::{InvalidRequest, ThrottlingQuotaExceeded, UnknownSubscriptionId};
use ottla_system::sys::random::Random;
use ottla_system::testing::fuzz;
use uuid::Uuid;

use super::instances::{MAX_INSTANCES, MAX_SERIES};
use super::series::MAX_SERIES_PER_CLIENT;
use super::subscriptions::{Assignment, Subscription};
use super::testing::metric;
use super::{Instances, Push, PushHeader, Sender};

const SECOND: Duration = Duration::from_secs(1);

fn subscription(settings: &[(&str, &str)]) -> Result<Subscription, String> {
    Subscription::parse(&Arc::new(
        settings.iter().map(|&(key, value)| (key.into(), value.into())).collect(),
    ))
}

fn every_second(metrics: &str) -> Vec<Subscription> {
    vec![subscription(&[("metrics", metrics), ("interval.ms", "1000")]).unwrap()]
}

fn sender(instance: usize) -> Sender<'static> {
    Sender {
        instance: Uuid::from_u128(instance as u128),
        user: "alice",
        client_id: "app",
        attribute: &|_| None,
    }
}

fn everything() -> Assignment {
    Assignment::new(&every_second("*"), Uuid::nil(), |_| None)
}

#[test]
fn a_client_gets_the_union_of_the_subscriptions_that_match_it_whole() {
    let all = [
        subscription(&[
            ("metrics", "a., b."),
            ("interval.ms", "900"),
            ("match", "client_id=app|x"),
        ]),
        subscription(&[
            ("metrics", "b.,c."),
            ("interval.ms", "500"),
            ("match", "client_id = ap.*"),
        ]),
        subscription(&[("metrics", "*"), ("match", "client_id=apple,client_source_port=.*")]),
        subscription(&[("metrics", "*,d."), ("match", "client_id=all")]),
    ];
    let all = all.map(Result::unwrap);
    let of = |id: &str| {
        let found =
            Assignment::new(&all, Uuid::nil(), |name| (name == "client_id").then(|| id.into()));
        (found.prefixes.join(" "), found.interval_ms)
    };
    assert_eq!(of("app"), ("a. b. c.".into(), 500));
    assert_eq!(of("apple"), ("b. c.".into(), 500));
    assert_eq!(of("all"), ("*".into(), 300_000));
    assert_eq!(of("other"), (String::new(), 300_000));
    assert!(subscription(&[("match", "client_id=a)|(b")]).is_err());
}

#[test]
fn requests_follow_the_interval_the_subscription_and_the_end_of_a_client() {
    let (mut all, client) = (Instances::default(), sender(7));
    all.set_subscriptions(every_second("a"));
    let id = all.subscribe(&client, SECOND).unwrap().id;
    assert_eq!(all.subscribe(&client, SECOND), Err(ThrottlingQuotaExceeded));
    let push = |all: &mut Instances, subscription_id, is_terminating, seconds: u32| {
        let header = PushHeader { subscription_id, is_terminating, payload_error: None };
        all.accept_push(&client, &header, SECOND * seconds).err()
    };
    assert_eq!(push(&mut all, id, false, 1), None, "the first push can come early");
    assert_eq!(push(&mut all, id, false, 1), Some(ThrottlingQuotaExceeded));
    assert_eq!(push(&mut all, id, false, 2), None);
    let mut other_broker = Instances::default();
    other_broker.set_subscriptions(every_second("a"));
    assert_eq!(push(&mut other_broker, id, false, 2), None);

    all.set_subscriptions(every_second("b"));
    assert_eq!(push(&mut all, id, false, 2), Some(UnknownSubscriptionId));
    let id = all.subscribe(&client, SECOND * 2).unwrap().id;
    assert_eq!(push(&mut all, id, false, 2), None);
    assert_eq!(
        all.subscribe(&Sender { user: "bob", ..sender(7) }, SECOND * 9),
        Err(InvalidRequest)
    );
    assert_eq!(push(&mut all, id, true, 2), None, "so can the last one");
    assert_eq!(push(&mut all, id, false, 9), Some(InvalidRequest));
}

#[test]
fn clients_and_series_are_limited_and_expire() {
    let mut all = Instances::default();
    all.set_subscriptions(every_second("*"));
    let names = (0..=MAX_SERIES_PER_CLIENT).map(|name| name.to_string());
    let data: Vec<u8> = names.flat_map(|name| metric(&name, true, 1.0, &[])).collect();
    let clients = MAX_SERIES / MAX_SERIES_PER_CLIENT + 1;
    for client in (0..clients).chain([0]) {
        let _ = all.subscribe(&sender(client), SECOND);
        all.store(sender(client).instance, Push::parse(&data, &everything()).unwrap());
    }
    let values = all.values(SECOND);
    assert_eq!(values.iter().map(|client| client.series.len()).sum::<usize>(), MAX_SERIES);
    assert!(values[0].series.values().all(|reading| reading.value == 2.0));
    assert_eq!(all.dropped() as usize, clients + 1 + MAX_SERIES_PER_CLIENT);
    for client in clients..MAX_INSTANCES + 5 {
        all.subscribe(&sender(client), SECOND * 2).unwrap();
    }
    assert_eq!((all.values(SECOND * 2).len(), all.count()), (clients - 6, MAX_INSTANCES));
    assert_eq!((all.values(SECOND * 62).len(), all.count()), (0, 0));
}

#[test]
fn only_requested_metrics_of_limited_size_are_kept() {
    let long = "x".repeat(600);
    let data = [
        metric("a.kept", false, 1.5, &[("topic", "t")]),
        metric("b.unasked", false, 1.0, &[]),
        metric("a.long", false, 1.0, &[("topic", &long)]),
        metric("a.wide", false, 1.0, &[("k", "v"); 17]),
    ];
    let assignment = Assignment::new(&every_second("a."), Uuid::nil(), |_| None);
    let push = Push::parse(&data.concat(), &assignment).unwrap();
    let kept: Vec<_> = push.series.iter().map(|(key, it)| (key.name.as_str(), it.value)).collect();
    assert_eq!((kept, push.dropped), (vec![("a.kept", 1.5)], 2));
}

#[test]
fn damaged_metrics_are_refused_or_give_valid_labels() {
    let (dice, assignment) = (Random::from_seed(714), everything());
    let labels = [("a.b", "1"), ("a_b", "2"), ("name", "3"), ("", "4"), ("__ü", "5")];
    let corpus = [metric("m", false, 1.0, &labels), metric("n", true, 2.0, &labels[..1])];
    let mut accepted = 0;
    for _ in 0..5000 * fuzz::times() {
        let mut data = corpus.concat();
        fuzz::damage(&dice, &mut data, &corpus);
        let Ok(push) = Push::parse(&data, &assignment) else { continue };
        accepted += 1;
        for (name, _) in push.series.keys().flat_map(|key| &key.labels) {
            assert!(name.starts_with(|c: char| c.is_ascii_alphabetic()) && name != "name");
            assert!(name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_'));
        }
    }
    assert!((1..5000 * fuzz::times()).contains(&accepted));
}
