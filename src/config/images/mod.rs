//! The rules of other container images.

pub mod variables;
