//! The checks of a heartbeat that need no group, and the limits of a topology. `[P]`

use indexmap::IndexSet;
use ottla_protocol::messages::streams_group_heartbeat_request::{
    StreamsGroupHeartbeatRequest, Subtopology, Topology,
};
use ottla_protocol::{ApiError, ErrorCode, Str};

use crate::member::{AWAY, JOINING, check_ids, invalid_request};

pub(super) const MAX_SUBTOPOLOGIES: usize = 2000;
/// Of topics, their settings, copartition groups and their elements together.
const MAX_TOPOLOGY_ENTRIES: usize = 50_000;
/// Its record must fit into a batch of `__consumer_offsets`.
const MAX_TOPOLOGY_BYTES: usize = 1_000_000;
/// Each task repeats it.
const MAX_SUBTOPOLOGY_ID_BYTES: usize = 255;
/// Of active tasks. With short subtopology ids, the record of a member that has all of them fits
/// into a batch.
pub(super) const MAX_TASKS: usize = 100_000;
const MAX_CLIENT_TAGS: usize = 100;
const MAX_CLIENT_TAG_BYTES: usize = 1024;
/// Of the task offsets that a group keeps. They are only hints, so further ones are ignored.
pub(super) const MAX_GROUP_OFFSETS: usize = 1_000_000;

pub(super) fn invalid_topology(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::StreamsInvalidTopology, text)
}

fn require(condition: bool, text: &str) -> Result<(), ApiError> {
    if condition { Ok(()) } else { Err(invalid_request(text)) }
}

/// Checks a heartbeat before it is sent to its group, with Kafka's errors in Kafka's order.
pub fn validate(request: &StreamsGroupHeartbeatRequest) -> Result<(), ApiError> {
    let mut parts = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    require(
        parts.all(|part| part.source_topic_regex.is_empty()),
        "Regular expressions for source topics are not supported yet.",
    )?;
    let (member, group) = (Some(&request.member_id), Some(&request.group_id));
    check_ids([member, group, request.instance_id.as_ref(), request.rack_id.as_ref()])?;
    match request.member_epoch {
        JOINING => validate_join(request)?,
        AWAY => require(request.instance_id.is_some(), "InstanceId can't be null.")?,
        epoch if epoch < AWAY => {
            let text = format!("MemberEpoch is {epoch}, but must be greater than or equal to -2.");
            return Err(invalid_request(text));
        }
        _ => {}
    }
    let lists = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    require(
        lists.iter().all(|list| list.is_some() == request.active_tasks.is_some()),
        "If one task-type is non-null, all must be non-null.",
    )?;
    require(
        request.member_epoch == JOINING || request.topology.is_none(),
        "Topology can only be provided when (re-)joining.",
    )?;
    validate_tags_and_offsets(request)
}

fn validate_join(request: &StreamsGroupHeartbeatRequest) -> Result<(), ApiError> {
    require(
        request.rebalance_timeout_ms != -1,
        "RebalanceTimeoutMs must be provided in first request.",
    )?;
    for (tasks, text) in [
        (&request.active_tasks, "ActiveTasks must be empty when (re-)joining."),
        (&request.standby_tasks, "StandbyTasks must be empty when (re-)joining."),
        (&request.warmup_tasks, "WarmupTasks must be empty when (re-)joining."),
    ] {
        require(tasks.as_ref().is_some_and(Vec::is_empty), text)?;
    }
    match &request.topology {
        Some(topology) => validate_topology(topology),
        None => Err(invalid_request("Topology must be non-null when (re-)joining.")),
    }
}

fn validate_tags_and_offsets(request: &StreamsGroupHeartbeatRequest) -> Result<(), ApiError> {
    let tags = request.client_tags.as_deref().unwrap_or_default();
    if tags.len() > MAX_CLIENT_TAGS {
        return Err(invalid_request(format!("There are more than {MAX_CLIENT_TAGS} client tags.")));
    }
    if tags.iter().any(|tag| tag.key.len() + tag.value.len() > MAX_CLIENT_TAG_BYTES) {
        let text = format!("A client tag has more than {MAX_CLIENT_TAG_BYTES} bytes.");
        return Err(invalid_request(text));
    }
    if let Some(key) = repeated(tags.iter().map(|tag| &tag.key)) {
        return Err(invalid_request(format!("Client tag {key} is given twice.")));
    }
    for offsets in [&request.task_offsets, &request.task_end_offsets].into_iter().flatten() {
        if offsets.len() > MAX_TASKS {
            return Err(invalid_request(format!("There are more than {MAX_TASKS} task offsets.")));
        }
        let mut seen = IndexSet::new();
        if let Some(it) = offsets.iter().find(|it| !seen.insert((&it.subtopology_id, it.partition)))
        {
            return Err(invalid_request(format!(
                "Task offsets contain a duplicate entry for subtopology {} and partition {}.",
                it.subtopology_id, it.partition
            )));
        }
    }
    Ok(())
}

