//! Files and directories. The standard library opens each so that others may write, rename and delete
//! it, and lifts the limit of 260 characters from paths.

use std::fs::{self, DirEntry, File, Metadata};
use std::io::{self, IoSlice};
use std::os::windows::ffi::OsStrExt as _;
use std::os::windows::fs::{FileExt as _, OpenOptionsExt as _};
use std::os::windows::io::{AsRawHandle as _, HandleOrInvalid, OwnedHandle};
use std::path::Path;
use std::ptr::null_mut;
use std::time::{Duration, SystemTime};

use windows_sys::Win32::Foundation::{
    ERROR_ACCESS_DENIED, ERROR_DELETE_PENDING, ERROR_DISK_FULL, ERROR_HANDLE_DISK_FULL,
    ERROR_LOCK_VIOLATION, ERROR_NO_SYSTEM_RESOURCES, ERROR_NOT_ENOUGH_MEMORY, ERROR_OUTOFMEMORY,
    ERROR_SHARING_VIOLATION, ERROR_TOO_MANY_OPEN_FILES, ERROR_USER_MAPPED_FILE, GENERIC_WRITE,
};
use windows_sys::Win32::Storage::FileSystem::{
    DELETE, FILE_BASIC_INFO, FILE_FLAG_BACKUP_SEMANTICS, FILE_SHARE_DELETE, FILE_SHARE_READ,
    FILE_SHARE_WRITE, FileBasicInfo, GetDiskFreeSpaceExW, GetFileInformationByHandleEx, ReOpenFile,
};

use crate::sys::os::{FileId, OtherOwner};

pub use std::fs::{remove_dir_all, rename};

pub const EXHAUSTED: &[i32] = &[
    ERROR_TOO_MANY_OPEN_FILES as i32,
    ERROR_NOT_ENOUGH_MEMORY as i32,
    ERROR_OUTOFMEMORY as i32,
    ERROR_NO_SYSTEM_RESOURCES as i32,
];

pub const FULL: &[i32] = &[ERROR_DISK_FULL as i32, ERROR_HANDLE_DISK_FULL as i32];

pub const BUSY: &[i32] = &[
    ERROR_ACCESS_DENIED as i32,
    ERROR_SHARING_VIOLATION as i32,
    ERROR_LOCK_VIOLATION as i32,
    ERROR_DELETE_PENDING as i32,
    ERROR_USER_MAPPED_FILE as i32,
];

/// So many bytes of small slices are copied, to be written with one call.
const GATHER_BYTES: usize = 64 << 10;

/// The position is part of the call, so threads can share the file.
pub fn read_at(file: &File, into: &mut [u8], position: u64) -> io::Result<usize> {
    file.seek_read(into, position)
}

/// `WriteFileGather` takes only whole pages, and bypasses the cache.
pub fn write_at(file: &File, slices: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
    if let [first, rest @ ..] = slices
        && (rest.is_empty() || first.len() >= GATHER_BYTES)
    {
        return file.seek_write(first, position);
    }
    let mut bytes = Vec::new();
    for slice in slices {
        let len = slice.len().min(GATHER_BYTES - bytes.len());
        bytes.extend_from_slice(&slice[..len]);
    }
    file.seek_write(&bytes, position)
}

/// Uses another handle: `FlushFileBuffers` needs the right to write, and all other calls on its handle
/// wait for it.
pub fn sync(file: &File) -> io::Result<()> {
    if let Ok(writable) = reopen_for_writing(file) {
        return writable.sync_data();
    }
    match file.sync_data() {
        // It is open for reading, and read-only, deleted or held. Only a power failure could tell.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        synced => synced,
    }
}

#[expect(unsafe_code, reason = "no library of ours has ReOpenFile")]
fn reopen_for_writing(file: &File) -> io::Result<File> {
    const SHARE: u32 = FILE_SHARE_READ | FILE_SHARE_WRITE | FILE_SHARE_DELETE;
    // SAFETY: the old handle is borrowed. The new one is invalid, or belongs to nobody else.
    let handle = unsafe {
        HandleOrInvalid::from_raw_handle(ReOpenFile(file.as_raw_handle(), GENERIC_WRITE, SHARE, 0))
    };
    OwnedHandle::try_from(handle).map(File::from).map_err(|_| io::Error::last_os_error())
}

