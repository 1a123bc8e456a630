//! Windows neither names the holder of a lock nor has signals. So a broker listens on a pipe that is
//! named after its lock file, and no other process can be hit.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::net::windows::named_pipe::ServerOptions;

use super::files;
use crate::sys::clock::sleep;

#[derive(Debug)]
pub struct LockHolder {
    lock: PathBuf,
}

impl LockHolder {
    /// This takes a free lock for a moment, for which a broker that starts would wait.
    pub fn find(lock: &Path) -> io::Result<Option<Self>> {
        let file = File::open(lock)?;
        match files::try_lock(&file) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Ok(Some(Self { lock: lock.to_owned() }))
            }
            Err(error) => Err(error),
            Ok(()) => {
                // Closing the file releases the lock too, only later. Wine reports an error after it has unlocked.
                let _ = files::unlock(&file);
                Ok(None)
            }
        }
    }

    /// Returns `None`, because Windows does not say which process holds a lock.
    pub fn process(&self) -> Option<u32> {
        None
    }

    /// Returns false, because Windows does not say which program holds a lock.
    pub fn is_ottla(&self) -> bool {
        false
    }

    /// Does nothing, because [`WakeUps::wait`] returns by itself on Windows.
    pub fn wake(&self) -> io::Result<()> {
        Ok(())
    }

    pub fn ask_to_stop(&self) -> io::Result<()> {
        match File::options().write(true).open(pipe_name(&self.lock)?) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(io::Error::other("it is not Ottla, or it is still starting"))
            }
            opened => opened.map(drop),
        }
    }

    pub fn has_ended(&self) -> io::Result<bool> {
        match Self::find(&self.lock) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
            holder => Ok(holder?.is_none()),
        }
    }
}

/// A timer that stands in for [`LockHolder::wake`], because Windows has no signals.
#[derive(Debug)]
pub struct WakeUps;

impl WakeUps {
    pub fn listen() -> io::Result<Self> {
        Ok(Self)
    }

    pub async fn wait(&mut self) {
        sleep(Duration::from_millis(250)).await;
    }
}

/// The pipe is only for writing, which by default only its owner and administrators may.
pub async fn stop_request(lock: &Path) {
    let mut options = ServerOptions::new();
    options.access_outbound(false).first_pipe_instance(true);
    match pipe_name(lock).and_then(|name| options.create(name)) {
        Ok(pipe) if pipe.connect().await.is_ok() => {}
        _ => std::future::pending().await,
    }
}

fn pipe_name(lock: &Path) -> io::Result<String> {
    let id = files::id_at(lock)?;
    Ok(format!(r"\\.\pipe\ottla-stop-{:x}-{:x}", id.device, id.inode))
}
