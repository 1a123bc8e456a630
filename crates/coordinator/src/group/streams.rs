//! The commands of streams groups, whose rules are in `ottla_groups::streams`. `[P]`

use std::sync::Arc;

use ottla_groups::streams::{CreationError, Heartbeat, StreamsGroup};
use ottla_groups::{Client, Context, Outcome};
use ottla_metadata::replicated::{Now, Ticket};
use ottla_protocol::messages::streams_group_describe_response::DescribedGroup;
use ottla_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;

use super::command::kind_commands;
use super::{Access, GroupMachine, Out};

/// A StreamsGroupHeartbeat that has passed [`ottla_groups::streams::validate`].
#[derive(Clone, Debug)]
pub struct StreamsHeartbeat {
    pub group: Arc<str>,
    pub client: Client,
    pub version: i16,
    pub request: StreamsGroupHeartbeatRequest,
}

#[derive(Clone, Debug)]
pub struct DescribeStreamsGroup {
    pub group: Arc<str>,
}

/// Asks whether the sender shall create the missing internal topics now.
#[derive(Clone, Debug)]
pub struct BeginTopicCreation {
    pub group: Arc<str>,
}

/// Reports the result of an attempt that [`BeginTopicCreation`] has allowed.
#[derive(Clone, Debug)]
pub struct EndTopicCreation {
    pub group: Arc<str>,
    pub errors: Vec<CreationError>,
}

kind_commands! { for Streams;
    StreamsHeartbeat => Heartbeat,
    DescribeStreamsGroup => DescribedGroup,
    BeginTopicCreation => bool,
    EndTopicCreation => (),
}

impl GroupMachine {
    pub(super) fn streams_command(&mut self, now: Now, ticket: Ticket, command: Command) -> Out {
        let access = match &command {
            Command::StreamsHeartbeat(it) if it.request.member_epoch == 0 => Access::Create,
            Command::StreamsHeartbeat(it) if it.request.member_epoch > 0 => Access::Existing,
            _ => Access::Read,
        };
        let decide = |group: &mut StreamsGroup, context: &Context<'_>, out: &mut Outcome| {
            Ok(match &command {
                Command::StreamsHeartbeat(it) => {
                    let beat =
                        group.heartbeat(context, &it.client, it.version, &it.request, out)?;
                    StreamsHeartbeat::respond(beat)
                }
                Command::DescribeStreamsGroup(_) => {
                    DescribeStreamsGroup::respond(group.describe(context))
                }
                Command::BeginTopicCreation(_) => {
                    BeginTopicCreation::respond(group.begin_topic_creation(context))
                }
                Command::EndTopicCreation(it) => {
                    group.end_topic_creation(context, &it.errors);
                    EndTopicCreation::respond(())
                }
            })
        };
        self.update(now, ticket, command.group(), access, &decide)
    }
}
