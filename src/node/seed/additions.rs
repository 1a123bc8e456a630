//! Adds the new topics and schema versions of a changed folder to the cluster's data, at startup. For data
//! that never had a seed, all of the folder is new.
//!
//! It follows the plan of `ottla apply`, but leaves existing topics alone. Afterwards, the stored
//! fingerprint takes over each changed entry that the data now matches, so only the real differences are
//! left for the warning. That is decided by looking at the data, so it also holds after `ottla apply`, or
//! after the broker was killed here.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_broker::BrokerParts;
use ottla_broker::seed::read_batches;
use ottla_broker::steps::{StepError, StepResult};
use ottla_config::keys;
use ottla_config::seed::{is_loader_key, listed};
use ottla_formats::apply::{
    self, Action, Cluster, ClusterTopic, Difference, NewTopic, Obstacle, Plan, last_argument,
};
use ottla_formats::escape::visible;
use ottla_formats::folder::{Fingerprint, Folder, Section};
use ottla_metadata::cluster::{ClusterImage, ConfigResource};
use ottla_registry::Draft;
use ottla_types::SortedSet;
use tracing::info;

use super::fill::{self, LoadPlan};
use super::start::LOGGER;
use super::{marks, metadata, on_thread, reload, schemas, stored_records};

/// True once a broker in this process has begun to write additions.
static HAS_BEGUN: AtomicBool = AtomicBool::new(false);

/// Returns true if a start must not be abandoned, because that could leave a topic partly loaded.
pub fn has_begun_additions() -> bool {
    HAS_BEGUN.load(Ordering::Relaxed)
}

/// What a start tells the user about its additions.
#[derive(Default)]
pub struct Added {
    /// The warnings about what was added.
    pub warnings: Vec<String>,
    /// The sentences that name the commands which remove the remaining differences.
    pub advice: Vec<String>,
}

/// Returns the sentence that recommends `ottla apply`.
pub fn advice_to_apply(path: &Path) -> String {
    format!(
        "To add topics, partitions, configs and schemas to it, run `ottla apply {}`",
        path.display()
    )
}

/// Returns a warning for each topic that an earlier start has added without all its records.
pub fn warnings_of_partial_topics(image: &ClusterImage) -> Vec<String> {
    let warning = |name| {
        format!(
            "The topic {name} is only partly loaded, because the broker did not finish adding it. Run \
             `ottla topics delete {}`, and restart the broker with its seed",
            last_argument(name)
        )
    };
    marks::partly_loaded(image).into_iter().map(warning).collect()
}

/// Adds what is new. Nothing is added if the folder has a mistake, or
/// if the registry would refuse a schema.
pub async fn add(
    parts: &BrokerParts,
    path: &Path,
    folder: &Arc<Folder>,
    fingerprint: &Fingerprint,
) -> Result<Added, String> {
    let image = parts.controller.image();
    // Another broker's registry could register schemas at the same time.
    if image.brokers.len() > 1 {
        return Ok(Added { warnings: Vec::new(), advice: vec![advice_to_apply(path)] });
    }
    let (cluster, plan) = make_plan(parts, folder).await?;
    let Some(earlier) = marks::stored_fingerprint(&image) else {
        let advice = advice(path, &plan, &|_| true, &|_| true);
        return Ok(Added { warnings: Vec::new(), advice });
    };
    folder.use_schema_ids(plan.schemas.ids());
    // What the folder has not changed, the user has deleted or changed on purpose.
    let [topics, records, schemas] = [Section::Topics, Section::Records, Section::Schemas]
        .map(|section| earlier.changed_names(fingerprint, section));
    let mut created = SortedSet::new();
    let mut subjects = SortedSet::new();
    for step in &plan.steps {
        match &step.action {
            Action::CreateTopic(NewTopic { topic, .. })
                if topics.contains(topic) || records.contains(topic) =>
            {
                created.insert(topic.as_str());
            }
            Action::RegisterSchema { subject, .. } | Action::SetCompatibility { subject, .. } => {
                subjects.insert(subject.as_str());
            }
            _ => {}
        }
    }
    let needs_schemas = !created.is_empty() || !schemas.is_empty();
    let refusal = plan.obstacles.iter().find(|it| matches!(it, Obstacle::Schema(_)));
    if let Some(refusal) = refusal.filter(|_| needs_schemas) {
        return Err(refusal.to_string());
    }
    let mut warnings = Vec::new();
    let has_additions = !created.is_empty() || needs_schemas && !subjects.is_empty();
    if has_additions {
        warnings =
            write(parts, folder, &cluster, &plan, &created).await.map_err(|it| match it {
                StepError::Failed(reason) => reason,
                StepError::Retry => fill::UNSTABLE_CLUSTER.to_owned(),
            })?;
        warnings.extend_from_slice(&folder.warnings);
        for (label, names) in [("the topics", &created), ("the schemas of", &subjects)] {
            if !names.is_empty() {
                let names = listed(&Vec::from_iter(names.iter().copied()));
                info!(target: LOGGER, "Added {label} {names} from '{}'", path.display());
            }
        }
    }
    let outcome = Outcome { folder, plan: &plan, created: &created };
    let merged = outcome.merge(parts, &earlier, fingerprint).await;
    if has_additions || merged != earlier || merged == *fingerprint {
        metadata::store(parts, &marks::finish_merge(&parts.controller.image(), &merged)).await?;
    }
    Ok(Added { warnings, advice: advice_after_merge(path, &plan, &merged, fingerprint) })
}

