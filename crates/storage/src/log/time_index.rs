//! `.timeindex`: a sparse index from timestamps to offsets.
//!
//! An entry has twelve bytes: the timestamp as i64, and an offset relative to the segment's base as
//! i32. It means that the timestamp is the largest one up to the batch that ends with this offset,
//! where it occurs first.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use ottla_system::sys::page_cache::OnMiss;
use ottla_types::{Offset, Timestamp};

use super::entry_file::{EntryFile, IndexEntry};
use super::file_names::FileKind;
use super::files::{FileSlot, Folder};

/// Bytes of an entry.
pub const ENTRY_LEN: u64 = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    timestamp: i64,
    relative: i32,
}

impl IndexEntry for Entry {
    const LEN: usize = ENTRY_LEN as usize;

    fn write(&self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.timestamp.to_be_bytes());
        into.extend_from_slice(&self.relative.to_be_bytes());
    }

    fn read(bytes: &[u8]) -> Self {
        let (timestamp, relative) = bytes.split_at_checked(8).unwrap_or_default();
        Self {
            timestamp: i64::from_be_bytes(timestamp.try_into().unwrap_or_default()),
            relative: i32::from_be_bytes(relative.try_into().unwrap_or_default()),
        }
    }
}

/// A timestamp and the last offset of the batch that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampOffset {
    /// The largest timestamp so far; -1 in an empty index.
    pub timestamp: Timestamp,
    /// Last offset of the first batch with it; the segment's base offset in an empty index.
    pub offset: Offset,
}

/// The time index of one segment.
#[derive(Debug)]
pub struct TimeIndex {
    base: Offset,
    entries: EntryFile<Entry>,
    /// The newest entry once it is known, since most appends only compare with it.
    newest: Option<TimestampOffset>,
}

impl TimeIndex {
    /// The index of the segment at `base`, its file `len` bytes long (0 when missing).
    pub fn new(folder: &Arc<Folder>, base: Offset, len: u64) -> Self {
        Self {
            base,
            entries: EntryFile::new(FileSlot::new(folder, base, FileKind::TimeIndex), len),
            newest: None,
        }
    }

    /// Number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Size of the entries in the file.
    pub fn stored_size(&self) -> u64 {
        self.entries.written() as u64 * ENTRY_LEN
    }

    /// The entries in the file.
    pub fn stored(&self) -> io::Result<VecDeque<TimestampOffset>> {
        Ok(self.entries.stored()?.into_iter().map(|entry| self.place(Some(entry))).collect())
    }

    /// The file.
    pub fn slot(&self) -> &FileSlot {
        self.entries.slot()
    }

    /// The last entry whose timestamp is not above `target`, or the start of the segment.
    pub fn lookup(&self, target: Timestamp, on_miss: OnMiss) -> io::Result<TimestampOffset> {
        let before = |entry: &Entry| entry.timestamp <= target.0;
        Ok(self.place(self.entries.search(before, on_miss)?.1))
    }

    /// The newest entry, or the segment's start.
    pub fn last(&self, on_miss: OnMiss) -> io::Result<TimestampOffset> {
        match self.newest {
            Some(newest) => Ok(newest),
            None => Ok(self.place(self.entries.last(on_miss)?)),
        }
    }

    fn place(&self, entry: Option<Entry>) -> TimestampOffset {
        let entry = entry.unwrap_or(Entry { timestamp: Timestamp::NONE.0, relative: 0 });
        let offset = self.base + i64::from(entry.relative);
        TimestampOffset { timestamp: Timestamp(entry.timestamp), offset }
    }

    /// After this, [`Self::maybe_append`] needs no file.
    pub fn load_newest(&mut self) -> io::Result<()> {
        if self.newest.is_none() {
            self.newest = Some(self.last(OnMiss::Wait)?);
        }
        Ok(())
    }

    /// Adds an entry if its timestamp is above that of the newest one.
    pub fn maybe_append(&mut self, entry: TimestampOffset) -> io::Result<()> {
        let newest = self.last(OnMiss::Wait)?;
        if entry.timestamp > newest.timestamp
            && let Ok(relative) = i32::try_from(entry.offset - self.base)
        {
            self.entries.push(Entry { timestamp: entry.timestamp.0, relative });
            self.newest = Some(entry);
        }
        Ok(())
    }

    /// Forgets the entries with an offset of `offset` or more.
    pub fn truncate_to(&mut self, offset: Offset) -> io::Result<()> {
        let relative = offset - self.base;
        let kept = |entry: &Entry| i64::from(entry.relative) < relative;
        let kept = self.entries.search(kept, OnMiss::Wait)?.0;
        self.entries.truncate(kept);
        self.newest = None;
        Ok(())
    }

    /// Forgets everything.
    pub fn clear(&mut self) {
        self.entries.truncate(0);
        self.newest = None;
    }

    /// Brings the file up to date, creating it when missing.
    pub fn write_out(&mut self) -> io::Result<()> {
        self.entries.write_out()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ottla_system::sys::memory_disk::MemoryDisk;

    use super::*;
    use crate::log::files::testing::folder;

    #[test]
    fn keeps_increasing_timestamps_and_finds_the_previous_one() {
        let disk = MemoryDisk::new();
        let mut index = TimeIndex::new(&folder(&disk), Offset(100), 0);
        let at = |timestamp, offset| TimestampOffset {
            timestamp: Timestamp(timestamp),
            offset: Offset(offset),
        };
        assert_eq!(index.last(OnMiss::Wait).unwrap(), at(-1, 100));
        for entry in [at(50, 105), at(50, 110), at(40, 112), at(60, 120)] {
            index.maybe_append(entry).unwrap();
        }
        assert_eq!(index.len(), 2);
        assert_eq!(index.lookup(Timestamp(49), OnMiss::Wait).unwrap(), at(-1, 100));
        assert_eq!(index.lookup(Timestamp(59), OnMiss::Wait).unwrap(), at(50, 105));
        assert_eq!(index.lookup(Timestamp(60), OnMiss::Wait).unwrap(), at(60, 120));
        index.truncate_to(Offset(120)).unwrap();
        assert_eq!(index.last(OnMiss::Wait).unwrap(), at(50, 105));
        index.write_out().unwrap();
        let bytes = disk.bytes(Path::new("/d/00000000000000000100.timeindex"));
        assert_eq!(bytes, [0, 0, 0, 0, 0, 0, 0, 50, 0, 0, 0, 5]);
    }
}
