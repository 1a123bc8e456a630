//! The two runs without faults, which teach what the service produces and how it works.
//!
//! The runs differ as much as a correct service allows, so that a field which depends on batches, on the order
//! of partitions or on offsets is not compared.

use std::time::Duration;

use ottla_system::sys::clock::wall_now;

use super::sender::REQUESTS_PER_WAVE;
use super::supervisor::FIRST;
use super::{LinesGuard, Run};
use crate::Error;
use crate::input::WAVES;
use crate::judge::{Context, Expectation, Results, Sample, Source, looks_like_dead_letters};
use crate::profile::{LONGEST_SILENCE, Profile};
use crate::steps::{self, Seen};

/// The second run feeds this many records one at a time, and waits this long at most for each to be fetched.
const SINGLE_RECORDS: usize = 40;
const FETCH_TIMEOUT: Duration = Duration::from_millis(500);
/// The results may go on changing for this long after the last progress with the input.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// A request that arrives this long after the kill, within the second time, comes from a process that has survived.
const SURVIVAL: (i64, Duration) = (200, Duration::from_millis(1200));

/// The service's statements count as idle ones from this time after its last result or commit.
const IDLE_AFTER: Duration = Duration::from_millis(1500);
/// A poller gets the time to take its steps for this many single records or requests.
const PACED_UNITS: usize = 4;

/// This is what the first run has shown.
pub struct Baseline {
    sample: Sample,
    seen: Vec<Seen>,
}

