//! `ottla --detach` and `ottla stop`: a broker without a terminal of its own.
//!
//! Nothing supervises that broker. The lock of its data directory is all that says whether it runs.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Seek as _, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use clap::Args;
use ottla_config::Config;
use ottla_formats::units::duration_or_seconds;
use ottla_logging::is_for_report;
use ottla_storage::log::file_names::LOCK;
use ottla_system::sys::clock::{sleep, within};
use ottla_system::sys::os::children;
use ottla_system::sys::os::lock_holder::LockHolder;
use ottla_system::sys::signals::Signals;
use ottla_types::Timestamp;
use serde_json::Value;

use super::{CommandError, Settings};
use crate::node::banner::http_page;

/// The log of a detached broker, in its data directory.
const LOG_FILE: &str = "ottla.log";
const POLL: Duration = Duration::from_millis(5);

/// Runs this command line again without `--detach`, and returns the exit code once that broker is ready
/// or has failed. With `as_json`, it prints the broker's line of `--json`.
pub fn detach(
    config: &Config,
    as_json: bool,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Result<u8, CommandError> {
    let directory = std::path::absolute(&config.node().metadata_log_dir)?;
    let path = directory.join(LOG_FILE);
    let log = open_log(&directory, &path).map_err(|error| at(&path, &error))?;
    let start = log.metadata()?.len();
    let mut command = Command::new(std::env::current_exe()?);
    command.args((!as_json).then_some("--json"));
    command.args(std::env::args_os().skip(1).filter(|argument| argument != "--detach"));
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log);
    let Some((mut child, line)) = first_line(&mut command)? else {
        return Err(CommandError::Refused(format!(
            "Interrupted. The broker goes on starting in the background, with its log in {}. To stop \
             it, run `ottla stop --data-dir {}`.",
            path.display(),
            directory.display()
        )));
    };
    if line.is_empty() {
        let status = child.wait()?;
        print_problems(&path, start, err)?;
        let path = path.display();
        return Err(CommandError::Refused(format!(
            "The broker ended ({status}). Its log is {path}."
        )));
    }
    if as_json {
        write!(out, "{line}")?;
        return Ok(0);
    }
    let ready: Value = serde_json::from_str(&line).map_err(io::Error::from)?;
    for warning in ready["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        writeln!(err, "Warning: {warning}")?;
    }
    print_addresses(config, &ready, &path, out)?;
    Ok(0)
}

/// Starts the broker and waits for its first line. Returns `None` if a signal ends the wait.
fn first_line(command: &mut Command) -> io::Result<Option<(Child, String)>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        let mut signals = Signals::listen()?;
        let mut child = children::spawn_in_own_group(command)?;
        let reading = runtime.spawn_blocking(move || {
            let mut line = String::new();
            if let Some(output) = child.stdout.take() {
                BufReader::new(output).read_line(&mut line)?;
            }
            Ok(Some((child, line)))
        });
        tokio::select! {
            read = reading => read?,
            _ = signals.wait() => Ok(None),
        }
    });
    // The line may never come.
    runtime.shutdown_background();
    result
}

/// Empties the log, unless a broker is still writing to it. The new one then fails with its own error.
fn open_log(directory: &Path, path: &Path) -> io::Result<File> {
    fs::create_dir_all(directory)?;
    if !matches!(LockHolder::find(&directory.join(LOCK)), Ok(Some(_))) {
        File::create(path)?;
    }
    File::options().create(true).append(true).open(path)
}

/// Prints the warnings and errors in the log from this position on.
fn print_problems(log: &Path, start: u64, err: &mut dyn Write) -> io::Result<()> {
    let mut file = File::open(log)?;
    file.seek(io::SeekFrom::Start(start))?;
    for line in BufReader::new(file).split(b'\n') {
        let line = String::from_utf8_lossy(&line?).into_owned();
        // Errors in the settings, and panics, have neither time nor level.
        if !line.starts_with('[') || is_for_report(&line, Timestamp(0)) {
            writeln!(err, "{line}")?;
        }
    }
    Ok(())
}

fn print_addresses(
    config: &Config,
    ready: &Value,
    log: &Path,
    out: &mut dyn Write,
) -> io::Result<()> {
    let node = &ready["nodes"][0];
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let rows = [
        text(&node["address"]).map(|address| ("Kafka", address)),
        node["http"].as_str().map(|address| http_page(config, address)),
        text(&node["schema_registry"]).map(|url| ("Registry", url)),
        Some(("Log", log.display().to_string())),
    ];
    writeln!(out, "Ottla {} is ready, and runs in the background", env!("CARGO_PKG_VERSION"))?;
    rows.iter().flatten().try_for_each(|(label, value)| writeln!(out, "  {label:9}{value}"))
}

fn at(path: &Path, error: &io::Error) -> CommandError {
    CommandError::Refused(format!("{}: {error}", path.display()))
}

#[derive(Debug, Args)]
pub struct StopArguments {
    /// The broker's properties file, which names its data directory.
    #[arg(conflicts_with = "data_dir")]
    file: Option<PathBuf>,
    /// Stop the broker that uses this directory instead of ./ottla-data.
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// Give up waiting after this time. A bare number counts seconds.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = duration_or_seconds)]
    timeout: Duration,
}

/// Stops the broker that has locked the data directory, and waits until it has ended.
pub fn stop(arguments: StopArguments, out: &mut dyn Write) -> Result<u8, CommandError> {
    let StopArguments { file, data_dir, timeout } = arguments;
    let directory = match data_dir {
        Some(directory) => directory,
        None => Settings { file, ..Settings::default() }.load()?.node().metadata_log_dir.clone(),
    };
    let directory = std::path::absolute(directory)?;
    let (lock, shown) = (directory.join(LOCK), directory.display());
    let holder = LockHolder::find(&lock).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound if directory.join("node-1.properties").exists() => {
            CommandError::Refused(format!(
                "{shown} is the directory of an `ottla cluster`, which `ottla stop` does not stop. \
                 Press Ctrl-C where the cluster runs, or send SIGTERM to the `ottla cluster` process."
            ))
        }
        // The broker that is meant may well be running, in another directory.
        io::ErrorKind::NotFound => CommandError::Refused(format!(
            "{shown} is not a broker's data directory. Run `ottla stop` where you started the \
             broker, or add --data-dir DIRECTORY."
        )),
        _ => at(&lock, &error),
    })?;
    let Some(holder) = holder else {
        writeln!(out, "No broker is running in {shown}.")?;
        return Ok(0);
    };
    holder.ask_to_stop().map_err(|error| {
        CommandError::Refused(format!("The process that uses {shown} was not stopped: {error}."))
    })?;
    let ended = async {
        while !holder.has_ended()? {
            sleep(POLL).await;
        }
        Ok::<_, io::Error>(())
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    runtime.block_on(async { within(timeout, ended).await }).ok_or_else(|| {
        CommandError::Refused(format!("The broker in {shown} is still stopping after {timeout:?}."))
    })??;
    writeln!(out, "Stopped the broker in {shown}.")?;
    Ok(0)
}
