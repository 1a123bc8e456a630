//! The share partitions of one shard: decides about operations, and replays their records. `[P]`

use std::cmp::Ordering;
use std::time::Duration;

use indexmap::IndexMap;
use ottla_protocol::ErrorCode;
use ottla_types::{LeaderEpoch, Offset, SortedSet, Timestamp, TopicId};

use super::batches::{merge, normalize};
use super::{
    SharePartitionKey, Snapshot, StateBatch, StateError, StateRecord, StateSummary, StateWrite,
    Update,
};

/// Maximum number of batches of a share partition and a write to it. A leader has at most one for
/// each record in flight, and a snapshot must fit into a record batch.
const MAX_BATCHES: usize = 40_000;

/// What a broker asks of the share coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Creates the state, or replaces it.
    Initialize {
        /// The epoch of the group.
        state_epoch: i32,
        /// [`Offset::NONE`] lets the leader choose it by the group's settings.
        start_offset: Offset,
    },
    /// Reads the state, and fences the leaders of earlier epochs.
    Read(LeaderEpoch),
    /// Merges changes into the state.
    Write(StateWrite),
    /// Deletes the state, if there is any.
    Delete,
    /// Reads all but the batches.
    ReadSummary,
}

/// The result of an operation. Those that change the state return the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reply {
    /// Epochs and the start offset.
    pub summary: StateSummary,
    /// Only for [`Operation::Read`].
    pub batches: Vec<StateBatch>,
}

/// The state of share partitions, as replayed from one partition of `__share_group_state`.
#[derive(Debug, PartialEq, Eq)]
pub struct StateStore {
    updates_per_snapshot: u32,
    partitions: IndexMap<SharePartitionKey, Stored>,
}

#[derive(Debug, PartialEq, Eq)]
struct Stored {
    /// The last snapshot, with the updates merged into it.
    state: Snapshot,
    /// The offset of that snapshot.
    needed_from: Offset,
    updates: u32,
}

type Decided = Result<(Reply, Option<StateRecord>), StateError>;

impl StateStore {
    /// An empty store. `updates_per_snapshot` is
    /// `share.coordinator.snapshot.update.records.per.snapshot`.
    pub fn new(updates_per_snapshot: u32) -> Self {
        Self { updates_per_snapshot, partitions: IndexMap::new() }
    }

    /// Returns the result of an operation, and its record. `exists` tells whether the cluster has
    /// the partition.
    pub fn decide(
        &self,
        now: Timestamp,
        key: SharePartitionKey,
        exists: bool,
        operation: &Operation,
    ) -> Decided {
        check_numbers(&key, operation)?;
        let stored = self.partitions.get(&key);
        let known = || exists.ok_or(ErrorCode::UnknownTopicOrPartition);
        match operation {
            &Operation::Initialize { state_epoch, start_offset } => {
                stored.map_or(Ok(()), |stored| stored.check_state_epoch(state_epoch))?;
                known()?;
                let snapshot = initial(now, stored, state_epoch, start_offset);
                Ok((Reply::default(), snapshot.map(|it| StateRecord::Snapshot(key, Some(it)))))
            }
            &Operation::Read(leader_epoch) => {
                let stored = stored.ok_or_else(|| {
                    invalid("Read operation on uninitialized share partition not allowed.")
                })?;
                stored.check_leader_epoch(leader_epoch)?;
                known()?;
                let content = &stored.state.content;
                let record = (leader_epoch > content.leader_epoch).then(|| {
                    let update = Update { leader_epoch, batches: Vec::new(), ..*content };
                    self.record(now, key, stored, update)
                });
                Ok((Reply { summary: stored.summary(), batches: content.batches.clone() }, record))
            }
            Operation::Write(write) => {
                let stored = stored.ok_or_else(|| {
                    invalid("Write operation on uninitialized share partition not allowed.")
                })?;
                stored.check_leader_epoch(write.leader_epoch)?;
                stored.check_state_epoch(write.state_epoch)?;
                known()?;
                let update = stored.update(write)?;
                Ok((Reply::default(), Some(self.record(now, key, stored, update))))
            }
            Operation::Delete => {
                known()?;
                Ok((Reply::default(), stored.map(|_| StateRecord::Snapshot(key, None))))
            }
            Operation::ReadSummary => {
                known()?;
                let summary = stored.map_or_default(Stored::summary);
                Ok((Reply { summary, batches: Vec::new() }, None))
            }
        }
    }