impl Run<'_> {
    /// Feeds all input at once, and returns what the service has done with it.
    pub fn first_baseline(&mut self, guard: &mut LinesGuard) -> Result<Baseline, Error> {
        self.feed_at_once(guard).map_err(|error| match (error, self.proxies.why_unusable()) {
            (Error::Unjudged(_), Some(reason)) => Error::Unjudged(reason),
            (error, _) => error,
        })
    }

    fn feed_at_once(&mut self, guard: &mut LinesGuard) -> Result<Baseline, Error> {
        self.supervisor.is_faultless = true;
        self.begin(guard, Duration::from_millis(500))?;
        self.ignore_periodic_calls()?;
        self.seen.clear();
        let (at_start, early_calls) = (self.watch.records.clone(), self.calls.len());
        match self.profile.is_producer {
            true => self.feed_waves_before(WAVES)?,
            false => self.feed(&self.setting.input.all())?,
        }
        self.await_silence(&|_| false)?;
        if !self.profile.is_producer {
            self.ignore_calls_at_start(early_calls);
        }
        // Each restart would add an event such as "started", which is no duplicate.
        let unrelated =
            self.watch.records.take_where(|topic, items| at_start.get(topic) == Some(items));
        self.profile.unrelated = unrelated.into_iter().map(|(topic, _)| topic).collect();
        if let Some(dependency) = self.proxies.unused() {
            return Err(Error::Unjudged(format!(
                "The service never connected to {}. Check that it takes the address from there, and that no file such as .env overrides it. A container needs --network host.",
                dependency.option()
            )));
        } else if let Some(reason) = self.why_no_results() {
            return Err(Error::Unjudged(reason));
        }
        let idle_for =
            self.since(self.times.progress.max(self.times.result)).saturating_sub(IDLE_AFTER);
        let idle_since = wall_now().0 - idle_for.as_millis() as i64;
        self.profile.idle.add(self.seen.iter().filter(|it| it.time_ms > idle_since));
        // Each request has a new number, so no earlier result can stand in for one of its own.
        if !self.profile.is_producer {
            guard.remember(&self.lines);
        }
        self.learn();
        let sample = self.sample();
        self.check_kill()?;
        Ok(Baseline { sample, seen: std::mem::take(&mut self.seen) })
    }

    /// Watches the stubs while there is no input. The results would never settle with calls that go on meanwhile.
    fn ignore_periodic_calls(&mut self) -> Result<(), Error> {
        if self.setting.options.stub.is_empty() {
            return Ok(());
        }
        let (settle, before) = (self.profile.settle(), self.calls.len());
        self.linger(settle, &|_| false)?;
        // The calls for a producer's first request can come late, but do not go on.
        let later = self.calls.len();
        if later > before {
            self.linger(settle, &|_| false)?;
            self.ignore_calls(Vec::from_iter(later..self.calls.len()));
        }
        Ok(())
    }

    /// Ignores the first calls, such as a login that each restart would repeat, unless the input causes their like.
    fn ignore_calls_at_start(&mut self, count: usize) {
        let is_rare = |index: &usize| {
            let alike = self.calls.iter().filter(|it| it.statement == self.calls[*index].statement);
            alike.count() * 4 < self.fed
        };
        self.ignore_calls((0..count).filter(is_rare).collect());
    }

    /// Takes the calls with these indexes, and all of their kind, for no results and no steps.
    fn ignore_calls(&mut self, indexes: Vec<usize>) {
        for call in indexes.into_iter().map(|it| &self.calls[it]) {
            self.profile.idle.insert(call.dependency, &call.statement);
            self.profile.idle_calls.insert(call.statement.name.clone());
        }
        self.calls.retain(|it| !self.profile.idle.has(it.dependency, &it.statement));
    }

    /// Feeds the input one record at a time, and returns what both runs have in common.
    pub fn second_baseline(
        &mut self,
        guard: &mut LinesGuard,
        Baseline { sample, seen }: &Baseline,
        context: &Context,
    ) -> Result<Expectation, Error> {
        self.supervisor.is_faultless = true;
        // The offsets of the first run's groups mean nothing if the service now has other groups.
        let earlier = self.profile.clone();
        (self.profile.member_of, self.profile.committed, self.watch.committers) =
            Default::default();
        self.begin(guard, Duration::from_millis(500))?;
        let units = self.feed_singly(&earlier)?;
        let groups = |run: &Self| {
            Vec::from_iter(run.watch.member_of.iter().chain(&run.watch.committers).cloned())
        };
        let mut stale = earlier.groups();
        stale.retain(|it| !groups(self).iter().any(|group| group == it));
        let is_new = |group: &String| !earlier.groups().contains(&**group);
        if let Some((old, new)) = stale.first().zip(groups(self).into_iter().find(is_new))
            && earlier.committed.iter().all(|it| stale.contains(&*it.0))
        {
            return Err(Error::Unjudged(format!(
                "The service takes a new group at each start, {old:?} and then {new:?}, so it cannot go on where it stopped. Give it a fixed group.id."
            )));
        }
        let counts =
            |results: &Results| Vec::from_iter(results.iter().map(|it| (it.0.clone(), it.1.len())));
        let learn = |run: &Self| match earlier.is_producer {
            true => Expectation::learn_requests([sample, &run.sample()], context),
            false => Expectation::learn([&sample.results, &run.results()], context),
        };
        let is_as_many =
            |run: &Self| earlier.is_producer || counts(&run.results()) == counts(&sample.results);
        self.await_silence(&|run| is_as_many(run) && learn(run).is_ok())?;
        self.learn();
        // A fault must not wait for a group that only one start had.
        self.profile.member_of.retain(|it| earlier.member_of.contains(it));
        self.profile.committed.retain(|it| earlier.committed.contains(it));
        self.profile.commits_to_end &= earlier.commits_to_end;
        let expectation = learn(self).map_err(Error::Unjudged)?;
        let names = Vec::from_iter(self.setting.dependencies.iter().map(|it| it.name.clone()));
        (self.profile.steps, self.profile.excess_steps) =
            steps::learn([seen, &self.seen], units, &self.profile.idle, &names);
        if self.profile.steps.is_empty() && !names.is_empty() {
            return Err(Error::Unjudged(format!(
                "The service connects to {}, but its input causes no statement or call there.",
                names.join(" and ")
            )));
        }
        Ok(expectation)
    }

    /// Feeds one record or request after the other, and returns their number. `earlier` is the first run's profile.
    fn feed_singly(&mut self, earlier: &Profile) -> Result<usize, Error> {
        let records = self.setting.input.interleaved();
        let (singles, rest) = records.split_at(records.len().min(SINGLE_RECORDS));
        // One more request than in the first run shows which totals grow with each.
        let count = if earlier.is_producer { WAVES * REQUESTS_PER_WAVE + 1 } else { singles.len() };
        for index in 0..count {
            if index <= PACED_UNITS && earlier.idle.has_poller() {
                self.await_quiet()?;
            }
            if index == 0 {
                self.read_traffic()?;
                self.seen.clear();
            }
            self.feed_unit(singles.get(index).copied())?;
            self.tick()?;
            self.linger(FETCH_TIMEOUT, &|run| run.is_fetched())?;
            // An aggregation that writes only when it commits must do so more often than in the first run.
            if index == count / 2 && earlier.commits_to_end {
                self.wait(earlier.patience(), &mut |run| Ok(run.is_committed()))?;
            }
        }
        if !rest.is_empty() {
            self.feed(rest)?;
        }
        Ok(count + rest.len())
    }

    /// Notes the settings that the service's requests have shown. They can explain why a run has no result.
    pub fn learn_settings(&mut self) -> Result<(), Error> {
        let (profile, watch) = (&mut self.profile, &self.watch);
        let weak = watch.weak_acks.iter().filter(|it| watch.records.contains_key(it.0));
        profile.weak_acks.extend(weak.map(|(topic, acks)| (topic.clone(), *acks)));
        profile.read_uncommitted.extend(watch.read_uncommitted.iter().cloned());
        if profile.late_poll.is_none() && !watch.member_of.is_empty() {
            profile.late_poll = self.control.late_poll()?;
        }
        Ok(())
    }

    /// Waits until the service is done. `is_complete` can end the wait early.
    fn await_silence(&mut self, is_complete: &dyn Fn(&Self) -> bool) -> Result<(), Error> {
        let mut checked = None;
        loop {
            self.tick()?;
            self.check_input()?;
            if self.is_fetched() || self.is_committed() {
                self.poll_lines()?;
            }
            let last_event = self.times.progress.max(self.times.result);
            let (silence, needed) = (self.since(last_event), self.needed_silence());
            let may_end_early = needed < LONGEST_SILENCE
                && silence > Duration::from_millis(300)
                && checked != Some(last_event);
            if may_end_early {
                checked = Some(last_event);
            }
            if (silence >= needed || may_end_early && is_complete(self)) && self.confirm_lines()? {
                break;
            } else if self.supervisor.keeps_exiting() {
                return Err(Error::Unjudged("The service keeps exiting without a fault, before it has read and committed its input.".to_owned()));
            } else if self.times.result > self.times.progress + SETTLE_TIMEOUT.max(3 * needed) {
                let source = self.watch.last_written.as_deref().filter(|_| {
                    self.watch.records.len() > 1 || !self.setting.options.results.is_empty()
                });
                let advice = source.map(|it| format!(" Its last record went to {it}. If that topic has heartbeats or metrics, pass --ignore-topic {it}."));
                return Err(Error::Unjudged(format!(
                    "The service never settles: its results go on changing without new input.{}",
                    advice.unwrap_or_default()
                )));
            }
        }
        if self.is_fetched() || self.is_committed() {
            return Ok(());
        }
        Err(Error::Unjudged("The service stopped fetching before the end of its input, without a fault. If it is only slow, raise --settle.".to_owned()))
    }

    /// Returns how long nothing must happen before the service counts as done. That is long while a first commit or
    /// a first result may still come.
    fn needed_silence(&self) -> Duration {
        let topics = self.committed_topics();
        let may_commit =
            !self.watch.member_of.is_empty() || self.watch.apis.contains("OffsetFetch");
        // It is a common mistake to commit the offset of the last record instead of the next one.
        let is_one_behind =
            |(_, partition, offset): (_, _, i64)| offset + 1 == self.watch.logs[partition].end;
        let has_committed = !topics.is_empty()
            && self.watch.uncommitted(&topics).all(is_one_behind)
            && self.watch.uncommitted(&topics).next().is_some();
        let is_known = self.profile.is_learned && !self.profile.commits_to_end;
        let is_caught_up =
            self.is_committed() || self.is_fetched() && (!may_commit || has_committed || is_known);
        let mut profile = self.profile.clone();
        profile.lateness = profile.lateness.max(self.lateness());
        if is_caught_up && self.why_no_results().is_none() {
            profile.settle()
        } else {
            LONGEST_SILENCE.max(profile.settle())
        }
    }

    fn lateness(&self) -> Duration {
        if self.is_committed() { self.times.late_after_commit } else { self.times.late_after_fetch }
    }

    fn why_no_results(&self) -> Option<String> {
        let commands = self.setting.options.results.len();
        let is_unchanged = |it: &Source| self.lines.items.get(it) == self.lines.initial.get(it);
        if let Some(source) = (0..commands).map(Source::Lines).find(is_unchanged) {
            Some(format!(
                "{source} prints the same before and after a run without faults. It must print the service's results, and --before-each must remove them."
            ))
        } else if self.profile.is_producer && self.watch.records.is_empty() {
            let is_connected = !self.watch.apis.is_empty() && self.control.mismatch().is_none();
            let cause = if is_connected {
                "If another process publishes its events, start both in the command.".to_owned()
            } else {
                self.why_not_reading()
            };
            Some(format!("The requests have succeeded, but the service wrote to no topic. {cause}"))
        } else if commands == 0 && self.watch.records.is_empty() && self.calls.is_empty() {
            Some("The service gave no results: it wrote to no topic. If it writes to a database, print the rows with --results, and delete them with --before-each.".to_owned())
        } else {
            None
        }
    }

    fn check_input(&self) -> Result<(), Error> {
        let topics = self.setting.input.topics();
        let logs = self.watch.logs.iter().filter(|it| topics.contains(&*it.0.topic));
        if logs.map(|it| it.1.records).sum::<usize>() > self.fed {
            return Err(Error::Unjudged("The service writes to its own input, so its results cannot be told from the records that it is fed. Give --input a topic that it only reads.".to_owned()));
        }
        Ok(())
    }

    fn learn(&mut self) {
        let (commits_to_end, lateness) = (self.is_committed(), self.lateness());
        let (profile, watch) = (&mut self.profile, &self.watch);
        profile.is_learned = true;
        profile.exits_when_done |= self.supervisor.exit_count() > 0;
        profile.member_of = watch.member_of.clone();
        profile.committed = watch.committed_topics();
        profile.commits_to_end = commits_to_end;
        profile.has_transactions = watch.apis.contains("EndTxn");
        profile.commits_in_transactions = watch.apis.contains("TxnOffsetCommit");
        profile.is_streams = watch.logs.keys().any(|it| watch.is_of_streams(&it.topic));
        profile.lateness = profile.lateness.max(lateness);
        // A service cannot park a record if that write fails as well.
        let topics = || watch.records.keys().cloned();
        profile.written = topics().filter(|it| !looks_like_dead_letters(it)).collect();
        if profile.written.is_empty() {
            profile.written = topics().collect();
        }
    }

    /// Refuses a service that outlives its kill, because no fault would then be what it claims.
    fn check_kill(&mut self) -> Result<(), Error> {
        self.kill_instance(FIRST)?;
        let killed_ms = wall_now().0;
        let has_survived = |run: &mut Self| run.watch.last_request_ms > killed_ms + SURVIVAL.0;
        self.linger(SURVIVAL.1, &has_survived)?;
        if has_survived(self) || self.is_serving()? {
            return Err(Error::Unjudged("The service still sends or serves requests after it was killed, or another program does. Stop that process. If the service runs in a container or as a daemon, name a command that kills it with --kill.".to_owned()));
        }
        Ok(())
    }
}
