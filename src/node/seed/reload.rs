//! The checks before `--reseed` may replace a cluster's data with a changed folder: a rehearsal of
//! the whole load, and a vote of all brokers.
//!
//! Nothing here deletes data. If the checks pass, this module sets the mark of a load. Startup then
//! continues as it does after a load that was killed.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::BrokerParts;
use ottla_broker::seed::SeedWriter;
use ottla_broker::steps::{StepError, StepResult};
use ottla_config::keys;
use ottla_config::seed::VOTED_SCHEMA_IDS_PREFIX;
use ottla_config::topic::log_config;
use ottla_config::topics_at_start::TopicAtStart;
use ottla_formats::folder::{Chunk, Folder};
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::controller::seed::{stored_setting, vote_setting};
use ottla_metadata::controller::{CreateTopic, RehearseSeed};
use ottla_node::topics_at_start::{until_decided, wait_for_brokers};
use ottla_registry::HighestIds;
use ottla_system::sys::clock::within;
use tracing::info;

use super::decisions::{LocalSeed, VoteState, vote_state};
use super::start::LOGGER;
use super::{fill, marks, metadata, on_thread, schema_ids};

/// The other brokers are asked again after this time, or as soon as the votes change.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long to wait for the other brokers. A broker that is still starting does not respond.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// The value that a broker stores in place of a digest to withdraw its vote.
const WITHDRAWN: &str = "withdrawn";

/// Whether the changed folder replaces the cluster's data.
pub enum Decision {
    /// The load has begun, here or on another broker.
    Replace,
    /// The cluster keeps its data, for this reason.
    Keep(String),
}

/// Checks the folder and holds the vote. `topics` are all topics that the load would create. An
/// error, such as a mistake in the folder, stops the startup and keeps the data.
pub async fn decide(
    parts: &BrokerParts,
    folder: &Arc<Folder>,
    topics: &[TopicAtStart],
    local: LocalSeed<'_>,
) -> Result<Decision, String> {
    // A broker that rejoins a running cluster must not be delayed, whatever its folder contains.
    if let Err(StepError::Failed(reason)) = all_hold_clients(parts).await {
        return Ok(Decision::Keep(reason));
    }
    if !parts.config.current().get(keys::DELETE_TOPIC_ENABLE) {
        return Err("--reseed must delete topics, but delete.topic.enable is false".into());
    }
    info!(target: LOGGER, "The seed folder has changed. Checking it before replacing the data");
    let keeps_data =
        |reason: String| format!("{}. The cluster keeps its data", reason.trim_end_matches('.'));
    rehearse(parts, folder, topics).await.map_err(keeps_data)?;
    let ids = schema_ids::in_local_replica(parts).await.map_err(keeps_data)?;
    folder.subjects.registry.check_room_above(&ids).map_err(keeps_data)?;
    cast_vote(parts, local, local.digest, &ids).await?;
    let Some(obstacle) = wait_for_votes(parts, local).await else { return Ok(Decision::Replace) };
    // Another broker can still begin the load until the withdrawal is in the metadata log.
    cast_vote(parts, local, WITHDRAWN, &ids).await?;
    Ok(match vote_state(&parts.controller.image(), local) {
        VoteState::LoadStarted => Decision::Replace,
        _ => Decision::Keep(obstacle),
    })
}

async fn all_hold_clients(parts: &BrokerParts) -> StepResult {
    let asked = within(POLL_TIMEOUT, async { SeedWriter::new(parts).await.begin().await }).await;
    match asked.unwrap_or(Err(StepError::Retry)) {
        Err(StepError::Failed(_)) => Err(StepError::Failed("another broker serves clients".into())),
        result => result,
    }
}

