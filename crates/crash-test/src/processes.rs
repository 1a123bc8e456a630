//! Starts and ends the service and the user's shell commands, each in a process group of its own.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ottla_system::sys::clock::{Clock, SystemClock};
use ottla_system::sys::os::{ChildSignal, children};

use crate::Error;
use crate::judge::item::shortened;

/// A shell command is killed after this time.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);
/// A shell command may print this much. The service's log starts anew at this size.
const MAX_OUTPUT_BYTES: u64 = 64 << 20;
/// Killed processes get this long to release their ports and locks.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);
/// This is enough for `docker compose stop`.
const CLEAN_UP_GRACE: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const LAST_LINES: usize = 10;

/// A timer has the time since the crash test began, and knows whether the user has interrupted it.
#[derive(Clone)]
pub struct Timer {
    clock: Arc<dyn Clock>,
    signal: Arc<AtomicUsize>,
}

impl Timer {
    /// A signal handler stores its number in `signal`.
    pub fn new(signal: Arc<AtomicUsize>) -> Self {
        Self { clock: SystemClock::shared(), signal }
    }

    /// Returns the time since the start.
    pub fn now(&self) -> Duration {
        self.clock.monotonic()
    }

    /// Returns the time since an earlier value of [`Self::now`].
    pub fn since(&self, earlier: Duration) -> Duration {
        self.now().saturating_sub(earlier)
    }

    /// Waits for about that long, and fails if there has been a signal.
    pub fn pause(&self, time: Duration) -> Result<(), Error> {
        std::thread::park_timeout(time);
        match self.signal.load(Ordering::Relaxed) {
            0 => Ok(()),
            _ => Err(Error::Interrupted),
        }
    }
}

/// A group is a child with the processes that it has started, as `npm start` does. Dropping it kills them all.
pub struct Group(Option<Child>);

impl Group {
    fn start(command: &mut Command, stdout: &File, stderr: &File) -> io::Result<Self> {
        command.stdin(Stdio::null()).stdout(stdout.try_clone()?).stderr(stderr.try_clone()?);
        Ok(Self(Some(children::spawn_in_own_group(command)?)))
    }

    /// Returns the child's exit status, if it has ended.
    pub fn status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.0.as_mut().map_or(Ok(None), Child::try_wait)
    }

    /// Returns true if all processes have ended.
    pub fn has_ended(&mut self) -> bool {
        self.status().is_ok() && self.0.as_ref().is_none_or(|it| !children::group_exists(it.id()))
    }

    /// Sends a signal to all processes that are left.
    pub fn signal(&self, signal: ChildSignal) {
        if let Some(child) = &self.0 {
            let _ = children::signal_group(child.id(), signal);
        }
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.signal(ChildSignal::Kill);
        let timer = Timer::new(Arc::default());
        while !self.has_ended() && timer.now() < KILL_TIMEOUT {
            let _ = timer.pause(POLL_INTERVAL);
        }
    }
}

/// A launcher starts the processes of one run, with the variables that lead to its broker.
pub struct Launcher {
    variables: Vec<(String, String)>,
    log: File,
}

impl Launcher {
    /// The service's output goes to `service.log` in the run's directory.
    pub fn new(directory: &Path, mut variables: Vec<(String, String)>) -> io::Result<Self> {
        // Kafka Streams keeps its state stores in Java's temporary directory, and would take those of the
        // previous run for its own.
        let temporary = directory.join("tmp");
        std::fs::create_dir(&temporary)?;
        let name = "JAVA_TOOL_OPTIONS";
        let options = format!(
            "-Djava.io.tmpdir=\"{}\" {}",
            temporary.display(),
            std::env::var(name).unwrap_or_default()
        );
        variables.push((name.to_owned(), options.trim_end().to_owned()));
        let log = OpenOptions::new()
            .create(true)
            .read(true)
            .append(true)
            .open(directory.join("service.log"))?;
        Ok(Self { variables, log })
    }

