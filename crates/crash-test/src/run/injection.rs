//! Places one fault at its moment, between the waves of the input.

use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_types::{SortedMap, TopicPartition};

use super::Run;
use super::evidence::Blow;
use super::supervisor::FIRST;
use crate::Error;
use crate::control::Rule;
use crate::faults::{Action, BadRecord, Effect, Moment, RETRIABLE};
use crate::input::WAVES;
use crate::watch::Commits;

/// The service gets this long to finish the step that it has begun, before the fault strikes.
pub const STEP: Duration = Duration::from_millis(200);
/// A commit's response waits this long, which is enough to notice the commit and kill the service.
const COMMIT_DELAY: Duration = Duration::from_secs(1);
const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// While only the commits are followed, everything else is looked at this often.
const GLANCE_INTERVAL: Duration = Duration::from_millis(500);
/// This outlasts the retries of services that give up after a few.
const WRITE_OUTAGE: Duration = Duration::from_secs(10);
const BROKER_OUTAGE: Duration = Duration::from_secs(1);
const DATABASE_OUTAGE: Duration = Duration::from_secs(2);
/// Docker gives a container this long between SIGTERM and SIGKILL.
pub const GRACE_PERIOD: Duration = Duration::from_secs(10);

impl Run<'_> {
    /// Feeds all waves but the last, and strikes. Returns what has happened, or `None` if the fault has not fired.
    /// `topic` is the one that this run is about, if the fault has a run for each.
    pub(super) fn inject(
        &mut self,
        action: Action,
        topic: Option<&str>,
    ) -> Result<Option<Blow>, Error> {
        let is_early =
            matches!(action, Action::Kill(Moment::BeforeFirstCommit) | Action::KillWhenCaughtUp);
        if !is_early && !self.profile.skips_warm_up {
            self.warm_up()?;
        }
        self.watch.timeline.has_begun = true;
        let (before, mut lasted) = (self.watch.commits.clone(), None);
        let has_fired = match action {
            Action::Check(_) | Action::Sweep(_) => true,
            Action::Kill(moment) => self.kill_at(moment)?,
            Action::KillWhenCaughtUp => self.kill_when_caught_up()?,
            Action::FeedAhead { kills } => self.feed_ahead(topic.unwrap_or_default(), kills)?,
            Action::Stop => self.stop()?,
            Action::Expel => self.expel()?,
            Action::FailWrite(effect) => {
                if let Some(topic) = topic {
                    self.profile.written = vec![topic.to_owned()];
                }
                self.note(&format!(
                    "The next write to {} will fail.",
                    self.profile.written.join(" and to ")
                ));
                // The rules stay, so that each topic gets its turn.
                self.on_writes(effect, true)?;
                self.provoke(&has_hits)?
            }
            Action::FailAllWrites(error) => {
                lasted = self.fail_all_writes(error)?;
                lasted.is_some()
            }
            Action::RetryFirstWrite => self.retry_first_write()?,
            Action::BrokerAway => self.take_broker_away()?,
            Action::DatabaseAway => self.take_database_away(&before)?,
            Action::Insert(kind) => self.insert(kind)?,
            Action::RepeatInput => self.repeat_input()?,
            Action::Scale => self.scale()?,
            Action::Zombie => self.make_zombie()?,
            Action::RunTwo => self.run_two()?,
        };
        let blow = Blow { action, before, during: self.watch.commits.clone(), lasted };
        self.supervisor.note_progress();
        self.feed_waves_before(WAVES - 1)?;
        if has_fired
            && matches!(action, Action::Kill(_) | Action::Stop | Action::FeedAhead { kills: true })
        {
            self.restart()?;
        }
        Ok(has_fired.then_some(blow))
    }

    /// Starts the service again after it was killed.
    pub(super) fn restart(&mut self) -> Result<(), Error> {
        self.end_sessions(FIRST)?;
        if self.profile.is_producer {
            self.send(1);
        }
        self.start_instance(FIRST)
    }

    pub(super) fn kill(&mut self) -> Result<(), Error> {
        self.kill_instance(FIRST)?;
        self.note("Killed the service.");
        Ok(())
    }

    /// Lets the service commit in every partition, so that only one fault is about a group without offsets.
    pub(super) fn warm_up(&mut self) -> Result<(), Error> {
        self.feed_waves_before(1)?;
        if !self.let_catch_up()? {
            return Err(Error::Unjudged(
                "The service did not process its first records, before any fault.".to_owned(),
            ));
        }
        Ok(())
    }

    /// Waits until the service has committed what it will commit of its input. Returns false if it stalls.
    pub(super) fn let_catch_up(&mut self) -> Result<bool, Error> {
        let has_caught_up =
            self.wait(self.profile.patience(), &mut |run| Ok(run.caught_up_since().is_some()))?;
        if !self.profile.commits_to_end {
            self.linger(self.profile.commit_window(), &|_| false)?;
        }
        Ok(has_caught_up)
    }

    /// Feeds a wave, and waits for its effect. A filter can drop a whole wave, so the next one gets a turn too.
    fn provoke(
        &mut self,
        has_effect: &dyn Fn(&mut Self) -> Result<bool, Error>,
    ) -> Result<bool, Error> {
        while self.wave < WAVES - 1 {
            self.feed_waves_before(self.wave + 1)?;
            let limit = self.profile.settle() + self.profile.commit_window() + self.profile.startup;
            if self.wait(limit, &mut |run| has_effect(run))? {
                return Ok(true);
            }
        }
        self.wait(self.profile.patience(), &mut |run| has_effect(run))
    }

    pub(super) fn on_apis(&self, apis: &[&str], effect: Effect) -> Result<Vec<u64>, Error> {
        apis.iter()
            .map(|api| self.control.add_rule(Rule { api, topic: None, effect, is_once: false }))
            .collect()
    }

    fn on_writes(&self, effect: Effect, is_once: bool) -> Result<Vec<u64>, Error> {
        let topics = self.profile.written.iter();
        topics
            .map(|it| {
                self.control.add_rule(Rule { api: "Produce", topic: Some(it), effect, is_once })
            })
            .collect()
    }

    /// Brings the service to a moment, and keeps it there. Returns the rules that do so.
    fn reach(&mut self, moment: Moment) -> Result<Option<Vec<u64>>, Error> {
        let (hold, commit) = (Effect::Hold, [self.profile.commit_api()]);
        let (before, commits) = (self.watch.commits.clone(), !self.profile.committed.is_empty());
        let rules = match moment {
            Moment::DuringWrite => self.on_writes(hold, false)?,
            Moment::InBatch if !self.profile.written.is_empty() => self.on_writes(hold, false)?,
            Moment::InBatch if !commits => Vec::new(),
            Moment::InBatch | Moment::BeforeCommit => self.on_apis(&commit, hold)?,
            Moment::BeforeFirstCommit => self.on_apis(&["OffsetCommit", commit[0]], hold)?,
            Moment::AfterCommit => self.on_apis(&commit, Effect::Delay(COMMIT_DELAY))?,
        };
        let (fetched, has_rules) = (self.intake(), !rules.is_empty());
        let has_fetched = |run: &Self| run.intake() != fetched;
        if moment == Moment::AfterCommit && self.catch_commit()? {
            return Ok(Some(rules));
        }
        let is_reached = self.provoke(&|run| match moment {
            Moment::AfterCommit => Ok(run.watch.commits != before),
            Moment::BeforeFirstCommit => Ok(has_fetched(run)),
            _ if has_rules => has_hits(run),
            _ => Ok(has_fetched(run)),
        })?;
        match moment {
            Moment::DuringWrite if is_reached => {
                // A service that does not wait for its writes must get to its commit.
                self.linger(self.profile.commit_window(), &|run| run.watch.commits != before)?;
            }
            // Auto commit also sends offsets that have not changed, so the held commit can precede the work.
            Moment::BeforeCommit | Moment::BeforeFirstCommit => self.linger(STEP, &|_| false)?,
            _ => {}
        }
        Ok(is_reached.then_some(rules))
    }

    /// Feeds a wave, and returns true as soon as the service commits.
    fn catch_commit(&mut self) -> Result<bool, Error> {
        self.look()?;
        let before = self.watch.commits.clone();
        self.feed_waves_before(self.wave + 1)?;
        self.follow_commits(self.profile.commit_window(), &|commits| *commits != before)
    }

    /// Returns true as soon as the commits pass a test, or false if there is no progress for `limit`. It looks at
    /// little else meanwhile, because work that a service has left to another thread can be done within milliseconds.
    fn follow_commits(
        &mut self,
        limit: Duration,
        test: &dyn Fn(&Commits) -> bool,
    ) -> Result<bool, Error> {
        let mut glance = self.now();
        while self.since(self.times.progress) < limit && !self.supervisor.keeps_exiting() {
            if self.watch.read_commits(&mut self.control)? {
                self.times.progress = self.now();
            }
            if test(&self.watch.commits) {
                return Ok(true);
            }
            self.setting.timer.pause(COMMIT_POLL_INTERVAL)?;
            if self.since(glance) > GLANCE_INTERVAL {
                self.observe()?;
                glance = self.now();
            }
        }
        Ok(false)
    }

    /// Kills the service each time that its commits reach the end of a wave. A pool of workers is then still busy.
    fn kill_when_caught_up(&mut self) -> Result<bool, Error> {
        // Some services always stay one record behind, and others commit only now and then.
        let (slack, limit) = match self.profile.commits_to_end {
            true => (0, self.profile.patience()),
            false => (1, self.profile.commit_window() + STEP),
        };
        let committed = self.profile.committed.clone();
        while self.wave < WAVES - 1 {
            self.look()?;
            let mut ends = SortedMap::<&TopicPartition, i64>::new();
            for record in self.setting.input.wave(self.wave) {
                let end = self.watch.logs.get(&record.partition).map_or(0, |it| it.end);
                *ends.entry(&record.partition).or_insert(end - slack) += 1;
            }
            let is_caught_up = |commits: &Commits| {
                ends.iter().all(|(partition, end)| {
                    let mut groups = committed.iter().filter(|it| *it.1 == *partition.topic);
                    groups.all(|it| commits.get(&(it.0.clone(), (*partition).clone())) >= Some(end))
                })
            };
            self.feed_waves_before(self.wave + 1)?;
            let has_caught_up = self.follow_commits(limit, &is_caught_up)?;
            if !has_caught_up && slack == 0 {
                break;
            }
            self.kill()?;
            self.restart()?;
            // On a busy machine, the service can finish the work that it has committed before the kill arrives.
            if has_caught_up && self.watch.timeline.has_write_after_commit() && self.gaps.is_empty()
            {
                self.gaps.push(
                    "a kill between a commit and the writes right after it (they were faster)"
                        .to_owned(),
                );
            }
            self.await_reading()?;
        }
        Ok(self.supervisor.restart.is_some())
    }

    /// Feeds all records of one topic, and lets the service commit them. A join then has them only in its state.
    fn feed_ahead(&mut self, topic: &str, kills: bool) -> Result<bool, Error> {
        let input = self.setting.input;
        let records = (self.wave..WAVES).flat_map(|wave| input.wave(wave));
        self.note(&format!("Letting {topic} get ahead of the other input."));
        self.feed(&Vec::from_iter(records.filter(|it| *it.partition.topic == *topic)))?;
        self.ahead = Some(topic.to_owned());
        self.wait(self.profile.patience(), &mut |run| Ok(run.is_fetched()))?;
        // A correct join may commit a record only when its partner has arrived.
        self.linger(self.profile.commit_window() + STEP, &|run| run.is_committed())?;
        if kills {
            self.kill()?;
        }
        Ok(true)
    }

    fn kill_at(&mut self, moment: Moment) -> Result<bool, Error> {
        let Some(rules) = self.reach(moment)? else { return Ok(false) };
        self.kill()?;
        // The held requests must die with their sender, even if the broker has not noticed its end yet.
        let disconnect = self.on_apis(&["all"], Effect::Disconnect)?;
        let held = self.control.remove_rules(&rules)?;
        let ended = |run: &Self| {
            rules
                .iter()
                .chain(&disconnect)
                .filter_map(|it| run.watch.ended_by_rule.get(it))
                .sum::<u64>()
        };
        self.linger(2 * COMMIT_DELAY, &|run| ended(run) >= held)?;
        self.control.remove_rules(&disconnect)?;
        self.look()?;
        Ok(true)
    }

    fn stop(&mut self) -> Result<bool, Error> {
        let Some(rules) = self.reach(Moment::InBatch)? else { return Ok(false) };
        self.note("Sending SIGTERM to the service.");
        self.stop_instance(FIRST, GRACE_PERIOD, &|run| {
            run.linger(STEP, &|_| false)?;
            run.control.remove_rules(&rules).map(drop)
        })?;
        // The service may have exited before the signal.
        self.control.clear_rules()?;
        self.look()?;
        Ok(true)
    }

    fn expel(&mut self) -> Result<bool, Error> {
        let Some(rules) = self.reach(Moment::InBatch)? else { return Ok(false) };
        self.note("Expelling the service from its group.");
        let mut has_members = false;
        for group in &self.profile.member_of {
            has_members |= self.control.expire_members(group, None)?;
        }
        self.control.remove_rules(&rules)?;
        Ok(has_members)
    }

    /// Fails the writes to all topics, even to one that only a failure leads to, until the service exits or has had
    /// time to give up. Returns how long that was.
    fn fail_all_writes(&mut self, error: ErrorCode) -> Result<Option<Duration>, Error> {
        self.note(&format!("All writes now fail with {}.", error.name()));
        let exits = self.supervisor.exit_count();
        self.on_apis(&["Produce"], Effect::Error(error))?;
        if !self.provoke(&has_hits)? {
            return Ok(None);
        }
        let start = self.now();
        self.linger(WRITE_OUTAGE, &|run| {
            run.supervisor.exit_count() > exits && !run.profile.exits_when_done
        })?;
        self.control.clear_rules()?;
        self.note("Writes work again.");
        Ok(Some(self.since(start)))
    }

    /// Holds a write until later ones wait behind it, and then fails only that one.
    fn retry_first_write(&mut self) -> Result<bool, Error> {
        let held = self.on_writes(Effect::Hold, false)?;
        self.on_writes(Effect::Error(RETRIABLE), true)?;
        let has_fired = self.provoke(&has_hits)?;
        while self.wave < WAVES {
            self.feed_waves_before(self.wave + 1)?;
            self.linger(2 * STEP, &|_| false)?;
        }
        self.note("Failing the first of the writes that wait.");
        self.control.remove_rules(&held)?;
        Ok(has_fired)
    }

    /// Feeds each wave twice in a row, as a producer does that repeats a batch.
    fn repeat_input(&mut self) -> Result<bool, Error> {
        self.note("From now on, each record arrives twice.");
        while self.wave < WAVES {
            let records = self.setting.input.wave(self.wave);
            self.wave += 1;
            self.feed(&records)?;
            // Some services recognize a duplicate only within one batch.
            self.linger(self.profile.settle(), &|run| {
                run.is_fetched() && run.since(run.times.progress) > STEP
            })?;
            self.feed(&records)?;
        }
        Ok(true)
    }

    fn take_broker_away(&mut self) -> Result<bool, Error> {
        self.note("The broker is away.");
        // librdkafka 2.16 can hang in a transaction once its only broker has disconnected, on Kafka too. These
        // errors are what it gets from a real cluster while one broker is away.
        if self.profile.has_transactions {
            self.on_apis(&["Produce"], Effect::Error(ErrorCode::NotLeaderOrFollower))?;
            self.on_apis(
                &["TxnOffsetCommit", "EndTxn"],
                Effect::Error(ErrorCode::CoordinatorNotAvailable),
            )?;
        } else {
            self.on_apis(&["all"], Effect::Disconnect)?;
        }
        let has_fired = self.provoke(&has_hits)?;
        self.linger(BROKER_OUTAGE, &|_| false)?;
        self.control.clear_rules()?;
        self.note("The broker is back.");
        Ok(has_fired)
    }

    fn take_database_away(&mut self, before: &Commits) -> Result<bool, Error> {
        let options = self.setting.options;
        self.note("Taking the database away.");
        let outage =
            self.run_option("--database-down", options.database_down.as_deref()).and_then(|()| {
                let fetched = self.intake();
                let has_noticed =
                    self.provoke(&|run| Ok(run.intake() != fetched || run.has_exits()))?;
                self.linger(DATABASE_OUTAGE, &|_| false)?;
                self.linger(
                    self.profile.commit_window().saturating_sub(DATABASE_OUTAGE),
                    &|run| run.watch.commits != *before,
                )?;
                Ok(has_noticed)
            });
        // The user gets the database back even after Ctrl-C.
        let command = options.database_up.as_deref().unwrap_or_default();
        self.launcher
            .clean_up("--database-up", command, self.setting.timer)?
            .map_err(Error::Unjudged)?;
        self.note("The database is back.");
        outage
    }

    /// Puts a bad record after the first record of the next wave, in each input topic.
    fn insert(&mut self, kind: BadRecord) -> Result<bool, Error> {
        let input = self.setting.input;
        let mut records = Vec::from_iter(input.wave(self.wave).into_iter().cloned());
        for topic in input.topics() {
            if let Some(index) = records.iter().position(|it| *it.partition.topic == *topic) {
                records.insert(index + 1, input.bad_record(&records[index], kind));
            }
        }
        self.wave += 1;
        self.note("Feeding a bad record.");
        self.feed(&Vec::from_iter(&records))?;
        Ok(true)
    }
}

fn has_hits(run: &mut Run<'_>) -> Result<bool, Error> {
    Ok(run.control.hits()? > 0)
}
