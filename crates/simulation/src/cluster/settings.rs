//! The settings that a seed can draw, and their ranges.
//!
//! A range is the valid one, cut to what lets the simulated clients finish: their batches have some
//! hundred bytes, a request takes up to 200 ms at rest, and they wait for 10 s. Not drawn are settings
//! of sockets, those that allow records or offsets to be lost, and those of work that blocks a real
//! thread: the cleaner's throttle and moves between log directories.

use std::collections::BTreeMap;

use ottla_system::sys::random::Random;
use ottla_system::testing::fuzz::pick;

use self::Range::{Between, OneOf};

/// Broker settings by key.
pub type Settings = BTreeMap<String, String>;

pub enum Range {
    /// Each order of magnitude is as likely as the others, and the ends are more likely.
    Between(u64, u64),
    OneOf(&'static [&'static str]),
}

pub const SWITCH: Range = OneOf(&["true", "false"]);
const MIB: u64 = 1 << 20;
const HOUR: u64 = 3_600_000;

/// Always drawn: with their defaults, a seed is slow or too short to reach the code behind them.
const ALWAYS: &[(&str, Range)] = &[
    ("offsets.topic.num.partitions", Between(1, 4)),
    ("transaction.state.log.num.partitions", Between(1, 4)),
    ("log.retention.check.interval.ms", Between(1000, 60_000)),
    ("metadata.log.max.record.bytes.between.snapshots", Between(2000, 100_000)),
];

/// Each of these keeps its shipped value in half of the seeds that draw.
const SOMETIMES: &[(&str, Range)] = &[
    // Controllers
    ("auto.leader.rebalance.enable", SWITCH),
    ("broker.heartbeat.interval.ms", Between(300, 2000)),
    ("broker.session.timeout.ms", Between(4000, 18_000)),
    ("controlled.shutdown.enable", SWITCH),
    ("controller.quorum.auto.join.enable", SWITCH),
    ("controller.quorum.election.backoff.max.ms", Between(50, 3000)),
    ("controller.quorum.election.timeout.ms", Between(300, 3000)),
    ("controller.quorum.fetch.max.bytes", Between(1, 10_000)),
    ("controller.quorum.fetch.snapshot.max.bytes", Between(100, MIB)),
    ("controller.quorum.fetch.timeout.ms", Between(1000, 6000)),
    ("controller.quorum.request.timeout.ms", Between(1000, 6000)),
    ("controller.quorum.retry.backoff.ms", Between(0, 300)),
    ("controller.socket.timeout.ms", Between(2000, 30_000)),
    ("initial.broker.registration.timeout.ms", Between(20_000, 120_000)),
    ("leader.imbalance.check.interval.seconds", Between(1, 300)),
    ("metadata.log.max.snapshot.interval.ms", Between(5000, HOUR)),
    ("metadata.log.segment.ms", Between(2000, HOUR)),
    ("metadata.max.idle.interval.ms", OneOf(&["0", "200", "5000"])),
    ("metadata.max.retention.bytes", Between(1, 10_000)),
    ("metadata.max.retention.ms", Between(1, HOUR)),
    ("ottla.failure.detection.enable", SWITCH),
    ("unclean.leader.election.interval.ms", Between(1000, 300_000)),
    // Replication
    ("connections.max.idle.ms", Between(10_000, 600_000)),
    ("fetch.max.bytes", Between(1024, MIB)),
    ("max.incremental.fetch.session.cache.slots", Between(0, 8)),
    ("min.insync.replicas", Between(1, 3)),
    ("num.replica.fetchers", Between(1, 3)),
    ("replica.fetch.backoff.ms", Between(0, 3000)),
    ("replica.fetch.max.bytes", Between(0, MIB)),
    ("replica.fetch.min.bytes", Between(1, 300)),
    ("replica.fetch.response.max.bytes", Between(0, MIB)),
    ("replica.fetch.wait.max.ms", Between(100, 1000)),
    ("replica.high.watermark.checkpoint.interval.ms", Between(500, 60_000)),
    ("replica.lag.time.max.ms", Between(4000, 30_000)),
    ("replica.socket.timeout.ms", Between(2000, 30_000)),
    ("request.timeout.ms", Between(3000, 30_000)),
    // Logs
    ("auto.create.topics.enable", SWITCH),
    ("compression.type", OneOf(&["uncompressed", "gzip", "snappy", "lz4", "zstd"])),
    ("log.cleaner.backoff.ms", Between(500, 15_000)),
    ("log.cleaner.dedupe.buffer.size", Between(4 * MIB, 8 * MIB)),
    ("log.cleaner.enable", SWITCH),
    ("log.cleaner.io.buffer.size", Between(0, MIB)),
    ("log.cleaner.max.compaction.lag.ms", Between(10_000, HOUR)),
    ("log.cleaner.min.cleanable.ratio", OneOf(&["0", "0.1", "1"])),
    ("log.cleaner.min.compaction.lag.ms", Between(0, 10_000)),
    ("log.flush.interval.messages", Between(1, 100)),
    ("log.flush.interval.ms", Between(0, 10_000)),
    ("log.flush.offset.checkpoint.interval.ms", Between(1000, 60_000)),
    ("log.flush.start.offset.checkpoint.interval.ms", Between(1000, 60_000)),
    ("log.index.interval.bytes", Between(0, 4096)),
    ("log.index.size.max.bytes", Between(24, 4096)),
    ("log.roll.jitter.ms", Between(0, 2000)),
    ("log.roll.ms", Between(2000, HOUR)),
    ("log.segment.delete.delay.ms", Between(0, 60_000)),
    ("message.max.bytes", Between(4096, 65_536)),
    ("num.recovery.threads.per.data.dir", Between(1, 4)),
    ("ottla.compressed.records.check.enable", SWITCH),
    ("producer.id.expiration.check.interval.ms", Between(1000, 600_000)),
    // Coordinators
    ("add.partitions.to.txn.retry.backoff.max.ms", Between(0, 1000)),
    ("add.partitions.to.txn.retry.backoff.ms", Between(1, 200)),
    ("group.initial.rebalance.delay.ms", Between(0, 3000)),
    ("group.max.session.timeout.ms", Between(10_000, HOUR)),
    ("group.max.size", Between(3, 20)),
    ("group.min.session.timeout.ms", Between(0, 10_000)),
    ("offset.metadata.max.bytes", Between(0, 4096)),
    ("offsets.commit.timeout.ms", Between(2000, 10_000)),
    ("offsets.retention.check.interval.ms", Between(1000, 600_000)),
    ("offsets.topic.replication.factor", Between(2, 3)),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", Between(500, 15_000)),
    ("transaction.max.timeout.ms", Between(20_000, HOUR)),
    ("transaction.partition.verification.enable", SWITCH),
    ("transaction.remove.expired.transaction.cleanup.interval.ms", Between(1000, HOUR)),
    ("transaction.state.log.min.isr", Between(2, 3)),
    ("transaction.state.log.replication.factor", Between(2, 3)),
    ("transaction.two.phase.commit.enable", SWITCH),
    ("transactional.id.expiration.ms", Between(HOUR / 2, HOUR)),
];

