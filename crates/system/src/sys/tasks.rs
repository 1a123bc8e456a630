//! Work beside requests that waits for the disk: single steps, and tasks with a thread of
//! their own.
//!
//! In a simulation all of it runs in one thread, each step a moment later than it could,
//! by a seed: see `simulated`.

use std::io;
use std::thread;

use tokio::runtime::Builder;
use tokio::task::JoinHandle;

use super::thread::{Priority, spawn};

/// Does work that waits for the disk on a thread that the runtime has for it. What has not
/// begun when the handle is aborted never does.
pub fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    #[cfg(any(test, feature = "testing"))]
    if let Some(disk) = simulated::disk() {
        return tokio::spawn(async move {
            disk.wait().await;
            work()
        });
    }
    tokio::task::spawn_blocking(work)
}

/// Does work on another thread of a scope. A simulation does it at once, so that the order of its
/// steps is the same in each run.
pub fn spawn_scoped<'scope>(
    scope: &'scope thread::Scope<'scope, '_>,
    work: impl FnOnce() + Send + 'scope,
) {
    #[cfg(any(test, feature = "testing"))]
    if simulated::disk().is_some() {
        return work();
    }
    scope.spawn(work);
}

/// A task on a thread of its own, where each step may wait for the disk. It can use the network.
#[derive(Debug)]
pub struct DiskTask(Place);

#[derive(Debug)]
enum Place {
    Thread(thread::JoinHandle<()>),
    #[cfg(any(test, feature = "testing"))]
    Simulated(tokio::task::AbortHandle),
}

impl DiskTask {
    /// Starts a task, which goes on whether or not anybody joins it.
    pub fn start(
        name: &str,
        priority: Priority,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<Self> {
        #[cfg(any(test, feature = "testing"))]
        if let Some(disk) = simulated::disk() {
            return Ok(Self(Place::Simulated(tokio::spawn(disk.hold_up(task)).abort_handle())));
        }
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let thread = spawn(name, priority, move || runtime.block_on(task))?;
        Ok(Self(Place::Thread(thread)))
    }

    /// Waits until the task has ended, which it must have been told to do. In a simulation
    /// it ends here, between two of its steps.
    pub fn join(self) -> thread::Result<()> {
        match self.0 {
            Place::Thread(thread) => thread.join(),
            #[cfg(any(test, feature = "testing"))]
            Place::Simulated(task) => {
                task.abort();
                Ok(())
            }
        }
    }
}

#[cfg(any(test, feature = "testing"))]
pub mod simulated {
    //! Disk work in the thread of a simulation.

    use std::cell::RefCell;
    use std::future::poll_fn;
    use std::pin::pin;
    use std::task::Poll;
    use std::time::Duration;

    use crate::sys::clock::sleep;
    use crate::sys::random::Random;

    thread_local! {
        static DISK: RefCell<Option<SlowDisk>> = const { RefCell::new(None) };
    }

    /// How long each step waits for the disk: anything below `longest`.
    #[derive(Clone, Debug)]
    pub struct SlowDisk {
        pub random: Random,
        pub longest: Duration,
    }

    /// From now on disk work that begins in this thread stays in it; `None` ends that.
    pub fn simulate(disk: Option<SlowDisk>) {
        DISK.set(disk);
    }

    pub(super) fn disk() -> Option<SlowDisk> {
        DISK.with_borrow(Clone::clone)
    }

    impl SlowDisk {
        pub(super) async fn wait(&self) {
            let longest = u64::try_from(self.longest.as_micros()).unwrap_or(u64::MAX);
            sleep(Duration::from_micros(self.random.below(longest))).await;
        }

        /// Lets each step of a task wait before it.
        pub(super) async fn hold_up(self, task: impl Future<Output = ()>) {
            let mut task = pin!(task);
            loop {
                // The disk may have become faster or slower.
                disk().unwrap_or_else(|| self.clone()).wait().await;
                if poll_fn(|context| Poll::Ready(task.as_mut().poll(context))).await.is_ready() {
                    return;
                }
                let mut is_woken = false;
                poll_fn(|_| match std::mem::replace(&mut is_woken, true) {
                    true => Poll::Ready(()),
                    false => Poll::Pending,
                })
                .await;
            }
        }
    }
}
