//! Each instance of the service runs below a keeper, which is another process of this program.
//!
//! On Linux the keeper adopts the orphans of the service, so all its processes can be found, whatever their
//! process groups are. It kills them when its input closes, and thus also if the crash test is killed. It prints
//! two lines: the id of the service's first process or the reason why there is none, and how that process has ended.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use ottla_system::sys::os::{self, ChildSignal, children};
use ottla_system::sys::thread::{self, Priority};

use crate::Error;
use crate::processes::{POLL_INTERVAL, Timer};

/// Killed processes get this long to release their ports and locks.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
/// This is the line for a process that has ended with exit code 0.
const SUCCESS: &str = "exit status: 0";

/// Does the work of a keeper, and returns when the service has no process left.
pub fn keep(words: &[OsString], out: &mut dyn Write) -> io::Result<()> {
    os::adopt_orphans();
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]).stdin(Stdio::null()).stdout(io::stderr());
    let leader = match children::spawn_in_own_group(&mut command) {
        Ok(child) => child.id(),
        Err(error) => return writeln!(out, "{error}"),
    };
    thread::spawn("keeper", Priority::Normal, move || {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        // A process can start another one while it is being killed.
        loop {
            signal_all(std::process::id(), leader, ChildSignal::Kill);
            std::thread::park_timeout(POLL_INTERVAL);
        }
    })?;
    // The processes must be ended even if nobody reads these lines any more.
    let mut say = |line: String| drop(writeln!(out, "{line}").and_then(|()| out.flush()));
    say(leader.to_string());
    while let Some((process, status)) = children::wait_for_any() {
        if process == leader {
            say(if status.success() { SUCCESS.to_owned() } else { status.to_string() });
        }
    }
    Ok(())
}

fn signal_all(keeper: u32, leader: u32, signal: ChildSignal) {
    let _ = children::signal_group(leader, signal);
    for process in os::descendants(keeper) {
        let _ = children::signal(process, signal);
    }
}

/// An exit says how the first process of an instance has ended, as in `exit status: 1`.
#[derive(Clone, Debug)]
pub struct Exit(pub String);

impl Exit {
    /// Returns true for exit code 0.
    pub fn is_success(&self) -> bool {
        self.0 == SUCCESS
    }
}

/// These are the processes of one start of the service. Dropping them kills them all.
pub struct Processes {
    keeper: Child,
    leader: u32,
    lines: Receiver<String>,
}

impl Processes {
    /// Starts the service with these additional environment variables.
    pub fn start(
        words: &[OsString],
        variables: Vec<(String, String)>,
        log: &File,
    ) -> Result<Self, Error> {
        let (output, stdout) = io::pipe()?;
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["crash-test", "--keeper", "--"]).args(words).envs(variables);
        command.stdin(Stdio::piped()).stdout(stdout).stderr(log.try_clone()?);
        let mut keeper = children::spawn_in_own_group(&mut command)?;
        // It holds the pipe open.
        drop(command);
        let (sender, lines) = mpsc::channel();
        thread::spawn("keeper-output", Priority::Normal, move || {
            BufReader::new(output)
                .lines()
                .map_while(Result::ok)
                .for_each(|it| drop(sender.send(it)));
        })?;
        let line = lines.recv().unwrap_or_default();
        if let Ok(leader) = line.parse() {
            return Ok(Self { keeper, leader, lines });
        }
        keeper.wait()?;
        let program = words[0].to_string_lossy();
        let advice = if program.contains([' ', '=']) {
            ". No shell reads the command; for one, use `-- sh -c '…'`"
        } else {
            ""
        };
        Err(Error::Usage(format!("cannot start {program:?}: {line}{advice}")))
    }

    /// Returns the exit of the first process, once.
    pub fn take_exit(&self) -> Option<Exit> {
        self.lines.try_recv().ok().map(Exit)
    }

    /// Returns true if all processes have ended.
    pub fn have_ended(&mut self) -> bool {
        !matches!(self.keeper.try_wait(), Ok(None)) && !children::group_exists(self.leader)
    }

    /// Sends a signal to all processes. SIGTERM goes only to the first one's group, because a process in another
    /// group gets it from its parent, and would take a second one for an order to end at once.
    pub fn signal(&self, signal: ChildSignal) {
        match signal {
            ChildSignal::Terminate => drop(children::signal_group(self.leader, signal)),
            _ => signal_all(self.keeper.id(), self.leader, signal),
        }
    }

    /// Returns the local ports of their connections, if the system tells.
    pub fn ports(&self) -> Vec<u16> {
        os::tcp_ports(&os::descendants(self.keeper.id()))
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        let _ = children::signal_group(self.leader, ChildSignal::Kill);
        self.keeper.stdin = None;
        let timer = Timer::new(Arc::default());
        while !self.have_ended() && timer.now() < KILL_TIMEOUT {
            let _ = timer.pause(POLL_INTERVAL);
        }
    }
}
