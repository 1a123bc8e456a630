//! Starts and ends the service and the user's shell commands, each in a process group of its own.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ottla_system::sys::clock::{Clock, SystemClock};
use ottla_system::sys::os::{ChildSignal, children};

use crate::keeper::Processes;
use crate::secrets::hidden;
use crate::{Error, Options, logs};

/// A shell command is killed after this time.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);
/// A shell command may print this much. The service's log starts anew at this size.
const MAX_OUTPUT_BYTES: u64 = 64 << 20;
/// Killed processes get this long to release their ports and locks.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);
/// This is enough for `docker compose stop`.
const CLEAN_UP_GRACE: Duration = Duration::from_secs(15);
/// A process that is expected to end is looked at this often.
pub const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The second instance gets a free port in each of these variables.
const PORT_VARIABLES: [&str; 2] = ["PORT", "SERVER_PORT"];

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

/// A group is a shell with the processes that it has started. Dropping it kills them all.
struct Group(Option<Child>);

impl Group {
    fn start(command: &mut Command, stdout: &File, stderr: &File) -> io::Result<Self> {
        command.stdin(Stdio::null()).stdout(stdout.try_clone()?).stderr(stderr.try_clone()?);
        Ok(Self(Some(children::spawn_in_own_group(command)?)))
    }

    /// Returns the child's exit status, if it has ended.
    fn status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.0.as_mut().map_or(Ok(None), Child::try_wait)
    }

    /// Returns true if all processes have ended.
    fn has_ended(&mut self) -> bool {
        self.status().is_ok() && self.0.as_ref().is_none_or(|it| !children::group_exists(it.id()))
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(child) = &self.0 {
            let _ = children::signal_group(child.id(), ChildSignal::Kill);
        }
        let timer = Timer::new(Arc::default());
        while !self.has_ended() && timer.now() < KILL_TIMEOUT {
            let _ = timer.pause(POLL_INTERVAL);
        }
    }
}

/// A shell is the running command of an option. Dropping it before its end kills it.
pub struct Shell {
    option: String,
    group: Group,
    stdout: File,
    stderr: File,
    start: Duration,
    status: Option<ExitStatus>,
}

impl Shell {
    /// Returns the time since its start.
    pub fn age(&self, timer: &Timer) -> Duration {
        timer.since(self.start)
    }

    /// Returns true if it has ended because the shell cannot run a program.
    pub fn is_unknown_command(&self) -> bool {
        matches!(self.status.and_then(|it| it.code()), Some(126 | 127))
    }

    /// Returns its output once it has ended, or else a sentence that says how it has failed.
    pub fn poll(&mut self, timer: &Timer) -> Result<Option<Result<String, String>>, Error> {
        let (option, status) = (&self.option, self.group.status()?);
        if self.stdout.metadata()?.len() + self.stderr.metadata()?.len() > MAX_OUTPUT_BYTES {
            return Err(Error::Unjudged(format!(
                "{option} has printed more than {} MiB.",
                MAX_OUTPUT_BYTES >> 20
            )));
        }
        let Some(status) = status else {
            if self.age(timer) > COMMAND_TIMEOUT {
                return Err(Error::Unjudged(format!(
                    "{option} has not ended within {} s.",
                    COMMAND_TIMEOUT.as_secs()
                )));
            } else if self
                .group
                .0
                .as_ref()
                .is_some_and(|it| children::is_paused(it.id()).unwrap_or(false))
            {
                return Err(Error::Unjudged(format!(
                    "{option} waits for input from the terminal. If it asks for a password, put that into a file or an environment variable."
                )));
            }
            return Ok(None);
        };
        // What it has left running, such as a database, is the user's.
        (self.group.0, self.status) = (None, Some(status));
        if !status.success() {
            let lines = [last_lines(&self.stdout)?, last_lines(&self.stderr)?].concat();
            let last =
                lines[lines.len().saturating_sub(3)..].iter().map(|it| format!("\n    {it}"));
            return Ok(Some(Err(format!(
                "{option} has failed ({status}).{}",
                String::from_iter(last)
            ))));
        }
        let mut bytes = Vec::new();
        self.stdout.rewind()?;
        self.stdout.read_to_end(&mut bytes)?;
        Ok(Some(Ok(String::from_utf8_lossy_owned(bytes))))
    }
}

/// A launcher starts the processes of one run, with the variables that lead to its broker.
pub struct Launcher {
    directory: PathBuf,
    variables: Vec<(String, String)>,
    /// Each instance that has been started has its log here.
    logs: Vec<File>,
}

impl Launcher {
    /// The instances keep their output and their temporary files in the run's directory.
    pub fn new(directory: &Path, variables: Vec<(String, String)>) -> io::Result<Self> {
        let mut launcher = Self { directory: directory.to_owned(), variables, logs: Vec::new() };
        launcher.add_instance()?;
        Ok(launcher)
    }

    /// Returns a path such as `tmp` for the first instance, and `tmp-2` for the second.
    fn path(&self, name: &str, index: usize) -> PathBuf {
        self.directory.join(if index == 0 {
            name.to_owned()
        } else {
            format!("{name}-{}", index + 1)
        })
    }

