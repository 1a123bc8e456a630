//! The options of `ottla crash-test`, apart from those of its broker.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser};
use ottla_formats::units;

use crate::faults::{Action, Check, FAULTS, Fault};
use crate::judge::Mode;
use crate::run::PLACEHOLDER;
use crate::{Error, secrets};

/// A signal to these programs does not reach the containers that they have started.
const CONTAINER_TOOLS: [&str; 6] =
    ["docker", "docker-compose", "podman", "podman-compose", "nerdctl", "kubectl"];

/// These are the options of a crash test.
#[derive(Debug, Args)]
#[group(skip)]
pub struct Options {
    /// Feed the records in this file to this topic; may be repeated. The lines are values, or records as in a seed.
    #[arg(long = "input", value_name = "TOPIC=FILE", required_unless_present_any = ["keeper", "send"], value_parser = topic_and_file)]
    pub(crate) inputs: Vec<(String, PathBuf)>,
    /// Test a producer: run this shell command for each request, with a new number in place of {id}. Exit code 0 means success.
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["inputs", "ordered", "idempotent", "compare"], value_parser = request)]
    pub(crate) send: Option<String>,
    /// Also compare the lines that this shell command prints, such as a database query; may be repeated.
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) results: Vec<String>,
    /// Take the lines that this shell command prints for dead letters, if the service keeps them in its database.
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) parked: Option<String>,
    /// Put a proxy in front of the database or API whose address is in this environment variable, and strike at each step; may be repeated. Also takes NAME=VALUE and PORT:HOST:PORT.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) via: Vec<String>,
    /// Put the URL of an HTTP server into this environment variable, compare the calls to it, and strike at each; may be repeated.
    #[arg(long, value_name = "NAME", value_parser = variable_name)]
    pub(crate) stub: Vec<String>,
    /// Run this shell command before each run, to empty the service's database.
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) before_each: Option<String>,
    /// Fail on duplicates in a topic, even if the service uses no transactions.
    #[arg(long)]
    pub(crate) exactly_once: bool,
    /// Fail if the results of a key are out of order.
    #[arg(long)]
    pub(crate) ordered: bool,
    /// Also feed input records twice, and fail if anything is done twice.
    #[arg(long)]
    idempotent: bool,
    /// Run at most this many instances of the service, 1 or 2. The default is 2, or 1 with --kill.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(1..=2))]
    instances: Option<u8>,
    /// Give the second instance a free port in this environment variable too, as in PORT and SERVER_PORT; may be repeated.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = variable_name)]
    pub(crate) port_env: Vec<String>,
    /// Run only these faults and checks.
    #[arg(long, value_name = "FAULT,...", value_delimiter = ',', value_parser = fault_ids(), conflicts_with = "skip")]
    only: Vec<String>,
    /// Run all faults but these.
    #[arg(long, value_name = "FAULT,...", value_delimiter = ',', value_parser = fault_ids(), hide_possible_values = true)]
    skip: Vec<String>,
    /// Run these faults and show their results, but do not fail for them.
    #[arg(long, value_name = "FAULT,...", value_delimiter = ',', value_parser = fault_ids(), hide_possible_values = true)]
    pub(crate) accept: Vec<String>,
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
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) settle: Option<Duration>,
    /// Give the service this long to start reading, or to serve its first request.
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "2m")]
    pub(crate) start_timeout: Duration,
    /// Kill the service with this shell command, if a signal cannot reach it.
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) kill: Option<String>,
    /// Make the database unavailable with this shell command, for the fault database-away.
    #[arg(long, value_name = "COMMAND", requires_all = ["database_up", "results"], value_parser = NonEmptyStringValueParser::new())]
    pub(crate) database_down: Option<String>,
    /// Make the database available again with this shell command.
    #[arg(long, value_name = "COMMAND", requires = "database_down", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) database_up: Option<String>,
    /// This process is the keeper of a service that another one tests.
    #[arg(long, hide = true)]
    pub(crate) keeper: bool,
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

fn request(text: &str) -> Result<String, &'static str> {
    let advice = "expected {id} in the command, as in 'curl -sf -d ref={id} localhost:8080/orders'";
    text.contains(PLACEHOLDER).then(|| text.to_owned()).ok_or(advice)
}

fn variable_name(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.contains('=') {
        return Err("expected only the name of a variable, such as HTTP_PORT");
    }
    Ok(text.to_owned())
}

