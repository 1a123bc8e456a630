//! A process that cleans up if `ottla cluster` is killed.
//!
//! The nodes cannot do that themselves: a paused one notices nothing. The watchdog reads a pipe that
//! ends with the supervisor, and each line tells it anew what would be left behind.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use ottla_system::sys::clock::sleep;
use ottla_system::sys::os::{ChildSignal, children};
use serde::{Deserialize, Serialize};

use super::layout::TEMPORARY_PREFIX;

/// A killed node may still create a file, so the removal is tried so often, with this pause.
const REMOVAL_ATTEMPTS: usize = 50;
const REMOVAL_PAUSE: Duration = Duration::from_millis(100);

/// What must not outlive the supervisor.
#[derive(Default, Serialize, Deserialize)]
pub struct Leftovers {
    pub processes: Vec<u32>,
    pub temporary_directory: Option<PathBuf>,
}

/// The supervisor's side.
pub struct Watchdog(Child);

impl Watchdog {
    pub fn start(program: &Path) -> io::Result<Self> {
        let mut command = Command::new(program);
        command.args(["cluster", "--watchdog"]);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        // A signal to the supervisor's whole group must not reach it.
        children::spawn_in_own_group(&mut command).map(Self)
    }

    pub fn tell(&mut self, leftovers: &Leftovers) {
        if let (Some(pipe), Ok(line)) = (&mut self.0.stdin, serde_json::to_string(leftovers)) {
            // If it was killed, the cluster works without it.
            let _ = pipe.write_all(format!("{line}\n").as_bytes());
        }
    }

    /// Ends it without a clean-up.
    pub fn dismiss(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Sends a signal to a process, which may have ended meanwhile.
pub fn signal(process: u32, signal: ChildSignal) {
    let _ = children::signal(process, signal);
}

/// The watchdog's side.
pub fn run() {
    let lines = io::stdin().lines().map_while(Result::ok);
    let last = lines.filter_map(|line| serde_json::from_str::<Leftovers>(&line).ok()).last();
    let Leftovers { processes, temporary_directory } = last.unwrap_or_default();
    for process in processes {
        signal(
            process,
            if temporary_directory.is_some() { ChildSignal::Kill } else { ChildSignal::Terminate },
        );
        signal(process, ChildSignal::Resume);
    }
    let is_ours = |path: &PathBuf| {
        path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(TEMPORARY_PREFIX))
    };
    let Some(directory) = temporary_directory.filter(is_ours) else { return };
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_time().build() else {
        return;
    };
    for _ in 0..REMOVAL_ATTEMPTS {
        runtime.block_on(async { sleep(REMOVAL_PAUSE).await });
        if std::fs::remove_dir_all(&directory).is_ok() || !directory.exists() {
            return;
        }
    }
}
