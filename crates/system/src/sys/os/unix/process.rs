//! This process and its computer.

use std::fs::File;
use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::process::{WaitOptions, getpid, wait};
use tokio::signal::unix::{SignalKind, signal};
use uuid::Uuid;

static IS_PROGRAM: AtomicBool = AtomicBool::new(false);

/// Returns true in Ottla's own program, and false in one that uses the library.
pub(super) fn is_program() -> bool {
    IS_PROGRAM.load(Ordering::Relaxed)
}

/// Runs the program, after the preparations that a library must leave to its host. Only the last crate
/// knows whether it is linked statically.
pub fn run_program(main: fn() -> ExitCode, is_static: bool) -> ExitCode {
    IS_PROGRAM.store(true, Ordering::Relaxed);
    if is_static {
        #[cfg(all(target_os = "linux", target_env = "gnu"))]
        super::resolver::static_glibc::avoid_modules();
    }
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    raise_allocator_thresholds();
    main()
}

/// glibc maps blocks above a threshold one by one, and shrinks a heap with twice as much free at its end.
/// At the initial 128 KiB, each fetch of 1,000 partitions gets new pages. Freeing a mapped block raises
/// the threshold to its size. `mallopt` would also fix it there, and overrule `GLIBC_TUNABLES`.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn raise_allocator_thresholds() {
    const THRESHOLD: usize = 1 << 20;
    drop(std::hint::black_box(Vec::<u8>::with_capacity(THRESHOLD)));
}

/// The computer's name, which may not resolve.
pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// What identifies this start of the operating system, if it tells.
#[cfg(not(target_os = "macos"))]
pub fn boot_id() -> Option<Uuid> {
    open_proc("sys/kernel/random/boot_id").and_then(io::read_to_string).ok()?.trim().parse().ok()
}

/// What identifies this start of the operating system, if it tells.
#[cfg(target_os = "macos")]
#[expect(unsafe_code, reason = "no library of ours has sysctlbyname")]
pub fn boot_id() -> Option<Uuid> {
    let mut text = [0_u8; 64];
    let mut len = text.len();
    let (name, into) = (c"kern.bootsessionuuid".as_ptr(), text.as_mut_ptr().cast());
    // SAFETY: the name ends with a zero, `into` has room for `len` bytes, and no new value is passed.
    if unsafe { libc::sysctlbyname(name, into, &raw mut len, std::ptr::null_mut(), 0) } != 0 {
        return None;
    }
    std::ffi::CStr::from_bytes_until_nul(&text).ok()?.to_str().ok()?.parse().ok()
}

/// Opens a file below Linux's `/proc`.
pub fn open_proc(name: &str) -> io::Result<File> {
    File::open(Path::new("/proc").join(name))
}

/// The first process of a container inherits what its health checks leave behind, such as the timer
/// of busybox's `timeout`. Each would keep its process id for ever. Returns in any other process.
pub async fn reap_orphans() {
    if !getpid().is_init() {
        return;
    }
    let Ok(mut ended) = signal(SignalKind::child()) else { return };
    loop {
        while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
        if ended.recv().await.is_none() {
            return;
        }
    }
}
