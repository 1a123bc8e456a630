//! Changes to consumer, share and streams groups, and to their offsets.
//!
//! | To do this | use |
//! |---|---|
//! | move offsets | [`reset`] |
//! | delete offsets | [`delete_offsets`] |
//! | delete groups | [`delete`] |
//! | find out how far a group has come | [`progress`] |

pub mod delete;
pub mod delete_offsets;
mod error;
mod partitions;
pub mod progress;
pub mod reset;
pub mod streams;

use ottla_client::groups::{
    Group, GroupResults, GroupType, describe_any, describe_as, describe_each,
};
use ottla_client::{Client, ClientError};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::list_groups_response::ListedGroup;
use ottla_types::{SortedMap, TopicPartition};

pub use self::error::Error;
pub use self::partitions::TopicScope;

/// An offset for each partition.
pub type Offsets = SortedMap<TopicPartition, i64>;

/// The groups that an operation acts on.
#[derive(Clone, Debug)]
pub enum Selection {
    /// All groups of the operation's type.
    All,
    /// The groups with these names.
    Named(Vec<String>),
}

impl Selection {
    /// Returns the names of the selected groups.
    pub fn names(&self, client: &mut Client, kind: GroupType) -> Result<Vec<String>, ClientError> {
        Ok(match self {
            Self::Named(names) => names.clone(),
            Self::All => listed(client, kind)?.into_iter().map(|it| it.group_id.into()).collect(),
        })
    }

    /// Returns true if the user has named exactly one group.
    pub fn is_one_group(&self) -> bool {
        matches!(self, Self::Named(names) if names.len() == 1)
    }
}

/// Returns the groups of one type. The type `Consumer` includes the classic groups of consumers.
pub fn listed(client: &mut Client, kind: GroupType) -> Result<Vec<ListedGroup>, ClientError> {
    let mut groups = client.groups(&[], &[])?;
    groups.retain(|group| match GroupType::parse(&group.group_type) {
        None if !group.group_type.is_empty() => false,
        None | Some(GroupType::Classic | GroupType::Consumer) => {
            kind == GroupType::Consumer && matches!(&*group.protocol_type, "" | "consumer")
        }
        Some(other) => other == kind,
    });
    Ok(groups)
}

/// Describes groups of one type, or of any type. Many consumer groups take no longer than one.
fn describe(client: &mut Client, names: &[&str], kind: Option<GroupType>) -> GroupResults<Group> {
    match kind {
        Some(GroupType::Classic | GroupType::Consumer) => describe_each(client, names),
        Some(kind) => names.iter().map(|name| describe_as(client, name, kind)).collect(),
        None => names.iter().map(|name| describe_any(client, name)).collect(),
    }
}

fn is_missing(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::GroupIdNotFound)
}

fn is_idle(state: &str) -> bool {
    matches!(state, "Empty" | "Dead")
}

fn in_partitions(count: usize) -> String {
    format!("in {count} partition{}", if count == 1 { "" } else { "s" })
}
