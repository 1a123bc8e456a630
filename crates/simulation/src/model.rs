//! What clients were told, and what must hold because of it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::excuses::Excuse;
use super::workload::Workload;

/// `retention.ms` of topics whose records expire.
pub const RETENTION_MS: i64 = 20_000;

/// How long the coordinator keeps members that it does not hear of.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// What a topic's settings do to its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Kept until DeleteRecords.
    Kept,
    /// Deleted after [`RETENTION_MS`].
    Expiring,
    /// The last record of each key is kept.
    Compacted,
    /// The topic is sometimes deleted and created again.
    Recreated,
}

impl Kind {
    pub const ALL: [Self; 4] = [Self::Kept, Self::Expiring, Self::Compacted, Self::Recreated];

    /// The topic of this kind.
    pub fn topic(self) -> &'static str {
        match self {
            Self::Kept => "kept",
            Self::Expiring => "expiring",
            Self::Compacted => "compacted",
            Self::Recreated => "recreated",
        }
    }
}

/// A partition of one of the topics.
pub type Place = (Kind, i32);

/// A record: `producer` and `number` are its value, or a header of a tombstone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    pub key: String,
    pub producer: usize,
    /// Counts the records that the producer sends to this partition.
    pub number: u64,
    pub timestamp: i64,
    pub is_tombstone: bool,
}

/// Producers from this number on are transactional.
pub const TRANSACTIONAL: usize = 100;
/// The numbers of a transaction's records begin with its own number times this.
pub const RECORDS_PER_TRANSACTION: u64 = 100;

/// A transaction: its producer, and how many that one had begun before.
pub type TransactionId = (usize, u64);

impl Record {
    fn transaction(&self) -> Option<TransactionId> {
        let number = self.number / RECORDS_PER_TRANSACTION;
        (self.producer >= TRANSACTIONAL).then_some((self.producer, number))
    }
}

/// What a producer knows of its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The producer has not decided yet.
    Open,
    /// The producer has requested a commit, and does not know whether it was done.
    InDoubt,
    Committed,
    Aborted,
}

#[derive(Debug)]
struct Transaction {
    outcome: Outcome,
    /// It commits its number as an offset.
    has_offset: bool,
}

#[derive(Debug, Default)]
struct Partition {
    /// Records that were acknowledged, by offset.
    acknowledged: BTreeMap<i64, Record>,
    /// Records for a compacted partition whose offsets no client knows, by producer and number.
    unacknowledged: BTreeMap<(usize, u64), Record>,
    /// DeleteRecords was asked for up to here.
    deleted_to: i64,
    /// A replica may lack the state of producers whose records all lie before this offset.
    forgotten_to: i64,
    /// Producers and numbers of records that were acknowledged before the topic was deleted.
    buried: BTreeSet<(usize, u64)>,
}

/// What a consumer has read of a partition.
#[derive(Debug)]
pub struct Read {
    /// The log start.
    pub start: i64,
    /// Records before this offset were read.
    pub end: i64,
    pub records: BTreeMap<i64, Record>,
    /// Only records outside of transactions and of committed ones.
    pub committed: bool,
}

/// The commits of a partition's offset, in the order in which they were requested.
#[derive(Debug)]
struct Commits {
    /// At first there is no offset. A refused commit has the offset of the one before it.
    requested: Vec<Option<i64>>,
    /// The last one that is known to be done.
    done: usize,
}

impl Default for Commits {
    fn default() -> Self {
        Self { requested: vec![None], done: 0 }
    }
}

/// All that clients know together.
#[derive(Debug, Default)]
pub struct Model {
    pub workload: Workload,
    partitions: BTreeMap<Place, Partition>,
    commits: BTreeMap<i32, Commits>,
    transactions: BTreeMap<TransactionId, Transaction>,
    /// [`Kind::Recreated`] is being deleted or created.
    recreating: bool,
    /// It was, at any time.
    pub has_deleted_topic: bool,
    /// Who was given a partition in a generation, when, and whether the group had offsets then.
    owners: BTreeMap<(i32, i32), (String, Duration, bool)>,
    /// What happened, oldest first.
    pub trace: Vec<String>,
    /// What must not have happened.
    pub violations: Vec<String>,
    /// What was done since the last look.
    pub progress: Progress,
}

/// A client that can be stuck while others are served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Client {
    /// It is served when a batch is acknowledged, or a transaction committed.
    Producer(usize),
    /// It is served when it has its assignment and offsets, and a heartbeat succeeds.
    Member(usize),
    /// The owner of a partition is served when it has fetched from it and committed its position.
    Reader(i32),
}

#[derive(Clone, Debug, Default)]
pub struct Progress {
    pub batches: u64,
    pub commits: u64,
    pub transactions: u64,
    pub served: BTreeSet<Client>,
}

