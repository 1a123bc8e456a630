//! The response to a scrape, and the metrics that Kafka itself has. Their names are those of its JMX
//! exporter with Strimzi's rules, so that existing dashboards work. `[P]`
//!
//! As in Kafka, a node has only the metrics of its roles: dashboards count brokers by counting series.

use std::fmt;

use ottla_network::LoginCounts;
use ottla_partition::PartitionFigures;
use ottla_partition::traffic::Traffic;
use prometheus_client::encoding::{DescriptorEncoder, prometheus_text};
use prometheus_client::registry::Registry;

use super::families::{Families, Metric, label, partition_labels};
use super::figures::Figures;
use super::{exporter, groups, tiering};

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
        let (families, figures) = (&mut Families(encoder), &self.0);
        process(families, figures)?;
        logins(families, figures)?;
        quorum(families, figures)?;
        requests(families, figures)?;
        if figures.is_controller {
            controller(families, figures)?;
        }
        if figures.is_broker {
            broker(families, figures)?;
            topics(families, figures)?;
            partitions(families, figures)?;
            groups::encode(families, figures)?;
        }
        figures.tiering.iter().try_for_each(|it| tiering::encode(families, it))?;
        figures.clients.encode(families)?;
        exporter::encode(families, figures)
    }
}

fn process(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let connections = figures.connections.iter();
    families.gauge(
        "kafka_server_socket_server_metrics_connection_count",
        "Open connections.",
        connections.map(|(listener, count)| ([label("listener", listener)], *count as f64)),
    )?;
    // The same threads do the work of both of Kafka's pools.
    for name in [
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
    ] {
        let help = "Recent idle time of the threads that serve connections, from 0 to 1.";
        families.float(name, help, figures.rates.idle)?;
    }
    if let Some(bytes) = figures.disk_bytes {
        let prefix = "kafka_server_kafkaserver_linux_disk";
        let (read, written) = (bytes.read as f64, bytes.written as f64);
        families.float(&format!("{prefix}_read_bytes"), "Bytes read from storage.", read)?;
        families.float(&format!("{prefix}_write_bytes"), "Bytes written to storage.", written)?;
    }
    if let Some(open) = figures.open_descriptors {
        families.single("process_open_fds", "Open files and sockets.", open)?;
    }
    Ok(())
}

fn logins(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    const PREFIX: &str = "kafka_server_socket_server_metrics";
    const COUNTERS: [Metric<LoginCounts, u64>; 4] = [
        ("successful_authentication", "SASL logins.", |it| it.successful),
        ("failed_authentication", "Failed SASL logins.", |it| it.failed),
        ("successful_reauthentication", "Repeated SASL logins.", |it| it.reauthenticated),
        ("failed_reauthentication", "Failed repeated logins.", |it| it.failed_reauthentications),
    ];
    if figures.logins.is_empty() {
        return Ok(());
    }
    let listeners = || figures.logins.iter().map(|(name, it)| (vec![label("listener", name)], it));
    for (name, help, count) in COUNTERS {
        let series = listeners().map(|(labels, counts)| (labels, count(counts)));
        families.counter(&format!("{PREFIX}_{name}"), help, series)?;
    }
    families.gauge(
        &format!("{PREFIX}_expired_connections_killed_count"),
        "Connections that were closed because their SASL session had expired.",
        listeners().map(|(labels, counts)| (labels, counts.expired as f64)),
    )
}

