//! The metrics of tiered storage, with Kafka's names. Sizes and lags are those of the leaders here.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_broker::tiering::{TierFigures, TieredPartition, Tiering};
use ottla_tiering::stats::TopicStats;
use ottla_types::SortedMap;

use super::families::{Families, Label, Metric, label, partition_labels};

const PREFIX: &str = "kafka_server_brokertopicmetrics";

const COUNTERS: [Metric<TopicStats, u64>; 10] = [
    ("remotecopyrequests", "Uploads of segments.", |it| load(&it.copy.requests)),
    ("remotecopyerrors", "Failed uploads.", |it| load(&it.copy.errors)),
    ("remotecopybytes", "Uploaded records.", |it| load(&it.copy.bytes)),
    ("remotefetchrequests", "Downloads.", |it| load(&it.fetch.requests)),
    ("remotefetcherrors", "Failed downloads.", |it| load(&it.fetch.errors)),
    ("remotefetchbytes", "Downloaded records.", |it| load(&it.fetch.bytes)),
    ("remotedeleterequests", "Deletions of segments.", |it| load(&it.delete.requests)),
    ("remotedeleteerrors", "Failed deletions.", |it| load(&it.delete.errors)),
    ("buildremotelogauxstaterequests", "Starts of followers.", |it| load(&it.restore.requests)),
    ("buildremotelogauxstateerrors", "Failed starts of followers.", |it| load(&it.restore.errors)),
];

const GAUGES: [Metric<TierFigures, u64>; 6] = [
    ("remotecopylagbytes", "Size of closed segments without a copy.", |it| it.copy_lag.bytes),
    ("remotecopylagsegments", "Closed segments without a copy.", |it| it.copy_lag.count),
    ("remotedeletelagbytes", "Size of segments to delete.", |it| it.delete_lag.bytes),
    ("remotedeletelagsegments", "Segments to delete.", |it| it.delete_lag.count),
    ("remotelogsizebytes", "Size of remote segments.", |it| it.remote_bytes),
    ("remotelogmetadatacount", "Segments in the metadata topic.", |it| it.listed),
];

fn load(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

pub fn encode(families: &mut Families<'_>, tiering: &Tiering) -> fmt::Result {
    let partitions = tiering.partitions();
    let topics = || partitions.chunk_by(|a, b| Arc::ptr_eq(&a.stats, &b.stats)).map(|it| &*it[0]);
    for (name, help, value) in COUNTERS {
        let each = by_topic(&mut topics(), &|it| value(&it.stats));
        let all = (Vec::new(), value(&tiering.stats));
        families.counter(&format!("{PREFIX}_{name}"), help, [vec![all], each].concat())?;
    }
    for (name, help, value) in GAUGES {
        let mut led = partitions.iter().map(|it| &**it).filter(|it| it.figures.lock().is_leader);
        let each = by_topic(&mut led, &|it| value(&it.figures.lock()));
        let all = (Vec::new(), each.iter().map(|(_, value)| value).sum());
        let series = [vec![all], each].concat().into_iter().map(|(labels, it)| (labels, it as f64));
        families.gauge(&format!("{PREFIX}_{name}"), help, series)?;
    }
    families.single(
        "org_apache_kafka_storage_internals_log_remotestoragethreadpool_remotelogreadertaskqueuesize",
        "Downloads that run or wait.",
        tiering.downloader.pending(),
    )?;
    // A deleted topic and a new one can have the same name.
    let mut kept = SortedMap::<_, f64>::new();
    for (name, totals) in tiering.set_aside.lock().values() {
        *kept.entry(name.clone()).or_default() += totals.bytes as f64;
    }
    families.gauge(
        "ottla_tiering_set_aside_bytes",
        "Size of remote segments that belong to no log, and for whose deletion no order is known.",
        kept.iter().map(|(name, bytes)| (partition_labels(&name.topic, name.partition), *bytes)),
    )?;
    let failing = partitions.iter().filter(|it| it.figures.lock().error.is_some());
    let failing: SortedMap<_, _> = failing.map(|it| (it.name.clone(), 1.0)).collect();
    families.gauge(
        "ottla_tiering_failing",
        "1 for a partition whose last round of tiering has failed. The log says why.",
        failing.iter().map(|(name, one)| (partition_labels(&name.topic, name.partition), *one)),
    )
}

fn by_topic(
    partitions: &mut dyn Iterator<Item = &TieredPartition>,
    value: &dyn Fn(&TieredPartition) -> u64,
) -> Vec<(Vec<Label>, u64)> {
    let mut sums = SortedMap::<Arc<str>, u64>::new();
    for partition in partitions {
        *sums.entry(Arc::clone(&partition.name.topic)).or_default() += value(partition);
    }
    sums.iter().map(|(topic, sum)| (vec![label("topic", topic)], *sum)).collect()
}
