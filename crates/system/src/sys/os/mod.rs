//! All that depends on the operating system. `testing/tidy.rs` of the broker keeps it here.
//!
//! `unix/` and `windows/` have the same modules with the same items. Where Linux offers more,
//! `linux.rs` has its calls, and `portable.rs` does without. The portable form may be slower, but
//! gives the same guarantees.
//!
//! On Linux, a build with debug assertions uses the portable form if `OTTLA_PORTABLE=1` is in its
//! environment, so that one build tests both. Other builds choose at compile time.
//!
//! Libraries cover these differences of macOS: `File::sync_all` and `sync_data` use `F_FULLFSYNC`,
//! rustix limits vectored writes to `IOV_MAX`, and mio sets the flags of accepted sockets.

#[cfg(target_os = "linux")]
mod cgroup;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "linux")]
mod netlink;
mod portable;
#[cfg(target_os = "linux")]
mod proc_sockets;
#[cfg(target_os = "linux")]
mod process_tree;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::fs::File;
use std::io::{self, IoSlice};
use std::net::IpAddr;
use std::path::PathBuf;

use memmap2::MmapMut;
use rustix::fd::AsFd;
use rustix::io::Errno;

#[cfg(unix)]
use self::unix as family;
#[cfg(windows)]
use self::windows as family;
pub use family::{
    children, descriptors, directory, files, foreground, lock_holder, process, resolver, signals,
    sockets, terminal,
};

pub const IS_WINDOWS: bool = cfg!(windows);

/// On Linux, any user can write there, also in a read-only container.
pub const SHARED_MEMORY: &str = "/dev/shm";

/// True if a listener can bind the port of a socket that only reserves it.
pub const BINDS_BESIDE_RESERVATION: bool = cfg!(target_os = "linux");

/// False if all pages of an anonymous map count against the computer's memory before they are touched.
pub const MAPS_ARE_LAZY: bool = !IS_WINDOWS;

/// The same for all names and descriptors of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FileId {
    pub device: u64,
    pub inode: u64,
}

/// The ids of this process's user, and of the owner of a file that it may not write.
#[derive(Clone, Copy, Debug)]
pub struct OtherOwner {
    pub user: u32,
    pub owner: u32,
}

/// How this computer sends packets to an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// The address is one of its own.
    Local,
    /// The address is on the network of the interface with this name.
    Direct(String),
    /// Another host forwards the packets.
    Gateway,
}

/// SIGTERM, SIGKILL, SIGSTOP and SIGCONT.
#[derive(Clone, Copy, Debug)]
pub enum ChildSignal {
    Terminate,
    Kill,
    Pause,
    Resume,
}

/// The number of bytes that a socket has received, and nobody has read.
pub fn unread_bytes(socket: &impl AsFd) -> io::Result<u64> {
    Ok(rustix::io::ioctl_fionread(socket.as_fd())?)
}

/// True if a socket could not be had for lack of descriptors or memory.
pub fn is_out_of_sockets(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NOBUFS))
        || super::disk::is_exhaustion(error)
}

/// True if this computer has no route for the family of the address that it connects to.
pub fn lacks_route(error: &io::Error) -> bool {
    use io::ErrorKind::{AddrNotAvailable, NetworkUnreachable};
    matches!(error.kind(), AddrNotAvailable | NetworkUnreachable)
        || Errno::from_io_error(error) == Some(Errno::AFNOSUPPORT)
}

#[cfg(target_os = "linux")]
#[inline]
fn is_portable() -> bool {
    use std::sync::LazyLock;
    static SELECTED: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os("OTTLA_PORTABLE").is_some_and(|value| value == "1"));
    cfg!(debug_assertions) && *SELECTED
}

