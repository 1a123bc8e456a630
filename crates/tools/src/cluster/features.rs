//! `kafka-features`: shows and changes the levels of features.

use std::io::Write;

use clap::{Args, Parser, Subcommand};
use ottla_client::{Client, check};
use ottla_metadata::cluster::METADATA_VERSION;
use ottla_protocol::messages::api_versions_request::ApiVersionsRequest;
use ottla_protocol::messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use ottla_protocol::messages::update_features_response::UpdateFeaturesResponse;
use ottla_types::{Sort as _, SortedMap};

use super::release::{LATEST, highest_level, level_of_release, levels_of_features, name_of_level};
use crate::{ConnectToAny, Console, Failure, Given, Syntax, Tool};

/// Shows and changes the levels of a cluster's features, such as metadata.version.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    connect: ConnectToAny,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Shows each feature's current level, and the range that is supported.
    Describe {
        /// Ask this node instead of any.
        #[arg(long, allow_hyphen_values = true)]
        node_id: Option<i32>,
    },
    /// Raises the levels of features.
    Upgrade(Change),
    /// Lowers the levels of features.
    Downgrade {
        #[command(flatten)]
        change: Change,
        /// Also if metadata may be lost.
        #[arg(long)]
        r#unsafe: bool,
    },
    /// Turns features off, which sets their level to 0.
    Disable {
        /// A feature; may be repeated.
        #[arg(long)]
        feature: Vec<String>,
        /// Also if metadata may be lost.
        #[arg(long)]
        r#unsafe: bool,
        /// Only checks whether the change is possible.
        #[arg(long)]
        dry_run: bool,
    },
    /// Shows the levels of all features that belong to a release.
    VersionMapping {
        /// A release, such as 4.0 or 4.0-IV1; the latest if it is missing.
        #[arg(long)]
        release_version: Option<String>,
    },
    /// Shows which other features a level depends on.
    FeatureDependencies {
        /// A feature and its level, such as group.version=1; may be repeated.
        #[arg(long, required = true, value_name = "FEATURE=LEVEL")]
        feature: Vec<String>,
    },
}

#[derive(Debug, Args)]
struct Change {
    /// Old option for the release of metadata.version, such as 3.3-IV3.
    #[arg(long)]
    metadata: Option<String>,
    /// The release to whose levels all features are set.
    #[arg(long)]
    release_version: Option<String>,
    /// A feature and its new level; may be repeated.
    #[arg(long, value_name = "FEATURE=LEVEL")]
    feature: Vec<String>,
    /// Only checks whether the change is possible.
    #[arg(long)]
    dry_run: bool,
}

/// The kind of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Upgrade = 1,
    SafeDowngrade = 2,
    UnsafeDowngrade = 3,
}

