//! Work beside requests that waits for the disk: single steps, and tasks with a thread of
//! their own.
//!
//! In a simulation all of it runs in one thread, each step a moment later than it could,
//! by a seed: see `simulated`.

use std::io;
use std::thread;
use std::time::Duration;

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

/// Cancels a task, or blocking work that has not begun, when the future that waits for it is dropped.
#[derive(Debug)]
pub struct CancelOnDrop<T>(pub JoinHandle<T>);

impl<T> Drop for CancelOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Does work on another thread of a scope, or at once if none can be started. A simulation does it at
/// once, so that the order of its steps is the same in each run.
pub fn spawn_scoped<'scope>(
    scope: &'scope thread::Scope<'scope, '_>,
    work: impl FnOnce() + Copy + Send + 'scope,
) {
    #[cfg(any(test, feature = "testing"))]
    if simulated::disk().is_some() {
        return work();
    }
    if thread::Builder::new().spawn_scoped(scope, work).is_err() {
        work();
    }
}

/// Marks a point between two steps of a background job, at which it holds no lock that another task
/// waits for. A simulation may stop the job here, and let everything else go on.
#[inline]
pub fn between_steps() {
    #[cfg(any(test, feature = "testing"))]
    simulated::between_steps();
}

/// The same for a job that awaits.
pub async fn next_step() {
    #[cfg(any(test, feature = "testing"))]
    if let Some(time) = simulated::draw_delay() {
        super::clock::sleep(time).await;
    }
}

/// The timeout for a blocking wait of up to `time` in a task of [`DiskTask::start_blocking`]. A
/// simulation lets that time pass here, and leaves none.
pub fn timeout(time: Duration) -> Duration {
    #[cfg(any(test, feature = "testing"))]
    if super::coroutine::suspend(time) {
        return Duration::ZERO;
    }
    time
}

/// A task on a thread of its own, where each step may wait for the disk. It can use the network.
#[derive(Debug)]
pub struct DiskTask(Place);

#[derive(Debug)]
enum Place {
    Thread(thread::JoinHandle<()>),
    #[cfg(any(test, feature = "testing"))]
    Simulated(simulated::Task),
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
            return Ok(Self(Place::Simulated(disk.start(name, priority, Box::pin(task)))));
        }
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let thread = super::thread::spawn_with(runtime, name, priority, move |runtime| {
            runtime.block_on(task)
        })?;
        Ok(Self(Place::Thread(thread)))
    }

    /// The same for work that does not await. It must wait by [`timeout`].
    pub fn start_blocking(
        name: &str,
        priority: Priority,
        work: impl FnOnce() + Send + 'static,
    ) -> io::Result<Self> {
        #[cfg(any(test, feature = "testing"))]
        if simulated::disk().is_some() {
            return Ok(Self(Place::Simulated(simulated::start_blocking(name, Box::new(work)))));
        }
        spawn(name, priority, work).map(|thread| Self(Place::Thread(thread)))
    }

    /// True if the task has ended.
    pub fn is_finished(&self) -> bool {
        match &self.0 {
            Place::Thread(thread) => thread.is_finished(),
            #[cfg(any(test, feature = "testing"))]
            Place::Simulated(task) => task.handle.is_finished(),
        }
    }

    /// Waits until the task has ended, which it must have been told to do. In a simulation
    /// it ends here, at its next `await`.
    pub fn join(self) -> thread::Result<()> {
        match self.0 {
            Place::Thread(thread) => thread.join(),
            #[cfg(any(test, feature = "testing"))]
            Place::Simulated(task) => {
                task.end();
                Ok(())
            }
        }
    }
}

#[cfg(any(test, feature = "testing"))]
pub mod simulated {
    //! Disk work in a simulation, of which only one step runs at a time.
    //!
    //! A job that blocks runs as a coroutine if it may be overtaken, so that it can stand still at a
    //! [`between_steps`](super::between_steps) while simulated time passes.

    use std::cell::{Cell, RefCell};
    use std::future::poll_fn;
    use std::pin::Pin;
    use std::sync::{Arc, Weak, mpsc};
    use std::task::{Context, Poll, Waker};
    use std::time::Duration;

