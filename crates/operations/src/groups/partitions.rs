//! Finds the partitions that an operation names, with one request for all its topics.

use ottla_client::{Client, ClientError, check};
use ottla_protocol::ErrorCode;
use ottla_types::{SortedMap, SortedSet, TopicPartition};

use super::Error;

/// A topic, or some of its partitions.
#[derive(Clone, Debug)]
pub struct TopicScope {
    /// The name of the topic.
    pub topic: String,
    /// The numbers of the partitions, or `None` for all.
    pub partitions: Option<Vec<i32>>,
}

impl TopicScope {
    /// Returns the partitions that are named by their numbers.
    pub fn listed(&self) -> Option<Vec<TopicPartition>> {
        let name = |index: &i32| TopicPartition::new(self.topic.as_str(), *index);
        Some(self.partitions.as_ref()?.iter().map(name).collect())
    }
}

/// For each topic, its partitions and whether they have a leader.
pub(super) struct Partitions(SortedMap<String, Result<SortedMap<i32, bool>, ClientError>>);

impl Partitions {
    pub fn look_up<'t>(
        client: &mut Client,
        topics: impl Iterator<Item = &'t str>,
    ) -> Result<Self, ClientError> {
        let topics = Vec::from_iter(SortedSet::from_iter(topics));
        if topics.is_empty() {
            return Ok(Self(SortedMap::new()));
        }
        let found = client.retry(|client| client.metadata(Some(&topics)))?.topics;
        let found = found.iter().map(|topic| {
            let all = topic.partitions.iter().map(|it| (it.partition_index, it.leader_id >= 0));
            let name = topic.name.as_deref().unwrap_or_default().to_owned();
            (name, check(topic.error_code, None).map(|()| all.collect()))
        });
        Ok(Self(found.collect()))
    }

    /// Returns all partitions of a topic.
    pub fn of_topic(&self, topic: &str) -> Result<Vec<TopicPartition>, Error> {
        match self.0.get(topic).ok_or(ClientError::MissingResult)? {
            Ok(all) => Ok(all.keys().map(|index| TopicPartition::new(topic, *index)).collect()),
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                Err(Error::NoSuchTopic(topic.to_owned()))
            }
            Err(error) => Err(error.clone().into()),
        }
    }

    /// Returns the partitions of a scope. Those that it names by their numbers need not exist.
    pub fn of(&self, scope: &TopicScope) -> Result<Vec<TopicPartition>, Error> {
        scope.listed().map_or_else(|| self.of_topic(&scope.topic), Ok)
    }

    /// Returns `None` if the partition does not exist.
    fn has_leader(&self, name: &TopicPartition) -> Option<bool> {
        self.0.get(&*name.topic)?.as_ref().ok()?.get(&name.partition).copied()
    }

    pub fn require_existence(&self, names: &[TopicPartition]) -> Result<(), Error> {
        let missing =
            Vec::from_iter(names.iter().filter(|it| self.has_leader(it).is_none()).cloned());
        match missing.first().map(|name| self.of_topic(&name.topic)) {
            None => Ok(()),
            Some(Err(denied @ Error::Client(_))) => Err(denied),
            Some(_) => Err(Error::NoSuchPartitions(missing)),
        }
    }

    pub fn require_leaders(&self, names: &[TopicPartition]) -> Result<(), Error> {
        self.require_existence(names)?;
        let offline = names.iter().filter(|name| self.has_leader(name) == Some(false));
        let offline = Vec::from_iter(offline.cloned());
        if offline.is_empty() { Ok(()) } else { Err(Error::Leaderless(offline)) }
    }
}
