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

use ottla_broker as broker;
use ottla_client as client;
use ottla_config as config;
use ottla_coordinator as coordinator;
use ottla_handlers as handlers;
use ottla_metadata::{controller, raft};
use ottla_network as network;
use ottla_node as node;
use ottla_partition as partition;
use ottla_protocol as protocol;
use ottla_records as records;
use ottla_storage::{log, log_manager};
use ottla_system::sys;
use ottla_system::testing;
use ottla_tiering as tiering;
use ottla_types as types;