    use parking_lot::Mutex;
    use tokio::runtime::Handle;
    use tokio::task::AbortHandle;

    use crate::sys::clock::sleep;
    use crate::sys::coroutine::{Coroutine, suspend};
    use crate::sys::random::Random;
    use crate::sys::thread::Priority;

    /// A job is delayed at one in so many points.
    const DELAY_ONE_IN: u64 = 8;
    /// A delay is below 2 to this power milliseconds, and each magnitude is as likely as the others.
    const DELAY_BITS: u64 = 10;
    /// One in so many runs of a periodic job gets a coroutine, which costs a thread.
    const COROUTINE_ONE_IN: u64 = 3;

    thread_local! {
        static DISK: RefCell<Option<SlowDisk>> = const { RefCell::new(None) };
        static DELAYS: RefCell<Option<Random>> = const { RefCell::new(None) };
        static RUNNING: RefCell<Option<Arc<str>>> = const { RefCell::new(None) };
        static HAS_MET_POINT: Cell<bool> = const { Cell::new(false) };
    }

    type Work = Pin<Box<dyn Future<Output = ()> + Send>>;
    /// The coroutine in which a task stands still.
    type Suspended = Mutex<Option<Coroutine>>;

    /// How long each step waits for the disk: anything below `longest`.
    #[derive(Clone, Debug)]
    pub struct SlowDisk {
        pub random: Random,
        pub longest: Duration,
    }

    /// From now on disk work that begins in this thread stays in it; `None` ends that.
    pub fn simulate(disk: Option<SlowDisk>) {
        if disk.is_none() {
            DELAYS.set(None);
            RUNNING.set(None);
        }
        DISK.set(disk);
    }

    /// From now on background jobs are delayed between their steps, so that others overtake them.
    pub fn delay_jobs(random: Random) {
        DELAYS.set(Some(random));
    }

    /// The name of the [`DiskTask`](super::DiskTask) that runs now, or that has panicked.
    pub fn running_task() -> Option<Arc<str>> {
        RUNNING.with_borrow(Clone::clone)
    }

    pub(super) fn disk() -> Option<SlowDisk> {
        DISK.with_borrow(Clone::clone)
    }

    fn draw(end: u64) -> Option<u64> {
        DELAYS.with_borrow(|random| Some(random.as_ref()?.below(end)))
    }

    pub(super) fn draw_delay() -> Option<Duration> {
        draw(DELAY_ONE_IN).filter(|drawn| *drawn == 0)?;
        draw(2 << draw(DELAY_BITS)?).map(Duration::from_millis)
    }

    pub(super) fn between_steps() {
        HAS_MET_POINT.set(true);
        draw_delay().map(suspend);
    }

    /// A task in a simulation.
    #[derive(Debug)]
    pub(super) struct Task {
        pub(super) handle: AbortHandle,
        suspended: Weak<Suspended>,
    }

    impl Task {
        fn spawn<F: Future<Output = ()> + Send + 'static>(
            name: &str,
            run: impl FnOnce(Runner) -> F,
        ) -> Self {
            let runner = Runner { name: name.into(), suspended: Arc::default() };
            let suspended = Arc::downgrade(&runner.suspended);
            Self { handle: tokio::spawn(run(runner)).abort_handle(), suspended }
        }