    /// The update, or a snapshot that includes it if one is due.
    fn record(
        &self,
        now: Timestamp,
        key: SharePartitionKey,
        stored: &Stored,
        update: Update,
    ) -> StateRecord {
        if stored.updates < self.updates_per_snapshot {
            return StateRecord::Update(key, update);
        }
        let content = Update {
            snapshot_epoch: update.snapshot_epoch.wrapping_add(1),
            batches: merge(&stored.state.content.batches, &update.batches, update.start_offset),
            ..update
        };
        let state_epoch = stored.state.state_epoch;
        let snapshot = Snapshot { state_epoch, created: now, written: now, content };
        StateRecord::Snapshot(key, Some(snapshot))
    }

    /// Applies the record at `offset`.
    pub fn replay(&mut self, offset: Offset, record: &StateRecord) {
        match record {
            StateRecord::Snapshot(key, Some(snapshot)) => {
                let content = &snapshot.content;
                // Kafka writes the leader epoch 0 when it initializes a share partition again, but
                // goes on fencing earlier leaders.
                let before = self.partitions.get(key).map(|it| it.state.content.leader_epoch);
                let content = Update {
                    leader_epoch: content.leader_epoch.max(before.unwrap_or(LeaderEpoch::NONE)),
                    batches: normalize(&content.batches, content.start_offset),
                    ..*content
                };
                let state = Snapshot { content, ..*snapshot };
                let stored = Stored { state, needed_from: offset, updates: 0 };
                self.partitions.insert(key.clone(), stored);
            }
            StateRecord::Snapshot(key, None) => drop(self.partitions.swap_remove(key)),
            StateRecord::Update(key, update) => match self.partitions.get_mut(key) {
                Some(stored) => stored.apply(update),
                // Its snapshot was pruned, so another one or a tombstone follows.
                None => {
                    let state = Snapshot { content: update.clone(), ..Snapshot::default() };
                    self.replay(offset, &StateRecord::Snapshot(key.clone(), Some(state)));
                }
            },
            StateRecord::Other(_) => {}
        }
    }

    /// False if every share partition has had a cold snapshot since its last change.
    pub fn has_recent_changes(&self) -> bool {
        self.partitions.values().any(|it| it.updates > 0 || it.state.created == it.state.written)
    }

    /// Repeats the snapshots that have this age, because they keep the log from being pruned. An idle
    /// shard gets none.
    pub fn cold_snapshots(&self, now: Timestamp, age: Duration) -> Vec<StateRecord> {
        if !self.has_recent_changes() {
            return Vec::new();
        }
        let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        let all = self.partitions.iter();
        let cold = all.filter(|(_, stored)| now.0.saturating_sub(stored.state.written.0) >= age);
        let snapshots = cold.map(|(key, stored)| {
            let mut snapshot = Snapshot { written: now, ..stored.state.clone() };
            snapshot.content.snapshot_epoch = snapshot.content.snapshot_epoch.wrapping_add(1);
            StateRecord::Snapshot(key.clone(), Some(snapshot))
        });
        snapshots.collect()
    }

    /// The first record that the state depends on; `None` if there is no state.
    pub fn first_needed_offset(&self) -> Option<Offset> {
        self.partitions.values().map(|stored| stored.needed_from).min()
    }

    /// The topics that have state.
    pub fn topics(&self) -> SortedSet<TopicId> {
        self.partitions.keys().map(|key| key.topic_id).collect()
    }

    /// The tombstones for all state of these topics.
    pub fn delete_topics(&self, topics: &SortedSet<TopicId>) -> Vec<StateRecord> {
        let keys = self.partitions.keys().filter(|key| topics.contains(&key.topic_id));
        keys.map(|key| StateRecord::Snapshot(key.clone(), None)).collect()
    }
}