    fn add_instance(&mut self) -> io::Result<()> {
        let index = self.logs.len();
        std::fs::create_dir(self.path("tmp", index))?;
        let log = self.path("service", index).with_extension("log");
        self.logs.push(OpenOptions::new().create(true).read(true).append(true).open(log)?);
        Ok(())
    }

    /// Returns the variables of an instance. The user's shell commands get those of the first.
    fn variables(&self, index: usize) -> Vec<(String, String)> {
        // Kafka Streams keeps its state stores in Java's temporary directory, and would take those of the
        // previous run or of the other instance for its own.
        let temporary = self.path("tmp", index).display().to_string();
        let java = std::env::var("JAVA_TOOL_OPTIONS").unwrap_or_default();
        let own = [
            ("OTTLA_INSTANCE", (index + 1).to_string()),
            (
                "JAVA_TOOL_OPTIONS",
                format!("-Djava.io.tmpdir=\"{temporary}\" {java}").trim_end().to_owned(),
            ),
            ("TMPDIR", temporary),
        ];
        self.variables
            .iter()
            .cloned()
            .chain(own.map(|(name, value)| (name.to_owned(), value)))
            .collect()
    }

    /// Starts the instance of the service with this index. Only the service gets the variables of the proxies.
    pub fn start(
        &mut self,
        options: &Options,
        index: usize,
        proxies: &[(String, String)],
    ) -> Result<Processes, Error> {
        if index == self.logs.len() {
            self.add_instance()?;
        }
        let mut variables = [&self.variables(index), proxies].concat();
        if index > 0 {
            // Services take ids from the host's name, and some bind it.
            let is_taken = std::env::var("HOSTNAME").is_ok_and(|it| it == "localhost");
            let host = if is_taken { "127.0.0.1" } else { "localhost" };
            variables.push(("HOSTNAME".to_owned(), host.to_owned()));
            let mut reserved = Vec::new();
            for name in
                PORT_VARIABLES.into_iter().chain(options.port_env.iter().map(String::as_str))
            {
                let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
                variables.push((name.to_owned(), socket.local_addr()?.port().to_string()));
                reserved.push(socket);
            }
        }
        Processes::start(&options.command, variables, &self.logs[index])
    }

    /// Adds a line to the logs, so that their reader sees what was done to the service.
    pub fn note(&self, text: &str) {
        for mut log in &self.logs {
            let _ = log.write_all(format!("{}{text}\n", logs::NOTE_PREFIX).as_bytes());
        }
    }

    /// Keeps the logs from filling the disk.
    pub fn limit_logs(&self) -> io::Result<()> {
        for mut log in &self.logs {
            if log.metadata()?.len() > MAX_OUTPUT_BYTES {
                log.set_len(0)?;
                writeln!(log, "{}The earlier output has been dropped.", logs::NOTE_PREFIX)?;
            }
        }
        Ok(())
    }

    /// Returns the last lines of an instance's log.
    pub fn last_lines(&self, index: usize) -> Vec<String> {
        self.logs.get(index).and_then(|it| last_lines(it).ok()).unwrap_or_default()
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
        let (mut shell, mut interrupted) = (self.start_shell(option, text, timer)?, None);
        loop {
            if let Some(output) = shell.poll(timer)? {
                return Ok(output);
            } else if let Err(error) = timer.pause(POLL_INTERVAL)
                && timer.since(*interrupted.get_or_insert_with(|| timer.now())) >= grace
            {
                return Err(error);
            }
        }
    }

    /// Starts the shell command of an option.
    pub fn start_shell(&self, option: &str, text: &str, timer: &Timer) -> io::Result<Shell> {
        // A server that the command starts would keep a pipe open.
        let (stdout, stderr) = (tempfile::tempfile()?, tempfile::tempfile()?);
        let mut command = Command::new("sh");
        command.args(["-c", text]).envs(self.variables(0));
        let group = Group::start(&mut command, &stdout, &stderr)?;
        Ok(Shell {
            option: option.to_owned(),
            group,
            stdout,
            stderr,
            start: timer.now(),
            status: None,
        })
    }
}

/// Takes the passwords out of the logs of all runs in a directory. The service has written them directly.
pub fn hide_in_logs(directory: &Path) -> io::Result<()> {
    for run in std::fs::read_dir(directory)? {
        let run = run?.path();
        for log in ["service.log", "service-2.log"].map(|it| run.join(it)) {
            if log.exists() {
                let bytes = std::fs::read(&log)?;
                let text = String::from_utf8_lossy(&bytes);
                std::fs::write(log, String::from_iter(text.split_inclusive('\n').map(hidden)))?;
            }
        }
    }
    Ok(())
}

fn last_lines(mut file: &File) -> io::Result<Vec<String>> {
    const TAIL_BYTES: u64 = 1 << 20;
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL_BYTES)))?;
    file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
    Ok(logs::last_lines(&String::from_utf8_lossy(&bytes)))
}
