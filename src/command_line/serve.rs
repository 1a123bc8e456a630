//! `ottla` without a command: a single node, for people or for a test library.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use clap::Args;
use ottla_config::flags::Flags;
use ottla_config::keys;
use ottla_diagnostics::usage::Usage;
use serde_json::json;
use tracing::Level;

use super::fixture::{self, Fixture};
use super::{Action, CommandError, RESEED_NEEDS_SEED, Settings, detach};
use crate::inquiry::Ready;
use crate::node::{Broker, local};
use crate::server;

#[derive(Debug, Args)]
#[group(id = "serve")]
pub struct Arguments {
    #[command(flatten)]
    settings: Settings,
    /// Store data in a temporary directory, and delete it on exit.
    #[arg(long, conflicts_with_all = ["file", "data_dir"])]
    temporary: bool,
    /// Run in the background, and return when the broker is ready.
    #[arg(long, conflicts_with_all = ["temporary", "stop_with_stdin", "verbose"])]
    detach: bool,
    /// Print the full log, which is shortened on a terminal by default.
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    fixture: Fixture,
    /// Say how the data differs from the seed, and after the stop, in a second line, whether clients have
    /// used the broker. Only for `ottla run`.
    #[arg(long, hide = true, requires = "json")]
    print_usage: bool,
    /// Print the reason for a failed start as JSON, since the log may be on a full disk. Only for `--detach`.
    #[arg(long, hide = true, requires = "json")]
    print_failure: bool,
}

/// Returns the configuration to start with. A broker that needs more than that runs here.
pub fn run(
    arguments: &Arguments,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Result<Action, CommandError> {
    let Arguments { settings, temporary, detach, verbose, fixture, print_usage, print_failure } =
        arguments;
    if !fixture.ignores_variables() {
        refuse_overridden_flags(settings, *temporary)?;
    }
    let fixed_address = fixture.fixed_address(settings.port)?;
    let directory = temporary.then(local::temporary_directory).transpose()?;
    let ignored = fixture.ignored_variables(&settings.overrides, err);
    let mut sources = settings.sources();
    sources.env.retain(|(name, _)| !ignored.contains(name));
    let temporary_dir = directory.as_ref().map(|it| it.path());
    let flags = Flags { fixed_address: fixed_address.as_deref(), ..settings.flags() };
    let is_of_library =
        fixture.json && fixture.stop_with_stdin && *temporary && flags.port == Some(0);
    let config = Flags { temporary_dir, is_of_library, web_ui: true, ..flags }.load(&sources)?;
    if settings.reseed && config.get(keys::OTTLA_SEED_DIR).is_none_or(|it| it.is_empty()) {
        return Err(CommandError::Usage(RESEED_NEEDS_SEED.to_owned()));
    }
    if *detach {
        return detach::run(&config, fixture.json, out, err).map(Action::Exit);
    }
    // Scripts wait for Kafka's lines, also where `docker run -t` has given them a terminal.
    let is_for_script = config.has_file() || config.container().is_some() || fixture.json;
    ottla_logging::shorten_on_terminal(!is_for_script && !verbose);
    if !(*temporary || fixture.json || fixture.stop_with_stdin) {
        return Ok(Action::Serve(Box::new(config)));
    }
    let _log = ottla_logging::start(&ignored, fixture.json)?;
    let mut watched = None;
    let mut announce = |broker: &Broker| {
        watched = print_usage.then(|| Arc::clone(broker.parts()));
        if fixture.json {
            // If nobody reads it, the parent has ended, which the standard input tells.
            let _ = print_addresses(broker, temporary_dir, *print_usage, out);
        }
    };
    let stdin_closed = fixture.watch_stdin()?;
    let result = server::run_until(config, is_of_library, *temporary, stdin_closed, &mut announce);
    if let Some(usage) = watched.and_then(|parts| Usage::of(&parts)) {
        let _ = writeln!(out, "{}", json!(usage)).and_then(|()| out.flush());
    }
    if let Some(reason) = result.as_ref().err().filter(|_| *print_failure) {
        let _ = writeln!(out, "{}", json!({ "failure": reason })).and_then(|()| out.flush());
    }
    match result {
        Ok(()) => Ok(Action::Exit(0)),
        Err(_) if tracing::enabled!(target: "ottla::server", Level::ERROR) => Ok(Action::Exit(1)),
        // The caller's RUST_LOG must not hide the reason.
        Err(reason) => Err(CommandError::Refused(reason)),
    }
}

/// A test library passes these flags as defaults. Anyone else means them.
fn refuse_overridden_flags(settings: &Settings, is_temporary: bool) -> Result<(), CommandError> {
    let flags = [
        ("--port", settings.port.is_some(), keys::LISTENERS.name),
        ("--temporary", is_temporary, keys::LOG_DIRS.name),
        ("--temporary", is_temporary, keys::LOG_DIR.name),
    ];
    let is_overridden = |key: &str| settings.overrides.iter().any(|(given, _)| given == key);
    match flags.into_iter().find(|(_, is_given, key)| *is_given && is_overridden(key)) {
        Some((flag, _, key)) => Err(CommandError::Usage(format!(
            "{flag} cannot be used with {key} (--override); remove one of them"
        ))),
        None => Ok(()),
    }
}

fn print_addresses(
    broker: &Broker,
    temporary_dir: Option<&Path>,
    is_for_run: bool,
    out: &mut dyn Write,
) -> std::io::Result<()> {
    let mut ready = Ready::of(broker);
    if is_for_run {
        ready.node["seed_mismatches"] = json!(broker.seed_report.mismatches);
    }
    fixture::print_node(ready, &broker.config().node().metadata_log_dir, temporary_dir, out)
}