impl Stored {
    fn summary(&self) -> StateSummary {
        let Update { leader_epoch, start_offset, delivery_complete_count, .. } = self.state.content;
        let state_epoch = self.state.state_epoch;
        StateSummary { state_epoch, leader_epoch, start_offset, delivery_complete_count }
    }

    fn check_leader_epoch(&self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        let is_fenced = epoch < self.state.content.leader_epoch;
        if is_fenced { Err(ErrorCode::FencedLeaderEpoch) } else { Ok(()) }
    }

    fn check_state_epoch(&self, epoch: i32) -> Result<(), ErrorCode> {
        if epoch < self.state.state_epoch { Err(ErrorCode::FencedStateEpoch) } else { Ok(()) }
    }

    /// The update for a write, which may have been overtaken by a later one.
    fn update(&self, write: &StateWrite) -> Result<Update, StateError> {
        let content = &self.state.content;
        let start_offset = write.start_offset.max(content.start_offset);
        let done = content.batches.partition_point(|batch| batch.last_offset < start_offset);
        if content.batches.len() - done + write.batches.len() > MAX_BATCHES {
            return Err(invalid("The share partition has too many state batches."));
        }
        let delivery_complete_count = match write.start_offset.cmp(&content.start_offset) {
            Ordering::Less => content.delivery_complete_count,
            Ordering::Equal => content.delivery_complete_count.max(write.delivery_complete_count),
            Ordering::Greater => write.delivery_complete_count,
        };
        let batches = normalize(&write.batches, start_offset);
        Ok(Update { start_offset, delivery_complete_count, batches, ..*content })
    }

    fn apply(&mut self, update: &Update) {
        let content = &mut self.state.content;
        if update.start_offset != Offset::NONE {
            content.start_offset = update.start_offset;
        }
        content.leader_epoch = content.leader_epoch.max(update.leader_epoch);
        content.delivery_complete_count = update.delivery_complete_count;
        let start = content.start_offset;
        content.batches = merge(&content.batches, &normalize(&update.batches, start), start);
        self.updates = self.updates.saturating_add(1);
    }
}

/// The snapshot that initializes a share partition; `None` if it must stay as it is.
fn initial(
    now: Timestamp,
    stored: Option<&Stored>,
    state_epoch: i32,
    start_offset: Offset,
) -> Option<Snapshot> {
    let before = stored.map(|stored| &stored.state);
    let is_chosen = start_offset != Offset::NONE;
    // A late copy of a request. The leader would choose the start again, and skip records.
    if !is_chosen && before.is_some_and(|before| before.state_epoch == state_epoch) {
        return None;
    }
    let content = Update {
        snapshot_epoch: before.map_or(0, |it| it.content.snapshot_epoch.wrapping_add(1)),
        leader_epoch: before.map_or(LeaderEpoch(0), |it| it.content.leader_epoch),
        start_offset,
        delivery_complete_count: if is_chosen { 0 } else { -1 },
        batches: Vec::new(),
    };
    Some(Snapshot { state_epoch, created: now, written: now, content })
}

fn check_numbers(key: &SharePartitionKey, operation: &Operation) -> Result<(), StateError> {
    let (leader_epoch, state_epoch) = match operation {
        Operation::Initialize { state_epoch, .. } => (0, *state_epoch),
        Operation::Read(leader_epoch) => (leader_epoch.0, 0),
        Operation::Write(write) => (write.leader_epoch.0, write.state_epoch),
        Operation::Delete | Operation::ReadSummary => (0, 0),
    };
    if key.partition < 0 {
        Err(invalid("The partition id cannot be a negative number."))
    } else if leader_epoch < 0 {
        Err(invalid("The leader epoch cannot be a negative number."))
    } else if state_epoch < 0 {
        Err(invalid("The state epoch cannot be a negative number."))
    } else {
        Ok(())
    }
}

fn invalid(message: &'static str) -> StateError {
    StateError::new(ErrorCode::InvalidRequest, message)
}
