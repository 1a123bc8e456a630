//! `kafka-storage format`: writes `meta.properties` to the log directories, and the first snapshot
//! of a new cluster to the metadata directory.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use ottla_config::Config;
use ottla_metadata::cluster::METADATA_VERSION;
use ottla_metadata::controller::bootstrap;
use ottla_metadata::controller::bootstrap::Levels;
use ottla_metadata::raft::{KRAFT_VERSIONS, ReplicaKey, Voter, VoterEndpoint, VoterSet};
use ottla_protocol::messages::user_scram_credential_record::UserScramCredentialRecord;
use ottla_security::credentials;
use ottla_storage::log_manager::meta_properties::MetaProperties;
use ottla_system::sys::disk::Disk;
use ottla_system::sys::random::Random;
use ottla_types::{BrokerId, DirectoryId, HostPort, SortedSet, Timestamp, parse_uuid};

use crate::Failure;
use crate::cluster::release::{level_of_release, name_of_level};

#[derive(Debug, Args)]
pub struct Arguments {
    /// Properties file of the node.
    #[arg(short, long)]
    pub config: Option<PathBuf>,
    /// The id of the cluster. `storage random-uuid` prints a new one.
    #[arg(short = 't', long)]
    cluster_id: String,
    /// Ignore directories that are already formatted, instead of failing.
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    /// The release whose feature levels the cluster starts with, such as 4.1 or 4.1-IV0.
    #[arg(short = 'r', long)]
    release_version: Option<String>,
    /// Level of one feature, such as kraft.version=1. Can be repeated.
    #[arg(short = 'f', long = "feature", value_name = "FEATURE=LEVEL")]
    features: Vec<String>,
    /// Make this controller the only voter of a quorum that others can join.
    #[arg(short = 's', long, conflicts_with_all = ["no_initial_controllers", "initial_controllers"])]
    standalone: bool,
    /// Join a quorum that is formatted elsewhere.
    #[arg(short = 'N', long, conflicts_with = "initial_controllers")]
    no_initial_controllers: bool,
    /// The first voters, as id@host:port:directory separated by commas.
    #[arg(short = 'I', long, value_name = "VOTERS")]
    initial_controllers: Option<String>,
    /// A user of the new cluster, such as SCRAM-SHA-256=[name=alice,password=secret]. Can be
    /// repeated, and counts on controllers.
    #[arg(short = 'S', long)]
    add_scram: Vec<String>,
}

/// What formatting needs of the computer that it runs on.
pub struct Platform {
    /// Where the directories are.
    pub disk: Arc<dyn Disk>,
    /// For ids of directories.
    pub random: Random,
    /// Now.
    pub now: Timestamp,
}

pub fn run(
    arguments: &Arguments,
    config: &Config,
    platform: &Platform,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let mut users = config.initial_users();
    for text in &arguments.add_scram {
        users.push(credentials::parse_argument(text).map_err(Failure::Message)?);
    }
    let voters = voters(arguments, config, &platform.random)?;
    // Without fixed voters the quorum is dynamic, wherever its first voters are given.
    let levels = levels(arguments, config.node().voters.is_empty())?;
    let new = unformatted(arguments, config, &*platform.disk)?;
    if new.is_empty() {
        writeln!(out, "All of the log directories are already formatted.")?;
        return Ok(());
    }
    let release = name_of_level(levels.get(METADATA_VERSION).copied().unwrap_or(0));
    let release = release.unwrap_or_default();
    for dir in new {
        let kind = kind(&dir, config, voters.as_ref());
        let name = dir.display();
        writeln!(out, "Formatting {kind} {name} with {METADATA_VERSION} {release}.")?;
        format_one(&dir, arguments, config, platform, (&levels, &users, voters.as_ref()))?;
    }
    Ok(())
}

/// Formats for the image's `launch`, which also starts nodes whose settings name no quorum.
pub fn run_for_launch(
    mut arguments: Arguments,
    config: &Config,
    platform: &Platform,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    if config.uses_zookeeper() {
        return Ok(writeln!(
            out,
            "WARN kafka-storage format and its options have no effect: with zookeeper.connect, the \
             broker formats its directories when it has found its cluster. Add users with \
             kafka-configs after the start."
        )?);
    }
    let has_choice = arguments.no_initial_controllers || arguments.initial_controllers.is_some();
    let is_alone = config.node().is_controller && !config.has_quorum_settings();
    arguments.standalone |= is_alone && !has_choice;
    run(&arguments, config, platform, out)
}