impl Model {
    fn expect(&mut self, holds: bool, what: impl FnOnce() -> String) {
        if !holds {
            self.violations.push(what());
        }
    }

    // ── records ─────────────────────────────────────────────────────────────

    /// A batch is about to be sent.
    pub fn sending(&mut self, place: Place, records: &[Record]) {
        if place.0 == Kind::Compacted {
            let records = records.iter().map(|it| ((it.producer, it.number), it.clone()));
            self.partitions.entry(place).or_default().unacknowledged.extend(records);
        }
    }

    /// A batch was acknowledged with the offset of its first record.
    pub fn acknowledged(&mut self, place: Place, base_offset: i64, records: Vec<Record>) {
        self.progress.batches += 1;
        let plain = records.iter().filter(|record| record.transaction().is_none());
        self.progress.served.extend(plain.map(|record| Client::Producer(record.producer)));
        if Excuse::BatchOfRecreatedTopic.applies_if(place.0 == Kind::Recreated && self.recreating) {
            return;
        }
        self.stored(place, (base_offset..).zip(records).collect());
    }

    /// A client was told that these records are at these offsets. They must stay there.
    pub fn stored(&mut self, place: Place, records: BTreeMap<i64, Record>) {
        for (offset, record) in records {
            let partition = self.partitions.entry(place).or_default();
            partition.unacknowledged.remove(&(record.producer, record.number));
            let before = partition.acknowledged.insert(offset, record.clone());
            let same = before.as_ref().is_none_or(|before| *before == record);
            self.expect(same, || format!("{place:?} has two records at {offset}: {before:?}"));
        }
    }

    /// A replica's log begins at this offset, and it did not have the records before, or has lost the
    /// state of their producers with its power.
    pub fn may_forget_producers(&mut self, place: Place, before: i64) {
        let partition = self.partitions.entry(place).or_default();
        partition.forgotten_to = partition.forgotten_to.max(before);
    }

    /// The only broker has lost its power, and with it the state of producers whose records had expired.
    pub fn power_lost(&mut self) {
        for (_, it) in self.partitions.iter_mut().filter(|(place, _)| place.0 == Kind::Expiring) {
            it.forgotten_to = it.acknowledged.last_key_value().map_or(0, |(offset, _)| offset + 1);
        }
    }

    /// A replica that can be elected has lost the batch at this offset, so the log may end there.
    pub fn forget_from(&mut self, place: Place, offset: i64) {
        let lost = self.partitions.entry(place).or_default().acknowledged.split_off(&offset);
        self.sending(place, &lost.into_values().collect::<Vec<_>>());
    }

    /// Whether a leader can have forgotten the last sequence number of a producer, as in Kafka.
    pub fn may_be_forgotten(&self, place: Place, producer: usize) -> bool {
        self.partitions.get(&place).is_some_and(|it| {
            let last = it.acknowledged.iter().rfind(|(_, record)| record.producer == producer);
            let is_gone = last.is_some_and(|(offset, _)| *offset < it.forgotten_to);
            Excuse::ForgottenProducer.applies_if(is_gone)
        })
    }

    /// [`Kind::Recreated`] is about to be deleted. Its records may be lost from now on.
    pub fn deleting_topic(&mut self) {
        (self.recreating, self.has_deleted_topic) = (true, true);
    }

    /// The topic was deleted: its records must not come back. Otherwise it is unknown whether it was.
    pub fn topic_deleted(&mut self, is_certain: bool) {
        let partitions = self.partitions.iter_mut().filter(|(place, _)| place.0 == Kind::Recreated);
        for (_, partition) in partitions {
            let lost = std::mem::take(&mut partition.acknowledged).into_values();
            if is_certain {
                partition.buried.extend(lost.map(|record| (record.producer, record.number)));
            }
        }
    }

    /// All topics exist.
    pub fn topics_exist(&mut self) {
        self.recreating = false;
    }

    /// DeleteRecords is about to be asked for.
    pub fn deleting(&mut self, place: Place, before: i64) {
        let partition = self.partitions.entry(place).or_default();
        partition.deleted_to = partition.deleted_to.max(before);
    }

