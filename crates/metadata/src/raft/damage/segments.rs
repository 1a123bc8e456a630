//! Finds the gaps in the segments of the metadata log.
//!
//! Checksums cover neither the base offset of a batch nor its epoch. But this log is never compacted,
//! so each batch begins where the previous one ends, and its epoch changes exactly with a record of
//! a new leader. Only older releases of Kafka have an exception: see [`late_leader_change`].

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_records::batch::{BatchHeader, BatchView, batches};
use ottla_storage::log::damage::walk::{SegmentWalk, WalkedBatch};
use ottla_storage::log::epochs::Epochs;
use ottla_storage::log::file_names::{FileKind, LEADER_EPOCH_CHECKPOINT, segment_file};
use ottla_system::sys::disk::{Disk, DiskFile, Entry, Open};
use ottla_types::{BrokerId, LeaderEpoch, Offset};

use super::{read_text, tear};
use crate::raft::VoterSet;
use crate::raft::control::Control;
use crate::raft::sync_mark::live_files;

/// How far a [`late_leader_change`] is looked for: what a controller writes in a moment.
const LATE_WITHIN_BYTES: usize = 8 << 20;

/// A byte of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// The base offset of its segment.
    pub(super) segment: Offset,
    pub(super) position: u64,
}

/// Offsets without sound batches.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gap {
    /// Where the sound batches before it end.
    pub(super) place: Place,
    pub(super) from: Offset,
    /// Where the log goes on, if it does.
    pub(super) to: Option<Offset>,
    problem: &'static str,
    /// A power failure explains it.
    pub(super) is_tear: bool,
}

impl Gap {
    pub(super) fn describe(&self, dir: &Path) -> String {
        let Self { place: Place { segment, position }, from, problem, .. } = *self;
        let offsets = match self.to.filter(|to| *to > from) {
            Some(to) => format!("offsets {from} to {}", to + -1),
            None => format!("offsets from {from} on"),
        };
        format!("{}: at byte {position}, {offsets}: {problem}", dir.join(name(segment)).display())
    }
}

/// The last sound batch.
#[derive(Clone, Copy, Debug)]
struct Previous {
    place: Place,
    base_offset: Offset,
    epoch: LeaderEpoch,
    /// No other batch confirms its epoch.
    is_alone: bool,
}

/// What all segments contain.
#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) gaps: Vec<Gap>,
    /// The offset after the last sound batch.
    pub(super) end: Offset,
    /// The place and base offset of the batch with the first record after the snapshot.
    pub(super) after_snapshot: Option<(Place, Offset)>,
    /// The newest voters after the snapshot.
    pub(super) voters: Option<VoterSet>,
    pub(super) last_leader: Option<(LeaderEpoch, BrokerId)>,
    /// Not all batches are control batches.
    pub(super) has_metadata: bool,
    /// `None` at the start and after a gap.
    previous: Option<Previous>,
    /// The contents of `leader-epoch-checkpoint`.
    epochs: Epochs,
    /// The result of [`late_leader_change`] for the current epoch.
    late: Option<Offset>,
    snapshot_end: Offset,
    synced: Offset,
}

impl Survey {
    /// Reads the segments, which must continue a snapshot, and were synced up to `synced`.
    pub(super) fn of(
        disk: &dyn Disk,
        dir: &Path,
        entries: &[Entry],
        snapshot_end: Offset,
        synced: Offset,
    ) -> io::Result<Self> {
        let bases = live_files(entries, FileKind::Log);
        let epochs = read_text(disk, &dir.join(LEADER_EPOCH_CHECKPOINT))?;
        let epochs = epochs.and_then(|text| Epochs::decode(&text).ok()).unwrap_or_default();
        let end = bases.first().map_or(snapshot_end, |first| snapshot_end.min(*first));
        let mut this = Self { end, epochs, snapshot_end, synced, ..Self::default() };
        let mut before = None;
        for segment in bases {
            if segment != this.end {
                // A segment is not synced before the next one begins.
                let is_tear = before.is_some() && segment > this.end;
                let place = before.unwrap_or(Place { segment, position: 0 });
                this.open_gap(place, "no segment or snapshot has them", is_tear);
            }
            this.close_gap(segment);
            let file = disk.open(&dir.join(name(segment)), Open::Read)?;
            before = Some(this.read_segment(&file, segment)?);
        }
        this.compare_lone_epoch();
        Ok(this)
    }

