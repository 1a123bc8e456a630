//! Reads the metadata log without opening it, which would repair and rewrite its files.

use std::io;
use std::path::Path;

use ottla_records::batch::{BatchError, BatchView};
use ottla_storage::log::file_names::{
    FileKind, METADATA_LOG, MetadataSnapshot, Phase, SegmentFile, SnapshotPhase,
};
use ottla_system::sys::disk::{Disk, DiskFile, Open};
use ottla_types::{Offset, Sort as _};

use super::MAX_BATCH_BYTES;
use super::metadata_log::{Loaded, OpenError, READ_BYTES, replay_batch};
use super::snapshot_file::read_snapshot;
use super::snapshots::SnapshotId;

/// Passes the values of the newest snapshot and of all later records, committed or not, to `sink`.
/// Changes no file.
///
/// # Errors
/// At the first thing that cannot be read, which can be the incomplete end that a crash has left.
pub fn read_stored(
    disk: &dyn Disk,
    directory: &Path,
    sink: &mut dyn FnMut(&[u8]),
) -> Result<(), OpenError> {
    let dir = directory.join(METADATA_LOG);
    let failed = |source| OpenError::Disk { path: dir.clone(), source };
    let entries = disk.list(&dir).map_err(failed)?;
    let snapshots = entries.iter().filter_map(|entry| MetadataSnapshot::parse(&entry.name));
    let snapshots = snapshots.filter(|snapshot| snapshot.phase == SnapshotPhase::Live);
    let newest =
        snapshots.map(|it| SnapshotId { end_offset: it.end_offset, epoch: it.epoch }).max();
    let mut from = Offset::ZERO;
    if let Some(id) = newest.filter(|id| *id != SnapshotId::BOOTSTRAP) {
        read_snapshot(disk, &dir.join(id.file_name()), |value| {
            sink(value);
            Ok::<_, OpenError>(())
        })?;
        from = id.end_offset;
    }
    let files = entries.iter().filter_map(|entry| SegmentFile::parse(&entry.name));
    let mut segments: Vec<_> =
        files.filter(|file| (file.kind, file.phase) == (FileKind::Log, Phase::Live)).collect();
    segments.order();
    let first = segments.partition_point(|segment| segment.offset <= from).saturating_sub(1);
    for segment in segments.iter().skip(first) {
        let file = disk.open(&dir.join(segment.name()), Open::Read).map_err(failed)?;
        read_segment(&*file, from, &failed, sink)?;
    }
    Ok(())
}

fn read_segment(
    file: &dyn DiskFile,
    from: Offset,
    failed: &dyn Fn(io::Error) -> OpenError,
    sink: &mut dyn FnMut(&[u8]),
) -> Result<(), OpenError> {
    let (mut position, mut wanted, mut offset) = (0, READ_BYTES, from);
    loop {
        let bytes = file.read_to_end_at(position, wanted).map_err(failed)?;
        let (mut rest, is_last) = (bytes.as_slice(), bytes.len() < wanted);
        wanted = READ_BYTES;
        while !rest.is_empty() {
            let batch = match BatchView::parse(rest) {
                Err(BatchError::Truncated { needed, .. })
                    if !is_last && needed <= 2 * MAX_BATCH_BYTES =>
                {
                    wanted = needed.max(READ_BYTES);
                    break;
                }
                parsed => parsed.map_err(|error| OpenError::Batch { offset, error })?,
            };
            offset = batch.header().last_offset();
            if offset >= from {
                batch.check_crc().map_err(|error| OpenError::Batch { offset, error })?;
                replay_batch(&batch, &mut |loaded| {
                    if let Loaded::Record { value, .. } = loaded {
                        sink(value);
                    }
                    Ok(())
                })?;
            }
            let len = batch.header().total_len;
            rest = rest.get(len..).unwrap_or_default();
            position += u64::try_from(len).unwrap_or(u64::MAX);
        }
        if is_last {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use bytes::Bytes;
    use ottla_storage::log::file_names::segment_file;
    use ottla_system::sys::memory_disk::MemoryDisk;
    use ottla_types::{LeaderEpoch, Timestamp};

    use super::super::control::data_batch;
    use super::super::snapshot_file::SnapshotWriter;
    use super::*;

    #[test]
    fn the_snapshot_and_later_records_are_read_up_to_an_incomplete_batch() {
        let (disk, directory) = (MemoryDisk::new().shared(), Path::new("/data"));
        let (dir, epoch, now) = (directory.join(METADATA_LOG), LeaderEpoch(1), Timestamp(0));
        disk.create_dir_all(&dir).unwrap();
        let id = SnapshotId { end_offset: Offset(2), epoch };
        let mut snapshot = SnapshotWriter::create(&disk, &dir, id, (now, now), (0, None)).unwrap();
        snapshot.append(Bytes::from(vec![0; 7])).unwrap();
        snapshot.finish().unwrap();
        let long = 3 * READ_BYTES / 2;
        let segments: [(i64, &[usize]); 3] = [(0, &[1]), (1, &[2, 3, long, long, 4]), (6, &[5, 6])];
        for (base, lengths) in segments {
            let batch = |(offset, len): (i64, &usize)| {
                data_batch(Offset(offset), epoch, now, &[vec![0; *len].into()]).unwrap()
            };
            let mut bytes = (base..).zip(lengths).map(batch).collect::<Vec<_>>().concat();
            bytes.truncate(bytes.len() - usize::from(base == 6));
            let path = dir.join(segment_file(Offset(base), FileKind::Log));
            disk.open(&path, Open::Create).unwrap().write_at(&bytes, 0).unwrap();
        }
        let mut lengths = Vec::new();
        let read = read_stored(&*disk, directory, &mut |value| lengths.push(value.len()));
        assert_matches!(read, Err(OpenError::Batch { .. }), "{read:?}");
        assert_eq!(lengths, [7, 3, long, long, 4, 5]);
    }
}
