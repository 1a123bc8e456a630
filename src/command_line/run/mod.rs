//! `ottla run -- COMMAND`: a temporary broker for the time of one command.
//!
//! This process is a test library for programs that have none. `options.rs` chooses the broker's
//! settings, `broker.rs` runs it as a child, `variables.rs` tells the command where it is,
//! `spring.rs` how Spring Boot logs in, and `sys/os/*/foreground.rs` passes on signals and the exit code.

pub(super) mod broker;
pub(super) mod options;
mod spring;
pub(super) mod variables;

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitStatus;

use clap::Args;
use ottla_diagnostics::usage::Usage;
use ottla_system::sys::os::foreground;
use ottla_system::sys::os::foreground::Foreground;

use self::broker::BrokerProcess;
use self::options::{Mode, Options};
use super::CommandError;

/// The exit codes of `env`, `timeout` and `docker run`.
const NO_BROKER: u8 = 125;
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;

const USAGE: &str = "error: put the command after `--`, as in `ottla run -- npm test`. It takes \
                     settings from --override, not from a file. To start only a broker, run \
                     `ottla` alone, or `ottla server.properties`.";

const AFTER_HELP: &str = "\
Example: ottla run -- npm test

The broker listens on localhost:9092. The command gets this address in the environment variables
KAFKA_BOOTSTRAP_SERVERS, SPRING_KAFKA_BOOTSTRAP_SERVERS and OTTLA_BOOTSTRAP_SERVER. Ottla exits with
the command's exit code, or with 125 if the broker does not start or its data does not match --seed.";

#[derive(Debug, Args)]
#[command(override_usage = "ottla run [OPTIONS] -- <COMMAND>...", after_help = AFTER_HELP)]
pub struct Arguments {
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    mode: Mode,
    /// The program and its arguments.
    // Yarn 1 and `npm exec` remove the `--`.
    #[arg(trailing_var_arg = true)]
    command: Vec<OsString>,
}

/// Returns the exit code, unless it ends this process as the command has ended.
pub fn run(arguments: &Arguments, err: &mut dyn Write) -> u8 {
    let is_settings =
        |word: &OsString| Path::new(word).extension().is_some_and(|it| it == "properties");
    let Some((program, rest)) = arguments.command.split_first().filter(|it| !is_settings(it.0))
    else {
        let _ = writeln!(err, "{USAGE}");
        return 2;
    };
    match run_with_broker(&arguments.options.with(arguments.mode.clone()), program, rest, err) {
        Ok(Ok(status)) => foreground::end_like(status),
        Ok(Err(error)) => {
            say(&format!("Cannot start {program:?}: {error}"), err);
            if program.to_string_lossy().contains([' ', '=']) {
                say("No shell reads the command. For one, use `ottla run -- sh -c '…'`.", err);
            }
            if error.kind() == io::ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE }
        }
        Err(error @ CommandError::Usage(_)) => {
            let _ = writeln!(err, "{error}");
            2
        }
        Err(error) => {
            say(&format!("The command did not run. {error}"), err);
            NO_BROKER
        }
    }
}

/// The inner result is the command's. The broker and its data are gone when this returns.
fn run_with_broker(
    options: &Options,
    program: &OsString,
    arguments: &[OsString],
    err: &mut dyn Write,
) -> Result<io::Result<ExitStatus>, CommandError> {
    let mut foreground = Foreground::prepare()?;
    options.refuse_ignored()?;
    options.check_ports()?;
    let (broker, ready) = BrokerProcess::start(options)?;
    if let reasons @ [_, ..] = ready.seed_mismatches() {
        let reasons = String::from_iter(reasons.iter().map(|it| format!("\n  {it}.")));
        return Err(CommandError::Refused(format!("The data does not match the seed:{reasons}")));
    }
    // The whole log has them already.
    if !options.verbose {
        for warning in ready.warnings.iter().chain(&variables::ignored_settings(options)) {
            say(warning, err);
        }
    }
    let http = ready.http().map(|address| format!("{}://{address}", options.http_scheme()));
    let mut command = foreground::command(program);
    command.args(arguments).envs(variables::for_command(options, &ready, http.as_deref())?);
    let result = foreground.run(&mut command);
    let status = match result {
        Ok(status) if !foreground.was_interrupted(status) => status,
        // A command that has not run to its end needs no explanation.
        _ => return Ok(result),
    };
    if !status.success()
        && broker.is_running()
        && let Some(url) = http
    {
        print_report(status, &url, err);
    }
    if let Some(text) = broker.stop().and_then(|usage| unused(usage, &ready, options)) {
        say(&text, err);
    }
    Ok(result)
}

/// States what the broker has seen. It does not judge, because a command may need no records at all.
fn unused(usage: Usage, ready: &broker::Ready, options: &Options) -> Option<String> {
    let servers = ready.servers();
    match usage {
        Usage::None => Some(format!(
            "No Kafka client connected to {servers}. To put this address into another environment \
             variable, use --env NAME.{}",
            options.advice_for_containers(ready.sasl_ssl.as_ref().map(|it| &*it.bootstrap_servers))
        )),
        Usage::Connected => Some(format!("No Kafka client wrote or read a record at {servers}.")),
        Usage::Records => None,
    }
}

fn print_report(status: ExitStatus, url: &str, err: &mut dyn Write) {
    let mut report = Vec::new();
    let mut failure = Vec::new();
    let command = ["ottla", "report", "--timeout=10", "--url", url].map(OsString::from);
    super::run(command, &mut report, &mut failure);
    let title = if report.is_empty() { "There is no report" } else { "The broker's report" };
    say(&format!("The command failed ({status}). {title}:"), err);
    let _ = err.write_all(&[report, failure].concat());
}

/// The prefix tells these lines from the command's. A closed output must not stop the clean-up.
fn say(text: &str, err: &mut dyn Write) {
    let _ = err.write_all(format!("ottla: {text}\n").as_bytes());
}