    /// Compares what a consumer has read of a partition with what is known.
    pub fn check(&mut self, place: Place, read: &Read, now: i64) {
        let mut violations = Vec::new();
        for (offset, record) in read.records.iter().filter(|_| read.committed) {
            let Some(id) = record.transaction() else { continue };
            if !self.is_visible(id) {
                violations.push(format!("{record:?} at {offset} was not committed, but is read"));
            }
        }
        self.partitions.entry(place).or_default();
        let Partition { acknowledged, deleted_to, buried, .. } = &self.partitions[&place];
        let mut last = BTreeMap::new();
        for (offset, record) in &read.records {
            if acknowledged.get(offset).is_some_and(|known| known != record) {
                violations.push(format!("{record:?} stands at {offset}"));
            }
            if last.insert(record.producer, record.number).is_some_and(|n| n >= record.number) {
                violations.push(format!("{record:?} at {offset} is out of order or doubled"));
            }
            if buried.contains(&(record.producer, record.number)) {
                violations.push(format!("{record:?} at {offset} is of a deleted topic"));
            }
        }
        for (offset, record) in acknowledged.range(..read.start) {
            let has_expired = place.0 == Kind::Expiring && record.timestamp + RETENTION_MS < now;
            if offset >= deleted_to && !has_expired {
                let start = read.start;
                violations.push(format!("{record:?} at {offset} is before the log start {start}"));
            }
        }
        for (offset, record) in acknowledged.range(read.start..read.end.max(read.start)) {
            let is_wanted = self.outcome(record) == Outcome::Committed
                && (read.committed || record.transaction().is_none());
            if is_wanted
                && !read.records.contains_key(offset)
                && !self.is_replaced(place, read, *offset, record)
                && !self.has_expired(record, now)
            {
                let Read { start, committed, records, .. } = read;
                let last = records.keys().last();
                violations.push(format!("{record:?} at {offset} is lost: read from {start} to {last:?}, committed {committed}"));
            }
        }
        let about = violations.into_iter().map(|what| format!("{place:?}: {what}"));
        self.violations.extend(about);
    }

    /// Checks that no key has a value whose tombstone is gone. This holds only for committed records that
    /// were read at one instant: a consumer can get the value, and then be too slow for the tombstone.
    pub fn check_deletions(&mut self, place: Place, read: &Read) {
        let Some(partition) = self.partitions.get(&place) else { return };
        let last: BTreeMap<_, _> = read.records.iter().map(|it| (&it.1.key, it)).collect();
        for (offset, value) in last.into_values().filter(|(_, it)| !it.is_tombstone) {
            let mut later = partition.acknowledged.range(*offset..read.end);
            let tombstone = later.rfind(|(_, it)| {
                it.key == value.key && it.is_tombstone && self.outcome(it) == Outcome::Committed
            });
            if let Some((at, _)) =
                tombstone.filter(|it| !self.is_replaced(place, read, *it.0, it.1))
            {
                let what = format!("{place:?}: {value:?} at {offset} is back, deleted at {at}");
                self.violations.push(what);
            }
        }
    }

    fn outcome(&self, record: &Record) -> Outcome {
        let Some(id) = record.transaction() else { return Outcome::Committed };
        self.transactions.get(&id).map_or(Outcome::Open, |transaction| transaction.outcome)
    }

    /// Whether compaction may have removed a record for a later one. That one can be missing from the
    /// read if it is a tombstone, or if the replica does not have it or does not know it as committed.
    fn is_replaced(&self, place: Place, read: &Read, offset: i64, record: &Record) -> bool {
        if place.0 != Kind::Compacted {
            return false;
        }
        let Partition { acknowledged, unacknowledged, .. } = &self.partitions[&place];
        let has = |it: &Record, outcomes: &[Outcome]| {
            it.key == record.key && outcomes.contains(&self.outcome(it))
        };
        let possible = [Outcome::Committed, Outcome::InDoubt];
        let later = || acknowledged.range(offset + 1..);
        later().any(|(_, it)| has(it, &[Outcome::Committed]))
            || read.records.range(offset + 1..).any(|(_, it)| has(it, &possible))
            || Excuse::ReplacedByTransactionInDoubt.applies_if(
                later().any(|(at, it)| has(it, &possible) && (it.is_tombstone || *at >= read.end)),
            )
            || Excuse::ReplacedByUnacknowledged.applies_if(
                (unacknowledged.values())
                    .any(|it| has(it, &possible) && (it.is_tombstone || read.end < i64::MAX)),
            )
    }

    /// True for a tombstone that is older than `delete.retention.ms`.
    fn has_expired(&self, record: &Record, now: i64) -> bool {
        let Workload::Compacting { delete_retention_ms, .. } = self.workload else { return false };
        record.is_tombstone && record.timestamp + delete_retention_ms <= now
    }

    /// Records that a consumer has read must stay, like those that were acknowledged.
    pub fn remember(&mut self, place: Place, read: Read) {
        let partition = self.partitions.entry(place).or_default();
        for record in read.records.values() {
            partition.unacknowledged.remove(&(record.producer, record.number));
        }
        partition.acknowledged.extend(read.records);
    }

    // ── transactions ────────────────────────────────────────────────────────

    /// A producer begins a transaction.
    pub fn begin(&mut self, id: TransactionId, has_offset: bool) {
        self.transactions.insert(id, Transaction { outcome: Outcome::Open, has_offset });
    }