/// As in Kafka, replicas that a reassignment is adding do not count. 0 if this broker does not lead.
fn replication_factor(figures: &Figures, partition: &PartitionFigures) -> usize {
    let registration = figures.image.partition(&partition.name.topic, partition.name.partition);
    partition.replicas.saturating_sub(registration.map_or(0, |it| it.adding_replicas.len()))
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
    families.single(
        "kafka_server_kafkaserver_brokerstate",
        "3 while clients are served.",
        state,
    )?;
    let (online, offline) = (figures.partitions.len(), figures.offline_replicas);
    let led = || figures.partitions.iter().filter(|one| one.is_leader);
    for (name, help, value) in [
        ("partitioncount", "Partitions with a replica here.", online + offline),
        ("leadercount", "Partitions led by this broker.", led().count()),
        (
            "underreplicatedpartitions",
            "Partitions led by this broker with replicas that are not in sync.",
            led().filter(|one| one.in_sync < replication_factor(figures, one)).count(),
        ),
        (
            "underminisrpartitioncount",
            "Partitions led by this broker with fewer replicas in sync than acks=all needs.",
            led().filter(|one| one.in_sync < one.min_in_sync).count(),
        ),
        ("offlinereplicacount", "Replicas here whose log cannot be used.", offline),
    ] {
        families.single(&format!("kafka_server_replicamanager_{name}"), help, value)?;
    }
    families.single(
        "kafka_log_logmanager_offlinelogdirectorycount",
        "Log directories that have failed.",
        figures.offline_directories,
    )?;
    families.counter(
        "ottla_log_damage_found",
        "How often damage was found in the files of a partition or of the metadata log.",
        [(Vec::new(), figures.damage_found)],
    )?;
    families.single(
        "ottla_log_damaged_replicas",
        "Replicas here with damage that is not repaired.",
        figures.partitions.iter().filter(|partition| partition.is_damaged).count(),
    )?;
    families.single(
        "ottla_log_tombstones_held_back",
        "Tombstones and transaction markers that compaction keeps because a replica may lack them.",
        figures.partitions.iter().map(|partition| partition.held_back).sum(),
    )?;
    let waiting = [("Produce", figures.waiting_produces), ("Fetch", figures.waiting_fetches)];
    families.gauge(
        "kafka_server_delayedoperationpurgatory_purgatorysize",
        "Requests that wait for records or replicas.",
        waiting.map(|(name, count)| ([label("delayedOperation", name)], count as f64)),
    )
}

fn controller(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let image = &figures.image;
    let partitions = || image.topics.values().flat_map(|topic| &topic.partitions);
    let brokers = image.brokers.values().count();
    let active = image.unfenced_brokers().count();
    let moved = partitions().filter(|one| one.leader != one.replicas.first().copied()).count();
    for (name, help, value) in [
        (
            "activecontrollercount",
            "1 on the node that is the active controller.",
            usize::from(figures.active_controller() == Some(figures.node)),
        ),
        ("activebrokercount", "Brokers that serve clients.", active),
        ("fencedbrokercount", "Registered brokers that do not.", brokers - active),
        ("globaltopiccount", "Topics of the cluster.", image.topics.values().count()),
        ("globalpartitioncount", "Partitions of the cluster.", partitions().count()),
        ("preferredreplicaimbalancecount", "Partitions not led by their first replica.", moved),
    ] {
        families.single(&format!("kafka_controller_kafkacontroller_{name}"), help, value)?;
    }
    // Dashboards add this one up, so a standby reports it only while there is no active controller.
    if figures.active_controller().is_none_or(|active| active == figures.node) {
        families.single(
            "kafka_controller_kafkacontroller_offlinepartitionscount",
            "Partitions without leader.",
            partitions().filter(|partition| partition.leader.is_none()).count(),
        )?;
    }
    families.counter(
        "kafka_controller_controllerstats_uncleanleaderelections",
        "Leaders that this controller has elected although they may lack records.",
        [(Vec::new(), figures.unclean_elections)],
    )
}

fn quorum(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let Some(quorum) = figures.quorum else { return Ok(()) };
    let [leader, vote] =
        [quorum.live_leader, quorum.vote].map(|node| node.map_or(-1.0, |node| node.0.into()));
    let about_leader = "The active controller; -1 if this node reaches none.";
    families.float("kafka_server_metadataloader_currentcontrollerid", about_leader, leader)?;
    let rates = &figures.rates;
    for (name, help, value) in [
        ("current_leader", about_leader, leader),
        ("current_vote", "The node that this one has voted for in the epoch, or -1.", vote),
        ("current_epoch", "Epoch of the metadata quorum.", quorum.epoch.0.into()),
        ("high_watermark", "End of the committed metadata.", quorum.high_watermark.0 as f64),
        ("log_end_offset", "End of the metadata log.", quorum.log_end.0 as f64),
        ("append_records_rate", "Metadata records appended per second as leader.", rates.appended),
        ("fetch_records_rate", "Metadata records fetched per second.", rates.fetched),
        ("commit_latency_avg", "Milliseconds to commit a record as leader.", rates.commit_latency),
    ] {
        families.float(&format!("kafka_server_raftmetrics_{name}"), help, value)?;
    }
    families.gauge(
        "kafka_server_raftmetrics_current_state",
        "The role of this node in the metadata quorum.",
        [([label("current_state", quorum.state)], 1.0)],
    )?;
    let channel = quorum.channel_traffic;
    for (name, help, value) in [
        ("request", "Requests sent to other nodes of the quorum.", channel.requests),
        ("outgoing_byte", "Bytes of those requests.", channel.bytes_out),
        ("response", "Responses received from other nodes of the quorum.", channel.responses),
        ("incoming_byte", "Bytes of those responses.", channel.bytes_in),
    ] {
        let name = format!("kafka_server_raftchannelmetrics_{name}");
        families.counter(&name, help, [(Vec::new(), value)])?;
    }
    Ok(())
}

