//! ConsumerGroupHeartbeat (68): a member joins a consumer group, reports its partitions and gets
//! new ones, or leaves (KIP-848).

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::authorizer::{Authorizer, Purpose};
use ottla_broker::members::MemberRequest;
use ottla_coordinator::group::command::AwaitJobs;
use ottla_coordinator::group::consumer::ConsumerHeartbeat;
use ottla_groups::Kind;
use ottla_groups::consumer::{Heartbeat, TopicFilter};
use ottla_protocol::apis::Api;
use ottla_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_protocol::{ApiError, ErrorCode, Str};
use ottla_security::Principal;
use ottla_security::acl::{Action, Operation, ResourceType};
use ottla_types::uuid_text;

use super::modern::{client, may_describe_topic};
use super::require_protocol;
use crate::RequestContext;

/// Answers a ConsumerGroupHeartbeat.
pub async fn handle(
    context: &RequestContext<'_>,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    beat(context, request).await.unwrap_or_else(|ApiError { code, message }| {
        let (error_code, error_message) = (code.code(), message.map(Str::from));
        ConsumerGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
    })
}

async fn beat(
    context: &RequestContext<'_>,
    request: ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, ApiError> {
    let change = match request.member_epoch {
        ..0 => Some(MemberRequest::Leave),
        0 => Some(MemberRequest::Join {
            session_timeout: None,
            rebalance_timeout: Duration::from_millis(
                request.rebalance_timeout_ms.try_into().unwrap_or_default(),
            ),
            is_waiting: false,
        }),
        _ => None,
    };
    let command = translate(context, request)?;
    let group = command.group.clone();
    let member = command.heartbeat.member.clone();
    if command.heartbeat.is_join() {
        context.prepare_join(&group, &member).await;
    }
    if let Some(request) = change {
        context.note_member(&group, &member, request);
    }
    let repetition = command.heartbeat.is_join().then(|| command.clone());
    let answer = context.submit_to_group(&group, command).await??;
    let response = match repetition.filter(|_| answer.is_provisional) {
        None => answer.response,
        // Or else the member would get its first assignment only after a heartbeat interval.
        Some(command) => {
            context.submit_to_group(&group, AwaitJobs(group.clone())).await?;
            context.submit_to_group(&group, command).await??.response
        }
    };
    if !matches!(change, Some(MemberRequest::Leave)) {
        context.note_member(
            &group,
            &member,
            MemberRequest::heartbeat(response.assignment.is_some()),
        );
    }
    Ok(response)
}

fn translate(
    context: &RequestContext<'_>,
    request: ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerHeartbeat, ApiError> {
    require_protocol(context, Kind::Consumer)?;
    let may_describe = |name: &Str| may_describe_topic(context, name);
    if !request.subscribed_topic_names.iter().flatten().all(may_describe) {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    }
    let mut heartbeat = Heartbeat::new(&request, context.api_version, client(context))?;
    if heartbeat.member.is_empty() && heartbeat.is_join() {
        heartbeat.member = uuid_text(context.broker.random.uuid()).into();
    }
    if let Some(authorizer) = context.broker.authorizer.get() {
        heartbeat.filter = Some(Arc::new(DescribableTopics {
            authorizer: authorizer.clone(),
            principal: context.connection.principal.clone(),
            address: context.connection.peer.ip(),
        }));
    }
    Ok(ConsumerHeartbeat { group: Arc::from(&request.group_id), heartbeat })
}

/// The rights of a member, for the job that matches its regular expression.
#[derive(Debug)]
struct DescribableTopics {
    authorizer: Arc<dyn Authorizer>,
    principal: Principal,
    address: IpAddr,
}

impl TopicFilter for DescribableTopics {
    fn allows(&self, name: &str) -> bool {
        let (operation, kind) = (Operation::Describe, ResourceType::Topic);
        let action =
            Action { principal: &self.principal, address: self.address, operation, kind, name };
        self.authorizer.allows(&action, Purpose::Filter(Api::ConsumerGroupHeartbeat))
    }
}