/// Defines functions that call their namesakes in the form that is in use.
macro_rules! per_system {
    ($($(#[$meta:meta])* fn $name:ident($($arg:ident: $type:ty),*) $(-> $output:ty)?;)*) => {$(
        $(#[$meta])*
        #[inline]
        pub fn $name($($arg: $type),*) $(-> $output)? {
            #[cfg(target_os = "linux")]
            if !is_portable() {
                return linux::$name($($arg),*);
            }
            portable::$name($($arg),*)
        }
    )*};
}

per_system! {
    /// Prepares an accepted socket for [`send`].
    fn prepare_socket(socket: &impl AsFd) -> io::Result<()>;

    /// Writes to a socket without raising SIGPIPE, which a program that embeds the broker may not
    /// ignore. `more` is a hint that further bytes follow at once and can share a packet.
    fn send(socket: &impl AsFd, slices: &[IoSlice<'_>], more: bool) -> io::Result<usize>;

    /// While a socket is corked, it sends only full packets. Uncorking sends the rest.
    fn set_cork(socket: &impl AsFd, is_corked: bool) -> io::Result<()>;

    /// Keeps a TCP socket from becoming readable before it has so many bytes, is full or has ended.
    /// A lower number takes effect at once. False if the system cannot do that.
    fn set_low_water_mark(socket: &impl AsFd, bytes: usize) -> bool;

    /// False if [`send_file`] is `Unsupported`.
    fn can_send_file() -> bool;

    /// Sends up to `len` bytes from the page cache without copying them.
    fn send_file(socket: &impl AsFd, file: &File, position: u64, len: usize)
        -> io::Result<usize>;

    /// Calls `set` so that a socket's buffer gets `bytes`, or less if the system's limit is lower.
    fn set_buffer_size(bytes: usize, set: impl FnMut(usize) -> io::Result<()>) -> io::Result<()>;

    /// True if `0.0.0.0` cannot be bound while a dual-stack socket listens on the same port.
    fn refuses_overlapping_binds() -> bool;

    /// True if a connection to a port that is bound but does not listen yet is refused at once.
    fn refuses_connections_before_listen() -> bool;

    /// False if [`find_route`] is `Unsupported`. Containers on such a system run in a virtual
    /// machine, and their connections arrive on loopback.
    fn can_find_routes() -> bool;

    /// Returns the current route from one of this computer's addresses to another address. Nothing
    /// is sent.
    fn find_route(from: IpAddr, to: IpAddr) -> io::Result<Route>;

    /// Returns the process that listens on a TCP port, and the paths of its open files. Returns `None` if
    /// there are several, or if this user may not look at it.
    fn find_listener(port: u16) -> Option<(u32, Vec<PathBuf>)>;

    /// One read from the page cache: `WouldBlock` if it would wait for the disk, `Unsupported` if
    /// the system or the file system cannot tell.
    fn read_cached(file: &File, into: &mut [u8], position: u64) -> io::Result<usize>;

    /// Reads bytes into the page cache without copying them out, waits for them, and returns their
    /// number. `Unsupported` if the system cannot.
    fn load_into_cache(file: &File, position: u64, len: usize) -> io::Result<usize>;

    /// Reads up to the end of the file without the page cache; `Unsupported` if the system or the
    /// file system cannot.
    fn read_direct(file: &File, into: &mut [u8], position: u64) -> io::Result<usize>;

    /// False if [`sync_file_system`] is `Unsupported`.
    fn can_sync_file_system() -> bool;

    /// Makes everything durable on the file system that contains `file`.
    fn sync_file_system(file: &File) -> io::Result<()>;

    /// Keeps the first byte that is written to a map from allocating megabytes.
    fn avoid_huge_pages(map: &MmapMut);

    /// Lowers the priority of the calling thread if that is possible, and never that of another.
    fn lower_thread_priority();

    /// Makes this process the parent of each descendant whose own parent ends, if the system can.
    fn adopt_orphans();

    /// The processes below this one. It is empty if the system does not tell.
    fn descendants(process: u32) -> Vec<u32>;

    /// The local ports of the TCP sockets of these processes. It is empty if the system does not tell.
    fn tcp_ports(processes: &[u32]) -> Vec<u16>;

    /// The bytes of memory that the container or service of this process may use, if it has a limit.
    fn memory_limit() -> Option<u64>;

    /// The most descriptors that a process can count on, even if its hard limit is higher.
    fn max_descriptors() -> u64;

    /// Asks the system to drop the clean pages of a file from the page cache.
    #[cfg(any(test, feature = "testing"))]
    fn evict(file: &File);
}
