//! Moves the offsets of groups that have no members.
//!
//! The plan asks the cluster about all groups together, so that more consumer groups need no more round
//! trips. The choice of each new offset is pure, and is in `position`.

mod position;

use ottla_client::groups::{Group, GroupType, commit, commit_each, describe_any, describe_as};
use ottla_client::offsets::{list_offsets, log_offsets};
use ottla_client::{Client, ClientError, share_groups, streams_groups};
use ottla_protocol::ErrorCode;
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use self::position::Logs;
pub use self::position::{Move, Note, Outside, Position};
use super::partitions::Partitions;
use super::progress::{self, Positions, Progress};
use super::{Error, Offsets, TopicScope, describe, in_partitions, is_idle, is_missing, streams};

/// What a reset is to do.
pub struct Reset<'r> {
    /// The names of the groups.
    pub groups: &'r [String],
    /// False if these are all groups, of which some are expected to have no offsets to move.
    pub are_named: bool,
    /// The type of the groups, or `None` for existing groups of any type.
    pub kind: Option<GroupType>,
    /// The topics to reset. If there are none, they are the topics in which each group has offsets.
    pub topics: &'r [TopicScope],
    /// Where the offsets move to.
    pub position: Position,
    /// The topics that streams groups lose afterwards.
    pub internal_topics: InternalTopics<'r>,
    /// True if a missing group is created.
    pub creates: bool,
    /// True if an offset outside a partition becomes its start or end.
    pub nearest: bool,
    /// True for the rules of Kafka's tools, which take only the partitions with offsets for all topics,
    /// refuse less, and reset the groups before one that is refused.
    pub as_in_kafka: bool,
    /// True if the plan will run. For a group with members, it then sends a commit without offsets.
    /// Kafka ignores that, and a broker in dev mode removes the members that have disconnected.
    pub will_run: bool,
    /// Hides a group's offsets in other topics, for a user whom the coordinator does not know.
    pub is_visible: &'r dyn Fn(&str) -> bool,
}

/// The internal topics that are deleted after the reset of a streams group.
#[derive(Clone, Copy, Debug)]
pub enum InternalTopics<'t> {
    /// All repartition and changelog topics are deleted.
    All,
    /// These topics are deleted, which may be none.
    Named(&'t [String]),
}

/// The new offsets of groups.
#[derive(Debug, Default)]
pub struct Plan {
    /// The groups that can be reset.
    pub groups: Vec<GroupPlan>,
    /// What the plan has chosen where the reset could not be taken literally.
    pub notes: Vec<Note>,
    /// Why other groups cannot be reset.
    pub refusals: Vec<Error>,
    as_in_kafka: bool,
}

/// The changes to one group.
#[derive(Debug)]
pub struct GroupPlan {
    /// The name of the group.
    pub name: String,
    /// The old and the new offset in each partition.
    pub moves: SortedMap<TopicPartition, Move>,
    /// The internal topics that are deleted afterwards.
    pub internal_topics: Vec<String>,
    kind: GroupType,
}

/// What a run has done.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The groups that have their new offsets.
    pub groups: Vec<GroupPlan>,
    /// The groups whose coordinator has refused the new offsets, or has not confirmed them.
    pub failed: Vec<(GroupPlan, ClientError)>,
    /// The groups that were reset but have kept an internal topic.
    pub kept_topics: Vec<(String, ClientError)>,
}

/// A group without members, as it is now.
struct Idle<'r> {
    name: &'r str,
    kind: GroupType,
    positions: Positions,
    /// It is `None` unless this is a streams group that exists.
    topology: Option<streams_groups::StreamsGroup>,
}

impl Plan {
    /// Finds the new offsets.
    pub fn new(client: &mut Client, reset: &Reset<'_>) -> Result<Self, ClientError> {
        let groups = idle_groups(client, reset)?;
        let known = groups.iter().flatten().flat_map(|it| match reset.position.listed(it.name) {
            Some(listed) => Vec::from_iter(listed.keys()),
            None => it.positions.keys().filter(|_| reset.topics.is_empty()).collect(),
        });
        let named = reset.topics.iter().map(|it| it.topic.as_str());
        let partitions = Partitions::look_up(client, named.chain(known.map(|it| &*it.topic)))?;
        let groups = Vec::from_iter(groups.into_iter().map(|group| {
            let group = group?;
            let names = group.partitions(reset, &partitions)?;
            partitions.require_leaders(&names).map(|()| (group, names))
        }));
        let all = groups.iter().flatten().flat_map(|(_, names)| names).cloned().collect();
        let logs = look_up_logs(client, &all, &reset.position)?;
        let mut plan = Self { as_in_kafka: reset.as_in_kafka, ..Self::default() };
        for group in groups {
            let planned = group.and_then(|(group, names)| {
                let moves = position::moves(reset, &group, &names, &logs, &mut plan.notes)?;
                let internal_topics = group.internal_topics(reset, &mut plan.refusals)?;
                Ok(GroupPlan {
                    name: group.name.to_owned(),
                    moves,
                    internal_topics,
                    kind: group.kind,
                })
            });
            match planned {
                Ok(group) if group.moves.is_empty() && group.internal_topics.is_empty() => {}
                Ok(group) => plan.groups.push(group),
                Err(error) => {
                    let ends = !error.concerns_one_group();
                    plan.refusals.push(error);
                    if ends {
                        break;
                    }
                }
            }
        }
        Ok(plan)
    }

