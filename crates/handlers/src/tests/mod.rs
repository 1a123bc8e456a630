//! Tests that need more than one file of this folder.

pub mod answers;
pub mod data;
mod dev;
pub mod limits;
pub mod quorum;
