//! Tests of other crates that need a whole node.

mod actions;
mod consumer;
mod fault_rules;
mod http;
mod members;
mod reports;
mod scram;
mod seed_keys;
mod streams_groups;
mod telemetry;
