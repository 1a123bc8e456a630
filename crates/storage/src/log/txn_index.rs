//! `.txnindex`: the aborted transactions of a segment.
//!
//! ```text
//! i16 version 0 | i64 producer id | i64 first offset | i64 last offset | i64 last stable offset
//! ```
//! The last offset is that of the abort marker, and increases. The last stable offset is the one
//! after the transaction: a search for transactions below some offset can stop at an entry whose
//! last stable offset is not lower. The file exists only for segments with an aborted transaction.

use std::io;
use std::sync::Arc;

use ottla_system::sys::disk::DiskFile;
use ottla_system::sys::page_cache::OnMiss;
use ottla_system::sys::removal::Order;
use ottla_types::{Offset, ProducerId, Sort as _};

use super::file_names::FileKind;
use super::files::{FileSlot, Folder};

/// Length of an entry.
pub const ENTRY_LEN: usize = 34;
/// Number of entries per read.
const PAGE: usize = 120;

/// An aborted transaction in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// Its producer.
    pub producer_id: ProducerId,
    /// Offset of its first record.
    pub first_offset: Offset,
    /// Offset of its abort marker.
    pub last_offset: Offset,
    /// The last stable offset after the marker.
    pub last_stable_offset: Offset,
}

impl AbortedTransaction {
    /// No transaction that ends later begins before it. The field can be higher, which no check can
    /// tell from damage.
    pub fn stable_offset(&self) -> Offset {
        self.last_stable_offset.min(self.last_offset + 1)
    }

    fn write(&self) -> [u8; ENTRY_LEN] {
        let mut bytes = [0; ENTRY_LEN];
        let fields = [self.producer_id.0, self.first_offset.0, self.last_offset.0];
        let fields = fields.into_iter().chain([self.last_stable_offset.0]);
        let (_, into) = bytes.as_mut_slice().split_at_mut(2);
        for (into, field) in into.as_chunks_mut().0.iter_mut().zip(fields) {
            *into = field.to_be_bytes();
        }
        bytes
    }

    /// Parses an entry.
    pub fn read(bytes: &[u8]) -> io::Result<Self> {
        let (version, rest) = bytes.split_at_checked(2).unwrap_or_default();
        if version != [0, 0] {
            return Err(damaged("unknown version of an entry"));
        }
        let mut fields = rest.as_chunks().0.iter().copied().map(i64::from_be_bytes);
        let mut next = || fields.next().ok_or_else(|| damaged("entry is cut off"));
        Ok(Self {
            producer_id: ProducerId(next()?),
            first_offset: Offset(next()?),
            last_offset: Offset(next()?),
            last_stable_offset: Offset(next()?),
        })
    }
}

/// The aborted transactions of a read, which can have as many of them as it has batches.
#[derive(Debug)]
pub struct AbortedSet(Vec<AbortedTransaction>);

impl AbortedSet {
    /// Takes them in any order.
    pub fn new(mut all: Vec<AbortedTransaction>) -> Self {
        all.order_by_key(|it| (it.producer_id, it.last_offset));
        Self(all)
    }

    /// True if the offset is in an aborted transaction of the producer, or is its marker.
    pub fn contains(&self, producer: ProducerId, offset: Offset) -> bool {
        // The transactions of one producer do not overlap.
        let next =
            self.0.partition_point(|it| (it.producer_id, it.last_offset) < (producer, offset));
        self.0.get(next).is_some_and(|it| it.producer_id == producer && it.first_offset <= offset)
    }
}

fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("transaction index: {what}"))
}

/// The transaction index of one segment.
#[derive(Debug)]
pub struct TransactionIndex {
    slot: FileSlot,
    base: Offset,
    /// Size of the complete entries in the file.
    len: u64,
    /// Entries were removed, which a power failure would bring back without a sync.
    was_cut: bool,
}

impl TransactionIndex {
    /// The index of the segment at `base`, its file `len` bytes long (0 when missing).
    pub fn new(folder: &Arc<Folder>, base: Offset, len: u64) -> Self {
        Self { slot: FileSlot::new(folder, base, FileKind::TxnIndex), base, len, was_cut: false }
    }

