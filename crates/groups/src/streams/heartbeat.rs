//! The decision about a heartbeat. `[P]`

use std::sync::Arc;

use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::streams_group_heartbeat_request::{
    StreamsGroupHeartbeatRequest as Request, TaskOffset,
};
use ottla_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse as Response;
use ottla_protocol::{ApiError, ErrorCode};

use super::StreamsGroup;
use super::configuration::{Configuration, ConfigurationCache};
use super::member::{Member, TaskOffsets};
use super::reconcile::{Target, reconcile};
use super::response::{self, Status, StatusCode};
use super::target::Sender;
use super::tasks::{Reported, TaskId, Tasks};
use super::topology::{self, Topology};
use super::validation::MAX_GROUP_OFFSETS;
use crate::member::{JOINING, invalid_request};
use crate::{Client, Context, Entry, Outcome, Quoted};

/// The result of a heartbeat.
#[derive(Clone, Debug, PartialEq)]
pub struct Heartbeat {
    /// What the member is told.
    pub response: Response,
    /// Internal topics to create in the member's name. See
    /// [`StreamsGroup::begin_topic_creation`].
    pub missing_topics: Option<Arc<[CreatableTopic]>>,
}

impl StreamsGroup {
    /// Decides about a request of this version that has passed [`validate`](super::validate).
    pub fn heartbeat(
        &mut self,
        context: &Context<'_>,
        client: &Client,
        version: i16,
        request: &Request,
        out: &mut Outcome,
    ) -> Result<Heartbeat, ApiError> {
        if request.member_epoch < 0 {
            // It counts even if the member has been removed since its fatal error.
            self.note_shutdown(request, out);
            self.leave(request, out)?;
            return Ok(Heartbeat { response: response::left(request), missing_topics: None });
        }
        let (before, known_as) = self.admit(context, request, out)?;
        let mut member =
            Member { metadata: before.metadata.updated(client, request), ..before.clone() };
        if member.metadata != before.metadata {
            self.check_size(&member, &known_as)?;
            out.records.push(member.metadata_record());
        }
        let (topology, configuration) = self.agree_on_topology(context, request, out)?;
        configuration.check(Reported::of(request))?;

        // The heartbeat is accepted. Only from here on may it change what is not replicated.
        let settings = &context.settings.streams;
        if self.members.is_empty() {
            self.shutdown_requested_by = None;
            if !settings.initial_rebalance_delay.is_zero() {
                let ends = context.now + settings.initial_rebalance_delay;
                self.initial_delay_ends.get_or_insert(ends);
            }
        }
        self.members.extend_session(context, &member.id, &member.metadata);
        self.note_shutdown(request, out);
        self.note_offsets(&member.id, request, &topology);

        let has_changed = match request.instance_id {
            Some(_) => member.metadata.differs_for_assignment(&before.metadata),
            None => member.metadata != before.metadata,
        };
        let is_left_out = self.target.has_left_out(&known_as, self.metadata.epoch);
        let epoch = self.group_epoch(context, &configuration, has_changed || is_left_out, out);
        let sender = Sender { member: &member, known_as: &known_as };
        let delay = self.assignment_delay(context, epoch).map(|reason| {
            let detail = format!("Assignment delayed due to the configured {reason}.");
            Status::new(StatusCode::AssignmentDelayed, detail)
        });
        let assignment = match delay {
            Some(_) => None,
            None => self.assign(context, (epoch, &configuration), Some(sender), out),
        };
        let (epoch, tasks) = match assignment {
            Some(new) => (new.epoch, new.targets.get(&member.id).cloned()),
            None => (self.target.epoch, self.target.get(&known_as).cloned()),
        };
        let none = Tasks::default();
        let target = Target { epoch, tasks: tasks.as_deref().unwrap_or(&none) };
        self.advance(context, &mut member, target, request, out);

        let sender = Sender { member: &member, known_as: &known_as };
        let mut response = self.respond(context, request, (&before, sender), &topology);
        response.status = Some(self.statuses(context, version, &member, delay, &configuration));
        Ok(Heartbeat { response, missing_topics: configuration.missing.clone() })
    }

