//! The commands of share groups. Their rules are in [`ottla_groups::share`]. `[P]`

use std::sync::Arc;

use ottla_groups::share::{Heartbeat, ShareGroup, StateChange, StateChanged};
use ottla_groups::{Client, Context, Outcome};
use ottla_metadata::replicated::{Now, Ticket};
use ottla_protocol::messages::share_group_describe_response::DescribedGroup;
use ottla_protocol::messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use ottla_types::{Offset, TopicId};

use super::command::kind_commands;
use super::{Access, GroupMachine, Out};

/// ShareGroupHeartbeat.
#[derive(Clone, Debug)]
pub struct ShareHeartbeat {
    pub group: Arc<str>,
    pub client: Client,
    pub heartbeat: Heartbeat,
}

/// One group of a ShareGroupDescribe.
#[derive(Clone, Debug)]
pub struct DescribeShareGroup {
    pub group: Arc<str>,
}

/// Lists the partitions that have state.
#[derive(Clone, Debug)]
pub struct ListSharePartitions {
    pub group: Arc<str>,
}

/// Begins to set start offsets. Creates the group if it is missing.
#[derive(Clone, Debug)]
pub struct AlterShareOffsets {
    pub group: Arc<str>,
    pub offsets: Vec<(TopicId, i32, Offset)>,
}

/// Begins to delete the state of these topics, or of all.
#[derive(Clone, Debug)]
pub struct DeleteShareOffsets {
    pub group: Arc<str>,
    pub topics: Option<Vec<TopicId>>,
}

/// Ends the [`StateChange`] that another command has returned.
#[derive(Clone, Debug)]
pub struct ShareStateChanged {
    pub group: Arc<str>,
    pub changed: StateChanged,
}

kind_commands! {
    for Share;
    ShareHeartbeat => (ShareGroupHeartbeatResponse, Option<StateChange>),
    DescribeShareGroup => DescribedGroup,
    ListSharePartitions => Vec<(TopicId, Vec<i32>)>,
    AlterShareOffsets => StateChange,
    DeleteShareOffsets => StateChange,
    ShareStateChanged => (),
}

impl GroupMachine {
    pub(super) fn share_command(&mut self, now: Now, ticket: Ticket, command: Command) -> Out {
        let access = match &command {
            Command::ShareHeartbeat(it) if it.heartbeat.joins() => Access::Create,
            Command::ShareHeartbeat(it) if it.heartbeat.leaves() => Access::Read,
            Command::AlterShareOffsets(_) => Access::Create,
            Command::ShareHeartbeat(_) | Command::ShareStateChanged(_) => Access::Existing,
            Command::DescribeShareGroup(_)
            | Command::ListSharePartitions(_)
            | Command::DeleteShareOffsets(_) => Access::Read,
        };
        let decide =
            |group: &mut ShareGroup, context: &Context<'_>, out: &mut Outcome| match &command {
                Command::ShareHeartbeat(it) => group
                    .heartbeat(context, &it.client, &it.heartbeat, out)
                    .map(ShareHeartbeat::respond),
                Command::DescribeShareGroup(_) => {
                    Ok(DescribeShareGroup::respond(group.describe(context)))
                }
                Command::ListSharePartitions(_) => {
                    Ok(ListSharePartitions::respond(group.initialized_partitions()))
                }
                Command::AlterShareOffsets(it) => {
                    group.alter_offsets(context, &it.offsets, out).map(AlterShareOffsets::respond)
                }
                Command::DeleteShareOffsets(it) => group
                    .delete_offsets(context, it.topics.as_deref(), out)
                    .map(DeleteShareOffsets::respond),
                Command::ShareStateChanged(it) => {
                    group.state_changed(context, &it.changed, out);
                    Ok(ShareStateChanged::respond(()))
                }
            };
        self.update(now, ticket, command.group(), access, &decide)
    }
}
