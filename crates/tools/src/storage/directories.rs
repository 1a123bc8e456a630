//! `kafka-storage`: formats and inspects the log directories of a node.

use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;

use clap::{Parser, Subcommand};
use ottla_config::flags::Flags;
use ottla_config::{Config, Sources, images};
use ottla_metadata::raft;
use ottla_storage::log::file_names::{DirectoryState, PartitionDirectory};
use ottla_storage::log_manager::meta_properties::MetaProperties;
use ottla_storage::log_manager::verify::verify;
use ottla_system::sys::clock::SystemClock;
use ottla_system::sys::disk::Disk;
use ottla_system::sys::random::Random;
use ottla_system::sys::real_disk::RealDisk;
use ottla_types::uuid_text;

use super::format::{self, Platform, directories};
use super::set_aside;
use crate::cluster::features::{print_dependencies, print_mapping};
use crate::{Console, Failure, Given, Syntax, Tool};

/// The Kafka storage tool.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show which node and cluster the log directories belong to.
    Info {
        /// Properties file of the node.
        #[arg(short, long)]
        config: Option<PathBuf>,
    },
    /// Format the log directories of a node.
    Format(format::Arguments),
    /// Check the logs of a stopped node for damage; the exit code is 1 if there is any.
    Verify {
        /// Properties file of the node.
        #[arg(short, long)]
        config: Option<PathBuf>,
        /// Only this partition, such as orders-0; can be repeated.
        #[arg(long, value_name = "NAME")]
        partition: Vec<String>,
        /// Give up damaged records, even if another replica has them: their bytes move to *.damaged files.
        #[arg(long)]
        discard_damaged: bool,
    },
    /// List the data that a node has set aside instead of deleting it; put it back or discard it.
    SetAside(set_aside::Arguments),
    /// Shows the levels of all features that belong to a release.
    VersionMapping {
        /// A release, such as 4.0 or 4.0-IV1; the latest if it is missing.
        #[arg(short, long)]
        release_version: Option<String>,
    },
    /// Shows which other features a level depends on.
    FeatureDependencies {
        /// A feature and its level, such as group.version=1; may be repeated.
        #[arg(short, long, required = true, value_name = "FEATURE=LEVEL")]
        feature: Vec<String>,
    },
    /// Print a random id for a new cluster.
    RandomUuid,
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Commands("kafka-storage");

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        match self.command {
            Command::Info { config } => info(&load(config)?, &*RealDisk::shared(), console.out),
            Command::Format(arguments) => {
                let mut sources = Sources::from_process(arguments.config.clone(), Vec::new());
                let is_for_launch = images::read_as_launch(&mut sources);
                let config = load_for_format(sources)?;
                let platform = Platform {
                    disk: if config.is_temporary() {
                        RealDisk::temporary()
                    } else {
                        RealDisk::shared()
                    },
                    random: Random::from_system(),
                    now: SystemClock::shared().wall(),
                };
                match is_for_launch {
                    true => format::run_for_launch(arguments, &config, &platform, console.out),
                    false => format::run(&arguments, &config, &platform, console.out),
                }
            }
            Command::Verify { config, partition, discard_damaged } => {
                check(&load(config)?, &RealDisk::shared(), &partition, discard_damaged, console.out)
            }
            Command::SetAside(arguments) => {
                let config = load(arguments.config.clone())?;
                set_aside::run(&arguments, &config, &*RealDisk::shared(), console.out)
            }
            Command::VersionMapping { release_version } => {
                print_mapping(release_version.as_deref(), console.out)
            }
            Command::FeatureDependencies { feature } => {
                feature.iter().try_for_each(|text| print_dependencies(text, console.out))
            }
            Command::RandomUuid => {
                Ok(writeln!(console.out, "{}", uuid_text(Random::from_system().uuid()))?)
            }
        }
    }
}

fn load(file: Option<PathBuf>) -> Result<Config, Failure> {
    load_without_lookup(&Sources::from_process(file, Vec::new()))
}

fn load_without_lookup(sources: &Sources) -> Result<Config, Failure> {
    // A pipe can be read only once.
    let file = sources.file.as_deref().filter(|file| file.is_file());
    if let Some(Ok(text)) = file.map(crate::text_file::read_properties_text) {
        crate::report_paths(&text, crate::Spelling::Kafka);
    }
    let config = Flags { skips_lookup: true, ..Flags::default() }.load(sources);
    config.map_err(|error| Failure::Message(error.to_string()))
}

