//! How the leader of a group with the classic protocol divides partitions among the members. `[P]`

use bytes::Bytes;
use ottla_protocol::messages::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, TopicPartition as Assigned,
};
use ottla_protocol::messages::consumer_protocol_subscription::{
    ConsumerProtocolSubscription, TopicPartition as Owned,
};
use ottla_protocol::{Message, Reader, Writer};
use ottla_types::{Sort as _, SortedMap, SortedSet, TopicPartition};

use crate::ClientError;
use crate::leaders::by_topic;

/// The first version of subscriptions with a generation. Later ones only add fields at the end.
const VERSION: i16 = 2;

/// Partitions in order.
pub type Partitions = SortedSet<TopicPartition>;

/// A strategy, of those that Kafka's clients have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// Consecutive partitions of each topic.
    Range,
    /// All partitions in turn.
    RoundRobin,
    /// As few changes as balance allows. A partition is given up in one rebalance, and assigned to
    /// its new owner in the next (KIP-429).
    CooperativeSticky,
}

/// What a member tells the leader.
#[derive(Clone, Debug, Default)]
pub struct Subscription {
    pub topics: SortedSet<String>,
    pub owned: Partitions,
    /// In which it got `owned`.
    pub generation: i32,
}

impl Assignor {
    /// Its name in the protocol.
    pub fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
            Self::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// The partitions of each member, given the number of partitions of each topic.
    pub fn assign(
        self,
        members: &[Subscription],
        counts: &SortedMap<String, i32>,
    ) -> Vec<Partitions> {
        // Each partition with the members that can have it.
        let mut all = Vec::new();
        for (topic, count) in counts {
            let subscribes = |(_, member): &(usize, &Subscription)| member.topics.contains(topic);
            let subscribers = members.iter().enumerate().filter(subscribes).map(|(at, _)| at);
            let subscribers: Vec<usize> = subscribers.collect();
            let names = (0..*count).map(|index| TopicPartition::new(topic.as_str(), index));
            all.push((names.collect::<Vec<_>>(), subscribers));
        }
        all.retain(|(_, subscribers)| !subscribers.is_empty());
        let owners = match self {
            Self::Range => range(&all),
            Self::RoundRobin => round_robin(&all),
            Self::CooperativeSticky => cooperative_sticky(&all, members),
        };
        let mut assigned = vec![Partitions::new(); members.len()];
        for (name, owner) in owners {
            if let Some(partitions) = assigned.get_mut(owner) {
                partitions.insert(name.clone());
            }
        }
        assigned
    }
}

/// The partitions of a topic, and the indexes of its subscribers.
type Topic = (Vec<TopicPartition>, Vec<usize>);

/// The first members get one more if the number is not divisible.
fn range(topics: &[Topic]) -> Vec<(&TopicPartition, usize)> {
    let mut owners = Vec::new();
    for (names, subscribers) in topics {
        let (each, more) = (names.len() / subscribers.len(), names.len() % subscribers.len());
        let shares = subscribers.iter().enumerate();
        let shares =
            shares.flat_map(|(at, it)| std::iter::repeat_n(*it, each + usize::from(at < more)));
        owners.extend(names.iter().zip(shares));
    }
    owners
}

fn round_robin(topics: &[Topic]) -> Vec<(&TopicPartition, usize)> {
    let (mut owners, mut next) = (Vec::new(), 0);
    for (names, subscribers) in topics {
        for name in names {
            let owner = subscribers.iter().find(|it| **it >= next).or_else(|| subscribers.first());
            owners.extend(owner.map(|owner| (name, *owner)));
            next = owner.map_or(0, |owner| owner + 1);
        }
    }
    owners
}

fn cooperative_sticky<'t>(
    topics: &'t [Topic],
    members: &[Subscription],
) -> Vec<(&'t TopicPartition, usize)> {
    // Of several members that claim a partition, the one with the latest generation has it.
    let mut by_generation: Vec<_> = members.iter().enumerate().collect();
    by_generation.order_by_key(|(_, member)| member.generation);
    let claims = by_generation.iter().flat_map(|(at, it)| it.owned.iter().map(|name| (name, *at)));
    let claims: SortedMap<&TopicPartition, usize> = claims.collect();
    let mut loads = SortedMap::<usize, usize>::new();
    let mut places = Vec::new();
    for (names, subscribers) in topics {
        for name in names {
            let owner = claims.get(name).copied().filter(|owner| subscribers.contains(owner));
            if let Some(owner) = owner {
                *loads.entry(owner).or_default() += 1;
            }
            places.push((name, subscribers, owner));
        }
    }
    // Partitions without an owner are placed first, and also moved first.
    places.order_by_key(|(_, _, owner)| owner.is_some());
    let mut has_moved = true;
    while std::mem::take(&mut has_moved) {
        for (_, subscribers, owner) in &mut places {
            let load = |member: usize| loads.get(&member).copied().unwrap_or(0);
            let Some(least) = subscribers.iter().copied().min_by_key(|it| load(*it)) else {
                continue;
            };
            if owner.is_none_or(|owner| load(least) + 1 < load(owner)) {
                if let Some(before) = owner.replace(least) {
                    *loads.entry(before).or_insert(1) -= 1;
                }
                *loads.entry(least).or_default() += 1;
                has_moved = true;
            }
        }
    }
    let owners = places.into_iter().filter_map(|(name, _, owner)| Some((name, owner?)));
    owners.filter(|(name, owner)| claims.get(*name).is_none_or(|it| it == owner)).collect()
}

