//! `ottla apply`: brings a running cluster up to a seed folder, and deletes nothing.
//!
//! ```text
//! read the cluster ─▶ plan ─▶ let the brokers validate it, and read the new records ─▶ carry it out
//! ```
//!
//! `ottla_formats::apply` makes the plan, which a broker with a changed seed follows too.

mod cluster;
mod records;
mod requests;

use std::path::PathBuf;

use clap::{Parser, ValueEnum};
use ottla_client::Client;
use ottla_client::producer::ProducerSettings;
use ottla_formats::apply::{self, Action, NewTopic, Obstacle, Plan, Risk, Step};
use ottla_formats::escape::visible;
use ottla_formats::folder::{Folder, Topic};

use self::requests::Mode;
use crate::client_config::ClientConfig;
use crate::records::topic_options::ClusterOptions;
use crate::schemas::options::{Registry, RegistryOption};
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

/// The folder, and the cluster that is to follow it.
struct Session {
    folder: Folder,
    client: Client,
    registry: Registry,
    producer: ProducerSettings,
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Native;

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let mut session = self.open(console)?;
        let mut plan = session.plan(console)?;
        let obstacles = plan.obstacles.iter().map(|it| format!("{it}."));
        let refusals =
            Vec::from_iter(obstacles.chain(plan.steps.iter().filter_map(|it| self.refusal(it))));
        let mut done = Vec::new();
        let mut show = |step: &Step| {
            if !self.json {
                let _ = writeln!(console.out, "{}.", visible(&step.action.to_string()));
            }
            done.push(serde_json::to_value(step).unwrap_or_default());
        };
        let mut result = Ok(());
        if self.dry_run {
            plan.steps.iter().for_each(show);
        } else if refusals.is_empty() {
            result = session.carry_out(&mut plan, &mut show);
        }
        let count = done.len();
        if self.json {
            json_output::print(done, console)?;
        }
        if !refusals.is_empty() {
            refusals.iter().for_each(|it| console.note(&visible(it)));
            return Err(Failure::message("Nothing was changed."));
        }
        let total = plan.steps.len();
        result.map_err(|it| {
            Failure::Message(format!("{it}\nOnly {count} of {total} changes were made."))
        })?;
        let changes = format!("{count} change{}", if count == 1 { "" } else { "s" });
        console.note(&match (count, self.dry_run) {
            (0, _) => "The cluster is up to date.".to_owned(),
            (_, true) => format!("Without --dry-run, this makes {changes}."),
            (_, false) => format!("Made {changes}."),
        });
        Ok(())
    }
}

impl Options {
    fn open(&self, console: &mut Console<'_>) -> Result<Session, Failure> {
        let mut config = ClientConfig::new(&self.cluster.properties()?);
        let folder = Folder::open(&self.folder, ottla_config::table())
            .map_err(|it| Failure::Message(visible(&it)))?;
        if let Some(file) = folder.unread_data.first() {
            return Err(Failure::Message(format!("{}.\nNothing was changed.", visible(file))));
        }
        let name = self.cluster.name(&config)?;
        let registry = self.registry.client(&mut config)?;
        let producer = config.producer(&ProducerSettings::default())?;
        if producer.acks == 0 {
            return Err(Failure::Usage(
                "acks=0 would leave it open whether the records arrive".into(),
            ));
        }
        let client = self.cluster.client(config, "ottla-apply")?;
        if !name.is_default() {
            console.note(&format!("Comparing {} with {name}.", self.folder.display()));
        }
        folder.warnings.iter().for_each(|it| console.note(&format!("Note: {}.", visible(it))));
        Ok(Session { folder, client, registry, producer })
    }