    /// The epoch of the last batch, if damage cannot have changed it.
    pub(super) fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.previous
            .filter(|it| !it.is_alone || self.gaps.is_empty())
            .map(|previous| previous.epoch)
    }

    /// Returns the end of the file.
    fn read_segment(&mut self, file: &Arc<dyn DiskFile>, segment: Offset) -> io::Result<Place> {
        let size = file.len()?;
        let mut walk = SegmentWalk::new(Arc::clone(file), size, segment, None);
        let mut end = Place { segment, position: 0 };
        while let Some(batch) = walk.next()? {
            let (header, start) =
                (&batch.facts.header, Place { segment, position: batch.position });
            if start > end {
                self.unsound(&**file, end, start.position)?;
            }
            end.position = start.position + header.total_len as u64;
            if header.base_offset == self.end || (self.is_in_gap() && header.base_offset > self.end)
            {
                if begins_with_data(self.previous.map(|it| it.epoch), header) {
                    let rest = file.read_to_end_at(batch.position, LATE_WITHIN_BYTES)?;
                    self.late = late_leader_change(&rest);
                }
                self.add(start, header, read_controls(&**file, &batch)?);
            } else {
                self.unsound(&**file, start, end.position)?;
            }
        }
        if end.position < size {
            self.unsound(&**file, end, size)?;
        }
        Ok(Place { segment, position: size })
    }

    fn unsound(&mut self, file: &dyn DiskFile, place: Place, until: u64) -> io::Result<()> {
        if !self.is_in_gap() {
            let is_tear = tear::explains(file, place.position..until, self.end)?;
            self.open_gap(place, "a batch has a wrong checksum or header", is_tear);
        }
        Ok(())
    }

    /// Adds a batch with a sound checksum and offset.
    fn add(&mut self, place: Place, header: &BatchHeader, controls: Vec<Control>) {
        let (base_offset, epoch) = (header.base_offset, header.leader_epoch);
        let is_wrong = |it: &Previous| !may_follow(it.epoch, header, &controls, self.late);
        if let Some(previous) = self.previous.filter(is_wrong) {
            if previous.is_alone {
                self.end = previous.base_offset;
            }
            let place = if previous.is_alone { previous.place } else { place };
            return self.open_gap(place, "a leader epoch is wrong", false);
        }
        let is_alone = self.previous.is_none_or(|previous| previous.epoch != epoch);
        if is_alone {
            self.compare_lone_epoch();
        }
        self.close_gap(base_offset);
        self.previous = Some(Previous { place, base_offset, epoch, is_alone });
        self.end = header.next_offset();
        self.has_metadata |= !header.attributes.is_control();
        if (base_offset..self.end).contains(&self.snapshot_end) {
            self.after_snapshot = Some((place, base_offset));
        }
        for control in controls {
            match control {
                Control::LeaderChange(leader, _) => self.last_leader = Some((epoch, leader)),
                Control::Voters(voters) if self.end > self.snapshot_end => {
                    self.voters = Some(voters);
                }
                _ => {}
            }
        }
    }

    /// Only `leader-epoch-checkpoint`, which is synced with the records, can confirm an epoch that
    /// has ended after one batch.
    fn compare_lone_epoch(&mut self) {
        let Some(lone) = self.previous.filter(|it| it.is_alone && it.base_offset < self.synced)
        else {
            return;
        };
        let entry = self.epochs.entries().iter().find(|it| it.start_offset == lone.base_offset);
        if entry.is_some_and(|entry| entry.epoch != lone.epoch) {
            self.end = lone.base_offset;
            self.open_gap(lone.place, "the epoch differs from leader-epoch-checkpoint", false);
        }
    }

    fn is_in_gap(&self) -> bool {
        self.gaps.last().is_some_and(|gap| gap.to.is_none())
    }

    fn open_gap(&mut self, place: Place, problem: &'static str, looks_torn: bool) {
        if !self.is_in_gap() {
            let is_tear = looks_torn && self.end >= self.synced;
            self.gaps.push(Gap { place, from: self.end, to: None, problem, is_tear });
            self.previous = None;
        }
    }

    fn close_gap(&mut self, offset: Offset) {
        if let Some(gap) = self.gaps.last_mut() {
            gap.to.get_or_insert(offset);
        }
        self.end = offset;
    }
}

/// True if a batch with these control records can follow one of the epoch `previous`. `late` is the
/// latest result of [`late_leader_change`].
pub(super) fn may_follow(
    previous: LeaderEpoch,
    header: &BatchHeader,
    controls: &[Control],
    late: Option<Offset>,
) -> bool {
    let (epoch, offset) = (header.leader_epoch, Some(header.base_offset));
    match controls.first() {
        Some(Control::LeaderChange(..)) => epoch > previous || epoch == previous && late == offset,
        _ => epoch == previous || epoch > previous && late > offset,
    }
}

/// True for data that seem to be the first batch of an epoch.
pub(super) fn begins_with_data(previous: Option<LeaderEpoch>, header: &BatchHeader) -> bool {
    !header.attributes.is_control()
        && previous.map_or(header.base_offset == Offset::ZERO, |it| it < header.leader_epoch)
}

/// The offset of the leader's record, if it has been overtaken by the first of these batches. Kafka 3.5
/// lets its controller write while the leader still prepares that record.
///
/// Damage that raises the epoch of a former leader's last batch looks alike. But that batch is older
/// than the record, and checksums cover the times.
pub(super) fn late_leader_change(bytes: &[u8]) -> Option<Offset> {
    let mut all = batches(bytes).map_while(Result::ok);
    let first = *all.next()?.header();
    let mut of_epoch = all.take_while(|it| it.header().leader_epoch == first.leader_epoch);
    let control = of_epoch.find(|it| it.header().attributes.is_control())?;
    let is_late = matches!(controls(&control).first(), Some(Control::LeaderChange(..)))
        && control.header().max_timestamp < first.max_timestamp;
    is_late.then_some(control.header().base_offset)
}

/// The control records of a batch.
pub(super) fn controls(batch: &BatchView<'_>) -> Vec<Control> {
    let is_control = batch.header().attributes.is_control();
    let records = is_control.then(|| batch.records().ok()).flatten().into_iter().flatten();
    records.map_while(|record| Control::read(&record.ok()?).ok()).collect()
}

/// The name of a segment's file.
pub(super) fn name(segment: Offset) -> String {
    segment_file(segment, FileKind::Log)
}

/// The control records of a batch in a file.
fn read_controls(file: &dyn DiskFile, batch: &WalkedBatch) -> io::Result<Vec<Control>> {
    let header = &batch.facts.header;
    if !header.attributes.is_control() {
        return Ok(Vec::new());
    }
    let bytes = file.read_to_end_at(batch.position, header.total_len)?;
    Ok(BatchView::parse(&bytes).map_or_default(|batch| controls(&batch)))
}
