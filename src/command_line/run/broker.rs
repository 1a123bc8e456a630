//! The broker of `ottla run`, as a child process.
//!
//! It has a process group of its own, so it serves a command that handles Ctrl-C. It stops when its
//! input closes, so it removes its data even if this process is killed.

use std::collections::VecDeque;
use std::io::{self, BufRead as _, BufReader, PipeReader, Write as _};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use ottla_diagnostics::usage::Usage;
use ottla_logging::is_for_report;
use ottla_system::sys::os::children;
use ottla_system::sys::thread;
use ottla_system::sys::thread::Priority;
use ottla_types::Timestamp;
use serde::Deserialize;

use super::options::Options;
use super::say;
use crate::command_line::CommandError;
use crate::command_line::fixture::IGNORED_VARIABLES;
use crate::node::sasl_ssl::SaslSsl;

/// So many of the last warnings and errors explain a failure.
const KEPT_LINES: usize = 10;

/// A broker that has not stopped by then is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// The line of `--json`.
#[derive(Deserialize)]
pub struct Ready {
    pub bootstrap_servers: String,
    pub schema_registry: Option<String>,
    pub sasl_ssl: Option<SaslSsl>,
    pub warnings: Vec<String>,
    nodes: Vec<Node>,
    temporary_directory: Option<PathBuf>,
}

#[derive(Deserialize)]
struct Node {
    http: Option<String>,
    seed_mismatches: Vec<String>,
}

impl Ready {
    /// The address for the command. Whoever asks for SASL_SSL has an application that speaks it.
    pub fn servers(&self) -> &str {
        self.sasl_ssl.as_ref().map_or(&self.bootstrap_servers, |it| &it.bootstrap_servers)
    }

    /// Returns the reasons why the broker's data is not what its seed folder says.
    pub fn seed_mismatches(&self) -> &[String] {
        self.nodes.first().map_or(&[], |node| &node.seed_mismatches)
    }

    pub fn http(&self) -> Option<&str> {
        self.nodes.first()?.http.as_deref()
    }
}

/// Dropping it stops the broker and waits for that.
pub struct BrokerProcess {
    child: Child,
    output: BufReader<PipeReader>,
    /// From when it is ready until it ends, or is told to.
    is_running: Arc<AtomicBool>,
    /// Gets the last warnings and errors when the process has ended.
    ended: Receiver<String>,
    temporary_directory: Option<PathBuf>,
}

impl BrokerProcess {
    /// Returns when it serves clients.
    pub fn start(options: &Options) -> Result<(Self, Ready), CommandError> {
        let (output, stdout) = io::pipe()?;
        let (log, stderr) = io::pipe()?;
        let mut command = Command::new(std::env::current_exe()?);
        command.args(options.broker_arguments());
        command.stdin(Stdio::piped()).stdout(stdout).stderr(stderr);
        if !options.verbose {
            // They would hide the lines that explain a failure.
            command.env_remove("RUST_LOG").env_remove("OTTLA_LOG_FORMAT");
        }
        let child = children::spawn_in_own_group(&mut command)?;
        // It holds the pipes open.
        drop(command);
        let is_running = Arc::new(AtomicBool::new(false));
        let ended = watch(log, options.verbose, Arc::clone(&is_running))?;
        let output = BufReader::new(output);
        let mut broker = Self { child, output, is_running, ended, temporary_directory: None };

        let mut line = String::new();
        if broker.output.read_line(&mut line)? == 0 {
            let reasons = broker.ended.recv().unwrap_or_default();
            let status = broker.child.wait()?;
            if status.code() == Some(2) {
                let reasons = reasons.trim_start();
                return Err(CommandError::Usage(reasons.trim_start_matches("error: ").to_owned()));
            }
            return Err(CommandError::Refused(format!("The broker ended ({status}).{reasons}")));
        }
        let mut ready: Ready = serde_json::from_str(&line).map_err(io::Error::from)?;
        broker.temporary_directory = ready.temporary_directory.take();
        broker.is_running.store(true, Ordering::Relaxed);
        Ok((broker, ready))
    }

    pub fn is_running(&self) -> bool {
        self.is_running.load(Ordering::Relaxed)
    }

    /// Returns what clients have done with it, if it has served them to the end, and knows that.
    pub fn stop(mut self) -> Option<Usage> {
        let was_running = self.is_running();
        self.end();
        serde_json::from_reader(&mut self.output).ok().filter(|_| was_running)
    }

    fn end(&mut self) {
        let Some(input) = self.child.stdin.take() else { return };
        let was_running = self.is_running.swap(false, Ordering::Relaxed);
        drop(input);
        let reasons = self.ended.recv_timeout(STOP_TIMEOUT);
        if reasons == Err(RecvTimeoutError::Timeout) {
            let _ = self.child.kill().and_then(|()| self.child.wait());
            let seconds = STOP_TIMEOUT.as_secs();
            say(
                &format!("The broker took over {seconds} s to stop, and was killed."),
                &mut io::stderr(),
            );
            return;
        }
        // A command can notice a failure and end before the broker has.
        if self.child.wait().is_ok_and(|status| !status.success()) && was_running {
            say_failed(&reasons.unwrap_or_default());
        }
    }
}

impl Drop for BrokerProcess {
    fn drop(&mut self) {
        self.end();
        // A broker that was killed has left it.
        if let Some(directory) = &self.temporary_directory
            && let Err(error) = std::fs::remove_dir_all(directory)
            && directory.exists()
        {
            say(&format!("Temporary data stays in {directory:?}: {error}"), &mut io::stderr());
        }
    }
}

fn say_failed(reasons: &str) {
    say(&format!("The broker ended unexpectedly.{reasons}"), &mut io::stderr());
}

/// Reads the log on a thread. A failure is said at once, since the command may now wait for ever.
fn watch(
    log: PipeReader,
    is_verbose: bool,
    is_running: Arc<AtomicBool>,
) -> io::Result<Receiver<String>> {
    let (sender, ended) = mpsc::channel();
    thread::spawn("broker-log", Priority::Normal, move || {
        let reasons = read_log(log, is_verbose);
        if is_running.swap(false, Ordering::Relaxed) {
            say_failed(&reasons);
        }
        let _ = sender.send(reasons);
    })?;
    Ok(ended)
}

/// Returns the last warnings and errors that it has not printed, each after a line break.
fn read_log(log: PipeReader, is_verbose: bool) -> String {
    let mut kept = VecDeque::new();
    for line in BufReader::new(log).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        // Errors in the settings, and panics, have neither time nor level.
        let is_plain = !line.starts_with('[') && !line.starts_with(IGNORED_VARIABLES);
        if is_verbose {
            let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
        } else if is_plain || is_for_report(&line, Timestamp(0)) {
            if kept.len() == KEPT_LINES {
                kept.pop_front();
            }
            kept.push_back(format!("\n  {line}"));
        }
    }
    kept.into_iter().collect()
}