fn advice_after_merge(
    path: &Path,
    plan: &Plan,
    merged: &Fingerprint,
    new: &Fingerprint,
) -> Vec<String> {
    let [topics, schemas] =
        [Section::Topics, Section::Schemas].map(|it| merged.changed_names(new, it));
    let is_open_step = |action: &Action| action.topic().is_some_and(|it| topics.contains(it));
    advice(path, plan, &is_open_step, &|it| match it {
        Difference::Versions { subject, .. } => schemas.contains(subject),
        _ => topics.contains(it.name()),
    })
}

/// Names the commands that take a plan's open steps, and that remove its open differences.
fn advice(
    path: &Path,
    plan: &Plan,
    is_open_step: &dyn Fn(&Action) -> bool,
    is_open: &dyn Fn(&Difference) -> bool,
) -> Vec<String> {
    /// A warning is one line, so it names only so many commands.
    const MAX_SENTENCES: usize = 5;
    let helps = plan.obstacles.is_empty() && plan.steps.iter().any(|it| is_open_step(&it.action));
    let left = plan.left.iter().filter(|it| is_open(it)).map(|it| visible(&it.to_string()));
    helps.then(|| advice_to_apply(path)).into_iter().chain(left).take(MAX_SENTENCES).collect()
}

async fn make_plan(parts: &BrokerParts, folder: &Arc<Folder>) -> Result<(Cluster, Plan), String> {
    let image = parts.controller.image();
    let topics = folder.topics.keys().filter_map(|it| Some((it.clone(), describe(&image, it)?)));
    let topics = topics.collect();
    let name = parts.config.current().get(keys::OTTLA_SCHEMA_REGISTRY_TOPIC);
    let replica = image.topic(&name).map(|_| parts.partitions.get(&name, 0)).transpose();
    let replica = replica.map_err(|_| format!("the log of {name} is offline"))?;
    let folder = Arc::clone(folder);
    on_thread(move || {
        let registry =
            replica.map(|it| Draft::replay(&|take| read_batches(&it, take))).transpose()?;
        let registry = registry.unwrap_or_default();
        let cluster = Cluster { brokers: 1, topics, registry, ..Cluster::default() };
        let plan = apply::plan(&folder, &cluster);
        Ok((cluster, plan))
    })
    .await
}

fn describe(image: &ClusterImage, name: &str) -> Option<ClusterTopic> {
    let partitions = image.topic(name)?.partitions.len().try_into().ok()?;
    let settings =
        image.settings(&ConfigResource::topic(name)).into_iter().flat_map(|it| it.iter());
    let own = settings.filter(|(key, _)| !is_loader_key(key));
    let own_configs = own.map(|(key, value)| (key.to_string(), value.to_string())).collect();
    Some(ClusterTopic { partitions, replicas: 1, own_configs, ..ClusterTopic::default() })
}