/// Runs the load without writing anything, to find every mistake that would make it fail.
pub async fn rehearse(
    parts: &BrokerParts,
    folder: &Arc<Folder>,
    topics: &[TopicAtStart],
) -> Result<(), String> {
    let controller = &parts.controller;
    let config = parts.config.current();
    folder.check_offset_metadata(config.get(keys::OFFSET_METADATA_MAX_BYTES))?;
    wait_for_brokers(controller, &config, topics).await;
    let command = RehearseSeed { topics: topics.iter().map(CreateTopic::from).collect() };
    let timeout = config.millis(keys::INITIAL_BROKER_REGISTRATION_TIMEOUT_MS);
    let results = until_decided(timeout, || controller.submit(command.clone())).await;
    let results = results.map_err(|error| format!("the controller refuses its topics: {error}"))?;
    let mut checks = Vec::new();
    for (topic, result) in topics.iter().zip(results) {
        let name = topic.name.clone();
        let created = result.map_err(|error| {
            folder.topic_error(&name, format!("topic {name} cannot be created: {error}"))
        })?;
        let settings =
            topic.settings.iter().map(|(key, value)| (key.as_str().into(), value.as_str().into()));
        let settings = settings.collect();
        let target = fill::target_for(&settings, created.partitions, &config);
        let target = target.ok_or_else(|| format!("topic {name} has invalid settings"))?;
        checks.push((name, target, log_config(&settings, &config).segment_bytes));
    }
    let schemas_topic = config.get(keys::OTTLA_SCHEMA_REGISTRY_TOPIC);
    let folder = Arc::clone(folder);
    let now = parts.clock.wall();
    on_thread(move || {
        for (name, target, segment_bytes) in checks {
            let limit = segment_bytes.try_into().unwrap_or(usize::MAX);
            let sink = &mut |chunk: Chunk| match chunk.largest_batch() > limit {
                true => Err(format!("a record of {} exceeds segment.bytes", chunk.name)),
                false => Ok(()),
            };
            if let Some(topic) = folder.topics.get(&name) {
                folder.read_records(topic, target, now, sink)?;
            } else if name == schemas_topic {
                folder.read_schemas(&name, now, sink)?;
            }
        }
        Ok(())
    })
    .await
}

/// Stores this broker's vote, and the schema ids that a reload would retire. Returns when this node
/// sees the vote, or sees that the load has begun.
async fn cast_vote(
    parts: &BrokerParts,
    local: LocalSeed<'_>,
    digest: &str,
    ids: &HighestIds,
) -> Result<(), String> {
    let (key, value) = vote_setting(parts.node_id, parts.incarnation_id, digest);
    let is_done = |image: &ClusterImage| {
        stored_setting(image, &key) == Some(&value)
            || vote_state(image, local) == VoteState::LoadStarted
    };
    let changes = marks::Changes::from_iter([
        (key.clone(), Some(value.clone())),
        (format!("{VOTED_SCHEMA_IDS_PREFIX}{}", parts.node_id), ids.to_text()),
    ]);
    metadata::store_until(parts, &changes, &is_done).await
}

/// Waits for the other votes. Returns `None` when the load has begun, or else the reason why it
/// cannot begin.
async fn wait_for_votes(parts: &BrokerParts, local: LocalSeed<'_>) -> Option<String> {
    let timeout = parts.config.current().millis(keys::INITIAL_BROKER_REGISTRATION_TIMEOUT_MS);
    let mut deadline = parts.clock.monotonic() + timeout;
    let mut images = parts.controller.watch();
    let mut announced = None;
    loop {
        let image = parts.controller.image();
        let state = vote_state(&image, local);
        let awaited = match state {
            VoteState::LoadStarted => return None,
            VoteState::Against(node) => {
                return Some(format!("node {node} has another folder, or has stopped waiting"));
            }
            VoteState::Missing(node) | VoteState::Unanimous(node) => node,
        };
        match all_hold_clients(parts).await {
            Err(StepError::Failed(reason)) => return Some(reason),
            // The controller refuses the mark only if a vote was withdrawn. The next image shows that.
            Ok(()) if state == VoteState::Unanimous(local.node) => {
                let mark = marks::begin_load(&image, local.digest);
                let _ = metadata::send_settings(&parts.controller, &mark).await;
            }
            // All brokers are running, and one is still checking a large folder, so keep waiting.
            Ok(())
                if state == VoteState::Missing(awaited)
                    && image.brokers.values().all(|it| !it.fenced) =>
            {
                deadline = parts.clock.monotonic() + timeout;
            }
            Ok(()) | Err(StepError::Retry) => {}
        }
        if parts.clock.monotonic() >= deadline {
            return Some(format!("node {awaited} has not joined the reload"));
        }
        let changes = async { images.wait_for(|it| vote_state(it, local) != state).await.is_ok() };
        match within(POLL_INTERVAL, changes).await {
            Some(false) => return Some("the metadata log is closed".to_owned()),
            None if announced != Some(awaited) => {
                announced = Some(awaited);
                info!(target: LOGGER, "Waiting for node {awaited} to join the reload of the seed");
            }
            _ => {}
        }
    }
}
