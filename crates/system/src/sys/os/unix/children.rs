//! Job control over child processes, for `ottla cluster` and `ottla run`.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::sys::os::ChildSignal;

fn pid(process: u32) -> io::Result<Pid> {
    let pid = i32::try_from(process).ok().and_then(Pid::from_raw);
    pid.ok_or_else(|| io::ErrorKind::InvalidInput.into())
}

/// Starts a child that a signal to this process's whole group does not reach.
pub fn spawn_in_own_group(command: &mut Command) -> io::Result<Child> {
    command.process_group(0).spawn()
}

pub fn signal(process: u32, signal: ChildSignal) -> io::Result<()> {
    let signal = match signal {
        ChildSignal::Terminate => Signal::TERM,
        ChildSignal::Kill => Signal::KILL,
        ChildSignal::Pause => Signal::STOP,
        ChildSignal::Resume => Signal::CONT,
    };
    Ok(kill_process(pid(process)?, signal)?)
}

/// True once all threads of a child have stopped after [`ChildSignal::Pause`].
pub fn is_paused(process: u32) -> io::Result<bool> {
    let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    Ok(waitid(WaitId::Pid(pid(process)?), options)?.is_some())
}
