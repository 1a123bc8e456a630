//! Strikes at one step after the other in a single run, because starting the service takes most of the time.

use std::time::Duration;

use ottla_types::TopicPartition;

use super::Run;
use super::evidence::Blow;
use super::injection::STEP;
use crate::Error;
use crate::faults::{Action, Strike};
use crate::input::{InputRecord, WAVES};
use crate::judge::{Expectation, Rules};
use crate::report::Outcome;
use crate::steps::{Step, Trap};
use crate::timeline::{Event, Lane};

/// A dependency refuses connections for this long.
pub const OUTAGE: Duration = Duration::from_secs(3);
/// A producer gets at most this many requests to reach one step.
const MAX_REQUESTS: usize = 12;
/// A service that does not try to connect again gets this many records or requests during an outage.
const UNITS_IN_OUTAGE: usize = 3;

/// These are the records that a sweep has not fed yet, in their order.
struct Supply<'s> {
    records: Vec<&'s InputRecord>,
    /// The partition of the latest record that was fed.
    partition: Option<&'s TopicPartition>,
}

impl<'s> Supply<'s> {
    /// Takes a record that has a successor. Only its commit shows that the service has passed over a failed record.
    fn take(&mut self) -> Option<&'s InputRecord> {
        let has_successor = |index: &usize| {
            self.records[index + 1..]
                .iter()
                .any(|it| it.partition == self.records[*index].partition)
        };
        let record = self.records.remove((0..self.records.len()).find(has_successor)?);
        self.partition = Some(&record.partition);
        Some(record)
    }

    fn take_successor(&mut self) -> Option<&'s InputRecord> {
        let index = self.records.iter().position(|it| Some(&it.partition) == self.partition)?;
        Some(self.records.remove(index))
    }
}

impl<'s> Run<'s> {
    /// Strikes at these steps, until the input runs out or the service does not recover. `self.struck` counts them.
    pub(super) fn sweep(
        &mut self,
        strike: Strike,
        steps: &[Step],
        expectation: &Expectation,
        rules: Rules,
    ) -> Result<Blow, Error> {
        self.warm_up()?;
        self.watch.timeline.has_begun = true;
        let (input, before) = (self.setting.input, self.watch.commits.clone());
        let mut supply = Supply {
            records: (self.wave..WAVES).flat_map(|it| input.wave(it)).collect(),
            partition: None,
        };
        self.wave = WAVES;
        let mut during = before.clone();
        for step in steps {
            if self.profile.idle.has_poller() {
                self.await_quiet()?;
            }
            if !self.strike(strike, step, &mut supply)? {
                break;
            }
            (self.has_fired, self.struck, during) =
                (true, self.struck + 1, self.watch.commits.clone());
            self.supervisor.note_progress();
            if strike.kills() {
                self.restart()?;
                self.await_reading()?;
            }
            self.feed_unit(supply.take_successor())?;
            // A later restart would bring back what has been skipped and not committed, and revive a dead relay.
            let has_recovered = if self.profile.is_producer {
                let (difference, is_stuck) = self.await_end(expectation, rules, true)?;
                !is_stuck && Outcome::of(&difference) == Outcome::Ok
            } else {
                self.let_catch_up()?
            };
            if !has_recovered {
                break;
            }
        }
        if !supply.records.is_empty() {
            self.feed(&supply.records)?;
        }
        Ok(Blow { action: Action::Sweep(strike), before, during, lasted: None })
    }

    /// Feeds one record or request after the other, until one has met the fault. Returns false if none does.
    fn strike(
        &mut self,
        strike: Strike,
        step: &Step,
        supply: &mut Supply<'s>,
    ) -> Result<bool, Error> {
        let is_outage = strike == Strike::Refuse;
        let limit = match (is_outage, self.profile.is_producer) {
            (true, _) => UNITS_IN_OUTAGE,
            (false, true) => MAX_REQUESTS,
            (false, false) => usize::MAX,
        };
        self.note(&format!("The next fault is: {}.", strike.title(&step.name)));
        if is_outage {
            self.proxies.refuse(step.dependency);
        }
        let mut units = 0;
        while units < limit && !self.proxies.has_fired() {
            let record = supply.take();
            if record.is_none() && !self.profile.is_producer {
                break;
            } else if !is_outage {
                self.proxies.set_trap(Trap::new(strike, step));
            }
            self.feed_unit(record)?;
            units += 1;
            let patience = if is_outage { OUTAGE } else { self.profile.patience() };
            if !self.wait(patience, &mut |run| Ok(run.proxies.has_fired() || run.is_quiet()))? {
                break;
            }
        }
        let commits = self.watch.commits.clone();
        if is_outage && units > 0 {
            self.linger(OUTAGE, &|_| false)?;
        } else if units > 0 {
            self.linger(self.profile.settle(), &|run| run.proxies.has_fired())?;
        }
        let has_fired = self.proxies.disarm() || is_outage && units > 0;
        if is_outage {
            self.note(&format!("{} takes connections again.", step.name));
        } else if has_fired && strike == Strike::Hold {
            // A service that does not wait for the step must get to its commit, if need be through the next record.
            self.feed_unit(supply.take_successor())?;
            self.linger(self.profile.commit_window(), &|run| {
                run.watch.commits != commits && run.is_committed()
            })?;
        }
        if has_fired && strike.kills() {
            self.kill()?;
        }
        Ok(has_fired)
    }

    /// Feeds a record if there is one, or sends a request to a producer.
    pub(super) fn feed_unit(&mut self, record: Option<&InputRecord>) -> Result<(), Error> {
        if self.profile.is_producer {
            self.send(1);
        }
        record.map_or(Ok(()), |it| self.feed(&[it]))
    }

    /// Returns true if the service has all its input, and has not taken a step for a while.
    fn is_quiet(&self) -> bool {
        self.is_fetched()
            && self.since(self.times.progress.max(self.times.step))
                > 2 * STEP + self.profile.lateness
    }

    /// Waits until the service has taken the steps for its input so far.
    pub(super) fn await_quiet(&mut self) -> Result<(), Error> {
        self.linger(self.profile.settle(), &|run| run.is_quiet())
    }

    /// Takes the statements and calls that the proxies and stubs have seen.
    pub(super) fn read_traffic(&mut self) -> Result<(), Error> {
        let traffic = self.proxies.take_traffic()?;
        if let Some(call) = traffic.reused_key.filter(|_| !self.profile.is_learned) {
            return Err(Error::Unjudged(format!(
                "Even without a fault, different calls have the same Idempotency-Key, so an API would carry out only the first. Derive the key from an id that no other call has. One of them is: {call}"
            )));
        }
        for call in traffic.calls {
            if !self.profile.idle.has(call.dependency, &call.statement) {
                self.calls.push(call);
                self.note_result();
            }
        }
        for seen in traffic.seen {
            if seen.is_struck || !self.profile.idle.has(seen.dependency, &seen.statement) {
                self.times.step = self.now();
                let text = seen.statement.title(&self.setting.dependencies[seen.dependency].name);
                self.watch.timeline.add(Event {
                    has_failed: seen.is_struck,
                    ..Event::at(seen.time_ms, Lane::Steps, text)
                });
            }
            if self.supervisor.is_faultless {
                self.seen.push(seen);
            }
        }
        Ok(())
    }
}