        /// Completes what blocks, without further delays, and drops the rest.
        pub(super) fn end(self) {
            if let Some(mut coroutine) = self.suspended.upgrade().and_then(|it| it.lock().take()) {
                while coroutine.resume().is_some() {}
            }
            self.handle.abort();
        }
    }

    struct Runner {
        name: Arc<str>,
        suspended: Arc<Suspended>,
    }

    impl Runner {
        fn step<T>(&self, step: impl FnOnce() -> T) -> T {
            let before = RUNNING.replace(Some(self.name.clone()));
            let result = step();
            RUNNING.set(before);
            result
        }

        /// Runs `work` as a coroutine. Returns whether it was suspended.
        async fn run(&self, work: Box<dyn FnOnce() + Send>) -> bool {
            let (disk, delays) = (disk(), DELAYS.with_borrow(Clone::clone));
            let (name, runtime) = (self.name.clone(), Handle::current());
            *self.suspended.lock() = Some(Coroutine::new(Box::new(move || {
                let _runtime = runtime.enter();
                DISK.set(disk);
                DELAYS.set(delays);
                RUNNING.set(Some(name));
                work();
            })));
            let mut was_suspended = false;
            while let Some(time) = self.step(|| self.suspended.lock().as_mut()?.resume()) {
                was_suspended = true;
                sleep(time).await;
            }
            self.suspended.lock().take();
            was_suspended
        }

        /// Polls a task in a coroutine. Returns it unless it has ended.
        async fn poll(&self, mut task: Work) -> Option<Work> {
            let waker = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
            let (again, (sender, pending)): (Waker, _) = (waker.clone(), mpsc::channel());
            let poll = move || {
                if task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
                    let _ = sender.send(task);
                }
            };
            if self.run(Box::new(poll)).await {
                // It may have been woken while it stood still.
                again.wake();
            }
            pending.try_recv().ok()
        }
    }

    pub(super) fn start_blocking(name: &str, work: Box<dyn FnOnce() + Send>) -> Task {
        Task::spawn(name, |runner| async move {
            runner.run(work).await;
        })
    }

    impl SlowDisk {
        pub(super) async fn wait(&self) {
            let longest = u64::try_from(self.longest.as_micros()).unwrap_or(u64::MAX);
            sleep(Duration::from_micros(self.random.below(longest))).await;
        }

        pub(super) fn start(self, name: &str, priority: Priority, task: Work) -> Task {
            Task::spawn(name, |runner| self.hold_up(runner, priority, task))
        }

        /// Lets each step of a task wait before it.
        async fn hold_up(self, runner: Runner, priority: Priority, mut task: Work) {
            let mut has_points = false;
            loop {
                // The disk may have become faster or slower.
                disk().unwrap_or_else(|| self.clone()).wait().await;
                if has_points && draw(COROUTINE_ONE_IN) == Some(0) {
                    let Some(pending) = runner.poll(task).await else { return };
                    task = pending;
                } else {
                    HAS_MET_POINT.set(false);
                    let poll = poll_fn(|it| Poll::Ready(runner.step(|| task.as_mut().poll(it))));
                    if poll.await.is_ready() {
                        return;
                    }
                    // Other tasks can pass the same points with locks of their own.
                    has_points |= priority == Priority::Background && HAS_MET_POINT.get();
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::simulated::{SlowDisk, delay_jobs, simulate};
    use super::*;
    use crate::sys::clock::sleep;
    use crate::sys::random::Random;

    /// The order in which two periodic jobs begin and end their runs.
    fn order(seed: u64) -> String {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let order = Arc::new(Mutex::new(String::new()));
        simulate(Some(SlowDisk { random: Random::from_seed(seed), longest: Duration::ZERO }));
        delay_jobs(Random::from_seed(seed));
        runtime.unwrap().block_on(async {
            let jobs = [['(', ')'], ['[', ']']].map(|[begin, end]| {
                let order = order.clone();
                let job = async move {
                    loop {
                        order.lock().push(begin);
                        between_steps();
                        order.lock().push(end);
                        sleep(Duration::from_millis(10)).await;
                    }
                };
                DiskTask::start("job", Priority::Background, job).unwrap()
            });
            sleep(Duration::from_secs(5)).await;
            jobs.into_iter().for_each(|job| job.join().unwrap());
        });
        simulate(None);
        order.lock().clone()
    }

    #[test]
    fn jobs_overtake_each_other_as_the_seed_says_and_complete_their_last_run() {
        let first = order(1);
        assert!(first.contains("([]") && first.contains("[()"), "{first}");
        assert_eq!(first.matches(['(', '[']).count(), first.matches([')', ']']).count());
        assert_eq!(first, order(1));
        assert_ne!(first, order(2));
    }
}