fn topics(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let metrics: [Metric<Traffic, u64>; 7] = [
        ("messagesin", "Records written.", |it| it.records_in),
        ("bytesin", "Bytes of records written.", |it| it.bytes_in),
        ("bytesout", "Bytes of records read by consumers.", |it| it.bytes_out),
        ("totalproducerequests", "Writes, counted for each partition.", |it| it.produces),
        ("failedproducerequests", "Writes with an unexpected error.", |it| it.failed_produces),
        ("totalfetchrequests", "Fetches, counted for each partition.", |it| it.fetches),
        ("failedfetchrequests", "Fetches from a damaged log.", |it| it.failed_fetches),
    ];
    for (name, help, value) in metrics {
        // As in Kafka: first the sum of all topics without a label, then each topic.
        let all = (Vec::new(), value(&figures.traffic));
        let each = figures.topics.iter();
        let each = each.map(|(topic, traffic)| (vec![label("topic", topic)], value(traffic)));
        let name = format!("kafka_server_brokertopicmetrics_{name}");
        families.counter(&name, help, std::iter::once(all).chain(each))?;
    }
    Ok(())
}

fn requests(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let prefix = "kafka_network_requestmetrics";
    let all = || figures.requests.iter().map(|(name, times)| (label("request", name), times));
    families.counter(
        &format!("{prefix}_requests"),
        "Requests.",
        all().map(|(name, times)| (vec![name], times.started)),
    )?;
    families.gauge(
        &format!("{prefix}_totaltimems_count"),
        "Requests that have been answered.",
        all().map(|(name, times)| ([name], times.finished() as f64)),
    )?;
    let quantiles = figures.recent.iter().flat_map(|(name, times)| {
        QUANTILES.iter().filter_map(move |(quantile, text)| {
            let bucket = times.times.quantile_bucket(*quantile).ok()??;
            let millis = bucket.end() as f64 / 1000.0;
            Some(([label("request", name), label("quantile", text)], millis))
        })
    });
    families.gauge(
        &format!("{prefix}_totaltimems"),
        "Milliseconds from request to answer in the last five minutes.",
        quantiles,
    )
}

fn partitions(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let labeled = || {
        let partitions = figures.partitions.iter();
        partitions.map(|one| (partition_labels(&one.name.topic, one.name.partition), one))
    };
    let metrics: [Metric<PartitionFigures, f64>; 6] = [
        ("kafka_log_log_size", "Bytes of the log.", |one| one.size as f64),
        ("kafka_log_log_numlogsegments", "Segments of the log.", |one| one.segments as f64),
        ("kafka_log_log_logstartoffset", "First offset.", |one| one.offsets.log_start.0 as f64),
        ("kafka_log_log_logendoffset", "Next offset.", |one| one.offsets.log_end.0 as f64),
        ("kafka_cluster_partition_atminisr", "1 on a leader that can spare no replica.", |one| {
            f64::from(one.is_leader && one.in_sync == one.min_in_sync)
        }),
        ("kafka_cluster_partition_underminisr", "1 on a leader that refuses acks=all.", |one| {
            f64::from(one.in_sync < one.min_in_sync)
        }),
    ];
    for (name, help, value) in metrics {
        families.gauge(name, help, labeled().map(|(labels, one)| (labels, value(one))))?;
    }
    families.gauge(
        "kafka_cluster_partition_replicascount",
        "The replication factor on the leader; 0 on followers.",
        labeled().map(|(labels, one)| (labels, replication_factor(figures, one) as f64)),
    )
}
