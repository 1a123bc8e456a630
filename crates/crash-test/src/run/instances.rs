//! The faults with two instances: a second one comes and goes, or the first one becomes a zombie.

use std::time::Duration;

use ottla_client::groups::{self, Group};
use ottla_system::sys::os::ChildSignal;
use ottla_types::{SortedSet, TopicPartition};

use super::Run;
use super::injection::{GRACE_PERIOD, STEP};
use super::supervisor::{FIRST, SECOND};
use crate::Error;
use crate::faults::Effect;
use crate::input::WAVES;
use crate::profile::LONGEST_BACKOFF;

const HEARTBEATS: [&str; 3] = ["Heartbeat", "ConsumerGroupHeartbeat", "StreamsGroupHeartbeat"];
/// With default settings, every client sends a heartbeat within this time.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(3500);
/// A zombie can work for this long before it can learn that it has been expelled.
const IGNORANCE: Duration = Duration::from_secs(1);
/// An idle consumer sends a fetch, or gets its response, within this time.
const FETCH_INTERVAL: Duration = Duration::from_secs(2);
/// A zombie's buffered work is awaited for at most this long.
const LATE_FLUSH: Duration = Duration::from_secs(5);

/// Returns the error for a service whose faults with two instances cannot be judged.
pub fn cannot_run_twice(reason: &str) -> Error {
    Error::NotTwice(format!(
        "The service cannot run twice. {reason} Each instance gets its number in OTTLA_INSTANCE, for ids that must differ, and the second gets a free port in each variable that --port-env names. If only one instance ever runs, pass --instances 1."
    ))
}

