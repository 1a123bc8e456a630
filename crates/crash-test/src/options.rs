//! The options of `ottla crash-test`, apart from those of its broker.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser};
use ottla_formats::units;

use crate::Error;
use crate::faults::{Action, FAULTS, Fault};
use crate::judge::Mode;

/// A signal to these programs does not reach the containers that they have started.
const CONTAINER_TOOLS: [&str; 6] =
    ["docker", "docker-compose", "podman", "podman-compose", "nerdctl", "kubectl"];

/// These are the options of a crash test.
#[derive(Debug, Args)]
#[group(skip)]
pub struct Options {
    /// Feed the records in this file to this topic; may be repeated. The lines are as in a seed.
    #[arg(long = "input", value_name = "TOPIC=FILE", required = true, value_parser = topic_and_file)]
    pub(crate) inputs: Vec<(String, PathBuf)>,
    /// Also compare the lines that this shell command prints, such as a database query.
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) results: Option<String>,
    /// Run this shell command before each run, to empty the service's database.
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) before_each: Option<String>,
    /// Fail on duplicates in a topic, even if the service uses no transactions.
    #[arg(long)]
    pub(crate) exactly_once: bool,
    /// Run only these faults.
    #[arg(long, value_name = "FAULT,...", value_delimiter = ',', value_parser = fault_ids(), conflicts_with = "skip")]
    only: Vec<String>,
    /// Run all faults but these.
    #[arg(long, value_name = "FAULT,...", value_delimiter = ',', value_parser = fault_ids(), hide_possible_values = true)]
    skip: Vec<String>,
    /// Print the verdict as one JSON object.
    #[arg(long)]
    pub(crate) json: bool,
    /// Do not compare these fields, such as `attempt`, `meta.host` or `column3`.
    #[arg(long, value_name = "FIELD,...", value_delimiter = ',', value_parser = NonEmptyStringValueParser::new())]
    pub(crate) ignore: Vec<String>,
    /// Do not compare these topics.
    #[arg(long, value_name = "TOPIC,...", value_delimiter = ',', value_parser = NonEmptyStringValueParser::new())]
    pub(crate) ignore_topic: Vec<String>,
    /// Choose which records of a topic are compared. By default, the runs without faults decide.
    #[arg(long, value_name = "RECORDS")]
    pub(crate) compare: Option<Mode>,
    /// Wait this long for late results before calling them lost. By default, the runs without faults decide.
    #[arg(long, value_name = "DURATION", value_parser = settle)]
    pub(crate) settle: Option<Duration>,
    /// Kill the service with this shell command, if a signal cannot reach it.
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) kill: Option<String>,
    /// Make the database unavailable with this shell command, for the fault database-away.
    #[arg(long, value_name = "COMMAND", requires_all = ["database_up", "results"], value_parser = NonEmptyStringValueParser::new())]
    pub(crate) database_down: Option<String>,
    /// Make the database available again with this shell command.
    #[arg(long, value_name = "COMMAND", requires = "database_down", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) database_up: Option<String>,
    /// The service's program and its arguments.
    #[arg(required = true, trailing_var_arg = true)]
    pub(crate) command: Vec<OsString>,
}

fn fault_ids() -> PossibleValuesParser {
    PossibleValuesParser::new(FAULTS.iter().map(|fault| fault.id))
}

fn topic_and_file(text: &str) -> Result<(String, PathBuf), &'static str> {
    match text.split_once('=') {
        Some((topic, file)) if !topic.is_empty() && !file.is_empty() => {
            Ok((topic.into(), file.into()))
        }
        _ => Err("expected a topic and a file, such as orders=orders.jsonl"),
    }
}

fn settle(text: &str) -> Result<Duration, String> {
    let valid = Duration::from_millis(100)..=Duration::from_secs(3600);
    let duration = units::duration_or_seconds(text)?;
    valid.contains(&duration).then_some(duration).ok_or_else(|| "expected 100ms to 1h".to_owned())
}

impl Options {
    /// Returns the faults to run, or refuses options that do not fit together.
    pub(crate) fn faults(&self) -> Result<Vec<&'static Fault>, Error> {
        let program = self.command.first().and_then(|it| Path::new(it).file_name()?.to_str());
        if let Some(tool) = program.filter(|it| self.kill.is_none() && CONTAINER_TOOLS.contains(it))
        {
            return Err(Error::Usage(format!(
                "a signal to {tool} does not kill its containers. Name a command that does, such as --kill 'docker compose kill billing'"
            )));
        }
        let is_in = |ids: &[String], fault: &Fault| ids.iter().any(|id| id == fault.id);
        let mut chosen = Vec::new();
        for fault in FAULTS.iter().filter(|fault| !is_in(&self.skip, fault)) {
            let is_possible = fault.action != Action::DatabaseAway || self.database_down.is_some();
            if is_in(&self.only, fault) && !is_possible {
                return Err(Error::Usage(format!(
                    "{} needs --database-down and --database-up",
                    fault.id
                )));
            } else if is_possible && (self.only.is_empty() || is_in(&self.only, fault)) {
                chosen.push(fault);
            }
        }
        if chosen.is_empty() {
            return Err(Error::Usage("--skip leaves no fault to run".to_owned()));
        }
        Ok(chosen)
    }
}

/// Returns the command that repeats a crash test with only one fault. `arguments` follow `crash-test`.
pub fn repeating(arguments: &[String], fault: &str) -> String {
    let mut words = vec!["ottla", "crash-test", "--only", fault];
    let mut rest = arguments.iter().map(String::as_str);
    while let Some(word) = rest.next() {
        match word.split('=').next() {
            Some("--only" | "--skip") if !word.contains('=') => drop(rest.next()),
            Some("--only" | "--skip" | "--json") => {}
            _ if word == "--" => words.extend([word].into_iter().chain(&mut rest)),
            _ => words.push(word),
        }
    }
    Vec::from_iter(words.into_iter().map(quoted)).join(" ")
}

/// Returns a word as a user would type it in a shell.
pub fn quoted(word: &str) -> String {
    if !word.is_empty() && word.chars().all(|it| it.is_alphanumeric() || "/._-=:,@+".contains(it)) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_repeated_command_has_one_fault_and_keeps_the_rest() {
        let given = "--skip|stopped|--input|a=b c.jsonl|--json|--only=expelled|--results|cat 'x'|--|app|--json|--only|$HOME";
        assert_eq!(
            repeating(&Vec::from_iter(given.split('|').map(str::to_owned)), "tombstone"),
            r"ottla crash-test --only tombstone --input 'a=b c.jsonl' --results 'cat '\''x'\''' -- app --json --only '$HOME'"
        );
    }
}
