//! Deterministic simulations: the real code with a disk in memory and simulated time, from one seed.
//!
//! [`single_node`] runs one broker, [`replication`] the replicas of one partition, and [`cluster`] whole
//! nodes with a network and an operator. The other modules are their hosts, their clients, and the
//! model of what clients may see.

mod clients;
mod cluster;
pub mod connection;
pub mod host;
mod model;
mod replication;
mod single_node;
mod transactions;
