//! Signals that end a process.

use std::io;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::sys::os;

/// SIGTERM, SIGINT, and SIGHUP, which comes when the terminal is closed.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// `None` if the process was started with SIGHUP ignored, as by `nohup`.
    hangup: Option<Signal>,
}

impl Signals {
    /// Receives them from now on.
    pub fn listen() -> io::Result<Self> {
        let hangup = SignalKind::hangup();
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: (!os::ignores_hangup()).then(|| signal(hangup)).transpose()?,
        })
    }

    /// Waits for a signal and returns its name.
    pub async fn wait(&mut self) -> &'static str {
        let hangup = async { self.hangup.as_mut()?.recv().await };
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
            Some(()) = hangup => "SIGHUP",
        }
    }
}

/// SIGQUIT, on which Kafka prints its threads and continues.
pub struct Quit(Signal);

impl Quit {
    pub fn listen() -> io::Result<Self> {
        signal(SignalKind::quit()).map(Self)
    }

    pub async fn wait(&mut self) {
        self.0.recv().await;
    }
}

/// Lets the [`Signals`] store their number in a flag, instead of ending the process.
pub fn store_in(flag: &Arc<AtomicUsize>) -> io::Result<()> {
    let hangup = (!os::ignores_hangup()).then_some(SIGHUP);
    for signal in [SIGINT, SIGTERM].into_iter().chain(hangup) {
        signal_hook::flag::register_usize(signal, Arc::clone(flag), signal as usize)?;
    }
    Ok(())
}

/// Ends the process as the signal with this number would have.
pub fn end_as(signal: i32) -> io::Result<()> {
    if std::process::id() == 1 {
        // The first process of a container cannot end itself with a signal, and would crash.
        signal_hook::low_level::exit(128 + signal);
    }
    signal_hook::low_level::emulate_default_handler(signal)
}

/// A child inherits ignored signals, so it survives its own SIGHUP only if this process would.
/// `sigaction` needs unsafe code.
pub(in crate::sys::os) fn ignores_hangup() -> bool {
    let child = Command::new("/bin/sh").args(["-c", "kill -s HUP $$"]).env_clear().output();
    child.is_ok_and(|child| child.status.success())
}
