//! The commands and answers of groups. `[P]`

use std::sync::Arc;

use ottla_groups::{Expiry, Job, JobResult, Kind, MemberChange, MemberIdentity};
use ottla_metadata::replicated::commands;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::{Offset, SortedMap, TopicPartition};

pub use super::classic::command::*;
pub use super::offsets::command::*;
use super::{GroupMachine, consumer, share, streams};

commands! {
    for GroupMachine;

    List => Listed(Vec<Listing>),
    ListOne => Listed(Vec<Listing>),
    KindOf => Kind(Option<Kind>),
    Delete => Done(ErrorCode),
    ListAllMembers => AllMembers(Vec<GroupMember>),

    // Failures on demand
    ListMembers => Members(Option<Vec<MemberIdentity>>),
    Rebalance => Done(ErrorCode),
    ExpireMembers => Done(ErrorCode),
    RaiseOffsets => Done(ErrorCode),

    // Offsets
    Commit => Offsets(OffsetErrors),
    CommitInTransaction => Offsets(OffsetErrors),
    EndTransaction => Done(ErrorCode),
    ValidateFetch => Done(ErrorCode),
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

    // The other kinds
    JobDone => Done(ErrorCode),
    AwaitJobs => Done(ErrorCode),
    ; nested
    Consumer(consumer::Command),
    Share(share::Command),
    Streams(streams::Command),
}

/// Defines `Command` and `Answer` of one kind of group. Each row has the struct of a command, with a
/// field `group`, and the type of its response. Callers get that response or an [`ApiError`].
macro_rules! kind_commands {
    (for $kind:ident; $($command:ident => $response:ty,)*) => {
        /// Any command to a group of this kind.
        #[derive(Clone, Debug)]
        pub enum Command {
            $($command(Box<$command>),)*
        }

        /// The response to each.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Answer {
            $($command(Box<$response>),)*
        }

        impl Command {
            pub fn group(&self) -> &std::sync::Arc<str> {
                match self {
                    $(Self::$command(command) => &command.group,)*
                }
            }
        }

        $(
            impl $command {
                /// The answer of the shard with this response.
                pub fn respond(response: $response) -> $crate::group::command::Answer {
                    let answer = Answer::$command(Box::new(response));
                    $crate::group::command::Answer::$kind(answer)
                }
            }

            impl From<$command> for $crate::group::command::Command {
                fn from(command: $command) -> Self {
                    Self::$kind(Command::$command(Box::new(command)))
                }
            }

            impl ottla_metadata::replicated::TypedCommand<$crate::group::GroupMachine>
                for $command
            {
                type Answer = Result<$response, ottla_protocol::ApiError>;

                fn answer(answer: $crate::group::command::Answer) -> Option<Self::Answer> {
                    use $crate::group::command::Answer as Any;
                    match answer {
                        Any::$kind(Answer::$command(response)) => Some(Ok(*response)),
                        Any::Failed(error) => Some(Err(error)),
                        _ => None,
                    }
                }
            }
        )*
    };
}

pub(super) use kind_commands;

impl Command {
    /// True for the heartbeats of consumer, share and streams groups.
    pub fn is_modern_heartbeat(&self) -> bool {
        matches!(
            self,
            Self::Consumer(consumer::Command::ConsumerHeartbeat(_))
                | Self::Share(share::Command::ShareHeartbeat(_))
                | Self::Streams(streams::Command::StreamsHeartbeat(_))
        )
    }

    /// True for the heartbeat or commit of a static member that has given up its member id.
    pub fn has_only_instance_id(&self) -> bool {
        let sender = match self {
            Self::Heartbeat(Heartbeat(identity)) => identity,
            Self::Commit(commit) | Self::CommitInTransaction(CommitInTransaction(_, commit)) => {
                &commit.identity
            }
            _ => return false,
        };
        sender.member.is_empty() && sender.instance.is_some()
    }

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
            | Self::ValidateFetch(ValidateFetch { group, .. })
            | Self::JobDone(JobDone { group, .. })
            | Self::AwaitJobs(AwaitJobs(group))
            | Self::ListOne(ListOne(group))
            | Self::KindOf(KindOf(group))
            | Self::ListMembers(ListMembers(group))
            | Self::Rebalance(Rebalance(group))
            | Self::ExpireMembers(ExpireMembers { group, .. })
            | Self::RaiseOffsets(RaiseOffsets { group, .. })
            | Self::Delete(Delete(group))
            | Self::DeleteOffsets(DeleteOffsets { group, .. }) => Some(group),
            Self::Consumer(command) => Some(command.group()),
            Self::Share(command) => Some(command.group()),
            Self::Streams(command) => Some(command.group()),
            Self::List(_)
            | Self::ListAllMembers(_)
            | Self::TopicsDeleted(_)
            | Self::TopicsMissing(_)
            | Self::EndTransaction(_) => None,
        }
    }
}

