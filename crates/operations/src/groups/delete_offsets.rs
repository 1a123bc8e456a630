//! Deletes the offsets that a group has in some topics.

use ottla_client::groups::{GroupType, delete_offsets, describe_as};
use ottla_client::{Client, ClientError, share_groups, streams_groups};
use ottla_protocol::ErrorCode;
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use super::partitions::Partitions;
use super::{Error, TopicScope, in_partitions, is_missing, progress};

/// What a deletion of offsets is to do.
pub struct Deletion<'d> {
    /// The name of the group.
    pub group: &'d str,
    /// The type of the group. A share group can only lose whole topics.
    pub kind: GroupType,
    /// The topics whose offsets are deleted. If there are none, they are a streams group's input topics.
    pub topics: &'d [TopicScope],
    /// True if a topic in which the group has no offsets is left out.
    pub if_exists: bool,
    /// True for the rules of Kafka's tools, which leave all checks to the coordinator.
    pub as_in_kafka: bool,
    /// True if the plan will run. It then leaves a group with members to its coordinator, which in dev
    /// mode first removes those that have disconnected.
    pub will_run: bool,
}

/// The result for each topic and partition. A result for a whole topic has no partition.
pub type Results = SortedMap<(String, Option<i32>), Result<(), ClientError>>;

/// The offsets that will be deleted.
#[derive(Debug)]
pub struct Plan {
    /// The partitions in which the group has an offset to lose. Kafka's rules do not look them up.
    pub offsets: SortedSet<TopicPartition>,
    group: String,
    kind: GroupType,
    /// What the request names, and the topics that it cannot name.
    targets: Results,
}

/// What a run has done.
#[derive(Debug)]
pub struct Outcome {
    /// Why the request has failed as a whole.
    pub failure: Option<ClientError>,
    /// True if the coordinator has refused some of the partitions or topics.
    pub is_partial: bool,
    /// What has become of each partition or topic.
    pub results: Results,
}

impl Plan {
    /// Finds the offsets. A coordinator reports a success where a group has none, so a mistyped name would
    /// go unnoticed.
    pub fn new(client: &mut Client, deletion: &Deletion<'_>) -> Result<Self, Error> {
        let Deletion { group, kind, as_in_kafka, .. } = *deletion;
        let mut plan = Self {
            offsets: SortedSet::new(),
            group: group.to_owned(),
            kind,
            targets: Results::new(),
        };
        if as_in_kafka && kind == GroupType::Share {
            plan.targets
                .extend(deletion.topics.iter().map(|it| ((it.topic.clone(), None), Ok(()))));
            return Ok(plan);
        }
        let mut positions = progress::Positions::new();
        if !as_in_kafka || deletion.topics.is_empty() {
            positions = progress::of_group(client, group, kind)?;
        }
        if deletion.topics.is_empty() {
            let topology = match streams_groups::describe(client, group, false) {
                Err(error) if deletion.if_exists && is_missing(&error) => return Ok(plan),
                topology => topology?,
            };
            let inputs = topology.input_topics();
            let names =
                Vec::from_iter(positions.keys().filter(|it| inputs.contains(&*it.topic)).cloned());
            if names.is_empty() && !as_in_kafka && !deletion.if_exists {
                let topics = "its input topics".to_owned();
                return Err(Error::NoOffsets { group: plan.group, topics });
            }
            plan.add(names, &positions);
        }
        let all = Partitions::look_up(client, deletion.topics.iter().map(|it| it.topic.as_str()))?;
        for scope in deletion.topics {
            let topic = || scope.topic.clone();
            let names = all.of(scope).and_then(|names| match as_in_kafka {
                true => Ok(names),
                false if names.iter().any(|name| positions.contains_key(name)) => {
                    all.require_existence(&names).map(|()| names)
                }
                false => Err(Error::NoOffsets { group: group.to_owned(), topics: topic() }),
            });
            match names {
                Ok(names) => plan.add(names, &positions),
                Err(Error::NoSuchTopic(_) | Error::NoOffsets { .. }) if deletion.if_exists => {}
                Err(error) if as_in_kafka => {
                    let error = match error {
                        Error::Client(error) => error,
                        _ => ErrorCode::UnknownTopicOrPartition.into(),
                    };
                    plan.targets.insert((topic(), None), Err(error));
                }
                Err(error) => return Err(error),
            }
        }
        if !deletion.will_run {
            plan.require_unused(client)?;
        }
        Ok(plan)
    }

    fn add(&mut self, names: Vec<TopicPartition>, positions: &progress::Positions) {
        for name in names {
            let partition = (self.kind != GroupType::Share).then_some(name.partition);
            self.targets.insert((name.topic.to_string(), partition), Ok(()));
            if positions.contains_key(&name) {
                self.offsets.insert(name);
            }
        }
    }

    /// The members of a share group are in the way whatever they read.
    fn require_unused(&self, client: &mut Client) -> Result<(), Error> {
        let members = match describe_as(client, &self.group, self.kind) {
            Err(error) if is_missing(&error) => Vec::new(),
            described => described?.members,
        };
        let read =
            SortedSet::from_iter(members.iter().flat_map(|it| &it.assigned).map(|it| &*it.topic));
        let is_blocked = self.kind == GroupType::Share && !members.is_empty();
        match self.offsets.iter().find(|name| is_blocked || read.contains(&*name.topic)) {
            Some(name) => {
                Err(Error::InUse { group: self.group.clone(), topic: name.topic.to_string() })
            }
            None => Ok(()),
        }
    }

    /// Deletes the offsets.
    pub fn run(self, client: &mut Client) -> Outcome {
        let Self { group, kind, targets: mut results, .. } = self;
        let named = Vec::from_iter(results.iter().filter(|it| it.1.is_ok()).map(|it| it.0.clone()));
        let deleted: Result<Results, _> = if named.is_empty() {
            Ok(Results::new())
        } else if kind == GroupType::Share {
            let topics = named.iter().map(|(topic, _)| topic.as_str()).collect();
            let each = share_groups::delete_offsets(client, &group, &topics);
            each.map(|all| all.into_iter().map(|(topic, it)| ((topic, None), it)).collect())
        } else {
            let names = named
                .iter()
                .filter_map(|(topic, it)| Some(TopicPartition::new(topic.as_str(), (*it)?)));
            let key = |name: TopicPartition| (name.topic.to_string(), Some(name.partition));
            let each = delete_offsets(client, &group, &names.collect());
            each.map(|all| all.into_iter().map(|(name, it)| (key(name), it)).collect())
        };
        let (deleted, mut is_partial) = (deleted.map_err(ClientError::after_change), false);
        for name in named {
            let result = match &deleted {
                Ok(each) => each.get(&name).cloned().unwrap_or(Err(ClientError::MissingResult)),
                Err(error) => Err(error.clone()),
            };
            is_partial |= deleted.is_ok() && result.is_err();
            results.insert(name, result.map_err(ClientError::after_change));
        }
        Outcome { failure: deleted.err(), is_partial, results }
    }
}

/// Returns a sentence for each topic in which a group loses these offsets.
pub fn steps(group: &str, offsets: &SortedSet<TopicPartition>) -> Vec<String> {
    let steps = ottla_client::leaders::by_topic(offsets).into_iter().map(|(topic, partitions)| {
        let partitions = in_partitions(partitions.len());
        format!("Delete the offsets of the group {group} {partitions} of {topic}.")
    });
    steps.collect()
}
