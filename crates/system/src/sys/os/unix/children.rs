//! Job control over child processes, for `ottla cluster` and `ottla run`.

use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command, ExitStatus};
use std::{fs, io};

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

/// Keeps children from inheriting the descriptors that this process has inherited, apart from the standard
/// three. Otherwise a daemon would keep its caller's locks and pipes for ever.
#[expect(
    unsafe_code,
    reason = "rustix changes only descriptors that something in this program owns"
)]
pub fn keep_descriptors_private() {
    let listing = fs::read_dir("/proc/self/fd").or_else(|_| fs::read_dir("/dev/fd"));
    let numbers = listing.into_iter().flatten().flatten();
    for number in numbers.filter_map(|it| it.file_name().to_str()?.parse().ok()) {
        if number > libc::STDERR_FILENO {
            // SAFETY: the call changes only a flag, and fails if there is no such descriptor.
            unsafe { libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) };
        }
    }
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
