//! `ottla apply`: brings a running cluster up to a seed folder, and deletes nothing.
//!
//! ```text
//! read the cluster ─▶ plan ─▶ let the brokers validate it, and read the records ─▶ carry it out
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
use ottla_formats::apply::{
    self, Action, Cluster, Difference, NewTopic, Obstacle, Plan, Risk, Step, last_argument,
};
use ottla_formats::escape::visible;
use ottla_formats::folder::{Folder, Topic};
use ottla_types::SortedMap;

use self::requests::{LOAD_MARK, Mode};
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
            done.extend(plan.left.iter().map(|it| serde_json::to_value(it).unwrap_or_default()));
            json_output::print(done, console)?;
        } else if refusals.is_empty() && result.is_ok() {
            for difference in &plan.left {
                let _ = writeln!(console.out, "{}.", visible(&difference.to_string()));
            }
        }
        if !refusals.is_empty() {
            refusals.iter().for_each(|it| console.note(&visible(it)));
            return Err(Failure::message("Nothing was changed."));
        }
        let total = plan.steps.len();
        result.map_err(|it| {
            Failure::Message(format!("{it}\nOnly {count} of {total} changes were made."))
        })?;
        console.note(&summary(count, plan.left.len(), self.dry_run));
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
        let registry = self.registry.client_of_writer(&mut config)?;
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
                "the topic's retention could delete some of these records at once",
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

fn note_suspended_retention(cluster: &Cluster, plan: &Plan, console: &mut Console<'_>) {
    for step in &plan.steps {
        if let Action::SetConfig { topic, config, to, .. } = &step.action
            && cluster.topics.get(topic).is_some_and(|it| it.suspends(config, to))
        {
            console.note(&format!(
                "Note: {topic} was loaded from a seed, so it keeps all its records although \
                 {config} is {to}. Any other value takes effect."
            ));
        }
    }
}

/// Returns the last line of a run that has made or planned `count` changes, and leaves `left` differences.
fn summary(count: usize, left: usize, is_dry_run: bool) -> String {
    let counted = |count, noun| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let changes = counted(count, "change");
    let made = match (count, is_dry_run) {
        (0, _) if left == 0 => return "The cluster is up to date.".to_owned(),
        (0, _) => "There is nothing to add.".to_owned(),
        (_, true) => format!("Without --dry-run, this makes {changes}."),
        (_, false) => format!("Made {changes}."),
    };
    match left {
        0 => made,
        _ => format!(
            "{made} The command deletes nothing, so it leaves {}.",
            counted(left, "difference")
        ),
    }
}

/// Returns the step with the mark of a load, if it creates a topic that has records and can take the mark.
fn with_mark(step: &Step) -> Step {
    let mut step = step.clone();
    if let Action::CreateTopic(new) = &mut step.action
        && new.records > 0
    {
        new.configs.entry(LOAD_MARK.0.to_owned()).or_insert_with(|| LOAD_MARK.1.to_owned());
    }
    step
}

impl Session {
    /// Reads the files of the topics that exist, and adds their mistakes and missing records to the plan.
    fn compare_records(&self, cluster: &Cluster, plan: &mut Plan) {
        let now = self.client.clock().wall();
        for (name, present) in &cluster.topics {
            let (topic, written) = (name.clone(), present.written);
            let is_marked =
                present.own_configs.get(LOAD_MARK.0).is_some_and(|it| it == LOAD_MARK.1);
            match records::count(&self.folder, &self.folder.topics[name], present, now) {
                Ok(records) if records <= written => {}
                Ok(records) if is_marked => {
                    let reason = format!(
                        "An earlier run was stopped after {written} of the {records} records of \
                         {name}. {}",
                        advice_to_load_again(&[name])
                    );
                    plan.obstacles.push(Obstacle::Topic(topic, reason));
                }
                Ok(records) => plan.left.push(Difference::Records { topic, written, records }),
                Err(reason) => plan.obstacles.push(Obstacle::Topic(topic, reason)),
            }
        }
    }

    /// Makes the plan, and checks everything about it that can be checked without a change.
    fn plan(&mut self, console: &mut Console<'_>) -> Result<Plan, Failure> {
        let cluster = cluster::read(&mut self.client, &self.registry, &self.folder)?;
        let mut plan = apply::plan(&self.folder, &cluster);
        self.compare_records(&cluster, &mut plan);
        note_suspended_retention(&cluster, &plan, console);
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
        plan.schemas.carry_out(&plan.steps, &self.registry, &|_| false, done)?;
        self.folder.use_schema_ids(plan.schemas.ids());
        stop_on_signals(&self.client)?;
        // Names such as `a.b` and `a_b` collide, so they can only be created in the same request.
        let key = |new: &NewTopic| new.topic.replace('.', "_");
        let loaded = new_topics(&plan.steps).filter(|it| it.records > 0);
        let mut loads = SortedMap::from_iter(loaded.map(|it| (key(it), Vec::new())));
        let mut others = Vec::new();
        for step in &plan.steps {
            let own = match &step.action {
                Action::CreateTopic(new) => loads.get_mut(&key(new)),
                _ => None,
            };
            own.unwrap_or(&mut others).push(step.clone());
        }
        self.send(&others, done)?;
        // One topic at a time, so that an interruption leaves no other without its records.
        loads.values().try_for_each(|steps| self.create_and_load(steps, done))
    }

    fn send(&mut self, steps: &[Step], done: &mut dyn FnMut(&Step)) -> Result<(), Failure> {
        let answers = requests::send(&mut self.client, steps, Mode::Change, done)?;
        let refusals =
            Vec::from_iter(answers.refusals.iter().map(|(_, reason)| visible(reason) + "."));
        if refusals.is_empty() { Ok(()) } else { Err(Failure::Message(refusals.join("\n"))) }
    }

    fn create_and_load(
        &mut self,
        steps: &[Step],
        done: &mut dyn FnMut(&Step),
    ) -> Result<(), Failure> {
        let marked = Vec::from_iter(steps.iter().map(with_mark));
        // A hosted cluster may forbid the mark's config.
        let answers = requests::send(&mut self.client, &marked, Mode::Validate, &mut |_| {})?;
        let sent = if answers.refusals.is_empty() { &marked[..] } else { steps };
        self.send(sent, &mut |_| {})?;
        for (index, (step, new)) in steps.iter().zip(new_topics(steps)).enumerate() {
            if let Err(reason) = records::load(&self.folder, new, &self.client, &self.producer) {
                let names = Vec::from_iter(new_topics(&steps[index..]).map(|it| &it.topic));
                return Err(Failure::Message(format!(
                    "Cannot load the records of {}: {}\n{}.",
                    new.topic,
                    visible(&reason),
                    advice_to_load_again(&names)
                )));
            }
            // A user who may not change configs leaves the mark, which a topic with all its records can keep.
            if sent[index] != *step {
                let _ = requests::remove_mark(&mut self.client, &new.topic);
            }
            done(step);
        }
        Ok(())
    }
}

fn advice_to_load_again(topics: &[&String]) -> String {
    let commands = topics.iter().map(|it| format!("`ottla topics delete {}`", last_argument(it)));
    format!("Run {}, and apply the folder again", Vec::from_iter(commands).join(" and "))
}
