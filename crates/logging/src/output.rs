//! Writes log lines on a separate thread.
//!
//! Other threads only append lines to a buffer, so that a full disk or a pipe that is not read
//! cannot delay them. The buffer has a limit. Lines that exceed it or cannot be written are lost;
//! their number is logged when writing works again.

use std::borrow::Cow;
use std::io::{self, Write};
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use ottla_system::sys::thread::{Priority, spawn};
use ottla_types::text::is_unsafe;
use parking_lot::{Condvar, Mutex};
use tracing::warn;

/// Maximum size of the buffer.
const LIMIT: usize = 1 << 20;

/// Maximum time to write the last lines when the process ends.
const FLUSH: Duration = Duration::from_millis(500);

/// The buffer and its thread.
#[derive(Debug, Default)]
pub struct Output {
    pending: Mutex<Pending>,
    /// Notified when there are lines to write.
    added: Condvar,
    /// Notified when all lines are written or lost.
    written: Condvar,
}

#[derive(Debug, Default)]
struct Pending {
    lines: Vec<u8>,
    /// Number of lines lost since the last write.
    lost: usize,
    is_writing: bool,
}

impl Output {
    /// Starts the thread that writes to `target` until the process ends.
    pub fn start(target: impl Write + Send + 'static) -> io::Result<Arc<Self>> {
        let output = Arc::new(Self::default());
        let writing = Arc::clone(&output);
        spawn("log", Priority::Normal, move || writing.write_to(target))?;
        Ok(output)
    }

    /// Adds whole lines, in which the caller has [`escaped`] all text of clients.
    pub(super) fn add(&self, lines: &[u8]) {
        let mut pending = self.pending.lock();
        if pending.lines.len() + lines.len() > LIMIT {
            pending.lost += 1;
        } else {
            pending.lines.extend_from_slice(lines);
            self.added.notify_one();
        }
    }

    /// Waits until all lines are written, for a limited time.
    pub fn flush(&self) {
        let mut pending = self.pending.lock();
        let is_busy = |pending: &mut Pending| pending.is_writing || !pending.lines.is_empty();
        let _ = self.written.wait_while_for(&mut pending, is_busy, FLUSH);
    }

    fn write_to(&self, mut target: impl Write) {
        let mut lost = 0;
        loop {
            let (lines, no_room) = self.next();
            lost += no_room;
            if target.write_all(&lines).and_then(|()| target.flush()).is_err() {
                lost += lines.iter().filter(|byte| **byte == b'\n').count();
            } else if lost > 0 {
                warn!("{lost} lines were not logged because writing the log failed");
                lost = 0;
            }
        }
    }

    /// Waits for lines, and returns them with the number of lost ones.
    fn next(&self) -> (Vec<u8>, usize) {
        let mut pending = self.pending.lock();
        pending.is_writing = false;
        if pending.lines.is_empty() {
            self.written.notify_all();
        }
        self.added.wait_while(&mut pending, |pending| pending.lines.is_empty());
        pending.is_writing = true;
        (mem::take(&mut pending.lines), mem::take(&mut pending.lost))
    }
}

/// A line in which no text of a client can begin another line or control a terminal. The escapes are
/// JSON's, so they fit both formats.
pub(super) fn escaped(line: &[u8]) -> Cow<'_, [u8]> {
    let text = line.trim_suffix(b"\n");
    if text.iter().all(|byte| (b' '..=b'~').contains(byte)) {
        return line.into();
    }
    let mut safe = String::with_capacity(line.len());
    for character in String::from_utf8_lossy(text).chars() {
        match character {
            '\n' | '\r' | '\t' => safe.extend(character.escape_default()),
            _ if is_unsafe(character) => safe += &format!("\\u{:04x}", u32::from(character)),
            _ => safe.push(character),
        }
    }
    safe.push('\n');
    safe.into_bytes().into()
}

/// Each call writes one line.
impl Write for &Output {
    fn write(&mut self, raw: &[u8]) -> io::Result<usize> {
        self.add(&escaped(raw));
        Ok(raw.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(line: &str) -> String {
        let output = Output::default();
        (&output).write_all(line.as_bytes()).unwrap();
        String::from_utf8(output.next().0).unwrap()
    }

    #[test]
    fn a_clients_text_stays_within_its_line() {
        assert_eq!(
            written("client a\r\n[2026] INFO forged\n"),
            "client a\\r\\n[2026] INFO forged\n"
        );
        assert_eq!(written("\u{1b}[2J \u{85}\u{2028} Zoë\n"), "\\u001b[2J \\u0085\\u2028 Zoë\n");
    }

    #[test]
    fn a_line_of_json_keeps_its_meaning() {
        let value = serde_json::json!({"message": "a\n\\\u{7f}\u{85}\u{202e}\"ë"});
        let line = written(&format!("{value}\n"));
        assert_eq!(serde_json::from_str::<serde_json::Value>(&line).unwrap(), value);
    }
}
