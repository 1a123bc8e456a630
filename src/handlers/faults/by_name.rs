//! Requests with a list of topics, groups or transactional ids, each of which can fail alone. `[P]`

use std::collections::BTreeSet;

use super::target::{Keep, Target};
use crate::broker::faults::rule::Part;
use crate::cluster::ResourceType;
use crate::protocol::messages::{
    alter_configs_response, consumer_group_describe_response, create_partitions_response,
    create_topics_response, delete_groups_response, delete_topics_response,
    describe_configs_response, describe_groups_response, describe_share_group_offsets_response,
    describe_topic_partitions_response, describe_transactions_response, find_coordinator_response,
    incremental_alter_configs_response, requests, share_group_describe_response,
    streams_group_describe_response,
};
use crate::protocol::{ErrorCode, Str};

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
    let keys: BTreeSet<_> = failed.iter().map(&key).collect();
    served.retain(|result| !keys.contains(&key(result)));
    served.extend(failed);
}

/// The list in the request and what an element is; the list in the response, the fields that identify
/// a result, and its others.
macro_rules! by_name {
    ($(
        $api:ident.$list:ident: |$element:ident| $part:expr
        => $results:ident: $module:ident::$result:ident {
            $($key:ident: $name:expr),+ $(; $field:ident: $value:expr)?
        };
    )+) => {
        $(impl Target for requests::$api {
            fn retain(&mut self, _: i16, keep: Keep<'_>) -> bool {
                self.$list.retain(|$element| keep($part));
                !self.$list.is_empty()
            }

            fn failed(&self, _: i16, error: ErrorCode) -> Self::Response {
                let results = self.$list.iter().map(|$element| $module::$result {
                    error_code: error.code(),
                    $($key: $name,)+
                    $($field: $value,)?
                    ..Default::default()
                });
                Self::Response { $results: results.collect(), ..Default::default() }
            }

            fn merge(served: &mut Self::Response, failed: Self::Response) {
                replace(&mut served.$results, failed.$results, |it| ($(it.$key.to_owned(),)+));
            }
        })+
    };
}

by_name! {
    CreateTopics.topics: |it| topic(&it.name)
    => topics: create_topics_response::CreatableTopicResult {
        name: it.name.clone(); error_message: None
    };
    CreatePartitions.topics: |it| topic(&it.name)
    => results: create_partitions_response::CreatePartitionsTopicResult { name: it.name.clone() };
    DescribeTopicPartitions.topics: |it| topic(&it.name)
    => topics: describe_topic_partitions_response::DescribeTopicPartitionsResponseTopic {
        name: Some(it.name.clone())
    };
    DescribeConfigs.resources: |it| resource(it.resource_type, &it.resource_name)
    => results: describe_configs_response::DescribeConfigsResult {
        resource_type: it.resource_type, resource_name: it.resource_name.clone(); error_message: None
    };
    AlterConfigs.resources: |it| resource(it.resource_type, &it.resource_name)
    => responses: alter_configs_response::AlterConfigsResourceResponse {
        resource_type: it.resource_type, resource_name: it.resource_name.clone(); error_message: None
    };
    IncrementalAlterConfigs.resources: |it| resource(it.resource_type, &it.resource_name)
    => responses: incremental_alter_configs_response::AlterConfigsResourceResponse {
        resource_type: it.resource_type, resource_name: it.resource_name.clone(); error_message: None
    };
    DescribeGroups.groups: |id| group(id)
    => groups: describe_groups_response::DescribedGroup { group_id: id.clone() };
    ConsumerGroupDescribe.group_ids: |id| group(id)
    => groups: consumer_group_describe_response::DescribedGroup { group_id: id.clone() };
    ShareGroupDescribe.group_ids: |id| group(id)
    => groups: share_group_describe_response::DescribedGroup { group_id: id.clone() };
    StreamsGroupDescribe.group_ids: |id| group(id)
    => groups: streams_group_describe_response::DescribedGroup { group_id: id.clone() };
    DeleteGroups.groups_names: |id| group(id)
    => results: delete_groups_response::DeletableGroupResult { group_id: id.clone() };
    DescribeShareGroupOffsets.groups: |it| group(&it.group_id)
    => groups: describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup {
        group_id: it.group_id.clone()
    };
    DescribeTransactions.transactional_ids: |id| transaction(id)
    => transaction_states: describe_transactions_response::TransactionState {
        transactional_id: id.clone()
    };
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

    fn failed(&self, _: i16, error: ErrorCode) -> Self::Response {
        let old = self.topic_names.iter().map(|name| (Some(name.clone()), uuid::Uuid::nil()));
        let all = old.chain(self.topics.iter().map(|it| (it.name.clone(), it.topic_id)));
        let results = all.map(|(name, topic_id)| delete_topics_response::DeletableTopicResult {
            name,
            topic_id,
            error_code: error.code(),
            ..Default::default()
        });
        Self::Response { responses: results.collect(), ..Default::default() }
    }

    fn merge(served: &mut Self::Response, failed: Self::Response) {
        // A served result has name and id, and a failed one only what the request has.
        let ids: BTreeSet<_> = failed.responses.iter().map(|it| it.topic_id).collect();
        let names: BTreeSet<_> = failed.responses.iter().map(|it| &it.name).collect();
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

    fn failed(&self, version: i16, error: ErrorCode) -> Self::Response {
        let (error_code, node_id, port) = (error.code(), -1, -1);
        if version < KEYS_FROM {
            let error_message = None;
            return Self::Response {
                error_code,
                error_message,
                node_id,
                port,
                ..Default::default()
            };
        }
        let results =
            self.coordinator_keys.iter().map(|key| find_coordinator_response::Coordinator {
                key: key.clone(),
                error_code,
                error_message: None,
                node_id,
                port,
                ..Default::default()
            });
        Self::Response { coordinators: results.collect(), ..Default::default() }
    }

    fn merge(served: &mut Self::Response, failed: Self::Response) {
        replace(&mut served.coordinators, failed.coordinators, |it| it.key.clone());
    }
}
