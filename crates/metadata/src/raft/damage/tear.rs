//! Tells a torn write from damage.
//!
//! A log only grows. So what a crash leaves of unsynced batches is right as far as it goes: the file
//! ends early, or whole sectors still have zeros where the batches should be. It changes no single
//! byte.

use std::io;
use std::ops::Range;

use ottla_records::batch::{BatchView, HEADER_LEN, LOG_OVERHEAD};
use ottla_storage::log::damage::walk::LENGTH;
use ottla_system::sys::disk::DiskFile;
use ottla_types::Offset;

use crate::raft::MAX_BATCH_BYTES;

/// The smallest unit that a disk writes.
const SECTOR: usize = 512;

/// No more of an unsound range is read.
const MAX_READ_BYTES: usize = 8 * MAX_BATCH_BYTES;

/// True if a crash can have left the bytes of `unsound` in place of a batch with the base offset
/// `expected`. A sound batch or the end of the file follows them.
pub(super) fn explains(
    file: &dyn DiskFile,
    unsound: Range<u64>,
    expected: Offset,
) -> io::Result<bool> {
    let len = usize::try_from(unsound.end - unsound.start).unwrap_or(usize::MAX);
    let len = len.min(MAX_READ_BYTES);
    let mut bytes = file.read_to_end_at(unsound.start, len + SECTOR)?;
    if bytes.len() < HEADER_LEN {
        return Ok(true);
    }
    let first_len = SECTOR - (unsound.start % SECTOR as u64) as usize;
    let (first, rest) = bytes.split_at(first_len.min(bytes.len()));
    // The first bytes of a sound batch are zeros, too.
    if is_zero(first) && !expected.0.to_be_bytes().starts_with(first) {
        return Ok(true);
    }
    let claimed = bytes.get(LENGTH).and_then(|length| length.try_into().ok());
    let claimed = claimed.map_or(0, u32::from_be_bytes) as usize + LOG_OVERHEAD;
    let later_sectors = claimed.max(HEADER_LEN).min(len).saturating_sub(first_len).div_ceil(SECTOR);
    let lacks_sector = rest.chunks(SECTOR).take(later_sectors).any(is_zero);
    let ends_early = claimed > len && unsound.end == file.len()?;
    Ok((lacks_sector || ends_early) && !is_whole_batch(&mut bytes, len))
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// True if the first `len` bytes have the right checksum, whatever length they claim.
fn is_whole_batch(bytes: &mut [u8], len: usize) -> bool {
    let length = u32::try_from(len.saturating_sub(LOG_OVERHEAD)).unwrap_or(0);
    if let Some(field) = bytes.get_mut(LENGTH) {
        field.copy_from_slice(&length.to_be_bytes());
    }
    BatchView::parse(bytes).is_ok_and(|batch| batch.check_crc().is_ok())
}
