//! Keeps the instances of the service running, as systemd or Kubernetes would.

use std::time::Duration;

use ottla_system::sys::clock::wall_now;
use ottla_system::sys::os::ChildSignal;
use ottla_types::{SortedMap, TopicPartition};

use super::{Run, cannot_run_twice};
use crate::Error;
use crate::keeper::{Exit, Processes};
use crate::watch::{Commits, Fetch};

/// This is the index of the instance that every run has.
pub const FIRST: usize = 0;
/// This is the index of the instance that some faults add.
pub const SECOND: usize = 1;
/// An instance that has exited this often in a row without any progress is in a crash loop.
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

/// An instance is one copy of the service, through all its restarts.
#[derive(Default)]
pub struct Instance {
    /// The time of the last start, in milliseconds since 1970, or 0 before the first.
    pub started_ms: i64,
    /// The number of times that it has exited by itself.
    pub exit_count: u32,
    /// The last of those exits.
    pub last_exit: Option<Exit>,
    /// True while it is frozen, and once it has been stopped for good. What it has fetched does not count then.
    pub is_absent: bool,
    /// The number of records that had been fed by the last start.
    fed_at_start: usize,
    processes: Option<Processes>,
    fruitless_exits: u32,
    /// This is set when it has exited by itself, and not when it was killed.
    restart_at: Option<Duration>,
}

/// The supervisor has the service's processes and their history.
#[derive(Default)]
pub struct Supervisor {
    /// True in a run without faults, where the service may exit only when it is done.
    pub is_faultless: bool,
    /// The instances, of which the second has usually not been started.
    pub instances: [Instance; 2],
    /// The first restart after a kill or a failure.
    pub restart: Option<Restart>,
    /// The instance that has each connection to the broker, by its port.
    owners: SortedMap<u16, usize>,
}

impl Instance {
    /// Returns true if it has exited with code 0, and has not been started since.
    fn has_finished(&self) -> bool {
        self.restart_at.is_some() && self.last_exit.as_ref().is_some_and(Exit::is_success)
    }
}

impl Supervisor {
    /// Returns the exit of each instance that has just ended.
    pub fn take_exits(&self) -> [Option<Exit>; 2] {
        self.instances.each_ref().map(|it| it.processes.as_ref()?.take_exit())
    }

    /// Notes that the exits so far were no crash loop, or had a cause that is gone.
    pub fn note_progress(&mut self) {
        self.instances.iter_mut().for_each(|it| it.fruitless_exits = 0);
    }

    /// Returns true if an instance is in a crash loop.
    pub fn keeps_exiting(&self) -> bool {
        self.instances.iter().any(|it| it.fruitless_exits >= MAX_FRUITLESS_EXITS)
    }

    /// Returns how often the instances have exited by themselves.
    pub fn exit_count(&self) -> u32 {
        self.instances.iter().map(|it| it.exit_count).sum()
    }

    /// Returns true if the first instance has exited with code 0, and has not been started since.
    pub fn has_finished(&self) -> bool {
        self.instances[FIRST].has_finished()
    }

    /// Returns true once the second instance has been started.
    pub fn has_second(&self) -> bool {
        self.instances[SECOND].started_ms > 0
    }

    /// Returns what a message calls an instance.
    pub fn name(&self, index: usize) -> &'static str {
        match (self.has_second(), index) {
            (false, _) => "service",
            (true, FIRST) => "first instance",
            (true, _) => "second instance",
        }
    }

    /// Sends a signal to an instance. Returns false if that is not running.
    pub fn signal(&self, index: usize, signal: ChildSignal) -> bool {
        self.instances[index].processes.as_ref().map(|it| it.signal(signal)).is_some()
    }

    /// Returns true if the process that has made a fetch can still process its records.
    pub fn is_current(&self, fetch: &Fetch) -> bool {
        let instance = &self.instances[fetch.instance];
        !instance.is_absent && fetch.time_ms >= instance.started_ms
    }

    /// Returns the instance whose connection has this port. If the system does not tell, or the connection has
    /// closed already, it is the instance that has started last, because clients connect when they start.
    pub fn owner(&mut self, port: u16) -> usize {
        if self.has_second() && !self.owners.contains_key(&port) {
            for (index, instance) in self.instances.iter().enumerate() {
                let ports = instance.processes.iter().flat_map(Processes::ports);
                self.owners.extend(ports.map(|port| (port, index)));
            }
        }
        let [first, second] = &self.instances;
        let is_second = second.started_ms > first.started_ms && !second.is_absent;
        *self.owners.entry(port).or_insert(if is_second { SECOND } else { FIRST })
    }
}

