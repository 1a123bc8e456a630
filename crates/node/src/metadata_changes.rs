//! Applies each change of the cluster metadata to the parts of a broker, in order.

use std::sync::Arc;

use ottla_broker::BrokerParts;
use ottla_config::{keys, overridden};
use ottla_diagnostics::Diagnostics;
use ottla_metadata::cluster::{ClusterDelta, ClusterImage, ConfigResource};
use ottla_network::Admissions;
use ottla_types::TopicPartition;
use tokio::runtime::Handle;
use tracing::warn;

use super::failure::Failure;
use super::follower::{Follower, apply_settings};
use super::ignored_metadata::IgnoredMetadata;
use super::storage::Platform;
use super::{StartError, directories, listeners, replication, unsupported};

pub fn follow(
    parts: &Arc<BrokerParts>,
    ready: Option<tokio::sync::oneshot::Receiver<()>>,
    platform: &Platform,
    admissions: &Arc<Admissions>,
    failure: &Failure,
    control: &Handle,
) -> Result<Follower, StartError> {
    let (following, runtime) = (parts.clone(), control.clone());
    let (admissions, failure) = (admissions.clone(), failure.clone());
    let (node, process) = (parts.node_id, parts.incarnation_id);
    let is_broker = parts.config.current().node().is_broker;
    let is_registered = move |image: &ClusterImage| {
        let registration = image.broker(node);
        !is_broker || registration.is_some_and(|broker| broker.incarnation_id == process)
    };
    let cordon = |parts: &BrokerParts| {
        parts.log_store.cordon(&parts.config.current().get(keys::CORDONED_LOG_DIRS));
    };
    cordon(parts);
    let mut ignored = IgnoredMetadata::default();
    let mut is_starting = true;
    let mut guard = unsupported::Guard::new(failure.clone(), &parts.config.current());
    let descriptors = platform.descriptors;
    let apply = move |delta: &ClusterDelta, image: &ClusterImage| {
        if image.broker(node).is_some() && !is_registered(image) {
            // This process would lead and acknowledge records in the name of the other one.
            return failure.report(format!("another process has registered with node.id={node}"));
        }
        if !guard.admits(delta, image) {
            return;
        }
        let _tasks_go_there = runtime.enter();
        if apply_settings(&following.config, following.node_id, delta, image) {
            admissions.set_limits(listeners::limits(&following.config.current(), descriptors));
            cordon(&following);
        }
        // A controller's first image can be empty. Later changes are made on purpose.
        if is_starting && !image.features.is_empty() {
            is_starting = false;
            for warning in overridden::warnings(&following.config.current()) {
                warn!("{warning}");
            }
        }
        following.quotas.apply(&following.config.current(), delta, image, &admissions);
        following.telemetry.apply(delta, image);
        if let Some(tls) = following.tls.get() {
            tls.follow(&following.config.current(), image.settings(&ConfigResource::broker(node)));
        }
        for warning in ignored.warnings(&following.config.current(), delta, image) {
            warn!("{warning}");
        }
        following.partitions.apply(delta, image);
        replication::apply(&following, delta, image);
        for change in &delta.changed_partitions {
            let name = TopicPartition::new(change.topic.clone(), change.partition);
            following.moves.resume(&following.partitions, &name);
        }
        let misplaced =
            directories::misplaced(delta, image, following.node_id, &following.log_store);
        if !misplaced.is_empty() {
            runtime.spawn(directories::assign(
                following.controller.clone(),
                following.node_id,
                misplaced,
            ));
        }
        following.groups.apply(image, &following.partitions);
        following.transactions.apply(image, &following.partitions);
        following.share_state.coordinator.apply(image, &following.partitions);
        delete_group_state(&following, delta, &runtime);
        Diagnostics::of(&following).change_topics(delta);
        following.image.send_replace(Arc::new(image.clone()));
    };
    let partitions = parts.partitions.clone();
    let next_retry = move |image| partitions.clone().next_retry(image);
    Follower::start(parts.controller.watch(), ready, is_registered, next_retry, Box::new(apply))
        .map_err(StartError::Thread)
}

/// Removes the offsets and the share state of deleted topics.
fn delete_group_state(parts: &BrokerParts, delta: &ClusterDelta, runtime: &Handle) {
    if !delta.deleted_topics.is_empty() {
        let ids = delta.deleted_topics.iter().map(|topic| topic.id).collect();
        let share_state = parts.share_state.coordinator.clone();
        runtime.spawn(async move { share_state.topics_deleted(ids).await });
        let deleted = delta.deleted_topics.iter();
        let deleted = deleted.map(|topic| (topic.name.clone(), topic.id)).collect();
        let groups = parts.groups.clone();
        runtime.spawn(async move { groups.topics_deleted(deleted).await });
    }
}
