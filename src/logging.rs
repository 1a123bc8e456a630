//! The broker's log on standard output, in the format of Kafka.
//!
//! ```text
//! [2026-11-29 12:00:00,000] INFO Kafka Server started (server)
//! ```
//!
//! Each line ends with its logger in parentheses. `RUST_LOG` (`info`, `debug`,
//! `info,network=debug`, …) or `KAFKA_LOG4J_ROOT_LOGLEVEL` set the levels at the start, and
//! `kafka-configs --entity-type broker-loggers` changes them while the broker runs. With
//! `OTTLA_LOG_FORMAT=json`, each line is a JSON object. Times are in UTC.

pub use ottla_logging::{Log, init, loggers};
pub use ottla_types::Date;
