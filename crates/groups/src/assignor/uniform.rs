//! The assignor `uniform`. `[P]`
//!
//! Members keep the partitions that they may keep. The others go to the subscribers that have the
//! fewest. Then partitions move, one at a time, to a subscriber that has at least two fewer than
//! their owner. With equal subscriptions this gives an even assignment with the fewest moves.
//! With different ones, a partition can also move by way of a third member.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::iter;

use indexmap::IndexMap;
use ottla_types::Sort as _;

use super::{Assignment, GroupSpec};

/// Bounds the work for subscriptions that overlap in long chains, which even out slowly. Equal
/// subscriptions need one pass for each gap.
const MAX_PASSES: usize = 32;

/// A partition's index, and then its topic as an index into [`GroupSpec::topics`]. In this order a
/// member that gives up its last partitions gives up some of each topic.
type Partition = (i32, usize);

/// Topics that have the same subscribers, so that their partitions are interchangeable.
#[derive(Default)]
struct Pool {
    subscribers: Vec<usize>,
    /// The partitions of each member that has any. Those that are cheapest to move come last.
    held: IndexMap<usize, Vec<Partition>>,
    unassigned: Vec<Partition>,
}

pub fn assign(group: &GroupSpec) -> Vec<Assignment> {
    let mut pools = pools(group);
    let mut loads = vec![0; group.members.len()];
    for (member, held) in pools.iter().flat_map(|pool| &pool.held) {
        loads[*member] += held.len();
    }
    // Topics with few subscribers leave the least choice.
    pools.order_by_key(|pool| pool.subscribers.len());
    for pool in &mut pools {
        pool.fill(&mut loads);
    }
    // The widest gaps close first. Otherwise one pool hands out what the next one takes back.
    let widest = loads.iter().max().zip(loads.iter().min()).map_or(0, |(most, least)| most - least);
    let gaps = iter::successors(Some(widest / 2), |gap| Some(gap / 2)).take_while(|gap| *gap > 1);
    for gap in gaps.chain([1; MAX_PASSES]) {
        let moves: usize = pools.iter_mut().map(|pool| pool.balance(&mut loads, gap)).sum();
        if moves == 0 && gap == 1 && !relay(&mut pools, &mut loads) {
            break;
        }
    }
    let mut assignments: Vec<Vec<_>> = loads.into_iter().map(Vec::with_capacity).collect();
    for (member, held) in pools.into_iter().flat_map(|pool| pool.held) {
        let partitions = held.into_iter().map(|(index, topic)| (group.topics[topic].id, index));
        assignments[member].extend(partitions);
    }
    assignments.into_iter().map(Assignment::from).collect()
}

/// Evens out members that share no pool: one between them takes a partition from the first and gives
/// another to the second. Returns whether any has moved.
fn relay(pools: &mut [Pool], loads: &mut [usize]) -> bool {
    // For each pool its least loaded subscribers, and for each member a pool in which it can give.
    let mut lightest = Vec::new();
    let mut outlets = vec![None; loads.len()];
    for (at, pool) in pools.iter().enumerate() {
        let least = pool.subscribers.iter().map(|member| loads[*member]).min().unwrap_or_default();
        lightest.push(Vec::from_iter(
            pool.subscribers.iter().copied().filter(|it| loads[*it] == least),
        ));
        pool.holders().filter(|it| loads[*it] > least).for_each(|it| outlets[it] = Some(at));
    }
    let mut has_moved = false;
    for at in 0..pools.len() {
        let mut givers = Vec::from_iter(pools[at].holders());
        for middle in lightest[at].clone() {
            let load = loads[middle];
            let Some(outlet) = outlets[middle].filter(|outlet| *outlet != at) else { continue };
            while givers.pop_if(|it| loads[*it] <= load).is_some() {}
            while lightest[outlet].pop_if(|it| loads[*it] >= load).is_some() {}
            if let Some(&taker) = lightest[outlet].last()
                && let Some(giver) = givers.pop()
                && pools[outlet].pass(middle, taker)
            {
                pools[at].pass(giver, middle);
                loads[giver] -= 1;
                loads[taker] += 1;
                has_moved = true;
            }
        }
    }
    has_moved
}

