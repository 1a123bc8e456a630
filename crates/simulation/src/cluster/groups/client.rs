//! What the clients of all groups share: the way to the brokers, the models and the trace.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::{GROUP_TOPIC, shard_of};
use ottla_protocol::Message;
use ottla_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_protocol::messages::find_coordinator_response::FindCoordinatorResponse;
use ottla_types::{BrokerId, LeaderEpoch, TopicId};
use parking_lot::Mutex;

use super::deliveries::Deliveries;
use super::model::{Check, Group, Model, Partition};
use super::settings::Rules;
use super::topics::known_name;
use crate::clients::Surroundings;
use crate::cluster::brokers::Brokers;
use crate::cluster::host::NODES;
use crate::cluster::network::Network;
use crate::connection::Connection;
use crate::excuses::Excuse;

#[derive(Clone)]
pub struct Client {
    pub brokers: Arc<Brokers>,
    pub network: Network,
    /// To any broker.
    pub connection: Connection,
    pub around: Surroundings,
    pub model: Arc<Mutex<Model>>,
    pub deliveries: Arc<Mutex<Deliveries>>,
    pub rules: Rules,
}

/// A response of a group coordinator.
pub struct Answered<R> {
    pub response: R,
    /// It may have been replaced. As in Kafka, it then answers by its old state what needs no write.
    pub is_stale: bool,
}

impl Client {
    pub fn now(&self) -> Duration {
        self.connection.clock.monotonic()
    }

    pub fn note(&self, what: impl Display) {
        self.around.note(&self.connection, what.to_string());
    }

    pub fn check(&self, check: Check) {
        self.around.model.lock().violations.extend(check.err());
    }

    pub fn below(&self, end: u64) -> u64 {
        self.around.random.below(end)
    }

    pub fn is_calm(&self) -> bool {
        self.model.lock().is_calm
    }

    /// True once in so many times, until the faults end.
    pub fn misbehaves(&self, one_in: u64) -> bool {
        !self.is_calm() && self.below(one_in) == 0
    }

    pub fn topic_id(&self, name: &str) -> TopicId {
        self.brokers.image().topic(name).unwrap().id
    }

    pub fn topic_name(&self, id: TopicId) -> &'static str {
        known_name(&self.brokers.image().topic_by_id(id).unwrap().name)
    }

    pub fn leader(&self, (topic, number): Partition) -> Option<BrokerId> {
        self.brokers.image().partition(topic, number)?.leader
    }

    /// The leader epoch of a partition, if this broker leads it and knows that.
    pub fn term(&self, node: BrokerId, (topic, number): Partition) -> Option<LeaderEpoch> {
        let (newest, applied) = (self.brokers.image(), self.brokers.applied(node)?);
        let (newest, applied) =
            (newest.partition(topic, number)?, applied.partition(topic, number)?);
        let is_leader = newest.leader == Some(node) && newest.leader_epoch == applied.leader_epoch;
        is_leader.then_some(newest.leader_epoch)
    }

    /// The partition of a group's coordinator, once the topic exists.
    fn shard(&self, group: Group) -> Option<Partition> {
        let shards = self.brokers.image().topic(GROUP_TOPIC)?.partitions.len();
        Some((GROUP_TOPIC, shard_of(group.id(), shards)?))
    }

    /// The [`Self::term`] of a group's coordinator.
    pub fn coordinator_term(&self, group: Group) -> Option<LeaderEpoch> {
        let shard = self.shard(group)?;
        self.term(self.leader(shard)?, shard)
    }

    /// The leader, or sometimes any broker, as with old metadata.
    pub fn route(&self, partition: Partition) -> BrokerId {
        let any = BrokerId(1 + self.below(NODES as u64) as i32);
        self.leader(partition).filter(|_| !self.misbehaves(15)).unwrap_or(any)
    }

    pub async fn call<Q: Message, R: Message>(
        &self,
        node: BrokerId,
        version: i16,
        request: &Q,
    ) -> Option<R> {
        let route = Arc::new(self.brokers.only(node.0));
        Connection::on(route, self.connection.clock.clone()).call(version, request).await
    }

    /// Calls the coordinator of a group. Some responses are lost.
    pub async fn coordinate<Q: Message, R: Message>(
        &self,
        group: Group,
        version: i16,
        request: &Q,
    ) -> Option<Answered<R>> {
        let Some(shard) = self.shard(group) else {
            // The first to ask has the topic created.
            let coordinator_keys = vec![group.id().into()];
            let request = FindCoordinatorRequest { coordinator_keys, ..Default::default() };
            let _: Option<FindCoordinatorResponse> = self.connection.call(4, &request).await;
            return None;
        };
        let term = || self.brokers.image().partition(shard.0, shard.1).map(|it| it.leader_epoch);
        let (node, before) = (self.route(shard), term());
        let response = self.call(node, version, request).await?;
        let is_replaced = self.leader(shard) != Some(node) || term() != before;
        let is_stale = Excuse::ResponseOfReplacedCoordinator.applies_if(is_replaced);
        (!self.misbehaves(25)).then_some(Answered { response, is_stale })
    }
}
