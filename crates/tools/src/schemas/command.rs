//! `ottla schemas`: lists, shows, registers, checks and deletes the schemas of a registry.

use std::io::{self, IsTerminal as _, Read as _};
use std::path::{Path, PathBuf};

use clap::{Args, Parser, Subcommand};
use ottla_formats::escape::{append_json, visible};
use ottla_formats::schemas::client::{SchemaReference, malformed, segment};
use ottla_formats::schemas::listing::{Listing, Versions};
use ottla_formats::schemas::loader::{declares_json_schema, text_of, text_to_register};
use ottla_formats::schemas::{Loader, Registration, RegistryClient, SchemaId, SchemaVersion};
use ottla_operations::schemas::{self, level, register};
use ottla_schemas::Format;
use serde::Deserialize as _;

use super::deletion::{Deletion, note_unchecked};
use super::options::{ImportOption, RegistryOption, Version, version};
use crate::changes::ChangeOptions;
use crate::client_config::ClientConfig;
use crate::json_output::object;
use crate::records::topic_options::SettingOptions;
use crate::table::{self, Column};
use crate::{Console, Failure, Given, Syntax, Tool};

const NEEDS_TYPE: &str = "add --type avro, protobuf or json";
const LEVELS: [&str; 7] = [
    "NONE",
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
];

/// List, show, register, check and delete the schemas of a schema registry.
#[derive(Debug, Parser)]
#[command(arg_required_else_help = false)]
#[command(after_help = "Examples:
  ottla schemas register orders-value order.avsc
  ottla schemas register orders-value proto/ --message shop.Order
  ottla schemas compatibility orders-value FULL
  ottla schemas check orders-value order-v2.avsc
  ottla schemas show orders-value --version 1
  ottla schemas delete orders-value")]
pub struct Options {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    registry: RegistryOption,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the latest version of each subject, or all versions of one.
    #[command(after_help = "Examples:
  ottla schemas list
  ottla schemas list orders-value --json")]
    List {
        /// List all versions of this subject.
        subject: Option<String>,
        /// Print a JSON array that includes the schemas and their references.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        settings: SettingOptions,
    },
    /// Print a schema.
    #[command(after_help = "Examples:
  ottla schemas show orders-value
  ottla schemas show orders-value --version 1
  ottla schemas show --id 7")]
    Show {
        /// The subject, such as orders-value.
        #[arg(required_unless_present = "id")]
        subject: Option<String>,
        /// Show this version: a number, or latest, which is the default.
        #[arg(long, value_name = "N", value_parser = version)]
        version: Option<Version>,
        /// Look up the schema by its id or GUID instead of by subject.
        #[arg(long, conflicts_with_all = ["subject", "version"], value_parser = schema_id)]
        id: Option<SchemaId>,
        /// Print a JSON object that includes the schema's type and references.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        settings: SettingOptions,
    },
    /// Register a schema and the files that it references, and print its id.
    #[command(after_help = "Examples:
  ottla schemas register orders-value order.avsc
  ottla schemas register orders-value proto/ --message shop.Order")]
    Register {
        #[command(flatten)]
        schema: NewSchema,
        #[command(flatten)]
        change: ChangeOptions,
    },
    /// Check whether a schema is compatible with a subject, without registering it.
    #[command(
        after_help = "If the schema is not compatible, the command prints why and exits with 1. Unlike a registry,
it also refuses a logical type that changes values, such as another scale or time unit.

Example:
  ottla schemas check orders-value order-v2.avsc"
    )]
    Check {
        #[command(flatten)]
        schema: NewSchema,
        /// Succeed even if the subject has no versions yet.
        #[arg(long)]
        new_subject: bool,
        /// Print a JSON object with the result and its reasons.
        #[arg(long)]
        json: bool,
    },
    /// Print a subject's compatibility level, or set it.
    #[command(after_help = "Examples:
  ottla schemas compatibility orders-value
  ottla schemas compatibility orders-value FULL")]
    Compatibility {
        /// The subject, such as orders-value.
        subject: String,
        /// The new level.
        #[arg(value_parser = LEVELS, ignore_case = true)]
        level: Option<String>,
        /// Succeed even if the subject has no versions yet.
        #[arg(long)]
        new_subject: bool,
        #[command(flatten)]
        change: ChangeOptions,
        #[command(flatten)]
        settings: SettingOptions,
    },
    /// Delete a subject, or one of its versions.
    #[command(
        after_help = "Existing records can still be decoded afterwards, unless you add --permanent.

Examples:
  ottla schemas delete orders-value
  ottla schemas delete orders-value --version 2"
    )]
    Delete(Deletion),
}