/// The controller's address can be stored. If that has the computer's name, the name must resolve.
fn load_for_format(sources: Sources) -> Result<Config, Failure> {
    let config = load_without_lookup(&sources)?;
    let controller = config.node().advertised_controller_listeners.first();
    if controller.is_some_and(|endpoint| endpoint.host == Some(ottla_config::host_name())) {
        return Config::load(sources).map_err(|error| Failure::Message(error.to_string()));
    }
    Ok(config)
}

fn info(config: &Config, disk: &dyn Disk, out: &mut dyn Write) -> Result<(), Failure> {
    let (mut found, mut problems) = (Vec::new(), Vec::new());
    let mut first: Option<MetaProperties> = None;
    for dir in directories(config) {
        let name = dir.display();
        if !disk.exists(&dir) {
            problems.push(format!("{name} does not exist"));
            continue;
        }
        if disk.list(&dir).is_err() {
            problems.push(format!("{name} is not a directory"));
            continue;
        }
        found.push(name.to_string());
        match (MetaProperties::read(disk, &dir), &first) {
            (Err(error), _) => problems.push(format!("Error loading {error}")),
            (Ok(None), _) => problems.push(format!("{name} is not formatted.")),
            (Ok(Some(read)), None) => first = Some(read),
            (Ok(Some(read)), Some(first)) if read.cluster_id != first.cluster_id => {
                problems.push("Mismatched cluster IDs between storage directories.".into());
            }
            (Ok(Some(read)), Some(first)) if read.node_id != first.node_id => {
                problems.push("Mismatched node IDs between storage directories.".into());
            }
            (Ok(Some(_)), Some(_)) => {}
        }
    }
    if !found.is_empty() {
        writeln!(out, "{}", list("Found log directory:", "Found log directories:", &found))?;
    }
    if let Some(first) = first {
        let all = first.assignments();
        let all: Vec<_> = all.iter().map(|(key, value)| format!("{key}={value}")).collect();
        writeln!(out, "Found metadata: {{{}}}\n", all.join(", "))?;
    }
    match problems.is_empty() {
        true => Ok(()),
        false => Err(Failure::Printed(list("Found problem:", "Found problems:", &problems))),
    }
}

fn check(
    config: &Config,
    disk: &Arc<dyn Disk>,
    only: &[String],
    discards: bool,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let is_here = |name: &String| {
        PartitionDirectory::parse(name).is_some_and(|it| it.state == DirectoryState::Current)
            && directories(config).iter().any(|dir| disk.exists(&dir.join(name)))
    };
    if let Some(name) = only.iter().find(|name| !is_here(name)) {
        return Err(Failure::Message(format!("This node has no partition {name:?}.")));
    }
    let wanted = |name: &str| only.is_empty() || only.iter().any(|it| it == name);
    let (mut problems, mut discarded) = (Vec::new(), Vec::new());
    for dir in directories(config) {
        let name = dir.display();
        match verify(disk, &dir, &wanted, discards) {
            Ok(report) => {
                writeln!(
                    out,
                    "Checked {} segment{} ({} bytes) in {name}",
                    report.segments,
                    if report.segments == 1 { "" } else { "s" },
                    report.bytes
                )?;
                (if discards { &mut discarded } else { &mut problems }).extend(report.findings);
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                return Err(Failure::Message(format!("{name} is in use: stop the node first.")));
            }
            Err(error) => problems.push(format!("{name} cannot be checked: {error}")),
        }
        let metadata = raft::verify(&**disk, &dir);
        problems.extend(
            metadata.unwrap_or_else(|it| {
                vec![format!("The metadata in {name} cannot be checked: {it}")]
            }),
        );
    }
    if !discarded.is_empty() {
        writeln!(out, "{}", list("Given up:", "Given up:", &discarded))?;
    }
    match problems.is_empty() {
        true => Ok(()),
        false => Err(Failure::Printed(list("Found problem:", "Found problems:", &problems))),
    }
}

fn list(one: &str, many: &str, items: &[String]) -> String {
    let items: String = items.iter().map(|item| format!("\n  {item}")).collect();
    format!("{}{items}\n", if items.matches('\n').count() == 1 { one } else { many })
}
