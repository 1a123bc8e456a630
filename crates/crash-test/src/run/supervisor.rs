//! Keeps the service running, as systemd or Kubernetes would.

use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use ottla_system::sys::clock::wall_now;
use ottla_system::sys::os::ChildSignal;
use ottla_types::{SortedMap, TopicPartition};

use super::Run;
use crate::Error;
use crate::processes::Group;
use crate::watch::Commits;

/// A service that has exited this often in a row without any progress is in a crash loop.
const MAX_FRUITLESS_EXITS: u32 = 6;
/// Each such exit delays the next start by this much more.
const RESTART_BACKOFF: Duration = Duration::from_millis(50);

/// This is how far the service had come when it was first restarted.
#[derive(Debug)]
pub struct Restart {
    /// The time of the restart, in milliseconds since 1970.
    pub time_ms: i64,
    /// The committed offsets.
    pub commits: Commits,
    /// The highest offsets that it had fetched.
    pub fetched: SortedMap<TopicPartition, i64>,
}

/// The supervisor has the service's processes and their history.
#[derive(Default)]
pub struct Supervisor {
    /// True in a run without faults, where the service may exit only when it is done.
    pub is_faultless: bool,
    /// The time of the last start, in milliseconds since 1970.
    pub started_ms: i64,
    /// The first restart after a kill or a failure.
    pub restart: Option<Restart>,
    /// The number of times that the service has exited by itself, and its last status.
    pub exits: Option<(u32, ExitStatus)>,
    /// The number of records that had been fed by the last start.
    fed_at_start: usize,
    group: Option<Group>,
    fruitless_exits: u32,
    /// This is set when the service has exited by itself, and not when it was killed.
    restart_at: Option<Duration>,
}

impl Supervisor {
    /// Returns the service's exit status if it has just ended.
    pub fn exit_status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.group.as_mut().map_or(Ok(None), Group::status)
    }

    /// Notes that the exits so far were no crash loop, or had a cause that is gone.
    pub fn note_progress(&mut self) {
        self.fruitless_exits = 0;
    }

    /// Returns true if the service is in a crash loop.
    pub fn keeps_exiting(&self) -> bool {
        self.fruitless_exits >= MAX_FRUITLESS_EXITS
    }

    /// Returns true if the service has exited with code 0, and has not been started since.
    pub fn has_finished(&self) -> bool {
        self.restart_at.is_some() && self.exits.is_some_and(|(_, status)| status.success())
    }
}

impl Run<'_> {
    pub(super) fn start_service(&mut self) -> Result<(), Error> {
        debug_assert!(self.supervisor.group.is_none());
        let (supervisor, time_ms) = (&mut self.supervisor, wall_now().0);
        if supervisor.started_ms > 0 {
            self.launcher.note("Restarting the service.");
            if supervisor.restart.is_none() && !supervisor.has_finished() {
                let (commits, fetched) = (self.watch.commits.clone(), self.watch.fetched.clone());
                supervisor.restart = Some(Restart { time_ms, commits, fetched });
            }
        }
        (supervisor.started_ms, supervisor.restart_at) = (time_ms, None);
        supervisor.fed_at_start = self.fed;
        supervisor.group = Some(self.launcher.start(&self.setting.options.command)?);
        Ok(())
    }

    /// Handles the service's exit, and restarts it when that is due. Exit code 0 with no input left means that it
    /// is done until more arrives.
    pub(super) fn supervise(&mut self, exit: Option<ExitStatus>) -> Result<(), Error> {
        self.launcher.limit_log()?;
        if let Some(status) = exit {
            self.launcher.note(&format!("The service has exited ({status})."));
            let (now, supervisor) = (self.now(), &mut self.supervisor);
            supervisor.group = None;
            supervisor.exits = Some((supervisor.exits.map_or(1, |(count, _)| count + 1), status));
            supervisor.fruitless_exits += 1;
            supervisor.restart_at =
                Some(now + RESTART_BACKOFF * supervisor.fruitless_exits.min(10));
            if supervisor.is_faultless && (!status.success() || self.watch.apis.is_empty()) {
                let mut reason = format!("The service exited without a fault ({status}).");
                if self.watch.apis.is_empty() {
                    reason = format!("{reason} {}", self.why_not_reading());
                }
                return Err(Error::Unjudged(reason));
            }
            self.end_sessions()?;
        }
        let commits = !self.committed_topics().is_empty();
        // A process that is about to exit can still fetch records that it never looks at.
        let has_read_all = || self.is_fetched() && self.supervisor.fed_at_start == self.fed;
        let is_done = self.fed == 0 || if commits { self.is_committed() } else { has_read_all() };
        let is_due = self.supervisor.restart_at.is_some_and(|at| at <= self.now());
        if is_due && !(is_done && self.supervisor.has_finished()) {
            self.start_service()?;
        }
        Ok(())
    }

    /// Kills the service. It stays down until [`Self::start_service`].
    pub(super) fn kill_service(&mut self) -> Result<(), Error> {
        self.supervisor.restart_at = None;
        let Some(mut group) = self.supervisor.group.take() else { return Ok(()) };
        if let Some(command) = &self.setting.options.kill {
            let was_running = !group.has_ended();
            let killed = self.launcher.clean_up("--kill", command, self.setting.timer)?;
            if let (Err(reason), true) = (killed, was_running) {
                return Err(Error::Unjudged(reason));
            }
        }
        Ok(())
    }

    /// Sends SIGTERM, calls `meanwhile`, and kills the service if it has not ended within the grace period.
    pub(super) fn stop_service(
        &mut self,
        grace: Duration,
        meanwhile: &dyn Fn(&mut Self) -> Result<(), Error>,
    ) -> Result<(), Error> {
        // Without its group, the supervisor does not take the exit for a crash.
        let group = self.supervisor.group.take();
        self.supervisor.restart_at = None;
        let Some(mut group) = group else { return Ok(()) };
        group.signal(ChildSignal::Terminate);
        let start = self.now();
        let mut waited = meanwhile(self);
        while waited.is_ok() && !group.has_ended() && self.since(start) < grace {
            waited = self.tick();
        }
        self.supervisor.group = Some(group);
        self.kill_service()?;
        waited
    }

    /// Does at once what timeouts would do for a process that has died, which saves up to a minute.
    pub(super) fn end_sessions(&mut self) -> Result<(), Error> {
        self.look()?;
        for group in &self.watch.member_of {
            self.control.expire_members(group)?;
        }
        for id in &self.watch.open_transactions {
            self.control.time_out_transaction(id)?;
        }
        Ok(())
    }
}
