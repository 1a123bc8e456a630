//! Brings a running cluster up to a seed folder, and deletes nothing.
//!
//! ```text
//! read the cluster ─▶ plan ─▶ let the brokers validate it, and read the records ─▶ run
//!        ▲                                      │                                   │
//!        └─────────────── another run was faster, or is still loading ◀─────────────┘
//! ```
//!
//! `ottla_formats::apply` compares the folder with the cluster, as it does for a broker with a changed seed.
//! Several runs may work on one cluster at once. Creating a topic is their lock: only the run that has created
//! one loads its records, and the others wait for that.

mod cluster;
mod loads;
mod outcome;
mod records;
mod registry;
mod run;
mod topics;

use ottla_client::Client;
use ottla_client::producer::ProducerSettings;
use ottla_formats::apply::{self, Action, Cluster, Difference, Obstacle, Plan, Risk, Step};
use ottla_formats::folder::{Folder, Topic};
use ottla_formats::schemas::RegistryClient;
use ottla_types::SortedMap;

pub use self::outcome::{ApplyError, Event, Note, Outcome, Refusal};
use self::topics::{Mark, Races, Validated};

/// A folder, and the cluster that is to follow it.
pub struct Session<'s> {
    /// The seed folder.
    pub folder: Folder,
    /// The client of the cluster.
    pub client: Client,
    /// The client of its registry, which is called only if the folder has schemas.
    pub registry: RegistryClient<'s>,
    /// The settings with which records are loaded.
    pub producer: ProducerSettings,
}

/// The steps that bring a cluster up to a folder, with everything checked that needs no change.
pub struct ApplyPlan {
    /// What is good to know about the steps.
    pub notes: Vec<Note>,
    plan: Plan,
    /// The existing topics that have a file of records, with the number of its records.
    counts: SortedMap<String, u64>,
    /// The mark that each new topic has until its records are loaded, if the cluster takes one.
    marks: SortedMap<String, Mark>,
    races: Races,
}

impl ApplyPlan {
    /// Compares the folder with the cluster, and changes nothing. It first waits for the topics that another
    /// run is loading.
    pub fn new(
        session: &mut Session<'_>,
        report: &mut dyn FnMut(Event<'_>),
    ) -> Result<Self, ApplyError> {
        Self::after(Races::default(), session, report)
    }

    /// Returns the steps in their order.
    pub fn steps(&self) -> &[Step] {
        &self.plan.steps
    }

    /// Returns what the steps would leave.
    pub fn outcome(&self) -> Outcome {
        Outcome { left: self.plan.left.clone(), counted: self.counts.keys().cloned().collect() }
    }

    /// Returns why the plan cannot run, if the user accepts only these risks.
    pub fn refusals(&self, accepted: &[Risk]) -> Vec<Refusal> {
        let obstacles = self.plan.obstacles.iter().map(|it| Refusal::Impossible(it.to_string()));
        let risky = self.plan.steps.iter().filter_map(|step| {
            let risk = step.risk.filter(|it| !accepted.contains(it))?;
            Some(Refusal::Risky(step.action.clone(), risk))
        });
        obstacles.chain(risky).collect()
    }

    /// Makes a plan for a run that has lost these races to others.
    fn after(
        mut races: Races,
        session: &mut Session<'_>,
        report: &mut dyn FnMut(Event<'_>),
    ) -> Result<Self, ApplyError> {
        let mut counts = SortedMap::new();
        loop {
            races.wait_until_visible(&mut session.client);
            let cluster = cluster::read(session)?;
            let mut plan = apply::plan(&session.folder, &cluster);
            let now = session.client.clock().wall();
            for (name, present) in &cluster.topics {
                let topic = &session.folder.topics[name];
                if topic.has_records() && !counts.contains_key(name) {
                    match records::count(&session.folder, topic, present, now) {
                        Ok(count) => _ = counts.insert(name.clone(), count),
                        Err(reason) => plan.obstacles.push(Obstacle::Topic(name.clone(), reason)),
                    }
                }
            }
            if loads::compare(&mut session.client, &cluster, &counts, &races, &mut plan, report)? {
                continue;
            }
            let lost = races.count();
            let validated = topics::validate(session, &mut plan, &mut races)?;
            if races.count() == lost {
                let (notes, marks) = Default::default();
                let mut plan = Self { notes, plan, counts, marks, races };
                plan.check_configs(&cluster);
                plan.check_new_topics(session, validated);
                return Ok(plan);
            }
        }
    }

    /// Finds the configs of existing topics that the brokers have accepted, and that would have no effect.
    fn check_configs(&mut self, cluster: &Cluster) {
        let Plan { steps, left, .. } = &mut self.plan;
        steps.retain(|step| {
            let Action::SetConfig { topic, config, to, .. } = &step.action else { return true };
            let (present, topic) = (&cluster.topics[topic], topic.clone());
            if present.lacks_config(config) {
                left.push(Difference::IgnoredConfig { topic, config: config.clone() });
                return false;
            }
            if present.suspends(config, to) {
                self.notes.push(Note::KeepsRecords { topic, retention_ms: to.clone() });
            }
            true
        });
    }

    /// Reads the records of the new topics, and compares them with what the cluster makes of each topic.
    fn check_new_topics(
        &mut self,
        session: &mut Session<'_>,
        mut validated: SortedMap<String, Validated>,
    ) {
        let Plan { steps, obstacles, schemas, .. } = &mut self.plan;
        // Records cannot be judged while their schemas are refused.
        let has_schemas = !obstacles.iter().any(|it| matches!(it, Obstacle::Schema(_)));
        session.folder.use_schema_ids(schemas.ids());
        let (folder, now) = (&session.folder, session.client.clock().wall());
        let mut has_offsets = false;
        for step in steps {
            let Action::CreateTopic(new) = &mut step.action else { continue };
            has_offsets |= folder.topics.get(&new.topic).is_some_and(Topic::has_offsets);
            let Some(Validated { partitions, configs, mark }) = validated.remove(&new.topic) else {
                continue;
            };
            new.partitions = partitions.unwrap_or(new.partitions);
            self.marks.extend(mark.map(|mark| (new.topic.clone(), mark)));
            if let Some(own) = new.configs.get("retention.ms").filter(|it| *it != "-1")
                && configs.get("retention.ms").is_some_and(|it| it == "-1")
            {
                let (topic, retention_ms) = (new.topic.clone(), own.clone());
                self.notes.push(Note::KeepsRecords { topic, retention_ms });
            }
            if has_schemas {
                match records::check(folder, new, &configs, &session.producer, now) {
                    Ok((risk, notes)) => {
                        step.risk = risk;
                        self.notes.extend(notes.into_iter().map(Note::AboutFile));
                    }
                    Err(reason) => obstacles.push(Obstacle::Topic(new.topic.clone(), reason)),
                }
            }
        }
        if has_offsets {
            self.notes.push(Note::SkipsOffsets);
        }
    }
}
