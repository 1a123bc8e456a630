//! `--dry-run` and `--json`, which each of Ottla's verbs has if it changes something.

use clap::Args;
use ottla_client::Client;
use ottla_formats::escape::{append_json, visible};
use ottla_operations::change::Change;
use ottla_operations::plan::{Mode, Plan, PlanError};
use serde_json::Value;

use crate::json_output::object;
use crate::{Console, Failure};

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct ChangeOptions {
    /// Check everything and print the steps, but change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Print the steps as one JSON object.
    #[arg(long)]
    pub json: bool,
}

impl ChangeOptions {
    /// Returns true if the verb prints its usual lines about what it has done, and [`Self::print`] prints nothing.
    pub fn is_plain(self) -> bool {
        !self.dry_run && !self.json
    }

    /// Prints the steps of a dry run, or one JSON object with the steps and the operation's own `fields`.
    pub fn print(
        self,
        steps: &[String],
        fields: Vec<(&str, Value)>,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        if self.json {
            let common = [("dry_run", self.dry_run.into()), ("steps", steps.into())];
            let mut text = Vec::new();
            append_json(
                &format!("{}\n", object(common.into_iter().chain(fields).collect())),
                &mut text,
            );
            console.out.write_all(&text)?;
        } else if self.dry_run {
            steps.iter().try_for_each(|step| writeln!(console.out, "{}", visible(step)))?;
            console.note(match steps.is_empty() {
                true => "This dry run found nothing to change.",
                false => "This was a dry run, so nothing was changed.",
            });
        }
        Ok(())
    }

    /// Carries out a plan or previews it, and prints the outcome. Returns the changes that are still to be
    /// confirmed in the verb's own words.
    pub fn carry_out(
        self,
        plan: &dyn Plan,
        client: &mut Client,
        console: &mut Console<'_>,
    ) -> Result<Vec<Change>, Failure> {
        let outcome =
            plan.carry_out(client, if self.dry_run { Mode::Preview } else { Mode::Run })?;
        let errors = Vec::from_iter(outcome.gaps.iter().map(ToString::to_string));
        errors.iter().for_each(|error| console.gap(error));
        // In a pipe, nothing else says that a command which has failed has changed these.
        if self.is_plain() && !errors.is_empty() && !console.is_interactive() {
            let configs = outcome.changes.iter().filter(|it| matches!(it, Change::Config { .. }));
            configs.for_each(|change| {
                console.note(&visible(&format!("This step was done: {change}")))
            });
        }
        if self.json || errors.is_empty() || !outcome.changes.is_empty() {
            self.print(&outcome.steps(), vec![("errors", errors.into())], console)?;
        }
        Ok(if self.is_plain() { outcome.changes } else { Vec::new() })
    }
}

impl From<PlanError> for Failure {
    fn from(error: PlanError) -> Self {
        match error {
            PlanError::Client(error) => Self::Client(error),
            PlanError::Invalid(reason) => Self::Usage(reason),
            PlanError::Differs { .. } => Self::Message(format!(
                "{error} `ottla topics alter` changes settings and adds partitions."
            )),
            PlanError::MovesPartition { .. } => Self::Message(format!(
                "{error}, and --replica-assignment cannot move it. Use `ottla reassign-partitions`."
            )),
            PlanError::UsedByRegistry(_) => {
                Self::Message(format!("{error} `ottla schemas delete` deletes a subject."))
            }
            PlanError::NotFound(reason) | PlanError::Conflict(reason) => Self::Message(reason),
        }
    }
}
