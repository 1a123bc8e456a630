//! The metrics of kafka-exporter: topics, their offsets, and the lag of groups. `[P]`
//!
//! One kafka-exporter describes a whole cluster, and dashboards add up its series. So each series
//! must come from one node only: a partition's from its leader, a group's from its coordinator, and
//! the rest from the unfenced broker with the lowest id.

use std::fmt;

use ottla_diagnostics::lag::GroupOffset;
use ottla_groups::Kind;
use ottla_metadata::cluster::PartitionRegistration;
use ottla_types::{BrokerId, HostPort};

use super::families::{Families, Metric, label, partition_labels};
use super::figures::Figures;

/// Writes this node's part of the metrics.
pub fn encode(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let first_broker = figures.image.unfenced_brokers().map(|broker| broker.id).min();
    // When all brokers are down, a separate controller can still tell that.
    let reporter = first_broker.or_else(|| figures.active_controller());
    if reporter == Some(figures.node) {
        cluster(families, figures)?;
    }
    replicas(families, figures, reporter)?;
    if figures.is_broker {
        broker(families, figures)?;
        offsets(families, figures)?;
        groups(families, figures)?;
    }
    Ok(())
}

fn cluster(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let brokers = figures.image.unfenced_brokers().count();
    families.single("kafka_brokers", "Brokers that serve clients.", brokers)?;
    let topics = figures.image.topics.values();
    families.gauge(
        "kafka_topic_partitions",
        "Partitions of the topic.",
        topics.map(|topic| ([label("topic", &topic.name)], topic.partitions.len() as f64)),
    )
}

fn broker(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let own = figures.image.broker(figures.node).filter(|broker| !broker.fenced);
    let info = own.and_then(|broker| broker.endpoints.first()).map(|endpoint| {
        let address = HostPort(&endpoint.host, endpoint.port);
        ([label("id", figures.node), label("address", address)], 1.0)
    });
    families.gauge("kafka_broker_info", "A broker and its first advertised address.", info)
}

fn replicas(
    families: &mut Families<'_>,
    figures: &Figures,
    reporter: Option<BrokerId>,
) -> fmt::Result {
    let metrics: [Metric<PartitionRegistration, usize>; 4] = [
        ("replicas", "Replicas of the partition.", |one| one.replicas.len()),
        ("in_sync_replica", "Replicas that are in sync.", |one| one.isr.len()),
        ("under_replicated_partition", "1 if a replica is not in sync.", |one| {
            usize::from(one.isr.len() < one.replicas.len())
        }),
        ("leader_is_preferred", "1 if the first replica leads.", |one| {
            usize::from(one.leader == one.replicas.first().copied())
        }),
    ];
    for (name, help, value) in metrics {
        let series = figures.image.topics.values().flat_map(|topic| {
            let partitions = (0..).zip(&topic.partitions);
            let own = partitions.filter(|(_, one)| one.leader.or(reporter) == Some(figures.node));
            own.map(|(index, one)| (partition_labels(&topic.name, index), value(one) as f64))
        });
        families.gauge(&format!("kafka_topic_partition_{name}"), help, series)?;
    }
    Ok(())
}

fn offsets(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let led = || {
        let led = figures.partitions.iter().filter(|one| one.is_leader);
        led.map(|one| (partition_labels(&one.name.topic, one.name.partition), one))
    };
    families.gauge(
        "kafka_topic_partition_current_offset",
        "End of what consumers can read.",
        led().filter_map(|(labels, one)| Some((labels, one.committed_end?.0 as f64))),
    )?;
    families.gauge(
        "kafka_topic_partition_oldest_offset",
        "First offset.",
        led().map(|(labels, one)| (labels, one.offsets.log_start.0 as f64)),
    )
}

fn groups(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let metrics: [Metric<GroupOffset, f64>; 2] = [
        ("current_offset", "Offset that a group has committed.", |one| one.committed.0 as f64),
        // A missing series would make a sum smaller, whereas NaN makes it NaN.
        ("lag", "Records that a group has not committed yet; NaN if unknown.", |one| {
            one.end.map_or(f64::NAN, |end| end.0.saturating_sub(one.committed.0).max(0) as f64)
        }),
    ];
    for (name, help, value) in metrics {
        let series = figures.groups.offsets.iter().map(|one| {
            let [topic, index] = partition_labels(&one.partition.topic, one.partition.partition);
            ([label("consumergroup", &one.group), topic, index], value(one))
        });
        families.gauge(&format!("kafka_consumergroup_{name}"), help, series)?;
    }
    let consumers = figures.groups.listed.iter().filter(|it| it.kind != Kind::Share);
    families.gauge(
        "kafka_consumergroup_members",
        "Members of a classic, consumer or streams group.",
        consumers.map(|it| ([label("consumergroup", &it.group)], it.members as f64)),
    )?;
    families.single(
        "ottla_consumergroup_lag_complete",
        "0 if groups are missing from this scrape, or a lag is unknown.",
        usize::from(figures.groups.is_complete),
    )
}
