//! The latest warnings, errors and panics, for the report of a test.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_system::sys::clock::wall_now;
use ottla_types::Timestamp;
use parking_lot::Mutex;
use tracing::{Event, Level, Subscriber, dispatcher};
use tracing_subscriber::Layer;
use tracing_subscriber::fmt::FormatFields as _;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::layer::Context;

use super::output::escaped;

const MAX_LINES: usize = 100;
const MAX_LINE_BYTES: usize = 1000;

/// A layer of the log. Its clones share their lines, of which the oldest is first.
#[derive(Clone, Debug, Default)]
pub struct RecentWarnings(Arc<Mutex<VecDeque<(Timestamp, String)>>>);

impl RecentWarnings {
    /// Empty if the log of this thread is an application's own.
    pub fn of_this_thread() -> Self {
        dispatcher::get_default(|log| log.downcast_ref::<Self>().cloned()).unwrap_or_default()
    }

    /// Also keeps the panics of this process, which are printed as before.
    pub(super) fn keep_panics(self) {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            print(panic);
            self.add(&format!("ERROR A thread {panic}"));
        }));
    }

    pub fn since(&self, time: Timestamp) -> Vec<String> {
        self.0.lock().iter().filter(|it| it.0 >= time).map(|it| it.1.clone()).collect()
    }

    pub fn clear(&self) {
        self.0.lock().clear();
    }

    fn add(&self, line: &str) {
        let line = escaped(&line.as_bytes()[..line.floor_char_boundary(MAX_LINE_BYTES)]);
        let line = String::from_utf8_lossy(&line).trim_end().to_owned();
        let mut lines = self.0.lock();
        if lines.len() == MAX_LINES {
            lines.pop_front();
        }
        lines.push_back((wall_now(), line));
    }
}

impl<S: Subscriber> Layer<S> for RecentWarnings {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let level = *event.metadata().level();
        if level <= Level::WARN {
            let mut line = format!("{level} ");
            let _ = DefaultFields::new().format_fields(Writer::new(&mut line), event);
            self.add(&line);
        }
    }
}
