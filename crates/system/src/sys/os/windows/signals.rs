//! The console's events, which stand in for signals. Another process can otherwise only kill this one.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use signal_hook::consts::{SIGBREAK, SIGINT};
use tokio::signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close};

/// Ctrl-C, Ctrl-Break, and the closing of the console, after which the process has five seconds.
pub struct Signals {
    ctrl_c: CtrlC,
    ctrl_break: CtrlBreak,
    close: CtrlClose,
}

impl Signals {
    pub fn listen() -> io::Result<Self> {
        Ok(Self { ctrl_c: ctrl_c()?, ctrl_break: ctrl_break()?, close: ctrl_close()? })
    }

    pub async fn wait(&mut self) -> &'static str {
        tokio::select! {
            _ = self.ctrl_c.recv() => "SIGINT",
            _ = self.ctrl_break.recv() => "SIGBREAK",
            _ = self.close.recv() => "SIGHUP",
        }
    }
}

/// Never comes. Ctrl-Break must stop the process, since only it can be sent to a single child.
pub struct Quit;

impl Quit {
    pub fn listen() -> io::Result<Self> {
        Ok(Self)
    }

    pub async fn wait(&mut self) {
        std::future::pending().await
    }
}

pub fn store_in(flag: &Arc<AtomicUsize>) -> io::Result<()> {
    for signal in [SIGINT, SIGBREAK] {
        signal_hook::flag::register_usize(signal, Arc::clone(flag), signal as usize)?;
    }
    Ok(())
}

/// With the exit code that Java has after a signal.
pub fn end_as(signal: i32) -> io::Result<()> {
    signal_hook::low_level::exit(128 + signal)
}
