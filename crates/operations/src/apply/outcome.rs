//! What a plan for a folder and its run tell their caller.

use std::fmt;

use ottla_client::ClientError;
use ottla_formats::apply::{Action, Difference, Risk, Step, last_argument};
use ottla_formats::schemas::RegistryError;

/// What has just happened.
#[derive(Clone, Copy, Debug)]
pub enum Event<'e> {
    /// Another run has begun to load this topic, and this one waits for it.
    Waiting(&'e str),
    /// This step has been made.
    Done(&'e Step),
}

/// What a run leaves as it is.
#[derive(Debug)]
pub struct Outcome {
    /// The differences between the folder and the cluster that stay.
    pub left: Vec<Difference>,
    /// The existing topics whose records were counted, but not compared with those in their files.
    pub counted: Vec<String>,
}

/// A fact about a plan that leaves no doubt about its result.
#[derive(Debug)]
pub enum Note {
    /// A topic keeps the records of a seed although it has a limit on their age.
    KeepsRecords {
        /// The topic's name.
        topic: String,
        /// The value of its `retention.ms`.
        retention_ms: String,
    },
    /// The folder has committed offsets for a new topic.
    SkipsOffsets,
    /// The reader of a file of records has this remark.
    AboutFile(String),
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::KeepsRecords { topic, retention_ms } => write!(
                f,
                "{topic} is loaded from a seed, so it keeps all its records although retention.ms \
                 is {retention_ms}. Any other value takes effect"
            ),
            Self::SkipsOffsets => {
                f.write_str("the committed offsets in offsets.csv are not applied")
            }
            Self::AboutFile(remark) => f.write_str(remark),
        }
    }
}

/// A reason why a plan cannot run.
#[derive(Debug)]
pub enum Refusal {
    /// No step can remove a difference, for this reason.
    Impossible(String),
    /// This step has a risk that the user has not accepted.
    Risky(Action, Risk),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (action, harm) = match self {
            Self::Impossible(reason) => return f.write_str(reason),
            Self::Risky(action, Risk::SplitKeys) => {
                (action, "new records of a key could go to another partition than its earlier ones")
            }
            Self::Risky(action @ Action::CreateTopic(_), Risk::DataLoss) => {
                (action, "the topic's retention could delete some of these records at once")
            }
            Self::Risky(action, Risk::DataLoss) => (action, "the broker could then delete records"),
        };
        write!(f, "{action}: {harm}")
    }
}

/// Why there is no plan, or why a run has stopped.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    /// The folder has this mistake.
    #[error("{0}")]
    Folder(String),
    /// The plan cannot run, or the rest of it cannot since somebody else has changed the cluster.
    #[error("The cluster cannot be brought up to the folder.")]
    Refused(Vec<Refusal>),
    /// The brokers have refused steps that they had validated, or not confirmed them. Each has a sentence with the reason.
    #[error("{}.", .0.join(".\n"))]
    Failed(Vec<String>),
    /// A new topic lacks some of its records.
    #[error("Cannot load the records of {topic}: {reason}\n{}.", advice_to_load_again(.unloaded))]
    Load {
        /// The topic's name.
        topic: String,
        /// What has gone wrong.
        reason: String,
        /// The topics that were created, and lack records.
        unloaded: Vec<String>,
    },
    /// This topic cannot be read.
    #[error("Topic '{0}': {1}")]
    Topic(String, ClientError),
    /// The registry has refused a request, or cannot be reached.
    #[error(transparent)]
    Registry(#[from] RegistryError),
    /// The cluster has refused a request, or cannot be reached.
    #[error(transparent)]
    Client(#[from] ClientError),
}

pub(super) fn advice_to_load_again(topics: &[String]) -> String {
    let commands = topics.iter().map(|it| format!("`ottla topics delete {}`", last_argument(it)));
    format!("Run {}, and apply the folder again", Vec::from_iter(commands).join(" and "))
}
