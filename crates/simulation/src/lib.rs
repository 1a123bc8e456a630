//! A deterministic simulation: the real code with disks in memory and simulated time, from one seed.
//!
//! `cluster` runs whole nodes on a network, in several deployments. The other modules are its
//! processes, its clients, and the model of what clients may see.
#![cfg(test)]

mod clients;
mod cluster;
mod connection;
mod excuses;
mod host;
mod model;
mod transactions;
mod workload;
