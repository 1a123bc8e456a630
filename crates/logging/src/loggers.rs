//! Loggers and their levels, which can change while the broker runs (KIP-412).
//!
//! A logger is named after the module that logs, such as `network.listener`. One whose
//! level is not set has that of `network`, and that one the level of `root`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use parking_lot::{Mutex, RwLock};
use tracing::subscriber::Interest;
use tracing::{Level, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{self, Targets};
use tracing_subscriber::layer::Context;

/// The logger from which all others inherit.
pub const ROOT: &str = "root";

/// The layers of the broker, which are loggers even before they have logged anything.
const LAYERS: &[&str] = &[
    "broker",
    "client",
    "cluster",
    "command_line",
    "config",
    "controller",
    "coordinator",
    "handlers",
    "hints",
    "http",
    "log",
    "log_manager",
    "logging",
    "metrics",
    "network",
    "node",
    "partition",
    "properties",
    "protocol",
    "raft",
    "records",
    "refusals",
    "registry",
    "replicated",
    "security",
    "server",
    "stores",
    "sys",
    "tiering",
    "types",
    "zookeeper",
];

/// How much a logger logs, with Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// Nothing.
    Off,
    /// Nothing: Ottla logs no event as fatal.
    Fatal,
    /// Errors.
    Error,
    /// Also warnings.
    Warn,
    /// Also normal operation.
    Info,
    /// Also details for debugging.
    Debug,
    /// Everything.
    Trace,
}

impl LogLevel {
    fn includes(self, level: Level) -> bool {
        self >= Self::from(filter::LevelFilter::from_level(level))
    }
}

impl fmt::Display for LogLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Off => "OFF",
            Self::Fatal => "FATAL",
            Self::Error => "ERROR",
            Self::Warn => "WARN",
            Self::Info => "INFO",
            Self::Debug => "DEBUG",
            Self::Trace => "TRACE",
        })
    }
}

/// Reads the names that Kafka allows in requests: all but `OFF`.
impl FromStr for LogLevel {
    type Err = ();

    fn from_str(name: &str) -> Result<Self, ()> {
        let all = [Self::Fatal, Self::Error, Self::Warn, Self::Info, Self::Debug, Self::Trace];
        all.into_iter().find(|level| level.to_string() == name).ok_or(())
    }
}

impl From<filter::LevelFilter> for LogLevel {
    fn from(level: filter::LevelFilter) -> Self {
        match level.into_level() {
            None => Self::Off,
            Some(Level::ERROR) => Self::Error,
            Some(Level::WARN) => Self::Warn,
            Some(Level::INFO) => Self::Info,
            Some(Level::DEBUG) => Self::Debug,
            Some(Level::TRACE) => Self::Trace,
        }
    }
}

/// The logger of a module: `ottla::node::repair` is `node.repair`.
pub fn logger_of(target: &str) -> String {
    path_in_broker(target).unwrap_or(target).replace("::", ".")
}

/// The target in JSON lines: the logger as a path, whichever crate or folder has the module.
pub(crate) fn target_of(target: &str) -> String {
    match path_in_broker(target) {
        Some(path) => format!("ottla::{path}"),
        None => target.to_owned(),
    }
}

/// The path of one of Ottla's modules from its layer on, whichever crate has it: `log::read` for
/// `ottla_storage::log::read`, and `network::listener` for `ottla_network::listener`.
fn path_in_broker(target: &str) -> Option<&str> {
    let Some(path) = target.strip_prefix("ottla_") else { return target.strip_prefix("ottla::") };
    match path.split_once("::") {
        Some((name, rest)) if !LAYERS.contains(&name) => Some(rest),
        _ => Some(path),
    }
}

/// Levels that are set, by logger.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Levels {
    root: LogLevel,
    others: BTreeMap<String, LogLevel>,
}

impl Levels {
    const fn all(root: LogLevel) -> Self {
        Self { root, others: BTreeMap::new() }
    }

    /// Parses `info,network=debug`, the notation of `RUST_LOG`.
    fn parse(text: &str) -> Option<Self> {
        let targets: Targets = text.to_ascii_lowercase().parse().ok()?;
        let others = targets.iter().map(|(name, level)| (logger_of(name), level.into()));
        let others: BTreeMap<_, _> = others.collect();
        // `RUST_LOG=my_app=debug` is meant for another program, and must not hide the start.
        let mut layers = others.keys().filter_map(|name| name.split('.').next());
        let is_for_broker = layers.any(|layer| layer == "kafka" || LAYERS.contains(&layer));
        let unnamed = if is_for_broker { LogLevel::Error } else { LogLevel::Info };
        Some(Self { root: targets.default_level().map_or(unnamed, LogLevel::from), others })
    }

    /// The effective level: the logger's own, or that of the nearest parent.
    fn of(&self, logger: &str) -> LogLevel {
        let mut name = logger;
        loop {
            if let Some(level) = self.others.get(name) {
                return *level;
            }
            match name.rsplit_once('.') {
                Some((above, _)) => name = above,
                None => return self.root,
            }
        }
    }
}

/// All loggers of this process.
#[derive(Debug)]
pub struct Loggers {
    levels: RwLock<Levels>,
    /// Loggers that have logged something, or would have at another level.
    seen: Mutex<BTreeSet<String>>,
}

