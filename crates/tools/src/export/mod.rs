//! `ottla export`: writes the topics and schemas of a cluster, and on request its records and offsets,
//! to a folder for `--seed`.
//!
//! It only reads. It joins no group, and asks only about topics and groups that the cluster has listed,
//! since other questions can create topics. What the cluster refuses is a *gap*: the export goes on, to
//! name all of them, and then writes nothing unless it has `--partial`.

mod offsets;
mod plan;
mod records;
mod staging;
mod subjects;
mod topics;

use std::fmt::Display;
use std::io::Write;
use std::path::PathBuf;

use clap::{Parser, value_parser};

use self::plan::Extent;
use self::staging::Staging;
use self::topics::Topics;
use crate::client::{Client, ClientError};
use crate::client_config::ClientConfig;
use crate::escape::visible;
use crate::folder::{INCOMPLETE, SCHEMAS, summary};
use crate::pattern::Pattern;
use crate::progress::Progress;
use crate::records::consume::{MAX_LAST, time};
use crate::records::topic_options::{ClusterOptions, explain};
use crate::schemas::options::RegistryOption;
use crate::types::SortedMap;
use crate::{Console, Failure, Given, Syntax, Tool, stop_on_signals, variables};

/// Names in one message.
const MAX_LISTED: usize = 10;

/// Write the topics and schemas of a cluster to a folder, for `ottla --seed`. It only reads.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  ottla export kafka/ --command-config team.properties --last 1000
  ottla export kafka/ --all-records-of 'countries|rates' --groups
  ottla --dev --seed kafka/")]
pub struct Options {
    /// The folder. The files of an earlier export are replaced, and others stay.
    folder: PathBuf,
    /// Takes only this topic; may be repeated.
    #[arg(short, long, value_name = "NAME")]
    topic: Vec<String>,
    /// Takes only the topics whose whole name matches, besides those of --topic.
    #[arg(long, value_name = "REGEX")]
    include: Option<String>,
    /// Leaves out the topics whose whole name matches.
    #[arg(long, value_name = "REGEX")]
    exclude: Option<String>,
    /// Takes the last N records of each partition.
    #[arg(long, group = "records", value_name = "N", value_parser = value_parser!(u32).range(..=MAX_LAST))]
    last: Option<u32>,
    /// Takes the records since a time: 10m, 2h30m, 7d, 2026-01-31T12:00Z, or milliseconds since 1970.
    #[arg(long, group = "records", value_name = "TIME", value_parser = time)]
    since: Option<i64>,
    /// Takes all records.
    #[arg(long, group = "records")]
    all_records: bool,
    /// Takes records only from the topics whose whole name matches.
    #[arg(long, value_name = "REGEX", requires = "records")]
    records_of: Option<String>,
    /// Takes all records of the topics whose whole name matches, whatever it takes of others.
    #[arg(long, value_name = "REGEX")]
    all_records_of: Option<String>,
    /// Takes the offsets of all consumer groups.
    #[arg(long)]
    groups: bool,
    /// Takes the offsets of this group; may be repeated.
    #[arg(short, long, value_name = "NAME", conflicts_with = "groups")]
    group: Vec<String>,
    /// Takes no schemas, even if a registry is named.
    #[arg(long, conflicts_with = "schema_registry")]
    no_schemas: bool,
    /// Writes the folder even if parts cannot be read. Its incomplete.txt lists them.
    #[arg(long)]
    partial: bool,
    #[command(flatten)]
    cluster: ClusterOptions,
    #[command(flatten)]
    registry: RegistryOption,
}

