//! Tools for topics and their partitions.

mod assignments;
pub mod delete_records;
pub mod describe;
pub mod get_offsets;
pub mod leader_election;
pub mod manage;
pub mod names;
pub mod reassign_directories;
pub mod reassign_partitions;
pub mod selection;
mod tables;
pub mod verbs;
