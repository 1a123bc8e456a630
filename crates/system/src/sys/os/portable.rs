//! The form for all systems but Linux. The parent module documents the functions.

use std::fs::File;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;

use memmap2::MmapMut;
use rustix::fd::AsFd;
use rustix::io::Errno;

use super::Route;
use super::descriptors::OPEN_MAX;
pub(super) use super::sockets::{prepare_socket, send};

pub fn set_cork(_: &impl AsFd, _: bool) -> io::Result<()> {
    Ok(())
}

pub fn set_low_water_mark(_: &impl AsFd, _: usize) -> bool {
    false
}

pub fn can_send_file() -> bool {
    false
}

pub fn send_file(_: &impl AsFd, _: &File, _: u64, _: usize) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

/// BSD's sockets refuse 0, and sizes above `kern.ipc.maxsockbuf`.
pub fn set_buffer_size(
    bytes: usize,
    mut set: impl FnMut(usize) -> io::Result<()>,
) -> io::Result<()> {
    let mut bytes = bytes.max(1);
    loop {
        match set(bytes) {
            Err(error) if Errno::from_io_error(&error) == Some(Errno::NOBUFS) && bytes > 1 => {
                bytes /= 2;
            }
            result => return result,
        }
    }
}

/// With BSD's `SO_REUSEADDR`, only equal addresses are sure to conflict.
pub fn refuses_overlapping_binds() -> bool {
    false
}

/// macOS drops such a connection silently, and the client tries again after a second.
pub fn refuses_connections_before_listen() -> bool {
    cfg!(windows)
}

pub fn can_find_routes() -> bool {
    false
}

pub fn find_route(_: IpAddr, _: IpAddr) -> io::Result<Route> {
    Err(io::ErrorKind::Unsupported.into())
}

/// macOS has `lsof`. Without it, nothing is found.
pub fn find_listener(port: u16) -> Option<(u32, Vec<PathBuf>)> {
    let lsof = |arguments: &[&str]| {
        let output = Command::new("lsof").arg("-nP").args(arguments).output().ok()?;
        Some(String::from_utf8_lossy_owned(output.stdout))
    };
    let process: u32 =
        lsof(&["-t", &format!("-iTCP:{port}"), "-sTCP:LISTEN"])?.trim().parse().ok()?;
    let fields = lsof(&["-Fn", "-p", &process.to_string()])?;
    Some((
        process,
        fields.lines().filter_map(|line| Some(line.strip_prefix('n')?.into())).collect(),
    ))
}

pub fn read_cached(_: &File, _: &mut [u8], _: u64) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

pub fn load_into_cache(_: &File, _: u64, _: usize) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

pub fn read_direct(_: &File, _: &mut [u8], _: u64) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

/// `sync` is no substitute: it may return early, and reports no errors.
pub fn can_sync_file_system() -> bool {
    false
}

pub fn sync_file_system(_: &File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Only Linux allocates a huge page on first touch without being asked.
pub fn avoid_huge_pages(_: &MmapMut) {}

/// `setpriority` would slow down the whole process.
pub fn lower_thread_priority() {}

pub fn adopt_orphans() {}

pub fn descendants(_: u32) -> Vec<u32> {
    Vec::new()
}

pub fn tcp_ports(_: &[u32]) -> Vec<u16> {
    Vec::new()
}

pub fn memory_limit() -> Option<u64> {
    None
}

pub fn max_descriptors() -> u64 {
    OPEN_MAX
}

/// macOS has no `posix_fadvise`. A file counts as cold here until it is first read.
#[cfg(any(test, feature = "testing"))]
pub fn evict(_: &File) {}
