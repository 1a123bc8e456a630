//! The form for macOS and other Unix systems. The parent module documents the functions.

use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::process::Command;

use memmap2::MmapMut;
use rustix::io::Errno;
use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};

/// macOS reports no hard limit of descriptors, but enforces `kern.maxfilesperproc`. Its manual
/// tells programs to ask for this constant.
const OPEN_MAX: u64 = 10_240;

/// Apple's systems suppress SIGPIPE for a socket, the others for a call.
#[cfg(target_vendor = "apple")]
pub fn prepare_socket(socket: BorrowedFd<'_>) -> io::Result<()> {
    socket2::SockRef::from(&socket).set_nosigpipe(true)
}

#[cfg(not(target_vendor = "apple"))]
pub fn prepare_socket(_: BorrowedFd<'_>) -> io::Result<()> {
    Ok(())
}

pub fn send(socket: BorrowedFd<'_>, slices: &[IoSlice<'_>], _more: bool) -> io::Result<usize> {
    #[cfg(target_vendor = "apple")]
    let flags = SendFlags::empty();
    #[cfg(not(target_vendor = "apple"))]
    let flags = SendFlags::NOSIGNAL;
    Ok(sendmsg(socket, slices, &mut SendAncillaryBuffer::default(), flags)?)
}

pub fn set_cork(_: BorrowedFd<'_>, _: bool) -> io::Result<()> {
    Ok(())
}

pub fn set_low_water_mark(_: BorrowedFd<'_>, _: usize) -> bool {
    false
}

pub fn can_send_file() -> bool {
    false
}

pub fn send_file(_: BorrowedFd<'_>, _: BorrowedFd<'_>, _: u64, _: usize) -> io::Result<usize> {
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

pub fn read_cached(_: &File, _: &mut [u8], _: u64) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

pub fn load_into_cache(_: &File, _: u64, _: usize) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

/// `sync` is no substitute: it may return early, and reports no errors.
pub fn read_direct(_: BorrowedFd<'_>, _: &mut [u8], _: u64) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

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

/// A child inherits ignored signals, so it survives its own SIGHUP only if this process would.
/// `sigaction` needs unsafe code.
pub fn ignores_hangup() -> bool {
    let child = Command::new("/bin/sh").args(["-c", "kill -s HUP $$"]).env_clear().output();
    child.is_ok_and(|child| child.status.success())
}

pub fn max_descriptors() -> u64 {
    OPEN_MAX
}

/// macOS has no `posix_fadvise`. A file counts as cold here until it is first read.
#[cfg(any(test, feature = "testing"))]
pub fn evict(_: &File) {}
