//! Cluster metadata: what they are ([`cluster`]), who decides about changes ([`controller`]), and
//! the log that all nodes copy ([`raft`]). The coordinators use the controller's runtime
//! ([`replicated`]), too.

pub mod cluster;
pub mod controller;
pub mod raft;
pub mod replicated;
