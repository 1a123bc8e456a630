//! Buffers for large frames.
//!
//! Each is a memory map of its own, so that its memory can be returned to the system. An allocator
//! keeps the gaps between blocks of different sizes, and needs several times the memory in use.
//! Some buffers are kept for reuse, because the first access to a page is expensive.

use std::io;
use std::sync::Arc;

use memmap2::{MmapMut, MmapOptions};
use ottla_system::sys::{memory, os};
use parking_lot::Mutex;

/// Minimum size of a buffer. Larger sizes are powers of two, so that a buffer can be reused for
/// many frames.
const SMALLEST: usize = 128 * 1024;

/// Larger buffers are not kept.
const LARGEST_KEPT: usize = 4 * 1024 * 1024;

/// Maximum size of all buffers that are kept.
const KEPT: usize = 16 * 1024 * 1024;

/// Buffers for reuse.
#[derive(Debug, Default)]
pub struct FrameBuffers {
    kept: Mutex<IdleBuffers>,
}

#[derive(Debug, Default)]
struct IdleBuffers {
    /// The one used last is at the end.
    maps: Vec<MmapMut>,
    bytes: usize,
}

impl FrameBuffers {
    /// A buffer of `size` bytes.
    pub fn take(self: &Arc<Self>, size: usize) -> io::Result<FrameBuffer> {
        match self.kept(rounded(size)) {
            Some(map) => Ok(self.room(map)),
            None => self.promised(size),
        }
    }

    /// A buffer that uses memory only as it is filled, because the size comes from the client.
    pub fn promised(self: &Arc<Self>, size: usize) -> io::Result<FrameBuffer> {
        let map = MmapOptions::new().len(rounded(size)).no_reserve_swap().map_anon()?;
        os::avoid_huge_pages(&map);
        Ok(self.room(map))
    }

    fn room(self: &Arc<Self>, map: MmapMut) -> FrameBuffer {
        FrameBuffer { map: Some(map), filled: 0, frame_buffers: Arc::clone(self) }
    }

    fn kept(&self, len: usize) -> Option<MmapMut> {
        let mut kept = self.kept.lock();
        let at = kept.maps.iter().rposition(|map| map.len() == len)?;
        let map = kept.maps.remove(at);
        kept.bytes -= map.len();
        Some(map)
    }

    #[cfg(test)]
    pub fn kept_now(&self) -> usize {
        self.kept.lock().maps.len()
    }

    /// The oldest buffers make room. Otherwise those of an earlier load would stay for ever, and each
    /// frame of another size would get new pages.
    fn recycle(&self, map: MmapMut) {
        if map.len() > LARGEST_KEPT {
            return;
        }
        // Declared first, so that they are unmapped without the lock.
        let mut evicted = Vec::new();
        let mut kept = self.kept.lock();
        kept.bytes += map.len();
        kept.maps.push(map);
        while kept.bytes > memory::budget(KEPT) {
            let oldest = kept.maps.remove(0);
            kept.bytes -= oldest.len();
            evicted.push(oldest);
        }
    }
}

fn rounded(size: usize) -> usize {
    match size {
        ..=LARGEST_KEPT => size.max(SMALLEST).next_power_of_two(),
        _ => size,
    }
}

/// The buffer of one frame while it arrives.
#[derive(Debug)]
pub struct FrameBuffer {
    /// `None` only while it is dropped.
    map: Option<MmapMut>,
    filled: usize,
    frame_buffers: Arc<FrameBuffers>,
}

impl FrameBuffer {
    /// Number of bytes that have arrived.
    pub fn len(&self) -> usize {
        self.filled
    }

    /// Makes room for `size` bytes in all, by a copy if the map is smaller.
    pub fn grow(&mut self, size: usize) -> io::Result<()> {
        if self.map.as_ref().is_some_and(|map| map.len() < size) {
            let mut larger = self.frame_buffers.take(size)?;
            larger.rest(self.filled).copy_from_slice(self.as_ref());
            larger.advance(self.filled);
            *self = larger;
        }
        Ok(())
    }

    /// Where the next bytes must be written, until there are `end`.
    pub fn rest(&mut self, end: usize) -> &mut [u8] {
        let filled = self.filled;
        self.map.as_mut().and_then(|map| map.get_mut(filled..end)).unwrap_or_default()
    }