/// The loggers of this process.
pub fn loggers() -> &'static Loggers {
    static LOGGERS: Loggers = Loggers::with_root(LogLevel::Info);
    &LOGGERS
}

impl Loggers {
    /// All loggers have the level of `root`.
    pub const fn with_root(level: LogLevel) -> Self {
        let levels = RwLock::new(Levels::all(level));
        Self { levels, seen: Mutex::new(BTreeSet::new()) }
    }

    /// Sets levels from an environment variable. An invalid value has no effect.
    pub(crate) fn set_from(&self, variable: Option<String>) {
        if let Some(levels) = variable.and_then(|text| Levels::parse(&text)) {
            *self.levels.write() = levels;
        }
    }

    /// Each logger with its effective level.
    pub fn all(&self) -> BTreeMap<String, LogLevel> {
        let levels = self.levels.read();
        let seen = self.seen.lock();
        let names = LAYERS.iter().copied().chain(seen.iter().map(String::as_str));
        let names = names.chain(levels.others.keys().map(String::as_str));
        let mut all: BTreeMap<_, _> =
            names.map(|name| (name.to_owned(), levels.of(name))).collect();
        all.insert(ROOT.to_owned(), levels.root);
        all
    }

    /// Sets the level of a logger, and of its children without a level of their own. With `None` it
    /// inherits again; `root` keeps its level.
    pub fn set(&self, logger: &str, level: Option<LogLevel>) {
        {
            let mut levels = self.levels.write();
            match level {
                Some(level) if logger == ROOT => levels.root = level,
                Some(level) => {
                    levels.others.insert(logger.to_owned(), level);
                }
                None => {
                    levels.others.remove(logger);
                }
            }
        }
        // Each log statement caches whether it is enabled.
        tracing::callsite::rebuild_interest_cache();
    }

    fn is_enabled(&self, metadata: &Metadata<'_>) -> bool {
        self.levels.read().of(&logger_of(metadata.target())).includes(*metadata.level())
    }
}

/// Enables log statements according to the loggers of this process. It is called once for each
/// statement, and again when a level has changed.
#[derive(Debug)]
pub struct LevelFilter;

impl<S: Subscriber> Layer<S> for LevelFilter {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        loggers().seen.lock().insert(logger_of(metadata.target()));
        match loggers().is_enabled(metadata) {
            true => Interest::always(),
            false => Interest::never(),
        }
    }

    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        loggers().is_enabled(metadata)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loggers_are_named_after_modules_without_the_crate() {
        assert_eq!(logger_of("ottla::network::listener"), "network.listener");
        assert_eq!(logger_of("ottla_network::listener"), "network.listener");
        assert_eq!(logger_of("ottla_partition"), "partition");
        assert_eq!(logger_of("ottla_storage::log::read"), "log.read");
        assert_eq!(logger_of("other::thing"), "other.thing");
    }

    #[test]
    fn a_logger_without_level_inherits_from_the_closest_above() {
        let levels = Levels::parse("WARN,ottla::network=debug,log.cleaner=off").unwrap();
        let of = |name| levels.of(name).to_string();
        assert_eq!(of("network.listener.accept"), "DEBUG");
        assert_eq!(of("log.cleaner"), "OFF");
        assert_eq!((of("log"), of("log_manager")), ("WARN".to_owned(), "WARN".to_owned()));
        assert_eq!(Levels::parse("network=loud"), None);
        assert_eq!(Levels::parse("network=debug").unwrap().root, LogLevel::Error);
        assert_eq!(Levels::parse("my_app=debug").unwrap().root, LogLevel::Info);
    }

    #[test]
    fn levels_change_and_are_inherited_again() {
        let loggers = Loggers::with_root(LogLevel::Info);
        let level = |name: &str| loggers.all()[name].to_string();
        loggers.set(ROOT, Some(LogLevel::Warn));
        loggers.set("network", Some(LogLevel::Trace));
        loggers.set("network.listener", Some(LogLevel::Fatal));
        assert_eq!((level("root"), level("log")), ("WARN".to_owned(), "WARN".to_owned()));
        assert_eq!(level("network.listener"), "FATAL");
        loggers.set("network.listener", None);
        assert_eq!(loggers.levels.read().of("network.listener"), LogLevel::Trace);
        loggers.set("network", None);
        assert_eq!(level("network"), "WARN");
    }

    #[test]
    fn a_level_includes_those_above_it() {
        assert!(LogLevel::Warn.includes(Level::ERROR) && LogLevel::Warn.includes(Level::WARN));
        assert!(!LogLevel::Warn.includes(Level::INFO) && !LogLevel::Fatal.includes(Level::ERROR));
        assert_eq!("DEBUG".parse(), Ok(LogLevel::Debug));
        assert!("debug".parse::<LogLevel>().is_err() && "OFF".parse::<LogLevel>().is_err());
    }

    #[test]
    fn all_modules_are_known_loggers() {
        let loggers = Loggers::with_root(LogLevel::Info).all();
        for module in ["handlers", "network", "logging", "root"] {
            assert_eq!(loggers.get(module), Some(&LogLevel::Info), "{module}");
        }
        assert!(!loggers.contains_key("testing"));
    }
}
