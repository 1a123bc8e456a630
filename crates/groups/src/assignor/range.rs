//! The assignor `range`. `[P]`

use super::{Assignment, GroupSpec};

/// Splits each topic among its subscribers. The first ones get what does not divide evenly.
pub fn assign(group: &GroupSpec) -> Vec<Assignment> {
    let mut sizes = vec![0; group.subscriptions.len()];
    for member in &group.members {
        sizes[member.subscription] += 1;
    }
    let mut subscribers = vec![0_i32; group.topics.len()];
    for (topics, size) in group.subscriptions.iter().zip(sizes) {
        topics.iter().for_each(|topic| subscribers[*topic] += size);
    }
    // Static members come first and are ordered by instance id, so a restart keeps their ranges.
    let mut order = Vec::from_iter(group.members.iter().enumerate());
    order.sort_by_key(|(_, it)| {
        (it.instance_id.is_none(), it.instance_id.as_ref().unwrap_or(&it.id))
    });
    let mut open = group.subscriptions.clone();
    let mut next = vec![0_i32; group.topics.len()];
    let mut assignments = vec![Assignment::default(); group.members.len()];
    for (index, member) in order {
        let mut partitions = Vec::new();
        // Exhausted topics are dropped, or many members on many small topics would cost the product.
        open[member.subscription].retain(|topic| {
            let (spec, start) = (group.topics[*topic], next[*topic]);
            let (rest, takers) = (spec.partitions - start, subscribers[*topic]);
            let end = start + rest / takers + i32::from(rest % takers > 0);
            partitions.extend((start..end).map(|partition| (spec.id, partition)));
            next[*topic] = end;
            subscribers[*topic] -= 1;
            end < spec.partitions
        });
        assignments[index] = partitions.into();
    }
    assignments
}