/// Refuses what is too large, and what Kafka could not load or configure.
fn validate_topology(topology: &Topology) -> Result<(), ApiError> {
    let parts = &topology.subtopologies;
    let mut changelogs = parts.iter().flat_map(|part| &part.state_changelog_topics);
    if let Some(topic) = changelogs.find(|topic| topic.partitions != 0) {
        return Err(invalid_topology(format!(
            "Changelog topic {} must have an undefined partition count, but it is set to {}.",
            topic.name, topic.partitions
        )));
    }
    if topology.epoch < 0 {
        let text = "Topology epoch must be non-negative.";
        return Err(ApiError::new(ErrorCode::StreamsInvalidTopologyEpoch, text));
    }
    if parts.len() > MAX_SUBTOPOLOGIES {
        let text = format!("The topology has more than {MAX_SUBTOPOLOGIES} subtopologies.");
        return Err(invalid_topology(text));
    }
    if parts.iter().map(count_entries).sum::<usize>() > MAX_TOPOLOGY_ENTRIES {
        return Err(invalid_topology(format!(
            "The topology has more than {MAX_TOPOLOGY_ENTRIES} topics, settings and copartition \
             entries."
        )));
    }
    if parts.iter().map(count_bytes).sum::<usize>() > MAX_TOPOLOGY_BYTES {
        let text = format!("The topology has more than {MAX_TOPOLOGY_BYTES} bytes.");
        return Err(invalid_topology(text));
    }
    if let Some(id) = repeated(parts.iter().map(|part| &part.subtopology_id)) {
        return Err(invalid_topology(format!("Subtopology {id} is given twice.")));
    }
    parts.iter().try_for_each(validate_subtopology)
}

fn count_entries(part: &Subtopology) -> usize {
    let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
    let groups = part.copartition_groups.iter().map(|it| {
        1 + it.source_topics.len()
            + it.source_topic_regex.len()
            + it.repartition_source_topics.len()
    });
    part.source_topics.len()
        + part.repartition_sink_topics.len()
        + internal.map(|topic| 1 + topic.topic_configs.len()).chain(groups).sum::<usize>()
}

/// At least the size in the record.
fn count_bytes(part: &Subtopology) -> usize {
    let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
    let settings = internal.clone().flat_map(|topic| &topic.topic_configs);
    let texts = settings.flat_map(|it| [&it.key, &it.value]).chain(internal.map(|it| &it.name));
    let texts = texts.chain(&part.source_topics).chain(&part.repartition_sink_topics);
    let texts = texts.chain([&part.subtopology_id]).map(|text| text.as_bytes().len());
    texts.sum::<usize>() + 12 * (1 + count_entries(part))
}

fn validate_subtopology(part: &Subtopology) -> Result<(), ApiError> {
    let refuse = |what: String| {
        Err(invalid_topology(format!("Subtopology {} has {what}.", part.subtopology_id)))
    };
    if part.subtopology_id.len() > MAX_SUBTOPOLOGY_ID_BYTES {
        let text = format!("A subtopology id has more than {MAX_SUBTOPOLOGY_ID_BYTES} bytes.");
        return Err(invalid_topology(text));
    }
    for topics in [&part.repartition_source_topics, &part.state_changelog_topics] {
        if let Some(name) = repeated(topics.iter().map(|topic| &topic.name)) {
            return refuse(format!("topic {name} twice"));
        }
        for topic in topics {
            if topic.partitions < 0 {
                return refuse(format!("a negative partition count for topic {}", topic.name));
            }
            if let Some(key) = repeated(topic.topic_configs.iter().map(|it| &it.key)) {
                return refuse(format!("setting {key} twice for topic {}", topic.name));
            }
        }
    }
    let are_below = |indexes: &[i16], len: usize| {
        indexes.iter().all(|index| usize::try_from(*index).is_ok_and(|index| index < len))
    };
    for group in &part.copartition_groups {
        if !are_below(&group.source_topics, part.source_topics.len())
            || !are_below(&group.repartition_source_topics, part.repartition_source_topics.len())
        {
            return refuse("a copartition group with an index that no topic has".to_owned());
        }
    }
    Ok(())
}

fn repeated<'a>(mut names: impl Iterator<Item = &'a Str>) -> Option<&'a Str> {
    let mut seen = IndexSet::new();
    names.find(|name| !seen.insert(name.as_bytes()))
}
