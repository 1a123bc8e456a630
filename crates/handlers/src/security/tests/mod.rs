//! Tests that need more than one file of this folder.

pub mod tokens;
