//! Windows has no signals that stop or pause a child, so `ottla cluster` and `ottla crash-test` refuse
//! to start.

use std::io;
use std::os::windows::io::AsRawHandle as _;
use std::os::windows::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus};

use windows_sys::Win32::Foundation::{HANDLE_FLAG_INHERIT, SetHandleInformation};

use crate::sys::os::ChildSignal;

/// A flag of `CreateProcess`.
const DETACHED_PROCESS: u32 = 0x8;

/// The child has no console, since even a group of its own would get Ctrl-Break from that.
pub fn spawn_in_own_group(command: &mut Command) -> io::Result<Child> {
    keep_standard_handles_private();
    command.creation_flags(DETACHED_PROCESS).spawn()
}

/// A process cannot list the handles that it has inherited.
pub fn keep_descriptors_private() {}

/// By default a child inherits these handles even if it is given others. Whoever reads this process's
/// output would then wait until that child has ended. `Stdio::inherit` still works, as it makes a copy.
#[expect(unsafe_code, reason = "no library of ours has SetHandleInformation")]
fn keep_standard_handles_private() {
    for handle in
        [io::stdin().as_raw_handle(), io::stdout().as_raw_handle(), io::stderr().as_raw_handle()]
    {
        // SAFETY: the call changes only a flag, and fails if the process has no such handle.
        unsafe { SetHandleInformation(handle, HANDLE_FLAG_INHERIT, 0) };
    }
}

pub fn signal(_: u32, _: ChildSignal) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Fails, because Windows has no such signals.
pub fn signal_group(_: u32, _: ChildSignal) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns false, because Windows has no such groups.
pub fn group_exists(_: u32) -> bool {
    false
}

/// Returns `None`, because Windows can wait only for a given child.
pub fn wait_for_any() -> Option<(u32, ExitStatus)> {
    None
}

pub fn is_paused(_: u32) -> io::Result<bool> {
    Err(io::ErrorKind::Unsupported.into())
}
