//! Job control over child processes, for `ottla cluster` and `ottla run`.

use std::io;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command, ExitStatus};

use rustix::io::retry_on_intr;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, kill_process, kill_process_group,
    test_kill_process_group, wait, waitid,
};

use crate::sys::os::ChildSignal;

fn pid(process: u32) -> io::Result<Pid> {
    let pid = i32::try_from(process).ok().and_then(Pid::from_raw);
    pid.ok_or_else(|| io::ErrorKind::InvalidInput.into())
}

/// Starts a child that a signal to this process's whole group does not reach.
pub fn spawn_in_own_group(command: &mut Command) -> io::Result<Child> {
    command.process_group(0).spawn()
}

fn number(signal: ChildSignal) -> Signal {
    match signal {
        ChildSignal::Terminate => Signal::TERM,
        ChildSignal::Kill => Signal::KILL,
        ChildSignal::Pause => Signal::STOP,
        ChildSignal::Resume => Signal::CONT,
    }
}

pub fn signal(process: u32, signal: ChildSignal) -> io::Result<()> {
    Ok(kill_process(pid(process)?, number(signal))?)
}

/// Sends a signal to a child of [`spawn_in_own_group`] and to all processes in its group.
pub fn signal_group(leader: u32, signal: ChildSignal) -> io::Result<()> {
    Ok(kill_process_group(pid(leader)?, number(signal))?)
}

/// Returns true while the group of that child has a process, even one that only waits to be reaped.
pub fn group_exists(leader: u32) -> bool {
    pid(leader).is_ok_and(|leader| test_kill_process_group(leader).is_ok())
}

/// Waits until any child ends, and returns its id and status. Returns `None` if there is no child.
pub fn wait_for_any() -> Option<(u32, ExitStatus)> {
    let (child, status) = retry_on_intr(|| wait(WaitOptions::empty())).ok()??;
    Some((child.as_raw_nonzero().get().unsigned_abs(), ExitStatus::from_raw(status.as_raw())))
}

/// True once all threads of a child have stopped after [`ChildSignal::Pause`].
pub fn is_paused(process: u32) -> io::Result<bool> {
    let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    Ok(waitid(WaitId::Pid(pid(process)?), options)?.is_some())
}
