//! Tests of the client and the tools that need a whole broker.

mod consumer;
mod scram;
mod streams_groups;
