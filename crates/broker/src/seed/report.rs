//! Reports the state of topics on this broker, for [`super::loaded`].

use std::sync::Arc;

use ottla_coordinator::group::command::{FetchOffsets, List};
use ottla_groups::Kind;
use ottla_metadata::cluster::ClusterImage;
use ottla_partition::Partition;
use ottla_types::{SortedMap, SortedSet};

use super::loaded::{ReplicaState, TopicReport};
use crate::BrokerParts;
use crate::reset::readers::Readers;
use crate::steps::StepResult;

/// Describes these topics as this broker sees them. With `with_groups`, a topic also counts as read
/// if a group with members has committed an offset in it.
pub(super) async fn report(
    parts: &BrokerParts,
    topics: Vec<String>,
    with_groups: bool,
) -> StepResult<Vec<(String, TopicReport)>> {
    let image = Arc::clone(&parts.image.borrow());
    let committed =
        if with_groups { topics_of_live_groups(parts, &image).await? } else { SortedSet::new() };
    let mut reports =
        SortedMap::from_iter(topics.into_iter().map(|it| (it, TopicReport::default())));
    let mut sent = Vec::new();
    for partition in parts.partitions.online() {
        let name = partition.name();
        if let Some(report) = reports.get_mut(&*name.topic) {
            report.replicas.push(replica(parts, &partition));
            sent.push((name.clone(), partition.figures().traffic.bytes_out));
        }
    }
    // A broker that does not allow resets does not track readers, so it cannot vouch for any topic.
    let Some(resets) = &parts.resets else { return Ok(Vec::new()) };
    let read = resets.read_topics.lock();
    for (name, bytes) in sent {
        let key = image.topic(&name.topic).map(|it| (it.id, name.partition));
        if bytes != key.and_then(|key| read.sent.get(&key).copied()).unwrap_or(0)
            && let Some(report) = reports.get_mut(&*name.topic)
        {
            report.readers = Readers::Consumers;
        }
    }
    for (name, report) in &mut reports {
        if let Some(readers) = image.topic(name).and_then(|topic| read.requested.get(&topic.id)) {
            report.readers = report.readers.max(*readers);
        }
        if committed.contains(&**name) {
            report.readers = report.readers.max(Readers::Consumers);
        }
    }
    Ok(reports.into_iter().collect())
}

fn replica(parts: &BrokerParts, partition: &Partition) -> ReplicaState {
    let figures = partition.figures();
    let offsets = figures.offsets;
    let is_compacted = partition.in_log(|log| log.marks().cleaned_to()) > Some(offsets.log_start);
    // Only the leader is checked, because a follower learns the high watermark later.
    let is_readable = !figures.is_leader || offsets.last_stable == offsets.log_end;
    // Segments whose records are all deleted are removed in the background, which changes no topic.
    let (bytes, segments) = partition.in_log(|log| {
        let ends = log.segments().skip(1).map(|it| it.base()).chain([offsets.log_end]);
        let live = log.segments().zip(ends).filter(|(_, end)| *end > offsets.log_start);
        live.fold((0, 0), |(bytes, count), (segment, _)| (bytes + segment.size(), count + 1))
    });
    ReplicaState {
        partition: figures.name.partition,
        node: parts.node_id.0,
        offsets: offsets.log_start.0..offsets.log_end.0,
        bytes,
        segments,
        is_intact: figures.is_online && !figures.is_damaged && !is_compacted && is_readable,
    }
}

/// Returns the topics in which groups with members have committed offsets. A reset that keeps
/// topics does not delete those offsets.
async fn topics_of_live_groups(
    parts: &BrokerParts,
    image: &ClusterImage,
) -> StepResult<SortedSet<Arc<str>>> {
    let mut topics = SortedSet::new();
    let listed = parts.groups.submit_to_all(image, || List).await?.into_iter().flatten();
    for listing in listed.filter(|it| it.members > 0 && it.kind != Kind::Share) {
        let fetch = FetchOffsets { group: listing.group.clone(), partitions: None };
        let commits = parts.groups.submit(image, &listing.group, fetch).await??;
        topics.extend(commits.into_iter().map(|it| it.topic));
    }
    Ok(topics)
}
