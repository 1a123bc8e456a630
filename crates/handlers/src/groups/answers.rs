//! What the handlers of group APIs share.

use std::sync::Arc;

use ottla_broker::events::Event;
use ottla_broker::members;
use ottla_broker::members::MemberRequest;
use ottla_coordinator::group::GroupMachine;
use ottla_coordinator::group::command::Identity;
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::replicated::TypedCommand;
use ottla_protocol::{ErrorCode, Str};

use crate::RequestContext;

/// The generation of a group that does not exist.
pub const NO_GROUP: i32 = -1;

impl RequestContext<'_> {
    /// Submits a command to the coordinator of a group, if that is this broker.
    pub async fn submit_to_group<C: TypedCommand<GroupMachine>>(
        &self,
        group: &Arc<str>,
        command: C,
    ) -> Result<C::Answer, ErrorCode> {
        let answer = self.broker.groups.submit(&self.image(), group, command).await;
        if let Err(error) = &answer {
            self.broker.members.note_error(self.connection, *error);
        }
        answer
    }

    /// Call it before a new member's first request is submitted.
    pub async fn prepare_join(&self, group: &Arc<str>, member: &str) {
        members::prepare_join(self.broker, self.connection, self.client_id, group, member).await;
    }

    /// Call it before a change that needs a group without members. Returns true if dev mode has
    /// removed members that had disconnected.
    pub async fn prepare_change(&self, group: &Arc<str>) -> bool {
        members::prepare_change(self.broker, group).await
    }

    /// Call it before a group is described.
    pub async fn prepare_describe(&self, group: &Arc<str>) {
        members::prepare_describe(self.broker, group).await;
    }

    /// Ties a member to this connection.
    pub fn note_member(&self, group: &str, member: &str, request: MemberRequest) {
        let is_first =
            self.broker.members.note(self.connection, self.client_id, group, member, request);
        self.emit(|| Event::MemberSeen { group, request, is_first });
    }
}

/// The member that sent the request; copied, so that the frame can be freed.
pub fn identity(group: &Str, member: &Str, instance: Option<&Str>, generation: i32) -> Identity {
    Identity {
        group: Arc::from(group),
        member: Arc::from(member),
        instance: instance.map(Arc::from),
        generation,
    }
}

/// The client's address, in the form that Kafka's tools show.
pub fn client_host(context: &RequestContext<'_>) -> Arc<str> {
    format!("/{}", context.connection.peer.ip().to_canonical()).into()
}

/// First version of OffsetCommit and OffsetFetch with topic ids.
const TOPIC_IDS_FROM: i16 = 10;

/// The topic in an OffsetCommit or OffsetFetch of this version; `None` for an unknown id.
pub fn topic_name(
    image: &ClusterImage,
    version: i16,
    name: &Str,
    id: uuid::Uuid,
) -> Option<Arc<str>> {
    if version < TOPIC_IDS_FROM {
        Some(Arc::from(name))
    } else {
        image.topic_by_id(id).map(|topic| topic.name.clone())
    }
}
