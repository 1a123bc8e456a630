//! Tools for topics and their partitions.

pub mod delete_records;
pub mod describe;
pub mod empty;
mod existing;
pub mod get_offsets;
pub mod leader_election;
pub mod manage;
pub mod names;
pub mod operations;
pub mod reassign_directories;
pub mod reassign_partitions;
mod tables;
pub mod verbs;
pub mod visibility;
