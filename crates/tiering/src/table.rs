//! The remote segments of one partition, as its records have left them. `[P]`

use std::sync::Arc;

use ottla_types::{Offset, SortedMap};
use uuid::Uuid;

use crate::record::{Event, RemoteSegment, SegmentState};

/// A segment whose deletion has not finished.
#[derive(Clone, Debug)]
pub struct TableEntry {
    pub segment: Arc<RemoteSegment>,
    pub state: SegmentState,
    /// Its copy had finished.
    pub was_complete: bool,
    /// Its copy was started twice, so an upload that had failed can still arrive.
    pub was_repeated: bool,
    /// Its topic has been seen without tiering, and without an order for that.
    pub is_marked: bool,
}

impl TableEntry {
    /// True if only the operator can give it up. A log that is not tiered begins at its first local
    /// segment, and stays there when it is tiered again. Such a log start is no order.
    pub fn is_set_aside(&self, log_start: Offset) -> bool {
        self.is_marked && self.segment.end <= log_start
    }
}

#[derive(Clone, Debug, Default)]
pub struct SegmentTable {
    entries: SortedMap<(Offset, Uuid), TableEntry>,
    starts: SortedMap<Uuid, Offset>,
    deleted_end: Offset,
}

impl SegmentTable {
    /// Applies a record. As in Kafka, one with an invalid change of state has no effect: writes are
    /// repeated, and those of a former leader can come late.
    pub fn apply(&mut self, event: Event) {
        match event {
            Event::Added(segment) if self.starts.contains_key(&segment.id) => {
                let known = self.entries.get_mut(&(segment.start, segment.id));
                known.into_iter().for_each(|entry| entry.was_repeated = true);
            }
            Event::Added(segment) => {
                self.starts.insert(segment.id, segment.start);
                let key = (segment.start, segment.id);
                let state = SegmentState::CopyStarted;
                let entry = TableEntry {
                    segment: Arc::new(segment),
                    state,
                    was_complete: false,
                    was_repeated: false,
                    is_marked: false,
                };
                self.entries.insert(key, entry);
            }
            Event::Updated { id, state, .. } => self.update(id, state),
            Event::SetAside { id, .. } if self.live().any(|entry| entry.segment.id == id) => {
                self.entries.values_mut().for_each(|entry| entry.is_marked = true);
            }
            Event::SetAside { .. } => {}
        }
    }

    fn update(&mut self, id: Uuid, state: SegmentState) {
        use SegmentState::{CopyFinished, CopyStarted, DeletionFinished, DeletionStarted};
        let Some(key) = self.starts.get(&id).map(|start| (*start, id)) else { return };
        let Some(entry) = self.entries.get_mut(&key) else { return };
        match (entry.state, state) {
            (CopyStarted, CopyFinished) => {
                entry.was_complete = true;
                // Tiering was off meanwhile, or an unclean election has set the log back.
                self.deleted_end = self.deleted_end.min(entry.segment.start);
            }
            (CopyFinished, DeletionStarted) => {
                self.deleted_end = self.deleted_end.max(entry.segment.end);
            }
            (CopyStarted, DeletionStarted) => {}
            (DeletionStarted, DeletionFinished) => {
                self.entries.remove(&key);
                self.starts.remove(&id);
                return;
            }
            _ => return,
        }
        entry.state = state;
    }

    /// All segments, by their first offset.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &TableEntry> + Clone {
        self.entries.values()
    }

    /// The segments whose deletion has not started.
    pub fn live(&self) -> impl Iterator<Item = &TableEntry> {
        self.entries().filter(|entry| entry.state < SegmentState::DeletionStarted)
    }

    /// The segments that can be read, by their first offset.
    pub fn finished(&self) -> impl Iterator<Item = &Arc<RemoteSegment>> {
        let finished = self.entries().filter(|it| it.state == SegmentState::CopyFinished);
        finished.map(|entry| &entry.segment)
    }

    /// `None` before its first record, and after its last.
    pub fn state_of(&self, segment: &RemoteSegment) -> Option<SegmentState> {
        self.entries.get(&(segment.start, segment.id)).map(|entry| entry.state)
    }

    /// True if the deletion of a segment has started, and not finished.
    pub fn has_deletions(&self) -> bool {
        self.entries().any(|entry| entry.state == SegmentState::DeletionStarted)
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The offset up to which a leader has deleted finished segments.
    pub fn deleted_end(&self) -> Offset {
        self.deleted_end
    }
}
