//! Signals that end a process.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

pub use super::os::ignores_hangup;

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
            hangup: (!ignores_hangup()).then(|| signal(hangup)).transpose()?,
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
