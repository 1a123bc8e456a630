//! Windows has no signals that stop or pause a child, so `ottla cluster` and `ottla crash-test` refuse
//! to start.

use std::io;
use std::os::windows::process::CommandExt as _;
use std::process::{Child, Command};

use crate::sys::os::ChildSignal;

/// A flag of `CreateProcess`.
const DETACHED_PROCESS: u32 = 0x8;

/// The child has no console, since even a group of its own would get Ctrl-Break from that.
pub fn spawn_in_own_group(command: &mut Command) -> io::Result<Child> {
    command.creation_flags(DETACHED_PROCESS).spawn()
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

pub fn is_paused(_: u32) -> io::Result<bool> {
    Err(io::ErrorKind::Unsupported.into())
}
