//! Checks a segment against its checksums, and its indexes against its batches.
//!
//! [`Log::begin_check`] takes the job, [`SegmentCheck::step`] reads without the log's lock, and
//! [`Log::finish_check`] rebuilds wrong indexes and notes damage.

use std::collections::VecDeque;
use std::io;

use ottla_records::batch::{BatchHeader, BatchView, batches};
use ottla_system::sys::disk::is_transient;
use ottla_types::{Offset, ProducerId, SortedMap, Timestamp};

use super::abort_check::AbortCheck;
use super::epochs::{dispute, is_disputed};
use super::gaps::KnownGaps;
use super::walk::{PAGE, SegmentWalk, WalkedBatch};
use super::{Damage, DamageKind, Trust};
use crate::log::epochs::Epochs;
use crate::log::file_names::{FileKind, segment_file};
use crate::log::offset_index::OffsetPosition;
use crate::log::producer_files::read_snapshot;
use crate::log::segment::Segment;
use crate::log::time_index::TimestampOffset;
use crate::log::{Log, LogError, Ticket};

/// Calls its argument with a log, while holding the log's lock.
pub type WithLog<'w> = dyn Fn(&mut dyn FnMut(&mut Log)) + 'w;

/// What a check must know of a segment's log.
#[derive(Clone, Debug)]
pub struct Surroundings {
    /// The base offset of the next segment, or the end of the log if that is known.
    pub end: Option<Offset>,
    /// The segment is the last one.
    pub is_active: bool,
    pub log_start: Offset,
    /// Gaps before it come from compaction.
    pub cleaned_to: Offset,
    pub gaps: KnownGaps,
    pub epochs: Epochs,
}

/// The result of a check.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    pub damage: Vec<Damage>,
    /// The first batch with another leader epoch than the log has for it.
    pub dispute: Option<Damage>,
    /// The indexes that contradict the batches. Not determined where batches are damaged.
    pub wrong_indexes: Vec<FileKind>,
    /// The offset after the last sound batch.
    pub end: Offset,
    /// Records are missing within the segment, as after compaction.
    is_sparse: bool,
    largest: Option<TimestampOffset>,
}

/// The check of one segment.
#[derive(Debug)]
pub struct SegmentCheck {
    /// With file handles of its own.
    pub(super) segment: Segment,
    pub(super) around: Surroundings,
    /// `None` in a stopped node.
    ticket: Option<Ticket>,
    /// It reads from the disk itself, and leaves the page cache as it is.
    pub bypasses_cache: bool,
    reading: Option<Box<Reading>>,
    findings: Findings,
}

/// A check after its first step.
#[derive(Debug)]
struct Reading {
    walk: SegmentWalk,
    /// The entries that no batch has matched yet; `None` if an index is wrong.
    offsets: Option<VecDeque<OffsetPosition>>,
    times: Option<VecDeque<TimestampOffset>>,
    aborts: Option<AbortCheck>,
    /// The timestamp of the last entry of the time index that has matched.
    indexed: Timestamp,
    largest: TimestampOffset,
    next: Offset,
}

impl SegmentCheck {
    pub(super) fn new(segment: Segment, around: Surroundings) -> Self {
        let findings = Findings::default();
        Self { segment, around, ticket: None, bypasses_cache: false, reading: None, findings }
    }

    /// The base offset of the segment.
    pub fn base(&self) -> Offset {
        self.segment.base()
    }

    /// Reads about a megabyte, and returns the number of bytes; `None` when the check is complete.
    pub fn step(&mut self) -> io::Result<Option<u64>> {
        if self.findings.largest.is_some() {
            return Ok(None);
        }
        let mut reading = self.reading.take().map_or_else(|| self.begin(), Ok)?;
        let mut read = 0;
        while read < PAGE as u64 {
            let Some(batch) = reading.walk.next()? else {
                self.conclude(&reading);
                return Ok(Some(read));
            };
            let header = &batch.facts.header;
            let offsets = i64::from(header.record_count);
            self.findings.is_sparse |= header.next_offset() - reading.next != offsets;
            if self.findings.dispute.is_none() && is_disputed(&self.around.epochs, header) {
                self.findings.dispute = Some(dispute(self.base(), batch.position, header));
            }
            reading.see(&batch);
            read += header.total_len as u64;
        }
        self.reading = Some(reading);
        Ok(Some(read))
    }

