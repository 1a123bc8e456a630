//! The assignor `simple`. `[P]`
//!
//! Partitions are shared by as few members as give each member one. Members get the same number of
//! partitions, or one more, and keep what they have as far as that allows. If all have the same
//! subscription, this holds for all partitions together, and otherwise for each topic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{iter, slice};

use ottla_types::TopicId;

use super::group::Subscription;
use crate::assignor::Assignment;

/// Its name in ShareGroupDescribe.
pub const NAME: &str = "simple";

/// What the assignor knows about a group. It borrows nothing, so another thread can assign.
#[derive(Debug, Default)]
pub struct Spec {
    /// The partitions to assign, by the name of their topic. Each topic has a subscriber.
    pub topics: BTreeMap<Arc<str>, (TopicId, Vec<i32>)>,
    /// Each member's subscription and previous target.
    pub members: Vec<(Subscription, Assignment)>,
}

/// Partitions that are balanced together.
#[derive(Default)]
struct Pool {
    /// Sorted.
    partitions: Vec<(TopicId, i32)>,
    /// Each member's index in the group, and the indices of the partitions that it had.
    members: Vec<(usize, Vec<usize>)>,
}

impl Spec {
    /// The new target of each member, in their order.
    pub fn assign(&self) -> Vec<Assignment> {
        let mut targets = vec![Vec::new(); self.members.len()];
        for pool in self.pools() {
            for ((member, _), partitions) in pool.members.iter().zip(pool.balance()) {
                targets[*member].extend(partitions.into_iter().map(|at| pool.partitions[at]));
            }
        }
        targets.into_iter().map(Assignment::from).collect()
    }

    fn pools(&self) -> Vec<Pool> {
        let is_uniform = self.members.windows(2).all(|pair| pair[0].0 == pair[1].0);
        let (mut pools, mut pool_of) = (Vec::<Pool>::new(), BTreeMap::new());
        for (id, partitions) in self.topics.values() {
            if pools.is_empty() || !is_uniform {
                pools.push(Pool::default());
            }
            let last = pools.len() - 1;
            pool_of.insert(*id, last);
            pools[last].partitions.extend(partitions.iter().map(|index| (*id, *index)));
        }
        pools.iter_mut().for_each(|pool| pool.partitions.sort_unstable());
        for (member, (subscription, previous)) in self.members.iter().enumerate() {
            let topics = subscription.iter().filter_map(|name| self.topics.get(name));
            for (id, _) in topics.take(if is_uniform { 1 } else { usize::MAX }) {
                pools[pool_of[id]].members.push((member, Vec::new()));
            }
            for partition in previous.iter() {
                if let Some(pool) = pool_of.get(&partition.0).map(|at| &mut pools[*at])
                    && let Ok(at) = pool.partitions.binary_search(&partition)
                    && let Some((_, had)) = pool.members.last_mut().filter(|it| it.0 == member)
                {
                    had.push(at);
                }
            }
        }
        pools
    }
}

impl Pool {
    /// The indices of each member's partitions.
    fn balance(&self) -> Vec<Vec<usize>> {
        let (members, partitions) = (self.members.len(), self.partitions.len());
        let mut targets = vec![Vec::new(); members];
        if members == 0 || partitions == 0 {
            return targets;
        }
        let sharing = members.div_ceil(partitions);
        let (quota, mut extra) = (sharing * partitions / members, sharing * partitions % members);
        let mut free = vec![sharing; partitions];
        let mut previous: Vec<_> = self.members.iter().map(|(_, had)| had.iter()).collect();
        let mut keep = |previous: &mut slice::Iter<'_, usize>| {
            let kept = *previous.find(|at| free[**at] > 0)?;
            free[kept] -= 1;
            Some(kept)
        };
        for (target, previous) in targets.iter_mut().zip(&mut previous) {
            target.extend(iter::from_fn(|| keep(previous)).take(quota));
        }
        for (target, previous) in targets.iter_mut().zip(&mut previous) {
            if extra > 0
                && let Some(kept) = keep(previous)
            {
                target.push(kept);
                extra -= 1;
            }
        }
        // Where partitions are shared, the quota is 1, so no member gets one twice here.
        let free = free.into_iter().enumerate();
        let mut free = free.flat_map(|(at, count)| iter::repeat_n(at, count));
        for target in &mut targets {
            target.extend(free.by_ref().take(quota.saturating_sub(target.len())));
        }
        let mut with_room: Vec<_> = targets.iter_mut().filter(|it| it.len() == quota).collect();
        for at in free {
            // There are more such members than a partition can have.
            if let Some(found) = with_room.iter().rposition(|target| !target.contains(&at)) {
                with_room.swap_remove(found).push(at);
            }
        }
        targets
    }
}
