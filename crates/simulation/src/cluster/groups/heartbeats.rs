//! The heartbeats of consumer, share and streams members. As in Kafka's clients, a request has only the
//! fields that have changed, unless the one before it has failed.

use std::time::Duration;

use ottla_protocol::messages::consumer_group_heartbeat_request::{
    ConsumerGroupHeartbeatRequest, TopicPartitions,
};
use ottla_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_protocol::messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use ottla_protocol::messages::streams_group_heartbeat_request::{
    StreamsGroupHeartbeatRequest, Subtopology, TaskIds, TopicInfo, Topology,
};
use ottla_protocol::messages::streams_group_heartbeat_response;
use ottla_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use ottla_protocol::{ErrorCode, Str};
use ottla_types::TopicId;

use super::client::Answered;
use super::member::{Member, Protocol, error_of};
use super::model::{Group, Partitions, by_topic};
use super::settings::Planted;
use super::topics::{LEFT, REPARTITION, known_name};
use crate::excuses::Excuse;

/// What the responses of all kinds have.
pub struct Heard {
    error: ErrorCode,
    is_stale: bool,
    epoch: i32,
    interval_ms: i32,
    assignment: Option<Partitions>,
    standby: Option<Partitions>,
}

impl Member {
    pub async fn heartbeat(&mut self) {
        let asked_at = self.client.now();
        let heard = self.send_heartbeat().await;
        let Some(heard) = heard.filter(|it| !it.is_stale || it.error != ErrorCode::None) else {
            self.sends_all = true;
            return;
        };
        if heard.error != ErrorCode::None {
            return self.heartbeat_failed(heard.error);
        }
        if self.protocol == Protocol::Streams && self.sends_all && heard.assignment.is_none() {
            Excuse::TasksNotRepeated.applies();
            self.note("may have missed its tasks");
            return self.rejoin();
        }
        if heard.epoch < self.epoch.max(1) && self.protocol != Protocol::Streams {
            let (id, from, to) = (&self.id, self.epoch, heard.epoch);
            self.client.check(Err(format!("the epoch of {id} goes from {from} to {to}")));
        }
        (self.epoch, self.sends_all) = (heard.epoch, false);
        self.sends_owned = heard.assignment.is_some();
        self.heartbeat_interval = Duration::from_millis(heard.interval_ms as u64);
        if let Some(given) = heard.assignment {
            self.note(format!("is given {given:?}"));
            self.belief.owned.extend(&given);
            self.given = given;
            self.standby = heard.standby.unwrap_or_default();
            if !self.standby.is_disjoint(&self.given) {
                self.client.check(Err(format!("{} is its own standby", self.id)));
            }
        }
        if self.belief.owned == self.given {
            self.renew_lease(asked_at);
        }
        self.publish();
    }

    fn rejoin(&mut self) {
        self.abandon();
        (self.epoch, self.sends_all) = (0, true);
    }

    fn heartbeat_failed(&mut self, error: ErrorCode) {
        self.note(format!("gets {error:?}"));
        self.sends_all = true;
        match error {
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => self.rejoin(),
            // The group has expired or was converted, after the member was removed.
            ErrorCode::GroupIdNotFound if self.epoch > 0 => self.rejoin(),
            ErrorCode::GroupIdNotFound
                if self.group == Group::Migrating && !self.client.rules.migrates_freely =>
            {
                self.is_refused = true;
            }
            ErrorCode::UnreleasedInstanceId | ErrorCode::FencedInstanceId
                if self.instance.is_some() =>
            {
                Excuse::InstanceStillKnown.applies();
                self.rejoin();
            }
            _ => self.expect_retriable("a heartbeat", error),
        }
    }

    pub async fn send_heartbeat(&self) -> Option<Heard> {
        match self.protocol {
            Protocol::Share => self.share_heartbeat().await,
            Protocol::Streams => self.streams_heartbeat().await,
            Protocol::Consumer | Protocol::Classic { .. } => self.consumer_heartbeat().await,
        }
    }

    /// What it tells the coordinator that it owns, if it does.
    fn reported(&self) -> Option<&Partitions> {
        if self.client.rules.planted == Planted::RevocationNotAwaited {
            return Some(&self.given);
        }
        (self.sends_all || self.sends_owned).then_some(&self.belief.owned)
    }

    fn topic_names(&self) -> Option<Vec<Str>> {
        self.sends_all.then(|| self.subscription.names.iter().map(|name| (*name).into()).collect())
    }

    fn rebalance_timeout_ms(&self) -> i32 {
        if self.sends_all { self.client.rules.rebalance_timeout.as_millis() as i32 } else { -1 }
    }

