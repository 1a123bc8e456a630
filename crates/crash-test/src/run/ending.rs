//! Runs one fault from start to end, and waits for its outcome.

use std::time::Duration;

use super::evidence::KEEP_RELAYING;
use super::supervisor::FIRST;
use super::{LinesGuard, Run, cannot_run_twice};
use crate::Error;
use crate::faults::{Action, Fault, Moment};
use crate::input::WAVES;
use crate::judge::{Difference, Expectation, Rules};
use crate::profile::LONGEST_BACKOFF;
use crate::report::{Finding, Outcome};
use crate::steps::Step;

/// Complete results must be still for this long, because a duplicate can follow at once.
const STILL: Duration = Duration::from_millis(150);
/// While a lease may still expire, the results are compared this often.
const LEASE_CHECK: Duration = Duration::from_secs(2);
/// After a fault, the service gets this long besides its startup to read again, before the last wave comes anyway.
const RECOVERY: Duration = Duration::from_secs(10);

/// The target is what one run of a fault does, and where.
#[derive(Clone, Copy)]
pub struct Target<'t> {
    /// This is the fault's own action, or one that shows whether the fault is to blame.
    pub action: Action,
    /// The topic that the run is about, if the fault has a run for each.
    pub topic: Option<&'t str>,
    /// The steps that a sweep strikes at.
    pub steps: &'t [Step],
}

