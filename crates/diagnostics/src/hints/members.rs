//! What is remarkable about the members of a stable group. `[P]`

use std::sync::Arc;

use ottla_broker::faults::recent::cut;
use ottla_types::{SortedMap, SortedSet};

use crate::recorder::observations::Observation;

pub struct Member {
    pub client_id: Arc<str>,
    /// `None` for a pattern that the broker matches.
    pub topics: Option<SortedSet<String>>,
    /// Topics, each with a number of partitions.
    pub assigned: Vec<(String, usize)>,
}

/// At most one of each kind. `partitions_of` is 0 for a topic that does not exist.
pub fn observations(
    group: &str,
    members: &[Member],
    partitions_of: &dyn Fn(&str) -> usize,
) -> Vec<Observation> {
    let subscribers = members.iter().filter_map(|it| Some((it, it.topics.as_ref()?)));
    let mut assigned = SortedMap::<&str, usize>::new();
    for (topic, count) in members.iter().flat_map(|it| &it.assigned) {
        *assigned.entry(topic).or_default() += count;
    }
    // A partition that nobody has is on its way to a member.
    let is_taken =
        |topic: &String| assigned.get(&**topic).map_or(0, |it| *it) == partitions_of(topic);
    let idle = subscribers.clone().find_map(|(member, topics)| {
        let is_idle = member.assigned.iter().all(|it| it.1 == 0) && topics.iter().all(is_taken);
        let topic = topics.iter().max_by_key(|it| partitions_of(it)).filter(|_| is_idle)?;
        Some(Observation::MemberIdle {
            group: cut(group).into(),
            client_id: cut(&member.client_id).into(),
            topic: cut(topic).into(),
            partitions: partitions_of(topic),
            has_more_topics: topics.len() > 1,
        })
    });
    // A client that matches a pattern itself learns of a new topic late, so its topics are a subset.
    let different =
        subscribers.clone().zip(subscribers.skip(1)).find_map(|((a, of_a), (b, of_b))| {
            let topic = of_a.iter().find(|it| !of_b.contains(*it))?;
            of_b.iter().any(|it| !of_a.contains(it)).then(|| Observation::SubscriptionsDiffer {
                group: cut(group).into(),
                client_ids: [a, b].map(|it| cut(&it.client_id).into()),
                topic: cut(topic).into(),
            })
        });
    idle.into_iter().chain(different).collect()
}