fn duration(text: &str) -> Result<Duration, String> {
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
                "a signal to {tool} does not kill its containers. Name a command that does, such as --kill 'docker rm -f billing'"
            )));
        }
        if self.instances == Some(2) && self.kill.is_some() {
            return Err(Error::Usage(
                "--kill cannot tell two instances apart; remove --instances 2".to_owned(),
            ));
        }
        for fault in FAULTS.iter().filter(|it| is_in(&self.only, it)) {
            if let Some(need) = self.unmet_need(fault) {
                return Err(Error::Usage(format!("{} needs {need}", fault.id)));
            }
        }
        let is_chosen =
            |fault: &&Fault| !self.is_skipped(fault) && self.unmet_need(fault).is_none();
        let chosen = Vec::from_iter(FAULTS.iter().filter(is_chosen));
        if chosen.is_empty() {
            return Err(Error::Usage("--skip leaves no fault to run".to_owned()));
        }
        Ok(chosen)
    }

    fn is_skipped(&self, fault: &Fault) -> bool {
        // A fault judges only the order of those keys that have one without faults.
        let is_implied = fault.action == Action::Check(Check::Order);
        is_in(&self.skip, fault)
            || !self.only.is_empty() && !is_in(&self.only, fault) && !is_implied
    }

    /// Returns what the other options lack for a fault.
    fn unmet_need(&self, fault: &Fault) -> Option<&'static str> {
        match fault.action {
            action if self.send.is_some() && !action.applies_to_producers() => {
                Some("a consumer, and thus --input instead of --send")
            }
            Action::Sweep(_) if self.via.is_empty() && self.stub.is_empty() => {
                Some("--via or --stub")
            }
            Action::DatabaseAway if self.database_down.is_none() => {
                Some("--database-down and --database-up")
            }
            Action::Check(Check::Order) | Action::RetryFirstWrite if !self.ordered => {
                Some("--ordered")
            }
            Action::RepeatInput if !self.idempotent => Some("--idempotent"),
            Action::FeedAhead { .. } if self.inputs.iter().all(|it| it.0 == self.inputs[0].0) => {
                Some("two topics in --input")
            }
            action if action.needs_two() && self.why_one_instance().is_some() => {
                Some("two instances, and thus neither --instances 1 nor --kill")
            }
            _ => None,
        }
    }

    /// Returns the reason why only one instance runs, if the options give one.
    pub(crate) fn why_one_instance(&self) -> Option<&'static str> {
        match (self.instances, &self.kill) {
            (Some(1), _) => Some("--instances 1"),
            (_, Some(_)) => Some("--kill implies one"),
            _ => None,
        }
    }

    /// Returns what a test with these options does not cover.
    pub(crate) fn gaps(&self) -> Vec<String> {
        let skipped =
            FAULTS.iter().filter(|it| self.is_skipped(it) && self.unmet_need(it).is_none());
        let skipped = Vec::from_iter(skipped.map(|it| it.id));
        let is_consumer = self.send.is_none();
        let gaps = [
            Some(match self.via.is_empty() && self.stub.is_empty() {
                true => "calls to other systems (--via, --stub)".to_owned(),
                false => "calls that pass no proxy or stub".to_owned(),
            }),
            ((!is_consumer || !self.via.is_empty()) && self.results.is_empty())
                .then(|| "rows in a database (--results)".to_owned()),
            (!is_consumer).then(|| "concurrent requests".to_owned()),
            (!self.results.is_empty() && self.database_down.is_none() && self.via.is_empty())
                .then(|| "a database outage (--database-down)".to_owned()),
            self.why_one_instance()
                .filter(|_| is_consumer)
                .map(|reason| format!("two instances ({reason})")),
            (is_consumer && !self.ordered).then(|| "order (--ordered)".to_owned()),
            (is_consumer && !self.idempotent).then(|| "repeated input (--idempotent)".to_owned()),
            (!skipped.is_empty()).then(|| match self.only.is_empty() {
                true => format!("skipped faults ({})", skipped.join(", ")),
                false => "the faults that --only leaves out".to_owned(),
            }),
        ];
        gaps.into_iter().flatten().collect()
    }
}

/// Returns true if a list of names has that of this fault.
pub fn is_in(ids: &[String], fault: &Fault) -> bool {
    ids.iter().any(|id| id == fault.id)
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
    let takes_secret =
        |it: &str| it.starts_with("--") && !it.contains('=') && secrets::is_secret(it);
    let shown = |(index, word): (usize, &&str)| match word.split_once(':') {
        Some((user, _)) if words[index.saturating_sub(1)] == "--sasl-ssl" => {
            quoted(&format!("{user}:[hidden]"))
        }
        _ if takes_secret(words[index.saturating_sub(1)]) => quoted("[hidden]"),
        _ => quoted(&secrets::hidden(word)),
    };
    Vec::from_iter(words.iter().enumerate().map(shown)).join(" ")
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
        let given = "--skip|stopped|--input|a=b c.jsonl|--json|--only=expelled|--results|cat 'x'|--|app|--db-password|a b|--json|--only|$HOME";
        assert_eq!(
            repeating(&Vec::from_iter(given.split('|').map(str::to_owned)), "tombstone"),
            r"ottla crash-test --only tombstone --input 'a=b c.jsonl' --results 'cat '\''x'\''' -- app --db-password '[hidden]' --json --only '$HOME'"
        );
    }
}
