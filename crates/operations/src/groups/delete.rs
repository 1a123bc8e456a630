//! Deletes groups with their offsets, and with the internal topics of streams groups.

use ottla_client::groups::{GroupType, delete_each, describe_any};
use ottla_client::{Client, ClientError, streams_groups};
use ottla_protocol::ErrorCode;
use ottla_types::SortedSet;

use super::{
    Error, Selection, describe, in_partitions, is_idle, is_missing, listed, progress, streams,
};
use crate::topics::requests::is_gone;

/// What a deletion is to do.
pub struct Deletion<'d> {
    /// The groups to delete.
    pub groups: &'d Selection,
    /// The type of the groups. With `Consumer`, a group that is named may have any type, as in Kafka.
    pub kind: GroupType,
    /// True if a group that does not exist is left out.
    pub if_exists: bool,
    /// True if streams groups lose their repartition and changelog topics too.
    pub with_internal_topics: bool,
    /// True for the rules of Kafka's tools, which delete the other groups if one is missing.
    pub as_in_kafka: bool,
    /// True if the plan will run. It then leaves a group with members to its coordinator, which in dev
    /// mode first removes those that have disconnected.
    pub will_run: bool,
    /// Hides a group's offsets in other topics, for a user whom the coordinator does not know.
    pub is_visible: &'d dyn Fn(&str) -> bool,
}

/// The groups that will be deleted.
#[derive(Debug, Default)]
pub struct Plan {
    /// The groups that can be deleted.
    pub groups: Vec<GroupPlan>,
    /// The groups that will stay, each with the reason.
    pub kept: Vec<(String, ClientError)>,
    /// Why some internal topics will stay.
    pub kept_topics: Vec<Error>,
}

/// What is deleted with one group.
#[derive(Debug)]
pub struct GroupPlan {
    /// The name of the group.
    pub name: String,
    /// The number of partitions in which it has an offset, unless those cannot be read.
    pub partitions: Option<usize>,
    /// Its internal topics.
    pub internal_topics: Vec<String>,
}

/// What a run has done.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The groups that are gone.
    pub deleted: Vec<GroupPlan>,
    /// The groups that are left, each with the reason.
    pub kept: Vec<(String, ClientError)>,
    /// The internal topics that are left of deleted groups, each with the reason.
    pub kept_topics: Vec<(String, ClientError)>,
}

/// The type and the state of a group.
type State = Result<(GroupType, String), ClientError>;

impl Plan {
    /// Finds the groups. If one of several names is mistyped, it fails, so that no group is deleted.
    pub fn new(client: &mut Client, deletion: &Deletion<'_>) -> Result<Self, Error> {
        let (mut plan, mut found) = (Self::default(), Vec::new());
        for (group, state) in states(client, deletion)? {
            match state {
                Err(error) if is_missing(&error) && deletion.if_exists => {}
                Err(error) if !is_missing(&error) => plan.kept.push((group, error)),
                Ok((kind, state))
                    if deletion.kind == GroupType::Consumer || deletion.kind == kind =>
                {
                    if is_idle(&state) || deletion.will_run && !deletion.as_in_kafka {
                        found.push((group, kind));
                    } else {
                        let text = format!("{} group '{group}' is not EMPTY.", kind.name());
                        plan.kept
                            .push((group, ClientError::refused(ErrorCode::NonEmptyGroup, text)));
                    }
                }
                // DeleteGroups itself would delete a group of any type.
                _ if deletion.as_in_kafka => {
                    plan.kept.push((group, ErrorCode::GroupIdNotFound.into()))
                }
                other => {
                    return Err(Error::NoSuchGroup {
                        group,
                        kind: other.ok().map(|_| deletion.kind),
                    });
                }
            }
        }
        let names = Vec::from_iter(found.iter().map(|(name, kind)| (name.as_str(), *kind)));
        for ((name, kind), positions) in names.iter().zip(progress::of_each(client, &names)) {
            let partitions = positions.ok().map(|all| {
                all.iter()
                    .filter(|(name, it)| {
                        it.offset().is_some() && (deletion.is_visible)(&name.topic)
                    })
                    .count()
            });
            let mut internal_topics = Vec::new();
            if deletion.with_internal_topics && *kind == GroupType::Streams {
                let topology = streams_groups::describe(client, name, false)?;
                internal_topics = streams::internal_topics(name, &topology, &mut plan.kept_topics);
            }
            plan.groups.push(GroupPlan { name: (*name).to_owned(), partitions, internal_topics });
        }
        Ok(plan)
    }

    /// Returns a sentence for each change.
    pub fn steps(&self) -> Vec<String> {
        self.groups.iter().flat_map(GroupPlan::steps).collect()
    }

    /// Deletes the groups, and then the internal topics of those that are gone.
    pub fn run(self, client: &mut Client) -> Outcome {
        let results = delete_each(client, &Vec::from_iter(self.groups.iter().map(|it| &*it.name)));
        let mut outcome = Outcome { kept: self.kept, ..Outcome::default() };
        for (group, result) in self.groups.into_iter().zip(results) {
            // The group has existed, so another client has deleted it, or a request whose response was lost.
            match result.or_else(|error| is_missing(&error).ok_or(error)) {
                Ok(()) => {
                    let failed = streams::delete_topics(client, &group.internal_topics).into_iter();
                    outcome.kept_topics.extend(failed.filter(|(_, error)| !is_gone(error)));
                    outcome.deleted.push(group);
                }
                Err(error) => outcome.kept.push((group.name, error.after_change())),
            }
        }
        outcome
    }
}

impl GroupPlan {
    /// Returns a sentence for each change.
    pub fn steps(&self) -> impl Iterator<Item = String> {
        let offsets = match self.partitions {
            Some(0) => ", which has no offsets".to_owned(),
            Some(count) => format!(" with its offsets {}", in_partitions(count)),
            None => " with its offsets".to_owned(),
        };
        let group = format!("Delete the group {}{offsets}.", self.name);
        [group].into_iter().chain(streams::steps(&self.internal_topics))
    }
}

fn states(
    client: &mut Client,
    deletion: &Deletion<'_>,
) -> Result<Vec<(String, State)>, ClientError> {
    let Selection::Named(names) = deletion.groups else {
        let all = listed(client, deletion.kind)?.into_iter();
        let all = all.map(|it| (it.group_id.into(), Ok((deletion.kind, it.group_state.into()))));
        return Ok(all.collect());
    };
    let names = Vec::from_iter(SortedSet::from_iter(names.iter().map(String::as_str)));
    let mut states = Vec::new();
    for (name, described) in names.iter().zip(describe(client, &names, Some(deletion.kind))) {
        let described = match described {
            Err(error) if is_missing(&error) => describe_any(client, name),
            Err(error) if !matches!(error, ClientError::Refused(_)) => return Err(error),
            described => described,
        };
        states.push(((*name).to_owned(), described.map(|it| (it.kind, it.state))));
    }
    Ok(states)
}