impl Run<'_> {
    pub(super) fn start_instance(&mut self, index: usize) -> Result<(), Error> {
        debug_assert!(self.supervisor.instances[index].processes.is_none());
        if self.supervisor.instances[index].started_ms > 0 {
            self.note(&format!("Restarting the {}.", self.supervisor.name(index)));
            if self.supervisor.restart.is_none() && !self.supervisor.instances[index].has_finished()
            {
                let (commits, fetched) = (self.watch.commits.clone(), self.watch.fetched.clone());
                self.supervisor.restart = Some(Restart { time_ms: wall_now().0, commits, fetched });
            }
        }
        let instance = &mut self.supervisor.instances[index];
        (instance.started_ms, instance.restart_at, instance.fed_at_start) =
            (wall_now().0, None, self.fed);
        instance.processes =
            Some(self.launcher.start(self.setting.options, index, &self.proxies.variables)?);
        Ok(())
    }

    /// Handles an instance's exit, and restarts it when that is due. Exit code 0 with no input left means that it
    /// is done until more arrives.
    pub(super) fn supervise(&mut self, index: usize, exit: Option<Exit>) -> Result<(), Error> {
        if let Some(exit) = exit {
            let name = self.supervisor.name(index);
            self.note(&format!("The {name} has exited ({}).", exit.0));
            let (now, instance) = (self.now(), &mut self.supervisor.instances[index]);
            instance.processes = None;
            instance.exit_count += 1;
            instance.fruitless_exits += 1;
            instance.restart_at = Some(now + RESTART_BACKOFF * instance.fruitless_exits.min(10));
            instance.last_exit = Some(exit.clone());
            if self.supervisor.is_faultless && (!exit.is_success() || self.watch.apis.is_empty()) {
                let mut reason = format!("The {name} exited without a fault ({}).", exit.0);
                if self.fed == 0
                    && (self.watch.apis.is_empty() || self.control.mismatch().is_some())
                {
                    reason = format!("{reason} {}", self.why_not_reading());
                }
                if self.supervisor.has_second() {
                    reason.extend(self.fencing().map(|it| format!(" {it}")));
                    return Err(cannot_run_twice(&reason));
                }
                return Err(Error::Unjudged(reason));
            }
            self.end_sessions(index)?;
        }
        let instance = &self.supervisor.instances[index];
        let commits = !self.committed_topics().is_empty();
        // A process that is about to exit can still fetch records that it never looks at.
        let has_read_all = || self.is_fetched() && instance.fed_at_start == self.fed;
        let is_done =
            || self.fed == 0 || if commits { self.is_committed() } else { has_read_all() };
        let is_due = instance.restart_at.is_some_and(|at| at <= self.now());
        if is_due && !(instance.has_finished() && !self.supervisor.has_second() && is_done()) {
            self.start_instance(index)?;
        }
        Ok(())
    }

    /// Kills an instance. It stays down until [`Self::start_instance`].
    pub(super) fn kill_instance(&mut self, index: usize) -> Result<(), Error> {
        let instance = &mut self.supervisor.instances[index];
        instance.restart_at = None;
        let Some(mut processes) = instance.processes.take() else { return Ok(()) };
        if let Some(command) = &self.setting.options.kill {
            let was_running = !processes.have_ended();
            let killed = self.launcher.clean_up("--kill", command, self.setting.timer)?;
            if let (Err(reason), true) = (killed, was_running) {
                return Err(Error::Unjudged(reason));
            }
        }
        Ok(())
    }

    /// Sends SIGTERM, calls `meanwhile`, and kills the instance if it has not ended within the grace period.
    pub(super) fn stop_instance(
        &mut self,
        index: usize,
        grace: Duration,
        meanwhile: &dyn Fn(&mut Self) -> Result<(), Error>,
    ) -> Result<(), Error> {
        // Without its processes, the supervisor does not take the exit for a crash.
        let instance = &mut self.supervisor.instances[index];
        instance.restart_at = None;
        let Some(mut processes) = instance.processes.take() else { return Ok(()) };
        processes.signal(ChildSignal::Terminate);
        let start = self.now();
        let mut waited = meanwhile(self);
        while waited.is_ok() && !processes.have_ended() && self.since(start) < grace {
            waited = self.tick();
        }
        self.supervisor.instances[index].processes = Some(processes);
        self.kill_instance(index)?;
        waited
    }

    /// Does at once what timeouts would do for an instance that has died, which saves up to a minute.
    pub(super) fn end_sessions(&mut self, index: usize) -> Result<(), Error> {
        self.look()?;
        let is_alone = self.supervisor.instances[1 - index].processes.is_none();
        if is_alone {
            for group in &self.watch.member_of {
                self.control.expire_members(group, None)?;
            }
        }
        for ((group, member), _) in self.watch.members.take_where(|_, owner| *owner == index) {
            if !is_alone {
                self.control.expire_members(&group, Some(&member))?;
            }
        }
        for id in &self.watch.open_transactions {
            if is_alone || self.watch.producers.get(id) == Some(&index) {
                self.control.time_out_transaction(id)?;
            }
        }
        Ok(())
    }
}
