//! What a broker's settings say about ZooKeeper, and about other brokers.

use std::time::Duration;

use ottla_config::zookeeper::{CONNECT, CONNECTION_TIMEOUT, SET_ACL};
use ottla_config::{Config, keys};

use crate::Address;
use crate::client::{Ensemble, Error};

/// The wait for a ZooKeeper that does not seem to exist.
const SHORT_WAIT: Duration = Duration::from_secs(4);
/// The waits for one that seems to be starting. Kafka waits 18 s.
const MEDIUM_WAIT: Duration = Duration::from_secs(20);
const LONG_WAIT: Duration = Duration::from_secs(60);

pub fn ensemble(config: &Config) -> Result<Option<Ensemble>, String> {
    let Some(text) = config.other(CONNECT).filter(|it| !it.is_empty()) else { return Ok(None) };
    let ensemble = Ensemble::new(text, &|name| config.java_property(name).map(str::to_owned));
    let mut ensemble = ensemble.map_err(|reason| format!("{CONNECT}: {reason}"))?;
    ensemble.restricts_nodes =
        config.other(SET_ACL).is_some_and(|it| it.eq_ignore_ascii_case("true"));
    Ok(Some(ensemble))
}

/// `None` if ZooKeeper would have generated one.
pub fn broker_id(config: &Config) -> Option<i32> {
    (!config.is_implied(keys::NODE_ID.name)).then(|| config.node().id)
}

/// Where other brokers reach this one.
pub fn address(config: &Config) -> Address {
    let node = config.node();
    let own = node.advertised_listeners.iter().find(|it| it.listener == node.inter_broker_listener);
    own.map_or_default(|it| (it.host.clone().unwrap_or_default(), it.port))
}

/// A setting with which a single broker does not work.
pub fn sign_of_company(config: &Config, has_offsets: bool) -> Option<String> {
    let (key, count) = most_replicas(config, has_offsets);
    (count > 1).then(|| format!("{key} is {count} (for a single broker, set it to 1)"))
}

/// The setting that needs the most brokers. `has_offsets` if the old broker has committed offsets, so
/// that there were enough for them.
pub fn most_replicas(config: &Config, has_offsets: bool) -> (&'static str, usize) {
    let offsets = keys::OFFSETS_TOPIC_REPLICATION_FACTOR;
    // The files of other images than Confluent's set it to 1.
    let had_kafkas_default = config.container().is_none()
        || config.node().metadata_log_dir.starts_with("/var/lib/kafka");
    let was_three = has_offsets && config.is_implied(offsets.name) && had_kafkas_default;
    let replicas = [
        (offsets.name, if was_three { 3 } else { config.get(offsets).into() }),
        (keys::DEFAULT_REPLICATION_FACTOR.name, config.get(keys::DEFAULT_REPLICATION_FACTOR)),
        (keys::MIN_INSYNC_REPLICAS.name, config.get(keys::MIN_INSYNC_REPLICAS)),
    ];
    let (key, count) = replicas.into_iter().max_by_key(|(_, count)| *count).unwrap_or_default();
    (key, usize::try_from(count).unwrap_or(0))
}

/// How long a broker that seems to be the only one waits for a ZooKeeper that fails so.
pub fn longest_wait(config: &Config, at: &Ensemble, error: &Error, has_data: bool) -> Duration {
    let given = config.other(CONNECTION_TIMEOUT).and_then(|text| text.parse().ok());
    let is_first = config.node().id <= 1;
    let usual = match error {
        _ if has_data => MEDIUM_WAIT,
        Error::UnknownHost => SHORT_WAIT,
        _ if !at.is_on_loopback() => LONG_WAIT,
        _ if !is_first => MEDIUM_WAIT,
        // Scripts that start ZooKeeper in the broker's container find none in this image.
        _ if config.container().is_some() => Duration::ZERO,
        _ => SHORT_WAIT,
    };
    given.map_or(usual, Duration::from_millis)
}