    /// Returns why a step is refused, if it has a risk that the user has not accepted.
    fn refusal(&self, step: &Step) -> Option<String> {
        let (allow, flag, harm) = match (step.risk?, &step.action) {
            (Risk::SplitKeys, _) => (
                Allow::SplitKeys,
                "split-keys",
                "new records of a key could go to another partition than its earlier ones",
            ),
            (Risk::DataLoss, Action::CreateTopic(_)) => (
                Allow::DataLoss,
                "data-loss",
                "the topic's retention.ms would delete some of these records at once",
            ),
            (Risk::DataLoss, _) => {
                (Allow::DataLoss, "data-loss", "the broker could then delete records")
            }
        };
        let action = &step.action;
        (!self.allow.contains(&allow))
            .then(|| format!("{action}: {harm}. If you mean it, add --allow {flag}."))
    }
}

fn new_topics(steps: &[Step]) -> impl Iterator<Item = &NewTopic> {
    steps.iter().filter_map(|step| match &step.action {
        Action::CreateTopic(new) => Some(new),
        _ => None,
    })
}

impl Session {
    /// Makes the plan, and checks everything about it that can be checked without a change.
    fn plan(&mut self, console: &mut Console<'_>) -> Result<Plan, Failure> {
        let cluster = cluster::read(&mut self.client, &self.registry, &self.folder)?;
        let mut plan = apply::plan(&self.folder, &cluster);
        let mut validated =
            requests::send(&mut self.client, &plan.steps, Mode::Validate, &mut |_| {})?;
        let refused = validated.refusals.into_iter();
        plan.obstacles.extend(refused.map(|(topic, reason)| Obstacle::Topic(topic, reason)));
        // Records cannot be judged while their schemas are refused.
        let has_schemas = !plan.obstacles.iter().any(|it| matches!(it, Obstacle::Schema(_)));
        self.folder.use_schema_ids(plan.schemas.ids());
        let now = self.client.clock().wall();
        for step in &mut plan.steps {
            let Action::CreateTopic(new) = &mut step.action else { continue };
            let Some(created) = validated.topics.remove(&new.topic) else { continue };
            new.partitions = created.partitions;
            if has_schemas {
                match records::check(&self.folder, new, &created.configs, &self.producer, now) {
                    Ok((risk, notes)) => {
                        step.risk = risk;
                        notes
                            .iter()
                            .for_each(|it| console.note(&format!("Note: {}.", visible(it))));
                    }
                    Err(reason) => plan.obstacles.push(Obstacle::Topic(new.topic.clone(), reason)),
                }
            }
        }
        if new_topics(&plan.steps)
            .any(|it| self.folder.topics.get(&it.topic).is_some_and(Topic::has_offsets))
        {
            console.note("Note: the committed offsets in offsets.csv are not applied.");
        }
        Ok(plan)
    }

    /// Carries out the steps, and calls `done` for each. The schemas come first, because records need their ids.
    fn carry_out(&mut self, plan: &mut Plan, done: &mut dyn FnMut(&Step)) -> Result<(), Failure> {
        plan.schemas.carry_out(&plan.steps, &self.registry, done)?;
        self.folder.use_schema_ids(plan.schemas.ids());
        stop_on_signals(&self.client)?;
        let mut unloaded = Vec::new();
        let sent =
            requests::send(&mut self.client, &plan.steps, Mode::Change, &mut |step| match &step
                .action
            {
                Action::CreateTopic(new) if new.records > 0 => {
                    unloaded.push((step.clone(), new.clone()))
                }
                _ => done(step),
            });
        // A second run loads no records into existing topics, so they are loaded even after a refusal.
        for (index, (step, new)) in unloaded.iter().enumerate() {
            if let Err(reason) = records::load(&self.folder, new, &self.client, &self.producer) {
                let names =
                    Vec::from_iter(unloaded[index..].iter().map(|(_, it)| it.topic.as_str()));
                return Err(Failure::Message(format!(
                    "Cannot load the records of {}: {}\nDelete these topics, which lack records, and \
                     run the command again: {}",
                    new.topic,
                    visible(&reason),
                    names.join(", ")
                )));
            }
            done(step);
        }
        let refusals =
            Vec::from_iter(sent?.refusals.iter().map(|(_, reason)| visible(reason) + "."));
        if refusals.is_empty() { Ok(()) } else { Err(Failure::Message(refusals.join("\n"))) }
    }
}
