//! The deviations that the checks tolerate, each with its cause. Two causes never share a name.
//!
//! A check first finds that a rule is broken, and only then asks for an excuse. So the counts, which a
//! run with `SEEDS` prints at its end, are those of real deviations. An excuse that never applies can go,
//! and one that applies in most seeds hides too much. The losses that the seeds have drawn are counted too.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::Write as _;

use ottla_system::testing::fuzz;

/// An enum whose variants are counted by their names.
macro_rules! counted {
    ($kind:ident: $($(#[$comment:meta])+ $name:ident,)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $kind {
            $($(#[$comment])+ $name,)+
        }

        impl $kind {
            const NAMES: &'static [&'static str] = &[$(stringify!($name),)+];
        }
    };
}

counted! {
    Excuse:
    // What clients see
    /// A batch is acknowledged while its topic is deleted or created, so it may be of either.
    BatchOfRecreatedTopic,
    /// A sequence number is refused by a leader that never had the producer's last batch, as in Kafka.
    ForgottenProducer,
    /// A transaction fails after its timeout.
    TransactionTimedOut,
    /// A transaction fails whose topic was deleted.
    TransactionOfDeletedTopic,
    /// A generation has another owner, after its group could have expired and begun again.
    RepeatedGeneration,
    /// Compaction has removed a record, perhaps for one whose offset no client knows.
    ReplacedByUnacknowledged,
    /// The same for one whose transaction is in doubt.
    ReplacedByTransactionInDoubt,
    /// A leader that was replaced refuses a batch by its old state, as in Kafka.
    ReplacedLeader,
    /// A replaced group coordinator asks a replaced transaction coordinator, which lacks a new producer.
    ReplacedGroupCoordinator,
    /// A replaced transaction coordinator fences a producer whose newer epochs it does not know.
    ReplacedTransactionCoordinator,
    /// A replaced controller does not know a new topic.
    ReplacedController,
    /// A fetch is ignored whose log has a flipped bit that no checksum covers.
    MisleadingFlip,
    /// A fetch has a wrong checksum, and a bit is flipped in a segment of that log.
    FlipInFetchedBatch,
    /// The first OffsetFetch after a rest fails, because the coordinator has moved.
    CoordinatorMoved,

    // Consumer, share and streams groups
    /// A response is not judged, because its coordinator was replaced and answers by its old state, as in Kafka.
    ResponseOfReplacedCoordinator,
    /// The same for a share record whose leader was replaced.
    DeliveryOfReplacedLeader,
    /// A classic member's lease is not renewed by a coordinator that still loads and accepts any heartbeat.
    HeartbeatWhileLoading,
    /// Two members believe that they own a partition, and one may have been removed.
    LeaseExpired,
    /// Two members hold a share record, from different leaders. Locks are not stored.
    LockOfEarlierLeader,
    /// A record returns after a late acceptance of its last delivery, which Kafka does not store either.
    AcceptedAfterLastDelivery,
    /// A streams member joins again after a lost response, whose tasks Kafka does not repeat either.
    TasksNotRepeated,
    /// A static classic member joins again, because its predecessor had to revoke partitions.
    RevocationOfPredecessor,
    /// A static member is refused: its predecessor has not left, or a replaced coordinator still knows it.
    InstanceStillKnown,
    /// A share group is slow, because each of its last deliveries takes a whole wait of a follower.
    SlowLastDeliveries,

    // Replicas
    /// A replica lacks committed records, and knows that it is damaged.
    KnownDamage,
    /// A replica lacks committed records of a log with a wrong base offset or epoch in some batch.
    ForgedHeader,
    /// Recovery has believed a wrong epoch in a last batch, which is that of the batches that follow.
    AdoptedEpoch,
    /// A replica has discarded records that have expired on another.
    ExpiredElsewhere,
    /// Recovery has cut a last batch after a gap, from a compacted replica that was catching up.
    LastBatchAfterGap,
    /// A replica that is marked as lost has discarded records.
    LostReplica,
    /// A replica has lost records with its node's power, a volume or a damaged file.
    DataDestroyed,
    /// A log lacks its first leader epochs, after they were damaged on some replica.
    FirstEpochsMissing,
    /// Too few replicas can be elected, because a broker has restarted.
    CandidateRestarted,
    /// The same after a reassignment.
    CandidateReassigned,
    /// The same because one is lost.
    CandidateLost,
    /// The same because the topic's first partition has fewer replicas, which limit the minimum, as in Kafka.
    MinimumOfFirstPartition,
    /// The operator deletes a compacted log that was assigned elsewhere and back while its broker was down.
    OutdatedLogRemoved,

    // Nodes
    /// A process or a log directory fails after its disk has refused a change.
    DiskFault,
    /// A broker gives up its start, because it has not joined in time.
    RegistrationTimedOut,
    /// A node finds damage in a log after one of that replica's files was damaged.
    AlarmAfterDamage,
    /// The same after a checkpoint of that log's directory was damaged.
    AlarmAfterCheckpointDamage,
    /// The same after any replica of the log has had a wrong base offset or epoch, which followers copy.
    AlarmAfterForgery,
    /// A node sets a log aside that was deleted or reassigned while it was away.
    StrayAfterAbsence,
    /// A node sets aside one of two folders of a log that was moved between its directories.
    StrayAfterMove,
    /// A node sets a log aside after its topic id was damaged.
    StrayAfterDamage,
    /// A node sets a new log aside, of which a power failure has kept records but not the topic id.
    StrayWithoutTopicId,
    /// A node keeps the segments of a torn compacted log, which it has replaced by those of a replica that
    /// was not known to be complete.
    StrayAfterPowerFailure,
    /// A node sets aside the end of a log, behind a hole that a power failure has left.
    TailAfterPowerFailure,
    /// A node sets aside records that a leader lacks, which was not known to be complete at its election.
    TailAfterUncleanElection,
}

counted! {
    Loss:
    /// A node loses what it has not synced.
    Power,
    /// A node gets an empty disk, or loses one of its log directories.
    Disk,
    /// A volume is restored from a snapshot.
    OlderVolume,
    /// A file is removed.
    File,
    /// A file is damaged.
    FlippedBit,
    /// Other nodes are killed at the moment of one of these.
    WithKills,
    /// After one of these, a broker stays away for more than two session timeouts.
    WithAbsentNode,
}

/// How often an excuse has applied, or a loss has happened.
#[derive(Clone, Copy, Default)]
struct Count {
    times: u64,
    seeds: u64,
    in_this_seed: bool,
}

thread_local! {
    static COUNTS: RefCell<BTreeMap<&'static str, Count>> = const { RefCell::new(BTreeMap::new()) };
}

fn count(name: &'static str) {
    COUNTS.with_borrow_mut(|counts| {
        let count = counts.entry(name).or_default();
        count.times += 1;
        count.seeds += u64::from(!std::mem::replace(&mut count.in_this_seed, true));
    });
}

impl Loss {
    pub fn count(self) {
        count(Self::NAMES[self as usize]);
    }
}

impl Excuse {
    /// Counts a deviation.
    pub fn applies(self) {
        count(Self::NAMES[self as usize]);
    }

    /// Returns `has_cause`, and counts the deviation if so.
    pub fn applies_if(self, has_cause: bool) -> bool {
        if has_cause {
            self.applies();
        }
        has_cause
    }
}

/// As [`fuzz::each_seed`], and prints the counts.
pub fn each_seed(usual: u64, mut run: impl FnMut(u64)) {
    let mut report = Report { seeds: 0 };
    fuzz::each_seed(usual, |seed| {
        report.seeds += 1;
        COUNTS.with_borrow_mut(|counts| counts.values_mut().for_each(|it| it.in_this_seed = false));
        run(seed);
    });
}

/// Prints when it is dropped, which is also after seeds have failed.
struct Report {
    seeds: u64,
}

impl Drop for Report {
    fn drop(&mut self) {
        if std::env::var_os("SEEDS").is_none() {
            return;
        }
        let mut text = String::new();
        for (title, names) in [("excuse", Excuse::NAMES), ("loss", Loss::NAMES)] {
            text += &format!("\n{title:32}   times   of {} seeds\n", self.seeds);
            for name in names {
                let count = COUNTS.with_borrow(|all| all.get(name).copied()).unwrap_or_default();
                text += &format!("{name:32}{:8}{:8}\n", count.times, count.seeds);
            }
        }
        // Unlike `eprintln!`, this is shown for a test that passes.
        std::io::stderr().write_all(text.as_bytes()).unwrap();
    }
}