    /// The file.
    pub fn slot(&self) -> &FileSlot {
        &self.slot
    }

    /// True without entries.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Its size in bytes.
    pub fn size(&self) -> u64 {
        self.len
    }

    /// `InvalidData` if an entry is incomplete or has an offset before `base`.
    pub fn check(&self, base: Offset) -> io::Result<()> {
        if !self.len.is_multiple_of(ENTRY_LEN as u64) {
            return Err(damaged("an entry is cut off"));
        }
        let mut sound = true;
        self.walk(0, OnMiss::Wait, |_, entry| {
            sound &= entry.last_offset >= base;
            sound
        })?;
        if sound { Ok(()) } else { Err(damaged("an entry lies before the segment")) }
    }

    /// All entries.
    pub fn entries(&self) -> io::Result<Vec<AbortedTransaction>> {
        let mut entries = Vec::new();
        self.walk(0, OnMiss::Wait, |_, entry| {
            entries.push(*entry);
            true
        })?;
        Ok(entries)
    }

    /// Adds an entry at the end.
    pub fn append(&mut self, entry: &AbortedTransaction) -> io::Result<()> {
        let file = self.slot.created()?;
        if let Err(error) = file.write_at(&entry.write(), self.len) {
            let _ = file.resize(self.len, Order::Derived);
            return Err(error);
        }
        self.len += ENTRY_LEN as u64;
        Ok(())
    }

    /// Collects the transactions with records from `from` up to below `upper`; true if later
    /// segments have no more.
    pub fn collect(
        &self,
        from: Offset,
        upper: Offset,
        on_miss: OnMiss,
        into: &mut Vec<AbortedTransaction>,
    ) -> io::Result<bool> {
        let mut complete = false;
        self.walk(self.start_for(from, on_miss)?, on_miss, |_, entry| {
            if entry.last_offset >= from && entry.first_offset < upper {
                into.push(*entry);
            }
            complete = entry.stable_offset() >= upper;
            !complete
        })?;
        Ok(complete)
    }

    /// A position at most a page before the first entry that ends at `from` or later.
    fn start_for(&self, from: Offset, on_miss: OnMiss) -> io::Result<u64> {
        let (mut low, mut high) = (0, self.len / ENTRY_LEN as u64);
        while from > self.base && high - low > PAGE as u64 {
            let middle = low + (high - low) / 2;
            let mut bytes = [0; ENTRY_LEN];
            on_miss.read_exact_at(&self.slot.existing()?, &mut bytes, middle * ENTRY_LEN as u64)?;
            // An entry before the segment is damaged, and must not hide those before it.
            if (self.base + 1..from).contains(&AbortedTransaction::read(&bytes)?.last_offset) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low * ENTRY_LEN as u64)
    }

    /// Removes the first entry that ends at `offset` or later, and all after it.
    pub fn truncate_to(&mut self, offset: Offset) -> io::Result<()> {
        let mut kept = self.len;
        self.walk(0, OnMiss::Wait, |position, entry| {
            let before = entry.last_offset < offset;
            if !before {
                kept = position;
            }
            before
        })?;
        self.cut(kept)
    }

    /// Removes all entries.
    pub fn clear(&mut self) -> io::Result<()> {
        self.cut(0)
    }

    fn cut(&mut self, len: u64) -> io::Result<()> {
        if len < self.len {
            self.slot.existing()?.resize(len, Order::Derived)?;
            (self.len, self.was_cut) = (len, true);
        }
        Ok(())
    }

    /// The file to sync; `None` if it has never had entries.
    pub fn file(&self) -> io::Result<Option<Arc<dyn DiskFile>>> {
        if self.len == 0 && !self.was_cut { Ok(None) } else { self.slot.existing().map(Some) }
    }