    /// Returns a sentence for each change.
    pub fn steps(&self) -> Vec<String> {
        let steps =
            self.groups.iter().flat_map(|GroupPlan { name, moves, internal_topics, .. }| {
                let reset = format!(
                    "Reset the offsets of the group {name} {}.",
                    in_partitions(moves.len())
                );
                let reset = (!moves.is_empty()).then_some(reset);
                reset.into_iter().chain(streams::steps(internal_topics))
            });
        steps.collect()
    }

    /// Moves the offsets. If a group was refused, no group is reset, and the error is that refusal.
    pub fn run(self, client: &mut Client) -> Result<Outcome, Error> {
        if let Some(refusal) = self.refusals.into_iter().next().filter(|_| !self.as_in_kafka) {
            return Err(refusal);
        }
        let (shared, others): (Vec<_>, Vec<_>) =
            self.groups.into_iter().partition(|it| it.kind == GroupType::Share);
        let offsets = Vec::from_iter(others.iter().map(GroupPlan::new_offsets));
        let commits = Vec::from_iter(others.iter().map(|it| it.name.as_str()).zip(&offsets));
        let mut results = commit_each(client, &commits);
        for group in &shared {
            results.push(share_groups::alter_offsets(client, &group.name, &group.new_offsets()));
        }
        let mut outcome = Outcome::default();
        for (group, result) in others.into_iter().chain(shared).zip(results) {
            if let Err(error) = result {
                outcome.failed.push((group, error.after_change()));
                continue;
            }
            let left = streams::delete_topics(client, &group.internal_topics).into_iter().next();
            outcome.kept_topics.extend(left.map(|(_, error)| (group.name.clone(), error)));
            outcome.groups.push(group);
        }
        Ok(outcome)
    }
}

impl Error {
    /// Returns true if a reset goes on to plan the next group after this error.
    pub fn concerns_one_group(&self) -> bool {
        matches!(
            self,
            Self::Active { .. }
                | Self::NoTopics(_)
                | Self::NoOffsets { .. }
                | Self::NotListed(_)
                | Self::NotInput(_)
                | Self::NotNamedAsInternal { .. }
        )
    }
}

impl GroupPlan {
    fn new_offsets(&self) -> Offsets {
        self.moves.iter().map(|(name, it)| (name.clone(), it.new)).collect()
    }
}

fn idle_groups<'r>(
    client: &mut Client,
    reset: &Reset<'r>,
) -> Result<Vec<Result<Idle<'r>, Error>>, ClientError> {
    let mut seen = SortedSet::new();
    let names =
        Vec::from_iter(reset.groups.iter().map(String::as_str).filter(|it| seen.insert(*it)));
    let described = describe(client, &names, reset.kind);
    // Each further call would wait for its timeout, too.
    if let Some(Err(error)) = described.first()
        && !matches!(error, ClientError::Refused(_))
    {
        return Err(error.clone());
    }
    let groups = names.into_iter().zip(described);
    let mut groups = Vec::from_iter(groups.map(|(name, it)| Idle::new(client, reset, name, it)));
    let idle = Vec::from_iter(groups.iter().flatten().map(|it| (it.name, it.kind)));
    let found = progress::of_each(client, &idle);
    for (group, found) in groups.iter_mut().filter(|it| it.is_ok()).zip(found) {
        match (group, found) {
            (Ok(group), Ok(mut positions)) => {
                positions.retain(|name, _| (reset.is_visible)(&name.topic));
                group.positions = positions;
            }
            (group, Err(error)) => *group = Err(error.into()),
            (Err(_), _) => {}
        }
    }
    Ok(groups)
}

fn look_up_logs(
    client: &mut Client,
    names: &SortedSet<TopicPartition>,
    position: &Position,
) -> Result<Logs, ClientError> {
    let (now, ends) = (client.clock().wall(), log_offsets(client, names, false)?);
    // A negative timestamp would stand for the start or the end.
    let at_time = match position {
        Position::Time(time) => {
            list_offsets(client, &names.iter().map(|it| (it.clone(), (*time).max(0))).collect())?
        }
        _ => SortedMap::new(),
    };
    Ok(Logs { now, ends, at_time })
}

