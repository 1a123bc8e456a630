//! `ottla --detach`: starts a broker without a terminal of its own, unless the same one runs already.
//!
//! Nothing supervises that broker. The lock of its data directory is all that says whether it runs.

use std::fs::{self, File, TryLockError};
use std::io::{self, BufRead as _, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use ottla_config::Config;
use ottla_logging::is_for_report;
use ottla_storage::log::file_names::LOCK;
use ottla_system::sys::clock::{sleep, within};
use ottla_system::sys::os::children;
use ottla_system::sys::os::lock_holder::LockHolder;
use ottla_system::sys::os::terminal::command_word;
use ottla_system::sys::predecessor::retry_while;
use ottla_system::sys::real_disk::RealDisk;
use ottla_system::sys::signals::Signals;
use ottla_types::Timestamp;
use serde_json::Value;

use super::{CommandError, fixture};
use crate::inquiry::{Answer, Question};
use crate::node::banner::http_page;
use crate::node::seed_digest;
use crate::server::with_disk_advice;

/// The log of a detached broker, in its data directory.
const LOG_FILE: &str = "ottla.log";
/// The log of the run before it.
const PREVIOUS_LOG_FILE: &str = "ottla.previous.log";
/// Commands for one directory take turns by locking this file. It has one byte after a start that failed.
const TURN_FILE: &str = ".detach.lock";
const POLL: Duration = Duration::from_millis(10);
/// How long another process may use the directory without being ready.
const PATIENCE: Duration = Duration::from_secs(60);
/// How often a broker is started whose directory others take first, and then leave again.
const ATTEMPTS: usize = 5;
/// The number of differences that an error names.
const SHOWN_DIFFERENCES: usize = 8;

/// Runs this command line again without `--detach`, and returns the exit code once that broker is ready
/// or has failed. With `as_json`, it prints the broker's line of `--json`.
pub fn run(
    config: &Config,
    as_json: bool,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Result<u8, CommandError> {
    let directory = std::path::absolute(&config.node().metadata_log_dir)?;
    let launch = Launch { config, directory, as_json };
    let mut attempts = 1..ATTEMPTS;
    loop {
        let (turn, answer) = launch.wait_for_turn()?;
        if let Some(answer) = answer {
            return launch.adopt(answer, out, err);
        }
        let (mut child, line) = launch.start(&turn)?;
        let first: Value = serde_json::from_str(&line).unwrap_or_default();
        if first.get("nodes").is_some() {
            return launch.announce(&line, &first, out, err);
        }
        let status = child.wait()?;
        let _ = turn.set_len(1);
        // A broker without `--detach` does not wait for its turn.
        if launch.holder().is_none() || attempts.next().is_none() {
            let log = launch.directory.join(LOG_FILE);
            print_problems(&log, first["failure"].as_str().unwrap_or_default(), err)?;
            let log = log.display();
            return Err(CommandError::Refused(format!(
                "The broker ended ({status}). Its log is {log}."
            )));
        }
    }
}

struct Launch<'c> {
    config: &'c Config,
    /// The metadata directory.
    directory: PathBuf,
    as_json: bool,
}

impl Launch<'_> {
    /// Waits for this command's turn, and then until the directory is free or its broker has answered.
    fn wait_for_turn(&self) -> Result<(File, Option<Answer>), CommandError> {
        let waiting = async {
            loop {
                let turn = self.take_turn().await.map_err(|error| self.failed(&error))?;
                let answer = self.ask().await;
                Question::clear(&self.directory);
                match answer? {
                    // The directory was deleted meanwhile, and the turn with it.
                    None if !self.directory.join(TURN_FILE).exists() => {}
                    answer => return Ok((turn, answer)),
                }
            }
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        let result = runtime.block_on(async { within(PATIENCE, waiting).await });
        result.unwrap_or_else(|| {
            let _ = self.holder().map(|_| Question::clear(&self.directory));
            Err(CommandError::Refused(format!(
                "The broker in {} is not ready after {PATIENCE:?}. It is still starting or stopping, \
                 or it or another `ottla --detach` is suspended.",
                self.directory.display()
            )))
        })
    }

    async fn take_turn(&self) -> io::Result<File> {
        RealDisk::shared().create_data_dir(&self.directory, self.config.has_private_data())?;
        let path = self.directory.join(TURN_FILE);
        let file = File::options().write(true).create(true).truncate(false).open(&path);
        // One command with sudo must not keep the directory's owner out.
        let file = file.or_else(|error| File::open(&path).map_err(|_| error))?;
        // Without such locks on this file system, the broker's own lock still protects the data.
        while let Err(TryLockError::WouldBlock) = file.try_lock() {
            sleep(POLL).await;
        }
        Ok(file)
    }

    fn holder(&self) -> Option<LockHolder> {
        LockHolder::find(&self.directory.join(LOCK)).ok()?
    }

    /// Returns the answer of the broker in the directory, or `None` once there is no broker.
    async fn ask(&self) -> Result<Option<Answer>, CommandError> {
        let wake = || self.holder().map(|holder| holder.wake()).transpose();
        // A program that was just killed keeps its lock for a moment.
        let wake = || retry_while(|_| true, wake).map_err(|error| self.in_use(&error));
        if wake()?.is_none() {
            return Ok(None);
        }
        let digest =
            seed_digest(self.config).await.map_err(|it| CommandError::Refused(it.to_string()))?;
        let question = Question::new(self.config, digest);
        Question::clear(&self.directory);
        loop {
            match question.poll(&self.directory) {
                Ok(Some(answer)) => return Ok(Some(answer)),
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(self.failed(&error));
                }
                _ if wake()?.is_none() => return Ok(None),
                _ => sleep(POLL).await,
            }
        }
    }

    /// Accepts the running broker in place of a new one, if it is the same.
    fn adopt(
        &self,
        answer: Answer,
        out: &mut dyn Write,
        err: &mut dyn Write,
    ) -> Result<u8, CommandError> {
        let Answer { mut differences, ready, .. } = answer;
        if !differences.is_empty() {
            if differences.len() > SHOWN_DIFFERENCES {
                let more = differences.split_off(SHOWN_DIFFERENCES - 1).len();
                differences.push(format!("{more} more settings differ"));
            }
            return Err(CommandError::Refused(format!(
                "A different broker is running in {}: {}. To replace it, first run `{}`.",
                self.directory.display(),
                differences.join("; "),
                self.stop_command()
            )));
        }
        if self.as_json {
            fixture::print_node(ready, &self.config.node().metadata_log_dir, None, out)?;
        } else {
            ready.warnings.iter().try_for_each(|warning| writeln!(err, "Warning: {warning}"))?;
            writeln!(out, "Ottla {} is already running", env!("CARGO_PKG_VERSION"))?;
            self.print_addresses(&ready.node, ("Data", &self.directory), out)?;
        }
        Ok(0)
    }

    /// Starts the broker, and returns it with its first line, which is empty if it has ended without one.
    fn start(&self, turn: &File) -> Result<(Child, String), CommandError> {
        let log = self.open_log(turn).map_err(|error| self.failed(&error))?;
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("--print-failure").args((!self.as_json).then_some("--json"));
        command.args(std::env::args_os().skip(1).filter(|argument| argument != "--detach"));
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log);
        children::keep_descriptors_private();
        first_line(&mut command)?.ok_or_else(|| {
            CommandError::Refused(format!(
                "Interrupted. The broker goes on starting in the background, with its log in {}. To stop \
                 it, run `{}`.",
                self.directory.join(LOG_FILE).display(),
                self.stop_command()
            ))
        })
    }

    /// Keeps the log of the last run, which is the evidence of a crash. Starts that fail do not displace it.
    fn open_log(&self, turn: &File) -> io::Result<File> {
        let path = self.directory.join(LOG_FILE);
        if turn.metadata()?.len() == 0 && path.exists() {
            fs::rename(&path, self.directory.join(PREVIOUS_LOG_FILE))?;
        }
        let _ = turn.set_len(0);
        File::create(&path)?;
        File::options().append(true).open(path)
    }

    fn announce(
        &self,
        line: &str,
        ready: &Value,
        out: &mut dyn Write,
        err: &mut dyn Write,
    ) -> Result<u8, CommandError> {
        if self.as_json {
            write!(out, "{line}")?;
            return Ok(0);
        }
        for warning in ready["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str)
        {
            writeln!(err, "Warning: {warning}")?;
        }
        writeln!(out, "Ottla {} is ready, and runs in the background", env!("CARGO_PKG_VERSION"))?;
        self.print_addresses(&ready["nodes"][0], ("Log", &self.directory.join(LOG_FILE)), out)?;
        Ok(0)
    }

    fn print_addresses(
        &self,
        node: &Value,
        last: (&str, &Path),
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let rows = [
            text(&node["address"]).map(|address| ("Kafka", address)),
            node["http"].as_str().map(|address| http_page(self.config, address)),
            text(&node["schema_registry"]).map(|url| ("Registry", url)),
            Some((last.0, last.1.display().to_string())),
        ];
        rows.iter().flatten().try_for_each(|(label, value)| writeln!(out, "  {label:9}{value}"))
    }

    fn stop_command(&self) -> String {
        format!("ottla stop --data-dir {}", command_word(&self.directory.to_string_lossy()))
    }

    fn in_use(&self, error: &io::Error) -> CommandError {
        let mut text =
            format!("{} is in use, and not by the same broker: {error}.", self.directory.display());
        if self.holder().is_some_and(|it| it.process().is_some() && it.is_ottla()) {
            text += &format!(" To replace it, first run `{}`.", self.stop_command());
        }
        CommandError::Refused(text)
    }

    fn failed(&self, error: &io::Error) -> CommandError {
        let reason = format!("{}: {error}", self.directory.display());
        CommandError::Refused(with_disk_advice(reason, self.config))
    }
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

/// Prints the warnings and errors in the log, and the broker's `failure` if the log lacks it.
fn print_problems(log: &Path, failure: &str, err: &mut dyn Write) -> io::Result<()> {
    let text = String::from_utf8_lossy_owned(fs::read(log).unwrap_or_default());
    // Errors in the settings, and panics, have neither time nor level.
    for line in text.lines().filter(|it| !it.starts_with('[') || is_for_report(it, Timestamp(0))) {
        writeln!(err, "{line}")?;
    }
    if !text.contains(failure) {
        writeln!(err, "{failure}")?;
    }
    Ok(())
}