    /// Passes the entries from `position` on, each with its own, to `more`, until it returns false.
    fn walk(
        &self,
        mut position: u64,
        on_miss: OnMiss,
        mut more: impl FnMut(u64, &AbortedTransaction) -> bool,
    ) -> io::Result<()> {
        if self.len == 0 {
            return Ok(());
        }
        let file = self.slot.existing()?;
        let mut page = [0; PAGE * ENTRY_LEN];
        while position < self.len {
            let wanted = usize::try_from(self.len - position).unwrap_or(usize::MAX).min(page.len());
            let bytes = page.get_mut(..wanted).unwrap_or_default();
            on_miss.read_exact_at(&file, bytes, position)?;
            for entry in bytes.as_chunks::<ENTRY_LEN>().0 {
                if !more(position, &AbortedTransaction::read(entry)?) {
                    return Ok(());
                }
                position += ENTRY_LEN as u64;
            }
            if wanted < ENTRY_LEN {
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ottla_system::sys::disk::{Disk as _, Open};
    use ottla_system::sys::memory_disk::MemoryDisk;

    use super::*;
    use crate::log::files::testing::folder;

    fn aborted(producer: i64, first: i64, last: i64, stable: i64) -> AbortedTransaction {
        AbortedTransaction {
            producer_id: ProducerId(producer),
            first_offset: Offset(first),
            last_offset: Offset(last),
            last_stable_offset: Offset(stable),
        }
    }

    #[test]
    fn collects_overlapping_transactions() {
        let disk = MemoryDisk::new();
        let mut index = TransactionIndex::new(&folder(&disk), Offset(0), 0);
        let entries = [aborted(1, 0, 10, 11), aborted(2, 5, 20, 21), aborted(3, 30, 40, 41)];
        entries.iter().for_each(|entry| index.append(entry).unwrap());
        let collect = |index: &TransactionIndex, from, upper| {
            let mut found = Vec::new();
            let complete =
                index.collect(Offset(from), Offset(upper), OnMiss::Wait, &mut found).unwrap();
            (found, complete)
        };
        assert_eq!(collect(&index, 0, 100), (entries.to_vec(), false));
        assert_eq!(collect(&index, 11, 21), (vec![entries[1]], true));
        assert_eq!(collect(&index, 21, 30), (vec![], true));
        index.check(Offset(0)).unwrap();
        assert!(index.check(Offset(11)).is_err());
        index.truncate_to(Offset(20)).unwrap();
        assert_eq!(collect(&index, 0, 100).0, entries[..1]);
        let bytes = disk.bytes(Path::new("/d/00000000000000000000.txnindex"));
        assert_eq!(bytes.len(), ENTRY_LEN);
        assert_eq!(bytes[..10], [0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
    }

    #[test]
    fn a_search_skips_all_but_a_page_of_the_earlier_entries() {
        let mut index = TransactionIndex::new(&folder(&MemoryDisk::new()), Offset(0), 0);
        let entries =
            Vec::from_iter((0..1000).map(|n| aborted(n % 3, 2 * n, 2 * n + 1, 2 * n + 2)));
        entries.iter().for_each(|entry| index.append(entry).unwrap());
        let set = AbortedSet::new(entries.clone());
        for (number, entry) in entries.iter().enumerate() {
            for from in [entry.first_offset, entry.last_offset] {
                let skipped = index.start_for(from, OnMiss::Wait).unwrap() as usize / ENTRY_LEN;
                assert!(number - skipped <= PAGE);
                let mut found = Vec::new();
                index.collect(from, from + 1, OnMiss::Wait, &mut found).unwrap();
                assert_eq!(found, [*entry]);
                assert!(set.contains(entry.producer_id, from));
                assert!(!set.contains(entry.producer_id, from + 2));
            }
        }
    }

    #[test]
    fn incomplete_and_unknown_entries_are_damage() {
        let disk = MemoryDisk::new();
        let folder = folder(&disk);
        let index = TransactionIndex::new(&folder, Offset(0), 33);
        assert_eq!(index.check(Offset(0)).unwrap_err().kind(), io::ErrorKind::InvalidData);
        let path = Path::new("/d/00000000000000000001.txnindex");
        disk.open(path, Open::Create).unwrap();
        disk.tamper(path, |bytes| *bytes = vec![1; 34]);
        let index = TransactionIndex::new(&folder, Offset(1), 34);
        assert_eq!(index.check(Offset(0)).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