    /// Does all steps, from the first one on.
    pub fn run(&mut self) -> io::Result<&Findings> {
        (self.reading, self.findings) = (None, Findings::default());
        while self.step()?.is_some() {}
        Ok(&self.findings)
    }

    fn begin(&self) -> io::Result<Box<Reading>> {
        let (segment, base) = (&self.segment, self.base());
        let mut walk = segment.walk(self.around.end)?;
        walk.bypasses_cache = self.bypasses_cache;
        let start = self.open_transactions()?.map(|open| (base, open));
        let aborts = unless_damaged(segment.aborted().entries())?;
        Ok(Box::new(Reading {
            walk,
            offsets: unless_damaged(segment.offset_entries())?,
            times: unless_damaged(segment.time_entries())?,
            aborts: aborts.map(|entries| AbortCheck::new(entries, start, self.around.log_start)),
            indexed: Timestamp::NONE,
            largest: TimestampOffset { timestamp: Timestamp::NONE, offset: base },
            next: base,
        }))
    }

    /// The transactions that were open at the start of the segment; `None` if that is unknown, or if
    /// compaction may have removed their markers.
    fn open_transactions(&self) -> io::Result<Option<SortedMap<ProducerId, Offset>>> {
        if self.base() < self.around.cleaned_to {
            return Ok(None);
        }
        let entries = unless_damaged(read_snapshot(self.segment.folder(), self.base()))?.flatten();
        let entries = entries.or_else(|| (self.base() == Offset::ZERO).then(Vec::new));
        Ok(entries.map(|entries| {
            entries.iter().filter_map(|it| Some((it.producer_id, it.transaction_start?))).collect()
        }))
    }

    fn conclude(&mut self, reading: &Reading) {
        let (base, findings) = (self.base(), &mut self.findings);
        (findings.largest, findings.end) = (Some(reading.largest), reading.next);
        findings.damage = reading.walk.damaged().to_vec();
        let is_whole = findings.damage.is_empty();
        let reached = findings.damage.last().map_or(base, |damage| damage.offsets.end);
        let reached = reached.max(reading.next);
        let Surroundings { end, is_active, log_start, cleaned_to, .. } = self.around;
        if let Some(end) = end.filter(|end| reached < *end) {
            let missing = self.around.gaps.unexplained(base, reached..end, log_start, cleaned_to);
            // The gaps of a copy of a compacted log are within its segments, too.
            match missing.filter(|_| !(is_active || findings.is_sparse && is_whole)) {
                Some(missing) => findings.damage.push(Damage::gap(&self.segment, missing)),
                None => findings.is_sparse = true,
            }
        }
        if !is_whole {
            return;
        }
        let has_largest = is_active || reading.indexed == reading.largest.timestamp;
        let right = [
            (FileKind::OffsetIndex, reading.offsets.as_ref().is_some_and(VecDeque::is_empty)),
            (
                FileKind::TimeIndex,
                reading.times.as_ref().is_some_and(|it| it.is_empty() && has_largest),
            ),
            (FileKind::TxnIndex, reading.aborts.as_ref().is_some_and(AbortCheck::is_right)),
        ];
        findings.wrong_indexes.extend(right.iter().filter(|it| !it.1).map(|it| it.0));
    }
}

impl Reading {
    fn see(&mut self, batch: &WalkedBatch) {
        let header = &batch.facts.header;
        let (first, last) = (header.base_offset, header.last_offset());
        if header.max_timestamp > self.largest.timestamp {
            self.largest = TimestampOffset { timestamp: header.max_timestamp, offset: last };
        }
        // Before Kafka 4.0, entries had the last offset of a whole append.
        if let Some(offsets) = &mut self.offsets {
            offsets.pop_front_if(|entry| entry.position == batch.position && entry.offset >= first);
        }
        let largest = self.largest.timestamp;
        if let Some(times) = &mut self.times
            && let Some(entry) = times.pop_front_if(|entry| entry.offset <= last)
        {
            self.indexed = entry.timestamp;
            self.times.take_if(|_| entry.timestamp != largest);
        }
        self.aborts.iter_mut().for_each(|aborts| aborts.see(&batch.facts));
        self.next = last + 1;
    }
}

