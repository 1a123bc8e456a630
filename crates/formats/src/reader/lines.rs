//! Splits text into lines. A line ends with `\n` or `\r\n`, or with the input. `[P]`

use super::{Counts, Item, Layout, Pending, Place, Take};

pub struct LineSplitter {
    pub counts: Counts,
    layout: Layout,
    pending: Pending,
    /// The last line ended with a `\r` alone, to which a `\n` still belongs.
    is_after_cr: bool,
}

impl LineSplitter {
    pub fn new(counts: Counts, layout: Layout, max_len: usize) -> Self {
        Self { counts, layout, pending: Pending::new(max_len), is_after_cr: false }
    }

    pub fn push<E>(&mut self, mut piece: &[u8], take: Take<'_, E>) -> Result<(), E> {
        while let Some(end) = match self.layout {
            Layout::CrLines | Layout::RawLines => memchr::memchr2(b'\r', b'\n', piece),
            _ => memchr::memchr(b'\n', piece),
        } {
            let completes_cr = self.is_after_cr && self.pending.len == 0 && piece[0] == b'\n';
            self.is_after_cr = piece[end] == b'\r';
            if !completes_cr {
                self.counts.lines += 1;
                let text = match self.pending.end_with(&piece[..end]) {
                    Ok([line @ .., b'\r']) => Ok(line),
                    text => text,
                };
                take(Item { place: Place::of_line(self.counts.lines), text, schema: None })?;
            }
            piece = &piece[end + 1..];
        }
        self.pending.keep(piece);
        Ok(())
    }

    pub fn finish<E>(mut self, take: Take<'_, E>) -> Result<(), E> {
        match self.pending.end_with(&[]) {
            Ok([]) => Ok(()),
            text => take(Item { place: Place::of_line(self.counts.lines + 1), text, schema: None }),
        }
    }

    pub fn unread(mut self) -> Option<Vec<u8>> {
        debug_assert!(!self.is_after_cr, "lines that CR ends cannot be suspended");
        self.pending.end_with(&[]).ok().map(<[u8]>::to_vec)
    }
}
