//! Lets one health check of a container do the work of many.
//!
//! Docker spends far more CPU time on starting a check than an idle broker uses between two. A long
//! interval would delay the first "healthy", and Docker has `--start-interval` only since version 25.
//! But the interval counts from the end of a check. So a check that has no news keeps probing for a
//! while, and one that has news ends at once.
//!
//! That a broker is still starting is no news either. So a seed or a recovery may take longer than
//! the image's start period.

use std::fs;
use std::io::read_to_string;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_system::sys::os::SHARED_MEMORY;
use ottla_system::sys::os::process::open_proc;

/// The time between two probes, which is the interval of the image's check.
pub const PAUSE: Duration = Duration::from_secs(2);

/// The time between two probes of a broker that is starting.
pub const START_PAUSE: Duration = Duration::from_millis(200);

/// What a check may wait for.
#[derive(Clone, Copy)]
pub enum Wait {
    Nothing,
    /// No check has passed since the container started.
    Success,
    /// The last check has passed.
    Failure,
}

/// What a check leaves for the next one. They are empty directories, whose creation follows no link.
/// If they cannot be written, each check is like the first.
pub struct Marks {
    started: PathBuf,
    passed: PathBuf,
    watching: PathBuf,
}

impl Marks {
    /// The names have the start time of the first process, since a pod or the host can share the
    /// directory, and then it outlives a restart.
    pub fn of_container() -> Option<Self> {
        let status = open_proc("1/stat").and_then(read_to_string).ok()?;
        let started = status.rsplit_once(')')?.1.split_whitespace().nth(19)?;
        let path = |state| Path::new(SHARED_MEMORY).join(format!("ottla-health-{started}.{state}"));
        Some(Self { started: path("started"), passed: path("passed"), watching: path("watching") })
    }

    /// Runs `check`, and tells it what it may wait for.
    pub fn around<T, E>(&self, check: impl FnOnce(Wait) -> Result<T, E>) -> Result<T, E> {
        // A check was killed while it watched: the user has set a shorter timeout than the image's.
        if self.watching.exists() {
            return check(Wait::Nothing);
        }
        let result = check(match fs::rename(&self.passed, &self.watching) {
            Ok(()) => Wait::Failure,
            Err(_) if self.started.exists() => Wait::Nothing,
            Err(_) => Wait::Success,
        });
        let _ = fs::remove_dir(&self.watching);
        if result.is_ok() {
            let _ = fs::create_dir(&self.started);
            let _ = fs::create_dir(&self.passed);
        }
        result
    }
}