fn refuse<T>(text: impl Into<String>) -> Result<T, Failure> {
    Err(Failure::Message(text.into()))
}

fn format_one(
    dir: &Path,
    arguments: &Arguments,
    config: &Config,
    platform: &Platform,
    (levels, users, voters): (&Levels, &[UserScramCredentialRecord], Option<&VoterSet>),
) -> Result<(), Failure> {
    let (node, me) = (config.node(), BrokerId(config.node().id));
    let is_metadata = dir == node.metadata_log_dir;
    platform.disk.create_data_dir(dir, config.has_private_data())?;
    let as_voter = voters.filter(|_| is_metadata).and_then(|voters| voters.get(me)?.key.directory);
    if is_metadata && node.is_controller {
        bootstrap::format_metadata(&platform.disk, dir, levels, users, voters, platform.now)
            .map_err(|error| Failure::Message(error.to_string()))?;
    }
    let identity = MetaProperties {
        cluster_id: arguments.cluster_id.clone(),
        node_id: me,
        directory_id: Some(as_voter.unwrap_or_else(|| platform.random.uuid())),
    };
    Ok(identity.write(&*platform.disk, dir)?)
}

fn kind(dir: &Path, config: &Config, voters: Option<&VoterSet>) -> &'static str {
    let node = config.node();
    match voters {
        _ if dir != node.metadata_log_dir => "data directory",
        None => "metadata directory",
        Some(voters) if voters.get(BrokerId(node.id)).is_some() => {
            "dynamic metadata voter directory"
        }
        Some(_) => "dynamic metadata directory",
    }
}

/// All directories of the node, each once, sorted.
pub fn directories(config: &Config) -> SortedSet<PathBuf> {
    let node = config.node();
    node.log_dirs.iter().chain([&node.metadata_log_dir]).cloned().collect()
}

/// Directories that are not formatted yet. Those that are must belong to this node and cluster.
fn unformatted(
    arguments: &Arguments,
    config: &Config,
    disk: &dyn Disk,
) -> Result<Vec<PathBuf>, Failure> {
    let mut new = Vec::new();
    for dir in directories(config) {
        let known = MetaProperties::read(disk, &dir)
            .map_err(|error| Failure::Message(error.to_string()))?;
        let name = dir.display().to_string();
        match known {
            None => new.push(dir),
            Some(known) if known.cluster_id != arguments.cluster_id => {
                return refuse(format!(
                    "Invalid cluster.id in: {name}/meta.properties. Expected {}, but read {}",
                    arguments.cluster_id, known.cluster_id
                ));
            }
            Some(known) if known.node_id.0 != config.node().id => {
                return refuse(format!(
                    "Invalid node.id in: {name}/meta.properties. Expected {}, but read {}",
                    config.node().id,
                    known.node_id
                ));
            }
            Some(_) if !arguments.ignore_formatted => {
                return refuse(format!(
                    "Log directory {name} is already formatted. Use --ignore-formatted to ignore \
                     this directory and format the others."
                ));
            }
            Some(_) => {}
        }
    }
    Ok(new)
}

/// The requested levels, with those of a new cluster for all other features.
fn levels(arguments: &Arguments, dynamic: bool) -> Result<Levels, Failure> {
    let mut asked = Levels::new();
    for text in &arguments.features {
        let parts = text.split_once('=').and_then(|(name, level)| {
            Some((name.trim().to_owned(), level.trim().parse::<i16>().ok()?))
        });
        let Some((name, level)) = parts else {
            return refuse(format!("Can't parse feature=level string {text}"));
        };
        asked.insert(name, level);
    }
    if let Some(release) = &arguments.release_version {
        if asked.contains_key(METADATA_VERSION) {
            return refuse(
                "Use --release-version instead of --feature metadata.version=X to avoid ambiguity.",
            );
        }
        let level = level_of_release(release, false).map_err(Failure::Message)?;
        asked.insert(METADATA_VERSION.to_owned(), level);
    }
    bootstrap::levels(&asked, dynamic).map_err(|error| Failure::Message(error.to_string()))
}

