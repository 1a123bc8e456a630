//! Runs one fault from start to end, and waits for its outcome.

use std::time::Duration;

use super::{LinesGuard, Run};
use crate::Error;
use crate::faults::{Action, Fault, Moment};
use crate::input::WAVES;
use crate::judge::{Difference, Expectation, Rules};
use crate::report::{Finding, Outcome};

/// Complete results must be still for this long, because a duplicate can follow at once.
const STILL: Duration = Duration::from_millis(150);
/// After a fault, the service gets this long besides its startup to read again, before the last wave comes anyway.
const RECOVERY: Duration = Duration::from_secs(10);

impl Run<'_> {
    /// Runs the service with a fault, and judges its results.
    pub fn with_fault(
        &mut self,
        fault: &'static Fault,
        guard: &mut LinesGuard,
        expectation: &Expectation,
    ) -> Result<Finding, Error> {
        self.begin(guard, Duration::from_millis(100))?;
        let Some(blow) = self.inject(fault.action)? else { return Err(self.missed(fault)) };
        self.has_fired = true;
        let is_reading = |run: &mut Self| {
            run.supervisor.has_finished() && run.caught_up_since().is_some()
                || run.is_fetched() && run.are_groups_stable()
        };
        self.wait(RECOVERY + 2 * self.profile.startup, &mut |run| Ok(is_reading(run)))?;
        // A service that commits these records has passed over any that are missing, and is not just stuck.
        self.feed_waves_before(WAVES)?;
        let rules = Rules {
            is_exactly_once: self.setting.options.exactly_once || self.profile.has_transactions,
            has_bad_record: matches!(fault.action, Action::Insert(_)),
        };
        let (difference, is_stuck) = self.await_end(expectation, rules)?;
        let mut outcome = if is_stuck { Outcome::StuckForGood } else { Outcome::of(&difference) };
        if outcome == Outcome::Ok && matches!(fault.action, Action::FailWrite { .. }) {
            let rules = self.control.list("rules", "")?;
            self.profile
                .written
                .retain(|topic| rules.iter().any(|it| it["topic"] == **topic && it["hits"] == 0));
            if !self.profile.written.is_empty() {
                return Err(self.missed(fault));
            }
        }
        let (evidence, fix) = self.explain(fault, &blow, outcome, &difference, expectation);
        let last_lines = if is_stuck { self.launcher.last_lines() } else { Vec::new() };
        if is_stuck && !self.supervisor.keeps_exiting() {
            self.kill_service()?;
            self.launcher.note("Killed the service, because it is stuck.");
            self.end_sessions()?;
            self.start_service()?;
            if !self.await_end(expectation, rules)?.1 {
                outcome = Outcome::StuckUntilRestarted;
            }
        }
        Ok(Finding { outcome, difference, evidence, fix, last_lines, ..Finding::of(fault) })
    }

    /// Returns the error for a fault that has not fired, and prepares the profile for another attempt.
    fn missed(&mut self, fault: &Fault) -> Error {
        let is_of_writes =
            matches!(fault.action, Action::FailWrite { .. } | Action::Kill(Moment::DuringWrite));
        (self.has_fired, self.profile.skips_warm_up) = (false, is_of_writes);
        let request = if is_of_writes {
            format!("a write to {}", self.profile.written.join(" or "))
        } else {
            "a request".to_owned()
        };
        Error::Unjudged(format!(
            "The fault did not fire, because it waited in vain for {request}. Use an input in which more records have results."
        ))
    }

    /// Waits until the results are final. Returns how they differ, and true if the service is stuck.
    ///
    /// Complete results end the wait early. A missing one is called lost only after the full wait.
    fn await_end(
        &mut self,
        expectation: &Expectation,
        rules: Rules,
    ) -> Result<(Difference, bool), Error> {
        let start = self.now();
        let mut compared: Option<(Duration, Difference)> = None;
        // The limit is for a service whose results never stop changing.
        let deadline = start + self.profile.patience() * super::MAX_EXTENSIONS;
        loop {
            self.tick()?;
            let caught_up = self.caught_up_since();
            if caught_up.is_some() {
                self.poll_lines()?;
            }
            let is_overdue = self.now() > deadline;
            let is_stalled = caught_up.is_none()
                && (self.since(self.times.progress.max(start)) > self.profile.patience()
                    || self.supervisor.keeps_exiting());
            let silence =
                caught_up.map_or(Duration::ZERO, |since| self.since(since.max(self.times.result)));
            if silence < STILL && !is_stalled && !is_overdue {
                continue;
            }
            if is_stalled || is_overdue {
                self.confirm_lines()?;
            }
            let difference = match compared.take().filter(|it| it.0 == self.times.result) {
                Some((_, difference)) => difference,
                None => expectation.compare(&self.results(), rules),
            };
            if is_stalled || is_overdue {
                // A service that skips records it has seen need not commit them.
                let is_stuck = !difference.missing.is_empty() && caught_up.is_none()
                    || self.supervisor.keeps_exiting();
                return Ok((difference, is_stuck));
            }
            compared = Some((self.times.result, difference.clone()));
            if (difference.is_complete() || silence >= self.profile.settle())
                && self.confirm_lines()?
            {
                return Ok((difference, false));
            }
        }
    }
}