/// ListGroups.
#[derive(Clone, Debug)]
pub struct List;

/// The same for one group, if it exists.
#[derive(Clone, Debug)]
pub struct ListOne(pub Arc<str>);

/// The kind of a group at the high watermark.
#[derive(Clone, Debug)]
pub struct KindOf(pub Arc<str>);

/// The members of a group of any kind.
#[derive(Clone, Debug)]
pub struct ListMembers(pub Arc<str>);

/// The members of all groups, also those whose records are not committed.
#[derive(Clone, Debug)]
pub struct ListAllMembers;

/// The ids of a member and of its group.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupMember {
    pub group: Arc<str>,
    pub member: Arc<str>,
}

/// Starts a rebalance that no member has caused. `UNKNOWN_MEMBER_ID` if there are no members.
#[derive(Clone, Debug)]
pub struct Rebalance(pub Arc<str>);

/// Moves the commits that lie before these offsets up to them, also while the group has members.
#[derive(Clone, Debug)]
pub struct RaiseOffsets {
    pub group: Arc<str>,
    pub starts: SortedMap<TopicPartition, Offset>,
}

/// Lets sessions expire now. `UNKNOWN_MEMBER_ID`, and no effect, unless all of these are members.
#[derive(Clone, Debug)]
pub struct ExpireMembers {
    pub group: Arc<str>,
    pub members: Vec<Arc<str>>,
    pub cause: Expiry,
}

/// Waits briefly until a group has no running job, so that its next response has their results.
#[derive(Clone, Debug)]
pub struct AwaitJobs(pub Arc<str>);

/// The result of a [`RunJob`].
#[derive(Clone, Debug)]
pub struct JobDone {
    pub group: Arc<str>,
    pub incarnation: i64,
    /// `None` if the job has panicked.
    pub result: Option<JobResult>,
}

/// Work outside of the shard.
#[derive(Debug)]
pub enum Effect {
    CheckTopics(CheckTopics),
    RunJob(RunJob),
    /// Tells of a change in this group.
    Report(Arc<str>, GroupEvent),
}

/// What an observer learns of a group.
#[derive(Debug)]
pub enum GroupEvent {
    Member(MemberChange),
    /// A line of the log about its members or its assignment.
    Notice(String),
    /// It was deleted, or has expired.
    Deleted,
}

/// The effect that runs a job on another thread.
#[derive(Debug)]
pub struct RunJob {
    pub group: Arc<str>,
    /// Tells the group from a later one with the same id.
    pub incarnation: i64,
    pub job: Job,
}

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
    /// To the commands that succeed or fail, such as Heartbeat and Delete.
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
    /// To KindOf.
    Kind(Option<Kind>),
    /// To ListMembers; none when there is no such group.
    Members(Option<Vec<MemberIdentity>>),
    /// To ListAllMembers.
    AllMembers(Vec<GroupMember>),
    /// To a command of a consumer group.
    Consumer(consumer::Answer),
    /// To a command of a share group.
    Share(share::Answer),
    /// To a command of a streams group.
    Streams(streams::Answer),
    /// To a command of one of these three kinds that fails.
    Failed(ApiError),
}

/// A group in ListGroups.
#[derive(Clone, Debug, PartialEq)]
pub struct Listing {
    /// Its id.
    pub group: Arc<str>,
    /// Its kind.
    pub kind: Kind,
    /// Kafka's name for its kind, such as `classic`.
    pub group_type: &'static str,
    /// `consumer`, …; empty for a group that only commits.
    pub protocol_type: Arc<str>,
    /// `Stable`, `Empty`, …
    pub state: &'static str,
    /// The number of its members.
    pub members: usize,
}
