//! Reports that explain a failing test, and waits that replace its sleeps.
//!
//! ```text
//! /report, /wait, TestBroker ─▶ Inspector ─ Query ─▶ local.rs, on each node that knows a part
//!                                   │ State
//!                                   ├─▶ text.rs       the report
//!                                   └─▶ condition.rs  is a wait over?
//! ```
//!
//! A wait asks again and again, because its condition spans coordinators and leaders that can move.

mod causes;
mod condition;
mod counts;
mod details;
pub mod groups;
pub mod local;
mod order;
mod readers;
pub mod records;
pub mod state;
#[cfg(test)]
mod tests;
mod text;
mod wait;

use std::sync::Arc;

use ottla_broker::{Broadcast, BrokerParts};
use ottla_coordinator::{GROUP_TOPIC, shard_of};
use ottla_metadata::cluster::ClusterImage;
use ottla_protocol::RawTaggedField;
use ottla_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use ottla_protocol::messages::describe_cluster_response::DescribeClusterResponse;
use ottla_security::acl::{CLUSTER_NAME, ResourceType};
use ottla_types::{BrokerId, HostPort, SortedSet};

pub use self::condition::Condition;
use self::counts::Counter;
use self::state::{MessageKind, PartitionName, Query, State};
pub use self::wait::{DEFAULT_TIMEOUT, MAX_TIMEOUT, WaitFailure};

/// The tagged field of DescribeCluster with a [`Query`] or a [`State`] as JSON. Kafka ignores it.
pub const TAG: u32 = 10_001;

/// Maximum number of partitions whose records a report counts.
const MAX_COUNTED: usize = 20_000;

/// Looks at the whole cluster for one user.
pub struct Inspector<'a> {
    pub parts: &'a BrokerParts,
    pub brokers: &'a Broadcast,
    pub may_describe: &'a (dyn Fn(ResourceType, &str) -> bool + Sync),
    /// Lines of the log can name anything.
    pub sees_warnings: bool,
    /// A report begins at this time, in milliseconds since 1970.
    pub since: i64,
    /// Nodes for which a report does not wait, because they are known to be paused.
    pub absent: Vec<BrokerId>,
}

impl Inspector<'_> {
    /// The report, with the group and the topic of `focus` first. `None` without the right to describe
    /// the cluster, which client ids and the reasons of refusals need.
    pub async fn report(&self, focus: Option<&Condition>) -> Option<String> {
        self.report_with(focus, false).await.map(|(text, _)| text)
    }

    /// Returns the [report](Self::report), and its numbers as a JSON object if they are wanted.
    pub async fn report_with(
        &self,
        focus: Option<&Condition>,
        has_details: bool,
    ) -> Option<(String, serde_json::Value)> {
        if !(self.may_describe)(ResourceType::Cluster, CLUSTER_NAME) {
            return None;
        }
        let image = Arc::clone(&self.parts.image.borrow());
        let group = focus.and_then(Condition::group).map(str::to_owned);
        let query = Query::Everything { since: self.since, group };
        let asked = image.brokers.values().filter(|it| {
            it.id == self.parts.node_id || !(it.fenced || self.absent.contains(&it.id))
        });
        let queries = asked.map(|it| (it.id, query.clone())).collect();
        let (mut state, responded) = self.ask(&image, queries).await;
        let silent =
            Vec::from_iter(image.brokers.keys().copied().filter(|it| !responded.contains(it)));
        for id in &silent {
            state.gaps.push(match self.absent.contains(id) {
                true => format!("The following lacks what node {id} has seen."),
                false => format!("Node {id} does not respond, so what it has seen is missing."),
            });
        }
        self.hide(&mut state);

        let partitions_of = |topic: &str| partitions(&image, topic);
        let ranges = text::ranges(&state, focus, &partitions_of).take(MAX_COUNTED);
        let ranges = Vec::from_iter(ranges.collect::<SortedSet<_>>());
        let counts = Counter::default().count(self, &image, ranges, &silent).await;
        let endpoints = image.brokers.values().flat_map(|it| &it.endpoints);
        let addresses = endpoints.map(|it| HostPort(&it.host, it.port).to_string());
        let addresses = Vec::from_iter(addresses.collect::<SortedSet<_>>());
        let facts = text::Facts {
            state,
            counts,
            addresses,
            focus,
            since: self.since,
            partitions_of: &partitions_of,
        };
        Some((facts.lines().join("\n"), has_details.then(|| details::of(&facts)).into()))
    }

    /// Removes what the user may not describe.
    fn hide(&self, state: &mut State) {
        let may = self.may_describe;
        let sees_topic = |name: &str| may(ResourceType::Topic, name);
        let uses = state.writes.len() + state.reads.len() + state.groups.len();
        state.writes.retain(|it| sees_topic(&it.topic));
        state.reads.retain(|it| sees_topic(&it.partition.0));
        state.groups.retain(|it| {
            may(ResourceType::Group, &it.name) && it.topics().into_iter().all(sees_topic)
        });
        if state.writes.len() + state.reads.len() + state.groups.len() < uses {
            state
                .gaps
                .push("Topics and groups that this user may not describe are left out.".to_owned());
        }
        state.auto_created.retain(|it| sees_topic(&it.topic));
        state.transactions.retain_mut(|it| {
            it.partitions.retain(|name| sees_topic(&name.0));
            may(ResourceType::TransactionalId, &it.id)
        });
        let kinds = [ResourceType::Topic, ResourceType::Group, ResourceType::TransactionalId];
        let sees = |(code, name): &(i8, String)| {
            kinds.into_iter().any(|kind| kind as i8 == *code && may(kind, name))
        };
        state.messages.retain(|it| {
            (it.kind != MessageKind::Warning || self.sees_warnings) && it.resources.iter().all(sees)
        });
    }

    /// Sends each query to its node. Returns the responses together, and the nodes that gave one.
    async fn ask(
        &self,
        image: &ClusterImage,
        queries: Vec<(BrokerId, Query)>,
    ) -> (State, Vec<BrokerId>) {
        let mut own = None;
        let mut requests = Vec::new();
        for (id, query) in queries {
            if id == self.parts.node_id {
                own = Some(query);
            } else if let Ok(json) = serde_json::to_vec(&query) {
                let unknown_tagged_fields = vec![RawTaggedField { tag: TAG, data: json.into() }];
                requests.push((
                    id,
                    DescribeClusterRequest { unknown_tagged_fields, ..Default::default() },
                ));
            }
        }
        let own = async { Some(Box::pin(local::respond(self.parts, own?)).await) };
        let (own, responses) = tokio::join!(own, self.brokers.call(self.parts, image, requests));
        let mut responded = Vec::from_iter(own.as_ref().map(|_| self.parts.node_id));
        let mut state = own.unwrap_or_default();
        for (id, DescribeClusterResponse { unknown_tagged_fields: fields, .. }) in responses {
            let field = fields.iter().find(|it| it.tag == TAG);
            if let Some(other) = field.and_then(|it| serde_json::from_slice(&it.data).ok()) {
                state.add(other);
                responded.push(id);
            }
        }
        (state, responded)
    }
}

/// Empty if the topic does not exist.
fn partitions(image: &ClusterImage, topic: &str) -> Vec<PartitionName> {
    let count = image.topic(topic).map_or(0, |it| it.partitions.len());
    (0..).take(count).map(|index| PartitionName(topic.to_owned(), index)).collect()
}

fn coordinator_of(image: &ClusterImage, group: &str) -> Option<BrokerId> {
    let topic = image.topic(GROUP_TOPIC)?;
    topic.partition(shard_of(group, topic.partitions.len())?)?.leader
}