#[derive(Debug, Args)]
struct NewSchema {
    /// The subject, such as orders-value.
    subject: String,
    /// The schema's file, directory or descriptor set. Use - for standard input.
    file: PathBuf,
    /// Choose the Avro type, Protobuf message or file path to use, if there are several.
    #[arg(long, value_name = "NAME")]
    message: Option<String>,
    #[command(flatten)]
    imports: ImportOption,
    /// The schema type: avro, protobuf or json. Required unless the file name ends in .avsc, .proto
    /// or .schema.json, or the schema has a `$schema` field.
    #[arg(short = 't', long = "type", value_name = "TYPE", value_parser = format)]
    format: Option<Format>,
    /// Reference a registered schema. NAME is the full Avro name, the import path or the `$ref`;
    /// may be repeated. With this option, no other files are read or registered.
    #[arg(short, long, value_name = "NAME=SUBJECT:VERSION", value_parser = reference)]
    reference: Vec<SchemaReference>,
    /// Ask the registry to normalize the schema first.
    #[arg(long)]
    normalize: bool,
    /// Leave out unneeded imports that are missing or would be refused.
    #[arg(long)]
    partial: bool,
    #[command(flatten)]
    settings: SettingOptions,
}

fn schema_id(text: &str) -> Result<SchemaId, &'static str> {
    let id = text.parse().map(SchemaId::Number).or_else(|_| text.parse().map(SchemaId::Guid));
    id.map_err(|_| "expected a number or a GUID")
}

fn format(text: &str) -> Result<Format, &'static str> {
    Format::from_name(&text.to_ascii_uppercase()).ok_or("expected avro, protobuf or json")
}

fn reference(text: &str) -> Result<SchemaReference, &'static str> {
    let parsed = text.split_once('=').and_then(|(name, rest)| {
        let (subject, version) = rest.rsplit_once(':')?;
        let version = version.parse().ok()?;
        Some(SchemaReference { name: name.into(), subject: subject.into(), version })
    });
    parsed.ok_or("expected NAME=SUBJECT:VERSION, such as money.proto=money:1")
}

impl NewSchema {
    fn read(
        &self,
        registry: &RegistryClient<'_>,
        console: &mut Console<'_>,
    ) -> Result<Registration, Failure> {
        let name = self.file.to_string_lossy().to_ascii_lowercase();
        // Avro's schemas are often in .json files, too, and some are valid in both formats.
        let endings =
            [(".avsc", Format::Avro), (".proto", Format::Protobuf), (".schema.json", Format::Json)];
        let by_name = endings.iter().find(|(ending, _)| name.ends_with(ending));
        let format = self.format.or_else(|| by_name.map(|(_, format)| *format));
        // A pipe has no neighbours, and can be read only once.
        let is_pipe =
            name == "-" || self.file.metadata().is_ok_and(|it| !it.is_file() && !it.is_dir());
        let mut registration = match is_pipe || !self.reference.is_empty() {
            true => self.read_alone(format)?,
            false => self
                .load(format)?
                .apart_from_namesakes(registry)
                .without_refused_references(registry),
        };
        registration.normalize = self.normalize;
        if let Some(ambiguity) = &registration.ambiguity {
            return Err(Failure::Message(visible(ambiguity)));
        }
        let remarks = registration.warnings.iter().map(|it| visible(it));
        if registration.lacks_references && !self.partial {
            return Err(Failure::Message(format!(
                "The schema would lack a reference:\n  {}\nName the imports' directory with -I, or \
                 add --partial to do without them.",
                Vec::from_iter(remarks).join("\n  ")
            )));
        }
        remarks.for_each(|remark| console.note(&format!("Note: {remark}")));
        Ok(registration)
    }

    fn load(&self, format: Option<Format>) -> Result<Registration, Failure> {
        let told = |reason: String| Failure::Message(visible(&reason));
        let loader =
            Loader::on_disk(std::slice::from_ref(&self.file), &self.imports.proto_path, format);
        let loader = match loader {
            Ok(loader) if format.is_none() && !loader.knows_format() => {
                return match loader.declares_json_schema() {
                    true => self.load(Some(Format::Json)),
                    false => Err(needs_type()),
                };
            }
            Err(reason) if format.is_none() => {
                return Err(Failure::Usage(format!(
                    "{}; for other text, {NEEDS_TYPE}",
                    visible(&reason)
                )));
            }
            loader => loader.map_err(told)?,
        };
        Registration::load(&self.subject, loader, self.message.as_deref()).map_err(told)
    }