    /// Records that so many bytes were written to [`Self::rest`].
    pub fn advance(&mut self, bytes: usize) {
        self.filled += bytes;
    }
}

impl AsRef<[u8]> for FrameBuffer {
    fn as_ref(&self) -> &[u8] {
        self.map.as_ref().and_then(|map| map.get(..self.filled)).unwrap_or_default()
    }
}

impl Drop for FrameBuffer {
    fn drop(&mut self) {
        if let Some(map) = self.map.take() {
            self.frame_buffers.recycle(map);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn filled(frame_buffers: &Arc<FrameBuffers>, bytes: &[u8]) -> Bytes {
        let mut room = frame_buffers.take(bytes.len()).unwrap();
        for piece in bytes.chunks(70_000) {
            let end = room.len() + piece.len();
            room.rest(end).copy_from_slice(piece);
            room.advance(piece.len());
        }
        Bytes::from_owner(room)
    }

    #[test]
    fn a_buffer_keeps_its_bytes_when_it_grows() {
        let mut room = Arc::new(FrameBuffers::default()).promised(3).unwrap();
        room.rest(3).copy_from_slice(b"abc");
        room.advance(3);
        room.grow(1_000_003).unwrap();
        assert_eq!(room.as_ref(), b"abc");
        assert_eq!(room.rest(1_000_003).len(), 1_000_000);
    }

    #[test]
    fn a_buffer_is_reused_when_no_slice_of_it_is_left() {
        let frame_buffers = Arc::new(FrameBuffers::default());
        let first = filled(&frame_buffers, &[1; 200_000]);
        let slice = first.slice(100..);
        drop(first);
        let second = filled(&frame_buffers, &[2; 250_000]);
        assert!(slice.iter().all(|byte| *byte == 1) && slice.len() == 199_900);
        assert!(second.iter().all(|byte| *byte == 2) && second.len() == 250_000);
        assert!(frame_buffers.kept.lock().maps.is_empty());
        let place = slice.as_ptr() as usize - 100;
        drop(slice);
        let third = filled(&frame_buffers, &[3; 150_000]);
        assert_eq!(third.as_ptr() as usize, place);
        assert!(third.iter().all(|byte| *byte == 3) && third.len() == 150_000);
        drop(third);
        assert_eq!(frame_buffers.kept.lock().maps.len(), 1);
        // Neither a small frame nor one that may never arrive uses memory that was touched before.
        let (small, promised) =
            (frame_buffers.take(100_000).unwrap(), frame_buffers.promised(200_000).unwrap());
        assert_eq!(frame_buffers.kept.lock().maps.len(), 1);
        drop((small, promised));
    }

    #[test]
    fn cached_memory_is_limited() {
        let frame_buffers = Arc::new(FrameBuffers::default());
        let many: Vec<_> = (0..100).map(|_| frame_buffers.take(1_000_000).unwrap()).collect();
        drop(many);
        drop(frame_buffers.take(LARGEST_KEPT + 1).unwrap());
        let kept = frame_buffers.kept.lock();
        assert_eq!((kept.maps.len(), kept.bytes), (16, KEPT));
    }

    #[test]
    fn buffers_of_an_earlier_load_make_room_for_another_size() {
        let frame_buffers = Arc::new(FrameBuffers::default());
        for _ in 0..20 {
            drop(frame_buffers.promised(1_000_000).unwrap());
        }
        drop(filled(&frame_buffers, &[7; 200_000]));
        assert_eq!(frame_buffers.take(200_000).unwrap().rest(1), [7], "a new buffer has zeros");
        assert!(frame_buffers.kept.lock().bytes <= KEPT);
    }

    #[test]
    fn filling_stops_at_the_capacity() {
        let frame_buffers = Arc::new(FrameBuffers::default());
        let mut room = frame_buffers.take(200_000).unwrap();
        assert!(room.rest(usize::MAX).is_empty());
        assert_eq!(room.rest(200_000).len(), 200_000);
        room.advance(200_000);
        assert!(room.rest(200_000).is_empty() && room.rest(100).is_empty());
    }
}
