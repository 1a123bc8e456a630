//! Tools that make load, and measure or verify it.

pub mod consumer_perf;
pub mod e2e_latency;
pub mod measure;
pub mod producer_perf;
pub mod verifiable_consumer;
pub mod verifiable_producer;
