//! The process that has locked a data directory, for `ottla stop` and `ottla --detach`.
//!
//! The system names the holder of the lock, so no file with a process id can go stale. A process that
//! holds the lock itself must not look for it here, because closing the file would release it.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use rustix::process::{Flock, FlockType, Pid, Signal, fcntl_getlk, kill_process};
use tokio::signal::unix::{self, SignalKind};

use super::files::PROGRAM_LOCK_LENGTH;

/// Wakes a broker. A process that does not listen for it yet ignores it.
const WAKE: Signal = Signal::URG;

/// A process that has a lock.
#[derive(Debug)]
pub struct LockHolder {
    lock: PathBuf,
    /// This is `None` if the process is in another container or on another computer.
    process: Option<Pid>,
    /// See [`PROGRAM_LOCK_LENGTH`].
    has_lock_of_program: bool,
}

impl LockHolder {
    /// Returns the holder of this lock file, or `None` if it is free.
    pub fn find(lock: &Path) -> io::Result<Option<Self>> {
        let held = fcntl_getlk(File::open(lock)?, &Flock::from(FlockType::WriteLock))?;
        Ok(held.map(|held| Self {
            lock: lock.to_owned(),
            process: held.pid,
            has_lock_of_program: held.length == u64::from(PROGRAM_LOCK_LENGTH),
        }))
    }

    /// Returns the id of the process, if it has one in this container.
    pub fn process(&self) -> Option<u32> {
        self.process?.as_raw_nonzero().get().try_into().ok()
    }

    /// Returns true if the holder is Ottla's program, of any version.
    pub fn is_ottla(&self) -> bool {
        self.has_lock_of_program || self.program().is_ok_and(|it| is_named_ottla(&it))
    }

    /// Asks the holder to shut down. It fails without a signal unless the holder is Ottla's program.
    pub fn ask_to_stop(&self) -> io::Result<()> {
        self.signal(Signal::TERM, self.is_ottla())
    }

    /// Ends the holder's [`WakeUps::wait`]. It fails without a signal if the holder has no such wait.
    pub fn wake(&self) -> io::Result<()> {
        self.signal(WAKE, self.has_lock_of_program)
    }

    fn signal(&self, signal: Signal, is_understood: bool) -> io::Result<()> {
        let elsewhere = || io::Error::other("it runs in another container or on another computer");
        let process = self.process.ok_or_else(elsewhere)?;
        let refusal = (!is_understood).then(|| match self.program() {
            Ok(program) if is_named_ottla(&program) => "is another version of Ottla".to_owned(),
            Ok(program) => format!("is {program:?}, not Ottla"),
            Err(error) => format!("cannot be identified: {error}"),
        });
        // Looking again shows that the program is the holder's, and that the id was not used anew.
        if !self.has_lock()? {
            return Ok(());
        }
        if let Some(refusal) = refusal {
            return Err(io::Error::other(format!(
                "process {} {refusal}",
                process.as_raw_nonzero()
            )));
        }
        match kill_process(process, signal) {
            Err(rustix::io::Errno::SRCH) => Ok(()),
            result => Ok(result?),
        }
    }

    /// Returns true once the holder has released the lock and has ended.
    pub fn has_ended(&self) -> io::Result<bool> {
        Ok(self.program().is_err() && !self.has_lock()?)
    }

    fn program(&self) -> io::Result<PathBuf> {
        program_of(self.process().ok_or(io::ErrorKind::NotFound)?)
    }

    fn has_lock(&self) -> io::Result<bool> {
        match Self::find(&self.lock) {
            // A temporary broker deletes its directory.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            holder => Ok(holder?.is_some_and(|holder| holder.process == self.process)),
        }
    }
}

/// The calls of [`LockHolder::wake`] for this process.
#[derive(Debug)]
pub struct WakeUps(unix::Signal);

impl WakeUps {
    /// Starts to receive the signal that [`LockHolder::wake`] sends.
    pub fn listen() -> io::Result<Self> {
        unix::signal(SignalKind::from_raw(WAKE.as_raw())).map(Self)
    }

    /// Waits for the next call of [`LockHolder::wake`], but can also return without one.
    pub async fn wait(&mut self) {
        self.0.recv().await;
    }
}

/// Returns when [`LockHolder::ask_to_stop`] is called for a lock of this process, unless that sends a
/// signal, as it does here.
pub async fn stop_request(_lock: &Path) {
    std::future::pending().await
}

/// Returns true if the file is named `ottla`, or as this program is.
fn is_named_ottla(program: &Path) -> bool {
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