/// Windows documents no way to do that, and Kafka leaves it out, too. A missing directory is still
/// an error.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    fs::metadata(path).map(drop)
}

/// The attribute would also keep the file from being replaced, and Kafka from deleting it.
pub fn set_read_only(_: &File) -> io::Result<()> {
    Ok(())
}

/// Snapshots from Linux are read-only. Only on volumes with POSIX semantics does `std` delete those.
#[expect(clippy::permissions_set_readonly_false, reason = "here it only clears an attribute")]
pub fn remove_file(path: &Path) -> io::Result<()> {
    let Err(error) = fs::remove_file(path) else { return Ok(()) };
    let permissions = fs::metadata(path).map(|metadata| metadata.permissions());
    let mut permissions = permissions.ok().filter(|it| it.readonly()).ok_or(error)?;
    permissions.set_readonly(false);
    fs::set_permissions(path, permissions)?;
    fs::remove_file(path)
}

pub fn check_deletable(path: &Path) -> io::Result<()> {
    open_with(path, DELETE).map(drop)
}

/// Opens a file or a directory.
fn open_with(path: &Path, rights: u32) -> io::Result<File> {
    File::options().access_mode(rights).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
}

/// NTFS can have an old length in the directory while a file is open.
pub fn listed_metadata(entry: &DirEntry) -> io::Result<Metadata> {
    fs::metadata(entry.path())
}

pub fn id(file: &File) -> io::Result<FileId> {
    let file = winapi_util::file::information(file)?;
    Ok(FileId { device: file.volume_serial_number(), inode: file.file_index() })
}

pub fn id_at(path: &Path) -> io::Result<FileId> {
    id(&open_with(path, 0)?)
}

/// An error on FAT, which has no such time.
#[expect(unsafe_code, reason = "no library of ours has GetFileInformationByHandleEx")]
pub fn change_time(file: &File) -> io::Result<SystemTime> {
    /// Windows counts in 100 ns from the year 1601.
    const UNIX_EPOCH: i64 = 116_444_736_000_000_000;
    let mut info = FILE_BASIC_INFO::default();
    let handle = file.as_raw_handle();
    let size = size_of::<FILE_BASIC_INFO>() as u32;
    // SAFETY: the handle is borrowed, and the result has a place of this class and size.
    if unsafe { GetFileInformationByHandleEx(handle, FileBasicInfo, (&raw mut info).cast(), size) }
        == 0
    {
        return Err(io::Error::last_os_error());
    }
    let ticks =
        u64::try_from(info.ChangeTime.saturating_sub(UNIX_EPOCH)).map_err(io::Error::other)?;
    Ok(SystemTime::UNIX_EPOCH + Duration::from_nanos(ticks.saturating_mul(100)))
}

#[expect(unsafe_code, reason = "no library of ours has GetDiskFreeSpaceExW")]
pub fn space(path: &Path) -> io::Result<(u64, u64)> {
    // The name of a network share must end with a separator.
    let name: Vec<u16> = path.join("").as_os_str().encode_wide().chain([0]).collect();
    let mut total = 0;
    let mut usable = 0;
    // SAFETY: the name ends with a zero, two results have a place, and the third is optional.
    match unsafe { GetDiskFreeSpaceExW(name.as_ptr(), &raw mut usable, &raw mut total, null_mut()) }
    {
        0 => Err(io::Error::last_os_error()),
        _ => Ok((total, usable)),
    }
}

/// Java uses `LockFileEx`, too.
pub fn try_lock(file: &File) -> io::Result<()> {
    Ok(file.try_lock()?)
}

pub fn unlock(file: &File) -> io::Result<()> {
    file.unlock()
}

/// It inherits the rights of the folder for temporary files, which is the user's own.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    fs::create_dir(path)
}

/// They inherit the rights of their parent, which are the user's own inside the user's profile.
pub fn create_private_dir_all(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)
}

/// A new file inherits the rights of its folder.
pub fn open_private(options: &mut fs::OpenOptions, path: &Path) -> io::Result<File> {
    options.create(true).open(path)
}

/// Rights do not follow from the owner.
pub fn other_owner(_: &Path) -> Option<OtherOwner> {
    None
}
