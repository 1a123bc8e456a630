//! Runs a command as if the caller had started it in place of this process, for `ottla run`.
//!
//! The command stays in this process group, so the terminal and the shell's job control treat the two
//! as one job.

use std::ffi::OsStr;
use std::io;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command, ExitStatus};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use libc::{SIGCHLD, SIGHUP, SIGINT, SIGPIPE, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, siginfo_t};
use parking_lot::Mutex;
use rustix::io::retry_on_intr;
use rustix::process::{self, Pid, Signal, WaitOptions};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;

use super::signals::{end_as, is_ignored};
use crate::sys::thread::{self, Priority};

const PASSED_ON: [i32; 6] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2];

enum Stage {
    Before,
    Running(Pid),
    After,
}

/// Signals end this process until the command starts. Then they are the command's, and after its end
/// they cannot interrupt the clean-up.
pub struct Foreground {
    stage: Arc<Mutex<Stage>>,
    ignored_children: bool,
    got_interrupt: Arc<AtomicBool>,
}

impl Foreground {
    /// Call it before any child is started.
    pub fn prepare() -> io::Result<Self> {
        let ignored_children = is_ignored(SIGCHLD);
        if ignored_children {
            // Without a handler, the system would discard the exit code.
            signal_hook::flag::register(SIGCHLD, Arc::default())?;
        }
        // A child inherits that a signal is ignored only if no handler has replaced that.
        let handled = PASSED_ON.into_iter().filter(|signal| !is_ignored(*signal));
        let got_interrupt = Arc::default();
        if !is_ignored(SIGINT) {
            signal_hook::flag::register(SIGINT, Arc::clone(&got_interrupt))?;
        }
        let mut signals = SignalsInfo::<WithRawSiginfo>::new(handled)?;
        let stage = Arc::new(Mutex::new(Stage::Before));
        let seen = Arc::clone(&stage);
        thread::spawn("signals", Priority::Normal, move || {
            for signal in signals.forever() {
                match *seen.lock() {
                    Stage::Before => drop(end_as(signal.si_signo)),
                    Stage::Running(command) => pass_on(&signal, command),
                    Stage::After => {}
                }
            }
        })?;
        Ok(Self { stage, ignored_children, got_interrupt })
    }

    /// Runs the command to its end.
    pub fn run(&mut self, command: &mut Command) -> io::Result<ExitStatus> {
        let mut stage = self.stage.lock();
        let mut child = self.spawn(command)?;
        let pid = Pid::from_child(&child);
        *stage = Stage::Running(pid);
        drop(stage);
        let status = if process::getpid().is_init() { reap_until(pid) } else { child.wait() };
        *self.stage.lock() = Stage::After;
        status
    }

    /// True if Ctrl-C or a closed pipe has ended the command. Test runners catch the first, and choose
    /// their own exit codes.
    pub fn was_interrupted(&self, status: ExitStatus) -> bool {
        let signal = status.signal().or_else(|| Some(status.code()? - 128));
        self.got_interrupt.load(Ordering::Relaxed) || matches!(signal, Some(SIGINT | SIGPIPE))
    }

    #[expect(unsafe_code, reason = "only the child can make these calls, between fork and exec")]
    fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        let ignored_children = self.ignored_children;
        let in_child = move || {
            // SIGKILL cannot be passed on in another way. A sandbox may refuse this one.
            #[cfg(target_os = "linux")]
            let _ = process::set_parent_process_death_signal(Some(Signal::KILL));
            if ignored_children {
                // SAFETY: it installs no handler.
                unsafe { libc::signal(SIGCHLD, libc::SIG_IGN) };
            }
            Ok(())
        };
        // SAFETY: the closure makes only system calls. It neither allocates nor locks.
        unsafe { command.pre_exec(in_child) }.spawn()
    }
}

fn pass_on(signal: &siginfo_t, command: Pid) {
    // Many programs take a second Ctrl-C as the order to skip their clean-up. Some, such as
    // `timeout`, leave the group that the terminal signals.
    let has_it = matches!(signal.si_signo, SIGINT | SIGQUIT)
        && is_from_terminal(signal)
        && is_in_this_group(command);
    if !has_it && let Some(signal) = Signal::from_named_raw(signal.si_signo) {
        // It may have ended just now.
        let _ = process::kill_process(command, signal);
    }
}

#[expect(unsafe_code, reason = "rustix cannot return 0, the id of a group outside of a container")]
fn is_in_this_group(command: Pid) -> bool {
    // SAFETY: the calls take only numbers.
    unsafe { libc::getpgid(command.as_raw_nonzero().get()) == libc::getpgid(0) }
}

fn is_from_terminal(signal: &siginfo_t) -> bool {
    if cfg!(target_os = "linux") {
        // The codes of signals that a process has sent are 0 or less.
        signal.si_code > 0
    } else {
        // Other systems do not tell the two apart.
        std::fs::File::open("/dev/tty").is_ok()
    }
}

/// The first process of a container also inherits what the command's children leave behind.
fn reap_until(command: Pid) -> io::Result<ExitStatus> {
    loop {
        if let Some((pid, status)) = retry_on_intr(|| process::wait(WaitOptions::empty()))?
            && pid == command
        {
            return Ok(ExitStatus::from_raw(status.as_raw()));
        }
    }
}

/// The program that a shell would start for this word.
pub fn command(program: &OsStr) -> Command {
    Command::new(program)
}

/// The exit code that passes the status on. Where none can, it ends this process.
pub fn end_like(status: ExitStatus) -> u8 {
    // A shell leaves a loop only if Ctrl-C has killed its child. Other signals could dump a core.
    if let Some(signal @ (SIGHUP | SIGINT | SIGTERM)) = status.signal() {
        let _ = end_as(signal);
    }
    let code = status.code().or_else(|| Some(128 + status.signal()?));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX)
}