    /// Starts the service.
    pub fn start(&self, words: &[OsString]) -> Result<Group, Error> {
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).envs(self.variables.clone());
        Group::start(&mut command, &self.log, &self.log).map_err(|error| {
            let program = words[0].to_string_lossy();
            let advice = if program.contains([' ', '=']) {
                ". No shell reads the command; for one, use `-- sh -c '…'`"
            } else {
                ""
            };
            Error::Usage(format!("cannot start {program:?}: {error}{advice}"))
        })
    }

    /// Adds a line to the service's log, so that its reader sees what was done to the service.
    pub fn note(&self, text: &str) {
        let _ = (&self.log).write_all(format!("ottla: {text}\n").as_bytes());
    }

    /// Keeps the service's log from filling the disk.
    pub fn limit_log(&self) -> io::Result<()> {
        if self.log.metadata()?.len() > MAX_OUTPUT_BYTES {
            self.log.set_len(0)?;
            self.note("The earlier output has been dropped.");
        }
        Ok(())
    }

    /// Returns the last lines of the service's log.
    pub fn last_lines(&self) -> Vec<String> {
        last_lines(&self.log).unwrap_or_default()
    }

    /// Runs the shell command of an option. Returns its output, or else a sentence that says how it has failed.
    pub fn shell(
        &self,
        option: &str,
        text: &str,
        timer: &Timer,
    ) -> Result<Result<String, String>, Error> {
        self.shell_with_grace(option, text, timer, Duration::ZERO)
    }

    /// Runs a shell command that cleans up, and therefore gets some time to finish even after Ctrl-C.
    pub fn clean_up(
        &self,
        option: &str,
        text: &str,
        timer: &Timer,
    ) -> Result<Result<String, String>, Error> {
        self.shell_with_grace(option, text, timer, CLEAN_UP_GRACE)
    }

    fn shell_with_grace(
        &self,
        option: &str,
        text: &str,
        timer: &Timer,
        grace: Duration,
    ) -> Result<Result<String, String>, Error> {
        let mut interrupted = None;
        // A server that the command starts would keep a pipe open.
        let (mut stdout, stderr) = (tempfile::tempfile()?, tempfile::tempfile()?);
        let mut command = Command::new("sh");
        command.args(["-c", text]).envs(self.variables.clone());
        let (mut group, start) = (Group::start(&mut command, &stdout, &stderr)?, timer.now());
        let status = loop {
            let status = group.status()?;
            if stdout.metadata()?.len() + stderr.metadata()?.len() > MAX_OUTPUT_BYTES {
                return Err(Error::Unjudged(format!(
                    "{option} has printed more than {} MiB.",
                    MAX_OUTPUT_BYTES >> 20
                )));
            } else if let Some(status) = status {
                break status;
            } else if timer.since(start) > COMMAND_TIMEOUT {
                return Err(Error::Unjudged(format!(
                    "{option} has not ended within {} s.",
                    COMMAND_TIMEOUT.as_secs()
                )));
            }
            if group.0.as_ref().is_some_and(|it| children::is_paused(it.id()).unwrap_or(false)) {
                return Err(Error::Unjudged(format!(
                    "{option} waits for input from the terminal. If it asks for a password, put that into a file or an environment variable."
                )));
            }
            if let Err(error) = timer.pause(POLL_INTERVAL)
                && timer.since(*interrupted.get_or_insert_with(|| timer.now())) >= grace
            {
                return Err(error);
            }
        };
        // What it has left running, such as a database, is the user's.
        group.0 = None;
        if !status.success() {
            let lines = [last_lines(&stdout)?, last_lines(&stderr)?].concat();
            let last =
                lines[lines.len().saturating_sub(3)..].iter().map(|it| format!("\n    {it}"));
            return Ok(Err(format!("{option} has failed ({status}).{}", String::from_iter(last))));
        }
        let mut bytes = Vec::new();
        stdout.rewind()?;
        stdout.read_to_end(&mut bytes)?;
        Ok(Ok(String::from_utf8_lossy(&bytes).into_owned()))
    }
}

fn last_lines(mut file: &File) -> io::Result<Vec<String>> {
    const TAIL_BYTES: u64 = 64 << 10;
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL_BYTES)))?;
    file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let is_of_ottla =
        |line: &str| line.starts_with("ottla: ") || line.starts_with("Picked up JAVA_TOOL_OPTIONS");
    // Java and Node print the frames after the message, and often more than ten of them.
    let is_stack_frame =
        |line: &str| ["\tat ", "\t... ", "    at "].iter().any(|it| line.starts_with(it));
    let is_news =
        |line: &&str| !line.trim().is_empty() && !is_of_ottla(line) && !is_stack_frame(line);
    let lines = Vec::from_iter(text.lines().filter(is_news));
    Ok(lines[lines.len().saturating_sub(LAST_LINES)..]
        .iter()
        .map(|it| shortened(&it.replace('\t', "    ")))
        .collect())
}
