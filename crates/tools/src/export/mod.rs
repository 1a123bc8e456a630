//! `ottla export`: writes the topics and schemas of a cluster, and on request its records and offsets,
//! to a folder for `--seed`.
//!
//! It fixes one moment of the cluster, plans what it takes of each partition, and then copies.
//!
//! It only reads. It joins no group, and asks only about topics and groups that the cluster has listed,
//! since other questions can create topics. Whatever makes the folder less than the options ask for is a
//! *gap*: the export goes on, to name all of them, and then writes nothing unless it has `--partial`.

mod applications;
mod copy;
mod decode;
mod early_syncs;
mod edits;
mod late;
mod losses;
mod offsets;
mod plan;
mod records;
mod schema_ids;
mod selection;
mod snapshot;
mod staging;
mod streams_state;
mod subjects;
pub mod topics;

use std::fmt::Display;
use std::io::Write;
use std::path::PathBuf;

use clap::Parser;
use ottla_client::{Client, ClientError};
use ottla_config::seed;
use ottla_config::seed::SCHEMAS;
use ottla_formats::escape::visible;
use ottla_formats::folder::{INCOMPLETE, SELECTION, TOPICS, summary};

use self::edits::Edits;
use self::plan::Extent;
use self::schema_ids::TopicSchemaIds;
use self::selection::Selection;
use self::staging::Staging;
use crate::client_config::ClientConfig;
use crate::progress::Progress;
use crate::records::topic_options::{ClusterOptions, explain};
use crate::schemas::options::RegistryOption;
use crate::target::REGISTRY_SETTING;
use crate::{Console, Failure, Given, Syntax, Tool, stop_on_signals};

/// Export a cluster's topics and schemas to a seed folder, without changing the cluster.
#[derive(Debug, Parser)]
#[command(mut_arg("no_schemas", |it| it.conflicts_with("schema_registry")))]
#[command(after_help = "Examples:
  ottla export kafka/ --command-config team.properties --last 1000 --decode
  ottla export kafka/ --all-records-of 'countries|rates' --groups
  ottla export kafka/ --command-config team.properties --again
  ottla --dev --seed kafka/")]
pub struct Options {
    /// The seed folder to write. Files from an earlier export are replaced, and other files are
    /// kept.
    folder: PathBuf,
    #[command(flatten)]
    selection: Selection,
    /// Repeat the folder's last export, with its selection of topics, records and groups.
    #[arg(long, conflicts_with = "Selection")]
    again: bool,
    /// Write the folder even if it is incomplete. The file incomplete.txt lists what is missing.
    #[arg(long)]
    partial: bool,
    /// Replace or remove exported files even if you have edited them. This undoes any masking.
    #[arg(long)]
    discard_edits: bool,
    #[command(flatten)]
    cluster: ClusterOptions,
    #[command(flatten)]
    registry: RegistryOption,
}

/// An export in progress.
struct Export<'e> {
    options: &'e Options,
    selection: &'e Selection,
    client: Client,
    files: Staging,
    progress: Progress,
    gaps: Vec<String>,
    /// The user's own lines of `topics.txt` that a topic of the cluster replaces.
    replaced_lines: Vec<String>,
    /// The schema ids that the exported records of each topic use.
    schema_ids: Vec<(String, TopicSchemaIds)>,
    err: &'e mut dyn Write,
}

impl Options {
    /// Returns the given selection, or with `--again` the folder's.
    fn selection_to_export(&self) -> Result<Selection, Failure> {
        let selection = match self.again {
            true => Selection::remembered(&self.folder)?,
            false => self.selection.clone(),
        };
        if self.again && selection.no_schemas && self.registry.is_given() {
            let text = "--schema-registry has no effect, since the last export had --no-schemas";
            return Err(Failure::Usage(text.into()));
        }
        selection.refuse_ignored()?;
        Ok(selection)
    }
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Native;

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        let selection = &self.selection_to_export()?;
        let mut config = ClientConfig::new(&self.cluster.properties()?);
        let cluster = self.cluster.name(&config)?;
        let is_registry_named = config.text(REGISTRY_SETTING).is_some();
        let registry =
            (!selection.no_schemas).then(|| self.registry.client(&mut config)).transpose()?;
        let mut client = self.cluster.client(config, "ottla-export")?;
        client.metadata(Some(&[])).map_err(|error| explain("", error))?;
        // The bootstrap server may restart meanwhile.
        client.remember_brokers();
        stop_on_signals(&client)?;
        writeln!(console.err, "Reading from {cluster}.")?;
        let files = Staging::begin(&self.folder)?;
        let progress = Progress::new(true);
        let err = &mut *console.err;
        let mut export = Export {
            options: &self,
            selection,
            client,
            files,
            progress,
            gaps: Vec::new(),
            replaced_lines: Vec::new(),
            schema_ids: Vec::new(),
            err,
        };
        if self.again {
            export.tell(&format!("Repeating the export with {}.", selection.to_options()));
        }