impl Run<'_> {
    /// Runs the service with an action of a fault, and judges its results.
    pub fn with_fault(
        &mut self,
        fault: &'static Fault,
        Target { action, topic, steps }: Target<'_>,
        guard: &mut LinesGuard,
        expectation: &Expectation,
    ) -> Result<Finding, Error> {
        self.begin(guard, Duration::from_millis(100))?;
        let rules = Rules {
            is_exactly_once: self.profile.is_exactly_once() || action == Action::RepeatInput,
            has_bad_record: matches!(action, Action::Insert(_)),
        };
        let blow = match action {
            Action::Sweep(strike) => self.sweep(strike, steps, expectation, rules)?,
            _ => self.inject(action, topic)?.ok_or_else(|| self.missed(action))?,
        };
        self.has_fired = true;
        self.await_reading()?;
        // A service that commits these records has passed over any that are missing, and is not just stuck.
        self.feed_waves_before(WAVES)?;
        let (difference, is_stuck) = self.await_verdict(action, expectation, rules)?;
        let outcome = match Outcome::of(&difference) {
            _ if is_stuck => Outcome::StuckForGood,
            Outcome::Ok if self.is_zombie_stuck => Outcome::StuckUntilRestarted,
            Outcome::Ok if self.setting.options.ordered && !difference.out_of_order.is_empty() => {
                Outcome::OutOfOrder
            }
            outcome => outcome,
        };
        if outcome == Outcome::Ok && matches!(action, Action::FailWrite(_)) {
            let rules = self.control.list("rules", "")?;
            self.profile
                .written
                .retain(|topic| rules.iter().any(|it| it["topic"] == **topic && it["hits"] == 0));
            if !self.profile.written.is_empty() {
                return Err(self.missed(action));
            }
        }
        if action == Action::RunTwo && outcome != Outcome::Ok {
            self.check_twins(&difference)?;
        }
        let (evidence, fix) = self.explain(fault, &blow, outcome, &difference, expectation);
        let last_lines =
            if is_stuck || self.is_zombie_stuck { self.last_lines() } else { Vec::new() };
        let detail =
            blow.lasted.map_or_default(|it| format!("errors for {:.1} s", it.as_secs_f64()));
        let mut gaps = std::mem::take(&mut self.gaps);
        if difference.has_unclear_total {
            gaps.push(format!("a total that equals the latest id ({})", fault.id));
        }
        if let Some([used, other]) = &difference.rival_fields {
            gaps.push(format!("{other} as the id of a row ({used} fits better)"));
        }
        let mut finding = Finding {
            outcome,
            difference,
            evidence,
            fix,
            last_lines,
            detail,
            gaps,
            ..Finding::of(fault)
        };
        // Some producers publish their pending events only when they start.
        let may_be_stuck = is_stuck || self.profile.is_producer && outcome == Outcome::Lost;
        if may_be_stuck && !self.supervisor.keeps_exiting() {
            self.try_restart(&mut finding, expectation, rules)?;
        }
        Ok(finding)
    }

    /// Waits until the results are final, and for a late duplicate if a lease can still bring one.
    fn await_verdict(
        &mut self,
        action: Action,
        expectation: &Expectation,
        rules: Rules,
    ) -> Result<(Difference, bool), Error> {
        let has_lease = matches!(action, Action::Sweep(it) if self.struck > 0 && self.profile.may_repeat_late(it));
        let lease_end = self.now() + self.profile.settle_after_fault();
        loop {
            let (difference, is_stuck) = self.await_end(expectation, rules, true)?;
            let has_failed = is_stuck || Outcome::of(&difference) != Outcome::Ok;
            if !has_lease || has_failed || self.now() > lease_end {
                return Ok((difference, is_stuck));
            }
            self.linger(LEASE_CHECK, &|_| false)?;
        }
    }

    /// Restarts the service once more, and changes the finding if that helps.
    fn try_restart(
        &mut self,
        finding: &mut Finding,
        expectation: &Expectation,
        rules: Rules,
    ) -> Result<(), Error> {
        let last_lines = self.last_lines();
        self.kill_instance(FIRST)?;
        self.note(&format!(
            "Killed the {}, to see whether a restart helps.",
            self.supervisor.name(FIRST)
        ));
        self.restart()?;
        let (difference, is_stuck) = self.await_end(expectation, rules, false)?;
        if is_stuck || finding.outcome == Outcome::Lost && !difference.missing.is_empty() {
            return Ok(());
        } else if finding.outcome == Outcome::Lost {
            finding.evidence.push("It came only after another restart.".to_owned());
            (finding.fix, finding.last_lines) = (KEEP_RELAYING.to_owned(), last_lines);
        }
        finding.outcome = Outcome::StuckUntilRestarted;
        Ok(())
    }

    /// Gives the service some time to read again after a fault.
    pub(super) fn await_reading(&mut self) -> Result<(), Error> {
        let is_reading = |run: &mut Self| {
            run.supervisor.has_finished() && run.caught_up_since().is_some()
                || run.is_fetched() && run.are_groups_stable()
        };
        self.wait(RECOVERY + 2 * self.profile.startup, &mut |run| Ok(is_reading(run))).map(drop)
    }

    /// Refuses to blame two instances that have failed without a fault, if the way in which the test runs them can
    /// be the cause. Production may give them other ids, and a query may reach only the first one's results.
    fn check_twins(&self, difference: &Difference) -> Result<(), Error> {
        if let Some(fencing) = self.fencing() {
            return Err(cannot_run_twice(&format!(
                "Two instances fail even without a fault. {fencing}"
            )));
        } else if difference.missing.iter().any(|it| it.0.is_lines()) {
            return Err(cannot_run_twice(
                "Even without a fault, --results prints other results for two instances than for one. It must print those of both.",
            ));
        }
        Ok(())
    }

    /// Returns the error for a fault that has not fired, and prepares the profile for another attempt.
    fn missed(&mut self, action: Action) -> Error {
        let is_of_writes = matches!(
            action,
            Action::FailWrite(_)
                | Action::FailAllWrites(_)
                | Action::RetryFirstWrite
                | Action::Kill(Moment::DuringWrite)
        );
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
    /// Complete results end the wait early. A missing one is called lost only after the full wait, which allows for
    /// long backoffs and leases if `is_patient`.
    pub(super) fn await_end(
        &mut self,
        expectation: &Expectation,
        rules: Rules,
        is_patient: bool,
    ) -> Result<(Difference, bool), Error> {
        let start = self.now();
        let (backoff, settle) = match is_patient {
            true => (LONGEST_BACKOFF, self.profile.settle_after_fault()),
            false => (Duration::ZERO, self.profile.settle()),
        };
        let mut compared: Option<(Duration, Difference)> = None;
        let mut patience = self.profile.patience();
        // The limit is for a service whose results never stop changing.
        let deadline = start + self.profile.patience() * super::MAX_EXTENSIONS;
        loop {
            self.tick()?;
            let caught_up = self.caught_up_since();
            if caught_up.is_some() {
                self.poll_lines()?;
            }
            let is_overdue = self.now() > deadline;
            let standstill = self.since(self.times.progress.max(start));
            let is_stalled =
                caught_up.is_none() && (standstill > patience || self.supervisor.keeps_exiting());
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
                None => expectation.compare_run(&self.sample(), rules),
            };
            if is_stalled || is_overdue {
                // A service that skips records it has seen need not commit them.
                let is_stuck = !difference.missing.is_empty() && caught_up.is_none()
                    || self.sender.owed > 0
                    || self.supervisor.keeps_exiting();
                if is_stuck && patience < backoff && !self.supervisor.keeps_exiting() {
                    patience = backoff;
                    continue;
                }
                return Ok((difference, is_stuck));
            }
            compared = Some((self.times.result, difference.clone()));
            if (difference.is_complete() || silence >= settle) && self.confirm_lines()? {
                return Ok((difference, false));
            }
        }
    }
}