    fn read_alone(&self, format: Option<Format>) -> Result<Registration, Failure> {
        // The error must not wait for the end of a pipe.
        if format.is_none() && !self.file.is_file() {
            return Err(needs_type());
        }
        if self.message.is_some() || !self.imports.proto_path.is_empty() {
            return Err(Failure::Usage("--message and -I need a file, and no --reference".into()));
        }
        let told = |reason: &str| Failure::Message(format!("{}: {reason}", self.file.display()));
        let mut bytes = Vec::new();
        match self.file == Path::new("-") {
            true => _ = io::stdin().read_to_end(&mut bytes)?,
            false => bytes = std::fs::read(&self.file).map_err(|error| told(&error.to_string()))?,
        }
        let is_json =
            || text_of(Format::Json, &bytes).is_ok_and(|text| declares_json_schema(&text));
        let format = format.or_else(|| is_json().then_some(Format::Json)).ok_or_else(needs_type)?;
        let text = text_to_register(format, &bytes).map_err(|reason| told(&reason))?;
        // A registry takes an empty text for the subject's latest schema.
        if text.trim().is_empty() {
            return Err(told("the schema is empty"));
        }
        Ok(Registration::of_text(&self.subject, format, text, self.reference.clone()))
    }
}

fn needs_type() -> Failure {
    Failure::Usage(NEEDS_TYPE.into())
}

impl Tool for Options {
    const SYNTAX: Syntax = Syntax::Native;

    fn run(self, _: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        // As a global option, an `-X` after the action would silently replace those before it.
        let settings = match &self.action {
            Action::List { settings, .. }
            | Action::Show { settings, .. }
            | Action::Compatibility { settings, .. } => settings,
            Action::Register { schema: new, .. } | Action::Check { schema: new, .. } => {
                &new.settings
            }
            Action::Delete(deletion) => &deletion.settings,
        };
        let mut config = ClientConfig::new(&settings.properties()?);
        let registry = match self.action {
            Action::List { .. }
            | Action::Show { .. }
            | Action::Check { .. }
            | Action::Compatibility { level: None, .. } => self.registry.client(&mut config)?,
            _ => self.registry.client_of_writer(&mut config)?,
        };
        config.skip_connection();
        for note in config.into_notes()? {
            console.note(&format!("Note: {note}"));
        }
        match self.action {
            Action::List { subject, json, .. } => {
                let versions = list(&registry, subject.as_deref(), console)?;
                if json { print_json(&versions, console) } else { print_table(&versions, console) }
            }
            Action::Show { subject, version, id, json, .. } => {
                let found = match id {
                    Some(id) => registry.by_id(id, None)?,
                    None => registry
                        .version(&subject.unwrap_or_default(), version.and_then(|it| it.0))?,
                };
                if json { print_json(&found, console) } else { print_text(&found.schema, console) }
            }
            Action::Register { schema, change } => {
                register(&registry, schema.read(&registry, console)?, change, console)
            }
            Action::Check { schema, new_subject, json } => {
                let reasons =
                    register::check(&registry, &schema.read(&registry, console)?, new_subject)?;
                print_verdict(&schema.subject, reasons, json, console)
            }
            Action::Delete(deletion) => deletion.run(&registry, console),
            Action::Compatibility { subject, level, new_subject, change, .. } => {
                let (steps, level) = match level {
                    Some(level) => {
                        let plan = level::Plan::new(&registry, &subject, &level, new_subject)?;
                        let planned = (plan.steps(), plan.new.clone());
                        if change.dry_run {
                            schemas::require_writable(&registry, &subject)?;
                        } else {
                            plan.run(&registry)?;
                        }
                        planned
                    }
                    None if new_subject => (Vec::new(), registry.compatibility(&subject)?),
                    None => {
                        schemas::require_versions(&registry, &subject)?;
                        (Vec::new(), registry.compatibility(&subject)?)
                    }
                };
                if change.json || change.dry_run && !steps.is_empty() {
                    let fields = vec![("subject", subject.into()), ("level", level.into())];
                    return change.print(&steps, fields, console);
                }
                Ok(writeln!(console.out, "{}", visible(&level))?)
            }
        }
    }
}

impl From<schemas::Error> for Failure {
    fn from(error: schemas::Error) -> Self {
        let advice = match error {
            schemas::Error::Registry(error) => return error.into(),
            schemas::Error::NoVersions(_) => {
                " `ottla schemas list` shows all subjects. If this one is new, add --new-subject."
            }
            _ => "",
        };
        let lines = Vec::from_iter(error.to_string().lines().map(visible));
        Self::Message(lines.join("\n") + advice)
    }
}

