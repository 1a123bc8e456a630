//! What a node has seen, for the output of a test that fails.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tracing::dispatcher::{self, Dispatch};
use tracing::level_filters::LevelFilter;
use tracing::subscriber::NoSubscriber;

use crate::broker::hints::Hints;
use crate::types::Timestamp;

/// Maximum number of lines of each kind; the latest are kept.
const MAX_LINES: usize = 20;

#[derive(Debug, Default)]
pub struct Report {
    hints: OnceLock<Arc<Hints>>,
    warnings: Mutex<VecDeque<String>>,
}

impl Report {
    /// Collects warnings. `None` if the test has a subscriber, which shows them already.
    pub fn subscriber(self: &Arc<Self>) -> Option<Dispatch> {
        dispatcher::get_default(Dispatch::is::<NoSubscriber>).then(|| {
            let format = tracing_subscriber::fmt().without_time().with_target(false);
            format.with_max_level(LevelFilter::WARN).with_writer(Arc::clone(self)).finish().into()
        })
    }

    /// Call it when the node has started. Warnings about its settings were printed before.
    pub fn begin(&self, hints: Option<&Arc<Hints>>) {
        self.warnings.lock().clear();
        if let Some(hints) = hints {
            self.hints.get_or_init(|| Arc::clone(hints));
        }
    }

    pub fn hints(&self) -> Vec<String> {
        let found = self.hints.get().map(|hints| hints.since(Timestamp(0)).0);
        found.into_iter().flatten().map(|hint| hint.text).collect()
    }

    /// Call it on the test's thread.
    #[expect(
        clippy::print_stderr,
        reason = "the harness shows only this, and only if the test fails"
    )]
    pub fn print(&self) {
        let (hints, refusals) =
            self.hints.get().map(|it| it.since(Timestamp(0))).unwrap_or_default();
        for (label, findings) in [("Hint", hints), ("Refused", refusals)] {
            for finding in &findings[findings.len().saturating_sub(MAX_LINES)..] {
                eprintln!("ottla: {label}: {}", finding.text);
            }
        }
        self.warnings.lock().iter().for_each(|line| eprintln!("ottla: {line}"));
    }
}

/// Each write is one event.
impl io::Write for &Report {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut warnings = self.warnings.lock();
        if warnings.len() == MAX_LINES {
            warnings.pop_front();
        }
        warnings.push_back(String::from_utf8_lossy(line).trim().replace(char::is_control, " "));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
