//! Gives each step a verdict of its own, with as few runs as possible.

use super::{Session, Trial};
use crate::Error;
use crate::faults::Strike;
use crate::report::{Finding, Outcome};

impl Session<'_> {
    /// Adds a finding for each step of a trial, as soon as it is known. Those for which a run's input is too short get
    /// another run.
    pub(super) fn sweep(
        &mut self,
        trial: Trial<'_>,
        strike: Strike,
        print: &mut dyn FnMut(&str),
    ) -> Result<(), Error> {
        let mut rest = trial.steps;
        // A producer's results are judged after each strike.
        let is_last_to_blame = self.profile.is_producer && !self.profile.may_repeat_late(strike);
        while !rest.is_empty() {
            let name = format!("{}-{}", trial.name, trial.steps.len() - rest.len() + 1);
            let finding = self.attempt(Trial { steps: rest, name: &name, ..trial })?;
            let done;
            (done, rest) = rest.split_at(self.struck.max(1));
            let (is_fine, passed) = (finding.outcome.is_fine(), || Finding {
                outcome: Outcome::Ok,
                ..Finding::of(trial.fault)
            });
            let last = match done {
                [step] if self.struck == 0 && is_fine => Finding {
                    gaps: vec![format!("{} (never reached)", strike.title(&step.name))],
                    ..Finding::not_applicable(trial.fault, "the step was never reached")
                },
                [_] => finding,
                // The run's duplicates belong to no single step. A repeated call passes, but its row must show it.
                _ if is_fine && !finding.difference.has_allowed_repeated_call() => {
                    Finding { gaps: finding.gaps, ..passed() }
                }
                _ if is_last_to_blame && !is_fine => finding,
                _ => {
                    self.repeat_singly(
                        Trial { steps: done, name: &name, ..trial },
                        strike,
                        finding,
                        print,
                    )?;
                    continue;
                }
            };
            for (step, finding) in done.iter().zip(done[1..].iter().map(|_| passed()).chain([last]))
            {
                self.add(Finding { name: strike.title(&step.name), ..finding }, print);
            }
        }
        Ok(())
    }

    /// Finds out which steps are to blame for the finding of a run that has struck at several.
    fn repeat_singly(
        &mut self,
        trial: Trial<'_>,
        strike: Strike,
        together: Finding,
        print: &mut dyn FnMut(&str),
    ) -> Result<(), Error> {
        let first = self.report.findings.len();
        for (index, steps) in trial.steps.chunks(1).enumerate() {
            let name = format!("{}-{}", trial.name, index + 1);
            self.sweep(Trial { steps, name: &name, ..trial }, strike, print)?;
        }
        let is_explained = self.report.findings[first..].iter().any(|it| it.outcome.is_failure());
        if together.outcome.is_fine() || is_explained {
            together.kept.iter().try_for_each(|it| std::fs::remove_dir_all(&it.directory))?;
        } else {
            self.add(together, print);
        }
        Ok(())
    }
}