fn register(
    registry: &RegistryClient<'_>,
    schema: Registration,
    change: ChangeOptions,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let plan = register::Plan::new(registry, schema)?;
    let (steps, subject) = (plan.steps(), plan.schema.subject.clone());
    if !plan.changed_meanings.is_empty() {
        let reasons = visible(&plan.changed_meanings.join(". "));
        console.note(&format!(
            "Note: The registry accepts this schema, but it changes values. {reasons}."
        ));
    }
    if change.dry_run {
        plan.changed_subjects.iter().try_for_each(|it| schemas::require_writable(registry, it))?;
    }
    note_unchecked(plan.unchecked.as_ref(), change, console);
    let outcome = (!change.dry_run).then(|| plan.run(registry)).transpose()?;
    if let Some(outcome) = outcome.as_ref().filter(|_| !change.json) {
        return Ok(writeln!(console.out, "{}", outcome.id)?);
    }
    let fields = vec![
        ("subject", subject.into()),
        ("id", outcome.as_ref().map(|it| it.id).into()),
        ("version", outcome.and_then(|it| it.version).into()),
    ];
    change.print(&steps, fields, console)
}

fn list(
    registry: &RegistryClient<'_>,
    subject: Option<&str>,
    console: &mut Console<'_>,
) -> Result<Vec<SchemaVersion>, Failure> {
    let listing = Listing { registry, is_stopping: &|| false };
    let mut listed = Versions::new();
    let wanted: Vec<(String, String)> = match subject {
        Some(name) => registry
            .versions(name)?
            .iter()
            .map(|number| (name.into(), number.to_string()))
            .collect(),
        None => {
            let subjects = listing.subjects(false)?;
            if let Some(doubt) = subjects.warning {
                console.gap(&format!("{doubt}."));
            }
            listed = listing.versions("latestOnly=true").unwrap_or_default();
            subjects.names.into_iter().map(|name| (name, "latest".into())).collect()
        }
    };
    let mut paths = Vec::new();
    for (subject, version) in wanted.iter().filter(|(subject, _)| !listed.contains_key(subject)) {
        paths.push(format!("/subjects/{}/versions/{version}", segment(subject)?));
    }
    let mut fetched = listing.get_each(&paths).into_iter();
    let mut versions = Vec::new();
    for (subject, _) in &wanted {
        let known = listed.get(subject).and_then(|versions| versions.last()).cloned();
        match known.map(Ok).or_else(|| fetched.next()).ok_or_else(malformed)? {
            // It was deleted meanwhile.
            Err(error) if error.is_missing() => {}
            found => versions.push(SchemaVersion::deserialize(&found?).map_err(|_| malformed())?),
        }
    }
    Ok(versions)
}

/// `reasons` is `None` if the schema is compatible.
fn print_verdict(
    subject: &str,
    reasons: Option<Vec<String>>,
    as_json: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if as_json {
        console.has_failed |= reasons.is_some();
        let verdict = object(vec![
            ("subject", subject.into()),
            ("compatible", reasons.is_none().into()),
            ("reasons", reasons.unwrap_or_default().into()),
        ]);
        return print_json(&verdict, console);
    }
    if let Some(reasons) = reasons {
        return Err(schemas::Error::Incompatible { subject: subject.to_owned(), reasons }.into());
    }
    Ok(writeln!(console.out, "The schema is compatible with {subject}.")?)
}

fn print_table(versions: &[SchemaVersion], console: &mut Console<'_>) -> Result<(), Failure> {
    let columns = ["SUBJECT", "VERSION", "ID", "TYPE"].map(|it| Column::growing(it).at_least(8));
    let number = |number: Option<i32>| number.map_or_default(|it| it.to_string());
    let rows = versions.iter().map(|it| {
        let subject = visible(it.subject.as_deref().unwrap_or_default());
        [subject, number(it.version), number(it.id), visible(&it.schema_type)]
    });
    let lines = table::lines(columns, rows.collect());
    Ok(lines.iter().try_for_each(|line| writeln!(console.out, "{}", line.trim_end()))?)
}

fn print_text(schema: &str, console: &mut Console<'_>) -> Result<(), Failure> {
    let shown = if io::stdout().is_terminal() { visible } else { str::to_owned };
    Ok(schema.lines().try_for_each(|line| writeln!(console.out, "{}", shown(line)))?)
}

fn print_json(value: &impl serde::Serialize, console: &mut Console<'_>) -> Result<(), Failure> {
    let mut text = Vec::new();
    append_json(&(serde_json::to_string_pretty(value).map_err(io::Error::from)? + "\n"), &mut text);
    Ok(console.out.write_all(&text)?)
}