/// The settings in which a seed differs from the shipped ones.
pub fn draw(random: &Random) -> Settings {
    let mut drawn = draw_from(ALWAYS, SOMETIMES, random);
    // A fetch that cannot reach its minimum waits each time, and copies less than clients produce.
    let is_small = |key: &str| drawn.get(key).is_some_and(|it| it.parse::<u64>().unwrap() < 2000);
    if is_small("replica.fetch.max.bytes") || is_small("replica.fetch.response.max.bytes") {
        drawn.remove("replica.fetch.min.bytes");
    }
    drawn
}

/// Values for all keys of the first table, and for half of those of the second.
pub fn draw_from(
    always: &[(&str, Range)],
    sometimes: &[(&str, Range)],
    random: &Random,
) -> Settings {
    let keys = always.iter().chain(sometimes.iter().filter(|_| random.below(2) == 0));
    keys.map(|(key, range)| ((*key).to_owned(), range.draw(random))).collect()
}

impl Range {
    fn draw(&self, random: &Random) -> String {
        match *self {
            OneOf(values) => (*pick(random, values)).to_owned(),
            Between(min, max) => between(min, max, random).to_string(),
        }
    }
}

fn between(min: u64, max: u64, random: &Random) -> u64 {
    let bits = |value: u64| u64::from(value.max(1).ilog2());
    let magnitude = 1 << (bits(min) + random.below(bits(max) - bits(min) + 1));
    match random.below(8) {
        0 => min,
        1 => max,
        _ => (magnitude + random.below(magnitude)).clamp(min, max),
    }
}