/// The voters to write to the metadata log, if it contains them.
fn voters(
    arguments: &Arguments,
    config: &Config,
    random: &Random,
) -> Result<Option<VoterSet>, Failure> {
    let node = config.node();
    let wants_voters = arguments.standalone || arguments.initial_controllers.is_some();
    if !node.voters.is_empty() && wants_voters {
        return refuse(
            "You cannot specify controller.quorum.voters and format the node with \
             --initial-controllers or --standalone. If you want to use dynamic quorum, please remove \
             controller.quorum.voters and specify controller.quorum.bootstrap.servers instead.",
        );
    }
    let listener = node.controller_listener_names.first().cloned().unwrap_or_default();
    if let Some(text) = &arguments.initial_controllers {
        return parse_voters(text, &listener).map(Some);
    }
    if arguments.standalone {
        if !node.is_controller {
            return refuse("You can only use --standalone on a controller.");
        }
        let endpoint = node.advertised_controller_listeners.first();
        let (host, port) = endpoint.map_or(("localhost", 0), |endpoint| {
            (endpoint.host.as_deref().unwrap_or("localhost"), endpoint.port)
        });
        let me = voter(BrokerId(node.id), host, port, random.uuid(), &listener);
        return Ok(Some(VoterSet::new([me])));
    }
    if node.is_controller && node.voters.is_empty() && !arguments.no_initial_controllers {
        return refuse(
            "Because controller.quorum.voters is not set on this controller, you must specify one of \
             the following: --standalone, --initial-controllers, or --no-initial-controllers.",
        );
    }
    Ok(None)
}

fn voter(id: BrokerId, host: &str, port: u16, directory: DirectoryId, listener: &str) -> Voter {
    let endpoint = VoterEndpoint { name: listener.to_owned(), host: host.to_owned(), port };
    Voter {
        key: ReplicaKey { id, directory: Some(directory) },
        endpoints: vec![endpoint],
        kraft_versions: KRAFT_VERSIONS,
    }
}

/// Reads `id@host:port:directory,…`.
fn parse_voters(text: &str, listener: &str) -> Result<VoterSet, Failure> {
    let parse = |entry: &str| {
        let (id, rest) = entry.split_once('@')?;
        let (address, directory) = rest.rsplit_once(':')?;
        let HostPort(host, port) = HostPort::parse(address)?;
        let id = id.parse().ok().filter(|id| *id >= 0).filter(|_| !host.is_empty())?;
        Some(voter(BrokerId(id), host, port, parse_uuid(directory)?, listener))
    };
    let mut voters = Vec::new();
    for entry in text.split(',') {
        match parse(entry.trim()) {
            Some(voter) => voters.push(voter),
            None => {
                return refuse(format!(
                    "{entry} is not of the form id@hostname:port:directory, the directory being an id"
                ));
            }
        }
    }
    let count = voters.len();
    let set = VoterSet::new(voters);
    if set.len() != count {
        return refuse("A voter is listed twice in --initial-controllers.");
    }
    Ok(set)
}