impl Subscription {
    pub fn encode(&self) -> Result<Bytes, ClientError> {
        let owned = by_topic(&self.owned).into_iter();
        let owned = owned.map(|(topic, partitions)| Owned { topic: topic.into(), partitions });
        encode(&ConsumerProtocolSubscription {
            topics: self.topics.iter().map(|topic| topic.as_str().into()).collect(),
            owned_partitions: owned.collect(),
            generation_id: self.generation,
            ..Default::default()
        })
    }

    pub fn decode(bytes: Bytes) -> Result<Self, ClientError> {
        let subscription: ConsumerProtocolSubscription = decode(bytes)?;
        let owned = subscription.owned_partitions.iter();
        Ok(Self {
            topics: subscription.topics.iter().map(ToString::to_string).collect(),
            owned: owned.flat_map(|it| names(&it.topic, &it.partitions)).collect(),
            generation: subscription.generation_id,
        })
    }
}

pub fn encode_assignment(partitions: &Partitions) -> Result<Bytes, ClientError> {
    let topics = by_topic(partitions).into_iter();
    let topics = topics.map(|(topic, partitions)| Assigned { topic: topic.into(), partitions });
    let assigned_partitions = topics.collect();
    encode(&ConsumerProtocolAssignment { assigned_partitions, ..Default::default() })
}

/// The partitions of an assignment.
pub fn decode_assignment(bytes: Bytes) -> Result<Partitions, ClientError> {
    if bytes.is_empty() {
        return Ok(Partitions::new());
    }
    let assignment: ConsumerProtocolAssignment = decode(bytes)?;
    let topics = assignment.assigned_partitions.iter();
    Ok(topics.flat_map(|it| names(&it.topic, &it.partitions)).collect())
}

fn names(topic: &str, indexes: &[i32]) -> impl Iterator<Item = TopicPartition> {
    indexes.iter().map(move |index| TopicPartition::new(topic, *index))
}

fn encode<M: Message>(message: &M) -> Result<Bytes, ClientError> {
    let mut writer = Writer::new();
    writer.put(&VERSION.to_be_bytes());
    message.encode(&mut writer, VERSION).map_err(ClientError::Request)?;
    Ok(writer.into_bytes())
}

fn decode<M: Message>(bytes: Bytes) -> Result<M, ClientError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16().map_err(ClientError::Answer)?;
    M::decode(&mut reader, version.clamp(0, VERSION)).map_err(ClientError::Answer)
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::random::Random;
    use ottla_system::testing::fuzz::{each_seed, fuzz};

    use super::*;

    fn member(owned: &[i32]) -> Subscription {
        let topics = SortedSet::from(["t".to_owned()]);
        Subscription { topics, owned: names("t", owned).collect(), generation: 1 }
    }

    fn assign(assignor: Assignor, members: &[Subscription], count: i32) -> Vec<Vec<i32>> {
        let assigned = assignor.assign(members, &SortedMap::from([("t".to_owned(), count)]));
        assigned.iter().map(|all| all.iter().map(|name| name.partition).collect()).collect()
    }

    #[test]
    fn eager_assignors_divide_as_kafkas_do() {
        let members = [member(&[]), member(&[])];
        assert_eq!(assign(Assignor::Range, &members, 5), [vec![0, 1, 2], vec![3, 4]]);
        assert_eq!(assign(Assignor::Range, &members, 1), [vec![0], vec![]]);
        assert_eq!(assign(Assignor::RoundRobin, &members, 5), [vec![0, 2, 4], vec![1, 3]]);
    }

    #[test]
    fn a_partition_changes_its_owner_in_two_rebalances() {
        each_seed(200, |seed| {
            let dice = Random::from_seed(seed);
            let (count, size) = (dice.below(20) as i32, 1 + dice.below(5));
            let mut owned = vec![Vec::new(); size as usize];
            for index in (0..count).filter(|_| dice.below(4) > 0) {
                owned[dice.below(size).min(dice.below(size)) as usize].push(index);
            }
            let rebalance = |owned: &[Vec<i32>]| {
                let members: Vec<_> = owned.iter().map(|owned| member(owned)).collect();
                assign(Assignor::CooperativeSticky, &members, count)
            };
            let first = rebalance(&owned);
            for (before, after) in owned.iter().zip(&first) {
                let was_free = |index: &i32| !owned.concat().contains(index);
                assert!(after.iter().all(|index| before.contains(index) || was_free(index)));
            }
            let second = rebalance(&first);
            assert_eq!(second.concat().len(), count as usize);
            let sizes = || second.iter().map(Vec::len);
            assert!(sizes().max().unwrap() - sizes().min().unwrap() <= 1, "{second:?}");
            assert_eq!(rebalance(&second), second);
        });
    }

    #[test]
    fn damaged_data_of_other_members_is_an_error() {
        let subscription = member(&[1, 2]);
        let bytes = subscription.encode().unwrap();
        assert_eq!(Subscription::decode(bytes.clone()).unwrap().owned, subscription.owned);
        let corpus = [bytes.to_vec(), encode_assignment(&subscription.owned).unwrap().to_vec()];
        fuzz(500, &corpus, |bytes| {
            let _ = Subscription::decode(Bytes::copy_from_slice(bytes));
            let _ = decode_assignment(Bytes::copy_from_slice(bytes));
        });
    }
}