        let topics = export.topics()?;
        let mut extents = selection.extents(&topics)?;
        let mut registry =
            registry.filter(|it| is_registry_named || topics.has_registry && it.is_found());
        // A wrong login should not show only after gigabytes.
        match &registry {
            Some(client) if !export.reaches(client, is_registry_named)? => registry = None,
            None if !selection.no_schemas => export.tell(
                "Schemas are not exported. To include \
                them, add --schema-registry URL or set schema.registry.url.",
            ),
            _ => {}
        }
        // Each part is read before what it refers to: offsets, their records, and their schemas.
        let mut snapshot = export.take_snapshot(&topics, &mut extents)?;
        let records = export.records(&topics, &extents, &mut snapshot, registry.is_some())?;
        let now = export.client.clock().wall().0;
        if extents.values().any(|it| matches!(it, Extent::Since(time) if *time > now)) {
            export.add_gap("The time of --since is in the future.");
        }
        export.report_busy_groups(&snapshot);
        export.write_offsets(&snapshot)?;
        let subjects = registry.map_or(Ok(0), |it| export.subjects(&it))?;
        // A registry hides subjects from a user without rights.
        if subjects == 0
            && !selection.no_schemas
            && export.files.outdated().any(|it| it.starts_with(SCHEMAS))
        {
            export.gap(
                "any schema",
                &"the previous export has some. To remove them, add --no-schemas.",
            );
        }
        if selection.decode {
            export.decode()?;
        }
        export.finish()?;
        let counts = summary(topics.partitions.len(), subjects, records, snapshot.offsets.len());
        writeln!(console.err, "Wrote {counts} to {}.", self.folder.display())?;
        Ok(())
    }
}

fn listed(names: &[String]) -> String {
    seed::listed(&Vec::from_iter(names.iter().map(String::as_str)))
}

impl Export<'_> {
    fn tell(&mut self, text: &str) {
        let _ = writeln!(self.err, "{}", visible(text));
    }

    /// Reports a gap that is something the export could not read.
    fn gap(&mut self, what: &str, reason: &dyn Display) {
        self.add_gap(&format!("Cannot read {what}: {reason}"));
    }

    /// Reports any gap. `text` consists of whole sentences.
    fn add_gap(&mut self, text: &str) {
        self.tell(text);
        self.gaps.push(visible(text) + "\n");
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
        self.check_signal().err().unwrap_or(Failure::Message(text))
    }

    fn check_signal(&self) -> Result<(), Failure> {
        match self.client.is_stopping() {
            true => Err(Failure::message("The export was interrupted. The folder is unchanged.")),
            false => Ok(()),
        }
    }

    /// Returns the reason why the export must not replace the folder's files, if someone has edited them.
    fn refusal_of_edits(&self) -> Result<Option<String>, Failure> {
        if self.options.discard_edits {
            return Ok(None);
        }
        let Edits { mut certain, possible } = self.files.edits()?;
        certain.extend(self.replaced_lines.iter().map(|it| format!("the line {it} of {TOPICS}")));
        let mut reasons = Vec::new();
        if !certain.is_empty() {
            reasons.push(format!("would undo your edits to {}", listed(&certain)));
        }
        if !possible.is_empty() {
            reasons.push(format!(
                "cannot tell whether you have edited {}, which an earlier release wrote",
                listed(&possible)
            ));
        }
        Ok((!reasons.is_empty()).then(|| {
            format!(
                "The folder is unchanged, because the export {}. Export to another folder, or add \
                 --discard-edits and then repeat your edits, such as the masking of personal data.",
                reasons.join(", and ")
            )
        }))
    }

    fn finish(mut self) -> Result<(), Failure> {
        self.check_signal()?;
        if !self.gaps.is_empty() {
            if !self.options.partial {
                return Err(Failure::message(
                    "The folder is unchanged, because the export would be incomplete. Change the \
                     options as needed, for example with --exclude, or add --partial to accept the gaps.",
                ));
            }
            self.files.write(INCOMPLETE, self.gaps.concat().as_bytes())?;
        }
        if let Some(refusal) = self.refusal_of_edits()? {
            return Err(Failure::Message(refusal));
        }
        if !self.gaps.is_empty() {
            self.tell(&format!("The export is partial. {INCOMPLETE} lists what it lacks."));
        }
        let previous = Selection::remembered(&self.options.folder).ok().map(|it| it.to_options());
        // An export by an earlier release has kept the file, but no longer lists it as its own.
        if previous.is_some() {
            self.files.adopt(SELECTION);
        }
        self.files.write(SELECTION, self.selection.to_file().as_bytes())?;
        let removed = Vec::from_iter(self.files.outdated().cloned());
        if !removed.is_empty() {
            self.tell(&format!(
                "Removing what only the previous export has: {}.",
                listed(&removed)
            ));
            if let Some(previous) = previous.filter(|it| *it != self.selection.to_options()) {
                self.tell(&format!(
                    "To get them back, export with {previous}. After that, --again repeats those options."
                ));
            }
        }
        self.files.commit()
    }
}
