//! What the operations on topics, configs, users, ACLs and quotas share: a plan, and its outcome.

use std::fmt;

use ottla_client::{Client, ClientError};

use crate::change::Change;

/// How far a plan or a request goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The brokers only validate the changes, where Kafka has a way to ask for that.
    Preview,
    /// The changes are made. Those that a quota holds back are repeated, as Kafka's admin client does.
    Run,
    /// The changes are made, and those that a quota holds back fail.
    RunWithoutWaiting,
}

/// Changes that have passed every check which needs no change to the cluster.
pub trait Plan {
    /// Sends the requests of [`Self::carry_out`], which callers use instead.
    fn send(&self, client: &mut Client, mode: Mode) -> Result<Outcome, PlanError>;

    /// Makes the changes, or with [`Mode::Preview`] finds out what they would do.
    fn carry_out(&self, client: &mut Client, mode: Mode) -> Result<Outcome, PlanError> {
        match self.send(client, mode) {
            result if mode == Mode::Preview => result,
            Ok(Outcome { changes, gaps }) => {
                let gaps = gaps.into_iter().map(|it| Gap { error: it.error.after_change(), ..it });
                Ok(Outcome { changes, gaps: gaps.collect() })
            }
            Err(PlanError::Client(error)) => Err(error.after_change().into()),
            refusal => refusal,
        }
    }
}

/// What a plan has done, or in a preview would do.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The changes that the cluster has accepted.
    pub changes: Vec<Change>,
    /// The changes that it has refused.
    pub gaps: Vec<Gap>,
}

impl Outcome {
    /// Returns a sentence for each accepted change.
    pub fn steps(&self) -> Vec<String> {
        self.changes.iter().map(ToString::to_string).collect()
    }

    /// Adds changes that have succeeded or failed together.
    pub(crate) fn add(&mut self, mut changes: Vec<Change>, result: Result<(), ClientError>) {
        match result {
            Ok(()) => self.changes.append(&mut changes),
            Err(error) => {
                self.gaps.extend(changes.into_iter().next().map(|change| Gap { change, error }));
            }
        }
    }

    pub(crate) fn of(change: Change) -> Self {
        Self { changes: vec![change], gaps: Vec::new() }
    }
}

/// A change that the cluster has refused. It stands for all changes to the configs of its resource.
#[derive(Debug)]
pub struct Gap {
    /// What was asked for.
    pub change: Change,
    /// Why it was refused.
    pub error: ClientError,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let error = &self.error;
        match &self.change {
            change if matches!(error, ClientError::Unconfirmed(_)) => {
                write!(f, "The cluster has not confirmed this step: {change} {error}")
            }
            Change::DeleteTopic { topic, .. } => {
                write!(f, "Topic {topic} was not deleted. {error}")
            }
            Change::AddPartitions { topic, .. } => {
                write!(f, "Topic {topic} got no new partitions. {error}")
            }
            Change::Config { resource, .. } => {
                write!(f, "The settings of {resource} were not changed. {error}")
            }
            _ => error.fmt(f),
        }
    }
}

/// Why a plan is refused as a whole. Nothing has changed then, unless the error says otherwise.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// What the user has typed is wrong in any cluster.
    #[error("{0}")]
    Invalid(String),
    /// What is to be changed does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The change does not fit the cluster as it is.
    #[error("{0}")]
    Conflict(String),
    /// A topic that may exist already differs from the one that was asked for.
    #[error("Topic {topic} exists, but {}.", .differences.join(", and "))]
    Differs {
        /// The topic's name.
        topic: String,
        /// A clause for each difference.
        differences: Vec<String>,
    },
    /// An assignment of replicas would move a partition that exists.
    #[error("Partition {partition} of topic {topic} is on the brokers {brokers:?}")]
    MovesPartition {
        /// The topic's name.
        topic: String,
        /// The partition's number.
        partition: i32,
        /// The brokers that have its replicas now.
        brokers: Vec<i32>,
    },
    /// The change would damage the topic in which the broker's schema registry stores its schemas.
    #[error(
        "The broker's schema registry stores its schemas in the topic {0}. Without them, it would \
         use their ids again, and old records would decode wrongly."
    )]
    UsedByRegistry(String),
    /// The cluster has refused a request, or cannot be reached.
    #[error(transparent)]
    Client(#[from] ClientError),
}
