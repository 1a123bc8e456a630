//! The log of a simulated node: its durable part, and its snapshot.

use ottla_types::{LeaderEpoch, Offset};

use crate::raft::node::LogView;
use crate::raft::{SnapshotId, VoterSet};

/// A record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub epoch: LeaderEpoch,
    pub value: Value,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// The beginning of an epoch.
    LeaderChange,
    /// A client's record with a unique number.
    Data(u64),
    Voters(VoterSet),
}

/// Replaces all records before its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    pub id: SnapshotId,
    pub entries: Vec<Entry>,
}

#[derive(Clone, Debug)]
pub struct SimulatedLog {
    /// All records since offset 0; those before `start` are only in the snapshot.
    entries: Vec<Entry>,
    start: usize,
    synced: usize,
    snapshot: Option<Snapshot>,
    first_voters: VoterSet,
    pub configured_controllers: usize,
}

impl SimulatedLog {
    pub fn new(first_voters: VoterSet) -> Self {
        Self {
            entries: Vec::new(),
            start: 0,
            synced: 0,
            snapshot: None,
            first_voters,
            configured_controllers: 0,
        }
    }

    /// The voters that a node starts with.
    pub fn first_voters(&self) -> &VoterSet {
        &self.first_voters
    }

    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The part that survives a crash.
    pub fn durable(&self) -> &[Entry] {
        &self.entries[..self.synced]
    }

    pub fn append(&mut self, entry: Entry) {
        self.entries.push(entry);
    }

    pub fn truncate(&mut self, end: Offset) {
        self.entries.truncate(end.0 as usize);
        self.synced = self.synced.min(self.entries.len());
    }

    pub fn sync(&mut self) {
        self.synced = self.entries.len();
    }

    /// A crash: up to `kept` unsynced records survive.
    pub fn crash(&mut self, kept: usize) {
        self.entries.truncate(self.synced + kept);
        self.synced = self.entries.len();
    }

    /// Takes a snapshot of the committed records, and optionally removes the log before it.
    pub fn take_snapshot(&mut self, end: Offset, trim: bool) {
        let entries = self.entries[..end.0 as usize].to_vec();
        let Some(last) = entries.last() else { return };
        let id = SnapshotId { end_offset: end, epoch: last.epoch };
        if self.snapshot.as_ref().is_none_or(|known| known.id < id) {
            self.snapshot = Some(Snapshot { id, entries });
            self.start = if trim { end.0 as usize } else { self.start };
        }
    }

    pub fn snapshot_of(&self, id: SnapshotId) -> Option<&Snapshot> {
        self.snapshot.as_ref().filter(|snapshot| snapshot.id == id)
    }

    pub fn install(&mut self, snapshot: Snapshot) {
        self.entries.clone_from(&snapshot.entries);
        (self.start, self.synced) = (self.entries.len(), self.entries.len());
        self.snapshot = Some(snapshot);
    }

    fn newest_voters(&self, before: usize) -> Option<(usize, &VoterSet)> {
        let voters = |entry| match entry {
            &Entry { value: Value::Voters(ref voters), .. } => Some(voters),
            _ => None,
        };
        self.entries
            .iter()
            .enumerate()
            .take(before)
            .rev()
            .find_map(|(at, entry)| Some((at, voters(entry)?)))
    }
}

impl LogView for SimulatedLog {
    fn configured_controllers(&self) -> usize {
        self.configured_controllers
    }

    fn start(&self) -> Offset {
        Offset(self.start as i64)
    }

    fn end(&self) -> Offset {
        Offset(self.entries.len() as i64)
    }

    fn last_epoch(&self) -> LeaderEpoch {
        self.entries.last().map_or(LeaderEpoch(0), |entry| entry.epoch)
    }

    fn end_of(&self, epoch: LeaderEpoch) -> (LeaderEpoch, Offset) {
        // Only the last epoch before the start is known.
        let known = self.start.saturating_sub(1);
        let end = self.entries.partition_point(|entry| entry.epoch <= epoch).max(self.start);
        let last = self.entries[known..].get((end - known).wrapping_sub(1));
        (last.map_or(LeaderEpoch(0), |entry| entry.epoch), Offset(end as i64))
    }

    fn snapshot(&self) -> Option<SnapshotId> {
        self.snapshot.as_ref().map(|snapshot| snapshot.id)
    }

    fn voters(&self) -> &VoterSet {
        self.voters_before(self.end())
    }

    fn voters_before(&self, offset: Offset) -> &VoterSet {
        let before = usize::try_from(offset.0).unwrap_or(0);
        self.newest_voters(before).map_or(&self.first_voters, |(_, voters)| voters)
    }

    fn voters_offset(&self) -> Offset {
        self.newest_voters(usize::MAX).map_or(Offset::NONE, |(at, _)| Offset(at as i64))
    }
}
