//! Loads the seed at startup. A load either completes or is undone.

use std::path::Path;
use std::sync::Arc;

use ottla_broker::BrokerParts;
use ottla_broker::seed::{SeedWriter, has_mark, is_internal, is_loading};
use ottla_broker::steps::{StepError, StepResult};
use ottla_config::seed::{LOADING, RESETTING, SUSPENDED_RETENTION, listed};
use ottla_config::topics_at_start::TopicAtStart;
use ottla_config::{Config, keys};
use ottla_formats::folder::{Fingerprint, Folder};
use ottla_logging::ROUTINE;
use ottla_metadata::cluster::{ClusterImage, ConfigResource};
use ottla_node::topics_at_start::wait_for_brokers;
use ottla_system::sys::clock::{sleep, within};
use tracing::{error, info};

use super::decisions::{LoadRole, LocalSeed, StartAction, load_role, start_action, topics_at_risk};
use super::fill::{self, LoadSummary};
use super::reload::{self, Decision};
use super::{additions, marks, metadata, schema_ids, stored_records};
use crate::node::SeedReport;

/// The logger whose lines also appear in the short log on a terminal.
pub const LOGGER: &str = "ottla::server";

const RESEED_OPTION: &str = "--reseed (ottla.seed.reload.enable=true)";

/// Loads the folder, waits for another broker to load it, or leaves the cluster's data as it is.
pub async fn load_or_wait(
    parts: &BrokerParts,
    path: &Path,
    folder: &Arc<Folder>,
    fingerprint: &Fingerprint,
) -> Result<SeedReport, String> {
    let shown = path.display();
    let config = parts.config.current();
    let mut topics = metadata::topics(folder, &config);
    topics.extend(metadata::schemas_topic(folder, &config));
    let local = LocalSeed {
        node: parts.node_id,
        digest: &fingerprint.digest(),
        is_empty: topics.is_empty(),
        may_reload: config.get(keys::OTTLA_SEED_RELOAD_ENABLE),
    };
    let image = parts.controller.image();
    check_unfinished_load(&image, folder, &config)?;
    let advice = [additions::advice_to_apply(path)];
    let report = |image: &ClusterImage, obstacle: Option<&str>| {
        report_on_data(image, path, folder, fingerprint, local, obstacle, &advice)
    };
    let mut discarded = Vec::new();
    match start_action(&image, local) {
        // There is nothing to load, but the cluster still counts as seeded, so `--reseed` works later.
        StartAction::NoData if local.is_empty && !is_loading(&image) => {
            metadata::set_mark(parts, RESETTING, false).await?;
            metadata::finish_load(parts, fingerprint).await?;
            let warnings = vec![format!("The seed folder '{shown}' has no topics and no schemas")];
            return Ok(SeedReport { warnings, ..SeedReport::default() });
        }
        StartAction::NoData => {}
        StartAction::Refuse => {
            return Err(format!(
                "{RESEED_OPTION} only deletes data that is known to come from a seed folder. This \
                 data did not, or an earlier release loaded it. Start without that option to keep \
                 the data, or use an empty data directory"
            ));
        }
        StartAction::Vote => {
            let all = [&topics[..], metadata::offsets_topic(folder, parts).as_slice()].concat();
            if let Decision::Keep(reason) = reload::decide(parts, folder, &all, local).await? {
                return Ok(report(&image, Some(&reason)));
            }
            discarded.push(announce_reload(path, &marks::differences(&image, fingerprint)));
        }
        StartAction::WarnOfChange | StartAction::WarnOfOtherData => {
            return Ok(add_to_data(parts, path, folder, fingerprint, local).await);
        }
        StartAction::Unchanged => return Ok(report(&image, None)),
    }
    if wait_for_role(parts, local).await? == LoadRole::Serve {
        // The broker that has loaded may have another folder.
        let report = report(&parts.controller.image(), None);
        return Ok(SeedReport { warnings: [discarded, report.warnings].concat(), ..report });
    }
    let is_reload = !discarded.is_empty();
    announce_load(path, is_reload);
    let LoadSummary { summary, warnings } = match load(parts, folder, &topics, local).await {
        Ok(summary) => summary,
        Err(reason) if is_reload => {
            let reason = reason.trim_end_matches('.');
            return Err(format!("{reason}. --reseed had already begun to discard the old data"));
        }
        Err(reason) => return Err(reason),
    };
    // Other brokers may serve clients as soon as this is sent, so nothing may be undone after it.
    metadata::finish_load(parts, fingerprint).await?;
    info!(target: LOGGER, "Loaded {summary} from '{shown}'");
    let warnings = [&discarded[..], &folder.warnings, &warnings].concat();
    Ok(SeedReport { warnings, ..SeedReport::default() })
}

