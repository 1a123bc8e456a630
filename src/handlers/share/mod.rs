//! Share groups (KIP-932): their members, the delivery of records, and the state of partitions.

pub mod share_group_state;
#[cfg(test)]
mod state_tests;
