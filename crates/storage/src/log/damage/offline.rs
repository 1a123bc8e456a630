//! Checks the log of a stopped node without opening it, which would recover it.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_system::sys::removal::Finding;
use ottla_types::{Offset, Timestamp};

use super::check::{Findings, SegmentCheck, Surroundings};
use super::gaps::KnownGaps;
use super::rebuild::RepairMarker;
use super::{Damage, DamageKind};
use crate::log::LogKind;
use crate::log::file_names::{FileKind, Phase, segment_file};
use crate::log::files::{Folder, OpenFiles};
use crate::log::loading::{group_files, missing_segments, segment_files};
use crate::log::segment::{Segment, SegmentFiles};
use crate::log::side_files::EpochFile;

/// What the checkpoints of its directory say about a log.
#[derive(Clone, Copy, Debug)]
pub struct Checkpointed {
    /// The recovery point.
    pub synced: Offset,
    /// The node has stopped cleanly.
    pub is_clean: bool,
    pub log_start: Offset,
    pub cleaned_to: Offset,
}

/// The result of a check.
#[derive(Debug, Default)]
pub struct OfflineReport {
    pub segments: usize,
    pub bytes: u64,
    /// Each names a file, and offsets if batches are damaged.
    pub findings: Vec<String>,
}

/// Checks the log in `dir`. With `discards`, damaged bytes are set aside, and the next start rebuilds
/// the indexes from the first finding on.
pub fn check_folder(
    files: &Arc<OpenFiles>,
    dir: &Path,
    known: Checkpointed,
    discards: bool,
) -> io::Result<OfflineReport> {
    let folder = Folder::new(files, dir.to_owned());
    let entries = files.disk().list(dir)?;
    let mut listed = segment_files(&entries);
    // The next start completes an interrupted compaction, whose originals may be gone already.
    let is_swapping = listed.keys().any(|file| file.phase == Phase::Swap);
    listed.retain(|file, _| file.phase == Phase::Live);
    let found: Vec<_> = group_files(listed).0.into_iter().filter(|(_, it)| it.0).collect();
    let epochs = EpochFile::load(&folder, true).map_or_default(|file| file.get().clone());
    let mut report = OfflineReport { segments: found.len(), ..OfflineReport::default() };
    let (mut gaps, mut is_marked) = (KnownGaps::read(&folder)?, false);
    let missing = missing_segments(&entries, LogKind::Partition);
    for (at, (base, (_, lens))) in found.iter().enumerate() {
        let end = found.get(at + 1).map(|(next, _)| *next);
        let around = Surroundings {
            end,
            is_active: end.is_none(),
            log_start: known.log_start,
            cleaned_to: if is_swapping {
                Offset(i64::MAX)
            } else {
                gaps.cleaned_to(known.cleaned_to)
            },
            gaps: gaps.clone(),
            epochs: epochs.clone(),
        };
        let open = || Segment::open(&folder, *base, lens, Timestamp::NONE);
        let mut findings = SegmentCheck::new(open(), around).run()?.clone();
        leave_to_recovery(&mut findings, lens, end, known);
        if end.is_none() && findings.end < known.synced && findings.damage.is_empty() {
            report.findings.push(Damage::gap(&open(), findings.end..known.synced).to_string());
        }
        let is_after = |it: &&Offset| base < *it && Some(**it) < end && end > Some(known.log_start);
        let missing: Vec<_> = missing.iter().filter(is_after).copied().collect();
        // Compaction explains other gaps, but leaves no indexes.
        if let Some((first, end)) = missing.first().zip(end).filter(|it| findings.end <= *it.0)
            && findings.damage.iter().all(|it| it.kind != DamageKind::Gap)
        {
            findings.damage.push(Damage::gap(&open(), *first..end));
        }
        let is_sound = findings.damage.is_empty() && findings.wrong_indexes.is_empty();
        let is_first = !is_marked && !is_sound;
        is_marked |= is_first;
        report.bytes += lens.log;
        report
            .findings
            .extend(findings.dispute.iter().chain(&findings.damage).map(Damage::to_string));
        let indexes = findings.wrong_indexes.iter().map(|kind| segment_file(*base, *kind));
        report.findings.extend(indexes.map(|name| format!("{name} does not match its segment")));
        if discards && is_first {
            RepairMarker::of_holes_from(*base).write(&folder)?;
        }
        for last in findings.damage.iter().filter(|it| discards && it.bytes.end == lens.log) {
            if end.is_some() {
                gaps.add(&folder, last.offsets.clone())?;
            }
        }
        for lost in missing.iter().filter(|_| discards) {
            folder.delete_derived(&segment_file(*lost, FileKind::OffsetIndex))?;
        }
        findings.damage.retain(|it| it.kind == DamageKind::Corrupt);
        if discards && !findings.damage.is_empty() {
            discard(&folder, open(), &findings.damage)?;
        }
    }
    Ok(report)
}

/// Drops what the next start mends anyway: it rebuilds indexes and epochs, and removes an interrupted write.
fn leave_to_recovery(
    findings: &mut Findings,
    lens: &SegmentFiles,
    end: Option<Offset>,
    known: Checkpointed,
) {
    let is_unsynced = !known.is_clean && end.is_none_or(|end| known.synced <= end);
    if is_unsynced || lens.time_index.is_none() {
        findings.wrong_indexes.clear();
        findings.dispute = None;
    }
    let is_torn_end = |it: &Damage| {
        let is_unsynced = !known.is_clean && known.synced <= it.offsets.start;
        is_unsynced && end.is_none() && it.bytes.end == lens.log
    };
    findings.damage.retain(|it| {
        !is_torn_end(it) && it.offsets.end.max(it.offsets.start + 1) > known.log_start
    });
}

/// Replaces a segment by one without its damaged bytes.
fn discard(folder: &Arc<Folder>, original: Segment, damage: &[Damage]) -> io::Result<()> {
    let mut copy = Segment::create_cleaned(folder, original.base(), Timestamp::NONE)?;
    let mut position = 0;
    let end = original.size()..original.size();
    for bytes in damage.iter().map(|damage| &damage.bytes).chain([&end]) {
        copy.append_from(&original, position..bytes.start)?;
        original.copy_aside(bytes.clone(), Finding::Damage)?;
        position = bytes.end;
    }
    copy.sync_batches()?;
    // Without them, Kafka rebuilds the indexes, too.
    for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
        folder.delete_derived(&segment_file(original.base(), kind))?;
    }
    // Windows does not replace an open file.
    drop(original);
    copy.rename(Phase::Live)?;
    folder.files.disk().sync_dir(&folder.path)
}
