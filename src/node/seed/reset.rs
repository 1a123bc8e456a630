//! The reset of a seeded cluster, which runs on its active controller.

use std::sync::{Arc, Weak};

use ottla_tools::folder::Folder;
use tracing::warn;

use super::{NodeSeed, fill, fingerprint, metadata, on_thread};
use crate::broker::BrokerParts;
use crate::broker::faults::actions::{ResetKind, TOPICS_PER_CREATION};
use crate::broker::steps::{StepError, StepResult};
use crate::cluster::ConfigResource;
use crate::config::seed::RESETTING;
use crate::config::topics_at_start::TopicAtStart;
use crate::controller::{AlterConfigs, CreatePartitions, NewPartitions, ReplaceSettings};
use crate::faults::FaultError;
use crate::protocol::ApiError;
use crate::sys::clock::sleep;

/// Also in the log, since the caller may have stopped waiting.
fn failed(reason: String) -> FaultError {
    let text = format!("The seed cannot be loaded: {reason}.");
    warn!("{text}");
    FaultError::Conflict(text)
}

impl NodeSeed {
    /// The folder is read again, so that its parts fit together after an edit.
    pub(super) async fn reload(
        &self,
        parts: &Arc<BrokerParts>,
        kind: ResetKind,
    ) -> Result<(), FaultError> {
        let _alone = self.resetting.lock().await;
        kind.check(parts).await?;
        let config = parts.config.current();
        let folder = self.read(&config).await.map_err(failed)?;
        let print = fingerprint(&folder).await.map_err(failed)?;
        self.restore_schemas(&folder, kind).await.map_err(failed)?;
        let own = metadata::topics(&folder, &config);
        let others =
            config.topics_at_start().iter().filter(|it| !folder.topics.contains_key(&it.name));
        let topics = Vec::from_iter(own.iter().chain(others).cloned());
        metadata::set_mark(parts, RESETTING, true).await.map_err(failed)?;
        for _ in 0..fill::ATTEMPTS {
            kind.run(parts, &topics).await?;
            let refill = async {
                restore_definitions(parts, &own).await?;
                fill::fill(parts, &folder, false).await
            };
            match refill.await {
                Ok(_) => {
                    if folder.reserve_used_ids() {
                        self.restore_schemas(&folder, ResetKind::KeepingTopics)
                            .await
                            .map_err(failed)?;
                    }
                    return metadata::remember(parts, RESETTING, &print).await.map_err(failed);
                }
                Err(StepError::Retry) => sleep(fill::RETRY_DELAY).await,
                Err(StepError::Failed(reason)) => return Err(failed(reason)),
            }
        }
        Err(failed(fill::UNSTABLE.to_owned()))
    }

    async fn restore_schemas(&self, folder: &Arc<Folder>, kind: ResetKind) -> Result<(), String> {
        let started = self.started.get().and_then(Weak::upgrade);
        let Some(registry) = started.and_then(|it| it.registry.get().cloned()) else {
            return Ok(());
        };
        let folder = Arc::clone(folder);
        // Clients that stay alive do not register their schemas again.
        on_thread(move || registry.restore(&folder.subjects.registry, kind == ResetKind::Whole))
            .await
    }
}

/// A topic that was kept can have other settings, or have been created again with fewer partitions.
async fn restore_definitions(parts: &BrokerParts, all: &[TopicAtStart]) -> StepResult {
    let refused = |error: ApiError| StepError::Failed(error.to_string());
    let image = parts.controller.image();
    for some in all.chunks(TOPICS_PER_CREATION) {
        let settings = |it: &TopicAtStart| ReplaceSettings {
            resource: ConfigResource::topic(&*it.name),
            settings: it.settings.clone(),
        };
        let command =
            AlterConfigs { resources: some.iter().map(settings).collect(), validate_only: false };
        let mut results = parts.controller.submit(command).await.map_err(refused)?;
        for topic in some {
            if image.partition(&topic.name, topic.partitions.max(1) - 1).is_none() {
                let topics = vec![NewPartitions {
                    topic: topic.name.clone(),
                    count: topic.partitions,
                    assignments: None,
                }];
                results.extend(
                    parts
                        .controller
                        .submit(CreatePartitions { topics, validate_only: false })
                        .await
                        .map_err(refused)?,
                );
            }
        }
        results.into_iter().collect::<Result<(), _>>().map_err(refused)?;
    }
    Ok(())
}
