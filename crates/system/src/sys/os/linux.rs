//! The form for Linux. The parent module documents the functions.

use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd, AsRawFd as _};
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use std::sync::{LazyLock, OnceLock};

use memmap2::{Advice, MmapMut};
use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
use rustix::io::{Errno, ReadWriteFlags, pread, preadv2, retry_on_intr};
use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};

pub(super) use super::netlink::find_route;
pub(super) use super::proc_sockets::{find_listener, tcp_ports};
pub(super) use super::process_tree::{adopt_orphans, descendants};

/// Kafka's processes have a niceness of 0; background threads have a lower priority.
const BACKGROUND_NICENESS: i32 = 10;

pub fn prepare_socket(_: &impl AsFd) -> io::Result<()> {
    Ok(())
}

#[inline]
pub fn send(socket: &impl AsFd, slices: &[IoSlice<'_>], more: bool) -> io::Result<usize> {
    let flags = if more { SendFlags::NOSIGNAL | SendFlags::MORE } else { SendFlags::NOSIGNAL };
    Ok(match slices {
        // Spares the kernel two copies of descriptions.
        [slice] => rustix::net::send(socket, slice, flags)?,
        _ => sendmsg(socket, slices, &mut SendAncillaryBuffer::default(), flags)?,
    })
}

pub fn set_cork(socket: &impl AsFd, is_corked: bool) -> io::Result<()> {
    Ok(rustix::net::sockopt::set_tcp_cork(socket, is_corked)?)
}

#[expect(unsafe_code, reason = "neither rustix nor socket2 has SO_RCVLOWAT")]
pub fn set_low_water_mark(socket: &impl AsFd, bytes: usize) -> bool {
    // With older kernels a socket can be full, and never become readable.
    static IS_RELIABLE: LazyLock<bool> = LazyLock::new(|| {
        is_at_least(&rustix::system::uname().release().to_string_lossy(), [5, 12])
    });
    let Ok(bytes) = libc::c_int::try_from(bytes) else { return false };
    let (value, len) = ((&raw const bytes).cast(), size_of_val(&bytes) as libc::socklen_t);
    // SAFETY: the descriptor is borrowed, and the kernel only reads the `len` bytes of `bytes`.
    let set = || unsafe {
        libc::setsockopt(
            socket.as_fd().as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_RCVLOWAT,
            value,
            len,
        )
    };
    *IS_RELIABLE && set() == 0
}

/// Compares a kernel's release, such as `6.1.0-18-amd64`.
pub(super) fn is_at_least(release: &str, version: [u32; 2]) -> bool {
    let numbers = release.split(['.', '-']).map_while(|part| part.parse::<u32>().ok());
    numbers.ge(version)
}

pub fn can_send_file() -> bool {
    true
}

pub fn send_file(
    socket: &impl AsFd,
    file: &File,
    mut position: u64,
    len: usize,
) -> io::Result<usize> {
    Ok(rustix::fs::sendfile(socket, file, Some(&mut position), len)?)
}

/// The kernel clamps the size.
pub fn set_buffer_size(
    bytes: usize,
    mut set: impl FnMut(usize) -> io::Result<()>,
) -> io::Result<()> {
    set(bytes)
}

pub fn refuses_overlapping_binds() -> bool {
    true
}

pub fn refuses_connections_before_listen() -> bool {
    true
}

pub fn can_find_routes() -> bool {
    true
}

#[inline]
pub fn read_cached(file: &File, into: &mut [u8], position: u64) -> io::Result<usize> {
    match preadv2(file, &mut [IoSliceMut::new(into)], position, ReadWriteFlags::NOWAIT) {
        // As on overlayfs and tmpfs, and under emulators.
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => Err(io::ErrorKind::Unsupported.into()),
        read => Ok(read?),
    }
}

/// Sends them to `/dev/null`. Unlike `POSIX_FADV_WILLNEED` and `readahead`, that waits for the disk, and lets
/// the kernel read ahead into large pages.
pub fn load_into_cache(file: &File, position: u64, len: usize) -> io::Result<usize> {
    static NULL: OnceLock<File> = OnceLock::new();
    let null = match NULL.get() {
        Some(null) => null,
        None => open_null().map(|null| NULL.get_or_init(|| null))?,
    };
    // This doubles the size of the kernel's reads, and of its pages.
    let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::Sequential);
    send_file(null, file, position, len)
}

fn open_null() -> io::Result<File> {
    const PATH: &str = "/dev/null";
    // In a chroot it can be an ordinary file, which must not get records.
    if !std::fs::metadata(PATH)?.file_type().is_char_device() {
        return Err(io::ErrorKind::Unsupported.into());
    }
    File::options().write(true).open(PATH)
}

/// `O_DIRECT` needs a buffer, a position and a length that are multiples of the disk's blocks.
pub fn read_direct(file: &File, into: &mut [u8], position: u64) -> io::Result<usize> {
    const BLOCK: usize = 4096;
    let before = (position % BLOCK as u64) as usize;
    let mut blocks = MmapMut::map_anon((before + into.len()).next_multiple_of(BLOCK).max(BLOCK))?;
    let flags = fcntl_getfl(file)?;
    let read = fcntl_setfl(file, flags | OFlags::DIRECT)
        .and_then(|()| retry_on_intr(|| pread(file, &mut *blocks, position - before as u64)));
    fcntl_setfl(file, flags)?;
    let read = match read {
        Err(Errno::INVAL) => return Err(io::ErrorKind::Unsupported.into()),
        read => read?.saturating_sub(before).min(into.len()),
    };
    into[..read].copy_from_slice(&blocks[before..before + read]);
    Ok(read)
}

pub fn can_sync_file_system() -> bool {
    true
}

/// Since Linux 5.8, this fails if there was a write error since the file was opened, even if it was
/// reported elsewhere.
pub fn sync_file_system(file: &File) -> io::Result<()> {
    Ok(rustix::fs::syncfs(file)?)
}

pub fn avoid_huge_pages(map: &MmapMut) {
    // Fails, without consequences, if the kernel has none.
    let _ = map.advise(Advice::NoHugePage);
}

/// Contrary to POSIX, Linux has a niceness for each thread.
pub fn lower_thread_priority() {
    let _ = rustix::process::setpriority_process(None, BACKGROUND_NICENESS);
}

pub fn memory_limit() -> Option<u64> {
    let memberships = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    super::cgroup::memory_limit(&memberships, Path::new("/sys/fs/cgroup"))
}

/// The hard limit is the real one.
pub fn max_descriptors() -> u64 {
    u64::MAX
}

#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, reason = "only tests use it")]
pub fn evict(file: &File) {
    rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
}