impl<'r> Idle<'r> {
    /// Refuses a group that has members, or that is missing and may not be created.
    fn new(
        client: &mut Client,
        reset: &Reset<'_>,
        name: &'r str,
        mut described: Result<Group, ClientError>,
    ) -> Result<Self, Error> {
        if let Ok(Group { kind, members, .. }) = &described
            && (reset.will_run && !members.is_empty() && *kind != GroupType::Share)
            && commit(client, name, &Offsets::new()).is_ok()
        {
            described = describe_as(client, name, *kind);
        }
        let group = name.to_owned();
        let (kind, exists) = match (described, reset.kind) {
            (Ok(Group { state, .. }), _) if !is_idle(&state) => {
                return Err(Error::Active { group, state });
            }
            (Ok(found), _) => (found.kind, true),
            (Err(error), _) if !is_missing(&error) => return Err(Error::NotDescribed(error)),
            (Err(_), Some(kind)) if reset.creates => {
                if !reset.as_in_kafka
                    && let Ok(other) = describe_any(client, name)
                {
                    let text =
                        format!("Group {name} is a {} group.", other.kind.name().to_lowercase());
                    return Err(ClientError::refused(ErrorCode::GroupIdNotFound, text).into());
                }
                (kind, false)
            }
            (Err(_), kind) => return Err(Error::NoSuchGroup { group, kind }),
        };
        let has_topology = exists && kind == GroupType::Streams;
        let topology = has_topology.then(|| streams_groups::describe(client, name, false));
        Ok(Self { name, kind, positions: Positions::new(), topology: topology.transpose()? })
    }

    /// Returns the partitions whose offsets are to move.
    fn partitions(
        &self,
        reset: &Reset<'_>,
        all: &Partitions,
    ) -> Result<Vec<TopicPartition>, Error> {
        let group = || self.name.to_owned();
        if let Position::Listed(_) = reset.position {
            let listed = reset.position.listed(self.name).filter(|it| !it.is_empty());
            return Ok(listed.ok_or_else(|| Error::NotListed(group()))?.keys().cloned().collect());
        }
        let inputs = self.topology.as_ref().map_or_default(|it| it.input_topics());
        let mut names = Vec::new();
        for scope in reset.topics {
            names.extend(all.of(scope)?);
        }
        if !reset.topics.is_empty() {
            all.require_leaders(&names)?;
            let is_read = |name: &TopicPartition| {
                self.positions.contains_key(name)
                    || !reset.as_in_kafka && inputs.contains(&*name.topic)
            };
            let is_foreign = self.kind == GroupType::Streams && !names.iter().all(is_read);
            return if is_foreign { Err(Error::NotInput(group())) } else { Ok(names) };
        }
        if self.kind == GroupType::Streams && self.topology.is_none() && reset.as_in_kafka {
            let text = format!("Group {} not found.", self.name);
            return Err(ClientError::refused(ErrorCode::GroupIdNotFound, text).into());
        }
        let own = self.positions.iter();
        let own =
            own.filter(|(it, _)| self.kind != GroupType::Streams || inputs.contains(&*it.topic));
        if reset.as_in_kafka {
            let readable = own.filter(|(_, it)| !matches!(it, Progress::Unknown(_)));
            return Ok(readable.map(|(name, _)| name.clone()).collect());
        }
        // A member that has stopped before its first commit in a partition leaves no trace there.
        for topic in SortedSet::from_iter(own.map(|(name, _)| &*name.topic)) {
            names.extend(all.of_topic(topic)?);
        }
        // A backup of the offsets must not depend on the leaders of other partitions.
        if matches!(reset.position, Position::Current) {
            names.retain(|name| self.positions.contains_key(name));
        }
        if names.is_empty() && reset.are_named { Err(Error::NoTopics(group())) } else { Ok(names) }
    }

    fn internal_topics(
        &self,
        reset: &Reset<'_>,
        refusals: &mut Vec<Error>,
    ) -> Result<Vec<String>, Error> {
        let Some(topology) = &self.topology else { return Ok(Vec::new()) };
        let InternalTopics::Named(named) = reset.internal_topics else {
            return Ok(streams::internal_topics(self.name, topology, refusals));
        };
        let internal = topology.internal_topics();
        match named.iter().find(|topic| !internal.contains(topic.as_str())) {
            Some(topic) if !reset.as_in_kafka => {
                Err(Error::NotInternal { group: self.name.to_owned(), topic: topic.clone() })
            }
            _ => Ok(named.to_vec()),
        }
    }
}
