//! The log for a person at a terminal: a banner, and then only what concerns an application.

use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_system::sys::clock::wall_now;
use ottla_types::Date;
use tracing::{Event, Level, Subscriber, dispatcher};
use tracing_subscriber::Layer;
use tracing_subscriber::fmt::FormatFields as _;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::layer::Context;

use super::Style;
use super::line::FINDINGS;
use super::loggers::logger_of;
use super::output::{Output, escaped};

/// The `name:` of a line about a usual step, which the short log leaves out.
pub const ROUTINE: &str = "routine";
/// The `name:` of the long warning that other hosts can connect, of which the banner has a summary.
pub const EXPOSURE: &str = "exposure";

/// A layer of the log, in place of that with Kafka's format.
#[derive(Clone, Debug)]
pub struct ShortLog {
    output: Arc<Output>,
    is_exposed: Arc<AtomicBool>,
}

/// `[P]` Whether a line at the level INFO is shown. Other levels are trouble, or were asked for.
fn is_shown(logger: &str, name: &str) -> bool {
    matches!(logger, "server" | "node.topic_changes" | "faults" | "coordinator.shards")
        && name != ROUTINE
}

fn safe(text: &str) -> String {
    String::from_utf8_lossy(&escaped(text.as_bytes())).trim_end().to_owned()
}

impl ShortLog {
    pub(super) fn new(output: Arc<Output>) -> Self {
        Self { output, is_exposed: Arc::default() }
    }

    /// `None` if this process has the whole log.
    pub fn current() -> Option<Self> {
        dispatcher::get_default(|log| log.downcast_ref::<Self>().cloned())
    }

    /// Each row has a label and a value.
    pub fn banner(rows: &[(&str, String)]) -> String {
        let name = Style::Heading.paint(concat!("Ottla ", env!("CARGO_PKG_VERSION")));
        let mut text = format!("{name} is ready\n\n");
        for (label, value) in rows {
            let _ = writeln!(text, "  {label:10}{}", Style::Literal.paint(&safe(value)));
        }
        text.push('\n');
        text
    }

    pub fn print_banner(&self, rows: &[(&str, String)]) {
        let mut text = Self::banner(rows);
        if self.is_exposed.load(Ordering::Relaxed) {
            let label = Style::Warning.paint("Warning:");
            let _ = writeln!(
                text,
                "{label} Other hosts can connect to this broker without authentication.\n         \
                 Run with --verbose to see the setting that prevents this."
            );
        }
        let note = "Press Ctrl-C to stop. Times are in UTC, and --verbose shows the full log.";
        let _ = writeln!(text, "{}", Style::Dim.paint(note));
        self.output.add(text.as_bytes());
    }
}

impl<S: Subscriber> Layer<S> for ShortLog {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut message = String::new();
        let _ = DefaultFields::new().format_fields(Writer::new(&mut message), event);
        let logger = logger_of(event.metadata().target());
        let (name, message) = (event.metadata().name(), safe(&message));
        let line = match *event.metadata().level() {
            Level::WARN if name == EXPOSURE => {
                self.is_exposed.store(true, Ordering::Relaxed);
                return;
            }
            Level::ERROR => format!("{} {message}", Style::Error.paint("Error:")),
            Level::WARN => format!("{} {message}", Style::Warning.paint("Warning:")),
            Level::INFO if FINDINGS.contains(&&*logger) => {
                let (label, rest) = message.split_once(' ').unwrap_or((&message, ""));
                format!("{} {rest}", Style::Warning.paint(label))
            }
            Level::INFO if is_shown(&logger, name) => message,
            Level::INFO => return,
            level => format!("{level} {message} ({logger})"),
        };
        let Date { hour, minute, second, .. } = Date::of(wall_now());
        let time = Style::Dim.paint(&format!("{hour:02}:{minute:02}:{second:02}"));
        self.output.add(format!("{time} {line}\n").as_bytes());
    }
}
