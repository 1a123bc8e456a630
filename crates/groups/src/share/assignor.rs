//! The assignor `simple`. `[P]`
//!
//! Partitions are shared by as few members as give each member one. The subscribers of a topic get
//! the same number of its partitions, or one more, so that a backlog in one topic has many workers.
//! Members keep what they have as far as that allows.
//!
//! If all have the same subscription, both rules hold for all partitions together, too. What is
//! left to choose is who gets the *extras*: the partitions of a topic that do not divide evenly.

use std::sync::Arc;
use std::{iter, mem};

use ottla_types::{Sort as _, SortedMap, SortedSet, TopicId};

use super::group::Subscription;
use crate::assignor::Assignment;

/// Its name in ShareGroupDescribe.
pub const NAME: &str = "simple";

/// What the assignor knows about a group. It borrows nothing, so another thread can assign.
#[derive(Debug, Default)]
pub struct Spec {
    /// The sorted partitions to assign, by the name of their topic. Each topic has a subscriber.
    pub topics: SortedMap<Arc<str>, (TopicId, Vec<i32>)>,
    /// Each member's subscription and previous target.
    pub members: Vec<(Subscription, Assignment)>,
}

/// Topics that are balanced together.
#[derive(Default)]
struct Pool<'a> {
    /// Their subscribers, as indices into the group's members, in order.
    members: Vec<usize>,
    topics: Vec<Topic<'a>>,
}

struct Topic<'a> {
    id: TopicId,
    partitions: &'a [i32],
    /// The members that had some of it, with positions in `partitions`.
    previous: SortedMap<usize, Vec<usize>>,
    /// The number of members that each partition gets.
    sharing: usize,
    /// The number of partitions that each subscriber gets.
    each: usize,
    /// The members that get one more.
    extras: SortedSet<usize>,
}

impl Spec {
    /// The new target of each member, in their order.
    pub fn assign(&self) -> Vec<Assignment> {
        let mut pools = self.pools();
        let mut loads = vec![0; self.members.len()];
        pools.iter_mut().for_each(|pool| pool.keep_extras(&mut loads));
        let mut targets = vec![Vec::new(); self.members.len()];
        for pool in &mut pools {
            pool.fill_extras(&mut loads);
            if pool.topics.len() > 1 {
                pool.balance_extras(&mut loads);
            }
            for topic in &pool.topics {
                for (member, at) in topic.deal(&pool.members) {
                    targets[member].push((topic.id, topic.partitions[at]));
                }
            }
        }
        targets.into_iter().map(Assignment::from).collect()
    }

    fn pools(&self) -> Vec<Pool<'_>> {
        let is_uniform = self.members.array_windows().all(|[one, next]| one.0 == next.0);
        let (mut pools, mut places) = (Vec::<Pool<'_>>::new(), SortedMap::new());
        for (id, partitions) in self.topics.values() {
            if pools.is_empty() || !is_uniform {
                pools.push(Pool::default());
            }
            let last = pools.len() - 1;
            places.insert(*id, (last, pools[last].topics.len()));
            let (previous, extras) = Default::default();
            pools[last].topics.push(Topic {
                id: *id,
                partitions,
                previous,
                sharing: 0,
                each: 0,
                extras,
            });
        }
        for (member, (subscription, previous)) in self.members.iter().enumerate() {
            let topics = subscription.iter().filter_map(|name| self.topics.get(name));
            for (id, _) in topics.take(if is_uniform { 1 } else { usize::MAX }) {
                pools[places[id].0].members.push(member);
            }
            for (id, partition) in previous.iter() {
                if let Some(&(pool, topic)) = places.get(&id)
                    && pools[pool].members.last() == Some(&member)
                    && let Ok(at) = pools[pool].topics[topic].partitions.binary_search(&partition)
                {
                    pools[pool].topics[topic].previous.entry(member).or_default().push(at);
                }
            }
        }
        pools.retain(|pool| !pool.members.is_empty());
        pools
    }
}

/// Stable, and descending with the sign -1. One closure, because a sort is compiled for each.
fn sort_by_load(members: &mut [usize], loads: &[usize], sign: isize) {
    members.order_by_key(|member| sign * loads[*member].cast_signed());
}

