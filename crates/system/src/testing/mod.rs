//! Tools for the tests of all crates: scripts, a fuzzer, certificates.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "only tests use it")]

pub mod certificates;
pub mod fuzz;
pub mod script;

use std::time::{Duration, Instant};

/// Paces the attempts of a test that waits for a real broker, for a minute. A fixed number of
/// attempts can be used up before a thread of a loaded machine has had its turn.
#[expect(clippy::disallowed_methods, reason = "the broker runs on real threads and clocks")]
pub fn attempts() -> impl Iterator<Item = ()> {
    let deadline = Instant::now() + Duration::from_secs(60);
    let pause = move || {
        std::thread::sleep(Duration::from_millis(1));
        (Instant::now() < deadline).then_some(())
    };
    std::iter::once(()).chain(std::iter::from_fn(pause))
}
