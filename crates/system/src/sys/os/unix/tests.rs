//! What both forms promise. The tests use the form that is selected.

use std::os::unix::net::UnixStream;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::io::Errno;
use rustix::process::getpriority_process;
use signal_hook::consts::{SIGHUP, SIGPIPE};

use crate::sys::descriptors;
use crate::sys::os::*;
use crate::sys::thread::{self, Priority};

/// Runs the calling test in a process of its own, after the shell command `setup`.
fn in_own_process(setup: &str, test: impl FnOnce()) {
    if std::env::var_os("OTTLA_TEST_CHILD").is_some() {
        return test();
    }
    let child = Command::new("/bin/sh")
        .args(["-c", &format!("{setup} && exec \"$0\" --exact \"$1\"")])
        .arg(std::env::current_exe().unwrap())
        .arg(std::thread::current().name().unwrap())
        .env("OTTLA_TEST_CHILD", "1")
        .output()
        .unwrap();
    let output = String::from_utf8_lossy(&child.stdout);
    assert!(child.status.success() && output.contains(" 1 passed"), "{output}");
}

#[test]
fn the_variable_selects_the_portable_form_in_debug_builds() {
    in_own_process("export OTTLA_PORTABLE=1", || {
        assert_eq!(can_send_file(), cfg!(all(target_os = "linux", not(debug_assertions))));
    });
}

#[test]
fn an_ignored_hangup_is_detected() {
    in_own_process("trap '' HUP", || {
        assert!(signals::is_ignored(SIGHUP));
        signal_hook::flag::register(SIGHUP, Arc::default()).unwrap();
        assert!(!signals::is_ignored(SIGHUP));
    });
}

#[test]
fn sending_to_a_closed_socket_raises_no_signal() {
    in_own_process("true", || {
        let raised = Arc::new(AtomicBool::new(false));
        signal_hook::flag::register(SIGPIPE, raised.clone()).unwrap();
        let (socket, peer) = UnixStream::pair().unwrap();
        prepare_socket(&socket).unwrap();
        drop(peer);
        let error = send(&socket, &[IoSlice::new(b"late")], false).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::BrokenPipe);
        assert!(!raised.load(Ordering::SeqCst));
    });
}

#[test]
fn the_default_descriptor_limit_of_macos_is_raised() {
    in_own_process("ulimit -S -n 256", || {
        assert_eq!(descriptors::limit(), 256);
        assert!(descriptors::raise_limit_if_low() >= 1024);
        let files: io::Result<Vec<_>> = (0..500).map(|_| File::open("/dev/null")).collect();
        files.unwrap();
    });
}

#[test]
fn a_background_thread_leaves_the_priority_of_others() {
    let before = getpriority_process(None).unwrap();
    thread::spawn("background", Priority::Background, || {}).unwrap().join().unwrap();
    assert_eq!(getpriority_process(None).unwrap(), before);
}

#[test]
fn a_refused_buffer_size_is_reduced() {
    let size_for = |bytes, limit| {
        let mut size = 0;
        let set = |bytes| {
            size = bytes;
            if bytes > limit { Err(Errno::NOBUFS.into()) } else { Ok(()) }
        };
        portable::set_buffer_size(bytes, set).ok().map(|()| size)
    };
    assert_eq!(size_for(1000, 5000), Some(1000));
    assert_eq!(size_for(64_000, 5000), Some(4000));
    assert_eq!(size_for(0, 5000), Some(1));
    assert_eq!(size_for(1000, 0), None);
}

#[cfg(target_os = "linux")]
#[test]
fn kernel_releases_are_compared_as_numbers() {
    let is_new = |release| linux::is_at_least(release, [5, 12]);
    assert!(["5.12", "5.15.0-91-generic", "6.1.0", "10.0-rc1"].into_iter().all(is_new));
    assert!(!["5.4.254", "4.18.0-513.el8.x86_64", "5", "", "new"].into_iter().any(is_new));
}
