//! The console's events, which stand in for signals. Another process can otherwise only kill this one.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use signal_hook::consts::{SIGBREAK, SIGINT};
use tokio::signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close};

use crate::sys::thread::{Priority, spawn};

/// Its number on Unix. Windows has none.
const SIGHUP: i32 = 1;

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
        self.next().await.0
    }

    /// The name and the number of the next event's signal.
    async fn next(&mut self) -> (&'static str, i32) {
        tokio::select! {
            _ = self.ctrl_c.recv() => ("SIGINT", SIGINT),
            _ = self.ctrl_break.recv() => ("SIGBREAK", SIGBREAK),
            _ = self.close.recv() => ("SIGHUP", SIGHUP),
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

/// Lets the [`Signals`] store their number in a flag, instead of ending the process. The handlers of
/// signal-hook go through the C library, and crash under Wine.
pub fn store_in(flag: &Arc<AtomicUsize>) -> io::Result<()> {
    // The caller has no runtime that runs while it reads or prints.
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    let mut signals = Signals::listen()?;
    let flag = Arc::clone(flag);
    spawn("console", Priority::Normal, move || {
        loop {
            let (_, signal) = runtime.block_on(signals.next());
            flag.store(signal as usize, Ordering::SeqCst);
        }
    })?;
    Ok(())
}

/// With the exit code that Java has after a signal.
pub fn end_as(signal: i32) -> io::Result<()> {
    signal_hook::low_level::exit(128 + signal)
}
