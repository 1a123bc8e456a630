//! Gives each step a verdict of its own, with as few runs as possible.

use super::{Session, Trial};
use crate::Error;
use crate::faults::Strike;
use crate::report::{Finding, Outcome};
use crate::steps::Step;

impl Session<'_> {
    /// Returns a finding for each step of a trial. Those for which a run's input is too short get another run.
    pub(super) fn sweep(
        &mut self,
        trial: Trial<'_>,
        strike: Strike,
    ) -> Result<Vec<Finding>, Error> {
        let (mut findings, mut rest) = (Vec::new(), trial.steps);
        // A producer's results are judged after each strike.
        let is_last_to_blame = self.profile.is_producer && !self.profile.may_repeat_late(strike);
        while !rest.is_empty() {
            let name = format!("{}-{}", trial.name, trial.steps.len() - rest.len() + 1);
            let finding = self.attempt(Trial { steps: rest, name: &name, ..trial })?;
            let (done, later) = rest.split_at(self.struck.max(1));
            let named =
                |step: &Step, finding| Finding { name: strike.title(&step.name), ..finding };
            let passed =
                |step| named(step, Finding { outcome: Outcome::Ok, ..Finding::of(trial.fault) });
            match done {
                [step] if self.struck == 0 && finding.outcome.is_fine() => findings.push(Finding {
                    gaps: vec![format!("{} (never reached)", strike.title(&step.name))],
                    ..named(
                        step,
                        Finding::not_applicable(trial.fault, "the step was never reached"),
                    )
                }),
                [only] => findings.push(named(only, finding)),
                // The run's duplicates belong to no single step. A repeated call passes, but its row must show it.
                [earlier @ .., last]
                    if finding.outcome.is_fine()
                        && !finding.difference.has_allowed_repeated_call() =>
                {
                    let last = Finding { gaps: finding.gaps, ..passed(last) };
                    findings.extend(earlier.iter().map(passed).chain([last]));
                }
                [earlier @ .., last] if is_last_to_blame && !finding.outcome.is_fine() => {
                    findings.extend(earlier.iter().map(passed).chain([named(last, finding)]));
                }
                _ => findings.extend(self.repeat_singly(
                    Trial { steps: done, name: &name, ..trial },
                    strike,
                    finding,
                )?),
            }
            rest = later;
        }
        Ok(findings)
    }

    /// Finds out which steps are to blame for the finding of a run that has struck at several.
    fn repeat_singly(
        &mut self,
        trial: Trial<'_>,
        strike: Strike,
        together: Finding,
    ) -> Result<Vec<Finding>, Error> {
        let mut findings = Vec::new();
        for (index, steps) in trial.steps.chunks(1).enumerate() {
            let name = format!("{}-{}", trial.name, index + 1);
            findings.extend(self.sweep(Trial { steps, name: &name, ..trial }, strike)?);
        }
        if together.outcome.is_fine() || findings.iter().any(|it| it.outcome.is_failure()) {
            together.kept.iter().try_for_each(|it| std::fs::remove_dir_all(&it.directory))?;
        } else {
            findings.push(together);
        }
        Ok(findings)
    }
}
