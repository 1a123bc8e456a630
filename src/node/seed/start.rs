//! The load at the start, which is whole or undone.

use std::path::Path;
use std::sync::Arc;

use ottla_node::topics_at_start::wait_for_brokers;
use ottla_tools::folder::Folder;
use tracing::{error, info};

use super::fill::{self, Filled};
use super::metadata;
use super::turn::{Turn, turn};
use crate::broker::BrokerParts;
use crate::broker::seed::{SeedWriter, has_mark, is_loading};
use crate::broker::steps::{StepError, StepResult};
use crate::config::keys;
use crate::config::seed::{LOADING, RESETTING};
use crate::config::topics_at_start::TopicAtStart;
use crate::sys::clock::{sleep, within};

/// Its lines are also in the short log of a terminal.
const LOGGER: &str = "ottla::server";

/// Returns warnings.
pub async fn load_or_wait(
    parts: &BrokerParts,
    path: &Path,
    folder: &Arc<Folder>,
) -> Result<Vec<String>, String> {
    let shown = path.display();
    let mut topics = metadata::topics(folder, &parts.config.current());
    topics.extend(metadata::schemas_topic(folder, &parts.config.current()));
    let image = parts.controller.image();
    let first = turn(&image, parts.node_id);
    if first == Turn::Serve && has_mark(&image, RESETTING) {
        return Ok(vec![format!(
            "The cluster has only a part of the seed {shown}, because a reset has not finished. Run \
             `ottla faults reset` again"
        )]);
    }
    if first == Turn::Serve {
        return Ok(vec![format!(
            "The seed {shown} is not loaded now, because the cluster has topics already. To start \
             from it, use --temporary or an empty data directory"
        )]);
    }
    // The other brokers would wait for a topic.
    if topics.is_empty() && !is_loading(&image) {
        return Ok(vec![format!("The seed {shown} has no topics and no schemas")]);
    }
    if wait_for_turn(parts, first).await? == Turn::Serve {
        return Ok(Vec::new());
    }
    info!(target: LOGGER, "Loading the seed {shown}");
    let Filled { summary, warnings } = load(parts, folder, &topics).await?;
    info!(target: LOGGER, "Loaded {summary} from {shown}");
    Ok([&folder.warnings[..], &warnings].concat())
}

async fn wait_for_turn(parts: &BrokerParts, mut now: Turn) -> Result<Turn, String> {
    let mut images = parts.controller.watch();
    // The other node may first wait so long for further ones.
    let timeout = 2 * parts.config.current().millis(keys::INITIAL_BROKER_REGISTRATION_TIMEOUT_MS);
    while let Turn::WaitFor { node, has_begun } = now {
        let verb = if has_begun { "finish" } else { "load" };
        info!(target: LOGGER, "Waiting for node {node} to {verb} the seed");
        let next = async {
            let image = images.wait_for(|it| turn(it, parts.node_id) != now).await;
            image.map(|it| turn(&it, parts.node_id)).map_err(|_| "the metadata log is closed")
        };
        now = match within(timeout, next).await.transpose()? {
            Some(Turn::WaitFor { has_begun: false, .. }) if has_begun => {
                return Err(format!("node {node} has given up; its log says why"));
            }
            Some(next) => next,
            None if has_begun => now,
            None => {
                return Err(format!(
                    "node {node} has not loaded it; all brokers need the same ottla.seed.dir"
                ));
            }
        };
    }
    Ok(now)
}

async fn load(
    parts: &BrokerParts,
    folder: &Arc<Folder>,
    topics: &[TopicAtStart],
) -> Result<Filled, String> {
    // So that they are asked whether they hold their clients back.
    let all = [topics, metadata::offsets_topic(folder, parts).as_slice()].concat();
    wait_for_brokers(&parts.controller, &parts.config.current(), &all).await;
    let mut reason = fill::UNSTABLE.to_owned();
    for _ in 0..fill::ATTEMPTS {
        match attempt(parts, folder, topics).await {
            // Once this is sent, other brokers may serve clients, so nothing is undone or repeated.
            Ok(filled) => return metadata::set_mark(parts, LOADING, false).await.map(|()| filled),
            Err(StepError::Retry) => sleep(fill::RETRY_DELAY).await,
            Err(StepError::Failed(lasting)) => {
                reason = lasting;
                break;
            }
        }
    }
    // At once: the other brokers end when the load is undone, and point to this log.
    if parts.controller.image().brokers.len() > 1 {
        error!("The load has failed: {reason}");
    }
    // If this fails too, the mark stays for the next start.
    if is_loading(&parts.controller.image()) && metadata::delete_unfinished(parts).await.is_ok() {
        let _ = metadata::set_mark(parts, LOADING, false).await;
    }
    Err(reason)
}

async fn attempt(
    parts: &BrokerParts,
    folder: &Arc<Folder>,
    topics: &[TopicAtStart],
) -> StepResult<Filled> {
    SeedWriter::new(parts).await.begin().await?;
    // A broker without the seed may have served clients while this one waited.
    if turn(&parts.controller.image(), parts.node_id) != Turn::Load {
        return Err(StepError::Failed("the cluster has got other topics meanwhile".into()));
    }
    metadata::set_mark(parts, LOADING, true).await.map_err(StepError::Failed)?;
    metadata::delete_unfinished(parts).await.map_err(StepError::Failed)?;
    metadata::set_mark(parts, RESETTING, false).await.map_err(StepError::Failed)?;
    info!("Creating the {} topics of the seed", topics.len());
    metadata::create(parts, folder, topics).await?;
    fill::fill(parts, folder, true).await
}