/// The pools of a group, with what remains valid of the previous assignment.
fn pools(group: &GroupSpec) -> Vec<Pool> {
    let mut members_of = vec![Vec::new(); group.subscriptions.len()];
    for (index, member) in group.members.iter().enumerate() {
        members_of[member.subscription].push(index);
    }
    let mut subscriptions_of = vec![Vec::new(); group.topics.len()];
    for (subscription, topics) in group.subscriptions.iter().enumerate() {
        topics.iter().for_each(|topic| subscriptions_of[*topic].push(subscription));
    }
    let owners = previous_owners(group, &subscriptions_of);
    let mut pools: IndexMap<&[usize], Pool> = IndexMap::new();
    for (topic, (subscriptions, owners)) in subscriptions_of.iter().zip(owners).enumerate() {
        let pool = pools.entry(subscriptions).or_insert_with(|| Pool {
            subscribers: subscriptions.iter().flat_map(|it| &members_of[*it]).copied().collect(),
            ..Pool::default()
        });
        for (index, owner) in (0..).zip(owners) {
            match owner {
                Some(member) => pool.held.entry(member).or_default().push((index, topic)),
                None => pool.unassigned.push((index, topic)),
            }
        }
    }
    for held in pools.values_mut().flat_map(|pool| pool.held.values_mut()) {
        held.sort_unstable();
    }
    pools.into_values().collect()
}

/// For each partition of each topic, the member that had it and still subscribes to the topic.
fn previous_owners(group: &GroupSpec, subscriptions_of: &[Vec<usize>]) -> Vec<Vec<Option<usize>>> {
    let topics: IndexMap<_, _> = group.topics.iter().map(|topic| topic.id).zip(0_usize..).collect();
    let mut owners: Vec<Vec<_>> =
        group.topics.iter().map(|topic| (0..topic.partitions).map(|_| None).collect()).collect();
    for (index, member) in group.members.iter().enumerate() {
        for (id, partition) in member.target.iter() {
            if let Some(&topic) = topics.get(&id)
                && subscriptions_of[topic].binary_search(&member.subscription).is_ok()
                && let Ok(partition) = usize::try_from(partition)
                && let Some(owner) = owners[topic].get_mut(partition)
            {
                owner.get_or_insert(index);
            }
        }
    }
    owners
}

impl Pool {
    /// The subscribers, the one with the fewest partitions on top.
    fn takers(&self, loads: &[usize]) -> BinaryHeap<Reverse<(usize, usize)>> {
        self.subscribers.iter().map(|member| Reverse((loads[*member], *member))).collect()
    }

    fn holders(&self) -> impl Iterator<Item = usize> {
        self.held.iter().filter(|(_, held)| !held.is_empty()).map(|(member, _)| *member)
    }

    /// Moves a partition, and returns whether the giver had one.
    fn pass(&mut self, giver: usize, taker: usize) -> bool {
        let Some(partition) = self.held.get_mut(&giver).and_then(Vec::pop) else { return false };
        self.held.entry(taker).or_default().push(partition);
        true
    }

    fn fill(&mut self, loads: &mut [usize]) {
        if self.unassigned.is_empty() {
            return;
        }
        let mut takers = self.takers(loads);
        for partition in std::mem::take(&mut self.unassigned) {
            let Some(mut top) = takers.peek_mut() else { return };
            let Reverse((load, taker)) = &mut *top;
            self.held.entry(*taker).or_default().push(partition);
            *load += 1;
            loads[*taker] = *load;
        }
    }

    /// Moves partitions to subscribers that have more than `gap` fewer, and returns their number.
    fn balance(&mut self, loads: &mut [usize], gap: usize) -> usize {
        let least = self.subscribers.iter().map(|member| loads[*member]).min().unwrap_or_default();
        let mut givers: BinaryHeap<(usize, usize)> = self
            .held
            .iter()
            .filter(|(member, held)| !held.is_empty() && loads[**member] > least + gap)
            .map(|(member, _)| (loads[*member], *member))
            .collect();
        if givers.is_empty() {
            return 0;
        }
        // The highest load only falls and the lowest only rises, so no member both gives and takes,
        // and its outdated entry in the other heap does no harm.
        let mut takers = self.takers(loads);
        let mut moves = 0;
        while let Some((most, giver)) = givers.pop()
            && let Some(mut top) = takers.peek_mut()
        {
            let Reverse((least, taker)) = &mut *top;
            if most <= *least + gap {
                break;
            }
            if !self.pass(giver, *taker) {
                continue;
            }
            *least += 1;
            (loads[*taker], loads[giver]) = (*least, most - 1);
            givers.push((most - 1, giver));
            moves += 1;
        }
        moves
    }
}
