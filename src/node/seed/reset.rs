//! Resets a seeded cluster to the contents of its folder. This runs on the active controller.
//!
//! It loads only the topics that may have changed; `ottla_broker::seed::loaded` has the rules.

use std::sync::{Arc, Weak};

use ottla_broker::BrokerParts;
use ottla_broker::on_demand::ActionError;
use ottla_broker::reset::ResetKind;
use ottla_broker::reset::topics::TOPICS_PER_CREATION;
use ottla_broker::seed::SeedWriter;
use ottla_broker::seed::loaded::LoadedTopics;
use ottla_broker::steps::{StepError, StepResult};
use ottla_config::keys;
use ottla_config::seed::RESETTING;
use ottla_config::topics_at_start::TopicAtStart;
use ottla_formats::folder::{Fingerprint, Folder};
use ottla_metadata::cluster::ConfigResource;
use ottla_metadata::controller::{AlterConfigs, CreatePartitions, NewPartitions, ReplaceSettings};
use ottla_protocol::ApiError;
use ottla_system::sys::clock::sleep;
use ottla_types::{SortedMap, SortedSet};
use tracing::{info, warn};

use super::fill::{self, LoadPlan};
use super::{NodeSeed, marks, metadata, on_thread, read_fingerprint, schema_ids};

/// Builds the error of a failed reset, and logs it too, because the caller may have stopped
/// waiting.
fn failed(reason: String) -> ActionError {
    let text = format!("The seed cannot be loaded: {reason}.");
    warn!("{text}");
    ActionError::Conflict(text)
}

/// The folder's fingerprint at the last reset, with the hashes that show whether it is still valid.
#[derive(Debug)]
pub(super) struct CachedFingerprint {
    sources: SortedMap<String, u64>,
    fingerprint: Fingerprint,
}

impl CachedFingerprint {
    /// Returns the folder's fingerprint. Computing it reads all records, so the last result is
    /// reused while no file has changed.
    async fn fingerprint<'l>(
        last: &'l mut Option<Self>,
        folder: &Arc<Folder>,
        plan: &LoadPlan,
    ) -> Result<&'l Fingerprint, String> {
        let covers_all = !plan.sources.is_empty() && plan.sources.len() == folder.topics.len();
        let read = match last.take().filter(|it| covers_all && it.sources == plan.sources) {
            Some(unchanged) => unchanged,
            None => {
                Self { sources: plan.sources.clone(), fingerprint: read_fingerprint(folder).await? }
            }
        };
        Ok(&last.insert(read).fingerprint)
    }
}

impl NodeSeed {
    /// Resets the cluster and loads the folder. It reads the folder again, so that topics, schemas
    /// and records still fit together after an edit.
    pub(super) async fn reset_to_folder(
        &self,
        parts: &Arc<BrokerParts>,
        kind: ResetKind,
    ) -> Result<(), ActionError> {
        let mut cached = self.resetting.lock().await;
        kind.check(parts).await?;
        let config = parts.config.current();
        let folder = self.read(&config).await.map_err(failed)?;
        schema_ids::avoid_retired(parts, &folder).await.map_err(failed)?;
        // This decides the schema ids of the records, on which the plan depends.
        self.restore_schemas(&folder, kind).await.map_err(failed)?;
        let mut plan = plan(parts, &folder, kind).await;
        let fingerprint =
            CachedFingerprint::fingerprint(&mut cached, &folder, &plan).await.map_err(failed)?;
        let seeded = metadata::topics(&folder, &config);
        let others =
            config.topics_at_start().iter().filter(|it| !folder.topics.contains_key(&it.name));
        let topics = Vec::from_iter(seeded.iter().chain(others).cloned());
        let changes = marks::begin_reset(&parts.controller.image(), fingerprint);
        metadata::store(parts, &changes).await.map_err(failed)?;
        for _ in 0..fill::ATTEMPTS {
            clear(parts, kind, &topics, &mut plan.spared).await?;
            let changed = seeded.iter().filter(|it| !plan.spared.contains_key(&it.name));
            let changed = Vec::from_iter(changed.cloned());
            let refill = async {
                restore_definitions(parts, &changed).await?;
                fill::fill_as_planned(parts, &folder, &plan).await
            };
            match refill.await {
                Ok(_) => {
                    if folder.reserve_used_ids() {
                        self.restore_schemas(&folder, ResetKind::KeepingTopics)
                            .await
                            .map_err(failed)?;
                    }
                    info!("Loaded {} of the seed's {} topics again", changed.len(), seeded.len());
                    return metadata::set_mark(parts, RESETTING, false).await.map_err(failed);
                }
                Err(StepError::Retry) => sleep(fill::RETRY_DELAY).await,
                Err(StepError::Failed(reason)) => return Err(failed(reason)),
            }
        }
        Err(failed(fill::UNSTABLE_CLUSTER.to_owned()))
    }

