//! What all parts of Ottla with I/O share: the interfaces to the operating system, and Java's
//! properties files.
//!
//! The feature `testing` adds a clock, a disk and tasks that a test controls.

pub mod properties;
pub mod sys;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
