//! This process and its computer.

use std::fs::File;
use std::process::ExitCode;
use std::{io, panic, thread};

use winapi_util::sysinfo::{ComputerNameKind, get_computer_name};
use windows_sys::Win32::Media::timeBeginPeriod;

/// What the first thread has on Linux and macOS. Microsoft's linker gives it 1 MiB.
const MAIN_STACK_BYTES: usize = 8 << 20;

#[expect(unsafe_code, reason = "no library of ours has timeBeginPeriod")]
pub fn run_program(main: fn() -> ExitCode, _is_static: bool) -> ExitCode {
    // Otherwise a wait of 1 ms takes up to 16. Windows 11 may ignore this for a hidden window.
    // SAFETY: the call takes only a number.
    unsafe { timeBeginPeriod(1) };
    match thread::Builder::new().name("main".to_owned()).stack_size(MAIN_STACK_BYTES).spawn(main) {
        Ok(thread) => thread.join().unwrap_or_else(|panic| panic::resume_unwind(panic)),
        Err(_) => main(),
    }
}

pub fn host_name() -> String {
    let name = get_computer_name(ComputerNameKind::PhysicalDnsHostname);
    name.map_or_else(|_| "localhost".to_owned(), |name| name.to_string_lossy().into_owned())
}

/// Windows documents no such id.
pub fn boot_id() -> Option<uuid::Uuid> {
    None
}

pub fn open_proc(_: &str) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

/// No process inherits another's children.
pub async fn reap_orphans() {}