    async fn restore_schemas(&self, folder: &Arc<Folder>, kind: ResetKind) -> Result<(), String> {
        let started = self.started.get().and_then(Weak::upgrade);
        let Some(registry) = started.and_then(|it| it.registry.get().cloned()) else {
            return Ok(());
        };
        let folder = Arc::clone(folder);
        // Only a full reset deletes the schemas that a test has added, because running clients do
        // not register their schemas again.
        on_thread(move || {
            let moved = registry.restore(&folder.subjects.registry, kind == ResetKind::Full)?;
            folder.follow_schemas(&moved);
            Ok(())
        })
        .await
    }
}

/// Plans to spare the topics whose files have not changed since they were loaded. [`clear`] later
/// drops the topics that a test has changed from the plan.
async fn plan(parts: &BrokerParts, folder: &Arc<Folder>, kind: ResetKind) -> LoadPlan {
    let sources = fill::sources(parts, folder).await;
    let mut spared = parts.seeded.loaded.lock().clone();
    spared.retain(|name, topic| sources.get(name).is_some_and(|source| topic.is_from(*source)));
    // Names such as `a.b` and `a_b` collide, so they can only be created in the same request.
    let mut colliding_names = SortedMap::<String, usize>::new();
    for name in folder.topics.keys() {
        *colliding_names.entry(name.replace('.', "_")).or_default() += 1;
    }
    spared.retain(|name, _| colliding_names[&name.replace('.', "_")] == 1);
    // Without the registry's topic no registry is running, so the load must write any schemas itself.
    let topic = parts.config.current().get(keys::OTTLA_SCHEMA_REGISTRY_TOPIC);
    let writes_schemas = parts.controller.image().topic(&topic).is_none();
    LoadPlan {
        spared,
        kept: SortedSet::new(),
        sources,
        are_new: kind == ResetKind::Full,
        writes_schemas,
    }
}

/// Runs the usual reset. A topic stays in `spared` only if it is unchanged both before and after
/// that reset.
async fn clear(
    parts: &Arc<BrokerParts>,
    kind: ResetKind,
    topics: &[TopicAtStart],
    spared: &mut LoadedTopics,
) -> Result<(), ActionError> {
    retain_unchanged(parts, kind, spared).await;
    loop {
        let names: SortedSet<_> = spared.keys().cloned().collect();
        kind.run_sparing(parts, topics, &names).await?;
        // Check again: aborting a transaction writes markers, and clients may still be writing.
        retain_unchanged(parts, kind, spared).await;
        if spared.len() == names.len() {
            return Ok(());
        }
    }
}

async fn retain_unchanged(parts: &BrokerParts, kind: ResetKind, topics: &mut LoadedTopics) {
    if topics.is_empty() {
        return;
    }
    let writer = SeedWriter::new(parts).await;
    let names = topics.keys().cloned().collect();
    let report = writer.cluster_report(names, kind == ResetKind::KeepingTopics).await;
    topics.retain(|_, topic| report.as_ref().is_ok_and(|it| it.can_spare(topic, kind)));
}

/// Restores the settings and partition counts of topics. After a reset that keeps topics, a topic
/// may have settings that a test has changed, or may have been recreated with fewer partitions.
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