    fn by_id<'a>(&self, topics: impl Iterator<Item = (TopicId, &'a Vec<i32>)>) -> Partitions {
        let named = topics.map(|(id, numbers)| (self.client.topic_name(id), numbers));
        named.flat_map(|(name, numbers)| numbers.iter().map(move |it| (name, *it))).collect()
    }

    async fn consumer_heartbeat(&self) -> Option<Heard> {
        let topic = |(name, partitions)| TopicPartitions {
            topic_id: self.client.topic_id(name),
            partitions,
            ..Default::default()
        };
        let assignor = [None, Some("range"), Some("uniform")][self.slot % 3];
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.group.id().into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            instance_id: self.instance.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms(),
            subscribed_topic_names: self.topic_names(),
            subscribed_topic_regex: self.sends_all.then(|| self.subscription.pattern.into()),
            server_assignor: assignor.filter(|_| self.sends_all).map(Into::into),
            topic_partitions: self.reported().map(|owned| by_topic(owned).map(topic).collect()),
            ..Default::default()
        };
        let Answered::<ConsumerGroupHeartbeatResponse> { response, is_stale } =
            self.client.coordinate(self.group, 1, &request).await?;
        let topics = response.assignment.map(|it| it.topic_partitions);
        Some(Heard {
            error: error_of(response.error_code),
            is_stale,
            epoch: response.member_epoch,
            interval_ms: response.heartbeat_interval_ms,
            assignment: topics
                .map(|all| self.by_id(all.iter().map(|it| (it.topic_id, &it.partitions)))),
            standby: None,
        })
    }

    async fn share_heartbeat(&self) -> Option<Heard> {
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group.id().into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            subscribed_topic_names: self.topic_names(),
            ..Default::default()
        };
        let Answered::<ShareGroupHeartbeatResponse> { response, is_stale } =
            self.client.coordinate(self.group, 1, &request).await?;
        let topics = response.assignment.map(|it| it.topic_partitions);
        Some(Heard {
            error: error_of(response.error_code),
            is_stale,
            epoch: response.member_epoch,
            interval_ms: response.heartbeat_interval_ms,
            assignment: topics
                .map(|all| self.by_id(all.iter().map(|it| (it.topic_id, &it.partitions)))),
            standby: None,
        })
    }

    async fn streams_heartbeat(&self) -> Option<Heard> {
        let task = |(name, partitions): (&str, _)| TaskIds {
            subtopology_id: name.into(),
            partitions,
            ..Default::default()
        };
        let tasks = |tasks: &Partitions| by_topic(tasks).map(task).collect::<Vec<_>>();
        let reported = self.reported();
        let request = StreamsGroupHeartbeatRequest {
            group_id: self.group.id().into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            instance_id: self.instance.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms(),
            topology: (self.epoch == 0).then(topology),
            active_tasks: reported.map(tasks),
            standby_tasks: reported.map(|_| tasks(&self.standby)),
            warmup_tasks: reported.map(|_| Vec::new()),
            process_id: self.sends_all.then(|| format!("process-{}", self.slot).into()),
            client_tags: self.sends_all.then(Vec::new),
            ..Default::default()
        };
        let Answered::<StreamsGroupHeartbeatResponse> { response, is_stale } =
            self.client.coordinate(self.group, 0, &request).await?;
        Some(Heard {
            error: error_of(response.error_code),
            is_stale,
            epoch: response.member_epoch,
            interval_ms: response.heartbeat_interval_ms,
            assignment: response.active_tasks.as_deref().map(partitions_of_tasks),
            standby: response.standby_tasks.as_deref().map(partitions_of_tasks),
        })
    }
}

fn partitions_of_tasks(tasks: &[streams_group_heartbeat_response::TaskIds]) -> Partitions {
    let named = tasks.iter().map(|it| (known_name(&it.subtopology_id), &it.partitions));
    named.flat_map(|(name, numbers)| numbers.iter().map(move |it| (name, *it))).collect()
}

/// The repartition topic has a fixed size, so that the source can grow.
fn topology() -> Topology {
    let internal = |name: &str, partitions| TopicInfo {
        name: name.into(),
        partitions,
        replication_factor: 3,
        ..Default::default()
    };
    let stateless = Subtopology {
        subtopology_id: LEFT.into(),
        source_topics: vec![LEFT.into()],
        repartition_sink_topics: vec![REPARTITION.into()],
        ..Default::default()
    };
    let stateful = Subtopology {
        subtopology_id: REPARTITION.into(),
        repartition_source_topics: vec![internal(REPARTITION, 2)],
        state_changelog_topics: vec![internal("streams-changelog", 0)],
        ..Default::default()
    };
    Topology { subtopologies: vec![stateless, stateful], ..Default::default() }
}