/// Adds what is new in the folder, and reports the differences that remain. A failure does not
/// keep the broker from starting on its data.
async fn add_to_data(
    parts: &BrokerParts,
    path: &Path,
    folder: &Arc<Folder>,
    fingerprint: &Fingerprint,
    local: LocalSeed<'_>,
) -> SeedReport {
    let (added, failure) = match additions::add(parts, path, folder, fingerprint).await {
        Ok(added) => (added, None),
        Err(reason) => (additions::Added::default(), Some(reason)),
    };
    let obstacle = failure.as_deref().map(|it| it.trim_end_matches('.'));
    let image = parts.controller.image();
    let mut report =
        report_on_data(&image, path, folder, fingerprint, local, obstacle, &added.advice);
    report.warnings.extend(added.warnings);
    report
}

/// Logs that the data is discarded, and returns a warning, because `ottla run` and `ottla cluster` show
/// only warnings.
fn announce_reload(path: &Path, differences: &str) -> String {
    let shown = path.display();
    info!(
        name: ROUTINE,
        target: LOGGER,
        "Discarding the data, because the seed folder '{shown}' has changed: {differences}"
    );
    format!(
        "--reseed deleted the old data and loaded '{shown}' again ({differences}). Restart running \
         clients, because their cached offsets and schema ids are no longer valid"
    )
}

/// The short log on a terminal leaves this line out for a reload, which has already announced itself.
fn announce_load(path: &Path, is_reload: bool) {
    if is_reload {
        info!(name: ROUTINE, target: LOGGER, "Loading the seed folder '{}'", path.display());
    } else {
        info!(target: LOGGER, "Loading the seed folder '{}'", path.display());
    }
}

/// Fails if the cluster has the mark of an unfinished load, and topics that may not be from that load.
fn check_unfinished_load(
    image: &ClusterImage,
    folder: &Folder,
    config: &Config,
) -> Result<(), String> {
    let is_created_by_load =
        |name: &str| folder.topics.contains_key(name) || is_internal(config, name);
    let others = topics_at_risk(image, &is_created_by_load);
    if !others.is_empty() {
        return Err(format!(
            "an earlier load did not finish, and the cluster has topics that may not come from it: \
             {}. To keep them, start once without the seed and with {}=true. To discard them, use an empty \
             data directory",
            listed(&others),
            keys::OTTLA_SEED_PARTIAL_ENABLE.name
        ));
    }
    Ok(())
}

/// Returns the report of a broker that serves the cluster's existing data instead of loading its
/// folder. `obstacle` is the reason why a reload or the additions did not happen, and `advice` has
/// sentences about the ways to follow a changed folder without a reload.
fn report_on_data(
    image: &ClusterImage,
    path: &Path,
    folder: &Folder,
    fingerprint: &Fingerprint,
    local: LocalSeed<'_>,
    obstacle: Option<&str>,
    advice: &[String],
) -> SeedReport {
    let shown = path.display();
    let missing = folder.topics.keys().filter(|name| image.topic(name).is_none());
    let missing = Vec::from_iter(missing.map(String::as_str));
    let missing_note = match missing.is_empty() {
        true => String::new(),
        false => format!(
            " Missing topics: {}. If a client creates one, it will not get the partitions and \
             settings from the seed folder.",
            listed(&missing)
        ),
    };
    let changed = |advice: &str| {
        format!(
            "The seed folder '{shown}' has changed since it was loaded: {}.{missing_note} {advice}",
            marks::differences(image, fingerprint)
        )
    };
    let kept = format!(
        "{}The broker keeps its current data. {}",
        obstacle.map_or_default(|it| format!("The additions have failed: {it}. ")),
        String::from_iter(advice.iter().flat_map(|it| [it.as_str(), ". "]))
    );
    let warning = match start_action(image, local) {
        // A reset without the seed deletes all topics. If only some are missing, the user deleted them.
        StartAction::Unchanged if !missing.is_empty() && missing.len() == folder.topics.len() => {
            Some(format!(
                "All topics from the seed folder '{shown}' have been deleted. To load it again, use \
                 an empty data directory"
            ))
        }
        StartAction::Unchanged | StartAction::NoData => None,
        StartAction::WarnOfChange => Some(changed(&format!(
            "{kept}To delete all data and load the folder again, start with {RESEED_OPTION}"
        ))),
        StartAction::Vote => Some(changed(&format!(
            "It was not loaded again, because {}. Stop all brokers, and start them with the same \
             folder and {RESEED_OPTION}",
            obstacle.unwrap_or("another broker has loaded its own folder")
        ))),
        StartAction::WarnOfOtherData | StartAction::Refuse => Some(format!(
            "The cluster already had topics, and differs from the seed folder '{shown}' in \
             {}.{missing_note} {kept}To load the folder as it is, use --temporary or an empty data directory",
            marks::missing_parts(image, fingerprint)
        )),
    };
    let mut all = Vec::from_iter(warning);
    if has_mark(image, RESETTING) {
        all.push(format!(
            "The seed folder '{shown}' is only partly loaded, because a reset did not finish. Run \
             `ottla faults reset` again"
        ));
    }
    SeedReport { mismatches: all.clone(), warnings: all, ..SeedReport::default() }
}