/// An export in progress.
struct Export<'e> {
    options: &'e Options,
    client: Client,
    files: Staging,
    progress: Progress,
    gaps: Vec<String>,
    err: &'e mut dyn Write,
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Native;

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let mut config = ClientConfig::new(&self.cluster.properties()?);
        let cluster = self.cluster.name(&config)?;
        // The registry of this computer or shell says nothing about a cluster that is named otherwise.
        let is_registry_named = config.text(variables::REGISTRY_SETTING).is_some()
            || self.registry.is_given()
            || variables::registry().is_some()
                && (cluster.variable.is_some() || cluster.is_default());
        let registry = (!self.no_schemas).then(|| self.registry.client(&mut config)).transpose()?;
        let mut client = self.cluster.client(config, "ottla-export")?;
        client.metadata(Some(&[])).map_err(|error| explain("", error))?;
        // The bootstrap server may restart meanwhile.
        client.remember_brokers();
        stop_on_signals(&client)?;
        writeln!(console.err, "Reading from {cluster}.")?;
        let files = Staging::begin(&self.folder)?;
        let progress = Progress::new(true);
        let mut export =
            Export { options: &self, client, files, progress, gaps: Vec::new(), err: console.err };

        let topics = export.topics()?;
        let chosen = self.extents(&topics)?;
        let mut registry =
            registry.filter(|_| is_registry_named || cluster.is_default() && topics.has_registry);
        // A wrong login should not show only after gigabytes.
        match &registry {
            Some(client) if !export.reaches(client)? => registry = None,
            None if !self.no_schemas => export.tell("No schemas are read. Name a registry with --schema-registry or the setting schema.registry.url."),
            _ => {}
        }
        // Each part is read before what it refers to: offsets, their records, and their schemas.
        let offsets = export.offsets(&topics)?;
        let records = export.records(&topics, &chosen, &offsets)?;
        let subjects = registry.map_or(Ok(0), |it| export.subjects(&it))?;
        // A registry hides subjects from a user without rights.
        if subjects == 0
            && !self.no_schemas
            && export.files.outdated().any(|it| it.starts_with(SCHEMAS))
        {
            export.gap(
                "any schema",
                &"the previous export has some. To remove them, add --no-schemas.",
            );
        }
        export.finish()?;
        let counts = summary(topics.partitions.len(), subjects, records, offsets.len());
        writeln!(console.err, "Wrote {counts} to {}.", self.folder.display())?;
        Ok(())
    }
}

impl Options {
    /// Which records to take, for the topics of which any are wanted.
    fn extents(&self, topics: &Topics) -> Result<SortedMap<String, Extent>, Failure> {
        let usual = self.last.map(Extent::Last).or_else(|| self.since.map(Extent::Since));
        let usual = usual.or_else(|| self.all_records.then_some(Extent::All));
        let mut chosen = SortedMap::new();
        for (text, extent) in [
            (&self.records_of, usual),
            (&self.all_records_of, self.all_records_of.as_ref().map(|_| Extent::All)),
        ] {
            let Some(extent) = extent else { continue };
            let pattern = pattern(text.as_deref())?;
            let names = topics
                .partitions
                .keys()
                .filter(|name| pattern.as_ref().is_none_or(|it| it.is_match(name)));
            if let (Some(text), None) = (text, names.clone().next()) {
                return Err(Failure::Told(format!("No topic matches {text}.")));
            }
            chosen.extend(names.map(|name| (name.clone(), extent)));
        }
        Ok(chosen)
    }
}

fn pattern(text: Option<&str>) -> Result<Option<Pattern>, Failure> {
    text.map(Pattern::new).transpose().map_err(Failure::Usage)
}

fn listed(names: &[String]) -> String {
    match names.split_at_checked(MAX_LISTED) {
        Some((first, more @ [_, ..])) => format!("{} and {} more", first.join(", "), more.len()),
        _ => names.join(", "),
    }
}

impl Export<'_> {
    fn tell(&mut self, text: &str) {
        let _ = writeln!(self.err, "{}", visible(text));
    }

    fn warn(&mut self, text: &str) {
        self.tell(&format!("Warning: {text}."));
    }

    fn gap(&mut self, what: &str, reason: &dyn Display) {
        let text = format!("Cannot read {what}: {reason}");
        self.tell(&text);
        self.gaps.push(visible(&text) + "\n");
    }

    /// A refusal is about one thing. After any other error, each further one would wait for its timeout.
    fn unless_refused(&mut self, what: &str, error: ClientError) -> Result<(), Failure> {
        self.check_signal()?;
        if !matches!(error, ClientError::Refused(_)) {
            return Err(self.fatal(what, &error));
        }
        self.gap(what, &error);
        Ok(())
    }

    fn fatal(&self, what: &str, error: &ClientError) -> Failure {
        let text = format!("Cannot read {what}: {error}\nThe folder is unchanged.");
        self.check_signal().err().unwrap_or(Failure::Told(text))
    }

    fn check_signal(&self) -> Result<(), Failure> {
        match self.client.is_stopping() {
            true => Err(Failure::told("The export was interrupted. The folder is unchanged.")),
            false => Ok(()),
        }
    }

    fn finish(mut self) -> Result<(), Failure> {
        self.check_signal()?;
        if !self.gaps.is_empty() {
            if !self.options.partial {
                return Err(Failure::told(
                    "The folder is unchanged, since the export would be incomplete. Leave those parts out, as with \
                     --exclude or --no-schemas, or accept that with --partial.",
                ));
            }
            self.files.write(INCOMPLETE, self.gaps.concat().as_bytes())?;
            self.warn(&format!("the export is incomplete; {INCOMPLETE} lists what it lacks"));
        }
        let removed = Vec::from_iter(self.files.outdated().cloned());
        if !removed.is_empty() {
            self.tell(&format!(
                "Removing what only the previous export has: {}.",
                listed(&removed)
            ));
        }
        self.files.commit()
    }
}
