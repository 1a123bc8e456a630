//! Signals that end a process.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use tokio::signal::unix::{Signal, SignalKind, signal};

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
            hangup: (!is_ignored(SIGHUP)).then(|| signal(hangup)).transpose()?,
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
    let hangup = (!is_ignored(SIGHUP)).then_some(SIGHUP);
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

/// True if this process ignores the signal, as it does SIGHUP under `nohup`.
#[expect(unsafe_code, reason = "neither rustix nor signal-hook tells a signal's action")]
pub(super) fn is_ignored(signal: i32) -> bool {
    // SAFETY: zeros are a valid `sigaction`. Without a new action, the call only writes the old one.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, std::ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}
