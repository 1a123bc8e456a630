//! Configuration: Kafka's keys, from a properties file, `KAFKA_*` variables and `--override`, in
//! increasing precedence.
//!
//! [`Config::load`] reads and checks all settings before a broker starts. [`keys`] has typed
//! constants for them, and [`RuntimeConfig`] adds those that change while the broker runs.

pub use ottla_config::{
    Config, ConfigError, Definition, FromValue, Invalid, Key, NodeConfig, RuntimeConfig, Scope,
    Setting, Source, Sources, Type, UpdateMode, Value, accepted, definition, keys, listeners,
    lists, table, topic, topics_at_start, value,
};
#[expect(deprecated, reason = "earlier releases have these names")]
pub use ottla_config::{Node, Rules};
