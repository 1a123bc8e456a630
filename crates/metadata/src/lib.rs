//! Cluster metadata: what they are ([`cluster`]), who decides about changes ([`controller`]), and
//! the log that all nodes copy ([`raft`]). The coordinators use the controller's runtime
//! ([`replicated`]), too.

pub mod cluster;
pub mod controller;
pub mod raft;
pub mod replicated;

use ottla_config as config;
use ottla_network as network;
use ottla_protocol as protocol;
use ottla_records as records;
use ottla_security as security;
use ottla_storage::log;
use ottla_system::sys;
use ottla_types as types;
