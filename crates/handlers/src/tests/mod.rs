//! Tests that need more than one file of this folder.

pub mod answers;
pub mod data;
pub mod limits;
pub mod quorum;
