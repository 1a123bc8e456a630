//! Chooses the new offsets of a group. `[P]`

use std::fmt;

use ottla_client::ClientError;
use ottla_client::leaders::{Results, by_topic};
use ottla_client::offsets::LogOffsets;
use ottla_types::{SortedMap, Timestamp, TopicPartition};

use super::{Idle, Reset};
use crate::groups::progress::Progress;
use crate::groups::{Error, Offsets};

/// Where a reset moves offsets to.
#[derive(Clone, Debug)]
pub enum Position {
    /// Each partition is read again from its start.
    Earliest,
    /// All waiting records are skipped.
    Latest,
    /// The offsets stay where they are.
    Current,
    /// Each partition gets this offset. Zero stands for its start.
    Offset(i64),
    /// Each partition is read from its first record at or after this timestamp.
    Time(i64),
    /// Each offset moves forward by this number, or back if it is negative.
    Shift(i64),
    /// Each group gets its own offsets, which also say what partitions are reset.
    Listed(SortedMap<String, Offsets>),
}

impl Position {
    pub(super) fn listed(&self, group: &str) -> Option<&Offsets> {
        let Self::Listed(all) = self else { return None };
        all.get(group)
    }
}

/// The change of a group's offset in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    /// The offset before the reset, if the group has one.
    pub old: Option<i64>,
    /// The offset after the reset.
    pub new: i64,
}

/// An offset that is outside its partition.
#[derive(Clone, Debug)]
pub struct Outside {
    /// The partition.
    pub partition: TopicPartition,
    /// The offset that was asked for.
    pub offset: i64,
    /// The partition's start or end, whichever is nearer.
    pub limit: i64,
}

impl fmt::Display for Outside {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { partition, offset, limit } = self;
        let side = if offset > limit { "end" } else { "start" };
        write!(
            formatter,
            "Offset {offset} is outside partition {partition}, whose {side} is {limit}"
        )
    }
}

/// A choice that the plan has made.
#[derive(Clone, Debug)]
pub enum Note {
    /// The offset is replaced by the partition's start or end.
    Limited(Outside),
    /// The partition has no record since the time, so it gets its end.
    NothingSince(TopicPartition),
    /// The group has no offset in this partition with records, so a shift leaves it out.
    NotShifted(TopicPartition),
}

impl fmt::Display for Note {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Limited(outside) => write!(formatter, "{outside}, so that is used."),
            Self::NothingSince(name) => {
                write!(formatter, "Partition {name} has no record since then, so its end is used.")
            }
            Self::NotShifted(name) => {
                write!(
                    formatter,
                    "The group has no offset in partition {name}, so none is shifted there."
                )
            }
        }
    }
}

/// What the leaders have said about the partitions of all groups.
pub(super) struct Logs {
    pub now: Timestamp,
    pub ends: Results<LogOffsets>,
    /// The offsets for [`Position::Time`], which are negative without a later record.
    pub at_time: Results<i64>,
}

fn found<T: Copy>(results: &Results<T>, name: &TopicPartition) -> Result<T, ClientError> {
    results.get(name).ok_or(ClientError::MissingResult)?.clone()
}

pub(super) fn moves(
    reset: &Reset<'_>,
    group: &Idle<'_>,
    names: &[TopicPartition],
    logs: &Logs,
    notes: &mut Vec<Note>,
) -> Result<SortedMap<TopicPartition, Move>, Error> {
    let mut moves = SortedMap::new();
    let mut own_notes = Vec::new();
    for name in names {
        let progress = group.positions.get(name).copied();
        if let Some(new) = new_offset(reset, group.name, name, progress, logs, &mut own_notes)? {
            moves.insert(name.clone(), Move { old: progress.and_then(Progress::offset), new });
        }
    }
    if !moves.is_empty() {
        notes.extend(own_notes);
    } else if reset.are_named && !names.is_empty() {
        let topics = Vec::from_iter(by_topic(names).into_keys()).join(", ");
        return Err(Error::NoOffsets { group: group.name.to_owned(), topics });
    }
    Ok(moves)
}

/// Returns `None` if the partition is left out.
fn new_offset(
    reset: &Reset<'_>,
    group: &str,
    name: &TopicPartition,
    progress: Option<Progress>,
    logs: &Logs,
    notes: &mut Vec<Note>,
) -> Result<Option<i64>, Error> {
    let LogOffsets { start, end, .. } = found(&logs.ends, name)?;
    let offset = match (&reset.position, progress.and_then(Progress::offset)) {
        (Position::Current | Position::Shift(_), _)
            if let Some(Progress::Unknown(code)) = progress =>
        {
            return Err(ClientError::from(code).into());
        }
        (Position::Earliest, _) => start,
        (Position::Latest, _) => end,
        (Position::Current, old) => return Ok(old.or_else(|| reset.as_in_kafka.then_some(end))),
        (Position::Time(time), _) => match found(&logs.at_time, name)? {
            offset @ 0.. => return Ok(Some(offset)),
            _ if *time > logs.now.0 && !reset.nearest => return Err(Error::Future),
            _ => {
                notes.push(Note::NothingSince(name.clone()));
                end
            }
        },
        (Position::Shift(by), Some(old)) => old.saturating_add(*by),
        // Where the group would begin depends on its consumers' auto.offset.reset.
        (Position::Shift(_), None) => {
            let is_named =
                reset.topics.iter().filter_map(|it| it.listed()).any(|it| it.contains(name));
            if is_named || reset.as_in_kafka {
                return Err(Error::NothingToShift(name.clone()));
            }
            if end > start {
                notes.push(Note::NotShifted(name.clone()));
            }
            return Ok(None);
        }
        (Position::Offset(offset), _) => *offset,
        (Position::Listed(all), _) => all[group][name],
    };
    let limit = offset.min(end).max(start);
    if limit != offset {
        let outside = Outside { partition: name.clone(), offset, limit };
        // To go back by more records than there are, or to offset 0, is to read all of them again.
        let is_expected =
            offset < limit && (offset == 0 || matches!(reset.position, Position::Shift(_)));
        if !reset.nearest && !is_expected {
            return Err(Error::Outside(outside));
        }
        notes.push(Note::Limited(outside));
    }
    Ok(Some(limit))
}
