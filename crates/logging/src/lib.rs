//! The broker's log on standard output, in the format of Kafka.
//!
//! ```text
//! [2026-11-29 12:00:00,000] INFO Kafka Server started (server)
//! ```
//!
//! Each line has the time in UTC, and ends with its logger in parentheses.
//! A person who starts `ottla` in a terminal gets the log of `short.rs` instead.

mod line;
pub mod loggers;
mod output;
mod short;
mod style;
mod warnings;

use std::io::{self, IsTerminal as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, fmt, registry};

pub use self::line::is_for_report;
use self::line::{JsonLine, KafkaLine};
use self::loggers::{LevelFilter, loggers};
use self::output::Output;
pub use self::short::{EXPOSURE, ROUTINE, ShortLog};
pub use self::style::Style;
pub use self::warnings::RecentWarnings;

/// Global as the log is: the command line decides it, and [`init`] is public and has no arguments.
static SHORTENS: AtomicBool = AtomicBool::new(false);

/// Call it before the log starts. A variable that sets levels or a format still gives the whole log.
pub fn shorten_on_terminal(is_wanted: bool) {
    SHORTENS.store(is_wanted && io::stdout().is_terminal(), Ordering::Relaxed);
}

/// The log of this process. Dropping it writes the lines that are still in memory.
#[derive(Debug)]
pub struct Log(Arc<Output>);

impl Drop for Log {
    fn drop(&mut self) {
        self.0.flush();
    }
}

/// Starts the log of this process. A second call has no effect.
///
/// # Errors
///
/// The thread that writes the log cannot be started.
pub fn init() -> io::Result<Log> {
    start(&[], false)
}

/// As [`init`], without the `ignored` variables, and on the standard error if `uses_stderr`.
pub fn start(ignored: &[String], uses_stderr: bool) -> io::Result<Log> {
    let variable =
        |name: &str| std::env::var(name).ok().filter(|_| ignored.iter().all(|it| it != name));
    let levels = variable("RUST_LOG").or_else(|| variable("KAFKA_LOG4J_ROOT_LOGLEVEL"));
    let is_short = SHORTENS.load(Ordering::Relaxed) && levels.is_none();
    loggers().set_from(levels);
    let output =
        if uses_stderr { Output::start(io::stderr()) } else { Output::start(io::stdout()) }?;
    let layer = fmt::layer()
        .with_ansi(false)
        .with_writer(Arc::clone(&output))
        // It would write to standard error, and panic if that fails.
        .log_internal_errors(false);
    let is_json = variable("OTTLA_LOG_FORMAT").is_some_and(|format| format == "json");
    let layer = if is_json {
        layer.event_format(JsonLine).boxed()
    } else if is_short {
        ShortLog::new(Arc::clone(&output)).boxed()
    } else {
        layer.event_format(KafkaLine).boxed()
    };
    let warnings = RecentWarnings::default();
    if registry().with(layer).with(warnings.clone()).with(LevelFilter).try_init().is_ok() {
        warnings.keep_panics();
    }
    Ok(Log(output))
}
