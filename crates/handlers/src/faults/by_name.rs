//! Requests with a list of topics, groups or transactional ids, each of which can fail alone. `[P]`

use ottla_broker::faults::rule::Part;
use ottla_metadata::cluster::ResourceType;
use ottla_protocol::Str;
use ottla_protocol::messages::requests;
use ottla_types::SortedSet;

use super::target::{Keep, Target};

/// First version of FindCoordinator with several keys (KIP-699).
const KEYS_FROM: i16 = 4;
/// Its types of keys.
const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;

fn topic(name: &str) -> Part<'_> {
    Part { topic: Some(name), ..Part::default() }
}

fn group(id: &str) -> Part<'_> {
    Part { group: Some(id), ..Part::default() }
}

fn transaction(id: &str) -> Part<'_> {
    Part { transactional_id: Some(id), ..Part::default() }
}

fn resource(kind: i8, name: &str) -> Part<'_> {
    match kind {
        _ if kind == ResourceType::Topic as i8 => topic(name),
        _ if kind == ResourceType::Group as i8 => group(name),
        _ => Part::default(),
    }
}

/// Adds the failed results, in place of any others with their keys.
fn replace<T, K: Ord>(served: &mut Vec<T>, failed: Vec<T>, key: impl Fn(&T) -> K) {
    let keys: SortedSet<_> = failed.iter().map(&key).collect();
    served.retain(|result| !keys.contains(&key(result)));
    served.extend(failed);
}

/// The list in the request and what an element is; the list in the response, and the fields that
/// identify a result.
macro_rules! by_name {
    ($($api:ident.$list:ident: |$element:ident| $part:expr => $results:ident by $($key:ident)+;)+) => {
        $(impl Target for requests::$api {
            fn retain(&mut self, _: i16, keep: Keep<'_>) -> bool {
                self.$list.retain(|$element| keep($part));
                !self.$list.is_empty()
            }

            fn merge(served: &mut Self::Response, failed: Self::Response) {
                replace(&mut served.$results, failed.$results, |it| ($(it.$key.to_owned(),)+));
            }
        })+
    };
}

by_name! {
    CreateTopics.topics: |it| topic(&it.name) => topics by name;
    CreatePartitions.topics: |it| topic(&it.name) => results by name;
    DescribeTopicPartitions.topics: |it| topic(&it.name) => topics by name;
    DescribeConfigs.resources: |it| resource(it.resource_type, &it.resource_name)
        => results by resource_type resource_name;
    AlterConfigs.resources: |it| resource(it.resource_type, &it.resource_name)
        => responses by resource_type resource_name;
    IncrementalAlterConfigs.resources: |it| resource(it.resource_type, &it.resource_name)
        => responses by resource_type resource_name;
    DescribeGroups.groups: |id| group(id) => groups by group_id;
    ConsumerGroupDescribe.group_ids: |id| group(id) => groups by group_id;
    ShareGroupDescribe.group_ids: |id| group(id) => groups by group_id;
    StreamsGroupDescribe.group_ids: |id| group(id) => groups by group_id;
    DeleteGroups.groups_names: |id| group(id) => results by group_id;
    DescribeShareGroupOffsets.groups: |it| group(&it.group_id) => groups by group_id;
    DescribeTransactions.transactional_ids: |id| transaction(id)
        => transaction_states by transactional_id;
}

/// A version has only one of the two lists.
impl Target for requests::DeleteTopics {
    fn retain(&mut self, _: i16, keep: Keep<'_>) -> bool {
        self.topic_names.retain(|name| keep(topic(name)));
        self.topics.retain(|it| {
            keep(Part { topic: it.name.as_deref(), topic_id: it.topic_id, ..Part::default() })
        });
        !self.topic_names.is_empty() || !self.topics.is_empty()
    }

    fn merge(served: &mut Self::Response, failed: Self::Response) {
        // A served result has name and id, and a failed one only what the request has.
        let ids: SortedSet<_> = failed.responses.iter().map(|it| it.topic_id).collect();
        let names: SortedSet<_> = failed.responses.iter().map(|it| &it.name).collect();
        served.responses.retain(|it| {
            (it.topic_id.is_nil() || !ids.contains(&it.topic_id))
                && (it.name.is_none() || !names.contains(&it.name))
        });
        served.responses.extend(failed.responses);
    }
}

impl Target for requests::FindCoordinator {
    fn retain(&mut self, version: i16, keep: Keep<'_>) -> bool {
        let key_type = self.key_type;
        let mut keep = |key: &Str| match key_type {
            GROUP_KEY => keep(group(key)),
            TRANSACTION_KEY => keep(transaction(key)),
            _ => keep(Part::default()),
        };
        if version < KEYS_FROM {
            return keep(&self.key);
        }
        self.coordinator_keys.retain(keep);
        !self.coordinator_keys.is_empty()
    }

    fn merge(served: &mut Self::Response, failed: Self::Response) {
        replace(&mut served.coordinators, failed.coordinators, |it| it.key.clone());
    }
}
