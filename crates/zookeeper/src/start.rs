//! The step before a node's start.

use std::path::PathBuf;
use std::sync::Arc;

use ottla_config::Config;
use ottla_config::zookeeper::{CONNECT, IMPORT_PREFIX};
use ottla_metadata::cluster::records::MetadataRecord;
use ottla_metadata::controller::bootstrap;
use ottla_metadata::controller::bootstrap::Levels;
use ottla_metadata::raft::{KRAFT_VERSIONS, ReplicaKey, Voter, VoterEndpoint, VoterSet};
use ottla_network::client::Pending;
use ottla_storage::log_manager::meta_properties::MetaProperties;
use ottla_storage::log_manager::unused::check_unused;
use ottla_system::sys::file_rules::FileRules;
use ottla_types::BrokerId;
use tracing::{info, warn};

use crate::meeting::{Admission, Meeting};
use crate::metadata::{self, Import};
use crate::roster::Standing;
use crate::volume::{self, Contents, OldData, Staging};
use crate::{Environment, Presence, START_AFRESH, settings};

const NOT_ON_WINDOWS: &str = "The log directories have the data of a broker with ZooKeeper, and its \
    import is not available on Windows. Nothing was changed. Import it on Linux or macOS, or set \
    log.dirs to an empty directory";

/// Imports and formats the log directories if that is due, and completes the configuration. `None`
/// for a node that has nothing to do with ZooKeeper.
///
/// `called` is polled while ZooKeeper does not answer, and ends when a controller has called this
/// broker's port.
pub async fn prepare(
    config: &mut Config,
    env: &Environment,
    called: Pending<'_, ()>,
) -> Result<Option<Presence>, String> {
    let dirs = config.node().log_dirs.clone();
    let names_zookeeper = config.uses_zookeeper();
    let contents = volume::contents(&*env.disk, &dirs, names_zookeeper);
    if contents == Contents::Old && env.disk.rules() == FileRules::Windows {
        return Err(NOT_ON_WINDOWS.to_owned());
    }
    let ensemble = if names_zookeeper { settings::ensemble(config) } else { Ok(None) };
    // Earlier releases started with any text there.
    let ensemble = match contents {
        Contents::Old => ensemble?,
        _ => {
            ensemble.inspect_err(|reason| warn!("{reason}, and has no effect")).unwrap_or_default()
        }
    };
    let locks = match contents {
        Contents::Old if config.names_controllers() => return Err(refuse_controllers(&dirs)),
        Contents::Old | Contents::Imported => volume::lock(&*env.disk, &dirs)?,
        Contents::Nothing if ensemble.is_none() => return Ok(None),
        Contents::Nothing | Contents::Formatted => Vec::new(),
    };
    if contents == Contents::Nothing {
        dirs.iter().try_for_each(|dir| check_unused(&*env.disk, dir, false))?;
    }
    let mut expected_brokers = 0;
    let is_first_start = matches!(contents, Contents::Old | Contents::Nothing);
    if is_first_start {
        let old =
            (contents == Contents::Old).then(|| OldData::read(&*env.disk, config)).transpose()?;
        let old = old.map(Arc::new);
        let staging = match &old {
            Some(old) => Some(Staging::copy(&env.disk, old).await?),
            None => None,
        };
        let meeting = Meeting::new(config, env, old.as_deref());
        let admission = match &ensemble {
            Some(ensemble) => meeting.run(ensemble, called).await?,
            None => meeting.skip()?,
        };
        settle(config, env, &admission, staging)?;
        expected_brokers = admission.expected_brokers;
    }
    if !locks.is_empty() {
        config.use_log_dirs(volume::imported_dirs(&*env.disk, &dirs)?);
    }
    let standing = resume(config, env)?;
    if standing.is_none() && ensemble.is_some() {
        warn!(
            "This broker is a cluster of its own: its data was formatted without {CONNECT}, or by an \
             earlier release. Brokers with empty volumes become one cluster"
        );
    } else if standing.is_none() && locks.is_empty() {
        return Ok(None);
    }
    let mut presence = Presence::new(config, env, ensemble, standing);
    presence.expected_brokers = expected_brokers;
    presence.locks = locks;
    if !is_first_start {
        presence.check().await?;
    }
    Ok(Some(presence))
}

fn refuse_controllers(dirs: &[PathBuf]) -> String {
    format!(
        "{dirs:?} has the data of a broker with ZooKeeper. To import it, start once with that \
         broker's settings: with {CONNECT}, and without process.roles, metadata.log.dir and \
         controller.*. {START_AFRESH}"
    )
}

