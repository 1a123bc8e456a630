//! A line on the standard error that shows how far long work has come, if that is a terminal.

use std::fmt;
use std::io::{self, IsTerminal as _, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_system::sys::clock::{Clock, SystemClock};
use ottla_system::sys::os::terminal;

/// Work that ends sooner shows nothing.
const DELAY: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_millis(200);
const ERASE_LINE: &str = "\r\x1b[K";

/// Global as the terminal is: the client prints warnings without knowing of any progress.
static IS_SHOWN: AtomicBool = AtomicBool::new(false);

/// The line is erased when this is dropped.
pub struct Progress {
    clock: Arc<dyn Clock>,
    start: Duration,
    /// Time since the start at which the line is drawn next; `None` for never.
    next: Option<Duration>,
}

impl Progress {
    pub fn new(is_wanted: bool) -> Self {
        let clock = SystemClock::shared();
        let can_erase = terminal::has_escapes().unwrap_or(true);
        let next = (is_wanted && can_erase && io::stderr().is_terminal()).then_some(DELAY);
        Self { start: clock.monotonic(), clock, next }
    }

    /// For work that prints as it goes. Output to a pipe usually ends up on the terminal, too,
    /// where the two would mix.
    pub fn beside_output() -> Self {
        Self::new(terminal::is_output_file_or_device() && !io::stdout().is_terminal())
    }

    /// Draws the line if that is due. The text must be short: a wrapped line cannot be erased.
    pub fn show(&mut self, text: fmt::Arguments<'_>) {
        let Some(next) = &mut self.next else { return };
        let elapsed = self.clock.monotonic().saturating_sub(self.start);
        if elapsed >= *next {
            *next = elapsed + INTERVAL;
            IS_SHOWN.store(true, Ordering::Relaxed);
            let line = format!("{ERASE_LINE}{text} ({} s)", elapsed.as_secs());
            let _ = io::stderr().write_all(line.as_bytes());
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        erase();
    }
}

fn erase() {
    if IS_SHOWN.swap(false, Ordering::Relaxed) {
        let _ = io::stderr().write_all(ERASE_LINE.as_bytes());
    }
}

/// An output for messages, which erases the line of progress first.
pub struct Messages<'w>(pub &'w mut dyn Write);

impl Write for Messages<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        erase();
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
