//! Files and directories.

use std::fs::{self, DirBuilder, DirEntry, File, Metadata, OpenOptions, Permissions};
use std::io::{self, IoSlice};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{
    DirBuilderExt as _, FileExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::Path;
use std::time::{Duration, SystemTime};

use rustix::fs::{Access, FlockOperation, access, fcntl_lock};
use rustix::io::Errno;

use crate::sys::os::{FileId, OtherOwner};

pub use std::fs::{remove_dir_all, remove_file, rename};

/// The codes for exhausted descriptors, in this process and in the system, and for exhausted memory.
pub const EXHAUSTED: &[i32] =
    &[Errno::MFILE.raw_os_error(), Errno::NFILE.raw_os_error(), Errno::NOMEM.raw_os_error()];

/// The codes for a full disk and for an exhausted quota.
pub const FULL: &[i32] = &[Errno::NOSPC.raw_os_error(), Errno::DQUOT.raw_os_error()];

/// The codes that can mean only that a file is open. On mounts of Windows, its sharing violations
/// arrive under several.
pub const BUSY: &[i32] = &[
    Errno::ACCESS.raw_os_error(),
    Errno::PERM.raw_os_error(),
    Errno::BUSY.raw_os_error(),
    Errno::TXTBSY.raw_os_error(),
];

#[inline]
pub fn read_at(file: &File, into: &mut [u8], position: u64) -> io::Result<usize> {
    file.read_at(into, position)
}

/// One write, which can be short.
#[inline]
pub fn write_at(file: &File, slices: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
    Ok(rustix::io::pwritev(file, slices, position)?)
}

/// Makes the contents durable, also of a file that is open only for reading.
pub fn sync(file: &File) -> io::Result<()> {
    file.sync_data()
}

pub fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Protects a finished file from writes through later descriptors.
pub fn set_read_only(file: &File) -> io::Result<()> {
    let mut permissions = file.metadata()?.permissions();
    permissions.set_readonly(true);
    file.set_permissions(permissions)
}

/// Fails while another program keeps the file from being renamed or deleted, which none can here.
pub fn check_deletable(_: &Path) -> io::Result<()> {
    Ok(())
}

/// The present metadata of a listed file that is no link.
pub fn listed_metadata(entry: &DirEntry) -> io::Result<Metadata> {
    entry.metadata()
}

pub fn id(file: &File) -> io::Result<FileId> {
    file.metadata().map(id_in)
}

/// Unlike opening and closing the file, this releases no lock.
pub fn id_at(path: &Path) -> io::Result<FileId> {
    fs::metadata(path).map(id_in)
}

fn id_in(metadata: Metadata) -> FileId {
    FileId { device: metadata.dev(), inode: metadata.ino() }
}

/// When the contents or attributes were last changed. Unlike the time of modification, no tool sets it.
pub fn change_time(file: &File) -> io::Result<SystemTime> {
    let metadata = file.metadata()?;
    let seconds = Duration::from_secs(metadata.ctime().try_into().map_err(io::Error::other)?);
    let time = seconds + Duration::from_nanos(metadata.ctime_nsec().unsigned_abs());
    SystemTime::UNIX_EPOCH.checked_add(time).ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// Total and usable bytes of a directory's volume.
pub fn space(path: &Path) -> io::Result<(u64, u64)> {
    let volume = rustix::fs::statvfs(path)?;
    let unit = volume.f_frsize;
    Ok((volume.f_blocks.saturating_mul(unit), volume.f_bavail.saturating_mul(unit)))
}

/// The number of bytes that Ottla's program locks. Kafka and programs that embed a broker lock the whole
/// file, so the lock itself tells `ottla stop` whose it is, whatever the binary is called.
pub(super) const PROGRAM_LOCK_LENGTH: u16 = 9404;

/// Takes the kind of lock that Java uses. `WouldBlock` if another process has it.
#[expect(unsafe_code, reason = "rustix locks only whole files")]
pub fn try_lock(file: &File) -> io::Result<()> {
    let length = if super::process::is_program() { PROGRAM_LOCK_LENGTH } else { 0 };
    // SAFETY: zeros are a valid `flock`, which the call only reads, and the descriptor is open.
    let result = unsafe {
        let mut lock: libc::flock = std::mem::zeroed();
        lock.l_type = libc::F_WRLCK as _;
        lock.l_len = length.into();
        libc::fcntl(file.as_raw_fd(), libc::F_SETLK, &raw const lock)
    };
    if result == 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    match Errno::from_io_error(&error) {
        Some(Errno::ACCESS | Errno::AGAIN) => Err(io::ErrorKind::WouldBlock.into()),
        _ => Err(error),
    }
}

pub fn unlock(file: &File) -> io::Result<()> {
    Ok(fcntl_lock(file, FlockOperation::NonBlockingUnlock)?)
}

/// Creates a temporary directory that other users cannot read.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path)
}

/// Creates what is missing of a directory and its parents, so that other users cannot read them.
pub fn create_private_dir_all(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Opens or creates a file, and makes it unreadable for other users.
pub fn open_private(options: &mut OpenOptions, path: &Path) -> io::Result<File> {
    let file = options.create(true).mode(0o600).open(path)?;
    // For a file that was there before. Some file systems have no permissions.
    let _ = file.set_permissions(Permissions::from_mode(0o600));
    Ok(file)
}

/// `Some` if this process may not write to the path.
pub fn other_owner(path: &Path) -> Option<OtherOwner> {
    if access(path, Access::WRITE_OK) != Err(Errno::ACCESS) {
        return None;
    }
    let user = rustix::process::geteuid().as_raw();
    Some(OtherOwner { user, owner: path.metadata().ok()?.uid() })
}