    /// A producer has decided about its transaction, or knows its outcome.
    pub fn settle(&mut self, id: TransactionId, outcome: Outcome) {
        let Some(transaction) = self.transactions.get_mut(&id) else { return };
        let before = std::mem::replace(&mut transaction.outcome, outcome);
        match (before, outcome) {
            // Its records were read before the producer got the answer.
            (Outcome::Committed, Outcome::InDoubt) => transaction.outcome = before,
            (Outcome::Committed, Outcome::Aborted) => {
                self.violations.push(format!("{id:?} is aborted after its commit"));
            }
            _ => {}
        }
        if outcome == Outcome::Committed {
            self.progress.transactions += 1;
            self.progress.served.insert(Client::Producer(id.0));
        }
    }

    /// The producer has lost its transaction. Unless it had requested the commit, it is aborted.
    pub fn lost(&mut self, id: TransactionId) {
        if self.transactions.get(&id).is_some_and(|it| it.outcome == Outcome::Open) {
            self.settle(id, Outcome::Aborted);
        }
    }

    /// Whether consumers may see a transaction. One that was in doubt is committed if they do.
    fn is_visible(&mut self, id: TransactionId) -> bool {
        let Some(transaction) = self.transactions.get_mut(&id) else { return false };
        if transaction.outcome == Outcome::InDoubt {
            transaction.outcome = Outcome::Committed;
        }
        transaction.outcome == Outcome::Committed
    }

    /// The last transaction of a producer that is known to have committed an offset.
    pub fn last_offset(&self, producer: usize) -> Option<i64> {
        let all = self.transactions.range((producer, 0)..(producer + 1, 0));
        let committed = |it: &Transaction| it.has_offset && it.outcome == Outcome::Committed;
        all.rev().find(|(_, it)| committed(it)).map(|((_, number), _)| *number as i64)
    }

    /// The offset that a producer's transactions commit was fetched. `before` is what
    /// [`Self::last_offset`] was when it was requested.
    pub fn offset_of_transactions(
        &mut self,
        producer: usize,
        before: Option<i64>,
        offset: Option<i64>,
    ) {
        let is_visible = offset.is_none_or(|number| self.is_visible((producer, number as u64)));
        self.expect(is_visible && offset >= before, || {
            format!("transactions of {producer} have the offset {offset:?} after {before:?}")
        });
    }

    // ── groups ──────────────────────────────────────────────────────────────

    /// A member was given a partition that it asked for at a time of the monotonic clock.
    pub fn owns(&mut self, generation: i32, partition: i32, member: &str, asked: Duration) {
        let new = (member.to_owned(), asked, self.progress.commits > 0);
        let known = self.owners.entry((generation, partition)).or_insert_with(|| new.clone());
        // A group whose members have not been heard of for long is deleted, and begins again.
        // Without offsets, that can be after any generation.
        let may_repeat = generation == 1 || !known.2;
        if may_repeat && !(known.1..known.1 + SESSION_TIMEOUT).contains(&asked) {
            Excuse::RepeatedGeneration.applies_if(known.0 != member);
            *known = new;
        }
        let owner = known.0.clone();
        self.expect(owner == member, || {
            format!("{partition} of generation {generation} belongs to {owner} and {member}")
        });
    }

    /// A commit is about to be sent. Returns its number.
    pub fn committing(&mut self, partition: i32, offset: i64) -> usize {
        let commits = self.commits.entry(partition).or_default();
        commits.requested.push(Some(offset));
        commits.requested.len() - 1
    }

    /// A commit was acknowledged, or refused.
    pub fn committed(&mut self, partition: i32, number: usize, is_done: bool) {
        let commits = self.commits.entry(partition).or_default();
        if is_done {
            self.progress.commits += 1;
            self.progress.served.insert(Client::Reader(partition));
            commits.done = commits.done.max(number);
        } else {
            commits.requested[number] = commits.requested[number - 1];
        }
    }

    /// The last commit that is known to be done.
    pub fn last_commit(&self, partition: i32) -> usize {
        self.commits.get(&partition).map_or(0, |commits| commits.done)
    }

    /// A committed offset was fetched; none when there is none. `before` is what
    /// [`Self::last_commit`] was when it was requested.
    pub fn fetched(&mut self, partition: i32, before: usize, offset: Option<i64>) {
        let commits = self.commits.entry(partition).or_default();
        let possible = &commits.requested[before..];
        if let Some(found) = possible.iter().position(|possible| *possible == offset) {
            // Earlier ones cannot come back.
            commits.done = commits.done.max(before + found);
            return;
        }
        let expected = format!("{possible:?}");
        self.violations
            .push(format!("the offset of partition {partition} is {offset:?}, not in {expected}"));
    }
}
