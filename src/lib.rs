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
//! With `default-features = false`, the crate builds sooner. The features `schema-registry` and
//! `tiered-storage` add those, and `program` adds both, the command line and the web UI.
//!
//! The other modules are the parts of the program. How the broker works is described in
//! `docs/architecture.md`, for those who want to change it.

#![cfg_attr(
    not(feature = "program"),
    allow(dead_code, unused_imports, reason = "the full build finds what nothing uses")
)]

#[cfg(feature = "program")]
pub mod command_line;
pub mod config;
pub mod faults;
pub mod logging;
#[cfg(feature = "program")]
pub mod server;

mod node;

pub use config::Config;
pub use node::sasl_ssl::SaslSsl;
pub use node::test_broker::{
    TestBroker, TestBrokerBuilder, TestBrokerError, TestCluster, Wait, WaitError,
};
pub use node::{Broker, StartError};

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
