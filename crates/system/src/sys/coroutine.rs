//! Blocking code that a simulation can suspend.
//!
//! It has a thread for its stack, but runs only while the caller of [`Coroutine::resume`] waits. So the
//! operating system decides nothing about the order of steps.

#![allow(clippy::unwrap_used, reason = "only tests use it")]

use std::cell::RefCell;
use std::panic::resume_unwind;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use super::thread::{Priority, spawn};

thread_local! {
    static CALLER: RefCell<Option<(Sender<Duration>, Receiver<()>)>> = const { RefCell::new(None) };
}

/// Work that has not ended. Dropping it unwinds the work from where it is suspended.
#[derive(Debug)]
pub(super) struct Coroutine {
    resume: Sender<()>,
    suspended: Receiver<Duration>,
    thread: Option<JoinHandle<()>>,
}

impl Coroutine {
    /// The work begins at the first [`Self::resume`].
    pub(super) fn new(work: Box<dyn FnOnce() + Send>) -> Self {
        let ((resume, resumed), (suspend, suspended)) = (channel(), channel());
        let span = tracing::Span::current();
        let thread = spawn("coroutine", Priority::Normal, move || {
            if resumed.recv().is_ok() {
                CALLER.set(Some((suspend, resumed)));
                span.in_scope(work);
            }
        });
        Self { resume, suspended, thread: Some(thread.unwrap()) }
    }

    /// Runs the work until it is suspended, and returns for how long; `None` when it has ended.
    pub(super) fn resume(&mut self) -> Option<Duration> {
        self.resume.send(()).ok()?;
        let time = self.suspended.recv().ok();
        if let Some(Err(panic)) = self.thread.take_if(|_| time.is_none()).map(JoinHandle::join) {
            resume_unwind(panic);
        }
        time
    }
}

impl Drop for Coroutine {
    fn drop(&mut self) {
        self.resume = channel().0;
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Returns to the caller of [`Coroutine::resume`]; false if this is no coroutine.
pub(super) fn suspend(time: Duration) -> bool {
    CALLER.with_borrow(|caller| {
        let Some((suspend, resumed)) = caller else { return false };
        if suspend.send(time).is_err() || resumed.recv().is_err() {
            resume_unwind(Box::new(()));
        }
        true
    })
}
