//! Reads the batches of a file: only their headers, or all bytes with their checksums. The buffer
//! is limited, whatever lengths the file contains.

use std::io;
use std::sync::Arc;

use ottla_records::batch::{
    BatchError, BatchHeader, BatchView, HEADER_LEN, LOG_OVERHEAD, MAGIC_V2,
};
use ottla_records::crc::Crc32c;
use ottla_system::sys::disk::DiskFile;
use ottla_system::sys::page_cache::OnMiss;

/// Number of bytes per read for headers only.
const HEADERS_PAGE: usize = 4096;
/// Start of the range that the checksum of a batch covers.
const CRC_START_V2: u64 = 21;
const CRC_START_OLD: u64 = LOG_OVERHEAD as u64 + 4;

/// The position and header of a batch.
#[derive(Clone, Copy, Debug)]
pub struct BatchAt {
    /// Position of the batch.
    pub position: u64,
    /// Its header.
    pub header: BatchHeader,
}

impl BatchAt {
    /// Position of the next batch.
    pub fn end(&self) -> u64 {
        self.position + self.header.total_len as u64
    }
}

/// An error for invalid bytes at a position.
pub fn damaged(position: u64, error: &BatchError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("batch at byte {position}: {error}"))
}

/// Iterates over the headers of the batches between two positions.
#[derive(Debug)]
pub struct HeaderScan<'f> {
    file: &'f Arc<dyn DiskFile>,
    on_miss: OnMiss,
    position: u64,
    end: u64,
    page: [u8; HEADERS_PAGE],
    page_start: u64,
    page_len: usize,
}

impl<'f> HeaderScan<'f> {
    /// Begins at `position`, where a batch must start, and stops at `end`.
    pub fn new(file: &'f Arc<dyn DiskFile>, on_miss: OnMiss, position: u64, end: u64) -> Self {
        let page = [0; HEADERS_PAGE];
        Self { file, on_miss, position, end, page, page_start: 0, page_len: 0 }
    }

    /// The next batch; `None` at the end. `InvalidData` if there is something else, or an
    /// incomplete batch.
    pub fn next(&mut self) -> io::Result<Option<BatchAt>> {
        if self.position >= self.end {
            return Ok(None);
        }
        let position = self.position;
        let header =
            BatchHeader::parse(self.front()?).map_err(|error| damaged(position, &error))?;
        let at = BatchAt { position, header };
        if at.end() > self.end {
            let available = usize::try_from(self.end - position).unwrap_or(usize::MAX);
            let error = BatchError::Truncated { needed: header.total_len, available };
            return Err(damaged(position, &error));
        }
        self.position = at.end();
        Ok(Some(at))
    }

    /// The bytes at the present position: at least a header, unless the end is nearer.
    fn front(&mut self) -> io::Result<&[u8]> {
        let inside = self.position.checked_sub(self.page_start);
        let inside = inside.and_then(|at| usize::try_from(at).ok());
        let cached = inside.filter(|at| at + HEADER_LEN <= self.page_len);
        let start = if let Some(at) = cached {
            at
        } else {
            let left = usize::try_from(self.end - self.position).unwrap_or(usize::MAX);
            let page = self.page.get_mut(..left.min(HEADERS_PAGE)).unwrap_or_default();
            self.page_len = self.on_miss.read_at(self.file, page, self.position)?;
            self.page_start = self.position;
            0
        };
        Ok(self.page.get(start..self.page_len).unwrap_or_default())
    }
}

/// Passes the batches from `start` to `end` with all their bytes to `visit`, until it returns
/// false. Reads `page_len` bytes at a time, or more for a larger batch.
///
/// # Errors
/// `InvalidData` if there is something else, or a checksum is wrong.
pub fn walk_whole<E: From<io::Error>>(
    file: &dyn DiskFile,
    start: u64,
    end: u64,
    page_len: usize,
    mut visit: impl FnMut(&BatchView<'_>) -> Result<bool, E>,
) -> Result<(), E> {
    let mut page = vec![0; page_len.max(HEADER_LEN)];
    let mut position = start;
    while position < end {
        let left = usize::try_from(end - position).unwrap_or(usize::MAX);
        let wanted = page.len().min(left);
        let read = file.read_at(page.get_mut(..wanted).unwrap_or_default(), position)?;
        let mut rest = page.get(..read).unwrap_or_default();
        let at_page = position;
        let needed = loop {
            let error = match BatchView::parse(rest) {
                Ok(batch) => {
                    batch.check_crc().map_err(|error| damaged(position, &error))?;
                    if !visit(&batch)? {
                        return Ok(());
                    }
                    position += batch.bytes().len() as u64;
                    rest = rest.get(batch.bytes().len()..).unwrap_or_default();
                    continue;
                }
                Err(error) => error,
            };
            match error {
                BatchError::Truncated { needed, .. } if needed <= left => break needed,
                _ if position == end => return Ok(()),
                error => return Err(damaged(position, &error).into()),
            }
        };
        if position == at_page {
            if read < wanted || needed <= page.len() {
                // The file is shorter than the segment.
                return Err(
                    damaged(position, &BatchError::Truncated { needed, available: read }).into()
                );
            }
            page.resize(needed, 0);
        }
    }
    Ok(())
}

#[expect(clippy::large_enum_variant, reason = "there is one, on the stack")]
pub enum Checksum {
    Castagnoli(Crc32c),
    Ieee(flate2::Crc),
}

impl Checksum {
    pub fn of(magic: i8) -> Self {
        if magic == MAGIC_V2 {
            Self::Castagnoli(Crc32c::default())
        } else {
            Self::Ieee(flate2::Crc::new())
        }
    }

    pub fn covered_from(&self) -> u64 {
        match self {
            Self::Castagnoli(_) => CRC_START_V2,
            Self::Ieee(_) => CRC_START_OLD,
        }
    }

    pub fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Castagnoli(crc) => crc.update(bytes),
            Self::Ieee(crc) => crc.update(bytes),
        }
    }

    pub fn finish(&self) -> u32 {
        match self {
            Self::Castagnoli(crc) => crc.finish(),
            Self::Ieee(crc) => crc.sum(),
        }
    }
}
