//! Consumer groups in their shard: their own commands, and those of classic members. `[P]`
//!
//! The rules are in [`ottla_groups::consumer`].

use std::sync::Arc;

use ottla_groups::consumer::{
    ClassicIdentity, ClassicJoin, ClassicJoined, ConsumerGroup, Heartbeat, HeartbeatAnswer,
};
use ottla_groups::{Client, Context, Outcome};
use ottla_metadata::replicated::{Now, Ticket};
use ottla_protocol::messages::consumer_group_describe_response::DescribedGroup;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::uuid_text;

use super::classic::{refuse_join, refuse_sync};
use super::command::{self, Identity, Join, Joined, Leaver, Sync, Synced, kind_commands};
use super::{Access, GroupMachine, Out};

/// A larger description is not built. Common clients reject responses above 100 MB.
const MAX_DESCRIPTION_BYTES: usize = 96 << 20;

/// ConsumerGroupHeartbeat.
#[derive(Clone, Debug)]
pub struct ConsumerHeartbeat {
    /// The group.
    pub group: Arc<str>,
    /// The request.
    pub heartbeat: Heartbeat,
}

/// ConsumerGroupDescribe, one group.
#[derive(Clone, Debug)]
pub struct DescribeConsumerGroup {
    /// The group.
    pub group: Arc<str>,
}

kind_commands! {
    for Consumer;

    ConsumerHeartbeat => HeartbeatAnswer,
    DescribeConsumerGroup => DescribedGroup,
}

impl GroupMachine {
    pub(super) fn consumer_command(&mut self, now: Now, ticket: Ticket, command: Command) -> Out {
        let access = match &command {
            Command::ConsumerHeartbeat(it) if it.heartbeat.is_join() => Access::Create,
            Command::ConsumerHeartbeat(it) if !it.heartbeat.is_leave() => Access::Existing,
            // For a member that leaves, Kafka words the error for a missing group as for a read.
            _ => Access::Read,
        };
        let decide =
            |group: &mut ConsumerGroup, context: &Context<'_>, out: &mut Outcome| match &command {
                Command::ConsumerHeartbeat(it) => {
                    group.heartbeat(context, &it.heartbeat, out).map(ConsumerHeartbeat::respond)
                }
                Command::DescribeConsumerGroup(_)
                    if group.description_size() > MAX_DESCRIPTION_BYTES =>
                {
                    let text = "The description of the group would be too large.";
                    Err(ApiError::new(ErrorCode::InvalidRequest, text))
                }
                Command::DescribeConsumerGroup(_) => {
                    Ok(DescribeConsumerGroup::respond(group.describe(context)))
                }
            };
        self.update(now, ticket, command.group(), access, &decide)
    }

    /// Lets a consumer group decide about a request of the classic protocol.
    fn classic_request(
        &mut self,
        now: Now,
        ticket: Ticket,
        id: &Arc<str>,
        decide: &dyn Fn(&mut ConsumerGroup, &Context<'_>, &mut Outcome) -> command::Answer,
    ) -> Out {
        self.update(now, ticket, id, Access::Existing, &|group, context, out| {
            Ok(decide(group, context, out))
        })
    }

    pub(super) fn join_consumer_group(&mut self, now: Now, ticket: Ticket, join: Join) -> Out {
        let is_new = join.member.is_empty();
        let request = ClassicJoin {
            member: if is_new { uuid_text(join.fresh_id).into() } else { join.member },
            is_new,
            member_id_required: join.member_id_required,
            instance_id: join.instance,
            client: Client { id: join.client_id, host: join.client_host },
            rebalance_timeout: join.rebalance_timeout,
            session_timeout: join.session_timeout,
            protocol_type: join.protocol_type,
            protocols: join.protocols,
        };
        self.classic_request(now, ticket, &join.group, &|group, context, out| match group
            .classic_join(context, &request, out)
        {
            Ok(joined) => join_answer(&request, joined),
            Err(error @ ErrorCode::MemberIdRequired) => {
                refuse_join(ticket, &request.member, error).1
            }
            Err(error) => refuse_join(ticket, "", error).1,
        })
    }

    pub(super) fn sync_consumer_group(&mut self, now: Now, ticket: Ticket, sync: Sync) -> Out {
        let Sync { identity: who, protocol_type, protocol, .. } = sync;
        self.classic_request(now, ticket, &who.group, &|group, context, _| {
            let (of_type, name) = (protocol_type.as_deref(), protocol.as_deref());
            let synced = group.classic_sync(context, sender(&who), of_type, name);
            synced.map_or_else(refuse_sync, |assignment| {
                let (protocol_type, protocol) = (protocol_type.clone(), protocol.clone());
                let synced = Synced { error: ErrorCode::None, protocol_type, protocol, assignment };
                command::Answer::Sync(synced)
            })
        })
    }

    pub(super) fn heartbeat_consumer_group(
        &mut self,
        now: Now,
        ticket: Ticket,
        who: &Identity,
    ) -> Out {
        self.classic_request(now, ticket, &who.group, &|group, context, out| {
            command::Answer::Done(group.classic_heartbeat(context, sender(who), out))
        })
    }

    pub(super) fn leave_consumer_group(
        &mut self,
        now: Now,
        ticket: Ticket,
        id: &Arc<str>,
        leavers: &[Leaver],
    ) -> Out {
        let members: Vec<_> =
            leavers.iter().map(|it| (&*it.member, it.instance.as_deref())).collect();
        self.classic_request(now, ticket, id, &|group, context, out| {
            command::Answer::Left(group.classic_leave(context, &members, out))
        })
    }
}

fn sender(who: &Identity) -> ClassicIdentity<'_> {
    ClassicIdentity {
        member: &who.member,
        instance_id: who.instance.as_deref(),
        generation: who.generation,
    }
}

/// The coordinator assigns, so the answer names no leader and no members.
fn join_answer(join: &ClassicJoin, joined: ClassicJoined) -> command::Answer {
    command::Answer::Join(Joined {
        error: ErrorCode::None,
        member: join.member.clone(),
        generation: joined.generation,
        protocol_type: Some(join.protocol_type.clone()),
        protocol: Some(joined.protocol),
        leader: Arc::default(),
        skip_assignment: false,
        members: Vec::new(),
    })
}
