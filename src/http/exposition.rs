//! Metrics in the text format of Prometheus. Their names are those of Kafka's JMX exporter with its
//! usual rules, and those of kafka-exporter for offsets of groups and partitions, so that existing
//! dashboards work. `[P]`

use std::collections::BTreeMap;
use std::fmt;

use prometheus_client::encoding::{
    DescriptorEncoder, EncodeLabelSet, EncodeMetric, prometheus_text,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use super::figures::Figures;
use crate::metrics::RequestTimes;
use crate::partition::PartitionFigures;
use crate::partition::traffic::Traffic;
use crate::protocol::apis::Api;

/// Kafka's percentiles.
const QUANTILES: [(f64, &str); 6] = [
    (0.5, "0.50"),
    (0.75, "0.75"),
    (0.95, "0.95"),
    (0.98, "0.98"),
    (0.99, "0.99"),
    (0.999, "0.999"),
];

/// The response to a scrape.
pub fn text(figures: Figures) -> Result<String, fmt::Error> {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Collector(figures)));
    let mut text = String::new();
    prometheus_text::encode(&mut text, &registry)?;
    Ok(text)
}

struct Collector(Figures);

impl fmt::Debug for Collector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Collector").finish_non_exhaustive()
    }
}

impl prometheus_client::collector::Collector for Collector {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut families = Families(encoder);
        broker(&mut families, &self.0)?;
        controller(&mut families, &self.0)?;
        quorum(&mut families, &self.0)?;
        topics(&mut families, &self.0)?;
        requests(&mut families, &self.0)?;
        partitions(&mut families, &self.0.partitions)?;
        groups(&mut families, &self.0)
    }
}

/// The name and value of a label.
type Label = (&'static str, String);

fn label(name: &'static str, value: impl ToString) -> Label {
    (name, value.to_string())
}

/// The name and description of a metric, and its value for one series.
type Metric<T, V> = (&'static str, &'static str, fn(&T) -> V);

/// Writes metrics with all their series.
struct Families<'e>(DescriptorEncoder<'e>);

