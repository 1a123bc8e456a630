//! Places one fault at its moment, between the waves of the input.

use std::time::Duration;

use serde_json::{Value, json};

use super::Run;
use super::evidence::Blow;
use crate::Error;
use crate::faults::{Action, BadRecord, Moment};
use crate::input::WAVES;
use crate::watch::Commits;

/// The service gets this long to finish the step that it has begun, before the fault strikes.
const STEP: Duration = Duration::from_millis(200);
/// A commit's response waits this long, which is enough to notice the commit and kill the service.
const COMMIT_DELAY_MS: u64 = 1000;
const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(1);
const BROKER_OUTAGE: Duration = Duration::from_secs(1);
const DATABASE_OUTAGE: Duration = Duration::from_secs(2);
/// Docker gives a container this long between SIGTERM and SIGKILL.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

impl Run<'_> {
    /// Feeds all waves but the last, and strikes. Returns what has happened, or `None` if the fault has not fired.
    pub(super) fn inject(&mut self, action: Action) -> Result<Option<Blow>, Error> {
        if action != Action::Kill(Moment::BeforeFirstCommit) && !self.profile.skips_warm_up {
            self.warm_up()?;
        }
        let before = self.watch.commits.clone();
        let has_fired = match action {
            Action::Kill(moment) => self.kill_at(moment)?,
            Action::Stop => self.stop()?,
            Action::Expel => self.expel()?,
            Action::FailWrite { effect, error } => {
                // The rules stay, so that each topic gets its turn.
                self.on_writes(&json!({ "effect": effect, "error": error, "times": 1 }))?;
                self.provoke(&has_hits)?
            }
            Action::BrokerAway => self.take_broker_away()?,
            Action::DatabaseAway => self.take_database_away(&before)?,
            Action::Insert(kind) => self.insert(kind)?,
        };
        let blow = Blow { action, before, during: self.watch.commits.clone() };
        self.supervisor.note_progress();
        self.feed_waves_before(WAVES - 1)?;
        if has_fired && matches!(action, Action::Kill(_) | Action::Stop) {
            self.end_sessions()?;
            self.start_service()?;
        }
        Ok(has_fired.then_some(blow))
    }

    /// Lets the service commit in every partition, so that only one fault is about a group without offsets.
    fn warm_up(&mut self) -> Result<(), Error> {
        self.feed_waves_before(1)?;
        if !self.wait(self.profile.patience(), &mut |run| Ok(run.caught_up_since().is_some()))? {
            return Err(Error::Unjudged(
                "The service did not process its first records, before any fault.".to_owned(),
            ));
        }
        if !self.profile.commits_to_end {
            self.linger(self.profile.commit_window(), &|_| false)?;
        }
        Ok(())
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

    fn on_apis(&self, apis: &[&str], rule: &Value) -> Result<Vec<u64>, Error> {
        let with = |api: &&str| {
            let mut rule = rule.clone();
            rule["api"] = (*api).into();
            self.control.add_rule(&rule)
        };
        apis.iter().map(with).collect()
    }

    fn on_writes(&self, rule: &Value) -> Result<Vec<u64>, Error> {
        let with = |topic: &String| {
            let mut rule = rule.clone();
            (rule["api"], rule["topic"]) = ("Produce".into(), topic.as_str().into());
            self.control.add_rule(&rule)
        };
        self.profile.written.iter().map(with).collect()
    }

    /// Brings the service to a moment, and keeps it there. Returns the rules that do so.
    fn reach(&mut self, moment: Moment) -> Result<Option<Vec<u64>>, Error> {
        let (hold, commit) = (json!({ "effect": "hold" }), [self.profile.commit_api()]);
        let (before, commits) = (self.watch.commits.clone(), !self.profile.committed.is_empty());
        let rules = match moment {
            Moment::DuringWrite => self.on_writes(&hold)?,
            Moment::InBatch if !self.profile.written.is_empty() => self.on_writes(&hold)?,
            Moment::InBatch if !commits => Vec::new(),
            Moment::InBatch | Moment::BeforeCommit => self.on_apis(&commit, &hold)?,
            Moment::BeforeFirstCommit => self.on_apis(&["OffsetCommit", commit[0]], &hold)?,
            Moment::AfterCommit => {
                self.on_apis(&commit, &json!({ "effect": "delay", "delay_ms": COMMIT_DELAY_MS }))?
            }
        };
        let (fetched, has_rules) = (self.watch.fetched.clone(), !rules.is_empty());
        let has_fetched = |run: &Self| run.watch.fetched != fetched;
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

    /// Feeds a wave, and returns true as soon as the service commits. It looks at nothing else meanwhile, because
    /// work that a service has left to another thread can be done within milliseconds.
    fn catch_commit(&mut self) -> Result<bool, Error> {
        self.look()?;
        self.feed_waves_before(self.wave + 1)?;
        let start = self.now();
        while self.since(start) < self.profile.commit_window() {
            if self.watch.read_commits(&mut self.control)? {
                return Ok(true);
            }
            self.setting.timer.pause(COMMIT_POLL_INTERVAL)?;
            (self.setting.on_tick)();
        }
        Ok(false)
    }

    fn kill_at(&mut self, moment: Moment) -> Result<bool, Error> {
        let Some(rules) = self.reach(moment)? else { return Ok(false) };
        self.kill_service()?;
        self.launcher.note("Killed the service.");
        // The held requests must die with their sender, even if the broker has not noticed its end yet.
        let disconnect = self.on_apis(&["all"], &json!({ "effect": "disconnect" }))?;
        let held = self.control.remove_rules(&rules)?;
        let ended = |run: &Self| {
            rules
                .iter()
                .chain(&disconnect)
                .filter_map(|it| run.watch.ended_by_rule.get(it))
                .sum::<u64>()
        };
        self.linger(2 * Duration::from_millis(COMMIT_DELAY_MS), &|run| ended(run) >= held)?;
        self.control.remove_rules(&disconnect)?;
        self.look()?;
        Ok(true)
    }

    fn stop(&mut self) -> Result<bool, Error> {
        let Some(rules) = self.reach(Moment::InBatch)? else { return Ok(false) };
        self.launcher.note("Sending SIGTERM to the service.");
        self.stop_service(GRACE_PERIOD, &|run| {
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
        self.launcher.note("Expelling the service from its group.");
        let mut has_members = false;
        for group in &self.profile.member_of {
            has_members |= self.control.expire_members(group)?;
        }
        self.control.remove_rules(&rules)?;
        Ok(has_members)
    }

    fn take_broker_away(&mut self) -> Result<bool, Error> {
        let fail = |error: &str| json!({ "effect": "error", "error": error });
        // librdkafka 2.16 can hang in a transaction once its only broker has disconnected, on Kafka too. These
        // errors are what it gets from a real cluster while one broker is away.
        if self.profile.has_transactions {
            self.on_apis(&["Produce"], &fail("NOT_LEADER_OR_FOLLOWER"))?;
            self.on_apis(&["TxnOffsetCommit", "EndTxn"], &fail("COORDINATOR_NOT_AVAILABLE"))?;
        } else {
            self.on_apis(&["all"], &json!({ "effect": "disconnect" }))?;
        }
        let has_fired = self.provoke(&has_hits)?;
        self.linger(BROKER_OUTAGE, &|_| false)?;
        self.control.clear_rules()?;
        Ok(has_fired)
    }

    fn take_database_away(&mut self, before: &Commits) -> Result<bool, Error> {
        let options = self.setting.options;
        self.launcher.note("Taking the database away.");
        let outage =
            self.run_option("--database-down", options.database_down.as_deref()).and_then(|()| {
                let fetched = self.watch.fetched.clone();
                let has_noticed = self.provoke(&|run| {
                    Ok(run.watch.fetched != fetched || run.supervisor.exits.is_some())
                })?;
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
        self.launcher.note("The database is back.");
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
        self.feed(&Vec::from_iter(&records))?;
        Ok(true)
    }
}

fn has_hits(run: &mut Run<'_>) -> Result<bool, Error> {
    Ok(run.control.hits()? > 0)
}