/// The length of the first batches that have right checksums and leave no gap, if `fits` accepts them.
pub fn sound_prefix(bytes: &[u8], mut fits: impl FnMut(&BatchView<'_>) -> bool) -> usize {
    let mut next = None;
    let sound = batches(bytes).map_while(Result::ok).take_while(|batch| {
        let expected = next.replace(batch.header().next_offset());
        let follows = expected.is_none_or(|it| it == batch.header().base_offset);
        follows && batch.check_crc().is_ok() && fits(batch)
    });
    sound.map(|batch| batch.bytes().len()).sum()
}

/// True if a read from `from` has returned only such batches, with right epochs.
pub fn are_sound(bytes: &[u8], from: Offset, epochs: &Epochs) -> bool {
    let has_epoch =
        |it: &BatchHeader| epochs.epoch_for_offset(it.last_offset()) == Some(it.leader_epoch);
    BatchHeader::parse(bytes).is_ok_and(|it| (it.base_offset..it.next_offset()).contains(&from))
        && sound_prefix(bytes, |batch| has_epoch(batch.header())) == bytes.len()
}

/// `None` if a file is missing, too short, or has invalid contents.
pub(in crate::log) fn unless_damaged<T>(read: io::Result<T>) -> io::Result<Option<T>> {
    use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
    match read {
        Err(error) if matches!(error.kind(), InvalidData | NotFound | UnexpectedEof) => Ok(None),
        other => other.map(Some),
    }
}

impl Log {
    /// The check of the first segment at or after `base`; `None` if there is none.
    pub fn begin_check(&self, base: Offset) -> Option<SegmentCheck> {
        self.check_online().ok()?;
        let (segment, end) = self.segments_from(base).find(|(it, _)| it.base() >= base)?;
        let around = Surroundings {
            end: Some(end),
            is_active: segment.base() == self.active.base(),
            log_start: self.log_start,
            cleaned_to: self.compacted_before(),
            gaps: self.gaps.clone(),
            epochs: self.epochs().clone(),
        };
        let view = segment.stored_view(&self.folder, self.clock.wall());
        Some(SegmentCheck {
            ticket: Some(self.ticket([segment])),
            ..SegmentCheck::new(view, around)
        })
    }

    /// True if the files of a check have not been replaced or truncated since it began.
    pub fn is_current(&self, check: &SegmentCheck) -> bool {
        check.ticket.as_ref().is_some_and(|ticket| self.honours(ticket))
    }

    /// Logs that a check has failed, unless the segment has changed.
    pub fn note_unreadable(&self, check: &SegmentCheck, error: &io::Error) {
        if self.is_current(check) && !is_transient(error) {
            let file = segment_file(check.base(), FileKind::Log);
            self.health
                .note_damage(&self.folder.path, format_args!("{file} cannot be read: {error}"));
        }
    }

    /// Applies a complete check, unless the segment has changed.
    pub fn finish_check(&mut self, check: &SegmentCheck) -> Result<(), LogError> {
        let (base, mut findings) = (check.base(), check.findings.clone());
        let is_current = self.is_current(check);
        let Some(segment) = self.segment_mut(base).filter(|_| is_current) else { return Ok(()) };
        let is_sparse = segment.trust() == Trust::Sparse;
        findings.damage.retain(|damage| damage.kind != DamageKind::Gap || !is_sparse);
        let trust = if is_sparse || findings.is_sparse { Trust::Sparse } else { Trust::Dense };
        segment.checked(trust, findings.largest);
        self.add_damage(base, findings.damage);
        if findings.dispute.is_some() {
            self.examine_epochs(base)?;
        }
        if findings.wrong_indexes.is_empty() {
            return Ok(());
        }
        for kind in findings.wrong_indexes {
            let index = segment_file(base, kind);
            let text = format_args!("{index} does not match its segment, and is rebuilt");
            self.health.note_damage(&self.folder.path, text);
        }
        self.rebuild_indexes(base, base).map_err(|error| self.broken(error))
    }
}

/// Checks the segment at `base` now, if `is_due` says so. Waits for the disk, without the lock.
pub fn check_segment(
    with_log: &WithLog<'_>,
    base: Offset,
    is_due: impl Fn(&Segment) -> bool,
) -> Result<(), LogError> {
    let mut check = None;
    with_log(&mut |log| {
        check = log.segment(base).filter(|it| is_due(it)).and_then(|_| log.begin_check(base))
    });
    let Some(mut check) = check else { return Ok(()) };
    let (mut failure, mut outcome) = (check.run().err(), Ok(()));
    with_log(&mut |log| match failure.take() {
        Some(error) if log.is_current(&check) => outcome = Err(log.explain(error)),
        _ => outcome = log.finish_check(&check),
    });
    outcome
}