impl Pool<'_> {
    /// Sizes the topics, and leaves extras with the members that have enough partitions for one.
    fn keep_extras(&mut self, loads: &mut [usize]) {
        let members = self.members.len();
        let partitions: usize = self.topics.iter().map(|topic| topic.partitions.len()).sum();
        for topic in &mut self.topics {
            topic.sharing = members.div_ceil(partitions.max(1));
            topic.each = topic.places() / members;
            let kept = topic.keep(|_| true).0.into_iter();
            topic.extras = kept.filter(|(_, it)| it.len() > topic.each).map(|it| it.0).collect();
            topic.extras.iter().for_each(|member| loads[*member] += 1);
        }
        let each: usize = self.topics.iter().map(|topic| topic.each).sum();
        self.members.iter().for_each(|member| loads[*member] += each);
    }

    /// Gives each topic its number of extras.
    fn fill_extras(&mut self, loads: &mut [usize]) {
        for topic in &mut self.topics {
            let mut holders = Vec::from_iter(topic.extras.iter().copied());
            sort_by_load(&mut holders, loads, 1);
            for member in holders.into_iter().skip(topic.places() % self.members.len()) {
                topic.extras.remove(&member);
                loads[member] -= 1;
            }
        }
        let mut queue: SortedSet<_> = self.members.iter().map(|it| (loads[*it], *it)).collect();
        for topic in &mut self.topics {
            let missing = topic.places() % self.members.len() - topic.extras.len();
            let takers = queue.iter().filter(|(_, member)| !topic.extras.contains(member));
            for (load, member) in takers.take(missing).copied().collect::<Vec<_>>() {
                queue.remove(&(load, member));
                queue.insert((load + 1, member));
                loads[member] += 1;
                topic.extras.insert(member);
            }
        }
    }

    /// Moves extras until the loads differ by one at most. One pass over the topics is enough: a
    /// member with more extras than another has one of a topic of which the other has none.
    fn balance_extras(&mut self, loads: &mut [usize]) {
        let mut members = self.members.clone();
        sort_by_load(&mut members, loads, -1);
        let total: usize = loads.iter().sum();
        let mut quotas = vec![total / members.len(); members.len()];
        members[..total % members.len()].iter().for_each(|member| quotas[*member] += 1);
        let mut takers: SortedSet<_> = members
            .iter()
            .filter(|it| loads[**it] < quotas[**it])
            .map(|it| (loads[*it], *it))
            .collect();
        // An extra that its member did not have before moves for free.
        for only_new in [true, false] {
            for topic in &mut self.topics {
                let givers = topic.extras.iter().copied().filter(|it| loads[*it] > quotas[*it]);
                let mut givers: Vec<_> =
                    givers.filter(|it| !(only_new && topic.had_extra(*it))).collect();
                sort_by_load(&mut givers, loads, -1);
                let free = takers.iter().copied().filter(|(_, it)| !topic.extras.contains(it));
                for (giver, (load, taker)) in givers.into_iter().zip(free).collect::<Vec<_>>() {
                    topic.extras.remove(&giver);
                    topic.extras.insert(taker);
                    loads[giver] -= 1;
                    loads[taker] += 1;
                    takers.remove(&(load, taker));
                    takers.extend((load + 1 < quotas[taker]).then_some((load + 1, taker)));
                }
            }
        }
    }
}

impl Topic<'_> {
    /// The number of partitions that all members get together.
    fn places(&self) -> usize {
        self.sharing * self.partitions.len()
    }

    fn had_extra(&self, member: usize) -> bool {
        self.previous.get(&member).is_some_and(|had| had.len() > self.each)
    }

    /// What members can keep, and for each partition the number of members that it still lacks.
    fn keep(
        &self,
        gets_extra: impl Fn(usize) -> bool,
    ) -> (SortedMap<usize, Vec<usize>>, Vec<usize>) {
        let mut free = vec![self.sharing; self.partitions.len()];
        let mut kept = SortedMap::<_, Vec<_>>::new();
        for is_extra in [false, true] {
            for (member, had) in self.previous.iter().filter(|it| !is_extra || gets_extra(*it.0)) {
                let kept = kept.entry(*member).or_default();
                let unseen = kept.last().map_or(0, |last| had.partition_point(|at| at <= last));
                for at in &had[unseen..] {
                    if free[*at] > 0 && kept.len() < self.each + usize::from(is_extra) {
                        free[*at] -= 1;
                        kept.push(*at);
                    }
                }
            }
        }
        (kept, free)
    }

    /// Each member with each position in `partitions` that it gets.
    fn deal(&self, subscribers: &[usize]) -> Vec<(usize, usize)> {
        let (mut kept, free) = self.keep(|member| self.extras.contains(&member));
        let mut free =
            free.into_iter().enumerate().flat_map(|(at, count)| iter::repeat_n(at, count));
        // Many small topics in a large group must not cost the product.
        let members = match self.each {
            0 => self.extras.iter().copied().collect(),
            _ => subscribers.to_vec(),
        };
        let mut targets: Vec<_> =
            members.iter().map(|it| kept.remove(it).unwrap_or_default()).collect();
        for extra in [0, 1] {
            for (target, member) in targets.iter_mut().zip(&members) {
                let wanted = self.each + extra * usize::from(self.extras.contains(member));
                target.extend(free.by_ref().take(wanted.saturating_sub(target.len())));
            }
        }
        // Where partitions are shared, a member gets two at most. If they are the same, it swaps one.
        for member in 0..targets.len() {
            if let [first, second] = targets[member][..]
                && first == second
                && let Some(other) = targets.iter().position(|it| !it.contains(&first))
            {
                targets[member][1] = mem::replace(&mut targets[other][0], first);
            }
        }
        let targets = members.into_iter().zip(targets);
        targets
            .flat_map(|(member, target)| target.into_iter().map(move |at| (member, at)))
            .collect()
    }
}
