//! The commands and answers of groups. `[P]`

use std::sync::Arc;

use super::GroupMachine;
pub use super::classic::command::*;
pub use super::offsets::command::*;
use crate::coordinator::command::commands;
use crate::protocol::ErrorCode;

commands! {
    for GroupMachine;

    List => Listed(Vec<Listing>),
    Delete => Done(ErrorCode),

    // Offsets
    Commit => Offsets(OffsetErrors),
    CommitInTransaction => Offsets(OffsetErrors),
    EndTransaction => Done(ErrorCode),
    FetchOffsets => Fetched(Result<Vec<FetchedOffset>, ErrorCode>),
    FetchStableOffsets => Fetched(Result<Vec<FetchedOffset>, ErrorCode>),
    DeleteOffsets => Offsets(OffsetErrors),
    TopicsDeleted => Done(ErrorCode),
    TopicsMissing => Done(ErrorCode),

    // Classic groups
    Join => Join(Joined),
    Sync => Sync(Synced),
    Heartbeat => Done(ErrorCode),
    Leave => Left(Vec<ErrorCode>),
    Describe => Described(Option<Description>),
}

impl Command {
    /// The group of the command; `None` if it concerns all groups.
    pub fn group(&self) -> Option<&Arc<str>> {
        match self {
            Self::Join(join) => Some(&join.group),
            Self::Sync(sync) => Some(&sync.identity.group),
            Self::Heartbeat(Heartbeat(identity)) => Some(&identity.group),
            Self::Commit(commit) | Self::CommitInTransaction(CommitInTransaction(_, commit)) => {
                Some(&commit.identity.group)
            }
            Self::Leave(Leave { group, .. })
            | Self::FetchOffsets(FetchOffsets { group, .. })
            | Self::FetchStableOffsets(FetchStableOffsets { group, .. })
            | Self::Describe(Describe(group))
            | Self::Delete(Delete(group))
            | Self::DeleteOffsets(DeleteOffsets { group, .. }) => Some(group),
            Self::List(_)
            | Self::TopicsDeleted(_)
            | Self::TopicsMissing(_)
            | Self::EndTransaction(_) => None,
        }
    }
}

/// ListGroups.
#[derive(Clone, Debug)]
pub struct List;

/// DeleteGroups, one group.
#[derive(Clone, Debug)]
pub struct Delete(pub Arc<str>);

/// A member and its generation.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The group.
    pub group: Arc<str>,
    /// The member.
    pub member: Arc<str>,
    /// Its static identity.
    pub instance: Option<Arc<str>>,
    /// The generation that the member knows; -1 for none.
    pub generation: i32,
}

/// The answers of a group.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// To Join.
    Join(Joined),
    /// To Sync.
    Sync(Synced),
    /// To Heartbeat, Delete, TopicsDeleted, TopicsMissing, EndTransaction.
    Done(ErrorCode),
    /// To Leave: an error code for each member, in order.
    Left(Vec<ErrorCode>),
    /// To Commit, CommitInTransaction and DeleteOffsets.
    Offsets(OffsetErrors),
    /// To FetchOffsets and FetchStableOffsets.
    Fetched(Result<Vec<FetchedOffset>, ErrorCode>),
    /// To Describe; none when there is no such group.
    Described(Option<Description>),
    /// To List.
    Listed(Vec<Listing>),
}

/// A group in ListGroups.
#[derive(Clone, Debug, PartialEq)]
pub struct Listing {
    /// Its id.
    pub group: Arc<str>,
    /// Kafka's name for its kind, such as `classic`.
    pub group_type: &'static str,
    /// `consumer`, …; empty for a group that only commits.
    pub protocol_type: Arc<str>,
    /// `Stable`, `Empty`, …
    pub state: &'static str,
}