impl Families<'_> {
    /// A metric whose value can decrease.
    fn gauge<L: EncodeLabelSet>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (L, f64)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (labels, value) in series {
            ConstGauge::new(value).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }

    /// A metric without labels.
    fn single(&mut self, name: &str, help: &str, value: usize) -> fmt::Result {
        self.signed(name, help, value as i64)
    }

    /// A metric without labels that can be negative.
    fn signed(&mut self, name: &str, help: &str, value: i64) -> fmt::Result {
        let metric = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        ConstGauge::new(value as f64).encode(metric)
    }

    /// A metric that only increases; `_total` is appended to its name.
    fn counter(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (Vec<Label>, u64)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (labels, value) in series {
            ConstCounter::new(value).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

fn broker(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let state = match figures.state {
        "STARTING" => 1,
        "RECOVERY" => 2,
        "RUNNING" => 3,
        "PENDING_CONTROLLED_SHUTDOWN" => 6,
        "SHUTTING_DOWN" => 7,
        _ => 0,
    };
    let partitions = &figures.partitions;
    let count = |is: fn(&PartitionFigures) -> bool| partitions.iter().filter(|one| is(one)).count();
    families.single(
        "kafka_server_kafkaserver_brokerstate",
        "3 while clients are served.",
        state,
    )?;
    for (name, help, value) in [
        ("partitioncount", "Partitions with a replica here.", partitions.len()),
        ("leadercount", "Partitions led by this broker.", count(|one| one.is_leader)),
        (
            "underreplicatedpartitions",
            "Partitions led by this broker with replicas that are not in sync.",
            count(|one| one.is_leader && one.in_sync < one.replicas),
        ),
        (
            "underminisrpartitioncount",
            "Partitions led by this broker with fewer replicas in sync than acks=all needs.",
            count(|one| one.is_leader && one.in_sync < one.min_in_sync),
        ),
        ("offlinereplicacount", "Replicas here whose log cannot be used.", figures.offline),
    ] {
        families.single(&format!("kafka_server_replicamanager_{name}"), help, value)?;
    }
    let connections = figures.connections.iter();
    families.gauge(
        "kafka_server_socket_server_metrics_connection_count",
        "Open connections.",
        connections.map(|(listener, count)| ([label("listener", listener)], *count as f64)),
    )
}

fn controller(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let image = &figures.image;
    let partitions = || image.topics.values().flat_map(|topic| &topic.partitions);
    let brokers = image.brokers.values().count();
    let active = image.unfenced_brokers().count();
    let offline = partitions().filter(|partition| partition.leader.is_none()).count();
    let moved = partitions().filter(|one| one.leader != one.replicas.first().copied()).count();
    for (name, help, value) in [
        (
            "activecontrollercount",
            "1 on the node that is the active controller.",
            usize::from(figures.is_controller),
        ),
        ("activebrokercount", "Brokers that serve clients.", active),
        ("fencedbrokercount", "Registered brokers that do not.", brokers - active),
        ("globaltopiccount", "Topics of the cluster.", image.topics.values().count()),
        ("globalpartitioncount", "Partitions of the cluster.", partitions().count()),
        ("offlinepartitionscount", "Partitions without leader.", offline),
        ("preferredreplicaimbalancecount", "Partitions not led by their first replica.", moved),
    ] {
        families.single(&format!("kafka_controller_kafkacontroller_{name}"), help, value)?;
    }
    families.single("kafka_brokers", "Brokers that serve clients.", active)
}

fn quorum(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let Some(quorum) = figures.quorum else { return Ok(()) };
    let leader = quorum.live_leader.map_or(-1, |leader| leader.0.into());
    let about_leader = "The active controller; -1 if this node reaches none.";
    for (name, help, value) in [
        ("metadataloader_currentcontrollerid", about_leader, leader),
        ("raftmetrics_current_leader", about_leader, leader),
        ("raftmetrics_current_epoch", "Epoch of the metadata quorum.", quorum.epoch.0.into()),
        ("raftmetrics_high_watermark", "End of the committed metadata.", quorum.high_watermark.0),
    ] {
        families.signed(&format!("kafka_server_{name}"), help, value)?;
    }
    families.gauge(
        "kafka_server_raftmetrics_current_state",
        "The role of this node in the metadata quorum.",
        [([label("current_state", quorum.state)], 1.0)],
    )
}

fn topics(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let mut by_topic = BTreeMap::<&str, Traffic>::new();
    for partition in &figures.partitions {
        *by_topic.entry(&partition.name.topic).or_default() += partition.traffic;
    }
    let metrics: [Metric<Traffic, u64>; 3] = [
        ("messagesin", "Records written.", |traffic| traffic.records_in),
        ("bytesin", "Bytes of records written.", |traffic| traffic.bytes_in),
        ("bytesout", "Bytes of records read.", |traffic| traffic.bytes_out),
    ];
    for (name, help, value) in metrics {
        // As in Kafka: first the sum of all topics without a label, then each topic.
        let all = (Vec::new(), value(&figures.traffic));
        let each =
            by_topic.iter().map(|(topic, traffic)| (vec![label("topic", topic)], value(traffic)));
        let name = format!("kafka_server_brokertopicmetrics_{name}");
        families.counter(&name, help, std::iter::once(all).chain(each))?;
    }
    for (name, api) in [("produce", Api::Produce), ("fetch", Api::Fetch)] {
        let count = figures.requests.get(&api).map_or(0, |requests| requests.started);
        let name = format!("kafka_server_brokertopicmetrics_total{name}requests");
        families.counter(&name, "Requests.", [(Vec::new(), count)])?;
    }
    Ok(())
}

/// The requests of an API by Kafka's names: Fetch has one for consumers and one for followers.
fn named(requests: &BTreeMap<Api, RequestTimes>) -> impl Iterator<Item = (Label, &RequestTimes)> {
    requests.iter().flat_map(|(api, times)| {
        let consumer = (*api == Api::Fetch).then_some("FetchConsumer");
        let names = std::iter::once(api.name()).chain(consumer);
        names.map(move |name| (label("request", name), times))
    })
}

fn answered(requests: &RequestTimes) -> u64 {
    requests.times.as_slice().iter().sum()
}

fn requests(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let prefix = "kafka_network_requestmetrics";
    families.counter(
        &format!("{prefix}_requests"),
        "Requests.",
        named(&figures.requests).map(|(name, times)| (vec![name], times.started)),
    )?;
    families.gauge(
        &format!("{prefix}_totaltimems_count"),
        "Requests that have been answered.",
        named(&figures.requests).map(|(name, times)| ([name], answered(times) as f64)),
    )?;
    let quantiles = named(&figures.recent).flat_map(|(name, times)| {
        QUANTILES.iter().filter_map(move |(quantile, text)| {
            let bucket = times.times.quantile_bucket(*quantile).ok()??;
            let millis = bucket.end() as f64 / 1000.0;
            Some(([name.clone(), label("quantile", text)], millis))
        })
    });
    families.gauge(
        &format!("{prefix}_totaltimems"),
        "Milliseconds from request to answer in the last five minutes.",
        quantiles,
    )?;
    let waiting = [("Produce", Api::Produce), ("Fetch", Api::Fetch)].map(|(name, api)| {
        let requests = figures.requests.get(&api);
        let waiting = requests.map_or(0, |all| all.started.saturating_sub(answered(all)));
        ([label("delayedOperation", name)], waiting as f64)
    });
    families.gauge(
        "kafka_server_delayedoperationpurgatory_purgatorysize",
        "Requests that wait for records or replicas.",
        waiting,
    )
}

fn partitions(families: &mut Families<'_>, partitions: &[PartitionFigures]) -> fmt::Result {
    let metrics: [Metric<PartitionFigures, f64>; 6] = [
        ("kafka_log_log_size", "Bytes of the log.", |one| one.size as f64),
        ("kafka_log_log_numlogsegments", "Segments of the log.", |one| one.segments as f64),
        ("kafka_log_log_logstartoffset", "First offset.", |one| one.offsets.log_start.0 as f64),
        ("kafka_log_log_logendoffset", "Next offset.", |one| one.offsets.log_end.0 as f64),
        ("kafka_topic_partition_current_offset", "End of what consumers can read.", |one| {
            one.offsets.high_watermark.0 as f64
        }),
        ("kafka_topic_partition_oldest_offset", "First offset.", |one| {
            one.offsets.log_start.0 as f64
        }),
    ];
    for (name, help, value) in metrics {
        let series = partitions.iter().map(|one| {
            let (topic, partition) = (&one.name.topic, one.name.partition);
            ([label("topic", topic), label("partition", partition)], value(one))
        });
        families.gauge(name, help, series)?;
    }
    Ok(())
}

fn groups(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let ends: BTreeMap<_, _> = (figures.partitions.iter())
        .map(|one| ((&*one.name.topic, one.name.partition), one.offsets.high_watermark.0))
        .collect();
    let committed = || {
        figures.groups.iter().flat_map(|(group, offsets)| {
            offsets.iter().map(move |offset| {
                let labels = [
                    label("consumergroup", group),
                    label("topic", &offset.topic),
                    label("partition", offset.partition),
                ];
                (labels, offset)
            })
        })
    };
    families.gauge(
        "kafka_consumergroup_current_offset",
        "Offset that a group has committed.",
        committed().map(|(labels, offset)| (labels, offset.offset.0 as f64)),
    )?;
    let lags = committed().filter_map(|(labels, offset)| {
        let end = ends.get(&(&*offset.topic, offset.partition))?;
        Some((labels, end.saturating_sub(offset.offset.0).max(0) as f64))
    });
    families.gauge("kafka_consumergroup_lag", "Records that a group has not committed yet.", lags)
}
