//! The state of the cluster, and counters from which the page derives rates.

use ottla_config::keys;
use ottla_metadata::cluster::{BrokerRegistration, PartitionRegistration};
use ottla_security::sasl::ScramHash;
use ottla_types::{HostPort, SortedMap};
use serde::Serialize;

use super::Source;
use super::users::enabled_mechanisms;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Overview {
    cluster_id: String,
    version: &'static str,
    /// The broker that answers.
    node_id: i32,
    /// Kafka's name of its state.
    state: &'static str,
    /// The active controller, while this broker is in contact with it.
    controller_id: Option<i32>,
    brokers: Vec<Broker>,
    topics: usize,
    partitions: usize,
    /// Partitions with replicas that are not in sync.
    under_replicated: usize,
    /// Partitions without leader.
    offline: usize,
    /// Some groups have no coordinator, so no broker lists them.
    has_offline_groups: bool,
    /// Only for those who may describe the cluster.
    counters: Option<Counters>,
    /// The principal, if the page has a login.
    user: Option<String>,
    /// The page may change topics and groups.
    writable: bool,
    /// Failures on demand are on.
    faults: bool,
    /// The page has a schema registry.
    schemas: bool,
    /// The name of the topic in which a schema registry stores its schemas.
    schemas_topic: String,
    /// ACLs are enforced.
    authorizer: bool,
    /// The SCRAM mechanisms with which users can log in to this broker.
    scram_mechanisms: Vec<&'static str>,
}

#[derive(Serialize)]
struct Broker {
    id: i32,
    /// Its advertised listeners, such as `PLAINTEXT://localhost:9092`, for those who may describe the
    /// cluster.
    listeners: Vec<String>,
    rack: Option<String>,
    fenced: bool,
    /// Number of partitions that it leads.
    leads: usize,
}

/// Counts of this broker since its start.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Counters {
    /// When they were read, in milliseconds of a clock without a date.
    at: f64,
    records_in: u64,
    bytes_in: u64,
    bytes_out: u64,
    requests: u64,
    connections: usize,
}

pub fn overview(source: &Source<'_>) -> Overview {
    let (parts, image) = (&source.broker.parts, &source.image);
    let (mut partitions, mut under_replicated, mut leads) = (0, 0, SortedMap::new());
    let topics =
        Vec::from_iter(image.topics.values().filter(|it| source.may_describe_topic(&it.name)));
    for partition in topics.iter().flat_map(|topic| &topic.partitions) {
        partitions += 1;
        under_replicated += usize::from(is_under_replicated(partition));
        *leads.entry(partition.leader).or_insert(0) += 1;
    }
    let count = |leader| leads.get(&leader).copied().unwrap_or(0);
    let sees_cluster = source.may_describe_cluster();
    let brokers = image.brokers.values().filter(|broker| sees_cluster || !broker.fenced);
    Overview {
        cluster_id: parts.cluster_id.to_string(),
        version: env!("CARGO_PKG_VERSION"),
        node_id: parts.node_id.0,
        state: (source.broker.state)(),
        controller_id: source.broker.active_controller().map(|id| id.0),
        brokers: brokers.map(|one| describe(one, count(Some(one.id)), sees_cluster)).collect(),
        topics: topics.len(),
        partitions,
        under_replicated,
        offline: count(None),
        has_offline_groups: (image.topic("__consumer_offsets"))
            .is_some_and(|topic| topic.partitions.iter().any(|it| it.leader.is_none())),
        counters: sees_cluster.then(|| counters(source)),
        user: source.user.login.as_ref().map(ToString::to_string),
        writable: parts.config.current().get(keys::OTTLA_HTTP_VIEW_WRITE_ENABLE),
        faults: parts.faults.is_some(),
        schemas: source.has_registry(),
        schemas_topic: parts.config.current().get(keys::OTTLA_SCHEMA_REGISTRY_TOPIC),
        authorizer: source.has_authorizer(),
        scram_mechanisms: enabled_mechanisms(source).into_iter().map(ScramHash::name).collect(),
    }
}

/// True if a replica is not in sync. As in `ottla status`, a partition without a leader is only offline.
pub fn is_under_replicated(partition: &PartitionRegistration) -> bool {
    partition.leader.is_some() && partition.isr.len() < partition.replicas.len()
}

fn describe(broker: &BrokerRegistration, leads: usize, with_listeners: bool) -> Broker {
    let listeners = broker.endpoints.iter().filter(|it| with_listeners && it.alias_of().is_none());
    Broker {
        id: broker.id.0,
        listeners: listeners
            .map(|one| format!("{}://{}", one.listener, HostPort(&one.host, one.port)))
            .collect(),
        rack: broker.rack.as_ref().map(ToString::to_string),
        fenced: broker.fenced,
        leads,
    }
}

fn counters(source: &Source<'_>) -> Counters {
    let parts = &source.broker.parts;
    let mut traffic = parts.partitions.deleted_traffic();
    parts.partitions.figures().iter().for_each(|partition| traffic += partition.traffic);
    Counters {
        at: parts.clock.monotonic().as_secs_f64() * 1000.0,
        records_in: traffic.records_in,
        bytes_in: traffic.bytes_in,
        bytes_out: traffic.bytes_out,
        requests: parts.requests.all().values().map(|requests| requests.started).sum(),
        connections: source.broker.admissions.open(),
    }
}