fn downgrade(is_unsafe: bool) -> Kind {
    if is_unsafe { Kind::UnsafeDowngrade } else { Kind::SafeDowngrade }
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::TerseCommands("kafka-features");

    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let connect = || {
            self.connect.require_one(
                given,
                "You must specify either --bootstrap-controller or --bootstrap-server.",
            )?;
            self.connect.client("adminclient-1")
        };
        match &self.command {
            Command::Describe { node_id } => describe(&mut connect()?, *node_id, console),
            Command::Upgrade(change) => {
                let levels = change.levels(Kind::Upgrade, console)?;
                update(&mut connect()?, "upgrade", &levels, Kind::Upgrade, change.dry_run, console)
            }
            Command::Downgrade { change, r#unsafe } => {
                let kind = downgrade(*r#unsafe);
                let levels = change.levels(kind, console)?;
                update(&mut connect()?, "downgrade", &levels, kind, change.dry_run, console)
            }
            Command::Disable { feature, r#unsafe, dry_run } => {
                let mut levels = SortedMap::new();
                for name in feature {
                    add(&mut levels, name, 0)?;
                }
                let kind = downgrade(*r#unsafe);
                update(&mut connect()?, "disable", &levels, kind, *dry_run, console)
            }
            Command::VersionMapping { release_version } => {
                print_mapping(release_version.as_deref(), console.out)
            }
            Command::FeatureDependencies { feature } => {
                feature.iter().try_for_each(|text| print_dependencies(text, console.out))
            }
        }
    }
}

/// Prints the levels that belong to a release.
pub fn print_mapping(release: Option<&str>, out: &mut dyn Write) -> Result<(), Failure> {
    let release = release.unwrap_or(LATEST);
    let level = level_of_release(release, true).map_err(Failure::Message)?;
    writeln!(out, "{METADATA_VERSION}={level} ({release})")?;
    for (name, level) in levels_of_features(level) {
        writeln!(out, "{name}={level}")?;
    }
    Ok(())
}

/// Prints what a level of a feature depends on: in Kafka 4.4 there are no such dependencies.
pub fn print_dependencies(text: &str, out: &mut dyn Write) -> Result<(), Failure> {
    let (name, level) = name_and_level(text)?;
    if name == METADATA_VERSION {
        let release = name_of_level(level)
            .ok_or_else(|| Failure::Message(format!("Unknown {METADATA_VERSION} {level}")))?;
        return Ok(writeln!(out, "{name}={level} ({release}) has no dependencies.")?);
    }
    match highest_level(name) {
        None => Err(Failure::Message(format!("Unknown feature: {name}"))),
        Some(highest) if !(0..=highest).contains(&level) => {
            Err(Failure::Message(format!("No feature:{name} with feature level {level}")))
        }
        Some(_) => Ok(writeln!(out, "{name}={level} has no dependencies.")?),
    }
}

fn name_and_level(text: &str) -> Result<(&str, i16), Failure> {
    let wrong =
        |why: &str| Failure::Message(format!("Can't parse feature=level string {text}: {why}"));
    let (name, level) = text.split_once('=').ok_or_else(|| wrong("equals sign not found."))?;
    let level = level.trim();
    let number =
        level.parse().map_err(|_| wrong(&format!("unable to parse {level} as a short.")))?;
    Ok((name.trim(), number))
}

type Levels = SortedMap<String, i16>;

fn add(levels: &mut Levels, name: &str, level: i16) -> Result<(), Failure> {
    match levels.insert(name.to_owned(), level) {
        None => Ok(()),
        Some(_) => Err(Failure::Message(format!("Feature {name} was specified more than once."))),
    }
}

fn describe(
    client: &mut Client,
    node: Option<i32>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if let Some(node) = node.filter(|node| *node < 0) {
        return Err(Failure::Message(format!("Invalid node id {node}: must be non-negative.")));
    }
    let versions = client.retry(|client| {
        let connection = match node {
            Some(node) => client.broker(node)?,
            None => client.any()?,
        };
        Ok(connection.versions().clone())
    })?;
    let epoch = match versions.finalized_features_epoch {
        -1 => "-".to_owned(),
        epoch => epoch.to_string(),
    };
    let mut supported = versions.supported_features;
    supported.order_by(|a, b| a.name.cmp(&b.name));
    for feature in &supported {
        let finalized = versions.finalized_features.iter().find(|one| one.name == feature.name);
        let shown = |level: i16| match &*feature.name {
            METADATA_VERSION => {
                name_of_level(level).map_or_else(|| format!("UNKNOWN {level}"), str::to_owned)
            }
            _ => level.to_string(),
        };
        writeln!(
            console.out,
            "Feature: {:<40}\tSupportedMinVersion: {:<15}\tSupportedMaxVersion: \
             {:<15}\tFinalizedVersionLevel: {:<15}\tEpoch: {epoch}",
            feature.name,
            shown(feature.min_version),
            shown(feature.max_version),
            shown(finalized.map_or(0, |one| one.max_version_level)),
        )?;
    }
    Ok(())
}

impl Change {
    /// The requested levels.
    fn levels(&self, kind: Kind, console: &mut Console<'_>) -> Result<Levels, Failure> {
        let mut levels = Levels::new();
        if let Some(release) = &self.release_version {
            if self.metadata.is_some() || !self.feature.is_empty() {
                return Err(Failure::message(
                    "Can not specify `release-version` with other feature flags.",
                ));
            }
            let metadata_version = level_of_release(release, true).map_err(Failure::Message)?;
            levels.insert(METADATA_VERSION.to_owned(), metadata_version);
            let others = levels_of_features(metadata_version);
            let others = others.filter(|(_, level)| kind != Kind::Upgrade || *level > 0);
            levels.extend(others.map(|(name, level)| (name.to_owned(), level)));
            return Ok(levels);
        }
        if let Some(release) = &self.metadata {
            writeln!(
                console.err,
                " `metadata` flag is deprecated and may be removed in a future release."
            )?;
            let level = level_of_release(release, true).map_err(Failure::Message)?;
            levels.insert(METADATA_VERSION.to_owned(), level);
        }
        for text in &self.feature {
            let (name, level) = name_and_level(text)?;
            add(&mut levels, name, level)?;
        }
        Ok(levels)
    }
}

fn wait_for_levels(client: &mut Client, levels: &Levels) {
    let request = ApiVersionsRequest {
        client_software_name: "ottla".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    };
    client.wait_until_visible(&request, &|response| {
        let has_level = |(name, level): (&String, &i16)| {
            let feature = response.finalized_features.iter().find(|it| *it.name == **name);
            feature.map_or(0, |it| it.max_version_level) == *level
        };
        response.error_code != 0 || levels.iter().all(has_level)
    });
}

fn update(
    client: &mut Client,
    what: &str,
    levels: &Levels,
    kind: Kind,
    is_dry_run: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if levels.is_empty() {
        return Err(Failure::Message(format!("You must specify at least one feature to {what}")));
    }
    let update = |(name, level): (&String, &i16)| FeatureUpdateKey {
        feature: name.as_str().into(),
        max_version_level: *level,
        upgrade_type: kind as i8,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest {
        feature_updates: levels.iter().map(update).collect(),
        validate_only: is_dry_run,
        ..Default::default()
    };
    let answer = client.retry(|client| {
        let answer: UpdateFeaturesResponse = client.call_controller(&request)?;
        check(answer.error_code, answer.error_message.as_ref())?;
        Ok(answer)
    });
    let mut failures = 0;
    for (name, level) in levels {
        // Since version 2, either all features are updated or none.
        let error = match &answer {
            Err(error) => Some(error.to_string()),
            Ok(answer) => {
                let result = answer.results.iter().find(|result| *result.feature == **name);
                let result =
                    result.map_or(Ok(()), |one| check(one.error_code, one.error_message.as_ref()));
                result.err().map(|error| error.to_string())
            }
        };
        let to = if what == "disable" { String::new() } else { format!(" to {level}") };
        if let Some(error) = error {
            let could = if is_dry_run { "Can not" } else { "Could not" };
            writeln!(console.out, "{could} {what} {name}{to}. {error}")?;
            failures += 1;
        } else {
            let was = if is_dry_run { "can be" } else { "was" };
            writeln!(console.out, "{name} {was} {what}d{to}.")?;
        }
    }
    if failures == 0 && !is_dry_run {
        wait_for_levels(client, levels);
    }
    match failures {
        0 => Ok(()),
        _ => Err(Failure::Message(format!(
            "{failures} out of {} operation(s) failed.",
            levels.len()
        ))),
    }
}
