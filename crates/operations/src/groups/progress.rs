//! How far a group has come in its partitions, and how much it has left to read.

use std::ops::Range;

use ottla_client::groups::{GroupResults, GroupType, committed_by_each};
use ottla_client::share_groups::{StartOffset, start_offsets};
use ottla_client::{Client, ClientError};
use ottla_protocol::ErrorCode;
use ottla_types::{SortedMap, TopicPartition};

/// How far a group has come in a partition.
#[derive(Clone, Copy, Debug)]
pub enum Progress {
    /// A consumer or streams group has committed this offset.
    Committed(i64),
    /// A share group has this start offset, which is `None` until a member has fetched.
    Shared(Option<StartOffset>),
    /// The state of a share group cannot be read, for this reason.
    Unknown(ErrorCode),
}

/// The progress of one group in each partition that it knows.
pub type Positions = SortedMap<TopicPartition, Progress>;

impl Progress {
    /// Returns the offset of the next record to read, if the group has one.
    pub fn offset(self) -> Option<i64> {
        match self {
            Self::Committed(offset) => Some(offset),
            Self::Shared(start) => start.map(|start| start.offset),
            Self::Unknown(_) => None,
        }
    }
}

/// Returns the progress of a group. It is empty if the group does not exist.
pub fn of_group(
    client: &mut Client,
    group: &str,
    kind: GroupType,
) -> Result<Positions, ClientError> {
    of_each(client, &[(group, kind)]).pop().unwrap_or(Err(ClientError::MissingResult))
}

/// Returns the progress of each group. Only share groups are asked one after the other.
pub(super) fn of_each(
    client: &mut Client,
    groups: &[(&str, GroupType)],
) -> GroupResults<Positions> {
    let others = groups.iter().filter(|(_, kind)| *kind != GroupType::Share).map(|it| it.0);
    let mut committed = committed_by_each(client, &Vec::from_iter(others)).into_iter();
    let of_one = |(group, kind): &(&str, GroupType)| {
        if *kind != GroupType::Share {
            let all = committed.next().ok_or(ClientError::MissingResult)??.into_iter();
            return Ok(all.map(|(name, it)| (name, Progress::Committed(it.offset))).collect());
        }
        let starts = match start_offsets(client, group) {
            Err(error) if super::is_missing(&error) => SortedMap::new(),
            starts => starts?,
        };
        let unknown =
            |it: ClientError| Progress::Unknown(it.code().unwrap_or(ErrorCode::UnknownServerError));
        let starts = starts.into_iter();
        Ok(starts.map(|(name, it)| (name, it.map_or_else(unknown, Progress::Shared))).collect())
    };
    groups.iter().map(of_one).collect()
}

/// A group's lag in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lag {
    /// The number of offsets that the group has not committed yet, or is not done with.
    pub offsets: i64,
    /// False if the group has no offset, so that all records count. It may be stuck on the first
    /// record, or have begun at the end.
    pub is_exact: bool,
    /// How many of those offsets were deleted before the group came to them.
    pub gone: i64,
}

impl Lag {
    /// Returns the lag if it is known. `log` has the partition's start and end, if those are.
    pub fn of(progress: Option<Progress>, log: Option<Range<i64>>) -> Option<Self> {
        let offset = progress.and_then(Progress::offset);
        let offsets = match progress {
            Some(Progress::Shared(Some(start))) => start.lag?,
            Some(Progress::Unknown(_)) => return None,
            // An offset beyond the end must not hide the lag of another partition.
            _ => {
                log.as_ref().map(|log| log.end.saturating_sub(offset.unwrap_or(log.start)))?.max(0)
            }
        };
        let gone = log.zip(offset).map_or(0, |(log, offset)| log.start.saturating_sub(offset));
        Some(Self {
            offsets,
            is_exact: offset.is_some() || offsets == 0,
            gone: gone.min(offsets).max(0),
        })
    }
}