/// Applies the stored standing to the configuration, unless that has controllers of its own by now.
fn resume(config: &mut Config, env: &Environment) -> Result<Option<Standing>, String> {
    if config.names_controllers() {
        return Ok(None);
    }
    let dirs = &config.node().log_dirs;
    let Some(mut standing) = volume::load(&*env.disk, dirs)? else { return Ok(None) };
    let id = standing.me.id;
    volume::check_id(config, id)?;
    if standing.me.address != settings::address(config) {
        standing.me.move_to(settings::address(config));
        volume::store(&*env.disk, dirs, &standing)?;
    }
    let others = standing.others.iter().map(|member| member.address.clone()).collect();
    config.join_quorum(id, &standing.cluster.id, others).map_err(|error| error.to_string())?;
    Ok(Some(standing))
}

/// Makes the directories those of a member, in one last step.
fn settle(
    config: &Config,
    env: &Environment,
    admission: &Admission,
    staging: Option<Staging>,
) -> Result<(), String> {
    let Admission { standing, tree, .. } = admission;
    let old = staging.as_ref().map(Staging::old);
    let import = match (tree, old) {
        (Some(tree), _) => metadata::from_zookeeper(tree, old, standing, config)?,
        (None, Some(old)) => metadata::from_folders(old, standing, config),
        (None, None) => Import::default(),
    };
    let dirs = staging.as_ref().map_or_else(|| config.node().log_dirs.clone(), Staging::dirs);
    let mut records: Vec<_> = config.initial_users().into_iter().map(Into::into).collect();
    if standing.is_founder() {
        import.warnings.iter().for_each(|warning| warn!("{warning}"));
        records.extend(import.records);
    }
    format(config, env, &dirs, standing, records)?;
    if let Some(old) = old.filter(|_| tree.is_none()) {
        volume::store_provisional(&*env.disk, &dirs, &metadata::Provisional::of(old))?;
    }
    if let Some(staging) = staging {
        staging.commit(&import.topic_ids)?;
        info!(
            "Imported the data of the broker with ZooKeeper. Ottla works on a copy in \
             {IMPORT_PREFIX}*; the old files stay as they are"
        );
    }
    let Standing { cluster, me, .. } = standing;
    match standing.is_founder() {
        true => info!(
            "Broker {} founds cluster {}, with {} imported topics",
            me.id,
            cluster.id,
            import.topic_ids.len()
        ),
        false => {
            info!("Broker {} joins cluster {}, which it has found in ZooKeeper", me.id, cluster.id)
        }
    }
    Ok(())
}

/// The first directory gets the metadata log. Once that is formatted, the node formats the rest itself
/// if it is killed here.
fn format(
    config: &Config,
    env: &Environment,
    dirs: &[PathBuf],
    standing: &Standing,
    mut records: Vec<MetadataRecord>,
) -> Result<(), String> {
    let node_id = BrokerId(standing.me.id);
    for (index, dir) in dirs.iter().enumerate() {
        let failed =
            |error: &dyn std::fmt::Display| format!("cannot format {}: {error}", dir.display());
        env.disk.create_data_dir(dir, config.has_private_data()).map_err(|error| failed(&error))?;
        volume::store(&*env.disk, std::slice::from_ref(dir), standing)?;
        let directory_id = Some(env.random.uuid());
        if index == 0 {
            let name = config.node().controller_listener_names.first().cloned().unwrap_or_default();
            let (host, port) = standing.me.address.clone();
            let voter = Voter {
                key: ReplicaKey { id: node_id, directory: directory_id },
                endpoints: vec![VoterEndpoint { name, host, port }],
                kraft_versions: KRAFT_VERSIONS,
            };
            let voters = standing.is_founder().then(|| VoterSet::new([voter]));
            let records = std::mem::take(&mut records);
            let written = bootstrap::levels(&Levels::new(), voters.is_some()).and_then(|levels| {
                let now = env.clock.wall();
                bootstrap::format_with(&env.disk, dir, &levels, records, voters.as_ref(), now)
            });
            written.map_err(|error| failed(&error))?;
        }
        let identity =
            MetaProperties { cluster_id: standing.cluster.id.clone(), node_id, directory_id };
        identity.write(&*env.disk, dir).map_err(|error| failed(&error))?;
    }
    Ok(())
}
