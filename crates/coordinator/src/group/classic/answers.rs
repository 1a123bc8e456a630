//! The answers of a classic group, and its record in the log. `[P]`

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_metadata::replicated::{Now, Ticket};
use ottla_protocol::messages::group_metadata_value::{GroupMetadataValue, MemberMetadata};
use ottla_protocol::{ErrorCode, Str};

use super::ClassicGroup;
use super::member::Member;
use crate::group::command::{Answer, Joined, JoinedMember, Synced};
use crate::group::records::GroupRecord;

impl ClassicGroup {
    /// The answer to a member that has joined this generation.
    pub fn joined(&self, id: &Arc<str>, lists_members: bool, skip_assignment: bool) -> Answer {
        let protocol = self.protocol.clone().unwrap_or_default();
        let members = self.members.values().filter(|_| lists_members).map(|member| JoinedMember {
            member: member.id.clone(),
            instance: member.instance_id.clone(),
            metadata: member.metadata(&protocol),
        });
        Answer::Join(Joined {
            error: ErrorCode::None,
            member: id.clone(),
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            skip_assignment,
            members: members.collect(),
        })
    }

    /// The answer to a member that gets its assignment.
    pub fn synced(&self, assignment: Bytes) -> Answer {
        Answer::Sync(Synced {
            error: ErrorCode::None,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment,
        })
    }

    /// The record of the group's present state.
    pub fn record(&self) -> GroupRecord {
        let protocol = self.protocol.clone().unwrap_or_default();
        let millis = |duration: Duration| i32::try_from(duration.as_millis()).unwrap_or(i32::MAX);
        let members = self.members.values().map(|member| MemberMetadata {
            member_id: Str::from(&member.id),
            group_instance_id: member.instance_id.as_ref().map(Str::from),
            client_id: Str::from(&member.client_id),
            client_host: Str::from(&member.client_host),
            rebalance_timeout: millis(member.rebalance_timeout),
            session_timeout: millis(member.session_timeout),
            subscription: member.metadata(&protocol),
            assignment: member.assignment.clone(),
            ..MemberMetadata::default()
        });
        let value = GroupMetadataValue {
            protocol_type: self.protocol_type.as_ref().map_or_default(Str::from),
            generation: self.generation,
            protocol: self.protocol.as_ref().map(Str::from),
            leader: self.leader.as_ref().map(Str::from),
            current_state_timestamp: self.state_since.0,
            members: members.collect(),
            ..GroupMetadataValue::default()
        };
        GroupRecord::Group { group: self.id.clone(), value: Some(value) }
    }

    pub fn tombstone(&self) -> GroupRecord {
        GroupRecord::Group { group: self.id.clone(), value: None }
    }
}

/// A member from its record, with a new session.
pub fn load_member(member: &MemberMetadata, protocol: Option<&Arc<str>>, now: Now) -> Member {
    let millis = |millis: i32| Duration::from_millis(u64::try_from(millis).unwrap_or_default());
    let session_timeout = millis(member.session_timeout);
    // Version 0 has no rebalance timeout; the session timeout is used instead.
    let rebalance_timeout = if member.rebalance_timeout < 0 {
        session_timeout
    } else {
        millis(member.rebalance_timeout)
    };
    Member {
        id: Arc::from(&member.member_id),
        instance_id: member.group_instance_id.as_ref().map(Arc::from),
        client_id: Arc::from(&member.client_id),
        client_host: Arc::from(&member.client_host),
        rebalance_timeout,
        session_timeout,
        protocols: protocol
            .map(|name| (name.clone(), member.subscription.clone()))
            .into_iter()
            .collect(),
        assignment: member.assignment.clone(),
        joining: None,
        syncing: None,
        is_new: false,
        deadline: now.monotonic + session_timeout,
    }
}

/// The answer to a JoinGroup that fails.
pub fn refuse_join(ticket: Ticket, member: &str, error: ErrorCode) -> (Ticket, Answer) {
    let answer = Joined {
        error,
        member: Arc::from(member),
        generation: -1,
        protocol_type: None,
        protocol: None,
        leader: Arc::from(""),
        skip_assignment: false,
        members: Vec::new(),
    };
    (ticket, Answer::Join(answer))
}

/// The answer to a SyncGroup that fails.
pub fn refuse_sync(error: ErrorCode) -> Answer {
    Answer::Sync(Synced { error, protocol_type: None, protocol: None, assignment: Bytes::new() })
}