/// Names the topics of the folder that clients have deleted or emptied since the load. That is no warning,
/// because whoever does it on their own broker means it. Only this broker's replicas are looked at.
pub async fn deleted_data(
    parts: &BrokerParts,
    path: &Path,
    folder: &Arc<Folder>,
) -> Option<String> {
    let image = parts.controller.image();
    let mut names = Vec::new();
    for (name, seeded) in &folder.topics {
        // Only the loader and `ottla apply` can give a topic this setting.
        let settings = image.settings(&ConfigResource::topic(name.as_str()));
        let is_from_load = settings.is_some_and(|it| it.contains_key(SUSPENDED_RETENTION));
        if image.topic(name).is_none()
            || seeded.has_nonempty_file()
                && stored_records::are_gone(parts, folder, name, is_from_load).await
        {
            names.push(name.as_str());
        }
    }
    (!names.is_empty()).then(|| {
        format!(
            "These topics from the seed folder '{}' have been deleted or emptied: {}. To load it \
             again, use an empty data directory",
            path.display(),
            listed(&names)
        )
    })
}

/// Waits while it is up to another broker to load the seed. Returns `Serve` or `Load`.
async fn wait_for_role(parts: &BrokerParts, local: LocalSeed<'_>) -> Result<LoadRole, String> {
    let mut now = load_role(&parts.controller.image(), local);
    let mut images = parts.controller.watch();
    // The loading node may itself wait one registration timeout for further brokers.
    let timeout = 2 * parts.config.current().millis(keys::INITIAL_BROKER_REGISTRATION_TIMEOUT_MS);
    while let LoadRole::WaitFor { node, has_begun } = now {
        let verb = if has_begun { "finish" } else { "load" };
        info!(target: LOGGER, "Waiting for node {node} to {verb} the seed");
        let next = async {
            let image = images.wait_for(|it| load_role(it, local) != now).await;
            image.map(|it| load_role(&it, local)).map_err(|_| "the metadata log is closed")
        };
        now = match within(timeout, next).await.transpose()? {
            Some(LoadRole::WaitFor { has_begun: false, .. }) if has_begun => {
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
    local: LocalSeed<'_>,
) -> Result<LoadSummary, String> {
    // Wait for the other brokers to register, so that `begin` can ask whether they serve clients.
    let all = [topics, metadata::offsets_topic(folder, parts).as_slice()].concat();
    wait_for_brokers(&parts.controller, &parts.config.current(), &all).await;
    let mut reason = fill::UNSTABLE_CLUSTER.to_owned();
    for _ in 0..fill::ATTEMPTS {
        match attempt(parts, folder, topics, local).await {
            Ok(filled) => return Ok(filled),
            Err(StepError::Retry) => sleep(fill::RETRY_DELAY).await,
            Err(StepError::Failed(lasting)) => {
                reason = lasting;
                break;
            }
        }
    }
    // Log the reason now: the other brokers exit when the load is undone, and refer to this log.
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
    local: LocalSeed<'_>,
) -> StepResult<LoadSummary> {
    SeedWriter::new(parts).await.begin().await?;
    // A broker without the seed may have served clients while this one waited.
    let image = parts.controller.image();
    if load_role(&image, local) != LoadRole::Load {
        return Err(StepError::Failed("a client created other topics in the meantime".into()));
    }
    metadata::store(parts, &marks::begin_load(&image, local.digest))
        .await
        .map_err(StepError::Failed)?;
    schema_ids::avoid_retired(parts, folder).await.map_err(StepError::Failed)?;
    metadata::delete_unfinished(parts).await.map_err(StepError::Failed)?;
    // The first `begin` came before the deletion. This one frees the old data on every broker.
    SeedWriter::new(parts).await.begin().await?;
    metadata::set_mark(parts, RESETTING, false).await.map_err(StepError::Failed)?;
    info!("Creating the {} topics of the seed", topics.len());
    metadata::create(parts, folder, topics).await?;
    fill::fill(parts, folder).await
}