/// Runs the command with these flags on a simulated disk, and returns its output or error.
#[cfg(any(test, feature = "testing"))]
pub fn format_storage(
    flags: &str,
    config: &Config,
    disk: Arc<dyn Disk>,
    random: Random,
    now: Timestamp,
) -> Result<String, String> {
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        arguments: Arguments,
    }

    let line = Line::try_parse_from(["format"].into_iter().chain(flags.split_whitespace()));
    let (line, mut out) = (line.map_err(|error| error.to_string())?, Vec::new());
    run(&line.arguments, config, &Platform { disk, random, now }, &mut out)
        .map_err(|error| error.to_string())?;
    String::from_utf8(out).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::memory_disk::MemoryDisk;

    use super::*;

    const VOTERS: &str = "controller.quorum.voters";

    /// Runs the command with these flags and settings, and returns its output or error.
    fn format(disk: &MemoryDisk, flags: &str, settings: &[(&str, &str)]) -> Result<String, String> {
        let (flags, config) = (format!("-t id {flags}"), Config::from_overrides(settings).unwrap());
        format_storage(&flags, &config, disk.shared(), Random::from_seed(1), Timestamp(1000))
    }

    #[test]
    fn every_directory_is_formatted_once() {
        let disk = MemoryDisk::new();
        let dirs = [("log.dirs", "/a,/b"), ("metadata.log.dir", "/c")];
        let out = format(&disk, "--standalone", &dirs).unwrap();
        assert_eq!(
            out,
            "Formatting data directory /a with metadata.version 4.4-IV2.\n\
             Formatting data directory /b with metadata.version 4.4-IV2.\n\
             Formatting dynamic metadata voter directory /c with metadata.version 4.4-IV2.\n"
        );
        let identity =
            |dir| MetaProperties::read(&*disk.shared(), Path::new(dir)).unwrap().unwrap();
        assert_eq!((identity("/a").cluster_id.as_str(), identity("/a").node_id.0), ("id", 1));
        assert_ne!(identity("/a").directory_id, identity("/b").directory_id);
        let snapshot = "/c/__cluster_metadata-0/00000000000000000000-0000000000.checkpoint";
        assert!(disk.shared().exists(Path::new(snapshot)));

        let again = format(&disk, "--standalone", &dirs).unwrap_err();
        assert!(again.starts_with("Log directory /a is already formatted."), "{again}");
        let out = format(&disk, "--standalone --ignore-formatted", &dirs).unwrap();
        assert_eq!(out, "All of the log directories are already formatted.\n");
        let other = format(&disk, "-s -g", &[("log.dirs", "/a"), ("node.id", "7")]).unwrap_err();
        assert!(other.contains("Expected 7, but read 1"), "{other}");
    }

    #[test]
    fn voters_are_given_by_one_option_only() {
        let disk = MemoryDisk::new();
        let fixed = [(VOTERS, "1@localhost:9093"), ("log.dirs", "/d")];
        assert!(format(&disk, "-s", &fixed).unwrap_err().starts_with("You cannot specify"));
        let none = [("log.dirs", "/d")];
        assert!(format(&disk, "", &none).unwrap_err().contains("must specify one of"));
        assert!(format(&disk, "-s -N", &none).unwrap_err().contains("cannot be used with"));
        let out = format(&disk, "", &fixed).unwrap();
        assert!(out.starts_with("Formatting metadata directory /d"), "{out}");
        let first = "-I 1@host:9093:JEXY6aqzQY-32P5TStzaFg,2@[::1]:9093:MvDxzVmcRsaTz33bUuRU6A";
        let out = format(&disk, first, &[("log.dirs", "/e")]).unwrap();
        assert!(out.starts_with("Formatting dynamic metadata voter directory /e"), "{out}");
        let identity = MetaProperties::read(&*disk.shared(), Path::new("/e")).unwrap().unwrap();
        assert_eq!(identity.directory_id, parse_uuid("JEXY6aqzQY-32P5TStzaFg"));
        assert!(format(&disk, "-I 1@host:9093", &[("log.dirs", "/f")]).is_err());
    }

    #[test]
    fn levels_come_from_the_release_or_from_options() {
        let disk = MemoryDisk::new();
        let try_with = |flags: &str| format(&disk, flags, &[("log.dirs", "/x")]);
        assert!(try_with("-s -r 9.9").unwrap_err().contains("Unknown metadata.version '9.9'"));
        assert!(try_with("-s -f group.version").unwrap_err().contains("Can't parse"));
        assert!(try_with("-s -f no.version=1").unwrap_err().contains("Unsupported feature"));
        assert!(try_with("-s -r 4.0 -f metadata.version=25").unwrap_err().contains("ambiguity"));
        let old = try_with("-s -r 3.4 -S SCRAM-SHA-256=[name=a,password=b]").unwrap_err();
        assert!(old.starts_with("SCRAM is only supported"), "{old}");
        assert!(try_with("-s -r 4.0").unwrap().ends_with("metadata.version 4.0-IV3.\n"));
    }
}