    /// The group's topology, which its first member sets.
    fn agree_on_topology(
        &mut self,
        context: &Context<'_>,
        request: &Request,
        out: &mut Outcome,
    ) -> Result<(Arc<Topology>, Arc<Configuration>), ApiError> {
        let Some(topology) = self.topology.clone() else {
            let Some(record) = request.topology.as_ref().map(topology::to_record) else {
                let text = "The streams group has no topology. The member must rejoin.";
                return Err(ApiError::new(ErrorCode::FencedMemberEpoch, text));
            };
            let topology = Topology::from_record(&record);
            let configuration = ConfigurationCache::default().get(&topology, context.topics)?;
            out.records.push(Entry::StreamsTopology(Some(record)));
            return Ok((Arc::new(topology), configuration));
        };
        if let Some(sent) = request.topology.as_ref().filter(|sent| sent.epoch >= topology.epoch)
            && Topology::from_record(&topology::to_record(sent)) != *topology
        {
            return Err(invalid_request("Topology updates are not supported yet."));
        }
        let configuration = self.configuration.get(&topology, context.topics)?;
        Ok((topology, configuration))
    }

    /// The group epoch after this decision.
    fn group_epoch(
        &self,
        context: &Context<'_>,
        configuration: &Configuration,
        member_has_changed: bool,
        out: &mut Outcome,
    ) -> i32 {
        let settings = &context.settings.streams;
        let is_current = self.metadata.is_for(configuration, settings);
        if is_current && !member_has_changed {
            return self.metadata.epoch;
        }
        if let Some(problem) = configuration.problem.as_ref().filter(|_| !is_current) {
            let (group, detail) = (Quoted(&self.id), Quoted(&problem.detail));
            out.notices.push(format!("Streams group {group} is not ready: {detail}."));
        }
        let next = self.metadata.next(configuration, settings);
        out.records.push(next.record());
        next.epoch
    }

    fn advance(
        &mut self,
        context: &Context<'_>,
        member: &mut Member,
        target: Target<'_>,
        request: &Request,
        out: &mut Outcome,
    ) {
        if let Some(current) = reconcile(member, target, &self.holders, Reported::of(request)) {
            member.current = current;
            out.records.push(member.current_record());
            self.members.start_revocation(context, &member.id, &member.metadata, &member.current);
        }
    }

    fn note_shutdown(&mut self, request: &Request, out: &mut Outcome) {
        if request.shutdown_application && self.shutdown_requested_by.is_none() {
            self.shutdown_requested_by = Some(Arc::from(&request.member_id));
            let (id, group) = (Quoted(&request.member_id), Quoted(&self.id));
            out.notices.push(format!("Member {id} shuts down the streams application {group}."));
        }
    }

    fn note_offsets(&mut self, id: &Arc<str>, request: &Request, topology: &Topology) {
        let known = |offsets: &Vec<TaskOffset>| -> TaskOffsets {
            let offsets = offsets.iter().filter_map(|it| {
                let (id, _) = topology.subtopologies.get_key_value(it.subtopology_id.as_str())?;
                Some((TaskId::new(id, it.partition), it.offset))
            });
            Arc::new(offsets.collect())
        };
        if request.task_offsets.is_none() && request.task_end_offsets.is_none() {
            return;
        }
        let report = self.reports.entry(id.clone()).or_default();
        self.reported_offsets -= report.offset_count();
        report.offsets = request.task_offsets.as_ref().map(known).or_else(|| report.offsets.take());
        report.end_offsets =
            request.task_end_offsets.as_ref().map(known).or_else(|| report.end_offsets.take());
        if self.reported_offsets + report.offset_count() > MAX_GROUP_OFFSETS {
            (report.offsets, report.end_offsets) = (None, None);
        }
        self.reported_offsets += report.offset_count();
    }

    /// Whether the response must have the member's tasks.
    ///
    /// Kafka sends them only when they change. A member that has missed that response would never
    /// run its new tasks, so they are also sent to one that keeps disagreeing.
    pub(super) fn must_send_tasks(
        &mut self,
        context: &Context<'_>,
        request: &Request,
        before: &Member,
        member: &Member,
    ) -> bool {
        let assigned = &member.current.assigned;
        let since = self.reports.get(&member.id).and_then(|report| report.disagrees_since);
        let disagrees = match Reported::of(request) {
            Some(reported) => !reported.equals(assigned),
            None => since.is_some(),
        };
        let grace = context.settings.streams.membership.heartbeat_interval;
        let must_send = request.member_epoch == JOINING
            || request.member_epoch != before.current.epoch
            || *assigned != before.current.assigned
            || (disagrees && since.is_some_and(|since| since + grace <= context.now));
        let next = (disagrees && !must_send).then(|| since.unwrap_or(context.now));
        if next != since {
            self.reports.entry(member.id.clone()).or_default().disagrees_since = next;
        }
        must_send
    }
}
