//! What all parts of Ottla with I/O share: the interfaces to the operating system, and Java's
//! properties files.
//!
//! The feature `testing` adds a clock, a disk and tasks that a test controls.

#[cfg(not(unix))]
compile_error!(
    "Ottla does not run on Windows. Run these tests in WSL, or leave them out: move the dependency \
     to [target.'cfg(unix)'.dev-dependencies] in Cargo.toml, and mark the tests with #[cfg(unix)]."
);

pub mod properties;
pub mod sys;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use ottla_types as types;
