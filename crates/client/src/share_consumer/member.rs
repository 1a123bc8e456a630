//! A member of a share group: finds the coordinator, and sends heartbeats. `[P]`

use std::time::Duration;

use ottla_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_protocol::messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use ottla_protocol::{ErrorCode, Str};

use crate::target::{JOIN_EPOCH, LEAVE_EPOCH, Target};
use crate::{BACKOFF, ClientError, check};

/// A request of a member, which has one in flight.
#[derive(Debug)]
pub enum Request {
    FindCoordinator,
    /// With the id of the coordinator.
    Heartbeat(i32, ShareGroupHeartbeatRequest),
}

#[derive(Debug)]
pub struct Member {
    group: Str,
    id: Str,
    topic: Str,
    coordinator: Option<i32>,
    epoch: i32,
    pub target: Target,
    is_in_flight: bool,
    next_request: Duration,
    /// The coordinator may have it among the members.
    is_known: bool,
    is_leaving: bool,
}

impl Member {
    pub fn new(group: &str, id: &str, topic: &str) -> Self {
        Self {
            group: group.into(),
            id: id.into(),
            topic: topic.into(),
            coordinator: None,
            epoch: JOIN_EPOCH,
            target: Target::default(),
            is_in_flight: false,
            next_request: Duration::ZERO,
            is_known: false,
            is_leaving: false,
        }
    }

    pub fn leave(&mut self) {
        (self.is_leaving, self.next_request) = (true, Duration::ZERO);
    }

    pub fn has_left(&self) -> bool {
        self.is_leaving && !self.is_known
    }

    /// The request to send now, if there is one.
    pub fn next_request(&mut self, now: Duration) -> Option<Request> {
        if self.is_in_flight || now < self.next_request || self.has_left() {
            return None;
        }
        self.is_in_flight = true;
        let Some(coordinator) = self.coordinator else { return Some(Request::FindCoordinator) };
        self.is_known = true;
        // With the topics, the response has the assignment even if it has not changed. So a response
        // that is lost needs no special care.
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: if self.is_leaving { LEAVE_EPOCH } else { self.epoch },
            subscribed_topic_names: Some(vec![self.topic.clone()]),
            ..Default::default()
        };
        Some(Request::Heartbeat(coordinator, request))
    }

    pub fn handle_coordinator(
        &mut self,
        found: Result<i32, ClientError>,
        now: Duration,
    ) -> Result<(), ClientError> {
        self.is_in_flight = false;
        self.coordinator = found.as_ref().ok().copied();
        found.map(drop).or_else(|error| self.recover(error, now))
    }

    pub fn handle_heartbeat(
        &mut self,
        response: Result<ShareGroupHeartbeatResponse, ClientError>,
        now: Duration,
    ) -> Result<(), ClientError> {
        self.is_in_flight = false;
        let checked =
            response.and_then(|it| check(it.error_code, it.error_message.as_ref()).map(|()| it));
        let response = match checked {
            Ok(response) => response,
            Err(error) => return self.recover(error, now),
        };
        self.epoch = response.member_epoch;
        if self.is_leaving {
            // The response can be to a heartbeat from before it began to leave.
            self.is_known = self.epoch > JOIN_EPOCH;
            return Ok(());
        }
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            self.target.set(topics.map(|topic| (topic.topic_id, topic.partitions)).collect());
        }
        let pause = self.target.next_pause(response.heartbeat_interval_ms);
        self.next_request = now.saturating_add(pause);
        Ok(())
    }

    fn recover(&mut self, error: ClientError, now: Duration) -> Result<(), ClientError> {
        self.next_request = now + BACKOFF;
        match error.code() {
            code if error.may_pass() || code == Some(ErrorCode::RequestTimedOut) => {
                self.coordinator.take_if(|_| code != Some(ErrorCode::CoordinatorLoadInProgress));
            }
            Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) if !self.is_leaving => {
                self.epoch = JOIN_EPOCH;
                self.target.clear();
            }
            // The group can be deleted while a member is away for longer than its session.
            Some(ErrorCode::GroupIdNotFound) if self.epoch > JOIN_EPOCH && !self.is_leaving => {
                self.epoch = JOIN_EPOCH;
                self.target.clear();
            }
            _ => {
                self.is_known = false;
                return self.is_leaving.ok_or(error);
            }
        }
        Ok(())
    }
}
