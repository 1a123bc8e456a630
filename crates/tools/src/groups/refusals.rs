//! Puts the errors of operations on groups into the words of Ottla's verbs and of Kafka's tools.

use ottla_client::ClientError;
use ottla_client::groups::GroupType;
use ottla_operations::groups::Error;
use ottla_protocol::ErrorCode;

use crate::{Failure, Spelling};

/// Returns the failure for an error about a group of this type.
pub fn explained(error: Error, kind: GroupType, spelling: Spelling) -> Failure {
    match spelling {
        Spelling::Kafka => as_in_kafka(error, kind),
        Spelling::Ottla => Failure::Message(format!("{error}{}", advice(&error))),
    }
}

fn advice(error: &Error) -> &'static str {
    match error {
        Error::NoSuchGroup { .. } => {
            " `ottla groups list` shows all groups with their types. To create this one, add --create."
        }
        Error::Active { .. } | Error::InUse { .. } => {
            "\nStop its consumers first. A consumer that was killed stays in the group until its \
             session times out."
        }
        Error::Outside(it) if it.offset > it.limit => {
            " To move there, add --nearest or use --to-latest."
        }
        Error::Outside(_) => " To move there, add --nearest or use --to-earliest.",
        Error::Future => {
            " A time without a zone is in UTC. To move to the end, add --nearest or use --to-latest."
        }
        _ => "",
    }
}

/// The type of the failure decides where Kafka's tool prints it, and with which exit code.
fn as_in_kafka(error: Error, kind: GroupType) -> Failure {
    let text = error.to_string();
    let unknown = ErrorCode::UnknownTopicOrPartition;
    match error {
        Error::Active { group, .. } if kind == GroupType::Share => {
            Failure::Message(format!("Share group '{group}' is not empty."))
        }
        Error::NotDescribed(_) if kind == GroupType::Share => Failure::Message(text),
        Error::Client(error) | Error::NotDescribed(error) => error.into(),
        Error::NoSuchTopic(_) => ClientError::from(unknown).into(),
        Error::NoSuchPartitions(_) => ClientError::refused(unknown, text).into(),
        Error::Leaderless(_) => ClientError::refused(ErrorCode::LeaderNotAvailable, text).into(),
        Error::NothingToShift(_) => Failure::Usage(text),
        _ => Failure::Message(text),
    }
}
