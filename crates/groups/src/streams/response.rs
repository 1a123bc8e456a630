//! The response to a heartbeat: tasks, statuses, and the endpoints for interactive queries. `[P]`

use ottla_protocol::Str;
use ottla_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest as Request;
use ottla_protocol::messages::streams_group_heartbeat_response::{
    self as message, Endpoint, EndpointToPartitions, StreamsGroupHeartbeatResponse as Response,
    TaskIds, TopicPartition,
};

use super::StreamsGroup;
use super::configuration::Configuration;
use super::heartbeat::Heartbeat;
use super::member::Member;
use super::target::Sender;
use super::tasks::{Role, TaskList};
use super::topology::Topology;
use crate::member::millis;
use crate::{Context, Topics};

/// Texts quote what clients have sent, and must fit into a string of the protocol.
const MAX_TEXT_BYTES: usize = 8192;

/// Clients of older versions fail on a status that they do not know.
const MISSING_CLIENT_TAGS_FROM: i16 = 1;

/// A text for a response, cut off if it is very long.
pub fn bounded_text(mut text: String) -> Str {
    text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
    text.into()
}

/// Conditions that do not make a heartbeat fail, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Status {
    pub code: StatusCode,
    pub detail: Str,
}

impl Status {
    pub fn new(code: StatusCode, detail: String) -> Self {
        Self { code, detail: bounded_text(detail) }
    }
}

impl Heartbeat {
    pub fn lacks_source_topics(&self) -> bool {
        let code = StatusCode::MissingSourceTopics as i8;
        self.response.status.iter().flatten().any(|status| status.status_code == code)
    }

    /// Tells the member that it may not create these of the missing topics.
    pub fn note_unauthorized(&mut self, topics: &[&str]) {
        let code = StatusCode::MissingInternalTopics as i8;
        let statuses = self.response.status.iter_mut().flatten();
        for status in statuses.filter(|status| status.status_code == code) {
            let (detail, topics) = (&status.status_detail, topics.join(", "));
            let detail = format!("{detail}; Unauthorized to CREATE on topics {topics}.");
            status.status_detail = bounded_text(detail);
        }
    }
}

pub(super) fn left(request: &Request) -> Response {
    Response {
        member_id: request.member_id.clone(),
        member_epoch: request.member_epoch,
        status: Some(Vec::new()),
        ..Default::default()
    }
}

impl StreamsGroup {
    /// The response without statuses, for a member that the heartbeat has changed from `before`.
    pub(super) fn respond(
        &mut self,
        context: &Context<'_>,
        request: &Request,
        (before, sender): (&Member, Sender<'_>),
        topology: &Topology,
    ) -> Response {
        let (settings, member) = (&context.settings.streams, sender.member);
        let mut response = Response {
            member_id: request.member_id.clone(),
            member_epoch: member.current.epoch,
            heartbeat_interval_ms: millis(settings.membership.heartbeat_interval),
            task_offset_interval_ms: millis(settings.task_offset_interval),
            acceptable_recovery_lag: settings.acceptable_recovery_lag,
            ..Default::default()
        };
        if self.must_send_tasks(context, request, before, member) {
            let convert = |_, TaskList { subtopology_id, partitions, .. }| TaskIds {
                subtopology_id,
                partitions,
                ..Default::default()
            };
            [response.active_tasks, response.standby_tasks, response.warmup_tasks] =
                member.current.assigned.by_role(convert).map(Some);
        }
        let endpoint = &member.metadata.endpoint;
        let has_moved = *endpoint != before.metadata.endpoint
            || (endpoint.is_some() && member.current.assigned != before.current.assigned);
        let epoch = self.endpoint_epoch.wrapping_add(has_moved.into());
        if epoch != request.endpoint_information_epoch {
            let members = self.members_with(Some(sender));
            let endpoints = members.filter_map(|it| endpoint_of(it, topology, context.topics));
            response.partitions_by_user_endpoint = Some(endpoints.collect());
        }
        // As in Kafka, the join that creates a group does not count.
        if self.topology.is_some() {
            self.endpoint_epoch = epoch;
        }
        response.endpoint_information_epoch = self.endpoint_epoch;
        response
    }

    pub(super) fn statuses(
        &self,
        context: &Context<'_>,
        version: i16,
        member: &Member,
        delay: Option<Status>,
        configuration: &Configuration,
    ) -> Vec<message::Status> {
        let own = member.metadata.topology_epoch;
        let stale = self.topology.as_ref().filter(|topology| own < topology.epoch).map(|it| {
            let detail = format!(
                "The member's topology epoch {own} is behind the group's topology epoch {}.",
                it.epoch
            );
            Status::new(StatusCode::StaleTopology, detail)
        });
        let failure = self.creation.failure.as_ref().filter(|_| configuration.missing.is_some());
        let problem = configuration.problem.as_ref().map(|it| match failure {
            Some(text) => Status::new(it.code, format!("{}; Creation failed: {text}.", it.detail)),
            None => it.clone(),
        });
        let shutdown = self.shutdown_requested_by.as_ref().map(|id| {
            let detail = format!(
                "Streams group member {id} encountered a fatal error and requested a shutdown for \
                 the entire application."
            );
            Status::new(StatusCode::ShutdownApplication, detail)
        });
        let tags = context.settings.streams.rack_aware_assignment_tags.iter().map(String::as_str);
        let tags: Vec<_> = tags.filter(|tag| !member.metadata.tags.contains_key(*tag)).collect();
        let tags = (version >= MISSING_CLIENT_TAGS_FROM && !tags.is_empty()).then(|| {
            let detail = format!(
                "Missing required client tags for rack-aware standby assignment: [{}]. Configure \
                 them via 'client.tag.<tagKey>' in your Streams config.",
                tags.join(", ")
            );
            Status::new(StatusCode::MissingClientTags, detail)
        });
        let statuses = [stale, delay, problem, shutdown, tags].into_iter().flatten();
        let convert = |Status { code, detail }| message::Status {
            status_code: code as i8,
            status_detail: detail,
            ..Default::default()
        };
        statuses.map(convert).collect()
    }
}

fn endpoint_of(
    member: &Member,
    topology: &Topology,
    topics: &Topics,
) -> Option<EndpointToPartitions> {
    let (host, port) = member.metadata.endpoint.as_ref()?;
    let partitions = |roles: &[Role]| {
        let mut all = Vec::new();
        for list in member.current.assigned.lists(roles) {
            let part = topology.subtopologies.get(list.subtopology_id.as_str());
            for topic in part.iter().flat_map(|it| it.inputs()).filter_map(|it| topics.get(it)) {
                // The inputs of a subtopology can have different numbers of partitions.
                let existing = list.partitions.iter().take_while(|it| **it < topic.partitions);
                let partitions: Vec<i32> = existing.copied().collect();
                if !partitions.is_empty() {
                    let topic = Str::from(&topic.name);
                    all.push(TopicPartition { topic, partitions, ..Default::default() });
                }
            }
        }
        all
    };
    Some(EndpointToPartitions {
        user_endpoint: Endpoint { host: host.into(), port: *port, ..Default::default() },
        active_partitions: partitions(&[Role::Active]),
        standby_partitions: partitions(&[Role::Standby, Role::Warmup]),
        ..Default::default()
    })
}
