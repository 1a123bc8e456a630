//! A group as StreamsGroupDescribe shows it. `[P]`

use std::sync::Arc;

use ottla_protocol::Str;
use ottla_protocol::messages::streams_group_describe_response::{
    self as message, Assignment, DescribedGroup, Endpoint, KeyValue, Subtopology, TaskIds,
    TaskOffset, TopicInfo,
};
use ottla_types::Sort as _;

use super::configuration::Configuration;
use super::member::{Member, TaskOffsets};
use super::tasks::{TaskList, Tasks};
use super::topology::{InternalTopic, Topology};
use super::{StreamsGroup, assignor};
use crate::{Context, ModernGroup};

impl StreamsGroup {
    /// The topology, and the members in the order of their ids.
    pub fn describe(&mut self, context: &Context<'_>) -> DescribedGroup {
        let topology = self.topology.as_ref().map(|topology| {
            let configuration = self.configuration.get(topology, context.topics);
            describe_topology(topology, &configuration.unwrap_or_default())
        });
        // Java's client fails on a null topology, which only a damaged log would cause.
        let none = || message::Topology { subtopologies: Some(Vec::new()), ..Default::default() };
        let mut members: Vec<_> =
            self.members.values().map(|it| self.describe_member(it)).collect();
        members.order_by(|a, b| a.member_id.cmp(&b.member_id));
        DescribedGroup {
            group_id: Str::from(&self.id),
            group_state: Str::from_static(self.state_name()),
            group_epoch: self.metadata.epoch,
            assignment_epoch: self.target.epoch,
            topology: Some(topology.unwrap_or_else(none)),
            members,
            assignor_name: Some(Str::from_static(assignor::NAME)),
            ..Default::default()
        }
    }

    fn describe_member(&self, member: &Member) -> message::Member {
        let (metadata, report) = (&member.metadata, self.reports.get(&member.id));
        let target = self.target.get(&member.id);
        message::Member {
            member_id: Str::from(&member.id),
            member_epoch: member.current.epoch,
            instance_id: metadata.instance.as_ref().map(Str::from),
            rack_id: metadata.rack.as_ref().map(Str::from),
            client_id: Str::from(&metadata.client.id),
            client_host: Str::from(&metadata.client.host),
            topology_epoch: metadata.topology_epoch,
            process_id: Str::from(&metadata.process),
            user_endpoint: metadata.endpoint.as_ref().map(|(host, port)| Endpoint {
                host: host.into(),
                port: *port,
                ..Default::default()
            }),
            client_tags: metadata.tags.iter().map(|(key, value)| key_value(key, value)).collect(),
            task_offsets: describe_offsets(report.and_then(|it| it.offsets.as_ref())),
            task_end_offsets: describe_offsets(report.and_then(|it| it.end_offsets.as_ref())),
            assignment: describe_tasks(&member.current.assigned),
            target_assignment: target.map_or_default(|tasks| describe_tasks(tasks)),
            ..Default::default()
        }
    }
}

fn key_value(key: &Arc<str>, value: &Arc<str>) -> KeyValue {
    KeyValue { key: key.into(), value: value.into(), ..Default::default() }
}

fn describe_tasks(tasks: &Tasks) -> Assignment {
    let [active_tasks, standby_tasks, warmup_tasks] =
        tasks.by_role(|_, TaskList { subtopology_id, partitions, .. }| TaskIds {
            subtopology_id,
            partitions,
            ..Default::default()
        });
    Assignment { active_tasks, standby_tasks, warmup_tasks, ..Default::default() }
}

fn describe_offsets(offsets: Option<&TaskOffsets>) -> Vec<TaskOffset> {
    let offsets = offsets.into_iter().flat_map(|offsets| offsets.iter());
    // The offsets of a subtopology share one copy of its id.
    let mut id = Str::default();
    let described = offsets.map(|(task, offset)| {
        if id != *task.subtopology {
            id = Str::from(&task.subtopology);
        }
        let (subtopology_id, partition) = (id.clone(), task.partition);
        TaskOffset { subtopology_id, partition, offset: *offset, ..Default::default() }
    });
    described.collect()
}

/// Internal topics have their real numbers of partitions once the topology is ready.
fn describe_topology(topology: &Topology, configuration: &Configuration) -> message::Topology {
    let names = |names: &[Arc<str>]| {
        let mut names: Vec<Str> = names.iter().map(Str::from).collect();
        names.order();
        names
    };
    let topics = |topics: &[InternalTopic]| {
        let described = topics.iter().map(|topic| TopicInfo {
            name: Str::from(&topic.name),
            partitions: *configuration.partitions.get(&topic.name).unwrap_or(&topic.partitions),
            replication_factor: topic.replication_factor,
            topic_configs: topic.settings.iter().map(|(key, it)| key_value(key, it)).collect(),
            ..Default::default()
        });
        let mut described: Vec<_> = described.collect();
        described.order_by(|a, b| a.name.cmp(&b.name));
        described
    };
    let parts = topology.subtopologies.iter().map(|(id, part)| Subtopology {
        subtopology_id: id.into(),
        source_topics: names(&part.sources),
        repartition_sink_topics: names(&part.repartition_sinks),
        state_changelog_topics: topics(&part.changelogs),
        repartition_source_topics: topics(&part.repartition_sources),
        ..Default::default()
    });
    let mut parts: Vec<_> = parts.collect();
    parts.order_by(|a, b| a.subtopology_id.cmp(&b.subtopology_id));
    message::Topology { epoch: topology.epoch, subtopologies: Some(parts), ..Default::default() }
}
