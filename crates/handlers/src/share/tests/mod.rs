//! Tests that need more than one file of this folder.

pub mod groups;
pub mod share_fetch;
pub mod state;
