//! The process that has locked a data directory, for `ottla stop`.
//!
//! The system names the holder of the lock, so no file with a process id can go stale. A process that
//! holds the lock itself must not look for it here, because closing the file would release it.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use rustix::process::{Flock, FlockType, fcntl_getlk};

use crate::sys::os::{ChildSignal, children};

/// A process that has a lock.
#[derive(Debug)]
pub struct LockHolder {
    lock: PathBuf,
    /// This is `None` if the process is in another container or on another computer.
    process: Option<u32>,
}

impl LockHolder {
    /// Returns the holder of this lock file, or `None` if it is free.
    pub fn find(lock: &Path) -> io::Result<Option<Self>> {
        let held = fcntl_getlk(File::open(lock)?, &Flock::from(FlockType::WriteLock))?;
        Ok(held.map(|held| Self {
            lock: lock.to_owned(),
            process: held.pid.and_then(|pid| pid.as_raw_nonzero().get().try_into().ok()),
        }))
    }

    /// Asks the holder to shut down. It fails without a signal unless the holder is Ottla's program.
    pub fn ask_to_stop(&self) -> io::Result<()> {
        let elsewhere = || io::Error::other("it runs in another container or on another computer");
        let process = self.process.ok_or_else(elsewhere)?;
        let program = program_of(process);
        // Looking again shows that the program is the holder's, and that the id was not used anew.
        if !self.has_lock()? {
            return Ok(());
        }
        let program = program.map_err(|error| {
            io::Error::other(format!("process {process} cannot be identified: {error}"))
        })?;
        if !is_ottla(&program) {
            return Err(io::Error::other(format!("process {process} is {program:?}, not Ottla")));
        }
        children::signal(process, ChildSignal::Terminate)
    }

    /// Returns true once the holder has released the lock and has ended.
    pub fn has_ended(&self) -> io::Result<bool> {
        let is_running = |process| program_of(process).is_ok_and(|program| is_ottla(&program));
        Ok(!self.process.is_some_and(is_running) && !self.has_lock()?)
    }

    fn has_lock(&self) -> io::Result<bool> {
        match Self::find(&self.lock) {
            // A temporary broker deletes its directory.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            holder => Ok(holder?.is_some_and(|holder| holder.process == self.process)),
        }
    }
}

/// Returns when [`LockHolder::ask_to_stop`] is called for a lock of this process, unless that sends a
/// signal, as it does here.
pub async fn stop_request(_lock: &Path) {
    std::future::pending().await
}

/// Returns true if the file is named `ottla`, or as this program is.
fn is_ottla(program: &Path) -> bool {
    // Linux marks a program that an upgrade has replaced.
    let name =
        |path: &Path| Some(path.file_name()?.to_str()?.trim_end_matches(" (deleted)").to_owned());
    let own = program_of(std::process::id()).ok().and_then(|path| name(&path));
    name(program).is_some_and(|name| name == "ottla" || Some(name) == own)
}

#[cfg(not(target_os = "macos"))]
fn program_of(process: u32) -> io::Result<PathBuf> {
    std::fs::read_link(format!("/proc/{process}/exe"))
}

#[cfg(target_os = "macos")]
#[expect(unsafe_code, reason = "no library of ours has proc_pidpath")]
fn program_of(process: u32) -> io::Result<PathBuf> {
    const MAX_BYTES: u32 = libc::PROC_PIDPATHINFO_MAXSIZE.unsigned_abs();
    let mut path = [0_u8; MAX_BYTES as usize];
    // SAFETY: the buffer has room for `MAX_BYTES` bytes.
    let len =
        unsafe { libc::proc_pidpath(process.cast_signed(), path.as_mut_ptr().cast(), MAX_BYTES) };
    match usize::try_from(len).ok().and_then(|len| path.get(..len)) {
        Some(path @ [_, ..]) => Ok(String::from_utf8_lossy(path).into_owned().into()),
        _ => Err(io::Error::last_os_error()),
    }
}
