//! The metrics of groups by type, and those of share groups. `exporter` has the lag of the others.
//! `[P]`

use std::fmt;

use ottla_diagnostics::lag::ShareOffset;
use ottla_groups::Kind;

use super::families::{Families, Metric, label, partition_labels};
use super::figures::Figures;

const PREFIX: &str = "kafka_server_group_coordinator_metrics";

/// Each type with Kafka's name for its rebalances, and its states.
const KINDS: [(Kind, &str, &[&str]); 4] = [
    (
        Kind::Classic,
        "group_completed",
        &["Empty", "PreparingRebalance", "CompletingRebalance", "Stable"],
    ),
    (Kind::Consumer, "consumer_group", &["Empty", "Assigning", "Reconciling", "Stable"]),
    (Kind::Share, "share_group", &["Empty", "Stable"]),
    (Kind::Streams, "streams_group", &["Empty", "NotReady", "Assigning", "Reconciling", "Stable"]),
];

/// Writes the metrics of a broker.
pub fn encode(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    counts(families, figures)?;
    share_groups(families, figures)?;
    deliveries(families, figures)
}

fn counts(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let of = |kind: Kind| figures.groups.listed.iter().filter(move |it| it.kind == kind);
    families.gauge(
        &format!("{PREFIX}_group_count"),
        "Groups that this broker coordinates.",
        KINDS.map(|(kind, ..)| ([label("protocol", kind.name())], of(kind).count() as f64)),
    )?;
    for ((kind, rebalance, states), rebalances) in KINDS.into_iter().zip(figures.rebalances) {
        let count = |state: &str| of(kind).filter(|it| it.state == state).count() as f64;
        families.gauge(
            &format!("{PREFIX}_{}_group_count", kind.name()),
            "Groups of this type by state.",
            states.iter().map(|state| ([label("state", state)], count(state))),
        )?;
        // It only grows, but has no `_total` in Kafka.
        let name = format!("{PREFIX}_{rebalance}_rebalance_count");
        families.float(&name, "Rebalances of groups of this type.", rebalances as f64)?;
    }
    Ok(())
}

fn share_groups(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let groups = figures.groups.listed.iter().filter(|it| it.kind == Kind::Share);
    families.gauge(
        "ottla_sharegroup_members",
        "Members of a share group.",
        groups.map(|it| ([label("sharegroup", &it.group)], it.members as f64)),
    )?;
    let metrics: [Metric<ShareOffset, f64>; 2] = [
        ("start_offset", "A share group is done with all records before this offset.", |one| {
            one.state.start_offset.0 as f64
        }),
        ("lag", "Records that a share group is not done with; NaN if unknown.", |one| {
            one.lag().map_or(f64::NAN, |lag| lag as f64)
        }),
    ];
    for (name, help, value) in metrics {
        let series = figures.groups.shares.iter().map(|one| {
            let [topic, index] = partition_labels(&one.partition.topic, one.partition.partition);
            ([label("sharegroup", &one.group), topic, index], value(one))
        });
        families.gauge(&format!("ottla_sharegroup_{name}"), help, series)?;
    }
    families.single(
        "ottla_sharegroup_lag_complete",
        "0 if share groups are missing from this scrape, or a lag is unknown.",
        usize::from(figures.groups.are_shares_complete),
    )
}

fn deliveries(families: &mut Families<'_>, figures: &Figures) -> fmt::Result {
    let (shares, records) = (&figures.shares, &figures.shares.records);
    let acknowledged = [
        ("Accept", records.accepted),
        ("Release", records.released),
        ("Reject", records.rejected),
        ("Renew", records.renewed),
    ];
    families.counter(
        "kafka_server_sharegroupmetrics_recordacknowledgements",
        "Records that members of share groups have acknowledged.",
        acknowledged.map(|(kind, count)| (vec![label("ackType", kind)], count)),
    )?;
    for (name, help, count) in [
        ("acquired_records", "Deliveries of records to share groups.", records.acquired),
        ("expired_records", "Deliveries whose lock has timed out.", records.expired),
        ("exhausted_records", "Records given up at the delivery limit.", records.exhausted),
        ("dead_letters", "Records written to dead-letter topics.", shares.dead_letters),
        ("failed_dead_letters", "Records that got no dead letter.", shares.failed_dead_letters),
    ] {
        families.counter(&format!("ottla_share_{name}"), help, [(Vec::new(), count)])?;
    }
    families.single(
        "kafka_server_sharesessioncache_sharesessionscount",
        "Share sessions on this broker.",
        shares.sessions,
    )?;
    families.single(
        "ottla_share_partitions",
        "Pairs of a share group and a partition whose state this broker has in memory.",
        shares.partitions,
    )
}
