//! Plans the steps that bring a cluster up to a seed folder without deleting anything. `[P]`
//!
//! `ottla apply` and a broker that starts with a changed seed both describe their cluster as a
//! [`Cluster`], and carry out steps of the same [`plan`]. The schemas are tried out on a registry in
//! memory, so the plan knows what the real one would refuse.

mod differences;
mod schemas;
#[cfg(test)]
mod tests;
mod topics;

use std::fmt;

use ottla_registry::Draft;
use ottla_types::{Sort as _, SortedMap};
use serde::{Serialize, Serializer};

pub use self::differences::{Difference, last_argument};
pub use self::schemas::SchemaPlan;
pub use self::topics::ClusterTopic;
use crate::folder::Folder;

/// What a cluster has of the things that a folder names.
#[derive(Default)]
pub struct Cluster {
    /// The number of brokers.
    pub brokers: usize,
    /// The folder's topics that exist.
    pub topics: SortedMap<String, ClusterTopic>,
    /// A copy of the registry, with at least the folder's subjects and those that they refer to.
    pub registry: Draft,
    /// True if the user may not read the registry's default compatibility level, so the copy lacks it.
    pub hides_default_level: bool,
}

/// The steps that a cluster needs, and the reasons why it cannot get there.
pub struct Plan {
    /// The steps in their order, which has the schemas first.
    pub steps: Vec<Step>,
    /// The differences that no step can remove, and that forbid all steps.
    pub obstacles: Vec<Obstacle>,
    /// The differences that stay after the steps. Those of records are up to the caller.
    pub left: Vec<Difference>,
    /// Where the folder's schemas are in the registry after the steps.
    pub schemas: SchemaPlan,
}

/// A difference that no step can remove. Each has a sentence that explains it.
#[derive(Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The topic with this name cannot become what the folder says.
    Topic(String, String),
    /// The registry would refuse a schema.
    Schema(String),
}

/// A possible harm, for which a step needs the user's consent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Risk {
    /// Retention or compaction can delete records.
    DataLoss,
    /// New records of a key can go to another partition than its earlier ones.
    SplitKeys,
}

/// One change to a cluster. `ottla apply --json` prints these fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Step {
    /// What the step does.
    #[serde(flatten)]
    pub action: Action,
    /// The harm that it can do.
    pub risk: Option<Risk>,
}

/// What a step does. Fields that are named `from` and `to` have the present and the new value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub enum Action {
    /// Sets the compatibility level of one subject. `from` is `None` if the registry does not tell the level.
    SetCompatibility { subject: String, from: Option<String>, to: String },
    /// Registers a schema, which gets this version.
    RegisterSchema { subject: String, version: i32 },
    /// Creates a topic, and loads its records.
    CreateTopic(NewTopic),
    /// Raises the number of a topic's partitions.
    AddPartitions { topic: String, from: i32, to: i32 },
    /// Sets a topic config. `from` is `None` if the cluster does not tell the value, or if it stays in effect.
    SetConfig { topic: String, config: String, from: Option<String>, to: String },
}

/// A topic that a step creates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NewTopic {
    /// The topic's name.
    pub topic: String,
    /// The number of partitions, or -1 for the cluster's default.
    pub partitions: i32,
    /// The number of replicas, or -1 for the cluster's default.
    pub replication_factor: i16,
    /// The topic's own configs.
    #[serde(serialize_with = "as_object")]
    pub configs: SortedMap<String, String>,
    /// The number of records. It is 0 until the caller has read the topic's file.
    pub records: u64,
}

fn as_object<S: Serializer>(map: &SortedMap<String, String>, to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(map)
}

/// Compares a folder with a cluster.
pub fn plan(folder: &Folder, cluster: &Cluster) -> Plan {
    let (mut steps, mut obstacles) = (Vec::new(), Vec::new());
    let schemas = SchemaPlan::new(&folder.subjects.registry, cluster, &mut steps, &mut obstacles);
    let mut plan = Plan { steps, obstacles, left: schemas.newer_versions(), schemas };
    for (name, topic) in &folder.topics {
        let present = cluster.topics.get(name);
        plan.left.extend(present.into_iter().flat_map(|it| topics::left(&topic.definition, it)));
        match topics::steps(&topic.definition, present, cluster.brokers) {
            Ok(steps) => plan.steps.extend(steps),
            Err(reason) => plan.obstacles.push(Obstacle::Topic(name.clone(), reason)),
        }
    }
    // New topics come last, so that few steps lie between their creation and their records.
    plan.steps.order_by_key(|step| match step.action {
        Action::SetCompatibility { .. } | Action::RegisterSchema { .. } => 0,
        Action::SetConfig { .. } => 1,
        Action::AddPartitions { .. } => 2,
        Action::CreateTopic(_) => 3,
    });
    plan
}

impl Action {
    /// Returns the topic that the action creates or changes.
    pub fn topic(&self) -> Option<&str> {
        match self {
            Self::CreateTopic(NewTopic { topic, .. })
            | Self::AddPartitions { topic, .. }
            | Self::SetConfig { topic, .. } => Some(topic),
            Self::SetCompatibility { .. } | Self::RegisterSchema { .. } => None,
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = |is_one: bool| if is_one { "" } else { "s" };
        match self {
            Self::SetCompatibility { subject, from: None, to } => {
                write!(f, "Set the compatibility level of {subject} to {to}")
            }
            Self::SetCompatibility { subject, from: Some(from), to } => {
                write!(f, "Change the compatibility level of {subject} from {from} to {to}")
            }
            Self::RegisterSchema { subject, version } => {
                write!(f, "Register version {version} of {subject}")
            }
            Self::CreateTopic(NewTopic { topic, partitions, configs, records, .. }) => {
                write!(f, "Create topic {topic} with ")?;
                match partitions {
                    ..=0 => f.write_str("the default partitions")?,
                    _ => write!(f, "{partitions} partition{}", plural(*partitions == 1))?,
                }
                configs.iter().try_for_each(|(key, value)| write!(f, ", {key}={value}"))?;
                match records {
                    0 => Ok(()),
                    _ => write!(f, " and {records} record{}", plural(*records == 1)),
                }
            }
            Self::AddPartitions { topic, from, to } => {
                write!(f, "Raise the partitions of {topic} from {from} to {to}")
            }
            Self::SetConfig { topic, config, from: Some(from), to } if from != to => {
                write!(f, "Change {config} of {topic} from {from} to {to}")
            }
            Self::SetConfig { topic, config, to, .. } => {
                write!(f, "Set {config} of {topic} to {to}")
            }
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Topic(_, reason) | Self::Schema(reason)) = self;
        f.write_str(reason)
    }
}
