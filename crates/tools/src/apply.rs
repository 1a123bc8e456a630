//! `ottla apply`: the options and the output of [`ottla_operations::apply`].

use std::path::PathBuf;

use clap::{Parser, ValueEnum};
use ottla_client::producer::ProducerSettings;
use ottla_config::seed::listed;
use ottla_formats::apply::Risk;
use ottla_formats::escape::visible;
use ottla_formats::folder::Folder;
use ottla_operations::apply::{ApplyError, ApplyPlan, Event, Outcome, Refusal, Session};
use serde_json::Value;

use crate::client_config::ClientConfig;
use crate::records::topic_options::{ClusterOptions, explain, look_up_cluster};
use crate::schemas::options::RegistryOption;
use crate::{Console, Failure, Given, Syntax, Tool, json_output, stop_on_signals};

/// Bring a cluster up to a seed folder: create topics with their records, add partitions, change topic
/// configs and register schemas. It deletes nothing, and changes nothing if a step is impossible.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  ottla apply kafka/ --dry-run
  ottla apply kafka/
  ottla apply kafka/ --command-config staging.properties --allow split-keys")]
pub struct Options {
    /// The seed folder.
    folder: PathBuf,
    /// Check and print the steps, but change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Print the steps as JSON.
    #[arg(long)]
    json: bool,
    /// Accept steps that can do this harm; may be repeated.
    #[arg(long, value_name = "HARM", value_delimiter = ',')]
    allow: Vec<Allow>,
    #[command(flatten)]
    cluster: ClusterOptions,
    #[command(flatten)]
    registry: RegistryOption,
}

/// A risk that the user accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Allow {
    /// Retention or compaction may delete records.
    DataLoss,
    /// New records of a key may go to another partition than its earlier records.
    SplitKeys,
}

impl Allow {
    fn risk(self) -> Risk {
        match self {
            Self::DataLoss => Risk::DataLoss,
            Self::SplitKeys => Risk::SplitKeys,
        }
    }
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Native;

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let mut session = self.open(console)?;
        let mut shown = Vec::new();
        let plan = ApplyPlan::new(&mut session, &mut |it| self.show(it, &mut shown, console))
            .map_err(|error| failure(error, console))?;
        for note in &plan.notes {
            console.note(&format!("Note: {}.", visible(&note.to_string())));
        }
        let accepted = Vec::from_iter(self.allow.iter().map(|it| it.risk()));
        let (refusals, total, mut outcome) =
            (plan.refusals(&accepted), plan.steps().len(), plan.outcome());
        let mut result = Ok(());
        if self.dry_run {
            plan.steps().iter().for_each(|it| self.show(Event::Done(it), &mut shown, console));
        } else if refusals.is_empty() {
            stop_on_signals(&session.client)?;
            let run =
                plan.run(&mut session, &accepted, &mut |it| self.show(it, &mut shown, console));
            result = run.map(|it| outcome = it);
        }
        let count = shown.len();
        if self.json {
            let left = outcome.left.iter().map(|it| serde_json::to_value(it).unwrap_or_default());
            json_output::print(shown.into_iter().chain(left).collect(), console)?;
        } else if refusals.is_empty() && result.is_ok() {
            for difference in &outcome.left {
                let _ = writeln!(console.out, "{}.", visible(&difference.to_string()));
            }
        }
        if !refusals.is_empty() {
            print_refusals(&refusals, console);
            return Err(Failure::message("Nothing was changed."));
        }
        result.map_err(|error| {
            let error = failure(error, console);
            Failure::Message(format!("{error}\nOnly {count} of {total} changes are confirmed."))
        })?;
        console.note(&summary(count, &outcome, self.dry_run));
        Ok(())
    }
}

impl Options {
    fn open(&self, console: &mut Console<'_>) -> Result<Session<'static>, Failure> {
        let mut config = ClientConfig::new(&self.cluster.properties()?);
        let folder = Folder::open(&self.folder, ottla_config::table())
            .map_err(|it| Failure::Message(visible(&it)))?;
        if let Some(file) = folder.unread_data.first() {
            return Err(Failure::Message(format!("{}.\nNothing was changed.", visible(file))));
        }
        let name = self.cluster.name(&config)?;
        let registry = self.registry.client_of_writer(&mut config)?;
        let producer = config.producer(&ProducerSettings::default())?;
        if producer.acks == 0 {
            return Err(Failure::Usage(
                "acks=0 would leave it open whether the records arrive".into(),
            ));
        }
        let mut client = self.cluster.client(config, "ottla-apply")?;
        if !name.is_default() {
            console.note(&format!("Comparing {} with {name}.", self.folder.display()));
        }
        folder.warnings.iter().for_each(|it| console.note(&format!("Note: {}.", visible(it))));
        // Unlike the plan, this does not wait long for a broker.
        look_up_cluster(&mut client)?;
        Ok(Session { folder, client, registry, producer })
    }

    /// Prints an event, and adds a step to those that were `shown`, as JSON.
    fn show(&self, event: Event<'_>, shown: &mut Vec<Value>, console: &mut Console<'_>) {
        match event {
            Event::Waiting(topic) => {
                console.note(&format!("Waiting for another run to finish loading {topic}."));
            }
            Event::Done(step) => {
                if !self.json {
                    let _ = writeln!(console.out, "{}.", visible(&step.action.to_string()));
                }
                shown.push(serde_json::to_value(step).unwrap_or_default());
            }
        }
    }
}

fn print_refusals(refusals: &[Refusal], console: &mut Console<'_>) {
    for refusal in refusals {
        let advice = match refusal {
            Refusal::Impossible(_) => "",
            Refusal::Risky(_, Risk::DataLoss) => " If you mean it, add --allow data-loss.",
            Refusal::Risky(_, Risk::SplitKeys) => " If you mean it, add --allow split-keys.",
        };
        console.note(&format!("{}.{advice}", visible(&refusal.to_string())));
    }
}

fn failure(error: ApplyError, console: &mut Console<'_>) -> Failure {
    if let ApplyError::Refused(refusals) = &error {
        print_refusals(refusals, console);
    }
    match error {
        ApplyError::Client(error) => error.into(),
        ApplyError::Registry(error) => error.into(),
        ApplyError::Topic(name, error) => explain(&name, error),
        error => {
            Failure::Message(Vec::from_iter(error.to_string().lines().map(visible)).join("\n"))
        }
    }
}

/// Returns the last line of a run that has made or planned `count` changes.
fn summary(count: usize, outcome: &Outcome, is_dry_run: bool) -> String {
    let counted = |count, noun| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let changes = counted(count, "change");
    let mut text = match (count, is_dry_run) {
        (0, _) if outcome.left.is_empty() => {
            "The topics, configs and schemas are up to date.".into()
        }
        (0, _) => "There is nothing to add.".to_owned(),
        (_, true) => format!("Without --dry-run, this makes {changes}."),
        (_, false) => format!("Made {changes}."),
    };
    if !outcome.left.is_empty() {
        text += &format!(" The command leaves {}.", counted(outcome.left.len(), "difference"));
    }
    if !outcome.counted.is_empty() {
        let names = listed(&Vec::from_iter(outcome.counted.iter().map(String::as_str)));
        text += &format!(" The records of {names} were only counted, not compared.");
    }
    text
}
