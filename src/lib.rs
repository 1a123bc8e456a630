//! Ottla is a message broker that speaks the Kafka protocol.
//!
//! Most users run the program `ottla` (see the repository's README). This crate is for Rust tests of
//! applications that use Kafka: [`TestBroker::start`] runs a complete broker inside the process, and
//! any Kafka client connects to it.
//!
//! ```
#![doc = include_str!("../examples/embedded.rs")]
//! ```
//!
//! [`Broker::start`] runs one with any [`Config`], which takes the keys of Kafka's `server.properties`.
//! Its data outlives it: start another one with the same `log.dirs`, and topics, records and committed
//! offsets are there.
//!
//! [`faults`] makes the broker fail on demand, to test what an application does then.
//!
//! With `default-features = false`, the crate builds sooner. The features `records`, `schema-registry`
//! and `tiered-storage` add those, and `program` adds them all, the command line and the web UI.
//!
//! How the broker works is described in `contributing/architecture.md`, for those who want to change it.

#![cfg_attr(
    not(feature = "program"),
    allow(dead_code, unused_imports, reason = "the full build finds what nothing uses")
)]

// Only the program's `main` calls these two, so they can change in any release.
#[cfg(feature = "program")]
#[doc(hidden)]
pub mod command_line;
#[cfg(feature = "program")]
#[doc(hidden)]
pub mod server;

pub mod faults;

#[cfg(feature = "program")]
mod inquiry;
mod node;

pub use node::sasl_ssl::SaslSsl;
#[cfg(feature = "records")]
pub use node::test_broker::RecordQuery;
pub use node::test_broker::{
    TestBroker, TestBrokerBuilder, TestBrokerError, TestCluster, Wait, WaitError,
};
pub use node::{Broker, StartError};
pub use ottla_config::{Config, ConfigError};
#[cfg(feature = "records")]
pub use ottla_http::{TopicHeader, TopicRecord};

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