/// Rehearses the new topics, and then writes the schemas and the topics. Returns warnings.
async fn write(
    parts: &BrokerParts,
    folder: &Arc<Folder>,
    cluster: &Cluster,
    plan: &Plan,
    created: &SortedSet<&str>,
) -> StepResult<Vec<String>> {
    let config = parts.config.current();
    let mut topics = metadata::topics(folder, &config);
    topics.retain(|it| created.contains(it.name.as_str()));
    reload::rehearse(parts, folder, &topics).await.map_err(StepError::Failed)?;
    HAS_BEGUN.store(true, Ordering::Relaxed);
    // The new records may use ids whose schemas the folder lacks.
    if folder.reserve_used_ids() {
        plan.schemas.registry.reserve_ids(folder.subjects.registry.highest_id());
    }
    if let Some(topic) = metadata::schemas_topic(folder, &config) {
        metadata::create(parts, folder, std::slice::from_ref(&topic)).await?;
        let records = plan.schemas.registry.records_after(&cluster.registry).collect();
        schemas::append(parts, &topic.name, records).await?;
    }
    let before = parts.controller.image();
    let earlier = marks::partly_loaded(&before);
    let with_records = created.iter().copied().filter(|it| folder.topics[*it].has_records());
    let mut partial = Vec::from_iter(earlier.iter().copied().chain(with_records));
    // The mark comes first, so that a kill leaves no empty topic without it.
    mark_partly_loaded(parts, &partial).await?;
    // If one topic is refused, the others still need their records.
    let creation = metadata::create(parts, folder, &topics).await;
    let image = parts.controller.image();
    partial.retain(|name| image.topic(name).is_some());
    mark_partly_loaded(parts, &partial).await?;
    let is_kept = |name: &&String| !created.contains(name.as_str()) || image.topic(name).is_none();
    let kept = folder.topics.keys().filter(is_kept).cloned().collect();
    let (spared, sources) = Default::default();
    let load = LoadPlan { spared, kept, sources, are_new: true, writes_schemas: false };
    let loaded = fill::fill_as_planned(parts, folder, &load).await?;
    mark_partly_loaded(parts, &earlier).await?;
    creation.map(|()| loaded.warnings)
}

async fn mark_partly_loaded(parts: &BrokerParts, names: &[&str]) -> StepResult {
    let changes = marks::mark_partly_loaded(&parts.controller.image(), names);
    metadata::store(parts, &changes).await.map_err(StepError::Failed)
}

/// The plan from before the additions, and what was added.
struct Outcome<'o> {
    folder: &'o Arc<Folder>,
    plan: &'o Plan,
    created: &'o SortedSet<&'o str>,
}

impl Outcome<'_> {
    /// Returns the `earlier` fingerprint with each entry of the `new` one that the data matches.
    async fn merge(
        &self,
        parts: &BrokerParts,
        earlier: &Fingerprint,
        new: &Fingerprint,
    ) -> Fingerprint {
        let image = parts.controller.image();
        let obstructed = self.plan.obstacles.iter().filter_map(|it| match it {
            Obstacle::Topic(name, _) => Some(name.as_str()),
            Obstacle::Schema(_) => None,
        });
        let with_steps = self.plan.steps.iter().filter_map(|it| it.action.topic());
        let with_configs =
            self.plan.left.iter().filter(|it| matches!(it, Difference::Config { .. }));
        let differing = SortedSet::from_iter(
            with_steps.chain(obstructed).chain(with_configs.map(Difference::name)),
        );
        let partial = marks::partly_loaded(&image);
        let other_offsets = self.folder.offset_checksums(&|topic| !self.created.contains(topic));
        let mut merged = earlier.clone();
        for section in [Section::Topics, Section::Records, Section::Schemas, Section::Offsets] {
            for name in &earlier.changed_names(new, section) {
                let matches = match section {
                    Section::Schemas => self.plan.schemas.matches(name),
                    Section::Offsets => {
                        other_offsets.get(name).copied() == earlier.get(section, name)
                    }
                    _ if self.created.contains(name.as_str()) => true,
                    _ if !self.folder.topics.contains_key(name) => image.topic(name).is_none(),
                    Section::Topics => !differing.contains(name.as_str()),
                    Section::Records if partial.contains(&name.as_str()) => false,
                    // Records after those of a changed file may be left from its earlier version.
                    Section::Records => {
                        let is_new_file = earlier.get(section, name).is_none();
                        stored_records::match_seed(parts, self.folder, name, is_new_file).await
                    }
                };
                if matches {
                    merged.adopt(new, section, name);
                }
            }
        }
        merged
    }
}