impl Run<'_> {
    /// Starts a second instance while the first has unfinished records, and stops it again.
    pub(super) fn scale(&mut self) -> Result<bool, Error> {
        let partitions = self.assigned_partitions();
        // The heartbeats can be held only briefly, so the second instance waits at the door until they are.
        let door = self.on_apis(&["JoinGroup"], Effect::Hold)?;
        self.start_second()?;
        self.await_second(&|run| Ok(run.control.hits()? > 0 || run.watch.has_member_of(SECOND)))?;
        let heartbeats = self.on_apis(&HEARTBEATS, Effect::Hold)?;
        self.control.remove_rules(&door)?;
        let is_held = |run: &mut Self| {
            run.control.hits().is_ok_and(|it| it > 0) && run.stable_groups().is_none()
        };
        self.linger(HEARTBEAT_INTERVAL, &is_held)?;
        self.feed_waves_before(self.wave + 1)?;
        self.linger_for_fetch()?;
        self.control.remove_rules(&heartbeats)?;
        self.await_second(&|run| Ok(run.is_shared(&partitions)))?;
        self.note("The instances have shared the partitions.");
        if !self.has_member(SECOND, &|partitions| partitions > 0) {
            self.gaps.push(
                "partitions that move to a new instance (the second one got none)".to_owned(),
            );
        }
        self.feed_waves_before(WAVES - 1)?;
        self.let_catch_up()?;
        self.note("Sending SIGTERM to the second instance.");
        self.stop_instance(SECOND, GRACE_PERIOD, &|_| Ok(()))?;
        self.supervisor.instances[SECOND].is_absent = true;
        self.end_sessions(SECOND)?;
        Ok(true)
    }

    /// Freezes the first instance with records in its socket, lets a second one finish all input, and wakes the
    /// first one up. Returns false if that has exited before it could be frozen.
    pub(super) fn make_zombie(&mut self) -> Result<bool, Error> {
        let fetches = self.on_apis(&["Fetch"], Effect::Hold)?;
        self.linger(FETCH_INTERVAL, &|run| run.control.hits().is_ok_and(|it| it > 0))?;
        // Some clients have a connection for each partition.
        self.linger(STEP, &|_| false)?;
        if !self.supervisor.signal(FIRST, ChildSignal::Pause) {
            return Ok(false);
        }
        self.note("Froze the first instance with SIGSTOP.");
        self.feed_waves_before(self.wave + 1)?;
        self.control.remove_rules(&fetches)?;
        self.linger_for_fetch()?;
        self.supervisor.instances[FIRST].is_absent = true;
        self.end_sessions(FIRST)?;
        self.start_second()?;
        self.await_second(&|run| {
            Ok(run.has_member(SECOND, &|_| true) && run.unread_partition().is_none())
        })?;
        self.feed_waves_before(WAVES)?;
        self.let_catch_up()?;
        self.linger(self.profile.lateness + STEP, &|_| false)?;

        // A zombie that can fetch reads on, and repairs its own damage.
        let fetches = self.on_apis(&["Fetch"], Effect::Hold)?;
        let heartbeats = self.on_apis(&HEARTBEATS, Effect::Hold)?;
        self.note("Woke the first instance with SIGCONT.");
        self.supervisor.signal(FIRST, ChildSignal::Resume);
        self.supervisor.instances[FIRST].is_absent = false;
        let (woken, started_ms) = (self.now(), self.supervisor.instances[FIRST].started_ms);
        self.linger(IGNORANCE, &|_| false)?;
        self.control.remove_rules(&heartbeats)?;
        let has_exited = |run: &Self| run.supervisor.instances[FIRST].started_ms != started_ms;
        self.linger(HEARTBEAT_INTERVAL, &|run| {
            has_exited(run) || run.times.lookup > woken + IGNORANCE
        })?;
        self.control.remove_rules(&fetches)?;
        // The second instance would hide that the first one hangs.
        let limit = LONGEST_BACKOFF.max(self.profile.patience());
        self.is_zombie_stuck = !self
            .wait(limit, &mut |run| Ok(has_exited(run) || run.has_member(FIRST, &|_| true)))?;
        let flush = self.profile.commit_delay.min(LATE_FLUSH) + self.profile.lateness + IGNORANCE;
        self.linger(flush.saturating_sub(self.since(woken)), &|_| false)?;
        Ok(true)
    }

    /// Starts a second instance while there is no input, and lets both work without any fault.
    pub(super) fn run_two(&mut self) -> Result<bool, Error> {
        let partitions = self.assigned_partitions();
        self.supervisor.is_faultless = true;
        self.start_second()?;
        self.await_second(&|run| Ok(run.is_shared(&partitions)))?;
        // An instance can join its group before it binds its port.
        self.linger(self.profile.startup + IGNORANCE, &|_| false)?;
        Ok(true)
    }

    fn start_second(&mut self) -> Result<(), Error> {
        self.note("Starting a second instance.");
        self.start_instance(SECOND)
    }

    /// Waits for a step of the second instance's start. One exit can be an accident of the rebalance.
    fn await_second(
        &mut self,
        is_done: &dyn Fn(&mut Self) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        let is_failing = |run: &Self| run.supervisor.instances.iter().any(|it| it.exit_count > 1);
        let limit = LONGEST_BACKOFF.max(self.profile.patience());
        if self.wait(limit, &mut |run| Ok(is_failing(run) || is_done(run)?))? && !is_failing(self) {
            return Ok(());
        }
        let reason = self.exits().unwrap_or_else(|| {
            let groups = Vec::from_iter(self.profile.member_of.iter().map(|it| format!("{it:?}")));
            format!(
                "Two instances did not become members of group {} within {} s.",
                groups.join(" or "),
                limit.as_secs()
            )
        });
        Err(cannot_run_twice(&Vec::from_iter([reason].into_iter().chain(self.fencing())).join(" ")))
    }

    fn linger_for_fetch(&mut self) -> Result<(), Error> {
        self.look()?;
        self.linger(FETCH_INTERVAL, &|run| run.is_fetched())
    }

    /// Returns the groups that the service joins at every start, unless one is rebalancing.
    fn stable_groups(&mut self) -> Option<Vec<(String, Group)>> {
        let describe = |name: &String| {
            let group = groups::describe_any(&mut self.control.client, name).ok()?;
            matches!(&*group.state, "Stable" | "Empty").then(|| (name.clone(), group))
        };
        self.profile.member_of.iter().map(describe).collect()
    }

    fn assigned_partitions(&mut self) -> SortedSet<(String, TopicPartition)> {
        let mut assigned = SortedSet::new();
        for (name, group) in self.stable_groups().unwrap_or_default() {
            let partitions = group.members.into_iter().flat_map(|it| it.assigned);
            assigned.extend(partitions.map(|it| (name.clone(), it)));
        }
        assigned
    }

    /// Returns true if no group is rebalancing, and one has a member of this instance whose number of partitions
    /// passes a test.
    fn has_member(&mut self, instance: usize, test: &dyn Fn(usize) -> bool) -> bool {
        self.stable_groups().unwrap_or_default().into_iter().any(|(name, group)| {
            let mut members = group.members.into_iter().filter(|it| test(it.assigned.len()));
            members.any(|it| self.watch.members.get(&(name.clone(), it.id)) == Some(&instance))
        })
    }

    /// Returns true if both instances are members, and these partitions have their owners. A cooperative group is
    /// also stable between its two rebalances.
    fn is_shared(&mut self, partitions: &SortedSet<(String, TopicPartition)>) -> bool {
        self.since(self.times.lookup) >= STEP
            && [FIRST, SECOND].into_iter().all(|it| self.has_member(it, &|_| true))
            && partitions.is_subset(&self.assigned_partitions())
    }
}
