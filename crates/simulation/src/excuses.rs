//! The deviations that the checks tolerate. Each is a limit that Kafka has too, and there are at most ten.
//! Behaviour that is specified, such as the timeout of a transaction, belongs into the rule that is checked.
//!
//! A check first finds that a rule is broken, and only then asks for an excuse. So the counts, which a
//! run with `SEEDS` prints at its end, are those of real deviations. An excuse that never applies can go,
//! and one that applies in most seeds hides too much. The losses that the seeds have drawn are counted too.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::Write as _;

use crate::testing::fuzz;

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
    /// A leader, coordinator or controller responds from its old state. As in Kafka, it has no lease, and
    /// serves until it learns that it was replaced.
    ReplacedServer,
    /// A sequence number is refused by a leader that lacks the producer's last batch. As in Kafka, a
    /// replica learns of producers only from batches, and that one has expired.
    ForgottenProducer,
    /// A flipped bit is believed. Kafka's formats have no checksum for the base offset and the leader epoch
    /// of a batch, the file of leader epochs, or the transaction index.
    FlipWithoutChecksum,
    /// A consumer gets a damaged batch. As in Kafka, segments are sent unchecked.
    FlipInFetchedBatch,
    /// A classic member's heartbeat succeeds although it may have been removed. As in Kafka, a coordinator
    /// that still loads accepts any.
    HeartbeatWhileLoading,
    /// A static classic member must join again, because its predecessor had to revoke partitions. As in
    /// Kafka, it has replaced that one without a rebalance.
    RevocationOfPredecessor,
    /// A streams member must join again after a lost response. As in Kafka, tasks are sent only once.
    TasksNotRepeated,
    /// A share record returns after a late acceptance of its last delivery. As in Kafka, that succeeds
    /// before the record's state is stored.
    AcceptedAfterLastDelivery,
    /// A share group is slow. As in Kafka, a last delivery has one record, and its acknowledgement waits for
    /// followers whose fetches do not reach `replica.fetch.min.bytes`.
    SlowLastDeliveries,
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
