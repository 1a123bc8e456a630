//! Why a group or its offsets cannot be changed. Where Kafka's tools have a message, it is theirs.

use ottla_client::ClientError;
use ottla_client::groups::GroupType;
use ottla_types::TopicPartition;

use super::reset::Outside;

/// Why a plan refuses a group.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// A request has failed.
    #[error("{0}")]
    Client(#[from] ClientError),
    /// The coordinator has not described the group.
    #[error("{0}")]
    NotDescribed(ClientError),
    /// The group does not exist, or has another type than the one that was asked for.
    #[error("There is no {}group '{group}'.", kind.map_or(String::new(), |it| it.name().to_lowercase() + " "))]
    NoSuchGroup { group: String, kind: Option<GroupType> },
    /// The group has members, so its offsets cannot be moved.
    #[error(
        "Assignments can only be reset if the group '{group}' is inactive, but the current state is \
         {state}."
    )]
    Active { group: String, state: String },
    /// A member reads the topic whose offsets are to be deleted, or its share group has members.
    #[error(
        "The offsets of {topic} cannot be deleted while members of the group '{group}' are running."
    )]
    InUse { group: String, topic: String },
    /// The topic does not exist.
    #[error("Topic '{0}' does not exist.")]
    NoSuchTopic(String),
    /// These partitions do not exist.
    #[error("The partitions \"{}\" do not exist", joined(.0))]
    NoSuchPartitions(Vec<TopicPartition>),
    /// These partitions have no leader.
    #[error("The partitions \"{}\" have no leader", joined(.0))]
    Leaderless(Vec<TopicPartition>),
    /// No topic was named, and the group has no offsets that would tell its topics.
    #[error("Group '{0}' has no offsets, so name a topic.")]
    NoTopics(String),
    /// The group has no offsets in these topics, which are separated by commas.
    #[error("Group '{group}' has no offsets in {topics}.")]
    NoOffsets { group: String, topics: String },
    /// The list of new offsets has none for this group.
    #[error("No reset plan for group {0} found.")]
    NotListed(String),
    /// The group has no offset in this partition from which a shift could start.
    #[error("Cannot shift offset for partition {0} since there is no current committed offset")]
    NothingToShift(TopicPartition),
    /// The new offset is outside its partition.
    #[error("{0}.")]
    Outside(Outside),
    /// The time to move to has not come yet.
    #[error("That time is in the future, so the group would skip all records.")]
    Future,
    /// This streams group does not read one of the topics.
    #[error("One or more topics are not part of the group '{0}'.")]
    NotInput(String),
    /// The topology of the streams group has no such internal topic.
    #[error("'{topic}' is not an internal topic of the group '{group}'.")]
    NotInternal { group: String, topic: String },
    /// The topology calls a topic internal, but Kafka Streams would not have given it this name.
    #[error(
        "The internal topic '{topic}' is not inferred as internal and thus will not be deleted with \
         the group '{group}'."
    )]
    NotNamedAsInternal { group: String, topic: String },
}

fn joined(names: &[TopicPartition]) -> String {
    Vec::from_iter(names.iter().map(ToString::to_string)).join(",")
}
