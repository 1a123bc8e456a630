//! Windows has no signals that stop or pause a child, so `ottla cluster` refuses to start.

use std::io;
use std::process::{Child, Command};

use crate::sys::os::ChildSignal;

pub fn spawn_in_own_group(_: &mut Command) -> io::Result<Child> {
    Err(io::ErrorKind::Unsupported.into())
}

pub fn signal(_: u32, _: ChildSignal) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub fn is_paused(_: u32) -> io::Result<bool> {
    Err(io::ErrorKind::Unsupported.into())
}
