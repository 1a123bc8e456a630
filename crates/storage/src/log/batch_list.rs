//! Lists the batches in a range of a file, for readers that choose among them by offset.

use std::io;

use ottla_records::batch::MAGIC_V2;
use ottla_system::sys::page_cache::OnMiss;
use ottla_types::{Offset, ProducerId};

use super::FileSlice;
use super::scan::HeaderScan;

/// The offsets and bytes of a batch.
#[derive(Clone, Copy, Debug)]
pub struct ListedBatch {
    /// None of its records has a lower offset.
    pub first_offset: Offset,
    /// Its last offset.
    pub last_offset: Offset,
    /// Its start in the file.
    pub position: u64,
    /// Its size.
    pub len: usize,
    /// The producer, if these are records of a transaction.
    pub transactional: Option<ProducerId>,
    /// It has no records for applications: a control batch, or one that compaction has emptied.
    pub is_empty: bool,
}

impl FileSlice {
    /// The first batches of a slice that was found for `from`: up to the one with `through`, and
    /// with at most `max_bytes`, or one larger batch if `at_least_one` is set.
    pub fn list_batches(
        &self,
        (from, through): (Offset, Offset),
        max_bytes: usize,
        at_least_one: bool,
        on_miss: OnMiss,
    ) -> io::Result<Vec<ListedBatch>> {
        let end = self.position + self.len as u64;
        let mut scan = HeaderScan::new(&self.file, on_miss, self.position, end);
        let (mut batches, mut bytes, mut next) = (Vec::new(), 0, from);
        while next <= through {
            let at = match scan.next() {
                Ok(Some(at)) => at,
                Ok(None) => break,
                // The batches before the damage are valid.
                Err(error) if error.kind() == io::ErrorKind::InvalidData && bytes > 0 => break,
                Err(error) => return Err(error),
            };
            let header = at.header;
            bytes += header.total_len;
            if bytes > max_bytes && !(at_least_one && batches.is_empty()) {
                break;
            }
            let is_transactional =
                header.attributes.is_transactional() && !header.attributes.is_control();
            batches.push(ListedBatch {
                // A compressed message of the old formats names only its last offset.
                first_offset: if header.magic < MAGIC_V2 { next } else { header.base_offset },
                last_offset: header.last_offset(),
                position: at.position,
                len: header.total_len,
                transactional: is_transactional.then_some(header.producer_id),
                is_empty: header.magic >= MAGIC_V2
                    && (header.attributes.is_control() || header.record_count == 0),
            });
            next = header.next_offset();
        }
        Ok(batches)
    }
}
